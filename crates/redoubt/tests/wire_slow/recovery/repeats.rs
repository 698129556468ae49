//! Restores that are repeated while a backup of the same servers records them.

use super::{Site, failure};
use crate::support::backup::{backup, command};
use crate::support::server::{Process, ask};
use std::process::Stdio;

/// Returns the time after the last `--to` in the output of a restore.
fn suggested_time(output: &str) -> &str {
    output.rsplit_once("--to ").unwrap().1.split_whitespace().next().unwrap()
}

#[test]
fn a_repeated_undo_restores_the_same_state() {
    let site = Site::new();
    let _run = site.run();
    site.write(&["set k paid", "flushall sync"]);
    let undo = ["restore", &site.address, "--before", "FLUSHALL", "--flush"];
    let mut client = site.server.connect();
    // The first attempt fails after its own FLUSHALL.
    ask(&mut client, "acl setuser default -function|flush");
    let first = failure(&undo, site.store.path());
    ask(&mut client, "acl setuser default +@all");
    for _ in 0..2 {
        site.write(&["set k later"]);
        site.backup(&undo);
        assert_eq!(ask(&mut client, "get k"), "paid");
    }
    site.write(&["flushall", "flushall", "set k later"]);
    let log = site.backup(&["log", "--grep", "^flushall"]);
    assert_eq!(log.matches("FLUSHALL SYNC # sent by a restore").count(), 3, "{log}");
    assert!(failure(&undo, site.store.path()).contains("no keys before that command"));
    assert_eq!(ask(&mut client, "get k"), "later");
    site.backup(&[&undo[..], &["--to", suggested_time(&first)]].concat());
    assert_eq!(ask(&mut client, "get k"), "paid");
    for name in ["DEL", "RESTORE", "FUNCTION"] {
        let error = failure(&["restore", &site.address, "--before", name], site.store.path());
        assert!(error.contains("no command that matches"), "{error}");
    }
}

#[test]
fn the_probe_of_an_interrupted_restore_does_not_fail_the_next_one() {
    let site = Site::new();
    let _run = site.run();
    site.write(&["set k paid", "flushall", "set k:redoubt-restore-probe paid"]);
    site.backup(&["restore", &site.address, "--before", "FLUSHALL", "--flush"]);
    assert_eq!(ask(&mut site.server.connect(), "get k"), "paid");
}

#[test]
fn the_result_of_an_interrupted_restore_is_not_restored_as_the_latest_state() {
    let site = Site::new();
    let _run = site.run();
    site.write(&["set k paid", "acl setuser default -function|flush"]);
    let latest = ["restore", &site.address, "--flush"];
    failure(&latest, site.store.path());
    site.write(&["acl setuser default +@all"]);
    let error = failure(&latest, site.store.path());
    assert!(error.contains("the latest state is incomplete"), "{error}");
    assert!(suggested_time(&error) < site.time_of("^flushall").as_str());
    site.backup(&[&latest[..], &["--to", &site.time_of("set k paid")]].concat());
    site.write(&[]);
    site.backup(&latest);
    assert_eq!(ask(&mut site.server.connect(), "get k"), "paid");
}

#[test]
fn a_repeated_undo_restores_the_same_state_of_a_cluster() {
    for (name, renames) in
        [("flushall", &[][..]), ("wipe", &["--rename-command", "flushall", "wipe"])]
    {
        let nodes = crate::support::cluster::primaries(
            2,
            &[renames, &["--repl-diskless-sync-delay", "0"]].concat(),
        );
        let store = tempfile::tempdir().unwrap();
        let address = format!("127.0.0.1:{}", nodes[0].server.port);
        let _run = Process(
            command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap(),
        );
        let on_each = |lines: [&str; 2]| {
            nodes.iter().zip(lines).for_each(|(node, line)| node.ok(line));
            backup(&["sync", &address], store.path());
        };
        on_each(["set b paid", "set a paid"]);
        on_each([name, name]);
        for _ in 0..2 {
            on_each(["set c later", "set d later"]);
            backup(&["restore", &address, "--before", "FLUSHALL", "--flush"], store.path());
            assert_eq!([nodes[0].ask("get b"), nodes[1].ask("get a")], ["paid"; 2]);
            assert!(nodes.iter().all(|node| node.ask("dbsize") == "Integer(1)"));
        }
    }
}
