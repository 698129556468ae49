//! Runs a script under the Lua debugger.
//!
//! The script runs like any other long script ([`super::script_thread`]), on its own thread. In synchronous mode it has
//! exclusive access, and its changes persist. Otherwise it runs on a temporary node, into which each key is copied
//! before its first use, so other clients are unaffected however long the session lasts.

use super::script_thread::POLL_INTERVAL;
use super::worker::Worker;
use crate::args::{OwnedRequest, Request};
use crate::budget::Exceeded;
use crate::command::{CommandEntry, Scope};
use crate::connections::session::Session;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::keys::KeyLocation;
use crate::node::Node;
use crate::scripts::debug_session::{Console, DebugRequest};
use crate::scripts::interpreter::Interpreter;
use ahash::AHashSet;
use keyspace::{DbId, Entry, Residence, SHARD_COUNT, StoredEntry};
use scripting::DebuggerInput;
use spec::Flag;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// The maximum bytes of keys copied for one script.
const COPIED_BYTES_MAX: usize = 1 << 30;
/// The time limit, in milliseconds, for running without a stop if `busy-reply-threshold` is 0.
const DEFAULT_TIMEOUT_MS: u64 = 5_000;
/// How often to check whether the script was killed while waiting for client input.
const PAUSE: Duration = Duration::from_millis(50);

/// The state of a debugging session.
pub(super) struct Debugger {
    console: Box<dyn Console>,
    /// The source of key copies, unless the session is synchronous.
    original: Option<CopySource>,
}

impl fmt::Debug for Debugger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Debugger").field("original", &self.original).finish_non_exhaustive()
    }
}

/// The node from which keys are copied.
#[derive(Debug)]
struct CopySource {
    node: Arc<Node>,
    /// Keys that were copied or found missing, in any database.
    seen: AHashSet<Box<[u8]>>,
    has_seen_all: bool,
    copied_bytes: usize,
}

impl CopySource {
    /// Copies the keys that `request` may access, unless they were copied before.
    fn copy(
        &mut self,
        into: &Node,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        if self.has_seen_all {
            return Ok(());
        }
        // The keys that EVAL accesses are determined by the commands that it calls.
        let names_keys = command.flags.has(Flag::RunsScript);
        let enters_all = command.scope_of(request) == Scope::All && !names_keys;
        if enters_all || command.flags.has(Flag::EntersShards) {
            for shard in 0..SHARD_COUNT {
                self.copy_from(into, shard, None)?;
            }
            self.has_seen_all = true;
            return Ok(());
        }
        for (_, key) in command.keys(request) {
            if !self.seen.contains(key) {
                self.copy_from(into, KeyLocation::of(key).shard(), Some(key))?;
            }
        }
        Ok(())
    }

    /// Copies one key of a shard, or all of its keys that were not copied before.
    fn copy_from(
        &mut self,
        into: &Node,
        index: u16,
        key: Option<&[u8]>,
    ) -> Result<(), CommandError> {
        let mut copies: Vec<(DbId, Entry)> = Vec::new();
        let mut copy = |db: DbId, entry: StoredEntry<'_>| {
            let loaded;
            let entry = match entry.residence() {
                Residence::Resident(entry) => entry,
                Residence::Cold(cold) => {
                    if !self.node.has_room_for(
                        usize::try_from(2 * cold.memory_bytes()).unwrap_or(usize::MAX),
                    ) {
                        return Err(Exceeded::ProcessMemory.into());
                    }
                    loaded =
                        cold.read_blocking().map_err(|error| CommandError::unreadable(&error))?;
                    &loaded
                }
            };
            self.copied_bytes += entry.allocated_bytes();
            if self.copied_bytes > COPIED_BYTES_MAX {
                let text = "ERR The script accesses too much data to debug on a copy; use SCRIPT DEBUG SYNC instead";
                return Err(CommandError::text(text));
            }
            copies.push((db, entry.copied(entry.key())));
            Ok(())
        };
        let reader_slot = loop {
            match self.node.data().keyspace().global_lock.reader_slot() {
                Some(reader_slot) => break reader_slot,
                None => thread::park_timeout(POLL_INTERVAL),
            }
        };
        loop {
            reader_slot.enter();
            let shard = self.node.data().keyspace().lock(index);
            // A reserved shard may contain a script's uncommitted changes.
            if !self.node.data().reservations().holds(index) {
                for (number, db) in shard.all_dbs() {
                    if let Some(key) = key {
                        let entry = shard.find(number, KeyLocation::of(key).hash, key);
                        entry.map_or(Ok(()), |entry| copy(number, entry))?;
                    } else {
                        let mut new = db.iter().filter(|entry| !self.seen.contains(entry.key()));
                        new.try_for_each(|entry| copy(number, entry))?;
                    }
                }
                break;
            }
            drop(shard);
            // The script that holds the reservation may need this shard or exclusive access before it can finish.
            reader_slot.leave();
            thread::park_timeout(POLL_INTERVAL);
        }
        drop(reader_slot);
        self.seen.extend(key.map(Box::from));
        let mut shard = into.data().keyspace().lock(index);
        for (db, entry) in copies {
            let hash = KeyLocation::of(entry.key()).hash;
            shard.insert(db, hash, entry);
        }
        Ok(())
    }
}

