//! Groups whose servers are healthy, while their pods, kubelets or nodes are not.
//!
//! Clients open a new connection for each write, so they depend on the Service. `PrimaryAvailable` must say whether they
//! succeed.

use super::cluster::{self, Fault, signal_pod};
use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::workload::{
    FAILOVER_MS, OPEN, SHOP, STORAGE, Workload, await_no_pods, await_ready, replace_pod,
};
use super::{drills, operator};
use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use harness::wire::ValueExt;
use rustix::process::Signal;
use std::thread;

const PRIMARY: &str = "redoubt.io/role=primary";
const READY: &str = "{.status.conditions[?(@.type=='Ready')].status}";
/// Longer than the operator waits for a pod that cannot start.
const STUCK_MS: u64 = 70_000;
/// How long the CPUs are saturated.
const SATURATION_MS: u64 = 60_000;
/// The security context that the namespace requires.
const CONFINED: &str =
    "securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";

/// Creates the group `shop`, and starts a client that reconnects.
pub fn create<'a>(namespace: &'a Namespace, fields: &str) -> Outcome<Workload<'a>> {
    namespace.group("shop", &format!("{fields}, {OPEN}"))?;
    await_ready(namespace, SHOP)?;
    Workload::start(namespace, "shop", Login { reconnects: true, ..Login::default() })
}

/// Runs `body`, and checks that `PrimaryAvailable` is never wrong for longer than a failover takes.
pub fn with_true_condition(
    namespace: &Namespace,
    body: impl FnOnce() -> Outcome + Send,
) -> Outcome {
    let path = "{.status.conditions[?(@.type=='PrimaryAvailable')].status}";
    let mut wrong_since = None;
    let mut longest_ms = 0;
    thread::scope(|scope| {
        let running = scope.spawn(body);
        while !running.is_finished() {
            let is_reported = namespace.field(SHOP, path) == "True";
            let reply = Login::default().query(&namespace.host("shop"), &["INCR", "probes"]);
            if is_reported == reply.is_ok() {
                wrong_since = None;
            } else {
                let now = clock::monotonic();
                longest_ms = longest_ms.max(now.since(*wrong_since.get_or_insert(now)).0);
            }
        }
        running.join().map_err(|_| Failure::new("the scenario panicked"))?
    })?;
    let text = format!("PrimaryAvailable was wrong for {longest_ms} ms");
    println!("  {}: {text}", namespace.name);
    ensure(longest_ms <= FAILOVER_MS * namespace.gap_factor, || text)
}

/// Returns the node of a pod.
pub fn node_of(namespace: &Namespace, pod: &str) -> String {
    namespace.field(&format!("pod/{pod}"), "{.spec.nodeName}")
}

fn await_successor(namespace: &Namespace, old: &str) -> Outcome {
    let successor = || namespace.pod(PRIMARY).ok().filter(|pod| pod != old);
    wait::until("another primary", READY_MS, successor).map(drop)
}

fn replication_id(namespace: &Namespace, pod: &str) -> Outcome<String> {
    let address = namespace.field(&format!("pod/{pod}"), "{.status.podIP}");
    let info = Login::default().enter(&address, 6379)?.call(&["INFO", "replication"])?.text();
    let id = client::info::field(&info, "master_replid").map(str::to_owned);
    id.ok_or_else(|| Failure::new("INFO has no replication ID"))
}

/// Checks for `duration_ms` that `pod` retains the replication ID `id`, which a failover or a restart would change.
fn expect_no_failover(namespace: &Namespace, pod: &str, id: &str, duration_ms: u64) -> Outcome {
    let start = clock::monotonic();
    while clock::monotonic().since(start).0 < duration_ms {
        // Each query of Kubernetes pauses first.
        ensure(replication_id(namespace, pod)? == id, || "the group has failed over".to_owned())?;
    }
    Ok(())
}

/// Returns the field that adds a sidecar with a shell script and further variables.
fn sidecar(script: &str, variables: &str) -> String {
    let field = |name: &str, path: &str| {
        format!("{{name: {name}, valueFrom: {{fieldRef: {{fieldPath: metadata.{path}}}}}}}")
    };
    let identity = [field("POD_NAME", "name"), field("POD_NAMESPACE", "namespace")].join(", ");
    format!(
        "podTemplate: {{spec: {{containers: [{{name: side, image: 'pause:1', {CONFINED}, \
         command: [sh, -c, '{script}'], env: [{identity}, {variables}]}}]}}}}"
    )
}

