//! `FAILOVER` between two servers, as seen by the clients of the old and the new primary.

use crate::support::failover::{
    SCALE, count_up, number, ok, pair, pose_as_sentinel, role, state, wait_for_state,
};
use crate::support::server::{Client, Server, ask, wait_until};
use resp::value::Value;
use std::net::TcpStream;
use std::sync::atomic::AtomicBool;
use std::thread;

fn roles(first: &Server, second: &Server) -> (String, String) {
    (role(first), role(second))
}

#[test]
fn a_switchover_loses_no_write() {
    // The address is in TEST-NET-1, which is not assigned to any host.
    let (first, second) = pair(&["--appendonly", "yes", "--bind-source-addr", "192.0.2.1"]);
    let first_port = first.port.to_string();
    let second_port = second.port.to_string();
    second.connect().set("repl-diskless-sync-delay", "0");
    let third = Server::start(&["--replicaof", "127.0.0.1", &second_port]);
    let is_linked = || ask(&mut third.connect(), "info replication").contains("link_status:up");
    wait_until(is_linked, || "the third server has not synchronized".to_owned());
    for (from, to, args) in [
        (&first, &second, &["failover"][..]),
        (&second, &first, &["failover", "to", "127.0.0.1", &first_port]),
        (&first, &second, &["failover", "timeout", "60000"]),
    ] {
        let is_over = AtomicBool::new(false);
        let acknowledged = thread::scope(|scope| {
            let writer = scope.spawn(|| count_up(from, &is_over));
            assert_eq!(from.connect().call(args), ok());
            let moved = ("slave".to_owned(), "master".to_owned());
            wait_until(|| roles(from, to) == moved, || format!("{:?}", roles(from, to)));
            wait_for_state(from, "no-failover");
            writer.join().unwrap()
        });
        assert_eq!(to.connect().call(&["incr", "n"]), Value::Integer(acknowledged + 1));
        // A server remembers only one former replication ID, so no replica may miss two switchovers.
        for replica in [from, &third] {
            let follows = || number(&mut replica.connect()) == acknowledged + 1;
            wait_until(follows, || format!("a write does not reach port {}", replica.port));
        }
    }
    // Each replica needed only its initial full sync; the chained replica also continues with a partial sync.
    assert_eq!(first.info("sync_full") + second.info("sync_full"), 2);
}

#[test]
fn a_forced_failover_disconnects_blocked_clients_before_the_target_replies() {
    let (primary, replica) = pair(&[]);
    let mut pops = primary.connect();
    let mut waits = primary.connect();
    pops.send(b"BLPOP list 0\r\n");
    primary.wait_for_info("blocked_clients", 1);
    replica.freeze();
    waits.send(b"SET k w\r\nWAIT 1 0\r\n");
    assert_eq!(waits.reply(), ok());
    primary.wait_for_info("blocked_clients", 2);
    let port = replica.port.to_string();
    let args = ["failover", "to", "127.0.0.1", &port, "timeout", "1", "force"];
    assert_eq!(primary.connect().call(&args), ok());
    assert!(pops.rest().is_empty() && waits.rest().is_empty());
    // There is no primary until the failover target replies.
    assert_eq!((role(&primary), state(&primary)), ("slave".into(), "failover-in-progress".into()));
    replica.signal("CONT");
    wait_for_state(&primary, "no-failover");
    assert_eq!(roles(&primary, &replica), ("slave".into(), "master".into()));
    // The writes in transit arrived before the replica was promoted.
    assert_eq!(replica.connect().call(&["get", "k"]), Value::Bulk(b"w".to_vec()));
}

