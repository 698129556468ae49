//! `FORMAT BSON`: the value is the first field of a BSON document (bsonspec.org). Only the types of JSON are accepted.

#![deny(clippy::indexing_slicing)]

use crate::document::Document;
use crate::number::Number;
use crate::packed::{self, Shape};
use crate::value::{DEPTH_LIMIT, Value};

impl Document {
    /// Returns the first field of an untrusted BSON document, or `None` if the document is invalid.
    pub fn from_bson(mut input: &[u8]) -> Option<Document> {
        let mut out = Vec::new();
        container(&mut input, &mut out, Shape::Array, 0)?;
        Some(Value::unpack(&out).array()?.get(0).unwrap_or(Value::Null).into())
    }
}

fn fixed<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off(..N)?.try_into().ok()
}

/// Reads a length that includes `counted` bytes of itself, and the bytes up to the terminating zero.
fn sized<'a>(input: &mut &'a [u8], counted: usize) -> Option<&'a [u8]> {
    let len = usize::try_from(i32::from_le_bytes(fixed(input)?)).ok()?;
    input.split_off(..len.checked_sub(counted)?)?.strip_suffix(&[0])
}

fn container(input: &mut &[u8], out: &mut Vec<u8>, shape: Shape, depth: usize) -> Option<()> {
    let input = &mut sized(input, 4).filter(|_| depth < DEPTH_LIMIT)?;
    let start = packed::open(out);
    let mut count = 0;
    while let Some(&kind) = input.split_off_first() {
        let name = std::ffi::CStr::from_bytes_until_nul(input).ok()?.to_str().ok()?;
        input.split_off(..=name.len())?;
        if shape == Shape::Object {
            packed::push_name(out, name.as_bytes());
        }
        count += 1;
        let scalar = match kind {
            1 => {
                let number = Some(f64::from_le_bytes(fixed(input)?)).filter(|one| one.is_finite());
                Value::Number(Number::Float(number?))
            }
            2 => Value::String(str::from_utf8(sized(input, 0)?).ok()?.as_bytes()),
            3 | 4 => {
                let shape = if kind == 3 { Shape::Object } else { Shape::Array };
                container(input, out, shape, depth + 1)?;
                continue;
            }
            8 => Value::Bool(fixed(input)? != [0]),
            10 => Value::Null,
            16 => Value::Number(Number::Integer(i32::from_le_bytes(fixed(input)?).into())),
            18 => Value::Number(Number::Integer(i64::from_le_bytes(fixed(input)?))),
            _ => return None,
        };
        packed::push_value(out, scalar);
    }
    if shape == Shape::Object {
        packed::close_object(out, start, count);
    } else {
        packed::close(out, start, shape, count);
    }
    Some(())
}
