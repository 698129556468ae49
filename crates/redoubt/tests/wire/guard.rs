//! Restart protection of servers with an embedded sentinel.

use crate::support::server::Server;
use resp::value::Value;
use std::net::TcpListener;
use tempfile::TempDir;

/// Creates a directory with a configuration file that enables the embedded sentinel.
fn with_sentinel(lines: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let port = ports::free(1).unwrap();
    let text = format!("sentinel-port {port}\n{lines}");
    std::fs::write(dir.path().join("group.conf"), text).unwrap();
    dir
}

fn role(server: &Server) -> Value {
    let Value::Array(role) = server.connect().call(&["role"]) else { panic!("a role") };
    role[0].clone()
}

#[test]
fn a_server_queries_its_sentinel_on_the_bind_address() {
    let primary = Server::start(&[]);
    for bind in ["127.0.0.2", "127.0.0.1", "0.0.0.0"] {
        let monitor = format!("sentinel monitor m 127.0.0.1 {} 1", primary.port);
        let dir = with_sentinel(&monitor);
        let options = ["--bind", bind, "--include", "group.conf"];
        let server =
            Server::start_in(dir, &options).map_err(|(_, output_text)| output_text).unwrap();
        assert_eq!(role(&server), Value::Bulk(b"slave".to_vec()), "{bind}");
    }
}

#[test]
fn a_replaced_primary_refuses_a_restored_snapshot() {
    let old = Server::start(&[]);
    old.connect().call(&["set", "k", "backup"]);
    old.connect().call(&["save"]);
    let mut dir = old.kill();
    let snapshot = dir.path().join("dump.rdb");
    let copy = dir.path().join("copy.rdb");
    std::fs::copy(&snapshot, &copy).unwrap();
    std::fs::rename(&copy, &snapshot).unwrap();
    let promoted = Server::start(&[]);
    let port = promoted.port.to_string();
    let group = with_sentinel(&format!("sentinel monitor m 127.0.0.1 {port} 1"));
    let file = group.path().join("group.conf");
    let options = ["--include", file.to_str().unwrap()];
    // A supervisor repeats the start.
    for _ in 0..2 {
        let (same_dir, output_text) = Server::start_in(dir, &options).err().unwrap();
        let cause = format!("a failover has made 127.0.0.1:{port} the primary");
        assert!(output_text.contains(&cause), "{output_text}");
        dir = same_dir;
    }
    // A replica may be seeded with a snapshot.
    let as_replica = [&options[..], &["--replicaof", "127.0.0.1", &port]].concat();
    let replica = Server::start_in(dir, &as_replica).unwrap();
    replica.wait_for_log("will replace the restored data");
    // A restore that has taken effect does not prevent a later failover.
    let restored = Server::start_in(replica.kill(), &[]).unwrap();
    let demoted = Server::start_in(restored.kill(), &options).unwrap();
    assert_eq!(role(&demoted), Value::Bulk(b"slave".to_vec()));
}

fn replica_with_keys(priority: &str) -> Server {
    let replica_options = ["--replicaof", "127.0.0.1", "1", "--replica-priority", priority];
    let replica = Server::start(&replica_options);
    let mut client = replica.connect();
    client.set("replica-read-only", "no");
    client.call(&["set", "key", "value"]);
    replica
}

/// Starts an empty server that its sentinel considers the primary of `replica`.
fn start_primary_of(replica: &Server, timeouts: &str) -> Server {
    // No election is possible, because there is one sentinel and the quorum is 2. The server announces an address that
    // this test owns, where its sentinel gets no reply.
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = unresponsive.local_addr().unwrap().port();
    let lines = format!(
        "sentinel monitor m 127.0.0.1 {port} 2\nsentinel known-replica m 127.0.0.1 {}\n{timeouts}\n\
         replica-announce-ip 127.0.0.1\nreplica-announce-port {port}\n",
        replica.port
    );
    let dir = with_sentinel(&lines);
    let started = Server::start_in(dir, &["--include", "group.conf"]);
    started.map_err(|(_, output_text)| output_text).unwrap()
}

#[test]
fn a_server_waits_only_for_a_replica_that_can_be_promoted() {
    let server = start_primary_of(&replica_with_keys("0"), "");
    assert_eq!(role(&server), Value::Bulk(b"master".to_vec()));
}

#[test]
fn a_server_waits_for_a_newer_replica_that_cannot_be_elected_until_it_is_excluded() {
    let timeouts = "sentinel down-after-milliseconds m 1\nsentinel failover-timeout m 1";
    let replica = replica_with_keys("100");
    let mut monitor = replica.connect();
    monitor.call(&["monitor"]);
    let server = std::thread::scope(|scope| {
        let starting = scope.spawn(|| start_primary_of(&replica, timeouts));
        // Each round of the startup check sends INFO, and takes far longer than the timeouts.
        let commands = std::iter::repeat_with(|| monitor.reply());
        let mut queries = commands.filter(|line| line.as_text().unwrap().ends_with("\"INFO\""));
        queries.nth(10);
        assert!(!starting.is_finished());
        replica.connect().set("replica-priority", "0");
        starting.join().unwrap()
    });
    assert_eq!(role(&server), Value::Bulk(b"master".to_vec()));
}
