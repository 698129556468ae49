//! `cargo xtask bench --lossless`: compares lossless mode with other ways to make writes durable on three servers.
//!
//! Every deployment has three servers that fsync each write, and shares the host's CPUs and disk with its load generator.
//! Nothing is pinned. The deployments take turns; those that wait are idle, because suspending them would cause elections.

use super::generator::{self, Generator, Load};
use super::report::{Sample, check_target, float, median, table_header, table_row, version};
use super::workload::{GET, SET, Workload};
use super::{BenchContext, CONNECTIONS, Plan, REDOUBT};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::setup::{kubernetes, lossless};
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use harness::{run, wait};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The index of Redis among the programs.
const REDIS: usize = 1;
/// The timeout for a group to form, or for its replicas to catch up.
const READY_MS: u64 = 60_000;
/// Waits for the fsyncs that lossless mode waits for: those of the primary and of one replica.
const WAITAOF: &str = "WAITAOF 1 1 0";

/// A deployment and the way in which clients write to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Deployment {
    Lossless,
    Asynchronous,
    RedoubtWaiting,
    RedisWaiting,
    Etcd,
}

const DEPLOYMENTS: [(Deployment, &str); 5] = [
    (Deployment::Lossless, "Redoubt, lossless mode"),
    (Deployment::Asynchronous, "Redoubt, only `appendfsync always`"),
    (Deployment::RedoubtWaiting, "Redoubt, `WAITAOF 1 1`"),
    (Deployment::RedisWaiting, "Redis 8.8, `WAITAOF 1 1`"),
    (Deployment::Etcd, "etcd"),
];

/// The workload, the number of connections and the pipeline depth of each load.
const LOADS: [(Workload, usize, usize); 5] = [
    (SET, 1, 1),
    (SET, CONNECTIONS, 1),
    (SET, CONNECTIONS, 16),
    (GET, CONNECTIONS, 1),
    (GET, CONNECTIONS, 16),
];

/// The minimum throughput of lossless mode under a load, relative to another deployment.
const TARGETS: [(usize, Deployment, f64); 7] = [
    (1, Deployment::Asynchronous, 0.6),
    (2, Deployment::Asynchronous, 0.6),
    (1, Deployment::RedisWaiting, 1.2),
    (2, Deployment::RedisWaiting, 1.2),
    (1, Deployment::Etcd, 3.0),
    (3, Deployment::Asynchronous, 0.95),
    (4, Deployment::Asynchronous, 0.95),
];
/// The maximum median latency of one connection, relative to Redoubt with `WAITAOF`.
const LATENCY_TARGET: f64 = 1.3;

/// The samples of each deployment and load, one per round.
type Samples = BTreeMap<(Deployment, usize), Vec<Sample>>;

/// A primary and two replicas.
struct Group(Vec<Node>);

/// An etcd cluster of three members.
struct Etcd {
    version: String,
    generator: PathBuf,
    endpoints: String,
    _members: Vec<Process>,
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server is unavailable, fails to start or sends an unexpected reply.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, plan, .. } = with;
    let redoubt = &programs[REDOUBT].1;
    let etcd = Etcd::start(directory)?;
    let lossless = Group::start(redoubt, &directory.join("lossless"), true, *plan)?;
    let asynchronous = Group::start(redoubt, &directory.join("asynchronous"), false, *plan)?;
    let redis = Group::start(&programs[REDIS].1, &directory.join("redis"), false, *plan)?;
    let mut samples = Samples::new();
    for round in 0..plan.rounds {
        eprintln!("round {} of {}", round + 1, plan.rounds);
        for (index, (workload, connections, pipeline)) in LOADS.into_iter().enumerate() {
            let seed = plan.seed + u64::try_from(round)?;
            let load = Load { workload, connections, pipeline, keys: plan.keys, seed };
            for turn in 0..DEPLOYMENTS.len() {
                let (deployment, label) = DEPLOYMENTS[(turn + round) % DEPLOYMENTS.len()];
                let sample = match deployment {
                    Deployment::Lossless => lossless.measure(&load, None, *plan),
                    Deployment::Asynchronous => asynchronous.measure(&load, None, *plan),
                    _ if workload == GET => continue,
                    Deployment::RedoubtWaiting => asynchronous.measure(&load, Some(WAITAOF), *plan),
                    Deployment::RedisWaiting => redis.measure(&load, Some(WAITAOF), *plan),
                    Deployment::Etcd if pipeline > 1 => continue,
                    Deployment::Etcd => etcd.measure(connections, *plan),
                };
                samples
                    .entry((deployment, index))
                    .or_default()
                    .push(sample.during(|| label.to_owned())?);
            }
        }
    }
    let mut text = format!("`{}`. {}", etcd.version, plan.description());
    text += &table_header("Operations per second", &DEPLOYMENTS.map(|(_, label)| label));
    for index in 0..LOADS.len() {
        let cell = |(deployment, _): (Deployment, &str)| {
            samples.get(&(deployment, index)).map_or(String::new(), |found| {
                let rates: Vec<f64> = found.iter().map(Sample::rate).collect();
                let latencies: Vec<f64> = found.iter().map(|one| float(one.p50_us)).collect();
                format!("{:.0} ({:.0})", median(&rates), median(&latencies))
            })
        };
        text += &table_row(&load_name(index), DEPLOYMENTS.map(cell));
    }
    judge(&samples, verdicts);
    Ok(text)
}

