//! `cargo xtask bench --large-cluster`: forms a cluster of many shards on this host, with each server in turn.
//!
//! It measures the idle cost of the cluster bus, the administrative tools, and the recovery from killing a third of the primaries
//! at once. Traffic is that of the loopback interface, so nothing else may use it.

use super::report::{check_target, float, table_header, table_row};
use super::server::process_cpu_us;
use super::{BenchContext, REDOUBT};
use base::clock;
use harness::deployment::cluster_settings;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::{Kind, Program};
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use harness::{http, run, shards, wait};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// The default number of shards.
pub const SHARDS: usize = 60;
/// The default `cluster-node-timeout`.
const NODE_TIMEOUT_MS: u64 = 15_000;
/// The timeout for all shards to recover.
const RECOVERY_MS: u64 = 120_000;
/// The index of the program that Redoubt is compared with.
const VALKEY: usize = 1;

const CPU: &str = "Idle CPU time per node, % of a core";
const TRAFFIC: &str = "Idle traffic sent per node, KB/s";
const RECOVERY: &str = "All shards accept writes after the kills, s";

/// The name and the value of each measurement.
type Results = Vec<(&'static str, f64)>;

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a cluster does not form or recover, or a tool fails.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, plan, shards, .. } = with;
    ensure(*shards >= 3, || "--shards must be at least 3".to_owned())?;
    let mut columns = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        let mut cluster = Cluster::start(with, program, with.directory.join(number.to_string()))?;
        cluster.measure(with).during(|| label.clone())?;
        columns.push(cluster.results);
    }
    let value = |column: usize, name: &str| {
        columns[column].iter().find(|(row, _)| *row == name).map(|(_, value)| *value)
    };
    let mut text =
        format!("{shards} shards, {} keys, {} primaries killed.\n\n", plan.keys, shards / 3);
    text += &table_header("Measurement", &with.labels());
    for (name, _) in &columns[REDOUBT] {
        let cell = |column| value(column, name).map_or_else(String::new, |it| format!("{it:.2}"));
        text += &table_row(name, (0..programs.len()).map(cell));
    }
    let value = |column, name| value(column, name).unwrap_or(f64::NAN);
    for name in [CPU, TRAFFIC] {
        let ratio = value(REDOUBT, name) / value(VALKEY, name);
        check_target(verdicts, &format!("{name}: ratio to Valkey"), ratio, 0.5);
    }
    check_target(verdicts, &format!("{RECOVERY}:"), value(REDOUBT, RECOVERY), 2.0);
    Ok(text)
}

struct Cluster {
    program: Program,
    directory: PathBuf,
    nodes: Vec<Node>,
    /// The port of the first node's console, if the program has one.
    console: Option<u16>,
    results: Results,
}

impl Cluster {
    /// Starts the nodes, which are not connected yet.
    fn start(with: &BenchContext<'_>, program: &Program, directory: PathBuf) -> Outcome<Cluster> {
        let program = program.clone().with_fast_failover();
        let console = (program.kind == Kind::Redoubt).then(|| ports::free(1)).transpose()?;
        let mut nodes = Vec::new();
        for index in 0..2 * with.shards {
            let port = ports::free(2)?;
            let mut settings = cluster_settings(port + 1).to_vec();
            settings.push(format!("cluster-node-timeout {NODE_TIMEOUT_MS}"));
            settings.extend(console.filter(|_| index == 0).map(|it| format!("metrics-port {it}")));
            nodes.push(Node::server(
                &program,
                &directory.join(index.to_string()),
                port,
                &settings,
            )?);
        }
        Ok(Cluster { program, directory, nodes, console, results: Vec::new() })
    }

    fn measure(&mut self, with: &BenchContext<'_>) -> Outcome {
        self.time("Time to form, s", |cluster| {
            let mut create = cluster.manager("create")?;
            create.args(cluster.nodes[1..].iter().map(address));
            run::output(create.args(["--cluster-replicas", "1", "--cluster-yes"]))?;
            shards::agree(&cluster.nodes)
        })?;
        let port = self.nodes[0].port.to_string();
        let keys = with.plan.keys.to_string();
        let fill = ["benchmark", "--cluster", "-p", &port, "-t", "set", "-n", &keys, "-r", &keys];
        let clients = with.shards.to_string();
        run::output(with.programs[REDOUBT].1.command().args(fill).args(["-c", &clients]))?;
        wait::pause(Duration::from_millis(with.plan.warm_ms));
        self.idle(with.plan.window_ms)?;
        self.tools()?;
        shards::agree(&self.nodes)?;
        self.kill_primaries(with.shards / 3)
    }

