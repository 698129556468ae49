//! Tracks the commands that have been running for long, on any thread.

use crate::exclusive::wait::ExclusiveWait;
use base::Millis;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The duration from which a script or a part of the replication stream is slow.
const SLOW: Millis = Millis(300);

/// While other work waits for exclusive access, a client pauses for this many times the duration of its last slow command.
const PAUSE_PER_SLOW_COMMAND: u64 = 3;

/// A slow command that has finished.
#[derive(Clone, Copy, Debug)]
pub struct SlowRun {
    /// The monotonic time of its end.
    pub ended: Millis,
    /// Its duration.
    pub duration: Millis,
}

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

    /// Returns whether the client of `last` should postpone its next command that may be slow.
    ///
    /// Exclusive access needs a moment without slow commands, which clients that repeat them would never leave. The pause
    /// lets similar commands of other clients end. It is limited, because the wait may be for a much slower one.
    pub fn delays_client(&self, last: SlowRun, now: Millis) -> bool {
        let pause = Millis(PAUSE_PER_SLOW_COMMAND * last.duration.0);
        self.exclusive_wait.since(now).is_some_and(|since| now < since.max(last.ended) + pause)
    }

    pub(crate) fn any(&self) -> bool {
        self.any_detached() || self.script.is_slow() || self.stream.is_slow()
    }
}