fn load_name(index: usize) -> String {
    match LOADS[index] {
        (workload, 1, _) => format!("{}, 1 connection", workload.name),
        (workload, _, 1) => workload.name.to_owned(),
        (workload, _, depth) => format!("{}, pipelines of {depth}", workload.name),
    }
}

/// Checks the targets against the median of the per-round ratios.
fn judge(samples: &Samples, verdicts: &mut Verdicts) {
    let ratio = |index, base, metric: fn(&Sample) -> f64| {
        let pairs = samples[&(Deployment::Lossless, index)].iter().zip(&samples[&(base, index)]);
        median(&pairs.map(|(own, other)| metric(own) / metric(other)).collect::<Vec<_>>())
    };
    let latency = ratio(0, Deployment::RedoubtWaiting, |sample| float(sample.p50_us));
    let name = format!("lossless: latency of 1 connection vs WAITAOF is {latency:.2},");
    check_target(verdicts, &name, latency, LATENCY_TARGET);
    for (index, base, target) in TARGETS {
        let found = ratio(index, base, Sample::rate);
        let label = DEPLOYMENTS[base as usize].1;
        let name = format!("lossless: {} vs {label} is {found:.2}", load_name(index));
        let outcome = ensure(found >= target, || "too slow".to_owned());
        verdicts.outcome(&format!("{name}, at least {target}"), outcome);
    }
}

impl Group {
    fn start(program: &Program, directory: &Path, is_lossless: bool, plan: Plan) -> Outcome<Group> {
        let settings = [
            "io-threads 1",
            "appendonly yes",
            "appendfsync always",
            "auto-aof-rewrite-percentage 0",
            "client-output-buffer-limit replica 0 0 0",
        ];
        let settings = settings.map(str::to_owned);
        let start = |name| Node::server(program, &directory.join(name), ports::free(1)?, &settings);
        let group = Group(["0", "1", "2"].into_iter().map(start).collect::<Outcome<_>>()?);
        let port = group.0[0].port;
        group.0[1..].iter().try_for_each(|replica| replica.follow(port))?;
        generator::fill(port, SET.data[0], plan.keys)?;
        group.caught_up()?;
        if is_lossless {
            Wire::open(port, READY_MS, None)?.ok(&["LOSSLESS", "BOOTSTRAP"])?;
            wait::until("3 voters in sync", READY_MS, || {
                (group.0[0].info("lossless", "lossless_voters_in_sync") == "3").then_some(())
            })?;
        }
        Ok(group)
    }

    /// Measures the primary at saturation. Each pipeline ends with `trailer`, which does not count as an operation.
    fn measure(&self, load: &Load, trailer: Option<&str>, plan: Plan) -> Outcome<Sample> {
        let mut generator = Generator::connect(self.0[0].port, None, load)?;
        if let Some(request) = trailer {
            generator.end_batches_with(request);
        }
        generator.run(plan.warm_ms)?;
        generator.reset();
        let elapsed_us = generator.run(plan.window_ms)?;
        self.caught_up()?;
        Ok(generator.sample(elapsed_us, 0))
    }

    /// Waits until the replicas have applied all writes, so that they do not slow down the next measurement.
    fn caught_up(&self) -> Outcome {
        wait::until("the replicas to catch up", READY_MS, || {
            let offset = |node: &Node| node.info("replication", "master_repl_offset");
            let end = offset(&self.0[0]);
            (!end.is_empty() && self.0[1..].iter().all(|node| offset(node) == end)).then_some(())
        })
    }
}

impl Etcd {
    fn start(directory: &Path) -> Outcome<Etcd> {
        let server = kubernetes::find()?.kubernetes.join("etcd");
        let generator = lossless::etcd_generator()?;
        let first = ports::free(6)?;
        let url = |offset: u16| format!("http://127.0.0.1:{}", first + offset);
        let cluster =
            [0, 1, 2].map(|member| format!("etcd-{member}={}", url(3 + member))).join(",");
        let start = |member: u16| {
            let name = format!("etcd-{member}");
            let mut command = Command::new(&server);
            command.args(["--name", &name, "--initial-cluster", &cluster]);
            command.arg("--data-dir").arg(directory.join(&name));
            for option in ["--listen-client-urls", "--advertise-client-urls"] {
                command.args([option, &url(member)]);
            }
            for option in ["--listen-peer-urls", "--initial-advertise-peer-urls"] {
                command.args([option, &url(3 + member)]);
            }
            Process::start(command, &directory.join(name).with_extension("log"))
        };
        let members = (0..3).map(start).collect::<Outcome<_>>()?;
        let version = version(Command::new(&server))?;
        Ok(Etcd { version, generator, endpoints: [0, 1, 2].map(url).join(","), _members: members })
    }

    fn measure(&self, connections: usize, plan: Plan) -> Outcome<Sample> {
        let output = run::output(Command::new(&self.generator).args([
            format!("--endpoints={}", self.endpoints),
            format!("--connections={connections}"),
            format!("--keys={}", plan.keys),
            format!("--warm={}ms", plan.warm_ms),
            format!("--window={}ms", plan.window_ms),
        ]))?;
        let numbers: Vec<u64> =
            output.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let [operations, elapsed_us, p50_us, p99_us] = numbers[..] else {
            return Err(Failure::new(format!("unexpected output of the load generator: {output}")));
        };
        Ok(Sample { operations, elapsed_us, cpu_ns: 0, p50_us, p99_us })
    }
}
