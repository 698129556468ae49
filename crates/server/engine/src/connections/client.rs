//! The state of a connection that other threads can see.
//!
//! The event loop that owns a connection writes its fields with relaxed stores. Any thread may read them.

pub mod line;
pub mod registry;
pub mod totals;

use crate::connections::write_marks::WriteMarks;
use crate::role::barrier::TenureId;
use crate::telemetry::counter::LocalCounter;
use crate::users::login::Login;
use base::Millis;
use base::lock::{Mutex, Rank};
use conf::ClassLimit;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use totals::{ClientTotals, Contribution, activity_period};

/// The connection is being closed.
const CLOSING: u8 = 1;
/// The connection is closed after it is next served, because of a switchover.
const LEAVING: u8 = 1 << 1;

/// The class of a connection, for output limits, CLIENT LIST TYPE and CLIENT KILL TYPE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// A normal client.
    Normal,
    /// A Pub/Sub subscriber.
    PubSub,
    /// A replica of this node.
    Replica,
    /// The link to this node's primary.
    Primary,
}

/// A property of a connection that is independent of its other state.
#[derive(Clone, Copy, Debug)]
pub enum ClientFlag {
    /// The connection uses RESP3.
    Resp3,
    /// The connection is blocked in `WAIT` or `WAITAOF`.
    WaitsForCopies,
    /// `CLIENT NO-EVICT`.
    NoEvict,
    /// `CLIENT NO-TOUCH`.
    NoTouch,
    /// `CLIENT IMPORT-SOURCE`: the client sees expired keys while the node is in import mode.
    ImportSource,
    /// `READONLY`: the client may read from cluster replicas.
    ReadsReplicas,
    /// The current request would be rejected in cluster mode.
    Incompatible,
    /// `CLIENT CAPA REDIRECT`: a replica redirects the client to its primary.
    AcceptsRedirect,
    /// The client has connected to the endpoint, where the deployment appears as a single server.
    Endpoint,
    /// The client has connected to the endpoint of a cluster, or the connection forwards the requests of such clients.
    AllShards,
    /// `CLIENT FORWARDER`: the connection is the link of another node.
    Forwarder,
    /// `CLIENT FORWARDER POLL`: blocking commands do not block, and their keys are tracked.
    Polls,
    /// `MONITOR`.
    Monitor,
}

/// Names that a client sets for itself.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// CLIENT SETNAME.
    pub name: Vec<u8>,
    /// CLIENT SETINFO LIB-NAME.
    pub library: Vec<u8>,
    /// CLIENT SETINFO LIB-VER.
    pub library_version: Vec<u8>,
}

/// The shared state of one connection.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are those of CLIENT LIST")]
pub struct ClientInfo {
    pub id: u64,
    pub address: String,
    pub local_address: String,
    pub fd: i32,
    /// The event loop that owns the connection.
    pub(super) route: Mutex<usize>,
    /// Creation time on the monotonic clock.
    pub created: Millis,
    last_interaction: AtomicU64,
    /// The [`activity_period`] of the last input. Unlike `last_interaction`, it does not change with output.
    input_period: AtomicU64,
    db: AtomicU32,
    channels: AtomicU32,
    patterns: AtomicU32,
    shard_channels: AtomicU32,
    /// Queued commands, or `u32::MAX` outside MULTI.
    queued: AtomicU32,
    queued_bytes: AtomicUsize,
    watching: AtomicU32,
    query_buffer: AtomicUsize,
    query_buffer_free: AtomicUsize,
    output_bytes: AtomicUsize,
    /// Capacity of the output buffer.
    output_room: AtomicUsize,
    total_in: AtomicU64,
    /// The number of reads that have returned data.
    reads: LocalCounter,
    total_out: AtomicU64,
    /// The number of commands executed.
    commands: LocalCounter,
    /// Total memory usage in bytes, as last measured.
    memory: AtomicUsize,
    /// The table index of the last command, or `usize::MAX` before the first.
    last_command: AtomicUsize,
    flags: [AtomicBool; ClientFlag::Monitor as usize + 1],
    blocked: AtomicBool,
    /// The bits [`CLOSING`] and [`LEAVING`], so that one load after each request checks both.
    ending: AtomicU8,
    /// The monotonic time at which [`LEAVING`] was set, or `u64::MAX`.
    leaving_since: AtomicU64,
    /// The tenure in which the unsent replies must be committed, encoded by [`TenureId::encode`].
    ///
    /// This field and the next two belong to the thread that runs the connection's command. The connection changes
    /// threads only through locks, so `Relaxed` suffices, and an update need not be one atomic operation.
    commit_tenure: AtomicU64,
    /// The number of those replies that wait for the end of the log. Only the event loop lowers it.
    wide_holds: AtomicU64,
    /// The offset that the others wait for.
    narrow_hold: AtomicU64,
    /// The maintenance notifications that the client has requested (`maintenance::NotificationMode`).
    maintenance: AtomicU8,
    /// Client side caching (`tracking::flag`).
    tracking: AtomicU32,
    /// The ID of the client that receives the invalidation messages instead, or 0.
    redirect: AtomicU64,
    pub unix_socket: bool,
    pub is_encrypted: bool,
    /// The connection is a replica's, and has been passed to the replication driver.
    replica: AtomicBool,
    /// The link to this node's primary.
    pub primary: bool,
    pub login: Login,
    pub write_marks: WriteMarks,
    names: Mutex<Names>,
    totals: Arc<ClientTotals>,
    /// The state that `totals` includes, or `None` once the connection is no longer registered.
    contribution: Mutex<Option<Contribution>>,
}

