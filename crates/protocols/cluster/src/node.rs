//! The state that is tracked for each node of the cluster.

use crate::action::LinkId;
use crate::secret::InternalSecret;
use crate::slots::SlotSet;
use crate::wire::{Address, Flags, History};
use base::{Millis, NodeId, Offset};
use lineage::Position;
use lineage::exit::Evidence;
use std::collections::BTreeMap;

/// The failure detection state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// No failure has been detected.
    #[default]
    Fine,
    /// The node does not reply to this node (PFAIL).
    Suspect,
    /// A majority of primaries cannot reach the node (FAIL), since the given time.
    Failed(Millis),
}

/// The replication role of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// A primary, which can own slots.
    #[default]
    Primary,
    /// A replica of the given primary. The primary may be unknown until the node itself reports it.
    Replica(Option<NodeId>),
}

/// A node.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub struct Node {
    /// The node's permanent ID.
    pub id: NodeId,
    /// The node's role.
    pub role: Role,
    /// The node's address. An empty IP address means unknown, as it is for this node until its first handshake.
    pub address: Address,
    /// The node's host name, if it announces one.
    pub host_name: String,
    /// The node's human-readable name, if it announces one.
    pub human_name: String,
    /// The addresses reported to IPv4 and IPv6 clients, if they differ from the bus address.
    pub client_ips: [String; 2],
    /// The ports reported to plaintext and TLS clients. 0 selects the port that other nodes use.
    pub client_ports: [u16; 2],
    /// The node's availability zone. It is not saved, because every heartbeat repeats it.
    pub zone: String,
    /// The text of the node's placement rules, once it has shown that it supports them.
    pub rules: Option<String>,
    /// The digest of the node's settings and users that were changed through the endpoint.
    pub overrides: Option<u64>,
    /// The node's shard ID, if it announces one.
    pub shard: Option<NodeId>,
    /// The node's config epoch.
    pub epoch: u64,
    /// The node's slots. No slot belongs to two nodes.
    pub slots: SlotSet,
    /// The node's replication offset.
    pub offset: u64,
    /// The node's replication history. Redis nodes and earlier releases report none.
    pub history: Option<Box<History>>,
    /// When the node last confirmed that the data of this replica is recent.
    pub confirmed_data: Option<Millis>,
    /// When the node's port last accepted a connection, unless one has failed since. It outlives the connection, so that
    /// no election starts while one without replies is being replaced.
    pub accepted_at: Option<Millis>,
    /// Whether this node had a replication link when `offset` arrived.
    pub was_linked: bool,
    /// The node's failure detection state.
    pub health: Health,
    /// Whether automatic failover is disabled on the node.
    pub no_failover: bool,
    /// Whether fast failover is enabled on the node.
    pub fast_failover: bool,
    /// Whether replicas may migrate to the node.
    pub takes_replicas: bool,
    /// Whether the node supports extensions newer than Redis 7.0.
    pub knows_extensions: bool,
    /// Whether the node supports light messages.
    pub knows_light: bool,
    /// Whether the node supports the extension that lists its primary's migrations.
    pub knows_moves: bool,
    /// Whether the node accepts brief heartbeats, and votes in the elections of different shards in any order.
    pub knows_brief: bool,
    /// The node has reported that it is a member of a lossless shard.
    pub is_lossless: bool,
    /// The node has reported that it has just assigned itself a slot in which it had keys.
    pub is_repairing: bool,
    /// The node has reported that it claims exactly the slots of its ledger, and none is disputed or being handed over.
    pub ledger_owns: bool,
    /// The node has reported that its shard was recovered, and may still adopt slots.
    pub is_recovering: bool,
    /// The versions of the slots that its lossless shard has last reported.
    pub versions: crate::SlotVersions,
    /// All slots of its shard, if its last heartbeat has listed them as the primary and this node is in a lossless shard.
    pub reported_slots: Option<SlotSet>,
    /// The internal secret that a Redis 8 node has announced.
    pub internal_secret: Option<InternalSecret>,
    /// When the node was added, unless it comes from the config file.
    pub added: Option<Millis>,
    /// When the oldest ping without a reply was sent.
    pub pinged: Option<Millis>,
    /// When the last PONG was received.
    pub last_pong: Option<Millis>,
    /// When the last acknowledged ping was sent. This starts a lease: the node will not mark this node as failing until
    /// one node timeout later.
    pub lease_start: Option<Millis>,
    /// Whether its last PONG has granted no lease, which has been logged.
    pub denies_lease: bool,
    /// When the last message of any type was received.
    pub last_received: Option<Millis>,
    /// Since when the node has had slots but no healthy replica.
    pub orphaned: Option<Millis>,
    /// When the handshake finished or the MEET was last repeated. Cleared once the node has certainly added this node.
    pub met: Option<Millis>,
    /// Whether the node sent the MEET and no ping since. It may have abandoned the handshake before the reply arrived.
    pub awaits_first_ping: bool,
    /// The replica of the node for which this node last voted, the epoch, and the time.
    pub voted: Option<(NodeId, u64, Millis)>,
    /// Whether the node has received this node's vote, and has not reported the end of its election.
    pub may_have_won: bool,
    /// The highest current epoch that the node has announced, or in which one of its replicas has requested votes.
    pub shard_epoch: u64,
    /// Whether a failure report of the node may still be recorded.
    pub has_reported: bool,
    /// The evidence for a fast failover.
    pub exit: Evidence,
    /// The earliest time of the next attempt to connect to the node.
    pub next_connect: Millis,
    /// The primaries that report the node as failing, with the time of each last report.
    pub reports: BTreeMap<NodeId, Millis>,
    /// The connection to the node.
    pub outbound: Option<LinkId>,
    /// The connection from the node.
    pub inbound: Option<LinkId>,
}

