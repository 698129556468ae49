//! Clients that are blocked on keys, in FIFO order per key.
//!
//! A waiter is registered under the locks of its keys. A command that changes such a key declares the change. After the
//! command or transaction finishes, and with its locks still held, its thread runs the waiters' requests in arrival
//! order. The reply to `BLPOP` is therefore queued before the reply to the `RPUSH` that unblocked it. A served request
//! may unblock others (`BLMOVE`), so this repeats until no key is ready.
//!
//! Invariant: a waiter has a single claim. Only its holder replies: a writer, the timeout, `CLIENT UNBLOCK`, a
//! disconnect or a role change. A holder that could not serve the waiter releases the claim, unless the connection has
//! closed in the meantime.

use crate::args::{OwnedRequest, Request};
use crate::budget::uncounted::Uncounted;
use crate::connections::client::ClientInfo;
use crate::connections::pollers::Pollers;
use base::Millis;
use base::lock::{Mutex, Rank};
use keyspace::DbId;
use resp::reply::{Protocol, Writer};
use spec::{Flag, FlagSet};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering};
use values::Kind;

/// A database index and a key.
pub type DbKey = (DbId, Box<[u8]>);

/// The reply that a blocked client receives on timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutReply {
    /// A null array.
    NullArray,
    /// A null bulk string.
    Null,
    /// An empty array.
    EmptyArray,
}

/// The state of one blocked connection.
#[derive(Debug)]
pub struct Waiter {
    /// Bits: [`CLAIMED`], [`ABANDONED`].
    ///
    /// Claims and releases use `AcqRel`, so each holder of the claim sees what the previous one has changed.
    state: AtomicU8,
    /// The blocked client.
    pub client: Arc<ClientInfo>,
    /// The client's selected database.
    pub db: DbId,
    /// The client's protocol version.
    pub protocol: Protocol,
    /// The index of the command in the command table.
    pub command: usize,
    /// The request to run when a key is ready.
    pub request: OwnedRequest,
    /// The keys that the client is blocked on.
    pub keys: Vec<Box<[u8]>>,
    /// The monotonic time at which the wait times out.
    pub deadline: Option<Millis>,
    /// The reply on timeout.
    pub on_timeout: TimeoutReply,
    /// The value type that ends the wait; `None` accepts any type.
    kind: Option<Kind>,
    /// The request also runs when one of its keys is deleted.
    pub wakes_on_delete: bool,
    /// The monotonic time at which the request is retried even without a change, or `NEVER`.
    again_at: AtomicU64,
    /// The command has already run, and only its reply is pending.
    pub(crate) has_run: bool,
    /// Exempts the large reply of a query from eviction until it is in the output buffer.
    pub uncounted: OnceLock<Uncounted>,
}

/// The waiter is claimed: a thread is producing its reply.
const CLAIMED: u8 = 1;
/// The waiter's connection has closed.
const ABANDONED: u8 = 2;

/// The waiter has no timed retry.
const NEVER: u64 = u64::MAX;

impl Waiter {
    /// Creates the waiter for `client`. `command` is an index into the command table.
    pub(crate) fn new(
        client: &Arc<ClientInfo>,
        db: DbId,
        protocol: Protocol,
        command: usize,
        request: Request<'_>,
        wait: Wait<'_>,
    ) -> Waiter {
        // Keys may be repeated, and there may be very many.
        let mut seen = ahash::HashSet::default();
        let keys =
            wait.keys.iter().filter(|&&key| seen.insert(key)).map(|&key| key.into()).collect();
        Waiter {
            state: AtomicU8::new(0),
            client: Arc::clone(client),
            db,
            protocol,
            command,
            keys,
            request: wait.request.unwrap_or_else(|| OwnedRequest::copy_of(request)),
            deadline: wait.timeout.map(|timeout| base::clock::monotonic() + timeout),
            on_timeout: wait.on_timeout,
            kind: wait.kind,
            wakes_on_delete: wait.wakes_on_delete,
            again_at: AtomicU64::new(again_at(wait.again_in)),
            has_run: false,
            uncounted: OnceLock::new(),
        }
    }

    /// Marks the waiter's command as already run.
    pub(crate) fn for_answer(self) -> Waiter {
        Waiter { has_run: true, ..self }
    }

    /// Returns whether the client only waits for another thread or node to execute its command, such as a script or
    /// `MIGRATE`. A blocking command is excluded even if it was forwarded: it may wait forever, and must end with its
    /// connection. `flags` are those of the command.
    pub fn is_executing(&self, flags: FlagSet) -> bool {
        let has_block_option = || {
            self.request
                .request()
                .arguments()
                .iter()
                .any(|word| word.eq_ignore_ascii_case(b"block"))
        };
        let may_block = || !flags.has(Flag::BlocksWithOption) || has_block_option();
        // A wait without keys is one for another thread or node.
        self.keys.is_empty()
            && !(flags.has(Flag::Blocking) && may_block() || flags.has(Flag::WaitsOutsideScripts))
    }

