//! The encoding of large sorted sets: a [`SortedIndex`] with expiry tracking and support for fragmented snapshots.
//!
//! Members do not expire automatically. Callers pass the current time, and `sweep` removes expired members.
//!
//! Each member is one fragment, and its epoch is in the header of its entry. A snapshot scan visits members in
//! descending order, in which sorted sets load fastest. The scan reaches every member whose score does not change, and
//! a member whose score changes is saved before the change.

use crate::Kind;
use crate::expiry_index::ExpiryIndex;
use crate::fragment::{
    CollectionHeader, Fragment, FragmentSink, FragmentSinks, Fragmented, Position, STEP_BYTES,
    STEP_MEMBERS,
};
use crate::journal::{Journal, Journaled};
use crate::relocate::{self, NODE_ELEMENTS};
use base::Millis;
use std::fmt;
use std::mem;
use std::ops::Range;
use structures::{Entry, KeyHash, Mover, SortedIndex};

/// The flag in a relocation cursor that indicates that the table is finished.
const IN_TREE: u128 = 1 << 127;

/// A sorted set stored as a table and a tree. Each member has an optional expiry.
pub struct LargeSortedSet {
    sorted: SortedIndex,
    expiries: ExpiryIndex,
    sinks: FragmentSinks,
    journal: Journal<Vec<PreviousMember>>,
}

/// The state of a member before a change.
struct PreviousMember {
    member: Box<[u8]>,
    /// The score, or `None` if the member was absent.
    score: Option<f64>,
    expire_at: Option<Millis>,
}

impl PreviousMember {
    fn of(member: &[u8], found: Option<&Entry<()>>) -> PreviousMember {
        let score = found.map(SortedIndex::score_of);
        let expire_at = found.and_then(Entry::expire_at);
        PreviousMember { member: member.into(), score, expire_at }
    }
}

impl Default for LargeSortedSet {
    fn default() -> LargeSortedSet {
        LargeSortedSet::from(SortedIndex::new(KeyHash::of))
    }
}

impl From<SortedIndex> for LargeSortedSet {
    /// Wraps members that are hashed with [`KeyHash`].
    fn from(sorted: SortedIndex) -> LargeSortedSet {
        let mut expiries = ExpiryIndex::default();
        expiries.track(&sorted);
        if sorted.expiring() > 0 {
            for entry in sorted.table() {
                expiries.note(KeyHash::of(entry.key()), None, entry.expire_at());
            }
        }
        LargeSortedSet {
            sorted,
            expiries,
            sinks: FragmentSinks::default(),
            journal: Journal::default(),
        }
    }
}

impl LargeSortedSet {
    /// Returns the members, including expired members that have not been removed yet.
    #[inline]
    pub fn sorted(&self) -> &SortedIndex {
        &self.sorted
    }

    /// Returns a lower bound on the next expiry, or `None` if no member expires.
    #[inline]
    pub fn soonest(&self) -> Option<Millis> {
        (self.sorted.expiring() > 0).then_some(self.expiries.soonest())
    }

    /// See [`SortedIndex::insert`].
    #[inline]
    pub(super) fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        self.record(member);
        if !self.sinks.is_empty() {
            self.save(member);
        }
        let before = self.sorted.insert(member, score);
        self.expiries.track(&self.sorted);
        if !self.sinks.is_empty()
            && before.is_none()
            && let Some(entry) = self.sorted.entry(member)
        {
            entry.set_epoch(self.sinks.epoch());
        }
        before
    }

    /// See [`SortedIndex::remove`].
    #[inline]
    pub(super) fn remove(&mut self, member: &[u8]) -> Option<f64> {
        self.record(member);
        if !self.sinks.is_empty() {
            self.save(member);
        }
        let score = self.sorted.remove(member);
        self.expiries.track(&self.sorted);
        score
    }

    /// See [`SortedIndex::remove_ranks`].
    pub(super) fn remove_ranks(&mut self, ranks: Range<usize>) {
        if !self.sinks.is_empty() {
            self.sorted.entries(ranks.clone()).for_each(|entry| save(&self.sinks, entry));
        }
        if let Some(records) = self.journal.records() {
            let entries = self.sorted.entries(ranks.clone());
            records.extend(entries.map(|entry| PreviousMember::of(entry.key(), Some(entry))));
        }
        self.sorted.remove_ranks(ranks);
        self.expiries.track(&self.sorted);
    }

    /// Relocates the allocations that `mover` selects; see [`crate::Value::relocate`]. Processes the table first and
    /// then the tree, for which `reached` is a rank combined with [`IN_TREE`].
    pub(super) fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        if reached == 0 {
            self.expiries.relocate(mover);
        }
        if reached & IN_TREE == 0 {
            let next = relocate::through(reached, elements, |cursor| {
                self.sorted.relocate_members(cursor, mover)
            });
            if next != 0 {
                return next;
            }
        }
        let next = relocate::through(reached & !IN_TREE, elements, |rank| {
            let rank = usize::try_from(rank).unwrap_or(usize::MAX);
            (NODE_ELEMENTS, self.sorted.relocate_nodes(rank, mover) as u64)
        });
        if next == 0 { 0 } else { next | IN_TREE }
    }

    /// See [`SortedIndex::set_expire_at`].
    pub(super) fn set_expire_at(&mut self, member: &[u8], at: Option<Millis>) -> bool {
        self.record(member);
        if !self.sinks.is_empty() {
            self.save(member);
        }
        if self.sorted.expiring() == 0 {
            self.expiries.clear();
        }
        let found = self.sorted.set_expire_at(member, at);
        if found {
            self.expiries.note(KeyHash::of(member), None, at);
        }
        found
    }

    /// Removes the members that have expired by `now` from at most `buckets` buckets. Returns true if no expired
    /// member is left.
    pub(super) fn sweep(
        &mut self,
        now: Millis,
        buckets: usize,
        mut removed: impl FnMut(&[u8]),
    ) -> bool {
        let LargeSortedSet { sorted, expiries, sinks, journal } = self;
        expiries.sweep(sorted, now, buckets, |sorted, cursor| {
            let expired = |entry: &Entry<()>| {
                let expired = entry.expire_at().is_some_and(|at| at <= now);
                if expired && !sinks.is_empty() {
                    save(sinks, entry);
                }
                if expired {
                    journal.record(|| PreviousMember::of(entry.key(), Some(entry)));
                }
                expired
            };
            sorted.drain_where(cursor, expired, &mut removed);
        })
    }

    /// Records a member that is about to change in the journal.
    #[inline]
    fn record(&mut self, member: &[u8]) {
        self.journal.record(|| PreviousMember::of(member, self.sorted.entry(member)));
    }

    /// Saves a member that is about to change.
    #[cold]
    fn save(&self, member: &[u8]) {
        if let Some(entry) = self.sorted.entry(member) {
            save(&self.sinks, entry);
        }
    }
}

