//! `cargo xtask bench --types`: measures the memory and CPU time of Redis 8's data types, next to Redis 8.8.
//!
//! Redis has JSON, time series and Bloom filters only if `REDIS8_MODULES` lists their modules. Without a module, the row
//! shows only Redoubt's result and its target is not checked.

mod vectors;

use super::report::{check_target, float, median, table_header};
use super::server::{self, Server, ServerConfig};
use super::{BenchContext, GENERATOR_CPU, REDOUBT, SERVER_CPU};
use harness::failure::{During, Outcome, ensure};
use harness::program::{Kind, Program};
use harness::setup::peers;
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use std::fmt::Write;
use std::ops::Range;

/// The pipeline depth.
const BATCH: usize = 100;
/// The reply timeout.
const REPLY_MS: u64 = 120_000;
/// The minimum number of keys, which gives the vector set 100 elements.
const KEYS_MIN: u64 = 2_000;

/// Returns the command line with a given number, for a dataset with a given number of keys.
type Request = fn(u64, u64) -> String;

/// A dataset and the commands that are measured on it.
struct Dataset {
    /// A command that a server has if it supports the type.
    command: &'static str,
    /// The ratio of `--keys` to the number of keys in the dataset.
    divisor: u64,
    /// Creates one key.
    create: Request,
    /// The name and the target of the row for the memory per key.
    memory: Option<(&'static str, f64)>,
    /// The name, the target and the command of each row for CPU time.
    loads: &'static [(&'static str, f64, Request)],
}

/// All datasets except vector sets.
const DATASETS: [Dataset; 3] = [
    Dataset {
        command: "json.set",
        divisor: 2,
        create: set_document,
        memory: Some(("Memory of a small JSON document, bytes", 0.5)),
        loads: &[
            ("JSON.SET, µs", 0.5, set_document),
            ("JSON.GET of a path, µs", 0.7, |number, keys| {
                format!("JSON.GET user:{:08} $.address.city", number % keys)
            }),
        ],
    },
    Dataset {
        command: "ts.add",
        divisor: 10,
        create: |number, _| {
            format!("TS.ADD cpu:{number:08} 1 0.5 LABELS host h{number} metric cpu")
        },
        memory: Some(("Memory of a time series with 1 sample and 2 labels, bytes", 0.15)),
        loads: &[("TS.ADD, µs", 0.7, |number, keys| {
            let timestamp = 1000 * (1 + number / keys);
            let value = number * 7919 % 997;
            format!("TS.ADD cpu:{:08} {timestamp} {}.{}", number % keys, value / 10, value % 10)
        })],
    },
    Dataset {
        command: "bf.add",
        divisor: KEYS_MIN,
        create: |number, _| format!("BF.RESERVE seen:{number} 0.01 100000"),
        memory: None,
        loads: &[("BF.ADD, µs", 0.8, |number, keys| {
            format!("BF.ADD seen:{} item:{number:012}", number % keys)
        })],
    },
];

/// One row of the table.
struct Row {
    name: String,
    /// Redoubt's result, followed by that of Redis if it has the type.
    results: Vec<f64>,
    /// The number of decimal places.
    precision: usize,
    /// The maximum ratio of Redoubt's result to that of Redis.
    target: Option<f64>,
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    ensure(with.plan.keys >= KEYS_MIN, || format!("--keys must be at least {KEYS_MIN}"))?;
    let programs = [0, 1].map(|server| &with.programs[server].1);
    let mut rows = Vec::new();
    for dataset in DATASETS.iter().filter(|dataset| dataset.command.contains(&with.only)) {
        eprintln!("{}", dataset.command);
        rows.extend(measure_dataset(with, programs, dataset)?);
    }
    if "vadd".contains(&with.only) {
        rows.extend(vectors::measure(with, programs, verdicts)?);
    }
    let mut text = table_header("Measurement", &["Redoubt", "Redis 8.8", "Ratio"]);
    for Row { name, results, precision, target } in rows {
        let _ = write!(text, "| {name} | {:.precision$} | ", results[0]);
        let Some(redis) = results.get(1) else {
            text.push_str("not loaded | |\n");
            continue;
        };
        let ratio = results[0] / redis;
        let _ = writeln!(text, "{redis:.precision$} | {ratio:.2} |");
        if let Some(target) = target {
            check_target(verdicts, &format!("types: {name}: ratio to Redis"), ratio, target);
        }
    }
    Ok(text)
}

