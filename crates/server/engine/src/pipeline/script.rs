//! `EVAL` and related commands: runs a script's commands and treats their effects as one transaction.
//!
//! The shards of the declared keys are locked as for any command, and the script runs [speculatively](super::speculative).
//! Only execution reveals whether it needs more: a shard that another thread holds, the entire keyspace, a change that
//! is expensive or impossible to undo, or more time. It is then rolled back and restarted on the [script
//! thread](super::script_thread). If the cause is permanent, later runs start there directly. A script inside `MULTI` always
//! runs there. So do all functions of a library whose variables have changed, because each thread has its own Lua state.
//!
//! A script's writes are logged when it finishes. As in Redis, an error stops the script but its earlier writes
//! persist. The exception is a script of an endpoint client that needs another shard, which is rolled back on either thread.

use super::PreparedRequest;
use super::call::Call;
use super::caller::{AbortReason, Caller, KILLED, ScriptMemory};
use super::deferral::UNRESERVED_REQUEST_BYTES;
use super::key_checks::{ExecutionPath, Obstacle};
use super::script_thread::SPECULATION_US_MAX;
use super::worker::Worker;
use crate::args::{Args, Request};
use crate::budget::{Budget, Exceeded};
use crate::command::CommandEntry;
use crate::connections::client::ClientFlag;
use crate::connections::session::Session;
use crate::connections::tracking;
use crate::context::Outcome;
use crate::data::slots::SlotScope;
use crate::error::CommandError;
use crate::forwarding::mark_script_error;
use crate::gates::{self, Admission};
use crate::keys::KeyLocation;
use crate::node::Node;
use crate::process::placement::Yielder;
use crate::scripts::interpreter::{Interpreter, ScriptHandle};
use keyspace::{LockSet, Slot};
use resp::reply::Writer;
use scripting::Flags;
use spec::Flag;
use std::ops::Range;
use std::rc::Rc;

/// The largest reply buffer that is retained for the next script.
const REPLY_BYTES_RETAINED: usize = 16 << 10;

/// The reason why a script did not run to completion.
enum Halt {
    /// Roll back and restart on the script thread. With `true`, later runs start there too.
    Restart(bool),
    /// The script has failed before its first change, and needs at least this much free memory. Its reply is the error.
    Shortage(usize),
    /// The script of an endpoint client needs another shard, or a slot that is changing owner. It must be rolled back.
    NotLocal(CommandError),
    /// The script was rejected.
    Refused(CommandError),
}

impl From<CommandError> for Halt {
    fn from(error: CommandError) -> Halt {
        Halt::Refused(error)
    }
}

/// A request that runs a script. As a separate parameter, `request` would be copied at the start of [`Worker::execute`], for
/// every command.
#[derive(Clone, Copy)]
pub(super) struct ScriptRequest<'a> {
    pub(super) prepared: &'a PreparedRequest,
    pub(super) request: Request<'a>,
}

