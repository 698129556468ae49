//! Values as Redis 2.2 to 8.12 and Valkey 9 write them, constructed from the published format. Each comes with
//! commands, and the replies that Redis returns after loading the value.
//!
//! The tests of several crates include this module. The constants come from "Redis RDB version history" and the
//! servers' documentation. Samples up to RDB version 10 were verified with Redis 7.0.15. Samples of version 15 and
//! later were not verified with any server and follow descriptions of the format. `servers.rs` has complete files that
//! servers wrote.

#![allow(dead_code, reason = "not every test uses everything")]

mod bytes;

use bytes::{counted, intset, listpack, strings, zip_int, zip_text, zip_words, ziplist};
pub use bytes::{file, length, text, with_footer};

/// The expiry time of the samples' fields, in Unix milliseconds (in the year 2100).
pub const EXPIRES_AT_MS: u64 = 4_102_444_800_000;

/// A value in the encoding of some server version.
pub struct Sample {
    /// A description of the sample.
    pub name: &'static str,
    /// The oldest RDB version that can contain the value. Versions from 80 belong to Valkey.
    pub version: u16,
    /// The RDB type number.
    pub kind: u8,
    /// The bytes of the value.
    pub value: Vec<u8>,
    /// Commands on the key `k`, and their expected replies as space-separated text.
    pub checks: &'static [(&'static str, &'static str)],
}

impl Sample {
    /// Returns the value as a DUMP payload.
    pub fn payload(&self) -> Vec<u8> {
        with_footer([&[self.kind], &self.value[..]].concat(), self.version)
    }

    /// Returns a snapshot that contains only this value, as key `k` in database 0.
    pub fn file(&self) -> Vec<u8> {
        let record = [&[self.kind], &text(b"k")[..], &self.value].concat();
        file(self.version, &record)
    }
}

fn sample(
    name: &'static str,
    version: u16,
    kind: u8,
    value: Vec<u8>,
    checks: &'static [(&'static str, &'static str)],
) -> Sample {
    Sample { name, version, kind, value, checks }
}

/// Returns all samples.
pub fn samples() -> Vec<Sample> {
    [texts(), lists(), sets(), sorted_sets(), hashes(), expiring_hashes(), streams(), newest()]
        .into_iter()
        .flatten()
        .collect()
}

/// A Roaring bitmap with bits 0, 9 and 15 set.
const BITS: &[u8] =
    b"\x01\0\0\0\0\0\0\0\0\0\0\0\x3a\x30\0\0\x01\0\0\0\0\0\x02\0\x10\0\0\0\0\0\x09\0\x0f\0";

/// Returns samples of the types in Redis 8.8 to 8.12, based on descriptions of the format.
fn newest() -> Vec<Sample> {
    const FIELDS: &[(&str, &str)] =
        &[("hlen k", "2"), ("hmget k age name", "42 bob"), ("object encoding k", "listpack")];
    const MEMBERS: &[(&str, &str)] = &[("scard k", "2"), ("smismember k a b c", "1 1 0")];
    let time = EXPIRES_AT_MS.to_le_bytes();
    let names = [text(b"age"), text(b"name")].concat();
    let packed = listpack(&["age", "name"]);
    let values = listpack(&["7", "42", "bob"]);
    let listed = [&[0xc0, 42][..], &text(b"bob")].concat();
    let array =
        [&[4, 1, 9, 0, 0][..], &text(b"hello"), &[1, 1], &time, &[2, 2], &time, &[8, 3, 1, b'x']];
    let timed = listpack(&["a", "4102444800000", "b", "0"]);
    vec![
        sample("sparse array", 14, 28, array.concat(), &[("type k", "array"), ("exists k", "1")]),
        sample(
            "hash with packed names",
            15,
            29,
            [&[0][..], &text(&packed), &text(&values)].concat(),
            FIELDS,
        ),
        sample("hash with names", 15, 29, [&[1, 2][..], &names, &text(&values)].concat(), FIELDS),
        sample(
            "listed hash with packed names",
            15,
            31,
            [&[0][..], &text(&packed), &listed].concat(),
            FIELDS,
        ),
        sample("listed hash with names", 15, 31, [&[1, 2][..], &names, &listed].concat(), FIELDS),
        sample(
            "compressed bitmap",
            16,
            33,
            [&[3][..], &text(BITS)].concat(),
            &[("type k", "string"), ("strlen k", "3"), ("bitcount k", "3"), ("bitpos k 1 1", "9")],
        ),
        sample(
            "compressed bitmap of half a gigabyte",
            16,
            33,
            [&[0x80, 0x20, 0, 0, 0][..], &text(BITS)].concat(),
            &[("type k", "bitmap")],
        ),
        sample("pack of members with times", 17, 34, [&time[..], &text(&timed)].concat(), MEMBERS),
        sample(
            "members with times",
            17,
            35,
            [&time[..], &[2, 1], &text(b"a"), &[0], &text(b"b")].concat(),
            MEMBERS,
        ),
        sample("rate limiter", 17, 36, vec![0x40, 0x64], &[("type k", "gcra")]),
    ]
}

