//! Deletes the documents of an index in batches, between which other clients are served.
//!
//! ```text
//! FT._PURGE db index [count digest [generation]]
//! ```
//!
//! Without a count, it deletes all documents. A batch fails unless the index still covers the keys that `digest` identifies,
//! and replies 1 if more documents may follow. With a generation, it fails for any other index and after SWAPDB, and the
//! last one drops the index.

use crate::arguments::Bytes;
use crate::index::Index;
use crate::schema::definition::Definition;
use engine::pipeline::InternalClient;
use engine::{CommandError, CommandResult, Node};
use keyspace::DbId;
use resp::Value;

const PURGE: &str = "FT._PURGE";
/// The number of documents in the first batch.
pub(crate) const BATCH_DOCUMENTS: usize = 500;

/// Identifies the keys that an index covers, on any node.
pub(crate) fn digest(definition: &Definition) -> Bytes {
    twox_hash::XxHash3_64::oneshot(&resp::command(&definition.head_arguments())).to_string().into()
}

/// Sends batches until a reply is other than 1, and returns that.
fn batches<E>(
    db: DbId,
    definition: &Definition,
    generation: Option<u64>,
    call: impl Fn(&[Bytes]) -> Result<Value, E>,
) -> Result<Value, E> {
    let mut request = vec![
        PURGE.into(),
        db.to_string().into(),
        definition.name.clone(),
        Bytes::new(),
        digest(definition),
    ];
    request.extend(generation.map(|generation| generation.to_string().into()));
    let mut batch = 0;
    loop {
        // The batches grow, so that writers cannot prolong this forever.
        request[3] = (BATCH_DOCUMENTS + batch / 8).to_string().into();
        let reply = call(&request)?;
        if reply.as_integer() != Some(1) {
            return Ok(reply);
        }
        batch += 1;
        std::thread::yield_now();
    }
}

/// Deletes the documents of an index on the shard that `call` reaches, and returns the last reply.
pub(crate) fn purge<E>(
    db: DbId,
    definition: &Definition,
    call: impl Fn(&[Bytes]) -> Result<Value, E>,
) -> Result<Value, E> {
    let reply = batches(db, definition, None, &call)?;
    // An older release knows no batches.
    if reply.as_error().is_some_and(|error| error.contains("wrong number of arguments")) {
        return call(&[PURGE.into(), db.to_string().into(), definition.name.clone()]);
    }
    Ok(reply)
}

/// Drops an index of a node without other shards, after deleting its documents. `generation` is that of the request's time.
pub(crate) fn drop_index(
    node: &Node,
    client: &InternalClient,
    index: &Index,
    generation: u64,
) -> CommandResult {
    let paused = || {
        CommandError::text(
            "TRYAGAIN Cannot delete all documents of the index, because writes are paused",
        )
    };
    let call = |command: &[Bytes]| client.call(node, DbId::ZERO, command).ok_or_else(paused);
    let reply = batches(index.db, &index.definition(), Some(generation), call)?;
    reply.as_error().map_or(Ok(()), |error| Err(CommandError::Text(error.into_owned())))
}
