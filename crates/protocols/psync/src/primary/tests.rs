//! Tests the primary's timers, acknowledgements and snapshot scheduling.

use super::*;
use crate::Window;

const END: Offset = Offset(1000);

fn id(digit: u8) -> RunId {
    RunId::parse(&[digit; 40]).unwrap()
}

fn primary() -> Primary {
    Primary::new(PrimarySettings::default(), History::new(id(b'a')))
}

fn drain(primary: &mut Primary) -> Vec<Action> {
    let actions = std::iter::from_fn(|| primary.poll_action());
    actions.filter(|action| !matches!(action, Action::Log(..))).collect()
}

/// Connects a replica with a partial resync at `from`.
fn join(primary: &mut Primary, now: u64, number: u64, from: u64) {
    let window = Some(Window { first: Offset(0), end: END });
    let offset = (from + 1).to_string();
    let args = [&[b'a'; 40][..], offset.as_bytes()];
    primary.handle_psync(Millis(now), ReplicaId(number), "10.0.0.1", &args, window);
}

fn wait(primary: &mut Primary, now: u64, number: u64) {
    let now = Millis(now);
    let number = ReplicaId(number);
    primary.handle_replconf(now, number, "10.0.0.1", &[b"capa", b"eof"], END);
    primary.handle_psync(now, number, "10.0.0.1", &[b"?", b"-1"], None);
}

fn ack(primary: &mut Primary, now: u64, number: u64, offset: &str) {
    let args = [&b"ACK"[..], offset.as_bytes()];
    primary.handle_replconf(Millis(now), ReplicaId(number), "10.0.0.1", &args, END);
}

#[test]
fn counts_acknowledgements() {
    let mut primary = primary();
    for (number, from) in [(1, 100), (2, 300), (3, 200)] {
        join(&mut primary, 0, number, from);
    }
    let acked = |primary: &Primary| [0, 1, 2, 3, 4].map(|n| primary.acked(n).map(|o| o.0));
    assert_eq!(acked(&primary), [None, Some(300), Some(200), Some(100), None]);
    ack(&mut primary, 2500, 1, "1000");
    assert_eq!(primary.good_replicas(Millis(2500), Millis(1000), Offset(0)), 0, "no port");
    let port = [&b"listening-port"[..], b"6380"];
    primary.handle_replconf(Millis(2500), ReplicaId(1), "10.0.0.1", &port, END);
    assert_eq!(primary.count_acked(Offset(300)), 2);
    // Lower, negative, out-of-range, overflowing and non-numeric offsets are ignored.
    for reported in ["5", "-7", "1001", "9223372036854775807", "99999999999999999999", "x"] {
        ack(&mut primary, 2600, 1, reported);
        assert_eq!(acked(&primary), [None, Some(1000), Some(300), Some(200), None], "{reported}");
    }
    for (now, least, good) in [(3600, 0, 1), (3601, 0, 0), (3600, 1000, 1), (3600, 1001, 0)] {
        assert_eq!(primary.good_replicas(Millis(now), Millis(1000), Offset(least)), good);
    }
    ack(&mut primary, 3600, 9, "10");
    assert_eq!(primary.replica_count(), 3);
    primary.handle_closed(Millis(3600), ReplicaId(1));
    assert_eq!(acked(&primary), [None, Some(300), Some(200), None, None]);
}

#[test]
fn tracks_durable_offsets() {
    let mut primary = primary();
    join(&mut primary, 0, 1, 100);
    join(&mut primary, 0, 2, 100);
    let durable = |primary: &Primary| -> Vec<Option<u64>> {
        let rows = primary.rows(Millis(0));
        rows.iter().map(|row| row.durable.map(|offset| offset.0)).collect()
    };
    let reported = |primary: &mut Primary, ack: &str, fack: &str| {
        let args = [&b"ACK"[..], ack.as_bytes(), b"fack", fack.as_bytes()];
        primary.handle_replconf(Millis(0), ReplicaId(2), "10.0.0.1", &args, END);
    };
    ack(&mut primary, 0, 2, "300");
    assert_eq!(durable(&primary), [None, None]);
    reported(&mut primary, "300", "200");
    assert_eq!(durable(&primary), [None, Some(200)]);
    // Lower, negative, out-of-range and non-numeric offsets are ignored.
    for fack in ["5", "-7", "1001", "99999999999999999999", "x", ""] {
        reported(&mut primary, "300", fack);
        assert_eq!(durable(&primary), [None, Some(200)], "{fack}");
    }
    reported(&mut primary, "1000", "1000");
    assert_eq!(durable(&primary), [None, Some(1000)]);
}

