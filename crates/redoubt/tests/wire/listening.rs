//! Listening sockets: the first connection, binding by host name, and address changes at run time.

use crate::support::server::{Client, Process, Server, wait_until};
use resp::value::Value;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{TryRecvError, channel};
use std::thread;

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// Connects, sends `PING` and returns the replies.
fn pings(host: &str, port: u16) -> std::io::Result<String> {
    let mut stream = TcpStream::connect((host, port))?;
    stream.write_all(b"PING\r\nQUIT\r\n").unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    Ok(reply)
}

#[test]
fn the_first_connection_is_served() {
    for _ in 0..8 {
        let dir = tempfile::tempdir().unwrap();
        let port = ports::free(1).unwrap();
        let mut server = Command::new(Server::program());
        server.args(["server", "--bind", "127.0.0.1", "--port", &port.to_string()]);
        server.current_dir(dir.path()).stdout(Stdio::null());
        let _server = Process(server.spawn().unwrap());
        let mut reply = None;
        let mut try_it = || {
            reply = pings("127.0.0.1", port).ok();
            reply.is_some()
        };
        wait_until(&mut try_it, || "the server is not listening".to_owned());
        assert_eq!(reply.unwrap(), "+PONG\r\n+OK\r\n");
    }
}

#[test]
fn every_address_of_a_name_is_served() {
    let server = Server::start(&["--bind", "localhost"]);
    assert_eq!(pings("127.0.0.1", server.port).unwrap(), "+PONG\r\n+OK\r\n");
    // Not every host has IPv6.
    if TcpListener::bind("[::1]:0").is_ok() && has_v6_localhost() {
        assert_eq!(pings("::1", server.port).unwrap(), "+PONG\r\n+OK\r\n");
    }
}

fn has_v6_localhost() -> bool {
    use std::net::ToSocketAddrs;
    ("localhost", 1).to_socket_addrs().unwrap().any(|address| address.is_ipv6())
}

#[test]
fn no_connection_is_refused_while_the_addresses_change() {
    let server = Server::start(&[]);
    let port = server.port;
    let served = &AtomicU64::new(0);
    // The sender is dropped at the end, even if the test fails.
    let (running, is_over) = channel::<()>();
    let mut control = server.connect();
    thread::scope(|scope| {
        scope.spawn(move || {
            while is_over.try_recv() == Err(TryRecvError::Empty) {
                let reply = pings("127.0.0.1", port);
                assert_eq!(reply.unwrap(), "+PONG\r\n+OK\r\n");
                served.fetch_add(1, Ordering::Relaxed);
            }
        });
        for round in 0..10 {
            for bind in ["*", "127.0.0.1", "127.0.0.1 127.0.0.2"] {
                let before = served.load(Ordering::Relaxed);
                assert_eq!(control.call(&["config", "set", "bind", bind]), ok(), "{round} {bind}");
                let is_served = || served.load(Ordering::Relaxed) > before + 1;
                wait_until(is_served, || format!("no client is served with {bind}"));
            }
        }
        drop(running);
    });
    assert!(pings("127.0.0.2", server.port).is_ok());
    control.set("bind", "127.0.0.1");
    let is_closed = || pings("127.0.0.2", server.port).is_err();
    wait_until(is_closed, || "a removed address still accepts connections".to_owned());
}

#[test]
fn a_failed_bind_change_has_no_effect() {
    let server = Server::start(&[]);
    let mut control = server.connect();
    let _other = TcpListener::bind(("127.0.0.3", server.port)).unwrap();
    let refused = "ERR CONFIG SET failed (possibly related to argument 'bind') - Failed to bind to \
                   specified addresses.";
    for bind in ["*", "127.0.0.2 127.0.0.3", "127.0.0.2 192.0.2.1", "nobody.invalid"] {
        assert_eq!(
            control.call(&["config", "set", "bind", bind]),
            Value::Error(refused.into()),
            "{bind}"
        );
        assert!(pings("127.0.0.2", server.port).is_err(), "{bind}");
    }
    let args = ["bind", "127.0.0.1"].map(|word| Value::Bulk(word.into()));
    assert_eq!(control.call(&["config", "get", "bind"]), Value::Array(args.into()));
    Client::new(TcpStream::connect(("127.0.0.1", server.port)).unwrap());
    assert_eq!(pings("127.0.0.1", server.port).unwrap(), "+PONG\r\n+OK\r\n");
}

#[test]
fn a_server_without_listeners_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Command::new(Server::program());
    let ended = server.args(["server", "--port", "0"]).current_dir(dir.path()).output().unwrap();
    assert_eq!(ended.status.code(), Some(1));
    let output_text = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(output_text.contains("Cannot start: no listener is configured."), "{output_text}");
}
