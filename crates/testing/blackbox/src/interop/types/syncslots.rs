//! Migrates slots atomically between Redoubt and Redis 8.8 or Valkey 9.1 (`CLUSTER SYNCSLOTS`).

use super::contents::Contents;
use super::families::{FAMILIES, Family};
use super::writer::Writer;
use super::{CaseContext, LIMIT_MS, connect, server};
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::Kind;
use harness::setup::peers::{self, Peer};
use harness::wire::ValueExt;
use harness::{shards, wait};

/// The types that all servers have.
static CORE: Family = Family {
    name: "core types",
    command: "set",
    create: &[
        "XGROUP CREATE {tag}stream group 0 MKSTREAM",
        "HSET {tag}hash expiring 1",
        "HPEXPIREAT {tag}hash 9999999999999 FIELDS 1 expiring",
        "SET {tag}expiring 1 PXAT 9999999999999",
    ],
    write: &[
        "INCR {tag}count",
        "RPUSH {tag}list #",
        "COPY {tag}list {tag}copy REPLACE",
        "SADD {tag}set m#",
        "ZINCRBY {tag}zset 1 m%",
        "HINCRBY {tag}hash f% #",
        "XADD {tag}stream #-1 f #",
        "XREADGROUP GROUP group c% STREAMS {tag}stream >",
    ],
    read: &[
        "GET {tag}count",
        "LRANGE {tag}list 0 -1",
        "LRANGE {tag}copy 0 -1",
        "SORT {tag}set ALPHA",
        "ZRANGE {tag}zset 0 -1 WITHSCORES",
        "HMGET {tag}hash f0 f1 f2 f3 f4 expiring",
        "HPEXPIRETIME {tag}hash FIELDS 1 expiring",
        "PEXPIRETIME {tag}expiring",
        "XRANGE {tag}stream - +",
        "XPENDING {tag}stream group",
    ],
};

/// Moves two hash tags to Redoubt and one of them back under writes, and compares the result with a single server.
/// Then checks that slots with a type that the peer lacks stay where they are.
pub fn there_and_back(context: &CaseContext) -> Outcome {
    let nodes = cluster(context)?;
    let peer = &nodes[0];
    let redoubt = &nodes[1];
    let replica = &nodes[2];
    let mut families = vec![&CORE];
    for family in &FAMILIES {
        if peers::has_command(&mut connect(peer.port)?, family.command)? {
            families.push(family);
        }
    }
    let mut writer = Writer::create(peer.port, &families)?;
    let has_databases = context.peer == Peer::Valkey9;
    if has_databases {
        // The snapshot then ends in another database than that of the writes.
        in_second_database(peer, &["SET", "{b}second", "1"])?;
    }
    writer.write_during(|| migrate(context, peer, redoubt, ["0", "8000"], true))?;
    shards::agree(&nodes)?;
    wait::until("the replica to have the keys", LIMIT_MS, || {
        let digest = |node: &Node| node.query(&["DEBUG", "DIGEST"]).ok();
        (digest(replica)? == digest(redoubt)?).then_some(())
    })?;
    let is_redoubt = context.redoubt.kind == Kind::Redoubt;
    if is_redoubt && context.peer == Peer::Redis8 {
        allow_internal_auth(context, redoubt, peer)?;
    }
    writer.write_during(|| migrate(context, redoubt, peer, ["0", "5000"], true))?;
    shards::agree(&nodes)?;
    wait::until("the source to delete the keys", LIMIT_MS, || {
        (redoubt.query(&["CLUSTER", "COUNTKEYSINSLOT", "3300"]).ok()? == "0").then_some(())
    })?;

    if has_databases {
        let value = in_second_database(peer, &["GET", "{b}second"])?;
        let count = in_second_database(peer, &["DBSIZE"])?;
        ensure(value == "1" && count == "1", || format!("database 1 has {count} keys"))?;
    }
    let reference = server(context, &context.redoubt, "reference", &[])?;
    Writer::create(reference.port, &families)?.catch_up(&writer)?;
    Contents::read(reference.port, &families)?.compare(&Contents::read(peer.port, &families)?)?;

    if is_redoubt && !peers::has_command(&mut connect(peer.port)?, "json.set")? {
        redoubt.query(&["JSON.SET", "{c}json", "$", "[1]"])?;
        migrate(context, redoubt, peer, ["7000", "8000"], false).during(|| "JSON".into())?;
        let value = redoubt.query(&["JSON.GET", "{c}json"])?;
        ensure(value == "[1]", || format!("the document is {value} after a failed migration"))?;
    }
    Ok(())
}

