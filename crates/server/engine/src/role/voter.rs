//! The operations of a lossless group on its node. The server builds its `quorum::Host` from them.
//!
//! The *records* are entries of the log: the [`Marker`], which names a term and its voters, and in a cluster the
//! [`Ledger`] of the shard's slots. A *final* marker ends lossless mode.
//!
//! Roles and records change with exclusive access, so a command runs entirely before or after each change, and the end
//! of the log is final once a node has stopped replicating.

use super::barrier::Barrier;
use super::last_writes::Written;
use super::lossless::{Records, Tenure};
use super::replication::LinkState;
use super::state::{Control, Event};
use crate::connections::mailbox::Urgency;
use crate::data::aux_data::AuxData;
use crate::node::Node;
use crate::services::LosslessRequest;
use base::{Millis, Offset, RunId};
use cluster::Ledger;
use keyspace::Exclusive;
use oplog::{Batch, Framing};
use quorum::{Facts, Marker, Membership, Position, Primary, Status};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How long a shutdown waits for the switchover of a lossless primary to begin.
const SWITCHOVER_START_MAX: Millis = Millis(1_000);
/// The interval at which a shutdown checks its switchover.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// Commands wait for an election for this many election timeouts, but at most [`ELECTION_WAIT_MAX`].
const ELECTION_WAIT_TIMEOUTS: u64 = 5;
/// Many clients time out after this, and then cannot determine that their command did not run.
const ELECTION_WAIT_MAX: Millis = Millis(5_000);

impl Node {
    /// Returns whether commands that need the primary wait at `now`, because an election may be about to provide one.
    pub(crate) fn awaits_election(&self, now: Millis) -> bool {
        let limit =
            Millis(ELECTION_WAIT_TIMEOUTS * self.settings().lossless_election_timeout.count());
        let since = || Millis(self.role().election_since.load(Ordering::Acquire));
        self.role().is_any(super::ELECTING) && now.since(since()) < limit.min(ELECTION_WAIT_MAX)
    }

    /// Returns the state of the log and of replication. The caller holds no shard lock.
    pub fn quorum_facts(&self) -> Facts {
        let role = self.role();
        let state = role.replication.state();
        let replid = state.history().replid;
        let replication_group = state.group();
        let epoch = state.epoch();
        let is_down = role.is_replica() && !matches!(state.link.state, LinkState::Sync);
        let link_fault = state.link.fault.clone().filter(|_| is_down);
        drop(state);
        let file = self.persistence().append_only().status();
        let durable = file.durable;
        let file_fault = file.error.clone();
        drop(file);
        let acks = role.lossless.inputs.lock().acks(replid).to_vec();
        Facts {
            marker: role.lossless.records().marker,
            commit: self.commit_offset(),
            end: role.log.end(),
            durable,
            acks,
            is_primary: !role.is_local_replica(),
            has_failed: self.data().failure().has_failed(),
            fault: file_fault.or(link_fault),
            replication_group,
            epoch,
        }
    }

    /// Returns the commit offset of a primary, or 0.
    pub fn commit_offset(&self) -> Offset {
        let inputs = self.role().lossless.inputs.lock();
        inputs.tenure.as_ref().map_or(Offset(0), |_| self.role().barrier.committed())
    }

    /// Returns the offset up to which the log may leave the lossless group, or `None` if there is no limit. The replicas
    /// thread is woken when it may have advanced.
    pub fn export_limit(&self) -> Option<Offset> {
        let role = self.role();
        // A server that has left its group may have an uncommitted tail until it replicates again.
        (role.is_voter() || role.is_lossless() && !self.serves_syncs()).then(|| {
            // The flag precedes the load, so a commit in between is either returned or followed by a wake-up.
            role.lossless.is_commit_awaited.store(true, Ordering::SeqCst);
            role.barrier.stable()
        })
    }

    fn wake_exports(&self) {
        if self.role().lossless.is_commit_awaited.swap(false, Ordering::SeqCst) {
            self.role().replication.wake();
        }
    }

    /// Returns whether the node is a primary that accepts commands with data.
    pub fn is_serving_voter(&self) -> bool {
        use crate::gates::{COMMIT, NO_PRIMARY, SWITCHING};
        self.active_gates() & (COMMIT | NO_PRIMARY | SWITCHING) == COMMIT
    }

    /// Returns the ledger, if this node is the primary of a lossless shard.
    pub fn own_ledger(&self) -> Option<Arc<Ledger>> {
        self.role().lossless.ledger().filter(|_| !self.role().is_replica())
    }

    /// Returns whether the data is a copy from the replication `group`. A server without a lossless group has accepted no
    /// writes of its own, whatever its role.
    pub fn is_copy_of(&self, group: RunId) -> bool {
        let role = self.role();
        (role.is_replica() || role.is_lossless()) && role.identity().group == group
    }

