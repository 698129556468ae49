//! Tests the append-only file under power loss, process kills and failing disk calls.
//!
//! A node without sockets writes to an in-memory disk from several threads, whose replies pass the same reply barrier
//! as those of clients. The test then cuts the power or kills the process, and compares what the next start loads with
//! what was acknowledged. Time is simulated.
//!
//! Each thread increments its own keys, so the loaded value must be at least the last acknowledged write and at most
//! the last attempted one.

mod client;

use base::disk::Disk;
use base::disk::memory::{Fault, MemoryDisk};
use base::random::Random;
use base::{Millis, Offset, RunId, clock};
use client::Client;
use conf::{AppendFsync, ProtectedAction, Settings};
use engine::Node;
use engine::connections::mailbox::Mailbox;
use engine::gates::FILE;
use engine::role::{Actor, LocalRole};
use keyspace::StoredEntry;
use persist::append_only::{self, AofTail, load};
use persist::snapshot::LoadOptions;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use structures::ValueRef;

/// The number of writer threads.
const WRITERS: u64 = 3;
/// The number of power cuts and kills per policy, in a short run and in a long one.
const CYCLES: [u64; 2] = [100, 5_000];
/// The maximum number of checks for whether a recovered disk is used again.
const CHECKS_MAX: u32 = 100_000;

fn cycles() -> u64 {
    CYCLES[usize::from(std::env::var_os("PROPTEST_CASES").is_some())]
}

fn settings(policy: AppendFsync) -> Arc<Settings> {
    let settings = Arc::new(Settings::default());
    settings.appendonly.set(true);
    settings.enable_debug_command.set(ProtectedAction::Yes);
    settings.appendfsync.set(policy);
    settings.dir.set(b"/data"[..].into());
    settings
}

/// A value of each type and encoding, in two databases.
const EVERY_TYPE: &[&str] = &[
    "set text value",
    "set number 12345",
    "set fleeting value pxat 32503680000000",
    "rpush short a b 1 2",
    "sadd numbers 1 2 3",
    "sadd words a b 3",
    "zadd scores 1 a 2.5 b inf c -inf d",
    "sadd leaving a b",
    "pexpirememberat leaving a 32503680000000",
    "zadd falling 1 a 2 b",
    "pexpirememberat falling a 32503680000000",
    "hset pairs a 1 b 2",
    "hset ending a 1 b 2",
    "hpexpireat ending 32503680000000 fields 1 a",
    "xadd stream 1-1 a b",
    "xadd stream 1-2 a c",
    "xgroup create stream readers 0",
    "xreadgroup group readers reader count 1 streams stream >",
    "pfadd estimate a b c",
    "select 9",
    "set other value",
];

/// Starts a node from the files on `disk`, as a server does.
fn start(template: &Node, disk: &MemoryDisk, policy: AppendFsync) -> Result<Arc<Node>, String> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let node = Arc::new(template.another(settings(policy), Arc::clone(&disk), 8));
    node.set_mailboxes(vec![Arc::new(Mailbox::new(Box::new(|| ())))]);
    let directory = append_only::directory(node.settings(), &disk);
    let options = LoadOptions::of(&node, None);
    let found = load::find(&directory, None).map_err(|error| error.to_string())?;
    let loaded = found.map(|found| load::load(&node, &directory, found, options));
    let loaded = loaded.transpose().map_err(|error| error.to_string())?;
    let tail: Option<AofTail> = loaded.map(|loaded| {
        loaded.dataset.adopt(&node);
        loaded.tail
    });
    append_only::start(&node, tail).map_err(|error| error.to_string())?;
    node.role().restart_history();
    Ok(node)
}

/// Waits until the reply to `client` can be sent. Returns false if `gone` is set first.
fn passes(client: &Client<'_>, gone: &AtomicBool) -> bool {
    while client.node.must_hold(client.session.last_write, clock::monotonic()) {
        if gone.load(Ordering::SeqCst) {
            return false;
        }
        base::poll::pause();
    }
    !gone.load(Ordering::SeqCst)
}

/// The writes of one thread to its keys: a counter, a list of the same length, and a pair.
#[derive(Default)]
struct WriterState {
    attempted: u64,
    /// The acknowledged writes and their times.
    acknowledged: Vec<(u64, Millis)>,
}

