//! In every mode, a slow read causes no failover, and delays no client of another key, even in its shard.

use crate::support::groups::{detect_failures, group, is_primary};
use crate::support::server::{Client, Server, ask, request, wait_until};
use crate::support::{cluster, lossless};
use base::clock;
use resp::value::Value;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

/// The sizes at which an unoptimized server takes about 0.3 s for each read.
const FIELDS: usize = 800_000;
const MEMBERS: usize = 300_000;
const DOCUMENTS: usize = 2_000;
const TEXT_BYTES: usize = 4_500;
/// The factor by which the long run of `cargo xtask soak` makes the reads slower.
const LONG_RUN_SCALE: usize = 9;
/// A busy host can delay the other client by itself, but a lock does so in every attempt.
const ATTEMPTS: usize = 4;

/// Sends `command` with the arguments that `element` returns for the numbers below `count`, in parts.
fn add(
    client: &mut Client<TcpStream>,
    command: &[&str],
    count: usize,
    element: fn(usize) -> Vec<String>,
) {
    const PART: usize = 10_000;
    for first in (0..count).step_by(PART) {
        let elements: Vec<String> = (first..count.min(first + PART)).flat_map(element).collect();
        let arguments = command.iter().copied().chain(elements.iter().map(String::as_str));
        assert_eq!(client.call(&arguments.collect::<Vec<_>>()).as_error(), None);
    }
}

/// Creates the data, all in one shard, and returns the reads.
fn prepare(client: &mut Client<TcpStream>) -> Vec<Vec<String>> {
    let scale = if std::env::var_os("PROPTEST_CASES").is_some() { LONG_RUN_SCALE } else { 1 };
    add(client, &["hset", "{b}hash"], scale * FIELDS, |at| vec![at.to_string(), "1".to_owned()]);
    add(client, &["sadd", "{b}set"], scale * MEMBERS, |at| vec![at.to_string()]);
    // This setting also limits the table of `LCS`.
    client.set("proto-max-bulk-len", "1gb");
    client.call(&["set", "{b}text", &"ab".repeat(scale.isqrt() * TEXT_BYTES / 2)]);
    assert_eq!(ask(client, "ft.create index prefix 1 {b}doc schema n numeric sortable"), "OK");
    let script = "for n = 1, ARGV[1] do redis.call('hset', KEYS[1] .. n, 'n', n) end";
    let created = client.call(&["eval", script, "1", "{b}doc", &(scale * DOCUMENTS).to_string()]);
    assert_eq!(created.as_error(), None);
    let search = "ft.aggregate index * timeout 0".to_owned()
        + &" apply sqrt(@n)+log(@n)+sqrt(@n)+log(@n) as x".repeat(250)
        + " groupby 0 reduce sum 1 @x";
    let keys = format!("keys *[{}]", "efghijk".repeat(700));
    let others =
        ["hgetall {b}hash", "sunion {b}set {b}none", "sort {b}set alpha", "lcs {b}text {b}text"];
    let lines = others.into_iter().chain([keys.as_str(), search.as_str()]);
    lines.map(|line| line.split(' ').map(str::to_owned).collect()).collect()
}

/// Runs `read` while another client writes, and an administrator's command waits for exclusive access. Returns whether the
/// writer never waited for half of the read's duration.
fn serves_others(primary: &Server, read: &[String]) -> bool {
    let mut slow = primary.connect();
    let mut other = primary.connect();
    let mut administrator = primary.connect();
    let began = clock::monotonic();
    slow.send(&request(&read.iter().map(String::as_str).collect::<Vec<_>>()));
    thread::scope(|scope| {
        let reader = scope.spawn(move || {
            let mut first = [0; 200];
            let len = slow.stream.peek(&mut first).unwrap();
            assert_ne!(first[0], b'-', "{}", String::from_utf8_lossy(&first[..len]));
            clock::monotonic().since(began)
        });
        let mut longest = base::Millis(0);
        while !reader.is_finished() {
            administrator.send(&request(&["config", "set", "slowlog-max-len", "100"]));
            let sent = clock::monotonic();
            assert!(matches!(other.call(&["incr", "{b}other"]), Value::Integer(_)));
            longest = longest.max(clock::monotonic().since(sent));
            base::poll::pause();
        }
        let duration = reader.join().unwrap();
        eprintln!("{}: {duration} ms, and another client waited for {longest} ms", read[0]);
        longest.0 < duration.0 / 2
    })
}