/// This node's ID and epochs at the end of an input, for assertions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwnEpochs {
    pub(crate) id: NodeId,
    pub(crate) current: u64,
    pub(crate) config: u64,
    pub(crate) voted: u64,
}

impl Node {
    /// Creates a primary for which only the ID and address are known.
    pub fn new(id: NodeId, address: Address) -> Node {
        Node {
            id,
            role: Role::Primary,
            address,
            host_name: String::new(),
            human_name: String::new(),
            client_ips: Default::default(),
            client_ports: [0; 2],
            zone: String::new(),
            rules: None,
            overrides: None,
            shard: None,
            epoch: 0,
            slots: SlotSet::default(),
            offset: 0,
            history: None,
            confirmed_data: None,
            accepted_at: None,
            was_linked: false,
            health: Health::Fine,
            no_failover: false,
            fast_failover: false,
            takes_replicas: false,
            knows_extensions: false,
            knows_light: false,
            knows_moves: false,
            knows_brief: false,
            is_lossless: false,
            is_repairing: false,
            ledger_owns: false,
            is_recovering: false,
            reported_slots: None,
            versions: crate::SlotVersions::default(),
            internal_secret: None,
            added: None,
            pinged: None,
            last_pong: None,
            lease_start: None,
            denies_lease: false,
            last_received: None,
            orphaned: None,
            met: None,
            awaits_first_ping: false,
            voted: None,
            may_have_won: false,
            shard_epoch: 0,
            has_reported: false,
            exit: Evidence::default(),
            next_connect: Millis(0),
            reports: BTreeMap::new(),
            outbound: None,
            inbound: None,
        }
    }

    /// Returns the position of the node's data. Without a history, it is unrelated to all others.
    pub fn position(&self) -> Position {
        // A synced replica reports 1 instead of 0, and no command is that short.
        let offset = Offset(if self.offset == 1 { 0 } else { self.offset });
        let position = self.history.as_ref().map(|history| history.position);
        Position { offset, ..position.unwrap_or_default() }
    }

    /// Returns whether the node is a primary.
    pub fn is_primary(&self) -> bool {
        self.role == Role::Primary
    }

    /// Returns the node's primary, if it is a replica and its primary is known.
    pub fn primary(&self) -> Option<NodeId> {
        match self.role {
            Role::Primary => None,
            Role::Replica(primary) => primary,
        }
    }

    /// Returns whether the node is a replica of `primary`.
    pub fn follows(&self, primary: NodeId) -> bool {
        self.primary() == Some(primary)
    }

    /// Returns whether the node is a primary with slots, which gives it a vote.
    pub fn is_voter(&self) -> bool {
        self.is_primary() && !self.slots.is_empty()
    }

    /// Returns whether a majority of primaries consider the node failed.
    pub fn has_failed(&self) -> bool {
        matches!(self.health, Health::Failed(_))
    }

    /// Returns the address reported to IPv6 or IPv4 clients.
    pub fn ip_for(&self, by_ipv6: bool) -> &str {
        let own = &self.client_ips[usize::from(by_ipv6)];
        if own.is_empty() { &self.address.ip } else { own }
    }

    /// Returns whether the node's address is unknown.
    pub fn is_lost(&self) -> bool {
        self.address.ip.is_empty() || self.address.bus_port == 0
    }

    /// Returns the node's flags as they are sent on the bus.
    pub fn flags(&self) -> Flags {
        let role = if self.is_primary() { Flags::PRIMARY } else { Flags::REPLICA };
        role | Flags::SUSPECT.when(self.health == Health::Suspect)
            | Flags::FAILED.when(self.has_failed())
            | Flags::NO_FAILOVER.when(self.no_failover)
            | Flags::TAKES_REPLICAS.when(self.takes_replicas)
    }
}

/// A ban that prevents gossip from re-adding a forgotten node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forgotten {
    pub(crate) until: Millis,
    /// Whether the ban is propagated to other nodes.
    pub(crate) is_propagated: bool,
}

/// A handshake with a node whose ID is not known yet.
#[derive(Clone, Debug)]
pub struct Handshake {
    /// The node's address.
    pub address: Address,
    /// When the handshake started.
    pub since: Millis,
    /// Whether this node sends the MEET. If false, the other node has sent it.
    pub sends_meet: bool,
    /// The connection to the node.
    pub link: Option<LinkId>,
}
