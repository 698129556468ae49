//! The peers of a server with `active-replica` and no `region-name`.
//!
//! Replication needs every region to have every other as a peer, but `KeyDB` also accepts a ring, a one-sided pair and
//! a list that includes the server itself. Servers therefore [announce](announcement) their lists to each other, and
//! each one derives the [group](graph) from them. Announcements have their own links, because they decide which
//! replication links exist.
//!
//! A server is identified by its run ID where that is available, because its address can depend on the observer. A list
//! counts only if its own server has sent it, so outdated lists do not circulate.

mod announcement;
mod contact;
mod file;
mod graph;

pub(super) use announcement::Announcement;

use crate::event::LinkEvent;
use crate::service::{Service, region_name};
use activeactive::PEERS_MAX;
use announcement::{Entry, parse_address};
use base::{HostPort, Millis, clock};
use conf::{RegionPeer, Settings};
use contact::{Contact, Outcome};
use engine::services::PeerStatus;
use file::PeerFile;
use graph::{Graph, Set, only};
use resp::{Protocol, Writer};
use std::sync::Arc;

/// The maximum number of contacts. The index after the last one stands for this server in a [`Set`].
const CONTACTS_MAX: usize = 32;
const OWN: usize = CONTACTS_MAX;
/// The longest time for which a change of the peers waits for replies. A link reconnects within 1 s.
const SETTLE_TIMEOUT: Millis = Millis(2_000);
/// The time without an announcement after which a server counts as unreachable.
const SILENCE_MAX: Millis = Millis(3_000);
const TOO_MANY: &str =
    "more than 5 servers are connected through replicaof; remove servers until 5 remain";

#[derive(Debug)]
pub(super) struct Membership {
    service: Arc<Service>,
    contacts: Vec<Contact>,
    own: Announcement,
    file: PeerFile,
    /// The peers of the previous run. They are members until they or another member have sent an announcement.
    previous: Vec<HostPort>,
    /// The peers, sorted, or `None` until they have been determined.
    peers: Option<Vec<HostPort>>,
    /// The members that exceed the limit.
    excess: Vec<HostPort>,
    /// Since when the members have differed from `peers` and `excess`.
    changed_at: Option<Millis>,
}

impl Membership {
    pub(super) fn new(service: &Arc<Service>) -> Membership {
        let file = PeerFile::load(service.node.settings().group_port());
        Membership {
            service: Arc::clone(service),
            contacts: Vec::new(),
            own: Announcement { run_id: region_name(&service.node), ..Announcement::default() },
            previous: file.addresses.clone(),
            file,
            peers: None,
            excess: Vec::new(),
            changed_at: None,
        }
    }

    /// Returns the other regions, or `None` during the discovery after a start. Call this at every tick.
    pub(super) fn update(&mut self) -> Option<Vec<RegionPeer>> {
        if !self.settings().replicaof_names_a_region() {
            return Some(self.settings().peer_regions());
        }
        let now = clock::monotonic();
        self.read_settings(now);
        let referenced = self.add_referenced(now);
        let (graph, group) = self.group(now);
        let listed = graph.listed_by(group);
        for (index, contact) in self.contacts.iter_mut().enumerate() {
            contact.was_listed |= listed & only(index) != 0;
        }
        self.select_peers(group, referenced, now);
        if self.changed_at.is_none() {
            let learned = self.contacts_in(group).filter(|member| !member.is_listed);
            self.file.store(learned.map(|member| member.address.clone()).collect());
        }
        self.update_announcement(group);
        self.remove_unused(group, referenced);
        for contact in &mut self.contacts {
            contact.announce(&self.service, &self.own, now);
        }
        let peer = |address: &HostPort| RegionPeer { name: None, addresses: vec![address.clone()] };
        Some(self.peers.as_ref()?.iter().map(peer).collect())
    }

    /// Handles the event of a link. Returns false if the link does not carry announcements.
    pub(super) fn handle(&mut self, id: u64, event: &LinkEvent) -> bool {
        let contact = self.contacts.iter_mut().find(|contact| contact.link_id == id);
        contact.map(|contact| contact.handle(event, clock::monotonic())).is_some()
    }

    /// Records the announcement of a server whose connection comes from `source`, and returns the reply.
    pub(super) fn receive(&mut self, announcement: &Announcement, source: &str) -> Vec<u8> {
        // Before the first tick, the reply would have an empty list, which could split the group.
        if self.own.port == 0 {
            self.update();
        }
        let now = clock::monotonic();
        let run_id = Some(&announcement.run_id);
        let mut is_reached = announcement.run_id == self.own.run_id;
        for contact in self.contacts.iter_mut().filter(|other| other.run_id.as_ref() == run_id) {
            contact.record(announcement.clone(), now);
            is_reached |= contact.is_listed || contact.outcome == Outcome::Replied;
        }
        if !is_reached
            && self.settings().discovers_regions()
            && let Some(address) = announcement.address(source)
            && let Some(index) = self.add(address, None, now)
            // Behind NAT, the address can belong to another server. Only the reply of the link is reliable.
            && self.contacts[index].connection.is_none()
        {
            self.contacts[index].record(announcement.clone(), now);
        }
        let mut reply = Vec::new();
        Writer::new(&mut reply, Protocol::Resp2).bulk(self.own.to_bytes());
        reply
    }

