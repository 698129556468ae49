//! The `region` thread: owns the state machine, the links and the waiting requests.
//!
//! The state machine exists only on a primary. It is replaced whenever the term, the slots or the peers change.

mod membership;
mod peers;
mod replicas;
mod requests;
mod senders;

use crate::event::{Event, LinkEvent};
use crate::greeting::Identity;
use crate::service::{Service, region_name};
use crate::store::KeyspaceStore;
use activeactive::backlog::Space;
use activeactive::journal::Update;
use activeactive::site::Now;
use activeactive::{Marks, Site, SlotMap, Store, Unavailable};
use base::{Millis, clock};
use cluster::{Owner, Routes};
use conf::{MaxmemoryPolicy, RegionPeer};
use engine::Node;
use engine::changes::ClientAccess;
use engine::connections::client::Class;
use engine::memory::evict::EvictionResult;
use engine::pipeline::Worker;
use engine::services::PeeringStatus;
use membership::Membership;
use peers::{Peers, Sending};
use replicas::Replicas;
use requests::Deferred;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::Duration;

/// The interval at which marks advance and the status is published, and the one while clients may be waiting for that.
const TICK_US: u64 = 100_000;
const URGENT_TICK_US: u64 = 25_000;
/// The minimum interval between two batches of frames. Each wakes several threads in both regions, so it is longer while
/// the backlog grows by at least one entry per [`BUSY_ENTRY_US`].
const SEND_INTERVAL_US: u64 = 2_000;
const BUSY_SEND_INTERVAL_US: u64 = 8_000;
const BUSY_ENTRY_US: u64 = 40;
/// The time after which sweeps and staged full syncs make way for the links.
const SLICE_US: u64 = 2_000;
/// The longest time for which an expired key waits for a later expiry from another region while memory is short.
const EXPIRY_DELAY_US_MAX: u64 = 1_000_000;
/// The interval at which disputed values are proposed, and what each record of their partitions adds to it.
const DISPUTE_INTERVAL_US: u64 = 1_000_000;
const DISPUTE_RECORD_US: u64 = 10;
/// The number of events that are handled before frames are sent again.
const EVENTS_MAX: usize = 64;
/// The number of samples from which the lag is computed.
const SAMPLES_MAX: usize = 1_024;

/// What a site was created for.
#[derive(Clone, Debug, PartialEq)]
struct Scope {
    term: u64,
    slots: SlotMap<bool>,
    peers: Vec<RegionPeer>,
}

struct Driver<'n> {
    node: &'n Arc<Node>,
    service: &'n Arc<Service>,
    store: KeyspaceStore<'n>,
    identity: Identity,
    site: Option<Site>,
    scope: Option<Scope>,
    /// The latest routes, the slots that this node owns in them, and those of them that it serves.
    slots: (Arc<Routes>, SlotMap<bool>, SlotMap<bool>),
    /// The slots whose stored marks describe this node's data.
    marked: SlotMap<bool>,
    membership: Membership,
    peers: Peers,
    replicas: Replicas,
    deferred: VecDeque<Deferred>,
    /// The times of some local writes that not all regions have acknowledged, each with the monotonic time.
    unacknowledged: VecDeque<(u64, Millis)>,
    last_written: u64,
    /// The shards whose records are waiting for a sweep.
    unswept: Vec<u16>,
    /// The monotonic time at which the shards with disputed values are swept next.
    disputes_due_us: u64,
    /// The last attempt to evict has found no key, or the policy allows none.
    cannot_evict: bool,
    /// The backlog has dropped unconfirmed writes since it was last empty.
    has_overflowed: bool,
    counters: PeeringStatus,
}

fn now() -> Now {
    Now { wall_us: clock::unix_us(), monotonic_us: clock::monotonic_us() }
}

