//! Reserves the last file descriptors of the process for files, so that no number of connections makes a save fail.
//!
//! The kernel assigns the lowest free number, and only numbers below the open file limit. A connection that gets one of the
//! highest numbers therefore shows that all others are in use, and is closed at once. Unlike a budget for each kind of
//! connection, this refuses none while other descriptors are free.

use base::{Millis, clock};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU64, Ordering};

/// Enough for a snapshot or an AOF rewrite, the files in `/proc`, and the connections that are being refused.
const DESCRIPTORS: u64 = 8;
/// The reserve is at most the limit divided by this number, so that a server with a tiny limit still has clients.
const LIMIT_DIVISOR: u64 = 8;
/// The minimum interval between warnings.
const WARNING_INTERVAL: Millis = Millis(60_000);

/// The earliest time of the next warning.
static NEXT_WARNING_MS: AtomicU64 = AtomicU64::new(0);

/// Checks that a new descriptor may stay open.
///
/// # Errors
/// Returns `EMFILE` if it belongs to the reserve. The caller must close it.
pub fn check(fd: impl AsFd) -> io::Result<()> {
    // An administrator may change the limit of a running process.
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let number = u64::from(fd.as_fd().as_raw_fd().unsigned_abs());
    if number < limit - DESCRIPTORS.min(limit / LIMIT_DIVISOR) {
        return Ok(());
    }
    let now = clock::monotonic();
    if now.0 >= NEXT_WARNING_MS.load(Ordering::Relaxed) {
        NEXT_WARNING_MS.store((now + WARNING_INTERVAL).0, Ordering::Relaxed);
        tracing::warn!(
            "Cannot accept or open connections: the open file limit of {limit} is reached. Raise \
             that limit (ulimit -n), or lower io-threads"
        );
    }
    Err(Errno::MFILE.into())
}
