//! Scenario tests that run real state machines on a simulated network.

mod commands;
mod disks;
mod disputes;
mod fast_failover;
mod fence;
mod interrupted;
mod names;
pub(crate) mod net;
mod new_disk;
mod recovery;
mod scripts;
mod selection;
mod untrusted_input;
mod unverified;

use crate::SwitchoverStatus;
use crate::instance::Purpose;
use base::Millis;
use net::{Net, SENTINEL_PORT};
use std::collections::BTreeSet;

/// The time needed for all sentinels to discover all instances.
const CONVERGE_MS: u64 = 5_000;

fn converged(seed: u64, sentinels: usize, replicas: u16) -> Net {
    let mut net = Net::new(seed, sentinels, replicas, "");
    net.run(CONVERGE_MS);
    net
}

#[test]
fn sentinels_find_replicas_and_each_other() {
    let net = converged(1, 3, 2);
    for node in &net.nodes {
        let events: BTreeSet<&str> = node.events.iter().map(|(_, text)| text.as_str()).collect();
        assert!(events.contains("+monitor master g 127.0.0.1 1 quorum 2"));
        for port in [2, 3] {
            let event = format!("+slave slave 127.0.0.1:{port} 127.0.0.1 {port} @ g 127.0.0.1 1");
            assert!(events.contains(event.as_str()), "{events:?}");
        }
        for (index, other) in net.nodes.iter().enumerate() {
            let id = other.machine.my_id();
            let port = usize::from(SENTINEL_PORT) + index;
            let event = format!("+sentinel sentinel {id} 127.0.0.1 {port} @ g 127.0.0.1 1");
            let itself = id == node.machine.my_id();
            assert_eq!(events.contains(event.as_str()), !itself, "{events:?}");
        }
    }
}

#[test]
fn a_dead_primary_is_replaced_within_seconds_under_one_leader() {
    let mut times = Vec::new();
    for seed in 0..300 {
        let mut net = converged(seed, 3, 2);
        let phase = net.random.below(2_000);
        net.run(phase);
        let killed = net.now;
        net.kill(1);
        let moved = net.run_until(20_000, |net| net.moved_from(1));
        assert!(moved, "seed {seed}: no new primary");
        times.push(net.now.since(killed).0);
        net.run(2_000);
        let primary = net.primary_seen_by(0);
        assert_eq!(net.servers[&primary].follows, None, "seed {seed}");
        let other = 5 - primary;
        assert_eq!(net.servers[&other].follows, Some(primary), "seed {seed}");
        assert_eq!(net.count("+elected-leader"), 1, "seed {seed}");
        assert_eq!(net.count("+promoted-slave"), 1, "seed {seed}");
    }
    times.sort_unstable();
    let median = times[times.len() / 2];
    let worst = times[times.len() - 1];

    assert!(median <= 1_200 && worst <= 2_500, "median {median} ms, worst {worst} ms");
}

#[test]
fn fast_failover_starts_when_the_process_exits() {
    let mut times = Vec::new();
    for seed in 0..100 {
        let mut net = Net::new(seed, 3, 2, "sentinel fast-failover g yes");
        net.run(CONVERGE_MS + seed * 7);
        let killed = net.now;
        net.kill(1);
        assert!(net.run_until(5_000, |net| net.moved_from(1)), "seed {seed}");
        times.push(net.now.since(killed).0);
        assert_eq!(net.count("+promoted-slave"), 1, "seed {seed}");
    }
    times.sort_unstable();
    let median = times[times.len() / 2];
    let worst = times[times.len() - 1];
    assert!(median <= 250 && worst <= 600, "median {median} ms, worst {worst} ms");
}

#[test]
fn fast_failover_requires_a_process_exit() {
    let mut net = Net::new(43, 3, 2, "sentinel fast-failover g yes");
    net.run(CONVERGE_MS);
    // The primary repeatedly drops its clients.
    for _ in 0..20 {
        net.break_links(1);
        net.run(30);
    }
    // The primary restarts immediately.
    net.kill(1);
    net.restart(1);
    net.run(3_000);
    assert_eq!(net.count("+sdown"), 0);
    // The primary hangs.
    net.servers.get_mut(&1).unwrap().paused = true;
    assert!(!net.run_until(900, |net| net.count("+sdown") > 0));
    assert!(net.run_until(5_000, |net| net.moved_from(1)));
}

