//! Kept files: a node saves its dataset before it discards writes that its primary does not have, and only then.

use crate::support::cluster;
use crate::support::server::{Server, ask, wait_until};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const PERSISTENT: &str = "--appendonly yes";
const CLUSTER: [&str; 4] = ["--appendonly", "yes", "--repl-diskless-sync-delay", "0"];

fn start_in(directory: TempDir, options: &str) -> Server {
    let line = format!("--repl-diskless-sync-delay 0 --repl-backlog-size 16kb {options}");
    Server::start_in(directory, &line.split_whitespace().collect::<Vec<_>>()).unwrap()
}

fn start(options: &str) -> Server {
    start_in(tempfile::tempdir().unwrap(), options)
}

fn run(server: &Server, line: &str) -> String {
    ask(&mut server.connect(), line)
}

/// Waits until `replica` has everything that `primary` has written so far.
fn await_sync(replica: &Server, primary: &Server) {
    let info = || run(replica, "info replication");
    let link = format!("master_port:{}\r\nmaster_link_status:up", primary.port);
    wait_until(|| info().contains(&link), info);
    let end = primary.info("master_repl_offset");
    replica.wait_for_info_that("master_repl_offset", |offset| offset >= end);
}

fn follow(replica: &Server, primary: &Server) {
    assert_eq!(run(replica, &format!("replicaof 127.0.0.1 {}", primary.port)), "OK");
    await_sync(replica, primary);
}

/// Returns a former primary with `options` and its promoted replica, which have the same data.
fn split(options: &str) -> (Server, Server) {
    let old = start(options);
    let new = start("");
    run(&old, "set shared 1");
    follow(&new, &old);
    run(&new, "replicaof no one");
    (old, new)
}

fn kept(server: &Server) -> Vec<PathBuf> {
    let mut names = server.names();
    names.retain(|name| name.ends_with("-diverged"));
    names.sort();
    names.iter().map(|name| server.dir.path().join(name)).collect()
}

/// Returns the value of `key` in a kept file.
fn value_in(file: &Path, key: &str, options: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    fs::copy(file, directory.path().join("dump.rdb")).unwrap();
    run(&start_in(directory, options), &format!("get {key}"))
}

fn doctor(server: &Server) -> String {
    let address = format!("127.0.0.1:{}", server.port);
    let output = Command::new(Server::program()).args(["doctor", "--json", &address]).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn a_restarted_primary_saves_its_writes_and_reports_the_file_until_it_is_deleted() {
    let (old, new) = split(PERSISTENT);
    run(&old, "set order paid");
    let old = start_in(old.kill(), &format!("{PERSISTENT} --replicaof 127.0.0.1 {}", new.port));
    await_sync(&old, &new);
    assert_eq!(run(&old, "exists order"), "Integer(0)");
    let file = kept(&old).remove(0);
    assert_eq!(value_in(&file, "order", ""), "paid");
    let leftover = old.dir.path().join("temp-1.kept.dump.rdb");
    fs::write(&leftover, "").unwrap();
    let old = start_in(old.kill(), PERSISTENT);
    assert!(!leftover.exists());
    assert_eq!(old.infos(["kept_files", "kept_files_bytes"]), [1, file.metadata().unwrap().len()]);
    assert!(doctor(&old).contains(file.file_name().unwrap().to_str().unwrap()));
    fs::remove_file(file).unwrap();
    old.wait_for_info("kept_files", 0);
    assert!(!doctor(&old).contains("kept-file"));
}

#[test]
fn a_replica_of_an_emptied_primary_saves_its_cold_values_encrypted() {
    let keys = tempfile::NamedTempFile::new().unwrap();
    fs::write(keys.path(), "0123456789abcdef".repeat(4)).unwrap();
    let encrypted = format!("--encryption-key-file {}", keys.path().display());
    let primary = start("");
    let replica = start(&format!("--save 3600 1 {encrypted} {}", crate::support::tier::ALL_COLD));
    let value = "secret".repeat(200);
    run(&primary, &format!("set order {value}"));
    follow(&replica, &primary);
    replica.wait_for_info("tier_keys", 1);
    let port = format!("--port {}", primary.port);
    let primary = start_in(primary.kill(), &port);
    replica.wait_for_log("Saved a kept file");
    await_sync(&replica, &primary);
    let file = kept(&replica).remove(0);
    assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("secret"));
    assert_eq!(value_in(&file, "order", &encrypted), value);
}

