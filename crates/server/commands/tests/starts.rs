//! Tests of startup with an existing append-only file: the offset at which it resumes, and under which replication ID.

mod client;
#[path = "../../../storage/rdb/tests/corpus/servers.rs"]
mod servers;

use base::disk::Disk;
use base::disk::memory::MemoryDisk;
use base::{HostPort, Millis, Offset};
use client::Client;
use conf::Settings;
use engine::Node;
use engine::connections::mailbox::Mailbox;
use engine::data::expiry::Expirer;
use engine::pipeline::Worker;
use persist::append_only::{self, AofTail, load};
use persist::snapshot::LoadOptions;
use std::path::Path;
use std::sync::Arc;

/// Loads the files on `disk` into a node without starting its append-only writer.
fn loaded(disk: &MemoryDisk) -> (Arc<Node>, Option<AofTail>) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let settings = Arc::new(Settings::default());
    settings.appendonly.set(true);
    settings.dir.set(b"/data"[..].into());
    let template = Node::new(Arc::clone(&settings), &commands::all(), 1);
    let node = Arc::new(template.another(settings, disk, 8));
    node.set_mailboxes(vec![Arc::new(Mailbox::new(Box::new(|| ())))]);
    let directory = append_only::directory(node.settings(), node.persistence().disk());
    let found = load::find(&directory, None).expect("a file or none");
    let tail = found.map(|found| {
        let options = LoadOptions::of(&node, None);
        let loaded = load::load(&node, &directory, found, options).expect("a complete file");
        loaded.dataset.adopt(&node);
        loaded.tail
    });
    (node, tail)
}

/// Returns a disk whose append-only file contains `set k 1`.
fn one_key() -> MemoryDisk {
    let disk = MemoryDisk::default();
    let (node, tail) = loaded(&disk);
    append_only::start(&node, tail).expect("a start");
    Client::new(&node).run("set k 1");
    append_only::stop(&node).expect("a flush");
    disk
}

/// Files written by commit 45a0b29. Every later version must load them completely and resume where they end.
#[test]
fn a_directory_of_an_earlier_version_is_opened() {
    let disk = MemoryDisk::default();
    let dir_path = Path::new("/data/appendonlydir");
    let manifest = b"file appendonly.aof.2.base.rdb seq 2 type b\nfile appendonly.aof.2.incr.aof seq 2 type i\n";
    for (name, bytes) in [
        ("appendonly.aof.2.base.rdb", servers::unhex(servers::BASE)),
        ("appendonly.aof.2.incr.aof", servers::unhex(servers::INCREMENT)),
        ("appendonly.aof.manifest", manifest.to_vec()),
    ] {
        disk.put(&dir_path.join(name), &bytes);
    }
    let (node, tail) = loaded(&disk);
    append_only::start(&node, tail).expect("a start");
    check_file_continues(&node);
    let mut client = Client::new(&node);
    assert_eq!(client.run("get behind"), "$8\r\nthe base\r\n");
    assert_eq!(client.run("hmget hash f n late"), "*3\r\n$1\r\nv\r\n$1\r\n1\r\n$1\r\nx\r\n");
    assert_eq!(client.run("hpexpiretime fields fields 1 g"), "*1\r\n:4102444800000\r\n");
    assert_eq!(client.run("dbsize"), ":19\r\n");
    append_only::stop(&node).expect("a flush");
}

/// Checks that the file receives the contents of the log and is not recreated.
fn check_file_continues(node: &Node) {
    append_only::flush(node).expect("a flush");
    let facts = node.persistence().append_only().status();
    assert!(facts.is_listed && facts.scheduled.is_none(), "{facts:?}");
    assert_eq!(facts.synced, node.role().log().end());
}

fn become_replica(node: &Node) {
    let exclusive = node.data().keyspace().global_lock.exclusive();
    node.change_role(&exclusive, Some(HostPort::new("127.0.0.1", 1)), engine::role::Actor::Startup)
        .expect("a legal change");
}

const SET_K_2: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\n2\r\n";

#[test]
fn a_log_that_has_advanced_since_the_file_was_loaded_is_refused() {
    let disk = one_key();
    let (node, tail) = loaded(&disk);
    Client::new(&node).run("set k 2");
    let error = append_only::start(&node, tail).expect_err("a gap");
    assert!(matches!(error, append_only::StartError::Gap(..)), "{error}");
}

