//! The writer's part of a rewrite: it starts the new base file, and installs it once that is durable and the log has
//! [switched files](super::roll).

use super::{RESTART, Rewrite, Writer, sweep, update_inventory};
use crate::append_only::WriterError;
use crate::append_only::increment::{IncrementStart, Listing, OpenIncrement};
use crate::append_only::rewrite::BaseFileJob;
use crate::snapshot::SnapshotPoint;
use aof::{Appender, Directory, DirectoryError, Manifest};
use base::Millis;
use engine::persistence::append_only::CompletedRewrite;
use engine::services::DataFiles;
use oplog::Reader;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    let path = path.to_owned();
    move |source| DirectoryError::Disk { action, path, source }
}

/// The file operations that complete a rewrite.
struct Installation {
    directory: Directory,
    /// The manifest on disk, or `None` if it has to be read because the AOF is off.
    manifest: Option<Manifest>,
    /// The temporary path of the new base file.
    base: PathBuf,
    is_snapshot: bool,
    /// The temporary path of the open incremental file, until it is listed.
    temporary: Option<PathBuf>,
}

impl Installation {
    /// Makes `base` the base file and turns the older files into history files. A new AOF gets its incremental file
    /// only after a manifest lists the base file, so a crash never leaves an incremental file without a manifest.
    fn run(&mut self) -> Result<&mut Manifest, DirectoryError> {
        let directory = &self.directory;
        // If an open AOF continues, its last listed file starts at the snapshot point and must stay. Otherwise the new
        // base file replaces all listed files.
        let resumes = self.manifest.is_some() && self.temporary.is_none();
        let listed = match &mut self.manifest {
            Some(manifest) => manifest,
            unknown => unknown.insert(directory.open()?.unwrap_or_default()),
        };
        let mut manifest = listed.clone();
        let path = directory.file(&manifest.next_base(directory.name(), self.is_snapshot).name);
        directory.disk().rename(&self.base, &path).map_err(failed("Cannot rename to", &path))?;
        manifest.retire_increments(usize::from(resumes));
        directory.write_manifest(&manifest)?;
        listed.clone_from(&manifest);
        if let Some(temporary) = &self.temporary {
            let path = directory.file(manifest.next_increment(directory.name()));
            directory.disk().rename(temporary, &path).map_err(failed("Cannot rename to", &path))?;
            directory.write_manifest(&manifest)?;
            *listed = manifest;
            self.temporary = None;
        }
        Ok(listed)
    }
}

impl Writer {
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
        // A new AOF has no file to switch from, so its first incremental file starts at the snapshot point right away.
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
        let node = Arc::clone(&self.node);
        let handle = Arc::clone(&self.handle);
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

    /// Installs the new base file once the log has switched to the next incremental file.
    pub(super) fn finish_rewrite(mut self: Box<Self>) -> Box<Self> {
        if self.rewrite.as_ref().is_none_or(|rewrite| !rewrite.rolled || rewrite.base.is_none()) {
            return self;
        }
        // Installing a new AOF makes its temporary file count for the reply barrier, whose deadline that file has
        // ignored so far. The sync lets it start with its earlier writes durable, whatever the fsync policy. A file
        // that cannot be synced is abandoned before the older files are deleted. The base file itself does not depend
        // on this sync.
        self = self.sync_or_abandon(base::clock::monotonic());
        let Some(rewrite) = &mut self.rewrite else { return self };
        // If the AOF is abandoned during the installation, it must not delete this file.
        let Some(base) = rewrite.base.take() else { return self };
        let began = rewrite.began;
        let mut installation = Installation {
            directory: self.directory.clone(),
            manifest: self.open.is_some().then(|| self.manifest.clone()),
            base,
            is_snapshot: rewrite.is_snapshot,
            temporary: self.open.as_ref().and_then(|open| open.temporary().cloned()),
        };
        let node = Arc::clone(&self.node);
        let directory = self.directory.clone();
        let result;
        (self, result) = self.write_during(|| {
            sweep(&node, &directory, installation.run()?);
            update_inventory(&node);
            Ok::<(), DirectoryError>(())
        });
        if let Some(manifest) = installation.manifest {
            self.manifest = manifest;
        }
        if let Some(open) = &mut self.open {
            open.listing = installation.temporary.map_or(Listing::Listed, Listing::Temporary);
        }
        if result.is_err() {
            // The file has another name if the failure came later.
            let _ = directory.disk().remove(&installation.base);
        }
        match result {
            // The AOF was abandoned, which has ended the rewrite.
            _ if self.rewrite.is_none() => {}
            Ok(()) => self.publish_rewrite(began),
            Err(error) => self.rewrite_failed(error.into()),
        }
        self
    }

    /// Reports the success of the rewrite that started at `began`.
    fn publish_rewrite(&mut self, began: Millis) {
        // The new base file repairs a lost AOF, but writes stay refused while appending to the open file still fails.
        if self.retry_at.is_none() {
            self.node.set_append_error(None);
        }
        tracing::info!("Background AOF rewrite finished successfully");
        self.publish_unsynced();
        let duration_s = base::clock::monotonic().since(began).0 / 1000;
        let size = self.size();
        self.space.record_base(self.base_size(), Some(base::clock::monotonic()));
        self.record_watermark();
        self.publish_with(Some(CompletedRewrite { number: self.last_number, duration_s, size }));
        self.end_rewrite(Ok(()));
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
        // A listed AOF simply continues without the rewrite. A temporary file is useless without its base file.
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
