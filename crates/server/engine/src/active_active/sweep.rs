//! Deletes the records that all regions have confirmed.
//!
//! The deletions are not logged: each node derives them from the marks in its own journal.

use super::key::StoredKey;
use super::records::assignment_of;
use crate::keys::{KeyLocation, view};
use crate::node::Node;
use activeactive::key::{Sweep, Verdict};
use activeactive::{Marks, Name, SlotMap};
use keyspace::{DbId, DbOwner, Keyspace, Shard, Slot, StoredEntry};
use smallvec::SmallVec;
use values::{Hash, HashRef};

/// An element whose disputed value a primary must propose to the other regions.
pub type Disputed = (DbId, Vec<u8>, Name);

type Verdicts = Vec<(Name, Verdict)>;

/// What a pass over a shard has found.
#[derive(Default)]
struct Findings {
    /// The databases whose records can all be deleted.
    emptied: Vec<DbId>,
    /// The other keys whose records can all be deleted.
    confirmed: Vec<(DbId, SmallVec<[u8; 40]>)>,
    /// The keys with some records to change.
    changed: Vec<(DbId, Vec<u8>, Verdicts)>,
}

impl Node {
    /// Sweeps the records of `shard`, which has the number `index`. Takes O(records).
    pub fn sweep_records(
        &self,
        (index, shard): (u16, &mut Shard),
        marks: &SlotMap<Marks>,
    ) -> Vec<Disputed> {
        let (mut sweep, mut disputed) = (Sweep::default(), Vec::new());
        // The cleared entries of a running snapshot would have to be saved while the shard is locked.
        let may_clear = self.data().keyspace().scans() == 0;
        let Findings { emptied, confirmed, changed } = examine(shard, marks, may_clear, &mut sweep);
        for db in emptied {
            drop(shard.clear(db));
        }
        for (db, key) in confirmed {
            if let Some(entry) = shard.discard(db, Keyspace::hash(&key), &key) {
                self.memory().lazyfree().entry(entry, true);
            }
        }
        for (db, key, verdicts) in changed {
            let mut stored = StoredKey::new(self, shard, (db.base(), &key), KeyLocation::of(&key));
            for (name, verdict) in verdicts {
                match verdict {
                    Verdict::Retain => {}
                    Verdict::Replace(record) => stored.store_record(&name, Some(&record)),
                    Verdict::Delete => stored.store_record(&name, None),
                    Verdict::Propose => disputed.push((db.base(), key.clone(), name)),
                }
            }
        }
        self.journal().finish_sweep(index, sweep);
        disputed
    }
}

fn examine(shard: &Shard, marks: &SlotMap<Marks>, may_clear: bool, sweep: &mut Sweep) -> Findings {
    let (mut findings, mut verdicts) = (Findings::default(), Vec::new());
    let uniform = marks.values().next().filter(|_| marks.values().nth(1).is_none());
    let has_records = |db: DbId| db == db.base().records() && db.owner() == DbOwner::Clients;
    for (db, entries) in shard.all_dbs().filter(|(db, _)| has_records(*db)) {
        let mut confirmed = Vec::with_capacity(entries.len());
        for entry in entries.iter().filter_map(StoredEntry::resident) {
            let marks = uniform.unwrap_or_else(|| marks.get(Slot::of(entry.key()).0));
            let is_confirmed = match assignment_of(entry) {
                Some(assignment) => sweep.is_confirmed(assignment, marks),
                None => view::<Hash>(entry)
                    .is_ok_and(|all| examine_hash(all, marks, sweep, &mut verdicts)),
            };
            if is_confirmed {
                confirmed.push(entry);
                verdicts.clear();
            } else if !verdicts.is_empty() {
                findings.changed.push((db, entry.key().to_vec(), std::mem::take(&mut verdicts)));
            }
        }
        if may_clear && confirmed.len() == entries.len() {
            findings.emptied.push(db);
        } else {
            findings
                .confirmed
                .extend(confirmed.iter().map(|entry| (db, SmallVec::from_slice(entry.key()))));
        }
    }
    findings
}

/// Collects the `verdicts` of the records that change, and returns whether all can be deleted.
fn examine_hash(
    records: HashRef<'_>,
    marks: &Marks,
    sweep: &mut Sweep,
    verdicts: &mut Verdicts,
) -> bool {
    let mut digits = (itoa::Buffer::new(), itoa::Buffer::new());
    records.each(|field, record, _| {
        let (field, record) = (field.bytes(&mut digits.0), record.bytes(&mut digits.1));
        let verdict = sweep.examine(field.first().copied().unwrap_or(0), record, marks);
        if verdict != Verdict::Retain {
            verdicts.extend(Name::parse(field).map(|name| (name, verdict)));
        }
    });
    verdicts.len() == records.len() && verdicts.iter().all(|(_, one)| *one == Verdict::Delete)
}
