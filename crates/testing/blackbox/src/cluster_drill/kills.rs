//! Kills the primary of one shard again and again, while client libraries write to that shard.

use super::{ELECTION_WON, FAILOVER_MAX_MS, count_in_logs, fail_over, start};
use crate::drill::writers::Writer;
use base::clock;
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::setup::clients;
use harness::shards::{LIMIT_MS, SHARDS};
use harness::verdicts::Verdicts;
use harness::wait;
use std::path::Path;

/// A hash tag for each client. They map to different slots of the first shard.
const TAGS: [&str; 3] = ["b", "f", "j"];

pub(super) fn execute(
    program: &Program,
    directory: &Path,
    kills: usize,
    verdicts: &mut Verdicts,
) -> Outcome {
    let clients = clients::present()?;
    let mut cluster = start(program, directory, 0)?;
    let labels = TAGS.iter().map(|tag| format!("{{{tag}}}"));
    let writers = Writer::of_cluster(directory, &cluster.nodes, &clients, labels)?;
    let mut slow = Vec::new();
    for kill in 1..=kills {
        let primary = if kill % 2 == 1 { 0 } else { SHARDS };
        let killed = clock::monotonic();
        let gap_ms = fail_over(&mut cluster.nodes, primary).during(|| format!("kill {kill}"))?;
        slow.extend((gap_ms > FAILOVER_MAX_MS).then(|| format!("kill {kill} took {gap_ms} ms")));
        await_writes(&cluster.nodes[SHARDS - primary], &TAGS[..writers.len()])?;
        let clients_ms = clock::monotonic().since(killed).0;
        println!(
            "kill {kill}: failover after {gap_ms} ms, all clients write after {clients_ms} ms"
        );
        cluster.nodes[primary].start()?;
        cluster.ready()?;
    }
    verdicts.findings(&format!("every failover takes at most {FAILOVER_MAX_MS} ms"), &slow);
    let failovers = count_in_logs(&cluster.nodes, ELECTION_WON)?;
    let outcome = ensure(failovers == kills, || format!("{failovers} failovers"));
    verdicts.outcome("each kill causes one failover", outcome);
    for (library, writer) in writers {
        let report = writer.finish(LIMIT_MS).during(|| library.to_owned())?;
        let name = format!("{library} loses none of {} acknowledged writes", report.acknowledged);
        verdicts.outcome(&name, ensure(report.lost == 0, || format!("{report:?}")));
    }
    Ok(())
}

/// Waits until the slot of each tag has received another key.
fn await_writes(primary: &Node, tags: &[&str]) -> Outcome {
    for tag in tags {
        let slot = primary.query(&["CLUSTER", "KEYSLOT", tag])?;
        let count = || primary.query(&["CLUSTER", "COUNTKEYSINSLOT", &slot]);
        let before = count()?;
        wait::until("a client to recover", LIMIT_MS, || {
            count().ok().filter(|keys| *keys != before)
        })
        .during(|| format!("slot {slot}"))?;
    }
    Ok(())
}
