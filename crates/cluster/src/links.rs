//! Connections to and from other nodes, and who is at their ends.
//!
//! Every two nodes have two connections, each opened by one of them. What a node has to say goes out on its own;
//! on the other's it only answers. So a node that hears another can speak to it, too, or finds out that it cannot.

use crate::action::{Action, Level, LinkId};
use crate::machine::{Cluster, PATIENCE_MIN, Unsaved};
use crate::node::{Node, Stranger};
use crate::wire::{Address, Body, Dialect, Greeting, Header, Message};
use base::{HostPort, Millis, NodeId};
use std::collections::VecDeque;
use std::sync::Arc;

/// Who is at the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It has not said so yet.
    Unknown,
    /// The stranger of that made-up id.
    Stranger(NodeId),
    /// That node.
    Node(NodeId),
}

/// A connection.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) end: End,
    /// Whether the other end has opened it.
    pub(crate) is_inbound: bool,
    /// Whether messages can be sent.
    pub(crate) is_open: bool,
    pub(crate) since: Millis,
    /// The address of the other end, and ours, as the sockets have them.
    pub(crate) peer_ip: String,
    pub(crate) own_ip: String,
    /// Bytes that wait to be sent, and those of memory that they take.
    pub(crate) unsent: (usize, usize),
    /// When the pings were sent that are not answered yet. Answers come in their order.
    pub(crate) asked: VecDeque<Millis>,
    /// The dialect of the other end, once it has sent a greeting here. It is not stored per node, because a node can restart
    /// as another product under the same ID.
    pub(crate) dialect: Option<Dialect>,
}

impl Link {
    fn new(end: End, is_inbound: bool, now: Millis) -> Link {
        let (peer_ip, own_ip) = (String::new(), String::new());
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
        }
    }
}

impl Cluster {
    /// Somebody has connected, from `peer_ip` to `own_ip`.
    pub fn handle_accepted(&mut self, now: Millis, peer_ip: &str, own_ip: &str) -> LinkId {
        let id = self.fresh_link();
        let mut link = Link::new(End::Unknown, true, now);
        (link.peer_ip, link.own_ip) = (peer_ip.to_owned(), own_ip.to_owned());
        self.links.insert(id, link);
        id
    }

