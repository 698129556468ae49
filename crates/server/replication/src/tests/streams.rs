//! Tests of the stream: replicas that have diverged under the same replication ID, lag far behind, or receive bursts.

use super::*;

/// Returns the reply to a replica that sends this checksum and requests to resume at the end of the primary's stream.
fn answer(primary: &Server, sum: &str) -> String {
    let end = primary.node.role().log().end();
    let id = "b".repeat(40);
    let replid = primary.node.role().replication().state().history().replid;
    let mut socket = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    let request = format!(
        "REPLCONF redoubt-node-id {id} redoubt-stream-sum {sum}\r\nREPLCONF capa eof capa psync2\r\n"
    );
    socket.write_all(format!("{request}PSYNC {replid} {}\r\n", end + 1).as_bytes()).unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().starts_with("+OK redoubt-group-id"));
    assert_eq!(lines.next().unwrap(), "+OK");
    lines.find(|line| !line.is_empty()).unwrap()
}

/// Returns a primary and a replica whose stream is long enough to have checksums.
fn with_a_long_stream() -> (Server, Server) {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let mut client = primary.client();
    let value = "v".repeat(100_000);
    for _ in 0..25 {
        client.check(&format!("SET k {value}"), "+OK\r\n");
    }
    drop(client);
    check_equal(&primary, &replica);
    (primary, replica)
}

#[test]
fn a_diverged_stream_is_reported_and_forces_a_full_sync() {
    let (primary, _replica) = with_a_long_stream();
    let (from, to) = (primary.node.role().log().summed_from(), primary.node.role().log().end());
    let sum = primary.node.role().log().sum(from, to).unwrap();
    let diverged = || primary.node.telemetry().stats().sync_diverged.get();
    let claimed = |sum: u64| format!("{from}-{to}-{sum:016x}");
    assert!(answer(&primary, &claimed(sum)).starts_with("+CONTINUE"));
    // A checksum of a range that the primary does not have, and an invalid checksum.
    assert!(answer(&primary, "0-99999999999-0000000000000000").starts_with("+CONTINUE"));
    assert!(answer(&primary, "nonsense").starts_with("+CONTINUE"));
    assert_eq!(diverged(), 0);
    assert!(answer(&primary, &claimed(sum ^ 1)).starts_with("+FULLRESYNC"));
    until("it is counted", || diverged() == 1);
}

#[test]
fn a_replica_sends_checksums_of_its_stream() {
    let (primary, replica) = with_a_long_stream();
    // A different stream of the same length, as after an undetected fault.
    let end = replica.node.role().log().end();
    let exclusive = replica.node.data().keyspace().global_lock.exclusive();
    replica.node.role().log().reset(Offset(0));
    replica.node.role().log().append_raw(&vec![b'\n'; usize::try_from(end.0).unwrap()]);
    drop(exclusive);
    let link = replica.handle.shared.link_client.load(Ordering::Acquire);
    replica.handle.kill_link(link);
    until("a full sync", || primary.syncs().0 == 2 && replica.is_linked());
    assert_eq!(primary.node.telemetry().stats().sync_diverged.get(), 1);
    check_equal(&primary, &replica);
}

#[test]
fn the_stream_is_canonical_however_a_request_came() {
    let primary = Server::start(settings());
    let mut reader = primary.node.role().log().reader(primary.node.role().log().end()).unwrap();
    let canonical = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    let forms = [
        canonical,
        "SET k \"v\"\n",
        "*3\r?$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n",
        "*3\r\n$3\r\nSET\r\n$1\r?k\r\n$1\r\nv\r\n",
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv??",
        // The surrounding empty requests are not part of the command.
        "\r\n*0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n\r\n",
    ];
    let mut socket = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    socket.write_all(forms.concat().as_bytes()).unwrap();
    for reply in BufReader::new(socket).lines().take(forms.len()) {
        assert_eq!(reply.unwrap(), "+OK");
    }
    let mut stream = Vec::new();
    reader.read(usize::MAX, &mut stream).unwrap();
    let expected = format!("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n{}", canonical.repeat(forms.len()));
    assert_eq!(String::from_utf8(stream).unwrap(), expected);
}

