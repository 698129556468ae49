//! Serves clients that are blocked on a changed key, under the locks of the command that changed it.

use super::key_checks::{ExecutionPath, Obstacle};
use super::worker::Worker;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::blocking::{DbKey, Waiter};
use crate::connections::mailbox::{Answer, Message};
use crate::connections::session::Session;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::gates::{self, Admission, Verdict};
use crate::keys::KeyLocation;
use crate::role::last_writes::Written;
use base::{Millis, Offset};
use keyspace::{Exclusive, LockSet};
use smallvec::SmallVec;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// The retry delay for a request that an admission check holds back, such as a pause.
const RETRY_DELAY: Millis = Millis(100);

/// The result of trying to serve a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServeResult {
    /// The waiter was served or skipped.
    Done,
    /// The key does not exist.
    KeyMissing,
    /// Another thread holds a shard that the waiter needs, so it is served later.
    Deferred,
}

impl<'n> Worker<'n> {
    /// Runs the requests that are blocked on changed keys, and those that they unblock in turn.
    pub(super) fn serve(&mut self, locks: &mut LockSet<'n>, exclusive: Option<&Exclusive<'_>>) {
        // The command may have taken a long time.
        self.now = base::clock::unix();
        while let Some(key) = self.effects.next_ready(self.node) {
            let mut last = 0;
            let mut is_deferred = false;
            while let Some((ticket, waiting)) =
                self.node.connections().waiters().next_of_key(&key, last)
            {
                last = ticket;
                // Once a waiter is deferred, all later ones are too, which preserves their order.
                let result = if is_deferred {
                    ServeResult::Deferred
                } else {
                    self.serve_one(&key, &waiting, locks, exclusive)
                };
                match result {
                    ServeResult::Done => {}
                    ServeResult::KeyMissing
                        if self.node.connections().waiters().has_deletion_waiters(&key) => {}
                    // Without the key, only waiters that also run on a deletion can be served.
                    ServeResult::KeyMissing => break,
                    ServeResult::Deferred => {
                        is_deferred = true;
                        self.deferred.push_back((key.clone(), waiting));
                    }
                }
            }
            if self.node.data().slots().is_on() {
                self.serve_pollers(&key, locks);
            }
        }
    }

    /// Wakes one poller of `key`, unless the key is known to be missing.
    fn serve_pollers(&self, key: &DbKey, locks: &mut LockSet<'n>) {
        if self.node.connections().waiters().has_pollers(key) {
            let location = KeyLocation::of(&key.1);
            let shard = locks.shard(location.shard());
            // If the shard is not locked, the key may exist. A needless turn only costs the poller an attempt.
            if shard.is_none_or(|shard| shard.find(key.0, location.hash, &key.1).is_some()) {
                self.node.wake_poller(key);
            }
        }
    }

    /// Serves the waiters of keys that no client has changed, such as expired ones. Must be called without locks.
    #[inline]
    pub(crate) fn serve_removal_waiters(&mut self) {
        while self.effects.has_ready()
            && let Some(key) = self.effects.next_ready(self.node)
        {
            let waiting = self.node.connections().waiters().of_key(&key);
            self.deferred.extend(waiting.into_iter().map(|waiting| (key.clone(), waiting)));
            // Another region may have filled the queue.
            self.node.wake_poller(&key);
        }
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
    }

    /// Serves the waiters whose shards were busy. Must be called without locks; it waits for the shards, whose holders
    /// do not depend on this thread.
    #[cold]
    pub(super) fn serve_deferred(&mut self) {
        while let Some((key, waiting)) = self.deferred.pop_front() {
            let (command, request) = self.request_of(&waiting);
            let mut shards: SmallVec<[u16; 8]> =
                command.keys(request).map(|(_, key)| KeyLocation::of(key).shard()).collect();
            shards.push(KeyLocation::of(&key.1).shard());
            let mut locks = loop {
                match LockSet::keys(self.node.data().keyspace(), &mut shards) {
                    Some(locks) => break locks,
                    None => std::thread::yield_now(),
                }
            };
            if self.serve_one(&key, &waiting, &mut locks, None) == ServeResult::Deferred {
                // At the front, so that no later waiter of the key overtakes it.
                self.deferred.push_front((key, waiting));
            }
            self.serve(&mut locks, None);
        }
    }

    /// Runs the request of a waiter whose timed retry is due (`XREADGROUP CLAIM`). Must be called without locks. A
    /// request that fails an admission check is retried later.
    pub fn serve_again(&mut self, waiting: &Arc<Waiter>) {
        let session = Session::new(Arc::clone(&waiting.client));
        let (command, request) = self.request_of(waiting);
        let case = Admission { node: self.node, session: &session, command, request };
        // A pause or a demotion needs exclusive access, so the verdict holds until this thread leaves.
        self.enter();
        let verdict = gates::check(case, 0, None);
        let Some(key) = waiting.keys.first().filter(|_| matches!(verdict, Verdict::Pass)) else {
            self.leave();
            waiting.run_again_in(Some(RETRY_DELAY));
            return;
        };
        self.effects.begin(self.node);
        self.deferred.push_back(((waiting.db, key.clone()), Arc::clone(waiting)));
        self.serve_deferred();
        self.leave();
    }

