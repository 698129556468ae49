//! The sending side of a session.
//!
//! A session sends in rounds. A round consists of the elements that were queued when it started, and ends with a
//! report about that moment. Elements are read when they are sent, so a queue holds each element at most once, however
//! often it is written.

use super::{Access, Now, Site, Store, Unavailable};
use crate::journal::{Item, KeyId};
use crate::key::{self, Delta};
use crate::message::{Frame, Offer, Plan, Report};
use crate::name::{Name, Tag};
use crate::slot_map::SlotMap;
use std::collections::{BTreeSet, VecDeque};

/// The approximate size at which a frame is full, in bytes. A key is never split.
const FRAME_BYTES: usize = 64 << 10;
/// The limits of the frames that have not been acknowledged.
const IN_FLIGHT_MAX: usize = 256;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// The interval of empty frames.
const HEARTBEAT_US: u64 = 100_000;

#[derive(Debug)]
pub(super) struct Outbound {
    peer: usize,
    plan: Plan,
    sequence: u64,
    /// The rest of the current round, and its report.
    round: BTreeSet<Item>,
    report: Option<Report>,
    /// The elements of the next round.
    queued: BTreeSet<Item>,
    /// In a full sync, the number of partitions that have been listed, and the unsent keys of the last one.
    listed: u16,
    unsent: Vec<KeyId>,
    /// The size and the reported time of each unacknowledged frame.
    in_flight: VecDeque<(usize, u64)>,
    last_frame_us: Option<u64>,
}

/// The state of a session, for monitoring.
#[derive(Clone, Copy, Debug)]
pub struct SessionStatus<'a> {
    /// The receiver's region.
    pub peer: usize,
    /// What the receiver has requested.
    pub plan: &'a Plan,
    /// The number of elements that have not been sent.
    pub pending: usize,
}

impl Outbound {
    pub(super) fn is_full_sync(&self) -> bool {
        self.plan.is_full_sync
    }

    pub(super) fn queue(&mut self, item: &Item, source: Option<u32>) {
        if !self.is_full_sync()
            && *self.plan.slots.get(item.0.slot)
            && source != Some(self.plan.writer)
        {
            self.queued.insert(item.clone());
        }
    }

    /// Removes and returns the queued elements of a key. They are sent together, because the receiver must never see a
    /// write without the earlier writes to the same key.
    fn take_names(&mut self, id: &KeyId) -> BTreeSet<Name> {
        let mut names = BTreeSet::new();
        for set in [&mut self.round, &mut self.queued] {
            let items = set.range((id.clone(), Tag::Deletions.name())..);
            let items: Vec<Item> = items.take_while(|item| item.0 == *id).cloned().collect();
            for item in items {
                set.remove(&item);
                names.insert(item.1);
            }
        }
        names
    }

    fn is_window_full(&self) -> bool {
        self.in_flight.len() >= IN_FLIGHT_MAX
            || self.in_flight.iter().map(|(bytes, _)| bytes).sum::<usize>() >= IN_FLIGHT_BYTES_MAX
    }
}

impl Site {
    /// Returns the request to start the session `session`.
    pub fn offer(&self, session: u64) -> Offer {
        Offer { session, writer: self.journal.writer(), marks: self.marks() }
    }

    /// Starts the session that `peer` has accepted. It first sends all records that are not stable, from whichever
    /// region, because the receiver may have lost some.
    pub fn open(&mut self, session: u64, peer: usize, mut plan: Plan) {
        plan.slots = plan.slots.zip(&self.progress, |is_wanted, own| *is_wanted && own.is_some());
        let mut outbound = Outbound {
            peer,
            plan,
            sequence: 0,
            round: BTreeSet::new(),
            report: None,
            queued: BTreeSet::new(),
            listed: 0,
            unsent: Vec::new(),
            in_flight: VecDeque::new(),
            last_frame_us: None,
        };
        self.unstable.keys().for_each(|item| outbound.queue(item, None));
        self.outbound.insert(session, outbound);
    }

    /// Ends a session whose connection has failed.
    pub fn close(&mut self, session: u64) {
        self.outbound.remove(&session);
    }

