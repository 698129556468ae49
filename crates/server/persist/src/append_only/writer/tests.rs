//! Tests the writer on an in-memory disk, with invalid requests and under heavy load.

use super::*;
use crate::append_only::{flush, stop};
use crate::snapshot::SnapshotPoint;
use base::disk::Disk;
use base::disk::memory::MemoryDisk;
use conf::Settings;
use oplog::{Batch, Framing};
use std::sync::mpsc::channel;

fn node(disk: &MemoryDisk, is_on: bool) -> Arc<Node> {
    let settings = Arc::new(Settings::default());
    settings.appendonly.set(is_on);
    settings.dir.set(b"/data"[..].into());
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let node = Node::new(Arc::new(Settings::default()), &[], 1);
    let node = Arc::new(node.another(settings, disk, 1));
    node.role().restart_history();
    node
}

/// Appends a request of more than `bytes` bytes to the log.
fn log(node: &Node, bytes: usize) {
    let mut batch = Batch::new();
    batch.begin();
    batch.command(0, &[b"SET", b"k", &vec![b'v'; bytes]]);
    batch.finish(Framing::Plain);
    node.role().log().append(&batch);
    node.role().log().wake_reader();
}

/// Returns a writer with an open incremental file and no thread.
fn open_writer(node: &Arc<Node>) -> Box<Writer> {
    let reader = node.role().log().pinned_reader(node.role().log().end()).expect("a reader");
    let mut writer = Box::new(Writer::new(node, Arc::default()));
    let (appender, manifest) = writer.next_increment().expect("an increment");
    writer.manifest = manifest;
    writer.open = Some(OpenIncrement::new(appender, reader, IncrementStart::default(), None));
    writer
}

fn rewrite(node: &Node) {
    let exclusive = node.data().keyspace().global_lock.exclusive();
    super::rewrite(node, &exclusive).expect("begun");
}

#[test]
fn second_rewrite_of_a_starting_aof_fails() {
    let disk = MemoryDisk::default();
    let node = node(&disk, false);
    start(&node, None).expect("a start");
    node.settings().appendonly.set(true);
    disk.hold_syncs(Some("temp-rewriteaof"));
    rewrite(&node);
    base::poll::until(|| disk.is_held());
    // Pretend that no rewrite is in progress.
    let number = node.persistence().append_only().status().rewrites_begun;
    node.persistence().append_only().refuse_rewrite(number);
    rewrite(&node);
    log(&node, 10);
    flush(&node).expect("a flush");
    assert!(
        !node.persistence().append_only().status().is_rewriting()
            && !node.persistence().append_only().status().is_listed
    );
    disk.hold_syncs(None);
    base::poll::until(|| node.persistence().append_only().status().is_listed);
    log(&node, 10);
    flush(&node).expect("a flush");
    assert_eq!(node.persistence().append_only().status().rewrites, 1, "the first went on");
    assert!(node.persistence().append_only().is_durable(node.role().log().end()));
    // The writer appends to the file that a restart would load.
    let listed = directory(node.settings(), node.persistence().disk())
        .open()
        .expect("sound")
        .expect("a manifest");
    let names: Vec<&str> = listed.pieces().map(|piece| piece.name.as_str()).collect();
    assert_eq!(names, ["appendonly.aof.1.base.rdb", "appendonly.aof.1.incr.aof"]);
    let path = directory(node.settings(), node.persistence().disk()).file(names[1]);
    let bytes = disk.bytes(&path).expect("an increment");
    assert_eq!(bytes.windows(10).filter(|bytes| bytes == b"vvvvvvvvvv").count(), 2);
    stop(&node).expect("closed");
}

#[test]
fn end_of_the_rewrite_is_visible_when_a_new_aof_is_reported() {
    let disk = MemoryDisk::default();
    let node = node(&disk, false);
    start(&node, None).expect("a start");
    let (sender, receiver) = channel();
    let seen = Arc::downgrade(&node);
    node.persistence().append_only().set_waker(Box::new(move || {
        let told =
            seen.upgrade().map(|node| node.persistence().append_only().status().is_rewriting());
        sender.send(told).expect("a receiver");
    }));
    log(&node, 10);
    node.persistence().append_only().wake_when_durable(node.role().log().end());
    node.settings().appendonly.set(true);
    rewrite(&node);
    assert_eq!(receiver.recv().expect("told"), Some(false));
    stop(&node).expect("closed");
}

#[test]
fn fast_growing_log_does_not_starve_the_writer() {
    let disk = MemoryDisk::default();
    let node = node(&disk, true);
    let mut writer = open_writer(&node);
    log(&node, 2 * PIECES_AT_ONCE * PIECE_BYTES_MAX);
    let now = base::clock::monotonic();
    assert!(writer.write(now), "more data remains");
    writer.sync().expect("a sync in the middle of a batch");
    assert!(node.persistence().append_only().status().written < node.role().log().end());
    // `write_all` writes the entire log.
    writer.write_all();
    assert_eq!(
        writer.open.as_ref().map(|open| open.offsets.written()),
        Some(node.role().log().end())
    );
    assert!(!writer.write(now), "there is no more");
}

