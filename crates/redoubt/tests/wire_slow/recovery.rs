//! Disaster recovery with `redoubt backup`: accidental writes, missing objects, killed processes, and stores of older
//! releases.
//!
//! Object stores and their credentials are tested by `tests/backup`.

mod members;
mod migrations;
mod renames;
mod repeats;
mod selective;

use crate::support::backup::{backup, command};
use crate::support::server::{Process, Server, ask, wait_until};
use resp::value::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;

/// A server with a store that `backup run` can write to.
struct Site {
    server: Server,
    store: TempDir,
    address: String,
}

impl Site {
    fn new() -> Site {
        Site::with(&[])
    }

    fn with(options: &[&str]) -> Site {
        let usual = ["--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"];
        let server = Server::start(&[&usual, options].concat());
        let address = format!("127.0.0.1:{}", server.port);
        Site { server, store: tempfile::tempdir().unwrap(), address }
    }

    /// Starts `backup run` and waits until it has caught up.
    fn run(&self) -> Process {
        let mut run = command(&["run", &self.address], self.store.path());
        let process = Process(run.stdout(Stdio::null()).spawn().unwrap());
        self.backup(&["sync", &self.address]);
        process
    }

    /// Runs commands, and waits until they are in the store.
    fn write(&self, lines: &[&str]) {
        let mut client = self.server.connect();
        for line in lines {
            assert_eq!(
                client.call(&line.split(' ').collect::<Vec<_>>()).as_error(),
                None,
                "{line}"
            );
        }
        self.backup(&["sync", &self.address]);
    }

    #[track_caller]
    fn backup(&self, arguments: &[&str]) -> String {
        backup(arguments, self.store.path())
    }

    /// Returns the time at which the last command that matches `pattern` was received.
    fn time_of(&self, pattern: &str) -> String {
        let log = self.backup(&["log", "--grep", pattern]);
        log.lines().last().unwrap().split(' ').next().unwrap().to_owned()
    }

    fn segments(&self) -> Vec<PathBuf> {
        let is_segment =
            |path: &PathBuf| path.extension().is_some_and(|extension| extension == "aof");
        files(self.store.path()).into_iter().filter(is_segment).collect()
    }
}

/// Returns all files below `directory`, sorted.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut found: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    found.sort();
    found
}

/// Returns the output of a subcommand that must fail.
#[track_caller]
fn failure(arguments: &[&str], store: &Path) -> String {
    let output = command(arguments, store).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {text}");
    text
}

fn stop(mut process: Process) {
    process.signal("TERM");
    assert!(process.0.wait().unwrap().success());
}

/// Returns the values of `keys` in database `db` after a restore into `target` with `options`.
fn restored(store: &Path, target: &Server, options: &[&str], db: &str, keys: &[&str]) -> String {
    let address = format!("127.0.0.1:{}", target.port);
    backup(&[&["restore", &address, "--flush"], options].concat(), store);
    let mut client = target.connect();
    client.call(&["select", db]);
    let values = keys
        .iter()
        .map(|key| client.call(&["get", key]).as_text().map_or("-".to_owned(), String::from));
    values.collect::<Vec<_>>().join(" ")
}

#[test]
fn an_accident_is_found_in_the_log_and_undone() {
    let site = Site::new();
    let target = Server::start(&[]);
    let _run = site.run();
    site.write(&["set a 1", "set b 1", "multi", "set b 2", "unlink c a", "exec", "set b 3"]);
    site.write(&["set c 1"]);
    site.write(&["flushdb", "select 2", "set d 1", "flushall", "set d 2"]);
    let log = site.backup(&["log", "--grep", "^(flush|set d)"]);
    let commands: Vec<_> =
        log.lines().map(|line| line.split_once("Z ").unwrap().1.to_lowercase()).collect();
    assert_eq!(commands, ["db0 flushdb", "db2 set d 1", "db2 flushall", "db2 set d 2"]);
    let state = |options: &[&str], db| {
        restored(site.store.path(), &target, options, db, &["a", "b", "c", "d"])
    };
    assert_eq!(state(&["--before", "DEL a"], "0"), "1 1 - -", "the whole transaction is undone");
    assert_eq!(state(&["--before", "FLUSHDB"], "0"), "- 3 1 -");
    assert_eq!(state(&["--before", "flushall"], "2"), "- - - 1");
    assert_eq!(state(&["--to", &site.time_of("set b 3")], "0"), "- 3 - -");
    let error = failure(&["restore", &site.address, "--before", "DEL b"], site.store.path());
    assert!(error.contains("no command that matches `DEL b`"), "{error}");
}

