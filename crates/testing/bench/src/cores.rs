//! `cargo xtask bench --cores`: measures the parts of a write that do not scale with the number of cores, and projects the
//! write rates of a primary and a replica from them.
//!
//! On a primary, that part is the append to the replication log. On a replica, it is the work of the link thread.

use super::generator::{Load, fill};
use super::report::{float, machine, quartile};
use super::server::{self, Server, ServerConfig};
use super::workload::SET;
use super::{BenchContext, GENERATOR_CPU, REDOUBT, SERVER_CPU};
use base::Offset;
use base::clock::monotonic_us;
use harness::failure::Outcome;
use harness::verdicts::Verdicts;
use harness::wait;
use std::fmt::Write;
use std::thread;

/// The number of appends per thread.
const APPENDS: u64 = 2_000_000;
/// The size of a SET of the workload in the log.
const COMMAND_BYTES: usize = 107;
/// The timeout for the replica to catch up.
const CATCH_UP_MS: u64 = 120_000;
/// The maximum number of apply threads of a replica.
const APPLY_THREADS_MAX: u32 = 8;

/// CPU times per write, in microseconds.
#[derive(Clone, Copy)]
struct Costs {
    primary: f64,
    link: f64,
    apply_threads: f64,
}

/// Runs the benchmark and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or the replica does not catch up.
pub fn measure(with: &BenchContext<'_>, _: &mut Verdicts) -> Outcome<String> {
    let lowest = |threads| quartile(&[(); 5].map(|()| append_us(threads)), 1);
    let (alone, contended) = (lowest(1), lowest(2));
    let (serial, parallel) = (costs(with, 1, 16)?, costs(with, 2, 16)?);
    let unpipelined = costs(with, 1, 1)?.primary;
    let mut text = format!("Host: {}.\n\n| Part of a `SET` | µs |\n|---|--:|\n", machine());
    for (part, us) in [
        ("Primary, without pipelining", unpipelined),
        ("Primary, pipelines of 16", serial.primary),
        ("Log append, one thread", alone),
        ("Log append, two threads that do nothing else", contended),
        ("Replica, one thread", serial.link),
        ("Replica with apply threads: the link thread", parallel.link),
        ("Replica with apply threads: all others", parallel.apply_threads),
    ] {
        let _ = writeln!(text, "| {part} | {us:.3} |");
    }
    text += "\nProjection, in millions of writes per second:\n\n\
             | Cores | Primary, without pipelining | Primary, pipelines of 16 | Replica, one thread | Replica with apply threads |\n\
             |--:|--:|--:|--:|--:|\n";
    for cores in [4, 16, 64] {
        let primary = |us: f64| (f64::from(cores) / us).min(1.0 / alone.max(contended));
        let threads = f64::from((cores - 1).min(APPLY_THREADS_MAX));
        let replica = 1.0 / parallel.link.max(parallel.apply_threads / threads);
        let rates = [primary(unpipelined), primary(serial.primary), 1.0 / serial.link, replica];
        let _ =
            writeln!(text, "| {cores} | {} |", rates.map(|rate| format!("{rate:.1}")).join(" | "));
    }
    Ok(text)
}

/// Returns the elapsed microseconds per append while `threads` threads append to one log.
fn append_us(threads: u64) -> f64 {
    let log = oplog::Log::new(Offset(0));
    log.retain(10 << 20);
    let began_us = monotonic_us();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                (0..APPENDS).for_each(|_| _ = log.append_command(0, &[b'x'; COMMAND_BYTES]));
            });
        }
    });
    float(monotonic_us() - began_us) / float(APPENDS * threads)
}

/// Writes to a primary while its replica, which has `loops` event loops, is suspended, and lets the replica catch up.
fn costs(with: &BenchContext<'_>, loops: usize, pipeline: usize) -> Outcome<Costs> {
    let (program, plan) = (&with.programs[REDOUBT].1, with.plan);
    let directory = with.directory.join(format!("cores-{loops}-{pipeline}"));
    let mut primary = Server::start(
        ServerConfig::new("primary", program, SERVER_CPU),
        &directory.join("primary"),
    )?;
    let settings = vec![format!("io-threads {loops}"), "appendonly no".to_owned()];
    let config = ServerConfig { cpu: None, settings, ..ServerConfig::new("replica", program, 0) };
    let mut replica = Server::start(config, &directory.join("replica"))?;
    server::pin(GENERATOR_CPU)?;
    SET.data.iter().try_for_each(|data| fill(primary.port(), *data, plan.keys))?;
    replica.node().follow(primary.port())?;
    let load = Load { workload: SET, connections: 50, pipeline, keys: plan.keys, seed: plan.seed };
    let mut samples = [const { Vec::new() }; 3];
    for _ in 0..plan.rounds {
        let replica_ns = |replica: &mut Server| -> Outcome<_> {
            Ok([replica.thread_cpu_ns("repl-link")?, replica.thread_cpu_ns("repl-apply")?])
        };
        replica.pause()?;
        let (start_ns, before) = (primary.cpu_ns()?, replica_ns(&mut replica)?);
        let mut generator = primary.generator(&load)?;
        let elapsed_us = generator.run(plan.window_ms)?;
        let sample = generator.sample(elapsed_us, primary.cpu_ns()? - start_ns);
        drop(generator);
        replica.resume();
        let offset = |server: &mut Server| server.node().info("replication", "master_repl_offset");
        wait::until("the replica to catch up", CATCH_UP_MS, || {
            (offset(&mut primary) == offset(&mut replica)).then_some(())
        })?;
        let after = replica_ns(&mut replica)?;
        let each = |at: usize| float(after[at] - before[at]) / 1000.0 / float(sample.operations);
        for (all, us) in samples.iter_mut().zip([sample.cpu_us(), each(0), each(1)]) {
            all.push(us);
        }
    }
    server::unpin()?;
    let [primary, link, apply_threads] = samples.map(|all| quartile(&all, 1));
    Ok(Costs { primary, link, apply_threads })
}
