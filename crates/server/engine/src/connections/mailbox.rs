//! The mailbox of an event loop, through which other threads reach its connections.
//!
//! The mailbox is bounded. When it is full, pushes are dropped and their recipients are disconnected, as if they had
//! reached their output buffer limit. Other messages are always accepted, because each cause queues at most one.

use crate::connections::blocking::Waiter;
use crate::connections::frame::Frame;
use crate::connections::pubsub::Kind;
use crate::connections::session::Session;
use crate::outcome::Outcome;
use base::lock::{Mutex, Rank};
use base::{Millis, Offset};
use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};

/// The maximum bytes of undelivered pushes in one mailbox.
pub const MAILBOX_BYTES_MAX: usize = 256 << 20;
/// A shorter message is always copied to its recipients.
const SHARED_BYTES_MIN: usize = 512;
/// The size of a message, and of its copies for one event loop, from which it is shared.
const COPIED_BYTES_MAX: usize = 16 << 10;
const COPIES_BYTES_MAX: usize = 256 << 10;

/// The reason why a connection receives a push.
#[derive(Clone, Debug)]
pub enum Via {
    /// The connection subscribes to the channel or pattern with this name.
    Subscription(Kind, Arc<[u8]>),
    /// The connection is a monitor.
    Monitor,
    /// Tracked keys have changed. With `true`, another connection tracks them and redirects to this one.
    Tracking(bool, Urgency),
    /// The connection has requested maintenance notifications.
    Maintenance,
}

/// When a lossless voter sends an invalidation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// It may announce a write in this node's log, and waits for its commit.
    AfterCommit,
    /// It announces no such write.
    Immediate,
}

/// A push for several connections of one event loop, encoded for both protocols.
#[derive(Clone, Debug)]
pub struct Push {
    /// The client IDs of the recipients. Clients that have since unsubscribed are skipped.
    pub clients: Vec<u64>,
    /// The reason for the push.
    pub via: Via,
    /// As RESP2 (an array).
    pub resp2: Frame,
    /// As RESP3 (a push).
    pub resp3: Frame,
}

impl Push {
    /// Returns whether the recipients refer to one copy. For a short message or a few recipients, copies are faster.
    pub fn is_shared(&self) -> bool {
        let len = self.resp2.len();
        len >= SHARED_BYTES_MIN
            && (len >= COPIED_BYTES_MAX || len * self.clients.len() >= COPIES_BYTES_MAX)
            && matches!(self.via, Via::Subscription(..))
    }

    fn len_bytes(&self) -> usize {
        self.resp2.len() + self.clients.len() * size_of::<u64>()
    }
}

/// The outcome of a blocked client's wait.
#[derive(Debug)]
pub enum Answer {
    /// The reply, produced by the thread that made the key ready.
    Served(Vec<u8>),
    /// The wait timed out, or was ended by `CLIENT UNBLOCK`.
    TimedOut,
    /// CLIENT UNBLOCK with ERROR.
    Unblocked,
    /// The user may no longer run the command. Contains the error message.
    Refused(String),
    /// The request has not run on the nodes that it has waited for, and the event loop dispatches it again.
    Moved,
    /// The node has become a replica: the connection is closed, after an error if `State::reports_demotion` is set.
    RoleChanged,
    /// Another thread ran the command. Contains the borrowed session, the outcome for the connection and the reply.
    /// With [`Outcome::Parked`] the command has not run, and the event loop dispatches it again.
    Ran(Box<Session>, Outcome, Vec<u8>),
}

/// A message to an event loop.
#[derive(Debug)]
pub enum Message {
    /// Deliver a push.
    Push(Push),
    /// Close a connection; with `true` only after its pending replies are sent.
    Close(u64, bool),
    /// Recheck blocked and parked connections.
    Recheck,
    /// Finish a wait that the sender has claimed. The offset is the end of the log after the served command.
    Answer(Arc<Waiter>, Answer, Offset),
    /// Retry a connection that was parked until its values had been read from disk.
    Loaded(u64),
    /// The replies to a forwarded request of the connection have been merged.
    Merged(u64),
    /// The time of the connection's timed retry has changed.
    Timed(u64),
    /// Unsubscribe a client from a shard channel and notify it.
    EndShardChannel(u64, Arc<[u8]>),
    /// `CLIENT UNBLOCK` for a connection that is not blocked on a key; `true` replies with an error.
    Unblock(u64, bool),
    /// Listening addresses or other settings of the loop have changed.
    Reconfigure,
    /// Reply to a connection whose `SHUTDOWN` has failed.
    ShutdownFailed(u64),
}

impl Message {
    /// Returns the client ID of a message that is for a single connection. A push has a list instead.
    pub fn recipient(&self) -> Option<u64> {
        match self {
            Message::Answer(waiting, ..) => Some(waiting.client.id),
            Message::Close(id, _)
            | Message::Loaded(id)
            | Message::Merged(id)
            | Message::Timed(id)
            | Message::EndShardChannel(id, _)
            | Message::Unblock(id, _)
            | Message::ShutdownFailed(id) => Some(*id),
            Message::Push(_) | Message::Recheck | Message::Reconfigure => None,
        }
    }
}

