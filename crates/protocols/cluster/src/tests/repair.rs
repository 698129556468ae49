//! The commands of `redis-cli --cluster fix`, with the bus faster than the tool.

use super::net::Net;
use super::{agree, marks};
use crate::SlotSet;

/// A cluster in which the migration of slot 7 from node 0 to node 1 was interrupted.
fn interrupted(keys_at_source: usize) -> Net {
    let mut net = Net::cluster(3, 3);
    interrupt(&mut net, keys_at_source);
    net
}

fn interrupt(net: &mut Net, keys_at_source: usize) {
    let source = net.id(0);
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 importing {source}"));
    net.ok(0, &format!("setslot 7 migrating {target}"));
    net.hosts[0].keys.insert(7, keys_at_source);
    net.hosts[1].keys.insert(7, 70);
}

/// Makes `host` the owner of slot 7, as the tool does.
fn claim(net: &mut Net, host: usize) {
    for line in ["setslot 7 stable", "delslots 7", "addslots 7"] {
        net.ok(host, line);
    }
    net.answer(host, "bumpepoch");
}

/// Makes the target the owner of slot 7, and lets the source win it back.
fn claim_with_outdated_epoch(net: &mut Net) {
    net.answer(1, "bumpepoch");
    net.run(2_000);
    // The target has not received this epoch yet, so its own BUMPEPOCH has no effect.
    net.answer(0, "bumpepoch");
    claim(net, 1);
    net.run(2_000);
    assert!(net.machine(0).own_slots().contains(7));
}

#[track_caller]
fn assert_keys_retained(net: &mut Net, owner: usize) {
    assert!(net.machine(owner).own_slots().contains(7));
    assert!(net.machine(0).take_lost(|_| false).is_empty());
    assert!(net.machine(0).is_primary());
    assert_eq!(marks(net, 0), format!("[7-<-{}]", net.id(owner)));
}

#[test]
fn a_source_retains_its_keys_when_another_node_claims_the_migrating_slot() {
    for owner in [1, 2] {
        let mut net = interrupted(30);
        claim(&mut net, owner);
        // The target would claim the slot if it heard first that the source has lost it.
        net.broadcast_state(owner);
        net.run(2_000);
        assert_keys_retained(&mut net, owner);
        let id = net.id(owner);
        net.ok(0, &format!("setslot 7 node {id}"));
        assert_keys_retained(&mut net, owner);
    }
}

#[test]
fn a_source_retains_its_keys_although_it_no_longer_marks_the_slot() {
    for is_relayed in [false, true] {
        let mut net = interrupted(30);
        net.ok(0, "setslot 7 stable");
        if is_relayed {
            // The claim reaches the source only in the UPDATE of another node.
            net.cut.extend([(0, 1), (1, 0)]);
        }
        claim(&mut net, 1);
        net.wait(6_000, |net| !net.machine(0).own_slots().contains(7));
        assert_keys_retained(&mut net, 1);
    }
}

#[test]
fn a_source_deletes_its_keys_if_the_new_owner_had_none() {
    let mut net = interrupted(30);
    net.ok(0, "setslot 7 stable");
    net.hosts[1].keys.remove(&7);
    claim(&mut net, 1);
    net.run(2_000);
    assert!(net.machine(0).take_lost(|_| false).contains(7));
}

#[test]
fn a_replaced_primary_follows_a_successor_that_is_repairing() {
    let mut net = Net::cluster(3, 3);
    net.hosts[0].keys.insert(7, 30);
    net.kill(0);
    net.wait(60_000, |net| net.machine(3).is_primary() && agree(net, &[1, 2, 3, 4, 5]));
    net.hosts[3].keys.insert(16_000, 70);
    for line in ["delslots 16000", "addslots 16000"] {
        net.ok(3, line);
    }
    net.start(0);
    let successor = net.id(3);
    net.wait(2_000, |net| net.machine(0).myself.primary() == Some(successor));
    assert_eq!(marks(&mut net, 0), "");
}

#[test]
fn the_retained_keys_survive_a_restart_and_a_failover() {
    let mut net = interrupted(30);
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 node {target}"));
    net.run(1_000);
    net.kill(0);
    net.start(0);
    net.machine(0).handle_loaded(&[7].into_iter().collect());
    net.wait(6_000, |net| agree(net, &[0, 1, 2, 3, 4, 5]));
    assert_keys_retained(&mut net, 1);
    net.ok(3, "failover");
    net.wait(2_000, |net| net.machine(3).is_primary());
    assert!(net.machine(3).take_lost(|_| false).is_empty());
    assert_eq!(marks(&mut net, 3), format!("[7-<-{target}]"));
}

#[test]
fn a_source_that_loses_its_last_slot_becomes_a_replica_only_without_keys() {
    for keys in [30, 0] {
        let mut net = Net::new(2);
        net.ok(0, "addslots 7");
        net.ok(1, "addslotsrange 0 6 8 16383");
        net.ok(1, "meet 127.0.0.1 7000");
        net.wait(10_000, |net| agree(net, &[0, 1]));
        interrupt(&mut net, keys);
        claim(&mut net, 1);
        net.run(2_000);
        if keys == 0 {
            assert!(!net.machine(0).is_primary());
        } else {
            assert_keys_retained(&mut net, 1);
        }
    }
}

#[test]
fn an_owner_retains_its_keys_if_the_target_takes_the_slot_between_delslots_and_addslots() {
    let mut net = interrupted(90);
    net.ok(0, "setslot 7 stable");
    net.ok(0, "delslots 7");
    net.wait(1_000, |net| net.machine(1).own_slots().contains(7));
    net.ok(0, "addslots 7");
    net.run(1_000);
    assert_keys_retained(&mut net, 1);
}

