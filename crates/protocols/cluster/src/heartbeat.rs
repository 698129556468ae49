//! Heartbeats (PING, PONG and MEET): the header and the extensions with which a node describes itself.

use crate::action::LinkId;
use crate::links::End;
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::Node;
use crate::wire::{Dialect, Extension, Flags, Gossip, Header, Heartbeat, MessageFlags, Summary};
use base::{Millis, NodeId};

impl Cluster {
    /// Builds the header that describes this node.
    pub(crate) fn header(&self) -> Header {
        let primary = self.my_primary().unwrap_or(&self.myself);
        let incomplete = self.is_incomplete();
        let withheld = self.withheld();
        let flags = self.myself.flags()
            | Flags::MYSELF
            | Flags::EXTENSIONS
            | Flags::LIGHT
            | Flags::NO_FAILOVER.when(self.is_unfit());
        let mut address = self.myself.address.clone();
        // Without an announced IP address, receivers use the source address of the connection.
        address.ip.clone_from(&self.settings.announced.ip);
        Header {
            sender: self.myself.id,
            primary: self.myself.primary(),
            current_epoch: self.current_epoch,
            epoch: primary.epoch,
            // Redis treats offset 0 as "not yet synced", and hides such a replica from clients.
            offset: match (incomplete, self.myself.is_primary()) {
                (true, _) => 0,
                (false, true) => self.myself.offset,
                (false, false) => self.myself.offset.max(1),
            },
            slots: primary.slots.without(&withheld),
            address,
            flags,
            finds_down: !self.health_state.is_up(),
            marks: MessageFlags::EXTENSIONS
                | MessageFlags::MOVES
                | MessageFlags::BRIEF
                | MessageFlags::RULES
                | MessageFlags::CANDIDATE.when(self.can_win(self.learned))
                | MessageFlags::FAST_FAILOVER.when(self.settings.fast_failover)
                | MessageFlags::LEDGER_OWNS.when(self.is_ledger_settled())
                | MessageFlags::RECOVERING
                    .when(self.ledger().is_some_and(|ledger| ledger.is_recovering))
                | MessageFlags::LOSSLESS.when(self.shard_role.is_some())
                | MessageFlags::DATABASES.when(self.settings.has_databases)
                | MessageFlags::PAUSED.when(self.is_write_paused())
                | MessageFlags::REWOUND.when(self.restart.has_rewound)
                | MessageFlags::REPAIRING.when(self.is_repairing(&self.myself))
                | MessageFlags::WITHHOLDS.when(!withheld.is_empty()),
        }
    }

    /// Sends a PING, PONG or MEET on a connection.
    pub(crate) fn send_heartbeat(&mut self, now: Millis, link: LinkId, kind: Heartbeat) {
        let gossip = self.gossip(now, link);
        self.send_gossip(now, link, kind, gossip, self.own_summary(), MessageFlags::default());
    }

    /// Replies to a ping. An outbound connection also carries PONGs that reply to nothing, so a reply on it is marked.
    pub(crate) fn reply_to_ping(&mut self, now: Millis, link: LinkId) {
        let is_outbound = self.links.get(&link).is_some_and(|link| !link.is_inbound);
        let marks = MessageFlags::REPLY.when(is_outbound);
        let gossip = self.gossip(now, link);
        self.send_gossip(now, link, Heartbeat::Pong, gossip, self.own_summary(), marks);
    }

    /// Sends this node's view of the node `about` to the peers that match the predicate.
    pub(crate) fn send_news(&mut self, now: Millis, about: NodeId, to: impl Fn(&Node) -> bool) {
        let Some(entry) = self.peers.get(&about).map(|node| self.gossip_entry(now, node)) else {
            return;
        };
        for link in self.links_to(|peer| peer.id != about && to(peer)) {
            self.send_gossip(
                now,
                link,
                Heartbeat::Pong,
                vec![entry.clone()],
                None,
                MessageFlags::default(),
            );
        }
    }

    fn send_gossip(
        &mut self,
        now: Millis,
        link: LinkId,
        kind: Heartbeat,
        gossip: Vec<Gossip>,
        summary: Option<Summary>,
        marks: MessageFlags,
    ) {
        let open = self.links.get(&link).filter(|link| link.is_open && !self.is_silent);
        let Some((end, dialect)) = open.map(|link| (link.end, link.dialect)) else { return };
        let to = match end {
            End::Node(id) => self.peers.get_mut(&id),
            _ => None,
        };
        let knows_extensions = to.as_ref().is_some_and(|peer| peer.knows_extensions);
        let id = to.as_ref().map(|peer| peer.id);
        if let Some(peer) = to
            && kind != Heartbeat::Pong
        {
            peer.pinged.get_or_insert(now);
        }
        if let Some(link) = self.links.get_mut(&link).filter(|_| kind != Heartbeat::Pong) {
            link.asked.push_back(now);
        }
        let mut extensions = self.extensions();
        extensions.retain(|one| knows_extensions || one.is_old());
        if dialect == Some(Dialect::Valkey) {
            extensions.extend(self.client_endpoint());
        }
        extensions.extend(self.moves_for(id));
        extensions.extend(self.grants_for(id));
        extensions.extend(self.versions_for(link));
        if self.links.get(&link).is_some_and(|link| link.is_redoubt) {
            extensions.extend(self.myself.history.clone().map(Extension::History));
            extensions.extend(self.myself.overrides.map(Extension::Overrides));
        }
        if !self.rules().is_empty() {
            extensions.push(Extension::Rules(self.rules().to_string()));
        }
        if knows_extensions {
            extensions.extend(self.forgotten_extensions(now));
        }
        let mut header = self.header();
        let denies_lease = id.is_some_and(|id| self.possible_successor(now, id).is_some());
        let confirms_data = id.is_some_and(|id| self.can_confirm_data_of(now, id));
        header.marks = header.marks
            | marks
            | MessageFlags::NO_LEASE.when(denies_lease)
            | MessageFlags::RECENT_DATA.when(confirms_data);
        let Some(state) = self.links.get_mut(&link) else { return };
        let message = state.baselines.encode(kind, header, extensions, gossip, summary);
        self.send(link, &message);
    }

