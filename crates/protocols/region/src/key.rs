//! One key: the interface to its storage, the recording of local writes, and the changes to send.

mod receive;

pub use receive::{Merge, Merged, Rejoin};

use crate::codec::Codec;
use crate::codec_of_fields;
use crate::element::{Element, Sum};
use crate::name::{Kind, Name, Tag};
use crate::resolve::NEVER;
use crate::stamp::{Stamp, Version};
use std::collections::{BTreeSet, VecDeque};

/// The value and the records of one key, which is locked. Expired data is visible.
pub trait Key {
    /// Returns the type, or `None` if the key does not exist.
    fn kind(&self) -> Option<Kind>;

    /// Returns the value of an element.
    fn get(&self, name: &Name) -> Option<Vec<u8>>;

    /// Returns all elements.
    fn elements(&self) -> Vec<(Name, Vec<u8>)>;

    /// Sets or removes an element. Setting one creates the key, unless the element has no [`Tag::kind`]: then it is
    /// ignored if the key or member does not exist. Removing the last element deletes the key.
    fn set(&mut self, name: &Name, value: Option<&[u8]>);

    /// Deletes the value, but not the records.
    fn delete(&mut self);

    /// Returns the record of an element.
    fn record(&self, name: &Name) -> Option<Vec<u8>>;

    /// Returns the names of all records.
    fn record_names(&self) -> Vec<Name>;

    /// Sets or removes the record of an element.
    fn set_record(&mut self, name: &Name, record: Option<&[u8]>);
}

/// What a local command has done to an element.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// The element has a new value.
    Assign,
    /// The element was removed. For [`Tag::Deletions`], all elements were.
    Remove,
    /// An expiry was explicitly removed.
    Persist,
    /// The element was incremented.
    Increment {
        /// The previous value.
        before: Option<Vec<u8>>,
        /// The increment.
        amount: Sum,
    },
}

/// The state of some elements of a key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    /// The deletions of the key, and the writes that they have observed.
    pub deletions: Version,
    /// The key has no other elements.
    pub is_complete: bool,
    /// The elements.
    pub elements: VecDeque<(Name, Element)>,
}

codec_of_fields!(Delta { deletions, is_complete, elements });

/// Updates the records of `key` for `writes`, which have already changed its value, in order. Every region has the
/// writes up to the time `stable`.
pub fn record(key: &mut dyn Key, stamp: Stamp, stable: u64, writes: &[(Name, Write)]) {
    for (name, write) in writes {
        if name.tag() == Tag::Deletions {
            record_deletion(key, stamp, stable);
            continue;
        }
        let before =
            if let Write::Increment { before, .. } = write { before.clone() } else { None };
        let mut element = Element::load(key.record(name).as_deref(), before);
        element.prune(stable);
        match write {
            // The record omits the visible value, so any value will do.
            Write::Assign => element.reset(stamp, Some(Vec::new())),
            Write::Remove => element.reset(stamp, None),
            Write::Persist => {
                element.reset(stamp, Some(NEVER.to_vec()));
                element.value = None;
            }
            Write::Increment { amount, .. } => {
                element.increment(stamp, *amount);
                element.value = None;
            }
        }
        key.set_record(name, element.record(&Version::default()).as_deref());
    }
}

/// Records that all elements were removed. Takes O(records): only those of counters remain.
fn record_deletion(key: &mut dyn Key, stamp: Stamp, stable: u64) {
    let mut observed = deletions(key);
    for name in key.record_names().iter().filter(|name| name.tag() != Tag::Deletions) {
        let mut element = Element::load(key.record(name).as_deref(), None);
        element.prune(stable);
        element.reset(stamp, None);
        observed.join(&element.resets);
        key.set_record(name, element.record(&observed).as_deref());
    }
    observed.add(stamp);
    observed.retain(|stamp| stamp.time > stable);
    set_deletions(key, &observed);
}

/// Returns the state of the elements `names`. After a deletion, it returns that of all elements.
pub fn delta(key: &dyn Key, names: &BTreeSet<Name>) -> Delta {
    if names.first().is_some_and(|name| name.tag() == Tag::Deletions) {
        return complete_delta(key);
    }
    let elements = names.iter().map(|name| (name.clone(), load(key, name))).collect();
    Delta { deletions: deletions(key), is_complete: false, elements }
}

/// Returns the state of all elements.
pub fn complete_delta(key: &dyn Key) -> Delta {
    let mut recorded: BTreeSet<Name> = key.record_names().into_iter().collect();
    recorded.remove(&Tag::Deletions.name());
    let mut elements = VecDeque::new();
    for (name, value) in key.elements() {
        let record = recorded.remove(&name).then(|| key.record(&name)).flatten();
        elements.push_back((name, Element::load(record.as_deref(), Some(value))));
    }
    for name in recorded {
        let element = Element::load(key.record(&name).as_deref(), None);
        elements.push_back((name, element));
    }
    Delta { deletions: deletions(key), is_complete: true, elements }
}

/// Returns the time of the latest write in the record `name`, or 0.
pub fn latest(key: &dyn Key, name: &Name) -> u64 {
    match name.tag() {
        Tag::Deletions => deletions(key).latest(),
        _ => Element::load(key.record(name).as_deref(), None).latest(),
    }
}

/// Returns whether [`collect`] would change the record `name`.
pub fn is_collectable(key: &dyn Key, name: &Name, stable: u64) -> bool {
    key.record(name).is_some_and(|record| pruned(name, &record, stable) != Some(record))
}

/// Deletes the record `name` if every region has its writes, except for the increments that still count.
pub fn collect(key: &mut dyn Key, name: &Name, stable: u64) {
    let Some(before) = key.record(name) else { return };
    let after = pruned(name, &before, stable);
    if after != Some(before) {
        key.set_record(name, after.as_deref());
    }
}

fn pruned(name: &Name, record: &[u8], stable: u64) -> Option<Vec<u8>> {
    if name.tag() == Tag::Deletions {
        let is_needed = Version::decode(record).is_ok_and(|version| version.latest() > stable);
        return is_needed.then(|| record.to_vec());
    }
    // The record stands in for the visible value, because it differs from every value that it contains.
    let mut element = Element::load(Some(record), Some(record.to_vec()));
    element.prune(stable);
    element.record(&Version::default())
}

fn load(key: &dyn Key, name: &Name) -> Element {
    Element::load(key.record(name).as_deref(), key.get(name))
}

fn deletions(key: &dyn Key) -> Version {
    let record = key.record(&Tag::Deletions.name());
    record.and_then(|record| Version::decode(&record).ok()).unwrap_or_default()
}

fn set_deletions(key: &mut dyn Key, deletions: &Version) {
    let record = (!deletions.is_empty()).then(|| deletions.encode());
    key.set_record(&Tag::Deletions.name(), record.as_deref());
}