#[test]
fn bumpepoch_leaves_the_tool_time_to_reach_the_previous_owner() {
    let mut net = interrupted(30);
    net.ok(0, "setslot 7 stable");
    for line in ["setslot 7 stable", "delslots 7", "addslots 7"] {
        net.ok(1, line);
    }
    let sent = net.hosts[1].sent.len();
    net.answer(1, "bumpepoch");
    assert_eq!(net.hosts[1].sent.len(), sent);
    net.run(700);
    assert!(agree(&mut net, &[0, 1, 2, 3, 4, 5]));
}

#[test]
fn a_node_serves_as_soon_as_a_command_has_covered_the_last_slot() {
    let mut net = Net::cluster(3, 0);
    let id = net.id(0);
    for line in ["addslots 7", "addslotsrange 7 7", &format!("setslot 7 node {id}")] {
        net.ok(0, "delslots 7");
        net.wait(200, |net| !net.machine(0).is_up());
        net.ok(0, line);
        assert!(!net.machine(0).desired_role().routes.is_down, "{line}");
    }
}

#[test]
fn a_replaced_primary_rejoins_its_shard_although_slots_have_moved() {
    let mut net = Net::cluster(3, 3);
    net.kill(0);
    net.wait(60_000, |net| net.machine(3).is_primary() && agree(net, &[1, 2, 3, 4, 5]));
    for (slot, source, target) in [(7, 3, 1), (16_000, 2, 3)] {
        let (from, to) = (net.id(source), net.id(target));
        net.ok(target, &format!("setslot {slot} importing {from}"));
        net.ok(target, &format!("setslot {slot} node {to}"));
        net.wait(6_000, |net| agree(net, &[1, 2, 3, 4, 5]));
    }
    net.start(0);
    net.machine(0).settings.replicas_may_move = false;
    let successor = net.id(3);
    net.wait(6_000, |net| net.machine(0).myself.primary() == Some(successor));
}

#[test]
fn a_replaced_primary_rejoins_its_shard_if_another_one_takes_its_last_slot() {
    for replicas_may_move in [false, true] {
        let mut net = Net::cluster(3, 3);
        let now = net.now;
        let successor = net.id(3);
        let other = net.id(1);
        let moved: SlotSet = [7].into_iter().collect();
        let others = net.machine(1).own_slots().or(&moved);
        net.kill(0);
        net.cut.extend((1..6).map(|host| (0, host)));
        net.start(0);
        let machine = net.machine(0);
        machine.settings.replicas_may_move = replicas_may_move;
        machine.process_update(now, successor, 100, &machine.own_slots().without(&moved));
        machine.process_update(now, other, 101, &others);
        assert_eq!(machine.myself.primary(), Some(successor), "{replicas_may_move}");
    }
}

#[test]
fn a_new_owner_retains_its_keys_if_its_epoch_is_not_the_highest() {
    let mut net = interrupted(30);
    claim_with_outdated_epoch(&mut net);
    assert!(net.machine(1).take_lost(|_| false).is_empty());
    assert_eq!(marks(&mut net, 1), format!("[7-<-{}]", net.id(0)));
}

#[test]
fn a_new_owner_retains_its_keys_if_it_loses_its_only_slot() {
    let mut net = Net::new(2);
    net.ok(0, "addslotsrange 0 16383");
    net.ok(1, "meet 127.0.0.1 7000");
    net.wait(10_000, |net| agree(net, &[0, 1]));
    interrupt(&mut net, 30);
    claim_with_outdated_epoch(&mut net);
    assert!(net.machine(1).is_primary());
    assert_eq!(marks(&mut net, 1), format!("[7-<-{}]", net.id(0)));
}

/// Promotes the replica of node 0, which has keys of slot 7, and checks that it imports that slot from node 1.
#[track_caller]
fn assert_successor_retains_keys(net: &mut Net) {
    net.kill(0);
    net.wait(60_000, |net| net.machine(3).is_primary());
    let now = net.now;
    net.machine(3).handle_promoted(now, &[7].into_iter().collect(), &SlotSet::default());
    assert!(net.machine(3).take_lost(|_| false).is_empty());
    assert_eq!(marks(net, 3), format!("[7-<-{}]", net.id(1)));
}

#[test]
fn a_promoted_replica_retains_the_keys_that_its_primary_no_longer_marks() {
    let mut net = interrupted(30);
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 node {target}"));
    net.run(2_000);
    net.ok(0, "setslot 7 stable");
    net.run(2_000);
    assert_successor_retains_keys(&mut net);
}

#[test]
fn a_promoted_replica_retains_the_keys_of_a_slot_that_its_primary_was_importing_again() {
    let mut net = Net::cluster(3, 3);
    claim(&mut net, 1);
    net.run(2_000);
    assert_eq!(net.machine(0).take_lost(|_| false).to_string(), "7");
    let owner = net.id(1);
    net.ok(0, &format!("setslot 7 importing {owner}"));
    net.run(2_000);
    net.ok(0, "setslot 7 stable");
    net.run(2_000);
    assert_successor_retains_keys(&mut net);
}

#[test]
fn a_promoted_replica_retains_the_keys_of_a_migrating_slot_that_was_taken_from_its_failed_primary()
{
    let mut net = interrupted(30);
    net.run(2_000);
    net.cut.extend((1..6).flat_map(|host| [(0, host), (host, 0)]));
    let target = net.id(1);
    net.ok(1, &format!("setslot 7 node {target}"));
    assert_successor_retains_keys(&mut net);
}
