//! `cargo xtask bench --saving`: measures the effect of a background save on latency and memory.
//!
//! The programs alternate for each dataset. A probe sends one request every 250 microseconds while another client
//! overwrites keys at a fixed rate, first without a save and then during BGSAVE. Latency is measured from the scheduled
//! time of a request, so a stall affects every request that was due during it. Results are medians over the rounds.
//!
//! BGSAVE then runs again while the other client overwrites as fast as it can, and the memory of the server and its
//! children is compared with that before the save. Memory is the proportional set size, so shared pages count once.
//! `rdb-key-save-delay` simulates a slow sink.

use super::persistence::{fill, random_text, wire};
use super::report::{float, machine};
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
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The interval between two probe requests.
const PROBE_US: u64 = 250;
/// The duration of the phase without a save.
const IDLE_US: u64 = 3_000_000;
/// The interval for polling the save status and the memory use.
const POLL_MS: u64 = 20;
/// The timeout for a save.
const LIMIT_MS: u64 = 300_000;
/// The pipeline depth of the overwriting client.
const BATCH: u64 = 16;
/// The fixed part of the allowed memory growth.
const GROWTH_BYTES: f64 = 64e6;
/// The part of the allowed memory growth that is proportional to the dataset.
const GROWTH_SHARE: f64 = 0.05;
/// The maximum ratio of the p99 latency during a save to that without one.
const P99_TARGET: f64 = 2.0;
/// The maximum increase of the p99.9 latency during a save.
const P999_US: u64 = 4_000;

/// A dataset and its workload.
struct Shape {
    name: &'static str,
    /// Returns the number of commands that create the dataset for a key count.
    commands: fn(keys: u64) -> u64,
    /// Returns a command that creates part of the dataset.
    argv: fn(number: u64, random: &mut Random) -> Vec<String>,
    /// Returns a command that overwrites part of a dataset that was created by `commands` commands.
    overwrite: fn(commands: u64, random: &mut Random) -> Vec<String>,
    /// Returns a read command.
    probe: fn(commands: u64, random: &mut Random) -> Vec<String>,
    /// Overwrites per second while latencies are measured.
    pace: u64,
    /// `rdb-key-save-delay`, in microseconds.
    delay_us: u64,
    /// Whether the memory target applies. It covers values of up to 64 KB.
    bounds_memory: bool,
}

fn key(number: u64) -> String {
    format!("key:{number:012}")
}

fn get(commands: u64, random: &mut Random) -> Vec<String> {
    vec!["GET".into(), key(random.below(commands))]
}

fn set_short(number: u64, random: &mut Random) -> Vec<String> {
    vec!["SET".into(), key(number), random_text(random, 64)]
}

fn set_long(number: u64, random: &mut Random) -> Vec<String> {
    vec!["SET".into(), key(number), random_text(random, 64).repeat(1024)]
}

/// The name of the single large key.
const LARGE: &str = "large";
/// The number of members that one command adds.
const MEMBERS: u64 = 500;
/// The size of the large string.
const LARGE_BYTES: u64 = 512 << 20;
/// The number of commands that create the large string.
const LARGE_PIECES: u64 = 8192;

const LONG: Shape = Shape {
    name: "strings of 64 KB",
    commands: |keys| keys / 500,
    argv: set_long,
    overwrite: |commands, random| set_long(random.below(commands), random),
    probe: |commands, random| vec!["STRLEN".into(), key(random.below(commands))],
    pace: 800,
    delay_us: 0,
    bounds_memory: true,
};

