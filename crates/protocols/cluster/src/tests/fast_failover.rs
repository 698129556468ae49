//! How soon, and on what evidence, primaries are replaced.

use super::agree;
use super::net::Net;
use crate::vote::RESULT_WAIT_MAX;
use base::Millis;

const TIMEOUT: u64 = 15_000;

fn cluster(primaries: usize, replicas: usize) -> Net {
    let mut net = Net::cluster(primaries, replicas);
    net.configure(|settings| {
        (settings.node_timeout, settings.fast_failover) = (Millis(TIMEOUT), true);
    });
    net.run(TIMEOUT);
    net
}

pub(super) fn serves(net: &mut Net, host: usize) -> bool {
    let now = net.now;
    let machine = net.machine(host);
    machine.is_primary() && machine.is_up() && machine.has_lease(now)
}

pub(super) fn has_logged(net: &Net, text: &str) -> bool {
    net.hosts.iter().flat_map(|host| &host.log).any(|line| line.contains(text))
}

#[test]
fn a_primary_is_replaced_when_its_process_exits() {
    let mut net = cluster(3, 3);
    net.kill(0);
    net.wait(100, |net| serves(net, 3) && agree(net, &[1, 2, 3, 4, 5]));
}

/// Returns a cluster in which the first primary has restarted, and the replica that has all votes to replace it is partitioned.
fn with_a_silent_candidate(has_won: bool) -> Net {
    let mut net = cluster(3, 3);
    net.kill(0);
    let primary = net.machine(3).myself.primary().unwrap();
    net.wait(100, |net| [1, 2].iter().all(|&at| net.machine(at).peers[&primary].voted.is_some()));
    net.cut.extend([0, 1, 2, 4, 5].map(|other| (3, other)));
    if has_won {
        net.wait(100, |net| serves(net, 3));
    } else {
        net.kill(3);
    }
    net.start(0);
    net.run(4 * TIMEOUT);
    assert!(!serves(&mut net, 0) && has_logged(&net, "grants this primary no lease"));
    net
}

#[test]
fn a_primary_does_not_serve_while_its_successor_may_be_partitioned() {
    let mut net = with_a_silent_candidate(true);
    net.cut.clear();
    let successor = net.id(3);
    net.wait(TIMEOUT, |net| net.machine(0).myself.follows(successor));
}

#[test]
fn voters_await_the_result_of_an_election_after_a_restart() {
    let mut net = with_a_silent_candidate(true);
    for voter in [1, 2] {
        net.kill(voter);
        net.start(voter);
    }
    net.run(TIMEOUT);
    assert!(!serves(&mut net, 0));
}

#[test]
fn a_primary_serves_again_when_the_candidate_has_lost_or_is_gone() {
    let remedies: [fn(&mut Net); 3] = [
        |net| {
            net.cut.clear();
            net.start(3);
        },
        |net| {
            let primary = net.id(0);
            let candidate = net.machine(1).replicas(primary).next().unwrap().id;
            net.ok(1, &format!("forget {candidate}"));
        },
        |net| net.run(RESULT_WAIT_MAX.0 - 4 * TIMEOUT),
    ];
    for remedy in remedies {
        let mut net = with_a_silent_candidate(false);
        remedy(&mut net);
        net.wait(TIMEOUT, |net| serves(net, 0));
    }
}

#[test]
fn a_replica_that_has_just_synced_takes_part_in_a_fast_failover() {
    let mut net = cluster(3, 2);
    let primary = net.id(2);
    net.ok(3, &format!("replicate {primary}"));
    net.run(200);
    net.kill(2);
    net.wait(100, |net| serves(net, 3));
}

#[test]
fn without_the_setting_an_exit_takes_the_node_timeout() {
    let mut net = cluster(3, 3);
    net.configure(|settings| settings.fast_failover = false);
    net.kill(0);
    assert!(net.wait(TIMEOUT + 1_000, |net| serves(net, 3)) >= TIMEOUT);
}

#[test]
fn the_replica_with_the_highest_offset_wins_although_the_bus_has_not_reported_it() {
    for best in [3, 6] {
        let mut net = cluster(3, 4);
        net.kill(0);
        net.hosts[best].offset += 1;
        net.wait(100, |net| serves(net, best));
    }
}

#[test]
fn the_elections_of_different_shards_do_not_spoil_each_other() {
    let mut net = cluster(9, 9);
    (0..4).for_each(|host| net.kill(host));
    net.wait(100, |net| (9..13).all(|host| serves(net, host)));
    let lines = net.hosts.iter().flat_map(|host| &host.log);
    assert_eq!(lines.filter(|line| line.contains("Requesting failover votes")).count(), 4);
    assert!(!has_logged(&net, "Denied a failover vote"));
}

#[test]
fn a_lost_host_is_replaced_within_a_second_after_the_node_timeout() {
    for phase in [0, 150, 390, 1_700] {
        let mut net = cluster(5, 5);
        net.run(phase);
        net.cut.extend((1..10).map(|other| (0, other)));
        assert!(net.wait(TIMEOUT + 1_000, |net| serves(net, 5)) >= TIMEOUT);
    }
}

