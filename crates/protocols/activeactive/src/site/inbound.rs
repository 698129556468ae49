//! The receiving side of a session.
//!
//! Operations are applied only if each side has all writes whose records the other may have deleted. A region that fails
//! this check has lost data, and requests a [full sync](super::sync).

use super::outbound::Outbound;
use super::repetition::Repetition;
use super::sync::FullSync;
use super::{Now, Site};
use crate::catch_up::{CatchUpProgress, Delivery};
use crate::codec::Malformed;
use crate::entry::Entry;
use crate::journal::Update;
use crate::marks::{PeerReport, Progress, Relation};
use crate::message::{Frame, Offer, Plan, SlotMarks};
use crate::slot_map::SlotMap;
use crate::store::{Store, Unavailable};
use std::collections::VecDeque;

/// The time without a frame after which a session ends.
const TIMEOUT_US: u64 = 30_000_000;
/// The duration of a session that leaves out some common slots. The next one includes those that have become current.
const LIMITED_US: u64 = 3_000_000;
/// The time after its last frame for which a sender counts as running. An idle one sends a frame every 200 ms.
const RUNNING_US: u64 = 500_000;
/// The time without a frame after which the other regions relay the operations of a sender.
const DIRECT_US: u64 = 1_500_000;
/// The maximum size of the entries that arrive in parts. The length of an entry has 32 bits, and so has that of its patch.
const PARTS_BYTES_MAX: u64 = 2 << 30;
/// The maximum number of sessions.
const SESSIONS_MAX: usize = 4_096;

/// The reason why an offer or a frame is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The frame can be passed again later, and then continues where it has stopped.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The two nodes serve different slots.
    #[error("the nodes have no slots in common")]
    NoCommonSlots,
    /// One of the two nodes needs a full sync first.
    #[error("waiting for a full sync")]
    Stale,
    /// The two nodes have never replicated with each other, but each has with other regions, or their regions have split.
    #[error(
        "the data belongs to another active-active deployment, or to one that has split from this one; to merge it, \
         restart one side once without active-active replication"
    )]
    Unrelated,
    /// Another primary of the sender's region is sending the same slots.
    #[error("another primary of this region is sending")]
    Rival,
    /// The entries of a full sync cannot be stored until its end.
    #[error("the peer cannot store a full sync in its data directory; free some disk space there")]
    NoSpace,
    /// The entries that arrive in parts exceed their limit.
    #[error("the peer cannot receive a key of more than 2 GB; split or delete that key")]
    TooLarge,
    /// The frame has an invalid entry.
    #[error("the peer cannot decode a frame; run the same version in all regions")]
    Malformed,
    /// The session has ended, or the frame does not fit it.
    #[error("the session has ended")]
    NoSession,
}

impl From<Malformed> for Rejection {
    fn from(_: Malformed) -> Rejection {
        Rejection::Malformed
    }
}

#[derive(Debug)]
pub(super) struct Inbound {
    pub(super) peer: usize,
    pub(super) writer: u32,
    pub(super) slots: SlotMap<bool>,
    relation: Relation,
    /// The writers whose operations the sender leaves out.
    direct: VecDeque<(u32, SlotMap<bool>)>,
    sequence: u64,
    /// The entries that have arrived in parts. The next whole frame applies them.
    pub(super) parts: Vec<u8>,
    /// The size of the current frame's entries that have been applied.
    applied_bytes: usize,
    last_frame_us: u64,
    ends_at_us: Option<u64>,
    sync: Option<FullSync>,
}

impl Inbound {
    fn is_full_sync(&self) -> bool {
        self.sync.is_some() || self.relation != Relation::Current
    }

    /// Stores a part of `total_bytes`. The buffer doubles as usual, but does not outgrow them.
    fn add_part(&mut self, part: &[u8], total_bytes: u64) -> Result<(), Rejection> {
        if total_bytes > PARTS_BYTES_MAX {
            return Err(Rejection::TooLarge);
        }
        let len = self.parts.len() + part.len();
        let total_bytes = usize::try_from(total_bytes).ok().filter(|total| *total >= len);
        let capacity = total_bytes.ok_or(Malformed)?.min(2 * len);
        if self.parts.capacity() < len {
            self.parts.reserve_exact(capacity - self.parts.len());
        }
        self.parts.extend_from_slice(part);
        Ok(())
    }
}

