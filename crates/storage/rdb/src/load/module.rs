//! Module data. It is self-describing, so it can be skipped or retained as raw bytes without the module.
//!
//! ```text
//! aux      MODULE_AUX, id, UINT, when, parts
//! value    type 7, key, id, parts
//! parts    (code, content)* 0     code and id are lengths
//! ```
//!
//! Values of type 6, from the release candidates of Redis 4.0, have no recognizable end.

use super::{Item, LoadError, LoadedKey, LoadedValue, Loader};
use crate::format::{Attributes, opcode};
use values::opaque::{Opaque, module_type_name};

/// The `when` value for data that precedes the keys. Any other value means that it follows them.
const BEFORE_KEYS: u64 = 1;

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

mod part {
    pub const END: u64 = 0;
    pub const SIGNED: u64 = 1;
    pub const UNSIGNED: u64 = 2;
    pub const FLOAT: u64 = 3;
    pub const DOUBLE: u64 = 4;
    pub const STRING: u64 = 5;
}

impl Loader<'_> {
    pub(super) fn module_aux(&mut self) -> Result<Item, LoadError> {
        if self.keeps_modules {
            self.source.capture(vec![opcode::MODULE_AUX]);
        }
        let module = module_type_name(self.source.length()?);
        if self.source.length()? != part::UNSIGNED {
            return Err(self
                .source
                .malformed("module auxiliary data without a valid 'when' field"));
        }
        let is_before_keys = self.source.length()? == BEFORE_KEYS;
        self.skip_parts()?;
        if !self.keeps_modules {
            return Ok(Item::ModuleSkipped { module, key: None });
        }
        let bytes = self.source.captured();
        Ok(Item::ModuleData(ModuleData { module, is_before_keys, bytes }))
    }

    pub(super) fn module_key(&mut self, attributes: Attributes) -> Result<Item, LoadError> {
        let key = self.bytes()?;
        if self.keeps_modules {
            let value = self.module_value()?;
            return Ok(Item::Key(LoadedKey { key, value, attributes }));
        }
        let module = module_type_name(self.source.length()?);
        self.skip_parts()?;
        Ok(Item::ModuleSkipped { module, key: Some(key) })
    }

    /// Reads a module value and retains it as raw bytes.
    pub(super) fn module_value(&mut self) -> Result<LoadedValue, LoadError> {
        self.source.capture(Vec::new());
        let type_id = self.source.length()?;
        self.skip_parts()?;
        Ok(LoadedValue::Opaque(Opaque::new(type_id, self.source.captured())))
    }

    pub(super) fn skip_parts(&mut self) -> Result<(), LoadError> {
        loop {
            match self.source.length()? {
                part::END => return Ok(()),
                part::SIGNED | part::UNSIGNED => {
                    self.source.length()?;
                }
                part::FLOAT => self.source.skip(4)?,
                part::DOUBLE => self.source.skip(8)?,
                part::STRING => self.skip_string()?,
                _ => return Err(self.source.malformed("an unknown opcode in module data")),
            }
        }
    }
}
