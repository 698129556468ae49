//! Tests of both ends of TLS connections with generated certificates: peer verification and data transfer.

mod chains;
mod cipher_lists;
mod closing;
mod formats;
mod openssl;
mod read_loop;

use super::authority::{Authority, IssuedCertificate, Lifetime};
use super::*;
use crate::{Read, Socket};
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use tempfile::TempDir;

/// A temporary directory with the certificates of two CAs, `ca` and `other`, and the certificates that they issued.
struct Fixture {
    dir: TempDir,
    ca: Authority,
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let ca = Authority::new("ca").unwrap();
        let other = Authority::new("other").unwrap();
        let fixture = Fixture { dir, ca };
        fs::write(fixture.path("ca.crt"), fixture.ca.certificate()).unwrap();
        fs::write(fixture.path("other.crt"), other.certificate()).unwrap();
        fixture.put(
            "server",
            &fixture.ca.issue("server", &["localhost"], Lifetime::Unlimited).unwrap(),
        );
        fixture.put("client", &fixture.ca.issue("client", &[], Lifetime::Unlimited).unwrap());
        fixture.put("old", &fixture.ca.issue("old", &["localhost"], Lifetime::Expired).unwrap());
        // A name with a NUL byte, which a naive parser would truncate.
        let cut = fixture.ca.issue("cut", &["localhost\0.example"], Lifetime::Unlimited).unwrap();
        fixture.put("cut", &cut);
        fixture.put(
            "untrusted",
            &other.issue("untrusted", &["localhost"], Lifetime::Unlimited).unwrap(),
        );
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn put(&self, name: &str, issued: &IssuedCertificate) {
        fs::write(self.path(&format!("{name}.crt")), &issued.certificate).unwrap();
        fs::write(self.path(&format!("{name}.key")), &issued.key).unwrap();
    }

    fn pair(&self, name: &str) -> Pair {
        let path = |end: &str| self.path(&format!("{name}.{end}"));
        Pair { certificate: path("crt"), key: path("key"), password: Vec::new() }
    }

    fn authorities(&self, name: &str) -> Authorities {
        Authorities { file: Some(self.path(&format!("{name}.crt"))), directory: None }
    }

    fn server(&self) -> ServerTlsOptions {
        let pair = self.pair("server");
        let authorities = self.authorities("ca");
        ServerTlsOptions { pair, authorities, ..ServerTlsOptions::default() }
    }

    fn client(&self) -> ClientTlsOptions {
        let pair = Some(self.pair("client"));
        ClientTlsOptions {
            pair,
            authorities: Some(self.authorities("ca")),
            ..ClientTlsOptions::default()
        }
    }
}

/// Returns a connected pair of non-blocking sockets.
fn sockets() -> (Socket, Socket) {
    let (one, other) = UnixStream::pair().unwrap();
    for end in [&one, &other] {
        end.set_nonblocking(true).unwrap();
        set_socket_send_buffer_size(end, 4096).unwrap();
        set_socket_recv_buffer_size(end, 4096).unwrap();
    }
    (OwnedFd::from(one).into(), OwnedFd::from(other).into())
}

/// Sends `bytes` in both directions until both ends have received them. On failure, returns the errors of both ends.
fn exchange(
    server: &ServerTlsOptions,
    client: &ClientTlsOptions,
    name: Option<&str>,
    bytes: &[u8],
) -> Result<(), [Option<String>; 2]> {
    let (one, other) = sockets();
    let ends = [
        Acceptor::new(server).unwrap().accept(one).unwrap(),
        Connector::new(client).unwrap().connect(other, name).unwrap(),
    ];
    exchange_over(&ends, bytes)
}

/// Like [`exchange`], for a server socket and a client socket.
fn exchange_over(ends: &[Socket; 2], bytes: &[u8]) -> Result<(), [Option<String>; 2]> {
    let mut sent = [0; 2];
    let mut got = [Vec::new(), Vec::new()];
    let mut errors = [None, None];
    // Each iteration makes progress, unless the other end has failed.
    for _ in 0..bytes.len() + 1000 {
        for at in 0..2 {
            let mut step = || -> io::Result<()> {
                sent[at] += ends[at].write(&bytes[sent[at]..])?;
                got[at].reserve(100);
                ends[at].read(&mut got[at]).map(drop)
            };
            errors[at] = errors[at].take().or(step().err().map(|error| error.to_string()));
        }
        let is_over = |got: &Vec<u8>| got.len() >= bytes.len();
        if got.iter().all(is_over) || errors.iter().any(Option::is_some) {
            break;
        }
    }
    if errors.iter().any(Option::is_some) {
        return Err(errors);
    }
    assert!(got.iter().all(|got| got == bytes));
    assert!(!ends[0].is_handshaking() && !ends[1].is_handshaking());
    Ok(())
}

