//! Keeps enough disk space free for a rewrite, which is the only way in which the AOF shrinks.
//!
//! The size of the next base file is unknown, but rarely exceeds that of the entire AOF. The free space is compared with that:
//!
//! | Free space | Response |
//! |---|---|
//! | *Low*: less than 25% more | A rewrite starts early |
//! | Just enough for the running rewrite | Writes wait for its end |
//! | *Short*: less than 6% more, even after a rewrite | A voter adds no data, and rewrites after deletions |
//!
//! A voter also holds a [`Reserve`] until the space is low, so that it can log deletions if other files fill the disk.

use super::Writer;
use crate::append_only::increment::OpenIncrement;
use crate::volume::{self, Reserve};
use base::{Millis, Offset};

/// The longest time between two measurements.
const MEASURE_INTERVAL: Millis = Millis(1_000);
/// The free space is measured again when writes have taken this fraction of it.
const MEASURE_DIVISOR: u64 = 64;
/// The space for manifests, votes and partly used blocks.
const SLACK_BYTES: u64 = 64 << 10;
/// The largest reserve.
const RESERVE_BYTES_MAX: u64 = 16 << 20;
/// The interval between attempts to allocate the reserve, which some file systems do not support.
const RESERVE_INTERVAL: Millis = Millis(10_000);
/// How long writes may wait for a rewrite to start. A long script can prevent that.
const START_TIMEOUT: Millis = Millis(3_000);
/// How long a file system may take to report the space of deleted files as free.
const RECLAIM_TIMEOUT: Millis = Millis(10_000);

/// One measurement, in bytes. The unwritten part of the log counts as written.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    free: u64,
    /// All files of the AOF.
    size: u64,
    /// The base file.
    base: u64,
    /// The number of copies of the dataset that a rewrite writes.
    copies: u64,
}

/// What the writer tracks about its disk space.
#[derive(Default)]
pub(super) struct Space {
    base_bytes: u64,
    /// The time and the end of the log at which the next measurement is due.
    measure_at: Millis,
    measure_offset: Offset,
    /// The last measurement without a rewrite in progress.
    idle: Usage,
    /// Until this time, the files that a rewrite has deleted count as free.
    reclaimed_at: Millis,
    /// The time at which a rewrite was last requested.
    requested_at: Millis,
    /// The node's number of changes, and the size of the AOF, after which another rewrite can end a shortage.
    tried_changes: u64,
    tried_size: u64,
    /// The earliest time for that rewrite, or for one after a failure.
    retry_at: Millis,
    reserve: Option<Reserve>,
    reserve_at: Millis,
}

impl Usage {
    fn needed(self) -> u64 {
        self.size * self.copies + SLACK_BYTES
    }

    /// Returns the space that remains after a rewrite of a dataset that has not grown, if that fits.
    fn surplus(self) -> Option<u64> {
        self.free.checked_sub(self.base * self.copies + SLACK_BYTES)
    }

    /// Returns whether the log has taken a third of the surplus. The deletion of a short key takes more space in the log than it
    /// frees in the base file, so a rewrite that waited until the surplus is gone would never fit again.
    fn has_spent_surplus(self) -> bool {
        // The surplus has already shrunk by the log, so half of what remains is a third of the original.
        self.surplus().is_some_and(|surplus| self.size.saturating_sub(self.base) >= surplus / 2)
    }

    /// Returns the growth of the AOF that justifies a rewrite, which is also the space for deletions during a shortage.
    fn step(self) -> u64 {
        self.size / 16 + SLACK_BYTES / 4
    }

    /// Returns the writes after which the next measurement is due. They must not use up the surplus.
    fn measure_bytes(self) -> u64 {
        let of_surplus =
            self.surplus().map_or(u64::MAX, |surplus| (surplus / 8).max(SLACK_BYTES / 16));
        (self.free / MEASURE_DIVISOR + 1).min(of_surplus)
    }

    fn is_low(self) -> bool {
        self.free < self.needed() + 4 * self.step()
    }

    fn is_short(self) -> bool {
        self.free < self.needed() + self.step()
    }

    /// Returns the size that the AOF may reach during a rewrite, unless that would probably fail anyway.
    fn size_max(self, is_voter: bool) -> Option<u64> {
        // The growth may be new data, for which a voter must retain the space of the next rewrite and of deletions.
        let share = |spare: u64| {
            if is_voter { spare.saturating_sub(self.step()) / (1 + self.copies) } else { spare }
        };
        let spare = self.free.checked_sub(self.needed());
        let growth = spare.map(share).or(self.surplus().map(|bytes| bytes / 4));
        Some(self.size.saturating_add(growth?))
    }
}

