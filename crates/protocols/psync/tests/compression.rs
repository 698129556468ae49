//! Feeds a replica the compressed streams of Valkey 9.2 and Redis 8.10. `samples/generate.py` has produced them with the
//! reference libraries.

#![allow(clippy::unwrap_used, reason = "tests")]

use base::{HostPort, Millis, Offset, RunId};
use psync::replica::{Action, LinkState, ReplicaSettings, Resume};
use psync::{Compression, Replica, StreamDecoder};

const LZ4: &[u8] = include_bytes!("../samples/stream.lz4");
const ZSTD: &[u8] = include_bytes!("../samples/stream.zstd");
const SAMPLES: [(Compression, &[u8]); 2] =
    [(Compression::Lz4, LZ4), (Compression::ZstdLevel(3), ZSTD)];
const REPLID: &str = "ad979746968672255375730061a833ca6bc0bf79";
const NOW: Millis = Millis(0);

/// Returns the content of the samples.
fn content() -> Vec<u8> {
    let counters = (0..3000).map(|n| format!("*2\r\n$4\r\nINCR\r\n$5\r\nkey:{}\r\n", n % 7));
    let value = "0123456789".repeat(300_000);
    let rest =
        format!("*3\r\n$3\r\nSET\r\n$4\r\nlong\r\n$3000000\r\n{value}\r\n*1\r\n$4\r\nPING\r\n");
    counters.chain([rest]).collect::<String>().into_bytes()
}

/// A replica and its output.
struct Link {
    replica: Replica,
    sent: String,
    stream: Vec<u8>,
    batch_bytes_max: usize,
    log: String,
}

impl Link {
    /// Runs the handshake up to PSYNC. `reply` is the reply to `REPLCONF compression`.
    fn open(compression: Compression, reply: &str) -> Link {
        let compression = Some(compression);
        let settings = ReplicaSettings { compression, dual_channel: true, ..Default::default() };
        let mut replica = Replica::new(settings);
        let resume =
            Resume { replid: RunId::parse(REPLID.as_bytes()).unwrap(), applied: Offset(70) };
        replica.follow(NOW, HostPort::new("127.0.0.1", 1), Some(resume));
        let (sent, stream, log) = Default::default();
        let mut link = Link { replica, sent, stream, batch_bytes_max: 0, log };
        link.introduce(reply);
        link
    }

