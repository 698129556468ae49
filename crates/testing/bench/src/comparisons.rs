//! The benchmarks that compare CPU time per operation between servers, with their workloads and targets.

use super::report::{Report, check_target, head};
use super::rounds::Comparison;
use super::server::ServerConfig;
use super::workload::{COMMANDS, GET, INCR, MIX, SCRIPTS, SET, VALUE_BYTES, Workload, ZADD_BIG};
use super::{BenchContext, CONNECTIONS, GENERATOR_CPU, PIPELINES, REDIS, REDOUBT, SERVER_CPU};
use harness::failure::Outcome;
use harness::setup::peers::Peer;
use harness::verdicts::Verdicts;
use std::fmt::Write;

/// The maximum ratio of CPU time per operation to that of Redis, for GET and SET at each pipeline depth.
const HOT_TARGETS: [(usize, [f64; 2]); 2] = [(1, [0.87, 0.87]), (16, [0.42, 0.45])];
/// The maximum ratios to Valkey 9, in the same layout.
const VALKEY_TARGETS: [(usize, [f64; 2]); 2] = [(1, [0.72, 0.68]), (16, [0.52, 0.52])];
/// The maximum ratio to Redis with `io_uring`, without pipelining.
const RING_TARGET: f64 = 0.78;
/// The maximum ratio to Redis with epoll, without pipelining.
const EPOLL_TARGET: f64 = 0.87;
/// The maximum ratio to Redis over TLS.
const ENCRYPTED_TARGET: f64 = 0.90;
/// The maximum geometric mean of the ratios of the other commands.
const MEAN_TARGET: f64 = 0.90;
/// The maximum ratio of each of the other commands.
const EACH_TARGET: f64 = 1.0;
/// The maximum ratio for score updates in one large sorted set.
const ZADD_TARGET: f64 = 0.75;
/// The maximum ratio of each script.
const SCRIPT_TARGET: f64 = 1.0;
/// The maximum ratio of CPU time per operation with two event loops to that with one.
const LOOPS_TARGET: f64 = 1.15;
/// The connection counts for that comparison: the default, and enough to keep both event loops busy while they share
/// their CPUs with the generator.
const LOOPS_CONNECTIONS: [usize; 2] = [CONNECTIONS, 200];
/// The maximum factor by which an append-only file and a replica may worsen a ratio.
const ATTACHED_TARGET: f64 = 1.10;

fn how() -> String {
    format!("{CONNECTIONS} connections, values of {VALUE_BYTES} bytes")
}

fn execute(
    with: &BenchContext<'_>,
    starts: Vec<ServerConfig<'_>>,
    workloads: Vec<Workload>,
) -> Outcome<Report> {
    let contest = Comparison {
        starts,
        workloads,
        pipelines: &PIPELINES,
        connections: CONNECTIONS,
        pinned: true,
    };
    contest.execute(&with.directory, with.plan, REDIS)
}

/// Configures every program with one event loop on a dedicated CPU.
fn plain<'a>(with: &'a BenchContext<'_>) -> Vec<ServerConfig<'a>> {
    let programs = with.programs.iter();
    programs.map(|(label, program)| ServerConfig::new(label, program, SERVER_CPU)).collect()
}

/// Benchmarks GET, SET, INCR and a mix against Redis and, if it is available, Valkey.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn hot(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut starts = plain(with);
    let mut peers = vec![("Redis", REDIS, HOT_TARGETS)];
    let valkey = Peer::Valkey9.program();
    match &valkey {
        Ok(program) => {
            peers.push(("Valkey", starts.len(), VALKEY_TARGETS));
            starts.push(ServerConfig::new("Valkey 9.1", program, SERVER_CPU));
        }
        Err(failure) => println!("  without Valkey: {failure}"),
    }
    let report = execute(with, starts, vec![GET, SET, INCR, MIX])?;
    let mut ratios = String::new();
    for (peer, place, targets) in peers {
        let mut found = Vec::new();
        for (pipeline, targets) in targets {
            for (column, (name, target)) in ["GET", "SET"].into_iter().zip(targets).enumerate() {
                let ratio = report.ratio_to(place, (REDOUBT, column, pipeline));
                found.push(format!("{name} P{pipeline} {ratio:.2}"));
                check_target(
                    verdicts,
                    &format!("bench: {name} P{pipeline} relative to {peer}"),
                    ratio,
                    target,
                );
            }
        }
        let _ = writeln!(ratios, "- relative to {peer}: {}", found.join(", "));
    }
    let head = head(with.argv, with.plan, &how());
    let ratios = format!("\nRatios of CPU time per operation:\n\n{ratios}");
    Ok([head, report.rate_tables(), report.cpu_tables(), ratios].concat())
}

/// Benchmarks commands of the other data types, and computes their geometric mean.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn commands(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut workloads = COMMANDS.to_vec();
    workloads.push(ZADD_BIG);
    let report = execute(with, plain(with), workloads)?;
    let columns: Vec<usize> = (0..COMMANDS.len()).collect();
    let mut text = head(with.argv, with.plan, &how()) + &report.cpu_tables();
    let _ = writeln!(text, "\nGeometric mean of the ratios, excluding the large sorted set\n");
    for pipeline in PIPELINES {
        let mean = report.mean_ratio(REDOUBT, &columns, pipeline);
        let _ = writeln!(text, "- P{pipeline}: {mean:.2}");
        check_target(
            verdicts,
            &format!("bench: mean of commands P{pipeline} vs Redis"),
            mean,
            MEAN_TARGET,
        );
        for (column, workload) in COMMANDS.iter().enumerate() {
            let name = format!("bench: {} P{pipeline} vs Redis", workload.name);
            check_target(verdicts, &name, report.ratio((REDOUBT, column, pipeline)), EACH_TARGET);
        }
        let name = format!("bench: {} P{pipeline} vs Redis", ZADD_BIG.name);
        check_target(
            verdicts,
            &name,
            report.ratio((REDOUBT, COMMANDS.len(), pipeline)),
            ZADD_TARGET,
        );
    }
    Ok(text)
}

