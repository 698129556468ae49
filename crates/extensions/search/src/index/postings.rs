//! Posting lists: the documents that contain a term, each with its [`Class`] and the positions of the term.
//!
//! A growing list is a sequence of LEB128 numbers. A merge packs it into blocks, which a query can skip:
//!
//! ```text
//! growing   (gap before the document, class, distance between positions*)*
//! packed    ([summary] widths, gap*, class*, distance*)*
//! summary   last document, highest frequency, lowest document length, size of the rest    LEB128; not in a short list
//! widths    bits per gap (5), per class (5) and per distance (6)                          little-endian
//! ```

use super::integers::Integers;
use crate::schema::field::FieldMask;
use smallvec::SmallVec;

/// The number of a document in its segment.
pub(crate) type DocId = u16;

/// The number of postings in every block but the last.
pub(crate) const BLOCK_LEN: usize = 128;
/// The length from which a list has summaries.
const SUMMARIZED_LEN_MIN: usize = 16;
/// The zero bytes that must follow the last packed list, because bits are read in words.
pub(super) const PADDING: [u8; 8] = [0; 8];

/// How a term occurs in a document. A dictionary has few distinct classes, so a posting needs only a few bits for its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Class {
    pub(crate) mask: FieldMask,
    pub(crate) frequency: u32,
    /// The number of stored positions.
    pub(crate) positions: u32,
}

impl Class {
    /// The class of every tag.
    pub(super) const TAG: Class = Class { mask: FieldMask::MAX, frequency: 1, positions: 0 };
}

pub(super) fn push_number(out: &mut impl Extend<u8>, number: usize) {
    base::leb128::push(out, number as u64);
}

#[inline]
pub(super) fn take_number(bytes: &mut &[u8]) -> usize {
    match **bytes {
        [number @ ..0x80, ref rest @ ..] => {
            *bytes = rest;
            number.into()
        }
        _ => base::leb128::take(bytes) as usize,
    }
}

/// The address of a list in its dictionary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListId {
    /// The position of a packed list in bytes, or the number of a growing one.
    pub(super) start: usize,
    /// The number of documents, including deleted ones.
    pub(crate) len: usize,
}

/// The documents that contain a term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Postings<'a> {
    /// The number of documents, including deleted ones.
    pub(crate) len: usize,
    /// The list and, if it is packed, everything after it.
    pub(super) bytes: &'a [u8],
    pub(super) classes: &'a [Class],
    pub(super) is_packed: bool,
}

/// Bounds on the postings of a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    pub(crate) last: DocId,
    pub(crate) frequency_max: u32,
    pub(crate) length_min: u32,
}

impl Summary {
    /// The bounds of any block.
    pub(crate) const ANY: Summary =
        Summary { last: DocId::MAX, frequency_max: u32::MAX, length_min: 0 };
}

/// Reads a list one block at a time.
pub(crate) struct Blocks<'a> {
    /// The postings after the current block.
    rest: Postings<'a>,
    has_summaries: bool,
    body: &'a [u8],
    len: usize,
    /// The lowest possible documents of the current and of the next block.
    starts: (usize, usize),
    documents: [DocId; BLOCK_LEN],
    /// In a packed block, the bits per gap, per class and per distance. Its classes and distances are read on demand.
    widths: [usize; 3],
    /// The numbers of the classes. In a packed block, only [`Blocks::classes`] sets them.
    classes: [u32; BLOCK_LEN],
    /// In a growing block, the distances.
    distances: Vec<u32>,
}

impl<'a> Postings<'a> {
    #[inline]
    pub(crate) fn blocks(self) -> Blocks<'a> {
        Blocks {
            rest: self,
            has_summaries: self.len >= SUMMARIZED_LEN_MIN,
            body: &[],
            len: 0,
            starts: (0, 0),
            documents: [0; BLOCK_LEN],
            widths: [0; 3],
            classes: [0; BLOCK_LEN],
            distances: Vec::new(),
        }
    }
}

/// Returns at least 57 bits, from the bit `start`.
#[inline]
fn bits_at(bytes: &[u8], start: usize) -> u64 {
    let word = bytes.get(start / 8..).and_then(<[u8]>::first_chunk).copied().unwrap_or(PADDING);
    u64::from_le_bytes(word) >> (start % 8)
}

#[inline]
fn number_at(bytes: &[u8], start: usize, width: usize) -> u32 {
    (bits_at(bytes, start) & ((1 << width) - 1)) as u32
}

