//! Search: indexes over hashes and JSON documents, and the `FT.*` commands.
//!
//! | Module | Job |
//! |---|---|
//! | `schema`, `catalog` | Index definitions, as plain values |
//! | `authorization` | The key permissions that reading and changing an index require |
//! | `index` | The contents of an index, and how they follow the keyspace |
//! | `text`, `query`, `expression` | Words, the query language, and the expressions of APPLY and FILTER |
//! | `selection`, `run`, `scope`, `ranking`, `rows`, `aggregate` | From a request to the rows of its result |
//! | `table`, `round`, `page`, `cursors` | Those rows between shards, in replies, and between the reads of a cursor |
//! | `execution`, `workers`, `indexer`, `purge` | The threads that queries, indexing and deletions run on |
//! | `snapshot`, `cluster` | Definitions and vector graphs in snapshots, and definitions on other shards |
//!
//! Only definitions are replicated. Every node builds its own indexes from its keys.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "documents and positions are 32-bit numbers, and scores and statistics are approximate"
)]

mod active_active;
mod aggregate;
mod arguments;
mod authorization;
mod catalog;
mod clock;
mod cluster;
mod commands;
mod cursors;
mod error;
mod execution;
mod expression;
#[doc(hidden)]
pub mod fuzzing;
mod index;
mod indexer;
mod page;
mod purge;
mod query;
mod ranking;
mod round;
mod rows;
mod run;
mod schema;
mod scope;
mod selection;
mod settings;
mod shape;
mod snapshot;
mod state;
mod suggestions;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod value;
mod workers;

use engine::Extension;

/// The extension.
pub static EXTENSION: Extension = Extension {
    name: "search",
    version: 80_800,
    commands: commands::ALL,
    has_uppercase_names: true,
    types: &[suggestions::TYPE],
    settings: settings::ROWS,
    aux_types: &[snapshot::INDEXES_TYPE, snapshot::DICTIONARIES_TYPE],
    start: |_| Box::new(state::State::default()),
    serve: state::serve,
};
