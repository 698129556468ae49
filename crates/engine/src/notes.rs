//! What is noted of commands and of the keys that they look up and change, for those who want to be told.

use std::sync::atomic::{AtomicU8, Ordering};

/// Keys that were looked up and not found are noted, for their events.
pub(crate) const MISSES: u8 = 1;
/// Keys that were made are noted, for their events.
pub(crate) const NEW: u8 = 2;
/// Keys that were changed are noted, for clients that cache them.
pub(crate) const CHANGES: u8 = 4;
/// A change of some key is to panic (DEBUG PANIC-ON-CHANGE).
pub(crate) const PANICS: u8 = 8;
/// What commands have taken is noted by their keys (HOTKEYS).
pub(crate) const HOT_KEYS: u8 = 16;
/// It is noted by their slots (`cluster-slot-stats-enabled`).
pub(crate) const SLOTS: u8 = 32;
/// What a cluster would refuse is noted (`cluster-compatibility-sample-ratio`).
pub(crate) const COMPATIBILITY: u8 = 64;
/// Those for which each command that has run is looked at.
pub(crate) const OF_COMMANDS: u8 = HOT_KEYS | SLOTS | COMPATIBILITY;

/// What is noted at present, as bits.
#[derive(Debug, Default)]
pub struct Notes(AtomicU8);

impl Notes {
    /// All of it. One load.
    #[inline]
    pub(crate) fn wanted(&self) -> u8 {
        self.0.load(Ordering::Relaxed)
    }

    /// Notes the things of `which` from now on, or no more.
    pub(crate) fn set(&self, which: u8, is_wanted: bool) {
        if is_wanted {
            self.0.fetch_or(which, Ordering::Relaxed);
        } else {
            self.0.fetch_and(!which, Ordering::Relaxed);
        }
    }
}
