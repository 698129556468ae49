//! The state machine of a node that replicates from a primary.
//!
//! ```text
//!            follow                 connected            all replies
//!    Idle ----------> Connecting ------------> Handshake ------------+-- +CONTINUE --> Online
//!     ^ unfollow          ^   ^                    | fault           |                  ^  |
//!     |                   |   +--- Waiting <-------+                 +-- +FULLRESYNC    |  | lost
//!  (any state)            |       (1 s)            ^                     v              |  |
//!                         |                        +------ fault ---- Transfer          |  |
//!                         |                        +------ fault ---- Loading ----------+  |
//!                         +----------------------------------------------------------------+
//! ```
//!
//! With dual-channel replication, the primary sends the snapshot on a second connection (`channels.rs`).
//!
//! Invariants:
//! - The live dataset is replaced only after a snapshot is complete and loaded. The driver loads it into a staging
//!   dataset and swaps that in when it calls [`Replica::handle_loaded`]. An interrupted transfer leaves the old data
//!   *and* the old history, so the next attempt can still request a partial resync.
//! - `applied <= received`, and an ACK never reports more than `applied`.
//! - Bytes that were received but not applied when a link is lost are requested again: the next PSYNC requests
//!   `applied + 1`. The driver discards them on [`Action::Disconnect`].
//! - A failed full sync (the snapshot cannot be loaded, the following stream cannot be applied, or the primary
//!   disconnects) is retried with exponential backoff, up to [`RETRY_PERIOD_MAX`]. A link that stays up for that long
//!   resets the backoff, and so does a full sync of another history than that of the last working link.
//! - A primary of the same group with an older epoch is not allowed to replace the local data.
//!
//! The driver performs actions in order. After `Disconnect`, it reports no further events of the old connection.

mod action;
mod channels;
mod fault;
mod handshake;
mod invariants;
mod pending_stream;
mod retry;
mod status;
mod stream;
mod transfer;

pub use action::Action;
pub use retry::{RETRY_PERIOD, RETRY_PERIOD_MAX};
pub use status::{LinkState, LinkStatus};

use crate::Level;
use crate::compression::{Compression, StreamDecoder};
use crate::encode::command;
use crate::failover::ABSENCE_MAX;
use crate::frames::FrameDecoder;
use crate::identity::{Identity, PeerIdentity};
use crate::line::LineBuffer;
use crate::snapshot::Decoder;
use crate::stream_checksum::{CHECKSUMS_MAX, StreamChecksum};
use base::{HostPort, Millis, Offset, RunId};
use channels::{MainChannel, SnapshotHandshake};
use fault::{Fault, refused_transfer};
use handshake::Handshake;
pub(crate) use handshake::printable;
use pending_stream::PendingStream;
use std::collections::VecDeque;
use std::error::Error;

/// The interval between ACKs, and between keepalive newlines while a snapshot is being loaded.
pub const ACK_PERIOD: Millis = Millis(1000);

/// The interval between ACKs while the applied offset advances. During a switchover, the primary pauses writes until a
/// replica acknowledges all of them.
///
/// This interval also applies to the first ACKs after a full sync. Redis starts the stream at the first ACK that it
/// receives after it has reaped its child process, and ignores earlier ones. With Redis 7.0.15, one ACK per second
/// delayed the stream by 1 s.
pub const EAGER_ACK_PERIOD: Millis = Millis(100);

/// The maximum number of ACKs sent at the short interval after a full sync.
pub const EAGER_ACKS: u8 = 10;

/// The maximum number of stream bytes that may arrive while the preceding snapshot is being loaded. A driver that
/// respects [`Replica::wants_bytes`] stays far below this limit.
pub const PENDING_BYTES_MAX: usize = 16 << 20;

/// The default of [`ReplicaSettings::buffer_bytes_max`], equal to the Redis limit on a replica's output buffer.
const BUFFER_BYTES_MAX: usize = 256 << 20;

/// The position of a replica in active-passive replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActivePassiveRole {
    /// The replica belongs to a region that accepts writes.
    Active,
    /// The replica belongs to a passive region, in which a promotion starts no epoch.
    Passive,
    /// The replica is a standby primary: its primary is in another region.
    Standby,
}

