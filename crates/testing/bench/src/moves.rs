//! `cargo xtask bench --moves`: migrates half of a node's slots to another node while a client reads.
//!
//! Each program's own CLI runs `--cluster reshard`, as a user would. The reader behaves like a client library: it
//! follows a redirection and then refreshes its slot map.

use super::generator::fill;
use super::report::{check_target, float, machine};
use super::workload::GET;
use super::{BenchContext, REDIS, REDOUBT};
use base::clock;
use base::random::Random;
use harness::deployment::cluster_settings;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::{Node, REPLY_MS};
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wire::{ValueExt, Wire};
use harness::{run, shards, wait};
use std::fmt::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The number of slots to migrate.
const SLOTS: &str = "8192";
/// The number of randomly sampled keys that the client reads.
const READ: usize = 2_000;
/// The pause between two reads.
const PAUSE: Duration = Duration::from_micros(200);
/// The maximum ratio to Redis of the migration time and of the p99 read latency.
const TARGET: f64 = 1.0;

/// The measurements of one program.
struct Measurements {
    seconds: f64,
    /// The latency of each read in microseconds, sorted.
    reads: Vec<u64>,
}

impl Measurements {
    /// Returns the read latency in milliseconds at a quantile given in thousandths.
    fn read_ms(&self, thousandths: usize) -> f64 {
        let at = (self.reads.len() * thousandths / 1000).min(self.reads.len().saturating_sub(1));
        self.reads.get(at).map_or(f64::NAN, |&us| float(us) / 1000.0)
    }
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails to start, the migration fails, or a read fails.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let BenchContext { programs, directory, argv, plan, .. } = with;
    let mut text = format!(
        "Host: {}. Command: `cargo xtask {}`. Seed {}, {SLOTS} slots with {} keys of 64 bytes.\n\n\
         | | seconds | reads p50, ms | p99 | max |\n|---|---|---|---|---|\n",
        machine(),
        argv.join(" "),
        plan.seed,
        plan.keys
    );
    let mut all = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        eprintln!("{label}");
        let results = one(program, &directory.join(number.to_string()), plan.keys, plan.seed)?;
        let [half, most, last] = [500, 990, 1000].map(|part| results.read_ms(part));
        let seconds = results.seconds;
        let _ = writeln!(text, "| {label} | {seconds:.1} | {half:.2} | {most:.2} | {last:.0} |");
        all.push(results);
    }
    let (redoubt, redis) = (&all[REDOUBT], &all[REDIS]);
    check_target(
        verdicts,
        "moves: migration time vs Redis,",
        redoubt.seconds / redis.seconds,
        TARGET,
    );
    let reads = redoubt.read_ms(990) / redis.read_ms(990);
    check_target(verdicts, "moves: p99 read latency vs Redis,", reads, TARGET);
    Ok(text)
}

fn one(program: &Program, directory: &Path, keys: u64, seed: u64) -> Outcome<Measurements> {
    let first = ports::free(4)?;
    let node = |at: u16| {
        let settings = cluster_settings(first + 2 + at);
        Node::server(program, &directory.join(at.to_string()), first + at, &settings)
    };
    let nodes = [node(0)?, node(1)?];
    shards::own_everything(&nodes[0])?;
    for data in GET.data {
        fill(first, *data, 2 * keys)?;
    }
    shards::join(&nodes)?;
    let over = AtomicBool::new(false);
    let (seconds, reads) = thread::scope(|scope| {
        let reader = scope.spawn(|| Reader::new(&nodes, 2 * keys, seed)?.run(&over));
        let seconds = reshard(program, &nodes);
        over.store(true, Ordering::Release);
        let reads = reader.join().map_err(|_| Failure::new("a thread panicked"))?;
        Ok::<_, Failure>((seconds?, reads?))
    })?;
    let moved = nodes[1].query(&["DBSIZE"])?;
    let moved = float(moved.parse()?) / float(keys);
    ensure((0.9..1.1).contains(&moved), || format!("{moved:.2} of the keys have moved"))?;
    Ok(Measurements { seconds, reads })
}

