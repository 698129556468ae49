//! The data directory at startup: which files are loaded, which server owns them, and leftovers of an earlier server.

use crate::support::server::{Client, Server, wait_until};
use resp::value::Value;
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, SystemTime};

const APPEND_ONLY: [&str; 2] = ["--appendonly", "yes"];

fn get(client: &mut Client<TcpStream>, key: &str) -> Option<String> {
    match client.call(&["get", key]) {
        Value::Bulk(value) => Some(String::from_utf8(value).unwrap()),
        _ => None,
    }
}

/// Waits until a new file gets a later time than the present. File times advance in ticks, and lag behind the clock.
fn wait_for_later_file_times() {
    let next = SystemTime::UNIX_EPOCH + Duration::from_millis(base::clock::unix().0 + 1);
    let created = || tempfile::tempfile().unwrap().metadata().unwrap().modified().unwrap();
    wait_until(|| created() >= next, || "file times stand still".into());
}

/// Copies a file and sets its modification time 2 s into the future.
fn put(from: &Path, to: &Path) {
    wait_for_later_file_times();
    fs::copy(from, to).unwrap();
    let later = SystemTime::UNIX_EPOCH
        + Duration::from_millis(base::clock::unix().0)
        + Duration::from_secs(2);
    File::options().write(true).open(to).unwrap().set_modified(later).unwrap();
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[test]
fn a_restored_snapshot_is_loaded_and_survives_a_restart() {
    let other = Server::start(&[]);
    other.connect().call(&["set", "k", "backup"]);
    // The snapshot is from another server, from an earlier save of this server, or from its last save.
    for (is_own, saves_again) in [(false, true), (true, true), (true, false)] {
        let server = Server::start(&APPEND_ONLY);
        let mut client = server.connect();
        client.call(&["set", "k", "backup"]);
        let source = if is_own { &server } else { &other };
        source.connect().call(&["save"]);
        let backups = tempfile::tempdir().unwrap();
        let backup = backups.path().join("backup.rdb");
        fs::copy(source.dir.path().join("dump.rdb"), &backup).unwrap();
        client.call(&["set", "k", "mistake"]);
        if saves_again {
            client.call(&["save"]);
        }
        let dir = server.kill();
        put(&backup, &dir.path().join("dump.rdb"));
        let server = Server::start_in(dir, &APPEND_ONLY).unwrap();
        let mut client = server.connect();
        assert_eq!(get(&mut client, "k").as_deref(), Some("backup"), "own: {is_own}");
        let kept = |names: &[String]| {
            names.iter().filter(|name| name.starts_with("appendonlydir.kept-")).count()
        };
        assert_eq!(kept(&server.names()), 1, "{:?}", server.names());
        // From then on, the restored snapshot is treated like any other.
        client.call(&["set", "k", "later"]);
        let server = Server::start_in(server.kill(), &APPEND_ONLY).unwrap();
        assert_eq!(get(&mut server.connect(), "k").as_deref(), Some("later"));
        assert_eq!(kept(&server.names()), 1);
    }
}

/// Returns a snapshot of Redis 7.0 with the snapshot point `point_s`, in which `k` is `saved`.
fn snapshot_of_redis(point_s: u64) -> Vec<u8> {
    let fields = b"REDIS0010\xfa\x09redis-ver\x067.0.15\xfa\x05ctime\x0a";
    [&fields[..], point_s.to_string().as_bytes(), b"\x00\x01k\x05saved\xff", &[0; 8]].concat()
}

#[test]
fn a_snapshot_does_not_replace_an_append_only_file_that_redis_has_continued() {
    const OF_REDIS: &str =
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8\r\nappended\r\n";
    const OF_A_CRASH: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8\r\nappended\r\n";
    // The file is always created long after its snapshot point, so its creation time reveals nothing.
    for (requests, age_s, expected, preserved) in [
        (OF_REDIS, 10, "appended", "dump.rdb.kept-"),
        (OF_REDIS, 1_000, "saved", "appendonlydir.kept-"),
        (OF_A_CRASH, 10, "saved", "appendonlydir.kept-"),
        ("", 10, "saved", "appendonlydir.kept-"),
    ] {
        let mut server = Server::start(&APPEND_ONLY);
        let mut client = server.connect();
        client.call(&["set", "k", "old"]);
        client.send(b"SHUTDOWN NOSAVE\r\n");
        assert_eq!(server.code(), Some(0));
        let dir = server.kill();
        let now_s = base::clock::unix().0 / 1000;
        let date = |name: &str, age_s: u64| {
            let file = File::options().write(true).open(dir.path().join(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(now_s - age_s)).unwrap();
        };
        let increment = "appendonlydir/appendonly.aof.1.incr.aof";
        let log = fs::read_to_string(dir.path().join(increment)).unwrap();
        fs::write(dir.path().join(increment), log + requests).unwrap();
        date("redoubt.dump.rdb.note", 100);
        date("appendonlydir/appendonly.aof.1.base.rdb", 100);
        date(increment, 0);
        wait_for_later_file_times();
        fs::write(dir.path().join("dump.rdb"), snapshot_of_redis(now_s - age_s)).unwrap();
        let server = Server::start_in(dir, &APPEND_ONLY).unwrap();
        let what = format!("{requests:?}, {age_s} s");
        assert_eq!(get(&mut server.connect(), "k").as_deref(), Some(expected), "{what}");
        assert!(server.names().iter().any(|name| name.starts_with(preserved)), "{what}");
    }
}

#[test]
fn a_restored_older_append_only_file_is_loaded() {
    let server = Server::start(&APPEND_ONLY);
    let mut client = server.connect();
    client.call(&["set", "k", "v"]);
    let copies = tempfile::tempdir().unwrap();
    copy_directory(&server.dir.path().join("appendonlydir"), copies.path());
    client.call(&["flushall"]);
    client.call(&["set", "other", "v"]);
    client.call(&["save"]);
    let dir = server.kill();
    fs::remove_dir_all(dir.path().join("appendonlydir")).unwrap();
    copy_directory(copies.path(), &dir.path().join("appendonlydir"));
    let server = Server::start_in(dir, &APPEND_ONLY).unwrap();
    assert_eq!(get(&mut server.connect(), "k").as_deref(), Some("v"));
    // The snapshot is retained: the next save would overwrite it, and it has data that the AOF does not.
    let is_kept = |name: &String| name.starts_with("dump.rdb.kept-");
    assert_eq!(server.names().iter().filter(|name| is_kept(name)).count(), 1);
    let server = Server::start_in(server.kill(), &APPEND_ONLY).unwrap();
    assert_eq!(server.names().iter().filter(|name| is_kept(name)).count(), 1);
}

#[test]
fn a_snapshot_saved_with_aof_disabled_is_retained_next_to_the_older_aof() {
    let server = Server::start(&APPEND_ONLY);
    server.connect().call(&["set", "k", "older"]);
    let server = Server::start_in(server.kill(), &[]).unwrap();
    let mut client = server.connect();
    client.call(&["set", "k", "later"]);
    client.call(&["save"]);
    let server = Server::start_in(server.kill(), &APPEND_ONLY).unwrap();
    let mut client = server.connect();
    assert_eq!(get(&mut client, "k").as_deref(), Some("older"));
    client.call(&["save"]);
    // Restore the retained file as the log describes.
    let dir = server.kill();
    let names = fs::read_dir(dir.path()).unwrap().flatten().map(|entry| entry.path());
    let kept: Vec<_> = names.filter(|path| path.to_string_lossy().contains("kept-")).collect();
    assert_eq!(kept.len(), 1, "{kept:?}");
    put(&kept[0], &dir.path().join("dump.rdb"));
    let server = Server::start_in(dir, &APPEND_ONLY).unwrap();
    assert_eq!(get(&mut server.connect(), "k").as_deref(), Some("later"));
}

#[test]
fn a_file_with_a_corrupt_value_is_loaded_only_on_request_and_is_retained() {
    const ODD_SET: &[u8] = b"\x0b\x03odd\x0c\x02\0\0\0\x02\0\0\0\x05\0\x03\0";
    const OF_A_MODULE: &[u8] =
        b"\x07\x03doc\x81\x45\xe2\x52\x38\xdf\x91\x30\x03\x05\xc3\x02\x05\x00a\x00";
    for (options, name, saves) in
        [(&[][..], "dump.rdb", "save"), (&APPEND_ONLY, "appendonlydir/base.rdb", "bgrewriteaof")]
    {
        for (lost, count) in [(ODD_SET, 1), (OF_A_MODULE, 0), (&[][..], 0)] {
            let mut dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(name);
            let directory = path.parent().unwrap().to_owned();
            fs::create_dir_all(&directory).unwrap();
            let bytes = [b"REDIS0010", lost, b"\x00\x01k\x01v\xff", &[0; 8]].concat();
            fs::write(&path, &bytes).unwrap();
            if !options.is_empty() {
                let manifest = "file base.rdb seq 1 type b\n";
                fs::write(directory.join("appendonly.aof.manifest"), manifest).unwrap();
            }
            let kept = |directory: &Path| {
                let paths = fs::read_dir(directory).unwrap().flatten().map(|entry| entry.path());
                paths.filter(|path| path.to_string_lossy().contains(".rdb.kept-")).collect()
            };
            if count > 0 {
                // The hard link of a backup script is no consent to the loss.
                fs::hard_link(&path, dir.path().join("hourly.rdb")).unwrap();
                let (same_dir, output_text) = Server::start_in(dir, options).err().unwrap();
                assert!(output_text.contains("the values of 1 keys are corrupt"), "{output_text}");
                dir = same_dir;
            }
            // The loss is accepted once and the file is retained once, however often it is loaded.
            let server =
                Server::start_in(dir, &[options, &["--allow-dropped-keys"]].concat()).unwrap();
            let server = Server::start_in(server.kill(), options).unwrap();
            let mut client = server.connect();
            assert_eq!(get(&mut client, "k").as_deref(), Some("v"));
            client.call(&[saves]);
            let is_replaced = || fs::read(&path).map_or(true, |found| found != bytes);
            wait_until(is_replaced, || format!("{name} stays"));
            let kept: Vec<_> = kept(&directory);
            assert_eq!(kept.len(), count, "{name}: {kept:?}");
            assert!(kept.iter().all(|path| fs::read(path).unwrap() == bytes), "{name}");
        }
    }
}

#[test]
fn allow_empty_start_sets_aside_only_a_corrupt_snapshot() {
    const ALLOW: [&str; 1] = ["--allow-empty-start"];
    let server = Server::start(&[]);
    server.connect().call(&["set", "k", "v"]);
    server.connect().call(&["save"]);
    let server = Server::start_in(server.kill(), &ALLOW).unwrap();
    assert_eq!(get(&mut server.connect(), "k").as_deref(), Some("v"));
    let intact = fs::read(server.dir.path().join("dump.rdb")).unwrap();
    let mut flipped = intact.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let directory_with = |bytes: &[u8]| {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("dump.rdb"), bytes).unwrap();
        dir
    };
    for corrupt in [&flipped[..], &intact[..intact.len() / 2], b"no snapshot", b""] {
        let (dir, output_text) = Server::start_in(directory_with(corrupt), &[]).err().unwrap();
        assert!(output_text.contains(ALLOW[0]), "{output_text}");
        let server = Server::start_in(dir, &ALLOW).unwrap();
        assert_eq!(get(&mut server.connect(), "k"), None);
        let names = server.names();
        let kept = names.iter().find(|name| name.starts_with("dump.rdb.kept-")).unwrap();
        assert_eq!(fs::read(server.dir.path().join(kept)).unwrap(), corrupt);
        assert!(Server::start_in(server.kill(), &[]).is_ok());
    }
    // A newer release can load this file.
    let newer = [b"REDIS0079", &intact[9..]].concat();
    assert!(Server::start_in(directory_with(&newer), &ALLOW).is_err());
}

#[test]
fn keys_deleted_with_aof_disabled_stay_deleted() {
    for saves in [&[][..], &["before"], &["after"]] {
        let server = Server::start(&APPEND_ONLY);
        let mut client = server.connect();
        if saves == ["before"] {
            client.call(&["save"]);
        }
        client.call(&["set", "session", "secret"]);
        client.set("appendonly", "no");
        client.call(&["flushall"]);
        if saves == ["after"] {
            client.call(&["save"]);
        }
        let server = Server::start_in(server.kill(), &[]).unwrap();
        assert_eq!(get(&mut server.connect(), "session"), None, "{saves:?}");
    }
}

#[test]
fn each_append_only_file_begins_in_the_first_database() {
    let dir = tempfile::tempdir().unwrap();
    let directory = dir.path().join("appendonlydir");
    fs::create_dir(&directory).unwrap();
    let write = |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
    let set = |key: &str| format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n$1\r\nv\r\n");
    write("base", &format!("*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n{}", set("a")));
    write("incr", &set("b"));
    write("appendonly.aof.manifest", "file base seq 1 type b\nfile incr seq 1 type i\n");
    let server = Server::start_in(dir, &APPEND_ONLY).unwrap();
    assert_eq!(get(&mut server.connect(), "b").as_deref(), Some("v"));
}

#[test]
fn a_second_server_whose_files_are_the_same_is_refused() {
    for options in [&APPEND_ONLY[..], &["--save", "3600 1"]] {
        let first = Server::start(options);
        first.connect().call(&["set", "k", "v"]);
        let path = first.dir.path().to_str().unwrap();
        let there = [&["--dir", path], options].concat();
        let (elsewhere, output_text) =
            Server::start_in(tempfile::tempdir().unwrap(), &there).err().unwrap();
        assert!(output_text.contains(&format!("The directory {path} is in use")), "{output_text}");
        // A cache may share the directory, but cannot enable the persistence that was rejected above.
        let cache = Server::start_in(elsewhere, &["--dir", path]).unwrap();
        let mut client = cache.connect();
        let setting = options[0].trim_start_matches("--");
        let reply = client.call(&["config", "set", setting, options[1]]);
        let refusal = format!("{reply:?}");
        assert!(matches!(reply, Value::Error(_)), "{refusal}");
        // It cannot write those files on demand either.
        client.call(&["bgrewriteaof"]);
        if options == APPEND_ONLY {
            let mut has_failed = || {
                let Value::Bulk(info) = client.call(&["info", "persistence"]) else { return false };
                String::from_utf8_lossy(&info).contains("aof_last_bgrewrite_status:err")
            };
            wait_until(&mut has_failed, || "the rewrite does not fail".to_owned());
        }
        // The lock belongs to the process and does not outlive it.
        let is_kept = options == APPEND_ONLY;
        let server = Server::start_in(first.kill(), options).unwrap();
        assert_eq!(get(&mut server.connect(), "k").is_some(), is_kept);
    }
}

#[test]
fn caches_share_a_directory_and_have_distinct_node_ids() {
    let shared = tempfile::tempdir().unwrap();
    let path = shared.path().to_str().unwrap();
    let caches: Vec<Server> = std::thread::scope(|scope| {
        let start = || Server::start(&["--dir", path]);
        let threads: Vec<_> = (0..3).map(|_| scope.spawn(start)).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let ids = fs::read_dir(shared.path()).unwrap().flatten();
    let ids = ids.filter(|entry| entry.path().extension().is_some_and(|ending| ending == "id"));
    let mut texts: Vec<_> = ids.map(|entry| fs::read_to_string(entry.path()).unwrap()).collect();
    texts.sort();
    texts.dedup();
    assert_eq!(texts.len(), caches.len());
}

#[test]
fn a_read_only_directory_does_not_prevent_startup() {
    // Not even root can create a file there.
    for options in [&["--dir", "/proc"][..], &["--dir", "/proc", "--save", "3600 1"]] {
        let server = Server::start(options);
        let mut client = server.connect();
        assert_eq!(client.call(&["set", "k", "v"]), Value::Simple("OK".into()));
        assert!(matches!(client.call(&["save"]), Value::Error(_)));
    }
}

#[test]
fn temporary_files_of_a_killed_server_are_removed() {
    let server = Server::start(&APPEND_ONLY);
    let mut client = server.connect();
    client.fill(100);
    client.set("rdb-key-save-delay", "10000000");
    client.call(&["bgrewriteaof"]);
    let directory = server.dir.path().join("appendonlydir");
    let temporaries = |directory: &Path| {
        let names = fs::read_dir(directory).unwrap().flatten().map(|entry| entry.file_name());
        let names = names.map(|name| name.to_string_lossy().into_owned());
        // A temporary manifest remains until the next change of the manifest, which reuses its name.
        names.filter(|name| name.starts_with("temp-") && !name.ends_with(".manifest")).count()
    };
    wait_until(|| temporaries(&directory) > 0, || "no rewrite starts".to_owned());
    client.call(&["bgsave"]);
    server.wait_for_file("temp-", true);
    // A server that shares the directory does not remove the files while their owner is running.
    let path = server.dir.path().to_str().unwrap().to_owned();
    drop(Server::start(&["--dir", &path]));
    assert!(temporaries(&directory) > 0 && temporaries(server.dir.path()) > 0);
    let server = Server::start_in(server.kill(), &APPEND_ONLY).unwrap();
    assert_eq!(temporaries(&directory) + temporaries(server.dir.path()), 0);
}
