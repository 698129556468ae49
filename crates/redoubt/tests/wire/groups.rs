//! Groups with embedded sentinels whose primary is paused, restarted or stopped.

use crate::failover::{count_up, number};
use crate::server::{Client, Server, ask, request, wait_until};
use harness::topology::Topology;
use harness::wire::ValueExt;
use resp::value::Value;
use std::net::TcpStream;
use std::sync::atomic::AtomicBool;
use std::thread;

/// Returns whether the server is a primary. A promotion may close the connection.
pub(crate) fn is_primary(server: &Server) -> bool {
    let mut client = server.connect();
    client.send(&request(&["role"]));
    let answer = client.try_reply().unwrap();
    matches!(answer, Some(Value::Array(role)) if role[0] == Value::Bulk(b"master".to_vec()))
}

/// Starts three servers whose embedded sentinels have discovered each other. The first server is the primary.
fn group() -> [Server; 3] {
    group_with(&[])
}

/// Like [`group`], with additional options for every server.
pub(crate) fn group_with(common: &[&str]) -> [Server; 3] {
    let sentinels = [(); 3].map(|()| ports::free(1).unwrap());
    let start = |index: usize, options: &[&str]| {
        let port = sentinels[index].to_string();
        Server::start(&[&["--sentinel-port", &port][..], common, options].concat())
    };
    let primary = start(0, &["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let follow = ["--replicaof", "127.0.0.1", &port];
    let servers = [primary, start(1, &follow), start(2, &follow)];
    let group = Topology::group(servers.iter().map(|server| server.port));
    group.agree().unwrap();
    for server in &servers {
        configure_sentinel(server, &format!("sentinel monitor g 127.0.0.1 {port} 2"));
        configure_sentinel(server, "sentinel set g down-after-milliseconds 30000");
    }
    Topology { sentinels: sentinels.to_vec(), ..group }.agree().unwrap();
    servers
}

/// Shortens the timeout of a server's sentinel, which a busy host does not reach until then.
pub(crate) fn detect_failures(server: &Server) {
    configure_sentinel(server, "sentinel set g down-after-milliseconds 1000");
}

fn configure_sentinel(server: &Server, line: &str) {
    assert_eq!(query_sentinel(server, line), "OK");
}

fn query_sentinel(server: &Server, line: &str) -> String {
    let port = server.connect().call(&["config", "get", "sentinel-port"]).field("sentinel-port");
    let mut sentinel = Client::new(TcpStream::connect(format!("127.0.0.1:{port}")).unwrap());
    ask(&mut sentinel, line)
}

#[test]
fn a_primary_replaced_while_paused_acknowledges_nothing_when_it_resumes() {
    let [old, second, third] = group();
    let mut client = old.connect();
    assert_eq!(client.call(&["set", "k", "v"]), Value::Simple("OK".into()));
    detect_failures(&old);
    old.freeze();
    detect_failures(&second);
    detect_failures(&third);
    client.send(&request(&["set", "k", "lost"]).repeat(1_000));
    let mut others = [old.connect(), old.connect()];
    others[0].send(&request(&["publish", "__sentinel__:hello", "x"]));
    others[1].send(&request(&["publish", "news", "x"]));
    wait_until(|| is_primary(&second) || is_primary(&third), || "no failover".to_owned());
    old.signal("CONT");
    let answers = client.rest();
    assert!(!answers.contains(&b'+'), "{}", String::from_utf8_lossy(&answers));
    wait_until(|| !is_primary(&old), || "the old primary is not demoted".to_owned());
    // The old primary has no writes that the new one is missing.
    let new = if is_primary(&second) { &second } else { &third };
    new.wait_for_info("connected_slaves", 2);
    assert_eq!(new.info("sync_full"), 0);
}

#[test]
fn an_isolated_primary_holds_writes_until_it_has_a_lease_again() {
    let [primary, second, third] = group_with(&["--fence-isolated-primary", "yes"]);
    let (mut writer, mut other) = (primary.connect(), primary.connect());
    assert_eq!(ask(&mut writer, "set k 1"), "OK");
    second.freeze();
    third.freeze();
    detect_failures(&primary);
    primary.wait_for_info("redoubt_lease_ms", 0);
    writer.send(&request(&["set", "k", "2"]));
    primary.wait_for_parked(1);
    assert_eq!(ask(&mut other, "get k"), "1");
    let end = base::clock::unix().0 + 600_000;
    assert_eq!(ask(&mut other, &format!("extendlease {end}")), "OK");
    writer.expect(b"+OK\r\n");
    assert_eq!(ask(&mut other, "extendlease 0"), "OK");
    writer.send(&request(&["set", "k", "3"]));
    primary.wait_for_parked(1);
    second.signal("CONT");
    writer.expect(b"+OK\r\n");
}

#[test]
fn an_isolated_primary_confirms_no_write_even_after_a_reset() {
    let [primary, second, third] = group_with(&["--fence-isolated-primary", "yes"]);
    let mut writer = primary.connect();
    assert_eq!(ask(&mut writer, "set k 1"), "OK");
    assert_eq!(ask(&mut writer, "wait 2 0"), "Integer(2)");
    second.freeze();
    third.freeze();
    detect_failures(&primary);
    primary.wait_for_info("redoubt_lease_ms", 0);
    assert_eq!(query_sentinel(&primary, "sentinel reset g"), "Integer(1)");
    assert!(query_sentinel(&primary, "info sentinel").contains("sentinels=3"));
    assert_eq!(ask(&mut writer, "wait 1 1"), "Integer(0)");
    writer.send(&request(&["wait", "2", "0"]));
    primary.wait_for_info("blocked_clients", 1);
    second.signal("CONT");
    third.signal("CONT");
    writer.expect(b":2\r\n");
}

#[test]
fn a_fence_without_an_embedded_sentinel_is_refused() {
    let options = ["--fence-isolated-primary", "yes"];
    let (_, log) = Server::start_in(tempfile::tempdir().unwrap(), &options).err().unwrap();
    assert!(log.contains("requires an embedded sentinel; set sentinel-port"), "{log}");
}

#[test]
fn a_primary_restarted_from_an_older_snapshot_is_replaced_despite_a_higher_offset() {
    let old = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let (port, sentinel) = (old.port.to_string(), ports::free(1).unwrap());
    let watches = ["--sentinel-port", &sentinel.to_string(), "--replicaof", "127.0.0.1", &port];
    let replica = Server::start(&watches);
    let mut client = old.connect();
    old.wait_for_info("connected_slaves", 1);
    for line in ["set saved 1", "save", "set replicated 1"] {
        assert_eq!(ask(&mut client, line), "OK");
    }
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    let mut sentinel = Client::new(TcpStream::connect(("127.0.0.1", sentinel)).unwrap());
    assert_eq!(ask(&mut sentinel, &format!("sentinel monitor g 127.0.0.1 {port} 1")), "OK");
    let knows = || sentinel.call(&["sentinel", "replicas", "g"]) != Value::Array(Vec::new());
    wait_until(knows, || "no replica is known".to_owned());
    replica.freeze();
    let options = ["--port", &port, "--repl-diskless-sync-delay", "0"];
    let old = Server::start_in(old.kill(), &options).unwrap();
    old.connect().fill(1_000);
    replica.signal("CONT");
    wait_until(|| is_primary(&replica), || "no failover".to_owned());
    wait_until(|| !is_primary(&old), || "the old primary is not demoted".to_owned());
    assert_eq!(ask(&mut replica.connect(), "get replicated"), "1");
}

#[test]
fn a_primary_that_was_not_replaced_serves_the_waiting_clients() {
    let [primary, ..] = group();
    let mut client = primary.connect();
    detect_failures(&primary);
    primary.freeze();
    client.send(&request(&["incr", "k"]).repeat(3));
    // Long enough for the server to detect the pause, but too short for a failover.
    let began = base::clock::monotonic();
    wait_until(|| base::clock::monotonic().since(began).0 > 600, String::new);
    primary.signal("CONT");
    client.expect(b":1\r\n:2\r\n:3\r\n");
}

#[test]
fn a_primary_switches_over_before_it_shuts_down() {
    let [mut old, second, third] = group();
    let acknowledged = thread::scope(|scope| {
        let writer = scope.spawn(|| count_up(&old, &AtomicBool::new(false)));
        old.wait_for_info_that("master_repl_offset", |offset| offset > 5_000);
        old.signal("TERM");
        writer.join().unwrap()
    });
    assert_eq!(old.code(), Some(0));
    let new = [second, third].into_iter().find(is_primary).expect("a new primary by then");
    assert_eq!(number(&mut new.connect()), acknowledged);
}
