//! What is known of one node of the cluster.

use crate::action::LinkId;
use crate::slots::SlotSet;
use crate::wire::{Address, Flags};
use base::{Millis, NodeId};
use std::collections::BTreeMap;

/// Whether a node answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// As far as is known.
    #[default]
    Fine,
    /// Not this node.
    Suspect,
    /// Not most primaries, since then.
    Failed(Millis),
}

/// What a node is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It may have slots.
    #[default]
    Primary,
    /// It follows that primary; who it is may have to be heard from the node itself.
    Replica(Option<NodeId>),
}

/// A node.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is a fact of its own, not a state")]
pub struct Node {
    /// Its id, for life.
    pub id: NodeId,
    /// What it is.
    pub role: Role,
    /// Where it is. Without an IP nobody knows; this node itself has none until it has met another.
    pub address: Address,
    /// Its host name, if it says one.
    pub host_name: String,
    /// The name by which people know it, if it says one.
    pub human_name: String,
    /// The addresses that clients are told who come by IPv4, and by IPv6, if they are not the one of the bus.
    pub client_ips: [String; 2],
    /// The ports that clients are told who come without TLS, and with it; 0 for those that other nodes use.
    pub client_ports: [u16; 2],
    /// The id of its shard, if it says one.
    pub shard: Option<NodeId>,
    /// The epoch of its slots.
    pub epoch: u64,
    /// Its slots. No slot is in the sets of two nodes.
    pub slots: SlotSet,
    /// How far it has come in its log.
    pub offset: u64,
    /// Whether it answers.
    pub health: Health,
    /// It does not take its primary's place.
    pub no_failover: bool,
    /// Replicas may leave their primary for it.
    pub takes_replicas: bool,
    /// It has shown that it knows extensions beyond those of 7.0.
    pub knows_extensions: bool,
    /// It has shown that it understands light messages.
    pub knows_light: bool,
    /// It has shown that it understands of its primary's moves.
    pub knows_moves: bool,
    /// Since when a ping waits for its answer.
    pub pinged: Option<Millis>,
    /// When it answered last.
    pub answered: Option<Millis>,
    /// When the ping was sent that it has answered last: it does not miss this node before the node timeout is over
    /// from then on.
    pub vouched: Option<Millis>,
    /// When anything came from it last.
    pub heard: Option<Millis>,
    /// Since when it has slots, and no replica that works.
    pub orphaned: Option<Millis>,
    /// When the handshake with it ended or MEET was last repeated, until it has certainly added this node.
    pub met: Option<Millis>,
    /// It sent the MEET, and has sent no ping since. It may have abandoned the handshake before the reply arrived.
    pub awaits_first_ping: bool,
    /// When this node has voted for one of its replicas last.
    pub voted: Option<Millis>,
    /// Which primaries say that it does not answer, and when they said so last.
    pub reports: BTreeMap<NodeId, Millis>,
    /// Our connection to it.
    pub outbound: Option<LinkId>,
    /// Its connection to us.
    pub inbound: Option<LinkId>,
}

impl Node {
    /// A primary of which no more is known than where it is.
    pub fn new(id: NodeId, address: Address) -> Node {
        Node {
            id,
            role: Role::Primary,
            address,
            host_name: String::new(),
            human_name: String::new(),
            client_ips: Default::default(),
            client_ports: [0; 2],
            shard: None,
            epoch: 0,
            slots: SlotSet::default(),
            offset: 0,
            health: Health::Fine,
            no_failover: false,
            takes_replicas: false,
            knows_extensions: false,
            knows_light: false,
            knows_moves: false,
            pinged: None,
            answered: None,
            vouched: None,
            heard: None,
            orphaned: None,
            met: None,
            awaits_first_ping: false,
            voted: None,
            reports: BTreeMap::new(),
            outbound: None,
            inbound: None,
        }
    }

    /// Whether it follows nobody.
    pub fn is_primary(&self) -> bool {
        self.role == Role::Primary
    }

    /// Whom it follows, as far as is known.
    pub fn primary(&self) -> Option<NodeId> {
        match self.role {
            Role::Primary => None,
            Role::Replica(primary) => primary,
        }
    }

    /// Whether it follows `primary`.
    pub fn follows(&self, primary: NodeId) -> bool {
        self.primary() == Some(primary)
    }

    /// Whether it is a primary with slots: one of those that decide.
    pub fn is_voter(&self) -> bool {
        self.is_primary() && !self.slots.is_empty()
    }

    /// Whether most primaries agree that it does not answer.
    pub fn has_failed(&self) -> bool {
        matches!(self.health, Health::Failed(_))
    }

    /// The address that clients are told, who come by IPv6 or not.
    pub fn ip_for(&self, by_ipv6: bool) -> &str {
        let own = &self.client_ips[usize::from(by_ipv6)];
        if own.is_empty() { &self.address.ip } else { own }
    }

    /// Whether nobody knows where it is.
    pub fn is_lost(&self) -> bool {
        self.address.ip.is_empty() || self.address.bus_port == 0
    }

    /// What it is, in the bits of the bus.
    pub fn flags(&self) -> Flags {
        let role = if self.is_primary() { Flags::PRIMARY } else { Flags::REPLICA };
        role | Flags::SUSPECT.when(self.health == Health::Suspect)
            | Flags::FAILED.when(self.has_failed())
            | Flags::NO_FAILOVER.when(self.no_failover)
            | Flags::TAKES_REPLICAS.when(self.takes_replicas)
    }
}

/// A node that gossip does not bring back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forgotten {
    pub(crate) until: Millis,
    /// Others are to forget it, too.
    pub(crate) is_told: bool,
}

/// Somebody whom this node has been told to meet, and whose id it has yet to hear.
#[derive(Clone, Debug)]
pub struct Stranger {
    /// Where.
    pub address: Address,
    /// Since when.
    pub since: Millis,
    /// Whether it is to take this node in; else it has asked for that itself.
    pub is_to_meet: bool,
    /// Our connection.
    pub link: Option<LinkId>,
}
