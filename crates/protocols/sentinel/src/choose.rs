//! Selects the replica to promote.
//!
//! As in Redis, a replica is excluded if it is down or unreachable, has priority 0, has not replied to INFO or PING for
//! too long, or has been disconnected from the primary for too long. The last condition does not apply to a replica that is
//! ahead of an eligible one. The target of a completed switchover (`external_switchover.rs`) takes precedence over all others.
//!
//! Among the rest, Redis prefers the lowest priority, then the highest offset, then the smallest run ID. A manual
//! failover uses the same order among the connected replicas, which the primary can bring up to date. If none is
//! connected, or the primary is down, the offset comes first, so that writes acknowledged by one replica (WAIT) are not lost because of a priority.
//!
//! Unlike in Redis, a replica that never completed its initial sync is excluded as long as the primary or another
//! replica may have the data. That includes nodes that became unreachable recently: they may return with the data, and
//! a promoted empty replica would make them discard it. Redis promotes the empty replica and loses the dataset.
//! Similarly, a restarted replica whose link has not been up since is excluded for a limited time if a replica whose
//! link has been up is unresponsive and may be ahead, or if the primary was ahead of it or has not been seen.
//!
//! A primary that [waits in its startup check](crate::start) reports the offset with which it has restarted. Its earlier data
//! is then no longer awaited, and a replica that is ahead of that offset counts as recent.

use crate::group::{Group, Reboot};
use crate::instance::{Instance, InstanceId, Role};
use crate::machine::Sentinel;
use base::{Millis, Offset, RunId};
use lineage::promotion::{ABSENCE_MAX, offset_in_group};
use lineage::{Position, Relation, compare};
use std::cmp::Ordering;

/// The number of ping periods without a valid reply after which a replica is not promoted.
pub const PING_PERIODS_MAX: u64 = 5;
/// The number of INFO periods after which a report is stale while the primary is up (a manual failover).
pub const INFO_PERIODS_MAX: u64 = 3;
/// The number of `down-after` periods for which a replica's link may have been down, in addition to the primary's
/// downtime.
pub const LINK_DOWN_AFTERS_MAX: u64 = 10;
/// How long to wait for an unresponsive node that may be ahead of a restarted replica.
pub const RETURN_MAX_MS: u64 = 60_000;

/// The state of a replica that is relevant to the selection.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the conditions are independent")]
pub(crate) struct Candidate<T> {
    pub(crate) id: T,
    pub(crate) down: bool,
    pub(crate) connected: bool,
    pub(crate) priority: u64,
    /// The time since the last valid reply to PING.
    pub(crate) unresponsive_for: Millis,
    /// The time since the last INFO, or `None` if the replica has never replied.
    pub(crate) info_age: Option<Millis>,
    /// The replica's link to the primary was up in that INFO.
    pub(crate) is_linked: bool,
    pub(crate) link_down_for: Option<Millis>,
    /// The offset up to which the replica has the group's history, which makes all candidates comparable.
    pub(crate) offset: u64,
    pub(crate) run_id: Option<RunId>,
    pub(crate) never_synced: bool,
}

/// The settings and the state of the primary that are relevant to the selection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SelectionLimits {
    pub(crate) ping_period: Millis,
    pub(crate) info_period: Millis,
    pub(crate) down_after: Millis,
    /// How long the primary has been down; `None` if it is up.
    pub(crate) primary_down_for: Option<Millis>,
    /// Whether the primary had keys in its last INFO.
    pub(crate) primary_had_data: bool,
    /// The primary's offset in that INFO.
    pub(crate) primary_offset: u64,
    /// How long this sentinel has waited for the first INFO of a primary that is down.
    pub(crate) primary_unseen_for: Option<Millis>,
    /// The offset with which the primary has restarted, if it is waiting to be replaced.
    pub(crate) restarted_offset: Option<u64>,
}

impl<T> Candidate<T> {
    fn position(&self) -> Position {
        Position::in_stream(self.offset)
    }
}