impl Space {
    /// Records the size of a new base file. The files that it replaces were deleted at `replaced_at`, if at all.
    pub(super) fn record_base(&mut self, bytes: u64, replaced_at: Option<Millis>) {
        self.base_bytes = bytes;
        self.reclaimed_at = replaced_at.map_or(Millis(0), |at| at + RECLAIM_TIMEOUT);
    }

    /// Records the end of the rewrite that started at `began`. Retries take at most half of the time.
    pub(super) fn record_rewrite(&mut self, began: Millis, now: Millis) {
        self.retry_at = now + now.since(began).max(MEASURE_INTERVAL);
        self.measure_at = now;
    }

    /// Records that the disk has rejected a write.
    pub(super) fn record_full(&mut self) {
        self.reserve = None;
        self.reclaimed_at = Millis(0);
        self.measure_at = Millis(0);
    }
}

impl Writer {
    /// Measures the free space if that is due, and acts on it.
    pub(super) fn watch_space(&mut self, now: Millis) {
        let end = self.node.role().log().end();
        if now < self.space.measure_at && end < self.space.measure_offset {
            return;
        }
        let is_rewriting = self.shared().status().is_rewriting();
        let usage = self.measure(now, is_rewriting);
        self.space.measure_at = now + MEASURE_INTERVAL;
        let step = usage.map_or(u64::MAX, Usage::measure_bytes);
        self.space.measure_offset = Offset(end.0.saturating_add(step));
        self.update_reserve(now, usage);
        let must_wait = match usage {
            Some(usage) if is_rewriting => {
                let size_max = self.space.idle.size_max(self.node.role().is_voter());
                // The limit comes from before the rewrite, whose temporary file distorts the free space. `step` is what
                // may be written before the next measurement.
                size_max.is_some_and(|most| usage.size + step > most)
            }
            Some(usage) => self.plan_rewrite(now, usage),
            None => {
                self.space.idle = Usage::default();
                self.publish_shortage(now, None);
                false
            }
        };
        if self.shared().set_awaits_rewrite(must_wait) && !must_wait {
            self.node.connections().loops().wake();
        }
    }

    /// Returns `None` if the free space is unknown, or a rewrite would free none.
    fn measure(&self, now: Millis, is_rewriting: bool) -> Option<Usage> {
        let settings = self.node.settings();
        // An AOF without a base file cannot be rewritten yet, and with `aof-disable-auto-gc` the replaced files remain.
        if !self.open.as_ref().is_some_and(OpenIncrement::is_listed)
            || settings.aof_disable_auto_gc.get()
        {
            return None;
        }
        let Space { idle, reserve, .. } = &self.space;
        let unwritten = self.unread_bytes() as u64;
        let size = self.shared().status().size + unwritten;
        let mut free = volume::free_bytes(self.directory.path())
            .ok()??
            .saturating_add(reserve.as_ref().map_or(0, |reserve| reserve.bytes))
            .saturating_sub(unwritten);
        // The file system may still count the replaced files. The space from before the rewrite, plus what the AOF has
        // shrunk since, is then the better estimate.
        if now < self.space.reclaimed_at && !is_rewriting {
            free = free.max(idle.free.saturating_add(idle.size).saturating_sub(size));
        }
        // A base file of commands is converted from a snapshot.
        let copies = if settings.aof_use_rdb_preamble.get() { 1 } else { 2 };
        Some(Usage { free, size, base: self.space.base_bytes, copies })
    }

    fn update_reserve(&mut self, now: Millis, usage: Option<Usage>) {
        let space = &mut self.space;
        match usage.filter(|usage| self.node.role().is_voter() && !usage.is_low()) {
            None => space.reserve = None,
            Some(usage) if space.reserve.is_none() && now >= space.reserve_at => {
                space.reserve_at = now + RESERVE_INTERVAL;
                let bytes = (usage.free / 16).min(RESERVE_BYTES_MAX);
                space.reserve = Reserve::allocate(self.directory.path(), bytes).ok();
            }
            Some(_) => {}
        }
    }

