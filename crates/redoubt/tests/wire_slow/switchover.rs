//! Planned role changes as applications see them: blocked workers, scripts, held replies and the `MOVING` push; and
//! replication clients that cannot be promoted.

mod clients;

use crate::support::cluster::cluster;
use crate::support::failover::{number, ok, pair, pose_as_sentinel, role, wait_for_state};
use crate::support::server::{Client, Server, ask, request, wait_until};
use resp::value::Value;
use std::fs;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

const INCREMENT: &str = "return redis.call('incr', KEYS[1])";

/// Sends the transaction with which Redis Sentinel reconfigures a server.
fn reconfigure(server: &Server, primary_port: u16) {
    let mut sentinel = server.connect();
    let port = primary_port.to_string();
    let kill = ["client", "kill", "type", "normal"];
    for args in [&["multi"][..], &["slaveof", "127.0.0.1", &port], &kill] {
        sentinel.call(args);
    }
    assert!(matches!(sentinel.call(&["exec"]), Value::Array(_)));
}

fn switch_over(primary: &Server) {
    assert_eq!(primary.connect().call(&["failover"]), ok());
    wait_for_state(primary, "no-failover");
    assert_eq!(role(primary), "slave");
}

/// Opens a connection for each command, and waits until all are blocked.
fn block(server: &Server, commands: &[&str]) -> Vec<Client<TcpStream>> {
    let send = |command: &&str| {
        let mut client = server.connect();
        client.send(format!("{command}\r\n").as_bytes());
        client
    };
    let clients = commands.iter().map(send).collect();
    server.wait_for_info("blocked_clients", commands.len() as u64);
    clients
}

fn rest(client: &mut Client<TcpStream>) -> String {
    String::from_utf8(client.rest()).unwrap()
}

#[test]
fn a_switchover_closes_blocked_connections_without_an_error() {
    const COMMANDS: [&str; 6] = [
        "BRPOP celery 0",
        "BLMOVE queue taken LEFT RIGHT 0",
        "BZPOPMIN marker 0",
        "XREAD BLOCK 0 STREAMS events $",
        "WAIT 5 0",
        "WAITAOF 0 5 0",
    ];
    let (first, second) = pair(&[]);
    let mut clients = block(&first, &COMMANDS);
    switch_over(&first);
    clients.extend(block(&second, &COMMANDS));
    reconfigure(&second, ports::free(1).unwrap());
    for (client, command) in clients.iter_mut().zip(COMMANDS.iter().cycle()) {
        assert_eq!(rest(client), "", "{command}");
    }
}

#[test]
fn a_plain_replicaof_returns_the_error_of_redis_to_blocked_clients() {
    let server = Server::start(&[]);
    let mut clients = block(&server, &["BRPOP celery 0"]);
    let port = ports::free(1).unwrap().to_string();
    assert_eq!(server.connect().call(&["replicaof", "127.0.0.1", &port]), ok());
    let expected = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> \
                    replica?)\r\n";
    assert_eq!(rest(&mut clients[0]), expected);
}

#[test]
fn a_cluster_failover_redirects_or_disconnects_blocked_clients() {
    let nodes = cluster();
    let mut clients = block(&nodes[0].server, &["BRPOP hello 0", "WAIT 5 0"]);
    nodes[3].ok("cluster failover");
    let moved = format!("MOVED 866 127.0.0.1:{}", nodes[3].server.port);
    assert_eq!(clients[0].reply(), Value::Error(moved.into()));
    assert_eq!(rest(&mut clients[1]), "");
}

#[test]
fn a_worker_that_reconnects_to_the_old_primary_is_disconnected_again() {
    let (primary, replica) = pair(&[]);
    let _sentinel = pose_as_sentinel(&primary);
    switch_over(&primary);
    reconfigure(&primary, replica.port);
    let mut worker = primary.connect();
    worker.send(b"BRPOP celery 0\r\n");
    assert_eq!(rest(&mut worker), "");
}

#[test]
fn a_transaction_that_watches_keys_is_aborted_before_its_connection_is_closed() {
    let (primary, replica) = pair(&[]);
    let _sentinel = pose_as_sentinel(&primary);
    let transaction = b"MULTI\r\nSET k w\r\nEXEC\r\n";
    let [mut parked, mut late] = [(); 2].map(|()| {
        let mut client = primary.connect();
        assert_eq!(client.call(&["watch", "k"]), ok());
        client
    });
    switch_over(&primary);
    parked.send(transaction);
    parked.expect(b"+OK\r\n+QUEUED\r\n");
    reconfigure(&primary, replica.port);
    late.send(transaction);
    assert_eq!(rest(&mut parked), "*-1\r\n");
    assert_eq!(rest(&mut late), "+OK\r\n+QUEUED\r\n*-1\r\n");
    assert_eq!(ask(&mut replica.connect(), "get k"), "v");
}

