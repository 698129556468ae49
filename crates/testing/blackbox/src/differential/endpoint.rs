//! Random commands on the endpoint of three shards, while slots migrate and primaries switch over.
//!
//! The endpoint runs each batch first. Redis then runs the commands and transactions that the endpoint has not refused with
//! a documented error, and must give the same replies.

use super::{BATCH, Step, chosen, groups, replies};
use crate::interop::CaseContext;
use base::random::Random;
use base::{Millis, clock};
use client::member::{self, Member};
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::topology::Topology;
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};
use resp::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

const NODES: u16 = 6;
const LIMIT_MS: u64 = 60_000;
/// Nodes do not vote twice about one primary within two node timeouts.
const VOTE_INTERVAL: Millis = Millis(31_000);
/// The errors that the manual lists for the endpoint.
const DOCUMENTED: [&str; 3] =
    ["CROSSSLOT Keys in", "denied in Cluster mode", "involves other nodes, and cannot run"];

/// Sends at least `commands` commands, and continues until the topology has changed `changes_min` times.
pub(super) fn compare(
    context: &CaseContext,
    commands: usize,
    changes_min: usize,
    seed: u64,
) -> Outcome {
    let first = ports::free(NODES)?;
    let buses = ports::free(NODES)?;
    let endpoints = ports::free(NODES)?;
    let start = |index: u16| {
        let settings = [
            "cluster-enabled yes".to_owned(),
            "cluster-databases 16".to_owned(),
            format!("cluster-port {}", buses + index),
            format!("endpoint-port {}", endpoints + index),
        ];
        Node::server(
            &context.redoubt,
            &context.directory.join(format!("endpoint-{index}")),
            first + index,
            &settings,
        )
    };
    let nodes: Vec<Node> = (0..NODES).map(start).collect::<Outcome<_>>()?;
    Topology::sharded(
        (0..NODES / 2).map(|shard| vec![first + shard, first + NODES / 2 + shard]).collect(),
    )
    .form()?;
    let redis = super::start(context, &context.redis, "endpoint-redis")?;
    let is_done = AtomicBool::new(false);
    let mut sent = 0;
    let mut refused = 0;
    let mut round = 0;
    let mut rounds = u64::MAX;
    let changes = std::thread::scope(|scope| {
        let changer = scope.spawn(|| change_topology(&nodes, seed, changes_min, &is_done));
        let mut result = Ok(());
        while result.is_ok() && !changer.is_finished() {
            let port = endpoints + u16::try_from(round % u64::from(NODES)).unwrap_or(0);
            result = run_round(port, &redis, seed, round % rounds)
                .map(|counts| (sent, refused) = (sent + counts.0, refused + counts.1));
            round += 1;
            // Further rounds repeat the first ones, so that the commands do not depend on the speed of the host.
            if sent >= commands {
                rounds = rounds.min(round);
            }
            is_done.store(sent >= commands || result.is_err(), Ordering::Relaxed);
        }
        let changes =
            changer.join().map_err(|_| Failure::new("the topology changes have panicked"))?;
        result.and(changes)
    })?;
    ensure(refused < sent / 4, || {
        format!("the endpoint has refused {refused} of {sent} commands")
    })?;
    println!(
        "{sent} commands of seed {seed} during {changes} changes: no difference, apart from {refused} documented errors"
    );
    Ok(())
}

/// Alternates between slot migrations and switchovers. Returns their number.
fn change_topology(
    nodes: &[Node],
    seed: u64,
    changes_min: usize,
    is_done: &AtomicBool,
) -> Outcome<usize> {
    let mut random = Random::from_seed(seed);
    let mut changes = 0;
    let mut replaced = BTreeMap::new();
    while changes < changes_min || !is_done.load(Ordering::Relaxed) {
        let topology = Topology::cluster(nodes.iter().map(|node| node.port));
        topology.agree()?;
        let (mut primaries, replicas): (Vec<_>, Vec<_>) =
            nodes.iter().partition(|node| node.info("replication", "role") == "master");
        let mut pick = |count: usize| usize::try_from(random.below(count as u64)).unwrap_or(0);
        let replica = replicas[pick(replicas.len())];
        let primary = replica.info("replication", "master_port");
        let is_recent = |at: &Millis| clock::monotonic().since(*at) < VOTE_INTERVAL;
        if changes % 2 == 0 || replaced.get(&primary).is_some_and(is_recent) {
            let source = primaries.swap_remove(pick(primaries.len()));
            migrate(source, primaries[pick(primaries.len())])?;
        } else {
            replica.query(&["CLUSTER", "FAILOVER"])?;
            wait::until("the switchover", LIMIT_MS, || {
                (replica.info("replication", "role") == "master").then_some(())
            })?;
            replaced.insert(primary, clock::monotonic());
        }
        changes += 1;
    }
    Ok(changes)
}

