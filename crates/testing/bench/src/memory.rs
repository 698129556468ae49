//! `cargo xtask bench --memory`: measures the bytes per key or element, after a load and after an hour's worth of changes.
//!
//! Each dataset is loaded into new servers, which all get the same requests. The hour has [`PERIODS`] periods without any
//! waiting. In each, random items are updated, and others expire and are replaced, so the number of items stays the same.
//!
//! A result is the growth of the server's anonymous resident memory after `MEMORY PURGE`, and that of `used_memory`. Each
//! server first gets requests that store nothing, so that its network buffers, whose size is fixed, do not count as data.

mod requests;
mod shapes;

use self::requests::Filler;
use self::shapes::{SHAPES, Shape};
use super::broad::is_selected;
use super::production::MEAN;
use super::report::{check_target, float, geometric_mean, table_header, table_row};
use super::{BenchContext, REDOUBT};
use base::random::Random;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::setup::peers::has_command;
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use std::fs;
use std::path::Path;

/// The titles of the two tables.
pub const TITLES: [&str; 2] = ["Bytes after the load", "Bytes after an hour"];
/// The label of the last column.
pub const RATIO: &str = "Ratio";

/// The targets for the ratios to the better peer.
const MEAN_RATIO_MAX: f64 = 0.75;
const WORST_RATIO_MAX: f64 = 1.0;

/// The number of items whose requests are pipelined.
const BATCH: usize = 500;
/// The number and the size of the requests that fill the network buffers.
const WARM_UP_REQUESTS: usize = 20 * BATCH;
const WARM_UP_BYTES: usize = 1000;
/// The number of periods in the hour.
const PERIODS: usize = 6;
/// In each period, 1 in this many items is updated, and 1 in that many expires.
const UPDATED_ONE_IN: u64 = 3;
const EXPIRED_ONE_IN: u64 = 6;

/// An amount of memory, in bytes.
#[derive(Clone, Copy)]
struct Usage {
    resident: f64,
    used: f64,
}

/// A server with a dataset.
struct Subject {
    node: Node,
    wire: Wire,
    /// Its usage without data.
    empty: Usage,
    /// Whether it lacks a command of the dataset, and gets the fallback.
    uses_fallback: bool,
}

/// Measures each dataset in each program, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if `--only` matches no dataset, or a server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let shapes: Vec<_> =
        SHAPES.iter().filter(|shape| is_selected(shape.name, &with.only)).collect();
    ensure(!shapes.is_empty(), || format!("--only {} matches no dataset", with.only))?;
    let mut results = Vec::new();
    for shape in &shapes {
        eprintln!("{}", shape.name);
        results.push(measure_shape(with, shape).during(|| shape.name.to_owned())?);
    }
    let mut tables = Vec::new();
    for (stage, title) in TITLES.into_iter().enumerate() {
        let mut table = table_header(title, &[with.labels(), vec![RATIO]].concat());
        let ratios: Vec<f64> = results.iter().map(|stages| ratio(&stages[stage])).collect();
        for ((shape, stages), ratio) in shapes.iter().zip(&results).zip(&ratios) {
            let cell = |usage: &Usage| format!("{:.1} ({:.1})", usage.resident, usage.used);
            let cells = stages[stage].iter().map(cell).chain([format!("{ratio:.2}")]);
            table += &table_row(shape.name, cells);
        }
        let mean = geometric_mean(ratios.iter().copied());
        let blanks = with.programs.iter().map(|_| String::new());
        tables.push(table + &table_row(MEAN, blanks.chain([format!("{mean:.2}")])));
        let worst = ratios.into_iter().fold(0.0, f64::max);
        check_target(verdicts, &format!("memory: {title}: worst ratio"), worst, WORST_RATIO_MAX);
        if with.only.is_empty() {
            check_target(verdicts, &format!("memory: {title}: mean"), mean, MEAN_RATIO_MAX);
        }
    }
    Ok(tables.join("\n"))
}

/// Returns Redoubt's resident memory relative to that of the better peer.
fn ratio(usages: &[Usage]) -> f64 {
    let peers = usages.iter().skip(REDOUBT + 1).map(|usage| usage.resident);
    usages[REDOUBT].resident / peers.fold(f64::NAN, f64::min)
}

