//! `cargo xtask bench --turns`: measures the CPU time of the longest event loop iteration during bulk inserts, mass
//! expiry and the deletion of a large value.
//!
//! The server measures thread CPU time (DEBUG TURN-CPU), so other processes do not count. Time stolen by a hypervisor
//! does count, because the guest cannot see it. As a control, the same is measured for an arithmetic loop on the same
//! CPU, in identical chunks of about the length of an iteration.

use super::generator::{self, Load};
use super::report::{check_target, float, machine};
use super::server::{self, Server, ServerConfig};
use super::workload::{Template, Workload};
use super::{BenchContext, CONNECTIONS, GENERATOR_CPU, REDOUBT, SERVER_CPU};
use base::clock;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::verdicts::Verdicts;
use harness::wait;
use std::fmt::Write;
use std::hint::black_box;
use std::thread;

/// The maximum CPU time of an iteration.
const BAR_MS: f64 = 2.0;
/// The pipeline depth for inserts.
const PIPELINE: usize = 16;
/// The number of members that one command adds.
const MEMBERS_AT_ONCE: u64 = 100;
/// Setting the expiry times may take this many times as long as inserting the keys, plus 1 s.
const TIME_FACTOR: u64 = 2;
/// The duration of the arithmetic loop.
const ARITHMETIC_S: u64 = 30;
/// The number of multiplications in one chunk, which takes about 0.5 ms.
const PIECE_STEPS: u64 = 300_000;
/// The timeout for freeing or expiring keys.
const LIMIT_MS: u64 = 300_000;

/// Runs the benchmark, checks the targets and returns the report. It inserts `keys` keys, expires `keys / 20` keys, and
/// deletes a set of `keys / 2` members.
///
/// # Errors
/// Returns an error if the server fails to start or sends an unexpected reply.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let keys = with.plan.keys;
    let (label, program) = &with.programs[REDOUBT];
    let mut start = ServerConfig::new(label, program, SERVER_CPU);
    start.settings.push("enable-debug-command yes".to_owned());
    let mut server = Server::start(start, &with.directory.join("turns"))?;
    server::pin(GENERATOR_CPU)?;
    server.node().query(&["DEBUG", "TURN-CPU", "1"])?;
    let mut text = format!(
        "Host: {}. Command: `cargo xtask {}`.\n\n| | longest iteration, CPU ms | iterations | above 2 ms \
         |\n|---|---|---|---|\n",
        machine(),
        with.argv.join(" ")
    );
    let results = [
        (format!("{keys} keys inserted, P{PIPELINE}"), insert(&mut server, keys)?),
        (format!("{} keys expire at once", keys / 20), expire(&mut server, keys / 20)?),
        (format!("a set of {} members is deleted", keys / 2), delete(&mut server, keys / 2)?),
    ];
    let machine = arithmetic()?;
    for (name, IterationStats { longest_ms, count, long }) in &results {
        let _ = writeln!(text, "| {name} | {longest_ms:.2} | {count} | {long} |");
        check_target(
            verdicts,
            &format!("bench: longest iteration, {name}, in ms"),
            *longest_ms,
            BAR_MS,
        );
    }
    let IterationStats { longest_ms, count, long } = machine;
    let _ = writeln!(
        text,
        "| arithmetic for {ARITHMETIC_S} s, both CPUs busy | {longest_ms:.2} | {count} | {long} |"
    );
    Ok(text)
}

/// Times 0.5 ms chunks of arithmetic on the server's CPU, while a second loop keeps the generator's CPU busy.
fn arithmetic() -> Outcome<IterationStats> {
    let ends = clock::monotonic_us() + ARITHMETIC_S * 1_000_000;
    thread::scope(|scope| {
        let other = scope.spawn(|| {
            server::pin(GENERATOR_CPU)?;
            while clock::monotonic_us() < ends {
                black_box(piece(PIECE_STEPS));
            }
            Outcome::Ok(())
        });
        let counted = scope.spawn(|| {
            server::pin(SERVER_CPU)?;
            let mut turns = IterationStats { longest_ms: 0.0, count: 0, long: 0 };
            while clock::monotonic_us() < ends {
                let began_us = clock::thread_cpu_us();
                black_box(piece(PIECE_STEPS));
                let spent_ms = float(clock::thread_cpu_us() - began_us) / 1000.0;
                turns.longest_ms = turns.longest_ms.max(spent_ms);
                turns.count += 1;
                turns.long += u64::from(spent_ms > BAR_MS);
            }
            Outcome::Ok(turns)
        });
        let ended = |_| Failure::new("an arithmetic thread panicked");
        other.join().map_err(ended)??;
        counted.join().map_err(ended)?
    })
}

