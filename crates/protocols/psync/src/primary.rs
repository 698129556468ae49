//! The state machine of a node that serves replicas.
//!
//! Each connection that has sent REPLCONF or PSYNC is a link in one of these states:
//!
//! ```text
//!                PSYNC: partial resync
//!   Handshake --------------------------------------------------------------> Online
//!       |     PSYNC: full resync    snapshot started     sent (length prefix)   ^
//!       +------------> WaitSnapshot ------------> Sending ----------------------+
//!                          ^                         |  sent (EOF marker)       | ACK
//!                          +---- start failed        +----> AwaitAck -----------+
//! ```
//!
//! With dual-channel replication, a replica receives the snapshot on a second connection and, at the same time, the
//! stream on the first (`channels.rs`).
//!
//! The replica's ACK of the snapshot offset may arrive before the driver reports that the snapshot was sent. In that
//! case, `AwaitAck` is skipped.
//!
//! A full sync starts at a *snapshot point*: the driver records the offset of the replication log and starts a snapshot
//! scan for all replicas that are waiting. For each replica it holds a log reader at that offset, and starts the reader
//! on [`Action::StartStream`].
//!
//! Invariants:
//! - A replica receives the stream from exactly one offset: the requested one, or that of its snapshot point.
//! - An acknowledged offset never exceeds the end of the local log and never decreases.
//! - At most [`PrimarySettings::scans_max`] scans run at a time, and each replica waits for at most one.
//! - A replica that is unresponsive for longer than the timeout is disconnected.

mod channels;
mod content;
mod full_sync;
mod option_error;
mod requests;
mod status;

pub use channels::{Channel, MAIN_WAIT_MAX};
pub use content::Content;
pub use option_error::OptionError;
pub use requests::{PsyncOutcome, ReplconfReply};
pub use status::{ReplicaRow, ReplicaState, SyncCounts};

use crate::identity::{Identity, PeerIdentity};
use crate::{History, Level, StreamChecksum};
use base::{Millis, Offset, RunId};
use std::collections::{BTreeMap, VecDeque};

/// The interval between keepalive newlines to replicas that wait for a snapshot.
pub const NEWLINE_PERIOD: Millis = Millis(1000);

/// The delay before a snapshot is retried after it could not start or failed.
pub const SNAPSHOT_RETRY_PERIOD: Millis = Millis(1000);

/// The maximum number of connections with replication state. Further clients receive an error from REPLCONF.
pub const LINKS_MAX: usize = 10_000;

/// The driver's ID of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

/// The ID of a snapshot scan for full syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotScanId(pub u64);

/// The RDB dialect that a replica reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The Redis format, used for all replicas except Valkey 9 and later.
    Redis,
    /// The format of Valkey 9 and later, which cannot read the Redis format where the two differ.
    Valkey,
}

/// The kind of snapshot that a replica needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotKind {
    /// The RDB dialect that the replica reads.
    pub dialect: Dialect,
    /// The part of the dataset that the replica requested.
    pub content: Content,
}

/// How the end of a snapshot is marked on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `$EOF:<mark>`: the snapshot is streamed while it is generated. All of its replicas must support this.
    Mark,
    /// `$<length>`: the snapshot is written completely, then sent.
    Length,
}

/// The replication settings of a node that serves replicas.
#[derive(Clone, Debug)]
pub struct PrimarySettings {
    /// `repl-timeout`.
    pub timeout: Millis,
    /// `repl-ping-replica-period`.
    pub ping_period: Millis,
    /// `repl-diskless-sync`.
    pub diskless: bool,
    /// `repl-diskless-sync-delay`.
    pub diskless_delay: Millis,
    /// `repl-diskless-sync-max-replicas`; 0 means no limit.
    pub diskless_max_replicas: usize,
    /// `repl-backlog-size`.
    pub backlog_bytes: u64,
    /// `repl-backlog-ttl`; 0 retains the backlog forever.
    pub backlog_ttl: Millis,
    /// The maximum number of concurrent snapshot scans.
    pub scans_max: usize,
    /// `dual-channel-replication-enabled`.
    pub dual_channel: bool,
    /// How long a replica may take to request the stream after its snapshot was sent.
    pub main_wait: Millis,
    /// The identity of this node, if it has one.
    pub identity: Option<Identity>,
}