#[test]
fn data_arrives_intact_through_small_buffers() {
    let fixture = Fixture::new();
    let bytes: Vec<u8> = (0..300_000_u32).map(|number| (number % 251) as u8).collect();
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        let protocol_config =
            ProtocolConfig { protocols: protocols.into(), ..ProtocolConfig::default() };
        let server = ServerTlsOptions { protocol_config, ..fixture.server() };
        assert_eq!(exchange(&server, &fixture.client(), None, &bytes), Ok(()), "{protocols}");
    }
}

#[test]
fn untrusted_peers_are_rejected() {
    let fixture = Fixture::new();
    let server = fixture.server();
    let client = fixture.client();
    let of_server = |name: &str| ServerTlsOptions { pair: fixture.pair(name), ..server.clone() };
    let of_client =
        |name: &str| ClientTlsOptions { pair: Some(fixture.pair(name)), ..client.clone() };
    let anonymous = ClientTlsOptions { pair: None, ..client.clone() };
    let open = |client_auth| ServerTlsOptions { client_auth, ..server.clone() };
    let alone =
        ServerTlsOptions { authorities: fixture.authorities("untrusted"), ..server.clone() };
    let protocol_config = |protocols: &str| ProtocolConfig {
        protocols: protocols.into(),
        ..ProtocolConfig::default()
    };
    let new_only =
        ServerTlsOptions { protocol_config: protocol_config("TLSv1.3"), ..server.clone() };
    let old_only =
        ClientTlsOptions { protocol_config: protocol_config("TLSv1.2"), ..client.clone() };
    let credulous = ClientTlsOptions { authorities: None, ..client.clone() };
    for (server, client, name, reason) in [
        (server.clone(), client.clone(), None, ""),
        (server.clone(), client.clone(), Some("localhost"), ""),
        (server.clone(), client.clone(), Some("elsewhere"), "not valid for name"),
        (of_server("cut"), client.clone(), Some("localhost"), "not valid for name"),
        (of_server("untrusted"), client.clone(), None, "unable to get local issuer"),
        (of_server("untrusted"), credulous, None, ""),
        (of_server("old"), client.clone(), None, "expired"),
        (server.clone(), of_client("untrusted"), None, "unable to get local issuer"),
        (server.clone(), of_client("old"), None, "expired"),
        (server.clone(), anonymous.clone(), None, "no certificates"),
        (open(ClientAuth::Optional), anonymous.clone(), None, ""),
        (open(ClientAuth::Optional), of_client("untrusted"), None, "unable to get local issuer"),
        (open(ClientAuth::Disabled), anonymous, None, ""),
        // The peer's own certificate is trusted directly.
        (alone, of_client("untrusted"), None, ""),
        (new_only, old_only, None, "rotocol"),
    ] {
        let result = exchange(&server, &client, name, b"PING\r\n");
        match result {
            Ok(()) => assert_eq!(reason, "", "{client:?}"),
            Err(errors) => {
                let told = errors.clone().map(Option::unwrap_or_default).concat();
                assert!(!reason.is_empty() && told.contains(reason), "{reason}: {errors:?}");
            }
        }
    }
}

/// Converts a certificate to version 1 and signs it again, as `openssl x509 -req` does without extensions.
fn to_version_1(issued: &IssuedCertificate, authority: &Authority) -> IssuedCertificate {
    use rcgen::SigningKey;
    use x509_cert::der::asn1::BitString;
    use x509_cert::der::{DecodePem, Encode, EncodePem};
    let mut certificate = x509_cert::Certificate::from_pem(&issued.certificate).unwrap();
    certificate.tbs_certificate.version = x509_cert::Version::V1;
    certificate.tbs_certificate.extensions = None;
    let key = rcgen::KeyPair::from_pem(&authority.key()).unwrap();
    let signature = key.sign(&certificate.tbs_certificate.to_der().unwrap()).unwrap();
    certificate.signature = BitString::from_bytes(&signature).unwrap();
    let certificate = certificate.to_pem(pkcs8::LineEnding::LF).unwrap();
    IssuedCertificate { certificate, key: issued.key.clone() }
}

