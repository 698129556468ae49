//! What a program calls commands with: it looks whether they may run there, and runs them in its call.

use super::aside::LOOK;
use super::call::Call;
use super::prepare_placing;
use super::refusal::admissible;
use crate::args::Request;
use crate::command::{Registered, Scope};
use crate::error::CommandError;
use crate::gates::{Case, Verdict};
use crate::interpreter::{self, Program};
use crate::keys::Place;
use crate::long_programs::{Running, Shown};
use crate::slots::{Reach, told_to_program};
use acl::{Context, Denial, Entry};
use base::Millis;
use cluster::Redirect;
use resp::reply::Writer;
use scripting::{Heard, Host, Level, Targets, Words};
use spec::Flag;
use std::sync::atomic::Ordering;
use std::thread;

/// The error of a script that was killed before it wrote.
pub(super) const KILLED: &str = "ERR Script killed by user with SCRIPT KILL...";
/// How long a script waits for a slot that is changing owner. The change normally takes a few milliseconds.
const SLOT_WAIT_MAX: Millis = Millis(2_000);

/// Why a program ends before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// It takes long, or somebody else has what it wants: its trial ends.
    Hindered,
    /// It wants what could not be taken back: its trial ends.
    Irreversible,
    /// SCRIPT KILL or FUNCTION KILL.
    Killed,
}

/// The host of one program, and what has come of it.
pub(super) struct Caller<'c, 'n> {
    /// A call for a session that stands for the program, with room for one reply.
    pub(super) call: Call<'c, 'n>,
    /// The program, and the request that runs it.
    pub(super) told: (&'c Program, Request<'c>),
    /// The first key that it is called with, which most of its commands name, and its place.
    pub(super) first: Option<(&'c [u8], Place)>,
    pub(super) only_reads: bool,
    /// The gates are asked until it first writes: what it has begun, it ends.
    pub(super) asks: bool,
    /// The slots that it may touch in a cluster.
    pub(super) reach: Reach,
    /// What its user was refused on trial. It is remembered once the program is not to begin anew.
    pub(super) refused: Vec<Entry>,
    /// Monotonic microseconds at which it began.
    pub(super) began_us: u64,
    /// The monotonic time, in microseconds, from which on it takes too long.
    pub(super) late_us: u64,
    /// Once it has been asked whether it is to end, and is not on trial.
    pub(super) shown: Option<Shown<'n>>,
    pub(super) end: Option<End>,
}

impl Caller<'_, '_> {
    /// Makes sure that the program has what `command` needs. One that is not on trial takes it.
    fn reach(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
        first: Option<(&[u8], Place)>,
    ) -> Result<(), End> {
        if self.call.program.is_some() {
            return Ok(());
        }
        let enters =
            command.scope_of(request) == Scope::All || command.flags.has(Flag::EntersShards);
        // Whoever has got a message does not give it back.
        let tells = command.scope == Scope::None && command.flags.has(Flag::MayReplicate);
        if enters || tells {
            return Err(End::Irreversible);
        }
        match first {
            Some((key, place)) if command.is_one_key => {
                self.call.take_in(key, place, command.may_change)?;
            }
            _ => {
                for (_, key) in command.keys(request) {
                    self.call.take_in(key, Place::known(key, first), command.may_change)?;
                }
            }
        }
        let worker = &*self.call.worker;
        let keys = command.keys(request).map(|(_, key)| key);
        if worker.node.slots.hold_any(keys) || worker.taker(command, request).is_some() {
            Err(End::Hindered)
        } else {
            Ok(())
        }
    }

    /// Whether the script may call `command` now.
    fn admit(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let writes = command.flags.has(Flag::Write);
        let node = self.call.worker.node;
        // What waits for others elsewhere does not here.
        let may_be_called = !command.flags.has(Flag::NoScript)
            || command.flags.has(Flag::Blocking)
            || command.flags.has(Flag::WaitsOutsideScripts);
        if !may_be_called && !node.allows_all_in_scripts.load(Ordering::Relaxed) {
            return Err(CommandError::text("ERR This Redis command is not allowed from script"));
        }
        self.permit(command, request)?;
        if self.only_reads && (writes || command.flags.has(Flag::MayReplicate)) {
            let text = "ERR Write commands are not allowed from read-only scripts.";
            return Err(CommandError::text(text));
        }
        if self.asks
            && let Verdict::Refuse(error) =
                self.call.worker.ask(self.call.session, command, request)
        {
            return Err(match error {
                CommandError::MasterDown => {
                    CommandError::text("ERR Can not execute the command on a stale replica")
                }
                error => error,
            });
        }
        if node.slots.is_on() && !self.call.session.follows {
            self.await_slots(command, request)?;
            let case = Case { node, session: self.call.session, command, request };
            node.slots.admit_call(&case, &mut self.reach)?;
        } else if node.examines_for_cluster() && !self.reach.takes(command, request) {
            node.mark_incompatible(self.call.session);
        }
        if self.call.program.is_some() {
            self.call.worker.copy_for_script(command, request)?;
        }
        if self.asks && writes {
            self.asks = false;
            // Who has written is not ended any more, and who is ended writes no more.
            if self.shown.as_ref().is_some_and(|shown| !shown.begin_writing()) {
                self.end = Some(End::Killed);
            }
        }
        Ok(())
    }