    /// Returns why a server that is not a peer is refused. The text is shown on that server.
    pub(super) fn refusal(&self) -> &'static str {
        if !self.excess.is_empty() {
            TOO_MANY
        } else if self.settings().discovers_regions() {
            "the peer has not connected to this server; if this persists, check its masterauth, and set \
             replica-announce-ip and replica-announce-port to an address that it can reach"
        } else {
            "the peer has not connected to this server; it needs replicaof with this address"
        }
    }

    /// Returns the state of the members that exceed the limit.
    pub(super) fn excess(&self) -> impl Iterator<Item = PeerStatus> {
        self.excess.iter().map(|address| PeerStatus {
            name: address.to_string(),
            address: address.to_string(),
            link: "down",
            error: TOO_MANY.to_owned(),
            ..PeerStatus::default()
        })
    }

    fn settings(&self) -> &Settings {
        self.service.node.settings()
    }

    fn read_settings(&mut self, now: Millis) {
        let regions = self.settings().peer_regions();
        let listed: Vec<_> = regions.into_iter().flat_map(|peer| peer.addresses).collect();
        // An empty `region-peers` has the same effect as REPLICAOF NO ONE.
        if listed.is_empty() && self.contacts.iter().any(|contact| contact.is_listed) {
            self.settings().active_replica_detached.set(true);
        }
        if !self.settings().discovers_regions() {
            self.previous.clear();
        }
        for address in [listed.clone(), self.previous.clone()].concat() {
            self.add(address, None, now);
        }
        for contact in &mut self.contacts {
            contact.is_listed = listed.contains(&contact.address);
        }
    }

    /// Returns the index of the contact with `address`, which is created if there is capacity.
    fn add(&mut self, address: HostPort, run_id: Option<String>, now: Millis) -> Option<usize> {
        self.position(&address).or_else(|| {
            (self.contacts.len() < CONTACTS_MAX).then(|| {
                self.contacts.push(Contact::new(address, run_id, now));
                self.contacts.len() - 1
            })
        })
    }

    fn position(&self, address: &HostPort) -> Option<usize> {
        self.contacts.iter().position(|contact| contact.address == *address)
    }

    /// Returns the server with `run_id`: this one, or the contact with its best address.
    fn find(&self, run_id: Option<&String>) -> Option<usize> {
        if *run_id? == self.own.run_id {
            return Some(OWN);
        }
        let all = self.contacts.iter().enumerate();
        all.filter(|(_, contact)| contact.run_id.as_ref() == run_id)
            .min_by_key(|(_, contact)| (!contact.is_listed, contact.outcome != Outcome::Replied))
            .map(|(index, _)| index)
    }

    /// Returns the server that the contact `index` leads to.
    fn server(&self, index: usize) -> usize {
        self.find(self.contacts[index].run_id.as_ref()).unwrap_or(index)
    }

    fn resolve(&self, entry: &Entry) -> Option<usize> {
        self.find(entry.run_id.as_ref())
            .or_else(|| Some(self.server(self.position(&parse_address(&entry.address)?)?)))
    }

    fn contacts_in(&self, set: Set) -> impl Iterator<Item = &Contact> {
        let all = self.contacts.iter().enumerate();
        all.filter(move |(index, _)| set & only(*index) != 0).map(|(_, contact)| contact)
    }

    /// Returns the servers of the contacts that satisfy `condition`.
    fn servers(&self, condition: impl Fn(&Contact) -> bool) -> Set {
        let all = self.contacts.iter().enumerate().filter(|(_, contact)| condition(contact));
        all.fold(0, |set, (index, _)| set | only(self.server(index)))
    }

    /// Returns the lists of all servers, and the members.
    fn group(&mut self, now: Millis) -> (Graph, Set) {
        let listed = self.servers(|contact| contact.is_listed);
        let mut graph = Graph { lists: vec![0; OWN + 1], expired: 0, unknown: 0 };
        if !self.settings().discovers_regions() {
            return (graph, listed | only(OWN));
        }
        graph.lists[OWN] = listed;
        let timeout = Millis(self.settings().repl_timeout.get().unsigned_abs() * 1_000);
        for (index, contact) in self.contacts.iter().enumerate() {
            // A server that was removed from the lists after it stopped is not expected to return.
            let limit = if contact.was_listed { timeout.min(SILENCE_MAX) } else { timeout };
            if now.since(contact.seen_at) > limit {
                graph.expired |= only(index);
            }
            match &contact.announcement {
                None => graph.unknown |= only(index),
                Some(announcement) if self.server(index) == index => {
                    let servers = announcement.listed.iter().filter_map(|one| self.resolve(one));
                    graph.lists[index] = servers.fold(0, |set, server| set | only(server));
                }
                Some(_) => {}
            }
        }
        let group = graph.group(OWN);
        if self.contacts_in(group).any(|contact| contact.announcement.is_some()) {
            self.previous.clear();
        }
        let awaited = self.servers(|contact| {
            contact.announcement.is_none() && self.previous.contains(&contact.address)
        });
        (graph, group | awaited)
    }

    /// Adds contacts for the servers that the members have announced. Returns the contacts that they refer to.
    fn add_referenced(&mut self, now: Millis) -> Set {
        if !self.settings().discovers_regions() {
            return 0;
        }
        let (_, group) = self.group(now);
        let mut entries = Vec::new();
        for contact in self.contacts_in(group) {
            let Some(announcement) = &contact.announcement else { continue };
            let is_current = now.since(contact.seen_at) <= SILENCE_MAX;
            let learned = announcement.learned.iter().filter(|_| is_current);
            entries.extend(announcement.listed.iter().chain(learned).take(CONTACTS_MAX).cloned());
        }
        let indexes = entries.into_iter().filter_map(|Entry { address, run_id }| {
            self.find(run_id.as_ref()).or_else(|| self.add(parse_address(&address)?, run_id, now))
        });
        indexes.fold(0, |set, index| set | only(index))
    }

    /// Makes the members the peers, once the `referenced` contacts have replied or had the time to.
    fn select_peers(&mut self, group: Set, referenced: Set, now: Millis) {
        let mut members: Vec<_> = self.contacts_in(group).collect();
        // A server that exceeds the limit must not displace a peer.
        let is_peer = |address| self.peers.as_ref().is_some_and(|peers| peers.contains(address));
        members.sort_by_key(|member| (!is_peer(&member.address), !member.is_listed));
        let mut peers: Vec<_> = members.iter().map(|member| member.address.clone()).collect();
        let excess = peers.split_off(peers.len().min(PEERS_MAX));
        peers.sort();
        if self.peers.as_ref() == Some(&peers) && self.excess == excess {
            self.changed_at = None;
            return;
        }
        // After a start, a server that lists this one may not have reconnected yet.
        let is_uninformed = self.peers.is_none()
            && self.settings().discovers_regions()
            && members.iter().all(|member| member.announcement.is_none());
        let is_settled = self.contacts_in(group | referenced).all(Contact::is_settled);
        let waited = now.since(*self.changed_at.get_or_insert(now));
        if (is_uninformed || !is_settled) && waited < SETTLE_TIMEOUT {
            return;
        }
        self.log_changes(&peers, &excess);
        (self.peers, self.excess, self.changed_at) = (Some(peers), excess, None);
    }

    fn log_changes(&self, peers: &[HostPort], excess: &[HostPort]) {
        let before = self.peers.as_deref().unwrap_or_default();
        for address in peers.iter().filter(|address| !before.contains(address)) {
            tracing::info!("Added the peer {address}");
        }
        for address in before.iter().filter(|address| !peers.contains(address)) {
            tracing::info!("Removed the peer {address}");
        }
        for address in excess.iter().filter(|address| !self.excess.contains(address)) {
            tracing::warn!("Cannot replicate to {address}: {TOO_MANY}");
        }
    }

    fn update_announcement(&mut self, group: Set) {
        let settings = self.settings();
        let port = u16::try_from(settings.replica_announce_port.get()).ok();
        let announced = if settings.discovers_regions() { group } else { 0 };
        let entries = |is_listed| {
            let contacts = self.contacts_in(announced);
            contacts.filter(|contact| contact.is_listed == is_listed).map(Contact::entry).collect()
        };
        self.own = Announcement {
            run_id: self.own.run_id.clone(),
            host: settings.replica_announce_ip.string(),
            port: port.filter(|port| *port > 0).unwrap_or_else(|| settings.group_port()),
            listed: entries(true),
            learned: entries(false),
        };
    }

    fn remove_unused(&mut self, group: Set, referenced: Set) {
        // All addresses of a member are tried until one of them works.
        let is_used = |(index, contact): (usize, &Contact)| {
            let server = self.server(index);
            let is_alternative = group & only(server) != 0
                && self.contacts.get(server).is_some_and(|best| !best.is_settled());
            contact.is_listed
                || (group | referenced) & only(index) != 0
                || is_alternative
                || self.previous.contains(&contact.address)
        };
        let used: Vec<bool> = self.contacts.iter().enumerate().map(is_used).collect();
        let mut used = used.into_iter();
        self.contacts.retain(|_| used.next() == Some(true));
    }
}
