//! Tests of SCAN: errors and options.

use crate::harness::{Server, scan};
use std::collections::BTreeSet;

fn all(server: &mut Server, options: &str) -> Vec<String> {
    let mut cursor = 0;
    let mut keys = Vec::new();
    loop {
        let (next, more) = scan(server, cursor, options);
        keys.extend(more);
        if next == 0 {
            return keys;
        }
        cursor = next;
    }
}

#[test]
fn cursors_and_options() {
    let mut server = Server::new();
    for (line, expected) in [
        ("scan abc", "-ERR invalid cursor\r\n"),
        ("scan 18446744073709551616", "-ERR invalid cursor\r\n"),
        ("scan ''", "-ERR invalid cursor\r\n"),
        ("scan -1", "-ERR invalid cursor\r\n"),
        ("scan '1 '", "-ERR invalid cursor\r\n"),
        ("scan 0 foo", "-ERR syntax error\r\n"),
        ("scan 0 count 0", "-ERR syntax error\r\n"),
        ("scan 0 count -5", "-ERR syntax error\r\n"),
        ("scan 0 count abc", "-ERR value is not an integer or out of range\r\n"),
        ("scan 0 count", "-ERR syntax error\r\n"),
        ("scan 0 match", "-ERR syntax error\r\n"),
        ("scan 0", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("scan ' 0'", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("mset one 1 two 2 three 3", "+OK\r\n"),
        ("scan 0 match t*o", "*2\r\n$1\r\n0\r\n*1\r\n$3\r\ntwo\r\n"),
        ("scan 0 type hash", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("scan 0 match one type STRING", "*2\r\n$1\r\n0\r\n*1\r\n$3\r\none\r\n"),
    ] {
        server.check(line, expected);
    }
    server.set_expired("gone", "v");
    for (line, expected) in [
        ("scan 0 type hash match g*", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("dbsize", ":4\r\n"),
        ("scan 0 match g*", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("dbsize", ":3\r\n"),
        ("scan 0 type nope", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("scan", "-ERR wrong number of arguments for 'scan' command\r\n"),
    ] {
        server.check(line, expected);
    }
    assert_eq!(scan(&mut server, 0, "match *").1.len(), 3);
    for cursor in [u64::MAX, u64::MAX - 1, 1 << 40, 1023, 1 << 63, (1 << 50) + 1023] {
        scan(&mut server, cursor, "");
    }
}

#[test]
fn count_bounds_a_call_and_an_idle_scan_has_no_duplicates() {
    let mut server = Server::new();
    for number in 0..3000 {
        server.line(&format!("set key:{number} {{tag}}"));
        server.line(&format!("set {{tag}}:{number} v"));
    }
    for options in ["", "count 1", "count 100", "count 100000"] {
        let keys = all(&mut server, options);
        let different: BTreeSet<_> = keys.iter().collect();
        assert_eq!((keys.len(), different.len()), (6000, 6000), "{options}");
    }
    let (_, keys) = scan(&mut server, 0, "count 100");
    assert!((100..200).contains(&keys.len()), "{}", keys.len());
    assert_eq!(scan(&mut server, 0, "count 100000").0, 0);
}

#[test]
fn expired_keys_are_removed_and_logged() {
    let mut server = Server::new();
    server.set_expired("k", "v");
    server.check_log("scan 0", &["DEL k"]);
    server.set_expired("k", "v");
    for line in ["multi", "set a 1", "scan 0", "set b 2"] {
        server.line(line);
    }
    server.check_log("exec", &["MULTI", "set a 1", "DEL k", "set b 2", "EXEC"]);
}

#[test]
fn in_a_transaction_that_holds_shards() {
    let mut server = Server::new();
    for line in ["set a 1", "multi", "incr a", "scan 0", "dbsize", "randomkey", "keys *"] {
        server.line(line);
    }
    let one = "*1\r\n$1\r\na\r\n";
    let scanned = format!("*2\r\n$1\r\n0\r\n{one}");
    server.check("exec", &format!("*5\r\n:2\r\n{scanned}:1\r\n$1\r\na\r\n{one}"));
}
