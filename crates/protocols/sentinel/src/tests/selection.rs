//! Tests the waits for replicas that are disconnected or loading when a failover selects one.

use super::converged;
use super::net::Net;
use base::Millis;
use lineage::promotion::REPLICA_WAIT_MAX;

/// Starts a manual failover while the primary is at offset 500, and its replicas 2 and 3 reconnect after these delays. Replica 2
/// has the better priority. Returns the new primary and its offset.
fn switch_over(delays_ms: [u64; 2]) -> (u16, u64) {
    let mut net = converged(170, 3, 2);
    let primary = net.servers.get_mut(&1).unwrap();
    primary.offset = 500;
    primary.supports_switchover = true;
    net.servers.get_mut(&2).unwrap().priority = 1;
    for (port, delay_ms) in (2..).zip(delays_ms) {
        net.servers.get_mut(&port).unwrap().synced_at = net.now + Millis(delay_ms);
    }
    net.order(0, "SENTINEL FAILOVER g");
    assert!(net.run_until(6_000, |net| net.moved_from(1)));
    let new = net.primary_seen_by(0);
    (new, net.servers[&new].offset)
}

#[test]
fn a_manual_failover_prefers_a_connected_replica() {
    assert_eq!(switch_over([0, 0]), (2, 500));
    assert_eq!(switch_over([60_000, 0]), (3, 500));
}

#[test]
fn a_manual_failover_waits_a_limited_time_for_a_replica_to_reconnect() {
    assert_eq!(switch_over([2_000, 2_000]), (2, 500));
    assert_eq!(switch_over([60_000, 1_000]), (3, 500));
    assert_eq!(switch_over([60_000, 60_000]), (2, 100));
}

/// Returns a group whose replica 2 has restarted with `offset`, and is loading.
fn with_loading_replica(offset: u64) -> Net {
    let mut net = converged(171, 3, 2);
    net.servers.get_mut(&1).unwrap().offset = offset;
    net.kill(2);
    net.restart(2);
    let replica = net.servers.get_mut(&2).unwrap();
    replica.offset = offset;
    replica.loads = true;
    replica.never_linked = true;
    net
}

#[test]
fn a_failover_waits_a_limited_time_for_a_replica_that_is_loading() {
    for (finishes, expected) in [(true, 2), (false, 3)] {
        let mut net = with_loading_replica(500);
        net.kill(1);
        assert!(!net.run_until(REPLICA_WAIT_MAX.0 / 2, |net| net.count("+selected-slave") > 0));
        net.servers.get_mut(&2).unwrap().loads = !finishes;
        assert!(net.run_until(REPLICA_WAIT_MAX.0, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), expected);
    }
}

#[test]
fn a_failover_does_not_wait_for_a_loading_replica_that_cannot_be_ahead() {
    let mut net = with_loading_replica(100);
    net.run(30_000);
    net.kill(1);
    assert!(net.run_until(REPLICA_WAIT_MAX.0 / 2, |net| net.moved_from(1)));
}
