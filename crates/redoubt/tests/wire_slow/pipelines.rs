//! Clients that send an entire pipeline before they read the first reply, as most clients do.

use crate::support::server::{Client, Server, request, wait_until};
use resp::value::Value;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// The timeout of socket operations.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Connects through the server's Unix socket `s`, which buffers little unread data.
fn connect_unix(server: &Server) -> Client<UnixStream> {
    let stream = UnixStream::connect(server.dir.path().join("s")).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    Client::new(stream)
}

/// Sends a request `count` times, and only then reads the replies.
fn send_all_then_read<S: Read + Write>(
    client: &mut Client<S>,
    request: &[u8],
    reply: &[u8],
    count: usize,
) {
    client.send(&request.repeat(count));
    for _ in 0..count {
        client.expect(reply);
    }
}

#[test]
fn a_pipeline_can_be_sent_before_any_reply_is_read() {
    let server = Server::start(&["--unixsocket", "s", "--appendonly", "yes"]);
    let mut other = server.connect();
    let value = "x".repeat(10_000);
    let response = format!("$10000\r\n{value}\r\n").into_bytes();
    other.call(&["set", "k", &value]);
    other.call(&["rpush", "l", &value, &value]);
    let list = [&b"*2\r\n"[..], &response, &response].concat();
    for (args, reply) in [
        (&["get", "k"][..], &response),
        (&["lrange", "l", "0", "-1"], &list),
        (&["getset", "k", &value], &response),
    ] {
        send_all_then_read(&mut connect_unix(&server), &request(args), reply, 1_500);
    }
    // Over TCP, both sides buffer several megabytes.
    let echo = request(&["echo", &value]);
    send_all_then_read(&mut server.connect(), &echo, &response, 3_000);
    other.set("appendfsync", "always");
    let append = request(&["setrange", "k", "0", &value]);
    let both = [&append[..], &request(&["get", "k"])].concat();
    let replies = [&b":10000\r\n"[..], &response].concat();
    send_all_then_read(&mut connect_unix(&server), &both, &replies, 1_500);
}

#[test]
fn unread_replies_use_only_their_size_and_block_no_other_client() {
    const COUNT: usize = 20_000;
    let server = Server::start(&["--unixsocket", "s", "--io-threads", "1"]);
    let mut other = server.connect();
    other.call(&["set", "k", &"x".repeat(990)]);
    let mut client = connect_unix(&server);
    client.send(&request(&["get", "k"]).repeat(COUNT));
    server.wait_for_info_that("total_commands_processed", |count| count > COUNT as u64);
    let held = server.info("mem_clients_normal");
    assert!((19_000_000..22_000_000).contains(&held), "{held} bytes");
    assert_eq!(other.call(&["strlen", "k"]), Value::Integer(990));
    let reply = format!("$990\r\n{}\r\n", "x".repeat(990)).into_bytes();
    for _ in 0..COUNT {
        client.expect(&reply);
    }
    server.wait_for_info_that("mem_clients_normal", |bytes| bytes < 1_000_000);
}

/// Matches the behavior of Redis 7.4.3 and later.
#[test]
fn an_unauthenticated_client_that_does_not_read_is_closed() {
    let server = Server::start(&["--unixsocket", "s", "--requirepass", "secret"]);
    let mut other = server.connect();
    other.call(&["auth", "secret"]);
    let mut unauthenticated = connect_unix(&server);
    // The server may close the connection before it has read everything.
    let _ = unauthenticated.stream.write_all(&b"PING\r\n".repeat(100_000));
    let mut clients = || {
        let Value::Bulk(list) = other.call(&["client", "list"]) else { panic!("a list") };
        String::from_utf8(list).unwrap().lines().count()
    };
    wait_until(|| clients() == 1, || "the unauthenticated client is still connected".to_owned());
    assert!(unauthenticated.rest().len() < 1 << 20);
}

#[test]
fn a_half_closed_client_gets_all_replies() {
    let server = Server::start(&["--unixsocket", "s"]);
    server.connect().call(&["set", "k", &"x".repeat(10_000)]);
    let mut client = connect_unix(&server);
    client.send(&request(&["get", "k"]).repeat(1_000));
    client.stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(client.rest().len(), 1_000 * (10_000 + b"$10000\r\n\r\n".len()));
    server.wait_for_info("connected_clients", 1);
}

#[test]
fn a_client_that_disconnects_without_reading_is_freed() {
    let server = Server::start(&["--unixsocket", "s"]);
    server.connect().call(&["set", "k", &"x".repeat(10_000)]);
    for wait in [false, true] {
        let mut client = connect_unix(&server);
        client.send(&request(&["get", "k"]).repeat(3_000));
        if wait {
            server.wait_for_info_that("mem_clients_normal", |bytes| bytes > 20_000_000);
        }
        drop(client);
        server.wait_for_info("connected_clients", 1);
    }
}

#[test]
fn connections_move_to_one_event_loop_without_losing_requests_or_messages() {
    use resp::value::Value;
    let server = Server::start(&[]);
    // Each pair has a client on both event loops.
    let [mut subscribers, mut caches, mut writers] =
        [(); 3].map(|()| [(); 2].map(|()| server.connect()));
    for (subscriber, cache) in subscribers.iter_mut().zip(&mut caches) {
        subscriber.call(&["subscribe", "channel"]);
        cache.call(&["hello", "3"]);
        cache.call(&["client", "tracking", "on", "bcast"]);
    }
    assert_eq!(server.info("io_threads_active"), 1);
    server.connect().set("io-threads-always-active", "no");
    for writer in &mut writers {
        writer.send(b"INC");
    }
    let mut count = 0;
    let mut round = || {
        for writer in &mut writers {
            count += 1;
            writer.send(format!("R n\r\nPUBLISH channel {count}\r\nINC").as_bytes());
            assert_eq!([writer.reply(), writer.reply()], [count, 2].map(Value::Integer));
            let message =
                ["message", "channel", &count.to_string()].map(|text| Value::Bulk(text.into()));
            for (subscriber, cache) in subscribers.iter_mut().zip(&mut caches) {
                assert_eq!(subscriber.reply(), Value::Array(message.to_vec()));
                assert!(matches!(cache.reply(), Value::Push(_)));
            }
        }
    };
    base::poll::until(|| {
        round();
        server.info("io_threads_active") == 0
    });
    round();
}