    /// Sets whether the node is converting its group to lossless mode.
    pub fn set_converting(&self, is_converting: bool) {
        self.apply_event(None, &Event::Converting(is_converting));
    }

    /// Returns whether the node replicates a lossless group without being in that mode. It may lack acknowledged writes,
    /// and the voters would ignore its promotion. A passive region has its own rules for promotions.
    pub fn is_non_voter(&self) -> bool {
        let role = self.role();
        role.is_replica()
            && !role.is_lossless()
            && role.has_own_history()
            && role.lossless.records().marker.is_some_and(|marker| !marker.is_final)
    }

    /// Makes a node that is not in lossless mode forget the group that its data comes from.
    pub fn detach_non_voter(&self, _exclusive: &Exclusive<'_>) {
        if !self.role().is_lossless() {
            self.role().lossless.set_records(Records::default());
        }
    }

    /// Changes the node's part in lossless mode.
    pub fn set_membership(&self, exclusive: &Exclusive<'_>, membership: Membership) {
        let lossless = &self.role().lossless;
        let was_member = self.role().is_voter();
        *lossless.status.lock() = Status { membership, ..Status::default() };
        self.settings().lossless.set(membership != Membership::Off);
        // Outside lossless mode, replies need no commit, so those that still wait are sent instead of dropped.
        if membership == Membership::Off {
            self.close_tenure(true);
        }
        self.role().barrier.reset_stable();
        let control = match membership {
            Membership::Off => Control::Asynchronous,
            Membership::New => Control::Ungrouped,
            Membership::Member { .. } => Control::JOINED,
        };
        self.apply_event(Some(exclusive), &Event::Control(control));
        // A replica that still replicates the group from outside retains its records, which identify it as a non-voter.
        if !self.is_non_voter() {
            self.detach_non_voter(exclusive);
        }
        if was_member && membership == Membership::New {
            // The invalidations that wait for a commit are dropped.
            self.connections().invalidate_caches(Urgency::Immediate);
        }
        let primary = self.role().local_primary();
        if was_member && let Some(primary) = primary {
            // The link has announced the former ID.
            self.apply_event(Some(exclusive), &Event::Follow(Some(primary)));
        }
        self.services().settings_changed(Some(exclusive));
        self.lossless_changed(exclusive, None);
    }

    /// Makes the node a replica of `primary`, or with `None` a replica whose log does not change.
    pub fn follow_voter(&self, exclusive: &Exclusive<'_>, primary: Option<&Primary>) {
        let role = self.role();
        let address = primary.map(|primary| primary.address.clone());
        // A new connection replaces one that a partition may have broken. A full sync has its own timeout.
        // The link is retained only if it stays absent, or if a full sync from the same primary is in progress.
        let continues = role.local() == super::LocalRole::Replica(address.clone())
            && (primary.is_none() || role.replication.state().link.state == LinkState::Sync);
        if !continues {
            self.apply_event(Some(exclusive), &Event::Follow(address));
        }
        self.apply_event(None, &Event::Available(primary.is_some()));
        self.lossless_changed(exclusive, primary.map(|primary| primary.node));
    }

    /// Appends `marker` at the end of the log. The first marker of a term makes the node the primary.
    pub fn append_marker(&self, exclusive: &Exclusive<'_>, marker: Marker) {
        let role = self.role();
        let Some(id) = role.lossless.voter_id() else { return };
        let is_promotion = role.is_replica();
        if is_promotion {
            // The other voters know the ID under which the log was last written, not one from a restart since.
            role.revert_to_written_history();
        }
        // A promotion increments the epoch.
        role.observe_epoch(marker.term.saturating_sub(u64::from(is_promotion)));
        // Before the records are appended, because only a primary may log. Commands wait until the tenure has started.
        self.apply_event(Some(exclusive), &Event::Elect);
        // The ledger is repeated, because a server that has just been added may not have retained it.
        let cluster = self.services().cluster();
        let first = || cluster.map(|cluster| cluster.first_ledger(marker.group));
        if let Some(ledger) = role.lossless.ledger().map(Arc::unwrap_or_clone).or_else(first) {
            self.append_record(&ledger.to_string());
        }
        let marker = Arc::new(Marker { at: role.log.end(), ..marker });
        self.append_record(&marker.to_string());
        let replid = role.replication.state().history().replid;
        let mut inputs = role.lossless.inputs.lock();
        // A later marker of the same tenure only replaces the voters that count for the commit offset.
        if let Some(tenure) = &mut inputs.tenure {
            base::invariant!(
                tenure.marker.at < marker.at,
                "the log of a primary has shrunk to {}",
                marker.at
            );
            tenure.marker = marker;
        } else {
            role.lossless.last_writes.reset();
            role.barrier.start_tenure();
            inputs.tenure = Some(Tenure { start: (id, marker.at), replid, marker });
        }
        drop(inputs);
        self.apply_event(None, &Event::Available(true));
        self.services().settings_changed(None);
        self.lossless_changed(exclusive, None);
    }

