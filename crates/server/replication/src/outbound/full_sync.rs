//! Full syncs: the snapshot point, and the threads that write the snapshot.
//!
//! In the EOF marker format, one thread scans the data and streams it to all replicas of the snapshot. In the
//! length-prefixed format, that thread first writes an unnamed temporary file in the data directory, and another thread
//! then copies it to the replicas.

use super::fanout::{Fanout, Target};
use super::source::Source;
use super::{Message, Outbound};
use base::disk::Scratch;
use base::thread::{self, OnPanic};
use base::{Millis, RunId};
use engine::Node;
use engine::role::barrier::Hold;
use persist::snapshot::{SnapshotPoint, catch};
use psync::primary::{Content, Dialect, Format, ReplicaId, SnapshotKind, SnapshotScanId};
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Bytes per write to the replicas.
const PIECE_BYTES: usize = 64 << 10;

/// A full sync in progress.
pub(super) struct FullSync {
    scan: Arc<keyspace::SnapshotScan>,
    /// The snapshot point, until a writer thread takes it.
    cut: Option<SnapshotPoint>,
    /// The content that the snapshot includes.
    content: Content,
    /// On a voter, the commit of the snapshot point.
    hold: Option<Hold>,
    /// The snapshot file, until a sender thread takes it.
    pub(super) file: Option<Box<dyn Scratch>>,
    cancelled: Arc<AtomicBool>,
}

impl FullSync {
    /// Signals the threads of this sync to stop.
    pub(super) fn cancel(&self) {
        self.cancelled.store(true, Ordering::Release);
        self.scan.abort();
    }

    /// Removes the snapshot scan from the shards, unless a thread has taken it over.
    pub(super) fn discard(self, node: &Node) {
        if let Some(cut) = self.cut {
            cut.discard(node);
        }
    }
}

impl Outbound<'_> {
    /// Creates a snapshot point for `replicas`.
    pub(super) fn cut(
        &mut self,
        now: Millis,
        id: SnapshotScanId,
        replicas: &[ReplicaId],
        format: Format,
        kind: SnapshotKind,
    ) {
        let dialect = match kind.dialect {
            Dialect::Redis => rdb::Dialect::Redis,
            Dialect::Valkey => rdb::Dialect::Valkey,
        };
        // Other replicas depend on this thread, so it does not wait.
        let Some(exclusive) = self.node.exclusive_when_quick() else {
            let text = "a slow command or script is running".into();
            return self.machine.handle_snapshot_started(now, id, Err(text), RunId::zero());
        };
        engine::data::recovery::accept_unless_replicated(self.node, &exclusive);
        let history = self.node.role().replication().state().history();
        // The state machine announces its own replication ID with the snapshot, so that must still be the node's.
        let same = history.replid == self.machine.history().replid;
        let has_failed = self.node.data().failure().has_failed();
        let made =
            if same { SnapshotPoint::for_replicas(self.node, &exclusive, dialect) } else { None };
        let Some(cut) = made else {
            drop(exclusive);
            let text = match (same, has_failed) {
                (false, _) => "the replication history has changed",
                (true, true) => "the dataset may be inconsistent",
                (true, false) => "too many concurrent snapshots",
            };
            return self.machine.handle_snapshot_started(now, id, Err(text.into()), RunId::zero());
        };
        let offset = cut.offset;
        let hold = self.node.hold_for_message();
        // The cursors are opened before writes resume. Later, the log may already have dropped the bytes at this
        // offset.
        for replica in replicas {
            if let Some(link) = self.links().by_client.get_mut(&replica.0) {
                link.held = self.node.role().log().reader(offset).ok().map(Source::from);
            }
        }
        drop(exclusive);
        let scan = Arc::clone(cut.scan());
        let cancelled = Arc::new(AtomicBool::new(false));
        let content = kind.content;
        let mut running = FullSync { scan, cut: Some(cut), content, hold, file: None, cancelled };
        if format == Format::Length {
            self.write_file(id, &mut running);
        }
        self.full_syncs.insert(id, running);
        self.machine.handle_snapshot_started(now, id, Ok(offset), Outbound::fresh_mark());
    }

    /// Sends a snapshot to `replicas`, from the scan or from the file.
    pub(super) fn send_snapshot(
        &mut self,
        now: Millis,
        id: SnapshotScanId,
        replicas: &[ReplicaId],
        mark: Option<RunId>,
    ) {
        let Some(running) = self.full_syncs.get_mut(&id) else { return };
        let mut links = self.shared.replicas.links();
        let targets: Vec<Arc<Target>> = replicas
            .iter()
            .filter_map(|replica| links.by_client.get_mut(&replica.0).map(super::ReplicaLink::lend))
            .collect();
        drop(links);
        let fanout =
            Fanout::new(self.shared, targets, Arc::clone(&running.cancelled), running.hold);
        let shared = Arc::clone(self.shared);
        let cut = running.cut.take();
        let file = running.file.take();
        let content = running.content;
        let scan = Arc::clone(&running.scan);
        let body = move || {
            shared.node.place_saver(&shared.node.settings().bgsave_cpulist);
            let send = || match (cut, mark, file) {
                (Some(cut), Some(mark), _) => stream(&shared.node, cut, content, fanout, mark),
                (_, _, Some(file)) => copy(file, fanout),
                _ => Err(io::Error::other("there is no snapshot to send")),
            };
            if let Err(error) = catch(&scan, send).unwrap_or_else(panicked) {
                shared.outbound.send(Message::SnapshotFailed(id, error.to_string()));
            }
        };
        match thread::spawn("repl-snapshot", OnPanic::ExitProcess, body) {
            Ok(sender) if self.node.role().replication().stops_at_syncs.load(Ordering::Relaxed) => {
                // As after a fork, the snapshot continues while everything else is paused.
                let _ = sender.join();
                self.shared.stop_at_sync();
            }
            Ok(_) => {}
            Err(error) => {
                // The aborted scan stays in the shards until the next full sync or save finishes.
                running.cancel();
                self.machine.handle_snapshot_failed(now, id, &error.to_string());
            }
        }
    }

    fn write_file(&self, id: SnapshotScanId, running: &mut FullSync) {
        let shared = Arc::clone(self.shared);
        let cut = running.cut.take();
        let content = running.content;
        let scan = Arc::clone(&running.scan);
        let body = move || {
            shared.node.place_saver(&shared.node.settings().bgsave_cpulist);
            let Some(cut) = cut else { return };
            let written = catch(&scan, || write_to_file(&shared.node, cut, content));
            let message = match written.unwrap_or_else(panicked) {
                Ok((file, length)) => Message::Written(id, file, length),
                Err(error) => Message::SnapshotFailed(id, error.to_string()),
            };
            shared.outbound.send(message);
        };
        if let Err(error) = thread::spawn("repl-snapshot", OnPanic::ExitProcess, body) {
            running.cancel();
            self.shared.outbound.send(Message::SnapshotFailed(id, error.to_string()));
        }
    }
}

