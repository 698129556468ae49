//! `--cluster` of our client and of stock's: the same subcommands, each on a cluster of its own of stock servers, and
//! the same lines and exit codes but for ids and ports.

use super::Stage;
use crate::failure::{Failure, Outcome, ensure};
use crate::node::Node;
use crate::program::Program;
use crate::wait;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Nodes of a cluster, of which the last joins later.
const NODES: u16 = 7;
/// Keys in the cluster and in the server that is imported.
const KEYS: u16 = 300;

/// How long nodes may take to see that their cluster is whole.
const READY_MS: u64 = 20_000;

/// How long a change may take until every node has heard of it.
const GOSSIP_MS: u64 = 8_000;

/// What is done: words for `--cluster`, the user's answers, and the exit code of redis-cli 7.0.15. `{3}` is the address
/// of a node, `{id3}` its id, `{server}` one that is no node, `{folder}` a folder, `!` a request to a node in between.
const STEPS: &[(&str, &str, i32)] = &[
    ("help", "", 1),
    ("nosuch", "", 1),
    ("check", "", 1),
    ("check nonsense", "", 1),
    ("check {server}", "", 1),
    ("create {0} {1}", "", 1),
    ("create {0} {1} {2} {3} --cluster-replicas 1", "", 1),
    ("create {0} {1} {2} {3} {4} {5} --cluster-replicas 1", "no\n", 0),
    ("create {0} {1} {2} {3} {4} {5} --cluster-replicas 1", "yes\n", 0),
    ("create {0} {1} {2} --cluster-yes", "", 1),
    ("!fill {0}", "", 0),
    ("check {0}", "", 0),
    ("info {1}", "", 0),
    ("call {0} dbsize --cluster-only-masters", "", 0),
    ("call {0} get nosuch --cluster-only-replicas", "", 0),
    ("add-node {server} {0}", "", 1),
    ("add-node {6} {0}", "", 0),
    ("add-node {6} {0}", "", 1),
    ("rebalance {0}", "", 0),
    ("rebalance {0} --cluster-simulate --cluster-use-empty-masters", "", 0),
    ("reshard {0} --cluster-from all --cluster-to {id6} --cluster-slots 10", "no\n", 1),
    ("reshard {0} --cluster-from {id0} --cluster-to nosuch --cluster-slots 10", "", 1),
    ("reshard {0} --cluster-from all --cluster-to {id6} --cluster-slots 100 --cluster-yes", "", 0),
    ("reshard {0} --cluster-from {id0},{id1} --cluster-to {id6} --cluster-slots 31", "yes\n", 0),
    ("rebalance {0} --cluster-threshold 1 --cluster-weight {id6}=0.01", "", 0),
    ("del-node {0} {id6}", "", 1),
    ("del-node {0} nosuch", "", 1),
    ("rebalance {0} --cluster-weight {id6}=0", "", 0),
    ("del-node {0} {id6}", "", 0),
    ("add-node {6} {0} --cluster-slave --cluster-master-id {id1}", "", 0),
    ("set-timeout {0} 50", "", 1),
    ("set-timeout {0} 2500", "", 0),
    ("!{0} cluster setslot 100 migrating {id1}", "", 0),
    ("check {0}", "", 1),
    ("reshard {0} --cluster-from all --cluster-to {id0} --cluster-slots 1", "", 1),
    ("fix {0}", "", 0),
    ("!{0} cluster setslot 100 migrating {id1}", "", 0),
    ("!{1} cluster setslot 100 importing {id0}", "", 0),
    ("fix {0}", "", 0),
    ("check {0} --cluster-search-multiple-owners", "", 0),
    ("import {0} --cluster-from {server} --cluster-copy", "", 0),
    ("import {0} --cluster-from {server} --cluster-copy", "", 1),
    ("backup {0} {folder}", "", 0),
    // The last, since stock covers a slot with any node.
    ("!{0} cluster delslots 200", "", 0),
    ("check {0}", "", 1),
    ("fix {0}", "no\n", 1),
    ("fix {0} --cluster-yes", "yes\n", 0),
];

