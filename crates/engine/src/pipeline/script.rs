//! EVAL and its kin: the commands that a program calls, with their effects as one transaction.
//!
//! The shards of the keys that it names are locked as for any command, and it runs [on trial](super::trial). Only
//! running it tells whether it wants more: a key whose shard somebody else holds, a command that needs everything, a
//! change that costs much to take back or that cannot be, or time. Then what it has done is taken back, and it begins
//! anew [aside](super::aside) from the loops, as it does from the start from then on if it cannot but. Inside of MULTI it
//! is always there.
//!
//! What it writes is logged when it has ended. An error ends it, and what it has written before stays, as in stock.

use super::Prepared;
use super::aside::TRIAL_US_MAX;
use super::call::Call;
use super::caller::{Caller, End, KILLED};
use super::worker::Worker;
use crate::args::{Args, Request};
use crate::command::Registered;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::gates::{self, Case};
use crate::interpreter::{Interpreter, Program};
use crate::keys::Place;
use crate::node::Node;
use crate::session::Session;
use crate::slots::Reach;
use crate::stats::add;
use crate::tracking;
use keyspace::{LockSet, Slot};
use resp::reply::Writer;
use scripting::Flags;
use spec::Flag;
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// Room for the replies of most commands.
const REPLY_ROOM: usize = 256;

/// Why a program has not run to its end.
enum Halt {
    /// It is to begin anew aside; from the start from then on if it is `true`. What it has done is to be taken back.
    Aside(bool),
    /// It was not taken.
    Refused(CommandError),
}

impl From<CommandError> for Halt {
    fn from(error: CommandError) -> Halt {
        Halt::Refused(error)
    }
}

impl Worker<'_> {
    /// Runs the script of `request` for a client.
    #[cold]
    pub(super) fn run_script(
        &mut self,
        session: &mut Session,
        command: &'static Registered,
        (prepared, request): (&Prepared, Request<'_>),
        out: &mut Vec<u8>,
    ) -> Outcome {
        if session.follow.is_some() && !command.flags.has(Flag::CallsFunction) {
            return self.leave_with_script(session, command, request, out);
        }
        let found = self.find_program(command, request);
        let is_for_aside = found.as_ref().is_ok_and(|program| program.is_for_aside());
        // Monitors are told of each command once, and not of what is taken back.
        if is_for_aside || self.node.monitors.any() {
            return self.send_aside(session, command, request, out);
        }
        let first = prepared.first(request);
        let shard = |at| Place::known(request.word(at), first).shard();
        let mut shards = (3..3 + count_keys(command, request).unwrap_or(0)).map(shard).collect();
        let Some(mut locks) = LockSet::keys(&self.node.keyspace, &mut shards) else {
            return Outcome::Parked;
        };
        if let Some(taker) = self.taker(command, request) {
            return self.hold_back(taker, session, command, out);
        }
        let mark = (out.len(), self.clock_us);
        let mut call = self.call(session, &mut locks, None, out);
        let trial = call.on_trial();
        let ran = trial.call.script(command, request, first, &found);
        if ran.is_err() {
            trial.take_back();
        } else {
            drop(trial);
        }
        if let (Err(Halt::Aside(always)), Ok(program)) = (&ran, &found) {
            program.send_aside(*always);
            drop(locks);
            return self.send_aside(session, command, request, out);
        }
        call.conclude(command, request, ran, mark);
        call.finish();
        Outcome::Done
    }

    /// Gives back the memory of programs that are forgotten.
    pub fn tidy_programs(&mut self) {
        self.interpreter.tidy(self.node);
        self.count_lua();
    }

    /// Says what Lua holds here.
    pub(super) fn count_lua(&self) {
        let [scripts, functions] = self.interpreter.memory_bytes();
        self.stats.scripts_bytes.store(scripts as u64, Ordering::Relaxed);
        self.stats.functions_bytes.store(functions as u64, Ordering::Relaxed);
    }

    /// Whether a program with these flags may run now. Without flags its commands are asked one by one.
    fn admit_program(
        &mut self,
        session: &Session,
        command: &Registered,
        request: Request<'_>,
        flags: Option<Flags>,
    ) -> Result<(), CommandError> {
        let mut concerned = gates::STALE;
        if let Some(flags) = flags {
            if self.node.slots.is_on() {
                let case = Case { node: self.node, session, command, request };
                self.node.slots.admit_program(&case, flags)?;
            }
            concerned = if flags.no_writes { 0 } else { gates::WRITES };
            concerned |= if flags.allow_stale { 0 } else { gates::STALE };
            if flags.no_writes || flags.allow_oom {
                self.own_gates &= !gates::MEMORY;
            }
            concerned |= gates::MEMORY;
        }
        let shut = (self.node.shut_gates() | self.own_gates) & concerned;
        gates::judge_shut(&Case { node: self.node, session, command, request }, shut)?;
        if command.flags.has(Flag::ReadOnly) && flags.is_some_and(|flags| !flags.no_writes) {
            let text = "ERR Can not execute a script with write flag using *_ro command.";
            return Err(CommandError::text(text));
        }
        Ok(())
    }

    /// Why a queued program may not run, if it says enough of itself for that to be known before.
    pub(super) fn refuse_program(
        &mut self,
        session: &Session,
        command: &'static Registered,
        request: Request<'_>,
    ) -> Option<CommandError> {
        if !command.flags.has(Flag::RunsScript) {
            return None;
        }
        let program = self.find_program(command, request).ok()?;
        let flags = self.interpreter.flags(&program)?;
        let own_gates = self.own_gates;
        let refusal = self.admit_program(session, command, request, Some(flags)).err();
        self.own_gates = own_gates;
        refusal
    }

    /// The program that `request` names or holds.
    pub(super) fn find_program(&mut self, command: &Registered, request: Request<'_>) -> Found {
        self.interpreter.find(self.node, command, request, self.clock_us)
    }
}

