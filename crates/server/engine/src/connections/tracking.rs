//! Client-side caching: tracks which connections have read which keys, and sends invalidation messages.
//!
//! A read registers its keys under their shard locks, and a write looks them up under the same locks, so no change is
//! missed. The table is split into segments by shard. Each segment has a lock of rank `Tracking`, and no thread holds
//! two. As in Redis, keys are tracked by name, regardless of database.
//!
//! Invalidations are sent through the mailbox of the receiver's event loop after the command or transaction finishes,
//! with its locks still held. To order them correctly for a reader that is itself running a command, the reader records
//! its mailbox sequence number under its locks ([`crate::Session::mail_mark`]). Earlier messages precede its reply,
//! which may contain newer data. Later messages follow the reply, which they may invalidate.
//!
//! Broadcast mode stores no keys: a client receives every change under its prefixes. Without tracking clients, changes
//! are not recorded at all (see [`crate::telemetry::access_flags`]).
//!
//! Source: Redis documentation, "Client-side caching in Redis"; behavior observed with Redis 7.0.15.

use crate::connections::client::ClientInfo;
use crate::connections::client::registry::Clients;
use crate::connections::loops::Loops;
use crate::connections::mailbox::{Message, Push, Urgency, Via};
use crate::connections::session::{Session, name_bytes};
use crate::data::key_location::KeyLocation;
use crate::telemetry::access_flags::{self, AccessFlags};
use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use base::random::Random;
use conf::Settings;
use resp::reply::{Protocol, Writer};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bits of [`ClientInfo::tracking`].
pub mod flag {
    /// Tracking is enabled.
    pub const ON: u32 = 1;
    /// Track by prefix, regardless of reads.
    pub const BCAST: u32 = 2;
    /// Track only reads that directly follow `CLIENT CACHING YES`.
    pub const OPTIN: u32 = 4;
    /// Track all reads except those that directly follow `CLIENT CACHING NO`.
    pub const OPTOUT: u32 = 8;
    /// Do not report the connection's own changes.
    pub const NOLOOP: u32 = 16;
    /// `CLIENT CACHING` applies to the next command.
    pub const CACHING: u32 = 32;
    /// The redirection target no longer exists.
    pub const BROKEN: u32 = 64;
}

/// The number of table segments.
const SEGMENTS: usize = 64;
/// The channel on which RESP2 connections receive invalidations.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The number of readers at which a key's list is first pruned of disconnected clients.
const PRUNE_THRESHOLD_MIN: usize = 16;

/// Client IDs.
type Ids = SmallVec<[u64; 2]>;

/// The clients that have read one key.
#[derive(Debug)]
struct Readers {
    /// The key's index in `Segment::order`.
    at: usize,
    /// Sorted IDs. The number of disconnected ones is at most [`PRUNE_THRESHOLD_MIN`] or the number that were connected
    /// at the last pruning, whichever is larger.
    clients: Ids,
    /// The length at which the list is next pruned.
    prune_at: usize,
}

impl Readers {
    fn new(at: usize, client: u64) -> Readers {
        Readers { at, clients: Ids::from_slice(&[client]), prune_at: PRUNE_THRESHOLD_MIN }
    }

    /// Adds a reader if it is new, and returns the change in the number of readers. The cost of pruning is amortized
    /// over the insertions since the last one.
    fn enter(&mut self, client: u64, is_connected: impl Fn(u64) -> bool) -> isize {
        let Err(at) = self.clients.binary_search(&client) else { return 0 };
        let before = self.clients.len();
        self.clients.insert(at, client);
        if self.clients.len() >= self.prune_at {
            self.clients.retain(|&mut id| id == client || is_connected(id));
            self.prune_at = PRUNE_THRESHOLD_MIN.max(2 * self.clients.len());
        }
        self.clients.len().cast_signed() - before.cast_signed()
    }
}

/// The tracked keys of a subset of the shards.
#[derive(Debug, Default)]
struct Segment {
    readers: AHashMap<Arc<[u8]>, Readers>,
    /// The keys in arbitrary order, for random selection.
    order: Vec<Arc<[u8]>>,
}

impl Segment {
    /// Removes a key and returns its readers.
    fn take(&mut self, key: &[u8]) -> Option<Ids> {
        let Readers { at, clients, .. } = self.readers.remove(key)?;
        self.order.swap_remove(at);
        if let Some(moved) = self.order.get(at)
            && let Some(readers) = self.readers.get_mut(moved)
        {
            readers.at = at;
        }
        Some(clients)
    }
}

