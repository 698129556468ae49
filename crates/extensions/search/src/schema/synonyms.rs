//! The groups of synonyms of an index. A query resolves a group to its words, so a change needs no indexing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A word or the name of a group. Both maps share it, and so do the copies that each change of a definition makes.
type Text = Arc<[u8]>;

type Relation = BTreeMap<Text, BTreeSet<Text>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Synonyms {
    /// The groups of each word.
    pub(crate) by_word: Relation,
    by_group: Relation,
}

impl Synonyms {
    pub(crate) fn add(&mut self, word: &[u8], group: &[u8]) {
        let word = intern(&self.by_word, word);
        let group = intern(&self.by_group, group);
        self.by_word.entry(Arc::clone(&word)).or_default().insert(Arc::clone(&group));
        self.by_group.entry(group).or_default().insert(word);
    }

    pub(crate) fn groups(&self, word: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.by_word.get(word).into_iter().flatten().map(AsRef::as_ref)
    }

    pub(crate) fn words(&self, group: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.by_group.get(group).into_iter().flatten().map(AsRef::as_ref)
    }

    /// Returns whether each word of `other` is in the same groups here.
    pub(crate) fn includes(&self, other: &Synonyms) -> bool {
        let mut words = other.by_word.iter();
        words
            .all(|(word, groups)| self.by_word.get(word).is_some_and(|own| own.is_superset(groups)))
    }
}

/// Returns the key of `relation` that equals `text`, or else a new one.
fn intern(relation: &Relation, text: &[u8]) -> Text {
    relation.get_key_value(text).map_or_else(|| text.into(), |(known, _)| Arc::clone(known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_stored_once_for_all_groups_and_copies() {
        let mut synonyms = Synonyms::default();
        synonyms.add(b"car", b"vehicles");
        let mut copy = synonyms.clone();
        copy.add(b"car", b"goods");
        let address = |one: &Synonyms, group: &[u8]| one.words(group).next().unwrap().as_ptr();
        assert_eq!(address(&copy, b"goods"), address(&synonyms, b"vehicles"));
        assert!(copy.includes(&synonyms) && !synonyms.includes(&copy));
    }
}
