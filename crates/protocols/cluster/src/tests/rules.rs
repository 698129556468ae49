//! Tests of changes of the placement rules, and of nodes that adapt to the cluster that they join.

use super::net::Net;
use crate::RulesRefusal;
use placement::Rules;

fn rules(text: &str) -> Rules {
    Rules::parse(text).unwrap()
}

fn switch(net: &mut Net, host: usize, text: &str) {
    let now = net.now;
    net.machine(host).switch_rules(now, rules(text));
    net.perform(host);
}

fn is_changing(net: &mut Net, host: usize) -> bool {
    net.machine(host).desired_role().routes.previous_rules.is_some()
}

#[test]
fn a_change_lasts_until_the_last_node_has_switched() {
    let mut net = Net::cluster(3, 1);
    for host in 0..3 {
        assert_eq!(net.machine(host).check_rules(&rules("rq"), false), Ok(()));
        switch(&mut net, host, "rq");
    }
    net.kill(1);
    net.start(1);
    net.run(5_000);
    assert!((0..3).all(|host| is_changing(&mut net, host)));
    let incomplete = RulesRefusal::Incomplete(Rules::default());
    assert_eq!(net.machine(1).check_rules(&rules("arq"), false), Err(incomplete));
    assert_eq!(net.machine(1).check_rules(&Rules::default(), false), Ok(()));
    assert_eq!(net.machine(3).check_rules(&rules("rq"), false), Err(RulesRefusal::Replica));
    assert_eq!(net.machine(3).inherited_rules(), Some("{rq}rq:"));
    switch(&mut net, 3, "rq");
    net.wait(2_000, |net| !(0..4).any(|host| is_changing(net, host)));
    net.kill(1);
    net.start(1);
    assert_eq!(net.machine(1).rules(), &rules("rq"));
    assert!(!is_changing(&mut net, 1));
}

/// Node 0 cannot learn that node 1 has switched back, and must not rely on what it has heard before its own switch.
#[test]
fn an_earlier_heartbeat_confirms_no_change() {
    let mut net = Net::cluster(2, 0);
    switch(&mut net, 1, "rq");
    net.run(1_000);
    net.cut.insert((0, 1));
    switch(&mut net, 1, "");
    switch(&mut net, 0, "rq");
    net.run(5_000);
    assert!(is_changing(&mut net, 0));
}

#[test]
fn a_node_with_other_rules_joins_only_after_it_has_taken_them() {
    for (inviter, port) in [(0, 7001), (1, 7000)] {
        let mut net = Net::new(2);
        switch(&mut net, 0, "rq");
        net.ok(0, "addslotsrange 0 16383");
        net.ok(inviter, &format!("meet 127.0.0.1 {port}"));
        net.wait(500, |net| net.machine(1).inherited_rules() == Some("{rq}rq:"));
        assert!((0..2).all(|host| net.machine(host).peers.is_empty()));
        assert_eq!(net.machine(0).inherited_rules(), None);
        switch(&mut net, 1, "rq");
        net.wait(2_000, |net| (0..2).all(|host| net.machine(host).peers.len() == 1));
    }
}

#[test]
fn two_clusters_with_different_rules_do_not_merge() {
    let mut net = Net::new(2);
    switch(&mut net, 0, "rq");
    net.ok(0, "addslots 1");
    net.ok(1, "addslots 2");
    net.ok(0, "meet 127.0.0.1 7001");
    net.run(5_000);
    for host in 0..2 {
        assert!(
            net.machine(host).peers.is_empty() && net.machine(host).inherited_rules().is_none()
        );
    }
}