/// Benchmarks scripts called with EVALSHA.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn scripts(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let report = execute(with, plain(with), SCRIPTS.to_vec())?;
    for pipeline in PIPELINES {
        for (column, workload) in SCRIPTS.iter().enumerate() {
            let name = format!("bench: {} P{pipeline} vs Redis", workload.name);
            check_target(verdicts, &name, report.ratio((REDOUBT, column, pipeline)), SCRIPT_TARGET);
        }
    }
    Ok(head(with.argv, with.plan, &how()) + &report.cpu_tables())
}

/// Benchmarks TLS 1.3 connections.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn encrypted(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let starts = plain(with).into_iter().map(|start| ServerConfig { is_encrypted: true, ..start });
    let report = execute(with, starts.collect(), vec![GET, SET])?;
    for pipeline in PIPELINES {
        for (column, name) in ["GET", "SET"].into_iter().enumerate() {
            let name = format!("bench: {name} P{pipeline} over TLS vs Redis");
            check_target(
                verdicts,
                &name,
                report.ratio((REDOUBT, column, pipeline)),
                ENCRYPTED_TARGET,
            );
        }
    }
    let head = head(with.argv, with.plan, &how());
    Ok([head, report.cpu_tables(), report.rate_tables()].concat())
}

/// Benchmarks the `io_uring` and epoll backends.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn drivers(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut starts = plain(with);
    let (label, program) = &with.programs[REDOUBT];
    let mut epoll = ServerConfig::new(format!("{label}, epoll"), program, SERVER_CPU);
    epoll.settings.push("io-backend epoll".to_owned());
    starts.push(epoll);
    let drivers = [("io_uring", REDOUBT, RING_TARGET), ("epoll", starts.len() - 1, EPOLL_TARGET)];
    let report = execute(with, starts, vec![GET, SET])?;
    for (driver, place, target) in drivers {
        for (column, name) in ["GET", "SET"].into_iter().enumerate() {
            let name = format!("bench: {name} P1 with {driver} vs Redis");
            check_target(verdicts, &name, report.ratio((place, column, 1)), target);
        }
    }
    let head = head(with.argv, with.plan, &how());
    Ok([head, report.cpu_tables(), report.rate_tables()].concat())
}

/// Compares two event loops with one. Nothing is pinned, so the server shares all CPUs with the generator.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn loops(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let (label, program) = &with.programs[REDOUBT];
    let how = format!("Values of {VALUE_BYTES} bytes, nothing pinned");
    let mut text = head(with.argv, with.plan, &how);
    let workloads = [GET, SET, SCRIPTS[1]];
    for connections in LOOPS_CONNECTIONS {
        let starts = [1, 2].map(|loops| {
            let settings = vec![format!("io-threads {loops}"), "appendonly no".to_owned()];
            let label = format!("{label}, io-threads {loops}");
            ServerConfig { cpu: None, settings, ..ServerConfig::new(label, program, SERVER_CPU) }
        });
        let contest = Comparison {
            starts: starts.into(),
            workloads: workloads.to_vec(),
            pipelines: &PIPELINES[1..],
            connections,
            pinned: false,
        };
        let directory = with.directory.join(connections.to_string());
        let report = contest.execute(&directory, with.plan, 0)?;
        for (column, workload) in workloads.iter().enumerate() {
            let name = workload.name;
            let name =
                format!("bench: {name} P16 with two event loops vs one, {connections} connections");
            check_target(verdicts, &name, report.ratio((1, column, 16)), LOOPS_TARGET);
        }
        let _ = writeln!(text, "\n{connections} connections");
        text += &report.cpu_tables();
        text += &report.rate_tables();
    }
    Ok(text)
}

/// Benchmarks each program with and without an append-only file (`everysec`) and a replica.
///
/// # Errors
/// Returns an error if a server fails to start or sends an unexpected reply.
pub fn attached(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut starts = plain(with);
    let count = starts.len();
    for (label, program) in with.programs {
        let mut start = ServerConfig::new(format!("{label}, AOF and replica"), program, SERVER_CPU);
        start.settings = [
            "io-threads 1",
            "appendonly yes",
            "appendfsync everysec",
            "auto-aof-rewrite-percentage 0",
            // A replica on the generator's CPU falls behind, and must not be disconnected for it.
            "client-output-buffer-limit replica 0 0 0",
            "repl-timeout 3600",
        ]
        .map(str::to_owned)
        .into();
        start.replica_cpu = Some(GENERATOR_CPU);
        starts.push(start);
    }
    let report = execute(with, starts, vec![GET, SET])?;
    let mut text = head(with.argv, with.plan, &how()) + &report.cpu_tables();
    let _ = writeln!(text, "\nRatio to Redis with and without AOF and replica\n");
    for pipeline in PIPELINES {
        for (column, name) in ["GET", "SET"].into_iter().enumerate() {
            let under_load = report.ratio((count + REDOUBT, column, pipeline))
                / report.ratio((count + REDIS, column, pipeline));
            let without = report.ratio((REDOUBT, column, pipeline));
            let _ = writeln!(text, "- {name} P{pipeline}: {under_load:.2}, {without:.2}");
            let name = format!("bench: {name} P{pipeline} with AOF and replica vs without");
            check_target(verdicts, &name, under_load / without, ATTACHED_TARGET);
        }
    }
    Ok(text)
}