fn write(
    client: &mut Client<'_>,
    writer: u64,
    account: &mut WriterState,
    gone: &AtomicBool,
) -> bool {
    account.attempted += 1;
    let number = account.attempted;
    let lines = match number % 3 {
        0 => vec![format!("set c{writer} {number}")],
        1 => vec![format!("rpush l{writer} {number}"), format!("set c{writer} {number}")],
        _ => vec![
            "multi".to_owned(),
            format!("set p{writer} {number}"),
            format!("set q{writer} {number}"),
            format!("set c{writer} {number}"),
            "exec".to_owned(),
        ],
    };
    for line in lines {
        let reply = client.run(&line);
        if reply.starts_with('-') {
            return false;
        }
        if !passes(client, gone) {
            return true;
        }
    }
    account.acknowledged.push((number, clock::monotonic()));
    true
}

/// Returns the values of the strings and the lengths of the lists.
fn contents(node: &Node) -> BTreeMap<String, u64> {
    let mut client = Client::new(node);
    let mut held = BTreeMap::new();
    for writer in 0..WRITERS {
        for key in ["c", "p", "q"].map(|name| format!("{name}{writer}")) {
            let reply = client.run(&format!("get {key}"));
            let value = reply.lines().nth(1).map_or(0, |text| text.parse().expect("a number"));
            held.insert(key, value);
        }
        let reply = client.run(&format!("lrange l{writer} 0 -1"));
        let list: Vec<u64> = reply.lines().filter_map(|line| line.parse().ok()).collect();
        let expected: Vec<u64> = (0..list.len() as u64).map(|at| at * 3 + 1).collect();
        assert_eq!(list, expected, "a list has a gap");
        held.insert(format!("l{writer}"), list.len() as u64);
    }
    held
}

/// Compares the loaded data with the writes. Returns how many milliseconds of acknowledged writes were lost.
fn compare(held: &BTreeMap<String, u64>, accounts: &[WriterState], context: &str) -> u64 {
    let last = accounts.iter().filter_map(|account| account.acknowledged.last());
    let last = last.map(|&(_, at)| at).max().unwrap_or_default();
    let mut lost_ms = 0;
    for (writer, account) in accounts.iter().enumerate() {
        let count = held[&format!("c{writer}")];
        assert!(count <= account.attempted, "{context}: something was never written");
        assert_eq!(held[&format!("p{writer}")], held[&format!("q{writer}")], "{context}");
        let pair = held[&format!("p{writer}")];
        assert!(pair <= count && count <= pair + 3, "{context}: {held:?}");
        let gone = account.acknowledged.iter().find(|&&(number, _)| number > count);
        if let Some(&(_, at)) = gone {
            lost_ms = lost_ms.max(last.since(at).0.max(1));
        }
    }
    lost_ms
}

/// Writes for a while and stops the disk midway.
fn cycle(
    node: &Arc<Node>,
    disk: &MemoryDisk,
    accounts: &mut [WriterState],
    seed: u64,
) -> MemoryDisk {
    let mut random = Random::from_seed(seed);
    let gone = AtomicBool::new(false);
    let done = AtomicU64::new(0);
    let wanted = random.below(300);
    let power = random.one_in(2);
    let rewrites_at = random.below(600);
    let after = thread::scope(|scope| {
        for (writer, account) in accounts.iter_mut().enumerate() {
            let gone = &gone;
            let done = &done;
            scope.spawn(move || {
                let mut client = Client::new(node);
                while !gone.load(Ordering::SeqCst) {
                    if write(&mut client, writer as u64, account, gone) {
                        done.fetch_add(1, Ordering::SeqCst);
                    } else {
                        // Writes are refused only if the disk is off.
                        base::poll::pause();
                    }
                }
            });
        }
        let mut rewritten = false;
        let mut client = Client::new(node);
        while done.load(Ordering::SeqCst) < wanted {
            if !rewritten && done.load(Ordering::SeqCst) >= rewrites_at {
                client.run("bgrewriteaof");
                rewritten = true;
            }
            clock::pass(Millis(random.below(60)));
            base::poll::pause();
        }
        let after = if power { disk.cut_power(&mut random) } else { disk.kill() };
        gone.store(true, Ordering::SeqCst);
        after
    });
    // The disk is off, so the flush is expected to fail.
    let _ = append_only::stop(node);
    after
}

