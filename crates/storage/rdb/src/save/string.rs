//! Encodes the strings of values, keys and fields as integers, compressed, or raw.
//!
//! A string of at most 11 bytes that is the canonical form of a 32-bit integer is encoded as that integer in 2, 3 or 5
//! bytes. A string above 20 bytes is compressed if that saves at least 4 bytes.
//!
//! Source: files written by Redis 7.0.15.

use super::{Compression, Encoder, push_length};
use crate::format::{Attributes, length, special, value_type};
use std::cell::RefCell;
use structures::lzf::Compressor;
use values::string::{IntegerText, parse_i64};

thread_local! {
    /// Shared per thread, because an encoder may be created for one small value, which does not justify a compressor's
    /// memory.
    static COMPRESSOR: RefCell<Compressor> = RefCell::default();
}

/// The length of `-2147483648`.
const PACKED_INTEGER_LEN_MAX: usize = 11;

/// The length up to which strings are not compressed.
const UNCOMPRESSED_LEN_MAX: usize = 20;

/// The minimum number of bytes that compression must save.
const COMPRESSION_GAIN_MIN: usize = 4;

/// A string as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StringRef<'a> {
    /// The decimal form of this integer.
    Int(i64),
    /// These bytes.
    Bytes(&'a [u8]),
}

impl Encoder {
    /// Appends one complete record: attributes, type, key and value.
    pub fn encode_string_key(
        &mut self,
        out: &mut Vec<u8>,
        key: &[u8],
        value: StringRef<'_>,
        attributes: &Attributes,
    ) {
        self.begin_key(out, value_type::STRING, key, attributes);
        self.push_string(out, value);
    }

    pub(super) fn push_string(&mut self, out: &mut Vec<u8>, value: StringRef<'_>) {
        match value {
            StringRef::Bytes(bytes) => self.push_bytes(out, bytes),
            StringRef::Int(value) if push_integer(out, value) => {}
            StringRef::Int(value) => push_plain(out, IntegerText::new().of(value)),
        }
    }

    pub(crate) fn push_bytes(&mut self, out: &mut Vec<u8>, bytes: &[u8]) {
        if bytes.len() <= PACKED_INTEGER_LEN_MAX
            && parse_i64(bytes).is_some_and(|value| push_integer(out, value))
        {
            return;
        }
        if bytes.len() <= UNCOMPRESSED_LEN_MAX || !self.push_compressed(out, bytes) {
            let begin = out.len();
            push_plain(out, bytes);
            if let Compression::Deferred(noted) = &mut self.packing
                && bytes.len() > UNCOMPRESSED_LEN_MAX
            {
                noted.push((begin, out.len()));
            }
        }
    }

    /// Appends the compressed form if it is sufficiently smaller. The compressed length comes first but is known only
    /// afterwards, so the data is compressed in place and then moved after the lengths.
    fn push_compressed(&mut self, out: &mut Vec<u8>, bytes: &[u8]) -> bool {
        if !matches!(self.packing, Compression::Immediate) {
            return false;
        }
        let begin = out.len();
        let most = bytes.len() - COMPRESSION_GAIN_MIN;
        let compressed_len =
            COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(bytes, most, out));
        let Some(compressed_len) = compressed_len else { return false };
        let compressed_end = out.len();
        out.push(length::SPECIAL | special::LZF);
        push_length(out, compressed_len as u64);
        push_length(out, bytes.len() as u64);
        let lengths = out.len() - compressed_end;
        if let Some(record) = out.get_mut(begin..) {
            record.rotate_right(lengths);
        }
        true
    }
}

fn push_plain(out: &mut Vec<u8>, bytes: &[u8]) {
    push_length(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends an integer of up to 32 bits. Returns false if it is larger.
fn push_integer(out: &mut Vec<u8>, value: i64) -> bool {
    if let Ok(value) = i8::try_from(value) {
        out.extend_from_slice(&[length::SPECIAL | special::INT8, value.cast_unsigned()]);
    } else if let Ok(value) = i16::try_from(value) {
        out.push(length::SPECIAL | special::INT16);
        out.extend_from_slice(&value.to_le_bytes());
    } else if let Ok(value) = i32::try_from(value) {
        out.push(length::SPECIAL | special::INT32);
        out.extend_from_slice(&value.to_le_bytes());
    } else {
        return false;
    }
    true
}
