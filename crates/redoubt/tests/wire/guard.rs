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