#[test]
fn only_a_write_needs_a_file_however_many_promotions_were_missed() {
    for (command, count) in [("ping", 0), ("publish news hello", 0), ("set order paid", 1)] {
        let (old, new) = split(PERSISTENT);
        run(&old, command);
        // This logs REPLCONF GETACK if the link has not closed yet.
        run(&old, "wait 1 1");
        run(&new, &format!("set later {}", "v".repeat(1_000)));
        let newest = start("");
        follow(&newest, &new);
        run(&newest, "replicaof no one");
        follow(&old, &newest);
        assert_eq!(newest.info("sync_full"), 1);
        assert_eq!(kept(&old).len(), count, "{command}");
    }
}

#[test]
fn a_lagging_replica_saves_nothing() {
    let primary = start("");
    let replica = start("--save 3600 1");
    run(&primary, "set shared 1");
    follow(&replica, &primary);
    assert_eq!(run(&replica, "save"), "OK");
    let directory = replica.kill();
    primary.wait_for_info("connected_slaves", 0);
    run(&primary, &format!("set later {}", "v".repeat(4 << 20)));
    let replica = start_in(directory, "--save 3600 1");
    follow(&replica, &primary);
    assert_eq!(primary.info("sync_full"), 2);
    assert!(kept(&replica).is_empty());
}

#[test]
fn a_node_without_persistence_or_space_rejoins() {
    for (options, failures) in [
        ("", 0),
        ("--appendonly yes --kept-files-max-size 0", 0),
        ("--appendonly yes --kept-files-max-size 10", 1),
    ] {
        let (old, new) = split(options);
        run(&old, "set order paid");
        follow(&old, &new);
        assert!(!old.names().iter().any(|name| name.contains("kept")));
        assert_eq!(old.info("kept_files_failures"), failures);
        if failures > 0 {
            assert!(doctor(&old).contains("exceeds kept-files-max-size"));
            run(&old, "config resetstat");
            assert_eq!(old.info("kept_files_failures"), 0);
        }
    }
}

#[test]
fn a_node_whose_kept_file_hangs_rejoins() {
    let (old, new) = split(PERSISTENT);
    // Opening a FIFO without a reader blocks.
    let temporary = old.dir.path().join(format!("temp-{}.kept.dump.rdb", old.pid()));
    assert!(Command::new("mkfifo").arg(temporary).status().unwrap().success());
    run(&old, "set order paid");
    run(&old, "config set repl-timeout 2");
    follow(&old, &new);
    old.wait_for_log("the disk has made no progress");
    assert_eq!(old.infos(["kept_files", "kept_files_failures"]), [0, 1]);
}

#[test]
fn the_limit_evicts_only_the_oldest_kept_files() {
    let (old, new) = split("--appendonly yes --rdbcompression no --kept-files-max-size 25000");
    let preserved = old.dir.path().join("dump.rdb.kept-1");
    fs::write(&preserved, [0; 10_000]).unwrap();
    for round in ["1", "2", "3"] {
        run(&old, "replicaof no one");
        run(&old, &format!("mset round {round} padding {}", "v".repeat(10_000)));
        follow(&old, &new);
    }
    let rounds: Vec<_> = kept(&old).iter().map(|file| value_in(file, "round", "")).collect();
    assert_eq!(rounds, ["2", "3"]);
    assert!(preserved.exists());
}

