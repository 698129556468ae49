//! A live cluster of a peer moves to Redoubt and back, by the steps of "Migrate a cluster" in `docs/start/migrate-in-place.md`.
//!
//! A client writes to every shard throughout. After each direction, the new primaries must have every acknowledged write.

use super::CaseContext;
use harness::deployment::cluster_settings;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::{Node, REPLY_MS};
use harness::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use harness::wire::{ValueExt, Wire, shown};
use harness::writer::{self, Attempt, Pace, Writer};
use harness::{run, wait};
use std::collections::BTreeSet;

/// The pause between two writes to a shard.
const PACE: Pace = Pace::every(10);
/// Writes that each shard must acknowledge between two steps.
const WRITES_PER_STEP: u64 = 10;
/// Long enough that a busy host causes no automatic failover, which may lose writes with any product.
const NODE_TIMEOUT: &str = "5000";
/// The wait for one manual failover. Nodes do not vote twice for one shard within two node timeouts.
const FAILOVER_MS: u64 = 12_000;
/// Data that exists before the migration: a command that writes a key, and a command that reads it. `KEY` is its name.
const SAMPLES: [(&str, &str); 5] = [
    ("SET KEY value EXAT 4000000000", "EXPIRETIME KEY"),
    ("HSET KEY field value", "HGETALL KEY"),
    ("RPUSH KEY a b 3", "LRANGE KEY 0 -1"),
    ("ZADD KEY 1 a 2.5 b", "ZRANGE KEY 0 -1 WITHSCORES"),
    ("XADD KEY 1-1 field value", "XRANGE KEY - +"),
];

/// Runs the case.
pub fn there_and_back(context: &CaseContext) -> Outcome {
    let mut old = shards::start(&context.directory, [&context.redis; 2 * SHARDS], false)?;
    let start = |shard: usize| {
        let port = ports::free(2)?;
        let directory = context.directory.join(format!("redoubt-{shard}"));
        Node::server(&context.redoubt, &directory, port, &cluster_settings(port + 1))
    };
    let new = (0..SHARDS).map(start).collect::<Outcome<Vec<Node>>>()?;
    for node in old.iter().chain(&new) {
        node.query(&["CONFIG", "SET", "cluster-node-timeout", NODE_TIMEOUT])?;
    }
    samples(&old, |(write, _)| write)?;
    let expected = samples(&old, |(_, read)| read)?;
    let seeds: Vec<u16> = old.iter().chain(&new).map(|node| node.port).collect();
    let writers: Vec<_> = (0..SHARDS).map(|shard| start_writer(shard, seeds.clone())).collect();
    migrate(context, &old, &new, &writers).during(|| "to Redoubt".to_owned())?;
    verify(&new, &writers, &expected).during(|| "on Redoubt".to_owned())?;
    old.truncate(SHARDS);
    for node in &old {
        node.query(&["CLUSTER", "RESET", "HARD"])?;
    }
    migrate(context, &new, &old, &writers).during(|| "back".to_owned())?;
    verify(&old, &writers, &expected).during(|| "after the way back".to_owned())?;
    writer::stop_all(writers).map(drop)
}

/// Replaces the nodes `old`, of which the primaries come first, with `new`.
fn migrate(context: &CaseContext, old: &[Node], new: &[Node], writers: &[Writer]) -> Outcome {
    let id = |node: &Node| node.query(&["CLUSTER", "MYID"]);
    let primaries = &old[..SHARDS];
    // Step 1: check the cluster.
    check(context, &old[0])?;
    // Step 2: add the new nodes as replicas.
    for (primary, replica) in primaries.iter().zip(new) {
        let joining = address(replica);
        let member = address(primary);
        let primary = id(primary)?;
        let role = ["--cluster-slave", "--cluster-master-id", &primary];
        manage(context, &[&["add-node", &joining, &member], &role[..]].concat())?;
    }
    // Step 3: wait until all nodes are connected, the replica has the data and every primary lists it.
    await_bus_links(&old.iter().chain(new).collect::<Vec<_>>())?;
    for (primary, replica) in primaries.iter().zip(new) {
        replica.linked()?;
        let primary_id = id(primary)?;
        let replica_id = id(replica)?;
        let lists = |node: &Node| {
            let reply =
                node.wire().and_then(|mut wire| wire.ok(&["CLUSTER", "REPLICAS", &primary_id]));
            reply.is_ok_and(|reply| shown(&reply).contains(&replica_id))
        };
        let voters = || old.iter().chain(new).filter(|node| is_primary(node));
        wait::until("primaries that list the replica", LIMIT_MS, || {
            voters().all(lists).then_some(())
        })?;
        // Step 4: fail over, one shard at a time.
        await_writes(writers)?;
        promote(replica)?;
        primary.linked()?;
    }
    // Step 5: check again, then remove the old nodes.
    check(context, &new[0])?;
    for node in old {
        manage(context, &["del-node", &address(&new[0]), &id(node)?])?;
    }
    shards::agree(new)?;
    await_writes(writers)
}