/// The origin of the request to replicate from a primary, which decides the full syncs that a replica refuses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Requester {
    /// A sentinel or the cluster, which may have missed a failover.
    #[default]
    Failover,
    /// The configuration at startup, which usually names the primary from before the restart.
    Startup,
    /// A user, who has chosen the primary deliberately. Data of an older epoch may then replace the local data.
    User,
}

/// The replication settings of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// The port announced to the primary: `replica-announce-port`, or else the listening port.
    pub listening_port: u16,
    /// Requests a snapshot that Redis can load from a Redoubt primary. A replica with an `identity` gets one anyway.
    pub needs_redis_rdb: bool,
    /// The position of the node among regions.
    pub region: ActivePassiveRole,
    /// `replica-announce-ip`.
    pub announce_ip: Option<String>,
    /// `masteruser`.
    pub user: Option<Vec<u8>>,
    /// `masterauth`.
    pub password: Option<Vec<u8>>,
    /// `repl-timeout`.
    pub timeout: Millis,
    /// `dual-channel-replication-enabled`.
    pub dual_channel: bool,
    /// `repl-compression`.
    pub compression: Option<Compression>,
    /// The maximum number of stream bytes buffered during a dual-channel sync. Further bytes are left in the socket.
    pub buffer_bytes_max: usize,
    /// The identity of this node, if it has one.
    pub identity: Option<Identity>,
    /// The ID of this node in its lossless group. A member reports every durable offset immediately.
    pub voter: Option<RunId>,
}

impl Default for ReplicaSettings {
    fn default() -> ReplicaSettings {
        ReplicaSettings {
            listening_port: 6379,
            needs_redis_rdb: false,
            region: ActivePassiveRole::Active,
            announce_ip: None,
            user: None,
            password: None,
            timeout: Millis(60_000),
            dual_channel: false,
            compression: None,
            buffer_bytes_max: BUFFER_BYTES_MAX,
            identity: None,
            voter: None,
        }
    }
}

/// The position from which the node can request a partial resync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    /// The replication ID.
    pub replid: RunId,
    /// The applied offset in that history.
    pub applied: Offset,
}

/// A full sync that the primary has announced.
#[derive(Clone, Copy, Debug)]
struct FullSync {
    replid: RunId,
    offset: Offset,
    peer: Option<PeerIdentity>,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for the header line of the payload.
    Header(LineBuffer),
    Payload {
        decoder: Decoder,
        total: Option<u64>,
        read: u64,
    },
}

#[derive(Debug)]
enum State {
    Idle,
    Waiting {
        until: Millis,
    },
    Connecting,
    Handshake(Handshake),
    /// The snapshot channel is being set up.
    SnapshotHandshake(SnapshotHandshake),
    Transfer {
        sync: FullSync,
        phase: Phase,
    },
    Loading {
        sync: FullSync,
        total: u64,
        next_newline: Millis,
    },
    /// The snapshot is live, but the primary has not yet accepted PSYNC on the main channel.
    Joining {
        peer: Option<PeerIdentity>,
    },
    Online {
        next_ack: Millis,
        eager_acks: u8,
        last_ack: LastAck,
    },
}

/// The last ACK.
#[derive(Clone, Copy, Debug)]
struct LastAck {
    offset: Offset,
    at: Millis,
}

/// A node's link to its primary.
#[derive(Debug)]
pub struct Replica {
    settings: ReplicaSettings,
    target: Option<HostPort>,
    state: State,
    /// The position of the local data, if it has a replication ID that a primary may recognize.
    resume: Option<Resume>,
    received: Offset,
    /// The checksums of the local copy of the stream.
    checksums: Vec<StreamChecksum>,
    /// The state of the main channel during a dual-channel sync.
    main_channel: Option<MainChannel>,
    /// Buffered stream bytes that are not yet counted in `received`.
    pending: PendingStream,
    /// Present if the stream of the current connection comes from another region.
    frames: Option<FrameDecoder>,
    /// Present if compression was requested on the current connection.
    decoder: Option<StreamDecoder>,
    /// The offset up to which the local append-only file is durable, if there is one.
    durable: Option<Offset>,
    /// The offset that must be reported as soon as it is durable: that of the primary's last GETACK, or for a member of a
    /// lossless group the next one.
    pending_fack: Option<Offset>,
    /// The highest offset that an ACK may report, if there is a limit.
    ack_limit: Option<Offset>,
    holds_data: bool,
    /// The identity of the primary that this node last replicated from at the target address, if it reported one.
    followed: Option<PeerIdentity>,
    requester: Requester,
    /// The time since which full syncs from this primary have been refused because of the state that it reports.
    refused_since: Option<Millis>,
    /// The number of full syncs started since the link was last stable.
    syncs: u32,
    /// The replication ID of the last link that came up, unless a full sync has started since.
    online_replid: Option<RunId>,
    online_since: Millis,
    /// During a switchover, the number of promotion requests sent to the failover target so far.
    promotion_requests: Option<u32>,
    /// The error of the last attempt, or `None` while the link is up.
    last_fault: Option<Fault>,
    last_io: Millis,
    down_since: Option<Millis>,
    actions: VecDeque<Action>,
}

