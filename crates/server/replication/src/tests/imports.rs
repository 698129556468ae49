//! Tests that data from other servers gives the same result for each import method: as a snapshot, as the base of an
//! append-only file, key by key, and by a full sync.

#[path = "../../../../storage/rdb/tests/corpus/mod.rs"]
mod corpus;
#[path = "../../../../storage/rdb/tests/corpus/servers.rs"]
mod servers;

use super::{FakePrimary, Server, settings, until};
use conf::ProtectedAction;
use persist::append_only::{self, load};
use persist::check::{Bar, check_rdb};
use persist::snapshot::LoadOptions;
use rdb::checksum::Checksum;
use rdb::format::{opcode, value_type};
use rdb::{Item, Loader, Options, Writer};
use std::fs;

/// An import method: loads the keys of a snapshot into a server.
type ImportMethod = fn(&Server, &[u8]);

const IMPORT_METHODS: [(&str, ImportMethod); 4] = [
    ("as snapshot", reload),
    ("as base of an append-only file", load_base),
    ("by RESTORE", restore),
    ("by a full synchronization", synchronize),
];

fn reload(server: &Server, snapshot: &[u8]) {
    fs::write(server.dir.join("dump.rdb"), snapshot).unwrap();
    server.client().check("DEBUG RELOAD NOSAVE", "+OK\r\n");
}

fn load_base(server: &Server, snapshot: &[u8]) {
    let aof_directory = server.dir.join("appendonlydir");
    fs::create_dir(&aof_directory).unwrap();
    let manifest = "file base seq 1 type b\nfile increment seq 1 type i\n";
    fs::write(aof_directory.join("appendonly.aof.manifest"), manifest).unwrap();
    fs::write(aof_directory.join("base"), snapshot).unwrap();
    fs::write(aof_directory.join("increment"), "").unwrap();
    let node = &server.node;
    let directory = append_only::directory(node.settings(), node.persistence().disk());
    let found = load::find(&directory, None).unwrap().unwrap();
    let loaded = load::load(node, &directory, found, LoadOptions::of(node, None)).unwrap();
    drop(loaded.dataset.install(node, &node.data().keyspace().global_lock.exclusive()));
}

/// Restores each key from the payload that DUMP would return on the originating server. Some keys may be rejected.
fn restore(server: &Server, snapshot: &[u8]) {
    let mut client = server.client();
    let mut loader = Loader::new(snapshot).keep_modules(true);
    let mut begin = 0;
    while let Some(item) = loader.next_item().unwrap() {
        let end = usize::try_from(loader.offset()).unwrap();
        match item {
            Item::SelectDb(db) => client.check(&format!("SELECT {db}"), "+OK\r\n"),
            Item::Key(key) => {
                let mut record = &snapshot[begin..end];
                loop {
                    record = match record[0] {
                        opcode::EXPIRE_MS => &record[9..],
                        opcode::FREQUENCY => &record[2..],
                        _ => break,
                    };
                }
                let kind = record[0];
                let name_len = usize::from(record[1]);
                assert_eq!(record[2..2 + name_len], key.key);
                let mut payload = [&[kind], &record[2 + name_len..]].concat();
                payload.extend_from_slice(&loader.version().to_le_bytes());
                let mut sum = Checksum::new();
                sum.update(&payload);
                payload.extend_from_slice(&sum.value().to_le_bytes());
                let at = key.attributes.expire_at.map_or(0, |at| at.0).to_string();
                let words = [&b"RESTORE"[..], &key.key, at.as_bytes(), &payload, b"ABSTTL"];
                client.request(words.into_iter());
            }
            _ => {}
        }
        begin = end;
    }
}

fn synchronize(server: &Server, snapshot: &[u8]) {
    let primary = FakePrimary::new();
    server.follow(Some(primary.port));
    let (mut reader, _) = primary.accept();
    FakePrimary::send_snapshot(&mut reader, 0, snapshot);
    until("the link is up", || server.is_linked());
}

/// Imports the snapshot with each method. Returns the common digest and the reply to `line`.
fn digest(name: &str, snapshot: &[u8], line: &str) -> (String, String) {
    digest_by(&IMPORT_METHODS, name, snapshot, line)
}

/// Like `digest`, but uses only the given methods.
fn digest_by(
    ways: &[(&str, ImportMethod)],
    name: &str,
    snapshot: &[u8],
    line: &str,
) -> (String, String) {
    let mut digests = ways.iter().map(|(how, way)| {
        let with = settings();
        with.enable_debug_command.set(ProtectedAction::Yes);
        let server = Server::start(with);
        way(&server, snapshot);
        let mut client = server.client();
        (how, (client.run("DEBUG DIGEST"), client.run(line)))
    });
    let (first, expected) = digests.next().unwrap();
    for (how, found) in digests {
        assert_eq!(found, expected, "{name}, {how} and {first}");
    }
    expected
}

#[test]
fn server_snapshots_load_identically_with_each_method() {
    for (name, digits, _) in servers::SNAPSHOTS {
        // Member expiration times, which only Redoubt has, are not included in DUMP payloads.
        if !name.starts_with("redoubt") {
            let (_, text) = digest(name, &servers::unhex(digits), "GET text");
            assert_eq!(text, "$5\r\nhello\r\n");
        }
    }
}