#[test]
fn pings_while_there_are_replicas() {
    let mut primary = primary();
    assert_eq!(primary.poll_timeout(), None);
    join(&mut primary, 500, 1, 0);
    drain(&mut primary);
    assert_eq!(primary.poll_timeout(), Some(Millis(10_500)));
    primary.handle_timeout(Millis(10_499));
    assert_eq!(drain(&mut primary), []);
    primary.handle_timeout(Millis(10_500));
    assert_eq!(drain(&mut primary), [Action::AppendPing]);
    primary.set_chained(Millis(10_500), true, true);
    primary.handle_timeout(Millis(20_500));
    assert_eq!(drain(&mut primary), []);
}

#[test]
fn new_ping_period_is_measured_from_the_last_ping() {
    let mut primary = primary();
    join(&mut primary, 500, 1, 0);
    drain(&mut primary);
    let set = |primary: &mut Primary, period| {
        let ping_period = Millis(period);
        primary.set_settings(PrimarySettings { ping_period, ..PrimarySettings::default() });
    };
    set(&mut primary, 1000);
    primary.handle_timeout(Millis(1500));
    assert_eq!(drain(&mut primary), [Action::AppendPing]);
    set(&mut primary, 3_600_000);
    primary.handle_timeout(Millis(20_000));
    assert_eq!(drain(&mut primary), [], "not the one that was due before");
}

#[test]
fn frees_the_backlog_when_no_replica_reconnects() {
    let mut primary = primary();
    join(&mut primary, 0, 1, 0);
    primary.handle_closed(Millis(1000), ReplicaId(1));
    drain(&mut primary);
    let freed = Millis(3_601_000);
    assert_eq!(primary.poll_timeout(), Some(freed));
    primary.handle_timeout(Millis(freed.0 - 1));
    assert_eq!(drain(&mut primary), []);
    primary.set_chained(Millis(2000), true, true);
    assert_eq!(primary.poll_timeout(), None);
    primary.set_chained(Millis(2000), false, true);
    assert_eq!(primary.poll_timeout(), Some(Millis(3_602_000)));
    primary.handle_timeout(Millis(3_602_000));
    assert_eq!(drain(&mut primary), [Action::ReleaseBacklog]);
    assert_eq!(primary.poll_timeout(), None);
}

#[test]
fn drops_unresponsive_replicas() {
    let mut primary = primary();
    join(&mut primary, 0, 1, 0);
    ack(&mut primary, 1000, 1, "10");
    drain(&mut primary);
    primary.handle_timeout(Millis(61_000));
    assert_eq!(drain(&mut primary), [Action::AppendPing]);
    primary.handle_timeout(Millis(61_001));
    let actions = drain(&mut primary);
    assert!(matches!(actions[..], [Action::Disconnect { id: ReplicaId(1), .. }]), "{actions:?}");
    assert_eq!(primary.replica_count(), 0);
}

#[test]
fn stalled_replica_is_dropped_before_the_others_time_out() {
    let mut primary = primary();
    for number in [1, 2] {
        wait(&mut primary, 0, number);
    }
    primary.handle_timeout(Millis(5000));
    let (scan, _) = scan_of(&drain(&mut primary));
    primary.handle_snapshot_started(Millis(5000), scan, Ok(END), id(b'e'));
    primary.handle_progress(Millis(20_000), ReplicaId(2));
    drain(&mut primary);
    primary.handle_timeout(Millis(35_001));
    let dropped = |primary: &mut Primary| -> Vec<ReplicaId> {
        let actions = drain(primary).into_iter();
        let dropped = actions.filter_map(|action| match action {
            Action::Disconnect { id, .. } => Some(id),
            _ => None,
        });
        dropped.collect()
    };
    assert_eq!(dropped(&mut primary), [ReplicaId(1)]);
    // The remaining replica blocks no other, so it gets the full timeout.
    primary.handle_timeout(Millis(80_000));
    assert_eq!(dropped(&mut primary), []);
    primary.handle_timeout(Millis(80_001));
    assert_eq!(dropped(&mut primary), [ReplicaId(2)]);
}

