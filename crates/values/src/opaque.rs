//! Values that nobody here understands, kept as they came: those of modules that are not there, and those of
//! types that newer servers have.
//!
//! The bytes are those of the snapshot format behind type and key. A module's begin with the id of its type,
//! whose upper 54 bits spell its name in nine letters of six bits. Nothing here looks into the rest.

use crate::{Kind, Value};
use std::sync::Arc;
use structures::Mover;

/// The letters a module type's name is made of, by their number.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The letters in a module type's name.
const NAME_LEN: u32 = 9;

/// The number of module values' type in snapshots.
const MODULE: u8 = 7;

/// The names that TYPE answers for types of newer servers, by their numbers in snapshots.
const TYPE_NAMES: [(u8, &str); 4] = [(28, "array"), (33, "bitmap"), (36, "gcra"), (64, "cron")];

/// The type of an opaque value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpaqueType {
    /// The RDB type number.
    kind: u8,
    /// The module type ID; zero for built-in types.
    module_id: u64,
}

impl OpaqueType {
    /// Whether a module defines the type. Other types are built into Redis or `KeyDB`.
    pub fn is_module(self) -> bool {
        self.kind == MODULE
    }

    /// The name that TYPE returns.
    pub fn name(self) -> String {
        match TYPE_NAMES.iter().find(|(kind, _)| *kind == self.kind) {
            Some((_, name)) => (*name).to_owned(),
            None => module_type_name(self.module_id),
        }
    }

    /// Whether an opaque type can have this name.
    pub fn is_name(name: &[u8]) -> bool {
        let is_of_module =
            name.len() == NAME_LEN as usize && name.iter().all(|byte| LETTERS.contains(byte));
        is_of_module || TYPE_NAMES.iter().any(|(_, known)| known.as_bytes() == name)
    }
}

/// A value that nobody here understands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opaque {
    value_type: OpaqueType,
    bytes: Vec<u8>,
}

impl Opaque {
    /// The value of the module type `type_id` that is saved as `bytes`, the id included.
    pub fn new(type_id: u64, bytes: Vec<u8>) -> Opaque {
        Opaque { value_type: OpaqueType { kind: MODULE, module_id: type_id }, bytes }
    }

    /// A value of the type that has the number `kind` in snapshots, and is saved as `bytes` there.
    pub fn of_type(kind: u8, bytes: Vec<u8>) -> Opaque {
        Opaque { value_type: OpaqueType { kind, module_id: 0 }, bytes }
    }

    /// The type of the value.
    pub fn value_type(&self) -> OpaqueType {
        self.value_type
    }

    /// The number of its type in snapshots.
    pub fn kind(&self) -> u8 {
        self.value_type.kind
    }

    /// How it is saved.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The name of its type, as TYPE answers it.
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

    /// A walk may hold it, too.
    fn relocate(&mut self, _: u128, _: usize, _: &mut Mover) -> u128 {
        0
    }
}

/// The name of the module type of that id.
pub fn module_type_name(id: u64) -> String {
    let letter = |n: u32| {
        let number = (id >> (10 + 6 * (NAME_LEN - 1 - n))) & 0x3f;
        let letter = usize::try_from(number).ok().and_then(|number| LETTERS.get(number));
        char::from(letter.copied().unwrap_or(b'?'))
    };
    (0..NAME_LEN).map(letter).collect()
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
        assert_eq!(Opaque::of_type(28, Vec::new()).type_name(), "array");
    }
}