    /// Waits while a key of `command` is in a slot that is changing owner. A speculative run does not wait; it restarts on
    /// the script thread (see [`Caller::reach`]).
    ///
    /// The migration may need a shard that the script has reserved, so a script with reservations never waits. It may also
    /// depend on a node that has failed, so the wait is limited.
    ///
    /// # Errors
    /// The script cannot wait, or was killed: the key counts as not local.
    fn await_slots(
        &mut self,
        command: &Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let node = self.call.worker.node;
        let is_held = || node.slots.hold_any(command.keys(request).map(|(_, key)| key));
        if self.call.program.is_none() || !is_held() {
            return Ok(());
        }
        let deadline = base::clock::monotonic() + SLOT_WAIT_MAX;
        while is_held() {
            if self.must_stop() {
                return Err(CommandError::text(KILLED));
            }
            if node.taken.holds_any() || base::clock::monotonic() > deadline {
                return Err(told_to_program(&CommandError::Redirect(Redirect::TryAgain)));
            }
            self.call.worker.seat.leave();
            thread::park_timeout(LOOK);
            self.call.worker.seat.enter();
        }
        Ok(())
    }

    /// Whether the user may call `command`.
    fn permit(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let session = &self.call.session;
        if session.info.login.is_free() {
            return Ok(());
        }
        let wanted = command.wanted(request, self.call.worker.node, session.db);
        let Err(denial) = session.ask_user(|user| user.check(wanted)) else { return Ok(()) };
        self.refused.push(wanted.refused(denial, Context::Lua, &session.info));
        if self.call.program.is_some() {
            self.note_refused();
        }
        let what = match denial {
            Denial::Command => "run this command or subcommand",
            Denial::Key(_) => "access at least one of the keys mentioned in the command arguments",
            Denial::Channel(_) => "publish to the channel mentioned in the command",
            Denial::Database(_) => {
                let text = "ERR ACL failure in script: No permissions to access database";
                return Err(CommandError::text(text));
            }
        };
        Err(CommandError::Text(format!("ERR The user executing the script can't {what}")))
    }

    /// Remembers what its user was refused.
    pub(super) fn note_refused(&mut self) {
        let Call { worker, session, .. } = &self.call;
        for entry in self.refused.drain(..) {
            worker.node.accounts.note(&session.info, entry);
        }
    }

    fn running(&self) -> Running {
        let (program, request) = self.told;
        Running {
            name: program.name(),
            is_function: program.is_function(),
            words: request.words().iter().map(|word| word.to_vec()).collect(),
            began_us: self.began_us,
            has_written: !self.asks,
            of_primary: self.call.session.info.primary,
        }
    }

    fn refuse(&mut self, command: Option<&'static Registered>, error: &CommandError) {
        self.call.worker.refuse(self.call.session, command, error, self.call.reply);
    }
}

impl Host for Caller<'_, '_> {
    fn call(&mut self, words: Words<'_>, reply: &mut Writer<'_>) -> bool {
        let request = Request::new(words.bytes, words.ranges);
        let place = |key: &[u8]| match self.first {
            Some((same, place)) if same == key => place,
            _ => Place::of(key),
        };
        let prepared = prepare_placing(&self.call.worker.node.table, request, place);
        self.call.session.protocol = reply.protocol();
        let first = prepared.first(request);
        self.call.reply.clear();
        let has_run = match admissible(&prepared, request) {
            Err(error) => {
                let text = match error {
                    CommandError::Arity(_) => {
                        "ERR Wrong number of args calling Redis command from script"
                    }
                    _ => "ERR Unknown Redis command called from script",
                };
                self.refuse(prepared.command, &CommandError::text(text));
                false
            }
            Ok(command) => {
                if let Err(error) = self.admit(command, request) {
                    self.refuse(Some(command), &error);
                    false
                } else {
                    if self.end.is_none() {
                        self.end = self.reach(command, request, first).err();
                    }
                    if self.end.is_some() {
                        // Nobody will read it.
                        reply.error("ERR The script ends");
                        return false;
                    }
                    if let Err(error) = self.call.meet_open_slots(command, request) {
                        self.refuse(Some(command), &told_to_program(&error));
                        false
                    } else {
                        self.call.run_next(command, request, first);
                        true
                    }
                }
            }
        };
        reply.raw(self.call.reply);
        has_run
    }

    fn may_call(&mut self, words: Words<'_>) -> Option<bool> {
        let request = Request::new(words.bytes, words.ranges);
        let command = self.call.worker.node.table.resolve(request)?;
        let session = &self.call.session;
        Some(
            session
                .ask_user(|user| {
                    user.check(command.wanted(request, self.call.worker.node, session.db))
                })
                .is_ok(),
        )
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        interpreter::log(level, text);
    }

    fn set_targets(&mut self, targets: Targets) {
        self.call.worker.effects.tell_only(targets);
    }

    fn must_stop(&mut self) -> bool {
        let is_late = base::clock::monotonic_us() > self.late_us;
        if self.call.program.is_none() {
            if is_late {
                self.end.get_or_insert(End::Hindered);
            }
            return self.end.is_some();
        }
        let programs = &self.call.worker.node.long_programs;
        let running = self.shown.is_none().then(|| self.running());
        self.shown = self.shown.take().or_else(|| running.map(|running| programs.show(running)));
        if self.shown.as_ref().is_some_and(Shown::is_killed) {
            self.end.get_or_insert(End::Killed);
        } else if is_late {
            if self.shown.as_ref().is_some_and(Shown::note_late) {
                self.call.worker.node.refresh();
                self.call.worker.node.wake_loops();
            }
            self.call.worker.refuse_errands();
        }
        self.call.worker.stand_still();
        // Whoever has just woken, a loop say, goes first on this processor.
        std::thread::yield_now();
        self.end.is_some()
    }

    fn converse(&mut self, told: &[u8]) -> Heard {
        let mut told = told;
        while !self.must_stop() {
            if let Some(heard) = self.call.worker.converse(std::mem::take(&mut told)) {
                return heard;
            }
        }
        Heard::End
    }
}
