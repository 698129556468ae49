//! Parsing of `numkeys key [key ...]` and of the options that follow it in LMPOP, ZMPOP and SINTERCARD.

use engine::{Args, CommandError};
use smallvec::SmallVec;

/// The keys that follow `numkeys`.
pub(crate) type Keys<'a> = SmallVec<[&'a [u8]; 4]>;

/// Parses the next argument as a positive integer.
///
/// # Errors
/// Returns `error` for any other value.
pub(crate) fn positive(args: &mut Args<'_>, error: &str) -> Result<usize, CommandError> {
    let number = values::string::parse_i64(args.bytes()?).and_then(|n| usize::try_from(n).ok());
    number.filter(|&number| number > 0).ok_or_else(|| CommandError::text(error))
}

/// Parses `numkeys` and that many keys.
///
/// # Errors
/// Returns `too_few` if there are fewer arguments, or the Redis error for an invalid `numkeys`.
pub(crate) fn counted_keys<'a>(
    args: &mut Args<'a>,
    too_few: CommandError,
) -> Result<Keys<'a>, CommandError> {
    let count = positive(args, "ERR numkeys should be greater than 0")?;
    if count > args.left() { Err(too_few) } else { (0..count).map(|_| args.key()).collect() }
}

/// Parses a trailing `[LIMIT limit]`. A limit of 0, or none, means unlimited.
///
/// # Errors
/// Returns the same errors as Redis.
pub(crate) fn limit(args: &mut Args<'_>) -> Result<usize, CommandError> {
    let mut limit = usize::MAX;
    while args.left() > 0 {
        limit = limit_value(args)?;
    }
    Ok(limit)
}

/// Parses one `LIMIT limit`. A limit of 0 means unlimited.
///
/// # Errors
/// Returns the same errors as Redis.
pub(crate) fn limit_value(args: &mut Args<'_>) -> Result<usize, CommandError> {
    if !args.take_token("LIMIT") || args.left() == 0 {
        return Err(CommandError::Syntax);
    }
    let parsed = args.integer().ok().and_then(|limit| usize::try_from(limit).ok());
    let limit = parsed.ok_or_else(|| CommandError::text("ERR LIMIT can't be negative"))?;
    Ok(if limit == 0 { usize::MAX } else { limit })
}

/// The arguments of LMPOP and ZMPOP: the keys, the end to pop from and the count.
#[derive(Debug)]
pub(crate) struct PopMany<'a, E> {
    pub(crate) keys: Keys<'a>,
    pub(crate) end: E,
    pub(crate) count: usize,
}

impl<'a, E> PopMany<'a, E> {
    /// Parses the arguments from `numkeys` on. `end` parses the argument that selects the end.
    ///
    /// # Errors
    /// Returns the same errors as Redis.
    pub(crate) fn parse(
        args: &mut Args<'a>,
        end: impl FnOnce(&'a [u8]) -> Result<E, CommandError>,
    ) -> Result<PopMany<'a, E>, CommandError> {
        let keys = counted_keys(args, CommandError::Syntax)?;
        let end = end(args.bytes()?)?;
        let mut count = None;
        while args.left() > 0 {
            if count.is_some() || !args.take_token("COUNT") {
                return Err(CommandError::Syntax);
            }
            count = Some(positive(args, "ERR count should be greater than 0")?);
        }
        Ok(PopMany { keys, end, count: count.unwrap_or(1) })
    }
}
