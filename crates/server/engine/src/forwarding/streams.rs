//! XREAD, for streams in several slots or with a wait that must survive a change of their owner.
//!
//! A blocking read first replaces each `$` by the ID of the stream's last entry, so that a repetition misses nothing.

use super::join;
use super::key_list::KeyList;
use super::operation::{Operation, Round, Step};
use super::part::{Destination, LinkKind, Part, Reply, Route, take_error};
use crate::budget::reply_later;
use crate::gates::Admission;
use base::{Millis, clock};
use keyspace::Slot;
use resp::Value;
use std::ops::Range;

pub(crate) struct Streams {
    /// The arguments up to STREAMS.
    head: Vec<Vec<u8>>,
    keys: Vec<Vec<u8>>,
    ids: Vec<Vec<u8>>,
    runs: Vec<(u16, Range<usize>)>,
    is_blocking: bool,
    /// The last wait has ended without a change of any stream.
    is_unchanged: bool,
    /// The monotonic time at which the client receives the null reply, or `None` to wait forever.
    deadline: Option<Millis>,
}

impl Streams {
    /// Returns `None` if the request cannot be divided by slot, because it limits all streams together.
    pub(crate) fn new(case: &Admission<'_>) -> Option<Streams> {
        let list = KeyList::of(case.command, case.request)?;
        let Range { start, end } = list.positions();
        let copy = |range: Range<usize>| -> Vec<Vec<u8>> {
            range.map(|at| case.request.argument(at).to_vec()).collect()
        };
        let head = copy(0..start);
        let keys = copy(start..end);
        let ids = copy(end..case.request.len());
        let option = |name: &str| {
            let mut pairs = head.get(1..)?.chunks_exact(2);
            pairs.rfind(|pair| pair[0].eq_ignore_ascii_case(name.as_bytes())).map(|pair| &pair[1])
        };
        let runs = list.runs();
        let block = option("BLOCK");
        let is_limited = option("MAXCOUNT").or_else(|| option("MAXSIZE")).is_some();
        if keys.len() != ids.len() || is_limited && runs.len() > 1 {
            return None;
        }
        // The first round reports an invalid timeout.
        let timeout = block.and_then(|text| resp::number::parse_u64(text)).filter(|ms| *ms > 0);
        let deadline = timeout.map(|ms| Millis(clock::monotonic().0.saturating_add(ms)));
        Some(Streams {
            is_blocking: block.is_some(),
            is_unchanged: false,
            deadline,
            head,
            keys,
            ids,
            runs,
        })
    }

    /// Returns the indexes of the IDs that the next round must resolve.
    fn unresolved(&self) -> Vec<usize> {
        let is_unresolved = |at: &usize| self.is_blocking && self.ids[*at] == b"$";
        (0..self.ids.len()).filter(is_unresolved).collect()
    }

    fn polls(&self) -> bool {
        self.is_blocking && self.runs.len() > 1
    }
}

/// Returns the ID of the first entry in a reply for one stream.
fn first_id(reply: &Value) -> Option<&[u8]> {
    let entries = match reply {
        Value::Map(streams) => &streams.first()?.1,
        streams => streams.as_array()?.first()?.as_array()?.get(1)?,
    };
    entries.as_array()?.first()?.as_array()?.first()?.as_bytes()
}

impl Operation for Streams {
    fn parts(&mut self, _round: &Round<'_>) -> Vec<Part> {
        if self.is_unchanged {
            return Vec::new();
        }
        let last_entry = |at: usize| Part {
            route: Route::new(Destination::Slot(Slot::of(&self.keys[at]).0), LinkKind::Shared),
            request: resp::command(&[&self.head[0][..], b"STREAMS", &self.keys[at], b"+"]),
        };
        let parts: Vec<Part> = self.unresolved().into_iter().map(last_entry).collect();
        if !parts.is_empty() {
            return parts;
        }
        let read = |(slot, indexes): &(u16, Range<usize>)| {
            let keys = &self.keys[indexes.clone()];
            let ids = &self.ids[indexes.clone()];
            let route = |link| Route::new(Destination::Slot(*slot), link);
            let route = match self.is_blocking {
                true if self.polls() => route(LinkKind::Poll).needing_forwarder(),
                true => route(LinkKind::Private),
                false => route(LinkKind::Shared),
            };
            Part { route, request: resp::command(&[&self.head[..], keys, ids].concat()) }
        };
        self.runs.iter().map(read).collect()
    }

    fn resume(&mut self, changed: Option<&[u16]>) {
        let has_changed = |slots: &[u16]| self.runs.iter().any(|(slot, _)| slots.contains(slot));
        self.is_unchanged = !changed.is_none_or(has_changed);
    }

    fn combine(&mut self, round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        if let Some(error) = take_error(&mut replies) {
            return Step::Done(error);
        }
        let unresolved = self.unresolved();
        if !unresolved.is_empty() {
            for (at, reply) in unresolved.into_iter().zip(replies) {
                self.ids[at] = first_id(&reply.value()).unwrap_or(b"0-0").to_vec();
            }
            return Step::Again;
        }
        let is_empty = replies.iter().all(Reply::is_null);
        if is_empty && self.polls() && self.deadline.is_none_or(|at| clock::monotonic() < at) {
            return Step::Poll(self.deadline);
        }
        Step::Done(Reply(reply_later(round.node, round.waiting, |_, out| {
            if is_empty {
                out.null_array();
            } else {
                out.value(&join::concatenate(replies));
            }
            Ok(())
        })))
    }
}
