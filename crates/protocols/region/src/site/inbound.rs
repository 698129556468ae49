//! The receiving side of a session.
//!
//! Changes are merged only if each side has all writes whose records the other may have deleted. A region that fails
//! this check has lost data. It requests a full sync, which replaces everything except the local writes that the
//! sender has not seen.

use super::outbound::keys_within;
use super::{Access, Now, Site, Store, Unavailable};
use crate::catch_up::{CatchUpProgress, Delivery};
use crate::journal::KeyId;
use crate::key::{Delta, Merge, Rejoin};
use crate::marks::{Marks, PeerReport, Progress, Relation};
use crate::message::{Frame, Offer, Plan, SlotMarks};
use crate::slot_map::SlotMap;
use std::collections::BTreeSet;

/// The time without a frame after which a session ends.
const TIMEOUT_US: u64 = 30_000_000;
/// The duration of a session that leaves out some common slots. The next one includes those that have become mergeable.
const LIMITED_US: u64 = 3_000_000;
/// The time after its last frame for which a sender counts as running. An idle one sends a frame every 100 ms.
const RUNNING_US: u64 = 500_000;
/// The maximum number of sessions.
const SESSIONS_MAX: usize = 4_096;

/// The reason why an offer or a frame is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The frame can be passed again later. It retains the changes that have not been merged.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The two nodes serve different slots.
    #[error("the nodes have no slots in common")]
    NoCommonSlots,
    /// One of the two nodes needs a full sync first.
    #[error("waiting for a full sync")]
    Stale,
    /// The two nodes have never replicated with each other, but each has with other regions.
    #[error(
        "the data belongs to another active-active deployment; to merge it, restart one side once without \
         active-active replication"
    )]
    Unrelated,
    /// The session has ended, or the frame does not fit it.
    #[error("the session has ended")]
    NoSession,
}

#[derive(Debug)]
pub(super) struct Inbound {
    peer: usize,
    writer: u32,
    slots: SlotMap<bool>,
    sequence: u64,
    last_frame_us: u64,
    ends_at_us: Option<u64>,
    full_sync: Option<FullSync>,
}

