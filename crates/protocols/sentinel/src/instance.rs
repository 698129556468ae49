//! The state that this sentinel tracks for an instance: a primary, a replica or another sentinel.
//!
//! State that is specific to one kind is stored in its variant of [`Kind`]. All times are values of the state machine's
//! `now`, and an empty [`Option`] means "never". A primary or replica has two links (commands and the hello channel); a
//! sentinel has one.

use crate::action::LinkId;
use crate::tilt::PrimaryView;
use base::{HostPort, Millis, RunId};
use lineage::Position;
use lineage::exit::Evidence;
use std::collections::VecDeque;

/// The arguments of `SENTINEL REPORT-RESTART`, by which a primary that is not serving yet describes its data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RestartReport {
    pub(crate) offset: u64,
    pub(crate) received_at: Millis,
}

impl RestartReport {
    /// The primary repeats its report for as long as it waits.
    const AGE_MAX: Millis = Millis(5_000);

    /// Returns whether the primary may still be waiting.
    pub(crate) fn is_valid(self, now: Millis) -> bool {
        now.since(self.received_at) <= Self::AGE_MAX
    }
}

/// The maximum number of pending commands on a link. At this limit, PING and INFO are not sent.
pub const PENDING_MAX: usize = 100;
/// The maximum length of a cached INFO reply, in bytes.
pub const INFO_BYTES_MAX: usize = 256 * 1024;

/// The ID of an instance within the state machine. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct InstanceId(pub u64);

/// The role an instance last reported in INFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    Replica,
}

impl Role {
    /// Returns the name used on the wire and in events.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Role::Primary => "master",
            Role::Replica => "slave",
        }
    }
}

/// The request that a reply on a command link belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// PING, with the time at which it was sent.
    Ping(Millis),
    Info,
    Publish,
    AskDown,
    Switchover,
    QueryPrimary,
    QueryReplicas,
    /// Reads the own vote of a sentinel that has requested a vote without authenticating.
    VerifyCandidate,
    /// AUTH with a sentinel that has rejected a hello message.
    Login,
    /// AUTH, CLIENT, MULTI, SLAVEOF ...: the effect is observed by INFO instead.
    Ignored,
}

/// The state of one connection.
#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The connection, being opened or open.
    pub(crate) id: Option<LinkId>,
    /// Whether the connection is established.
    pub(crate) up: bool,
    /// Whether the sentinel has sent its library name on this connection.
    pub(crate) is_identified: bool,
    /// The requests that await a reply, oldest first.
    pub(crate) pending: VecDeque<Purpose>,
    /// The local host address of the connection, which is announced in hello messages.
    pub(crate) local_host: String,
    pub(crate) connected_at: Millis,
    pub(crate) last_activity: Millis,
}

impl Link {
    /// Clears the connection and discards its pending requests.
    pub(crate) fn clear(&mut self) -> Option<LinkId> {
        (self.up, self.is_identified) = (false, false);
        self.pending.clear();
        self.id.take()
    }
}

/// The progress of reconfiguring a replica to replicate from the promoted one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reconf {
    #[default]
    None,
    Sent(Millis),
    InProgress,
    Done,
}

/// The state that is specific to a replica.
#[derive(Debug)]
pub(crate) struct ReplicaState {
    pub(crate) priority: u64,
    pub(crate) offset: u64,
    /// The `master_host` and `master_port` that the replica reports.
    pub(crate) follows: Option<HostPort>,
    pub(crate) link_up: bool,
    /// How long the link to the primary has been down, or `None` if it has never been up.
    pub(crate) link_down_for: Option<Millis>,
    /// `replica_announced`. If false, the replica is hidden from clients.
    pub(crate) announced: bool,
    pub(crate) reconf: Reconf,
    /// The time at which the replica's primary or role last changed.
    pub(crate) conf_changed_at: Millis,
    /// Whether the instance was the group's primary and has not reported the replica role since.
    pub(crate) was_primary: bool,
    /// The time at which the instance was last sent SLAVEOF as a stale primary.
    pub(crate) demoted_at: Option<Millis>,
    /// The time of a restart check of the primary for which the replica has not reported its data.
    pub(crate) missed_check_at: Option<Millis>,
    /// The run ID of the primary when the replica was discovered, or `None` if it was already in the saved state.
    pub(crate) discovered_under: Option<RunId>,
}

