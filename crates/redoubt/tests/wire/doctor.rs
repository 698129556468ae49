//! `redoubt doctor` as a program: whom it finds, what it says and how it ends. `cargo xtask interop` has it mend groups.

use crate::server::Server;
use std::fs;
use std::process::Command;
use transport::tls::authority::{Authority, Term};

/// Exit code and what was said, errors behind.
fn doctor(words: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(Server::program());
    let output = command.arg("doctor").args(words).env_remove("REDISCLI_AUTH").output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(said).unwrap())
}

#[test]
fn a_group_is_found_through_any_of_its_servers_and_a_mistake_is_told() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port]);
    primary.wait_for_info("connected_slaves", 1);
    let [first, second] = [&primary, &replica].map(|server| format!("127.0.0.1:{}", server.port));
    let healthy = format!("primary {first}, replica {second}\nnothing is wrong\n");
    assert_eq!(doctor(&[&first]), (Some(0), healthy.clone()));
    assert_eq!(doctor(&[&format!("redis://{second}")]), (Some(0), healthy));
    replica.connect().set("replica-read-only", "no");
    let (code, told) = doctor(&[&first]);
    assert_eq!(code, Some(1), "{told}");
    let command = format!("-p {} CONFIG SET replica-read-only yes\n", replica.port);
    assert!(told.contains(&command) && told.ends_with("\n1 finding\n"), "{told}");
}

#[test]
fn nobody_there_and_a_closed_door_are_told_apart() {
    let closed = Server::start(&["--requirepass", "secret"]);
    let address = format!("127.0.0.1:{}", closed.port);
    let (code, told) = doctor(&[&address]);
    assert!(code == Some(2) && told.contains("does not let us in"), "{told}");
    let (code, told) = doctor(&["--password", "secret", &address]);
    assert!(code == Some(0) && !told.contains("secret"), "{told}");
    drop(closed);
    let (code, told) = doctor(&["--json", &address]);
    assert!(code == Some(2) && told.contains("\"silent\":[\"127.0.0.1:"), "{told}");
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
        let issued = ca.issue("node", &["localhost", "127.0.0.1"], Term::Open).unwrap();
        [("ca", ca.certificate()), ("crt", &issued.certificate), ("key", &issued.key)]
            .map(|(kind, text)| write(&format!("{name}.{kind}"), text))
    });
    let port = ports::free(1).unwrap().to_string();
    let files = ["--tls-cert-file", &cert, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let server = Server::start(&[&files[..], &["--tls-port", &port]].concat());
    let (tls, plaintext) = (format!("127.0.0.1:{port}"), format!("127.0.0.1:{}", server.port));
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