/// Runs the reads on the first of `servers`, once `detect_failures` has shortened the timeouts.
fn check(servers: &[&Server], detect_failures: impl FnOnce()) {
    let primary = servers[0];
    let mut client = primary.connect();
    let reads = prepare(&mut client);
    let end = primary.info("master_repl_offset");
    let replicas = servers.iter().filter(|server| !is_primary(server));
    let replicas: Vec<_> = replicas.collect();
    wait_until(
        || replicas.iter().all(|replica| replica.info("master_repl_offset") >= end),
        || "a replica has not caught up".to_owned(),
    );
    detect_failures();
    for read in reads {
        assert!((0..ATTEMPTS).any(|_| serves_others(primary, &read)), "{}", read[0]);
    }
    // A failover would have closed this connection, or made it read-only.
    assert_eq!(ask(&mut client, "set {b}other 0"), "OK");
    assert!(!replicas.into_iter().any(|replica| is_primary(replica)));
}

#[test]
fn in_a_group() {
    let servers = group();
    check(&servers.each_ref(), || servers.iter().for_each(detect_failures));
}

#[test]
fn in_a_cluster() {
    let nodes = cluster::cluster();
    check(&[&nodes[0].server, &nodes[3].server], || cluster::detect_failures(&nodes));
}

#[test]
fn in_a_lossless_group() {
    let servers = lossless::group(3);
    check(&servers.iter().collect::<Vec<_>>(), || {
        servers[0].connect().set("lossless-election-timeout", "1500");
    });
}

/// Starts a server on which `lcs text text` is slow.
fn with_text() -> (Server, Client<TcpStream>) {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.call(&["set", "text", &"ab".repeat(TEXT_BYTES / 2)]);
    (server, client)
}

/// Sends `slow`, and then `waiting` on another connection. Returns whether a third client never waited for half of the duration.
fn serves_others_despite(server: &Server, slow: &[&[&str]], waiting: &[&str]) -> bool {
    let mut other = server.connect();
    let mut waiter = server.connect();
    let mut client = server.connect();
    let began = clock::monotonic();
    client.send(&slow.iter().flat_map(|words| request(words)).collect::<Vec<_>>());
    thread::scope(|scope| {
        let reader = scope.spawn(move || {
            for _ in slow {
                assert_eq!(client.reply().as_error(), None);
            }
            clock::monotonic().since(began)
        });
        let mut longest = base::Millis(0);
        while !reader.is_finished() {
            waiter.send(&request(waiting));
            let sent = clock::monotonic();
            assert_eq!(other.call(&["get", "other"]).as_error(), None);
            longest = longest.max(clock::monotonic().since(sent));
            base::poll::pause();
        }
        longest.0 < reader.join().unwrap().0 / 2
    })
}

#[test]
fn a_command_that_waits_for_a_slow_one_delays_nobody() {
    let (server, _) = with_text();
    let lcs: &[&str] = &["lcs", "text", "text", "len"];
    // A transaction retains the lock of its shard.
    let slow = [&["multi"], lcs, lcs, lcs, &["exec"]];
    for line in ["keys none*", "replicaof no one", "replicaof no on", "failover abort"] {
        let waiting: Vec<_> = line.split(' ').collect();
        assert!((0..ATTEMPTS).any(|_| serves_others_despite(&server, &slow, &waiting)), "{line}");
    }
}

#[test]
fn a_sort_without_a_wildcard_delays_nobody() {
    let server = Server::start(&[]);
    add(&mut server.connect(), &["sadd", "set"], MEMBERS, |at| vec![at.to_string()]);
    for line in ["sort set alpha store sorted", "sort set alpha limit 0 200000 get # store sorted"]
    {
        let slow: Vec<_> = line.split(' ').collect();
        assert!(
            (0..ATTEMPTS).any(|_| serves_others_despite(&server, &[&slow], &["ping"])),
            "{line}"
        );
    }
}

#[test]
fn repeated_slow_commands_do_not_starve_an_administrator() {
    const CLIENTS: usize = 5;
    let (server, mut administrator) = with_text();
    let finished = AtomicUsize::new(0);
    let is_done = AtomicBool::new(false);
    let overtaking = thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let mut client = server.connect();
                for _ in (0..10).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    assert_eq!(client.call(&["lcs", "text", "text", "len"]).as_error(), None);
                    finished.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        base::poll::until(|| finished.load(Ordering::Relaxed) >= CLIENTS);
        let before = finished.load(Ordering::Relaxed);
        administrator.set("slowlog-max-len", "100");
        is_done.store(true, Ordering::Relaxed);
        finished.load(Ordering::Relaxed) - before
    });
    assert!(overtaking <= 4 * CLIENTS, "{overtaking} commands have run first");
}
