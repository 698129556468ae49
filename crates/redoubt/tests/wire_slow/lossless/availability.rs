//! A group keeps serving while its primary runs but cannot serve.

use crate::support::lossless::{
    assert_refused, elected, field, group, limit_files, restart, say, wait_for,
};
use crate::support::server::{Client, Server, ask, request};
use std::fs;
use std::net::TcpStream;

#[test]
fn a_primary_that_cannot_save_a_snapshot_switches_over() {
    let servers = group(3);
    servers[0].connect().set("save", "3600 1");
    fs::create_dir(servers[0].dir.path().join("dump.rdb")).unwrap();
    say(&servers[0], "bgsave");
    assert_eq!(say(&servers[1 + elected(servers[1..].iter())], "set k v"), "OK");
}

#[test]
fn a_primary_with_a_slow_disk_switches_over() {
    let servers = group(3);
    servers[0].connect().set("lossless-election-timeout", "1000");
    crate::support::disk_failover::write_slowly_until_demoted(&servers[0]);
    elected(servers[1..].iter());
}

#[test]
fn a_hung_primary_is_replaced() {
    let servers = group(3);
    let mut client = servers[0].connect();
    client.set("lossless-election-timeout", "500");
    client.set("hang-timeout", "1500");
    client.send(&request(&["debug", "sleep", "600"]));
    for replica in &servers[1..] {
        replica.connect().set("lossless-election-timeout", "1000");
    }
    elected(servers[1..].iter());
}

#[test]
fn a_primary_from_which_no_voter_can_replicate_is_replaced() {
    let servers = group(3);
    let mut client = servers[0].connect();
    assert_eq!(ask(&mut client, "acl setuser default -psync -sync"), "OK");
    assert_eq!(ask(&mut client, "client kill type replica"), "Integer(2)");
    client.set("lossless-election-timeout", "500");
    client.send(&request(&["set", "k", "v"]));
    elected(servers[1..].iter());
}

#[test]
fn only_voters_are_admitted_beyond_maxclients() {
    let mut servers = group(3);
    let mut client = servers[0].connect();
    client.set("maxclients", "1");
    for line in ["ping", "get k"] {
        assert_refused(&servers[0], line, "ERR max number of clients reached");
    }
    let mut idle: Vec<_> = (0..40).map(|_| servers[0].connect()).collect();
    let stopped: Vec<_> = servers.drain(1..).map(|server| (server.port, server.kill())).collect();
    servers
        .extend(stopped.into_iter().map(|(port, dir)| restart(dir, port, &["--maxclients", "1"])));
    wait_for(&servers[0], "voters_in_sync", "3");
    assert_eq!(ask(&mut client, "set k v"), "OK");
    for one in &mut idle {
        assert_eq!(one.rest(), b"-ERR max number of clients reached\r\n");
    }
    let _full: Vec<_> = servers[1..].iter().map(Server::connect).collect();
    drop(servers.remove(0));
    elected(servers.iter());
}

#[test]
fn commands_that_wait_on_a_former_primary_are_forwarded_to_its_successor() {
    let servers = group(3);
    for replica in &servers[1..] {
        // The heartbeats that it reads when it continues must not start the long timeout again.
        replica.connect().set("lossless-election-timeout", "1000");
        replica.freeze();
    }
    servers[0].connect().set("lossless-election-timeout", "100");
    wait_for(&servers[0], "primary", "");
    // It starts no further election, and holds commands for 5 s.
    servers[0].connect().set("lossless-election-timeout", "600000");
    let mut writer = servers[0].connect();
    let mut worker = servers[0].connect();
    writer.send(&request(&["incr", "n"]));
    worker.send(&request(&["brpop", "jobs", "0"]));
    servers[0].wait_for_info("blocked_clients", 2);
    servers[0].freeze();
    for replica in &servers[1..] {
        replica.signal("CONT");
    }
    let primary = &servers[1 + elected(servers[1..].iter())];
    servers[0].signal("CONT");
    writer.expect(b":1\r\n");
    assert_eq!(worker.rest(), b"", "a worker exits on an error, but reconnects after a close");
    assert_eq!(say(primary, "get n"), "1");
}

fn has_input(client: &Client<TcpStream>) -> bool {
    client.stream.set_nonblocking(true).unwrap();
    let has_input = client.stream.peek(&mut [0]).is_ok();
    client.stream.set_nonblocking(false).unwrap();
    has_input
}

#[test]
fn a_read_waits_only_for_the_writes_to_its_shards() {
    let servers = group(3);
    servers[0].connect().set("lossless-lease", "20000");
    assert_eq!(say(&servers[0], "mset a old b other"), "OK");
    let mut monitor = servers[0].connect();
    let size = servers[0].info("aof_current_size");
    monitor.call(&["monitor"]);
    for replica in &servers[1..] {
        assert_eq!(say(replica, "debug aof-flush-sleep 3000000"), "OK");
    }
    let mut held = [(); 4].map(|()| servers[0].connect());
    held[0].send(b"set a new\r\n");
    servers[0].wait_for_info_that("aof_current_size", |now| now > size);
    held[1].send(b"get a\r\n");
    held[2].send(b"mget b a\r\n");
    held[3].send(b"dbsize\r\n");
    let commit = field(&servers[0], "commit_offset");
    assert_eq!(say(&servers[0], "get b"), "other");
    let has_output = held.iter().chain([&monitor]).any(has_input);
    assert_eq!(field(&servers[0], "commit_offset"), commit, "the read did not wait for the commit");
    assert!(!has_output, "a reply or a monitor reveals the write");
    held[1].expect(b"$3\r\nnew\r\n");
}

#[test]
fn reads_continue_while_a_majority_of_the_disks_is_full() {
    for full in [0..3, 1..3] {
        let servers = group(3);
        assert_eq!(say(&servers[0], "mset a old b other"), "OK");
        assert_eq!(say(&servers[0], &format!("set padding {}", "x".repeat(200_000))), "OK");
        servers[full.clone()].iter().for_each(|server| limit_files(server, Some(200_000)));
        let mut writer = servers[0].connect();
        writer.send(&request(&["set", "a", "new"]));
        wait_for(&servers[0], "has_quorum", "0");
        // The reply is dropped after 10 timeouts. A pause of one timeout would end the term.
        servers[0].connect().set("lossless-election-timeout", "900");
        assert_eq!(writer.rest(), b"", "the outcome of the write is unknown");
        assert_refused(
            &servers[0],
            "failover",
            "ERR Cannot switch over: the lossless group cannot commit",
        );
        assert_eq!(say(&servers[0], "get b"), "other");
        wait_for(&servers[1], "read_only", "1");
        for line in ["get a", "mget a b", "dbsize", "set c v", "publish c x"] {
            assert_refused(&servers[0], line, "MASTERDOWN The lossless primary cannot commit");
        }
        servers[0].connect().set("lossless-election-timeout", "20000");
        servers[full].iter().for_each(|server| limit_files(server, None));
        wait_for(&servers[0], "has_quorum", "1");
        assert_eq!(say(&servers[0], "set c v"), "OK");
    }
}