    /// Returns the state of a session, or `None` if it has ended.
    pub fn session(&self, session: u64) -> Option<SessionStatus<'_>> {
        let Outbound { peer, plan, round, queued, .. } = self.outbound.get(&session)?;
        Some(SessionStatus { peer: *peer, plan, pending: round.len() + queued.len() })
    }

    /// Handles the acknowledgment of the oldest frame of a session.
    pub fn acknowledge<S: Store>(&mut self, session: u64) {
        // The acknowledgments of a session that has ended no longer matter.
        let Some(outbound) = self.outbound.get_mut(&session) else { return };
        let Some((_, time)) = outbound.in_flight.pop_front() else { return };
        let (peer, slots) = (outbound.peer, outbound.plan.slots.map(|is_set| is_set.then_some(())));
        if time > 0 {
            self.progress.update(&slots, |own, ()| own.acknowledged[peer] = time);
        }
        if outbound.is_sent::<S>() && outbound.in_flight.is_empty() {
            self.outbound.remove(&session);
        }
    }

    /// Returns the next frame of a session, if there is one to send now.
    pub fn next_frame<S: Store>(&mut self, store: &mut S, session: u64, now: Now) -> Option<Frame> {
        let sent = self.drain(now);
        let outbound = self.outbound.get(&session)?;
        let is_due = outbound
            .last_frame_us
            .is_none_or(|last| now.monotonic_us.saturating_sub(last) >= HEARTBEAT_US);
        let is_idle = outbound.report.is_none() && outbound.queued.is_empty();
        let is_copy = outbound.is_full_sync();
        if outbound.is_window_full() || outbound.is_sent::<S>() || is_idle && !is_copy && !is_due {
            return None;
        }
        let marks = self.marks().within(&outbound.plan.slots);
        let outbound = self.outbound.get_mut(&session)?;
        if !is_copy && outbound.report.is_none() {
            outbound.round = std::mem::take(&mut outbound.queued);
            let (wall_us, members) = (now.wall_us, self.members);
            outbound.report = Some(Report { sent, wall_us, members, marks: marks.clone() });
        }
        let (mut deltas, mut bytes, mut is_blocked) = (VecDeque::new(), 0, false);
        while bytes < FRAME_BYTES {
            let next = if is_copy {
                self.outbound.get_mut(&session)?.next_copy(store)
            } else {
                self.next_change(store, session, now)
            };
            is_blocked = next.is_err();
            let Ok(Some((id, delta))) = next else { break };
            bytes += id.key.len() + approximate_bytes(&delta);
            deltas.push_back((id, delta));
        }
        if is_blocked && deltas.is_empty() && !is_due {
            return None;
        }
        let clock = self.journal.stamp(now.wall_us).time;
        let outbound = self.outbound.get_mut(&session)?;
        let report = outbound.report.take_if(|_| outbound.round.is_empty());
        outbound.in_flight.push_back((bytes, report.as_ref().map_or(0, |report| report.sent)));
        (outbound.sequence, outbound.last_frame_us) =
            (outbound.sequence + 1, Some(now.monotonic_us));
        let partitions = outbound.listed - u16::from(!outbound.unsent.is_empty());
        Some(Frame {
            session,
            sequence: outbound.sequence - 1,
            clock,
            marks,
            deltas,
            partitions,
            report,
        })
    }

    fn next_change<S: Store>(
        &mut self,
        store: &mut S,
        session: u64,
        now: Now,
    ) -> Result<Option<(KeyId, Delta)>, Unavailable> {
        let first = self.outbound.get(&session).and_then(|outbound| outbound.round.first());
        let Some((id, _)) = first.cloned() else { return Ok(None) };
        let delta = store.with_key(&id, Access::Read, |key| {
            // Under the lock, the journal has every write that the key reflects.
            self.drain(now);
            let names = self.outbound.get_mut(&session)?.take_names(&id);
            Some(key::delta(key, &names))
        })?;
        Ok(delta.map(|delta| (id, delta)))
    }
}

impl Outbound {
    /// Returns whether this is a full sync whose last frame has been sent.
    fn is_sent<S: Store>(&self) -> bool {
        self.listed == S::PARTITIONS && self.unsent.is_empty()
    }

    fn next_copy<S: Store>(
        &mut self,
        store: &mut S,
    ) -> Result<Option<(KeyId, Delta)>, Unavailable> {
        while self.unsent.is_empty() && self.listed < S::PARTITIONS {
            self.unsent = keys_within(store, self.listed, &self.plan.slots)?;
            self.listed += 1;
        }
        let Some(id) = self.unsent.last() else { return Ok(None) };
        let delta = store.with_key(id, Access::Read, |key| key::complete_delta(key))?;
        Ok(self.unsent.pop().map(|id| (id, delta)))
    }
}

/// Returns the keys of `partition` that are in `slots` and have a value or records.
pub(super) fn keys_within<S: Store>(
    store: &mut S,
    partition: u16,
    slots: &SlotMap<bool>,
) -> Result<Vec<KeyId>, Unavailable> {
    let mut keys = store.keys(partition, true)?;
    keys.retain(|id| *slots.get(id.slot));
    Ok(keys)
}

fn approximate_bytes(delta: &Delta) -> usize {
    let sizes = delta.elements.iter().map(|(name, element)| {
        32 + name.as_bytes().len() + element.value.as_ref().map_or(0, Vec::len)
    });
    16 + sizes.sum::<usize>()
}
