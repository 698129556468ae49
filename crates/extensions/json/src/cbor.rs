//! Encoding version 4 of the RDB format: CBOR (RFC 8949) with little-endian typed arrays (RFC 8746).
//!
//! An item starts with a byte that holds a 3-bit major type and a 5-bit argument. The arguments 24 to 27 mean that the
//! real argument follows in 1, 2, 4 or 8 big-endian bytes. A typed array is a tag followed by a byte string. Redis
//! writes only definite lengths.

#![deny(clippy::indexing_slicing)]

use crate::number::{Number, Precision};
use crate::packed::{self, Shape};
use crate::value::{DEPTH_LIMIT, Value};
use rdb::DecodeError;

const POSITIVE: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// The tags of the arrays of floats. That of BF16 is private to Redis.
const FLOAT_TAGS: [(u64, Precision); 4] =
    [(84, Precision::F16), (0x1_0000, Precision::Bf16), (85, Precision::F32), (86, Precision::F64)];

const INVALID: DecodeError = DecodeError("a JSON document with invalid CBOR");

/// Appends the encoding of `value`.
pub(crate) fn encode(out: &mut Vec<u8>, value: Value<'_>) {
    match value {
        Value::Null => out.push(0xf6),
        Value::Bool(holds) => out.push(0xf4 + u8::from(holds)),
        Value::Number(Number::Integer(number)) => {
            let (major, size) = if number < 0 { (NEGATIVE, !number) } else { (POSITIVE, number) };
            push_head(out, major, size.cast_unsigned());
        }
        Value::Number(Number::Unsigned(number)) => push_head(out, POSITIVE, number),
        Value::Number(Number::Float(number)) => {
            out.push(0xfb);
            out.extend_from_slice(&number.to_be_bytes());
        }
        Value::String(text) => {
            push_head(out, TEXT, text.len() as u64);
            out.extend_from_slice(text);
        }
        Value::Array(array) => {
            let typed = FLOAT_TAGS.into_iter().find(|(_, one)| Some(*one) == array.precision());
            if let Some((tag, precision)) = typed {
                push_head(out, TAG, tag);
                push_head(out, BYTES, (array.len() * precision.width()) as u64);
                array.values().for_each(|one| packed::push_item(out, array.shape(), &[], one));
            } else {
                push_head(out, ARRAY, array.len() as u64);
                array.values().for_each(|element| encode(out, element));
            }
        }
        Value::Object(object) => {
            push_head(out, MAP, object.len() as u64);
            for (name, value) in object.items() {
                encode(out, Value::String(name));
                encode(out, value);
            }
        }
    }
}

/// Converts untrusted CBOR to a packed value.
pub(crate) fn decode(input: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut decoder = Decoder { input, out: Vec::with_capacity(input.len()) };
    decoder.value(1).filter(|()| decoder.input.is_empty()).ok_or(INVALID)?;
    Ok(decoder.out)
}

fn push_head(out: &mut Vec<u8>, major: u8, argument: u64) {
    let (info, width) = match argument {
        0..24 => (argument.to_le_bytes()[0], 0),
        24..0x100 => (24, 1),
        0x100..0x1_0000 => (25, 2),
        0x1_0000..0x1_0000_0000 => (26, 4),
        _ => (27, 8),
    };
    out.push(major << 5 | info);
    out.extend(argument.to_be_bytes().into_iter().skip(8 - width));
}

/// Every method returns `None` for invalid input.
struct Decoder<'a> {
    input: &'a [u8],
    out: Vec<u8>,
}

impl<'a> Decoder<'a> {
    fn take(&mut self, len: u64) -> Option<&'a [u8]> {
        self.input.split_off(..usize::try_from(len).ok()?)
    }

    /// Returns the major type, the 5-bit argument and the real argument.
    fn head(&mut self) -> Option<(u8, u8, u64)> {
        let first = *self.input.split_off_first()?;
        let argument = match first & 31 {
            info @ 0..24 => info.into(),
            info @ 24..28 => big_endian(self.take(1 << (info - 24))?.iter()),
            _ => return None,
        };
        Some((first >> 5, first & 31, argument))
    }

    fn text(&mut self, len: u64) -> Option<&'a [u8]> {
        self.take(len).filter(|text| str::from_utf8(text).is_ok())
    }

    fn value(&mut self, depth: usize) -> Option<()> {
        let float = |precision: Precision, bits: u64| {
            let number = precision.decode(&bits.to_le_bytes());
            number.is_finite().then_some(Value::Number(Number::Float(number)))
        };
        let scalar = match self.head()? {
            (POSITIVE, _, size) => Value::Number(Number::from_i128(size.into())?),
            (NEGATIVE, _, size) => Value::Number(Number::from_i128(!i128::from(size))?),
            (TEXT, _, len) => Value::String(self.text(len)?),
            (SIMPLE, info @ (20 | 21), _) => Value::Bool(info == 21),
            (SIMPLE, 22, _) => Value::Null,
            (SIMPLE, 25, bits) => float(Precision::F16, bits)?,
            (SIMPLE, 26, bits) => float(Precision::F32, bits)?,
            (SIMPLE, 27, bits) => float(Precision::F64, bits)?,
            _ if depth >= DEPTH_LIMIT => return None,
            (major @ (ARRAY | MAP), _, count) => return self.container(major, count, depth),
            (TAG, _, tag) => return self.typed_array(tag),
            _ => return None,
        };
        packed::push_value(&mut self.out, scalar);
        Some(())
    }

    fn container(&mut self, major: u8, count: u64, depth: usize) -> Option<()> {
        let start = packed::open(&mut self.out);
        let count = usize::try_from(count).ok()?;
        for _ in 0..count {
            if major == MAP {
                let (TEXT, _, len) = self.head()? else { return None };
                let name = self.text(len)?;
                packed::push_name(&mut self.out, name);
            }
            self.value(depth + 1)?;
        }
        if major == MAP {
            packed::close_object(&mut self.out, start, count);
        } else {
            packed::close(&mut self.out, start, Shape::Array, count);
        }
        Some(())
    }

    fn typed_array(&mut self, tag: u64) -> Option<()> {
        let (BYTES, _, len) = self.head()? else { return None };
        let bytes = self.take(len)?;
        let precision = FLOAT_TAGS.into_iter().find(|(one, _)| *one == tag).map(|(_, one)| one);
        // In the tag of an integer array, the low 2 bits give the width and bit 3 the signedness.
        let width = match tag {
            64 | 69..=72 | 77..=79 => 1 << (tag & 3),
            _ => precision?.width(),
        };
        let start = packed::open(&mut self.out);
        let elements = bytes.chunks_exact(width);
        if !elements.remainder().is_empty() {
            return None;
        }
        for element in elements {
            if let Some(precision) = precision {
                precision.decode(element).is_finite().then(|| self.out.extend(element))?;
            } else {
                let bits = i128::from(big_endian(element.iter().rev()));
                let is_negative = tag & 8 != 0 && bits >> (8 * width - 1) != 0;
                let number = bits - (i128::from(is_negative) << (8 * width));
                packed::push_number(&mut self.out, Number::from_i128(number)?);
            }
        }
        let shape = precision.filter(|_| len > 0).map_or(Shape::Array, Shape::Typed);
        packed::close(&mut self.out, start, shape, bytes.len() / width);
        Some(())
    }
}

fn big_endian<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    bytes.fold(0, |number, &byte| number << 8 | u64::from(byte))
}