#[test]
fn requests_acknowledgements_once_per_poll() {
    let mut primary = primary();
    primary.request_acks();
    assert_eq!(drain(&mut primary), []);
    join(&mut primary, 0, 1, 0);
    drain(&mut primary);
    for _ in 0..3 {
        primary.request_acks();
    }
    assert_eq!(drain(&mut primary), [Action::AppendGetAck]);
    primary.request_acks();
    assert_eq!(drain(&mut primary), [Action::AppendGetAck]);
}

fn scan_of(actions: &[Action]) -> (SnapshotScanId, usize) {
    let scans: Vec<_> = actions
        .iter()
        .filter_map(|action| match action {
            Action::StartSnapshot { scan, replicas, .. } => Some((*scan, replicas.len())),
            _ => None,
        })
        .collect();
    assert_eq!(scans.len(), 1, "{actions:?}");
    scans[0]
}

#[test]
fn replicas_share_a_snapshot_and_late_ones_wait_for_the_next() {
    let mut primary = primary();
    wait(&mut primary, 0, 1);
    wait(&mut primary, 4000, 2);
    primary.handle_timeout(Millis(5000));
    let (scan, replicas) = scan_of(&drain(&mut primary));
    assert_eq!(replicas, 2);
    wait(&mut primary, 5001, 3);
    primary.handle_snapshot_started(Millis(5001), scan, Ok(Offset(7)), id(b'e'));
    primary.handle_timeout(Millis(20_000));
    let actions = drain(&mut primary);
    assert!(
        !actions.iter().any(|action| matches!(action, Action::StartSnapshot { .. })),
        "{actions:?}"
    );
    primary.handle_snapshot_sent(Millis(20_000), ReplicaId(1));
    primary.handle_closed(Millis(20_000), ReplicaId(2));
    assert_eq!(drain(&mut primary), [Action::CancelSnapshot(scan)]);
    primary.handle_timeout(Millis(20_000));
    assert_eq!(scan_of(&drain(&mut primary)).1, 1);
}

#[test]
fn snapshot_serves_replicas_of_one_dialect() {
    let settings = PrimarySettings { diskless_delay: Millis(9), ..PrimarySettings::default() };
    let mut primary = Primary::new(settings, History::new(id(b'a')));
    let node = "b".repeat(40);
    let reported: [&[&[u8]]; 6] = [
        &[b"capa", b"eof", b"version", b"9.1.2", b"listening-port", b"7"],
        &[b"capa", b"eof", b"version", b"8.1.0", b"listening-port", b"7"],
        &[b"capa", b"eof"],
        &[b"capa", b"eof", b"version", b"10.0.0", b"listening-port", b"7"],
        // A Redoubt replica, which reads both dialects.
        &[
            b"capa",
            b"eof",
            b"version",
            b"9.0.0",
            b"redoubt-node-id",
            node.as_bytes(),
            b"listening-port",
            b"7",
        ],
        &[b"version", b"new"],
    ];
    for (number, args) in (1..).zip(reported) {
        let answer = primary.handle_replconf(Millis(0), ReplicaId(number), "10.0.0.1", args, END);
        let is_refused = matches!(answer, ReplconfReply::Error(_));
        assert_eq!(is_refused, number == 6, "{answer:?}");
        if number < 6 {
            wait(&mut primary, number, number);
        }
    }
    drain(&mut primary);
    let mut scans = Vec::new();
    for now in [Millis(10), Millis(20)] {
        primary.handle_timeout(now);
        for action in drain(&mut primary) {
            if let Action::StartSnapshot { scan, replicas, kind, .. } = action {
                primary.handle_snapshot_started(now, scan, Ok(Offset(7)), id(b'e'));
                for replica in &replicas {
                    primary.handle_snapshot_sent(now, *replica);
                }
                scans.push((
                    kind.dialect,
                    replicas.iter().map(|replica| replica.0).collect::<Vec<_>>(),
                ));
            }
        }
    }
    assert_eq!(scans, [(Dialect::Valkey, vec![1, 4]), (Dialect::Redis, vec![2, 3, 5])]);
}

#[test]
fn enough_waiting_replicas_shorten_the_delay() {
    let settings = PrimarySettings { diskless_max_replicas: 2, ..PrimarySettings::default() };
    let mut primary = Primary::new(settings, History::new(id(b'a')));
    wait(&mut primary, 0, 1);
    drain(&mut primary);
    wait(&mut primary, 1, 2);
    assert_eq!(scan_of(&drain(&mut primary)).1, 2);
}

