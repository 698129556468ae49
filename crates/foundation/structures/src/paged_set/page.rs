//! A page of a [`super::PagedSet`]: several members packed into one allocation.
//!
//! ```text
//!  0       4       8        8+n      8+2n
//!  | epoch | count | n tags | n codes | free ... | record n-1 | ... | record 1 | record 0 |
//! ```
//! A tag is 8 bits of a member's hash, so that a search compares few members. A code specifies the type and length of
//! the corresponding record at the end of the page:
//!
//! ```text
//!  0..=127          the member, with that length
//!  128              no record: the member is the next external one, in a separate allocation
//!  136..=255        the expiry (8 bytes, little-endian milliseconds), then the member
//! ```
//! The offset of a record is computed from the preceding codes, which are summed 16 at a time. The allocation is rounded
//! up to a size class. An empty page has no allocation.
//!
//! Invariants:
//! 1. Either the buffer is empty and the count is zero, or the buffer holds at least `8 + 2 * count` bytes plus the
//!    records.
//! 2. There is one external member for each code of 128, in the same order.

use super::Member;
use crate::prefetch::{LINE_BYTES, prefetch};
use crate::{Mover, size_class};
use base::Millis;
use std::slice;

/// The length of the page header, in bytes.
const HEAD: usize = 8;
/// The bits of a code that hold the record's length.
const LENGTH: u8 = 0x7F;
/// The code of an external member. Combined with a length, it marks a member with an expiry.
const EXTERNAL: u8 = 0x80;
const EXPIRY_BYTES: usize = 8;
/// The stored expiry of an external member that does not expire.
const NEVER: u64 = u64::MAX;
/// The minimum growth of a page's list of external members.
const EXTERNAL_STEP: usize = 2;

/// The number of cache lines of a page that are prefetched together.
const PREFETCHED_LINES: usize = 4;
/// The number of tags compared, or codes summed, per step.
const STEP: usize = 16;
/// A word with 1 in each byte.
const ONES: u64 = 0x0101_0101_0101_0101;
/// A mask for the low byte of each pair of bytes.
const EVENS: u64 = 0x00FF_00FF_00FF_00FF;

/// The members whose hashes map to the same bucket.
#[derive(Clone, Default)]
pub(super) struct Page {
    bytes: Box<[u8]>,
    #[allow(clippy::box_collection, reason = "saves 16 bytes; most pages have none")]
    external: Option<Box<Vec<ExternalMember>>>,
}

/// A member that is too long for a record, preceded by an 8-byte expiry.
#[derive(Clone, Debug)]
struct ExternalMember(Box<[u8]>);

impl ExternalMember {
    fn new(member: &[u8], expire_at: Option<Millis>) -> ExternalMember {
        let expiry = expire_at.map_or(NEVER, |at| at.0).to_le_bytes();
        ExternalMember([&expiry, member].concat().into_boxed_slice())
    }

    fn member(&self) -> Member<'_> {
        let (expiry, bytes) = read_expiry(&self.0);
        Member { bytes, expire_at: (expiry != Millis(NEVER)).then_some(expiry) }
    }

    fn allocated_bytes(&self) -> usize {
        size_class(self.0.len())
    }
}

/// Splits `bytes` into the leading expiry and the rest.
fn read_expiry(bytes: &[u8]) -> (Millis, &[u8]) {
    let (expiry, rest) = bytes.split_first_chunk().expect("the record starts with an expiry");
    (Millis(u64::from_le_bytes(*expiry)), rest)
}

/// Returns the code of a member.
fn code_of(len: usize, expires: bool) -> u8 {
    let bytes = if expires { len + EXPIRY_BYTES } else { len };
    match u8::try_from(bytes) {
        Ok(bytes) if bytes <= LENGTH => bytes | if expires { EXTERNAL } else { 0 },
        _ => EXTERNAL,
    }
}

#[inline]
fn record_len(code: u8) -> usize {
    usize::from(code & LENGTH)
}

/// Loads up to 8 bytes starting at `at`, padded with zeros.
#[inline]
fn load(bytes: &[u8], at: usize) -> u64 {
    match bytes.get(at..at + 8) {
        Some(eight) => u64::from_le_bytes(eight.try_into().expect("eight bytes")),
        None => load_last(bytes, at),
    }
}

