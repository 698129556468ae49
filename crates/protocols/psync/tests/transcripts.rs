//! Replays traffic between a Redis 7.0.15 primary and replica, recorded through a proxy, against both state machines.
//! Given the same input, each must produce the same output as Redis.
//!
//! Recorded with `requirepass pw`, `masterauth pw` and `replica-announce-ip 127.0.0.1`. The recorded snapshots are
//! truncated.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use base::{HostPort, Millis, Offset, RunId};
use psync::primary::{self, Format, PrimarySettings, PsyncOutcome, ReplconfReply, ReplicaId};
use psync::replica::{self, ReplicaSettings, Requester, Resume};
use psync::{History, Identity, Primary, Replica, Window};

const REPLID: &str = "303116aaf3896f301d6bce498ae4738b313ab785";
const MARK: &str = "820df26f6dc61e4c3442b6ac9da319ecc3805ff7";
const PING: &str = "*1\r\n$4\r\nPING\r\n";
const AUTH: &str = "*2\r\n$4\r\nAUTH\r\n$2\r\npw\r\n";
const INTRODUCTION: &str = "*3\r\n$8\r\nREPLCONF\r\n$14\r\nlistening-port\r\n$5\r\n21003\r\n\
    *3\r\n$8\r\nREPLCONF\r\n$10\r\nip-address\r\n$9\r\n127.0.0.1\r\n\
    *5\r\n$8\r\nREPLCONF\r\n$4\r\ncapa\r\n$3\r\neof\r\n$4\r\ncapa\r\n$6\r\npsync2\r\n\
    *3\r\n$8\r\nREPLCONF\r\n$7\r\nversion\r\n$5\r\n9.0.0\r\n";
/// The last line is the reply to `version`, which a Redis replica does not send.
const ACCEPTED: &str = "+OK\r\n+OK\r\n+OK\r\n-ERR Unrecognized REPLCONF option: version\r\n";
const PSYNC_ANY: &str = "*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n";
const NO_AUTH: &str = "-NOAUTH Authentication required.\r\n";

fn id(text: &str) -> RunId {
    RunId::parse(text.as_bytes()).unwrap()
}

fn ack(offset: u64) -> String {
    let digits = offset.to_string();
    format!("*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n${}\r\n{digits}\r\n", digits.len())
}

fn settings() -> ReplicaSettings {
    ReplicaSettings {
        listening_port: 21003,
        announce_ip: Some("127.0.0.1".into()),
        password: Some(b"pw".to_vec()),
        ..ReplicaSettings::default()
    }
}

/// A replica under test and its clock.
struct TestReplica {
    machine: Replica,
    now: Millis,
}

#[derive(Debug, Default, PartialEq)]
struct Output {
    sent: String,
    snapshot: Vec<u8>,
    stream: Vec<u8>,
    others: Vec<replica::Action>,
    log: Vec<String>,
}

impl TestReplica {
    fn following(settings: ReplicaSettings, resume: Option<Resume>) -> TestReplica {
        let mut machine = Replica::new(settings);
        machine.follow(Millis(0), HostPort::new("127.0.0.1", 21002), resume);
        let mut harness = TestReplica { machine, now: Millis(0) };
        let connect = replica::Action::Connect(HostPort::new("127.0.0.1", 21002));
        assert_eq!(harness.take_output().others, [connect]);
        harness.machine.handle_connected(harness.now);
        harness
    }

    fn take_output(&mut self) -> Output {
        let mut output = Output::default();
        while let Some(action) = self.machine.poll_action() {
            match action {
                replica::Action::Log(_, text) => output.log.push(text),
                replica::Action::Send(bytes) => {
                    output.sent.push_str(std::str::from_utf8(&bytes).unwrap());
                }
                replica::Action::SnapshotBytes(bytes) => output.snapshot.extend(bytes),
                replica::Action::Stream(bytes) => output.stream.extend(bytes),
                other => output.others.push(other),
            }
        }
        output
    }

    fn receive(&mut self, bytes: &str) -> Output {
        self.machine.handle_bytes(self.now, bytes.as_bytes());
        self.take_output()
    }

    fn introduce(&mut self) {
        assert_eq!(self.take_output().sent, PING);
        assert_eq!(self.receive(NO_AUTH).sent, format!("{AUTH}{INTRODUCTION}"));
        assert_eq!(self.receive("+OK\r\n").sent, "");
    }
}

