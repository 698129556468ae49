//! Elections, commits, leases and switchovers.

use super::{FAILOVER, LEASE, group};
use crate::memory::{Group, Server, address};
use crate::{Position, RequestBody, ResponseBody, State, SwitchoverError, VoteFile};
use base::{Millis, Offset};

/// Sends a vote request from `from` to `to` with the log of `from`, and returns whether the vote was granted.
fn votes(group: &mut Group, from: usize, to: usize, term: u64) -> bool {
    let body = RequestBody::Vote { position: group.host(from).position(), is_switchover: false };
    group.request(to, &group.message(from, to, term, body)).body == ResponseBody::Voted
}

/// Advances the clock of one server, without running its timers.
fn wait(group: &mut Group, index: usize, span: Millis) {
    group.host(index).now = group.host(index).now + span;
}

#[test]
fn a_write_is_committed_by_a_majority() {
    for (voters, tolerated) in [(3, 1), (5, 2)] {
        let mut group = group(voters, voters);
        (1..=tolerated).for_each(|index| group.host(index).is_isolated = true);
        assert!(group.commits(0), "{voters} voters");
        group.host(tolerated + 1).is_isolated = true;
        assert!(!group.commits(0), "{voters} voters");
    }
}

#[test]
fn earlier_terms_are_committed_only_with_the_marker() {
    let mut group = group(3, 3);
    let marker = group.host(0).marker().unwrap().clone();
    let own = group.ids(0).1;
    let commit = |durable, acked| {
        marker.commit_offset(own, Offset(10), Offset(durable), &[(group.ids(1).1, Offset(acked))])
    };
    assert_eq!([commit(20, 10), commit(10, 20)], [None, None]);
    assert_eq!([commit(20, 11), commit(12, 20)], [Some(Offset(11)), Some(Offset(12))]);
}

#[test]
fn the_voter_with_the_committed_log_is_elected() {
    let mut group = group(3, 3);
    group.host(1).is_isolated = true;
    assert!(group.commits(0));
    (group.host(0).is_isolated, group.host(1).is_isolated) = (true, false);
    group.run(FAILOVER);
    assert_eq!(group.status(2).state, State::Primary, "although server 1 campaigns first");
    assert!(group.commits(2));
}

#[test]
fn an_isolated_primary_steps_down_and_discards_its_writes() {
    let mut group = group(3, 3);
    group.host(0).is_isolated = true;
    assert!(!group.commits(0));
    group.run(Millis(1_100));
    assert!(!group.status(0).has_quorum);
    group.run(Millis(1_100));
    assert_eq!(group.primaries(), [1]);
    group.host(0).is_isolated = false;
    group.run(FAILOVER);
    assert_eq!((group.primaries(), &group.0[0].host.log), (vec![1], &group.0[1].host.log));
}

#[test]
fn an_isolated_replica_does_not_depose_the_primary() {
    let mut group = group(3, 3);
    group.host(2).is_isolated = true;
    group.run(Millis(10_000));
    group.host(2).is_isolated = false;
    group.run(FAILOVER);
    assert_eq!((group.primaries(), group.status(2).term, group.status(0).in_sync), (vec![0], 1, 3));
}

#[test]
fn a_vote_stops_replication_and_survives_a_restart() {
    let mut group = group(3, 3);
    wait(&mut group, 2, LEASE);
    assert!(votes(&mut group, 1, 2, 2));
    assert_eq!(group.host(2).source, None);
    group.server(2).restart();
    wait(&mut group, 2, LEASE);
    assert!(!votes(&mut group, 0, 2, 2));
    assert!(votes(&mut group, 1, 2, 2), "the request may be repeated");
    assert!(!votes(&mut group, 1, 2, 1), "the term is over");
}

#[test]
fn a_vote_that_cannot_be_saved_is_not_granted() {
    let mut group = group(3, 3);
    wait(&mut group, 2, LEASE);
    group.host(2).has_disk_fault = true;
    assert!(!votes(&mut group, 1, 2, 2));
}

#[test]
fn a_higher_term_outranks_a_longer_log() {
    for (term, end, is_granted) in [(0, 99, false), (1, 1, false), (1, 2, true), (2, 1, true)] {
        let mut group = group(3, 3);
        assert!(group.commits(0));
        wait(&mut group, 2, LEASE);
        let position = Position { term, end: Offset(end) };
        let request = group.message(1, 2, 3, RequestBody::Vote { position, is_switchover: false });
        assert_eq!(
            group.request(2, &request).body == ResponseBody::Voted,
            is_granted,
            "{position:?}"
        );
    }
}

