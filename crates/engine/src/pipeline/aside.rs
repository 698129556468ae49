//! Programs that run for long, aside from the loops.
//!
//! A script or function begins [on trial](super::trial) on the loop of its client. If it runs for more than
//! [`TRIAL_US_MAX`], or wants what cannot be taken back, what it has done is taken back, and its request is handed to a
//! thread of its own ([`crate::long_programs`]); so is EXEC if there is a script among its commands. The connection waits as
//! if for a key, and its loop goes on.
//!
//! There a program runs for as long as it likes, and holds no lock between its commands. Each command locks its shards
//! as any other does, and marks them as [taken](crate::taken) until the program has ended and its effects are in the
//! log. So nobody sees it half done, and the log has everything in an order in which it could have happened. What needs
//! everything takes all shards. Meanwhile nobody else may have the whole keyspace alone: the gate is reserved.
//!
//! Whoever wants something that is taken is parked, or, once the program has run for longer than
//! `busy-reply-threshold`, refused with BUSY.

use super::call::Call;
use super::worker::Worker;
use crate::args::Request;
use crate::blocking::{Wait, Waiting};
use crate::command::{Registered, Scope};
use crate::context::Outcome;
use crate::error::CommandError;
use crate::gates::Verdict;
use crate::keys::Place;
use crate::long_programs::Errand;
use crate::mailbox::Answer;
use crate::node::Node;
use crate::placement::{Slices, place};
use crate::session::{Blocked, Session};
use keyspace::{LockSet, Reservation, SHARD_COUNT};
use smallvec::SmallVec;
use spec::Flag;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, Thread};
use std::time::Duration;

/// How long a program may keep its loop from everything else.
pub(super) const TRIAL_US_MAX: u64 = 2_000;
/// How long the thread sleeps before it looks again for what it cannot be told of.
pub(super) const LOOK: Duration = Duration::from_millis(5);
/// How long the next program lets those go first whom the last one has held back.
const GIVE_WAY: Duration = Duration::from_micros(100);

/// Starts the thread that runs long programs.
pub(super) fn start(node: &Node) -> io::Result<Thread> {
    let node = node.shared().ok_or(io::ErrorKind::NotFound)?;
    let body = move || {
        place(&[&node.settings.server_cpulist]);
        node.take_slices(Slices::Long);
        let Some(mut worker) = Worker::new(&node) else {
            return tracing::error!("no seat is left for the thread that runs long programs");
        };
        loop {
            if let Some(errand) = node.long_programs.next() {
                worker.run_errand(errand);
            } else {
                worker.tidy_programs();
                thread::park();
            }
        }
    };
    let started = thread::Builder::new().name("programs".into()).spawn(body)?;
    Ok(started.thread().clone())
}

/// What stands in the way of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taker {
    /// A key moves to another server.
    Move,
    /// A program has taken a shard.
    Program,
}

impl<'n> Worker<'n> {
    /// Who has taken what `request` names; its locks are held. One load while nothing is taken.
    #[inline]
    pub(super) fn taker(&self, command: &Registered, request: Request<'_>) -> Option<Taker> {
        if self.node.taken.any() { self.find_taker(command, request) } else { None }
    }

    #[cold]
    fn find_taker(&self, command: &Registered, request: Request<'_>) -> Option<Taker> {
        let taken = &self.node.taken;
        let keys = || command.keys(request).map(|(_, key)| key);
        let is_held = || keys().any(|key| taken.holds(Place::of(key).shard()));
        // WATCH only leaves a note.
        if !self.runs_program && !command.flags.has(Flag::AllowBusy) && taken.holds_back(is_held) {
            return Some(Taker::Program);
        }
        taken.holds_back(|| taken.moves_any(keys())).then_some(Taker::Move)
    }

    /// Answers a command of which something is taken: BUSY if that is by a program which has run for too long. Others
    /// are parked. A change of role, of which sentinels are in need, kills a long script that has only read.
    #[cold]
    pub(super) fn hold_back(
        &mut self,
        taker: Taker,
        session: &mut Session,
        command: &'static Registered,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let is_ended = taker == Taker::Program
            && self.changes_role(session, command)
            && self.node.long_programs.make_way();
        if taker == Taker::Program
            && !is_ended
            && let Some(busy) = self.node.long_programs.refusal()
        {
            return self.refuse(session, Some(command), &busy, out);
        }
        self.node.taken.note_held_back();
        session.postponed = true;
        session.info.blocked.store(true, Ordering::Relaxed);
        Outcome::Parked
    }