    /// Returns the monotonic time at which the request is retried even without a change.
    pub fn again_at(&self) -> Option<Millis> {
        let at = self.again_at.load(Ordering::Acquire);
        (at != NEVER).then_some(Millis(at))
    }

    /// Schedules the timed retry. The caller must hold the claim or be the connection's event loop.
    pub(crate) fn run_again_in(&self, span: Option<Millis>) {
        self.again_at.store(again_at(span), Ordering::Release);
    }

    /// Acquires the claim. Returns true for only one caller.
    pub fn claim(&self) -> bool {
        self.state.fetch_or(CLAIMED, Ordering::AcqRel) & CLAIMED == 0
    }

    /// Acquires the claim because the connection is closing. If another thread holds it, that thread cannot release it.
    pub fn abandon(&self) -> bool {
        self.state.fetch_or(CLAIMED | ABANDONED, Ordering::AcqRel) & CLAIMED == 0
    }

    /// Releases the claim because the waiter was not served. Returns false if the connection has closed; the caller
    /// then still holds the claim and must remove the waiter.
    pub(crate) fn unclaim(&self) -> bool {
        self.state.compare_exchange(CLAIMED, 0, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Returns whether the waiter is unclaimed.
    pub fn is_waiting(&self) -> bool {
        self.state.load(Ordering::Acquire) & CLAIMED == 0
    }

    /// Returns whether a value of type `kind` can end the wait.
    pub(crate) fn awaits(&self, kind: Kind) -> bool {
        self.kind.is_none_or(|awaited| awaited == kind)
    }

    /// Returns the encoded timeout reply.
    pub fn timeout_reply(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut reply = Writer::new(&mut out, self.protocol);
        match self.on_timeout {
            TimeoutReply::NullArray => reply.null_array(),
            TimeoutReply::Null => reply.null(),
            TimeoutReply::EmptyArray => reply.array(0),
        }
        out
    }
}

/// The parameters with which a handler blocks its client.
#[derive(Debug)]
pub struct Wait<'a> {
    /// The keys to block on.
    pub keys: &'a [&'a [u8]],
    /// The value type that ends the wait; `None` accepts any type.
    pub kind: Option<Kind>,
    /// The timeout; `None` waits forever.
    pub timeout: Option<Millis>,
    /// The reply on timeout.
    pub on_timeout: TimeoutReply,
    /// The request to run when a key is ready, if it differs from the original.
    pub request: Option<OwnedRequest>,
    /// Also run the request when one of the keys is deleted.
    pub wakes_on_delete: bool,
    /// Also run the request after this delay.
    pub again_in: Option<Millis>,
}

impl Wait<'_> {
    /// Creates a wait for the client's own command, which another thread executes.
    pub(crate) fn for_itself() -> Self {
        Wait {
            keys: &[],
            kind: None,
            timeout: None,
            on_timeout: TimeoutReply::Null,
            request: None,
            wakes_on_delete: false,
            again_in: None,
        }
    }
}

fn again_at(span: Option<Millis>) -> u64 {
    span.map_or(NEVER, |span| (base::clock::monotonic() + span).0)
}

/// All waiters of a node.
#[derive(Debug)]
pub struct Waiters {
    /// The size of `state`, stored under its lock. A waiter is added under the shard locks of its keys, so a writer
    /// that has locked one of them afterwards sees the new count.
    count: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    by_key: HashMap<DbKey, Queue>,
    by_client: HashMap<u64, (Ticket, Arc<Waiter>)>,
    last_ticket: Ticket,
    pollers: Pollers,
}

impl State {
    fn len(&self) -> usize {
        self.by_client.len() + self.pollers.len()
    }
}

/// A sequence number, starting at 1, that gives the arrival order of waiters.
pub(crate) type Ticket = u64;

/// The waiters for one key.
#[derive(Debug, Default)]
struct Queue {
    /// Sorted by ascending ticket.
    waiters: VecDeque<(Ticket, Arc<Waiter>)>,
    /// The number of waiters that also run when the key is deleted.
    deletion_waiters: usize,
}

impl Queue {
    fn remove(&mut self, ticket: Ticket) {
        if let Ok(at) = self.waiters.binary_search_by_key(&ticket, |(other, _)| *other)
            && let Some((_, waiting)) = self.waiters.remove(at)
        {
            self.deletion_waiters -= usize::from(waiting.wakes_on_delete);
        }
    }
}

impl Default for Waiters {
    fn default() -> Waiters {
        Waiters { count: AtomicUsize::new(0), state: Mutex::new(Rank::Waiters, State::default()) }
    }
}

impl Waiters {
    /// Returns whether there are any waiters or pollers. Costs one load, and is exact for keys that the caller has locked.
    #[inline]
    pub fn any(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0
    }