/// Saves a member that is about to change.
fn save(sinks: &FragmentSinks, entry: &Entry<()>) {
    entry.set_epoch(sinks.raise(entry.epoch(), |sink| sink.save(fragment(entry))));
}

fn fragment(entry: &Entry<()>) -> Fragment<'_> {
    Fragment::Scored(entry.key(), SortedIndex::score_of(entry), entry.expire_at())
}

impl Journaled for LargeSortedSet {
    fn is_recording(&self) -> bool {
        self.journal.is_recording()
    }

    fn start_journal(&mut self) {
        self.journal.start(Vec::new);
    }

    fn commit(&mut self) {
        self.journal.finish();
    }

    fn roll_back(&mut self) {
        for PreviousMember { member, score, expire_at } in self.journal.unwind() {
            if let Some(score) = score {
                self.insert(&member, score);
                self.set_expire_at(&member, expire_at);
            } else {
                self.remove(&member);
            }
        }
    }
}

impl Fragmented for LargeSortedSet {
    fn sinks(&self) -> &FragmentSinks {
        &self.sinks
    }

    fn sinks_mut(&mut self) -> &mut FragmentSinks {
        &mut self.sinks
    }

    fn outline(&self) -> CollectionHeader {
        CollectionHeader { kind: Kind::SortedSet, len: self.sorted.len(), soonest: self.soonest() }
    }

    fn heap_bytes(&self) -> usize {
        self.sorted.memory_bytes() + self.expiries.heap_bytes()
    }

    fn save_some(&mut self, scan_epoch: u32, position: &mut Position) -> bool {
        let end = match &*position {
            Position::Above(score, member) => {
                self.sorted.partition_at(*score, |other| other < member)
            }
            _ => self.sorted.len(),
        };
        let mut bytes = 0;
        let mut last = None;
        let mut visited = 0;
        let ranks = end.saturating_sub(STEP_MEMBERS)..end;
        self.sorted.prefetch(ranks.clone());
        for entry in self.sorted.entries(ranks).rev() {
            let save = |sink: &dyn FragmentSink| sink.save(fragment(entry));
            let raised = self.sinks.raise_to(entry.epoch(), scan_epoch, save);
            entry.set_epoch(raised);
            (visited, last, bytes) = (visited + 1, Some(entry), bytes + entry.key().len());
            if bytes > STEP_BYTES {
                break;
            }
        }
        let Some(last) = last.filter(|_| visited < end) else { return false };
        *position = Position::Above(SortedIndex::score_of(last), last.key().into());
        true
    }
}

impl Clone for LargeSortedSet {
    fn clone(&self) -> LargeSortedSet {
        LargeSortedSet::from(self.sorted.clone())
    }
}

impl Drop for LargeSortedSet {
    fn drop(&mut self) {
        if !self.sinks.is_empty() {
            let sorted = mem::replace(&mut self.sorted, SortedIndex::new(KeyHash::of));
            let expiries = mem::take(&mut self.expiries);
            self.sinks.transfer(|sinks| {
                let mut rest = LargeSortedSet::default();
                (rest.sorted, rest.sinks) = (sorted, sinks);
                rest.expiries = expiries;
                Box::new(rest)
            });
        }
    }
}

impl fmt::Debug for LargeSortedSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sorted.fmt(f)
    }
}
