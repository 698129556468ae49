//! Voters retain their mode and their files, and agree on the settings that the log depends on.

use crate::support::lossless::{
    TIMEOUTS, address, assert_refused, bootstrap, elected, group, restart, say, start, wait_for,
};
use crate::support::server::{Server, ask};
use std::fs;

#[test]
fn a_server_with_other_settings_cannot_join() {
    let servers = group(3);
    for options in [&["--databases", "32"][..], &["--rename-command", "flushall", "wipe"]] {
        let other = start(options);
        let name = options[0].trim_start_matches('-');
        assert_refused(&servers[0], &format!("lossless add {}", address(&other)), name);
        let empty = [start(&[]), start(&[])];
        assert_refused(
            &other,
            &format!("lossless bootstrap {} {}", address(&empty[0]), address(&empty[1])),
            name,
        );
    }
}

#[test]
fn only_the_databases_of_all_voters_are_writable() {
    let mut servers = group(3);
    let mut client = servers[0].connect();
    assert_eq!(ask(&mut client, "select 12"), "OK");
    for (count, expected) in [("8", "ERR DB index is out of range"), ("32", "OK")] {
        let voter = servers.pop().unwrap();
        let port = voter.port;
        let dir = voter.kill();
        wait_for(&servers[0], "voters_in_sync", "2");
        servers.push(restart(dir, port, &["--databases", count]));
        base::poll::until(|| say(&servers[0], "select 8").starts_with(expected));
        assert!(ask(&mut client, "set k v").starts_with(expected));
        assert_eq!(say(&servers[0], "set k v"), "OK");
    }
}

#[test]
fn a_voter_that_has_lost_its_disk_does_not_serve() {
    let mut servers = group(3);
    let port = servers.pop().unwrap().port;
    let empty = restart(tempfile::tempdir().unwrap(), port, &[]);
    wait_for(&empty, "state", "new");
    assert_refused(&empty, "set k v", "MASTERDOWN");
    assert_eq!(say(&servers[0], &format!("lossless add {}", address(&empty))), "OK");
}

#[test]
fn a_replica_that_has_started_from_a_copy_of_a_snapshot_can_join() {
    let primary = start(&["--repl-diskless-sync-delay", "0"]);
    assert_eq!(say(&primary, "set k v"), "OK");
    let port = primary.port.to_string();
    let options = [&TIMEOUTS[..], &["--replicaof", "127.0.0.1", &port]].concat();
    let follow = |dir| {
        let replica = Server::start_in(dir, &options).unwrap();
        base::poll::until(|| say(&replica, "info replication").contains("master_link_status:up"));
        replica
    };
    let first = follow(tempfile::tempdir().unwrap());
    assert_eq!(say(&first, "save"), "OK");
    let dir = tempfile::tempdir().unwrap();
    fs::copy(first.dir.path().join("dump.rdb"), dir.path().join("dump.rdb")).unwrap();
    let second = follow(dir);
    assert_eq!(primary.info("sync_full"), 1);
    bootstrap(&[primary, first, second]);
}

#[test]
fn a_voter_saves_the_mode_in_its_configuration() {
    let servers = group(3);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("redoubt.conf");
    fs::write(&path, "").unwrap();
    let added = Server::start_in(dir, &[&["redoubt.conf"][..], &TIMEOUTS].concat()).unwrap();
    assert_eq!(say(&servers[0], &format!("lossless add {}", address(&added))), "OK");
    assert!(fs::read_to_string(&path).unwrap().contains("lossless yes"));
}

#[test]
fn a_write_is_acknowledged_only_after_deleted_files_are_recreated() {
    let servers = group(3);
    let directory = |server: &Server| server.dir.path().join("appendonlydir");
    for replica in &servers[1..] {
        fs::rename(directory(replica), replica.dir.path().join("trash")).unwrap();
    }
    base::poll::until(|| say(&servers[0], "set k v") == "OK");
    assert!(servers[1..].iter().any(|replica| directory(replica).exists()));
    let stopped: Vec<_> = servers.into_iter().map(|server| (server.port, server.kill())).collect();
    let timeout = ["--lossless-election-timeout", "3000"];
    let servers: Vec<_> =
        stopped.into_iter().map(|(port, dir)| restart(dir, port, &timeout)).collect();
    assert_eq!(say(&servers[elected(servers.iter())], "get k"), "v");
}

#[test]
fn a_restart_does_not_postpone_the_rewrite() {
    let server = start(&["--appendonly", "yes"]);
    assert_eq!(say(&server, &format!("set k {}", "v".repeat(10_000))), "OK");
    let port = server.port;
    let server = restart(
        server.kill(),
        port,
        &["--appendonly", "yes", "--auto-aof-rewrite-min-size", "5000"],
    );
    server.wait_for_info("aof_rewrites", 1);
}
