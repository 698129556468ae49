//! Array commands, and the parsing and formatting of indexes that they share.
//!
//! Indexes are unsigned 64-bit numbers, and replies contain those above `i64::MAX` as big numbers. All
//! commands are deterministic and are replicated verbatim.

mod aggregate;
mod cursor;
mod delete;
mod get;
mod grep;
mod info;
mod posix_regex;
mod set;
#[cfg(test)]
mod tests;

use engine::data::image::Limits;
use engine::{Args, Command, CommandError, Context};
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec};
use std::ops::RangeInclusive;
use values::array::INDEX_MAX;
use values::string::parse_i64;
use values::{Array, ArrayLimits};

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &info::ARCOUNT,
    &delete::ARDEL,
    &delete::ARDELRANGE,
    &get::ARGET,
    &get::ARGETRANGE,
    &grep::ARGREP,
    &info::ARINFO,
    &cursor::ARINSERT,
    &cursor::ARLASTITEMS,
    &info::ARLEN,
    &get::ARMGET,
    &set::ARMSET,
    &cursor::ARNEXT,
    &aggregate::AROP,
    &cursor::ARRING,
    &get::ARSCAN,
    &cursor::ARSEEK,
    &set::ARSET,
];

/// The common parts of the rows of read commands.
const READ: CommandSpec = CommandSpec {
    since: "8.8.0",
    group: Group::Array,
    flags: &[Flag::ReadOnly],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
    args: &[Arg::key("key")],
    ..CommandSpec::EMPTY
};

/// The common parts of the rows of write commands.
const WRITE: CommandSpec = CommandSpec {
    flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
    ..READ
};

/// An inclusive range of indexes. It is descending if `start` is greater than `end`.
#[derive(Clone, Copy, Debug)]
struct IndexRange {
    start: u64,
    end: u64,
}

impl IndexRange {
    fn parse(args: &mut Args<'_>) -> Result<IndexRange, CommandError> {
        Ok(IndexRange { start: parse_index(args.bytes()?)?, end: parse_index(args.bytes()?)? })
    }

    fn ascending(self) -> RangeInclusive<u64> {
        self.start.min(self.end)..=self.start.max(self.end)
    }

    /// Iterates over the elements of `array` in the range, in the direction of the range.
    fn elements(self, array: Option<&Array>) -> impl Iterator<Item = (u64, &[u8])> {
        let elements = array.into_iter().flat_map(move |array| array.range(self.ascending()));
        directed(elements, self.start > self.end)
    }
}

/// Iterates over `items`, from the back if `is_reversed` is set.
fn directed<T>(
    mut items: impl DoubleEndedIterator<Item = T>,
    is_reversed: bool,
) -> impl Iterator<Item = T> {
    std::iter::from_fn(move || if is_reversed { items.next_back() } else { items.next() })
}

fn limits(cx: &Context<'_>) -> ArrayLimits {
    Limits::of(cx.node.settings()).array
}

fn invalid_index() -> CommandError {
    CommandError::text("ERR invalid array index")
}

/// Parses an unsigned number. As in Redis, it may have leading whitespace, a plus sign and leading zeros.
fn parse_unsigned(word: &[u8]) -> Result<u64, CommandError> {
    let text = std::str::from_utf8(word.trim_ascii_start()).map_err(|_| invalid_index())?;
    let number = if text == "-0" { Ok(0) } else { text.parse() };
    number.map_err(|_| invalid_index())
}

fn parse_index(word: &[u8]) -> Result<u64, CommandError> {
    let index = parse_unsigned(word)?;
    if index <= INDEX_MAX { Ok(index) } else { Err(invalid_index()) }
}

/// Parses the argument of LIMIT.
fn parse_limit(word: &[u8]) -> Result<usize, CommandError> {
    let limit = usize::try_from(parse_i64(word).ok_or(CommandError::NotInteger)?).ok();
    limit.filter(|&limit| limit > 0).ok_or_else(|| CommandError::text("ERR LIMIT must be positive"))
}

/// Returns the index of the last of `count` consecutive elements from `first` on, if it is valid.
fn last_index(first: u64, count: usize) -> Option<u64> {
    first.checked_add(count as u64)?.checked_sub(1)
}

fn write_index(reply: &mut Writer<'_>, index: u64) {
    match i64::try_from(index) {
        Ok(index) => reply.integer(index),
        Err(_) => reply.big_number(itoa::Buffer::new().format(index)),
    }
}

fn write_element(reply: &mut Writer<'_>, element: Option<&[u8]>) {
    match element {
        Some(element) => reply.bulk(element),
        None => reply.null(),
    }
}

/// Writes a list of indexes, or of index-element pairs if `with_elements` is set.
fn write_matches<'a>(
    reply: &mut Writer<'_>,
    matches: impl Iterator<Item = (u64, &'a [u8])>,
    with_elements: bool,
) {
    let header = reply.deferred();
    let mut written = 0;
    for (index, element) in matches {
        if with_elements {
            reply.array(2);
        }
        write_index(reply, index);
        if with_elements {
            reply.bulk(element);
        }
        written += 1;
    }
    reply.finish_array(header, written);
}
