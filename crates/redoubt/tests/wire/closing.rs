//! Closing connections: by the client, by the server, half-closed, and while a command is blocked.

use crate::support::server::{Server, request, wait_until};
use resp::value::Value;

#[test]
fn quit_in_the_middle_of_a_pipeline() {
    let server = Server::start(&[]);
    let replies = server.connect().raw(b"INCR n\r\nINCR n\r\nQUIT\r\nINCR n\r\nINCR n\r\n");
    assert_eq!(replies, b":1\r\n:2\r\n+OK\r\n");
    assert_eq!(server.connect().call(&["get", "n"]), Value::Bulk(b"2".to_vec()));
}

#[test]
fn a_half_closed_client_gets_its_replies() {
    let server = Server::start(&[]);
    for _ in 0..20 {
        let mut client = server.connect();
        client.send(&b"PING\r\n".repeat(2_000));
        client.end_sending();
        assert_eq!(client.rest(), b"+PONG\r\n".repeat(2_000));
    }
}

#[test]
fn the_event_loops_count_their_connections_until_they_close() {
    let server = Server::start(&["--io-threads", "2"]);
    let mut observer = server.connect();
    let mut wait_for_total = |expected: usize| {
        let is_reached = || {
            let reply = observer.call(&["info", "threads"]);
            let text = reply.as_text().unwrap();
            let counts = text.split(":clients=").skip(1);
            let counts = counts.map(|rest| rest.split(',').next().unwrap().parse::<usize>());
            counts.map(Result::unwrap).sum::<usize>() == expected
        };
        wait_until(is_reached, || format!("the event loops do not report {expected} clients"));
    };
    let clients = [(); 5].map(|()| server.connect());
    wait_for_total(6);
    drop(clients);
    wait_for_total(1);
}

#[test]
fn requests_sent_before_the_close_run() {
    let server = Server::start(&[]);
    for _ in 0..100 {
        let mut client = server.connect();
        client.send(&b"INCR n\r\n".repeat(100));
        // Close the connection without reading the replies.
        drop(client);
    }
    server.wait_for_info("connected_clients", 1);
    // A reset may discard data in transit, so the only guarantee is that no request runs partially.
    let Value::Bulk(count) = server.connect().call(&["get", "n"]) else { panic!("a number") };
    let count: usize = String::from_utf8(count).unwrap().parse().unwrap();
    assert!((1..=10_000).contains(&count));
}

#[test]
fn a_client_of_any_loop_is_killed() {
    let server = Server::start(&[]);
    let mut killer = server.connect();
    for _ in 0..6 {
        let mut victim = server.connect();
        let id = victim.id();
        assert_eq!(killer.call(&["client", "kill", "id", &id]), Value::Integer(1));
        assert!(victim.rest().is_empty());
    }
    let id = killer.id();
    killer.send(
        &[request(&["client", "kill", "id", &id, "skipme", "no"]), request(&["ping"])].concat(),
    );
    assert_eq!(killer.rest(), b":1\r\n");
    server.wait_for_info("connected_clients", 1);
}

#[test]
fn blocked_clients_that_disconnect_are_freed() {
    let server = Server::start(&[]);
    let mut waiting = server.connect();
    waiting.send(&request(&["wait", "1", "0"]));
    let mut paused = server.connect();
    let mut control = server.connect();
    control.call(&["set", "large", &"v".repeat(50_000)]);
    assert_eq!(
        control.call(&["client", "pause", "100000", "write"]),
        Value::Simple(b"OK".to_vec())
    );
    paused.send(&request(&["incr", "n"]));
    let mut draining = server.connect();
    server.wait_for_info("connected_clients", 5);
    draining.send(&b"GET large\r\n".repeat(300));
    drop((waiting, paused, draining));
    server.wait_for_info("connected_clients", 2);
    control.call(&["client", "unpause"]);
    // As in Redis, the pending commands of a paused client are discarded when it disconnects.
    assert_eq!(control.call(&["exists", "n"]), Value::Integer(0));
}