impl Replica {
    /// Creates a state machine without a primary.
    pub fn new(settings: ReplicaSettings) -> Replica {
        Replica {
            settings,
            target: None,
            state: State::Idle,
            resume: None,
            received: Offset(0),
            checksums: Vec::new(),
            main_channel: None,
            pending: PendingStream::default(),
            frames: None,
            decoder: None,
            durable: None,
            pending_fack: None,
            ack_limit: None,
            holds_data: false,
            followed: None,
            requester: Requester::default(),
            refused_since: None,
            syncs: 0,
            online_since: Millis(0),
            online_replid: None,
            promotion_requests: None,
            last_fault: None,
            last_io: Millis(0),
            down_since: None,
            actions: VecDeque::new(),
        }
    }

    /// Updates the settings. Requests that a running handshake has already sent are not affected.
    pub fn set_settings(&mut self, settings: ReplicaSettings) {
        if self.settings.voter.is_some() && settings.voter.is_none() {
            // A voter always awaits its next fsync, even of bytes that have not arrived.
            self.pending_fack = self.pending_fack.min(self.resume.map(|resume| resume.applied));
        }
        self.settings = settings;
    }

    /// Sets whether the node has keys. If it does, or syncs later, full syncs from a suspect primary are refused.
    pub fn set_holds_data(&mut self, holds_data: bool) {
        self.holds_data = holds_data;
    }

    /// Restarts the period in which full syncs from a suspect primary are refused, if it has begun. The period gives a
    /// failover time to happen, so the driver calls this while one is outstanding.
    pub fn prolong_refusal(&mut self, now: Millis) {
        self.refused_since = self.refused_since.map(|_| now);
    }

    /// Sets the checksums of the local stream, in response to [`Action::Connect`]. Each covers a range that ends at the
    /// offset from which the next PSYNC resumes. At most 4 are used.
    pub fn set_checksums(&mut self, mut checksums: Vec<StreamChecksum>) {
        checksums.truncate(CHECKSUMS_MAX);
        self.checksums = checksums;
    }

    /// Starts replicating from `primary` (REPLICAOF). `resume` is the node's position under its own replication ID or
    /// that of its previous primary.
    pub fn follow(&mut self, now: Millis, primary: HostPort, resume: Option<Resume>) {
        if matches!(self.state, State::Online { .. }) {
            // As in Redis, the downtime of a link that was up starts at the redirection.
            self.down_since = Some(now);
        }
        self.close("switching to another primary");
        self.reset_failures();
        self.resume = resume;
        self.received = resume.map_or(Offset(0), |resume| resume.applied);
        self.notice(format!("Connecting to MASTER {}:{}", primary.host, primary.port));
        self.target = Some(primary);
        self.connect(now);
    }

    /// Records who has requested the primary of the last [`Replica::follow`].
    pub fn set_requester(&mut self, requester: Requester) {
        self.requester = requester;
    }

    /// Starts replicating from `successor` and requests its promotion (FAILOVER). `resume` is this node's position
    /// under its own replication ID.
    pub fn start_switchover(&mut self, now: Millis, successor: HostPort, resume: Resume) {
        self.follow(now, successor, Some(resume));
        self.promotion_requests = Some(0);
    }

    /// Stops replicating (REPLICAOF NO ONE). The driver shifts the node's history.
    pub fn unfollow(&mut self) {
        self.close("replication stopped");
        self.reset_failures();
        self.target = None;
        self.resume = None;
        self.down_since = None;
    }