impl Default for PrimarySettings {
    fn default() -> PrimarySettings {
        PrimarySettings {
            timeout: Millis(60_000),
            ping_period: Millis(10_000),
            diskless: true,
            diskless_delay: Millis(5_000),
            diskless_max_replicas: 0,
            backlog_bytes: 1 << 20,
            backlog_ttl: Millis(3_600_000),
            scans_max: 1,
            dual_channel: false,
            main_wait: MAIN_WAIT_MAX,
            identity: None,
        }
    }
}

/// An action that the driver must perform, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a line to the log.
    Log(Level, String),
    /// Send bytes to a replica.
    Send(ReplicaId, Vec<u8>),
    /// Send the stream to a replica, starting at `from`, after any pending output.
    StartStream {
        /// The replica.
        id: ReplicaId,
        /// The offset of the first byte that the replica needs.
        from: Offset,
    },
    /// Stop retaining the log for this connection, because the replica's other connection receives the stream.
    ForgetStream(ReplicaId),
    /// Set a snapshot point and start a scan, then call `handle_snapshot_started`. Force a SELECT in the log at that
    /// point.
    StartSnapshot {
        /// The ID of the snapshot scan.
        scan: SnapshotScanId,
        /// The replicas that receive the snapshot.
        replicas: Vec<ReplicaId>,
        /// For `Length`, write the complete snapshot first and call `handle_snapshot_length`.
        format: Format,
        /// The kind of snapshot that these replicas need.
        kind: SnapshotKind,
    },
    /// Send the snapshot to these replicas, followed by `mark` if it is set. Call `handle_progress` periodically, and
    /// `handle_snapshot_sent` for each replica.
    SendSnapshot {
        /// The ID of the snapshot scan.
        scan: SnapshotScanId,
        /// The replicas of this snapshot that are still connected.
        replicas: Vec<ReplicaId>,
        /// The EOF marker that follows the snapshot.
        mark: Option<RunId>,
    },
    /// Cancel this scan. All of its replicas have been served or have disconnected.
    CancelSnapshot(SnapshotScanId),
    /// Enable the backlog with this size, unless it is already enabled.
    RetainBacklog(u64),
    /// Free the log's backlog.
    ReleaseBacklog,
    /// Append a PING to the log.
    AppendPing,
    /// Append `REPLCONF GETACK *` to the log.
    AppendGetAck,
    /// Close a connection. If `flush` is set, send its pending output first.
    Disconnect {
        /// The connection.
        id: ReplicaId,
        /// Whether pending output should be sent before closing.
        flush: bool,
        /// The reason, for the driver's log.
        reason: String,
    },
}

