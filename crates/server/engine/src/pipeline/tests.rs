//! Tests of the pipeline with a small command table: transactions, admission checks, panics and expiration.
#![allow(clippy::unnecessary_wraps, reason = "all handlers have the same signature")]

use super::*;
use crate::args::{Args, OwnedRequest};
use crate::command::Command;
use crate::connections::blocking::{TimeoutReply, Wait};
use crate::connections::client::Origin;
use crate::connections::session::Session;
use crate::connections::transaction;
use crate::context::{Context, Outcome};
use crate::data::expiry::Expirer;
use crate::data::migration::{Delivery, Migration, SerializedKey, Target};
use crate::data::recovery;
use crate::error::{CommandError, CommandResult};
use crate::gates;
use crate::node::Node;
use crate::role::pause::Extent;
use crate::services::ProcessService;
use crate::telemetry::counter::LocalCounter;
use base::lock::{Mutex, Rank};
use base::{HostPort, Millis};
use conf::Settings;
use keyspace::{DbId, LockSet, StoredEntry, WatchFlag};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

const KEY: &[KeySpec] = &[KeySpec::one(1, &[KeyFlag::ReadWrite])];

const fn row(
    name: &'static str,
    flags: &'static [Flag],
    keys: &'static [KeySpec],
    args: &'static [Arg],
) -> CommandSpec {
    CommandSpec { name, flags, keys, args, group: Group::String, ..CommandSpec::EMPTY }
}

const fn command(spec: CommandSpec, run: crate::command::Handler) -> Command {
    Command { spec, run, subcommands: &[] }
}

const WORDS: &[Arg] = &[Arg::key("key"), Arg::bytes("value")];
const WHOLE: &[Flag] = &[Flag::Write, Flag::WholeKeyspace];

static PUT: Command = command(row("put", &[Flag::Write], KEY, WORDS), put);
static TAKE: Command = command(row("take", &[Flag::ReadOnly], KEY, &[Arg::key("key")]), take);
static UNTIL: Command = command(row("until", &[Flag::Write], KEY, WORDS), until);
static BOOM: Command = command(row("boom", &[Flag::Write], KEY, &[Arg::key("key")]), boom);
static BOOM_READ: Command =
    command(row("boomread", &[Flag::ReadOnly], KEY, &[Arg::key("key")]), boom_read);
static BOOM_ALL: Command = command(row("boomall", WHOLE, &[], &[]), boom);
static CHECK: Command = command(row("check", WHOLE, &[], &[]), check_role);
static SEND: Command = command(row("send", &[Flag::Write], KEY, &[Arg::key("key")]), send);
static COPY: Command = command(row("copy", &[Flag::Write], KEY, &[Arg::key("key")]), send);
static MULTI: Command = command(row("multi", &[Flag::NotQueued], &[], &[]), multi);
static EXEC: Command =
    command(row("exec", &[Flag::NotQueued, Flag::RunsQueued], &[], &[]), |_, _| {
        Err(CommandError::Syntax)
    });

const COMMANDS: [&Command; 11] =
    [&PUT, &TAKE, &UNTIL, &BOOM, &BOOM_READ, &BOOM_ALL, &CHECK, &SEND, &COPY, &MULTI, &EXEC];

fn put(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let value = args.bytes()?;
    cx.keys.put_string(key, value, None);
    cx.effects.changed(cx.keys.db, key, crate::effects::Event::Set);
    cx.reply.ok();
    Ok(())
}

fn take(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    match cx.keys.string(args.key()?)? {
        Some(text) => cx.reply.bulk(text.to_vec()),
        None => cx.reply.null(),
    }
    Ok(())
}

fn until(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let at = args.integer()?;
    cx.keys.set_expire_at(key, Some(Millis(at.unsigned_abs())));
    cx.effects.changed(cx.keys.db, key, crate::effects::Event::Expire);
    cx.reply.ok();
    Ok(())
}

fn boom(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.ok();
    panic!("on purpose");
}

fn boom_read(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.keys.peek(args.key()?);
    panic!("on purpose");
}

/// Replies whether the node is a primary.
fn check_role(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.integer(i64::from(cx.node.originates()));
    Ok(())
}

/// Passes its key to the server for migration.
fn send(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if cx.session.delivered.take().is_some() {
        cx.reply.ok();
        return Ok(());
    }
    let target = Target {
        host: String::new(),
        port: 0,
        db: 0,
        login: None,
        timeout: Millis(1),
        copy: cx.command.full_name == "copy",
        replace: false,
    };
    let serialized = SerializedKey { key: args.key()?.into(), ttl_ms: 0, payload: Vec::new() };
    cx.hand_off(args.request(), target, vec![serialized]);
    Ok(())
}

fn multi(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    transaction::begin(cx.session);
    cx.reply.ok();
    Ok(())
}

