//! Replays a dual-channel full sync against both state machines. It was recorded between two Valkey 9.1.0 servers with
//! `dual-channel-replication-enabled yes`.

#![allow(clippy::unwrap_used, reason = "tests")]

use base::{HostPort, Millis, Offset, RunId};
use psync::primary::{self, Channel, PrimarySettings, PsyncOutcome, ReplconfReply, ReplicaId};
use psync::replica::{Action, LinkState, ReplicaSettings, Resume};
use psync::{History, Primary, Replica, Window};

const REPLID: &str = "ad979746968672255375730061a833ca6bc0bf79";
const MARK: &str = "67a3145b6d9458c580b38fa32467cbf47340e898";
const OLD: &str = "bc0929f24d4442507369d4a087127f046fabf5e6";
const SNAPSHOT: &str = "REDIS0011 and so on";
const PING: &str = "*1\r\n$4\r\nping\r\n";
const MAIN: ReplicaId = ReplicaId(3);
const SIDE: ReplicaId = ReplicaId(5);

fn id(text: &str) -> RunId {
    RunId::parse(text.as_bytes()).unwrap()
}

/// Decodes the sent bytes into requests, each with its arguments separated by spaces.
fn requests(sent: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(sent);
    let mut lines = text.split("\r\n");
    let mut requests = Vec::new();
    while let Some(count) = lines.next().and_then(|line| line.strip_prefix('*')) {
        let args = (0..count.parse().unwrap()).map(|_| lines.nth(1).unwrap());
        requests.push(args.collect::<Vec<_>>().join(" "));
    }
    requests
}

/// A replica under test, with dual-channel replication enabled.
struct TestReplica(Replica);

#[derive(Debug, Default)]
struct Output {
    main: Vec<u8>,
    side: Vec<u8>,
    stream: Vec<u8>,
    others: Vec<Action>,
}

impl TestReplica {
    fn new(password: Option<&str>) -> TestReplica {
        let settings = ReplicaSettings {
            listening_port: 27803,
            password: password.map(|text| text.as_bytes().to_vec()),
            dual_channel: true,
            buffer_bytes_max: 100,
            ..ReplicaSettings::default()
        };
        let mut harness = TestReplica(Replica::new(settings));
        let resume = Resume { replid: id(OLD), applied: Offset(0) };
        harness.0.follow(Millis(0), HostPort::new("127.0.0.1", 27802), Some(resume));
        harness.0.handle_connected(Millis(0));
        harness.take_output();
        harness
    }

    fn take_output(&mut self) -> Output {
        let mut output = Output::default();
        while let Some(action) = self.0.poll_action() {
            match action {
                Action::Log(..) => {}
                Action::Send(bytes) => output.main.extend(bytes),
                Action::SendForSnapshot(bytes) => output.side.extend(bytes),
                Action::Stream(bytes) => output.stream.extend(bytes),
                other => output.others.push(other),
            }
        }
        output
    }

    fn main(&mut self, bytes: &str) -> Output {
        self.0.handle_bytes(Millis(10), bytes.as_bytes());
        self.take_output()
    }

    fn side(&mut self, bytes: &str) -> Output {
        self.0.handle_snapshot_bytes(Millis(10), bytes.as_bytes());
        self.take_output()
    }

    /// Runs the sync through the `$ENDOFF` line, and returns the replica's response to it.
    fn run_until_snapshot(&mut self) -> Output {
        self.main("+PONG\r\n");
        let output = self.main("+OK\r\n+OK\r\n+OK\r\n+OK\r\n");
        assert_eq!(requests(&output.main), [format!("PSYNC {OLD} 1")]);
        let output = self.main("+DUALCHANNELSYNC\r\n");
        let target = HostPort::new("127.0.0.1", 27802);
        assert_eq!(output.others, [Action::ConnectForSnapshot(target)]);
        self.0.handle_snapshot_connected(Millis(10));
        let output = self.take_output();
        let said = "REPLCONF capa eof rdb-only 1 rdb-channel 1 listening-port 27803";
        assert_eq!(requests(&output.side), ["AUTH sesame", said]);
        let output = self.side("+OK\r\n+OK\r\n");
        assert_eq!(requests(&output.side), ["SYNC"]);
        assert_eq!(self.0.facts(Millis(10)).state, LinkState::Handshake);
        self.side(&format!("\n\n$ENDOFF:70 {REPLID} -1 5\r\n"))
    }
}

