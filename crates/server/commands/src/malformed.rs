//! Runs every command with random, mostly slightly invalid arguments generated from its row. Checks that no command
//! panics, that each request gets one well-formed reply (`shapes.rs`), that an error leaves all keys and the
//! replication log unchanged, and that commands not flagged as writes do not write.

use crate::harness::{Contents, Server};
use base::random::Random;
use engine::Command;
use engine::context::Outcome;
use keyspace::SHARD_COUNT;
use resp::reply::Protocol;
use spec::{Arg, ArgKind, Flag, KeyFlag};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// The number of requests per command and protocol.
const REQUESTS: usize = 30;

/// The commands that populate the keys before each command is tested.
pub(crate) const FILLING: [&str; 12] = [
    "set string hello",
    "set int 10",
    "setex timed 100000 value",
    "setbit bits 70 1",
    "pfadd log a b c",
    "rpush list a b c 1 2 3",
    "sadd ints 1 2 3",
    "sadd set a b c",
    "hset hash a 1 b two",
    "zadd zset 1 a 2 b 2 c",
    "xadd stream 1-1 a 1",
    "xgroup create stream g 0",
];
/// The keys that requests use.
pub(crate) const KEYS: [&str; 12] = [
    "string", "int", "timed", "bits", "log", "list", "ints", "set", "hash", "zset", "stream",
    "none",
];
const WORDS: [&str; 26] = [
    "",
    "0",
    "1",
    "-1",
    "2",
    "3",
    "10",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "99999999999999999999",
    "1.5",
    "-0.0",
    "nan",
    "inf",
    "-inf",
    "1e400",
    "a",
    "b",
    "(1",
    "[a",
    "1-1",
    "*",
    "$",
    "\u{0}\u{ff}\r\n",
    "no such word",
];

/// Commands that terminate the process or the connection, have effects outside the keyspace, or run self-tests for
/// seconds.
const LEFT_OUT: &[&str] = &[
    "bgsave",
    "client kill",
    "client pause",
    "config rewrite",
    "config set",
    "debug",
    "failover",
    "migrate",
    "module",
    "monitor",
    "pfselftest",
    "psync",
    "quit",
    "replicaof",
    "save",
    "shutdown",
    "slaveof",
    "sync",
];

/// Generates random arguments from a command's row.
pub(crate) struct ArgGenerator(pub(crate) Random);

impl ArgGenerator {
    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[self.below(from.len())]
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.0.below(bound as u64)).unwrap()
    }

    pub(crate) fn all(&mut self, args: &[Arg], words: &mut Vec<String>) {
        for arg in args {
            if arg.optional && !self.0.one_in(3) {
                continue;
            }
            let times = if arg.multiple { 1 + self.below(3) } else { 1 };
            for _ in 0..times {
                words.extend(arg.token.map(str::to_owned));
                self.one(arg, words);
            }
        }
    }

    fn one(&mut self, arg: &Arg, words: &mut Vec<String>) {
        let word = match arg.kind {
            ArgKind::Word => return,
            ArgKind::Block(args) => return self.all(args, words),
            ArgKind::OneOf(choices) => {
                let choice = choices[self.below(choices.len())];
                return self.all(&[Arg { optional: false, ..choice }], words);
            }
            _ if self.0.one_in(8) => self.pick(&WORDS),
            ArgKind::Key => self.pick(&KEYS),
            ArgKind::Integer | ArgKind::UnixTime => self.pick(&["0", "1", "2", "-1", "3", "100"]),
            ArgKind::Double => self.pick(&["0", "1", "-2.5", "0.001"]),
            ArgKind::Pattern => self.pick(&["*", "s*", "[", "?"]),
            ArgKind::Bytes => self.pick(&["a", "b", "c", "1", "hello", "g", "1-1", "-", "+", "("]),
        };
        words.push(word.to_owned());
    }

    /// Randomly drops, duplicates, replaces or swaps arguments.
    pub(crate) fn mutate(&mut self, words: &mut Vec<String>) {
        while words.len() > 1 && self.0.one_in(3) {
            let at = 1 + self.below(words.len() - 1);
            match self.below(4) {
                0 => drop(words.remove(at)),
                1 => words.insert(at, words[at].clone()),
                2 => self.pick(&WORDS).clone_into(&mut words[at]),
                _ => words.swap(at, 1),
            }
        }
    }
}

