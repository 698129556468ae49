//! Slow disks, and primaries that send heartbeats but cannot serve.

use super::{FAILOVER, group};
use crate::memory::{Group, Server};
use crate::{Request, Response, Settings};
use base::Millis;

enum Packet {
    Request(Request),
    Response(Response),
}

/// Runs all servers but the first. A save advances the clock of its server, which does nothing until that time.
fn run_with_blocking_saves(group: &mut Group, span: Millis) {
    let mut network: Vec<(Millis, usize, usize, Packet)> = Vec::new();
    let start = group.host(0).now;
    for now in (0..span.0).step_by(5).map(|elapsed| start + Millis(elapsed)) {
        for index in 1..group.0.len() {
            if group.host(index).now > now {
                continue;
            }
            group.host(index).now = now;
            let next = network.iter().position(|&(at, _, to, _)| to == index && at <= now);
            match next.map(|at| network.remove(at)) {
                Some((_, from, _, Packet::Request(request))) => {
                    let response = Packet::Response(group.request(index, &request));
                    network.push((group.host(index).now, index, from, response));
                }
                Some((_, from, _, Packet::Response(response))) => {
                    group.respond(index, from, &response);
                }
                None => {}
            }
            let Server { machine, host } = group.server(index);
            machine.handle_timeout(host);
            let sent = host.outbox.drain(..).filter(|(to, _)| *to != 0);
            network
                .extend(sent.map(|(to, request)| (host.now, index, to, Packet::Request(request))));
            group.replicate(index);
        }
    }
}

#[test]
fn elections_succeed_on_slow_disks() {
    let cases: [&[u64]; 7] = [
        &[500, 500],
        &[0, 500],
        &[500, 0],
        &[1_500, 1_500],
        &[500; 4],
        &[0, 0, 500, 500],
        &[60_000, 0, 0, 0],
    ];
    for save_times in cases {
        let count = save_times.len() + 1;
        let mut group = group(count, count);
        group.host(0).is_isolated = true;
        for (index, &time) in (1..).zip(save_times) {
            group.host(index).save_time = Millis(time);
        }
        run_with_blocking_saves(&mut group, Millis(8_000));
        assert!((1..count).any(|index| group.status(index).has_quorum), "{save_times:?}");
    }
}

#[test]
fn a_shorter_election_timeout_applies_without_another_heartbeat() {
    let set_timeout = |group: &mut Group, election_timeout| {
        for index in [1, 2] {
            let Server { machine, host } = group.server(index);
            machine.set_settings(host.now, Settings { election_timeout, ..machine.settings });
        }
    };
    let mut group = group(3, 3);
    set_timeout(&mut group, Millis(600_000));
    group.run(FAILOVER);
    group.host(0).is_isolated = true;
    group.run(Millis(5_000));
    assert_eq!(group.primaries(), []);
    set_timeout(&mut group, Millis(1_000));
    group.run(Millis(5_000));
    assert_eq!(group.primaries().len(), 1);
}

#[test]
fn a_hung_voter_neither_remains_nor_becomes_the_primary() {
    let mut group = group(3, 3);
    for index in [2, 0] {
        group.host(index).health.unresponsive_for = Millis(3_001);
        group.run(Millis(200));
    }
    assert_eq!(group.primaries(), [1]);
}

#[test]
fn a_primary_that_rejects_writes_yields_only_to_a_voter_that_accepts_them() {
    let mut group = group(3, 3);
    for index in [2, 1, 0] {
        group.host(index).health.rejects_writes = true;
        group.run(FAILOVER);
    }
    assert_eq!((group.primaries(), group.status(0).term), (vec![0], 1));
    group.host(1).health.rejects_writes = false;
    group.run(FAILOVER);
    assert_eq!((group.primaries(), group.status(0).term), (vec![1], 2));
}

#[test]
fn a_primary_whose_stream_reaches_no_voter_is_replaced() {
    for count in [3, 5] {
        let mut group = group(count, count);
        group.host(0).refuses_replicas = true;
        assert!(!group.commits(0));
        group.run(Millis(2_500));
        let primary = group.primaries()[0];
        assert!(primary != 0 && group.commits(primary));
    }
}

#[test]
fn a_primary_holds_its_replies_for_busy_voters_up_to_a_limit() {
    let mut group = group(3, 3);
    (group.host(0).refuses_replicas, group.host(1).health.is_receiving) = (true, true);
    assert!(!group.commits(0));
    group.run(Millis(9_000));
    assert!(!group.status(0).is_stalled && !group.status(0).has_quorum);
    group.run(FAILOVER);
    assert!(group.status(0).is_stalled);
    group.host(0).refuses_replicas = false;
    assert!(group.commits(0));
}

#[test]
fn a_primary_with_a_full_disk_steps_down_only_if_a_majority_has_free_space() {
    for (count, full, steps_down) in [(3, 1, true), (3, 2, false), (5, 2, true), (5, 3, false)] {
        let mut group = group(count, count);
        for index in (0..full).rev() {
            let host = group.host(index);
            (host.has_disk_fault, host.health.is_disk_full) = (true, true);
            group.run(Millis(200));
        }
        group.run(Millis(5_000));
        let primary = group.primaries()[0];
        assert_eq!(
            (primary >= full, group.status(primary).is_read_only),
            (steps_down, !steps_down)
        );
        assert_eq!(group.status(count - 1).is_group_read_only, !steps_down);
        for index in 0..full {
            let host = group.host(index);
            (host.has_disk_fault, host.health.is_disk_full) = (false, false);
        }
        group.run(Millis(200));
        assert!(group.status(primary).has_quorum && group.commits(primary));
    }
}
