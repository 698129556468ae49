//! `HyperLogLog` commands: strings that estimate the number of distinct elements added.

mod pfadd;
mod pfcount;
mod pfdebug;
mod pfmerge;

use engine::keys::Text;
use engine::{Command, CommandError, CommandResult, Context};
use std::ops::Range;
use values::hyperloglog::{HyperLogLogError, encoding};

/// The group's commands.
pub const COMMANDS: &[&Command] =
    &[&pfadd::PFADD, &pfcount::PFCOUNT, &pfdebug::PFDEBUG, &pfmerge::PFMERGE, &pfdebug::PFSELFTEST];

/// Adding an element may change registers anywhere.
const ANYWHERE: Range<usize> = 0..usize::MAX;

fn refused(error: HyperLogLogError) -> CommandError {
    CommandError::text(error.to_string())
}

/// Returns the bytes of a string after checking its `HyperLogLog` header.
///
/// # Errors
/// Returns an error if the header is invalid.
fn checked<'a>(text: &Text<'a>) -> Result<&'a [u8], CommandError> {
    let bytes = match text {
        Text::Bytes(bytes) => *bytes,
        Text::Int(_) => b"",
    };
    encoding(bytes).map_err(refused)?;
    Ok(bytes)
}

/// Replaces the string at `key` in place, which preserves its expiry.
fn store(cx: &mut Context<'_>, key: &[u8], bytes: Vec<u8>) -> CommandResult {
    *cx.keys.write_string(key)?.at_least(0, ANYWHERE)? = bytes;
    Ok(())
}
