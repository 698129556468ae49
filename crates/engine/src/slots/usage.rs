//! What the commands of each slot have taken, for CLUSTER SLOT-STATS: counted while `cluster-slot-stats-enabled` is on.
//!
//! A command counts for the slot of what it names; a transaction or a program as a whole, once it has ended. What names
//! no slot, or several, counts nowhere.
//!
//! Source: Valkey 8 and its documentation.

use super::{named, named_in};
use crate::args::{OwnedRequest, Request};
use crate::command::Registered;
use crate::node::Node;
use crate::notes;
use keyspace::{SLOT_COUNT, Slot};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// What was taken for a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Microseconds for which its commands ran.
    pub micros: u64,
    /// Bytes of its requests.
    pub bytes_in: u64,
    /// Bytes of its replies and messages, and of what replicas were sent.
    pub bytes_out: u64,
}

#[derive(Debug, Default)]
struct Counters([AtomicU64; 3]);

/// The usage of all slots, which takes memory once something is counted.
#[derive(Debug, Default)]
pub struct Usages(OnceLock<Box<[Counters]>>);

impl Usages {
    fn counters(&self, slot: u16) -> Option<&Counters> {
        self.0.get()?.get(usize::from(slot))
    }

    /// What was taken for `slot`.
    pub fn of(&self, slot: u16) -> Usage {
        let Some(Counters(counters)) = self.counters(slot) else { return Usage::default() };
        let [micros, bytes_in, bytes_out] =
            counters.each_ref().map(|it| it.load(Ordering::Relaxed));
        Usage { micros, bytes_in, bytes_out }
    }

    pub(crate) fn add(&self, slot: Slot, usage: Usage) {
        let all = self.0.get_or_init(|| (0..SLOT_COUNT).map(|_| Counters::default()).collect());
        let Some(Counters(counters)) = all.get(usize::from(slot.0)) else { return };
        for (counter, by) in counters.iter().zip([usage.micros, usage.bytes_in, usage.bytes_out]) {
            counter.fetch_add(by, Ordering::Relaxed);
        }
    }

    /// Begins anew for all slots.
    pub fn reset(&self) {
        self.reset_each(|_| true);
    }

    /// Begins anew for the slots that `is_meant` picks.
    pub(super) fn reset_each(&self, is_meant: impl Fn(u16) -> bool) {
        for slot in (0..SLOT_COUNT).filter(|&slot| is_meant(slot)) {
            let Some(Counters(counters)) = self.counters(slot) else { return };
            for counter in counters {
                counter.store(0, Ordering::Relaxed);
            }
        }
    }
}

/// The slot that all of `slots` are, if they are one.
fn only(mut slots: impl Iterator<Item = Slot>) -> Option<Slot> {
    let first = slots.next()?;
    slots.all(|other| other == first).then_some(first)
}

impl Node {
    /// Whether it is counted what is taken for each slot. One load.
    #[inline]
    pub(crate) fn counts_slots(&self) -> bool {
        self.notes.wanted() & notes::SLOTS != 0
    }

    /// The slot for which a command counts.
    pub(crate) fn slot_of(command: &Registered, request: Request<'_>) -> Option<Slot> {
        only(named(command, request).map(|(word, _)| Slot::of(word)))
    }

    /// The slot for which a transaction of these commands counts, and the bytes that its client has sent for it.
    pub(crate) fn slot_of_all(&self, queue: &[OwnedRequest]) -> (Option<Slot>, u64) {
        let requests = || queue.iter().map(OwnedRequest::request);
        let around = ["multi", "exec"].map(|word| oplog::encoded_bytes([word.len()].into_iter()));
        let sent = around.into_iter().chain(requests().map(Request::encoded_bytes)).sum();
        (only(named_in(self, queue).map(|(word, _)| Slot::of(word))), sent)
    }

    /// Sends `message` to a shard channel; gives the number of receivers here.
    pub fn publish_to_shard(&self, channel: &[u8], message: &[u8]) -> usize {
        let receivers = self.pubsub.publish_to_shard(&self.loops, channel, message);
        if self.counts_slots() {
            let words = ["smessage".len(), channel.len(), message.len()];
            let bytes_out = oplog::encoded_bytes(words.into_iter()) * receivers as u64;
            self.slots.usages.add(Slot::of(channel), Usage { bytes_out, ..Usage::default() });
        }
        receivers
    }
}