    /// Appends a new ledger on a primary, and applies it to the cluster's routes.
    pub fn append_ledger(&self, exclusive: &Exclusive<'_>, ledger: &Ledger) {
        self.append_record(&ledger.to_string());
        self.lossless_changed(exclusive, None);
    }

    fn append_record(&self, record: &str) {
        base::invariant!(self.commits_replies(), "only an elected primary may log {record}");
        let mut batch = Batch::new();
        batch.keyless(&[b"PING", record.as_bytes()]);
        batch.finish(Framing::Plain);
        self.record_write(self.role().log.append(&batch), Written::Anywhere);
        self.apply_record(record.as_bytes());
    }

    /// Applies the argument of a `PING` in the replication stream, inside a request batch.
    pub(crate) fn apply_record(&self, record: &[u8]) {
        let mut records = self.role().lossless.records();
        records.apply(record);
        self.role().lossless.set_records(records);
    }

    /// Applies a change to the cluster and the drivers. `primary` is the node ID of a replica's primary.
    fn lossless_changed(&self, exclusive: &Exclusive<'_>, primary: Option<RunId>) {
        if let Some(cluster) = self.services().cluster() {
            cluster.lossless_changed(exclusive, primary);
        }
        self.role().log.wake_reader();
        self.role().replication.wake();
        self.connections().loops().wake();
    }

    /// Drops the replies that are not safe yet, without waiting for running commands. The role changes afterwards.
    pub fn end_tenure(&self) {
        self.close_tenure(false);
        self.apply_event(None, &Event::Available(false));
    }

    /// Ends the tenure, if there is one. With `is_complete`, all its replies may be sent.
    fn close_tenure(&self, is_complete: bool) {
        let barrier = &self.role().barrier;
        let mut inputs = self.role().lossless.inputs.lock();
        // The limits are raised before the tenure ends. An event loop that saw the end first would drop its replies.
        if inputs.tenure.take().is_some() && is_complete {
            barrier.publish_commit(Offset(u64::MAX));
            barrier.publish_lease(Millis(u64::MAX));
        }
        barrier.end_tenure();
        drop(inputs);
        self.connections().loops().wake();
    }

    /// Changes the barrier if a tenure is running, and wakes the event loops if `change` returns true.
    fn in_tenure(&self, change: impl FnOnce(&Barrier, &super::lossless::CommitInputs) -> bool) {
        let inputs = self.role().lossless.inputs.lock();
        // The lock keeps the tenure from ending or restarting during the change, which would otherwise count for the
        // next.
        let releases = inputs.tenure.is_some() && change(&self.role().barrier, &inputs);
        drop(inputs);
        if releases {
            self.connections().loops().wake();
        }
    }

    /// Makes the primary a replica whose log does not change. In a switchover, no command has run since a confirmed
    /// time, so all replies may be sent if the log is committed.
    pub fn resign(&self, exclusive: &Exclusive<'_>, is_switchover: bool) {
        self.close_tenure(is_switchover && self.commit_offset() >= self.role().log.end());
        if !is_switchover {
            // A failure of the node has paused its writes.
            self.pause_for_failover(exclusive, false);
        }
        self.follow_voter(exclusive, None);
    }

    /// Makes commands wait during a switchover, and stops the log from growing; or ends that.
    pub fn pause_for_switchover(&self, exclusive: &Exclusive<'_>, is_paused: bool) {
        self.apply_event(Some(exclusive), &Event::Switching(is_paused));
        self.pause_for_failover(exclusive, is_paused);
    }