fn texts() -> Vec<Sample> {
    vec![
        sample(
            "text",
            1,
            0,
            text(b"hello"),
            &[("get k", "hello"), ("object encoding k", "embstr")],
        ),
        sample("empty text", 1, 0, text(b""), &[("strlen k", "0")]),
        sample("text of an integer", 1, 0, text(b"12"), &[("object encoding k", "int")]),
        sample("integer of 8 bits", 1, 0, vec![0xc0, 0x85], &[("get k", "-123")]),
        sample("integer of 16 bits", 1, 0, vec![0xc1, 0x39, 0x30], &[("get k", "12345")]),
        sample("integer of 32 bits", 1, 0, vec![0xc2, 0, 0, 0, 0x80], &[("get k", "-2147483648")]),
        // One literal byte, then a back reference of length 89 at distance 1.
        sample(
            "packed text",
            1,
            0,
            b"\xc3\x05\x40\x5a\x00a\xe0\x50\x00".to_vec(),
            &[("strlen k", "90"), ("getrange k 0 2", "aaa"), ("getrange k 87 -1", "aaa")],
        ),
        sample("length of 14 bits", 1, 0, text(&[b'x'; 300]), &[("strlen k", "300")]),
        sample(
            "length of 32 bits",
            1,
            0,
            [&b"\x80\x00\x00\x00\x03"[..], b"abc"].concat(),
            &[("get k", "abc")],
        ),
        sample(
            "length of 64 bits",
            8,
            0,
            [&b"\x81\x00\x00\x00\x00\x00\x00\x00\x03"[..], b"abc"].concat(),
            &[("get k", "abc")],
        ),
    ]
}

fn lists() -> Vec<Sample> {
    let every_int = ziplist(&[
        zip_int(0xc0, &(-300_i16).to_le_bytes()),
        zip_int(0xd0, &70_000_i32.to_le_bytes()),
        zip_int(0xe0, &i64::MIN.to_le_bytes()),
        zip_int(0xf0, &(-70_000_i32).to_le_bytes()[..3]),
        zip_int(0xfe, &(-5_i8).to_le_bytes()),
        zip_int(0xf1, &[]),
        zip_int(0xfd, &[]),
    ]);
    let long = ziplist(&[
        zip_text(&[b'x'; 300]),
        zip_text(b"behind a long one"),
        zip_text(&b"y".repeat(17_000)),
        zip_text(b"z"),
    ]);
    let node = |kind: u8, bytes: &[u8]| [&[kind][..], &text(bytes)].concat();
    vec![
        sample(
            "linked list",
            1,
            1,
            [&length(3)[..], &text(b"a"), &[0xc0, 7], &text(b"c")].concat(),
            &[("lrange k 0 -1", "a 7 c"), ("lpos k 7", "1")],
        ),
        sample(
            "list as ziplist of integers",
            2,
            10,
            text(&every_int),
            &[("lrange k 0 -1", "-300 70000 -9223372036854775808 -70000 -5 0 12")],
        ),
        sample(
            "list as ziplist of long texts",
            2,
            10,
            text(&long),
            &[("llen k", "4"), ("lindex k 1", "behind a long one"), ("lindex k 3", "z")],
        ),
        sample(
            "quicklist of ziplists",
            7,
            14,
            counted(2, [text(&zip_words(&[b"a", b"b"])), text(&zip_words(&[b"c"]))]),
            &[("lrange k 0 -1", "a b c")],
        ),
        sample(
            "quicklist of listpacks",
            10,
            18,
            counted(
                3,
                [
                    node(2, &listpack(&["a", "1"])),
                    node(1, &b"x".repeat(20_000)),
                    node(2, &listpack(&["b", "c"])),
                ],
            ),
            &[("llen k", "5"), ("lindex k 1", "1"), ("lindex k -1", "c"), ("lpos k 1", "1")],
        ),
    ]
}