/// Runs the thread. Returns only if it cannot start.
pub(crate) fn run(node: &Arc<Node>, service: &Arc<Service>, events: &Receiver<Event>) {
    let Some(worker) = Worker::new(node) else {
        tracing::error!(
            "Cannot start active-active replication: all worker slots are in use. This is a bug; please report it."
        );
        return;
    };
    let mut driver = Driver::new(node, service, KeyspaceStore::new(worker, service));
    let mut ticked_at = 0_u64;
    let mut send_at = 0_u64;
    let mut has_work = false;
    // The time of the last batch of frames, and the number of entries until then.
    let mut last_batch = (0_u64, 0_u64);
    loop {
        let is_urgent = node.records_changes() && (driver.site.is_none() || node.is_catching_up());
        let tick_at = ticked_at + if is_urgent { URGENT_TICK_US } else { TICK_US };
        let wake_at = if has_work { send_at.min(tick_at) } else { tick_at };
        let timeout = Duration::from_micros(wake_at.saturating_sub(clock::monotonic_us()));
        let first = events.recv_timeout(timeout).ok();
        base::thread::panic_if_requested();
        has_work |= first.is_some();
        driver.refresh();
        first
            .into_iter()
            .chain(events.try_iter().take(EVENTS_MAX))
            .for_each(|event| driver.handle(event));
        let now = now();
        let is_tick = now.monotonic_us >= tick_at;
        if is_tick {
            ticked_at = now.monotonic_us;
            driver.tick(now);
        }
        if is_tick || now.monotonic_us >= send_at {
            has_work = driver.work(now);
            let now_us = now.monotonic_us;
            let entries = node.journal().extent().1.count;
            let (at_us, before) = std::mem::replace(&mut last_batch, (now_us, entries));
            let is_busy = !has_work && (entries - before) * BUSY_ENTRY_US >= now_us - at_us;
            send_at = now_us + if is_busy { BUSY_SEND_INTERVAL_US } else { SEND_INTERVAL_US };
        }
        node.flush_log();
    }
}

impl<'n> Driver<'n> {
    fn new(node: &'n Arc<Node>, service: &'n Arc<Service>, store: KeyspaceStore<'n>) -> Driver<'n> {
        let name = region_name(node);
        let is_named = !node.settings().region_name.is_empty();
        let is_standalone = !node.settings().cluster_enabled.get();
        Driver {
            node,
            service,
            store,
            identity: Identity { name, is_named, databases: node.databases() },
            site: None,
            scope: None,
            slots: (Arc::default(), SlotMap::all(is_standalone), SlotMap::all(is_standalone)),
            marked: SlotMap::all(false),
            membership: Membership::new(service),
            peers: Peers::default(),
            replicas: Replicas::default(),
            deferred: VecDeque::new(),
            unacknowledged: VecDeque::new(),
            last_written: 0,
            unswept: Vec::new(),
            disputes_due_us: 0,
            cannot_evict: false,
            has_overflowed: false,
            counters: PeeringStatus::default(),
        }
    }

    /// Drops the site if it no longer fits the node's term or slots.
    fn refresh(&mut self) {
        if self.node.data().slots().is_on() {
            let routes = self.node.data().slots().routes();
            if !Arc::ptr_eq(&routes, &self.slots.0) {
                let owned = SlotMap::from_fn(|slot| routes.owner(slot) == Owner::Me);
                let served =
                    SlotMap::from_fn(|slot| *owned.get(slot) && !routes.held.contains(slot));
                self.slots = (routes, owned, served);
            }
        }
        let term = self.service.term.load(Ordering::Acquire);
        let fits = |scope: &Scope| scope.term == term && scope.slots == self.slots.2;
        if !(self.node.records_changes() && self.scope.as_ref().is_some_and(fits)) {
            (self.site, self.scope) = (None, None);
        }
    }

    /// Creates the site if this is a primary that has none for the current peers.
    fn start_site(&mut self) -> Result<(), Unavailable> {
        let term = self.service.term.load(Ordering::Acquire);
        if !self.node.records_changes() || term == 0 {
            self.peers = Peers::default();
            return Ok(());
        }
        // Until the peers are known, there is no site, and clients continue to wait.
        let Some(peers) = self.membership.update() else { return Ok(()) };
        if self.store.term != term {
            (self.store.term, self.marked) = (term, SlotMap::all(false));
            self.unacknowledged.clear();
            self.replicas = Replicas::default();
        }
        // A migration ends the service of a slot before its ownership, so a loss need not change the scope.
        self.reset_lost_slots()?;
        let scope = Scope { term, slots: self.slots.2.clone(), peers };
        if self.scope.as_ref() == Some(&scope) {
            return Ok(());
        }
        (self.site, self.scope) = (None, None);
        self.peers.configure(self.node, self.service, &scope.peers);
        let mut site =
            Site::new(Arc::clone(self.node.journal()), &scope.slots, scope.peers.len(), now());
        site.limits = self.store.spool.limits();
        let names = scope.peers.iter().filter_map(|peer| peer.name.as_ref());
        site.names = names.map(|name| values::murmur64(name.as_bytes(), 0)).collect();
        self.site = Some(site);
        self.scope = Some(scope);
        Ok(())
    }

    /// Resets the marks of the slots that another node now owns. Their keys are deleted, so they must not seem complete
    /// if they are assigned again.
    fn reset_lost_slots(&mut self) -> Result<(), Unavailable> {
        let lost = self.marked.zip(&self.slots.1, |was, is| *was && !is);
        if lost.any() {
            self.store.update(&Update::reset(&lost, Marks::default()))?;
        }
        self.marked = self.slots.1.clone();
        Ok(())
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Written => {}
            Event::Request(request, waiter) => self.handle_request(request, waiter),
            Event::Link(id, event) if self.membership.handle(id, &event) => {}
            Event::Link(id, event) => {
                if let LinkEvent::Reply(_, bytes) = &event {
                    self.counters.sent_bytes += *bytes as u64;
                }
                let sending =
                    Sending { node: self.node, service: self.service, identity: &self.identity };
                self.peers.handle(&sending, self.site.as_mut(), id, event);
            }
        }
    }

