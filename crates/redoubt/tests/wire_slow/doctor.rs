//! The `redoubt doctor` command: node discovery, output and exit codes. `cargo xtask interop` tests its fixes on
//! groups.

mod faults;
mod modes;

use crate::support::active_active;
use crate::support::doctor::{doctor, start};
use crate::support::server::Server;
use serde_json::Value;
use std::fs;
use transport::tls::authority::{Authority, Lifetime};

fn replica_of(primary: &Server, args: &[&str]) -> Server {
    start(&[args, &["--replicaof", "127.0.0.1", &primary.port.to_string()]].concat())
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

/// Runs commands that are separated by semicolons and must succeed. Returns the last reply.
#[track_caller]
fn run(server: &Server, lines: &str) -> String {
    let mut client = server.connect();
    let mut last = String::new();
    for line in lines.split("; ") {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>());
        last = active_active::shown(&reply);
        assert!(!reply.is_error(), "{line}: {last}");
    }
    last
}

/// Writes a key of each common type, with `prefix` before its name.
fn fill(server: &Server, prefix: &str) {
    let lines = "set @string value; set @lease v ex 80000; hset @hash a 1 b 2; rpush @list a b c; sadd @set a b; \
                 zadd @zset 0.1 a; xadd @stream 1-1 a b; json.set @json $ {\"a\":1}; pfadd @visitors a b";
    run(server, &lines.replace('@', prefix));
}

/// A JSON report.
struct Report(Value);

impl Report {
    fn of(args: &[&str]) -> Report {
        let (code, text) = doctor(&[&["--json"], args].concat());
        Report::parse(code, &text)
    }

    fn parse(code: Option<i32>, text: &str) -> Report {
        let report = Report(serde_json::from_str(text).expect(text));
        assert_eq!(code == Some(0), report.names().is_empty(), "{text}");
        report
    }

    fn list(&self, name: &str) -> impl Iterator<Item = &Value> {
        self.0[name].as_array().unwrap().iter()
    }

    /// Returns the names of the findings, sorted.
    fn names(&self) -> Vec<&str> {
        let mut names: Vec<_> =
            self.list("findings").map(|it| it["name"].as_str().unwrap()).collect();
        names.sort_unstable();
        names
    }

    /// Returns the findings whose cause starts with the address of `server`.
    fn about(&self, server: &Server) -> Vec<&Value> {
        let start = format!("{} ", address(server));
        self.list("findings")
            .filter(|it| it["cause"].as_str().unwrap().starts_with(&start))
            .collect()
    }

    /// Returns the results of comparing `replica` with its primary.
    fn results(&self, replica: &Server) -> Vec<&str> {
        let own = self
            .list("checks")
            .filter(|it| it["node"] == address(replica) && it["check"] != "status");
        own.map(|check| check["result"].as_str().unwrap()).collect()
    }
}

#[test]
fn a_tls_mismatch_is_not_reported_as_a_dead_process() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let [[ca, cert, key], [other_ca, other_cert, other_key]] = ["own", "other"].map(|name| {
        let ca = Authority::new(name).unwrap();
        let issued = ca.issue("node", &["localhost", "127.0.0.1"], Lifetime::Unlimited).unwrap();
        [("ca", ca.certificate()), ("crt", &issued.certificate), ("key", &issued.key)]
            .map(|(kind, text)| write(&format!("{name}.{kind}"), text))
    });
    let port = ports::free(1).unwrap().to_string();
    let files = ["--tls-cert-file", &cert, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let server = Server::start(&[&files[..], &["--tls-port", &port]].concat());
    let tls = format!("127.0.0.1:{port}");
    let plaintext = format!("127.0.0.1:{}", server.port);
    for (arguments, expected) in [
        (&[&*tls][..], "tls-required"),
        (&[&tls, "--password", "secret"], "tls-required"),
        (&[&plaintext, "--tls", "--cacert", &ca], "tls-not-enabled"),
        (&[&tls, "--tls", "--cacert", &ca], "tls-client-certificate"),
        (&[&tls, "--tls", "--cacert", &other_ca], "tls-handshake-failed"),
        (
            &[&tls, "--tls", "--cacert", &ca, "--cert", &other_cert, "--key", &other_key],
            "tls-client-certificate",
        ),
    ] {
        let (code, report) = doctor(&[arguments, &["--json"]].concat());
        assert_eq!((code, report.matches("\"name\"").count()), (Some(2), 1), "{report}");
        assert!(report.contains(&format!("\"name\":\"{expected}\"")), "{arguments:?}: {report}");
    }
    let (_, report) = doctor(&[&tls, "--tls", "--cacert", &ca, "--cert", &cert, "--key", &key]);
    assert!(report.starts_with(&format!("primary {tls}")), "{report}");
}
