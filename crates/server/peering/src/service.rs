//! The state that event loops share with the `region` thread, and the interface that the engine calls.

use crate::access::PublishedAccess;
use crate::capture::{CommandChanges, record_removal};
use crate::event::Event;
use crate::reads::ReadSample;
use crate::{adoption, messages};
use activeactive::SlotMap;
use activeactive::codec::Codec;
use activeactive::journal::{Transaction, Update};
use base::lock::{Mutex, Rank};
use base::{Millis, clock, random};
use engine::Node;
use engine::active_active::LockedKeys;
use engine::changes::{
    ChangeListener, ClientAccess, LockedData, Operation, Read, Recording, Removal,
};
use engine::connections::blocking::Waiter;
use engine::services::{PeeringRequest, PeeringService, PeeringStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::Sender;

/// The memory that the links take while they send: their buffers and compressors.
const LINK_BYTES: u64 = 2 << 20;
/// The distance between the sequence numbers of the stream IDs that a region generates within one millisecond.
const SEQUENCE_STEP: u64 = 1_000_000_000;

/// Returns the name by which other regions know `node`.
pub(crate) fn region_name(node: &Node) -> String {
    let name = node.settings().region_name.string();
    if name.is_empty() { node.process().run_id().to_string() } else { name }
}

#[derive(Debug)]
pub(crate) struct Service {
    /// The node, which also owns this service. Both live until the process exits.
    pub(crate) node: Arc<Node>,
    events: Sender<Event>,
    /// The number of terms as the primary so far. It changes only while no command runs.
    pub(crate) term: AtomicU64,
    pub(crate) access: PublishedAccess,
    /// Written by the `region` thread.
    pub(crate) horizon_ms: AtomicU64,
    /// The memory of the entries that travel in parts. Written by the `region` thread.
    pub(crate) parts_bytes: AtomicU64,
    /// A slot of this node while some link is up, and otherwise `u32::MAX`. Messages without a slot are sent as its.
    pub(crate) message_slot: AtomicU32,
    /// The remainder of this region's stream sequence numbers. It depends only on the region's own name, because
    /// regions list different peers while one of them joins or leaves.
    sequence_offset: u64,
    pub(crate) reads: ReadSample,
    pub(crate) status: Mutex<PeeringStatus>,
}

/// The service, in a form that can hand out references to itself.
pub(crate) struct Handle(pub(crate) Arc<Service>);

impl Service {
    pub(crate) fn new(node: &Arc<Node>, events: Sender<Event>) -> Service {
        Service {
            node: Arc::clone(node),
            events,
            term: AtomicU64::new(0),
            access: PublishedAccess::new(),
            horizon_ms: AtomicU64::new(0),
            parts_bytes: AtomicU64::new(0),
            message_slot: AtomicU32::new(u32::MAX),
            sequence_offset: values::murmur64(region_name(node).as_bytes(), 0) % SEQUENCE_STEP,
            reads: ReadSample::new(),
            status: Mutex::new(Rank::Leaf, PeeringStatus::default()),
        }
    }

    pub(crate) fn send(&self, event: Event) {
        // The send fails only if the thread has failed, which ends the process.
        let _ = self.events.send(event);
    }
}

impl ChangeListener for Handle {
    fn begin_write(&self) -> Box<dyn Recording> {
        Box::new(CommandChanges::new(Arc::clone(&self.0.node)))
    }

    fn record_removal(&self, data: &mut dyn LockedData, removal: &Removal) {
        record_removal(&mut LockedKeys::new(&self.0.node, data), removal);
    }

    fn become_primary(&self) {
        let node = &self.0.node;
        let writer = u32::try_from(random::system_u64() >> 32).unwrap_or(0).max(1);
        node.journal().restart(writer, clock::unix_us());
        self.0.horizon_ms.store(0, Ordering::Relaxed);
        if !node.journal().is_in_use() {
            adoption::start_journal(node);
        }
        let term = self.0.term.fetch_add(1, Ordering::Release) + 1;
        self.0.access.start_term(node, term);
        self.0.send(Event::Written);
    }

    fn share_message(
        &self,
        transaction: &mut Transaction,
        is_sharded: bool,
        channel: &[u8],
        payload: &[u8],
    ) {
        let own = u16::try_from(self.0.message_slot.load(Ordering::Relaxed)).ok();
        if let Some(own) = own.filter(|_| self.0.node.settings().region_pubsub.get()) {
            let slot = if is_sharded { keyspace::Slot::of(channel).0 } else { own };
            transaction.add_message(slot, &messages::publication(is_sharded, channel, payload));
        }
    }

    fn share_read(&self, read: Read<'_>) {
        self.0.reads.add(read);
    }

    fn wake(&self) {
        self.0.send(Event::Written);
    }

    fn client_access(&self) -> ClientAccess {
        let node = &self.0.node;
        match node.role().is_replica() {
            _ if node.settings().region_catch_up_timeout.get() == 0 => ClientAccess::Open,
            false => self.0.access.get(),
            true if node.journal().status().1 => ClientAccess::Refused,
            true => ClientAccess::Open,
        }
    }

    fn refusal(&self, operation: Operation) -> Option<&'static str> {
        Some(match operation {
            Operation::SwapDatabases => "SWAPDB is not allowed with active-active replication",
            // Other regions would take it for a deletion and a new key. Atomic slot migration moves the records too.
            Operation::MigrateKeys => {
                "MIGRATE in cluster mode is not allowed with active-active replication"
            }
            // The target would serve the slots at once.
            Operation::MigrateSlots if self.0.node.is_catching_up() => {
                "Slots cannot migrate while this node is catching up with the other regions; see INFO region"
            }
            Operation::MigrateSlots => return None,
            Operation::MigrateToForeignNode => {
                "With active-active replication, slots can only migrate to Redoubt nodes"
            }
            Operation::ServePassiveRegion => {
                "A passive region is not allowed with active-active replication"
            }
            // The replica would replace its data, and then fail at the first record.
            Operation::ServeForeignReplica => {
                "Only Redoubt servers can replicate from a server with active-active replication"
            }
        })
    }

    fn expiry_horizon(&self) -> Millis {
        Millis(self.0.horizon_ms.load(Ordering::Relaxed))
    }

    fn buffered_bytes(&self) -> u64 {
        let backlog_bytes = match self.0.node.journal().space().memory {
            0 => 0,
            bytes => bytes + bytes / 16 + LINK_BYTES,
        };
        backlog_bytes + self.0.parts_bytes.load(Ordering::Relaxed)
    }

    fn is_delivering(&self) -> bool {
        let written = self.written();
        self.0
            .status
            .lock()
            .peers
            .iter()
            .any(|peer| peer.link == "up" && peer.acknowledged < written)
    }

    fn unique_sequence(&self, first: u64) -> u64 {
        let distance = SEQUENCE_STEP + self.0.sequence_offset - first % SEQUENCE_STEP;
        first.saturating_add(distance % SEQUENCE_STEP)
    }

    fn export_slots(&self, is_included: &dyn Fn(u16) -> bool) -> Vec<Vec<u8>> {
        let exported = self.0.node.journal().export(&SlotMap::from_fn(is_included));
        let update = Update { stable: 0, ..exported.unwrap_or_default() };
        vec![b"REGION".to_vec(), b"MARKS".to_vec(), update.encode()]
    }
}

impl PeeringService for Handle {
    fn written(&self) -> u64 {
        self.0.node.journal().written()
    }

    fn submit(&self, request: PeeringRequest, waiter: Arc<Waiter>) {
        self.0.send(Event::Request(request, waiter));
    }

    fn status(&self) -> PeeringStatus {
        self.0.status.lock().clone()
    }
}
