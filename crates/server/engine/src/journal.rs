//! The node's [journal](activeactive::Journal) of active-active replication, and its place in snapshots and in the replication stream.
//!
//! Every node has one, because any replica can be promoted in a region. It stays empty unless the data comes from a region.

pub(crate) mod files;
mod spool;

pub use spool::FileSpool;

use crate::node::Node;
use activeactive::backlog::NoSpool;
use activeactive::codec::Codec;
use activeactive::journal::{Image, Transaction, Update};
use oplog::{Batch, Framing};
use rdb::{StringRef, Writer};
use std::io;
use std::sync::Arc;

impl Node {
    /// Appends the operations of a command that has just been logged to the journal.
    #[cold]
    pub(crate) fn commit_operations(&self, transaction: &mut Transaction) {
        if self.journal().commit(transaction)
            && let Some(listener) = self.services().change_listener()
        {
            listener.wake();
        }
    }

    /// Discards the operations of a command that was rolled back.
    pub(crate) fn abort_operations(&self, transaction: &mut Transaction) {
        if !transaction.is_empty() {
            self.journal().abort(transaction);
        }
    }

    /// Applies `update` to the journal of this primary, and logs it. The role must not change meanwhile.
    pub fn update_journal(&self, update: &Update) {
        self.journal().update(update);
        self.log_journal_update(&update.encode());
    }

    /// Empties the journal of this primary, and those of its replicas. Requires that no command can run.
    pub(crate) fn clear_journal(&self) {
        if self.journal().is_in_use() {
            self.journal().clear();
            self.log_journal_update(b"");
        }
    }

    fn log_journal_update(&self, bytes: &[u8]) {
        let mut batch = Batch::new();
        batch.keyless(&[b"REGION", b"UPDATE", bytes]);
        batch.finish(Framing::Plain);
        self.role().log().append(&batch);
    }
}

/// The journal as part of a snapshot. It is empty if the journal is not in use.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedJournal(Option<Arc<Image>>);

impl SavedJournal {
    pub(crate) fn of(node: &Node) -> SavedJournal {
        SavedJournal(node.journal().image().map(Arc::new))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn has_field(name: &[u8]) -> bool {
        Image::has_field(name)
    }

    pub(crate) fn add(&mut self, name: &[u8], value: Vec<u8>, spool: Option<FileSpool<'_>>) {
        let image = Arc::make_mut(self.0.get_or_insert_default());
        match spool {
            Some(mut spool) => image.add(name, value, &mut spool),
            None => image.add(name, value, &mut NoSpool),
        }
    }

    pub(crate) fn write<W: io::Write>(&self, writer: &mut Writer<W>) -> io::Result<()> {
        let Some(image) = &self.0 else { return Ok(()) };
        image.write(|name, value| writer.aux(name, StringRef::Bytes(value)))
    }

    /// Replaces the journal of `node`.
    pub(crate) fn restore(&self, node: &Node) {
        node.journal().clear();
        if self.0.as_ref().is_some_and(|image| node.journal().restore(image).is_err()) {
            tracing::warn!(
                "Cannot read the state of active-active replication in the snapshot: it is damaged or from a newer \
                 version. In a region, the keys count as new writes"
            );
        }
        node.derive_gates();
    }
}