/// Returns a primary with `options` that has started from a restored snapshot, the replica that was promoted while it was
/// stopped, and that snapshot.
fn restore_after_failover(options: &str) -> (Server, Server, Vec<u8>) {
    let old = start(options);
    let new = start("");
    follow(&new, &old);
    run(&old, "set order backup");
    run(&old, "save");
    let snapshot = old.dir.path().join("dump.rdb");
    let backup = fs::read(&snapshot).unwrap();
    run(&old, "set order mistake");
    await_sync(&new, &old);
    let directory = old.kill();
    run(&new, "replicaof no one");
    let copy = directory.path().join("copy.rdb");
    fs::write(&copy, &backup).unwrap();
    fs::rename(copy, snapshot).unwrap();
    (start_in(directory, options), new, backup)
}

#[test]
fn a_restored_snapshot_becomes_a_kept_file_if_a_failover_undoes_the_restore() {
    for options in ["", "--save 3600 1", PERSISTENT, "--save 3600 1 --kept-files-max-size 0"] {
        let (old, new, backup) = restore_after_failover(options);
        assert_eq!(run(&old, "get order"), "backup");
        // A standalone sentinel sends this command.
        follow(&old, &new);
        assert_eq!(run(&old, "get order"), "mistake");
        run(&old, "save");
        let files: Vec<_> = kept(&old).iter().map(|file| fs::read(file).unwrap()).collect();
        assert_eq!(files, [backup], "{options}");
        old.wait_for_log("The restore is undone");
        assert!(doctor(&old).contains("kept-files"));
    }
}

#[test]
fn restored_data_is_kept_after_a_write_a_save_or_a_restart() {
    const SAVES: &str = "--save 3600 1";
    for (options, command, restarts, count) in [
        (SAVES, "set later 1", false, 2),
        (SAVES, "save", false, 1),
        (SAVES, "save", true, 1),
        (SAVES, "ping", true, 1),
        (PERSISTENT, "ping", true, 1),
    ] {
        let (mut old, new, _) = restore_after_failover(options);
        run(&old, command);
        if restarts {
            old.connect().send(b"SHUTDOWN NOSAVE\r\n");
            assert_eq!(old.code(), Some(0));
            old = start_in(old.kill(), options);
        }
        follow(&old, &new);
        let values: Vec<_> = kept(&old).iter().map(|file| value_in(file, "order", "")).collect();
        assert_eq!(values, vec!["backup"; count], "{options}, {command}, restart: {restarts}");
    }
}

#[test]
fn a_restore_that_has_reached_the_next_primary_needs_no_file() {
    let (old, new, _) = restore_after_failover(PERSISTENT);
    follow(&new, &old);
    run(&new, "replicaof no one");
    run(&new, &format!("set later {}", "v".repeat(4 << 20)));
    follow(&old, &new);
    assert_eq!(run(&old, "get order"), "backup");
    assert!(kept(&old).is_empty());
}

#[test]
fn a_primary_saves_the_keys_of_a_seized_slot() {
    let nodes = cluster::primaries(2, &CLUSTER);
    // The key is in slot 3300.
    nodes[0].ok("set b paid");
    nodes[1].ask("cluster bumpepoch");
    nodes[1].ok(&format!("cluster setslot 3300 node {}", nodes[1].ask("cluster myid")));
    nodes[0].wait("dbsize", |size| size == "Integer(0)");
    assert_eq!(value_in(&kept(&nodes[0].server)[0], "b", ""), "paid");
}

#[test]
fn a_shard_that_migrates_its_slots_saves_nothing() {
    let nodes = cluster::sharded(&[&[0, 2], &[1]], &CLUSTER);
    // The keys are in the slots 3300 and 7365.
    nodes[0].ok("set b 1");
    nodes[0].ok("set c 1");
    let target = nodes[1].ask("cluster myid");
    nodes[0].ok(&format!("cluster migrateslots slotsrange 0 4000 node {target}"));
    nodes[0].wait("dbsize", |size| size == "Integer(1)");
    nodes[0].ok(&format!("cluster migrateslots slotsrange 4001 8191 node {target}"));
    for node in [&nodes[0], &nodes[2]] {
        await_sync(&node.server, &nodes[1].server);
        assert!(kept(&node.server).is_empty());
    }
}
