//! Deletes the documents of an index in batches, between which other clients are served.

use crate::arguments::Bytes;
use engine::pipeline::InternalClient;
use engine::{CommandError, CommandResult, Node};
use keyspace::DbId;
use resp::Value;

/// The commands between nodes, which a node also sends to itself.
pub(crate) const PURGE: &str = "FT._PURGE";
pub(crate) const APPLY: &str = "FT._APPLY";
/// The number of documents in the first batch.
pub(crate) const BATCH_DOCUMENTS: usize = 500;

/// Deletes the documents of the index `name` on the node that `call` reaches, and returns the last reply.
pub(crate) fn purge<E>(
    db: DbId,
    name: &[u8],
    call: impl Fn(&[Bytes]) -> Result<Value, E>,
) -> Result<Value, E> {
    let all = [PURGE.into(), db.to_string().into(), name.to_vec()];
    // The batches grow, so that writers cannot prolong this forever. An older release rejects them.
    for batch in 0.. {
        let count = BATCH_DOCUMENTS + batch / 8;
        if call(&[&all[..], &[count.to_string().into()]].concat())?.as_integer() != Some(1) {
            break;
        }
        std::thread::yield_now();
    }
    call(&all)
}

/// Drops the index `name` of a node without other shards, after deleting its documents.
pub(crate) fn drop_index(
    node: &Node,
    client: &InternalClient,
    db: DbId,
    name: &[u8],
) -> CommandResult {
    let paused = || {
        CommandError::text(
            "TRYAGAIN Cannot delete all documents of the index, because writes are paused",
        )
    };
    let call = |command: &[Bytes]| client.call(node, DbId::ZERO, command).ok_or_else(paused);
    let check = |reply: Value| {
        reply.as_error().map_or(Ok(()), |error| Err(CommandError::Text(error.into_owned())))
    };
    check(purge(db, name, call)?)?;
    check(call(&[APPLY.into(), db.to_string().into(), "FT._DROPINDEXIFX".into(), name.to_vec()])?)
}
