//! A stream block: a [pack](structures::pack) of entries with consecutive IDs, with the elements that the listpack of Redis has.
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
use smallvec::SmallVec;
use structures::Item;
use structures::pack::{Element, Pack, PackBuf, Position};

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

/// The number of elements of an entry in addition to its fields and values: flags, ms and seq.
const ENTRY_ELEMENTS: i64 = 3;

/// The number of entries that are searched from the end of a block before it is searched from the start.
const TAIL_ENTRIES: usize = 6;

/// The elements of one entry while it is added.
type Elements<'a> = SmallVec<[Element<'a>; 24]>;

/// A read position in a pack.
#[derive(Clone, Copy, Debug)]
struct Cursor<'a> {
    pack: Pack<'a>,
    at: Position,
}

impl<'a> Cursor<'a> {
    #[inline]
    fn take(&mut self) -> Option<Item<'a>> {
        self.pack.read(&mut self.at)
    }

    #[inline]
    fn int(&mut self) -> Option<i64> {
        self.pack.read_int(&mut self.at)
    }

    #[inline]
    fn count(&mut self) -> Option<usize> {
        usize::try_from(self.int()?).ok()
    }

    #[inline]
    fn skip(&mut self, elements: usize) -> Option<()> {
        self.at = self.pack.forward(self.at, elements)?;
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
    fields_at: Position,
    entries_at: Position,
}

impl<'a> Block<'a> {
    /// Creates a view of the bytes of a pack as a block. Returns `None` if the block header is invalid.
    pub fn of(first: StreamId, bytes: ChunkBytes<'a>) -> Option<Block<'a>> {
        let mut cursor = Cursor { pack: Pack::of(&bytes), at: Position::START };
        let count = cursor.count()?;
        let deleted = cursor.count()?;
        let fields = cursor.count()?;
        let fields_at = cursor.at;
        cursor.skip(fields)?;
        (cursor.int()? == 0).then_some(())?;
        let entries_at = cursor.at;
        Some(Block { first, bytes, count, deleted, fields, fields_at, entries_at })
    }

    /// Like [`Block::of`], for a pack in memory.
    pub fn of_pack(first: StreamId, pack: &'a PackBuf) -> Option<Block<'a>> {
        Block::of(first, ChunkBytes::Resident(pack.as_bytes()))
    }

    #[inline]
    fn pack(&self) -> Pack<'_> {
        Pack::of(&self.bytes)
    }

    /// Iterates over the entries in order, including tombstones.
    pub fn entries(self) -> Entries<'a> {
        Entries { next: self.entries_at, block: self }
    }

