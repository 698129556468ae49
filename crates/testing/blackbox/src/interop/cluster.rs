//! Compares `--cluster` of `redoubt cli` and redis-cli. Each runs the same subcommands on its own cluster of Redis
//! servers, and must produce the same lines and exit codes, apart from IDs and ports.

use super::CaseContext;
use super::client::is_explanation;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wait;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The number of nodes in a cluster. The last one joins later.
const NODES: u16 = 7;
/// The number of keys in the cluster, and in the server that is imported.
const KEYS: u16 = 300;

/// The timeout for all nodes to report the cluster as up.
const READY_MS: u64 = 20_000;

/// The timeout for a change to reach every node.
const GOSSIP_MS: u64 = 8_000;

/// The steps: arguments of `--cluster`, the user's input, and the exit code of redis-cli 7.0.15. `{3}` is the address
/// of a node, `{id3}` its ID, `{server}` a standalone server, and `{directory}` a directory. `!` marks a direct request to
/// a node.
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
    ("backup {0} {directory}", "", 0),
    // This comes last, because redis-cli assigns an uncovered slot to a random node.
    ("!{0} cluster delslots 200", "", 0),
    ("check {0}", "", 1),
    ("fix {0}", "no\n", 1),
    ("fix {0} --cluster-yes", "yes\n", 0),
];

/// Runs every step with both CLIs.
pub fn lines(context: &CaseContext) -> Outcome {
    let redoubt =
        Fixture::open(&context.redoubt, &context.redis, context.directory.join("redoubt"))?;
    let redis = Fixture::open(&context.redis, &context.redis, context.directory.join("redis"))?;
    for &(line, answers, code) in STEPS {
        let (left, right) = (redoubt.execute(line, answers)?, redis.execute(line, answers)?);
        ensure(right.code == code, || {
            format!("{line}: redis-cli exited with {}: {right:#?}", right.code)
        })?;
        ensure(left.code == right.code, || format!("{line}: exited with {}", left.code))?;
        let only = |here: &StepResult, there: &StepResult| {
            let lines = here.lines.iter().filter(|line| !there.lines.contains(line));
            lines.cloned().collect::<Vec<_>>().join("\n")
        };
        ensure(left.lines == right.lines, || {
            format!("{line}\nRedoubt:\n{}\nRedis:\n{}", only(&left, &right), only(&right, &left))
        })?;
    }
    Ok(())
}

/// A CLI and the servers that it manages.
struct Fixture<'a> {
    client: &'a Program,
    nodes: Vec<Node>,
    ids: Vec<String>,
    server: Node,
    directory: PathBuf,
}

/// The exit code and the output of a step.
#[derive(Debug, PartialEq, Eq)]
struct StepResult {
    code: i32,
    lines: Vec<String>,
}

