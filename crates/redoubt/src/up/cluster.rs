//! `redoubt up --cluster`: a Redis Cluster on this machine, whose shards have their slots and their replicas.
//!
//!     DIR/up.lock      locked while a supervisor runs
//!     DIR/node-i/      redoubt.conf, nodes.conf, redoubt.log, redoubt.pid and the data
//!
//! The files are written once. What the nodes are to each other is in their nodes.conf and their own affair: the
//! supervisor starts them, shows them and restarts those that die.

mod view;

use super::crew::Crew;
use super::files::{self, CONFIG, cannot};
use super::found::Found;
use super::group::{self, Node};
use super::observe::{self, ask};
use super::options::Options;
use super::plan::NODES_MAX;
use super::process::Process;
use super::screen::Screen;
use super::welcome::page;
use base::Millis;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use view::View;
use wireclient::Address;

const HEAD: &str =
    "# Written by `redoubt up --cluster` for a node of this cluster; yours to change.\n";
const PORT: u16 = 7000;
const SHARDS: u16 = 3;
const REPLICAS: u16 = 1;
/// Milliseconds of silence after which the others take a node to be down.
const NODE_TIMEOUT_MS: u64 = 2_000;
/// The bus of a node listens on its port plus this.
const BUS_ABOVE: u16 = 10_000;
/// Its metrics are at its port plus this.
const METRICS_ABOVE: u16 = 20_000;
/// Between two looks at the processes, and at what the nodes say.
const REAP: Duration = Duration::from_millis(100);
const LOOK: Millis = Millis(500);
/// How long the nodes may take to start and to agree.
const READY_MAX: Millis = Millis(60_000);

/// Runs the cluster until a signal ends it.
///
/// # Errors
/// One line.
pub(super) fn run(options: &Options) -> Result<(), String> {
    let cannot_use = |what: &str, error: &std::io::Error| {
        format!("{}; choose another folder with --dir", cannot(what, &options.dir, error))
    };
    fs::create_dir_all(&options.dir).map_err(|error| cannot_use("make", &error))?;
    let dir = options.dir.canonicalize().map_err(|error| cannot_use("use", &error))?;
    let _lock = group::lock(&dir, |error| cannot_use("write to", &error))?;
    let mut found = Found::load(&dir)?;
    if found.count == 0 {
        create_files(options, &dir)?;
        found = Found::load(&dir)?;
    } else if options.says_what_a_cluster_is() {
        return Err(format!(
            "the cluster in {} is there: change it by redoubt cli --cluster, and its nodes by their redoubt.conf",
            dir.display()
        ));
    }
    let mut nodes = Vec::new();
    for (index, files) in found.iter() {
        if !files.settings().cluster_enabled.get() {
            return Err(format!("node-{index} in {} is of a group without slots", dir.display()));
        }
        nodes.push(Node::of(files, None)?);
    }
    let left_behind =
        nodes.iter().map(|node| Process::left_behind(&node.folder, node.server_door()));
    let left_behind = left_behind.collect::<Result<Vec<_>, String>>()?;
    let stop = super::supervise::stop_signal()?;
    let mut screen = Screen::default();
    let mut crew = Crew::new(&nodes, !options.no_restart);
    let result = crew.start(left_behind, &mut screen).and_then(|()| {
        join(options, &nodes, &stop)?;
        watch(&nodes, &mut crew, &mut screen, &stop);
        Ok(())
    });
    screen.tell(&["stopping".to_owned()]);
    crew.stop(&(0..nodes.len()).collect::<Vec<_>>(), &mut screen);
    screen.tell(&["stopped".to_owned()]);
    result
}

/// Writes the configuration of every node.
fn create_files(options: &Options, dir: &Path) -> Result<(), String> {
    let count = (options.shards.unwrap_or(SHARDS))
        .saturating_mul(options.replicas.unwrap_or(REPLICAS).saturating_add(1));
    if count > NODES_MAX || options.shards == Some(0) {
        return Err(format!("--shards and --replicas must come to 1 to {NODES_MAX} nodes"));
    }
    let bind = options.bind.clone().unwrap_or_else(|| "127.0.0.1".to_owned());
    let first = options.port.unwrap_or(PORT);
    let password = options.password.as_deref().unwrap_or_default();
    let timeout = options.down_after.unwrap_or(NODE_TIMEOUT_MS).to_string();
    let last = first.checked_add(count).and_then(|end| end.checked_add(BUS_ABOVE));
    last.ok_or("the ports of all nodes must lie between 1 and 55535: see --port")?;
    let servers = first..first + count;
    let host = bind.split_whitespace().next().unwrap_or_default();
    for port in servers.clone().chain(servers.clone().map(|port| port + BUS_ABOVE)) {
        group::listen(host, port).map_err(|error| {
            let reason = base::reason(&error);
            format!("cannot listen on port {port}: {reason}; choose others with --port")
        })?;
    }
    for (index, port) in servers.enumerate() {
        let mut text = format!("{HEAD}dir .\npidfile redoubt.pid\nlogfile redoubt.log\n");
        let metrics = port.checked_add(METRICS_ABOVE).unwrap_or(0).to_string();
        let port = port.to_string();
        let mut lines = vec![
            vec!["port", &port],
            [vec!["bind"], bind.split_whitespace().collect()].concat(),
            vec!["repl-diskless-sync-delay", "0"],
            vec!["cluster-enabled", "yes"],
            vec!["cluster-config-file", "nodes.conf"],
            vec!["cluster-node-timeout", &timeout],
            vec!["metrics-port", &metrics],
        ];
        if !password.is_empty() {
            lines.extend([vec!["requirepass", password], vec!["masterauth", password]]);
        }
        for words in lines {
            text.push_str(&conf::line(&words));
            text.push('\n');
        }
        let folder = dir.join(format!("node-{index}"));
        fs::create_dir_all(&folder).map_err(|error| cannot("make", &folder, &error))?;
        let path = folder.join(CONFIG);
        conf::rewrite::file::replace(&path, text.as_bytes())
            .map_err(|error| cannot("write", &path, &error))?;
    }
    files::enter(dir)
}

