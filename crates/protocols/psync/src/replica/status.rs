//! The status of the link to the primary, for INFO and ROLE.

use super::{Fault, Phase, Replica, State, printable};
use crate::PeerIdentity;
use crate::disk::{DiskReport, OPTION};
use crate::encode::command;
use base::{HostPort, Millis, Offset};

/// The state of the link as shown by ROLE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// No primary is configured.
    None,
    /// Waiting for the next attempt.
    Connect,
    /// A connection is being opened, or PING is not yet answered.
    Connecting,
    /// The handshake is under way.
    Handshake,
    /// A snapshot is being received or loaded.
    Sync,
    /// The stream is being received.
    Connected,
}

impl LinkState {
    /// Returns the name used in the reply to ROLE.
    pub fn as_str(self) -> &'static str {
        match self {
            LinkState::None => "none",
            LinkState::Connect => "connect",
            LinkState::Connecting => "connecting",
            LinkState::Handshake => "handshake",
            LinkState::Sync => "sync",
            LinkState::Connected => "connected",
        }
    }
}

/// The fields of INFO replication that only a replica has. Seconds and bytes, -1 for "unknown".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// ROLE's state; `master_link_status` is `up` exactly if it is `Connected`.
    pub state: LinkState,
    /// `master_last_io_seconds_ago`.
    pub last_io_seconds_ago: i64,
    /// `master_sync_in_progress`.
    pub sync_in_progress: bool,
    /// `master_sync_total_bytes`; 0 while a snapshot of unknown length is received.
    pub sync_total_bytes: i64,
    /// `master_sync_read_bytes`.
    pub sync_read_bytes: i64,
    /// `master_sync_left_bytes`.
    pub sync_left_bytes: i64,
    /// `master_sync_last_io_seconds_ago`.
    pub sync_last_io_seconds_ago: i64,
    /// `master_link_down_since_seconds`; -1 if the link was never up.
    pub link_down_since_seconds: i64,
    /// The error of the last attempt, or `None` while the link is up.
    pub last_fault: Option<String>,
    /// The time of the next attempt, if the replica is waiting to retry.
    pub retry_at: Option<Millis>,
    /// `replicas_repl_buffer_size`, and `replicas_repl_buffer_peak`.
    pub buffer_bytes: (usize, usize),
    /// `slave_read_repl_offset`.
    pub read_offset: Offset,
    /// `slave_repl_offset`.
    pub applied_offset: Offset,
}

impl Replica {
    /// Sends `report` to a Redoubt primary, or `None` if this replica cannot take over.
    pub fn report_disk(&mut self, report: Option<DiskReport>) {
        // Redis would write an error reply into the stream, or close the link.
        if self.is_link_up() && self.followed.is_some_and(|peer| peer.node.is_some()) {
            let value = report.map_or_else(|| "-".to_owned(), |report| report.encode());
            let mut request = Vec::new();
            command(&[b"REPLCONF", OPTION.as_bytes(), value.as_bytes()], &mut request);
            self.actions.push_back(super::Action::Send(request));
        }
    }

    /// Returns the status of the link at `now`, for INFO and ROLE.
    pub fn facts(&self, now: Millis) -> LinkStatus {
        let state = self.link_state();
        let (total, read) = self.sync_progress();
        let up = state == LinkState::Connected;
        let idle = seconds(now.since(self.last_io));
        // Like Redis, report 1 for a replica that has never synced with a primary.
        let applied = self.resume.map_or(Offset(1), |resume| resume.applied);
        // The length of compressed bytes is not an offset.
        let pending = if self.decoder.is_some() { 0 } else { self.pending.bytes() as u64 };
        let read_offset = if up { self.received + pending } else { applied };
        LinkStatus {
            state,
            last_io_seconds_ago: if up { idle } else { -1 },
            sync_in_progress: state == LinkState::Sync,
            sync_total_bytes: total,
            sync_read_bytes: read,
            sync_left_bytes: total - read,
            sync_last_io_seconds_ago: idle,
            link_down_since_seconds: self.down_since.map_or(-1, |since| seconds(now.since(since))),
            last_fault: self
                .last_fault
                .as_ref()
                .map(|fault| printable(fault.to_string().as_bytes())),
            retry_at: match self.state {
                State::Waiting { until } => Some(until),
                _ => None,
            },
            buffer_bytes: (self.pending.bytes(), self.pending.peak()),
            read_offset,
            applied_offset: applied,
        }
    }

    /// Returns the monotonic time at which data was last received from the primary.
    pub fn last_io(&self) -> Millis {
        self.last_io
    }

    /// Returns the monotonic time at which the link went down, or `None` if it is up or has never been up.
    pub fn down_since(&self) -> Option<Millis> {
        self.down_since
    }

    /// Returns whether the last attempt has shown that the primary has lost data that this replica has.
    pub fn has_primary_lost_data(&self) -> bool {
        matches!(self.last_fault, Some(Fault::PrimaryLostData { .. }))
    }

    /// Returns the identity that the primary of the running full sync or stream has reported.
    pub fn syncing_with(&self) -> Option<PeerIdentity> {
        match &self.state {
            State::Transfer { sync, .. } | State::Loading { sync, .. } => sync.peer,
            _ => self.followed.filter(|_| self.is_link_up()),
        }
    }

    /// Returns whether the primary has reported that its stream is not that of a lossless group.
    pub fn has_asynchronous_primary(&self) -> bool {
        self.syncing_with().is_some_and(|peer| peer.is_asynchronous)
    }

    /// Returns whether the link is up and receiving the stream.
    pub fn is_link_up(&self) -> bool {
        matches!(self.state, State::Online { .. })
    }

    /// Returns the address of the configured primary.
    pub fn target(&self) -> Option<&HostPort> {
        self.target.as_ref()
    }

    fn link_state(&self) -> LinkState {
        match &self.state {
            State::Idle => LinkState::None,
            State::Waiting { .. } => LinkState::Connect,
            State::Handshake(handshake) if handshake.is_past_ping() => LinkState::Handshake,
            State::Connecting | State::Handshake(_) => LinkState::Connecting,
            State::SnapshotHandshake(_) => LinkState::Handshake,
            State::Transfer { .. } | State::Loading { .. } | State::Joining { .. } => {
                LinkState::Sync
            }
            State::Online { .. } => LinkState::Connected,
        }
    }

    fn sync_progress(&self) -> (i64, i64) {
        match &self.state {
            State::Transfer { phase: Phase::Payload { total, read, .. }, .. } => {
                (signed(total.unwrap_or(0)), signed(*read))
            }
            State::Loading { total, .. } => (signed(*total), signed(*total)),
            State::Joining { .. } => (0, 0),
            _ => (-1, 0),
        }
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

fn seconds(span: Millis) -> i64 {
    signed(span.0 / 1000)
}