/// A primary that sends its own operations to this node.
#[derive(Debug)]
pub(super) struct DirectWriter {
    peer: usize,
    slots: SlotMap<bool>,
    last_frame_us: u64,
}

impl Site {
    /// Decides what `peer` must send, and starts the session.
    ///
    /// # Errors
    /// Returns the reason why there is nothing that it can send now.
    pub fn accept<S: Store>(
        &mut self,
        store: &mut S,
        peer: usize,
        offer: &Offer,
        now: Now,
    ) -> Result<Plan, Rejection> {
        let relations = self.relations(&offer.marks);
        if relations.present().next().is_none() {
            return Err(Rejection::NoCommonSlots);
        }
        if relations.present().any(|relation| *relation == Relation::Unrelated) {
            return Err(Rejection::Unrelated);
        }
        // The new session replaces those of the region's previous primary.
        let common = relations.map(Option::is_some);
        self.end_inbound(|old| old.peer == peer && old.slots.overlaps(&common));
        self.direct.retain(|writer, old| {
            *writer == offer.writer || old.peer != peer || !old.slots.overlaps(&common)
        });
        self.end_outdated_sessions();
        self.progress.update(&offer.marks, |own, theirs| {
            own.reports[peer] = None;
            own.declined[peer] =
                theirs.is_partial || own.marks.relation(theirs) == Relation::PeerStale;
        });
        if self.inbound.len() >= SESSIONS_MAX {
            return Err(Unavailable.into());
        }
        let relations = relations.within(&self.acceptable_slots(offer));
        let kinds = [Relation::Stale, Relation::Diverged, Relation::Current];
        // A session has one relation, and a full sync goes first. The other slots get a later session.
        let relation = kinds
            .into_iter()
            .find(|kind| relations.present().any(|one| one == kind))
            .ok_or(Rejection::Stale)?;
        let slots = relations.map(|one| *one == Some(relation));
        let is_full_sync = relation != Relation::Current;
        if is_full_sync {
            self.start_rejoin(store, &slots, offer.session)?;
        }
        let mut direct = self.direct_writers(offer.writer, &slots);
        let session = Inbound {
            peer,
            writer: offer.writer,
            slots: slots.clone(),
            relation,
            direct: direct.clone(),
            sequence: 0,
            parts: Vec::new(),
            applied_bytes: 0,
            last_frame_us: now.monotonic_us,
            ends_at_us: (!is_full_sync && slots != common).then(|| now.monotonic_us + LIMITED_US),
            sync: None,
        };
        self.inbound.insert(offer.session, session);
        // This node has its own writes, so the sender must not relay them back.
        direct.push_front((self.writer, SlotMap::all(true)));
        let seen = self
            .journal
            .versions(&slots)
            .0
            .into_iter()
            .map(|(slot, one)| (slot, one.seen))
            .collect();
        let stable = self.progress.map(|own| own.map_or(0, |own| own.marks.stable));
        Ok(Plan { writer: self.writer, slots, is_full_sync, stable, seen, direct })
    }

    /// Returns the slots of `offer` that are not part of a full sync. Partial data is copied only if no region has better
    /// data, and then in one direction.
    fn acceptable_slots(&self, offer: &Offer) -> SlotMap<bool> {
        let is_sending = self.outbound.values().any(Outbound::is_full_sync);
        let usable = self.progress.zip(&offer.marks, |own, theirs| {
            own.zip(*theirs).is_some_and(|(own, theirs)| {
                // If both sides would copy from each other, this one declines while it is sending, or if it has the
                // higher writer.
                let is_mutual = theirs.relation(&own.marks) == Relation::Stale;
                let is_best = !own.declined[..self.peers].contains(&false);
                !theirs.is_partial
                    || is_best && !(is_mutual && (is_sending || self.writer > offer.writer))
            })
        });
        usable.zip(&self.syncing_slots(), |is_usable, is_busy| *is_usable && !is_busy)
    }

