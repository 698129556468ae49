//! Moves large strings, hashes, sets and sorted sets to disk in [parts](values::parts).
//!
//! Each part is encoded under its own lock, and the key is watched meanwhile: a value that changes stays in memory. The parts of a
//! loaded value remain on disk as its *copy*. When the value leaves memory again, only the parts that the copy lacks are written.

use super::codec::{self, Eligibility};
use super::copies::DiskCopy;
use super::key::KeyId;
use super::offload::{ValueWriter, WriteError};
use super::part_codec::PartEncoder;
use super::{Status, Tier, TierKey};
use crate::node::Node;
use base::Millis;
use conf::MaxmemoryPolicy;
use keyspace::{Shard, WatchFlag};
use std::collections::HashMap;
use std::ops::DerefMut;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tier::{Full, Purpose, Record, SegmentKind};
use values::parts::{Part, Parts};

/// The free capacity that the changes of a value with a copy require.
const CHANGES_BYTES: u64 = 1 << 20;
/// Headers and padding add at most the size of a value divided by this number.
const OVERHEAD_DIVISOR: u64 = 32;
/// The percentage of the disk above which copies would cost a cache more writes in compactions than they save.
const CACHE_LIVE_PERCENT_MAX: u64 = 80;
/// The number of copies that one call of [`Tier::prune_copies`] checks.
const COPIES_PER_PRUNE: usize = 256;

impl Tier {
    /// Checks some copies, and drops those whose values have been deleted or cannot move in parts anymore, or that crowd a cache.
    pub(super) fn prune_copies(&self, node: &Node, cursor: &mut Option<KeyId>) {
        let eligibility = Eligibility::current(self, node);
        let is_cache = node.settings().maxmemory_policy.get() != MaxmemoryPolicy::Noeviction;
        let live_bytes_max = self.store.capacity_bytes() / 100 * CACHE_LIVE_PERCENT_MAX;
        for DiskCopy { key, .. } in
            std::iter::from_fn(|| self.copies.next(cursor)).take(COPIES_PER_PRUNE)
        {
            let shard = node.data().keyspace().lock(key.location.shard());
            let is_crowded = is_cache
                && self.status() == Status::Ok
                && self.store.stats().live_bytes.load(Relaxed) > live_bytes_max;
            if is_crowded || key.find(&shard).and_then(|entry| eligibility.parts(entry)).is_none() {
                self.copies.remove(&key);
            }
        }
    }
}

impl ValueWriter<'_> {
    /// Offloads the value of `key` if it moves in parts and does not change meanwhile. Returns the bytes freed.
    pub(super) fn offload_parts<S: DerefMut<Target = Shard>>(
        &mut self,
        key: &TierKey,
        lock: impl Fn() -> S,
    ) -> Result<usize, WriteError> {
        let mut shard = lock();
        let object = key.find(&shard).and_then(|entry| self.eligibility.parts(entry));
        let Some((object, value)) = object.and_then(|object| Some((object, object.fragmented()?)))
        else {
            return Ok(0);
        };
        let bytes = object.heap_bytes();
        let mut parts = Parts {
            header: value.outline(),
            memory_bytes: bytes as u64,
            disk_bytes: 0,
            list: Vec::new(),
        };
        let watch = WatchFlag::default();
        // At time zero no key has expired, so every removal counts as a change.
        shard.watch(key.db, &key.name, &watch, Millis(0));
        drop(shard);
        let tier = self.tier;
        let must_stay = || watch.is_dirty() || tier.is_pinned(key);
        let is_complete =
            self.write_parts(key, &mut parts, || Some(lock()).filter(|_| !must_stay()));
        let mut shard = lock();
        shard.unwatch(key.db, &key.name, &watch);
        // The error is propagated only after the watch has been removed. The check is repeated under this lock, because
        // the value may have changed after its last part was encoded.
        if !is_complete? || must_stay() {
            return Ok(0);
        }
        // A snapshot scan may have started to save the value.
        let entry =
            key.find_movable(&shard).filter(|entry| self.eligibility.parts(*entry).is_some());
        let Some(entry) = entry.and_then(keyspace::StoredEntry::resident) else { return Ok(0) };
        // These few bytes may use the reserve, so that an unchanged value can return to a full disk.
        let address =
            self.writer.append(Record { key: &key.name, value: b"" }, Purpose::Compaction)?;
        let stub = codec::stub(entry, address, self.eligibility.types);
        let value = shard.exchange(
            key.db,
            key.location.hash,
            stub.entry_with(&key.name, Some(Arc::new(parts))),
        );
        self.tier.copies.remove(key);
        drop(shard);
        drop(value);
        self.tier.counters.offloaded_values.fetch_add(1, Relaxed);
        Ok(bytes)
    }

    /// Adds all parts of the value of `key` to `parts`, and returns whether that was possible. `lock` returns `None` to cancel.
    fn write_parts<S: DerefMut<Target = Shard>>(
        &mut self,
        key: &TierKey,
        parts: &mut Parts,
        lock: impl Fn() -> Option<S>,
    ) -> Result<bool, WriteError> {
        let copies = &self.tier.copies;
        let copy = copies.get(key);
        // An attempt that fails halfway would be repeated after each compaction of its own parts. Parts are smaller than their value.
        let needed =
            if copy.is_some() { CHANGES_BYTES.min(parts.memory_bytes) } else { parts.memory_bytes };
        let has_room = self.writer.has_room(needed + needed / OVERHEAD_DIVISOR, Purpose::Offload);
        // Without room, only a value that may still equal its copy can move, because that writes no part.
        if !has_room && copy.as_ref().is_none_or(|copy| copy.is_outdated) {
            return Err(Full.into());
        }
        let known = copy.iter().flat_map(|copy| &copy.parts.list);
        let known: HashMap<_, _> = known.map(|part| (part.fingerprint, &part.segment)).collect();
        let mut encoder =
            PartEncoder::new(&self.tier.fingerprints, self.eligibility.buffer_bytes_max);
        while !encoder.is_finished() {
            let encoded = lock()
                .and_then(|shard| encoder.advance(self.eligibility.parts(key.find(&shard)?)?));
            if encoded.is_none() {
                return Ok(false);
            }
            let segment = if let Some(&segment) = known.get(&encoder.fingerprint) {
                Arc::clone(segment)
            } else if has_room {
                self.writer.prepare()?;
                let segment = self.writer.append_segment(SegmentKind::Part, &encoder.bytes);
                segment.inspect_err(|_| copies.remove(key))?
            } else {
                copies.mark_outdated(key);
                return Err(Full.into());
            };
            parts.disk_bytes += encoder.bytes.len() as u64;
            parts.list.push(Part { segment, fingerprint: encoder.fingerprint });
            self.tier.encoded_parts.fetch_add(1, Relaxed);
        }
        // A script that was rolled back may have resized the table, so that the scan has repeated members.
        Ok(encoder.len == parts.header.len)
    }
}
