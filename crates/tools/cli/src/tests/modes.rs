//! Tests of the special modes.

use super::*;

/// Mocks a SCAN in two steps, expecting the requests that redis-cli sends.
#[allow(clippy::unnecessary_wraps, reason = "a `Handler` may close the connection")]
fn scanned(request: &str) -> Option<&'static str> {
    Some(match request {
        "SCAN 0 MATCH u:*" | "SCAN 0" => "*2\r\n$1\r\n7\r\n*2\r\n$3\r\nu:1\r\n$3\r\nu 2\r\n",
        "SCAN 7 MATCH u:*" | "SCAN 7" => "*2\r\n$1\r\n0\r\n*1\r\n$3\r\nu\n3\r\n",
        "SCAN 0 MATCH a b COUNT 100 TYPE hash" => "*2\r\n$1\r\n0\r\n*0\r\n",
        _ => "-ERR no\r\n",
    })
}

#[test]
fn names_of_keys_are_listed_line_by_line() {
    let server = server(scanned);
    let rows: &[(&str, i32, &str, &str)] = &[
        ("--scan --pattern u:*", 0, "u:1\nu 2\nu\n3\n", ""),
        ("--scan --quoted-pattern \"\\x75:*\" -i 0.001", 0, "u:1\nu 2\nu\n3\n", ""),
        ("--no-raw --scan", 0, "\"u:1\"\n\"u 2\"\n\"u\\n3\"\n", ""),
        ("--scan --type hash --count 100 --quoted-pattern \"a\\x20b\"", 0, "", ""),
        ("--scan --pattern x", 1, "", "SCAN error: ERR no\n"),
        (
            "--quoted-pattern \"a --scan",
            1,
            "",
            "Invalid quoted string specified for --quoted-pattern.\n",
        ),
    ];
    for (line, code, output, errors) in rows {
        let expected = (*code, (*output).to_owned(), (*errors).to_owned());
        assert_eq!(run_line(&server, line, ""), expected, "{line}");
    }
}

#[allow(clippy::unnecessary_wraps, reason = "a `Handler` may close the connection")]
fn transferred(request: &str) -> Option<&'static str> {
    if let Some(mark) = request.strip_prefix("ECHO ") {
        return Some(Box::leak(format!("${}\r\n{mark}\r\n", mark.len()).into_boxed_str()));
    }
    Some(match request {
        "SYNC" => "\n\n$9\r\nREDIS0011",
        "REPLCONF rdb-filter-only functions" | "bad" => "-ERR no\r\n",
        _ => "+OK\r\n",
    })
}

#[test]
fn requests_and_snapshots_are_moved() {
    let server = server(transferred);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dump.rdb");
    let sent = |errors, replies| {
        format!(
            "All data transferred. Waiting for the last reply...\nLast reply received from server.\n\
             errors: {errors}, replies: {replies}\n"
        )
    };
    let rows: [(&str, &str, i32, String, &str); 6] = [
        ("--pipe", "*1\r\n$4\r\nping\r\nset a 1\r\n", 0, sent(0, 2), ""),
        ("--pipe", "ping\nbad\nping", 1, sent(1, 3), "ERR no\n"),
        ("--pipe", "", 0, sent(0, 0), ""),
        (
            "--rdb -",
            "",
            0,
            "REDIS0011".into(),
            "sending REPLCONF capa eof\nsending REPLCONF rdb-only 1\n\
             SYNC sent to master, writing 9 bytes to '-'\nTransfer finished with success.\n",
        ),
        (
            "--functions-rdb -",
            "",
            1,
            String::new(),
            "sending REPLCONF capa eof\nsending REPLCONF rdb-only 1\n\
             sending REPLCONF rdb-filter-only functions\nREPLCONF rdb-filter-only error: ERR no\n\
             Failed requesting functions only RDB from server, aborting\n",
        ),
        ("-t 5 ping", "", 0, "OK\n".into(), ""),
    ];
    for (line, input, code, output, errors) in rows {
        assert_eq!(run_line(&server, line, input), (code, output, errors.to_owned()), "{line}");
    }
    let until_a_mark = self::server(|request| {
        Some(match request {
            "SYNC" => concat!(
                "$EOF:0123456789012345678901234567890123456789\r\nREDIS0011",
                "0123456789012345678901234567890123456789"
            ),
            _ => "+OK\r\n",
        })
    });
    for server in [&server, &until_a_mark] {
        let (code, ..) = run_line(server, &format!("--rdb {}", file.display()), "");
        assert_eq!((code, std::fs::read(&file).unwrap()), (0, b"REDIS0011".to_vec()));
    }
}