/// The address, options and capabilities that a connection has reported.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
struct ReplicaInfo {
    ip: String,
    announced_ip: Option<String>,
    port: u16,
    eof: bool,
    rdb_only: bool,
    /// The last report of the replica, if it could take over.
    disk: Option<crate::disk::DiskReport>,
    content: Content,
    psync2: bool,
    /// The replica supports dual-channel replication.
    dual_channel: bool,
    /// This connection is the snapshot channel of a dual-channel sync.
    is_for_snapshot: bool,
    /// The snapshot channel that belongs to this main channel.
    snapshot: Option<ReplicaId>,
    /// The checksums of the replica's copy of the stream.
    checksums: Vec<StreamChecksum>,
    /// One of the checksums does not match the local log.
    has_diverged: bool,
    /// The driver has the stream from the requested position, outside the backlog.
    is_retained: bool,
    /// The major version of the replica, if it reported one.
    version: Option<u64>,
    /// The replica requested a snapshot that Redis can load, regardless of its own version.
    needs_redis_rdb: bool,
    /// The replica is a standby primary in another region.
    is_standby: bool,
    peer: PeerIdentity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Handshake,
    WaitSnapshot {
        since: Millis,
        next_newline: Millis,
    },
    /// The snapshot has been requested, or its file is being written.
    StartingSnapshot {
        scan: SnapshotScanId,
        next_newline: Millis,
    },
    Sending {
        scan: SnapshotScanId,
        offset: Offset,
        progress: Millis,
        /// The replica has acknowledged the snapshot offset, so the driver is about to report that the transfer is
        /// complete.
        has_acked: bool,
    },
    AwaitAck {
        offset: Offset,
        since: Millis,
    },
    /// The snapshot was sent, and this connection receives nothing more. The replica may still have to request the
    /// stream on its main channel.
    AwaitMain {
        offset: Offset,
        since: Millis,
    },
    /// The replica receives the stream and buffers it until it has loaded the snapshot from its other connection.
    Buffering,
    Online {
        acked: Offset,
        acked_at: Millis,
    },
}

#[derive(Debug)]
struct Link {
    info: ReplicaInfo,
    state: State,
    /// The replica sent SYNC instead of PSYNC, so it does not track offsets or send ACKs.
    legacy: bool,
    /// For a snapshot channel, the replica's main channel, once that has requested the stream.
    main: Option<ReplicaId>,
    /// The offset up to which the replica's append-only file is durable, if it reported one.
    durable: Option<Offset>,
}

#[derive(Clone, Copy, Debug)]
struct SnapshotScan {
    format: Format,
    /// The offset of the snapshot point, once it is set.
    offset: Option<Offset>,
}

/// A node's links to its replicas.
#[derive(Debug)]
pub struct Primary {
    settings: PrimarySettings,
    history: History,
    /// This node is itself a replica. It forwards the PINGs of its primary and appends nothing to the log.
    chained: bool,
    /// Whether the link to this node's primary is up. A chained node serves syncs only while it is.
    linked: bool,
    links: BTreeMap<ReplicaId, Link>,
    scans: BTreeMap<SnapshotScanId, SnapshotScan>,
    next_scan: u64,
    scan_not_before: Millis,
    next_ping: Option<Millis>,
    ack_requested: bool,
    /// The time at which the last replica disconnected, while a backlog is retained.
    no_replicas_since: Option<Millis>,
    counts: SyncCounts,
    actions: VecDeque<Action>,
}

impl Primary {
    /// Creates a state machine without replicas.
    pub fn new(settings: PrimarySettings, history: History) -> Primary {
        Primary {
            settings,
            history,
            chained: false,
            linked: true,
            links: BTreeMap::new(),
            scans: BTreeMap::new(),
            next_scan: 0,
            scan_not_before: Millis(0),
            next_ping: None,
            ack_requested: false,
            no_replicas_since: None,
            counts: SyncCounts::default(),
            actions: VecDeque::new(),
        }
    }

    /// Updates the settings. A new PING period is measured from the last PING.
    pub fn set_settings(&mut self, settings: PrimarySettings) {
        let before = self.settings.ping_period;
        let period = settings.ping_period;
        self.next_ping = self.next_ping.map(|at| (at + period).since(before));
        self.settings = settings;
    }

    /// Returns the history that this node serves.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Replaces the served history. If replicas must learn the new ID, the caller must also disconnect them.
    pub fn set_history(&mut self, history: History) {
        self.history = history;
    }

    /// Sets whether this node is itself a replica and, if so, whether its link is up.
    pub fn set_chained(&mut self, now: Millis, chained: bool, linked: bool) {
        if self.chained && !chained {
            // A replica's backlog does not expire, so the TTL starts at the promotion.
            self.no_replicas_since = self.no_replicas_since.map(|_| now);
        }
        self.chained = chained;
        self.linked = linked;
    }

