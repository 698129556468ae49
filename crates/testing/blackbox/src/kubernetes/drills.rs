//! Failure and maintenance scenarios. Two clients write throughout: one through the primary's Service and one through
//! Sentinel. No acknowledged write may be lost, and no PVC may be deleted.

use super::cluster::{self, Fault, signal_api_server, signal_pod};
use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::operator;
use super::writer::{Route, Writer};
use harness::failure::{Outcome, ensure};
use harness::wait;
use rustix::process::Signal;
use std::time::Duration;

/// The group of three servers that the scenarios use.
pub const MANIFEST: &str = include_str!("manifests/drill.yaml");
/// The group's resource name for `kubectl`.
const GROUP: &str = "redisfailover/drill";
/// The label selector for all server pods.
pub const SERVERS: &str =
    "app.kubernetes.io/component=redis,redisfailovers.databases.spotahome.com/name=drill";
/// The label selector for the primary's pod.
const PRIMARY: &str = "redisfailovers-role=master";
/// The timeout for the new primary's pod to be labeled.
const LABELLED_MS: u64 = 60_000;

/// Runs `happens` while clients write to a group of three servers. `gaps_ms_max` contains the maximum write gap of the
/// Service client and of the Sentinel client.
fn drill(
    namespace: &Namespace,
    gaps_ms_max: [u64; 2],
    happens: impl FnOnce() -> Outcome,
) -> Outcome {
    namespace.apply(MANIFEST)?;
    namespace.ready(SERVERS, 3, READY_MS)?;
    let claims = claims(namespace)?;
    let routes = [Route::Service("rfrm-drill", 6379), Route::Sentinel("rfs-drill", "mymaster")];
    let writers =
        routes.into_iter().map(|route| Writer::start(&namespace.name, route, Login::default()));
    let writers = writers.collect::<Outcome<Vec<_>>>()?;
    happens()?;
    for writer in &writers {
        writer.await_writes(READY_MS)?;
    }
    for (writer, gap_ms_max) in writers.into_iter().zip(gaps_ms_max) {
        writer.finish(gap_ms_max * namespace.gap_factor)?;
    }
    check_claims(namespace, &claims)
}

/// Checks that all of `claims` still exist.
///
/// # Errors
/// Returns an error if a PVC has been deleted.
pub fn check_claims(namespace: &Namespace, claims: &[String]) -> Outcome {
    let left = self::claims(namespace)?;
    let stays = claims.iter().all(|claim| left.contains(claim));
    ensure(stays, || format!("of {claims:?} only {left:?} are left"))
}

/// Returns the name and UID of each PVC.
///
/// # Errors
/// Returns an error if the API server does not respond.
pub fn claims(namespace: &Namespace) -> Outcome<Vec<String>> {
    let path = "-o=jsonpath={range .items[*]}{.metadata.name}/{.metadata.uid} {end}";
    let found = namespace.kubectl(&["get", "persistentvolumeclaims", path])?;
    Ok(found.split_whitespace().map(ToOwned::to_owned).collect())
}

/// Returns the pod that is labeled as the primary.
///
/// # Errors
/// Returns an error if there is not exactly one such pod.
pub fn primary(namespace: &Namespace) -> Outcome<String> {
    namespace.pod(PRIMARY)
}

/// Waits until a pod other than `old` is the primary and all pods are ready.
fn replaced(namespace: &Namespace, old: &str) -> Outcome {
    wait::until("another primary", LABELLED_MS, || {
        primary(namespace).ok().filter(|new| new != old).map(drop)
    })?;
    namespace.ready(SERVERS, 3, READY_MS)
}

/// Returns a string that changes when the pod is recreated or one of its containers restarts.
fn incarnation(namespace: &Namespace, pod: &str) -> String {
    let path = "{.metadata.uid} {.status.containerStatuses[*].restartCount}";
    namespace.field(&format!("pod/{pod}"), path)
}

/// Kills the primary with `kills` and waits for a primary: either another pod, or the same one if it restarted before a
/// failover.
fn survived(namespace: &Namespace, kills: impl FnOnce(&str) -> Outcome) -> Outcome {
    let old = primary(namespace)?;
    let before = incarnation(namespace, &old);
    kills(&old)?;
    wait::until("a primary", LABELLED_MS, || {
        let now = incarnation(namespace, &primary(namespace).ok()?);
        // The string is empty for a pod that was deleted during the query.
        (!now.is_empty() && now != before).then_some(())
    })?;
    namespace.ready(SERVERS, 3, READY_MS)
}

