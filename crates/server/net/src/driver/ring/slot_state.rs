//! The driver's state for each connection, and the tag (`user_data`) that identifies a request in its completion:
//!
//! ```text
//! 63..56 kind   55..32 generation of the slot   31..0 index of the slot or send
//! ```

use std::os::fd::RawFd;

pub(super) const WAKE: u64 = 1;
pub(super) const RECEIVE: u64 = 2;
pub(super) const SEND: u64 = 3;
pub(super) const CANCEL: u64 = 4;
pub(super) const POLL: u64 = 5;
pub(super) const LINKS: u64 = 6;

/// Encodes the tag of a request.
pub(super) fn encode_tag(kind: u64, generation: u32, index: usize) -> u64 {
    kind << 56 | u64::from(generation & 0xff_ffff) << 32 | (index as u64 & 0xffff_ffff)
}

/// Decodes a tag into its kind, generation and index.
pub(super) fn decode_tag(tag: u64) -> (u64, u32, usize) {
    let generation = u32::try_from(tag >> 32 & 0xff_ffff).unwrap_or(0);
    (tag >> 56, generation, usize::try_from(tag & 0xffff_ffff).unwrap_or(usize::MAX))
}

/// The driver's state for one connection slot.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub(super) struct SlotState {
    pub(super) generation: u32,
    pub(super) fd: RawFd,
    /// Whether the event loop accepts input from the connection.
    pub(super) reads: bool,
    /// Whether a receive or poll is pending.
    pub(super) is_armed: bool,
    /// Whether the next request is a poll, after which the event loop reads the socket, instead of a receive.
    pub(super) wants_poll: bool,
    /// Whether the last request was a poll.
    pub(super) is_polled: bool,
    /// The number of completed receives that the event loop has yet to take.
    pub(super) unreported: usize,
    /// The index of the send in flight.
    pub(super) send: Option<usize>,
    /// Whether the connection is being released, so that a partial send must not continue.
    pub(super) is_leaving: bool,
    /// Whether the connection uses TLS and is therefore watched with epoll.
    pub(super) is_encrypted: bool,
}

impl SlotState {
    /// Resets the slot for a new connection, or for none, and advances its generation.
    pub(super) fn renew(&mut self, fd: RawFd, reads: bool) {
        let generation = self.generation.wrapping_add(1) & 0xff_ffff;
        *self = SlotState { generation, fd, reads, ..SlotState::default() };
    }
}
