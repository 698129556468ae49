//! `cargo xtask bench --memory`: measures the bytes per key or member, as reported by the server and by the kernel.
//!
//! Each dataset is loaded into a new server. `used` is the growth of `used_memory`, and RSS is the growth of the
//! resident set. Both are divided by the number of keys, or by the number of members if the dataset is a single key.

use super::BenchContext;
use super::report::{table_header, table_row};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use std::fs;
use std::path::Path;

/// The pipeline depth.
const BATCH: u64 = 500;
/// The page size in bytes.
const PAGE: u64 = 4096;

/// A dataset and its memory target.
struct Shape {
    name: &'static str,
    /// The number of commands that create the dataset.
    commands: u64,
    /// The number of keys or members that each command adds.
    things: u64,
    /// Returns the arguments of the command with the given number.
    argv: fn(u64) -> Vec<String>,
    /// The maximum value of `used`, if the dataset has a target.
    target: Option<f64>,
}

/// All datasets.
const SHAPES: [Shape; 10] = [
    Shape {
        name: "String of 64 bytes",
        commands: 500_000,
        things: 1,
        argv: |n| vec!["SET".into(), format!("key:{n:012}"), "v".repeat(64)],
        target: Some(108.0),
    },
    Shape {
        name: "String of 64 bytes with an expiry",
        commands: 500_000,
        things: 1,
        argv: |n| {
            let key = format!("key:{n:012}");
            vec!["SET".into(), key, "v".repeat(64), "EX".into(), "100000".into()]
        },
        target: None,
    },
    Shape {
        name: "Integer",
        commands: 500_000,
        things: 1,
        argv: |n| vec!["SET".into(), format!("key:{n:012}"), n.to_string()],
        target: None,
    },
    Shape {
        name: "Hash of 10 values of 16 bytes",
        commands: 100_000,
        things: 1,
        argv: |n| {
            let mut argv = vec!["HSET".into(), format!("key:{n:012}")];
            argv.extend((0..10).flat_map(|at| [format!("f{at}"), format!("value:{:010}", n + at)]));
            argv
        },
        target: Some(330.0),
    },
    Shape {
        name: "Sorted set of 10 members of 8 bytes",
        commands: 100_000,
        things: 1,
        argv: |n| {
            let mut argv = vec!["ZADD".into(), format!("key:{n:012}")];
            argv.extend((0..10).flat_map(|at| [(n + at).to_string(), format!("mem:{at:04}")]));
            argv
        },
        target: Some(225.0),
    },
    Shape {
        name: "List of 10 elements of 16 bytes",
        commands: 100_000,
        things: 1,
        argv: |n| {
            let mut argv = vec!["RPUSH".into(), format!("key:{n:012}")];
            argv.extend((0..10).map(|at| format!("value:{:010}", n + at)));
            argv
        },
        target: None,
    },
    Shape {
        name: "Set of 10 integers",
        commands: 100_000,
        things: 1,
        argv: |n| {
            let mut argv = vec!["SADD".into(), format!("key:{n:012}")];
            argv.extend((0..10).map(|at| (n + at).to_string()));
            argv
        },
        target: None,
    },
    Shape {
        name: "Member of 19 bytes in a set of 1,000,000",
        commands: 100_000,
        things: 10,
        argv: |n| {
            let mut argv = vec!["SADD".into(), "members".into()];
            argv.extend((0..10).map(|at| format!("member:{:012}", 10 * n + at)));
            argv
        },
        target: Some(34.0),
    },
    Shape {
        name: "Member of 19 bytes in a sorted set of 1,000,000",
        commands: 100_000,
        things: 10,
        argv: |n| {
            let mut argv = vec!["ZADD".into(), "members".into()];
            let pair = |at: u64| [(10 * n + at).to_string(), format!("member:{:012}", 10 * n + at)];
            argv.extend((0..10).flat_map(pair));
            argv
        },
        target: None,
    },
    Shape {
        name: "Entry of 2 fields in a stream of 500,000",
        commands: 500_000,
        things: 1,
        argv: |n| {
            let id = format!("{}-0", n + 1);
            let argv = ["XADD", "stream", &id, "sensor", "12", "value", "3.14159"];
            argv.map(str::to_owned).to_vec()
        },
        target: None,
    },
];

/// Bytes per key or member.
struct Measurements {
    used: f64,
    resident: f64,
}

/// Loads each dataset into each program, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, .. } = with;
    let mut text = table_header("Resident memory, bytes", &with.labels());
    for shape in &SHAPES {
        eprintln!("{}", shape.name);
        let mut cells = Vec::new();
        for (place, (_, program)) in programs.iter().enumerate() {
            let results = fill(program, &directory.join("memory"), shape)?;
            cells.push(format!("{:.1} ({:.1})", results.resident, results.used));
            if let Some(target) = shape.target.filter(|_| place == 0) {
                let verdict = ensure(results.used <= target, || format!("{:.1}", results.used));
                verdicts.outcome(&format!("memory: {} at most {target}", shape.name), verdict);
            }
        }
        text += &table_row(shape.name, cells);
    }
    Ok(text)
}

fn fill(program: &Program, directory: &Path, shape: &Shape) -> Outcome<Measurements> {
    let mut node = Node::server(program, directory, ports::free(1)?, &["io-threads 1".to_owned()])?;
    let mut wire = node.wire()?;
    let (used, resident) = (used(&mut wire)?, resident(&mut node)?);
    let mut next = 0;
    while next < shape.commands {
        let end = (next + BATCH).min(shape.commands);
        let commands: Vec<Vec<String>> = (next..end).map(shape.argv).collect();
        wire.pipeline(&commands)?;
        next = end;
    }
    let things = shape.commands * shape.things;
    let results = Measurements {
        used: each(self::used(&mut wire)?.saturating_sub(used), things),
        resident: each(self::resident(&mut node)?.saturating_sub(resident), things),
    };
    node.kill();
    fs::remove_dir_all(directory)?;
    Ok(results)
}

fn used(wire: &mut Wire) -> Outcome<u64> {
    wire.info("memory", "used_memory")?.parse().during(|| "used_memory".to_owned())
}

fn resident(node: &mut Node) -> Outcome<u64> {
    let id = node.process().map(|process| process.id());
    let id = id.ok_or_else(|| Failure::new("the server has exited"))?;
    let text = fs::read_to_string(format!("/proc/{id}/statm"))?;
    let pages = text.split_whitespace().nth(1).unwrap_or_default();
    Ok(pages.parse::<u64>().during(|| "statm".to_owned())? * PAGE)
}

#[allow(clippy::cast_precision_loss, reason = "reported values, far below 2^53")]
fn each(bytes: u64, things: u64) -> f64 {
    bytes as f64 / things as f64
}