    /// Whether `command`, or one that it runs for the session, gives the node another role.
    fn changes_role(&self, session: &Session, command: &Registered) -> bool {
        let does = |command: &Registered| command.flags.has(Flag::ChangesRole);
        let queued = session.queue.iter().flat_map(|queue| &queue.requests);
        let mut queued = queued.filter_map(|owned| self.node.table.resolve(owned.request()));
        does(command) || command.flags.has(Flag::RunsQueued) && queued.any(does)
    }

    /// Hands a request to the thread that runs long programs.
    #[cold]
    pub(super) fn send_aside(
        &mut self,
        session: &mut Session,
        command: &'static Registered,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        if let Some(busy) = self.node.long_programs.refusal() {
            return self.refuse(session, Some(command), &busy, out);
        }
        let waiting = session.wait(command.index, request, Wait::for_itself());
        let own = Box::new(session.lend());
        session.blocked = Some(Blocked::Keys(Arc::clone(&waiting)));
        match self.node.long_programs.send(Errand { waiting, session: own }, || start(self.node)) {
            Ok(()) => Outcome::Blocked,
            Err(errand) => {
                *session = *errand.session;
                self.refuse(session, Some(command), &CommandError::Internal, out)
            }
        }
    }

    /// Runs a request that a loop has handed over, and answers it. Outside of a window.
    pub(crate) fn run_errand(&mut self, errand: Errand) {
        let Errand { waiting, mut session } = errand;
        let (command, request) = self.request_of(&waiting);
        let mut reply = Vec::new();
        self.enter();
        let run = || self.run_aside(&mut session, command, request, &mut reply);
        let outcome = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
            self.recover(&mut session);
            reply = CommandError::Internal.reply();
            Outcome::Done
        });
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        self.leave();
        self.node.hand_over();
        self.answer_errand(&waiting, session, outcome, reply);
        if self.look_after_held_back() {
            thread::park_timeout(GIVE_WAY);
        }
        self.node.long_programs.give_way();
    }

    fn answer_errand(
        &self,
        waiting: &Arc<Waiting>,
        mut session: Box<Session>,
        outcome: Outcome,
        reply: Vec<u8>,
    ) {
        session.runs_locally = false;
        if waiting.claim() {
            let tag = session.last_write;
            self.node.answer(Arc::clone(waiting), Answer::Ran(session, outcome, reply), tag);
        } else {
            self.node.end_session(&mut session);
        }
    }

    /// Answers BUSY to those whose requests wait in the queue. They have waited for long enough.
    #[cold]
    pub(super) fn refuse_errands(&mut self) {
        while let Some(busy) = self.node.long_programs.refusal()
            && let Some(Errand { waiting, mut session }) = self.node.long_programs.next()
        {
            let mut reply = Vec::new();
            let (command, _) = self.request_of(&waiting);
            let outcome = self.refuse(&mut session, Some(command), &busy, &mut reply);
            self.answer_errand(&waiting, session, outcome, reply);
        }
    }

    pub(super) fn run_aside(
        &mut self,
        session: &mut Session,
        command: &'static Registered,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        loop {
            let reservation = self.reserve();
            // While it waited, rules may have changed.
            self.shut_own_gates(command);
            let verdict = match self.ask(session, command, request) {
                Verdict::Pass if command.flags.has(Flag::RunsQueued) => {
                    self.exec_refusal(session).map_or(Verdict::Pass, Verdict::Refuse)
                }
                verdict => verdict,
            };
            match verdict {
                Verdict::Pass => {
                    return self.run_program(&reservation, session, out, |call| {
                        if call.worker.follows_alone() {
                            call.take_everything(&reservation);
                        }
                        if command.flags.has(Flag::RunsQueued) {
                            return call.exec(command);
                        }
                        let outcome = call.run_any(command, request, None);
                        call.finish();
                        outcome
                    });
                }
                Verdict::Refuse(error) => return self.refuse(session, Some(command), &error, out),
                // Only the event loop can forward or redirect a request to the new primary.
                Verdict::Wait if self.followed.is_none() && self.node.is_changing_role() => {
                    return Outcome::Parked;
                }
                Verdict::Wait => {
                    drop(reservation);
                    self.leave();
                    thread::park_timeout(LOOK);
                    self.enter();
                }
            }
        }
    }

    /// Reserves the gate, outside of the window for as long as that takes.
    pub(super) fn reserve(&mut self) -> Reservation<'n> {
        self.leave();
        let reservation = self.node.keyspace.gate.reserve();
        self.enter();
        reservation
    }

    /// Runs `action` with a call whose commands take what they touch, and gives all of it back. The gate is reserved.
    pub(super) fn run_program<T>(
        &mut self,
        reservation: &Reservation<'_>,
        session: &mut Session,
        out: &mut Vec<u8>,
        action: impl FnOnce(&mut Call<'_, 'n>) -> T,
    ) -> T {
        self.runs_program = true;
        let mut locks = LockSet::none(&self.node.keyspace);
        let mut call = self.call(session, &mut locks, None, out);
        call.program = Some(reservation);
        let result = action(&mut call);
        drop(locks);
        self.end_program();
        result
    }

    /// Gives back what a program has taken, if one has run here. Its effects are in the log.
    pub(super) fn end_program(&mut self) {
        if std::mem::take(&mut self.runs_program) {
            self.node.taken.give_back();
        }
    }

    /// Waits while the program is to stand still, outside of the window so that nobody waits for it.
    pub(super) fn stand_still(&mut self) {
        while self.node.long_programs.is_halted() {
            self.seat.leave();
            thread::park_timeout(LOOK);
            self.seat.enter();
        }
    }

    /// Lets those go on who were held back by what is given back now. Whether there are any.
    pub(super) fn look_after_held_back(&mut self) -> bool {
        if !self.node.taken.take_held_back() {
            return false;
        }
        self.enter();
        self.effects.begin(self.node);
        self.effects.everything_ready();
        self.serve_those_who_mind();
        self.leave();
        self.node.wake_loops();
        true
    }
}

