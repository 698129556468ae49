//! The script host, which checks the commands that a script calls and runs them in the script's call.

use super::call::Call;
use super::deferral::log_copies;
use super::key_checks::{ExecutionPath, Obstacle};
use super::prepare_with;
use super::refusal::admissible;
use super::script_thread::POLL_INTERVAL;
use crate::args::Request;
use crate::budget::{Exceeded, Uncounted};
use crate::command::{CommandEntry, Scope};
use crate::connections::client::ClientFlag;
use crate::data::slots::{OUT_OF_SCOPE, SlotScope, error_after_rollback, error_for_script};
use crate::debug_switches::DebugSwitch;
use crate::error::CommandError;
use crate::gates::{Admission, Verdict, endpoint};
use crate::keys::KeyLocation;
use crate::memory::pressure::Overdraft;
use crate::memory::usage;
use crate::node::Node;
use crate::process::placement::Yielder;
use crate::scripts::interpreter::{self, ScriptHandle};
use crate::scripts::long_scripts::{RunningGuard, RunningScript};
use crate::users::accounts;
use acl::{Context, Entry};
use base::Millis;
use cluster::{Owner, Redirect};
use keyspace::Slot;
use resp::reply::Writer;
use scripting::{CommandArgs, DebuggerInput, Host, Level, Targets};
use spec::{EndpointRoute, Flag};
use std::thread;

/// The error of a script that was killed before it wrote.
pub(super) const KILLED: &str = "ERR Script killed by user with SCRIPT KILL...";
/// How long a script waits for a slot that is changing owner. The change normally takes a few milliseconds.
const SLOT_WAIT_MAX: Millis = Millis(2_000);
/// The size up to which a reply is passed to a script without a reservation.
const UNRESERVED_REPLY_BYTES: usize = 256 << 10;

/// The reason why a script stops early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AbortReason {
    /// The script is slow, or needs a contended shard or a copy of a large value, so speculative execution ends.
    Blocked,
    /// The script needs an operation that cannot be undone, so speculative execution ends.
    Irreversible,
    /// SCRIPT KILL or FUNCTION KILL.
    Killed,
    /// The script of an endpoint client needs another shard, so it is rolled back.
    NotLocal,
}

/// The host and state of one script run.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Caller<'c, 'n> {
    /// A call with the script's own session and a buffer for one reply.
    pub(super) call: Call<'c, 'n>,
    /// The script and the request that runs it.
    pub(super) invocation: (&'c ScriptHandle, Request<'c>),
    /// The keys that the request declares.
    pub(super) declared: &'c [&'c [u8]],
    /// The script is a request of its own that declares no key and has accessed none yet, so it can run on any shard.
    pub(super) is_unbound: bool,
    /// The script's first key, which most of its commands use, and its location.
    pub(super) first: Option<(&'c [u8], KeyLocation)>,
    pub(super) only_reads: bool,
    /// Admission checks apply until the first write; after that, the script must be able to finish.
    pub(super) checks_admission: bool,
    /// The script has called a command whose effect a rerun would repeat.
    pub(super) has_effects: bool,
    /// The slots that the script may access in a cluster.
    pub(super) reach: SlotScope,
    /// ACL denials during speculative execution. They are logged once the script will not restart.
    pub(super) refused: Vec<Entry>,
    /// The monotonic start time, in microseconds.
    pub(super) began_us: u64,
    /// The monotonic time, in microseconds, at which the script exceeds its time limit.
    pub(super) late_us: u64,
    /// Limits how often the script yields the CPU.
    pub(super) yielder: Yielder,
    /// Set on the script thread, from the first check for whether the script must stop.
    pub(super) shown: Option<RunningGuard<'n>>,
    pub(super) end: Option<AbortReason>,
    /// The client's error after [`AbortReason::NotLocal`].
    pub(super) not_local: Option<CommandError>,
    pub(super) memory: ScriptMemory,
}

/// The memory of a running script.
#[derive(Debug, Default)]
pub(super) struct ScriptMemory {
    /// What the Lua state is about to allocate, and all that it has allocated for this script.
    reservation: Option<Uncounted>,
    exemption: Option<Uncounted>,
    grown_bytes: usize,
    overdraft: Overdraft,
    writes: usize,
    /// The approximate memory of the writes since the last check.
    unchecked_bytes: u64,
}

