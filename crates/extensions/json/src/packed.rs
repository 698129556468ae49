//! Writes the packed encoding of JSON values. `value.rs` reads it.
//!
//! ```text
//! 00..3f                    the integer 0..63
//! 40..7f bytes              a string of 0..63 bytes
//! 80 | 81 | 82              null | false | true
//! 83 zigzag-varint          an integer
//! 84 u64 | 85 f64           an integer above i64::MAX | a float
//! 86 size bytes             a string
//! 87 size count values      an array
//! 88 size count members     an object; a member is a name and a value
//! 89..8c size count floats  a typed array of F16, BF16, F32 or F64, without tags
//! ```
//!
//! A name starts with a varint. The values in [`SHARED_NAMES`] refer to [shared names](structures::names). Any other is
//! the size of the name, which follows; sizes skip that range.
//!
//! Sizes and counts are LEB128 varints. A container's size is that of its items, so a reader skips it in O(1). Only this
//! crate produces the encoding, and it is never saved or sent. Member names are unique and strings are UTF-8.

use crate::number::{Number, Precision};
use crate::value::{Items, Value};
use smallvec::SmallVec;
use std::ops::Range;
use structures::names::{self, NAMES_MAX};

/// The number of integers and string lengths that fit in a tag.
pub(crate) const SHORT: u8 = 0x40;
pub(crate) const NULL: u8 = 0x80;
pub(crate) const FALSE: u8 = 0x81;
pub(crate) const TRUE: u8 = 0x82;
pub(crate) const INTEGER: u8 = 0x83;
pub(crate) const UNSIGNED: u8 = 0x84;
pub(crate) const FLOAT: u8 = 0x85;
pub(crate) const STRING: u8 = 0x86;
const ARRAY: u8 = 0x87;

/// The varints that refer to shared names. The first 64 of them, and the sizes below them, take 1 byte.
pub(crate) const SHARED_NAMES: Range<usize> = 64..64 + NAMES_MAX as usize;

/// The size of the header of a container with fewer than 128 bytes of items.
const HEADER_BYTES_MIN: usize = 3;
/// Up to this number of members, duplicate names are found by comparing all pairs.
const PAIRWISE_MEMBERS_MAX: usize = 32;

/// The kind of a container, which determines the encoding of its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Array,
    Object,
    Typed(Precision),
}

impl Shape {
    pub(crate) fn of_tag(tag: u8) -> Shape {
        match tag.wrapping_sub(ARRAY) {
            0 => Shape::Array,
            1 => Shape::Object,
            2 => Shape::Typed(Precision::F16),
            3 => Shape::Typed(Precision::Bf16),
            4 => Shape::Typed(Precision::F32),
            _ => Shape::Typed(Precision::F64),
        }
    }

    fn tag(self) -> u8 {
        match self {
            Shape::Array => ARRAY,
            Shape::Object => ARRAY + 1,
            Shape::Typed(precision) => ARRAY + 2 + precision as u8,
        }
    }
}

/// Appends the name of a member of new input. It becomes shared if it is frequent.
#[inline]
pub(crate) fn push_name(out: &mut Vec<u8>, name: &[u8]) {
    push_name_or_id(out, name, names::share(name));
}

#[inline]
fn push_name_or_id(out: &mut Vec<u8>, name: &[u8], id: Option<u16>) {
    if let Some(id) = id {
        return base::leb128::push(out, (SHARED_NAMES.start + usize::from(id)) as u64);
    }
    let skipped = if name.len() < SHARED_NAMES.start { 0 } else { SHARED_NAMES.len() };
    base::leb128::push(out, (name.len() + skipped) as u64);
    out.extend_from_slice(name);
}

#[inline]
pub(crate) fn push_string(out: &mut Vec<u8>, text: &[u8]) {
    if let Ok(len @ 0..SHORT) = u8::try_from(text.len()) {
        out.push(SHORT + len);
        out.extend_from_slice(text);
    } else {
        out.push(STRING);
        base::leb128::push(out, text.len() as u64);
        out.extend_from_slice(text);
    }
}

#[inline]
pub(crate) fn push_number(out: &mut Vec<u8>, number: Number) {
    match number {
        Number::Integer(number) => {
            if let Ok(small @ 0..SHORT) = u8::try_from(number) {
                out.push(small);
            } else {
                out.push(INTEGER);
                base::leb128::push(out, (number << 1 ^ number >> 63).cast_unsigned());
            }
        }
        Number::Unsigned(number) => {
            out.push(UNSIGNED);
            out.extend_from_slice(&number.to_le_bytes());
        }
        Number::Float(number) => {
            out.push(FLOAT);
            out.extend_from_slice(&number.to_le_bytes());
        }
    }
}