/// The state of the lease of this sentinel's server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lease {
    /// It is valid until this time, or is not required.
    Held(Option<Millis>),
    /// Too few sentinels reply.
    Ended,
    /// Enough sentinels reply again, but they have not confirmed the primary yet.
    Unconfirmed,
}

/// The state that is specific to another sentinel.
#[derive(Debug, Default)]
pub(crate) struct SentinelState {
    /// Whether the sentinel reported the primary as down.
    pub(crate) reports_down: bool,
    pub(crate) last_reply: Option<Millis>,
    pub(crate) last_queried: Option<Millis>,
    /// The candidate that the sentinel voted for in `leader_epoch`.
    pub(crate) leader: Option<RunId>,
    pub(crate) leader_epoch: u64,
    /// The configuration epoch and current epoch in the sentinel's last hello message.
    pub(crate) epochs: Option<(u64, u64)>,
    /// The epoch for which the sentinel reports a different primary, and the time at which this was first seen.
    pub(crate) disputes: Option<(u64, Millis)>,
    /// The sentinel's last reply to a query about the primary, and its time.
    pub(crate) word: Option<(PrimaryView, Millis)>,
}

/// The kind of an instance, with the state that is specific to that kind.
#[derive(Debug)]
pub(crate) enum Kind {
    Primary,
    Replica(ReplicaState),
    Sentinel(SentinelState),
}

/// A monitored instance.
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) kind: Kind,
    /// The name of the instance's group.
    pub(crate) group: String,
    pub(crate) address: HostPort,
    pub(crate) run_id: Option<RunId>,
    pub(crate) command: Link,
    pub(crate) subscription: Link,
    pub(crate) last_reconnect: Option<Millis>,
    /// The time at which the peer last closed an open link.
    pub(crate) closed_at: Millis,
    /// Whether the last connection attempt failed.
    pub(crate) refused: bool,
    /// The evidence for a fast failover.
    pub(crate) exit: Evidence,
    /// The send time of the oldest PING without a valid reply.
    pub(crate) unanswered_ping: Option<Millis>,
    pub(crate) last_ping: Millis,
    /// The time of the last valid reply to PING, which shows that the instance can serve or will soon.
    pub(crate) last_available: Millis,
    /// The time of the last reply of any kind to PING.
    pub(crate) last_pong: Millis,
    /// The time at which the last answered PING was sent. Until then, the time at which a hello message introduced it.
    pub(crate) lease_start: Option<Millis>,
    pub(crate) last_publish: Option<Millis>,
    pub(crate) last_hello: Millis,
    pub(crate) down_since: Option<Millis>,
    /// The time at which the instance last recovered, or this process resumed after a pause.
    pub(crate) up_since: Option<Millis>,
    pub(crate) script_kill_sent: bool,
    /// The request time of the last answered INFO. The reported data is at least this recent.
    pub(crate) info_at: Option<Millis>,
    pub(crate) info_sent: Option<Millis>,
    pub(crate) info: Vec<u8>,
    /// The uptime in the last INFO.
    pub(crate) uptime_seconds: Option<u64>,
    /// The position in the last INFO, with `master_repl_offset`. Only Redoubt reports a group and an epoch.
    pub(crate) position: Position,
    /// The total number of keys in all databases, from the last INFO.
    pub(crate) keys: u64,
    /// The time since which INFO has shown that the server is loading.
    pub(crate) loading_since: Option<Millis>,
    /// The number of changes since the start of the process, if the last INFO shows it.
    pub(crate) changes: Option<u64>,
    /// The state of lossless mode in the last INFO reply.
    pub(crate) lossless: Option<LosslessReport>,
    /// The reason why the server cannot save, from the last INFO.
    pub(crate) disk_fault: Option<DiskFault>,
    /// The offset in the first INFO with that fault.
    pub(crate) disk_fault_offset: u64,
    /// The time since which the instance has been loading after a detected restart.
    pub(crate) reloads_since: Option<Millis>,
    /// The last report of a primary that waits in its startup check.
    pub(crate) restart_report: Option<RestartReport>,
    pub(crate) role: Role,
    pub(crate) role_since: Millis,
    /// For a primary that reports the replica role, the server that it replicates from.
    pub(crate) successor: Option<HostPort>,
}

/// The reason why a Redoubt server cannot save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// A disk operation does not complete.
    Stalled,
    /// The disk returns errors.
    Failing,
}