/// What a request is to run.
pub(super) type Found = Result<Rc<Program>, CommandError>;

impl Call<'_, '_> {
    /// As [`Call::run`], for whatever command: one that runs a program as well, which then is not on trial.
    pub(super) fn run_any(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
        first: Option<(&[u8], Place)>,
    ) -> Outcome {
        if !command.flags.has(Flag::RunsScript) {
            return self.run_next(command, request, first);
        }
        let mark = (self.reply.len(), self.worker.clock_us);
        let found = self.worker.find_program(command, request);
        let ran = self.script(command, request, first, &found);
        self.conclude(command, request, ran, mark);
        Outcome::Done
    }

    /// Runs a script and adds its reply. Gives the slot that it has touched, if it may touch one alone.
    fn script(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
        first: Option<(&[u8], Place)>,
        found: &Found,
    ) -> Result<Option<Slot>, Halt> {
        let program = found.as_ref().map_err(CommandError::clone)?;
        let words = request.words();
        let (keys, args) = words[3..].split_at(count_keys(command, request)?);
        let node = self.worker.node;
        if node.monitors.any() {
            node.monitors.feed(&node.loops, self.session, &command.command.spec, request);
        }
        let flags = self.worker.interpreter.flags(program);
        if !self.session.info.primary {
            self.worker.admit_program(self.session, command, request, flags)?;
        }
        if flags.is_some_and(|flags| flags.no_cluster) {
            node.mark_incompatible(self.session);
        }
        self.meet_open_slots(command, request)?;
        if self.program.is_some() {
            // What it names is its own from the start.
            self.take_named(command, request);
            self.let_go();
        }
        let only_reads =
            command.flags.has(Flag::ReadOnly) || flags.is_some_and(|flags| flags.no_writes);
        // Back when it has ended. If it panics, another is made.
        let mut interpreter = std::mem::take(&mut self.worker.interpreter);
        let reach = Reach::of(flags, keys);
        let told = (&**program, request, first);
        let ran = self.interpret(&mut interpreter, told, (only_reads, reach), (keys, args));
        self.worker.interpreter = interpreter;
        self.worker.count_lua();
        ran
    }

