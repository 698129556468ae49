//! The append-only file (AOF) of a node, which records every write in a set of files, without forking.
//!
//! The AOF is a snapshot followed by the replication log from the snapshot point, split into incremental files. A
//! dedicated thread ([`writer`]) owns the files. While the disk is fast, it lets event loops write their own part of the
//! log ([`InlineWrite`]). Replies wait at the
//! [`engine::role::barrier`] until their writes are written or synced, depending on `appendfsync`. With `everysec` they also
//! wait while a sync is overdue, which limits the loss from a power failure to 1 s. A rewrite scans the keyspace into a
//! new base file (`rewrite.rs`) while the log continues in a new incremental file.
//!
//! ```text
//! off --appendonly yes--> starting --base durable--> on --appendonly no--> off
//!                             ^                       | a sync fails, or the replication history is replaced
//!                             +-------- lost <--------+
//! ```
//!
//! In the starting and lost states, the disk still holds the previous data. A lost AOF is recreated from memory, and
//! writes are refused if an error caused the loss. Replies to writes are held until the new base file exists, because a
//! restart would load the previous data.
//!
//! Invariant: at most one rewrite runs at a time. Each has a number, and is in progress from [`rewrite()`] until the
//! writer finishes that number or the AOF is turned off. The result of an older rewrite does not end it.

mod commands;
mod directory;
mod error;
mod handle;
mod increment;
pub mod load;
mod offsets;
mod rewrite;
mod stream;
mod writer;

pub use directory::directory;
pub use error::{StartError, WriterError};
pub use stream::{StreamRange, StreamReader};
pub use writer::{AofTail, InlineWrite, start};

use crate::snapshot::{self, SnapshotPoint};
use base::{Millis, Offset};
use engine::Node;
use engine::memory::cold_store::ColdStore;
use engine::persistence::disk_health::STALL;
use handle::{Handle, Request};
use keyspace::Exclusive;

/// The reason why a rewrite cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteRefusal {
    /// A rewrite is already in progress.
    Running,
    /// Too many snapshot scans are running, or the AOF writer is unavailable.
    NotNow,
}

/// Notifies the AOF writer of `node` that its settings have changed.
pub fn rules_changed(node: &Node) {
    if let Some(writer) = Handle::of(node) {
        writer.send(Request::Settings);
    }
}

/// Makes the log durable up to `offset` without the delay of `appendfsync everysec`, because a client waits for that.
pub fn request_sync(node: &Node, offset: Offset) {
    if let Some(writer) = Handle::of(node) {
        writer.request_sync(offset);
    }
}

/// Makes a replica write its log without waiting for more of the stream.
pub fn request_write(node: &Node) {
    if let Some(writer) = Handle::of(node).filter(|_| node.settings().appendonly.get()) {
        writer.wake();
    }
}

/// Applies a change of `appendonly`: starts the AOF as soon as possible, or closes it. The caller has exclusive access
/// to the keyspace.
pub fn toggled(node: &Node, exclusive: &Exclusive<'_>) {
    let (is_open, needs_closing) = {
        let status = node.persistence().append_only().status();
        // A lost AOF is not open, but may be refusing writes or be scheduled to restart.
        (status.is_open, status.is_open || status.error.is_some() || status.scheduled.is_some())
    };
    let wanted = node.settings().appendonly.get() && Handle::of(node).is_some();
    if wanted && !is_open {
        // Run only one snapshot scan to disk at a time.
        let waits = node.persistence().saves().is_running();
        if waits || begin(node, exclusive, true).is_err() {
            node.persistence().append_only().schedule(Millis(0));
        }
    } else if !wanted && needs_closing {
        if node.persistence().append_only().begin_close() {
            tracing::info!("Killing AOF child: the rewrite in progress is aborted");
        }
        if let Some(writer) = Handle::of(node) {
            writer.send(Request::Close);
        }
    }
    rules_changed(node);
    if node.role().replication().anyone_waits() {
        // Wake the clients that wait for the AOF, which may no longer exist.
        node.connections().loops().wake();
    }
}

/// Starts a rewrite. The caller has exclusive access to the keyspace.
///
/// # Errors
/// Returns [`RewriteRefusal`] if the rewrite cannot start.
pub fn rewrite(node: &Node, exclusive: &Exclusive<'_>) -> Result<(), RewriteRefusal> {
    begin(node, exclusive, node.settings().appendonly.get())
}

