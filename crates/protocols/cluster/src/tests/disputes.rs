//! Slots that a lossless shard and another shard both own.

use super::net::Net;
use crate::{Ledger, ShardRole, SlotSet};
use std::sync::Arc;

/// Makes `host` a lossless primary whose ledger, which is not committed yet, owns `slots`.
fn set_ledger(net: &mut Net, host: usize, slots: &SlotSet) {
    let ledger = Ledger::new(net.id(host), slots.clone());
    elect(net, host, &ledger);
}

/// Makes `host` a lossless primary whose log ends with `ledger`.
fn elect(net: &mut Net, host: usize, ledger: &Ledger) {
    let now = net.now;
    let ledger = Ledger::parse(ledger.to_string().as_bytes()).unwrap();
    let role = Some(ShardRole::Primary(Arc::new(ledger)));
    net.machine(host).set_shard_role(now, role, Default::default);
    net.machine(host).reconcile(now, true);
    net.perform(host);
}

/// Advances time, and does for the `lossless` hosts what their driver would.
fn run(net: &mut Net, lossless: &[usize], ms: u64) {
    for _ in 0..ms / 100 {
        net.run(100);
        for &host in lossless {
            if let Some(ledger) = net.machine(host).revised_ledger() {
                elect(net, host, &ledger);
            }
            let now = net.now;
            net.machine(host).set_ledger_current(true);
            net.machine(host).reconcile(now, true);
            net.perform(host);
        }
    }
}

/// Returns a cluster in which the lossless node 2 has met `via`, and contests slot 7 with the asynchronous node 0.
fn contest_with_asynchronous(via: usize, epoch: u64) -> Net {
    let mut net = Net::new(4);
    for (host, line) in [(0, "addslotsrange 0 8191"), (1, "addslotsrange 8192 16383")] {
        net.ok(host, line);
        net.ok(host, &format!("set-config-epoch {}", host + 5));
    }
    net.ok(1, "meet 127.0.0.1 7000");
    net.ok(3, "meet 127.0.0.1 7000");
    net.run(3_000);
    let primary = net.id(0);
    net.ok(3, &format!("replicate {primary}"));
    net.ok(2, &format!("set-config-epoch {epoch}"));
    set_ledger(&mut net, 2, &(7..8).collect());
    net.run(3_000);
    net.ok(2, &format!("meet 127.0.0.1 {}", 7000 + via));
    run(&mut net, &[2], 8_000);
    net
}

fn owner_port(net: &mut Net, host: usize) -> Option<u16> {
    net.machine(host).server_of(7).map(|at| at.port)
}

#[test]
fn no_epoch_ends_a_contest_with_an_asynchronous_shard() {
    for (via, epoch) in [(0, 1), (0, 9), (1, 1), (1, 9), (3, 9)] {
        let mut net = contest_with_asynchronous(via, epoch);
        assert!(net.machine(0).take_lost(|_| false).is_empty(), "{via} {epoch}");
        assert_eq!(net.machine(2).contested_slots().to_string(), "7");
        assert_eq!([0, 1, 2, 3].map(|host| owner_port(&mut net, host)), [Some(7000); 4]);
        net.ok(0, "delslots 7");
        run(&mut net, &[2], 3_000);
        assert_eq!([0, 1, 2, 3].map(|host| owner_port(&mut net, host)), [Some(7002); 4]);
    }
}

#[test]
fn a_contest_outlasts_a_restart_of_the_asynchronous_primary() {
    let mut net = contest_with_asynchronous(0, 9);
    net.kill(3);
    net.kill(0);
    run(&mut net, &[2], 5_000);
    net.start(0);
    run(&mut net, &[2], 5_000);
    assert!(net.machine(0).own_slots().contains(7) && net.machine(2).contested_slots().contains(7));
}