impl ClientInfo {
    fn new(id: u64, origin: Origin, totals: Arc<ClientTotals>) -> ClientInfo {
        let now = base::clock::monotonic();
        ClientInfo {
            id,
            address: origin.address,
            local_address: origin.local_address,
            fd: origin.fd,
            route: Mutex::new(Rank::ClientRoute, origin.loop_index),
            created: now,
            last_interaction: AtomicU64::new(now.0),
            input_period: AtomicU64::new(activity_period(now)),
            db: AtomicU32::new(0),
            channels: AtomicU32::new(0),
            patterns: AtomicU32::new(0),
            shard_channels: AtomicU32::new(0),
            queued: AtomicU32::new(u32::MAX),
            queued_bytes: AtomicUsize::new(0),
            watching: AtomicU32::new(0),
            query_buffer: AtomicUsize::new(0),
            query_buffer_free: AtomicUsize::new(0),
            output_bytes: AtomicUsize::new(0),
            output_room: AtomicUsize::new(0),
            total_in: AtomicU64::new(0),
            reads: LocalCounter::default(),
            total_out: AtomicU64::new(0),
            commands: LocalCounter::default(),
            memory: AtomicUsize::new(0),
            last_command: AtomicUsize::new(usize::MAX),
            flags: Default::default(),
            blocked: AtomicBool::new(false),
            ending: AtomicU8::new(0),
            leaving_since: AtomicU64::new(u64::MAX),
            commit_tenure: AtomicU64::new(0),
            wide_holds: AtomicU64::new(0),
            narrow_hold: AtomicU64::new(0),
            maintenance: AtomicU8::new(0),
            tracking: AtomicU32::new(0),
            redirect: AtomicU64::new(0),
            unix_socket: origin.unix_socket,
            is_encrypted: origin.is_encrypted,
            replica: AtomicBool::new(false),
            primary: origin.primary,
            login: Login::new(origin.primary),
            write_marks: WriteMarks::default(),
            names: Mutex::new(Rank::Leaf, Names::default()),
            totals,
            contribution: Mutex::new(Rank::Leaf, Some(Contribution::default())),
        }
    }

    /// Records whether the connection is blocked or postponed.
    #[inline]
    pub fn set_blocked(&self, is_blocked: bool) {
        if self.blocked.load(Ordering::Relaxed) != is_blocked {
            self.blocked.store(is_blocked, Ordering::Relaxed);
            self.update_totals();
        }
    }

    /// Returns the tenure in which the unsent replies must be committed, if any.
    #[inline]
    pub fn held_tenure(&self) -> Option<TenureId> {
        TenureId::decode(self.commit_tenure.load(Ordering::Relaxed))
    }

