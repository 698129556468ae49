//! A stream block: a listpack of entries with consecutive IDs, in the layout of Redis.
//!
//! ```text
//! block   count deleted fields field* 0 entry*      the fields are those of the first entry
//! entry   flags ms seq value* size                  flags SAME_FIELDS: the block's fields
//!         flags ms seq fields (field value)* size   otherwise
//! ```
//!
//! `ms` and `seq` are deltas from the block's first ID. `size` is the number of preceding elements of the entry, which
//! allows reverse traversal; the 0 after the block's fields terminates it. A deleted entry remains as a tombstone, with
//! its flag set. The block is freed when its last live entry is deleted.
//!
//! Source: blocks dumped by Redis 7.0.15.

use super::StreamId;
use crate::chunks::ChunkBytes;
use structures::listpack::{Item, Listpack, ListpackBuf};

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

/// The number of elements of an entry in addition to its fields and values: flags, ms and seq.
const ENTRY_ELEMENTS: i64 = 3;

/// The number of entries that are searched from the end of a block before it is searched from the start.
const TAIL_ENTRIES: usize = 6;

/// A read position in a listpack.
#[derive(Clone, Copy, Debug)]
struct Cursor<'a> {
    pack: Listpack<'a>,
    at: Option<usize>,
}

impl<'a> Cursor<'a> {
    fn take(&mut self) -> Option<Item<'a>> {
        let at = self.at?;
        self.at = self.pack.next(at);
        Some(self.pack.get(at))
    }

    fn int(&mut self) -> Option<i64> {
        match self.take()? {
            Item::Int(value) => Some(value),
            Item::Bytes(_) => None,
        }
    }

    fn count(&mut self) -> Option<usize> {
        usize::try_from(self.int()?).ok()
    }

    fn skip(&mut self, elements: usize) -> Option<()> {
        for _ in 0..elements {
            self.at = self.pack.next(self.at?);
        }
        Some(())
    }
}

/// A view of a block.
#[derive(Clone, Debug)]
pub struct Block<'a> {
    first: StreamId,
    bytes: ChunkBytes<'a>,
    /// The number of live entries.
    pub count: usize,
    /// The number of tombstones.
    pub deleted: usize,
    fields: usize,
    fields_at: Option<usize>,
    entries_at: Option<usize>,
}

impl<'a> Block<'a> {
    /// Creates a view of a valid listpack as a block. Returns `None` if the block header is invalid.
    pub fn of(first: StreamId, bytes: ChunkBytes<'a>) -> Option<Block<'a>> {
        let pack = Listpack::of(&bytes);
        let mut cursor = Cursor { pack, at: pack.first() };
        let (count, deleted, fields) = (cursor.count()?, cursor.count()?, cursor.count()?);
        let fields_at = cursor.at;
        cursor.skip(fields)?;
        (cursor.int()? == 0).then_some(())?;
        let entries_at = cursor.at;
        Some(Block { first, bytes, count, deleted, fields, fields_at, entries_at })
    }

    /// Like [`Block::of`], for a listpack in memory.
    pub fn of_pack(first: StreamId, pack: Listpack<'a>) -> Option<Block<'a>> {
        Block::of(first, ChunkBytes::Resident(pack.as_bytes()))
    }

    #[inline]
    fn pack(&self) -> Listpack<'_> {
        Listpack::of(&self.bytes)
    }

    /// Iterates over the entries in order, including tombstones.
    pub fn entries(self) -> Entries<'a> {
        Entries { next: self.entries_at, block: self }
    }