#[test]
fn no_vote_is_granted_during_a_lease_even_after_a_restart() {
    let mut group = group(3, 3);
    assert!(!votes(&mut group, 1, 2, 2));
    assert_eq!(group.status(2).term, 1);
    group.server(2).restart();
    wait(&mut group, 2, Millis(LEASE.0 - 1));
    assert!(!votes(&mut group, 1, 2, 2));
    wait(&mut group, 2, Millis(1));
    assert!(votes(&mut group, 1, 2, 2));
}

#[test]
fn a_closed_connection_starts_an_election_after_the_lease() {
    let mut group = group(3, 3);
    let old = group.ids(0).1;
    let start = group.host(0).now;
    group.host(0).is_isolated = true;
    for index in [1, 2] {
        let Server { machine, host } = group.server(index);
        machine.handle_disconnected(host, old);
    }
    let lease_end = group.host(0).tenure.as_ref().unwrap().confirmed;
    assert!(start < lease_end && lease_end <= start + Millis(450), "90% of the lease");
    group.run(lease_end.since(start) + Millis(50));
    assert_eq!(group.primaries(), [0]);
    group.run(Millis(100));
    assert_eq!(group.status(1).state, State::Primary);
}

#[test]
fn without_a_lease_a_confirmation_takes_a_later_heartbeat() {
    let mut group = Group::new(3, Millis(0));
    group.bootstrap(3).unwrap();
    let at = group.host(0).now;
    let confirmed = |group: &mut Group| group.host(0).tenure.as_ref().unwrap().confirmed;
    assert!(confirmed(&mut group) <= at);
    group.server(0).machine.request_confirmation(at);
    group.run(Millis(5));
    assert!(confirmed(&mut group) > at);
}

#[test]
fn a_restarted_primary_must_be_elected_again() {
    let mut group = group(3, 3);
    group.server(0).restart();
    assert!(!group.host(0).is_primary && group.primaries().is_empty());
    group.run(FAILOVER);
    assert_eq!((group.primaries().len(), group.status(0).term), (1, 2));
}

#[test]
fn a_voter_without_its_data_does_not_vote() {
    let mut group = group(3, 3);
    group.host(1).is_isolated = true;
    assert!(group.commits(0));
    group.lose_data(2);
    assert_eq!((group.host(2).file.clone(), group.status(2).state), (VoteFile::New, State::New));
    (group.host(0).is_isolated, group.host(1).is_isolated) = (true, false);
    group.run(Millis(5_000));
    assert_eq!(group.primaries(), []);
}

#[test]
fn a_primary_whose_disk_fails_hands_its_role_over() {
    let mut group = group(3, 3);
    group.host(0).has_disk_fault = true;
    group.run(Millis(150));
    assert!(matches!(group.primaries()[..], [1 | 2]), "before the lease has ended");
}

fn switch_over(group: &mut Group, from: usize, to: usize) -> Result<(), SwitchoverError> {
    let Server { machine, host } = group.server(from);
    machine.begin_switchover(host, Some(&address(to)), Some(Millis(300)))
}

#[test]
fn a_switchover_does_not_wait_for_the_lease() {
    let mut group = group(3, 4);
    assert_eq!(switch_over(&mut group, 1, 2), Err(SwitchoverError::NotPrimary));
    assert_eq!(switch_over(&mut group, 0, 3), Err(SwitchoverError::UnknownTarget));
    group.host(0).write();
    assert_eq!(switch_over(&mut group, 0, 2), Ok(()));
    assert_eq!(switch_over(&mut group, 0, 1), Err(SwitchoverError::InProgress));
    assert!(group.host(0).is_paused);
    group.run(Millis(50));
    assert_eq!((group.primaries(), group.host(0).is_paused), (vec![2], false));
    assert_eq!(group.host(2).log.len(), 3, "two markers and the write");
}

#[test]
fn a_replica_can_request_a_switchover() {
    let mut group = group(3, 3);
    let Server { machine, host } = group.server(2);
    machine.request_switchover(host).unwrap();
    group.run(Millis(50));
    assert_eq!(group.primaries(), [2]);
}

#[test]
fn a_switchover_to_an_unreachable_voter_is_aborted() {
    let mut group = group(3, 3);
    group.host(2).is_isolated = true;
    group.host(0).write();
    switch_over(&mut group, 0, 2).unwrap();
    group.run(FAILOVER);
    assert_eq!((group.primaries(), group.host(0).is_paused), (vec![0], false));
    assert_eq!(switch_over(&mut group, 0, 2), Err(SwitchoverError::NotInSync));
}