#[test]
fn nothing_expires_while_data_is_loaded() {
    let (node, _) = loaded(&MemoryDisk::default());
    Client::new(&node).run("set k 1 px 1");
    base::clock::pass(Millis(10));
    let end = node.role().log().end();
    let mut worker = Worker::new(&node).expect("a reader slot");
    let mut step = |is_loading: bool| {
        node.set_loading(is_loading);
        worker.enter();
        let mut expirer = Expirer::new(0, 1);
        // A step ends after 1 ms, but visits at least one shard.
        for _ in 0..keyspace::SHARD_COUNT {
            expirer.step(&mut worker);
        }
        worker.leave();
        node.role().log().end()
    };
    assert_eq!(step(true), end);
    assert!(step(false) > end);
}

#[test]
fn a_replica_that_resumes_its_history_keeps_its_file() {
    let disk = one_key();
    let (node, tail) = loaded(&disk);
    let before = node.role().replication().state().history();
    append_only::start(&node, tail).expect("a start");
    // A server does this at startup, and reverts it when its primary accepts a partial resync.
    node.role().restart_history();
    become_replica(&node);
    node.role().continue_history(
        &node.data().keyspace().global_lock.exclusive(),
        before.replid,
        None,
    );
    node.role().log().append_raw(SET_K_2);
    check_file_continues(&node);
    let end = node.role().log().end();
    append_only::stop(&node).expect("a flush");
    let directory = append_only::directory(node.settings(), node.persistence().disk());
    let found = load::find(&directory, None).expect("readable").expect("a file");
    assert_eq!(found.place.map(|place| (place.replid, place.offset)), Some((before.replid, end)));
    assert!(found.histories.iter().all(|name| *name == before.replid), "{:?}", found.histories);
}

#[test]
fn later_writes_belong_to_the_latest_replication_id() {
    let disk = one_key();
    let (node, tail) = loaded(&disk);
    append_only::start(&node, tail).expect("a start");
    node.role().restart_history();
    // The node becomes a replica and then a primary again before any write.
    node.role().restart_history();
    Client::new(&node).run("set k 2");
    check_file_continues(&node);
    let place = (node.role().replication().state().history().replid, node.role().log().end());
    append_only::stop(&node).expect("a flush");
    let directory = append_only::directory(node.settings(), node.persistence().disk());
    let found = load::find(&directory, None).expect("readable").expect("a file");
    assert_eq!(found.place.map(|place| (place.replid, place.offset)), Some(place));
}

#[test]
fn a_file_created_at_startup_continues_in_the_database_of_the_stream() {
    for is_snapshot in [true, false] {
        let disk = MemoryDisk::default();
        let (node, _) = loaded(&disk);
        node.settings().aof_use_rdb_preamble.set(is_snapshot);
        // Simulate loading a replica's snapshot.
        node.role().log().reset(Offset(100));
        node.role().replication().set_stream_db(5);
        append_only::start(&node, None).expect("a start");
        become_replica(&node);
        node.role().log().append_raw(SET_K_2);
        check_file_continues(&node);
        append_only::stop(&node).expect("a flush");
        let mut keys = Vec::new();
        let (again, _) = loaded(&disk);
        again.data().keyspace().each_shard(|_, shard| {
            keys.extend(
                shard.all_dbs().filter(|(_, db)| !db.is_empty()).map(|(db, _)| db.number()),
            );
        });
        assert_eq!(keys, [5], "{is_snapshot}");
    }
}

/// Advances the clock by more than 1 s. Returns the Unix time in seconds from before.
fn pass_a_second() -> u64 {
    let now_s = base::clock::unix().0 / 1000;
    base::clock::pass(Millis(1001));
    now_s
}

/// Restores `disk` to the end of second `until` and returns the value of `k`, or the error message.
fn restored(disk: &MemoryDisk, until: u64) -> Result<String, String> {
    let (node, _) = loaded(&MemoryDisk::default());
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let directory = append_only::directory(node.settings(), &disk);
    let found = load::find(&directory, Some(until)).map_err(|error| error.to_string())?;
    let options = LoadOptions::of(&node, None);
    let loaded = load::load(&node, &directory, found.ok_or("no file")?, options);
    loaded.map_err(|error| error.to_string())?.dataset.adopt(&node);
    Ok(Client::new(&node).run("get k"))
}

fn rewrite(node: &Node) {
    Client::new(node).run("bgrewriteaof");
    base::poll::until(|| !node.persistence().append_only().status().is_rewriting());
}