#[test]
fn full_sync_with_eof_marker() {
    let mut harness = TestReplica::following(settings(), None);
    harness.introduce();
    let output = harness.receive(ACCEPTED);
    assert_eq!(output.sent, PSYNC_ANY);
    assert_eq!(output.log, ["Requesting a full sync: there is no replication history to resume"]);
    for _ in 0..5 {
        assert_eq!(harness.receive("\n"), Output::default());
    }
    let output =
        harness.receive(&format!("\n+FULLRESYNC {REPLID} 42\r\n$EOF:{MARK}\r\nREDIS0010{MARK}"));
    assert_eq!(output.snapshot, b"REDIS0010");
    let start =
        replica::Action::StartSnapshot { replid: id(REPLID), offset: Offset(42), length: None };
    assert_eq!(output.others, [start, replica::Action::EndSnapshot]);
    assert_eq!(output.log[0], format!("Full resync from master: {REPLID}:42"));
    assert_eq!(output.log[1], "Full sync: receiving a diskless snapshot of unknown size");
    assert!(!harness.machine.wants_bytes());
    harness.machine.handle_loaded(harness.now, Ok(()));
    assert_eq!(harness.take_output().sent, ack(42));
    // Redis may ignore the first ACKs, so a limited number are sent at a short interval.
    let mut times = Vec::new();
    while let Some(at) = harness.machine.poll_timeout().filter(|at| *at < Millis(3500)) {
        times.push(at.0);
        harness.now = at;
        harness.machine.handle_timeout(at);
        assert_eq!(harness.take_output().sent, ack(42));
    }
    let expected: Vec<u64> = (1..=10).map(|n| n * 100).chain([2000, 3000]).collect();
    assert_eq!(times, expected);
    assert_eq!(harness.receive("*1\r\n$4\r\nping\r\n").stream, b"*1\r\n$4\r\nping\r\n");
    harness.machine.applied(Offset(56));
    harness.now = Millis(4000);
    harness.machine.handle_timeout(harness.now);
    assert_eq!(harness.take_output().sent, ack(56));
    // 50 bytes of writes, then GETACK. Redis does not count the 37 bytes of GETACK in its ACK.
    let writes = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nset\r\n$1\r\nb\r\n$1\r\n2\r\n";
    harness.receive(writes);
    harness.receive("*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n");
    harness.machine.applied(Offset(106));
    harness.machine.handle_getack(harness.now);
    assert_eq!(harness.take_output().sent, ack(106));
    // The applied offset cannot exceed the received offset.
    harness.machine.applied(Offset(9999));
    let facts = harness.machine.facts(Millis(6500));
    assert_eq!((facts.read_offset, facts.applied_offset), (Offset(143), Offset(143)));
    assert_eq!((facts.last_io_seconds_ago, facts.link_down_since_seconds), (2, -1));
    // The link drops. Redis reconnected immediately and requested byte 144.
    harness.machine.handle_closed(harness.now, "reset");
    let output = harness.take_output();
    assert_eq!(output.others.len(), 2);
    assert!(output.log.contains(&"Connection with master lost.".to_owned()));
    harness.machine.handle_connected(harness.now);
    harness.introduce();
    let psync = format!("*3\r\n$5\r\nPSYNC\r\n$40\r\n{REPLID}\r\n$3\r\n144\r\n");
    assert_eq!(harness.receive(ACCEPTED).sent, psync);
    let output = harness.receive(&format!("+CONTINUE {REPLID}\r\n*1\r\n$4\r\nping\r\n"));
    assert_eq!(output.others, [replica::Action::Continue { replid: id(REPLID) }]);
    assert_eq!(output.stream, b"*1\r\n$4\r\nping\r\n");
    assert_eq!(output.log[0], "Successful partial resynchronization; no snapshot is needed");
}

#[test]
fn a_link_that_was_up_is_down_since_it_was_redirected() {
    let mut harness = TestReplica::following(settings(), None);
    let down_for =
        |harness: &TestReplica, at| harness.machine.facts(Millis(at)).link_down_since_seconds;
    harness.introduce();
    harness.receive(ACCEPTED);
    harness.receive(&format!("+FULLRESYNC {REPLID} 0\r\n$1\r\nx"));
    harness.machine.handle_loaded(harness.now, Ok(()));
    assert!(harness.machine.is_link_up());
    // Redis 7.0.15 was redirected from a connected primary to an unreachable address, and to another one 2 s later.
    harness.machine.follow(Millis(1000), HostPort::new("127.0.0.1", 23899), None);
    assert_eq!(down_for(&harness, 1000), 0);
    harness.machine.follow(Millis(3000), HostPort::new("127.0.0.1", 23898), None);
    assert_eq!(down_for(&harness, 3000), 2);
    harness.machine.unfollow();
    harness.machine.follow(Millis(4000), HostPort::new("127.0.0.1", 23898), None);
    assert_eq!(down_for(&harness, 4000), -1);
}

/// Returns an ACK with FACK, in the format of Redis 7.2.
fn ack_with_file(offset: u64, durable: u64) -> String {
    let bulk = |number: u64| format!("${}\r\n{number}\r\n", number.to_string().len());
    let offset = bulk(offset);
    let durable = bulk(durable);
    format!("*5\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n{offset}$4\r\nFACK\r\n{durable}")
}

#[test]
fn acks_report_the_durable_offset_if_aof_is_enabled() {
    let resume = Some(Resume { replid: id(REPLID), applied: Offset(143) });
    let mut harness = TestReplica::following(settings(), resume);
    harness.introduce();
    harness.receive(ACCEPTED);
    harness.receive(&format!("+CONTINUE {REPLID}\r\n"));
    harness.machine.handle_getack(harness.now);
    assert_eq!(harness.take_output().sent, ack(143));
    // The requested offset is reported once, as soon as it is durable.
    for (durable, sent) in [(100, None), (142, None), (143, Some(143)), (150, None)] {
        harness.machine.handle_durable(harness.now, Some(Offset(durable)));
        let expected = sent.map_or_else(String::new, |sent| ack_with_file(143, sent));
        assert_eq!(harness.take_output().sent, expected, "{durable}");
    }
    harness.machine.handle_durable(harness.now, Some(Offset(120)));
    harness.machine.handle_getack(harness.now);
    assert_eq!(harness.take_output().sent, ack_with_file(143, 120));
    assert_eq!(harness.machine.pending_durable_ack(), Some(Offset(143)));
    // A full sync starts a history that is not in the file yet.
    harness.machine.handle_closed(harness.now, "reset");
    harness.machine.handle_connected(harness.now);
    harness.take_output();
    harness.receive(NO_AUTH);
    harness.receive(&format!("+OK\r\n{ACCEPTED}"));
    harness.receive(&format!("+FULLRESYNC {MARK} 42\r\n$9\r\nREDIS0010"));
    harness.take_output();
    harness.machine.handle_loaded(harness.now, Ok(()));
    assert_eq!(harness.take_output().sent, ack(42));
    assert_eq!(harness.machine.pending_durable_ack(), None);
}