impl SelectionLimits {
    /// Returns whether the primary has the data, or may return with it.
    fn may_have_data(&self) -> bool {
        self.primary_down_for.is_none_or(|absent| self.primary_had_data && absent <= ABSENCE_MAX)
    }

    /// Returns for how long the link of a replica with recent data may have been down.
    fn link_down_max(&self) -> Millis {
        let absent = self.primary_down_for.unwrap_or_default();
        absent + Millis(self.down_after.0.saturating_mul(LINK_DOWN_AFTERS_MAX))
    }

    /// Returns the offset with which the primary may soon return.
    fn awaited_offset(&self) -> u64 {
        let may_return =
            |absent: Option<Millis>| absent.is_some_and(|time| time.0 <= RETURN_MAX_MS);
        match () {
            () if may_return(self.primary_unseen_for) => u64::MAX,
            () if may_return(self.primary_down_for) => self.primary_offset,
            () => 0,
        }
    }
}

impl Sentinel {
    /// Returns whether a replica is known to have none of its group's data. A restart alone does not imply this: the
    /// link is then also reported as never having been up, but the offset shows that the replica has data.
    pub(crate) fn never_synced(&self, id: InstanceId) -> bool {
        let replica = self.at(id);
        let Some(state) = replica.replica() else { return false };
        if replica.info_at.is_none() || replica.is_loading() {
            return false;
        }
        if replica.role == Role::Primary {
            // A promoted replica continues the group's history, but this server may have started as a standalone
            // primary.
            return self.has_unrelated_history(id);
        }
        if state.link_up {
            return false;
        }
        let was_linked = state.link_down_for.is_some();
        // A replica without data reports 0 or 1. So does one whose primary has had no writes since the sync.
        let is_at_start = state.offset <= 1 && !(was_linked && replica.keys > 0);
        is_at_start || (!was_linked && self.has_unrelated_history(id))
    }

    /// Returns whether a replica shares no history with its primary and the replicas that have synced with it, which
    /// means that it is new to the group. Returns false if their histories are unknown.
    fn has_unrelated_history(&self, id: InstanceId) -> bool {
        let replica = self.at(id);
        let Some(group) = self.groups.get(&replica.group) else { return false };
        // After two restarts or promotions, members of a group no longer share a replication ID.
        let group_id = replica.position.group;
        if group_id.is_some() && group_id == self.at(group.primary).position.group {
            return false;
        }
        // The history of a primary that is being replaced because it lost its disk is not that of the group.
        if group.reboot == Some(Reboot::LostData) && self.has_data_of_lost_disk(group, replica) {
            return false;
        }
        let histories = Position { group: None, ..replica.position };
        let others = self.members(group).filter(|member| !std::ptr::eq(*member, replica));
        let mut known = others.filter(|member| member.position.replid.is_some()).peekable();
        known.peek().is_some()
            && known.all(|member| compare(&histories, &member.position) == Relation::Unrelated)
    }

    /// Returns the primary and the replicas that have been connected to it.
    fn members<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a Instance> {
        let is_linked = |id: &&InstanceId| {
            let state = self.at(**id).replica();
            state.is_some_and(|state| state.link_down_for.is_some())
        };
        group.replicas.values().filter(is_linked).chain([&group.primary]).map(|id| self.at(*id))
    }

    /// Returns whether the replica `id` is loading data that may be newer than that of `chosen`.
    pub(crate) fn may_load_newer_data(&self, id: InstanceId, chosen: InstanceId) -> bool {
        let replica = self.at(id);
        let Some((since, group)) = replica.loading_since.zip(self.groups.get(&replica.group))
        else {
            return false;
        };
        // The replica has received no write since it began to load, so a later offset of the primary is an upper bound.
        let primary = self.at(group.primary);
        let is_bounded = group.reboot.is_none() && primary.info_at > Some(since);
        !is_bounded || self.group_offset(chosen) < primary.position.offset.0
    }

    /// Returns the offset up to which a replica has the group's history.
    pub(crate) fn group_offset(&self, id: InstanceId) -> u64 {
        let replica = self.at(id);
        let offset = replica.replica().map_or(0, |state| state.offset);
        match replica.role {
            Role::Replica => self.shared_offset(id, offset),
            // Another leader may have promoted it.
            Role::Primary => offset.max(replica.position.offset.0),
        }
    }

