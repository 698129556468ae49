//! Commands that select, count, swap and flush databases.

mod dbsize;
mod flush;
mod select;
mod swapdb;

pub(crate) use flush::drop_data;
pub(crate) use select::{db_index, refuse_with_one_database};

use engine::Command;

/// The group's commands.
pub const COMMANDS: &[&Command] =
    &[&dbsize::DBSIZE, &flush::FLUSHALL, &flush::FLUSHDB, &select::SELECT, &swapdb::SWAPDB];