fn measure_dataset(
    with: &BenchContext<'_>,
    programs: [&Program; 2],
    dataset: &Dataset,
) -> Outcome<Vec<Row>> {
    let keys = with.plan.keys / dataset.divisor;
    let mut servers = Vec::new();
    let mut bytes = Vec::new();
    for (index, program) in programs.into_iter().enumerate() {
        let (server, mut wire) = start(with, program, Some(SERVER_CPU))?;
        if index == REDOUBT || peers::has_command(&mut wire, dataset.command)? {
            let before = used_memory(&mut wire)?;
            send(&mut wire, dataset.create, 0..keys, keys)?;
            bytes.push((used_memory(&mut wire)? - before) / float(keys));
            servers.push((server, wire));
        }
    }
    let row = |name: &str, results, precision, target| Row {
        name: name.to_owned(),
        results,
        precision,
        target: Some(target),
    };
    let mut rows = Vec::new();
    rows.extend(dataset.memory.map(|(name, target)| row(name, bytes, 0, target)));
    let count = with.plan.keys / 2;
    for &(name, target, request) in dataset.loads {
        let mut samples = vec![Vec::new(); servers.len()];
        for round in 0..u64::try_from(with.plan.rounds)? {
            for ((server, wire), samples) in servers.iter_mut().zip(&mut samples) {
                let before = server.cpu_ns()?;
                send(wire, request, round * count..(round + 1) * count, keys)?;
                samples.push(float(server.cpu_ns()?.saturating_sub(before)) / 1e3 / float(count));
            }
        }
        rows.push(row(name, samples.iter().map(|all| median(all)).collect(), 2, target));
    }
    Ok(rows)
}

/// Starts a server with its default number of threads, on one CPU or on all.
fn start(
    with: &BenchContext<'_>,
    program: &Program,
    cpu: Option<usize>,
) -> Outcome<(Server, Wire)> {
    let settings = if program.kind == Kind::Redis { peers::redis8_modules()? } else { Vec::new() };
    let config = ServerConfig { cpu, settings, ..ServerConfig::new("", program, SERVER_CPU) };
    let server = Server::start(config, &with.directory.join(program.label()))?;
    if cpu.is_some() {
        server::pin(GENERATOR_CPU)?;
    }
    let wire = Wire::open(server.port(), REPLY_MS, None)?;
    Ok((server, wire))
}

fn send(wire: &mut Wire, request: Request, numbers: Range<u64>, keys: u64) -> Outcome {
    let command = |number| request(number, keys).split(' ').map(str::to_owned).collect();
    for first in numbers.clone().step_by(BATCH) {
        wire.pipeline(&(first..numbers.end).take(BATCH).map(command).collect::<Vec<_>>())?;
    }
    Ok(())
}

fn used_memory(wire: &mut Wire) -> Outcome<f64> {
    wire.info("memory", "used_memory")?.parse().during(|| "used_memory".to_owned())
}

/// Returns a JSON.SET of a document of about 230 bytes.
fn set_document(number: u64, keys: u64) -> String {
    let id = number % keys;
    let orders = number % 100;
    format!(
        "JSON.SET user:{id:08} $ {{\"id\":{id},\"name\":\"Alice-{id:08}\",\
         \"email\":\"alice{id:08}@example.com\",\"active\":true,\"orders\":{orders},\
         \"balance\":{orders}.25,\"tags\":[\"new\",\"mobile\",\"premium\"],\
         \"address\":{{\"street\":\"Main-Street-{orders}\",\"city\":\"Springfield\",\"zip\":\"{id:05}\"}}}}"
    )
}
