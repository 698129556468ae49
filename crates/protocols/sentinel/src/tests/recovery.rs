//! Tests recovery after a power failure or restart: which replica has the data, and which ones a failover waits for.

use super::net::{Net, first_text, lines};
use super::{CONVERGE_MS, converged};
use crate::OwnReplica;
use crate::choose::RETURN_MAX_MS;
use crate::guard::UNREPLICATED_MAX_SECONDS;
use base::{HostPort, Millis, RunId};
use lineage::promotion::ABSENCE_MAX;

/// Returns a group after a power failure that the primary's host did not survive. The primary is on port 1, the
/// replicas are on 2 and 3, and a replica that was replaced long ago is on 4.
fn after_a_power_failure(seed: u64) -> Net {
    let mut net = converged(seed, 3, 3);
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
fn restarted_replicas_with_data_are_eligible_without_a_link() {
    let mut net = after_a_power_failure(30);
    net.servers.get_mut(&3).unwrap().offset = 150;
    // The fourth server may also return, with more data.
    net.run(RETURN_MAX_MS - 1_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}

#[test]
fn restarted_replicas_wait_for_a_primary_that_no_sentinel_has_seen() {
    for returns in [true, false] {
        let mut net = after_a_power_failure(30);
        net.restart(4);
        net.servers.get_mut(&4).unwrap().never_linked = true;
        net.run(RETURN_MAX_MS - 5_000);
        assert_eq!(net.primary_seen_by(0), 1);
        if returns {
            net.restart(1);
        }
        assert_eq!(net.run_until(30_000, |net| net.moved_from(1)), !returns);
    }
}

#[test]
fn empty_replica_waits_a_limited_time_for_replicas_with_data() {
    let mut net = after_a_power_failure(31);
    for port in [2, 3] {
        net.servers.get_mut(&port).unwrap().offset = 1;
    }
    net.run(ABSENCE_MAX.0 - 1_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert!(net.count("-failover-abort-no-good-slave") > 0);
    assert!(net.run_until(30_000, |net| net.moved_from(1)));
}

#[test]
fn a_replica_whose_primary_wrote_nothing_since_their_sync_has_the_data() {
    let mut net = converged(36, 3, 1);
    net.servers.get_mut(&2).unwrap().offset = 0;
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn empty_replicas_wait_for_a_primary_that_had_the_data() {
    for (keys, waits) in [(10, true), (0, false)] {
        let mut net = converged(37, 3, 2);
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
fn data_of_an_unrelated_history_is_ignored() {
    let mut net = converged(32, 3, 3);
    // Both were standalone primaries, and are in their initial sync.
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
    let mut net = converged(33, 3, 2);
    // The leader promotes one replica and then stops. The other replica restarts empty, and its sentinel only ever sees
    // the first one as a primary.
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
fn replica_restarted_with_less_data_waits_for_one_that_may_be_ahead() {
    for (returns, expected) in [(true, 2), (false, 3)] {
        let mut net = converged(34, 3, 2);
        // One replica hangs. The other is killed and restarts from its last snapshot.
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
fn replicas_stay_eligible_while_a_demoted_primary_times_out() {
    let mut net = converged(35, 3, 1);
    // The two servers replicate from each other, and neither link is up.
    net.servers.get_mut(&1).unwrap().follows = Some(2);
    net.servers.get_mut(&2).unwrap().link_down_for = 14;
    assert!(net.run_until(60_000, |net| net.moved_from(1)));
    assert_eq!(net.count("-failover-abort-no-good-slave"), 0);
}

#[test]
fn offset_of_a_replica_restarted_as_a_standalone_primary_is_ignored() {
    for (seed, offset, keys) in (60..80).flat_map(|seed| [(seed, 0, 0), (seed + 100, 500, 7)]) {
        let mut net = converged(seed, 3, 2);
        net.kill(2);
        net.kill(1);
        net.restart(2);
        let replid = RunId::generate(&mut net.random);
        let other = net.servers.get_mut(&2).unwrap();
        (other.follows, other.replid, other.offset, other.keys) = (None, replid, offset, keys);
        // This is less than the other replica had before it failed.
        net.servers.get_mut(&3).unwrap().offset = 99;
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
        assert_eq!(net.primary_seen_by(0), 3, "seed {seed}");
    }
}

#[test]
fn replica_that_restarts_empty_during_its_promotion_is_not_selected_again() {
    for seed in 80..100 {
        let mut net = converged(seed, 3, 2);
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
fn replicas_with_half_open_or_long_dead_links_can_replace_a_primary_that_lost_data() {
    for (seed, sees_primary_down) in (120..130).flat_map(|seed| [(seed, false), (seed + 10, true)])
    {
        let mut net = converged(seed, 3, 2);
        net.kill(1);
        net.restart(1);
        let replid = RunId::generate(&mut net.random);
        let lost_data = net.servers.get_mut(&1).unwrap();
        (lost_data.replid, lost_data.offset, lost_data.keys) = (replid, 5, 1);
        for port in [2, 3] {
            let replica = net.servers.get_mut(&port).unwrap();
            if sees_primary_down {
                (replica.synced_at, replica.link_down_for) = (Millis(u64::MAX), 600);
            }
        }
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
    }
}

#[test]
fn primary_that_started_empty_is_behind_at_any_epoch_and_offset() {
    // A primary that continues a history was restored from a backup.
    for (continues, is_replaced) in [(false, true), (true, false)] {
        let mut net = converged(150, 3, 2);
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

/// The replicas have 500 keys and a long history.
#[test]
fn primary_that_started_empty_stays_with_enough_uptime_and_keys() {
    for (uptime_seconds, keys, epoch, is_replaced) in [
        (UNREPLICATED_MAX_SECONDS - 1, 900, 1, true),
        (UNREPLICATED_MAX_SECONDS, 500, 1, false),
        (UNREPLICATED_MAX_SECONDS, 499, 1, true),
        (UNREPLICATED_MAX_SECONDS, 0, 2, true),
        (ABSENCE_MAX.0 / 1_000, 499, 1, false),
    ] {
        let mut net = converged(151, 3, 2);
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

/// The replicas are at offsets 200 and 300. The primary started from a file at `loaded`, and reached 1,000 without
/// replicas.
#[test]
fn unreplicated_writes_of_a_restarted_primary_count_only_after_a_delay() {
    let id = |digit| RunId::parse(&[digit; 40]).unwrap();
    for (loaded, uptime_seconds, epoch, primary) in [
        (100, UNREPLICATED_MAX_SECONDS - 1, 1, 3),
        (100, UNREPLICATED_MAX_SECONDS, 1, 1),
        (300, 0, 1, 1),
        // The primary was restored from a backup.
        (100, 0, 2, 1),
    ] {
        let mut net = converged(41, 3, 2);
        let old = net.servers[&1].replid;
        let now = net.now;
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

/// The sentinels and the only replica restart within the primary's first minute. The replica reports the primary's history as
/// its previous one.
#[test]
fn young_primary_is_not_replaced_by_a_restarted_replica_that_is_behind() {
    let id = |digit| RunId::parse(&[digit; 40]).unwrap();
    // The primary is the first of its group, or has started from a file.
    for second in [None, Some((id(b'e'), 101))] {
        let mut net = converged(42, 3, 1);
        let now = net.now;
        let primary = net.servers.get_mut(&1).unwrap();
        (primary.replid, primary.second, primary.offset) = (id(b'f'), second, 1_000);
        (primary.identity, primary.uptime_seconds) = (Some((id(b'a'), 1)), 0);
        let replica = net.servers.get_mut(&2).unwrap();
        (replica.replid, replica.second, replica.offset) = (id(b'b'), Some((id(b'f'), 301)), 300);
        (replica.identity, replica.synced_at) = (Some((id(b'a'), 1)), now + Millis(60_000));
        for index in 0..3 {
            net.kill_sentinel(index);
        }
        for index in 0..3 {
            net.restart_sentinel(index);
        }
        net.run(15_000);
        assert_eq!(net.primary_seen_by(0), 1, "{second:?}");
    }
}

#[test]
fn failover_epoch_exceeds_a_configuration_epoch_that_is_above_the_current_epoch() {
    let mut net = converged(43, 3, 1);
    let name = net.nodes[0].machine.group_names().remove(0);
    let sender = net.nodes[1].machine.my_id();
    let port = super::net::SENTINEL_PORT + 1;
    let hello = format!("127.0.0.1,{port},{sender},0,{name},127.0.0.1,1,50");
    net.order(0, &format!("PUBLISH __sentinel__:hello {hello}"));
    net.run(5_000);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    assert!(net.nodes[0].machine.primary_of(&name).unwrap().1 > 50);
}

/// The primary's file contains keys that were deleted later. Sentinels that restart with the primary see no new run ID.
#[test]
fn primary_with_an_older_file_is_replaced_although_it_has_more_keys() {
    let id = |digit| RunId::parse(&[digit; 40]).unwrap();
    for restarted_sentinels in [0, 3] {
        let mut net = converged(44, 3, 2);
        let old = net.servers[&1].replid;
        let now = net.now;
        for server in net.servers.values_mut() {
            (server.identity, server.offset, server.keys) = (Some((id(b'a'), 1)), 300, 5);
            server.synced_at = now + Millis(60_000);
        }
        (0..restarted_sentinels).for_each(|index| net.kill_sentinel(index));
        net.kill(1);
        net.restart(1);
        let primary = net.servers.get_mut(&1).unwrap();
        (primary.replid, primary.second, primary.offset) = (id(b'f'), Some((old, 101)), 100);
        (primary.keys, primary.uptime_seconds) = (50, UNREPLICATED_MAX_SECONDS);
        (0..restarted_sentinels).for_each(|index| net.restart_sentinel(index));
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "{restarted_sentinels}");
    }
}

#[test]
fn group_member_without_a_shared_replication_id_is_eligible() {
    let id = |digit| RunId::parse(&[digit; 40]).unwrap();
    for (group, is_promoted) in [(b'a', true), (b'b', false)] {
        let mut net = converged(45, 3, 1);
        net.servers.get_mut(&1).unwrap().identity = Some((id(b'a'), 1));
        let replica = net.servers.get_mut(&2).unwrap();
        (replica.identity, replica.replid) = (Some((id(group), 1)), id(b'f'));
        replica.never_linked = true;
        net.run(11_000);
        net.kill(1);
        assert_eq!(net.run_until(20_000, |net| net.moved_from(1)), is_promoted);
    }
}

#[test]
fn replica_that_returns_after_the_restart_check_replaces_an_empty_primary() {
    let mut net = converged(160, 3, 2);
    let [group, replid] = [(); 2].map(|()| RunId::generate(&mut net.random));
    net.servers.values_mut().for_each(|server| server.identity = Some((group, 1)));
    net.kill(3);
    net.run(10_000);
    // The other replica has synced with the empty primary, and hello messages have raised their offsets.
    for port in [1, 2] {
        net.kill(port);
        net.restart(port);
        let server = net.servers.get_mut(&port).unwrap();
        server.replid = replid;
        server.offset = 9_999;
        server.keys = 0;
    }
    net.run(5_000);
    assert_eq!(net.primary_seen_by(0), 1);
    net.restart(3);
    net.servers.get_mut(&3).unwrap().never_linked = true;
    // The replica refuses the full sync for 10 s.
    assert!(net.run_until(8_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}

#[test]
fn sentinel_that_lost_its_disk_with_the_primary_learns_the_running_replicas() {
    let mut net = converged(162, 3, 2);
    net.kill(3);
    net.kill_sentinel(2);
    net.run(5_000);
    net.kill(1);
    net.restart(1);
    let replid = RunId::generate(&mut net.random);
    let empty = net.servers.get_mut(&1).unwrap();
    empty.replid = replid;
    empty.offset = 0;
    empty.keys = 0;
    net.servers.get_mut(&2).unwrap().refuses_sync = true;
    net.replace_sentinel(0, &lines(&first_text(3)));
    // The replica refuses the full sync for 10 s.
    assert!(net.run_until(8_000, |net| net.primary_seen_by(1) == 2));
    assert!(!net.has(0, "+slave slave 127.0.0.1:3"));
}

/// Returns a group with embedded sentinels, whose primary has listed none of its replicas. The last has the most data.
fn with_unlisted_replicas(seed: u64) -> Net {
    let mut net = Net::new(seed, 3, 2, "sentinel down-after-milliseconds g 1000");
    for port in [2, 3] {
        net.servers.get_mut(&port).unwrap().refuses_sync = true;
    }
    net.run(CONVERGE_MS);
    for (index, port) in [(1, 2), (2, 3)] {
        let primary = HostPort::new("127.0.0.1", 1);
        let own = OwnReplica { primary, announced_host: None, port };
        net.nodes[index].machine.set_own_replica(Some(own));
    }
    net.run(CONVERGE_MS);
    assert_eq!(net.count("+slave "), 0);
    net.servers.get_mut(&3).unwrap().offset += 100;
    net
}

#[test]
fn primary_that_fails_before_it_has_listed_a_replica_is_replaced_by_the_newest() {
    for seed in 0..20 {
        let mut net = with_unlisted_replicas(seed);
        net.kill(1);
        net.kill_sentinel(0);
        assert!(net.run_until(8_000, |net| net.primary_seen_by(1) != 1), "seed {seed}");
        assert_eq!(net.primary_seen_by(1), 3, "seed {seed}");
    }
}

#[test]
fn primary_that_restarts_empty_before_it_has_listed_a_replica_is_replaced() {
    for seed in 0..100 {
        let mut net = with_unlisted_replicas(seed);
        if seed % 2 == 1 {
            // The sentinels forget the primary's run ID, so they do not notice the restart.
            for index in 0..3 {
                net.order(index, "SENTINEL RESET g");
            }
        }
        net.kill(1);
        net.restart(1);
        let replid = RunId::generate(&mut net.random);
        let empty = net.servers.get_mut(&1).unwrap();
        empty.replid = replid;
        empty.offset = 0;
        empty.keys = 0;
        // The replicas refuse the full sync for 10 s.
        assert!(net.run_until(8_000, |net| net.primary_seen_by(1) != 1), "seed {seed}");
        assert_eq!(net.primary_seen_by(1), 3, "seed {seed}");
    }
}

#[test]
fn replica_that_is_still_loading_is_not_taken_for_the_new_primary() {
    let mut net = converged(161, 3, 1);
    net.kill(1);
    net.kill(2);
    net.restart(2);
    let replica = net.servers.get_mut(&2).unwrap();
    replica.loads = true;
    replica.follows = None;
    net.run(30_000);
    assert_eq!(net.count("+selected-slave"), 0);
    let replica = net.servers.get_mut(&2).unwrap();
    replica.loads = false;
    replica.follows = Some(1);
    replica.never_linked = true;
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn switchover_that_is_reverted_before_its_announcement_promotes_no_replica() {
    let mut net = converged(162, 3, 2);
    net.switched_over(0, 2);
    net.servers.get_mut(&1).unwrap().follows = None;
    net.servers.get_mut(&2).unwrap().follows = Some(1);
    assert!(!net.run_until(20_000, |net| net.servers[&2].follows.is_none()));
}

#[test]
fn manual_failover_does_not_override_a_concurrent_switchover() {
    let mut net = converged(163, 3, 2);
    net.servers.get_mut(&2).unwrap().priority = 1;
    net.order(0, "SENTINEL FAILOVER g");
    assert!(net.run_until(1_000, |net| net.count("+selected-slave") > 0));
    let primary = net.servers.get_mut(&1).unwrap();
    primary.supports_switchover = true;
    primary.follows = Some(3);
    net.servers.get_mut(&3).unwrap().follows = None;
    assert!(!net.run_until(30_000, |net| net.servers[&2].follows.is_none()));
    assert_eq!(net.primary_seen_by(0), 3);
}
