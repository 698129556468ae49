//! The monotonic and Unix clocks. No other module reads the system clocks.
//!
//! Durations are measured with the boot-time monotonic clock, which includes time spent suspended. Timestamps that are
//! stored or displayed (key expiry, LASTSAVE, TIME) use the Unix clock.

use crate::Millis;
use rustix::time::{ClockId, Timespec, clock_gettime};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

static START_US: LazyLock<u64> = LazyLock::new(|| micros(ClockId::Boottime, &MONOTONIC_PASSED_US));

/// The microseconds by which each clock has been advanced.
static MONOTONIC_PASSED_US: AtomicU64 = AtomicU64::new(0);
static UNIX_PASSED_US: AtomicU64 = AtomicU64::new(0);

/// Advances both clocks for the entire process, so that time-dependent tests do not have to sleep.
pub fn pass(span: Millis) {
    MONOTONIC_PASSED_US.fetch_add(span.0 * 1000, Ordering::Relaxed);
    pass_unix(span);
}

/// Advances only the Unix clock. Keys expire, but the timeouts of other tests in the process do not.
pub fn pass_unix(span: Millis) {
    UNIX_PASSED_US.fetch_add(span.0 * 1000, Ordering::Relaxed);
}

/// Reads a clock, in microseconds. Takes about 20 ns and makes no system call.
fn micros(clock: ClockId, passed_us: &AtomicU64) -> u64 {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(clock);
    let read_us = tv_sec.unsigned_abs() * 1_000_000 + tv_nsec.unsigned_abs() / 1000;
    read_us + passed_us.load(Ordering::Relaxed)
}

/// Returns the milliseconds since this process first read the clock. Monotonic; includes time spent suspended.
pub fn monotonic() -> Millis {
    Millis(monotonic_us() / 1000)
}

/// Returns the microseconds since this process first read the clock. Monotonic; includes time spent suspended.
pub fn monotonic_us() -> u64 {
    let start = *START_US;
    micros(ClockId::Boottime, &MONOTONIC_PASSED_US).saturating_sub(start)
}

/// Returns the CPU time of the calling thread, in microseconds. Makes a system call.
pub fn thread_cpu_us() -> u64 {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::ThreadCPUTime);
    tv_sec.unsigned_abs() * 1_000_000 + tv_nsec.unsigned_abs() / 1000
}

/// Returns the milliseconds since the Unix epoch.
pub fn unix() -> Millis {
    Millis(unix_us() / 1000)
}

/// Returns the microseconds since the Unix epoch.
pub fn unix_us() -> u64 {
    micros(ClockId::Realtime, &UNIX_PASSED_US)
}
