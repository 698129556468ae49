//! Outages and boot orders after which the node with the newest data must be the primary.

use super::fast_failover::{has_logged, serves};
use super::net::Net;
use crate::Position;
use base::random::Random;
use base::{Millis, Offset, RunId};
use lineage::promotion::{ABSENCE_MAX, REPLICA_WAIT_MAX};

/// Longer than `cluster-replica-validity-factor` allows.
const OUTAGE: u64 = 30_000;

fn id(seed: u64) -> RunId {
    RunId::generate(&mut Random::from_seed(seed))
}

/// Returns a cluster whose first shard is at offset 1,000. Its replicas are host 3, and host 6 if there are 4.
fn cluster(replicas: usize) -> Net {
    let mut net = Net::cluster(3, replicas);
    net.hosts[0].history =
        Position { group: Some(id(1)), replid: Some(id(2)), ..Position::default() };
    write(&mut net, 1_000);
    net
}

fn write(net: &mut Net, offset: u64) {
    net.hosts[0].offset = offset;
    net.run(2_000);
}

/// Starts a host from a file that ends at `offset`, or without data if that is 0.
fn boot(net: &mut Net, host: usize, offset: u64) {
    let replid = Some(id(net.now.0 + host as u64));
    let entry = &mut net.hosts[host];
    entry.history = Position {
        replid,
        previous_replid: entry.history.replid.filter(|_| offset > 0),
        branch_offset: (offset > 0).then_some(Offset(offset)),
        is_from_scratch: offset == 0,
        ..entry.history
    };
    entry.offset = offset;
    entry.silence = None;
    entry.data_of = None;
    // A real server refuses a primary that has lost data for long enough, whereas the model would copy it at once.
    entry.is_link_broken = true;
    net.start(host);
}

/// Waits until `replica` serves, and checks that host 0 does not in the meantime.
fn expect_takeover(net: &mut Net, replica: usize) {
    net.wait(10_000, |net| {
        assert!(!serves(net, 0));
        serves(net, replica)
    });
    assert_eq!(net.hosts[replica].offset, 1_000);
}

#[test]
fn an_outdated_replica_that_boots_first_is_not_elected() {
    let mut net = cluster(3);
    net.kill(3);
    write(&mut net, 2_000);
    net.kill(0);
    boot(&mut net, 3, 1_000);
    net.run(OUTAGE);
    assert!(has_logged(&net, "has not synced since its start"));
    boot(&mut net, 0, 2_000);
    net.wait(5_000, |net| serves(net, 0));
}

#[test]
fn a_replica_that_has_missed_an_import_is_elected_only_with_all_reported_writes() {
    for (offset, is_elected) in [(1_000, true), (2_000, false)] {
        let mut net = cluster(3);
        net.hosts[3].is_link_broken = true;
        write(&mut net, offset);
        let target = net.id(0);
        let source = net.id(2);
        net.ok(0, &format!("setslot 16000 importing {source}"));
        net.ok(0, &format!("setslot 16000 node {target}"));
        net.run(1_000);
        net.kill(0);
        net.run(10_000);
        assert_eq!(serves(&mut net, 3), is_elected);
        assert_eq!(has_logged(&net, "has imported slots"), !is_elected);
    }
}

#[test]
fn a_restarted_replica_with_all_reported_writes_is_elected() {
    let mut net = cluster(3);
    net.kill(3);
    net.kill(0);
    boot(&mut net, 3, 1_000);
    net.wait(5_000, |net| serves(net, 3));
}

#[test]
fn a_restarted_replica_wins_against_a_recent_one_with_older_data() {
    for (newer, older) in [(3, 6), (6, 3)] {
        let mut net = cluster(4);
        net.hosts[older].is_link_broken = true;
        write(&mut net, 3_000);
        net.kill(0);
        net.kill(newer);
        boot(&mut net, newer, 2_000);
        net.wait(5_000, |net| serves(net, newer));
    }
}

#[test]
fn a_replica_waits_a_limited_time_for_a_newer_one_that_cannot_win() {
    let mut net = cluster(4);
    net.configure(|settings| settings.node_timeout = Millis(5_000));
    net.kill(0);
    net.hosts[6].offset += 100;
    net.wait(10_000, |net| has_logged(net, "Marking node"));
    net.cut.extend([(6, 1), (6, 2)]);
    assert!(net.wait(2 * REPLICA_WAIT_MAX.0, |net| serves(net, 3)) > 5_000);
}