#[test]
fn failover_events_match_redis() {
    let mut net = converged(7, 3, 1);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    net.run(1_000);
    let leads = |node: &&net::Node| node.events.iter().any(|(_, e)| e.starts_with("+elected"));
    let leader = net.nodes.iter().find(leads).unwrap();
    let id = leader.machine.my_id();
    let at = leader.events.iter().position(|(_, e)| e.starts_with("+sdown")).unwrap();
    let events: Vec<&str> = leader.events[at..].iter().map(|(_, e)| e.as_str()).collect();
    let epoch = leader.machine.current_epoch();
    let slave = "slave 127.0.0.1:2 127.0.0.1 2 @ g 127.0.0.1 1";
    for (index, expected) in [
        "+sdown master g 127.0.0.1 1".to_owned(),
        "+odown master g 127.0.0.1 1 #quorum".to_owned(),
        format!("+new-epoch {epoch}"),
        "+try-failover master g 127.0.0.1 1".to_owned(),
        format!("+vote-for-leader {id} {epoch}"),
        "+elected-leader master g 127.0.0.1 1".to_owned(),
        "+failover-state-select-slave master g 127.0.0.1 1".to_owned(),
        format!("+selected-slave {slave}"),
        format!("+failover-state-send-slaveof-noone {slave}"),
        format!("+failover-state-wait-promotion {slave}"),
        format!("-role-change {slave} new reported role is master"),
        format!("+promoted-slave {slave}"),
        "+failover-state-reconf-slaves master g 127.0.0.1 1".to_owned(),
        "+failover-end master g 127.0.0.1 1".to_owned(),
        "+switch-master g 127.0.0.1 1 127.0.0.1 2".to_owned(),
        "+slave slave 127.0.0.1:1 127.0.0.1 1 @ g 127.0.0.1 2".to_owned(),
    ]
    .iter()
    .enumerate()
    {
        let reported = |e: &&&str| !e.contains("sentinel ") && !e.contains("-reconnection ");
        let seen = events.iter().filter(reported).nth(index);
        assert!(seen.is_some_and(|seen| seen.starts_with(expected)), "{expected}: {events:#?}");
    }
    for follower in net.nodes.iter().filter(|node| node.machine.my_id() != id) {
        let update = format!("+config-update-from sentinel {id} ");
        assert!(follower.events.iter().any(|(_, e)| e.starts_with(&update)));
    }
}

#[test]
fn candidates_that_start_together_do_not_stay_split() {
    // The primary and one of three sentinels are down, so a candidate needs the other sentinel's vote.
    let mut splits = 0;
    for seed in 0..200 {
        let mut net = converged(seed, 3, 2);
        // Slow links make the vote requests cross.
        net.latency_ms = 60;
        net.kill_sentinel(2);
        net.kill(1);
        let killed = net.now;
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
        let took = net.now.since(killed).0;
        assert!(took <= 9_000, "seed {seed}: {took} ms");
        splits += usize::from(net.count("-failover-abort-not-elected") > 0);
        let elected = net.count("+elected-leader");
        assert_eq!(elected, 1, "seed {seed}");
    }
    assert!(splits > 0, "no seed split the vote; the scenario proves nothing");
}

