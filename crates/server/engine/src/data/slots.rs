//! Cluster slot routing for commands.
//!
//! A cluster node serves the keys of some slots and redirects clients for the rest. Slot ownership is one table
//! ([`Routes`]), which is replaced as a whole. For a migrating or importing slot, the admission check cannot determine
//! which keys are present, so that is checked under their locks (`pipeline/open_slots.rs`). The same applies while the
//! table is being replaced.
//!
//! Outside cluster mode, this admission check is inactive.

mod change;
mod compatibility;
mod export;
mod routing;
mod rules;
mod script;
mod stage;
mod usage;

pub use export::{ExportError, KeyBatch, SerializedKey};
pub(crate) use routing::{all_named, crosses_databases, named, named_in};
pub use rules::MovingKeys;
pub use rules::quoted;
pub(crate) use rules::remedy;
pub(crate) use script::{OUT_OF_SCOPE, SlotScope, error_after_rollback, error_for_script};
pub use stage::KeysOfSlot;
pub use usage::{Usage, Usages};

use base::lock::{Mutex, Rank};
use cluster::{Routes, SLOT_COUNT};
use keyspace::Slot;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const WORD_BITS: usize = u64::BITS as usize;

/// A node's view of the cluster's slots.
#[derive(Debug)]
pub struct Slots {
    /// Cluster mode is enabled.
    is_on: AtomicBool,
    routes: Mutex<Arc<Routes>>,
    /// The number of times that `routes` was replaced.
    version: AtomicU64,
    /// One bit for each stable slot that this node or its primary serves. This suffices for most commands.
    ///
    /// These bits and the flags are `Relaxed` copies of `routes`, which publish no other data. A command that is
    /// admitted during a replacement is checked again under its shard locks (`Node::set_routes`).
    stable: [AtomicU64; SLOT_COUNT / WORD_BITS],
    /// The stable slots belong to this node's primary.
    of_primary: AtomicBool,
    /// The placement rules are changing, so even a key in a stable slot may be refused.
    has_previous_rules: AtomicBool,
    /// Per-slot usage statistics.
    pub usages: Usages,
    /// Commands on some slots are paused.
    holds: AtomicBool,
}

impl Default for Slots {
    fn default() -> Slots {
        Slots {
            is_on: AtomicBool::new(false),
            routes: Mutex::new(Rank::Leaf, Arc::default()),
            version: AtomicU64::new(0),
            stable: [const { AtomicU64::new(0) }; SLOT_COUNT / WORD_BITS],
            of_primary: AtomicBool::new(false),
            has_previous_rules: AtomicBool::new(false),
            usages: Usages::default(),
            holds: AtomicBool::new(false),
        }
    }
}

impl Slots {
    /// Returns whether cluster mode is enabled.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Returns the routing table.
    pub fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes.lock())
    }

    fn set(&self, routes: &Arc<Routes>) {
        let stable: [u64; SLOT_COUNT / WORD_BITS] = std::array::from_fn(|at| {
            let is_stable = |bit: &usize| {
                u16::try_from(at * WORD_BITS + bit).is_ok_and(|slot| {
                    let is_unclear = routes.open.contains_key(&slot) || routes.held.contains(slot);
                    routes.is_in_own_shard(slot) && !routes.is_down && !is_unclear
                })
            };
            (0..WORD_BITS).filter(is_stable).fold(0, |bits, bit| bits | 1 << bit)
        });
        // The stores are under the lock, so that concurrent callers do not leave the flags of one table with another.
        let mut current = self.routes.lock();
        for (word, bits) in self.stable.iter().zip(stable) {
            word.store(bits, Ordering::Relaxed);
        }
        self.of_primary.store(routes.primary.is_some(), Ordering::Relaxed);
        self.has_previous_rules.store(routes.previous_rules.is_some(), Ordering::Relaxed);
        self.holds.store(!routes.held.is_empty(), Ordering::Relaxed);
        *current = Arc::clone(routes);
        // Last, so that a thread that reads the new version also sees the new table and its flags.
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Returns a number that changes after each replacement of the routing table.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns whether one of `keys` is in a slot that is paused because its owner is changing. Costs one load if no
    /// slot is paused.
    #[inline]
    pub(crate) fn hold_any<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> bool {
        self.hold_some() && self.hold(keys)
    }

    /// Returns whether any slot is paused.
    pub fn hold_some(&self) -> bool {
        self.holds.load(Ordering::Relaxed)
    }

    #[cold]
    fn hold<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
        let routes = self.routes();
        keys.any(|key| routes.held.contains(Slot::of(key).0))
    }

    /// Returns whether this node may change the keys of a slot on its own: outside a cluster, or if the slot is stable.
    pub fn is_served(&self, slot: u16) -> bool {
        !self.is_on() || self.is_stable(slot)
    }

    /// Returns whether a slot is stable and served by this node or its primary.
    #[inline]
    pub fn is_stable(&self, slot: u16) -> bool {
        let word = usize::from(slot) / WORD_BITS;
        let bit = usize::from(slot) % WORD_BITS;
        self.stable.get(word).is_some_and(|word| word.load(Ordering::Relaxed) >> bit & 1 == 1)
    }
}
