//! A failover within a region undoes nothing, even while the former primary still reaches the other regions.

use crate::support::active_active::{
    UNREACHABLE, expect, run, run_all, start, synchronize_fully, wait_for,
};
use crate::support::server::{Server, wait_until};

/// Returns the primary and the replica of region a, and region b, which have a session and 5 jobs.
fn start_group_and_peer() -> [Server; 3] {
    let servers = [start("a", &[]), start("b", &[])];
    let replica = start("a", &["--replicaof", "127.0.0.1", &servers[0].port.to_string()]);
    run_all(&servers[0], "set session valid; rpush jobs 1 2 3 4 5");
    wait_for(&servers[0], "info replication", "state=online");
    synchronize_fully(&servers);
    let [old, other] = servers;
    let both = format!("a=127.0.0.1:{},127.0.0.1:{}", old.port, replica.port);
    other.connect().set("region-peers", &both);
    [old, replica, other]
}

/// Writes in `other` until the former primary has confirmed writes for longer than records are normally retained.
fn confirm_with_former_primary(other: &Server) {
    run(other, "set timer 1 px 4000");
    let has_elapsed = || {
        run(other, "incr visits");
        expect(other, "region wait 1 0", "1");
        run(other, "exists timer") == "0"
    };
    wait_until(has_elapsed, || "the timer has not expired".to_owned());
}

fn check_deletions(servers: [&Server; 2]) {
    for server in servers {
        expect(server, "get session", "nil");
        expect(server, "lrange jobs 0 -1", "3 4 5");
        assert_eq!(server.info("region_full_syncs"), 0);
    }
}

#[test]
fn a_promoted_replica_takes_over_the_link_of_its_running_primary() {
    let [old, new, other] = start_group_and_peer();
    new.connect().set("region-peers", &format!("b=127.0.0.1:{}", other.port));
    run_all(&new, "replicaof no one; del session; lpop jobs 2");
    expect(&new, "region wait 1 0", "1");
    wait_for(&old, "info region", "another primary named 'a'");
    run(&old, "set stray 1");
    expect(&old, "region wait 1 200", "0");
    confirm_with_former_primary(&other);
    check_deletions([&new, &other]);
}

#[test]
fn a_promoted_replica_that_reaches_no_region_does_not_become_stale() {
    let [old, new, other] = start_group_and_peer();
    new.connect().set("region-peers", &format!("{UNREACHABLE}=127.0.0.1:1"));
    new.connect().set("region-catch-up-timeout", "0");
    run_all(&new, "replicaof no one; del session; lpop jobs 2");
    confirm_with_former_primary(&other);
    drop(old);
    let servers = [new, other];
    synchronize_fully(&servers);
    check_deletions(servers.each_ref());
}