/// Fills `numbers`, whose length is a multiple of 8, with the numbers of `width` bits from the bit `start` on.
fn unpack(bytes: &[u8], start: usize, width: usize, numbers: &mut [u32]) {
    /// The width up to which one word has 8 numbers.
    const NARROW_MAX: usize = 7;
    if width > NARROW_MAX {
        for (at, number) in numbers.iter_mut().enumerate() {
            *number = number_at(bytes, start + at * width, width);
        }
        return;
    }
    for (at, eight) in numbers.as_chunks_mut::<8>().0.iter_mut().enumerate() {
        let mut word = bits_at(bytes, start + 8 * at * width);
        for number in eight {
            *number = word as u32 & ((1 << width) - 1);
            word >>= width;
        }
    }
}

impl Blocks<'_> {
    /// Moves to the next block. In a packed list, that decodes no posting.
    #[inline]
    pub(crate) fn advance(&mut self) -> Option<Summary> {
        self.len = Some(self.rest.len.min(BLOCK_LEN)).filter(|&len| len > 0)?;
        self.rest.len -= self.len;
        let mut summary = Summary::ANY;
        let bytes = &mut self.rest.bytes;
        self.body = *bytes;
        if !self.rest.is_packed {
            let mut next = self.starts.1;
            self.distances.clear();
            for (document, class) in self.documents.iter_mut().zip(&mut self.classes).take(self.len)
            {
                next += take_number(bytes) + 1;
                (*document, *class) = ((next - 1) as DocId, take_number(bytes) as u32);
                let count = self.rest.classes[*class as usize].positions;
                self.distances.extend((0..count).map(|_| take_number(bytes) as u32));
            }
            summary.last = (next - 1) as DocId;
        } else if self.has_summaries {
            summary = Summary {
                last: take_number(bytes) as DocId,
                frequency_max: take_number(bytes) as u32,
                length_min: take_number(bytes) as u32,
            };
            let size = take_number(bytes);
            self.body = *bytes;
            *bytes = &bytes[size..];
        }
        self.starts = (self.starts.1, usize::from(summary.last) + 1);
        Some(summary)
    }

    /// Decodes the documents of the block.
    #[inline]
    pub(crate) fn decode(&mut self) {
        let Some((widths, bits)) = self.body.split_first_chunk().filter(|_| self.rest.is_packed)
        else {
            return;
        };
        let widths = usize::from(u16::from_le_bytes(*widths));
        (self.widths, self.body) = ([widths & 0x1f, widths >> 5 & 0x1f, widths >> 10], bits);
        let width = self.widths[0];
        let mut last = (self.starts.0 as DocId).wrapping_sub(1);
        let mask = ((1_u32 << width) - 1) as DocId;
        // One word has 4 gaps, because those of 15 bits start at the bit 0 or 4 of a byte, and those of 16 bits at 0.
        for (at, four) in
            self.documents.as_chunks_mut::<4>().0.iter_mut().take(self.len.div_ceil(4)).enumerate()
        {
            let mut word = bits_at(bits, 4 * at * width);
            for document in four {
                last = last.wrapping_add((word as DocId & mask).wrapping_add(1));
                (*document, word) = (last, word >> width);
            }
        }
    }

    #[inline]
    pub(crate) fn documents(&self) -> &[DocId] {
        &self.documents[..self.len]
    }

    #[inline]
    fn class_number(&self, at: usize) -> u32 {
        let [gap, class, _] = self.widths;
        if self.rest.is_packed {
            number_at(self.body, self.len * gap + at * class, class)
        } else {
            self.classes[at]
        }
    }

    /// Returns the class of the document at `at` in the decoded block.
    #[inline]
    pub(crate) fn class(&self, at: usize) -> &Class {
        &self.rest.classes[self.class_number(at) as usize]
    }

    /// Iterates over the classes of the decoded block, which is several times faster than [`Blocks::class`] for each.
    #[inline]
    pub(crate) fn classes(&mut self) -> impl Iterator<Item = &Class> {
        if self.rest.is_packed {
            let [gap, class, _] = self.widths;
            unpack(
                self.body,
                self.len * gap,
                class,
                &mut self.classes[..self.len.next_multiple_of(8)],
            );
        }
        self.classes[..self.len].iter().map(|&number| &self.rest.classes[number as usize])
    }

    /// Iterates over a range of the distances between the positions in the decoded block. Each posting starts at position 0.
    #[inline]
    pub(crate) fn distances(&self, range: std::ops::Range<usize>) -> impl Iterator<Item = u32> {
        let [gap, class, distance] = self.widths;
        range.map(move |at| {
            if self.rest.is_packed {
                number_at(self.body, self.len * (gap + class) + at * distance, distance)
            } else {
                self.distances[at]
            }
        })
    }
}