    /// Marks `slots` as partial, and continues as a [new writer](crate::key::Rejoin), which is derived from `session`.
    /// A full sync retains only the writes of its own writer, so concurrent ones must share it.
    fn start_rejoin<S: Store>(
        &mut self,
        store: &mut S,
        slots: &SlotMap<bool>,
        session: u64,
    ) -> Result<(), Rejection> {
        let received = self.inbound.values().map(|other| other.relation);
        let mut running = received.chain(self.staged.iter().map(|sync| sync.relation));
        let writer = if running.all(|relation| relation == Relation::Current) {
            let random = values::murmur64(&session.to_le_bytes(), self.writer.into()) >> 32;
            self.journal.change_writer(u32::try_from(random).unwrap_or(0).max(1))
        } else if self.journal.is_writer_used() {
            return Err(Rejection::Stale);
        } else {
            self.writer
        };
        let previous = std::mem::replace(&mut self.writer, writer);
        if previous != writer {
            self.predecessors.push(previous);
            self.end_inbound(|old| !old.is_full_sync());
            self.outbound.clear();
        }
        self.end_sessions(slots);
        let update = Update { writers: [writer].into(), ..Update::default() };
        self.change_progress(store, slots, update, |own| {
            own.marks.is_partial = true;
            own.delivered.fill(false);
        })?;
        Ok(())
    }

    /// Applies a frame.
    ///
    /// # Errors
    /// Returns the reason why the frame was not applied completely. All but `Unavailable` end the session.
    pub fn receive<S: Store>(
        &mut self,
        store: &mut S,
        frame: &Frame,
        now: Now,
    ) -> Result<(), Rejection> {
        let mut session = self.inbound.remove(&frame.session).ok_or(Rejection::NoSession)?;
        session.last_frame_us = now.monotonic_us;
        let result = self.check_frame(&mut session, frame).and_then(|()| {
            self.journal.observe(frame.clock, now.wall_us);
            self.receive_payload(store, &mut session, frame, now)
        });
        // After `Unavailable`, the driver passes the same frame again, which continues at `applied_bytes`.
        if result.is_ok() {
            (session.sequence, session.applied_bytes) = (session.sequence + 1, 0);
        }
        if matches!(result, Ok(true) | Err(Rejection::Unavailable(_))) {
            self.inbound.insert(frame.session, session);
        } else {
            self.forget_reports(&session);
        }
        result.map(drop)
    }

    /// Ends `session` if it holds parts, because the driver has refused one of its frames.
    pub fn drop_parts(&mut self, session: u64) {
        let ended =
            self.inbound.extract_if(session..=session, |_, one| !one.parts.is_empty()).next();
        if let Some((_, ended)) = ended {
            self.forget_reports(&ended);
        }
    }

    /// Returns whether this node serves any slot of `offer`.
    pub fn serves_any(&self, offer: &Offer) -> bool {
        self.relations(&offer.marks).present().next().is_some()
    }

    /// Iterates over the sessions whose senders are running.
    pub(super) fn running_sessions(&self, now: Now) -> impl Iterator<Item = &Inbound> {
        self.inbound.values().filter(move |one| now.monotonic_us < one.last_frame_us + RUNNING_US)
    }

    /// Returns whether the primary `writer` has started a full sync that this node has yet to apply.
    pub(super) fn awaits_full_sync_from(&self, writer: u32) -> bool {
        let received = self.inbound.values().filter_map(|session| session.sync.as_ref());
        received.chain(&self.staged).any(|sync| sync.writer == writer)
    }

    /// Returns whether a full sync from `peer` is being received or applied.
    pub fn is_receiving_full_sync(&self, peer: usize) -> bool {
        self.inbound.values().any(|session| session.peer == peer && session.is_full_sync())
            || self.staged.iter().any(|sync| sync.peer == peer)
    }

    /// Returns how far the other regions have delivered the writes that this node may not have.
    pub fn catch_up_progress(&self, now: Now) -> CatchUpProgress {
        let ranges = || self.progress.present();
        let delivery = if self.peers > 0 && self.is_partial() {
            Delivery::PartialSync
        } else if ranges().all(|own| !own.delivered[..self.peers].contains(&false)) {
            Delivery::AllRegions
        } else if ranges().all(|own| own.marks.stable > 0 && own.delivered.contains(&true)) {
            Delivery::SomeRegions
        } else {
            Delivery::Nothing
        };
        let is_awaited = |session: &&Inbound| {
            let awaits = |own: &Progress| !own.delivered[session.peer];
            // Opening a session sets `last_frame_us`, but delivers nothing. If that counted, a region that only
            // reconnects would extend the wait forever. A full sync counts at once, because clients must wait for it.
            (session.sequence > 0 || session.is_full_sync())
                && self.progress.within(&session.slots).present().any(awaits)
        };
        let received =
            self.inbound.values().filter(is_awaited).map(|session| session.last_frame_us);
        let applied = self.staged.front().map(|_| now.monotonic_us);
        CatchUpProgress { delivery, last_frame_us: received.chain(applied).max() }
    }

