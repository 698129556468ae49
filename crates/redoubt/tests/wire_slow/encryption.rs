//! Encryption at rest: `encryption-key-file`, and the checks of encrypted files.

use crate::support::encryption::{count, increment, keys, populated, start, write_keys};
use crate::support::server::{Server, ask, wait_until};
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Runs a check in `directory`, confirms its question, and returns whether it succeeded and its output.
fn check(directory: &TempDir, line: &str) -> (bool, String) {
    let mut command = Command::new(Server::program());
    command
        .args(line.split(' '))
        .current_dir(directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // The check may have exited without reading.
    let _ = child.stdin.take().unwrap().write_all(b"y\n");
    let output = child.wait_with_output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_torn_tail_is_truncated_and_corruption_requires_a_repair() {
    let file = keys("a");
    let directory = populated(Some(&file));
    let path = increment(&directory);
    let stored = fs::read(increment(&directory)).unwrap();
    fs::write(&path, &stored[..stored.len() - 30]).unwrap();
    let (directory, output) =
        start(directory, Some(&file), &["--aof-load-truncated", "no"]).err().unwrap();
    assert!(output.contains("Unexpected end of file"), "{output}");
    let server = start(directory, Some(&file), &[]).unwrap();
    assert_eq!(ask(&mut server.connect(), "exists first second third"), "Integer(3)");
    ask(&mut server.connect(), "set appended v");
    let server = start(server.kill(), Some(&file), &[]).unwrap();
    assert_eq!(ask(&mut server.connect(), "get appended"), "v");
    let directory = server.kill();
    let mut stored = fs::read(&path).unwrap();
    stored[100] ^= 1;
    fs::write(&path, &stored).unwrap();
    let (directory, output) = start(directory, Some(&file), &[]).err().unwrap();
    assert!(output.contains("corrupt or has been modified"), "{output}");
    let line = format!(
        "check-aof --key-file {} appendonlydir/appendonly.aof.manifest",
        file.path().display()
    );
    assert!(!check(&directory, &line).0);
    assert!(check(&directory, &line.replace("--key-file", "--fix --key-file")).0);
    assert_eq!(count(&start(directory, Some(&file), &[]).unwrap()), "Integer(1)");
    // The first write to a file is interrupted.
    let directory = populated(Some(&file));
    fs::File::options().write(true).open(increment(&directory)).unwrap().set_len(70).unwrap();
    assert_eq!(count(&start(directory, Some(&file), &[]).unwrap()), "Integer(1)");
}

#[test]
fn a_damaged_header_stops_the_start_and_changes_no_file() {
    let file = keys("a");
    for damage in [&b"S"[..], b"overwritten\0"] {
        let directory = populated(Some(&file));
        let path = increment(&directory);
        let mut stored = fs::read(increment(&directory)).unwrap();
        stored[..damage.len()].copy_from_slice(damage);
        fs::write(&path, &stored).unwrap();
        let _directory = start(directory, Some(&file), &[]).err().unwrap();
        assert_eq!(fs::read(&path).unwrap(), stored);
    }
}

#[test]
fn the_checks_write_decrypted_copies() {
    let file = keys("a");
    let target = tempfile::tempdir().unwrap();
    let directory = populated(Some(&file));
    for (tool, from, to) in [
        ("check-rdb", "dump.rdb", "dump.rdb"),
        ("check-aof", "appendonlydir/appendonly.aof.manifest", "appendonlydir"),
    ] {
        let (is_valid, output) = check(&directory, &format!("{tool} {from}"));
        assert!(!is_valid && output.contains("--key-file"), "{output}");
        let keys = file.path().display();
        let to = target.path().join(to);
        let line = format!("{tool} --key-file {keys} --decrypt-to {} {from}", to.display());
        assert!(check(&directory, &line).0);
        assert!(!check(&directory, &line).0, "an existing copy is not replaced");
    }
    let server = start(target, None, &["--appendonly", "no"]).unwrap();
    assert_eq!(count(&server), "Integer(1)");
    fs::remove_file(server.dir.path().join("dump.rdb")).unwrap();
    assert_eq!(count(&start(server.kill(), None, &[]).unwrap()), "Integer(4)");
}

#[test]
fn a_full_sync_through_a_temporary_file_reaches_a_replica_without_the_key() {
    let file = keys("a");
    let primary =
        start(populated(Some(&file)), Some(&file), &["--repl-diskless-sync", "no"]).unwrap();
    primary.connect().fill(2000);
    let replica = Server::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    wait_until(|| count(&replica) == "Integer(2004)", || count(&replica));
}

#[test]
fn a_replica_resumes_after_restarts_that_rewrite_its_files() {
    let primary =
        Server::start(&["--repl-ping-replica-period", "3600", "--repl-diskless-sync-delay", "0"]);
    let file = keys("a");
    let port = primary.port.to_string();
    let follows = ["--replicaof", "127.0.0.1", &port];
    let mut replica = start(TempDir::new().unwrap(), None, &follows).unwrap();
    let mut client = primary.connect();
    ask(&mut client, "set key value");
    assert_eq!(ask(&mut client, "waitaof 0 1 0"), "Array([Integer(0), Integer(1)])");
    for digits in ["a", "ba"] {
        write_keys(&file, digits);
        replica = start(replica.kill(), Some(&file), &[]).unwrap();
        replica.wait_for_info("encryption_files_to_rotate", 0);
    }
    ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {port}"));
    primary.wait_for_info("sync_partial_ok", 1);
    assert_eq!(primary.info("sync_full"), 1);
}

#[test]
fn info_shows_a_rotation_and_files_whose_key_is_removed_are_rewritten() {
    let file = keys("a");
    let server = start(populated(Some(&file)), Some(&file), &[]).unwrap();
    assert_eq!(server.info("encryption_files_to_rotate"), 0);
    write_keys(&file, "ba");
    server.wait_for_info("encryption_files_to_rotate", 3);
    assert_eq!(server.info("encryption_files_without_key"), 0);
    write_keys(&file, "");
    let info = || ask(&mut server.connect(), "info persistence");
    wait_until(|| info().contains("encryption_key_file_status:err"), info);
    write_keys(&file, "b");
    server.wait_for_info("encryption_files_to_rotate", 0);
    assert_eq!(count(&start(server.kill(), Some(&file), &[]).unwrap()), "Integer(4)");
}

#[test]
fn a_shutdown_rewrites_the_files_whose_key_was_just_replaced() {
    let file = keys("a");
    let mut server = start(populated(Some(&file)), Some(&file), &[]).unwrap();
    write_keys(&file, "b");
    server.connect().send(b"SHUTDOWN\r\n");
    assert_eq!(server.code(), Some(0));
    assert_eq!(count(&start(server.kill(), Some(&file), &[]).unwrap()), "Integer(4)");
}

#[test]
fn a_disabled_aof_is_rewritten_only_if_the_server_has_used_it() {
    for (appendonly, aof_key) in [("yes", "b"), ("no", "ba")] {
        let file = keys("a");
        let mut server =
            start(populated(Some(&file)), Some(&file), &["--appendonly", appendonly]).unwrap();
        server.connect().set("appendonly", "no");
        write_keys(&file, "b");
        server.connect().send(b"SHUTDOWN\r\n");
        assert_eq!(server.code(), Some(0));
        write_keys(&file, aof_key);
        fs::remove_file(server.dir.path().join("dump.rdb")).unwrap();
        assert_eq!(count(&start(server.kill(), Some(&file), &[]).unwrap()), "Integer(4)");
    }
}
