//! TLS connections: client authentication, and handshakes that must not delay other clients.

use crate::support::server::{Client, Server, wait_until};
use crate::support::tls::{Certificates, Encrypted, socket, stream};
use resp::value::Value;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use transport::tls::authority::Lifetime;
use transport::tls::{Authorities, ClientTlsOptions, Connector};

/// The only commands that an unauthenticated client may run.
const ALLOWED_BEFORE_AUTH: [&str; 4] = ["auth", "hello", "quit", "reset"];

/// Checks that every command in `rows`, the reply of `COMMAND`, and in `others` is rejected.
fn check_requires_auth<S: Read + Write>(mut client: Client<S>, rows: &[Value], others: &[&str]) {
    let refused = |args: &[&str], reply: &Value| {
        // EXEC prefixes the reason with its EXECABORT error.
        let Value::Error(text) = reply else { panic!("{args:?}: {reply:?}") };
        let text = String::from_utf8_lossy(text);
        assert!(text.ends_with("NOAUTH Authentication required."), "{args:?}: {text}");
    };
    for row in rows {
        let Value::Array(row) = row else { panic!("{row:?}") };
        let (Value::Bulk(name), Value::Integer(arity)) = (&row[0], &row[1]) else { panic!() };
        let name = std::str::from_utf8(name).unwrap();
        let mut args: Vec<&str> = name.split('|').collect();
        args.resize(args.len().max(usize::try_from(arity.abs()).unwrap()), "1");
        // A container command without a subcommand fails with an arity error first.
        let is_container = matches!(&row[9], Value::Array(subcommands) if !subcommands.is_empty());
        if !ALLOWED_BEFORE_AUTH.contains(&name) && !is_container {
            refused(&args, &client.call(&args));
        }
    }
    for line in others {
        let args: Vec<&str> = line.split(' ').collect();
        refused(&args, &client.call(&args));
    }
}

#[test]
fn unauthenticated_commands_are_rejected_on_every_port() {
    let certificates = Certificates::new();
    let sentinel = ports::free(1).unwrap();
    let sentinel_text = sentinel.to_string();
    let passwords = ["--requirepass", "word", "--sentinel-requirepass", "word"];
    let ports = ["--unixsocket", "door", "--sentinel-port", &sentinel_text];
    let (server, port) = certificates.server(&[passwords, ports].concat());
    let mut known = server.connect();
    assert_eq!(known.call(&["auth", "word"]), Value::Simple("OK".into()));
    let Value::Array(mut rows) = known.call(&["command"]) else { panic!("rows") };
    for at in 0..rows.len() {
        let Value::Array(row) = &rows[at] else { panic!("{:?}", rows[at]) };
        let Value::Array(subcommands) = &row[9] else { panic!("{row:?}") };
        let subcommands = subcommands.clone();
        rows.extend(subcommands);
    }
    assert!(rows.len() > 300, "{}", rows.len());
    check_requires_auth(server.connect(), &rows, &[]);
    check_requires_auth(certificates.connect(port), &rows, &[]);
    let door = UnixStream::connect(server.dir.path().join("door")).unwrap();
    check_requires_auth(Client::new(door), &rows, &[]);
    let of_sentinel = [
        "ping",
        "info",
        "role",
        "shutdown",
        "sentinel masters",
        "sentinel failover m",
        "sentinel monitor m 127.0.0.1 1 1",
        "subscribe +switch-master",
        "publish __sentinel__:hello x",
        "acl list",
        "client list",
    ];
    check_requires_auth(Client::new(stream(sentinel)), &[], &of_sentinel);
}

#[test]
fn a_thousand_stalled_handshakes_do_not_delay_other_clients() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let certificates = Certificates::new();
    let (_server, port) = certificates.server(&[]);
    let mut client = certificates.connect(port);
    let mut half_open = Vec::new();
    for number in 0..1000 {
        let mut stream = stream(port);
        if number % 2 == 0 {
            stream.write_all(&[22, 3, 1, 1]).unwrap();
        }
        half_open.push(stream);
        assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
    }
    assert_eq!(certificates.connect(port).call(&["ping"]), Value::Simple("PONG".into()));
}

/// Returns one field of INFO, or an empty string.
fn info_field(server: &Server, name: &str) -> String {
    let Value::Bulk(text) = server.connect().call(&["info", "everything"]) else { panic!("INFO") };
    let text = String::from_utf8(text).unwrap();
    text.lines().find_map(|line| line.strip_prefix(&format!("{name}:"))).unwrap_or_default().into()
}

#[test]
fn bytes_after_close_notify_do_not_stop_the_server() {
    let certificates = Certificates::new();
    let (_server, port) = certificates.server(&[]);
    for junk_bytes in [0, 8000, 100_000] {
        let mut raw = stream(port);
        let socket = OwnedFd::from(raw.try_clone().unwrap()).into();
        let mut client =
            Client::new(Encrypted(certificates.connector().connect(socket, None).unwrap()));
        assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
        // Corking puts the request, close_notify and the junk into one read of the server.
        rustix::net::sockopt::set_tcp_cork(&raw, true).unwrap();
        client.send(b"ping\r\n");
        drop(client);
        let _ = raw.write_all(&vec![b'x'; junk_bytes]);
        let _ = rustix::net::sockopt::set_tcp_cork(&raw, false);
        // The server closes the connection although the client leaves it open.
        let closed = raw.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
        assert!(matches!(closed, Ok(_) | Err(io::ErrorKind::ConnectionReset)), "{closed:?}");
        assert_eq!(certificates.connect(port).call(&["ping"]), Value::Simple("PONG".into()));
    }
}

