//! Snapshots requested by clients, as `redis-cli --rdb` and `--functions-rdb` do.

use crate::support::server::{Server, ask, request};
use std::io::Read;

/// Returns the `SYNC` payload, up to its EOF mark, for these values of `rdb-filter-only`.
fn snapshot(server: &Server, filters: &[&str]) -> Vec<u8> {
    const MARK_BYTES: usize = 40;
    let mut client = server.connect();
    for filter in filters {
        client.send(&request(&["replconf", "rdb-filter-only", filter]));
        client.expect(b"+OK\r\n");
    }
    client.send(b"REPLCONF capa eof\r\n");
    client.expect(b"+OK\r\n");
    client.send(b"SYNC\r\n");
    let mut got = Vec::new();
    let mut byte = [0];
    loop {
        client.stream.read_exact(&mut byte).unwrap();
        got.extend(byte);
        // Keepalive newlines may precede the payload.
        let text = got.trim_ascii_start();
        let mark = text.strip_prefix(b"$EOF:").and_then(|rest| rest.get(..MARK_BYTES));
        if mark.is_some_and(|mark| text.len() > 2 * MARK_BYTES && text.ends_with(mark)) {
            return got;
        }
    }
}

#[test]
fn a_filtered_snapshot_contains_no_keys() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    server.connect().call(&["set", "customer", "secret"]);
    for (filters, has_keys) in [
        (&[][..], true),
        (&["functions"], false),
        (&["FUNCTIONS"], false),
        (&[""], false),
        (&["functions", ""], false),
    ] {
        let snapshot = snapshot(&server, filters);
        let found = snapshot.windows(8).any(|bytes| bytes == b"customer");
        assert_eq!(found, has_keys, "{filters:?}");
    }
}

#[test]
fn a_conflict_with_a_local_key_of_a_writable_replica_causes_no_full_sync() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port, "--replica-read-only", "no"]);
    let mut writer = primary.connect();
    let mut local = replica.connect();
    ask(&mut writer, "set marker first");
    base::poll::until(|| ask(&mut local, "get marker") == "first");
    assert_eq!(ask(&mut local, "mset counter text own value queue text"), "OK");
    // The last command fails on a key that no client of the replica has written.
    for line in ["incr counter", "rpush queue a b", "lmove queue list left left", "lset list 0 c"] {
        ask(&mut writer, line);
    }
    ask(&mut writer, "set marker second");
    base::poll::until(|| ask(&mut local, "get marker") == "second");
    assert_eq!(ask(&mut local, "get counter"), "text");
    assert_eq!(ask(&mut local, "get own"), "value");
    assert_eq!(primary.info("sync_full"), 1);
    replica.wait_for_log("Skipped incr from the primary");
}