#[test]
fn full_sync_with_length_prefix() {
    let own = "234fcc6d01910f8b02714381b37e59a8898b6fa9";
    let resume = Some(Resume { replid: id(own), applied: Offset(248) });
    let mut harness = TestReplica::following(settings(), resume);
    harness.introduce();
    let output = harness.receive(ACCEPTED);
    assert_eq!(output.sent, format!("*3\r\n$5\r\nPSYNC\r\n$40\r\n{own}\r\n$3\r\n249\r\n"));
    assert_eq!(output.log, [format!("Requesting a partial resync from {own}:249")]);
    harness.receive(&format!("+FULLRESYNC {REPLID} 171\r\n"));
    let output = harness.receive("\n$9\r\nREDIS0010*1\r\n");
    assert_eq!(output.snapshot, b"REDIS0010");
    assert_eq!(output.log[0], "Full sync: receiving a snapshot of 9 bytes");
    assert!(output.stream.is_empty());
    harness.now = Millis(1000);
    harness.machine.handle_timeout(harness.now);
    assert_eq!(harness.take_output().sent, "\n");
    harness.machine.handle_loaded(harness.now, Ok(()));
    let output = harness.take_output();
    assert_eq!((output.sent, output.stream), (ack(171), b"*1\r\n".to_vec()));
}

#[test]
fn interrupted_transfer_retains_the_old_history() {
    let own = "234fcc6d01910f8b02714381b37e59a8898b6fa9";
    let resume = Some(Resume { replid: id(own), applied: Offset(248) });
    for loaded in [false, true] {
        let mut harness = TestReplica::following(settings(), resume);
        harness.introduce();
        harness.receive(ACCEPTED);
        harness.receive(&format!("+FULLRESYNC {REPLID} 171\r\n$9\r\nREDIS00"));
        if loaded {
            harness.receive("10");
            harness.machine.handle_loaded(harness.now, Err("bad checksum".into()));
        } else {
            harness.machine.handle_closed(harness.now, "reset");
        }
        let others = harness.take_output().others;
        assert_eq!(others[0], replica::Action::AbortSnapshot);
        assert!(matches!(others[1..], [replica::Action::Disconnect { .. }]));
        assert_eq!(harness.machine.poll_timeout(), Some(Millis(1000)));
        harness.now = Millis(1000);
        harness.machine.handle_timeout(harness.now);
        harness.take_output();
        harness.machine.handle_connected(harness.now);
        harness.introduce();
        let psync = format!("*3\r\n$5\r\nPSYNC\r\n$40\r\n{own}\r\n$3\r\n249\r\n");
        assert_eq!(harness.receive(ACCEPTED).sent, psync);
    }
}

/// Reconnects the replica when its timer expires and runs the handshake until PSYNC is sent. Returns the time.
fn next_attempt(harness: &mut TestReplica) -> u64 {
    let at = harness.machine.poll_timeout().unwrap();
    harness.now = at;
    harness.machine.handle_timeout(at);
    harness.take_output();
    harness.machine.handle_connected(at);
    harness.introduce();
    harness.receive(ACCEPTED);
    at.0
}

#[test]
fn failed_full_syncs_back_off_exponentially() {
    type End = fn(&mut TestReplica);
    let ends: [(&str, End); 4] = [
        ("a command that cannot be applied", |harness| {
            harness.receive("REDIS0010");
            harness.machine.handle_loaded(harness.now, Ok(()));
            harness.machine.handle_apply_failed(harness.now, "unknown command\r\n'MYINCR'");
        }),
        ("a snapshot that cannot be loaded", |harness| {
            harness.receive("REDIS0010");
            harness.machine.handle_loaded(harness.now, Err("a wrong checksum".into()));
        }),
        ("a loader that gives up before the end", |harness| {
            harness.receive("REDIS");
            harness.machine.handle_loaded(harness.now, Err("an unknown type".into()));
        }),
        ("a primary that breaks off", |harness| {
            harness.receive("REDIS");
            harness.machine.handle_closed(harness.now, "reset");
        }),
    ];
    for (name, end) in ends {
        let mut harness = TestReplica::following(settings(), None);
        harness.introduce();
        harness.receive(ACCEPTED);
        let mut times = Vec::new();
        let mut before = 0;
        for _ in 0..9 {
            harness.receive(&format!("+FULLRESYNC {REPLID} 42\r\n$9\r\n"));
            end(&mut harness);
            let facts = harness.machine.facts(harness.now);
            assert!(facts.last_fault.is_some_and(|fault| !fault.contains('\n')), "{name}");
            let at = next_attempt(&mut harness);
            times.push(at - before);
            before = at;
        }
        let expected = [1, 2, 4, 8, 16, 32, 60, 60, 60].map(|seconds| seconds * 1000);
        assert_eq!(times, expected, "{name}");
        // A stable link resets the backoff.
        harness.receive(&format!("+FULLRESYNC {REPLID} 42\r\n$9\r\nREDIS0010"));
        harness.machine.handle_loaded(harness.now, Ok(()));
        assert_eq!(harness.machine.facts(harness.now).last_fault, None);
        harness.now = harness.now + Millis(60_000);
        harness.machine.handle_closed(harness.now, "reset");
        let connect = replica::Action::Connect(HostPort::new("127.0.0.1", 21002));
        assert_eq!(harness.take_output().others.last(), Some(&connect), "{name}");
    }
}

#[test]
fn a_full_sync_of_another_history_does_not_count_as_repeated() {
    for (second, expected) in [(REPLID.to_owned(), 2), ("1".repeat(40), 1)] {
        let mut harness = TestReplica::following(settings(), None);
        harness.introduce();
        harness.receive(ACCEPTED);
        harness.receive(&format!("+FULLRESYNC {REPLID} 42\r\n$9\r\nREDIS0010"));
        harness.machine.handle_loaded(harness.now, Ok(()));
        harness.machine.handle_closed(harness.now, "reset");
        harness.take_output();
        harness.machine.handle_connected(harness.now);
        harness.introduce();
        harness.receive(ACCEPTED);
        harness.receive(&format!("+FULLRESYNC {second} 42\r\n"));
        assert_eq!(harness.machine.recent_full_syncs(harness.now), expected);
    }
}

