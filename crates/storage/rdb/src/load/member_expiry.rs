//! Member expiry in the `KeyDB` format: pairs of auxiliary fields after a key's record. The first field names a member,
//! and the second gives its expiry time. An unpaired field is ignored.

use crate::format::{MEMBER_EXPIRY_KEY, MEMBER_EXPIRY_WHEN};
use base::Millis;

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
