//! The node's [journal](activeactive::Journal) of active-active replication, and its place in snapshots and in the replication stream.
//!
//! Every node has one, because any replica can be promoted in a region. It stays empty unless the data comes from a region.

use crate::node::Node;
use activeactive::SlotMap;
use activeactive::codec::Codec;
use activeactive::journal::{Transaction, Update};
use oplog::{Batch, Framing};

/// The name of the RDB field.
pub(crate) const FIELD: &[u8] = b"redoubt-region";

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

    /// Returns the journal as a snapshot stores it, if it is in use.
    pub(crate) fn encoded_journal(&self) -> Option<Vec<u8>> {
        Some(self.journal().export(&SlotMap::all(true))?.encode())
    }

    /// Replaces the journal with the result of [`Node::encoded_journal`].
    pub(crate) fn replace_journal(&self, encoded: Option<&[u8]>) {
        self.journal().clear();
        match encoded.map(Update::decode) {
            None => {}
            Some(Ok(update)) => self.journal().update(&update),
            Some(Err(_)) => tracing::warn!(
                "Cannot read the state of active-active replication in the snapshot: it is damaged or from a newer \
                 version. In a region, the keys count as new writes"
            ),
        }
        self.derive_gates();
    }
}
