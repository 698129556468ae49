//! `MULTI`, `EXEC` and `WATCH`: queues a transaction and determines its lock set.
//!
//! `EXEC` locks the shards of all queued and watched keys together, or takes the exclusive keyspace lock if a queued
//! command needs it. It then tests the watch flag, runs the commands, and logs their effects as one batch wrapped in
//! `MULTI` and `EXEC`.

use crate::args::{OwnedRequest, Request};
use crate::command::{CommandEntry, Scope};
use crate::connections::session::{Queue, Session, WatchedKeys};
use crate::error::CommandError;
use crate::keys::KeyLocation;
use crate::node::Node;
use keyspace::{DbId, Slot};
use smallvec::SmallVec;
use spec::Flag;

/// The maximum size of a transaction's queue, in bytes.
pub const QUEUE_BYTES_MAX: usize = 1 << 30;

/// Queues `request`. As in Redis, a transaction that will abort stores no more.
pub(crate) fn enqueue(
    session: &mut Session,
    command: &CommandEntry,
    request: Request<'_>,
) -> Result<(), CommandError> {
    let Some(queue) = session.queue.as_mut().filter(|queue| !queue.broken) else { return Ok(()) };
    let owned = OwnedRequest::copy_of(request);
    if queue.len_bytes + owned.len_bytes() > QUEUE_BYTES_MAX {
        queue.broken = true;
        return Err(CommandError::text("ERR transaction queue limit reached"));
    }
    queue.len_bytes += owned.len_bytes();
    queue.runs_script |= command.flags.has(Flag::RunsScript);
    queue.writes |= command.flags.has(Flag::Write) || command.flags.has(Flag::MayReplicate);
    queue.selected_db = command.selected_database(request).map(DbId::client).or(queue.selected_db);
    queue.requests.push(owned);
    session.info.set_queue(Some(queue.requests.len()), queue.len_bytes);
    Ok(())
}

/// Starts a transaction.
pub fn begin(session: &mut Session) {
    session.queue = Some(Box::default());
    if session.is_asking() {
        session.asks_until = u64::MAX;
    }
    session.info.set_queue(Some(0), 0);
}

/// Ends the transaction and returns its queue. Watched keys remain watched.
pub fn take_queue(session: &mut Session) -> Option<Box<Queue>> {
    session.info.set_queue(None, 0);
    session.asks_until = 0;
    session.queue.take()
}

/// Reopens the transaction of `queue`, whose `EXEC` runs again.
pub(crate) fn restore_queue(session: &mut Session, queue: Box<Queue>) {
    session.info.set_queue(Some(queue.requests.len()), queue.len_bytes);
    session.queue = Some(queue);
}

/// Records that another node watches `key`, and other keys of its slot.
pub(crate) fn watch_remotely(session: &mut Session, key: &[u8]) {
    let remote = &mut session.watched.get_or_insert_default().remote;
    // Two slots are enough for EXEC to be refused.
    if remote.len() < 2 && remote.iter().all(|other| Slot::of(other) != Slot::of(key)) {
        remote.push(key.into());
    }
}

/// Unwatches all keys, waiting for each key's shard in turn.
pub fn unwatch(node: &Node, session: &mut Session) {
    let Some(watched) = session.watched.take() else { return };
    for (db, key) in &watched.keys {
        let shard = KeyLocation::of(key).shard();
        node.data().keyspace().lock(shard).unwatch(*db, key, &watched.flag);
    }
    session.info.set_watching(0);
}

/// The locks that `EXEC` needs.
pub(crate) struct LockPlan {
    /// Exclusive access, instead of `shards`.
    pub(crate) all: bool,
    /// The shards of the named and watched keys.
    pub(crate) shards: SmallVec<[u16; 8]>,
    /// A command also accesses the keys that are linked to its own.
    pub(crate) follows_links: bool,
}

/// Returns the locks that `EXEC` needs. A command that locks shards itself (`SCAN`, `DBSIZE`, `INFO`) cannot do so
/// while `EXEC` holds some, so it requires exclusive access.
pub(crate) fn lock_plan(node: &Node, queue: &Queue, watched: Option<&WatchedKeys>) -> LockPlan {
    let mut shards = SmallVec::new();
    let mut all = false;
    let mut follows_links = false;
    for owned in &queue.requests {
        let request = owned.request();
        let Some(command) = node.table().resolve(request) else { continue };
        all |= command.scope_of(request) == Scope::All || command.flags.has(Flag::EntersShards);
        follows_links |= command.flags.has(Flag::FollowsLinks);
        shards.extend(command.keys(request).map(|(_, key)| KeyLocation::of(key).shard()));
    }
    for (_, key) in watched.iter().flat_map(|watched| &watched.keys) {
        shards.push(KeyLocation::of(key).shard());
    }
    LockPlan { all, shards, follows_links }
}
