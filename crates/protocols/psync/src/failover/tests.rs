//! Tests every path through the FAILOVER state machine.

use super::*;
use base::random::Random;
use base::{HostPort, RunId};

const END: Offset = Offset(100);

fn replica(port: u16, acked: u64) -> Candidate<'static> {
    Candidate { host: "10.0.0.1", port, is_online: true, acked: Offset(acked) }
}

fn to(port: i64, timeout: Option<u64>, force: bool) -> FailoverRequest {
    FailoverRequest { to: Some(("10.0.0.1".to_owned(), port)), timeout: timeout.map(Millis), force }
}

/// Returns a failover that started at 1000 ms with two lagging replicas.
fn started(request: FailoverRequest) -> Failover {
    let mut failover = Failover::default();
    failover.begin(Millis(1000), request, false, &[replica(1, 90), replica(2, 95)]).unwrap();
    assert_eq!(failover.name(), "waiting-for-sync");
    let logged = failover.poll_action();
    assert!(
        matches!(logged, Some(Action::Log(text)) if text.starts_with("FAILOVER requested to "))
    );
    failover
}

fn done(failover: &mut Failover) -> Vec<Action> {
    std::iter::from_fn(|| failover.poll_action()).collect()
}

fn log(text: &str) -> Action {
    Action::Log(text.to_owned())
}