    /// Returns how much of a replica's `offset` belongs to the group's history. A restarted replica may have the tail
    /// of an abandoned history: the writes of a primary that was replaced.
    fn shared_offset(&self, id: InstanceId, offset: u64) -> u64 {
        let replica = self.at(id);
        let Some(group) = self.groups.get(&replica.group) else { return offset };
        // The history of a primary that is being replaced because it lost data is not that of the group.
        let has_lost_data = group.reboot == Some(Reboot::LostData);
        let of_primary = self.at(group.primary).position.replid;
        let is_linked = replica.replica().is_some_and(|state| state.link_up);
        if has_lost_data && is_linked && replica.position.replid == of_primary {
            let loaded = self.at(group.primary).position.branch_offset.unwrap_or_default();
            return offset.min(loaded.0);
        }
        let positions = self.members(group).map(|member| member.position);
        let members: Vec<_> =
            positions.filter(|member| !has_lost_data || member.replid != of_primary).collect();
        offset_in_group(&Position { offset: Offset(offset), ..replica.position }, &members).0
    }
}

/// Returns the replica to promote. O(replicas).
pub(crate) fn choose<T: Copy>(candidates: &[Candidate<T>], bounds: &SelectionLimits) -> Option<T> {
    let may_hold_data = |candidate: &Candidate<T>| {
        !candidate.never_synced && candidate.unresponsive_for <= ABSENCE_MAX
    };
    // While any node may have the data, a replica that never synced is not promoted. Otherwise an empty primary is
    // better than none.
    let has_copy = bounds.may_have_data() || candidates.iter().any(may_hold_data);
    let awaits_replica = candidates.iter().any(|other| is_awaited(other, bounds));
    // After a restart of the whole group, the wait for the primary also gives the other replicas time to start.
    let have_all_reported = candidates.iter().all(|other| !other.down && other.info_age.is_some());
    let is_recent = |candidate: &Candidate<T>| {
        let is_ahead = bounds.restarted_offset.is_some_and(|offset| candidate.offset > offset);
        if let Some(down) = candidate.link_down_for {
            return is_ahead || down <= bounds.link_down_max();
        }
        // The age of a restarted replica's data is unknown.
        let has_primary_data =
            is_ahead && have_all_reported || candidate.offset >= bounds.awaited_offset();
        !has_copy || !awaits_replica && has_primary_data
    };
    let eligible = candidates
        .iter()
        .filter(|candidate| is_eligible(candidate, bounds))
        .filter(|candidate| !has_copy || !candidate.never_synced);
    let recent = eligible.clone().filter(|candidate| is_recent(candidate));
    let recent_offset = recent.map(|candidate| candidate.offset).max()?;
    eligible
        // A replica that is ahead of all recent ones has their writes too, however long its link has been down.
        .filter(|candidate| is_recent(candidate) || candidate.offset > recent_offset)
        .min_by(|first, second| {
            let by_data = compare(&first.position(), &second.position()).newest_first();
            let by_priority = first.priority.cmp(&second.priority);
            let run_id = |candidate: &Candidate<T>| (candidate.run_id.is_none(), candidate.run_id);
            let can_catch_up =
                |one: &Candidate<T>| one.is_linked && bounds.primary_down_for.is_none();
            let order = match (can_catch_up(first), can_catch_up(second)) {
                (true, true) => by_priority.then(by_data),
                (true, false) => Ordering::Less,
                (false, true) => Ordering::Greater,
                (false, false) => by_data.then(by_priority),
            };
            order.then_with(|| run_id(first).cmp(&run_id(second)))
        })
        .map(|candidate| candidate.id)
}

/// Returns whether a restarted replica must wait for `other`, whose link has been up since its start. An unresponsive
/// replica may be ahead of its last report, and may return soon.
fn is_awaited<T>(other: &Candidate<T>, bounds: &SelectionLimits) -> bool {
    let is_responsive = other.connected
        && !other.down
        && other.info_age.is_some_and(|age| age <= bounds.ping_period);
    !other.never_synced
        && other.link_down_for.is_some()
        && !is_responsive
        && other.unresponsive_for <= Millis(RETURN_MAX_MS)
}