#[cold]
fn load_last(bytes: &[u8], at: usize) -> u64 {
    let rest = bytes.get(at..).unwrap_or_default();
    rest.iter().rev().fold(0, |word, &byte| word << 8 | u64::from(byte))
}

/// Returns a mask with a bit set for each of the 16 tags that equals `tag`.
///
/// Measured with `cargo bench -p structures --bench paged_set` (median and range of 3 interleaved runs): a hit takes
/// 184 ns (147 to 208) and a miss 90 ns (76 to 98). The portable bytewise version takes 355 ns (294 to 391) and 294 ns
/// (271 to 354). Word arithmetic takes 386 ns (299 to 523) and 171 ns (83 to 191).
#[inline]
#[cfg(target_arch = "x86_64")]
fn matches(tags: [u64; 2], tag: u8) -> u32 {
    use core::arch::x86_64::{_mm_cmpeq_epi8, _mm_movemask_epi8, _mm_set_epi64x, _mm_set1_epi8};
    // SAFETY: 1. SSE2 is part of every x86-64.
    unsafe {
        let tags = _mm_set_epi64x(tags[1].cast_signed(), tags[0].cast_signed());
        let equal = _mm_cmpeq_epi8(tags, _mm_set1_epi8(tag.cast_signed()));
        _mm_movemask_epi8(equal).cast_unsigned()
    }
}

/// Returns a mask with a bit set for each of the 16 tags that equals `tag`.
#[inline]
#[cfg(not(target_arch = "x86_64"))]
fn matches(tags: [u64; 2], tag: u8) -> u32 {
    let bytes = tags.iter().flat_map(|tags| tags.to_le_bytes()).enumerate();
    bytes.fold(0, |mask, (index, here)| mask | u32::from(here == tag) << index)
}

/// Returns a mask of the low `count` bits, at most 16.
#[inline]
fn low_bits(count: usize) -> u32 {
    if count >= STEP { 0xFFFF } else { (1 << count) - 1 }
}

/// Returns `word` with all but the first `bytes` bytes cleared.
#[inline]
fn first(word: u64, bytes: usize) -> u64 {
    if bytes >= 8 { word } else { word & ((1 << (bytes * 8)) - 1) }
}

impl Page {
    /// Returns the number of members.
    #[inline]
    pub(super) fn len(&self) -> usize {
        match self.bytes.get(4..HEAD) {
            Some(count) => u32::from_le_bytes(count.try_into().expect("four bytes")) as usize,
            None => 0,
        }
    }

    /// Returns the epoch, or 0 for an empty page.
    #[inline]
    pub(super) fn epoch(&self) -> u32 {
        let epoch = self.bytes.first_chunk();
        epoch.map_or(0, |epoch| u32::from_le_bytes(*epoch))
    }

    /// Sets the epoch, unless the page is empty.
    #[inline]
    pub(super) fn set_epoch(&mut self, epoch: u32) {
        if let Some(target) = self.bytes.first_chunk_mut() {
            *target = epoch.to_le_bytes();
        }
    }

    /// Returns the total size of the page's allocations, in bytes.
    pub(super) fn allocated_bytes(&self) -> usize {
        let external = self.external.as_deref().map_or(0, |external| {
            size_of::<Vec<ExternalMember>>()
                + external.capacity() * size_of::<ExternalMember>()
                + external.iter().map(ExternalMember::allocated_bytes).sum::<usize>()
        });
        self.bytes.len() + external
    }

    /// Relocates the page's allocations that `mover` selects.
    pub(super) fn relocate(&mut self, mover: &mut Mover) {
        mover.bytes(&mut self.bytes);
        if let Some(external) = &mut self.external {
            mover.boxed(external);
            mover.vec(external);
            external.iter_mut().for_each(|external| mover.bytes(&mut external.0));
        }
    }

    /// Prefetches enough cache lines to cover most pages, because every access reads several of them.
    #[inline]
    pub(super) fn prefetch(&self) {
        let base = self.bytes.as_ptr();
        for line in 0..PREFETCHED_LINES {
            prefetch(base.wrapping_add(line * LINE_BYTES));
        }
    }

