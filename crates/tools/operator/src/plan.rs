//! The planner: a pure function from the desired and observed state of a group to the next step.
//!
//! There are few steps, and each is idempotent. The operator may crash after any of them, because the next round plans
//! from the state that it observes. Rules are tried in order, and the first one that returns a step wins.
//!
//! Invariants: no step deletes a PVC, or without consent the last copy of the data. A ready pod is removed only while all others are ready, and a primary performs a
//! switchover first. The planner designates a primary only for a new group; elections are left to the sentinels, the
//! cluster and the voters.

mod autoscale;
mod cluster;
mod condition;
mod context;
mod display;
mod disruption;
mod health;
mod inputs;
mod lossless;
mod maintenance;
mod migration;
mod nodes;
mod placement;
mod pods;
mod restore;
mod rollout;
mod state;
mod takeover;
mod volumes;
mod zones;

#[cfg(test)]
mod tests;

use crate::group::Member;
pub use autoscale::pressure;
pub use cluster::ClusterOperation;
pub use condition::Condition;
use context::PlanContext;
pub use inputs::{
    Claim, ClaimRecord, ClaimUse, DesiredState, ObservedState, PlacementState, PlannerState, Pod,
    Policies, PreviousServers, RestorePhase, RestorePod, Stage, Templates, Timeouts, View,
    VolumeSpec, VolumeState, WindowState,
};
use lineage::{Position, compare};
pub use lossless::VoterChange;
pub use nodes::may_be_split;
pub use restore::awaits_backup;
pub use state::conditions;
pub use volumes::{assigned_claim, with_assigned_claims};

/// One reconciliation step.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "a round has one step")]
pub enum Step {
    /// Persist this state. Later steps may depend on it.
    SaveState(PlannerState),
    /// Create the PVC of this member.
    CreateClaim(Member),
    /// Expand a PVC.
    ExpandClaim {
        /// The name of the PVC.
        claim: String,
        /// The new size.
        bytes: u64,
    },
    /// Remove the owner references that would cause this PVC to be deleted.
    DisownClaim(String),
    /// Make the custom resource the owner of this PVC, so that they are deleted together.
    AdoptClaim(String),
    /// Configure a stateful set of another operator to retain its PVCs.
    RetainClaims(String),
    /// Record on a PVC that its server is the primary, for a recreated group that finds only the PVCs.
    MarkClaim {
        /// The name of the PVC.
        claim: String,
        /// A sequence number that is higher than those of the other PVCs.
        turn: u64,
    },
    /// Store a record on a PVC, for a recreated group.
    RecordClaim {
        /// The name of the PVC.
        claim: String,
        /// The record.
        record: ClaimRecord,
    },
    /// Label a pod with the shard that it serves.
    LabelShard {
        /// The name of the pod.
        pod: String,
        /// The index of the shard.
        shard: u16,
    },
    /// Create the pod of this member.
    CreatePod {
        /// The member.
        member: Member,
        /// Use the last known good manifest instead of the current one.
        is_former: bool,
    },
    /// Evict a ready pod, subject to disruption budgets.
    Evict {
        /// The name of the pod.
        pod: String,
        /// The UID, which distinguishes the pod from its replacement.
        uid: String,
        /// The reason, for the event.
        why: String,
    },
    /// Delete a pod that is not ready, or whose group is stopped.
    Remove {
        /// The name of the pod.
        pod: String,
        /// The UID, which distinguishes the pod from its replacement.
        uid: String,
        /// The reason, for the event.
        why: String,
        /// The pod's node is lost and cannot confirm the deletion.
        is_forced: bool,
    },
    /// Perform a switchover without losing writes.
    Switchover {
        /// The primary's pod.
        from: String,
        /// The replica's pod.
        to: String,
        /// The reason, for the event.
        why: String,
    },
    /// Send a command to nodes of a Redis Cluster.
    Cluster(ClusterOperation),
    /// Change the voters of a lossless group or shard.
    Lossless(VoterChange),
    /// Create the pod that restores a backup into the new cluster.
    Restore,
    /// Report the result of a promotion request, and remove its annotation.
    ReportPromotion(String),
    /// Report the result of declaring nodes dead, and remove the annotation.
    ReportDeadNodes(String),
    /// Wait until the described condition changes.
    Wait(String),
    /// The group is in its desired state.
    Idle,
}

type Rule = fn(&PlanContext<'_>) -> Option<Step>;

const RULES: &[Rule] = &[
    pods::pause,
    takeover::set_claim_owners,
    takeover::wait,
    pods::record_shared_settings,
    lossless::record,
    volumes::recover,
    migration::supervise,
    volumes::assign,
    pods::record_first_primary,
    pods::mark_claims,
    volumes::record,
    restore::end,
    restore::restart,
    nodes::remove_dead,
    pods::stop,
    pods::remove_ended,
    nodes::await_majority,
    nodes::remove_lost,
    rollout::refuse,
    pods::record_members,
    pods::make_claims,
    pods::make_pods,
    rollout::replace_stuck,
    disruption::reroute,
    pods::grow_claims,
    lossless::arrange_group,
    cluster::arrange,
    restore::begin,
    disruption::fence,
    disruption::shrink,
    disruption::drain,
    disruption::promote,
    placement::label,
    rollout::roll,
    migration::advance,
    migration::finish,
    rollout::approve,
    volumes::retire,
    placement::balance,
    autoscale::scale,
    restore::wait,
];

/// Returns the next step for a group.
pub fn next(desired: &DesiredState, observed: &ObservedState, timeouts: &Timeouts) -> Step {
    let cx = PlanContext { desired, observed, timeouts };
    let step = RULES.iter().find_map(|rule| rule(&cx));
    step.unwrap_or_else(|| match cx.unhealthy_reason(None) {
        Some(unhealthy_reason) => Step::Wait(unhealthy_reason),
        None => Step::Idle,
    })
}

/// Returns the fenced pods whose servers must be stopped now. A primary first performs a switchover, if it has an
/// eligible replica.
pub fn stopped(desired: &DesiredState, observed: &ObservedState) -> Vec<String> {
    let cx = PlanContext { desired, observed, timeouts: &Timeouts::default() };
    let may_stop = |name: &&String| !cx.is_primary(name) || cx.failover_target(name).is_none();
    observed.fenced.iter().filter(may_stop).cloned().collect()
}

/// Returns the pod that may start as the primary if there is none. In a new group, this is the first server. If the
/// PVCs of an earlier group exist, it is the last primary. After replication from an upstream group, it is the server
/// with the highest offset. Returns `None` once the group has had a primary, unless its data was lost with its pods.
pub fn first_primary(desired: &DesiredState, observed: &ObservedState) -> Option<String> {
    let cx = PlanContext { desired, observed, timeouts: &Timeouts::default() };
    let has_data = observed.memory.has_begun && !cx.is_emptied();
    let is_led = cx.primary().is_some() || desired.follows.is_some();
    if has_data || is_led || desired.shards.is_some() {
        return None;
    }
    let marker = |member: &Member| observed.claims.get(member.claim.as_ref()?)?.turn;
    let servers = cx.members().filter(|member| !member.is_witness);
    // Only running servers report an offset, and they have all replicated from the same upstream group.
    let offset = |member: &Member| Some(observed.pods.get(&member.name)?.report.as_ref()?.offset);
    let position = |member: &Member| Position::in_stream(offset(member).unwrap_or(0));
    // Ties go to the first server.
    let first = servers.min_by(|first, second| {
        let by_data = compare(&position(first), &position(second)).newest_first();
        marker(second).cmp(&marker(first)).then(by_data)
    });
    first.map(|member| member.name.clone())
}
