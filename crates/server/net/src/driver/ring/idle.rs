//! Decides whether an event loop is idle, on a kernel that counts a wait in `io_uring_enter` as I/O wait.
//!
//! Before Linux 6.15, that wait makes an idle server look like a host with a slow disk. An idle event loop therefore waits
//! in `poll`, which takes a few more system calls. A busy one makes none of those, and does not read the clock.

/// The longest wait of a busy event loop. It is no shorter than a timer tick, so that the kernel need not reprogram the
/// hardware timer for each wait.
pub(super) const BUSY_WAIT_MS: u64 = 10;
/// An event loop with more descriptors always waits in the ring, because each one adds to the latency of `poll`.
pub(super) const POLLED_MAX: usize = 512;
/// A wait that ends sooner is short.
const SHORT_WAIT_US: u64 = 1_000;
/// An event loop is busy after this many short waits in a row. A heartbeat or a health check causes fewer.
const BUSY_WAITS_MIN: u32 = 32;

/// The recent waits of an event loop, which starts idle.
#[derive(Debug, Default)]
pub(super) struct Activity {
    short_waits: u32,
}

impl Activity {
    pub(super) fn is_idle(&self) -> bool {
        self.short_waits < BUSY_WAITS_MIN
    }

    /// Records a wait of an idle event loop.
    pub(super) fn record_wait(&mut self, duration_us: u64) {
        self.short_waits = if duration_us < SHORT_WAIT_US { self.short_waits + 1 } else { 0 };
    }

    /// Records that a wait has ended without an event.
    pub(super) fn record_timeout(&mut self) {
        self.short_waits = 0;
    }
}
