//! Memory management: measuring usage, evicting keys, freeing in the background and defragmenting.

pub mod background;
pub mod buffers;
pub mod cold_store;
pub mod defrag;
pub mod demand;
pub mod evict;
pub mod huge_pages;
mod kernel;
pub mod lazyfree;
pub mod pressure;
pub mod process;
mod refresh;
pub(crate) mod sampler;
mod shared_reads;
mod thread_caches;
pub(crate) mod tinylfu;
pub mod usage;

use cold_store::{ColdStore, MemoryUse};
use conf::Settings;
use defrag::Defrag;
use lazyfree::LazyFree;
use process::ProcessMemory;
use std::sync::{Arc, OnceLock};
use tinylfu::TinyLfu;
use usage::MemoryUsage;

/// The state of memory management.
#[derive(Debug)]
pub struct Memory {
    usage: Arc<MemoryUsage>,
    process: ProcessMemory,
    tinylfu: TinyLfu,
    lazyfree: LazyFree,
    defrag: Defrag,
    cold_store: OnceLock<Arc<dyn ColdStore>>,
}

impl Memory {
    pub(crate) fn new(settings: &Arc<Settings>) -> Memory {
        Memory {
            usage: Arc::default(),
            process: ProcessMemory::default(),
            tinylfu: TinyLfu::default(),
            lazyfree: LazyFree::new(settings),
            defrag: Defrag::default(),
            cold_store: OnceLock::new(),
        }
    }

    /// Returns the store for cold values, if one is attached.
    #[inline]
    pub fn cold_store(&self) -> Option<&dyn ColdStore> {
        self.cold_store.get().map(|store| &**store)
    }

    /// Attaches the store for cold values. Only the first call has an effect.
    pub(crate) fn attach(&self, store: Arc<dyn ColdStore>) {
        self.cold_store.get_or_init(|| store);
    }

    /// Waits while background work frees memory for `purpose`. The caller must not hold a shard lock.
    pub fn await_free(&self, purpose: MemoryUse) {
        self.cold_store().inspect(|store| store.await_memory(purpose));
    }

    /// Returns the memory in use.
    #[inline]
    pub fn usage(&self) -> &MemoryUsage {
        &self.usage
    }

    /// Returns the state of the budget of the process.
    #[inline]
    pub fn process(&self) -> &ProcessMemory {
        &self.process
    }

    /// Returns the state of the `tinylfu` policies.
    #[inline]
    pub(crate) fn tinylfu(&self) -> &TinyLfu {
        &self.tinylfu
    }

    /// Uses the estimate of another node of this process, which includes the allocations of all threads.
    pub(crate) fn share_usage(&mut self, other: &Memory) {
        self.usage = Arc::clone(&other.usage);
    }

    /// Returns the state of background freeing.
    #[inline]
    pub fn lazyfree(&self) -> &LazyFree {
        &self.lazyfree
    }

    /// Returns the state of active defragmentation.
    #[inline]
    pub fn defrag(&self) -> &Defrag {
        &self.defrag
    }
}
