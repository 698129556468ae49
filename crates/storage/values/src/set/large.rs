//! The encoding of large sets: a [`PagedSet`] with expiry tracking.
//!
//! Members do not expire automatically. Callers pass the current time, and `sweep` removes expired members.
//!
//! For snapshot scans, each page is one fragment.

use crate::expiry_index::ExpiryIndex;
use crate::fragment::{
    CollectionHeader, Fragment, FragmentSink, FragmentSinks, Fragmented, Position,
};
use crate::journal::{Journal, Journaled};
use crate::{Kind, relocate};
use base::Millis;
use base::random::Random;
use std::fmt;
use std::mem;
use structures::{KeyHash, Member, Mover, PageIter, PageWatch, PagedIter, PagedSet};

/// A set of distinct members, each with an optional expiry.
#[derive(Default)]
pub struct LargeSet {
    members: PagedSet,
    expiries: ExpiryIndex,
    sinks: FragmentSinks,
    journal: Journal<Vec<PreviousMember>>,
}

/// The state of a member before a change.
struct PreviousMember {
    member: Box<[u8]>,
    was_present: bool,
    expire_at: Option<Millis>,
}

impl PreviousMember {
    fn of(member: &[u8], found: Option<Member<'_>>) -> PreviousMember {
        let expire_at = found.and_then(|found| found.expire_at);
        PreviousMember { member: member.into(), was_present: found.is_some(), expire_at }
    }
}

/// Saves a page that is about to change.
struct PageSaver<'a>(&'a FragmentSinks);

impl PageWatch for PageSaver<'_> {
    #[inline]
    fn before(&mut self, epoch: u32, members: PageIter<'_>) -> u32 {
        if self.0.is_empty() {
            return epoch;
        }
        self.0.raise(epoch, |sink| save_page(sink, members.clone()))
    }
}

#[cold]
fn save_page(sink: &dyn FragmentSink, members: PageIter<'_>) {
    members.for_each(|member| sink.save(Fragment::Member(member.bytes, member.expire_at)));
}

impl LargeSet {
    /// Returns the number of members, including expired members that have not been removed yet.
    #[inline]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the number of members with an expiry.
    pub fn expiring(&self) -> usize {
        self.members.expiring()
    }

    /// Returns a lower bound on the next expiry, or `None` if no member expires.
    #[inline]
    pub fn soonest(&self) -> Option<Millis> {
        (self.expiring() > 0).then_some(self.expiries.soonest())
    }

    /// Returns the heap usage in bytes. O(1).
    pub fn heap_bytes(&self) -> usize {
        self.members.heap_bytes() + self.expiries.heap_bytes()
    }

    /// Returns whether the set contains `member`, even if it has expired.
    #[inline]
    pub fn contains(&self, member: &[u8]) -> bool {
        self.members.contains(KeyHash::of(member), member)
    }

    /// Returns the expiry of `member`, if it has one.
    pub fn expire_at(&self, member: &[u8]) -> Option<Millis> {
        self.members.get(KeyHash::of(member), member)?.expire_at
    }

    /// Inserts a member if it is absent, and returns whether it was inserted.
    pub fn insert(&mut self, member: &[u8], expire_at: Option<Millis>) -> bool {
        let hash = KeyHash::of(member);
        let is_new =
            self.members.insert(hash, member, expire_at, &KeyHash, &mut PageSaver(&self.sinks));
        if is_new {
            self.note_expiry(hash, expire_at);
            self.journal.record(|| PreviousMember::of(member, None));
        }
        is_new
    }

    /// Sets or removes the expiry of `member`. Returns false if the member does not exist.
    pub fn set_expire_at(&mut self, member: &[u8], at: Option<Millis>) -> bool {
        self.record(member);
        let hash = KeyHash::of(member);
        let found = self.members.set_expire_at(hash, member, at, &mut PageSaver(&self.sinks));
        if found {
            self.note_expiry(hash, at);
        }
        found
    }

