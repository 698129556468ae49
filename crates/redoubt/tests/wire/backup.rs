//! The basic cases of backups.

use crate::support::backup::{backup, command, digest, start_in, wait_until_stored};
use crate::support::server::{Client, Process, Server, wait_until};
use resp::value::Value;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

#[test]
fn a_snapshot_is_stored_verified_and_restored() {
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
    // The backup leaves no replica connection on the server.
    server.wait_for_info("connected_slaves", 0);
    let verified = backup(&["verify"], store.path());
    assert!(verified.contains(&format!("1001 keys, digest {}", digest(&server))), "{verified}");
    assert!(backup(&["list"], store.path()).ends_with(", 1001 keys\n"));
    let files = tempfile::tempdir().unwrap();
    backup(&["restore", files.path().to_str().unwrap()], store.path());
    assert_eq!(digest(&start_in(files)), digest(&server));
    // Restore to an RDB file, for the standard restore procedure.
    let files = tempfile::tempdir().unwrap();
    backup(&["restore", files.path().join("dump.rdb").to_str().unwrap()], store.path());
    let names: Vec<_> = fs::read_dir(files.path()).unwrap().flatten().collect();
    assert_eq!(names.len(), 1, "{names:?}");
    let restored = Server::start_in(files, &["--enable-debug-command", "yes"]);
    assert_eq!(digest(&restored.ok().unwrap()), digest(&server));
}

#[test]
fn a_second_run_does_no_harm_and_verify_detects_a_missing_segment() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let store = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let run = || command(&["run", &address], store.path());
    let first = Process(run().stdout(Stdio::null()).spawn().unwrap());
    let mut client = server.connect();
    for _ in 0..4 {
        client.call(&["incr", "n"]);
        wait_until_stored(&mut client);
        assert!(!run().output().unwrap().status.success(), "the second run is refused");
    }
    drop(first);
    let files = tempfile::tempdir().unwrap();
    backup(&["restore", files.path().to_str().unwrap()], store.path());
    assert_eq!(start_in(files).connect().call(&["get", "n"]), Value::Bulk(b"4".to_vec()));

    let list =
        |path: &Path| fs::read_dir(path).into_iter().flatten().map(|entry| entry.unwrap().path());
    let objects = list(store.path()).flat_map(|directory| list(&directory));
    let segments = objects.filter(|path| path.to_str().unwrap().contains("/log-"));
    fs::remove_file(segments.min().unwrap()).unwrap();
    assert!(!command(&["verify"], store.path()).output().unwrap().status.success());
}

#[test]
fn a_restore_does_not_guess_after_the_server_has_returned_empty() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let store = tempfile::tempdir().unwrap();
    let port = server.port.to_string();
    let address = format!("127.0.0.1:{port}");
    let mut run = command(&["run", &address], store.path());
    let _run = Process(run.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    // The first snapshot is empty, so only the log has the keys.
    backup(&["sync", &address], store.path());
    server.connect().fill(1000);
    let has_count = |entry: fs::DirEntry| {
        fs::read_to_string(entry.path().join("position"))
            .is_ok_and(|text| text.contains("keys 1000"))
    };
    let is_counted = || fs::read_dir(store.path()).unwrap().flatten().any(has_count);
    wait_until(is_counted, || "the keys are not counted".to_owned());
    backup(&["sync", &address], store.path());
    drop(server);
    let server = Server::start(&["--repl-diskless-sync-delay", "0", "--port", &port]);
    backup(&["sync", &address], store.path());

    assert!(backup(&["list"], store.path()).contains("the servers had 1000 keys"));
    assert!(!command(&["verify"], store.path()).output().unwrap().status.success());
    let refused = command(&["restore", &address], store.path()).output().unwrap();
    let text = String::from_utf8([refused.stdout, refused.stderr].concat()).unwrap();
    assert!(!refused.status.success(), "{text}");
    let time = text.split_whitespace().skip_while(|word| *word != "--to").nth(1).expect(&text);
    backup(&["restore", &address, "--to", time], store.path());
    assert_eq!(server.connect().call(&["dbsize"]), Value::Integer(1000));
    backup(&["sync", &address], store.path());
    assert!(!command(&["verify"], store.path()).output().unwrap().status.success());
    fs::remove_file(store.path().join("break")).unwrap();
    backup(&["verify"], store.path());
}

#[test]
fn a_backup_continues_when_the_password_changes() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0", "--requirepass", "one"]);
    let store = tempfile::tempdir().unwrap();
    let file = store.path().with_extension("password");
    fs::write(&file, "one\n").unwrap();
    let address = format!("127.0.0.1:{}", server.port);
    let args = ["run", &address, "--password-file", file.to_str().unwrap()];
    let _backup = Process(command(&args, store.path()).stdout(Stdio::null()).spawn().unwrap());
    let mut client = server.connect();
    client.call(&["auth", "one"]);
    let write_and_wait = |client: &mut Client<TcpStream>| {
        client.call(&["incr", "k"]);
        wait_until_stored(client);
    };
    write_and_wait(&mut client);
    client.set("requirepass", "two");
    fs::write(&file, "two").unwrap();
    assert_eq!(client.call(&["client", "kill", "type", "replica"]), Value::Integer(1));
    write_and_wait(&mut client);
    fs::remove_file(file).unwrap();
}

#[test]
fn a_restore_into_a_running_server_retains_compaction_rules() {
    let source = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let target = Server::start(&[]);
    let mut client = source.connect();
    client.call(&["ts.create", "raw"]);
    client.call(&["ts.create", "sums"]);
    client.call(&["ts.createrule", "raw", "sums", "aggregation", "sum", "10"]);
    client.call(&["ts.add", "raw", "1", "5"]);
    let store = tempfile::tempdir().unwrap();
    backup(&["run", &format!("127.0.0.1:{}", source.port), "--once"], store.path());
    backup(&["restore", &format!("127.0.0.1:{}", target.port)], store.path());
    let mut client = target.connect();
    client.call(&["ts.add", "raw", "10", "1"]);
    assert_eq!(client.call(&["ts.get", "sums"]).as_array().unwrap()[1].as_text().unwrap(), "5");
}
