//! Node maintenance and deleted pods.

use super::cluster::{self, Fault};
use super::login::Login;
use super::namespace::{Namespace, READY_MS, kubectl};
use super::workload::{FAILOVER_MS, SHOP, STORAGE, Workload, await_ready, replace_pod};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::wait;
use harness::wire::ValueExt;
use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

const NODE: &str = "spec.nodeName";
/// The pause between two connections of a client.
const PAUSE: Duration = Duration::from_millis(20);

/// Returns the distinct values of a field of the primaries' pods.
fn primaries(namespace: &Namespace, field: &str) -> Outcome<BTreeSet<String>> {
    let path = format!("-o=jsonpath={{.items[*].{field}}}");
    let found = namespace.kubectl(&["get", "pods", "--selector=redoubt.io/role=primary", &path])?;
    Ok(found.split_whitespace().map(str::to_owned).collect())
}

fn await_spread(namespace: &Namespace, count: usize) -> Outcome {
    wait::until(&format!("primaries on {count} nodes"), READY_MS, || {
        (primaries(namespace, NODE).ok()?.len() == count).then_some(())
    })
}

/// Waits until a replica of each primary has all writes so far. After a partition, TCP resumes a link only with its next
/// retransmission, and the status may be older than that.
fn await_replicas(namespace: &Namespace) -> Outcome {
    for address in primaries(namespace, "status.podIP")? {
        let mut target = None;
        wait::until(&format!("a current replica of {address}"), READY_MS, || {
            let role = Login::default().enter(&address, 6379).ok()?.call(&["ROLE"]).ok()?;
            let [_, offset, replicas] = role.items() else { return None };
            let target = *target.get_or_insert(offset.as_integer()?);
            let acknowledged: i64 =
                replicas.items().first()?.items().last()?.text().parse().ok()?;
            (acknowledged >= target).then_some(())
        })?;
    }
    Ok(())
}

/// A node of the guide's cluster is cordoned for a while. The cluster then survives the loss of either other node.
pub fn spread(namespace: &Namespace) -> Outcome {
    const CLUSTER: &str = "rediscluster/redis-cluster";
    namespace.apply(include_str!("manifests/cluster.yaml"))?;
    await_ready(namespace, CLUSTER)?;
    let workload = Workload::start(namespace, "redis-cluster-leader", Login::default())?;
    await_spread(namespace, 3)?;
    kubectl(&["cordon", "node1"])?;
    let moved = await_spread(namespace, 2);
    kubectl(&["uncordon", "node1"]).and(moved)?;
    for node in ["node2", "node3"] {
        await_spread(namespace, 3)?;
        namespace.condition(CLUSTER, "NodeRedundant", "True")?;
        namespace.condition(CLUSTER, "Progressing", "False")?;
        await_replicas(namespace)?;
        cluster::with_fault(&[node], Fault::Partition, || {
            wait::until("all shards", 2 * FAILOVER_MS, || workload.verify().ok())
        })?;
    }
    await_ready(namespace, CLUSTER)?;
    // Until Kubernetes detects the fault, the Service routes some connections to the lost node.
    workload.finish_within(2 * FAILOVER_MS)
}

/// A node with pods of several shards is drained, although their local volumes prevent them from moving.
pub fn drained(namespace: &Namespace) -> Outcome {
    let workload = Workload::create(namespace, &format!("shards: 3, servers: 2, {STORAGE}"))?;
    let nodes = namespace.field("pods", "{.items[*].spec.nodeName}");
    let node = nodes.split(' ').max_by_key(|node| nodes.matches(node).count()).unwrap_or_default();
    let drained = kubectl(&["drain", node, "--delete-emptydir-data", "--timeout=3m"])
        .and_then(|_| workload.verify());
    kubectl(&["uncordon", node]).and(drained)?;
    namespace.ready("redoubt.io/group=shop", 6, READY_MS)?;
    await_spread(namespace, 3)?;
    workload.finish()
}

/// The primary's pod is deleted three times, and no connection to the Service fails.
pub fn connections(namespace: &Namespace) -> Outcome {
    delete_primaries(namespace, STORAGE, 3)
}

/// The pod of a shard's primary is deleted, and no connection to the Service fails.
pub fn cluster_connections(namespace: &Namespace) -> Outcome {
    delete_primaries(namespace, &format!("shards: 3, servers: 2, {STORAGE}"), 1)
}

fn delete_primaries(namespace: &Namespace, fields: &str, rounds: usize) -> Outcome {
    let workload = Workload::create(namespace, fields)?;
    let delete = |_| {
        let pod = primaries(namespace, "metadata.name")?.pop_first().unwrap_or_default();
        replace_pod(namespace, &pod)?;
        namespace.condition(SHOP, "Progressing", "False")
    };
    let mut count = 0;
    let mut errors = Vec::new();
    thread::scope(|scope| {
        let deleting = scope.spawn(|| (0..rounds).try_for_each(delete));
        while !deleting.is_finished() {
            let reply = Login::default().query(&namespace.host("shop"), &["PING"]);
            let reply = reply.during(|| format!("at {}", base::clock::unix()));
            errors.extend(reply.err().map(|failure| failure.to_string()));
            count += 1;
            wait::pause(PAUSE);
        }
        deleting.join().map_err(|_| Failure::new("the thread that deletes pods panicked"))?
    })?;
    println!("  {count} connections, {} failed", errors.len());
    workload.finish()?;
    ensure(errors.is_empty(), || format!("connections failed: {errors:?}"))
}