fn template() -> Node {
    Node::new(Arc::new(Settings::default()), &commands::all(), 1)
}

/// Runs the cycles, several per disk. Returns the milliseconds of writes lost in each.
fn run(policy: AppendFsync) -> Vec<u64> {
    let template = template();
    let mut lost = Vec::new();
    let mut seed = 0;
    while seed < cycles() {
        let mut disk = MemoryDisk::default();
        let mut accounts: Vec<WriterState> = (0..WRITERS).map(|_| WriterState::default()).collect();
        for generation in 0..4 {
            let node = start(&template, &disk, policy)
                .unwrap_or_else(|error| panic!("seed {seed}, start {generation}: {error}"));
            let held = contents(&node);
            let context = format!("{policy:?}, seed {seed}");
            lost.push(compare(&held, &accounts, &context));
            for (writer, account) in accounts.iter_mut().enumerate() {
                // The list receives every third number, so resume at the start of a group of three.
                let list = held[&format!("l{writer}")];
                let count = held[&format!("c{writer}")];
                *account = WriterState { attempted: count, acknowledged: Vec::new() };
                if count / 3 + u64::from(!count.is_multiple_of(3)) != list {
                    // The writer stopped between the two commands of a pair.
                    account.attempted = list * 3 - 2;
                }
            }
            disk = cycle(&node, &disk, &mut accounts, seed);
            seed += 1;
        }
    }
    lost
}

/// Returns the cycles that lost more than `threshold_ms` milliseconds, with their losses.
fn worse_than(threshold_ms: u64, lost: &[u64]) -> Vec<(usize, u64)> {
    lost.iter().copied().enumerate().filter(|&(_, ms)| ms > threshold_ms).collect()
}

#[test]
fn always_loses_nothing_that_was_acknowledged() {
    assert_eq!(worse_than(0, &run(AppendFsync::Always)), []);
}

#[test]
fn everysec_loses_a_second_of_acknowledged_writes_at_most() {
    let lost = run(AppendFsync::Everysec);
    let mut histogram = [0; 11];
    for &ms in &lost {
        histogram[usize::try_from(ms.div_ceil(100)).unwrap_or(10).min(10)] += 1;
    }
    // The first bucket counts cycles without loss; each further bucket covers 100 ms.
    eprintln!("everysec, milliseconds of acknowledged writes lost, by 100: {histogram:?}");
    assert_eq!(worse_than(1000, &lost), []);
    assert!(lost.iter().any(|&ms| ms > 0), "no power cut lost a write, so the test is ineffective");
}

/// Starts, writes, rewrites, writes and flushes, ignoring failures. Returns the node and the number of acknowledged
/// writes.
fn scenario(template: &Node, disk: &MemoryDisk) -> (Result<Arc<Node>, String>, u64) {
    let node = match start(template, disk, AppendFsync::Always) {
        Ok(node) => node,
        Err(error) => return (Err(error), 0),
    };
    let mut client = Client::new(&node);
    let mut acknowledged = 0;
    let mut put = |client: &mut Client<'_>, number: u64| {
        let refused = client.run(&format!("set k {number}")).starts_with('-');
        // A failed flush writes nothing more; a successful one releases the reply.
        let flushed = append_only::flush(client.node).is_ok();
        if !refused && flushed && !client.node.must_hold(client.session.last_write, Millis(0)) {
            acknowledged = number;
        }
    };
    (1..5).for_each(|number| put(&mut client, number));
    client.run("bgrewriteaof");
    base::poll::until(|| !node.persistence().append_only().status().is_rewriting());
    (5..9).for_each(|number| put(&mut client, number));
    drop(client);
    (Ok(node), acknowledged)
}

/// Returns the expiring members of sets and sorted sets, with their keys and expiration times.
fn expiries(node: &Node) -> BTreeMap<(Vec<u8>, Vec<u8>), Millis> {
    let mut expiries = BTreeMap::new();
    node.data().keyspace().each_shard(|_, shard| {
        for entry in shard.all_dbs().flat_map(|(_, db)| db.iter()).filter_map(StoredEntry::resident)
        {
            if let ValueRef::Boxed(object) = entry.value() {
                let members = object.expiring_members();
                expiries
                    .extend(members.map(|(name, at)| ((entry.key().to_vec(), name.to_vec()), at)));
            }
        }
    });
    expiries
}

