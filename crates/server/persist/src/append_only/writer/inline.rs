//! Inline writes: an event loop appends the log to the AOF itself, which saves two thread switches per reply.
//!
//! The writer has one owner at a time. Its thread leaves it in a [`WriterSlot`] while it sleeps or syncs, and an event loop
//! borrows it from there. No event loop waits for it: if the slot is empty, the current owner finds the new bytes when it
//! checks the log before it releases the writer. Syncs, file switches and retries remain the thread's work.

use super::Writer;
use crate::append_only::handle::Handle;
use crate::append_only::increment::PIECE_BYTES_MAX;
use base::Millis;
use base::lock::{Mutex, Rank};
use conf::AppendFsync;
use engine::Node;
use oplog::Mode;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::{fmt, thread};

/// The largest part of the log that an event loop starts to write.
const INLINE_BYTES_MAX: usize = 1 << 20;
/// The duration from which a write is slow.
const SLOW_WRITE: Millis = Millis(5);
/// A slow write suspends inline writes for this multiple of its duration, so they take 5% of the time at most.
const SUSPENSION_FACTOR: u64 = 20;
/// The longest suspension.
const SUSPENSION_MAX: Millis = Millis(10_000);

/// Returns the time until which a write that lasted from `began` to `ended` suspends inline writes.
pub(super) fn slow_until(began: Millis, ended: Millis) -> Millis {
    let duration = ended.since(began);
    if duration < SLOW_WRITE {
        return Millis(0);
    }
    ended + Millis(duration.0 * SUSPENSION_FACTOR).min(SUSPENSION_MAX)
}

/// Holds the writer while no thread uses it.
pub(in crate::append_only) struct WriterSlot(Mutex<SlotState>);

#[derive(Default)]
struct SlotState {
    writer: Option<Box<Writer>>,
    /// The time at which the thread resumes by itself, or `None` if it has resumed and needs the writer.
    lent_until: Option<Millis>,
    /// The panic of an inline write, which continues on the thread.
    panic: Option<Box<dyn Any + Send>>,
}

impl Default for WriterSlot {
    fn default() -> WriterSlot {
        WriterSlot(Mutex::new(Rank::Mailbox, SlotState::default()))
    }
}

impl fmt::Debug for WriterSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriterSlot").finish_non_exhaustive()
    }
}

/// The right to append the log to the AOF on the calling thread. Dropping it leaves the unwritten part to the AOF thread.
pub struct InlineWrite<'n> {
    handle: &'n Handle,
    writer: Option<Box<Writer>>,
    now: Millis,
}

impl fmt::Debug for InlineWrite<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InlineWrite").finish_non_exhaustive()
    }
}

impl<'n> InlineWrite<'n> {
    /// Borrows the writer, if it is free, has something to write, and is likely to do so quickly. `now` is a recent
    /// monotonic time.
    pub fn begin(node: &'n Node, now: Millis) -> Option<InlineWrite<'n>> {
        let handle = Handle::of(node)?;
        let mut slot = handle.slot.0.lock();
        // Once the thread waits for the writer, event loops must not keep it from getting it back.
        slot.lent_until?;
        let writer = slot.writer.take_if(|writer| writer.has_quick_write(now))?;
        drop(slot);
        // Waking the thread for new log data is pointless while it has no writer. `drop` requests such wake-ups again.
        node.role().log().cancel_sleep();
        Some(InlineWrite { handle, writer: Some(writer), now })
    }

    /// Writes, and advances the reply barrier. Blocks for as long as the disk does.
    pub fn run(mut self) {
        let Some(writer) = &mut self.writer else { return };
        writer.health().begin_step(self.now);
        let write = || {
            // The extra chunk is for what other event loops append in the meantime.
            let count = writer.unread_bytes().min(INLINE_BYTES_MAX).div_ceil(PIECE_BYTES_MAX) + 1;
            writer.write_pieces(self.now, count);
            writer.update_overdue();
        };
        let result = catch_unwind(AssertUnwindSafe(write));
        writer.health().end_steps();
        if let Err(panic) = result {
            self.writer = None;
            self.handle.slot.0.lock().panic = Some(panic);
        }
    }
}

impl Drop for InlineWrite<'_> {
    fn drop(&mut self) {
        // The thread may stay asleep only if it resumes by itself before the writer's next task. It is woken if log
        // data is left, if a sync has become due earlier, if it already waits for the writer, or after a panic.
        let wakes_at = self.writer.as_ref().and_then(|writer| writer.wakes_at(self.now));
        let mut slot = self.handle.slot.0.lock();
        slot.writer = self.writer.take();
        let is_in_time = slot.lent_until.zip(wakes_at).is_some_and(|(until, at)| until <= at);
        drop(slot);
        if !is_in_time {
            self.handle.wake();
        }
    }
}

impl Writer {
    /// Lends the writer to the event loops while its thread runs `action`, which ends by `until` if it is a sleep.
    pub(super) fn lend<T>(
        self: Box<Self>,
        until: Millis,
        action: impl FnOnce() -> T,
    ) -> (Box<Self>, T) {
        let handle = Arc::clone(&self.handle);
        self.health().end_steps();
        *handle.slot.0.lock() =
            SlotState { writer: Some(self), lent_until: Some(until), panic: None };
        let result = action();
        loop {
            // This also clears `lent_until`, so an event loop that still has the writer wakes this thread on returning
            // it.
            let SlotState { writer, panic, .. } = std::mem::take(&mut *handle.slot.0.lock());
            match (writer, panic) {
                (_, Some(panic)) => resume_unwind(panic),
                (Some(writer), None) => {
                    writer.begin_step();
                    return (writer, result);
                }
                (None, None) => thread::park(),
            }
        }
    }

    /// Returns whether event loops take part in writing: their replies wait for a write, but not for a sync.
    pub(super) fn is_shared(&self) -> bool {
        self.policy() != AppendFsync::Always && self.node.role().log().mode() == Mode::Originate
    }

    pub(super) fn unread_bytes(&self) -> usize {
        let Some(open) = &self.open else { return 0 };
        // After a full sync, the log can end before the reader.
        let bytes = self.node.role().log().end().0.saturating_sub(open.reader.position().0);
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    fn has_quick_write(&self, now: Millis) -> bool {
        // Large writes, a slow or failing disk, and a pending file switch are left to the thread, because they would
        // delay the other clients of the event loop.
        (1..=INLINE_BYTES_MAX).contains(&self.unread_bytes())
            && self.is_shared()
            && self.slow_until <= now
            && self.retry_at.is_none()
            && self.rewrite.as_ref().is_none_or(|rewrite| rewrite.rolled)
    }
}
