//! The node's part in active-passive replication between regions (see the `standby` crate).
//!
//! In a passive region, a node that would become the primary becomes the *standby primary*. It is a replica for the
//! engine, and a primary for clients, sentinels and the cluster bus. Its link is set by [`Node::link_standby`].
//!
//! The region state and the role change only under the exclusive keyspace lock.

use crate::node::Node;
use crate::role::replication::{LinkState, ReplicaRow};
use crate::role::state::{Event, LocalRole};
use crate::services::ClusterService;
use base::{HostPort, Offset, RunId};
use cluster::{Owner, Routes, SLOTS, SlotSet};
use conf::{Conflict, Mode};
use keyspace::Exclusive;
use oplog::{Batch, Framing};
use standby::{ActivePassiveState, LinkReport, Report, SlotChange};
use std::io;

/// The reason why the region state cannot change.
#[derive(Debug, thiserror::Error)]
pub enum ActivePassiveError {
    /// The node is in the middle of a switchover within its region.
    #[error("TRYAGAIN A failover is in progress")]
    FailingOver,
    /// A promotion would accept damaged data.
    #[error(
        "ERR Cannot promote this region: the data of this server is incomplete ({0}). Fail over to \
         a replica, or accept the loss with CONFIG SET replica-allow-incomplete-promotion yes"
    )]
    Incomplete(String),
    /// The node uses a mode that excludes a passive region.
    #[error("ERR Cannot make this region passive: {0}")]
    Mode(#[from] Conflict),
    /// The state cannot be made durable.
    #[error("ERR Cannot save the region state: {0}")]
    Save(#[from] io::Error),
}

impl Node {
    /// Checks that the node's other modes permit it to use `mode`.
    ///
    /// # Errors
    /// Returns the conflict.
    pub fn check_mode(&self, mode: Mode) -> Result<(), Conflict> {
        let is_passive = self.role().is_passive();
        Mode::check(|one| {
            one == mode || self.settings().enables(one) || one == Mode::Passive && is_passive
        })
    }

    /// Any region can be fenced, because two regions must never both accept writes.
    fn check_region(&self, state: &ActivePassiveState) -> Result<(), Conflict> {
        if state.is_passive && !state.is_fenced() { self.check_mode(Mode::Passive) } else { Ok(()) }
    }

    /// Sets the region state at startup, before the data is loaded and the node gets its role.
    ///
    /// # Errors
    /// Returns the conflict with another mode.
    pub fn restore_region(&self, state: ActivePassiveState) -> Result<(), Conflict> {
        self.check_region(&state)?;
        if state.is_passive {
            self.apply_event(None, &Event::RestorePassive);
        }
        self.role().standby.set(state);
        Ok(())
    }

    /// Saves and applies a new region state. A primary is demoted or promoted accordingly.
    ///
    /// # Errors
    /// Returns the reason why the state is unchanged, or why a fence is in effect but not saved.
    pub fn change_region(
        &self,
        exclusive: &Exclusive<'_>,
        state: ActivePassiveState,
    ) -> Result<(), ActivePassiveError> {
        let role = self.role();
        let before = self.role().standby.state();
        // A repeated request still has work to do if the fence of the first one could not be saved.
        if before == state && !role.standby.status().is_unsaved {
            return Ok(());
        }
        self.check_region(&state)?;
        let changes_mode = before.is_passive != state.is_passive;
        if changes_mode && role.pause.is_failing_over() {
            return Err(ActivePassiveError::FailingOver);
        }
        let is_promotion = changes_mode && role.is_standby();
        // A promotion makes this data the source of all regions. A failed node may do that only with the
        // administrator's consent, and never in the middle of a reload, when it has no keys.
        let accepts_damage = is_promotion && self.data().failure().has_failed();
        let may_accept =
            self.settings().replica_allow_incomplete_promotion.get() && !self.data().is_loading();
        if accepts_damage && !may_accept {
            return Err(ActivePassiveError::Incomplete(
                self.data().failure().reason().unwrap_or_default(),
            ));
        }
        before.assert_successor(&state, is_promotion);
        // The state is saved before it applies. Otherwise a restart could undo a change that clients have seen.
        let saved = self.services().standby().map_or(Ok(()), |service| service.save(&state));
        // A full disk must not leave two regions active. The error makes the promoted region repeat its request.
        if saved.is_err() && !state.is_fenced() {
            return saved.map_err(ActivePassiveError::Save);
        }
        if before.mode() != state.mode() {
            tracing::warn!("This region is now {} (generation {})", state.mode(), state.highest);
        }
        let changes_source = before.peers != state.peers;
        role.standby.set(state);
        role.standby.status().is_unsaved = saved.is_err();
        if accepts_damage {
            crate::data::recovery::accept(self, exclusive);
        }
        if changes_mode {
            self.apply_event(Some(exclusive), &Event::Passive(!before.is_passive));
        } else if changes_source {
            self.link_standby(exclusive, None);
        }
        if changes_mode || before.is_regional() != role.standby.is_regional() {
            self.services().settings_changed(Some(exclusive));
        }
        if let Some(cluster) = self.services().cluster().filter(|_| is_promotion) {
            cluster.region_promoted(exclusive);
        }
        if let Some(service) = self.services().standby() {
            service.wake();
        }
        saved.map_err(ActivePassiveError::Save)
    }

    /// Makes a standby primary replicate from `source`, or stop. Does nothing on other nodes.
    pub fn link_standby(&self, exclusive: &Exclusive<'_>, source: Option<HostPort>) {
        // A switchover within the region waits for the end of the log, which must not move.
        let source = source.filter(|_| !self.role().pause.is_failing_over());
        if self.role().is_standby() && self.role().upstream() != source {
            self.apply_event(Some(exclusive), &Event::Source(source));
        }
    }

    /// Returns whether a snapshot of the history `replid` may replace the data. A link reconnects on its own, so the
    /// source of a standby primary may have changed since it was checked.
    pub fn accepts_history(&self, replid: RunId) -> bool {
        !self.role().is_standby() || self.role().standby.status().approved == Some(replid)
    }

    /// Discards the state that refers to offsets, because a full sync has installed a snapshot at `offset`.
    pub fn reset_stream_positions(&self, _exclusive: &Exclusive<'_>, offset: Offset) {
        let mut status = self.role().standby.status();
        status.claims.reset(offset);
        status.progress = standby::Progress::default();
    }

    /// Returns whether the node can sync its replicas. A standby primary with data does so even without a source.
    pub fn serves_syncs(&self) -> bool {
        let replication = &self.role().replication;
        let has_data = || self.role().log.end().0 > 0 || replication.state().link.ever_synced;
        // The data of a failed voter may differ from its log, and another voter replaces it.
        let is_failed_voter = self.role().is_voter() && self.data().failure().has_failed();
        // A primary has the authoritative data, and a replica has current data while its link is up. A standby primary
        // may be without a source for long, and its replicas must be able to sync meanwhile.
        !self.role().is_replica() && !is_failed_voter
            || replication.is_link_up()
            || self.role().is_standby() && has_data() && !self.data().failure().has_failed()
    }

    /// Logs the slots that an active primary gains and releases with the table `after`, before that is applied.
    pub fn log_slot_change(&self, after: &Routes) {
        if !self.role().standby.is_regional() || !self.originates() {
            return;
        }
        let before = self.data().slots().routes();
        let mut change = SlotChange::default();
        for slot in 0..SLOTS {
            match (before.owner(slot) == Owner::Me, after.owner(slot)) {
                (false, Owner::Me) => change.gained.insert(slot),
                (true, Owner::Other(_)) => change.released.insert(slot),
                _ => {}
            }
        }
        if change != SlotChange::default() {
            let mut batch = Batch::new();
            batch.keyless(&change.encode().each_ref().map(String::as_bytes));
            batch.finish(Framing::Plain);
            self.role().log().append(&batch);
            self.flush_log();
        }
    }

    /// Handles a slot record of the stream, inside a request batch and before it is applied.
    pub fn note_slot_change(&self, change: &SlotChange) {
        if self.role().is_standby() {
            let mut status = self.role().standby.status();
            status.claims.handle_record(self.role().log.end(), change);
            status.held_since = Some(base::clock::monotonic());
        }
    }

    /// Returns whether the stream must wait at a record, because this standby primary still owns a released slot.
    pub fn holds_stream(&self, released: &SlotSet) -> bool {
        let routes = self.data().slots().routes();
        let is_owner = released.iter().any(|slot| routes.owner(slot) == Owner::Me);
        let mut status = self.role().standby.status();
        // Only `note_slot_change` starts the wait, so one that the driver has ended by clearing the time stays ended.
        status.held_since = status.held_since.filter(|_| is_owner);
        status.held_since.is_some() && self.role().is_standby()
    }

    /// Returns the status of a standby primary's link, or the default on other nodes.
    pub fn standby_link(&self) -> LinkReport {
        let replication = &self.role().replication;
        if !self.role().is_standby() {
            return LinkReport::default();
        }
        let (source, fault) = {
            let state = replication.state();
            // The cause of an earlier failure is irrelevant once a snapshot arrives.
            (
                self.role().upstream(),
                state.link.fault.clone().filter(|_| state.link.state != LinkState::Sync),
            )
        };
        let applied = self.role().log.end();
        let is_up = replication.is_link_up();
        let now = base::clock::monotonic();
        let status = self.role().standby.status();
        LinkReport {
            error: status.error.clone().or(fault.filter(|_| source.is_some() && !is_up)),
            source,
            is_up,
            is_drained: status.is_drained,
            lag: status.progress.lag(now, applied),
            lag_bytes: status.progress.lag_bytes(applied),
        }
    }

    /// Returns the reply to `STANDBY STATE`. The caller holds no shard lock.
    pub fn standby_report(&self) -> Report {
        let role = self.role();
        let shards = || self.services().cluster().map(ClusterService::shards).unwrap_or_default();
        let own = |shards: &[cluster::ShardView]| {
            let own = shards.iter().find(|shard| shard.is_own);
            own.map(|shard| shard.slots.clone()).unwrap_or_default()
        };
        // The state comes first: the offset of a passive region is then final.
        let region = role.standby.state();
        let before = shards();
        let state = role.replication.state();
        let history = state.history();
        let offset = role.log.end();
        let local = role.local();
        let replicas = state.replicas.iter().filter_map(ReplicaRow::candidate);
        let replicas: Vec<_> = replicas.map(|one| HostPort::new(one.host, one.port)).collect();
        drop(state);
        let shards = shards();
        Report {
            state: region,
            identity: role.identity(),
            is_primary: local == LocalRole::Primary,
            history,
            offset,
            has_keys: self.data().key_count() > 0,
            databases: Some(self.databases()),
            rules: keyspace::Slot::installed_rules().to_string(),
            neighbors: role.local_primary().into_iter().chain(replicas).collect(),
            // The node has owned these slots both before and after the offset was read.
            slots: own(&before).and(&own(&shards)),
            shards,
            link: self.standby_link(),
        }
    }
}
