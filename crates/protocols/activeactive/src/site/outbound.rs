//! The sending side of a session.
//!
//! A session sends the backlog in its order, without the operations that the receiver has or gets from their writers. It
//! sends in rounds: each ends with a report about the moment at which it started.

use super::scan::Scan;
use super::{Now, Site};
use crate::backlog::{self, CHUNK_BYTES, Position};
use crate::entry::{Entry, EntryKind, entries, select};
use crate::journal::Journal;
use crate::marks::Marks;
use crate::message::{Frame, Offer, PartOf, Plan, Report};
use crate::operation::Operation;
use crate::stamp::{Stamp, Version};
use crate::store::Store;
use std::collections::{BTreeMap, VecDeque};

/// The number of chunks that are read for one frame, most of which may be skipped.
pub(super) const CHUNKS_PER_FRAME_MAX: usize = 32;
/// The size at which a frame ends.
const FRAME_BYTES: usize = 4 * CHUNK_BYTES;
/// The size of the entries above which they are sent in parts.
pub(super) const PART_BYTES: usize = 1 << 20;
/// The limits of the frames that have not been acknowledged.
const IN_FLIGHT_MAX: usize = 256;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// The minimum interval of empty frames.
const HEARTBEAT_US: u64 = 150_000;
/// The time for which a third region may deliver missing operations before a full sync starts.
const GAP_WAIT_US: u64 = 3_000_000;
/// The time without an acknowledgment after which a session no longer slows writers down.
const STALLED_US: u64 = 1_000_000;

/// The reader of the backlog for one receiver.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) plan: Plan,
    seen: BTreeMap<u16, Version>,
    pub(super) cursor: Position,
    /// The end of the backlog when the session started. Earlier messages are not sent.
    opened_at: Position,
    /// The receiver has protocol version 2, which has no operation for a flush.
    is_old: bool,
    /// The session has ended at such an operation.
    needs_full_sync: bool,
}

/// The backlog no longer has the entries that a session needs.
pub(super) struct Gap;

fn is_flush(entry: &Entry<'_>) -> bool {
    entry.header.kind == EntryKind::Operation
        && Operation::decode(entry).is_ok_and(|operation| operation.is_flush())
}

impl Reader {
    /// Returns whether the receiver has the write `stamp` of `slot`, or gets it from its writer.
    fn is_supplied(&self, slot: u16, stamp: Stamp) -> bool {
        self.plan.direct.iter().any(|(writer, slots)| *writer == stamp.writer && *slots.get(slot))
            || stamp.time <= *self.plan.stable.get(slot)
            || self.seen.get(&slot).is_some_and(|seen| seen.covers(stamp))
    }

    /// Reads one chunk up to `end`, and appends the entries that `is_selected` accepts to `out`.
    pub(super) fn read(
        &mut self,
        journal: &Journal,
        end: Position,
        out: &mut Vec<u8>,
        is_selected: impl Fn(&Reader, &Entry<'_>) -> bool,
    ) -> Result<(), Gap> {
        let (chunk, start, valid) = journal.chunk_at(self.cursor).ok_or(Gap)?;
        let Some(bytes) = chunk.read() else {
            journal.abandon_backlog();
            return Err(Gap);
        };
        let mut cursor = self.cursor;
        let unread = backlog::unread(&bytes, start, &mut cursor, end);
        let slots = valid.intersection(&self.plan.slots);
        let before = out.len();
        select(unread, out, |entry| *slots.get(entry.header.slot) && is_selected(self, entry));
        if self.is_old && entries(&out[before..]).any(|entry| is_flush(&entry)) {
            self.needs_full_sync = true;
            return Err(Gap);
        }
        self.cursor = cursor;
        if cursor >= self.opened_at {
            // The receiver skips the few later operations that it already has.
            self.seen.clear();
        }
        Ok(())
    }

    fn is_needed(&self, entry: &Entry<'_>) -> bool {
        match entry.header.kind {
            EntryKind::Message => self.cursor >= self.opened_at,
            _ => !self.is_supplied(entry.header.slot, entry.header.stamp),
        }
    }
}

/// The contents of a frame.
#[derive(Debug, Default)]
struct Payload {
    entries: Vec<u8>,
    report: Option<Report>,
    part_of: PartOf,
}

/// A frame that has not been acknowledged.
#[derive(Debug)]
struct InFlight {
    bytes: usize,
    /// The time in its report, or 0.
    reported: u64,
    /// Its end in the backlog. A part has none, so a long transfer counts as a stalled link, which slows no writer down.
    end: Option<Position>,
}

#[derive(Debug)]
pub(super) struct Outbound {
    peer: usize,
    reader: Reader,
    /// Set in a full sync.
    scan: Option<Scan>,
    sequence: u64,
    /// The end of the current round, and its report.
    round: Option<(Position, Report)>,
    /// The payload that is being sent in parts, and the size of those that have been sent.
    divided: Option<(Payload, usize)>,
    in_flight: VecDeque<InFlight>,
    /// The time in the last report.
    reported: u64,
    last_frame_us: Option<u64>,
    /// The end of the last acknowledged frame, and the monotonic time of the acknowledgment.
    acknowledged: (Position, u64),
    /// The lag that does not count as congestion, because it stems from an interruption. It shrinks as the link catches up.
    arrears: u64,
}

/// The state of a session, for monitoring.
#[derive(Clone, Copy, Debug)]
pub struct SessionStatus<'a> {
    /// The receiver's region.
    pub peer: usize,
    /// What the receiver has requested, and whether it gets a full sync.
    pub plan: &'a Plan,
    /// The number of entries of the backlog that have not been read.
    pub pending: u64,
}

