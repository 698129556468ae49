//! The encoding of an element of a pack.
//!
//! ```text
//! head     body                 element
//! 00..4f   head bytes           a short string
//! 50..6f                        the shared name 0..31
//! 70..7f   1 byte               a shared name; the head has the high 4 bits of its ID
//! 80..e3                        the integer 0..99
//! e4..f3   1 byte               an integer below 4096; the head has its high 4 bits
//! f4..fb   1 to 8 bytes         any other integer
//! fc       size, bytes, size    a long string; the second varint is reversed
//! ```

use crate::{Item, integer, listpack, names};

const SMALL_NAME: u8 = 0x50;
const NAME: u8 = 0x70;
const SMALL_INT: u8 = 0x80;
const MEDIUM_INT: u8 = 0xe4;
const INT: u8 = 0xf4;
const LONG: u8 = 0xfc;

/// The number of values that 16 heads and a body of 1 byte can encode.
const MEDIUM_LIMIT: u16 = 1 << 12;
const _: () = assert!(names::NAMES_MAX <= MEDIUM_LIMIT);

/// The length of the body for each head, except for [`LONG`].
static BODY_LENS: [u8; 256] = {
    let mut lens = [0; 256];
    let mut head = 0;
    while head < LONG {
        lens[head as usize] = match head {
            ..SMALL_NAME => head,
            SMALL_NAME..NAME | SMALL_INT..MEDIUM_INT => 0,
            NAME..SMALL_INT | MEDIUM_INT..INT => 1,
            INT.. => head - INT + 1,
        };
        head += 1;
    }
    lens
};

/// Up to 8 bytes in a word, the first in the lowest bits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Word {
    bits: u64,
    len: usize,
}

/// An element that is ready to be written to a pack.
#[derive(Clone, Copy, Debug)]
pub struct Element<'a> {
    head: u8,
    /// The part of the body before `text`, which a long string repeats after it.
    prefix: Word,
    text: &'a [u8],
    listpack_len: usize,
}