/// The samples include encodings that none of the test servers write.
#[test]
fn every_encoding_loads_identically_with_each_method() {
    for sample in corpus::samples() {
        let (_, count) = digest(sample.name, &sample.file(), "DBSIZE");
        assert_eq!(count, ":1\r\n", "{}", sample.name);
    }
}

/// Returns the output of `check-rdb` for a snapshot.
fn checked(snapshot: &[u8]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dump.rdb");
    fs::write(&file, snapshot).unwrap();
    let mut out = Vec::new();
    check_rdb(
        "check-rdb",
        &[file.to_str().unwrap().to_owned()],
        true.into(),
        &mut out,
        &Bar::default(),
    );
    String::from_utf8(out).unwrap()
}

/// Checks that a replica does not come online if a key of its primary is missing.
fn check_that_a_full_sync_fails(snapshot: &[u8]) {
    let primary = FakePrimary::new();
    let server = Server::start(settings());
    server.follow(Some(primary.port));
    let (mut reader, _) = primary.accept();
    FakePrimary::send_snapshot(&mut reader, 0, snapshot);
    let info = || server.client().run("INFO replication");
    until("the cause is in INFO", || info().contains("1 keys have damaged values"));
    assert!(info().contains("master_link_status:down") && info().contains("slave_priority:0"));
    server.client().check("DBSIZE", ":0\r\n");
}

/// An inconsistent or invalid value does not affect other keys. It is loaded if its meaning is unambiguous.
#[test]
fn invalid_values_are_handled_identically_with_each_method() {
    const PACK_ENDS_EARLY: &[u8] = b"\x0d\x0c\0\0\0\x02\0\x81f\x02\x81v\x02\xff";
    const PACK_COUNTS_WRONG: &[u8] = b"\x0d\x0d\0\0\0\x03\0\x81f\x02\x81v\x02\xff";
    const TWO_SCORES: &[u8] = b"\x02\x01a\0\0\0\0\0\0\xf0\x3f\x01a\0\0\0\0\0\0\0\x40";
    /// The block of one entry, 1-0 f v, and a length of 7.
    const STREAM: &[u8] = b"\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\
        \x1d\x1d\0\0\0\x0a\0\x01\x01\0\x01\x01\x01\x81f\x02\0\x01\x02\x01\0\x01\0\x01\x81v\x02\x04\x01\xff\
        \x07\x01\0\0";
    // The type, the value and the finding of `check-rdb`. A finding that starts with "has" is repaired.
    let rows: [(u8, &[u8], &str); 15] = [
        (value_type::SET, b"\0", "is empty"),
        (value_type::SET, b"\x03\x01a\x01b\x01a", "has duplicate elements"),
        (value_type::SET_INTSET, b"\x0c\x02\0\0\0\x02\0\0\0\x05\0\x03\0", "is lost: intset"),
        (value_type::SET_LISTPACK, PACK_ENDS_EARLY, "is lost: listpack"),
        (value_type::HASH, b"\0", "is empty"),
        (value_type::HASH, b"\x02\x01f\x01v\x01f\x01w", "has duplicate elements"),
        (value_type::HASH_LISTPACK, PACK_ENDS_EARLY, "is lost: listpack"),
        (value_type::HASH_LISTPACK, PACK_COUNTS_WRONG, "is lost: listpack"),
        (value_type::HASH_LISTPACK, b"\x03odd", "is lost: listpack"),
        (value_type::LIST_QUICKLIST_2, b"\0", "is empty"),
        (value_type::LIST_QUICKLIST_2, b"\x01\x07\x01a", "is lost: an unknown kind of list node"),
        (value_type::LIST_ZIPLIST, b"\x03odd", "is lost: ziplist"),
        (value_type::ZSET_2, TWO_SCORES, "has duplicate elements"),
        (
            value_type::ZSET_2,
            b"\x01\x01a\0\0\0\0\0\0\xf8\x7f",
            "is lost: a score that is not a number",
        ),
        (value_type::STREAM, STREAM, "has an incorrect length"),
    ];
    for (kind, value, finding) in rows {
        let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
        writer.select(0, 3, 0).unwrap();
        let odd = [&[kind, 3][..], b"odd", value].concat();
        writer.records(&[b"\0\x01a\x01v", &*odd, b"\0\x01b\x01v"].concat()).unwrap();
        let snapshot = writer.finish().unwrap();
        let output = checked(&snapshot);
        assert!(output.contains(&format!("Key 'odd' {finding}")), "type {kind}: {output}");
        let is_there = finding.starts_with("has ");
        // RESTORE rejects the values that the other methods repair.
        let repairs = |(how, _): &(&str, ImportMethod)| !is_there || *how != "by RESTORE";
        let mut ways: Vec<(&str, ImportMethod)> =
            IMPORT_METHODS.into_iter().filter(repairs).collect();
        if finding.starts_with("is lost") {
            ways.retain(|(how, _)| *how != "by a full synchronization");
            check_that_a_full_sync_fails(&snapshot);
        }
        let (_, found) = digest_by(&ways, finding, &snapshot, "EXISTS a b odd");
        assert_eq!(found, format!(":{}\r\n", 2 + u8::from(is_there)), "type {kind}, {finding}");
    }
}