impl Outbound {
    pub(super) fn is_full_sync(&self) -> bool {
        self.scan.is_some()
    }

    pub(super) fn cursor(&self) -> Position {
        self.reader.cursor
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.reader.plan
    }

    pub(super) fn divided_bytes(&self) -> usize {
        self.divided.as_ref().map_or(0, |(whole, _)| whole.entries.capacity())
    }

    fn is_window_full(&self) -> bool {
        self.in_flight.len() >= IN_FLIGHT_MAX
            || self.in_flight.iter().map(|frame| frame.bytes).sum::<usize>() >= IN_FLIGHT_BYTES_MAX
    }

    /// Returns whether the last frame of a full sync has been sent.
    fn is_finished(&self) -> bool {
        self.divided.is_none() && self.scan.as_ref().is_some_and(Scan::is_finished)
    }

    /// Returns the next part of the divided payload, and after the last one its report.
    fn next_part(&mut self, part_bytes: usize) -> Option<Payload> {
        let (whole, sent) = self.divided.take()?;
        let Some(part) = whole.entries[sent..].chunks(part_bytes).next() else {
            return Some(Payload { report: whole.report, ..Payload::default() });
        };
        let entries = part.to_vec();
        let part_of = PartOf(Some(whole.entries.len() as u64));
        self.divided = Some((whole, sent + entries.len()));
        Some(Payload { entries, report: None, part_of })
    }

    /// Reads the entries of the next frame of the current round, and returns the report if they complete it.
    fn read_round(&mut self, journal: &Journal, out: &mut Vec<u8>) -> Result<Option<Report>, Gap> {
        let Some((end, _)) = self.round else { return Ok(None) };
        for _ in 0..CHUNKS_PER_FRAME_MAX {
            if self.reader.cursor >= end || out.len() >= FRAME_BYTES {
                break;
            }
            // A read stops at `opened_at`, because `is_needed` selects messages by the position at which the read
            // starts.
            let opened_at = Some(self.reader.opened_at).filter(|at| self.reader.cursor < *at);
            self.reader.read(journal, opened_at.unwrap_or(end), out, Reader::is_needed)?;
        }
        Ok(self.round.take_if(|_| self.reader.cursor >= end).map(|(_, report)| report))
    }
}

impl Site {
    /// Returns the request to start the session `session`.
    pub fn offer(&self, session: u64) -> Offer {
        Offer { session, writer: self.writer, marks: self.marks() }
    }

