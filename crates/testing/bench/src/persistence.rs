//! `cargo xtask bench --persistence`: measures the time to save and load a dataset.
//!
//! Each dataset is loaded into both programs once, and the programs then alternate. The load time lasts from starting a
//! server on its file until it replies to PING. The save time is the latency of SAVE, after which the server is killed.
//! Medians over the rounds are compared. The files are in the page cache. Nothing is pinned, so a program may use all
//! CPUs; its CPU time is reported next to the wall-clock time.

use super::report::{self, machine};
use super::{BenchContext, Plan, REDIS, REDOUBT};
use base::clock;
use base::random::Random;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::Wire;
use std::fmt::Write;
use std::fs;
use std::path::Path;

/// The pipeline depth.
const BATCH: u64 = 500;
/// The timeout for one save or load.
const LIMIT_MS: u64 = 120_000;
/// Clock ticks per second in `/proc`.
const TICKS_PER_S: f64 = 100.0;
/// The maximum ratio of the save time to that of Redis.
const SAVE_TARGET: f64 = 0.6;
/// The maximum ratio of the load time to that of Redis.
const LOAD_TARGET: f64 = 0.5;

/// A dataset.
struct Shape {
    name: &'static str,
    /// Returns the number of commands that create the dataset for a key count.
    commands: fn(keys: u64) -> u64,
    /// Returns the arguments of a command.
    argv: fn(number: u64, random: &mut Random) -> Vec<String>,
}

const SHAPES: [Shape; 2] = [
    Shape {
        name: "strings: key 16, value 64 of drawn letters",
        commands: |keys| keys,
        argv: |number, random| {
            vec!["SET".into(), format!("key:{number:012}"), random_text(random, 64)]
        },
    },
    Shape {
        name: "mixed: small hashes, sorted sets, lists, sets; a tenth as many elements in large ones",
        commands: |keys| keys / 4 + keys / 40,
        argv: |number, random| {
            // Every 11th command adds to one of 50 large collections.
            if number % 11 == 10 {
                collection(number / 11 % 5, &format!("large:{}", number / 11 % 50), number, random)
            } else {
                collection(number % 5, &format!("small:{number:010}"), number, random)
            }
        },
    },
];

/// Returns a command that adds 10 elements to the collection at `key`.
fn collection(kind: u64, key: &str, number: u64, random: &mut Random) -> Vec<String> {
    let (command, key) = match kind {
        0 => ("HSET", format!("h{key}")),
        1 => ("ZADD", format!("z{key}")),
        2 => ("RPUSH", format!("l{key}")),
        3 => ("SADD", format!("i{key}")),
        _ => ("SADD", format!("s{key}")),
    };
    let mut argv = vec![command.to_owned(), key];
    for at in 0..10 {
        match kind {
            0 => argv.extend([format!("field:{}", 10 * number + at), random_text(random, 16)]),
            1 => argv.extend([
                random.below(1_000_000).to_string(),
                format!("member:{}", 10 * number + at),
            ]),
            2 => argv.push(random_text(random, 16)),
            3 => argv.push((10 * number + at).to_string()),
            _ => argv.push(random_text(random, 8)),
        }
    }
    argv
}

/// Returns `count` random characters.
pub fn random_text(random: &mut Random, count: usize) -> String {
    const LETTERS: &[u8; 64] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-";
    let mut sampled = 0;
    (0..count)
        .map(|at| {
            if at % 10 == 0 {
                sampled = random.next_u64();
            }
            sampled >>= 6;
            char::from(LETTERS[usize::try_from(sampled & 63).unwrap_or(0)])
        })
        .collect()
}

/// Wall-clock time and CPU time in seconds.
#[derive(Clone, Copy)]
struct Time {
    wall_s: f64,
    cpu_s: f64,
}

/// The measurements of one program.
#[derive(Default)]
struct Measurements {
    save: Vec<Time>,
    load: Vec<Time>,
    bytes: u64,
}

/// Benchmarks all datasets, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, argv, plan: amount, .. } = with;
    let mut text = format!(
        "Host: {}. Command: `cargo xtask {}`. Seed {}, {} keys, medians of {} rounds.\n",
        machine(),
        argv.join(" "),
        amount.seed,
        amount.keys,
        amount.rounds
    );
    for shape in &SHAPES {
        eprintln!("{}", shape.name);
        let all = measure_one(programs, &directory.join("persistence"), shape, *amount)?;
        let _ = writeln!(text, "\n{}\n\n| | save | load | file |\n|---|---|---|---|", shape.name);
        for ((label, _), results) in programs.iter().zip(&all) {
            let redis = &all[REDIS];
            let _ = writeln!(
                text,
                "| {label} | {} | {} | {} MB |",
                cell(&results.save, &redis.save),
                cell(&results.load, &redis.load),
                results.bytes >> 20
            );
        }
        let redis = &all[REDIS];
        for (name, target, redoubt, theirs) in [
            ("save", SAVE_TARGET, &all[REDOUBT].save, &redis.save),
            ("load", LOAD_TARGET, &all[REDOUBT].load, &redis.load),
        ] {
            let ratio = median(redoubt, wall) / median(theirs, wall);
            let shape = shape.name.split(':').next().unwrap_or_default();
            let name = format!("persistence: {name} of {shape} at most {target} vs Redis");
            verdicts.outcome(&name, ensure(ratio <= target, || format!("measured {ratio:.2}")));
        }
    }
    Ok(text)
}

