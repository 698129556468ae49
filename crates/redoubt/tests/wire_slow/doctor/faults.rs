//! Faults of single replicas. They share a primary and one run of `doctor`, which must attribute each one correctly.

use super::{Report, address, fill, replica_of, run};
use crate::support::doctor::start;
use crate::support::server::{Server, ask, wait_until};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

/// The commands that break a replica, the finding, and a part of its evidence.
const FAULTS: &[(&str, &str, &str)] = &[
    ("set string other", DATA, r#"key \"string\" in database 0 has a different value"#),
    ("hset hash b other", DATA, r#"key \"hash\" in database 0 has a different value"#),
    ("lset list 1 x; srem set a; sadd set x; zadd zset 0.2 a", DATA, r#"key \"zset\""#),
    ("json.set json $.a 2; xdel stream 1-1; xadd stream 2-1 a b", DATA, r#"key \"stream\""#),
    ("del list", DATA, "is missing on the replica"),
    ("select 3; set stray 1", DATA, "in database 3 exists only on the replica"),
    ("expire lease 90000", DATA, "has a different expiry"),
    ("acl deluser app", USERS, "user app is missing on the replica"),
    ("acl setuser app >old", USERS, "user app has different passwords"),
    ("acl setuser app -get", USERS, "user app has different permissions"),
    ("acl setuser former on nopass", USERS, "user former exists only on the replica"),
    ("acl setrole audit +set", USERS, "role audit has different permissions"),
    ("acl setuser app resetroles", USERS, "user app has different roles"),
    ("config set maxmemory-policy allkeys-lru", "replica-settings-differ", "maxmemory-policy"),
    ("config set masteruser u masterauth p; client kill type master", CUT_OFF, "has been down"),
    ("config set maxmemory 1", "smaller-replica", "its maxmemory is"),
];
const DATA: &str = "replica-data-differs";
const USERS: &str = "replica-users-differ";
const CUT_OFF: &str = "replica-cut-off";
const USER: &str = "acl setrole audit ~log:* +get; \
                    acl setuser app on >secret ~app:* +@read +set (~tmp:* +del) role=audit";

#[test]
fn each_broken_replica_has_exactly_its_finding() {
    let primary = start(&["--repl-diskless-sync-delay", "0"]);
    fill(&primary, "");
    run(&primary, USER);
    let options = ["--io-threads", "1"];
    let replicas: Vec<Server> =
        (0..=FAULTS.len()).map(|_| replica_of(&primary, &options)).collect();
    for replica in &replicas {
        let is_linked = || run(replica, "info replication").contains("master_link_status:up");
        wait_until(is_linked, || run(replica, "info replication"));
        run(replica, USER);
    }
    let intact = &replicas[FAULTS.len()];
    // Other rules for the same permissions are no fault.
    run(intact, "acl setuser app -@all +set +@read");
    for (replica, (commands, ..)) in replicas.iter().zip(FAULTS) {
        let read_only = "config set replica-read-only";
        run(replica, &format!("{read_only} no; {commands}; {read_only} yes"));
    }
    let never_synced = replica_of(&primary, &["--masteruser", "app", "--masterauth", "mistyped"]);
    run(&never_synced, USER);

    let addresses: Vec<String> = replicas.iter().chain([&never_synced]).map(address).collect();
    let report = Report::of(&addresses.iter().map(String::as_str).collect::<Vec<_>>());
    let faults = FAULTS.iter().map(|(_, name, evidence)| (*name, *evidence));
    let expected = replicas.iter().zip(faults).chain([(&never_synced, (CUT_OFF, "never been up"))]);
    for (replica, (name, evidence)) in expected {
        let found = report.about(replica);
        assert!(found.len() == 1 && found[0]["name"] == name, "{name}, {evidence}: {found:?}");
        assert!(found[0]["evidence"].to_string().contains(evidence), "{evidence}: {found:?}");
    }
    assert_eq!(report.names().len(), FAULTS.len() + 1, "{:?}", report.names());
    assert_eq!(report.results(intact), ["passed"; 5]);
}

#[test]
fn import_mode_is_reported_unless_an_import_is_running() {
    let primary = start(&["--import-mode", "yes"]);
    let mut importer = primary.connect();
    assert_eq!(ask(&mut importer, "client import-source on"), "OK");
    assert_eq!(Report::of(&[&address(&primary)]).names(), [""; 0]);
    assert_eq!(ask(&mut importer, "client import-source off"), "OK");
    let report = Report::of(&[&address(&primary)]);
    assert_eq!(report.names(), ["import-mode"]);
    assert!(report.0.to_string().contains("CONFIG SET import-mode no"), "{}", report.0);
}

#[test]
fn a_sentinel_that_may_not_promote_is_reported() {
    let server = start(&[]);
    run(&server, "acl setuser monitor on >secret allchannels +@all -slaveof");
    // Servers recognize a sentinel only by the name of its connection.
    let mut sentinel = server.connect();
    assert_eq!(ask(&mut sentinel, "auth monitor secret"), "OK");
    assert_eq!(ask(&mut sentinel, "client setname sentinel-1-cmd"), "OK");
    let report = Report::of(&[&address(&server)]);
    assert_eq!(report.names(), ["sentinel-not-permitted"]);
    assert!(report.0.to_string().contains("ACL SETUSER monitor +slaveof"), "{}", report.0);
    run(&server, "acl setuser monitor +slaveof");
    assert_eq!(Report::of(&[&address(&server)]).names(), [""; 0]);
}

/// Forwards connections to `port`. Incrementing the counter drops all later replies on the existing connections.
fn lossy_proxy(port: u16) -> (String, Arc<AtomicU32>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own_port = listener.local_addr().unwrap().port();
    let outages = Arc::new(AtomicU32::new(0));
    let shared = Arc::clone(&outages);
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(("127.0.0.1", port)) else { return };
            let (mut from, mut to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut from, &mut to));
            let outages = Arc::clone(&shared);
            let before = shared.load(Ordering::SeqCst);
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(count @ 1..) = server.read(&mut buffer) {
                    if outages.load(Ordering::SeqCst) == before {
                        let _ = client.write_all(&buffer[..count]);
                    }
                }
            });
        }
    });
    (own_port.to_string(), outages)
}

