//! Helpers for the tests of groups with embedded sentinels.

use crate::support::server::{Client, Server, ask, request};
use harness::topology::Topology;
use harness::wire::ValueExt;
use resp::value::Value;
use std::net::TcpStream;

/// Returns whether the server is a primary. A promotion may close the connection.
pub fn is_primary(server: &Server) -> bool {
    let mut client = server.connect();
    client.send(&request(&["role"]));
    let answer = client.try_reply().unwrap();
    matches!(answer, Some(Value::Array(role)) if role[0] == Value::Bulk(b"master".to_vec()))
}

/// Starts three servers whose embedded sentinels have discovered each other. The first server is the primary.
pub fn group() -> [Server; 3] {
    group_with(&[])
}

/// Like [`group`], with additional options for every server.
pub fn group_with(common: &[&str]) -> [Server; 3] {
    group_from(None, common)
}

/// Like [`group_with`], with a configuration file for the primary.
pub fn group_from(file: Option<&str>, common: &[&str]) -> [Server; 3] {
    let sentinels = [(); 3].map(|()| ports::free(1).unwrap());
    let start = |index: usize, file: Option<&str>, options: &[&str]| {
        let port = sentinels[index].to_string();
        Server::start(&[file.as_slice(), &["--sentinel-port", &port], common, options].concat())
    };
    let primary = start(0, file, &["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let follow = ["--replicaof", "127.0.0.1", &port];
    let servers = [primary, start(1, None, &follow), start(2, None, &follow)];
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
pub fn detect_failures(server: &Server) {
    configure_sentinel(server, "sentinel set g down-after-milliseconds 1000");
}

fn configure_sentinel(server: &Server, line: &str) {
    assert_eq!(query_sentinel(server, line), "OK");
}

pub fn query_sentinel(server: &Server, line: &str) -> String {
    let port = server.connect().call(&["config", "get", "sentinel-port"]).field("sentinel-port");
    let mut sentinel = Client::new(TcpStream::connect(format!("127.0.0.1:{port}")).unwrap());
    ask(&mut sentinel, line)
}
