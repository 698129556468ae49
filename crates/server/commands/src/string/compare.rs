//! The IFEQ, IFNE, IFDEQ and IFDNE conditions for setting or deleting a string.

use engine::{Args, CommandError};
use spec::Arg;
use values::string::{DIGEST_DIGITS, digest};

/// A comparison with the stored string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison<'a> {
    /// The string equals this value.
    Equal(&'a [u8]),
    /// The string differs from this value.
    NotEqual(&'a [u8]),
    /// The string has this digest.
    DigestEqual(&'a [u8]),
    /// The string does not have this digest.
    DigestNotEqual(&'a [u8]),
}

/// The specifications of the arguments.
pub(super) const IFEQ: Arg = Arg::bytes("ifeq-value").token("IFEQ");
pub(super) const IFNE: Arg = Arg::bytes("ifne-value").token("IFNE");
pub(super) const IFDEQ: Arg = Arg::bytes("ifdeq-digest").token("IFDEQ");
pub(super) const IFDNE: Arg = Arg::bytes("ifdne-digest").token("IFDNE");

impl<'a> Comparison<'a> {
    /// Consumes a comparison if it is the next argument.
    ///
    /// # Errors
    /// Returns `Syntax` if its value is missing.
    pub(super) fn take(args: &mut Args<'a>) -> Result<Option<Comparison<'a>>, CommandError> {
        let make: fn(&'a [u8]) -> Comparison<'a> = if args.take_token("IFEQ") {
            Comparison::Equal
        } else if args.take_token("IFNE") {
            Comparison::NotEqual
        } else if args.take_token("IFDEQ") {
            Comparison::DigestEqual
        } else if args.take_token("IFDNE") {
            Comparison::DigestNotEqual
        } else {
            return Ok(None);
        };
        args.bytes().map(make).map(Some)
    }

    /// Returns whether the comparison holds for `text`.
    ///
    /// # Errors
    /// Returns an error if the client's digest is malformed.
    pub(super) fn holds(self, text: &[u8]) -> Result<bool, CommandError> {
        Ok(match self {
            Comparison::Equal(expected) => text == expected,
            Comparison::NotEqual(expected) => text != expected,
            Comparison::DigestEqual(expected) => has_digest(text, expected)?,
            Comparison::DigestNotEqual(expected) => !has_digest(text, expected)?,
        })
    }

    /// Returns whether the comparison holds for a missing key.
    pub(super) fn holds_for_missing_key(self) -> bool {
        matches!(self, Comparison::NotEqual(_) | Comparison::DigestNotEqual(_))
    }
}

fn has_digest(text: &[u8], expected: &[u8]) -> Result<bool, CommandError> {
    if expected.len() != DIGEST_DIGITS {
        return Err(CommandError::text("ERR must be exactly 16 hexadecimal characters"));
    }
    Ok(digest(text).as_bytes().eq_ignore_ascii_case(expected))
}