#[test]
fn a_link_that_is_up_but_delivers_nothing_is_reported() {
    let primary = start(&["--repl-diskless-sync-delay", "0"]);
    let (port, outages) = lossy_proxy(primary.port);
    let replica = start(&["--replicaof", "127.0.0.1", &port, "--repl-timeout", "600"]);
    crate::support::active_active::wait_for(&replica, "info replication", "master_link_status:up");
    outages.fetch_add(1, Ordering::SeqCst);
    run(&primary, "set key value");
    let report = Report::of(&[&address(&replica)]);
    assert_eq!(report.names(), ["replica-stalled"]);
    assert_eq!(report.results(&replica), ["passed", "failed", "skipped", "passed", "passed"]);
}

#[test]
fn a_replica_in_its_first_sync_is_not_healthy() {
    let primary = start(&["--repl-diskless-sync-delay", "600"]);
    let _replica = replica_of(&primary, &["--repl-timeout", "600"]);
    primary.wait_for_info("connected_slaves", 1);
    assert_eq!(Report::of(&[&address(&primary)]).names(), ["replica-syncing"]);
}

#[test]
fn a_missing_key_outside_the_sample_is_found_by_counting() {
    let primary = start(&["--repl-diskless-sync-delay", "0"]);
    primary.connect().fill(500);
    // A ping would change the offset while the keys are counted.
    run(&primary, "config set repl-ping-replica-period 3600");
    let replica = replica_of(&primary, &[]);
    primary.wait_for_info("connected_slaves", 1);
    wait_until(|| run(&replica, "info keyspace").contains("keys=500"), String::new);
    run(&replica, "config set replica-read-only no; del 7; config set replica-read-only yes");
    let report = Report::of(&["--sample", "1", &address(&replica)]);
    let found = report.about(&replica);
    assert!(
        found[0].to_string().contains("500 keys without an expiry on the primary, and 499"),
        "{found:?}"
    );
}
