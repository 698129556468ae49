//! Handles through which other threads reach the event loops of a node.

use crate::connections::blocking::Waiter;
use crate::connections::client::ClientInfo;
use crate::connections::mailbox::{Answer, Mailbox, Message};
use crate::connections::slow_commands::SlowCommands;
use base::Offset;
use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, OnceLock};

/// The maximum number of spare threads of one event loop, and so of its slow commands.
pub const SPARE_THREADS_MAX: usize = 3;

/// The mailboxes of the event loops, and the name of their I/O multiplexer.
#[derive(Debug, Default)]
pub struct Loops {
    mailboxes: OnceLock<Vec<Arc<Mailbox>>>,
    multiplexer: OnceLock<&'static str>,
    slow_commands: SlowCommands,
}

impl ClientInfo {
    /// Returns the event loop that owns the connection. It can change between two commands; see [`Loops::send`].
    pub fn loop_index(&self) -> usize {
        *self.route.lock()
    }
}

impl Loops {
    /// Sets the mailboxes. Called once, at startup.
    pub(crate) fn set(&self, mailboxes: Vec<Arc<Mailbox>>) {
        let _first_wins = self.mailboxes.set(mailboxes);
    }

    /// Returns the mailboxes, indexed by event loop.
    pub fn mailboxes(&self) -> &[Arc<Mailbox>] {
        self.mailboxes.get().map_or(&[], Vec::as_slice)
    }

    /// Returns the commands that have been running for long.
    pub fn slow_commands(&self) -> &SlowCommands {
        &self.slow_commands
    }

    /// Records the I/O multiplexer, which is the same for all event loops.
    pub fn note_multiplexer(&self, name: &'static str) {
        let _first_wins = self.multiplexer.set(name);
    }

    /// Returns `epoll` or `io_uring`, or an empty string before the event loops start.
    pub fn multiplexer(&self) -> &'static str {
        self.multiplexer.get().copied().unwrap_or_default()
    }

    /// Wakes every event loop that has connections, to recheck its parked and blocked sessions.
    pub fn wake(&self) {
        // An event loop that gets its first connection either is seen here, or sees the caller's change.
        fence(Ordering::SeqCst);
        for mailbox in self.mailboxes().iter().filter(|mailbox| !mailbox.is_vacant()) {
            mailbox.send(Message::Recheck);
        }
    }

    /// Sends `message` to the event loop of `client`.
    pub fn send(&self, client: &ClientInfo, message: Message) {
        // The route stays locked until the message is queued, so that `reroute` either sees it or has already finished.
        let route = client.route.lock();
        if let Some(mailbox) = self.mailboxes().get(*route) {
            mailbox.send(message);
        }
    }

    /// Sends later messages for `client` to event loop `target`. Returns false, and changes nothing, if earlier ones are
    /// still queued. Otherwise calls `transfer` before any thread can send the next one.
    pub(super) fn reroute(
        &self,
        client: &ClientInfo,
        target: usize,
        transfer: impl FnOnce(),
    ) -> bool {
        let mut route = client.route.lock();
        if self.mailboxes().get(*route).is_none_or(|mailbox| mailbox.has_mail_for(client.id)) {
            return false;
        }
        *route = target;
        transfer();
        true
    }

    /// Returns the number of event loops that have connections.
    pub fn occupied(&self) -> usize {
        self.mailboxes().iter().filter(|mailbox| !mailbox.is_vacant()).count()
    }

    /// Sends the outcome of a wait, which the caller has claimed, to the waiter's event loop.
    pub fn answer(&self, waiting: Arc<Waiter>, answer: Answer, tag: Offset) {
        let client = Arc::clone(&waiting.client);
        self.send(&client, Message::Answer(waiting, answer, tag));
    }
}