#[test]
fn a_minority_neither_fails_over_nor_spends_epochs() {
    let mut net = converged(3, 5, 2);
    for index in 2..5 {
        net.kill_sentinel(index);
    }
    net.run(3_000);
    net.kill(1);
    let epoch = net.nodes[0].machine.current_epoch();
    net.run(120_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert_eq!(net.nodes[0].machine.current_epoch(), epoch);
    assert!(net.servers[&2].follows == Some(1) && net.servers[&3].follows == Some(1));
}

#[test]
fn partitioned_minority_converges_after_healing() {
    let mut net = converged(4, 3, 2);
    // Sentinel 0 is partitioned together with the primary.
    net.cut = [(0, 1), (0, 2), (1, 1001), (2, 1001), (0, 1002), (0, 1003)].into();
    assert!(
        net.run_until(30_000, |net| net.primary_seen_by(1) != 1 && net.primary_seen_by(2) != 1)
    );
    assert_eq!(net.primary_seen_by(0), 1);
    net.run(10_000);
    net.cut.clear();
    // Writes that the old primary accepts from now on are lost.
    assert!(net.run_until(1_000, |net| net.servers[&1].follows.is_some()));
    assert!(net.run_until(1_000, |net| net.moved_from(1)));
    assert_eq!(net.servers[&1].follows, Some(net.primary_seen_by(0)));
}

#[test]
fn paused_sentinel_needs_its_peers_to_confirm_the_primary() {
    for is_replaced in [true, false] {
        let mut net = converged(42, 3, 2);
        // The host of the primary and the first sentinel is paused.
        net.nodes[0].paused = true;
        net.cut = [(0, 1), (0, 2), (0, 1001), (0, 1002), (0, 1003)].into();
        if is_replaced {
            net.servers.get_mut(&1).unwrap().paused = true;
            assert!(
                net.run_until(9_000, |net| [1, 2].iter().all(|&i| net.primary_seen_by(i) != 1))
            );
        } else {
            net.run(900);
        }
        (net.cut, net.nodes[0].paused) = (BTreeSet::new(), false);
        net.servers.get_mut(&1).unwrap().paused = false;
        let now = net.now;
        assert!(net.nodes[0].machine.is_primary_confirmed(now));
        net.nodes[0].machine.check_for_pause(now);
        assert!(!net.nodes[0].machine.is_primary_confirmed(now));
        let knows = |net: &Net| net.nodes[0].machine.is_primary_confirmed(net.now);
        assert!(net.run_until(1_500, knows));
        assert_eq!(net.servers[&1].follows.is_some(), is_replaced);
    }
}

#[test]
fn a_restarted_sentinel_has_no_lease_until_another_one_replies() {
    let mut net = converged(42, 3, 2);
    net.kill_sentinel(0);
    net.cut = BTreeSet::from([(0, 1), (0, 2)]);
    net.restart_sentinel(0);
    net.nodes[0].machine.keeps_lease = true;
    let has_lease_after = |net: &mut Net, span_ms| {
        net.run(span_ms);
        net.nodes[0].machine.renew_lease(net.now).is_none_or(|end| end > net.now)
    };
    assert!(!has_lease_after(&mut net, 10));
    net.cut.clear();
    assert!((0..50).any(|_| has_lease_after(&mut net, 100)));
}

/// One other sentinel still has the old configuration, and forms a majority with the paused one.
#[test]
fn newer_configuration_outweighs_an_outdated_majority() {
    let mut net = converged(43, 3, 2);
    net.nodes[0].paused = true;
    net.servers.get_mut(&1).unwrap().paused = true;
    net.cut = [(0, 1), (0, 2), (0, 1001), (0, 1002), (0, 1003)].into();
    let named = |net: &Net| [1, 2].map(|index| net.primary_seen_by(index) != 1);
    // The leader's hello messages do not reach the other sentinel, directly or through the servers.
    assert!(net.run_until(9_000, |net| named(net) != [false, false]));
    let leader = if named(&net)[0] { 1 } else { 2 };
    let other = 3 - leader;
    assert!(!named(&net)[other - 1], "the other sentinel has the new configuration");
    let to_servers = [1001, 1002, 1003].map(|server| (leader, server));
    net.cut = [(leader.min(other), leader.max(other))].into_iter().chain(to_servers).collect();
    net.nodes[0].paused = false;
    net.servers.get_mut(&1).unwrap().paused = false;
    let now = net.now;
    net.nodes[0].machine.check_for_pause(now);
    let is_replica = |net: &Net| net.servers[&1].follows.is_some();
    let takes_writes =
        |net: &Net| net.nodes[0].machine.is_primary_confirmed(net.now) && !is_replica(net);
    assert!(!net.run_until(8_000, takes_writes));
    assert!(is_replica(&net));
}

#[test]
fn the_replica_with_most_data_is_promoted_and_an_empty_one_never() {
    let mut net = converged(5, 3, 3);
    // This server wrote its own history before it became a replica.
    let foreign = net.servers.get_mut(&2).unwrap();
    (foreign.never_linked, foreign.offset) = (true, 999);
    foreign.replid = base::RunId::parse(&[b'f'; 40]).unwrap();
    net.servers.get_mut(&3).unwrap().offset = 150;
    net.servers.get_mut(&4).unwrap().offset = 200;
    net.kill(1);
    // The offsets changed after the last INFO, so only a fresh INFO finds the right replica.
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 4);
}

/// The replica wrote that tail as a primary before it was replaced, and restarted from its file.
#[test]
fn tail_of_an_abandoned_history_is_ignored() {
    let id = |digit| base::RunId::parse(&[digit; 40]).unwrap();
    // Redis retains the replication ID of the loaded data, and Redoubt generates a new one.
    for is_renamed in [false, true] {
        let mut net = converged(39, 3, 2);
        let old = net.servers[&1].replid;
        for port in [1, 2] {
            let server = net.servers.get_mut(&port).unwrap();
            (server.replid, server.second, server.offset) = (id(b'f'), Some((old, 101)), 200);
        }
        let returned = net.servers.get_mut(&3).unwrap();
        (returned.never_linked, returned.offset) = (true, 300);
        if is_renamed {
            (returned.replid, returned.second) = (id(b'e'), Some((old, 301)));
        }
        net.run(CONVERGE_MS);
        net.kill(1);
        assert!(net.run_until(20_000, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), 2, "{is_renamed}");
    }
}