fn sets() -> Vec<Sample> {
    vec![
        sample(
            "set",
            1,
            2,
            strings(&[b"a", b"b", b"12"]),
            &[("scard k", "3"), ("sismember k 12", "1"), ("sismember k a", "1")],
        ),
        sample(
            "set of integers as table",
            1,
            2,
            strings(&[b"3", b"2", b"1"]),
            &[("smembers k", "1 2 3"), ("object encoding k", "intset")],
        ),
        sample(
            "intset of 16 bits",
            2,
            11,
            text(&intset(&[-7, 5, 300])),
            &[("smembers k", "-7 5 300")],
        ),
        sample(
            "intset of 32 bits",
            2,
            11,
            text(&intset(&[1, 70_000])),
            &[("smembers k", "1 70000")],
        ),
        sample(
            "intset of 64 bits",
            2,
            11,
            text(&intset(&[1, i64::MAX])),
            &[("smembers k", "1 9223372036854775807"), ("object encoding k", "intset")],
        ),
        sample(
            "set as listpack",
            11,
            20,
            text(&listpack(&["a", "7", "b"])),
            &[("scard k", "3"), ("sismember k 7", "1"), ("object encoding k", "listpack")],
        ),
    ]
}

fn sorted_sets() -> Vec<Sample> {
    const RANGE: &[(&str, &str)] = &[
        ("zrange k 0 -1 withscores", "low -inf b 1 a 1.5 high inf"),
        ("zrank k a", "2"),
        ("zscore k b", "1"),
    ];
    let decimal = [
        text(b"a"),
        vec![3, b'1', b'.', b'5'],
        text(b"high"),
        vec![254],
        text(b"low"),
        vec![255],
        text(b"b"),
        vec![1, b'1'],
    ];
    let double = |member: &[u8], score: f64| [&text(member)[..], &score.to_le_bytes()].concat();
    let doubles = [
        double(b"high", f64::INFINITY),
        double(b"a", 1.5),
        double(b"b", 1.0),
        double(b"low", f64::NEG_INFINITY),
    ];
    let words: [&[u8]; 8] = [b"low", b"-inf", b"b", b"1", b"a", b"1.5", b"high", b"inf"];
    vec![
        sample("sorted set with decimals", 1, 3, counted(4, decimal), RANGE),
        sample("sorted set with doubles", 8, 5, counted(4, doubles), RANGE),
        sample("sorted set as ziplist", 2, 12, text(&zip_words(&words)), RANGE),
        sample(
            "sorted set as listpack",
            10,
            17,
            text(&listpack(&words.map(|word| std::str::from_utf8(word).unwrap()))),
            RANGE,
        ),
    ]
}

fn hashes() -> Vec<Sample> {
    const FIELDS: &[(&str, &str)] =
        &[("hlen k", "2"), ("hget k name", "value"), ("hget k 1", "22")];
    let words: [&[u8]; 4] = [b"name", b"value", b"1", b"22"];
    // The value of the first field is followed by two unused bytes.
    let zipmap = b"\x02\x04name\x05\x02value..\x01\x31\x02\x0022\xff";
    vec![
        sample("hash", 1, 4, counted(2, words.map(text)), FIELDS),
        sample("hash as zipmap", 1, 9, text(zipmap), FIELDS),
        sample("hash as ziplist", 4, 13, text(&zip_words(&words)), FIELDS),
        sample("hash as listpack", 10, 16, text(&listpack(&["name", "value", "1", "22"])), FIELDS),
    ]
}

fn expiring_hashes() -> Vec<Sample> {
    const FIELDS: &[(&str, &str)] =
        &[("hmget k f g", "v w"), ("hpexpiretime k fields 2 f g", "-1 4102444800000")];
    let time = EXPIRES_AT_MS.to_le_bytes();
    let long = [&[0x81][..], &EXPIRES_AT_MS.to_be_bytes()].concat();
    let never = (-1_i64).to_le_bytes();
    let plain = [text(b"f"), text(b"v")].concat();
    let timed = [text(b"g"), text(b"w")].concat();
    let pack = listpack(&["g", "w", "4102444800000", "f", "v", "0"]);
    vec![
        sample(
            "hash of Redis 7.4, fields with times",
            12,
            24,
            [&time[..], &counted(2, [[&[0][..], &plain].concat(), [&[1][..], &timed].concat()])]
                .concat(),
            FIELDS,
        ),
        sample(
            "hash of Redis 7.4, pack with times",
            12,
            25,
            [&time[..], &text(&pack)].concat(),
            FIELDS,
        ),
        sample(
            "hash of a candidate of Redis 7.4, fields with times",
            12,
            22,
            counted(2, [[&[0][..], &plain].concat(), [&long, &timed[..]].concat()]),
            FIELDS,
        ),
        sample("hash of a candidate of Redis 7.4, pack with times", 12, 23, text(&pack), FIELDS),
        sample(
            "hash of Valkey 9, fields with times",
            80,
            22,
            counted(2, [[&plain[..], &never].concat(), [&timed[..], &time].concat()]),
            FIELDS,
        ),
    ]
}