    #[inline]
    fn tags(&self) -> &[u8] {
        self.bytes.get(HEAD..HEAD + self.len()).unwrap_or_default()
    }

    #[inline]
    fn codes(&self) -> &[u8] {
        let count = self.len();
        self.bytes.get(HEAD + count..HEAD + 2 * count).unwrap_or_default()
    }

    /// Returns the total length of the first `count` records.
    #[inline]
    fn records_len(&self, count: usize) -> usize {
        let codes = HEAD + self.len();
        let mut sum = self.sum_step(codes, count);
        let mut done = STEP;
        while done < count {
            sum += self.sum_step(codes + done, count - done);
            done += STEP;
        }
        sum
    }

    /// Sums the lengths in `count` codes starting at `at`, but in at most `STEP` codes.
    #[inline]
    fn sum_step(&self, at: usize, count: usize) -> usize {
        let lengths = u64::from(LENGTH) * ONES;
        let low = first(load(&self.bytes, at), count) & lengths;
        let high = first(load(&self.bytes, at + 8), count.saturating_sub(8)) & lengths;
        // The 4 partial sums are at most 508 each. Their total ends up in the highest 16 bits.
        let sums = (low & EVENS) + (low >> 8 & EVENS) + (high & EVENS) + (high >> 8 & EVENS);
        usize::try_from(sums.wrapping_mul(0x0001_0001_0001_0001) >> 48).expect("sixteen bits")
    }

    /// Returns the index of `member`, whose hash has `tag`.
    #[inline]
    pub(super) fn find(&self, tag: u8, member: &[u8]) -> Option<usize> {
        self.prefetch();
        let count = self.len();
        let mut done = 0;
        while done < count {
            let at = HEAD + done;
            let tags = [load(&self.bytes, at), load(&self.bytes, at + 8)];
            let mut found = matches(tags, tag) & low_bits(count - done);
            while found != 0 {
                let index = done + found.trailing_zeros() as usize;
                if self.is_at(index, member) {
                    return Some(index);
                }
                found &= found - 1;
            }
            done += STEP;
        }
        None
    }

    #[inline]
    fn is_at(&self, index: usize, member: &[u8]) -> bool {
        let code = self.bytes[HEAD + self.len() + index];
        if code < EXTERNAL {
            usize::from(code) == member.len() && self.record(index, code) == member
        } else {
            self.member(index).bytes == member
        }
    }

    /// Returns the record of the member at `index`, whose code is `code`.
    #[inline]
    fn record(&self, index: usize, code: u8) -> &[u8] {
        let end = self.bytes.len() - self.records_len(index);
        &self.bytes[end - record_len(code)..end]
    }

