//! `cargo xtask bench --search`: measures search indexes on the glosses of `WordNet` and on embeddings of them, next to
//! tantivy and usearch.
//!
//! `tests/search/baselines.py` writes the datasets and measures the two libraries. Redis's module has no official binary
//! in the package registries, so the targets that refer to it are not checked.
//!
//! Building the indexes takes most of the time. Each is therefore built once, while the library builds its own on the
//! other CPU. Queries are measured while nothing else runs.

mod document;
mod text;
mod vectors;

use super::report::{check_target, float, quartile, table_header, table_row};
use super::server::{self, Server, ServerConfig};
use super::{BenchContext, GENERATOR_CPU, REDOUBT, SERVER_CPU};
use document::Document;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::verdicts::Verdicts;
use harness::wire::{ValueExt, Wire};
use harness::{run, setup, wait};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;
use std::{process, thread};

/// The pipeline depth.
const BATCH: usize = 100;
/// The timeout for a reply, and for the background work of an index.
const LIMIT_MS: u64 = 1_800_000;
/// The valid values of `--keys`. Each vector requires its own gloss, and there are about 117,000.
const KEYS: RangeInclusive<u64> = 5_000..=1_100_000;
/// The minimum CPU time of a round of queries. The resolution of the clock is 10 ms.
const ROUND_US: u64 = 400_000;
/// The interval at which the server's background work is checked.
const POLL: Duration = Duration::from_millis(200);
/// The CPU time per interval below which the server is idle.
const IDLE_NS: u64 = 4_000_000;
/// The number of times that each document is rewritten.
const REWRITES: usize = 10;
/// The maximum ratio of memory and query time after the rewrites to those of a new index.
const REWRITTEN_TARGET: f64 = 1.2;