    /// Like [`Block::entries`], but may skip entries before `from`. O(1) if `from` is near the end, where consumers read.
    pub fn entries_near(self, from: StreamId) -> Entries<'a> {
        let mut next = None;
        for entry in self.clone().backwards().take(if from > self.first { TAIL_ENTRIES } else { 0 })
        {
            if entry.id < from {
                return Entries { block: self, next };
            }
            next = Some(entry.at);
        }
        self.entries()
    }

    /// Iterates over the entries in reverse order, including tombstones.
    pub fn backwards(self) -> Backwards<'a> {
        Backwards { end: self.pack().last(), block: self }
    }

    /// Returns the ID of the last entry, even if it is deleted.
    pub fn last_id(self) -> Option<StreamId> {
        self.backwards().next().map(|entry| entry.id)
    }

    /// Returns whether an untrusted listpack is a valid block: every entry is complete and has the correct size, IDs
    /// increase, and the counts match the header.
    pub fn is_valid(&self) -> bool {
        let (mut count, mut deleted, mut last) = (0, 0, None);
        let mut at = self.entries_at;
        while let Some(from) = at {
            let Some(entry) = self.entry(from).filter(|entry| Some(entry.id) > last) else {
                return false;
            };
            if entry.size() != entry.stored_size() || entry.id < self.first {
                return false;
            }
            if entry.deleted {
                deleted += 1;
            } else {
                count += 1;
            }
            last = Some(entry.id);
            at = entry.end.and_then(|end| self.pack().next(end));
        }
        count == self.count && deleted == self.deleted
    }

    /// Returns the live entries of an untrusted block, ignoring its stored counts, sizes and order. Returns `None` if
    /// an entry is incomplete.
    pub(crate) fn live_entries(&self) -> Option<Vec<Entry<'a>>> {
        let (mut entries, mut at) = (Vec::new(), self.entries_at);
        while let Some(from) = at {
            let entry = self.entry(from)?;
            at = entry.end.and_then(|end| self.pack().next(end));
            entries.extend((!entry.deleted).then_some(entry));
        }
        Some(entries)
    }

    fn entry(&self, at: usize) -> Option<Entry<'a>> {
        let mut cursor = Cursor { pack: self.pack(), at: Some(at) };
        let flags = cursor.int()?;
        let (ms, seq) = (cursor.int()?.cast_unsigned(), cursor.int()?.cast_unsigned());
        let id = StreamId::new(self.first.ms.wrapping_add(ms), self.first.seq.wrapping_add(seq));
        let shared = flags & SAME_FIELDS != 0;
        let fields = if shared { self.fields } else { cursor.count()? };
        let body = cursor.at;
        cursor.skip(if shared { fields } else { fields.checked_mul(2)? })?;
        Some(Entry {
            id,
            deleted: flags & DELETED != 0,
            bytes: self.bytes.clone(),
            at,
            flags,
            fields,
            names: if shared { self.fields_at } else { None },
            shared,
            body,
            end: Some(cursor.at?),
        })
    }
}

/// A view of an entry in a block.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    /// The ID of the entry.
    pub id: StreamId,
    /// Whether the entry is a tombstone.
    pub(super) deleted: bool,
    bytes: ChunkBytes<'a>,
    at: usize,
    flags: i64,
    fields: usize,
    names: Option<usize>,
    shared: bool,
    body: Option<usize>,
    /// The offset of the entry's size element.
    end: Option<usize>,
}

impl Entry<'_> {
    /// Returns the number of fields.
    pub fn len(&self) -> usize {
        self.fields
    }

    /// Returns whether the entry has no fields.
    pub fn is_empty(&self) -> bool {
        self.fields == 0
    }

    /// Iterates over the fields and their values.
    pub fn fields(&self) -> Fields<'_> {
        let cursor = |at| Cursor { pack: Listpack::of(&self.bytes), at };
        let names = self.shared.then(|| cursor(self.names));
        Fields { names, body: cursor(self.body), left: self.fields }
    }

    fn size(&self) -> i64 {
        let fields = i64::try_from(self.fields).unwrap_or(i64::MAX);
        entry_size(fields, self.shared)
    }

    fn stored_size(&self) -> i64 {
        match self.end.map(|end| Listpack::of(&self.bytes).get(end)) {
            Some(Item::Int(size)) => size,
            _ => -1,
        }
    }
}

const fn entry_size(fields: i64, shared: bool) -> i64 {
    if shared { fields + ENTRY_ELEMENTS } else { 2 * fields + ENTRY_ELEMENTS + 1 }
}

/// The fields of an entry with their values.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    names: Option<Cursor<'a>>,
    body: Cursor<'a>,
    left: usize,
}

impl<'a> Iterator for Fields<'a> {
    type Item = (Item<'a>, Item<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let name = match &mut self.names {
            Some(names) => names.take()?,
            None => self.body.take()?,
        };
        Some((name, self.body.take()?))
    }
}

/// The entries of a block in order.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    block: Block<'a>,
    next: Option<usize>,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let entry = self.block.entry(self.next?)?;
        self.next = entry.end.and_then(|end| self.block.pack().next(end));
        Some(entry)
    }
}

/// The entries of a block in reverse order.
#[derive(Clone, Debug)]
pub struct Backwards<'a> {
    block: Block<'a>,
    end: Option<usize>,
}

impl<'a> Iterator for Backwards<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let pack = self.block.pack();
        let mut at = self.end?;
        let Item::Int(size) = pack.get(at) else { return None };
        if size <= 0 {
            return None;
        }
        for _ in 0..size {
            at = pack.previous(at)?;
        }
        self.end = pack.previous(at);
        self.block.entry(at)
    }
}

/// Creates a block with its first entry and a capacity of `bytes` bytes.
pub(super) fn begin(pairs: &[&[u8]], bytes: usize) -> ListpackBuf {
    let mut pack = ListpackBuf::with_capacity(bytes);
    let head = [1, 0, to_int(pairs.len() / 2)].map(Item::Int);
    let names = pairs.iter().step_by(2).map(|name| Item::of(name));
    pack.extend(head.into_iter().chain(names).chain([Item::Int(0)]));
    push_entry(&mut pack, StreamId::MIN, StreamId::MIN, pairs, true);
    pack
}

