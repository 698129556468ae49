//! Logs that have diverged, groups that were replaced, and addresses that have changed.

use super::{FAILOVER, group};
use crate::memory::address;
use crate::{Change, Marker, Membership, Position, Voter};
use base::{Millis, Offset, RunId};

#[test]
fn logs_diverge_at_the_end_of_their_last_common_term() {
    let ends = |pairs: &[(u64, u64)]| -> Vec<_> {
        pairs.iter().map(|&(term, end)| Position { term, end: Offset(end) }).collect()
    };
    let voters = vec![Voter { id: RunId::zero(), address: address(0) }];
    let replaced = vec![(RunId::zero(), Position::default())];
    let own = Marker {
        earlier: ends(&[(3, 40), (1, 20)]),
        replaced,
        recovered_at: Millis(7),
        absent: vec![address(1), address(2)],
        ..Marker::new(RunId::zero(), 5, voters)
    };
    assert_eq!(Marker::parse(own.to_string().as_bytes()).as_ref(), Some(&own));
    for (theirs, expected) in [
        (&[(5, 60), (3, 40)][..], None),
        (&[(6, 90), (5, 70)], None),
        (&[(6, 90), (5, 55)], Some(55)),
        (&[(4, 70), (3, 45)], Some(40)),
        (&[(4, 70), (3, 35)], Some(35)),
        (&[(2, 30), (1, 25)], Some(20)),
        (&[(7, 90), (6, 50)], None),
        (&[], None),
    ] {
        assert_eq!(own.divergence(Offset(60), &ends(theirs)), expected.map(Offset), "{theirs:?}");
    }
}

#[test]
fn a_former_primary_drops_only_its_uncommitted_writes() {
    let mut group = group(3, 3);
    assert!(group.commits(0));
    let committed = group.host(0).log.clone();
    group.host(0).is_isolated = true;
    assert!(!group.commits(0));
    group.run(Millis(3_000));
    let primary = group.primaries()[0];
    group.host(primary).refuses_replicas = true;
    group.host(0).is_isolated = false;
    group.run(Millis(200));
    assert_eq!(group.host(0).log, committed);
}

#[test]
fn a_replaced_group_ends_when_it_reaches_the_recovered_one() {
    let mut group = group(3, 3);
    group.host(2).is_isolated = true;
    assert!(group.commits(0));
    group.run(Millis(3_000));
    let survivor = group.server(2);
    survivor.machine.recover(&mut survivor.host, true).unwrap();
    assert_eq!(group.primaries(), [0, 2]);
    group.host(2).is_isolated = false;
    group.run(FAILOVER);
    assert_eq!(group.primaries(), [2]);
    for index in [0, 1] {
        let host = group.host(index);
        assert_eq!((host.membership, &host.preserved), (Membership::New, &host.log));
    }
}

#[test]
fn voters_that_have_all_moved_elect_a_primary_after_a_relocation() {
    let mut group = group(3, 6);
    assert!(group.commits(0));
    let moved: Vec<_> =
        (0..3).map(|at| Voter { id: group.ids(at).1, address: address(at + 3) }).collect();
    group.0.rotate_left(3);
    (3..6).for_each(|index| group.server(index).restart());
    group.run(FAILOVER);
    assert_eq!(group.primaries(), []);
    let server = group.server(4);
    let error = server.machine.relocate(&mut server.host, &moved[..1]).unwrap_err();
    assert!(error.to_string().contains("must include this voter"), "{error}");
    server.machine.relocate(&mut server.host, &moved).unwrap();
    group.run(FAILOVER);
    assert!(group.commits(4));
    assert_eq!(group.voters(5), [3, 4, 5]);
}

#[test]
fn the_later_of_two_recoveries_replaces_the_earlier_one() {
    for (earlier, later) in [(1, 2), (2, 1)] {
        let mut group = group(3, 5);
        (0..3).for_each(|index| group.host(index).is_isolated = true);
        for index in [earlier, later] {
            group.run(Millis(3_300));
            let server = group.server(index);
            server.machine.recover(&mut server.host, true).unwrap();
        }
        // The later group has no address of these voters.
        group.host(earlier).is_isolated = false;
        for index in [3, 4] {
            group.change(earlier, Change::Add(address(index))).unwrap();
        }
        assert!(group.commits(earlier) && group.commits(later));
        group.host(later).is_isolated = false;
        group.run(FAILOVER + FAILOVER);
        assert_eq!(group.primaries(), [later]);
        for index in [earlier, 3, 4] {
            let host = group.host(index);
            assert_eq!((host.membership, &host.preserved), (Membership::New, &host.log));
        }
    }
}
