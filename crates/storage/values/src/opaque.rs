//! Values that Redoubt cannot interpret and stores verbatim: values of modules that are not loaded, and types that only
//! newer servers support.
//!
//! The bytes are the RDB payload that follows the type and the key. A module value starts with its [`ModuleTypeId`].
//! The rest is not parsed.

use crate::{Kind, ModuleTypeId, Value};
use std::sync::Arc;
use structures::Mover;

/// The RDB type number of module values.
const MODULE: u8 = 7;

/// The names that TYPE returns for the types of newer servers, by RDB type number.
const TYPE_NAMES: [(u8, &str); 3] = [(33, "bitmap"), (36, "gcra"), (64, "cron")];

/// The type of an opaque value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpaqueType {
    /// The RDB type number.
    kind: u8,
    /// The module type ID; zero for built-in types.
    module_id: u64,
}

impl OpaqueType {
    /// Returns whether a module defines the type. Other types are built into Redis or `KeyDB`.
    pub fn is_module(self) -> bool {
        self.kind == MODULE
    }

    /// Returns the name that TYPE returns.
    pub fn name(self) -> String {
        match TYPE_NAMES.iter().find(|(kind, _)| *kind == self.kind) {
            Some((_, name)) => (*name).to_owned(),
            None => ModuleTypeId(self.module_id).name(),
        }
    }

    /// Returns whether an opaque type can have this name.
    pub fn is_name(name: &[u8]) -> bool {
        ModuleTypeId::is_name(name) || TYPE_NAMES.iter().any(|(_, known)| known.as_bytes() == name)
    }
}

/// A value that Redoubt stores but cannot interpret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opaque {
    value_type: OpaqueType,
    bytes: Vec<u8>,
}

impl Opaque {
    /// Creates a value of module type `type_id` from its RDB payload, which includes the ID.
    pub fn new(type_id: u64, bytes: Vec<u8>) -> Opaque {
        Opaque { value_type: OpaqueType { kind: MODULE, module_id: type_id }, bytes }
    }

    /// Creates a value from its RDB type number and payload.
    pub fn of_type(kind: u8, bytes: Vec<u8>) -> Opaque {
        Opaque { value_type: OpaqueType { kind, module_id: 0 }, bytes }
    }

    /// Returns the type of the value.
    pub fn value_type(&self) -> OpaqueType {
        self.value_type
    }

    /// Returns the RDB type number.
    pub fn kind(&self) -> u8 {
        self.value_type.kind
    }

    /// Returns the RDB payload.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the type name that TYPE reports.
    pub fn type_name(&self) -> String {
        self.value_type.name()
    }
}

impl Value for Arc<Opaque> {
    fn kind(&self) -> Kind {
        Kind::Module
    }

    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Opaque>() + self.bytes.capacity()
    }

    /// Does nothing, because a snapshot scan may hold a reference to the value.
    fn relocate(&mut self, _: u128, _: usize, _: &mut Mover) -> u128 {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_in_the_id() {
        // The type id of RedisJSON 2, encoding version 3.
        let value = Opaque::new(0x45e2_5238_df91_2c03, vec![1, 2]);
        assert_eq!(value.type_name(), "ReJSON-RL");
        assert_eq!(value.bytes(), [1, 2]);
        assert_eq!(Opaque::of_type(36, Vec::new()).type_name(), "gcra");
    }
}