    fn tick(&mut self, now: Now) {
        // These steps are repeated at the next tick if the data is unavailable.
        self.follow_corrected_clock(now);
        let _ = self.start_site();
        if let Some(site) = &mut self.site {
            site.limits = self.store.spool.limits();
            site.replicated = self.replicas.update(self.node, site.complete(), clock::monotonic());
            let _ = site.tick(&mut self.store, now);
            // The marks must reach the replicas before they reach other regions.
            self.node.flush_log();
        }
        let mut horizon_us = self.site.as_ref().map_or(0, |site| site.horizon_us(now));
        if self.node.is_near_memory_limit() {
            horizon_us = horizon_us.max(now.wall_us.saturating_sub(EXPIRY_DELAY_US_MAX));
        }
        self.service.horizon_ms.store(horizon_us / 1000, Ordering::Relaxed);
        if self.unswept.is_empty() {
            self.unswept = self.node.journal().due_partitions();
        }
        if now.monotonic_us >= self.disputes_due_us {
            let (disputed, records) = self.node.journal().disputed_partitions();
            self.disputes_due_us =
                now.monotonic_us + DISPUTE_INTERVAL_US + records * DISPUTE_RECORD_US;
            self.unswept.extend(disputed);
            self.unswept.sort_unstable();
            self.unswept.dedup();
        }
        self.update_access();
        self.publish();
        let is_linked = self.service.message_slot.load(Ordering::Relaxed) != u32::MAX;
        self.service.reads.send(&mut self.store.worker, is_linked, now);
    }

    /// Starts a new term if the system clock was set far back. The timestamps of one writer cannot decrease.
    fn follow_corrected_clock(&mut self, now: Now) {
        let node = self.node;
        if !node.records_changes() || !node.journal().is_ahead_of(now.wall_us) {
            return;
        }
        let restart = || {
            node.start_recording();
            Some(())
        };
        if self.store.worker.while_primary(true, restart).is_some() {
            tracing::warn!(
                "The system clock was set back; later writes to other regions have its new time"
            );
            self.refresh();
        }
    }

    /// Returns whether the writes of other regions must wait until memory is freed.
    fn is_out_of_memory(&mut self) -> bool {
        self.cannot_evict && self.store.worker.is_full_for_listener()
    }