#[test]
fn primary_requests_the_promotion_of_its_replica() {
    use psync::failover::PromotionStatus;
    let resume = Resume { replid: id(REPLID), applied: Offset(143) };
    let psync = format!("*4\r\n$5\r\nPSYNC\r\n$40\r\n{REPLID}\r\n$3\r\n144\r\n$8\r\nFAILOVER\r\n");
    let new = "1".repeat(40);
    let no_master = "-ERR PSYNC FAILOVER can't be sent to a master.\r\n".to_owned();
    // (first reply, second reply) -> expected status
    for (first, second, expected) in [
        (format!("+CONTINUE {new}\r\n"), String::new(), PromotionStatus::Accepted),
        (format!("+FULLRESYNC {new} 1\r\n"), String::new(), PromotionStatus::Accepted),
        ("-ERR unknown command\r\n".to_owned(), String::new(), PromotionStatus::Refused),
        (no_master.clone(), String::new(), PromotionStatus::Refused),
        // The first reply is lost.
        (String::new(), no_master, PromotionStatus::Accepted),
    ] {
        let mut harness = TestReplica::following(settings(), None);
        harness.machine.start_switchover(harness.now, HostPort::new("127.0.0.1", 21002), resume);
        harness.take_output();
        harness.machine.handle_connected(harness.now);
        harness.introduce();
        let output = harness.receive(ACCEPTED);
        assert_eq!(
            (output.sent, output.others),
            (psync.clone(), vec![switchover_action(PromotionStatus::Requested)])
        );
        let output = if second.is_empty() {
            harness.receive(&first)
        } else {
            harness.machine.handle_closed(harness.now, "reset");
            assert!(
                harness
                    .take_output()
                    .others
                    .contains(&switchover_action(PromotionStatus::Unreachable))
            );
            next_attempt(&mut harness);
            harness.receive(&second)
        };
        assert_eq!(output.others.first(), Some(&switchover_action(expected)), "{first}{second}");
        // The node is now an ordinary replica.
        harness.machine.handle_closed(harness.now, "reset");
        assert!(
            !harness
                .take_output()
                .others
                .iter()
                .any(|o| matches!(o, replica::Action::Switchover(_)))
        );
    }
}

#[test]
fn failover_target_has_a_shorter_timeout_than_a_primary() {
    use psync::failover::{ABSENCE_MAX, PromotionStatus};
    let resume = Resume { replid: id(REPLID), applied: Offset(143) };
    let mut harness = TestReplica::following(settings(), Some(resume));
    assert_eq!(harness.machine.poll_timeout(), Some(settings().timeout));
    harness.machine.start_switchover(harness.now, HostPort::new("127.0.0.1", 21002), resume);
    harness.take_output();
    assert_eq!(harness.machine.poll_timeout(), Some(ABSENCE_MAX));
    harness.machine.handle_timeout(ABSENCE_MAX);
    assert!(
        harness.take_output().others.contains(&switchover_action(PromotionStatus::Unreachable))
    );
}

#[test]
fn promoted_failover_target_starts_a_new_epoch() {
    let settings = ReplicaSettings { identity: Some(identity('a', 5)), ..settings() };
    let mut harness = TestReplica::following(settings, None);
    let resume = Resume { replid: id(REPLID), applied: Offset(143) };
    harness.machine.start_switchover(harness.now, HostPort::new("127.0.0.1", 21002), resume);
    harness.take_output();
    harness.machine.handle_connected(harness.now);
    harness.receive("+PONG\r\n");
    harness.receive(&format!("+OK\r\n{ACCEPTED}+{}\r\n", identity('a', 5).replconf_reply(None)));
    let output = harness.receive(&format!("+CONTINUE {}\r\n", "1".repeat(40)));
    assert!(output.others.contains(&replica::Action::Persist { epoch: 6 }), "{output:?}");
}

fn switchover_action(step: psync::failover::PromotionStatus) -> replica::Action {
    replica::Action::Switchover(step)
}

#[test]
fn errors_to_ping_that_do_not_end_the_attempt() {
    let errors = [
        NO_AUTH,
        "-NOPERM this user has no permissions to run the 'ping' command\r\n",
        "-ERR operation not permitted\r\n",
        "-FAILED A bug was caught in this server\r\n",
    ];
    for error in errors {
        let output = TestReplica::following(settings(), None).receive(error);
        assert!(output.sent.contains("REPLCONF"), "{error}: {output:?}");
    }
}

#[test]
fn unneeded_password_does_not_fail_the_handshake() {
    for error in [
        "-ERR AUTH <password> called without any password configured for the default user. Are you sure your \
         configuration is correct?\r\n",
        "-ERR Client sent AUTH, but no password is set\r\n",
    ] {
        let mut harness = TestReplica::following(settings(), None);
        let output = harness.receive(&format!("+PONG\r\n{error}{ACCEPTED}"));
        assert!(output.sent.ends_with(PSYNC_ANY), "{error}: {output:?}");
    }
}

