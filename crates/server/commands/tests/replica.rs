//! Tests that a replica that applies the replication log of two concurrent writers ends up with the primary's data.
//!
//! Commands are random, with expiries of a few milliseconds, so that keys expire through reads, writes and active
//! expiry. A replica never deletes keys itself, so at the end of the log both nodes have the same entries, including
//! expired ones, and identical logs.

use base::random::Random;
use base::{HostPort, Millis};
use conf::Settings;
use engine::args::OwnedRequest;
use engine::connections::client::Origin;
use engine::context::Outcome;
use engine::data::expiry::Expirer;
use engine::keys::Text;
use engine::pipeline::{ApplyResult, Worker, prepare};
use engine::{Node, Session};
use keyspace::{DbId, StoredEntry};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;

/// More than any test writes.
const LOG_BYTES: u64 = 256 << 20;
const COMMANDS: usize = 4_000;

type Entries = BTreeMap<(DbId, Vec<u8>), (Vec<u8>, Option<Millis>)>;

fn node() -> Node {
    let settings = Settings::default();
    // FLUSHALL would save into the directory of the tests.
    settings.save.set(Arc::default());
    let node = Node::new(Arc::new(settings), &commands::all(), 4);
    node.role().log().retain(LOG_BYTES);
    node
}

fn entries(node: &Node) -> Entries {
    let mut entries = Entries::new();
    node.data().keyspace().each_shard(|_, shard| {
        for (number, db) in shard.all_dbs() {
            for entry in db.iter().filter_map(StoredEntry::resident) {
                let value = Text::of(entry).expect("a string").to_vec();
                entries.insert((number, entry.key().to_vec()), (value, entry.expire_at()));
            }
        }
    });
    entries
}

fn log_of(node: &Node) -> Vec<u8> {
    let mut reader =
        node.role().log().reader(base::Offset(0)).expect("a log kept from its beginning");
    let mut bytes = Vec::new();
    while reader.read(usize::MAX, &mut bytes).expect("kept") > 0 {}
    bytes
}

struct CommandGenerator {
    random: Random,
    /// The counter for keys that are used in sequence.
    turn: u64,
}

impl CommandGenerator {
    fn below(&mut self, bound: u64) -> u64 {
        self.random.below(bound)
    }

    fn one<'a>(&mut self, of: &[&'a str]) -> &'a str {
        of[usize::try_from(self.below(of.len() as u64)).expect("small")]
    }

    fn key(&mut self) -> String {
        // Some keys are written constantly, others so rarely that any reordering remains visible.
        if self.below(3) == 0 {
            return format!("{{a}}{}", self.below(500));
        }
        self.one(&["a", "b", "{a}x", "{a}y", "c", "d", "{d}z"]).to_owned()
    }

    fn value(&mut self) -> String {
        match self.below(3) {
            0 => self.below(1_000).to_string(),
            1 => format!("1.{}", self.below(100)),
            _ => "v".repeat(1 + usize::try_from(self.below(30)).expect("small")),
        }
    }

    /// Generates a command, with its arguments separated by spaces.
    fn command(&mut self) -> String {
        let key = self.key();
        let other = self.key();
        let value = self.value();
        let few = 1 + self.below(4);
        let n = self.below(20);
        let past = self.one(&["1", "99999999999999", "-5"]);
        match self.below(42) {
            0..3 => format!("set {key} {value}"),
            3..6 => format!("set {key} {value} px {few}"),
            6 => format!("set {key} {value} keepttl"),
            7 => format!("set {key} {value} nx get"),
            8 => format!("set {key} {value} xx ex 100"),
            9 => format!("psetex {key} {few} {value}"),
            10 => format!("getex {key} px {few}"),
            11 => format!("getex {key} persist"),
            12 => format!("getdel {key}"),
            13 => format!("getset {key} {value}"),
            14 => format!("append {key} {value}"),
            15 => format!("setrange {key} {n} {value}"),
            16 => format!("incrby {key} {n}"),
            17 => format!("incrbyfloat {key} 0.5"),
            18 => format!("mset {key} {value} {other} {n}"),
            19 => format!("msetnx {key} {value} {other} {n}"),
            20 => format!("del {key} {other}"),
            21 => format!("unlink {key}"),
            22 => format!("rename {key} {other}"),
            23 => format!("renamenx {key} {other}"),
            24 => format!("copy {key} {other} db {} replace", self.below(3)),
            25 => format!("move {key} {}", self.below(3)),
            26 => format!("pexpire {key} {few}"),
            27 => format!("pexpireat {key} {past}"),
            28 => format!("persist {key}"),
            29 => format!("select {}", self.below(3)),
            30 if self.below(20) == 0 => {
                self.one(&["flushdb", "flushall", "swapdb 0 1"]).to_owned()
            }
            31 => "setnx counter 0".to_owned(),
            32 => "incr counter".to_owned(),
            // Keys that are recreated just as they expire.
            33..36 => {
                self.turn += 1;
                format!("set {{e}}{} short px 1", self.turn)
            }
            36..39 => format!("set {{e}}{} kept", self.turn.saturating_sub(n)),
            // A value that depends on the order of the two writers.
            39 => format!("append trail {}.", self.below(1_000)),
            _ => format!("get {key}"),
        }
    }
}

