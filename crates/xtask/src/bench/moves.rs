//! `cargo xtask bench --moves`: half of the slots of a server go to another one, with their keys, while a client reads.
//!
//! Each program's own client moves them, as a user would have it: `--cluster reshard`. The client that reads does what
//! libraries do: it goes where a redirection says, and then asks whose slots are.

use super::generator::fill;
use super::report::{float, judge, machine};
use super::workload::GET;
use super::{Measuring, REDOUBT, STOCK};
use crate::failure::{Failure, Outcome, ensure};
use crate::node::{Node, REPLY_MS};
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::wire::{Reading, Wire};
use crate::{run, shards, wait};
use base::clock;
use base::random::Random;
use std::fmt::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Slots that change hands.
const SLOTS: &str = "8192";
/// Keys that the client asks for, drawn from all.
const READ: usize = 2_000;
/// Between two reads.
const PAUSE: Duration = Duration::from_micros(200);
/// How much of stock's time the move may take, and a read at p99.
const BAR: f64 = 1.0;

/// What was measured of one program.
struct Figures {
    seconds: f64,
    /// Microseconds of each read, in their order.
    reads: Vec<u64>,
}

impl Figures {
    /// Milliseconds that so many thousandths of the reads are below.
    fn read_ms(&self, thousandths: usize) -> f64 {
        let at = (self.reads.len() * thousandths / 1000).min(self.reads.len().saturating_sub(1));
        self.reads.get(at).map_or(f64::NAN, |&us| float(us) / 1000.0)
    }
}

/// Measures; the table, and the bars.
///
/// # Errors
/// When a server does not start, the slots do not move, or a read fails.
pub fn measure(with: &Measuring<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let Measuring { programs, folder, words, plan, .. } = with;
    let mut text = format!(
        "Machine: {}. Command: `cargo xtask {}`. Seed {}, {SLOTS} slots with {} keys of 64 bytes.\n\n\
         | | seconds | reads p50, ms | p99 | most |\n|---|---|---|---|---|\n",
        machine(),
        words.join(" "),
        plan.seed,
        plan.keys
    );
    let mut all = Vec::new();
    for (number, (label, program)) in programs.iter().enumerate() {
        eprintln!("{label}");
        let figures = one(program, &folder.join(number.to_string()), plan.keys, plan.seed)?;
        let [half, most, last] = [500, 990, 1000].map(|part| figures.read_ms(part));
        let seconds = figures.seconds;
        let _ = writeln!(text, "| {label} | {seconds:.1} | {half:.2} | {most:.2} | {last:.0} |");
        all.push(figures);
    }
    let (ours, stock) = (&all[REDOUBT], &all[STOCK]);
    judge(verdicts, "moves: the time, in that of stock,", ours.seconds / stock.seconds, BAR);
    let reads = ours.read_ms(990) / stock.read_ms(990);
    judge(verdicts, "moves: a read meanwhile, p99 in those of stock,", reads, BAR);
    Ok(text)
}

fn one(program: &Program, folder: &Path, keys: u64, seed: u64) -> Outcome<Figures> {
    let first = ports::free(4)?;
    let node = |at: u16| {
        let settings = shards::settings(first + 2 + at);
        Node::server(program, &folder.join(at.to_string()), first + at, &settings)
    };
    let nodes = [node(0)?, node(1)?];
    shards::own_everything(&nodes[0])?;
    for data in GET.data {
        fill(first, *data, 2 * keys)?;
    }
    let bus = (first + 2).to_string();
    nodes[1].ask(&["CLUSTER", "MEET", "127.0.0.1", &first.to_string(), &bus])?;
    shards::serve_everything(&nodes)?;
    let over = AtomicBool::new(false);
    let (seconds, reads) = thread::scope(|scope| {
        let reader = scope.spawn(|| Reader::new(&nodes, 2 * keys, seed)?.run(&over));
        let seconds = reshard(program, &nodes);
        over.store(true, Ordering::Release);
        let reads = reader.join().map_err(|_| Failure::new("a thread has panicked"))?;
        Ok::<_, Failure>((seconds?, reads?))
    })?;
    let moved = nodes[1].ask(&["DBSIZE"])?;
    let moved = float(moved.parse()?) / float(keys);
    ensure((0.9..1.1).contains(&moved), || format!("{moved:.2} of the keys have moved"))?;
    Ok(Figures { seconds, reads })
}

/// Moves the slots; the seconds that it takes.
fn reshard(program: &Program, nodes: &[Node; 2]) -> Outcome<f64> {
    let [from, to] = [nodes[0].ask(&["CLUSTER", "MYID"])?, nodes[1].ask(&["CLUSTER", "MYID"])?];
    let none = || Failure::new("there is no client beside the program");
    let mut command = program.client().ok_or_else(none)?;
    command.args(["--cluster", "reshard", &format!("127.0.0.1:{}", nodes[0].port)]);
    command.args(["--cluster-from", &from, "--cluster-to", &to]);
    command.args(["--cluster-slots", SLOTS, "--cluster-yes"]);
    let begun = clock::monotonic_us();
    run::output(&mut command)?;
    Ok(float(clock::monotonic_us() - begun) / 1e6)
}

/// A client that knows whose slots are.
struct Reader {
    wires: [Wire; 2],
    /// Keys and their slots.
    keys: Vec<(String, usize)>,
    /// At which node each slot is.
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

    /// Reads until it is over: the microseconds of all reads, the shortest first.
    fn run(mut self, over: &AtomicBool) -> Outcome<Vec<u64>> {
        let mut reads = Vec::new();
        while !over.load(Ordering::Acquire) {
            let drawn = usize::try_from(self.random.below(READ as u64))?;
            let (key, slot) = self.keys[drawn].clone();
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

    /// Reads a key; true if its slot has moved.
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