/// Returns every command and subcommand with its full name.
pub(crate) fn rows() -> Vec<(String, &'static Command)> {
    let mut rows = Vec::new();
    for command in crate::all() {
        let name = command.spec.name;
        if command.subcommands.is_empty() || !command.spec.args.is_empty() {
            rows.push((name.to_owned(), command));
        }
        rows.extend(
            command.subcommands.iter().map(|sub| (format!("{name} {}", sub.spec.name), *sub)),
        );
    }
    rows.retain(|(name, _)| {
        let first = name.split(' ').next().unwrap_or_default();
        !LEFT_OUT.iter().any(|left| name == left || first == *left)
    });
    rows
}

/// Runs one request. `held` has the contents of the keyspace and is updated afterwards.
fn run_request(server: &mut Server, words: &[String], command: &Command, held: &mut Contents) {
    let bytes: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    let protocol = server.session.protocol;
    server.session = server.other_session();
    server.session.protocol = protocol;
    let (reply, outcome) = server.run(&bytes);
    let now = server.contents();
    let flags = command.spec.flag_set();
    let text = String::from_utf8_lossy(&reply);
    let is_error = text.starts_with('-');
    // PFCOUNT is read-only, but caches its result in the value.
    let changes = command.spec.keys.iter().any(|key| key.flags.contains(&KeyFlag::ReadWrite));
    let may_change = !is_error && (flags.has(Flag::Write) || changes);
    if !may_change {
        assert!(now == *held, "{words:?} returns {text} and changes a key");
    }
    let logged = server.logged_args();
    if is_error || !may_change && !flags.has(Flag::PubSub) {
        assert!(logged.is_empty(), "{words:?} returns {text} and is logged");
    }
    let is_silent = words[..2.min(words.len())].join(" ") == "client reply";
    if matches!(outcome, Outcome::Done) && !is_silent {
        assert!(!reply.is_empty(), "{words:?} has no reply");
    }
    *held = now;
}

#[test]
fn an_error_changes_nothing_and_every_request_has_one_reply() {
    let (mut server, mut generator) = (Server::new(), ArgGenerator(Random::from_seed(11)));
    for (name, command) in rows() {
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            server.session = server.other_session();
            server.line("flushall");
            for line in FILLING {
                let reply = server.line(line);
                assert!(!reply.starts_with('-'), "{line} returns {reply}");
            }
            server.logged_args();
            server.session.protocol = protocol;
            let mut held = server.contents();
            for _ in 0..REQUESTS {
                let mut words: Vec<String> = name.split(' ').map(str::to_owned).collect();
                generator.all(command.spec.args, &mut words);
                generator.mutate(&mut words);
                run_request(&mut server, &words, command, &mut held);
            }
        }
    }
    assert!(server.node().data().failure.panics.load(std::sync::atomic::Ordering::Relaxed) == 0);
}

/// A command that takes longer than this is assumed to be waiting for a shard lock.
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_command_without_keys_locks_shards_only_if_flagged() {
    let (mut server, mut generator) = (Server::new(), ArgGenerator(Random::from_seed(12)));
    let (held, is_held) = mpsc::channel();
    let (ended, has_ended) = mpsc::channel();
    let node = server.node();
    let holder = thread::spawn(move || {
        let shards: Vec<_> =
            (0..SHARD_COUNT).map(|index| node.data().keyspace.lock(index)).collect();
        held.send(()).unwrap();
        while has_ended.recv_timeout(TIMEOUT).is_ok() {}
        drop(shards);
    });
    is_held.recv().unwrap();
    for (name, command) in rows() {
        let flags = command.spec.flag_set();
        let may_enter = flags.has(Flag::EntersShards) || flags.has(Flag::WholeKeyspace);
        if may_enter || command.spec.keys.iter().any(|keys| !keys.is_no_key()) {
            continue;
        }
        for _ in 0..REQUESTS {
            let mut words: Vec<String> = name.split(' ').map(str::to_owned).collect();
            generator.all(command.spec.args, &mut words);
            server.session = server.other_session();
            let bytes: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
            server.run(&bytes);
            assert!(ended.send(()).is_ok(), "{words:?} waits for a shard");
        }
    }
    drop(ended);
    holder.join().unwrap();
}
