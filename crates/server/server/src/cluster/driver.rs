//! The cluster bus thread: passes events to the state machine and performs its actions in order.

use super::links::Links;
use super::movers::Movers;
use super::overrides::OverrideFetcher;
use super::rules::Inheritance;
use super::shared::Shared;
use super::slot_keys::SlotKeys;
use super::subscribers::SubscriberMoves;
use super::{Counts, unsaved};
use ::cluster::{Action, CommandOutput, Level};
use base::{Millis, Offset, clock};
use engine::connections::blocking::Waiter;
use engine::connections::mailbox::Answer;
use engine::role::barrier::Release;
use net::Listener;
use net::wake::{self, Watch};
use net::watch_set::WatchSet;
use resp::reply::Writer;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum sleep time.
const SLEEP_MAX: Millis = Millis(100);
/// Maximum sleep time while a change of role or routes is pending.
const PENDING_ROLE_SLEEP_MAX: Millis = Millis(10);

/// Runs the thread.
pub(super) fn run(shared: &Arc<Shared>, listeners: Vec<Listener>, sockets: WatchSet) {
    let links = Links::new(shared, sockets);
    let keys = SlotKeys::new(shared);
    let movers = Movers::new(shared);
    let subscribers = SubscriberMoves::default();
    let mut driver = Driver {
        shared,
        listeners,
        links,
        keys,
        movers,
        subscribers,
        rules: Inheritance::default(),
        overrides: OverrideFetcher::default(),
        has_pending_role: false,
    };
    while !shared.stopping.load(Ordering::Acquire) {
        if is_hung_primary(&shared.node) {
            // The other nodes detect a failure only by the lack of messages.
            std::thread::sleep(std::time::Duration::from_millis(PENDING_ROLE_SLEEP_MAX.0));
        } else {
            driver.run_once();
        }
    }
    driver.publish();
    let mut machine = shared.machine.lock();
    let now = shared.learn(&mut machine);
    machine.handle_stopping(now);
    drop(machine);
    driver.perform();
}

/// Returns whether the node is a hung primary that a replica can replace. Voters replace theirs without the bus.
fn is_hung_primary(node: &engine::Node) -> bool {
    let role = node.role();
    node.is_hung(clock::monotonic())
        && role.has_external_failover()
        && !role.is_local_replica()
        && role.has_successor()
}

struct Driver<'s> {
    shared: &'s Arc<Shared>,
    listeners: Vec<Listener>,
    links: Links<'s>,
    keys: SlotKeys,
    movers: Movers,
    subscribers: SubscriberMoves,
    rules: Inheritance,
    overrides: OverrideFetcher,
    /// The server has not yet applied the role and routes that the state machine requires.
    has_pending_role: bool,
}

