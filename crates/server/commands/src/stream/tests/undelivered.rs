//! Tests of entries that have arrived from another region below the last ID of a group.

use super::waiting::{replies, wait};
use super::*;
use engine::data::image::stream_rest;
use rdb::{Encoder, SavedValue, StreamImage};
use std::borrow::Cow;
use values::stream::{Group, Limits, Stream, StreamId};

/// Returns the payload of a stream with the entries 1 to 6, whose group `g` has read only 2 and 5.
fn payload(dialect: rdb::Dialect) -> Vec<u8> {
    let mut stream = Stream::default();
    let limits = Limits { block_bytes: 0, block_entries: 2 };
    let id = |ms| StreamId::new(ms, 0);
    for ms in [2, 5, 6] {
        stream.add(id(ms), &[b"f", b"v"], limits).unwrap();
    }
    stream.add_group(b"g", Group::new(id(5), Some(2)));
    for ms in [4, 1, 3] {
        stream.insert(id(ms), &[b"f", b"v"], limits).unwrap();
        stream.mark_undelivered(b"g", id(ms));
    }
    let blocks = stream
        .listpacks()
        .map(|(first, listpack)| (rdb::StreamId { ms: first.ms, seq: first.seq }, listpack));
    let image = StreamImage { blocks: blocks.collect(), ..stream_rest(&stream) };
    let mut encoder = Encoder::new(false).with_dialect(dialect);
    rdb::payload::dump(&mut encoder, SavedValue::Stream(Cow::Owned(image)))
}

fn with_undelivered() -> Server {
    let mut server = Server::new();
    server.restore("s", &payload(rdb::Dialect::Redis));
    server
}

/// Returns the milliseconds of the IDs in a reply.
fn ids(reply: &str) -> String {
    reply.split_whitespace().filter_map(|word| word.strip_suffix("-0")).collect()
}

#[test]
fn undelivered_entries_are_read_once_and_before_new_ones() {
    /// Commands with the IDs that they return, and then the IDs that are pending and unread.
    type Case<'a> = (&'a [(&'a str, &'a str)], &'a str, &'a str);
    let cases: [Case<'_>; 9] = [
        (&[("xautoclaim s g c 0 0", "0")], "", "1346"),
        (&[("READ count 2 streams s >", "13")], "13", "46"),
        (&[("READ maxcount 1 streams s >", "1"), ("READ streams s >", "346")], "1346", ""),
        (&[("READ count 2 noack streams s >", "13")], "", "46"),
        (&[("xnack s g silent force ids 1 2", ""), ("READ count 1 streams s >", "1")], "12", "346"),
        (
            &[("xnack s g silent force ids 1 5", ""), ("READ count 2 claim 0 streams s >", "51")],
            "15",
            "346",
        ),
        (&[("xdel s 3", ""), ("xtrim s minid 2", ""), ("xack s g 4", "")], "", "6"),
        (&[("xgroup setid s g 2 entriesread 2", "")], "", "13456"),
        (&[("xgroup setid s g $", "")], "", ""),
    ];
    for (lines, pending, unread) in cases {
        let mut server = with_undelivered();
        for (line, expected) in lines {
            let reply = server.line(&line.replace("READ", "xreadgroup group g c"));
            assert_eq!(ids(&reply), *expected, "{line}");
        }
        let mut replica = server.another();
        for command in server.logged_args() {
            replica.run(&command.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
        let mut copy = server.another();
        let dump = server.dump("s");
        copy.restore("s", &dump);
        for node in [&mut *server, &mut replica, &mut copy] {
            assert_eq!(ids(&node.line("xpending s g - + 9")), pending, "{lines:?}");
            let lag = format!("lag\r\n:{}\r\n", unread.len());
            assert!(node.line("xinfo groups s").ends_with(&lag), "{lines:?}");
            assert_eq!(ids(&node.line("xreadgroup group g d streams s >")), unread, "{lines:?}");
            node.check("xreadgroup group g d streams s >", "*-1\r\n");
        }
    }
}

#[test]
fn undelivered_entries_survive_the_format_of_valkey() {
    let mut server = Server::new();
    server.restore("s", &payload(rdb::Dialect::Valkey));
    server.check("xinfo consumers s g", "*0\r\n");
    server.check("xtrim s maxlen 0 acked", ":2\r\n");
    assert_eq!(ids(&server.line("xreadgroup group g c streams s >")), "1346");
}

#[test]
fn a_blocked_consumer_receives_undelivered_entries() {
    let mut server = Server::new();
    server.line("xgroup create s g 0 mkstream");
    let _consumer = wait(&mut server, "xreadgroup group g c count 2 block 0 streams s >");
    server.run(&[b"restore", b"s", b"0", &payload(rdb::Dialect::Redis), b"replace"]);
    assert_eq!(ids(&replies(&server).concat()), "13");
}