    /// Returns the region that sends `session`.
    pub fn sender_of(&self, session: u64) -> Option<usize> {
        self.inbound.get(&session).map(|session| session.peer)
    }

    pub(super) fn expire_inbound(&mut self, now: Now) {
        self.end_inbound(|old| {
            now.monotonic_us
                >= old.ends_at_us.unwrap_or(u64::MAX).min(old.last_frame_us + TIMEOUT_US)
        });
        self.direct.retain(|_, writer| now.monotonic_us < writer.last_frame_us + DIRECT_US);
        self.end_outdated_sessions();
    }

    /// Returns the slots for which a full sync is being received or applied. No other session may change them.
    pub(super) fn syncing_slots(&self) -> SlotMap<bool> {
        let received = self
            .inbound
            .values()
            .filter(|session| session.is_full_sync())
            .map(|session| &session.slots);
        let all = received.chain(self.staged.iter().map(|sync| &sync.slots));
        all.fold(SlotMap::all(false), |union, slots| union.zip(slots, |own, other| *own || *other))
    }

    /// Ends all sessions for `slots`, whose data has changed without operations.
    pub(super) fn end_sessions(&mut self, slots: &SlotMap<bool>) {
        self.end_inbound(|old| old.slots.overlaps(slots));
        self.outbound.retain(|_, old| !old.plan().slots.overlaps(slots));
    }

    fn end_inbound(&mut self, is_over: impl Fn(&Inbound) -> bool) {
        let ended: Vec<_> = self.inbound.extract_if(.., |_, session| is_over(session)).collect();
        for (_, session) in &ended {
            self.forget_reports(session);
        }
    }

    /// The reports of a session that has left out operations hold only while their writers send them.
    fn forget_reports(&mut self, session: &Inbound) {
        if !session.direct.is_empty() {
            let slots = session.slots.map(|is_set| is_set.then_some(()));
            self.progress.update(&slots, |own, ()| own.reports[session.peer] = None);
        }
    }

    /// Returns the other writers that send operations of `slots`, apart from `sender`.
    fn direct_writers(&self, sender: u32, slots: &SlotMap<bool>) -> VecDeque<(u32, SlotMap<bool>)> {
        let others = self.direct.iter().filter(|(writer, _)| **writer != sender);
        others
            .map(|(writer, one)| (*writer, one.slots.intersection(slots)))
            .filter(|(_, common)| common.any())
            .collect()
    }

    /// Ends the sessions whose senders leave out other writers than they should, so that they get a new plan. Call this whenever
    /// the direct writers have changed.
    fn end_outdated_sessions(&mut self) {
        self.senders.clear();
        self.senders.extend(self.direct.keys());
        let is_outdated = |one: &&Inbound| {
            !one.is_full_sync() && one.direct != self.direct_writers(one.writer, &one.slots)
        };
        let outdated: Vec<u32> =
            self.inbound.values().filter(is_outdated).map(|one| one.writer).collect();
        self.end_inbound(|old| outdated.contains(&old.writer) && !old.is_full_sync());
    }

    fn relations(&self, theirs: &SlotMarks) -> SlotMap<Option<Relation>> {
        self.progress
            .zip(theirs, |own, theirs| Some(own.as_ref()?.marks.relation(theirs.as_ref()?)))
    }

