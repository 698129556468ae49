//! Tests pod IP reuse between two groups in one namespace whose sentinels use the same group name.

use super::login::Login;
use super::namespace::{Namespace, READY_MS};
use super::writer::{Route, Writer};
use super::{cluster, operator};
use harness::failure::{Outcome, ensure};
use harness::wait;
use std::collections::HashMap;
use std::time::Duration;

/// The groups and the Services of their primaries.
const GROUPS: [(&str, &str); 2] = [("one", "rfrm-one"), ("two", "rfrm-two")];
const MANIFEST: &str = include_str!("manifests/neighbour.yaml");
/// The maximum number of attempts to move an address to the other group. The first succeeds 90% of the time.
const TURNS: usize = 5;

/// Deletes all pods of both groups at once, so that they restart on addresses that the other group may have stored.
/// Each group must keep its own servers, sentinels and data.
///
/// # Errors
/// Returns an error if the groups mix or a write is lost.
pub fn swapped(namespace: &Namespace) -> Outcome {
    for (group, _) in GROUPS {
        namespace.apply(&MANIFEST.replace("NAME", group))?;
    }
    ready(namespace)?;
    let start = |(_, service): (_, &'static str)| {
        Writer::start(&namespace.name, Route::Service(service, 6379), Login::default())
    };
    let writers = GROUPS.into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let mut swapped = 0;
    for _ in 0..TURNS {
        let before = pods(namespace)?;
        // Stop the operator, so that the addresses are released before new pods are created.
        operator::stop()?;
        let deleted =
            namespace.kubectl(&["delete", "pods", "--all", "--force", "--grace-period=0"]);
        // The kubelets release the addresses after the API objects are gone.
        let released = wait::until("released addresses", READY_MS, || {
            before.keys().all(|address| Login::default().open(address, 6379).is_err()).then_some(())
        });
        wait::pause(Duration::from_secs(5));
        cluster::reuse_addresses()?;
        operator::restart()?;
        deleted.and(released)?;
        ready(namespace)?;
        let now = pods(namespace)?;
        let has_moved = |(address, group): &(&String, &String)| {
            before.get(*address).is_some_and(|former| former != *group)
        };
        swapped = now.iter().filter(has_moved).count();
        if swapped > 0 {
            break;
        }
    }
    ensure(swapped > 0, || "no address moved to the other group".to_owned())?;
    println!("  {swapped} pods had an address of the other group");
    for writer in &writers {
        writer.await_writes(READY_MS)?;
    }
    for [(group, service), (other, other_service)] in [GROUPS, [GROUPS[1], GROUPS[0]]] {
        apart(namespace, group, other)?;
        let host = format!("{service}.{}.svc.cluster.local", namespace.name);
        let found = Login::default().query(&host, &["KEYS", &format!("*{other_service}*")])?;
        ensure(found == "[]", || format!("{group} has keys of {other}: {found:.200}"))?;
    }
    writers.into_iter().try_for_each(|writer| writer.finish(READY_MS).map(drop))
}

fn ready(namespace: &Namespace) -> Outcome {
    GROUPS.into_iter().try_for_each(|(group, _)| {
        namespace.ready(&format!("redoubt.io/group={group}"), 3, READY_MS)
    })
}

/// Returns the group of each pod address.
fn pods(namespace: &Namespace) -> Outcome<HashMap<String, String>> {
    let path =
        r"-o=jsonpath={range .items[*]}{.status.podIP} {.metadata.labels.redoubt\.io/group} {end}";
    let found = namespace.kubectl(&["get", "pods", path])?;
    let arguments: Vec<String> = found.split_whitespace().map(ToOwned::to_owned).collect();
    let pairs = arguments.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone()));
    Ok(pairs.collect())
}

/// Checks in the logs that no server or sentinel of `group` has discovered a member of `other`.
fn apart(namespace: &Namespace, group: &str, other: &str) -> Outcome {
    let own = format!("rfr-{group}-");
    let foreign = format!("rfr-{other}-");
    let log = namespace.kubectl(&[
        "logs",
        "--tail=-1",
        &format!("--selector=redoubt.io/group={group}"),
    ])?;
    let meeting = log.lines().find(|line| line.contains(&foreign));
    ensure(meeting.is_none(), || format!("{group}: {}", meeting.unwrap_or_default()))?;
    ensure(log.contains(&own), || format!("{group} has not logged any of its members"))
}