    /// Exempts the parts of large entries from `maxmemory`, like any request that has not run yet.
    fn publish_parts(&self) {
        let bytes = self.site.as_ref().map_or(0, Site::parts_bytes);
        self.service.parts_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Closes the connections of clients, so that none of them takes a later `REGION WAIT` for a confirmation of its earlier writes.
    fn disconnect_clients(&self) {
        tracing::warn!(
            "The full sync has undone deletions that this server accepted while its data was stale; disconnecting its clients"
        );
        for client in self.node.connections().clients().all() {
            if client.class() == Class::Normal {
                self.node.close_client(&client);
            }
        }
    }

    fn update_access(&mut self) {
        let Some(site) = &mut self.site else { return };
        let changed = self.service.access.update(self.node, self.store.term, site, now());
        site.serves_partial_data = site.is_partial() && !self.node.is_catching_up();
        match changed {
            Some(ClientAccess::Open) => self.store.worker.serve_all_waiters(),
            Some(ClientAccess::Delayed) => self.store.is_draining = true,
            _ => {}
        }
    }

    /// Sends frames, retries deferred requests and frees what is confirmed. Returns whether more work is ready.
    fn work(&mut self, now: Now) -> bool {
        let is_blocked = self.retry_deferred();
        let has_staged = self.apply_staged();
        self.publish_parts();
        // While a node catches up otherwise, an eviction could delete a key that it has only in a stale version.
        if has_staged || !self.node.is_catching_up() {
            let until_us = clock::monotonic_us() + 20 * SLICE_US;
            let mut result = EvictionResult::Later;
            while result == EvictionResult::Later && clock::monotonic_us() < until_us {
                result = self.store.worker.evict_for_listener();
            }
            self.cannot_evict = result == EvictionResult::None;
        } else {
            self.cannot_evict =
                self.node.settings().maxmemory_policy.get() == MaxmemoryPolicy::Noeviction;
        }
        let written = self.node.journal().written();
        let mut has_frames = false;
        if let Some(site) = &mut self.site {
            site.members = self.peers.membership(&self.identity.name);
            if std::mem::replace(&mut self.last_written, written) != written {
                self.unacknowledged.push_back((written, Millis(now.monotonic_us / 1000)));
            }
            let sending =
                Sending { node: self.node, service: self.service, identity: &self.identity };
            has_frames = self.peers.send(&sending, site, &mut self.store, now);
        }
        let is_congested = self.site.as_mut().is_some_and(|site| site.is_congested(now));
        self.node.set_throttled(is_congested);
        // Without a session, nothing else lets the next write wake this thread.
        self.node.journal().report_progress(now.wall_us);
        self.trim(now);
        let until_us = clock::monotonic_us() + SLICE_US;
        while clock::monotonic_us() < until_us
            && let Some(shard) = self.unswept.pop()
        {
            self.store.sweep(shard, self.site.as_ref().map_or(0, |site| site.horizon_us(now)));
        }
        is_blocked || has_staged || has_frames || !self.unswept.is_empty()
    }

    /// Applies a part of the full syncs that have arrived. Returns whether there is more.
    fn apply_staged(&mut self) -> bool {
        let until_us = clock::monotonic_us() + 10 * SLICE_US;
        loop {
            let is_full =
                self.site.as_ref().is_some_and(Site::has_staged) && self.is_out_of_memory();
            let Some(site) = &mut self.site else { return false };
            if is_full {
                // The sender reports the cause when it offers the next one.
                site.drop_staged();
            }
            let result = site.apply_staged(&mut self.store, now());
            let finished = site.take_finished_syncs();
            if site.take_has_undone() {
                self.disconnect_clients();
            }
            for peer in &finished {
                self.counters.full_syncs += 1;
                tracing::info!("Finished the full sync from region {}", self.peers.label(*peer));
            }
            if result != Ok(false) || !finished.is_empty() {
                self.update_access();
            }
            if result != Ok(true) || clock::monotonic_us() >= until_us {
                return result != Ok(false);
            }
        }
    }

    fn trim(&mut self, now: Now) {
        let journal = self.node.journal();
        let limits = self.store.spool.limits();
        let has_lost = match &self.site {
            Some(site) => site.trim(&mut self.store, now),
            None => journal.trim(&mut self.store, limits, None),
        };
        if has_lost && !self.has_overflowed {
            tracing::warn!(
                "The backlog for other regions is full; a region that has not received its oldest writes will get a full \
                 sync. To avoid that, raise region-backlog-size or free disk space"
            );
        }
        self.has_overflowed =
            has_lost || self.has_overflowed && journal.space() != Space::default();
    }

    fn publish(&mut self) {
        let now = clock::monotonic();
        let site = self.site.as_ref();
        let mut peers = self.peers.status(site, &self.slots.2, now);
        for peer in &mut peers {
            let oldest =
                self.unacknowledged.partition_point(|(time, _)| *time <= peer.acknowledged);
            peer.lag_ms = self.unacknowledged.get(oldest).map_or(0, |(_, at)| now.since(*at).0);
        }
        let least = peers.iter().map(|peer| peer.acknowledged).min().unwrap_or(u64::MAX);
        self.unacknowledged
            .drain(..self.unacknowledged.partition_point(|(time, _)| *time <= least));
        if self.unacknowledged.len() > SAMPLES_MAX {
            // Thin out the older half, so that the lag of a region that is up stays exact.
            let mut index = 0..;
            self.unacknowledged
                .retain(|_| index.next().is_some_and(|at| at % 2 == 0 || at > SAMPLES_MAX / 2));
        }
        peers.extend(self.membership.excess());
        let is_linked = peers.iter().any(|peer| peer.link == "up");
        let message_slot = self.slots.2.slots().next().filter(|_| is_linked);
        self.service
            .message_slot
            .store(message_slot.map_or(u32::MAX, u32::from), Ordering::Relaxed);
        let journal = self.node.journal();
        let conflicts = self.store.conflicts;
        let Space { memory: backlog_memory_bytes, disk: backlog_disk_bytes } = journal.space();
        let records = journal.unconfirmed_records();
        *self.service.status.lock() = PeeringStatus {
            records,
            backlog_memory_bytes,
            backlog_disk_bytes,
            conflicts,
            peers,
            ..self.counters.clone()
        };
    }
}
