//! Helpers for the tests of atomic slot migration.

use crate::support::cluster::Node;
use crate::support::server::{Client, ask, wait_until};
use keyspace::Slot;
use resp::value::Value;
use std::borrow::Cow;
use std::collections::HashMap;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// The number of keys that a writer increments.
pub const KEYS: usize = 300;

/// The slots of the first node that are migrated.
pub const MOVING: &str = "0 4095";

/// Returns hash tags that map to the migrated slots.
fn tags() -> Vec<String> {
    let tags = (0..).map(|number: u32| number.to_string());
    tags.filter(|tag| Slot::of(tag.as_bytes()).0 < 4_096).take(KEYS).collect()
}

/// A writer that follows redirections like a cluster client.
pub struct Writer {
    pub connections: HashMap<u16, Client<TcpStream>>,
    pub ports_by_key: Vec<u16>,
    pub counts: Vec<u64>,
    pub moves: u64,
    pub tags: Vec<String>,
}

impl Writer {
    pub fn new(nodes: &[Node]) -> Writer {
        let connections = nodes.iter().map(|node| (node.server.port, node.server.connect()));
        let ports_by_key = vec![nodes[0].server.port; KEYS];
        let counts = vec![0; KEYS];
        let tags = tags();
        Writer { connections: connections.collect(), ports_by_key, counts, moves: 0, tags }
    }

    /// Runs a command on `key`, follows `MOVED` redirections, and returns the first other reply.
    pub fn call(&mut self, key: usize, line: &str) -> String {
        for _ in 0..100 {
            let at = self.ports_by_key[key];
            let response = ask(self.connections.get_mut(&at).expect("a node"), line);
            let Some(moved) = response.strip_prefix("MOVED ") else { return response };
            self.ports_by_key[key] = moved.rsplit(':').next().unwrap().parse().expect("a port");
            self.moves += 1;
        }
        panic!("{line} is sent from node to node");
    }

    /// Increments every key by 1.
    pub fn round(&mut self, name: &str) {
        for key in 0..KEYS {
            self.counts[key] += 1;
            let expected = format!("Integer({})", self.counts[key]);
            let line = format!("incr {{{}}}{name}", self.tags[key]);
            assert_eq!(self.call(key, &line), expected, "{line}");
        }
    }
}

/// Runs writers while `act` runs, and checks that none of their increments is lost.
pub fn with_writers(nodes: &[Node], act: impl FnOnce()) -> u64 {
    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        let writers: Vec<_> = ["a", "b", "c"]
            .into_iter()
            .map(|name| {
                let mut writer = Writer::new(nodes);
                writer.round(name);
                let ends = &ends;
                scope.spawn(move || {
                    while !ends.load(Ordering::Relaxed) {
                        writer.round(name);
                    }
                    writer.round(name);
                    writer.moves
                })
            })
            .collect();
        act();
        ends.store(true, Ordering::Relaxed);
        writers.into_iter().map(|writer| writer.join().expect("no lost write")).sum()
    })
}

impl Node {
    /// Returns the state and the message of the node's most recent migration.
    pub fn transfer(&self) -> (String, String) {
        let reply = self.server.connect().call(&["cluster", "getslotmigrations"]);
        let newest = reply.as_array().and_then(<[Value]>::first).and_then(Value::as_array);
        let args: Vec<String> = newest
            .unwrap_or_default()
            .iter()
            .map(|word| word.as_text().map(Cow::into_owned).unwrap_or_default())
            .collect();
        let field = |name: &str| {
            let at = args.iter().position(|word| word == name);
            at.and_then(|at| args.get(at + 1)).cloned().unwrap_or_default()
        };
        (field("state"), field("message"))
    }

    pub fn wait_for_transfer(&self, state: &str) {
        wait_until(|| self.transfer().0 == state, || format!("not {state}: {:?}", self.transfer()));
    }

    pub fn start_migration(&self, range: &str, id: &str) {
        self.ok(&format!("cluster migrateslots slotsrange {range} node {id}"));
    }

    pub fn dbsize(&self) -> String {
        self.ask("dbsize")
    }
}