/// Migrates the slots and returns the elapsed seconds.
fn reshard(program: &Program, nodes: &[Node; 2]) -> Outcome<f64> {
    let [from, to] = [nodes[0].query(&["CLUSTER", "MYID"])?, nodes[1].query(&["CLUSTER", "MYID"])?];
    let none = || Failure::new("cannot find redis-cli next to the server binary");
    let mut command = program.client().ok_or_else(none)?;
    command.args(["--cluster", "reshard", &format!("127.0.0.1:{}", nodes[0].port)]);
    command.args(["--cluster-from", &from, "--cluster-to", &to]);
    command.args(["--cluster-slots", SLOTS, "--cluster-yes"]);
    let begun = clock::monotonic_us();
    run::output(&mut command)?;
    Ok(float(clock::monotonic_us() - begun) / 1e6)
}

/// A cluster client with a slot map.
struct Reader {
    wires: [Wire; 2],
    /// Keys and their slots.
    keys: Vec<(String, usize)>,
    /// The index of the node that owns each slot.
    owners: Vec<usize>,
    second: u16,
    random: Random,
}

impl Reader {
    fn new(nodes: &[Node; 2], keys: u64, seed: u64) -> Outcome<Reader> {
        let open = |node: &Node| Wire::open(node.port, REPLY_MS, None);
        let wires = [open(&nodes[0])?, open(&nodes[1])?];
        let (owners, random) = (vec![0; 16_384], Random::from_seed(seed));
        let second = nodes[1].port;
        let mut reader = Reader { wires, keys: Vec::new(), owners, second, random };
        for _ in 0..READ {
            let key = format!("key:{:012}", reader.random.below(keys));
            let slot = reader.wires[0].ok(&["CLUSTER", "KEYSLOT", &key])?.text().parse()?;
            reader.keys.push((key, slot));
        }
        Ok(reader)
    }

    /// Reads until `over` is set. Returns the sorted latencies in microseconds.
    fn run(mut self, over: &AtomicBool) -> Outcome<Vec<u64>> {
        let mut reads = Vec::new();
        while !over.load(Ordering::Acquire) {
            let sampled = usize::try_from(self.random.below(READ as u64))?;
            let (key, slot) = self.keys[sampled].clone();
            let begun = clock::monotonic_us();
            let is_moved = self.read(&key, slot)?;
            reads.push(clock::monotonic_us() - begun);
            if is_moved {
                self.learn()?;
            }
            wait::pause(PAUSE);
        }
        reads.sort_unstable();
        Ok(reads)
    }

    /// Reads a key. Returns whether its slot has moved.
    fn read(&mut self, key: &str, slot: usize) -> Outcome<bool> {
        let owner = self.owners[slot];
        let reply = self.wires[owner].call(&["GET", key])?;
        let Some(text) = reply.as_error() else {
            return ensure(!reply.text().is_empty(), || format!("{key} is lost")).map(|()| false);
        };
        let is_moved = text.starts_with("MOVED");
        ensure(is_moved || text.starts_with("ASK"), || text.into_owned())?;
        let other = &mut self.wires[1 - owner];
        if !is_moved {
            other.ok(&["ASKING"])?;
        }
        let value = other.ok(&["GET", key])?;
        ensure(!value.text().is_empty(), || format!("{key} is lost"))?;
        Ok(is_moved)
    }

    fn learn(&mut self) -> Outcome {
        let second = self.second.to_string();
        for range in self.wires[0].ok(&["CLUSTER", "SLOTS"])?.items() {
            let [from, to, owner, ..] = range.items() else { continue };
            let owner = usize::from(owner.items().get(1).is_some_and(|port| port.text() == second));
            let (from, to): (usize, usize) = (from.text().parse()?, to.text().parse()?);
            self.owners[from..=to].fill(owner);
        }
        Ok(())
    }
}
