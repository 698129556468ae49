//! FAILOVER from the first command to the end of each way that it can take.

use super::*;
use base::random::Random;
use base::{HostPort, RunId};

const END: Offset = Offset(100);

fn replica(port: u16, acked: u64) -> Candidate<'static> {
    Candidate { host: "10.0.0.1", port, is_online: true, acked: Offset(acked) }
}

fn to(port: i64, timeout: Option<u64>, force: bool) -> Order {
    Order { to: Some(("10.0.0.1".to_owned(), port)), timeout: timeout.map(Millis), force }
}

/// A failover that began at 1000 ms, with two replicas that lack something.
fn begun(order: Order) -> Failover {
    let mut failover = Failover::default();
    failover.begin(Millis(1000), order, false, &[replica(1, 90), replica(2, 95)]).unwrap();
    assert_eq!(failover.name(), "waiting-for-sync");
    let said = failover.poll_action();
    assert!(matches!(said, Some(Action::Log(text)) if text.starts_with("FAILOVER requested to ")));
    failover
}

fn done(failover: &mut Failover) -> Vec<Action> {
    std::iter::from_fn(|| failover.poll_action()).collect()
}

fn log(text: &str) -> Action {
    Action::Log(text.to_owned())
}

/// Has the replicas looked at, if that is due.
fn look(failover: &mut Failover, now: u64, replicas: &[Candidate<'_>]) -> Vec<Action> {
    let (now, is_due) = (Millis(now), failover.is_due(Millis(now), END, replicas));
    failover.handle_replicas(now, END, replicas);
    let done = done(failover);
    assert!(is_due || done.is_empty(), "it was not due: {done:?}");
    done
}

#[test]
fn what_cannot_be_is_refused() {
    let busy = Candidate { is_online: false, ..replica(3, 0) };
    let replicas = [replica(1, 0), busy];
    for (order, is_replica, replicas, expected) in [
        (Order::default(), true, &replicas[..], Refused::IsReplica),
        (Order::default(), false, &[], Refused::NoReplicas),
        (to(1, None, true), false, &replicas, Refused::ForceAlone),
        (Order { to: None, ..to(1, Some(1), true) }, false, &replicas, Refused::ForceAlone),
        (to(2, None, false), false, &replicas, Refused::NotReplica),
        (to(3, None, false), false, &replicas, Refused::NotOnline),
    ] {
        let mut failover = Failover::default();
        let refused = failover.begin(Millis(0), order, is_replica, replicas);
        assert_eq!(refused, Err(expected));
        assert_eq!((failover.is_under_way(), failover.poll_action()), (false, None));
        assert_eq!(failover.abort(), Err(Refused::NoFailover));
    }
    let again = begun(Order::default()).begin(Millis(0), Order::default(), false, &replicas);
    assert_eq!(again, Err(Refused::InProgress));
}

#[test]
fn the_first_that_has_everything_takes_over() {
    let mut failover = begun(Order::default());
    assert_eq!(look(&mut failover, 1001, &[replica(1, 99), replica(2, 95)]), []);
    let expected = [
        log("Failover target 10.0.0.1:2 is synced, failing over."),
        Action::HandOver(HostPort::new("10.0.0.1", 2)),
    ];
    assert_eq!(look(&mut failover, 1002, &[replica(1, 99), replica(2, 100)]), expected);
    assert_eq!(failover.name(), "failover-in-progress");
    failover.handle_step(Millis(1003), Step::Asked);
    assert_eq!(done(&mut failover), []);
    failover.handle_step(Millis(1004), Step::Taken);
    assert_eq!(done(&mut failover), [Action::Resume]);
    assert_eq!(failover.name(), "no-failover");
}

#[test]
fn only_the_one_that_is_named_takes_over() {
    let mut failover = begun(to(1, None, false));
    assert_eq!(look(&mut failover, 1001, &[replica(1, 99), replica(2, 100)]), []);
    // One that is in a full sync has told nothing of this history yet.
    let syncing = Candidate { is_online: false, ..replica(1, 100) };
    assert_eq!(look(&mut failover, 1001, &[syncing]), []);
    let done = look(&mut failover, 9999, &[replica(1, 100)]);
    assert!(done.contains(&Action::HandOver(HostPort::new("10.0.0.1", 1))), "{done:?}");
}

#[test]
fn when_the_time_is_up_force_decides() {
    let late = [replica(1, 99)];
    let mut failover = begun(to(1, Some(500), false));
    assert_eq!(failover.poll_timeout(), Some(Millis(1500)));
    assert_eq!(look(&mut failover, 1499, &late), []);
    let text = "FAILOVER to 10.0.0.1:1 aborted: Replica never caught up before timeout";
    assert_eq!(look(&mut failover, 1500, &late), [log(text), Action::Resume]);
    assert!(!failover.is_under_way());
    let mut failover = begun(to(1, Some(500), true));
    let expected = [
        log("FAILOVER to 10.0.0.1:1 time out exceeded, failing over."),
        Action::HandOver(HostPort::new("10.0.0.1", 1)),
    ];
    assert_eq!(look(&mut failover, 1500, &late), expected);
}

#[test]
fn a_target_that_is_gone_is_waited_for_for_a_while() {
    let mut failover = begun(to(1, None, false));
    let other = [replica(2, 100)];
    assert_eq!(look(&mut failover, 2000, &other), []);
    // It was there again.
    assert_eq!(look(&mut failover, 8000, &[replica(1, 90)]), []);
    assert_eq!(look(&mut failover, 9000, &other), []);
    assert_eq!(failover.poll_timeout(), Some(Millis(19_000)));
    assert_eq!(look(&mut failover, 18_999, &other), []);
    assert_eq!(look(&mut failover, 19_000, &other).last(), Some(&Action::Resume));
    assert!(!failover.is_under_way());
}

#[test]
fn the_role_is_taken_back_while_nobody_can_have_taken_it() {
    let all = [replica(1, 100)];
    for (step, at, takes_back) in [
        (Step::Refused, 1001, true),
        (Step::OutOfReach, 1001 + ABSENCE_MAX.0, true),
        (Step::OutOfReach, 1001, false),
    ] {
        let mut failover = begun(Order::default());
        look(&mut failover, 1001, &all);
        failover.handle_step(Millis(at), step);
        let done = done(&mut failover);
        let expected = if takes_back { &[Action::TakeBack, Action::Resume][..] } else { &[] };
        let done: Vec<_> = done.into_iter().filter(|d| !matches!(d, Action::Log(_))).collect();
        assert_eq!(done, expected, "{step:?} at {at}");
        assert_eq!(failover.is_under_way(), !takes_back);
    }
    // It was asked, and no answer came: it may be the primary.
    let mut failover = begun(Order::default());
    look(&mut failover, 1001, &all);
    failover.handle_step(Millis(1002), Step::Asked);
    failover.handle_step(Millis(999_999), Step::OutOfReach);
    assert_eq!(done(&mut failover), []);
    failover.abort().unwrap();
    let text = "FAILOVER to 10.0.0.1:1 aborted: Failover manually aborted";
    assert_eq!(done(&mut failover), [Action::TakeBack, log(text), Action::Resume]);
}

#[test]
fn a_replica_takes_over_once_it_has_what_was_written() {
    let mut random = Random::from_seed(1);
    let (ours, before) = (RunId::generate(&mut random), RunId::generate(&mut random));
    let mut history = History::new(before);
    history.shift(Offset(10), ours);
    let own = Successor { is_replica: true, history, end: END };
    let no_master = "ERR PSYNC FAILOVER can't be sent to a master.";
    let mismatch = "ERR PSYNC FAILOVER replid must match my replid.";
    for (own, replid, next, expected) in [
        (own, ours, "101", TakeOver::Now),
        (own, ours, "1", TakeOver::Now),
        (own, ours, "102", TakeOver::Later),
        (own, before, "101", TakeOver::Refused(mismatch)),
        (Successor { is_replica: false, ..own }, ours, "101", TakeOver::Refused(no_master)),
    ] {
        let upper = replid.as_str().to_uppercase();
        assert_eq!(own.decide(upper.as_bytes(), next.as_bytes()), expected, "{own:?} {next}");
    }
}

#[test]
fn only_a_replication_client_with_a_reachable_address_is_promotable() {
    for (host, port, expected) in [
        ("10.0.0.2", 6379, true),
        ("::1", 6379, true),
        ("invalid.example.com", 6379, true),
        ("cache-invalid", 6379, true),
        ("10.0.0.2", 0, false),
        ("paris-0.replica.invalid", 6379, false),
        ("Reader.INVALID.", 6379, false),
    ] {
        assert_eq!(is_promotable(host, port), expected, "{host}:{port}");
    }
}