fn in_second_database(node: &Node, request: &[&str]) -> Outcome<String> {
    let mut wire = connect(node.port)?;
    wire.ok(&["SELECT", "1"])?;
    Ok(wire.ok(request)?.text())
}

/// Starts a peer that owns all slots, and an empty Redoubt primary with a replica.
fn cluster(context: &CaseContext) -> Outcome<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    let peer = &context.redis;
    let redoubt = &context.redoubt;
    for (program, name) in [(peer, "peer"), (redoubt, "primary"), (redoubt, "replica")] {
        let bus = ports::free(1)?.to_string();
        let timeout = format!("cluster-node-timeout {LIMIT_MS}");
        let bus_port = format!("cluster-port {bus}");
        let settings = ["cluster-enabled yes", "enable-debug-command yes", &timeout, &bus_port];
        let databases = (context.peer == Peer::Valkey9).then_some("cluster-databases 2");
        let settings: Vec<&str> = settings.into_iter().chain(databases).collect();
        let node = server(context, program, name, &settings)?;
        if nodes.is_empty() {
            shards::own_everything(&node)?;
        }
        nodes.push(node);
    }
    shards::join(&nodes)?;
    nodes[2].query(&["CLUSTER", "REPLICATE", &nodes[1].query(&["CLUSTER", "MYID"])?])?;
    shards::agree(&nodes)?;
    if context.peer == Peer::Redis8 {
        // Redis announces its secret in the first heartbeat after it has seen that the receiver supports extensions.
        let id = nodes[0].query(&["CLUSTER", "MYID"])?;
        let pongs = || {
            let text = nodes[1].query(&["CLUSTER", "NODES"]).ok()?;
            Some(text.lines().find(|line| line.starts_with(&id))?.split(' ').nth(5)?.to_owned())
        };
        let before = pongs();
        wait::until("another heartbeat", LIMIT_MS, || (pongs() != before).then_some(()))?;
    }
    Ok(nodes)
}

/// Checks that Redis cannot import slots until the setting allows it, and that other secrets are refused afterwards.
fn allow_internal_auth(context: &CaseContext, redoubt: &Node, redis: &Node) -> Outcome {
    let setting = "cluster-allow-internal-auth";
    let name = redis.query(&["CLUSTER", "MIGRATION", "IMPORT", "0", "5000"])?;
    wait::until("the refusal", LIMIT_MS, || {
        migrations(context, redis).ok()?.into_iter().find(|(_, error)| error.contains(setting))
    })?;
    redis.query(&["CLUSTER", "MIGRATION", "CANCEL", "ID", &name])?;
    redoubt.query(&["CONFIG", "SET", setting, "yes"])?;
    let reply = connect(redoubt.port)?.call(&["AUTH", "internal connection", &"0".repeat(40)])?;
    let is_refused = reply.as_error().is_some_and(|error| error.starts_with("WRONGPASS"));
    ensure(is_refused, || format!("a wrong secret got the reply {reply:?}"))
}

/// Migrates a range of slots with the peer's command, and waits until the source reports the outcome.
fn migrate(
    context: &CaseContext,
    source: &Node,
    target: &Node,
    [first, last]: [&str; 2],
    succeeds: bool,
) -> Outcome {
    let is_redis = context.peer == Peer::Redis8;
    let before = migrations(context, source)?.len();
    if is_redis {
        target.query(&["CLUSTER", "MIGRATION", "IMPORT", first, last])?;
    } else {
        let id = target.query(&["CLUSTER", "MYID"])?;
        source.query(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", &id])?;
    }
    let (state, error) = wait::until("the end of the migration", LIMIT_MS, || {
        let mut all = migrations(context, source).ok()?;
        all.truncate(all.len() - before);
        all.pop().filter(|(state, _)| ["completed", "success", "failed"].contains(&state.as_str()))
    })?;
    if is_redis && state == "failed" {
        // Redis would retry.
        target.query(&["CLUSTER", "MIGRATION", "CANCEL", "ALL"])?;
    }
    ensure((state != "failed") == succeeds, || format!("slots {first}-{last}: {state} {error}"))
}

/// Returns the state and the error of a node's migrations, newest first.
fn migrations(context: &CaseContext, node: &Node) -> Outcome<Vec<(String, String)>> {
    let (request, error): (&[&str], _) = match context.peer {
        Peer::Redis8 => (&["CLUSTER", "MIGRATION", "STATUS", "ALL"], "last_error"),
        _ => (&["CLUSTER", "GETSLOTMIGRATIONS"], "message"),
    };
    let reply = connect(node.port)?.ok(request)?;
    Ok(reply.items().iter().map(|row| (row.field("state"), row.field(error))).collect())
}