/// Every step with ours and with stock's.
pub fn lines(stage: &Stage) -> Outcome {
    let ours = Scene::open(&stage.ours, &stage.stock, stage.folder.join("ours"))?;
    let stock = Scene::open(&stage.stock, &stage.stock, stage.folder.join("stock"))?;
    for &(line, answers, code) in STEPS {
        let (left, right) = (ours.play(line, answers)?, stock.play(line, answers)?);
        ensure(right.code == code, || {
            format!("{line}: stock ends with {}: {right:#?}", right.code)
        })?;
        ensure(left.code == right.code, || format!("{line}: ends with {}", left.code))?;
        let only = |here: &End, there: &End| {
            let lines = here.lines.iter().filter(|line| !there.lines.contains(line));
            lines.cloned().collect::<Vec<_>>().join("\n")
        };
        ensure(left.lines == right.lines, || {
            format!("{line}\nours:\n{}\nstock:\n{}", only(&left, &right), only(&right, &left))
        })?;
    }
    Ok(())
}

/// A client and the servers that it works on.
struct Scene<'a> {
    client: &'a Program,
    nodes: Vec<Node>,
    ids: Vec<String>,
    server: Node,
    folder: PathBuf,
}

/// How a step ended.
#[derive(Debug, PartialEq, Eq)]
struct End {
    code: i32,
    lines: Vec<String>,
}