impl Driver<'_> {
    fn run_once(&mut self) {
        let unanswered = std::mem::take(&mut *self.shared.unanswered.lock());
        let mut machine = self.shared.machine.lock();
        let now = self.shared.learn(&mut machine);
        if machine.poll_timeout() <= now {
            machine.handle_timeout(now);
            super::lossless::reconcile(self.shared, &mut machine, now);
        }
        let lease_end = machine.lease_end();
        let is_up = machine.is_up();
        let must_yield = machine.superseded_slots().is_some();
        let must_revise = machine.revised_ledger().is_some();
        let must_switch_databases = machine.must_switch_databases();
        drop(machine);
        if must_switch_databases {
            super::databases::switch(self.shared);
        }
        if must_revise {
            super::lossless::revise_ledger(self.shared);
        }
        if must_yield {
            self.movers.yield_slots(now);
        }
        self.publish();
        self.try_apply_role();
        // The fence must not be lifted before the routes of a primary that is down or demoted are applied.
        self.perform();
        let fence = self.shared.node.role().fence();
        if lease_end.is_none_or(|end| now < end) {
            // After a process pause, the event loops wait until this thread has received messages from the other nodes.
            fence.confirm(now);
        }
        // The fence covers the time until this thread notices the end of the lease. Clients then get CLUSTERDOWN.
        if is_up || !self.has_pending_role {
            fence.set_lease(now, lease_end.filter(|_| is_up));
        }
        if !unanswered.is_empty() {
            self.answer(unanswered);
        }
        self.movers.poll();
        self.rules.poll(self.shared, now);
        self.overrides.poll(self.shared, now);
        self.wait();
    }

    /// Replies to clients whose commands changed the cluster state. The resulting actions have been performed. A reply
    /// that waits for the replicas is queued again.
    fn answer(&self, unanswered: Vec<(Arc<Waiter>, CommandOutput)>) {
        let saved = self.shared.save();
        for (waiting, output) in unanswered {
            let outcome = output.confirmation.as_ref().map_or(Some(Ok(())), |change| {
                let is_confirmed =
                    self.shared.machine.lock().is_confirmed(clock::monotonic(), change)?;
                Some(if is_confirmed { Ok(()) } else { Err(change.error()) })
            });
            let mut bytes = Vec::new();
            let mut writer = Writer::new(&mut bytes, waiting.protocol);
            match (&saved, outcome) {
                (Err(reason), _) => writer.error(unsaved(reason)),
                (Ok(()), Some(Ok(()))) => writer.value(&output.reply),
                (Ok(()), Some(Err(error))) => writer.error(error),
                (Ok(()), None) => {
                    self.shared.unanswered.lock().push((waiting, output));
                    continue;
                }
            }
            if waiting.claim() {
                self.shared.node.connections().loops().answer(
                    waiting,
                    Answer::Served(bytes),
                    Offset(0),
                );
            }
        }
    }

    fn publish(&mut self) {
        self.subscribers.poll_publishers(self.shared);
        let mut queue = self.shared.publications.lock();
        let mut waiting = Vec::new();
        while let Some((hold, _)) = queue.front() {
            match hold.map_or(Release::Send, |hold| self.shared.node.check_message(hold)) {
                Release::Send => {
                    waiting.extend(queue.pop_front().map(|(_, publication)| publication));
                }
                Release::Wait => break,
                Release::Drop => drop(queue.pop_front()),
            }
        }
        let is_complete = queue.is_empty();
        drop(queue);
        if !waiting.is_empty() {
            let mut machine = self.shared.machine.lock();
            for publication in waiting {
                machine.publish(publication);
            }
        }
        if is_complete {
            self.subscribers.reply(self.shared);
        }
    }

    /// Performs all pending actions of the state machine.
    fn perform(&mut self) {
        loop {
            let Some(action) = self.shared.machine.lock().poll_action() else { break };
            match action {
                // `save` reports a failure to the state machine.
                Action::Save => drop(self.shared.save()),
                Action::DesiredRole => {
                    self.has_pending_role = true;
                    self.try_apply_role();
                }
                Action::Connect(link, to) => self.links.connect(link, &to),
                Action::Send(link, bytes) => self.links.queue(link, &bytes),
                Action::Disconnect(link) => self.links.forget(link),
                Action::Publish(publication) => {
                    let channel = &publication.channel;
                    let message = &publication.message;
                    let node = &self.shared.node;
                    if publication.is_sharded {
                        node.publish_to_shard(channel, message);
                    } else {
                        node.connections().publish(channel, message);
                    }
                }
                Action::Subscribers(from, step) => {
                    self.subscribers.handle(self.shared, from, &step);
                }
                Action::Log(level, text) => log(level, &text),
            }
        }
        self.links.flush();
    }

    /// Applies the desired role and routes. While a long-running script holds the keyspace lock, applies only the
    /// routes: this thread must not wait, because other nodes expect its messages.
    fn try_apply_role(&mut self) {
        if !self.has_pending_role {
            return;
        }
        if let Some(exclusive) = self.shared.exclusive_for_role() {
            self.shared.apply_role(&exclusive);
            self.has_pending_role = false;
        } else {
            self.shared.apply_routes();
        }
        let keys = Counts(&self.shared.node);
        self.shared.machine.lock().resolve_stranded(clock::monotonic(), &keys);
        self.keys.poll();
    }

    fn wait(&mut self) {
        let now = clock::monotonic();
        let due = self.shared.machine.lock().poll_timeout();
        let is_polling = self.has_pending_role || !self.shared.publications.lock().is_empty();
        let longest = if is_polling { PENDING_ROLE_SLEEP_MAX } else { SLEEP_MAX };
        let sleep = due.since(now).min(longest);

        let of_listeners = self.listeners.iter().map(|listener| Watch {
            fd: listener.as_fd(),
            read: true,
            write: false,
        });
        let watches: Vec<Watch<'_>> = of_listeners.chain([self.links.watch()]).collect();
        let ready = wake::wait(Some(&self.shared.wake), &watches, sleep);
        let (of_listeners, of_links) = ready.split_at(self.listeners.len());
        for (listener, ready) in self.listeners.iter().zip(of_listeners) {
            if ready.readable {
                self.links.accept(listener);
            }
        }
        if of_links.iter().any(|ready| ready.readable) {
            self.links.serve();
        }
        self.links.advance_late();
    }
}

fn log(level: Level, text: &str) {
    match level {
        Level::Warning => tracing::warn!("{text}"),
        Level::Notice => tracing::info!("{text}"),
        Level::Verbose => tracing::debug!("{text}"),
        Level::Debug => tracing::trace!("{text}"),
    }
}
