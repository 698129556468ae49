//! The parts that the rows and replies of the commands share.

use engine::budget::{Budget, Exceeded};
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};

pub(crate) const KEY: Arg = Arg::key("key");
pub(crate) const KEY_ITEM: &[Arg] = &[KEY, Arg::bytes("item")];
pub(crate) const KEY_ITEMS: &[Arg] = &[KEY, Arg::bytes("item").multiple()];
pub(crate) const KEY_INCREMENTS: &[Arg] =
    &[KEY, Arg::block("items", &[Arg::bytes("item"), Arg::integer("increment")]).multiple()];

pub(crate) const READ_FAST: &[Flag] = &[Flag::ReadOnly, Flag::Fast];
pub(crate) const WRITE_FAST: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::Fast];
pub(crate) const OK: &[ReplyShape] = &[ReplyShape::Status("OK")];

const READS: &[KeyFlag] = &[KeyFlag::ReadOnly, KeyFlag::Access];
const WRITES: &[KeyFlag] = &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update];
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, READS)];
const WRITE_KEY: &[KeySpec] = &[KeySpec::one(1, WRITES)];

/// A destination, followed by a number of sources and their keys.
const MERGE_KEYS: &[KeySpec] = &[KeySpec::one(1, WRITES), KeySpec::counted(2, READS)];

/// Returns the template of a row that reads one key.
pub(crate) const fn reader(group: &'static str, since: &'static str) -> CommandSpec {
    CommandSpec {
        since,
        group: Group::Extension(group),
        flags: &[Flag::ReadOnly],
        keys: READ_KEY,
        args: &[KEY],
        ..CommandSpec::EMPTY
    }
}

/// Returns the template of a row that writes one key.
pub(crate) const fn writer(group: &'static str, since: &'static str) -> CommandSpec {
    let flags = &[Flag::Write, Flag::DenyOom];
    CommandSpec { flags, keys: WRITE_KEY, reply: OK, ..reader(group, since) }
}

/// Returns the template of a row that merges sources into a destination.
pub(crate) const fn merger(group: &'static str, since: &'static str) -> CommandSpec {
    let flags = &[Flag::Write, Flag::DenyOom, Flag::MovableKeys];
    CommandSpec { flags, keys: MERGE_KEYS, ..writer(group, since) }
}

/// Combines a handler and its row.
#[allow(clippy::large_types_passed_by_value, reason = "evaluated at compile time")]
pub(crate) const fn command(
    run: fn(&mut Context<'_>, &mut Args<'_>) -> CommandResult,
    spec: CommandSpec,
) -> Command {
    Command { spec, run, subcommands: &[] }
}

/// Writes the names and values of `fields` as a map that has `more` further entries. Values above `i64::MAX` become
/// negative, as in Redis.
pub(crate) fn reply_fields(cx: &mut Context<'_>, fields: &[(&str, u64)], more: usize) {
    cx.reply.map(fields.len() + more);
    for (name, value) in fields {
        cx.reply.simple(name);
        cx.reply.integer(value.cast_signed());
    }
}

/// Declares a change, and replies with OK.
#[allow(clippy::unnecessary_wraps, reason = "ends a handler")]
pub(crate) fn reply_changed(cx: &mut Context<'_>) -> CommandResult {
    cx.effects.changed_silently();
    cx.reply.ok();
    Ok(())
}

/// Accounts for hashing each of `items` once per row of a sketch, and for `steps` more per item.
pub(crate) fn spend_on_items<'a>(
    budget: &Budget<'_>,
    items: impl Iterator<Item = &'a [u8]>,
    rows: usize,
    steps: usize,
) -> Result<(), Exceeded> {
    let cost = |item: &[u8]| {
        budget.allow_input(item.len());
        rows.saturating_mul(1 + item.len() / 16).saturating_add(steps)
    };
    budget.spend(items.map(cost).fold(0, usize::saturating_add))
}