/// Sends `batch` until `stop` is set or the connection is closed. Returns the number of batches that were confirmed.
fn produce(server: &Server, batch: &[&[&str]], started: &AtomicUsize, stop: &AtomicBool) -> i64 {
    let mut client = server.connect();
    let bytes: Vec<u8> = batch.iter().flat_map(|args| request(args)).collect();
    let mut confirmed = 0;
    while !stop.load(Ordering::Relaxed) {
        client.send(&bytes);
        for _ in batch {
            let Some(reply) = client.try_reply().unwrap() else { return confirmed };
            let replies = reply.as_array().unwrap_or(std::slice::from_ref(&reply));
            assert_eq!(replies.iter().find_map(Value::as_error), None, "{batch:?}");
        }
        confirmed += 1;
        started.fetch_add(usize::from(confirmed == 1), Ordering::Relaxed);
    }
    confirmed
}

#[test]
fn scripts_that_wait_for_the_script_thread_run_once_on_the_new_primary() {
    // Each of these needs the script thread, so its queue is never empty. A script that has written is never killed.
    let slow = "local n = redis.call('incr', KEYS[1]) for i = 1, 50000 do end return n";
    let flagged = format!("#!lua\n{slow}");
    let batches: [&[&[&str]]; 3] = [
        &[&["eval", slow, "1", "n"]],
        &[&["eval", &flagged, "1", "n"]],
        &[&["multi"], &["eval", INCREMENT, "1", "n"], &["exec"]],
    ];
    let (primary, replica) = pair(&[]);
    let _sentinel = pose_as_sentinel(&primary);
    let started = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    let confirmed: i64 = thread::scope(|scope| {
        let primary = &primary;
        let started = &started;
        let stop = &stop;
        let spawn = |batch| scope.spawn(move || produce(primary, batch, started, stop));
        let producers: Vec<_> = batches.into_iter().chain(batches).map(spawn).collect();
        wait_until(|| started.load(Ordering::Relaxed) == 6, || "a producer is stuck".to_owned());
        switch_over(primary);
        stop.store(true, Ordering::Relaxed);
        producers.into_iter().map(|producer| producer.join().unwrap()).sum()
    });
    assert_eq!(number(&mut replica.connect()), confirmed);
}

#[test]
fn replication_clients_that_cannot_be_promoted_do_not_count_as_replicas() {
    let primary =
        Server::start(&["--repl-diskless-sync-delay", "0", "--min-replicas-to-write", "1"]);
    let port = primary.port.to_string();
    let follow = ["--replicaof", "127.0.0.1", &port];
    let other_site = [&follow[..], &["--replica-announce-ip", "paris-0.replica.invalid"]].concat();
    let reader = Server::start(&other_site);
    let mut clients = ["REPLCONF listening-port 0\r\n", ""].map(|introduction| {
        let mut raw = primary.connect();
        raw.send(format!("{introduction}PSYNC ? -1\r\n").as_bytes());
        raw
    });
    let mut client = primary.connect();
    let all_are_online = || {
        for raw in &mut clients {
            raw.send(&request(&["replconf", "ack", "0"]));
        }
        ask(&mut client, "info replication").matches("state=online").count() == 3
    };
    wait_until(all_are_online, || "not all replication clients are online".to_owned());
    assert_eq!(primary.info("min_slaves_good_slaves"), 0);
    assert_eq!(ask(&mut client, "set k v"), "NOREPLICAS Not enough good replicas to write.");
    assert_eq!(ask(&mut client, "failover"), "ERR FAILOVER requires connected replicas.");
    assert_eq!(ask(&mut client, "wait 1 1"), "Integer(0)");

    let replica = Server::start(&follow);
    wait_until(|| ask(&mut client, "set k v") == "OK", || "the replica is not counted".to_owned());
    assert_eq!(ask(&mut client, "wait 2 0"), "Integer(2)");
    assert_eq!(ask(&mut client, "wait 4 0"), "Integer(4)", "WAIT may include the others");
    let lagging = Server::start(&follow);
    assert_eq!(ask(&mut client, "wait 5 0"), "Integer(5)");
    lagging.freeze();
    client.call(&["set", "k", "w"]);
    assert_eq!(ask(&mut client, "wait 1 0"), "Integer(1)");
    assert_eq!(ask(&mut client, "wait 2 200"), "Integer(1)", "none stands in for a replica");
    drop(lagging);
    primary.wait_for_info("connected_slaves", 4);
    let not_a_replica = "ERR FAILOVER target HOST and PORT is not a replica.";
    for target in ["127.0.0.1 0".to_owned(), format!("paris-0.replica.invalid {}", reader.port)] {
        assert_eq!(ask(&mut client, &format!("failover to {target}")), not_a_replica);
    }
    switch_over(&primary);
    assert_eq!((role(&replica), role(&reader)), ("master".to_owned(), "slave".to_owned()));
}

