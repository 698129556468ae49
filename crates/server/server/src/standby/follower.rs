//! The duties of a standby primary: follow the source, approve its full syncs, measure the lag and claim slots.

use super::calls::Calls;
use super::discovery::Discovery;
use base::{HostPort, Millis, clock};
use engine::Node;
use keyspace::Slot;
use net::peer::Login;
use persist::snapshot::SaveFailure;
use standby::{ActivePassiveState, Report, SyncPlan, decide};
use std::rc::Rc;
use std::sync::Arc;

/// The reason why this node does not replicate from the selected source.
#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error(transparent)]
    Refused(#[from] standby::Refusal),
    #[error("cannot save the local data first: {0}")]
    Save(Rc<SaveFailure>),
    #[error(transparent)]
    State(engine::role::passive::ActivePassiveError),
}

/// The interval between queries of the source, or of all servers while there is no source.
const POLL_PERIOD: Millis = Millis(250);
/// The interval between queries of the source's replicas, one of which may have replaced it.
const SCAN_PERIOD: Millis = Millis(2_000);
/// How long a shard waits for another one to claim a slot before it drops the keys, after saving a snapshot.
const HOLD_MAX: Millis = Millis(60_000);
/// The delay after a snapshot could not be saved.
const SAVE_RETRY_DELAY: Millis = Millis(10_000);

/// The state of a standby primary's driver.
pub(super) struct Follower {
    node: Arc<Node>,
    /// Each request has its start time and the local report of that time.
    calls: Calls<(Millis, Rc<Report>)>,
    discovery: Discovery,
    /// The accepted source and its latest report.
    source: Option<(HostPort, Report)>,
    next_poll: Millis,
    next_scan: Millis,
    /// The time since which a full sync waits for other shards to claim slots.
    held_since: Option<Millis>,
    /// The last failure to save a snapshot, and its time.
    failed_save: Option<(Millis, Rc<SaveFailure>)>,
}

impl Follower {
    pub(super) fn new(node: &Arc<Node>, peers: &[HostPort]) -> Follower {
        let error = "another region was promoted; run redoubt region replicate to rejoin it";
        node.role().standby().status().error = peers.is_empty().then(|| error.to_owned());
        Follower {
            node: Arc::clone(node),
            calls: Calls::new(node, Login::of_region),
            discovery: Discovery::new(peers),
            source: None,
            next_poll: Millis(0),
            next_scan: Millis(0),
            held_since: None,
            failed_save: None,
        }
    }

    pub(super) fn peers(&self) -> &[HostPort] {
        &self.discovery.seeds
    }

    pub(super) fn poll(&mut self) {
        while let Some((address, (at, local), reply)) = self.calls.receive() {
            if !reply.as_ref().is_ok_and(|report| report.is_primary) && self.source.is_none() {
                // A load balancer may route the next connection to the primary.
                self.calls.close(&address);
            }
            let is_source = self.source.as_ref().is_some_and(|(source, _)| *source == address);
            if let Some(cause) = reply.as_ref().err().filter(|_| is_source) {
                // Another address of the source may still be selected, because of an earlier reply.
                self.fail(Some(format!("{address}: {cause}")));
            }
            self.discovery.replies.insert(address.clone(), reply);
            match self.discovery.select(&local) {
                Ok((selected, report)) if *selected == address => {
                    // A source that is fenced or replicates has been replaced by a third region, which is active.
                    let is_drained = report.state.is_passive
                        && !report.state.is_fenced()
                        && !report.link.is_up
                        && report.is_prefix_of(&local)
                        && report.slots == local.slots;
                    let report = report.clone();
                    if let Err(cause) = self.follow(&address, at, &local, report) {
                        self.link(None);
                        self.fail(Some(format!("{address}: {cause}")));
                    }
                    self.node.role().standby().status().is_drained = is_drained;
                }
                // The selected server is queried again, because its report may be outdated.
                Ok((selected, _)) => {
                    self.source = self.source.take().filter(|(at, _)| at == selected);
                }
                // The link may still work, and it resumes on its own after a partition.
                Err(cause) => self.fail(cause.map(|cause| cause.to_string())),
            }
        }
        self.query();
        self.claim_slots();
        self.end_long_hold();
    }