    /// Like [`Block::entries`], but may skip entries before `from`. O(1) if `from` is near the end, where consumers read.
    pub fn entries_near(self, from: StreamId) -> Entries<'a> {
        let mut next = self.pack().end();
        for entry in self.clone().backwards().take(if from > self.first { TAIL_ENTRIES } else { 0 })
        {
            if entry.id < from {
                return Entries { block: self, next };
            }
            next = entry.at;
        }
        self.entries()
    }

    /// Iterates over the entries in reverse order, including tombstones.
    pub fn backwards(self) -> Backwards<'a> {
        Backwards { end: self.pack().end(), block: self }
    }

    /// Returns the ID of the last entry, even if it is deleted.
    pub fn last_id(self) -> Option<StreamId> {
        self.backwards().next().map(|entry| entry.id)
    }

    /// Returns whether a block from an untrusted source is valid: every entry is complete and has the correct size, IDs
    /// increase, and the counts match the header.
    pub fn is_valid(&self) -> bool {
        let mut count = 0;
        let mut deleted = 0;
        let mut last = None;
        let mut at = self.entries_at;
        while at != self.pack().end() {
            let Some(entry) = self.entry(at).filter(|entry| Some(entry.id) > last) else {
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
            at = entry.end;
        }
        count == self.count && deleted == self.deleted
    }

    /// Returns the live entries of an untrusted block, ignoring its stored counts, sizes and order. Returns `None` if
    /// an entry is incomplete.
    pub(crate) fn live_entries(&self) -> Option<Vec<Entry<'a>>> {
        let mut entries = Vec::new();
        let mut at = self.entries_at;
        while at != self.pack().end() {
            let entry = self.entry(at)?;
            at = entry.end;
            entries.extend((!entry.deleted).then_some(entry));
        }
        Some(entries)
    }

    fn entry(&self, at: Position) -> Option<Entry<'a>> {
        let mut cursor = Cursor { pack: self.pack(), at };
        let flags = cursor.int()?;
        let ms = cursor.int()?.cast_unsigned();
        let seq = cursor.int()?.cast_unsigned();
        let id = StreamId::new(self.first.ms.wrapping_add(ms), self.first.seq.wrapping_add(seq));
        let shared = flags & SAME_FIELDS != 0;
        let fields = if shared { self.fields } else { cursor.count()? };
        let body = cursor.at;
        let body_elements = if shared { fields } else { fields.checked_mul(2)? };
        // Include the size element.
        cursor.skip(body_elements.checked_add(1)?)?;
        Some(Entry {
            id,
            deleted: flags & DELETED != 0,
            bytes: self.bytes.clone(),
            at,
            flags,
            fields,
            names: self.fields_at,
            shared,
            body,
            end: cursor.at,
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
    at: Position,
    flags: i64,
    fields: usize,
    /// The position of the block's fields, which are those of the entry if `shared` is set.
    names: Position,
    shared: bool,
    body: Position,
    /// The position after the entry's size element.
    end: Position,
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
        let pack = Pack::of(&self.bytes);
        let cursor = |at| Cursor { pack, at };
        let names = self.shared.then(|| cursor(self.names));
        Fields { names, body: cursor(self.body), left: self.fields }
    }

    fn size(&self) -> i64 {
        let fields = i64::try_from(self.fields).unwrap_or(i64::MAX);
        entry_size(fields, self.shared)
    }

    fn stored_size(&self) -> i64 {
        match Pack::of(&self.bytes).range(self.body, self.end).next_back() {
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

    #[inline]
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
    next: Position,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let entry = self.block.entry(self.next)?;
        self.next = entry.end;
        Some(entry)
    }
}

/// The entries of a block in reverse order.
#[derive(Clone, Debug)]
pub struct Backwards<'a> {
    block: Block<'a>,
    /// The position after the next entry.
    end: Position,
}

impl<'a> Iterator for Backwards<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let pack = self.block.pack();
        let size_at = pack.backward(self.end, 1)?;
        let size = Cursor { pack, at: size_at }.count().filter(|&size| size > 0)?;
        self.end = pack.backward(size_at, size)?;
        self.block.entry(self.end)
    }
}

/// Creates a block with its first entry.
pub(super) fn begin(pairs: &[&[u8]]) -> PackBuf {
    let mut elements = Elements::new();
    elements.extend([1, 0, to_int(pairs.len() / 2)].map(int));
    elements.extend(pairs.iter().step_by(2).map(|name| Element::of(name)));
    elements.push(int(0));
    encode_entry(&mut elements, StreamId::MIN, StreamId::MIN, pairs, true);
    PackBuf::of(&elements)
}

/// Appends an entry to the block with ID `first` if `has_room` returns true for the current number of entries,
/// including tombstones. Returns whether the entry was added.
pub(super) fn add(
    pack: &mut PackBuf,
    first: StreamId,
    id: StreamId,
    pairs: &[&[u8]],
    has_room: impl FnOnce(usize) -> bool,
) -> bool {
    let Some(block) = Block::of_pack(first, pack) else { return false };
    if !has_room(block.count + block.deleted) {
        return false;
    }
    let names = pack.view().range(block.fields_at, block.entries_at);
    let shared = block.fields == pairs.len() / 2
        && pairs.iter().step_by(2).zip(names).all(|(own, name)| name.is(own));
    let count = to_int(block.count) + 1;
    let mut elements = Elements::new();
    encode_entry(&mut elements, first, id, pairs, shared);
    pack.push(&elements);
    set_counts(pack, Some(count), None);
    true
}

