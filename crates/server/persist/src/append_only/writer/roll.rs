//! Switches the log to the next incremental file, at the snapshot point of a rewrite.
//!
//! A manifest may list the new file only after the old one is durable, or a power failure could leave a gap between them.
//! Replies do not wait for those syncs. Writes go to the new file at once, whose first line is its replication position.
//! If the process is killed before the manifest is replaced, the next start [finds the file](crate::append_only::load::find)
//! by that position. No write to it counts as synced until it is listed.

use super::Writer;
use super::progress::measure_sync;
use crate::append_only::WriterError;
use crate::append_only::increment::Listing;
use aof::{Appender, Directory, DirectoryError, Manifest, StagedManifest};
use engine::Node;
use std::io;
use std::sync::Arc;

/// The work that remains after a switch.
struct Switch {
    node: Arc<Node>,
    directory: Directory,
    old_file: Appender,
    manifest: StagedManifest,
    /// Whether a restart would find the new file without the manifest.
    is_discoverable: bool,
}

impl Switch {
    fn run(&mut self) -> io::Result<()> {
        // The old file is durable before the manifest lists its successor, so a power failure leaves no gap.
        measure_sync(&self.node, || self.old_file.sync())?;
        let list = || {
            self.directory.make()?;
            self.directory.commit_manifest(&mut self.manifest)
        };
        measure_sync(&self.node, list).map_err(io::Error::other)
    }
}

impl Writer {
    /// Returns whether the open file has everything up to the snapshot point of a rewrite, and so must not grow.
    pub(super) fn is_at_snapshot_point(&self) -> bool {
        self.open.as_ref().is_some_and(|open| {
            open.piece.is_empty() && self.handle.rolls_at() == Some(open.reader.position())
        })
    }

    /// Switches to the next file if that is due, and continues to write the log in the meantime.
    pub(super) fn roll(mut self: Box<Self>) -> Box<Self> {
        let Some(mut switch) = self.switch_file() else { return self };
        let result;
        // Writes may be acknowledged from the unlisted file only if a restart would find it. Otherwise they wait.
        (self, result) = if switch.is_discoverable {
            self.write_during(|| switch.run())
        } else {
            (self, switch.run())
        };
        self.finish_roll(result);
        let node = Arc::clone(&self.node);
        self.write_during(|| super::update_inventory(&node)).0
    }

    /// Like [`Writer::roll`], but writes nothing until the new file is listed. Returns whether a switch was due.
    pub(super) fn roll_now(&mut self) -> bool {
        let position = self.handle.rolls_at();
        if let Some(mut switch) = self.switch_file() {
            self.finish_roll(switch.run());
            super::update_inventory(&self.node);
        }
        self.handle.rolls_at() != position
    }

    /// Does the part of a switch that needs no sync. If that fails, so does the rewrite, and the old file continues.
    fn switch_file(&mut self) -> Option<Switch> {
        if !self.is_at_snapshot_point() {
            return None;
        }
        // Without a rewrite, its request is still queued.
        let rewrite = self.rewrite.as_mut().filter(|rewrite| !rewrite.rolled)?;
        rewrite.rolled = true;
        let start = rewrite.start;
        self.handle.cancel_roll();
        let (appender, manifest, staged) = match self.stage_increment() {
            Ok(next) => next,
            Err(error) => {
                self.rewrite_failed(error);
                return None;
            }
        };
        self.manifest = manifest;
        let open = self.open.as_mut()?;
        let is_discoverable = open.seal_for(start);
        Some(Switch {
            node: Arc::clone(&self.node),
            directory: self.directory.clone(),
            old_file: open.switch_file(appender, start),
            manifest: staged,
            is_discoverable,
        })
    }

    fn stage_increment(&self) -> Result<(Appender, Manifest, StagedManifest), WriterError> {
        if self.open.as_ref().is_none_or(|open| !open.is_listed()) {
            return Err(WriterError::Aborted("there is no incremental file to continue from"));
        }
        let (appender, manifest) = self.next_increment()?;
        let staged = self.directory.stage_manifest(&manifest)?;
        Ok((appender, manifest, staged))
    }

    /// Creates the next incremental file. Returns it with a manifest that lists it but is not written yet.
    pub(super) fn next_increment(&self) -> Result<(Appender, Manifest), DirectoryError> {
        let mut manifest = self.manifest.clone();
        let name = manifest.next_increment(self.directory.name());
        Ok((self.directory.create_increment(name)?, manifest))
    }

    fn finish_roll(&mut self, result: io::Result<()>) {
        match (result, &mut self.open) {
            (Ok(()), Some(open)) => open.listing = Listing::Listed,
            // The log cannot return to the old file, because the new one may have acknowledged writes.
            (Err(error), Some(_)) => self.abandon("cannot switch to the next file", Some(&error)),
            (_, None) => {}
        }
    }
}