#[test]
fn replies_that_fail_the_attempt() {
    let before_psync = "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n";
    let rows: &[(&str, &str)] = &[
        (
            "-LOADING Redis is loading\r\n",
            "Replication handshake failed: the primary replied to PING with '-LOADING",
        ),
        ("+PONG\r\n-WRONGPASS invalid\r\n", "Unable to AUTH to MASTER: -WRONGPASS invalid"),
        ("{}-NOMASTERLINK Can't SYNC\r\n", "The primary cannot serve PSYNC yet"),
        ("{}-LOADING Redis is loading\r\n", "The primary cannot serve PSYNC yet"),
        (
            "{}-ERR unknown command\r\n",
            "Replication handshake failed: the primary replied to PSYNC with -ERR unknown",
        ),
        (
            "{}+CONTINUE\r\n",
            "Replication handshake failed: the primary replied to PSYNC with +CONTINUE",
        ),
        ("{}+FULLRESYNC abc 1\r\n", "Invalid replication data from the primary: +FULLRESYNC abc 1"),
        ("{}+FULLRESYNC {id} -1\r\n", "Invalid replication data from the primary: +FULLRESYNC"),
        (
            "{}+FULLRESYNC {id} 9223372036854775808\r\n",
            "Invalid replication data from the primary: +FULLRESYNC",
        ),
        (
            "{}+FULLRESYNC {id} 1\r\n-ERR no memory\r\n",
            "Invalid replication data from the primary: expected a snapshot, but received the error",
        ),
        (
            "{}+FULLRESYNC {id} 1\r\n$x\r\n",
            "Invalid replication data from the primary: expected a snapshot, but received '",
        ),
        (
            "{}+FULLRESYNC {id} 1\r\n$EOF:ab\r\n",
            "Invalid replication data from the primary: expected a snapshot, but received '",
        ),
    ];
    for (answers, expected) in rows {
        let answers = answers.replace("{}", before_psync).replace("{id}", REPLID);
        let mut harness = TestReplica::following(settings(), None);
        let output = harness.receive(&answers);
        assert!(output.log.iter().any(|line| line.starts_with(expected)), "{expected}: {output:?}");
        assert!(matches!(output.others.last(), Some(replica::Action::Disconnect { .. })));
        assert_eq!(harness.machine.poll_timeout(), Some(Millis(1000)));
    }
    let mut harness = TestReplica::following(settings(), None);
    harness.machine.handle_bytes(harness.now, &[b'x'; psync::LINE_BYTES_MAX + 1]);
    assert!(matches!(harness.take_output().others[..], [replica::Action::Disconnect { .. }]));
}

fn identity(group: char, epoch: u64) -> Identity {
    let group = id(&group.to_string().repeat(40));
    Identity { group, node: id(&"9".repeat(40)), epoch }
}

#[test]
fn primary_with_an_older_epoch_does_not_replace_local_data() {
    // (the primary's reply, the replica has data, time since the first attempt) -> refused
    let redoubt = |group: char, epoch: u64| {
        let group = group.to_string().repeat(40);
        let node = "8".repeat(40);
        format!("+OK redoubt-group-id {group} redoubt-node-id {node} redoubt-epoch {epoch}\r\n")
    };
    let redis_reply = "-ERR Unrecognized REPLCONF option: redoubt-group-id\r\n".to_owned();
    let rows = [
        (redoubt('a', 4), true, 0, true),
        (redoubt('a', 4), false, 0, false),
        (redoubt('a', 4), true, 9_999, true),
        // The REPLICAOF is still in effect, so it is treated as intentional.
        (redoubt('a', 4), true, 10_000, false),
        (redoubt('a', 5), true, 0, false),
        (redoubt('b', 4), true, 0, false),
        (redis_reply, true, 0, false),
    ];
    for (reply, holds_data, since, refused) in rows {
        let settings = ReplicaSettings { identity: Some(identity('a', 5)), ..settings() };
        let mut harness = TestReplica::following(settings, None);
        harness.machine.set_holds_data(holds_data);
        let mut attempt = |now| {
            harness.now = Millis(now);
            harness.machine.handle_timeout(harness.now);
            harness.machine.handle_connected(harness.now);
            let output = harness.receive("+PONG\r\n");
            assert!(output.sent.contains("redoubt-group-id\r\n$40\r\naaaa"), "{}", output.sent);
            let output = harness.receive(&format!("+OK\r\n{ACCEPTED}{reply}"));
            assert_eq!(output.sent, PSYNC_ANY);
            let output = harness.receive(&format!("+FULLRESYNC {REPLID} 42\r\n$3\r\n"));
            output.others.iter().any(|other| matches!(other, replica::Action::Disconnect { .. }))
        };
        let is_refused = attempt(0) && (since == 0 || attempt(since));
        assert_eq!(is_refused, refused, "{reply} {holds_data} {since}");
    }
}

#[test]
fn primary_that_restarts_with_less_data_does_not_empty_its_replicas() {
    let identity_reply = |group: char, node: char| {
        let group = group.to_string().repeat(40);
        let node = node.to_string().repeat(40);
        format!("+OK redoubt-group-id {group} redoubt-node-id {node} redoubt-epoch 0\r\n")
    };
    let redis_reply = "-ERR Unrecognized REPLCONF option: redoubt-group-id\r\n".to_owned();
    // (previous primary, current server at its address, that server's offset) -> refused
    for (before, after, offset, refused) in [
        (identity_reply('a', '1'), identity_reply('a', '1'), 10, false),
        (identity_reply('a', '1'), identity_reply('a', '1'), 9, true),
        // The server now replicates from a node that was promoted without this replica's latest writes.
        (
            identity_reply('a', '1'),
            identity_reply('a', '1').replace("epoch 0", "epoch 1"),
            9,
            false,
        ),
        // The server's disk was replaced.
        (identity_reply('a', '1'), identity_reply('b', '2'), 10, true),
        // The address now leads to the group's primary, or the server has joined another group.
        (identity_reply('a', '1'), identity_reply('a', '2'), 10, false),
        (identity_reply('a', '1'), identity_reply('b', '1'), 0, false),
        (redis_reply.clone(), identity_reply('b', '2'), 0, false),
        (identity_reply('a', '1'), redis_reply, 0, false),
    ] {
        let settings = ReplicaSettings { identity: Some(identity('a', 0)), ..settings() };
        let resume = Some(Resume { replid: id(REPLID), applied: Offset(10) });
        let mut harness = TestReplica::following(settings, resume);
        harness.machine.set_holds_data(true);
        harness.receive(&format!("+PONG\r\n+OK\r\n{ACCEPTED}{before}+CONTINUE\r\n"));
        assert!(harness.machine.is_link_up());
        harness.machine.handle_closed(harness.now, "the host is gone");
        harness.machine.handle_connected(harness.now);
        harness.take_output();
        let hello = format!("+PONG\r\n+OK\r\n{ACCEPTED}{after}");
        let output = harness.receive(&format!("{hello}+FULLRESYNC {REPLID} {offset}\r\n$3\r\n"));
        let is_refused = |output: &Output| {
            output.others.iter().any(|other| matches!(other, replica::Action::Disconnect { .. }))
        };
        assert_eq!(is_refused(&output), refused, "{before} {after} {offset} {output:?}");
        if refused {
            // The primary accepts writes, and its offset soon exceeds the replica's.
            harness.now = harness.now + Millis(2_000);
            harness.machine.handle_timeout(harness.now);
            harness.machine.handle_connected(harness.now);
            harness.take_output();
            let output = harness.receive(&format!("{hello}+FULLRESYNC {REPLID} 1000\r\n$3\r\n"));
            assert!(is_refused(&output), "{before} {after} {output:?}");
        }
    }
}

