//! Tests of a failover during an atomic slot migration from node 0 to node 1. With 5 shards, their replicas are 5 and 6.

use super::agree;
use super::net::{Net, text_of};
use super::transfers::{LINK, slots};
use crate::{MigrationTask, SlotSet};

impl Net {
    /// Waits until the source may send its grant to the target.
    fn announce(&mut self, task: &MigrationTask) {
        let since = self.now;
        self.wait(2_000, |net| {
            let now = net.now;
            let is_known = net.machine(0).announce_grant(now, task.name, since);
            net.perform(0);
            is_known
        });
    }

    /// Runs a migration until the grant is announced. Returns it and the request for the target.
    fn announced_grant(&mut self) -> (MigrationTask, String) {
        let task = self.begin();
        let take = self.grant(&task);
        self.announce(&task);
        (task, take)
    }

    /// Makes the target claim the slots while its bus reaches no node.
    fn take_in_isolation(&mut self, take: &str) {
        self.cut.extend((0..self.hosts.len()).map(|host| (1, host)));
        assert_eq!(text_of(&self.command_of(1, LINK, take).reply), "OK");
    }

    /// Kills a primary, and waits until one of its `replicas` has replaced it.
    fn replace_primary(&mut self, primary: usize, replicas: &[usize]) -> usize {
        self.kill(primary);
        let winner =
            |net: &mut Net| replicas.iter().copied().find(|&host| net.machine(host).is_primary());
        self.wait(30_000, |net| winner(net).is_some());
        winner(self).unwrap()
    }

    /// Ends all faults, and checks that `owner` has the slots and their keys.
    #[track_caller]
    fn settle_on(&mut self, owner: usize, slots: &SlotSet) {
        self.cut.clear();
        let all: Vec<usize> = (0..self.hosts.len()).collect();
        for &host in &all {
            if self.hosts[host].machine.is_none() {
                self.start(host);
            }
        }
        self.run(8_000);
        assert!(self.has(owner, slots) && agree(self, &all));
        assert!(self.machine(owner).take_lost(|_| false).is_empty());
        for host in all {
            assert!(!self.machine(host).to_file().to_lowercase().contains("granted"), "{host}");
        }
    }
}

/// The source may have received the target's reply, and deleted the keys on its replica.
#[test]
fn successor_of_the_source_leaves_the_slots_to_an_unreachable_target() {
    for is_answered in [false, true] {
        let mut net = Net::cluster(5, 1);
        let (task, take) = net.announced_grant();
        net.take_in_isolation(&take);
        if is_answered {
            let now = net.now;
            net.machine(0).handle_migration_done(now, task.name);
            net.perform(0);
            net.run(100);
        }
        net.replace_primary(0, &[5]);
        net.run(5_000);
        assert_eq!(net.machine(5).held_slots(), task.slots);
        net.settle_on(1, &task.slots);
        assert_eq!(net.machine(5).take_lost(|_| false), task.slots);
    }
}

#[test]
fn restarted_voters_pass_the_grant_to_a_replica_that_missed_it() {
    let mut net = Net::cluster(5, 1);
    net.cut.insert((0, 5));
    let (task, take) = net.announced_grant();
    net.take_in_isolation(&take);
    for voter in 2..5 {
        net.kill(voter);
        net.start(voter);
    }
    net.replace_primary(0, &[5]);
    assert_eq!(net.machine(5).held_slots(), task.slots);
    net.run(5_000);
    net.settle_on(1, &task.slots);
}

#[test]
fn grant_is_not_sent_without_a_majority() {
    let mut net = Net::cluster(5, 1);
    let task = net.begin();
    net.cut.extend([(0, 2), (0, 3), (0, 4)]);
    net.grant(&task);
    let since = net.now;
    for _ in 0..20 {
        let now = net.now;
        assert!(!net.machine(0).announce_grant(now, task.name, since));
        net.perform(0);
        net.run(50);
    }
}

#[test]
fn slots_that_moved_again_stay_with_their_owner() {
    let mut net = Net::cluster(5, 1);
    let (task, take) = net.announced_grant();
    net.kill(0);
    net.cut.extend((0..5).map(|host| (5, host)));
    assert_eq!(text_of(&net.command_of(1, LINK, &take).reply), "OK");
    net.run(100);
    let third = net.id(2);
    net.ok(2, &format!("setslot 0 importing {}", task.target));
    net.ok(2, &format!("setslot 0 node {third}"));
    net.run(100);
    let newest = net.machine(2).current_epoch;
    net.set_current_epoch(5, newest);
    net.ok(5, "failover takeover");
    net.settle_on(2, &slots(0, 0));
    assert!(net.has(1, &slots(1, 9)));
}

