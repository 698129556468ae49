//! Parsing of stream ID arguments.

use engine::{Args, CommandError};
use values::stream::StreamId;

/// Returns the error for an invalid ID.
pub(super) fn invalid() -> CommandError {
    CommandError::text("ERR Invalid stream ID specified as stream command argument")
}

/// Parses `ms` or `ms-seq`. `missing` is the default sequence number.
pub(super) fn strict(word: &[u8], missing: u64) -> Result<StreamId, CommandError> {
    StreamId::parse(word, missing).ok_or_else(invalid)
}

/// Like [`strict`], but also accepts `-` and `+` for the lowest and highest ID.
pub(super) fn loose(word: &[u8], missing: u64) -> Result<StreamId, CommandError> {
    match word {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => strict(word, missing),
    }
}

/// Parses the start of an interval. A `(` prefix makes it exclusive.
pub(super) fn start(word: &[u8]) -> Result<StreamId, CommandError> {
    let Some(word) = word.strip_prefix(b"(") else { return loose(word, 0) };
    let error = || CommandError::text("ERR invalid start ID for the interval");
    strict(word, 0)?.next().ok_or_else(error)
}

/// Parses the end of an interval. A `(` prefix makes it exclusive.
pub(super) fn end(word: &[u8]) -> Result<StreamId, CommandError> {
    let Some(word) = word.strip_prefix(b"(") else { return loose(word, u64::MAX) };
    let error = || CommandError::text("ERR invalid end ID for the interval");
    strict(word, u64::MAX)?.previous().ok_or_else(error)
}

/// Parses all remaining arguments as IDs.
pub(super) fn rest(args: &mut Args<'_>) -> Result<Vec<StreamId>, CommandError> {
    let mut ids = Vec::with_capacity(args.left());
    while let Some(word) = args.next() {
        ids.push(strict(word, 0)?);
    }
    Ok(ids)
}

/// Parses a number of entries. Negative values count as 0.
pub(super) fn count(args: &mut Args<'_>) -> Result<usize, CommandError> {
    Ok(usize::try_from(args.integer()?.max(0)).unwrap_or(usize::MAX))
}

/// Parses the next argument as an integer, with `error` as the message for an invalid one.
pub(super) fn number(args: &mut Args<'_>, error: &str) -> Result<i64, CommandError> {
    args.integer().map_err(|found| match found {
        CommandError::NotInteger => CommandError::text(error),
        other => other,
    })
}