    fn query(&mut self) {
        let now = clock::monotonic();
        if now < self.next_poll {
            return;
        }
        self.next_poll = now + POLL_PERIOD;
        let mut addresses = match &self.source {
            None => self.discovery.addresses(),
            Some(_) if now < self.next_scan => Vec::new(),
            Some((_, report)) => {
                self.next_scan = now + SCAN_PERIOD;
                self.discovery.successors(report)
            }
        };
        addresses.splice(..0, self.source.iter().map(|(address, _)| address.clone()));
        let local = Rc::new(self.node.standby_report());
        for address in addresses {
            self.calls.send(&address, &["STATE"], (now, Rc::clone(&local)));
        }
    }

    /// Replicates from the primary at `address`, if its report allows that. `local` is the own report at the time `at`.
    fn follow(
        &mut self,
        address: &HostPort,
        at: Millis,
        local: &Report,
        report: Report,
    ) -> Result<(), FollowError> {
        let plan = decide(local, &report)?;
        let node = Arc::clone(&self.node);
        let now = clock::monotonic();
        let least = local.state.highest.max(1);
        if !report.state.is_passive && report.state.generation < least {
            // From now on, the source logs its slot changes.
            let value = (now, Rc::new(local.clone()));
            self.calls.send(address, &["ENROLL", &least.to_string()], value);
            return Ok(());
        }
        if plan == SyncPlan::Discard {
            self.save_snapshot(local)?;
        }
        let is_held = plan != SyncPlan::Discard && self.holds_full_sync(now, local, &report)?;
        let is_synced = local.link.is_up && local.history.replid == report.history.replid;
        let generation = report.state.generation;
        self.change_state(|state| {
            if is_synced && !report.state.is_passive {
                state.synced(generation)
            } else {
                state.fenced(generation)
            }
        })?;
        // The lock keeps the offset within this history.
        let replication = node.role().replication().state();
        let history = replication.history();
        let applied = node.role().log().end();
        drop(replication);
        let mut status = node.role().standby().status();
        status.approved = (!is_held).then_some(report.history.replid);
        // A passive source has the writes of the active region only up to its own lag.
        let source_lag = if report.state.is_passive { report.link.lag } else { Some(Millis(0)) };
        if let Some(lag) = source_lag.filter(|_| plan == SyncPlan::Continue) {
            status.progress.add(Millis(at.0.saturating_sub(lag.0)), report.offset, applied);
        }
        if history.replid == report.history.replid {
            status.claims.handle_sample(report.offset, &report.slots, &local.slots);
        }
        status.error = None;
        drop(status);
        self.link(Some(address));
        self.source = Some((address.clone(), report));
        Ok(())
    }

    /// Returns whether a full sync would drop the only copy of a slot that the source has migrated to another shard.
    fn holds_full_sync(
        &mut self,
        now: Millis,
        local: &Report,
        source: &Report,
    ) -> Result<bool, FollowError> {
        let gone = local.slots.without(&source.slots);
        let has_keys = |slot| self.node.keys_of_slot(Slot(slot)).found > 0;
        if local.link.is_up || !gone.iter().any(has_keys) {
            self.held_since = None;
            // The next full sync needs a new decision, which precedes it by one poll at most.
            return Ok(local.link.is_up && !gone.is_empty());
        }
        let since = *self.held_since.get_or_insert(now);
        if now.since(since) < HOLD_MAX || self.node.data().slots().routes().is_down {
            return Ok(true);
        }
        self.save_snapshot(local).map(|()| false)
    }

