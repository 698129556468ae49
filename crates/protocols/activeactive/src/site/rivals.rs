//! Decides which primary speaks for a region.
//!
//! A primary that has been replaced can still reach other regions. If they confirmed writes with it, they would delete records
//! that its successor needs, and the successor's deletions could no longer be merged. Three rules prevent that:
//!
//! - A primary confirms only what its replicas have stored, so no record is deleted before the successor has its write.
//! - A receiver prefers a sender that descends from the current one, and refuses any other while that one runs.
//! - While it refuses one, it confirms nothing. That is safe even if it prefers the wrong one.

use super::{Now, Rejection, Site};
use crate::codec_of_fields;
use crate::message::Offer;
use crate::slot_map::SlotMap;
use std::collections::VecDeque;

/// The time after a refusal for which nothing is confirmed. A refused primary repeats its offer several times per second.
const CONTEST_US: u64 = 5_000_000;
/// The number of writers that a sender names.
const PREDECESSORS_MAX: usize = 32;

/// What a sender states about its history. One with protocol version 2 states nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The latest writers of its region whose data it has inherited.
    pub predecessors: VecDeque<u32>,
    /// It has deleted records while the receiver's region was not among its peers.
    pub has_removed_receiver: bool,
}

codec_of_fields!(Credentials { predecessors, has_removed_receiver });

impl Site {
    /// Returns the credentials that accompany an offer to `peer`.
    pub fn credentials(&self, peer: usize) -> Credentials {
        Credentials {
            predecessors: self.predecessors.iter().rev().take(PREDECESSORS_MAX).copied().collect(),
            has_removed_receiver: self.has_removed(peer),
        }
    }

    /// Checks that the sender of `offer` may speak for `peer`. Call this before [`Site::accept`].
    ///
    /// # Errors
    /// Returns an error if another primary speaks for it, or if the regions have confirmed different writes.
    pub fn admit(
        &mut self,
        peer: usize,
        offer: &Offer,
        credentials: &Credentials,
        now: Now,
    ) -> Result<(), Rejection> {
        let slots = offer.marks.map(Option::is_some);
        let is_replaced = |rival| credentials.predecessors.contains(&rival);
        if !self.rivals(peer, offer.writer, &slots, now).all(is_replaced) {
            self.contested_until_us = now.monotonic_us + CONTEST_US;
            return Err(Rejection::Rival);
        }
        // Each side has then advanced the marks of one lineage with other writes. A side that was alone has a new lineage instead.
        let are_shared = self.marks().zip(&offer.marks, |own, theirs| {
            own.zip(*theirs).is_some_and(|(own, theirs)| own.is_shared && theirs.is_shared)
        });
        if credentials.has_removed_receiver && self.has_removed(peer) && are_shared.any() {
            return Err(Rejection::Unrelated);
        }
        Ok(())
    }

    /// Iterates over the running primaries of `peer`, apart from `writer`, that are sending some of `slots`.
    pub fn rivals(
        &self,
        peer: usize,
        writer: u32,
        slots: &SlotMap<bool>,
        now: Now,
    ) -> impl Iterator<Item = u32> {
        let others = self.running_sessions(now).filter(move |session| {
            session.peer == peer && session.writer != writer && session.slots.overlaps(slots)
        });
        others.map(|session| session.writer)
    }

    /// Returns the time up to which this node may let any region delete records.
    pub(super) fn confirmable(&self, now: Now) -> u64 {
        if now.monotonic_us < self.contested_until_us { 0 } else { self.replicated }
    }

    fn has_removed(&self, peer: usize) -> bool {
        self.names.get(peer).is_some_and(|name| self.journal.has_removed(*name))
    }
}