/// Force-deletes a pod without a grace period.
///
/// # Errors
/// Returns an error if the pod does not exist.
pub fn kill(namespace: &Namespace, pod: &str) -> Outcome {
    namespace.kubectl(&["delete", "pod", pod, "--force", "--grace-period=0"]).map(drop)
}

/// Kills the primary's pod.
///
/// # Errors
/// Returns an error if a write is lost or a write gap is too long.
pub fn killed(namespace: &Namespace) -> Outcome {
    drill(namespace, [2_000; 2], || survived(namespace, |old| kill(namespace, old)))
}

/// Deletes the primary's pod gracefully, as a node drain does.
///
/// # Errors
/// See [`killed`].
pub fn deleted(namespace: &Namespace) -> Outcome {
    drill(namespace, [1_000; 2], || {
        let old = primary(namespace)?;
        namespace.kubectl(&["delete", "pod", &old, "--wait=false"])?;
        replaced(namespace, &old)
    })
}

/// Crashes the primary's node, and restarts it well after the failover.
///
/// # Errors
/// See [`killed`].
pub fn node_lost(namespace: &Namespace) -> Outcome {
    without_node(namespace, Fault::Crash)
}

/// Temporarily partitions the primary's node from the network.
///
/// # Errors
/// See [`killed`].
pub fn node_silent(namespace: &Namespace) -> Outcome {
    without_node(namespace, Fault::Partition)
}

fn without_node(namespace: &Namespace, fault: Fault) -> Outcome {
    drill(namespace, [10_000; 2], || {
        let old = primary(namespace)?;
        let node = namespace.field(&format!("pod/{old}"), "{.spec.nodeName}");
        cluster::with_fault(&[&node], fault, || {
            wait::until("another primary", READY_MS, || {
                primary(namespace).ok().filter(|new| *new != old)
            })?;
            // Wait until the control plane has detected the fault.
            let ready = "{.status.conditions[?(@.type=='Ready')].status}";
            namespace.until(
                "a pod that is not ready",
                READY_MS,
                &format!("pod/{old}"),
                ready,
                |status| status != "True",
            )
        })?;
        namespace.ready(SERVERS, 3, READY_MS)
    })
}

/// Kills the primary while the operator is stopped.
///
/// # Errors
/// See [`killed`].
pub fn without_operator(namespace: &Namespace) -> Outcome {
    drill(namespace, [2_000; 2], || {
        operator::stop()?;
        // The kubelet restarts the container. Without the operator, a deleted pod would not be recreated.
        let survived =
            survived(namespace, |old| signal_pod(&namespace.name, old, "", Signal::KILL));
        operator::restart()?;
        survived
    })
}

/// Suspends the API server and the primary for 1 minute.
///
/// # Errors
/// See [`killed`].
pub fn without_api_server(namespace: &Namespace) -> Outcome {
    silence(namespace, Duration::from_mins(1))
}

/// Suspends the API server and the primary for 10 s.
///
/// # Errors
/// See [`killed`].
pub fn without_api_server_for_a_moment(namespace: &Namespace) -> Outcome {
    silence(namespace, Duration::from_secs(10))
}

fn silence(namespace: &Namespace, span: Duration) -> Outcome {
    // Services can point to the new primary only once the API server has resumed.
    let span_ms = u64::try_from(span.as_millis())?;
    drill(namespace, [span_ms + 10_000, 5_000], || {
        let old = primary(namespace)?;
        signal_api_server(Signal::STOP)?;
        let stopped = signal_pod(&namespace.name, &old, "", Signal::STOP);
        wait::pause(span);
        signal_api_server(Signal::CONT)?;
        stopped?;
        signal_pod(&namespace.name, &old, "", Signal::CONT)?;
        replaced(namespace, &old)
    })
}

/// Suspends the API server for 30 s and kills the primary. The pod restarts as a replica while the Service still points
/// to it, so it must forward the client's writes.
///
/// # Errors
/// See [`killed`].
pub fn forwarded(namespace: &Namespace) -> Outcome {
    drill(namespace, [10_000, 5_000], || {
        let old = primary(namespace)?;
        signal_api_server(Signal::STOP)?;
        let killed = signal_pod(&namespace.name, &old, "", Signal::KILL);
        wait::pause(Duration::from_secs(30));
        signal_api_server(Signal::CONT)?;
        killed?;
        replaced(namespace, &old)
    })
}

/// Suspends the primary's server process. A replica is promoted, and the kubelet restarts the container.
///
/// # Errors
/// See [`killed`].
pub fn hung(namespace: &Namespace) -> Outcome {
    drill(namespace, [10_000; 2], || {
        let old = primary(namespace)?;
        signal_pod(&namespace.name, &old, "/usr/bin/redoubt ", Signal::STOP)?;
        let restarts = "{.status.containerStatuses[0].restartCount}";
        namespace
            .until("a restart", READY_MS, &format!("pod/{old}"), restarts, |count| count == "1")?;
        replaced(namespace, &old)
    })
}

