//! Restores of selected keys, and dry runs.

use super::{Site, failure};
use crate::support::backup::{backup, command};
use crate::support::server::{Process, Server, ask};
use std::process::Stdio;

/// Returns the changes in the output of a dry run, sorted.
fn changes(output: &str) -> Vec<&str> {
    let is_change = |line: &&str| {
        ["create ", "replace ", "delete ", "skip "].iter().any(|action| line.starts_with(action))
    };
    let mut lines: Vec<_> = output.lines().filter(is_change).collect();
    lines.sort_unstable();
    lines
}

fn load_library(server: &Server, name: &str, result: &str) {
    let code = format!(
        "#!lua name={name}\nredis.register_function('{name}', function() return '{result}' end)"
    );
    assert_eq!(server.connect().call(&["function", "load", "replace", &code]).as_error(), None);
}

#[test]
fn undoing_one_del_changes_nothing_else() {
    let site = Site::new();
    let _run = site.run();
    load_library(&site.server, "lib", "old");
    site.write(&[
        "mset a paid b old",
        "pexpireat a 9000000000000",
        "ft.create ix schema f tag",
        "select 2",
        "set a old",
        "select 0",
        "del a",
    ]);
    load_library(&site.server, "lib", "new");
    site.write(&["set b new", "ft.dropindex ix", "select 2", "del a", "set a new"]);
    let undo = ["restore", &site.address, "--before", "DEL a", "--match", "a", "--db", "0"];
    let mut client = site.server.connect();
    let output = site.backup(&[&undo[..], &["--dry-run", "--match", "typo"]].concat());
    assert_eq!(changes(&output), ["create key db0 a"]);
    assert!(output.contains("no key in database 0 that matches typo"), "{output}");
    assert_eq!(ask(&mut client, "exists a"), "Integer(0)");
    for _ in 0..2 {
        assert!(site.backup(&undo).contains("restored 1 keys"));
        assert_eq!(
            ["get a", "get b", "fcall lib 0"].map(|line| ask(&mut client, line)),
            ["paid", "new", "new"]
        );
        assert_eq!(ask(&mut client, "pexpiretime a"), "Integer(9000000000000)");
        site.write(&["set a later"]);
    }
    assert_eq!(client.call(&["ft._list"]).as_array().unwrap().len(), 0);
    ask(&mut client, "select 2");
    assert_eq!(ask(&mut client, "get a"), "new");
    let error = failure(&["restore", &site.address, "--match", "c*"], site.store.path());
    assert!(
        error.contains("nothing to restore: the selected state has no key that matches c*"),
        "{error}"
    );
}

#[test]
fn a_dry_run_lists_every_change_and_makes_none() {
    let site = Site::new();
    let target = Server::start(&[]);
    for (server, own) in [(&site.server, "old"), (&target, "new")] {
        let mut client = server.connect();
        for name in ["both", own] {
            load_library(server, name, own);
            ask(&mut client, &format!("ft.create {name} schema f tag"));
            ask(&mut client, &format!("set {name} 1"));
        }
        ask(&mut client, "select 3");
        client.call(&["set", &format!("{own}\n"), "1"]);
    }
    site.backup(&["run", &site.address, "--once"]);
    // The server would reject any write.
    let mut client = target.connect();
    ask(&mut client, "acl setuser default -@write -@dangerous +info");
    let dry_run = ["restore", &format!("127.0.0.1:{}", target.port), "--dry-run"];
    let written = [
        "create index db0 old",
        "create key db0 old",
        r#"create key db3 "old\n""#,
        "create library old",
        "replace key db0 both",
        "replace library both",
    ];
    let output = site.backup(&dry_run);
    assert_eq!(changes(&output), [&written[..], &["skip index db0 both"]].concat());
    assert!(output.contains("would create 2, replace 1 and delete 0 keys"), "{output}");
    let flushed = [
        "delete index db0 new",
        "delete key db0 new",
        r#"delete key db3 "new\n""#,
        "delete library new",
        "replace index db0 both",
    ];
    let output = site.backup(&[&dry_run[..], &["--flush"]].concat());
    assert_eq!(changes(&output), [&written[..4], &flushed, &written[4..]].concat());
    assert!(output.contains("would create 2, replace 1 and delete 2 keys"), "{output}");
    for name in ["directory", "directory/dump.rdb"] {
        let path = target.dir.path().join(name);
        assert!(
            site.backup(&["restore", path.to_str().unwrap(), "--dry-run"]).contains("Would create")
        );
        assert!(!target.dir.path().join("directory").exists());
    }
}

#[test]
fn a_selective_restore_does_not_complete_an_interrupted_one() {
    let site = Site::new();
    let _run = site.run();
    site.write(&["mset a 1 b 1", "acl setuser default -function|flush"]);
    failure(&["restore", &site.address, "--flush"], site.store.path());
    site.write(&["acl setuser default +@all"]);
    site.backup(&["restore", &site.address, "--match", "a", "--to", &site.time_of("^mset")]);
    site.write(&[]);
    let error = failure(&["restore", &site.address, "--flush", "--dry-run"], site.store.path());
    assert!(error.contains("the latest state is incomplete"), "{error}");
}

#[test]
fn selected_keys_are_restored_on_every_shard() {
    let nodes = crate::support::cluster::primaries(2, &[]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", nodes[0].server.port);
    let _run =
        Process(command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap());
    for lines in [
        ["ping"; 2],
        ["mset b old {b}x old", "mset a old {a}x old"],
        ["ping", "del a"],
        ["mset b new {b}x new {b}y new", "set {a}x new"],
    ] {
        nodes.iter().zip(lines).for_each(|(node, line)| drop(node.ask(line)));
        backup(&["sync", &address], store.path());
    }
    let undo = |more: &[&str]| {
        backup(&[&["restore", &address, "--before", "DEL a"], more].concat(), store.path())
    };
    let output = undo(&["--flush", "--dry-run"]);
    assert_eq!(
        changes(&output),
        [
            "create key db0 a",
            "delete key db0 {b}y",
            "replace key db0 b",
            "replace key db0 {a}x",
            "replace key db0 {b}x"
        ]
    );
    undo(&["--match", "?"]);
    assert_eq!(
        ["get b", "get {b}x", "get {b}y"].map(|line| nodes[0].ask(line)),
        ["old", "new", "new"]
    );
    assert_eq!(["get a", "get {a}x"].map(|line| nodes[1].ask(line)), ["old", "new"]);
}
