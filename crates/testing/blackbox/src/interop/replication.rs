//! Tests PSYNC with Redis as primary or replica, under load and over an unreliable link.

use super::CaseContext;
use super::compare;
use super::load;
use base::random::Random;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::proxy::Proxy;
use harness::wait;
use harness::writer::Writer;

/// The number of batches that the load must complete before and after an event.
const BATCHES: u64 = 150;
/// The timeout for those batches.
const LOAD_MS: u64 = 30_000;
/// The delay of each chunk on a slow link.
const SLOW_MS: u64 = 5;
/// The number of batches written while the link is down.
const MISSED: u32 = 40;

/// A Redis replica replicates from a Redoubt primary.
pub fn redis_replica(context: &CaseContext) -> Outcome {
    under_load(context, &context.redoubt, &context.redis)
}

/// A Redoubt replica replicates from a Redis primary.
pub fn redis_primary(context: &CaseContext) -> Outcome {
    under_load(context, &context.redis, &context.redoubt)
}

/// A Redoubt replica replicates from a Redoubt primary.
pub fn redoubt_only(context: &CaseContext) -> Outcome {
    under_load(context, &context.redoubt, &context.redoubt)
}

fn server(context: &CaseContext, program: &Program, name: &str) -> Outcome<Node> {
    Node::server(program, &context.directory.join(name), ports::free(1)?, &[])
}

/// Attaches a replica while the primary receives writes, so that the data changes during the full sync.
fn under_load(context: &CaseContext, primary: &Program, replica: &Program) -> Outcome {
    let primary = server(context, primary, "primary")?;
    let replica = server(context, replica, "replica")?;
    let load = load::start(primary.wire()?, 1);
    progress(&load)?;
    replica.follow(primary.port)?;
    progress(&load)?;
    load.stop()?;
    compare::after_catch_up(&primary, &replica)?;
    refuses_writes(&replica)
}

/// Checks that the primary keeps serving and no write is lost during a full sync over a slow link.
pub fn slow_link(context: &CaseContext) -> Outcome {
    let primary = server(context, &context.redoubt, "primary")?;
    let replica = server(context, &context.redoubt, "replica")?;
    let proxy = Proxy::start(primary.port)?;
    let load = load::start(primary.wire()?, 5);
    progress(&load)?;
    proxy.delay(SLOW_MS);
    replica.query(&["REPLICAOF", "127.0.0.1", &proxy.port.to_string()])?;
    progress(&load)?;
    replica.linked()?;
    load.stop()?;
    proxy.delay(0);
    compare::after_catch_up(&primary, &replica)
}

/// Waits until the load has done another [`BATCHES`].
pub(super) fn progress(load: &Writer) -> Outcome {
    load.await_writes(BATCHES, LOAD_MS)
}

fn refuses_writes(replica: &Node) -> Outcome {
    let reply = replica.wire()?.call(&["SET", "a", "b"])?;
    let text = reply.as_error().unwrap_or_default().into_owned();
    ensure(text == "READONLY You can't write against a read only replica.", || {
        format!("a replica replied to a write with `{text}`")
    })
}

/// Replicates from Redis through Redoubt to Redis. Redoubt must forward the stream byte for byte.
pub fn chain(context: &CaseContext) -> Outcome {
    let top = server(context, &context.redis, "top")?;
    let middle = server(context, &context.redoubt, "middle")?;
    let bottom = server(context, &context.redis, "bottom")?;
    let load = load::start(top.wire()?, 2);
    middle.follow(top.port)?;
    bottom.follow(middle.port)?;
    progress(&load)?;
    load.stop()?;
    compare::after_catch_up(&top, &middle)?;
    compare::after_catch_up(&middle, &bottom)
}

/// Interrupts the link between two Redoubt servers.
pub fn partial_resync(context: &CaseContext) -> Outcome {
    over_a_cut_link(context, &context.redoubt, &context.redoubt)
}

/// Interrupts the link between a Redoubt primary and a Redis replica.
pub fn partial_resync_redis_replica(context: &CaseContext) -> Outcome {
    over_a_cut_link(context, &context.redoubt, &context.redis)
}

/// Interrupts the link between a Redis primary and a Redoubt replica.
pub fn partial_resync_redis_primary(context: &CaseContext) -> Outcome {
    over_a_cut_link(context, &context.redis, &context.redoubt)
}

/// Checks that the missed writes come from the backlog, that a partial resync is counted, and that no second full sync
/// occurs.
fn over_a_cut_link(context: &CaseContext, primary: &Program, replica: &Program) -> Outcome {
    let backlog = ["repl-backlog-size 64mb".to_owned()];
    let directory = context.directory.join("primary");
    let primary = Node::server(primary, &directory, ports::free(1)?, &backlog)?;
    let replica = server(context, replica, "replica")?;
    let proxy = Proxy::start(primary.port)?;
    let mut random = Random::from_seed(3);
    let mut wire = primary.wire()?;
    load::write(&mut wire, &mut random)?;
    replica.follow(proxy.port)?;
    compare::after_catch_up(&primary, &replica)?;
    let counts = || (count(&primary, "sync_full"), count(&primary, "sync_partial_ok"));
    let (full, partial) = counts();
    proxy.cut(true);
    wait::until("the loss of the link", 20_000, || {
        (replica.info("replication", "master_link_status") == "down").then_some(())
    })?;
    for _ in 0..MISSED {
        load::write(&mut wire, &mut random)?;
    }
    proxy.cut(false);
    replica.linked()?;
    compare::after_catch_up(&primary, &replica)?;
    let now = counts();
    ensure(now.0 == full, || format!("sync_full went from {full} to {}", now.0))?;
    ensure(now.1 > partial, || format!("sync_partial_ok stayed {partial}"))
}

fn count(node: &Node, name: &str) -> u64 {
    node.info("stats", name).parse().unwrap_or(0)
}