/// Runs a line, retrying while it is parked.
fn run(worker: &mut Worker<'_>, session: &mut Session, line: &str) {
    let owned = OwnedRequest::from_arguments(line.split(' ').map(str::as_bytes));
    let prepared = prepare(worker.node().table(), owned.request());
    let mut out = Vec::new();
    loop {
        worker.enter();
        let outcome = worker.execute(session, &prepared, owned.request(), &mut out);
        worker.leave();
        if !matches!(outcome, Outcome::Parked) {
            return;
        }
        base::poll::pause();
    }
}

fn write(node: &Node, seed: u64) {
    let mut worker = Worker::new(node).expect("a reader slot");
    let mut session = Session::new(node.connections().connect(Origin::default()));
    let mut generator = CommandGenerator { random: Random::from_seed(seed), turn: 0 };
    let mut left = COMMANDS;
    while left > 0 {
        left -= 1;
        if generator.below(10) > 0 {
            run(&mut worker, &mut session, &generator.command());
            continue;
        }
        if generator.below(2) == 0 {
            run(&mut worker, &mut session, &format!("watch {}", generator.key()));
        }
        run(&mut worker, &mut session, "multi");
        for _ in 0..generator.below(5) {
            run(&mut worker, &mut session, &generator.command());
        }
        run(&mut worker, &mut session, generator.one(&["exec", "exec", "exec", "discard"]));
    }
}

/// Runs active expiry, as the event loops do, while the writers are running.
fn expire(node: &Node, done: &std::sync::atomic::AtomicBool) {
    let mut worker = Worker::new(node).expect("a reader slot");
    let mut expirer = Expirer::new(0, 1);
    while !done.load(std::sync::atomic::Ordering::Acquire) {
        worker.enter();
        expirer.step(&mut worker);
        worker.leave();
        base::poll::pause();
    }
}

fn apply(node: &Node, log: &[u8]) {
    let mut worker = Worker::new(node).expect("a reader slot");
    let origin = Origin { primary: true, ..Origin::default() };
    let mut session = Session::new(node.connections().clients().add(origin));
    let mut at = 0;
    let mut raw_from = 0;
    while let Some((request, len)) = resp::value::decode(&log[at..]).expect("requests") {
        at += len;
        let words: Vec<&[u8]> = request
            .as_array()
            .expect("a request")
            .iter()
            .map(|word| word.as_bytes().expect("a word"))
            .collect();
        let owned = OwnedRequest::from_arguments(words.iter().copied());
        worker.enter();
        let applied = worker.apply(&mut session, owned.request(), &log[raw_from..at], &|| true);
        worker.leave();
        match applied {
            ApplyResult::Done => raw_from = at,
            ApplyResult::Queued => {}
            ApplyResult::Overtaken | ApplyResult::Failed(_) => panic!("{applied:?}: {request:?}"),
        }
    }
    assert_eq!((at, raw_from), (log.len(), log.len()));
}

#[test]
fn a_replica_matches_a_primary_with_two_writers() {
    for seed in 0..6 {
        let primary = node();
        let replica = node();
        let done = std::sync::atomic::AtomicBool::new(false);
        thread::scope(|scope| {
            let writers = [2 * seed, 2 * seed + 1].map(|seed| {
                scope.spawn({
                    let primary = &primary;
                    move || write(primary, seed)
                })
            });
            scope.spawn(|| expire(&primary, &done));
            for writer in writers {
                writer.join().expect("a writer");
            }
            done.store(true, std::sync::atomic::Ordering::Release);
        });
        let exclusive = replica.data().keyspace().global_lock.exclusive();
        replica
            .change_role(
                &exclusive,
                Some(HostPort::new("primary", 1)),
                engine::role::Actor::Startup,
            )
            .expect("a legal change");
        drop(exclusive);
        let log = log_of(&primary);
        apply(&replica, &log);
        assert_eq!(entries(&replica), entries(&primary), "seed {seed}");
        assert!(log_of(&replica) == log, "the replica's log differs");
        assert!(primary.telemetry().stats().expired_keys.get() > 10);
    }
}