/// Broadcast prefixes and their clients.
#[derive(Debug, Default)]
struct Prefixes {
    clients: usize,
    by_name: AHashMap<Box<[u8]>, Vec<u64>>,
    /// The number of prefixes of each length. Only these lengths are looked up for a key.
    lens: BTreeMap<usize, usize>,
}

impl Prefixes {
    fn add(&mut self, prefix: &[u8], client: u64) {
        if let Some(clients) = self.by_name.get_mut(prefix) {
            return clients.push(client);
        }
        self.by_name.insert(prefix.into(), vec![client]);
        *self.lens.entry(prefix.len()).or_default() += 1;
    }

    fn remove(&mut self, prefix: &[u8], client: u64) {
        let Some(clients) = self.by_name.get_mut(prefix) else { return };
        clients.retain(|&id| id != client);
        if clients.is_empty() {
            self.by_name.remove(prefix);
            if let Entry::Occupied(mut count) = self.lens.entry(prefix.len()) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
    }

    /// Returns the prefixes of `key` that have the length of a registered prefix.
    fn beginnings<'a>(&self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.lens.range(..=key.len()).map(|(&len, _)| &key[..len])
    }
}

/// A changed key, the client that changed it (0 for the server), and its readers.
#[derive(Debug)]
pub(crate) struct Invalidation {
    key: Box<[u8]>,
    by: u64,
    readers: Ids,
}

/// The tracking table.
#[derive(Debug)]
pub struct Tracking {
    segments: Vec<Mutex<Segment>>,
    keys: AtomicUsize,
    items: AtomicUsize,
    prefixes: Mutex<Prefixes>,
    /// The number of prefixes, stored under their lock. A writer only uses it to skip that lock, so `Relaxed` suffices.
    prefix_count: AtomicUsize,
    client_count: AtomicUsize,
    /// The segment to evict from next when the table is too large.
    next: AtomicUsize,
}

impl Default for Tracking {
    fn default() -> Tracking {
        let segment = || Mutex::new(Rank::Tracking, Segment::default());
        Tracking {
            segments: (0..SEGMENTS).map(|_| segment()).collect(),
            keys: AtomicUsize::new(0),
            items: AtomicUsize::new(0),
            prefixes: Mutex::new(Rank::Tracking, Prefixes::default()),
            prefix_count: AtomicUsize::new(0),
            client_count: AtomicUsize::new(0),
            next: AtomicUsize::new(0),
        }
    }
}

impl Tracking {
    /// Returns the number of tracking connections.
    pub fn clients(&self) -> usize {
        self.client_count.load(Ordering::Relaxed)
    }

