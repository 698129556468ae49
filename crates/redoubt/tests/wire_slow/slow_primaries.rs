//! In every mode, a slow primary retains its role, and a hung one is replaced.

use crate::support::cluster;
use crate::support::groups::{detect_failures, group_with, is_primary, query_sentinel};
use crate::support::lossless::{self, TIMEOUTS, say};
use crate::support::server::{Server, request, wait_until};
use crate::support::slow_command::start_slow_save;

fn wait_for_successor(replicas: &[Server]) {
    wait_until(|| replicas.iter().any(is_primary), || "no replica has taken over".to_owned());
}

#[test]
fn a_slow_lossless_primary_retains_its_role() {
    let servers = lossless::group(3);
    let mut client = servers[0].connect();
    client.call(&["set", "k", "v"]);
    client.set("hang-timeout", "600000");
    client.set("lossless-election-timeout", "1500");
    start_slow_save(&servers[0], &mut client, 5);
    client.expect(b"+OK\r\n");
    assert_eq!(say(&servers[0], "set k w"), "OK");
    assert_eq!(lossless::field(&servers[0], "state"), "primary");
}

#[test]
fn sentinels_replace_a_hung_primary() {
    let servers = group_with(&["--hang-timeout", "500"]);
    let mut client = servers[0].connect();
    client.call(&["set", "k", "v"]);
    start_slow_save(&servers[0], &mut client, 600);
    servers[1..].iter().for_each(detect_failures);
    wait_for_successor(&servers[1..]);
}

#[test]
fn a_cluster_replaces_a_hung_primary() {
    let nodes = cluster::cluster();
    nodes[0].ok("set b v");
    nodes[0].ok("config set hang-timeout 1000");
    start_slow_save(&nodes[0].server, &mut nodes[0].server.connect(), 600);
    cluster::detect_failures(&nodes[1..]);
    wait_for_successor(std::slice::from_ref(&nodes[3].server));
}

#[test]
fn a_failover_that_may_be_refused_aborts_no_script() {
    let servers = lossless::group(3);
    let mut runner = servers[0].connect();
    runner.set("busy-reply-threshold", "50");
    runner.set("hang-timeout", "600000");
    runner.send(&request(&["eval", "redis.call('set', 'k', 'new') while true do end", "0"]));
    servers[0].wait_for_log("Slow script detected");
    for line in ["failover abort", "failover to 127.0.0.1 1", "failover now", "script kill"] {
        let reply = say(&servers[0], line);
        assert!(reply.contains("BUSY") || reply.contains("UNKILLABLE"), "{line}: {reply}");
    }
    assert_eq!(lossless::field(&servers[0], "state"), "primary");
}

#[test]
fn sentinel_failover_discards_an_endless_script_that_has_written() {
    for is_lossless in [false, true] {
        let options = ["--busy-reply-threshold", "50", "--repl-diskless-sync-delay", "0"];
        let servers = group_with(&[&TIMEOUTS[..], &options].concat());
        if is_lossless {
            lossless::bootstrap(&servers);
        }
        let mut runner = servers[0].connect();
        runner.call(&["set", "k", "old"]);
        runner.send(&request(&["eval", "redis.call('set', 'k', 'new') while true do end", "0"]));
        servers[0].wait_for_log("Slow script detected");
        wait_until(
            || query_sentinel(&servers[1], "sentinel failover g") == "OK",
            || "no failover starts".to_owned(),
        );
        assert_eq!(runner.rest(), b"");
        wait_for_successor(&servers[1..]);
        for server in &servers {
            let has_old_value = || {
                // The failover closes connections.
                let mut client = server.connect();
                client.send(b"READONLY\r\nGET k\r\n");
                let reply = client.try_reply().and_then(|_| client.try_reply());
                matches!(reply, Ok(Some(resp::value::Value::Bulk(value))) if value == b"old")
            };
            wait_until(has_old_value, || "the write of the script remains".to_owned());
        }
    }
}
