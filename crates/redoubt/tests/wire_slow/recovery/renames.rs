//! Backups of servers with `rename-command`, and restores into them.

use super::{Site, failure, restored};
use crate::support::backup::command;
use crate::support::server::{Process, Server, ask};
use std::process::Stdio;

/// A name of 40 characters, as a hash function generates it.
const SECRET: &str = "0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c";
const RENAME: [&str; 3] = ["--rename-command", "FLUSHDB", SECRET];

#[test]
fn a_renamed_command_is_replayed_and_found_under_both_names() {
    let site = Site::with(&RENAME);
    let target = Server::start(&[]);
    let _run = site.run();
    site.write(&["set a 1", "multi", &SECRET.to_uppercase(), "set b 2", "exec"]);
    assert!(site.backup(&["verify"]).contains(": 1 keys"));
    for name in ["flushdb", SECRET] {
        assert!(site.backup(&["log", "--grep", name]).ends_with(" db0 FLUSHDB\n"));
        assert_eq!(
            restored(site.store.path(), &target, &["--before", name], "0", &["a", "b"]),
            "1 -"
        );
    }
    let files = tempfile::tempdir().unwrap();
    let output = site.backup(&["restore", files.path().to_str().unwrap()]);
    let options: Vec<_> =
        output.split_whitespace().skip_while(|word| *word != "--appendonly").collect();
    assert!(options.ends_with(&RENAME), "{output}");
    let server = Server::start_in(files, &options).ok().unwrap();
    assert_eq!(ask(&mut server.connect(), "get b"), "2");
}

#[test]
fn a_rename_that_cannot_be_detected_is_given_as_an_option() {
    let site = Site::with(&RENAME);
    ask(&mut site.server.connect(), "acl setuser default -command");
    let run = site.run();
    site.write(&["set a 1", SECRET, "set b 2"]);
    assert!(failure(&["verify"], site.store.path()).contains("add --rename-command"));
    assert!(site.backup(&[&["verify"][..], &RENAME].concat()).contains(": 1 keys"));
    drop(run);
    let mut run = command(&["run", &site.address], site.store.path());
    run.args(RENAME).args(["--rename-command", "KEYS", ""]);
    let _run = Process(run.stdout(Stdio::null()).spawn().unwrap());
    site.write(&["set c 3"]);
    assert!(site.backup(&["verify"]).contains(": 2 keys"));
}

#[test]
fn flush_empties_a_server_without_flushall() {
    let site = Site::with(&["--rename-command", "FLUSHALL", "", "--rename-command", "FLUSHDB", ""]);
    let _run = site.run();
    site.write(&["set k paid", "del k"]);
    let mut client = site.server.connect();
    client.fill(2500);
    site.write(&["select 3", "set other v", "select 4", "ft.create films schema year numeric"]);
    let undo = ["restore", &site.address, "--before", "DEL k", "--flush"];
    ask(&mut client, "acl setuser default -scan");
    assert!(failure(&undo, site.store.path()).contains("rejected SCAN"));
    ask(&mut client, "acl setuser default +scan");
    for _ in 0..2 {
        site.write(&["set k later"]);
        site.backup(&undo);
        assert_eq!(ask(&mut client, "get k"), "paid");
        let keyspace = ask(&mut client, "info keyspace");
        assert!(keyspace.contains("db0:keys=1,") && !keyspace.contains("db3"), "{keyspace}");
    }
    ask(&mut client, "select 4");
    assert_eq!(client.call(&["ft._list"]).as_array().unwrap().len(), 0);
}