    /// Performs a switchover from a lossless primary, and waits until its clients can find the new one.
    pub fn resign_for_shutdown(&self, is_aborted: &dyn Fn() -> bool) {
        let role = self.role();
        let began = base::clock::monotonic();
        let Some(service) = self.services().lossless() else { return };
        // The count includes the primary, so below 2 there is no voter that could take over.
        if !role.is_voter() || role.is_replica() || role.lossless.status().in_sync < 2 {
            return;
        }
        // When the entire group shuts down, the target never catches up.
        let timeout = Millis(self.settings().lossless_election_timeout.count());
        service.submit(LosslessRequest::Switchover { target: None, timeout: Some(timeout) }, None);
        let is_pending = |now: Millis| {
            // The driver starts the switchover asynchronously and may refuse it, so the wait for its start is limited.
            // After that, the node stays while commands are paused, and while it forwards writes for its clients.
            let is_starting =
                !role.is_replica() && now.since(began) < timeout.min(SWITCHOVER_START_MAX);
            let is_running = role.is_switching() || role.pause.is_forwarding(now);
            (is_starting || is_running) && now.since(began).0 < 4 * timeout.0
        };
        while is_pending(base::clock::monotonic()) && !is_aborted() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Publishes the status of the state machine, which decides whether commands are rejected for lack of a primary.
    pub fn publish_quorum(&self, status: Status) {
        let has_primary = status.primary.is_some() && !status.is_read_only;
        let is_stalled = status.is_stalled;
        // A log that has the primary's marker is a prefix of the primary's log, so the primary's commit offset applies
        // to it. Without a primary, `status.commit` is only what an earlier one has reported.
        let is_current = |marker: Arc<Marker>| {
            matches!(status.membership, Membership::Member { group, .. } if group == marker.group)
                && marker.term == status.term
        };
        if status.primary.is_some()
            && self.role().lossless.records().marker.is_some_and(is_current)
            && self.role().barrier.publish_stable(status.commit)
        {
            self.connections().loops().wake();
        }
        self.wake_exports();
        let limits = status.limits;
        let previous = std::mem::replace(&mut *self.role().lossless.status.lock(), status);
        if previous.limits != limits {
            self.derive_gates();
        }
        self.in_tenure(|barrier, _| barrier.set_stalled(is_stalled));
        if matches!(self.role().state().control, Control::Voters { is_available, .. } if is_available != has_primary)
        {
            self.apply_event(None, &Event::Available(has_primary));
        }
    }

    /// Sets the end of the primary's lease.
    pub fn confirm_lease(&self, until: Millis) {
        self.in_tenure(|barrier, _| barrier.publish_lease(until));
    }

    /// Makes the driver confirm that this node was still the primary at `at`, unless the lease covers that time.
    pub(super) fn request_confirmation(&self, at: Millis) {
        // If another reply has already requested this time or a later one, that confirmation covers this reply too.
        if self.role().barrier.lease_end() <= at
            && self.role().lossless.wanted.fetch_max(at.0, Ordering::SeqCst) < at.0
            && let Some(service) = self.services().lossless()
        {
            service.wake();
        }
    }

    /// Records the durable offsets of the replicas of the history `replid`.
    pub fn report_acks(&self, replid: RunId, rows: &[psync::primary::ReplicaRow]) {
        if self.role().needs_durable_log() {
            let acks = rows.iter().filter_map(|row| row.peer.voter.zip(row.durable)).collect();
            self.role().lossless.inputs.lock().acks = Some((replid, acks));
            self.advance_commit();
        }
    }

    /// Recomputes the commit offset, after an acknowledgment or an fsync. Costs one load on other nodes than primaries.
    pub fn advance_commit(&self) {
        if !self.commits_replies() {
            return;
        }
        // The tenure is read before the offsets, so that the comparison below detects offsets from an earlier one. The
        // end is read after the durable offset, which caps the commit offset and so cannot exceed that end.
        let tenure = self.role().barrier.tenure();
        let Some(durable) = self.persistence().append_only().durable() else { return };
        let end = self.role().log.end();
        self.in_tenure(|barrier, inputs| {
            // The offsets that were read in an earlier tenure may belong to another history.
            let offset = inputs.commit_offset(durable).filter(|_| barrier.tenure() == tenure);
            base::invariant!(
                offset <= Some(end),
                "committed {offset:?}, but the log ends at {end}"
            );
            offset.is_some_and(|offset| {
                // Both limits must advance, so this does not use `||`.
                barrier.publish_stable(offset) | barrier.publish_commit(offset)
            })
        });
        self.wake_exports();
    }

    /// Returns the offset after which the log must be dropped before the node replicates, if there is one. Each request is
    /// returned once.
    pub fn take_truncation(&self, _exclusive: &Exclusive<'_>) -> Option<Offset> {
        let role = self.role();
        let request = self.role().lossless.truncation.lock().take();
        let Membership::Member { group, .. } = role.lossless.membership() else { return None };
        let own = Position::of(group, role.lossless.records().marker.as_deref(), role.log.end());
        // The offset was computed for one position of the log. At any other, it might drop committed writes.
        request.filter(|(from, _)| *from == own).map(|(_, end)| end)
    }

    /// Returns whether a snapshot at `offset` may replace the data. A member's log never moves backwards, because its
    /// acknowledgments have been counted. The server at its primary's address may have lost its data since.
    pub fn accepts_snapshot(&self, snapshot: &AuxData, offset: Offset) -> bool {
        let Membership::Member { group, .. } = self.role().lossless.membership() else {
            return true;
        };
        let own = self.role().lossless.records().marker;
        let own = Position::of(group, own.as_deref(), self.role().log.end());
        // A log without a marker of this group has acknowledged nothing to it, so any snapshot may replace it.
        own.term == 0 || Position::of(group, snapshot.lossless.marker.as_deref(), offset) >= own
    }
}