impl ScriptMemory {
    /// Counts a write, and checks that the process has room to go on. The `logged_bytes` of the earlier writes are copied when the
    /// script ends, and a replica or the AOF loader queues all of them before it applies any.
    #[inline]
    fn count_write(
        &mut self,
        node: &Node,
        command: &CommandEntry,
        request: Request<'_>,
        logged_bytes: usize,
    ) -> Result<(), Exceeded> {
        const QUEUED_BYTES: usize = 200;
        const STEP_BYTES: usize = 1 << 20;
        if command.may_allocate() && self.overdraft.is_exceeded(node) {
            return Err(Exceeded::ProcessMemory);
        }
        self.writes += 1;
        self.unchecked_bytes += request.encoded_bytes() + QUEUED_BYTES as u64;
        if self.unchecked_bytes > STEP_BYTES as u64 {
            let copies = log_copies(node);
            let queued_bytes = if copies > 0 { self.writes * QUEUED_BYTES } else { 0 };
            let bytes = logged_bytes + queued_bytes;
            // A write that only deletes may use memory up to a higher level, so that a full process can still be
            // emptied.
            if command.may_allocate() {
                let len = usize::try_from(request.encoded_bytes()).unwrap_or(usize::MAX);
                node.reserve_memory(bytes + STEP_BYTES.max(len * (1 + copies)))
                    .ok_or(Exceeded::ProcessMemory)?;
            } else if bytes > 0 {
                node.reserve_below(node.levels().last_resort(), bytes)
                    .ok_or(Exceeded::ProcessMemory)?;
            }
            self.unchecked_bytes = 0;
        }
        Ok(())
    }
}

