//! Queues the replies that a peer has not read yet, in chunks. Appending moves no existing chunk, and a chunk is freed
//! as soon as it is sent. Chunks have no spare capacity.

use std::collections::VecDeque;

/// The minimum amount of unsent output that becomes a chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// The sent prefix of a chunk is freed once it reaches this size, because a chunk can be one very large reply.
const SENT_BYTES_MAX: usize = 1 << 20;

/// A FIFO queue of output chunks.
#[derive(Debug, Default)]
pub(crate) struct OutputQueue {
    chunks: VecDeque<Vec<u8>>,
    /// The number of bytes of the first chunk that have been sent.
    sent: usize,
    /// The total number of unsent bytes.
    len: usize,
}

impl OutputQueue {
    /// Returns the number of unsent bytes.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the memory in use, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.len + self.sent
    }

    /// Moves `output`, whose first `sent` bytes have been sent, into the queue if the remainder is large enough for a
    /// chunk.
    pub(crate) fn take(&mut self, output: &mut Vec<u8>, sent: &mut usize) {
        if output.len() - *sent < CHUNK_BYTES {
            return;
        }
        let mut chunk = std::mem::take(output);
        chunk.drain(..std::mem::take(sent));
        chunk.shrink_to_fit();
        self.len += chunk.len();
        self.chunks.push_back(chunk);
    }

    /// Returns the next bytes to send.
    #[inline]
    pub(crate) fn front(&self) -> Option<&[u8]> {
        self.chunks.front().and_then(|chunk| chunk.get(self.sent..))
    }

    /// Marks the first `count` bytes of the front chunk as sent.
    pub(crate) fn advance(&mut self, count: usize) {
        self.sent += count;
        self.len -= count;
        let Some(chunk) = self.chunks.front_mut() else { return };
        if self.sent == chunk.len() {
            self.chunks.pop_front();
            self.sent = 0;
        } else if self.sent >= SENT_BYTES_MAX && self.sent >= chunk.len() / 2 {
            chunk.drain(..std::mem::take(&mut self.sent));
            chunk.shrink_to_fit();
        }
    }

    /// Removes and returns the unsent part of the first chunk.
    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let mut chunk = self.chunks.pop_front()?;
        chunk.drain(..std::mem::take(&mut self.sent));
        self.len -= chunk.len();
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_sent_in_order_and_have_no_spare_capacity() {
        let (mut queue, mut output, mut sent) = (OutputQueue::default(), vec![0; CHUNK_BYTES], 1);
        queue.take(&mut output, &mut sent);
        assert_eq!((queue.len(), output.len(), sent), (0, CHUNK_BYTES, 1), "too small for a chunk");
        output.reserve_exact(3 * CHUNK_BYTES);
        output.push(1);
        queue.take(&mut output, &mut sent);
        assert_eq!((queue.len(), output.capacity(), sent), (CHUNK_BYTES, 0, 0));
        output = vec![2; 2 * CHUNK_BYTES];
        queue.take(&mut output, &mut sent);
        assert_eq!((queue.len(), queue.memory()), (3 * CHUNK_BYTES, 3 * CHUNK_BYTES));
        assert!(queue.chunks.iter().all(|chunk| chunk.capacity() == chunk.len()));
        queue.advance(CHUNK_BYTES - 1);
        assert_eq!(queue.front(), Some(&[1][..]));
        queue.advance(1);
        queue.advance(5);
        assert_eq!((queue.len(), queue.memory()), (2 * CHUNK_BYTES - 5, 2 * CHUNK_BYTES));
        assert_eq!(queue.pop(), Some(vec![2; 2 * CHUNK_BYTES - 5]));
        assert_eq!((queue.len(), queue.memory(), queue.pop()), (0, 0, None));
    }

    #[test]
    fn large_chunk_frees_its_sent_prefix() {
        let (mut queue, mut output) = (OutputQueue::default(), vec![0; 8 * SENT_BYTES_MAX]);
        queue.take(&mut output, &mut 0);
        while queue.len() > SENT_BYTES_MAX {
            queue.advance(SENT_BYTES_MAX / 2);
            assert!(queue.memory() <= 2 * queue.len() + SENT_BYTES_MAX, "{}", queue.len());
        }
    }
}