fn is_eligible<T>(candidate: &Candidate<T>, bounds: &SelectionLimits) -> bool {
    let ping_max = Millis(bounds.ping_period.0.saturating_mul(PING_PERIODS_MAX));
    let info_max = if bounds.primary_down_for.is_some() {
        ping_max
    } else {
        Millis(bounds.info_period.0.saturating_mul(INFO_PERIODS_MAX))
    };
    !candidate.down
        && candidate.connected
        && candidate.priority != 0
        && candidate.unresponsive_for <= ping_max
        && candidate.info_age.is_some_and(|age| age <= info_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(id: char) -> Candidate<char> {
        Candidate {
            id,
            down: false,
            connected: true,
            priority: 100,
            unresponsive_for: Millis(100),
            info_age: Some(Millis(100)),
            is_linked: true,
            link_down_for: Some(Millis(1000)),
            offset: 500,
            run_id: RunId::parse(&[b'a' + (id as u8 - b'a') % 6; 40]),
            never_synced: false,
        }
    }

    const BOUNDS: SelectionLimits = SelectionLimits {
        ping_period: Millis(1000),
        info_period: Millis(10_000),
        down_after: Millis(1000),
        primary_down_for: Some(Millis(2000)),
        primary_had_data: false,
        primary_offset: 500,
        primary_unseen_for: None,
        restarted_offset: None,
    };

    /// Modifies candidate `a`, which would win over `b` by its run ID, and checks the winner.
    fn check(what: &str, expected: Option<char>, alter: impl Fn(&mut Candidate<char>)) {
        let mut a = candidate('a');
        alter(&mut a);
        let b = candidate('b');
        assert_eq!(choose(&[b, a], &BOUNDS), expected, "{what}");
    }

    #[test]
    fn filters_and_order() {
        check("smaller run id", Some('a'), |_| {});
        check("no run id comes last", Some('b'), |a| a.run_id = None);
        check("down", Some('b'), |a| a.down = true);
        check("unreachable", Some('b'), |a| a.connected = false);
        check("priority 0 is never chosen", Some('b'), |a| a.priority = 0);
        check("lower priority", Some('a'), |a| {
            a.priority = 10;
            a.run_id = None;
        });
        check("offset wins over priority", Some('b'), |a| {
            a.priority = 10;
            a.offset = 499;
        });
        check("higher priority loses", Some('b'), |a| a.priority = 101);
        check("lower offset loses", Some('b'), |a| a.offset = 499);
        check("higher offset wins", Some('a'), |a| a.offset = 501);
        check("unresponsive", Some('b'), |a| a.unresponsive_for = Millis(5001));
        check("not yet unresponsive", Some('a'), |a| a.unresponsive_for = Millis(5000));
        check("old INFO", Some('b'), |a| a.info_age = Some(Millis(5001)));
        check("no INFO", Some('b'), |a| a.info_age = None);
        check("link down too long", Some('b'), |a| a.link_down_for = Some(Millis(12_001)));
        check("link down for the maximum time", Some('a'), |a| {
            a.link_down_for = Some(Millis(12_000));
        });
        check("first synchronisation unfinished", Some('b'), |a| {
            a.never_synced = true;
            a.priority = 1;
            a.link_down_for = None;
        });
    }

    #[test]
    fn an_empty_replica_is_promoted_only_if_no_other_can_hold_the_data() {
        let empty = Candidate { never_synced: true, link_down_for: None, ..candidate('a') };
        assert_eq!(choose(&[empty], &BOUNDS), Some('a'));
        let dead = Candidate { down: true, ..candidate('b') };
        assert_eq!(
            choose(&[empty, dead], &BOUNDS),
            None,
            "the other replica may return with the data"
        );
        let gone = Candidate { unresponsive_for: Millis(ABSENCE_MAX.0 + 1), ..dead };
        assert_eq!(choose(&[empty, gone], &BOUNDS), Some('a'));
        let dead = Candidate { never_synced: true, ..dead };
        assert_eq!(choose(&[empty, dead], &BOUNDS), Some('a'));
        assert_eq!(choose::<char>(&[], &BOUNDS), None);
        let had_data = SelectionLimits { primary_had_data: true, ..BOUNDS };
        assert_eq!(choose(&[empty], &had_data), None, "the primary may return with the data");
        let for_good =
            SelectionLimits { primary_down_for: Some(Millis(ABSENCE_MAX.0 + 1)), ..had_data };
        assert_eq!(choose(&[empty], &for_good), Some('a'));
        let is_up = SelectionLimits { primary_down_for: None, ..BOUNDS };
        assert_eq!(choose(&[empty], &is_up), None, "SENTINEL FAILOVER would throw the data away");
    }

    #[test]
    fn restarted_replica_waits_for_replicas_that_may_be_ahead() {
        let check = |what: &str, expected, alter: &dyn Fn(&mut Candidate<char>)| {
            let restarted = Candidate { link_down_for: None, ..candidate('a') };
            let mut other = candidate('b');
            alter(&mut other);
            assert_eq!(choose(&[restarted, other], &BOUNDS), expected, "{what}");
        };
        check("as much", Some('a'), &|_| {});
        check("more", Some('b'), &|b| b.offset = 501);
        check("down", None, &|b| b.down = true);
        check("unreachable", None, &|b| b.connected = false);
        check("no INFO received", None, &|b| b.info_age = None);
        check("old INFO", Some('b'), &|b| b.info_age = Some(Millis(2000)));
        check("gone", Some('a'), &|b| {
            b.down = true;
            b.unresponsive_for = Millis(RETURN_MAX_MS + 1);
        });
        check("not promotable", Some('a'), &|b| {
            b.offset = 501;
            b.priority = 0;
        });
        check("also restarted", Some('b'), &|b| {
            b.link_down_for = None;
            b.offset = 501;
        });
        check("empty", Some('a'), &|b| {
            b.down = true;
            b.never_synced = true;
        });
    }

    #[test]
    fn the_age_of_a_link_never_lets_older_data_win() {
        for link_down_for in [Some(Millis(3_600_000)), None] {
            let newer = Candidate { link_down_for, offset: 400, ..candidate('b') };
            let older = Candidate { offset: 300, ..candidate('a') };
            assert_eq!(choose(&[newer], &BOUNDS), None);
            assert_eq!(choose(&[older, newer], &BOUNDS), Some('b'));
        }
    }

    #[test]
    fn an_outdated_replica_that_boots_first_waits_for_its_primary() {
        let outdated = Candidate { link_down_for: None, offset: 20, ..candidate('a') };
        for (absent, expected) in [(RETURN_MAX_MS, None), (RETURN_MAX_MS + 1, Some('a'))] {
            let bounds = SelectionLimits { primary_down_for: Some(Millis(absent)), ..BOUNDS };
            assert_eq!(choose(&[outdated], &bounds), expected);
        }
    }

    #[test]
    fn link_downtime_is_unlimited_if_the_downtime_of_the_primary_is_unknown() {
        let stale = Candidate { link_down_for: Some(Millis(3_600_000)), ..candidate('a') };
        assert_eq!(choose(&[stale], &BOUNDS), None);
        let bounds = SelectionLimits { primary_down_for: Some(Millis(u64::MAX)), ..BOUNDS };
        assert_eq!(choose(&[stale], &bounds), Some('a'));
    }

    #[test]
    fn a_manual_failover_allows_older_reports() {
        let old = Candidate { info_age: Some(Millis(29_000)), ..candidate('a') };
        let bounds = SelectionLimits { primary_down_for: None, ..BOUNDS };
        assert_eq!(choose(&[old], &BOUNDS), None);
        assert_eq!(choose(&[old], &bounds), Some('a'));
        let preferred = Candidate { priority: 10, offset: 1, ..candidate('b') };
        assert_eq!(
            choose(&[old, preferred], &bounds),
            Some('b'),
            "the preferred replica can catch up"
        );
    }
}
