//! The groups of synonyms of an index. A query resolves a group to its words, so a change needs no indexing.

use crate::arguments::Bytes;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(crate) struct Synonyms {
    /// The groups of each word.
    pub(crate) by_word: BTreeMap<Bytes, BTreeSet<Bytes>>,
    by_group: BTreeMap<Bytes, BTreeSet<Bytes>>,
}

impl Synonyms {
    pub(crate) fn add(&mut self, word: &[u8], group: &[u8]) {
        self.by_word.entry(word.to_vec()).or_default().insert(group.to_vec());
        self.by_group.entry(group.to_vec()).or_default().insert(word.to_vec());
    }

    pub(crate) fn groups(&self, word: &[u8]) -> impl Iterator<Item = &Bytes> + use<'_> {
        self.by_word.get(word).into_iter().flatten()
    }

    pub(crate) fn words(&self, group: &[u8]) -> impl Iterator<Item = &Bytes> + use<'_> {
        self.by_group.get(group).into_iter().flatten()
    }
}
