//! An event loop continues on a spare thread during a slow command.

use crate::support::server::{Server, ask, request, wait_until};
use crate::support::slow_command::start_slow_save;
use resp::value::Value;

/// Returns a KEYS command that compares each byte of each key with about 1,000 characters.
fn slow_keys() -> Vec<u8> {
    request(&["keys", &format!("*[{}]", "bcdefgh".repeat(150))])
}

#[test]
fn health_checks_pass_until_the_server_is_hung() {
    for (timeout, expected) in [("600000", "PONG"), ("500", "BUSY")] {
        let server = Server::start(&["--hang-timeout", timeout]);
        let mut sentinels = [(); 2].map(|()| server.connect());
        for sentinel in &mut sentinels {
            sentinel.call(&["client", "setname", "sentinel-1-cmd"]);
        }
        let mut slow = server.connect();
        slow.call(&["set", "k", "v"]);
        start_slow_save(&server, &mut slow, 600);
        for sentinel in &mut sentinels {
            assert!(ask(sentinel, "info").starts_with("TRYAGAIN"));
            wait_until(|| ask(sentinel, "ping").starts_with(expected), || format!("no {expected}"));
            assert_eq!(ask(&mut server.connect(), "ping"), "PONG");
        }
    }
}

#[test]
fn connections_lose_nothing_when_the_thread_changes() {
    let server = Server::start(&["--io-threads", "1"]);
    let [mut slow, mut reader, mut publisher] = [(); 3].map(|()| server.connect());
    let value: String =
        (0..1_000_000).flat_map(|number: u32| [number.to_string(), " ".into()]).collect();
    // The socket does not accept this reply at once, so its send is in progress during the change.
    reader.send(&request(&["echo", &value]));
    reader.stream.peek(&mut [0]).unwrap();
    slow.call(&["hello", "3"]);
    slow.call(&["subscribe", "news"]);
    let mut published = 0;
    let mut key = "a".repeat(4_000);
    let is_running = |slow: &std::net::TcpStream| {
        slow.set_nonblocking(true).unwrap();
        let is_empty = slow.peek(&mut [0]).is_err();
        slow.set_nonblocking(false).unwrap();
        is_empty
    };
    // The key grows until several messages are published during one command.
    while published < 3 {
        key = key.repeat(2);
        assert!(key.len() < 50 << 20, "no client is served during a slow command");
        slow.call(&["set", &key, "v"]);
        slow.send(&[slow_keys(), request(&["echo", "next"])].concat());
        published = 0;
        while published < 3 && is_running(&slow.stream) {
            publisher.call(&["publish", "news", &published.to_string()]);
            // The event loop has now delivered the message, unless it is deferred.
            publisher.call(&["ping"]);
            published += 1;
        }
        let (pushes, replies): (Vec<_>, Vec<_>) = (0..published + 2)
            .map(|_| slow.reply())
            .partition(|reply| matches!(reply, Value::Push(_)));
        let bulk = |text: &str| Value::Bulk(text.into());
        assert_eq!(replies, [Value::Array(Vec::new()), bulk("next")]);
        for (number, push) in pushes.into_iter().enumerate() {
            assert_eq!(
                push,
                Value::Push(["message", "news", &number.to_string()].map(bulk).into())
            );
        }
    }
    reader.send(&request(&["ping"]));
    assert!(reader.reply() == Value::Bulk(value.into_bytes()));
    reader.expect(b"+PONG\r\n");
}
