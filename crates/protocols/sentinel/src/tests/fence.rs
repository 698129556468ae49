//! The lease across `SENTINEL RESET`, and primaries that resume during their failover.

use super::converged;
use super::net::Net;

/// Returns 3 sentinels, of which the first has a lease.
fn fenced() -> Net {
    let mut net = converged(42, 3, 2);
    net.nodes[0].machine.keeps_lease = true;
    net.run(1_000);
    assert!(gets_lease(&mut net));
    net
}

/// Returns whether the first sentinel has a lease at any time in the next 5 s.
fn gets_lease(net: &mut Net) -> bool {
    (0..50).any(|_| {
        net.run(100);
        net.nodes[0].machine.renew_lease(net.now).is_none_or(|end| end > net.now)
    })
}

fn known_sentinels(net: &Net) -> usize {
    net.nodes[0].machine.groups["g"].sentinels.len()
}

#[test]
fn neither_a_reset_nor_a_restart_gives_an_isolated_primary_a_lease() {
    for isolated_ms in [0, 450, 3_000] {
        let mut net = fenced();
        net.cut = [(0, 1), (0, 2), (1, 1001), (2, 1001), (0, 1002), (0, 1003)].into();
        net.run(isolated_ms);
        net.order(0, "SENTINEL RESET g");
        net.run(500);
        assert!(!gets_lease(&mut net), "{isolated_ms}");
        net.kill_sentinel(0);
        net.restart_sentinel(0);
        net.nodes[0].machine.keeps_lease = true;
        assert!(!gets_lease(&mut net), "{isolated_ms}");
    }
}

#[test]
fn a_reset_forgets_a_minority_that_has_stopped_or_left() {
    for has_stopped in [true, false] {
        let mut net = fenced();
        if has_stopped {
            net.kill_sentinel(2);
            net.run(1_500);
        } else {
            net.order(2, "SENTINEL REMOVE g");
            net.run(7_000);
        }
        net.order(0, "SENTINEL RESET g");
        assert_eq!(known_sentinels(&net), 1);
        assert!(gets_lease(&mut net));
    }
}

#[test]
fn a_stopped_majority_is_removed_by_name() {
    let mut net = fenced();
    net.kill_sentinel(1);
    net.kill_sentinel(2);
    net.run(3_000);
    net.order(0, "SENTINEL RESET g");
    assert_eq!(known_sentinels(&net), 2);
    for index in [1, 2] {
        let id = net.nodes[index].machine.my_id();
        net.order(0, &format!("SENTINEL FORGET g {id}"));
    }
    assert!(gets_lease(&mut net));
}

#[test]
fn a_primary_is_not_confirmed_while_a_candidate_waits_for_votes() {
    let mut net = converged(42, 3, 2);
    net.nodes[0].paused = true;
    net.freeze(1);
    assert!(net.run_until(9_000, |net| net.count("+try-failover") > 0));
    // The candidate gets no vote yet: one voter is unreachable, and the other cannot save it.
    net.cut = [(1, 2)].into();
    net.nodes[0].disk_fails = true;
    net.order(0, "SENTINEL FLUSHCONFIG");
    net.nodes[0].paused = false;
    net.thaw(1);
    net.nodes[0].machine.check_for_pause(net.now);
    assert!(!net.run_until(900, |net| net.nodes[0].machine.is_primary_confirmed(net.now)));
    assert_eq!(net.count("+elected-leader"), 0);
}

#[test]
fn a_primary_that_returns_during_the_election_switches_over() {
    let mut net = converged(42, 3, 2);
    net.freeze(1);
    assert!(net.run_until(9_000, |net| net.count("+try-failover") > 0));
    net.latency_ms = 20;
    net.servers.get_mut(&1).unwrap().supports_switchover = true;
    net.thaw(1);
    let has_two_primaries =
        |net: &Net| net.servers.values().filter(|server| server.follows.is_none()).count() > 1;
    assert!(!net.run_until(5_000, has_two_primaries));
    assert!(net.moved_from(1), "{:?}", net.nodes[0].events);
}

#[test]
fn the_selection_waits_for_the_offset_of_a_slow_replica() {
    let mut net = converged(42, 3, 2);
    net.servers.get_mut(&2).unwrap().offset += 10;
    net.kill(1);
    assert!(net.run_until(9_000, |net| net.count("+try-failover") > 0));
    net.servers.get_mut(&3).unwrap().offset += 20;
    net.freeze(3);
    net.run(700);
    net.thaw(3);
    assert!(net.run_until(9_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}
