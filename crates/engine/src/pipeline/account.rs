//! What a command that has run leaves in statistics, latencies, and the logs of slow and large ones.

use super::worker::Worker;
use crate::args::{OwnedRequest, Request};
use crate::command::Registered;
use crate::commandlog::{self, Reason};
use crate::node::Node;
use crate::notes;
use crate::session::Session;
use crate::slots::{Usage, named};
use crate::stats::add;
use base::Millis;
use keyspace::Slot;
use spec::Flag;
use std::mem;

/// Commands that share a reading of the clock.
const SHARERS_MAX: u64 = 32;
/// What takes that many microseconds is noticed all the same.
const NOTICED_US: i64 = 1000;
/// Bytes of request and reply of a command that shares a reading.
const SHARED_BYTES_MAX: u64 = 1024;

/// What the clock was not read for yet. Reading it takes as long as a tenth of a GET, so quick commands of one kind that
/// run right behind each other share a reading, and each counts as one of the same length.
#[derive(Debug, Default)]
pub(super) struct Timing {
    /// Commands of one kind that have run since it was read.
    sharers: Option<(&'static Registered, u64)>,
    /// Nobody wants to know how long each of them takes.
    may_share: bool,
    /// The one that runs leaves the reading to the next.
    shares: bool,
}

impl Worker<'_> {
    /// Begins `command`, which another of its kind follows or not.
    #[inline]
    pub(super) fn begin_timing(&mut self, command: &'static Registered, is_followed: bool) {
        if self.timing.sharers.is_some_and(|(earlier, _)| earlier.index != command.index) {
            self.end_timing();
        }
        let is_quick = command.flags.has(Flag::Fast) || command.flags.has(Flag::Quick);
        self.timing.shares = is_followed && is_quick && self.timing.may_share;
    }

    /// Counts what has run and was not counted yet.
    #[inline]
    pub(super) fn end_timing(&mut self) {
        if let Some((command, calls)) = self.timing.sharers.take() {
            let spent = self.lap();
            self.count(command, calls, spent);
            add(&self.stats.command_us, spent);
        }
    }

    #[inline]
    pub(super) fn account(
        &mut self,
        session: &Session,
        command: &'static Registered,
        request: Request<'_>,
        (failed, reply_bytes): (bool, usize),
    ) {
        add(&session.info.commands, 1);
        let (asked, answered) = (request.span_bytes() as u64, reply_bytes as u64);
        let shares = mem::take(&mut self.timing.shares);
        let earlier = match self.timing.sharers {
            Some((earlier, calls)) if earlier.index == command.index => calls,
            Some(_) => {
                self.end_timing();
                0
            }
            None => 0,
        };
        if shares && !failed && asked + answered <= SHARED_BYTES_MAX && earlier < SHARERS_MAX {
            self.timing.sharers = Some((command, earlier + 1));
            return;
        }
        self.timing.sharers = None;
        let spent = self.lap();
        if !session.executing {
            // For the next command; those of a transaction share one time.
            let (time, at_us) = self.read;
            self.now = time + Millis(self.clock_us.saturating_sub(at_us) / 1000);
            add(&self.stats.command_us, spent);
        }
        self.count(command, earlier + 1, spent);
        if failed && let Some(stat) = self.stats.commands.get(command.index) {
            add(&stat.failed, 1);
        }
        let monitored = self.node.settings.latency_monitor_threshold.get();
        if monitored > 0 {
            let fast = command.flags.has(Flag::Fast);
            let event = if fast { "fast-command" } else { "command" };
            self.node.latency.note(monitored, event, spent);
        }
        if self.node.notes.wanted() & notes::OF_COMMANDS != 0 {
            self.note_usage(session, command, request, (spent, reply_bytes));
        }
        self.timing.may_share = self.may_share();
        if command.flags.has(Flag::SkipSlowlog) {
            return;
        }
        let settings = &self.node.settings;
        let remember = |threshold: i64, amount: u64, reason: Reason| {
            if threshold >= 0 && amount >= threshold.unsigned_abs() {
                self.remember(session, command, request, (reason, amount));
            }
        };
        remember(settings.slowlog_log_slower_than.get(), spent, Reason::Slow);
        remember(settings.commandlog_request_larger_than.get(), asked, Reason::LargeRequest);
        remember(settings.commandlog_reply_larger_than.get(), answered, Reason::LargeReply);
    }

