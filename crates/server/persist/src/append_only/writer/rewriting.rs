//! The writer's part of a rewrite: it switches to a new incremental file at the snapshot point, and installs the new
//! base file once that is durable.

use super::{RESTART, Rewrite, Writer};
use crate::append_only::WriterError;
use crate::append_only::increment::{IncrementStart, OpenIncrement};
use crate::append_only::rewrite::BaseFileJob;
use crate::snapshot::SnapshotPoint;
use aof::{Appender, DirectoryError, Manifest};
use engine::persistence::append_only::CompletedRewrite;
use engine::services::DataFiles;
use oplog::Reader;
use std::io;
use std::path::Path;
use std::sync::Arc;

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    let path = path.to_owned();
    move |source| DirectoryError::Disk { action, path, source }
}

impl Writer {
    /// Creates the next incremental file. Returns it with a manifest that lists it but is not written yet.
    pub(super) fn next_increment(&self) -> Result<(Appender, Manifest), DirectoryError> {
        self.directory.make()?;
        let mut manifest = self.manifest.clone();
        let path = self.directory.file(manifest.next_increment(self.directory.name()));
        let appender = Appender::create(self.directory.disk(), &path)
            .map_err(failed("Cannot create", &path))?;
        Ok((appender, manifest))
    }

    /// Starts rewrite `number` from the snapshot point `point`.
    pub(super) fn begin_rewrite(
        &mut self,
        number: u64,
        point: SnapshotPoint,
        reader: Option<Reader>,
        is_snapshot: bool,
    ) {
        if !self.shared().status().is_rewrite(number) {
            // The rewrite was aborted in the meantime, and a close request follows.
            self.last_rewrite = Err(WriterError::Aborted("the append-only file was turned off"));
            return point.discard(&self.node);
        }
        if self.rewrite.is_some() || self.open.as_ref().is_some_and(|open| !open.is_listed()) {
            return self.refuse_rewrite(number, point);
        }
        self.last_number = number;
        let held = match self.node.services().lock_files(DataFiles::AppendOnly) {
            Ok(held) => held,
            Err(error) => {
                point.discard(&self.node);
                return self.rewrite_failed(error.into());
            }
        };
        let mut rewrite = Rewrite {
            _held: held,
            number,
            began: base::clock::monotonic(),
            scan: Arc::clone(point.scan()),
            start: IncrementStart::at(&self.node, &point),
            is_snapshot,
            rolled: reader.is_none(),
            base: None,
            awaited_by: Vec::new(),
        };
        if self.open.is_none()
            && let Some(reader) = reader
        {
            self.handle.cancel_roll();
            match self.begin(reader, rewrite.start) {
                Ok(()) => rewrite.rolled = true,
                Err(error) => {
                    point.discard(&self.node);
                    return self.rewrite_failed(error.into());
                }
            }
        }
        tracing::info!("Started an AOF rewrite in the background");
        self.rewrite = Some(rewrite);
        let (node, handle) = (Arc::clone(&self.node), Arc::clone(&self.handle));
        let directory = self.directory.clone();
        BaseFileJob { node, handle, directory, point, number, is_snapshot }.spawn();
    }

    /// Rejects a concurrent rewrite, which would split the log twice and pair an incremental file with the wrong base
    /// file. [`crate::append_only`] never starts one. If it happens anyway, the second rewrite fails, and so does the
    /// first if it has not switched files yet.
    fn refuse_rewrite(&mut self, number: u64, point: SnapshotPoint) {
        tracing::error!("Cannot start an AOF rewrite: another rewrite is in progress");
        point.discard(&self.node);
        self.handle.cancel_roll();
        self.shared().refuse_rewrite(number);
        if self.rewrite.as_ref().is_none_or(|rewrite| !rewrite.rolled) {
            self.rewrite_failed(WriterError::Aborted("another rewrite was started"));
        }
    }

    /// Opens a temporary incremental file, which the manifest lists only once its base file exists.
    pub(super) fn begin(
        &mut self,
        reader: Reader,
        start: IncrementStart,
    ) -> Result<(), DirectoryError> {
        match self.directory.open() {
            // Files were deleted while this server ran. The new base file replaces the others.
            Err(DirectoryError::Missing(_) | DirectoryError::NoManifest { .. })
                if self.manifest.base.is_some() => {}
            opened => self.manifest = opened?.unwrap_or_default(),
        }
        self.directory.make()?;
        let path = self.directory.file(&format!("temp-{}.incr", self.directory.name()));
        let appender = Appender::create(self.directory.disk(), &path)
            .map_err(failed("Cannot create", &path))?;
        self.open = Some(OpenIncrement::new(appender, reader, start, Some(path)));
        Ok(())
    }

