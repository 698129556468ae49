//! Scenarios in which servers report disk problems.

use super::CONVERGE_MS;
use super::net::{Net, Server};

fn server(net: &mut Net, port: u16) -> &mut Server {
    net.servers.get_mut(&port).unwrap()
}

fn with_full_disks(ports: &[u16]) -> Net {
    let mut net = Net::new(1, 3, 2, "sentinel down-after-milliseconds g 1000");
    net.run(CONVERGE_MS);
    for (port, server) in &mut net.servers {
        server.supports_switchover = true;
        if ports.contains(port) {
            server.disk = "disk_status:failing\r\n";
        }
    }
    net
}

#[test]
fn a_primary_stays_available_until_a_replica_can_save() {
    let mut net = with_full_disks(&[1, 2, 3]);
    net.run(60_000);
    assert_eq!(net.count("+promoted-slave"), 0);
    assert_eq!(net.count("+sdown"), net.count("-sdown"));
    server(&mut net, 3).disk = "";
    assert!(net.run_until(10_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}

#[test]
fn a_full_primary_is_replaced_only_by_a_replica_with_its_writes() {
    let mut net = with_full_disks(&[1, 2]);
    server(&mut net, 1).offset = 200;
    server(&mut net, 2).offset = 200;
    net.run(30_000);
    assert_eq!(net.count("+promoted-slave"), 0);
    server(&mut net, 3).offset = 200;
    assert!(net.run_until(30_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}

#[test]
fn after_a_crash_a_full_disk_only_breaks_ties() {
    for (lead, expected) in [(0, 3), (1, 2)] {
        let mut net = with_full_disks(&[2]);
        server(&mut net, 2).priority = 1;
        server(&mut net, 2).offset += lead;
        net.kill(1);
        assert!(net.run_until(10_000, |net| net.moved_from(1)));
        assert_eq!(net.primary_seen_by(0), expected);
    }
}

#[test]
fn a_slow_primary_is_replaced_only_by_a_switchover() {
    let mut net = with_full_disks(&[]);
    server(&mut net, 1).disk = "disk_status:slow\r\ndisk_successor:ip=127.0.0.1,port=3,ms=5000\r\n";
    server(&mut net, 1).supports_switchover = false;
    assert!(!net.run_until(30_000, |net| net.moved_from(1)));
    server(&mut net, 1).supports_switchover = true;
    assert!(net.run_until(10_000, |net| net.moved_from(1)));
    assert_eq!(net.primary_seen_by(0), 3);
}