    fn record(&mut self, name: &'static str, value: f64) {
        eprintln!("{name}: {value:.2}");
        self.results.push((name, value));
    }

    /// Records the duration of `step` in seconds.
    fn time(&mut self, name: &'static str, step: impl FnOnce(&mut Cluster) -> Outcome) -> Outcome {
        let start = clock::monotonic_us();
        step(self).during(|| name.to_owned())?;
        self.record(name, float(clock::monotonic_us() - start) / 1e6);
        Ok(())
    }

    /// Returns a `--cluster` subcommand of the program's own CLI, with the address of the first node.
    fn manager(&self, subcommand: &str) -> Outcome<Command> {
        let none = || Failure::new("cannot find redis-cli next to the server binary");
        let mut command = self.program.client().ok_or_else(none)?;
        command.args(["--cluster", subcommand, &address(&self.nodes[0])]);
        Ok(command)
    }

    fn idle(&mut self, window_ms: u64) -> Outcome {
        let ids: Vec<u32> =
            self.nodes.iter_mut().filter_map(Node::process).map(|process| process.id()).collect();
        let sample = || -> Outcome<[u64; 3]> {
            let cpu_us = ids.iter().map(|id| process_cpu_us(*id)).sum::<Outcome<u64>>()?;
            Ok([cpu_us, loopback_bytes()?, clock::monotonic_us()])
        };
        let before = sample()?;
        wait::pause(Duration::from_millis(window_ms));
        let after = sample()?;
        let [cpu_us, bytes, elapsed_us] =
            [0, 1, 2].map(|index| float(after[index] - before[index]));
        let node_us = elapsed_us * float(ids.len() as u64);
        self.record(CPU, 100.0 * cpu_us / node_us);
        self.record(TRAFFIC, 1000.0 * bytes / node_us);
        Ok(())
    }

    fn tools(&mut self) -> Outcome {
        let first = address(&self.nodes[0]);
        self.time("`--cluster check`, s", |it| run::output(&mut it.manager("check")?).map(drop))?;
        let weight = format!("{}=1.2", self.nodes[0].query(&["CLUSTER", "MYID"])?);
        self.time("`--cluster rebalance`, s", |cluster| {
            run::output(cluster.manager("rebalance")?.args(["--cluster-weight", &weight])).map(drop)
        })?;
        let Some(console) = self.console else { return Ok(()) };
        shards::agree(&self.nodes)?;
        self.time("`redoubt doctor`, s", |cluster| {
            // Findings, such as that all nodes share a host, make it exit with 1.
            let output = cluster.program.command().args(["doctor", &first]).output()?;
            ensure(matches!(output.status.code(), Some(0 | 1)), || format!("{output:?}"))
        })?;
        self.time("`redoubt backup run --once`, s", |cluster| {
            let mut backup = cluster.program.command();
            let store = cluster.directory.join("backup");
            run::output(backup.args(["backup", "run"]).arg(store).args([&first, "--once"]))
                .map(drop)
        })?;
        self.time("The console's first state request, s", |_| {
            let (status, body) = http::query("127.0.0.1", console, "GET /state")?;
            ensure(status == 200, || body)
        })
    }

    /// Kills `count` primaries, and records the time until every shard accepts a write.
    fn kill_primaries(&mut self, count: usize) -> Outcome {
        let mut victims = Vec::new();
        let mut writers = Vec::<(Wire, String)>::new();
        for replica in &self.nodes {
            let Ok(port) = replica.info("replication", "master_port").parse::<u16>() else {
                continue;
            };
            let primary = self.nodes.iter().find(|node| node.port == port);
            let primary =
                primary.ok_or_else(|| Failure::new(format!("no node has port {port}")))?;
            let is_victim = victims.len() < count;
            victims.extend(is_victim.then_some(port));
            let survivor = if is_victim { replica } else { primary };
            writers.push((survivor.wire()?, primary.query(&["RANDOMKEY"])?));
        }
        self.time(RECOVERY, |cluster| {
            let victims = cluster.nodes.iter_mut().filter(|node| victims.contains(&node.port));
            victims.filter_map(Node::process).for_each(|process| process.signal(Signal::KILL));
            wait::until("all shards to accept writes", RECOVERY_MS, || {
                writers
                    .iter_mut()
                    .try_for_each(|(wire, key)| wire.ok(&["SET", key, "x"]).map(drop))
                    .ok()
            })
        })
    }
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}

/// Returns the bytes that have passed the loopback interface, including packet headers.
fn loopback_bytes() -> Outcome<u64> {
    let table = fs::read_to_string("/proc/net/dev")?;
    let row = table.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    Ok(row.unwrap_or_default().split_whitespace().next().unwrap_or_default().parse()?)
}
