//! Writes one origin shard's keys to the primaries of the destination, in pipelines.

use crate::connection::Connection;
use crate::deployment::Layout;
use crate::effect;
use crate::error::{Error, Result};
use crate::reader::Reader;
use crate::record::{Key, Record};
use crate::tally::Tally;
use client::replication::{self, ReplicaRow};
use client::slots::{SLOTS, Slots};
use client::{ConnectionConfig, info};
use keyspace::Slot;
use placement::Rules;
use rdb::{Dialect, Encoder, payload};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The default of `proto-max-bulk-len`.
pub(crate) const BULK_BYTES_MAX_DEFAULT: usize = 512 << 20;
/// The size of the replayed commands that are sent in one round trip. A server that waits for its replies to be read would
/// deadlock with this writer, but it does so only beyond 1 MB of them.
const REPLAYED_BYTES_MAX: usize = 2 << 20;
/// How many times a command counts if its reply can be large. The 64 KB of such requests fit in the socket buffers.
const LARGE_REPLY_WEIGHT: usize = 32;
/// The size of a SELECT request.
const SELECT_BYTES: usize = 24;
/// How long the replicas of the destination may take to receive the last writes, in milliseconds.
const REPLICA_TIMEOUT_MS: &str = "2000";
/// The prefixes of error replies that do not depend on the key.
const FATAL: [&str; 3] = ["OOM ", "NOPERM ", "MISCONF "];

/// A write whose reply has been read.
pub(crate) enum Outcome {
    /// A replayed command with these keys, and whether it has succeeded.
    Replayed(Vec<Key>, bool),
    /// The destination cannot store the key, for this reason.
    Rejected(Key, String),
}

/// A command whose reply has not been read.
enum Pending {
    Select,
    Replay(Vec<Key>),
    Store(Key),
}

struct Primary {
    reader: Reader,
    pending: Vec<Pending>,
    /// The databases that have been selected successfully.
    databases: BTreeSet<u32>,
    /// Counts the writes of all workers.
    tally: Arc<Tally>,
    is_redoubt: bool,
}

pub(crate) struct Writer {
    primaries: Vec<Primary>,
    /// For each slot of the origin shard, the index of its owner in `primaries`.
    owners: Vec<usize>,
    rules: Rules,
    is_cluster: bool,
    /// Whether the destination leaves expiry to this writer, which replaying commands requires.
    pub(crate) is_importing: bool,
    /// Converts payloads, if the destination is Valkey.
    valkey: Option<Encoder>,
    bulk_bytes_max: usize,
    replayed_bytes: usize,
    awaits_large_reply: bool,
    outcomes: Vec<Outcome>,
}

impl Writer {
    /// Connects to the primaries that can own a key whose slot under `rules` is one of `slots`. `tallies` has one element for each shard of `layout`.
    pub(crate) fn connect(
        config: &ConnectionConfig,
        layout: &Layout,
        slots: &Slots,
        rules: &Rules,
        tallies: &[Arc<Tally>],
    ) -> Result<Writer> {
        let mut writer = Writer {
            primaries: Vec::new(),
            owners: vec![0; usize::from(SLOTS)],
            rules: layout.rules.clone(),
            is_cluster: layout.is_cluster,
            is_importing: true,
            valkey: None,
            bulk_bytes_max: usize::MAX,
            replayed_bytes: 0,
            awaits_large_reply: false,
            outcomes: Vec::new(),
        };
        for (shard, tally) in layout.shards.iter().zip(tallies) {
            if layout.rules == *rules && !shard.slots.iter().any(|slot| slots.contains(slot)) {
                continue;
            }
            for slot in shard.slots.iter() {
                writer.owners[usize::from(slot)] = writer.primaries.len();
            }
            let mut connection = Connection::open(config, &shard.group.primary)?;
            writer.is_importing &= connection.try_call(&["CLIENT", "IMPORT-SOURCE", "ON"])?.is_ok();
            let server = connection.info("server")?;
            if info::field(&server, "valkey_version").is_some() {
                writer.valkey = Some(Encoder::new(true).with_dialect(Dialect::Valkey));
            }
            let limit =
                connection.setting("proto-max-bulk-len")?.and_then(|text| text.parse().ok());
            writer.bulk_bytes_max =
                writer.bulk_bytes_max.min(limit.unwrap_or(BULK_BYTES_MAX_DEFAULT));
            writer.primaries.push(Primary {
                reader: Reader::new(connection)?,
                pending: Vec::new(),
                databases: BTreeSet::new(),
                tally: Arc::clone(tally),
                is_redoubt: info::field(&server, "redoubt_version").is_some(),
            });
        }
        Ok(writer)
    }

