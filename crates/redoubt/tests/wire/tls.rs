//! The basic cases of TLS.

use crate::support::server::{Server, wait_until};
use crate::support::tls::{Certificates, socket, stream};
use resp::value::Value;
use std::io::{Read, Write};
use transport::tls::{Authorities, ClientTlsOptions, Connector};

#[test]
fn a_client_with_a_certificate_is_served() {
    let certificates = Certificates::new();
    let (server, port) = certificates.server(&[]);
    let mut client = certificates.connect(port);
    assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
    // Large values and pipelined requests arrive intact.
    let value = "v".repeat(3 << 20);
    client.send(
        &[crate::support::server::request(&["set", "k", &value]), b"get k\r\n".repeat(5)].concat(),
    );
    assert_eq!(client.reply(), Value::Simple("OK".into()));
    for _ in 0..5 {
        assert!(client.reply() == Value::Bulk(value.clone().into()));
    }
    client.send(&b"strlen k\r\n".repeat(20_000));
    for _ in 0..20_000 {
        assert_eq!(client.reply(), Value::Integer(3 << 20));
    }
    assert_eq!(server.connect().call(&["strlen", "k"]), Value::Integer(3 << 20));
    client.send(b"quit\r\n");
    assert_eq!(client.reply(), Value::Simple("OK".into()));
    assert_eq!(client.try_reply().unwrap(), None);
}

#[test]
fn a_client_is_the_user_that_its_certificate_names() {
    let certificates = Certificates::new();
    let (server, port) = certificates.server(&["--tls-auth-clients-user", "CN"]);
    let mut control = server.connect();
    let ok = Value::Simple("OK".into());
    assert_eq!(control.call(&["acl", "setuser", "default", "off"]), ok);
    let stranger = Value::Error("NOAUTH Authentication required.".into());
    assert_eq!(certificates.connect(port).call(&["get", "k"]), stranger);
    assert_eq!(
        control.call(&["acl", "setuser", "client", "on", ">pw", "~k", "+get", "+acl|whoami"]),
        ok
    );
    let mut client = certificates.connect(port);
    assert_eq!(client.call(&["acl", "whoami"]), Value::Bulk("client".into()));
    assert_eq!(client.call(&["get", "k"]), Value::Null);
    let Value::Error(refused) = client.call(&["get", "other"]) else {
        panic!("the command was allowed")
    };
    assert!(refused.starts_with(b"NOPERM "));
}

#[test]
fn invalid_handshakes_are_rejected() {
    let certificates = Certificates::new();
    let (server, port) = certificates.server(&[]);
    // A TLS 1.1 ClientHello: version, random, no session, one cipher, no compression.
    let body = [&[3, 2][..], &[7; 32], &[0, 0, 2, 0xc0, 0x14, 1, 0]].concat();
    let length = u8::try_from(body.len()).unwrap();
    let old = [&[22, 3, 1, 0, length + 4, 1, 0, 0, length][..], &body].concat();
    let plain = [&b"*1\r\n$4\r\nPING\r\n"[..], b"PING\r\n", b"GET / HTTP/1.1\r\nHost: h\r\n\r\n"];
    for (sent, expected) in
        plain.map(|sent| (sent, None)).into_iter().chain([(&old[..], Some(&21))])
    {
        let mut stream = stream(port);
        stream.write_all(sent).unwrap();
        let mut received = Vec::new();
        // The connection may be reset, because the server has not read all of the input.
        let _ = stream.read_to_end(&mut received);
        assert_eq!(received.first(), expected, "only TLS clients receive an alert: {received:?}");
        assert_eq!(received.len(), if expected.is_some() { 7 } else { 0 }, "{received:?}");
    }
    // A client without a certificate gets the error on its first read.
    let authorities =
        Some(Authorities { file: Some(certificates.path("ca.crt")), directory: None });
    let anonymous =
        Connector::new(&ClientTlsOptions { authorities, ..ClientTlsOptions::default() }).unwrap();
    let anonymous = anonymous.connect(socket(port), None).and_then(|socket| {
        socket.write(b"PING\r\n")?;
        socket.read(&mut Vec::new())
    });
    assert!(anonymous.unwrap_err().to_string().contains("CertificateRequired"));
    // A TLS handshake on the plaintext port fails.
    assert!(certificates.connector().connect(socket(server.port), None).is_err());
    assert_eq!(server.connect().call(&["ping"]), Value::Simple("PONG".into()));
}

#[test]
fn certificates_are_rotated_without_disconnecting_clients() {
    let certificates = Certificates::new();
    let (server, port) = certificates.server(&["--tls-auto-reload-interval", "1"]);
    let serial = || {
        let Value::Bulk(text) = server.connect().call(&["info", "tls"]) else { panic!("INFO") };
        let text = String::from_utf8(text).unwrap();
        let line = text.lines().find(|line| line.starts_with("tls_server_cert_serial:"));
        line.unwrap().to_owned()
    };
    let mut before = certificates.connect(port);
    let mut old = serial();
    certificates.renew("server");
    wait_until(|| serial() != old, || "the old certificate stays".to_owned());
    assert_eq!(certificates.connect(port).call(&["ping"]), Value::Simple("PONG".into()));
    // The key of another certificate is rejected, and the configuration is unchanged.
    old = serial();
    let mut control = server.connect();
    let refused =
        control.call(&["config", "set", "tls-key-file", &certificates.text("client.key")]);
    let text = "ERR CONFIG SET failed (possibly related to argument 'tls-key-file') - Unable to update TLS \
                configuration. Check server logs.";
    assert_eq!(refused, Value::Error(text.into()));
    assert_eq!(serial(), old);
    // Setting both together switches to the other certificate.
    let certificate = certificates.text("client.crt");
    let key = certificates.text("client.key");
    let args = ["config", "set", "tls-cert-file", &certificate, "tls-key-file", &key];
    assert_eq!(control.call(&args), Value::Simple("OK".into()));
    assert_ne!(serial(), old);
    assert_eq!(before.call(&["ping"]), Value::Simple("PONG".into()));
}

#[test]
fn nodes_replicate_and_change_roles_over_tls() {
    let certificates = Certificates::new();
    let options = ["--tls-replication", "yes", "--repl-diskless-sync-delay", "0"];
    let (primary, port) = certificates.server(&options);
    let mut client = certificates.connect(port);
    client.call(&["set", "before", &"v".repeat(1 << 20)]);
    let (replica, replica_port) = certificates.server(&options);
    replica.connect().call(&["replicaof", "127.0.0.1", &port.to_string()]);
    let holds = |server: &Server, key: &str| server.connect().call(&["exists", key]);
    wait_until(|| holds(&replica, "before") == Value::Integer(1), || "no full sync".to_owned());
    client.call(&["set", "after", "v"]);
    assert_eq!(client.call(&["wait", "1", "0"]), Value::Integer(1));
    let ok = Value::Simple("OK".into());
    assert_eq!(client.call(&["failover"]), ok);
    let try_write = |server: &Server| server.connect().call(&["set", "k", "v"]);
    wait_until(|| try_write(&replica) == ok, || "the replica is not promoted".to_owned());
    let mut client = certificates.connect(replica_port);
    client.call(&["set", "last", "v"]);
    wait_until(
        || holds(&primary, "last") == Value::Integer(1),
        || "the old primary does not replicate".to_owned(),
    );
}