#[test]
fn written_data_is_synced_when_the_disk_is_full() {
    let disk = MemoryDisk::default();
    let node = node(&disk, true);
    let mut writer = open_writer(&node);
    log(&node, 10);
    let now = base::clock::monotonic();
    assert!(!writer.write(now));
    let end = node.role().log().end();
    writer.retry_at = Some(now + RETRY);
    writer = writer.sync_if_due(now + SYNC_AGE);
    assert_eq!(writer.open.as_ref().map(|open| open.offsets.synced()), Some(end));
}

#[test]
fn deferred_sync_keeps_the_writer_asleep() {
    let disk = MemoryDisk::default();
    let node = node(&disk, true);
    node.settings().no_appendfsync_on_rewrite.set(true);
    let mut writer = open_writer(&node);
    log(&node, 10);
    let now = base::clock::monotonic();
    assert!(!writer.write(now));
    assert_eq!(writer.wakes_at(now), Some(now + SYNC_AGE));
    let exclusive = node.data().keyspace().global_lock.exclusive();
    let point = SnapshotPoint::take(&node, &exclusive, rdb::Dialect::Redis).expect("a cut");
    drop(exclusive);
    node.persistence().saves().begin(point.scan(), 0);
    let later = now + SYNC_AGE;
    writer = writer.sync_if_due(later);
    assert_eq!(writer.wakes_at(later), Some(later + SLEEP));
    point.discard(&node);
}

#[test]
fn a_waiting_client_makes_the_sync_due() {
    let node = node(&MemoryDisk::default(), true);
    let mut writer = open_writer(&node);
    log(&node, 10);
    let now = base::clock::monotonic();
    let end = node.role().log().end();
    writer.write(now);
    writer = writer.sync_if_due(now);
    assert!(!node.persistence().append_only().is_durable(end));
    writer.handle.request_sync(end);
    writer.take_requests();
    writer = writer.sync_if_due(now);
    assert!(node.persistence().append_only().is_durable(end));
    log(&node, 10);
    writer.write(now);
    assert_eq!(writer.sync_at(), Some(now + SYNC_AGE), "the request applies once");
}

#[test]
fn an_inline_write_during_a_sync_is_acknowledged_but_not_durable() {
    let disk = MemoryDisk::default();
    let node = node(&disk, true);
    let mut writer = open_writer(&node);
    node.persistence().append_only().set_writer(writer.handle.clone());
    log(&node, 10);
    let now = base::clock::monotonic();
    let first = node.role().log().end();
    writer.write(now);
    writer.slow_until = Millis(0);
    disk.hold_syncs(Some(".incr"));
    let syncing = thread::spawn(move || writer.sync_if_due(now + SYNC_AGE));
    base::poll::until(|| disk.is_held());
    assert!(InlineWrite::begin(&node, now).is_none(), "there is nothing to write");
    log(&node, 10);
    let second = node.role().log().end();
    assert!(node.must_hold(second, now));
    InlineWrite::begin(&node, now).expect("the writer").run();
    assert!(!node.must_hold(second, now) && node.must_hold(second, now + OVERDUE_AGE));
    disk.hold_syncs(None);
    let writer = syncing.join().expect("a sync");
    assert_eq!(node.persistence().append_only().durable(), Some(first));
    assert_eq!(writer.sync_at(), Some(now + SYNC_AGE + SYNC_AGE));
}

#[test]
fn a_slow_write_suspends_inline_writes() {
    let node = node(&MemoryDisk::default(), true);
    let mut writer = open_writer(&node);
    node.persistence().append_only().set_writer(writer.handle.clone());
    log(&node, 10);
    writer.slow_until = inline::slow_until(Millis(90), Millis(100));
    let begins = |now| InlineWrite::begin(&node, Millis(now)).is_some();
    assert_eq!(writer.lend(SLEEP, || [299, 300].map(begins)).1, [false, true]);
}

#[test]
fn a_steady_stream_does_not_wake_the_writer_of_a_replica() {
    let node = node(&MemoryDisk::default(), true);
    let mut writer = open_writer(&node);
    log(&node, 10);
    writer.write(base::clock::monotonic());
    let log = node.role().log();
    log.set_mode(Mode::Proxy);
    let next = writer.wrote_at + REPLICA_WRITE_INTERVAL;
    assert!(writer.wakes_at(writer.wrote_at).is_some_and(|at| at <= next));
    log.append_raw(b"*1\r\n$4\r\nPING\r\n");
    assert!(!log.wake_reader());
    assert_eq!(writer.wakes_at(next), None);
}
