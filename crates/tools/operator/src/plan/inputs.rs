//! The planner's input types.

mod volumes;

use crate::facts::Report;
use crate::group::operations::Autoscaling;
use crate::group::{Member, UnreachableNodes};
use client::member;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
pub use volumes::{ClaimRecord, ClaimUse, VolumeSpec, VolumeState};

/// The desired state of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredState {
    /// The pods, starting with the initial primaries.
    pub members: Vec<Member>,
    /// The number of shards, or `None` for an unsharded group.
    pub shards: Option<u16>,
    /// The number of replicas of each primary.
    pub replicas: u16,
    /// The upstream group that all servers replicate from. If set, no server accepts writes.
    pub follows: Option<String>,
    /// Each group or shard must be in lossless mode.
    pub is_lossless: bool,
    /// The group must run no pods.
    pub is_stopped: bool,
    /// The pod templates of the current manifest.
    pub templates: Templates,
    /// The pod templates of the last known good manifest.
    pub former: Option<Templates>,
    /// The hash of the settings.
    pub settings: String,
    /// The size of each PVC.
    pub claim_bytes: Option<u64>,
    /// The other properties of the volumes.
    pub volumes: VolumeSpec,
    /// The template hash of the pod that restores a backup into a new cluster, if the manifest specifies a restore.
    pub restore: Option<String>,
    /// The policies of the group.
    pub policies: Policies,
}

/// The policies that the planner applies.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent policies")]
pub struct Policies {
    /// The manifest specifies zones, over which the primaries are balanced.
    pub has_zones: bool,
    /// The state of the maintenance window.
    pub window: WindowState,
    /// The current templates change passwords, users or TLS, which never waits for the window.
    pub is_urgent: bool,
    /// The current templates would destroy data, and wait for the user's consent.
    pub is_held: bool,
    /// A server needs a replica to change its template, because it would lose its data or the change must be online.
    pub needs_replica: bool,
    /// The servers have neither an AOF nor snapshots, so a volume does not preserve their data.
    pub is_volatile: bool,
    /// The policy for unreachable nodes.
    pub unreachable_nodes: UnreachableNodes,
    /// The autoscaling of shards.
    pub autoscaling: Option<Autoscaling>,
    /// The settings from `settingsFrom` that are in effect.
    pub shared_settings: Vec<(String, String)>,
    /// The reason why the current content of `settingsFrom` is not in effect.
    pub shared_refusal: Option<String>,
}

/// The state of a maintenance window at the time of planning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WindowState {
    /// The group has no window.
    #[default]
    Unrestricted,
    /// The window is open.
    Open,
    /// The window opens next at this time.
    ClosedUntil(String),
}

/// The template hashes of a group's pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Templates {
    /// An identifier of the templates that does not depend on the number of pods.
    pub version: String,
    /// The template hash of each member's pod.
    pub of: BTreeMap<String, String>,
}

/// The observed state of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObservedState {
    /// The group's pods.
    pub pods: BTreeMap<String, Pod>,
    /// The group's PVCs.
    pub claims: BTreeMap<String, Claim>,
    /// The persisted planner state.
    pub memory: PlannerState,
    /// The user has paused reconciliation.
    pub is_paused: bool,
    /// The pods that the user has fenced.
    pub fenced: BTreeSet<String>,
    /// The pod that the user has requested to promote.
    pub promoted: Option<String>,
    /// The nodes that the user has declared dead.
    pub dead_nodes: BTreeSet<String>,
    /// The user allows the removal of the last copy of the data.
    pub allows_data_loss: bool,
    /// The servers of a previous operator, while the group has no pods of its own.
    pub former: Option<PreviousServers>,
    /// The pod that restores a backup.
    pub restorer: Option<RestorePod>,
    /// How long the result of [`super::pressure`] has been the same, on the operator's clock.
    pub pressure_since: Duration,
}

