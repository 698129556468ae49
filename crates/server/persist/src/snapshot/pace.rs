//! Keeps a scan from overtaking an earlier one with a slower sink.
//!
//! The later scan would record everything for both. The members of large collections and the references to cold values cannot
//! be spilled, so they would accumulate in memory.

use base::{Millis, clock};
use engine::Node;
use keyspace::SnapshotScan;
use std::thread;
use std::time::Duration;

/// How long a scan waits while the process has room. A replica that has stopped reading must not block a save.
const WAIT_MAX: Millis = Millis(2_000);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The waiting state of one scan.
#[derive(Debug, Default)]
pub(super) struct Pace {
    lagging_since: Option<Millis>,
}

impl Pace {
    /// Waits while a predecessor of `scan` is lagging. Calls `proceed` at least once, and returns false as soon as that does.
    pub(super) fn wait(
        &mut self,
        node: &Node,
        scan: &SnapshotScan,
        mut proceed: impl FnMut() -> bool,
    ) -> bool {
        while proceed() {
            // This also updates the room of the spools, in case no request does.
            let is_tight = node.is_memory_tight();
            if !scan.has_lagging_predecessor() {
                self.lagging_since = None;
                return true;
            }
            let now = clock::monotonic();
            let is_overdue = now > *self.lagging_since.get_or_insert(now) + WAIT_MAX;
            // While memory is tight, the wait has no timeout, because overtaking could exhaust the memory of the
            // process.
            if scan.is_aborted() || is_overdue && !is_tight {
                return true;
            }
            thread::sleep(POLL_INTERVAL);
        }
        false
    }
}
