//! All tools find the same primary, from the same addresses and with the same options.

use crate::support::doctor::start;
use crate::support::server::{Client, Server, ask, wait_until};
use std::fs;
use std::path::Path;
use std::process::Command;
use transport::tls::authority::{Authority, Lifetime};

/// Runs `redoubt` with the words of `line` in `directory`. Returns whether it has succeeded, and all of its output.
fn tool(directory: &Path, line: &str) -> (bool, String) {
    let mut command = Command::new(Server::program());
    command.args(line.split(' ')).current_dir(directory).env_remove("REDISCLI_AUTH");
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn replica_of(primary: &Server, options: &[&str]) -> Server {
    let replica =
        start(&[options, &["--replicaof", "127.0.0.1", &primary.port.to_string()]].concat());
    let link = || ask(&mut replica.connect(), "info replication");
    wait_until(|| link().contains("master_link_status:up"), link);
    replica
}

#[test]
fn every_tool_finds_the_primary_of_every_deployment() {
    let directory = tempfile::tempdir().unwrap();
    let options = ["--repl-diskless-sync-delay", "0", "--user", "managed on >pw ~* &* +@all -role"];
    let options: Vec<&str> = options.iter().flat_map(|option| option.split(' ')).collect();
    let sentinel_port = ports::free(1).unwrap().to_string();
    let primary = start(&options);
    let replica = replica_of(&primary, &options);
    let chained = replica_of(&replica, &options);
    let _monitoring = start(&["--sentinel-port", &sentinel_port, "--sentinel-requirepass", "own"]);
    let mut sentinel = Client::connect("127.0.0.1", sentinel_port.parse().unwrap());
    assert_eq!(ask(&mut sentinel, "auth own"), "OK");
    let monitor = format!("sentinel monitor g 127.0.0.1 {} 1", primary.port);
    assert_eq!(ask(&mut sentinel, &monitor), "OK");
    let target = start(&[]);
    ask(&mut primary.connect(), "set key value");
    let found = format!("127.0.0.1:{}", primary.port);
    for (number, from) in [
        format!("127.0.0.1:{}", chained.port),
        format!("redis://managed:pw@127.0.0.1:{}", replica.port),
        format!("redis://managed:pw@127.0.0.1:{sentinel_port} --sentinel-password own"),
    ]
    .iter()
    .enumerate()
    {
        for (line, expected) in [
            (format!("backup run store-{number} {from} --once"), ""),
            (format!("backup restore store-{number} {from} --dry-run"), &*found),
            (format!("migrate check {from} 127.0.0.1:{}", target.port), &found),
            (format!("drill {from} --count 0"), &found),
            (format!("plan {from}"), "maxmemory"),
        ] {
            let (is_success, output) = tool(directory.path(), &line);
            assert!(is_success && output.contains(expected), "{line}: {output}");
        }
        let (_, report) = tool(directory.path(), &format!("doctor {from}"));
        assert!(report.contains(&format!("primary {found}")), "{from}: {report}");
    }
}

#[test]
fn host_names_are_verified_on_request_and_otherwise_cause_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new("own").unwrap();
    fs::write(directory.path().join("ca.crt"), authority.certificate()).unwrap();
    let [(_old, old), (_new, new)] = ["old.example", "127.0.0.1"].map(|name| {
        let issued = authority.issue("node", &[name], Lifetime::Unlimited).unwrap();
        let [certificate, key] =
            [("crt", &issued.certificate), ("key", &issued.key)].map(|(end, text)| {
                let path = directory.path().join(format!("{name}.{end}"));
                fs::write(&path, text).unwrap();
                path.display().to_string()
            });
        let port = ports::free(1).unwrap().to_string();
        let files = ["--tls-cert-file", &certificate, "--tls-key-file", &key];
        let server =
            start(&[&files[..], &["--tls-port", &port, "--tls-auth-clients", "no"]].concat());
        (server, format!("rediss://127.0.0.1:{port}"))
    });
    for (line, expected) in [
        (format!("plan {old}"), (true, true)),
        (format!("plan {old} --verify-host"), (false, false)),
        (format!("plan {new} --verify-host"), (true, false)),
        (format!("migrate check {old} {new} --source-sni old.example"), (true, true)),
        (
            format!("migrate check {old} {new} --source-sni old.example --verify-host"),
            (true, false),
        ),
        (format!("migrate check {old} {new} --sni old.example"), (false, false)),
    ] {
        let (is_success, output) = tool(directory.path(), &format!("{line} --cacert ca.crt"));
        assert_eq!((is_success, output.contains("any host name")), expected, "{line}: {output}");
    }
}
