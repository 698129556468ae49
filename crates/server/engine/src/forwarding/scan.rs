//! SCAN on the endpoint, which visits the slots in ascending order, each on its current owner.

use super::operation::{Operation, Round, Step};
use super::part::{Destination, LinkKind, Part, Reply, Route};
use crate::budget::reply_later;
use resp::Value;

/// The number of owners that one call visits if it finds few keys.
const ROUNDS_MAX: usize = 16;
/// The default of the COUNT option.
const COUNT_DEFAULT: u64 = 10;

const SLOT_BITS: u32 = 14;
/// The number of leading bits of a key's hash that a cursor stores.
pub const POSITION_BITS: u32 = 20;
/// The width of a fingerprint. A cursor has 53 bits, because some clients store it as a double.
pub const FINGERPRINT_BITS: u32 = 19;

/// A cursor of SCAN on the endpoint.
///
/// The keys of a slot are visited in the order of their hashes, which differ between processes. A process that finds the
/// fingerprint of another one therefore starts the slot again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotCursor {
    /// The slot.
    pub slot: u16,
    /// The leading bits of the lowest hash that has not been examined.
    pub position: u64,
    /// Identifies the process to which `position` refers.
    pub fingerprint: u64,
}

impl SlotCursor {
    /// Decodes a cursor.
    pub fn of(cursor: u64) -> SlotCursor {
        let field = |shift: u32, bits: u32| cursor >> shift & ((1 << bits) - 1);
        SlotCursor {
            slot: u16::try_from(field(0, SLOT_BITS)).unwrap_or(0),
            position: field(SLOT_BITS, POSITION_BITS),
            fingerprint: field(SLOT_BITS + POSITION_BITS, FINGERPRINT_BITS),
        }
    }

    /// Encodes the cursor. The result is 0 after the last slot.
    pub fn number(self) -> u64 {
        if self.position == 0 {
            return u64::from(self.slot % keyspace::SLOT_COUNT);
        }
        (self.fingerprint << POSITION_BITS | self.position) << SLOT_BITS | u64::from(self.slot)
    }
}

/// One call of SCAN. It continues on the next owner while it has too few keys, so a small database takes one call.
#[derive(Default)]
pub(crate) struct Scan {
    /// The cursor after the last round.
    cursor: Option<Vec<u8>>,
    keys: Vec<Value>,
    rounds: usize,
}

fn parse(cursor: &[u8]) -> SlotCursor {
    // The first owner reports an invalid cursor.
    SlotCursor::of(resp::number::parse_u64(cursor).unwrap_or(0))
}

impl Operation for Scan {
    fn parts(&mut self, round: &Round<'_>) -> Vec<Part> {
        let mut arguments = round.waiting.request.request().arguments();
        let Some(cursor) = arguments.get_mut(1) else { return Vec::new() };
        *cursor = self.cursor.as_deref().unwrap_or(*cursor);
        let route = Route::new(Destination::Slot(parse(cursor).slot), LinkKind::Shared);
        vec![Part { route: route.needing_forwarder(), request: resp::command(&arguments) }]
    }

    fn combine(&mut self, round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        let Some(reply) = replies.pop() else { return Step::Disconnect };
        // A lossless primary steps down before its slots have a new owner.
        if reply.error_text().is_some_and(|text| text.starts_with(b"READONLY ")) {
            return Step::Retry(reply);
        }
        let Value::Array(page) = reply.value() else { return Step::Done(reply) };
        let Ok([Value::Bulk(cursor), Value::Array(keys)]) = <[Value; 2]>::try_from(page) else {
            return Step::Done(reply);
        };
        self.keys.extend(keys);
        self.rounds += 1;
        let arguments = round.waiting.request.request().arguments();
        let routes = round.node.data().slots().routes();
        let mut options = arguments.get(2..).unwrap_or_default().chunks_exact(2);
        let count = options.rfind(|pair| pair[0].eq_ignore_ascii_case(b"COUNT"));
        let count =
            count.and_then(|pair| resp::number::parse_u64(pair[1])).unwrap_or(COUNT_DEFAULT);
        let SlotCursor { slot, position, .. } = parse(&cursor);
        let has_next_owner =
            slot > 0 && position == 0 && routes.owner(slot) != routes.owner(slot - 1);
        if has_next_owner && (self.keys.len() as u64) < count && self.rounds < ROUNDS_MAX {
            self.cursor = Some(cursor);
            return Step::Again;
        }
        let page =
            Value::Array(vec![Value::Bulk(cursor), Value::Array(std::mem::take(&mut self.keys))]);
        Step::Done(Reply(reply_later(round.node, round.waiting, |_, out| {
            out.value(&page);
            Ok(())
        })))
    }
}