    /// Handles an established connection.
    pub fn handle_connected(&mut self, now: Millis) {
        if matches!(self.state, State::Connecting) {
            self.notice("Connected to the primary; starting the handshake".to_owned());
            self.last_io = now;
            let (handshake, hello) = Handshake::start();
            self.state = State::Handshake(handshake);
            self.actions.push_back(Action::Send(hello));
        }
    }

    /// Handles a connection that could not be opened, or was closed by the peer or after an error.
    pub fn handle_closed(&mut self, now: Millis, reason: &str) {
        let fault = match self.state {
            State::Idle | State::Waiting { .. } => return,
            // A TLS handshake fails in this phase, and its cause must reach the log and INFO.
            State::Connecting | State::Handshake(_) => Fault::ConnectFailed(reason.to_owned()),
            _ => Fault::Lost,
        };
        self.fail(now, &fault);
    }

    /// Handles bytes from the primary.
    pub fn handle_bytes(&mut self, now: Millis, bytes: &[u8]) {
        let mut input = bytes;
        if self.main_channel.is_none() {
            // During a dual-channel sync, only the snapshot channel resets the timeout.
            self.last_io = now;
        }
        while !input.is_empty() {
            if let Err(fault) = self.step(now, &mut input) {
                self.fail(now, &fault);
                return;
            }
        }
    }

    /// Returns false while the driver should not read from the socket.
    pub fn wants_bytes(&self) -> bool {
        match self.state {
            State::Idle | State::Waiting { .. } => false,
            // With a single connection, the stream waits in the socket during the load. In a dual-channel sync, the
            // replica buffers it.
            State::Loading { .. } if self.main_channel.is_none() => false,
            // The decoder still has input, and its buffer does not count toward `buffer_bytes_max`.
            _ if self.pending.is_empty() && self.has_compressed_backlog() => false,
            _ => self.pending.bytes() < self.settings.buffer_bytes_max,
        }
    }

    /// Handles the result of loading the snapshot. On success, the new dataset is live.
    pub fn handle_loaded(&mut self, now: Millis, loaded: Result<(), Box<dyn Error>>) {
        if let Err(error) = loaded {
            if matches!(self.state, State::Transfer { .. } | State::Loading { .. }) {
                self.fail(now, &Fault::Load(error.to_string()));
            }
            return;
        }
        let State::Loading { sync, .. } = &self.state else { return };
        let sync = *sync;
        self.notice("MASTER <-> REPLICA sync: Finished with success".to_owned());
        self.resume = Some(Resume { replid: sync.replid, applied: sync.offset });
        self.received = sync.offset;
        // The append-only file contains another history until the driver reports a new durable offset.
        self.durable = None;
        self.protect_synced_data();
        if self.has_stream() {
            self.join(now, sync.peer);
        } else {
            self.state = State::Joining { peer: sync.peer };
        }
    }

    /// Records that the stream is applied up to `offset`, which must be at a command boundary outside of MULTI.
    pub fn applied(&mut self, offset: Offset) {
        let Some(resume) = &mut self.resume else { return };
        resume.applied = offset.min(self.received).max(resume.applied);
        if let State::Online { next_ack, last_ack, .. } = &mut self.state
            && last_ack.offset < resume.applied
        {
            *next_ack = (*next_ack).min(last_ack.at + EAGER_ACK_PERIOD);
        }
    }

    /// Handles a replicated command that could not be applied. The data no longer matches the primary's, so the next
    /// attempt requests a full sync.
    pub fn handle_apply_failed(&mut self, now: Millis, error: &str) {
        if matches!(self.state, State::Online { .. }) {
            self.resume = None;
            self.fail(now, &Fault::Apply(error.to_owned()));
        }
    }

    /// Handles `REPLCONF GETACK *` in the stream. Call this before reporting the bytes of that command as applied,
    /// because Redis does not count them.
    pub fn handle_getack(&mut self, now: Millis) {
        if matches!(self.state, State::Online { .. }) {
            let applied = self.resume.map(|resume| resume.applied);
            self.pending_fack =
                self.pending_fack.filter(|_| self.settings.voter.is_some()).or(applied);
            self.send_ack(now);
        }
    }