fn measure_one(
    programs: &[(String, Program)],
    directory: &Path,
    shape: &Shape,
    amount: Plan,
) -> Outcome<Vec<Measurements>> {
    let mut nodes = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        eprintln!("filling {label}");
        let mut node = Node::server(
            program,
            &directory.join(number.to_string()),
            ports::free(1)?,
            &["appendonly no".to_owned()],
        )?;
        fill(&node, (shape.commands)(amount.keys), amount.seed, shape.argv)?;
        wire(&node)?.ok(&["SAVE"])?;
        node.kill();
        nodes.push((node, Measurements::default()));
    }
    for round in 0..amount.rounds {
        eprintln!("round {} of {}", round + 1, amount.rounds);
        for turn in 0..nodes.len() {
            let at = (turn + round) % nodes.len();
            let (node, results) = &mut nodes[at];
            one(node, results)?;
        }
    }
    fs::remove_dir_all(directory)?;
    Ok(nodes.into_iter().map(|(_, results)| results).collect())
}

fn one(node: &mut Node, results: &mut Measurements) -> Outcome {
    let begun = clock::monotonic_us();
    node.launch_only()?;
    wait::closely("a loaded server", LIMIT_MS, || node.query(&["PING"]).ok())?;
    let loaded = Time { wall_s: since(begun), cpu_s: cpu_s(node)? };
    results.load.push(loaded);
    let mut wire = wire(node)?;
    let begun = clock::monotonic_us();
    wire.ok(&["SAVE"])?;
    let wall_s = since(begun);
    results.save.push(Time { wall_s, cpu_s: cpu_s(node)? - loaded.cpu_s });
    results.bytes = fs::metadata(node.directory.join("dump.rdb"))?.len();
    node.kill();
    Ok(())
}

/// Opens a connection with a long timeout.
///
/// # Errors
/// Returns an error if the connection fails.
pub fn wire(node: &Node) -> Outcome<Wire> {
    Wire::open(node.port, LIMIT_MS, None)
}

/// Sends `commands` commands that `argv` generates from random values.
///
/// # Errors
/// Returns an error if the server rejects a command.
pub fn fill(
    node: &Node,
    commands: u64,
    seed: u64,
    argv: fn(u64, &mut Random) -> Vec<String>,
) -> Outcome {
    let (mut wire, mut random) = (wire(node)?, Random::from_seed(seed));
    let mut next = 0;
    while next < commands {
        let end = (next + BATCH).min(commands);
        let batch: Vec<_> = (next..end).map(|number| argv(number, &mut random)).collect();
        wire.pipeline(&batch)?;
        next = end;
    }
    Ok(())
}

/// Returns the CPU time of all threads so far, including those that have exited.
fn cpu_s(node: &mut Node) -> Outcome<f64> {
    let id = node.process().map(|process| process.id());
    let id = id.ok_or_else(|| Failure::new("the server has exited"))?;
    let text = fs::read_to_string(format!("/proc/{id}/stat"))?;
    let behind = text.rsplit(')').next().unwrap_or_default();
    let ticks = behind.split_whitespace().skip(11).take(2);
    let ticks: Vec<f64> =
        ticks.map(str::parse).collect::<Result<_, _>>().during(|| "stat".to_owned())?;
    Ok(ticks.iter().sum::<f64>() / TICKS_PER_S)
}

fn since(begun_us: u64) -> f64 {
    report::float(clock::monotonic_us() - begun_us) / 1e6
}

fn wall(time: &Time) -> f64 {
    time.wall_s
}

fn sorted(times: &[Time], metric: impl Fn(&Time) -> f64) -> Vec<f64> {
    let mut values: Vec<f64> = times.iter().map(metric).collect();
    values.sort_by(f64::total_cmp);
    values
}

fn median(times: &[Time], metric: impl Fn(&Time) -> f64) -> f64 {
    let values = sorted(times, metric);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Formats the median, its ratio to Redis, the relative range and the CPU time.
fn cell(times: &[Time], redis: &[Time]) -> String {
    let values = sorted(times, wall);
    let middle = median(times, wall);
    let spread = match (values.first(), values.last()) {
        (Some(least), Some(most)) => (most - least) / middle * 100.0,
        _ => f64::NAN,
    };
    let cpu = median(times, |time| time.cpu_s);
    format!("{middle:.2} s ({:.2}; {spread:.0} %; cpu {cpu:.2} s)", middle / median(redis, wall))
}
