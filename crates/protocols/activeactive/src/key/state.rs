//! The state of a key, as a full sync sends it: its elements and their records.
//!
//! ```text
//! state = database | key | version vector | (name, record?, value?)*
//! ```

use crate::codec::{Codec, Malformed, put_optional, take_optional};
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
    /// Built on demand, because a copy of the key does not need it.
    by_name: OnceCell<BTreeMap<Name, Stored<'a>>>,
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
        Ok(State { id, seen, elements, by_name: OnceCell::new() })
    }

    /// Iterates over the elements in the order of the sender's key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Name, Stored<'a>)> {
        let mut rest = self.elements;
        std::iter::from_fn(move || take_element(&mut rest).ok())
    }

    pub(super) fn by_name(&self) -> &BTreeMap<Name, Stored<'a>> {
        self.by_name.get_or_init(|| self.iter().collect())
    }
}
