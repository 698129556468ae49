//! Encodes the values and auxiliary data of extensions as module data. `load/module.rs` describes the format.

use super::{Encoder, Writer, push_length};
use crate::format::{module_field, opcode};
use std::io;
use values::{ExtensionRef, Field};

impl Encoder {
    /// Appends the type ID and the fields of `value`, and calls `between` after each field or chunk, which may drain `out`.
    pub fn push_extension(
        &mut self,
        out: &mut Vec<u8>,
        value: &ExtensionRef,
        between: &mut dyn FnMut(&mut Vec<u8>),
    ) {
        push_length(out, value.module_type().0);
        self.push_fields(out, value, between);
    }

    fn push_fields(
        &mut self,
        out: &mut Vec<u8>,
        value: &ExtensionRef,
        between: &mut dyn FnMut(&mut Vec<u8>),
    ) {
        value.save(&mut |field| {
            self.push_field(out, field, between);
            between(out);
        });
        push_length(out, module_field::END);
    }

    fn push_field(
        &mut self,
        out: &mut Vec<u8>,
        field: Field<'_>,
        between: &mut dyn FnMut(&mut Vec<u8>),
    ) {
        match field {
            // Redis writes and expects the code of unsigned integers for both.
            Field::Signed(number) => {
                self.push_field(out, Field::Unsigned(number.cast_unsigned()), between);
            }
            Field::Unsigned(number) => {
                push_length(out, module_field::UNSIGNED);
                push_length(out, number);
            }
            Field::Float(number) => {
                push_length(out, module_field::FLOAT);
                out.extend_from_slice(&number.to_le_bytes());
            }
            Field::Double(number) => {
                push_length(out, module_field::DOUBLE);
                out.extend_from_slice(&number.to_le_bytes());
            }
            Field::Bytes(bytes) => {
                push_length(out, module_field::STRING);
                self.push_bytes(out, bytes);
            }
            Field::Generated(generator) => {
                let mut len = 0;
                generator.0(&mut |part| len += part.len() as u64);
                push_length(out, module_field::STRING);
                push_length(out, len);
                generator.0(&mut |part| {
                    out.extend_from_slice(part);
                    between(out);
                });
            }
            Field::Chunks(chunks) => {
                push_length(out, module_field::STRING);
                push_length(out, chunks.iter().map(|chunk| chunk.len() as u64).sum());
                for chunk in chunks {
                    out.extend_from_slice(chunk);
                    between(out);
                }
            }
        }
    }
}

impl<W: io::Write> Writer<W> {
    /// Writes the auxiliary data of an extension. Call this before the first key or, if the data follows the keys,
    /// after the last one.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn extension_aux(&mut self, value: &ExtensionRef) -> io::Result<()> {
        let when =
            if value.follows_keys() { module_field::AFTER_KEYS } else { module_field::BEFORE_KEYS };
        let mut encoder = std::mem::take(&mut self.encoder);
        let mut part = vec![opcode::MODULE_AUX];
        push_length(&mut part, value.module_type().0);
        encoder.push_field(&mut part, Field::Unsigned(when), &mut |_| {});
        // The data can be too large for a copy.
        let mut result = Ok(());
        encoder.push_fields(&mut part, value, &mut |part: &mut Vec<u8>| {
            if result.is_ok() {
                result = self.records(part);
            }
            part.clear();
        });
        self.encoder = encoder;
        result.and_then(|()| self.records(&part))
    }
}
