//! Stream commands: entries ordered by ID, and consumer groups that distribute them.
//!
//! The entries that a consumer receives depend on earlier deliveries to other consumers, so the effects are replicated
//! explicitly: each newly pending entry as an XCLAIM, and the group's read position as an XGROUP SETID.

mod budget;
mod idempotence;
mod ids;
mod log;
mod options;
mod reply;
mod xack;
mod xadd;
mod xautoclaim;
mod xclaim;
mod xdel;
mod xdelex;
mod xgroup;
mod xinfo;
mod xlen;
mod xnack;
mod xpending;
mod xrange;
mod xread;
mod xreadgroup;
mod xsetid;
mod xtrim;

use engine::{Command, CommandError, Context};
use values::stream::Limits;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &xack::XACK,
    &xdelex::XACKDEL,
    &xadd::XADD,
    &xautoclaim::XAUTOCLAIM,
    &idempotence::XCFGSET,
    &xclaim::XCLAIM,
    &xdel::XDEL,
    &xdelex::XDELEX,
    &xgroup::XGROUP,
    &idempotence::XIDMPRECORD,
    &xinfo::XINFO,
    &xlen::XLEN,
    &xnack::XNACK,
    &xpending::XPENDING,
    &xrange::XRANGE,
    &xread::XREAD,
    &xreadgroup::XREADGROUP,
    &xrange::XREVRANGE,
    &xsetid::XSETID,
    &xtrim::XTRIM,
];

/// Returns the size limits of stream blocks.
fn limits(cx: &Context<'_>) -> Limits {
    let settings = cx.node.settings();
    Limits {
        block_bytes: settings.stream_node_max_bytes.size(),
        block_entries: settings.stream_node_max_entries.size(),
    }
}

/// Returns the error that most commands report for a missing key or group.
fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::Text(format!(
        "NOGROUP No such key '{}' or consumer group '{}'",
        String::from_utf8_lossy(key),
        String::from_utf8_lossy(group)
    ))
}

/// Returns the error that XGROUP and XINFO report for a missing group of an existing key.
fn no_group_of_key(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::Text(format!(
        "NOGROUP No such consumer group '{}' for key name '{}'",
        String::from_utf8_lossy(group),
        String::from_utf8_lossy(key)
    ))
}

#[cfg(test)]
mod tests;
