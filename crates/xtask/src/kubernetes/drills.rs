//! What happens to groups in the field, each time with clients that write: one through the service of the primary, one
//! that asks the sentinels. Nothing that they were told is written may be lost, and no claim may go.

use super::cluster::{self, Fault, signal_api_server, signal_pod};
use super::login::Login;
use super::operator;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use crate::failure::{Outcome, ensure};
use crate::wait;
use rustix::process::Signal;
use std::time::Duration;

/// A group of three, which the drills use.
pub const MANIFEST: &str = include_str!("manifests/drill.yaml");
/// The group, as `kubectl` names it.
const GROUP: &str = "redisfailover/drill";
/// Of all pods with data.
pub const SERVERS: &str =
    "app.kubernetes.io/component=redis,redisfailovers.databases.spotahome.com/name=drill";
/// Of the pod that takes writes.
const PRIMARY: &str = "redisfailovers-role=master";
/// How long it may take until the pod of the new primary is labelled as that.
const LABELLED_MS: u64 = 60_000;

/// Clients write to three servers while `happens`. Who uses the service never waits for longer than the first of `gaps_ms_max`,
/// who asks sentinels for longer than the second.
fn drill(space: &Space, gaps_ms_max: [u64; 2], happens: impl FnOnce() -> Outcome) -> Outcome {
    space.apply(MANIFEST)?;
    space.ready(SERVERS, 3, READY_MS)?;
    let claims = claims(space)?;
    let ways = [Way::Service("rfrm-drill", 6379), Way::Sentinel("rfs-drill", "mymaster")];
    let writers = ways.into_iter().map(|way| Writer::start(&space.name, way, Login::default()));
    let writers = writers.collect::<Outcome<Vec<_>>>()?;
    happens()?;
    for writer in &writers {
        writer.goes_on(READY_MS)?;
    }
    for (writer, gap_ms_max) in writers.into_iter().zip(gaps_ms_max) {
        writer.finish(gap_ms_max * space.patience)?;
    }
    are_left(space, &claims)
}

/// Finds all of these claims.
///
/// # Errors
/// When one has gone.
pub fn are_left(space: &Space, claims: &[String]) -> Outcome {
    let left = self::claims(space)?;
    let stays = claims.iter().all(|claim| left.contains(claim));
    ensure(stays, || format!("of {claims:?} only {left:?} are left"))
}

/// The claims with their identities.
///
/// # Errors
/// When the API server does not answer.
pub fn claims(space: &Space) -> Outcome<Vec<String>> {
    let path = "-o=jsonpath={range .items[*]}{.metadata.name}/{.metadata.uid} {end}";
    let found = space.kubectl(&["get", "persistentvolumeclaims", path])?;
    Ok(found.split_whitespace().map(ToOwned::to_owned).collect())
}

/// The pod that takes writes, as the services see it.
///
/// # Errors
/// When there is none, or more than one.
pub fn primary(space: &Space) -> Outcome<String> {
    space.pod(PRIMARY)
}

/// Waits until another pod than `old` takes writes, and all are there.
fn replaced(space: &Space, old: &str) -> Outcome {
    wait::until("another primary", LABELLED_MS, || {
        primary(space).ok().filter(|new| new != old).map(drop)
    })?;
    space.ready(SERVERS, 3, READY_MS)
}

/// Tells a run of a pod's programs from an earlier one.
fn life(space: &Space, pod: &str) -> String {
    let path = "{.metadata.uid} {.status.containerStatuses[*].restartCount}";
    space.field(&format!("pod/{pod}"), path)
}

/// Kills the primary's programs by `kills`, and waits until there is a primary again: another one, or that pod if it came
/// back before anybody was elected.
fn survived(space: &Space, kills: impl FnOnce(&str) -> Outcome) -> Outcome {
    let old = primary(space)?;
    let before = life(space, &old);
    kills(&old)?;
    wait::until("a primary", LABELLED_MS, || {
        let now = life(space, &primary(space).ok()?);
        // A pod that goes while it is looked at has none.
        (!now.is_empty() && now != before).then_some(())
    })?;
    space.ready(SERVERS, 3, READY_MS)
}

/// Kills a pod without a word to anybody.
///
/// # Errors
/// When there is none of that name.
pub fn kill(space: &Space, pod: &str) -> Outcome {
    space.kubectl(&["delete", "pod", pod, "--force", "--grace-period=0"]).map(drop)
}

