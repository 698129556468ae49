//! Scenarios in which a fast failover would lose writes that the primary or a stalled replica still has.

use super::CONVERGE_MS;
use super::net::Net;

const SETTINGS: &str = "sentinel fast-failover g yes\nsentinel down-after-milliseconds g 5000";

fn converged(seed: u64) -> Net {
    let mut net = Net::new(seed, 3, 2, SETTINGS);
    net.run(CONVERGE_MS + seed * 53);
    net
}

fn set_offset(net: &mut Net, port: u16, offset: u64) {
    net.servers.get_mut(&port).unwrap().offset = offset;
}

/// Returns a group whose primary has just been killed, 1.5 s after a write that reached no replica.
fn killed_with_unreplicated_write(seed: u64) -> Net {
    let mut net = converged(seed);
    set_offset(&mut net, 1, 200);
    net.run(1_500);
    net.kill(1);
    net
}

#[test]
fn a_primary_with_unreplicated_writes_can_restart() {
    for seed in 0..20 {
        let mut net = killed_with_unreplicated_write(seed);
        net.run(2_000);
        net.restart(1);
        net.run(10_000);
        assert_eq!(net.count("+sdown"), 0, "seed {seed}");
    }
}

#[test]
fn the_time_for_a_restart_counts_from_the_exit() {
    for seed in 0..20 {
        let mut net = killed_with_unreplicated_write(seed);
        net.run(4_900);
        assert_eq!(net.count("+sdown"), 0, "seed {seed}");
    }
}

#[test]
fn a_primary_that_restarts_just_before_the_election_is_noticed() {
    for seed in 0..20 {
        let mut net = killed_with_unreplicated_write(seed);
        assert!(net.run_until(7_000, |net| net.count("+try-failover") > 0), "seed {seed}");
        net.restart(1);
        net.servers.get_mut(&1).unwrap().supports_switchover = true;
        net.run(15_000);
        let primary = net.primary_seen_by(0);
        assert!(net.servers[&primary].offset >= 200, "seed {seed}: port {primary}");
    }
}

#[test]
fn a_stale_replica_is_promoted_after_the_timeout() {
    let mut net = killed_with_unreplicated_write(1);
    assert!(!net.run_until(3_500, |net| net.moved_from(1)));
    assert!(net.run_until(3_000, |net| net.moved_from(1)));
}

#[test]
fn a_replica_is_promoted_once_it_has_applied_the_stream() {
    let mut net = killed_with_unreplicated_write(2);
    net.run(500);
    set_offset(&mut net, 3, 200);
    assert!(net.run_until(700, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}

#[test]
fn a_replica_with_priority_0_does_not_count() {
    let mut net = killed_with_unreplicated_write(3);
    set_offset(&mut net, 3, 200);
    net.servers.get_mut(&3).unwrap().priority = 0;
    net.run(3_000);
    assert_eq!(net.count("+sdown"), 0);
}

#[test]
fn ordinary_replication_lag_does_not_delay_the_failover() {
    for seed in 0..20 {
        let mut net = converged(seed);
        set_offset(&mut net, 1, 200);
        net.run(100);
        net.kill(1);
        assert!(net.run_until(600, |net| net.moved_from(1)), "seed {seed}");
    }
}

#[test]
fn a_stalled_replica_is_awaited() {
    for seed in 0..20 {
        let mut net = converged(seed);
        for (port, offset) in [(1, 200), (2, 150), (3, 200)] {
            set_offset(&mut net, port, offset);
        }
        net.servers.get_mut(&3).unwrap().paused = true;
        net.kill(1);
        net.run(1_500);
        // The mock has discarded the requests, so the sentinels must reconnect.
        net.servers.get_mut(&3).unwrap().paused = false;
        net.break_links(3);
        assert!(net.run_until(700, |net| net.moved_from(1)), "seed {seed}");
        assert_eq!(net.primary_seen_by(0), 3, "seed {seed}");
    }
}

#[test]
fn a_replica_that_has_exited_or_is_down_is_not_awaited() {
    for has_exited in [true, false] {
        let mut net = converged(4);
        if has_exited {
            net.kill(3);
        } else {
            net.servers.get_mut(&3).unwrap().paused = true;
            net.run(7_000);
        }
        net.kill(1);
        assert!(net.run_until(600, |net| net.moved_from(1)), "exited: {has_exited}");
    }
}
