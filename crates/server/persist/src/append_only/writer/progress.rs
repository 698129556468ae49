//! Syncs the AOF according to `appendfsync`, and publishes the writer's progress.

use super::{OVERDUE_AGE, SYNC_AGE, Writer};
use crate::append_only::increment::{Listing, OpenIncrement};
use aof::ConcurrentSync;
use base::{Millis, Offset};
use conf::AppendFsync;
use engine::Node;
use engine::persistence::append_only::{CompletedRewrite, Durability, FileProgress};
use engine::role::barrier::PropagationLimit;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// Writes pause during the sync of data that is older than this. On a slow disk, the writes made during one sync would
/// otherwise be overdue at its end, and replies would never resume.
const CONCURRENT_AGE_MAX: Millis = Millis(700);

/// Runs the sync in `action`, and counts it if it is slow.
pub(super) fn measure_sync<T>(node: &Node, action: impl FnOnce() -> T) -> T {
    let health = node.persistence().disk_health();
    health.begin_sync(base::clock::monotonic());
    thread::sleep(Duration::from_micros(node.debug().fsync_delay_us()));
    let result = action();
    if health.end_sync(base::clock::monotonic()) > OVERDUE_AGE {
        node.persistence().append_only().count_delayed_sync();
    }
    result
}

impl Writer {
    /// Returns the time at which the next sync is due, if one is planned.
    pub(super) fn sync_at(&self) -> Option<Millis> {
        let open = self.open.as_ref()?;
        // A file that is not listed yet must not count as synced, because its predecessor may not be durable.
        let since = open
            .unsynced_since
            .filter(|_| !self.defers_syncs() && open.listing != Listing::Pending)?;
        match self.policy() {
            AppendFsync::Everysec if !open.is_sync_awaited() => Some(since + SYNC_AGE),
            AppendFsync::Everysec | AppendFsync::Always => Some(since),
            AppendFsync::No => None,
        }
    }

    pub(super) fn sync_if_due(self: Box<Self>, now: Millis) -> Box<Self> {
        self.update_overdue();
        if self.sync_at().is_none_or(|at| at > now) {
            return self;
        }
        self.sync_or_abandon(now)
    }

    /// Syncs the file, if possible while event loops write to it.
    pub(super) fn sync_or_abandon(mut self: Box<Self>, now: Millis) -> Box<Self> {
        let (mut writer, result) = match self.start_sync(now) {
            Ok(Some((sync, offset))) => self.sync_concurrently(sync, now, offset),
            started => {
                let result = started.and_then(|_| self.sync());
                (self, result)
            }
        };
        if let Err(error) = result {
            writer.abandon("fsync failed", Some(&error));
        }
        writer
    }

    /// Prepares a sync during which event loops can write, if that is possible. Also returns the offset that it covers.
    fn start_sync(&mut self, now: Millis) -> io::Result<Option<(ConcurrentSync, Offset)>> {
        let is_shared = self.is_shared();
        let Some(open) = self.open.as_mut().filter(|_| is_shared) else { return Ok(None) };
        if open.unsynced_since.is_some_and(|since| now.since(since) > CONCURRENT_AGE_MAX) {
            return Ok(None);
        }
        Ok(open.start_sync()?.map(|sync| (sync, open.offsets.written())))
    }

    fn sync_concurrently(
        self: Box<Self>,
        sync: ConcurrentSync,
        now: Millis,
        offset: Offset,
    ) -> (Box<Self>, io::Result<()>) {
        let node = Arc::clone(&self.node);
        let (mut writer, result) = self.lend(now, || measure_sync(&node, || sync.run()));
        // An event loop may have abandoned the file, but only this thread opens another one.
        let Some(open) = &mut writer.open else { return (writer, Ok(())) };
        let result = open.finish_sync(result, now, offset);
        if result.is_ok() {
            writer.publish_sync();
        }
        (writer, result)
    }

    /// Publishes the time at which the unsynced data, if there is any, becomes overdue.
    pub(super) fn update_overdue(&self) {
        let Some(open) = &self.open else { return };
        let Some(since) = open.unsynced_since else { return };
        // Replies must not wait for a sync that is not planned. The sync of a temporary file makes nothing recoverable,
        // so such a file sets no deadline either.
        if self.policy() != AppendFsync::Everysec || self.defers_syncs() {
            self.publish_overdue(None);
        } else if open.is_listed() {
            self.publish_overdue(Some(since + OVERDUE_AGE));
        }
    }

