//! Data and configuration of Redis 8 and Valkey 9 in a running server: opaque values and structured logs.

use crate::support::server::{Server, ask, wait_until};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

/// The value of `VADD v VALUES 2 1 2 e` in Redis 8.8.
const VECTOR_SET: &[u8] = b"\x81\xbd\xe7-\xa2\xbb\x1e\xb4\x00\x02\x02\x02\x01\x02P\x01\x02\x00\x05\x01e\
    \x05\x02?\x7f\x02\x06\x02\x01\x02\x80\x01\x00\x00\x00\x02\x00\x02 \x02\x00\x02\x81?d\xf9.@\x0f\x1b\xbd\x00";
/// A value of the unknown module type `ReJSON-RM`, with one string.
const UNKNOWN: &[u8] = b"\x81\x45\xe2\x52\x38\xdf\x91\x30\x03\x05\x03doc\x00";
/// The record of `ARSET a 0 x` in Redis 8.8.
const ARRAY: &[u8] = b"\x1c\x01a\x01\x00\x00\x03\x01x";
/// Auxiliary data of a module.
const AUXILIARY: &[u8] = b"\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x02\x02\x05\x03abc\x00";

/// Starts a server that has loaded a snapshot with these records.
fn start_with(records: &[&[u8]], options: &[&str]) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let file = [b"REDIS0014\xfe\x00", &records.concat()[..], b"\xff\0\0\0\0\0\0\0\0"].concat();
    fs::write(dir.path().join("dump.rdb"), file).unwrap();
    let options = [options, &["--repl-diskless-sync-delay", "0", "--logfile", "log"]].concat();
    Server::start_in(dir, &options).unwrap_or_else(|(_, output)| panic!("{output}"))
}

fn log(server: &Server) -> String {
    fs::read_to_string(server.dir.path().join("log")).unwrap()
}

/// Returns the standard output of a subcommand.
fn output(arguments: &[&str]) -> String {
    String::from_utf8(Command::new(Server::program()).args(arguments).output().unwrap().stdout)
        .unwrap()
}

#[test]
fn opaque_data_survives_a_full_sync_and_a_save_and_is_reported() {
    let primary =
        start_with(&[b"\x07\x01u", UNKNOWN, b"\x07\x01v", VECTOR_SET, ARRAY, AUXILIARY], &[]);
    let replica = Server::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_info("opaque_keys", 1);
    assert_eq!(ask(&mut replica.connect(), "save"), "OK");
    let path = replica.dir.path().join("dump.rdb");
    let saved = fs::read(&path).unwrap();
    for record in [UNKNOWN, ARRAY, AUXILIARY] {
        assert!(saved.windows(record.len()).any(|window| window == record), "{record:?}");
    }
    let report = output(&["check-rdb", path.to_str().unwrap()]);
    for line in ["1 keys of type ReJSON-RM are opaque", "MODULE AUX for"] {
        assert!(report.contains(line), "{report}");
    }
    assert!(!report.contains("vectorset"), "{report}");
    let report = output(&["doctor", &format!("127.0.0.1:{}", replica.port)]);
    assert!(report.contains("has 1 opaque keys: ReJSON-RM=1"), "{report}");
}

#[test]
fn opaque_keys_migrate() {
    let source = start_with(&[b"\x07\x01v", UNKNOWN, ARRAY], &[]);
    let target = Server::start(&[]);
    let port = target.port.to_string();
    let reply =
        source.connect().call(&["migrate", "127.0.0.1", &port, "", "0", "60000", "keys", "v", "a"]);
    assert_eq!(reply.as_text().as_deref(), Some("OK"));
    assert_eq!([source.info("opaque_keys"), target.info("opaque_keys")], [0, 1]);
    assert_eq!(ask(&mut target.connect(), "type v"), "ReJSON-RM");
}

#[test]
fn a_valkey_replica_gets_no_snapshot_without_the_arrays() {
    let primary = start_with(&[ARRAY, b"\x00\x01k\x01v"], &[]);
    let mut replica = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    for request in ["REPLCONF version 9.1.0\r\n", "REPLCONF capa eof\r\n"] {
        replica.write_all(request.as_bytes()).unwrap();
        replica.read_exact(&mut [0; b"+OK\r\n".len()]).unwrap();
    }
    replica.write_all(b"PSYNC ? -1\r\n").unwrap();
    wait_until(|| log(&primary).contains("Valkey has no type 'array' (1 keys)"), || log(&primary));
    primary.wait_for_info("connected_slaves", 0);
}

#[test]
fn dropped_keys_are_reported_and_their_names_can_be_hidden() {
    for (hides, name) in [("no", "\"secret\""), ("yes", "\"*redacted*\"")] {
        let options = ["--allow-dropped-keys", "--hide-user-data-from-log", hides];
        let server = start_with(&[b"\x10\x06secret\x03odd"], &options);
        assert!(log(&server).contains(&format!("Dropped corrupt key {name} in database 0")));
        assert_eq!(log(&server).contains("secret"), hides == "no");
        let report = output(&["doctor", &format!("127.0.0.1:{}", server.port)]);
        assert!(report.contains("dropped 1 keys"), "{report}");
    }
}

#[test]
fn every_line_of_a_json_log_is_an_object() {
    let is_iso8601: fn(&str) -> bool = |text| chrono::DateTime::parse_from_rfc3339(text).is_ok();
    let is_number: fn(&str) -> bool = |text| text.parse::<u64>().is_ok();
    for (format, is_timestamp) in [("iso8601", is_iso8601), ("milliseconds", is_number)] {
        let server = start_with(&[], &["--log-format", "json", "--log-timestamp-format", format]);
        let log = log(&server);
        assert!(log.lines().count() > 2, "{log}");
        for line in log.lines() {
            let object: serde_json::Value = serde_json::from_str(line).unwrap();
            assert!(object["message"].is_string() && object["role"] == "primary", "{line}");
            assert!(is_timestamp(object["timestamp"].as_str().unwrap()), "{line}");
        }
    }
}

/// The expected arguments are those of Redis 8.8.
#[test]
fn slow_log_entries_are_truncated_as_configured() {
    let server =
        Server::start(&["--slowlog-entry-max-argc", "3", "--slowlog-entry-max-string-len", "4"]);
    let mut client = server.connect();
    client.set("slowlog-log-slower-than", "0");
    ask(&mut client, "del abcdefg b c");
    let entries = client.call(&["slowlog", "get", "1"]);
    let arguments = entries.as_array().unwrap()[0].as_array().unwrap()[3].as_array().unwrap();
    let arguments: Vec<_> = arguments.iter().filter_map(resp::Value::as_text).collect();
    assert_eq!(arguments, ["del", "abcd... (3 more bytes)", "... (2 more arguments)"]);
}
