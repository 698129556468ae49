//! Tests mixed clusters of Redis and Redoubt nodes, and client libraries during cluster failover and slot migration.

use super::CaseContext;
use crate::drill::writers::Writer;
use base::clock;
use harness::deployment::cluster_settings;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::setup::clients;
use harness::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use harness::wire::ValueExt;
use harness::{run, wait};

/// The number of keys written before a primary is killed.
pub(super) const KEYS: u16 = 200;
/// The number of slots that each migration moves, starting at slot 0.
const MOVED: u32 = 4_096;
/// The minimum number of keys that each client writes after a migration.
const MORE: u32 = 100;
/// The error of go-redis when it queries a removed node, which no longer belongs to a cluster. Redis causes it too.
const LEFT: &str = "cluster has no nodes";

/// Kills a primary of each product, and checks that a replica of the other product is elected with the votes of both.
pub fn mixed(context: &CaseContext) -> Outcome {
    replaces_each_other(context, false)
}

/// Like [`mixed`], with TLS on the cluster bus.
pub fn mixed_over_tls(context: &CaseContext) -> Outcome {
    replaces_each_other(context, true)
}

fn replaces_each_other(context: &CaseContext, is_encrypted: bool) -> Outcome {
    let redoubt = &context.redoubt;
    let redis = &context.redis;
    let programs = [redoubt, redis, redoubt, redis, redoubt, redis];
    let mut nodes = shards::start(&context.directory, programs, is_encrypted)?;
    for shard in 0..2 {
        let tag = SLOTS[shard].2;
        let key = |number: u16| format!("{{{tag}}}{number}");
        let mut wire = nodes[shard].wire()?;
        for number in 0..KEYS {
            wire.ok(&["SET", &key(number), &number.to_string()])?;
        }
        let acks = wire.ok(&["WAIT", "1", "5000"])?.text();
        ensure(acks == "1", || {
            format!("the replica of shard {shard} did not acknowledge the writes")
        })?;
        nodes[shard].kill();
        let successor = &nodes[SHARDS + shard];
        wait::until("the replica to be promoted", LIMIT_MS, || {
            successor.query(&["SET", &key(KEYS), "new"]).ok()
        })
        .during(|| format!("shard {shard}"))?;
        for number in 0..KEYS {
            let value = successor.query(&["GET", &key(number)])?;
            ensure(value == number.to_string(), || format!("{} is lost", key(number)))?;
        }
        nodes[shard].start()?;
        let old = &nodes[shard];
        let successor = &nodes[SHARDS + shard];
        wait::until("the old primary to rejoin as a replica", LIMIT_MS, || {
            let digest = |node: &Node| node.query(&["DEBUG", "DIGEST"]).ok();
            let follows = old.info("replication", "master_link_status") == "up";
            (follows && digest(old)? == digest(successor)?).then_some(())
        })
        .during(|| format!("shard {shard}"))?;
        // The other shards reply CLUSTERDOWN until they have processed the promotion.
        shards::agree(&nodes)?;
    }
    Ok(())
}

/// Kills the primary of the shard that client libraries write to. Its replica is in sync, so no acknowledged write may
/// be lost.
pub fn clients(context: &CaseContext) -> Outcome {
    let clients = clients::present_for_clusters()?;
    let mut nodes = shards::start(&context.directory, [&context.redoubt; 2 * SHARDS], false)?;
    let labels = clients.iter().map(|one| format!("{{{}}}{}", SLOTS[0].2, one.library()));
    let mut writers = Writer::of_cluster(&context.directory, &nodes, &clients, labels)?;
    let killed = clock::unix().0;
    nodes[0].kill();
    for (library, writer) in &mut writers {
        let back = writer.returned(killed, LIMIT_MS).during(|| (*library).to_owned())?;
        println!("  {library} writes again {} ms after the kill", back - killed);
    }
    for (library, writer) in writers {
        let report = writer.finish(LIMIT_MS).during(|| library.to_owned())?;
        let is_fine = report.acknowledged > 0 && report.lost == 0;
        ensure(is_fine, || format!("{library}: {report:?}"))?;
    }
    Ok(())
}