#[test]
fn a_missing_or_damaged_object_fails_verify_and_restore_and_deletes_nothing() {
    let site = Site::new();
    let run = site.run();
    (0..3).for_each(|_| site.write(&["incr n"]));
    stop(run);
    let snapshot =
        files(site.store.path()).into_iter().find(|path| path.ends_with("snapshot.rdb")).unwrap();
    let segments = site.segments();
    let (first, last) = (segments.first().unwrap(), segments.last().unwrap());
    for (path, is_missing) in
        [(first, true), (last, true), (&snapshot, true), (first, false), (&snapshot, false)]
    {
        let original = fs::read(path).unwrap();
        if is_missing {
            fs::remove_file(path)
        } else {
            fs::write(path, &original[..original.len() - 1])
        }
        .unwrap();
        failure(&["verify"], site.store.path());
        failure(&["restore", &site.address, "--flush"], site.store.path());
        assert_eq!(site.server.connect().call(&["get", "n"]).as_text().unwrap(), "3");
        assert_eq!(site.backup(&["list"]).contains("is missing"), is_missing);
        fs::write(path, original).unwrap();
    }
    assert!(site.backup(&["verify"]).contains(": 1 keys"));
    // The next run does not continue a damaged log.
    fs::remove_file(first).unwrap();
    let _run = site.run();
    assert_eq!(site.server.info("sync_full"), 2);
}

