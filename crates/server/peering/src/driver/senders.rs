//! The primaries that may send in the name of a region.
//!
//! A name alone does not identify a region, because a configuration file can be copied. A sender is therefore accepted
//! only after one of the local links to that region has reached it.

use base::Millis;
use std::collections::VecDeque;

/// The number of writers that are retained.
const WRITERS_MAX: usize = 1_024;
/// How long the links search for a sender after its last offer.
const SEARCH_DURATION: Millis = Millis(1_000);

/// The senders of one region.
#[derive(Debug, Default)]
pub(super) struct Senders {
    /// The writers of the primaries that the links have reached, the latest one last.
    reached: VecDeque<u32>,
    /// The latest sender that the links have not reached, and the time of its offer.
    unknown: Option<(u32, Millis)>,
    /// The time of the last offer that has competed with another primary.
    contested_at: Option<Millis>,
}

impl Senders {
    /// Records that a link has reached the primary with `writer`.
    pub(super) fn add(&mut self, writer: u32) {
        self.reached.retain(|other| *other != writer);
        self.reached.push_back(writer);
        self.reached.drain(..self.reached.len().saturating_sub(WRITERS_MAX));
        self.unknown.take_if(|(other, _)| *other == writer);
    }

    /// Returns whether a link has reached `writer`. If none has, the links start to search for it.
    pub(super) fn verify(&mut self, writer: u32, now: Millis) -> bool {
        let is_reached = self.reached.contains(&writer);
        if !is_reached {
            self.unknown = Some((writer, now));
        }
        is_reached
    }

    /// Records that two primaries claim the same slots. Either can be the current one, so both need this node's writes.
    pub(super) fn note_contest(&mut self, now: Millis) {
        self.contested_at = Some(now);
    }

    /// Returns whether a sender may need a session although others cover its slots. It may have replaced a primary that hangs.
    pub(super) fn is_searching(&self, now: Millis) -> bool {
        let mut offers = self.unknown.map(|(_, at)| at).into_iter().chain(self.contested_at);
        offers.any(|at| now.since(at) < SEARCH_DURATION)
    }
}
