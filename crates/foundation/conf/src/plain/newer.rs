//! Values that Redis 8 or Valkey 9 added to existing settings.
//!
//! Each value is translated to its equivalent, or refused with the reason and an alternative. No value is
//! accepted and then ignored.

use super::ValueError;

/// Translates the per-slot statistics that Redis 8 selects individually (`cpu net mem`) to `yes`.
#[allow(clippy::unnecessary_wraps, reason = "the signature is that of `Row::translation`")]
pub(crate) fn slot_statistics(words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError> {
    // CONFIG SET passes the list as one argument.
    let joined = words.join(&b' ').to_ascii_lowercase();
    let mut names = joined.split(|byte| *byte == b' ');
    let is_selection = names.all(|name| matches!(name, b"cpu" | b"net" | b"mem"));
    Ok(if is_selection { vec![b"yes".to_vec()] } else { words.to_vec() })
}

/// Requires a number to be a power of two. Anything else is left to the parser of the setting.
pub(crate) fn array_slice_size(words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError> {
    let size = words.first().and_then(|word| std::str::from_utf8(word).ok()?.parse::<u64>().ok());
    if size.is_some_and(|size| !size.is_power_of_two()) {
        return Err(ValueError::Rule("array-slice-size must be a power of two"));
    }
    Ok(words.to_vec())
}

/// Translates the compression formats of Valkey 9.2 to `yes`. Redoubt loads them all, but writes only LZF strings, which
/// every server can load.
#[allow(clippy::unnecessary_wraps, reason = "the signature is that of `Row::translation`")]
pub(crate) fn rdb_compression(words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError> {
    let is_format = words.len() == 1 && ["lzf", "lz4", "zstd"].iter().any(|name| has(words, name));
    Ok(if is_format { vec![b"yes".to_vec()] } else { words.to_vec() })
}

/// Accepts the formats of Valkey 9.2 and the zstd levels of Redis 8.10. Translates `yes` to `lz4`, and 0 to `no`.
pub(crate) fn repl_compression(value: &[u8]) -> Result<Vec<u8>, ValueError> {
    let value = value.to_ascii_lowercase();
    match (&value[..], str::from_utf8(&value).map(str::parse::<u8>)) {
        (b"yes", _) => Ok(b"lz4".to_vec()),
        (_, Ok(Ok(0))) => Ok(b"no".to_vec()),
        (b"no" | b"lz4" | b"zstd", _) | (_, Ok(Ok(1..=22))) => Ok(value),
        _ => Err(ValueError::Rule("argument must be no, yes, lz4, zstd or a level from 0 to 22")),
    }
}

/// Removes the event class `p` of Valkey 9.2, because there are no path hashes that could have events.
pub(crate) fn event_classes(classes: &[u8]) -> Vec<u8> {
    classes.iter().copied().filter(|class| *class != b'p').collect()
}

/// Removes the empty argument that denotes an empty list of names or networks.
#[allow(clippy::unnecessary_wraps, reason = "the signature is that of a list's validator")]
pub(crate) fn names(words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ValueError> {
    Ok(words.iter().filter(|word| !word.is_empty()).cloned().collect())
}

fn has(words: &[Vec<u8>], keyword: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(keyword.as_bytes()))
}
