//! A byte array of fixed length in copy-on-write chunks of 4 KB.
//!
//! A clone copies one pointer per chunk, and a write to a shared chunk copies only that chunk. A snapshot can therefore
//! serialize a large table without holding a lock. Positions are computed from validated dimensions, so one that is out
//! of range is a bug, and panics.

use std::ops::Range;
use std::sync::Arc;
use values::Field;
use values::RelocationStep;

/// The bytes in a chunk. With its two reference counts, a chunk fills an allocation of 4,096 bytes. The length is a
/// multiple of 8, so no counter spans two chunks.
const CHUNK_BYTES: usize = 4080;

/// The pointer to a chunk and its reference counts.
const CHUNK_OVERHEAD_BYTES: usize = 32;

/// The largest array that is copied into one string when it is saved, so that it can be compressed.
const CONTIGUOUS_BYTES_MAX: usize = 1 << 20;

/// A byte array. All chunks but the last are full.
#[derive(Clone, Debug)]
pub(crate) struct Chunks {
    chunks: Box<[Arc<[u8]>]>,
    len: usize,
}

impl Chunks {
    /// Allocates `len` zero bytes.
    pub(crate) fn zeroed(len: usize) -> Chunks {
        static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];
        let chunk = |start: usize| Arc::from(&ZEROS[..CHUNK_BYTES.min(len - start)]);
        Chunks { chunks: (0..len).step_by(CHUNK_BYTES).map(chunk).collect(), len }
    }

    /// Copies `bytes`.
    pub(crate) fn copy_of(bytes: &[u8]) -> Chunks {
        Chunks { chunks: bytes.chunks(CHUNK_BYTES).map(Arc::from).collect(), len: bytes.len() }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.len + self.chunks.len() * CHUNK_OVERHEAD_BYTES
    }

    #[inline]
    pub(crate) fn byte(&self, at: usize) -> u8 {
        self.chunks[at / CHUNK_BYTES][at % CHUNK_BYTES]
    }

    #[inline]
    pub(crate) fn byte_mut(&mut self, at: usize) -> &mut u8 {
        &mut Arc::make_mut(&mut self.chunks[at / CHUNK_BYTES])[at % CHUNK_BYTES]
    }

    /// Returns the little-endian 32-bit word with the given index.
    #[inline]
    pub(crate) fn word(&self, index: usize) -> u32 {
        let (words, _) = self.chunks[index / (CHUNK_BYTES / 4)].as_chunks();
        u32::from_le_bytes(words[index % (CHUNK_BYTES / 4)])
    }

    /// Replaces the little-endian 32-bit word with the given index.
    #[inline]
    pub(crate) fn set_word(&mut self, index: usize, word: u32) {
        let (words, _) = Arc::make_mut(&mut self.chunks[index / (CHUNK_BYTES / 4)]).as_chunks_mut();
        words[index % (CHUNK_BYTES / 4)] = word.to_le_bytes();
    }

    /// Returns a copy of the bytes in `range`.
    pub(crate) fn read(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        while bytes.len() < range.len() {
            let at = range.start + bytes.len();
            let rest = &self.chunks[at / CHUNK_BYTES][at % CHUNK_BYTES..];
            assert!(!rest.is_empty(), "the range is within the array");
            bytes.extend_from_slice(&rest[..rest.len().min(range.end - at)]);
        }
        bytes
    }

    /// Overwrites the bytes from `at` on. Returns false, and changes nothing, if they do not fit.
    pub(crate) fn write(&mut self, mut at: usize, mut bytes: &[u8]) -> bool {
        if at.saturating_add(bytes.len()) > self.len {
            return false;
        }
        while !bytes.is_empty() {
            let rest = &mut Arc::make_mut(&mut self.chunks[at / CHUNK_BYTES])[at % CHUNK_BYTES..];
            let len = rest.len().min(bytes.len());
            rest[..len].copy_from_slice(&bytes[..len]);
            (at, bytes) = (at + len, &bytes[len..]);
        }
        true
    }

    /// Writes the array as one string field.
    pub(crate) fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        match &*self.chunks {
            [only] => write(Field::Bytes(only)),
            chunks if self.len <= CONTIGUOUS_BYTES_MAX => write(Field::Bytes(&chunks.concat())),
            chunks => write(Field::Chunks(chunks)),
        }
    }

    /// Relocates the last chunk. The allocator does not share pages among full ones.
    pub(crate) fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.chunks.last_mut().into_iter().for_each(|chunk| step.mover.shared(chunk));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;

    #[test]
    fn behaves_like_a_vector() {
        let mut random = Random::from_seed(1);
        let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
        for len in [8, CHUNK_BYTES, CHUNK_BYTES + 8, 3 * CHUNK_BYTES] {
            let mut chunks = Chunks::zeroed(len);
            let mut model = vec![0; len];
            for round in 0..100_u8 {
                let at = below(len);
                let bytes = vec![round; below(len)];
                let target = model.get_mut(at..at + bytes.len());
                assert_eq!(chunks.write(at, &bytes), target.is_some());
                if let Some(target) = target {
                    target.copy_from_slice(&bytes);
                }
                let index = below(len / 4);
                chunks.set_word(index, 0x0403_0201);
                model[index * 4..][..4].copy_from_slice(&[1, 2, 3, 4]);
                assert_eq!(chunks.read(at..len), model[at..]);
                assert_eq!(Chunks::copy_of(&model).word(index), 0x0403_0201);
            }
        }
    }

    #[test]
    fn a_write_copies_only_its_chunk() {
        let mut chunks = Chunks::zeroed(3 * CHUNK_BYTES);
        let snapshot = chunks.clone();
        *chunks.byte_mut(CHUNK_BYTES) = 1;
        assert_eq!((snapshot.byte(CHUNK_BYTES), chunks.byte(CHUNK_BYTES)), (0, 1));
        let is_shared = |at: usize| Arc::ptr_eq(&chunks.chunks[at], &snapshot.chunks[at]);
        assert_eq!([0, 1, 2].map(is_shared), [true, false, true]);
    }
}