const SHAPES: [Shape; 5] = [
    Shape {
        name: "strings of 64 bytes",
        commands: |keys| keys,
        argv: set_short,
        overwrite: |commands, random| set_short(random.below(commands), random),
        probe: get,
        pace: 20_000,
        delay_us: 0,
        bounds_memory: true,
    },
    LONG,
    Shape { name: "strings of 64 KB, a slow sink", delay_us: 1_500, ..LONG },
    Shape {
        name: "one sorted set, five members for each key of the first",
        commands: |keys| keys * 5 / MEMBERS,
        argv: |number, random| {
            let mut argv = vec!["ZADD".to_owned(), LARGE.to_owned()];
            for member in number * MEMBERS..(number + 1) * MEMBERS {
                argv.push(random.below(1_000_000).to_string());
                argv.push(key(member));
            }
            argv
        },
        overwrite: |commands, random| {
            let member = key(random.below(commands * MEMBERS));
            vec!["ZADD".into(), LARGE.into(), random.below(1_000_000).to_string(), member]
        },
        probe: |commands, random| {
            vec!["ZSCORE".into(), LARGE.into(), key(random.below(commands * MEMBERS))]
        },
        pace: 20_000,
        delay_us: 0,
        bounds_memory: false,
    },
    Shape {
        name: "one string of 512 MB",
        commands: |_| LARGE_PIECES,
        argv: |number, random| {
            let bytes = usize::try_from(LARGE_BYTES / LARGE_PIECES).unwrap_or(0);
            let at = number * LARGE_BYTES / LARGE_PIECES;
            let text = random_text(random, 64).repeat(bytes / 64);
            vec!["SETRANGE".into(), LARGE.into(), at.to_string(), text]
        },
        overwrite: |_, random| {
            let at = random.below(LARGE_BYTES - 64).to_string();
            vec!["SETRANGE".into(), LARGE.into(), at, random_text(random, 64)]
        },
        probe: |_, random| {
            let at = random.below(LARGE_BYTES - 64);
            vec!["GETRANGE".into(), LARGE.into(), at.to_string(), (at + 63).to_string()]
        },
        pace: 20_000,
        delay_us: 0,
        bounds_memory: false,
    },
];

/// The measurements of one program.
#[derive(Default)]
struct Measurements {
    /// Request latencies without a save, in microseconds, by round.
    idle: Vec<Vec<u64>>,
    /// Request latencies during a save, in microseconds, by round.
    saving: Vec<Vec<u64>>,
    /// The memory use in bytes before the save under maximum write load.
    before: Vec<u64>,
    /// The memory growth in bytes during that save.
    growth: Vec<u64>,
    /// The duration of each save.
    save_ms: Vec<u64>,
}

impl Measurements {
    fn finish(&mut self) {
        let Measurements { idle, saving, before, growth, save_ms } = self;
        let latencies = idle.iter_mut().chain(saving);
        for values in latencies.chain([before, growth, save_ms]) {
            values.sort_unstable();
        }
    }
}

/// Returns a quantile, given in thousandths, of the sorted `values`.
fn at(values: &[u64], thousandths: usize) -> u64 {
    let last = values.len().saturating_sub(1);
    values.get((values.len() * thousandths / 1000).min(last)).copied().unwrap_or(0)
}

/// Returns the median of [`at`] over the rounds, so that a host stall in one round does not affect the result.
fn median_at(rounds: &[Vec<u64>], thousandths: usize) -> u64 {
    let mut values: Vec<u64> = rounds.iter().map(|round| at(round, thousandths)).collect();
    values.sort_unstable();
    at(&values, 500)
}

/// Benchmarks the datasets whose name contains `only`, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, argv, plan: amount, only, .. } = with;
    let mut text = format!(
        "Host: {}. Command: `cargo xtask {}`. Seed {}, {} keys, {} rounds.\n",
        machine(),
        argv.join(" "),
        amount.seed,
        amount.keys,
        amount.rounds
    );
    for shape in SHAPES.iter().filter(|shape| shape.name.contains(only.as_str())) {
        eprintln!("{}", shape.name);
        let all = measure_one(programs, &directory.join("saving"), shape, *amount)?;
        let _ = writeln!(
            text,
            "\n{}\n\n| us | idle: p50, p99, p99.9 | saving: p50, p99, p99.9, max | save | growth |\n\
             |---|---|---|---|---|",
            shape.name
        );
        for ((label, _), results) in programs.iter().zip(&all) {
            let _ = writeln!(text, "| {label} |{}", row(results));
        }
        check_target(shape, &all, verdicts);
    }
    Ok(text)
}

