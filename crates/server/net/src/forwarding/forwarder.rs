//! The links of one event loop: opens them, lends them to clients, and retires them.

use super::client::{Client, ClientState, Watch};
use super::link::{Expected, Link};
use super::merges::Merges;
use super::profile::Profile;
use crate::peer::{LinkError, Peer};
use crate::watch_set::WatchSet;
use base::{HostPort, Millis};
use cluster::Routes;
use engine::Node;
use engine::connections::mailbox::Urgency;
use engine::connections::tracking::{self, flag};
use engine::forwarding::LinkKind;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

/// Idle private links per node.
const IDLE_MAX: usize = 64;
/// A link in the pool gets no calls after this time, so that its login reflects the other node's current users.
const LIFETIME: Millis = Millis(60_000);
/// Idle time of a link to the primary. It is short because Sentinel disconnects the clients of a node whose role changes, and
/// a write that is sent at that moment has an unknown outcome.
const PRIMARY_IDLE_TIMEOUT: Millis = Millis(50);
/// How long no link is opened after one has found no descriptor. Each attempt briefly takes one from the
/// [reserve](crate::reserve), which many event loops could otherwise exhaust together.
const SHORTAGE_PAUSE: Millis = Millis(10);

/// The forwarding state of an event loop.
pub(crate) struct Forwarder {
    pub(super) watch_set: WatchSet,
    /// The links, by their token in `watch_set`. One that is being read is missing.
    pub(super) links: Vec<Option<Box<Link>>>,
    free: Vec<usize>,
    /// The shared links and the idle private ones.
    pool: BTreeMap<HostPort, Vec<usize>>,
    /// The links with output to write in this iteration.
    pub(super) dirty: Vec<usize>,
    /// The clients whose calls have made progress.
    pub(super) touched: Vec<usize>,
    pub(super) timers: BTreeSet<(Millis, usize)>,
    /// The clients that need a link to every node or primary.
    pub(super) mirrored: BTreeSet<usize>,
    /// Changes whenever a slot may be reached through another link.
    pub(super) epoch: u64,
    pub(super) routes: Arc<Routes>,
    routes_version: u64,
    upstream: Option<HostPort>,
    pub(super) iteration: u64,
    pub(super) now: Millis,
    pub(super) last_serial: u64,
    pub(super) merges: Merges,
    /// The time before which no further failure is logged.
    pub(super) next_log: Millis,
    /// The time before which no link is opened.
    next_open: Millis,
}

impl Forwarder {
    /// # Errors
    /// Returns an error if the process has no free descriptor.
    pub(crate) fn new(node: &Arc<Node>, now: Millis) -> io::Result<Forwarder> {
        Ok(Forwarder {
            watch_set: WatchSet::new()?,
            links: Vec::new(),
            free: Vec::new(),
            pool: BTreeMap::new(),
            dirty: Vec::new(),
            touched: Vec::new(),
            timers: BTreeSet::new(),
            mirrored: BTreeSet::new(),
            epoch: 0,
            routes_version: node.data().slots().version(),
            routes: node.data().slots().routes(),
            upstream: None,
            iteration: 0,
            now,
            last_serial: 0,
            merges: Merges::new(node),
            next_log: now,
            next_open: Millis(0),
        })
    }

