//! A cluster is restored to a time during a slot migration.

use super::restored;
use crate::support::active_active;
use crate::support::backup::{backup, command};
use crate::support::cluster::{self, Node};
use crate::support::server::{Process, Server, wait_until};
use base::clock;
use resp::value::Value;
use std::process::Stdio;

/// Keys of one slot, which the first shard owns.
const KEYS: [&str; 4] = ["{b}stays", "{b}moved", "{b}deleted", "{b}moved-and-deleted"];
/// The time after the restored one that the backups must cover, with a margin.
const LAG_MS: u64 = 2_500;

fn wait_for_lag() {
    let since = clock::unix();
    wait_until(|| clock::unix().since(since).0 > LAG_MS, || "the clock is stopped".to_owned());
}

#[test]
fn keys_that_were_deleted_during_a_migration_stay_deleted() {
    let nodes = cluster::primaries(3, &[]);
    let source = &nodes[0];
    let target = &nodes[1];
    let address = format!("127.0.0.1:{}", source.server.port);
    for key in KEYS {
        source.ok(&format!("set {key} v"));
    }
    let store = tempfile::tempdir().unwrap();
    let _run =
        Process(command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap());
    let sync = || backup(&["sync", &address], store.path());
    sync();
    let slot = source.server.connect().call(&["cluster", "keyslot", "b"]).as_integer().unwrap();
    let id = |node: &Node| node.ask("cluster myid");
    target.ok(&format!("cluster setslot {slot} importing {}", id(source)));
    source.ok(&format!("cluster setslot {slot} migrating {}", id(target)));
    for key in [KEYS[1], KEYS[3]] {
        source.ok(&format!("migrate 127.0.0.1 {} {key} 0 60000", target.server.port));
    }
    sync();
    wait_for_lag();

    let mut importing = target.server.connect();
    assert_eq!(source.server.connect().call(&["del", KEYS[2]]), Value::Integer(1));
    importing.call(&["asking"]);
    assert_eq!(importing.call(&["del", KEYS[3]]), Value::Integer(1));
    let received = || {
        let log = backup(&["log", "--grep", "^(del|unlink) .*deleted"], store.path());
        // The source has also deleted the key that it moved.
        let times = log.lines().filter_map(|line| line.split(' ').next());
        times.map(str::to_owned).collect::<Vec<_>>()
    };
    wait_until(|| received().len() == 3, || format!("{:?}", received()));
    let time = received().into_iter().max().unwrap();
    wait_for_lag();
    sync();

    let server = Server::start(&[]);
    assert_eq!(restored(store.path(), &server, &["--to", &time], "0", &KEYS), "v v - -");
}

#[test]
fn a_key_that_an_active_region_deleted_before_a_migration_stays_deleted() {
    let nodes = cluster::primaries(2, &["--region-name", "a"]);
    let source = &nodes[0];
    let target = &nodes[1];
    let address = format!("127.0.0.1:{}", source.server.port);
    let keys = [KEYS[1], KEYS[2]];
    for key in keys {
        active_active::expect(&source.server, &format!("set {key} v"), "OK");
    }
    let store = tempfile::tempdir().unwrap();
    let _run =
        Process(command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap());
    let sync = || backup(&["sync", &address], store.path());
    sync();
    wait_for_lag();

    let slot = active_active::run(&source.server, "cluster keyslot b");
    active_active::expect(&source.server, &format!("del {}", KEYS[2]), "1");
    target.ask(&format!("cluster migration import {slot} {slot}"));
    active_active::wait_for(&target.server, "set {b}marker v", "OK");
    let received = || backup(&["log", "--grep", "^set .*marker"], store.path());
    wait_until(|| received().contains("marker"), received);
    let time = received().split(' ').next().unwrap().to_owned();
    wait_for_lag();
    sync();

    let server = Server::start(&[]);
    assert_eq!(restored(store.path(), &server, &["--to", &time], "0", &keys), "v -");
}