#[allow(clippy::unnecessary_wraps, reason = "a `Handler` may close the connection")]
fn with_keys(request: &str) -> Option<&'static str> {
    Some(match request {
        "SCAN 0" => "*2\r\n$1\r\n7\r\n*2\r\n$1\r\na\r\n$2\r\nl1\r\n",
        "SCAN 7" => "*2\r\n$1\r\n0\r\n*2\r\n$2\r\nl2\r\n$4\r\ngone\r\n",
        "TYPE a" => "+string\r\n",
        "TYPE l1" | "TYPE l2" => "+list\r\n",
        "TYPE gone" => "+none\r\n",
        "STRLEN a" => ":4\r\n",
        "LLEN l1" | "OBJECT FREQ a" => ":2\r\n",
        "LLEN l2" | "OBJECT FREQ l1" => ":5\r\n",
        "DBSIZE" | "OBJECT FREQ l2" => ":3\r\n",
        "OBJECT FREQ gone" => "$-1\r\n",
        _ => "-ERR no\r\n",
    })
}

#[test]
fn the_largest_keys_are_found() {
    let server = server(with_keys);
    let expected = r#"
# Scanning all keys to find the biggest ones and the average size
# of each type. To reduce the load on the server, add -i 0.1, which
# pauses for 100 ms after every 100 SCAN calls.

[00.00%] Biggest string found so far '"a"' with 4 bytes
[00.00%] Biggest list   found so far '"l1"' with 2 items
[66.67%] Biggest list   found so far '"l2"' with 5 items

-------- summary -------

Sampled 3 keys in the keyspace!
Total key length in bytes is 5 (avg len 1.67)

Biggest string found '"a"' has 4 bytes
Biggest   list found '"l2"' has 5 items

1 strings with 4 bytes (33.33% of keys, avg size 4.00)
2 lists with 7 items (66.67% of keys, avg size 3.50)
0 sets with 0 members (00.00% of keys, avg size 0.00)
0 hashs with 0 fields (00.00% of keys, avg size 0.00)
0 zsets with 0 members (00.00% of keys, avg size 0.00)
0 streams with 0 entries (00.00% of keys, avg size 0.00)
"#;
    assert_eq!(run_line(&server, "--bigkeys", ""), (0, expected.to_owned(), String::new()));
    let (code, output, errors) = run_line(&server, "--hotkeys", "");
    let summary = "Sampled 4 keys in the keyspace!\nhot key found with counter: 5\tkeyname: \"l1\"\n\
                   hot key found with counter: 3\tkeyname: \"l2\"\nhot key found with counter: 2\tkeyname: \"a\"\n";
    assert!(code == 0 && output.ends_with(summary), "{output}");
    assert_eq!(errors, "Warning: OBJECT freq on '\"gone\"' failed (may have been deleted)\n");
}

#[test]
fn latency_in_a_pipe_is_one_line() {
    let server = server(redis);
    let (code, output, _) = run_line(&server, "--latency -i 0.01", "");
    assert_eq!((code, output.split(' ').count(), output.ends_with('\n')), (0, 4, true), "{output}");
    let (code, output, _) = run_line(&server, "--csv --latency -i 0.01", "");
    assert_eq!((code, output.split(',').count()), (0, 4), "{output}");
}

fn cluster_node(request: &str) -> Option<&'static str> {
    match request {
        "INFO cluster" => Some("$19\r\ncluster_enabled:1\r\n\r\n"),
        "set a 1" => Some("-MOVED 15495 127.0.0.1:1\r\n"),
        _ if request.starts_with("ECHO ") => None,
        _ => scanned(request),
    }
}

#[test]
fn modes_that_reach_one_shard_suggest_the_endpoint() {
    let node = server(cluster_node);
    for (mode, input) in [("--scan", ""), ("--pipe", "set a 1\r\n")] {
        let (code, output, errors) = run_line(&node, mode, input);
        assert!(!errors.contains("endpoint"), "{errors}");
        let with_redirects = run_line(&node, &format!("-c {mode}"), input);
        assert!(with_redirects.2.contains("endpoint"), "{with_redirects:?}");
        assert_eq!((with_redirects.0, with_redirects.1), (code, output));
    }
    assert_eq!(run_line(&server(scanned), "-c --scan", "").2, "");
}
