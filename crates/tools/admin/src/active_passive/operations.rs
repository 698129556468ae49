//! The operations on a single region: replicate, promote, detach and status.

use super::survey::{ActivePassiveRegion, Endpoint, Server};
use base::{Millis, clock};
use standby::{Refusal, Report, SyncPlan, counterpart, decide};
use std::thread;
use std::time::Duration;

/// The interval between queries while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a standby primary may report an error before the wait for its sync ends.
const ERROR_MAX: Millis = Millis(15_000);
/// How long a promotion waits for a failover within the region.
const FAILOVER_MAX: Millis = Millis(30_000);
/// A source that has replied within this time is considered to be running.
const CONTACT_MAX: Millis = Millis(2_000);
/// The time that a report may take to reach this tool.
const CONTACT_MARGIN: Millis = Millis(1_000);

/// Makes `target` replicate from `source`, and waits until it does.
///
/// # Errors
/// Returns a one-line message if the regions do not fit together, or the sync does not start.
pub(crate) fn replicate(
    target: &Endpoint,
    source: &Endpoint,
    discards: bool,
    print: &mut dyn FnMut(String),
) -> Result<(), String> {
    let mut passive = ActivePassiveRegion::survey(target)?;
    let active = ActivePassiveRegion::survey(source)?;
    for region in [&passive, &active] {
        region.check_primaries()?;
        region.warn(print);
    }
    let refused = |address, refusal: Refusal| {
        format!("cannot replicate from {address}: {refusal}. Nothing was changed")
    };
    for server in passive.primaries() {
        let from = pair(&server.report, &active).map_err(|why| refused(&active.name, why))?;
        if check(&server.report, from, &passive, discards)
            .map_err(|why| refused(&from.address, why))?
        {
            print(format!(
                "{}: saving discarded-*.rdb before its data is replaced",
                server.address
            ));
        }
    }
    let peers = active.peers();
    let request = &["OF", &peers, "DISCARD"][..2 + usize::from(discards)];
    passive.send_to_replicas(request, print);
    passive.send_to_primaries(request)?;
    print(format!("{} is read-only; waiting for its sync with {}", passive.name, active.name));
    await_sync(target, passive, print)
}

/// Returns the primary of `active` that the shard of `local` replicates from.
fn pair<'a>(local: &Report, active: &'a ActivePassiveRegion) -> Result<&'a Server, Refusal> {
    let primaries = active.primaries();
    let first = primaries.first().ok_or(Refusal::Passive)?;
    if local.shards.is_empty() || first.report.shards.is_empty() {
        return Ok(first);
    }
    let shard = counterpart(&local.shards, &first.report.shards)?.id;
    let by_slots = || primaries.iter().copied().find(|server| server.shard() == Some(shard));
    active.counterpart(local).or_else(by_slots).ok_or(Refusal::Passive)
}

/// Checks that `local` may replicate from `source`. Returns whether that drops data.
fn check(
    local: &Report,
    source: &Server,
    own: &ActivePassiveRegion,
    discards: bool,
) -> Result<bool, Refusal> {
    let source = &source.report;
    if own.servers.iter().any(|server| server.report.identity.node == source.identity.node) {
        return Err(Refusal::SameRegion);
    }
    if source.state.is_passive {
        return Err(Refusal::Passive);
    }
    let demoted = Report { state: local.state.demoted(Vec::new(), discards), ..local.clone() };
    let has_own_writes = local.has_keys && !local.state.is_passive;
    match decide(&demoted, source) {
        Ok(SyncPlan::Resync) | Err(Refusal::LostData | Refusal::Replaced) if has_own_writes => {
            Err(Refusal::Diverged)
        }
        decision => decision.map(|plan| plan == SyncPlan::Discard),
    }
}

/// Waits until every shard of a passive region replicates. A full sync has no time limit.
pub(super) fn await_sync(
    endpoint: &Endpoint,
    mut region: ActivePassiveRegion,
    print: &mut dyn FnMut(String),
) -> Result<(), String> {
    let mut last_good = clock::monotonic();
    loop {
        thread::sleep(POLL_INTERVAL);
        let queried = region.send_to_primaries(&["STATE"]).and_then(|()| region.check_primaries());
        let failure = queried.clone().err().or_else(|| {
            let failed = |one: &Server| Some(format!("{}: {}", one.address, problem(&one.report)?));
            region.primaries().into_iter().find_map(failed)
        });
        let is_synced = |one: &&Server| {
            let Report { link, state, .. } = &one.report;
            link.is_up
                && link.lag.is_some()
                && state.generation == state.highest
                && !state.may_discard
        };
        match failure {
            None if region.primaries().iter().all(is_synced) => {
                region.primaries().into_iter().for_each(|server| print(describe(server)));
                return Ok(());
            }
            None => last_good = clock::monotonic(),
            Some(failure) if clock::monotonic().since(last_good) > ERROR_MAX => {
                return Err(format!("{failure}. The region stays read-only and keeps retrying"));
            }
            // A failover may have replaced a primary.
            Some(_) if queried.is_err() => {
                region = ActivePassiveRegion::survey(endpoint).unwrap_or(region);
            }
            Some(_) => {}
        }
    }
}

fn problem(report: &Report) -> Option<&str> {
    let is_active = !report.state.is_passive;
    report.link.error.as_deref().or(is_active.then_some("it has been promoted"))
}

