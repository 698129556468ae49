//! Drives the read loop of an encrypted socket with a scripted peer. The fuzz target `tls` and the
//! seeded test in `closing.rs` share this file.
//!
//! The first byte of a script selects the role and the TLS version, and whether the handshake
//! completes first. Each further step is an operation byte and an argument byte. Invariants:
//!
//! - Every read returns.
//! - The socket delivers only a prefix of what the peer wrote before its `close_notify`.
//! - If no record was damaged, it delivers all of that, and then the end.

use super::authority::{Authority, Lifetime};
use super::{
    Acceptor, Authorities, ClientAuth, ClientTlsOptions, Connector, Pair, Read, ServerTlsOptions,
    Socket,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
};
use std::fs;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

pub const WRITE: u8 = 0;
pub const CLOSE_NOTIFY: u8 = 1;
pub const JUNK: u8 = 2;
pub const RAW: u8 = 3;
pub const FLIP_BIT: u8 = 4;
pub const KEY_UPDATE: u8 = 5;
pub const DELIVER: u8 = 6;

/// The configurations of the socket under test and of its peers.
pub struct Harness {
    acceptor: Acceptor,
    connector: Connector,
    peers: [(Arc<ClientConfig>, Arc<ServerConfig>); 2],
}

/// One connection under test.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent observations")]
struct Run {
    socket: Socket,
    stream: UnixStream,
    peer: Connection,
    /// Bytes that the peer has produced but not sent.
    pending: Vec<u8>,
    written: Vec<u8>,
    received: Vec<u8>,
    /// The peer has sent `close_notify`.
    is_closed: bool,
    is_damaged: bool,
    has_ended: bool,
    has_failed: bool,
    has_peer_failed: bool,
}

impl Harness {
    pub fn new() -> Harness {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        let ca = Authority::new("ca").unwrap();
        let issued = ca.issue("server", &["localhost"], Lifetime::Unlimited).unwrap();
        let certificate = write("crt", &issued.certificate);
        let key = write("key", &issued.key);
        let authorities =
            Authorities { file: Some(write("ca", ca.certificate())), directory: None };
        let client =
            ClientTlsOptions { authorities: Some(authorities.clone()), ..Default::default() };
        let pair = Pair { certificate, key, password: Vec::new() };
        let server = ServerTlsOptions {
            pair,
            authorities,
            client_auth: ClientAuth::Optional,
            ..Default::default()
        };
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let peers = [&TLS12, &TLS13].map(|version| {
            let mut roots = RootCertStore::empty();
            roots.add(der(ca.certificate())).unwrap();
            let client = ClientConfig::builder_with_provider(default_provider().into())
                .with_protocol_versions(&[version])
                .unwrap();
            let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
            let server = ServerConfig::builder_with_provider(default_provider().into())
                .with_protocol_versions(&[version])
                .unwrap()
                .with_no_client_auth()
                .with_single_cert(vec![der(&issued.certificate)], key);
            (
                client.with_root_certificates(roots).with_no_client_auth().into(),
                server.unwrap().into(),
            )
        });
        let acceptor = Acceptor::new(&server);
        let connector = Connector::new(&client);
        Harness { acceptor: acceptor.unwrap(), connector: connector.unwrap(), peers }
    }

