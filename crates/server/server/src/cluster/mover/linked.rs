//! Remembers which of the migrating keys have been linked to each other ([`engine::data::links`]).
//!
//! A forwarded command also changes the linked keys of its keys, so they must all reflect the same log offset on the
//! target. A key is therefore copied together with every key that it has been linked to since the migration began,
//! even if the link no longer exists: the log may still contain changes that were made through it.

use std::collections::{BTreeSet, HashMap};

/// An undirected graph of keys.
#[derive(Debug, Default)]
pub(super) struct LinkHistory(HashMap<Box<[u8]>, BTreeSet<Box<[u8]>>>);

impl LinkHistory {
    /// Records that `keys` are linked.
    pub(super) fn join<'a>(&mut self, keys: impl IntoIterator<Item = &'a [u8]>) {
        let mut keys = keys.into_iter();
        let Some(first) = keys.next() else { return };
        for other in keys {
            self.0.entry(first.into()).or_default().insert(other.into());
            self.0.entry(other.into()).or_default().insert(first.into());
        }
    }

    /// Returns whether `key` has been linked to another key.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.0.contains_key(key)
    }

    /// Returns `key` and all keys that are connected to it.
    pub(super) fn group(&self, key: &[u8]) -> BTreeSet<Box<[u8]>> {
        let mut group = BTreeSet::from([key.into()]);
        let mut pending = vec![key];
        while let Some(member) = pending.pop() {
            for other in self.0.get(member).into_iter().flatten() {
                if group.insert(other.clone()) {
                    pending.push(other);
                }
            }
        }
        group
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_includes_indirect_links() {
        let mut history = LinkHistory::default();
        for pair in [["a", "b"], ["c", "b"], ["x", "y"]] {
            history.join(pair.map(str::as_bytes));
        }
        let names = |key: &[u8]| history.group(key).into_iter().collect::<Vec<_>>().concat();
        assert_eq!([names(b"a"), names(b"y"), names(b"z")], [&b"abc"[..], b"xy", b"z"]);
    }
}
