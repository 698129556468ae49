//! Both ends of encrypted connections, with certificates made here: who is believed, and that bytes arrive.

mod chains;
mod cipher_lists;
mod closing;
mod formats;
mod openssl;
mod read_loop;

use super::authority::{Authority, Issued, Term};
use super::*;
use crate::{Read, Socket};
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use tempfile::TempDir;

/// Certificates in a folder: those of two authorities, `ca` and `other`, and what `ca` has signed.
struct Folder {
    dir: TempDir,
    ca: Authority,
}

impl Folder {
    fn new() -> Folder {
        let dir = tempfile::tempdir().unwrap();
        let ca = Authority::new("ca").unwrap();
        let other = Authority::new("other").unwrap();
        let folder = Folder { dir, ca };
        fs::write(folder.path("ca.crt"), folder.ca.certificate()).unwrap();
        fs::write(folder.path("other.crt"), other.certificate()).unwrap();
        folder.put("server", &folder.ca.issue("server", &["localhost"], Term::Open).unwrap());
        folder.put("client", &folder.ca.issue("client", &[], Term::Open).unwrap());
        folder.put("old", &folder.ca.issue("old", &["localhost"], Term::Over).unwrap());
        // What a careless reader takes for another name.
        let cut = folder.ca.issue("cut", &["localhost\0.example"], Term::Open).unwrap();
        folder.put("cut", &cut);
        folder.put("stranger", &other.issue("stranger", &["localhost"], Term::Open).unwrap());
        folder
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn put(&self, name: &str, issued: &Issued) {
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

    fn server(&self) -> ServerRules {
        let (pair, authorities) = (self.pair("server"), self.authorities("ca"));
        ServerRules { pair, authorities, ..ServerRules::default() }
    }

    fn client(&self) -> ClientRules {
        let pair = Some(self.pair("client"));
        ClientRules { pair, authorities: Some(self.authorities("ca")), ..ClientRules::default() }
    }
}

/// Two ends that are connected and never wait.
fn sockets() -> (Socket, Socket) {
    let (one, other) = UnixStream::pair().unwrap();
    for end in [&one, &other] {
        end.set_nonblocking(true).unwrap();
        set_socket_send_buffer_size(end, 4096).unwrap();
        set_socket_recv_buffer_size(end, 4096).unwrap();
    }
    (OwnedFd::from(one).into(), OwnedFd::from(other).into())
}

/// Lets the two speak until both have got as much as the other was given to send. The errors of both ends otherwise.
fn exchange(
    server: &ServerRules,
    client: &ClientRules,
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
    let (mut sent, mut got) = ([0; 2], [Vec::new(), Vec::new()]);
    let mut errors = [None, None];
    // Each turn moves something, or the other end has failed.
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
    assert!(!ends[0].is_greeting() && !ends[1].is_greeting());
    Ok(())
}

#[test]
fn what_is_sent_arrives_whole_through_small_buffers() {
    let folder = Folder::new();
    let bytes: Vec<u8> = (0..300_000_u32).map(|number| (number % 251) as u8).collect();
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        let speech = Speech { protocols: protocols.into(), ..Speech::default() };
        let server = ServerRules { speech, ..folder.server() };
        assert_eq!(exchange(&server, &folder.client(), None, &bytes), Ok(()), "{protocols}");
    }
}

#[test]
fn who_is_not_trusted_is_refused() {
    let folder = Folder::new();
    let (server, client) = (folder.server(), folder.client());
    let of_server = |name: &str| ServerRules { pair: folder.pair(name), ..server.clone() };
    let of_client = |name: &str| ClientRules { pair: Some(folder.pair(name)), ..client.clone() };
    let nobody = ClientRules { pair: None, ..client.clone() };
    let open = |strangers| ServerRules { strangers, ..server.clone() };
    let alone = ServerRules { authorities: folder.authorities("stranger"), ..server.clone() };
    let speech = |protocols: &str| Speech { protocols: protocols.into(), ..Speech::default() };
    let new_only = ServerRules { speech: speech("TLSv1.3"), ..server.clone() };
    let old_only = ClientRules { speech: speech("TLSv1.2"), ..client.clone() };
    let credulous = ClientRules { authorities: None, ..client.clone() };
    for (server, client, name, reason) in [
        (server.clone(), client.clone(), None, ""),
        (server.clone(), client.clone(), Some("localhost"), ""),
        (server.clone(), client.clone(), Some("elsewhere"), "not valid for name"),
        (of_server("cut"), client.clone(), Some("localhost"), "not valid for name"),
        (of_server("stranger"), client.clone(), None, "unable to get local issuer"),
        (of_server("stranger"), credulous, None, ""),
        (of_server("old"), client.clone(), None, "expired"),
        (server.clone(), of_client("stranger"), None, "unable to get local issuer"),
        (server.clone(), of_client("old"), None, "expired"),
        (server.clone(), nobody.clone(), None, "no certificates"),
        (open(Strangers::Welcome), nobody.clone(), None, ""),
        (open(Strangers::Welcome), of_client("stranger"), None, "unable to get local issuer"),
        (open(Strangers::Unasked), nobody, None, ""),
        // Its certificate is itself what is trusted.
        (alone, of_client("stranger"), None, ""),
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

/// What `openssl x509 -req` makes of it without extensions: the same of version 1, signed anew.
fn of_version_1(issued: &Issued, authority: &Authority) -> Issued {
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
    Issued { certificate, key: issued.key.clone() }
}

#[test]
fn certificates_of_version_1_speak_for_their_owner() {
    let folder = Folder::new();
    let issue = |term| folder.ca.issue("v1", &["localhost"], term).unwrap();
    folder.put("v1", &of_version_1(&issue(Term::Open), &folder.ca));
    folder.put("v1-old", &of_version_1(&issue(Term::Over), &folder.ca));
    // Signed by another in the name of the authority.
    let impostor = Authority::new("ca").unwrap();
    folder.put("v1-forged", &of_version_1(&issue(Term::Open), &impostor));
    let stolen = Pair { key: folder.path("client.key"), ..folder.pair("v1") };
    assert!(Acceptor::new(&ServerRules { pair: stolen, ..folder.server() }).is_err());
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        for (name, is_good) in [("v1", true), ("v1-old", false), ("v1-forged", false)] {
            let speech = Speech { protocols: protocols.into(), ..Speech::default() };
            let server = ServerRules { speech, ..folder.server() };
            let client = ClientRules { pair: Some(folder.pair(name)), ..folder.client() };
            let result = exchange(&server, &client, None, b"PING\r\n");
            assert_eq!(result.is_ok(), is_good, "{name} {protocols}");
            let server = ServerRules { pair: folder.pair(name), ..server };
            let result = exchange(&server, &folder.client(), None, b"PING\r\n");
            assert_eq!(result.is_ok(), is_good, "{name} {protocols}");
        }
    }
}

#[test]
fn nodes_need_a_certificate_whatever_clients_need() {
    let folder = Folder::new();
    for strangers in [Strangers::Unasked, Strangers::Welcome, Strangers::Refused] {
        for (name, is_accepted) in
            [(None, false), (Some("stranger"), false), (Some("client"), true)]
        {
            let keeper = Keeper::default();
            let acceptor = Acceptor::new(&ServerRules { strangers, ..folder.server() }).unwrap();
            keeper.replace(Some(Sides { acceptor, connector: None }));
            let client =
                ClientRules { pair: name.map(|name| folder.pair(name)), ..folder.client() };
            let (one, other) = sockets();
            let client = Connector::new(&client).unwrap().connect(other, None).unwrap();
            let result = exchange_over(&[keeper.accept_node(one).unwrap(), client], b"PING");
            assert_eq!(result.is_ok(), is_accepted, "{strangers:?} {name:?}");
            let failures = keeper.handshake_failures().unwrap();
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
    let folder = Folder::new();
    let acceptor = Acceptor::new(&folder.server()).unwrap();
    let connector = Connector::new(&folder.client()).unwrap().without_name_check();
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
fn a_certificate_tells_whom_it_names() {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    let uris = ["urn:user:one", "https://example/two"];
    let names = uris.map(|uri| SanType::URI(uri.try_into().unwrap()));
    params.subject_alt_names.extend(names);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "organization");
    // What a careless reader takes for `app`.
    params.distinguished_name.push(DnType::CommonName, "app\0.example");
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let read = Certificate::read(certificate.der()).unwrap();
    assert_eq!(read.common_name.unwrap(), b"app\0.example");
    assert_eq!(read.uris, uris.map(str::as_bytes));
}

#[test]
fn plain_bytes_and_bytes_one_by_one() {
    let folder = Folder::new();
    let acceptor = Acceptor::new(&folder.server()).unwrap();
    for text in [&b"PING\r\n"[..], b"GET / HTTP/1.1\r\nHost: h\r\n\r\n", &[0; 100]] {
        let (one, other) = sockets();
        let server = acceptor.accept(one).unwrap();
        other.write(text).unwrap();
        assert!(server.read(&mut Vec::new()).is_err());
    }
    let (one, middle) = sockets();
    let (far, other) = sockets();
    let server = acceptor.accept(one).unwrap();
    let client = Connector::new(&folder.client()).unwrap().connect(other, None).unwrap();
    assert_eq!(client.write(b"PING\r\n").unwrap(), 6);
    let mut got = Vec::new();
    while got != b"PING\r\n" {
        // Everything from the client comes byte by byte.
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
fn one_that_waits_is_greeted_before_it_is_used() {
    let folder = Folder::new();
    let (ours, theirs) = UnixStream::pair().unwrap();
    let acceptor = Acceptor::new(&folder.server()).unwrap();
    let server = std::thread::spawn(move || {
        let server = acceptor.accept(OwnedFd::from(theirs).into()).unwrap();
        let mut got = Vec::new();
        while got.is_empty() {
            server.read(&mut got).unwrap();
        }
        server.write(&got).unwrap();
    });
    let connector = Connector::new(&folder.client()).unwrap();
    let client = connector.connect(OwnedFd::from(ours).into(), Some("localhost")).unwrap();
    assert!(!client.is_greeting());
    client.write(b"echo").unwrap();
    let mut got = Vec::new();
    assert_eq!(client.read(&mut got).unwrap(), Read::Some(4));
    server.join().unwrap();
    // The other end has said that nothing follows.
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
    let folder = Folder::new();
    let server = folder.server();
    let error = |rules: &ServerRules| Acceptor::new(rules).unwrap_err().to_string();
    let with_key = |key: &str| Pair { key: folder.path(key), ..server.pair.clone() };
    let of = |pair: Pair| ServerRules { pair, ..server.clone() };
    assert!(error(&of(with_key("client.key"))).ends_with("it is not the key of the certificate"));
    assert!(error(&of(with_key("none"))).ends_with("none: No such file or directory"));
    assert!(error(&of(with_key("ca.crt"))).starts_with("Failed to load private key: "));
    let empty = Authorities { file: Some(folder.path("server.key")), directory: None };
    let rules = ServerRules { authorities: empty, ..server.clone() };
    assert!(error(&rules).starts_with("Failed to configure CA certificate(s) file/directory: "));
    let directory = Authorities { file: None, directory: Some(folder.path("")) };
    assert!(Acceptor::new(&ServerRules { authorities: directory, ..server }).is_ok());
}

#[test]
fn encrypted_keys_are_read_with_their_password() {
    let folder = Folder::new();
    let key = fs::read_to_string(folder.path("server.key")).unwrap();
    let (_, key) = pkcs8::SecretDocument::from_pem(&key).unwrap();
    let key = pkcs8::PrivateKeyInfo::try_from(key.as_bytes()).unwrap();
    let parameters =
        pkcs8::pkcs5::pbes2::Parameters::pbkdf2_sha256_aes256cbc(2048, b"salt", &[7; 16]);
    let sealed = key.encrypt_with_params(parameters.unwrap(), "secret").unwrap();
    let sealed = sealed.to_pem("ENCRYPTED PRIVATE KEY", pkcs8::LineEnding::LF).unwrap();
    let path = folder.path("sealed.key");
    fs::write(&path, sealed.as_bytes()).unwrap();
    for (password, expected) in
        [("secret", ""), ("wrong", "decrypted"), ("", "no password is given")]
    {
        let pair = Pair { key: path.clone(), password: password.into(), ..folder.pair("server") };
        let result = Acceptor::new(&ServerRules { pair, ..folder.server() });
        let told = result.err().map(|error| error.to_string()).unwrap_or_default();
        assert!(told.contains(expected) && told.is_empty() == expected.is_empty(), "{told}");
    }
}
