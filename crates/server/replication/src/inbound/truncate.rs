//! Drops the uncommitted tail of a voter's log, so that a partial resync can continue it.
//!
//! The tail has been applied, so the dataset is [reloaded](super::install) from the part of the AOF before it. As after a
//! full sync, the AOF is then rewritten, and remains as it was until that has succeeded.

use super::{Inbound, Message};
use base::Offset;
use engine::Node;
use persist::append_only::{self, load};
use persist::snapshot::{Dataset, LoadOptions};

/// The reason why the log cannot be truncated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TruncateError {
    #[error("the append-only file cannot be loaded up to offset {0}")]
    Unavailable(Offset),
    #[error(transparent)]
    Load(#[from] load::AofError),
}

impl Inbound<'_> {
    /// Starts the truncation that the voters have requested, if there is one.
    pub(super) fn start_truncation(&mut self) {
        let node = self.node;
        if !node.role().lossless().has_truncation()
            || self.primary.is_none()
            || self.reload.is_some()
        {
            return;
        }
        self.abort_save();
        let exclusive = node.data().keyspace().global_lock.exclusive();
        let durable = node.persistence().append_only().durable();
        let end = self.is_current().then(|| node.take_truncation(&exclusive)).flatten();
        // The keys are dropped before the reload, so it starts only if the AOF is known to have the log up to `end`.
        let Some(end) = end.filter(|&end| durable >= Some(end)) else { return };
        tracing::info!(
            "Dropping {} bytes of the log that were never committed, and reloading the append-only file",
            node.role().log().end() - end
        );
        self.start_reload(exclusive, None, move |node| {
            Message::Truncated(load_prefix(node, end).map(Box::new))
        });
    }

    /// Installs the reloaded dataset. Without one, the node remains failed, and requests a full sync.
    pub(super) fn finish_truncation(&mut self, loaded: Result<Box<Dataset>, TruncateError>) {
        let node = self.node;
        let exclusive = node.data().keyspace().global_lock.exclusive();
        self.reload = None;
        node.set_loading(false);
        match loaded.map(|dataset| (dataset.history, dataset)) {
            Ok((Some(position), dataset)) if node.role().is_replica() => {
                self.replace(
                    exclusive,
                    *dataset,
                    super::install::Source { position, primary: None },
                );
            }
            // An election had begun before the reload. The failed node gives up its role.
            Ok(_) => drop(exclusive),
            Err(error) => {
                drop(exclusive);
                tracing::warn!(
                    "Cannot drop the uncommitted end of the log: {error}. Requesting a full sync"
                );
            }
        }
        self.resume_after_reload();
    }
}

fn load_prefix(node: &Node, end: Offset) -> Result<Dataset, TruncateError> {
    let directory = append_only::directory(node.settings(), node.persistence().disk());
    let found = load::find_prefix(&directory, end)?.ok_or(TruncateError::Unavailable(end))?;
    node.data().loading().begin(found.bytes);
    let dataset = load::load(node, &directory, found, LoadOptions::of(node, None))?.dataset;
    let is_complete = dataset.lost == 0 && dataset.history.is_some_and(|(_, offset)| offset == end);
    is_complete.then_some(dataset).ok_or(TruncateError::Unavailable(end))
}
