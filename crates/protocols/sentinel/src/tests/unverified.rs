//! Sentinels that require a password for changes, in one group with sentinels that do not send it.

use super::CONVERGE_MS;
use super::net::Net;
use crate::ClientId;

/// A group in which all three sentinels require `password`.
fn protected(seed: u64, password: &str, settings: &str) -> Net {
    let mut net = Net::new(seed, 3, 2, settings);
    net.password = Some(password.into());
    net.run(CONVERGE_MS);
    net
}

fn forge_vote(net: &mut Net, voter: usize, epoch: u64, candidate: &str) {
    let args = ["127.0.0.1", "1", &epoch.to_string(), candidate].map(Into::into);
    net.nodes[voter].machine.handle_unverified_vote(ClientId(0), &args);
}

#[test]
fn sentinels_without_the_password_elect_one_leader() {
    for seed in 0..100 {
        let mut net = protected(seed, "other", "sentinel auth-pass g secret");
        assert!(net.authenticated.is_empty(), "seed {seed}");
        if seed % 2 == 0 {
            net.kill_sentinel(0);
        }
        net.kill(1);
        assert!(net.run_until(8_000, |net| net.moved_from(1)), "seed {seed}");
        assert_eq!(net.count("+promoted-slave"), 1, "seed {seed}");
    }
}

#[test]
fn a_sentinel_sends_the_group_password_only_on_request() {
    for (password, links) in [(Some("secret"), 6), (None, 0)] {
        let mut net = Net::new(1, 3, 2, "sentinel auth-pass g secret");
        net.password = password.map(Into::into);
        net.run(CONVERGE_MS);
        assert_eq!((net.auth_requests, net.authenticated.len()), (links, links));
    }
}

#[test]
fn forged_vote_requests_change_nothing() {
    let mut net = protected(1, "secret", "");
    let known = net.nodes[1].machine.my_id().to_string();
    let unknown = "a".repeat(40);
    let before = net.nodes[0].disk.clone();
    for (epoch, candidate) in [(1, &known), (1 << 31, &known), (1, &unknown)] {
        forge_vote(&mut net, 0, epoch, candidate);
        net.run(500);
        assert_eq!(net.nodes[0].disk, before, "{epoch} {candidate}");
    }
    assert_eq!(net.count("+vote-for-leader") + net.count("+new-epoch"), 0);
}

#[test]
fn forged_vote_requests_do_not_prevent_a_failover() {
    for seed in 0..20 {
        let mut net = protected(seed, "secret", "");
        net.kill(1);
        for round in 0..160 {
            for voter in 0..3 {
                let candidate = net.nodes[(voter + 1 + round % 2) % 3].machine.my_id();
                forge_vote(&mut net, voter, 1_000 + round as u64, candidate.as_str());
            }
            net.run(50);
        }
        assert!(net.moved_from(1), "seed {seed}");
        assert_eq!((net.count("+promoted-slave"), net.count("+new-epoch 1000")), (1, 0));
    }
}
