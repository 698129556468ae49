//! Scenarios: real machines on a hand-written network, told as what happens and what must follow.

mod commands;
mod disputes;
mod foreign;
mod names;
pub(crate) mod net;
mod returns;
mod scripts;
mod unverified;

use crate::Handover;
use crate::instance::Purpose;
use base::Millis;
use net::{Net, SENTINEL_PORT};
use std::collections::BTreeSet;

/// Long enough for everybody to know everybody.
const SETTLE_MS: u64 = 5_000;

fn settled(seed: u64, sentinels: usize, replicas: u16) -> Net {
    let mut net = Net::new(seed, sentinels, replicas, "");
    net.run(SETTLE_MS);
    net
}

#[test]
fn sentinels_find_replicas_and_each_other() {
    let net = settled(1, 3, 2);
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
        let mut net = settled(seed, 3, 2);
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
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);

    assert!(median <= 1_200 && worst <= 2_500, "median {median} ms, worst {worst} ms");
}

#[test]
fn a_process_that_has_ended_is_not_waited_for_if_so_configured() {
    let mut times = Vec::new();
    for seed in 0..100 {
        let mut net = Net::new(seed, 3, 2, "sentinel fast-failover g yes");
        net.run(SETTLE_MS + seed * 7);
        let killed = net.now;
        net.kill(1);
        assert!(net.run_until(5_000, |net| net.moved_from(1)), "seed {seed}");
        times.push(net.now.since(killed).0);
        assert_eq!(net.count("+promoted-slave"), 1, "seed {seed}");
    }
    times.sort_unstable();
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    assert!(median <= 250 && worst <= 600, "median {median} ms, worst {worst} ms");
}

#[test]
fn only_a_process_that_has_ended_is_not_waited_for() {
    let mut net = Net::new(43, 3, 2, "sentinel fast-failover g yes");
    net.run(SETTLE_MS);
    // It drops its clients, again and again.
    for _ in 0..20 {
        net.break_links(1);
        net.run(30);
    }
    // It is started again at once.
    net.kill(1);
    net.restart(1);
    net.run(3_000);
    assert_eq!(net.count("+sdown"), 0);
    // It hangs.
    net.servers.get_mut(&1).unwrap().paused = true;
    assert!(!net.run_until(900, |net| net.count("+sdown") > 0));
    assert!(net.run_until(5_000, |net| net.moved_from(1)));
}

#[test]
fn the_events_of_a_failover_are_stocks() {
    let mut net = settled(7, 3, 1);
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
        let told = |e: &&&str| !e.contains("sentinel ") && !e.contains("-reconnection ");
        let seen = events.iter().filter(told).nth(index);
        assert!(seen.is_some_and(|seen| seen.starts_with(expected)), "{expected}: {events:#?}");
    }
    for follower in net.nodes.iter().filter(|node| node.machine.my_id() != id) {
        let update = format!("+config-update-from sentinel {id} ");
        assert!(follower.events.iter().any(|(_, e)| e.starts_with(&update)));
    }
}

