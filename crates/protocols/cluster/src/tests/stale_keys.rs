//! The deletion of keys in lost slots, with a server that is slower than the state machine.

use super::net::Net;
use crate::Routes;

/// Moves slot 7 from node 0 to node 1, and returns the routes that node 0 had before.
fn lose_slot(net: &mut Net) -> Routes {
    let before = net.machine(0).desired_role().routes;
    take_slot(net, 1);
    before
}

fn take_slot(net: &mut Net, host: usize) {
    let id = net.id(host);
    net.ok(host, &format!("setslot 7 node {id}"));
    net.answer(host, "bumpepoch");
    net.run(2_000);
}

fn take_lost(net: &mut Net, applied: &Routes) -> String {
    net.machine(0).take_lost(|slot| applied.retains_keys(slot)).to_string()
}

#[test]
fn a_deletion_waits_until_the_server_has_applied_the_routes() {
    let mut net = Net::cluster(3, 0);
    let before = lose_slot(&mut net);
    assert_eq!(take_lost(&mut net, &before), "");
    let after = net.machine(0).desired_role().routes;
    assert_eq!(take_lost(&mut net, &after), "7");
    assert_eq!(take_lost(&mut net, &after), "");
}

#[test]
fn a_waiting_deletion_is_cancelled_when_the_slot_returns() {
    let mut net = Net::cluster(3, 0);
    let before = lose_slot(&mut net);
    take_slot(&mut net, 0);
    assert_eq!(take_lost(&mut net, &before), "");
    assert_eq!(take_lost(&mut net, &Routes::default()), "");
}

#[test]
fn a_slot_is_not_imported_while_its_stale_keys_exist() {
    let mut net = Net::cluster(3, 0);
    net.hosts[0].keys.insert(7, 1);
    lose_slot(&mut net);
    let import = format!("setslot 7 importing {}", net.id(1));
    assert!(net.answer(0, &import).starts_with("TRYAGAIN"));
    assert_eq!(take_lost(&mut net, &Routes::default()), "7");
    assert!(net.answer(0, &import).starts_with("TRYAGAIN"));
    net.hosts[0].keys.clear();
    net.ok(0, &import);
}

#[test]
fn a_slot_that_is_lost_without_a_migration_is_seized() {
    let mut net = Net::cluster(3, 0);
    lose_slot(&mut net);
    let lost = net.machine(0).take_lost(|_| false);
    assert_eq!(net.machine(0).take_seized(&lost).to_string(), "7");
    assert!(net.machine(0).take_seized(&lost).is_empty());
    net.machine(0).handle_loaded(&lost);
    assert_eq!(net.machine(0).take_seized(&lost).to_string(), "7");
}

#[test]
fn a_promoted_replica_saves_the_keys_that_its_primary_has_not_deleted() {
    let mut net = Net::cluster(3, 3);
    lose_slot(&mut net);
    net.kill(0);
    net.wait(60_000, |net| net.machine(3).is_primary());
    let lost = net.machine(3).take_lost(|_| false);
    assert_eq!(net.machine(3).take_seized(&lost).to_string(), "7");
}