#[test]
fn a_time_when_no_backup_was_running_cannot_be_restored() {
    let site = Site::new();
    let target = Server::start(&[]);
    let run = site.run();
    site.write(&["set k before"]);
    stop(run);
    site.server.connect().call(&["set", "k", "during"]);
    let during = (base::clock::unix().0 + 1).to_string();
    site.server.connect().call(&["set", "k", "after"]);
    let error = failure(&["sync", &site.address, "--wait", "0s"], site.store.path());
    assert!(error.contains("bytes behind"), "{error}");
    stop(site.run());
    let list = site.backup(&["list"]);
    let column = |text| list.lines().find_map(|line| line.find(text));
    assert_eq!(column("gap from "), Some(column("notes").unwrap()), "{list}");
    let address = format!("127.0.0.1:{}", target.port);
    for (time, expected) in
        [(&*during, "have a gap from"), ("1000", "no backup that old"), ("9999999999", "end at")]
    {
        let error = failure(&["restore", &address, "--to", time], site.store.path());
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(restored(site.store.path(), &target, &[], "0", &["k"]), "after");
    assert_eq!(site.server.info("sync_full"), 1);
}

#[test]
fn a_region_that_has_never_reached_a_peer_is_restored_without_its_records() {
    let peers = format!("tokyo=127.0.0.1:{}", ports::free(1).unwrap());
    let site = Site::with(&[
        "--region-name",
        "paris",
        "--region-peers",
        &peers,
        "--region-catch-up-timeout",
        "0",
    ]);
    let _run = site.run();
    site.write(&["set a 1", "incr b", "del a"]);
    assert_eq!(restored(site.store.path(), &Server::start(&[]), &[], "0", &["a", "b"]), "- 1");
}

#[test]
fn a_second_writer_is_refused_and_a_killed_one_is_replaced() {
    let site = Site::new();
    let run = site.run();
    for arguments in [&["run", &site.address][..], &["run", &site.address, "--once"]] {
        assert!(failure(arguments, site.store.path()).contains("already writing backups"));
    }
    site.backup(&["verify"]);
    drop(run);
    // Simulates the leftovers of a process that was killed during a snapshot.
    let leftover = site.store.path().join("20990101T000000.000Z");
    fs::create_dir(&leftover).unwrap();
    fs::write(leftover.join("snapshot.rdb.part"), "x").unwrap();
    let _run = site.run();
    wait_until(|| !leftover.exists(), || "the interrupted snapshot remains".to_owned());
    site.write(&["set k v"]);
}

#[test]
fn sync_waits_for_a_backup_that_reads_from_a_replica() {
    let site = Site::new();
    let replica = Server::start(&["--repl-diskless-sync-delay", "0"]);
    replica.connect().call(&["replicaof", "127.0.0.1", &site.server.port.to_string()]);
    // The backup would pass over a replica that is still in its first sync.
    assert_eq!(site.server.connect().call(&["wait", "1", "0"]).as_integer(), Some(1));
    // The permissions that the manual lists.
    for server in [&site.server, &replica] {
        let rules = ["on", ">pw", "+psync", "+replconf", "+ping", "+info", "+cluster|nodes"];
        server.connect().call(&[&["acl", "setuser", "backup"][..], &rules].concat());
    }
    let mut run =
        command(&["run", &site.address, "--user", "backup", "--password", "pw"], site.store.path());
    let run = Process(run.stdout(Stdio::null()).spawn().unwrap());
    site.write(&["set k 1"]);
    assert_eq!(replica.info("connected_slaves"), 1);
    // The replica loses its primary for good, and the backup must move on before its own link times out.
    replica.connect().call(&["config", "set", "masteruser", "backup", "masterauth", "wrong"]);
    site.server.connect().call(&["client", "kill", "type", "replica"]);
    site.server.connect().call(&["set", "k", "2"]);
    site.backup(&["sync", &site.address, "--wait", "40s"]);
    drop(run);
    assert_eq!(restored(site.store.path(), &Server::start(&[]), &[], "0", &["k"]), "2");
}

#[test]
fn flush_deletes_nothing_if_the_servers_cannot_take_the_backup() {
    let site = Site::new();
    let mut client = site.server.connect();
    client.call(&["select", "5"]);
    client.call(&["set", "k", "v"]);
    site.backup(&["run", &site.address, "--once"]);
    for (databases, rule) in [("2", "+restore"), ("16", "-restore"), ("16", "-function")] {
        let target = Server::start(&["--databases", databases]);
        let mut client = target.connect();
        client.call(&["acl", "setuser", "default", rule]);
        client.call(&["set", "precious", "v"]);
        let error = failure(
            &["restore", &format!("127.0.0.1:{}", target.port), "--flush"],
            site.store.path(),
        );
        assert!(error.contains("Nothing has been deleted"), "{error}");
        assert_eq!(client.call(&["dbsize"]), Value::Integer(1));
    }
}

/// Returns the number of documents that match `query`.
#[track_caller]
fn matches(server: &Server, db: &str, index: &str, query: &str) -> i64 {
    let mut client = server.connect();
    client.call(&["select", db]);
    let reply = client.call(&["ft.search", index, query, "limit", "0", "0"]);
    reply.as_array().and_then(|reply| reply[0].as_integer()).unwrap_or_else(|| panic!("{reply:?}"))
}

#[test]
fn search_indexes_are_restored_into_running_servers() {
    let site = Site::new();
    ask(&mut site.server.connect(), "ft.create books skipinitialscan schema title text");
    let _run = site.run();
    site.write(&["hset a title car", "ft.aliasadd shelf books", "ft.synupdate books 1 car auto"]);
    site.write(&["ft.dictadd slang lorry", "select 3", "ft.create films schema year numeric"]);
    site.write(&["select 3", "hset b year 1999", "select 0", "ft.dropindex books"]);
    let target = Server::start(&[]);
    let mut client = target.connect();
    let address = format!("127.0.0.1:{}", target.port);
    ask(&mut client, "ft.create other schema title tag");

    for rule in ["-ft.create", "-ft.dropindex"] {
        ask(&mut client, &format!("acl setuser default +@all {rule}"));
        let error = failure(&["restore", &address, "--flush"], site.store.path());
        assert!(error.contains("Nothing has been deleted"), "{error}");
        assert_eq!(matches(&target, "0", "other", "*"), 0);
    }
    ask(&mut client, "acl setuser default +@all");
    site.backup(&["restore", &address, "--flush", "--before", "_FT._DROPINDEXIFX"]);
    assert_eq!(client.call(&["ft._list"]).as_array().unwrap().len(), 1);
    assert_eq!(matches(&target, "0", "shelf", "auto"), 1);
    assert_eq!(matches(&target, "3", "films", "@year:[1990 2000]"), 1);
    assert_eq!(client.call(&["ft.dictadd", "slang", "lorry"]), Value::Integer(0));

    let output = command(&["restore", &address], site.store.path()).output().unwrap();
    let warnings = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && warnings.contains("\"films\" already exists"), "{warnings}");
}