impl<'a> Element<'a> {
    /// Encodes a string, as an integer if it is the canonical form of one.
    #[inline(always)]
    pub fn of(bytes: &'a [u8]) -> Element<'a> {
        Item::of(bytes).into()
    }

    /// Encodes the name of a new field, by reference if it is [shared](names::share).
    #[inline(always)]
    pub fn name(name: Item<'a>) -> Element<'a> {
        if let Item::Bytes(bytes) = name
            && let Some(id) = names::share(bytes)
        {
            let (head, prefix) = encode_small(id, SMALL_NAME, NAME);
            return Element { head, prefix, text: &[], listpack_len: listpack::element_len(name) };
        }
        name.into()
    }

    #[inline]
    pub(super) fn head(&self) -> u8 {
        self.head
    }

    #[inline]
    pub(super) fn body_len(&self) -> usize {
        self.prefix.len + self.text.len() + if self.head == LONG { self.prefix.len } else { 0 }
    }

    /// Returns the size that the element has in a listpack.
    #[inline]
    pub(super) fn listpack_len(&self) -> usize {
        self.listpack_len
    }

    /// Fills `body`, which must have [`Element::body_len`] bytes.
    #[inline(always)]
    pub(super) fn write_body(&self, body: &mut [u8]) {
        let (prefix, rest) = body.split_at_mut(self.prefix.len);
        self.prefix.write(prefix.iter_mut());
        if !self.text.is_empty() {
            let (text, suffix) = rest.split_at_mut(self.text.len());
            text.copy_from_slice(self.text);
            self.prefix.write(suffix.iter_mut().rev());
        }
    }
}

impl<'a> From<Item<'a>> for Element<'a> {
    /// Encodes an item as it is. [`Pack::find`](super::Pack::find) does not find an integer that is given as bytes.
    #[inline(always)]
    #[allow(clippy::cast_possible_truncation, reason = "the width of an integer is at most 8")]
    fn from(item: Item<'a>) -> Element<'a> {
        let (head, prefix) = match item {
            Item::Bytes(text) => match u8::try_from(text.len()) {
                Ok(len @ ..SMALL_NAME) => (len, Word::default()),
                _ => (LONG, Word::varint(text.len())),
            },
            Item::Int(number) => {
                if let Ok(small @ ..MEDIUM_LIMIT) = u16::try_from(number) {
                    encode_small(small, SMALL_INT, MEDIUM_INT)
                } else {
                    let len = integer::width(number);
                    (INT - 1 + len as u8, Word { bits: number.cast_unsigned(), len })
                }
            }
        };
        let text = if let Item::Bytes(text) = item { text } else { &[] };
        Element { head, prefix, text, listpack_len: listpack::element_len(item) }
    }
}

/// Encodes a number below [`MEDIUM_LIMIT`]: in one of the heads `small..medium` if it fits, and otherwise in one of the
/// 16 heads from `medium` and a body of 1 byte.
#[inline]
fn encode_small(number: u16, small: u8, medium: u8) -> (u8, Word) {
    match number.to_le_bytes() {
        [low, 0] if low < medium - small => (small + low, Word::default()),
        [low, high] => (medium + high, Word { bits: low.into(), len: 1 }),
    }
}

/// Returns the element with `head` and `body`.
#[inline(always)]
pub(super) fn decode(head: u8, body: &[u8]) -> Item<'_> {
    let medium = |first: u8| u16::from_le_bytes([body[0], head - first]);
    match head {
        ..SMALL_NAME => Item::Bytes(body),
        SMALL_NAME..NAME => Item::Bytes(names::get((head - SMALL_NAME).into())),
        NAME..SMALL_INT => Item::Bytes(names::get(medium(NAME))),
        SMALL_INT..MEDIUM_INT => Item::Int((head - SMALL_INT).into()),
        MEDIUM_INT..INT => Item::Int(medium(MEDIUM_INT).into()),
        INT..LONG => Item::Int(wide_integer(body)),
        LONG.. => Item::Bytes(long_text(body)),
    }
}

/// Like [`decode`], for a caller that needs only integers and expects wide ones.
#[inline(always)]
pub(super) fn decode_int(head: u8, body: &[u8]) -> Option<i64> {
    match head {
        INT..LONG => Some(integer::read(body)),
        SMALL_INT..INT => decode(head, body).as_int(),
        _ => None,
    }
}

#[inline(never)]
fn wide_integer(body: &[u8]) -> i64 {
    integer::read(body)
}

#[inline(never)]
fn long_text(body: &[u8]) -> &[u8] {
    let (len, varint_len) = read_varint(body.iter());
    &body[varint_len..varint_len + len]
}

/// Returns the integer that `head` holds by itself, if it is such a head.
#[inline]
pub(super) fn small_int(head: u8) -> Option<i64> {
    (SMALL_INT..MEDIUM_INT).contains(&head).then(|| (head - SMALL_INT).into())
}

/// Returns whether `head` refers to a shared name.
#[inline]
pub(super) fn is_name(head: u8) -> bool {
    (SMALL_NAME..SMALL_INT).contains(&head)
}

/// Returns the length of the body that has `head`, and starts at the offset `start` of `bodies`.
#[inline]
pub(super) fn body_len(head: u8, bodies: &[u8], start: usize) -> usize {
    if head == LONG {
        long_body_len(bodies[start..].iter())
    } else {
        BODY_LENS[usize::from(head)].into()
    }
}

/// Like [`body_len`], for a body that ends at the offset `end`.
#[inline]
pub(super) fn body_len_back(head: u8, bodies: &[u8], end: usize) -> usize {
    if head == LONG {
        long_body_len(bodies[..end].iter().rev())
    } else {
        BODY_LENS[usize::from(head)].into()
    }
}

/// Returns the length of the body of a long string, given its bytes from either end.
#[inline(never)]
fn long_body_len<'a>(bytes: impl Iterator<Item = &'a u8>) -> usize {
    let (len, varint_len) = read_varint(bytes);
    len + 2 * varint_len
}

/// Removes a reversed varint from the end of `bytes`.
#[inline(always)]
pub(super) fn take_varint_back(bytes: &mut &[u8]) -> usize {
    let (number, len) = match **bytes {
        [.., only @ ..0x80] => (only.into(), 1),
        [.., high @ ..0x80, low] => (usize::from(high) << 7 | usize::from(low & 0x7f), 2),
        _ => read_long_varint_back(bytes),
    };
    *bytes = &bytes[..bytes.len() - len];
    number
}

#[inline(never)]
fn read_long_varint_back(bytes: &[u8]) -> (usize, usize) {
    read_varint(bytes.iter().rev())
}

/// Decodes a number in LEB128, and returns it with the number of its bytes.
#[inline]
fn read_varint<'a>(bytes: impl Iterator<Item = &'a u8>) -> (usize, usize) {
    let mut number = 0;
    let mut len = 0;
    for &byte in bytes {
        number |= usize::from(byte & 0x7f) << (7 * len);
        len += 1;
        if byte < 0x80 {
            break;
        }
    }
    (number, len)
}

impl Word {
    /// Encodes a size or count, which is far below 2^56, in LEB128.
    #[inline]
    pub(super) fn varint(number: usize) -> Word {
        let mut rest = number as u64;
        let mut word = Word::default();
        while rest >= 0x80 {
            word.bits |= (rest & 0x7f | 0x80) << (8 * word.len);
            word.len += 1;
            rest >>= 7;
        }
        Word { bits: word.bits | rest << (8 * word.len), len: word.len + 1 }
    }

    #[inline]
    pub(super) fn len(self) -> usize {
        self.len
    }

    /// Writes the first bytes of the word to `targets`, in their order.
    #[inline]
    pub(super) fn write<'a>(self, targets: impl Iterator<Item = &'a mut u8>) {
        let mut bits = self.bits;
        for target in targets {
            *target = bits.to_le_bytes()[0];
            bits >>= 8;
        }
    }
}