    /// Whether no setting asks for what is lost when commands share a reading.
    fn may_share(&self) -> bool {
        let settings = &self.node.settings;
        let beyond = |threshold: i64, least: i64| threshold < 0 || threshold > least;
        let bytes = SHARED_BYTES_MAX.cast_signed();
        beyond(settings.slowlog_log_slower_than.get(), NOTICED_US)
            && beyond(settings.commandlog_request_larger_than.get(), bytes)
            && beyond(settings.commandlog_reply_larger_than.get(), bytes)
            && self.node.notes.wanted() & notes::OF_COMMANDS == 0
    }

    /// Reads the clock: microseconds since the last reading.
    #[inline]
    fn lap(&mut self) -> u64 {
        let now_us = base::clock::monotonic_us();
        now_us.saturating_sub(mem::replace(&mut self.clock_us, now_us))
    }

    /// Counts so many calls that took `spent` microseconds together.
    #[inline]
    fn count(&self, command: &'static Registered, calls: u64, spent: u64) {
        if let Some(stat) = self.stats.commands.get(command.index) {
            add(&stat.calls, calls);
            add(&stat.usec, spent);
            if self.node.settings.latency_tracking.get() {
                stat.latency.record(spent / calls.max(1), calls);
            }
        }
        add(&self.stats.processed, calls);
    }

    /// Notes for its keys and their slot what a command has taken.
    #[cold]
    fn note_usage(
        &self,
        session: &Session,
        command: &'static Registered,
        request: Request<'_>,
        (spent, reply_bytes): (u64, usize),
    ) {
        if self.node.hotkeys.is_active() {
            let bytes = (request.span_bytes() + reply_bytes) as u64;
            let keys = command.keys(request).map(|(_, key)| key);
            self.node.hotkeys.note(keys, spent, bytes);
        }
        if self.node.examines_for_cluster() {
            self.node.examine(session, named(command, request));
            if !session.executing {
                self.node.count_incompatible(session);
            }
        }
        // Whoever runs several commands counts for a slot as a whole.
        let is_whole = !session.executing
            && !command.flags.has(Flag::RunsQueued)
            && !command.flags.has(Flag::RunsScript);
        if is_whole && self.node.counts_slots() {
            let slot = Node::slot_of(command, request);
            self.note_slot(session, slot, (spent, request.encoded_bytes()), reply_bytes);
        }
    }

    /// Notes for `slot` what was done for it last, in so many microseconds and after a request of so many bytes.
    pub(super) fn note_slot(
        &self,
        session: &Session,
        slot: Option<Slot>,
        (micros, bytes_in): (u64, u64),
        reply_bytes: usize,
    ) {
        let Some(slot) = slot else { return };
        let replicas = self.node.replication.state().replicas.len();
        let logged = self.effects.logged_bytes() * replicas;
        let replied = if session.info.primary { 0 } else { reply_bytes };
        let usage = Usage { micros, bytes_in, bytes_out: (replied + logged) as u64 };
        self.node.slots.usages.add(slot, usage);
    }

    #[cold]
    fn remember(
        &self,
        session: &Session,
        command: &'static Registered,
        request: Request<'_>,
        (reason, amount): (Reason, u64),
    ) {
        let settings = &self.node.settings;
        let len_max = match reason {
            Reason::Slow => settings.slowlog_max_len.size(),
            Reason::LargeRequest => settings.commandlog_large_request_max_len.size(),
            Reason::LargeReply => settings.commandlog_large_reply_max_len.size(),
        };
        if len_max == 0 {
            return;
        }
        let name = session.info.names.lock().name.clone();
        let redacted = commandlog::redacted(command.command.spec.secrets, request);
        let request = redacted.as_ref().map_or(request, OwnedRequest::request);
        let log = self.node.commandlogs.of(reason);
        let limits = commandlog::LogLimits {
            entries: len_max,
            arguments: settings.slowlog_entry_max_argc.size(),
            argument_bytes: settings.slowlog_entry_max_string_len.size(),
        };
        log.add(limits, amount, request, &session.info.address, name);
    }
}
