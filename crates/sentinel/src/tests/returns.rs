//! Groups that come back after a power failure: who holds the data, and who is waited for.

use super::net::Net;
use super::settled;
use crate::choose::{ABSENCE_MAX_MS, RETURN_MAX_MS};
use crate::guard::ALONE_MAX_SECONDS;
use base::{Millis, RunId};

/// A group of a primary on port 1 and replicas on 2 and 3, and one on 4 that was replaced long ago,
/// after a power failure that the primary's machine did not survive.
fn after_a_power_failure(seed: u64) -> Net {
    let mut net = settled(seed, 3, 3);
    for port in 1..=4 {
        net.kill(port);
    }
    for index in 0..3 {
        net.kill_sentinel(index);
    }
    net.run(1_000);
    for index in 0..3 {
        net.restart_sentinel(index);
    }
    for port in [2, 3] {
        net.restart(port);
        net.servers.get_mut(&port).unwrap().never_linked = true;
    }
    net
}

#[test]
fn replicas_that_come_back_with_their_data_need_not_have_seen_the_primary_again() {
    let mut net = after_a_power_failure(30);
    net.servers.get_mut(&3).unwrap().offset = 150;
    // The fourth one may come back, too, and have more.
    net.run(RETURN_MAX_MS - 1_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}

#[test]
fn a_replica_that_lost_its_data_waits_for_those_that_may_have_it_but_not_for_ever() {
    let mut net = after_a_power_failure(31);
    for port in [2, 3] {
        net.servers.get_mut(&port).unwrap().offset = 1;
    }
    net.run(ABSENCE_MAX_MS - 1_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert!(net.count("-failover-abort-no-good-slave") > 0);
    assert!(net.run_until(30_000, |net| net.moved_from(1)));
}

#[test]
fn a_replica_whose_primary_wrote_nothing_since_their_sync_has_the_data() {
    let mut net = settled(36, 3, 1);
    net.servers.get_mut(&2).unwrap().offset = 0;
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn empty_replicas_wait_for_a_primary_that_had_the_data() {
    for (keys, waits) in [(10, true), (0, false)] {
        let mut net = settled(37, 3, 2);
        for port in [2, 3] {
            let replica = net.servers.get_mut(&port).unwrap();
            (replica.never_linked, replica.offset, replica.keys) = (true, 1, 0);
        }
        net.servers.get_mut(&1).unwrap().keys = keys;
        net.run(2_000);
        net.kill(1);
        assert_eq!(net.run_until(20_000, |net| net.moved_from(1)), !waits);
        net.restart(1);
        net.run(10_000);
        assert_eq!(net.servers[&1].follows.is_none(), waits);
    }
}

#[test]
fn data_of_another_history_is_none() {
    let mut net = settled(32, 3, 3);
    // Both were primaries of their own, and are in their first synchronisation.
    for port in [2, 3] {
        let server = net.servers.get_mut(&port).unwrap();
        (server.never_linked, server.offset) = (true, 999);
        server.replid = base::RunId::parse(&[b'f'; 40]).unwrap();
    }
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 4);
}

#[test]
fn a_replica_that_another_leader_has_promoted_is_not_without_data() {
    let mut net = settled(33, 3, 2);
    // The leader promotes the one replica and says nothing more; the other one comes back empty,
    // with a sentinel that hears of the first one as a primary only.
    net.kill(1);
    net.servers.get_mut(&2).unwrap().follows = None;
    net.restart(3);
    let empty = net.servers.get_mut(&3).unwrap();
    (empty.never_linked, empty.offset, empty.keys) = (true, 1, 0);
    for index in 0..3 {
        net.kill_sentinel(index);
    }
    for index in 0..3 {
        net.restart_sentinel(index);
    }
    net.run(30_000);
    assert_ne!(net.primary_seen_by(0), 3);
}

#[test]
fn a_replica_that_came_back_with_less_waits_for_one_that_may_hold_more() {
    for (returns, expected) in [(true, 2), (false, 3)] {
        let mut net = settled(34, 3, 2);
        // One replica hangs, the other is killed and comes back with its last snapshot.
        net.servers.get_mut(&2).unwrap().paused = true;
        net.kill(1);
        net.restart(3);
        let returned = net.servers.get_mut(&3).unwrap();
        (returned.never_linked, returned.offset) = (true, 50);
        net.run(20_000);
        assert_eq!(net.primary_seen_by(0), 1);
        net.servers.get_mut(&2).unwrap().paused = !returns;
        assert!(net.run_until(RETURN_MAX_MS, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), expected);
    }
}

#[test]
fn replicas_do_not_become_unfit_while_a_primary_that_turned_replica_is_judged() {
    let mut net = settled(35, 3, 1);
    // The two follow each other, and neither has a link.
    net.servers.get_mut(&1).unwrap().follows = Some(2);
    net.servers.get_mut(&2).unwrap().link_down_for = 14;
    assert!(net.run_until(60_000, |net| net.moved_from(1)));
    assert_eq!(net.count("-failover-abort-no-good-slave"), 0);
}

#[test]
fn what_a_replica_had_or_wrote_alone_does_not_count_when_it_comes_back_as_a_primary_of_its_own() {
    for (seed, offset, keys) in (60..80).flat_map(|seed| [(seed, 0, 0), (seed + 100, 500, 7)]) {
        let mut net = settled(seed, 3, 2);
        net.kill(2);
        net.kill(1);
        net.restart(2);
        let replid = RunId::generate(&mut net.random);
        let other = net.servers.get_mut(&2).unwrap();
        (other.follows, other.replid, other.offset, other.keys) = (None, replid, offset, keys);
        // Less than the other one had before it died.
        net.servers.get_mut(&3).unwrap().offset = 99;
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
        assert_eq!(net.primary_seen_by(0), 3, "seed {seed}");
    }
}

#[test]
fn who_dies_on_its_way_to_be_primary_and_comes_back_empty_is_chosen_no_more() {
    for seed in 80..100 {
        let mut net = settled(seed, 3, 2);
        net.kill(1);
        let ordered = |net: &Net| net.count("+failover-state-wait-promotion") > 0;
        assert!(net.run_until(20_000, ordered), "seed {seed}");
        let events = net.nodes.iter().flat_map(|node| &node.events);
        let mut ordered = events.filter(|(_, event)| event.starts_with("+selected-slave"));
        let chosen = if ordered.any(|(_, event)| event.contains("127.0.0.1:2 ")) { 2 } else { 3 };
        net.kill(chosen);
        net.restart(chosen);
        let replid = RunId::generate(&mut net.random);
        let empty = net.servers.get_mut(&chosen).unwrap();
        (empty.follows, empty.replid, empty.offset, empty.keys) = (None, replid, 0, 0);
        net.run(30_000);
        assert_eq!(net.primary_seen_by(0), 5 - chosen, "seed {seed}");
    }
}

#[test]
fn replicas_that_take_a_dead_primary_for_alive_or_have_long_missed_it_can_replace_a_poorer_one() {
    for (seed, misses_it) in (120..130).flat_map(|seed| [(seed, false), (seed + 10, true)]) {
        let mut net = settled(seed, 3, 2);
        net.kill(1);
        net.restart(1);
        let replid = RunId::generate(&mut net.random);
        let poorer = net.servers.get_mut(&1).unwrap();
        (poorer.replid, poorer.offset, poorer.keys) = (replid, 5, 1);
        for port in [2, 3] {
            let replica = net.servers.get_mut(&port).unwrap();
            if misses_it {
                (replica.synced_at, replica.link_down_for) = (Millis(u64::MAX), 600);
            }
        }
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
    }
}

#[test]
fn a_primary_that_has_begun_with_nothing_is_poorer_whatever_its_epoch_and_offset() {
    // One that continues a history was given a backup.
    for (continues, is_replaced) in [(false, true), (true, false)] {
        let mut net = settled(150, 3, 2);
        let [group, replid, before] = [(); 3].map(|()| RunId::generate(&mut net.random));
        net.servers.values_mut().for_each(|server| server.identity = Some((group, 1)));
        net.run(2_000);
        net.kill(1);
        net.restart(1);
        let back = net.servers.get_mut(&1).unwrap();
        (back.identity, back.replid, back.offset) = (Some((group, 2)), replid, 9_999);
        back.second = continues.then_some((before, 1));
        assert_eq!(net.run_until(20_000, |net| net.moved_from(1)), is_replaced);
    }
}

/// The replicas hold 500 keys, of a long history.
#[test]
fn a_primary_that_has_begun_with_nothing_stays_once_it_has_run_for_long_and_holds_as_many_keys() {
    for (uptime_seconds, keys, epoch, is_replaced) in [
        (ALONE_MAX_SECONDS - 1, 900, 1, true),
        (ALONE_MAX_SECONDS, 500, 1, false),
        (ALONE_MAX_SECONDS, 499, 1, true),
        (ALONE_MAX_SECONDS, 0, 2, true),
    ] {
        let mut net = settled(151, 3, 2);
        let [group, replid] = [(); 2].map(|()| RunId::generate(&mut net.random));
        for server in net.servers.values_mut() {
            (server.identity, server.offset, server.keys) = (Some((group, 1)), 1_000_000, 500);
        }
        net.run(2_000);
        net.kill(1);
        net.restart(1);
        let back = net.servers.get_mut(&1).unwrap();
        (back.identity, back.replid, back.offset) = (Some((group, epoch)), replid, 9_999);
        (back.uptime_seconds, back.keys) = (uptime_seconds, keys);
        let moved = net.run_until(20_000, |net| net.moved_from(1));
        assert_eq!(moved, is_replaced, "{uptime_seconds} {keys} {epoch}");
    }
}

/// The replicas hold 200 and 300 bytes. The primary was started with a file of `loaded`, and has come to 1,000 alone.
#[test]
fn what_a_restarted_primary_has_taken_alone_counts_only_after_a_while() {
    let id = |digit| RunId::parse(&[digit; 40]).unwrap();
    for (loaded, uptime_seconds, epoch, primary) in [
        (100, ALONE_MAX_SECONDS - 1, 1, 3),
        (100, ALONE_MAX_SECONDS, 1, 1),
        (300, 0, 1, 1),
        // Somebody has restored it.
        (100, 0, 2, 1),
    ] {
        let mut net = settled(41, 3, 2);
        let (old, now) = (net.servers[&1].replid, net.now);
        for (port, offset, priority) in [(2, 200, 1), (3, 300, 100)] {
            let replica = net.servers.get_mut(&port).unwrap();
            (replica.offset, replica.priority) = (offset, priority);
            (replica.identity, replica.synced_at) = (Some((id(b'a'), 1)), now + Millis(60_000));
        }
        net.kill(1);
        net.restart(1);
        let server = net.servers.get_mut(&1).unwrap();
        (server.replid, server.second, server.offset) = (id(b'f'), Some((old, loaded + 1)), 1_000);
        (server.identity, server.uptime_seconds) = (Some((id(b'a'), epoch)), uptime_seconds);
        net.run(15_000);
        assert_eq!(net.primary_seen_by(0), primary, "{loaded} {uptime_seconds} {epoch}");
    }
}