#[test]
fn a_base_of_requests_holds_what_a_snapshot_would() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Everysec).expect("a start");
    node.settings().aof_use_rdb_preamble.set(false);
    let mut client = Client::new(&node);
    for line in EVERY_TYPE {
        assert!(!client.run(line).starts_with('-'), "{line}");
    }
    // More elements than fit in one request.
    for (name, count) in [("rpush long", 300), ("sadd many", 300), ("zadd ranks", 150)] {
        let words: Vec<String> = (0..count).map(|number| format!("{number}")).collect();
        assert!(!client.run(&format!("{name} {}", words.join(" "))).starts_with('-'), "{name}");
    }
    // Member expiries are not part of the digest, so compare them separately.
    let expiries = expiries(&node);
    assert_eq!(expiries.len(), 2);
    let digest = client.run("debug digest");
    assert!(digest.len() > 40 && !digest.contains("000000000000000000000000000000"), "{digest}");
    client.run("bgrewriteaof");
    // This applies to the next rewrite.
    node.settings().aof_use_rdb_preamble.set(true);
    drop(client);
    base::poll::until(|| !node.persistence().append_only().status().is_rewriting());
    let end = node.role().log().end();
    append_only::stop(&node).expect("a flush");
    let disk = disk.kill();
    let names = disk.names(Path::new("/data/appendonlydir")).expect("names");
    assert!(names.contains(&"appendonly.aof.2.base.aof".to_owned()), "{names:?}");
    let node = start(&template, &disk, AppendFsync::Everysec).expect("a start");
    assert_eq!((Client::new(&node).run("debug digest"), node.role().log().end()), (digest, end));
    assert_eq!(self::expiries(&node), expiries);
    append_only::stop(&node).expect("a flush");
    // A flipped bit in the base file is detected.
    let base = Path::new("/data/appendonlydir/appendonly.aof.2.base.aof");
    let mut bytes = disk.bytes(base).expect("a base");
    let at = bytes.windows(5).position(|word| word == b"value").expect("a value");
    bytes[at] ^= 1;
    disk.put(base, &bytes);
    let error = start(&template, &disk.kill(), AppendFsync::Everysec).expect_err("damage");
    assert!(error.contains("checksum") && error.contains("appendonly.aof.2.base.aof"), "{error}");
}

fn number_held(node: &Node) -> u64 {
    let reply = Client::new(node).run("get k");
    reply.lines().nth(1).map_or(0, |text| text.parse().expect("a number"))
}

#[test]
fn whichever_call_fails_nothing_acknowledged_is_lost() {
    let template = template();
    let disk = MemoryDisk::default();
    let (node, acknowledged) = scenario(&template, &disk);
    append_only::stop(&node.expect("a start")).expect("a flush");
    assert_eq!(acknowledged, 8);
    let calls = disk.calls();
    assert!(calls > 40, "{calls}");
    for call in 1..=calls {
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::Other] {
            for fault in [Fault::Once(call, kind), Fault::From(call, kind)] {
                let disk = MemoryDisk::default();
                disk.set_fault(Some(fault));
                let (node, acknowledged) = scenario(&template, &disk);
                let context = format!("{fault:?}");
                if let Ok(node) = node {
                    recovers(&node, &disk, &context);
                    let _ = append_only::stop(&node);
                }
                let disk = disk.kill();
                let node = start(&template, &disk, AppendFsync::Always)
                    .unwrap_or_else(|error| panic!("{context}: {error}"));
                let held = number_held(&node);
                assert!(held >= acknowledged, "{context}: {held} of {acknowledged}");
                append_only::stop(&node).expect("a flush");
            }
        }
    }
}

/// Checks that writes succeed again after the disk recovers.
///
/// # Panics
/// Panics if writes keep failing.
fn recovers(node: &Arc<Node>, disk: &MemoryDisk, context: &str) {
    disk.set_fault(None);
    let mut client = Client::new(node);
    for _ in 0..CHECKS_MAX {
        clock::pass(Millis(100));
        persist::tick(node);
        let refused = client.run("set k 9").starts_with('-');
        if !refused
            && append_only::flush(node).is_ok()
            && !node.must_hold(client.session.last_write, Millis(0))
        {
            return;
        }
        base::poll::pause();
    }
    panic!("{context}: it never works again: {:?}", node.persistence().append_only().status());
}

