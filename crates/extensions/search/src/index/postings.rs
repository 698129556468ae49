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

use super::DocId;
use super::integers::Integers;
use crate::schema::field::FieldMask;
use smallvec::SmallVec;

/// The number of postings in every block but the last.
const BLOCK_LEN: usize = 128;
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

pub(super) fn push_number(out: &mut impl Extend<u8>, mut number: usize) {
    while number >= 0x80 {
        out.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    out.extend([number as u8]);
}

/// Reads a number, or returns 0 at the end.
#[inline]
pub(super) fn take_number(bytes: &mut &[u8]) -> usize {
    let (mut number, mut shift) = (0, 0);
    while let Some(&byte) = bytes.split_off_first() {
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

/// A term and the documents that contain it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Postings<'a> {
    pub(crate) term: &'a [u8],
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
    classes: [u32; BLOCK_LEN],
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
            classes: [0; BLOCK_LEN],
        }
    }
}

/// Iterates over `count` numbers of `width` bits, from the bit `start`.
#[inline]
fn unpack(bytes: &[u8], start: usize, width: usize, count: usize) -> impl Iterator<Item = u32> {
    let mask = (1 << width) - 1;
    (0..count).map(move |at| {
        let bit = start + at * width;
        let word = bytes.get(bit / 8..).and_then(<[u8]>::first_chunk).copied().unwrap_or(PADDING);
        (u64::from_le_bytes(word) >> (bit % 8) & mask) as u32
    })
}

impl Blocks<'_> {
    /// Moves to the next block. In a packed list, that decodes no posting.
    #[inline]
    pub(crate) fn advance(&mut self) -> Option<Summary> {
        self.len = Some(self.rest.len.min(BLOCK_LEN)).filter(|&len| len > 0)?;
        self.rest.len -= self.len;
        let (mut summary, bytes) = (Summary::ANY, &mut self.rest.bytes);
        self.body = *bytes;
        if !self.rest.is_packed {
            let mut next = self.starts.1;
            for (document, class) in self.documents.iter_mut().zip(&mut self.classes).take(self.len)
            {
                next += take_number(bytes) + 1;
                (*document, *class) = ((next - 1) as DocId, take_number(bytes) as u32);
                (0..self.rest.classes[*class as usize].positions)
                    .for_each(|_| _ = take_number(bytes));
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

    /// Returns the bits per gap, per class and per distance, and the bytes after them.
    #[inline]
    fn widths(&self) -> ([usize; 3], &[u8]) {
        let widths = usize::from(u16::from_le_bytes([self.body[0], self.body[1]]));
        ([widths & 0x1f, widths >> 5 & 0x1f, widths >> 10], &self.body[2..])
    }

    /// Decodes the documents of the block, and with `has_classes` their classes.
    #[inline]
    pub(crate) fn decode(&mut self, has_classes: bool) {
        if !self.rest.is_packed {
            return;
        }
        let ([gap, class, _], len) = (self.widths().0, self.len);
        let (bits, mut next) = (&self.body[2..], self.starts.0 as u32);
        for (document, gap) in self.documents.iter_mut().zip(unpack(bits, 0, gap, len)) {
            next += gap + 1;
            *document = (next - 1) as DocId;
        }
        if has_classes {
            for (own, class) in self.classes.iter_mut().zip(unpack(bits, len * gap, class, len)) {
                *own = class;
            }
        }
    }

    #[inline]
    pub(crate) fn documents(&self) -> &[DocId] {
        &self.documents[..self.len]
    }

    /// Returns the class of the document at `at` in the decoded block.
    #[inline]
    pub(crate) fn class(&self, at: usize) -> &Class {
        &self.rest.classes[self.classes[at] as usize]
    }

    /// Replaces `out` with the distances between the positions in the decoded block. Each posting starts at position 0.
    pub(crate) fn distances(&self, out: &mut Vec<u32>) {
        let counts = (0..self.len).map(|at| self.class(at).positions as usize);
        out.clear();
        if self.rest.is_packed {
            let ([gap, class, distance], bits) = self.widths();
            return out.extend(unpack(bits, self.len * (gap + class), distance, counts.sum()));
        }
        let bytes = &mut { self.body };
        for count in counts {
            let _gap_and_class = (take_number(bytes), take_number(bytes));
            out.extend((0..count).map(|_| take_number(bytes) as u32));
        }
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
            blocks.decode(true);
            blocks.distances(&mut self.block);
            let mut rest = &self.block[..];
            for (at, &old) in blocks.documents().iter().enumerate() {
                let distances = rest.split_off(..blocks.class(at).positions as usize);
                if let Some(new) = numbers[usize::from(old)] {
                    self.documents.push(new);
                    self.classes.push(renumber(blocks.classes[at]));
                    self.distances.extend_from_slice(distances.unwrap_or_default());
                }
            }
        }
    }

    /// Writes and removes the postings. `lengths` are those of the documents.
    pub(super) fn pack(&mut self, all: &[Class], lengths: &Integers, out: &mut Vec<u8>) {
        let (mut next, mut rest) = (0, &self.distances[..]);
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
    let (mut word, mut bits) = (0_u64, 0);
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