    /// Limits the offset that later ACKs report, for a replication client that must not complete a WAIT by itself.
    pub fn limit_acks(&mut self, limit: Option<Offset>) {
        self.ack_limit = limit;
    }

    /// Records the offset up to which the append-only file is durable, or `None` if there is no file. The offset is
    /// reported with the next ACK, or immediately if the primary is waiting for it.
    pub fn handle_durable(&mut self, now: Millis, durable: Option<Offset>) {
        self.durable = durable;
        let applied = self.resume.map(|resume| resume.applied);
        let comes = self
            .pending_fack
            .zip(durable.min(applied))
            .is_some_and(|(pending_fack, durable)| pending_fack <= durable);
        if comes && matches!(self.state, State::Online { .. }) {
            self.send_ack(now);
        }
    }

    /// Returns the offset that must be reported to the primary as soon as it is durable.
    pub fn pending_durable_ack(&self) -> Option<Offset> {
        self.pending_fack.filter(|_| matches!(self.state, State::Online { .. }))
    }

    /// Runs the timers that are due at `now`.
    pub fn handle_timeout(&mut self, now: Millis) {
        // While buffered bytes are being applied, the driver may not read the socket, so the idle time is no evidence
        // about the primary.
        let idle = !self.has_pending() && now.since(self.last_io) >= self.idle_timeout();
        match &mut self.state {
            State::Waiting { until } if *until > now => {}
            State::Waiting { .. } => self.connect(now),
            State::Connecting
            | State::Handshake(_)
            | State::SnapshotHandshake(_)
            | State::Joining { .. }
                if idle =>
            {
                self.fail(now, &Fault::ConnectTimeout);
            }
            State::Transfer { .. } if idle => self.fail(now, &Fault::TransferTimeout),
            State::Online { .. } if idle => self.fail(now, &Fault::OnlineTimeout),
            State::Loading { next_newline, .. } if *next_newline <= now => {
                *next_newline = now + ACK_PERIOD;
                self.actions.push_back(Action::Send(b"\n".to_vec()));
            }
            State::Online { next_ack, .. } if *next_ack <= now => self.send_ack(now),
            _ => {}
        }
    }

