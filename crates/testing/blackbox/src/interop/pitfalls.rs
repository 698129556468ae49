//! Known pitfalls of Redis Cluster. Each is reproduced with Redis 7.0.15 to show that it exists, and with Redoubt to
//! show that it is fixed.

use super::CaseContext;
use super::clustered::KEYS;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::signal_process;
use harness::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use harness::wait;
use harness::wire::{ValueExt, Wire};
use resp::Value;
use rustix::process::Signal;
use std::{fs, thread};

/// A pitfall counts as absent if the correct behavior occurs within this timeout.
const TIMEOUT_MS: u64 = 12_000;
/// The timeout for behavior that should be immediate.
const SOON_MS: u64 = 3_000;
/// The time after which a manual failover is abandoned and can be retried.
const ORDER_MS: u64 = 5_000;
/// The number of writes that are queued at a suspended primary.
const WAITING: u16 = 20;

/// Tries to reproduce a pitfall in a cluster of three shards. Returns whether it occurred.
type PitfallFn = fn(&mut [Node]) -> Outcome<bool>;

/// The pitfalls, grouped by cluster. Within a group, each uses shards that the previous ones have left intact.
const TRAPS: [&[(&str, PitfallFn)]; 4] = [
    &[
        ("replicas of a new cluster are not shown to clients", hides_replicas),
        ("a replica keeps the keys of a slot that its primary has lost", keeps_lost_keys),
    ],
    &[
        ("a primary that has slept says OK to writes that are lost", wakes_late),
        ("a candidate counts votes of an earlier election", counts_old_votes),
    ],
    &[
        ("the failover of a slot's source takes its target down", takes_target_down),
        ("a failover by order is forgotten", forgets_order),
    ],
    &[
        ("a primary that restarts without data empties its replica", restarts_empty),
        ("a replica that missed its primary's last epoch is never elected", misses_epoch),
        ("a node whose nodes.conf was emptied starts as another one", forgets_itself),
    ],
];

/// Tries to reproduce all pitfalls with both programs.
pub fn all(context: &CaseContext) -> Outcome {
    for (program, is_redis) in [(&context.redoubt, false), (&context.redis, true)] {
        for traps in TRAPS {
            let mut nodes = shards::start(&context.directory, [program; 2 * SHARDS], false)?;
            for (name, reproduce) in traps {
                let doing = || format!("{}: {name}", program.label());
                let occurs = reproduce(&mut nodes).during(doing)?;
                println!("  {}: {name}: {}", program.label(), if occurs { "yes" } else { "no" });
                ensure(occurs == is_redis, || format!("{}: {occurs}", doing()))?;
            }
        }
    }
    Ok(())
}

/// Returns whether a condition becomes true in time.
fn eventually(probe: impl Fn() -> bool) -> bool {
    eventually_within(TIMEOUT_MS, probe)
}

fn eventually_within(ms: u64, probe: impl Fn() -> bool) -> bool {
    wait::until("the condition", ms, || probe().then_some(())).is_ok()
}

/// Runs a manual failover once the node's link is up and all nodes list it as a replica. Otherwise Redis drops the
/// request or the votes, and does not request votes again for a while.
fn take_over(nodes: &[Node], at: usize) -> Outcome {
    let node = &nodes[at];
    let id = nodes[at].query(&["CLUSTER", "MYID"])?;
    node.linked()?;
    let is_known = || nodes.iter().all(|other| line_of(other, &id).contains("slave"));
    ensure(eventually(is_known), || "not all nodes list the node as a replica".to_owned())?;
    let order = || {
        let _ = node.query(&["CLUSTER", "FAILOVER"]);
        eventually_within(ORDER_MS, || is_primary(node))
    };
    ensure(eventually(order), || "the replica was not promoted".to_owned())
}

/// Returns the line for `id` in CLUSTER NODES of `node`.
fn line_of(node: &Node, id: &str) -> String {
    let lines = node.query(&["CLUSTER", "NODES"]).unwrap_or_default();
    lines.lines().find(|line| line.starts_with(id)).unwrap_or_default().to_owned()
}

fn key(shard: usize, number: u16) -> String {
    format!("{{{}}}{number}", SLOTS[shard].2)
}