/// The message queue of one event loop.
pub struct Mailbox {
    queue: Mutex<Queue>,
    /// Total messages sent.
    ///
    /// It is stored under the queue's lock after the message is queued, so it never counts one that is missing there.
    sent: AtomicU64,
    /// See [`Mailbox::in_transit_bytes`].
    in_transit_bytes: AtomicUsize,
    /// See [`Mailbox::served_at`]. It is 0 until the event loop runs.
    served_at: AtomicU64,
    /// A message has been sent since the owner last took the queue.
    ///
    /// A sender sets this and then loads `is_awake`, and the owner clears `is_awake` and then loads this. `SeqCst`
    /// ensures that one of them sees the other's store, so the owner never sleeps on a message.
    notified: AtomicBool,
    /// Whether the owner will check for mail before it sleeps, and so needs no wake-up.
    is_awake: AtomicBool,
    /// The event loop has no connections. The fences in `set_vacant` and `Loops::wake` order the `Relaxed` accesses.
    is_vacant: AtomicBool,
    /// The number of connections, including those on their way to the event loop. It only guides the choice of an event
    /// loop for a new connection, and is reported in `INFO`, so `Relaxed` suffices.
    pub connections: AtomicUsize,
    wake: Box<dyn Fn() + Send + Sync>,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Message>,
    /// Bytes of the queued pushes.
    push_bytes: usize,
    /// Bytes of the queued pushes, plus their future copies in output buffers.
    in_transit_bytes: usize,
    /// Total messages received.
    taken: u64,
    /// Recipients of dropped pushes for which a close is already queued.
    closing: HashSet<u64>,
}

impl Mailbox {
    /// Creates a mailbox that wakes its owner by calling `wake`.
    pub fn new(wake: Box<dyn Fn() + Send + Sync>) -> Mailbox {
        Mailbox {
            queue: Mutex::new(Rank::Mailbox, Queue::default()),
            sent: AtomicU64::new(0),
            in_transit_bytes: AtomicUsize::new(0),
            served_at: AtomicU64::new(0),
            notified: AtomicBool::new(false),
            is_awake: AtomicBool::new(false),
            is_vacant: AtomicBool::new(false),
            connections: AtomicUsize::new(0),
            wake,
        }
    }

    /// Sends `message` and wakes the event loop. A push that does not fit disconnects its recipients instead.
    pub fn send(&self, message: Message) {
        {
            let mut queue = self.queue.lock();
            match message {
                Message::Push(push) if queue.push_bytes + push.len_bytes() > MAILBOX_BYTES_MAX => {
                    for id in push.clients {
                        if queue.closing.insert(id) {
                            queue.messages.push_back(Message::Close(id, false));
                        }
                    }
                }
                Message::Push(push) => {
                    queue.push_bytes += push.len_bytes();
                    let copies = if push.is_shared() { 1 } else { push.clients.len() };
                    let in_transit_bytes = push.len_bytes() + push.resp2.len() * copies;
                    queue.in_transit_bytes += in_transit_bytes;
                    self.in_transit_bytes.fetch_add(in_transit_bytes, Ordering::Relaxed);
                    queue.messages.push_back(Message::Push(push));
                }
                Message::Recheck if matches!(queue.messages.back(), Some(Message::Recheck)) => {}
                other => queue.messages.push_back(other),
            }
            self.sent.store(queue.taken + queue.messages.len() as u64, Ordering::Release);
        }
        // Only the first message needs a wake-up, and none does while the owner is awake.
        if !self.notified.swap(true, Ordering::SeqCst) && !self.is_awake.load(Ordering::SeqCst) {
            (self.wake)();
        }
    }

    /// Calls `sleep` with whether mail is pending. From its return until the next call, senders do not wake the owner, which saves
    /// two system calls and an iteration whenever an event loop sends a message to one of its own clients.
    #[inline]
    pub fn sleep<T>(&self, sleep: impl FnOnce(bool) -> T) -> T {
        // Either a sender sees this store, or the load sees its message.
        self.is_awake.store(false, Ordering::SeqCst);
        let result = sleep(self.notified.load(Ordering::SeqCst));
        // A sender that misses this store only causes a needless wake-up.
        self.is_awake.store(true, Ordering::Relaxed);
        result
    }

    /// Returns whether messages may be pending. Costs one load.
    #[inline]
    pub fn has_mail(&self) -> bool {
        self.notified.load(Ordering::Acquire)
    }

    /// Returns whether a queued message is addressed to `client`. O(recipients).
    pub(super) fn has_mail_for(&self, client: u64) -> bool {
        self.queue.lock().messages.iter().any(|message| match message {
            Message::Push(push) => push.clients.contains(&client),
            other => other.recipient() == Some(client),
        })
    }