#[test]
fn a_dropped_search_index_is_imported_into_a_cluster_again() {
    let source = Server::start(&[]);
    let mut client = source.connect();
    ask(&mut client, "ft.create books schema title text");
    (0..50).for_each(|number| drop(ask(&mut client, &format!("hset {number} title car"))));
    client.call(&["save"]);
    let file = source.dir.path().join("dump.rdb");
    let nodes = crate::support::cluster::cluster();
    let address = format!("127.0.0.1:{}", nodes[0].server.port);
    for options in [&["--flush"][..], &[]] {
        backup(&[&["restore", &address], options].concat(), &file);
        for node in &nodes[..3] {
            assert_eq!(matches(&node.server, "0", "books", "car"), 50);
        }
        nodes[1].ok("ft.dropindex books");
    }
}

#[test]
fn three_exported_rdb_files_are_imported_into_five_shards_with_their_expiry_times() {
    let directory = tempfile::tempdir().unwrap();
    // Every second key expires, in the year 2100.
    let expiry = |number: i64| if number % 2 == 0 { 4_102_444_800_000 + number } else { -1 };
    let names = ["a", "b", "c"];
    let paths = names.map(|name| {
        let server = Server::start(&[]);
        let mut client = server.connect();
        for number in 0..100 {
            let option = if expiry(number) > 0 {
                format!(" pxat {}", expiry(number))
            } else {
                String::new()
            };
            assert_eq!(ask(&mut client, &format!("set {name}:{number} {name}{option}")), "OK");
        }
        client.call(&["save"]);
        let mut bytes = fs::read(server.kill().path().join("dump.rdb")).unwrap();
        // Azure pads its exports to the size of a page.
        bytes.resize(bytes.len().next_multiple_of(512), 0);
        let path = directory.path().join(format!("{name}.rdb"));
        fs::write(&path, bytes).unwrap();
        path
    });
    let nodes = crate::support::cluster::primaries(5, &["--cluster-forward", "yes"]);
    let [_, second, third] = paths.each_ref().map(|path| path.to_str().unwrap());
    let address = format!("127.0.0.1:{}", nodes[0].server.port);
    assert!(
        backup(&["restore", second, third, &address], &paths[0]).contains(" restored 300 keys")
    );
    fs::write(second, "REDIS0011 damaged").unwrap();
    assert!(
        failure(&["restore", second, &address, "--flush"], &paths[0])
            .contains("b.rdb cannot be loaded")
    );
    let size = |node: &crate::support::cluster::Node| {
        node.server.connect().call(&["dbsize"]).as_integer().unwrap()
    };
    assert!(nodes.iter().all(|node| size(node) > 0) && nodes.iter().map(size).sum::<i64>() == 300);
    let mut client = nodes[0].server.connect();
    for (name, number) in names.iter().flat_map(|name| (0..100).map(move |number| (name, number))) {
        let key = format!("{name}:{number}");
        assert_eq!(ask(&mut client, &format!("get {key}")), *name);
        assert_eq!(client.call(&["pexpiretime", &key]), Value::Integer(expiry(number)), "{key}");
    }
}