/// A posting list that can grow. Most are short enough to be stored inline.
#[derive(Clone, Debug, Default)]
pub(super) struct Builder {
    pub(super) bytes: SmallVec<[u8; 16]>,
    /// The document after the last one.
    next: u32,
    pub(super) len: u32,
}

impl Builder {
    /// Appends a document, unless it is already the last one. Returns whether it did.
    pub(super) fn push(&mut self, document: DocId, class: u32, distances: &[u32]) -> bool {
        let Some(gap) = u32::from(document).checked_sub(self.next) else { return false };
        for &number in [gap, class].iter().chain(distances) {
            push_number(&mut self.bytes, number as usize);
        }
        (self.next, self.len) = (self.next + gap + 1, self.len + 1);
        true
    }

    pub(super) fn heap_bytes(&self) -> usize {
        if self.bytes.spilled() { self.bytes.capacity() } else { 0 }
    }
}

/// Collects the postings of one term from several lists, and packs them.
#[derive(Default)]
pub(super) struct Packer {
    documents: Vec<DocId>,
    classes: Vec<u32>,
    distances: Vec<u32>,
    block: Vec<u32>,
}

impl Packer {
    pub(super) fn len(&self) -> usize {
        self.documents.len()
    }

    /// Appends the postings that have a new number. `renumber` returns the new number of a class.
    pub(super) fn append(
        &mut self,
        list: Postings<'_>,
        numbers: &[Option<DocId>],
        mut renumber: impl FnMut(u32) -> u32,
    ) {
        let mut blocks = list.blocks();
        while blocks.advance().is_some() {
            blocks.decode();
            let mut end = 0;
            for (at, &old) in blocks.documents().iter().enumerate() {
                let start = end;
                let class = blocks.class_number(at);
                end += list.classes[class as usize].positions as usize;
                if let Some(new) = numbers[usize::from(old)] {
                    self.documents.push(new);
                    self.classes.push(renumber(class));
                    self.distances.extend(blocks.distances(start..end));
                }
            }
        }
    }

    /// Writes and removes the postings. `lengths` are those of the documents.
    pub(super) fn pack(&mut self, all: &[Class], lengths: &Integers, out: &mut Vec<u8>) {
        let mut next = 0;
        let mut rest = &self.distances[..];
        for (documents, numbers) in
            self.documents.chunks(BLOCK_LEN).zip(self.classes.chunks(BLOCK_LEN))
        {
            let classes = || numbers.iter().map(|&number| &all[number as usize]);
            let count = classes().map(|class| class.positions as usize).sum();
            self.block.clear();
            self.block.extend(documents.iter().map(|&document| {
                u32::from(document) - std::mem::replace(&mut next, u32::from(document) + 1)
            }));
            let runs = [&self.block[..], numbers, rest.split_off(..count).unwrap_or_default()];
            let widths = runs
                .map(|run| u32::BITS - run.iter().fold(0, |all, one| all | one).leading_zeros());
            if self.documents.len() >= SUMMARIZED_LEN_MIN {
                let frequency = classes().map(|class| class.frequency).max().unwrap_or(0);
                let length =
                    documents.iter().map(|&one| lengths.get(one.into())).min().unwrap_or(0);
                let bits: usize =
                    runs.iter().zip(widths).map(|(run, width)| run.len() * width as usize).sum();
                for number in
                    [next as usize - 1, frequency as usize, length as usize, 2 + bits.div_ceil(8)]
                {
                    push_number(out, number);
                }
            }
            out.extend(((widths[0] | widths[1] << 5 | widths[2] << 10) as u16).to_le_bytes());
            write_bits(runs, widths, out);
        }
        self.documents.clear();
        self.classes.clear();
        self.distances.clear();
    }
}

/// Writes each run with its width, and pads the last byte.
fn write_bits(runs: [&[u32]; 3], widths: [u32; 3], out: &mut Vec<u8>) {
    let mut word = 0_u64;
    let mut bits = 0;
    for (run, width) in runs.into_iter().zip(widths) {
        for &number in run {
            (word, bits) = (word | u64::from(number) << bits, bits + width);
            if bits >= u32::BITS {
                out.extend((word as u32).to_le_bytes());
                (word, bits) = (word >> u32::BITS, bits - u32::BITS);
            }
        }
    }
    out.extend_from_slice(&word.to_le_bytes()[..bits.div_ceil(8) as usize]);
}
