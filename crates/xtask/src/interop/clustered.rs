//! Clusters of stock and Redoubt nodes, and client libraries on a cluster whose primary dies, or whose slots move.

use super::Stage;
use crate::drill::writers::Writer;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::node::Node;
use crate::setup::clients::{self, Client};
use crate::shards::{self, LIMIT_MS, SHARDS, SLOTS};
use crate::wire::Reading;
use crate::{run, wait};
use base::clock;
use std::path::Path;

/// Keys written before a primary dies.
pub(super) const KEYS: u16 = 200;
/// Slots that change hands at a time: the first ones.
const MOVED: u32 = 4_096;
/// So many keys each client writes behind a move at least.
const MORE: u32 = 100;
/// What go-redis says when it happens to ask the node that has left: that knows of no cluster, as with stock.
const LEFT: &str = "cluster has no nodes";

/// Primaries of either kind die, and replicas of the other kind take over with the votes of both.
pub fn mixed(stage: &Stage) -> Outcome {
    replaces_each_other(stage, false)
}

/// The same with an encrypted bus.
pub fn mixed_over_tls(stage: &Stage) -> Outcome {
    replaces_each_other(stage, true)
}

fn replaces_each_other(stage: &Stage, is_encrypted: bool) -> Outcome {
    let (ours, stock) = (&stage.ours, &stage.stock);
    let programs = [ours, stock, ours, stock, ours, stock];
    let mut nodes = shards::start(&stage.folder, programs, is_encrypted)?;
    for shard in 0..2 {
        let tag = SLOTS[shard].2;
        let key = |number: u16| format!("{{{tag}}}{number}");
        let mut wire = nodes[shard].wire()?;
        for number in 0..KEYS {
            wire.ok(&["SET", &key(number), &number.to_string()])?;
        }
        let heard = wire.ok(&["WAIT", "1", "5000"])?.text();
        ensure(heard == "1", || format!("the replica of shard {shard} does not follow"))?;
        nodes[shard].kill();
        let successor = &nodes[SHARDS + shard];
        wait::until("a successor that serves", LIMIT_MS, || {
            successor.ask(&["SET", &key(KEYS), "new"]).ok()
        })
        .during(|| format!("shard {shard}"))?;
        for number in 0..KEYS {
            let value = successor.ask(&["GET", &key(number)])?;
            ensure(value == number.to_string(), || format!("{} is lost", key(number)))?;
        }
        nodes[shard].start()?;
        let (old, successor) = (&nodes[shard], &nodes[SHARDS + shard]);
        wait::until("the old primary to follow", LIMIT_MS, || {
            let digest = |node: &Node| node.ask(&["DEBUG", "DIGEST"]).ok();
            let follows = old.info("replication", "master_link_status") == "up";
            (follows && digest(old)? == digest(successor)?).then_some(())
        })
        .during(|| format!("shard {shard}"))?;
    }
    shards::serve_everything(&nodes)
}

