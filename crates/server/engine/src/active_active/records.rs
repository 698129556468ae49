//! The records of a key: a hash with one field per element, a string if they are those of one [`Assignment`], or a list with
//! the commands of a [history].

use super::key::{ALWAYS, StoredKey};
use crate::keys::{KeyLocation, view};
use crate::node::Node;
use activeactive::history::{self, Command, Expansion};
use activeactive::{Assignment, Name, RecordForm};
use keyspace::{DbId, Entry, LockSet};
use smallvec::SmallVec;
use structures::{NewValue, PrefetchStage, ValueRef};
use values::list::End;
use values::{Collection, Hash, HashLimits, List, ListLimits, ListRef};

/// Records stay packed while they are few, because a lookup then scans them.
const LIMITS: HashLimits = HashLimits { entries: 16, value: 255 };
/// A history has uncompressed nodes of 4 KB.
pub(super) const HISTORY_LIMITS: ListLimits =
    ListLimits { size: -1, compress_depth: 0, long_bytes_min: 0 };

/// Returns the assignment that an entry of records holds, unless it is a hash.
pub(super) fn assignment_of(entry: &Entry) -> Option<Assignment> {
    match entry.value() {
        ValueRef::Bytes(bytes) if entry.tag() == crate::keys::TAG_STRING => {
            Assignment::from_bytes(bytes)
        }
        _ => None,
    }
}

impl Node {
    /// Prefetches what writes to `keys`, to their records and to the journal need. Each pass loads what the next one
    /// reads, and has no lock operation, so that its cache misses overlap.
    pub(crate) fn prefetch_recorded(&self, locks: &LockSet<'_>, keys: &[(DbId, KeyLocation)]) {
        let locate =
            |(db, at): &(DbId, KeyLocation)| Some((locks.locked(at.shard())?, *db, at.hash));
        let located: SmallVec<[_; 16]> = keys.iter().filter_map(locate).collect();
        for (shard, ..) in &located {
            shard.prefetch_databases();
        }
        for fetched in [PrefetchStage::Nothing, PrefetchStage::Bucket] {
            for &(shard, db, hash) in &located {
                for db in [db, db.records()] {
                    if let Some((lines, _)) = shard.next_lines(db, hash, fetched) {
                        lines.prefetch();
                    }
                }
            }
        }
        self.journal().prefetch(keys.iter().map(|(_, location)| location.slot.0));
    }
}

/// Returns the result of `read` for the last command of a history.
fn read_last<T>(commands: ListRef<'_>, read: impl Fn(&[u8]) -> T) -> Option<T> {
    let mut result = None;
    commands.walk_back(commands.len().checked_sub(1)?, |command| {
        result = Some(read(command.bytes(&mut itoa::Buffer::new())));
        false
    });
    result
}

impl StoredKey<'_> {
    pub(super) fn find_record(&self, name: &Name) -> Option<Vec<u8>> {
        let entry = self.find(self.records_db)?;
        if let Ok(records) = view::<Hash>(entry) {
            return Some(records.get(name.as_bytes(), ALWAYS)?.to_vec());
        }
        let mut found = None;
        self.visit_records(&mut |other, record| {
            if other == name {
                found = Some(record.to_vec());
            }
        });
        found
    }

    pub(super) fn visit_records(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        let Some(entry) = self.find(self.records_db) else { return };
        let mut digits = (itoa::Buffer::new(), itoa::Buffer::new());
        if let Ok(records) = view::<Hash>(entry) {
            records.each(|field, record, _| {
                if let Some(name) = Name::parse(field.bytes(&mut digits.0)) {
                    visit(&name, record.bytes(&mut digits.1));
                }
            });
        } else if let Ok(commands) = view::<List>(entry) {
            let mut expansion = Expansion::default();
            commands.walk(0, |command| {
                expansion.add(command.bytes(&mut digits.0));
                true
            });
            expansion.each_record(self, visit);
        } else if let Some(assignment) = assignment_of(entry) {
            for name in Assignment::TAGS.map(activeactive::Tag::name) {
                if let Some(record) = assignment.record(&name) {
                    visit(&name, &record);
                }
            }
        }
    }

    pub(super) fn form_of_records(&self) -> RecordForm {
        let Some(entry) = self.find(self.records_db) else { return RecordForm::Empty };
        let history = view::<List>(entry).ok().and_then(|commands| {
            let last = read_last(commands, |last| Some(Command::parse(last)?.stamp))??;
            let mut first = last;
            if commands.len() > 1 {
                commands.walk(0, |command| {
                    first = Command::parse(command.bytes(&mut itoa::Buffer::new()))
                        .map_or(last, |one| one.stamp);
                    false
                });
            }
            Some(RecordForm::History { first, last, commands: commands.len() })
        });
        history.unwrap_or(RecordForm::Elements)
    }

    /// Returns whether the records are more than a history or an assignment.
    pub fn has_element_records(&self) -> bool {
        self.find(self.records_db).is_some_and(|entry| view::<Hash>(entry).is_ok())
    }

    pub(super) fn has_history(&self) -> bool {
        self.find(self.records_db).is_some_and(|entry| view::<List>(entry).is_ok())
    }

    pub(super) fn append_command(&mut self, command: &[u8]) {
        let mut earlier = Vec::new();
        if self.find(self.records_db).is_some_and(|entry| view::<List>(entry).is_err()) {
            earlier = history::condense(self);
            self.discard(self.records_db);
        } else if command.is_empty() {
            return;
        }
        self.edit_in::<List>(self.records_db, |commands| {
            for one in &earlier {
                commands.push(End::Right, one, HISTORY_LIMITS);
            }
            if read_last(commands.as_ref(), |last| history::repeats(command, last)) == Some(true) {
                commands.set(commands.as_ref().len() - 1, command, HISTORY_LIMITS);
            } else if !command.is_empty() {
                commands.push(End::Right, command, HISTORY_LIMITS);
            }
        });
    }

    /// Stores a record for each element, unless they have that form.
    pub(super) fn expand_records(&mut self) {
        if self.find(self.records_db).is_none_or(|entry| view::<Hash>(entry).is_ok()) {
            return;
        }
        let mut expanded = Hash::default();
        self.visit_records(&mut |name, record| {
            expanded.set(name.as_bytes(), record, None, LIMITS);
        });
        self.discard(self.records_db);
        self.edit_in::<Hash>(self.records_db, |records| *records = expanded);
    }

    pub(super) fn store_assignment(&mut self, assignment: Assignment) {
        let entry = Entry::new(self.key, NewValue::Bytes(&assignment.to_bytes()), None);
        self.insert(self.records_db, entry);
    }

    pub(super) fn store_record(&mut self, name: &Name, record: Option<&[u8]>) {
        self.expand_records();
        self.edit_in::<Hash>(self.records_db, |records| match record {
            Some(record) => _ = records.set(name.as_bytes(), record, None, LIMITS),
            None => _ = records.remove(name.as_bytes()),
        });
    }
}
