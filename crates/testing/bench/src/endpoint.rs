//! `cargo xtask bench --endpoint`: the CPU time of pipelined commands on three shards, summed over all server processes.

use crate::report::{check_target, float, median, table_header, version};
use crate::server::process_cpu_us;
use crate::{BenchContext, CONNECTIONS, REDOUBT};
use harness::deployment::cluster_settings;
use harness::failure::{Failure, Outcome};
use harness::node::{Node, REPLY_MS};
use harness::process::Process;
use harness::setup::twemproxy;
use harness::topology::Topology;
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use harness::{run, wait};
use std::fmt::Write;
use std::fs;

/// The index of Redis among the programs.
const REDIS: usize = 1;
const SHARDS: u16 = 3;
const PIPELINE: usize = 16;
/// The number of requests in a measurement, per millisecond of the plan's window.
const REQUESTS_PER_MS: u64 = 1_000;
/// The maximum ratios of the endpoint's cost to that with a cluster-aware client, and to that of twemproxy.
const TARGETS: [f64; 2] = [2.5, 1.0];

/// A way for clients to reach three shards.
struct Route {
    label: &'static str,
    /// The options of redis-benchmark that select it.
    options: String,
    /// The processes whose CPU time counts.
    processes: Vec<u32>,
}

/// Runs the benchmark, checks the targets and returns the report.
pub(crate) fn measure(context: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let buses = ports::free(SHARDS)?;
    let endpoints = ports::free(SHARDS)?;
    let in_cluster = |shard| {
        let endpoint = format!("endpoint-port {}", endpoints + shard);
        [&cluster_settings(buses + shard)[..], &[endpoint]].concat()
    };
    let (nodes, node_ids) = start_shards(context, REDOUBT, in_cluster)?;
    Topology::cluster(nodes.iter().map(|node| node.port)).form()?;
    let (peers, mut peer_ids) = start_shards(context, REDIS, |_| Vec::new())?;
    let (proxy, proxy_port) = start_proxy(context, &peers)?;
    peer_ids.push(proxy.id());
    let routes = [
        ("Redoubt's endpoint", format!("-p {endpoints}"), node_ids.clone()),
        ("Cluster-aware client", format!("--cluster -p {}", nodes[0].port), node_ids),
        ("twemproxy and Redis 8.8", format!("-p {proxy_port}"), peer_ids),
    ]
    .map(|(label, options, processes)| Route { label, options, processes });

    let proxy_version = version(twemproxy::command()?)?.replace("This is ", "");
    let mut text = format!("{} rounds, `{proxy_version}`.\n\n", context.plan.rounds);
    text += &table_header("CPU time per command, µs", &routes.each_ref().map(|route| route.label));
    for command in ["SET", "GET"] {
        let mut rounds = [const { Vec::new() }; 3];
        for _ in 0..context.plan.rounds {
            for (route, costs) in routes.iter().zip(&mut rounds) {
                costs.push(cost_us(context, route, command)?);
            }
        }
        let [endpoint, aware, proxied] = rounds.map(|costs| median(&costs));
        let _ = writeln!(text, "| `{command}` | {endpoint:.2} | {aware:.2} | {proxied:.2} |");
        for ((route, cost), target) in routes[1..].iter().zip([aware, proxied]).zip(TARGETS) {
            let name = format!("endpoint: {command} vs {},", route.label);
            check_target(verdicts, &name, endpoint / cost, target);
        }
    }
    Ok(text)
}

/// Starts one server of `program` for each shard. Returns them and their process IDs.
fn start_shards(
    context: &BenchContext<'_>,
    program: usize,
    settings: impl Fn(u16) -> Vec<String>,
) -> Outcome<(Vec<Node>, Vec<u32>)> {
    let first = ports::free(SHARDS)?;
    let start = |shard| {
        let directory = context.directory.join(format!("{program}-{shard}"));
        let settings = [settings(shard), vec!["io-threads 1".to_owned()]].concat();
        Node::server(&context.programs[program].1, &directory, first + shard, &settings)
    };
    let mut nodes: Vec<Node> = (0..SHARDS).map(start).collect::<Outcome<_>>()?;
    let ids: Option<_> = nodes.iter_mut().map(|node| Some(node.process()?.id())).collect();
    Ok((nodes, ids.ok_or_else(|| Failure::new("a server has exited"))?))
}

/// Starts twemproxy in front of `servers`. Returns it and its port.
fn start_proxy(context: &BenchContext<'_>, servers: &[Node]) -> Outcome<(Process, u16)> {
    let port = ports::free(2)?;
    let file = context.directory.join("twemproxy.yml");
    let mut text = format!("shards:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n");
    for server in servers {
        let _ = writeln!(text, "    - 127.0.0.1:{}:1", server.port);
    }
    fs::write(&file, text)?;
    let mut command = twemproxy::command()?;
    command.arg("-c").arg(file).args(["-a", "127.0.0.1", "-s", &(port + 1).to_string()]);
    command.args(["-o", "/dev/stderr"]);
    let process = Process::start(command, &context.directory.join("twemproxy.log"))?;
    wait::retry("twemproxy", || Wire::open(port, REPLY_MS, None)?.ok(&["GET", "key"]))?;
    Ok((process, port))
}

/// Returns the CPU time per `command` in microseconds.
fn cost_us(context: &BenchContext<'_>, route: &Route, command: &str) -> Outcome<f64> {
    let used_us = || route.processes.iter().map(|&id| process_cpu_us(id)).sum::<Outcome<u64>>();
    let requests = context.plan.window_ms * REQUESTS_PER_MS;
    let keys = context.plan.keys;
    let options = format!(
        "-q -d 64 -c {CONNECTIONS} -P {PIPELINE} -n {requests} -r {keys} -t {command} {}",
        route.options
    );
    let generator = context.programs[REDIS].1.benchmark();
    let mut generator = generator.ok_or_else(|| Failure::new("cannot find redis-benchmark"))?;
    let before_us = used_us()?;
    run::output(generator.args(options.split(' ')))?;
    Ok(float(used_us()? - before_us) / float(requests))
}
