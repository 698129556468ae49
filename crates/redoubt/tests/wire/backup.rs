//! `redoubt backup`: what it keeps comes back, as it was at the end or at a time before.

use crate::server::{Client, Process, Server, wait_until};
use resp::value::Value;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

pub(crate) fn command(words: &[&str], folder: &Path) -> Command {
    let mut command = Command::new(Server::program());
    command.args(["backup", words[0]]).arg(folder).args(&words[1..]).stdin(Stdio::null());
    command
}

/// What it says; it must succeed.
#[track_caller]
pub(crate) fn backup(words: &[&str], folder: &Path) -> String {
    let output = command(words, folder).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{words:?}: {said}");
    said
}

fn digest(server: &Server) -> String {
    server.connect().call(&["debug", "digest"]).as_text().unwrap().into_owned()
}

/// A server on restored files.
fn start_in(dir: TempDir) -> Server {
    let started = Server::start_in(dir, &["--appendonly", "yes", "--enable-debug-command", "yes"]);
    started.unwrap_or_else(|(_, said)| panic!("{said}"))
}

#[test]
fn a_snapshot_is_kept_verified_and_restored() {
    let server =
        Server::start(&["--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"]);
    let mut client = server.connect();
    client.fill(1000);
    client.call(&["select", "3"]);
    client.call(&["hset", "h", "f", "v"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    backup(&["run", &address, "--once"], store.path());
    let snapshot =
        fs::read_dir(store.path()).unwrap().flatten().find(|entry| entry.path().is_dir());
    assert!(fs::read(snapshot.unwrap().path().join("snapshot.rdb")).unwrap().starts_with(b"REDIS"));
    // Nothing is left of it at the server.
    server.wait_for_info("connected_slaves", 0);
    let verified = backup(&["verify"], store.path());
    assert!(verified.contains(&format!("1001 keys, digest {}", digest(&server))), "{verified}");
    assert!(backup(&["list"], store.path()).ends_with(", 1001 keys\n"));
    let files = tempfile::tempdir().unwrap();
    backup(&["restore", files.path().to_str().unwrap()], store.path());
    assert_eq!(digest(&start_in(files)), digest(&server));
    // As a snapshot for the usual steps.
    let files = tempfile::tempdir().unwrap();
    backup(&["restore", files.path().join("dump.rdb").to_str().unwrap()], store.path());
    let names: Vec<_> = fs::read_dir(files.path()).unwrap().flatten().collect();
    assert_eq!(names.len(), 1, "{names:?}");
    let restored = Server::start_in(files, &["--enable-debug-command", "yes"]);
    assert_eq!(digest(&restored.ok().unwrap()), digest(&server));
}

#[test]
fn every_change_is_kept_and_any_second_can_be_restored() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let run = || {
        Process(command(&["run", &address], store.path()).stdout(Stdio::null()).spawn().unwrap())
    };
    let mut client = server.connect();
    // It tells the server that it has what is in the folder.
    let mut keep = |words: &[&str]| {
        client.call(words);
        let kept = || client.call(&["wait", "1", "1000"]) == Value::Integer(1);
        wait_until(kept, || "it is not kept".to_owned());
    };
    let mut keeper = run();
    keep(&["set", "k", "before"]);
    keeper.0.kill().unwrap();
    keeper.0.wait().unwrap();
    // The next one goes on where that one was killed.
    let keeper = run();
    keep(&["set", "other", "v"]);
    let before = base::clock::unix().0 / 1000 + 1;
    wait_until(|| base::clock::unix().0 / 1000 > before + 1, String::new);
    keep(&["flushall"]);
    keep(&["set", "k", "after"]);
    assert_eq!(server.info("sync_full"), 1);
    drop((keeper, server.kill()));
    let get = |until: &[&str]| {
        let files = tempfile::tempdir().unwrap();
        let words = [&["restore", files.path().to_str().unwrap()], until].concat();
        backup(&words, store.path());
        let server = start_in(files);
        let mut client = server.connect();
        ["k", "other"].map(|key| client.call(&["get", key]).as_text().map(String::from))
    };
    assert_eq!(get(&[]), [Some("after".to_owned()), None]);
    let then = [Some("before".to_owned()), Some("v".to_owned())];
    assert_eq!(get(&["--to", &before.to_string()]), then);
}

#[test]
fn a_backup_goes_on_when_the_password_changes() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0", "--requirepass", "one"]);
    let store = tempfile::tempdir().unwrap();
    let file = store.path().with_extension("password");
    fs::write(&file, "one\n").unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let words = ["run", &address, "--password-file", file.to_str().unwrap()];
    let _keeper = Process(command(&words, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let mut client = server.connect();
    client.call(&["auth", "one"]);
    let keep = |client: &mut Client<TcpStream>| {
        client.call(&["incr", "k"]);
        wait_until(|| client.call(&["wait", "1", "1000"]) == Value::Integer(1), String::new);
    };
    keep(&mut client);
    client.set("requirepass", "two");
    fs::write(&file, "two").unwrap();
    assert_eq!(client.call(&["client", "kill", "type", "replica"]), Value::Integer(1));
    keep(&mut client);
    fs::remove_file(file).unwrap();
}

#[test]
fn one_backup_alone_fails_if_no_server_can_be_read_from() {
    let closed = Server::start(&["--requirepass", "secret"]);
    let nobody = ports::free(1).unwrap();
    let store = tempfile::tempdir().unwrap();
    for (port, reason) in [(nobody, "Connection refused"), (closed.port, "NOAUTH")] {
        let address = format!("127.0.0.1:{port}");
        let words = ["run", &address, "--once", "--wait", "1s"];
        let output = command(&words, store.path()).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{said}");
        let last = said.lines().last().unwrap();
        assert!(last.starts_with("redoubt backup: there is no new backup: "), "{said}");
        assert!(last.contains(&address) && last.contains(reason), "{said}");
    }
}

/// A port that nobody has.
/// Up to which second everything is kept, as is told at `port`.
fn kept_s(port: u16) -> Option<u64> {
    told_s(port, "kept")
}

/// A moment that is told at `port`.
fn told_s(port: u16, name: &str) -> Option<u64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nConnection: close\r\n\r\n").ok()?;
    let mut page = String::new();
    stream.read_to_string(&mut page).ok()?;
    let name = format!("redoubt_backup_{name}_timestamp_seconds ");
    let value = page.lines().find_map(|line| line.strip_prefix(name.as_str()))?;
    value.split('.').next()?.parse().ok()
}

#[test]
fn prometheus_is_told_up_to_when_everything_is_kept() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let port = ports::free(1).unwrap();
    let words = ["run", &address, "--listen", &port.to_string()];
    let run = || Process(command(&words, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let keeper = run();
    let now_s = base::clock::unix().0 / 1000;
    wait_until(|| kept_s(port) >= Some(now_s), || "there is no snapshot".to_owned());
    let mut client = server.connect();
    let changed = || {
        client.call(&["incr", "k"]);
        kept_s(port) > Some(now_s + 1)
    };
    wait_until(changed, || "changes are not kept".to_owned());
    assert_eq!(told_s(port, "verified"), Some(0));
    backup(&["verify"], store.path());
    drop(keeper);
    let _keeper = run();
    let is_told = || told_s(port, "verified") > Some(now_s);
    wait_until(is_told, || "nobody tells that it was verified".to_owned());
}

#[test]
fn what_was_missed_is_kept_when_a_later_second_is_told() {
    const KEYS: usize = 2_000;
    let server = Server::start(&["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb"]);
    let store = tempfile::tempdir().unwrap();
    let (address, port) = (format!("127.0.0.1:{}", server.port), ports::free(1).unwrap());
    let words = ["run", &address, "--listen", &port.to_string()];
    let keeper = Process(command(&words, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let now_s = || base::clock::unix().0 / 1000;
    let began_s = now_s();
    wait_until(|| kept_s(port) > Some(began_s), || "there is no snapshot".to_owned());
    keeper.signal("STOP");
    let mut client = server.connect();
    assert_eq!(client.call(&["client", "kill", "type", "replica"]), Value::Integer(1));
    let value = "v".repeat(10_000);
    for key in 0..KEYS {
        client.call(&["set", &key.to_string(), &value]);
    }
    let written_s = now_s();
    wait_until(|| now_s() > written_s + 1, || "time stands still".to_owned());
    keeper.signal("CONT");
    wait_until(|| kept_s(port) > Some(written_s), || "it does not go on".to_owned());
    drop(keeper);
    let verified = backup(&["verify"], store.path());
    assert!(verified.contains(&format!("{KEYS} keys")), "{verified}");
}

#[test]
fn a_group_that_runs_takes_a_backup_and_its_replicas_follow() {
    let options = ["--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"];
    let source = Server::start(&options);
    let mut client = source.connect();
    client.fill(1000);
    client.call(&["pexpireat", "1", "99999999999999"]);
    client.call(&["select", "3"]);
    client.call(&["xadd", "s", "1-1", "f", "v"]);
    let library = "#!lua name=l\nredis.register_function('one', function() return 1 end)";
    client.call(&["function", "load", library]);
    let store = tempfile::tempdir().unwrap();
    backup(&["run", &format!("127.0.0.1:{}", source.port), "--once"], store.path());

    let (primary, replica) = (Server::start(&options), Server::start(&options));
    let port = primary.port.to_string();
    replica.connect().call(&["replicaof", "127.0.0.1", &port]);
    replica.wait_for_info("master_sync_in_progress", 0);
    let mut client = primary.connect();
    client.call(&["set", "stays", "v"]);
    client.call(&["set", "2", "wrong"]);
    let address = format!("127.0.0.1:{port}");
    let said = backup(&["restore", &address], store.path());
    assert!(said.starts_with(&format!("{address} took 1001 keys, as they were at ")), "{said}");
    assert_eq!(client.call(&["get", "stays"]).as_text().unwrap(), "v");
    backup(&["restore", &address, "--flush"], store.path());
    assert_eq!(digest(&primary), digest(&source));
    assert_eq!(client.call(&["fcall", "one", "0"]), Value::Integer(1));
    wait_until(|| digest(&replica) == digest(&source), || "the replica has other data".to_owned());
}

#[test]
fn backups_of_shards_go_into_a_cluster_of_another_size() {
    let shards = ["a", "b"].map(|name| {
        let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
        let mut client = server.connect();
        for number in 0..100 {
            client.call(&["set", &format!("{name}:{number}"), name]);
        }
        let store = tempfile::tempdir().unwrap();
        backup(&["run", &format!("127.0.0.1:{}", server.port), "--once"], store.path());
        store
    });
    let nodes = crate::cluster::cluster();
    for store in &shards {
        // Any node leads to the others.
        let address = format!("127.0.0.1:{}", nodes[3].server.port);
        assert!(backup(&["restore", &address], store.path()).contains(" took 100 keys, "));
    }
    let count = |node: &crate::cluster::Node| match node.server.connect().call(&["dbsize"]) {
        Value::Integer(count) => count,
        other => panic!("{other:?}"),
    };
    let counts: Vec<_> = nodes[..3].iter().map(count).collect();
    assert!(
        counts.iter().sum::<i64>() == 200 && counts.iter().all(|count| *count > 30),
        "{counts:?}"
    );
    wait_until(|| count(&nodes[3]) == counts[0], || "the replica has other keys".to_owned());
}

#[test]
fn one_backup_follows_a_whole_cluster_and_its_slots() {
    const KEYS: usize = 300;
    let nodes = crate::cluster::cluster();
    // It brings commands to whoever has their keys.
    nodes[1].ok("config set cluster-forward yes");
    let mut client = nodes[1].server.connect();
    let mut write = |value: &str| {
        for key in 0..KEYS {
            assert_eq!(
                client.call(&["set", &format!("k{key}"), value]),
                Value::Simple("OK".into())
            );
        }
    };
    let moved = |from: usize, to: usize, range: &str| {
        let id = nodes[to].ask("cluster myid");
        nodes[from].ok(&format!("cluster migrateslots slotsrange {range} node {id}"));
        let has_come = |text: &str| {
            let own = text.lines().find(|line| line.starts_with(&id)).unwrap();
            own.split(' ').any(|slots| slots == range.replace(' ', "-"))
        };
        nodes[to].wait("cluster nodes", has_come);
    };
    let store = tempfile::tempdir().unwrap();
    let (port, replica) = (ports::free(1).unwrap(), format!("127.0.0.1:{}", nodes[3].server.port));
    let words = ["run", &replica, "--listen", &port.to_string()];
    let run = || Process(command(&words, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let wait_for_all = || {
        let now_s = base::clock::unix().0 / 1000;
        wait_until(|| kept_s(port) > Some(now_s), || "changes are not kept".to_owned());
        now_s
    };
    write("first");
    let mut keeper = run();
    wait_for_all();
    write("second");
    moved(0, 1, "0 2000");
    wait_for_all();
    // Everything is kept before this second begins, and nothing is written before it is over.
    let then = wait_for_all();
    // By then the store records that it is complete beyond that second.
    wait_until(|| kept_s(port) > Some(then + 3), || "changes are not kept".to_owned());
    keeper.0.kill().unwrap();
    keeper.0.wait().unwrap();
    // Nobody sees these.
    moved(1, 2, "0 1000");
    moved(2, 0, "12000 13000");
    write("third");
    keeper = run();
    wait_for_all();
    nodes[3].ok("cluster failover");
    nodes[3].wait("info replication", |text| text.contains("role:master"));
    write("last");
    moved(3, 2, "3000 4000");
    wait_for_all();
    drop(keeper);

    check_cluster(store.path(), then, KEYS);
}

/// Restores the cluster's backup, of which all `keys` have been written for the last time, and a second time `then`.
fn check_cluster(store: &Path, then: u64, keys: usize) {
    let target = Server::start(&[]);
    let address = format!("127.0.0.1:{}", target.port);
    let mut client = target.connect();
    for (until, value) in [(&[][..], "last"), (&["--to", &then.to_string()], "second")] {
        let said = backup(&[&["restore", &address, "--flush"], until].concat(), store);
        assert!(said.contains(&format!(" took {keys} keys, ")), "{said}");
        assert_eq!(client.call(&["dbsize"]), Value::Integer(i64::try_from(keys).unwrap()));
        for key in 0..keys {
            let found = client.call(&["get", &format!("k{key}")]);
            assert_eq!(found.as_text().as_deref(), Some(value), "k{key}");
        }
    }
    let verified = backup(&["verify"], store);
    assert_eq!(verified.matches(" can be restored up to ").count(), 3, "{verified}");
    // Into files goes one shard at a time.
    let files = tempfile::tempdir().unwrap();
    let words = ["restore", files.path().to_str().unwrap()];
    let refused = String::from_utf8(command(&words, store).output().unwrap().stderr);
    let shard = refused.unwrap().lines().last().unwrap().trim().to_owned();
    backup(&words, Path::new(&shard));
    assert!(files.path().join("appendonlydir").is_dir());
}
