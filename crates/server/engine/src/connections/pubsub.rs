//! Pub/Sub: the registry of channel and pattern subscriptions, and message delivery.
//!
//! A message is encoded once and put into the mailbox of each event loop that has receivers. This happens under the
//! registry lock, so all subscribers see messages in the same order.

use crate::connections::client::{ClientFlag, ClientInfo};
use crate::connections::frame::Frame;
use crate::connections::loops::Loops;
use crate::connections::mailbox::{Message, Push, Via};
use crate::connections::resubscription::{Resubscriptions, Summary};
use crate::connections::session::{Session, Subscriptions, name_bytes};
use crate::effects::notification::Notification;
use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use base::{HELLO_CHANNEL, glob};
use resp::reply::{Protocol, Writer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A connection in the registry.
#[derive(Clone, Copy, Debug)]
struct Subscriber {
    id: u64,
    /// The index of its event loop.
    home: usize,
    audience: Audience,
}

/// Which messages a connection receives. Keyspace events and shard messages stay in their shard, so a client of a cluster's
/// endpoint has a *mirror* of its subscriptions on every other node. Only a primary delivers such a message to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Audience {
    Client,
    EndpointClient,
    Mirror,
}

impl Subscriber {
    fn new(client: &ClientInfo, home: usize) -> Subscriber {
        let audience = match (client.has(ClientFlag::AllShards), client.has(ClientFlag::Forwarder))
        {
            (false, _) => Audience::Client,
            (true, false) => Audience::EndpointClient,
            (true, true) => Audience::Mirror,
        };
        Subscriber { id: client.id, home, audience }
    }
}

/// Selects the receivers of a message that reaches all nodes.
fn is_client(subscriber: &Subscriber) -> bool {
    subscriber.audience != Audience::Mirror
}

/// Returns whether a channel or pattern is for the messages of one node, which are never delayed: those of its sentinels, its
/// keyspace notifications and its invalidations.
fn is_node_channel(name: &[u8]) -> bool {
    name == HELLO_CHANNEL.as_bytes() || name.starts_with(b"__key") || name.starts_with(b"__redis__")
}

/// Selects the receivers of a message that stays in its shard.
fn of_shard(is_primary: bool) -> impl Fn(&Subscriber) -> bool + Copy {
    move |subscriber| is_primary || subscriber.audience == Audience::Client
}

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An exact channel.
    Channel,
    /// A glob pattern over channels.
    Pattern,
    /// A shard channel (`SSUBSCRIBE`), which patterns never match.
    Shard,
}

#[derive(Debug, Default)]
struct Registry {
    channels: AHashMap<Box<[u8]>, Vec<Subscriber>>,
    patterns: BTreeMap<Box<[u8]>, Vec<Subscriber>>,
    shards: AHashMap<Box<[u8]>, Vec<Subscriber>>,
}

/// All subscriptions of the node.
#[derive(Debug)]
pub struct PubSub {
    registry: Mutex<Registry>,
    /// The number of subscriptions, which lets a publisher skip the lock. It is raised before a subscription is
    /// confirmed, so a message that is published after the confirmation is never skipped.
    subscribers: AtomicUsize,
    resubscriptions: Resubscriptions,
}

impl Default for PubSub {
    fn default() -> PubSub {
        PubSub {
            registry: Mutex::new(Rank::PubSub, Registry::default()),
            subscribers: AtomicUsize::new(0),
            resubscriptions: Resubscriptions::default(),
        }
    }
}

impl Registry {
    fn add(&mut self, kind: Kind, name: &[u8], subscriber: Subscriber) {
        match kind {
            Kind::Channel => self.channels.entry(name.into()).or_default().push(subscriber),
            Kind::Pattern => self.patterns.entry(name.into()).or_default().push(subscriber),
            Kind::Shard => self.shards.entry(name.into()).or_default().push(subscriber),
        }
    }

    fn remove(&mut self, kind: Kind, name: &[u8], client: u64) {
        let left = |list: &mut Vec<Subscriber>| {
            list.retain(|subscriber| subscriber.id != client);
            list.is_empty()
        };
        let emptied = match kind {
            Kind::Channel => self.channels.get_mut(name).map(left),
            Kind::Pattern => self.patterns.get_mut(name).map(left),
            Kind::Shard => self.shards.get_mut(name).map(left),
        };
        match (emptied, kind) {
            (Some(true), Kind::Channel) => drop(self.channels.remove(name)),
            (Some(true), Kind::Pattern) => drop(self.patterns.remove(name)),
            (Some(true), Kind::Shard) => drop(self.shards.remove(name)),
            _ => {}
        }
    }
}

impl PubSub {
    /// Subscribes the session. Returns false if it was already subscribed. O(1) for a channel.
    pub fn subscribe(&self, session: &mut Session, kind: Kind, name: &[u8]) -> bool {
        if !session.subscriptions.of_mut(kind).insert(name.into()) {
            return false;
        }
        session.subscriptions.len_bytes += name_bytes(name.len());
        let subscriber = Subscriber::new(&session.info, session.info.loop_index());
        self.registry.lock().add(kind, name, subscriber);
        self.subscribers.fetch_add(1, Ordering::AcqRel);
        note(session);
        true
    }