/// The kubelet of the primary's node hangs.
pub fn hung_kubelet(namespace: &Namespace) -> Outcome {
    hang_kubelet(namespace, STORAGE)
}

/// The same in lossless mode.
pub fn hung_kubelet_lossless(namespace: &Namespace) -> Outcome {
    hang_kubelet(namespace, &format!("lossless: true, {STORAGE}"))
}

fn hang_kubelet(namespace: &Namespace, fields: &str) -> Outcome {
    let workload = create(namespace, fields)?;
    let old = namespace.pod(PRIMARY)?;
    with_true_condition(namespace, || {
        cluster::with_fault(&[&node_of(namespace, &old)], Fault::HungKubelet, || {
            await_successor(namespace, &old)?;
            workload.verify()
        })?;
        await_ready(namespace, SHOP)
    })?;
    workload.finish_within(FAILOVER_MS)
}

/// A sidecar of the primary crashes until the kubelet delays its restarts.
pub fn crashing_sidecar(namespace: &Namespace) -> Outcome {
    let workload = create(namespace, &format!("{STORAGE}, {}", sidecar("sleep 9999; exit 1", "")))?;
    let old = namespace.pod(PRIMARY)?;
    with_true_condition(namespace, || {
        for _ in 0..4 {
            let kill = || signal_pod(&namespace.name, &old, "sleep", Signal::KILL).ok();
            wait::until("the sidecar", READY_MS, kill)?;
            namespace
                .until("a crash", READY_MS, &format!("pod/{old}"), READY, |is| is != "True")?;
        }
        await_successor(namespace, &old)
    })?;
    workload.finish_within(FAILOVER_MS)
}

/// A sidecar cannot start in any pod of a group without storage, until the manifest is corrected.
pub fn corrected_sidecar(namespace: &Namespace) -> Outcome {
    let fields = |key: &str| {
        let source = format!("configMapKeyRef: {{name: options, key: {key}}}");
        sidecar("sleep 9999; exit 1", &format!("{{name: OPTION, valueFrom: {{{source}}}}}"))
    };
    namespace.object("v1", "ConfigMap", "options", "data: {old: a}")?;
    let workload = create(namespace, &fields("old"))?;
    namespace.object("v1", "ConfigMap", "options", "data: {new: a}")?;
    with_true_condition(namespace, || {
        for pod in ["shop-0", "shop-1", "shop-2"] {
            // The kubelet may still have the earlier ConfigMap.
            wait::until("a sidecar that cannot start", READY_MS, || {
                let path = "{.status.containerStatuses[*].state.waiting.reason}";
                let _ = signal_pod(&namespace.name, pod, "sleep", Signal::KILL);
                namespace.field(&format!("pod/{pod}"), path).contains("ConfigError").then_some(())
            })?;
        }
        let primary = namespace.pod(PRIMARY)?;
        expect_no_failover(namespace, &primary, &replication_id(namespace, &primary)?, STUCK_MS)?;
        namespace.group("shop", &format!("{}, {OPEN}", fields("new")))?;
        await_ready(namespace, SHOP)
    })?;
    workload.finish_within(READY_MS)
}

/// The node of the primary fails, in a group with default settings.
pub fn node_lost(namespace: &Namespace) -> Outcome {
    let workload = create(namespace, STORAGE)?;
    let old = namespace.pod(PRIMARY)?;
    with_true_condition(namespace, || {
        cluster::with_fault(&[&node_of(namespace, &old)], Fault::Crash, || {
            await_successor(namespace, &old)?;
            namespace.condition(SHOP, "NodeRedundant", "False")
        })?;
        await_ready(namespace, SHOP)
    })?;
    workload.finish_within(FAILOVER_MS)
}

/// Sidecars saturate all CPUs for a minute, which must not cause a failover.
pub fn saturated(namespace: &Namespace) -> Outcome {
    let script = "sleep 9999; for n in 1 2 3 4 5 6 7 8; do yes >/dev/null & done; wait";
    let workload = create(namespace, &format!("{STORAGE}, {}", sidecar(script, "")))?;
    let primary = namespace.pod(PRIMARY)?;
    let before = replication_id(namespace, &primary)?;
    for pod in ["shop-0", "shop-1", "shop-2"] {
        signal_pod(&namespace.name, pod, "sleep", Signal::KILL)?;
    }
    expect_no_failover(namespace, &primary, &before, SATURATION_MS)?;
    workload.finish()
}