/// Makes a passive region active, whatever it is missing.
pub(super) fn promote(
    endpoint: &Endpoint,
    is_forced: bool,
    print: &mut dyn FnMut(String),
) -> Result<(), String> {
    let mut region = ActivePassiveRegion::survey(endpoint)?;
    let began = clock::monotonic();
    while let Err(failure) = region.check_primaries() {
        if is_forced && !region.primaries().is_empty() {
            print(format!("warning: {failure}"));
            break;
        }
        if clock::monotonic().since(began) > FAILOVER_MAX {
            return Err(failure);
        }
        thread::sleep(POLL_INTERVAL);
        region = ActivePassiveRegion::survey(endpoint)?;
    }
    if region.servers.iter().all(|server| !server.report.state.is_regional()) {
        return Err(format!("{} does not replicate from another region", region.name));
    }
    if !is_forced {
        check_source_is_lost(&mut region)?;
        check_has_data(&region)?;
    }
    let passive = region.primaries().into_iter().filter(|server| server.report.state.is_passive);
    let losses: Vec<String> = passive.map(loss).collect();
    let generation = region.next_generation().to_string();
    region.send_to_primaries(&["PROMOTE", &generation])?;
    region.send_to_replicas(&["PROMOTE", &generation], print);
    region.warn(print);
    losses.into_iter().for_each(&mut *print);
    print(format!("{} is active in generation {generation}", region.name));
    Ok(())
}

/// Fails if a standby primary still gets replies from its source, or another region has been promoted.
fn check_source_is_lost(region: &mut ActivePassiveRegion) -> Result<(), String> {
    if let Some(server) = region.primaries().iter().find(|one| one.report.state.is_fenced()) {
        return Err(format!(
            "{} was fenced because another region has been promoted. Use redoubt region replicate \
             to rejoin it, or --force if that region is lost",
            server.address
        ));
    }
    let began = clock::monotonic();
    let is_recent = |server: &&Server| {
        let link = &server.report.link;
        link.is_up && link.error.is_none() && link.lag.is_some_and(|lag| lag < CONTACT_MAX)
    };
    // A source that has just stopped responding looks healthy for a moment.
    while let Some(server) = region.primaries().into_iter().find(is_recent) {
        if clock::monotonic().since(began) > CONTACT_MAX + CONTACT_MARGIN {
            return Err(format!(
                "{} is still replicating from its source. Use redoubt region switchover, which \
                 loses no writes, or --force",
                server.address
            ));
        }
        thread::sleep(POLL_INTERVAL);
        region.send_to_primaries(&["STATE"])?;
    }
    Ok(())
}

/// Fails if a shard may have lost its copy, because the promotion would fence the only region that has the data.
fn check_has_data(region: &ActivePassiveRegion) -> Result<(), String> {
    match region.primaries().into_iter().find(|server| server.report.is_unsynced_and_empty()) {
        Some(server) => Err(format!(
            "{} has no keys, and has not synced since it started or became the primary. Recover \
             its source or restore a backup, or use --force to promote it empty",
            server.address
        )),
        None => Ok(()),
    }
}

/// Describes the writes that a promotion of `server` may lose.
fn loss(server: &Server) -> String {
    let address = &server.address;
    let link = &server.report.link;
    let Some(lag) = link.lag else {
        return format!(
            "{address}: the lag is unknown; this server has not synced since it started or became \
             the primary"
        );
    };
    let complete = i64::try_from(clock::unix().since(lag).0).ok();
    let complete = complete.and_then(chrono::DateTime::from_timestamp_millis).unwrap_or_default();
    format!(
        "{address}: has all writes up to {} ({} ms ago); {} bytes were missing at the last contact",
        complete.format("%Y-%m-%dT%H:%M:%S%.3fZ"),
        lag.0,
        link.lag_bytes
    )
}

/// Makes a region independent.
pub(super) fn detach(endpoint: &Endpoint, print: &mut dyn FnMut(String)) -> Result<(), String> {
    let mut region = ActivePassiveRegion::survey(endpoint)?;
    region.check_primaries()?;
    if let Some((address, cause)) = region.unreachable.first() {
        // A detached primary does not pass its state on.
        print(format!("warning: run this again when {address} is reachable: {cause}"));
    }
    region.send_to_primaries(&["DETACH"])?;
    region.send_to_replicas(&["DETACH"], print);
    print(format!("{} is independent and accepts writes", region.name));
    Ok(())
}

/// Prints the state of each shard.
pub(super) fn status(endpoint: &Endpoint, print: &mut dyn FnMut(String)) -> Result<(), String> {
    let region = ActivePassiveRegion::survey(endpoint)?;
    region.primaries().into_iter().for_each(|server| print(describe(server)));
    region.warn(print);
    region.check_primaries()?;
    let is_down = |one: &&Server| {
        one.report.state.is_passive && (!one.report.link.is_up || one.report.link.error.is_some())
    };
    match region.primaries().into_iter().find(is_down) {
        Some(server) => Err(format!("{} is not replicating", server.address)),
        None => Ok(()),
    }
}

fn describe(server: &Server) -> String {
    let Report { state, link, slots, shards, .. } = &server.report;
    let mut parts = vec![if state.is_regional() {
        format!("{}, generation {}", state.mode(), state.generation)
    } else {
        "not replicated to another region".to_owned()
    }];
    parts.extend((!shards.is_empty()).then(|| format!("{} slots", slots.len())));
    let verb = if link.is_up { "replicating from" } else { "connecting to" };
    parts.extend(link.source.as_ref().map(|source| format!("{verb} {source}")));
    parts.extend(link.lag.map(|lag| format!("lag at most {} ms", lag.0)));
    let is_empty = server.report.is_unsynced_and_empty();
    parts.extend(is_empty.then(|| "no keys and not synced".to_owned()));
    parts.extend(link.error.clone());
    format!("{}: {}", server.address, parts.join(", "))
}