#[test]
fn a_pause_keeps_the_order_of_a_pipeline() {
    let server = Server::start(&[]);
    let mut control = server.connect();
    control.call(&["client", "pause", "100000", "write"]);
    let mut client = server.connect();
    client.send(b"GET n\r\nINCR n\r\nGET n\r\nINCR n\r\n");
    client.expect(b"$-1\r\n");
    client.send(b"GET n\r\n*x\r\n");
    control.call(&["client", "unpause"]);
    let error =
        b":1\r\n$1\r\n1\r\n:2\r\n$1\r\n2\r\n-ERR Protocol error: invalid multibulk length\r\n";
    assert_eq!(client.rest(), error);
}

#[test]
fn wait_replies_when_it_times_out() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let began = base::clock::monotonic();
    client.send(b"SET k v\r\nWAIT 1 150\r\nGET k\r\n");
    client.expect(b"+OK\r\n:0\r\n$1\r\nv\r\n");
    let took = base::clock::monotonic().since(began).0;
    assert!(took >= 140, "{took} ms");
}

/// Pipelines whose commands run on the script thread. Each increments `n` once and gets the given reply.
fn script_thread_requests() -> [(Vec<u8>, &'static str); 4] {
    // PUBLISH cannot be rolled back, and the loop takes longer than a speculative run may.
    let publishes = "redis.call('incr', 'n') return redis.call('publish', 'c', 'm')";
    let spins =
        "redis.call('incr', 'n') local t = os.clock() while os.clock() - t < 0.003 do end return 0";
    let queued = request(&["eval", "redis.call('incr', 'n') return 0", "0"]);
    [
        (request(&["eval", publishes, "0"]), ":0\r\n"),
        (request(&["eval", spins, "0"]), ":0\r\n"),
        (request(&["fcall", "f", "0"]), ":0\r\n"),
        ([b"MULTI\r\n", &queued[..], b"EXEC\r\n"].concat(), "+OK\r\n+QUEUED\r\n*1\r\n:0\r\n"),
    ]
}

fn server_with_function() -> Server {
    let server = Server::start(&[]);
    let library = "#!lua name=l\nredis.register_function('f', function() \
                   redis.call('incr', 'n') return redis.call('publish', 'c', 'm') end)";
    assert_eq!(server.connect().call(&["function", "load", library]), Value::Bulk(b"l".to_vec()));
    server
}

#[test]
fn a_half_closed_client_gets_the_replies_after_a_script() {
    let server = server_with_function();
    for (requests, reply) in script_thread_requests() {
        let mut client = server.connect();
        client.send(&[&requests.repeat(20), &b"GETDEL n\r\n"[..]].concat());
        client.end_sending();
        assert_eq!(String::from_utf8(client.rest()).unwrap(), reply.repeat(20) + "$2\r\n20\r\n");
    }
}

#[test]
fn the_requests_after_a_script_run_although_the_client_has_closed() {
    let server = server_with_function();
    let mut control = server.connect();
    for (requests, _) in script_thread_requests() {
        let mut client = server.connect();
        client.send(&[&requests.repeat(20), &b"RPUSH done 1\r\n"[..]].concat());
        drop(client);
        assert!(control.call(&["blpop", "done", "20"]).as_array().is_some());
        assert_eq!(control.call(&["getdel", "n"]), Value::Bulk(b"20".to_vec()));
    }
    server.wait_for_info("connected_clients", 2);
}

#[test]
fn a_blocking_command_after_a_script_ends_with_the_input() {
    let server = server_with_function();
    let mut client = server.connect();
    client.send(b"FCALL f 0\r\nBLPOP list 0\r\nINCR n\r\n");
    client.end_sending();
    assert_eq!(client.rest(), b":0\r\n");
    let replies = server.connect().raw(b"RPUSH list a\r\nLLEN list\r\nGET n\r\nQUIT\r\n");
    assert_eq!(replies, b":1\r\n:1\r\n$1\r\n1\r\n+OK\r\n");
}

#[test]
fn a_half_closed_client_gets_the_replies_after_migrate() {
    let source = Server::start(&[]);
    let target = Server::start(&[]);
    let migrate = format!("SET k v\r\nMIGRATE 127.0.0.1 {} k 0 20000 REPLACE\r\n", target.port);
    let mut client = source.connect();
    client.send(migrate.repeat(10).as_bytes());
    client.end_sending();
    assert_eq!(client.rest(), b"+OK\r\n".repeat(20));
}
