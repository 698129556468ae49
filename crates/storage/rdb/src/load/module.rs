//! Module data. It is self-describing, so it can be skipped or retained as raw bytes if no extension decodes it.
//!
//! ```text
//! aux      MODULE_AUX, id, UINT, when, fields
//! value    type 7, key, id, fields
//! fields   (code, content)* 0     code and id are lengths
//! ```
//!
//! Values of type 6, from the release candidates of Redis 4.0, have no recognizable end.

use super::{Item, LoadError, LoadedKey, LoadedValue, Loader};
use crate::extension::{DataType, DecodeError, FieldReader, LoadedField};
use crate::format::{Attributes, module_field, opcode};
use values::{ExtensionRef, ModuleTypeId, Opaque};

/// Module auxiliary data, as stored in the snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleData {
    /// The name of the module's type.
    pub module: String,
    /// Whether the data precedes the keys.
    pub is_before_keys: bool,
    /// The raw record.
    pub bytes: Vec<u8>,
}

const UNKNOWN_CODE: &str = "an unknown opcode in module data";

impl Loader<'_> {
    pub(super) fn module_aux(&mut self) -> Result<Item, LoadError> {
        self.source.capture(vec![opcode::MODULE_AUX]);
        let id = ModuleTypeId(self.source.length()?);
        if self.source.length()? != module_field::UNSIGNED {
            return Err(self
                .source
                .malformed("module auxiliary data without a valid 'when' field"));
        }
        let is_before_keys = self.source.length()? == module_field::BEFORE_KEYS;
        let head = self.source.captured();
        if let Some(data_type) = reader_of(self.modules.aux_types, id) {
            let decoded = self.decode(data_type, id)?;
            return decoded.map(Item::ExtensionAux).map_err(|error| self.source.malformed(error.0));
        }
        let module = id.name();
        Ok(match self.unknown_fields(head)? {
            Some(bytes) => Item::ModuleData(ModuleData { module, is_before_keys, bytes }),
            None => Item::ModuleSkipped { module, key: None },
        })
    }

    pub(super) fn module_key(&mut self, attributes: Attributes) -> Result<Item, LoadError> {
        let key = self.bytes()?;
        Ok(match self.module_value()? {
            (_, Some(value)) => Item::Key(LoadedKey { key, value, attributes }),
            (id, None) => Item::ModuleSkipped { module: id.name(), key: Some(key) },
        })
    }

    /// Reads a module value. Returns its type, and the value unless it was skipped.
    pub(super) fn module_value(
        &mut self,
    ) -> Result<(ModuleTypeId, Option<LoadedValue>), LoadError> {
        self.source.capture(Vec::new());
        let id = ModuleTypeId(self.source.length()?);
        let head = self.source.captured();
        let Some(data_type) = reader_of(self.modules.value_types, id) else {
            let bytes = self.unknown_fields(head)?;
            return Ok((id, bytes.map(|bytes| LoadedValue::Opaque(Opaque::new(id.0, bytes)))));
        };
        let value = match self.decode(data_type, id)? {
            Ok(value) => LoadedValue::Extension(value),
            Err(error) => LoadedValue::Unreadable(error.0),
        };
        Ok((id, Some(value)))
    }

    /// Reads the fields of an unknown type. Returns `head` followed by their raw bytes, if such data is retained.
    fn unknown_fields(&mut self, head: Vec<u8>) -> Result<Option<Vec<u8>>, LoadError> {
        if !self.modules.keeps_unknown {
            return self.skip_parts().map(|()| None);
        }
        self.source.capture(head);
        self.skip_parts()?;
        Ok(Some(self.source.captured()))
    }

    /// Decodes fields as `data_type`, and reads to their end even if the type rejects them.
    pub(crate) fn decode(
        &mut self,
        data_type: &DataType,
        stored: ModuleTypeId,
    ) -> Result<Result<ExtensionRef, DecodeError>, LoadError> {
        // Set when the fields have ended or cannot be read.
        let mut end: Option<Result<(), LoadError>> = None;
        let mut next = || {
            if end.is_some() {
                return None;
            }
            match self.field() {
                Ok(Some(field)) => return Some(field),
                other => end = Some(other.map(drop)),
            }
            None
        };
        let decoded = (data_type.load)(&mut FieldReader { next: &mut next }, stored.version());
        let has_more = std::iter::from_fn(next).count() > 0;
        end.transpose()?;
        Ok(match decoded {
            Ok(_) if has_more => Err(DecodeError("module data with trailing fields")),
            decoded => decoded,
        })
    }

    /// Reads the next field, or returns `None` at the end.
    fn field(&mut self) -> Result<Option<LoadedField>, LoadError> {
        Ok(Some(match self.source.length()? {
            module_field::END => return Ok(None),
            module_field::SIGNED | module_field::UNSIGNED => {
                LoadedField::Integer(self.source.length()?)
            }
            module_field::FLOAT => LoadedField::Float(f32::from_le_bytes(self.source.array()?)),
            module_field::DOUBLE => LoadedField::Double(f64::from_le_bytes(self.source.array()?)),
            module_field::STRING => LoadedField::Bytes(self.bytes()?),
            _ => return Err(self.source.malformed(UNKNOWN_CODE)),
        }))
    }

    pub(super) fn skip_parts(&mut self) -> Result<(), LoadError> {
        loop {
            match self.source.length()? {
                module_field::END => return Ok(()),
                module_field::SIGNED | module_field::UNSIGNED => {
                    self.source.length()?;
                }
                module_field::FLOAT => self.source.skip(4)?,
                module_field::DOUBLE => self.source.skip(8)?,
                module_field::STRING => self.skip_string()?,
                _ => return Err(self.source.malformed(UNKNOWN_CODE)),
            }
        }
    }
}

/// Returns the type that reads data with the ID `stored`.
fn reader_of(types: &'static [DataType], stored: ModuleTypeId) -> Option<&'static DataType> {
    types.iter().find(|data_type| data_type.id.reads(stored))
}