#[test]
fn times_before_a_rewrite_cannot_be_restored() {
    for is_snapshot in [true, false] {
        let disk = MemoryDisk::default();
        let (node, tail) = loaded(&disk);
        node.settings().aof_timestamp_enabled.set(true);
        node.settings().aof_use_rdb_preamble.set(is_snapshot);
        append_only::start(&node, tail).expect("a start");
        let before = pass_a_second();
        Client::new(&node).run("set k 1");
        append_only::flush(&node).expect("a flush");
        let first = pass_a_second();
        Client::new(&node).run("set k 2");
        append_only::flush(&node).expect("a flush");
        assert_eq!(restored(&disk, first).as_deref(), Ok("$1\r\n1\r\n"));
        assert_eq!(restored(&disk, before).as_deref(), Ok("$-1\r\n"));
        assert!(restored(&disk, before - 1000).is_err(), "from before there was a file");
        let second = pass_a_second();
        rewrite(&node);
        let rewritten = pass_a_second();
        Client::new(&node).run("set k 3");
        append_only::flush(&node).expect("a flush");
        for forgotten in [first, second] {
            let error = restored(&disk, forgotten).expect_err("a later state");
            let file =
                if is_snapshot { "appendonly.aof.2.base.rdb" } else { "appendonly.aof.2.base.aof" };
            assert!(error.contains(file), "{error}");
            let from =
                error.split_whitespace().filter_map(|word| word.parse::<u64>().ok()).next_back();
            assert!(from.is_some_and(|from| (second + 1..=rewritten).contains(&from)), "{error}");
        }
        assert_eq!(restored(&disk, rewritten).as_deref(), Ok("$1\r\n2\r\n"));
        assert_eq!(restored(&disk, u64::MAX).as_deref(), Ok("$1\r\n3\r\n"));
        append_only::stop(&node).expect("a flush");
    }
}

#[test]
fn an_incremental_file_records_the_second_of_its_snapshot_point() {
    let disk = MemoryDisk::default();
    let (node, tail) = loaded(&disk);
    node.settings().aof_timestamp_enabled.set(true);
    append_only::start(&node, tail).expect("a start");
    let in_one_second = |increment: u32| {
        let began = base::clock::unix().0 / 1000;
        Client::new(&node).run("set k 1");
        append_only::flush(&node).expect("a flush");
        rewrite(&node);
        Client::new(&node).run("set k 2");
        append_only::flush(&node).expect("a flush");
        let name = format!("/data/appendonlydir/appendonly.aof.{increment}.incr.aof");
        (base::clock::unix().0 / 1000 == began).then_some((began, name))
    };
    let (second, name) = (2..).find_map(in_one_second).expect("a second");
    let path = Path::new(&name);
    let text = String::from_utf8(disk.bytes(path).expect("a file")).expect("text");
    assert!(text.contains(&format!("#TS:{second}\r\n")), "{text}");
    append_only::stop(&node).expect("a flush");
}

#[test]
fn nothing_is_written_after_a_stop_returns() {
    for _ in 0..100 {
        let disk = one_key();
        let file = disk.bytes(Path::new("/data/appendonlydir/appendonly.aof.1.incr.aof"));
        let text = String::from_utf8(file.expect("a file")).expect("text");
        let last = text.lines().next_back().expect("a line");
        assert!(last.starts_with("#SUM:"), "{text}");
    }
}

#[test]
fn a_file_without_times_is_restored_to_its_end_only() {
    let disk = one_key();
    let end = pass_a_second();
    assert_eq!(restored(&disk, end).as_deref(), Ok("$1\r\n1\r\n"));
    let (node, tail) = loaded(&disk);
    append_only::start(&node, tail).expect("a start");
    Client::new(&node).run("set k 2");
    append_only::stop(&node).expect("a flush");
    let error = restored(&disk, end).expect_err("a later state");
    assert!(error.contains("appendonly.aof.1.incr.aof"), "{error}");
    assert_eq!(restored(&disk, u64::MAX).as_deref(), Ok("$1\r\n2\r\n"));
}

#[test]
fn requests_after_a_snapshot_in_one_file_are_restored_to_their_end_only() {
    let disk = one_key();
    let base = disk.bytes(Path::new("/data/appendonlydir/appendonly.aof.1.base.rdb"));
    let mut single = base.expect("a base");
    single.extend_from_slice(SET_K_2);
    let disk = MemoryDisk::default();
    let now_s = pass_a_second();
    disk.put(Path::new("/data/appendonly.aof"), &single);
    let error = restored(&disk, now_s).expect_err("a later state");
    assert!(error.contains("time that appendonly.aof can be restored to"), "{error}");
    assert_eq!(restored(&disk, u64::MAX).as_deref(), Ok("$1\r\n2\r\n"));
}