#[test]
fn version_1_certificates_authenticate_their_owner() {
    let fixture = Fixture::new();
    let issue = |lifetime| fixture.ca.issue("v1", &["localhost"], lifetime).unwrap();
    fixture.put("v1", &to_version_1(&issue(Lifetime::Unlimited), &fixture.ca));
    fixture.put("v1-old", &to_version_1(&issue(Lifetime::Expired), &fixture.ca));
    // Signed by a different CA with the same name.
    let impostor = Authority::new("ca").unwrap();
    fixture.put("v1-forged", &to_version_1(&issue(Lifetime::Unlimited), &impostor));
    let stolen = Pair { key: fixture.path("client.key"), ..fixture.pair("v1") };
    assert!(Acceptor::new(&ServerTlsOptions { pair: stolen, ..fixture.server() }).is_err());
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        for (name, is_good) in [("v1", true), ("v1-old", false), ("v1-forged", false)] {
            let protocol_config =
                ProtocolConfig { protocols: protocols.into(), ..ProtocolConfig::default() };
            let server = ServerTlsOptions { protocol_config, ..fixture.server() };
            let client = ClientTlsOptions { pair: Some(fixture.pair(name)), ..fixture.client() };
            let result = exchange(&server, &client, None, b"PING\r\n");
            assert_eq!(result.is_ok(), is_good, "{name} {protocols}");
            let server = ServerTlsOptions { pair: fixture.pair(name), ..server };
            let result = exchange(&server, &fixture.client(), None, b"PING\r\n");
            assert_eq!(result.is_ok(), is_good, "{name} {protocols}");
        }
    }
}

#[test]
fn nodes_need_a_certificate_regardless_of_client_policy() {
    let fixture = Fixture::new();
    for client_auth in [ClientAuth::Disabled, ClientAuth::Optional, ClientAuth::Required] {
        for (name, is_accepted) in
            [(None, false), (Some("untrusted"), false), (Some("client"), true)]
        {
            let shared_config = SharedTlsConfig::default();
            let acceptor =
                Acceptor::new(&ServerTlsOptions { client_auth, ..fixture.server() }).unwrap();
            shared_config.replace(Some(TlsContexts { acceptor, connector: None }));
            let client =
                ClientTlsOptions { pair: name.map(|name| fixture.pair(name)), ..fixture.client() };
            let (one, other) = sockets();
            let client = Connector::new(&client).unwrap().connect(other, None).unwrap();
            let result = exchange_over(&[shared_config.accept_node(one).unwrap(), client], b"PING");
            assert_eq!(result.is_ok(), is_accepted, "{client_auth:?} {name:?}");
            let failures = shared_config.handshake_failures().unwrap();
            assert_eq!(failures.count, u64::from(!is_accepted));
            assert_eq!(
                failures.last.is_some_and(|text| text.contains("certificate")),
                !is_accepted
            );
        }
    }
}

#[test]
fn a_name_can_be_sent_without_being_verified() {
    let fixture = Fixture::new();
    let acceptor = Acceptor::new(&fixture.server()).unwrap();
    let connector = Connector::new(&fixture.client()).unwrap().without_name_check();
    let (one, other) = sockets();
    let client = connector.connect(other, Some("router.example")).unwrap();
    assert_eq!(exchange_over(&[acceptor.accept(one).unwrap(), client], b"PING"), Ok(()));
    let (plain, other) = sockets();
    connector.connect(other, Some("router.example")).unwrap().write(b"PING").unwrap();
    let mut hello = Vec::with_capacity(4096);
    plain.read(&mut hello).unwrap();
    assert!(String::from_utf8_lossy(&hello).contains("router.example"));
}

#[test]
fn certificate_names_are_parsed() {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    let uris = ["urn:user:one", "https://example/two"];
    let names = uris.map(|uri| SanType::URI(uri.try_into().unwrap()));
    params.subject_alt_names.extend(names);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "organization");
    // A name that a naive parser would read as `app`.
    params.distinguished_name.push(DnType::CommonName, "app\0.example");
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let read = Certificate::read(certificate.der()).unwrap();
    assert_eq!(read.common_name.unwrap(), b"app\0.example");
    assert_eq!(read.uris, uris.map(str::as_bytes));
}

#[test]
fn plaintext_is_rejected_and_single_bytes_are_accepted() {
    let fixture = Fixture::new();
    let acceptor = Acceptor::new(&fixture.server()).unwrap();
    for text in [&b"PING\r\n"[..], b"GET / HTTP/1.1\r\nHost: h\r\n\r\n", &[0; 100]] {
        let (one, other) = sockets();
        let server = acceptor.accept(one).unwrap();
        other.write(text).unwrap();
        assert!(server.read(&mut Vec::new()).is_err());
    }
    let (one, middle) = sockets();
    let (far, other) = sockets();
    let server = acceptor.accept(one).unwrap();
    let client = Connector::new(&fixture.client()).unwrap().connect(other, None).unwrap();
    assert_eq!(client.write(b"PING\r\n").unwrap(), 6);
    let mut got = Vec::new();
    while got != b"PING\r\n" {
        // The client's bytes are delivered one at a time.
        for (from, to, piece) in [(&far, &middle, 1), (&middle, &far, 4096)] {
            let mut bytes = Vec::with_capacity(4096);
            if from.read(&mut bytes).unwrap() == Read::Nothing {
                continue;
            }
            for piece in bytes.chunks(piece) {
                assert_eq!(to.write(piece).unwrap(), piece.len());
                server.read(&mut got).unwrap();
            }
        }
        client.read(&mut Vec::new()).unwrap();
    }
}

