//! The arguments of `storage-provider`.

use super::ValueError;
use super::parse::bytes;

/// The smallest size limit.
const LIMIT_BYTES_MIN: u64 = 16 << 20;

/// Parses a size limit: a number of gigabytes, or a size with a unit.
pub(crate) fn limit_bytes(word: &[u8]) -> Option<u64> {
    let factor = if word.iter().all(u8::is_ascii_digit) { 1 << 30 } else { 1 };
    let limit = u64::try_from(bytes(word)?).ok()?.checked_mul(factor)?;
    (limit >= LIMIT_BYTES_MIN).then_some(limit)
}

/// Accepts `flash DIRECTORY [SIZE]`, or no arguments.
pub(crate) fn storage_provider(words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError> {
    let is_flash = |provider: &[u8]| provider.eq_ignore_ascii_case(b"flash");
    match words {
        [] => Ok(Vec::new()),
        [provider, directory, size @ ..]
            if is_flash(provider) && !directory.is_empty() && size.len() <= 1 =>
        {
            if size.iter().all(|size| limit_bytes(size).is_some()) {
                return Ok(words.to_vec());
            }
            Err(ValueError::Rule(
                "the size must be a whole number of gigabytes, or a size of at least 16mb; RocksDB options are not supported",
            ))
        }
        _ => Err(ValueError::Rule("expected 'flash DIRECTORY [SIZE]'")),
    }
}
