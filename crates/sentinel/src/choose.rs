//! Which replica is promoted.
//!
//! As stock: replicas that are down, unreachable, of priority 0, silent on INFO or PING for too
//! long, or cut off from the primary for too long are left out. The heir of a primary that has handed its role over
//! (`heir.rs`) goes before all.
//!
//! Of the rest stock takes the lowest priority, then the highest offset, then the smallest run id. So does a
//! failover that a user orders, since the primary is there to give what a replica lacks. If the primary is down the
//! offset goes first: what one replica has acknowledged (WAIT) is not lost for the sake of a preference.
//!
//! Beyond stock, too: a replica that never
//! completed its first synchronisation holds nothing and is left out unless nobody else can hold the data: neither
//! the primary nor another replica, those included that are out of reach and have not been so for long. They may
//! come back with the data, which the empty one, once promoted, would make them throw away. Stock promotes it
//! and loses the dataset. Likewise a replica that was restarted, and whose link was not up since then, is
//! left out for a while if one whose link was up holds more, or is silent and may hold more.

use crate::group::{Group, Reboot};
use crate::instance::{Instance, InstanceId, Role};
use crate::machine::Sentinel;
use base::{Millis, RunId};
use std::cmp::Reverse;

/// Ping periods without a valid answer after which a replica is not promoted.
pub const PING_PERIODS_MAX: u64 = 5;
/// INFO periods after which a report is too old while the primary is up (a manual failover).
pub const INFO_PERIODS_MAX: u64 = 3;
/// `down-after` periods that a replica's link may have been down, beyond the primary's own absence.
pub const LINK_DOWN_AFTERS_MAX: u64 = 10;
/// How long a silent replica is waited for if it may hold more than one that was restarted.
pub const RETURN_MAX_MS: u64 = 60_000;
/// How long a silent replica is waited for if it may hold data and nobody else does. One that was
/// replaced months ago must not keep the group without a primary.
pub const ABSENCE_MAX_MS: u64 = 600_000;

/// What the choice knows of a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<T> {
    pub(crate) id: T,
    pub(crate) down: bool,
    pub(crate) connected: bool,
    pub(crate) priority: u64,
    /// Time since its last valid answer to a ping.
    pub(crate) silent_for: Millis,
    /// Time since its last INFO; `None` if it never answered.
    pub(crate) info_age: Option<Millis>,
    pub(crate) link_down_for: Option<Millis>,
    pub(crate) offset: u64,
    pub(crate) run_id: Option<RunId>,
    pub(crate) never_synced: bool,
}

/// What the choice knows of the primary and the settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) ping_period: Millis,
    pub(crate) info_period: Millis,
    pub(crate) down_after: Millis,
    /// How long the primary has been down; `None` if it is up.
    pub(crate) primary_down_for: Option<Millis>,
    /// It had keys when it was last heard.
    pub(crate) primary_had_data: bool,
}

impl Bounds {
    /// Whether the primary has the data, or may come back with it.
    fn keeps_data(&self) -> bool {
        self.primary_down_for
            .is_none_or(|absent| self.primary_had_data && absent <= Millis(ABSENCE_MAX_MS))
    }
}

impl Sentinel {
    /// True if a replica is known to hold nothing of its group's data. A restart alone does not make
    /// it so: the link is then down "since ever" as well, but the offset tells of the data kept.
    pub(crate) fn never_synced(&self, id: InstanceId) -> bool {
        let replica = self.at(id);
        let Some(facts) = replica.replica() else { return false };
        if replica.info_at.is_none() {
            return false;
        }
        if replica.role == Role::Primary {
            // Whoever was promoted goes on with the group's history. This one was started by itself, perhaps.
            return self.holds_foreign_data(id);
        }
        if facts.link_up {
            return false;
        }
        let was_linked = facts.link_down_for.is_some();
        // A replica without data says 0 or 1, and so does one whose primary has written nothing since it has the data.
        let is_at_start = facts.offset <= 1 && !(was_linked && replica.keys > 0);
        is_at_start || (!was_linked && self.holds_foreign_data(id))
    }

    /// True if a replica holds another history than its primary and the replicas that have been
    /// linked to that: it was no member before. False if nothing is known of those.
    fn holds_foreign_data(&self, id: InstanceId) -> bool {
        let replica = self.at(id);
        let Some(group) = self.groups.get(&replica.group) else { return false };
        // After two restarts or promotions the names of histories have nothing in common any more.
        if replica.kin.is_some() && replica.kin == self.at(group.primary).kin {
            return false;
        }
        let others = self.members(group).filter(|member| !std::ptr::eq(*member, replica));
        let mut known = others.flat_map(|member| &member.replids).peekable();
        known.peek().is_some() && known.all(|history| !replica.replids.contains(history))
    }

