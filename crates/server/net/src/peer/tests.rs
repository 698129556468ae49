//! Links to local listeners. A name is a list of loopback addresses, so no name server is queried.

use super::resolver::Resolver;
use super::*;
use crate::wake::{Ready, Watch, wait};
use crate::watch_set::WatchSet;
use base::{HostPort, Millis};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::{LazyLock, OnceLock};

const LONG: Millis = Millis(60_000);
const SHORT: Millis = Millis(200);

static RELEASE: OnceLock<()> = OnceLock::new();
/// Resolves `2,1` to 127.0.0.2 and 127.0.0.1. The lookup of `9` waits for [`RELEASE`].
static RESOLVER: LazyLock<Resolver> = LazyLock::new(|| {
    Resolver::new(|name| {
        if name == "9" {
            RELEASE.wait();
        }
        let address = |last: &str| Some(SocketAddr::from(([127, 0, 0, last.parse().ok()?], 0)));
        name.split(',').map(address).collect::<Option<_>>().ok_or(io::Error::other("unknown name"))
    })
});

fn options(timeout: Millis) -> LinkOptions {
    LinkOptions { tls: None, source: String::new(), login: None, timeout }
}

fn start(name: &str, port: u16, options: LinkOptions) -> PeerLink {
    PeerLink::connect_with(&RESOLVER, &HostPort::new(name, port), options).unwrap()
}

fn connect(name: &str, port: u16, timeout: Millis) -> Result<BlockingLink, LinkError> {
    BlockingLink::establish(start(name, port, options(timeout)), timeout)
}

fn listen() -> (TcpListener, u16) {
    let port = ports::free(1).unwrap();
    (TcpListener::bind(("127.0.0.1", port)).unwrap(), port)
}

/// Makes connection attempts to 127.0.0.2 time out, by filling the backlog of a listener.
fn stall(port: u16) -> (TcpListener, TcpStream) {
    let listener = TcpListener::bind(("127.0.0.2", port)).unwrap();
    rustix::net::listen(&listener, 0).unwrap();
    let stream = TcpStream::connect(("127.0.0.2", port)).unwrap();
    wait(None, &[Watch { fd: listener.as_fd(), read: true, write: false }], LONG);
    (listener, stream)
}

/// Abandons a link to `name` during its first attempt, and returns the address of that attempt.
fn first_attempt(name: &str, port: u16) -> String {
    let mut link = start(name, port, options(LONG));
    wait(None, &[link.watch()], LONG);
    link.advance(Ready::default()).unwrap();
    link.resolved_ip().unwrap().to_string()
}

#[test]
fn all_addresses_are_tried_starting_with_the_last_that_worked() {
    let (_listener, port) = listen();
    let _stalled = stall(port);
    connect("2,3,1", port, SHORT).unwrap();
    assert_eq!(first_attempt("2,3,1", port), "127.0.0.1");
    assert_eq!(first_attempt("2,1", port), "127.0.0.2");
    assert_eq!(first_attempt("2,1", port), "127.0.0.1");
}

#[test]
fn failures_are_distinguished() {
    let (_listener, port) = listen();
    let _stalled = stall(port);
    assert!(matches!(connect("3,4", port, LONG), Err(LinkError::Refused)));
    assert!(matches!(connect("3,2", port, SHORT), Err(LinkError::ConnectTimeout)));
    assert!(matches!(connect("2,3", port, SHORT), Err(LinkError::ConnectTimeout)));
    assert!(matches!(connect("x", port, LONG), Err(LinkError::Resolve(_))));
    let mut link = connect("1", port, LONG).unwrap();
    link.set_timeout(Millis(1));
    assert!(matches!(link.call(&["PING"]), Err(LinkError::TimedOut)));
}

#[test]
fn a_lookup_that_hangs_blocks_neither_its_caller_nor_other_names() {
    let (_listener, port) = listen();
    let waiting: Vec<_> = (0..40).map(|_| start("9", port, options(LONG))).collect();
    connect("1", port, LONG).unwrap();
    RELEASE.set(()).unwrap();
    for link in waiting {
        assert!(matches!(BlockingLink::establish(link, LONG), Err(LinkError::Refused)));
    }
}

#[test]
fn epoll_follows_a_link_from_its_source_lookup_to_its_last_address() {
    let (listener, port) = listen();
    let set = WatchSet::new().unwrap();
    for (source, expected) in [("7", "127.0.0.7"), ("x", "127.0.0.1")] {
        let mut link = start("5,1", port, LinkOptions { source: source.into(), ..options(LONG) });
        while !link.is_open() {
            link.register(&set, 0).unwrap();
            assert!(wait(None, &[set.watch()], LONG)[0].readable);
            for (_, ready) in set.ready() {
                link.advance(ready).unwrap();
            }
        }
        assert_eq!(listener.accept().unwrap().1.ip().to_string(), expected);
    }
}

#[test]
fn requests_are_sent_only_after_a_successful_login() {
    let (listener, port) = listen();
    for (reply, failure) in [
        ("+OK\r\n", None),
        (
            "-ERR AUTH <password> called without any password configured for the default user\r\n",
            None,
        ),
        ("-WRONGPASS invalid\r\n", Some("WRONGPASS invalid")),
        ("HTTP/1.1 400\r\n", Some("invalid reply to AUTH")),
        ("+O", Some("server closed the connection")),
    ] {
        let login = Some(Login { user: None, password: b"p".into() });
        let mut link = start("127.0.0.1", port, options(LONG).with_login(login));
        link.send(b"PING\r\n", 0).unwrap();
        let mut server = listener.accept().unwrap().0;
        server.write_all(reply.as_bytes()).unwrap();
        server.shutdown(Shutdown::Write).unwrap();
        let result = BlockingLink::establish(link, LONG).and_then(|mut link| link.flush());
        assert_eq!(result.err().map(|error| error.to_string()).as_deref(), failure);
        let mut received = String::new();
        server.read_to_string(&mut received).unwrap();
        let rest = received.strip_prefix("*2\r\n$4\r\nAUTH\r\n$1\r\np\r\n");
        assert_eq!(rest, Some(if failure.is_none() { "PING\r\n" } else { "" }));
    }
}
