//! `cargo xtask bench --eviction`: measures the hit rates of the eviction policies with the same `maxmemory`.
//!
//! A client reads keys with a Zipf distribution, and stores those that miss. The clocks of LRU and LFU count seconds and minutes, so
//! every trace is paced to the same duration, and all servers run at the same time.

use super::BenchContext;
use super::report::{table_header, table_row};
use base::clock;
use base::random::Random;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::{Kind, Program};
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::ValueExt;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Duration;

const KEYS: u32 = 200_000;
const EXPONENT: f64 = 0.9;
/// The number of reads of a trace, without its scans. The first quarter is not counted.
const READS: u64 = 400_000;
const SCAN_KEYS: u64 = 15_000;
/// The number of reads between two scans.
const SCAN_INTERVAL: u64 = 50_000;
const DURATION_MS: u64 = 70_000;
/// About a tenth of the keys fit.
const MAXMEMORY: &str = "maxmemory 24mb";
/// The sizes of values vary, so that no server's size classes are favored.
const VALUE_BYTES: Range<u64> = 500..1_500;
const DEPTH: usize = 25;
/// The policies. Only Redoubt has the first.
const POLICIES: [&str; 3] = ["allkeys-tinylfu", "allkeys-lru", "allkeys-lfu"];

/// A key, and whether its read counts.
type Access = (u64, bool);

/// Returns a trace with scans of new keys, or one whose keys are all replaced after each quarter.
fn trace(has_scans: bool, seed: u64) -> Vec<Access> {
    let weights = (1..=KEYS).scan(0.0, |sum, rank| {
        *sum += f64::from(rank).powf(-EXPONENT);
        Some(*sum)
    });
    let weights: Vec<f64> = weights.collect();
    let mut random = Random::from_seed(seed);
    let mut trace = Vec::new();
    for read in 0..READS {
        if has_scans && read > 0 && read % SCAN_INTERVAL == 0 {
            trace.extend((0..SCAN_KEYS).map(|key| (1_000_000 + read + key, false)));
        }
        let point =
            f64::from(u32::try_from(random.next_u64() >> 32).unwrap_or(0)) / f64::from(u32::MAX);
        let rank = weights.partition_point(|&sum| sum < point * weights[weights.len() - 1]) as u64;
        let first = if has_scans { 0 } else { read / (READS / 4) * u64::from(KEYS) };
        trace.push((first + rank, read >= READS / 4));
    }
    trace
}

/// Returns the percentage of the counted reads that hit.
fn replay(program: &Program, policy: &str, directory: &Path, trace: &[Access]) -> Outcome<f64> {
    let settings = [MAXMEMORY.to_owned(), format!("maxmemory-policy {policy}")];
    let node = Node::server(program, directory, ports::free(1)?, &settings)?;
    let mut wire = node.wire()?;
    let began = clock::monotonic();
    let len = |key: u64| VALUE_BYTES.start + key * 7919 % (VALUE_BYTES.end - VALUE_BYTES.start);
    let value = |key: u64| "v".repeat(usize::try_from(len(key)).unwrap_or(0));
    let mut hits = 0_u32;
    let mut reads = 0_u32;
    for (number, batch) in trace.chunks(DEPTH).enumerate() {
        let due_ms = DURATION_MS * (number * DEPTH) as u64 / trace.len() as u64;
        wait::pause(Duration::from_millis(
            due_ms.saturating_sub(clock::monotonic().since(began).0),
        ));
        let name = |key: &u64| format!("key:{key:08}");
        let gets: Vec<_> =
            batch.iter().map(|(key, _)| vec!["STRLEN".to_owned(), name(key)]).collect();
        let mut sets = Vec::new();
        for ((key, counts), reply) in batch.iter().zip(wire.pipeline(&gets)?) {
            let is_hit = reply.text() != "0";
            (hits, reads) = (hits + u32::from(is_hit && *counts), reads + u32::from(*counts));
            sets.extend((!is_hit).then(|| vec!["SET".to_owned(), name(key), value(*key)]));
        }
        wire.pipeline(&sets)?;
    }
    Ok(100.0 * f64::from(hits) / f64::from(reads))
}

/// Runs the benchmark.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let traces = [true, false].map(|has_scans| trace(has_scans, with.plan.seed));
    let mut caches = Vec::new();
    for (label, program) in with.programs {
        let policies = &POLICIES[usize::from(program.kind != Kind::Redoubt)..];
        caches.extend(policies.iter().map(|policy| (label, program, *policy)));
    }
    let rates = thread::scope(|scope| {
        let runs = caches
            .iter()
            .flat_map(|cache| traces.iter().map(move |trace| (cache, trace)))
            .enumerate();
        let threads: Vec<_> = runs
            .map(|(number, (&(_, program, policy), trace))| {
                scope.spawn(move || {
                    replay(program, policy, &with.directory.join(number.to_string()), trace)
                })
            })
            .collect();
        let rate = |thread: thread::ScopedJoinHandle<'_, _>| {
            thread.join().map_err(|_| Failure::new("a client has panicked"))?
        };
        threads.into_iter().map(rate).collect::<Outcome<Vec<f64>>>()
    })?;
    let rates = rates.as_chunks::<2>().0;
    let mut text = table_header("Hit rate, %", &with.labels());
    for (trace, name) in ["Scans", "Shifting working set"].into_iter().enumerate() {
        for policy in POLICIES {
            let cell = |label: &str| {
                let found = caches.iter().position(|cache| cache.0 == label && cache.2 == policy);
                found.map_or_else(String::new, |cache| format!("{:.1}", rates[cache][trace]))
            };
            text += &table_row(&format!("{name}, `{policy}`"), with.labels().into_iter().map(cell));
        }
    }
    if let [[scans, shifts], [_, lru_shifts], _, peers @ ..] = rates {
        let misses =
            (100.0 - scans) / (100.0 - peers.iter().map(|[scans, _]| *scans).fold(0.0, f64::max));
        verdicts.outcome(
            "eviction: 10% fewer misses than the best peer",
            ensure(misses <= 0.9, || format!("{misses:.3}")),
        );
        let lost = lru_shifts - shifts;
        verdicts.outcome(
            "eviction: within 2 points of LRU after shifts",
            ensure(lost <= 2.0, || format!("{lost:.1}")),
        );
    }
    Ok(text)
}
