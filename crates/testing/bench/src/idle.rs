//! `cargo xtask bench --idle`: measures the cost that idle connections, and connections blocked in BLPOP, add to active
//! ones.

use super::generator::Load;
use super::report::{Report, Sample, check_target, head};
use super::rounds::{fill, measured};
use super::server::{self, Server, ServerConfig};
use super::workload::GET;
use super::{BenchContext, GENERATOR_CPU, PIPELINES, REDOUBT, SERVER_CPU};
use harness::failure::{During, Outcome};
use harness::verdicts::Verdicts;
use harness::wait;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

/// The number of active connections.
const ACTIVE: usize = 100;
/// The maximum ratio of CPU time per operation with idle connections to that without.
const TARGET: f64 = 1.2;
/// The request of the blocked connections.
const BLPOP: &[u8] = b"BLPOP queue 0\r\n";
/// The timeout for the server to report connections as blocked or closed.
const CLOSE_MS: u64 = 30_000;

/// Runs the benchmark, checks the target and returns the report.
///
/// # Errors
/// Returns an error if the server fails to start, refuses connections or sends an unexpected reply.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    raise_limit()?;
    let (label, program) = &with.programs[REDOUBT];
    let mut start = ServerConfig::new(label, program, SERVER_CPU);
    start.settings.push(format!("maxclients {}", 2 * (with.idle + ACTIVE)));
    let mut server = Server::start(start, &with.directory.join("idle"))?;
    server::pin(GENERATOR_CPU)?;
    fill(&server, &[GET], with.plan)?;
    let count = with.idle;
    let others = ["0 idle".to_owned(), format!("{count} idle"), format!("{count} blocked")];
    let labels = others.clone().map(|others| format!("{ACTIVE} active, {others}"));
    let mut report = Report::new(labels.into(), vec!["GET"], PIPELINES.to_vec(), 0);
    for round in 0..with.plan.rounds {
        eprintln!("round {} of {}", round + 1, with.plan.rounds);
        for pipeline in PIPELINES {
            let seed = with.plan.seed + u64::try_from(round)?;
            let keys = with.plan.keys;
            let load = Load { workload: GET, connections: ACTIVE, pipeline, keys, seed };
            report.add((0, 0, pipeline), one(&mut server, &load, with)?);
            for (place, request) in [(1, &b""[..]), (2, BLPOP)] {
                let mut idle = connect(server.port(), count)?;
                idle.iter_mut().try_for_each(|one| one.write_all(request))?;
                let blocked = if request.is_empty() { 0 } else { count };
                wait_for(&mut server, "blocked_clients", |clients| clients == blocked)?;
                report.add((place, 0, pipeline), one(&mut server, &load, with)?);
                drop(idle);
                wait_for(&mut server, "connected_clients", |clients| clients < ACTIVE)?;
            }
        }
    }
    for pipeline in PIPELINES {
        for (place, others) in others.iter().enumerate().skip(1) {
            let name = format!("bench: GET P{pipeline} with {others} vs none");
            check_target(verdicts, &name, report.ratio((place, 0, pipeline)), TARGET);
        }
    }
    let how = format!("{ACTIVE} active connections");
    Ok([head(with.argv, with.plan, &how), report.cpu_tables(), report.rate_tables()].concat())
}

/// Waits until the client count `kind` in INFO has the expected value.
fn wait_for(server: &mut Server, kind: &str, is_so: impl Fn(usize) -> bool) -> Outcome {
    let node = server.node();
    wait::until(kind, CLOSE_MS, || {
        let clients = node.info("clients", kind).parse::<usize>().ok()?;
        is_so(clients).then_some(())
    })
}

fn one(server: &mut Server, load: &Load, with: &BenchContext<'_>) -> Outcome<Sample> {
    let mut generator = server.generator(load)?;
    measured(server, &mut generator, with.plan)
}

fn connect(port: u16, count: usize) -> Outcome<Vec<TcpStream>> {
    let connections = (0..count).map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, port)));
    connections.collect::<Result<_, _>>().during(|| format!("open {count} connections"))
}

/// Raises the open file limit of this process and its children to the hard limit.
pub(crate) fn raise_limit() -> Outcome {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .during(|| "raise the open file limit".to_owned())
}
