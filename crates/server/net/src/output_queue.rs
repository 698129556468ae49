//! Queues the replies that a peer has not read yet, in chunks. Appending moves no existing chunk, and a chunk is freed
//! as soon as it is sent. Chunks have no spare capacity.

use engine::connections::frame::Frame;
use engine::large_values::SharedBytes;
use std::collections::VecDeque;
use std::ops::Deref;

/// The minimum amount of unsent output that becomes a chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// The sent prefix of a chunk is freed once it reaches this size, because a chunk can be one very large reply.
const SENT_BYTES_MAX: usize = 1 << 20;

/// Later chunks count in full toward the memory of a connection, so that computing it takes constant time.
const DIVIDED_CHUNKS_MAX: usize = 32;

/// A part of a connection's output.
#[derive(Debug)]
pub(crate) enum Chunk {
    /// Encoded replies.
    Owned(Vec<u8>),
    /// A large value of the keyspace, from this offset on.
    Shared(SharedBytes, usize),
    /// A message for several subscribers, from this offset on.
    Message(Frame, usize),
}

impl Chunk {
    fn owned_bytes(&self) -> usize {
        match self {
            Chunk::Owned(bytes) => bytes.len(),
            Chunk::Shared(..) | Chunk::Message(..) => 0,
        }
    }

    /// Removes the first `count` bytes.
    fn skip(&mut self, count: usize) {
        match self {
            Chunk::Owned(bytes) => {
                bytes.drain(..count);
                bytes.shrink_to_fit();
            }
            Chunk::Shared(_, start) | Chunk::Message(_, start) => *start += count,
        }
    }
}

impl Deref for Chunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Chunk::Owned(bytes) => bytes,
            Chunk::Message(frame, start) => frame.get(*start..).unwrap_or_default(),
            Chunk::Shared(bytes, start) => bytes.get(*start..).unwrap_or_default(),
        }
    }
}

/// A FIFO queue of output chunks.
#[derive(Debug, Default)]
pub(crate) struct OutputQueue {
    chunks: VecDeque<Chunk>,
    /// The number of bytes of the first chunk that have been sent.
    sent: usize,
    /// The total number of unsent bytes.
    len: usize,
    /// The total length of the chunks that are not shared.
    owned_bytes: usize,
}

impl OutputQueue {
    /// Returns the number of unsent bytes.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the memory of the encoded replies, without the shared values.
    pub(crate) fn owned_bytes(&self) -> usize {
        self.owned_bytes + self.chunks.capacity() * size_of::<Chunk>()
    }

    /// Returns the memory in use, in bytes. A shared value is divided among its references.
    pub(crate) fn memory(&self) -> usize {
        let of_others = self.chunks.iter().take(DIVIDED_CHUNKS_MAX).map(|chunk| match chunk {
            Chunk::Owned(_) => 0,
            Chunk::Message(frame, _) => chunk.len() - chunk.len() / frame.references(),
            Chunk::Shared(bytes, _) => chunk.len() - chunk.len() / bytes.references(),
        });
        self.len + self.sent - of_others.sum::<usize>()
    }

    /// Moves `output`, whose first `sent` bytes have been sent, into the queue if the remainder is large enough for a
    /// chunk.
    pub(crate) fn take(&mut self, output: &mut Vec<u8>, sent: &mut usize) {
        if output.len() - *sent < CHUNK_BYTES {
            return;
        }
        let mut chunk = Chunk::Owned(std::mem::take(output));
        chunk.skip(std::mem::take(sent));
        self.push(chunk);
    }

    /// Appends a chunk.
    pub(crate) fn push(&mut self, chunk: Chunk) {
        self.len += chunk.len();
        self.owned_bytes += chunk.owned_bytes();
        self.chunks.push_back(chunk);
    }

    /// Puts a chunk from [`OutputQueue::pop`] back, of which `sent` bytes have been sent. Nothing else was sent since.
    pub(crate) fn restore(&mut self, mut chunk: Chunk, sent: usize) {
        if sent < chunk.len() {
            chunk.skip(sent);
            self.push(chunk);
            self.chunks.rotate_right(1);
        }
    }

