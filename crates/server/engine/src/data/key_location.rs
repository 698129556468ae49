//! The location of a key in the keyspace.

use keyspace::{Keyspace, Slot};

/// A key's location, computed once when the request is parsed.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyLocation {
    /// The key's hash.
    pub hash: u64,
    /// The key's slot.
    pub slot: Slot,
    /// The version of the placement rules that have given that slot.
    pub(crate) rules_version: u32,
}

impl KeyLocation {
    /// Computes the location of `key`.
    #[inline]
    pub fn of(key: &[u8]) -> KeyLocation {
        let rules_version = Slot::rules_version();
        KeyLocation { hash: Keyspace::hash(key), slot: Slot::of(key), rules_version }
    }

    /// Returns the location of `key`, whose slot under the installed rules is known.
    pub fn in_slot(key: &[u8], slot: Slot) -> KeyLocation {
        KeyLocation { hash: Keyspace::hash(key), slot, rules_version: Slot::rules_version() }
    }

    /// Returns the location of `key`, reusing that of `first` if it is the same argument.
    #[inline]
    pub(crate) fn known(key: &[u8], first: Option<(&[u8], KeyLocation)>) -> KeyLocation {
        match first {
            Some((same, location)) if std::ptr::eq(same, key) => location,
            _ => KeyLocation::of(key),
        }
    }

    /// Returns the key's shard.
    #[inline]
    pub fn shard(self) -> u16 {
        self.slot.shard()
    }
}