#[derive(Debug, Default)]
struct FullSync {
    /// The number of partitions that are finished.
    partitions: u16,
    /// The keys that have been received in the other partitions.
    received: BTreeSet<KeyId>,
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
        self.end_inbound(|old| old.peer == peer && old.slots.zip(&common, |a, b| *a && *b).any());
        if self.inbound.len() >= SESSIONS_MAX {
            return Err(Unavailable.into());
        }
        let busy = self.inbound.values().filter(|session| session.full_sync.is_some());
        let stale = busy
            .fold(relations.map(|one| *one == Some(Relation::Stale)), |stale, other| {
                stale.zip(&other.slots, |is_stale, is_busy| *is_stale && !is_busy)
            });
        let is_full_sync = stale.any();
        let mut progress = self.progress.clone();
        progress.update(&offer.marks, |own, theirs| {
            own.reports[peer] = None;
            own.declined[peer] =
                own.marks.is_partial && own.marks.relation(theirs) == Relation::PeerStale;
        });
        progress.update(&offer.marks.within(&stale), |own, _| {
            own.marks.is_partial = true;
            own.delivered.fill(false);
        });
        let progress = self.abandon_full_syncs(&progress, now);
        self.set_progress(store, progress)?;
        let slots = if is_full_sync {
            stale
        } else {
            relations.map(|one| *one == Some(Relation::Mergeable))
        };
        if !slots.any() {
            return Err(Rejection::Stale);
        }
        let session = Inbound {
            peer,
            writer: offer.writer,
            slots: slots.clone(),
            sequence: 0,
            last_frame_us: now.monotonic_us,
            ends_at_us: (!is_full_sync && slots != common).then(|| now.monotonic_us + LIMITED_US),
            full_sync: is_full_sync.then(FullSync::default),
        };
        self.inbound.insert(offer.session, session);
        Ok(Plan { writer: self.journal.writer(), slots, is_full_sync })
    }

    /// Merges a frame. Returns whether it has completed a full sync.
    ///
    /// # Errors
    /// Returns the reason why the frame was not merged completely. All but `Unavailable` end the session.
    pub fn receive<S: Store>(
        &mut self,
        store: &mut S,
        frame: &mut Frame,
        now: Now,
    ) -> Result<bool, Rejection> {
        let mut session = self.inbound.remove(&frame.session).ok_or(Rejection::NoSession)?;
        session.last_frame_us = now.monotonic_us;
        let result = self.merge_frame(store, &mut session, frame, now);
        match result {
            Ok(false) | Err(Rejection::Unavailable(_)) => {
                session.sequence += u64::from(result.is_ok());
                self.inbound.insert(frame.session, session);
            }
            // Sessions that have left out these slots must start again.
            _ if session.full_sync.is_some() => self.end_sessions(),
            _ => {}
        }
        result
    }

    /// Returns whether this node serves any slot of `offer`.
    pub fn serves_any(&self, offer: &Offer) -> bool {
        self.relations(&offer.marks).present().next().is_some()
    }

    /// Returns whether another running primary of `peer` is sending some slots of `offer`.
    pub fn has_other_sender(&self, peer: usize, offer: &Offer, now: Now) -> bool {
        self.inbound.values().any(|session| {
            session.peer == peer
                && session.writer != offer.writer
                && now.monotonic_us < session.last_frame_us + RUNNING_US
                && offer.marks.within(&session.slots).present().next().is_some()
        })
    }

    /// Returns whether `peer` is sending a full sync.
    pub fn is_receiving_full_sync(&self, peer: usize) -> bool {
        self.inbound.values().any(|session| session.peer == peer && session.full_sync.is_some())
    }

    /// Returns how far the other regions have delivered the writes that this node may lack.
    pub fn catch_up_progress(&self) -> CatchUpProgress {
        let ranges = || self.progress.present();
        let delivery = if ranges().all(|own| !own.delivered[..self.peers].contains(&false)) {
            Delivery::AllRegions
        } else if ranges().any(|own| own.marks.is_partial) {
            Delivery::PartialSync
        } else if ranges().all(|own| own.marks.stable > 0 && own.delivered.contains(&true)) {
            Delivery::SomeRegions
        } else {
            Delivery::Nothing
        };
        let is_awaited = |session: &&Inbound| {
            let has_started = session.sequence > 0 || session.full_sync.is_some();
            has_started
                && self
                    .progress
                    .within(&session.slots)
                    .present()
                    .any(|own| !own.delivered[session.peer])
        };
        let awaited = self.inbound.values().filter(is_awaited);
        CatchUpProgress {
            delivery,
            last_frame_us: awaited.map(|session| session.last_frame_us).max(),
        }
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
    }

    fn end_inbound(&mut self, is_over: impl Fn(&Inbound) -> bool) {
        if self.inbound.values().any(|session| session.full_sync.is_some() && is_over(session)) {
            self.end_sessions();
        }
        self.inbound.retain(|_, session| !is_over(session));
    }

    /// Ends all sessions but the full syncs.
    fn end_sessions(&mut self) {
        self.inbound.retain(|_, session| session.full_sync.is_some());
        self.outbound.retain(|_, session| session.is_full_sync());
    }

    fn relations(&self, theirs: &SlotMarks) -> SlotMap<Option<Relation>> {
        self.progress
            .zip(theirs, |own, theirs| Some(own.as_ref()?.marks.relation(theirs.as_ref()?)))
    }

    /// Declares partial data complete if no region has better data. The others then need a full sync from this one.
    fn abandon_full_syncs(
        &mut self,
        progress: &SlotMap<Option<Progress>>,
        now: Now,
    ) -> SlotMap<Option<Progress>> {
        let peers = self.peers;
        let is_lost =
            |own: &Progress| own.marks.is_partial && own.declined[..peers].iter().all(|is| *is);
        if !progress.present().any(is_lost) {
            return progress.clone();
        }
        self.end_sessions();
        let time = self.journal.stamp(now.wall_us).time;
        progress.map(|own| {
            own.map(|own| {
                let marks = Marks {
                    heard: time,
                    complete: time,
                    stable: time,
                    ..Marks::new(own.marks.lineage)
                };
                if is_lost(&own) { Progress::new(marks) } else { own }
            })
        })
    }

    fn merge_frame<S: Store>(
        &mut self,
        store: &mut S,
        session: &mut Inbound,
        frame: &mut Frame,
        now: Now,
    ) -> Result<bool, Rejection> {
        let is_in_session = |(id, _): &(KeyId, Delta)| *session.slots.get(id.slot);
        if frame.sequence != session.sequence
            || frame.marks.map(Option::is_some) != session.slots
            || frame.partitions > S::PARTITIONS
            || !frame.deltas.iter().all(is_in_session)
        {
            return Err(Rejection::NoSession);
        }
        let expected =
            if session.full_sync.is_some() { Relation::Stale } else { Relation::Mergeable };
        if self.relations(&frame.marks).present().any(|relation| *relation != expected) {
            return Err(Rejection::Stale);
        }
        self.journal.observe(frame.clock);
        while let Some((id, delta)) = frame.deltas.front_mut() {
            self.merge_key(store, session, (&*id, delta), &frame.marks, now)?;
            if let Some(((id, _), full_sync)) =
                frame.deltas.pop_front().zip(session.full_sync.as_mut())
            {
                full_sync.received.insert(id);
            }
        }
        if session.full_sync.is_some() {
            return self.finish_partitions(store, session, frame, now);
        }
        let mut progress = self.progress.clone();
        progress.update(&frame.marks, Progress::adopt_lineage);
        if frame.report.is_some() {
            progress.update(&frame.marks, |own, _| own.delivered[session.peer] = true);
        }
        if let Some(report) = frame.report.as_ref().filter(|report| report.members == self.members)
        {
            let (sent, wall_us) = (report.sent, report.wall_us);
            progress.update(&report.marks.within(&session.slots), |own, marks| {
                own.reports[session.peer] = Some(PeerReport { sent, wall_us, marks: *marks });
                // A write that a full sync has discarded never arrives, but its region waits for the marks to pass it.
                self.latest = self.latest.max(marks.heard);
            });
        }
        self.set_progress(store, progress)?;
        Ok(false)
    }

    /// Merges one key. `delta` is consumed unless the store is unavailable.
    fn merge_key<S: Store>(
        &mut self,
        store: &mut S,
        session: &Inbound,
        (id, delta): (&KeyId, &mut Delta),
        marks: &SlotMarks,
        now: Now,
    ) -> Result<(), Rejection> {
        let both = self.progress.get(id.slot).zip(*marks.get(id.slot));
        let (Progress { marks: own, .. }, theirs) = both.ok_or(Rejection::NoSession)?;
        let is_new = own.lineage != theirs.lineage;
        let rejoin = if is_new {
            Rejoin::All { adopted: self.journal.adopted() }
        } else {
            Rejoin::OwnAfter(own.complete)
        };
        let merged = store.with_key(id, Access::Write, |key| {
            let merge = Merge {
                stamp: self.journal.stamp(now.wall_us),
                stable: own.stable,
                remote_stable: theirs.stable,
                heard: own.heard,
                rejoin: session.full_sync.as_ref().map(|_| rejoin),
            };
            merge.apply(key, std::mem::take(delta))
        })?;
        if merged.conflicts > 0 {
            store.report_conflicts(id, merged.conflicts);
        }
        for (name, time, is_new) in merged.changed {
            self.note((id.clone(), name), time, (!is_new).then_some(session.writer));
        }
        self.journal.set_unstable_bytes(self.unstable_bytes);
        Ok(())
    }

    /// Removes what the sender does not have from the partitions that it has finished. After the last one, takes over
    /// its marks and returns true.
    fn finish_partitions<S: Store>(
        &mut self,
        store: &mut S,
        session: &mut Inbound,
        frame: &Frame,
        now: Now,
    ) -> Result<bool, Rejection> {
        while let Some(full_sync) = &session.full_sync
            && full_sync.partitions < frame.partitions
        {
            let partition = full_sync.partitions;
            let mut absent = keys_within(store, partition, &session.slots)?;
            absent.retain(|id| !full_sync.received.contains(id));
            for id in absent {
                let mut nothing = Delta { is_complete: true, ..Delta::default() };
                self.merge_key(store, session, (&id, &mut nothing), &frame.marks, now)?;
            }
            session.full_sync.iter_mut().for_each(|full_sync| full_sync.partitions += 1);
        }
        if let Some(full_sync) = &mut session.full_sync {
            full_sync.received.retain(|id| id.slot % S::PARTITIONS >= frame.partitions);
        }
        if frame.partitions < S::PARTITIONS {
            return Ok(false);
        }
        let mut progress = self.progress.clone();
        progress.update(&frame.marks, |own, theirs| {
            let (stable, new) = (theirs.stable, Marks::new(theirs.lineage));
            *own = Progress::new(Marks { heard: stable, complete: stable, stable, ..new });
            self.latest = self.latest.max(stable);
        });
        self.set_progress(store, progress)?;
        Ok(true)
    }
}
