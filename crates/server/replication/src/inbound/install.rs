//! Replaces the dataset with a primary's snapshot, once that is complete and verified.
//!
//! A snapshot in a [file](super::staging) needs a *reload*: the old keys are dropped, and the file is loaded.
//!
//! Invariants of a reload:
//! - The node counts as loading and as failed, so it serves no data, saves nothing and is not promoted. Its snapshot and
//!   its append-only file still have the old dataset.
//! - It runs to its end, even if the link is lost or the primary changes. Replication then resumes from its position.

use super::loading::{LoadFailure, Received};
use super::{Inbound, Message};
use crate::history;
use base::disk::Scratch;
use base::thread::{self, OnPanic};
use base::{Millis, Offset, RunId};
use engine::Node;
use engine::process::placement::place;
use keyspace::Exclusive;
use persist::snapshot::{Dataset, LoadOptions, read_dataset, take_keys};
use psync::PeerIdentity;
use std::io::{Seek, SeekFrom};
use std::sync::Arc;

/// The origin of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) position: (RunId, Offset),
    pub(super) primary: Option<PeerIdentity>,
}

/// A reload in progress.
pub(super) struct Reload {
    /// The origin of the snapshot, unless the node reloads its own log.
    source: Option<Source>,
    /// Whether the state machine still waits for it, on the link that sent the snapshot.
    is_awaited: bool,
}

impl Inbound<'_> {
    /// Aborts the save of a dataset that is about to be replaced. A voter's may be waiting for a commit, and is repeated.
    pub(super) fn abort_save(&self) {
        let saves = self.node.persistence().saves();
        if self.node.role().is_voter() && saves.is_running() {
            saves.schedule();
        }
        saves.abort();
    }

    /// Replaces the dataset with the received one, or starts to.
    pub(super) fn install(&mut self, now: Millis, Received { dataset, file }: Received) {
        let Some(position) = self.announced.take() else { return };
        if !self.node.accepts_snapshot(&dataset.aux_data, position.1) {
            return self.machine.handle_loaded(now, Err(LoadFailure::Outdated.into()));
        }
        if let (Some(service), Some(marker)) =
            (self.node.services().lossless(), &dataset.aux_data.lossless.marker)
            && let Err(error) = service.retain_committed(marker)
        {
            return self.machine.handle_loaded(now, Err(LoadFailure::Unretained(error).into()));
        }
        let node = self.node;
        let source = Source { position, primary: self.machine.syncing_with() };
        if file.is_none() {
            dataset.log_loaded();
        }
        self.abort_save();
        node.scripts().long_scripts().kill_if_read_only();
        let exclusive = node.data().keyspace().global_lock.exclusive();
        // The role has changed during the load, and a promoted node must retain its data. The pending message ends the
        // sync.
        if !self.is_current() {
            return;
        }
        if let Some(file) = file {
            tracing::info!("Full sync: discarding the previous dataset");
            return self.start_reload(exclusive, Some(source), |node| match reload(node, file) {
                Ok(dataset) => Message::Reloaded(Box::new(dataset)),
                Err(error) => fail_reload(&error),
            });
        }
        self.replace(exclusive, dataset, source);
        self.machine.handle_loaded(now, Ok(()));
    }

    pub(super) fn replace(&mut self, exclusive: Exclusive<'_>, dataset: Dataset, source: Source) {
        let stream_db = dataset.stream_db;
        let (replid, offset) = source.position;
        let old = history::replace(self.node, &exclusive, source.primary, dataset, replid, offset);
        if self.machine.has_asynchronous_primary() {
            self.node.detach_non_voter(&exclusive);
        }
        drop(exclusive);
        // Freeing the old data would stall the link, so it is done on this thread only if no other can be started.
        let shared = Arc::clone(self.shared);
        let free = move || {
            place(&[&shared.node.settings().bio_cpulist]);
            drop(old);
        };
        let _ = thread::spawn("freer", OnPanic::ExitThread, free);
        self.stream.select_database(stream_db);
        self.adopt_identity();
    }

    /// Drops the keys, and runs `load` on another thread.
    pub(super) fn start_reload(
        &mut self,
        exclusive: Exclusive<'_>,
        source: Option<Source>,
        load: impl FnOnce(&Node) -> Message + Send + 'static,
    ) {
        self.node.begin_reload(&exclusive);
        let old = take_keys(self.node, &exclusive);
        drop(exclusive);
        self.reload = Some(Reload { source, is_awaited: true });
        let shared = Arc::clone(self.shared);
        let run = move || {
            drop(old);
            // The loading threads may use other arenas, which could not reuse the pages.
            engine::memory::usage::purge_all();
            shared.inbound.send(load(&shared.node));
        };
        if thread::spawn("repl-loader", OnPanic::ExitProcess, run).is_err() {
            fail_reload(&LoadFailure::NoThread);
        }
    }

    /// Stops replicating until the reload has ended. Returns false if there is none.
    pub(super) fn await_reload(&mut self) -> bool {
        let Some(reload) = &mut self.reload else { return false };
        reload.is_awaited = false;
        self.machine.unfollow();
        true
    }

    pub(super) fn finish_reload(&mut self, now: Millis, dataset: Dataset) {
        let Some(Reload { source: Some(source), is_awaited }) = self.reload.take() else { return };
        dataset.log_loaded();
        let node = self.node;
        let exclusive = node.data().keyspace().global_lock.exclusive();
        node.set_loading(false);
        if !node.role().is_replica() || !node.accepts_snapshot(&dataset.aux_data, source.position.1)
        {
            // An election had begun before the reload. The new history does not describe this data, so the node stays failed.
            drop(dataset.install(node, &exclusive));
            return self.machine.unfollow();
        }
        self.replace(exclusive, dataset, source);
        if is_awaited {
            self.machine.handle_loaded(now, Ok(()));
        } else {
            self.resume_after_reload();
        }
    }

    /// Replicates from the current primary, which may have been elected during the reload.
    pub(super) fn resume_after_reload(&mut self) {
        self.follow(base::clock::monotonic(), self.primary.clone(), self.role_generation);
    }
}

fn reload(node: &Node, mut file: Box<dyn Scratch>) -> Result<Dataset, LoadFailure> {
    let progress = node.data().loading();
    progress.begin(file.seek(SeekFrom::End(0))?);
    file.rewind()?;
    let (dataset, ..) =
        read_dataset(file, LoadOptions::of(node, None), |bytes| progress.note(bytes))?;
    if dataset.lost > 0 { Err(LoadFailure::DamagedKeys(dataset.lost)) } else { Ok(dataset) }
}

/// Exits, because the node has neither dataset.
fn fail_reload(error: &LoadFailure) -> ! {
    thread::fail(&format!(
        "cannot load the primary's snapshot from its temporary file: {error}. Check the disk of dir, and restart the server"
    ))
}
