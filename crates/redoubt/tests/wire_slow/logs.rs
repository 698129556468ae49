//! Structured logs, and the slow log as log lines.

use crate::support::server::{Client, Process, Server, TIMEOUT, ask, request, wait_until};
use serde_json::Value;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Command, Stdio};

/// Parses `log`, and checks that each line has the fields of Valkey.
fn parsed(log: &str) -> Vec<Value> {
    let parse = |line: &str| {
        let object: Value =
            serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"));
        let names = ["pid", "role", "timestamp", "level", "message"];
        assert!(names.iter().all(|name| !object[name].is_null()), "{line}");
        object
    };
    log.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(parse).collect()
}

/// Starts a server with a JSON log on `output`, and connects to it.
fn start(
    directory: &tempfile::TempDir,
    output: [Stdio; 2],
    options: &[&str],
) -> (Process, Client<TcpStream>) {
    let port = ports::free(1).unwrap();
    let [stdout, stderr] = output;
    let mut command = Command::new(Server::program());
    command.args([
        "server",
        "--log-format",
        "json",
        "--bind",
        "127.0.0.1",
        "--port",
        &port.to_string(),
    ]);
    command.args(options).current_dir(directory.path()).stdout(stdout).stderr(stderr);
    let process = Process(command.spawn().unwrap());
    wait_until(
        || TcpStream::connect(("127.0.0.1", port)).is_ok(),
        || "the server does not listen".into(),
    );
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    (process, Client::new(stream))
}

#[test]
fn both_output_streams_are_json_through_a_failover_a_panic_and_a_fatal_error() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("output");
    let output =
        || [(); 2].map(|()| File::options().append(true).create(true).open(&path).unwrap().into());
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let sentinel = ports::free(1).unwrap().to_string();
    let options = [
        "--enable-debug-command",
        "yes",
        "--replicaof",
        "127.0.0.1",
        &port,
        "--sentinel-port",
        &sentinel,
    ];
    let (process, mut client) = start(&directory, output(), &options);
    wait_until(
        || ask(&mut client, "info replication").contains("link_status:up"),
        || "no link".into(),
    );
    assert_eq!(ask(&mut primary.connect(), "failover"), "OK");
    wait_until(|| ask(&mut client, "set other v") == "OK", || "no failover".into());
    ask(&mut client, "debug panic-on-change key");
    assert!(ask(&mut client, "set key v").starts_with("ERR internal error"));
    drop(process);
    let [stdout, stderr] = output();
    let mut failing = Command::new(Server::program());
    failing
        .args(["server", "--log-format", "json", "--encryption-key-file", "missing"])
        .current_dir(directory.path());
    assert_eq!(
        failing.stdout::<Stdio>(stdout).stderr::<Stdio>(stderr).status().unwrap().code(),
        Some(1)
    );
    let lines = parsed(&fs::read_to_string(&path).unwrap());
    for (field, text) in [
        ("role", "replica"),
        ("message", "panicked"),
        ("message", "Cannot read the encryption key"),
    ] {
        assert!(lines.iter().any(|line| line[field].as_str().unwrap().contains(text)), "{text}");
    }
}

#[test]
fn slow_commands_are_logged_without_values_unless_requested() {
    let server =
        Server::start(&["--logfile", "log", "--log-format", "json", "--log-slow-commands", "yes"]);
    let mut client = server.connect();
    ask(&mut client, "client setname shop");
    client.set("slowlog-log-slower-than", "0");
    client.send(b"*3\r\n$3\r\nSET\r\n$5\r\n\xc3\xa9\xff\n\"\r\n$6\r\nsecret\r\n");
    client.expect(b"+OK\r\n");
    client.set("log-slow-command-arguments", "yes");
    ask(&mut client, "append key shown");
    ask(&mut client, "auth nobody secret");
    client.set("hide-user-data-from-log", "yes");
    ask(&mut client, "getset secret secret");
    let log = || fs::read_to_string(server.dir.path().join("log")).unwrap();
    let line = |command: &str| parsed(&log()).into_iter().find(|line| line["command"] == command);
    wait_until(|| line("getset").is_some(), log);
    let set = line("set").unwrap();
    assert_eq!(set["keys"], "é\\xff\\n\"");
    assert!(
        set["duration_us"].is_u64() && set["user"] == "default" && set["client_name"] == "shop",
        "{set}"
    );
    assert_eq!(line("append").unwrap()["arguments"], "key shown");
    assert!(!log().contains("secret"), "{}", log());
}

