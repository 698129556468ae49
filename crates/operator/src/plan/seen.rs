//! What the planner looks at.

use crate::facts::Report;
use crate::group::Member;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use wireclient::member;

/// What there should be.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wanted {
    /// The pods, the first primaries first.
    pub members: Vec<Member>,
    /// Over how many primaries the keys are spread; `None` is a group without slots.
    pub shards: Option<u16>,
    /// How many replicas a primary has.
    pub replicas: u16,
    /// The group whose primary all servers follow: none of them takes writes.
    pub follows: Option<String>,
    /// No pods.
    pub is_stopped: bool,
    /// The pods as the manifest describes them.
    pub templates: Templates,
    /// As the last one did with which all worked.
    pub former: Option<Templates>,
    /// Tells the settings from others.
    pub settings: String,
    /// The size of a claim.
    pub claim_bytes: Option<u64>,
    /// How the pod is made that restores a backup into a new cluster, if the manifest wants one.
    pub restore: Option<String>,
}

/// How the pods of a group are to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Templates {
    /// Tells them from others, whatever the number of pods.
    pub version: String,
    /// What each member's pod bears that was made so.
    pub of: BTreeMap<String, String>,
}

/// What there is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Seen {
    /// The group's pods.
    pub pods: BTreeMap<String, Pod>,
    /// Its claims.
    pub claims: BTreeMap<String, Claim>,
    /// What was written down.
    pub memory: Memory,
    /// The user wants nothing to be done.
    pub is_paused: bool,
    /// Pods whose servers the user wants to stand still.
    pub fenced: BTreeSet<String>,
    /// The pod that the user wants to lead.
    pub promoted: Option<String>,
    /// What another operator has left, while no pod of ours is there.
    pub former: Option<Former>,
    /// The pod that restores a backup.
    pub restorer: Option<Restorer>,
}

/// Servers that somebody else runs in pods that are called as ours would be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Former {
    /// The pod whose server leads, if one does.
    pub primary: Option<String>,
    /// The stateful sets that would take their claims with them.
    pub takes_claims: Vec<String>,
    /// What has to be done by the user before this group can begin.
    pub request: String,
    /// They are not of this group at all.
    pub is_foreign: bool,
}

/// A claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// How much it asks for.
    pub bytes: u64,
    /// The pod that it is for.
    pub server: String,
    /// Its server has led the group; the highest one did so last.
    pub turn: Option<u64>,
    /// It has grown, and its pod sees that after a restart only.
    pub needs_restart: bool,
    /// Kubernetes would delete it with something else, though the manifest does not ask for that.
    pub is_tied: bool,
    /// Why it cannot grow to the wanted size.
    pub growth_error: Option<String>,
}

/// What must not be forgotten between two steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// The group has had a primary, or a cluster all its slots: from then on nobody begins anew.
    pub has_begun: bool,
    /// The version with which all worked last.
    pub good: Option<String>,
    /// The version whose first pod did not come up.
    pub refused: Option<String>,
    /// Over how many primaries the slots were shared out.
    pub shards: u16,
    /// Whether a cluster has got the backup that it begins with.
    pub restoring: Restoring,
    /// Whose data count, wanted or not: all who had a pod and were not dismissed. They come back when all pods were gone,
    /// though the group was made smaller meanwhile.
    pub crew: Vec<Member>,
}

/// How far a new cluster is with its backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restoring {
    /// No cluster was there to take it; or none was wanted when there was one.
    #[default]
    NotYet,
    /// From here on all data are the backup's.
    Begun,
    /// From here on they are the clients'.
    Done,
}

/// The pod that restores a backup. It tries again and again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restorer {
    /// Its name.
    pub name: String,
    /// Tells it from others of its name.
    pub uid: String,
    /// What it was made from.
    pub template: String,
    /// How far it has come.
    pub stage: Stage,
    /// All is restored.
    pub is_done: bool,
    /// Why it has failed last.
    pub complaint: Option<String>,
}

/// How far a pod has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// It was made, and does not serve yet.
    #[default]
    Starting,
    /// It does not start, for this reason.
    Stuck(String),
    /// It serves.
    Ready,
    /// It was told to end.
    Ending,
    /// It has ended, and will not start again.
    Ended,
}

/// A pod.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Pod {
    /// Tells it from others of its name.
    pub uid: String,
    /// What it was made from.
    pub template: String,
    /// The settings it was made with.
    pub settings: String,
    /// It was made before the user asked for a restart.
    pub is_old: bool,
    /// It has no data.
    pub is_witness: bool,
    /// It is not labelled as a primary, so the Service for writes does not route to it.
    pub lacks_primary_label: bool,
    /// How far it has come.
    pub stage: Stage,
    /// How long it has been so, by the clock of the one who looks.
    pub since: Duration,
    /// For how long nothing was heard of its node.
    pub node_silent: Option<Duration>,
    /// Its node is being emptied.
    pub is_leaving_node: bool,
    /// What its agent says; none if it does not answer.
    pub report: Option<Report>,
    /// What its server says of the Redis Cluster.
    pub view: Option<View>,
}

/// What a node says of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// What it says of itself.
    pub me: member::Member,
    /// And of the others.
    pub others: Vec<member::Member>,
    /// Slots are on their way from it or to it.
    pub is_moving: bool,
    /// How many keys it has.
    pub keys: u64,
}

impl View {
    /// What it says of that one.
    pub fn of(&self, id: &str) -> Option<&member::Member> {
        self.all().find(|member| member.id == id)
    }

    /// All members that it knows, itself first.
    pub fn all(&self) -> impl Iterator<Item = &member::Member> {
        [&self.me].into_iter().chain(&self.others)
    }
}

/// How long one waits before one gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// For a node of which nothing is heard.
    pub node: Duration,
    /// For a pod that cannot start.
    pub stuck: Duration,
    /// For a pod that starts, and does not serve.
    pub start: Duration,
}

impl Default for Patience {
    fn default() -> Patience {
        Patience {
            node: Duration::from_mins(5),
            stuck: Duration::from_mins(1),
            start: Duration::from_mins(10),
        }
    }
}
