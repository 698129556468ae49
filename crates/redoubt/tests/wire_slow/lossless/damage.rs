//! Voters whose files have been damaged.

use crate::support::lossless::{assert_refused, elected, field, group, restart, say, wait_for};
use crate::support::server::{Server, wait_until};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A voter that was killed.
struct Stopped {
    port: u16,
    dir: TempDir,
}

/// The paths and the contents of files.
type Backup = Vec<(PathBuf, Vec<u8>)>;

fn stop(server: Server) -> Stopped {
    Stopped { port: server.port, dir: server.kill() }
}

fn resume(stopped: Stopped) -> Server {
    restart(stopped.dir, stopped.port, &[])
}

/// Returns the newest part of the append-only file whose name has this end.
fn part(dir: &Path, suffix: &str) -> PathBuf {
    let paths = fs::read_dir(dir.join("appendonlydir")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().ends_with(suffix)).max().unwrap()
}

/// Returns stopped voters of which the last lacks the key `k`, and the log and the watermark of the second before that.
fn voters_with_one_behind() -> ([Stopped; 3], Backup) {
    let mut servers = group(3);
    let behind = stop(servers.remove(2));
    let dir = servers[1].dir.path();
    let paths = [dir.join("redoubt.watermark"), part(dir, "incr.aof")];
    let backup = paths.into_iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect();
    assert_eq!(say(&servers[0], &format!("set padding {}", "x".repeat(500))), "OK");
    wait_for(&servers[1], "uncommitted_bytes", "0");
    assert_eq!(say(&servers[0], "set k precious"), "OK");
    let second = stop(servers.remove(1));
    ([stop(servers.remove(0)), second, behind], backup)
}

/// Applies `damage` to the log of a voter. It gets the position of the last value, and an older length of the file.
fn check_recovery(damage: fn(&mut Vec<u8>, usize, usize)) {
    let ([first, second, third], backup) = voters_with_one_behind();
    let (path, older) = &backup[1];
    let mut log = fs::read(path).unwrap();
    let at = log.windows(8).position(|bytes| bytes == b"precious").unwrap();
    // A later PING would make the damage fatal.
    let sum = at + log[at..].iter().position(|&byte| byte == b'#').unwrap();
    log.truncate(sum + log[sum..].iter().position(|&byte| byte == b'\n').unwrap() + 1);
    damage(&mut log, at, older.len());
    fs::write(path, log).unwrap();
    let mut servers = vec![resume(second), resume(third)];
    assert_eq!(field(&servers[0], "state"), "recovering");
    wait_for(&servers[1], "state", "candidate");
    servers.push(resume(first));
    assert_eq!(elected(servers.iter()), 2);
    wait_for(&servers[2], "voters_in_sync", "3");
    servers.pop();
    assert_eq!(say(&servers[elected(servers.iter())], "get k"), "precious");
}

#[test]
fn a_truncated_log_is_recovered() {
    check_recovery(|log, at, _| log.truncate(at));
}

#[test]
fn a_zeroed_tail_is_recovered() {
    check_recovery(|log, at, _| log[at..].fill(0));
}

#[test]
fn a_flipped_bit_in_the_last_write_is_recovered() {
    check_recovery(|log, at, _| log[at] ^= 1);
}

#[test]
fn an_older_copy_of_the_log_is_recovered() {
    check_recovery(|log, _, older| log.truncate(older));
}

#[test]
fn committed_writes_are_preserved_after_an_undetectable_rollback() {
    let ([first, second, third], backup) = voters_with_one_behind();
    for (path, bytes) in backup {
        fs::write(path, bytes).unwrap();
    }
    let servers = [resume(second), resume(third)];
    let primary = &servers[elected(servers.iter())];
    let intact = resume(first);
    wait_for(primary, "voters_in_sync", "3");
    let name = intact.names().into_iter().find(|name| name.starts_with("appendonlydir.kept-"));
    let log = intact.dir.path().join(name.unwrap()).join("appendonly.aof.1.incr.aof");
    assert!(fs::read_to_string(log).unwrap().contains("precious"));
}

#[test]
fn a_voter_without_its_vote_file_does_not_start_as_an_asynchronous_primary() {
    let stopped = stop(group(3).remove(1));
    fs::remove_file(stopped.dir.path().join("redoubt.vote")).unwrap();
    assert_refused(
        &resume(stopped),
        "set k v",
        "MASTERDOWN This server belongs to no lossless group",
    );
}

#[test]
fn a_voter_does_not_start_with_a_hole_in_its_log() {
    let servers = group(3);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let firsts: Vec<_> = servers.iter().map(|server| part(server.dir.path(), "incr.aof")).collect();
    for (server, first) in servers.iter().zip(&firsts) {
        wait_until(|| say(server, "info keyspace").contains("keys=1"), || "no key".to_owned());
        server.connect().set("rdb-key-save-delay", "600000000");
        say(server, "bgrewriteaof");
        wait_until(|| part(server.dir.path(), "incr.aof") != *first, || "no new file".to_owned());
    }
    let mut client = servers[0].connect();
    client.call(&["set", "later", "v"]);
    client.call(&["waitaof", "1", "2", "0"]);
    let emptied = [firsts[0].clone(), firsts[1].clone(), part(servers[2].dir.path(), "base.rdb")];
    let voters: Vec<Stopped> = servers.into_iter().map(stop).collect();
    for (stopped, path) in voters.into_iter().zip(emptied) {
        let intact = resume(stopped);
        assert_ne!(field(&intact, "state"), "recovering");
        let dir = intact.kill();
        fs::write(path, "").unwrap();
        let (_, output) = Server::start_in(dir, &[]).err().unwrap();
        assert!(output.contains("of this lossless voter: the end of"), "{output}");
    }
}

#[test]
fn a_select_without_its_checksum_does_not_count_toward_the_offset() {
    let voter = group(3).remove(1);
    say(&voter, "bgrewriteaof");
    let states = ["aof_rewrite_scheduled", "aof_rewrite_in_progress"];
    wait_until(|| voter.infos(states) == [0; 2], || "the rewrite continues".to_owned());
    let mut stopped = stop(voter);
    let mut offsets = Vec::new();
    let select = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";
    for contents in ["", select, &format!("{select}#SUM:0000")] {
        fs::write(part(stopped.dir.path(), "incr.aof"), contents).unwrap();
        let voter = resume(stopped);
        offsets.push(voter.info("master_repl_offset"));
        stopped = stop(voter);
    }
    assert!(offsets[0] > 0);
    assert_eq!(offsets, [offsets[0]; 3]);
}