    /// Returns the numbers of tracked keys, key-reader pairs and prefixes.
    pub fn counts(&self) -> (usize, usize, usize) {
        let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed);
        (count(&self.keys), count(&self.items), count(&self.prefix_count))
    }

    /// Enables tracking (`CLIENT TRACKING ON`). `flags` are bits of [`flag`]. `redirect` is the client that receives
    /// the invalidations, or 0 for the session itself. `prefixes` are added to the existing ones.
    pub fn begin(
        &self,
        access_flags: &AccessFlags,
        session: &mut Session,
        flags: u32,
        redirect: u64,
        prefixes: &[&[u8]],
    ) {
        let info = Arc::clone(&session.info);
        let was_on = info.tracks(flag::ON);
        info.set_tracking(flag::ON | flags, redirect);
        let mut held = self.prefixes.lock();
        held.clients += usize::from(!was_on);
        let everything: &[&[u8]] = &[b""];
        let added = if prefixes.is_empty() { everything } else { prefixes };
        for &prefix in added.iter().filter(|_| flags & flag::BCAST != 0) {
            if session.prefixes.insert(prefix.into()) {
                session.prefixes_bytes += name_bytes(prefix.len());
                held.add(prefix, info.id);
            }
        }
        self.publish(access_flags, &held);
    }

    /// Disables tracking, for `CLIENT TRACKING OFF` or a disconnect. As in Redis, the client's entries remain until
    /// their keys change or are evicted from the table. Entries of disconnected clients are also pruned as reader lists
    /// grow.
    pub fn end(&self, access_flags: &AccessFlags, session: &mut Session) {
        if !session.info.tracks(flag::ON) {
            return;
        }
        session.info.set_tracking(0, 0);
        session.prefixes_bytes = 0;
        let mut held = self.prefixes.lock();
        held.clients -= 1;
        for prefix in std::mem::take(&mut session.prefixes) {
            held.remove(&prefix, session.info.id);
        }
        self.publish(access_flags, &held);
    }

    /// Publishes the counts, so that other threads can check them without the lock.
    fn publish(&self, access_flags: &AccessFlags, held: &Prefixes) {
        self.client_count.store(held.clients, Ordering::Relaxed);
        self.prefix_count.store(held.by_name.len(), Ordering::Relaxed);
        access_flags.set(access_flags::CHANGES, held.clients > 0);
    }

    fn segment(&self, key: &[u8]) -> &Mutex<Segment> {
        &self.segments[usize::from(KeyLocation::of(key).shard()) % SEGMENTS]
    }

    /// Records that a connection has read `key`. The caller must hold the key's shard lock.
    fn remember(&self, clients: &Clients, key: &[u8], client: u64) {
        let mut segment = self.segment(key).lock();
        if let Some(readers) = segment.readers.get_mut(key) {
            let more = readers.enter(client, |id| clients.get(id).is_some());
            // A negative change wraps around, which subtracts.
            self.items.fetch_add(more.cast_unsigned(), Ordering::Relaxed);
            return;
        }
        let key: Arc<[u8]> = key.into();
        let at = segment.order.len();
        segment.order.push(Arc::clone(&key));
        segment.readers.insert(key, Readers::new(at, client));
        self.keys.fetch_add(1, Ordering::Relaxed);
        self.items.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the keys that `client` has read. The caller must hold their shard locks.
    #[cold]
    pub(crate) fn note_reads<'a>(
        &self,
        clients: &Clients,
        client: &ClientInfo,
        keys: impl Iterator<Item = &'a [u8]>,
    ) {
        let flags = client.tracking();
        let given = flags & flag::CACHING != 0;
        // `CLIENT CACHING` is an exception to the mode: with `OPTOUT` it excludes the read, and `OPTIN` requires it.
        let left_out = if given { flag::OPTOUT } else { flag::OPTIN };
        if flags & (flag::BCAST | left_out) != 0 {
            return;
        }
        for key in keys {
            self.remember(clients, key, client.id);
        }
    }

    /// Removes `key`, which client `by` changed, from the table. The caller must hold its shard lock. Returns `None` if
    /// no client needs an invalidation.
    pub(crate) fn change(&self, key: Box<[u8]>, by: u64) -> Option<Invalidation> {
        let readers = self.segment(&key).lock().take(&key);
        self.count_out(readers.as_ref());
        if readers.is_none() && self.prefix_count.load(Ordering::Relaxed) == 0 {
            return None;
        }
        Some(Invalidation { key, by, readers: readers.unwrap_or_default() })
    }

    fn count_out(&self, readers: Option<&Ids>) {
        if let Some(readers) = readers {
            self.keys.fetch_sub(1, Ordering::Relaxed);
            self.items.fetch_sub(readers.len(), Ordering::Relaxed);
        }
    }

    /// Sends invalidations for `changed`. Called under the locks of the keys.
    pub(crate) fn invalidate(&self, clients: &Clients, loops: &Loops, changed: &[Invalidation]) {
        for Invalidation { key, by, readers } in changed {
            for &id in readers {
                invalidate_reader(clients, loops, id, *by, key);
            }
        }
        if self.prefix_count.load(Ordering::Relaxed) > 0 {
            self.broadcast(clients, loops, changed);
        }
    }

    /// Sends broadcast invalidations: one message per client and prefix.
    fn broadcast(&self, clients: &Clients, loops: &Loops, changed: &[Invalidation]) {
        let mut below: BTreeMap<&[u8], Vec<&Invalidation>> = BTreeMap::new();
        let held = self.prefixes.lock();
        for one in changed {
            for beginning in held.beginnings(&one.key) {
                if let Some((prefix, _)) = held.by_name.get_key_value(beginning) {
                    below.entry(prefix).or_default().push(one);
                }
            }
        }
        for (prefix, changed) in below {
            for &id in held.by_name.get(prefix).into_iter().flatten() {
                let Some(target) = clients.get(id).filter(|c| c.tracks(flag::BCAST)) else {
                    continue;
                };
                let spares = if target.tracks(flag::NOLOOP) { id } else { 0 };
                // Deduplicate with a set, because there may be very many keys.
                let mut seen = ahash::HashSet::default();
                let relevant = changed.iter().filter(|one| spares == 0 || one.by != spares);
                let keys: Vec<&[u8]> =
                    relevant.map(|one| &*one.key).filter(|&key| seen.insert(key)).collect();
                if !keys.is_empty() {
                    send(clients, loops, &target, Some(&keys), Urgency::AfterCommit);
                }
            }
        }
    }

    /// Clears the table. Called under the exclusive keyspace lock, or after the dataset was replaced.
    pub(crate) fn clear(&self) {
        for segment in &self.segments {
            let removed = std::mem::take(&mut *segment.lock());
            for readers in removed.readers.values() {
                self.count_out(Some(&readers.clients));
            }
        }
    }

    /// Sends an invalidation of all keys to every tracking client.
    pub(crate) fn invalidate_all(&self, clients: &Clients, loops: &Loops, urgency: Urgency) {
        if self.clients() == 0 {
            return;
        }
        for client in clients.all() {
            if client.tracks(flag::ON) {
                send(clients, loops, &client, None, urgency);
            }
        }
    }

    /// Invalidates all keys because the dataset was replaced.
    pub fn flush(&self, clients: &Clients, loops: &Loops, urgency: Urgency) {
        self.clear();
        self.invalidate_all(clients, loops, urgency);
    }

    /// Invalidates the keys that have moved to another node. Requires the exclusive keyspace lock.
    pub(crate) fn invalidate_moved(
        &self,
        clients: &Clients,
        loops: &Loops,
        is_moved: impl Fn(&[u8]) -> bool,
    ) {
        for segment in &self.segments {
            let mut keys = segment.lock().order.clone();
            keys.retain(|key| is_moved(key));
            let changed: Vec<Invalidation> =
                keys.iter().filter_map(|key| self.change((&**key).into(), 0)).collect();
            self.invalidate(clients, loops, &changed);
        }
    }

    /// Evicts and invalidates random keys until at most `tracking-table-max-keys` remain. Needs no shard locks, because
    /// a concurrent reader records its mailbox sequence number before it is added.
    #[inline]
    pub(crate) fn limit(&self, settings: &Settings, clients: &Clients, loops: &Loops) {
        let max = settings.tracking_table_max_keys.get();
        let max = usize::try_from(max).unwrap_or(0);
        if max > 0 && self.keys.load(Ordering::Relaxed) > max {
            self.evict_keys(clients, loops, max);
        }
    }

    /// Invalidates an eighth of the keys, because the process lacks memory.
    pub(crate) fn shrink(&self, clients: &Clients, loops: &Loops) {
        self.evict_keys(clients, loops, self.keys.load(Ordering::Relaxed) / 8 * 7);
    }

    #[cold]
    fn evict_keys(&self, clients: &Clients, loops: &Loops, max: usize) {
        let mut random = Random::from_system();
        let mut empty = 0;
        // Other threads update the count after the table, so a full round of empty segments also ends the loop.
        while self.keys.load(Ordering::Relaxed) > max && empty < SEGMENTS {
            let index = self.next.fetch_add(1, Ordering::Relaxed) % SEGMENTS;
            let mut segment = self.segments[index].lock();
            if segment.order.is_empty() {
                empty += 1;
                continue;
            }
            empty = 0;
            let at = usize::try_from(random.below(segment.order.len() as u64)).unwrap_or(0);
            let Some(key) = segment.order.get(at).map(Arc::clone) else { continue };
            let readers = segment.take(&key);
            self.count_out(readers.as_ref());
            for id in readers.into_iter().flatten() {
                invalidate_reader(clients, loops, id, 0, &key);
            }
        }
    }
}