    /// Returns whether syncs are deferred because a snapshot is being written to disk.
    pub(super) fn defers_syncs(&self) -> bool {
        self.node.settings().no_appendfsync_on_rewrite.get()
            && (self.rewrite.is_some() || self.node.persistence().saves().is_running())
    }

    /// Makes the written data durable.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        let Some(open) = &mut self.open else { return Ok(()) };
        // After an election, the file becomes the data of its group, so no synced byte may be unverifiable.
        measure_sync(&self.node, || open.sync(self.node.role().needs_durable_log()))?;
        self.check_files(self.manifest.increments.last().into_iter())?;
        self.health().begin_step(base::clock::monotonic());
        self.publish_sync();
        Ok(())
    }

    fn publish_sync(&self) {
        self.publish_unsynced();
        self.record_watermark();
        self.publish();
    }

    /// Like [`Writer::update_overdue`], but also publishes that no data is unsynced.
    pub(super) fn publish_unsynced(&self) {
        if self.open.as_ref().is_some_and(|open| open.is_listed() && open.unsynced_since.is_none())
        {
            self.publish_overdue(None);
        }
        self.update_overdue();
    }

    /// Records in lossless mode how much of the log a restart must find.
    pub(super) fn record_watermark(&self) {
        let role = self.node.role();
        // The marker is read first, because a full sync replaces it after the log.
        if role.is_voter()
            && let Some(marker) = role.lossless().records().marker
            && let Some(end) = self.open.as_ref().and_then(OpenIncrement::recoverable)
            && let Some(service) = self.node.services().lossless().filter(|_| marker.at < end)
        {
            service.record_synced(&marker, end);
        }
    }

    /// Publishes to the reply barrier the time from which replies wait for a sync.
    pub(super) fn publish_overdue(&self, at: Option<Millis>) {
        if self.node.role().barrier().publish_overdue(at) {
            self.node.connections().loops().wake();
        }
    }

    /// Publishes the writer's progress to the reply barrier and INFO.
    pub(super) fn publish(&self) {
        self.publish_with(None);
    }

    /// Like [`Writer::publish`], but atomically with the end of a rewrite.
    pub(super) fn publish_with(&self, rewrite: Option<CompletedRewrite>) {
        let always = self.policy() == AppendFsync::Always;
        let open = self.open.as_ref();
        let listed = open.filter(|open| open.is_listed());
        let file = open.map(|open| FileProgress {
            is_listed: open.is_listed(),
            written: open.offsets.written(),
            synced: open.offsets.synced(),
        });
        let is_current = || open.is_some_and(|open| open.reader.is_current());
        let Durability { has_advanced, is_lost, refuses } =
            self.shared().record_progress(file, rewrite, is_current);
        if has_advanced {
            self.node.advance_commit();
            if self.node.role().replication().anyone_waits() {
                self.node.connections().loops().wake();
            }
        }
        // Write errors can last indefinitely, so reads do not wait during them.
        // With `always`, a read must not reveal a write that a restart would lose, which includes all writes while the
        // AOF is lost.
        let orders_reads = always && !refuses && (is_lost || listed.is_some());
        if self.node.role().barrier().set_orders_reads(orders_reads) {
            self.node.connections().loops().wake();
        }
        // While the AOF is lost, the reply barrier stays where it is. Without a listed file, the code below would lift
        // it, and acknowledge writes that a restart would not find.
        if is_lost {
            return;
        }
        let at =
            listed.map(|open| if always { open.offsets.synced() } else { open.offsets.written() });
        if self.node.role().barrier().publish(PropagationLimit::Appended, at) {
            self.node.connections().loops().wake();
        }
        // This check follows the publication. Otherwise a full sync in between could reset the offset, and this thread
        // would overwrite that with an offset of the old history.
        if listed.is_some_and(|open| !open.reader.is_current()) {
            // The history was just replaced, so the published offset is not valid in the new one.
            self.node.role().barrier().publish(PropagationLimit::Appended, Some(Offset(0)));
        }
    }
}
