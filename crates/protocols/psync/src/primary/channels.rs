//! The primary's side of dual-channel full syncs, as in Valkey 8. The snapshot and the stream are sent concurrently on
//! separate connections, so the replica buffers the stream instead of the primary.
//!
//! ```text
//! main channel                                    snapshot channel
//! PSYNC id next          ->
//!                        <-  +DUALCHANNELSYNC
//!                                                 REPLCONF rdb-channel 1 ...     ->
//!                                                 SYNC                           ->
//!                                                        <-  $ENDOFF:offset id db number
//!                                                        <-  $EOF:mark, the snapshot, mark
//! REPLCONF set-rdb-client-id number  ->
//! PSYNC id offset+1      ->
//!                        <-  +CONTINUE id, the stream
//! REPLCONF ACK offset    ->  (loaded)
//! ```
//!
//! Until the replica requests the stream, the log is retained on behalf of the snapshot channel.
//!
//! Source: transcripts of Valkey 9.1.0.

use super::OptionError;
use super::{Action, Link, Primary, ReplicaId, State};
use crate::Request;
use crate::encode::integer;
use base::{Millis, Offset, RunId};

/// The default for how long a replica may take to request the stream after its snapshot was sent, as in Valkey.
pub const MAIN_WAIT_MAX: Millis = Millis(60_000);

/// The role of a replica's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// The replica's only connection.
    Only,
    /// The connection that carries the snapshot.
    Snapshot,
    /// The connection that carries the stream while the snapshot is being transferred.
    Main,
}

impl Channel {
    /// Returns the name used in INFO.
    pub fn as_str(self) -> &'static str {
        match self {
            Channel::Only => "replica",
            Channel::Snapshot => "rdb-channel",
            Channel::Main => "main-channel",
        }
    }
}

/// Returns the line that announces the offset of the snapshot and the ID of the connection. The database is always 0,
/// because the stream has a SELECT after every snapshot point.
pub(super) fn announce(id: ReplicaId, replid: RunId, offset: Offset) -> Vec<u8> {
    format!("$ENDOFF:{offset} {replid} 0 {}\r\n", id.0).into_bytes()
}

impl Link {
    /// Returns the role of this connection.
    pub(super) fn channel(&self) -> Channel {
        match self.state {
            _ if self.info.is_for_snapshot => Channel::Snapshot,
            State::Buffering => Channel::Main,
            _ => Channel::Only,
        }
    }

    /// Returns the offset from which the log is retained until the replica requests the stream.
    fn awaited_from(&self) -> Option<Offset> {
        let (State::Sending { offset: from, .. } | State::AwaitMain { offset: from, .. }) =
            self.state
        else {
            return None;
        };
        (self.info.is_for_snapshot && self.main.is_none()).then_some(from)
    }
}

impl Primary {
    /// Returns the number of replicas that have not yet requested the stream that follows their snapshot
    /// (`replicas_waiting_psync` in INFO).
    pub fn awaited_count(&self) -> usize {
        self.links.values().filter(|link| link.awaited_from().is_some()).count()
    }

    /// Handles `REPLCONF set-rdb-client-id`, which identifies the replica's snapshot channel.
    pub(super) fn name_snapshot_link(
        &mut self,
        id: ReplicaId,
        ip: &str,
        value: &[u8],
    ) -> Result<(), OptionError> {
        let number = integer(value).ok_or(OptionError::NotAnInteger)?;
        let named = u64::try_from(number).ok().map(ReplicaId);
        let known = named.and_then(|named| self.links.get(&named));
        if known.and_then(Link::awaited_from).is_none() {
            return Err(OptionError::SnapshotChannel(number));
        }
        self.info_of(id, ip).snapshot = named;
        Ok(())
    }

    /// Directs the replica to open a snapshot channel. Returns false if the replica does not support dual-channel
    /// replication or if it is disabled.
    pub(super) fn request_snapshot_channel(&mut self, id: ReplicaId) -> bool {
        let can = self.links.get(&id).is_some_and(|link| link.info.dual_channel);
        // As in Valkey, dual-channel replication is used only for diskless syncs.
        let is_enabled = can && self.settings.dual_channel && self.settings.diskless;
        if is_enabled {
            let name = self.name(id);
            self.notice(format!(
                "Replica {name} requires a full sync; the snapshot will use a separate connection \
                 (dual-channel replication)"
            ));
            self.actions.push_back(Action::Send(id, b"+DUALCHANNELSYNC\r\n".to_vec()));
        }
        is_enabled
    }

    /// Copies the version, identity and announced address from the main channel, because the snapshot channel does not
    /// repeat them.
    pub(super) fn note_main_channel(&mut self, id: ReplicaId) {
        let Some(link) = self.links.get(&id).filter(|link| link.info.is_for_snapshot) else {
            return;
        };
        let ip = &link.info.ip;
        let port = link.info.port;
        let main = self.links.values().find(|other| {
            let info = &other.info;
            info.dual_channel
                && other.state == State::Handshake
                && (&info.ip, info.port) == (ip, port)
        });
        let Some(main) = main else { return };
        let version = main.info.version;
        let peer = main.info.peer;
        let announced = main.info.announced_ip.clone();
        if let Some(link) = self.links.get_mut(&id) {
            (link.info.version, link.info.peer, link.info.announced_ip) =
                (version, peer, announced);
        }
    }

    /// Starts the stream on a replica's main channel if `request` continues exactly at the offset of the snapshot on
    /// its other channel.
    pub(super) fn join_channels(&mut self, now: Millis, id: ReplicaId, request: Request) -> bool {
        let Some(snapshot) = self.links.get(&id).and_then(|link| link.info.snapshot) else {
            return false;
        };
        let awaited = self.links.get(&snapshot).and_then(Link::awaited_from);
        let replid = self.history.replid;
        let Some(from) = awaited.filter(|&from| request == Request::Continue { replid, from })
        else {
            return false;
        };
        self.counts.partial_ok += 1;
        let has_sent = self.links.get_mut(&snapshot).is_some_and(|link| {
            link.main = Some(id);
            matches!(link.state, State::AwaitMain { .. })
        });
        if let Some(link) = self.links.get_mut(&id) {
            link.state = State::Buffering;
        }
        self.actions.push_back(Action::Send(id, format!("+CONTINUE {replid}\r\n").into_bytes()));
        self.actions.push_back(Action::StartStream { id, from });
        // The snapshot channel releases the log only after the main channel has started at `from`. The backlog alone
        // may no longer reach back that far.
        self.actions.push_back(Action::ForgetStream(snapshot));
        let name = self.name(id);
        self.notice(format!("Streaming to replica {name} during its dual-channel sync"));
        // The snapshot channel closes when it has sent the snapshot and the stream has been requested, in either order.
        // `handle_snapshot_sent` handles the other order.
        if has_sent {
            self.end_snapshot_link(now, snapshot);
        }
        true
    }

    /// Closes a snapshot connection after its transfer is complete.
    pub(super) fn end_snapshot_link(&mut self, now: Millis, id: ReplicaId) {
        let reason = "snapshot transfer completed".to_owned();
        self.actions.push_back(Action::Disconnect { id, flush: true, reason });
        self.handle_closed(now, id);
    }
}
