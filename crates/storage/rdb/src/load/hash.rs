//! Loads hashes, including those with field expiry in the encodings of Redis 7.4 and Valkey 9.
//!
//! ```text
//! 24   earliest: i64   count   (expiry, field, value)*     expiry: 0 for none, otherwise a length equal to
//!                                                          time - `earliest` + 1
//! 22   count   (expiry, field, value)*                     7.4 release candidates: absolute time
//! 25   earliest: i64   listpack of field, value, time      0 for none
//! 23   listpack of field, value, time                      7.4 release candidates
//! 22   count   (field, value, time: i64)*                  in Valkey 9 files; -1 for none
//! ```
//!
//! See `template.rs` for types 29 to 32.

use super::{LoadError, LoadedValue, Loader, unix_millis};
use crate::format::value_type;
use base::Millis;
use structures::listpack::Listpack;

/// The error for an odd number of elements.
const ODD: &str = "a field without a value";

/// A field of a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashField {
    /// The field name.
    pub field: Vec<u8>,
    /// The field value.
    pub value: Vec<u8>,
    /// The expiry time, in Unix milliseconds. The loader does not drop expired fields.
    pub expire_at: Option<Millis>,
}

impl Loader<'_> {
    pub(super) fn hash(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        match kind {
            value_type::HASH_ZIPMAP => return self.zipmap().map(LoadedValue::HashPack),
            value_type::HASH_ZIPLIST => {
                return self.ziplist_of_pairs(ODD).map(LoadedValue::HashPack);
            }
            value_type::HASH_LISTPACK => return self.pack_of(2, ODD).map(LoadedValue::HashPack),
            value_type::HASH_TEMPLATE_PACK => {
                let names = self.names()?;
                return self.packed_values(Some(names));
            }
            value_type::HASH_TEMPLATE_PACK_REF => return self.packed_values(None),
            value_type::HASH_TEMPLATE => {
                let names = self.names()?;
                return self.listed_values(&names);
            }
            value_type::HASH_TEMPLATE_REF => {
                let names = self.template()?;
                return self.listed_values(&names);
            }
            _ => {}
        }
        Ok(LoadedValue::Hash(match kind {
            value_type::HASH => self.plain_fields()?,
            value_type::VALKEY_HASH if self.is_valkey() => self.timed_fields()?,
            // The times are absolute, which is equivalent to `earliest` = 1.
            value_type::HASH_METADATA_EARLY => self.expiring_fields(1)?,
            value_type::HASH_METADATA => {
                let earliest = u64::from_le_bytes(self.source.array()?);
                self.expiring_fields(earliest)?
            }
            _ => {
                if kind == value_type::HASH_LISTPACK_EX {
                    self.source.array::<8>()?;
                }
                self.tripled()?
            }
        }))
    }

    fn plain_fields(&mut self) -> Result<Vec<HashField>, LoadError> {
        let (count, mut fields) = self.count()?;
        for _ in 0..count {
            let field = self.bytes()?;
            let value = self.bytes()?;
            self.push_element(
                &mut fields,
                HashField { field, value, expire_at: None },
                LoadedValue::Hash,
            );
        }
        Ok(fields)
    }

    /// Reads fields whose expiry times are relative to `earliest`.
    fn expiring_fields(&mut self, earliest: u64) -> Result<Vec<HashField>, LoadError> {
        let (count, mut fields) = self.count()?;
        for _ in 0..count {
            let expire_at = self.time_since(earliest)?;
            let field = self.bytes()?;
            let value = self.bytes()?;
            self.push_element(
                &mut fields,
                HashField { field, value, expire_at },
                LoadedValue::Hash,
            );
        }
        Ok(fields)
    }

    /// Reads fields that are each followed by an 8-byte expiry time.
    fn timed_fields(&mut self) -> Result<Vec<HashField>, LoadError> {
        let (count, mut fields) = self.count()?;
        for _ in 0..count {
            let field = self.bytes()?;
            let value = self.bytes()?;
            let expire_at = unix_millis(i64::from_le_bytes(self.source.array()?));
            self.push_element(
                &mut fields,
                HashField { field, value, expire_at },
                LoadedValue::Hash,
            );
        }
        Ok(fields)
    }

    fn tripled(&mut self) -> Result<Vec<HashField>, LoadError> {
        let bytes = self.pack_of(3, "a field without a value or an expiry time")?;
        let mut elements = Listpack::of(&bytes).iter();
        let mut fields = Vec::new();
        while let (Some(field), Some(value), Some(time)) =
            (elements.next(), elements.next(), elements.next())
        {
            let expire_at = self.packed_time(time);
            fields.push(HashField { field: field.to_vec(), value: value.to_vec(), expire_at });
        }
        Ok(fields)
    }
}
