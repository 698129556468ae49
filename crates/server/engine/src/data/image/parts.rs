//! Builds a large collection from the parts that a loader decodes, so that its elements never exist twice.

use super::{
    BadValue, Limits, LoadedEntry, Repair, array, collection, hash, list, set, sorted_set, stream,
};
use base::Millis;
use rdb::LoadedValue;
use structures::{KeyHash, SortedBuilder};
use values::chunks::Chunked;
use values::{Array, Hash, List, Set, SortedSet, Value};

/// The elements of the parts so far.
#[derive(Default)]
pub struct PartialValue {
    elements: Option<Elements>,
    has_duplicates: bool,
}

enum Elements {
    Hash(Hash),
    Set(Set),
    SortedSet(SortedBuilder),
    Array(Array),
    List(List),
    Stream(Box<stream::Blocks>),
}

impl PartialValue {
    /// Adds the next part of the value.
    pub fn add(&mut self, part: LoadedValue, limits: &Limits) {
        let elements = self.elements.get_or_insert_with(|| match part {
            LoadedValue::Hash(_) => Elements::Hash(Hash::default()),
            LoadedValue::SortedSet(_) => Elements::SortedSet(SortedBuilder::new(KeyHash::of, 0)),
            LoadedValue::Array { .. } => Elements::Array(Array::default()),
            LoadedValue::List(_) => Elements::List(List::default()),
            LoadedValue::Stream(_) => Elements::Stream(Box::default()),
            _ => Elements::Set(Set::default()),
        });
        let repaired = match (elements, part) {
            (Elements::Hash(all), LoadedValue::Hash(part)) => hash::add(all, part, limits.hash),
            (Elements::Set(all), LoadedValue::Set(part)) => set::add(all, part, limits.set),
            (Elements::Set(all), LoadedValue::ExpiringSet(part)) => {
                set::add_expiring(all, part, limits.set)
            }
            (Elements::SortedSet(all), LoadedValue::SortedSet(part)) => sorted_set::add(all, part),
            (Elements::Array(all), LoadedValue::Array { elements, cursor }) => {
                all.cursor = cursor;
                array::add(all, elements, limits.array)
            }
            (Elements::List(all), LoadedValue::List(nodes)) => {
                list::add(all, nodes, limits.list);
                None
            }
            (Elements::Stream(all), LoadedValue::Stream(part)) => {
                all.add(part.blocks);
                None
            }
            // All parts of a value have its type, and `into_entry` handles a corrupt value.
            _ => None,
        };
        self.has_duplicates |= repaired.is_some();
    }

    /// Returns the list or stream so far, so that its chunks can move to disk before the rest is loaded.
    pub fn chunks(&mut self) -> Option<&mut dyn Chunked> {
        match self.elements.as_mut()? {
            Elements::List(list) => list.chunked_mut(),
            Elements::Stream(blocks) => blocks.stream.chunked_mut(),
            _ => None,
        }
    }

    /// Like [`super::entry`], for the value whose last or only part is `last`.
    ///
    /// # Errors
    /// Returns [`BadValue`] if the value is empty or corrupt.
    pub fn into_entry(
        mut self,
        key: &[u8],
        last: LoadedValue,
        expire_at: Option<Millis>,
        limits: &Limits,
    ) -> Result<LoadedEntry, BadValue> {
        if self.elements.is_none() || matches!(last, LoadedValue::Unreadable(_)) {
            return super::entry(key, last, expire_at, limits);
        }
        if let LoadedValue::Stream(image) = last {
            let Some(Elements::Stream(blocks)) = self.elements else { return Err(BadValue::Empty) };
            return collection(key, stream::build(*blocks, *image), expire_at);
        }
        self.add(last, limits);
        let repaired = self.has_duplicates.then_some(Repair::Duplicates);
        match self.elements.ok_or(BadValue::Empty)? {
            Elements::Hash(all) => collection(key, Ok((all, repaired)), expire_at),
            Elements::Set(all) => collection(key, Ok((all, repaired)), expire_at),
            Elements::SortedSet(all) => {
                let all = SortedSet::of_index(all.finish(), limits.sorted_set);
                collection(key, Ok((all, repaired)), expire_at)
            }
            Elements::Array(all) => collection(key, Ok((all, repaired)), expire_at),
            Elements::List(all) if !all.is_empty() => collection(key, Ok((all, None)), expire_at),
            Elements::List(_) | Elements::Stream(_) => Err(BadValue::Empty),
        }
    }
}