/// Appends an entry to the block with ID `first` if `has_room` returns true for the current number of entries,
/// including tombstones. Returns whether the entry was added.
pub(super) fn add(
    pack: &mut ListpackBuf,
    first: StreamId,
    id: StreamId,
    pairs: &[&[u8]],
    has_room: impl FnOnce(usize) -> bool,
) -> bool {
    let Some(block) = Block::of_pack(first, pack.view()) else { return false };
    if !has_room(block.count + block.deleted) {
        return false;
    }
    let names = Fields {
        names: Some(Cursor { pack: pack.view(), at: block.fields_at }),
        body: Cursor { pack: pack.view(), at: block.fields_at },
        left: block.fields,
    };
    let mut own = pairs.iter().step_by(2);
    let shared =
        block.fields == pairs.len() / 2 && names.zip(&mut own).all(|((name, _), own)| name.is(own));
    let count = to_int(block.count) + 1;
    push_entry(pack, first, id, pairs, shared);
    set_counts(pack, Some(count), None);
    true
}

fn push_entry(
    pack: &mut ListpackBuf,
    first: StreamId,
    id: StreamId,
    pairs: &[&[u8]],
    shared: bool,
) {
    let fields = to_int(pairs.len() / 2);
    let flags = if shared { SAME_FIELDS } else { 0 };
    let (ms, seq) = (id.ms.wrapping_sub(first.ms), id.seq.wrapping_sub(first.seq));
    let head = [flags, ms.cast_signed(), seq.cast_signed()].map(Item::Int);
    let count = (!shared).then_some(Item::Int(fields));
    let body = pairs.iter().skip(usize::from(shared)).step_by(1 + usize::from(shared));
    let size = Item::Int(entry_size(fields, shared));
    pack.extend(head.into_iter().chain(count).chain(body.map(|word| Item::of(word))).chain([size]));
}

/// Marks entries as deleted. `locations` must be in ascending order. `counts` are the block's current numbers of live
/// entries and tombstones.
pub(super) fn mark_all_deleted(
    pack: &mut ListpackBuf,
    locations: &[EntryLocation],
    counts: (usize, usize),
) {
    // A flag from an external source may have an oversized encoding. Rewriting it then shifts the following bytes, so
    // process the entries in reverse order.
    for location in locations.iter().rev() {
        pack.replace_int(location.at, location.flags | DELETED);
    }
    let (count, deleted) = (counts.0 - locations.len(), counts.1 + locations.len());
    set_counts(pack, Some(to_int(count)), Some(to_int(deleted)));
}

/// Removes the last `count` entries, which must be live, from the block with ID `first`.
pub(super) fn drop_last(pack: &mut ListpackBuf, first: StreamId, count: usize) {
    let Some(block) = Block::of_pack(first, pack.view()) else { return };
    let left = to_int(block.count - count);
    // Include the size element.
    let elements: i64 = block.backwards().take(count).map(|entry| entry.size() + 1).sum();
    pack.truncate_back(usize::try_from(elements).unwrap_or(0));
    set_counts(pack, Some(left), None);
}

/// Removes trailing tombstones with IDs above `last` from the block with ID `first`, so that entries with lower IDs can
/// be added.
pub(super) fn drop_tombstones_above(pack: &mut ListpackBuf, first: StreamId, last: StreamId) {
    let Some(block) = Block::of_pack(first, pack.view()) else { return };
    let is_above = |entry: &Entry<'_>| entry.deleted && entry.id > last;
    let above = block.clone().backwards().take_while(is_above);
    let (mut marks, mut elements) = (0, 0);
    for entry in above {
        marks += 1;
        // Include the size element.
        elements += usize::try_from(entry.size()).unwrap_or(0) + 1;
    }
    if marks > 0 {
        let deleted = to_int(block.deleted - marks);
        pack.truncate_back(elements);
        set_counts(pack, None, Some(deleted));
    }
}

/// The offset and flags of an entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryLocation {
    at: usize,
    flags: i64,
}

impl Entry<'_> {
    pub(super) fn location(&self) -> EntryLocation {
        EntryLocation { at: self.at, flags: self.flags }
    }
}

fn set_counts(pack: &mut ListpackBuf, count: Option<i64>, deleted: Option<i64>) {
    let Some(first) = pack.view().first() else { return };
    if let Some((at, deleted)) = pack.view().next(first).zip(deleted) {
        pack.replace_int(at, deleted);
    }
    if let Some(count) = count {
        pack.replace_int(first, count);
    }
}

fn to_int(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