    fn slot(&self, key: &Key) -> Slot {
        Slot::under(&self.rules, &key.name)
    }

    fn owner(&self, key: &Key) -> usize {
        if self.primaries.len() == 1 { 0 } else { self.owners[usize::from(self.slot(key).0)] }
    }

    /// Returns whether the owner of `key` runs Redoubt.
    pub(crate) fn is_redoubt(&self, key: &Key) -> bool {
        self.primaries[self.owner(key)].is_redoubt
    }

    /// Returns whether one command can access all of `keys`.
    pub(crate) fn are_together(&self, keys: &[Key]) -> bool {
        !self.is_cluster || keys.windows(2).all(|pair| self.slot(&pair[0]) == self.slot(&pair[1]))
    }

    /// Returns the owner of `key`, with its database selected.
    fn primary(&mut self, key: &Key) -> Result<&mut Primary> {
        let owner = self.owner(key);
        let primary = &mut self.primaries[owner];
        if primary.reader.connection.db() == key.db {
            return Ok(primary);
        }
        if primary.databases.contains(&key.db) {
            primary.reader.connection.send_select(key.db)?;
            primary.pending.push(Pending::Select);
            self.replayed_bytes += SELECT_BYTES;
        } else {
            // If SELECT failed in a pipeline, the following writes would change another database.
            primary.receive_all(&mut self.outcomes)?;
            primary.reader.connection.select(key.db)?;
            primary.databases.insert(key.db);
        }
        Ok(primary)
    }

    /// Sends a command of the origin, whose `keys` [are together](Writer::are_together).
    pub(crate) fn replay(&mut self, request: &[Vec<u8>], keys: Vec<Key>) -> Result<()> {
        let Some(first) = keys.first() else { return Ok(()) };
        let bytes: usize = request.iter().map(|argument| argument.len() + 16).sum();
        // Once a large reply may be outstanding, all later requests must fit too.
        let has_large_reply = !effect::has_short_reply(request);
        let weight =
            if has_large_reply || self.awaits_large_reply { LARGE_REPLY_WEIGHT } else { 1 };
        if self.replayed_bytes + bytes * weight > REPLAYED_BYTES_MAX {
            self.receive_all()?;
        }
        self.awaits_large_reply |= has_large_reply;
        self.replayed_bytes += bytes * weight;
        self.primary(first)?.write(request, Pending::Replay(keys))
    }

    /// Sends the command that replaces `key` by `record`, or deletes it.
    pub(crate) fn store(&mut self, key: &Key, record: Option<&Record>) -> Result<()> {
        let Some(record) = record else {
            return self
                .primary(key)?
                .write(&[b"UNLINK", &key.name[..]], Pending::Store(key.clone()));
        };
        let encoder = self.valkey.as_mut().filter(|_| payload::differs_for_valkey(&record.payload));
        let converted = encoder.and_then(|encoder| payload::for_valkey(encoder, &record.payload));
        let payload = converted.as_ref().unwrap_or(&record.payload);
        if payload.len() > self.bulk_bytes_max {
            let reason = format!(
                "its {} bytes exceed proto-max-bulk-len; raise it on both sides",
                payload.len()
            );
            self.outcomes.push(Outcome::Rejected(key.clone(), reason));
            return Ok(());
        }
        let expire_at = record.expire_at.map_or(0, |at| at.0).to_string();
        let request: [&[u8]; 6] =
            [b"RESTORE", &key.name, expire_at.as_bytes(), payload, b"ABSTTL", b"REPLACE"];
        self.primary(key)?.write(&request, Pending::Store(key.clone()))
    }