#[test]
fn replica_buffers_the_stream_during_the_snapshot_transfer() {
    let mut harness = TestReplica::new(Some("sesame"));
    let output = harness.run_until_snapshot();
    assert_eq!(requests(&output.main), ["REPLCONF set-rdb-client-id 5"]);
    let output = harness.main("+OK\r\n");
    assert_eq!(requests(&output.main), [format!("PSYNC {REPLID} 71")]);
    harness.main(&format!("+CONTINUE {REPLID}\r\n{PING}"));
    let output = harness.side(&format!("$EOF:{MARK}\r\n{SNAPSHOT}{MARK}"));
    let start = Action::StartSnapshot { replid: id(REPLID), offset: Offset(70), length: None };
    let bytes = Action::SnapshotBytes(SNAPSHOT.as_bytes().to_vec());
    assert_eq!(output.others, [start, bytes, Action::EndSnapshot]);
    for _ in 0..7 {
        assert!(harness.0.wants_bytes());
        assert!(harness.main(PING).stream.is_empty(), "kept until the snapshot is loaded");
    }
    assert!(!harness.0.wants_bytes(), "112 of 100 bytes");
    harness.0.handle_loaded(Millis(20), Ok(()));
    let output = harness.take_output();
    assert_eq!(requests(&output.main), ["REPLCONF ACK 70"]);
    assert_eq!(output.others, [Action::DisconnectForSnapshot]);
    assert!(harness.0.is_link_up() && harness.0.has_pending());
    let mut stream = harness.main(PING).stream;
    assert!(stream.is_empty(), "nothing overtakes what was kept");
    while harness.0.apply_pending(Millis(20)) {
        stream.extend(harness.take_output().stream);
    }
    assert_eq!(stream, PING.repeat(9).as_bytes());
    assert_eq!(harness.main(PING).stream, PING.as_bytes());
}

#[test]
fn snapshot_may_be_loaded_before_the_stream_starts() {
    let mut harness = TestReplica::new(Some("sesame"));
    harness.run_until_snapshot();
    harness.side(&format!("$EOF:{MARK}\r\n{SNAPSHOT}{MARK}"));
    harness.0.handle_loaded(Millis(20), Ok(()));
    // The primary closes the snapshot channel.
    harness.0.handle_snapshot_closed(Millis(20), "closed");
    assert!(!harness.0.is_link_up());
    harness.main("+OK\r\n");
    let output = harness.main(&format!("+CONTINUE {REPLID}\r\n"));
    assert_eq!(requests(&output.main), ["REPLCONF ACK 70"]);
    assert!(harness.0.is_link_up());
    assert_eq!(harness.main(PING).stream, PING.as_bytes());
}

#[test]
fn losing_either_connection_aborts_the_sync_and_retains_the_old_data() {
    type End = fn(&mut Replica);
    let ends: [End; 4] = [
        |replica| replica.handle_closed(Millis(30), "closed"),
        |replica| replica.handle_snapshot_closed(Millis(30), "closed"),
        |replica| replica.handle_bytes(Millis(30), b"-ERR Unrecognized RDB client id 5\r\n"),
        |replica| replica.handle_timeout(Millis(60_010)),
    ];
    for end in ends {
        let mut harness = TestReplica::new(Some("sesame"));
        harness.run_until_snapshot();
        harness.side(&format!("$EOF:{MARK}\r\n{SNAPSHOT}"));
        end(&mut harness.0);
        let output = harness.take_output();
        assert_eq!(output.others[..2], [Action::DisconnectForSnapshot, Action::AbortSnapshot]);
        harness.0.handle_timeout(Millis(70_000));
        harness.0.handle_connected(Millis(70_000));
        harness.main("+PONG\r\n");
        let output = harness.main("+OK\r\n+OK\r\n+OK\r\n+OK\r\n");
        assert_eq!(
            requests(&output.main),
            [format!("PSYNC {OLD} 1")],
            "the old history is retained"
        );
    }
}

/// A primary under test, which serves a Valkey 9.1 replica.
struct TestPrimary(Primary);

impl TestPrimary {
    fn new() -> TestPrimary {
        let settings = PrimarySettings {
            diskless_delay: Millis(0),
            dual_channel: true,
            ..PrimarySettings::default()
        };
        TestPrimary(Primary::new(settings, History::new(id(REPLID))))
    }

    fn replconf(&mut self, connection: ReplicaId, args: &str) -> ReplconfReply {
        let args: Vec<&[u8]> = args.split(' ').map(str::as_bytes).collect();
        self.0.handle_replconf(Millis(0), connection, "127.0.0.1", &args, Offset(500))
    }

    fn psync(&mut self, replid: &str, next: &str) -> PsyncOutcome {
        let args = [replid.as_bytes(), next.as_bytes()];
        // The backlog no longer contains the snapshot point.
        let window = Some(Window { first: Offset(300), end: Offset(500) });
        self.0.handle_psync(Millis(0), MAIN, "127.0.0.1", &args, window)
    }

    /// Returns the bytes sent on each connection, and the other actions.
    fn take_output(&mut self) -> (String, String, Vec<primary::Action>) {
        let mut main = Vec::new();
        let mut side = Vec::new();
        let mut others = Vec::new();
        while let Some(action) = self.0.poll_action() {
            match action {
                primary::Action::Log(..) | primary::Action::RetainBacklog(_) => {}
                primary::Action::Send(MAIN, bytes) => main.extend(bytes),
                primary::Action::Send(_, bytes) => side.extend(bytes),
                other => others.push(other),
            }
        }
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (text(main), text(side), others)
    }