    /// Returns the member at `index`, which must be less than `len`.
    pub(super) fn member(&self, index: usize) -> Member<'_> {
        let code = self.codes()[index];
        if code == EXTERNAL {
            self.external(self.external_before(index))
        } else {
            member_of(code, self.record(index, code))
        }
    }

    fn external(&self, index: usize) -> Member<'_> {
        self.external.as_deref().expect("the code refers to an external member")[index].member()
    }

    /// Returns the number of external members before `index`.
    fn external_before(&self, index: usize) -> usize {
        self.codes()[..index].iter().map(|&code| usize::from(code == EXTERNAL)).sum()
    }

    pub(super) fn iter(&self) -> PageIter<'_> {
        PageIter {
            codes: self.codes().iter(),
            rest: &self.bytes,
            external: self.external_slice().iter(),
        }
    }

    fn external_slice(&self) -> &[ExternalMember] {
        self.external.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Adds a member, which must not be present yet.
    pub(super) fn push(&mut self, tag: u8, member: &[u8], expire_at: Option<Millis>) {
        let code = code_of(member.len(), expire_at.is_some());
        let count = self.len();
        let records = self.reserve(1, record_len(code));
        self.bytes.copy_within(HEAD + count..HEAD + 2 * count, HEAD + count + 1);
        self.bytes[HEAD + count] = tag;
        self.bytes[HEAD + 2 * count + 1] = code;
        self.set_len(count + 1);
        let end = self.bytes.len() - records;
        let record = &mut self.bytes[end - record_len(code)..end];
        match expire_at {
            _ if code == EXTERNAL => {
                let external = self.external.get_or_insert_default();
                if external.len() == external.capacity() {
                    external.reserve_exact(external.len().max(EXTERNAL_STEP));
                }
                external.push(ExternalMember::new(member, expire_at));
            }
            None => record.copy_from_slice(member),
            Some(at) => {
                let (expiry, bytes) = record.split_at_mut(EXPIRY_BYTES);
                expiry.copy_from_slice(&at.0.to_le_bytes());
                bytes.copy_from_slice(member);
            }
        }
    }

    /// Reserves space for `members` more members with `bytes` bytes of records. Returns the total length of the
    /// existing records.
    fn reserve(&mut self, members: usize, bytes: usize) -> usize {
        let count = self.len();
        let records = self.records_len(count);
        let needed = HEAD + 2 * (count + members) + records + bytes;
        if needed > self.bytes.len() {
            self.resize(size_class(needed), records);
        }
        records
    }

    /// Moves the page to an allocation of `total` bytes, which must be large enough for its contents.
    fn resize(&mut self, total: usize, records: usize) {
        let mut fresh = vec![0; total].into_boxed_slice();
        let front = (HEAD + 2 * self.len()).min(self.bytes.len());
        fresh[..front].copy_from_slice(&self.bytes[..front]);
        fresh[total - records..].copy_from_slice(&self.bytes[self.bytes.len() - records..]);
        self.bytes = fresh;
    }

    fn set_len(&mut self, count: usize) {
        let count = u32::try_from(count).expect("a page has less than 2^32 members");
        self.bytes[4..HEAD].copy_from_slice(&count.to_le_bytes());
    }

    /// Removes the member at `index`, preserving the order of the others.
    pub(super) fn remove(&mut self, index: usize) {
        let count = self.len();
        if count == 1 {
            *self = Page::default();
            return;
        }
        let code = self.codes()[index];
        if code == EXTERNAL {
            let at = self.external_before(index);
            let external =
                self.external.as_deref_mut().expect("the code refers to an external member");
            external.remove(at);
            if external.is_empty() {
                self.external = None;
            }
        }
        let before = self.records_len(index);
        let records = self.records_len(count);
        let total = self.bytes.len();
        let gone = record_len(code);
        self.bytes.copy_within(total - records..total - before - gone, total - records + gone);
        let tag = HEAD + index;
        let code = HEAD + count + index;
        self.bytes.copy_within(tag + 1..code, tag);
        self.bytes.copy_within(code + 1..HEAD + 2 * count, code - 1);
        self.set_len(count - 1);
        let used = HEAD + 2 * (count - 1) + records - gone;
        // Shrink only when 50% is free, so that alternating inserts and removals do not reallocate.
        if 2 * used <= total {
            self.resize(size_class(used), records - gone);
        }
    }

    /// Sets or removes the expiry of the member at `index`. The member's index may change.
    pub(super) fn set_expire_at(&mut self, index: usize, at: Option<Millis>) {
        let tag = self.tags()[index];
        let code = self.codes()[index];
        match at {
            Some(at) if code > EXTERNAL => {
                let begin = self.bytes.len() - self.records_len(index + 1);
                self.bytes[begin..begin + EXPIRY_BYTES].copy_from_slice(&at.0.to_le_bytes());
            }
            _ if code == EXTERNAL => {
                let number = self.external_before(index);
                let external =
                    self.external.as_deref_mut().expect("the code refers to an external member");
                let expiry = at.map_or(NEVER, |at| at.0);
                external[number].0[..EXPIRY_BYTES].copy_from_slice(&expiry.to_le_bytes());
            }
            None if code < EXTERNAL => {}
            _ => {
                let member = self.member(index).bytes.to_vec();
                self.remove(index);
                self.push(tag, &member, at);
            }
        }
    }

    /// Moves the members for which `selected` is true to a new page.
    pub(super) fn split_off(&mut self, selected: &[bool]) -> Page {
        let mut stay = self.builder_for(selected, false);
        let mut gone = self.builder_for(selected, true);
        let external = self.external.take().map_or_else(Vec::new, |external| *external);
        let mut external = external.into_iter();
        for ((&tag, &code), (record, &selected)) in
            self.tags().iter().zip(self.codes()).zip(self.records().zip(selected))
        {
            let external = if code == EXTERNAL { external.next() } else { None };
            (if selected { &mut gone } else { &mut stay }).push_record(tag, code, record, external);
        }
        *self = stay.finish();
        gone.finish()
    }

    /// Returns a builder sized for the members for which `selected` equals `side`.
    fn builder_for(&self, selected: &[bool], side: bool) -> Builder {
        let chosen = self.codes().iter().zip(selected).filter(|&(_, &selected)| selected == side);
        let (count, bytes) =
            chosen.fold((0, 0), |(count, bytes), (&code, _)| (count + 1, bytes + record_len(code)));
        Builder::new(count, bytes)
    }

    /// Iterates over the raw records.
    fn records(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.bytes[..];
        self.codes().iter().map(move |&code| {
            let (left, record) = rest.split_at(rest.len() - record_len(code));
            rest = left;
            record
        })
    }

    /// Moves all members of `other` into this page.
    pub(super) fn absorb(&mut self, other: Page) {
        if self.len() == 0 {
            *self = other;
            return;
        }
        let count = self.len();
        let more = other.len();
        let bytes = other.records_len(more);
        let records = self.reserve(more, bytes);
        self.bytes.copy_within(HEAD + count..HEAD + 2 * count, HEAD + count + more);
        self.bytes[HEAD + count..HEAD + count + more].copy_from_slice(other.tags());
        let codes = HEAD + 2 * count + more;
        self.bytes[codes..codes + more].copy_from_slice(other.codes());
        let end = self.bytes.len() - records;
        self.bytes[end - bytes..end].copy_from_slice(&other.bytes[other.bytes.len() - bytes..]);
        self.set_len(count + more);
        if let Some(external) = other.external {
            self.external.get_or_insert_default().extend(*external);
        }
    }
}