/// Reconnects a replica at `now` to a primary of its group that replies `psync_reply`. Returns whether it disconnects.
fn is_refused_at(harness: &mut TestReplica, now: u64, psync_reply: &str) -> bool {
    harness.now = Millis(now);
    harness.machine.handle_closed(harness.now, "the host is gone");
    harness.machine.handle_timeout(harness.now);
    harness.machine.handle_connected(harness.now);
    harness.take_output();
    let reported = format!("+OK redoubt-group-id {} redoubt-epoch 0\r\n", "a".repeat(40));
    let output = harness.receive(&format!("+PONG\r\n+OK\r\n{ACCEPTED}{reported}{psync_reply}"));
    output.others.iter().any(|other| matches!(other, replica::Action::Disconnect { .. }))
}

/// Returns a replica without keys that has just resumed replication with a partial resync.
fn resumed_without_keys() -> TestReplica {
    let settings = ReplicaSettings { identity: Some(identity('a', 0)), ..settings() };
    let resume = Some(Resume { replid: id(REPLID), applied: Offset(10) });
    let mut harness = TestReplica::following(settings, resume);
    harness.machine.set_holds_data(false);
    let reported = format!("+OK redoubt-group-id {} redoubt-epoch 0\r\n", "a".repeat(40));
    harness.receive(&format!("+PONG\r\n+OK\r\n{ACCEPTED}{reported}+CONTINUE\r\n"));
    assert!(harness.machine.is_link_up());
    harness
}

#[test]
fn replica_that_resumed_without_keys_protects_the_writes_that_follow() {
    let mut harness = resumed_without_keys();
    assert!(is_refused_at(&mut harness, 1_000, &format!("+FULLRESYNC {REPLID} 0\r\n$3\r\n")));
}

#[test]
fn partial_resync_ends_a_refusal() {
    let mut harness = resumed_without_keys();
    harness.machine.set_holds_data(true);
    let empty = format!("+FULLRESYNC {REPLID} 0\r\n$3\r\n");
    assert!(is_refused_at(&mut harness, 1_000, &empty));
    // The primary returns with its data, and loses it again much later.
    assert!(!is_refused_at(&mut harness, 3_000, "+CONTINUE\r\n"));
    assert!(harness.machine.is_link_up());
    assert!(is_refused_at(&mut harness, 60_000, &empty));
}

#[test]
fn a_prolonged_refusal_lasts_another_period() {
    let mut harness = resumed_without_keys();
    let empty = format!("+FULLRESYNC {REPLID} 0\r\n$3\r\n");
    assert!(is_refused_at(&mut harness, 1_000, &empty));
    harness.machine.prolong_refusal(Millis(9_000));
    assert!(is_refused_at(&mut harness, 18_000, &empty));
    assert!(!is_refused_at(&mut harness, 20_000, &empty));
}

#[test]
fn new_primary_that_lost_its_data_does_not_empty_unsynced_replicas() {
    let scratch = " redoubt-from-scratch yes";
    let other = &*"e".repeat(40);
    let intact = Some(Resume { replid: id(REPLID), applied: Offset(10) });
    for (resume, group, more, replid, offset, refused) in [
        (intact, 'a', scratch, other, 0, true),
        (intact, 'a', scratch, other, 1_000, true),
        // The primary was promoted without this replica's latest writes.
        (intact, 'a', "", other, 9, false),
        // The group's first primary, when its backlog is too short or the replica's data is damaged.
        (intact, 'a', scratch, REPLID, 1_000, false),
        (None, 'a', scratch, REPLID, 1_000, false),
        (intact, 'b', scratch, other, 0, false),
    ] {
        let settings = ReplicaSettings { identity: Some(identity('a', 1)), ..settings() };
        let mut harness = TestReplica::following(settings, resume);
        harness.machine.set_holds_data(true);
        let group = group.to_string().repeat(40);
        let reported = format!("+OK redoubt-group-id {group} redoubt-epoch 2{more}\r\n");
        let output = harness.receive(&format!(
            "+PONG\r\n+OK\r\n{ACCEPTED}{reported}+FULLRESYNC {replid} {offset}\r\n$3\r\n"
        ));
        let is_refused =
            output.others.iter().any(|other| matches!(other, replica::Action::Disconnect { .. }));
        assert_eq!(is_refused, refused, "{reported} {offset}");
    }
}

#[test]
fn restarted_replica_refuses_a_primary_that_started_empty_in_another_group() {
    let scratch = " redoubt-from-scratch yes";
    let other = &*"e".repeat(40);
    for (requester, more, replid, refused) in [
        (Requester::Startup, scratch, other, true),
        // The primary was restored from a backup.
        (Requester::Startup, " redoubt-reloaded 0", other, false),
        // The replica has started from a copy of the primary's snapshot.
        (Requester::Startup, scratch, REPLID, false),
        (Requester::Failover, scratch, other, false),
        (Requester::User, scratch, other, false),
    ] {
        let settings = ReplicaSettings { identity: Some(identity('a', 1)), ..settings() };
        let resume = Resume { replid: id(REPLID), applied: Offset(10) };
        let mut harness = TestReplica::following(settings, Some(resume));
        harness.machine.set_holds_data(true);
        harness.machine.set_requester(requester);
        let reported = format!("+OK redoubt-group-id {} redoubt-epoch 0{more}\r\n", "b".repeat(40));
        let output = harness.receive(&format!(
            "+PONG\r\n+OK\r\n{ACCEPTED}{reported}+FULLRESYNC {replid} 1000\r\n$3\r\n"
        ));
        let is_refused =
            output.others.iter().any(|other| matches!(other, replica::Action::Disconnect { .. }));
        assert_eq!(is_refused, refused, "{requester:?} {reported} {replid}");
    }
}