type Command = Vec<Vec<u8>>;
type Measurements = BTreeMap<String, f64>;
type Part = fn(&BenchContext<'_>, &mut Fixtures) -> Outcome<Vec<Row>>;

/// The parts of the benchmark, which `--only` selects by name.
const PARTS: [(&str, Part); 6] = [
    ("text", |with, _| text::measure(with)),
    ("text-rewrites", |with, _| text::measure_rewrites(with)),
    ("knn", vectors::measure),
    ("vector-rewrites", |with, _| vectors::measure_rewrites(with)),
    ("restart", vectors::measure_restart),
    ("latency", |with, _| text::measure_latency(with)),
];

/// The servers that one part leaves for a later one.
#[derive(Default)]
struct Fixtures {
    /// A server with the complete graph of all vectors.
    graph: Option<Subject>,
}

/// One row of the table.
struct Row {
    name: String,
    /// The number of decimal places.
    precision: usize,
    result: f64,
    /// The name and the result of the baseline.
    baseline: Option<(&'static str, f64)>,
    /// The maximum ratio of the result to the baseline, or without a baseline the maximum result.
    target: Option<f64>,
}

impl Row {
    fn new(name: impl Into<String>, precision: usize, result: f64) -> Row {
        Row { name: name.into(), precision, result, baseline: None, target: None }
    }

    fn against(self, name: &'static str, result: f64) -> Row {
        Row { baseline: Some((name, result)), ..self }
    }

    fn at_most(self, target: f64) -> Row {
        Row { target: Some(target), ..self }
    }

    /// Compares the results of a new and of a rewritten index.
    fn rewritten(name: &str, precision: usize, [new, rewritten]: [f64; 2]) -> Row {
        let row = Row::new(format!("After {REWRITES} rewrites: {name}"), precision, rewritten);
        row.against("New index", new).at_most(REWRITTEN_TARGET)
    }
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a dataset or a library cannot be installed, or the server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    ensure(KEYS.contains(&with.plan.keys), || {
        format!("--keys must be from {} to {}", KEYS.start(), KEYS.end())
    })?;
    let selected = || with.only.split(',').filter(|name| !name.is_empty());
    if let Some(unknown) = selected().find(|name| PARTS.iter().all(|part| part.0 != *name)) {
        let names = PARTS.map(|part| part.0).join(", ");
        return Err(Failure::new(format!("--only {unknown}: expected one of {names}")));
    }
    // One table for each baseline, in the order of their first rows.
    let mut tables: Vec<(Option<&str>, String)> = Vec::new();
    let mut fixtures = Fixtures::default();
    for (part, measure) in PARTS {
        if !with.only.is_empty() && selected().all(|name| name != part) {
            continue;
        }
        eprintln!("{part}");
        for Row { name, precision, result, baseline, target } in measure(with, &mut fixtures)? {
            let ratio = baseline.map_or(result, |(_, other)| result / other);
            let mut cells = vec![format!("{result:.precision$}")];
            cells.extend(baseline.map(|(_, other)| format!("{other:.precision$} | {ratio:.2}")));
            let label = baseline.map(|(label, _)| label);
            let row = table_row(&name, cells);
            if let Some((_, table)) = tables.iter_mut().find(|table| table.0 == label) {
                table.push_str(&row);
            } else {
                let labels = label.map_or(vec!["Redoubt"], |label| vec!["Redoubt", label, "Ratio"]);
                tables.push((label, table_header("Measurement", &labels) + &row));
            }
            if let Some(target) = target {
                let relation = baseline.map(|(label, _)| format!(": ratio to \"{label}\""));
                let name = format!("search: {name}{}", relation.unwrap_or_default());
                check_target(verdicts, &name, ratio, target);
            }
        }
    }
    let tables: Vec<String> = tables.into_iter().map(|(_, table)| table).collect();
    Ok(format!(
        "{} documents, {} rounds.\n\n{}",
        with.plan.keys,
        with.plan.rounds,
        tables.join("\n")
    ))
}

/// Returns the directory of the datasets with `count` documents or vectors.
fn dataset(with: &BenchContext<'_>, count: u64) -> PathBuf {
    with.directory.join(format!("dataset-{count}"))
}

/// Runs an action of the Python script on the CPU of the servers, and returns the numbers that it prints.
fn script(with: &BenchContext<'_>, action: &str, count: u64) -> Outcome<Measurements> {
    let measurements = run_script(script_command(with, action, count)?, SERVER_CPU);
    server::pin(GENERATOR_CPU)?;
    measurements
}

/// Runs an action of the Python script on the CPU of the load generator, concurrently with `work`.
fn script_during<T>(
    with: &BenchContext<'_>,
    action: &str,
    count: u64,
    work: impl FnOnce() -> Outcome<T>,
) -> Outcome<(Measurements, T)> {
    let command = script_command(with, action, count)?;
    thread::scope(|scope| {
        let script = scope.spawn(|| run_script(command, GENERATOR_CPU));
        let result = work()?;
        Ok((script.join().map_err(|_| Failure::new("a thread panicked"))??, result))
    })
}

fn script_command(with: &BenchContext<'_>, action: &str, count: u64) -> Outcome<process::Command> {
    let mut command = setup::search::baselines()?;
    command.arg(action).arg(dataset(with, count));
    command.args([count.to_string(), with.plan.rounds.to_string()]);
    Ok(command)
}

fn run_script(mut command: process::Command, cpu: usize) -> Outcome<Measurements> {
    server::pin(cpu)?;
    let output = run::output(&mut command)?;
    let pairs = output.lines().filter_map(|line| line.split_once(' '));
    pairs.map(|(name, value)| Ok((name.to_owned(), value.parse()?))).collect()
}

fn command(text: &str) -> Command {
    text.split_whitespace().map(Vec::from).collect()
}

fn lower_quartiles<const N: usize>(rounds: &[[f64; N]]) -> [f64; N] {
    std::array::from_fn(|at| quartile(&rounds.iter().map(|one| one[at]).collect::<Vec<_>>(), 1))
}

/// A server with at most one index, `idx`, and a connection to it.
struct Subject {
    server: Server,
    wire: Wire,
    is_indexed: bool,
}

impl Subject {
    /// Starts a server with one event loop and no time limit for queries. `name` is that of its directory.
    fn start(with: &BenchContext<'_>, name: &str, cpu: Option<usize>) -> Outcome<Subject> {
        let mut config = ServerConfig::new(name, &with.programs[REDOUBT].1, SERVER_CPU);
        config.settings.push("search-timeout 0".to_owned());
        let server = Server::start(ServerConfig { cpu, ..config }, &with.directory.join(name))?;
        server::pin(GENERATOR_CPU)?;
        let wire = Wire::open(server.port(), LIMIT_MS, None)?;
        Ok(Subject { server, wire, is_indexed: false })
    }

    /// Starts a server on one CPU, with an index unless `schema` is empty, and writes `documents`. Also returns the CPU
    /// time per document in microseconds.
    fn filled(
        with: &BenchContext<'_>,
        name: &str,
        schema: &str,
        documents: &[Document],
    ) -> Outcome<(Subject, f64)> {
        let mut subject = Subject::start(with, name, Some(SERVER_CPU))?;
        if !schema.is_empty() {
            subject.create_index(schema)?;
        }
        let before = subject.server.process_cpu_us()?;
        subject.store(documents, 0)?;
        let cpu_us = float(subject.server.process_cpu_us()? - before);
        Ok((subject, cpu_us / float(documents.len() as u64)))
    }

    fn create_index(&mut self, schema: &str) -> Outcome {
        self.is_indexed = true;
        self.send(&[command(&format!("FT.CREATE idx PREFIX 1 doc: SCHEMA {schema}"))])
    }

    /// Writes each document to the key of the one `shift` places before it, and waits for the index.
    fn store(&mut self, documents: &[Document], shift: usize) -> Outcome {
        document::store(self.server.port(), documents, shift)?;
        self.wait_until_indexed()
    }

    /// Changes every document several times. The last time restores its original fields.
    fn rewrite(&mut self, documents: &[Document]) -> Outcome {
        (0..REWRITES).rev().try_for_each(|shift| self.store(documents, shift))
    }

    fn send(&mut self, commands: &[Command]) -> Outcome {
        for batch in commands.chunks(BATCH) {
            for reply in self.wire.replies(batch.iter())? {
                reply.as_error().map_or(Ok(()), |error| Err(Failure::new(error)))?;
            }
        }
        Ok(())
    }

    /// Waits until the index is complete. No command reports pending merges, so also waits until the server is idle.
    fn wait_until_indexed(&mut self) -> Outcome {
        let mut is_settled = || -> Outcome<bool> {
            let before = self.server.cpu_ns()?;
            wait::pause(POLL);
            let is_idle = self.server.cpu_ns()?.saturating_sub(before) < IDLE_NS;
            Ok(is_idle && (!self.is_indexed || is_complete(&mut self.wire, "idx")?))
        };
        wait::until("the index", LIMIT_MS, || {
            is_settled().map(|yes| yes.then_some(())).transpose()
        })?
    }

    /// Repeats `commands` for one round, and returns the server's CPU time per command in microseconds.
    fn cpu_us(&mut self, commands: &[Command]) -> Outcome<f64> {
        let before = self.server.process_cpu_us()?;
        let mut sent = 0;
        let mut cpu_us = 0;
        while cpu_us < ROUND_US {
            self.send(commands)?;
            sent += commands.len() as u64;
            cpu_us = self.server.process_cpu_us()? - before;
        }
        Ok(float(cpu_us) / float(sent))
    }

    /// Returns the memory that the server uses in addition to that of `plain`, per document.
    fn index_bytes(&mut self, plain: &mut Subject, documents: u64) -> Outcome<f64> {
        let used = |wire: &mut Wire| -> Outcome<f64> {
            wire.info("memory", "used_memory")?.parse().during(|| "used_memory".to_owned())
        };
        Ok((used(&mut self.wire)? - used(&mut plain.wire)?) / float(documents))
    }
}

/// Returns whether an index has all documents, and its graphs all vectors.
fn is_complete(wire: &mut Wire, index: &str) -> Outcome<bool> {
    let info = wire.ok(&["FT.INFO", index])?;
    let failures = info.field("hash_indexing_failures");
    ensure(failures == "0", || format!("{failures} documents of {index} are invalid"))?;
    Ok(info.field("indexing") == "0" && info.field("unlinked_vectors") == "0")
}

/// Returns the CPU time per command of each server, with its own commands. The servers take turns.
fn alternate<const N: usize>(
    with: &BenchContext<'_>,
    mut runs: [(&mut Subject, &[Command]); N],
) -> Outcome<[f64; N]> {
    let mut rounds = vec![[0.0; N]; with.plan.rounds];
    for round in &mut rounds {
        for (result, (subject, commands)) in round.iter_mut().zip(&mut runs) {
            *result = subject.cpu_us(commands)?;
        }
    }
    Ok(lower_quartiles(&rounds))
}