#[test]
fn any_failed_call_of_a_load_is_reported_and_changes_nothing() {
    let template = template();
    let disk = MemoryDisk::default();
    let (node, _) = scenario(&template, &disk);
    append_only::stop(&node.expect("a start")).expect("a flush");
    let written = disk.kill();
    let loaded = written.kill();
    let node = start(&template, &loaded, AppendFsync::Always).expect("a start");
    append_only::stop(&node).expect("a flush");
    let calls = loaded.calls();
    assert!(calls >= 6, "{calls}");
    let mut disk = written;
    let mut reported = 0;
    for call in 1..=calls {
        disk = disk.kill();
        disk.set_fault(Some(Fault::Once(call, io::ErrorKind::Other)));
        match start(&template, &disk, AppendFsync::Always) {
            // The load does not depend on the call that failed.
            Ok(node) => {
                assert_eq!(number_held(&node), 8, "call {call}");
                let _ = append_only::stop(&node);
            }
            Err(_) => reported += 1,
        }
        disk = disk.kill();
        let node = start(&template, &disk, AppendFsync::Always).expect("a start");
        assert_eq!(number_held(&node), 8, "after call {call}");
        append_only::stop(&node).expect("a flush");
    }
    assert!(reported >= 6, "{reported} of {calls} calls were missed");
}

#[test]
fn a_restart_resumes_at_the_offset_where_the_file_ends() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Everysec).expect("a start");
    let mut client = Client::new(&node);
    client.run("set k 1");
    client.run("bgrewriteaof");
    client.run("set k 2");
    drop(client);
    append_only::flush(&node).expect("a flush");
    let end = node.role().log().end();
    let replid = node.role().replication().state().history().replid;
    assert!(end > Offset(0));
    append_only::stop(&node).expect("a flush");
    let node = start(&template, &disk.kill(), AppendFsync::Everysec).expect("a start");
    let history = node.role().replication().state().history();
    assert_eq!(
        (node.role().log().end(), history.replid2, history.second_offset),
        (end, replid, Some(end))
    );
    assert_eq!(number_held(&node), 2);
    append_only::stop(&node).expect("a flush");
}

/// Polls until a condition holds.
///
/// # Panics
/// Panics if the condition never holds.
fn until(what: &str, has_come: impl Fn() -> bool) {
    base::poll::wait_until(has_come, || format!("never: {what}"));
}

/// Waits until a sync of a file with `text` in its name is stalled.
fn hold(disk: &MemoryDisk, text: &str) {
    disk.hold_syncs(Some(text));
    until(text, || disk.is_held());
}

/// The temporary name of the new base file during a rewrite.
const NEW_BASE: &str = "temp-rewriteaof";
const RUNNING: &str = "-ERR Background append only file rewriting already in progress\r\n";

/// Checks that no other rewrite starts while one is stalled on its base file, and that acknowledged writes survive a
/// kill afterwards.
fn no_other_begins(template: &Node, disk: &MemoryDisk, node: &Arc<Node>) {
    let mut client = Client::new(node);
    assert!(node.persistence().append_only().status().is_rewriting());
    for _ in 0..3 {
        clock::pass(Millis(2000));
        persist::tick(node);
        assert_eq!(client.run("bgrewriteaof"), RUNNING);
    }
    assert!(node.persistence().append_only().status().is_rewriting());
    disk.hold_syncs(None);
    until("the end of the rewrite", || !node.persistence().append_only().status().is_rewriting());
    let facts = format!("{:?}", node.persistence().append_only().status());
    assert!(
        node.persistence().append_only().status().is_listed
            && !node.persistence().append_only().refuses(),
        "{facts}"
    );
    assert_eq!(client.run("set k 9"), "+OK\r\n", "{facts}");
    append_only::flush(node).expect("a flush");
    assert!(!node.must_hold(client.session.last_write, clock::monotonic()), "{facts}");
    let disk = disk.kill();
    let _ = append_only::stop(node);
    let node = start(template, &disk, AppendFsync::Always).expect("a start");
    assert_eq!(number_held(&node), 9);
    append_only::stop(&node).expect("a flush");
}

