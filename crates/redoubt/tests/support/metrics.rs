//! Helpers for the tests of the metrics and the console.

use crate::support::server::Server;
use std::io::{Read, Write};
use std::net::TcpStream;

pub const GUEST: &str = "Z3Vlc3Q6c2VjcmV0";

/// Starts a server with a metrics port, and returns that port as well.
pub fn start(options: &[&str]) -> (Server, u16) {
    let port = ports::free(1).unwrap();
    let server = Server::start(&[&["--metrics-port", &port.to_string()][..], options].concat());
    (server, port)
}

/// Requests `path` with the credentials `login`, and returns the status and the body.
pub fn get(port: u16, path: &str, login: &str) -> (u16, String) {
    get_from("localhost", port, path, login)
}

/// Like `get`, with `host` as the `Host` header.
pub fn get_from(host: &str, port: u16, path: &str, login: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let login =
        if login.is_empty() { String::new() } else { format!("Authorization: Basic {login}\r\n") };
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{login}\r\n")
        .unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}