#[test]
fn candidates_that_start_together_do_not_stay_split() {
    // Two of three sentinels are left with the primary gone: each must get the other's vote.
    let mut splits = 0;
    for seed in 0..200 {
        let mut net = settled(seed, 3, 2);
        // Slow links, so that pleas cross.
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
    let mut net = settled(3, 5, 2);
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
fn a_partitioned_minority_follows_when_healed() {
    let mut net = settled(4, 3, 2);
    // Sentinel 0 stays with the primary; the others see neither.
    net.cut = [(0, 1), (0, 2), (1, 1001), (2, 1001), (0, 1002), (0, 1003)].into();
    assert!(
        net.run_until(30_000, |net| net.primary_seen_by(1) != 1 && net.primary_seen_by(2) != 1)
    );
    assert_eq!(net.primary_seen_by(0), 1);
    net.run(10_000);
    net.cut.clear();
    // What the old primary takes from now on is lost.
    assert!(net.run_until(1_000, |net| net.servers[&1].follows.is_some()));
    assert!(net.run_until(1_000, |net| net.moved_from(1)));
    assert_eq!(net.servers[&1].follows, Some(net.primary_seen_by(0)));
}

#[test]
fn who_has_slept_does_not_know_the_primary_until_the_others_have_told() {
    for is_replaced in [true, false] {
        let mut net = settled(42, 3, 2);
        // The machine with the primary and the first sentinel stands still.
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
        assert!(net.nodes[0].machine.knows_the_primary(now));
        net.nodes[0].machine.handle_turn(now);
        assert!(!net.nodes[0].machine.knows_the_primary(now));
        let knows = |net: &Net| net.nodes[0].machine.knows_the_primary(net.now);
        assert!(net.run_until(1_500, knows));
        assert_eq!(net.servers[&1].follows.is_some(), is_replaced);
    }
}

/// One of the others has not heard yet, and agrees with the one that slept: that is a majority.
#[test]
fn one_that_knows_better_outweighs_a_majority_that_does_not() {
    let mut net = settled(43, 3, 2);
    net.nodes[0].paused = true;
    net.servers.get_mut(&1).unwrap().paused = true;
    net.cut = [(0, 1), (0, 2), (0, 1001), (0, 1002), (0, 1003)].into();
    let named = |net: &Net| [1, 2].map(|index| net.primary_seen_by(index) != 1);
    // The leader's news reach nobody: not the other sentinel, and not by way of the servers.
    assert!(net.run_until(9_000, |net| named(net) != [false, false]));
    let leader = if named(&net)[0] { 1 } else { 2 };
    let other = 3 - leader;
    assert!(!named(&net)[other - 1], "the other one has heard");
    let to_servers = [1001, 1002, 1003].map(|server| (leader, server));
    net.cut = [(leader.min(other), leader.max(other))].into_iter().chain(to_servers).collect();
    net.nodes[0].paused = false;
    net.servers.get_mut(&1).unwrap().paused = false;
    let now = net.now;
    net.nodes[0].machine.handle_turn(now);
    let is_replica = |net: &Net| net.servers[&1].follows.is_some();
    let takes_writes =
        |net: &Net| net.nodes[0].machine.knows_the_primary(net.now) && !is_replica(net);
    assert!(!net.run_until(8_000, takes_writes));
    assert!(is_replica(&net));
}

#[test]
fn the_replica_with_most_data_is_promoted_and_an_empty_one_never() {
    let mut net = settled(5, 3, 3);
    // It wrote a history of its own before it was told to follow.
    let foreign = net.servers.get_mut(&2).unwrap();
    (foreign.never_linked, foreign.offset) = (true, 999);
    foreign.replid = base::RunId::parse(&[b'f'; 40]).unwrap();
    net.servers.get_mut(&3).unwrap().offset = 150;
    net.servers.get_mut(&4).unwrap().offset = 200;
    net.kill(1);
    // Offsets changed after the last INFO: only a fresh look finds the right one.
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 4);
}

/// It wrote that end as a primary, before another one was promoted, and came back from its file.
#[test]
fn the_end_of_a_history_that_was_left_does_not_count() {
    let id = |digit| base::RunId::parse(&[digit; 40]).unwrap();
    // As stock names what it has loaded, and as Redoubt does.
    for is_renamed in [false, true] {
        let mut net = settled(39, 3, 2);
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
        net.run(SETTLE_MS);
        net.kill(1);
        assert!(net.run_until(20_000, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), 2, "{is_renamed}");
    }
}

#[test]
fn parallel_syncs_bounds_how_many_replicas_move_at_once() {
    for (setting, most) in [(1, 1), (2, 2), (9, 4)] {
        let mut net = Net::new(6, 3, 5, &format!("sentinel parallel-syncs g {setting}"));
        net.run(SETTLE_MS);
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
    let mut net = settled(8, 3, 2);
    for server in net.servers.values_mut() {
        server.sync_ms = 60_000;
    }
    net.kill(1);
    assert!(net.run_until(40_000, |net| net.count("+failover-end master") == 1));
    assert_eq!(net.count("+failover-end-for-timeout"), 1);
}

#[test]
fn a_primary_that_dies_before_its_replicas_have_moved_is_replaced_without_that_timeout() {
    let mut net = settled(8, 3, 2);
    net.servers.values_mut().for_each(|server| server.sync_ms = 60_000);
    net.kill(1);
    assert!(net.run_until(10_000, |net| net.count("+slave-reconf-inprog") == 1));
    let promoted = if net.servers[&2].follows.is_none() { 2 } else { 3 };
    let leader = (0..3).find(|&index| net.nodes[index].machine.failover_in_progress("g")).unwrap();
    // The one that is left needs the leader's vote.
    net.kill_sentinel((leader + 1) % 3);
    net.kill(promoted);
    assert!(net.run_until(5_000, |net| net.primary_seen_by(leader) == 5 - promoted));
    assert_eq!(net.count("+failover-end-for-timeout"), 0);
}

#[test]
fn an_old_primary_that_comes_back_becomes_a_replica() {
    let mut net = settled(9, 3, 2);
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
fn a_paused_primary_is_told_before_its_clients_are_served_long() {
    let mut net = settled(10, 3, 2);
    net.servers.get_mut(&1).unwrap().paused = true;
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    net.servers.get_mut(&1).unwrap().paused = false;
    assert!(net.run_until(12_000, |net| net.servers[&1].follows == Some(primary)));
}

#[test]
fn a_replica_that_follows_a_stranger_is_brought_back() {
    let mut net = settled(11, 3, 2);
    net.servers.get_mut(&3).unwrap().follows = Some(2);
    assert!(net.run_until(60_000, |net| net.servers[&3].follows == Some(1)));
    assert!(net.count("+fix-slave-config slave 127.0.0.1:3 127.0.0.1 3 @ g 127.0.0.1 1") >= 1);
}

#[test]
fn a_primary_that_turned_replica_is_down_in_time() {
    let mut net = settled(12, 3, 2);
    // Its replica follows it still: nobody takes writes.
    net.servers.get_mut(&1).unwrap().follows = Some(2);
    assert!(net.run_until(8_000, |net| net.moved_from(1)));
}

#[test]
fn whoever_a_primary_has_handed_over_to_is_confirmed_soon() {
    // It has what was written since, whether it may be promoted otherwise or not.
    for (seed, heir, priority) in [(25, 2, 100), (26, 3, 100), (27, 2, 0), (28, 3, 0)] {
        let mut net = settled(seed, 3, 2);
        net.servers.get_mut(&heir).unwrap().priority = priority;
        // FAILOVER: the other replica goes on behind the old primary.
        net.servers.get_mut(&heir).unwrap().follows = None;
        net.servers.get_mut(&1).unwrap().follows = Some(heir);
        assert!(net.run_until(7_000, |net| net.moved_from(1)), "seed {seed}");
        assert_eq!(net.primary_seen_by(0), heir, "seed {seed}");
        net.run(20_000);
        assert!(net.servers.iter().all(|(&port, server)| match server.follows {
            None => port == heir,
            Some(followed) => followed == heir,
        }));
        assert_eq!(net.count("+elected-leader"), 1);
        assert_eq!(net.count(&format!("+convert-to-slave slave 127.0.0.1:{heir}")), 0);
    }
}

#[test]
fn an_ordered_failover_loses_no_write_of_a_primary_that_can_hand_over() {
    for (hands_over, offset) in [(true, 500), (false, 100)] {
        let mut net = settled(40, 3, 2);
        let primary = net.servers.get_mut(&1).unwrap();
        (primary.offset, primary.hands_over) = (500, hands_over);
        net.order(0, "SENTINEL FAILOVER g");
        assert!(net.run_until(5_000, |net| net.moved_from(1)), "{hands_over}");
        let new = net.primary_seen_by(0);
        assert_eq!(net.servers[&new].offset, offset);
        net.run(20_000);
        let follows = |port: u16| net.servers[&port].follows;
        assert_eq!((follows(1), follows(new), follows(5 - new)), (Some(new), None, Some(new)));
        assert_eq!(net.count("+promoted-slave"), 1);
    }
}

#[test]
fn a_server_that_is_about_to_end_hands_its_role_over_if_it_is_the_primary() {
    for (port, replicas, first) in
        [(1, 2, Handover::UnderWay), (2, 2, Handover::Done), (1, 0, Handover::Lacking)]
    {
        let mut net = settled(41, 3, replicas);
        net.servers.get_mut(&1).unwrap().hands_over = true;
        let server = net.servers[&port].run_id;
        assert_eq!(net.hand_over(0, server), first, "{port} of {replicas}");
        net.run(5_000);
        let then = if first == Handover::UnderWay { Handover::Done } else { first };
        assert_eq!(net.hand_over(0, server), then, "{port} of {replicas}");
        assert_eq!(net.moved_from(1), first == Handover::UnderWay);
    }
}

#[test]
fn a_primary_that_restarts_empty_within_down_after_loses_its_office() {
    // What a linked replica holds more is younger than what the primary said.
    for (keys, offset, linked, expected) in [
        (0, 0, false, true),
        (10, 100, false, false),
        (0, 1_000, false, false),
        (9, 99, true, false),
    ] {
        let mut net = settled(13, 3, 2);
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
fn a_restarted_primary_may_load_for_as_long_as_its_user_says() {
    for (period, moves) in [("0", false), ("4000", true)] {
        let setting = format!("sentinel master-reboot-down-after-period g {period}");
        let mut net = Net::new(24, 3, 2, &setting);
        net.run(SETTLE_MS);
        net.kill(1);
        net.restart(1);
        net.servers.get_mut(&1).unwrap().loads = true;
        net.run(3_900);
        assert!(net.count("+reboot") >= 1);
        assert_eq!(net.count("+sdown"), 0);
        assert_eq!(net.run_until(30_000, |net| net.moved_from(1)), moves, "{period}");
    }
    // One that has loaded in time is left alone.
    let mut net = Net::new(24, 3, 2, "sentinel master-reboot-down-after-period g 4000");
    net.run(SETTLE_MS);
    net.kill(1);
    net.restart(1);
    net.servers.get_mut(&1).unwrap().loads = true;
    net.run(3_000);
    net.servers.get_mut(&1).unwrap().loads = false;
    net.run(30_000);
    assert_eq!(net.count("+sdown"), 0);
}

#[test]
fn an_ordered_failover_needs_no_votes_and_moves_the_old_primary_at_once() {
    let mut net = settled(14, 3, 2);
    net.order(0, "SENTINEL failover g");
    assert!(net.run_until(5_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    assert!(net.run_until(1_000, |net| net.servers[&1].follows == Some(primary)));
    assert_eq!(net.count("+odown"), 0);
}

#[test]
fn an_ordered_failover_chooses_by_what_replicas_say_after_the_order() {
    for best in [2, 3] {
        let mut net = settled(38, 3, 2);
        let is_asked = |net: &Net| {
            let machine = &net.nodes[0].machine;
            let mut replicas = machine.replicas_of("g").into_iter().map(|id| machine.at(id));
            replicas
                .any(|one| one.address.port == best && one.command.pending.contains(&Purpose::Info))
        };
        assert!(net.run_until(20_000, is_asked));
        // Its answer is on its way.
        net.run(net.latency_ms);
        net.servers.get_mut(&best).unwrap().offset = 200;
        net.order(0, "SENTINEL failover g");
        assert!(net.run_until(5_000, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), best);
    }
}

#[test]
fn an_ordered_failover_whose_epoch_cannot_be_saved_is_refused() {
    let mut net = settled(36, 3, 2);
    let (now, facts) = (net.now, crate::ServerFacts::default());
    let machine = &mut net.nodes[0].machine;
    // Nothing newer can be heard of the replicas: one could be chosen at once.
    for replica in machine.replicas_of("g") {
        machine.at_mut(replica).info_at = Some(now);
    }
    let order = ["SENTINEL", "failover", "g"].map(|word| word.as_bytes().to_vec());
    // The second time the state on disk is known to be behind.
    for _ in 0..2 {
        machine.handle_command(now, crate::ClientId(0), &order, &facts);
        let mut told = None;
        while let Some(action) = machine.poll_action() {
            match action {
                crate::Action::Persist(_) => machine.handle_persist_failed(now),
                crate::Action::Reply { reply, .. } => told = Some(reply),
                _ => {}
            }
        }
        let refused = "ERR Failed to save config file. Check server logs.";
        assert_eq!(told, Some(crate::Reply::Error(refused.to_owned())));
        assert!(!machine.failover_in_progress("g"));
    }
    net.run(10_000);
    assert_eq!(net.primary_seen_by(0), 1);
    assert_eq!(net.count("+elected-leader"), 0);
}

#[test]
fn a_sentinel_that_needs_no_others_vote_leads_only_when_its_epoch_is_saved() {
    let mut net = settled(37, 1, 2);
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
    let mut net = settled(15, 3, 1);
    net.kill(1);
    assert!(net.run_until(10_000, |net| net.count("+selected-slave") == 1));
    net.servers.get_mut(&2).unwrap().paused = true;
    assert!(net.run_until(20_000, |net| net.count("-failover-abort-slave-timeout") == 1));
    net.servers.get_mut(&2).unwrap().paused = false;
    assert!(net.run_until(40_000, |net| net.moved_from(1)));
}

#[test]
fn without_a_good_replica_nothing_is_promoted_until_there_is_one() {
    let mut net = settled(16, 3, 1);
    net.servers.get_mut(&2).unwrap().priority = 0;
    net.kill(1);
    net.run(20_000);
    assert!(net.count("-failover-abort-no-good-slave") >= 1);
    assert_eq!(net.primary_seen_by(0), 1);
    net.servers.get_mut(&2).unwrap().priority = 100;
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn a_restarted_sentinel_keeps_its_vote_and_its_knowledge() {
    let mut net = settled(17, 3, 2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let (primary, epoch) = (net.primary_seen_by(0), net.nodes[0].machine.current_epoch());
    let id = net.nodes[0].machine.my_id();
    net.kill_sentinel(0);
    net.restart_sentinel(0);
    let machine = &net.nodes[0].machine;
    assert_eq!((machine.my_id(), machine.current_epoch()), (id, epoch));
    assert_eq!(net.primary_seen_by(0), primary);
}

#[test]
fn a_sentinel_that_moved_is_found_at_its_new_address() {
    let mut net = settled(18, 3, 1);
    // The third sentinel's state turns up at a fourth address.
    net.kill_sentinel(2);
    let disk = net.nodes[2].disk.clone();
    let id = net.nodes[2].machine.my_id();
    net.add_sentinel(&disk);
    net.run(SETTLE_MS);
    let port = SENTINEL_PORT + 3;
    let event =
        format!("+sentinel-address-switch master g 127.0.0.1 1 ip 127.0.0.1 port {port} for {id}");
    assert!(net.has(0, &event) && net.has(1, &event));
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn replaced_sentinels_do_not_add_up() {
    let mut net = settled(23, 3, 2);
    let fresh = net::lines(&net::first_text(3));
    for index in [0, 1, 2, 0, 1] {
        net.replace_sentinel(index, &fresh);
        net.run(SETTLE_MS);
    }
    for node in &net.nodes {
        assert_eq!(node.machine.config().groups["g"].sentinels.len(), 2);
    }
    // Two of three are a majority, whoever was there before.
    net.kill_sentinel(2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
}

#[test]
fn a_sentinel_whose_disk_fails_abstains_and_recovers() {
    let mut net = settled(19, 3, 2);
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
fn sentinels_that_slept_do_not_take_their_own_silence_for_the_primarys() {
    let mut net = settled(21, 3, 2);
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
fn sentinels_that_slept_judge_nothing_by_what_they_heard_before() {
    let sleep = |net: &mut Net| {
        net.nodes.iter_mut().for_each(|node| node.paused = true);
        net.run(20_000);
        net.nodes.iter_mut().for_each(|node| node.paused = false);
    };
    // The primary was loading, and may have finished long ago.
    let mut net = Net::new(38, 3, 2, "sentinel master-reboot-down-after-period g 4000");
    net.run(SETTLE_MS);
    net.kill(1);
    net.restart(1);
    net.servers.get_mut(&1).unwrap().loads = true;
    net.run(2_000);
    sleep(&mut net);
    net.run(3_000);
    assert_eq!(net.count("+sdown"), 0);
    assert!(net.run_until(10_000, |net| net.count("+sdown") > 0), "it loads for too long");
    // A replica had become a primary, and others may know why.
    let mut net = settled(39, 1, 2);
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
        let mut net = settled(seed, 3, 2);
        let phase = net.random.below(2_000);
        net.run(phase);
        net.break_links(1);
        net.run(3_000);
        assert_eq!(net.count("+sdown"), 0, "seed {seed}");
    }
}

#[test]
fn from_its_promotion_on_the_new_primary_is_shown() {
    let mut net = settled(22, 3, 2);
    for server in net.servers.values_mut() {
        server.sync_ms = 60_000;
    }
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let show = [b"SENTINEL".to_vec(), b"master".to_vec(), b"g".to_vec()];
    let (now, facts) = (net.now, crate::ServerFacts::default());
    for index in 0..3 {
        let primary = net.primary_seen_by(index).to_string();
        let machine = &mut net.nodes[index].machine;
        machine.handle_command(now, crate::ClientId(0), &show, &facts);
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
        let mut net = settled(seed, 5, 2);
        let words = ["SENTINEL", "simulate-failure", "crash-after-election"];
        let command = words.map(|word| word.as_bytes().to_vec());
        let facts = crate::ServerFacts::default();
        let now = net.now;
        for node in &mut net.nodes {
            node.machine.handle_command(now, crate::ClientId(0), &command, &facts);
        }
        net.kill(1);
        assert!(net.run_until(10_000, |net| net.count("+elected-leader") == 1));
        for node in &mut net.nodes {
            let reset = [b"SENTINEL".to_vec(), b"simulate-failure".to_vec(), b"help".to_vec()];
            node.machine.handle_command(now, crate::ClientId(0), &reset, &facts);
        }
        let died = net.now;
        assert!(net.run_until(20_000, |net| net.moved_from(1)), "seed {seed}");
        let took = net.now.since(died).0;
        assert!(took < 6_000, "seed {seed}: {took} ms");
    }
}

#[test]
fn two_leaders_do_not_work_at_once() {
    // Slow, crossing messages and candidates that start together: after every failover exactly one
    // replica was promoted in the winning epoch, and no other server is left a primary.
    for seed in 0..150 {
        let mut net = settled(seed, 5, 3);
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
        let mut net = settled(20, 3, 2);
        net.kill(1);
        net.run(10_000);
        net.nodes.into_iter().map(|node| (node.events, node.disk)).collect::<Vec<_>>()
    };
    assert_eq!(run(), run());
}

#[test]
fn who_hands_over_keeps_its_clients_until_every_sentinel_knows_the_successor() {
    for (seed, by_user) in [(50, true), (51, false), (52, true), (53, false)] {
        let mut net = settled(seed, 3, 2);
        if by_user {
            net.handed_over(0, 3);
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
        // CLIENT KILL of two kinds, once.
        assert_eq!(net.kills.iter().filter(|(port, _)| *port == 1).count(), 2, "{:?}", net.kills);
    }
}
