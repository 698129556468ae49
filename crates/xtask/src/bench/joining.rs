//! `cargo xtask bench --joining`: a fresh replica joins a primary that is written to nearly as fast as it can take.
//!
//! The primary has one cpu for all its threads; the generator and the replica share the other. Each round has a primary
//! of its own, whose maximum is measured right before the join, since the machine's speed changes from minute to minute;
//! it keeps no log then. A join lasts from REPLICAOF until the replica has applied what the primary held when the link
//! came up.

use super::generator::{Generator, Load, fill};
use super::report::{float, judge, machine, median};
use super::server::{Server, Start, pin};
use super::workload::SET;
use super::{CONNECTIONS, GENERATOR_CPU, Measuring, Plan, REDOUBT, SERVER_CPU, STOCK};
use crate::failure::{During, Outcome, ensure};
use crate::node::Node;
use crate::verdicts::Verdicts;
use crate::wait;
use crate::wire::Wire;
use base::clock;
use std::fmt::Write;
use std::fs;

/// Runs a replica in what the generator leaves of their cpu: else it would be the generator that falls short.
const LAST_IN_LINE: [&str; 3] = ["chrt", "--idle", "0"];
/// Windows of which a maximum is the median.
const WINDOWS: usize = 3;
/// Milliseconds that a join may take.
const LIMIT_MS: u64 = 300_000;
/// Megabytes that a join may cost the primary.
const MEMORY_BAR_MB: f64 = 256.0;
/// Of what it is offered, the part that a primary may leave: a schedule is never quite kept.
const SHORTFALL_BAR: f64 = 0.02;

/// How much a primary is offered.
#[derive(Clone, Copy)]
enum Offer {
    /// So many hundredths of its maximum.
    Share(u64),
    /// So many writes a second.
    Pace(u64),
}

/// Who joins, under which load.
struct Case {
    name: &'static str,
    /// The place of the replica's program.
    replica: usize,
    /// Writes sent at once.
    pipeline: usize,
    offer: Offer,
    /// It has so many times the keys, and as many times fewer rounds.
    scale: usize,
}

const PLAIN: Case =
    Case { name: "redoubt, P1", replica: REDOUBT, pipeline: 1, offer: Offer::Share(80), scale: 1 };

const CASES: [Case; 5] = [
    PLAIN,
    Case { name: "redoubt, P16", pipeline: 16, ..PLAIN },
    Case { name: "redoubt, P128", pipeline: 128, ..PLAIN },
    Case { name: "redoubt, P128, ten times the keys", pipeline: 128, scale: 10, ..PLAIN },
    Case { name: "stock, P16", replica: STOCK, pipeline: 16, offer: Offer::Pace(200_000), ..PLAIN },
];

/// What was measured of one join.
struct Join {
    full_syncs: u64,
    seconds: f64,
    /// Writes a second that the primary took meanwhile.
    taken: f64,
    /// Megabytes by which its memory grew at most.
    growth_mb: f64,
    /// Megabytes of the stream that waited at the replica at most. Once its room is used, the rest waits at the primary.
    kept_mb: f64,
    /// Megabytes of the stream that waited in the primary's files at most.
    spilled_mb: f64,
}

/// A join, and the writes a second that it is set against.
struct Round {
    maximum: f64,
    offered: f64,
    join: Join,
}

/// Measures the case named `only`, or else those whose names contain that; the table, and the bars.
///
/// # Errors
/// When a server does not start, or a replica does not follow.
pub fn measure(with: &Measuring<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let Measuring { words, plan, only, .. } = with;
    let mut text = format!(
        "Machine: {}. Command: `cargo xtask {}`. {} keys of 64 bytes, {CONNECTIONS} connections; medians.\n\n\
         | replica | in one pass | join, s | maximum, k/s | offered, % | taken, %: median, least | most memory added, MB | most kept at the replica, MB | most on the primary's disk, MB |\n\
         |---|---|---|---|---|---|---|---|---|\n",
        machine(),
        words.join(" "),
        plan.keys,
    );
    let named = CASES.iter().position(|case| case.name == only.as_str());
    let cases = named.map_or(&CASES[..], |at| &CASES[at..=at]);
    for case in cases.iter().filter(|case| case.name.contains(only.as_str())) {
        let count = plan.rounds.div_ceil(case.scale);
        let rounds = (1..=count).map(|number| {
            round(with, case).inspect(|Round { join, .. }| {
                let Join { seconds, growth_mb, kept_mb, .. } = join;
                eprintln!(
                    "{}: round {number} of {count}: {seconds:.1} s, {growth_mb:.0} MB added, {kept_mb:.0} MB kept",
                    case.name
                );
            })
        });
        let rounds = rounds.collect::<Outcome<Vec<Round>>>()?;
        let _ = writeln!(text, "| {} | {} |", case.name, sum_up(case, &rounds, verdicts));
    }
    Ok(text)
}

