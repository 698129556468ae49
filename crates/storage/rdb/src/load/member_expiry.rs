//! Member expiry in the `KeyDB` format: pairs of auxiliary fields after a key's record. The first field names a member,
//! and the second gives its expiry time. An unpaired field is ignored.

use super::{LoadedValue, Loader};
use crate::format::{MEMBER_EXPIRY_KEY, MEMBER_EXPIRY_WHEN, opcode};
use base::Millis;
use std::collections::BTreeMap;
use structures::Item;
use structures::listpack::Listpack;

/// The parser state for one pair of fields.
#[derive(Debug, Default)]
pub struct MemberExpiry {
    member: Option<Vec<u8>>,
}

impl MemberExpiry {
    /// Returns whether an auxiliary field with this name describes member expiry.
    pub fn is_expiry_field(name: &[u8]) -> bool {
        name == MEMBER_EXPIRY_KEY || name == MEMBER_EXPIRY_WHEN
    }

    /// Consumes the next field. Returns the member and its expiry time if the field completes a pair.
    pub fn take(&mut self, name: &[u8], value: Vec<u8>) -> Option<(Vec<u8>, Millis)> {
        let member = self.member.take();
        if name == MEMBER_EXPIRY_KEY {
            self.member = Some(value);
            return None;
        }
        let at = std::str::from_utf8(&value).ok()?.parse().ok()?;
        member.filter(|_| name == MEMBER_EXPIRY_WHEN).map(|member| (member, Millis(at)))
    }
}

impl Loader<'_> {
    /// Adds the expiries that follow `value` in a payload to it. Other bytes after a value are ignored, as in Redis.
    pub(crate) fn with_member_expiry(&mut self, value: LoadedValue) -> LoadedValue {
        let mut pair = MemberExpiry::default();
        let mut expiries = BTreeMap::new();
        while let Some((name, field)) = self.auxiliary_field() {
            expiries.extend(pair.take(&name, field));
        }
        if expiries.is_empty() {
            return value;
        }
        // A collection with expiring members is saved member by member, but the loader packs a small set.
        let members = match value {
            LoadedValue::Set(members) => members,
            LoadedValue::SetPack(pack) => Listpack::of(&pack).iter().map(Item::to_vec).collect(),
            LoadedValue::SortedSet(members) => {
                return LoadedValue::ExpiringSortedSet { members, expiries };
            }
            other => return other,
        };
        let with_expiry = |member| {
            let at = expiries.remove(&member);
            (member, at)
        };
        LoadedValue::ExpiringSet(members.into_iter().map(with_expiry).collect())
    }

    /// Reads the name and value of an auxiliary field, if a complete one is next.
    fn auxiliary_field(&mut self) -> Option<(Vec<u8>, Vec<u8>)> {
        self.source.byte().ok().filter(|&first| first == opcode::AUX)?;
        Some((self.bytes().ok()?, self.bytes().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_pairs_specify_member_expiry() {
        let key = "keydb-subexpire-key";
        let when = "keydb-subexpire-when";
        for (fields, expected) in [
            (&[(key, "m"), (when, "5")][..], Some(5)),
            (&[(key, "other"), (key, "m"), (when, "5")], Some(5)),
            (&[(when, "5")], None),
            (&[(key, "m"), ("ctime", "1"), (when, "5")], None),
            (&[(key, "m"), (when, "soon")], None),
            (&[(key, "m"), (when, "4"), (when, "5")], None),
        ] {
            let mut pair = MemberExpiry::default();
            let mut found = None;
            for (name, value) in fields {
                found = pair.take(name.as_bytes(), value.as_bytes().to_vec());
            }
            assert_eq!(found, expected.map(|at| (b"m".to_vec(), Millis(at))), "{fields:?}");
        }
    }
}
