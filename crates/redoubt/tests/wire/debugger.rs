//! The Lua debugger: the client receives the same output as from Redis, and other clients are still served.

use crate::support::server::{Client, Server, request, wait_until};
use resp::value::Value;
use std::net::TcpStream;

/// Debugger sessions recorded with Redis.
const SESSIONS: &str = include_str!("debugger.txt");
/// The data that the sessions' scripts use.
const DATA: [&[&str]; 5] = [
    &["flushall"],
    &["set", "k", "5"],
    &["hset", "h", "f", "v"],
    &["sadd", "s", "a"],
    &["zadd", "z", "1.5", "m"],
];

/// Formats a reply as in the recorded sessions, without function addresses.
fn shown(value: &Value) -> String {
    let text = match value {
        Value::Array(values) => {
            format!("[{}]", values.iter().map(shown).collect::<Vec<_>>().join(", "))
        }
        Value::Simple(text) => format!("+{}", String::from_utf8_lossy(text)),
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Value::Bulk(text) => format!("${}", String::from_utf8_lossy(text)),
        Value::Integer(number) => format!(":{number}"),
        other => format!("{other:?}"),
    };
    match text.split_once("@0x") {
        Some((before, address)) => {
            let rest = address.trim_start_matches(|digit: char| digit.is_ascii_hexdigit());
            format!("{before}@0x0{rest}")
        }
        None => text,
    }
}

/// Appends the debugger's output to `lines`. Returns whether the session has ended.
fn record_output(response: &Value, lines: &mut Vec<String>) -> bool {
    let Value::Array(response) = response else { panic!("{response:?}") };
    lines.extend(response.iter().map(shown));
    response.contains(&Value::Simple(b"<endsession>".to_vec()))
}

/// Replays the session in `lines` and returns the result in the same format.
fn replay(client: &mut Client<TcpStream>, mode: &str, lines: &[&str]) -> Vec<String> {
    let of = |mark: &str| -> Vec<&str> {
        lines.iter().filter_map(|line| line.strip_prefix(mark)).collect()
    };
    let args = of("@ ")[0];
    let script = of("| ").join("\n");
    let mut replayed: Vec<String> =
        lines[..=of("| ").len()].iter().map(|&line| line.into()).collect();
    client.call(&["script", "debug", mode]);
    let words: Vec<&str> = ["eval", &script].into_iter().chain(args.split(' ')).collect();
    let mut has_ended = record_output(&client.call(&words), &mut replayed);
    for step in of("> ") {
        assert!(!has_ended, "before {step}: {replayed:#?}");
        replayed.push(format!("> {step}"));
        let words = step.splitn(if step.starts_with("e ") { 2 } else { usize::MAX }, ' ');
        has_ended = record_output(&client.call(&words.collect::<Vec<_>>()), &mut replayed);
    }
    assert!(has_ended, "{replayed:#?}");
    replayed.push(format!("= {}", shown(&client.reply())));
    assert_eq!(client.rest(), b"");
    replayed
}

#[test]
fn the_debugger_output_matches_redis() {
    let server = Server::start(&[]);
    let lines: Vec<&str> = SESSIONS.lines().skip(2).collect();
    for session in lines.split_inclusive(|line| line.starts_with("k ")) {
        for mode in ["sync", "yes"] {
            let mut client = server.connect();
            for command in DATA {
                client.call(command);
            }
            let mut replayed = replay(&mut client, mode, session);
            let mut kept = server.connect();
            replayed.push(format!("k {}", shown(&kept.call(&["get", "k"]))));
            let mut expected: Vec<String> = session.iter().map(|&line| line.into()).collect();
            if mode == "yes" {
                *expected.last_mut().unwrap() = "k $5".to_owned();
            }
            assert_eq!(replayed, expected, "{mode}");
        }
    }
}

/// Copying the script takes so long that a spare thread continues the event loop, which has no other client.
#[test]
fn a_session_starts_after_a_slow_request() {
    let server = Server::start(&[]);
    let script = format!("local one = 1\nreturn one --{}", "x".repeat(32 << 20));
    let mut client = server.connect();
    client.call(&["script", "debug", "yes"]);
    assert!(!record_output(&client.call(&["eval", &script, "0"]), &mut Vec::new()));
    assert!(record_output(&client.call(&["continue"]), &mut Vec::new()));
    assert_eq!(client.reply(), Value::Integer(1));
}

/// Neither an idle debugger client nor a disconnected one blocks other clients.
#[test]
fn other_clients_are_served_during_a_session() {
    let server = Server::start(&["--busy-reply-threshold", "50"]);
    let mut other = server.connect();
    other.call(&["set", "k", "1"]);
    let start_debugger = |mode: &str| {
        let mut client = server.connect();
        client.call(&["script", "debug", mode]);
        client.call(&["eval", "redis.call('incr', 'k')\nreturn redis.call('get', 'k')", "0"]);
        client
    };
    let copying = start_debugger("yes");
    assert_eq!(other.call(&["incr", "k"]), Value::Integer(2));
    let mut alone = start_debugger("sync");
    assert_eq!(other.call(&["ping"]), Value::Simple(b"PONG".to_vec()));
    let busy = |reply: Value| matches!(reply, Value::Error(text) if text.starts_with(b"BUSY"));
    wait_until(|| busy(other.call(&["get", "k"])), || "the server is not busy".to_owned());
    assert_eq!(other.call(&["script", "kill"]), Value::Simple(b"OK".to_vec()));
    let response = shown(&alone.reply());
    assert_eq!(response, "[+<endsession>]");
    assert!(shown(&alone.reply()).starts_with("-ERR Script killed by user with SCRIPT KILL..."));
    assert_eq!(other.call(&["get", "k"]), Value::Bulk(b"2".to_vec()));
    let left = start_debugger("sync");
    drop((copying, left));
    wait_until(
        || other.call(&["get", "k"]) == Value::Bulk(b"3".to_vec()),
        || "the script did not finish".into(),
    );
    other.send(&request(&["ping"]));
    other.expect(b"+PONG\r\n");
}
