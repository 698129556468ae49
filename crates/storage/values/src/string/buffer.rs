//! The allocation of a long string.
//!
//! A large string is reference-counted, so that it can be the buffer in which it was received, and replies can be sent
//! from it without a lock. A change while a reply is pending copies the string first.

use std::ops::Deref;
use std::sync::Arc;

/// The length from which a string is reference-counted. Below it, a copy is cheaper.
pub const SHARED_BYTES_MIN: usize = 32 << 10;
/// A string takes over a buffer only if the other bytes are at most this fraction of it.
const OVERHEAD_DIVISOR: usize = 16;

/// Reference-counted bytes.
#[derive(Clone, Debug)]
pub struct SharedBytes {
    buffer: Arc<Vec<u8>>,
    /// The number of other bytes at the start of the buffer.
    head: u32,
    /// The number of other bytes at its end.
    tail: u32,
}

impl SharedBytes {
    /// Returns a reference to `part` if it lies in `buffer` and fills nearly all of it.
    pub fn within(buffer: &Arc<Vec<u8>>, part: &[u8]) -> Option<SharedBytes> {
        let head = part.as_ptr().addr().checked_sub(buffer.as_ptr().addr())?;
        let tail = buffer.len().checked_sub(head)?.checked_sub(part.len())?;
        if buffer.capacity() - part.len() > part.len() / OVERHEAD_DIVISOR {
            return None;
        }
        let head = head.try_into().ok()?;
        let tail = tail.try_into().ok()?;
        Some(SharedBytes { buffer: Arc::clone(buffer), head, tail })
    }

    /// Returns the number of references to the bytes, including this one.
    pub fn references(&self) -> usize {
        Arc::strong_count(&self.buffer)
    }

    fn make_mut(&mut self) -> &mut Vec<u8> {
        let head = self.head as usize;
        let tail = self.tail as usize;
        (self.head, self.tail) = (0, 0);
        let buffer = Arc::make_mut(&mut self.buffer);
        buffer.truncate(buffer.len() - tail);
        buffer.drain(..head);
        buffer
    }
}

impl From<Vec<u8>> for SharedBytes {
    fn from(bytes: Vec<u8>) -> SharedBytes {
        SharedBytes { buffer: Arc::new(bytes), head: 0, tail: 0 }
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        let end = self.buffer.len() - self.tail as usize;
        self.buffer.get(self.head as usize..end).unwrap_or_default()
    }
}

/// The bytes of a long string.
#[derive(Debug)]
pub enum Buffer {
    /// The string was below [`SHARED_BYTES_MIN`] before its last change.
    Owned(Vec<u8>),
    /// The string is large.
    Shared(SharedBytes),
}

impl Buffer {
    /// Returns the bytes for modification. O(1), except for the first change of a string that was received or is still
    /// being sent.
    #[inline]
    pub(super) fn make_mut(&mut self) -> &mut Vec<u8> {
        if let Buffer::Owned(bytes) = self
            && bytes.len() >= SHARED_BYTES_MIN
        {
            *self = std::mem::take(bytes).into();
        }
        match self {
            Buffer::Owned(bytes) => bytes,
            Buffer::Shared(shared) => shared.make_mut(),
        }
    }

    pub(super) fn capacity(&self) -> usize {
        match self {
            Buffer::Owned(bytes) => bytes.capacity(),
            Buffer::Shared(shared) => shared.buffer.capacity(),
        }
    }
}

impl Default for Buffer {
    fn default() -> Buffer {
        Buffer::Owned(Vec::new())
    }
}

impl From<Vec<u8>> for Buffer {
    fn from(bytes: Vec<u8>) -> Buffer {
        if bytes.len() < SHARED_BYTES_MIN {
            Buffer::Owned(bytes)
        } else {
            Buffer::Shared(bytes.into())
        }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Buffer::Owned(bytes) => bytes,
            Buffer::Shared(shared) => shared,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_part_that_fills_the_buffer_takes_it_over() {
        let buffer = Arc::new((0..=255).collect::<Vec<u8>>());
        assert_eq!(*SharedBytes::within(&buffer, &buffer[5..250]).unwrap(), buffer[5..250]);
        assert!(SharedBytes::within(&buffer, &buffer[5..200]).is_none());
        assert!(SharedBytes::within(&buffer, &buffer.to_vec()).is_none());
    }

    #[test]
    fn a_change_is_invisible_to_other_references() {
        let received = Arc::new([&b"head"[..], &[7; 1_000], b"\r\n"].concat());
        let reply = SharedBytes::within(&received, &received[4..1_004]).unwrap();
        drop(received);
        let mut string = Buffer::Shared(reply.clone());
        string.make_mut().push(8);
        assert_eq!(*string, [&[7; 1_000][..], &[8]].concat());
        assert_eq!(*reply, [7; 1_000]);
        // The last reference is changed in place.
        let start = reply.buffer.as_ptr();
        let mut string = Buffer::Shared(reply);
        assert_eq!(string.make_mut().as_ptr(), start);
        assert_eq!(*string, [7; 1_000]);
    }
}