impl Scene<'_> {
    fn open<'a>(client: &'a Program, servers: &Program, folder: PathBuf) -> Outcome<Scene<'a>> {
        let first = ports::free(2 * NODES)?;
        let node = |number: u16| {
            let settings = [
                "cluster-enabled yes".to_owned(),
                "cluster-node-timeout 5000".to_owned(),
                format!("cluster-port {}", first + NODES + number),
            ];
            let folder = folder.join(number.to_string());
            Node::server(servers, &folder, first + number, &settings)
        };
        let nodes = (0..NODES).map(node).collect::<Outcome<Vec<Node>>>()?;
        let ids = nodes.iter().map(|node| node.ask(&["CLUSTER", "MYID"]));
        let ids = ids.collect::<Outcome<Vec<String>>>()?;
        let server = Node::server(servers, &folder.join("server"), ports::free(1)?, &[])?;
        for key in 0..KEYS {
            server.ask(&["SET", &format!("imported:{key}"), "value"])?;
        }
        Ok(Scene { client, nodes, ids, server, folder })
    }

    /// The text with the addresses and ids of this scene.
    fn fill_in(&self, text: &str) -> String {
        let mut text = text
            .replace("{server}", &address(&self.server))
            .replace("{folder}", &self.folder.display().to_string());
        for (number, (node, id)) in self.nodes.iter().zip(&self.ids).enumerate() {
            text = text
                .replace(&format!("{{{number}}}"), &address(node))
                .replace(&format!("{{id{number}}}"), id);
        }
        text
    }

    fn play(&self, line: &str, answers: &str) -> Outcome<End> {
        let (line, answers) = (self.fill_in(line), self.fill_in(answers));
        // Some steps leave nodes behind that never agree.
        let _ = wait::until("nodes that agree", GOSSIP_MS, || self.agree().then_some(()));
        let mut words = vec!["--cluster"];
        let mut input = answers;
        if let Some(request) = line.strip_prefix("!fill ") {
            self.settle()?;
            let port = request.rsplit(':').next().unwrap_or_default();
            words = vec!["-c", "-p", port];
            let lines: Vec<String> =
                (0..KEYS).map(|key| format!("set key:{key} value\n")).collect();
            input = lines.concat();
        } else if let Some(request) = line.strip_prefix('!') {
            let (at, request) = request.split_once(' ').unwrap_or_default();
            words = vec!["-p", at.rsplit(':').next().unwrap_or_default()];
            words.extend(request.split(' '));
        } else {
            words.extend(line.split(' '));
        }
        let none = || Failure::new("there is no client beside the program");
        let mut command = self.client.client().ok_or_else(none)?;
        let adds = words.contains(&"add-node");
        command.args(words).env("TERM", "dumb");
        let end = self.run(command, &input)?;
        if adds && end.code == 0 {
            // Stock's client does not wait for that.
            let is_there = || self.members().contains(self.ids.last()?).then_some(());
            wait::until("the last node to join", READY_MS, is_there)?;
            // One that was there before is kept out of the others' gossip for a minute.
            let is_known = || self.nodes.iter().all(|node| self.knows_last(node)).then_some(());
            let _ = wait::until("nodes that know it", GOSSIP_MS, is_known);
        }
        Ok(end)
    }

    fn knows_last(&self, node: &Node) -> bool {
        let told = node.ask(&["CLUSTER", "NODES"]).unwrap_or_default();
        self.ids.last().is_some_and(|id| told.contains(id))
    }

    /// What the first node says of all that have joined.
    fn members(&self) -> String {
        self.nodes[0].ask(&["CLUSTER", "NODES"]).unwrap_or_default()
    }

    /// Whether all nodes that have joined say the same of who has which slots.
    fn agree(&self) -> bool {
        let members = self.members();
        let view = |node: &Node| {
            let text = node.ask(&["CLUSTER", "NODES"]).unwrap_or_default();
            let owners = text.lines().filter_map(|line| {
                let words: Vec<&str> = line.split(' ').collect();
                let slots = words.get(8..)?.iter().filter(|word| !word.starts_with('['));
                let slots = slots.copied().collect::<Vec<_>>().join(" ");
                (!slots.is_empty()).then(|| format!("{} {slots}", words[0]))
            });
            owners.collect::<BTreeSet<String>>()
        };
        let joined = self.nodes.iter().zip(&self.ids).filter(|(_, id)| members.contains(*id));
        let views: BTreeSet<_> = joined.map(|(node, _)| view(node)).collect();
        views.len() <= 1
    }

    /// Waits until all nodes of a new cluster take requests.
    fn settle(&self) -> Outcome {
        let is_ready = |node: &Node| {
            node.ask(&["CLUSTER", "INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"))
        };
        wait::until("a cluster", READY_MS, || {
            self.nodes[..usize::from(NODES) - 1].iter().all(is_ready).then_some(())
        })
    }

    fn run(&self, mut command: Command, input: &str) -> Outcome<End> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // It may end without having read.
            let _ = stdin.write_all(input.as_bytes());
        }
        let output = child.wait_with_output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let mut lines: Vec<String> = text.lines().filter_map(|line| self.shape(line)).collect();
        // Nodes are listed in no order.
        lines.sort();
        Ok(End { code: output.status.code().unwrap_or(-1), lines })
    }

    /// The line without what differs between two clusters; `None` for one that need not be there.
    fn shape(&self, line: &str) -> Option<String> {
        // A node may take a while to join.
        let dots_only = line.bytes().all(|byte| byte == b'.');
        let about_luck = line.contains("anti-affinity") || line.contains("in the same host");
        if dots_only || about_luck {
            return None;
        }
        let mut line = line.replace(&self.folder.display().to_string(), "FOLDER");
        line = line.replace(&address(&self.server), "SERVER");
        for (number, node) in self.nodes.iter().enumerate() {
            line = line.replace(&address(node), &format!("NODE{number}"));
        }
        for id in &self.ids {
            line = line.replace(id, "ID").replace(&id[..8], "ID");
        }
        // Of equal nodes the one that is listed first gives or gets first.
        if let (Some(start), Some(end)) = (line.find("slots:["), line.find(" (")) {
            line.replace_range(start + 6..end, "");
        }
        if line.starts_with("Moving ") && line.contains(" slots from ") {
            line.truncate(line.find(" from ").unwrap_or(line.len()));
        }
        // Keys are listed in no order either, so that another one may be the first to be refused.
        if line.starts_with("Migrating ") && !line.ends_with(" OK") {
            line = line.rsplit(": ").next().unwrap_or_default().to_owned();
        }
        // Any primary will do.
        let covered = line.contains(">>> Covering slot").then(|| line.rfind(" with "));
        line.truncate(covered.flatten().unwrap_or(line.len()));
        Some(line)
    }
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}