    /// Records that the unsent replies have passed the barrier.
    pub fn release_replies(&self) {
        for field in [&self.commit_tenure, &self.wide_holds, &self.narrow_hold] {
            field.store(0, Ordering::Relaxed);
        }
    }

    /// Returns the offset that the unsent replies wait for, unless that is the end of the log.
    pub fn held_offset(&self) -> Option<base::Offset> {
        let is_narrow =
            self.held_tenure().is_some() && self.wide_holds.load(Ordering::Relaxed) == 0;
        is_narrow.then(|| base::Offset(self.narrow_hold.load(Ordering::Relaxed)))
    }

    /// Replaces the last [`ClientInfo::hold_replies`] by a wait for `offset`.
    pub(crate) fn narrow_hold(&self, offset: base::Offset) {
        if let Some(count) = self.wide_holds.load(Ordering::Relaxed).checked_sub(1) {
            let offset = self.narrow_hold.load(Ordering::Relaxed).max(offset.0);
            self.narrow_hold.store(offset, Ordering::Relaxed);
            self.wide_holds.store(count, Ordering::Relaxed);
        }
    }

    /// Makes the connection's replies wait for a commit in `tenure`, unless they wait for an earlier tenure.
    #[inline]
    pub(crate) fn hold_replies(&self, tenure: Option<TenureId>) {
        self.wide_holds.store(self.wide_holds.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        // A later tenure must not replace it, or its commit would release replies whose data a failover has undone.
        if self.held_tenure().is_none() {
            self.commit_tenure.store(TenureId::encode(tenure), Ordering::Relaxed);
        }
    }

    /// Records the number of keys that the connection watches.
    pub fn set_watching(&self, keys: u32) {
        if self.watching.swap(keys, Ordering::Relaxed) != keys {
            self.update_totals();
        }
    }

    /// Records that the connection has been passed to the replication driver.
    pub fn mark_replica(&self) {
        self.replica.store(true, Ordering::Relaxed);
        self.update_totals();
    }

    /// Updates the totals after a change of `blocked`, `watching`, `replica` or the subscriptions.
    fn update_totals(&self) {
        // The fields are read under the lock, so that of two concurrent updates, the later one has the newer state.
        if let Some(old) = &mut *self.contribution.lock() {
            let new = Contribution {
                is_replica: self.class() == Class::Replica,
                is_blocked: self.blocked.load(Ordering::Relaxed),
                is_subscriber: self.subscribes(),
                watched_keys: self.watching.load(Ordering::Relaxed),
                active_in: Some(self.input_period.load(Ordering::Relaxed)),
            };
            self.totals.replace(std::mem::replace(old, new), new);
        }
    }

    fn leave_totals(&self) {
        if let Some(old) = self.contribution.lock().take() {
            self.totals.replace(old, Contribution::default());
        }
    }

    /// Returns the client class.
    pub fn class(&self) -> Class {
        if self.primary {
            Class::Primary
        } else if self.replica.load(Ordering::Relaxed) {
            Class::Replica
        } else if self.subscribes() {
            Class::PubSub
        } else {
            Class::Normal
        }
    }

    /// Returns the output buffer limit for the client's class.
    pub fn output_limit(&self, limits: &[ClassLimit; 3]) -> ClassLimit {
        limits[match self.class() {
            Class::Normal => 0,
            Class::Replica | Class::Primary => 1,
            Class::PubSub => 2,
        }]
    }

    /// Returns whether a bit of `tracking::flag` is set.
    #[inline]
    pub fn tracks(&self, flag: u32) -> bool {
        self.tracking.load(Ordering::Relaxed) & flag != 0
    }

    /// Returns whether the client has any subscriptions.
    pub fn subscribes(&self) -> bool {
        let counts = [&self.channels, &self.patterns, &self.shard_channels];
        counts.iter().any(|count| count.load(Ordering::Relaxed) > 0)
    }

    /// Returns whether `flag` is set.
    #[inline]
    pub fn has(&self, flag: ClientFlag) -> bool {
        self.flags[flag as usize].load(Ordering::Relaxed)
    }

    /// Sets or clears `flag`.
    #[inline]
    pub fn set(&self, flag: ClientFlag, is_on: bool) {
        self.flags[flag as usize].store(is_on, Ordering::Relaxed);
    }

    /// Restores the options that `RESET` covers.
    pub fn reset(&self) {
        use ClientFlag::{AcceptsRedirect, NoEvict, NoTouch, ReadsReplicas, Resp3};
        for flag in [AcceptsRedirect, NoEvict, NoTouch, ReadsReplicas, Resp3] {
            self.set(flag, false);
        }
        self.set_db(0);
        self.set_maintenance(0);
        self.set_name(b"");
    }

    /// Returns whether the connection is being closed.
    #[inline]
    pub fn is_closing(&self) -> bool {
        self.ending.load(Ordering::Relaxed) & CLOSING != 0
    }

    /// Records that the connection is being closed. This cannot be undone.
    pub fn mark_closing(&self) {
        self.ending.fetch_or(CLOSING, Ordering::Relaxed);
    }

    /// Returns whether the connection is closed after it is next served.
    #[inline]
    pub fn is_leaving(&self) -> bool {
        self.ending.load(Ordering::Relaxed) & LEAVING != 0
    }

    /// Has the connection closed after it is next served. This cannot be undone.
    pub fn mark_leaving(&self) {
        // The minimum retains the time of the first call.
        self.leaving_since.fetch_min(base::clock::monotonic().0, Ordering::Relaxed);
        self.ending.fetch_or(LEAVING, Ordering::Relaxed);
    }

    /// Returns the time since [`ClientInfo::mark_leaving`] was first called, or 0.
    pub fn leaving_for(&self, now: Millis) -> Millis {
        now.since(Millis(self.leaving_since.load(Ordering::Relaxed)))
    }

    /// Returns whether the connection is closing or leaving.
    #[inline]
    pub fn is_ending(&self) -> bool {
        self.ending.load(Ordering::Relaxed) != 0
    }

    /// Returns whether the connection is blocked or postponed.
    #[inline]
    pub fn is_blocked(&self) -> bool {
        self.blocked.load(Ordering::Relaxed)
    }

    /// Returns the number of watched keys.
    #[inline]
    pub(crate) fn watching(&self) -> u32 {
        self.watching.load(Ordering::Relaxed)
    }

    /// Returns the selected database.
    #[inline]
    pub fn db(&self) -> u32 {
        self.db.load(Ordering::Relaxed)
    }

    /// Records the selected database.
    pub fn set_db(&self, db: u32) {
        self.db.store(db, Ordering::Relaxed);
    }

    /// Returns a copy of the names that the client has set.
    pub fn names(&self) -> Names {
        self.names.lock().clone()
    }

    /// Returns whether the connection has the name that a sentinel gives to its links.
    pub fn is_sentinel(&self) -> bool {
        self.names.lock().name.starts_with(b"sentinel-")
    }

    /// Sets the name of the connection.
    pub fn set_name(&self, value: &[u8]) {
        self.names.lock().name = value.to_vec();
    }

    /// Sets the name of the client library.
    pub fn set_library(&self, value: &[u8]) {
        self.names.lock().library = value.to_vec();
    }

    /// Sets the version of the client library.
    pub fn set_library_version(&self, value: &[u8]) {
        self.names.lock().library_version = value.to_vec();
    }

    /// Records the numbers of subscribed channels, patterns and shard channels.
    pub(super) fn set_subscriptions(&self, counts: [usize; 3]) {
        for (field, count) in
            [&self.channels, &self.patterns, &self.shard_channels].iter().zip(counts)
        {
            field.store(u32::try_from(count).unwrap_or(u32::MAX), Ordering::Relaxed);
        }
        self.update_totals();
    }

    /// Records the size of the transaction queue. `len` is `None` outside MULTI.
    pub(super) fn set_queue(&self, len: Option<usize>, bytes: usize) {
        let len = len.map_or(u32::MAX, |len| u32::try_from(len).unwrap_or(u32::MAX - 1));
        self.queued.store(len, Ordering::Relaxed);
        self.queued_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn maintenance(&self) -> u8 {
        self.maintenance.load(Ordering::Relaxed)
    }

    pub(super) fn set_maintenance(&self, mode: u8) {
        self.maintenance.store(mode, Ordering::Relaxed);
    }

    /// Returns the bits of `tracking::flag`.
    #[inline]
    pub fn tracking(&self) -> u32 {
        self.tracking.load(Ordering::Relaxed)
    }

    /// Returns the ID of the client that receives the invalidation messages instead, or 0.
    #[inline]
    pub fn redirect(&self) -> u64 {
        self.redirect.load(Ordering::Relaxed)
    }

    pub(super) fn set_tracking(&self, flags: u32, redirect: u64) {
        self.redirect.store(redirect, Ordering::Relaxed);
        self.tracking.store(flags, Ordering::Relaxed);
    }

    /// Sets a bit of `tracking::flag`.
    pub fn add_tracking(&self, flag: u32) {
        self.tracking.fetch_or(flag, Ordering::Relaxed);
    }

    /// Clears a bit of `tracking::flag`.
    #[inline]
    pub(crate) fn remove_tracking(&self, flag: u32) {
        self.tracking.fetch_and(!flag, Ordering::Relaxed);
    }

    /// Returns the table index of the last command, or `usize::MAX` before the first.
    #[inline]
    pub fn last_command(&self) -> usize {
        self.last_command.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn set_last_command(&self, index: usize) {
        self.last_command.store(index, Ordering::Relaxed);
    }

    /// Returns the number of commands executed.
    #[inline]
    pub fn commands(&self) -> u64 {
        self.commands.get()
    }

    #[inline]
    pub(crate) fn count_command(&self) {
        self.commands.add(1);
    }

    /// Returns the monotonic time from which the connection counts as idle.
    #[inline]
    pub fn last_interaction(&self) -> Millis {
        Millis(self.last_interaction.load(Ordering::Relaxed))
    }

    /// Restarts the idle time.
    #[inline]
    pub fn touch(&self, now: Millis) {
        self.last_interaction.store(now.0, Ordering::Relaxed);
    }

    /// Counts received bytes, and restarts the idle time.
    #[inline]
    pub fn record_received(&self, bytes: usize, now: Millis) {
        self.total_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.reads.add(1);
        self.touch(now);
        let period = activity_period(now);
        if self.input_period.load(Ordering::Relaxed) != period {
            self.input_period.store(period, Ordering::Relaxed);
            self.update_totals();
        }
    }

    /// Counts sent bytes.
    #[inline]
    pub fn record_sent(&self, bytes: u64) {
        self.total_out.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the bytes in the query buffer, as last reported.
    #[inline]
    pub fn query_buffer(&self) -> usize {
        self.query_buffer.load(Ordering::Relaxed)
    }

    /// Records the used and free bytes of the query buffer, and updates the peak of all connections.
    #[inline]
    pub fn report_input(&self, bytes: usize, free_bytes: usize) {
        self.query_buffer.store(bytes, Ordering::Relaxed);
        self.query_buffer_free.store(free_bytes, Ordering::Relaxed);
        self.totals.input_peak.record(bytes);
    }

    /// Records the size and capacity of the output buffer, and updates the peak of all connections.
    #[inline]
    pub fn report_output(&self, bytes: usize, capacity: usize) {
        self.output_bytes.store(bytes, Ordering::Relaxed);
        self.output_room.store(capacity, Ordering::Relaxed);
        self.totals.output_peak.record(bytes);
    }
}

/// The endpoints and transport of a new connection.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// `ip:port`, or the socket's path and `:0`.
    pub address: String,
    /// The local endpoint, in the same format.
    pub local_address: String,
    /// The file descriptor number.
    pub fd: i32,
    /// The event loop that owns the connection.
    pub loop_index: usize,
    /// The connection uses a Unix socket.
    pub unix_socket: bool,
    /// The connection uses TLS.
    pub is_encrypted: bool,
    /// The link to this node's primary.
    pub primary: bool,
    /// Added to the connection's ID.
    pub id_offset: u64,
}
