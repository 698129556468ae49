//! Lossless mode. Clients write throughout each scenario, and no acknowledged write may be lost.

use super::cluster::signal_pod;
use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use super::{backups, drills};
use client::lossless::{State, Status};
use harness::failure::{Failure, Outcome, ensure};
use harness::wait;
use harness::wire::ValueExt;
use rustix::process::Signal;

const GROUP: &str = "redoubt/shop";
const PODS: &str = "redoubt.io/group=shop";
const ASYNCHRONOUS: &str = "storage: {size: 1Gi}, password: {enabled: false}";
const LOSSLESS: &str = "lossless: true, storage: {size: 1Gi}, password: {enabled: false}";
const SERVICE: Route = Route::Service("shop", 6379);
const SENTINEL: Route = Route::Sentinel("shop-sentinel", "mymaster");
/// The maximum write gap. It is far below the 30 s for which DNS caches the address of a replaced pod.
const GAP_MS_MAX: u64 = 4_000;

/// Creates a group, and runs `happens` while a client writes through each route.
fn with_writers(
    namespace: &Namespace,
    spec: &str,
    routes: &[Route],
    happens: impl FnOnce() -> Outcome,
) -> Outcome {
    namespace.group("shop", spec)?;
    namespace.condition(GROUP, "Ready", "True")?;
    let start = |route: &Route| Writer::start(&namespace.name, route.clone(), Login::default());
    let writers = routes.iter().map(start).collect::<Outcome<Vec<_>>>()?;
    happens()?;
    writers.into_iter().try_for_each(|writer| {
        writer.await_writes(READY_MS)?;
        writer.finish(GAP_MS_MAX * namespace.gap_factor).map(drop)
    })
}

/// Returns the status of every server, or `None` unless all respond.
fn statuses(namespace: &Namespace) -> Option<Vec<(String, Option<Status>)>> {
    let path = "-o=jsonpath={range .items[*]}{.metadata.name}={.status.podIP} {end}";
    let pods = namespace.kubectl(&["get", "pods", "--selector", PODS, path]).ok()?;
    let status = |pod: &str| {
        let (name, address) = pod.split_once('=').filter(|(_, address)| !address.is_empty())?;
        let info =
            Login::default().enter(address, 6379).ok()?.call(&["INFO", "lossless"]).ok()?.text();
        Some((name.to_owned(), Status::parse(&info)))
    };
    pods.split_whitespace().map(status).collect()
}

/// Waits until there are `shards` primaries, each with `servers` voters in sync, and the operator is idle. Returns the
/// pod of a primary.
fn wait_until_ready(namespace: &Namespace, shards: usize, servers: usize) -> Outcome<String> {
    let mut last = None;
    let primary = wait::until(&format!("{shards} x {servers} voters"), READY_MS, || {
        last = statuses(namespace);
        let all = last.as_ref().filter(|all| all.len() == shards * servers)?;
        let is_complete = |it: &Status| it.problem().is_none() && it.voters.len() == servers;
        let is_primary =
            |status: &Option<Status>| status.as_ref().is_some_and(|it| it.state == State::Primary);
        let primaries: Vec<_> = all.iter().filter(|(_, status)| is_primary(status)).collect();
        let path = "{.status.conditions[?(@.type=='Progressing')].status} {.status.conditions[?(@.type=='Ready')].status}";
        let is_settled = primaries.len() == shards
            && all.iter().all(|(_, status)| status.as_ref().is_some_and(is_complete))
            && namespace.field(GROUP, path) == "False True";
        is_settled.then(|| primaries[0].0.clone())
    });
    let primary = primary.map_err(|failure| Failure::new(format!("{failure}: {last:?}")))?;
    namespace.condition(GROUP, "Lossless", "True")?;
    let labelled =
        namespace.field(&format!("pod/{primary}"), "{.metadata.labels.redoubt\\.io/role}");
    ensure(labelled == "primary", || format!("the primary {primary} is labelled {labelled:?}"))?;
    Ok(primary)
}

/// Deletes a pod with its volume, and waits until the pod has been created again.
fn delete_volume(namespace: &Namespace, pod: &str) -> Outcome {
    let claim = format!("persistentvolumeclaim/data-{pod}");
    let object = format!("pod/{pod}");
    let old = [&claim, &object].map(|object| namespace.field(object, "{.metadata.uid}"));
    namespace.kubectl(&["delete", &claim, "--wait=false"])?;
    drills::kill(namespace, pod)?;
    for (object, old) in [claim, object].iter().zip(old) {
        namespace.until("a replacement", READY_MS, object, "{.metadata.uid}", |uid| {
            !uid.is_empty() && uid != old
        })?;
    }
    Ok(())
}