#[test]
fn primary_started_from_an_older_file_is_refused_at_any_offset() {
    let other = &*"e".repeat(40);
    let intact = Some(Resume { replid: id(REPLID), applied: Offset(10) });
    for (resume, reported, replid, refused) in [
        (intact, "1 redoubt-reloaded 9", other, true),
        (intact, "1 redoubt-reloaded 10", other, false),
        // The primary was promoted, or restored from a backup.
        (intact, "1", other, false),
        (intact, "2 redoubt-reloaded 9", other, false),
        // The replica has synced since the primary's restart, or its data is damaged.
        (intact, "1 redoubt-reloaded 9", REPLID, false),
        (None, "1 redoubt-reloaded 9", other, false),
    ] {
        let settings = ReplicaSettings { identity: Some(identity('a', 1)), ..settings() };
        let mut harness = TestReplica::following(settings, resume);
        harness.machine.set_holds_data(true);
        let reported =
            format!("+OK redoubt-group-id {} redoubt-epoch {reported}\r\n", "a".repeat(40));
        let output = harness.receive(&format!(
            "+PONG\r\n+OK\r\n{ACCEPTED}{reported}+FULLRESYNC {replid} 1000\r\n$3\r\n"
        ));
        let is_refused =
            output.others.iter().any(|other| matches!(other, replica::Action::Disconnect { .. }));
        assert_eq!(is_refused, refused, "{reported} {replid}");
    }
}

#[test]
fn a_newer_epoch_is_made_durable_before_the_stream_is_applied() {
    let settings = ReplicaSettings { identity: Some(identity('a', 5)), ..settings() };
    let resume = Some(Resume { replid: id(REPLID), applied: Offset(10) });
    let mut harness = TestReplica::following(settings, resume);
    let reply = identity('a', 7);
    harness.receive(&format!(
        "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n+OK redoubt-group-id {} redoubt-epoch 7\r\n",
        reply.group
    ));
    harness.machine.handle_bytes(harness.now, format!("+CONTINUE {REPLID}\r\n*1\r\n").as_bytes());
    let actions: Vec<_> = std::iter::from_fn(|| harness.machine.poll_action()).collect();
    let at = |wanted: &dyn Fn(&replica::Action) -> bool| actions.iter().position(wanted).unwrap();
    let persist = at(&|action| *action == replica::Action::Persist { epoch: 7 });
    assert!(persist < at(&|action| matches!(action, replica::Action::Stream(_))));
}

/// A primary under test.
struct TestPrimary(Primary, Millis);

impl TestPrimary {
    fn new(settings: PrimarySettings) -> TestPrimary {
        TestPrimary(Primary::new(settings, History::new(id(REPLID))), Millis(0))
    }

    /// Returns the bytes sent to replica 1, and the other actions except log lines.
    fn take_output(&mut self) -> (String, Vec<primary::Action>) {
        let mut sent = String::new();
        let mut others = Vec::new();
        while let Some(action) = self.0.poll_action() {
            match action {
                primary::Action::Log(..) => {}
                primary::Action::Send(ReplicaId(1), bytes) => {
                    sent.push_str(std::str::from_utf8(&bytes).unwrap());
                }
                other => others.push(other),
            }
        }
        (sent, others)
    }

    fn replconf(&mut self, args: &[&str], end: u64) -> ReplconfReply {
        let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).collect();
        self.0.handle_replconf(self.1, ReplicaId(1), "10.0.0.9", &args, Offset(end))
    }

    fn psync(&mut self, replid: &str, offset: &str, window: Option<(u64, u64)>) -> PsyncOutcome {
        let window = window.map(|(first, end)| Window { first: Offset(first), end: Offset(end) });
        let args = [replid.as_bytes(), offset.as_bytes()];
        self.0.handle_psync(self.1, ReplicaId(1), "10.0.0.9", &args, window)
    }

    fn at(&mut self, now: u64) -> (String, Vec<primary::Action>) {
        self.1 = Millis(now);
        self.0.handle_timeout(self.1);
        self.take_output()
    }
}

fn ok() -> ReplconfReply {
    ReplconfReply::Status("OK".into())
}

