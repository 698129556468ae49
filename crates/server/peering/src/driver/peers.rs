//! The other regions: their links, and the session that each link carries.
//!
//! Every configured address has a link. While the sessions with a region do not cover all local slots, each idle link
//! offers one. Replicas and cluster nodes reply with the addresses of the right primaries, which get temporary links.

use super::senders::Senders;
use crate::event::LinkEvent;
use crate::greeting::{Greeting, Identity, RulesText, Welcome};
use crate::link::{Link, Outgoing};
use crate::service::Service;
use crate::store::KeyspaceStore;
use activeactive::codec::Codec;
use activeactive::site::{Now, SessionStatus};
use activeactive::{Site, SlotMap};
use base::{HostPort, Millis, clock, random};
use conf::RegionPeer;
use engine::Node;
use engine::services::PeerStatus;
use resp::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The interval between two offers on a link.
const OFFER_INTERVAL: Millis = Millis(100);
/// The time for which the configured addresses must have been insufficient before others are used.
const DISCOVERY_DELAY: Millis = Millis(1_000);
/// The time without a reply after which a link counts as down.
const SILENCE_MAX: Millis = Millis(3_000);
/// The age at which a connection that does not lead to a primary is replaced, while one is needed.
const RECONNECT_DELAY: Millis = Millis(3_000);
/// The maximum number of links.
const LINKS_MAX: usize = 256;
/// The number of frames that one link sends before the others have their turn.
const BURST_FRAMES: usize = 8;

/// The start of the error with which a server refuses a greeting of another protocol version.
const UNSUPPORTED_VERSION: &str = "ERR unsupported protocol version";

/// What is needed to start links and sessions.
pub(super) struct Sending<'a> {
    pub(super) node: &'a Arc<Node>,
    pub(super) service: &'a Arc<Service>,
    pub(super) identity: &'a Identity,
}

#[derive(Debug)]
struct Peer {
    config: RegionPeer,
    /// The configured name, or the one from the latest reply.
    name: Option<String>,
    /// Since when some slots have had no session, or a sender has been unknown.
    uncovered_since: Option<Millis>,
    has_other_members: bool,
    senders: Senders,
    /// The link state and the error that were last logged.
    logged: (bool, String),
}

#[derive(Clone, Copy, Debug)]
enum Awaited {
    Welcome(u64),
    Primaries,
    Acknowledgment(u64),
}

#[derive(Debug)]
struct Remote {
    peer: usize,
    address: HostPort,
    is_configured: bool,
    link: Link,
    connection: Option<u64>,
    connected_at: Millis,
    /// The server on this connection has only protocol version 2.
    is_old: bool,
    session: Option<u64>,
    awaited: VecDeque<Awaited>,
    offer_at: Millis,
    last_reply: Option<Millis>,
    /// Why there is no session, and whether that is normal for this address.
    error: Option<(String, bool)>,
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    peers: Vec<Peer>,
    remotes: BTreeMap<u64, Remote>,
}

impl Peers {
    /// Prepares for a new site, which has no sessions.
    pub(super) fn configure(
        &mut self,
        node: &Arc<Node>,
        service: &Arc<Service>,
        configs: &[RegionPeer],
    ) {
        if self.peers.iter().map(|peer| &peer.config).eq(configs) {
            return self.remotes.values_mut().for_each(|remote| remote.session = None);
        }
        *self = Peers::default();
        for (index, config) in configs.iter().enumerate() {
            let name = config.name.clone();
            let logged = (false, String::new());
            let config = config.clone();
            config
                .addresses
                .iter()
                .for_each(|address| self.add(node, service, index, address, true));
            self.peers.push(Peer {
                config,
                name,
                uncovered_since: None,
                has_other_members: false,
                senders: Senders::default(),
                logged,
            });
        }
    }

    fn add(
        &mut self,
        node: &Arc<Node>,
        service: &Arc<Service>,
        peer: usize,
        address: &HostPort,
        is_configured: bool,
    ) {
        let is_known =
            self.remotes.values().any(|remote| remote.peer == peer && remote.address == *address);
        if is_known || self.remotes.len() >= LINKS_MAX {
            return;
        }
        let id = random::system_u64();
        match Link::start(node, service, id, address.clone()) {
            Err(error) => tracing::error!("Cannot start the link to {address}: {error}"),
            Ok(link) => {
                let remote = Remote {
                    peer,
                    address: address.clone(),
                    is_configured,
                    link,
                    connection: None,
                    connected_at: Millis(0),
                    is_old: false,
                    session: None,
                    awaited: VecDeque::new(),
                    offer_at: Millis(0),
                    last_reply: None,
                    error: None,
                };
                self.remotes.insert(id, remote);
            }
        }
    }

