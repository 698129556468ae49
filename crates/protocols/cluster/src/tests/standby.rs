//! A primary that fails between saving and announcing a claim, and restarts after it was replaced.

use super::agree;
use super::net::Net;
use crate::SlotSet;

const ALL: [usize; 6] = [0, 1, 2, 3, 4, 5];

/// Returns the slots of node 1 that node 0 claims.
fn slots() -> SlotSet {
    (5461..=6461).collect()
}

fn make_passive(net: &mut Net, host: usize) {
    let settings = &mut net.machine(host).settings;
    (settings.is_regional, settings.replicas_may_move) = (true, false);
}

fn passive_cluster() -> Net {
    let mut net = Net::cluster(3, 3);
    for host in ALL {
        make_passive(&mut net, host);
    }
    net
}

fn claim(net: &mut Net) {
    let now = net.now;
    assert!(net.machine(0).claim_replicated(now, &slots()));
    net.perform(0);
}

/// Kills node 0 after `change`, which no other node receives, and waits until node 3 has replaced it.
fn fail_after(net: &mut Net, change: impl FnOnce(&mut Net)) {
    net.cut.extend((1..6).map(|host| (0, host)));
    change(net);
    net.kill(0);
    net.cut.clear();
    net.wait(10_000, |net| net.machine(3).myself.is_primary() && agree(net, &ALL[1..]));
    assert!(!net.machine(3).own_slots().meets(&slots()));
}

#[test]
fn a_replaced_standby_primary_does_not_take_slots_with_an_unannounced_claim() {
    // Node 0 initially reaches all nodes, or only one. UPDATE messages then carry the claims.
    for first in [None, Some(1), Some(2), Some(3), Some(4)] {
        for is_promoted in [false, true] {
            let mut net = passive_cluster();
            let owned = net.machine(1).own_slots();
            fail_after(&mut net, claim);
            for host in (1..6).filter(|_| is_promoted) {
                let now = net.now;
                let machine = net.machine(host);
                machine.settings.replicas_may_move = true;
                if machine.myself.is_primary() {
                    machine.handle_region_promoted(now, &machine.own_slots(), &SlotSet::default());
                }
            }
            let unreachable = (1..6).filter(|&host| first.is_some_and(|first| first != host));
            net.cut.extend(unreachable.map(|host| (0, host)));
            net.hosts[0].offset = 0;
            net.start(0);
            make_passive(&mut net, 0);
            net.run(1_500);
            net.cut.clear();
            net.run(5_000);
            let case = format!("first: {first:?}, promoted: {is_promoted}");
            assert!(net.machine(1).take_lost(|_| false).is_empty(), "keys are deleted; {case}");
            assert!(agree(&mut net, &ALL) && net.machine(1).own_slots() == owned, "{case}");
            let successor = net.id(3);
            assert!(net.machine(0).myself.follows(successor), "{case}");
        }
    }
}

#[test]
fn the_claim_of_a_current_standby_primary_is_accepted() {
    let mut net = passive_cluster();
    claim(&mut net);
    net.run(1_000);
    assert!(agree(&mut net, &ALL) && !net.machine(1).own_slots().meets(&slots()));
}

#[test]
fn a_replaced_target_retains_a_slot_that_it_imported_key_by_key() {
    // A migration in a region predates the replication. Elsewhere, the source may have lost its marker.
    for is_regional in [false, true] {
        let mut net = if is_regional { passive_cluster() } else { Net::cluster(3, 3) };
        let target = net.id(0);
        let source = net.id(1);
        if is_regional {
            net.ok(1, &format!("setslot 6000 migrating {target}"));
        }
        fail_after(&mut net, |net| {
            net.ok(0, &format!("setslot 6000 importing {source}"));
            net.hosts[0].keys.insert(6000, 70);
            net.ok(0, &format!("setslot 6000 node {target}"));
        });
        net.start(0);
        net.run(5_000);
        assert!(agree(&mut net, &ALL) && net.machine(0).own_slots().contains(6000));
    }
}