#[test]
fn successor_serves_the_slots_that_the_target_refuses() {
    let mut net = Net::cluster(5, 1);
    let (task, take) = net.announced_grant();
    net.replace_primary(0, &[5]);
    net.run(200);
    let resumed = net.machine(5).next_task().expect("the successor queries the target");
    assert_eq!(take, format!("takeslots {} {} 0 9", resumed.name, resumed.granted_above.unwrap()));
    assert!(net.answer(1, &take).starts_with("NOTTAKEN "));
    let now = net.now;
    net.machine(5).handle_migration_failed(now, task.name, "refused");
    net.perform(5);
    assert!(net.machine(5).held_slots().is_empty());
    net.settle_on(5, &task.slots);
}

#[test]
fn refused_grant_is_not_inherited() {
    let mut net = Net::cluster(5, 1);
    let (task, _) = net.announced_grant();
    // This voter misses the outcome, and still sends the grant.
    net.cut.insert((0, 2));
    net.abort(&task, "refused");
    net.run(10);
    net.replace_primary(0, &[5]);
    assert!(net.machine(5).held_slots().is_empty());
    net.settle_on(5, &task.slots);
}

/// If the source has granted all its slots, its successors claim none.
#[test]
fn shard_has_one_primary_through_two_failovers_with_an_open_grant() {
    for last in [9, 5_460] {
        let mut net = Net::cluster(3, 4);
        let target = net.id(1);
        net.ok(0, &format!("migrateslots slotsrange 0 {last} node {target}"));
        let task = net.machine(0).next_task().unwrap();
        net.grant(&task);
        net.announce(&task);
        let first = net.replace_primary(0, &[3, 6]);
        net.run(1_000);
        net.start(0);
        net.run(5_000);
        let id = net.id(first);
        let others: Vec<usize> = [0, 3, 6].into_iter().filter(|&host| host != first).collect();
        assert!(others.iter().all(|&host| net.machine(host).myself.follows(id)), "{last}");
        assert!(agree(&mut net, &[0, 1, 2, 3, 4, 5, 6]), "{last}");
        let second = net.replace_primary(first, &others);
        assert_eq!(net.machine(second).held_slots(), task.slots);
    }
}

/// Only one of the slots has keys. If the target has refused the grant, they are the rest of a deletion.
#[test]
fn successors_of_both_nodes_agree() {
    for is_refused in [false, true] {
        let mut net = Net::cluster(5, 2);
        let (task, take) = net.announced_grant();
        let above = net.machine(0).current_epoch;
        net.machine(6).note_grant(task.slots.clone(), above);
        if is_refused {
            net.machine(6).revoke_grant(&task.slots);
        } else {
            net.take_in_isolation(&take);
        }
        net.replace_primary(0, &[5]);
        net.replace_primary(1, &[6]);
        net.run(1_000);
        let now = net.now;
        net.machine(6).handle_promoted(now, &SlotSet::default(), &slots(3, 3));
        net.perform(6);
        assert_eq!(net.answer(6, &take) == "OK", !is_refused);
        if is_refused {
            net.machine(5).handle_migration_failed(now, task.name, "refused");
            net.perform(5);
        }
        net.settle_on(if is_refused { 5 } else { 6 }, &task.slots);
    }
}

#[test]
fn replica_learns_a_new_owner_that_has_a_lower_epoch_than_its_primary() {
    let mut net = Net::cluster(5, 1);
    net.cut.extend((0..5).map(|host| (5, host)));
    let (task, take) = net.announced_grant();
    net.command_of(1, LINK, &take);
    net.run(100);
    net.outbid(0);
    net.cut.remove(&(5, 0));
    net.broadcast_state(0);
    net.run(10);
    net.cut.retain(|&(_, host)| host == 1);
    net.replace_primary(0, &[5]);
    net.settle_on(1, &task.slots);
}

#[test]
fn target_claims_no_slots_during_its_switchover() {
    let mut net = Net::cluster(5, 2);
    let (_, take) = net.announced_grant();
    net.ok(6, "failover");
    net.wait(1_000, |net| net.machine(1).holds_writes());
    assert!(text_of(&net.command_of(1, LINK, &take).reply).starts_with("ERR "));
}

#[test]
fn export_waits_while_a_disconnected_replica_of_the_target_is_electable() {
    let mut net = Net::cluster(3, 2);
    let task = net.begin();
    let waits = |net: &mut Net, online| {
        let now = net.now;
        net.machine(0).awaits_target_replicas(now, task.name, online)
    };
    assert!(!waits(&mut net, 1));
    net.hosts[4].is_link_broken = true;
    assert!(net.wait(30_000, |net| !waits(net, 0)) >= 21_000);
    // The next migration does not wait again.
    net.run(1_000);
    assert!(!waits(&mut net, 0));
}
