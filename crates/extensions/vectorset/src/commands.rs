//! The command table, and what its handlers share.

mod add;
mod element;
mod info;
mod list;
mod search;
#[cfg(test)]
mod tests;
mod vector;

use conf::Plain;
use engine::{Args, Command, CommandError, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec};

/// All commands of the extension.
pub(crate) const ALL: &[&Command] = &[
    &add::VADD,
    &element::VEMB,
    &element::VGETATTR,
    &element::VISMEMBER,
    &element::VLINKS,
    &element::VREM,
    &element::VSETATTR,
    &info::VCARD,
    &info::VDIM,
    &info::VINFO,
    &list::VRANDMEMBER,
    &list::VRANGE,
    &search::VSIM,
];

const KEY: Arg = Arg::key("key");
const ELEMENT: Arg = Arg::bytes("element");

/// The defaults of a command that reads.
const READ: CommandSpec = CommandSpec {
    since: "8.0.0",
    group: Group::Extension("vectorset"),
    // Redis has no ACL category for vector sets.
    ungrouped: true,
    flags: &[Flag::ReadOnly],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
    ..CommandSpec::EMPTY
};

/// The defaults of a command that writes.
const WRITE: CommandSpec = CommandSpec {
    flags: &[Flag::Write],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update])],
    ..READ
};

/// The maximum value of the EF option.
const EF_MAX: usize = 1_000_000;

/// Consumes `option` if it is next and is followed by a value, and returns that value.
fn take_option<'a>(args: &mut Args<'a>, option: &str) -> Option<&'a [u8]> {
    if args.left() >= 2 && args.take_token(option) { args.next() } else { None }
}

/// Parses an integer from 1 to `max`.
fn positive(text: &[u8], max: usize) -> Option<usize> {
    let number = usize::try_from(resp::number::parse_i64(text)?).ok()?;
    (1..=max).contains(&number).then_some(number)
}

/// Returns whether searches must hold their shard lock.
fn is_single_threaded(cx: &Context<'_>) -> bool {
    matches!(cx.node.settings().extension_value(crate::SINGLE_THREADED), Some(Plain::Flag(true)))
}

/// Returns the error for an invalid value of `option`.
fn invalid(option: &str) -> CommandError {
    CommandError::text(format!("ERR invalid {option}"))
}

/// Converts a distance to a similarity score from 0 to 1.
fn score(distance: f32) -> f64 {
    1.0 - f64::from(distance) / 2.0
}

fn quantization_name(quantization: hnsw::Quantization) -> &'static str {
    match quantization {
        hnsw::Quantization::None => "f32",
        hnsw::Quantization::Q8 => "int8",
        hnsw::Quantization::Binary => "bin",
    }
}