#[test]
fn a_non_voter_stays_in_a_shard_that_loses_all_slots_on_the_bus() {
    let mut net = Net::new(3);
    net.ok(0, "addslotsrange 0 16383");
    net.ok(0, "set-config-epoch 9");
    set_ledger(&mut net, 1, &SlotSet::all());
    net.ok(2, "meet 127.0.0.1 7001");
    run(&mut net, &[1], 3_000);
    let primary = net.id(1);
    net.ok(2, &format!("replicate {primary}"));
    run(&mut net, &[1], 3_000);
    net.ok(2, "meet 127.0.0.1 7000");
    run(&mut net, &[1], 8_000);
    assert_eq!(owner_port(&mut net, 2), Some(7000));
    assert!(net.machine(2).myself.follows(primary));
}

#[test]
fn a_non_voter_follows_an_election_in_a_shard_without_slots() {
    let mut net = Net::new(4);
    net.ok(0, "addslotsrange 0 16383");
    set_ledger(&mut net, 1, &SlotSet::default());
    for host in [0, 2, 3] {
        net.ok(host, "meet 127.0.0.1 7001");
    }
    run(&mut net, &[1], 3_000);
    let (old, new) = (net.id(1), net.id(2));
    for host in [2, 3] {
        net.ok(host, &format!("replicate {old}"));
    }
    run(&mut net, &[1], 3_000);
    net.kill(1);
    set_ledger(&mut net, 2, &SlotSet::default());
    run(&mut net, &[2], 30_000);
    assert!(net.machine(3).myself.follows(new));
}

#[test]
fn a_concession_is_confirmed_by_its_commit() {
    let mut net = contest_with_asynchronous(0, 9);
    assert!(net.answer(2, "delslotsrange 7 8").contains("contests (now: 7)"));
    let change = net.command(2, "delslots 7").confirmation.unwrap();
    let now = net.now;
    assert_eq!(net.machine(2).is_confirmed(now, &change), None);
    set_ledger(&mut net, 2, &SlotSet::default());
    assert_eq!(net.machine(2).is_confirmed(now, &change), None);
    net.machine(2).set_ledger_current(true);
    assert_eq!(net.machine(2).is_confirmed(now, &change), Some(true));
    assert!(net.answer(2, "delslots 7").contains("contests (now: none)"));
    net.machine(2).set_shard_role(now, Some(ShardRole::Replica(None)), Default::default);
    assert_eq!(net.machine(2).is_confirmed(now, &change), Some(false));
    assert!(net.answer(2, "delslots 7").contains("on the primary"));
}

#[test]
fn slots_that_both_shards_concede_become_unassigned() {
    let mut net = Net::new(2);
    (0..2).for_each(|host| set_ledger(&mut net, host, &SlotSet::all()));
    net.ok(1, "meet 127.0.0.1 7000");
    run(&mut net, &[0, 1], 5_000);
    (0..2).for_each(|host| set_ledger(&mut net, host, &SlotSet::default()));
    run(&mut net, &[0, 1], 5_000);
    assert_eq!([0, 1].map(|host| owner_port(&mut net, host)), [None; 2]);
}

fn restart(net: &mut Net, host: usize) {
    let ledger = net.machine(host).ledger().unwrap();
    net.kill(host);
    net.start(host);
    elect(net, host, &ledger);
    run(net, &[host], 5_000);
}

/// Returns a cluster of lossless primaries with these ledgers.
fn cluster_of(ledgers: &[Ledger]) -> Net {
    let mut net = Net::new(ledgers.len());
    for (host, ledger) in ledgers.iter().enumerate() {
        elect(&mut net, host, ledger);
        net.ok(host, "meet 127.0.0.1 7000");
    }
    run(&mut net, &(0..ledgers.len()).collect::<Vec<_>>(), 5_000);
    net
}

fn ledger_of(slots: std::ops::Range<u16>) -> Ledger {
    Ledger::new(base::RunId::zero(), slots.collect())
}

