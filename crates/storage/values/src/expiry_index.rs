//! Finds the buckets of a hash table that hold expired keys, fields or members.
//!
//! The index stores a lower bound on the next expiry of each bucket, and a tree of minima above these bounds. It has no
//! record per element, so it takes about 10 bytes per bucket, and removing an element or postponing its expiry needs no
//! update. The bound is then too low, which costs one needless visit to that bucket.
//!
//! ```text
//!  node 0                 the root, stored inline
//!  nodes 8k+1 ..= 8k+8    group k: the children of node k, in one cache line
//!  node g + b             the leaf of bucket b, if there are g groups
//! ```
//! A table with one bucket needs no group, and neither does a table that never had an expiry.
//!
//! Invariants:
//! 1. No element expires before the leaf of its hash's bucket, in a table of `buckets` buckets.
//! 2. An inner node is the minimum of its children. Leaves without a bucket are `NEVER`.
//! 3. Every bucket has a leaf, unless the root is `NEVER`.

use crate::hash::EXPIRING_FORM;
use crate::{Collection as _, Hash, Kind, Object, Value as _};
use base::Millis;
use std::convert::Infallible;
use structures::linear::{bucket_of, mask_for, parent_of};
use structures::{
    Entry, Mover, NewValue, PagedSet, SortedIndex, Table, ValueMut, ValueRef, size_class,
};

/// The bound if no element expires.
pub const NEVER: Millis = Millis(u64::MAX);

/// The tag of an entry that holds a packed hash with expiries inline.
const EXPIRING_HASH_TAG: u8 = Kind::Hash.tag(EXPIRING_FORM);

/// The number of children of a node.
const FANOUT: usize = 8;

type Group = [Millis; FANOUT];

/// A table that uses linear hashing, and whose elements can expire.
pub trait ExpiringTable {
    /// Returns the number of buckets.
    fn buckets(&self) -> usize;

    /// Visits the expiries of the elements in `bucket`.
    fn expiries(&self, bucket: u64, visit: impl FnMut(Option<Millis>));
}

/// The lower bounds on the next expiry in the buckets of one table.
#[derive(Clone, Debug)]
pub struct ExpiryIndex {
    root: Millis,
    groups: Box<[Group]>,
    buckets: usize,
}

impl Default for ExpiryIndex {
    fn default() -> ExpiryIndex {
        ExpiryIndex { root: NEVER, groups: Box::default(), buckets: 1 }
    }
}

impl ExpiryIndex {
    /// Returns a lower bound on the next expiry in the table.
    #[inline]
    pub fn soonest(&self) -> Millis {
        self.root
    }