fn streams() -> Vec<Sample> {
    const ALL: &[(&str, &str)] = &[
        ("xrange k - +", "1-1 a x 2-0 a y"),
        ("xpending k g", "1 1-1 1-1 c 1"),
        ("xpending k g IDLE 1 - + 9 nobody", ""),
        (
            "xinfo groups k",
            "name g consumers 1 pending 1 last-delivered-id 1-1 entries-read 1 lag 1",
        ),
    ];
    let id = |ms: u64, seq: u64| [ms.to_be_bytes(), seq.to_be_bytes()].concat();
    // Two entries with the same fields, 1-1 and 2-0, and different values.
    let block =
        listpack(&["2", "0", "1", "a", "0", "2", "0", "0", "x", "4", "2", "1", "-1", "y", "4"]);
    let begin = [&[1][..], &text(&id(1, 1)), &text(&block), &[2, 2, 0]].concat();
    let seen = 1_700_000_000_000_u64.to_le_bytes();
    let pending = [&id(1, 1)[..], &seen, &[3]].concat();
    let consumer = |active: &[u8]| [&[1][..], &text(b"c"), &seen, active, &[1], &id(1, 1)].concat();
    let group = |read: &[u8], active: &[u8]| {
        [&[1][..], &text(b"g"), &[1, 1], read, &[1], &pending, &consumer(active)].concat()
    };
    let counters = [1, 1, 0, 0, 2];
    // Deduplication for 100 s and at most 100 messages: producer p has sent m, which became 1-1.
    let producers =
        [&[0x40, 100, 0x40, 100, 1][..], &text(b"p"), &[1], &text(b"m"), &[1, 1, 1, 0]].concat();
    // Entry 2-0 was released by its consumer.
    let released = [&id(2, 0)[..], &[0; 8], &[1]].concat();
    let two =
        [&[1][..], &text(b"g"), &[2, 0, 2, 2], &pending, &released, &consumer(&seen)].concat();
    let returned = [&begin[..], &counters, &two, &[1], &id(2, 0), &[0x40, 100, 0x40, 100, 0, 0, 0]];
    vec![
        sample("stream of 5.0", 9, 15, [&begin[..], &group(&[], &[])].concat(), ALL),
        sample("stream of 7.0", 10, 19, [&begin[..], &counters, &group(&[1], &[])].concat(), ALL),
        sample("stream of 7.2", 11, 21, [&begin[..], &counters, &group(&[1], &seen)].concat(), ALL),
        sample(
            "stream of 8.6",
            13,
            26,
            [&begin[..], &counters, &group(&[1], &seen), &producers].concat(),
            ALL,
        ),
        sample(
            "stream of 8.8",
            14,
            27,
            returned.concat(),
            &[("xrange k - +", "1-1 a x 2-0 a y"), ("xpending k g", "2 1-1 2-0 c 1")],
        ),
    ]
}

/// Corrupts `bytes` at 1 to 4 positions from offset `from`, in ways that affect a reader.
pub fn mutate(bytes: &mut Vec<u8>, from: usize, random: &mut base::random::Random) {
    // The most significant byte values: lengths, opcodes, string encodings and listpack element headers.
    const MARKS: [u8; 18] = [
        0, 1, 2, 0x3f, 0x40, 0x7f, 0x80, 0x81, 0xc0, 0xc2, 0xc3, 0xe0, 0xf0, 0xf3, 0xf7, 0xfa,
        0xfe, 0xff,
    ];
    for _ in 0..=random.below(4) {
        let mut below = |len: usize| usize::try_from(random.below(len as u64)).unwrap();
        if bytes.len() <= from + 1 {
            return;
        }
        let place = from + below(bytes.len() - from);
        match below(7) {
            0 => bytes[place] ^= 1 << below(8),
            1 => bytes[place] = u8::try_from(below(256)).unwrap(),
            2 => bytes[place] = MARKS[below(MARKS.len())],
            3 => bytes.insert(place, MARKS[below(MARKS.len())]),
            4 => drop(bytes.remove(place)),
            // Copy one byte over another, which preserves the lengths.
            5 => bytes[place] = bytes[from + below(bytes.len() - from)],
            _ => {
                let piece_at = from + below(bytes.len() - from);
                let len = below(40).min(bytes.len() - piece_at);
                let piece = bytes[piece_at..piece_at + len].to_vec();
                bytes.splice(place..place, piece);
            }
        }
    }
}

/// Scales the iteration count `usual` for longer runs, which set `PROPTEST_CASES`.
pub fn times(usual: u64) -> u64 {
    /// The number of property test cases in a normal run.
    const USUAL_CASES: u64 = 1000;
    let cases = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    usual * cases.map_or(1, |cases: u64| (cases / USUAL_CASES).max(1))
}