    /// Returns the index of the region `name`.
    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.peers.iter().position(|peer| peer.name.as_deref() == Some(name))
    }

    /// Returns the name of a region for people.
    pub(super) fn label(&self, peer: usize) -> String {
        let config = &self.peers[peer].config;
        config.name.clone().unwrap_or_else(|| config.addresses[0].to_string())
    }

    pub(super) fn senders(&mut self, peer: usize) -> &mut Senders {
        &mut self.peers[peer].senders
    }

    pub(super) fn note_members(&mut self, peer: usize, are_equal: bool) {
        self.peers[peer].has_other_members = !are_equal;
    }

    /// Returns a hash of the names of all regions, including `own`.
    pub(super) fn membership(&self, own: &str) -> u64 {
        let mut names: Vec<&str> =
            self.peers.iter().map(|peer| peer.name.as_deref().unwrap_or("")).collect();
        names.push(own);
        names.sort_unstable();
        values::murmur64(names.join(" ").as_bytes(), 0)
    }

    pub(super) fn handle(
        &mut self,
        sending: &Sending<'_>,
        site: Option<&mut Site>,
        id: u64,
        event: LinkEvent,
    ) {
        // The link may have been removed.
        let Some(remote) = self.remotes.get_mut(&id) else { return };
        match event {
            LinkEvent::Connected(connection) => {
                (remote.connection, remote.connected_at) = (Some(connection), clock::monotonic());
                remote.is_old = false;
            }
            LinkEvent::Failed(cause) => {
                remote.offer_at = Millis(0);
                remote.end_session(site, explain(&cause), false);
                remote.connection = None;
                remote.awaited.clear();
            }
            LinkEvent::Reply(reply, _) => {
                remote.last_reply = Some(clock::monotonic());
                match (remote.awaited.pop_front(), reply.as_error(), site) {
                    (Some(Awaited::Welcome(session)), _, site) => {
                        self.welcomed(sending, site, id, session, &reply);
                    }
                    (Some(Awaited::Primaries), None, _) => {
                        let welcome = Welcome::decode(reply.as_bytes().unwrap_or_default());
                        self.discover(sending, id, &welcome.unwrap_or_default().primaries);
                    }
                    (Some(Awaited::Acknowledgment(session)), None, Some(site)) => {
                        site.acknowledge(session, super::now());
                    }
                    (Some(Awaited::Acknowledgment(session)), Some(text), site)
                        if remote.session == Some(session) =>
                    {
                        remote.end_session(site, explain(&text), true);
                    }
                    _ => {}
                }
            }
        }
        self.remotes
            .retain(|other, remote| *other != id || remote.is_configured || remote.error.is_none());
    }

    fn welcomed(
        &mut self,
        sending: &Sending<'_>,
        site: Option<&mut Site>,
        id: u64,
        session: u64,
        reply: &Value,
    ) {
        let Some(remote) = self.remotes.get_mut(&id) else { return };
        let index = remote.peer;
        if !remote.is_old
            && reply.as_error().is_some_and(|text| text.starts_with(UNSUPPORTED_VERSION))
        {
            (remote.is_old, remote.session, remote.offer_at) = (true, None, Millis(0));
            return;
        }
        let welcome = reply.as_bytes().filter(|_| reply.as_error().is_none()).map(Welcome::decode);
        let Some(Ok(welcome)) = welcome else {
            let cause = reply
                .as_error()
                .map_or_else(|| "the reply is malformed".to_owned(), |text| explain(&text));
            return remote.end_session(site, cause, false);
        };
        let peer = &mut self.peers[index];
        if peer.config.name.is_none() && welcome.name != sending.identity.name {
            peer.name = Some(welcome.name.clone());
        }
        match welcome.writer {
            Some(writer) if peer.name == Some(welcome.name) => peer.senders.add(writer),
            // A load balancer may route the next connection to the primary.
            None if clock::monotonic().since(remote.connected_at) >= RECONNECT_DELAY => {
                let request = Outgoing::Close(welcome.refusal.clone());
                remote.link.send(remote.connection.unwrap_or(0), request);
            }
            _ => {}
        }
        match (welcome.plan, site) {
            // A site that was created after the offer has other marks or slots.
            (Some(plan), Some(site)) if remote.session == Some(session) => {
                site.open(session, index, plan, remote.is_old, super::now());
                if site.session(session).is_some_and(|one| one.plan.is_full_sync) {
                    tracing::info!("Sending a full sync to {}", remote.address);
                }
                remote.error = None;
            }
            (Some(_), _) => remote.session = None,
            (None, site) => remote.end_session(site, welcome.refusal, welcome.is_expected),
        }
        self.discover(sending, id, &welcome.primaries);
    }

    /// Starts links to the `primaries` that link `id` has reported, if the configured addresses are not enough.
    fn discover(&mut self, sending: &Sending<'_>, id: u64, primaries: &VecDeque<String>) {
        let Some(remote) = self.remotes.get(&id) else { return };
        let peer = remote.peer;
        let host = remote.address.host.clone();
        let since = self.peers[peer].uncovered_since.map(|since| since.max(remote.connected_at));
        if since.is_none_or(|since| clock::monotonic().since(since) < DISCOVERY_DELAY) {
            return;
        }
        for text in primaries {
            // A cluster can leave out the host, which is then that of the replying node.
            let text = if text.starts_with(':') { format!("{host}{text}") } else { text.clone() };
            if let Some(hint) = RegionPeer::parse(text.as_bytes()) {
                self.add(sending.node, sending.service, peer, &hint.addresses[0], false);
            }
        }
    }

    fn sessions<'a>(
        &'a self,
        site: &'a Site,
        peer: usize,
    ) -> impl Iterator<Item = (&'a Remote, SessionStatus<'a>)> {
        let remotes = self.remotes.values().filter(move |remote| remote.peer == peer);
        remotes.filter_map(|remote| Some((remote, site.session(remote.session?)?)))
    }

    /// Sends offers and frames. Returns whether more frames are ready.
    pub(super) fn send(
        &mut self,
        sending: &Sending<'_>,
        site: &mut Site,
        store: &mut KeyspaceStore<'_>,
        now: Now,
    ) -> bool {
        let monotonic = Millis(now.monotonic_us / 1000);
        for peer in 0..self.peers.len() {
            self.offer(sending, site, peer, monotonic);
        }
        let mut has_more = false;
        for remote in self.remotes.values_mut() {
            let Some((connection, session)) = remote.connection.zip(remote.session) else {
                continue;
            };
            for count in 1..=BURST_FRAMES {
                let Some(frame) = site.next_frame(store, session, now) else { break };
                remote.link.send(connection, Outgoing::Frame(frame.encode()));
                remote.awaited.push_back(Awaited::Acknowledgment(session));
                has_more |= count == BURST_FRAMES;
            }
        }
        has_more
    }

    fn offer(&mut self, sending: &Sending<'_>, site: &Site, peer: usize, now: Millis) {
        let own = site.slots();
        let plans: Vec<_> = self.sessions(site, peer).map(|(_, session)| session.plan).collect();
        let is_searching = self.peers[peer].senders.is_searching(now);
        if covers(plans.iter().map(|plan| &plan.slots), &own) && !is_searching {
            self.peers[peer].uncovered_since = None;
            return;
        }
        let connected: VecDeque<u32> = plans.iter().map(|plan| plan.writer).collect();
        self.peers[peer].uncovered_since.get_or_insert(now);
        for remote in self.remotes.values_mut().filter(|remote| remote.peer == peer) {
            let has_session = remote.session.is_some_and(|session| site.session(session).is_some());
            let is_ready = (has_session || remote.awaited.is_empty()) && now >= remote.offer_at;
            let Some(connection) = remote.connection.filter(|_| is_ready) else { continue };
            let session = random::system_u64();
            let greeting = Greeting {
                name: sending.identity.name.clone(),
                target: self.peers[peer].config.name.clone(),
                databases: sending.identity.databases,
                wall_us: clock::unix_us(),
                connected: connected.clone(),
                offer: site.offer(session),
                rules: RulesText::installed(),
            };
            let request = if remote.is_old {
                Outgoing::OldGreeting(greeting.encode())
            } else {
                Outgoing::Greeting((site.credentials(peer), greeting).encode())
            };
            remote.link.send(connection, request);
            if has_session {
                // The offer is refused, but the reply lists the primaries of the other slots.
                remote.awaited.push_back(Awaited::Primaries);
                remote.offer_at = now + DISCOVERY_DELAY;
            } else {
                remote.awaited.push_back(Awaited::Welcome(session));
                (remote.session, remote.offer_at) = (Some(session), now + OFFER_INTERVAL);
            }
        }
    }

    /// Returns the state of each region, except for its lag, and logs what has changed.
    pub(super) fn status(
        &mut self,
        site: Option<&Site>,
        slots: &SlotMap<bool>,
        now: Millis,
    ) -> Vec<PeerStatus> {
        let all: Vec<_> =
            (0..self.peers.len()).map(|peer| self.status_of(site, slots, peer, now)).collect();
        for (peer, PeerStatus { name, address, link, error, .. }) in self.peers.iter_mut().zip(&all)
        {
            let is_up = *link != "down";
            // Numbers in an error change all the time, and a short interruption is not worth a line.
            let cause = error.replace(|character: char| character.is_ascii_digit(), "");
            let is_brief = peer
                .uncovered_since
                .map_or(!is_up && !peer.logged.0, |since| now.since(since) < DISCOVERY_DELAY);
            if is_brief || peer.logged.0 == is_up && peer.logged.1 == cause {
                continue;
            }
            match (is_up, error.is_empty()) {
                (true, true) => tracing::info!("The link to region {name} at {address} is up"),
                (true, false) => {
                    tracing::warn!("Cannot delete the records for region {name}: {error}");
                }
                (false, _) => {
                    tracing::warn!("Cannot replicate to region {name} at {address}: {error}");
                }
            }
            peer.logged = (is_up, cause);
        }
        all
    }

    fn status_of(
        &self,
        site: Option<&Site>,
        slots: &SlotMap<bool>,
        peer: usize,
        now: Millis,
    ) -> PeerStatus {
        let remotes = || self.remotes.values().filter(|remote| remote.peer == peer);
        let sessions: Vec<_> =
            site.into_iter().flat_map(|site| self.sessions(site, peer)).collect();
        let is_responsive =
            |remote: &Remote| remote.last_reply.is_some_and(|at| now.since(at) < SILENCE_MAX);
        let live = sessions.iter().filter(|(remote, _)| is_responsive(remote));
        let is_up = site.is_some() && covers(live.map(|(_, session)| &session.plan.slots), slots);
        let is_syncing = sessions.iter().any(|(_, session)| session.plan.is_full_sync)
            || site.is_some_and(|site| site.is_receiving_full_sync(peer));
        // A misconfiguration explains more than an unreachable address, and that more than a replica.
        let failed = remotes().filter_map(|remote| Some((remote, remote.error.as_ref()?)));
        let worst = failed
            .min_by_key(|(remote, (_, is_expected))| (*is_expected, remote.connection.is_none()));
        let error = match worst {
            _ if is_up && self.peers[peer].has_other_members => {
                "the regions do not all list the same peers"
            }
            _ if is_up || is_syncing => "",
            Some((_, (cause, _))) => cause,
            None => "waiting for a reply",
        };
        let used = sessions.first().map(|(remote, _)| *remote).or(worst.map(|(remote, _)| remote));
        PeerStatus {
            name: self.label(peer),
            address: used
                .map_or(&self.peers[peer].config.addresses[0], |remote| &remote.address)
                .to_string(),
            link: if is_syncing {
                "sync"
            } else if is_up {
                "up"
            } else {
                "down"
            },
            lag_ms: 0,
            pending: match site {
                Some(site) if sessions.is_empty() => site.backlog_len(),
                _ => sessions.iter().map(|(_, session)| session.pending).sum(),
            },
            last_io_s: remotes()
                .filter_map(|remote| remote.last_reply)
                .max()
                .map(|at| now.since(at).0 / 1000),
            error: error.replace(',', ";").replace(char::is_control, " "),
            acknowledged: site.map_or(0, |site| site.acknowledged(peer)),
        }
    }
}

