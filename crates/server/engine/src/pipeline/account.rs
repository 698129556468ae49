//! Accounting for executed commands: statistics, latency and the command logs.

use super::worker::Worker;
use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::blocking::Waiter;
use crate::connections::client::ClientInfo;
use crate::connections::session::Session;
use crate::data::slots::{Usage, named};
use crate::node::Node;
use crate::telemetry::access_flags;
use crate::telemetry::commandlog::{self, LoggedCommand, Reason};
use crate::telemetry::hotkeys::Cost;
use crate::telemetry::slow_lines::SlowLine;
use base::Millis;
use keyspace::Slot;
use spec::Flag;
use std::mem;

/// The maximum number of commands that share one clock reading.
const SHARERS_MAX: u64 = 32;
/// The shortest duration, in microseconds, that is still detected when readings are shared.
const DETECTABLE_US: i64 = 1000;
/// The maximum request and reply bytes of a command that shares a reading.
const SHARED_BYTES_MAX: u64 = 1024;

/// Commands that have not been timed yet. Reading the clock costs about 10% of a `GET`, so consecutive fast commands of
/// the same kind share one reading and are each counted with the average duration.
#[derive(Debug, Default)]
pub(super) struct Timing {
    /// The command, and how often it has run since the last reading.
    sharers: Option<(&'static CommandEntry, u64)>,
    /// No setting requires individual timings.
    may_share: bool,
    /// The running command defers the reading to the next one.
    shares: bool,
}

impl Worker<'_> {
    /// Starts timing `command`. `next_is_same` is true if the next request uses the same command.
    #[inline]
    pub(super) fn begin_timing(&mut self, command: &'static CommandEntry, next_is_same: bool) {
        if self.timing.sharers.is_some_and(|(earlier, _)| earlier.index != command.index) {
            self.end_timing();
        }
        let is_quick = command.flags.has(Flag::Fast) || command.flags.has(Flag::Quick);
        self.timing.shares = next_is_same && is_quick && self.timing.may_share;
    }

    /// Accounts for all commands that have not been timed yet.
    #[inline]
    pub(super) fn end_timing(&mut self) {
        if let Some((command, calls)) = self.timing.sharers.take() {
            let spent = self.lap();
            self.count(command, calls, spent);
            self.stats.command_us.add(spent);
        }
    }

    #[inline]
    pub(super) fn account(
        &mut self,
        session: &Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        failed: bool,
        reply_bytes: usize,
    ) {
        session.info.count_command();
        let bytes_in = request.span_bytes() as u64;
        let bytes_out = reply_bytes as u64;
        let shares = mem::take(&mut self.timing.shares);
        let earlier = match self.timing.sharers {
            Some((earlier, calls)) if earlier.index == command.index => calls,
            Some(_) => {
                self.end_timing();
                0
            }
            None => 0,
        };
        // A failed or large command is accounted at once, because the rest of this function counts or logs it.
        if shares && !failed && bytes_in + bytes_out <= SHARED_BYTES_MAX && earlier < SHARERS_MAX {
            self.timing.sharers = Some((command, earlier + 1));
            return;
        }
        self.timing.sharers = None;
        let spent = self.lap();
        if !session.executing {
            // Advance the time for the next command. The commands of a transaction share one time.
            let (time, at_us) = self.read;
            self.now = time + Millis(self.clock_us.saturating_sub(at_us) / 1000);
            self.stats.command_us.add(spent);
        }
        self.count(command, earlier + 1, spent);
        if failed && let Some(stat) = self.stats.commands.get(command.index) {
            stat.failed.add(1);
        }
        let monitored = self.node.settings().latency_monitor_threshold.get();
        if monitored > 0 {
            let fast = command.flags.has(Flag::Fast);
            let event = if fast { "fast-command" } else { "command" };
            self.node.telemetry().latency().note(monitored, event, spent);
        }
        if self.node.telemetry().access_flags().enabled() & access_flags::OF_COMMANDS != 0 {
            self.note_usage(session, command, request, spent, reply_bytes);
        }
        self.timing.may_share = self.may_share();
        if command.flags.has(Flag::SkipSlowlog) {
            return;
        }
        let settings = self.node.settings();
        let log_command = |threshold: i64, amount: u64, reason: Reason| {
            if threshold >= 0 && amount >= threshold.unsigned_abs() {
                self.node.log_command(&session.info, command, request, reason, amount);
            }
        };
        log_command(settings.slowlog_log_slower_than.get(), spent, Reason::Slow);
        log_command(settings.commandlog_request_larger_than.get(), bytes_in, Reason::LargeRequest);
        log_command(settings.commandlog_reply_larger_than.get(), bytes_out, Reason::LargeReply);
    }

    /// Returns whether the settings allow commands to share a clock reading.
    fn may_share(&self) -> bool {
        let settings = self.node.settings();
        let beyond = |threshold: i64, least: i64| threshold < 0 || threshold > least;
        let bytes = SHARED_BYTES_MAX.cast_signed();
        // A command that defers its reading skips the command logs and the usage, so none of them may apply to it.
        beyond(settings.slowlog_log_slower_than.get(), DETECTABLE_US)
            && beyond(settings.commandlog_request_larger_than.get(), bytes)
            && beyond(settings.commandlog_reply_larger_than.get(), bytes)
            && self.node.telemetry().access_flags().enabled() & access_flags::OF_COMMANDS == 0
    }

