//! Shutdown during other work. A load is aborted immediately, because no data can be lost.

use crate::support::cluster;
use crate::support::server::{Client, Process, Server, request, wait_until};
use resp::value::Value;
use std::net::TcpStream;
use std::process::{Command, Stdio};

/// Returns whether the server replies to `PING` with `LOADING`.
fn is_loading(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok_and(|stream| {
        let response = Client::new(stream).raw(b"PING\r\nQUIT\r\n");
        response.starts_with(b"-LOADING")
    })
}

#[test]
fn a_load_does_not_delay_shutdown() {
    let writer = Server::start(&[]);
    let mut client = writer.connect();
    client.fill(100);
    client.call(&["save"]);
    let dir = writer.kill();
    let before = std::fs::read(dir.path().join("dump.rdb")).unwrap();
    for words in ["shutdown", "shutdown nosave", "shutdown now", "shutdown save force", ""] {
        let port = ports::free(1).unwrap();
        let mut server = Command::new(Server::program());
        server.args(["server", "--bind", "127.0.0.1", "--port", &port.to_string()]);
        // The delay is far longer than the test's timeout.
        server.args(["--key-load-delay", "100000000", "--pidfile", "pid"]);
        let server = server.current_dir(dir.path()).stdout(Stdio::null()).spawn().unwrap();
        let mut server = Process(server);
        wait_until(|| is_loading(port), || "the server is not loading".to_owned());
        if words.is_empty() {
            server.signal("TERM");
        } else {
            let mut client = Client::new(TcpStream::connect(("127.0.0.1", port)).unwrap());
            client.send(&request(&words.split(' ').collect::<Vec<_>>()));
        }
        let mut code = None;
        let mut has_ended = || {
            code = server.0.try_wait().unwrap();
            code.is_some()
        };
        wait_until(&mut has_ended, || format!("'{words}' does not stop the server"));
        assert_eq!(code.unwrap().code(), Some(0), "'{words}'");
        assert!(!dir.path().join("pid").exists(), "'{words}'");
    }
    assert!(std::fs::read(dir.path().join("dump.rdb")).unwrap() == before);
}

#[test]
fn a_signal_waits_for_the_first_append_only_file() {
    let mut server = Server::start(&["--rdb-key-save-delay", "10000"]);
    let mut client = server.connect();
    client.fill(100);
    client.set("appendonly", "yes");
    server.signal("TERM");
    let has_ended = || TcpStream::connect(("127.0.0.1", server.port)).is_err();
    wait_until(has_ended, || "the signal does not stop the server".to_owned());
    assert_eq!(server.code(), Some(0));
    let again = Server::start_in(server.kill(), &["--appendonly", "yes"]);
    let again = again
        .unwrap_or_else(|(_, output_text)| panic!("the server does not restart: {output_text}"));
    assert_eq!(again.connect().call(&["dbsize"]), Value::Integer(100));
}

#[test]
fn a_signal_also_waits_for_an_initial_aof_that_starts_during_the_shutdown() {
    let mut primary =
        Server::start(&["--shutdown-timeout", "600", "--repl-diskless-sync-delay", "0"]);
    let replica = Server::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut client = primary.connect();
    client.fill(10);
    wait_until(
        || client.call(&["wait", "1", "100"]) == Value::Integer(1),
        || "the replica's sync".to_owned(),
    );
    replica.freeze();
    client.fill(20);
    primary.signal("TERM");
    primary.wait_for_log("Delaying the shutdown");

    client.set("rdb-key-save-delay", "1000000");
    client.set("appendonly", "yes");
    replica.kill();
    primary.wait_for_log("Writing initial AOF");
    // The server can exit before it replies.
    client.send(&request(&["config", "set", "rdb-key-save-delay", "0"]));
    assert_eq!(primary.code(), Some(0));
}

/// Scripts start the next server as soon as `redis-cli shutdown` returns.
#[test]
fn the_client_that_requests_a_shutdown_is_disconnected_last() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = cluster::start_with(dir, &["--pidfile", "pid"]).expect("a node").server;
    let mut client = server.connect();
    let pid_file = server.dir.path().join("pid");
    assert!(pid_file.exists());
    client.send(b"SHUTDOWN\r\n");
    assert_eq!(client.rest(), b"");
    assert!(!pid_file.exists(), "the server is still running");
}