/// Migrates slots while clients write to them: to another primary, to a new node, and away from that node before it is
/// removed. No client may receive an error.
pub fn clients_of_moving_slots(context: &CaseContext) -> Outcome {
    let clients = clients::present_for_clusters()?;
    let mut nodes = shards::start(&context.directory, [&context.redoubt; 2 * SHARDS], false)?;
    // Each client gets its own slot among those that move.
    let slot = |tag: &u32| nodes[0].query(&["CLUSTER", "KEYSLOT", &tag.to_string()]);
    let moves =
        |tag: &u32| slot(tag).is_ok_and(|slot| slot.parse().is_ok_and(|at: u32| at < MOVED));
    let tags: Vec<u32> = (0..).filter(moves).take(clients.len()).collect();
    let slots = tags.iter().map(slot).collect::<Outcome<Vec<String>>>()?;
    let labels = tags.iter().map(|tag| format!("{{{tag}}}"));
    let writers = Writer::of_cluster(&context.directory, &nodes, &clients, labels)?;
    let port = ports::free(2)?;
    let directory = context.directory.join("joins");
    nodes.push(Node::server(&context.redoubt, &directory, port, &cluster_settings(port + 1))?);
    let first = address(&nodes[0]);
    let joining = address(&nodes[2 * SHARDS]);
    reshard(context, &nodes, [0, 1], &slots)?;
    manage(context, &["add-node", &joining, &first])?;
    shards::agree(&nodes)?;
    reshard(context, &nodes, [1, 2 * SHARDS], &slots)?;
    reshard(context, &nodes, [2 * SHARDS, 2], &slots)?;
    manage(context, &["del-node", &first, &nodes[2 * SHARDS].query(&["CLUSTER", "MYID"])?])?;
    write_on(&nodes[2], &slots)?;
    for (library, writer) in writers {
        let report = writer.finish(LIMIT_MS).during(|| library.to_owned())?;
        let count = report.acknowledged;
        let gap = report.longest_gap_ms;
        println!("  {library}: {count} writes, {gap} ms at most between two");
        // The report has one entry with a count for each kind of error.
        let is_excused = report.errors.contains(LEFT) && !report.errors.contains(',');
        let is_fine = report.lost == 0 && (report.tried == count || is_excused);
        ensure(is_fine, || format!("{library}: {report:?}"))?;
    }
    Ok(())
}

/// Runs the `--cluster` subcommand of the program's own CLI.
fn manage(context: &CaseContext, arguments: &[&str]) -> Outcome {
    let none = || Failure::new("cannot find redis-cli next to the server binary");
    let mut command = context.redoubt.client().ok_or_else(none)?;
    run::output(command.arg("--cluster").args(arguments)).map(drop)
}

/// Migrates the first slots from one node to another, and waits until clients write to the target.
fn reshard(context: &CaseContext, nodes: &[Node], ends: [usize; 2], slots: &[String]) -> Outcome {
    let [from, to] = ends.map(|at| nodes[at].query(&["CLUSTER", "MYID"]));
    let at = address(&nodes[0]);
    let count = MOVED.to_string();
    let arguments = ["reshard", &at, "--cluster-from", &from?, "--cluster-to", &to?];
    manage(context, &[&arguments[..], &["--cluster-slots", &count, "--cluster-yes"]].concat())?;
    write_on(&nodes[ends[1]], slots)
}

/// Waits until each of `slots`, which `node` owns, has received more keys.
fn write_on(node: &Node, slots: &[String]) -> Outcome {
    for slot in slots {
        let count =
            || Ok::<u32, Failure>(node.query(&["CLUSTER", "COUNTKEYSINSLOT", slot])?.parse()?);
        let before = count()?;
        ensure(before > 0, || format!("the keys of slot {slot} were not migrated"))?;
        wait::until("more writes", LIMIT_MS, || count().ok().filter(|&keys| keys > before + MORE))
            .during(|| format!("slot {slot}"))?;
    }
    Ok(())
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}