/// Servers of another owner, in pods that have the names of this group's pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreviousServers {
    /// The pod of the primary, if there is one.
    pub primary: Option<String>,
    /// The stateful sets whose deletion would also delete their PVCs.
    pub takes_claims: Vec<String>,
    /// The action that the user must take before this group can start.
    pub request: String,
    /// The servers are unrelated to this group.
    pub is_foreign: bool,
}

/// The observed state of a PVC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Claim {
    /// The requested size.
    pub bytes: u64,
    /// The pod that the PVC belongs to.
    pub server: String,
    /// Set if the server has been the primary. The highest value marks the most recent primary.
    pub turn: Option<u64>,
    /// The PVC was expanded, and the pod needs a restart to see the new size.
    pub needs_restart: bool,
    /// Kubernetes would delete the PVC with one of its owners, although the manifest does not request that.
    pub is_tied: bool,
    /// The manifest requests the deletion of the PVC with the group, but the PVC has no owner.
    pub needs_owner: bool,
    /// The reason why the PVC cannot be expanded to the desired size.
    pub growth_error: Option<String>,
    /// The member that the PVC was created for, unless only its name relates it to the group.
    pub member: Option<Member>,
    /// The state that is stored on the PVC.
    pub record: Option<ClaimRecord>,
    /// The manifest specifies another storage class.
    pub has_other_class: bool,
    /// The PVC has no volume yet, and no source of data.
    pub is_blank: bool,
    /// The PVC is being deleted.
    pub is_deleted: bool,
}

impl Claim {
    /// Returns the recorded use of the PVC.
    pub fn usage(&self) -> Option<ClaimUse> {
        self.record.as_ref().map(|record| record.usage)
    }

    /// Returns whether the PVC is smaller than `bytes`, and is not going to be replaced anyway.
    pub fn is_expandable_to(&self, bytes: u64) -> bool {
        self.bytes < bytes && !self.has_other_class
    }
}

/// The planner state that persists between steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlannerState {
    /// The group has had a primary, or the cluster has had all slots assigned. After that, it is not initialized again.
    pub has_begun: bool,
    /// New servers start in lossless mode. A new group has this from the start, so that it never acknowledges a write
    /// without a quorum. An existing group has it once it has been converted, so that it serves until then.
    pub is_lossless: bool,
    /// The last version with which all pods were healthy.
    pub good: Option<String>,
    /// The version whose first pod failed to start.
    pub refused: Option<String>,
    /// The number of primaries over which the slots were last balanced.
    pub shards: u16,
    /// Slots have been migrated since they were last balanced.
    pub is_rebalancing: bool,
    /// The progress of a new cluster's restore.
    pub restoring: RestorePhase,
    /// The members whose data matters, desired or not: all that have had a pod and have not been removed. They are
    /// recreated after all pods were deleted, even if the group was scaled down in the meantime.
    #[serde(rename = "crew")]
    pub roster: Vec<Member>,
    /// The identity of the data, and the progress of a move to other volumes.
    pub volumes: VolumeState,
    /// The placement of a cluster.
    pub placement: PlacementState,
    /// A version, and the members whose pods use it even outside the maintenance window.
    pub updated: (String, BTreeSet<String>),
    /// The number of shards that autoscaling has chosen, or 0.
    pub autoscaled_shards: u16,
    /// The last valid settings from `settingsFrom`.
    pub shared_settings: Vec<(String, String)>,
}

/// The persistent state of a cluster's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlacementState {
    /// The shard of each pod that serves another shard than its name implies.
    pub shards: BTreeMap<String, u16>,
    /// The UID of the pod that the user promoted last. Balancing over nodes moves other primaries instead.
    pub promoted: Option<String>,
}

/// The progress of restoring a backup into a new cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorePhase {
    /// The cluster has not formed yet, or no restore was specified when it formed.
    #[default]
    NotYet,
    /// The restore has started, and all data comes from the backup.
    Begun,
    /// The restore is complete, and the data belongs to the clients.
    Done,
}

