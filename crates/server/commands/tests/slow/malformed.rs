//! Runs every built-in command with random, mostly slightly invalid arguments. See [`Malformed`].

use crate::harness::Server;
use engine::Command;
use keyspace::SHARD_COUNT;
use spec::Flag;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use testnode::{ArgGenerator, Malformed};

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
    "standby",
    "sync",
];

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

#[test]
fn an_error_changes_nothing_and_every_request_has_one_reply() {
    let malformed = Malformed { filling: &FILLING, keys: &KEYS, words: &[], requests: REQUESTS };
    malformed.check_rows(&mut Server::new(), &rows());
}

/// A command that takes longer than this is assumed to be waiting for a shard lock.
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_command_without_keys_locks_shards_only_if_flagged() {
    let mut server = Server::new();
    let mut generator = ArgGenerator::new(12, &KEYS);
    let (held, is_held) = mpsc::channel();
    let (ended, has_ended) = mpsc::channel();
    let node = server.node();
    let holder = thread::spawn(move || {
        let shards: Vec<_> =
            (0..SHARD_COUNT).map(|index| node.data().keyspace().lock(index)).collect();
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
