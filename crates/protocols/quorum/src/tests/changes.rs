//! Changes of the voters, and the recovery of a group that has lost its majority.

use super::{FAILOVER, LEASE, group};
use crate::memory::{Entry, Group, Server, address};
use crate::{Change, ChangeError, Membership, RequestBody, State, VoteFile, VoterState};
use base::{Millis, RunId};

pub(super) fn refusal(error: &ChangeError) -> Result<(), String> {
    Err(error.to_string())
}

/// Returns the number of voters in each marker of a server's log.
fn sizes(group: &mut Group, index: usize) -> Vec<usize> {
    let size = |entry: &Entry| match entry {
        Entry::Marker(marker) => Some(marker.voters.len()),
        Entry::Write(_) => None,
    };
    group.host(index).log.iter().filter_map(size).collect()
}

#[test]
fn a_bootstrap_makes_every_server_a_voter() {
    let mut group = Group::new(3, LEASE);
    group.host(0).write();
    group.bootstrap(3).unwrap();
    for index in 0..3 {
        assert!(matches!(group.host(index).file, VoteFile::Voter(_)));
        assert_eq!((group.host(index).log.len(), group.voters(index)), (2, vec![0, 1, 2]));
    }
    assert_eq!(group.bootstrap(3), refusal(&ChangeError::HasGroup));
}

#[test]
fn a_bootstrap_needs_3_or_5_distinct_servers() {
    let bootstrap = |others: &[usize]| {
        let others = others.iter().copied().map(address).collect();
        Group::new(5, LEASE).change(0, Change::Bootstrap { own: address(0), others })
    };
    assert_eq!(bootstrap(&[1]), refusal(&ChangeError::Size(2)));
    assert_eq!(bootstrap(&[1, 2, 3]), refusal(&ChangeError::Size(4)));
    assert_eq!(bootstrap(&[0, 1]), refusal(&ChangeError::Size(2)));
    assert_eq!(bootstrap(&[1, 1]), refusal(&ChangeError::SharedAddress(address(1))));
    assert_eq!(bootstrap(&[0, 1, 2]), Ok(()), "the list may include the primary");
}

#[test]
fn a_failed_bootstrap_dismisses_its_learners() {
    let mut group = Group::new(3, LEASE);
    group.host(2).is_isolated = true;
    let unreachable = ChangeError::Learner(address(2), "it does not respond".to_owned());
    assert_eq!(group.bootstrap(3), refusal(&unreachable));
    assert!((0..3).all(|index| group.host(index).membership == Membership::New));
}

#[test]
fn a_failed_bootstrap_dismisses_a_learner_that_has_joined_twice() {
    let mut group = Group::new(3, LEASE);
    let Server { machine, host } = group.server(0);
    let others = vec![address(1), address(2)];
    machine.begin_change(host, Change::Bootstrap { own: address(0), others }).unwrap();
    // Server 1 receives the requests for both addresses.
    let invitations = std::mem::take(&mut host.outbox);
    for (to, invitation) in &invitations {
        let response = group.request(1, invitation);
        group.respond(0, *to, &response);
    }
    let Server { machine, host } = group.server(0);
    machine.advance_change(host);
    assert!(host.change.take().unwrap().unwrap_err().ends_with("it is listed twice"));
    let dismissals = host.outbox.split_off(host.outbox.len() - 2);
    for (_, request) in [&dismissals[0], &invitations[1], &dismissals[1]] {
        group.request(1, request);
    }
    assert_eq!(group.host(1).membership, Membership::New);
}

#[test]
fn a_voter_of_another_group_is_refused() {
    let mut group = group(3, 5);
    let change = Change::Bootstrap { own: address(3), others: vec![address(2), address(4)] };
    assert!(group.change(3, change).unwrap_err().contains("a voter of another lossless group"));
    group.run(Millis(10));
    assert_eq!(group.host(4).membership, Membership::New, "its response was still on the way");
}

#[test]
fn an_added_voter_counts_and_adding_is_idempotent() {
    let mut group = group(3, 4);
    assert_eq!(group.change(1, Change::Add(address(3))), refusal(&ChangeError::NotPrimary));
    for _ in 0..2 {
        assert_eq!(group.change(0, Change::Add(address(3))), Ok(()));
        assert_eq!(sizes(&mut group, 3), [3, 4]);
    }
    group.host(1).is_isolated = true;
    assert!(group.commits(0));
    group.host(3).is_isolated = true;
    assert!(!group.commits(0), "2 of 4 are no majority");
}

#[test]
fn a_replaced_voter_gets_a_new_id_in_two_steps() {
    let mut group = group(3, 3);
    let former = group.ids(2).1;
    group.lose_data(2);
    group.run(Millis(200));
    assert_eq!(group.status(0).voters[2].state, VoterState::Replaced);
    assert_eq!(group.change(0, Change::Add(address(2))), Ok(()));
    assert_eq!((sizes(&mut group, 2), group.status(2).state), (vec![3, 2, 3], State::Replica));
    assert_ne!(group.ids(2).1, former);
}

#[test]
fn a_late_invitation_does_not_restore_a_former_id() {
    let mut group = group(3, 4);
    let Server { machine, host } = group.server(0);
    machine.begin_change(host, Change::Add(address(3))).unwrap();
    let (_, invitation) = host.outbox.last().unwrap().clone();
    group.run(FAILOVER);
    let former = group.ids(3).1;
    group.lose_data(3);
    assert_ne!(group.request(3, &invitation).from, former);
}

