//! Tracks the commands that have been running for long, on any thread.

use crate::exclusive::wait::ExclusiveWait;
use base::Millis;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The duration from which a script or a part of the replication stream is slow.
const SLOW: Millis = Millis(300);

/// The work of one thread that runs commands outside the event loops.
#[derive(Debug, Default)]
pub struct Activity {
    /// The monotonic time from which the work is slow, or 0 if there is none.
    slow_at: AtomicU64,
}

/// The slow commands of a node.
#[derive(Debug, Default)]
pub struct SlowCommands {
    /// The number of commands whose event loop has continued on a spare thread.
    detached: AtomicUsize,
    /// The script thread.
    pub script: Activity,
    /// The thread that applies the replication stream.
    pub stream: Activity,
    pub(crate) exclusive_wait: ExclusiveWait,
}

impl Activity {
    /// Runs `work`, which starts at `now`.
    pub fn track<T>(&self, now: Millis, work: impl FnOnce() -> T) -> T {
        self.slow_at.store((now + SLOW).0, Ordering::Relaxed);
        let result = work();
        self.slow_at.store(0, Ordering::Relaxed);
        result
    }

    /// Returns whether the current work is slow.
    pub fn is_slow(&self) -> bool {
        let slow_at = self.slow_at.load(Ordering::Relaxed);
        slow_at != 0 && slow_at <= base::clock::monotonic().0
    }
}

impl SlowCommands {
    /// Records that an event loop continues without the thread that runs one of its commands.
    pub fn begin_detached(&self) {
        self.detached.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the end of such a command.
    pub fn end_detached(&self) {
        self.detached.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns whether such a command is running.
    pub fn any_detached(&self) -> bool {
        self.detached.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn any(&self) -> bool {
        self.any_detached() || self.script.is_slow() || self.stream.is_slow()
    }
}
