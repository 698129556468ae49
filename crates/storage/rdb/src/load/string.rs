//! Loads strings that are raw, integer-encoded or compressed.

use super::source::Length;
use super::{LoadError, LoadedValue, Loader, Section};
use crate::format::special;
use structures::listpack::ListpackBuf;
use structures::lzf;
use values::string::{IntegerText, StringForm};

impl Loader<'_> {
    /// Reads a string value. The canonical form of an integer is returned as an integer.
    pub(super) fn string(&mut self) -> Result<LoadedValue, LoadError> {
        Ok(match self.form()? {
            DecodedString::Int(value) => LoadedValue::Int(value),
            DecodedString::Bytes(bytes) => value_of(bytes),
        })
    }

    /// Reads a string as bytes.
    pub(super) fn bytes(&mut self) -> Result<Vec<u8>, LoadError> {
        Ok(match self.form()? {
            DecodedString::Int(value) => IntegerText::new().of(value).to_vec(),
            DecodedString::Bytes(bytes) => bytes,
        })
    }

    /// Reads a string as an element of a listpack, and adds it to `pack`.
    pub(super) fn string_into(&mut self, pack: &mut ListpackBuf) -> Result<(), LoadError> {
        let form = match self.source.length_or_special()? {
            Length::Plain(len) => {
                let len = self.checked(len)?;
                return self.source.with_bytes(len, |bytes| pack.push_back(bytes));
            }
            Length::Special(special) => self.special(special)?,
        };
        match form {
            DecodedString::Int(value) => pack.push_back_int(value),
            DecodedString::Bytes(bytes) => pack.push_back(&bytes),
        }
        Ok(())
    }

    /// Skips a string without allocating.
    pub(super) fn skip_string(&mut self) -> Result<(), LoadError> {
        let len = match self.source.length_or_special()? {
            Length::Plain(len) => len,
            Length::Special(special::INT8) => 1,
            Length::Special(special::INT16) => 2,
            Length::Special(special::INT32) => 4,
            Length::Special(special::LZF) => {
                let compressed_len = self.source.length()?;
                self.source.length()?;
                compressed_len
            }
            Length::Special(_) => return Err(self.source.malformed("an unknown string encoding")),
        };
        self.source.skip(len)
    }

    fn form(&mut self) -> Result<DecodedString, LoadError> {
        match self.source.length_or_special()? {
            Length::Plain(len) => {
                let len = self.checked(len)?;
                self.source.bytes(len).map(DecodedString::Bytes)
            }
            Length::Special(special) => self.special(special),
        }
    }

    fn special(&mut self, form: u8) -> Result<DecodedString, LoadError> {
        let source = &mut self.source;
        Ok(match form {
            special::INT8 => DecodedString::Int(i64::from(source.byte()?.cast_signed())),
            special::INT16 => DecodedString::Int(i64::from(i16::from_le_bytes(source.array()?))),
            special::INT32 => DecodedString::Int(i64::from(i32::from_le_bytes(source.array()?))),
            special::LZF => DecodedString::Bytes(self.compressed()?),
            _ => return Err(source.malformed("an unknown string encoding")),
        })
    }

    fn compressed(&mut self) -> Result<Vec<u8>, LoadError> {
        let compressed_len = self.source.length()?;
        let len = self.source.length()?;
        let compressed_len = self.checked(compressed_len)?;
        let len = self.checked(len)?;
        let offset = self.source.offset();
        let compressed = self.source.bytes(compressed_len)?;
        match lzf::decompress(&compressed, len) {
            Err(_) if self.section == Section::Value => {
                self.unreadable("an invalid LZF-compressed string");
                Ok(Vec::new())
            }
            decompressed => decompressed.map_err(|source| LoadError::Packed { source, offset }),
        }
    }

    fn checked(&self, len: u64) -> Result<usize, LoadError> {
        let max = super::STRING_LEN_MAX;
        usize::try_from(len).ok().filter(|_| len <= max).ok_or(LoadError::TooLong {
            len,
            max,
            offset: self.source.offset(),
        })
    }
}

/// Converts a string to a value, as an integer if possible.
pub(super) fn value_of(bytes: Vec<u8>) -> LoadedValue {
    match values::encode(&bytes) {
        StringForm::Int(value) => LoadedValue::Int(value),
        StringForm::Bytes => LoadedValue::String(bytes),
    }
}

enum DecodedString {
    Int(i64),
    Bytes(Vec<u8>),
}