    fn introduce(&mut self, reply: &str) {
        self.sent.clear();
        self.replica.handle_connected(NOW);
        self.receive(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n");
        if self.sent.contains("compression") {
            assert!(!self.sent.contains("PSYNC"));
            self.receive(reply.as_bytes());
        }
        assert!(self.sent.contains("PSYNC"));
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.replica.handle_bytes(NOW, bytes);
        while self.replica.apply_pending(NOW) {}
        while let Some(action) = self.replica.poll_action() {
            match action {
                Action::Send(bytes) | Action::SendForSnapshot(bytes) => {
                    let text = String::from_utf8(bytes).unwrap();
                    let args = text.lines().filter(|line| !line.starts_with(['*', '$']));
                    self.sent.extend(args.flat_map(|arg| [arg, " "]));
                }
                Action::Stream(bytes) => {
                    self.batch_bytes_max = self.batch_bytes_max.max(bytes.len());
                    self.stream.extend(bytes);
                }
                Action::Log(_, text) => self.log += &text,
                _ => {}
            }
        }
    }

    fn assert_complete(&self) {
        let content = content();
        assert!(self.stream == content, "{} bytes: {}", self.stream.len(), self.log);
        assert_eq!(self.replica.facts(NOW).read_offset, Offset(70 + content.len() as u64));
    }
}

#[test]
fn each_server_gets_its_own_request() {
    let sent = Link::open(Compression::Lz4, "").sent;
    assert!(sent.contains("capa lz4 ") && !sent.contains("zstd"), "{sent}");
    let sent = Link::open(Compression::ZstdLevel(3), "+OK\r\n").sent;
    assert!(sent.contains("REPLCONF compression 3 ") && !sent.contains("lz4"), "{sent}");
}

#[test]
fn the_stream_is_restored_however_it_is_split() {
    for (compression, sample) in SAMPLES {
        for piece in [1, 13, 1000, usize::MAX] {
            let mut link = Link::open(compression, "+OK\r\n");
            [b"+CONTINUE\r\n", sample].concat().chunks(piece).for_each(|bytes| link.receive(bytes));
            link.assert_complete();
        }
    }
}

#[test]
fn a_primary_may_decline() {
    for (compression, _) in SAMPLES {
        let mut link = Link::open(compression, "-ERR Requested level 3 differs\r\n");
        link.receive(&[b"+CONTINUE\r\n", &content()[..]].concat());
        link.assert_complete();
        assert_eq!(link.log.contains("level 3 differs"), compression != Compression::Lz4);
    }
}

#[test]
fn a_high_ratio_is_decompressed_in_batches_before_more_is_read() {
    let mut link = Link::open(Compression::Lz4, "");
    link.replica.handle_bytes(NOW, &[b"+CONTINUE\r\n", LZ4].concat());
    assert!(link.replica.has_pending() && !link.replica.wants_bytes());
    link.receive(b"");
    link.assert_complete();
    assert!(link.batch_bytes_max <= 320 << 10 && link.replica.wants_bytes());
}

#[test]
fn the_stream_follows_a_snapshot() {
    for (compression, sample) in SAMPLES {
        let mut link = Link::open(compression, "+OK\r\n");
        link.receive(format!("+FULLRESYNC {REPLID} 70\r\n$3\r\nRDB").as_bytes());
        link.receive(sample);
        link.replica.handle_loaded(NOW, Ok(()));
        assert!(link.replica.has_pending());
        link.receive(b"");
        link.assert_complete();
    }
}

#[test]
fn both_channels_are_compressed() {
    let mut link = Link::open(Compression::Lz4, "");
    link.receive(b"+DUALCHANNELSYNC\r\n");
    link.replica.handle_snapshot_connected(NOW);
    let snapshot = format!("+OK\r\n$ENDOFF:70 {REPLID} -1 5\r\n$3\r\nRDB");
    link.replica.handle_snapshot_bytes(NOW, snapshot.as_bytes());
    link.receive(&[b"+OK\r\n+CONTINUE\r\n", LZ4].concat());
    assert!(link.sent.contains("rdb-channel 1 listening-port 6379 capa lz4 "), "{}", link.sent);
    link.replica.handle_loaded(NOW, Ok(()));
    link.receive(b"");
    link.assert_complete();
}

#[test]
fn a_new_connection_starts_a_new_stream() {
    for (compression, sample) in SAMPLES {
        let mut link = Link::open(compression, "+OK\r\n");
        link.receive(&[b"+CONTINUE\r\n", &sample[..1000]].concat());
        link.replica.handle_closed(NOW, "reset");
        link.replica.handle_timeout(Millis(1000));
        link.stream.clear();
        link.introduce("+OK\r\n");
        link.receive(&[b"+CONTINUE\r\n", sample].concat());
        link.assert_complete();
    }
}

#[test]
fn invalid_input_closes_the_link() {
    let damaged = [&LZ4[..20], b"?", &LZ4[21..]].concat();
    for (input, cause) in [
        (&damaged[..], "Checksum"),
        (b"VCS\x01\x02\x00\x02", "unsupported envelope"),
        (b"VCS\x01\x01\x00\x02*1\r\n$4", "magic number"),
        (&[&LZ4[..14], b"\xff\xff\xff\x7f"].concat(), "block has 2147483647 bytes"),
        (b"\x28\xb5\x2f\xfd\x00\x89", "window has 150994944 bytes"),
        (b"\x28\xb5\x2f\xfd\x04\x00\x09\x00\x00*1234", "wrong checksum"),
    ] {
        let mut link = Link::open(Compression::Lz4, "");
        link.receive(&[b"+CONTINUE\r\n", input].concat());
        assert!(link.log.contains(cause) && link.stream.is_empty(), "{cause}: {}", link.log);
        assert_ne!(link.replica.facts(NOW).state, LinkState::Connected);
    }
}

#[test]
fn damage_causes_no_panic() {
    for sample in [&LZ4[..400], &ZSTD[..400]] {
        for (at, bit) in (0..sample.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = sample.to_vec();
            let mut decoder = StreamDecoder::default();
            damaged[at] ^= 1 << bit;
            decoder.push(&damaged);
            let _ = decoder.decode();
        }
    }
}