/// Migrates half of the largest slot range of `source`.
fn migrate(source: &Node, target: &Node) -> Outcome {
    let own = |node: &Node| -> Outcome<Member> {
        let text = node.query(&["CLUSTER", "NODES"])?;
        let myself = member::read(&text).into_iter().flatten().find(Member::is_myself);
        myself.ok_or_else(|| Failure::new(format!("invalid CLUSTER NODES: {text}")))
    };
    let largest = own(source)?.slots.ranges().into_iter().max_by_key(|(first, last)| last - first);
    let Some((first, last)) = largest.filter(|(first, last)| first < last) else { return Ok(()) };
    let range = [first, first.midpoint(last)].map(|slot| slot.to_string());
    let id = own(target)?.id;
    let command = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &range[0], &range[1], "NODE", &id];
    source.query(&command)?;
    wait::until("the slot migration", LIMIT_MS, || {
        // The FLUSHALL of each round aborts a migration. The target may reject its repetition for a moment.
        let migrations = source.wire().ok()?.ok(&["CLUSTER", "GETSLOTMIGRATIONS"]).ok()?;
        if migrations.items().first()?.field("message").contains("flushed") {
            source.query(&command).ok()?;
        }
        own(target).ok()?.slots.contains(first).then_some(())
    })
}

/// Runs one round on empty servers. Returns the numbers of commands that were sent and refused.
fn run_round(port: u16, redis: &Node, seed: u64, round: u64) -> Outcome<(usize, usize)> {
    let mut endpoint = Wire::open(port, LIMIT_MS, None)?;
    let mut redis = redis.wire()?;
    for arguments in [&["HELLO", if round % 4 < 2 { "2" } else { "3" }][..], &["FLUSHALL"]] {
        endpoint.ok(arguments)?;
        redis.ok(arguments)?;
    }
    let mut shapes = chosen("")?;
    shapes.extend(["DBSIZE", "= KEYS (*|*1|s*)"]);
    let mut sent = 0;
    let mut refused = 0;
    for batch in groups(seed, round, shapes).chunks(BATCH) {
        let mut replies =
            endpoint.replies(batch.iter().flatten().map(|step| &step.arguments))?.into_iter();
        let mut accepted: Vec<(&Step, Value)> = Vec::new();
        for group in batch {
            let mut pairs: Vec<(&Step, Value)> = group.iter().zip(replies.by_ref()).collect();
            remove_refused(&mut pairs);
            (sent, refused) = (sent + group.len(), refused + group.len() - pairs.len());
            accepted.append(&mut pairs);
        }
        let expected = redis.replies(accepted.iter().map(|(step, _)| &step.arguments))?;
        for ((step, found), expected) in accepted.iter().zip(&expected) {
            ensure(replies::are_alike(found, expected, step.mark), || {
                let line = step.shown();
                let found = shown(found);
                let expected = shown(expected);
                format!(
                    "round {round} of seed {seed}: {line}\n    endpoint  {found}\n    Redis     {expected}"
                )
            })?;
        }
    }
    compare_data(&mut endpoint, &mut redis).map(|()| (sent, refused))
}

/// Removes the commands that a documented error has kept from running, given a single command or a transaction.
fn remove_refused(group: &mut Vec<(&Step, Value)>) {
    let is_refusal = |reply: &Value| {
        reply.as_error().is_some_and(|text| DOCUMENTED.iter().any(|error| text.contains(error)))
    };
    if group.iter().any(|(_, reply)| is_refusal(reply)) {
        return group.clear();
    }
    let Some((_, Value::Array(results))) = group.last_mut() else { return };
    let ran: Vec<bool> = results.iter().map(|result| !is_refusal(result)).collect();
    results.retain(|result| !is_refusal(result));
    let mut ran = ran.into_iter();
    group.retain(|(_, reply)| !reply.is_status("QUEUED") || ran.next().unwrap_or(true));
}

/// Restores each key of the endpoint on Redis, and compares it with the original there.
fn compare_data(endpoint: &mut Wire, redis: &mut Wire) -> Outcome {
    let keys = redis.ok(&["KEYS", "*"])?;
    ensure(
        endpoint.ok(&["DBSIZE"])?.as_integer() == i64::try_from(keys.items().len()).ok(),
        || "DBSIZE differs".to_owned(),
    )?;
    for key in keys.items().iter().filter_map(Value::as_bytes) {
        let command = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect::<Vec<_>>();
        let payload = endpoint.bytes(&command(&[b"DUMP", key]))?;
        redis.bytes(&command(&[b"PERSIST", key]))?;
        redis.bytes(&command(&[
            b"RESTORE",
            b"copy",
            b"0",
            payload.as_bytes().unwrap_or_default(),
            b"REPLACE",
        ]))?;
        let digests = redis.bytes(&command(&[b"DEBUG", b"DIGEST-VALUE", key, b"copy"]))?;
        ensure(digests.items().first() == digests.items().last(), || {
            format!("{} differs", key.escape_ascii())
        })?;
    }
    Ok(())
}
