//! The data types that extensions define, and the reader through which they decode their fields.

use values::{ExtensionRef, ModuleTypeId};

/// A module type that an extension implements.
#[derive(Clone, Copy, Debug)]
pub struct DataType {
    /// The name, and the newest encoding version that `load` reads. Newer data is treated as that of an unknown module.
    pub id: ModuleTypeId,
    /// Decodes a value from untrusted fields in the given encoding version. It must consume all of them.
    pub load: fn(&mut FieldReader<'_>, u16) -> Result<ExtensionRef, DecodeError>,
}

/// What a loader does with module data.
#[derive(Clone, Copy, Debug, Default)]
pub struct ModulePolicy {
    /// Whether data of other types is retained as raw bytes instead of skipped.
    pub keeps_unknown: bool,
    /// The types of values that are decoded.
    pub value_types: &'static [DataType],
    /// The types of auxiliary records that are decoded.
    pub aux_types: &'static [DataType],
}

/// Decodes no type, and retains all module data or none.
impl From<bool> for ModulePolicy {
    fn from(keeps_unknown: bool) -> ModulePolicy {
        ModulePolicy { keeps_unknown, ..ModulePolicy::default() }
    }
}

/// The reason why fields are not a valid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub &'static str);

/// A field that has been read.
#[derive(Debug)]
pub(crate) enum LoadedField {
    /// Redis writes signed integers with the code of unsigned ones, so the reader cannot distinguish them.
    Integer(u64),
    Float(f32),
    Double(f64),
    Bytes(Vec<u8>),
}

/// Reads the fields of one value in order. Each method fails if the next field is missing or has another type.
pub struct FieldReader<'a> {
    pub(crate) next: &'a mut dyn FnMut() -> Option<LoadedField>,
}

impl std::fmt::Debug for FieldReader<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FieldReader").finish_non_exhaustive()
    }
}

#[allow(clippy::missing_errors_doc, reason = "documented on the type")]
impl FieldReader<'_> {
    /// Reads an unsigned integer.
    pub fn unsigned(&mut self) -> Result<u64, DecodeError> {
        match (self.next)() {
            Some(LoadedField::Integer(number)) => Ok(number),
            _ => Err(DecodeError("module data without an expected integer")),
        }
    }

    /// Reads a signed integer.
    pub fn signed(&mut self) -> Result<i64, DecodeError> {
        self.unsigned().map(u64::cast_signed)
    }

    /// Reads a 32-bit floating-point number.
    pub fn float(&mut self) -> Result<f32, DecodeError> {
        match (self.next)() {
            Some(LoadedField::Float(number)) => Ok(number),
            _ => Err(DecodeError("module data without an expected float")),
        }
    }

    /// Reads a 64-bit floating-point number.
    pub fn double(&mut self) -> Result<f64, DecodeError> {
        match (self.next)() {
            Some(LoadedField::Double(number)) => Ok(number),
            _ => Err(DecodeError("module data without an expected double")),
        }
    }

    /// Reads a byte string.
    pub fn bytes(&mut self) -> Result<Vec<u8>, DecodeError> {
        match (self.next)() {
            Some(LoadedField::Bytes(bytes)) => Ok(bytes),
            _ => Err(DecodeError("module data without an expected string")),
        }
    }
}

#[cfg(test)]
mod tests;
