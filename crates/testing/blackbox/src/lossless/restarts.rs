//! `cargo xtask lossless --restarts`: kills all voters of a large group at once, while clients write.
//!
//! Their logs then differ in the last writes. Each must catch up from the primary's AOF, or drop its own tail.

use super::deployment::{Layout, RECOVERY_MS, Servers, Testbed};
use harness::failure::{Outcome, ensure};
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wire::{ValueExt, Wire};
use harness::{wait, workspace};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;

const WRITERS: usize = 8;
const VALUE_BYTES: usize = 16 << 10;
/// The number of acknowledged writes between two kills.
const ROUND_WRITES: u64 = 500;

/// Fills a group with `megabytes` of data, and restarts it `count` times.
pub fn run(
    program: &Program,
    layout: Layout,
    count: usize,
    megabytes: usize,
    verdicts: &mut Verdicts,
) -> Outcome {
    ensure(!layout.is_cluster, || "--restarts tests groups; omit --cluster".to_owned())?;
    let directory = workspace::scratch(&format!("restarts-{layout}"))?;
    let mut testbed = Testbed::start(program, layout, &directory)?;
    let servers = testbed.servers();
    let acknowledged = AtomicU64::new(0);
    let mut full_syncs = 0;
    let all: Vec<usize> = servers.all().collect();
    fill(servers, megabytes)?;
    for _ in 0..count {
        let primary = servers.healthy(0)?;
        let target = acknowledged.load(SeqCst) + ROUND_WRITES;
        thread::scope(|scope| {
            for _ in 0..WRITERS {
                scope.spawn(|| increment(servers, primary, &acknowledged));
            }
            let written = wait::until("acknowledged writes", RECOVERY_MS, || {
                (acknowledged.load(SeqCst) >= target).then_some(())
            });
            testbed.kill(&all);
            written
        })?;
        testbed.restart(&all)?;
        servers.healthy(0)?;
        for &server in &all {
            let served = connect(servers, server)?.info("stats", "sync_full")?;
            full_syncs += served.parse::<u64>().unwrap_or(1);
        }
    }
    let outcome =
        ensure(full_syncs == 0, || format!("there were {full_syncs}; see {}", directory.display()));
    verdicts.outcome(
        &format!("{layout}: {count} restarts with {megabytes} MB cause no full sync"),
        outcome,
    );
    let counter = connect(servers, servers.healthy(0)?)?.ok(&["GET", "counter"])?.text();
    let expected = acknowledged.into_inner();
    let outcome = ensure(counter.parse().is_ok_and(|found: u64| found >= expected), || {
        format!("{counter} of {expected}")
    });
    verdicts.outcome(&format!("{layout}: the acknowledged writes remain"), outcome);
    testbed.check_processes()
}

fn connect(servers: Servers, server: usize) -> Outcome<Wire> {
    Wire::open(servers.address(server).port(), RECOVERY_MS, None)
}

fn fill(servers: Servers, megabytes: usize) -> Outcome {
    let mut wire = connect(servers, servers.healthy(0)?)?;
    let value = "v".repeat(VALUE_BYTES);
    for megabyte in 0..megabytes {
        let set = |key| vec!["SET".to_owned(), format!("{megabyte}:{key}"), value.clone()];
        let replies = wire.pipeline(&(0..(1 << 20) / VALUE_BYTES).map(set).collect::<Vec<_>>())?;
        ensure(!replies.iter().any(resp::Value::is_error), || {
            format!("a write fails: {replies:?}")
        })?;
    }
    Ok(())
}

/// Writes until the server is killed.
fn increment(servers: Servers, primary: usize, acknowledged: &AtomicU64) {
    let Ok(mut wire) = connect(servers, primary) else { return };
    while wire.ok(&["INCR", "counter"]).is_ok() {
        acknowledged.fetch_add(1, SeqCst);
    }
}
