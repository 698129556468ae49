//! The state that event loops share with the `region` thread, and the interface that the engine calls.

use crate::access::ClientAccess;
use crate::capture::{self, Recorder};
use crate::event::Event;
use crate::store;
use base::lock::{Mutex, Rank};
use base::{Millis, clock, random};
use engine::connections::blocking::Waiter;
use engine::region::{LockedKeys, PendingWrite, Removal};
use engine::services::{RegionAccess, RegionRequest, RegionService, RegionStatus};
use engine::{CommandEntry, Node, Request};
use region::codec::Codec;
use region::{Journal, SlotMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};

/// The memory that any number of unconfirmed writes can take: tables in all shards, and the compressors of the links.
const ACTIVE_BYTES: u64 = 5 << 19;

#[derive(Debug)]
pub(crate) struct Service {
    node: Weak<Node>,
    events: Sender<Event>,
    pub(crate) journal: Arc<Journal>,
    /// The number of terms as the primary so far. It changes only while no command runs.
    pub(crate) term: AtomicU64,
    pub(crate) access: ClientAccess,
    /// Written by the `region` thread.
    pub(crate) horizon_ms: AtomicU64,
    pub(crate) rank: AtomicU64,
    pub(crate) status: Mutex<RegionStatus>,
}

/// The service, in a form that can hand out references to itself.
pub(crate) struct Handle(pub(crate) Arc<Service>);

impl Service {
    pub(crate) fn new(node: &Arc<Node>, events: Sender<Event>) -> Service {
        Service {
            node: Arc::downgrade(node),
            events,
            journal: Arc::default(),
            term: AtomicU64::new(0),
            access: ClientAccess::new(),
            horizon_ms: AtomicU64::new(0),
            rank: AtomicU64::new(0),
            status: Mutex::new(Rank::Leaf, RegionStatus::default()),
        }
    }

    pub(crate) fn send(&self, event: Event) {
        // The send fails only if the thread has failed, which ends the process.
        let _ = self.events.send(event);
    }
}

impl RegionService for Handle {
    fn begin_write(
        &self,
        keys: &mut LockedKeys<'_>,
        db: u32,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Box<dyn PendingWrite> {
        Box::new(capture::begin(Arc::clone(&self.0), keys, db, command, request))
    }

    fn record_removals(&self, keys: &mut LockedKeys<'_>, removals: Vec<Removal>) {
        for removal in &removals {
            Recorder(&self.0).removal(keys, removal, true);
        }
    }

    fn become_primary(&self) {
        let Some(node) = self.0.node.upgrade() else { return };
        let writer = u32::try_from(random::system_u64() >> 32).unwrap_or(0).max(1);
        self.0.journal.restart(writer, clock::unix_us());
        self.0.horizon_ms.store(0, Ordering::Relaxed);
        match store::stored_marks(&node) {
            Some(marks) => marks.values().for_each(|marks| self.0.journal.observe(marks.heard)),
            None => store::adopt_keys(&node, &self.0),
        }
        let term = self.0.term.fetch_add(1, Ordering::Release) + 1;
        self.0.access.start_term(&node, term);
        self.0.send(Event::Written);
    }

    fn access(&self) -> RegionAccess {
        self.0.access.get()
    }

    fn expiry_horizon(&self) -> Millis {
        Millis(self.0.horizon_ms.load(Ordering::Relaxed))
    }

    fn unconfirmed_bytes(&self) -> u64 {
        match self.0.journal.unconfirmed_bytes() {
            0 => 0,
            bytes => bytes as u64 + ACTIVE_BYTES,
        }
    }

    fn rank(&self) -> u64 {
        self.0.rank.load(Ordering::Relaxed)
    }

    fn written(&self) -> u64 {
        self.0.journal.written()
    }

    fn export_marks(&self, is_included: &dyn Fn(u16) -> bool) -> Vec<u8> {
        let marks = self.0.node.upgrade().and_then(|node| store::stored_marks(&node));
        marks
            .unwrap_or_default()
            .map(|marks| Some(*marks))
            .within(&SlotMap::from_fn(is_included))
            .encode()
    }

    fn submit(&self, request: RegionRequest, waiter: Arc<Waiter>) {
        self.0.send(Event::Request(request, waiter));
    }

    fn status(&self) -> RegionStatus {
        self.0.status.lock().clone()
    }
}