    /// The primary, and the replicas that have been linked to it.
    fn members<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a Instance> {
        let is_linked = |id: &&InstanceId| {
            let facts = self.at(**id).replica();
            facts.is_some_and(|facts| facts.link_down_for.is_some())
        };
        group.replicas.values().filter(is_linked).chain([&group.primary]).map(|id| self.at(*id))
    }

    /// How much of the `offset` up to which a replica holds data is its group's. One that was started again may hold
    /// the end of a history that the others have left: what a primary wrote that was replaced.
    pub(crate) fn shared_offset(&self, id: InstanceId, offset: u64) -> u64 {
        let replica = self.at(id);
        let Some(group) = self.groups.get(&replica.group) else { return offset };
        // A server of ours begins another history at its start, and knows that of its data as the second.
        let holds = |history: &RunId| replica.replids.contains(history);
        let left_at = |member: &Instance| match member.replids.as_slice() {
            [present, left] if !holds(present) && holds(left) => member.second_repl_offset,
            _ => None,
        };
        // Where a primary has left it that is replaced for what it has lost, the group's history goes on.
        let has_lost =
            |member: &Instance| member.is_primary() && group.reboot == Some(Reboot::Poorer);
        let end = self.members(group).filter(|member| !has_lost(member)).filter_map(left_at).min();
        end.map_or(offset, |end| offset.min(end.saturating_sub(1)))
    }
}

/// The replica to promote. O(replicas).
pub(crate) fn choose<T: Copy>(candidates: &[Candidate<T>], bounds: &Bounds) -> Option<T> {
    let fit: Vec<_> = candidates.iter().filter(|candidate| is_fit(candidate, bounds)).collect();
    let may_hold_data = |candidate: &Candidate<T>| {
        !candidate.never_synced && candidate.silent_for <= Millis(ABSENCE_MAX_MS)
    };
    let is_kept = bounds.keeps_data() || candidates.iter().any(may_hold_data);
    let reached = candidates.iter().map(|other| reached(other, bounds)).max().unwrap_or(0);
    fit.into_iter()
        .filter(|candidate| !is_kept || !candidate.never_synced)
        .filter(|candidate| candidate.link_down_for.is_some() || candidate.offset >= reached)
        .min_by_key(|candidate| {
            // What the primary has, all will have.
            let lacks = bounds.primary_down_for.map(|_| Reverse(candidate.offset));
            let run_id = (candidate.run_id.is_none(), candidate.run_id);
            (lacks, candidate.priority, Reverse(candidate.offset), run_id)
        })
        .map(|candidate| candidate.id)
}

/// How far a replica that was restarted must have come to be promoted beside `other`, whose link was
/// up since its start. A silent one may have come further than was heard, and may be back soon.
fn reached<T>(other: &Candidate<T>, bounds: &Bounds) -> u64 {
    if other.never_synced || other.link_down_for.is_none() {
        return 0;
    }
    let is_heard = other.connected
        && !other.down
        && other.info_age.is_some_and(|age| age <= bounds.ping_period);
    if is_heard {
        // One that is not fit would not become so by waiting.
        return if is_fit(other, bounds) { other.offset } else { 0 };
    }
    if other.silent_for <= Millis(RETURN_MAX_MS) { u64::MAX } else { 0 }
}