    /// Lets the destination work on the writes so far.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.primaries.iter_mut().try_for_each(|primary| primary.reader.connection.flush())
    }

    /// Waits for the replies to all writes.
    pub(crate) fn receive_all(&mut self) -> Result<()> {
        self.flush()?;
        self.replayed_bytes = 0;
        self.awaits_large_reply = false;
        self.primaries.iter_mut().try_for_each(|primary| primary.receive_all(&mut self.outcomes))
    }

    /// Returns the outcomes of the writes whose replies have been read. Those of one slot are in order.
    pub(crate) fn take_outcomes(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes)
    }

    /// Prevents the destination from closing idle connections (`timeout`).
    pub(crate) fn ping(&mut self) -> Result<()> {
        (0..self.shards())
            .try_for_each(|shard| self.reader(shard)?.connection.try_call(&["PING"]).map(drop))
    }

    /// Fails if another client has written to one of the primaries.
    pub(crate) fn require_no_other_writer(&mut self) -> Result<()> {
        self.receive_all()?;
        let mut primaries = self.primaries.iter_mut();
        primaries.try_for_each(|one| one.tally.require_no_other_writer(&mut one.reader.connection))
    }

    pub(crate) fn shards(&self) -> usize {
        self.primaries.len()
    }

    /// Returns a reader of one primary, which sees all writes so far.
    pub(crate) fn reader(&mut self, shard: usize) -> Result<&mut Reader> {
        self.receive_all()?;
        Ok(&mut self.primaries[shard].reader)
    }

    /// Reads `keys`, which must be in one database.
    pub(crate) fn read(&mut self, keys: &[Key]) -> Result<Vec<Option<Record>>> {
        let owners: Vec<usize> = keys.iter().map(|key| self.owner(key)).collect();
        let mut batches = Vec::new();
        for shard in 0..self.shards() {
            let owned = keys.iter().zip(&owners).filter(|(_, owner)| **owner == shard);
            batches.push(self.reader(shard)?.read(owned.map(|(key, _)| key))?.records.into_iter());
        }
        Ok(owners.iter().map(|&owner| batches[owner].next().flatten()).collect())
    }

    /// Waits until the online replicas of the destination have all writes, so that its next failover loses none.
    pub(crate) fn await_replicas(&mut self) -> Result<()> {
        for shard in 0..self.shards() {
            let connection = &mut self.reader(shard)?.connection;
            let text = connection.info("replication")?;
            let online = replication::replicas(&text).filter(ReplicaRow::is_online).count();
            if online == 0 {
                continue;
            }
            // Some managed services have no WAIT.
            let reply = connection.try_call(&["WAIT", &online.to_string(), REPLICA_TIMEOUT_MS])?;
            let confirmed = reply.ok().and_then(|reply| usize::try_from(reply.as_integer()?).ok());
            if confirmed.is_some_and(|confirmed| confirmed < online) {
                return Err(Error::Refused(format!(
                    "a replica of {} has not received the copy; run `redoubt doctor`, and try again",
                    connection.address
                )));
            }
        }
        Ok(())
    }
}

impl Primary {
    fn write<A: AsRef<[u8]>>(&mut self, request: &[A], pending: Pending) -> Result<()> {
        self.tally.note_request();
        self.reader.connection.send(request)?;
        self.pending.push(pending);
        Ok(())
    }

    fn receive_all(&mut self, outcomes: &mut Vec<Outcome>) -> Result<()> {
        let connection = &mut self.reader.connection;
        for pending in self.pending.drain(..) {
            let reply = connection.try_receive("a write")?;
            if !matches!(pending, Pending::Select) {
                self.tally.note_reply();
            }
            match (pending, reply) {
                (Pending::Select, Err(text)) => {
                    return Err(Error::of_reply(&connection.address, "SELECT", &text));
                }
                (_, Err(text)) if FATAL.iter().any(|prefix| text.starts_with(prefix)) => {
                    return Err(Error::of_reply(&connection.address, "a write", &text));
                }
                (Pending::Replay(keys), Ok(_)) if keys.len() == 1 => {}
                (Pending::Replay(keys), reply) => {
                    outcomes.push(Outcome::Replayed(keys, reply.is_ok()));
                }
                (Pending::Select | Pending::Store(_), Ok(_)) => {}
                (Pending::Store(key), Err(text)) => outcomes.push(Outcome::Rejected(key, text)),
            }
        }
        Ok(())
    }
}