/// Deletes all pods at once.
///
/// # Errors
/// See [`killed`].
pub fn all_deleted(namespace: &Namespace) -> Outcome {
    drill(namespace, [60_000; 2], || {
        namespace.kubectl(&["delete", "pods", "--all", "--force", "--grace-period=0"])?;
        namespace.ready(SERVERS, 3, READY_MS)
    })
}

/// Performs a rolling update to a new image.
///
/// # Errors
/// See [`killed`].
pub fn rolled(namespace: &Namespace) -> Outcome {
    drill(namespace, [1_000; 2], || {
        patch(namespace, r#"{"spec":{"redis":{"image":"redoubt:next"}}}"#)?;
        images(namespace, "redoubt:next", 3)?;
        namespace.ready(SERVERS, 3, READY_MS)
    })
}

/// Rolls out an image that does not start. Only one pod may use it until the change is reverted.
///
/// # Errors
/// See [`killed`].
pub fn rolled_badly(namespace: &Namespace) -> Outcome {
    drill(namespace, [1_000; 2], || {
        patch(namespace, r#"{"spec":{"redis":{"image":"redoubt:broken"}}}"#)?;
        images(namespace, "redoubt:broken", 1)?;
        patch(namespace, r#"{"spec":{"redis":{"image":null}}}"#)?;
        images(namespace, "redoubt:broken", 0)?;
        namespace.ready(SERVERS, 3, READY_MS)
    })
}

/// Applies a merge patch to the group.
///
/// # Errors
/// Returns an error if the API server rejects the request.
pub fn patch(namespace: &Namespace, change: &str) -> Outcome {
    namespace.kubectl(&["patch", GROUP, "--type=merge", "--patch", change]).map(drop)
}

/// Waits until `count` servers use `image`.
fn images(namespace: &Namespace, image: &str, count: usize) -> Outcome {
    wait::until(&format!("{count} pods with {image}"), READY_MS, || {
        (having(namespace, image).ok()? == count).then_some(())
    })
}

/// Returns the number of servers that use `image`.
///
/// # Errors
/// Returns an error if the API server does not respond.
pub fn having(namespace: &Namespace, image: &str) -> Outcome<usize> {
    let path = "-o=jsonpath={.items[*].spec.containers[?(@.name=='redis')].image}";
    let found = namespace.kubectl(&["get", "pods", "--selector", SERVERS, path])?;
    Ok(found.split_whitespace().filter(|found| *found == image).count())
}

/// Changes a setting, which must not restart any pod.
///
/// # Errors
/// See [`killed`].
pub fn set(namespace: &Namespace) -> Outcome {
    drill(namespace, [1_000; 2], || {
        let path = "{.items[*].metadata.uid}";
        let pods = || namespace.field("pods", path);
        let before = pods();
        patch(namespace, r#"{"spec":{"redis":{"customConfig":{"maxmemory":"77mb"}}}}"#)?;
        let host = format!("rfrm-drill.{}.svc.cluster.local", namespace.name);
        wait::until("the new setting", READY_MS, || {
            let got = Login::default().query(&host, &["CONFIG", "GET", "maxmemory"]).ok()?;
            got.contains("80740352").then_some(())
        })?;
        ensure(before == pods(), || "pods were replaced".to_owned())
    })
}

/// Expands the volumes.
///
/// # Errors
/// See [`killed`].
pub fn grown(namespace: &Namespace) -> Outcome {
    drill(namespace, [1_000; 2], || {
        let wanted = r#"{"resources":{"requests":{"storage":"2Gi"}}}"#;
        let claim = format!(r#"{{"persistentVolumeClaim":{{"spec":{wanted}}}}}"#);
        patch(namespace, &format!(r#"{{"spec":{{"redis":{{"storage":{claim}}}}}}}"#))?;
        let path = "{.items[*].status.capacity.storage}";
        namespace.until("larger volumes", READY_MS, "persistentvolumeclaims", path, |sizes| {
            sizes == "2Gi 2Gi 2Gi"
        })
    })
}

/// Scales from 3 servers to 5 and back.
///
/// # Errors
/// See [`killed`].
pub fn scaled(namespace: &Namespace) -> Outcome {
    drill(namespace, [1_000; 2], || {
        for count in [5, 3] {
            patch(namespace, &format!(r#"{{"spec":{{"redis":{{"replicas":{count}}}}}}}"#))?;
            namespace.ready(SERVERS, count, READY_MS)?;
        }
        Ok(())
    })
}
