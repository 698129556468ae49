//! Hash commands.

pub(crate) mod expire;
mod expiring;
pub(crate) mod field_expiry;
mod fields;
mod import;
mod random;
mod scan;
mod ttl;

use engine::data::image::Limits;
use engine::{Command, Context};
use values::HashLimits;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &fields::HDEL,
    &fields::HEXISTS,
    &expire::HEXPIRE,
    &expire::HEXPIREAT,
    &ttl::HEXPIRETIME,
    &fields::HGET,
    &fields::HGETALL,
    &expiring::HGETDEL,
    &expiring::HGETEX,
    &import::HIMPORT,
    &fields::HINCRBY,
    &fields::HINCRBYFLOAT,
    &fields::HKEYS,
    &fields::HLEN,
    &fields::HMGET,
    &fields::HMSET,
    &expire::HPERSIST,
    &expire::HPEXPIRE,
    &expire::HPEXPIREAT,
    &ttl::HPEXPIRETIME,
    &ttl::HPTTL,
    &random::HRANDFIELD,
    &scan::HSCAN,
    &fields::HSET,
    &expiring::HSETEX,
    &fields::HSETNX,
    &fields::HSTRLEN,
    &ttl::HTTL,
    &fields::HVALS,
];

/// Returns the size limits of a listpack-encoded hash.
fn limits(cx: &Context<'_>) -> HashLimits {
    Limits::of(cx.node.settings()).hash
}
