//! Voters that are behind the primary's backlog, and resync from its AOF.

use crate::support::lossless::{elected, group, restart, say, wait_for};
use crate::support::server::{Server, ask, request, wait_until};
use tempfile::TempDir;

/// A voter that was killed.
struct Stopped {
    port: u16,
    dir: TempDir,
}

fn stop(server: Server) -> Stopped {
    Stopped { port: server.port, dir: server.kill() }
}

fn resume(stopped: Stopped) -> Server {
    let options = "--lossless yes --enable-debug-command yes --lossless-election-timeout 2000";
    restart(stopped.dir, stopped.port, &options.split(' ').collect::<Vec<_>>())
}

/// Writes more than the backlog holds, with commands that are not idempotent.
fn write(primary: &Server) {
    let mut client = primary.connect();
    let value = "v".repeat(100_000);
    for db in 0..32 {
        ask(&mut client, &format!("select {}", db % 3));
        assert_eq!(client.call(&["append", "k", &value]).as_error(), None);
    }
}

/// Waits until `voter` has the data of `primary`, and returns the number of full syncs that `primary` has served.
fn full_syncs(primary: &Server, voter: &Server) -> u64 {
    let is_equal = || {
        say(voter, "info replication").contains("master_link_status:up")
            && voter.info("master_repl_offset") == primary.info("master_repl_offset")
    };
    wait_until(is_equal, || say(voter, "info replication"));
    let digest = |server: &Server| {
        let mut client = server.connect();
        ask(&mut client, "readonly");
        ask(&mut client, "debug digest")
    };
    assert_eq!(digest(voter), digest(primary));
    primary.info("sync_full")
}

#[test]
fn a_voter_catches_up_across_restarts_and_terms() {
    let mut servers = group(3);
    let stopped = stop(servers.remove(2));
    for _ in 0..2 {
        write(&servers[elected(servers.iter())]);
        let all: Vec<_> = servers.into_iter().map(stop).collect();
        servers = all.into_iter().map(resume).collect();
    }
    assert_eq!(full_syncs(&servers[elected(servers.iter())], &resume(stopped)), 0);
}

#[test]
fn a_voter_needs_a_full_sync_only_after_a_rewrite() {
    let mut servers = group(3);
    let before = servers[0].info("sync_full");
    for rewrites in [0, 1] {
        let stopped = stop(servers.remove(2));
        write(&servers[0]);
        if rewrites == 1 {
            say(&servers[0], "bgrewriteaof");
            servers[0].wait_for_info("aof_rewrite_in_progress", 0);
            write(&servers[0]);
        }
        servers.push(resume(stopped));
        assert_eq!(full_syncs(&servers[0], &servers[2]), before + rewrites);
    }
}

#[test]
fn an_uncommitted_tail_of_an_old_term_is_dropped_locally() {
    let mut servers = group(3);
    let mut client = servers[0].connect();
    // Both other voters need the same log. One that lags would receive the rest under the replication ID of the next term.
    // So nothing may extend the log after the last write: neither a ping, nor the `REPLCONF GETACK` of a `WAITAOF`.
    client.set("repl-ping-replica-period", "3600");
    write(&servers[0]);
    assert_eq!(ask(&mut client, "set committed v"), "OK");
    let end = servers[0].info("master_repl_offset");
    for voter in &mut servers[1..] {
        voter.wait_for_info("master_repl_offset", end);
        voter.connect().send(b"shutdown nosave\r\n");
        assert_eq!(voter.code(), Some(0));
    }
    let mut others: Vec<_> = servers.drain(1..).map(stop).collect();
    let size = servers[0].info("aof_current_size");
    client.send(&request(&["set", "uncommitted", &"v".repeat(10_000)]));
    servers[0].wait_for_info_that("aof_current_size", |now| now > size + 10_000);
    let former = stop(servers.remove(0));
    for _ in 0..2 {
        others.extend(servers.drain(..).map(stop));
        servers.extend(others.drain(..).map(resume));
        write(&servers[elected(servers.iter())]);
    }
    let primary = &servers[elected(servers.iter())];
    let former = resume(former);
    assert_eq!(full_syncs(primary, &former), 0);
    wait_for(primary, "voters_in_sync", "3");
    assert_eq!(full_syncs(primary, &resume(stop(former))), 0, "the AOF has lost the tail too");
}
