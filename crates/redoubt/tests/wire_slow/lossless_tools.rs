//! The tools in lossless mode: `up`, `doctor`, `drill`, `cli --cluster`, `backup`, metrics and the console.

use crate::support::backup::{self, backup};
use crate::support::server::{Process, Server, TIMEOUT, send_signal, wait_until};
use client::lossless::Status;
use client::{Address, Client};
use rustix::process::Signal;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread;
use tempfile::TempDir;

/// On a busy host, any command can be slow and become a finding, and a primary can miss the default timeout.
const SETTINGS: &str = "slowlog-log-slower-than -1\nlossless-election-timeout 5000\n";
/// The offset of the first sentinel port.
const SENTINEL_OFFSET: u16 = 5;

/// A group or cluster that is stopped when it is dropped.
struct Up {
    supervisor: Option<Process>,
    port: u16,
    dir: TempDir,
}

impl Up {
    fn new() -> Up {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("extra.conf"), SETTINGS).unwrap();
        Up { supervisor: None, port: ports::free(12).unwrap(), dir }
    }

    /// Returns a `redoubt` command line, in which `@N` is the address of node N.
    fn command(&self, line: &str) -> Command {
        let word = |word: &str| match word.strip_prefix('@') {
            Some(node) => format!("127.0.0.1:{}", self.port + node.parse::<u16>().unwrap()),
            None => word.to_owned(),
        };
        let mut command = Command::new(Server::program());
        command
            .args(line.split_whitespace().map(word))
            .current_dir(self.dir.path())
            .stdin(Stdio::null());
        command
    }

    /// Runs a command line, and returns whether it succeeded and its output.
    fn run(&self, line: &str) -> (bool, String) {
        let output = self.command(line).output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    #[track_caller]
    fn expect(&self, line: &str, succeeds: bool, expected: &str) {
        let (has_succeeded, output) = self.run(line);
        assert!(has_succeeded == succeeds && output.contains(expected), "{line}: {output}");
    }

    /// Repeats a command line until its output contains `expected`.
    fn wait_for(&self, line: &str, expected: &str) {
        wait_until(
            || self.run(line).1.contains(expected),
            || format!("{line}: {}", self.run(line).1),
        );
    }

    fn start(&mut self, options: &str) {
        let is_group = !options.contains("--cluster");
        let sentinel = if is_group {
            format!("--sentinel-port {}", self.port + SENTINEL_OFFSET)
        } else {
            String::new()
        };
        let mut command = self.command(&format!(
            "up --dir nodes --conf extra.conf --port {} {sentinel} {options}",
            self.port
        ));
        let output = fs::File::create(self.dir.path().join("output")).unwrap();
        self.supervisor = Some(Process(
            command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap(),
        ));
        // Starting 9 nodes and bootstrapping their shards each take long on a busy host, so each gets its own timeout.
        for stage in ["lossless mode is on", " ready: "] {
            let has_reached =
                || [stage, " ready: "].iter().any(|text| self.output().contains(text));
            wait_until(has_reached, || self.output());
        }
    }

    fn stop(&mut self) {
        if let Some(mut supervisor) = self.supervisor.take() {
            supervisor.signal("INT");
            supervisor.0.wait().unwrap();
        }
    }

    fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).unwrap()
    }

    fn node(&self, index: u16) -> PathBuf {
        self.dir.path().join(format!("nodes/node-{index}"))
    }

    fn ask(&self, index: u16, line: &str) -> String {
        ask(self.port + index, line)
    }

    /// Waits until a node is the primary of `count` voters that are all in sync, and returns its index.
    fn primary(&self, count: u16) -> u16 {
        let is_primary = |index: &u16| {
            Status::parse(&self.ask(*index, "info lossless")).is_some_and(|status| {
                status.is_serving_primary()
                    && status.problem().is_none()
                    && status.voters.len() == usize::from(count)
            })
        };
        let mut primary = None;
        wait_until(
            || {
                primary = (0..count).find(is_primary);
                primary.is_some()
            },
            || self.output(),
        );
        primary.unwrap()
    }

    /// Repeats a command until the primary returns `expected`. On a busy host, an election can start at any time.
    fn call(&self, count: u16, line: &str, expected: &str) {
        let reply = || self.ask(self.primary(count), line);
        wait_until(|| reply() == expected, || format!("{line}: {}", reply()));
    }

    /// Runs a drill. It is repeated if a busy host has made it abort, but never after a lost write.
    fn drill(&self, options: &str) {
        let run = || self.run(&format!("drill {options}"));
        let has_passed = || {
            let (has_passed, output) = run();
            let losses = output.lines().filter(|line| line.contains("writes lost"));
            assert!(
                losses.clone().all(|line| line.contains("; 0 of ") && line.contains(" 0 stale")),
                "{output}"
            );
            has_passed && output.contains("lossless mode") && losses.count() > 1
        };
        wait_until(has_passed, || run().1);
    }

    fn kill(&self, index: u16) {
        let process = fs::read_to_string(self.node(index).join("redoubt.pid")).unwrap();
        send_signal(&process, Signal::KILL).unwrap();
    }

    fn wait_for_page(&self, index: u16, path: &str, expected: &str) {
        wait_until(|| self.page(index, path).contains(expected), || self.page(index, path));
    }

    /// Returns a page of a node's metrics port.
    fn page(&self, index: u16, path: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port + index + 10_000)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        page
    }
}