    /// Returns a descriptor that is readable while a link is ready.
    pub(crate) fn descriptor(&self) -> BorrowedFd<'_> {
        self.watch_set.as_fd()
    }

    /// Returns the time at which the event loop must call the forwarder even without an event.
    pub(crate) fn wake_at(&self) -> Option<Millis> {
        let has_work = !self.touched.is_empty() || !self.dirty.is_empty();
        if has_work { Some(Millis(0)) } else { self.timers.first().map(|(at, _)| *at) }
    }

    /// Starts an iteration of the event loop, in which the routing table and the primary count as unchanged.
    pub(crate) fn begin_iteration(&mut self, node: &Node, now: Millis) {
        (self.iteration, self.now) = (self.iteration + 1, now);
        let slots = node.data().slots();
        if slots.is_on() {
            if std::mem::replace(&mut self.routes_version, slots.version()) != self.routes_version {
                self.routes = slots.routes();
                self.epoch += 1;
            }
        } else if !self.pool.is_empty() {
            self.epoch += u64::from(
                std::mem::replace(&mut self.upstream, node.role().upstream()) != self.upstream,
            );
            self.retire_expired();
        }
    }

    /// Removes the links that have expired from the pool.
    pub(super) fn retire_expired(&mut self) {
        let has_expired = |link: &Link| {
            let is_unused = link.is_idle() && self.now.since(link.active_at) > PRIMARY_IDLE_TIMEOUT;
            self.now.since(link.opened_at) > LIFETIME
                || link.profile.peer == Peer::Primary && is_unused
        };
        let pooled = self.pool.values().flatten().copied();
        let expired: Vec<usize> =
            pooled.filter(|at| self.link(*at).is_some_and(has_expired)).collect();
        for at in expired {
            let Some(mut link) = self.links[at].take() else { continue };
            self.unpool(at, &link);
            if link.is_idle() {
                self.free.push(at);
            } else {
                link.is_retired = true;
                self.links[at] = Some(link);
            }
        }
    }

    #[inline]
    pub(super) fn link(&self, at: usize) -> Option<&Link> {
        self.links.get(at)?.as_deref()
    }

    /// Adds a link to those that are flushed in this iteration.
    #[inline]
    pub(super) fn mark_dirty(&mut self, at: usize) {
        if let Some(link) = self.links[at].as_deref_mut().filter(|link| !link.is_dirty) {
            link.is_dirty = true;
            self.dirty.push(at);
        }
    }

    /// Has the event loop advance a client in this iteration.
    #[inline]
    pub(crate) fn touch(&mut self, slot: usize, state: &mut ClientState) {
        if !std::mem::replace(&mut state.is_touched, true) {
            self.touched.push(slot);
        }
    }

    /// Has the event loop advance a client at the time `at`.
    pub(super) fn touch_at(&mut self, client: &mut Client<'_>, at: Millis) {
        if let Some(old) = client.state.timer.replace(at) {
            self.timers.remove(&(old, client.slot));
        }
        self.timers.insert((at, client.slot));
    }

    /// Returns the next client to advance.
    pub(crate) fn next_touched(&mut self) -> Option<usize> {
        let is_due = self.timers.first().is_some_and(|(at, _)| *at <= self.now);
        if is_due { self.timers.pop_first().map(|(_, slot)| slot) } else { self.touched.pop() }
    }

    /// Returns a link of `kind` to `address` that `client` may use, and opens one if necessary.
    pub(super) fn acquire(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        address: &HostPort,
        kind: LinkKind,
    ) -> Result<usize, LinkError> {
        let profile = Arc::clone(client.state.profile(node, client.session, self.epoch));
        let is_like = |link: &Link| link.kind == kind && link.address == *address;
        let own =
            client.state.own_links.iter().copied().find(|at| self.link(*at).is_some_and(is_like));
        if let Some((at, link)) = own.and_then(|at| Some((at, self.link(at)?))) {
            // The client's own link is replaced only if it is outdated and idle, because closing it would lose the
            // replies in progress. A mirror is never outdated here, because subscriptions do not depend on the profile.
            if kind == LinkKind::Mirror
                || !link.is_idle()
                || link.profile == profile && !link.is_retired
            {
                return Ok(at);
            }
            self.close_own(node, client, at);
        }
        let fits = |at: &usize| {
            self.link(*at).is_some_and(|link| is_like(link) && link.profile == profile)
        };
        let pooled = self.pool.get(address).and_then(|pooled| pooled.iter().copied().rfind(fits));
        let at = pooled.map_or_else(|| self.open(node, address, kind, &profile), Ok)?;
        if !kind.is_shared()
            && let Some(mut link) = self.links[at].take()
        {
            self.unpool(at, &link);
            link.owner = Some(client.slot);
            client.state.own_links.push(at);
            self.links[at] = Some(link);
        }
        Ok(at)
    }

    fn open(
        &mut self,
        node: &Node,
        address: &HostPort,
        kind: LinkKind,
        profile: &Arc<Profile>,
    ) -> Result<usize, LinkError> {
        if self.now < self.next_open {
            return Err(LinkError::Connect(Errno::MFILE.into()));
        }
        let opened = Link::open(node, address, kind, profile, self.now);
        if let Err(LinkError::Connect(error)) = &opened
            && Errno::from_io_error(error) == Some(Errno::MFILE)
        {
            self.next_open = self.now + SHORTAGE_PAUSE;
        }
        let link = Box::new(opened?);
        let at = self.free.pop().unwrap_or_else(|| {
            self.links.push(None);
            self.links.len() - 1
        });
        self.pool.entry(link.address.clone()).or_default().push(at);
        self.links[at] = Some(link);
        self.mark_dirty(at);
        Ok(at)
    }

    /// Removes a link from the pool, if it is there.
    fn unpool(&mut self, at: usize, link: &Link) {
        let Some(pooled) = self.pool.get_mut(&link.address) else { return };
        let count = pooled.len();
        pooled.retain(|other| *other != at);
        // Clients cache the indexes of shared links. The new epoch makes them drop those before this index is reused.
        self.epoch += u64::from(link.kind == LinkKind::Shared && pooled.len() < count);
        if pooled.is_empty() {
            self.pool.remove(&link.address);
        }
    }

    /// Closes a link that has been taken from its place `at`.
    pub(super) fn discard(&mut self, at: usize, link: &Link) {
        self.unpool(at, link);
        self.free.push(at);
    }

    /// Closes a link of `client`. No call may still expect its replies.
    pub(super) fn close_own(&mut self, node: &Node, client: &mut Client<'_>, at: usize) {
        if let Some(link) = self.links[at].take() {
            forget_link(node, client, at, &link);
            self.discard(at, &link);
        }
    }

    /// Returns the private links that an idle client no longer needs to the pool, or closes them.
    pub(super) fn release_unused(&mut self, node: &Node, client: &mut Client<'_>) {
        let ends_watch = !client.session.watches_remotely();
        if ends_watch {
            client.state.watch = Watch::None;
        }
        for at in client.state.own_links.clone() {
            let Some(link) =
                self.links[at].as_deref_mut().filter(|link| link.kind == LinkKind::Private)
            else {
                continue;
            };
            if ends_watch && std::mem::take(&mut link.is_watching) {
                link.write_command("UNWATCH", Expected::Unwatch);
                self.mark_dirty(at);
                continue;
            }
            // The client retains a link that has state or work for it: watched keys, outstanding replies, or tracked
            // keys.
            if link.is_watching
                || !link.is_idle()
                || link.tracks() && client.session.info.tracks(flag::ON)
            {
                continue;
            }
            let pooled = self.pool.get(&link.address).map_or(0, Vec::len);
            // A link that has tracked keys cannot be pooled, because its next owner would receive their invalidations.
            if link.tracks() || link.is_retired || pooled > IDLE_MAX {
                self.close_own(node, client, at);
            } else {
                link.owner = None;
                self.pool.entry(link.address.clone()).or_default().push(at);
                client.state.own_links.retain(|other| *other != at);
            }
        }
    }

    /// Forgets a client that leaves the event loop. Closing its links ends its waits on other nodes.
    pub(crate) fn remove_client(&mut self, slot: usize, state: &mut ClientState) {
        for at in std::mem::take(&mut state.own_links) {
            if let Some(link) = self.links[at].take() {
                self.discard(at, &link);
            }
        }
        if let Some(at) = state.timer {
            self.timers.remove(&(at, slot));
        }
        self.mirrored.remove(&slot);
        state.turns.clear();
        state.forget_links();
    }
}

/// Handles the loss of the state that a link of `client` had on its node.
pub(super) fn forget_link(node: &Node, client: &mut Client<'_>, at: usize, link: &Link) {
    let state = &mut *client.state;
    state.own_links.retain(|other| *other != at);
    state.turns.retain(|(link, _)| *link != at);
    state.links_by_owner.clear();
    if matches!(state.watch, Watch::On { link, .. } if link == at) {
        state.watch = Watch::Lost;
    }
    if let Some(job) = state.job.as_mut().filter(|_| link.kind == LinkKind::Poll) {
        job.attempts.has_gap = true;
    }
    // The other node has forgotten which keys the client caches, so no invalidation for them would arrive.
    if link.tracks() && link.access().is_some() {
        invalidate(node, client, None);
    }
}

/// Invalidates `keys` in the cache of `client`, or all keys.
pub(super) fn invalidate(node: &Node, client: &Client<'_>, keys: Option<&[&[u8]]>) {
    if client.session.info.tracks(flag::ON) {
        tracking::send(
            node.connections().clients(),
            node.connections().loops(),
            &client.session.info,
            keys,
            Urgency::Immediate,
        );
    }
}
