//! Formats a node as a line of nodes.conf or CLUSTER NODES.

use crate::command::Client;
use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::{Handshake, Health, Node, Role};
use crate::wire::Address;
use base::{Millis, NodeId};
use std::fmt::Write;

impl Cluster {
    /// Formats the line of a node for `client`, or, without a client, for nodes.conf, which has more fields.
    pub(crate) fn line(&self, node: &Node, now: Millis, client: Option<&Client>) -> String {
        let is_me = node.id == self.myself.id;
        let is_for_file = client.is_none();
        let ip = client.map_or(&*node.address.ip, |client| node.ip_for(client.comes_by_ipv6()));
        let port = client.map_or(node.address.port, |client| self.port_for(node, client));
        let mut line = format!("{} {ip}:{port}@{}", node.id, node.address.bus_port);
        if !node.host_name.is_empty() {
            line.extend([",", &node.host_name]);
        }
        if is_for_file {
            self.add_fields(node, &mut line);
        }
        let (role, primary) = match node.role {
            Role::Primary => ("master", None),
            Role::Replica(primary) => ("slave", primary),
        };
        let flags = [
            ("myself", is_me),
            (role, true),
            ("fail?", node.health == Health::Suspect),
            ("fail", node.has_failed()),
            ("noaddr", node.is_lost() && !is_me),
            ("nofailover", node.no_failover),
        ];
        let flags: Vec<&str> =
            flags.iter().filter(|(_, holds)| *holds).map(|(name, _)| *name).collect();
        let known = primary.filter(|&id| is_for_file || self.node(id).is_some());
        let primary = known.map_or_else(|| "-".to_owned(), |id| id.to_string());
        let at = |at: Option<Millis>| at.map_or(0, |at| self.unix(now, at));
        let is_linked = is_me || node.outbound.is_some();
        let _infallible = write!(
            line,
            " {} {primary} {} {} {} {}",
            flags.join(","),
            at(node.pinged),
            at(node.last_pong),
            self.epoch_of(node),
            if is_linked { "connected" } else { "disconnected" },
        );
        if !node.slots.is_empty() {
            let _infallible = write!(line, " {}", node.slots);
        }
        if is_me {
            for (slot, one) in &self.moves {
                let (sign, id) = match one {
                    Move::To(id) => ("->-", id),
                    Move::From(id) => ("-<-", id),
                };
                let _infallible = write!(line, " [{slot}{sign}{id}]");
            }
        }
        line
    }

    /// Appends the fields that Redis 7.2 added to nodes.conf, except those that can be derived.
    fn add_fields(&self, node: &Node, line: &mut String) {
        let mut fields = Vec::new();
        if node.shard.is_some_and(|shard| shard != self.usual_shard(node)) {
            fields.push(format!("shard-id={}", self.shard_of(node)));
        }
        if !node.human_name.is_empty() {
            fields.push(format!("nodename={}", node.human_name));
        }
        for (name, ip) in ["client-ipv4", "client-ipv6"].iter().zip(&node.client_ips) {
            if !ip.is_empty() {
                fields.push(format!("{name}={ip}"));
            }
        }
        for (name, port) in ["client-tcp-port", "client-tls-port"].iter().zip(node.client_ports) {
            if port != 0 {
                fields.push(format!("{name}={port}"));
            }
        }
        if node.host_name.is_empty() && !fields.is_empty() {
            line.push(',');
        }
        for field in &fields {
            line.extend([",", field]);
        }
    }

    /// Formats the line of a node that is in the handshake state.
    pub(crate) fn handshake_line(&self, now: Millis, id: NodeId, handshake: &Handshake) -> String {
        let Address { ip, port, bus_port, .. } = &handshake.address;
        let since = self.unix(now, handshake.since);
        let link = if handshake.link.is_some() { "connected" } else { "disconnected" };
        format!("{id} {ip}:{port}@{bus_port} handshake - {since} 0 0 {link}")
    }

    /// Formats a node for the log: its ID, and its human-readable name if it has one.
    pub(crate) fn display_name(&self, id: NodeId) -> String {
        match self.node(id) {
            Some(node) if !node.human_name.is_empty() => format!("{id} ({})", node.human_name),
            _ => id.to_string(),
        }
    }

    /// Returns the config epoch of a node, or of its primary if it is a replica.
    pub(crate) fn epoch_of(&self, node: &Node) -> u64 {
        node.primary().and_then(|id| self.node(id)).unwrap_or(node).epoch
    }

    /// Returns the shard ID that a node announces, or else that of its primary.
    pub(crate) fn shard_of(&self, node: &Node) -> NodeId {
        node.shard.unwrap_or_else(|| self.usual_shard(node))
    }

    fn usual_shard(&self, node: &Node) -> NodeId {
        let primary = node.primary().and_then(|id| self.node(id));
        primary.map_or(node.id, |primary| primary.shard.unwrap_or(primary.id))
    }
}
