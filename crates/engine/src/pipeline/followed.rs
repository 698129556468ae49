//! Running a script that its client follows line by line.
//!
//! It is a long program like any other ([`super::aside`]), on a thread of its own. Either it has everything alone, and
//! what it does stays; or it runs in a node of its own, into which each key is copied before the script first touches
//! it, and which goes with it: others notice nothing, however long the client thinks.

use super::aside::LOOK;
use super::worker::Worker;
use crate::args::{OwnedRequest, Request};
use crate::command::{Registered, Scope};
use crate::context::Outcome;
use crate::error::CommandError;
use crate::follow::{Console, Follow};
use crate::interpreter::Interpreter;
use crate::keys::Place;
use crate::node::Node;
use crate::session::Session;
use ahash::AHashSet;
use keyspace::{Entry, SHARD_COUNT};
use scripting::Heard;
use spec::Flag;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// Bytes of copies that one script may have.
const COPIED_BYTES_MAX: usize = 1 << 30;
/// A script that does not come to a stop is stopped after so many milliseconds, if others would wait for ever.
const PATIENCE_MS: u64 = 5_000;
/// While the client thinks, it is looked so often whether somebody has ended the script.
const PAUSE: Duration = Duration::from_millis(50);

/// What belongs to a script that is followed.
pub(super) struct Followed {
    console: Box<dyn Console>,
    /// Where its keys are copied from, if it works with copies.
    original: Option<Original>,
}

impl fmt::Debug for Followed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Followed").field("original", &self.original).finish_non_exhaustive()
    }
}

/// The node whose keys a script sees copies of.
#[derive(Debug)]
struct Original {
    node: Arc<Node>,
    /// Keys that were copied, or were not there; whatever their database.
    seen: AHashSet<Box<[u8]>>,
    has_seen_all: bool,
    copied_bytes: usize,
}

impl Original {
    /// Copies what `request` may touch, if the script has not touched it before.
    fn copy(
        &mut self,
        into: &Node,
        command: &Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        if self.has_seen_all {
            return Ok(());
        }
        // What EVAL itself may touch its commands tell.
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
                self.copy_from(into, Place::of(key).shard(), Some(key))?;
            }
        }
        Ok(())
    }

    /// Copies a key of a shard, or all that the script has not seen.
    fn copy_from(
        &mut self,
        into: &Node,
        index: u16,
        key: Option<&[u8]>,
    ) -> Result<(), CommandError> {
        let mut copies: Vec<(u32, Entry)> = Vec::new();
        let mut copy = |db: u32, entry: &Entry| {
            self.copied_bytes += entry.allocated_bytes();
            if self.copied_bytes > COPIED_BYTES_MAX {
                let text = "ERR The script would need copies of too much data; SCRIPT DEBUG SYNC works without copies";
                return Err(CommandError::text(text));
            }
            copies.push((db, entry.copied(entry.key())));
            Ok(())
        };
        let seat = loop {
            match self.node.keyspace.gate.seat() {
                Some(seat) => break seat,
                None => thread::park_timeout(LOOK),
            }
        };
        loop {
            seat.enter();
            let shard = self.node.keyspace.lock(index);
            // What a program has changed there is not done yet.
            if !self.node.taken.holds(index) {
                for (number, db) in shard.dbs() {
                    if let Some(key) = key {
                        let entry = shard.find(number, Place::of(key).hash, key);
                        entry.map_or(Ok(()), |entry| copy(number, entry))?;
                    } else {
                        let mut new = db.iter().filter(|entry| !self.seen.contains(entry.key()));
                        new.try_for_each(|entry| copy(number, entry))?;
                    }
                }
                break;
            }
            drop(shard);
            seat.leave();
            thread::park_timeout(LOOK);
        }
        drop(seat);
        self.seen.extend(key.map(Box::from));
        let mut shard = into.keyspace.lock(index);
        for (db, entry) in copies {
            let hash = Place::of(entry.key()).hash;
            shard.insert(db, hash, entry);
        }
        Ok(())
    }
}

