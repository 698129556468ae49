//! The role and routing table that the cluster state requires of the server.
//!
//! They are always passed as a complete state, not as a change, so a driver that is late still applies the current
//! state.

use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::{Health, Node};
use crate::routes::{Endpoint, NodeIndex, OpenSlot, Owner, Routes};
use crate::settings::EndpointKind;
use crate::wire::Address;
use base::{HostPort, NodeId};
use std::collections::BTreeMap;

/// A node to which requests can be forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub struct Member {
    /// The node ID.
    pub id: NodeId,
    /// The shard ID, which a failover does not change.
    pub shard: NodeId,
    /// The client address that other nodes use.
    pub address: HostPort,
    /// The node is the one that reports it.
    pub is_self: bool,
    /// The node is a primary.
    pub is_primary: bool,
    /// The node owns slots.
    pub has_slots: bool,
    /// The node does not reply to this one, or to a majority.
    pub is_failing: bool,
}

/// The role and routing table that the server must apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredRole {
    /// Whether this node is a primary.
    pub is_primary: bool,
    /// The primary to replicate from, if this node is a replica and has its address.
    pub primary: Option<HostPort>,
    /// Whether writes must be paused for a manual failover.
    pub holds_writes: bool,
    /// The routing table, which determines whether a command is served or redirected.
    pub routes: Routes,
}

impl Cluster {
    /// Returns the role and routing table that the server must apply. O(slots).
    pub fn desired_role(&self) -> DesiredRole {
        DesiredRole {
            is_primary: self.is_primary(),
            primary: self.followed(),
            holds_writes: self.holds_writes(),
            routes: self.routes(),
        }
    }

    /// Returns whether this node is a primary.
    pub fn is_primary(&self) -> bool {
        self.myself.is_primary()
    }

    /// Returns the address of this node's primary, if this node is a replica and has that address.
    pub fn followed(&self) -> Option<HostPort> {
        let is_known =
            |id: &NodeId| self.restart.suspension.is_none_or(|suspension| suspension.id != *id);
        let primary = self.myself.primary().filter(is_known);
        let primary = primary.and_then(|id| self.peers.get(&id));
        primary.map(|node| self.replication_address(node))
    }

    /// Returns the address at which replicas connect to `node`.
    pub(crate) fn replication_address(&self, node: &Node) -> HostPort {
        let (plain, encrypted) = self.ports(node);
        let (wanted, other) = if self.settings.replication_uses_tls {
            (encrypted, plain)
        } else {
            (plain, encrypted)
        };
        HostPort::new(node.address.ip.clone(), if wanted == 0 { other } else { wanted })
    }

    /// Returns the address of the server that owns `slot`, which may be this node.
    pub fn server_of(&self, slot: u16) -> Option<HostPort> {
        self.server_address(self.nodes().find(|node| node.slots.contains(slot))?)
    }

    /// Returns the address of the server that answers a query for `slot` if replicas may: this node for its own shard,
    /// otherwise the healthy replica that `turn` selects, or the owner if it has none.
    pub fn reader_of(&self, slot: u16, turn: u64) -> Option<HostPort> {
        let owner = self.nodes().find(|node| node.slots.contains(slot))?;
        if owner.id == self.myself.id || self.myself.follows(owner.id) {
            return self.server_address(&self.myself);
        }
        // A replica reports offset 0 until its first sync has finished.
        let is_healthy =
            |node: &&Node| node.health == Health::Fine && node.offset > 0 && !node.is_lost();
        let replicas: Vec<&Node> =
            self.peers.values().filter(|node| node.follows(owner.id)).filter(is_healthy).collect();
        let at = turn.checked_rem(replicas.len() as u64).and_then(|at| usize::try_from(at).ok());
        self.server_address(at.and_then(|at| replicas.get(at).copied()).unwrap_or(owner))
    }

    /// Returns the nodes whose address is known, including this one.
    pub fn members(&self) -> Vec<Member> {
        let member = |node: &Node| {
            Some(Member {
                id: node.id,
                shard: self.shard_of(node),
                address: self.server_address(node)?,
                is_self: node.id == self.myself.id,
                is_primary: node.is_primary(),
                has_slots: !node.slots.is_empty(),
                is_failing: node.health != Health::Fine,
            })
        };
        self.nodes().filter_map(member).collect()
    }