#[test]
fn an_aborted_failover_resumes_writes() {
    let (primary, replica) = pair(&[]);
    let port = replica.port.to_string();
    replica.freeze();
    let mut control = primary.connect();
    for (args, aborts) in [
        (&["failover", "to", "127.0.0.1", &port, "timeout", "300"][..], false),
        (&["failover", "to", "127.0.0.1", &port, "timeout", "600000"], true),
        (&["failover"], true),
    ] {
        control.call(&["incr", "n"]);
        assert_eq!(control.call(args), ok());
        let mut writer = primary.connect();
        writer.send(b"SET late v\r\n");
        if aborts {
            assert_eq!(state(&primary), "waiting-for-sync");
            // CLIENT PAUSE and the failover's write pause do not end each other.
            assert_eq!(control.call(&["client", "pause", "600000", "write"]), ok());
            assert_eq!(control.call(&["client", "unpause"]), ok());
            primary.wait_for_parked(1);
            assert_eq!(control.call(&["failover", "abort"]), ok());
        }
        assert_eq!(writer.reply(), ok());
        assert_eq!((role(&primary), state(&primary)), ("master".into(), "no-failover".into()));
    }
    replica.signal("CONT");
    assert_eq!(control.call(&["wait", "1", "0"]), Value::Integer(1));
    assert_eq!(primary.infos(["sync_full", "sync_partial_ok"]), [1, 0]);
}

#[test]
fn a_rejected_failover_leaves_the_roles_unchanged() {
    let (primary, replica) = pair(&["--rename-command", "PSYNC", ""]);
    let mut client = primary.connect();
    assert_eq!(client.call(&["failover"]), ok());
    // The write waits until the failover succeeds or fails.
    assert_eq!(client.call(&["set", "k", "w"]), ok());
    assert_eq!((role(&primary), state(&primary)), ("master".into(), "no-failover".into()));
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    assert_eq!(replica.connect().call(&["get", "k"]), Value::Bulk(b"w".to_vec()));
}

/// Returns the elements of a push message as strings.
fn pushed(client: &mut Client<TcpStream>) -> Vec<String> {
    let Value::Push(args) = client.reply() else { panic!("a push") };
    let text = |word: &Value| match word {
        Value::Integer(number) => number.to_string(),
        word => String::from_utf8_lossy(word.as_bytes().unwrap()).into_owned(),
    };
    args.iter().map(text).collect()
}

#[test]
fn clients_that_opt_in_are_notified_of_the_new_primary() {
    let (primary, replica) = pair(&[]);
    let mut opted_in = primary.connect();
    let mut other = primary.connect();
    for client in [&mut opted_in, &mut other] {
        client.call(&["hello", "3"]);
    }
    // redis-py sends this on every connection.
    let args = ["CLIENT", "MAINT_NOTIFICATIONS", "ON", "moving-endpoint-type", "internal-ip"];
    assert_eq!(opted_in.call(&args), ok());
    assert_eq!(primary.connect().call(&["failover"]), ok());
    let pushes: Vec<Vec<String>> = (0..3).map(|_| pushed(&mut opted_in)).collect();
    let names: Vec<&str> = pushes.iter().map(|args| args[0].as_str()).collect();
    assert_eq!(names, ["FAILING_OVER", "FAILED_OVER", "MOVING"]);
    let ids: Vec<u64> = pushes.iter().map(|args| args[1].parse().unwrap()).collect();
    assert!(ids[0] < ids[1] && ids[1] < ids[2], "{ids:?}");
    assert_eq!(pushes[2][3], format!("127.0.0.1:{}", replica.port));
    assert_eq!(other.call(&["ping"]), Value::Simple("PONG".into()));
}