#[test]
fn a_server_shows_the_status_that_its_backup_reports() {
    let site = Site::new();
    let started_s = base::clock::unix().0 / 1000;
    let mut run = site.run();
    run.signal("TERM");
    assert!(run.0.wait().unwrap().success());
    let info = ask(&mut site.server.connect(), "info persistence");
    let status = info.lines().find_map(|line| line.strip_prefix("backup_status:")).unwrap();
    let field =
        |name| status.split(',').find_map(|pair| pair.strip_prefix(name)?.parse::<u64>().ok());
    assert_eq!(["running=", "verify_time="].map(field), [Some(0); 2]);
    let times = ["snapshot_time=", "recovery_point_time="].map(field);
    assert!(times.iter().all(|time| *time >= Some(started_s)), "{status}");
}

#[test]
fn decrypted_data_is_private_and_does_not_outlive_the_process() {
    let site = Site::new();
    site.server.connect().call(&["debug", "populate", "100000", "secret"]);
    site.backup(&["run", &site.address, "--once"]);
    for signal in ["TERM", "KILL"] {
        let temporary = tempfile::tempdir().unwrap();
        let mut verify = command(&["verify"], site.store.path());
        let mut verify =
            Process(verify.env("TMPDIR", temporary.path()).stdout(Stdio::null()).spawn().unwrap());
        let socket =
            || files(temporary.path()).into_iter().find(|path| path.ends_with("redoubt.sock"));
        wait_until(|| socket().is_some(), || "the scratch server does not start".to_owned());
        verify.signal("STOP");
        let socket = socket().unwrap();
        assert_eq!(
            fs::metadata(socket.parent().unwrap()).unwrap().permissions().mode() & 0o777,
            0o700
        );
        verify.signal(signal);
        verify.signal("CONT");
        verify.0.wait().unwrap();
        let is_gone = || std::os::unix::net::UnixStream::connect(&socket).is_err();
        wait_until(is_gone, || "the scratch server is still running".to_owned());
        let left = files(temporary.path());
        let has_data = |path: &PathBuf| {
            fs::read(path).is_ok_and(|bytes| bytes.windows(7).any(|text| text == b"secret:"))
        };
        assert!(!left.iter().any(has_data) && (signal == "KILL" || left.is_empty()), "{left:?}");
    }
}

#[test]
fn stores_of_format_version_2_are_listed_verified_restored_and_continued() {
    let site = Site::new();
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/wire/backups-v2");
    for (name, is_encrypted) in [("plain", false), ("encrypted", true)] {
        let copy = tempfile::tempdir().unwrap();
        let store = copy.path().join(name);
        let key = copy.path().join("key");
        for file in files(&samples.join(name)) {
            let target = copy.path().join(file.strip_prefix(&samples).unwrap());
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(file, target).unwrap();
        }
        fs::write(&key, "sample passphrase\n").unwrap();
        let key = &["--key-file", key.to_str().unwrap()][..if is_encrypted { 2 } else { 0 }];
        let run = |arguments: &[&str]| backup(&[arguments, key].concat(), &store);
        // The release that wrote the samples printed this digest.
        let expected = "2 keys, digest 1b7a2f914c1830a71d919d50a1a9adfb685e4819";
        assert!(run(&["verify"]).contains(expected));
        let old = run(&["list"]).lines().nth(1).unwrap().split(' ').next().unwrap().to_owned();
        let earlier = [&["--to", "2026-12-27T00:02:54.500Z"], key].concat();
        assert_eq!(restored(&store, &site.server, &earlier, "2", &["counter"]), "2");
        run(&["run", &site.address, "--once", "--keep", "36500d"]);
        assert_eq!(run(&["list"]).lines().count(), 3);
        assert!(run(&["verify", &old]).contains(expected));
    }
}