/// Returns the usage per item of each program, after the load and after the hour.
fn measure_shape(with: &BenchContext<'_>, shape: &Shape) -> Outcome<[Vec<Usage>; 2]> {
    let items = with.plan.keys * shape.items_percent / 100;
    let directory = with.directory.join("memory");
    let mut subjects = Vec::new();
    for (index, (_, program)) in with.programs.iter().enumerate() {
        subjects.push(Subject::start(program, &directory.join(index.to_string()), shape)?);
    }
    let mut filler = Filler::new(shape.item, items, with.plan.seed);
    let mut random = Random::from_seed(with.plan.seed);
    let mut live: Vec<u64> = (0..items).collect();
    let mut new_ids = items..;
    send(&mut subjects, &mut filler, shape, shape.create, &live)?;
    let loaded = growth(&mut subjects, items)?;
    for _ in 0..PERIODS {
        for batch in live.chunks_mut(BATCH) {
            let updated: Vec<u64> =
                batch.iter().copied().filter(|_| random.one_in(UPDATED_ONE_IN)).collect();
            send(&mut subjects, &mut filler, shape, shape.update, &updated)?;
            let mut expired = Vec::new();
            let mut created = Vec::new();
            let replaced = batch.iter_mut().filter(|_| random.one_in(EXPIRED_ONE_IN));
            for (id, new_id) in replaced.zip(&mut new_ids) {
                expired.push(std::mem::replace(id, new_id));
                created.push(new_id);
            }
            send(&mut subjects, &mut filler, shape, shape.create, &created)?;
            send(&mut subjects, &mut filler, shape, shape.expire, &expired)?;
        }
    }
    let aged = growth(&mut subjects, items)?;
    for subject in &mut subjects {
        subject.node.kill();
    }
    fs::remove_dir_all(directory)?;
    Ok([loaded, aged])
}

/// Sends `steps`, which are requests of `shape`, to each server for each of the items `ids`.
fn send(
    subjects: &mut [Subject],
    filler: &mut Filler,
    shape: &Shape,
    steps: &str,
    ids: &[u64],
) -> Outcome {
    let fallback = shape.fallback.filter(|_| steps == shape.create).unwrap_or(steps);
    let steps: Vec<_> = requests::steps(steps).into_iter().zip(requests::steps(fallback)).collect();
    for batch in ids.chunks(BATCH) {
        for (step, fallback) in &steps {
            let mut fill = |step| batch.iter().map(|&id| filler.request(step, id)).collect();
            let requests: Vec<_> = fill(step);
            let fallbacks: Option<Vec<_>> = (step != fallback).then(|| fill(fallback));
            for subject in &mut *subjects {
                let fallbacks = fallbacks.as_ref().filter(|_| subject.uses_fallback);
                subject.wire.pipeline(fallbacks.unwrap_or(&requests))?;
            }
        }
    }
    Ok(())
}

/// Returns by how much each server has grown per item.
fn growth(subjects: &mut [Subject], items: u64) -> Outcome<Vec<Usage>> {
    let each = |subject: &mut Subject| {
        let now = usage(&mut subject.node, &mut subject.wire)?;
        Ok(Usage {
            resident: (now.resident - subject.empty.resident) / float(items),
            used: (now.used - subject.empty.used) / float(items),
        })
    };
    subjects.iter_mut().map(each).collect()
}

impl Subject {
    fn start(program: &Program, directory: &Path, shape: &Shape) -> Outcome<Subject> {
        let mut node = Node::server(program, directory, ports::free(1)?, &[])?;
        let mut wire = node.wire()?;
        let command = shape.create.split(' ').next().unwrap_or_default();
        let uses_fallback = shape.fallback.is_some() && !has_command(&mut wire, command)?;
        let warm_up = vec![vec!["EXISTS".to_owned(), "x".repeat(WARM_UP_BYTES)]; BATCH];
        for _ in 0..WARM_UP_REQUESTS / BATCH {
            wire.pipeline(&warm_up)?;
        }
        let empty = usage(&mut node, &mut wire)?;
        Ok(Subject { node, wire, empty, uses_fallback })
    }
}

fn usage(node: &mut Node, wire: &mut Wire) -> Outcome<Usage> {
    wire.ok(&["MEMORY", "PURGE"])?;
    let used = wire.info("memory", "used_memory")?.parse().during(|| "used_memory".to_owned())?;
    let id = node.process().map(|process| process.id());
    let id = id.ok_or_else(|| Failure::new("the server has exited"))?;
    let status = fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap_or_default();
    let kilobytes = line.trim_end_matches("kB").trim();
    let kilobytes: f64 = kilobytes.parse().during(|| "RssAnon".to_owned())?;
    Ok(Usage { resident: kilobytes * 1024.0, used })
}
