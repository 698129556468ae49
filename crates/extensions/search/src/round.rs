//! What the node that merges a query requests from the shards. It inserts that after the name of the index.

use crate::arguments::{Arguments, Bytes};
use crate::error::Result;
use std::collections::BTreeSet;
use std::sync::Arc;

/// No query starts with these words.
const CONTENTS: &str = "\0contents";
const CURSOR: &str = "\0cursor";
/// The number of rows per shard up to which sending their contents is cheaper than running the query twice.
const SINGLE_ROUND_ROWS_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Round {
    /// The complete table. Older releases know only this.
    #[default]
    Complete,
    /// The table, with what is loaded from documents only for these keys. A first round without keys finds those of the reply.
    Contents(Arc<BTreeSet<Bytes>>),
    /// The first page of a cursor with this ID, which the shard opens.
    Cursor(u64),
}

impl Round {
    /// Returns the first round of a query that selects its result from this number of rows of each shard.
    pub(crate) fn for_rows(rows: usize) -> Round {
        if rows > SINGLE_ROUND_ROWS_MAX { Round::Contents(Arc::default()) } else { Round::Complete }
    }

    pub(crate) fn parse(arguments: &mut Arguments<'_>) -> Result<Round> {
        Ok(if arguments.take(CONTENTS) {
            Round::Contents(Arc::new(arguments.counted("keys")?.to_vec().into_iter().collect()))
        } else if arguments.take(CURSOR) {
            Round::Cursor(arguments.number("cursor")?)
        } else {
            Round::Complete
        })
    }

    pub(crate) fn arguments(&self) -> Vec<Bytes> {
        match self {
            Round::Complete => Vec::new(),
            Round::Contents(keys) => [CONTENTS.into(), keys.len().to_string().into()]
                .into_iter()
                .chain(keys.iter().cloned())
                .collect(),
            Round::Cursor(id) => vec![CURSOR.into(), id.to_string().into()],
        }
    }

    pub(crate) fn has_contents(&self, key: &[u8]) -> bool {
        !matches!(self, Round::Contents(keys) if !keys.contains(key))
    }
}
