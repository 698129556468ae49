//! Encoding and decoding of a listpack element: its header, body and backlen.

use crate::Item;

/// The maximum header length: that of a 64-bit integer, which has no body.
const HEAD_LEN_MAX: usize = 9;

/// Strings shorter than this have a 1-byte header.
const SHORT_LEN_MIN: usize = 64;

/// Strings shorter than this have a header of at most 2 bytes.
const LONG_LEN_MIN: usize = 4096;

const STRING_32: u8 = 0xf0;
const INT_16: u8 = 0xf1;
const INT_24: u8 = 0xf2;
const INT_32: u8 = 0xf3;
const INT_64: u8 = 0xf4;

/// Returns the size of `item` in a listpack.
#[inline]
pub(crate) fn element_len(item: Item<'_>) -> usize {
    let len = match item {
        Item::Int(value) => return int_head_len(value) + 1,
        Item::Bytes(bytes) if bytes.len() < SHORT_LEN_MIN => return bytes.len() + 2,
        Item::Bytes(bytes) => string_head(bytes.len()).1 + bytes.len(),
    };
    len + back_len(len)
}

/// Appends `item` to the elements in `pack`.
#[inline]
pub(super) fn append(pack: &mut Vec<u8>, item: Item<'_>) {
    let ((head, head_len), body) = match item {
        // Nearly all elements have a 1-byte header and a 1-byte backlen.
        Item::Int(value @ 0..=127) => return pack.extend([value.to_le_bytes()[0], 1]),
        Item::Bytes(bytes) if bytes.len() < SHORT_LEN_MIN => {
            pack.push(0x80 | low_byte(bytes.len()));
            pack.extend_from_slice(bytes);
            return pack.push(low_byte(1 + bytes.len()));
        }
        Item::Int(value) => (int_head(value), &[][..]),
        Item::Bytes(bytes) => (string_head(bytes.len()), bytes),
    };
    pack.extend_from_slice(&head[..head_len]);
    pack.extend_from_slice(body);
    pack.extend_from_slice(Backlen::of(head_len + body.len()).as_slice());
}

/// The backlen: the length that is stored after an element for reverse traversal.
pub(super) struct Backlen {
    bytes: [u8; 5],
    len: usize,
}

impl Backlen {
    /// Encodes the backlen for a header and body of `len` bytes.
    pub(super) fn of(len: usize) -> Backlen {
        let count = back_len(len);
        let mut bytes = [0; 5];
        let mut rest = len;
        for target in bytes[..count].iter_mut().rev() {
            *target = low_byte(rest) | 0x80;
            rest >>= 7;
        }
        bytes[0] &= 0x7f;
        Backlen { bytes, len: count }
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// Returns the size of the backlen for a header and body of `len` bytes. As in Redis, multi-byte sizes exclude the
/// largest length that they could represent.
#[inline]
pub(super) fn back_len(len: usize) -> usize {
    match len {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

/// Returns the first of the valid `elements`, if there is one, and the length of its header and body.
#[inline]
pub(super) fn decode(elements: &[u8]) -> Option<(Item<'_>, usize)> {
    // Nearly all headers are 1 byte long. The other cases are handled out of line.
    Some(match *elements.first()? {
        head @ ..0x80 => (Item::Int(i64::from(head)), 1),
        head @ 0x80..0xc0 => {
            let len = 1 + usize::from(head & 0x3f);
            (Item::Bytes(&elements[1..len]), len)
        }
        0xc0.. => decode_checked(elements).expect("the listpack was built locally or validated"),
    })
}

/// Returns the length of an element's header and body if `head` is a complete 1-byte header.
pub(super) fn short_len(head: u8) -> Option<usize> {
    match head {
        0..0x80 => Some(1),
        0x80..0xc0 => Some(1 + usize::from(head & 0x3f)),
        0xc0.. => None,
    }
}

/// Decodes the element at the start of `bytes` and returns it with the length of its header and body. Returns `None` if
/// the element is invalid or truncated.
pub(super) fn decode_checked(bytes: &[u8]) -> Option<(Item<'_>, usize)> {
    let (&head, rest) = bytes.split_first()?;
    let string = |head_len: usize, len: usize| {
        let end = head_len.checked_add(len)?;
        Some((Item::Bytes(bytes.get(head_len..end)?), end))
    };
    Some(match head {
        0..0x80 => (Item::Int(i64::from(head)), 1),
        0x80..0xc0 => string(1, usize::from(head & 0x3f))?,
        0xc0..0xe0 => {
            let low = *rest.first()?;
            // Shift the sign to the highest bit and back to sign-extend the value.
            let value = i16::from_be_bytes([head << 3 | low >> 5, low << 3]) >> 3;
            (Item::Int(value.into()), 2)
        }
        0xe0..0xf0 => string(2, usize::from(head & 0x0f) << 8 | usize::from(*rest.first()?))?,
        STRING_32 => string(5, usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?)?,
        INT_16 => (Item::Int(i16::from_le_bytes(*rest.first_chunk()?).into()), 3),
        INT_24 => {
            let [a, b, c] = *rest.first_chunk()?;
            (Item::Int((i32::from_le_bytes([0, a, b, c]) >> 8).into()), 4)
        }
        INT_32 => (Item::Int(i32::from_le_bytes(*rest.first_chunk()?).into()), 5),
        INT_64 => (Item::Int(i64::from_le_bytes(*rest.first_chunk()?)), 9),
        _ => return None,
    })
}

/// Returns the length of the header that holds `value`.
#[inline]
fn int_head_len(value: i64) -> usize {
    match value {
        0..=127 => 1,
        -4096..4096 => 2,
        -0x8000..0x8000 => 3,
        -0x80_0000..0x80_0000 => 4,
        -0x8000_0000..0x8000_0000 => 5,
        _ => HEAD_LEN_MAX,
    }
}

fn int_head(value: i64) -> ([u8; HEAD_LEN_MAX], usize) {
    let bytes @ [low, high, ..] = value.to_le_bytes();
    let len = int_head_len(value);
    let mut head = [0; HEAD_LEN_MAX];
    head[1..].copy_from_slice(&bytes);
    match len {
        1 => head[0] = low,
        2 => head[0] = 0xc0 | high & 0x1f,
        3 => head[0] = INT_16,
        4 => head[0] = INT_24,
        5 => head[0] = INT_32,
        _ => head[0] = INT_64,
    }
    (head, len)
}

fn string_head(len: usize) -> ([u8; HEAD_LEN_MAX], usize) {
    let mut head = [0; HEAD_LEN_MAX];
    let head_len = if len < SHORT_LEN_MIN {
        head[0] = 0x80 | low_byte(len);
        1
    } else if len < LONG_LEN_MIN {
        head[0] = 0xe0 | low_byte(len >> 8);
        head[1] = low_byte(len);
        2
    } else {
        head[0] = STRING_32;
        let len = u32::try_from(len).expect("a listpack element is shorter than 4 GB");
        head[1..5].copy_from_slice(&len.to_le_bytes());
        5
    };
    (head, head_len)
}

#[inline]
fn low_byte(value: usize) -> u8 {
    u8::try_from(value & 0xff).unwrap_or(0)
}
