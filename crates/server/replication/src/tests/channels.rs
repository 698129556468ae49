//! Tests of dual-channel full syncs, and of explicit REPLICAOF commands.

use super::*;

fn two_channels() -> Settings {
    let settings = settings();
    settings.dual_channel_replication_enabled.set(true);
    settings
}

/// Starts a full sync that lasts until `rdb-key-save-delay` is reset.
fn copy_slowly(primary: &Server, replica: &Server) {
    let mut client = primary.client();
    for number in 0..1000 {
        client.check(&format!("SET k{number} v"), "+OK\r\n");
    }
    primary.node.settings().rdb_key_save_delay.set(1_000_000);
    replica.follow(Some(primary.port));
}

#[test]
fn a_snapshot_comes_over_its_own_connection_while_writes_go_on() {
    let primary = Server::start(two_channels());
    let replicas = [(); 2].map(|()| two_channels());
    let replicas = replicas.map(Server::start);
    let single = Server::start(settings());
    under_load(&primary, 11, || {
        for replica in replicas.iter().chain([&single]) {
            replica.follow(Some(primary.port));
        }
        until("the links are up", || replicas.iter().chain([&single]).all(Server::is_linked));
        let end = primary.node.role().log().end() + 100_000;
        until("the stream advances", || {
            replicas.iter().all(|replica| replica.node.role().log().end() > end)
        });
    });
    for replica in replicas.iter().chain([&single]) {
        check_equal(&primary, replica);
    }
    let (full, partial, _) = primary.syncs();
    assert_eq!((full, partial), (3, 2), "the stream is requested from the snapshot's offset");
    until("the second connections are closed", || {
        let state = primary.node.role().replication().state();
        state.replicas.len() == 3 && state.awaited_replicas == 0
    });
}

#[test]
fn the_stream_waits_at_the_replica_and_not_at_the_primary() {
    let primary = Server::start(two_channels());
    let replica = Server::start(two_channels());
    copy_slowly(&primary, &replica);
    let kept = || replica.node.role().replication().state().link.kept_bytes.0;
    let value = "v".repeat(10_000);
    until("the stream waits at the replica", || {
        primary.client().run(&format!("SET big {value}"));
        kept() > 4 << 20
    });
    let held = primary.node.role().log().memory();
    assert!(held < 4 << 20, "{held} bytes are held for a backlog of 1 MB");
    assert!(!replica.is_linked());
    primary.node.settings().rdb_key_save_delay.set(0);
    check_equal(&primary, &replica);
    assert_eq!(kept(), 0);
}

#[test]
fn a_replica_buffers_up_to_its_limit_and_the_primary_buffers_the_rest() {
    const MB: usize = 1 << 20;
    // The replica's buffer limit, its replica output limit, and the resulting limit.
    for (own, output, room) in [(0, MB, MB), (4 << 20, MB, 4 * MB), (1 << 20, 0, MB)] {
        let with = two_channels();
        with.replica_full_sync_buffer_limit.set(own);
        let limit = ClassLimit { hard_bytes: output as u64, ..ClassLimit::default() };
        with.client_output_buffer_limit.set(Arc::new([limit; 3]));
        let primary = Server::start(two_channels());
        let replica = Server::start(with);
        copy_slowly(&primary, &replica);
        let peak = || replica.node.role().replication().state().link.kept_bytes.1;
        let write = format!("SET big {}", "v".repeat(500_000));
        until("the replica's buffer is full, and the rest waits at the primary", || {
            primary.client().run(&write);
            peak() >= room && primary.node.role().log().memory() > 16 << 20
        });
        // The read that fills the buffer is stored completely.
        assert!(peak() < room + MB, "{} bytes are buffered, with a limit of {room}", peak());
        primary.node.settings().rdb_key_save_delay.set(0);
        check_equal(&primary, &replica);
        assert_eq!(primary.syncs().0, 1);
    }
}

#[test]
fn a_replica_that_catches_up_reads_faster_than_it_applies() {
    let with = two_channels();
    with.replica_full_sync_buffer_limit.set(1 << 20);
    let primary = Server::start(two_channels());
    let replica = Server::start(with);
    copy_slowly(&primary, &replica);
    let peak = || replica.node.role().replication().state().link.kept_bytes.1;
    // Slow commands come first, followed by a large amount of data that stays buffered on the primary.
    until("the full sync has begun", || primary.node.data().keyspace().scans() == 1);
    let mut client = primary.client();
    let end = primary.node.role().log().end() + (1 << 20);
    while primary.node.role().log().end() < end {
        client.run("INCR n");
    }
    until("the replica's buffer is full", || {
        primary.client().run("INCR n");
        peak() >= 1 << 20
    });
    let write = format!("SET big {}", "v".repeat(1 << 20));
    (0..48).for_each(|_| primary.client().check(&write, "+OK\r\n"));
    // The link is not notified; it reloads its settings when the snapshot has been loaded.
    replica.node.settings().replica_full_sync_buffer_limit.set(1 << 30);
    primary.node.settings().rdb_key_save_delay.set(0);
    check_equal(&primary, &replica);
    // With one read per applied chunk, the peak would be 5 MB.
    assert!(peak() > 10 << 20, "at most {} bytes were buffered", peak());
}

#[test]
fn a_promoted_replica_obeys_an_explicit_demotion() {
    for by_sentinel in [false, true] {
        let primary = Server::start(settings());
        let replica = Server::start(settings());
        replica.follow(Some(primary.port));
        until("the link is up", || replica.is_linked());
        let mut client = replica.client();
        client.check("REPLICAOF NO ONE", "+OK\r\n");
        client.check("SET k of-replica", "+OK\r\n");
        primary.client().check("SET k of-primary", "+OK\r\n");
        if by_sentinel {
            client.check("CLIENT SETNAME sentinel-0123abcd-cmd", "+OK\r\n");
        }
        client.check(&format!("REPLICAOF 127.0.0.1 {}", primary.port), "+OK\r\n");
        let refused = || {
            let fault = replica.node.role().replication().state().link.fault.clone();
            fault.is_some_and(|fault| fault.contains("from a primary with an older epoch"))
        };
        until("it has decided", || replica.is_linked() || refused());
        assert_eq!(replica.is_linked(), !by_sentinel, "a sentinel may have been paused");
    }
}