/// Notes whether the bars hold; the cells of the table.
fn sum_up(case: &Case, rounds: &[Round], verdicts: &mut Verdicts) -> String {
    let all = |figure: fn(&Round) -> f64| rounds.iter().map(figure).collect::<Vec<f64>>();
    let at_once = rounds.iter().filter(|round| round.join.full_syncs == 1).count();
    let passes = format!("{at_once} of {}", rounds.len());
    let most = |figure| all(figure).into_iter().fold(0.0, f64::max);
    let growth_mb = most(|round| round.join.growth_mb);
    let shortfall = median(&all(|round| 1.0 - round.join.taken / round.offered));
    let name = format!("joining: {}", case.name);
    let is_one_pass = ensure(at_once == rounds.len(), || passes.clone());
    verdicts.outcome(&format!("{name}: one pass"), is_one_pass);
    judge(verdicts, &format!("{name}: memory added, in MB,"), growth_mb, MEMORY_BAR_MB);
    judge(verdicts, &format!("{name}: the part of the offer not taken"), shortfall, SHORTFALL_BAR);
    let taken = all(|round| 100.0 * round.join.taken / round.maximum);
    format!(
        "{passes} | {:.2} | {:.0} | {:.0} | {:.0}, {:.0} | {growth_mb:.0} | {:.0} | {:.0}",
        median(&all(|round| round.join.seconds)),
        median(&all(|round| round.maximum / 1000.0)),
        median(&all(|round| 100.0 * round.offered / round.maximum)),
        median(&taken),
        taken.iter().copied().fold(f64::INFINITY, f64::min),
        most(|round| round.join.kept_mb),
        most(|round| round.join.spilled_mb),
    )
}

fn round(with: &Measuring<'_>, case: &Case) -> Outcome<Round> {
    let Measuring { programs, plan, .. } = with;
    let folder = with.folder.join("joining");
    let mut start = Start::new(case.name, &programs[REDOUBT].1, SERVER_CPU);
    start.settings.push("dual-channel-replication-enabled yes".to_owned());
    // Stock has no second channel.
    let settings = if case.replica == STOCK { Vec::new() } else { start.settings.clone() };
    let mut primary = Server::start(start, &folder)?;
    pin(GENERATOR_CPU)?;
    let program = programs[case.replica].1.under(LAST_IN_LINE.map(str::to_owned).into());
    let replica = Node::server(&program, &folder.join("replica"), ports::free(1)?, &settings)?;
    let (pipeline, keys, seed) = (case.pipeline, plan.keys * case.scale as u64, plan.seed);
    for data in SET.data {
        fill(primary.port(), *data, keys)?;
    }
    let load = Load { workload: SET, connections: CONNECTIONS, pipeline, keys, seed };
    let mut generator = primary.generator(&load)?;
    let maximum = maximum(&mut generator, *plan)?;
    let offered = match case.offer {
        Offer::Share(hundredths) => maximum * hundredths / 100,
        Offer::Pace(pace) => pace,
    };
    let batches = offered / pipeline as u64;
    let join = generator.run_beside(batches, true, || join(primary.node(), &replica))?;
    drop((primary, replica));
    fs::remove_dir_all(folder)?;
    Ok(Round { maximum: float(maximum), offered: float(offered), join })
}

/// The writes a second that a server takes which is kept busy.
fn maximum(generator: &mut Generator, plan: Plan) -> Outcome<u64> {
    let mut rates = Vec::new();
    for _ in 0..WINDOWS {
        generator.forget();
        let elapsed_us = generator.run(plan.window_ms)?;
        rates.push(generator.sample(elapsed_us, 0).operations * 1_000_000 / elapsed_us);
    }
    rates.sort_unstable();
    Ok(rates[WINDOWS / 2])
}

/// Has `replica` follow, and watches both until it has joined.
fn join(primary: &Node, replica: &Node) -> Outcome<Join> {
    let (mut there, mut here) = (primary.wire()?, replica.wire()?);
    let syncs = |wire: &mut Wire| number(wire, "stats", "sync_full");
    let commands = |wire: &mut Wire| number(wire, "stats", "total_commands_processed");
    let memory = |wire: &mut Wire| number(wire, "memory", "used_memory");
    let (syncs_before, memory_before) = (syncs(&mut there)?, memory(&mut there)?);
    let (commands_before, begun) = (commands(&mut there)?, clock::monotonic_us());
    here.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    let (mut most, mut spilled, mut goal) = (memory_before, 0, None);
    wait::until("a replica that has joined", LIMIT_MS, || {
        most = most.max(memory(&mut there).ok()?);
        // Without files there is no such field.
        spilled = number(&mut there, "replication", "repl_backlog_disk_bytes")
            .map_or(spilled, |now| now.max(spilled));
        if goal.is_none() && here.info("replication", "master_link_status").ok()? == "up" {
            goal = number(&mut there, "replication", "master_repl_offset").ok();
        }
        (goal? <= number(&mut here, "replication", "slave_repl_offset").ok()?).then_some(())
    })?;
    let written = commands(&mut there)? - commands_before;
    let seconds = float(clock::monotonic_us() - begun) / 1e6;
    Ok(Join {
        full_syncs: syncs(&mut there)? - syncs_before,
        seconds,
        taken: float(written) / seconds,
        growth_mb: float(most - memory_before) / 1e6,
        // Stock keeps none, and has no such field.
        kept_mb: number(&mut here, "replication", "replicas_repl_buffer_peak").map_or(0.0, float)
            / 1e6,
        spilled_mb: float(spilled) / 1e6,
    })
}

fn number(wire: &mut Wire, section: &str, name: &str) -> Outcome<u64> {
    wire.info(section, name)?.parse().during(|| format!("INFO {name}"))
}