fn panicked<T>() -> io::Result<T> {
    Err(io::Error::other("the snapshot panicked"))
}

/// Runs the snapshot scan and writes the result to `out`.
fn write<W: Write>(node: &Node, cut: SnapshotPoint, content: Content, out: W) -> io::Result<W> {
    let writer = rdb::Writer::begin(out, persist::snapshot::options(node.settings(), &cut));
    match writer {
        Ok(mut writer) => {
            match content {
                Content::All => cut.write(node, &mut writer, |_| true).map(drop)?,
                Content::Functions => cut.write_without_keys(node, &mut writer, true)?,
                Content::Nothing => cut.write_without_keys(node, &mut writer, false)?,
            }
            writer.finish()
        }
        Err(error) => {
            cut.discard(node);
            Err(error)
        }
    }
}

fn stream(
    node: &Node,
    cut: SnapshotPoint,
    content: Content,
    mut fanout: Fanout,
    mark: RunId,
) -> io::Result<()> {
    if let Err(error) = fanout.begin() {
        cut.discard(node);
        return Err(error);
    }
    let out = write(node, cut, content, BufWriter::with_capacity(PIECE_BYTES, fanout))?;
    let mut fanout = out.into_inner().map_err(io::IntoInnerError::into_error)?;
    fanout.write_all(mark.as_str().as_bytes())?;
    fanout.finish();
    Ok(())
}

fn write_to_file(
    node: &Node,
    cut: SnapshotPoint,
    content: Content,
) -> io::Result<(Box<dyn Scratch>, u64)> {
    let file = match node.persistence().disk().scratch(&PathBuf::from(node.settings().dir.string()))
    {
        Ok(file) => file,
        Err(error) => {
            cut.discard(node);
            return Err(error);
        }
    };
    let out = write(node, cut, content, BufWriter::with_capacity(PIECE_BYTES, file))?;
    let mut file = out.into_inner().map_err(io::IntoInnerError::into_error)?;
    let length = file.stream_position()?;
    file.rewind()?;
    Ok((file, length))
}

fn copy(mut file: Box<dyn Scratch>, mut fanout: Fanout) -> io::Result<()> {
    fanout.begin()?;
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let count = file.read(&mut piece)?;
        if count == 0 {
            break;
        }
        fanout.write_all(piece.get(..count).unwrap_or_default())?;
    }
    fanout.finish();
    Ok(())
}