fn is_fit<T>(candidate: &Candidate<T>, bounds: &Bounds) -> bool {
    let ping_max = Millis(bounds.ping_period.0.saturating_mul(PING_PERIODS_MAX));
    let info_max = if bounds.primary_down_for.is_some() {
        ping_max
    } else {
        Millis(bounds.info_period.0.saturating_mul(INFO_PERIODS_MAX))
    };
    let absent = bounds.primary_down_for.unwrap_or_default();
    let link_max = absent + Millis(bounds.down_after.0.saturating_mul(LINK_DOWN_AFTERS_MAX));
    !candidate.down
        && candidate.connected
        && candidate.priority != 0
        && candidate.silent_for <= ping_max
        && candidate.info_age.is_some_and(|age| age <= info_max)
        && candidate.link_down_for.is_none_or(|down| down <= link_max)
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
            silent_for: Millis(100),
            info_age: Some(Millis(100)),
            link_down_for: Some(Millis(1000)),
            offset: 500,
            run_id: RunId::parse(&[b'a' + (id as u8 - b'a') % 6; 40]),
            never_synced: false,
        }
    }

    const BOUNDS: Bounds = Bounds {
        ping_period: Millis(1000),
        info_period: Millis(10_000),
        down_after: Millis(1000),
        primary_down_for: Some(Millis(2000)),
        primary_had_data: false,
    };

    /// Alters candidate `a`, which would win over `b` by its run id, and checks who wins.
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
        check("silent", Some('b'), |a| a.silent_for = Millis(5001));
        check("not yet silent", Some('a'), |a| a.silent_for = Millis(5000));
        check("old INFO", Some('b'), |a| a.info_age = Some(Millis(5001)));
        check("no INFO", Some('b'), |a| a.info_age = None);
        check("link down too long", Some('b'), |a| a.link_down_for = Some(Millis(12_001)));
        check("link down as long as it may", Some('a'), |a| a.link_down_for = Some(Millis(12_000)));
        check("first synchronisation unfinished", Some('b'), |a| {
            a.never_synced = true;
            a.priority = 1;
            a.link_down_for = None;
        });
    }

    #[test]
    fn an_empty_replica_is_promoted_only_if_no_other_can_hold_the_data() {
        let alone = Candidate { never_synced: true, link_down_for: None, ..candidate('a') };
        assert_eq!(choose(&[alone], &BOUNDS), Some('a'));
        let dead = Candidate { down: true, ..candidate('b') };
        assert_eq!(choose(&[alone, dead], &BOUNDS), None, "it holds the data and may come back");
        let gone = Candidate { silent_for: Millis(ABSENCE_MAX_MS + 1), ..dead };
        assert_eq!(choose(&[alone, gone], &BOUNDS), Some('a'));
        let dead = Candidate { never_synced: true, ..dead };
        assert_eq!(choose(&[alone, dead], &BOUNDS), Some('a'));
        assert_eq!(choose::<char>(&[], &BOUNDS), None);
        let had_data = Bounds { primary_had_data: true, ..BOUNDS };
        assert_eq!(choose(&[alone], &had_data), None, "the primary may come back with it");
        let for_good = Bounds { primary_down_for: Some(Millis(ABSENCE_MAX_MS + 1)), ..had_data };
        assert_eq!(choose(&[alone], &for_good), Some('a'));
        let is_up = Bounds { primary_down_for: None, ..BOUNDS };
        assert_eq!(choose(&[alone], &is_up), None, "SENTINEL FAILOVER would throw the data away");
    }

    #[test]
    fn a_restarted_replica_waits_for_those_that_may_hold_more() {
        let check = |what: &str, expected, alter: &dyn Fn(&mut Candidate<char>)| {
            let restarted = Candidate { link_down_for: None, ..candidate('a') };
            let mut other = candidate('b');
            alter(&mut other);
            assert_eq!(choose(&[restarted, other], &BOUNDS), expected, "{what}");
        };
        check("as much", Some('a'), &|_| {});
        check("more", Some('b'), &|b| b.offset = 501);
        check("down", None, &|b| b.down = true);
        check("out of reach", None, &|b| b.connected = false);
        check("never heard", None, &|b| b.info_age = None);
        check("old INFO", Some('b'), &|b| b.info_age = Some(Millis(2000)));
        check("gone", Some('a'), &|b| {
            b.down = true;
            b.silent_for = Millis(RETURN_MAX_MS + 1);
        });
        check("it may not be promoted", Some('a'), &|b| {
            b.offset = 501;
            b.priority = 0;
        });
        check("it was restarted, too", Some('b'), &|b| {
            b.link_down_for = None;
            b.offset = 501;
        });
        check("it is empty", Some('a'), &|b| {
            b.down = true;
            b.never_synced = true;
        });
    }

    #[test]
    fn no_link_was_down_too_long_if_nobody_knows_since_when_the_primary_is() {
        let stale = Candidate { link_down_for: Some(Millis(3_600_000)), ..candidate('a') };
        assert_eq!(choose(&[stale], &BOUNDS), None);
        let bounds = Bounds { primary_down_for: Some(Millis(u64::MAX)), ..BOUNDS };
        assert_eq!(choose(&[stale], &bounds), Some('a'));
    }

    #[test]
    fn a_manual_failover_allows_older_reports() {
        let old = Candidate { info_age: Some(Millis(29_000)), ..candidate('a') };
        let bounds = Bounds { primary_down_for: None, ..BOUNDS };
        assert_eq!(choose(&[old], &BOUNDS), None);
        assert_eq!(choose(&[old], &bounds), Some('a'));
        let preferred = Candidate { priority: 10, offset: 1, ..candidate('b') };
        assert_eq!(choose(&[old, preferred], &bounds), Some('b'), "the primary has what it lacks");
    }
}
