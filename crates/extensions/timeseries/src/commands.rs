//! The `TS.*` commands.

mod add;
mod create;
mod delete;
mod info;
mod join;
mod multi;
mod multi_reply;
mod partial;
mod read;
mod reply;
mod rows;
mod rules;
mod selection;
mod tail;

use engine::Command;

/// All commands of the extension.
pub(crate) const ALL: &[&Command] = &[
    &add::ADD,
    &create::ALTER,
    &create::CREATE,
    &rules::CREATERULE,
    &add::DECRBY,
    &delete::DEL,
    &rules::DELETERULE,
    &read::GET,
    &add::INCRBY,
    &info::INFO,
    &add::MADD,
    &multi::MGET,
    &multi::MRANGE,
    &multi::MREVRANGE,
    &join::NRANGE,
    &join::NREVRANGE,
    &multi::QUERYINDEX,
    &multi::QUERYLABELS,
    &read::RANGE,
    &tail::READ,
    &read::REVRANGE,
];

#[cfg(test)]
mod tests;
