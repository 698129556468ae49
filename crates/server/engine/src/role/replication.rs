//! The node's replication state, as seen by commands and admission checks.
//!
//! The PSYNC state machines run in the server's replication driver, which publishes their state here after every step.

use super::ancestry::Ancestry;
use crate::waker::Waker;
use base::lock::{Mutex, MutexGuard, Rank};
use base::{Millis, Offset, RunId};
use psync::Failover;
use psync::failover::{Candidate, is_promotable};
use psync::history::History;
use psync::primary::{Channel, ReplicaState};
use psync::replica::Requester;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};

/// The state of the link to the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    /// Disconnected; a connection attempt is pending.
    #[default]
    Connect,
    /// The connection is being established.
    Connecting,
    /// The replication handshake is in progress.
    Handshake,
    /// A snapshot is being received.
    Sync,
    /// The replication stream is being applied.
    Connected,
}

/// The status of a replica's link to its primary.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// The state.
    pub state: LinkState,
    /// The monotonic time at which data was last received.
    pub last_io: Option<Millis>,
    /// The monotonic time at which the link went down.
    pub down_since: Option<Millis>,
    /// The offset received so far.
    pub read_offset: Offset,
    /// The announced snapshot size (0 if unknown) and the bytes read.
    pub sync_bytes: (u64, u64),
    /// Monotonic time of the last snapshot byte.
    pub sync_last_io: Option<Millis>,
    /// A full sync has completed at least once, or the data was loaded from disk.
    pub ever_synced: bool,
    /// The current and peak bytes of the stream that are buffered during a snapshot transfer.
    pub kept_bytes: (usize, usize),
    /// A snapshot is being loaded while the old dataset is still served.
    pub is_loading: bool,
    /// The one-line reason why the last attempt failed, or `None` while replicating.
    pub fault: Option<String>,
    /// That attempt has refused a primary that has lost data.
    pub has_primary_lost_data: bool,
    /// The monotonic time of the next attempt, while waiting to retry.
    pub retry_at: Option<Millis>,
    /// Full syncs that were started since the link last stayed up for a minute.
    pub recent_full_syncs: u32,
    /// Commands from a primary that could not be applied since the process started, if there were any.
    pub apply_errors: Option<ApplyErrors>,
}

/// Commands of the replication stream that could not be applied. Each one caused a full sync.
#[derive(Clone, Debug)]
pub struct ApplyErrors {
    /// The number of such commands.
    pub count: u64,
    /// The name and the error of the last command, on one line.
    pub last: String,
    /// Monotonic time of the last error.
    pub last_at: Millis,
}

/// One replica of this node.
#[derive(Clone, Debug)]
pub struct ReplicaRow {
    /// The replica's announced address.
    pub host: String,
    /// The replica's listening port.
    pub port: u16,
    /// The stage of its synchronization.
    pub state: ReplicaState,
    /// The replication channel of this connection.
    pub channel: Channel,
    /// The acknowledged offset.
    pub offset: Offset,
    /// The durable offset of the AOF, if the replica reports one.
    pub durable: Option<Offset>,
    /// The monotonic time of the last acknowledgment, if the replica is online.
    pub acked_at: Option<Millis>,
    /// The bytes not yet acknowledged.
    pub lag_bytes: u64,
    /// The replica has logged in as `masteruser` or with all permissions, so its address may receive credentials.
    pub is_trusted: bool,
}

impl ReplicaRow {
    /// Returns whether the replica has completed its sync and receives the stream.
    pub fn is_online(&self) -> bool {
        self.state == ReplicaState::Online
    }

    /// Returns the whole seconds since the last acknowledgment, or 0 during a sync.
    pub fn lag_seconds(&self, now: Millis) -> u64 {
        self.acked_at.map_or(0, |at| now.since(at).0 / 1000)
    }

    /// Returns the replica as a failover target, or `None` if it cannot be promoted.
    pub(crate) fn candidate(&self) -> Option<Candidate<'_>> {
        let host = self.host.as_str();
        let port = self.port;
        let is_online = self.is_online();
        is_promotable(host, port).then_some(Candidate { host, port, is_online, acked: self.offset })
    }
}