/// A node of a cluster fails. Its pods leave the Service long before Kubernetes detects that.
pub fn cluster_node_lost(namespace: &Namespace) -> Outcome {
    let workload = create(namespace, &format!("shards: 3, servers: 2, {STORAGE}"))?;
    namespace.condition(SHOP, "NodeRedundant", "True")?;
    let path = "-o=jsonpath={.items[0].spec.nodeName}";
    let node = namespace.kubectl(&["get", "pods", "--selector", PRIMARY, path])?;
    cluster::with_fault(&[&node], Fault::Crash, || {
        let mut successes = 0;
        wait::until("30 successful connections in a row", 2 * FAILOVER_MS, || {
            let reply = Login::default().query(&namespace.host("shop"), &["PING"]);
            successes = if reply.is_ok() { successes + 1 } else { 0 };
            (successes == 30).then_some(())
        })?;
        workload.verify()
    })?;
    await_ready(namespace, SHOP)?;
    workload.finish_within(FAILOVER_MS)
}

/// Two of three primaries of a cluster without storage disappear at once, so no election is possible.
pub fn primaries_lost(namespace: &Namespace) -> Outcome {
    let workload = create(namespace, "shards: 3, servers: 2")?;
    let path = "-o=jsonpath={.items[0:2].metadata.name}";
    let pods = namespace.kubectl(&["get", "pods", "--selector", PRIMARY, path])?;
    // Otherwise the operator would create their replacements before the processes are killed.
    operator::stop()?;
    let signal_all =
        |signal| pods.split(' ').try_for_each(|pod| signal_pod(&namespace.name, pod, "", signal));
    let lost = signal_all(Signal::STOP)
        .and_then(|()| pods.split(' ').try_for_each(|pod| drills::kill(namespace, pod)));
    // The kubelet may have killed them already.
    let _ = signal_all(Signal::KILL);
    operator::restart().and(lost)?;
    wait::until("all shards", READY_MS, || workload.verify().ok())?;
    await_ready(namespace, SHOP)?;
    workload.finish_within(READY_MS)
}

/// A cluster without storage or replicas loses two shards, and serves their slots again without their keys.
pub fn shards_lost(namespace: &Namespace) -> Outcome {
    namespace.group("shop", &format!("shards: 3, servers: 1, {OPEN}"))?;
    await_ready(namespace, SHOP)?;
    namespace.kubectl(&["delete", "pods", "shop-1-0", "shop-2-0", "--wait=false"])?;
    namespace.condition(SHOP, "Ready", "False")?;
    namespace.condition(SHOP, "Ready", "True")?;
    Workload::start(namespace, "shop", Login::default())?.finish()
}

/// All pods of a cluster get new addresses at once.
pub fn cluster_deleted(namespace: &Namespace) -> Outcome {
    let workload = create(namespace, &format!("shards: 3, servers: 1, {STORAGE}"))?;
    namespace.kubectl(&["delete", "pods", "--all", "--wait=false"])?;
    namespace.condition(SHOP, "Ready", "False")?;
    namespace.condition(SHOP, "Ready", "True")?;
    workload.finish_within(6 * FAILOVER_MS)
}

/// The resource is deleted without its objects, and applied again.
pub fn orphaned(namespace: &Namespace) -> Outcome {
    let workload = create(namespace, STORAGE)?;
    let uids = || namespace.field("pods", "{.items[*].metadata.uid}");
    let before = uids();
    namespace.kubectl(&["delete", SHOP, "--cascade=orphan"])?;
    namespace.group("shop", &format!("{STORAGE}, {OPEN}"))?;
    await_ready(namespace, SHOP)?;
    ensure(uids() == before, || "pods were replaced".to_owned())?;
    replace_pod(namespace, &namespace.pod(PRIMARY)?)?;
    await_ready(namespace, SHOP)?;
    workload.finish()?;
    namespace.kubectl(&["delete", SHOP])?;
    await_no_pods(namespace)
}
