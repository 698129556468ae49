//! Set commands.

mod algebra;
mod cardinality;
mod members;
mod random;
mod scan;

use engine::data::image::Limits;
use engine::{Command, Context};
use values::SetLimits;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &members::SADD,
    &members::SCARD,
    &algebra::SDIFF,
    &cardinality::SDIFFCARD,
    &algebra::SDIFFSTORE,
    &algebra::SINTER,
    &algebra::SINTERCARD,
    &algebra::SINTERSTORE,
    &members::SISMEMBER,
    &members::SMEMBERS,
    &members::SMISMEMBER,
    &members::SMOVE,
    &random::SPOP,
    &random::SRANDMEMBER,
    &members::SREM,
    &scan::SSCAN,
    &algebra::SUNION,
    &cardinality::SUNIONCARD,
    &algebra::SUNIONSTORE,
];

/// Returns the size limits of compactly encoded sets.
fn limits(cx: &Context<'_>) -> SetLimits {
    Limits::of(cx.node.settings()).set
}