    /// Returns the next deadline for [`Replica::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Millis> {
        let idle = self.last_io + self.idle_timeout();
        match &self.state {
            State::Idle => None,
            State::Waiting { until } => Some(*until),
            State::Connecting
            | State::Handshake(_)
            | State::SnapshotHandshake(_)
            | State::Transfer { .. }
            | State::Joining { .. } => Some(idle),
            State::Loading { next_newline, .. } => Some(*next_newline),
            State::Online { next_ack, .. } => Some(idle.min(*next_ack)),
        }
    }

    /// Returns the next action to perform.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.assert_invariants();
        self.actions.pop_front()
    }

    /// Returns the idle timeout. It is capped until the promotion request of a switchover is sent, because writes are
    /// paused.
    fn idle_timeout(&self) -> Millis {
        let timeout = self.settings.timeout;
        if self.promotion_requests == Some(0) { timeout.min(ABSENCE_MAX) } else { timeout }
    }

    fn step(&mut self, now: Millis, input: &mut &[u8]) -> Result<(), Fault> {
        if self.main_channel.is_some() {
            return self.step_main(now, input);
        }
        match &self.state {
            State::Handshake(_) => self.step_handshake(now, input),
            State::Transfer { .. } => self.step_transfer(now, input),
            State::Loading { .. } if self.pending.bytes() + input.len() > PENDING_BYTES_MAX => {
                Err(Fault::PendingOverflow)
            }
            State::Loading { .. } | State::Online { .. } => {
                let input = std::mem::take(input);
                let bytes = match &mut self.frames {
                    Some(frames) => frames.decode(input),
                    None => Some(input.to_vec()),
                };
                let bytes = bytes.ok_or_else(|| Fault::Protocol("an invalid frame".to_owned()))?;
                // New bytes must not overtake those that were buffered during the load.
                if self.is_link_up() && self.pending.is_empty() {
                    return self.take_stream(bytes);
                }
                self.pending.push(&bytes);
                Ok(())
            }
            _ => {
                *input = &[];
                Ok(())
            }
        }
    }

    fn enter_online(&mut self, now: Millis, peer: Option<PeerIdentity>) {
        // Epochs are comparable only within one group. `Persist` precedes the stream, so that a node that restarts
        // after applying it still refuses the primary of an older epoch.
        if let (Some(local), Some(peer)) = (&mut self.settings.identity, peer)
            && peer.group == Some(local.group)
            && let Some(epoch) = peer.epoch
            && epoch > local.epoch
        {
            local.epoch = epoch;
            self.actions.push_back(Action::Persist { epoch });
        }
        self.followed = peer;
        self.protect_synced_data();
        self.down_since = None;
        self.last_fault = None;
        self.online_since = now;
        self.online_replid = self.resume.map(|resume| resume.replid);
        // The primary has no durable offset for a new link, so a voter reports the first one without waiting for
        // GETACK.
        self.pending_fack = self.settings.voter.map(|_| Offset(0));
        self.last_io = now;
        let last_ack = LastAck { offset: self.received, at: now };
        self.state = State::Online { next_ack: now + ACK_PERIOD, eager_acks: 0, last_ack };
    }

    /// Grants the data a whole period of refusals after a full sync or a partial resync. Even if the node has no keys
    /// now, the stream can add some at any time.
    fn protect_synced_data(&mut self) {
        self.holds_data = true;
        self.refused_since = None;
    }

    fn connect(&mut self, now: Millis) {
        let Some(target) = self.target.clone() else { return };
        self.last_io = now;
        self.state = State::Connecting;
        self.notice("MASTER <-> REPLICA sync started".to_owned());
        self.actions.push_back(Action::Connect(target));
    }

    fn close(&mut self, reason: &str) {
        if self.main_channel.take().is_some() {
            self.actions.push_back(Action::DisconnectForSnapshot);
        }
        self.pending.clear();
        self.decoder = None;
        if let State::Transfer { phase: Phase::Payload { read, .. }, .. } = self.state {
            let text = format!(
                "Internal error in RDB reading offset {read}: the transfer was interrupted"
            );
            self.actions.push_back(Action::Log(Level::Warning, text));
        }
        match self.state {
            State::Idle | State::Waiting { .. } => {}
            // The driver has a staging dataset only after the header of the payload has led to `StartSnapshot`.
            State::Transfer { phase: Phase::Payload { .. }, .. } | State::Loading { .. } => {
                self.actions.push_back(Action::AbortSnapshot);
                self.actions.push_back(Action::Disconnect { reason: reason.to_owned() });
            }
            _ => self.actions.push_back(Action::Disconnect { reason: reason.to_owned() }),
        }
        self.state = State::Idle;
    }

    fn send_ack(&mut self, now: Millis) {
        let applied = self.resume.map_or(Offset(0), |resume| resume.applied);
        let mut ack = Vec::new();
        let offset = self.ack_limit.map_or(applied, |limit| limit.min(applied)).to_string();
        if let Some(durable) = self.durable {
            // FACK, as in Redis 7.2. Older versions ignore everything after the first offset.
            let durable = durable.min(applied);
            // Commits wait for a voter, so it reports any further durable byte. Another replica owes a FACK only until
            // it has covered the last GETACK.
            self.pending_fack = match self.settings.voter {
                Some(_) => Some(durable + 1),
                None => self.pending_fack.filter(|&pending_fack| pending_fack > durable),
            };
            let durable = durable.to_string();
            let args: [&[u8]; 5] =
                [b"REPLCONF", b"ACK", offset.as_bytes(), b"FACK", durable.as_bytes()];
            command(&args, &mut ack);
        } else {
            command(&[b"REPLCONF", b"ACK", offset.as_bytes()], &mut ack);
        }
        self.actions.push_back(Action::Send(ack));
        if let State::Online { next_ack, eager_acks, last_ack } = &mut self.state {
            base::invariant!(last_ack.offset <= applied, "the acknowledged offset decreased");
            *last_ack = LastAck { offset: applied, at: now };
            *next_ack = now + if *eager_acks > 0 { EAGER_ACK_PERIOD } else { ACK_PERIOD };
            *eager_acks = eager_acks.saturating_sub(1);
        }
    }

    fn notice(&mut self, text: String) {
        self.actions.push_back(Action::Log(Level::Notice, text));
    }
}