/// Appends the elements of an entry of the block with ID `first`.
fn encode_entry<'a>(
    elements: &mut Elements<'a>,
    first: StreamId,
    id: StreamId,
    pairs: &[&'a [u8]],
    shared: bool,
) {
    let fields = to_int(pairs.len() / 2);
    elements.push(int(if shared { SAME_FIELDS } else { 0 }));
    elements.push(int(id.ms.wrapping_sub(first.ms).cast_signed()));
    elements.push(int(id.seq.wrapping_sub(first.seq).cast_signed()));
    if !shared {
        elements.push(int(fields));
    }
    for word in pairs.iter().skip(usize::from(shared)).step_by(1 + usize::from(shared)) {
        elements.push(Element::of(word));
    }
    elements.push(int(entry_size(fields, shared)));
}

/// Marks entries as deleted. `locations` must be in ascending order. `live` and `tombstones` are the block's current
/// numbers of entries.
pub(super) fn mark_all_deleted(
    pack: &mut PackBuf,
    locations: &[EntryLocation],
    live: usize,
    tombstones: usize,
) {
    // Flags from an external source can be any integer, whose size may change. That shifts the following bytes, so process
    // the entries in reverse order.
    for location in locations.iter().rev() {
        pack.replace_int(location.at, location.flags | DELETED);
    }
    let count = live - locations.len();
    let deleted = tombstones + locations.len();
    set_counts(pack, Some(to_int(count)), Some(to_int(deleted)));
}

/// Removes the last `count` entries, which must be live, from the block with ID `first`.
pub(super) fn drop_last(pack: &mut PackBuf, first: StreamId, count: usize) {
    let Some(block) = Block::of_pack(first, pack) else { return };
    let left = to_int(block.count - count);
    // Include the size element.
    let elements: i64 = block.backwards().take(count).map(|entry| entry.size() + 1).sum();
    truncate_back(pack, usize::try_from(elements).unwrap_or(0));
    set_counts(pack, Some(left), None);
}

/// Removes trailing tombstones with IDs above `last` from the block with ID `first`, so that entries with lower IDs can
/// be added.
pub(super) fn drop_tombstones_above(pack: &mut PackBuf, first: StreamId, last: StreamId) {
    let Some(block) = Block::of_pack(first, pack) else { return };
    let is_above = |entry: &Entry<'_>| entry.deleted && entry.id > last;
    let above = block.clone().backwards().take_while(is_above);
    let mut marks = 0;
    let mut elements = 0;
    for entry in above {
        marks += 1;
        // Include the size element.
        elements += usize::try_from(entry.size()).unwrap_or(0) + 1;
    }
    if marks > 0 {
        let deleted = to_int(block.deleted - marks);
        truncate_back(pack, elements);
        set_counts(pack, None, Some(deleted));
    }
}

/// The position and flags of an entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryLocation {
    at: Position,
    flags: i64,
}

impl Entry<'_> {
    pub(super) fn location(&self) -> EntryLocation {
        EntryLocation { at: self.at, flags: self.flags }
    }
}

/// Removes the last `count` elements.
fn truncate_back(pack: &mut PackBuf, count: usize) {
    pack.remove(pack.view().position(pack.len() - count), count);
}

fn set_counts(pack: &mut PackBuf, count: Option<i64>, deleted: Option<i64>) {
    if let Some(deleted) = deleted {
        pack.replace_int(pack.view().position(1), deleted);
    }
    if let Some(count) = count {
        pack.replace_int(Position::START, count);
    }
}

#[inline]
fn int(number: i64) -> Element<'static> {
    Item::Int(number).into()
}

fn to_int(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