/// The fields of `INFO lossless` that a sentinel uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LosslessReport {
    pub(crate) is_on: bool,
    pub(crate) has_quorum: bool,
    /// The term, or 0 if the server is not a member of a group.
    pub(crate) term: u64,
}

impl Instance {
    /// Returns whether the command link is up, and the instance is not marked as down.
    pub(crate) fn is_reachable(&self) -> bool {
        self.command.up && self.down_since.is_none()
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.loading_since.is_some()
    }

    /// Creates an instance first seen at `now`. It is considered available until it is detected as down.
    pub(crate) fn new(kind: Kind, group: &str, address: HostPort, now: Millis) -> Instance {
        let role = if matches!(kind, Kind::Primary) { Role::Primary } else { Role::Replica };
        Instance {
            kind,
            group: group.to_owned(),
            address,
            run_id: None,
            command: Link::default(),
            subscription: Link::default(),
            last_reconnect: None,
            closed_at: now,
            refused: false,
            exit: Evidence::default(),
            unanswered_ping: None,
            last_ping: now,
            last_available: now,
            last_pong: now,
            lease_start: None,
            last_publish: None,
            last_hello: now,
            down_since: None,
            up_since: None,
            script_kill_sent: false,
            info_at: None,
            info_sent: None,
            info: Vec::new(),
            uptime_seconds: None,
            position: Position::default(),
            keys: 0,
            loading_since: None,
            changes: None,
            lossless: None,
            disk_fault: None,
            disk_fault_offset: 0,
            reloads_since: None,
            restart_report: None,
            role,
            role_since: now,
            successor: None,
        }
    }

    /// Returns whether the instance is another sentinel.
    pub(crate) fn is_sentinel(&self) -> bool {
        matches!(self.kind, Kind::Sentinel(_))
    }

    /// Returns whether the instance is the primary of its group.
    pub(crate) fn is_primary(&self) -> bool {
        matches!(self.kind, Kind::Primary)
    }

    /// Returns the time since which the instance has been unresponsive, or `None` if it is responsive. An unanswered
    /// PING counts from its send time. A lost connection counts from the last reply if reconnecting fails, and
    /// otherwise from the disconnection: an instance that only dropped its clients replies again within milliseconds.
    pub(crate) fn unresponsive_since(&self) -> Option<Millis> {
        let lost = if self.refused {
            self.last_available
        } else {
            self.last_available.max(self.closed_at)
        };
        self.unanswered_ping.or_else(|| self.disconnected().then_some(lost))
    }

    /// Returns whether the process has exited.
    pub(crate) fn has_exited(&self) -> bool {
        !self.command.up && !self.subscription.up && self.exit.shows_exit()
    }

    /// Returns whether a link that this kind of instance needs is down.
    pub(crate) fn disconnected(&self) -> bool {
        !self.command.up || (!self.is_sentinel() && !self.subscription.up)
    }

    /// Returns the replica-specific state, if the instance is a replica.
    pub(crate) fn replica(&self) -> Option<&ReplicaState> {
        match &self.kind {
            Kind::Replica(state) => Some(state),
            _ => None,
        }
    }

    /// Returns the replica-specific state mutably, if the instance is a replica.
    pub(crate) fn replica_mut(&mut self) -> Option<&mut ReplicaState> {
        match &mut self.kind {
            Kind::Replica(state) => Some(state),
            _ => None,
        }
    }

    /// Returns the sentinel-specific state, if the instance is a sentinel.
    pub(crate) fn peer(&self) -> Option<&SentinelState> {
        match &self.kind {
            Kind::Sentinel(state) => Some(state),
            _ => None,
        }
    }

    /// Returns the sentinel-specific state mutably, if the instance is a sentinel.
    pub(crate) fn peer_mut(&mut self) -> Option<&mut SentinelState> {
        match &mut self.kind {
            Kind::Sentinel(state) => Some(state),
            _ => None,
        }
    }
}

impl ReplicaState {
    /// Creates the state of a replica that has not reported anything yet.
    pub(crate) fn new(now: Millis) -> ReplicaState {
        ReplicaState {
            priority: 100,
            offset: 0,
            follows: None,
            link_up: false,
            link_down_for: Some(Millis(0)),
            announced: true,
            reconf: Reconf::None,
            conf_changed_at: now,
            was_primary: false,
            demoted_at: None,
            missed_check_at: None,
            discovered_under: None,
        }
    }
}