    /// Records a command whose wait ended without being served. `error` is its error reply, if any.
    pub fn count_unserved(&mut self, session: &Session, waiting: &Waiter, error: Option<&str>) {
        if let Some(text) = error {
            self.node.telemetry().stats().count_error(text);
            self.stats.errors.add(1);
        }
        self.clock_us = base::clock::monotonic_us();
        let (command, request) = self.request_of(waiting);
        self.account(session, command, request, error.is_some(), 0);
    }

    /// Returns the command and request of a waiter.
    pub(super) fn request_of<'w>(
        &self,
        waiting: &'w Waiter,
    ) -> (&'static CommandEntry, Request<'w>) {
        (self.node.table().at(waiting.command), waiting.request.request())
    }

    /// Records a blocked command that was rejected because its user lost the permission.
    pub fn count_refused(&mut self, waiting: &Waiter, text: &str) {
        if let Some(stat) = self.stats.commands.get(waiting.command) {
            stat.rejected.add(1);
        }
        self.node.telemetry().stats().count_error(text);
        self.stats.errors.add(1);
    }

    /// Serves one waiter if its key holds a suitable value.
    fn serve_one(
        &mut self,
        key: &DbKey,
        waiting: &Arc<Waiter>,
        locks: &mut LockSet<'n>,
        exclusive: Option<&Exclusive<'_>>,
    ) -> ServeResult {
        // A waiter passes no admission checks, and a failed node must not write.
        if self.node.active_gates() & gates::FAILED != 0 {
            return ServeResult::KeyMissing;
        }
        let (command, request) = self.request_of(waiting);
        let shards: SmallVec<[u16; 8]> =
            command.keys(request).map(|(_, key)| KeyLocation::of(key).shard()).collect();
        if !locks.extend(&shards) {
            return ServeResult::Deferred;
        }
        let location = KeyLocation::of(&key.1);
        let now = self.now;
        let shard = locks.shard(location.shard());
        let entry = shard.and_then(|shard| shard.find(key.0, location.hash, &key.1));
        let entry = entry.filter(|entry| entry.is_live(now));
        if !waiting.wakes_on_delete {
            match entry {
                None => return ServeResult::KeyMissing,
                Some(entry) if !waiting.awaits(entry.kind()) => return ServeResult::Done,
                Some(_) => {}
            }
        }
        let mut session = Session::for_waiter(waiting);
        let mut reply = Vec::new();
        let mut call = self.call(&mut session, locks, exclusive, &mut reply);
        match call.prepare_keys(ExecutionPath::Waiter, command, request) {
            Ok(()) => {}
            Err(Obstacle::Pending | Obstacle::Oversized) => return ServeResult::Deferred,
            // The end of the reservation serves the waiter, or the new routes redirect it.
            Err(Obstacle::Reserved(_) | Obstacle::Linked | Obstacle::Refused(_)) => {
                return ServeResult::Done;
            }
        }
        // A killed client must not consume data.
        if waiting.client.is_closing() || !waiting.claim() {
            return ServeResult::Done;
        }
        // The unblocking command may have been slow, so an expiration that it set may have passed.
        self.now = base::clock::unix();
        let run =
            || self.call(&mut session, locks, exclusive, &mut reply).run(command, request, None);
        // The waiter is claimed, so no other thread can reply to it.
        let outcome = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
            self.forget_effects();
            reply = CommandError::of_panic(&*panic).reply();
            Outcome::Done
        });
        // The reply carries the end of the waiter's write, so that its event loop holds it like any other write's.
        let tag =
            self.effects.log_and_publish(self.node, true, Written::Anywhere).unwrap_or(Offset(0));
        if matches!(outcome, Outcome::Blocked) {
            // The time is stored before the claim is released, because the next holder may store a newer one.
            waiting.run_again_in(session.again_in);
            if !waiting.unclaim() {
                self.node.connections().waiters().remove(waiting);
            } else if session.again_in.is_some() {
                let loops = self.node.connections().loops();
                loops.send(&waiting.client, Message::Timed(waiting.client.id));
            }
        } else {
            self.node.connections().waiters().remove(waiting);
            self.node.connections().loops().answer(Arc::clone(waiting), Answer::Served(reply), tag);
        }
        // Invalidations follow the reply, as for commands that do not block.
        self.effects.send_invalidations(self.node);
        ServeResult::Done
    }
}