    /// Appends `waiting` to the queues of its keys. The caller must hold their locks.
    pub(crate) fn add(&self, waiting: &Arc<Waiter>) {
        let state = &mut *self.state.lock();
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        for key in &waiting.keys {
            let queue = state.by_key.entry((waiting.db, key.clone())).or_default();
            queue.waiters.push_back((ticket, Arc::clone(waiting)));
            queue.deletion_waiters += usize::from(waiting.wakes_on_delete);
        }
        state.by_client.insert(waiting.client.id, (ticket, Arc::clone(waiting)));
        self.count.store(state.len(), Ordering::Release);
    }

    /// Removes a waiter that the caller has claimed. Takes O(log N) per key with N waiters, if the waiter is near
    /// either end of the queue.
    pub fn remove(&self, waiting: &Arc<Waiter>) {
        let state = &mut *self.state.lock();
        // A waiter without keys was never registered, and the client may have blocked again with a newer waiter.
        let Entry::Occupied(own) = state.by_client.entry(waiting.client.id) else { return };
        if !Arc::ptr_eq(&own.get().1, waiting) {
            return;
        }
        let (ticket, _) = own.remove();
        for key in &waiting.keys {
            if let Entry::Occupied(mut queue) = state.by_key.entry((waiting.db, key.clone())) {
                queue.get_mut().remove(ticket);
                if queue.get().waiters.is_empty() {
                    queue.remove();
                }
            }
        }
        self.count.store(state.len(), Ordering::Release);
    }

    /// Returns the first waiter for `key` whose ticket is greater than `after`. Pass 0 to start at the front.
    pub(crate) fn next_of_key(&self, key: &DbKey, after: Ticket) -> Option<(Ticket, Arc<Waiter>)> {
        let state = self.state.lock();
        let waiters = &state.by_key.get(key)?.waiters;
        let at = waiters.partition_point(|(ticket, _)| *ticket <= after);
        waiters.get(at).cloned()
    }

    /// Returns whether any waiter for `key` also runs when the key is deleted.
    pub(crate) fn has_deletion_waiters(&self, key: &DbKey) -> bool {
        self.state.lock().by_key.get(key).is_some_and(|queue| queue.deletion_waiters > 0)
    }

    /// Returns the waiters for `key` in arrival order.
    pub(crate) fn of_key(&self, key: &DbKey) -> Vec<Arc<Waiter>> {
        let state = self.state.lock();
        let queue = state.by_key.get(key);
        queue.into_iter().flat_map(|queue| &queue.waiters).map(|(_, one)| Arc::clone(one)).collect()
    }

    /// Returns whether `key` has waiters or pollers.
    pub(crate) fn has_key(&self, key: &DbKey) -> bool {
        let state = self.state.lock();
        state.by_key.contains_key(key) || state.pollers.has(key)
    }

    /// Returns all keys that have waiters or pollers.
    pub(crate) fn keys(&self) -> Vec<DbKey> {
        let state = self.state.lock();
        state.by_key.keys().chain(state.pollers.keys()).cloned().collect()
    }

    /// Registers the poll link `link` for `keys`, which it has found empty. The caller must hold their locks.
    pub(crate) fn add_poller(&self, keys: impl Iterator<Item = DbKey>, link: u64) {
        let now = base::clock::monotonic();
        self.with_pollers(|pollers| keys.for_each(|key| pollers.add(key, link, now)));
    }

    /// Returns whether `key` has pollers.
    pub(crate) fn has_pollers(&self, key: &DbKey) -> bool {
        self.state.lock().pollers.has(key)
    }

    /// Calls `action` with the pollers.
    pub(super) fn with_pollers<T>(&self, action: impl FnOnce(&mut Pollers) -> T) -> T {
        let state = &mut *self.state.lock();
        let result = action(&mut state.pollers);
        self.count.store(state.len(), Ordering::Release);
        result
    }

    /// Returns the waiter of a client.
    pub fn of_client(&self, id: u64) -> Option<Arc<Waiter>> {
        self.state.lock().by_client.get(&id).map(|(_, waiting)| Arc::clone(waiting))
    }

    /// Returns all waiters.
    pub(crate) fn all(&self) -> Vec<Arc<Waiter>> {
        self.state.lock().by_client.values().map(|(_, waiting)| Arc::clone(waiting)).collect()
    }

    /// Returns the numbers of blocked clients, of keys with waiters, and of keys whose deletion wakes a waiter.
    pub fn counts(&self) -> (usize, usize, usize) {
        let state = self.state.lock();
        let has_deletion_waiter = |queue: &&Queue| queue.deletion_waiters > 0;
        (
            state.by_client.len(),
            state.by_key.len(),
            state.by_key.values().filter(has_deletion_waiter).count(),
        )
    }
}