/// Writes to a shard and waits until its replica has acknowledged the writes.
fn fill(node: &Node, shard: usize) -> Outcome {
    let mut wire = node.wire()?;
    for number in 0..KEYS {
        wire.ok(&["SET", &key(shard, number), "value"])?;
    }
    let acks = wire.ok(&["WAIT", "1", "5000"])?.text();
    ensure(acks == "1", || "the replica did not acknowledge the writes".to_owned())
}

fn is_primary(node: &Node) -> bool {
    node.info("replication", "role") == "master"
}

fn keys_of_slot(node: &Node, slot: &str) -> Outcome<String> {
    node.query(&["CLUSTER", "COUNTKEYSINSLOT", slot])
}

fn hides_replicas(nodes: &mut [Node]) -> Outcome<bool> {
    let replica =
        format!("{:?}", Value::Bulk(nodes[SHARDS].query(&["CLUSTER", "MYID"])?.into_bytes()));
    let is_shown = || {
        let shown = nodes[0].wire().and_then(|mut wire| wire.ok(&["CLUSTER", "SLOTS"]));
        shown.is_ok_and(|shown| format!("{shown:?}").contains(&replica))
    };
    // The timeout is short because the replication offset eventually advances even without writes.
    Ok(!eventually_within(SOON_MS, is_shown))
}

fn keeps_lost_keys(nodes: &mut [Node]) -> Outcome<bool> {
    fill(&nodes[0], 0)?;
    let slot = nodes[0].query(&["CLUSTER", "KEYSLOT", &key(0, 0)])?;
    let taker = nodes[2].query(&["CLUSTER", "MYID"])?;
    nodes[2].query(&["CLUSTER", "BUMPEPOCH"])?;
    nodes[2].query(&["CLUSTER", "SETSLOT", &slot, "NODE", &taker])?;
    let is_empty = |node: &Node| keys_of_slot(node, &slot).is_ok_and(|count| count == "0");
    ensure(eventually(|| is_empty(&nodes[0])), || {
        "the primary did not delete the keys either".to_owned()
    })?;
    Ok(!eventually(|| is_empty(&nodes[SHARDS])))
}

fn restarts_empty(nodes: &mut [Node]) -> Outcome<bool> {
    fill(&nodes[1], 1)?;
    nodes[1].kill();
    nodes[1].start()?;
    let has_all = |node: &Node| node.query(&["DBSIZE"]).is_ok_and(|size| size == KEYS.to_string());
    let both = [1, SHARDS + 1];
    // A replica that syncs from an empty primary is empty at least briefly.
    Ok(!eventually(|| both.iter().all(|&node| has_all(&nodes[node]))))
}

fn wakes_late(nodes: &mut [Node]) -> Outcome<bool> {
    let id = nodes[0].process().map_or(0, |process| process.id());
    let id = i32::try_from(id)?;
    let mut waiting = Wire::open(nodes[0].port, 2 * LIMIT_MS, None)?;
    waiting.ok(&["PING"])?;
    signal_process(id, Signal::STOP);
    let writes = move || {
        let requests: Vec<Vec<String>> = (0..WAITING)
            .map(|number| vec!["SET".to_owned(), key(0, 1_000 + number), "late".to_owned()])
            .collect();
        // The server may close the connection.
        waiting.pipeline(&requests).unwrap_or_default()
    };
    let writes = thread::spawn(writes);
    let is_replaced = eventually(|| nodes[SHARDS].query(&["SET", &key(0, 0), "new"]).is_ok());
    signal_process(id, Signal::CONT);
    ensure(is_replaced, || "no replica replaced the suspended primary".to_owned())?;
    let replies = writes.join().unwrap_or_default();
    let mut successor = nodes[SHARDS].wire()?;
    for (number, reply) in (1_000..).zip(&replies) {
        let is_acknowledged = reply.text() == "OK";
        if is_acknowledged && successor.ok(&["GET", &key(0, number)])?.text() != "late" {
            return Ok(true);
        }
    }
    Ok(false)
}

