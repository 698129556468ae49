//! The thread of the bus: what has arrived in, the machine's actions out, in their order.

use super::links::Links;
use super::movers::Movers;
use super::slot_keys::SlotKeys;
use super::{Counts, Shared, unsaved};
use crate::wake::{self, Watch};
use ::cluster::{Action, Level};
use base::{Millis, Offset, clock};
use engine::blocking::Waiting;
use engine::mailbox::Answer;
use net::Listener;
use resp::Value;
use resp::reply::Writer;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The longest sleep.
const SLEEP_MAX: Millis = Millis(100);
/// The longest sleep while the server has yet to do its duty.
const DUTY_SLEEP_MAX: Millis = Millis(10);

/// The thread's body.
pub(super) fn run(shared: &Arc<Shared>, listeners: Vec<Listener>) {
    let (links, keys) = (Links::new(shared), SlotKeys::new(shared));
    let movers = Movers::new(shared);
    let mut driver = Driver { shared, listeners, links, keys, movers, has_duty: false };
    while !shared.stopping.load(Ordering::Acquire) {
        driver.turn();
    }
}

struct Driver<'s> {
    shared: &'s Shared,
    listeners: Vec<Listener>,
    links: Links<'s>,
    keys: SlotKeys,
    movers: Movers,
    /// The server has yet to do what the machine wants.
    has_duty: bool,
}

impl Driver<'_> {
    fn turn(&mut self) {
        let unanswered = std::mem::take(&mut *self.shared.unanswered.lock());
        let mut machine = self.shared.machine.lock();
        let now = self.shared.learn(&mut machine);
        if machine.poll_timeout() <= now {
            machine.handle_timeout(now);
        }
        let knows = machine.is_vouched_for(now);
        drop(machine);
        if knows {
            // Loops that have slept wait until this thread has heard the others.
            self.shared.node.vigil.know(now);
        }
        self.publish();
        self.do_duty();
        self.perform();
        if !unanswered.is_empty() {
            self.answer(unanswered);
        }
        self.movers.tend();
        self.wait();
    }

    /// Answers those whose commands have changed something. What they have caused is done.
    fn answer(&self, unanswered: Vec<(Arc<Waiting>, Value)>) {
        let saved = self.shared.save();
        for (waiting, reply) in unanswered.into_iter().filter(|(waiting, _)| waiting.claim()) {
            let mut bytes = Vec::new();
            let mut writer = Writer::new(&mut bytes, waiting.protocol);
            match &saved {
                Ok(()) => writer.value(&reply),
                Err(reason) => writer.error(unsaved(reason)),
            }
            self.shared.node.answer(waiting, Answer::Served(bytes), Offset(0));
        }
    }

    fn publish(&self) {
        let waiting = std::mem::take(&mut *self.shared.publications.lock());
        if !waiting.is_empty() {
            let mut machine = self.shared.machine.lock();
            for publication in waiting {
                machine.publish(publication);
            }
        }
    }

    /// Performs the machine's actions until there are none.
    fn perform(&mut self) {
        loop {
            let Some(action) = self.shared.machine.lock().poll_action() else { break };
            match action {
                // The machine knows if it fails.
                Action::Save => drop(self.shared.save()),
                Action::Duty => {
                    self.has_duty = true;
                    self.do_duty();
                }
                Action::Connect(link, to) => self.links.connect(link, &to),
                Action::Send(link, bytes) => self.links.queue(link, &bytes),
                Action::Disconnect(link) => self.links.forget(link),
                Action::Publish(publication) => {
                    let (channel, message) = (&publication.channel, &publication.message);
                    let node = &self.shared.node;
                    if publication.is_sharded {
                        node.publish_to_shard(channel, message);
                    } else {
                        node.pubsub.publish(&node.loops, channel, message);
                    }
                }
                Action::Log(level, text) => log(level, &text),
            }
        }
        self.links.flush();
    }

    /// Has the server do its duty. While a long program has the keyspace, only as far as that need not end: others must
    /// hear from this thread meanwhile.
    fn do_duty(&mut self) {
        if !self.has_duty {
            return;
        }
        if let Some(alone) = self.shared.node.keyspace.gate.try_exclusive() {
            self.shared.take_up_duty(&alone);
            self.has_duty = false;
        } else {
            self.shared.take_up_routes();
        }
        let keys = Counts(&self.shared.node);
        self.shared.machine.lock().settle_stranded(clock::monotonic(), &keys);
        self.keys.tend();
    }

    fn wait(&mut self) {
        let now = clock::monotonic();
        let due = self.shared.machine.lock().poll_timeout();
        let longest = if self.has_duty { DUTY_SLEEP_MAX } else { SLEEP_MAX };
        let sleep = due.since(now).min(longest);
        let (links, sockets): (Vec<_>, Vec<_>) = self.links.sockets().into_iter().unzip();
        let of_links = sockets.iter().map(|(socket, wants_room)| Watch {
            fd: socket.as_fd(),
            read: true,
            write: *wants_room,
        });
        let of_listeners = self.listeners.iter().map(|listener| Watch {
            fd: listener.as_fd(),
            read: true,
            write: false,
        });
        let watches: Vec<Watch<'_>> = of_listeners.chain(of_links).collect();
        let ready = wake::wait(Some(&self.shared.wake), &watches, sleep);
        let (of_listeners, of_links) = ready.split_at(self.listeners.len());
        for (listener, ready) in self.listeners.iter().zip(of_listeners) {
            if ready.readable {
                self.links.accept(listener);
            }
        }
        for (link, ready) in links.into_iter().zip(of_links) {
            if ready.readable || ready.writable {
                self.links.tend(link, *ready);
            }
        }
        self.links.connect_resolved();
        self.links.close_late();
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