#[test]
fn a_stopped_log_reader_blocks_no_client_and_dropped_lines_are_counted() {
    const COMMANDS: u64 = 10_000;
    let directory = tempfile::tempdir().unwrap();
    let (mut process, mut client) =
        start(&directory, [Stdio::piped(), Stdio::null()], &["--log-slow-commands", "yes"]);
    let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.contains("Ready to accept")).unwrap();
    client.set("slowlog-log-slower-than", "0");
    for _ in 0..COMMANDS / 100 {
        client.send(&request(&["incr", "count"]).repeat(100));
        (0..100).for_each(|_| drop(client.reply()));
    }
    client.set("slowlog-log-slower-than", "-1");
    let info = ask(&mut client, "info stats");
    let dropped = info.lines().find_map(|line| line.strip_prefix("slowlog_lines_dropped:"));
    let dropped: u64 = dropped.unwrap().parse().unwrap();
    // The first CONFIG SET is logged, too. IDs continue over dropped entries, so the last line shows the total.
    let mut written = 0;
    let mut reported = 0;
    while written + dropped < COMMANDS + 1 || reported < dropped {
        let line: Value = serde_json::from_str(&lines.next().unwrap()).unwrap();
        written += u64::from(line["message"] == "Slow command");
        reported += line["dropped"].as_u64().unwrap_or(0);
    }
    client.set("slowlog-log-slower-than", "0");
    let last: Value = serde_json::from_str(&lines.next().unwrap()).unwrap();
    assert!(
        dropped > 0 && reported == dropped && last["id"] == written + dropped,
        "{dropped} {written} {last}"
    );
}

/// The field is that of Valkey 9.1.
#[test]
fn the_availability_zone_is_reported_if_it_is_set() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    assert_eq!(client.call(&["hello"]).as_array().unwrap().len(), 14);
    client.set("availability-zone", "eu-1a");
    assert!(ask(&mut client, "info server").contains("\r\navailability_zone:eu-1a\r\n"));
    let hello = client.call(&["hello"]);
    let last: Vec<_> =
        hello.as_array().unwrap()[14..].iter().filter_map(resp::Value::as_text).collect();
    assert_eq!(last, ["availability_zone", "eu-1a"]);
}

#[test]
fn a_changed_availability_zone_reaches_the_other_nodes_of_a_cluster() {
    let nodes = crate::support::cluster::cluster();
    nodes[1].ok("config set availability-zone eu-1b");
    let expected = format!("{:?}", resp::Value::Bulk("eu-1b".into()));
    for line in ["cluster shards", "cluster slots"] {
        nodes[2].wait(line, |reply| reply.matches(&expected).count() == 1);
    }
}

#[test]
fn startup_errors_have_the_configured_format() {
    let directory = tempfile::tempdir().unwrap();
    for (text, expected) in [
        ("maxmemory much\nlog-format json", "maxmemory much"),
        ("log-format json\nuser app wrong-rule", "wrong-rule"),
        ("log-format json\ndir missing", "missing"),
        ("log-format json\ndir /\nlogfile /missing/log", "log file"),
    ] {
        fs::write(directory.path().join("redoubt.conf"), text).unwrap();
        let mut command = Command::new(Server::program());
        command.args(["server", "redoubt.conf"]).current_dir(&directory);
        let output = command.output().unwrap();
        let lines = parsed(&String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
        assert_eq!((output.status.code(), lines.len()), (Some(1), 1), "{text}");
        assert!(lines[0]["message"].as_str().unwrap().contains(expected), "{}", lines[0]);
    }
}

#[test]
fn a_message_cannot_forge_a_line_in_any_format() {
    let server = Server::start(&["--logfile", "log", "--enable-debug-command", "yes"]);
    let mut client = server.connect();
    for format in ["legacy", "logfmt", "json"] {
        client.set("log-format", format);
        client.call(&["debug", "log", "first\r\n\x1bforged\\"]);
    }
    let log = fs::read_to_string(server.dir.path().join("log")).unwrap();
    let complete = log.lines().filter(|line| line.contains("first") && line.contains("forged"));
    assert!(complete.count() == 3 && !log.contains('\x1b'), "{log}");
}
