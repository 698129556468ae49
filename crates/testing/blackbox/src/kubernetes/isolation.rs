//! A primary that reaches the API server, but none of the other pods.

use super::cluster::{self, Fault};
use super::health::{self, node_of};
use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::operator;
use super::workload::{OPEN, SHOP, STORAGE, await_ready};
use harness::failure::{Outcome, ensure};
use harness::wait;

const PODS: &str = "redoubt.io/group=shop";
const PRIMARY: &str = "redoubt.io/role=primary";
/// The default of `down-after-milliseconds` on Kubernetes.
const DOWN_AFTER_MS: u64 = 2_000;

/// A new group, seen from its primary.
struct Group {
    primary: String,
    address: String,
    replicas: Vec<String>,
}

impl Group {
    fn create(namespace: &Namespace) -> Outcome<Group> {
        namespace.group("shop", &format!("{OPEN}, {STORAGE}"))?;
        namespace.ready(PODS, 3, READY_MS)?;
        namespace.condition(SHOP, "Progressing", "False")?;
        // The operator must survive the faults of the replicas' nodes.
        let leader = operator::leader_node()?;
        let mut replicas: Vec<String> = (0..3).map(|number| format!("shop-{number}")).collect();
        let at = replicas.iter().position(|pod| node_of(namespace, pod) == leader);
        let primary = replicas.remove(at.unwrap_or(0));
        namespace.kubectl(&["annotate", SHOP, &format!("redoubt.io/promote={primary}")])?;
        let promoted = || namespace.pod(PRIMARY).ok().filter(|pod| *pod == primary);
        wait::until("a switchover", READY_MS, promoted)?;
        namespace.ready(PODS, 3, READY_MS)?;
        let group = Group { address: address(namespace, &primary), primary, replicas };
        wait::until("a lease", READY_MS, || group.lease_ms().filter(|left| *left > 0))?;
        Ok(group)
    }

    /// Returns the rest of the lease that the other sentinels have granted.
    fn lease_ms(&self) -> Option<i64> {
        let mut client = Login::default().enter(&self.address, 6379).ok()?;
        let info = client.call(&["INFO", "replication"]).ok()?;
        client::info::number(&info.as_text()?, "redoubt_lease_ms")
    }

    fn replica_nodes(&self, namespace: &Namespace) -> Vec<String> {
        self.replicas.iter().map(|pod| node_of(namespace, pod)).collect()
    }

    fn write(&self) -> Outcome<String> {
        Login::default().query(&self.address, &["INCR", "writes"])
    }
}

fn address(namespace: &Namespace, pod: &str) -> String {
    namespace.field(&format!("pod/{pod}"), "{.status.podIP}")
}

/// The primary is cut off from the replicas. It must stop accepting writes before they fail over.
pub fn partitioned(namespace: &Namespace) -> Outcome {
    let group = Group::create(namespace)?;
    let peers: Vec<String> = group.replicas.iter().map(|pod| address(namespace, pod)).collect();
    cluster::with_pod_cut_off(&namespace.name, &group.primary, &peers, || {
        let start = base::clock::monotonic();
        let mut accepted_ms = 0;
        wait::until("a write that is not accepted", READY_MS, || {
            let sent_ms = base::clock::monotonic().since(start).0;
            group.write().map(|_| accepted_ms = sent_ms).err()
        })?;
        println!("  the isolated primary accepted writes for {accepted_ms} ms");
        ensure(accepted_ms <= DOWN_AFTER_MS * 3 / 5, || {
            "writes were accepted for too long".into()
        })?;
        let successor = || namespace.pod(PRIMARY).ok().filter(|pod| *pod != group.primary);
        wait::until("another primary", READY_MS, successor).map(drop)
    })?;
    namespace.ready(PODS, 3, READY_MS)
}

/// Both replicas are cut off together with their nodes, and elect a primary. The old one must not resume writes.
pub fn majority_cut_off(namespace: &Namespace) -> Outcome {
    let group = Group::create(namespace)?;
    let nodes = group.replica_nodes(namespace);
    health::with_true_condition(namespace, || {
        cluster::with_fault(&[&nodes[0], &nodes[1]], Fault::CutOff, || {
            wait::until("a write that is not accepted", READY_MS, || group.write().err())?;
            namespace.condition(SHOP, "Progressing", "most pods are on unreachable nodes")?;
            // Each write waits for its timeout.
            let is_fenced = (0..8).all(|_| group.write().is_err());
            ensure(is_fenced, || "the primary has resumed writes".to_owned())
        })?;
        await_ready(namespace, SHOP)
    })
}

/// Both replicas are stopped, and then their nodes fail. The primary accepts writes once nothing can replace it.
pub fn last_server(namespace: &Namespace) -> Outcome {
    let group = Group::create(namespace)?;
    let await_isolation =
        || wait::until("no lease", READY_MS, || group.lease_ms().filter(|left| *left == 0));
    let fenced = format!("redoubt.io/fenced={}", group.replicas.join(","));
    namespace.kubectl(&["annotate", SHOP, &fenced])?;
    await_isolation()?;
    group.write()?;
    namespace.kubectl(&["annotate", SHOP, "redoubt.io/fenced-"])?;
    wait::until("a lease", READY_MS, || group.lease_ms().filter(|left| *left > 0))?;
    namespace.ready(PODS, 3, READY_MS)?;
    let nodes = group.replica_nodes(namespace);
    cluster::with_fault(&[&nodes[0], &nodes[1]], Fault::Crash, || {
        await_isolation()?;
        namespace.condition(SHOP, "Progressing", "most pods are on unreachable nodes")?;
        ensure(group.write().is_err(), || "the primary has resumed writes".to_owned())?;
        let dead = format!("redoubt.io/dead-nodes={}", nodes.join(","));
        namespace.kubectl(&["annotate", SHOP, &dead])?;
        wait::until("writes", READY_MS, || group.write().ok()).map(drop)
    })?;
    namespace.ready(PODS, 3, READY_MS)
}