/// The primary's pod is killed.
///
/// # Errors
/// As all here: when something is lost, or it takes too long.
pub fn killed(space: &Space) -> Outcome {
    drill(space, [2_000; 2], || survived(space, |old| kill(space, old)))
}

/// The primary's pod is deleted, as who drains a node does.
///
/// # Errors
/// See [`killed`].
pub fn deleted(space: &Space) -> Outcome {
    drill(space, [1_000; 2], || {
        let old = primary(space)?;
        space.kubectl(&["delete", "pod", &old, "--wait=false"])?;
        replaced(space, &old)
    })
}

/// The primary's node dies, and comes back when another has long taken over.
///
/// # Errors
/// See [`killed`].
pub fn node_lost(space: &Space) -> Outcome {
    without_node(space, Fault::Crash)
}

/// Nobody hears from the primary's node for a while, though it runs.
///
/// # Errors
/// See [`killed`].
pub fn node_silent(space: &Space) -> Outcome {
    without_node(space, Fault::Partition)
}

fn without_node(space: &Space, fault: Fault) -> Outcome {
    drill(space, [10_000; 2], || {
        let old = primary(space)?;
        let node = space.field(&format!("pod/{old}"), "{.spec.nodeName}");
        cluster::with_fault(&[&node], fault, || {
            wait::until("another primary", READY_MS, || {
                primary(space).ok().filter(|new| *new != old)
            })?;
            // Until the control plane has noticed.
            let ready = "{.status.conditions[?(@.type=='Ready')].status}";
            space.until(
                "a pod that is not ready",
                READY_MS,
                &format!("pod/{old}"),
                ready,
                |status| status != "True",
            )
        })?;
        space.ready(SERVERS, 3, READY_MS)
    })
}

/// The operator is away while the primary is killed.
///
/// # Errors
/// See [`killed`].
pub fn without_operator(space: &Space) -> Outcome {
    drill(space, [2_000; 2], || {
        operator::send_away()?;
        // Its container is started again by its node; nobody else would make it a new pod.
        let survived = survived(space, |old| signal_pod(&space.name, old, "", Signal::KILL));
        operator::bring_back()?;
        survived
    })
}

/// The API server stands still for a minute, and so does the primary.
///
/// # Errors
/// See [`killed`].
pub fn without_api_server(space: &Space) -> Outcome {
    silence(space, Duration::from_mins(1))
}

/// The same for some seconds.
///
/// # Errors
/// See [`killed`].
pub fn without_api_server_for_a_moment(space: &Space) -> Outcome {
    silence(space, Duration::from_secs(10))
}

fn silence(space: &Space, span: Duration) -> Outcome {
    // Services know of the new primary as soon as the API server does.
    let span_ms = u64::try_from(span.as_millis())?;
    drill(space, [span_ms + 10_000, 5_000], || {
        let old = primary(space)?;
        signal_api_server(Signal::STOP)?;
        let stopped = signal_pod(&space.name, &old, "", Signal::STOP);
        wait::pause(span);
        signal_api_server(Signal::CONT)?;
        stopped?;
        signal_pod(&space.name, &old, "", Signal::CONT)?;
        replaced(space, &old)
    })
}

/// The API server stands still for half a minute, and the primary's server is killed. It comes back as a replica, to which the
/// service leads all the while: who uses that goes on there.
///
/// # Errors
/// See [`killed`].
pub fn passed_on(space: &Space) -> Outcome {
    drill(space, [10_000, 5_000], || {
        let old = primary(space)?;
        signal_api_server(Signal::STOP)?;
        let killed = signal_pod(&space.name, &old, "", Signal::KILL);
        wait::pause(Duration::from_secs(30));
        signal_api_server(Signal::CONT)?;
        killed?;
        replaced(space, &old)
    })
}

/// The primary's server hangs. Another one takes over, and the kubelet restarts it.
///
/// # Errors
/// See [`killed`].
pub fn hung(space: &Space) -> Outcome {
    drill(space, [10_000; 2], || {
        let old = primary(space)?;
        signal_pod(&space.name, &old, "/usr/bin/redoubt ", Signal::STOP)?;
        let restarts = "{.status.containerStatuses[0].restartCount}";
        space
            .until("a restart", READY_MS, &format!("pod/{old}"), restarts, |count| count == "1")?;
        replaced(space, &old)
    })
}

