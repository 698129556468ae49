//! Emits the replication stream: directly, or from the buffer of a full sync, and decompressed if necessary.
//!
//! Compressed bytes are buffered as they are, and decompressed one batch at a time, so that memory use does not depend on the
//! compression ratio.

use super::{Action, Fault, Replica, State};
use crate::OFFSET_MAX;
use crate::compression::StreamDecoder;
use base::Millis;

impl Replica {
    /// Returns whether received stream bytes are waiting to be applied ([`Replica::apply_pending`]).
    pub fn has_pending(&self) -> bool {
        matches!(self.state, State::Online { .. })
            && (!self.pending.is_empty() || self.has_compressed_backlog())
    }

    /// Emits the next block of the buffered stream, or returns false if there is none. Emitting one block at a time
    /// lets the driver do other work in between.
    pub fn apply_pending(&mut self, now: Millis) -> bool {
        if !self.has_pending() {
            return false;
        }
        // The decoder gets no further block until it has used up its input, which bounds its buffer.
        let piece = if self.has_compressed_backlog() { None } else { self.pending.pop() };
        if let Err(fault) = self.take_stream(piece.unwrap_or_default()) {
            self.fail(now, &fault);
        }
        true
    }

    pub(super) fn has_compressed_backlog(&self) -> bool {
        self.decoder.as_ref().is_some_and(StreamDecoder::has_backlog)
    }

    /// Emits stream bytes. Their arrival shows that the primary has received an ACK.
    pub(super) fn take_stream(&mut self, mut bytes: Vec<u8>) -> Result<(), Fault> {
        if let State::Online { eager_acks, .. } = &mut self.state {
            *eager_acks = 0;
        }
        if let Some(decoder) = &mut self.decoder {
            if !bytes.is_empty() {
                decoder.push(&bytes);
            }
            bytes = decoder.decode().map_err(|error| Fault::Decompression(error.to_string()))?;
        }
        let capacity = usize::try_from(OFFSET_MAX - self.received).unwrap_or(usize::MAX);
        let overflows = bytes.len() > capacity;
        bytes.truncate(capacity);
        self.received = self.received + bytes.len() as u64;
        if !bytes.is_empty() {
            self.actions.push_back(Action::Stream(bytes));
        }
        if overflows { Err(Fault::OffsetOverflow) } else { Ok(()) }
    }
}
