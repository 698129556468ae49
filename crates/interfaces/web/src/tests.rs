//! The server over loopback, with well-behaved, idle and slow clients.

use crate::connections::CONNECTIONS_MAX;
use crate::server::HEAD_BYTES_MAX;
use crate::{Encrypt, Parts, Request, Response, listen, serve};
use flate2::read::GzDecoder;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Barrier, mpsc};
use std::time::Duration;
use transport::Socket;
use transport::tls::authority::{Authority, Lifetime};
use transport::tls::{Acceptor, Authorities, ClientTlsOptions, Connector, Pair, ServerTlsOptions};

/// Larger than the socket buffers of a loopback connection.
const LARGE_BYTES: usize = 8 << 20;

fn handle(request: &Request) -> Response {
    if let Some(bytes) = request.parameter(&["bytes"]) {
        return Response::page("text/plain", "x".repeat(bytes.parse().unwrap()));
    }
    let login = request.login.clone().unwrap_or_default();
    Response::text(200, &format!("{} {:?} {login:?}", request.path, request.parameter(&["q"])))
}

fn start_with(
    encrypt: Option<Arc<Encrypt>>,
    handler: impl Fn(&Request) -> Response + Send + Sync + 'static,
) -> SocketAddr {
    let listener = listen("127.0.0.1", 0).unwrap();
    let address = listener.local_addr().unwrap();
    serve(listener, encrypt, handler).unwrap();
    address
}

fn start() -> SocketAddr {
    start_with(None, handle)
}

/// Connects and sends `bytes`.
fn send(address: SocketAddr, bytes: impl AsRef<[u8]>) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream.write_all(bytes.as_ref()).unwrap();
    stream
}

/// Reads one response; returns its head and body.
fn receive(stream: &TcpStream) -> (String, Vec<u8>) {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).unwrap() > 0, "closed after {head:?}");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
    let mut body = vec![0; length.unwrap().parse().unwrap()];
    reader.read_exact(&mut body).unwrap();
    (head, body)
}