fn node() -> Node {
    Node::new(Arc::new(Settings::default()), &COMMANDS, 4)
}

/// A connection with its own worker.
struct Client<'n> {
    worker: Worker<'n>,
    session: Session,
}

impl<'n> Client<'n> {
    fn new(node: &'n Node) -> Client<'n> {
        let session = Session::new(node.connections().connect(Origin::default()));
        Client { worker: Worker::new(node).expect("a free worker slot"), session }
    }

    /// Runs a command line once.
    fn once(&mut self, line: &str) -> (Outcome, String) {
        let owned = OwnedRequest::from_arguments(line.split(' ').map(str::as_bytes));
        let request = owned.request();
        let prepared = prepare(self.worker.node().table(), request);
        let mut out = Vec::new();
        self.worker.enter();
        let outcome = self.worker.execute(&mut self.session, &prepared, request, &mut out);
        assert!(self.worker.is_inside());
        self.worker.leave();
        (outcome, String::from_utf8(out).expect("text"))
    }

    /// Runs a command line, retrying while it is parked.
    fn call(&mut self, line: &str) -> String {
        loop {
            let (outcome, reply) = self.once(line);
            if !matches!(outcome, Outcome::Parked) {
                return reply;
            }
            base::poll::pause();
        }
    }

    #[track_caller]
    fn check(&mut self, line: &str, expected: &str) {
        assert_eq!(self.call(line), expected, "{line}");
    }
}

#[test]
fn panic_returns_an_error_and_releases_all_locks() {
    for line in ["boom k", "boomall"] {
        let node = node();
        let mut client = Client::new(&node);
        client.check("put k v", "+OK\r\n");
        let reply_text = client.call(line);
        assert!(reply_text.starts_with("-ERR ") && reply_text.ends_with("\r\n"), "{reply_text}");
        // All locks are released. Reads continue, but writes do not.
        drop(node.data().keyspace().global_lock.exclusive());
        let before = node.role().log().end();
        assert!(
            matches!(client.once("put k w"), (Outcome::Parked, _)),
            "writes wait for a switchover"
        );
        recovery::poll(&node);
        assert!(client.call("put k w").starts_with("-FAILED "));
        client.check("take k", "$1\r\nv\r\n");
        assert_eq!(node.role().log().end(), before);
        node.end_failure(&node.data().keyspace().global_lock.exclusive());
        client.check("put k w", "+OK\r\n");
        assert!(node.role().log().end() > before);
    }
}

#[test]
fn panicking_read_fails_the_node_only_if_it_removed_data() {
    let node = node();
    let mut client = Client::new(&node);
    client.check("put k v", "+OK\r\n");
    assert!(client.call("boomread k").starts_with("-ERR "));
    assert!(!node.data().failure().has_failed());
    client.check("until k 1", "+OK\r\n");
    assert!(client.call("boomread k").starts_with("-ERR "));
    assert_eq!(node.data().failure().reason().as_deref(), Some("boomread panicked"));
}

#[test]
fn unserved_waiter_stays_blocked_unless_disconnected() {
    let node = node();
    let client = Client::new(&node);
    let command = node.table().find(b"take").expect("a command");
    let owned = OwnedRequest::from_arguments([&b"take"[..], b"k"]);
    let keys: &[&[u8]] = &[b"k"];
    let waits = || {
        let timeout = None;
        let on_timeout = TimeoutReply::Null;
        let request = None;
        let wait = Wait {
            keys,
            kind: None,
            timeout,
            on_timeout,
            request,
            wakes_on_delete: true,
            again_in: None,
        };
        client.session.wait(command.index, owned.request(), wait)
    };
    let continues = waits();
    assert!(continues.claim() && continues.unclaim());
    assert!(continues.abandon() && !continues.claim());
    let ends = waits();
    assert!(ends.claim() && !ends.abandon(), "the serving thread holds the claim");
    assert!(!ends.unclaim() && !ends.claim(), "and keeps it");
}

#[test]
fn waiter_added_before_the_shard_lock_sees_key_removal() {
    let node = node();
    let mut client = Client::new(&node);
    client.worker.effects.begin(&node);
    let command = node.table().find(b"take").expect("a command");
    let owned = OwnedRequest::from_arguments([&b"take"[..], b"k"]);
    let timeout = None;
    let on_timeout = TimeoutReply::Null;
    let request = None;
    let wait = Wait {
        keys: &[b"k"],
        kind: None,
        timeout,
        on_timeout,
        request,
        wakes_on_delete: true,
        again_in: None,
    };
    let waiting = client.session.wait(command.index, owned.request(), wait);
    node.connections().waiters().add(&waiting);
    client.worker.effects.expired(&node, DbId::ZERO, b"k");
    assert!(client.worker.effects.has_ready());
}

/// Services that store migrations instead of sending them.
struct StoredMigrations(Arc<Mutex<Vec<Migration>>>);

impl ProcessService for StoredMigrations {
    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        self.0.lock().push(*migration);
        Ok(())
    }
}