    /// Records whether the event loop is without connections, and therefore has nothing to recheck.
    pub fn set_vacant(&self, is_vacant: bool) {
        self.is_vacant.store(is_vacant, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    pub(super) fn is_vacant(&self) -> bool {
        self.is_vacant.load(Ordering::Relaxed)
    }

    /// Returns the total number of messages sent, which is the sequence number of the next one.
    #[inline]
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Acquire)
    }

    /// Returns the bytes of pushes that are queued or were received since the last [`Mailbox::mark_delivered`], including their
    /// copies in the recipients' output buffers.
    pub fn in_transit_bytes(&self) -> usize {
        self.in_transit_bytes.load(Ordering::Relaxed)
    }

    /// Records that all received messages have been delivered.
    pub fn mark_delivered(&self) {
        if self.in_transit_bytes() > 0 {
            let queue = self.queue.lock();
            self.in_transit_bytes.store(queue.in_transit_bytes, Ordering::Relaxed);
        }
    }

    /// Records that the event loop is serving its clients at `now`.
    pub fn note_served(&self, now: Millis) {
        self.served_at.store(now.0, Ordering::Relaxed);
    }

    /// Returns the time at which the event loop last reported that it serves its clients, if it has started.
    pub fn served_at(&self) -> Option<Millis> {
        Some(Millis(self.served_at.load(Ordering::Relaxed))).filter(|&at| at > Millis(0))
    }

    /// Takes all queued messages.
    pub fn take(&self) -> VecDeque<Message> {
        self.take_numbered().1
    }

    /// Takes all queued messages, and also returns the sequence number of the first.
    pub fn take_numbered(&self) -> (u64, VecDeque<Message>) {
        // Cleared before the queue is taken. In the other order, a message in between would stay queued without the
        // flag.
        self.notified.store(false, Ordering::Release);
        let mut queue = self.queue.lock();
        (queue.push_bytes, queue.in_transit_bytes) = (0, 0);
        queue.closing.clear();
        let first = queue.taken;
        queue.taken += queue.messages.len() as u64;
        (first, std::mem::take(&mut queue.messages))
    }
}

impl fmt::Debug for Mailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(clients: &[u64], len: usize) -> Message {
        let bytes = Frame::from(vec![0; len]);
        let name = Arc::default();
        let resp3 = bytes.clone();
        let clients = clients.to_vec();
        let via = Via::Subscription(Kind::Channel, name);
        Message::Push(Push { clients, via, resp2: bytes, resp3 })
    }

    #[test]
    fn a_full_mailbox_closes_each_receiver_once() {
        let mailbox = Mailbox::new(Box::new(|| {}));
        mailbox.send(push(&[1], MAILBOX_BYTES_MAX - 100));
        for _ in 0..1_000 {
            mailbox.send(push(&[1, 2], 200));
        }
        let mail = mailbox.take();
        assert!(matches!(mail.front(), Some(Message::Push(_))));
        let closed: Vec<u64> = mail
            .iter()
            .filter_map(|message| match message {
                Message::Close(id, false) => Some(*id),
                _ => None,
            })
            .collect();
        assert_eq!((mail.len(), closed), (3, vec![1, 2]));
        // The mailbox is empty again.
        mailbox.send(push(&[1], 200));
        assert!(matches!(mailbox.take().front(), Some(Message::Push(_))));
    }

    #[test]
    fn only_a_sleeping_owner_is_woken() {
        let wakes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&wakes);
        let mailbox = Mailbox::new(Box::new(move || _ = counter.fetch_add(1, Ordering::Relaxed)));
        assert!(!mailbox.sleep(|has_mail| has_mail));
        mailbox.send(Message::Recheck);
        assert!(mailbox.sleep(|has_mail| has_mail));
        assert_eq!((mailbox.take().len(), wakes.load(Ordering::Relaxed)), (1, 0));
        mailbox.sleep(|_| mailbox.send(Message::Recheck));
        assert_eq!(wakes.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn owner_is_woken_once_until_it_receives() {
        let wakes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&wakes);
        let mailbox = Mailbox::new(Box::new(move || {
            counter.fetch_add(1, Ordering::Relaxed);
        }));
        (0..5).for_each(|_| mailbox.send(Message::Recheck));
        assert!(mailbox.has_mail());
        let (first, mail) = mailbox.take_numbered();
        assert_eq!((wakes.load(Ordering::Relaxed), first, mail.len()), (1, 0, 1));
        assert_eq!(mailbox.sent(), 1);
        mailbox.send(Message::Reconfigure);
        assert_eq!(wakes.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn pushes_are_in_transit_until_they_are_delivered() {
        let mailbox = Mailbox::new(Box::new(|| ()));
        mailbox.send(push(&[1], 100));
        let bytes = mailbox.in_transit_bytes();
        assert!(bytes >= 200);
        mailbox.take();
        mailbox.send(push(&[1], 100));
        assert_eq!(mailbox.in_transit_bytes(), 2 * bytes);
        mailbox.mark_delivered();
        assert_eq!(mailbox.in_transit_bytes(), bytes);
        mailbox.take();
        mailbox.mark_delivered();
        assert_eq!(mailbox.in_transit_bytes(), 0);
    }
}