#[test]
fn rejected_snapshot_is_retried_and_failed_scan_drops_its_replicas() {
    let settings = PrimarySettings { diskless_delay: Millis(0), ..PrimarySettings::default() };
    let mut primary = Primary::new(settings, History::new(id(b'a')));
    wait(&mut primary, 0, 1);
    let (scan, _) = scan_of(&drain(&mut primary));
    primary.handle_snapshot_started(
        Millis(0),
        scan,
        Err("too many snapshot scans".into()),
        id(b'e'),
    );
    primary.handle_timeout(Millis(999));
    assert_eq!(drain(&mut primary), []);
    primary.handle_timeout(Millis(1000));
    let (again, replicas) = scan_of(&drain(&mut primary));
    assert_eq!(replicas, 1);
    assert_ne!(again, scan);
    primary.handle_snapshot_started(Millis(1000), again, Ok(Offset(7)), id(b'e'));
    drain(&mut primary);
    primary.handle_snapshot_failed(Millis(1100), again, "disk full");
    let actions = drain(&mut primary);
    assert!(matches!(actions[0], Action::Disconnect { id: ReplicaId(1), .. }), "{actions:?}");
    assert_eq!(primary.replica_count(), 0);
}

/// The replica's ACK may arrive before the sender thread reports that the transfer is complete.
#[test]
fn ack_counts_before_the_transfer_is_reported_complete() {
    for (reported, streams) in [("7", true), ("6", false), ("8", false)] {
        let settings = PrimarySettings { diskless_delay: Millis(0), ..PrimarySettings::default() };
        let mut primary = Primary::new(settings, History::new(id(b'a')));
        wait(&mut primary, 0, 1);
        primary.handle_timeout(Millis(0));
        let (scan, _) = scan_of(&drain(&mut primary));
        primary.handle_snapshot_started(Millis(0), scan, Ok(Offset(7)), id(b'e'));
        ack(&mut primary, 1, 1, reported);
        let begins = |actions: &[Action]| {
            let start = Action::StartStream { id: ReplicaId(1), from: Offset(7) };
            actions.contains(&start)
        };
        assert!(!begins(&drain(&mut primary)), "{reported}: another thread writes to the socket");
        primary.handle_snapshot_sent(Millis(2), ReplicaId(1));
        assert_eq!(begins(&drain(&mut primary)), streams, "{reported}");
        ack(&mut primary, 3, 1, "7");
        assert_eq!(begins(&drain(&mut primary)), !streams, "{reported}: once");
        assert_eq!(primary.acked(1), Some(Offset(7)));
    }
}

#[test]
fn sync_replica_gets_no_fullresync_line_and_no_timeout() {
    let settings = PrimarySettings { diskless: false, ..PrimarySettings::default() };
    let mut primary = Primary::new(settings, History::new(id(b'a')));
    primary.handle_sync(Millis(0), ReplicaId(1), "10.0.0.1");
    let (scan, _) = scan_of(&drain(&mut primary));
    primary.handle_snapshot_started(Millis(0), scan, Ok(Offset(7)), id(b'e'));
    assert_eq!(drain(&mut primary), []);
    primary.handle_snapshot_length(Millis(0), scan, 5);
    assert_eq!(drain(&mut primary)[0], Action::Send(ReplicaId(1), b"$5\r\n".to_vec()));
    primary.handle_snapshot_sent(Millis(0), ReplicaId(1));
    drain(&mut primary);
    primary.handle_timeout(Millis(1_000_000));
    assert_eq!(primary.replica_count(), 1);
}

#[test]
fn rdb_only_client_is_closed_after_its_snapshot() {
    let settings = PrimarySettings { diskless_delay: Millis(0), ..PrimarySettings::default() };
    let mut primary = Primary::new(settings, History::new(id(b'a')));
    let now = Millis(0);
    let number = ReplicaId(1);
    primary.handle_replconf(now, number, "10.0.0.1", &[b"rdb-only", b"1"], END);
    wait(&mut primary, 0, 1);
    let (scan, _) = scan_of(&drain(&mut primary));
    primary.handle_snapshot_started(now, scan, Ok(Offset(7)), id(b'e'));
    drain(&mut primary);
    primary.handle_snapshot_sent(now, number);
    let actions = drain(&mut primary);
    assert!(matches!(actions[0], Action::Disconnect { flush: true, .. }), "{actions:?}");
}
