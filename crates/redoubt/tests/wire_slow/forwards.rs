//! Clients without cluster support, on nodes with `cluster-forward yes`.

use crate::support::cluster::cluster;
use crate::support::forwards::KEYS;
use crate::support::server::{Client, ask, request};
use resp::value::Value;
use std::thread;

#[test]
fn replies_are_in_order_and_a_blocked_client_does_not_delay_others() {
    let nodes = cluster();
    nodes[0].ok("config set cluster-forward yes");
    let mut client = nodes[0].server.connect();
    let lines: Vec<Vec<u8>> = (0..300)
        .flat_map(|number| {
            let key = KEYS[number % 3];
            let number = number.to_string();
            [request(&["set", key, &number]), request(&["get", key])]
        })
        .collect();
    client.send(&lines.concat());
    for number in 0..300 {
        assert_eq!(client.reply(), Value::Simple(b"OK".to_vec()));
        assert_eq!(client.reply(), Value::Bulk(number.to_string().into_bytes()));
    }
    thread::scope(|scope| {
        let waiter = scope.spawn(|| ask(&mut nodes[0].server.connect(), "blpop {c}list 0"));
        nodes[1].server.wait_for_parked(1);
        assert_eq!(ask(&mut client, "set {c}other 1"), "OK");
        assert_eq!(ask(&mut client, "rpush {c}list x"), "Integer(1)");
        let popped = waiter.join().expect("a reply");
        assert_eq!(popped, "Array([Bulk([123, 99, 125, 108, 105, 115, 116]), Bulk([120])])");
    });
}

#[test]
fn clients_are_redirected_without_forwarding() {
    let nodes = cluster();
    let mut client: Client<_> = nodes[0].server.connect();
    let moved = format!("MOVED 12182 127.0.0.1:{}", nodes[2].server.port);
    assert_eq!(ask(&mut client, "get foo"), moved);
    nodes[0].ok("config set cluster-forward yes");
    assert_eq!(ask(&mut client, "ssubscribe foo"), moved);
    nodes[0].ok("acl setuser limited on nopass ~* +@all -flushall");
    assert_eq!(ask(&mut client, "auth limited x"), "OK");
    assert_eq!(ask(&mut client, "get foo"), "Null");
    assert_eq!(ask(&mut client, "eval return(1) 1 foo"), "Integer(1)");
}

#[test]
fn a_half_closed_client_gets_the_replies_of_forwarded_commands() {
    let nodes = crate::support::cluster::cluster_with(&["--cluster-forward", "yes"]);
    let mut client = nodes[0].server.connect();
    client
        .send(b"INCR foo\r\nXREAD STREAMS {foo}s 0\r\nINCR foo\r\nBLPOP {foo}l 0\r\nINCR foo\r\n");
    client.end_sending();
    // As for a local key, the blocking command ends with the input.
    assert_eq!(client.rest(), b":1\r\n*-1\r\n:2\r\n");
}

#[test]
fn every_execution_path_follows_a_key_of_a_migrating_slot() {
    let nodes = crate::support::cluster::primaries(2, &["--cluster-forward", "yes"]);
    nodes[1].ok(&format!("cluster setslot 866 importing {}", nodes[0].ask("cluster myid")));
    nodes[0].ok(&format!("cluster setslot 866 migrating {}", nodes[1].ask("cluster myid")));
    let mut client = nodes[0].server.connect();
    let script = "eval return(redis.call('incr',KEYS[1])) 1 hello";
    for (lines, expected) in [
        (&["incr hello"][..], "Integer(1)"),
        (&[script], "Integer(2)"),
        (&["multi", "incr hello", "exec"], "Array([Integer(3)])"),
        (&["multi", script, "exec"], "Array([Integer(4)])"),
    ] {
        let replies: Vec<_> = lines.iter().map(|line| ask(&mut client, line)).collect();
        assert_eq!(replies[lines.len() - 1], expected, "{lines:?}");
    }
}