impl Call<'_, '_> {
    /// As [`Call::run`], under locks of its own if the call is a program.
    #[inline]
    pub(super) fn run_next(
        &mut self,
        command: &'static Registered,
        request: Request<'_>,
        first: Option<(&[u8], Place)>,
    ) -> Outcome {
        match self.program {
            Some(program) => self.run_taking(program, command, request, first),
            None => self.run(command, request, first),
        }
    }

    /// Runs a command of a program, which keeps the shards that it touches until it ends.
    fn run_taking(
        &mut self,
        program: &Reservation<'_>,
        command: &'static Registered,
        request: Request<'_>,
        first: Option<(&[u8], Place)>,
    ) -> Outcome {
        if command.scope_of(request) == Scope::All {
            self.take_everything(program);
            return self.run_alone(program, command, request);
        }
        if command.flags.has(Flag::EntersShards) {
            self.take_everything(program);
        }
        self.take_named(command, request);
        let outcome = self.run(command, request, first);
        self.let_go();
        outcome
    }

    /// Locks the shards of the keys that a command names, and takes them for the program.
    pub(super) fn take_named(&mut self, command: &Registered, request: Request<'_>) {
        let taken = &self.worker.node.taken;
        let keys = || command.keys(request).map(|(_, key)| key);
        let shards = keys().map(|key| Place::of(key).shard()).collect();
        self.take(shards, || taken.moves_any(keys()));
    }

    /// Unlocks the shards of a program, which stay taken.
    pub(super) fn let_go(&mut self) {
        *self.locks = LockSet::none(&self.worker.node.keyspace);
    }

    /// Locks `shards` and takes them for the program, as soon as what the command names stays here.
    pub(super) fn take(&mut self, mut shards: SmallVec<[u16; 8]>, moves: impl Fn() -> bool) {
        let node = self.worker.node;
        loop {
            match LockSet::keys(&node.keyspace, &mut shards) {
                Some(locks) if !moves() => {
                    shards.iter().for_each(|&shard| node.taken.take(shard));
                    *self.locks = locks;
                    return;
                }
                // Whoever sends the key needs its lock.
                Some(locks) => {
                    drop(locks);
                    thread::park_timeout(LOOK);
                }
                // Nobody holds a shard for long.
                None => thread::yield_now(),
            }
        }
    }

    /// Takes all shards, and waits for the keys that move: no more begin to.
    fn take_everything(&mut self, program: &Reservation<'_>) {
        let node = self.worker.node;
        if !node.taken.holds_all() {
            self.worker.seat.leave();
            let alone = program.exclusive();
            (0..SHARD_COUNT).for_each(|shard| node.taken.take(shard));
            drop(alone);
            self.worker.seat.enter();
        }
        while node.taken.any_moves() {
            thread::park_timeout(LOOK);
        }
    }

    /// Runs a command with the whole keyspace alone. The time stays that at which the program began.
    fn run_alone(
        &mut self,
        program: &Reservation<'_>,
        command: &'static Registered,
        request: Request<'_>,
    ) -> Outcome {
        self.worker.seat.leave();
        let alone = program.exclusive();
        let mut locks = LockSet::all(&self.worker.node.keyspace);
        let mut call = Call {
            worker: &mut *self.worker,
            session: &mut *self.session,
            locks: &mut locks,
            alone: Some(&alone),
            program: None,
            reply: &mut *self.reply,
        };
        let outcome = call.run(command, request, None);
        drop(locks);
        drop(alone);
        self.worker.seat.enter();
        outcome
    }
}