    /// Disconnects all replicas after the history has changed.
    pub fn disconnect_all(&mut self, now: Millis, reason: &str) {
        for id in self.replica_ids() {
            self.drop_link(now, id, reason);
        }
    }

    /// Handles a closed connection, either of a replica or of a client that only sent REPLCONF.
    pub fn handle_closed(&mut self, now: Millis, id: ReplicaId) {
        let Some(link) = self.links.remove(&id) else { return };
        if link.state == State::Handshake {
            return;
        }
        let text = format!("Connection with replica {} lost.", link.name());
        self.actions.push_back(Action::Log(Level::Warning, text));
        // The replica cannot use its snapshot without the stream of the main channel, so the transfer stops too.
        if link.state == State::Buffering
            && let Some(snapshot) = link.info.snapshot
        {
            self.drop_link(now, snapshot, "the main channel of the dual-channel sync was closed");
        }
        if let Some(scan) = link.state.scan() {
            self.note_loss(scan);
        }
        self.cancel_scans_without_replicas();
        if self.replica_ids().is_empty() {
            self.no_replicas_since = Some(now);
            self.next_ping = None;
        }
    }

    /// Runs the timers that are due at `now`.
    pub fn handle_timeout(&mut self, now: Millis) {
        self.drop_unresponsive(now);
        self.send_newlines(now);
        self.start_due_scans(now);
        if self.next_ping.is_some_and(|at| at <= now) {
            self.next_ping = Some(now + self.settings.ping_period);
            if !self.chained {
                self.actions.push_back(Action::AppendPing);
            }
        }
        if self.backlog_expires().is_some_and(|at| at <= now) {
            self.no_replicas_since = None;
            let seconds = self.settings.backlog_ttl.0 / 1000;
            self.notice(format!(
                "Released the replication backlog: no replica has been connected for {seconds} s \
                 (repl-backlog-ttl)"
            ));
            self.actions.push_back(Action::ReleaseBacklog);
        }
    }

