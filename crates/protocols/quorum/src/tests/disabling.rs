//! The return to asynchronous replication, and its interruptions.

use super::changes::{recover, refusal};
use super::{FAILOVER, group};
use crate::memory::{Entry, Group, Server, address};
use crate::{Change, ChangeError, Membership, State, VoteFile};
use base::Millis;

/// Longer than a primary continues without a majority.
const OUTAGE: Millis = Millis(4_000);

/// Returns a group with a committed write, whose primary has just received `LOSSLESS DISABLE`.
fn disabling(voters: usize) -> Group {
    let mut group = group(voters, voters);
    assert!(group.commits(0));
    let Server { machine, host } = group.server(0);
    host.change = None;
    machine.begin_change(host, Change::Disable).unwrap();
    group
}

/// Returns the servers that accept writes, in either mode.
fn writable(group: &Group) -> Vec<usize> {
    let is_writable = |&index: &usize| {
        let host = &group.0[index].host;
        host.membership == Membership::Off && host.is_primary
            || group.status(index).state == State::Primary
    };
    (0..group.0.len()).filter(is_writable).collect()
}

/// Isolates and optionally restarts the servers whose bits are set, and checks the group after they have returned.
fn check_interruption(mut group: Group, victims: usize, restarts: bool, case: &str) {
    let servers = 0..group.0.len();
    let mut outdated = Vec::new();
    for index in servers.clone().filter(|index| victims >> index & 1 == 1) {
        group.host(index).is_isolated = true;
        if restarts {
            // A server that has completed the change starts as configured, with `lossless yes`.
            outdated.extend((group.host(index).file == VoteFile::Absent).then_some(index));
            group.server(index).restart();
        }
    }
    group.run(OUTAGE);
    assert!(writable(&group).len() <= 1, "{case}: {:?} accept writes", writable(&group));
    servers.clone().for_each(|index| group.host(index).is_isolated = false);
    group.run(OUTAGE);
    if outdated.contains(&0) {
        assert_eq!(group.change(0, Change::Disable), Ok(()), "{case}");
    }
    let [primary] = writable(&group)[..] else {
        panic!("{case}: {:?} accept writes", writable(&group))
    };
    assert!(group.host(primary).log.contains(&Entry::Write(1)), "{case}");
    let is_off = group.host(primary).membership == Membership::Off;
    assert!(is_off || group.commits(primary), "{case}");
    for index in servers.filter(|index| !outdated.contains(index)) {
        let host = group.host(index);
        assert_eq!(host.source, (index != primary).then_some(primary), "{case}: server {index}");
        let mode = (host.membership == Membership::Off, host.file == VoteFile::Absent);
        assert_eq!(mode, (is_off, is_off), "{case}: server {index}");
    }
}

#[test]
fn any_interruption_leaves_one_primary_with_all_writes() {
    for voters in [3, 5] {
        let mut group = disabling(voters);
        let mut last = None;
        for elapsed_ms in (0..400).step_by(5) {
            let stage = |server: &Server| (server.host.log.len(), server.host.file.to_string());
            let stages: Vec<_> = group.0.iter().map(|server| stage(server)).collect();
            if last.replace(stages.clone()) != Some(stages) {
                for (victims, restarts) in (1..1 << voters).flat_map(|at| [(at, true), (at, false)])
                {
                    let case = format!("{victims:0voters$b} after {elapsed_ms} ms, {restarts}");
                    check_interruption(group.clone(), victims, restarts, &case);
                }
            }
            group.run(Millis(5));
        }
        assert_eq!(group.host(0).change, Some(Ok(())));
    }
}

#[test]
fn disabling_needs_all_voters_and_removes_their_files() {
    let mut group = group(3, 3);
    group.host(2).is_isolated = true;
    group.run(FAILOVER);
    assert_eq!(group.change(0, Change::Disable), refusal(&ChangeError::NotInSync));
    group.host(2).is_isolated = false;
    group.run(FAILOVER);
    assert_eq!(group.change(0, Change::Disable), Ok(()));
    for index in 0..3 {
        let host = group.host(index);
        assert_eq!((&host.file, host.membership), (&VoteFile::Absent, Membership::Off));
        assert_eq!((host.is_primary, host.source), (index == 0, (index != 0).then_some(0)));
    }
}

#[test]
fn a_voter_that_misses_the_end_of_the_mode_is_named_and_follows_later() {
    let mut group = group(3, 3);
    group.host(2).is_isolated = true;
    let stranded = ChangeError::Stranded(address(2).to_string());
    assert_eq!(group.change(0, Change::Disable), refusal(&stranded));
    assert!(group.host(0).membership == Membership::Off && group.host(2).file != VoteFile::Absent);
    assert_eq!(group.change(0, Change::Disable), refusal(&stranded));
    (0..3).for_each(|index| group.server(index).restart());
    group.host(2).is_isolated = false;
    group.run(FAILOVER);
    let host = group.host(2);
    assert_eq!(
        (&host.file, host.membership, host.source),
        (&VoteFile::Absent, Membership::Off, Some(0))
    );
}

#[test]
fn a_primary_stops_waiting_after_a_reset_or_a_failover() {
    for is_reset in [true, false] {
        let mut group = disabling(3);
        group.host(2).is_isolated = true;
        group.run(OUTAGE);
        let Server { machine, host } = group.server(0);
        assert!(matches!(host.file, VoteFile::Disabled(_)));
        if is_reset {
            machine.abandon_group(host).unwrap();
        } else {
            host.is_primary = false;
        }
        group.run(FAILOVER);
        let host = group.host(0);
        assert_eq!((&host.file, host.membership), (&VoteFile::Absent, Membership::Off));
    }
}

#[test]
fn the_voters_do_not_follow_a_primary_that_has_lost_its_data_and_can_be_recovered() {
    let mut group = disabling(3);
    while group.host(0).membership != Membership::Off {
        group.host(0).outbox.clear();
        group.run(Millis(5));
        // The voters receive the log, but not the instruction to leave.
        let Server { machine, host } = group.server(0);
        machine.handle_timeout(host);
    }
    group.host(0).outbox.clear();
    group.lose_data(0);
    group.run(OUTAGE);
    assert_eq!((writable(&group), group.status(1).state), (vec![], State::Candidate));
    assert!(recover(&mut group, 1, true).unwrap().contains("that server:1 have"));
    assert!(group.commits(1) && group.host(1).log.contains(&Entry::Write(1)));
}
