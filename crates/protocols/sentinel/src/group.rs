//! A monitored group: a named primary, its replicas, the other sentinels that monitor it, and any failover in progress.

use crate::instance::InstanceId;
use crate::settings::GroupSettings;
use base::{HostPort, Millis, RunId};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of replicas, and of sentinels, per group. Further ones are ignored and logged.
pub const MEMBERS_MAX: usize = 1_000;

/// A step of a failover, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Waiting to be elected.
    WaitStart,
    SelectReplica,
    /// The primary is performing a switchover.
    Switchover,
    SendPromotion,
    WaitPromotion,
    /// Reconfiguring the other replicas.
    Reconfigure,
    /// Finished. The new primary is registered under the group's name at the end of this iteration.
    UpdateConfig,
}

impl Step {
    /// Returns the name shown by `SENTINEL MASTER`.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Step::WaitStart => "wait_start",
            Step::SelectReplica => "select_slave",
            Step::SendPromotion => "send_slaveof_noone",
            // Clients see both steps as one.
            Step::Switchover | Step::WaitPromotion => "wait_promotion",
            Step::Reconfigure => "reconf_slaves",
            Step::UpdateConfig => "update_config",
        }
    }
}

/// The reason why a sentinel starts a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The primary is down.
    Down,
    /// A user requested the failover, so no election is needed.
    Manual,
    /// The primary has reported a switchover that only remains to be announced (`external_switchover.rs`).
    Switchover,
    /// Another sentinel reports a different primary for the same epoch (`dispute.rs`). The primary is not replaced.
    Dispute,
}

impl Cause {
    /// Returns whether the failover needs no election.
    pub(crate) fn is_forced(self) -> bool {
        matches!(self, Cause::Manual | Cause::Switchover)
    }
}

/// A failover that this sentinel tries to lead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failover {
    pub(crate) epoch: u64,
    pub(crate) started: Millis,
    pub(crate) step: Step,
    pub(crate) step_since: Millis,
    pub(crate) cause: Cause,
    pub(crate) promoted: Option<InstanceId>,
    /// When the primary rejected the switchover because the replica was not connected, unless it has been requested again.
    pub(crate) rejected_at: Option<Millis>,
    /// Whether the old primary has been reconfigured as a replica of the promoted one.
    pub(crate) is_old_reconfigured: bool,
    /// Whether the old primary has given up its role itself, in a switchover.
    pub(crate) has_old_resigned: bool,
}

/// The state of a primary that has restarted with a new run ID; see `guard.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reboot {
    /// The restart was detected at this time, and fresh INFO from the replicas is pending.
    Checking(Millis),
    /// The primary has less data than a replica, and is treated as down.
    LostData,
}

/// The epochs and the vote of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupEpochs {
    pub(crate) config_epoch: u64,
    pub(crate) leader_epoch: u64,
    pub(crate) leader: Option<RunId>,
}

/// One monitored group.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) settings: GroupSettings,
    pub(crate) primary: InstanceId,
    pub(crate) replicas: BTreeMap<HostPort, InstanceId>,
    pub(crate) sentinels: BTreeMap<RunId, InstanceId>,
    /// The epoch of the failover that made `primary` primary.
    pub(crate) config_epoch: u64,
    /// This sentinel's vote, and its epoch: one vote per epoch.
    pub(crate) leader: Option<RunId>,
    pub(crate) leader_epoch: u64,
    /// The epochs and the vote in the last `Persist`, for assertions.
    pub(crate) persisted: GroupEpochs,
    pub(crate) objectively_down: Option<Millis>,
    pub(crate) failover: Option<Failover>,
    /// The target and time of a switchover that the primary has reported.
    pub(crate) switched_over: Option<(HostPort, Millis)>,
    /// The earliest time at which this sentinel may start a failover.
    pub(crate) not_before: Millis,
    /// The time until which this sentinel defers to the candidate that it voted for.
    pub(crate) deferred_until: Millis,
    /// The time until which this sentinel starts a failover only if it has a replica to promote.
    pub(crate) needs_replica_until: Millis,
    /// The time until which this sentinel asks the others for replicas, although it knows some.
    pub(crate) learns_replicas_until: Millis,
    /// The delay that was last logged.
    pub(crate) delay_logged: Option<Millis>,
    /// The randomized start time of this sentinel's election, which keeps candidates apart.
    pub(crate) start_at: Option<Millis>,
    /// The number of consecutive lost elections, for the backoff.
    pub(crate) lost_elections: u32,
    pub(crate) reboot: Option<Reboot>,
    /// Replicas that were ignored because they have a hostname, and have already been logged.
    pub(crate) refused: BTreeSet<HostPort>,
}

impl Group {
    /// Creates a newly configured group.
    pub(crate) fn new(settings: GroupSettings, primary: InstanceId) -> Group {
        Group {
            settings,
            primary,
            replicas: BTreeMap::new(),
            sentinels: BTreeMap::new(),
            config_epoch: 0,
            leader: None,
            leader_epoch: 0,
            persisted: GroupEpochs::default(),
            objectively_down: None,
            failover: None,
            switched_over: None,
            not_before: Millis(0),
            deferred_until: Millis(0),
            needs_replica_until: Millis(0),
            learns_replicas_until: Millis(0),
            delay_logged: None,
            start_at: None,
            lost_elections: 0,
            reboot: None,
            refused: BTreeSet::new(),
        }
    }

    /// Returns the current epochs and vote.
    pub(crate) fn epochs(&self) -> GroupEpochs {
        let Group { config_epoch, leader_epoch, leader, .. } = *self;
        GroupEpochs { config_epoch, leader_epoch, leader }
    }

    /// Returns all instances: the primary, then the replicas, then the sentinels.
    pub(crate) fn members(&self) -> Vec<InstanceId> {
        let others = self.replicas.values().chain(self.sentinels.values());
        std::iter::once(self.primary).chain(others.copied()).collect()
    }

    /// Returns the step of the failover in progress.
    pub(crate) fn step(&self) -> Option<Step> {
        self.failover.map(|failover| failover.step)
    }

    /// Returns the promoted replica, once it is a primary and is announced to other sentinels.
    pub(crate) fn announced_promotion(&self) -> Option<InstanceId> {
        let failover = self.failover?;
        let reported = matches!(failover.step, Step::Reconfigure | Step::UpdateConfig);
        failover.promoted.filter(|_| reported)
    }

    /// Returns the primary that is reported to clients. In the last steps of a failover, this is the promoted replica.
    pub(crate) fn current_primary(&self) -> InstanceId {
        self.announced_promotion().unwrap_or(self.primary)
    }

    /// Returns whether `id` is the replica being promoted.
    pub(crate) fn is_promoted(&self, id: InstanceId) -> bool {
        self.failover.is_some_and(|failover| failover.promoted == Some(id))
    }
}