#[test]
fn a_rewrite_that_begins_while_a_sync_fails_is_the_only_one() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Always).expect("a start");
    let mut client = Client::new(&node);
    disk.hold_syncs(Some(".incr"));
    client.run("set k 1");
    until("a sync", || disk.is_held());
    assert!(client.run("bgrewriteaof").starts_with("+Background"));
    disk.set_fault(Some(Fault::Once(1, io::ErrorKind::Other)));
    hold(&disk, NEW_BASE);
    drop(client);
    no_other_begins(&template, &disk, &node);
}

#[test]
fn a_rewrite_of_a_file_turned_on_while_another_ends_is_the_only_one() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::No).expect("a start");
    let mut client = Client::new(&node);
    disk.hold_syncs(Some(NEW_BASE));
    client.run("set k 1");
    client.run("bgrewriteaof");
    until("a new base", || disk.is_held());
    let increment = Path::new("/data/appendonlydir/appendonly.aof.2.incr.aof");
    until("an increment", || disk.bytes(increment).is_some());
    client.run("set k 2");
    until("it is written", || {
        node.persistence().append_only().status().written == node.role().log().end()
    });
    // The sync before the new base is installed, which covers data that the policy alone would not have synced.
    hold(&disk, ".incr");
    assert_eq!(client.run("config set appendonly no"), "+OK\r\n");
    assert_eq!(client.run("config set appendonly yes"), "+OK\r\n");
    hold(&disk, NEW_BASE);
    drop(client);
    no_other_begins(&template, &disk, &node);
}

/// Checks that a write is neither refused nor delayed, both now and when a sync would be long overdue.
fn check_write_succeeds(client: &mut Client<'_>) {
    let node = client.node;
    let facts = format!("{:?}", node.persistence().append_only().status());
    assert_eq!(client.run("set k 2"), "+OK\r\n", "{facts}");
    for late_ms in [0, 100_000] {
        let now = clock::monotonic() + Millis(late_ms);
        assert!(!node.must_hold(client.session.last_write, now), "after {late_ms} ms: {facts}");
    }
}

#[test]
fn a_file_that_is_turned_off_after_a_sync_has_failed_refuses_nothing() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Always).expect("a start");
    let mut client = Client::new(&node);
    disk.hold_syncs(Some(".incr"));
    client.run("set k 1");
    until("a sync", || disk.is_held());
    disk.set_fault(Some(Fault::From(1, io::ErrorKind::Other)));
    disk.hold_syncs(None);
    until("a refusal", || node.active_gates() & FILE != 0);
    assert!(client.run("set k 2").starts_with("-MISCONF"));
    assert_eq!(client.run("config set appendonly no"), "+OK\r\n");
    // The flush runs after all earlier requests.
    let _ = append_only::flush(&node);
    check_write_succeeds(&mut client);
    // The file is not recreated either.
    clock::pass(Millis(5000));
    persist::tick(&node);
    assert!(
        !node.persistence().append_only().status().is_rewriting()
            && !node.persistence().append_only().status().is_open
    );
    disk.set_fault(None);
    assert_eq!(client.run("config set appendonly yes"), "+OK\r\n");
    until("a file", || node.persistence().append_only().status().is_listed);
    drop(client);
    append_only::stop(&node).expect("a flush");
    let node = start(&template, &disk.kill(), AppendFsync::Always).expect("a start");
    assert_eq!(number_held(&node), 2);
    append_only::stop(&node).expect("a flush");
}

#[test]
fn a_file_that_is_turned_off_before_its_first_sync_fails_holds_nothing() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Everysec).expect("a start");
    let mut client = Client::new(&node);
    disk.hold_syncs(Some(".incr"));
    client.run("set k 1");
    let is_announced = || {
        let late = clock::monotonic() + Millis(2000);
        node.persistence().append_only().status().written == node.role().log().end()
            && node.must_hold(client.session.last_write, late)
    };
    until("a deadline after which replies wait", is_announced);
    assert_eq!(client.run("config set appendonly no"), "+OK\r\n");
    until("a sync", || disk.is_held());
    disk.set_fault(Some(Fault::From(1, io::ErrorKind::Other)));
    disk.hold_syncs(None);
    let _ = append_only::flush(&node);
    check_write_succeeds(&mut client);
    drop(client);
    let _ = append_only::stop(&node);
}