#[test]
fn parallel_syncs_bounds_how_many_replicas_move_at_once() {
    for (setting, most) in [(1, 1), (2, 2), (9, 4)] {
        let mut net = Net::new(6, 3, 5, &format!("sentinel parallel-syncs g {setting}"));
        net.run(CONVERGE_MS);
        for server in net.servers.values_mut() {
            server.sync_ms = 1_500;
        }
        net.kill(1);
        assert!(net.run_until(20_000, |net| net.moved_from(1)));
        net.syncing_max = 0;
        assert!(net.run_until(20_000, |net| net.count("+failover-end") == 1), "{setting}");
        assert!(net.syncing_max <= most, "parallel-syncs {setting}: {}", net.syncing_max);
        let primary = net.primary_seen_by(0);
        let moved = net.servers.values().filter(|s| s.follows == Some(primary)).count();
        assert_eq!(moved, 4);
    }
}

#[test]
fn a_failover_ends_for_timeout_when_a_replica_never_finishes() {
    let mut net = converged(8, 3, 2);
    for server in net.servers.values_mut() {
        server.sync_ms = 60_000;
    }
    net.kill(1);
    assert!(net.run_until(40_000, |net| net.count("+failover-end master") == 1));
    assert_eq!(net.count("+failover-end-for-timeout"), 1);
}

#[test]
fn a_primary_that_dies_before_its_replicas_have_moved_is_replaced_without_that_timeout() {
    let mut net = converged(8, 3, 2);
    net.servers.values_mut().for_each(|server| server.sync_ms = 60_000);
    net.kill(1);
    assert!(net.run_until(10_000, |net| net.count("+slave-reconf-inprog") == 1));
    let promoted = if net.servers[&2].follows.is_none() { 2 } else { 3 };
    let leader = (0..3).find(|&index| net.nodes[index].machine.failover_in_progress("g")).unwrap();
    // The remaining sentinel needs the leader's vote.
    net.kill_sentinel((leader + 1) % 3);
    net.kill(promoted);
    assert!(net.run_until(5_000, |net| net.primary_seen_by(leader) == 5 - promoted));
    assert_eq!(net.count("+failover-end-for-timeout"), 0);
}