impl Worker<'_> {
    /// Runs a script for a client.
    #[inline(never)]
    pub(super) fn run_script(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        script: ScriptRequest<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let ScriptRequest { prepared, request } = script;
        if session.debug.is_some() && !command.flags.has(Flag::CallsFunction) {
            return self.leave_with_script(session, command, request, out);
        }
        if let Some(outcome) = self.forward_if_requested(session, command, request, out) {
            return outcome;
        }
        if self.awaits_rerun(session) {
            return Outcome::Parked;
        }
        let found = self.find_script(command, request);
        let starts_on_script_thread =
            found.as_ref().is_ok_and(|program| program.starts_on_script_thread());
        // A restart would leave a second copy of the arguments in this thread's interpreter.
        let is_large = request.encoded_bytes() > UNRESERVED_REQUEST_BYTES as u64;
        // Monitors must see each command once, and none that is rolled back.
        if starts_on_script_thread || is_large || self.node.connections().monitors().any() {
            return self.start_on_script_thread(session, command, request, out);
        }
        let first = prepared.first(request);
        let shard = |at| match first {
            Some((_, location)) if at == prepared.key_index as usize => location.shard(),
            _ => Slot::of(request.argument(at)).shard(),
        };
        let mut shards = (3..3 + count_keys(command, request).unwrap_or(0)).map(shard).collect();
        let Some(mut locks) = LockSet::keys(self.node.data().keyspace(), &mut shards) else {
            return Outcome::Parked;
        };
        let start = out.len();
        let began_us = self.clock_us;
        let mut call = self.call(session, &mut locks, None, out);
        if let Err(obstacle) = call.prepare_keys(ExecutionPath::Single, command, request) {
            return call.handle_obstacle(obstacle, command, request);
        }
        let speculation = call.speculate();
        let ran = speculation.call.script(command, request, first, &found);
        // A script that ends with `Shortage` has made no change of its own, so there is nothing to roll back.
        if matches!(ran, Err(Halt::Restart(_) | Halt::NotLocal(_) | Halt::Refused(_))) {
            speculation.roll_back();
        } else {
            drop(speculation);
        }
        if let (Err(Halt::Restart(always)), Ok(program)) = (&ran, &found) {
            program.send_to_script_thread(*always);
            drop(locks);
            return self.send_to_script_thread(session, command, request, out);
        }
        if let Err(Halt::NotLocal(error)) = ran {
            return call.handle_obstacle(Obstacle::Refused(error), command, request);
        }
        let outcome = call.conclude(command, request, ran, start, began_us);
        call.finish();
        outcome
    }

    /// Frees the memory of flushed scripts and functions.
    pub fn tidy_programs(&mut self) {
        self.interpreter.tidy(self.node);
        self.count_lua();
    }

    /// Publishes this thread's Lua memory usage.
    pub(super) fn count_lua(&self) {
        let [scripts, functions] = self.interpreter.memory_bytes();
        self.stats.scripts_bytes.set(scripts as u64);
        self.stats.functions_bytes.set(functions as u64);
    }

    /// Checks whether a script with these flags may run now. Without flags, its commands are checked individually.
    fn admit_script(
        &mut self,
        session: &Session,
        command: &CommandEntry,
        request: Request<'_>,
        flags: Option<Flags>,
    ) -> Result<(), CommandError> {
        let mut concerned = gates::STALE;
        if let Some(flags) = flags {
            if self.node.data().slots().is_on() {
                let case = Admission { node: self.node, session, command, request };
                self.node.data().slots().admit_script(&case, flags)?;
            }
            concerned = if flags.no_writes { 0 } else { gates::WRITES };
            concerned |= if flags.allow_stale { 0 } else { gates::STALE };
            if flags.no_writes || flags.allow_oom {
                self.own_gates &= !gates::MEMORY;
            }
            concerned |= gates::MEMORY;
        }
        let active = (self.node.active_gates() | self.own_gates) & concerned;
        gates::check_active(&Admission { node: self.node, session, command, request }, active)?;
        if command.flags.has(Flag::ReadOnly) && flags.is_some_and(|flags| !flags.no_writes) {
            let text = "ERR Can not execute a script with write flag using *_ro command.";
            return Err(CommandError::text(text));
        }
        Ok(())
    }

    /// Returns the error that prevents a queued script from running, if its declared flags determine that in advance.
    pub(super) fn refuse_script(
        &mut self,
        session: &Session,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Option<CommandError> {
        if !command.flags.has(Flag::RunsScript) {
            return None;
        }
        let program = self.find_script(command, request).ok()?;
        let flags = self.interpreter.flags(&program)?;
        let own_gates = self.own_gates;
        let refusal = self.admit_script(session, command, request, Some(flags)).err();
        self.own_gates = own_gates;
        refusal
    }

    /// Returns the script or function that `request` names or contains.
    pub(super) fn find_script(
        &mut self,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> ScriptLookup {
        self.interpreter.find(self.node, command, request, self.clock_us)
    }
}

/// The result of looking up a request's script or function.
pub(super) type ScriptLookup = Result<Rc<ScriptHandle>, CommandError>;

/// One run of a script: its arguments, and what it may access.
#[derive(Clone, Copy)]
struct ScriptRun<'a> {
    program: &'a ScriptHandle,
    request: Request<'a>,
    /// The first key and its location.
    first: Option<(&'a [u8], KeyLocation)>,
    keys: &'a [&'a [u8]],
    args: &'a [&'a [u8]],
    only_reads: bool,
    reach: SlotScope,
}

