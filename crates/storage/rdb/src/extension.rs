//! The data types that extensions define, and the reader through which they decode their fields.

use values::{ExtensionRef, ModuleTypeId};

/// A module type that an extension implements.
#[derive(Clone, Copy, Debug)]
pub struct DataType {
    /// The name, and the newest encoding version that `load` reads. Newer data is treated as that of an unknown module.
    pub id: ModuleTypeId,
    /// Decodes a value from untrusted fields in the given encoding version. It must consume all of them.
    pub load: Load,
    /// How small values are stored in their entries. An entry has no space for a type ID, so at most one of a server's
    /// types can have an inline form.
    pub inline: Option<InlineForm>,
    /// Whether tiered storage may move values to disk. No background task of the extension may need them.
    pub is_offloadable: bool,
    /// How concurrent writes on several primaries are merged.
    pub merging: Merging,
}

type Load = fn(&mut FieldReader<'_>, u16) -> Result<ExtensionRef, DecodeError>;

impl DataType {
    /// Creates a type whose values are boxed, stay in memory and are merged as a whole.
    pub const fn new(id: ModuleTypeId, load: Load) -> DataType {
        DataType { id, load, inline: None, is_offloadable: false, merging: Merging::Whole }
    }
}

/// The conversions between the inline form and the boxed form of a type.
#[derive(Clone, Copy, Debug)]
pub struct InlineForm {
    /// Returns the inline form of a value, or `None` if the value is too large or has another type.
    pub bytes: fn(&ExtensionRef) -> Option<&[u8]>,
    /// Builds a value from its inline form.
    pub boxed: fn(&[u8]) -> ExtensionRef,
    /// Returns the size of an inline form, including the shared names that it refers to.
    pub expanded_bytes: fn(&[u8]) -> usize,
}

/// How concurrent writes to a value are merged.
#[derive(Clone, Copy, Debug)]
pub enum Merging {
    /// The later value wins.
    Whole,
    /// The later value of each member wins. Members are sent without a type ID, so at most one of a server's types can
    /// use this.
    ByMember(MemberForm),
}

/// The name and the value of a member.
pub type Member = (Vec<u8>, Vec<u8>);

/// The conversions between a value and its members.
#[derive(Clone, Copy, Debug)]
pub struct MemberForm {
    /// Returns the members in order, or `None` if they would not reproduce the value or it has another type.
    pub split: fn(&ExtensionRef) -> Option<Vec<Member>>,
    /// Builds a value from untrusted members.
    pub join: fn(&[Member]) -> Option<ExtensionRef>,
    /// The keyspace event for a merged member.
    pub event: &'static &'static str,
}

/// The value types of a server's extensions.
#[derive(Clone, Copy, Debug, Default)]
pub struct DataTypes(pub &'static [DataType]);

impl DataTypes {
    /// Returns the inline form, if a type has one.
    pub fn inline_form(self) -> Option<InlineForm> {
        self.0.iter().find_map(|one| one.inline)
    }

    /// Iterates over the types whose values can be on disk.
    pub fn offloadable(self) -> impl Iterator<Item = &'static DataType> {
        self.0.iter().filter(|one| one.is_offloadable)
    }

    /// Returns the member form, if a type has one.
    pub fn member_form(self) -> Option<MemberForm> {
        self.0.iter().find_map(|one| match one.merging {
            Merging::Whole => None,
            Merging::ByMember(form) => Some(form),
        })
    }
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