impl Remote {
    fn end_session(&mut self, site: Option<&mut Site>, cause: String, is_expected: bool) {
        if let Some((session, site)) = self.session.take().zip(site) {
            site.close(session);
        }
        self.error = Some((cause, is_expected));
        self.offer_at = self.offer_at.min(clock::monotonic() + OFFER_INTERVAL);
    }
}

/// Returns whether `parts` together contain all of `slots`.
fn covers<'a>(parts: impl Iterator<Item = &'a SlotMap<bool>>, slots: &SlotMap<bool>) -> bool {
    !parts
        .fold(slots.clone(), |rest, part| {
            rest.zip(part, |is_open, is_covered| *is_open && !is_covered)
        })
        .any()
}

/// Adds the remedy to an error of the other server.
fn explain(error: &str) -> String {
    if error.starts_with("ERR unknown command") {
        "the peer is not a Redoubt server with active-active replication; KeyDB and Redis cannot be peers".to_owned()
    } else if error.starts_with(UNSUPPORTED_VERSION) {
        "the peer runs another release; replication resumes when all regions are upgraded"
            .to_owned()
    } else if ["NOAUTH", "WRONGPASS", "NOPERM"].iter().any(|code| error.starts_with(code)) {
        format!("the peer rejected the login ({error}); check the credentials for other regions")
    } else {
        error.strip_prefix("ERR ").unwrap_or(error).chars().take(200).collect()
    }
}