    /// Starts the session that `peer` has accepted. It is a full sync if the backlog does not have all that the receiver
    /// needs. If another region may still deliver that, no session starts yet. `is_old` is set if the receiver has protocol
    /// version 2.
    pub fn open(&mut self, session: u64, peer: usize, mut plan: Plan, is_old: bool, now: Now) {
        if is_old {
            self.old_peers.insert(peer);
        } else {
            self.old_peers.remove(&peer);
        }
        plan.slots = plan.slots.intersection(&self.slots());
        let (versions, (start, end)) = self.journal.versions(&plan.slots);
        let seen = std::mem::take(&mut plan.seen).into_iter().collect();
        let mut reader =
            Reader { plan, seen, cursor: start, opened_at: end, is_old, needs_full_sync: false };
        let missing = versions
            .iter()
            .flat_map(|(slot, one)| one.missing.stamps().map(|stamp| (*slot, stamp)));
        let needed = missing.filter(|(slot, stamp)| !reader.is_supplied(*slot, *stamp));
        // `None` means that the backlog has everything that the receiver needs, and `Some(false)` that a third region
        // may still deliver what is missing.
        let is_only_source =
            needed.map(|(_, stamp)| self.peers == 1 || stamp.writer == self.writer).max();
        if is_only_source == Some(false) && !reader.plan.is_full_sync {
            let since_us = *self.gaps.entry(peer).or_insert(now.monotonic_us);
            if now.monotonic_us < since_us + GAP_WAIT_US {
                return;
            }
        }
        self.gaps.remove(&peer);
        let receiver = reader.plan.writer;
        let is_requested = reader.plan.is_full_sync;
        reader.plan.is_full_sync |= is_only_source.is_some() || self.outdated.contains(&receiver);
        let must_yield = self.writer < receiver && self.awaits_full_sync_from(receiver);
        // See `yield_full_sync`. The session stays unopened, and the driver makes another offer.
        if reader.plan.is_full_sync && !is_requested && must_yield {
            return;
        }
        self.outdated.remove(&receiver);
        if reader.plan.is_full_sync {
            // The states of the keys include all earlier operations.
            reader.cursor = end;
        }
        let outbound = Outbound {
            peer,
            scan: reader.plan.is_full_sync.then(Scan::default),
            acknowledged: (reader.cursor, 0),
            reader,
            sequence: 0,
            round: None,
            divided: None,
            in_flight: VecDeque::new(),
            reported: 0,
            last_frame_us: None,
            arrears: 0,
        };
        self.outbound.insert(session, outbound);
    }

    /// Ends a full sync to the primary `writer`, which has started one in the other direction, if this node's has to wait. Each
    /// receiver holds its clients for a while, and one region should always serve them.
    pub(super) fn yield_full_sync(&mut self, writer: u32) {
        if self.writer < writer {
            self.outbound.retain(|_, one| !one.is_full_sync() || one.plan().writer != writer);
        }
    }

    /// Ends a session whose connection has failed.
    pub fn close(&mut self, session: u64) {
        self.outbound.remove(&session);
    }