/// The replication state that the mutex protects.
#[derive(Debug)]
pub struct State {
    /// The origin of the request to replicate from the current primary.
    pub requester: Requester,
    /// The last demotion returns `UNBLOCKED` to blocked clients before it closes their connections.
    pub reports_demotion: bool,
    /// The history, the epoch and the group.
    pub(super) ancestry: Ancestry,
    /// The link to the primary.
    pub link: Link,
    /// The switchover in progress. Only `engine::role::failover` changes it, under the exclusive keyspace lock.
    pub failover: Failover,
    /// Replicas of this node.
    pub replicas: Vec<ReplicaRow>,
    /// Standby primaries of other regions that replicate from this node. Sentinels and `WAIT` do not see them.
    pub standbys: Vec<ReplicaRow>,
    /// Snapshots that are being created or sent for replicas.
    pub snapshots: usize,
    /// Dual-channel replicas that are receiving a snapshot and have not requested the stream yet.
    pub awaited_replicas: usize,
}

impl State {
    /// Returns the replication IDs.
    pub fn history(&self) -> History {
        self.ancestry.history()
    }

    /// Returns the latest epoch of the group that this node has seen.
    pub fn epoch(&self) -> u64 {
        self.ancestry.epoch()
    }

    /// Returns the ID of the replication group, or zeros until replication has started.
    pub fn group(&self) -> RunId {
        self.ancestry.group()
    }

    /// Returns whether an online replica in any region has not acknowledged `offset`.
    pub fn is_any_behind(&self, offset: Offset) -> bool {
        self.replicas.iter().chain(&self.standbys).any(|row| row.is_online() && row.offset < offset)
    }

    /// Returns the highest offset that an online replica has acknowledged.
    pub fn highest_ack(&self) -> Option<Offset> {
        self.replicas.iter().filter(|row| row.is_online()).map(|row| row.offset).max()
    }

    /// Returns whether a promotable replica is online.
    pub fn is_followed(&self) -> bool {
        self.replicas.iter().filter_map(ReplicaRow::candidate).any(|replica| replica.is_online)
    }
}

/// The node's replication state.
#[derive(Debug)]
pub struct Replication {
    state: Mutex<State>,
    /// An input of the admission checks, like `link_up`. Both are atomics so that those can be derived without `state`,
    /// which must not be locked under a shard lock.
    good_replicas: AtomicUsize,
    link_up: AtomicBool,
    /// The number of sessions and threads that wait for acknowledgments.
    waiting: AtomicUsize,
    /// The number of sessions that wait for the AOF of a replica.
    waiting_for_sync: AtomicUsize,
    /// A wait has started since the replicas were last sent a request for acknowledgments.
    acks_wanted: AtomicBool,
    stream_db: AtomicU32,
    output_buffer_bytes: AtomicUsize,
    disk_backlog_bytes: AtomicU64,
    redirects_clients: AtomicBool,
    waker: Waker,
    /// For tests: stops the process whenever a snapshot was sent to a replica, or a replica has received its snapshot's
    /// offset.
    pub stops_at_syncs: AtomicBool,
    /// For tests: the seconds that a replica with a snapshot may take to request the stream, or 0 for the default.
    pub main_wait_s: AtomicU64,
}

impl Replication {
    /// Creates the state of a primary with a new replication history.
    pub(super) fn new(replid: RunId) -> Replication {
        let state = State {
            requester: Requester::default(),
            reports_demotion: false,
            ancestry: Ancestry::new(replid),
            link: Link::default(),
            failover: Failover::default(),
            replicas: Vec::new(),
            standbys: Vec::new(),
            snapshots: 0,
            awaited_replicas: 0,
        };
        Replication {
            state: Mutex::new(Rank::Replication, state),
            good_replicas: AtomicUsize::new(0),
            link_up: AtomicBool::new(false),
            waiting: AtomicUsize::new(0),
            waiting_for_sync: AtomicUsize::new(0),
            acks_wanted: AtomicBool::new(false),
            stream_db: AtomicU32::new(0),
            output_buffer_bytes: AtomicUsize::new(0),
            disk_backlog_bytes: AtomicU64::new(0),
            redirects_clients: AtomicBool::new(false),
            waker: Waker::default(),
            stops_at_syncs: AtomicBool::new(false),
            main_wait_s: AtomicU64::new(0),
        }
    }

    /// Locks and returns the state. Must not be called while a shard is locked.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns whether the link to the primary is up.
    pub fn is_link_up(&self) -> bool {
        self.link_up.load(Ordering::Acquire)
    }