/// Sends an invalidation to a reader of `key`, unless it has stopped tracking or has `NOLOOP` and made the change.
fn invalidate_reader(clients: &Clients, loops: &Loops, id: u64, by: u64, key: &[u8]) {
    let Some(target) = clients.get(id) else { return };
    let own = by == id && target.tracks(flag::NOLOOP);
    if target.tracks(flag::ON) && !target.tracks(flag::BCAST) && !own {
        send(clients, loops, &target, Some(&[key]), Urgency::AfterCommit);
    }
}

/// Sends an invalidation of `keys`, or of all keys with `None`, to `target` or its redirection target.
pub fn send(
    clients: &Clients,
    loops: &Loops,
    target: &ClientInfo,
    keys: Option<&[&[u8]]>,
    urgency: Urgency,
) {
    let redirect = target.redirect();
    if redirect == 0 {
        return post(loops, target, Via::Tracking(false, urgency), |protocol| {
            message(protocol, keys)
        });
    }
    let open = |client: &Arc<ClientInfo>| !client.is_closing();
    if let Some(to) = clients.get(redirect).filter(open) {
        return post(loops, &to, Via::Tracking(true, urgency), |protocol| message(protocol, keys));
    }
    target.add_tracking(flag::BROKEN);
    post(loops, target, Via::Tracking(false, urgency), |protocol| {
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out, protocol);
        writer.push(2);
        writer.bulk(b"tracking-redir-broken");
        writer.integer(i64::try_from(redirect).unwrap_or(i64::MAX));
        out
    });
}