/// All pods are deleted at once.
///
/// # Errors
/// See [`killed`].
pub fn all_deleted(space: &Space) -> Outcome {
    drill(space, [60_000; 2], || {
        space.kubectl(&["delete", "pods", "--all", "--force", "--grace-period=0"])?;
        space.ready(SERVERS, 3, READY_MS)
    })
}

/// All pods get another image, one after the other.
///
/// # Errors
/// See [`killed`].
pub fn rolled(space: &Space) -> Outcome {
    drill(space, [1_000; 2], || {
        patch(space, r#"{"spec":{"redis":{"image":"redoubt:next"}}}"#)?;
        images(space, "redoubt:next", 3)?;
        space.ready(SERVERS, 3, READY_MS)
    })
}

/// Another image does not start: one pod has it, until the old one is wanted again.
///
/// # Errors
/// See [`killed`].
pub fn rolled_badly(space: &Space) -> Outcome {
    drill(space, [1_000; 2], || {
        patch(space, r#"{"spec":{"redis":{"image":"redoubt:broken"}}}"#)?;
        images(space, "redoubt:broken", 1)?;
        patch(space, r#"{"spec":{"redis":{"image":null}}}"#)?;
        images(space, "redoubt:broken", 0)?;
        space.ready(SERVERS, 3, READY_MS)
    })
}

/// Changes the manifest.
///
/// # Errors
/// When the API server refuses.
pub fn patch(space: &Space, change: &str) -> Outcome {
    space.kubectl(&["patch", GROUP, "--type=merge", "--patch", change]).map(drop)
}

/// Waits until so many servers have this image.
fn images(space: &Space, image: &str, count: usize) -> Outcome {
    wait::until(&format!("{count} pods with {image}"), READY_MS, || {
        (having(space, image).ok()? == count).then_some(())
    })
}

/// How many servers have this image.
///
/// # Errors
/// When the API server does not answer.
pub fn having(space: &Space, image: &str) -> Outcome<usize> {
    let path = "-o=jsonpath={.items[*].spec.containers[?(@.name=='redis')].image}";
    let found = space.kubectl(&["get", "pods", "--selector", SERVERS, path])?;
    Ok(found.split_whitespace().filter(|found| *found == image).count())
}

/// A setting changes, without a restart.
///
/// # Errors
/// See [`killed`].
pub fn set(space: &Space) -> Outcome {
    drill(space, [1_000; 2], || {
        let path = "{.items[*].metadata.uid}";
        let pods = || space.field("pods", path);
        let before = pods();
        patch(space, r#"{"spec":{"redis":{"customConfig":{"maxmemory":"77mb"}}}}"#)?;
        let host = format!("rfrm-drill.{}.svc.cluster.local", space.name);
        wait::until("the new setting", READY_MS, || {
            let got = Login::default().ask(&host, &["CONFIG", "GET", "maxmemory"]).ok()?;
            got.contains("80740352").then_some(())
        })?;
        ensure(before == pods(), || "pods were replaced".to_owned())
    })
}

/// Volumes grow.
///
/// # Errors
/// See [`killed`].
pub fn grown(space: &Space) -> Outcome {
    drill(space, [1_000; 2], || {
        let wanted = r#"{"resources":{"requests":{"storage":"2Gi"}}}"#;
        let claim = format!(r#"{{"persistentVolumeClaim":{{"spec":{wanted}}}}}"#);
        patch(space, &format!(r#"{{"spec":{{"redis":{{"storage":{claim}}}}}}}"#))?;
        let path = "{.items[*].status.capacity.storage}";
        space.until("larger volumes", READY_MS, "persistentvolumeclaims", path, |sizes| {
            sizes == "2Gi 2Gi 2Gi"
        })
    })
}

/// Three servers become five, and three again.
///
/// # Errors
/// See [`killed`].
pub fn scaled(space: &Space) -> Outcome {
    drill(space, [1_000; 2], || {
        for count in [5, 3] {
            patch(space, &format!(r#"{{"spec":{{"redis":{{"replicas":{count}}}}}}}"#))?;
            space.ready(SERVERS, count, READY_MS)?;
        }
        Ok(())
    })
}
