//! `cargo xtask bench --events`: measures the latency of a paced client during each [event](super::events), at two sizes of the dataset.
//!
//! The programs run one after another, because their largest datasets would not fit into memory together.

use super::events::{self, EVENTS, Event};
use super::group::sync_files;
use super::results::{MEAN, best_peer_ratio, line};
use crate::broad::is_selected;
use crate::broad::notation::template;
use crate::generator::{self, Generator};
use crate::report::{check_target, float, geometric_mean, median, table_header};
use crate::server::{Server, ServerConfig};
use crate::workload::Requests;
use crate::{BenchContext, Plan, REDOUBT, client_latency};
use harness::failure::{During, Outcome, ensure};
use harness::program::Program;
use harness::verdicts::Verdicts;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The requests per second of the paced client.
const RATE: u64 = 15_000;
const CONNECTIONS: usize = 20;
/// The number of keys that share a number in their names, and are created by one request.
const KEYS_PER_NUMBER: u64 = 10;
/// The names of the results of a round.
const METRICS: [&str; 4] = ["p50 latency", "p99 latency", "p99.9 latency", "Longest wait"];
/// The percentiles of [`METRICS`], in thousandths.
const PERMILLES: [u64; 4] = [500, 990, 999, 1000];
const P99: usize = 1;
const LONGEST: usize = 3;
/// The targets, relative to the best peer.
const P99_MEAN_MAX: f64 = 0.6;
const LONGEST_MEAN_MAX: f64 = 0.35;
const LONGEST_WORST_MAX: f64 = 1.0;

/// The results of one event at one size.
struct Row {
    event: Event,
    /// The size of the dataset and the number of rounds.
    plan: Plan,
    /// For each program and round, the [`METRICS`] in milliseconds.
    rounds: Vec<Vec<[f64; 4]>>,
}

impl Row {
    fn name(&self) -> String {
        format!("{}, {}M keys", self.event.name(), float(self.plan.keys) / 1e6)
    }

    fn medians(&self, metric: usize) -> Vec<Option<f64>> {
        let values = |rounds: &[[f64; 4]]| rounds.iter().map(|it| it[metric]).collect::<Vec<_>>();
        self.rounds.iter().map(|rounds| Some(median(&values(rounds)))).collect()
    }

    fn ratio(&self, labels: &[&str], metric: usize) -> Option<f64> {
        best_peer_ratio(labels, &self.medians(metric), REDOUBT, f64::min)
    }
}

/// Returns the rows that `--only` selects, without results. The large dataset takes minutes per round.
fn select(with: &BenchContext<'_>) -> Vec<Row> {
    let Plan { keys, rounds, .. } = with.plan;
    let large = Plan { keys: keys * 10, rounds: rounds / 3, ..with.plan };
    let plans = [with.plan, large].into_iter().filter(|plan| plan.rounds > 0);
    let rows = plans.flat_map(|plan| EVENTS.map(|event| Row { event, plan, rounds: Vec::new() }));
    rows.filter(|row| is_selected(&row.name(), &with.only)).collect()
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if `--only` matches no event, or an event fails.
pub(crate) fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let mut rows = select(with);
    ensure(!rows.is_empty(), || format!("--only {} matches no event", with.only))?;
    let directory = with.directory.join("pauses");
    for rows in rows.chunk_by_mut(|one, next| one.plan.keys == next.plan.keys) {
        for (label, program) in with.programs {
            eprintln!("{label}, {} keys", rows[0].plan.keys);
            measure_program(program, &directory, rows).during(|| label.clone())?;
            fs::remove_dir_all(&directory)?;
        }
    }
    let labels = with.labels();
    let ratios = |metric| -> Vec<f64> {
        let rows = rows.iter().filter(|row| row.event.is_in_mean());
        rows.filter_map(|row| row.ratio(&labels, metric)).collect()
    };
    let means = [0, 1, 2, 3].map(|metric| geometric_mean(ratios(metric).into_iter()));
    if with.only.is_empty() {
        let worst = ratios(LONGEST).into_iter().fold(0.0, f64::max);
        check_target(verdicts, "events: mean p99 ratio", means[P99], P99_MEAN_MAX);
        check_target(verdicts, "events: mean longest wait ratio", means[LONGEST], LONGEST_MEAN_MAX);
        check_target(verdicts, "events: worst longest wait ratio", worst, LONGEST_WORST_MAX);
    }
    let mut text = table_header("Ratio to the better peer during an event", &METRICS);
    line(&mut text, MEAN, &means.map(Some), 2);
    for row in &rows {
        line(&mut text, &row.name(), &[0, 1, 2, 3].map(|metric| row.ratio(&labels, metric)), 2);
    }
    for (metric, name) in METRICS.iter().enumerate() {
        text.push('\n');
        text += &table_header(&format!("{name} during an event, ms"), &labels);
        for row in &rows {
            line(&mut text, &row.name(), &row.medians(metric), 2);
        }
    }
    Ok(text)
}

