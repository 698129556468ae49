//! `SETSLOT NODE` on a target that has not received the latest epoch of the source.

use super::net::Net;
use super::{agree, marks};

const ALL: [usize; 3] = [0, 1, 2];

/// Migrates slot 7 up to and including `SETSLOT NODE` on the target.
fn import(net: &mut Net, source: usize, target: usize) {
    let (from, to) = (net.id(source), net.id(target));
    net.ok(target, &format!("setslot 7 importing {from}"));
    net.ok(source, &format!("setslot 7 migrating {to}"));
    let keys = net.hosts[source].keys.remove(&7).unwrap_or(0);
    net.hosts[target].keys.insert(7, keys);
    net.ok(target, &format!("setslot 7 node {to}"));
}

/// Migrates slot 7 from node 0, which has just raised its epoch, to node 2. The tool reaches the source after `delay_ms`.
#[track_caller]
fn check(mut net: Net, keys: usize, delay_ms: u64) {
    net.hosts[0].keys.insert(7, keys);
    net.set_current_epoch(0, 50);
    let now = net.now;
    net.machine(0).raise_epoch(now);
    import(&mut net, 0, 2);
    net.run(delay_ms);
    let target = net.id(2);
    for host in [0, 1] {
        net.ok(host, &format!("setslot 7 node {target}"));
    }
    net.run(20);
    assert!(net.machine(2).take_lost(|_| false).is_empty(), "the target deletes the keys");
    assert!(net.machine(2).own_slots().contains(7));
    net.run(3_000);
    assert!(agree(&mut net, &ALL) && net.machine(2).own_slots().contains(7));
    assert_eq!(ALL.map(|host| marks(&mut net, host)), ["", "", ""]);
}

#[test]
fn a_delayed_claim_of_the_source_does_not_undo_a_migration() {
    for (keys, delay_ms) in [(70, 0), (70, 5), (70, 3_000), (0, 0), (0, 5)] {
        check(Net::cluster(3, 0), keys, delay_ms);
    }
}

#[test]
fn the_slot_may_be_the_last_of_the_source_and_the_first_of_the_target() {
    for delay_ms in [0, 5] {
        let mut net = Net::new(3);
        net.ok(0, "addslots 7");
        net.ok(1, "addslotsrange 0 6 8 16383");
        net.ok(1, "meet 127.0.0.1 7000");
        net.ok(2, "meet 127.0.0.1 7000");
        net.run(10_000);
        check(net, 70, delay_ms);
    }
}

#[test]
fn a_slot_can_return_immediately() {
    let mut net = Net::cluster(3, 0);
    net.hosts[0].keys.insert(7, 70);
    for (source, target) in [(0, 2), (2, 0), (0, 2)] {
        import(&mut net, source, target);
        net.run(5);
        assert!(agree(&mut net, &ALL) && net.machine(target).own_slots().contains(7));
        assert_eq!(ALL.map(|host| marks(&mut net, host)), ["", "", ""]);
    }
}