/// Performs `steps` dependent multiplications.
fn piece(steps: u64) -> u64 {
    (0..steps).fold(1, |value: u64, step| black_box(value.wrapping_mul(0x9E37_79B9) ^ step))
}

/// The server's statistics of its event loop iterations.
struct IterationStats {
    longest_ms: f64,
    count: u64,
    /// The number of iterations above 2 ms.
    long: u64,
}

fn turns(server: &mut Server) -> Outcome<IterationStats> {
    let mut wire = server.node().wire()?;
    let longest: u64 = wire
        .info("debug", "eventloop_cpu_max")?
        .parse()
        .during(|| "the longest iteration".to_owned())?;
    let count = wire.info("stats", "eventloop_cycles")?;
    let count = count.parse().during(|| "the number of iterations".to_owned())?;
    let long = wire.info("debug", "eventloop_cpu_long")?;
    let long = long.parse().during(|| "the number of long iterations".to_owned())?;
    Ok(IterationStats { longest_ms: float(longest) / 1000.0, count, long })
}

fn reset(server: &mut Server) -> Outcome {
    server.node().query(&["CONFIG", "RESETSTAT"]).map(drop)
}

/// Inserts new keys over many connections.
fn insert(server: &mut Server, keys: u64) -> Outcome<IterationStats> {
    const INSERT: Workload = Workload::inserting(&[(10, "SET key:{key} {value}")]);
    eprintln!("inserting {keys} keys");
    let load =
        Load { workload: INSERT, connections: CONNECTIONS, pipeline: PIPELINE, keys, seed: 0 };
    reset(server)?;
    let mut generator = server.generator(&load)?;
    generator.run_batches(keys.div_ceil(u64::try_from(PIPELINE)?))?;
    turns(server)
}

/// Expires many keys in the same millisecond.
fn expire(server: &mut Server, keys: u64) -> Outcome<IterationStats> {
    server.node().query(&["FLUSHALL"])?;
    eprintln!("waiting for {keys} keys to expire");
    let began = clock::unix().0;
    generator::fill_with(server.port(), &Template::new("SET key:{key} {value}"), keys)?;
    let filled = clock::unix().0;
    let at = filled + 1_000 + TIME_FACTOR * (filled - began);
    let template = Template::new(&format!("PEXPIREAT key:{{key}} {at}"));
    generator::fill_with(server.port(), &template, keys)?;
    ensure(clock::unix().0 < at, || "some keys expired too early; try again".to_owned())?;
    reset(server)?;
    let node = server.node();
    wait::until("the keys to expire", LIMIT_MS, || {
        (node.info("stats", "expired_keys").parse() == Ok(keys)).then_some(())
    })?;
    turns(server)
}

/// Deletes a set with many members.
fn delete(server: &mut Server, members: u64) -> Outcome<IterationStats> {
    eprintln!("adding {members} members");
    let argv: Vec<_> = (0..MEMBERS_AT_ONCE).map(|at| format!("{{key}}:{at:02}")).collect();
    let template = Template::new(&format!("SADD big {}", argv.join(" ")));
    generator::fill_with(server.port(), &template, members / MEMBERS_AT_ONCE)?;
    reset(server)?;
    let node = server.node();
    node.query(&["DEL", "big"])?;
    wait::until("the set to be freed", LIMIT_MS, || {
        (node.info("memory", "lazyfree_pending_objects") == "0").then_some(())
    })?;
    turns(server)
}
