//! Tests a primary that returns empty on a new disk, and therefore reports another group ID than its replicas.

use super::converged;
use super::net::{Net, first_text, lines};
use base::{Millis, RunId};

/// Less than the 10 s for which a replica refuses the full sync.
const REFUSAL_MS: u64 = 8_000;

/// Returns a group whose servers have 500 keys, with the primary on port 1 and replicas on 2 and 3.
fn with_data(seed: u64) -> Net {
    let mut net = converged(seed, 3, 2);
    let group = RunId::generate(&mut net.random);
    for server in net.servers.values_mut() {
        server.identity = Some((group, 1));
        server.offset = 1_000;
        server.keys = 500;
        server.uptime_seconds = 3_600;
    }
    net.run(11_000);
    net
}

/// Restarts the servers on `ports` in a new group, in which clients write `keys` at once. The others do not sync.
fn replace_disks(net: &mut Net, ports: &[u16], keys: u64) {
    let [group, replid] = [(); 2].map(|()| RunId::generate(&mut net.random));
    for &port in ports {
        net.kill(port);
        net.restart(port);
    }
    for (port, server) in &mut net.servers {
        if ports.contains(port) {
            server.identity = Some((group, 0));
            server.replid = replid;
            server.offset = 100 * keys;
            server.keys = keys;
            server.uptime_seconds = 0;
        } else {
            server.synced_at = net.now + Millis(60_000);
        }
    }
}

#[test]
fn writes_right_after_the_restart_do_not_outweigh_the_lost_data() {
    for keys in [0, 20, 900] {
        let mut net = with_data(170);
        replace_disks(&mut net, &[1], keys);
        assert!(net.run_until(REFUSAL_MS, |net| net.moved_from(1)), "{keys}");
    }
}

#[test]
fn a_replica_is_promoted_after_all_servers_and_sentinels_have_restarted() {
    for (seed, keys) in (0..10).flat_map(|seed| [(seed, 0), (seed, 900)]) {
        let mut net = with_data(seed);
        (1..=3).for_each(|port| net.kill(port));
        (0..3).for_each(|index| net.kill_sentinel(index));
        for port in [2, 3] {
            net.restart(port);
            net.servers.get_mut(&port).unwrap().never_linked = true;
            net.restart_sentinel(usize::from(port) - 1);
        }
        // With enough time, the sentinels start elections that find no eligible replica.
        net.run(seed * 2_000);
        replace_disks(&mut net, &[1], keys);
        net.replace_sentinel(0, &lines(&first_text(3)));
        assert!(net.run_until(REFUSAL_MS, |net| net.moved_from(1)), "seed {seed}, {keys} keys");
    }
}

#[test]
fn sentinels_do_not_await_a_primary_that_reports_less_data() {
    for (port, offset, running, is_replaced) in [
        (1, 0, &[2, 3][..], true),
        (1, 999, &[2, 3], true),
        (1, 1_001, &[2, 3], false),
        // The other replica may have more data.
        (1, 0, &[2], false),
        (2, 0, &[2, 3], false),
    ] {
        let mut net = with_data(172);
        (1..=3).for_each(|port| net.kill(port));
        (0..3).for_each(|index| net.kill_sentinel(index));
        for &port in running {
            net.restart(port);
            net.servers.get_mut(&port).unwrap().never_linked = true;
        }
        (0..3).for_each(|index| net.restart_sentinel(index));
        for _ in 0..20 {
            for index in 0..3 {
                net.order(index, &format!("sentinel report-restart g 127.0.0.1 {port} {offset}"));
            }
            net.run(1_000);
        }
        assert_eq!(net.moved_from(1), is_replaced, "{port} {offset} {running:?}");
    }
}

#[test]
fn sentinels_that_lost_their_disks_too_vote_for_the_last_replica_with_the_data() {
    for is_listed in [false, true] {
        for (keys, has_restarted) in [(0, false), (20, false), (0, true)] {
            let mut net = with_data(171);
            replace_disks(&mut net, &[1, 3], keys);
            let survivor = net.servers.get_mut(&2).unwrap();
            survivor.refuses_sync = !is_listed;
            survivor.never_linked = has_restarted;
            for index in [0, 2] {
                net.replace_sentinel(index, &lines(&first_text(3)));
            }
            let case = format!("{is_listed} {keys} {has_restarted}");
            assert!(net.run_until(REFUSAL_MS, |net| net.moved_from(1)), "{case}");
            assert_eq!(net.primary_seen_by(0), 2, "{case}");
        }
    }
}

#[test]
fn a_server_that_joins_with_the_data_of_another_group_replaces_no_primary() {
    for was_replica in [false, true] {
        let mut net = converged(172, 3, 2);
        net.kill(3);
        (0..3).for_each(|index| net.order(index, "SENTINEL RESET g"));
        let [group, other, replid] = [(); 3].map(|()| RunId::generate(&mut net.random));
        for server in net.servers.values_mut() {
            server.identity = Some((group, 0));
            server.uptime_seconds = 30;
        }
        net.run(11_000);
        net.restart(3);
        let newcomer = net.servers.get_mut(&3).unwrap();
        newcomer.identity = Some((other, 0));
        newcomer.replid = replid;
        newcomer.offset = 1_000_000;
        newcomer.keys = 1_000_000;
        newcomer.synced_at = net.now + Millis(60_000);
        newcomer.never_linked = !was_replica;
        net.run(3_000);
        // One sentinel suspects the primary, and asks the others.
        net.cut.insert((0, 1_001));
        net.run(20_000);
        assert_eq!(net.count("+sdown master"), 1, "{was_replica}");
    }
}

#[test]
fn a_replica_that_has_moved_to_another_group_replaces_no_primary() {
    let mut net = with_data(173);
    net.kill(3);
    net.run(10_000);
    replace_disks(&mut net, &[1, 2], 20);
    net.run(5_000);
    net.restart(3);
    net.servers.get_mut(&3).unwrap().follows = Some(9);
    net.run(5_000);
    assert_eq!(net.count("+sdown master"), 0);
}