/// Waits until every node has both bus connections to every other node.
///
/// The first heartbeat between two nodes has no shard ID. Redis 8.8 loops forever if it reads that heartbeat of a replica after
/// it has learned of the replica's promotion. A node lists an inbound connection only after it has read a heartbeat on it.
fn await_bus_links(nodes: &[&Node]) -> Outcome {
    let is_connected = |node: &&Node| {
        let links = node.wire().and_then(|mut wire| wire.ok(&["CLUSTER", "LINKS"]));
        links.is_ok_and(|links| links.items().len() == 2 * (nodes.len() - 1))
    };
    wait::until("bus connections between all nodes", LIMIT_MS, || {
        nodes.iter().all(is_connected).then_some(())
    })
}

/// Runs `--cluster check` until it succeeds. After a failover, the nodes disagree until gossip has reached all of them.
fn check(context: &CaseContext, node: &Node) -> Outcome {
    let check = || manage(context, &["check", &address(node)]);
    wait::until("nodes that agree", LIMIT_MS, || check().ok()).or_else(|_| check())
}

/// Sends CLUSTER FAILOVER, and again if it times out.
fn promote(replica: &Node) -> Outcome {
    let attempt = || {
        replica.query(&["CLUSTER", "FAILOVER"])?;
        wait::until("a promoted replica", FAILOVER_MS, || is_primary(replica).then_some(()))
    };
    attempt().or_else(|_| attempt())
}

fn is_primary(node: &Node) -> bool {
    node.info("replication", "role") == "master"
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}

/// Runs `redoubt cli --cluster`.
fn manage(context: &CaseContext, arguments: &[&str]) -> Outcome {
    let missing = || Failure::new("the program under test has no client");
    let mut command = context.redoubt.client().ok_or_else(missing)?;
    run::output(command.arg("--cluster").args(arguments)).map(drop)
}

/// Runs one of the two commands of each sample on each primary, and returns the replies.
fn samples(
    primaries: &[Node],
    choose: fn((&'static str, &'static str)) -> &'static str,
) -> Outcome<Vec<String>> {
    let mut replies = Vec::new();
    for (node, (_, _, tag)) in primaries.iter().zip(SLOTS) {
        let mut wire = node.wire()?;
        for (number, sample) in SAMPLES.into_iter().enumerate() {
            let line = choose(sample).replace("KEY", &format!("{{{tag}}}{number}"));
            replies.push(shown(&wire.ok(&line.split(' ').collect::<Vec<_>>())?));
        }
    }
    Ok(replies)
}

/// Requires the samples and all acknowledged writes to be on `primaries`.
fn verify(primaries: &[Node], writers: &[Writer], expected: &[String]) -> Outcome {
    let found = samples(primaries, |(_, read)| read)?;
    ensure(found == expected, || format!("{expected:?} became {found:?}"))?;
    for (shard, (node, writer)) in primaries.iter().zip(writers).enumerate() {
        let acknowledged = writer.progress().acknowledged();
        let reply = node.wire()?.ok(&["SMEMBERS", &key(shard)])?;
        let members: BTreeSet<String> = reply.items().iter().map(ValueExt::text).collect();
        let lost =
            (0..acknowledged).filter(|number| !members.contains(&number.to_string())).count();
        ensure(lost == 0, || format!("shard {shard} lost {lost} of {acknowledged} writes"))?;
    }
    Ok(())
}

/// Waits until every shard has acknowledged more writes.
fn await_writes(writers: &[Writer]) -> Outcome {
    writer::await_all(writers, WRITES_PER_STEP, LIMIT_MS)
}

fn key(shard: usize) -> String {
    format!("{{{}}}written", SLOTS[shard].2)
}

/// Adds 0, 1, 2 and so on to a set in `shard`. Follows MOVED, and tries the next seed node after any other error.
fn start_writer(shard: usize, seeds: Vec<u16>) -> Writer {
    let key = key(shard);
    let mut seeds = seeds.into_iter().cycle();
    let mut wire: Option<Wire> = None;
    Writer::start(PACE, move |number| {
        let request = ["SADD", &key, &number.to_string()];
        let reply = wire.as_mut().and_then(|wire| wire.call(&request).ok());
        if reply.as_ref().is_some_and(|reply| reply.as_integer().is_some()) {
            return Ok(Attempt::Acknowledged);
        }
        let error = reply.as_ref().and_then(resp::Value::as_error).unwrap_or("no reply".into());
        let moved = error.strip_prefix("MOVED ").and_then(|to| to.rsplit(':').next()?.parse().ok());
        let port = moved.or_else(|| seeds.next());
        wire = port.and_then(|port| Wire::open(port, REPLY_MS, None).ok());
        Ok(Attempt::Failed(error.into_owned()))
    })
}