    /// A connection that `Connect` asked for is open; `own_ip` is our address there.
    pub fn handle_connected(&mut self, now: Millis, id: LinkId, own_ip: &str) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.is_open = true;
        own_ip.clone_into(&mut link.own_ip);
        let kind = match link.end {
            End::Stranger(name) if self.strangers.get(&name).is_some_and(|one| one.is_to_meet) => {
                Greeting::Meet
            }
            _ => Greeting::Ping,
        };
        self.greet(now, id, kind);
        self.ask_latecomer(id);
        self.finish();
    }

    /// A connection was closed by the other end, or could not be opened.
    pub fn handle_closed(&mut self, id: LinkId) {
        self.forget_link(id);
    }

    /// So much waits to be sent on a connection: bytes, and those of memory that they take.
    pub fn handle_unsent(&mut self, id: LinkId, bytes: usize, memory: usize) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.unsent = (bytes, memory);
        let most = self.settings.link_bytes_max;
        if most == 0 || memory <= most {
            return;
        }
        let (way, end) = (if link.is_inbound { "from" } else { "to" }, link.end);
        let who = match end {
            End::Node(id) | End::Stranger(id) => id.to_string(),
            End::Unknown => String::new(),
        };
        self.overfull_links += 1;
        self.log(
            Level::Warning,
            format!("Freeing outbound cluster link {way} node {who}: {memory} bytes wait, more than {most}"),
        );
        self.close(id);
        self.finish();
    }

    /// Closes a connection of ours.
    pub(crate) fn close(&mut self, id: LinkId) {
        if self.forget_link(id) {
            self.cause(Action::Disconnect(id));
        }
    }

    fn forget_link(&mut self, id: LinkId) -> bool {
        let Some(link) = self.links.remove(&id) else { return false };
        match link.end {
            End::Unknown => {}
            End::Stranger(name) => {
                if let Some(stranger) = self.strangers.get_mut(&name) {
                    stranger.link = None;
                }
            }
            End::Node(name) => {
                if let Some(peer) = self.peers.get_mut(&name) {
                    let place =
                        if link.is_inbound { &mut peer.inbound } else { &mut peer.outbound };
                    *place = None;
                }
            }
        }
        true
    }

    /// Closes whatever connections a node has with this one.
    pub(crate) fn close_links_of(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get(&node) else { return };
        for link in [peer.inbound, peer.outbound].into_iter().flatten() {
            self.close(link);
        }
    }

    /// Closes what others have opened: they open it again, and ask anew.
    pub(crate) fn close_inbound(&mut self) {
        let inbound = self.links.iter().filter(|(_, link)| link.is_inbound);
        let ids: Vec<LinkId> = inbound.map(|(&id, _)| id).collect();
        for id in ids {
            self.close(id);
        }
    }

    /// That node has said something on a connection which it has opened: it is its only one from now on.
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
            if let Some(link) = self.links.get_mut(&former) {
                link.end = End::Unknown;
            }
            self.close(former);
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.end = End::Node(node);
        }
    }

    /// Begins to meet somebody, unless that is under way. What goes wrong ends with the time for it.
    pub(crate) fn begin_to_meet(&mut self, now: Millis, address: Address, is_to_meet: bool) {
        let is_known = |one: &Stranger| {
            (&one.address.ip, one.address.bus_port) == (&address.ip, address.bus_port)
        };
        if !self.strangers.values().any(is_known) {
            let name = NodeId::generate(&mut self.random);
            let stranger = Stranger { address, since: now, is_to_meet, link: None };
            self.strangers.insert(name, stranger);
            self.next_tick = now;
        }
    }

    /// How long a stranger is waited for.
    pub(crate) fn patience(&self) -> Millis {
        self.settings.node_timeout.max(PATIENCE_MIN)
    }

    pub(crate) fn forget_stranger(&mut self, name: NodeId) {
        if let Some(link) = self.strangers.remove(&name).and_then(|stranger| stranger.link) {
            self.close(link);
        }
    }

    /// Connects to those who are to be met, and gives up who has not answered for long.
    pub(crate) fn tend_strangers(&mut self, now: Millis) {
        let patience = self.patience();
        let names: Vec<NodeId> = self.strangers.keys().copied().collect();
        for name in names {
            let Some(stranger) = self.strangers.get(&name) else { continue };
            if now.since(stranger.since) > patience {
                self.forget_stranger(name);
            } else if stranger.link.is_none() {
                let to = HostPort::new(stranger.address.ip.clone(), stranger.address.bus_port);
                let link = self.connect(now, End::Stranger(name), to);
                if let Some(stranger) = self.strangers.get_mut(&name) {
                    stranger.link = Some(link);
                }
            }
        }
    }

    /// Connects to nodes to which there is no connection, and closes connections that seem dead.
    pub(crate) fn tend_links(&mut self, now: Millis) {
        let timeout = self.settings.node_timeout;
        let half = Millis(timeout.0 / 2);
        let names: Vec<NodeId> = self.peers.keys().copied().collect();
        for name in names {
            let Some(peer) = self.peers.get_mut(&name) else { continue };
            let Some(id) = peer.outbound else {
                if !peer.is_lost() {
                    let to = HostPort::new(peer.address.ip.clone(), peer.address.bus_port);
                    // Its silence counts from here on, should it not even accept.
                    peer.pinged.get_or_insert(now);
                    let link = self.connect(now, End::Node(name), to);
                    if let Some(peer) = self.peers.get_mut(&name) {
                        peer.outbound = Some(link);
                    }
                }
                continue;
            };
            let is_longer =
                |since: Option<Millis>, span| since.is_none_or(|since| now.since(since) > span);
            let link = self.links.get(&id);
            let since = link.map(|link| link.since);
            // One ping that is never answered would have every later answer count for an earlier ping.
            let oldest = link.and_then(|link| link.asked.front().copied());
            let is_stuck = oldest.is_some_and(|at| now.since(at) > half);
            let is_silent = peer.pinged.is_some()
                && is_longer(peer.pinged, half)
                && is_longer(peer.heard, half);
            if (is_silent || is_stuck) && is_longer(since, timeout) {
                self.close(id);
            }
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

    /// Takes a node in whose id is known.
    pub(crate) fn add_peer(&mut self, node: Node) {
        if node.id != self.myself.id && !self.peers.contains_key(&node.id) {
            self.peers.insert(node.id, node);
            self.changed(Unsaved::Knowledge);
            self.duty_changed();
        }
    }

    /// Forgets a node, and whatever is known through it.
    pub(crate) fn remove_peer(&mut self, id: NodeId) {
        self.close_links_of(id);
        self.peers.remove(&id);
        for node in self.nodes_mut() {
            node.reports.remove(&id);
        }
        self.moves.retain(|_, one| one.other() != id);
        self.changed(Unsaved::Promises);
        self.duty_changed();
    }

    /// Sends a message to a node, if there is a connection to it.
    pub(crate) fn tell(&mut self, to: NodeId, header: Header, body: Body) {
        let link = self.peers.get(&to).and_then(|peer| peer.outbound);
        if let Some(link) = link {
            self.send(link, &Message::Full(Box::new(header), body));
        }
    }

    /// Sends a message to all nodes to which there is a connection.
    pub(crate) fn tell_all(&mut self, body: Body) {
        let message = Message::Full(Box::new(self.header()), body);
        let kind = message.kind();
        let bytes: Arc<[u8]> = message.to_bytes().into();
        let links: Vec<LinkId> = self.peers.values().filter_map(|peer| peer.outbound).collect();
        for link in links {
            self.send_bytes(link, kind, Arc::clone(&bytes));
        }
    }

    pub(crate) fn send(&mut self, link: LinkId, message: &Message) {
        self.send_bytes(link, message.kind(), message.to_bytes().into());
    }

    /// Sends bytes of a message of that kind, unless the connection is not open yet or this node must be silent.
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
