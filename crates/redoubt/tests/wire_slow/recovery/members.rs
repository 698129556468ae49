//! A backup finds its group after the server from its command line has failed.

use super::Site;
use crate::support::backup::backup;
use crate::support::server::{Server, ask, wait_until};

fn replica_of(primary: &Server) -> Server {
    let port = primary.port.to_string();
    let replica =
        Server::start(&["--repl-diskless-sync-delay", "0", "--replicaof", "127.0.0.1", &port]);
    // The backup asks the primary, which lists the replica only after its first acknowledgment.
    let mut client = primary.connect();
    let row = format!("port={},state=online", replica.port);
    wait_until(
        || ask(&mut client, "info replication").contains(&row),
        || "the replica does not sync".to_owned(),
    );
    replica
}

#[test]
fn a_backup_finds_a_replica_that_was_down_when_the_primary_failed() {
    let site = Site::new();
    let replica = replica_of(&site.server);
    let _run = site.run();
    let port = replica.port.to_string();
    let directory = replica.kill();
    site.write(&["set a 1"]);
    // The backup connects again, to a primary that lists no replica.
    site.write(&["client kill type replica", "set a 2"]);
    drop(site.server);
    let options = ["--repl-diskless-sync-delay", "0", "--port", &port];
    let promoted = Server::start_in(directory, &options).ok().unwrap();
    ask(&mut promoted.connect(), "set b 1");
    backup(&["sync", &format!("127.0.0.1:{port}")], site.store.path());
}

#[test]
fn a_backup_finds_a_replica_that_joined_after_it() {
    let site = Site::new();
    let _run = site.run();
    let replica = replica_of(&site.server);
    // The backup opens 2 connections in each round of discovery, so the third follows a complete query.
    let mut client = site.server.connect();
    let mut connections = || {
        let stats = ask(&mut client, "info stats");
        let count = stats.lines().find_map(|line| line.strip_prefix("total_connections_received:"));
        count.unwrap().parse::<u64>().unwrap()
    };
    let before = connections();
    wait_until(|| connections() >= before + 3, || "the members are not queried".to_owned());
    drop(site.server);
    ask(&mut replica.connect(), "replicaof no one");
    ask(&mut replica.connect(), "set k v");
    backup(&["sync", &format!("127.0.0.1:{}", replica.port)], site.store.path());
}
