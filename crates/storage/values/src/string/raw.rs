//! A long string that snapshot scans can save while it is modified in place.
//!
//! For a scan, the string is a sequence of chunks, each with an epoch. The epochs exist only while a scan is saving the
//! string. A writer first saves the chunks that it is about to modify, so a change copies a few kilobytes at most once
//! per chunk and scan, regardless of the length of the string.

use super::buffer::{Buffer, SharedBytes};
use crate::fragment::{
    CHUNK_BYTES, CollectionHeader, Fragment, FragmentSinks, Fragmented, Position, STEP_BYTES,
};
use crate::journal::{COPIED_BYTES_MAX, Journal, Journaled};
use crate::{Kind, Value};
use std::mem;
use std::ops::{Deref, Range};
use structures::Mover;

/// A string in a separate allocation.
#[derive(Debug)]
pub enum RawString {
    /// No scan is saving the string, and it has no journal.
    Plain(Buffer),
    /// A scan is saving the string or its journal is recording, or that was recently the case.
    Chunked(Box<Chunked>),
}

/// A string with its attached sinks and the epochs of its chunks.
#[derive(Debug, Default)]
pub struct Chunked {
    bytes: Buffer,
    sinks: FragmentSinks,
    /// The epoch of each chunk. Chunks that were appended later have no epoch yet and are newer than every sink.
    epochs: Vec<u32>,
    journal: Journal<Vec<PreviousBytes>>,
}

/// The length of a string before a change, and the bytes at `start` that the change may overwrite.
#[derive(Debug)]
struct PreviousBytes {
    len: usize,
    start: usize,
    bytes: Box<[u8]>,
}

static NO_SINKS: FragmentSinks = FragmentSinks::none();

impl RawString {
    /// Returns the bytes for modification. The caller may modify only the range `changes`, and may append.
    #[inline]
    pub fn change(&mut self, changes: Range<usize>) -> &mut Vec<u8> {
        if let RawString::Chunked(chunked) = self {
            chunked.record(&changes);
            if !chunked.sinks.is_empty() {
                chunked.save(changes);
            } else if !chunked.journal.is_recording() {
                *self = RawString::Plain(mem::take(&mut chunked.bytes));
            }
        }
        match self {
            RawString::Plain(bytes) => bytes.make_mut(),
            RawString::Chunked(chunked) => chunked.bytes.make_mut(),
        }
    }

    /// Returns the bytes if they are reference-counted.
    #[inline]
    pub fn shared(&self) -> Option<&SharedBytes> {
        if let Buffer::Shared(shared) = self.buffer() { Some(shared) } else { None }
    }

    #[inline]
    fn buffer(&self) -> &Buffer {
        match self {
            RawString::Plain(bytes) => bytes,
            RawString::Chunked(chunked) => &chunked.bytes,
        }
    }

    /// Returns the heap usage in bytes. O(1).
    pub fn heap_bytes(&self) -> usize {
        match self {
            RawString::Plain(bytes) => bytes.capacity(),
            RawString::Chunked(chunked) => {
                chunked.bytes.capacity()
                    + chunked.epochs.capacity() * size_of::<u32>()
                    + size_of::<Chunked>()
            }
        }
    }

    fn chunked_mut(&mut self) -> &mut Chunked {
        if let RawString::Plain(bytes) = self {
            let mut chunked = Box::<Chunked>::default();
            chunked.bytes = mem::take(bytes);
            *self = RawString::Chunked(chunked);
        }
        match self {
            RawString::Chunked(chunked) => chunked,
            RawString::Plain(_) => unreachable!("the string was just converted"),
        }
    }
}

impl Chunked {
    /// Records the range `changes`, which is about to change, in the journal.
    fn record(&mut self, changes: &Range<usize>) {
        self.journal.record(|| {
            let len = self.bytes.len();
            let start = changes.start.min(len);
            let bytes = self.bytes.get(start..changes.end.min(len)).unwrap_or_default().into();
            PreviousBytes { len, start, bytes }
        });
    }

    /// Assigns an epoch to chunks that were appended after the newest sink was attached.
    fn fit(&mut self) {
        let chunks = self.bytes.len().div_ceil(CHUNK_BYTES);
        self.epochs.resize(chunks, self.sinks.epoch());
    }

    /// Saves the chunks that overlap `changes`, and the partial last chunk if bytes are appended.
    #[cold]
    fn save(&mut self, changes: Range<usize>) {
        self.fit();
        let len = self.bytes.len();
        let first = changes.start.min(len) / CHUNK_BYTES;
        let chunks = first..changes.end.min(len).div_ceil(CHUNK_BYTES);
        let Some(epochs) = self.epochs.get_mut(chunks) else { return };
        let chunks = self.bytes.chunks(CHUNK_BYTES).enumerate().skip(first);
        for (epoch, (at, chunk)) in epochs.iter_mut().zip(chunks) {
            let fragment = Fragment::Chunk(at, chunk);
            *epoch = self.sinks.raise(*epoch, |sink| sink.save(fragment));
        }
    }