    /// Switches to the next incremental file at the snapshot point of the rewrite.
    pub(super) fn roll(&mut self) {
        let Some(rewrite) = &mut self.rewrite else { return };
        rewrite.rolled = true;
        self.handle.cancel_roll();
        let start = rewrite.start;
        if self.open.as_ref().is_none_or(|open| !open.is_listed()) {
            return self.rewrite_failed(WriterError::Aborted(
                "there is no incremental file to continue from",
            ));
        }
        if let Err(error) = self.sync() {
            return self.abandon("fsync failed", Some(&error));
        }
        let made = self.next_increment().and_then(|(appender, manifest)| {
            self.directory.write_manifest(&manifest)?;
            Ok((appender, manifest))
        });
        match made {
            Ok((appender, manifest)) => {
                self.manifest = manifest;
                if let Some(open) = &mut self.open {
                    open.switch_file(appender, start);
                }
                self.update_inventory();
            }
            Err(error) => {
                // The old incremental file continues, so the new base file would have no successor.
                self.rewrite_failed(error.into());
            }
        }
    }

    /// Installs the new base file once the log has switched to the next incremental file.
    pub(super) fn finish_rewrite(&mut self) {
        let Some(rewrite) = &self.rewrite else { return };
        let (Some(base), true) = (rewrite.base.clone(), rewrite.rolled) else { return };
        let rewrite_began = rewrite.began;
        if let Err(error) = self.sync() {
            return self.abandon("fsync failed", Some(&error));
        }
        if let Err(error) = self.install(&base) {
            return self.rewrite_failed(error.into());
        }
        self.update_inventory();
        if self.retry_at.is_none() {
            self.node.set_append_error(None);
        }
        tracing::info!("Background AOF rewrite finished successfully");
        self.publish_overdue(None);
        let duration_s = base::clock::monotonic().since(rewrite_began).0 / 1000;
        let size = self.size();
        self.space.record_base(self.base_size(), Some(base::clock::monotonic()));
        self.record_watermark();
        self.publish_with(Some(CompletedRewrite { number: self.last_number, duration_s, size }));
        self.end_rewrite(Ok(()));
    }

    /// Makes `base` the base file and turns the older files into history files. A new AOF gets its incremental file
    /// only after a manifest lists the base file, so a crash never leaves an incremental file without a manifest.
    fn install(&mut self, base: &Path) -> Result<(), DirectoryError> {
        let is_snapshot = self.rewrite.as_ref().is_some_and(|rewrite| rewrite.is_snapshot);
        if self.open.is_none() {
            self.manifest = self.directory.open()?.unwrap_or_default();
        }
        let mut manifest = self.manifest.clone();
        let name = manifest.next_base(self.directory.name(), is_snapshot).name.clone();
        let path = self.directory.file(&name);
        self.directory.disk().rename(base, &path).map_err(failed("Cannot rename to", &path))?;
        let temporary = self.open.as_ref().and_then(|open| open.temporary.clone());
        let resumes = self.open.is_some() && temporary.is_none();
        manifest.retire_increments(usize::from(resumes));
        self.directory.write_manifest(&manifest)?;
        self.manifest = manifest;
        if let Some(temporary) = temporary {
            let mut manifest = self.manifest.clone();
            let path = self.directory.file(manifest.next_increment(self.directory.name()));
            let renamed = self.directory.disk().rename(&temporary, &path);
            renamed.map_err(failed("Cannot rename to", &path))?;
            self.directory.write_manifest(&manifest)?;
            self.manifest = manifest;
            if let Some(open) = &mut self.open {
                open.temporary = None;
            }
        }
        if !self.node.settings().aof_disable_auto_gc.get() {
            self.sweep();
        }
        Ok(())
    }

    /// Ends or aborts the current rewrite, and sends the result to its waiters.
    pub(super) fn end_rewrite(&mut self, result: Result<(), WriterError>) {
        let has_failed = result.is_err();
        self.last_rewrite = result;
        if has_failed {
            // Do this before the next rewrite can start.
            self.handle.cancel_roll();
        }
        let Some(rewrite) = self.rewrite.take() else { return };
        self.space.record_rewrite(rewrite.began, base::clock::monotonic());
        if has_failed {
            rewrite.scan.abort();
            if let Some(base) = rewrite.base {
                // The base file is useless without its incremental file.
                let _ = self.directory.disk().remove(&base);
            }
        }
        for sender in rewrite.awaited_by {
            // The requester may have stopped waiting.
            let _ = sender.send(self.last_rewrite.clone());
        }
    }

    pub(super) fn rewrite_failed(&mut self, error: WriterError) {
        tracing::error!("Background AOF rewrite failed: {error}");
        self.end_rewrite(Err(error));
        let begins = self.open.as_ref().is_none_or(|open| !open.is_listed());
        if begins && let Some(open) = self.open.take() {
            self.drop_temporary(&open);
        }
        let now = base::clock::monotonic();
        let restart_at = self.node.settings().appendonly.get().then_some(now + RESTART);
        if let Some(minutes) = self.shared().fail_rewrite(self.last_number, begins, restart_at) {
            tracing::warn!(
                "Repeated AOF rewrite failures triggered the limit on retries; the next automatic \
                 rewrite is in {minutes} minutes"
            );
        }
    }
}