/// Decodes the member in an inline record.
#[inline]
fn member_of(code: u8, record: &[u8]) -> Member<'_> {
    if code < EXTERNAL {
        return Member { bytes: record, expire_at: None };
    }
    let (at, bytes) = read_expiry(record);
    Member { bytes, expire_at: Some(at) }
}

/// Builds a page whose member count and total record length are known in advance.
struct Builder {
    page: Page,
    count: usize,
    codes: usize,
    end: usize,
}

impl Builder {
    fn new(count: usize, bytes: usize) -> Builder {
        let total = if count == 0 { 0 } else { size_class(HEAD + 2 * count + bytes) };
        let page = Page { bytes: vec![0; total].into_boxed_slice(), external: None };
        Builder { page, count: 0, codes: HEAD + count, end: total }
    }

    fn push_record(&mut self, tag: u8, code: u8, record: &[u8], external: Option<ExternalMember>) {
        let bytes = &mut self.page.bytes;
        bytes[HEAD + self.count] = tag;
        bytes[self.codes + self.count] = code;
        bytes[self.end - record.len()..self.end].copy_from_slice(record);
        self.end -= record.len();
        self.count += 1;
        if let Some(external) = external {
            self.page.external.get_or_insert_default().push(external);
        }
    }

    fn finish(mut self) -> Page {
        if self.count > 0 {
            self.page.set_len(self.count);
        }
        self.page
    }
}

/// The members of a page of a [`super::PagedSet`].
#[derive(Clone, Debug)]
pub struct PageIter<'a> {
    codes: slice::Iter<'a, u8>,
    /// The part of the page that precedes the records returned so far.
    rest: &'a [u8],
    external: slice::Iter<'a, ExternalMember>,
}

impl<'a> PageIter<'a> {
    /// Returns an empty iterator.
    pub(super) fn empty() -> PageIter<'a> {
        PageIter { codes: [].iter(), rest: &[], external: [].iter() }
    }
}

impl<'a> Iterator for PageIter<'a> {
    type Item = Member<'a>;

    #[inline]
    fn next(&mut self) -> Option<Member<'a>> {
        let code = *self.codes.next()?;
        if code == EXTERNAL {
            return self.external.next().map(ExternalMember::member);
        }
        let (rest, record) = self.rest.split_at(self.rest.len() - record_len(code));
        self.rest = rest;
        Some(member_of(code, record))
    }
}
