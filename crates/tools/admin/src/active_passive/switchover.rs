//! A planned exchange of the active and the passive region.
//!
//! The active region becomes passive first, which ends its replication streams. When the other region has reached
//! their ends, it is promoted. An interruption in between leaves both regions read-only, and a second run continues.
//!
//! A region is promoted only if the old one names it as its source. Only an active region accepts a new source, so at
//! most one of several switchovers succeeds.

use super::operations::await_sync;
use super::survey::{ActivePassiveRegion, Endpoint, Server};
use base::{Millis, clock};
use std::thread;
use std::time::Duration;

/// The interval between queries while writes are rejected.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The interval between queries before that.
const READINESS_INTERVAL: Duration = Duration::from_millis(50);

/// Makes `passive` the active region, and its source a passive one. `active` overrides the addresses of the source.
///
/// # Errors
/// Returns a one-line message that includes which region accepts writes.
pub(crate) fn switch_over(
    passive: &Endpoint,
    active: Option<&Endpoint>,
    timeout: Millis,
    print: &mut dyn FnMut(String),
) -> Result<(), String> {
    let mut new = ActivePassiveRegion::survey(passive)?;
    new.check_primaries()?;
    let standby = new.primaries().into_iter().find(|server| server.report.state.is_passive);
    let standby = standby.ok_or_else(|| format!("{} is already active", new.name))?;
    if standby.report.state.is_fenced() {
        return Err(format!("{} is fenced; run redoubt region replicate first", new.name));
    }
    let stored = Endpoint { addresses: standby.report.state.peers.clone(), ..passive.clone() };
    let active = active.unwrap_or(&stored);
    let mut old = ActivePassiveRegion::survey(active).map_err(|failure| {
        format!("cannot find the active region ({failure}). Pass its address as ACTIVE or, if it is lost, use redoubt region promote")
    })?;
    old.check_primaries()?;
    check_successor(&new, &old, passive)
        .and_then(|()| await_readiness(&mut new, &mut old, timeout))
        .map_err(|failure| format!("{failure}. Nothing was changed"))?;
    let peers = new.peers();
    old.send_to_replicas(&["OF", &peers, "IFACTIVE"], print);
    let began = clock::monotonic();
    let demoted = old.send_to_primaries(&["OF", &peers, "IFACTIVE"]);
    // Another switchover may have been faster. A rollback would then activate a second region.
    check_successor(&new, &old, passive)?;
    if let Err(failure) = demoted.and_then(|()| drain(&mut new, &old, began + timeout)) {
        if new.primaries().into_iter().any(is_promoted) {
            return Err(failure);
        }
        return Err(roll_back(active, &failure, |old| check_successor(&new, old, passive), print));
    }
    let generation = new.next_generation().max(old.next_generation()).to_string();
    new.send_to_primaries(&["PROMOTE", &generation])
        .map_err(|failure| format!("{failure}. Run the switchover again to complete it"))?;
    let pause = clock::monotonic().since(began).0;
    new.send_to_replicas(&["PROMOTE", &generation], print);
    new.warn(print);
    old.warn(print);
    print(format!(
        "{} is active in generation {generation}; no write was lost, and writes were rejected for {pause} ms",
        new.name
    ));
    await_sync(active, old, print)
}

fn is_promoted(server: &Server) -> bool {
    !server.report.state.is_passive
}

/// Fails if a shard of `old` has given up the active role to a region other than `new`, which is at `endpoint`.
fn check_successor(
    new: &ActivePassiveRegion,
    old: &ActivePassiveRegion,
    endpoint: &Endpoint,
) -> Result<(), String> {
    for Server { address, report, .. } in old.primaries() {
        let is_finished = new.counterpart(report).is_some_and(is_promoted);
        if !report.state.is_passive
            || is_finished
            || new.is_at(&report.state.peers, &endpoint.config)
        {
            continue;
        }
        let cause = match report.state.peers.first() {
            Some(source) => format!("it replicates from {source}"),
            None => "it is fenced".to_owned(),
        };
        return Err(format!(
            "cannot switch over from {address}, which is not the active region: {cause}. Run \
             redoubt region replicate {} ACTIVE first or, if no region is active, redoubt region promote",
            new.name
        ));
    }
    Ok(())
}

