//! The target of a slot migration, and the pipelined connection to a Redoubt node.

use crate::cluster::error::MigrationError;
use crate::cluster::shared::Shared;
use crate::target_replicas;
use base::{Millis, RunId};
use engine::data::slots::SerializedKey;
use keyspace::DbId;
use net::peer::{BlockingLink, Login, Peer};

use resp::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of requests in flight.
const AHEAD_MAX: usize = 1_024;
/// Maximum number of requests in flight while keys are copied. Copying is not urgent, and a large batch delays the
/// target's clients.
const COPIED_AHEAD_MAX: usize = 128;

/// The target's reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The request succeeded.
    Done,
    /// The request failed with this error.
    Refused(String),
}

/// A connection that carries the keys and writes of a migration.
pub(super) trait Sink {
    /// Sends a command. Its failure may be reported by a later call.
    fn write(&mut self, arguments: &[&[u8]]) -> Result<(), MigrationError>;

    /// Waits between two chunks of keys until the target has processed most of them.
    fn let_catch_up(&mut self) -> Result<(), MigrationError>;

    /// Sends all commands, and waits for the confirmations that the protocol has. `longest` limits the wait for the
    /// target's replicas.
    fn deliver(&mut self, longest: Duration) -> Result<(), MigrationError>;
}

/// The databases of the target.
pub(super) struct Target<S> {
    pub(super) sink: S,
    /// The selected database, and all databases used so far.
    db: Option<DbId>,
    dbs: BTreeSet<DbId>,
}

/// The connection to a Redoubt node, which replies to every request.
pub(super) struct Pipeline {
    link: BlockingLink,
    /// The number of requests in flight.
    awaited: usize,
    /// The target replies to a write only once it is committed.
    is_lossless: bool,
    /// The number of replicas that must acknowledge the writes, even if they disconnect.
    pub(super) replicas_min: usize,
}

impl<S: Sink> Target<S> {
    pub(super) fn new(sink: S) -> Target<S> {
        Target { sink, db: Some(DbId::ZERO), dbs: BTreeSet::new() }
    }

    /// Makes the next command select its database, whichever one the target has selected.
    pub(super) fn forget_database(&mut self) {
        self.db = None;
    }

    /// Sends a command for database `db`.
    pub(super) fn send(&mut self, db: DbId, arguments: &[&[u8]]) -> Result<(), MigrationError> {
        self.dbs.insert(db);
        if self.db.replace(db) != Some(db) {
            // If the target has no such database, the migration fails with that error and the target discards the
            // imported keys.
            self.sink.write(&[b"SELECT", db.to_string().as_bytes()])?;
        }
        self.sink.write(arguments)
    }

    /// Sends a key.
    pub(super) fn restore(&mut self, serialized: &SerializedKey) -> Result<(), MigrationError> {
        let at = serialized.expire_at.map_or(0, |at| at.0).to_string();
        let key = &*serialized.key;
        let payload = serialized.payload.as_slice();
        self.send(
            serialized.db,
            &[&b"RESTORE"[..], key, at.as_bytes(), payload, b"REPLACE", b"ABSTTL"],
        )
    }

    /// Replaces `key` in all databases of the target with `serialized_keys`.
    pub(super) fn replace(
        &mut self,
        key: &[u8],
        serialized_keys: &[SerializedKey],
    ) -> Result<(), MigrationError> {
        let is_gone = |db: &DbId| serialized_keys.iter().all(|serialized| serialized.db != *db);
        for db in self.dbs.iter().copied().filter(is_gone).collect::<Vec<_>>() {
            self.send(db, &[&b"UNLINK"[..], key])?;
        }
        serialized_keys.iter().try_for_each(|serialized| self.restore(serialized))
    }
}

impl Sink for Pipeline {
    fn write(&mut self, arguments: &[&[u8]]) -> Result<(), MigrationError> {
        self.link.send(arguments)?;
        self.awaited += 1;
        self.stay_within(AHEAD_MAX)
    }

    fn let_catch_up(&mut self) -> Result<(), MigrationError> {
        self.stay_within(COPIED_AHEAD_MAX)
    }

