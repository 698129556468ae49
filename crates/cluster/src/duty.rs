//! What the server is to do, as the cluster stands.
//!
//! It is told as a whole, whenever it may have changed: whoever does it late does what holds then.

use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::Node;
use crate::routes::{Endpoint, NodePlace, Open, Owner, Routes};
use crate::settings::EndpointKind;
use crate::wire::Address;
use base::{HostPort, NodeId};
use std::collections::BTreeMap;

/// What the server is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duty {
    /// Whom it follows, if it is a replica. A port of 0 means that nobody knows where that one is.
    pub primary: Option<HostPort>,
    /// Whether writes stand still, for a replica that takes its place.
    pub holds_writes: bool,
    /// Which commands it serves, and where it sends others.
    pub routes: Routes,
}

impl Cluster {
    /// What the server is to do. O(slots).
    pub fn duty(&self) -> Duty {
        Duty { primary: self.followed(), holds_writes: self.holds_writes(), routes: self.routes() }
    }

    /// Whom this node follows, if it is a replica.
    pub fn followed(&self) -> Option<HostPort> {
        (!self.myself.is_primary()).then(|| {
            let is_known = |id: &NodeId| self.moved.is_none_or(|moved| moved.id != *id);
            let primary = self.myself.primary().filter(is_known);
            let primary = primary.and_then(|id| self.peers.get(&id));
            let at = |primary: &Node| {
                let (plain, encrypted) = self.ports(primary);
                let (wanted, other) = if self.settings.follows_encrypted {
                    (encrypted, plain)
                } else {
                    (plain, encrypted)
                };
                let port = if wanted == 0 { other } else { wanted };
                HostPort::new(primary.address.ip.clone(), port)
            };
            primary.map_or_else(|| HostPort::new("", 0), at)
        })
    }

    /// Where the server of that slot is, this one included.
    pub fn server_of(&self, slot: u16) -> Option<HostPort> {
        let owner = self.nodes().find(|node| node.slots.contains(slot))?;
        let (at, is_me) = (&owner.address, owner.id == self.myself.id);
        let ip = if is_me && at.ip.is_empty() { "127.0.0.1" } else { &at.ip };
        (!ip.is_empty()).then(|| HostPort::new(ip, at.port))
    }

    /// The address at which nodes reach the node that a redirection names, if it is a member of the cluster.
    pub fn server_announced_as(&self, announced: &HostPort) -> Option<HostPort> {
        let node = self.nodes().filter(|node| !node.address.ip.is_empty()).find(|node| {
            let hosts = [node.ip_for(false), node.ip_for(true), &node.host_name];
            let ports: [u16; 2] = self.client_ports(node).into();
            hosts.contains(&announced.host.as_str()) && ports.contains(&announced.port)
        })?;
        Some(HostPort::new(node.address.ip.clone(), node.address.port))
    }

    /// Whether writes stand still, for a replica that takes this node's place.
    pub fn holds_writes(&self) -> bool {
        self.yielding.is_some()
    }

    fn routes(&self) -> Routes {
        let (is_down, held) = (!self.standing.is_up(), self.held_slots());
        let mut routes = Routes { held, is_down, ..Routes::default() };
        let mut places: BTreeMap<NodeId, NodePlace> = BTreeMap::new();
        for (place, peer) in (0..).zip(self.peers.values()) {
            places.insert(peer.id, place);
            routes.nodes.push(self.endpoint_of(peer));
            let has_other = peer.ip_for(true) != peer.ip_for(false);
            if has_other && self.settings.endpoint == EndpointKind::Ip {
                routes.ipv6_hosts.insert(place, peer.ip_for(true).to_owned());
            }
            let Address { ip, port, other_port, .. } = &peer.address;
            if *port != 0 && *other_port != 0 {
                routes.migrate_ports.insert(HostPort::new(ip.clone(), *other_port), *port);
            }
            own(&mut routes, peer, Owner::Other(place));
        }
        own(&mut routes, &self.myself, Owner::Me);
        routes.primary = self.myself.primary().and_then(|id| places.get(&id).copied());
        for (&slot, one) in &self.moves {
            let open = places.get(&one.other()).map(|&other| match one {
                Move::To(_) => Open::MigratingTo(other),
                Move::From(_) => Open::ImportingFrom(other),
            });
            routes.open.extend(open.map(|open| (slot, open)));
        }
        routes
    }

    /// Where clients are told that a node is.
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

    /// The ports of a node as clients are told them.
    pub(crate) fn client_ports(&self, node: &Node) -> (u16, u16) {
        let ([plain, encrypted], own) = (node.client_ports, self.ports(node));
        (if plain == 0 { own.0 } else { plain }, if encrypted == 0 { own.1 } else { encrypted })
    }

    /// The port of a node for clients without TLS, and that for those with it; 0 if there is none.
    fn ports(&self, node: &Node) -> (u16, u16) {
        let (first, other) = (node.address.port, node.address.other_port);
        if self.settings.is_encrypted { (other, first) } else { (first, other) }
    }
}

fn own(routes: &mut Routes, node: &Node, owner: Owner) {
    for slot in node.slots.iter() {
        if let Some(place) = routes.owners.get_mut(usize::from(slot)) {
            *place = owner;
        }
    }
}
