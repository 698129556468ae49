//! The encoding of large hashes: a table of fields, each with a value and an optional expiry.
//!
//! A field is an [`Entry`]: name, value and expiry in one allocation. Fields do not expire automatically. Callers pass
//! the current time, and `sweep` removes expired fields.
//!
//! For snapshot scans, each field is one fragment.

use crate::expiry_index::ExpiryIndex;
use crate::fragment::{CollectionHeader, Fragment, FragmentSinks, Fragmented, Position};
use crate::journal::{Journal, Journaled};
use crate::{Kind, relocate};
use base::Millis;
use base::random::Random;
use std::convert::Infallible;
use std::fmt;
use structures::{Entry, KeyHash, Mover, NewValue, Table, ValueRef};

/// A field, whose value is stored inline.
pub type Field = Entry<Infallible>;

/// Returns the value of a field.
#[inline]
pub fn value_of(field: &Field) -> &[u8] {
    match field.value() {
        ValueRef::Bytes(bytes) => bytes,
        ValueRef::Int(_) => &[],
        ValueRef::Boxed(never) => match *never {},
    }
}

/// Returns whether `field` has expired by `now`.
#[inline]
pub fn has_expired(field: &Field, now: Millis) -> bool {
    field.expire_at().is_some_and(|at| at <= now)
}

/// A table of fields with distinct names.
#[derive(Default)]
pub struct Fields {
    table: Table<Infallible>,
    /// The total size of the entries, in bytes.
    bytes: usize,
    /// The number of fields with an expiry.
    expiring: usize,
    expiries: ExpiryIndex,
    sinks: FragmentSinks,
    journal: Journal<Vec<PreviousField>>,
}

/// The state of a field before a change.
enum PreviousField {
    Present(Field),
    Absent(Box<[u8]>),
}

impl Fields {
    /// Returns the number of fields, including expired fields that have not been removed yet.
    #[inline]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns whether there are no fields.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Returns the number of fields with an expiry.
    pub fn expiring(&self) -> usize {
        self.expiring
    }

    /// Returns a lower bound on the next expiry, or `None` if no field expires.
    #[inline]
    pub fn soonest(&self) -> Option<Millis> {
        (self.expiring > 0).then_some(self.expiries.soonest())
    }

    /// Returns the heap usage in bytes. O(1).
    pub fn heap_bytes(&self) -> usize {
        self.bytes + self.table.memory_bytes() + self.expiries.heap_bytes()
    }

    /// Returns the field `name`, even if it has expired.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<&Field> {
        self.table.find(KeyHash::of(name), name)
    }

    /// Inserts or replaces a field. Returns whether the field is new.
    pub fn insert(&mut self, name: &[u8], value: &[u8], expire_at: Option<Millis>) -> bool {
        let hash = KeyHash::of(name);
        let fresh = Entry::new(name, NewValue::Bytes(value), expire_at);
        if !self.sinks.is_empty() {
            self.save(hash, name);
            fresh.set_epoch(self.sinks.epoch());
        }
        self.bytes += fresh.allocated_bytes();
        let old = self.table.insert(hash, fresh, &KeyHash);
        self.bytes -= old.as_ref().map_or(0, Field::allocated_bytes);
        self.note_expiry(hash, old.as_ref().and_then(Field::expire_at), expire_at);
        let is_new = old.is_none();
        self.journal.record(|| {
            old.map_or_else(|| PreviousField::Absent(name.into()), PreviousField::Present)
        });
        is_new
    }

    /// Sets or removes the expiry of `name`. Returns false if the field does not exist.
    pub fn set_expire_at(&mut self, name: &[u8], at: Option<Millis>) -> bool {
        let hash = KeyHash::of(name);
        let Some(field) = self.table.find_mut(hash, name) else { return false };
        if !self.sinks.is_empty() {
            save(&self.sinks, field);
        }
        self.journal.record(|| PreviousField::Present(field.copied(name)));
        self.bytes -= field.allocated_bytes();
        let before = field.expire_at();
        field.set_expire_at(at);
        self.bytes += field.allocated_bytes();
        self.note_expiry(hash, before, at);
        true
    }

    /// Removes a field and returns whether it was present.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let hash = KeyHash::of(name);
        if !self.sinks.is_empty() {
            self.save(hash, name);
        }
        let Some(field) = self.table.remove(hash, name) else { return false };
        self.bytes -= field.allocated_bytes();
        self.note_expiry(hash, field.expire_at(), None);
        self.journal.record(|| PreviousField::Present(field));
        true
    }

    /// Iterates over all fields in arbitrary order.
    pub fn iter(&self) -> structures::Iter<'_, Infallible> {
        self.table.iter()
    }

    /// Visits some fields, as SCAN does.
    pub fn scan<'a>(&'a self, cursor: u64, visit: impl FnMut(&'a Field)) -> u64 {
        self.table.scan(cursor, visit)
    }

    /// Returns a random field, with approximately uniform distribution.
    pub fn random(&self, random: &mut Random) -> Option<&Field> {
        self.table.random(random)
    }

    /// Removes the fields that have expired by `now` from at most `buckets` buckets. Returns true if no expired
    /// field is left.
    pub fn sweep(&mut self, now: Millis, buckets: usize, mut removed: impl FnMut(&[u8])) -> bool {
        let Fields { table, bytes, expiring, expiries, sinks, journal } = self;
        expiries.sweep(table, now, buckets, |table, cursor| {
            let expired = |field: &mut Field| {
                let expired = has_expired(field, now);
                if expired && !sinks.is_empty() {
                    save(sinks, field);
                }
                expired
            };
            table.drain_where(cursor, expired, |field| {
                *bytes -= field.allocated_bytes();
                *expiring -= 1;
                removed(field.key());
                journal.record(|| PreviousField::Present(field));
            });
        })
    }

    /// Relocates the allocations that `mover` selects; see [`crate::Value::relocate`].
    pub(crate) fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        if reached == 0 {
            self.expiries.relocate(mover);
        }
        relocate::through(reached, elements, |cursor| {
            let mut seen = 0;
            let next = self.table.relocate_some(cursor, mover, |field, mover| {
                seen += 1;
                field.relocate(mover, |_| {});
            });
            (seen, next)
        })
    }

    /// Saves a field that is about to change.
    #[cold]
    fn save(&self, hash: u64, name: &[u8]) {
        if let Some(field) = self.table.find(hash, name) {
            save(&self.sinks, field);
        }
    }

    /// Records a change of the field with `hash`, whose expiry was `before` and is `after`.
    #[inline]
    fn note_expiry(&mut self, hash: u64, mut before: Option<Millis>, after: Option<Millis>) {
        self.expiring -= usize::from(before.is_some());
        if self.expiring == 0 {
            self.expiries.clear();
            before = None;
        }
        self.expiring += usize::from(after.is_some());
        self.expiries.track(&self.table);
        self.expiries.note(hash, before, after);
    }
}