#[test]
fn blocking_socket_completes_the_handshake_before_use() {
    let fixture = Fixture::new();
    let (local, remote) = UnixStream::pair().unwrap();
    let acceptor = Acceptor::new(&fixture.server()).unwrap();
    let server = std::thread::spawn(move || {
        let server = acceptor.accept(OwnedFd::from(remote).into()).unwrap();
        let mut got = Vec::new();
        while got.is_empty() {
            server.read(&mut got).unwrap();
        }
        server.write(&got).unwrap();
    });
    let connector = Connector::new(&fixture.client()).unwrap();
    let client = connector.connect(OwnedFd::from(local).into(), Some("localhost")).unwrap();
    assert!(!client.is_handshaking());
    client.write(b"echo").unwrap();
    let mut got = Vec::new();
    assert_eq!(client.read(&mut got).unwrap(), Read::Some(4));
    server.join().unwrap();
    // The peer has sent `close_notify`.
    assert!(client.has_ended());
    assert_eq!(client.read(&mut got).unwrap(), Read::End);
    let (plain, mut peer) = UnixStream::pair().unwrap();
    peer.write_all(b"-ERR\r\n").unwrap();
    assert!(connector.connect(OwnedFd::from(plain).into(), None).is_err());
    let mut hello = [0; 3];
    peer.read_exact(&mut hello).unwrap();
    assert_eq!(hello, [22, 3, 1]);
}

#[test]
fn files_that_cannot_be_used_are_named() {
    let fixture = Fixture::new();
    let server = fixture.server();
    let error = |rules: &ServerTlsOptions| Acceptor::new(rules).unwrap_err().to_string();
    let with_key = |key: &str| Pair { key: fixture.path(key), ..server.pair.clone() };
    let of = |pair: Pair| ServerTlsOptions { pair, ..server.clone() };
    assert!(error(&of(with_key("client.key"))).ends_with("it is not the key of the certificate"));
    assert!(error(&of(with_key("none"))).ends_with("none: No such file or directory"));
    assert!(error(&of(with_key("ca.crt"))).starts_with("Failed to load private key: "));
    let empty = Authorities { file: Some(fixture.path("server.key")), directory: None };
    let rules = ServerTlsOptions { authorities: empty, ..server.clone() };
    assert!(
        error(&rules).starts_with(
            "Cannot load the CA certificates of tls-ca-cert-file or tls-ca-cert-dir: "
        )
    );
    let directory = Authorities { file: None, directory: Some(fixture.path("")) };
    assert!(Acceptor::new(&ServerTlsOptions { authorities: directory, ..server }).is_ok());
}

#[test]
fn encrypted_keys_are_read_with_their_password() {
    let fixture = Fixture::new();
    let key = fs::read_to_string(fixture.path("server.key")).unwrap();
    let (_, key) = pkcs8::SecretDocument::from_pem(&key).unwrap();
    let key = pkcs8::PrivateKeyInfo::try_from(key.as_bytes()).unwrap();
    let parameters =
        pkcs8::pkcs5::pbes2::Parameters::pbkdf2_sha256_aes256cbc(2048, b"salt", &[7; 16]);
    let sealed = key.encrypt_with_params(parameters.unwrap(), "secret").unwrap();
    let sealed = sealed.to_pem("ENCRYPTED PRIVATE KEY", pkcs8::LineEnding::LF).unwrap();
    let path = fixture.path("sealed.key");
    fs::write(&path, sealed.as_bytes()).unwrap();
    for (password, expected) in
        [("secret", ""), ("wrong", "decrypted"), ("", "no password is given")]
    {
        let pair = Pair { key: path.clone(), password: password.into(), ..fixture.pair("server") };
        let result = Acceptor::new(&ServerTlsOptions { pair, ..fixture.server() });
        let told = result.err().map(|error| error.to_string()).unwrap_or_default();
        assert!(told.contains(expected) && told.is_empty() == expected.is_empty(), "{told}");
    }
}
