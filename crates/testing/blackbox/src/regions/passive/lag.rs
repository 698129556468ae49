//! The lag of a passive group at 50,000 writes/s, and the traffic on the link.

use super::deployment::{ActivePassiveRegion, LIMIT_MS};
use base::{Millis, clock};
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wait;
use harness::wire::ValueExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

const BATCH_WRITES: u64 = 250;
const BATCH_PERIOD_MS: u64 = 5;
/// The batches per round, which take 0.5 s.
const ROUND_BATCHES: u64 = 100;

pub(super) fn measure(program: &Program, dir: &Path, rounds: usize) -> Outcome<String> {
    let [active, passive] = ActivePassiveRegion::pair(program, dir, false)?;
    passive.catch_up_with(&active)?;
    let source = &active.deployment.nodes[active.primaries()[0]];
    let standby = &passive.deployment.nodes[passive.primaries()[0]];
    let offset = || source.info("replication", "master_repl_offset").parse::<u64>();
    let traffic = || active.link.forwarded_bytes();
    let before = (offset()?, traffic());
    let batches = rounds as u64 * ROUND_BATCHES;
    let began = clock::monotonic();
    let (acknowledged, arrived) = thread::scope(|scope| {
        let reader = scope.spawn(|| read(standby, batches));
        (write(source, batches), reader.join().unwrap_or_else(|_| Err(Failure::new("a panic"))))
    });
    let acknowledged = acknowledged?;
    let arrived = arrived?;
    let took = acknowledged.last().map_or(1, |last| last.since(began).0.max(1));
    passive.catch_up_with(&active)?;
    let stream = offset()? - before.0;
    let traffic = traffic() - before.1;
    ensure(traffic < stream, || format!("the link carried {traffic} bytes for {stream}"))?;
    let mut lags: Vec<u64> =
        arrived.iter().zip(acknowledged).map(|(at, sent)| at.since(sent).0).collect();
    lags.sort_unstable();
    Ok(format!(
        "{} writes/s (target: 50000), p99 lag {} ms (target: 60), link traffic {}% of the stream",
        batches * BATCH_WRITES * 1_000 / took,
        lags.get(lags.len() * 99 / 100).unwrap_or(&0),
        traffic * 100 / stream.max(1)
    ))
}

/// Writes paced batches that end with their number, and returns when each was acknowledged.
fn write(source: &Node, batches: u64) -> Outcome<Vec<Millis>> {
    let mut wire = source.wire()?;
    let began = clock::monotonic();
    let mut acknowledged = Vec::new();
    for batch in 1..=batches {
        let set = |key: String| vec!["SET".to_owned(), key, batch.to_string()];
        let keys = (1..BATCH_WRITES)
            .map(|index| format!("key:{}", (batch * BATCH_WRITES + index) % 100_000));
        wire.pipeline(&keys.chain(["batch".to_owned()]).map(set).collect::<Vec<_>>())?;
        acknowledged.push(clock::monotonic());
        let due = began + Millis(batch * BATCH_PERIOD_MS);
        wait::pause(Duration::from_millis(due.since(clock::monotonic()).0));
    }
    Ok(acknowledged)
}

/// Returns when each batch became visible on the standby primary.
fn read(standby: &Node, batches: u64) -> Outcome<Vec<Millis>> {
    let mut wire = standby.wire()?;
    let mut arrived = Vec::new();
    while (arrived.len() as u64) < batches {
        let newest = wait::closely("the next batch", LIMIT_MS, || {
            let number: usize = wire.ok(&["GET", "batch"]).ok()?.text().parse().ok()?;
            (number > arrived.len()).then_some(number)
        })?;
        arrived.resize(newest, clock::monotonic());
    }
    Ok(arrived)
}
