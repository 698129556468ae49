//! Helpers for the tests of TLS.

use crate::support::server::{Client, Server, TIMEOUT};
use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use tempfile::TempDir;
use transport::Socket;
use transport::tls::authority::{Authority, IssuedCertificate, Lifetime};
use transport::tls::{Authorities, ClientTlsOptions, Connector, Pair};

/// The CA, server and client certificates of one group.
pub struct Certificates {
    pub dir: TempDir,
    pub authority: Authority,
}

impl Certificates {
    pub fn new() -> Certificates {
        let dir = tempfile::tempdir().unwrap();
        let certificates = Certificates { dir, authority: Authority::new("test").unwrap() };
        fs::write(certificates.path("ca.crt"), certificates.authority.certificate()).unwrap();
        certificates.renew("server");
        certificates.renew("client");
        certificates
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    pub fn renew(&self, name: &str) {
        let issued = self.authority.issue(name, &["localhost"], Lifetime::Unlimited).unwrap();
        self.put(name, &issued);
    }

    pub fn put(&self, name: &str, issued: &IssuedCertificate) {
        // Each file is replaced atomically.
        for (end, text) in [("key", &issued.key), ("crt", &issued.certificate)] {
            let new = self.path("new");
            fs::write(&new, text).unwrap();
            fs::rename(new, self.path(&format!("{name}.{end}"))).unwrap();
        }
    }

    pub fn connector(&self) -> Connector {
        let certificate = self.path("client.crt");
        let key = self.path("client.key");
        let pair = Some(Pair { certificate, key, password: Vec::new() });
        let authorities = Some(Authorities { file: Some(self.path("ca.crt")), directory: None });
        Connector::new(&ClientTlsOptions { pair, authorities, ..ClientTlsOptions::default() })
            .unwrap()
    }

    /// Starts a server with a TLS port, and returns that port as well.
    pub fn server(&self, options: &[&str]) -> (Server, u16) {
        let port = ports::free(1).unwrap();
        let files = [self.text("server.crt"), self.text("server.key"), self.text("ca.crt")];
        let port_text = port.to_string();
        let mut args = vec!["--tls-port", &port_text, "--tls-cert-file", &files[0]];
        args.extend(["--tls-key-file", &files[1], "--tls-ca-cert-file", &files[2]]);
        args.extend(options);
        (Server::start(&args), port)
    }

    pub fn connect(&self, port: u16) -> Client<Encrypted> {
        Client::new(Encrypted(self.connector().connect(socket(port), Some("localhost")).unwrap()))
    }
}

pub fn stream(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

pub fn socket(port: u16) -> Socket {
    OwnedFd::from(stream(port)).into()
}

/// A TLS stream.
pub struct Encrypted(pub Socket);

impl Read for Encrypted {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut input = Vec::new();
        match self.0.read(&mut input)? {
            transport::Read::Nothing => return Err(io::ErrorKind::TimedOut.into()),
            transport::Read::Some(_) | transport::Read::End => {}
        }
        bytes[..input.len()].copy_from_slice(&input);
        Ok(input.len())
    }
}

impl Write for Encrypted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