#[test]
fn finishing_a_copy_does_not_release_a_moving_key() {
    let node = node();
    let stored = Arc::new(Mutex::new(Rank::Leaf, Vec::new()));
    node.services().set_process(Box::new(StoredMigrations(Arc::clone(&stored))));
    let [mut copies, mut sends, mut puts] = [(); 3].map(|()| Client::new(&node));
    puts.check("put k v", "+OK\r\n");
    assert!(matches!(copies.once("copy k"), (Outcome::Blocked, _)));
    assert!(matches!(sends.once("send k"), (Outcome::Blocked, _)));
    assert!(matches!(puts.once("put k w"), (Outcome::Parked, _)));
    for ended in ["copy", "send"] {
        let migration = stored.lock().remove(0);
        copies.worker.enter();
        copies.worker.finish_migration(&migration, Delivery::default());
        copies.worker.leave();
        let is_parked = matches!(puts.once("put k w"), (Outcome::Parked, _));
        assert_eq!(is_parked, ended == "copy", "after the {ended}");
    }
}

#[test]
fn a_panic_inside_a_transaction_ends_it() {
    let node = node();
    let mut client = Client::new(&node);
    client.check("multi", "+OK\r\n");
    client.check("put k v", "+QUEUED\r\n");
    client.check("boomall", "+QUEUED\r\n");
    assert!(client.call("exec").starts_with("-ERR "));
    assert!(!client.session.executing && client.session.queue.is_none());
    client.check("take k", "$1\r\nv\r\n");
}

#[test]
fn transactions_of_two_threads_are_atomic() {
    let node = node();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = Client::new(&node);
            for number in 0..2_000 {
                client.call("multi");
                client.call(&format!("put a {number}"));
                client.call(&format!("put b {number}"));
                client.check("exec", "*2\r\n+OK\r\n+OK\r\n");
            }
            done.store(true, Ordering::Release);
        });
        let mut client = Client::new(&node);
        while !done.load(Ordering::Acquire) {
            client.call("multi");
            client.call("take a");
            client.call("take b");
            let reply = client.call("exec");
            let halves = reply.strip_prefix("*2\r\n").expect("two");
            assert_eq!(halves[..halves.len() / 2], halves[halves.len() / 2..]);
        }
    });
}

/// A command that waited for exclusive access is checked again, because the role may have changed.
#[test]
fn admission_is_rechecked_after_waiting_for_exclusive_access() {
    let node = node();
    let done = AtomicBool::new(false);
    let address = || Some(HostPort::new("nowhere", 1));
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0..2_000 {
                let exclusive = node.data().keyspace().global_lock.exclusive();
                node.change_role(
                    &exclusive,
                    (number % 2 == 0).then(address).flatten(),
                    crate::role::Actor::Startup,
                )
                .expect("a legal change");
                drop(exclusive);
                base::poll::pause();
            }
            done.store(true, Ordering::Release);
        });
        let mut client = Client::new(&node);
        while !done.load(Ordering::Acquire) {
            let reply = client.call("check");
            assert!(reply == ":1\r\n" || reply.starts_with("-READONLY"), "{reply}");
            client.call("multi");
            client.call("check");
            let reply = client.call("exec");
            let refused = reply.starts_with("-EXECABORT");
            assert!(refused || reply == "*1\r\n:1\r\n", "{reply}");
        }
    });
}

/// The cron task also computes the admission checks, on another thread. Its stale result must not win.
#[test]
fn role_change_updates_admission_checks_immediately_and_permanently() {
    let node = node();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Acquire) {
                node.derive_gates();
            }
        });
        for number in 0..2_000 {
            let is_replica = number % 2 == 0;
            let address = HostPort::new("nowhere", 1);
            let exclusive = node.data().keyspace().global_lock.exclusive();
            node.change_role(
                &exclusive,
                is_replica.then_some(address),
                crate::role::Actor::Startup,
            )
            .expect("a legal change");
            drop(exclusive);
            for _ in 0..3_000 {
                let active = node.active_gates() & gates::READ_ONLY != 0;
                if active != is_replica {
                    done.store(true, Ordering::Release);
                    panic!("round {number}: the active checks are {active}");
                }
            }
        }
        done.store(true, Ordering::Release);
    });
}

