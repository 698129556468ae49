//! Writes that the group has not committed, which nothing outside it may observe.

use crate::support::lossless::{bootstrap, count_during, elected, group, restart, say, start};
use crate::support::server::{Server, ask, wait_until};
use std::fs;

const DUAL_CHANNEL: [&str; 2] = ["--dual-channel-replication-enabled", "yes"];

#[test]
fn replicas_and_logins_wait_for_the_commit() {
    let servers = [(); 3].map(|()| start(&["--acl-replication", "yes"]));
    bootstrap(&servers);
    let port = servers[0].port.to_string();
    let options = ["--replicaof", "127.0.0.1", &port];
    let streaming = start(&options);
    assert_eq!(say(&servers[0], "set k old"), "OK");
    let wait_for_value = |replica: &Server, value: &str| {
        wait_until(|| say(replica, "get k") == value, || say(replica, "info replication"));
    };
    wait_for_value(&streaming, "old");
    let mut cache = servers[0].connect();
    cache.call(&["hello", "3"]);
    cache.call(&["client", "tracking", "on", "bcast"]);
    servers[1..].iter().for_each(Server::freeze);
    let mut writer = servers[0].connect();
    writer.send(b"multi\r\nset k new\r\nacl setuser app on >secret\r\nexec\r\n");
    // A periodic PING is shorter.
    servers[0].wait_for_info_that("lossless_uncommitted_bytes", |bytes| bytes > 100);
    let mut login = servers[0].connect();
    login.send(b"auth app secret\r\n");
    let syncing = start(&options);
    servers[0].wait_for_log("the lossless group has not committed its data");
    servers[0].wait_for_parked(1);
    assert_eq!(say(&streaming, "get k"), "old");
    servers[1..].iter().for_each(|voter| voter.signal("CONT"));
    login.expect(b"+OK\r\n");
    cache.expect(b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n");
    wait_for_value(&streaming, "new");
    wait_for_value(&syncing, "new");
}

#[test]
fn snapshots_wait_for_the_commit() {
    let servers = group(3);
    let saved_value = || {
        let dir = tempfile::tempdir().unwrap();
        fs::copy(servers[0].dir.path().join("dump.rdb"), dir.path().join("dump.rdb")).unwrap();
        say(&Server::start_in(dir, &["--appendonly", "no"]).unwrap(), "get k")
    };
    assert_eq!(say(&servers[0], "set k old"), "OK");
    for voter in &servers {
        assert_eq!(say(voter, "save"), "OK");
    }
    servers[1..].iter().for_each(Server::freeze);
    let mut writer = servers[0].connect();
    writer.send(format!("multi\r\nset k new\r\nset padding {:0>100}\r\nexec\r\n", 0).as_bytes());
    servers[0].wait_for_info_that("lossless_uncommitted_bytes", |bytes| bytes > 100);
    assert!(say(&servers[0], "save").contains("has not committed the data"));
    say(&servers[0], "bgsave");
    servers[0].wait_for_log("Background saving aborted");
    assert_eq!(servers[0].info("rdb_bgsave_in_progress"), 1);
    assert_eq!(saved_value(), "old");
    servers[1..].iter().for_each(|voter| voter.signal("CONT"));
    servers[0].wait_for_log("Background saving terminated with success");
    assert_eq!(saved_value(), "new");
}

#[test]
fn save_on_a_voter_does_not_delay_the_commit_that_it_awaits() {
    let mut servers = group(3);
    drop(servers.pop());
    let mut saver = servers[1].connect();
    count_during(&servers[0], || {
        for _ in 0..30 {
            assert_eq!(ask(&mut saver, "save"), "OK");
        }
    });
}

#[test]
fn a_background_save_is_repeated_after_its_write_was_discarded() {
    let mut servers = group(3);
    let others = servers.drain(1..).map(|voter| (voter.port, voter.kill())).collect::<Vec<_>>();
    let mut writer = servers[0].connect();
    writer.send(format!("set padding {:0>1000}\r\n", 0).as_bytes());
    servers[0].wait_for_info_that("lossless_uncommitted_bytes", |bytes| bytes > 1_000);
    assert_eq!(say(&servers[0], "bgsave"), "Background saving started");
    servers[0].freeze();
    let options = ["--lossless", "yes", "--lossless-election-timeout", "2000"];
    let others: Vec<_> =
        others.into_iter().map(|(port, dir)| restart(dir, port, &options)).collect();
    elected(others.iter());
    servers[0].signal("CONT");
    servers[0].wait_for_log("Background saving terminated with success");
}

#[test]
fn a_voter_receives_the_snapshot_on_which_a_commit_depends() {
    let mut servers = group(3);
    let voter = servers.remove(2);
    let port = voter.port;
    let dir = voter.kill();
    let mut writer = servers[0].connect();
    writer.set("dual-channel-replication-enabled", "yes");
    writer.set("repl-backlog-size", "16kb");
    writer.call(&["set", "padding", &"x".repeat(4 << 20)]);
    writer.call(&["bgrewriteaof"]);
    wait_until(
        || servers[0].infos(["aof_rewrite_scheduled", "aof_rewrite_in_progress"]) == [0, 0],
        || "no rewrite".to_owned(),
    );
    drop(servers.remove(1));
    let full_syncs = servers[0].info("sync_full");
    writer.send(b"set k v\r\n");
    let _voter = restart(dir, port, &DUAL_CHANNEL);
    writer.expect(b"+OK\r\n");
    servers[0].wait_for_info("sync_full", full_syncs + 1);
}
