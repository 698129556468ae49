//! Tests of a primary that accepts bus connections, but whose own connections fail.

use super::net::Net;

#[test]
fn primary_without_outgoing_connections_keeps_serving() {
    for block in [Net::drop_outgoing, Net::reject] {
        let mut net = Net::cluster(3, 3);
        for host in 1..6 {
            block(&mut net, 0, host);
        }
        for _ in 0..400 {
            net.run(50);
            let now = net.now;
            assert!(net.machine(0).has_lease(now) && net.machine(0).is_up(), "at {now}");
        }
        // The lease still ends before a successor is elected.
        net.cut.extend((1..6).map(|host| (0, host)));
        net.wait(10_000, |net| net.machine(3).is_primary());
        let now = net.now;
        assert!(!net.machine(0).has_lease(now));
    }
}

/// Such a PONG may have waited in the socket while the primary was paused.
#[test]
fn pong_that_replies_to_nothing_grants_no_lease() {
    let mut net = Net::cluster(3, 0);
    let voter = net.id(1);
    net.reject(0, 1);
    net.run(10);
    let now = net.now;
    let link = net.machine(0).peers[&voter].inbound.unwrap();
    net.machine(0).links.get_mut(&link).unwrap().asked.push_back(now);
    net.broadcast_state(1);
    net.run(10);
    assert!(net.machine(0).peers[&voter].lease_start < Some(now));
}
