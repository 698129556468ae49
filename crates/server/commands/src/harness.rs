//! A test node with the built-in commands.

use base::{Millis, Offset};
use engine::role::replication::ReplicaRow;
use keyspace::{DbId, Keyspace, StoredEntry};
use psync::primary::Channel;
use psync::primary::ReplicaState;
use std::ops::{Deref, DerefMut};
use structures::ValueRef;
use testnode::TestNode;

/// A node with one session.
pub(crate) struct Server(TestNode);

impl Server {
    /// Creates an empty primary.
    pub(crate) fn new() -> Server {
        Server(TestNode::new(&crate::all(), &[]))
    }

    /// Sets `key` to a string whose time has passed, but that has yet to be deleted.
    pub(crate) fn set_expired(&mut self, key: &str, value: &str) {
        // Import mode stores what a SET with a time in the past would otherwise delete.
        self.check("config set import-mode yes", "+OK\r\n");
        self.check(&format!("set {key} {value} pxat 1"), "+OK\r\n");
        self.check("config set import-mode no", "+OK\r\n");
    }
}

impl Deref for Server {
    type Target = TestNode;

    fn deref(&self) -> &TestNode {
        &self.0
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut TestNode {
        &mut self.0
    }
}

/// Returns the INFO and ROLE entry of a replica that has no lag.
pub(crate) fn replica_row(port: u16, state: ReplicaState, offset: Offset) -> ReplicaRow {
    ReplicaRow {
        host: "127.0.0.1".into(),
        port,
        state,
        channel: Channel::Only,
        offset,
        durable: None,
        acked_at: None,
        lag_bytes: 0,
        is_trusted: true,
    }
}

/// Runs SCAN once and returns the next cursor and the keys.
pub(crate) fn scan(server: &mut Server, cursor: u64, options: &str) -> (u64, Vec<String>) {
    let reply = server.line(&format!("scan {cursor} {options}"));
    let mut lines = reply.split("\r\n");
    assert_eq!(lines.next(), Some("*2"), "{reply}");
    lines.next();
    let next = lines.next().unwrap().parse().unwrap();
    let count: usize = lines.next().unwrap()[1..].parse().unwrap();
    let keys: Vec<String> = lines.skip(1).step_by(2).take(count).map(str::to_owned).collect();
    assert_eq!(keys.len(), count, "{reply}");
    (next, keys)
}

/// Returns the expiring members of a large set or sorted set, with their expiration times.
pub(crate) fn expiries(server: &Server, db: u32, key: &[u8]) -> Vec<(Vec<u8>, Millis)> {
    let shard = server.node().data().keyspace().lock(Keyspace::shard_of(key));
    match shard
        .find(DbId::client(db), Keyspace::hash(key), key)
        .and_then(StoredEntry::resident)
        .expect("the set")
        .value()
    {
        ValueRef::Boxed(object) => {
            object.expiring_members().map(|(member, at)| (member.to_vec(), at)).collect()
        }
        _ => Vec::new(),
    }
}