fn row(results: &Measurements) -> String {
    let Measurements { idle, saving, before, growth, save_ms } = results;
    let growth_mb = float(at(growth, 500)) / 1e6;
    format!(
        " {}, {}, {} | {}, {}, {}, {} | {:.2} s | {growth_mb:.0} MB ({:.0} %) |",
        median_at(idle, 500),
        median_at(idle, 990),
        median_at(idle, 999),
        median_at(saving, 500),
        median_at(saving, 990),
        median_at(saving, 999),
        median_at(saving, 1000),
        float(at(save_ms, 500)) / 1000.0,
        growth_mb * 1e8 / float(at(before, 500))
    )
}

fn check_target(shape: &Shape, all: &[Measurements], verdicts: &mut Verdicts) {
    let (redoubt, redis) = (&all[REDOUBT], &all[REDIS]);
    let mut record = |what: &str, holds: bool, found: String| {
        verdicts.outcome(&format!("saving: {}: {what}", shape.name), ensure(holds, || found));
    };
    let (idle, saving) = (median_at(&redoubt.idle, 990), median_at(&redoubt.saving, 990));
    let holds = float(saving) <= P99_TARGET * float(idle);
    record("p99 at most twice that without a save", holds, format!("{saving} us to {idle} us"));
    let [idle, saving, theirs] =
        [&redoubt.idle, &redoubt.saving, &redis.saving].map(|rounds| median_at(rounds, 999));
    let found = format!("{saving} us to {idle} us, Redis {theirs} us");
    record("p99.9 within 4 ms of that without a save", saving <= idle + P999_US, found.clone());
    record("p99.9 at most that of Redis", saving <= theirs, found);
    if !shape.bounds_memory {
        return;
    }
    let growth = float(at(&redoubt.growth, 500));
    let target = GROWTH_BYTES + GROWTH_SHARE * float(at(&redoubt.before, 500));
    let found = format!("{:.0} MB of {:.0} MB", growth / 1e6, target / 1e6);
    record("memory grows by 64 MB and 5 % at most", growth <= target, found);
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
        let settings = ["appendonly no".to_owned()];
        let directory = directory.join(number.to_string());
        let mut node = Node::server(program, &directory, ports::free(1)?, &settings)?;
        let commands = (shape.commands)(amount.keys);
        fill(&node, commands, amount.seed, shape.argv)?;
        if shape.delay_us > 0 {
            wire(&node)?.ok(&[
                "CONFIG",
                "SET",
                "rdb-key-save-delay",
                &shape.delay_us.to_string(),
            ])?;
        }
        signal(&mut node, rustix::process::Signal::STOP);
        nodes.push((node, Measurements::default()));
    }
    for round in 0..amount.rounds {
        eprintln!("round {} of {}", round + 1, amount.rounds);
        for turn in 0..nodes.len() {
            let at = (turn + round) % nodes.len();
            let (node, results) = &mut nodes[at];
            signal(node, rustix::process::Signal::CONT);
            one(node, shape, amount, results)?;
            signal(node, rustix::process::Signal::STOP);
        }
    }
    for (node, results) in &mut nodes {
        node.kill();
        results.finish();
    }
    fs::remove_dir_all(directory)?;
    Ok(nodes.into_iter().map(|(_, results)| results).collect())
}

fn signal(node: &mut Node, signal: rustix::process::Signal) {
    if let Some(process) = node.process() {
        process.signal(signal);
    }
}