#[test]
fn an_old_primary_that_comes_back_becomes_a_replica() {
    let mut net = converged(9, 3, 2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    net.restart(1);
    assert!(net.run_until(30_000, |net| net.servers[&1].follows == Some(primary)));
    assert!(net.count("+convert-to-slave") >= 1);
    net.run(30_000);
    assert!(net.moved_from(1));
    let health = |node: &net::Node| {
        node.events.iter().filter(|(_, e)| e.contains("sdown slave 127.0.0.1:1 ")).count()
    };
    assert!(net.nodes.iter().all(|node| health(node) % 2 == 0), "all ended with -sdown");
}

#[test]
fn paused_primary_is_demoted_soon_after_it_resumes() {
    let mut net = converged(10, 3, 2);
    net.servers.get_mut(&1).unwrap().paused = true;
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    net.servers.get_mut(&1).unwrap().paused = false;
    assert!(net.run_until(12_000, |net| net.servers[&1].follows == Some(primary)));
}

#[test]
fn replica_of_the_wrong_primary_is_reconfigured() {
    let mut net = converged(11, 3, 2);
    net.servers.get_mut(&3).unwrap().follows = Some(2);
    assert!(net.run_until(60_000, |net| net.servers[&3].follows == Some(1)));
    assert!(net.count("+fix-slave-config slave 127.0.0.1:3 127.0.0.1 3 @ g 127.0.0.1 1") >= 1);
}

#[test]
fn a_primary_that_turned_replica_is_down_in_time() {
    let mut net = converged(12, 3, 2);
    // The primary and its replica replicate from each other, so no server accepts writes.
    net.servers.get_mut(&1).unwrap().follows = Some(2);
    assert!(net.run_until(8_000, |net| net.moved_from(1)));
}

#[test]
fn target_of_an_external_switchover_is_confirmed_quickly() {
    // The target has all writes since the switchover, so its priority does not matter.
    for (seed, failover_target, priority) in [(25, 2, 100), (26, 3, 100), (27, 2, 0), (28, 3, 0)] {
        let mut net = converged(seed, 3, 2);
        net.servers.get_mut(&failover_target).unwrap().priority = priority;
        // After FAILOVER, the other replica still replicates from the old primary.
        net.servers.get_mut(&failover_target).unwrap().follows = None;
        net.servers.get_mut(&1).unwrap().follows = Some(failover_target);
        assert!(net.run_until(7_000, |net| net.moved_from(1)), "seed {seed}");
        assert_eq!(net.primary_seen_by(0), failover_target, "seed {seed}");
        net.run(20_000);
        assert!(net.servers.iter().all(|(&port, server)| match server.follows {
            None => port == failover_target,
            Some(followed) => followed == failover_target,
        }));
        assert_eq!(net.count("+elected-leader"), 1);
        assert_eq!(net.count(&format!("+convert-to-slave slave 127.0.0.1:{failover_target}")), 0);
    }
}

#[test]
fn manual_failover_loses_no_writes_if_the_primary_supports_switchover() {
    for (supports_switchover, offset) in [(true, 500), (false, 100)] {
        let mut net = converged(40, 3, 2);
        let primary = net.servers.get_mut(&1).unwrap();
        (primary.offset, primary.supports_switchover) = (500, supports_switchover);
        net.order(0, "SENTINEL FAILOVER g");
        assert!(net.run_until(5_000, |net| net.moved_from(1)), "{supports_switchover}");
        let new = net.primary_seen_by(0);
        assert_eq!(net.servers[&new].offset, offset);
        net.run(20_000);
        let follows = |port: u16| net.servers[&port].follows;
        assert_eq!((follows(1), follows(new), follows(5 - new)), (Some(new), None, Some(new)));
        assert_eq!(net.count("+promoted-slave"), 1);
    }
}

#[test]
fn a_switchback_during_the_last_steps_of_a_failover_is_followed() {
    let mut net = converged(42, 3, 2);
    for server in net.servers.values_mut() {
        (server.supports_switchover, server.sync_ms) = (true, 500);
    }
    net.order(0, "SENTINEL FAILOVER g");
    assert!(net.run_until(5_000, |net| net.count("+slave-reconf-sent") > 0));
    net.run(100);
    assert!(!net.has(0, "+failover-end"));
    let new = net.primary_seen_by(0);
    net.servers.get_mut(&new).unwrap().follows = Some(1);
    net.servers.get_mut(&1).unwrap().follows = None;
    assert!(!net.run_until(20_000, |net| net.servers[&1].follows.is_some()));
    assert_eq!([0, 1, 2].map(|index| net.primary_seen_by(index)), [1; 3]);
}

#[test]
fn primary_switches_over_before_shutdown() {
    for (port, replicas, first) in [
        (1, 2, SwitchoverStatus::InProgress),
        (2, 2, SwitchoverStatus::Done),
        (1, 0, SwitchoverStatus::NoEligibleReplica),
    ] {
        let mut net = converged(41, 3, replicas);
        net.servers.get_mut(&1).unwrap().supports_switchover = true;
        let server = net.servers[&port].run_id;
        assert_eq!(net.switch_over(0, server), first, "{port} of {replicas}");
        net.run(5_000);
        let then =
            if first == SwitchoverStatus::InProgress { SwitchoverStatus::Done } else { first };
        assert_eq!(net.switch_over(0, server), then, "{port} of {replicas}");
        assert_eq!(net.moved_from(1), first == SwitchoverStatus::InProgress);
    }
}

#[test]
fn primary_that_restarts_empty_within_down_after_is_replaced() {
    // A connected replica appears to be ahead only because its INFO is more recent than the primary's.
    for (keys, offset, linked, expected) in [
        (0, 0, false, true),
        (10, 100, false, false),
        (0, 1_000, false, false),
        (9, 99, true, false),
    ] {
        let mut net = converged(13, 3, 2);
        net.kill(1);
        net.restart(1);
        let now = net.now;
        for replica in net.servers.values_mut().filter(|server| server.follows == Some(1)) {
            replica.synced_at = if linked { now } else { now + Millis(60_000) };
        }
        let server = net.servers.get_mut(&1).unwrap();
        (server.keys, server.offset) = (keys, offset);
        let moved = net.run_until(15_000, |net| net.moved_from(1));
        assert_eq!(moved, expected, "{keys} keys, offset {offset}, linked {linked}");
        assert!(net.count("+reboot master g 127.0.0.1 1") >= 1);
    }
}

#[test]
fn restarted_primary_may_load_for_the_configured_period() {
    for (period, moves) in [("0", false), ("4000", true)] {
        let setting = format!("sentinel master-reboot-down-after-period g {period}");
        let mut net = Net::new(24, 3, 2, &setting);
        net.run(CONVERGE_MS);
        net.kill(1);
        net.restart(1);
        net.servers.get_mut(&1).unwrap().loads = true;
        net.run(3_900);
        assert!(net.count("+reboot") >= 1);
        assert_eq!(net.count("+sdown"), 0);
        assert_eq!(net.run_until(30_000, |net| net.moved_from(1)), moves, "{period}");
    }
    // A primary that loads in time is not replaced.
    let mut net = Net::new(24, 3, 2, "sentinel master-reboot-down-after-period g 4000");
    net.run(CONVERGE_MS);
    net.kill(1);
    net.restart(1);
    net.servers.get_mut(&1).unwrap().loads = true;
    net.run(3_000);
    net.servers.get_mut(&1).unwrap().loads = false;
    net.run(30_000);
    assert_eq!(net.count("+sdown"), 0);
}

#[test]
fn manual_failover_needs_no_votes_and_demotes_the_old_primary_immediately() {
    let mut net = converged(14, 3, 2);
    net.order(0, "SENTINEL failover g");
    assert!(net.run_until(5_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    assert!(net.run_until(1_000, |net| net.servers[&1].follows == Some(primary)));
    assert_eq!(net.count("+odown"), 0);
}

#[test]
fn manual_failover_selects_by_fresh_info() {
    for best in [2, 3] {
        let mut net = converged(38, 3, 2);
        let is_asked = |net: &Net| {
            let machine = &net.nodes[0].machine;
            let mut replicas = machine.replicas_of("g").into_iter().map(|id| machine.at(id));
            replicas
                .any(|one| one.address.port == best && one.command.pending.contains(&Purpose::Info))
        };
        assert!(net.run_until(20_000, is_asked));
        // The reply is in flight.
        net.run(net.latency_ms);
        net.servers.get_mut(&best).unwrap().offset = 200;
        net.order(0, "SENTINEL failover g");
        assert!(net.run_until(5_000, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), best);
    }
}

#[test]
fn manual_failover_is_rejected_if_its_epoch_cannot_be_saved() {
    let mut net = converged(36, 3, 2);
    let now = net.now;
    let state = crate::ServerInfo::default();
    let machine = &mut net.nodes[0].machine;
    // The replicas' INFO is current, so one could be selected immediately.
    for replica in machine.replicas_of("g") {
        machine.at_mut(replica).info_at = Some(now);
    }
    let order = ["SENTINEL", "failover", "g"].map(|word| word.as_bytes().to_vec());
    // In the second iteration, the state is already known to be unsaved.
    for _ in 0..2 {
        machine.handle_command(now, crate::ClientId(0), &order, &state);
        let mut reported = None;
        while let Some(action) = machine.poll_action() {
            match action {
                crate::Action::Persist(_) => machine.handle_persist_failed(now),
                crate::Action::Reply { reply, .. } => reported = Some(reply),
                _ => {}
            }
        }
        let refused = "ERR Failed to save config file. Check server logs.";
        assert_eq!(reported, Some(crate::Reply::Error(refused.to_owned())));
        assert!(!machine.failover_in_progress("g"));
    }
    net.run(10_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert_eq!(net.count("+elected-leader"), 0);
}

#[test]
fn single_sentinel_leads_only_after_its_epoch_is_saved() {
    let mut net = converged(37, 1, 2);
    net.nodes[0].disk_fails = true;
    net.kill(1);
    net.run(10_000);
    assert!(net.count("+try-failover") > 0);
    assert_eq!(net.count("+elected-leader"), 0);
    net.nodes[0].disk_fails = false;
    assert!(net.run_until(10_000, |net| net.moved_from(1)));
}

#[test]
fn a_promotion_that_never_happens_is_aborted_and_tried_again() {
    let mut net = converged(15, 3, 1);
    net.kill(1);
    assert!(net.run_until(10_000, |net| net.count("+selected-slave") == 1));
    net.servers.get_mut(&2).unwrap().paused = true;
    assert!(net.run_until(20_000, |net| net.count("-failover-abort-slave-timeout") == 1));
    net.servers.get_mut(&2).unwrap().paused = false;
    assert!(net.run_until(40_000, |net| net.moved_from(1)));
}

#[test]
fn without_a_good_replica_nothing_is_promoted_until_there_is_one() {
    let mut net = converged(16, 3, 1);
    net.servers.get_mut(&2).unwrap().priority = 0;
    net.kill(1);
    net.run(20_000);
    assert!(net.count("-failover-abort-no-good-slave") >= 1);
    assert_eq!(net.primary_seen_by(0), 1);
    net.servers.get_mut(&2).unwrap().priority = 100;
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn a_leader_without_a_replica_lets_another_sentinel_lead() {
    let mut net = converged(16, 3, 1);
    net.servers.get_mut(&2).unwrap().priority = 0;
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.count("-failover-abort-no-good-slave") == 1));
    let leader =
        (0..3).find(|&index| net.has(index, "+elected-leader master g 127.0.0.1 1")).unwrap();
    net.cut.insert((leader, 1_002));
    net.servers.get_mut(&2).unwrap().priority = 100;
    assert!(net.run_until(20_000, |net| net.count("+promoted-slave") == 1));
}

#[test]
fn a_sentinel_that_reaches_no_replica_does_not_start_the_election() {
    for seed in 0..8 {
        let mut net = converged(seed, 3, 1);
        net.kill_sentinel(2);
        net.cut.insert((0, 1_002));
        net.run(3_000);
        net.kill(1);
        assert!(net.run_until(5_000, |net| net.count("+promoted-slave") == 1), "seed {seed}");
    }
}

#[test]
fn restarted_sentinel_retains_its_vote_and_state() {
    let mut net = converged(17, 3, 2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    let epoch = net.nodes[0].machine.current_epoch();
    let id = net.nodes[0].machine.my_id();
    net.kill_sentinel(0);
    net.restart_sentinel(0);
    let machine = &net.nodes[0].machine;
    assert_eq!((machine.my_id(), machine.current_epoch()), (id, epoch));
    assert_eq!(net.primary_seen_by(0), primary);
}

#[test]
fn a_sentinel_that_moved_is_found_at_its_new_address() {
    let mut net = converged(18, 3, 1);
    // The third sentinel's state is started at a fourth address.
    net.kill_sentinel(2);
    let disk = net.nodes[2].disk.clone();
    let id = net.nodes[2].machine.my_id();
    net.add_sentinel(&disk);
    net.run(CONVERGE_MS);
    let port = SENTINEL_PORT + 3;
    let event =
        format!("+sentinel-address-switch master g 127.0.0.1 1 ip 127.0.0.1 port {port} for {id}");
    assert!(net.has(0, &event) && net.has(1, &event));
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn replaced_sentinels_do_not_add_up() {
    let mut net = converged(23, 3, 2);
    let fresh = net::lines(&net::first_text(3));
    for index in [0, 1, 2, 0, 1] {
        net.replace_sentinel(index, &fresh);
        net.run(CONVERGE_MS);
    }
    for node in &net.nodes {
        assert_eq!(node.machine.config().groups["g"].sentinels.len(), 2);
    }
    // Two of three are a majority, regardless of the replaced sentinels.
    net.kill_sentinel(2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn a_sentinel_whose_disk_fails_abstains_and_recovers() {
    let mut net = converged(19, 3, 2);
    for index in 0..3 {
        net.nodes[index].disk_fails = true;
    }
    net.kill(1);
    net.run(15_000);
    assert_eq!(net.count("+elected-leader"), 0);
    for index in 0..3 {
        net.nodes[index].disk_fails = false;
    }
    assert!(net.run_until(30_000, |net| net.moved_from(1)));
}

#[test]
fn paused_sentinels_do_not_mark_the_primary_as_down() {
    let mut net = converged(21, 3, 2);
    for index in 0..3 {
        net.nodes[index].paused = true;
    }
    net.run(5_000);
    for index in 0..3 {
        net.nodes[index].paused = false;
    }
    net.run(10_000);
    assert_eq!(net.count("+sdown"), 0);
    assert_eq!(
        (net.count("+tilt #tilt mode entered"), net.count("-tilt #tilt mode exited")),
        (3, 3)
    );
    net.kill(1);
    let killed = net.now;
    assert!(net.run_until(10_000, |net| net.moved_from(1)));
    assert!(net.now.since(killed).0 < 3_000);
}

#[test]
fn paused_sentinels_do_not_act_on_stale_reports() {
    let sleep = |net: &mut Net| {
        net.nodes.iter_mut().for_each(|node| node.paused = true);
        net.run(20_000);
        net.nodes.iter_mut().for_each(|node| node.paused = false);
    };
    // The primary was loading, and may have finished during the pause.
    let mut net = Net::new(38, 3, 2, "sentinel master-reboot-down-after-period g 4000");
    net.run(CONVERGE_MS);
    net.kill(1);
    net.restart(1);
    net.servers.get_mut(&1).unwrap().loads = true;
    net.run(2_000);
    sleep(&mut net);
    net.run(3_000);
    assert_eq!(net.count("+sdown"), 0);
    assert!(net.run_until(10_000, |net| net.count("+sdown") > 0), "the primary loads for too long");
    // A replica became a primary, and other sentinels may have a configuration that explains it.
    let mut net = converged(39, 1, 2);
    net.servers.get_mut(&2).unwrap().follows = None;
    assert!(net.run_until(12_000, |net| net.count("-role-change") == 1));
    sleep(&mut net);
    net.run(7_000);
    assert_eq!(net.servers[&2].follows, None);
    assert!(net.run_until(10_000, |net| net.servers[&2].follows == Some(1)));
}

#[test]
fn a_primary_that_drops_its_clients_is_not_down() {
    for seed in 0..100 {
        let mut net = converged(seed, 3, 2);
        let phase = net.random.below(2_000);
        net.run(phase);
        net.break_links(1);
        net.run(3_000);
        assert_eq!(net.count("+sdown"), 0, "seed {seed}");
    }
}

#[test]
fn from_its_promotion_on_the_new_primary_is_shown() {
    let mut net = converged(22, 3, 2);
    for server in net.servers.values_mut() {
        server.sync_ms = 60_000;
    }
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let show = [b"SENTINEL".to_vec(), b"master".to_vec(), b"g".to_vec()];
    let now = net.now;
    let state = crate::ServerInfo::default();
    for index in 0..3 {
        let primary = net.primary_seen_by(index).to_string();
        let machine = &mut net.nodes[index].machine;
        machine.handle_command(now, crate::ClientId(0), &show, &state);
        let actions: Vec<_> = std::iter::from_fn(|| machine.poll_action()).collect();
        let Some(crate::Action::Reply { reply: crate::Reply::Map(row), .. }) = actions.last()
        else {
            panic!("no row: {actions:?}");
        };
        let field = |name: &str| {
            let found = row.iter().find(|(key, _)| key.as_text() == Some(name));
            found.and_then(|(_, value)| value.as_text()).unwrap().to_owned()
        };
        assert_eq!((field("name"), field("port")), ("g".to_owned(), primary));
        let flags = field("flags");
        assert!(flags.starts_with("master") && !flags.contains("down"), "{flags}");
        assert_eq!(field("config-epoch"), "1");
    }
}

#[test]
fn a_leader_that_dies_is_succeeded_soon() {
    for seed in 0..50 {
        let mut net = converged(seed, 5, 2);
        let words = ["SENTINEL", "simulate-failure", "crash-after-election"];
        let command = words.map(|word| word.as_bytes().to_vec());
        let state = crate::ServerInfo::default();
        let now = net.now;
        for node in &mut net.nodes {
            node.machine.handle_command(now, crate::ClientId(0), &command, &state);
        }
        net.kill(1);
        assert!(net.run_until(10_000, |net| net.count("+elected-leader") == 1));
        for node in &mut net.nodes {
            let reset = [b"SENTINEL".to_vec(), b"simulate-failure".to_vec(), b"help".to_vec()];
            node.machine.handle_command(now, crate::ClientId(0), &reset, &state);
        }
        let died = net.now;
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
        let took = net.now.since(died).0;
        assert!(took < 6_000, "seed {seed}: {took} ms");
    }
}

#[test]
fn two_leaders_do_not_work_at_once() {
    // With slow, crossing messages and simultaneous candidates, each failover must promote exactly one replica in the
    // winning epoch and leave no other primary.
    for seed in 0..150 {
        let mut net = converged(seed, 5, 3);
        net.latency_ms = 40 + seed % 60;
        net.kill(1);
        assert!(net.run_until(60_000, |net| net.moved_from(1)), "seed {seed}");
        net.run(3_000);
        assert_eq!(net.count("+promoted-slave"), 1, "seed {seed}");
        let primaries = net.servers.values().filter(|s| s.alive && s.follows.is_none()).count();
        assert_eq!(primaries, 1, "seed {seed}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || {
        let mut net = converged(20, 3, 2);
        net.kill(1);
        net.run(10_000);
        net.nodes.into_iter().map(|node| (node.events, node.disk)).collect::<Vec<_>>()
    };
    assert_eq!(run(), run());
}

#[test]
fn old_primary_retains_its_clients_until_all_sentinels_have_switched() {
    for (seed, by_user) in [(50, true), (51, false), (52, true), (53, false)] {
        let mut net = converged(seed, 3, 2);
        if by_user {
            net.switched_over(0, 3);
        } else {
            net.order(0, "SENTINEL FAILOVER g");
        }
        assert!(net.run_until(400, |net| net.kills.iter().any(|(port, _)| *port == 1)), "{seed}");
        assert!(net.kills.iter().all(|&(port, is_known)| port != 1 || is_known), "{:?}", net.kills);
        assert!(net.run_until(1_000, |net| net.moved_from(1)), "{seed}");
        let successor = net.primary_seen_by(0);
        net.run(20_000);
        assert_eq!(net.primary_seen_by(1), successor, "{seed}");
        assert_eq!(net.count("+promoted-slave"), 1);
        // One CLIENT KILL for each of the two client types.
        assert_eq!(net.kills.iter().filter(|(port, _)| *port == 1).count(), 2, "{:?}", net.kills);
    }
}

#[test]
fn switchover_to_a_replica_that_was_not_discovered_yet_is_announced() {
    let mut net = Net::new(54, 3, 2, "");
    net.servers.get_mut(&3).unwrap().follows = None;
    net.run(CONVERGE_MS);
    assert_eq!(net.count("+slave slave 127.0.0.1:3"), 0);
    net.switched_over(0, 3);
    assert!(net.run_until(2_000, |net| (0..3).all(|index| net.primary_seen_by(index) == 3)));
}