/// Gives `node` a new replication history, as a full sync and a promotion do, but keeps its data.
fn replace_history(node: &Node) {
    let exclusive = node.data().keyspace().global_lock.exclusive();
    let actor = Actor::Administrator { reports_demotion: false };
    let primary = base::HostPort::new("127.0.0.1", 1);
    node.change_role(&exclusive, LocalRole::Replica(Some(primary)), actor).expect("a demotion");
    let replid = RunId::generate(&mut Random::from_system());
    node.role().replace_history(&exclusive, replid, Offset(1_000), None, || {
        node.persistence().append_only().history_replaced(node.role().barrier());
    });
    node.change_role(&exclusive, LocalRole::Primary, actor).expect("a promotion");
}

#[test]
fn after_a_full_sync_writes_are_acknowledged_only_once_loadable() {
    let template = template();
    for policy in [AppendFsync::Always, AppendFsync::Everysec, AppendFsync::No] {
        let disk = MemoryDisk::default();
        let node = start(&template, &disk, policy).expect("a start");
        let mut client = Client::new(&node);
        client.run("set k 1");
        append_only::flush(&node).expect("a flush");
        assert!(!node.must_hold(client.session.last_write, clock::monotonic()), "{policy:?}");
        disk.hold_syncs(Some(NEW_BASE));
        replace_history(&node);
        // A node that is promoted now must make its own clients' writes durable before it acknowledges them.
        assert_eq!(client.run("set k 2"), "+OK\r\n");
        let holds = || node.must_hold(client.session.last_write, clock::monotonic());
        assert!(holds(), "{policy:?}: before the loss is known");
        append_only::flush(&node).expect("nothing to be flushed");
        assert!(holds(), "{policy:?}: lost");
        clock::pass(Millis(100));
        persist::tick(&node);
        until("a new base", || disk.is_held());
        let _ = append_only::flush(&node);
        assert!(
            holds() && !node.persistence().append_only().status().is_listed,
            "{policy:?}: beginning"
        );
        disk.hold_syncs(None);
        until("a reply", || !holds());
        assert!(node.persistence().append_only().status().is_listed, "{policy:?}");
        drop(client);
        let disk = disk.kill();
        let _ = append_only::stop(&node);
        let node = start(&template, &disk, policy).expect("a start");
        assert_eq!(number_held(&node), 2, "{policy:?}");
        append_only::stop(&node).expect("a flush");
    }
}

#[test]
fn a_file_that_is_turned_on_for_the_first_time_holds_nothing_until_it_is_there() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Always).expect("a start");
    let mut client = Client::new(&node);
    assert_eq!(client.run("config set appendonly no"), "+OK\r\n");
    append_only::flush(&node).expect("nothing to be flushed");
    disk.hold_syncs(Some(NEW_BASE));
    assert_eq!(client.run("config set appendonly yes"), "+OK\r\n");
    until("a new base", || disk.is_held());
    client.run("set k 1");
    assert!(!node.must_hold(client.session.last_write, clock::monotonic()));
    disk.hold_syncs(None);
    until("a file", || node.persistence().append_only().status().is_listed);
    drop(client);
    append_only::stop(&node).expect("a flush");
}

#[test]
fn whichever_call_of_a_rewrite_fails_it_leaves_nothing_behind() {
    let template = template();
    for preamble in [true, false] {
        for call in 1.. {
            let disk = MemoryDisk::default();
            let node = start(&template, &disk, AppendFsync::No).expect("a start");
            node.settings().aof_use_rdb_preamble.set(preamble);
            let mut client = Client::new(&node);
            client.run("set k 1");
            append_only::flush(&node).expect("a flush");
            disk.set_fault(Some(Fault::Once(call, io::ErrorKind::StorageFull)));
            client.run("bgrewriteaof");
            until("the end of the rewrite", || {
                !node.persistence().append_only().status().is_rewriting()
            });
            let has_failed = !node.persistence().append_only().status().last_rewrite_ok;
            disk.set_fault(None);
            let is_left = |name: &String| name.starts_with("temp-rewrite");
            let names = || disk.names(Path::new("/data/appendonlydir")).expect("a directory");
            if has_failed {
                let what = format!("nothing is left after call {call}");
                until(&what, || !names().iter().any(is_left));
            }
            drop(client);
            let _ = append_only::stop(&node);
            if !has_failed && call > 20 {
                break;
            }
        }
    }
}

