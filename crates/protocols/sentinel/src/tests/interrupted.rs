//! Tests elections and failovers that are interrupted by a partition or by a later leader.

use super::converged;
use super::net::{Net, SENTINEL_PORT};
use base::Millis;

/// A deadline that stays in the past would make the driver spin.
#[test]
fn scheduled_election_is_cancelled_when_the_majority_becomes_unreachable() {
    let mut net = converged(1, 3, 2);
    net.kill(1);
    let scheduled = |net: &Net| {
        let is_later = |at: Millis| at > net.now + Millis(5);
        net.nodes.iter().position(|node| node.machine.groups["g"].start_at.is_some_and(is_later))
    };
    assert!(net.run_until(20_000, |net| scheduled(net).is_some()));
    let candidate = scheduled(&net).unwrap();
    (0..3).filter(|&index| index != candidate).for_each(|index| net.kill_sentinel(index));
    net.run(2);
    let later = net.now + Millis(crate::failover::START_SPREAD_MS);
    let machine = &mut net.nodes[candidate].machine;
    machine.handle_timeout(later);
    assert!(!machine.failover_in_progress("g"));
    assert!(machine.poll_timeout() > Some(later));
}

/// The leader would otherwise announce its own replica under the later epoch, which has another primary.
#[test]
fn leader_abandons_its_replica_when_a_later_epoch_restores_the_old_primary() {
    let mut net = converged(2, 3, 2);
    net.servers.values_mut().for_each(|server| server.sync_ms = 60_000);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.count("+promoted-slave") == 1));
    let leader = (0..3).find(|&index| net.primary_seen_by(index) != 1).unwrap();
    assert!(net.nodes[leader].machine.failover_in_progress("g"));
    let other = (leader + 1) % 3;
    let port = usize::from(SENTINEL_PORT) + other;
    let id = net.nodes[other].machine.my_id();
    let hello = format!("127.0.0.1,{port},{id},9,g,127.0.0.1,1,9");
    net.order(leader, &format!("PUBLISH __sentinel__:hello {hello}"));
    let (primary, epoch) = net.nodes[leader].machine.primary_of("g").unwrap();
    assert_eq!((primary.port, epoch), (1, 9));
}

#[test]
fn leader_waits_for_a_primary_that_returns_during_the_selection() {
    let mut net = converged(3, 3, 2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.count("+try-failover") > 0));
    // The leader waits for the INFO of this replica, which gives it time to reconnect to the primary.
    net.freeze(2);
    net.restart(1);
    net.servers.get_mut(&1).unwrap().loads = true;
    assert!(net.run_until(2_000, |net| net.count("+reboot") == 3));
    net.thaw(2);
    net.run(1_000);
    assert_eq!(net.count("+failover-state-select-slave"), 1);
    assert_eq!(net.count("+selected-slave"), 0);
    assert!(net.run_until(20_000, |net| net.count("+selected-slave") > 0), "the wait is limited");
}
