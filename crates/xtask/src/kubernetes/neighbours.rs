//! Two groups in one namespace, whose sentinels call their primaries the same, get each other's addresses.

use super::login::Login;
use super::space::{READY_MS, Space};
use super::writer::{Way, Writer};
use super::{cluster, operator};
use crate::failure::{Outcome, ensure};
use crate::wait;
use std::collections::HashMap;
use std::time::Duration;

/// The groups, with the services that lead to their primaries.
const GROUPS: [(&str, &str); 2] = [("one", "rfrm-one"), ("two", "rfrm-two")];
const MANIFEST: &str = include_str!("manifests/neighbour.yaml");
/// How often they are deleted until an address has gone to the other group; nine times in ten once is enough.
const TURNS: usize = 5;

/// All pods of both are deleted at once, and come back to addresses that the others may remember. Each group has its own
/// servers, sentinels and data all the while.
///
/// # Errors
/// When the groups meet, or something is lost.
pub fn swapped(space: &Space) -> Outcome {
    for (group, _) in GROUPS {
        space.apply(&MANIFEST.replace("NAME", group))?;
    }
    ready(space)?;
    let start = |(_, service): (_, &'static str)| {
        Writer::start(&space.name, Way::Service(service, 6379), Login::default())
    };
    let writers = GROUPS.into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let mut swapped = 0;
    for _ in 0..TURNS {
        let before = pods(space)?;
        // Addresses are free before anybody asks for one.
        operator::send_away()?;
        let deleted = space.kubectl(&["delete", "pods", "--all", "--force", "--grace-period=0"]);
        // The kubelets release the addresses after the API objects are gone.
        let released = wait::until("released addresses", READY_MS, || {
            before.keys().all(|address| Login::default().open(address, 6379).is_err()).then_some(())
        });
        wait::pause(Duration::from_secs(5));
        cluster::reuse_addresses()?;
        operator::bring_back()?;
        deleted.and(released)?;
        ready(space)?;
        let now = pods(space)?;
        let has_moved = |(address, group): &(&String, &String)| {
            before.get(*address).is_some_and(|former| former != *group)
        };
        swapped = now.iter().filter(has_moved).count();
        if swapped > 0 {
            break;
        }
    }
    ensure(swapped > 0, || "each group had its own addresses each time".to_owned())?;
    println!("  {swapped} pods had an address of the other group");
    for writer in &writers {
        writer.goes_on(READY_MS)?;
    }
    for [(group, service), (other, stranger)] in [GROUPS, [GROUPS[1], GROUPS[0]]] {
        apart(space, group, other)?;
        let host = format!("{service}.{}.svc.cluster.local", space.name);
        let found = Login::default().ask(&host, &["KEYS", &format!("*{stranger}*")])?;
        ensure(found == "[]", || format!("{group} has keys of {other}: {found:.200}"))?;
    }
    writers.into_iter().try_for_each(|writer| writer.finish(READY_MS).map(drop))
}

fn ready(space: &Space) -> Outcome {
    GROUPS
        .into_iter()
        .try_for_each(|(group, _)| space.ready(&format!("redoubt.io/group={group}"), 3, READY_MS))
}

/// The group of each address.
fn pods(space: &Space) -> Outcome<HashMap<String, String>> {
    let path =
        r"-o=jsonpath={range .items[*]}{.status.podIP} {.metadata.labels.redoubt\.io/group} {end}";
    let found = space.kubectl(&["get", "pods", path])?;
    let words: Vec<String> = found.split_whitespace().map(ToOwned::to_owned).collect();
    let pairs = words.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone()));
    Ok(pairs.collect())
}

/// No server and no sentinel of `group` has ever known one of `other`: they log whom they meet.
fn apart(space: &Space, group: &str, other: &str) -> Outcome {
    let (own, foreign) = (format!("rfr-{group}-"), format!("rfr-{other}-"));
    let log =
        space.kubectl(&["logs", "--tail=-1", &format!("--selector=redoubt.io/group={group}")])?;
    let meeting = log.lines().find(|line| line.contains(&foreign));
    ensure(meeting.is_none(), || format!("{group}: {}", meeting.unwrap_or_default()))?;
    ensure(log.contains(&own), || format!("{group} has not logged any of its members"))
}