fn counts_old_votes(nodes: &mut [Node]) -> Outcome<bool> {
    // Votes remain valid for twice this timeout.
    for node in nodes.iter() {
        node.query(&["CONFIG", "SET", "cluster-node-timeout", "5000"])?;
    }
    let first = 1;
    let second = SHARDS + 1;
    for (next, last) in [(second, first), (first, second)] {
        take_over(nodes, next)?;
        nodes[last].linked()?;
    }
    take_over(nodes, second)?;
    let is_acknowledged = nodes[second].query(&["SET", &key(1, 5_000), "kept"]).is_ok();
    let owner = |node: &Node| node.query(&["GET", &key(1, 5_000)]).ok();
    // The node that the cluster does not regard as primary steps down within the timeout.
    let one_leads = || is_primary(&nodes[first]) != is_primary(&nodes[second]);
    ensure(eventually(one_leads), || "both are primaries".to_owned())?;
    let found = || [first, second].iter().find_map(|&node| owner(&nodes[node]));
    // The cluster may be down briefly after a change.
    ensure(eventually(|| found().is_some()), || "no node serves the slot".to_owned())?;
    Ok(is_acknowledged && found().as_deref() != Some("kept"))
}

fn takes_target_down(nodes: &mut [Node]) -> Outcome<bool> {
    let source = nodes[0].query(&["CLUSTER", "MYID"])?;
    let target = nodes[1].query(&["CLUSTER", "MYID"])?;
    nodes[1].query(&["CLUSTER", "SETSLOT", "7", "IMPORTING", &source])?;
    nodes[0].query(&["CLUSTER", "SETSLOT", "7", "MIGRATING", &target])?;
    take_over(nodes, SHARDS)?;
    nodes[0].linked()?;
    let has_learned = || line_of(&nodes[1], &source).contains("slave");
    ensure(eventually(has_learned), || "the target did not learn of the failover".to_owned())?;
    let is_up = |node: &Node| {
        let info = node.query(&["CLUSTER", "INFO"]).unwrap_or_default();
        info.contains("cluster_state:ok") && info.contains("cluster_slots_assigned:16384")
    };
    let occurs = !eventually(|| is_up(&nodes[1]));
    for node in &nodes[..2] {
        // A replica rejects this command.
        let _ = node.query(&["CLUSTER", "SETSLOT", "7", "STABLE"]);
    }
    ensure(eventually(|| is_up(&nodes[1])), || "the target stays down".to_owned())?;
    Ok(occurs)
}

fn forgets_order(nodes: &mut [Node]) -> Outcome<bool> {
    let replica = SHARDS + 2;
    let primary = 1;
    let id = nodes[primary].query(&["CLUSTER", "MYID"])?;
    nodes[replica].query(&["CLUSTER", "REPLICATE", &id])?;
    // The primary has not learned about this replica yet.
    nodes[replica].query(&["CLUSTER", "FAILOVER"])?;
    Ok(!eventually(|| is_primary(&nodes[replica])))
}

fn misses_epoch(nodes: &mut [Node]) -> Outcome<bool> {
    fill(&nodes[0], 0)?;
    // The replica keeps its data but misses the new epoch.
    let _closed = nodes[SHARDS].query(&["SHUTDOWN", "SAVE"]);
    if let Some(process) = nodes[SHARDS].process() {
        process.wait(TIMEOUT_MS)?;
    }
    let primary = nodes[0].query(&["CLUSTER", "MYID"])?;
    let bumped = nodes[0].query(&["CLUSTER", "BUMPEPOCH"])?;
    let epoch = bumped.strip_prefix("BUMPED ");
    let epoch = epoch.ok_or_else(|| Failure::new("the primary already had the highest epoch"))?;
    let has_learned = |node: &Node| line_of(node, &primary).split(' ').nth(6) == Some(epoch);
    ensure(eventually(|| nodes[1..SHARDS].iter().all(has_learned)), || {
        "the new epoch did not propagate".to_owned()
    })?;
    nodes[0].kill();
    nodes[SHARDS].start()?;
    // After a restart, the replica cannot determine the age of its data.
    nodes[SHARDS].query(&["CONFIG", "SET", "cluster-replica-validity-factor", "0"])?;
    Ok(!eventually(|| is_primary(&nodes[SHARDS])))
}

fn forgets_itself(nodes: &mut [Node]) -> Outcome<bool> {
    let node = &mut nodes[SHARDS + 2];
    let id = node.query(&["CLUSTER", "MYID"])?;
    node.kill();
    fs::write(node.directory.join("nodes.conf"), "")?;
    node.launch_only()?;
    // Redoubt exits with an error message.
    let starts = || node.query(&["CLUSTER", "MYID"]).is_ok_and(|found| found != id);
    Ok(eventually_within(SOON_MS, starts))
}
