//! Checks of replies, events, DUMP payloads and replication.

use crate::node::TestNode;
use crate::notation::show;
use base::random::Random;
use engine::connections::mailbox::Message;
use resp::reply::Protocol;
use resp::value::{Value, decode};
use std::mem;

/// The number of corrupted payloads that [`TestNode::check_corrupted`] restores.
const CORRUPTIONS: usize = 400;

/// The length of the RDB version in the footer of a payload.
const VERSION_LEN: usize = 2;

/// The length of the checksum in the footer of a payload.
const CHECKSUM_LEN: usize = 8;

/// The key that payloads are restored to.
const SCRATCH_KEY: &str = "testnode:copy";

impl TestNode {
    /// Switches the session to RESP2.
    pub fn resp2(&mut self) {
        self.session.protocol = Protocol::Resp2;
    }

    /// Switches the session to RESP3.
    pub fn resp3(&mut self) {
        self.session.protocol = Protocol::Resp3;
    }

    /// Runs a request and returns the decoded reply.
    #[track_caller]
    pub fn value(&mut self, words: &[&[u8]]) -> Value {
        decode(&self.run(words).0).ok().flatten().expect("a complete reply").0
    }

    /// Runs a line and returns the reply in the notation of [`show`].
    #[track_caller]
    pub fn show(&mut self, line: &str) -> String {
        let words = resp::inline::split(line.as_bytes()).expect("a well-quoted line");
        show(&self.value(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()))
    }

    /// Runs each line and compares its reply, in the notation of [`show`].
    #[track_caller]
    pub fn table(&mut self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            assert_eq!(self.show(line), *expected, "{line}");
        }
    }

    /// Runs a line and compares the keyspace events that it published, each as `event key`.
    #[track_caller]
    pub fn check_events(&mut self, line: &str, expected: &[&str]) {
        let listener = self.other_session();
        let own = mem::replace(&mut self.session, listener);
        self.check("config set notify-keyspace-events EA", "+OK\r\n");
        self.line("psubscribe __keyevent@*");
        let listener = mem::replace(&mut self.session, own);
        self.take_events();
        self.line(line);
        let events = self.take_events();
        let own = mem::replace(&mut self.session, listener);
        self.line("punsubscribe");
        self.session = own;
        assert_eq!(events, expected, "{line}");
    }

    fn take_events(&mut self) -> Vec<String> {
        let mail = mem::take(&mut self.mail)
            .into_iter()
            .chain(self.node().connections().loops().mailboxes()[0].take());
        let event = |message| {
            let Message::Push(push) = message else { return None };
            let (push, _) = decode(&push.resp2).ok()??;
            let [_, _, channel, key] = push.as_array()? else { return None };
            let channel = String::from_utf8_lossy(channel.as_bytes()?);
            let key = String::from_utf8_lossy(key.as_bytes()?);
            Some(format!("{} {key}", channel.split_once("__:")?.1))
        };
        mail.filter_map(event).collect()
    }

    /// Returns the DUMP payload of `key`.
    #[track_caller]
    pub fn dump(&mut self, key: &str) -> Vec<u8> {
        self.value(&[b"dump", key.as_bytes()]).as_bytes().expect("an existing key").to_vec()
    }

    /// Runs `RESTORE key 0 payload REPLACE` and returns the reply in the notation of [`show`].
    #[track_caller]
    pub fn restore(&mut self, key: &str, payload: &[u8]) -> String {
        show(&self.value(&[b"restore", key.as_bytes(), b"0", payload, b"replace"]))
    }

    /// Checks that the payload of `key` can be restored, and that the copy has the same payload.
    #[track_caller]
    pub fn check_round_trip(&mut self, key: &str) {
        let payload = self.dump(key);
        assert_eq!(self.restore(SCRATCH_KEY, &payload), "OK", "{key}");
        assert!(self.dump(SCRATCH_KEY) == payload, "the copy of {key} has another payload");
        self.run(&[b"del", SCRATCH_KEY.as_bytes()]);
    }

    /// Restores corrupted copies of the payload of `key`, with valid checksums. Each must be rejected, or result in a
    /// value whose own payload can be restored.
    #[track_caller]
    pub fn check_corrupted(&mut self, key: &str) {
        self.check_corrupted_with(key, &[]);
    }

    /// Like [`TestNode::check_corrupted`], and runs `lines` on each accepted value. `KEY` in a line is its key.
    #[track_caller]
    pub fn check_corrupted_with(&mut self, key: &str, lines: &[&str]) {
        let original = self.dump(key);
        let mut random = Random::from_seed(14);
        for _ in 0..CORRUPTIONS {
            let payload = corrupt(&original, &mut random);
            let reply = self.restore(SCRATCH_KEY, &payload);
            if reply == "OK" {
                let again = self.dump(SCRATCH_KEY);
                assert_eq!(self.restore(SCRATCH_KEY, &again), "OK", "{payload:02x?}");
                for line in lines {
                    self.line(&line.replace("KEY", SCRATCH_KEY));
                }
            }
            assert_eq!(self.panics(), 0, "a panic with {payload:02x?}");
            assert!(reply == "OK" || reply.starts_with('-'), "{reply}");
        }
        self.run(&[b"del", SCRATCH_KEY.as_bytes()]);
    }

    /// Applies the complete replication log to a new replica and checks that it has the same contents. Returns it.
    #[track_caller]
    pub fn check_replica(&mut self) -> TestNode {
        let mut replica = self.another();
        replica.follow("127.0.0.1", 1);
        let mut link = replica.session_of_primary();
        replica.apply_stream(&mut link, &self.complete_log());
        assert_eq!(replica.contents(), self.contents(), "the replica differs from its primary");
        replica
    }

    /// Returns the number of panics that the node has caught.
    pub fn panics(&self) -> u64 {
        self.node().data().failure().panics.get()
    }
}

/// Changes, removes or inserts bytes of the value in `payload`, and recomputes the checksum.
fn corrupt(payload: &[u8], random: &mut Random) -> Vec<u8> {
    let (body, footer) = payload.split_at(payload.len() - VERSION_LEN - CHECKSUM_LEN);
    let mut body = body.to_vec();
    // Lengths and parameters are at the start of most values.
    let range = if random.one_in(2) { body.len().min(96) } else { body.len() };
    let at = usize::try_from(random.below(range as u64)).expect("an index");
    let byte = random.below(256).to_le_bytes()[0];
    match random.below(8) {
        0 => body.truncate(at),
        1 => drop(body.remove(at)),
        2 => body.insert(at, byte),
        // The RDB encoding of a 64-bit number.
        3 => drop(body.splice(at..=at, [0x81, byte, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff])),
        4 => body[at] = 0,
        5 => body[at] ^= 1 << (byte % 8),
        _ => body[at] = byte,
    }
    body.extend(&footer[..VERSION_LEN]);
    let mut checksum = rdb::checksum::Checksum::new();
    checksum.update(&body);
    body.extend(checksum.value().to_le_bytes());
    body
}