/// Saves a field that is about to change.
#[cold]
fn save(sinks: &FragmentSinks, field: &Field) {
    let fragment = Fragment::Field(field.key(), value_of(field), field.expire_at());
    field.set_epoch(sinks.raise(field.epoch(), |sink| sink.save(fragment)));
}

impl Journaled for Fields {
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
        for previous in self.journal.unwind() {
            match previous {
                PreviousField::Present(field) => {
                    self.insert(field.key(), value_of(&field), field.expire_at())
                }
                PreviousField::Absent(name) => self.remove(&name),
            };
        }
    }
}

impl Fragmented for Fields {
    fn sinks(&self) -> &FragmentSinks {
        &self.sinks
    }

    fn sinks_mut(&mut self) -> &mut FragmentSinks {
        &mut self.sinks
    }

    fn outline(&self) -> CollectionHeader {
        CollectionHeader { kind: Kind::Hash, len: self.len(), soonest: self.soonest() }
    }

    fn heap_bytes(&self) -> usize {
        Fields::heap_bytes(self)
    }

    fn save_some(&mut self, scan_epoch: u32, position: &mut Position) -> bool {
        position.advance(|cursor, step| {
            self.table.scan(cursor, |field| {
                let fragment = Fragment::Field(field.key(), value_of(field), field.expire_at());
                let raised =
                    self.sinks.raise_to(field.epoch(), scan_epoch, |sink| sink.save(fragment));
                field.set_epoch(raised);
                step.count(field.allocated_bytes());
            })
        })
    }
}

impl Drop for Fields {
    fn drop(&mut self) {
        if !self.sinks.is_empty() {
            let table = std::mem::take(&mut self.table);
            let bytes = self.bytes;
            let expiries = std::mem::take(&mut self.expiries);
            self.sinks.transfer(|sinks| {
                let mut rest = Fields::default();
                (rest.table, rest.bytes, rest.sinks) = (table, bytes, sinks);
                rest.expiries = expiries;
                Box::new(rest)
            });
        }
    }
}

impl Clone for Fields {
    fn clone(&self) -> Fields {
        Fields {
            table: self.table.clone(),
            bytes: self.bytes,
            expiring: self.expiring,
            expiries: self.expiries.clone(),
            sinks: FragmentSinks::default(),
            journal: Journal::default(),
        }
    }
}

impl PartialEq for Fields {
    fn eq(&self, other: &Fields) -> bool {
        self.len() == other.len()
            && self.iter().all(|field| {
                other.get(field.key()).is_some_and(|twin| {
                    value_of(twin) == value_of(field) && twin.expire_at() == field.expire_at()
                })
            })
    }
}

impl Eq for Fields {}

impl fmt::Debug for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fields").field("len", &self.len()).finish_non_exhaustive()
    }
}

impl<'a> IntoIterator for &'a Fields {
    type Item = &'a Field;
    type IntoIter = structures::Iter<'a, Infallible>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
