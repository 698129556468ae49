//! Encodes sparse arrays as Redis 8.8 does.
//!
//! ```text
//! 28   count   has_inserted (last_insert)   (index encoding element)*     all but `element` are lengths
//!
//! encoding 0   a string                    encoding 2   a double, little-endian
//! encoding 1   an i64, little-endian       encoding 3   a string of up to 7 bytes
//! ```
//!
//! Encoding 2 is never written, so an element does not depend on how the reader formats doubles.

use super::collection::push_count;
use super::{Encoder, push_length};
use crate::format::array_element;
use std::ops::Range;
use values::Array;
use values::string::parse_i64;

/// The integers that Redis stores as such.
const INTEGERS: Range<i64> = -(1 << 61)..1 << 61;

impl Encoder {
    /// Appends an array. Calls `flush` after each element, which may drain `out`.
    pub fn push_array(
        &mut self,
        out: &mut Vec<u8>,
        array: &Array,
        flush: &mut dyn FnMut(&mut Vec<u8>),
    ) {
        push_count(out, array.count());
        push_length(out, u64::from(array.cursor > 0));
        if let Some(last_insert) = array.cursor.checked_sub(1) {
            push_length(out, last_insert);
        }
        for (index, element) in array.elements() {
            push_length(out, index);
            if let Some(integer) = parse_i64(element).filter(|integer| INTEGERS.contains(integer)) {
                push_length(out, array_element::INTEGER);
                out.extend_from_slice(&integer.to_le_bytes());
            } else {
                // Redis converts a decimal fraction to a double only if it is an ordinary string.
                let is_short =
                    element.len() <= array_element::SHORT_BYTES_MAX && !element.contains(&b'.');
                push_length(
                    out,
                    if is_short { array_element::SHORT_STRING } else { array_element::STRING },
                );
                self.push_bytes(out, element);
            }
            flush(out);
        }
    }
}
