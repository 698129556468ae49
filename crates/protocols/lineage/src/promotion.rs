//! The rule that decides which node of a group or shard may be its primary. Sentinel, its startup check and Cluster share it.
//!
//! - Among the replicas that are reachable and may be promoted, the highest [`offset_in_group`] wins.
//! - A primary that has restarted yields to a replica for which [`replaces_primary`] is true.
//!
//! Neither function uses the age of a link. Callers use it only to decide whether a failover starts: once any replica is
//! recent enough, so is every replica with newer data.

use crate::{Position, Relation, compare};
use base::{Millis, Offset};

/// How long a failover waits for a connected replica that has newer data, or has not reported its position.
pub const REPLICA_WAIT_MAX: Millis = Millis(10_000);
/// How long the data of an unreachable node takes precedence. A node that was switched off for days must neither leave its
/// group without a primary, nor erase the writes of those days when it returns.
pub const ABSENCE_MAX: Millis = Millis(600_000);

/// What a node reports about its data.
#[derive(Clone, Copy, Debug)]
pub struct Dataset {
    /// The position of the data.
    pub position: Position,
    /// The amount of data, in any unit that both sides of a comparison use. It matters only for unrelated positions.
    pub size: u64,
}

/// How far a restarted primary has taken up service. It decides whose writes are lost if the primary has lost data and
/// then accepted new writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Its role is not confirmed yet, so only the data that it started with counts.
    Starting,
    /// It has served for less than [`ABSENCE_MAX`]. The side with more writes wins.
    Serving,
    /// It has served for longer, and its writes win.
    Established,
}

impl Stage {
    /// Returns the stage of a primary that has served for `duration`.
    pub fn after(duration: Millis) -> Stage {
        if duration < ABSENCE_MAX { Stage::Serving } else { Stage::Established }
    }
}

/// Returns whether `replica` must replace a `primary` that has restarted, instead of copying its data. O(1).
pub fn replaces_primary(replica: &Dataset, primary: &Dataset, stage: Stage) -> bool {
    match (compare(&replica.position, &primary.position), stage) {
        (Relation::Ahead, _) => true,
        (Relation::Behind | Relation::Equal, _) | (Relation::Diverged, Stage::Established) => false,
        (Relation::Diverged, Stage::Starting) => {
            replica.position.supersedes(&primary.position.at_branch())
        }
        (Relation::Diverged, Stage::Serving) => replica.position.supersedes(&primary.position),
        // The primary started empty, so everything that it has was written since. As with diverged histories, these
        // writes do not count while it is starting, and count against the replica's data while it is serving.
        (Relation::Unrelated, Stage::Starting) if primary.position.is_from_scratch => {
            replica.size > 0
        }
        (Relation::Unrelated, Stage::Serving) if primary.position.is_from_scratch => {
            replica.size > primary.size
        }
        // Nothing shows that the replica's data is newer, so only a primary with nothing to lose yields.
        (Relation::Unrelated, _) => primary.size == 0 && replica.size > 0,
    }
}

/// Returns the offset up to which `replica` has the history of its group, which makes all replicas comparable. A former
/// primary, or a replica that missed a failover, can have further writes that the group has discarded.
///
/// `members` are the positions of the nodes that have that history: the primary unless it has lost data, and the replicas
/// that have received its stream. O(members).
pub fn offset_in_group(replica: &Position, members: &[Position]) -> Offset {
    // A lagging replica reports where it changed to the new history, which can be before the actual branch point.
    let branch = members.iter().filter_map(|member| member.branch_from(replica)).max();
    if let Some(branch) = branch {
        return replica.offset.min(branch);
    }
    // Without a branch point, it is only known that the replica ranks behind these members.
    let has_moved_on = |member: &&Position| {
        let is_new_history =
            member.is_from_scratch && compare(replica, member) == Relation::Unrelated;
        is_new_history || replica.predates(member)
    };
    let limit =
        members.iter().filter(has_moved_on).map(|member| member.offset.0.saturating_sub(1)).min();
    limit.map_or(replica.offset, |limit| replica.offset.min(Offset(limit)))
}