    /// Returns the state of a session, or `None` if it has ended.
    pub fn session(&self, session: u64) -> Option<SessionStatus<'_>> {
        let Outbound { peer, reader, .. } = self.outbound.get(&session)?;
        let pending = self.journal.extent().1.count.saturating_sub(reader.cursor.count);
        Some(SessionStatus { peer: *peer, plan: &reader.plan, pending })
    }

    /// Returns the number of entries in the backlog.
    pub fn backlog_len(&self) -> u64 {
        let (start, end) = self.journal.extent();
        end.count - start.count
    }

    /// Handles the acknowledgment of the oldest frame of a session.
    pub fn acknowledge(&mut self, session: u64, now: Now) {
        // The acknowledgments of a session that has ended no longer matter.
        let Some(outbound) = self.outbound.get(&session) else { return };
        // A primary that has been replaced will discard what it has received.
        let Plan { writer, slots, .. } = outbound.plan();
        let is_current = self.rivals(outbound.peer, *writer, slots, now).next().is_none();
        let Some(outbound) = self.outbound.get_mut(&session) else { return };
        let Some(InFlight { reported: time, end: Some(end), .. }) = outbound.in_flight.pop_front()
        else {
            return;
        };
        outbound.arrears =
            outbound.arrears.saturating_sub((end.bytes - outbound.acknowledged.0.bytes) / 2);
        outbound.acknowledged = (end, now.monotonic_us);
        if time > 0 && is_current {
            let peer = outbound.peer;
            let slots = outbound.plan().slots.map(|is_set| is_set.then_some(()));
            self.progress.update(&slots, |own, ()| own.acknowledged[peer] = time);
        }
        if outbound.is_finished() && outbound.in_flight.is_empty() {
            self.outbound.remove(&session);
        }
    }

    /// Returns whether writers should wait, because a working link lags by more than the backlog holds in memory. After an
    /// interruption, they get half of the link's throughput until it has caught up.
    pub fn is_congested(&mut self, now: Now) -> bool {
        let end = self.journal.extent().1;
        let mut is_congested = false;
        for outbound in self.outbound.values_mut().filter(|one| !one.is_full_sync()) {
            let (position, at_us) = outbound.acknowledged;
            let lag = end.bytes - position.bytes;
            if at_us == 0 || now.monotonic_us > at_us + STALLED_US {
                outbound.arrears = lag;
            }
            is_congested |= lag.saturating_sub(outbound.arrears) > self.limits.memory;
        }
        is_congested
    }

    /// Returns the next frame of a session, if there is one to send now.
    pub fn next_frame<S: Store>(&mut self, store: &mut S, session: u64, now: Now) -> Option<Frame> {
        let mut outbound = self.outbound.remove(&session)?;
        let payload = self.next_payload(store, &mut outbound, now);
        if outbound.reader.needs_full_sync {
            self.outdated.insert(outbound.plan().writer);
        }
        let frame = payload.ok()?.map(|payload| self.frame(session, &mut outbound, payload, now));
        self.outbound.insert(session, outbound);
        frame
    }

    fn next_payload<S: Store>(
        &self,
        store: &mut S,
        outbound: &mut Outbound,
        now: Now,
    ) -> Result<Option<Payload>, Gap> {
        if outbound.is_window_full() || outbound.is_finished() {
            return Ok(None);
        }
        if outbound.divided.is_none() {
            let Some(payload) = self.read_payload(store, outbound, now)? else { return Ok(None) };
            if payload.entries.len() <= self.part_bytes || outbound.reader.is_old {
                return Ok(Some(payload));
            }
            outbound.divided = Some((payload, 0));
        }
        Ok(outbound.next_part(self.part_bytes))
    }

    /// Reads the next entries of the backlog or of a full sync. Returns `None` if no frame is needed yet.
    fn read_payload<S: Store>(
        &self,
        store: &mut S,
        outbound: &mut Outbound,
        now: Now,
    ) -> Result<Option<Payload>, Gap> {
        let is_due =
            outbound.last_frame_us.is_none_or(|last| now.monotonic_us >= last + HEARTBEAT_US);
        let mut entries = Vec::new();
        let (report, is_idle) = if let Some(scan) = &mut outbound.scan {
            let is_blocked =
                scan.read(store, &self.journal, &mut outbound.reader, &mut entries)?.is_err();
            (None, is_blocked)
        } else {
            let written = self.journal.written();
            if outbound.round.is_none() {
                let (end, sent) = self.journal.report_progress(now.wall_us);
                let confirmable = self.confirmable(now);
                // Other regions delete records up to the reported `complete`, so it is capped at what may be confirmed.
                // Records up to `stable` are deleted in any case.
                let limit = |own: Marks| Marks {
                    complete: own.complete.min(confirmable.max(own.stable)),
                    ..own
                };
                let marks = self.marks().within(&outbound.plan().slots).map(|own| own.map(limit));
                let report = Report { sent, wall_us: now.wall_us, members: self.members, marks };
                outbound.round = Some((end, report));
            }
            let report = outbound.read_round(&self.journal, &mut entries)?;
            // A client may be waiting for a report that covers its write.
            let is_idle =
                report.as_ref().is_some_and(|one| written.min(one.sent) <= outbound.reported);
            (report, is_idle)
        };
        let is_needed = !entries.is_empty() || !is_idle || is_due;
        Ok(is_needed.then_some(Payload { entries, report, part_of: PartOf(None) }))
    }

    /// Returns the frame for `payload`, and counts it as sent.
    fn frame(&self, session: u64, outbound: &mut Outbound, payload: Payload, now: Now) -> Frame {
        let Payload { entries, report, part_of } = payload;
        let reported = report.as_ref().map_or(0, |report| report.sent);
        let end = part_of.0.is_none().then_some(outbound.reader.cursor);
        outbound.in_flight.push_back(InFlight { bytes: entries.len(), reported, end });
        outbound.reported = outbound.reported.max(reported);
        outbound.last_frame_us = Some(now.monotonic_us);
        let sequence = outbound.sequence;
        outbound.sequence += 1;
        Frame {
            session,
            sequence,
            clock: self.journal.stamp(now.wall_us).time,
            marks: self.marks().within(&outbound.plan().slots),
            is_full_sync: outbound.is_full_sync(),
            entries,
            report,
            part_of,
        }
    }
}