/// Starts a rewrite after `set k 1`, and returns when `set k 2` is acknowledged while a sync of `held` is stalled.
fn write_during_rewrite(template: &Node, disk: &MemoryDisk, held: &str) -> Arc<Node> {
    let node = start(template, disk, AppendFsync::No).expect("a start");
    let mut client = Client::new(&node);
    client.run("set k 0");
    append_only::flush(&node).expect("a flush");
    client.run("set k 1");
    disk.hold_syncs(Some(held));
    client.run("bgrewriteaof");
    until("a sync", || disk.is_held());
    write_acknowledged(&mut client, "incr k");
    drop(client);
    node
}

fn write_acknowledged(client: &mut Client<'_>, line: &str) {
    assert!(!client.run(line).starts_with('-'));
    until("a reply", || !client.node.must_hold(client.session.last_write, clock::monotonic()));
}

#[test]
fn writes_continue_while_a_rewrite_switches_files_and_survive_a_kill() {
    let template = template();
    for held in [".incr", "temp-appendonly.aof.manifest", ".note"] {
        let disk = MemoryDisk::default();
        let node = write_during_rewrite(&template, &disk, held);
        let after = disk.kill();
        disk.hold_syncs(None);
        let _ = append_only::stop(&node);
        let node = start(&template, &after, AppendFsync::No).expect("a start");
        assert_eq!(number_held(&node), 2, "{held}");
        append_only::stop(&node).expect("a flush");
        // That start has made both files durable, and listed them.
        let after = after.cut_power(&mut Random::from_seed(1));
        let node = start(&template, &after, AppendFsync::No).expect("a start");
        assert_eq!(number_held(&node), 2, "{held}");
        let directory = append_only::directory(node.settings(), node.persistence().disk());
        assert_eq!(directory.open().expect("sound").expect("a manifest").increments.len(), 2);
        append_only::stop(&node).expect("a flush");
    }
}

#[test]
fn a_power_failure_during_a_switch_of_files_leaves_no_gap() {
    let template = template();
    let mut outcomes = BTreeSet::new();
    for seed in 0..200 {
        let disk = MemoryDisk::default();
        let node = write_during_rewrite(&template, &disk, ".incr");
        write_acknowledged(&mut Client::new(&node), "incrby k 10");
        let after = disk.cut_power(&mut Random::from_seed(seed));
        disk.hold_syncs(None);
        let _ = append_only::stop(&node);
        let node = start(&template, &after, AppendFsync::No).expect("a start");
        outcomes.insert(number_held(&node));
        append_only::stop(&node).expect("a flush");
    }
    // Without `set k 1`, the increments would result in 11.
    assert!(outcomes.is_subset(&BTreeSet::from([0, 1, 2, 12])), "{outcomes:?}");
    assert!(outcomes.contains(&0) && outcomes.len() > 1, "{outcomes:?}");
}

#[test]
fn writes_are_synced_while_a_rewrite_installs_its_base_file() {
    let template = template();
    let disk = MemoryDisk::default();
    let node = start(&template, &disk, AppendFsync::Always).expect("a start");
    let mut client = Client::new(&node);
    disk.hold_syncs(Some(NEW_BASE));
    client.run("bgrewriteaof");
    until("a new base", || disk.is_held());
    // This waits for the switch of files.
    append_only::flush(&node).expect("a flush");
    hold(&disk, "temp-appendonly.aof.manifest");
    write_acknowledged(&mut client, "set k 1");
    drop(client);
    let after = disk.cut_power(&mut Random::from_seed(1));
    disk.hold_syncs(None);
    let _ = append_only::stop(&node);
    let node = start(&template, &after, AppendFsync::Always).expect("a start");
    assert_eq!(number_held(&node), 1);
    append_only::stop(&node).expect("a flush");
}
