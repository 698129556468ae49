//! LZF, the compression format for long strings in snapshots.
//!
//! ```text
//! 000lllll  l+1 bytes                     literal bytes
//! lllooooo  oooooooo                      l+2 bytes from o+1 bytes back, 1 <= l <= 6
//! 111ooooo  llllllll  oooooooo            l+9 bytes from o+1 bytes back
//! ```
//!
//! A back-reference may overlap its own output, which is how runs are encoded. A 3-byte back-reference produces at most
//! 264 bytes, which bounds the expansion of malicious input ([`EXPANSION_MAX`]).
//!
//! Source: the format description in liblzf's documentation; strings in files written by Redis 7.0.15.

/// The maximum length of a back-reference.
const COPY_LEN_MAX: usize = 264;

/// The maximum distance of a back-reference.
const DISTANCE_MAX: usize = 8192;

/// The maximum number of literal bytes after one control byte.
const LITERAL_LEN_MAX: usize = 32;

/// The maximum ratio of decompressed to compressed length.
pub const EXPANSION_MAX: usize = COPY_LEN_MAX / 3;

/// The width of the hash of 3 bytes. With fewer bits, match candidates are evicted too early.
const HASH_BITS: u32 = 15;

/// After 2^7 bytes without a match, only every second position is checked; after twice as many, every third; and so on.
/// Data that has not matched for long is probably incompressible.
const SKIP_BITS: u32 = 7;

/// Maps each hash to the position at which it was last seen.
type Positions = [u32; 1 << HASH_BITS];

/// A reusable compressor. Its 128 KB hash table is not cleared between inputs: position numbers continue from one input
/// to the next, so stale positions are recognizable.
#[derive(Clone, Debug)]
pub struct Compressor {
    /// The hash table, allocated on first use.
    positions: Vec<u32>,
    base: u32,
}

impl Default for Compressor {
    fn default() -> Compressor {
        Compressor::new()
    }
}

impl Compressor {
    /// Creates a compressor.
    pub fn new() -> Compressor {
        Compressor { positions: Vec::new(), base: 1 }
    }

    /// Appends the compressed form of `input` to `out` and returns its length. Returns `None` and leaves `out`
    /// unchanged if that length would exceed `compressed_len_max`. O(input).
    pub fn compress(
        &mut self,
        input: &[u8],
        compressed_len_max: usize,
        out: &mut Vec<u8>,
    ) -> Option<usize> {
        let input_len = u32::try_from(input.len()).ok()?;
        if self.base.checked_add(input_len).is_none() {
            self.positions.fill(0);
            self.base = 1;
        }
        self.positions.resize(1 << HASH_BITS, 0);
        let positions = self.positions.first_chunk_mut()?;
        let begin = out.len();
        let compressed = compress_into(
            positions,
            self.base,
            input,
            begin.saturating_add(compressed_len_max),
            out,
        );
        self.base = self.base.saturating_add(input_len);
        if compressed.is_none() {
            out.truncate(begin);
        }
        compressed.map(|()| out.len() - begin)
    }
}

/// Compresses `input`, whose first byte has position `base`. Returns `None` if `out` exceeds `out_len_max`.
fn compress_into(
    positions: &mut Positions,
    base: u32,
    input: &[u8],
    out_len_max: usize,
    out: &mut Vec<u8>,
) -> Option<()> {
    let number_of = |at: usize| base.wrapping_add(u32::try_from(at).unwrap_or(u32::MAX));
    let mut at = 0;
    let mut literal = 0;
    while let Some(here) = word(input, at) {
        let number = number_of(at);
        let distance = number.wrapping_sub(note(positions, here, number)) as usize;
        // The first 3 of the 4 bytes must match.
        let is_copy = distance <= at.min(DISTANCE_MAX)
            && word(input, at - distance).is_some_and(|earlier| (earlier ^ here) << 8 == 0);
        if !is_copy {
            at += 1 + ((at - literal) >> SKIP_BITS);
            continue;
        }
        let len = match_len(input.get(at - distance..)?, input.get(at..)?);
        push_literals(input.get(literal..)?, at - literal, out);
        push_copy(distance, len, out);
        if out.len() > out_len_max {
            return None;
        }
        at += len;
        literal = at;
        // The last positions of a match are the most likely to match again.
        for inside in [at - 2, at - 1] {
            if let Some(word) = word(input, inside) {
                note(positions, word, number_of(inside));
            }
        }
    }
    push_literals(input.get(literal..)?, input.len() - literal, out);
    (out.len() <= out_len_max).then_some(())
}