    /// Checks that `frame` continues `session`. The first frame can start a full sync.
    fn check_frame(&mut self, session: &mut Inbound, frame: &Frame) -> Result<(), Rejection> {
        if frame.sequence != session.sequence || frame.marks.map(Option::is_some) != session.slots {
            return Err(Rejection::NoSession);
        }
        // Marks can move back or be replaced during a session, so the relation is checked for each frame.
        if self.relations(&frame.marks).present().any(|relation| *relation != session.relation) {
            return Err(Rejection::Stale);
        }
        if frame.is_full_sync && frame.sequence == 0 && session.sync.is_none() {
            self.end_inbound(|old| old.slots.overlaps(&session.slots));
            let (writers, term_start) = self.journal.writers();
            let mut sync =
                FullSync::new(session.peer, session.writer, session.relation, frame.marks.clone());
            sync.repetition = Repetition::new(&self.journal, &session.slots, writers, term_start);
            session.sync = Some(sync);
            self.yield_full_sync(session.writer);
        }
        if frame.is_full_sync == session.is_full_sync() {
            Ok(())
        } else {
            Err(Rejection::NoSession)
        }
    }

    /// Returns whether the session continues.
    fn receive_payload<S: Store>(
        &mut self,
        store: &mut S,
        session: &mut Inbound,
        frame: &Frame,
        now: Now,
    ) -> Result<bool, Rejection> {
        if !frame.is_full_sync {
            self.note_direct_writer(session, now);
        }
        if let Some(total_bytes) = frame.part_of.0 {
            session.add_part(&frame.entries, total_bytes)?;
            return Ok(true);
        }
        let parts = std::mem::take(&mut session.parts);
        let entries = match (parts.is_empty(), frame.entries.is_empty()) {
            (true, _) => &frame.entries,
            (false, true) => &parts,
            (false, false) => return Err(Rejection::Malformed),
        };
        let result = if frame.is_full_sync {
            self.receive_sync(store, session, entries, now)
        } else {
            self.receive_operations(store, session, frame, entries, now).map(|()| true)
        };
        if result.is_err() {
            // The frame may be passed again.
            session.parts = parts;
        }
        result
    }

    /// Returns whether the session continues.
    fn receive_sync<S: Store>(
        &mut self,
        store: &mut S,
        session: &mut Inbound,
        entries: &[u8],
        now: Now,
    ) -> Result<bool, Rejection> {
        while let Some(rest) = entries.get(session.applied_bytes..).filter(|rest| !rest.is_empty())
        {
            let entry = Entry::first(rest).ok_or(Malformed)?;
            let sync = session.sync.as_mut().ok_or(Malformed)?;
            if self.receive_entry(store, sync, &entry, now)? {
                session.sync.take().into_iter().for_each(|sync| self.schedule(sync));
                return Ok(false);
            }
            session.applied_bytes += entry.bytes.len();
        }
        Ok(true)
    }

    fn note_direct_writer(&mut self, session: &Inbound, now: Now) {
        let slots = session.slots.clone();
        let writer = DirectWriter { peer: session.peer, slots, last_frame_us: now.monotonic_us };
        if self.direct.insert(session.writer, writer).is_none_or(|old| old.slots != session.slots) {
            self.end_outdated_sessions();
        }
    }

    /// Applies `entries`, and then the marks and the report of `frame`.
    fn receive_operations<S: Store>(
        &mut self,
        store: &mut S,
        session: &mut Inbound,
        frame: &Frame,
        entries: &[u8],
        now: Now,
    ) -> Result<(), Rejection> {
        let peer = session.peer;
        while let Some(rest) = entries.get(session.applied_bytes..).filter(|rest| !rest.is_empty())
        {
            session.applied_bytes += self.apply_batch(store, &session.slots, rest, now)?;
        }
        // The report states that the session has delivered everything before it, so it counts only after the entries.
        let mut progress = self.progress.clone();
        progress.update(&frame.marks, Progress::adopt_lineage);
        if frame.report.is_some() {
            progress.update(&frame.marks, |own, _| own.delivered[peer] = true);
        }
        if let Some(report) = frame.report.as_ref().filter(|report| report.members == self.members)
        {
            let sent = report.sent;
            let wall_us = report.wall_us;
            progress.update(&report.marks.within(&session.slots), |own, marks| {
                own.reports[peer] = Some(PeerReport { sent, wall_us, marks: *marks });
                // A write that a full sync has discarded never arrives, but its region waits for the marks to pass it.
                self.journal.raise_latest(marks.heard);
            });
        }
        Ok(self.set_progress(store, progress, Update::default())?)
    }
}