    /// Returns the next deadline for [`Primary::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Millis> {
        let links = self.links.values().filter_map(|link| self.link_timeout(link));
        let due = [self.next_ping, self.backlog_expires(), self.next_scan_at()];
        links.chain(due.into_iter().flatten()).min()
    }

    /// Returns the next action to perform.
    pub fn poll_action(&mut self) -> Option<Action> {
        let action = self.actions.pop_front();
        if action == Some(Action::AppendGetAck) {
            self.ack_requested = false;
        }
        action
    }

    /// Requests an acknowledgement from the replicas (WAIT). Requests made before the driver polls are coalesced.
    pub fn request_acks(&mut self) {
        // A chained node must not append to its primary's stream, because its offsets would no longer match.
        if !self.ack_requested && !self.chained && !self.replica_ids().is_empty() {
            self.ack_requested = true;
            self.actions.push_back(Action::AppendGetAck);
        }
    }

    fn replica_ids(&self) -> Vec<ReplicaId> {
        let replicas = self.links.iter().filter(|(_, link)| link.state != State::Handshake);
        replicas.map(|(&id, _)| id).collect()
    }

    fn backlog_expires(&self) -> Option<Millis> {
        let ttl = self.settings.backlog_ttl;
        let since = self.no_replicas_since.filter(|_| !self.chained && ttl > Millis(0))?;
        Some(since + ttl)
    }

    fn link_timeout(&self, link: &Link) -> Option<Millis> {
        let deadline = self.deadline_of(link);
        let newline = link.state.next_newline();
        deadline.into_iter().chain(newline).min()
    }

    /// Returns the time at which the link times out if there is no activity.
    fn deadline_of(&self, link: &Link) -> Option<Millis> {
        let last = match link.state {
            // Replicas that share a snapshot wait for each other, so drop a stalled one before the others time out.
            State::Sending { scan, progress, .. } if self.is_shared(scan) => {
                return Some(progress + Millis(self.settings.timeout.0 / 2) + Millis(1));
            }
            State::Sending { progress, .. } => progress,
            State::AwaitAck { since, .. } => since,
            State::AwaitMain { since, .. } => return Some(since + self.settings.main_wait),
            // A replica that used SYNC sends no ACKs, so it never times out once it is online.
            State::Online { acked_at, .. } if !link.legacy => acked_at,
            _ => return None,
        };
        // Redis disconnects only when the timeout is exceeded, not when it is reached.
        Some(last + self.settings.timeout + Millis(1))
    }

    fn is_shared(&self, scan: SnapshotScanId) -> bool {
        self.links.values().filter(|link| link.state.scan() == Some(scan)).count() > 1
    }

    fn drop_unresponsive(&mut self, now: Millis) {
        let dead: Vec<_> = self
            .links
            .iter()
            .filter(|(_, link)| self.deadline_of(link).is_some_and(|at| at <= now))
            .map(|(&id, link)| (id, link.timed_out(self.settings.main_wait)))
            .collect();
        for (id, text) in dead {
            self.actions.push_back(Action::Log(Level::Warning, text.clone()));
            self.drop_link(now, id, &text);
        }
    }

    fn send_newlines(&mut self, now: Millis) {
        for (&id, link) in &mut self.links {
            let (State::WaitSnapshot { next_newline, .. }
            | State::StartingSnapshot { next_newline, .. }) = &mut link.state
            else {
                continue;
            };
            if *next_newline <= now {
                *next_newline = now + NEWLINE_PERIOD;
                self.actions.push_back(Action::Send(id, b"\n".to_vec()));
            }
        }
    }

    fn drop_link(&mut self, now: Millis, id: ReplicaId, reason: &str) {
        if !self.links.contains_key(&id) {
            return;
        }
        let reason = reason.to_owned();
        self.actions.push_back(Action::Disconnect { id, flush: false, reason });
        self.handle_closed(now, id);
    }

    /// Records that a replica has connected, which enables the backlog and periodic PINGs.
    fn gain_replica(&mut self, now: Millis) {
        self.no_replicas_since = None;
        self.next_ping = self.next_ping.or(Some(now + self.settings.ping_period));
        self.actions.push_back(Action::RetainBacklog(self.settings.backlog_bytes));
    }

    fn notice(&mut self, text: String) {
        self.actions.push_back(Action::Log(Level::Notice, text));
    }
}

impl State {
    fn next_newline(self) -> Option<Millis> {
        match self {
            State::WaitSnapshot { next_newline, .. }
            | State::StartingSnapshot { next_newline, .. } => Some(next_newline),
            _ => None,
        }
    }

    /// Returns the offset that the replica has acknowledged, or that its first ACK implies.
    fn confirmed_offset(self) -> Option<Offset> {
        match self {
            State::Online { acked: offset, .. } | State::AwaitAck { offset, .. } => Some(offset),
            _ => None,
        }
    }

    fn scan(self) -> Option<SnapshotScanId> {
        match self {
            State::StartingSnapshot { scan, .. } | State::Sending { scan, .. } => Some(scan),
            _ => None,
        }
    }
}

impl Link {
    /// Returns the name of the replica for log lines.
    fn name(&self) -> String {
        let ip = self.info.announced_ip.as_ref().unwrap_or(&self.info.ip);
        match self.info.port {
            0 => format!("{ip}:<unknown-replica-port>"),
            port => format!("{ip}:{port}"),
        }
    }

    fn timed_out(&self, main_wait: Millis) -> String {
        let what = match self.state {
            State::AwaitMain { .. } => {
                return format!(
                    "Dual-channel sync failed: no PSYNC on the main channel within {} s from \
                     replica {}",
                    main_wait.0 / 1000,
                    self.name()
                );
            }
            State::Online { .. } => "streaming sync",
            _ => "full sync",
        };
        format!("Disconnecting timedout replica ({what}): {}", self.name())
    }
}

#[cfg(test)]
mod tests;