    /// Lets the stream pass a released slot that no shard has claimed for a long time, although the source is reachable.
    fn end_long_hold(&mut self) {
        let since = self.node.role().standby().status().held_since;
        let is_late = since.is_some_and(|since| clock::monotonic().since(since) >= HOLD_MAX);
        if !is_late || self.source.is_none() || self.node.data().slots().routes().is_down {
            return;
        }
        tracing::warn!(
            "No shard of this region has claimed the slots that the active region has migrated; \
             check that both regions have the same number of shards"
        );
        match self.save_snapshot(&self.node.standby_report()) {
            Ok(()) => self.node.role().standby().status().held_since = None,
            Err(cause) => self.fail(Some(format!("the other region: {cause}"))),
        }
    }

    /// Saves the data before it is dropped, once for each position.
    fn save_snapshot(&mut self, local: &Report) -> Result<(), FollowError> {
        let replid = local.history.resumable(local.offset);
        let name = format!("discarded-{:.8}-{}.rdb", replid.as_str(), local.offset);
        let path = std::path::Path::new(&self.node.settings().dir.string()).join(&name);
        if path.exists() {
            return Ok(());
        }
        if let Some((at, cause)) = &self.failed_save
            && clock::monotonic().since(*at) < SAVE_RETRY_DELAY
        {
            return Err(FollowError::Save(Rc::clone(cause)));
        }
        persist::snapshot::save_copy(&self.node, &name).map_err(|error| {
            let cause = Rc::new(error);
            self.failed_save = Some((clock::monotonic(), Rc::clone(&cause)));
            FollowError::Save(cause)
        })?;
        tracing::warn!("Saved the data that the active region will replace in {}", path.display());
        Ok(())
    }

    fn claim_slots(&self) {
        let (role, Some(cluster)) = (self.node.role(), self.node.services().cluster()) else {
            return;
        };
        let due = || {
            // The replica that would succeed this node must have the keys too.
            let acked = role.replication().state().highest_ack();
            let offset = acked.unwrap_or_else(|| role.log().end());
            (offset, role.standby().status().claims.due(offset))
        };
        if due().1.is_empty() {
            return;
        }
        // No slot is released between the check and the claim.
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        let (offset, slots) = due();
        if role.is_standby() && cluster.claim_replicated(&exclusive, &slots) {
            role.standby().status().claims.handle_claimed(offset);
        }
    }

    fn change_state(
        &self,
        change: impl Fn(&ActivePassiveState) -> ActivePassiveState,
    ) -> Result<(), FollowError> {
        let changed = || {
            let state = self.node.role().standby().state();
            Some(change(&state)).filter(|new| *new != state && self.is_current(&state))
        };
        if changed().is_none() {
            return Ok(());
        }
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        let result = changed().map_or(Ok(()), |state| self.node.change_region(&exclusive, state));
        result.map_err(FollowError::State)
    }

    /// Returns whether no command has changed the source or promoted the region since this driver was created.
    fn is_current(&self, state: &ActivePassiveState) -> bool {
        state.is_passive && state.peers == self.peers()
    }

    fn link(&self, source: Option<&HostPort>) {
        if self.node.role().upstream().as_ref() == source {
            return;
        }
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        if self.is_current(&self.node.role().standby().state()) {
            self.node.link_standby(&exclusive, source.cloned());
        }
    }

    /// Records that there is no accepted source, and the cause if there is one.
    fn fail(&mut self, cause: Option<String>) {
        self.source = None;
        let error = cause.map(|cause| format!("cannot replicate from {cause}"));
        let mut status = self.node.role().standby().status();
        (status.approved, status.is_drained) = (None, false);
        let before = std::mem::replace(&mut status.error, error.clone());
        drop(status);
        if let Some(error) = error.filter(|error| before.as_ref() != Some(error)) {
            tracing::warn!("The standby primary {error}");
        }
    }
}