    /// Returns the subscriptions that this node expects after a switchover or a shutdown.
    pub fn resubscriptions(&self) -> &Resubscriptions {
        &self.resubscriptions
    }

    /// Summarizes the subscriptions that a switchover or a shutdown moves. Those of mirrors do not move. O(subscriptions).
    pub fn summary(&self) -> Summary {
        let registry = self.registry.lock();
        let moves =
            |name: &[u8], list: &[Subscriber]| !is_node_channel(name) && list.iter().any(is_client);
        if registry.patterns.iter().any(|(pattern, list)| moves(pattern, list)) {
            return Summary::any_channel();
        }
        let channels = registry.channels.iter().chain(&registry.shards);
        let moving = channels.filter(|(name, list)| moves(name, list));
        Summary::of_channels(moving.map(|(name, _)| &**name))
    }

    /// Removes a subscription. Returns false if it did not exist.
    pub fn unsubscribe(&self, session: &mut Session, kind: Kind, name: &[u8]) -> bool {
        if !session.subscriptions.of_mut(kind).remove(name) {
            return false;
        }
        session.subscriptions.len_bytes -= name_bytes(name.len());
        self.registry.lock().remove(kind, name, session.info.id);
        self.subscribers.fetch_sub(1, Ordering::AcqRel);
        note(session);
        true
    }