    /// Runs a script, and panics if an invariant is violated.
    pub fn run(&self, script: &[u8]) {
        let Some((&mode, mut steps)) = script.split_first() else { return };
        let mut run = self.connect(mode);
        let completes_handshake = mode & 4 == 0;
        while completes_handshake && (run.socket.is_handshaking() || run.peer.is_handshaking()) {
            run.deliver(usize::MAX);
            assert!(!run.has_failed && !run.has_ended);
        }
        while let Some((&[operation, argument], rest)) = steps.split_first_chunk() {
            steps = rest;
            let count = usize::from(argument);
            match operation % 7 {
                WRITE if !run.is_closed => {
                    let bytes = vec![argument; count * count / 2];
                    // The peer refuses to write after an alert, which only damage may cause.
                    assert!(run.peer.writer().write_all(&bytes).is_ok() || run.is_damaged);
                    run.written.extend(bytes);
                }
                CLOSE_NOTIFY => {
                    run.peer.send_close_notify();
                    run.is_closed = true;
                }
                JUNK => run.inject(&vec![argument; count * 200]),
                RAW => {
                    let (bytes, rest) = steps.split_at(count.min(steps.len()));
                    run.inject(bytes);
                    steps = rest;
                }
                FLIP_BIT if !run.pending.is_empty() => {
                    let at = count * count % run.pending.len();
                    run.pending[at] ^= 1 << (count % 8);
                    run.is_damaged = true;
                }
                KEY_UPDATE if !run.is_closed => {
                    // TLS 1.2 has no key updates, and a receiver limits their number.
                    let _ = run.peer.refresh_traffic_keys();
                    run.is_damaged |= script.len() > 60;
                }
                DELIVER => run.deliver(count * count),
                _ => {}
            }
            run.collect();
        }
        run.deliver(usize::MAX);
        assert!(run.written.starts_with(&run.received));
        if completes_handshake && !run.is_damaged {
            assert!(!run.has_failed);
            assert_eq!((run.received.len(), run.has_ended), (run.written.len(), run.is_closed));
        }
    }

    fn connect(&self, mode: u8) -> Run {
        let (own, stream) = UnixStream::pair().unwrap();
        own.set_nonblocking(true).unwrap();
        stream.set_nonblocking(true).unwrap();
        let (client, server) = self.peers[usize::from(mode & 1)].clone();
        let own = Socket::from(OwnedFd::from(own));
        let (socket, mut peer): (_, Connection) = if mode & 2 == 0 {
            let peer = ClientConnection::new(client, "localhost".try_into().unwrap());
            (self.acceptor.accept(own), peer.unwrap().into())
        } else {
            (self.connector.connect(own, None), ServerConnection::new(server).unwrap().into())
        };
        peer.set_buffer_limit(None);
        Run {
            socket: socket.unwrap(),
            stream,
            peer,
            pending: Vec::new(),
            written: Vec::new(),
            received: Vec::new(),
            is_closed: false,
            is_damaged: false,
            has_ended: false,
            has_failed: false,
            has_peer_failed: false,
        }
    }
}

impl Run {
    fn collect(&mut self) {
        while self.peer.wants_write() {
            self.peer.write_tls(&mut self.pending).unwrap();
        }
    }

    /// Adds bytes that are not a record of the peer. After `close_notify` they must be harmless.
    fn inject(&mut self, bytes: &[u8]) {
        self.pending.extend(bytes);
        self.is_damaged |= !self.is_closed;
    }

    /// Sends up to `bytes_max` pending bytes, and lets both sides read.
    fn deliver(&mut self, bytes_max: usize) {
        self.collect();
        let bytes: Vec<u8> = self.pending.drain(..bytes_max.min(self.pending.len())).collect();
        for chunk in bytes.chunks(12 << 10).chain([&[][..]]) {
            // The socket stops receiving after `close_notify`.
            let _ = self.stream.write_all(chunk);
            // A caller may read again after an error.
            while !self.has_ended {
                match self.socket.read(&mut self.received) {
                    Ok(Read::Some(_)) => {}
                    Ok(Read::Nothing) => break,
                    Ok(Read::End) => self.has_ended = true,
                    Err(_) => {
                        self.has_failed = true;
                        break;
                    }
                }
            }
        }
        // `rustls` asserts that it has nothing to reject after it has sent an alert.
        while !self.is_closed
            && !self.has_peer_failed
            && self.peer.read_tls(&mut self.stream).is_ok_and(|count| count > 0)
        {
            self.has_peer_failed = self.peer.process_new_packets().is_err();
        }
    }
}
