//! Snapshots requested by clients, as `redis-cli --rdb` and `--functions-rdb` do.

use crate::support::server::{Server, request};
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