/// Waits until the nodes say whether they have slots, and shares those out among them if nobody has any.
fn join(options: &Options, nodes: &[Node], stop: &AtomicBool) -> Result<(), String> {
    let began = base::clock::monotonic();
    while !stop.load(Ordering::Acquire) {
        if nodes.iter().all(|node| observe::lives(node.server_door())) {
            // Who loads does not tell its slots, and may take as long as its data are large.
            let all_tell = !nodes.iter().any(|node| observe::loads(node.server_door()));
            if nodes.iter().any(|node| View::of(node).is_some_and(|view| view.has_slots())) {
                break;
            }
            if all_tell {
                return share_slots(options, nodes);
            }
        } else if base::clock::monotonic().since(began) > READY_MAX {
            return Err("not all nodes serve; see redoubt.log in their folders".to_owned());
        }
        thread::sleep(REAP);
    }
    Ok(())
}

fn share_slots(options: &Options, nodes: &[Node]) -> Result<(), String> {
    let program = std::env::current_exe().map_err(|error| format!("no program to run: {error}"))?;
    let replicas = options.replicas.unwrap_or(REPLICAS).to_string();
    let mut command = Command::new(program);
    command.args(["cli", "--cluster", "create", "--cluster-yes", "--cluster-replicas", &replicas]);
    command.args(nodes.iter().map(|node| node.server.to_string()));
    // An empty one would be sent.
    command.env_remove("REDISCLI_AUTH").stdin(Stdio::null());
    if let Some(password) =
        nodes.first().map(|node| &node.passwords.0).filter(|word| !word.is_empty())
    {
        command.env("REDISCLI_AUTH", password);
    }
    let output = command.output().map_err(|error| format!("cannot make the cluster: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    let last = said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    Err(format!("cannot make the cluster: {last}"))
}

fn watch(nodes: &[Node], crew: &mut Crew<'_>, screen: &mut Screen, stop: &AtomicBool) {
    let (mut known, mut looked, mut is_ready) = (View::default(), Millis(0), false);
    while !stop.load(Ordering::Acquire) {
        let now = base::clock::monotonic();
        crew.reap(now, screen);
        if now.since(looked) >= LOOK {
            looked = now;
            let view = nodes.iter().find_map(View::of).unwrap_or_default();
            screen.tell(&view.changes(&known, nodes));
            if !is_ready && nodes.iter().all(is_ok) {
                is_ready = true;
                screen.tell_block(&welcome(nodes, &view));
            }
            if screen.is_live() {
                screen.draw(&view.rows(nodes));
            }
            known = view;
        }
        thread::sleep(REAP);
    }
}

/// Whether a node finds the cluster whole.
fn is_ok(node: &Node) -> bool {
    let told = ask(&mut None, node.server_door(), &["CLUSTER", "INFO"]);
    let text = told.as_ref().and_then(resp::Value::as_text);
    text.is_some_and(|text| text.lines().any(|line| line.trim_end() == "cluster_state:ok"))
}

/// The lines to paste into a program.
fn welcome(nodes: &[Node], view: &View) -> Vec<String> {
    let Some(Node { server: Address::Tcp(first), passwords, .. }) = nodes.first() else {
        return Vec::new();
    };
    let has_password = !passwords.0.is_empty();
    let given = |text: &'static str| if has_password { text } else { "" };
    let lines = [
        format!("cluster ready: {} shards, {} nodes", view.shards(), nodes.len()),
        format!(
            "  redis-py  RedisCluster(host='{}', port={}{})",
            first.host,
            first.port,
            given(", password=PASSWORD")
        ),
        format!(
            "  ioredis   new Redis.Cluster([{{ host: '{}', port: {} }}]{})",
            first.host,
            first.port,
            given(", { redisOptions: { password: PASSWORD } }")
        ),
        format!(
            "  go-redis  redis.NewClusterClient(&redis.ClusterOptions{{Addrs: []string{{\"{first}\"}}{}}})",
            given(", Password: PASSWORD")
        ),
        format!("  cli       redoubt cli -c -h {} -p {}", first.host, first.port),
    ];
    lines.into_iter().chain(nodes.first().and_then(page)).collect()
}