impl Caller<'_, '_> {
    /// Prepares the keys of `command`, or sets the reason why the script stops.
    ///
    /// # Errors
    /// Returns the error that the script receives for the command.
    fn prepare(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Result<(), CommandError> {
        let path = if self.call.program.is_some() {
            ExecutionPath::ScriptThread
        } else {
            self.end = self.end.or_else(|| self.lock_keys(command, request, first).err());
            ExecutionPath::SpeculativeCall
        };
        if self.end.is_none() {
            self.end = match self.call.prepare_keys(path, command, request) {
                Ok(()) => None,
                Err(Obstacle::Pending | Obstacle::Oversized | Obstacle::Reserved(_)) => {
                    Some(AbortReason::Blocked)
                }
                Err(Obstacle::Linked) => Some(AbortReason::Irreversible),
                Err(Obstacle::Refused(error)) => {
                    return Err(self.redirect(command, request, &error));
                }
            };
        }
        self.check_undeclared_keys(command, request)
    }

    /// Refuses the undeclared keys of an endpoint client's script in a slot that is being imported key by key. The source may
    /// still have them, and only declared keys have been routed accordingly.
    fn check_undeclared_keys(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let data = self.call.worker.node.data();
        if !data.reservations().has_open_slots()
            || !self.call.session.info.has(ClientFlag::AllShards)
        {
            return Ok(());
        }
        let routes = data.slots().routes();
        let is_declared = |key: &[u8]| self.declared.contains(&key);
        let is_importing = |key: &[u8]| routes.owner(Slot::of(key).0) != Owner::Me;
        if command.keys(request).any(|(_, key)| is_importing(key) && !is_declared(key)) {
            return Err(self.redirect(
                command,
                request,
                &CommandError::Redirect(Redirect::TryAgain),
            ));
        }
        Ok(())
    }

    /// Returns the error for a command whose keys this node does not serve. On the endpoint, it also aborts the script.
    #[cold]
    fn redirect(
        &mut self,
        command: &CommandEntry,
        request: Request<'_>,
        error: &CommandError,
    ) -> CommandError {
        if let CommandError::Redirect(redirect) = error {
            let keys = command.keys(request).map(|(_, key)| key);
            let declared = self.declared.first().copied();
            // The endpoint follows the redirection, and runs the script again.
            let is_followed = self.is_unbound && matches!(redirect, Redirect::Moved { .. });
            self.abort_on_endpoint(|| {
                if is_followed {
                    error.clone()
                } else {
                    error_after_rollback(redirect, declared, keys)
                }
            });
        }
        error_for_script(error)
    }

    /// Stops the script of an endpoint client, which expects the result of a single server or an error that `pcall` cannot hide.
    fn abort_on_endpoint(&mut self, error: impl FnOnce() -> CommandError) {
        // An earlier reason to stop takes precedence, such as a restart on the script thread.
        if self.end.is_none() && self.call.session.info.has(ClientFlag::AllShards) {
            self.end = Some(AbortReason::NotLocal);
            self.not_local = Some(error());
        }
    }

    /// Checks that a cluster node can run `command` for the script.
    fn admit_in_cluster(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        self.await_slots(command, request)?;
        let node = self.call.worker.node;
        let case = Admission { node, session: self.call.session, command, request };
        if let Err(error) = node.data().slots().admit_call(&case) {
            return Err(self.redirect(command, request, &error));
        }
        if !self.reach.includes(command, request) {
            self.redirect(command, request, &CommandError::Redirect(Redirect::CrossSlot));
            return Err(CommandError::text(OUT_OF_SCOPE));
        }
        self.is_unbound = self.is_unbound && command.keys(request).next().is_none();
        Ok(())
    }

    /// Checks that `command` would not cover only one shard for a client of the endpoint.
    fn admit_on_endpoint(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let case =
            Admission { node: self.call.worker.node, session: self.call.session, command, request };
        let Some(Verdict::Refuse(error)) = endpoint::check(&case) else { return Ok(()) };
        // A script may test for cluster mode with `pcall`.
        if command.endpoint != EndpointRoute::Refused {
            self.abort_on_endpoint(|| error.clone());
        }
        Err(error)
    }

    /// Adds the keys of `command` to the speculative execution.
    fn lock_keys(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
        first: Option<(&[u8], KeyLocation)>,
    ) -> Result<(), AbortReason> {
        // The undo log covers only the shards of named keys.
        if command.scope_of(request) == Scope::All || command.flags.has(Flag::EntersShards) {
            return Err(AbortReason::Irreversible);
        }
        match first {
            Some((key, location)) if command.is_one_key => {
                self.call.add_speculative_key(key, location, command)?;
            }
            _ => {
                for (_, key) in command.keys(request) {
                    self.call.add_speculative_key(key, KeyLocation::known(key, first), command)?;
                }
            }
        }
        Ok(())
    }

    /// Checks whether the script may call `command` now.
    fn admit(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let writes = command.flags.has(Flag::Write);
        let node = self.call.worker.node;
        if command.flags.has(Flag::NoScript) && !node.debug().is_on(DebugSwitch::AllowAllInScripts)
        {
            return Err(CommandError::text("ERR This Redis command is not allowed from script"));
        }
        self.permit(command, request)?;
        if self.only_reads && (writes || command.flags.has(Flag::MayReplicate)) {
            let text = "ERR Write commands are not allowed from read-only scripts.";
            return Err(CommandError::text(text));
        }
        if command.endpoint != EndpointRoute::Local {
            self.admit_on_endpoint(command, request)?;
        }
        if self.checks_admission
            && let Verdict::Refuse(error) =
                self.call.worker.check_admission(self.call.session, command, request)
        {
            return Err(match error {
                CommandError::MasterDown => {
                    CommandError::text("ERR Can not execute the command on a stale replica")
                }
                error => error,
            });
        }
        if node.data().slots().is_on() && !self.call.session.is_replaying {
            self.admit_in_cluster(command, request)?;
        } else if node.examines_for_cluster() && !self.reach.includes(command, request) {
            node.mark_incompatible(self.call.session);
        }
        if self.call.program.is_some() {
            self.call.worker.copy_for_script(command, request)?;
        }
        if writes && !self.call.session.is_replaying {
            self.memory.count_write(
                node,
                command,
                request,
                self.call.worker.effects.logged_bytes(),
            )?;
        }
        self.has_effects |= writes || command.flags.has(Flag::MayReplicate);
        if self.checks_admission && writes {
            self.checks_admission = false;
            // A script that has written cannot be killed, and a killed script cannot write.
            if self.shown.as_ref().is_some_and(|shown| !shown.begin_writing()) {
                self.end = Some(AbortReason::Killed);
            }
        }
        Ok(())
    }

    /// Waits while a key of `command` is in a slot that is changing owner. A speculative run does not wait; it restarts
    /// on the script thread (see [`Caller::prepare`]).
    ///
    /// The migration may need a shard that the script has reserved, so a script with reservations never waits. It may
    /// also depend on a node that has failed, so the wait is limited.
    ///
    /// # Errors
    /// Returns an error if the script cannot wait, in which case the key counts as not local, or was killed.
    fn await_slots(
        &mut self,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let node = self.call.worker.node;
        let is_held = || node.data().slots().hold_any(command.keys(request).map(|(_, key)| key));
        if self.call.program.is_none() || !is_held() {
            return Ok(());
        }
        let deadline = base::clock::monotonic() + SLOT_WAIT_MAX;
        while is_held() {
            if self.must_stop() {
                return Err(CommandError::text(KILLED));
            }
            if node.data().reservations().holds_any() || base::clock::monotonic() > deadline {
                return Err(self.redirect(
                    command,
                    request,
                    &CommandError::Redirect(Redirect::TryAgain),
                ));
            }
            // The change of the owner may need exclusive access, so the thread waits outside its batch.
            self.call.worker.reader_slot.leave();
            thread::park_timeout(POLL_INTERVAL);
            self.call.worker.reader_slot.enter();
        }
        Ok(())
    }

    /// Checks whether the user may call `command`.
    fn permit(
        &mut self,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let session = &self.call.session;
        if session.info.login.is_free() {
            return Ok(());
        }
        let acl_request = command.acl_request(request, self.call.worker.node, session.db);
        let Err(denial) = session.ask_user(|user| user.check(acl_request)) else { return Ok(()) };
        self.refused.push(acl_request.refused(denial, Context::Lua, &session.info));
        let reason = accounts::reason(denial, &command.full_name, &session.info);
        // A speculative run may restart on the script thread, and would then log the denial twice.
        if self.call.program.is_some() {
            self.note_refused();
        }
        Err(CommandError::Text(format!("ERR ACL failure in script: {reason}")))
    }

    /// Stops the `BUSY` replies that this script, which has finished, has caused.
    pub(super) fn end_busy_replies(&mut self) {
        let node = self.call.worker.node;
        // Dropping the guard clears `is_late`, which must precede the derivation of the admission checks.
        if node.scripts().long_scripts().is_late() && self.shown.take().is_some() {
            node.derive_gates();
        }
    }

    /// Adds the pending denials to the ACL log.
    pub(super) fn note_refused(&mut self) {
        let Call { worker, session, .. } = &self.call;
        for entry in self.refused.drain(..) {
            worker.node.connections().accounts().note(&session.info, entry);
        }
    }

    /// Moves the reply of a command to `out`, or writes an error if there is no room to convert it into Lua values.
    #[cold]
    fn pass_large_reply(&mut self, out: &mut Writer<'_>) {
        /// A string has two lines, and takes a header and an element of a table.
        const LINE_BYTES: usize = 28;
        let reply = std::mem::take(self.call.reply);
        // The command's budget has ended, so other clients would evict keys for this buffer while it is examined.
        let _exemption = Uncounted::new(self.call.worker.node, reply.capacity());
        let lines =
            if reply.starts_with(b"$") { 0 } else { reply.split(|&byte| byte == b'\r').count() };
        if self.reserve(reply.len(), reply.len() + lines * LINE_BYTES) {
            out.raw(&reply);
        } else {
            out.error("OOM The command has run, but its reply does not fit into memory. Request less data");
        }
        drop(reply);
        if self.call.worker.node.memory().process().is_tight() {
            // The Lua values take the place of the freed pages.
            usage::purge();
        }
    }

    fn running(&self) -> RunningScript {
        let (program, request) = self.invocation;
        RunningScript {
            name: program.name(),
            is_function: program.is_function(),
            words: request.arguments().iter().map(|word| word.to_vec()).collect(),
            began_us: self.began_us,
            has_written: !self.checks_admission,
            of_primary: self.call.session.info.primary,
        }
    }

    fn refuse(&mut self, command: Option<&'static CommandEntry>, error: &CommandError) {
        self.call.worker.refuse(self.call.session, command, error, self.call.reply);
    }
}

impl Host for Caller<'_, '_> {
    fn call(&mut self, words: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool {
        let request = Request::new(words.bytes, words.ranges);
        let location = |key: &[u8]| match self.first {
            Some((same, location)) if same == key => location,
            _ => KeyLocation::of(key),
        };
        let prepared = prepare_with(self.call.worker.node.table(), request, location);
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
                let admitted = self.admit(command, request);
                if let Err(error) = admitted.and_then(|()| self.prepare(command, request, first)) {
                    self.refuse(Some(command), &error);
                    false
                } else if self.end.is_some() {
                    // This reply is never read.
                    reply.error("ERR Script aborted");
                    return false;
                } else {
                    self.call.run_next(command, request, first);
                    true
                }
            }
        };
        if self.call.reply.len() > UNRESERVED_REPLY_BYTES {
            self.pass_large_reply(reply);
        } else {
            reply.raw(self.call.reply);
        }
        has_run
    }

