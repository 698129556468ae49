//! Memory management: measuring usage, evicting keys, freeing in the background and defragmenting.

pub mod defrag;
pub mod evict;
pub mod lazyfree;
pub(crate) mod sampler;
pub mod usage;

use crate::tiering::Tier;
use conf::Settings;
use defrag::Defrag;
use lazyfree::LazyFree;
use std::sync::{Arc, OnceLock};
use usage::MemoryUsage;

/// The state of memory management.
#[derive(Debug)]
pub struct Memory {
    /// Memory in use.
    pub usage: MemoryUsage,
    /// Background freeing.
    pub lazyfree: LazyFree,
    /// Active defragmentation.
    pub defrag: Defrag,
    /// Tiered storage, if it is enabled.
    pub(crate) tier: OnceLock<Box<Tier>>,
}

impl Memory {
    pub(crate) fn new(settings: &Arc<Settings>) -> Memory {
        Memory {
            usage: MemoryUsage::default(),
            lazyfree: LazyFree::new(settings),
            defrag: Defrag::default(),
            tier: OnceLock::new(),
        }
    }
}