/// Checks the replicas and returns the resulting actions, which must be empty unless the check was due.
fn check_replicas(failover: &mut Failover, now: u64, replicas: &[Candidate<'_>]) -> Vec<Action> {
    let now = Millis(now);
    let is_due = failover.is_due(now, END, replicas);
    failover.handle_replicas(now, END, replicas);
    let done = done(failover);
    assert!(is_due || done.is_empty(), "actions although no check was due: {done:?}");
    done
}

#[test]
fn invalid_requests_are_rejected() {
    let busy = Candidate { is_online: false, ..replica(3, 0) };
    let replicas = [replica(1, 0), busy];
    for (request, is_replica, replicas, expected) in [
        (FailoverRequest::default(), true, &replicas[..], FailoverError::IsReplica),
        (FailoverRequest::default(), false, &[], FailoverError::NoReplicas),
        (to(1, None, true), false, &replicas, FailoverError::IncompleteForce),
        (
            FailoverRequest { to: None, ..to(1, Some(1), true) },
            false,
            &replicas,
            FailoverError::IncompleteForce,
        ),
        (to(2, None, false), false, &replicas, FailoverError::NotReplica),
        (to(3, None, false), false, &replicas, FailoverError::NotOnline),
    ] {
        let mut failover = Failover::default();
        let refused = failover.begin(Millis(0), request, is_replica, replicas);
        assert_eq!(refused, Err(expected));
        assert_eq!((failover.is_under_way(), failover.poll_action()), (false, None));
        assert_eq!(failover.abort(), Err(FailoverError::NoFailover));
    }
    let again = started(FailoverRequest::default()).begin(
        Millis(0),
        FailoverRequest::default(),
        false,
        &replicas,
    );
    assert_eq!(again, Err(FailoverError::InProgress));
}

#[test]
fn first_replica_to_catch_up_is_promoted() {
    let mut failover = started(FailoverRequest::default());
    assert_eq!(check_replicas(&mut failover, 1001, &[replica(1, 99), replica(2, 95)]), []);
    let expected = [
        log("Replica 10.0.0.1:2 has caught up; starting the switchover"),
        Action::Switchover(HostPort::new("10.0.0.1", 2)),
    ];
    assert_eq!(check_replicas(&mut failover, 1002, &[replica(1, 99), replica(2, 100)]), expected);
    assert_eq!(failover.name(), "failover-in-progress");
    failover.handle_step(Millis(1003), PromotionStatus::Requested);
    assert_eq!(done(&mut failover), []);
    failover.handle_step(Millis(1004), PromotionStatus::Accepted);
    assert_eq!(done(&mut failover), [Action::Resume]);
    assert_eq!(failover.name(), "no-failover");
}

#[test]
fn only_the_named_target_is_promoted() {
    let mut failover = started(to(1, None, false));
    assert_eq!(check_replicas(&mut failover, 1001, &[replica(1, 99), replica(2, 100)]), []);
    // A replica in a full sync has not acknowledged any offset of this history yet.
    let syncing = Candidate { is_online: false, ..replica(1, 100) };
    assert_eq!(check_replicas(&mut failover, 1001, &[syncing]), []);
    let done = check_replicas(&mut failover, 9999, &[replica(1, 100)]);
    assert!(done.contains(&Action::Switchover(HostPort::new("10.0.0.1", 1))), "{done:?}");
}

#[test]
fn timeout_aborts_unless_forced() {
    let late = [replica(1, 99)];
    let mut failover = started(to(1, Some(500), false));
    assert_eq!(failover.poll_timeout(), Some(Millis(1500)));
    assert_eq!(check_replicas(&mut failover, 1499, &late), []);
    let text = "FAILOVER to 10.0.0.1:1 aborted: No replica caught up within the timeout";
    assert_eq!(check_replicas(&mut failover, 1500, &late), [log(text), Action::Resume]);
    assert!(!failover.is_under_way());
    let mut failover = started(to(1, Some(500), true));
    let expected = [
        log("FAILOVER to 10.0.0.1:1 is forced: time out exceeded, failing over."),
        Action::Switchover(HostPort::new("10.0.0.1", 1)),
    ];
    assert_eq!(check_replicas(&mut failover, 1500, &late), expected);
}

#[test]
fn disconnected_target_gets_a_grace_period() {
    let mut failover = started(to(1, None, false));
    let other = [replica(2, 100)];
    assert_eq!(check_replicas(&mut failover, 2000, &other), []);
    // The target reconnects.
    assert_eq!(check_replicas(&mut failover, 8000, &[replica(1, 90)]), []);
    assert_eq!(check_replicas(&mut failover, 9000, &other), []);
    assert_eq!(failover.poll_timeout(), Some(Millis(19_000)));
    assert_eq!(check_replicas(&mut failover, 18_999, &other), []);
    assert_eq!(check_replicas(&mut failover, 19_000, &other).last(), Some(&Action::Resume));
    assert!(!failover.is_under_way());
}

#[test]
fn primary_role_is_restored_only_if_the_target_cannot_be_primary() {
    let all = [replica(1, 100)];
    for (step, at, restores_role) in [
        (PromotionStatus::Refused, 1001, true),
        (PromotionStatus::Unreachable, 1001 + ABSENCE_MAX.0, true),
        (PromotionStatus::Unreachable, 1001, false),
    ] {
        let mut failover = started(FailoverRequest::default());
        check_replicas(&mut failover, 1001, &all);
        failover.handle_step(Millis(at), step);
        let done = done(&mut failover);
        let expected =
            if restores_role { &[Action::RestorePrimaryRole, Action::Resume][..] } else { &[] };
        let done: Vec<_> = done.into_iter().filter(|d| !matches!(d, Action::Log(_))).collect();
        assert_eq!(done, expected, "{step:?} at {at}");
        assert_eq!(failover.is_under_way(), !restores_role);
    }
    // The request was sent but not answered, so the target may be the primary.
    let mut failover = started(FailoverRequest::default());
    check_replicas(&mut failover, 1001, &all);
    failover.handle_step(Millis(1002), PromotionStatus::Requested);
    failover.handle_step(Millis(999_999), PromotionStatus::Unreachable);
    assert_eq!(done(&mut failover), []);
    failover.abort().unwrap();
    let text = "FAILOVER to 10.0.0.1:1 aborted: Failover manually aborted";
    assert_eq!(done(&mut failover), [Action::RestorePrimaryRole, log(text), Action::Resume]);
}

#[test]
fn replica_is_promoted_once_it_has_all_writes() {
    let mut random = Random::from_seed(1);
    let local = RunId::generate(&mut random);
    let before = RunId::generate(&mut random);
    let mut history = History::new(before);
    history.shift(Offset(10), local);
    let own = FailoverTarget { is_replica: true, history, end: END };
    let no_master = "ERR PSYNC FAILOVER can't be sent to a master.";
    let mismatch = "ERR PSYNC FAILOVER replid must match my replid.";
    for (own, replid, next, expected) in [
        (own, local, "101", TakeoverDecision::Now),
        (own, local, "1", TakeoverDecision::Now),
        (own, local, "102", TakeoverDecision::Later),
        (own, before, "101", TakeoverDecision::Refused(mismatch)),
        (
            FailoverTarget { is_replica: false, ..own },
            local,
            "101",
            TakeoverDecision::Refused(no_master),
        ),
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