impl Fixture<'_> {
    fn open<'a>(
        client: &'a Program,
        servers: &Program,
        directory: PathBuf,
    ) -> Outcome<Fixture<'a>> {
        let first = ports::free(2 * NODES)?;
        let node = |number: u16| {
            let settings = [
                "cluster-enabled yes".to_owned(),
                "cluster-node-timeout 5000".to_owned(),
                format!("cluster-port {}", first + NODES + number),
            ];
            let directory = directory.join(number.to_string());
            Node::server(servers, &directory, first + number, &settings)
        };
        let nodes = (0..NODES).map(node).collect::<Outcome<Vec<Node>>>()?;
        let ids = nodes.iter().map(|node| node.query(&["CLUSTER", "MYID"]));
        let ids = ids.collect::<Outcome<Vec<String>>>()?;
        let server = Node::server(servers, &directory.join("server"), ports::free(1)?, &[])?;
        for key in 0..KEYS {
            server.query(&["SET", &format!("imported:{key}"), "value"])?;
        }
        Ok(Fixture { client, nodes, ids, server, directory })
    }

    /// Replaces the placeholders in `text` with addresses and IDs.
    fn fill_in(&self, text: &str) -> String {
        let mut text = text
            .replace("{server}", &address(&self.server))
            .replace("{directory}", &self.directory.display().to_string());
        for (number, (node, id)) in self.nodes.iter().zip(&self.ids).enumerate() {
            text = text
                .replace(&format!("{{{number}}}"), &address(node))
                .replace(&format!("{{id{number}}}"), id);
        }
        text
    }

    fn execute(&self, line: &str, answers: &str) -> Outcome<StepResult> {
        let line = self.fill_in(line);
        let answers = self.fill_in(answers);
        // After some steps the nodes never agree.
        let _ = wait::until("nodes that agree", GOSSIP_MS, || self.agree().then_some(()));
        let mut arguments = vec!["--cluster"];
        let mut input = answers;
        if let Some(request) = line.strip_prefix("!fill ") {
            self.wait_until_ready()?;
            let port = request.rsplit(':').next().unwrap_or_default();
            arguments = vec!["-c", "-p", port];
            let lines: Vec<String> =
                (0..KEYS).map(|key| format!("set key:{key} value\n")).collect();
            input = lines.concat();
        } else if let Some(request) = line.strip_prefix('!') {
            let (at, request) = request.split_once(' ').unwrap_or_default();
            arguments = vec!["-p", at.rsplit(':').next().unwrap_or_default()];
            arguments.extend(request.split(' '));
        } else {
            arguments.extend(line.split(' '));
        }
        let none = || Failure::new("cannot find redis-cli next to the server binary");
        let mut command = self.client.client().ok_or_else(none)?;
        let adds = arguments.contains(&"add-node");
        command.args(arguments).env("TERM", "dumb");
        let end = self.run(command, &input)?;
        if adds && end.code == 0 {
            // redis-cli does not wait for the node to join.
            let is_there = || self.members().contains(self.ids.last()?).then_some(());
            wait::until("the last node to join", READY_MS, is_there)?;
            // The other nodes ignore gossip about a removed node for 1 minute.
            let is_known = || self.nodes.iter().all(|node| self.knows_last(node)).then_some(());
            let _ = wait::until("all nodes to list the new node", GOSSIP_MS, is_known);
        }
        Ok(end)
    }

    fn knows_last(&self, node: &Node) -> bool {
        let reply = node.query(&["CLUSTER", "NODES"]).unwrap_or_default();
        self.ids.last().is_some_and(|id| reply.contains(id))
    }

    /// Returns CLUSTER NODES of the first node.
    fn members(&self) -> String {
        self.nodes[0].query(&["CLUSTER", "NODES"]).unwrap_or_default()
    }

    /// Returns whether all joined nodes agree on the slot owners.
    fn agree(&self) -> bool {
        let members = self.members();
        let view = |node: &Node| {
            let text = node.query(&["CLUSTER", "NODES"]).unwrap_or_default();
            let owners = text.lines().filter_map(|line| {
                let arguments: Vec<&str> = line.split(' ').collect();
                let slots = arguments.get(8..)?.iter().filter(|word| !word.starts_with('['));
                let slots = slots.copied().collect::<Vec<_>>().join(" ");
                (!slots.is_empty()).then(|| format!("{} {slots}", arguments[0]))
            });
            owners.collect::<BTreeSet<String>>()
        };
        let joined = self.nodes.iter().zip(&self.ids).filter(|(_, id)| members.contains(*id));
        let views: BTreeSet<_> = joined.map(|(node, _)| view(node)).collect();
        views.len() <= 1
    }

    /// Waits until all nodes of a new cluster accept requests.
    fn wait_until_ready(&self) -> Outcome {
        let is_ready = |node: &Node| {
            node.query(&["CLUSTER", "INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"))
        };
        wait::until("a cluster", READY_MS, || {
            self.nodes[..usize::from(NODES) - 1].iter().all(is_ready).then_some(())
        })
    }

    fn run(&self, mut command: Command, input: &str) -> Outcome<StepResult> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // The CLI may exit without reading its input.
            let _ = stdin.write_all(input.as_bytes());
        }
        let output = child.wait_with_output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let mut lines: Vec<String> = text.lines().filter_map(|line| self.shape(line)).collect();
        // Nodes are listed in arbitrary order.
        lines.sort();
        Ok(StepResult { code: output.status.code().unwrap_or(-1), lines })
    }

    /// Masks the parts of a line that differ between two clusters. Returns `None` for an optional line.
    fn shape(&self, line: &str) -> Option<String> {
        // The number of progress dots depends on timing.
        let dots_only = line.bytes().all(|byte| byte == b'.');
        let about_luck = line.contains("anti-affinity") || line.contains("in the same host");
        if dots_only || about_luck || is_explanation(line) {
            return None;
        }
        let mut line = line.replace(&self.directory.display().to_string(), "FOLDER");
        line = line.replace(&address(&self.server), "SERVER");
        for (number, node) in self.nodes.iter().enumerate() {
            line = line.replace(&address(node), &format!("NODE{number}"));
        }
        for id in &self.ids {
            line = line.replace(id, "ID").replace(&id[..8], "ID");
        }
        // Among equal nodes, the listing order decides which slots move where.
        if let (Some(start), Some(end)) = (line.find("slots:["), line.find(" (")) {
            line.replace_range(start + 6..end, "");
        }
        if line.starts_with("Moving ") && line.contains(" slots from ") {
            line.truncate(line.find(" from ").unwrap_or(line.len()));
        }
        // Keys are also listed in arbitrary order, so the first rejected key can differ.
        if line.starts_with("Migrating ") && !line.ends_with(" OK") {
            line = line.rsplit(": ").next().unwrap_or_default().to_owned();
        }
        // Any primary is acceptable.
        let covered = line.contains(">>> Covering slot").then(|| line.rfind(" with "));
        line.truncate(covered.flatten().unwrap_or(line.len()));
        Some(line)
    }
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}