    /// Runs the sync until the snapshot transfer has started.
    fn run_until_snapshot(&mut self) -> primary::SnapshotScanId {
        self.replconf(MAIN, "listening-port 27803");
        self.replconf(MAIN, "capa eof capa psync2 capa dual-channel");
        self.replconf(MAIN, "version 9.1.0");
        assert_eq!(self.psync(OLD, "1"), PsyncOutcome::Accepted);
        assert_eq!(self.take_output(), ("+DUALCHANNELSYNC\r\n".to_owned(), String::new(), vec![]));
        assert_eq!(self.0.replica_count(), 0);
        let ok = ReplconfReply::Status("OK".to_owned());
        let said = "capa eof rdb-only 1 rdb-channel 1 listening-port 27803";
        assert_eq!(self.replconf(SIDE, said), ok);
        assert_eq!(self.0.handle_sync(Millis(0), SIDE, "127.0.0.1"), PsyncOutcome::Accepted);
        let (.., others) = self.take_output();
        let [primary::Action::StartSnapshot { scan, kind, .. }] = others[..] else {
            panic!("{others:?}")
        };
        assert_eq!(kind.dialect, primary::Dialect::Valkey, "as reported on the main channel");
        self.0.handle_snapshot_started(Millis(0), scan, Ok(Offset(70)), id(MARK));
        let (_, side, _) = self.take_output();
        assert_eq!(side, format!("$ENDOFF:70 {REPLID} 0 5\r\n$EOF:{MARK}\r\n"));
        assert_eq!(self.0.awaited_count(), 1);
        scan
    }

    fn channels(&self) -> Vec<(Channel, &'static str)> {
        let rows = self.0.rows(Millis(0));
        rows.into_iter().map(|row| (row.channel, row.state.as_str())).collect()
    }
}

#[test]
fn primary_sends_stream_and_snapshot_concurrently() {
    let mut harness = TestPrimary::new();
    let scan = harness.run_until_snapshot();
    let ok = ReplconfReply::Status("OK".to_owned());
    assert_eq!(harness.replconf(MAIN, "set-rdb-client-id 5"), ok);
    assert_eq!(harness.psync(REPLID, "71"), PsyncOutcome::Accepted);
    let (main, _, others) = harness.take_output();
    assert_eq!(main, format!("+CONTINUE {REPLID}\r\n"));
    let start = primary::Action::StartStream { id: MAIN, from: Offset(70) };
    assert_eq!(others, [start, primary::Action::ForgetStream(SIDE)]);
    let both = [(Channel::Snapshot, "wait_bgsave"), (Channel::Main, "bg_transfer")];
    assert_eq!((harness.channels(), harness.0.awaited_count()), (both.to_vec(), 0));
    assert_eq!(harness.0.acked(1), None, "the replica has acknowledged nothing yet");
    harness.0.handle_snapshot_sent(Millis(0), SIDE);
    let (.., others) = harness.take_output();
    assert!(matches!(others[0], primary::Action::Disconnect { id: SIDE, flush: true, .. }));
    assert_eq!(others[1], primary::Action::CancelSnapshot(scan));
    harness.replconf(MAIN, "ACK 84");
    assert_eq!(harness.channels(), [(Channel::Only, "online")]);
    assert_eq!(harness.0.acked(1), Some(Offset(84)));
    let counts = harness.0.counts();
    assert_eq!((counts.full, counts.partial_ok, counts.partial_err), (1, 1, 1));
}

#[test]
fn primary_waits_60_seconds_for_the_main_channel() {
    let mut harness = TestPrimary::new();
    harness.run_until_snapshot();
    harness.0.handle_snapshot_sent(Millis(0), SIDE);
    assert_eq!(
        (harness.take_output().2.len(), harness.0.awaited_count()),
        (1, 1),
        "the scan has ended"
    );
    harness.0.handle_timeout(Millis(59_999));
    assert_eq!(harness.0.awaited_count(), 1);
    harness.0.handle_timeout(Millis(60_000));
    assert_eq!(harness.0.awaited_count(), 0);
    let refused = ReplconfReply::Error("ERR Unrecognized RDB client id 5".to_owned());
    assert_eq!(harness.replconf(MAIN, "set-rdb-client-id 5"), refused);
}

#[test]
fn snapshot_is_cancelled_when_the_main_channel_closes() {
    let mut harness = TestPrimary::new();
    let scan = harness.run_until_snapshot();
    harness.replconf(MAIN, "set-rdb-client-id 5");
    harness.psync(REPLID, "71");
    harness.take_output();
    harness.0.handle_closed(Millis(0), MAIN);
    let (.., others) = harness.take_output();
    assert!(matches!(others[0], primary::Action::Disconnect { id: SIDE, flush: false, .. }));
    assert_eq!(others[1], primary::Action::CancelSnapshot(scan));
}

#[test]
fn single_connection_is_used_if_dual_channel_is_disabled() {
    let mut harness = TestPrimary::new();
    let settings = PrimarySettings { diskless_delay: Millis(0), ..PrimarySettings::default() };
    harness.0.set_settings(settings);
    harness.replconf(MAIN, "capa eof capa psync2 capa dual-channel");
    harness.psync(OLD, "1");
    assert!(matches!(harness.take_output().2[..], [primary::Action::StartSnapshot { .. }]));
}