/// Starts a primary with `appendfsync always` on which each fsync takes `delay_ms`.
fn with_slow_disk(delay_ms: u64) -> Server {
    let options =
        ["--appendonly", "yes", "--appendfsync", "always", "--enable-debug-command", "yes"];
    let server = Server::start(&options);
    let delay_us = (delay_ms * 1_000).to_string();
    assert_eq!(server.connect().call(&["debug", "aof-flush-sleep", &delay_us]), ok());
    server
}

#[test]
fn a_demoted_primary_confirms_a_write_only_after_the_fsync() {
    const FSYNC_MS: u64 = 500;
    let server = with_slow_disk(FSYNC_MS);
    let demote = format!("REPLICAOF 127.0.0.1 {}", ports::free(1).unwrap());
    for (requests, first_reply) in [
        (format!("SET k v\r\n{demote}\r\n"), ok()),
        (format!("EVAL \"{INCREMENT}\" 1 n\r\n{demote}\r\n"), Value::Integer(1)),
        (format!("MULTI\r\nSET k w\r\n{demote}\r\nEXEC\r\n"), Value::Array(vec![ok(), ok()])),
    ] {
        let mut client = server.connect();
        let sent_at = base::clock::monotonic();
        client.send(requests.as_bytes());
        while client.reply() != first_reply {}
        let waited = base::clock::monotonic().since(sent_at).0;
        assert!(waited >= FSYNC_MS, "{requests:?} was confirmed after {waited} ms");
        wait_until(|| role(&server) == "slave", || "the server is not demoted".to_owned());
        assert_eq!(server.connect().call(&["replicaof", "no", "one"]), ok());
    }
}

#[test]
fn a_full_sync_drops_replies_that_still_wait_for_the_fsync() {
    let server = with_slow_disk(600_000);
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    assert_eq!(primary.connect().call(&["set", "k", "new"]), ok());
    let mut client = server.connect();
    client.send(format!("SET k lost\r\nREPLICAOF 127.0.0.1 {}\r\n", primary.port).as_bytes());
    assert_eq!(rest(&mut client), "");
    assert_eq!(ask(&mut server.connect(), "get k"), "new");
}

#[test]
fn moving_contains_another_port_only_for_libraries_that_use_it() {
    let (primary, replica) = pair(&["--bind", "127.0.0.2", "--replica-announce-ip", "127.0.0.2"]);
    let address = || Value::Bulk(format!("127.0.0.2:{}", replica.port).into());
    let cases = [
        ("redis-py", Value::Null),
        ("redis-py(django-redis_v6)", Value::Null),
        ("", Value::Null),
        ("ioredis", address()),
        ("go-redis(,go1.26.0)", address()),
    ];
    let clients = cases.map(|(library, expected)| {
        let mut client = primary.connect();
        client.call(&["hello", "3"]);
        assert_eq!(client.call(&["client", "maint_notifications", "on"]), ok());
        assert_eq!(client.call(&["client", "setinfo", "lib-name", library]), ok());
        (client, library, expected)
    });
    switch_over(&primary);
    for (mut client, library, expected) in clients {
        let [_, _, Value::Push(moving)] = [(); 3].map(|()| client.reply()) else {
            panic!("a push")
        };
        assert_eq!(moving[3], expected, "{library}");
    }
}

fn saved_epoch(server: &Server) -> u64 {
    let text = fs::read_to_string(server.dir.path().join("redoubt.id")).unwrap();
    text.lines().find_map(|line| line.strip_prefix("epoch ")).unwrap().parse().unwrap()
}

#[test]
fn the_epoch_is_on_disk_when_a_promotion_is_confirmed() {
    let (primary, replica) = pair(&[]);
    // No temporary file can be created, as on a full disk.
    fs::create_dir(replica.dir.path().join("redoubt.id.tmp")).unwrap();
    switch_over(&primary);
    assert_eq!(saved_epoch(&replica), 1);
    let mut client = replica.connect();
    let port = ports::free(1).unwrap().to_string();
    for epoch in 2..5 {
        assert_eq!(client.call(&["replicaof", "127.0.0.1", &port]), ok());
        assert_eq!(client.call(&["replicaof", "no", "one"]), ok());
        assert_eq!(saved_epoch(&replica), epoch);
    }
}