#[allow(
    clippy::print_stdout,
    reason = "the test harness captures only output from the print macros"
)]
impl Drop for Up {
    fn drop(&mut self) {
        self.stop();
        if thread::panicking() {
            println!("{}", self.output());
            self.dir.disable_cleanup(true);
            println!("the logs are in {}", self.dir.path().display());
        }
    }
}

/// Returns the text of a reply, an error reply or a connection error.
fn ask(port: u16, line: &str) -> String {
    let arguments: Vec<&str> = line.split(' ').collect();
    let reply = Client::connect(&Address::tcp("127.0.0.1", port), TIMEOUT)
        .and_then(|mut client| client.call(&arguments));
    match reply {
        Ok(reply) => {
            reply.as_error().or(reply.as_text()).map_or_else(|| format!("{reply:?}"), Into::into)
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn up_refuses_what_cannot_be_lossless() {
    let up = Up::new();
    for (options, expected) in [
        ("--nodes 2", "needs 3 or 5 nodes, not 2"),
        ("--nodes 4", "needs 3 or 5 nodes, not 4"),
        ("--cluster --replicas 1", "use --replicas 2"),
        ("--regions 2 --active-active", "--active-active"),
    ] {
        up.expect(&format!("up --lossless --port {} {options}", up.port), false, expected);
    }
}

#[test]
fn up_converts_a_group_and_replaces_and_adds_voters() {
    let mut up = Up::new();
    up.start("");
    wait_until(|| (0..3).any(|node| up.ask(node, "set before 1") == "OK"), || up.output());
    up.stop();
    up.start("--lossless");
    up.call(3, "set after 2", "OK");
    let primary = up.primary(3);
    up.stop();
    let moved = ports::free(3).unwrap();
    up.expect(&format!("up --dir nodes --port {moved}"), false, "cannot change --port");

    fs::remove_dir_all(up.node(primary)).unwrap();
    up.start("--nodes 5");
    up.call(5, "exists before after", "Integer(2)");
}

#[test]
fn a_group_survives_a_rolling_restart_and_a_drill() {
    let mut up = Up::new();
    up.start("--lossless");
    up.drill("--fault handover,kill --count 2 @1");
    up.call(3, "set key value", "OK");
    up.expect("up --dir nodes --roll", true, "all 3 nodes have been restarted");
    up.call(3, "get key", "value");
}

#[test]
fn monitoring_follows_the_quorum() {
    let mut up = Up::new();
    up.start("--lossless --no-restart");
    up.call(3, "set key value", "OK");
    let primary = up.primary(3);
    let [first, second] = [1, 2].map(|step| (primary + step) % 3);
    up.wait_for(&format!("doctor @{first}"), "no problems found");
    up.wait_for_page(primary, "/metrics", "redis_lossless_voters_in_sync{group=\"mymaster\"} 3");
    // The console reads keys from a replica.
    up.wait_for_page(first, "/keys", "\"key\"");

    up.kill(first);
    up.wait_for(&format!("doctor --json @{primary}"), "lossless-voter-unreachable");
    up.wait_for(&format!("drill @{primary}"), "degraded");
    up.kill(second);
    up.wait_for(&format!("doctor --json @{primary}"), "lossless-no-quorum");
    let (_, report) = up.run(&format!("doctor @{primary}"));
    assert!(
        report.contains("LOSSLESS RECOVER")
            && !report.contains("REPLICAOF")
            && !report.contains("SENTINEL FAILOVER"),
        "{report}"
    );
    up.wait_for_page(primary, "/metrics", "redis_lossless_has_quorum{group=\"mymaster\"} 0");
    up.wait_for_page(primary, "/state", "\"has_quorum\":false");
}

#[test]
fn a_backup_continues_across_a_failover_and_is_restored_into_a_new_group() {
    let mut up = Up::new();
    up.start("--lossless");
    let store = up.dir.path().join("store");
    let address = format!("127.0.0.1:{}", up.port);
    let _backup =
        Process(backup::command(&["run", &address], &store).stdout(Stdio::null()).spawn().unwrap());
    let wait_for_keys = |count: u16| {
        let verified = || up.run("backup verify store").1;
        wait_until(|| verified().contains(&format!(" {count} keys")), verified);
    };
    up.call(3, "mset a 1 b 2", "OK");
    wait_for_keys(2);
    up.kill(up.primary(3));
    wait_until(|| up.output().contains("exited"), || up.output());
    up.call(3, "set c 3", "OK");
    wait_for_keys(3);

    let files = tempfile::tempdir().unwrap();
    backup(&["restore", files.path().to_str().unwrap()], &store);
    let options = [
        "--lossless",
        "yes",
        "--lossless-election-timeout",
        "5000",
        "--repl-diskless-sync-delay",
        "0",
    ];
    let restored =
        Server::start_in(files, &options).unwrap_or_else(|(_, output)| panic!("{output}"));
    let others = [(); 2].map(|()| Server::start(&options));
    let doctor = format!("doctor --json 127.0.0.1:{}", restored.port);
    up.wait_for(&doctor, "lossless-not-bootstrapped");
    let [one, other] = others.each_ref().map(|server| server.port);
    assert_eq!(
        ask(restored.port, &format!("lossless bootstrap 127.0.0.1:{one} 127.0.0.1:{other}")),
        "OK"
    );
    wait_until(|| ask(restored.port, "set d 4") == "OK", || ask(restored.port, "info lossless"));
    drop(restored);
    // The restored keys have reached the other voters.
    wait_until(
        || [one, other].iter().any(|port| ask(*port, "exists a b c d") == "Integer(4)"),
        || ask(one, "info lossless"),
    );
}

#[test]
fn a_cluster_replaces_a_voter_and_changes_its_shards() {
    let mut up = Up::new();
    up.start("--cluster --lossless --down-after 15000");
    // The key is in slot 3300 of the first shard.
    up.wait_for(&format!("cli -c -p {} set b value", up.port), "OK");
    up.stop();
    fs::remove_dir_all(up.node(8)).unwrap();
    up.start("--cluster --endpoint-port 0");
    assert!(up.ask(8, "info lossless").contains("lossless_voters:3"), "{}", up.output());
    up.wait_for("doctor @0", "no problems found");
    up.drill("@0");
    add_and_remove_shard(&up);
    up.wait_for("cli --cluster check @0", "[OK] 1 keys in 3 masters");
}

fn add_and_remove_shard(up: &Up) {
    let options = "--cluster-enabled yes --lossless yes --lossless-election-timeout 5000 --repl-diskless-sync-delay 0";
    let shard = [(); 3].map(|()| Server::start(&options.split(' ').collect::<Vec<_>>()));
    let ids = shard.each_ref().map(|server| ask(server.port, "cluster myid"));
    for (index, server) in shard.iter().enumerate() {
        let role = if index > 0 {
            format!("--cluster-slave --cluster-master-id {}", ids[0])
        } else {
            String::new()
        };
        up.wait_for("cli --cluster check @0", "All nodes agree");
        up.expect(
            &format!("cli --cluster add-node 127.0.0.1:{} @0 {role}", server.port),
            true,
            "LOSSLESS BOOTSTRAP",
        );
    }
    let members = || client::member::read(&up.ask(0, "cluster nodes")).unwrap();
    let owner = || members().into_iter().find(|member| member.slots.contains(3300)).unwrap();
    let reshard = || {
        let (from, to) = (owner().id, &ids[0]);
        up.run(&format!("cli --cluster reshard @0 --cluster-from {from} --cluster-to {to} --cluster-slots 3301 --cluster-yes")).1
    };
    wait_until(
        || {
            reshard()
                .contains("[ERR] Cannot migrate slots between a lossless shard and one that is not")
        },
        reshard,
    );
    let bootstrap = || ask(shard[0].port, "lossless bootstrap");
    wait_until(|| bootstrap() == "OK", bootstrap);
    wait_until(
        || {
            ask(shard[0].port, "get b") == "value" || {
                reshard();
                false
            }
        },
        reshard,
    );
    up.expect(&format!("cli --cluster del-node @0 {}", ids[1]), false, "LOSSLESS REMOVE");

    let rebalance = || up.run(&format!("cli --cluster rebalance @0 --cluster-weight {}=0", ids[0]));
    wait_until(|| rebalance().0 && !ids.contains(&owner().id), || rebalance().1);
    for id in ids.iter().rev() {
        up.wait_for(&format!("cli --cluster del-node @0 {id}"), "CLUSTER RESET SOFT");
    }
    // A MEET that a node has sent before its reset is listed as a handshake for a moment.
    wait_until(|| members().len() == 9, || up.ask(0, "cluster nodes"));
}