/// Adds the rounds of `program` to `rows`, which have the same plan.
fn measure_program(program: &Program, directory: &Path, rows: &mut [Row]) -> Outcome {
    let Some(plan) = rows.first().map(|row| row.plan) else { return Ok(()) };
    let mut primary = start(program, &directory.join("primary"))?;
    let data = template(&format!("MSET <{KEYS_PER_NUMBER} key:{{key}}# {{text}}>"), "");
    generator::fill_with(primary.port(), &data, plan.keys / KEYS_PER_NUMBER)?;
    let replica_directory = directory.join("replica");
    let mut replica = start(program, &replica_directory)?;
    if rows[0].event != Event::FullSync {
        events::connect(primary.node(), replica.node())?;
    }
    for row in rows.iter_mut() {
        row.rounds.push(Vec::new());
    }
    for round in 0..plan.rounds {
        for row in rows.iter_mut() {
            if row.event == Event::FullSync && round > 0 {
                drop(replica);
                fs::remove_dir_all(&replica_directory)?;
                replica = start(program, &replica_directory)?;
            }
            let plan = Plan { seed: plan.seed + round as u64, ..plan };
            let latencies_ms = measure_event(row.event, &mut primary, &mut replica, plan);
            let latencies_ms = latencies_ms.during(|| row.name())?;
            if let Some(rounds) = row.rounds.last_mut() {
                rounds.push(latencies_ms);
            }
        }
    }
    Ok(())
}

fn start(program: &Program, directory: &Path) -> Outcome<Server> {
    // An automatic rewrite would overlap with another event.
    let settings =
        ["appendonly yes", "auto-aof-rewrite-percentage 0", "maxmemory-policy allkeys-lru"];
    let settings = settings.map(str::to_owned).into();
    Server::start(ServerConfig::unpinned("server", program, settings), directory)
}

fn measure_event(
    event: Event,
    primary: &mut Server,
    replica: &mut Server,
    plan: Plan,
) -> Outcome<[f64; 4]> {
    sync_files(primary)?;
    sync_files(replica)?;
    let set = |digit| template(&format!("SET {}:{{key}}{digit} {{text}}", event.key_prefix()), "");
    let mix = (0..KEYS_PER_NUMBER).map(|digit| (1, set(digit))).collect();
    let requests = Requests::random(mix, plan.keys / KEYS_PER_NUMBER, plan.seed);
    let mut generator = Generator::new(requests, 1)?;
    generator.open(CONNECTIONS, primary.port(), None, None)?;
    generator.run(0)?;
    event.prepare(primary.node())?;
    let duration_min = Duration::from_millis(plan.window_ms);
    let work = || event.run(primary.node(), replica, duration_min);
    client_latency::measure_during(&mut generator, RATE, work)?;
    Ok(PERMILLES.map(|permille| float(generator.latency_us(permille)) / 1000.0))
}