/// Starts a rewrite. If `opens` is set and the AOF is off, also starts the AOF.
fn begin(node: &Node, exclusive: &Exclusive<'_>, opens: bool) -> Result<(), RewriteRefusal> {
    let writer = Handle::of(node).filter(|_| !node.data().failure().has_failed());
    let writer = writer.ok_or(RewriteRefusal::NotNow)?;
    if node.persistence().append_only().status().is_rewriting() {
        return Err(RewriteRefusal::Running);
    }
    let point = SnapshotPoint::take(node, exclusive, snapshot::dialect(node.settings()))
        .ok_or(RewriteRefusal::NotNow)?;
    let Ok(reader) = node.role().log().pinned_reader(point.offset) else {
        point.discard(node);
        return Err(RewriteRefusal::NotNow);
    };
    if opens {
        // This takes effect before the exclusive access ends. The request alone could reach the writer too late, after
        // later writes have gone into the old incremental file.
        writer.roll_at(point.offset);
    }
    let number = node.persistence().append_only().begin_rewrite(opens);
    // No command can express module auxiliary data, and the conversion to commands holds each value in memory.
    let is_snapshot = node.settings().aof_use_rdb_preamble.get()
        || point.has_module_data()
        || node.memory().cold_store().is_some_and(ColdStore::has_large_values);
    let reader = opens.then_some(reader);
    writer.send(Request::Rewrite { number, point: Box::new(point), reader, is_snapshot });
    Ok(())
}

/// Returns whether a rewrite is due at `now`, because one was scheduled or the AOF has grown past the threshold.
pub(crate) fn is_due(node: &Node, now: Millis) -> bool {
    if Handle::of(node).is_none()
        || node.data().failure().has_failed()
        || node.persistence().saves().is_running()
    {
        return false;
    }
    let status = node.persistence().append_only().status();
    if status.is_rewriting() {
        return false;
    }
    // A scheduled rewrite ignores the backoff after failures, which limits only the rewrites for growth.
    if status.scheduled.is_some_and(|at| at <= now) {
        return true;
    }
    if status.not_before.is_some_and(|at| at > now) {
        return false;
    }
    let settings = node.settings();
    let percent = settings.auto_aof_rewrite_percentage.get().unsigned_abs();
    let least = settings.auto_aof_rewrite_min_size.get().unsigned_abs();
    let base = status.base_size.max(1);
    let growth = (status.size * 100 / base).saturating_sub(100);
    status.is_open && percent > 0 && status.size > least && growth >= percent
}

/// Stops reads from waiting for the AOF while the disk is stalled, which can last indefinitely. Called every 100 ms.
pub(crate) fn unblock_reads(node: &Node, now: Millis) {
    let stalls = || node.persistence().disk_health().busy_for(now) > STALL;
    // The writer restores the ordering of reads when its stall ends. If that happens just before the flag is cleared
    // here, it would stay cleared, so the stall is checked again afterwards.
    if !stalls() || !node.role().barrier().set_orders_reads(false) {
        return;
    }
    if stalls() {
        tracing::warn!("AOF disk I/O is stalled; reads continue, but writes are blocked");
        node.connections().loops().wake();
    } else {
        // The disk operation has just completed.
        node.role().barrier().set_orders_reads(true);
    }
}

/// Waits until the current contents of the log are durable in the AOF, if there is one.
///
/// # Errors
/// Returns an error if a write or sync fails.
pub fn flush(node: &Node) -> Result<(), WriterError> {
    Handle::of(node).map_or(Ok(()), |writer| writer.call(Request::Flush))
}

/// Waits until the current rewrite has ended.
///
/// # Errors
/// Returns an error if the rewrite failed.
fn await_rewrite(node: &Node) -> Result<(), WriterError> {
    Handle::of(node).map_or(Ok(()), |writer| writer.call(Request::Await))
}

/// Like [`flush`], but also stops the writer.
///
/// # Errors
/// Returns an error if a write or sync fails. The AOF is closed regardless.
pub fn stop(node: &Node) -> Result<(), WriterError> {
    Handle::of(node).map_or(Ok(()), |writer| writer.call(Request::Stop))
}