    pub(crate) fn server_address(&self, node: &Node) -> Option<HostPort> {
        let at = &node.address;
        let is_me = node.id == self.myself.id;
        let ip = if is_me && at.ip.is_empty() { "127.0.0.1" } else { &at.ip };
        (!ip.is_empty()).then(|| HostPort::new(ip, at.port))
    }

    /// Maps the address in a redirection to the address that nodes use, if it belongs to a member of the cluster.
    pub fn server_announced_as(&self, announced: &HostPort) -> Option<HostPort> {
        let node = self.nodes().filter(|node| !node.address.ip.is_empty()).find(|node| {
            let hosts = [node.ip_for(false), node.ip_for(true), &node.host_name];
            let ports: [u16; 2] = self.client_ports(node).into();
            hosts.contains(&announced.host.as_str()) && ports.contains(&announced.port)
        })?;
        Some(HostPort::new(node.address.ip.clone(), node.address.port))
    }

    /// Returns whether writes must be paused for a manual failover.
    pub fn holds_writes(&self) -> bool {
        self.failover_pause.is_some()
    }

    fn routes(&self) -> Routes {
        let is_down = !self.health_state.is_up();
        let held = self.held_slots();
        let rules = self.rules().clone();
        let previous_rules = self.placement.change.as_ref().map(|change| change.previous.clone());
        let mut routes = Routes { held, is_down, rules, previous_rules, ..Routes::default() };
        let mut indexes: BTreeMap<NodeId, NodeIndex> = BTreeMap::new();
        for (index, peer) in (0..).zip(self.peers.values()) {
            indexes.insert(peer.id, index);
            routes.nodes.push(self.endpoint_of(peer));
            let has_other = peer.ip_for(true) != peer.ip_for(false);
            if has_other && self.settings.endpoint == EndpointKind::Ip {
                routes.ipv6_hosts.insert(index, peer.ip_for(true).to_owned());
            }
            let Address { ip, port, other_port, .. } = &peer.address;
            if *port != 0 && *other_port != 0 {
                routes.migrate_ports.insert(HostPort::new(ip.clone(), *other_port), *port);
            }
            own(&mut routes, peer, Owner::Other(index));
        }
        own(&mut routes, &self.myself, Owner::Me);
        routes.primary = self.myself.primary().and_then(|id| indexes.get(&id).copied());
        for (&slot, one) in &self.moves {
            let open = indexes.get(&one.other()).map(|&other| match one {
                Move::To(_) => OpenSlot::MigratingTo(other),
                Move::From(_) => OpenSlot::ImportingFrom(other),
            });
            routes.open.extend(open.map(|open| (slot, open)));
        }
        routes
    }

    /// Returns the endpoint of a node as it is reported to clients.
    fn endpoint_of(&self, node: &Node) -> Endpoint {
        let host = match self.settings.endpoint {
            EndpointKind::Ip => node.ip_for(false).to_owned(),
            EndpointKind::HostName if node.host_name.is_empty() => "?".to_owned(),
            EndpointKind::HostName => node.host_name.clone(),
            EndpointKind::Unknown => String::new(),
        };
        let (port, tls_port) = self.client_ports(node);
        Endpoint { host, port, tls_port }
    }

    /// Returns the plaintext and TLS ports of a node as they are reported to clients.
    pub(crate) fn client_ports(&self, node: &Node) -> (u16, u16) {
        let [plain, encrypted] = node.client_ports;
        let own = self.ports(node);
        (if plain == 0 { own.0 } else { plain }, if encrypted == 0 { own.1 } else { encrypted })
    }

    /// Returns the plaintext and TLS ports of a node. A missing port is 0.
    fn ports(&self, node: &Node) -> (u16, u16) {
        let first = node.address.port;
        let other = node.address.other_port;
        if self.settings.is_encrypted { (other, first) } else { (first, other) }
    }
}

fn own(routes: &mut Routes, node: &Node, owner: Owner) {
    for (first, last) in node.slots.ranges() {
        let owners = routes.owners.get_mut(usize::from(first)..=usize::from(last));
        owners.unwrap_or_default().fill(owner);
    }
}