    /// Removes a member and returns whether it was present.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        self.record(member);
        let found = self.members.remove(KeyHash::of(member), member, &mut PageSaver(&self.sinks));
        self.expiries.track(&self.members);
        found
    }

    /// Records that the member with `hash` now has the expiry `at`.
    #[inline]
    fn note_expiry(&mut self, hash: u64, at: Option<Millis>) {
        if at.is_some() && self.expiring() == 1 {
            self.expiries.clear();
        }
        self.expiries.track(&self.members);
        self.expiries.note(hash, None, at);
    }

    /// Records a member that is about to change in the journal.
    #[inline]
    fn record(&mut self, member: &[u8]) {
        let found = || self.members.get(KeyHash::of(member), member);
        self.journal.record(|| PreviousMember::of(member, found()));
    }

    /// Iterates over all members in arbitrary order.
    pub fn iter(&self) -> PagedIter<'_> {
        self.members.iter()
    }

    /// Visits some members, as SCAN does.
    pub fn scan<'a>(&'a self, cursor: u64, visit: impl FnMut(Member<'a>)) -> u64 {
        self.members.scan(cursor, visit)
    }

    /// Returns a random member, with approximately uniform distribution.
    pub fn random(&self, random: &mut Random) -> Option<&[u8]> {
        self.members.random(random).map(|member| member.bytes)
    }

    /// Removes the members that have expired by `now` from at most `pages` pages. Returns true if no expired
    /// member is left.
    pub fn sweep(&mut self, now: Millis, pages: usize, mut removed: impl FnMut(&[u8])) -> bool {
        let LargeSet { members, expiries, sinks, journal } = self;
        expiries.sweep(members, now, pages, |members, cursor| {
            let expired = |member: Member<'_>| member.expire_at.is_some_and(|at| at <= now);
            members.drain_where(
                cursor,
                expired,
                |member| {
                    journal.record(|| PreviousMember::of(member.bytes, Some(member)));
                    removed(member.bytes);
                },
                &mut PageSaver(sinks),
            );
        })
    }

    /// Relocates the allocations that `mover` selects; see [`crate::Value::relocate`].
    pub(crate) fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        if reached == 0 {
            self.expiries.relocate(mover);
        }
        relocate::through(reached, elements, |cursor| self.members.relocate_some(cursor, mover))
    }
}

impl Journaled for LargeSet {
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
        for PreviousMember { member, was_present, expire_at } in self.journal.unwind() {
            if !was_present {
                self.remove(&member);
            } else if !self.insert(&member, expire_at) {
                self.set_expire_at(&member, expire_at);
            }
        }
    }
}

impl Fragmented for LargeSet {
    fn sinks(&self) -> &FragmentSinks {
        &self.sinks
    }

    fn sinks_mut(&mut self) -> &mut FragmentSinks {
        &mut self.sinks
    }

    fn outline(&self) -> CollectionHeader {
        CollectionHeader { kind: Kind::Set, len: self.len(), soonest: self.soonest() }
    }

    fn heap_bytes(&self) -> usize {
        LargeSet::heap_bytes(self)
    }

    fn save_some(&mut self, scan_epoch: u32, position: &mut Position) -> bool {
        let LargeSet { members, sinks, .. } = self;
        position.advance(|cursor, step| {
            members.scan_page(cursor, |epoch, page| {
                page.clone().for_each(|member| step.count(member.bytes.len()));
                sinks.raise_to(epoch, scan_epoch, |sink| save_page(sink, page.clone()))
            })
        })
    }
}

impl Drop for LargeSet {
    fn drop(&mut self) {
        if !self.sinks.is_empty() {
            let members = mem::take(&mut self.members);
            let expiries = mem::take(&mut self.expiries);
            self.sinks.transfer(|sinks| {
                let mut rest = LargeSet::default();
                (rest.members, rest.sinks) = (members, sinks);
                rest.expiries = expiries;
                Box::new(rest)
            });
        }
    }
}

impl Clone for LargeSet {
    fn clone(&self) -> LargeSet {
        let mut copy = LargeSet::default();
        copy.members = self.members.clone();
        copy.expiries = self.expiries.clone();
        copy
    }
}

impl PartialEq for LargeSet {
    fn eq(&self, other: &LargeSet) -> bool {
        let has = |member: Member<'_>| {
            other.members.get(KeyHash::of(member.bytes), member.bytes) == Some(member)
        };
        self.len() == other.len() && self.iter().all(has)
    }
}

impl Eq for LargeSet {}

impl fmt::Debug for LargeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.members.fmt(f)
    }
}

impl<'a> IntoIterator for &'a LargeSet {
    type Item = Member<'a>;
    type IntoIter = PagedIter<'a>;

    fn into_iter(self) -> PagedIter<'a> {
        self.iter()
    }
}