/// Client libraries write to the shard whose primary is killed. It has a replica that keeps up: what was acknowledged is
/// there.
pub fn clients(stage: &Stage) -> Outcome {
    let clients = clients::present_for_clusters()?;
    let mut nodes = shards::start(&stage.folder, [&stage.ours; 2 * SHARDS], false)?;
    let labels = clients.iter().map(|one| format!("{{{}}}{}", SLOTS[0].2, one.library()));
    let mut writers = write(&stage.folder, &nodes, &clients, labels)?;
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

/// Clients write to slots that move: to another primary, to a node that joins, and away from it before it leaves. Nobody hears
/// of an error.
pub fn clients_of_moving_slots(stage: &Stage) -> Outcome {
    let clients = clients::present_for_clusters()?;
    let mut nodes = shards::start(&stage.folder, [&stage.ours; 2 * SHARDS], false)?;
    // Each has a slot of its own among those that move.
    let slot = |tag: &u32| nodes[0].ask(&["CLUSTER", "KEYSLOT", &tag.to_string()]);
    let moves =
        |tag: &u32| slot(tag).is_ok_and(|slot| slot.parse().is_ok_and(|at: u32| at < MOVED));
    let tags: Vec<u32> = (0..).filter(moves).take(clients.len()).collect();
    let slots = tags.iter().map(slot).collect::<Outcome<Vec<String>>>()?;
    let labels = tags.iter().map(|tag| format!("{{{tag}}}"));
    let writers = write(&stage.folder, &nodes, &clients, labels)?;
    let port = ports::free(2)?;
    let folder = stage.folder.join("joins");
    nodes.push(Node::server(&stage.ours, &folder, port, &shards::settings(port + 1))?);
    let (first, joining) = (address(&nodes[0]), address(&nodes[2 * SHARDS]));
    reshard(stage, &nodes, [0, 1], &slots)?;
    manage(stage, &["add-node", &joining, &first])?;
    shards::serve_everything(&nodes)?;
    reshard(stage, &nodes, [1, 2 * SHARDS], &slots)?;
    reshard(stage, &nodes, [2 * SHARDS, 2], &slots)?;
    manage(stage, &["del-node", &first, &nodes[2 * SHARDS].ask(&["CLUSTER", "MYID"])?])?;
    write_on(&nodes[2], &slots)?;
    for (library, writer) in writers {
        let report = writer.finish(LIMIT_MS).during(|| library.to_owned())?;
        let (count, gap) = (report.acknowledged, report.longest_gap_ms);
        println!("  {library}: {count} writes, {gap} ms at most between two");
        // Each error is of one kind, which is told with its number.
        let only_asked = report.errors.contains(LEFT) && !report.errors.contains(',');
        let is_fine = report.lost == 0 && (report.tried == count || only_asked);
        ensure(is_fine, || format!("{library}: {report:?}"))?;
    }
    Ok(())
}

/// Has the program's own client do something with a cluster.
fn manage(stage: &Stage, words: &[&str]) -> Outcome {
    let none = || Failure::new("there is no client beside the program");
    let mut command = stage.ours.client().ok_or_else(none)?;
    run::output(command.arg("--cluster").args(words)).map(drop)
}

/// Moves the first slots from one node to another, and waits until clients write there.
fn reshard(stage: &Stage, nodes: &[Node], ends: [usize; 2], slots: &[String]) -> Outcome {
    let [from, to] = ends.map(|at| nodes[at].ask(&["CLUSTER", "MYID"]));
    let (at, count) = (address(&nodes[0]), MOVED.to_string());
    let words = ["reshard", &at, "--cluster-from", &from?, "--cluster-to", &to?];
    manage(stage, &[&words[..], &["--cluster-slots", &count, "--cluster-yes"]].concat())?;
    write_on(&nodes[ends[1]], slots)
}

/// Waits until more keys have come to each of the slots, which `node` has.
fn write_on(node: &Node, slots: &[String]) -> Outcome {
    for slot in slots {
        let count =
            || Ok::<u32, Failure>(node.ask(&["CLUSTER", "COUNTKEYSINSLOT", slot])?.parse()?);
        let before = count()?;
        ensure(before > 0, || format!("the keys of slot {slot} have not come"))?;
        wait::until("more writes", LIMIT_MS, || count().ok().filter(|&keys| keys > before + MORE))
            .during(|| format!("slot {slot}"))?;
    }
    Ok(())
}

/// Has clients write under their labels; each has done so.
fn write(
    folder: &Path,
    nodes: &[Node],
    clients: &[Client],
    labels: impl Iterator<Item = String>,
) -> Outcome<Vec<(&'static str, Writer)>> {
    let addresses = nodes.iter().map(address).collect::<Vec<_>>().join(",");
    let mut writers = Vec::new();
    for (client, label) in clients.iter().zip(labels) {
        let library = client.library();
        let mut command = client.command();
        command.args(["--cluster", &addresses, "--label", &label]);
        writers.push((library, Writer::of(command, &folder.join(format!("{library}.log")))?));
    }
    for (library, writer) in &mut writers {
        writer.ready().during(|| (*library).to_owned())?;
    }
    Ok(writers)
}

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}
