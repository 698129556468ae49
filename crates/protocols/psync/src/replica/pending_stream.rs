//! Buffers stream bytes until the preceding snapshot is loaded and they can be applied.

use std::collections::VecDeque;

/// The capacity of a block. Small reads share a block.
const BLOCK_BYTES: usize = 64 << 10;

/// A FIFO buffer of stream bytes.
#[derive(Debug, Default)]
pub(super) struct PendingStream {
    blocks: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The peak number of buffered bytes.
    peak: usize,
}

impl PendingStream {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn peak(&self) -> usize {
        self.peak
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len();
        self.peak = self.peak.max(self.bytes);
        match self.blocks.back_mut() {
            Some(last) if last.capacity() - last.len() >= bytes.len() => {
                last.extend_from_slice(bytes);
            }
            _ => {
                let mut block = Vec::with_capacity(bytes.len().max(BLOCK_BYTES));
                block.extend_from_slice(bytes);
                self.blocks.push_back(block);
            }
        }
    }

    /// Removes and returns the oldest block.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        let block = self.blocks.pop_front()?;
        self.bytes -= block.len();
        Some(block)
    }

    pub(super) fn clear(&mut self) {
        *self = PendingStream { peak: self.peak, ..PendingStream::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_bytes_in_order() {
        let mut pending = PendingStream::default();
        let mut expected = Vec::new();
        for round in 0..2000_usize {
            let piece = vec![u8::try_from(round % 251).unwrap(); round % 300];
            pending.push(&piece);
            expected.extend(piece);
        }
        assert_eq!((pending.bytes(), pending.peak()), (expected.len(), expected.len()));
        assert!(
            pending.blocks.len() <= expected.len() / BLOCK_BYTES + 1,
            "small pieces share blocks"
        );
        let mut got = Vec::new();
        while let Some(block) = pending.pop() {
            got.extend(block);
        }
        assert!(got == expected && pending.is_empty());
        pending.push(b"x");
        pending.clear();
        assert!(pending.pop().is_none() && pending.peak() == expected.len());
    }
}