    /// Broadcasts this node's state immediately.
    pub(crate) fn broadcast_state(&mut self, now: Millis) {
        self.send_state_to(now, |_| true);
    }

    /// Sends this node's state to the peers that match the predicate.
    pub(crate) fn send_state_to(&mut self, now: Millis, filter_by: impl Fn(&Node) -> bool) {
        for link in self.links_to(filter_by) {
            self.send_heartbeat(now, link, Heartbeat::Pong);
        }
    }

    fn extensions(&self) -> Vec<Extension> {
        let host = &self.myself.host_name;
        let human = &self.myself.human_name;
        let items = |text: &String, kind: fn(String) -> Extension| {
            (!text.is_empty()).then(|| kind(text.clone()))
        };
        let names = [items(host, Extension::HostName), items(human, Extension::HumanName)];
        let shard = Extension::Shard(self.shard_of(&self.myself));
        names.into_iter().flatten().chain([shard]).collect()
    }

    /// The addresses, ports and zone that this node announces for clients. Only for receivers with [`Dialect::Valkey`].
    pub(crate) fn client_endpoint(&self) -> Vec<Extension> {
        let [ipv4, ipv6] = &self.myself.client_ips;
        let [port, tls_port] = self.myself.client_ports;
        let extensions = [
            ipv4.parse().ok().map(Extension::ClientIpv4),
            ipv6.parse().ok().map(Extension::ClientIpv6),
            (port != 0).then_some(Extension::ClientPort(port)),
            (tls_port != 0).then_some(Extension::ClientTlsPort(tls_port)),
            (!self.myself.zone.is_empty()).then(|| Extension::Zone(self.myself.zone.clone())),
        ];
        extensions.into_iter().flatten().collect()
    }

    /// Returns extensions that propagate the CLUSTER FORGET commands run on this node.
    fn forgotten_extensions(&self, now: Millis) -> impl Iterator<Item = Extension> {
        let items =
            self.forgotten.iter().filter(move |(_, one)| one.is_propagated && one.until > now);
        items.map(move |(&id, one)| Extension::Forgotten {
            id,
            seconds: one.until.since(now).0.div_ceil(1000),
        })
    }

    /// Applies the extensions of a heartbeat. The first heartbeat on a connection may omit the client endpoint, because
    /// its sender has not seen this node's dialect yet.
    pub(crate) fn process_extensions(
        &mut self,
        now: Millis,
        sender: NodeId,
        items: Vec<Extension>,
        is_first: bool,
    ) {
        let Some(peer) = self.peers.get_mut(&sender) else { return };
        let announced = |peer: &Node| {
            let for_clients = (peer.client_ips.clone(), peer.client_ports);
            (peer.host_name.clone(), peer.human_name.clone(), for_clients, peer.shard)
        };
        let before = announced(peer);
        // A missing extension means that the node has no host name.
        peer.host_name = String::new();
        if !is_first {
            (peer.client_ips, peer.client_ports, peer.internal_secret) = Default::default();
            peer.zone.clear();
            peer.overrides = None;
        }
        let mut forgotten = Vec::new();
        for extension in items {
            match extension {
                Extension::HostName(name) => peer.host_name = name,
                Extension::HumanName(name) => peer.human_name = name,
                Extension::Shard(id) => peer.shard = Some(id),
                Extension::Forgotten { id, seconds } => forgotten.push((id, seconds)),
                Extension::ClientIpv4(ip) => peer.client_ips[0] = ip.to_string(),
                Extension::ClientIpv6(ip) => peer.client_ips[1] = ip.to_string(),
                Extension::ClientPort(port) => peer.client_ports[0] = port,
                Extension::ClientTlsPort(port) => peer.client_ports[1] = port,
                Extension::Zone(zone) => peer.zone = zone,
                Extension::Secret(secret) => peer.internal_secret = Some(secret),
                Extension::Overrides(digest) => peer.overrides = Some(digest),
                Extension::Rules(_)
                | Extension::Grant(_)
                | Extension::Moves(_)
                | Extension::Versions(_)
                | Extension::History(_)
                | Extension::Unknown(_) => {}
            }
        }
        if before != announced(peer) {
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
        for (id, seconds) in forgotten {
            let is_mine = self.myself.follows(id) || id == self.myself.id;
            if !is_mine && self.peers.contains_key(&id) {
                self.forget(now, id, Millis(seconds.saturating_mul(1000)), false);
            }
        }
    }
}
