//! Deletes the records that all regions have confirmed.
//!
//! The deletions are not logged: each node derives them from the marks in its own journal.

use super::key::StoredKey;
use super::records::{HISTORY_LIMITS, assignment_of};
use crate::keys::{KeyLocation, view};
use crate::node::Node;
use activeactive::history::Command;
use activeactive::key::{Sweep, Times, Verdict};
use activeactive::{Key, Marks, Name, SlotMap, Tag, Write};
use keyspace::{DbId, DbOwner, Keyspace, Shard, Slot, StoredEntry};
use smallvec::SmallVec;
use values::list::End;
use values::{Hash, HashRef, List, ListRef};

/// A key, and the writes with which a primary proposes its disputed values to the other regions.
pub type Disputed = (DbId, Vec<u8>, Vec<(Name, Write)>);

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
    /// The keys whose histories start with confirmed commands, and the number of those.
    shortened: Vec<(DbId, Vec<u8>, usize)>,
}

impl Node {
    /// Sweeps the records of `shard`, which has the number `index`. Takes O(records).
    pub fn sweep_records(
        &self,
        index: u16,
        shard: &mut Shard,
        marks: &SlotMap<Marks>,
        horizon_us: u64,
    ) -> Vec<Disputed> {
        let mut sweep = Sweep::default();
        let mut disputed = Vec::new();
        // The cleared entries of a running snapshot would have to be saved while the shard is locked.
        let may_clear = self.data().keyspace().scans() == 0;
        let times = Times { now_us: base::clock::unix_us(), horizon_us };
        let Findings { emptied, confirmed, changed, shortened } =
            examine(shard, marks, times, may_clear, &mut sweep);
        for db in emptied {
            drop(shard.clear(db));
        }
        for (db, key) in confirmed {
            if let Some(entry) = shard.discard(db, Keyspace::hash(&key), &key) {
                self.memory().lazyfree().entry(entry, true);
            }
        }
        for (db, key, count) in shortened {
            let mut stored = StoredKey::new(self, shard, db.base(), &key, KeyLocation::of(&key));
            stored.edit_in::<List>(db, |commands| {
                commands.remove_at(End::Left, count, HISTORY_LIMITS);
            });
        }
        for (db, key, verdicts) in changed {
            let mut stored = StoredKey::new(self, shard, db.base(), &key, KeyLocation::of(&key));
            let mut proposals = Vec::new();
            for (name, verdict) in verdicts {
                match verdict {
                    Verdict::ProposeIfDocument if !stored.is_document() => {}
                    Verdict::Retain => {}
                    Verdict::Replace(record) => stored.store_record(&name, Some(&record)),
                    Verdict::Delete => stored.store_record(&name, None),
                    Verdict::Propose | Verdict::ProposeIfDocument => {
                        proposals.push((name, Write::ProposeDigest));
                    }
                }
            }
            if !proposals.is_empty() {
                proposals.sort_by(|left, right| left.0.cmp(&right.0));
                disputed.push((db.base(), key, proposals));
            }
        }
        self.journal().finish_sweep(index, sweep);
        disputed
    }
}

fn examine(
    shard: &Shard,
    marks: &SlotMap<Marks>,
    times: Times,
    may_clear: bool,
    sweep: &mut Sweep,
) -> Findings {
    let mut findings = Findings::default();
    let mut verdicts = Vec::new();
    let uniform = marks.values().next().filter(|_| marks.values().nth(1).is_none());
    let has_records = |db: DbId| db == db.base().records() && db.owner() == DbOwner::Clients;
    for (db, entries) in shard.all_dbs().filter(|(db, _)| has_records(*db)) {
        let mut confirmed = Vec::with_capacity(entries.len());
        for entry in entries.iter().filter_map(StoredEntry::resident) {
            let marks = uniform.unwrap_or_else(|| marks.get(Slot::of(entry.key()).0));
            let is_confirmed = if let Some(assignment) = assignment_of(entry) {
                sweep.is_confirmed(assignment.stamp, marks)
            } else if let Ok(commands) = view::<List>(entry) {
                let count = count_confirmed(commands, marks, sweep);
                if (1..commands.len()).contains(&count) {
                    findings.shortened.push((db, entry.key().to_vec(), count));
                }
                count == commands.len()
            } else {
                view::<Hash>(entry)
                    .is_ok_and(|all| examine_hash(all, marks, times, sweep, &mut verdicts))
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

/// Returns the number of confirmed commands at the start of a history.
fn count_confirmed(commands: ListRef<'_>, marks: &Marks, sweep: &mut Sweep) -> usize {
    let mut digits = itoa::Buffer::new();
    let mut count = 0;
    let mut is_start = true;
    commands.walk(0, |command| {
        let command = Command::parse(command.bytes(&mut digits));
        is_start &= command.is_none_or(|command| sweep.is_confirmed(command.stamp, marks));
        count += usize::from(is_start);
        true
    });
    count
}

/// Collects the `verdicts` of the records that change, and returns whether all can be deleted.
fn examine_hash(
    records: HashRef<'_>,
    marks: &Marks,
    times: Times,
    sweep: &mut Sweep,
    verdicts: &mut Verdicts,
) -> bool {
    let mut digits = (itoa::Buffer::new(), itoa::Buffer::new());
    records.each(|field, record, _| {
        let field = field.bytes(&mut digits.0);
        let record = record.bytes(&mut digits.1);
        let tag = Name::split(field).map_or(Tag::Deletions, |(tag, _)| tag);
        let verdict = sweep.examine(tag, record, marks, times);
        if verdict != Verdict::Retain {
            verdicts.extend(Name::parse(field).map(|name| (name, verdict)));
        }
    });
    verdicts.len() == records.len() && verdicts.iter().all(|(_, one)| *one == Verdict::Delete)
}
