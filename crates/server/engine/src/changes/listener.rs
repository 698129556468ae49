//! The interface through which a mode that shares the dataset with other primaries attaches to the engine.

use super::{Change, Removal, WriteAccess, WriteResult};
use crate::args::Request;
use crate::data::key_location::KeyLocation;
use crate::event::SubkeyEvent;
use activeactive::journal::Transaction;
use base::Millis;
use keyspace::{DbId, Shard};
use std::fmt;

/// The locked shards, and the effects that are performed before they are unlocked.
pub trait LockedData {
    /// Returns shard `index`, if it is locked, and the changes that enter the journal together with the effects.
    fn shard(&mut self, index: u16) -> Option<(&mut Shard, &mut Transaction)>;

    /// Logs `command`, which has been applied to a key and has caused `events`.
    fn log(&mut self, db: DbId, key: &[u8], command: &[&[u8]], events: &[SubkeyEvent]);
}

/// A write command that has just run.
#[derive(Clone, Copy, Debug)]
pub struct WriteCommand<'a> {
    /// The request.
    pub request: Request<'a>,
    /// The commands that are logged instead of the request, in RESP, if there are any.
    pub replacement: Option<&'a [u8]>,
    /// How the command has ended.
    pub result: WriteResult,
}

/// A read of an existing key.
#[derive(Clone, Copy, Debug)]
pub struct Read<'a> {
    /// The database.
    pub db: DbId,
    /// The key.
    pub key: &'a [u8],
    /// The location of the key.
    pub location: KeyLocation,
    /// The LFU counter after the read, or 0 if the policy has none.
    pub frequency: u8,
}

/// A locked key that a handler is about to change.
#[derive(Debug)]
pub struct Target<'a> {
    /// The shard of the key.
    pub shard: &'a mut Shard,
    /// The database.
    pub db: DbId,
    /// The key.
    pub key: &'a [u8],
    /// The location of the key.
    pub location: KeyLocation,
}

/// Receives the changes of one write command. Keys are locked, and have not expired.
pub trait Recording: fmt::Debug + Send {
    /// Notes that the handler is about to access `target` for writing.
    fn access(&mut self, target: Target<'_>, access: WriteAccess);

    /// Notes the changes that the handler is about to make to `target`.
    fn declare(&mut self, target: Target<'_>, changes: &mut dyn Iterator<Item = Change<'_>>);

    /// Records the deletion of all keys of `db`, or of all databases, which is about to happen. `is_atomic` is set in a
    /// transaction or script.
    fn flush(&mut self, data: &mut dyn LockedData, db: Option<DbId>, is_atomic: bool);

    /// Records the changes of `command`. What this logs follows the command.
    fn finish(self: Box<Self>, data: &mut dyn LockedData, command: WriteCommand<'_>);
}

/// Whether a primary serves its data, which may lack writes that other primaries have confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAccess {
    /// Commands run.
    Open,
    /// This cluster node has had no slots so far. Only commands for newly assigned slots wait.
    NoSlots,
    /// Commands that access data wait.
    Delayed,
    /// Commands that access data fail with `LOADING`.
    Refused,
}

/// An operation that changes or moves data without a declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// SWAPDB.
    SwapDatabases,
    /// MIGRATE between the nodes of a cluster.
    MigrateKeys,
    /// Any atomic slot migration.
    MigrateSlots,
    /// A slot migration to a Redis or Valkey node.
    MigrateToForeignNode,
    /// A sync with a Redis or Valkey replica.
    ServeForeignReplica,
    /// Acting as the source of a passive region.
    ServePassiveRegion,
}

/// Records the changes of a primary, and applies those of other primaries.
pub trait ChangeListener: Send + Sync {
    /// Starts a term as the primary. No command runs meanwhile.
    fn become_primary(&self);

    /// Starts recording a write command of a client.
    fn begin_write(&self) -> Box<dyn Recording>;

    /// Records the removal of expired or evicted data. It precedes the changes of the command that found the data.
    fn record_removal(&self, data: &mut dyn LockedData, removal: &Removal);

    /// Adds a Pub/Sub message to `transaction`, if other primaries are to deliver it too.
    fn share_message(
        &self,
        transaction: &mut Transaction,
        is_sharded: bool,
        channel: &[u8],
        payload: &[u8],
    );

    /// Notes a read that may count for the eviction policy of other primaries. Its key is locked.
    fn share_read(&self, read: Read<'_>);

    /// Notes that the journal has new changes.
    fn wake(&self);

    /// Returns whether this node serves its data. Takes no lock on a primary.
    fn client_access(&self) -> ClientAccess;

    /// Returns the reason why `operation` is not allowed, if it is not.
    fn refusal(&self, operation: Operation) -> Option<&'static str>;

    /// Returns the Unix time up to which expired data may be deleted.
    fn expiry_horizon(&self) -> Millis;

    /// Returns the memory of the changes that are buffered for other primaries, which `maxmemory` does not limit.
    fn buffered_bytes(&self) -> u64;

    /// Returns whether a shutdown should wait for changes that are being delivered.
    fn is_delivering(&self) -> bool;

    /// Returns the first sequence number from `first` on that no other primary generates for a stream ID.
    fn unique_sequence(&self, first: u64) -> u64;

    /// Returns the command that transfers the listener's state for some slots to the target of their migration.
    fn export_slots(&self, is_included: &dyn Fn(u16) -> bool) -> Vec<Vec<u8>>;
}
