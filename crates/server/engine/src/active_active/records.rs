//! The records of a key: a hash with one field per element, or a string if they are those of one [`Assignment`].

use super::key::{ALWAYS, StoredKey};
use crate::keys::{KeyLocation, view};
use crate::node::Node;
use activeactive::{Assignment, Name};
use keyspace::{DbId, Entry, LockSet};
use smallvec::SmallVec;
use structures::{NewValue, PrefetchStage, ValueRef};
use values::{Hash, HashLimits};

/// Records stay packed while they are few, because a lookup then scans them.
const LIMITS: HashLimits = HashLimits { entries: 16, value: 255 };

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

impl StoredKey<'_> {
    pub(super) fn find_record(&self, name: &Name) -> Option<Vec<u8>> {
        let entry = self.find(self.records_db)?;
        match assignment_of(entry) {
            Some(assignment) => assignment.record(name),
            None => Some(view::<Hash>(entry).ok()?.get(name.as_bytes(), ALWAYS)?.to_vec()),
        }
    }

    pub(super) fn list_records(&self) -> Vec<Name> {
        let Some(entry) = self.find(self.records_db) else { return Vec::new() };
        let Ok(records) = view::<Hash>(entry) else {
            return Assignment::TAGS.map(activeactive::Tag::name).into();
        };
        records.iter(ALWAYS).filter_map(|(field, _)| Name::parse(&field.to_vec())).collect()
    }

    pub(super) fn store_assignment(&mut self, assignment: Assignment) {
        let entry = Entry::new(self.key, NewValue::Bytes(&assignment.to_bytes()), None);
        self.insert(self.records_db, entry);
    }

    pub(super) fn store_record(&mut self, name: &Name, record: Option<&[u8]>) {
        let assignment = self.find(self.records_db).and_then(assignment_of);
        if assignment.is_some() {
            self.discard(self.records_db);
        }
        self.edit_in::<Hash>(self.records_db, |records| {
            for other in
                Assignment::TAGS.map(activeactive::Tag::name).iter().filter(|other| *other != name)
            {
                if let Some(record) = assignment.and_then(|one| one.record(other)) {
                    records.set(other.as_bytes(), &record, None, LIMITS);
                }
            }
            match record {
                Some(record) => _ = records.set(name.as_bytes(), record, None, LIMITS),
                None => _ = records.remove(name.as_bytes()),
            }
        });
    }
}
