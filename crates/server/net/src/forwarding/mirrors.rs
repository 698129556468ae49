//! The links on which other nodes push to a client of a cluster's endpoint, whatever keys it has read.
//!
//! Keyspace events and shard messages stay in their shard, so every other node gets a *mirror* of the client's subscriptions.
//! Replicas get one too, so that a failover leaves no gap. Broadcast tracking has a link to every primary; after a gap, the
//! client's cache is invalidated.

use super::client::Client;
use super::forwarder::Forwarder;
use super::link::Link;
use base::Millis;
use cluster::Member;
use engine::args::Request;
use engine::connections::client::ClientFlag;
use engine::connections::mailbox::{Message, Push, Via};
use engine::connections::pubsub::Kind;
use engine::connections::session::Subscriptions;
use engine::connections::tracking::flag;
use engine::forwarding::{Destination, LinkKind, PROBE, Part, Route};
use engine::{Node, Session};
use resp::Value;

/// The start of the channels of keyspace events.
const EVENT_PREFIX: &[u8] = b"__key";
/// A node that accepts a mirror again within this time has not failed, but has closed the previous one.
const REOPEN_MAX: Millis = Millis(2_000);

/// Returns whether `subscriptions` can match a message that stays in its shard.
fn needs_mirrors(subscriptions: &Subscriptions) -> bool {
    let may_match = |pattern: &[u8]| {
        let literal = pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
        literal.starts_with(EVENT_PREFIX) || EVENT_PREFIX.starts_with(literal)
    };
    let mut channels = subscriptions.channels.range(Box::from(EVENT_PREFIX)..);
    !subscriptions.shard_channels.is_empty()
        || channels.next().is_some_and(|channel| channel.starts_with(EVENT_PREFIX))
        || subscriptions.patterns.iter().any(|pattern| may_match(pattern))
}

/// Returns the commands that create `subscriptions`.
fn encode(subscriptions: &Subscriptions) -> Vec<u8> {
    let mut out = Vec::new();
    for (command, kind) in
        [("SUBSCRIBE", Kind::Channel), ("PSUBSCRIBE", Kind::Pattern), ("SSUBSCRIBE", Kind::Shard)]
    {
        for name in subscriptions.of(kind) {
            resp::command_into(&mut out, &[command.as_bytes(), name]);
        }
    }
    out
}

/// Returns the links that the session needs.
fn wanted<'a>(session: &Session, members: &'a [Member]) -> Vec<(&'a Member, LinkKind)> {
    let mirrors = needs_mirrors(&session.subscriptions);
    let broadcasts = session.info.tracks(flag::BCAST);
    let others = || members.iter().filter(|member| !member.is_self && !member.is_failing);
    let mirrors = others().filter(|_| mirrors).map(|member| (member, LinkKind::Mirror));
    let primaries = others().filter(|member| broadcasts && member.is_primary);
    mirrors.chain(primaries.map(|member| (member, LinkKind::Private))).collect()
}

impl Forwarder {
    /// Updates the mirrors of an idle client after a command that may have changed its subscriptions or its tracking. If it
    /// `has_subscribed` or unsubscribed, that request is repeated on them. Its reply must be held until they have confirmed.
    pub(crate) fn update_mirrors(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        has_subscribed: Option<Request<'_>>,
    ) {
        let session = client.session;
        let is_needed = session.info.tracks(flag::BCAST) || needs_mirrors(&session.subscriptions);
        if !session.info.has(ClientFlag::AllShards)
            || !is_needed && !self.mirrored.contains(&client.slot)
        {
            return;
        }
        let change = has_subscribed.map(|request| resp::command(&request.arguments()));
        for at in client.state.own_links.clone().into_iter().filter(|_| change.is_some()) {
            if let Some(link) = self.links[at].as_deref_mut() {
                link.subscriptions.1 = session.subscriptions.len_bytes;
            }
        }
        let members = node.cluster_members();
        for (member, at, is_new) in self.open_mirrors(node, client, &members) {
            let Some(kind) = self.link(at).map(|link| link.kind) else { continue };
            let change = change.as_deref().filter(|_| kind == LinkKind::Mirror);
            if is_new || change.is_some() {
                let route = Route::new(Destination::Node(Box::new(member.address.clone())), kind)
                    .needing_forwarder();
                let request = [change.unwrap_or_default(), &resp::command(&PROBE)].concat();
                self.add_part(node, client, Part { route, request });
            }
        }
    }

    /// Opens the links that a client has lost, or needs for a new node.
    pub(super) fn repair_mirrors(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        members: &[Member],
    ) {
        for (_, at, is_new) in self.open_mirrors(node, client, members) {
            if let Some(link) = self.links[at].as_deref_mut().filter(|_| is_new) {
                link.has_gap = link.tracks();
            }
        }
    }

    /// Closes the outdated mirrors of a client, and returns the links that it needs, each with whether it is new.
    fn open_mirrors<'a>(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        members: &'a [Member],
    ) -> Vec<(&'a Member, usize, bool)> {
        let subscriptions = &client.session.subscriptions;
        let wanted = wanted(client.session, members);
        let has_mirrors = needs_mirrors(subscriptions);
        for at in client.state.own_links.clone() {
            let is_outdated = self.link(at).is_some_and(|link| {
                let is_current = has_mirrors && link.subscriptions.1 == subscriptions.len_bytes;
                link.kind == LinkKind::Mirror && link.is_idle() && !is_current
            });
            if is_outdated {
                self.close_own(node, client, at);
            }
        }
        if has_mirrors || client.session.info.tracks(flag::BCAST) {
            self.mirrored.insert(client.slot);
        } else {
            self.mirrored.remove(&client.slot);
        }
        let open = |(member, kind): (&'a Member, LinkKind)| {
            // A failure is repaired later.
            let at = self.acquire(node, client, &member.address, kind).ok()?;
            let link = self.links[at].as_deref_mut()?;
            let is_new = !std::mem::replace(&mut link.is_mirroring, true);
            if is_new && kind == LinkKind::Mirror {
                link.subscriptions = (encode(subscriptions), subscriptions.len_bytes);
            }
            Some((member, at, is_new))
        };
        wanted.into_iter().filter_map(open).collect()
    }
}

/// Disconnects `client` if `link`, which has just opened, replaces a mirror that a running node has closed, as it does at the
/// output buffer limit. Messages were dropped, and a single server would have closed the subscriber's connection.
pub(super) fn disconnect_after_gap(node: &Node, client: &Client<'_>, link: &Link, now: Millis) {
    let is_replaced =
        |(address, at): &(_, Millis)| *address == link.address && now.since(*at) <= REOPEN_MAX;
    if link.kind == LinkKind::Mirror && client.state.lost_mirror.as_ref().is_some_and(is_replaced) {
        node.close_client(&client.session.info);
    }
}

/// Passes a message from a mirror to its client, like one that was published on this node.
pub(super) fn deliver(node: &Node, client: &Client<'_>, push: &[Value], frame: &[u8]) {
    let [verb, name, ..] = push else { return };
    let kind = match verb.as_bytes() {
        Some(b"message") => Kind::Channel,
        Some(b"pmessage") => Kind::Pattern,
        Some(b"smessage") => Kind::Shard,
        _ => return,
    };
    let info = &client.session.info;
    let via = Via::Subscription(kind, name.as_bytes().unwrap_or_default().into());
    let resp2 = [b"*", &frame[1..]].concat().into();
    node.connections().loops().send(
        info,
        Message::Push(Push { clients: vec![info.id], via, resp2, resp3: frame.to_vec().into() }),
    );
}
