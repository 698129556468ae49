//! `--check-config` fails for the files with which a start fails, and changes nothing.

use crate::support::server::Server;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs `redoubt MODE --check-config` on a file with `lines`, and returns whether it has passed and its output.
fn check(directory: &Path, mode: &str, lines: &str) -> (bool, String) {
    fs::write(directory.join("checked.conf"), lines).unwrap();
    let mut command = Command::new(Server::program());
    command.args([mode, "--check-config", "checked.conf"]).current_dir(directory);
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn the_check_reports_the_error_of_the_start() {
    for (lines, error) in [
        ("aclfile users.acl", "Cannot load the ACL users"),
        (
            "tls-port 1\ntls-auth-clients no\ntls-cert-file a.crt\ntls-key-file a.key",
            "Failed to configure TLS",
        ),
        ("lossless yes\nregion-name paris", "Cannot start"),
        ("dir absent", "Can't chdir to"),
        ("logfile absent/redoubt.log", "Can't open the log file"),
        ("encryption-key-file absent.key", "absent.key"),
        ("fence-isolated-primary yes", "requires an embedded sentinel"),
        ("storage-provider flash users.acl", "it is not a directory"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("users.acl"), "user app on +@raed\n").unwrap();
        let (has_passed, text) = check(directory.path(), "server", lines);
        assert!(!has_passed && text.contains(error), "{lines}: {text}");
        let (_, text) = Server::start_in(directory, &["checked.conf"]).err().expect(lines);
        assert!(text.contains(error), "{lines}: {text}");
    }
}

#[test]
fn the_check_predicts_the_failures_of_later_steps() {
    for (lines, error) in [
        ("cluster-enabled yes\nreplicaof 127.0.0.1 1", "not allowed in cluster mode"),
        ("cluster-enabled yes\ncluster-config-file junk", "junk"),
        ("port 7\nsentinel-port 7", "port and sentinel-port are both 7"),
        ("unixsocket absent/redoubt.sock", "absent is not a directory"),
        ("appendonly yes\nappenddirname junk", "junk is not a directory"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("junk"), "junk\n").unwrap();
        let (has_passed, text) = check(directory.path(), "server", lines);
        assert!(!has_passed && text.contains(error), "{lines}: {text}");
    }
}

#[test]
fn the_users_of_a_sentinel_are_checked() {
    let directory = tempfile::tempdir().unwrap();
    for (rule, is_valid) in [("+ping", true), ("+@raed", false)] {
        fs::write(directory.path().join("users.acl"), format!("user app on {rule}\n")).unwrap();
        let (has_passed, text) = check(directory.path(), "sentinel", "aclfile users.acl");
        assert_eq!(has_passed, is_valid, "{text}");
    }
}

#[test]
fn the_file_of_a_running_server_passes_and_no_file_is_created() {
    let server = Server::start(&[]);
    let lines = format!(
        "port {}\ndir {}\nlogfile new.log\nstorage-provider flash tier\nsentinel-port 1\ndaemonize yes",
        server.port,
        server.dir.path().display()
    );
    let names = server.names();
    let elsewhere = tempfile::tempdir().unwrap();
    let result = check(elsewhere.path(), "server", &lines);
    assert_eq!(result, (true, "configuration is valid\n".to_owned()));
    assert_eq!(server.names(), names);
}