#[test]
fn writes_wait_for_a_replica_that_reads_slowly() {
    let with = settings();
    let limit = ClassLimit { hard_bytes: 32 << 20, soft_bytes: 0, soft_seconds: 0 };
    with.client_output_buffer_limit.set(Arc::new([limit; 3]));
    with.repl_throttle_writes.set(true);
    let primary = Server::start(with);
    let mut slow = raw_replica(&primary);
    // Read the snapshot up to its EOF marker, and acknowledge it.
    let mut line = Vec::new();
    while !line.starts_with(b"$EOF:") {
        line.clear();
        slow.read_until(b'\n', &mut line).unwrap();
    }
    let mark = line[5..45].to_vec();
    let mut snapshot = Vec::new();
    while !snapshot.ends_with(&mark) {
        let mut byte = [0];
        slow.read_exact(&mut byte).unwrap();
        snapshot.extend(byte);
    }
    slow.get_mut().write_all(b"REPLCONF ACK 0\r\n").unwrap();
    let is_online = || primary.node.role().replication().state().is_followed();
    until("it is online", is_online);
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = primary.client();
            let value = "x".repeat(50_000);
            while !stop.load(Ordering::Acquire) {
                client.run(&format!("SET k {value}"));
            }
        });
        // Read three times the limit, slowly. An early disconnection is detected below.
        let mut piece = vec![0; 100_000];
        for _ in 0..1000 {
            if slow.read_exact(&mut piece).is_err() {
                break;
            }
            base::poll::pause();
        }
        stop.store(true, Ordering::Release);
        // Throttled writers resume when the replica disconnects.
        drop(slow);
    });
    let dropped = &primary.node.telemetry().stats().output_buffer_limit_disconnections;
    assert_eq!(dropped.get(), 0);
}

#[test]
fn a_replica_that_was_away_for_long_continues_from_the_disk() {
    let with = settings();
    with.repl_backlog_disk_size.set(1 << 30);
    let primary = Server::start(with);
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let on_disk = || primary.node.role().replication().disk_backlog_bytes();
    let held_from = primary.node.role().log().backlog().unwrap().first;
    let is_on_disk = || held_from + on_disk() == primary.node.role().log().end();
    let mut client = primary.client();
    client.check("SET k v", "+OK\r\n");
    until("the stream goes to the disk", is_on_disk);
    replica.follow(None);
    for number in 0..50 {
        client.check(&format!("SET k{number} {}", "v".repeat(200_000)), "+OK\r\n");
    }
    until("the rest is on disk", is_on_disk);
    let window = primary.node.role().log().backlog().unwrap();
    assert!(window.first > Offset(8_000_000), "the replica's offset is no longer in memory");
    under_load(&primary, 21, || {
        replica.follow(Some(primary.port));
        until("the link is up", || replica.is_linked());
    });
    check_equal(&primary, &replica);
    assert_eq!(primary.syncs(), (1, 1, 0), "no second full sync");
    // Without the files, the default behavior applies.
    primary.node.settings().repl_backlog_disk_size.set(0);
    until("the files are deleted", || on_disk() == 0);
}

/// Returns a primary with a disk backlog, and a replica whose snapshot lasts until `rdb-key-save-delay` is reset. Each
/// can buffer 4 MB of the stream for the replica.
fn in_a_long_full_sync(has_two_channels: bool) -> (Server, Server) {
    let [primary, replica] = [1 << 30, 0].map(|disk_bytes| {
        let with = settings();
        let limit = ClassLimit { hard_bytes: 4 << 20, soft_bytes: 0, soft_seconds: 0 };
        with.client_output_buffer_limit.set(Arc::new([limit; 3]));
        with.dual_channel_replication_enabled.set(has_two_channels);
        with.repl_backlog_disk_size.set(disk_bytes);
        Server::start(with)
    });
    primary.client().check("MSET a 1 b 2 c 3", "+OK\r\n");
    primary.node.settings().rdb_key_save_delay.set(100_000_000);
    replica.follow(Some(primary.port));
    until("the full sync has begun", || primary.node.data().keyspace().scans() == 1);
    (primary, replica)
}

/// Writes 1 MB, and waits until the disk backlog has grown.
fn write_to_the_disk(primary: &Server, number: usize) {
    let on_disk = || primary.node.role().replication().disk_backlog_bytes();
    let before = on_disk();
    primary.client().check(&format!("SET k{} {}", number % 7, "v".repeat(1_000_000)), "+OK\r\n");
    until("the stream goes to the disk", || on_disk() >= before + 1_000_000);
}