#[test]
fn a_firewall_does_not_depose_a_primary_that_a_majority_hears() {
    let both_ways =
        |others: &[usize]| others.iter().flat_map(|&other| [(other, 0), (0, other)]).collect();
    let all_inbound: Vec<_> = (1..6).map(|other| (other, 0)).collect();
    for rejected in [all_inbound, both_ways(&[3]), both_ways(&[1]), both_ways(&[1, 3, 4, 5])] {
        let mut net = cluster(3, 3);
        for &(from, to) in &rejected {
            net.reject(from, to);
        }
        net.run(3 * TIMEOUT);
        assert!(
            serves(&mut net, 0) && !has_logged(&net, "Requesting failover votes"),
            "{rejected:?}"
        );
    }
}

#[test]
fn a_firewall_that_resets_all_connections_for_a_moment_causes_no_failover() {
    let mut net = cluster(3, 3);
    net.hosts[3].is_link_broken = true;
    for other in 1..6 {
        net.reject(0, other);
        net.reject(other, 0);
    }
    net.run(1_500);
    net.rejected.clear();
    net.run(2 * TIMEOUT);
    assert!(serves(&mut net, 0) && !has_logged(&net, "has exited"));
}

#[test]
fn a_connected_replica_that_lags_lets_its_primary_restart() {
    let mut net = cluster(3, 3);
    net.hosts[0].offset = 1_000;
    net.run(2_000);
    net.kill(0);
    net.hosts[3].offset = 100;
    net.run(1_000);
    net.start(0);
    net.wait(3_000, |net| serves(net, 0));
    assert!(!has_logged(&net, "election won"));
}

#[test]
fn voters_wait_for_the_lease_unless_the_replica_has_seen_the_exit_too() {
    let mut net = cluster(3, 3);
    // A proxy between the primary and the voters exits.
    net.rejected.extend([(0, 1), (1, 0), (0, 2), (2, 0)]);
    for voter in [1, 2] {
        let id = net.id(voter);
        net.machine(0).close_links_of(id);
        net.machine(0).finish();
        net.perform(0);
    }
    net.wait(TIMEOUT + 1_000, |net| serves(net, 3));
    let now = net.now;
    assert!(!net.machine(0).has_lease(now));
}

#[test]
fn the_restart_of_a_primary_without_a_replica_does_not_take_the_cluster_down() {
    let mut net = cluster(3, 0);
    net.kill(0);
    net.run(1_000);
    assert!(serves(&mut net, 1) && serves(&mut net, 2));
}

#[test]
fn a_primary_that_was_not_replaced_is_healthy_as_soon_as_it_has_restarted() {
    let mut net = cluster(3, 3);
    net.hosts[3].disk_fails = true;
    net.kill(0);
    net.wait(200, |net| !net.machine(1).is_up());
    net.start(0);
    net.hosts[3].disk_fails = false;
    net.wait(3_000, |net| (0..3).all(|host| serves(net, host)));
}

#[test]
fn a_primary_that_starts_late_is_not_taken_for_one_that_has_exited() {
    let mut net = cluster(3, 3);
    (0..6).for_each(|host| net.kill(host));
    (1..6).for_each(|host| net.start(host));
    net.run(5_000);
    assert!(!has_logged(&net, "Marking node"));
}

#[test]
fn a_replica_that_has_missed_writes_lets_its_primary_restart() {
    let mut net = cluster(3, 3);
    net.hosts[3].is_link_broken = true;
    net.hosts[0].offset += 100;
    net.run(50);
    let now = net.now;
    net.machine(0).handle_stopping(now);
    net.perform(0);
    net.run(10);
    net.kill(0);
    net.run(1_000);
    net.start(0);
    net.wait(3_000, |net| serves(net, 0));
    assert!(!has_logged(&net, "election won"));
}

#[test]
fn a_better_replica_that_stalls_briefly_is_waited_for() {
    // In one of the two cases, the tie-break by ID would delay the other replica anyway.
    for (better, other) in [(3, 6), (6, 3)] {
        let mut net = cluster(3, 4);
        net.kill(0);
        net.hosts[better].offset += 1;
        net.cut.insert((better, other));
        net.hosts[better].disk_fails = true;
        net.run(5_000);
        assert!(!net.machine(other).is_primary());
    }
}

#[test]
fn an_exit_is_not_reported_if_a_replica_lacks_the_setting() {
    let mut net = cluster(3, 4);
    let settings = crate::Settings { fast_failover: false, ..net.machine(6).settings.clone() };
    net.machine(6).set_settings(settings);
    net.run(TIMEOUT);
    net.kill(0);
    net.run(1_000);
    assert!(!has_logged(&net, "has exited") && serves(&mut net, 1));
}

#[test]
fn a_replica_that_has_just_started_serves_as_soon_as_it_wins() {
    let mut net = cluster(3, 3);
    net.kill(3);
    net.start(3);
    net.run(200);
    net.kill(0);
    net.wait(100, |net| serves(net, 3));
}

#[test]
fn a_stale_failure_in_the_config_file_ends_with_the_first_reply() {
    let mut net = cluster(3, 3);
    net.kill(3);
    let file = net.hosts[3].disk.take().unwrap();
    net.hosts[3].disk = Some(file.replace(" master ", " master,fail "));
    net.start(3);
    net.wait(200, |net| net.machine(3).is_up());
}