    fn interpret(
        &mut self,
        interpreter: &mut Interpreter,
        (program, request, first): (&Program, Request<'_>, Option<(&[u8], Place)>),
        (only_reads, reach): (bool, Reach),
        words: (&[&[u8]], &[&[u8]]),
    ) -> Result<Option<Slot>, Halt> {
        self.worker.effects.begin_transaction();
        let (node, start) = (self.worker.node, self.reply.len());
        let (mut own, mut reply) = (self.session.for_script(), Vec::with_capacity(REPLY_ROOM));
        // A loop has just read the clock.
        let is_aside = self.program.is_some();
        let began_us = if is_aside { base::clock::monotonic_us() } else { self.worker.clock_us };
        let patience_us = match node.settings.busy_reply_threshold.get().unsigned_abs() {
            _ if !is_aside => TRIAL_US_MAX,
            0 => u64::MAX,
            // Nobody waits for what works with copies.
            _ if node.is_aside() => u64::MAX,
            patience_ms => patience_ms.saturating_mul(1000),
        };
        let mut host = Caller {
            call: Call {
                worker: self.worker,
                session: &mut own,
                locks: self.locks,
                alone: self.alone,
                program: self.program,
                reply: &mut reply,
            },
            told: (program, request),
            first,
            only_reads,
            // What a primary has run, its replicas run.
            asks: !self.session.info.primary,
            reach,
            refused: Vec::new(),
            began_us,
            late_us: began_us.saturating_add(patience_us),
            shown: None,
            end: None,
        };
        let mut out = Writer::new(self.reply, self.session.protocol);
        let ending = interpreter.run(program, words, &mut host, &mut out);
        let slot = host.reach.slot();
        host.call.worker.effects.tell_everybody();
        let was_late = node.long_programs.is_late() && host.shown.take().is_some();
        if was_late {
            node.refresh();
        }
        if let Some(end @ (End::Hindered | End::Irreversible)) = host.end {
            return Err(Halt::Aside(end == End::Irreversible));
        }
        host.note_refused();
        if host.end == Some(End::Killed) {
            tracing::warn!("Lua script killed by user with SCRIPT KILL.");
            if !self.reply[start..].starts_with(b"-") {
                self.reply.truncate(start);
                Writer::new(self.reply, self.session.protocol).error(KILLED);
            }
        }
        if is_aside && base::clock::monotonic_us() < began_us + TRIAL_US_MAX {
            program.has_ended_soon();
        }
        if ending.is_some_and(|ending| ending.has_new_error) {
            let text = self.reply[start..].strip_prefix(b"-").unwrap_or(b"ERR");
            node.stats.count_made_up_error(&String::from_utf8_lossy(text));
            add(&self.worker.stats.errors, 1);
        }
        Ok(slot)
    }

    /// Ends EVAL: answers why it has not run, if so, and counts it. `mark` is where its reply begins, and when it began.
    fn conclude(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
        ran: Result<Option<Slot>, Halt>,
        (start, began_us): (usize, u64),
    ) {
        let touched = ran.as_ref().ok().copied().flatten();
        if let Err(halt) = ran {
            let error = match halt {
                Halt::Refused(error) => error,
                Halt::Aside(_) => CommandError::Internal,
            };
            self.reply.truncate(start);
            self.worker.answer_refusal(self.session, Some(command), &error, self.reply);
        }
        let ends = !self.session.executing && self.session.info.tracks(tracking::flag::ON);
        if ends {
            self.session.info.tracking.fetch_and(!tracking::flag::CACHING, Ordering::Relaxed);
        }
        // Its time is that of its commands as well.
        self.worker.clock_us = began_us;
        let (failed, reply_bytes) =
            (self.reply.get(start) == Some(&b'-'), self.reply.len() - start);
        self.worker.account(self.session, command, request, (failed, reply_bytes));
        if self.worker.node.counts_slots() && !self.session.executing {
            let slot = touched.or_else(|| Node::slot_of(command, request));
            let spent = self.worker.clock_us.saturating_sub(began_us);
            let taken = (spent, request.encoded_bytes());
            self.worker.note_slot(self.session, slot, taken, reply_bytes);
        }
    }
}

/// How many of the words behind the first three are keys.
fn count_keys(command: &Registered, request: Request<'_>) -> Result<usize, CommandError> {
    let count = Args::new(request, 2).integer().map_err(|error| {
        let is_call = command.flags.has(Flag::CallsFunction);
        if is_call { CommandError::text("ERR Bad number of keys provided") } else { error }
    })?;
    if count > i64::try_from(request.len()).unwrap_or(i64::MAX) - 3 {
        return Err(CommandError::text("ERR Number of keys can't be greater than number of args"));
    }
    usize::try_from(count).map_err(|_| CommandError::text("ERR Number of keys can't be negative"))
}