    fn may_call(&mut self, words: CommandArgs<'_>) -> Option<bool> {
        let request = Request::new(words.bytes, words.ranges);
        let command = self.call.worker.node.table().resolve(request)?;
        let session = &self.call.session;
        Some(
            session
                .ask_user(|user| {
                    user.check(command.acl_request(request, self.call.worker.node, session.db))
                })
                .is_ok(),
        )
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        interpreter::log(level, text);
    }

    fn set_targets(&mut self, targets: Targets) {
        self.call.worker.effects.restrict_targets(targets);
    }

    fn may_restrict_targets(&self) -> bool {
        !self.call.worker.node.role().needs_durable_log()
    }

    fn reserve(&mut self, grown_bytes: usize, bytes: usize) -> bool {
        let node = self.call.worker.node;
        // The earlier reservation has been allocated by now, and would count twice.
        self.memory.reservation = None;
        // A replica must run whatever its primary has run.
        if !self.call.session.is_replaying {
            self.memory.reservation = node.reserve_memory(bytes);
            if self.memory.reservation.is_none() {
                self.call.worker.unmet_bytes = self.memory.grown_bytes.max(grown_bytes) + bytes;
                return false;
            }
        }
        self.memory.grown_bytes = self.memory.grown_bytes.max(grown_bytes);
        // The allocator rounds sizes up, and a table that grows is copied.
        self.memory
            .exemption
            .get_or_insert_with(|| Uncounted::new(node, 0))
            .raise(2 * (self.memory.grown_bytes + bytes));
        true
    }