#[test]
fn writes_during_a_long_full_sync_are_buffered_on_disk() {
    for has_two_channels in [false, true] {
        let (primary, replica) = in_a_long_full_sync(has_two_channels);
        (0..60).for_each(|number| write_to_the_disk(&primary, number));
        until("memory holds little", || primary.node.role().log().memory() < 8 << 20);
        assert!(!replica.is_linked());
        primary.node.settings().rdb_key_save_delay.set(0);
        under_load(&primary, 22, || until("the link is up", || replica.is_linked()));
        check_equal(&primary, &replica);
        let dropped = primary.node.telemetry().stats().output_buffer_limit_disconnections.get();
        assert_eq!((primary.syncs().0, dropped), (1, 0), "two channels: {has_two_channels}");
    }
}

#[test]
fn a_full_sync_is_aborted_as_soon_as_the_disk_has_lost_its_stream() {
    for has_two_channels in [false, true] {
        let (primary, replica) = in_a_long_full_sync(has_two_channels);
        (0..60).for_each(|number| write_to_the_disk(&primary, number));
        let dropped = &primary.node.telemetry().stats().output_buffer_limit_disconnections;
        assert_eq!(dropped.get(), 0);
        primary.node.settings().repl_spill_size.set(0);
        primary.node.settings().repl_backlog_disk_size.set(0);
        until("the replica is dropped", || dropped.get() == 1);
        primary.node.settings().rdb_key_save_delay.set(0);
        check_equal(&primary, &replica);
    }
}

#[test]
fn a_replica_counts_each_command_of_a_burst() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    // The commands accumulate in the socket in the meantime.
    let exclusive = replica.node.data().keyspace().global_lock.exclusive();
    let mut client = primary.client();
    for number in 0..1000 {
        client.run(if number % 100 < 93 { "SET k v" } else { "INCR n" });
    }
    drop(exclusive);
    until("all are counted", || {
        let stats = replica.client().run("INFO commandstats");
        stats.contains("cmdstat_set:calls=930,") && stats.contains("cmdstat_incr:calls=70,")
    });
}

/// Appends writes to the primary's stream while the replica cannot apply them, so that it falls behind.
fn burst(primary: &Server, replica: &Server, write: impl Fn(&mut Client<'_>, u64)) {
    let _exclusive = replica.node.data().keyspace().global_lock.exclusive();
    let mut client = primary.client();
    (0..12_000).for_each(|number| write(&mut client, number));
}

fn parallel_commands(server: &Server) -> u64 {
    server.node.telemetry().stats().repl_parallel_commands.get()
}

#[test]
fn a_replica_that_is_behind_applies_in_parallel_and_shows_only_prefixes_of_the_stream() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let padding = "p".repeat(60);
    until("a burst is applied in parallel", || {
        burst(&primary, &replica, |client, number| {
            client.run(&match (number % 4, number % 1_500) {
                (0, _) => "INCR first".to_owned(),
                (1, _) => "INCR second".to_owned(),
                (_, 3) => format!("RENAME log{} renamed", number % 50),
                (2, _) => format!("SET log{} {number}{padding}", number % 50 + 1),
                _ if number % 3 == 0 => format!("DEL key{}", number % 97),
                _ => format!("APPEND key{} {number}{padding}", number % 97),
            });
        });
        until("the replica has caught up", || {
            let reply = replica.client().run("MGET first second");
            let counts: Vec<u64> = reply.lines().filter_map(|line| line.parse().ok()).collect();
            assert!(
                counts.len() < 2 || (counts[1]..=counts[1] + 1).contains(&counts[0]),
                "{reply}"
            );
            replica.has_all_of(&primary)
        });
        parallel_commands(&replica) > 0
    });
    check_equal(&primary, &replica);
    assert_eq!(primary.syncs().0, 1);
}

#[test]
fn a_command_that_fails_on_an_apply_thread_causes_a_full_sync() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    replica.node.settings().replica_read_only.set(false);
    replica.node.apply_settings();
    primary.client().check("RPUSH list item", ":1\r\n");
    until("the replica has the list", || replica.has_all_of(&primary));
    replica.client().check("FLUSHDB", "+OK\r\n");
    replica.node.settings().replica_read_only.set(true);
    replica.node.apply_settings();
    burst(&primary, &replica, |client, number| {
        let name = if number == 9_000 { "LSET list 0".into() } else { format!("SET key{number}") };
        let padding = if number == 9_000 { 0 } else { 100 };
        client.run(&format!("{name} {number:0padding$}"));
    });
    until("a full sync", || primary.syncs().0 == 2 && replica.is_linked());
    primary.client().check("LPOP list", "$4\r\n9000\r\n");
    check_equal(&primary, &replica);
}
