//! Counts and lengths as integer replies.

/// Converts `number` for an integer reply. Any count that fits in memory is converted exactly.
pub(crate) fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