#[test]
fn log_does_not_grow_while_writes_are_paused() {
    let node = node();
    let mut client = Client::new(&node);
    client.call("put k v");
    client.call("put other v");
    client.call("until k 1");
    node.pause_clients(Millis(u64::MAX), Extent::Writes);
    let end = node.role().log().end();
    client.check("take k", "$-1\r\n");
    client.worker.enter();
    assert!(!Expirer::new(0, 1).step(&mut client.worker));
    client.worker.leave();
    let counts = || node.data().keyspace().census().of(DbId::ZERO);
    assert_eq!(
        (node.role().log().end(), counts()),
        (end, keyspace::KeyCounts { keys: 2, volatile: 1 })
    );
    node.unpause_clients();
    client.check("take k", "$-1\r\n");
    assert_eq!(counts(), keyspace::KeyCounts { keys: 1, volatile: 0 });
    assert!(node.role().log().end() > end);
}

#[test]
fn active_expiry_removes_expired_keys() {
    let node = node();
    let mut client = Client::new(&node);
    let later = (base::clock::unix().0 + 1_000_000).to_string();
    for number in 0..600 {
        client.call(&format!("put {{tag}}{number} v"));
        let at = if number % 3 == 0 { &later } else { "1" };
        // The key is not accessed again, so only active expiration can remove it.
        client.call(&format!("until {{tag}}{number} {at}"));
    }
    let before = node.role().log().end();
    let mut expirer = Expirer::new(0, 1);
    client.worker.enter();
    while expirer.step(&mut client.worker) {}
    client.worker.leave();
    assert_eq!(
        node.data().keyspace().census().of(DbId::ZERO),
        keyspace::KeyCounts { keys: 200, volatile: 200 }
    );
    assert_eq!(node.telemetry().stats().expired_keys.get(), 400);
    assert!(node.role().log().end() > before);
}

#[test]
fn statistics_count_transactions_and_their_commands() {
    let node = node();
    let mut client = Client::new(&node);
    client.call("multi");
    client.call("put k v");
    client.call("take k");
    client.call("take none");
    client.call("exec");
    let calls = |name: &str| {
        let command = node.table().find(name.as_bytes()).expect("a command");
        node.telemetry().stats().command(command.index)[0]
    };
    assert_eq!([calls("multi"), calls("put"), calls("take"), calls("exec")], [1, 1, 2, 1]);
    let sum = |counter: fn(&crate::telemetry::stats::LoopStats) -> &LocalCounter| {
        node.telemetry().stats().sum(counter)
    };
    assert_eq!((sum(|stats| &stats.hits), sum(|stats| &stats.misses)), (1, 1));
    assert_eq!(sum(|stats| &stats.processed), 5);
}

#[test]
fn speculative_call_can_be_rolled_back() {
    const KEYS: [&[u8]; 4] = [b"{k}", b"{k}gone", b"{k}new", b"{k}same"];
    let node = node();
    let mut client = Client::new(&node);
    client.call("put {k} v");
    client.call("put {k}gone v");
    client.call("put {k}same v");
    client.call("until {k}gone 1");
    let shard = KeyLocation::of(KEYS[0]).shard();
    let watches = KEYS.map(|key| {
        let flag = WatchFlag::default();
        node.data().keyspace().lock(shard).watch(DbId::ZERO, key, &flag, Millis(0));
        flag
    });
    let look = || {
        let shard = node.data().keyspace().lock(shard);
        let seen = KEYS.map(|key| {
            let entry = shard
                .find(DbId::ZERO, KeyLocation::of(key).hash, key)
                .and_then(StoredEntry::resident);
            entry.map(|entry| (format!("{:?}", entry.value()), entry.expire_at()))
        });
        (seen, watches.clone().map(|flag| flag.is_dirty()), node.role().log().end())
    };
    let before = look();
    for is_taken_back in [true, false] {
        client.worker.enter();
        let mut locks = LockSet::one(node.data().keyspace(), shard).expect("free");
        let mut reply = vec![];
        let mut call = client.worker.call(&mut client.session, &mut locks, None, &mut reply);
        let trial = call.speculate();
        for line in ["put {k} w", "until {k} 99999999999999", "take {k}gone", "put {k}new v"] {
            let owned = OwnedRequest::from_arguments(line.split(' ').map(str::as_bytes));
            let command = node.table().resolve(owned.request()).expect("a command");
            let key = owned.request().argument(1);
            assert!(trial.call.add_speculative_key(key, KeyLocation::of(key), command).is_ok());
            trial.call.run(command, owned.request(), None);
        }
        if is_taken_back {
            trial.roll_back();
        } else {
            drop(trial);
        }
        call.finish();
        drop(locks);
        client.worker.leave();
        assert_eq!(reply.is_empty(), is_taken_back);
        assert_eq!(look() == before, is_taken_back);
    }
    let (seen, dirty, _) = look();
    assert_eq!(seen.map(|entry| entry.is_some()), [true, false, true, true]);
    assert_eq!(dirty, [true, true, true, false]);
}
