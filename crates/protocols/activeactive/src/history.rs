//! The history of a key: one record for each command, until a write is concurrent with another.
//!
//! Most writes have observed all earlier ones to their key. Each element then has one assignment, that of the last command
//! that names it, so a list of the commands implies all [records](crate::element). An operation that has observed the last
//! command has observed them all, and is applied without reading any record. Every other operation first expands the history.
//!
//! Removals are not listed, because a removed element has no record.
//!
//! ```text
//! command = time (8) | writer (4) | name*        little-endian
//! ```

use crate::codec::Codec;
use crate::element::{Dot, Element};
use crate::name::{Name, Tag};
use crate::operation::Origin;
use crate::resolve::NEVER;
use crate::stamp::Stamp;
use crate::store::{Key, RecordForm};
use std::collections::BTreeMap;

const STAMP_BYTES: usize = 12;
/// The capacity that most commands need.
const COMMAND_BYTES_RESERVED: usize = 256;
/// The number of names after which a command is continued in another one, so that their number limits the size of a history.
pub(crate) const NAMES_MAX: usize = 16;
/// The age from which on a history is limited to a multiple of its key's size. A younger one is about to be confirmed.
const AGE_US_MAX: u64 = 5_000_000;
/// The number of commands that any history may have.
const COMMANDS_MIN: usize = 8;
/// The number of elements that a pass over a key visits in the time of one search.
const SEARCH_COST: usize = 8;

/// The assignments of one command.
#[derive(Clone, Copy, Debug)]
pub struct Command<'a> {
    /// The timestamp.
    pub stamp: Stamp,
    names: &'a [u8],
}

impl<'a> Command<'a> {
    /// Decodes a command.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Option<Command<'a>> {
        let (time, rest) = bytes.split_first_chunk()?;
        let (writer, names) = rest.split_first_chunk()?;
        let stamp = Stamp { time: u64::from_le_bytes(*time), writer: u32::from_le_bytes(*writer) };
        Some(Command { stamp, names })
    }

    fn put<'n>(stamp: Stamp, names: impl Iterator<Item = &'n Name>, out: &mut Vec<u8>) {
        out.extend_from_slice(&stamp.time.to_le_bytes());
        out.extend_from_slice(&stamp.writer.to_le_bytes());
        names.for_each(|name| name.put(out));
    }

    fn names(self) -> impl Iterator<Item = Name> {
        let mut rest = self.names;
        std::iter::from_fn(move || Name::take(&mut rest).ok())
    }
}

/// Returns whether the command `new` assigns the same elements as `old`, which it can then replace.
#[inline]
pub fn repeats(new: &[u8], old: &[u8]) -> bool {
    new.get(STAMP_BYTES..) == old.get(STAMP_BYTES..)
}

/// The records that a history implies.
#[derive(Debug, Default)]
pub struct Expansion(BTreeMap<Name, Stamp>);

impl Expansion {
    /// Adds the next command.
    pub fn add(&mut self, bytes: &[u8]) {
        if let Some(command) = Command::parse(bytes) {
            self.0.extend(command.names().map(|name| (name, command.stamp)));
        }
    }

    /// Calls `visit` with the record of each element of `key` that has one.
    pub fn each_record(&self, key: &dyn Key, visit: &mut dyn FnMut(&Name, &[u8])) {
        if self.0.len() > NAMES_MAX.max(key.size() / SEARCH_COST) {
            key.each_element(&mut |name, _| {
                if let Some(stamp) = self.0.get(name) {
                    visit(name, &record_of(*stamp, None));
                }
            });
        } else {
            for (name, stamp) in self.0.iter().filter(|(name, _)| key.read(name, &mut |_| {})) {
                visit(name, &record_of(*stamp, None));
            }
        }
        // An assigned expiry that is absent was removed explicitly.
        let expiry = Tag::Expiry.name();
        if let Some(stamp) = self.0.get(&expiry)
            && key.kind().is_some()
            && !key.read(&expiry, &mut |_| {})
        {
            visit(&expiry, &record_of(*stamp, Some(NEVER)));
        }
    }
}

fn record_of(stamp: Stamp, value: Option<&[u8]>) -> Vec<u8> {
    let mut element = Element::default();
    element.add_dot(Dot { stamp, value: value.map(<[u8]>::to_vec), ..Dot::default() });
    element.encode()
}

/// Returns the history that implies the records of `key`. A replica needs it if it has expanded a history, or retained
/// confirmed records, while its primary has not. The records that no history can imply are then confirmed ones.
pub fn condense(key: &dyn Key) -> Vec<Vec<u8>> {
    let mut assignments = Vec::new();
    key.each_record(&mut |name, record| {
        if let [dot] = &Element::load(Some(record)).dots[..] {
            assignments.push((dot.stamp, name.clone()));
        }
    });
    assignments.sort_unstable();
    let command = |(stamp, name): &(Stamp, Name)| {
        let mut command = Vec::new();
        Command::put(*stamp, [name].into_iter(), &mut command);
        command
    };
    assignments.iter().map(command).collect()
}

/// Returns whether an operation from `origin` can extend the history of `key`.
pub(crate) fn accepts(key: &dyn Key, origin: &Origin) -> bool {
    match key.record_form() {
        RecordForm::Empty => true,
        RecordForm::History { first, last, commands } => {
            // During a partition, the records must take memory in proportion to the data and not to the writes.
            let is_young = origin.stamp.time.abs_diff(first.time) <= AGE_US_MAX;
            // Each command of a history has observed the previous one, so covering the last covers them all.
            origin.covers(last) && (is_young || commands <= COMMANDS_MIN + 2 * key.size())
        }
        RecordForm::Elements => false,
    }
}

/// Records that the operation `stamp` has assigned `names`.
pub(crate) fn extend<'n>(key: &mut dyn Key, stamp: Stamp, names: impl Iterator<Item = &'n Name>) {
    if key.kind().is_none() {
        return key.clear_records();
    }
    let mut names = names.peekable();
    if names.peek().is_none() {
        // A replica with another form of the records must still drop those of the removed elements.
        return key.extend_history(&[]);
    }
    let mut command = Vec::with_capacity(COMMAND_BYTES_RESERVED);
    while names.peek().is_some() {
        command.clear();
        Command::put(stamp, names.by_ref().take(NAMES_MAX), &mut command);
        key.extend_history(&command);
    }
}