/// The pod that restores a backup. It retries until it succeeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestorePod {
    /// The name of the pod.
    pub name: String,
    /// The UID, which distinguishes the pod from others with the same name.
    pub uid: String,
    /// The template hash.
    pub template: String,
    /// The lifecycle stage.
    pub stage: Stage,
    /// The restore has completed.
    pub is_done: bool,
    /// The message of the last failure.
    pub failure_message: Option<String>,
}

/// The lifecycle stage of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The pod exists but is not ready yet.
    #[default]
    Starting,
    /// The pod cannot start, for this reason.
    Stuck(String),
    /// The pod is ready.
    Ready,
    /// The pod is terminating.
    Terminating,
    /// The pod has terminated and will not restart.
    Terminated,
}

/// The observed state of a pod.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Pod {
    /// The UID, which distinguishes the pod from others with the same name.
    pub uid: String,
    /// The template hash.
    pub template: String,
    /// The hash of the settings that the pod was created with.
    pub settings: String,
    /// The pod was created before the user requested a restart.
    pub is_old: bool,
    /// The pod was created by this release of the operator.
    pub is_of_this_release: bool,
    /// The pod is a witness, which has no data.
    pub is_witness: bool,
    /// The pod is not labelled as a primary, so the Service for writes does not route to it.
    pub is_missing_primary_label: bool,
    /// The pod is labelled as lost, so only headless Services route to it.
    pub is_out_of_service: bool,
    /// The server's container has run, so the pod may have data.
    pub has_started: bool,
    /// The lifecycle stage.
    pub stage: Stage,
    /// How long the pod has been in this stage, on the operator's clock.
    pub since: Duration,
    /// How long the pod's node has been unresponsive.
    pub node_silent: Option<Duration>,
    /// The pod's node has the out-of-service taint.
    pub is_node_dead: bool,
    /// The pod's node is being drained.
    pub is_leaving_node: bool,
    /// The name of the pod's node.
    pub node: Option<String>,
    /// The value of the pod's shard label.
    pub shard: u16,
    /// The PVC that the pod mounts as its data directory.
    pub claim: Option<String>,
    /// The hash of the settings with which an init container has yet to restore a backup.
    pub restore_settings: Option<String>,
    /// A container of the pod that was last terminated by an OOM kill.
    pub oom_killed: Option<String>,
    /// The availability zone of the pod's node.
    pub zone: Option<String>,
    /// The scheduler's reason why no node can run the pod.
    pub unschedulable: Option<String>,
    /// The agent's report, or `None` if the agent does not respond.
    pub report: Option<Report>,
    /// The server's view of the Redis Cluster.
    pub view: Option<View>,
}

/// A node's view of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The node's own entry.
    pub me: member::Member,
    /// The entries of the other nodes.
    pub others: Vec<member::Member>,
    /// A slot migration from or to the node is in progress.
    pub is_moving: bool,
    /// The node replies with `CLUSTERDOWN`.
    pub is_down: bool,
    /// The number of keys on the node.
    pub keys: u64,
    /// The memory that counts towards `maxmemory`, and `maxmemory`, in bytes.
    pub memory: (u64, u64),
}

impl View {
    /// Returns the entry of the node `id`.
    pub fn of(&self, id: &str) -> Option<&member::Member> {
        self.all().find(|member| member.id == id)
    }

    /// Returns all entries, starting with the node's own.
    pub fn all(&self) -> impl Iterator<Item = &member::Member> {
        [&self.me].into_iter().chain(&self.others)
    }
}

/// The planner's timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout for an unresponsive node.
    pub node: Duration,
    /// The timeout for a primary that clients cannot reach. It exceeds the period of the readiness probe.
    pub unreachable: Duration,
    /// The timeout for a pod that cannot start.
    pub stuck: Duration,
    /// The timeout for a pod that starts but does not become ready.
    pub start: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            node: Duration::from_mins(5),
            unreachable: Duration::from_secs(3),
            stuck: Duration::from_mins(1),
            start: Duration::from_mins(10),
        }
    }
}