fn word(input: &[u8], at: usize) -> Option<u32> {
    input.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

/// Records that the first 3 bytes of `word` occur at position `number`. Returns the previous position with the same
/// hash.
fn note(positions: &mut Positions, word: u32, number: u32) -> u32 {
    let hash = (word << 8).wrapping_mul(0x9E37_79B1) >> (32 - HASH_BITS);
    match positions.get_mut(hash as usize) {
        Some(target) => std::mem::replace(target, number),
        None => 0,
    }
}

/// Returns the length of the common prefix of `earlier` and `here`, up to the maximum length of a back-reference.
fn match_len(earlier: &[u8], here: &[u8]) -> usize {
    let here = here.get(..COPY_LEN_MAX).unwrap_or(here);
    let eight = |bytes: &[u8], at| bytes.get(at..)?.first_chunk().copied().map(u64::from_le_bytes);
    let mut alike = 0;
    while let (Some(one), Some(other)) = (eight(earlier, alike), eight(here, alike)) {
        if one != other {
            return alike + (one ^ other).trailing_zeros() as usize / 8;
        }
        alike += 8;
    }
    let rest = earlier.iter().zip(here).skip(alike);
    alike + rest.take_while(|(one, other)| one == other).count()
}

/// Appends the first `len` bytes of `rest` as literals.
fn push_literals(rest: &[u8], len: usize, out: &mut Vec<u8>) {
    // Most runs are short, and a fixed-size copy is faster than a variable-size one.
    if let (1..=LITERAL_LEN_MAX, Some(more)) = (len, rest.first_chunk::<LITERAL_LEN_MAX>()) {
        out.push(u8::try_from(len - 1).unwrap_or(0));
        let end = out.len() + len;
        out.extend_from_slice(more);
        out.truncate(end);
        return;
    }
    for run in rest.get(..len).unwrap_or(rest).chunks(LITERAL_LEN_MAX) {
        out.push(u8::try_from(run.len() - 1).unwrap_or(0));
        out.extend_from_slice(run);
    }
}

/// Appends a back-reference. Requires `1 <= distance <= DISTANCE_MAX` and `3 <= len <= COPY_LEN_MAX`.
fn push_copy(distance: usize, len: usize, out: &mut Vec<u8>) {
    let [high, low] = u16::try_from(distance - 1).unwrap_or(0).to_be_bytes();
    if let short @ 0..7 = u8::try_from(len - 2).unwrap_or(u8::MAX) {
        out.extend_from_slice(&[short << 5 | high, low]);
    } else {
        let long = u8::try_from(len - 9).unwrap_or(u8::MAX);
        out.extend_from_slice(&[7 << 5 | high, long, low]);
    }
}

/// A decompression error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LzfError {
    /// The input ends within an element.
    #[error("LZF-compressed string is truncated")]
    Truncated,
    /// A back-reference points before the start of the output.
    #[error("LZF-compressed string has a back-reference before its start")]
    BadDistance,
    /// The output does not have the declared length.
    #[error("LZF-compressed string does not match its declared length")]
    BadLength,
}

/// Decompresses `compressed` into exactly `len` bytes.
///
/// Allocates `len` bytes up front, but only if `compressed` is long enough to expand to that size.
///
/// # Errors
/// Returns [`LzfError`] if `compressed` is corrupt or decompresses to a different length.
pub fn decompress(compressed: &[u8], len: usize) -> Result<Vec<u8>, LzfError> {
    if len > compressed.len().saturating_mul(EXPANSION_MAX) {
        return Err(LzfError::BadLength);
    }
    let mut out = Vec::with_capacity(len);
    let mut rest = compressed;
    while let Some((&control, after)) = rest.split_first() {
        let left = len - out.len();
        if usize::from(control) < LITERAL_LEN_MAX {
            let (run, after) =
                after.split_at_checked(usize::from(control) + 1).ok_or(LzfError::Truncated)?;
            if run.len() > left {
                return Err(LzfError::BadLength);
            }
            out.extend_from_slice(run);
            rest = after;
            continue;
        }
        let (copy_len, low, after) = match (control >> 5, after) {
            (7, [long, low, after @ ..]) => (usize::from(*long) + 9, *low, after),
            (short @ 0..7, [low, after @ ..]) => (usize::from(short) + 2, *low, after),
            _ => return Err(LzfError::Truncated),
        };
        if copy_len > left {
            return Err(LzfError::BadLength);
        }
        let distance = usize::from(u16::from_be_bytes([control & 0x1f, low])) + 1;
        let from = out.len().checked_sub(distance).ok_or(LzfError::BadDistance)?;
        copy_within(&mut out, from, copy_len);
        rest = after;
    }
    if out.len() == len { Ok(out) } else { Err(LzfError::BadLength) }
}

/// Appends `len` bytes starting at `from`. The source may overlap the appended bytes.
fn copy_within(out: &mut Vec<u8>, from: usize, len: usize) {
    let mut left = len;
    while left > 0 {
        let piece = left.min(out.len() - from);
        out.extend_from_within(from..from + piece);
        left -= piece;
    }
}

#[cfg(test)]
mod tests;