    /// Iterates over the unsent parts of the chunks.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(self.sent).chain(std::iter::repeat(0));
        self.chunks.iter().zip(starts).map(|(chunk, start)| chunk.get(start..).unwrap_or_default())
    }

    /// Marks the first `count` bytes as sent. They must be in the queue.
    pub(crate) fn advance(&mut self, count: usize) {
        self.sent += count;
        self.len -= count;
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.len() <= self.sent) {
            self.sent -= chunk.len();
            self.owned_bytes -= chunk.owned_bytes();
        }
        // Freeing the prefix moves the rest of the chunk. Waiting for half of it keeps the total cost linear.
        if let Some(chunk) = self.chunks.front_mut()
            && self.sent >= SENT_BYTES_MAX.max(chunk.len() / 2)
        {
            self.owned_bytes -= chunk.owned_bytes().min(self.sent);
            chunk.skip(std::mem::take(&mut self.sent));
        }
    }

    /// Removes and returns the unsent part of the first chunk.
    pub(crate) fn pop(&mut self) -> Option<Chunk> {
        let mut chunk = self.chunks.pop_front()?;
        self.owned_bytes -= chunk.owned_bytes();
        chunk.skip(std::mem::take(&mut self.sent));
        self.len -= chunk.len();
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_sent_in_order_and_have_no_spare_capacity() {
        let mut queue = OutputQueue::default();
        let mut output = vec![0; CHUNK_BYTES];
        let mut sent = 1;
        queue.take(&mut output, &mut sent);
        assert_eq!((queue.len(), output.len(), sent), (0, CHUNK_BYTES, 1), "too small for a chunk");
        output.reserve_exact(3 * CHUNK_BYTES);
        output.push(1);
        queue.take(&mut output, &mut sent);
        assert_eq!((queue.len(), output.capacity(), sent), (CHUNK_BYTES, 0, 0));
        output = vec![2; 2 * CHUNK_BYTES];
        queue.take(&mut output, &mut sent);
        assert_eq!((queue.len(), queue.memory()), (3 * CHUNK_BYTES, 3 * CHUNK_BYTES));
        assert!(
            queue.chunks.iter().all(
                |chunk| matches!(chunk, Chunk::Owned(bytes) if bytes.capacity() == bytes.len())
            )
        );
        queue.advance(CHUNK_BYTES - 1);
        assert_eq!(queue.parts().next(), Some(&[1][..]));
        queue.advance(6);
        assert_eq!((queue.len(), queue.memory()), (2 * CHUNK_BYTES - 5, 2 * CHUNK_BYTES));
        assert_eq!(*queue.pop().unwrap(), vec![2; 2 * CHUNK_BYTES - 5]);
        assert_eq!((queue.len(), queue.memory(), queue.pop().is_none()), (0, 0, true));
    }

    #[test]
    fn a_shared_value_is_counted_once() {
        let value = SharedBytes::from(vec![0; 6_000]);
        let mut queues = [(); 2].map(|()| OutputQueue::default());
        for queue in &mut queues {
            queue.push(Chunk::Shared(value.clone(), 0));
        }
        assert_eq!(queues.each_ref().map(OutputQueue::memory), [2_000; 2]);
        drop(value);
        assert_eq!(queues.each_ref().map(OutputQueue::memory), [3_000; 2]);
        assert_eq!(queues[0].len(), 6_000);
    }

    #[test]
    fn large_chunk_frees_its_sent_prefix() {
        let mut queue = OutputQueue::default();
        let mut output = vec![0; 8 * SENT_BYTES_MAX];
        queue.take(&mut output, &mut 0);
        while queue.len() > SENT_BYTES_MAX {
            queue.advance(SENT_BYTES_MAX / 2);
            assert!(queue.memory() <= 2 * queue.len() + SENT_BYTES_MAX, "{}", queue.len());
        }
    }
}
