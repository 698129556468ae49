//! The state of a key, as a full sync sends it: its elements and their records.
//!
//! ```text
//! state = database | key | version vector | (name, record?, value?)*
//! ```

use crate::codec::{Codec, Malformed, put_optional, take_bytes, take_optional};
use crate::entry::{Entry, EntryKind, Header};
use crate::name::Name;
use crate::operation::KeyId;
use crate::stamp::Version;
use crate::store::Key;
use std::cell::OnceCell;
use std::collections::BTreeMap;

/// The record and the visible value of an element.
pub(super) type Stored<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// The state of a key.
#[derive(Debug)]
pub(crate) struct State<'a> {
    pub(crate) id: KeyId<'a>,
    /// The version vector of the slot when the key was read.
    pub(crate) seen: Version,
    /// The encoded elements, which are valid.
    elements: &'a [u8],
    /// The offsets of the elements, in the order of their names. Built on demand, because a copy of the key does not need them.
    offsets: OnceCell<Vec<usize>>,
}

/// Returns the records of `key`.
pub(super) fn records_of(key: &dyn Key) -> BTreeMap<Name, Vec<u8>> {
    let mut records = Vec::new();
    key.each_record(&mut |name, record| records.push((name.clone(), record.to_vec())));
    records.into_iter().collect()
}

fn take_element<'a>(input: &mut &'a [u8]) -> Result<(Name, Stored<'a>), Malformed> {
    Ok((Name::take(input)?, (take_optional(input)?, take_optional(input)?)))
}

impl<'a> State<'a> {
    /// Appends the entry with the state of `key`, or of an absent key.
    pub(crate) fn put(id: KeyId<'_>, seen: &Version, key: Option<&dyn Key>, out: &mut Vec<u8>) {
        Header::of(EntryKind::State, id.slot).put(out, |out| {
            id.put(out);
            seen.put(out);
            let Some(key) = key else { return };
            let mut put = |name: &Name, record: Option<&[u8]>, value: Option<&[u8]>| {
                name.put(out);
                put_optional(out, record);
                put_optional(out, value);
            };
            let mut records = records_of(key);
            key.each_element(&mut |name, value| {
                put(name, records.remove(name).as_deref(), Some(value));
            });
            for (name, record) in &records {
                put(name, Some(record), None);
            }
        });
    }

    pub(crate) fn decode(entry: &Entry<'a>) -> Result<State<'a>, Malformed> {
        let mut body = entry.body;
        let id = KeyId::take(entry.header.slot, &mut body)?;
        let seen = Version::take(&mut body)?;
        let elements = body;
        while !body.is_empty() {
            take_element(&mut body)?;
        }
        Ok(State { id, seen, elements, offsets: OnceCell::new() })
    }

    /// Iterates over the elements in the order of the sender's key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Name, Stored<'a>)> {
        let mut rest = self.elements;
        std::iter::from_fn(move || take_element(&mut rest).ok())
    }

    /// Returns the record and the value of the element `name`.
    pub(super) fn get(&self, name: &Name) -> Stored<'a> {
        self.find(name).map(|(_, stored)| stored).unwrap_or_default()
    }

    /// Returns the elements that differ from those of `key`, which has `records`, with their local values. The memory that this
    /// takes depends on their number, and hardly on the size of the key.
    pub(super) fn differences(
        &self,
        key: &dyn Key,
        records: &BTreeMap<Name, Vec<u8>>,
    ) -> BTreeMap<Name, Option<Vec<u8>>> {
        let mut differences = BTreeMap::new();
        let mut is_compared = vec![false; self.offsets().len()];
        let mut compare = |name: &Name, value: Option<&[u8]>| {
            let found = self.find(name);
            if found.is_some_and(|(index, _)| std::mem::replace(&mut is_compared[index], true)) {
                return;
            }
            let stored = (records.get(name).map(Vec::as_slice), value);
            if stored != found.map(|(_, received)| received).unwrap_or_default() {
                differences.entry(name.clone()).or_insert_with(|| value.map(<[u8]>::to_vec));
            }
        };
        key.each_element(&mut |name, value| compare(name, Some(value)));
        // Only the first comparison of a name counts, so these are the records of absent elements.
        for name in records.keys() {
            compare(name, None);
        }
        let unmatched = self.offsets().iter().zip(is_compared).filter(|(_, is_done)| !is_done);
        for (name, _) in unmatched.filter_map(|(offset, _)| self.element_at(*offset)) {
            differences.entry(name).or_default();
        }
        differences
    }

    /// Returns the index of the element `name` in [`State::offsets`], and the element.
    fn find(&self, name: &Name) -> Option<(usize, Stored<'a>)> {
        let offsets = self.offsets();
        let index = offsets.binary_search_by_key(&name.as_bytes(), |at| self.name_at(*at)).ok()?;
        self.element_at(offsets[index]).map(|(_, stored)| (index, stored))
    }

    fn offsets(&self) -> &[usize] {
        self.offsets.get_or_init(|| {
            let mut offsets = Vec::new();
            let mut rest = self.elements;
            loop {
                let offset = self.elements.len() - rest.len();
                if take_element(&mut rest).is_err() {
                    break;
                }
                offsets.push(offset);
            }
            // A stable sort takes linear time for lists and streams, which are almost in order.
            offsets.sort_by_key(|offset| self.name_at(*offset));
            offsets
        })
    }

    fn name_at(&self, offset: usize) -> &'a [u8] {
        take_bytes(&mut &self.elements[offset..]).unwrap_or_default()
    }

    fn element_at(&self, offset: usize) -> Option<(Name, Stored<'a>)> {
        take_element(&mut &self.elements[offset..]).ok()
    }
}