#[test]
fn the_old_primary_forwards_writes_until_sentinels_announce_the_new_one() {
    let (primary, replica) = pair(&[]);
    let _subscriber = pose_as_sentinel(&primary);
    let mut writer = primary.connect();
    let mut idle = primary.connect();
    let mut limited = primary.connect();
    for server in [&primary, &replica] {
        server.connect().call(&["acl", "setuser", "ann", "on", ">pass", "~*", "+@all"]);
    }
    limited.call(&["auth", "ann", "pass"]);
    idle.call(&["ping"]);
    assert_eq!(primary.connect().call(&["failover"]), ok());
    wait_until(|| role(&replica) == "master", || "the role stays".to_owned());
    wait_for_state(&primary, "no-failover");
    writer.call(&["select", "2"]);
    assert_eq!(writer.call(&["set", "k", "w"]), ok());
    assert_eq!(
        writer.call(&["get", "k"]),
        Value::Bulk(b"w".to_vec()),
        "a read sees the forwarded write"
    );
    writer.send(b"MULTI\r\nINCR n\r\nINCR n\r\nEXEC\r\nHELLO 3\r\n");
    let replies: Vec<Value> = (0..4).map(|_| writer.reply()).collect();
    assert_eq!(replies[3], Value::Array(vec![Value::Integer(1), Value::Integer(2)]));
    assert!(matches!(writer.reply(), Value::Map(_)));
    assert_eq!(writer.call(&["hset", "h", "f", "v"]), Value::Integer(1));
    assert_eq!(limited.call(&["eval", "return redis.call('incr', 'ann')", "0"]), Value::Integer(1));
    // A client that watches keys is not forwarded.
    limited.call(&["watch", "k"]);
    limited.send(b"SET k ann\r\n");
    primary.wait_for_parked(1);
    let mut sentinel = primary.connect();
    sentinel.set(SCALE, "1");
    let port = replica.port.to_string();
    let kill = ["client", "kill", "type", "normal"];
    for args in [&["multi"][..], &["slaveof", "127.0.0.1", &port], &kill] {
        sentinel.call(args);
    }
    sentinel.call(&["exec"]);
    assert!(limited.rest().is_empty(), "closed without an answer");
    assert!(idle.rest().is_empty(), "the idle client is disconnected");
    let mut there = replica.connect();
    there.call(&["select", "2"]);
    assert_eq!(
        there.call(&["mget", "k", "n"]),
        Value::Array(vec![Value::Bulk(b"w".to_vec()), Value::Bulk(b"2".to_vec()),])
    );
    // A client that connects now has a stale address and receives an error.
    let refused = || {
        let Value::Error(text) = primary.connect().call(&["set", "k", "x"]) else { return false };
        text.starts_with(b"READONLY")
    };
    wait_until(refused, || "write forwarding does not stop".to_owned());
}

#[test]
fn a_client_that_a_sentinel_closes_is_served_once_more() {
    let (primary, replica) = pair(&[]);
    let _subscriber = pose_as_sentinel(&primary);
    let mut writer = primary.connect();
    writer.call(&["ping"]);
    assert_eq!(primary.connect().call(&["failover"]), ok());
    wait_for_state(&primary, "no-failover");
    let mut sentinel = primary.connect();
    let port = replica.port.to_string();
    let kill = ["client", "kill", "type", "normal"];
    for args in [&["multi"][..], &["slaveof", "127.0.0.1", &port], &kill] {
        sentinel.call(args);
    }
    // This write is in transit when the connection is closed.
    sentinel.send(b"EXEC\r\n");
    writer.send(b"SET k w\r\n");
    assert_eq!(writer.reply(), ok());
    sentinel.reply();
    sentinel.set(SCALE, "1");
    assert_eq!(writer.rest(), b"");
    assert_eq!(replica.connect().call(&["get", "k"]), Value::Bulk(b"w".to_vec()));
}

#[test]
fn a_replica_forwards_writes_to_its_primary_if_configured() {
    let (primary, replica) = pair(&[]);
    let mut client = replica.connect();
    let refused = "READONLY You can't write against a read only replica.";
    let mut check =
        |line: &str, expected: &str| assert_eq!(ask(&mut client, line), expected, "{line}");
    check("incr n", refused);
    check(&format!("config set replica-forward yes {SCALE} 1000"), "OK");
    for number in 1..100 {
        check("incr n", &format!("Integer({number})"));
        check("get n", &number.to_string());
    }
    check("eval return(redis.call('incr',KEYS[1])) 1 n", "Integer(100)");
    check("select 1", "OK");
    check("multi", "OK");
    check("incr n", "QUEUED");
    check("blpop l 1", "QUEUED");
    check("exec", "Array([Integer(1), Null])");
    check("blpop l 0.01", "Null");
    check("acl setuser app on nopass ~* +@all", "OK");
    check("auth app x", "OK");
    check("incr n", "Integer(2)");
    check("config set replica-forward no", "OK");
    check("auth default x", "OK");
    check("incr n", refused);
    assert_eq!(ask(&mut primary.connect(), "get n"), "100");
}
