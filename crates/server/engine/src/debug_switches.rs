//! The switches that DEBUG subcommands set for tests.

use std::sync::atomic::{AtomicBool, AtomicUsize};

/// The debug switches of a node.
#[derive(Debug)]
pub struct DebugSwitches {
    /// DEBUG SET-ACTIVE-EXPIRE.
    pub active_expire: AtomicBool,
    /// DEBUG PAUSE-CRON.
    pub cron_paused: AtomicBool,
    /// The size from which a list element gets its own node, or 0 to use the settings.
    pub list_long_bytes_min: AtomicUsize,
    /// DEBUG SET-DISABLE-DENY-SCRIPTS.
    pub allows_all_in_scripts: AtomicBool,
    /// DEBUG SET-DUMP-LINKS.
    pub dumps_links: AtomicBool,
    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION.
    pub skip_checksums: AtomicBool,
}

impl Default for DebugSwitches {
    fn default() -> DebugSwitches {
        DebugSwitches {
            active_expire: AtomicBool::new(true),
            cron_paused: AtomicBool::new(false),
            list_long_bytes_min: AtomicUsize::new(0),
            allows_all_in_scripts: AtomicBool::new(false),
            dumps_links: AtomicBool::new(false),
            skip_checksums: AtomicBool::new(false),
        }
    }
}