    fn save_some(&mut self, scan_epoch: u32, position: &mut Position) -> bool {
        self.fit();
        let first = if let Position::Cursor(at) = position { *at } else { 0 };
        let first = usize::try_from(first).unwrap_or(usize::MAX);
        let end = (first + STEP_BYTES / CHUNK_BYTES).min(self.epochs.len());
        let chunks = self.bytes.chunks(CHUNK_BYTES).enumerate().skip(first);
        let epochs = self.epochs.get_mut(first..end).unwrap_or_default();
        for (epoch, (at, chunk)) in epochs.iter_mut().zip(chunks) {
            let fragment = Fragment::Chunk(at, chunk);
            *epoch = self.sinks.raise_to(*epoch, scan_epoch, |sink| sink.save(fragment));
        }
        *position = Position::Cursor(end as u64);
        end < self.epochs.len()
    }
}

impl Journaled for RawString {
    fn is_recording(&self) -> bool {
        matches!(self, RawString::Chunked(chunked) if chunked.journal.is_recording())
    }

    fn start_journal(&mut self) {
        self.chunked_mut().journal.start(Vec::new);
    }

    fn commit(&mut self) {
        if let RawString::Chunked(chunked) = self {
            chunked.journal.finish();
        }
    }

    fn roll_back(&mut self) {
        let RawString::Chunked(chunked) = self else { return };
        // Scans have already received every chunk that changed.
        for PreviousBytes { len, start, bytes } in chunked.journal.unwind() {
            let string = chunked.bytes.make_mut();
            string.resize(len, 0);
            if let Some(target) = string.get_mut(start..start + bytes.len()) {
                target.copy_from_slice(&bytes);
            }
        }
    }
}

impl Fragmented for RawString {
    fn sinks(&self) -> &FragmentSinks {
        match self {
            RawString::Plain(_) => &NO_SINKS,
            RawString::Chunked(chunked) => &chunked.sinks,
        }
    }

    fn sinks_mut(&mut self) -> &mut FragmentSinks {
        let chunked = self.chunked_mut();
        chunked.fit();
        &mut chunked.sinks
    }

    fn outline(&self) -> CollectionHeader {
        CollectionHeader { kind: Kind::String, len: self.len(), soonest: None }
    }

    fn heap_bytes(&self) -> usize {
        RawString::heap_bytes(self)
    }

    fn save_some(&mut self, scan_epoch: u32, position: &mut Position) -> bool {
        self.chunked_mut().save_some(scan_epoch, position)
    }
}

impl Value for RawString {
    fn kind(&self) -> Kind {
        Kind::String
    }

    /// Returns false, because an empty string is a valid value.
    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        RawString::heap_bytes(self)
    }

    fn fragmented(&self) -> Option<&dyn Fragmented> {
        Some(self)
    }

    fn fragmented_mut(&mut self) -> Option<&mut dyn Fragmented> {
        Some(self)
    }

    fn journaled(&self) -> Option<&dyn Journaled> {
        (self.is_recording() || self.len() > COPIED_BYTES_MAX).then_some(self)
    }

    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        self.journaled().is_some().then_some(self)
    }

    fn relocate(&mut self, _: u128, _: usize, mover: &mut Mover) -> u128 {
        let buffer = match self {
            RawString::Plain(bytes) => bytes,
            RawString::Chunked(chunked) => {
                mover.boxed(chunked);
                mover.vec(&mut chunked.epochs);
                &mut chunked.bytes
            }
        };
        // A shared string has whole pages to itself, so it causes no fragmentation.
        if let Buffer::Owned(bytes) = buffer {
            mover.vec(bytes);
        }
        0
    }
}

impl Drop for Chunked {
    fn drop(&mut self) {
        if !self.sinks.is_empty() {
            self.fit();
            let bytes = mem::take(&mut self.bytes);
            let epochs = mem::take(&mut self.epochs);
            let journal = Journal::default();
            self.sinks.transfer(|sinks| {
                Box::new(RawString::Chunked(Box::new(Chunked { bytes, sinks, epochs, journal })))
            });
        }
    }
}

impl From<Vec<u8>> for RawString {
    fn from(bytes: Vec<u8>) -> RawString {
        RawString::Plain(bytes.into())
    }
}

impl From<SharedBytes> for RawString {
    fn from(bytes: SharedBytes) -> RawString {
        RawString::Plain(Buffer::Shared(bytes))
    }
}

impl Deref for RawString {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.buffer()
    }
}

impl Clone for RawString {
    fn clone(&self) -> RawString {
        self.to_vec().into()
    }
}

impl PartialEq for RawString {
    fn eq(&self, other: &RawString) -> bool {
        **self == **other
    }
}

impl Eq for RawString {}
