//! A backup of a region restores to a plain RDB file. `cargo xtask regions --only active-backup` loads one into Redis.

use crate::support::active_active::{
    expect, partition, regions, run, synchronize, synchronize_fully, wait_for,
};
use crate::support::backup::{backup, command, wait_until_stored};
use crate::support::server::{Process, Server};
use std::fs;
use std::process::Stdio;

#[test]
fn a_restored_rdb_file_has_no_region_state() {
    let servers = regions(2);
    for line in ["incrby count 2", "rpush list a b", "set doomed 1", "set expired 1"] {
        run(&servers[0], line);
    }
    synchronize_fully(&servers);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", servers[0].port);
    let process =
        Process(command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap());
    let mut client = servers[0].connect();
    let mut wait_for_backup = || {
        client.call(&["set", "text", "v"]);
        wait_until_stored(&mut client);
    };
    wait_for_backup();
    for line in ["incrby count 3", "linsert list before b between"] {
        run(&servers[1], line);
    }
    synchronize(&servers);
    // The backup ends with unconfirmed writes, and with an expired key that is not deleted yet.
    partition(&servers);
    run(&servers[0], "debug set-active-expire 0");
    for line in ["del doomed", "incr count", "copy list list db 3", "pexpire expired 50"] {
        run(&servers[0], line);
    }
    wait_for(&servers[0], "get expired", "nil");
    expect(&servers[0], "dbsize", "4");
    wait_for_backup();
    drop(process);

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dump.rdb");
    backup(&["restore", file.to_str().unwrap()], store.path());
    assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("redoubt-region"));
    // With this many databases, a server loads internal ones as client databases.
    let options = ["--databases", "2147483647"];
    let plain = Server::start_in(dir, &options).unwrap_or_else(|(_, text)| panic!("{text}"));
    let keyspace = run(&plain, "info keyspace");
    let databases: Vec<_> =
        keyspace.lines().skip(1).filter_map(|line| line.split_once(',')).collect();
    assert_eq!(databases.iter().map(|row| row.0).collect::<Vec<_>>(), ["db0:keys=3", "db3:keys=1"]);
    expect(&plain, "mget count text doomed expired", "6 v nil nil");
    expect(&plain, "lrange list 0 -1", "a between b");
}