impl Worker<'_> {
    /// Detaches the connection from its event loop to debug the script in `request`.
    #[cold]
    pub(super) fn leave_with_script(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        if !command.flags.has(Flag::IncludesScript) {
            let error = if request.argument(1).len() == 40 {
                CommandError::text("ERR Please use EVAL instead of EVALSHA for debugging")
            } else {
                CommandError::NoScript
            };
            return self.refuse(session, Some(command), &error, out);
        }
        if let Some(follow) = &mut session.debug {
            follow.request = Some(OwnedRequest::copy_of(request));
        }
        Outcome::Detach
    }

    /// Debugs the script with which `session` left its event loop, controlled by `console`, and sends the reply. With
    /// `original`, this worker's node receives copies of that node's keys; without it, the script has exclusive access.
    /// Called outside a request batch.
    pub fn debug_script(
        &mut self,
        session: &mut Session,
        console: Box<dyn Console>,
        original: Option<Arc<Node>>,
    ) {
        let Some(request) =
            session.debug.take().and_then(|follow: Box<DebugRequest>| follow.request)
        else {
            return;
        };
        let request = request.request();
        let Some(command) = self.node.table().resolve(request) else { return };
        let original = original.map(|node| CopySource {
            node,
            seen: AHashSet::new(),
            has_seen_all: false,
            copied_bytes: 0,
        });
        let timeout_ms = match self.node.settings().busy_reply_threshold.get().unsigned_abs() {
            0 => DEFAULT_TIMEOUT_MS,
            timeout_ms => timeout_ms,
        };
        let interpreter =
            Interpreter::debugger(self.node, request.argument(1), timeout_ms.saturating_mul(1000));
        let usual = std::mem::replace(&mut self.interpreter, interpreter);
        self.debugger = Some(Box::new(Debugger { console, original }));
        let mut reply = Vec::new();
        self.enter();
        let run = || match self.copy_for_script(command, request) {
            Ok(()) => self.run_on_script_thread(session, command, request, &mut reply),
            Err(error) => self.refuse(session, Some(command), &error, &mut reply),
        };
        if catch_unwind(AssertUnwindSafe(run)).is_err() {
            self.recover(session);
            reply = CommandError::Internal.reply();
        }
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        self.leave();
        self.node.flush_log();
        self.resume_delayed_clients();
        let mut output = std::mem::replace(&mut self.interpreter, usual).final_debugger_reply();
        self.count_lua();
        output.extend_from_slice(&reply);
        // The connection has left its event loop, so this thread applies the reply barrier itself.
        let is_valid = self.node.await_release(self.node.role().barrier().hold(session.last_write));
        if let Some(mut debugger) = self.debugger.take().filter(|_| is_valid) {
            debugger.console.send(&output);
        }
    }

    /// Sends replies to the debugging client and briefly waits for its input. Leaves the request batch meanwhile, so
    /// that other threads are not blocked.
    pub(super) fn converse(&mut self, output: &[u8]) -> Option<DebuggerInput> {
        let Some(debugger) = &mut self.debugger else { return Some(DebuggerInput::End) };
        self.reader_slot.leave();
        if !output.is_empty() {
            debugger.console.send(output);
        }
        let input = debugger.console.receive(PAUSE);
        self.reader_slot.enter();
        input
    }

    /// Returns whether this thread runs a synchronous debugging session.
    pub(super) fn is_debugging_synchronously(&self) -> bool {
        self.debugger.as_ref().is_some_and(|debugger| debugger.original.is_none())
    }

    /// Copies the keys that a script's command may access, if the script works on copies.
    #[inline]
    pub(super) fn copy_for_script(
        &mut self,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        match &mut self.debugger {
            None => Ok(()),
            Some(debugger) => match &mut debugger.original {
                None => Ok(()),
                Some(original) => original.copy(self.node, command, request),
            },
        }
    }
}