    /// Returns the heap usage in bytes.
    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.groups)
    }

    /// Relocates the tree as `mover` decides.
    pub fn relocate(&mut self, mover: &mut Mover) {
        let mut groups = std::mem::take(&mut self.groups).into_vec();
        mover.vec(&mut groups);
        self.groups = groups.into();
    }

    /// Repeats the splits and merges of `table`. Call this after insertions and removals. A late call is correct too,
    /// but has more to do.
    #[inline]
    pub fn track(&mut self, table: &impl ExpiringTable) {
        if self.buckets != table.buckets() {
            self.resize(table);
        }
    }

    /// Records that the expiry of the element with `hash` changed from `before` to `after`. Usually reads one leaf, and
    /// none if the expiry was postponed or removed.
    #[inline]
    pub fn note(&mut self, hash: u64, before: Option<Millis>, after: Option<Millis>) {
        if let Some(at) = after
            && before.is_none_or(|before| at < before)
        {
            self.lower(bucket_of(hash, self.buckets, mask_for(self.buckets)), at);
        }
    }

    /// Discards the bounds of a table in which no element expires any more. Amortized O(log n) per recorded expiry.
    #[inline]
    pub fn clear(&mut self) {
        while self.root != NEVER {
            self.set(self.earliest(), NEVER);
        }
    }

    /// Passes at most `buckets` buckets that may hold elements expired by `now` to `drain`, earliest first, as scan
    /// cursors. A bucket in which `drain` leaves an expired element is passed again. Returns true if none is left.
    pub fn sweep<T: ExpiringTable>(
        &mut self,
        table: &mut T,
        now: Millis,
        buckets: usize,
        mut drain: impl FnMut(&mut T, u64),
    ) -> bool {
        self.track(table);
        for _ in 0..buckets {
            if !self.is_due(now) {
                break;
            }
            let bucket = self.earliest();
            drain(table, bucket as u64);
            self.track(table);
            // The removals may have merged the bucket into another one.
            let mut holder = bucket;
            while holder >= self.buckets {
                holder = parent_of(holder);
            }
            self.refresh(table, holder);
        }
        !self.is_due(now)
    }

    /// Returns whether an element may have expired by `now`.
    #[inline]
    pub fn is_due(&self, now: Millis) -> bool {
        self.root <= now && self.root != NEVER
    }

    /// Returns the number of leaves.
    fn capacity(&self) -> usize {
        self.groups.len() * (FANOUT - 1) + 1
    }

    #[inline]
    fn node(&mut self, node: usize) -> &mut Millis {
        match node.checked_sub(1) {
            Some(index) => &mut self.groups.as_flattened_mut()[index],
            None => &mut self.root,
        }
    }

    fn leaf(&mut self, bucket: usize) -> &mut Millis {
        self.node(self.groups.len() + bucket)
    }

    /// Returns the bucket with the lowest bound. The root must not be `NEVER`.
    fn earliest(&self) -> usize {
        let mut node = 0;
        while let Some(group) = self.groups.get(node) {
            node = node * FANOUT + 1 + group.iter().take_while(|at| **at != self.root).count();
        }
        node - self.groups.len()
    }

    /// Lowers the bound of `bucket` to `at`, if it is higher.
    fn lower(&mut self, bucket: usize, at: Millis) {
        if self.capacity() < self.buckets {
            self.reallocate(self.buckets);
        }
        let mut node = self.groups.len() + bucket;
        while at < *self.node(node) {
            *self.node(node) = at;
            node = node.saturating_sub(1) / FANOUT;
        }
    }

    /// Replaces the bound of `bucket`, which must have a leaf.
    fn set(&mut self, bucket: usize, mut at: Millis) {
        let mut node = self.groups.len() + bucket;
        while std::mem::replace(self.node(node), at) != at && node > 0 {
            node = (node - 1) / FANOUT;
            at = minimum(&self.groups[node]);
        }
    }

    /// Makes the bound of `bucket` exact.
    fn refresh(&mut self, table: &impl ExpiringTable, bucket: usize) {
        let mut soonest = NEVER;
        table.expiries(bucket as u64, |at| soonest = soonest.min(at.unwrap_or(NEVER)));
        self.set(bucket, soonest);
    }

    #[inline(never)]
    fn resize(&mut self, table: &impl ExpiringTable) {
        let before = self.buckets;
        let after = table.buckets().max(1);
        if self.root != NEVER {
            if self.capacity() < after {
                self.reallocate(after);
            }
            // A split has just read the elements. If both halves inherited the bound instead, one early expiry would
            // spread to all buckets of a growing table.
            for fresh in before..after {
                if after - before > 1 || *self.leaf(parent_of(fresh)) != NEVER {
                    self.refresh(table, fresh);
                    self.refresh(table, parent_of(fresh));
                }
            }
            for merged in (after..before).rev() {
                let at = *self.leaf(merged);
                self.lower(parent_of(merged), at);
                self.set(merged, NEVER);
            }
        }
        self.buckets = after;
        if self.capacity() > 2 * after + FANOUT {
            self.reallocate(after);
        } else if self.capacity() < after {
            // No element expires (invariant 3).
            self.groups = Box::default();
        }
    }

    /// Rebuilds the tree with at least `leaves` leaves. Size classes grow geometrically, which amortizes the cost.
    #[cold]
    fn reallocate(&mut self, leaves: usize) {
        let bytes = size_class(leaves.div_ceil(FANOUT - 1) * size_of::<Group>());
        let groups = vec![[NEVER; FANOUT]; bytes / size_of::<Group>()].into();
        let mut fresh = ExpiryIndex { root: NEVER, groups, buckets: self.buckets };
        if self.root != NEVER {
            for bucket in 0..self.buckets {
                *fresh.leaf(bucket) = *self.leaf(bucket);
            }
            for node in (0..fresh.groups.len()).rev() {
                *fresh.node(node) = minimum(&fresh.groups[node]);
            }
        }
        *self = fresh;
    }
}