#[test]
fn an_election_waits_a_limited_time_for_a_replica_that_is_loading() {
    for finishes in [true, false] {
        let mut net = cluster(4);
        net.configure(|settings| settings.validity_factor = 0);
        net.kill(3);
        write(&mut net, 2_000);
        net.kill(6);
        net.kill(0);
        net.loading.insert(6);
        boot(&mut net, 3, 1_000);
        net.run(REPLICA_WAIT_MAX.0 / 2);
        assert!(!serves(&mut net, 3));
        if finishes {
            net.loading.clear();
            boot(&mut net, 6, 2_000);
        }
        net.wait(REPLICA_WAIT_MAX.0, |net| serves(net, if finishes { 6 } else { 3 }));
    }
}

#[test]
fn an_election_waits_for_a_loading_replica_that_has_not_announced_its_last_writes() {
    let mut net = cluster(4);
    net.hosts[3].is_link_broken = true;
    net.kill(6);
    net.loading.insert(6);
    net.kill(0);
    net.run(REPLICA_WAIT_MAX.0 * 3 / 4);
    assert!(!serves(&mut net, 3));
    net.loading.clear();
    boot(&mut net, 6, 2_000);
    net.wait(REPLICA_WAIT_MAX.0, |net| serves(net, 6));
}

#[test]
fn an_election_does_not_wait_for_a_loading_replica_that_cannot_be_ahead() {
    let mut net = cluster(4);
    net.kill(6);
    net.loading.insert(6);
    write(&mut net, 2_000);
    write(&mut net, 3_000);
    net.kill(0);
    net.wait(REPLICA_WAIT_MAX.0 * 3 / 4, |net| serves(net, 3));
}

#[test]
fn the_discarded_writes_of_an_earlier_primary_do_not_win_an_election() {
    for (stale, current) in [(3, 6), (6, 3)] {
        let mut net = cluster(4);
        net.configure(|settings| settings.validity_factor = 0);
        let old = net.hosts[0].history;
        net.hosts[0].history = Position {
            epoch: 1,
            replid: Some(id(3)),
            previous_replid: old.replid,
            branch_offset: Some(Offset(1_000)),
            ..old
        };
        net.kill(stale);
        write(&mut net, 2_000);
        net.kill(0);
        boot(&mut net, stale, 9_000);
        net.wait(5_000, |net| serves(net, current));
    }
}

#[test]
fn a_primary_that_lost_data_in_a_long_outage_is_replaced() {
    for offset in [0, 500] {
        let mut net = cluster(3);
        net.kill(0);
        net.kill(1);
        net.run(OUTAGE);
        boot(&mut net, 0, offset);
        net.start(1);
        expect_takeover(&mut net, 3);
    }
}

#[test]
fn an_empty_primary_waits_for_a_replica_that_boots_later() {
    let mut net = cluster(3);
    net.configure(|settings| settings.node_timeout = Millis(15_000));
    net.kill(3);
    net.kill(0);
    boot(&mut net, 0, 0);
    net.run(8_000);
    boot(&mut net, 3, 1_000);
    expect_takeover(&mut net, 3);
}

#[test]
fn an_empty_primary_does_not_serve_while_its_replica_cannot_be_elected() {
    let mut net = cluster(3);
    net.configure(|settings| settings.needs_all_slots = false);
    net.cut.extend([(3, 1), (3, 2)]);
    net.kill(0);
    boot(&mut net, 0, 0);
    for _ in 0..OUTAGE / 100 {
        net.run(100);
        assert!(!serves(&mut net, 0));
    }
    net.cut.clear();
    expect_takeover(&mut net, 3);
}

#[test]
fn a_replica_that_returns_late_does_not_erase_the_writes_since() {
    for (absence, primary) in [(OUTAGE, 3), (ABSENCE_MAX.0 + OUTAGE, 0)] {
        let mut net = cluster(1);
        net.kill(3);
        net.kill(0);
        boot(&mut net, 0, 0);
        net.run(absence);
        write(&mut net, 500);
        boot(&mut net, 3, 1_000);
        net.run(5_000);
        assert!(serves(&mut net, primary), "{absence}");
    }
}