    /// Records that the link is about to be replaced.
    pub(super) fn reset_link(&self, requester: Requester) {
        self.link_up.store(false, Ordering::Release);
        let mut state = self.state.lock();
        state.requester = requester;
        // The link thread may take long to notice, and INFO must not attribute the old link to the new primary.
        state.link.has_primary_lost_data = false;
        if state.link.state == LinkState::Connected {
            state.link.state = LinkState::Connect;
            state.link.down_since = Some(base::clock::monotonic());
        }
    }

    /// Sets the link's status. Returns whether it has gone up or down.
    pub(super) fn set_link(&self, link: Link) -> bool {
        let is_up = link.state == LinkState::Connected;
        let was_up = self.link_up.swap(is_up, Ordering::AcqRel);
        self.state.lock().link = link;
        was_up != is_up
    }

    /// Returns the number of promotable replicas within `min-replicas-max-lag`.
    pub fn good_replicas(&self) -> usize {
        self.good_replicas.load(Ordering::Acquire)
    }

    /// Sets that number. Returns whether it has changed.
    pub(super) fn set_good_replicas(&self, count: usize) -> bool {
        self.good_replicas.swap(count, Ordering::AcqRel) != count
    }

    /// Returns the database selected in the replication stream at the end of the log. The stream contains `SELECT` only
    /// on a change, so a reader that resumes there needs this value.
    pub fn stream_db(&self) -> u32 {
        self.stream_db.load(Ordering::Acquire)
    }

    /// Sets the database selected in the replication stream.
    pub fn set_stream_db(&self, db: u32) {
        self.stream_db.store(db, Ordering::Release);
    }

    /// Sets the callback that wakes the replication driver, for example to request acknowledgments when a session
    /// starts waiting. Called once, at startup. `waker` must be fast and must not take locks.
    pub fn set_waker(&self, waker: Box<dyn Fn() + Send + Sync>) {
        self.waker.set(waker);
    }

    /// Wakes the replication driver.
    pub(crate) fn wake(&self) {
        self.waker.wake();
    }

    /// Returns the memory of all replica output buffers, in bytes.
    pub fn output_buffer_bytes(&self) -> usize {
        self.output_buffer_bytes.load(Ordering::Relaxed)
    }

    /// Sets the memory of all replica output buffers, before it is allocated.
    pub fn set_output_buffer_bytes(&self, bytes: usize) {
        self.output_buffer_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns whether any client has requested redirection to the primary since startup.
    pub fn redirects_clients(&self) -> bool {
        self.redirects_clients.load(Ordering::Acquire)
    }

    /// Records that a client has requested redirection to the primary if this node is a replica.
    pub(super) fn enable_redirects(&self) {
        self.redirects_clients.store(true, Ordering::Release);
    }

    /// Returns the size of the on-disk replication backlog, in bytes.
    pub fn disk_backlog_bytes(&self) -> u64 {
        self.disk_backlog_bytes.load(Ordering::Relaxed)
    }

    /// Sets the size of the on-disk replication backlog.
    pub fn set_disk_backlog_bytes(&self, bytes: u64) {
        self.disk_backlog_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Records that a session starts or stops waiting for acknowledgments.
    pub fn note_waiting(&self, begins: bool) {
        if begins {
            // The driver takes the request only while the count is positive, so both precede the wake-up.
            self.waiting.fetch_add(1, Ordering::AcqRel);
            self.acks_wanted.store(true, Ordering::Release);
            self.waker.wake();
        } else {
            self.waiting.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Records that a session starts or stops waiting for the AOF of a replica.
    pub(crate) fn note_waiting_for_sync(&self, begins: bool) {
        if begins {
            self.waiting_for_sync.fetch_add(1, Ordering::AcqRel);
        } else {
            self.waiting_for_sync.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Returns whether any session waits for the AOF of a replica.
    pub fn is_sync_awaited(&self) -> bool {
        self.waiting_for_sync.load(Ordering::Acquire) > 0
    }

    /// Returns whether any session waits for acknowledgments.
    pub fn anyone_waits(&self) -> bool {
        self.waiting.load(Ordering::Acquire) > 0
    }

    /// Returns whether immediate acknowledgments should be requested from replicas, and clears the request.
    pub fn take_acks_wanted(&self) -> bool {
        self.acks_wanted.swap(false, Ordering::AcqRel)
    }
}