fn minimum(group: &Group) -> Millis {
    group.iter().copied().fold(NEVER, Millis::min)
}

/// Returns a lower bound on the next expiry of a field or member of `entry`.
#[inline]
pub fn next_field_expiry(entry: &Entry<Object>) -> Option<Millis> {
    match entry.value() {
        ValueRef::Boxed(object) => object.soonest(),
        ValueRef::Bytes(bytes) if entry.tag() == EXPIRING_HASH_TAG => inline_hash_expiry(bytes),
        // The expiry follows the 16 bytes that every stub has.
        ValueRef::Bytes(stub) if entry.tag() == Kind::TIERED_TAG => {
            Some(Millis(u64::from_le_bytes(*stub.get(16..)?.first_chunk()?)))
        }
        _ => None,
    }
}

#[inline(never)]
fn inline_hash_expiry(bytes: &[u8]) -> Option<Millis> {
    Hash::view(EXPIRING_FORM, bytes).soonest()
}

/// Removes the fields or members of `entry` that have expired by `now`, from at most `buckets` buckets. Returns them, and
/// whether the collection is empty.
pub fn sweep_fields(
    entry: &mut Entry<Object>,
    now: Millis,
    buckets: usize,
) -> (Vec<Vec<u8>>, bool) {
    let mut fields = Vec::new();
    let mut removed = |field: &[u8]| fields.push(field.to_vec());
    let is_expiring_hash = entry.tag() == EXPIRING_HASH_TAG;
    let is_empty = match entry.value_mut() {
        ValueMut::Boxed(object) => {
            object.sweep(now, buckets, &mut removed);
            object.is_empty()
        }
        ValueMut::Bytes(bytes) if is_expiring_hash => {
            let mut hash = Hash::unpack(EXPIRING_FORM, bytes);
            hash.sweep(now, buckets, &mut removed);
            if let Some((_, bytes)) = hash.packed() {
                entry.set_value(NewValue::Bytes(bytes));
            }
            hash.is_empty()
        }
        _ => false,
    };
    (fields, is_empty)
}

impl ExpiringTable for Table<Object> {
    #[inline]
    fn buckets(&self) -> usize {
        self.bucket_count()
    }

    fn expiries(&self, bucket: u64, mut visit: impl FnMut(Option<Millis>)) {
        self.scan(bucket, |entry| {
            visit(entry.expire_at());
            visit(next_field_expiry(entry));
        });
    }
}

impl ExpiringTable for Table<Infallible> {
    fn buckets(&self) -> usize {
        self.bucket_count()
    }

    fn expiries(&self, bucket: u64, mut visit: impl FnMut(Option<Millis>)) {
        self.scan(bucket, |field| visit(field.expire_at()));
    }
}

impl ExpiringTable for PagedSet {
    fn buckets(&self) -> usize {
        self.page_count()
    }

    fn expiries(&self, bucket: u64, mut visit: impl FnMut(Option<Millis>)) {
        self.scan(bucket, |member| visit(member.expire_at));
    }
}

impl ExpiringTable for SortedIndex {
    #[inline]
    fn buckets(&self) -> usize {
        self.table().bucket_count()
    }

    fn expiries(&self, bucket: u64, mut visit: impl FnMut(Option<Millis>)) {
        self.table().scan(bucket, |member| visit(member.expire_at()));
    }
}

#[cfg(test)]
mod tests;