impl Node {
    /// A node for a script that works with copies of this one's keys. It has the same role.
    pub fn for_copies(&self) -> Node {
        let node = self.aside();
        let primary = self.replication.state().primary.clone();
        node.replication.set_primary(primary);
        node.refresh();
        node
    }
}

impl Worker<'_> {
    /// Lets the connection leave its loop with the script of `request`.
    #[cold]
    pub(super) fn leave_with_script(
        &mut self,
        session: &mut Session,
        command: &'static Registered,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        if !command.flags.has(Flag::BringsScript) {
            let error = if request.word(1).len() == 40 {
                CommandError::text("ERR Please use EVAL instead of EVALSHA for debugging")
            } else {
                CommandError::NoScript
            };
            return self.refuse(session, Some(command), &error, out);
        }
        if let Some(follow) = &mut session.follow {
            follow.request = Some(OwnedRequest::copy_of(request));
        }
        Outcome::Detach
    }

    /// Runs the script with which `session` has left its loop, followed by the client at `console`, and answers it. With
    /// an `original`, whose copies this worker's node is for, the script sees copies of its keys; without, it has
    /// everything alone. Outside of a window.
    pub fn follow_script(
        &mut self,
        session: &mut Session,
        console: Box<dyn Console>,
        original: Option<Arc<Node>>,
    ) {
        let Some(request) = session.follow.take().and_then(|follow: Box<Follow>| follow.request)
        else {
            return;
        };
        let request = request.request();
        let Some(command) = self.node.table.resolve(request) else { return };
        let original = original.map(|node| Original {
            node,
            seen: AHashSet::new(),
            has_seen_all: false,
            copied_bytes: 0,
        });
        let patience_ms = match self.node.settings.busy_reply_threshold.get().unsigned_abs() {
            0 => PATIENCE_MS,
            patience_ms => patience_ms,
        };
        let interpreter =
            Interpreter::followed(self.node, request.word(1), patience_ms.saturating_mul(1000));
        let usual = std::mem::replace(&mut self.interpreter, interpreter);
        self.followed = Some(Box::new(Followed { console, original }));
        let mut reply = Vec::new();
        self.enter();
        let run = || match self.copy_for_script(command, request) {
            Ok(()) => self.run_aside(session, command, request, &mut reply),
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
        self.node.hand_over();
        self.look_after_held_back();
        let mut told = std::mem::replace(&mut self.interpreter, usual).farewell();
        self.count_lua();
        told.extend_from_slice(&reply);
        let generation = self.node.barrier.generation();
        while self.node.must_hold(session.last_write, base::clock::monotonic()) {
            thread::park_timeout(LOOK);
        }
        let is_valid = generation == self.node.barrier.generation();
        if let Some(mut followed) = self.followed.take().filter(|_| is_valid) {
            followed.console.tell(&told);
        }
    }

    /// Sends replies to the client that follows the script, and waits for a while until it says something. Meanwhile the
    /// thread stands outside of its window, so that nobody waits for it.
    pub(super) fn converse(&mut self, told: &[u8]) -> Option<Heard> {
        let Some(followed) = &mut self.followed else { return Some(Heard::End) };
        self.seat.leave();
        if !told.is_empty() {
            followed.console.tell(told);
        }
        let heard = followed.console.hear(PAUSE);
        self.seat.enter();
        heard
    }

    /// Whether a script runs here that is followed and has everything alone.
    pub(super) fn follows_alone(&self) -> bool {
        self.followed.as_ref().is_some_and(|followed| followed.original.is_none())
    }

    /// Copies what a command of a script may touch, if the script works with copies.
    #[inline]
    pub(super) fn copy_for_script(
        &mut self,
        command: &Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        match &mut self.followed {
            None => Ok(()),
            Some(followed) => match &mut followed.original {
                None => Ok(()),
                Some(original) => original.copy(self.node, command, request),
            },
        }
    }
}