#[test]
fn the_cluster_bus_always_requires_a_certificate() {
    let certificates = Certificates::new();
    let authorities =
        Some(Authorities { file: Some(certificates.path("ca.crt")), directory: None });
    let anonymous =
        Connector::new(&ClientTlsOptions { authorities, ..ClientTlsOptions::default() }).unwrap();
    for policy in ["no", "optional"] {
        let bus = ports::free(1).unwrap();
        let cluster = ["--cluster-enabled", "yes", "--cluster-port", &bus.to_string()];
        let tls = ["--tls-cluster", "yes", "--tls-auth-clients", policy];
        let (server, port) = certificates.server(&[cluster, tls].concat());
        let mut client = Client::new(Encrypted(anonymous.connect(socket(port), None).unwrap()));
        assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
        let read = anonymous.connect(socket(bus), None).unwrap().read(&mut Vec::new());
        assert!(read.unwrap_err().to_string().contains("CertificateRequired"));
        server.wait_for_info("tls_handshake_failures", 1);
    }
}

#[test]
fn a_replica_reports_why_its_handshake_fails() {
    let certificates = Certificates::new();
    let (_primary, port) = certificates.server(&[]);
    let foreign = Certificates::new();
    certificates
        .put("expired", &certificates.authority.issue("expired", &[], Lifetime::Expired).unwrap());
    let expired = certificates.text("expired.crt");
    let key = certificates.text("expired.key");
    let (_expired_primary, expired_port) =
        certificates.server(&["--tls-cert-file", &expired, "--tls-key-file", &key]);
    let as_client = ["--tls-client-cert-file", &expired, "--tls-client-key-file", &key];
    for (certificates, options, port, cause) in [
        (&foreign, &[][..], port, "certificate verify failed: unable to get local issuer"),
        (&certificates, &[], expired_port, "certificate verify failed: certificate has expired"),
        (&certificates, &as_client, port, "the peer rejected the certificate"),
    ] {
        let common = ["--tls-replication", "yes"];
        let (replica, _) = certificates.server(&[&common, options].concat());
        replica.connect().call(&["replicaof", "127.0.0.1", &port.to_string()]);
        replica.wait_for_log(cause);
        let is_reported = || {
            let fields = ["master_link_last_error", "tls_handshake_last_error"];
            fields.iter().all(|name| info_field(&replica, name).contains(cause))
        };
        wait_until(is_reported, || replica.status(&["info"]));
    }
}

#[test]
fn the_cli_verifies_the_sni_name_only_on_request() {
    let certificates = Certificates::new();
    let (_server, port) = certificates.server(&["--tls-auth-clients", "no"]);
    for (options, expected) in [
        ("--sni router.example", "PONG"),
        ("--sni localhost --verify-sni", "PONG"),
        ("--sni router.example --verify-sni", "not valid for name"),
        ("--verify-sni", "requires --sni"),
    ] {
        let output = std::process::Command::new(Server::program())
            .args([
                "cli",
                "--tls",
                "-p",
                &port.to_string(),
                "--cacert",
                &certificates.text("ca.crt"),
            ])
            .args(options.split(' '))
            .arg("ping")
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains(expected), "{options}: {text}");
    }
}

#[test]
fn regions_exchange_writes_over_tls() {
    let certificates = Certificates::new();
    let start = |name| certificates.server(&["--tls-replication", "yes", "--region-name", name]);
    let (paris, paris_port) = start("paris");
    let (tokyo, tokyo_port) = start("tokyo");
    paris.connect().set("region-peers", &format!("tokyo=127.0.0.1:{tokyo_port}"));
    tokyo.connect().set("region-peers", &format!("paris=127.0.0.1:{paris_port}"));
    let value = "v".repeat(1 << 20);
    for (source, target, key) in [(&paris, &tokyo, "east"), (&tokyo, &paris, "west")] {
        let mut client = source.connect();
        client.call(&["set", key, &value]);
        assert_eq!(client.call(&["region", "wait", "1", "0"]), Value::Integer(1));
        assert!(target.connect().call(&["get", key]) == Value::Bulk(value.clone().into()));
        assert!(target.info("region_received_bytes") < 100_000, "frames are compressed");
    }
}

#[test]
fn the_https_console_sends_no_password_without_tls() {
    let certificates = Certificates::new();
    let primary = Server::start(&[]);
    let [port, console] = [(); 2].map(|()| ports::free(1).unwrap());
    let options = format!(
        "server --bind 127.0.0.1 --port 0 --tls-port {port} --metrics-port {console} --requirepass secret \
         --tls-cert-file server.crt --tls-key-file server.key --tls-ca-cert-file ca.crt --replicaof 127.0.0.1 {}",
        primary.port
    );
    let mut command = std::process::Command::new(Server::program());
    command.args(options.split(' ')).current_dir(&certificates.dir);
    let _server = crate::support::server::Process(
        command.stdout(std::process::Stdio::null()).spawn().unwrap(),
    );
    primary.wait_for_info("connected_slaves", 1);
    let mut browser = certificates.connect(console);
    browser.send(b"GET /state HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic ZGVmYXVsdDpzZWNyZXQ=\r\n\r\n");
    let mut response = vec![0; 1 << 20];
    assert!(
        browser.stream.read(&mut response).unwrap() > 0 && response.starts_with(b"HTTP/1.1 200")
    );
    assert!(
        !crate::support::server::ask(&mut primary.connect(), "info commandstats")
            .contains("cmdstat_auth")
    );
}
