//! Tests MIGRATE between Redoubt and Redis in both directions, with every data type, and its propagation to replicas.

use super::CaseContext;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};

/// Commands that create a key of every type. The last key has an expiry time.
const KEYS: [&[&str]; 7] = [
    &["SET", "string", "a value"],
    &["RPUSH", "list", "a", "b", "3"],
    &["SADD", "set", "x", "y"],
    &["HSET", "hash", "f", "v"],
    &["ZADD", "zset", "1", "a", "2.5", "b"],
    &["XADD", "stream", "1-1", "f", "v"],
    &["SET", "expires", "soon", "EX", "1000"],
];

/// Migrates keys from Redoubt to Redis.
pub fn to_redis(context: &CaseContext) -> Outcome {
    moves(context, &context.redoubt, &context.redis)
}

/// Migrates keys from Redis to Redoubt.
pub fn from_redis(context: &CaseContext) -> Outcome {
    moves(context, &context.redis, &context.redoubt)
}

fn server(
    context: &CaseContext,
    program: &Program,
    name: &str,
    settings: &[&str],
) -> Outcome<Node> {
    let settings: Vec<String> = settings.iter().map(|&line| line.to_owned()).collect();
    Node::server(program, &context.directory.join(name), ports::free(1)?, &settings)
}

fn digest(wire: &mut Wire) -> Outcome<String> {
    let digests: Outcome<Vec<_>> = KEYS
        .iter()
        .map(|arguments| Ok(wire.ok(&["DEBUG", "DIGEST-VALUE", arguments[1]])?.items()[0].text()))
        .collect();
    Ok(digests?.join(" "))
}

fn moves(context: &CaseContext, from: &Program, to: &Program) -> Outcome {
    let debug = "enable-debug-command yes";
    let from = server(context, from, "from", &[debug])?;
    let replica = server(context, &context.redis, "replica", &[])?;
    replica.follow(from.port)?;
    let to = server(context, to, "to", &[debug, "requirepass secret"])?;
    let mut here = from.wire()?;
    let mut there = to.wire()?;
    for arguments in KEYS {
        here.ok(arguments)?;
    }
    let before = digest(&mut here)?;
    let port = to.port.to_string();
    let names: Vec<&str> = KEYS.iter().map(|arguments| arguments[1]).collect();
    let head = ["MIGRATE", "127.0.0.1", &port, "", "1", "5000"];
    let mut check = |options: &[&str], expected: &str| {
        let arguments = [&head[..], options, &["KEYS"], &names].concat();
        let reply = shown(&here.call(&arguments)?);
        ensure(reply.contains(expected), || format!("{options:?} returned {reply}"))
    };
    check(&[], "NOAUTH")?;
    check(&["AUTH", "wrong"], "WRONGPASS")?;
    check(&["COPY", "AUTH", "secret"], "OK")?;
    check(&["AUTH2", "default", "secret"], "BUSYKEY")?;
    check(&["REPLACE", "AUTH", "secret"], "OK")?;
    check(&["AUTH", "secret"], "NOKEY")?;
    there.ok(&["SELECT", "1"])?;
    let after = digest(&mut there)?;
    ensure(before == after, || format!("{before} became {after}"))?;
    let left = there.ok(&["TTL", "expires"])?.as_integer().unwrap_or(0);
    ensure((900..=1000).contains(&left), || format!("{left} seconds are left"))?;
    let size = here.ok(&["DBSIZE"])?.text();
    ensure(size == "0", || format!("{size} keys remain on the source"))?;
    wait::until("a replica without the keys", 10_000, || {
        (replica.query(&["DBSIZE"]).ok()? == "0").then_some(())
    })
}