fn one(node: &mut Node, shape: &Shape, amount: Plan, results: &mut Measurements) -> Outcome {
    let id = node.process().map(|process| process.id());
    let id = id.ok_or_else(|| Failure::new("the server has exited"))?;
    let commands = (shape.commands)(amount.keys);
    let seed = amount.seed + 1 + u64::try_from(results.save_ms.len()).unwrap_or(0);
    let load = Load { overwrite: shape.overwrite, commands, seed };
    let probe = |ended: &dyn Fn() -> bool, latencies: &mut Vec<u64>| {
        let mut random = Random::from_seed(seed ^ 0xABCD);
        let (mut wire, begun) = (wire(node)?, clock::monotonic_us());
        let mut due = begun;
        while !ended() {
            let argv = (shape.probe)(commands, &mut random);
            let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
            sleep_until(due);
            wire.ok(&argv)?;
            latencies.push(clock::monotonic_us() - due);
            due += PROBE_US;
        }
        Ok(())
    };
    load.under_load(node, shape.pace, || {
        let end = clock::monotonic_us() + IDLE_US;
        let mut latencies = Vec::new();
        probe(&|| clock::monotonic_us() >= end, &mut latencies)?;
        results.idle.push(latencies);
        Ok(())
    })?;
    load.under_load(node, shape.pace, || {
        let (mut control, over) = (wire(node)?, AtomicBool::new(false));
        control.ok(&["BGSAVE"])?;
        let begun = clock::monotonic_us();
        let measured = thread::scope(|scope| {
            let watching = scope.spawn(|| {
                let watched = await_save(&mut control, || Ok(()));
                over.store(true, Ordering::Release);
                watched
            });
            let mut latencies = Vec::new();
            let probed = probe(&|| over.load(Ordering::Acquire), &mut latencies);
            results.saving.push(latencies);
            probed.and(watching.join().map_err(|_| Failure::new("a thread panicked"))?)
        });
        results.save_ms.push((clock::monotonic_us() - begun) / 1000);
        measured
    })?;
    load.under_load(node, u64::MAX, || {
        let mut control = wire(node)?;
        wait::pause(Duration::from_millis(500));
        let before = memory(id)?;
        let mut most = before;
        control.ok(&["BGSAVE"])?;
        await_save(&mut control, || {
            most = most.max(memory(id)?);
            Ok(())
        })?;
        results.before.push(before);
        results.growth.push(most - before);
        Ok(())
    })
}

/// A client that overwrites keys.
struct Load {
    overwrite: fn(u64, &mut Random) -> Vec<String>,
    commands: u64,
    seed: u64,
}

impl Load {
    /// Sends `pace` overwrites per second until `work` returns.
    fn under_load(&self, node: &Node, pace: u64, work: impl FnOnce() -> Outcome) -> Outcome {
        let over = AtomicBool::new(false);
        thread::scope(|scope| {
            let loading = scope.spawn(|| self.run(node, pace, &over));
            let worked = work();
            over.store(true, Ordering::Release);
            worked.and(loading.join().map_err(|_| Failure::new("a thread panicked"))?)
        })
    }

    fn run(&self, node: &Node, pace: u64, over: &AtomicBool) -> Outcome {
        let (mut wire, mut random) = (wire(node)?, Random::from_seed(self.seed));
        let mut due = clock::monotonic_us();
        while !over.load(Ordering::Acquire) {
            let batch: Vec<_> =
                (0..BATCH).map(|_| (self.overwrite)(self.commands, &mut random)).collect();
            sleep_until(due);
            wire.pipeline(&batch)?;
            due += (BATCH * 1_000_000).checked_div(pace).unwrap_or(0);
        }
        Ok(())
    }
}

fn sleep_until(due_us: u64) {
    let early = due_us.saturating_sub(clock::monotonic_us());
    if early > 0 {
        wait::pause(Duration::from_micros(early));
    }
}

/// Waits for the running save to finish, and calls `probe` at each poll.
fn await_save(control: &mut Wire, mut probe: impl FnMut() -> Outcome) -> Outcome {
    let limit = clock::monotonic_us() + LIMIT_MS * 1000;
    while control.info("persistence", "rdb_bgsave_in_progress")? == "1" {
        ensure(clock::monotonic_us() < limit, || "timed out waiting for BGSAVE".to_owned())?;
        probe()?;
        wait::pause(Duration::from_millis(POLL_MS));
    }
    let status = control.info("persistence", "rdb_last_bgsave_status")?;
    ensure(status == "ok", || format!("the save failed: {status}"))
}

/// Returns the proportional set size of a process and its children, in bytes.
fn memory(id: u32) -> Outcome<u64> {
    let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
    let children = children.split_whitespace().filter_map(|child| child.parse().ok());
    let mut sum = pss(id)?;
    for child in children {
        // The child may have exited in the meantime.
        sum += pss(child).unwrap_or(0);
    }
    Ok(sum)
}

fn pss(id: u32) -> Outcome<u64> {
    let text = fs::read_to_string(format!("/proc/{id}/smaps_rollup"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
    let kb = line.and_then(|line| line.trim().strip_suffix(" kB")).unwrap_or_default();
    Ok(kb.parse::<u64>().during(|| "smaps_rollup".to_owned())? * 1024)
}
