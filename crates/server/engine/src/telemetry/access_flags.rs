//! Flags that select which commands, key lookups and key changes are recorded.

use std::sync::atomic::{AtomicU16, Ordering};

/// Record key misses, for keyspace events.
pub(crate) const MISSES: u16 = 1;
/// Record new and overwritten keys, for keyspace events.
pub(crate) const PUTS: u16 = 2;
/// Record changed keys, for client-side caching.
pub(crate) const CHANGES: u16 = 4;
/// Panic when a specific key changes (`DEBUG PANIC-ON-CHANGE`).
pub(crate) const PANICS: u16 = 8;
/// Record command cost per key (`HOTKEYS`).
pub(crate) const HOT_KEYS: u16 = 16;
/// Record command cost per slot (`cluster-slot-stats-enabled`).
pub(crate) const SLOTS: u16 = 32;
/// Record requests that a cluster would reject (`cluster-compatibility-sample-ratio`).
pub(crate) const COMPATIBILITY: u16 = 64;
/// Check whether a value is on disk before it is accessed (`storage-provider`).
pub(crate) const COLD_VALUES: u16 = 128;
/// Report reads to the change listener, for the eviction policy of other primaries.
pub(crate) const READS: u16 = 256;
/// Record the fields of hashes, for keyspace events.
pub(crate) const SUBKEYS: u16 = 512;
/// Update access clocks only on writes (the `lrm` policies).
pub(crate) const WRITES_ONLY: u16 = 1024;
/// The flags that require inspecting every executed command.
pub(crate) const OF_COMMANDS: u16 = HOT_KEYS | SLOTS | COMPATIBILITY;

/// The currently enabled observer flags.
///
/// They only select extra work and publish no other data, so `Relaxed` suffices.
#[derive(Debug, Default)]
pub struct AccessFlags(AtomicU16);

impl AccessFlags {
    /// Returns all enabled flags. Costs one load.
    #[inline]
    pub(crate) fn enabled(&self) -> u16 {
        self.0.load(Ordering::Relaxed)
    }

    /// Enables or disables the flags in `which`.
    pub(crate) fn set(&self, which: u16, is_enabled: bool) {
        if is_enabled {
            self.0.fetch_or(which, Ordering::Relaxed);
        } else {
            self.0.fetch_and(!which, Ordering::Relaxed);
        }
    }
}