    /// Reads the clock and returns the microseconds since the last reading.
    #[inline]
    fn lap(&mut self) -> u64 {
        let now_us = base::clock::monotonic_us();
        now_us.saturating_sub(mem::replace(&mut self.clock_us, now_us))
    }

    /// Records `calls` calls that took `spent` microseconds in total.
    #[inline]
    fn count(&self, command: &'static CommandEntry, calls: u64, spent: u64) {
        if let Some(stat) = self.stats.commands.get(command.index) {
            stat.calls.add(calls);
            stat.usec.add(spent);
            if self.node.settings().latency_tracking.get() {
                stat.latency.record(spent / calls.max(1), calls);
            }
        }
        self.stats.processed.add(calls);
    }

    /// Attributes the cost of a command to its keys and their slot.
    #[cold]
    fn note_usage(
        &self,
        session: &Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        spent: u64,
        reply_bytes: usize,
    ) {
        if self.node.telemetry().hotkeys().is_active() && command.full_name != "hotkeys|start" {
            let bytes = request.encoded_bytes() + reply_bytes as u64;
            let keys = command.keys(request).map(|(_, key)| key);
            self.node.telemetry().hotkeys().note(keys, Cost { micros: spent, bytes });
        }
        if self.node.examines_for_cluster() {
            self.node.examine(session, named(command, request));
            if !session.executing {
                self.node.count_incompatible(session);
            }
        }
        // A transaction or script is attributed to its slot as a unit.
        let is_standalone = !session.executing
            && !command.flags.has(Flag::RunsQueued)
            && !command.flags.has(Flag::RunsScript);
        if is_standalone && self.node.telemetry().counts_slots() {
            let slot = Node::slot_of(command, request);
            self.note_slot(session, slot, spent, request.encoded_bytes(), reply_bytes);
        }
    }

    /// Attributes the last operation to `slot`, with its duration in microseconds and its request bytes.
    pub(super) fn note_slot(
        &self,
        session: &Session,
        slot: Option<Slot>,
        micros: u64,
        bytes_in: u64,
        reply_bytes: usize,
    ) {
        let Some(slot) = slot else { return };
        let replicas = self.node.role().replication().state().replicas.len();
        let logged = self.effects.logged_bytes() * replicas;
        let replied = if session.info.primary { 0 } else { reply_bytes };
        let usage = Usage { micros, bytes_in, bytes_out: (replied + logged) as u64 };
        self.node.data().slots().usages.add(slot, usage);
    }
}

impl Node {
    /// Adds the command of `waiter` to the slow log if another thread has spent too long on it.
    pub fn log_if_slow(&self, waiter: &Waiter, spent_us: u64) {
        let threshold = u64::try_from(self.settings().slowlog_log_slower_than.get());
        if threshold.is_ok_and(|threshold| spent_us >= threshold)
            && let Some(command) = self.table().all().get(waiter.command)
        {
            self.log_command(
                &waiter.client,
                command,
                waiter.request.request(),
                Reason::Slow,
                spent_us,
            );
        }
    }

    #[cold]
    fn log_command(
        &self,
        client: &ClientInfo,
        command: &CommandEntry,
        request: Request<'_>,
        reason: Reason,
        amount: u64,
    ) {
        let settings = self.settings();
        let len_max = match reason {
            Reason::Slow => settings.slowlog_max_len.size(),
            Reason::LargeRequest => settings.commandlog_large_request_max_len.size(),
            Reason::LargeReply => settings.commandlog_large_reply_max_len.size(),
        };
        let is_written = reason == Reason::Slow && settings.log_slow_commands.get();
        if len_max == 0 && !is_written {
            return;
        }
        let limits = commandlog::LogLimits {
            arguments: settings.slowlog_entry_max_argc.size(),
            argument_bytes: settings.slowlog_entry_max_string_len.size(),
        };
        if reason == Reason::Slow {
            self.telemetry().stats().count_slow(command.index, amount);
        }
        let redacted = commandlog::redacted(command.command.spec.secrets, request);
        let entry = LoggedCommand {
            id: 0,
            time_s: base::clock::unix_us() / 1_000_000,
            amount,
            request: commandlog::shortened(
                redacted.as_ref().map_or(request, OwnedRequest::request),
                limits,
            ),
            address: client.address.clone(),
            name: client.names().name,
        };
        let copy = is_written.then(|| entry.clone());
        let id = self.telemetry().commandlogs().of(reason).add(len_max, entry);
        let Some(entry) = copy else { return };
        let shows_data = !settings.hide_user_data_from_log.get();
        let keys = OwnedRequest::from_arguments(command.keys(request).map(|(_, key)| key));
        self.telemetry().slow_lines().add(SlowLine {
            entry: LoggedCommand { id, ..entry },
            command: command.full_name.clone(),
            user: client.login.name(),
            db: client.db(),
            keys: shows_data.then(|| commandlog::shortened(keys.request(), limits)),
            shows_arguments: shows_data && settings.log_slow_command_arguments.get(),
        });
    }
}