fn message(protocol: Protocol, keys: Option<&[&[u8]]>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, protocol);
    if protocol == Protocol::Resp3 {
        writer.push(2);
        writer.bulk(b"invalidate");
    } else {
        writer.array(3);
        writer.bulk(b"message");
        writer.bulk(CHANNEL);
    }
    if let Some(keys) = keys {
        writer.array(keys.len());
        for key in keys {
            writer.bulk(key);
        }
    } else {
        writer.null();
    }
    out
}

fn post(loops: &Loops, to: &ClientInfo, via: Via, encode: impl Fn(Protocol) -> Vec<u8>) {
    let resp2 = encode(Protocol::Resp2).into();
    let resp3 = encode(Protocol::Resp3).into();
    let clients = vec![to.id];
    loops.send(to, Message::Push(Push { clients, via, resp2, resp3 }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::client::Origin;

    #[test]
    fn a_key_is_compared_with_prefixes_of_their_own_lengths_only() {
        let mut held = Prefixes::default();
        let long = vec![b'a'; 40_000];
        held.add(&long, 1);
        held.add(b"a", 2);
        held.add(b"b", 2);
        held.add(b"b", 3);
        let lens = |held: &Prefixes, key: &[u8]| -> Vec<usize> {
            held.beginnings(key).map(<[u8]>::len).collect()
        };
        assert_eq!(lens(&held, &long), [1, 40_000]);
        assert_eq!(lens(&held, &long[1..]), [1]);
        held.remove(b"a", 2);
        held.remove(b"b", 2);
        assert_eq!(lens(&held, &long), [1, 40_000], "another client still uses this prefix");
        held.remove(b"b", 3);
        held.remove(b"never given", 3);
        assert_eq!(lens(&held, &long), [40_000]);
        held.remove(&long, 1);
        assert!(lens(&held, &long).is_empty() && held.by_name.is_empty());
    }

    #[test]
    fn disconnected_readers_do_not_accumulate() {
        let tracking = Tracking::default();
        let clients = Clients::default();
        let stays: Vec<u64> = (0..50).map(|_| clients.add(Origin::default()).id).collect();
        for &id in &stays {
            tracking.remember(&clients, b"key", id);
        }
        for _ in 0..10_000 {
            let id = clients.add(Origin::default()).id;
            tracking.remember(&clients, b"key", id);
            tracking.remember(&clients, b"key", id);
            clients.remove(id);
            assert!(tracking.counts().1 <= 2 * (stays.len() + 1), "{:?}", tracking.counts());
        }
        let readers = tracking.segment(b"key").lock().take(b"key").unwrap_or_default();
        assert_eq!(tracking.counts(), (1, readers.len(), 0));
        assert!(stays.iter().all(|id| readers.contains(id)), "connected readers remain tracked");
    }

    /// The cost of pruning is amortized over insertions.
    #[test]
    fn readers_are_pruned_when_they_double() {
        let checks = std::cell::Cell::new(0);
        let is_connected = |id: u64| {
            checks.set(checks.get() + 1);
            id.is_multiple_of(100) || id < 1_000
        };
        let mut readers = Readers::new(0, 1);
        for id in 2..100_000 {
            readers.enter(id, is_connected);
        }
        assert!(checks.get() <= 2 * 100_000, "{} looks", checks.get());
    }
}
