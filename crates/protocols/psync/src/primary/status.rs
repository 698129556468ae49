//! The status of the replicas, for INFO, ROLE, WAIT and `min-replicas-to-write`.

use super::{Channel, Link, Primary, ReplicaId, State};
use crate::PeerIdentity;
use crate::failover::is_promotable;
use base::{Millis, Offset};
use std::fmt;

/// The state of a replica as shown in INFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// The replica is waiting for a snapshot.
    WaitBgsave,
    /// The replica is receiving a snapshot.
    SendBulk,
    /// The replica is receiving the stream and a snapshot concurrently.
    BgTransfer,
    /// The replica is receiving the stream.
    Online,
}

impl ReplicaState {
    /// Returns the name used in INFO.
    pub fn as_str(self) -> &'static str {
        match self {
            ReplicaState::WaitBgsave => "wait_bgsave",
            ReplicaState::SendBulk => "send_bulk",
            ReplicaState::BgTransfer => "bg_transfer",
            ReplicaState::Online => "online",
        }
    }
}

/// One replica as INFO and ROLE show it. `Display` writes the value of INFO's `slaveN` field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaRow {
    /// The connection.
    pub id: ReplicaId,
    /// The announced address, or else the peer address of the connection.
    pub ip: String,
    /// The announced port, or 0 if none was announced.
    pub port: u16,
    /// The sync state.
    pub state: ReplicaState,
    /// The role of this connection.
    pub channel: Channel,
    /// The acknowledged offset.
    pub offset: Offset,
    /// The offset up to which the replica's append-only file is durable, if it reported one.
    pub durable: Option<Offset>,
    /// The time since the last acknowledgement, or 0 before the replica is online.
    pub lag: Millis,
    /// The identity that the replica reported, if it is a Redoubt node.
    pub peer: PeerIdentity,
    /// The replica is a standby primary in another region.
    pub is_standby: bool,
}

/// INFO's `sync_full`, `sync_partial_ok` and `sync_partial_err`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncCounts {
    /// The number of full syncs, whether requested or forced.
    pub full: u64,
    /// The number of accepted partial resyncs.
    pub partial_ok: u64,
    /// The number of rejected partial resyncs.
    pub partial_err: u64,
    /// The number of partial resyncs that were rejected because of a checksum mismatch.
    pub diverged: u64,
}

impl fmt::Display for ReplicaRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.as_str();
        let ip = &self.ip;
        let port = self.port;
        let offset = self.offset;
        let lag = self.lag.0 / 1000;
        write!(f, "ip={ip},port={port},state={state},offset={offset},lag={lag}")
    }
}

impl Primary {
    /// Returns the replicas in connection order, with the main channels of dual-channel syncs last. ROLE shows only
    /// those that are online.
    pub fn rows(&self, now: Millis) -> Vec<ReplicaRow> {
        let rows = self.links.iter().filter_map(|(&id, link)| {
            let (state, offset, lag) = match link.state {
                State::Handshake => return None,
                State::WaitSnapshot { .. } | State::StartingSnapshot { .. } => {
                    (ReplicaState::WaitBgsave, Offset(0), Millis(0))
                }
                // Redis also reports this state during a diskless transfer.
                State::Sending { scan, .. } if self.is_by_mark(scan) => {
                    (ReplicaState::WaitBgsave, Offset(0), Millis(0))
                }
                State::Sending { .. } | State::AwaitAck { .. } | State::AwaitMain { .. } => {
                    (ReplicaState::SendBulk, Offset(0), Millis(0))
                }
                State::Buffering => (ReplicaState::BgTransfer, Offset(0), Millis(0)),
                State::Online { acked, acked_at } => {
                    (ReplicaState::Online, acked, now.since(acked_at))
                }
            };
            let info = &link.info;
            let durable = link.durable;
            let channel = link.channel();
            let ip = info.announced_ip.as_ref().unwrap_or(&info.ip).clone();
            Some(ReplicaRow {
                id,
                ip,
                port: info.port,
                state,
                channel,
                offset,
                durable,
                lag,
                peer: info.peer,
                is_standby: info.is_standby,
            })
        });
        let (main, mut rows): (Vec<_>, Vec<_>) =
            rows.partition(|row: &ReplicaRow| row.channel == Channel::Main);
        rows.extend(main);
        rows
    }

    /// Returns `connected_slaves` for INFO.
    pub fn replica_count(&self) -> usize {
        self.links.values().filter(|link| link.state != State::Handshake).count()
    }

    /// Returns whether the connection belongs to a replica.
    pub fn is_replica(&self, id: ReplicaId) -> bool {
        self.links.get(&id).is_some_and(|link| link.state != State::Handshake)
    }

    /// Returns the sync counters for INFO.
    pub fn counts(&self) -> SyncCounts {
        self.counts
    }

    /// Whether the replication client on this connection can become the primary.
    pub fn is_promotable(&self, id: ReplicaId) -> bool {
        self.links.get(&id).is_some_and(Link::is_promotable)
    }

    /// Returns whether the connection is that of a standby primary, whose stream is compressed.
    pub fn is_standby(&self, id: ReplicaId) -> bool {
        self.links.get(&id).is_some_and(|link| link.info.is_standby)
    }

    /// Returns the number of promotable online replicas that have acknowledged at least `least` within `max_lag`, for
    /// `min-replicas-to-write`.
    pub fn good_replicas(&self, now: Millis, max_lag: Millis, least: Offset) -> usize {
        let promotable = self.links.values().filter(|link| link.is_promotable());
        let online = promotable.filter_map(Link::last_ack);
        online.filter(|(acked, at)| *acked >= least && now.since(*at) <= max_lag).count()
    }

    /// Returns the number of replicas that have acknowledged `offset`. This is the reply to WAIT.
    pub fn count_acked(&self, offset: Offset) -> usize {
        self.online().filter(|(acked, _)| *acked >= offset).count()
    }

    /// Returns the highest offset that `count` replicas have acknowledged, or `None` if fewer are online.
    pub fn acked(&self, count: usize) -> Option<Offset> {
        let mut acked: Vec<Offset> = self.online().map(|(acked, _)| acked).collect();
        acked.sort_unstable();
        acked.into_iter().rev().nth(count.checked_sub(1)?)
    }

    fn online(&self) -> impl Iterator<Item = (Offset, Millis)> {
        self.links.values().filter_map(Link::last_ack)
    }
}

impl Link {
    /// The offset and time of the last acknowledgement, if the replica is online.
    fn last_ack(&self) -> Option<(Offset, Millis)> {
        match self.state {
            State::Online { acked, acked_at } => Some((acked, acked_at)),
            _ => None,
        }
    }

    fn is_promotable(&self) -> bool {
        let info = &self.info;
        !info.is_standby && is_promotable(info.announced_ip.as_ref().unwrap_or(&info.ip), info.port)
    }
}
