//! The messages of a session, in which one primary sends its backlog to a primary of another region.
//!
//! ```text
//! sender:    Offer        Frame  Frame  Frame ...        (pipelined)
//! receiver:        Plan          OK     OK     OK ...    (an error ends the session)
//! ```
//!
//! Entries that are too large for one frame are sent in parts, followed by a frame without entries. The link is acknowledged
//! meanwhile, however slow it is, and its buffers hold no further copies of a large key.

use crate::codec::{Codec, Malformed};
use crate::codec_of_fields;
use crate::marks::Marks;
use crate::slot_map::SlotMap;
use crate::stamp::Version;
use std::collections::VecDeque;

/// The marks of the slots that a message is about.
pub type SlotMarks = SlotMap<Option<Marks>>;

/// The request to start a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// A random number that identifies the session.
    pub session: u64,
    /// The sender's current writer.
    pub writer: u32,
    /// The sender's slots.
    pub marks: SlotMarks,
}

codec_of_fields!(Offer { session, writer, marks });

/// The reply to an [`Offer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The receiver's current writer.
    pub writer: u32,
    /// The slots to send.
    pub slots: SlotMap<bool>,
    /// The receiver needs all keys of these slots. The session ends after the last one.
    pub is_full_sync: bool,
    /// The receiver's stable times.
    pub stable: SlotMap<u64>,
    /// The receiver's version vectors, for the slots with later writes.
    pub seen: VecDeque<(u16, Version)>,
    /// The writers from which the receiver gets the operations of some slots directly.
    pub direct: VecDeque<(u32, SlotMap<bool>)>,
}

codec_of_fields!(Plan { writer, slots, is_full_sync, stable, seen, direct });

/// The statement that the session has delivered everything that the sender had at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The sender's clock at that moment.
    pub sent: u64,
    /// The sender's Unix time at that moment, in microseconds.
    pub wall_us: u64,
    /// A hash of the names of all regions, as configured on the sender.
    pub members: u64,
    /// The sender's marks at that moment.
    pub marks: SlotMarks,
}

codec_of_fields!(Report { sent, wall_us, members, marks });

/// A batch of entries.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// The session.
    pub session: u64,
    /// The number of earlier frames in the session.
    pub sequence: u64,
    /// The sender's clock, which is not before any timestamp in the frame.
    pub clock: u64,
    /// The sender's current marks.
    pub marks: SlotMarks,
    /// The entries belong to a full sync. The sender starts one if its backlog is not sufficient.
    pub is_full_sync: bool,
    /// The [entries](crate::entry).
    pub entries: Vec<u8>,
    /// The report, which follows the entries.
    pub report: Option<Report>,
    /// Set if `entries` is a part of that many bytes.
    pub part_of: PartOf,
}

codec_of_fields!(Frame { session, sequence, clock, marks, is_full_sync, entries, report, part_of });

/// The size of the entries that a frame has a part of. Nothing is encoded for a whole frame, as in protocol version 2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartOf(pub Option<u64>);

impl Codec for PartOf {
    fn put(&self, out: &mut Vec<u8>) {
        if let Some(bytes) = self.0 {
            bytes.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Result<PartOf, Malformed> {
        (!input.is_empty()).then(|| u64::take(input)).transpose().map(PartOf)
    }
}