impl Call<'_, '_> {
    /// Like [`Call::run`], but also runs scripts, without speculation. After one that must be rolled back, the worker has its error.
    pub(super) fn run_any(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Outcome {
        if !command.flags.has(Flag::RunsScript) {
            return self.run_next(command, request, first);
        }
        let start = self.reply.len();
        let began_us = self.worker.clock_us;
        let found = self.worker.find_script(command, request);
        match self.script(command, request, first, &found) {
            Err(Halt::NotLocal(error)) => {
                self.reply.truncate(start);
                self.worker.not_local = Some(error);
                Outcome::Done
            }
            ran => self.conclude(command, request, ran, start, began_us),
        }
    }

    /// Runs a script and appends its reply. Returns the slot that it accessed, if it is restricted to one slot.
    fn script(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
        found: &ScriptLookup,
    ) -> Result<Option<Slot>, Halt> {
        let program = found.as_ref().map_err(CommandError::clone)?;
        let words = request.arguments();
        let (keys, args) = words[3..].split_at(count_keys(command, request)?);
        let node = self.worker.node;
        if node.connections().monitors().any() {
            self.worker.effects.feed_monitors(node, self.session, &command.command.spec, request);
        }
        let flags = self.worker.interpreter.flags(program);
        // A replica must run whatever its primary has run.
        if !self.session.info.primary {
            self.worker.admit_script(self.session, command, request, flags)?;
        }
        if flags.is_some_and(|flags| flags.no_cluster) {
            node.mark_incompatible(self.session);
        }
        if self.program.is_some() {
            // The declared keys are reserved from the start.
            self.reserve_key_shards(command, request);
            self.unlock_shards();
        }
        let only_reads =
            command.flags.has(Flag::ReadOnly) || flags.is_some_and(|flags| flags.no_writes);
        // Restored when the script finishes. After a panic, a new interpreter is created.
        let mut interpreter = std::mem::take(&mut self.worker.interpreter);
        let reach = SlotScope::of(flags, keys);
        let run = ScriptRun { program, request, first, keys, args, only_reads, reach };
        let start = self.reply.len();
        let budget = Budget::for_script(node, command);
        let ran = self.interpret(&mut interpreter, run, &budget);
        // In the other cases, the caller discards the reply anyway.
        if let (Ok(_) | Err(Halt::Shortage(_)), Err(limit)) = (&ran, budget.status()) {
            // Like any other error of a script, this one does not undo its writes.
            self.discard_reply(start, limit, false);
            Writer::new(self.reply, self.session.protocol).error(limit.to_string());
        }
        self.worker.interpreter = interpreter;
        self.worker.count_lua();
        ran
    }

    fn interpret(
        &mut self,
        interpreter: &mut Interpreter,
        run: ScriptRun<'_>,
        budget: &Budget<'_>,
    ) -> Result<Option<Slot>, Halt> {
        self.worker.effects.begin_transaction();
        self.worker.unmet_bytes = 0;
        let start = self.reply.len();
        let mut own = self.session.for_script();
        let mut reply = std::mem::take(&mut self.worker.script_reply);
        let on_script_thread = self.program.is_some();
        let Range { start: began_us, end: late_us } = self.time_allowed_us();
        let mut host = Caller {
            call: Call {
                worker: self.worker,
                session: &mut own,
                locks: self.locks,
                exclusive: self.exclusive,
                program: self.program,
                reply: &mut reply,
            },
            invocation: (run.program, run.request),
            declared: run.keys,
            is_unbound: run.keys.is_empty() && !self.session.executing,
            first: run.first,
            only_reads: run.only_reads,
            // A replica must run whatever its primary has run.
            checks_admission: !self.session.info.primary,
            has_effects: false,
            reach: run.reach,
            refused: Vec::new(),
            began_us,
            late_us,
            yielder: Yielder::default(),
            shown: None,
            end: None,
            not_local: None,
            memory: ScriptMemory::default(),
        };
        let mut out = Writer::limited(self.reply, self.session.protocol, budget);
        let ending = interpreter.run(run.program, run.keys, run.args, &mut host, &mut out);
        let slot = host.reach.slot();
        host.call.worker.effects.reset_targets();
        host.end_busy_replies();
        let has_changed_library = ending.is_some_and(|ending| ending.has_changed_library);
        if has_changed_library {
            run.program.record_state();
        }
        host.check_completed()?;
        host.call.retain_script_reply();
        // A rerun is not preceded by a rollback, so the script must have left no trace. A killed script must stay
        // stopped.
        let is_repeatable = !host.has_effects && !has_changed_library && host.end.is_none();
        if host.end == Some(AbortReason::Killed) {
            self.report_kill(start);
        }
        if on_script_thread && base::clock::monotonic_us() < began_us + SPECULATION_US_MAX {
            run.program.record_fast_run();
        }
        if ending.is_some_and(|ending| ending.has_new_error) {
            self.count_script_error(start);
        }
        let unmet_bytes = self.take_unmet_bytes(start, budget).filter(|_| is_repeatable);
        unmet_bytes.map_or(Ok(slot), |bytes| Err(Halt::Shortage(bytes)))
    }

    /// Returns the start of a run, and the time at which it is late.
    fn time_allowed_us(&self) -> Range<u64> {
        if self.program.is_some() {
            let now_us = base::clock::monotonic_us();
            now_us..now_us.saturating_add(busy_after_us(self.worker.node))
        } else {
            // An event loop has just read the clock.
            self.worker.clock_us..self.worker.clock_us + SPECULATION_US_MAX
        }
    }

    /// Keeps the buffer for the replies to a script's commands, unless it has grown large.
    fn retain_script_reply(&mut self) {
        if self.reply.capacity() <= REPLY_BYTES_RETAINED {
            self.worker.script_reply = std::mem::take(self.reply);
        }
    }

    /// Makes the reply that begins at `start` an error, even if the killed script has caught it.
    fn report_kill(&mut self, start: usize) {
        tracing::warn!("SCRIPT KILL terminated the running Lua script");
        if !self.reply[start..].starts_with(b"-") {
            self.reply.truncate(start);
            Writer::new(self.reply, self.session.protocol).error(KILLED);
        }
    }

    /// Returns the least free memory that a script needs, if the lack of it has caused the reply at `start` to be an error.
    fn take_unmet_bytes(&mut self, start: usize, budget: &Budget<'_>) -> Option<usize> {
        let bytes = std::mem::take(&mut self.worker.unmet_bytes);
        if budget.status() == Err(Exceeded::ProcessMemory) {
            return Some(budget.needed_bytes());
        }
        (bytes > 0 && self.reply.get(start) == Some(&b'-')).then_some(bytes)
    }

    /// Counts the error in the reply that begins at `start`.
    fn count_script_error(&self, start: usize) {
        let text = self.reply[start..].strip_prefix(b"-").unwrap_or(b"ERR");
        self.worker.node.telemetry().stats().count_script_error(&String::from_utf8_lossy(text));
        self.worker.stats.errors.add(1);
    }

    /// Finishes `EVAL`: replies with the error if the script did not run, and records statistics. Parks a script that is
    /// rerun instead. The last argument holds the start of the reply and the start time.
    fn conclude(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        ran: Result<Option<Slot>, Halt>,
        start: usize,
        began_us: u64,
    ) -> Outcome {
        let touched = ran.as_ref().ok().copied().flatten();
        // Inside a transaction, only that can run again.
        let is_request = !self.session.executing;
        let refusal = match ran {
            Err(Halt::Shortage(bytes))
                if is_request && self.worker.plan_rerun(self.session, bytes) =>
            {
                self.reply.truncate(start);
                return Outcome::Parked;
            }
            Err(Halt::Shortage(bytes)) => {
                self.worker.unmet_bytes = bytes;
                None
            }
            Ok(_) => {
                // The link must not take an error that the script has returned for a redirection, and run it again.
                if is_request && self.session.info.has(ClientFlag::Forwarder) {
                    mark_script_error(self.reply, start);
                }
                None
            }
            Err(Halt::Refused(error) | Halt::NotLocal(error)) => Some(error),
            // Only a speculative run restarts, and `run_script` has handled that.
            Err(Halt::Restart(_)) => Some(CommandError::Internal),
        };
        if let Some(error) = refusal {
            self.reply.truncate(start);
            self.worker.answer_refusal(self.session, Some(command), &error, self.reply);
        }
        if is_request {
            self.session.rerun_bytes = 0;
        }
        let ends = is_request && self.session.info.tracks(tracking::flag::ON);
        if ends {
            self.session.info.remove_tracking(tracking::flag::CACHING);
        }
        // The duration of the script includes its commands.
        self.worker.clock_us = began_us;
        let failed = matches!(self.reply.get(start), Some(b'-' | b'!'));
        let reply_bytes = self.reply.len() - start;
        self.worker.account(self.session, command, request, failed, reply_bytes);
        if self.worker.node.telemetry().counts_slots() && is_request {
            let slot = touched.or_else(|| Node::slot_of(command, request));
            let spent = self.worker.clock_us.saturating_sub(began_us);

            self.worker.note_slot(self.session, slot, spent, request.encoded_bytes(), reply_bytes);
        }
        Outcome::Done
    }
}

/// Returns how many of the arguments after the first three are keys.
fn count_keys(command: &CommandEntry, request: Request<'_>) -> Result<usize, CommandError> {
    let count = Args::new(request, 2).integer().map_err(|error| {
        let is_call = command.flags.has(Flag::CallsFunction);
        if is_call { CommandError::text("ERR Bad number of keys provided") } else { error }
    })?;
    if count > i64::try_from(request.len()).unwrap_or(i64::MAX) - 3 {
        return Err(CommandError::text("ERR Number of keys can't be greater than number of args"));
    }
    usize::try_from(count).map_err(|_| CommandError::text("ERR Number of keys can't be negative"))
}

/// Returns how long a script may run on the script thread before other clients receive `BUSY`, in microseconds.
fn busy_after_us(node: &Node) -> u64 {
    match node.settings().busy_reply_threshold.get().unsigned_abs() {
        0 => u64::MAX,
        // A script that works on copies blocks no other client.
        _ if node.is_staging() => u64::MAX,
        timeout_ms => timeout_ms.saturating_mul(1000),
    }
}

impl Caller<'_, '_> {
    /// Fails if the run that has just ended must be rolled back.
    fn check_completed(&mut self) -> Result<(), Halt> {
        // Checking after the run also covers a change that the script thread has made since this one started.
        if self.call.program.is_none() && self.invocation.0.has_state() {
            return Err(Halt::Restart(true));
        }
        if let Some(end @ (AbortReason::Blocked | AbortReason::Irreversible)) = self.end {
            return Err(Halt::Restart(end == AbortReason::Irreversible));
        }
        self.note_refused();
        self.not_local.take().map_or(Ok(()), |error| Err(Halt::NotLocal(error)))
    }
}
