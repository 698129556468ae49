//! Field names that many hashes and JSON objects have in common, stored once and referenced by a small ID.
//!
//! The table only grows, up to [`NAMES_MAX`] names. A value therefore needs no reference count, and can be copied, freed
//! or moved to tiered storage as plain bytes. After a name has been added, threads only read its cache lines. The table
//! belongs to the process for the same reason: the bytes of a value must mean the same wherever they are.
//!
//! A name is added once a thread has stored it repeatedly. Each thread counts candidates in small groups of counters
//! (the algorithm of Misra and Gries), so unique names displace each other and never reach the table. The required count grows with the table, which
//! leaves the last IDs to the most frequent names. Values that were stored earlier keep the name itself, so equal names
//! must be compared by their bytes, never by their IDs.

#![deny(unsafe_code)]

use crate::KeyHash;
use std::cell::Cell;
use std::ops::RangeInclusive;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// The maximum number of shared names.
pub const NAMES_MAX: u16 = 4096;
/// The length of the longest shared name, in bytes.
const NAME_BYTES_MAX: usize = 32;
/// The lengths of the names that are shared. An ID would be no shorter than 1 byte.
const NAME_BYTES: RangeInclusive<usize> = 2..=NAME_BYTES_MAX;

/// The number of slots of the index. At least half of them stay empty, which ends every search.
const INDEX_SLOTS: usize = 2 * NAMES_MAX as usize;
/// The number of groups of counters in a thread, and the size of a group. Equally frequent names would block each other in a
/// single counter.
const GROUPS: usize = 256;
const GROUP_LEN: usize = 4;
/// After this many names in a row that no counter had, a thread counts none of the next `PAUSE_NAMES`. Unique names then
/// cost little more than their search.
const STREAK_MAX: u16 = 64;
const PAUSE_NAMES: u16 = 960;
/// The count at which the first names are added. It grows by 1 for every `NAMES_PER_COUNT` names in the table.
const COUNT_MIN: u16 = 8;
const NAMES_PER_COUNT: u16 = 8;

/// The names by ID.
static NAMES: [OnceLock<Name>; NAMES_MAX as usize] = [const { OnceLock::new() }; _];
/// The number of IDs that have been assigned.
static LEN: AtomicU16 = AtomicU16::new(0);
/// A hash table with linear probing. A slot holds an ID plus 1, or 0 if it is empty.
static INDEX: [AtomicU16; INDEX_SLOTS] = [const { AtomicU16::new(0) }; _];

thread_local! {
    /// The number of names since the last one that had a counter, or since the last pause.
    static STREAK: Cell<u16> = const { Cell::new(0) };
    static COUNTS: [Cell<[Candidate; GROUP_LEN]>; GROUPS] =
        const { [const { Cell::new([Candidate { fingerprint: 0, count: 0 }; _]) }; _] };
}

/// A name, stored inline so that it pins no page of the allocator.
struct Name {
    len: u8,
    bytes: [u8; NAME_BYTES_MAX],
}

/// A counter and the name that has it. It is free at zero.
#[derive(Clone, Copy)]
struct Candidate {
    fingerprint: u16,
    count: u16,
}

/// Returns the name with `id`.
///
/// # Panics
/// Panics unless this module has returned `id`.
#[inline]
pub fn get(id: u16) -> &'static [u8] {
    let name = NAMES[usize::from(id)].get().expect("an ID is published after its name");
    &name.bytes[..usize::from(name.len)]
}

/// Returns the ID of `name` if it is shared.
#[inline]
pub fn find(name: &[u8]) -> Option<u16> {
    NAME_BYTES.contains(&name.len()).then(|| search(KeyHash::of(name), name))?
}

/// Like [`find`], for a name that a new field gets. Counts it, and adds it to the table if it is frequent.
#[inline]
pub fn share(name: &[u8]) -> Option<u16> {
    let hash = NAME_BYTES.contains(&name.len()).then(|| KeyHash::of(name))?;
    search(hash, name).or_else(|| is_frequent(hash).then(|| add(hash, name))?)
}

/// Returns the number of shared names.
pub fn len() -> usize {
    LEN.load(Ordering::Relaxed).into()
}

/// Returns the memory that the table uses, in bytes. It is static, so the allocator does not count it.
pub fn memory_bytes() -> usize {
    match len() {
        0 => 0,
        len => size_of_val(&INDEX) + len * size_of::<OnceLock<Name>>(),
    }
}

/// Iterates over the slots of the index in which a name with `hash` can be.
#[inline]
#[allow(clippy::cast_possible_truncation, reason = "only the low bits of the hash are used")]
fn probe(hash: u64) -> impl Iterator<Item = &'static AtomicU16> {
    (0..INDEX_SLOTS).map(move |step| &INDEX[(hash as usize).wrapping_add(step) % INDEX_SLOTS])
}

#[inline]
fn search(hash: u64, name: &[u8]) -> Option<u16> {
    // Acquire pairs with the release in `add`, so the name of an ID is visible.
    let mut ids = probe(hash).map_while(|slot| slot.load(Ordering::Acquire).checked_sub(1));
    ids.find(|&id| get(id) == name)
}

/// Counts the name with `hash`, except in a pause, and returns whether it has reached the required count.
#[inline]
fn is_frequent(hash: u64) -> bool {
    let streak = STREAK.replace((STREAK.get() + 1) % (STREAK_MAX + PAUSE_NAMES));
    streak < STREAK_MAX && count(hash)
}

fn count(hash: u64) -> bool {
    let [.., low, high, group] = hash.to_le_bytes();
    let fingerprint = u16::from_le_bytes([low, high]);
    let required = COUNT_MIN + LEN.load(Ordering::Relaxed) / NAMES_PER_COUNT;
    COUNTS.with(|groups| {
        let group = groups[usize::from(group) % GROUPS].as_array_of_cells();
        let own = group.iter().find(|counter| counter.get().fingerprint == fingerprint);
        if own.is_some() {
            STREAK.set(0);
        }
        let Some(counter) = own.or_else(|| group.iter().find(|counter| counter.get().count == 0))
        else {
            for counter in group {
                counter.update(|other| Candidate { count: other.count - 1, ..other });
            }
            return false;
        };
        let count = counter.get().count + 1;
        counter.set(Candidate { fingerprint, count: if count < required { count } else { 0 } });
        count >= required
    })
}

/// Adds a name, unless the table is full. Two threads that race give it two IDs, both of which are valid.
#[cold]
fn add(hash: u64, name: &[u8]) -> Option<u16> {
    let mut stored = Name { len: u8::try_from(name.len()).ok()?, bytes: [0; _] };
    stored.bytes.get_mut(..name.len())?.copy_from_slice(name);
    let next = |len: u16| (len < NAMES_MAX).then_some(len + 1);
    let id = LEN.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).ok()?;
    NAMES[usize::from(id)].set(stored).ok()?;
    let publish = |slot: &AtomicU16| {
        slot.compare_exchange(0, id + 1, Ordering::Release, Ordering::Relaxed).is_ok()
    };
    probe(hash).any(publish).then_some(id)
}