pub(crate) fn push_header(out: &mut Vec<u8>, shape: Shape, size: usize, count: usize) {
    out.push(shape.tag());
    base::leb128::push(out, size as u64);
    base::leb128::push(out, count as u64);
}

/// Appends any value. A tree is flattened.
pub(crate) fn push_value(out: &mut Vec<u8>, value: Value<'_>) {
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(holds) => out.push(if holds { TRUE } else { FALSE }),
        Value::Number(number) => push_number(out, number),
        Value::String(text) => push_string(out, text),
        Value::Array(container) | Value::Object(container) => {
            if let Some(bytes) = container.packed() {
                push_header(out, container.shape(), bytes.len(), container.len());
                out.extend_from_slice(bytes);
            } else {
                let start = open(out);
                for (name, value) in container.items() {
                    push_item(out, container.shape(), name, value);
                }
                close(out, start, container.shape(), container.len());
            }
        }
    }
}

/// Appends an item of a container. Only objects use `name`, and the elements of a typed array must be numbers.
pub(crate) fn push_item(out: &mut Vec<u8>, shape: Shape, name: &[u8], value: Value<'_>) {
    match (shape, value) {
        (Shape::Typed(precision), Value::Number(number)) => {
            out.extend(precision.encode(number.to_f64()).into_iter().take(precision.width()));
        }
        (Shape::Object, _) => {
            // Copies and edits do not count towards sharing, or a busy document would fill the table with its own names.
            push_name_or_id(out, name, names::find(name));
            push_value(out, value);
        }
        _ => push_value(out, value),
    }
}

/// Starts a container whose size is not yet known. Returns its position for [`close`].
#[inline]
pub(crate) fn open(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; HEADER_BYTES_MIN]);
    out.len() - HEADER_BYTES_MIN
}

/// Finishes the container at `start`, whose `count` items end at the end of `out`.
pub(crate) fn close(out: &mut Vec<u8>, start: usize, shape: Shape, count: usize) {
    let body = start + HEADER_BYTES_MIN;
    let end = out.len();
    push_header(out, shape, end - body, count);
    let mut header = [0; 21];
    let len = out.len() - end;
    header[..len].copy_from_slice(&out[end..]);
    if len > HEADER_BYTES_MIN {
        out.copy_within(body..end, start + len);
    }
    out[start..start + len].copy_from_slice(&header[..len]);
    out.truncate(end + len - HEADER_BYTES_MIN);
}

/// Finishes an array of numbers, written with their tags, as a typed array.
pub(crate) fn close_typed(out: &mut Vec<u8>, start: usize, precision: Precision, count: usize) {
    let tagged = out.split_off(start + HEADER_BYTES_MIN);
    let shape = Shape::Typed(precision);
    for (_, value) in Items::packed(Shape::Array, &tagged) {
        push_item(out, shape, &[], value);
    }
    close(out, start, shape, count);
}

/// Finishes an object from untrusted input. A repeated name retains its first position and its last value.
pub(crate) fn close_object(out: &mut Vec<u8>, start: usize, count: usize) {
    let body = start + HEADER_BYTES_MIN;
    if count < 2 || !has_duplicates(&out[body..]) {
        return close(out, start, Shape::Object, count);
    }
    let members = out.split_off(body);
    let mut latest: ahash::AHashMap<_, _> = Items::packed(Shape::Object, &members).collect();
    let count = latest.len();
    for (name, _) in Items::packed(Shape::Object, &members) {
        if let Some(value) = latest.remove(name) {
            push_item(out, Shape::Object, name, value);
        }
    }
    close(out, start, Shape::Object, count);
}

fn has_duplicates(members: &[u8]) -> bool {
    let mut names: SmallVec<[&[u8]; PAIRWISE_MEMBERS_MAX]> =
        Items::packed(Shape::Object, members).map(|(name, _)| name).collect();
    if names.len() <= PAIRWISE_MEMBERS_MAX {
        let same = |a: &[u8], b: &[u8]| a.len() == b.len() && a.last() == b.last() && a == b;
        return (1..names.len()).any(|at| names[..at].iter().any(|name| same(name, names[at])));
    }
    names.sort_unstable();
    names.windows(2).any(|pair| pair[0] == pair[1])
}
