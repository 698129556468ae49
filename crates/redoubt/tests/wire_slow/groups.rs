//! Groups with embedded sentinels whose primary is paused, restarted or stopped.

use crate::support::groups::{detect_failures, group, is_primary, query_sentinel};
use crate::support::server::{Client, Server, ask, request, wait_until};
use harness::wire::ValueExt;
use resp::value::Value;
use std::net::TcpStream;
use tempfile::TempDir;

#[test]
fn a_primary_restarted_from_an_older_snapshot_is_replaced_despite_a_higher_offset() {
    let old = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = old.port.to_string();
    let sentinel = ports::free(1).unwrap();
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
fn a_primary_on_a_new_disk_accepts_no_write() {
    let [old, second, third] = group();
    let mut client = old.connect();
    assert_eq!(ask(&mut client, "set replicated 1"), "OK");
    assert_eq!(client.call(&["wait", "2", "0"]), Value::Integer(2));
    let port = old.port.to_string();
    let sentinel = client.call(&["config", "get", "sentinel-port"]).field("sentinel-port");
    for replica in [&second, &third] {
        detect_failures(replica);
    }
    old.kill();
    let directory = tempfile::tempdir().unwrap();
    let text = format!("sentinel-port {sentinel}\nsentinel monitor g 127.0.0.1 {port} 2\n");
    std::fs::write(directory.path().join("group.conf"), text).unwrap();
    let empty = Server::start_in(directory, &["group.conf", "--port", &port]).unwrap();
    assert!(ask(&mut empty.connect(), "set lost 1").contains("READONLY"), "{}", empty.log());
    wait_until(|| empty.status(&["info", "keyspace"]).contains("keys=1,"), || empty.log());
}

#[test]
fn the_startup_check_logs_in_as_the_sentinel_does() {
    let one_password = "requirepass secret\nmasterauth secret\nsentinel auth-pass g secret";
    let users = "requirepass secret\nmasteruser replica\nmasterauth one\n\
        user replica on >one +psync +replconf +ping\n\
        sentinel auth-user g sentinel\nsentinel auth-pass g two\n\
        user sentinel on >two allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info \
        +client|setname +client|setinfo +client|kill +script|kill +failover";
    restart_group_with_empty_primary(one_password);
    restart_group_with_empty_primary(&format!("{one_password}\nsentinel-requirepass other"));
    restart_group_with_empty_primary(users);
    restart_group_with_empty_primary(&format!("{users}\nsentinel-open-discovery no"));
}

/// Restarts a group whose `default` user has the password `secret`, and whose primary loses its disk meanwhile.
fn restart_group_with_empty_primary(access: &str) {
    let [primary_port, replica_port, primary_sentinel, replica_sentinel] =
        [(); 4].map(|()| ports::free(1).unwrap().to_string());
    let start = |directory: TempDir, port: &str, sentinel: &str, role: &[&str], down_after: u64| {
        let text = format!(
            "sentinel monitor g 127.0.0.1 {primary_port} 2\nsentinel down-after-milliseconds g {down_after}\n{access}\n"
        );
        std::fs::write(directory.path().join("group.conf"), text).unwrap();
        let address = ["group.conf", "--port", port, "--sentinel-port", sentinel];
        let common = ["--requirepass", "secret", "--repl-diskless-sync-delay", "0"];
        Server::start_in(directory, &[&address, &common[..], role].concat()).unwrap()
    };
    let start_primary = |down_after| {
        start(tempfile::tempdir().unwrap(), &primary_port, &primary_sentinel, &[], down_after)
    };
    let follow = ["--replicaof", "127.0.0.1", &primary_port];
    let start_replica = |directory, down_after| {
        start(directory, &replica_port, &replica_sentinel, &follow, down_after)
    };
    let log_in = |server: &Server| {
        let mut client = server.connect();
        assert_eq!(ask(&mut client, "auth secret"), "OK");
        client
    };

    let primary = start_primary(30_000);
    let replica = start_replica(tempfile::tempdir().unwrap(), 30_000);
    let mut client = log_in(&primary);
    assert_eq!(ask(&mut client, "set replicated 1"), "OK");
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    replica.wait_for_log("+slave ");
    replica.wait_for_log("+sentinel ");
    assert_eq!(ask(&mut log_in(&replica), "save"), "OK");
    let directory = replica.kill();
    primary.kill();

    let replica = start_replica(directory, 2_000);
    let empty = start_primary(2_000);
    assert!(empty.log().contains("has newer data than this node"), "{}", empty.log());
    assert!(replica.log().contains("has restarted at offset 0"), "{}", replica.log());
    empty.wait_for_log("1 keys loaded");
}

#[test]
fn a_replica_refuses_an_empty_primary_while_that_rejects_its_sentinel() {
    let [port, sentinel] = [(); 2].map(|()| ports::free(1).unwrap().to_string());
    let start_primary = |password: &str| {
        let directory = tempfile::tempdir().unwrap();
        let text = format!(
            "repl-diskless-sync-delay 0\nuser default off\nuser replica on >one ~* +@all\n\
             user sentinel on >{password} ~* &* +@all\n"
        );
        std::fs::write(directory.path().join("primary.conf"), text).unwrap();
        Server::start_in(directory, &["primary.conf", "--port", &port]).unwrap()
    };
    let primary = start_primary("two");
    let directory = tempfile::tempdir().unwrap();
    let text = format!(
        "replicaof 127.0.0.1 {port}\nmasteruser replica\nmasterauth one\nsentinel-port {sentinel}\n\
         user sentinel on >two ~* &* +@all\nsentinel monitor g 127.0.0.1 {port} 1\n\
         sentinel auth-user g sentinel\nsentinel auth-pass g two\nsentinel down-after-milliseconds g 15000\n"
    );
    std::fs::write(directory.path().join("replica.conf"), text).unwrap();
    let replica = Server::start_in(directory, &["replica.conf"]).unwrap();
    let mut client = primary.connect();
    assert_eq!(ask(&mut client, "auth replica one"), "OK");
    assert_eq!(ask(&mut client, "set replicated 1"), "OK");
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    replica.wait_for_log("+slave ");
    primary.kill();

    // The failover takes longer than the 10 s for which a replica refuses the sync by itself.
    let _empty = start_primary("typo");
    replica.wait_for_log("+switch-master");
    assert!(replica.log().contains("Refusing a full sync"), "{}", replica.log());
    assert_eq!(ask(&mut replica.connect(), "get replicated"), "1");
}

#[test]
fn a_restarted_replica_replaces_a_primary_that_has_lost_its_disk() {
    let old = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = old.port.to_string();
    let own_port = ports::free(1).unwrap().to_string();
    let sentinel = ports::free(1).unwrap().to_string();
    let options =
        ["--port", &own_port, "--sentinel-port", &sentinel, "--replicaof", "127.0.0.1", &port];
    let replica = Server::start(&options);
    assert_eq!(query_sentinel(&replica, &format!("sentinel monitor g 127.0.0.1 {port} 1")), "OK");
    replica.wait_for_log("+slave ");
    let mut client = old.connect();
    assert_eq!(ask(&mut client, "set replicated 1"), "OK");
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    assert_eq!(ask(&mut replica.connect(), "save"), "OK");
    let directory = replica.kill();
    old.kill();
    let empty = Server::start(&["--port", &port, "--repl-diskless-sync-delay", "0"]);
    empty.connect().fill(1_000);
    let replica = Server::start_in(directory, &options).unwrap();
    wait_until(|| is_primary(&replica), || format!("no failover: {}", replica.log()));
    wait_until(|| !is_primary(&empty), || "the empty primary is not demoted".to_owned());
    assert_eq!(ask(&mut replica.connect(), "get replicated"), "1");
}

#[test]
fn a_primary_that_dies_before_the_sentinel_polls_it_again_is_replaced() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port;
    let replica = Server::start(&["--sentinel-port", &ports::free(1).unwrap().to_string()]);
    assert_eq!(query_sentinel(&replica, &format!("sentinel monitor g 127.0.0.1 {port} 1")), "OK");
    let mut client = primary.connect();
    // The next poll comes 1 s after the first. The rest of the test normally takes far less.
    let is_polled = || ask(&mut client, "info commandstats").contains("cmdstat_publish");
    wait_until(is_polled, || "the sentinel does not reach the primary".to_owned());
    assert_eq!(ask(&mut replica.connect(), &format!("replicaof 127.0.0.1 {port}")), "OK");
    assert_eq!(ask(&mut client, "set confirmed 1"), "OK");
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    primary.kill();
    detect_failures(&replica);
    wait_until(|| is_primary(&replica), || "no failover".to_owned());
    assert_eq!(ask(&mut replica.connect(), "get confirmed"), "1");
}

#[test]
fn a_sentinel_does_not_add_its_server_before_that_has_synced() {
    let primary = Server::start(&[]);
    let port = primary.port.to_string();
    let sentinel = ports::free(1).unwrap().to_string();
    let wrong_login = ["--masteruser", "typo", "--masterauth", "typo"];
    let follow = ["--sentinel-port", &sentinel, "--replicaof", "127.0.0.1", &port];
    let replica = Server::start(&[&follow[..], &wrong_login].concat());
    assert_eq!(query_sentinel(&replica, &format!("sentinel monitor g 127.0.0.1 {port} 1")), "OK");
    let mut client = primary.connect();
    let is_polled = || ask(&mut client, "info commandstats").contains("cmdstat_publish");
    wait_until(is_polled, || "the sentinel does not reach the primary".to_owned());
    primary.kill();
    detect_failures(&replica);
    replica.wait_for_log("-failover-abort-no-good-slave");
    assert!(!replica.log().contains("+slave "), "{}", replica.log());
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