#[test]
fn a_contest_outlasts_a_restart_of_both_shards_until_one_is_forgotten() {
    let mut net = contest_with_asynchronous(0, 9);
    let rival = net.id(0);
    net.kill(3);
    net.kill(0);
    restart(&mut net, 2);
    assert_eq!([1, 2].map(|host| owner_port(&mut net, host)), [Some(7000); 2]);
    net.ok(2, &format!("forget {rival}"));
    run(&mut net, &[2], 1_000);
    assert_eq!(owner_port(&mut net, 2), Some(7002));
}

#[test]
fn an_asynchronous_shard_retains_its_keys_if_it_was_down_when_the_lost_shard_returned() {
    let mut net = Net::new(2);
    net.ok(0, "addslotsrange 8 16383");
    set_ledger(&mut net, 1, &(0..8).collect());
    net.ok(1, "meet 127.0.0.1 7000");
    run(&mut net, &[1], 5_000);
    net.kill(1);
    net.ok(0, "delslots 7");
    net.ok(0, "addslots 7");
    net.kill(0);
    net.start(1);
    set_ledger(&mut net, 1, &(0..8).collect());
    net.start(0);
    run(&mut net, &[1], 5_000);
    assert!(net.machine(0).take_lost(|_| false).is_empty());
    assert_eq!([0, 1].map(|host| owner_port(&mut net, host)), [Some(7000); 2]);
}

#[test]
fn keys_without_a_version_are_neither_deleted_nor_served_while_the_other_shard_is_down() {
    let unversioned = ledger_of(0..8);
    for other in [unversioned.clone(), unversioned.assigned(&unversioned.owned, 5)] {
        let mut net = cluster_of(&[unversioned.clone(), other]);
        assert_eq!(net.machine(0).superseded_slots(), None);
        assert_eq!(net.machine(1).concede(&unversioned.owned), Ok(()));
        net.kill(1);
        restart(&mut net, 0);
        assert_eq!(net.machine(0).contested_slots(), unversioned.owned);
        net.start(1);
        set_ledger(&mut net, 1, &SlotSet::default());
        run(&mut net, &[0, 1], 8_000);
        assert!(net.machine(0).is_ledger_settled());
    }
}

#[test]
fn a_recovered_shard_settles_its_slots_once_all_shards_have_reported_theirs() {
    let ledgers = [0..8, 8..100, 100..16_384].map(ledger_of).map(|one| one.assigned(&one.owned, 9));
    let mut net = cluster_of(&ledgers);
    net.kill(1);
    // It has missed the import of slot 0, and the export of slot 8.
    let outdated = ledger_of(0..0).assigned(&(1..9).collect(), 1);
    elect(&mut net, 0, &outdated.recovered(&SlotSet::default()));
    run(&mut net, &[0, 2], 8_000);
    assert_eq!(net.machine(0).own_slots().to_string(), "1-7");
    net.start(1);
    elect(&mut net, 1, &ledgers[1]);
    run(&mut net, &[0, 1, 2], 8_000);
    assert_eq!(net.machine(0).own_slots().to_string(), "0-7");
    assert!(net.machine(2).is_up());
}

#[test]
fn only_one_of_two_recovered_shards_adopts_a_slot() {
    let ledgers = [1..8, 8..100, 100..16_384].map(ledger_of).map(|one| one.assigned(&one.owned, 9));
    let mut net = cluster_of(&ledgers);
    for (host, ledger) in ledgers.iter().enumerate().take(2) {
        elect(&mut net, host, &ledger.recovered(&SlotSet::default()));
    }
    run(&mut net, &[0, 1, 2], 10_000);
    let ledgers = [0, 1].map(|host| net.machine(host).ledger().unwrap());
    assert_eq!(ledgers.iter().filter(|ledger| ledger.owned.contains(0)).count(), 1);
    assert!(ledgers.iter().all(|ledger| !ledger.is_recovering));
    assert!(net.machine(2).is_up());
}