    fn deliver(&mut self, longest: Duration) -> Result<(), MigrationError> {
        self.await_replies()?;
        if self.is_lossless { Ok(()) } else { self.wait_for_replicas(longest) }
    }
}

impl Pipeline {
    /// Connects to the other node of a migration.
    pub(super) fn connect(shared: &Shared, name: RunId) -> Result<Pipeline, MigrationError> {
        let at = shared.machine.lock().other_end(name);
        Pipeline::connect_to(shared, &at.ok_or(MigrationError::UnknownTarget)?)
    }

    /// Connects to the node at this address.
    pub(super) fn connect_to(
        shared: &Shared,
        at: &base::HostPort,
    ) -> Result<Pipeline, MigrationError> {
        let node = &shared.node;
        let failed = |error| MigrationError::ConnectTarget(at.clone(), error);
        let mut timeout = Millis(node.settings().repl_timeout.count().saturating_mul(1_000));
        if node.role().is_voter() {
            // A target that does not reply for so long has been replaced, and clients may be waiting for the slots.
            timeout = timeout.min(Millis(3 * node.settings().lossless_election_timeout.count()));
        }
        let options = Peer::Cluster.options(node, timeout).with_login(Login::of(node));
        let link = BlockingLink::connect(at, options).map_err(failed)?;
        Ok(Pipeline { link, awaited: 0, is_lossless: false, replicas_min: 0 })
    }

    /// Announces a migration between lossless shards, and returns the ID of the target's ledger.
    pub(super) fn begin_lossless(&mut self) -> Result<RunId, MigrationError> {
        let reply = self.link.call(&["LOSSLESS", "SHARD"])?;
        self.is_lossless = true;
        reply.as_bytes().filter(|_| reply.as_error().is_none()).and_then(RunId::parse).ok_or_else(
            || {
                let cause = reply.as_error().unwrap_or_default();
                MigrationError::NotLossless(cause.into_owned())
            },
        )
    }

    fn stay_within(&mut self, ahead: usize) -> Result<(), MigrationError> {
        if self.awaited >= ahead { self.await_until(ahead / 2) } else { Ok(()) }
    }

    /// Waits until all requests in flight have succeeded.
    fn await_replies(&mut self) -> Result<(), MigrationError> {
        self.await_until(0)
    }

    fn await_until(&mut self, rest: usize) -> Result<(), MigrationError> {
        while self.awaited > rest {
            let reply = self.link.receive()?;
            self.awaited -= 1;
            if let Some(text) = reply.as_error() {
                return Err(MigrationError::TargetRefused(text.into_owned()));
            }
        }
        Ok(())
    }

    /// Sends a request and returns its reply, after all earlier requests have succeeded.
    pub(super) fn call(&mut self, arguments: &[String]) -> Result<Reply, MigrationError> {
        self.await_replies()?;
        let reply = self.link.call(arguments)?;
        let refusal = reply.as_error().map(|text| Reply::Refused(text.into_owned()));
        Ok(refusal.unwrap_or(Reply::Done))
    }

    /// Returns the number of replicas that are connected to the target.
    pub(super) fn online_replicas(&mut self) -> Result<usize, MigrationError> {
        self.await_replies()?;
        let info = self.link.call(&target_replicas::QUERY)?;
        match info.as_error() {
            Some(text) => Err(MigrationError::ListReplicas(text.into_owned())),
            None => Ok(target_replicas::count_online(&info)),
        }
    }

    /// Waits until the target's replicas have acknowledged all writes.
    pub(super) fn wait_for_replicas(&mut self, longest: Duration) -> Result<(), MigrationError> {
        let count = self.online_replicas()?.max(self.replicas_min);
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        if count == 0 {
            return Ok(());
        }
        let arguments = ["WAIT".to_owned(), count.to_string(), longest.as_millis().to_string()];
        match self.link.call(&arguments)? {
            Value::Integer(held) if held >= count => Ok(()),
            _ => Err(MigrationError::ReplicasLag),
        }
    }
}