    /// Sends all later messages for `client`, which has `subscriptions`, to event loop `target`. Calls `transfer`, which
    /// must pass the connection on, before the first of them. Does nothing if earlier messages are still queued.
    pub fn reroute(
        &self,
        loops: &Loops,
        client: &ClientInfo,
        subscriptions: &Subscriptions,
        target: usize,
        transfer: impl FnOnce(),
    ) {
        // Publishers use the event loop in the registry, not the client's route, so both must change in one step.
        let mut registry = self.registry.lock();
        if !loops.reroute(client, target, transfer) {
            return;
        }
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in subscriptions.of(kind) {
                registry.remove(kind, name, client.id);
                registry.add(kind, name, Subscriber::new(client, target));
            }
        }
    }

    /// Removes all subscriptions of a session without notifying it.
    pub fn forget(&self, session: &mut Session) {
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in session.subscriptions.of(kind).clone() {
                self.unsubscribe(session, kind, &name);
            }
        }
    }

    /// Sends `message` to the shard channel `channel` and returns the number of receivers.
    pub fn publish_to_shard(
        &self,
        loops: &Loops,
        channel: &[u8],
        message: &[u8],
        is_primary: bool,
    ) -> usize {
        if self.subscribers.load(Ordering::Acquire) == 0 {
            return 0;
        }
        let registry = self.registry.lock();
        let Some(list) = registry.shards.get(channel) else { return 0 };
        deliver(loops, list, of_shard(is_primary), Kind::Shard, &[b"smessage", channel, message])
    }

    /// Sends `message` to `channel` and returns the number of receivers. O(receivers + patterns).
    pub fn publish(&self, loops: &Loops, channel: &[u8], message: &[u8]) -> usize {
        self.publish_to(loops, channel, message, is_client)
    }

    fn publish_to(
        &self,
        loops: &Loops,
        channel: &[u8],
        message: &[u8],
        receives: impl Fn(&Subscriber) -> bool + Copy,
    ) -> usize {
        if self.subscribers.load(Ordering::Acquire) == 0 {
            return 0;
        }
        let registry = self.registry.lock();
        let mut receivers = 0;
        if let Some(list) = registry.channels.get(channel) {
            receivers +=
                deliver(loops, list, receives, Kind::Channel, &[b"message", channel, message]);
        }
        for (pattern, list) in &registry.patterns {
            if glob::matches(pattern, channel, false) {
                let words = [b"pmessage", &**pattern, channel, message];
                receivers += deliver(loops, list, receives, Kind::Pattern, &words);
            }
        }
        receivers
    }

    /// Returns the number of receivers that a message to `channel` would have. O(patterns).
    pub fn receivers(&self, channel: &[u8], is_sharded: bool) -> usize {
        if self.subscribers.load(Ordering::Acquire) == 0 {
            return 0;
        }
        let registry = self.registry.lock();
        if is_sharded {
            return registry.shards.get(channel).map_or(0, Vec::len);
        }
        let patterns = registry.patterns.iter();
        let matching = patterns.filter(|(pattern, _)| glob::matches(pattern, channel, false));
        let lists = matching.map(|(_, list)| list).chain(registry.channels.get(channel));
        lists.flatten().filter(|subscriber| is_client(subscriber)).count()
    }

    /// Publishes a keyspace event if its class is enabled in `classes`.
    pub(crate) fn notify_keyspace(
        &self,
        loops: &Loops,
        classes: &[u8],
        notification: &Notification,
        is_primary: bool,
    ) {
        notification.publish(classes, |channel, message| {
            self.publish_to(loops, channel, message, of_shard(is_primary));
        });
    }

    /// Returns the names of `kind` that have subscribers and match `pattern`, if one is given.
    pub fn channels(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Box<[u8]>> {
        let registry = self.registry.lock();
        let lists: &mut dyn Iterator<Item = _> = match kind {
            Kind::Channel => &mut registry.channels.iter(),
            Kind::Pattern => &mut registry.patterns.iter(),
            Kind::Shard => &mut registry.shards.iter(),
        };
        let is_match =
            |name: &[u8]| pattern.is_none_or(|pattern| glob::matches(pattern, name, false));
        lists
            .filter(|(name, list)| is_match(name) && list.iter().any(is_client))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns the number of subscribers of `name`.
    pub fn subscriber_count(&self, kind: Kind, name: &[u8]) -> usize {
        let registry = self.registry.lock();
        let list = match kind {
            Kind::Channel => registry.channels.get(name),
            Kind::Pattern => registry.patterns.get(name),
            Kind::Shard => registry.shards.get(name),
        };
        list.into_iter().flatten().filter(|subscriber| is_client(subscriber)).count()
    }

    /// Returns the IDs of clients with a subscription that satisfies `is_match`, whose last argument is true for a
    /// pattern.
    pub(crate) fn listeners(&self, is_match: impl Fn(u64, &[u8], bool) -> bool) -> BTreeSet<u64> {
        let registry = self.registry.lock();
        let channels = registry.channels.iter().chain(&registry.shards).map(|one| (one, false));
        let patterns = registry.patterns.iter().map(|one| (one, true));
        let mut found = BTreeSet::new();
        for ((name, list), is_pattern) in channels.chain(patterns) {
            let ids = list.iter().map(|subscriber| subscriber.id);
            found.extend(ids.filter(|id| is_match(*id, name, is_pattern)));
        }
        found
    }

    /// Returns the shard channel subscriptions that depend on this node's slots, as channel and client ID.
    pub(crate) fn listeners_to_shards(&self) -> Vec<(Arc<[u8]>, u64)> {
        let registry = self.registry.lock();
        let each = registry.shards.iter().flat_map(|(name, list)| {
            let name: Arc<[u8]> = (&**name).into();
            let clients = list.iter().filter(|subscriber| subscriber.audience == Audience::Client);
            clients.map(move |subscriber| (Arc::clone(&name), subscriber.id))
        });
        each.collect()
    }

    /// Returns the number of names of `kind` that have subscribers.
    pub fn count(&self, kind: Kind) -> usize {
        let registry = self.registry.lock();
        match kind {
            Kind::Channel => registry.channels.len(),
            Kind::Pattern => registry.patterns.len(),
            Kind::Shard => registry.shards.len(),
        }
    }
}

/// Writes the confirmation of a subscribe or unsubscribe operation, named by `verb`.
pub fn confirm(
    session: &Session,
    kind: Kind,
    verb: &str,
    name: Option<&[u8]>,
    reply: &mut Writer<'_>,
) {
    let count = session.subscriptions.counted_with(kind);
    reply.push(3);
    reply.bulk(verb);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
}

fn note(session: &Session) {
    let all = &session.subscriptions;
    session.info.set_subscriptions([
        all.channels.len(),
        all.patterns.len(),
        all.shard_channels.len(),
    ]);
}

/// Sends `words` to the selected subscribers in `list`, and returns their number. The second element is the subscribed name.
fn deliver(
    loops: &Loops,
    list: &[Subscriber],
    receives: impl Fn(&Subscriber) -> bool,
    kind: Kind,
    words: &[&[u8]],
) -> usize {
    let encode = |protocol| -> Frame {
        // The capacity includes the framing, so that a large message is not moved.
        let mut out = Vec::with_capacity(words.iter().map(|word| word.len() + 16).sum());
        let mut writer = Writer::new(&mut out, protocol);
        writer.push(words.len());
        for word in words {
            writer.bulk(word);
        }
        out.into()
    };
    let resp2 = encode(Protocol::Resp2);
    let resp3 = encode(Protocol::Resp3);
    let name: Arc<[u8]> = words.get(1).copied().unwrap_or_default().into();
    let receivers = || list.iter().filter(|subscriber| receives(subscriber));
    for (index, mailbox) in loops.mailboxes().iter().enumerate() {
        let clients: Vec<u64> =
            receivers().filter(|one| one.home == index).map(|one| one.id).collect();
        if !clients.is_empty() {
            let via = Via::Subscription(kind, Arc::clone(&name));
            let resp2 = resp2.clone();
            let resp3 = resp3.clone();
            mailbox.send(Message::Push(Push { clients, via, resp2, resp3 }));
        }
    }
    receivers().count()
}