#[test]
fn a_change_waits_for_the_previous_marker() {
    let mut group = group(5, 6);
    let fifth = group.ids(4).1;
    (1..5).for_each(|index| group.host(index).is_isolated = true);
    let Server { machine, host } = group.server(0);
    machine.begin_change(host, Change::Remove(fifth)).unwrap();
    assert_eq!(machine.begin_change(host, Change::Add(address(5))), Err(ChangeError::Busy));
    // The first command has timed out, but its marker is still not committed.
    machine.end_change(host, Err(ChangeError::Unconfirmed));
    machine.begin_change(host, Change::Add(address(5))).unwrap();
    group.run(Millis(200));
    assert_eq!(sizes(&mut group, 5), [5, 4]);
    (1..5).for_each(|index| group.host(index).is_isolated = false);
    group.run(Millis(200));
    assert_eq!(sizes(&mut group, 5), [5, 4, 5]);
}

#[test]
fn a_removed_voter_leaves() {
    let mut group = group(3, 3);
    let own = group.ids(0).1;
    let other = group.ids(2).1;
    assert_eq!(group.change(0, Change::Remove(own)), refusal(&ChangeError::RemovesPrimary));
    assert_eq!(group.change(0, Change::Remove(RunId::zero())), refusal(&ChangeError::UnknownVoter));
    assert_eq!(group.change(0, Change::Remove(other)), Ok(()));
    assert_eq!((group.voters(0), &group.host(2).file), (vec![0, 1], &VoteFile::New));
}

#[test]
fn a_removal_needs_a_majority_without_the_removed_voter() {
    for voters in [3, 4] {
        let mut group = group(3, 4);
        if voters == 4 {
            group.change(0, Change::Add(address(3))).unwrap();
        }
        group.host(1).is_isolated = true;
        group.run(FAILOVER);
        let unreachable = group.ids(1).1;
        let healthy = group.ids(2).1;
        assert_eq!(group.change(0, Change::Remove(healthy)), refusal(&ChangeError::NotInSync));
        assert_eq!(group.change(0, Change::Remove(unreachable)), Ok(()));
    }
}

#[test]
fn a_dismissal_from_an_earlier_term_is_ignored() {
    let mut group = group(3, 3);
    group.host(0).is_isolated = true;
    group.run(FAILOVER);
    group.request(2, &group.message(0, 2, 1, RequestBody::Leave));
    assert_eq!(group.status(2).state, State::Replica);
}

#[test]
fn a_failed_connection_is_reported_soon() {
    let mut group = group(3, 3);
    let Server { machine, host } = group.server(0);
    machine.begin_change(host, Change::Add(address(3))).unwrap();
    for index in [2, 3] {
        machine.handle_unreachable(host, &address(index), "refused");
    }
    assert_eq!(group.status(0).voters[2].state, VoterState::Unreachable);
    group.run(Millis(2_200));
    assert_eq!(group.status(0).voters[2].state, VoterState::InSync, "it has responded again");
    let error = ChangeError::Learner(address(3), "refused".to_owned());
    assert_eq!(group.host(0).change, Some(refusal(&error)));
}

#[test]
fn a_recovery_waits_until_the_survivors_are_known() {
    let mut group = group(5, 5);
    (2..5).for_each(|index| group.host(index).is_isolated = true);
    group.run(Millis(1_200));
    assert!(recover(&mut group, 0, false).unwrap_err().contains("about to step down; retry"));
    group.run(Millis(1_200));
    assert!(recover(&mut group, 0, false).unwrap_err().contains("still querying"));
    group.run(Millis(6_000));
    for (index, contact) in [(0, "It was the primary of term 1"), (1, "Its last heartbeat")] {
        let report = recover(&mut group, index, false).unwrap();
        assert!(report.contains(contact), "{report}");
        assert!(report.contains("that server:3, server:4, server:5 have"), "{report}");
    }
}

pub(super) fn recover(group: &mut Group, index: usize, is_forced: bool) -> Result<String, String> {
    let Server { machine, host } = group.server(index);
    machine.recover(host, is_forced).map_err(|error| error.to_string())
}

#[test]
fn a_recovery_starts_a_new_group_from_the_newest_log() {
    let mut group = group(5, 5);
    assert!(recover(&mut group, 4, true).unwrap_err().contains("the group has a primary"));
    group.host(3).is_isolated = true;
    assert!(group.commits(0));
    (0..4).for_each(|index| group.host(index).is_isolated = index < 3);
    group.run(Millis(3_000));
    assert!(recover(&mut group, 3, true).unwrap_err().contains("server:5 has newer data"));
    let report = recover(&mut group, 4, false).unwrap();
    assert!(report.contains("offset 2 of term 1") && report.contains("server:1, server:2"));
    assert_eq!(group.primaries(), []);
    assert_eq!(recover(&mut group, 4, true), Ok(report));
    assert!(group.commits(4) && group.ids(4).0 != group.ids(3).0);
    assert!(group.change(4, Change::Add(address(3))).unwrap_err().contains("LOSSLESS RESET"));
    let Server { machine, host } = group.server(3);
    machine.abandon_group(host).unwrap();
    assert_eq!(group.change(4, Change::Add(address(3))), Ok(()));
    assert_eq!(group.voters(3), [4, 3]);
}

#[test]
fn a_voter_with_a_primary_cannot_be_reset() {
    let mut group = group(3, 3);
    for index in [0, 1] {
        let Server { machine, host } = group.server(index);
        assert!(machine.abandon_group(host).is_err());
    }
}