    fn must_stop(&mut self) -> bool {
        let is_late = base::clock::monotonic_us() > self.late_us;
        if self.call.program.is_none() {
            if is_late {
                self.end.get_or_insert(AbortReason::Blocked);
            }
            return self.end.is_some();
        }
        let programs = self.call.worker.node.scripts().long_scripts();
        let running = self.shown.is_none().then(|| self.running());
        self.shown = self.shown.take().or_else(|| running.map(|running| programs.show(running)));
        if self.shown.as_ref().is_some_and(RunningGuard::is_killed) {
            self.end.get_or_insert(AbortReason::Killed);
        } else if is_late && self.shown.as_ref().is_some_and(RunningGuard::is_abandoned) {
            // The script's writes stay in the dataset but never reach the log, so the node must fail before they are
            // dropped.
            self.call.worker.node.fail("A failover has aborted a long script that had written");
            self.call.worker.is_script_abandoned = true;
            self.end.get_or_insert(AbortReason::Killed);
        } else if is_late {
            if self.shown.as_ref().is_some_and(RunningGuard::note_late) {
                self.call.worker.node.derive_gates();
                self.call.worker.node.connections().loops().wake();
            }
            self.call.worker.reject_script_jobs();
        }
        self.call.worker.wait_while_halted();
        // Yield the CPU to threads that have just woken, such as an event loop.
        self.yielder.yield_if_due();
        self.end.is_some()
    }

    fn converse(&mut self, output: &[u8]) -> DebuggerInput {
        let mut output = output;
        while !self.must_stop() {
            if let Some(input) = self.call.worker.converse(std::mem::take(&mut output)) {
                return input;
            }
        }
        DebuggerInput::End
    }
}
