//! The append-only file of a node: every write, in files beside each other, without a fork.
//!
//! The file is the ordered log, cut into increments, behind a snapshot of the cut: a cursor on the log
//! and a thread of its own ([`writer`]), so that a slow disk stalls no loop. Replies wait at the
//! [`engine::barrier`] until their writes are written, or synced, as `appendfsync` wants it; under
//! `everysec` they also wait while a sync is overdue, so that what a power cut can cost stays within a
//! second. A rewrite is a walk into a new base (`rewrite.rs`), while the log goes on in a new increment.
//!
//! ```text
//! off --appendonly yes--> beginning --base durable--> on --appendonly no--> off
//!                             ^                        | a sync fails, or the log's history is replaced
//!                             +--------- lost <--------+
//! ```
//!
//! While beginning or lost, what is on the disk is what was there before. A lost file refuses writes if
//! it was lost to an error, and begins anew from memory; until it has its base no reply to a write leaves,
//! since a start would load what was there before.
//!
//! Invariant: one rewrite at a time. Each has a number, which is under way from [`rewrite()`] until
//! the writer has ended that number, or the file is turned off; what comes of an older one does not end it.

mod commands;
mod directory;
mod handle;
mod increment;
pub mod load;
mod rewrite;
mod writer;

pub use directory::directory;
pub use writer::{Tail, start};

use crate::snapshot::{self, Cut};
use base::Millis;
use engine::Node;
use handle::{Handle, Request};
use keyspace::Exclusive;

/// Why a rewrite does not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteRefusal {
    /// One is under way.
    Running,
    /// Too many walks are, or nobody writes files.
    NotNow,
}

/// When the disk has not answered for so long, reads do not wait for it any more.
const STALL: Millis = Millis(2_000);

/// The rules of the file of `node` have changed.
pub fn rules_changed(node: &Node) {
    if let Some(writer) = Handle::of(node) {
        writer.send(Request::Settings);
    }
}

/// `appendonly` has changed: the file is begun, as soon as that can be, or ended. The caller has the whole
/// keyspace alone.
pub fn toggled(node: &Node, alone: &Exclusive<'_>) {
    let (is_open, is_to_be_closed) = {
        let facts = node.append_only.facts();
        // One that was lost is not open, but may refuse writes and be about to begin anew.
        (facts.is_open, facts.is_open || facts.error.is_some() || facts.scheduled.is_some())
    };
    let wanted = node.settings.appendonly.get() && Handle::of(node).is_some();
    if wanted && !is_open {
        // One walk to the disk at a time is enough.
        let waits = node.saves.state().running.is_some();
        if waits || begin(node, alone, true).is_err() {
            node.append_only.schedule(Millis(0));
        }
    } else if !wanted && is_to_be_closed {
        let mut facts = node.append_only.facts();
        let was_rewriting = facts.is_rewriting();
        (facts.is_open, facts.rewrite_began, facts.scheduled) = (false, None, None);
        drop(facts);
        if was_rewriting {
            tracing::info!("Killing AOF child: the rewrite under way is given up");
        }
        if let Some(writer) = Handle::of(node) {
            writer.send(Request::Close);
        }
    }
    rules_changed(node);
    if node.replication.anyone_waits() {
        // For a file that there will not be.
        node.wake_loops();
    }
}

/// Begins a rewrite. The caller has the whole keyspace alone.
///
/// # Errors
/// [`RewriteRefusal`].
pub fn rewrite(node: &Node, alone: &Exclusive<'_>) -> Result<(), RewriteRefusal> {
    begin(node, alone, node.settings.appendonly.get())
}

/// Begins a rewrite, and with it the file if it is off and `opens`.
fn begin(node: &Node, alone: &Exclusive<'_>, opens: bool) -> Result<(), RewriteRefusal> {
    let writer = Handle::of(node).filter(|_| !node.failure.is_there());
    let writer = writer.ok_or(RewriteRefusal::NotNow)?;
    if node.append_only.facts().is_rewriting() {
        return Err(RewriteRefusal::Running);
    }
    let cut =
        Cut::take(node, alone, snapshot::dialect(&node.settings)).ok_or(RewriteRefusal::NotNow)?;
    let Ok(reader) = node.log.pinned_reader(cut.offset) else {
        cut.discard(node);
        return Err(RewriteRefusal::NotNow);
    };
    if opens {
        writer.roll_at(cut.offset);
    }
    let mut facts = node.append_only.facts();
    facts.is_open |= opens;
    facts.scheduled = None;
    facts.rewrite_began = Some(base::clock::monotonic());
    facts.rewrites_begun += 1;
    let number = facts.rewrites_begun;
    drop(facts);
    // No command can express module auxiliary data.
    let is_snapshot = node.settings.aof_use_rdb_preamble.get() || cut.has_module_data();
    let reader = opens.then_some(reader);
    writer.send(Request::Rewrite { number, cut: Box::new(cut), reader, is_snapshot });
    Ok(())
}

/// Whether a rewrite is due at `now`: one was asked for, or the file has grown by so much.
pub(crate) fn is_due(node: &Node, now: Millis) -> bool {
    if Handle::of(node).is_none() || node.failure.is_there() || node.saves.state().running.is_some()
    {
        return false;
    }
    let facts = node.append_only.facts();
    if facts.is_rewriting() {
        return false;
    }
    if facts.scheduled.is_some_and(|at| at <= now) {
        return true;
    }
    if facts.not_before.is_some_and(|at| at > now) {
        return false;
    }
    let settings = &node.settings;
    let percent = settings.auto_aof_rewrite_percentage.get().unsigned_abs();
    let least = settings.auto_aof_rewrite_min_size.get().unsigned_abs();
    let base = facts.base_size.max(1);
    let growth = (facts.size * 100 / base).saturating_sub(100);
    facts.is_open && percent > 0 && facts.size > least && growth >= percent
}

/// Lets reads go on if the disk does not answer: nobody knows when it will. Ten times a second.
pub(crate) fn spare_reads(node: &Node, now: Millis) {
    let Some(writer) = Handle::of(node) else { return };
    let stalls = || writer.is_busy_for(STALL, now);
    if !stalls() || !node.barrier.set_orders_reads(false) {
        return;
    }
    if stalls() {
        tracing::warn!("The disk does not answer; reads go on, writes wait");
        node.wake_loops();
    } else {
        // It has answered just now.
        node.barrier.set_orders_reads(true);
    }
}

/// Waits until everything that is in the log now is durable in the file, if there is one.
///
/// # Errors
/// The text of what went wrong.
pub fn flush(node: &Node) -> Result<(), String> {
    Handle::of(node).map_or(Ok(()), |writer| writer.ask(Request::Flush))
}

/// Waits until the rewrite under way has ended.
///
/// # Errors
/// The text of why it failed.
fn await_rewrite(node: &Node) -> Result<(), String> {
    Handle::of(node).map_or(Ok(()), |writer| writer.ask(Request::Await))
}

/// As [`flush`], and nothing is written any more.
///
/// # Errors
/// The text of what went wrong; the file is closed all the same.
pub fn stop(node: &Node) -> Result<(), String> {
    Handle::of(node).map_or(Ok(()), |writer| writer.ask(Request::Stop))
}

/// Sets why writes are refused, or that they are not.
fn set_error(node: &Node, error: Option<String>) {
    let refuses = error.is_some();
    let before = std::mem::replace(&mut node.append_only.facts().error, error);
    if before.is_some() != refuses {
        node.refresh();
    }
}
