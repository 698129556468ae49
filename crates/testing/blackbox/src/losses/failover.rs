//! Data loss during failover.

use super::{Finding, defaults};
use crate::drill::prober::Prober;
use base::clock;
use harness::deployment::{Deployment, Options};
use harness::failure::{Outcome, ensure};
use harness::program::Program;
use harness::proxy::Proxy;
use harness::wait;
use harness::wire::{ValueExt, Wire};
use rustix::process::Signal;
use std::path::Path;
use std::time::Duration;

/// The number of writes that are queued in the socket of the suspended primary.
const WAITING: usize = 1_000;
/// The maximum duration of writing to the old primary after it resumes.
const AWAKE_MS: u64 = 15_000;
/// The pause between two of those writes.
const WRITE_EVERY: Duration = Duration::from_millis(5);
/// The number of writes that only one replica acknowledges.
const SHARED: usize = 200;
/// The time for which all nodes are suspended.
const ASLEEP_FOR: Duration = Duration::from_secs(3);
/// The timeout for any node to accept a write afterwards.
const ELECTION_MS: u64 = 30_000;
/// The maximum acceptable failover time.
const ELECTION_MAX_MS: u64 = 15_000;

/// Suspends the primary until a replica is promoted. It then resumes with requests in its socket and receives new ones.
pub fn woken(program: &Program, directory: &Path) -> Outcome<Finding> {
    let mut group = Deployment::start(program, directory, &defaults())?;
    let mut early = group.server(0)?;
    early.ok(&["SET", "read", "old"])?;
    early.ok(&["WAIT", "2", "5000"])?;
    group.signal(0, Signal::STOP);
    for number in 0..WAITING {
        early.send(&["SET", &format!("early:{number}"), "value"])?;
    }
    early.send(&["GET", "read"])?;
    let successor = group.successor()?;
    let mut current = Wire::open(successor, 5_000, None)?;
    current.ok(&["SET", "read", "new"])?;
    group.signal(0, Signal::CONT);
    let output = (0..WAITING).map_while(|_| early.receive().ok()).collect::<Vec<_>>();
    let mut taken: Vec<String> = output
        .iter()
        .enumerate()
        .filter(|(_, reply)| !reply.is_error())
        .map(|(number, _)| format!("early:{number}"))
        .collect();
    let is_stale = early.receive().is_ok_and(|reply| reply.text() == "old");
    taken.append(&mut write_until_refused(&group));
    let mut exists = vec!["EXISTS"];
    exists.extend(taken.iter().map(String::as_str));
    let retained: usize = if taken.is_empty() { 0 } else { current.ok(&exists)?.text().parse()? };
    let finding = Finding::lost(taken.len() - retained, taken.len());
    if !is_stale {
        return Ok(finding);
    }
    Ok(Finding { text: finding.text + ", stale read", holds: false })
}

/// Writes to the old primary until it returns an error. Returns the acknowledged keys.
fn write_until_refused(group: &Deployment) -> Vec<String> {
    let start = clock::monotonic();
    let mut taken = Vec::new();
    let mut number = 0;
    let mut wire = group.server(0).ok();
    while clock::monotonic().since(start).0 < AWAKE_MS {
        number += 1;
        let key = format!("late:{number}");
        let reply = wire.as_mut().map(|wire| wire.call(&["SET", &key, "value"]));
        match reply {
            Some(Ok(reply)) if reply.is_error() => return taken,
            Some(Ok(_)) => taken.push(key),
            // The server closes client connections when it becomes a replica.
            _ => wire = group.server(0).ok(),
        }
        wait::pause(WRITE_EVERY);
    }
    taken
}

/// The lagging one of two replicas has the better priority.
pub fn preferred(program: &Program, directory: &Path) -> Outcome<Finding> {
    let options = Options { overrides: vec![(1, "replica-priority 10".to_owned())], ..defaults() };
    let mut group = Deployment::start(program, directory, &options)?;
    let proxy = Proxy::start(group.port)?;
    let mut behind = group.server(1)?;
    behind.ok(&["REPLICAOF", "127.0.0.1", &proxy.port.to_string()])?;
    wait::until("a link through the proxy", 10_000, || {
        let up = behind.info("replication", "master_link_status").ok()? == "up";
        (up && proxy.accepted() > 0).then_some(())
    })?;
    proxy.freeze(true);
    let mut wire = group.server(0)?;
    for number in 0..SHARED {
        wire.ok(&["SET", &format!("key:{number}"), "value"])?;
        let copies = wire.ok(&["WAIT", "1", "5000"])?.text();
        ensure(copies == "1", || format!("WAIT 1 returned {copies}"))?;
    }
    // This discards the data that the proxy has buffered.
    proxy.cut(true);
    group.kill(0)?;
    let left = Wire::open(group.successor()?, 5_000, None)?.ok(&["DBSIZE"])?.text().parse()?;
    Ok(Finding::lost(SHARED.saturating_sub(left), SHARED))
}

/// Suspends all nodes briefly, as a hypervisor can. The primary does not resume.
pub fn all_asleep(program: &Program, directory: &Path) -> Outcome<Finding> {
    let mut group = Deployment::start(program, directory, &defaults())?;
    (0..3).for_each(|at| group.signal(at, Signal::STOP));
    group.kill(0)?;
    wait::pause(ASLEEP_FOR);
    let woken = clock::unix().0;
    let prober = Prober::start(vec![group.port + 1, group.port + 2], None);
    (1..3).for_each(|at| group.signal(at, Signal::CONT));
    let Ok(accepted) = prober.finish(ELECTION_MS) else {
        let text = format!("no primary for more than {} s", ELECTION_MS / 1_000);
        return Ok(Finding { text, holds: false });
    };
    let gap = accepted.saturating_sub(woken);
    Ok(Finding { text: format!("no primary for {gap} ms"), holds: gap <= ELECTION_MAX_MS })
}
