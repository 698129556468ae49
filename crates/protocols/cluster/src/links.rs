//! Bus connections to and from other nodes.
//!
//! Each pair of nodes has two connections, one opened by each node. A node sends its own messages on its outbound
//! connection, and only replies on the inbound one. It therefore detects when it can receive from a peer but cannot
//! reach it. A primary then renews its lease on the inbound connection (`pings.rs`).

use crate::action::{Action, Level, LinkId};
use crate::brief::Baselines;
use crate::machine::{Cluster, TIMEOUT_MIN, UnsavedChanges};
use crate::node::{Handshake, Node};
use crate::wire::{Address, Body, Dialect, Header, Heartbeat, Message, Summary};
use base::{HostPort, Millis, NodeId};
use std::collections::VecDeque;
use std::sync::Arc;

/// The identity of a connection's remote end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The remote end has not identified itself yet.
    Unknown,
    /// A node in the handshake state, with its temporary ID.
    Handshake(NodeId),
    /// A known node.
    Node(NodeId),
}

/// A connection.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) end: End,
    /// Whether the remote end opened the connection.
    pub(crate) is_inbound: bool,
    /// Whether messages can be sent.
    pub(crate) is_open: bool,
    pub(crate) since: Millis,
    /// The remote IP address of the socket, followed by the local one.
    pub(crate) peer_ip: String,
    pub(crate) own_ip: String,
    /// The number of bytes waiting to be sent, and the memory allocated for them.
    pub(crate) unsent: (usize, usize),
    /// The send times of the pings that have no reply yet. Replies arrive in the same order.
    pub(crate) asked: VecDeque<Millis>,
    /// The dialect of the remote end, once it has sent a heartbeat on this connection. It is not stored per node,
    /// because a node can restart as another product under the same ID.
    pub(crate) dialect: Option<Dialect>,
    /// The remote end is a Redoubt node, which this node may have forgotten.
    pub(crate) is_redoubt: bool,
    pub(crate) baselines: Baselines,
    /// The summary in the last heartbeat from the remote end.
    pub(crate) summary: Option<Summary>,
}

impl Link {
    fn new(end: End, is_inbound: bool, now: Millis) -> Link {
        let peer_ip = String::new();
        let own_ip = String::new();
        Link {
            end,
            is_inbound,
            is_open: is_inbound,
            since: now,
            peer_ip,
            own_ip,
            unsent: (0, 0),
            asked: VecDeque::new(),
            dialect: None,
            is_redoubt: false,
            baselines: Baselines::default(),
            summary: None,
        }
    }
}

impl Cluster {
    /// Registers an inbound connection from `peer_ip` to `own_ip`.
    pub fn handle_accepted(&mut self, now: Millis, peer_ip: &str, own_ip: &str) -> LinkId {
        let id = self.fresh_link();
        let mut link = Link::new(End::Unknown, true, now);
        (link.peer_ip, link.own_ip) = (peer_ip.to_owned(), own_ip.to_owned());
        self.links.insert(id, link);
        id
    }