/// Waits until every shard is likely to catch up in time. A link that is reconnecting gets `timeout` to do so.
fn await_readiness(
    new: &mut ActivePassiveRegion,
    old: &mut ActivePassiveRegion,
    timeout: Millis,
) -> Result<(), String> {
    let deadline = clock::monotonic() + timeout;
    while let Some(cause) = check(new, old, timeout)? {
        if clock::monotonic() >= deadline {
            return Err(cause);
        }
        thread::sleep(READINESS_INTERVAL);
        new.send_to_primaries(&["STATE"])?;
        old.send_to_primaries(&["STATE"])?;
    }
    Ok(())
}

/// Fails if the regions do not belong together. Otherwise returns why a shard is not ready, if one is not.
fn check(
    new: &ActivePassiveRegion,
    old: &ActivePassiveRegion,
    timeout: Millis,
) -> Result<Option<String>, String> {
    if let Some(server) = old.primaries().iter().find(|one| new.counterpart(&one.report).is_none())
    {
        return Err(format!("no shard of {} has synced with {}", new.name, server.address));
    }
    for server in new.primaries().into_iter().filter(|server| !is_promoted(server)) {
        let Server { address, report, .. } = server;
        let source = old.counterpart(report).filter(|source| report.is_prefix_of(&source.report));
        let Some(source) = source.filter(|one| one.report.identity.node != report.identity.node)
        else {
            return Err(format!("{address} is not in sync with the region of {}", old.name));
        };
        let is_current = report.link.is_up && report.link.lag.is_some_and(|lag| lag < timeout);
        if !is_current && !source.report.state.is_passive {
            let state = if report.link.is_up {
                "it lags by more than --timeout"
            } else {
                "its link is down"
            };
            let cause = report.link.error.as_deref().unwrap_or(state);
            return Ok(Some(format!("{address} is not ready: {cause}")));
        }
    }
    Ok(None)
}

/// Waits until every shard of `new` has the last write and the slots of its source in `old`.
fn drain(
    new: &mut ActivePassiveRegion,
    old: &ActivePassiveRegion,
    deadline: Millis,
) -> Result<(), String> {
    loop {
        new.send_to_primaries(&["STATE"])?;
        new.check_primaries()?;
        let is_behind = |server: &&Server| {
            let is_equal = |source: &Server| {
                source.report.is_prefix_of(&server.report)
                    && source.report.slots == server.report.slots
            };
            !is_promoted(server) && !old.counterpart(&server.report).is_some_and(is_equal)
        };
        match new.primaries().into_iter().find(is_behind) {
            None => return Ok(()),
            Some(server) if clock::monotonic() > deadline => {
                return Err(format!("{} did not catch up in time", server.address));
            }
            Some(_) => thread::sleep(POLL_INTERVAL),
        }
    }
}

/// Makes the old region active again after `failure`, and returns the message for the user. `precondition` checks its current state.
fn roll_back(
    active: &Endpoint,
    failure: &str,
    precondition: impl Fn(&ActivePassiveRegion) -> Result<(), String>,
    print: &mut dyn FnMut(String),
) -> String {
    // A reply may still be pending on the earlier connections.
    let resumed = ActivePassiveRegion::survey(active).and_then(|mut old| {
        precondition(&old)?;
        let generation = old.next_generation().to_string();
        let promoted = old.send_to_primaries(&["PROMOTE", &generation]);
        old.send_to_replicas(&["PROMOTE", &generation], print);
        promoted.and_then(|()| old.check_primaries()).map(|()| old.name)
    });
    match resumed {
        Ok(name) => {
            format!("{failure}. The switchover was aborted, and {name} accepts writes again")
        }
        Err(cause) => format!(
            "{failure}. Writes may still be rejected, because {cause}. Run redoubt region promote \
             on one of the regions"
        ),
    }
}