fn read_to_end(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn a_connection_serves_several_requests() {
    let request = "GET /a?q=x%20y HTTP/1.1\r\nHost: h\r\nAuthorization: Basic dXM6cDp3\r\n\r\n";
    let mut stream = send(start(), request);
    let (head, body) = receive(&stream);
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
    assert_eq!(body, b"/a Some(\"x y\") (\"us\", \"p:w\")\n");
    stream.write_all(b"POST /b HTTP/1.1\r\nContent-Length: 0\r\n\r\n").unwrap();
    assert_eq!(receive(&stream).1, b"/b None (\"\", \"\")\n");
    stream.write_all(b"HEAD /?bytes=7 HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
    let head = read_to_end(stream);
    assert!(head.contains("Content-Length: 7\r\n") && head.ends_with("\r\n\r\n"), "{head}");
}

#[test]
fn either_side_can_close_the_connection_after_one_response() {
    let address = start();
    let closing = start_with(None, |request| handle(request).with_header("Connection", "close"));
    let half_closed = send(address, "GET /?bytes=3 HTTP/1.1\r\n\r\n");
    half_closed.shutdown(Shutdown::Write).unwrap();
    let old = send(address, "GET /?bytes=3 HTTP/1.0\r\n\r\n");
    for stream in [half_closed, old, send(closing, "GET /?bytes=3 HTTP/1.1\r\n\r\n")] {
        assert!(read_to_end(stream).ends_with("\r\n\r\nxxx"));
    }
}

#[test]
fn invalid_requests_are_rejected() {
    let address = start();
    let long = format!("GET / HTTP/1.1\r\nA: {}", "a".repeat(HEAD_BYTES_MAX));
    for (request, status) in
        [("*1\r\n$4\r\nPING\r\n", "400"), ("DELETE / HTTP/1.1\r\n\r\n", "405"), (&long, "431")]
    {
        let (head, _) = receive(&send(address, request));
        assert_eq!(head.split(' ').nth(1), Some(status), "{head}");
    }
}

#[test]
fn the_body_is_compressed_if_the_client_accepts_gzip() {
    let address = start();
    for (accepted, expected) in
        [("gzip", true), ("br, GZIP;q=0.5", true), ("gzip; q=0.0, br", false), ("identity", false)]
    {
        let request = format!("GET /?bytes=5000 HTTP/1.1\r\nAccept-Encoding: {accepted}\r\n\r\n");
        let (head, mut body) = receive(&send(address, request));
        assert_eq!(head.contains("Content-Encoding: gzip\r\n"), expected, "{accepted}");
        if expected {
            let compressed = std::mem::take(&mut body);
            GzDecoder::new(&compressed[..]).read_to_end(&mut body).unwrap();
        }
        assert_eq!(body, [b'x'; 5000]);
    }
}

#[test]
fn a_body_in_parts_has_its_last_chunk_only_if_all_parts_succeed() {
    let address = start_with(None, |request| {
        let last =
            if request.path == "/fails" { Err(io::Error::other("")) } else { Ok(vec![b'b']) };
        let source = [Ok(vec![b'a']), Ok(Vec::new()), last].into_iter();
        let len = request.parameter(&["len"]).map(|len| len.parse().unwrap());
        Response::parts("text/plain", Parts::new(source, len))
    });
    let get = |target: &str| {
        read_to_end(send(address, format!("GET {target} HTTP/1.1\r\nConnection: close\r\n\r\n")))
    };
    assert!(get("/").ends_with("\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n\r\n"));
    assert!(!get("/fails").ends_with("\r\n0\r\n\r\n"));
    let sized = get("/?len=2");
    assert!(sized.contains("Content-Length: 2\r\n") && sized.ends_with("\r\n\r\nab"), "{sized}");
}

#[test]
fn an_endless_body_is_produced_on_demand_and_dropped_with_its_client() {
    let (sender, receiver) = mpsc::channel();
    let address = start_with(None, move |_| {
        let (alive, dropped) = mpsc::channel::<()>();
        sender.send(dropped).unwrap();
        let source = std::iter::repeat_with(move || {
            let _alive = &alive;
            Ok(vec![b'x'; 1 << 16])
        });
        Response::parts("text/plain", Parts::new(source, None))
    });
    let mut stream = send(address, "GET / HTTP/1.1\r\n\r\n");
    stream.read_exact(&mut vec![0; LARGE_BYTES]).unwrap();
    drop(stream);
    let result = receiver.recv().unwrap().recv_timeout(Duration::from_secs(30));
    assert_eq!(result, Err(mpsc::RecvTimeoutError::Disconnected));
}

#[test]
fn idle_and_slow_clients_do_not_block_a_request() {
    let address = start();
    let unread = format!("GET /?bytes={LARGE_BYTES} HTTP/1.1\r\n\r\n");
    let mut stalled = vec![send(address, unread)];
    stalled[0].peek(&mut [0]).unwrap();
    for sent in ["", "GET / HTTP/1.1\r\nHo", "GET / HTTP/1.1\r\n\r\n"] {
        let batch: Vec<_> = (0..CONNECTIONS_MAX + 10).map(|_| send(address, sent)).collect();
        if sent.ends_with("\r\n\r\n") {
            // Waits until the handlers are done.
            for stream in &batch {
                drop(stream.peek(&mut [0]));
            }
        }
        assert_eq!(receive(&send(address, "GET /?bytes=1 HTTP/1.1\r\n\r\n")).1, b"x", "{sent}");
        stalled.truncate(1);
        stalled.extend(batch);
    }
    assert!(read_to_end(stalled.remove(0)).len() < LARGE_BYTES, "the slow reader was not evicted");
}

#[test]
fn a_running_handler_is_not_evicted_and_blocks_no_other_request() {
    let barrier = Arc::new(Barrier::new(2));
    let shared = Arc::clone(&barrier);
    let address = start_with(None, move |request| {
        if request.path == "/slow" {
            shared.wait();
            shared.wait();
        }
        handle(request)
    });
    let slow = send(address, "GET /slow?bytes=2 HTTP/1.1\r\n\r\n");
    barrier.wait();
    let _idle: Vec<_> = (0..CONNECTIONS_MAX + 10).map(|_| send(address, "")).collect();
    assert_eq!(receive(&send(address, "GET /?bytes=1 HTTP/1.1\r\n\r\n")).1, b"x");
    barrier.wait();
    assert_eq!(receive(&slow).1, b"xx");
}

#[test]
fn tls_serves_large_responses_despite_stalled_handshakes() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let ca = Authority::new("test").unwrap();
    let issued = ca.issue("server", &["localhost"], Lifetime::Unlimited).unwrap();
    let certificate = write("crt", &issued.certificate);
    let key = write("key", &issued.key);
    let pair = Pair { certificate, key, password: Vec::new() };
    let authorities = Authorities { file: Some(write("ca", ca.certificate())), directory: None };
    let rules = ServerTlsOptions {
        pair: pair.clone(),
        authorities: authorities.clone(),
        ..ServerTlsOptions::default()
    };
    let acceptor = Acceptor::new(&rules).unwrap();
    let address = start_with(Some(Arc::new(move |socket| acceptor.accept(socket))), handle);
    // The first bytes of a handshake record.
    let _stalled: Vec<_> = (0..CONNECTIONS_MAX + 10).map(|_| send(address, [22, 3, 1])).collect();

    let rules = ClientTlsOptions {
        pair: Some(pair),
        authorities: Some(authorities),
        ..ClientTlsOptions::default()
    };
    let socket = Socket::from(OwnedFd::from(send(address, "")));
    let socket = Connector::new(&rules).unwrap().connect(socket, Some("localhost")).unwrap();
    // The first record is larger than one read from the socket.
    let requests = format!(
        "GET /first HTTP/1.1\r\nPadding: {}\r\n\r\nGET /?bytes={LARGE_BYTES} HTTP/1.0\r\n\r\n",
        "a".repeat(15_000)
    );
    assert_eq!(socket.write(requests.as_bytes()).unwrap(), requests.len());
    let mut input = Vec::new();
    while matches!(socket.read(&mut input).unwrap(), transport::Read::Some(_)) {}
    let text = String::from_utf8(input).unwrap();
    let (front, body) = text.rsplit_once("\r\n\r\n").unwrap();
    assert!(front.contains("/first None"), "{front}");
    assert_eq!(body.len(), LARGE_BYTES);
}