#[test]
fn serves_a_full_sync_with_eof_marker_as_redis_does() {
    let mut harness = TestPrimary::new(PrimarySettings::default());
    assert_eq!(harness.replconf(&["listening-port", "21003"], 0), ok());
    assert_eq!(harness.replconf(&["ip-address", "127.0.0.1"], 0), ok());
    assert_eq!(harness.replconf(&["capa", "eof", "capa", "psync2"], 0), ok());
    assert_eq!(harness.0.replica_count(), 0);
    assert_eq!(harness.psync("?", "-1", None), PsyncOutcome::Accepted);
    assert_eq!(
        harness.take_output(),
        (String::new(), vec![primary::Action::RetainBacklog(1 << 20)])
    );
    for second in 1..5 {
        assert_eq!(harness.at(second * 1000), ("\n".into(), vec![]));
    }
    let (_, others) = harness.at(5000);
    let [primary::Action::StartSnapshot { scan, replicas, format: Format::Mark, .. }] = &others[..]
    else {
        panic!("{others:?}");
    };
    assert_eq!(replicas, &[ReplicaId(1)]);
    harness.0.handle_snapshot_started(harness.1, *scan, Ok(Offset(42)), id(MARK));
    let (sent, others) = harness.take_output();
    assert_eq!(sent, format!("+FULLRESYNC {REPLID} 42\r\n$EOF:{MARK}\r\n"));
    assert!(matches!(&others[..], [primary::Action::SendSnapshot { mark: Some(_), .. }]));
    let row = |harness: &TestPrimary| harness.0.rows(harness.1)[0].to_string();
    assert_eq!(row(&harness), "ip=127.0.0.1,port=21003,state=wait_bgsave,offset=0,lag=0");
    harness.0.handle_snapshot_sent(harness.1, ReplicaId(1));
    assert_eq!(harness.take_output().1, [primary::Action::CancelSnapshot(*scan)]);
    assert_eq!(harness.replconf(&["ACK", "42"], 42), ReplconfReply::Nothing);
    let stream = primary::Action::StartStream { id: ReplicaId(1), from: Offset(42) };
    assert_eq!(harness.take_output().1, [stream]);
    harness.1 = Millis(5600);
    harness.replconf(&["ACK", "56"], 56);
    harness.1 = Millis(6700);
    assert_eq!(row(&harness), "ip=127.0.0.1,port=21003,state=online,offset=56,lag=1");
    assert_eq!(harness.0.counts().full, 1);
}

#[test]
fn serves_a_length_prefixed_snapshot_without_capa_eof() {
    let mut harness =
        TestPrimary::new(PrimarySettings { diskless: true, ..PrimarySettings::default() });
    assert_eq!(harness.psync("?", "-1", None), PsyncOutcome::Accepted);
    let (_, others) = harness.take_output();
    let Some(primary::Action::StartSnapshot { scan, format: Format::Length, .. }) = others.last()
    else {
        panic!("{others:?}");
    };
    harness.0.handle_snapshot_started(harness.1, *scan, Ok(Offset(171)), id(MARK));
    assert_eq!(harness.take_output().0, format!("+FULLRESYNC {REPLID} 171\r\n"));
    assert_eq!(harness.at(1000).0, "\n");
    harness.0.handle_snapshot_length(harness.1, *scan, 188);
    let (sent, others) = harness.take_output();
    assert_eq!(sent, "$188\r\n");
    assert!(matches!(&others[..], [primary::Action::SendSnapshot { mark: None, .. }]));
    assert_eq!(harness.at(2000).0, "");
    harness.0.handle_snapshot_sent(harness.1, ReplicaId(1));
    let stream = primary::Action::StartStream { id: ReplicaId(1), from: Offset(171) };
    assert_eq!(harness.take_output().1, [stream, primary::Action::CancelSnapshot(*scan)]);
}

#[test]
fn replies_to_requests_as_redis_does() {
    // A recorded partial resync: the replica has 143 bytes and requests byte 144.
    let mut harness = TestPrimary::new(PrimarySettings::default());
    harness.replconf(&["capa", "eof", "capa", "psync2"], 0);
    assert_eq!(harness.psync(REPLID, "144", Some((0, 143))), PsyncOutcome::Accepted);
    let (sent, others) = harness.take_output();
    assert_eq!(sent, format!("+CONTINUE {REPLID}\r\n"));
    let stream = primary::Action::StartStream { id: ReplicaId(1), from: Offset(143) };
    assert_eq!(others[1..], [stream]);
    assert_eq!(harness.psync(REPLID, "144", Some((0, 143))), PsyncOutcome::Ignored);
    let rows: &[(&[&str], ReplconfReply)] = &[
        (&["listening-port", "abc"], error("ERR value is not an integer or out of range")),
        (&["listening-port"], error("ERR syntax error")),
        (&["foo", "bar"], error("ERR Unrecognized REPLCONF option: foo")),
        (&["capa", "eof", "foo"], error("ERR syntax error")),
        (&["version", "8.0.0"], ok()),
        (&["rdb-only", "1"], ok()),
        (&["ACK", "x"], ReplconfReply::Nothing),
        (&["GETACK", "*"], ReplconfReply::GetAck),
        (&[], ok()),
    ];
    for (args, expected) in rows {
        let mut harness = TestPrimary::new(PrimarySettings::default());
        assert_eq!(&harness.replconf(args, 0), expected, "{args:?}");
    }
    for (replid, offset) in [("x", "y"), ("?", "abc")] {
        let mut harness = TestPrimary::new(PrimarySettings::default());
        let expected = PsyncOutcome::Error("ERR value is not an integer or out of range".into());
        assert_eq!(harness.psync(replid, offset, None), expected);
        assert_eq!(harness.0.replica_count(), 0);
    }
    let mut harness = TestPrimary::new(PrimarySettings::default());
    harness.0.set_chained(Millis(0), true, false);
    let expected = "NOMASTERLINK Can't SYNC while not connected with my master";
    assert_eq!(harness.psync("?", "-1", None), PsyncOutcome::Error(expected.into()));
}

fn error(text: &str) -> ReplconfReply {
    ReplconfReply::Error(text.into())
}

#[test]
fn reports_its_identity_on_request() {
    let settings =
        PrimarySettings { identity: Some(identity('a', 3)), ..PrimarySettings::default() };
    let mut harness = TestPrimary::new(settings);
    assert_eq!(harness.replconf(&["capa", "eof"], 0), ok());
    let node = "7".repeat(40);
    let reply = harness.replconf(&["redoubt-node-id", &node, "redoubt-epoch", "2"], 0);
    let expected = format!(
        "OK redoubt-group-id {} redoubt-node-id {} redoubt-epoch 3 redoubt-from-scratch yes",
        "a".repeat(40),
        "9".repeat(40)
    );
    assert_eq!(reply, ReplconfReply::Status(expected));
    harness.psync("?", "-1", None);
    let row = &harness.0.rows(Millis(0))[0];
    assert_eq!((row.peer.node, row.peer.epoch), (Some(id(&node)), Some(2)));
}
