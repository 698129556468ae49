//! Voters whose files are behind their watermark.

use super::{FAILOVER, LEASE, group};
use crate::memory::{Group, Server};
use crate::{
    Ballot, ChangeError, RequestBody, ResponseBody, State, SyncedLog, VoteFile, Watermark,
};
use base::{Millis, Offset};

fn watermark(group: &mut Group, index: usize) -> Watermark {
    let id = group.ids(index).1;
    let host = group.host(index);
    let VoteFile::Voter(vote) = host.file else { panic!("server {index} is not a voter") };
    let log = SyncedLog { id, position: host.position(), commit: Offset(1) };
    Watermark { ballot: Some(Ballot::of(&vote)), log: Some(log) }
}

/// Restarts a server without the last `lost` entries of its synced log.
fn restart(group: &mut Group, index: usize, lost: usize) {
    group.host(index).watermark = watermark(group, index);
    let log = &mut group.host(index).log;
    log.truncate(log.len() - lost);
    group.server(index).restart();
}

#[test]
fn a_voter_with_a_shortened_log_abstains_until_it_has_recovered() {
    let mut group = group(3, 3);
    group.host(2).is_isolated = true;
    assert!(group.commits(0));
    let committed = group.host(0).log.clone();
    (group.host(0).is_isolated, group.host(2).is_isolated) = (true, false);
    // After the second restart, only the vote file shows the damage.
    for lost in [1, 0] {
        restart(&mut group, 1, lost);
        group.run(Millis(5_000));
        assert_eq!((group.primaries(), group.status(1).state), (vec![], State::Recovering));
    }
    group.host(0).is_isolated = false;
    group.run(FAILOVER);
    assert_eq!((group.status(0).in_sync, group.status(1).state), (3, State::Replica));
    assert!(group.host(1).log.starts_with(&committed));
}

#[test]
fn a_lagging_watermark_does_not_end_the_recovery_early() {
    let mut group = group(3, 3);
    assert!(group.commits(0));
    restart(&mut group, 1, 1);
    group.host(1).is_isolated = true;
    assert!(group.commits(0));
    group.host(1).write();
    (group.host(1).is_isolated, group.host(0).refuses_replicas) = (false, true);
    group.run(FAILOVER);
    assert_eq!(group.status(1).state, State::Recovering);
}

#[test]
fn intact_voters_elect_a_primary_after_all_have_restarted() {
    let mut group = group(3, 3);
    assert!(group.commits(0));
    (0..3).for_each(|index| restart(&mut group, index, 0));
    group.host(0).is_isolated = true;
    group.run(FAILOVER);
    assert_eq!(group.primaries(), [1]);
}

#[test]
fn a_damaged_majority_is_recovered_from_the_longest_log() {
    for lost_by_best in [0, 1] {
        let mut group = group(3, 3);
        assert!(group.commits(0) && group.commits(0));
        for (index, lost) in [2, 2, lost_by_best].into_iter().enumerate() {
            restart(&mut group, index, lost);
        }
        group.run(FAILOVER);
        let Server { machine, host } = group.server(0);
        assert!(matches!(machine.recover(host, true), Err(ChangeError::Outdated(_))));
        let Server { machine, host } = group.server(2);
        machine.recover(host, true).unwrap();
        assert!(group.commits(2));
    }
}

#[test]
fn an_older_vote_file_allows_no_second_vote() {
    let mut group = group(3, 3);
    let old = group.host(2).file.clone();
    let position = group.host(2).position();
    for (candidate, expected) in [(0, ResponseBody::Voted), (1, ResponseBody::Nothing)] {
        group.host(2).now = group.host(2).now + LEASE;
        let request =
            group.message(candidate, 2, 2, RequestBody::Vote { position, is_switchover: false });
        assert_eq!(group.request(2, &request).body, expected);
        group.host(2).watermark = watermark(&mut group, 2);
        group.host(2).file = old.clone();
        group.server(2).restart();
    }
}

#[test]
fn a_damaged_line_of_the_watermark_is_absent() {
    let intact = watermark(&mut group(3, 3), 1);
    let text = (intact.ballot.unwrap().line().1 + &intact.log.unwrap().line().1).into_bytes();
    assert_eq!(Watermark::parse(&text), intact);
    let allowed = [intact, Watermark { ballot: None, ..intact }, Watermark { log: None, ..intact }];
    for bit in 0..text.len() * 8 {
        let mut altered = text.clone();
        altered[bit / 8] ^= 1 << (bit % 8);
        assert!(allowed.contains(&Watermark::parse(&altered)), "bit {bit}");
    }
}