    /// Handles the completion of a `Connect` action. `own_ip` is the local address of the connection.
    pub fn handle_connected(&mut self, now: Millis, id: LinkId, own_ip: &str) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.is_open = true;
        own_ip.clone_into(&mut link.own_ip);
        if let End::Node(node) = link.end
            && let Some(peer) = self.peers.get_mut(&node)
        {
            peer.accepted_at = Some(now);
        }
        let kind = match link.end {
            End::Handshake(name)
                if self.handshakes.get(&name).is_some_and(|one| one.sends_meet) =>
            {
                Heartbeat::Meet
            }
            _ => Heartbeat::Ping,
        };
        self.send_heartbeat(now, id, kind);
        // The node may have missed the request.
        self.request_votes(&[id]);
        self.finish();
    }

    /// Handles a connection that was reset, has timed out or could not be opened.
    pub fn handle_failed(&mut self, now: Millis, id: LinkId) {
        if let Some(Link { end: End::Node(node), is_inbound, dialect, .. }) = self.forget_link(id) {
            if !is_inbound && let Some(peer) = self.peers.get_mut(&node) {
                peer.accepted_at = None;
            }
            self.check_exit(now, node, !is_inbound && dialect.is_some());
        }
        self.finish();
    }

    /// Records the used and allocated size of a connection's send buffer, and closes the connection if it exceeds the
    /// limit.
    pub fn handle_unsent(&mut self, id: LinkId, bytes: usize, memory: usize) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.unsent = (bytes, memory);
        let most = self.settings.link_bytes_max;
        if most == 0 || memory <= most {
            return;
        }
        let way = if link.is_inbound { "from" } else { "to" };
        let end = link.end;
        let peer_name = match end {
            End::Node(id) | End::Handshake(id) => id.to_string(),
            End::Unknown => String::new(),
        };
        self.overfull_links += 1;
        self.log(
            Level::Warning,
            format!("Freeing outbound cluster link {way} node {peer_name}: send buffer of {memory} bytes exceeds the limit of {most}"),
        );
        self.close(id);
        self.finish();
    }

    /// Closes a connection.
    pub(crate) fn close(&mut self, id: LinkId) {
        if self.forget_link(id).is_some() {
            self.cause(Action::Disconnect(id));
        }
    }

    fn forget_link(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.remove(&id)?;
        match link.end {
            End::Unknown => {}
            End::Handshake(name) => {
                if let Some(handshake) = self.handshakes.get_mut(&name) {
                    handshake.link = None;
                }
            }
            End::Node(name) => {
                if let Some(peer) = self.peers.get_mut(&name) {
                    let field =
                        if link.is_inbound { &mut peer.inbound } else { &mut peer.outbound };
                    *field = None;
                    if !peer.has_failed() {
                        self.schedule.check_at_next_tick();
                    }
                }
            }
        }
        Some(link)
    }

    /// Closes all connections with a node.
    pub(crate) fn close_links_of(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get(&node) else { return };
        for link in [peer.inbound, peer.outbound].into_iter().flatten() {
            self.close(link);
        }
    }

    /// Closes all inbound connections, so that peers reconnect and repeat their requests.
    pub(crate) fn close_inbound(&mut self) {
        let inbound = self.links.iter().filter(|(_, link)| link.is_inbound);
        let ids: Vec<LinkId> = inbound.map(|(&id, _)| id).collect();
        for id in ids {
            self.close(id);
        }
    }

    /// Makes this connection the only inbound connection of `node`, which has sent a message on it.
    pub(crate) fn bind_inbound(&mut self, id: LinkId, node: NodeId) {
        if let Some(Link { end: End::Node(other), .. }) = self.links.get(&id)
            && *other != node
            && let Some(other) = self.peers.get_mut(other)
        {
            other.inbound = None;
        }
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let former = peer.inbound.replace(id).filter(|&former| former != id);
        if let Some(former) = former {
            // The former connection is unbound first, because closing it would otherwise clear the new `inbound` of the
            // node.
            if let Some(link) = self.links.get_mut(&former) {
                link.end = End::Unknown;
            }
            self.close(former);
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.end = End::Node(node);
        }
    }

    /// Starts a handshake, unless one with that address is in progress. A handshake that fails is removed after its
    /// timeout.
    pub(crate) fn start_handshake(&mut self, now: Millis, address: Address, sends_meet: bool) {
        let is_known = |one: &Handshake| {
            (&one.address.ip, one.address.bus_port) == (&address.ip, address.bus_port)
        };
        if !self.handshakes.values().any(is_known) {
            let name = NodeId::generate(&mut self.random);
            let handshake = Handshake { address, since: now, sends_meet, link: None };
            self.handshakes.insert(name, handshake);
            self.next_tick = now;
        }
    }

    /// Returns the handshake timeout.
    pub(crate) fn handshake_timeout(&self) -> Millis {
        self.settings.node_timeout.max(TIMEOUT_MIN)
    }

    pub(crate) fn remove_handshake(&mut self, name: NodeId) {
        if let Some(link) = self.handshakes.remove(&name).and_then(|handshake| handshake.link) {
            self.close(link);
        }
    }

    /// Opens connections for pending handshakes, and removes handshakes that have timed out.
    pub(crate) fn maintain_handshakes(&mut self, now: Millis) {
        let handshake_timeout = self.handshake_timeout();
        let names: Vec<NodeId> = self.handshakes.keys().copied().collect();
        for name in names {
            let Some(handshake) = self.handshakes.get(&name) else { continue };
            if now.since(handshake.since) > handshake_timeout {
                self.remove_handshake(name);
            } else if handshake.link.is_none() {
                let to = HostPort::new(handshake.address.ip.clone(), handshake.address.bus_port);
                let link = self.connect(now, End::Handshake(name), to);
                if let Some(handshake) = self.handshakes.get_mut(&name) {
                    handshake.link = Some(link);
                }
            }
        }
    }

    /// Connects to nodes to which there is no connection, and closes connections that seem dead.
    pub(crate) fn maintain_links(&mut self, now: Millis) {
        let timeout = self.settings.node_timeout;
        let half = Millis(timeout.0 / 2);
        let is_longer =
            |since: Option<Millis>, span| since.is_none_or(|since| now.since(since) > span);
        let mut missing = Vec::new();
        let mut dead = Vec::new();
        for peer in self.peers.values() {
            let Some(id) = peer.outbound else {
                missing.extend((now >= peer.next_connect).then_some(peer.id));
                continue;
            };
            let Some(link) = self.links.get(&id) else { continue };
            // After a lost reply, every later reply would be matched to an earlier ping.
            let is_stuck = link.asked.front().is_some_and(|&at| now.since(at) > half);
            let is_silent = peer.pinged.is_some()
                && is_longer(peer.pinged, half)
                && is_longer(peer.last_received, half);
            if (is_silent || is_stuck) && now.since(link.since) > timeout {
                dead.push(id);
            }
        }
        for id in missing {
            self.connect_to(now, id);
        }
        for id in dead {
            self.close(id);
        }
    }

    /// Connects to a node, unless there is a connection or its address is unknown.
    pub(crate) fn connect_to(&mut self, now: Millis, id: NodeId) {
        let backoff = self.check_interval();
        let peer =
            self.peers.get_mut(&id).filter(|peer| peer.outbound.is_none() && !peer.is_lost());
        let Some(peer) = peer else { return };
        // Start the timeout now, in case the node never accepts the connection.
        peer.pinged.get_or_insert(now);
        // A node that returns connects to this one, and its first message ends the backoff.
        peer.next_connect = now + backoff;
        let to = HostPort::new(peer.address.ip.clone(), peer.address.bus_port);
        let link = self.connect(now, End::Node(id), to);
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.outbound = Some(link);
        }
    }

    fn connect(&mut self, now: Millis, end: End, to: HostPort) -> LinkId {
        let id = self.fresh_link();
        let mut link = Link::new(end, false, now);
        link.peer_ip.clone_from(&to.host);
        self.links.insert(id, link);
        self.cause(Action::Connect(id, to));
        id
    }

    /// Adds a node whose ID is known.
    pub(crate) fn add_peer(&mut self, node: Node) {
        if node.id != self.myself.id && !self.peers.contains_key(&node.id) {
            let added = Some(self.last_tick);
            let shard_epoch = self.current_epoch;
            self.peers.insert(node.id, Node { added, shard_epoch, ..node });
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
    }

    /// Removes a node, together with its failure reports and migrations.
    pub(crate) fn remove_peer(&mut self, id: NodeId) {
        self.close_links_of(id);
        self.peers.remove(&id);
        for node in self.nodes_mut() {
            node.reports.remove(&id);
        }
        self.moves.retain(|_, one| one.other() != id);
        self.changed(UnsavedChanges::Critical);
        self.role_changed();
    }

    /// Returns the connections to the peers that match the predicate.
    pub(crate) fn links_to(&self, matches: impl Fn(&Node) -> bool) -> Vec<LinkId> {
        self.peers.values().filter(|peer| matches(peer)).filter_map(|peer| peer.outbound).collect()
    }

    /// Sends a message to a node, if it is connected.
    pub(crate) fn send_to(&mut self, to: NodeId, header: Header, body: Body) {
        let link = self.peers.get(&to).and_then(|peer| peer.outbound);
        if let Some(link) = link {
            self.send(link, &Message::Full(Box::new(header), body));
        }
    }

    /// Sends a message to all connected nodes.
    pub(crate) fn broadcast(&mut self, body: Body) {
        let message = Message::Full(Box::new(self.header()), body);
        self.send_to_all(&self.links_to(|_| true), &message);
    }

    pub(crate) fn send_to_all(&mut self, links: &[LinkId], message: &Message) {
        let bytes: Arc<[u8]> = message.to_bytes().into();
        for &link in links {
            self.send_bytes(link, message.kind(), Arc::clone(&bytes));
        }
    }

    pub(crate) fn send(&mut self, link: LinkId, message: &Message) {
        self.send_bytes(link, message.kind(), message.to_bytes().into());
    }

    /// Sends an encoded message of type `kind`, unless the connection is not open yet or sending is suspended after a
    /// failed save.
    pub(crate) fn send_bytes(&mut self, link: LinkId, kind: u16, bytes: Arc<[u8]>) {
        if self.is_silent || !self.links.get(&link).is_some_and(|link| link.is_open) {
            return;
        }
        if let Some(count) = self.sent.get_mut(usize::from(kind)) {
            *count += 1;
        }
        self.cause(Action::Send(link, bytes));
    }
}