/// Kills the primary, deletes the next primary's volume, and then suspends a majority.
///
/// # Errors
/// Returns an error if a write is lost, a voter is not replaced, or the group is ready without a quorum.
pub fn failures(namespace: &Namespace) -> Outcome {
    with_writers(namespace, LOSSLESS, &[SERVICE, SENTINEL], || {
        signal_pod(&namespace.name, &wait_until_ready(namespace, 1, 3)?, "", Signal::KILL)?;
        delete_volume(namespace, &wait_until_ready(namespace, 1, 3)?)?;
        wait_until_ready(namespace, 1, 3).map(drop)
    })?;
    let signal = |signal| {
        let mut pods = ["shop-0", "shop-1"].into_iter();
        pods.try_for_each(|pod| signal_pod(&namespace.name, pod, "/usr/bin/redoubt ", signal))
    };
    signal(Signal::STOP)?;
    namespace.condition(GROUP, "Lossless", "False a majority")?;
    namespace.condition(GROUP, "Ready", "False")?;
    wait::until("no ready pod", READY_MS, || {
        let ready =
            namespace.field("pods", "{.items[*].status.conditions[?(@.type=='Ready')].status}");
        (ready == "False False False").then_some(())
    })?;
    signal(Signal::CONT)?;
    wait_until_ready(namespace, 1, 3).map(drop)
}

/// Converts a serving group, updates its image, and converts it back.
///
/// # Errors
/// Returns an error if a write is lost, or the sentinels do not fail over afterwards.
pub fn conversion(namespace: &Namespace) -> Outcome {
    with_writers(namespace, ASYNCHRONOUS, &[SERVICE, SENTINEL], || {
        namespace.patch(GROUP, "spec: {lossless: true}")?;
        wait_until_ready(namespace, 1, 3)?;
        namespace.patch(GROUP, "spec: {image: 'redoubt:next'}")?;
        let images = "{.items[*].spec.containers[0].image}";
        namespace.until("the new image", READY_MS, "pods", images, |all| {
            all.matches("redoubt:next").count() == 3
        })?;
        let primary = wait_until_ready(namespace, 1, 3)?;
        namespace.patch(GROUP, "spec: {lossless: false}")?;
        wait::until("asynchronous replication", READY_MS, || {
            statuses(namespace).filter(|all| all.iter().all(|(_, status)| status.is_none()))
        })?;
        namespace.kubectl(&["delete", "pod", &primary, "--wait=false"])?;
        namespace.until("another primary", READY_MS, GROUP, "{.status.primary}", |new| {
            !new.is_empty() && !new.contains(&primary)
        })?;
        namespace.ready(PODS, 3, READY_MS)
    })
}

/// Scales to 5 servers, back to 3, and to 5 again with the volumes of the removed voters.
///
/// # Errors
/// Returns an error if a write is lost or the voters do not follow.
pub fn scaled(namespace: &Namespace) -> Outcome {
    with_writers(namespace, LOSSLESS, &[SERVICE], || {
        [5, 3, 5].into_iter().try_for_each(|servers| {
            namespace.patch(GROUP, &format!("spec: {{servers: {servers}}}"))?;
            wait_until_ready(namespace, 1, servers).map(drop)
        })
    })
}

/// Deletes the volume of a shard's primary, and adds and removes a shard.
///
/// # Errors
/// Returns an error if a write is lost or a shard has no voters.
pub fn cluster(namespace: &Namespace) -> Outcome {
    // The keys of each route are in another slot.
    let routes =
        ["shop", "shop-master", "shop-replicas"].map(|service| Route::Service(service, 6379));
    with_writers(namespace, &format!("shards: 3, {LOSSLESS}"), &routes, || {
        delete_volume(namespace, &wait_until_ready(namespace, 3, 3)?)?;
        wait_until_ready(namespace, 3, 3)?;
        [4, 3].into_iter().try_for_each(|shards| {
            namespace.patch(GROUP, &format!("spec: {{shards: {shards}}}"))?;
            wait_until_ready(namespace, shards, 3).map(drop)
        })
    })
}

/// Backs up a group across a failover, and restores the backup into a new lossless group.
///
/// # Errors
/// Returns an error if a write is missing.
pub fn restored(namespace: &Namespace) -> Outcome {
    let claim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";
    namespace.object("v1", "PersistentVolumeClaim", "backups", claim)?;
    namespace.group("shop", &format!("backup: {{persistentVolumeClaim: backups}}, {LOSSLESS}"))?;
    let primary = wait_until_ready(namespace, 1, 3)?;
    let writer = Writer::start(&namespace.name, SERVICE, Login::default())?;
    backups::await_backup(namespace)?;
    signal_pod(&namespace.name, &primary, "", Signal::KILL)?;
    writer.await_writes(READY_MS)?;
    let written = writer.written();
    writer.finish(GAP_MS_MAX * namespace.gap_factor)?;
    backups::await_caught_up(namespace)?;
    backups::delete_group(namespace)?;
    namespace.group(
        "again",
        &format!("restore: {{persistentVolumeClaim: backups, path: shop}}, {LOSSLESS}"),
    )?;
    namespace.condition("redoubt/again", "Ready", "True")?;
    // The first server must also start as a voter, with the restored file in its directory.
    signal_pod(&namespace.name, "again-0", "", Signal::KILL)?;
    let restarts = "{.status.containerStatuses[0].restartCount}";
    namespace.until("a restart", READY_MS, "pod/again-0", restarts, |count| count == "1")?;
    namespace.ready("redoubt.io/group=again", 3, READY_MS)?;
    written.verify_at(Route::Service("again", 6379), Login::default(), READY_MS)
}
