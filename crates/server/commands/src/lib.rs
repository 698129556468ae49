//! All commands, with one directory per group and one file per command or small set of related commands.
//!
//! A command is a table row and a handler ([`engine::Command`]). To add one, copy the most similar file, change
//! the row and the handler, and add it to the group's list. Everything else (arity, documentation, routing,
//! categories) is derived from the row.

#![allow(clippy::unnecessary_wraps, reason = "all handlers have one signature")]

pub mod array;
pub mod bitmap;
pub mod cluster;
pub mod connection;
mod count;
pub mod database;
mod docs;
mod elements;
mod expire_time;
pub mod generic;
pub mod geo;
#[cfg(test)]
mod harness;
pub mod hash;
mod help;
pub mod hyperloglog;
#[cfg(test)]
mod libraries;
pub mod list;
#[cfg(test)]
mod long_reads;
mod numkeys;
#[cfg(test)]
mod opaque;
pub mod pubsub;
pub mod replication;
#[cfg(test)]
mod rows;
mod sampling;
pub mod scripting;
pub mod server;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
#[cfg(test)]
mod traces;
pub mod transactions;
mod waiting;

use engine::Command;
use engine::extension::Registry;

pub use docs::{group_markdown, markdown};
pub use help::write_help;

/// Returns the built-in commands, followed by those of the extensions.
pub fn with_extensions(registry: Registry) -> Vec<&'static Command> {
    all().into_iter().chain(registry.commands()).collect()
}

/// Returns the built-in commands, ordered by group.
pub fn all() -> Vec<&'static Command> {
    [
        array::COMMANDS,
        bitmap::COMMANDS,
        cluster::COMMANDS,
        connection::COMMANDS,
        database::COMMANDS,
        generic::COMMANDS,
        geo::COMMANDS,
        hash::COMMANDS,
        hyperloglog::COMMANDS,
        list::COMMANDS,
        pubsub::COMMANDS,
        replication::COMMANDS,
        scripting::COMMANDS,
        server::COMMANDS,
        stream::COMMANDS,
        set::COMMANDS,
        sorted_set::COMMANDS,
        string::COMMANDS,
        transactions::COMMANDS,
    ]
    .concat()
}