    /// Requests a rewrite if the space requires one. Returns whether writes must wait for it to start.
    fn plan_rewrite(&mut self, now: Millis, usage: Usage) -> bool {
        self.space.idle = usage;
        let was_short = self.shared().status().short_since.is_some();
        let mut is_scheduled = self.shared().status().scheduled.is_some();
        let is_short = usage.is_short() && self.node.role().is_voter();
        // Only a deletion can make the base file fit.
        let is_hopeless = is_short && !was_short && usage.surplus().is_none();
        // A rewrite is requested ahead of a shortage, or during one if the data has changed since the last attempt.
        let requests = !is_scheduled
            && !is_hopeless
            && (self.is_early_rewrite_due(now, usage)
                || is_short && self.may_end_shortage(now, usage));
        if requests || is_hopeless {
            self.space.tried_changes = self.node.data().changes();
            self.space.tried_size = usage.size;
        }
        if requests {
            tracing::info!(
                "Rewriting the AOF of {} bytes early, because its disk has only {} bytes free",
                usage.size,
                usage.free
            );
            self.space.requested_at = now;
            self.shared().schedule(now);
            is_scheduled = true;
        }
        // A rewrite starts only after a save. A voter waits for both, because it would otherwise refuse the writes.
        let is_saving = self.node.persistence().saves().is_running();
        if is_saving && self.node.role().is_voter() {
            self.space.requested_at = now;
        }
        let starts_soon = is_scheduled
            && now.since(self.space.requested_at) < START_TIMEOUT
            && (!is_saving || self.node.role().is_voter());
        // A new shortage is not reported while a rewrite is about to start, because that may end it.
        self.publish_shortage(now, Some(usage).filter(|_| is_short && (was_short || !starts_soon)));
        // Writes wait so that they do not take the space of that rewrite. In a shortage in which the base file does not
        // fit, they continue, because only deletions can make it fit.
        starts_soon && usage.is_short() && (!was_short || usage.surplus().is_some())
    }

    fn is_early_rewrite_due(&self, now: Millis, usage: Usage) -> bool {
        // A rewrite that does not fit fills the disk until it fails, so an uncertain one is not repeated.
        let may_fit = if self.shared().status().last_rewrite_ok {
            usage.surplus().is_some()
        } else {
            usage.free >= usage.needed() && now >= self.space.retry_at
        };
        self.node.settings().auto_aof_rewrite_percentage.get() > 0
            && usage.is_low()
            && usage.size >= usage.base + usage.step()
            && may_fit
    }

    fn may_end_shortage(&self, now: Millis, usage: Usage) -> bool {
        // Heartbeats make the AOF grow without any change.
        let has_changed = self.node.data().changes() != self.space.tried_changes
            || usage.size > self.space.tried_size + usage.step() / 2;
        // Deletions that use up the surplus override the delay, unless the last rewrite has failed.
        let is_due = now >= self.space.retry_at
            || self.shared().status().last_rewrite_ok && usage.has_spent_surplus();
        has_changed && is_due && usage.free > SLACK_BYTES / 4
    }

    fn publish_shortage(&self, now: Millis, shortage: Option<Usage>) {
        if self.shared().status().short_since.is_some() == shortage.is_some() {
            return;
        }
        self.node.set_short_of_space(shortage.map(|_| now));
        if let Some(Usage { free, size, .. }) = shortage {
            tracing::error!(
                "Cannot store more data: the rewrite of the AOF of {size} bytes needs the {free} bytes that are free in {}. \
                 Delete keys, or enlarge the disk",
                self.directory.path().display()
            );
        } else {
            tracing::warn!("The disk has enough free space for more data again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEGABYTE: u64 = 1 << 20;

    #[test]
    fn a_voter_can_rewrite_again_if_all_writes_add_data() {
        for copies in [1, 2] {
            for size in (10..100 / (1 + copies)).map(|size| size * MEGABYTE) {
                let before = Usage { free: 100 * MEGABYTE - size, size, base: size / 2, copies };
                let size = before.size_max(true).unwrap();
                let after = Usage { free: 100 * MEGABYTE - size, size, base: before.size, copies };
                assert!(after.free >= after.needed(), "{before:?} {after:?}");
            }
        }
    }

    #[test]
    fn deletions_cause_a_rewrite_while_that_still_fits() {
        let base = 100 * MEGABYTE;
        let after = |logged: u64| Usage {
            free: 103 * MEGABYTE - logged,
            size: base + logged,
            base,
            copies: 1,
        };
        assert!(!after(MEGABYTE / 2).has_spent_surplus(), "a rewrite would free little");
        let mut logged = 0;
        while !after(logged).has_spent_surplus() {
            logged += after(logged).measure_bytes();
            assert!(after(logged).surplus().is_some_and(|bytes| bytes > MEGABYTE), "{logged}");
        }
    }
}
