//! The memory of the process, as the allocator and the kernel report it.
//!
//! A reading costs more than the rest of INFO, and many clients send INFO when they connect. A thread therefore reuses
//! its last reading for a moment, adjusted by its own allocations, unless there is a sign of a change elsewhere.

use engine::Node;
use engine::memory::evict::not_counted;
use engine::memory::usage::{anonymous_bytes, balance, used_memory};
use std::cell::Cell;
use std::fs::File;
use std::io::Read;

/// How long a reading is reused, in microseconds.
const REUSE_US: u64 = 5_000;
/// How many bytes the thread may allocate or free before it needs a new reading.
const OWN_DRIFT_BYTES_MAX: u64 = 4 << 20;
/// How far the memory of connections, which other threads may own, may change.
const CLIENT_DRIFT_BYTES_MAX: u64 = 256 << 10;
/// The maximum number of attempts to read the two memory counters consistently.
const READ_ATTEMPTS_MAX: usize = 5;

thread_local!(static LAST: Cell<Option<Reading>> = const { Cell::new(None) });

/// The memory of the process, in bytes.
#[derive(Clone, Copy)]
pub(super) struct ProcessMemory {
    pub(super) used: u64,
    pub(super) not_counted: u64,
    pub(super) rss: u64,
    pub(super) anonymous: u64,
    pub(super) active: u64,
    pub(super) resident: u64,
    pub(super) total_system: u64,
}

#[derive(Clone, Copy)]
struct Reading {
    memory: ProcessMemory,
    at_us: u64,
    balance: i64,
    /// Counters that change when other threads allocate or free data.
    activity: [u64; 3],
    client_bytes: u64,
}

impl ProcessMemory {
    /// Returns the current memory. `client_bytes` is the memory of all connections.
    pub(super) fn current(node: &Node, client_bytes: u64) -> ProcessMemory {
        let at_us = base::clock::monotonic_us();
        let balance = balance();
        let activity = [node.data().changes(), node.memory().lazyfree().freed(), not_counted(node)];
        if let Some(last) = LAST.get()
            && at_us < last.at_us + REUSE_US
            && activity == last.activity
            && balance.abs_diff(last.balance) < OWN_DRIFT_BYTES_MAX
            && client_bytes.abs_diff(last.client_bytes) < CLIENT_DRIFT_BYTES_MAX
        {
            let used = last.memory.used.saturating_add_signed(balance - last.balance);
            return ProcessMemory { used, active: last.memory.active.max(used), ..last.memory };
        }
        let (used, not_counted) = used_and_not_counted(node);
        let memory = ProcessMemory {
            used,
            not_counted,
            rss: resident_bytes(),
            anonymous: anonymous_bytes(),
            active: tikv_jemalloc_ctl::stats::active::read().unwrap_or(0) as u64,
            resident: tikv_jemalloc_ctl::stats::resident::read().unwrap_or(0) as u64,
            total_system: total_system_bytes(),
        };
        LAST.set(Some(Reading { memory, at_us, balance, activity, client_bytes }));
        memory
    }
}

/// Reads the start of a one-line file in `/proc` with a single `read`. Returns an empty string on failure.
pub(super) fn read_line(path: &str) -> String {
    let mut line = [0; 512];
    let len = File::open(path).and_then(|mut file| file.read(&mut line)).unwrap_or(0);
    String::from_utf8_lossy(&line[..len]).into_owned()
}

/// Returns the resident set size, or 0 if the system does not report it.
fn resident_bytes() -> u64 {
    let text = read_line("/proc/self/statm");
    let pages = text.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}

fn total_system_bytes() -> u64 {
    let info = rustix::system::sysinfo();
    #[allow(clippy::useless_conversion, reason = "the field's width differs between systems")]
    let total = u64::try_from(info.totalram).unwrap_or(0);
    total * u64::from(info.mem_unit)
}

/// Returns the bytes in use and the part that does not count toward eviction. The two are consistent unless they change
/// continuously.
fn used_and_not_counted(node: &Node) -> (u64, u64) {
    let mut before = not_counted(node);
    for _ in 0..READ_ATTEMPTS_MAX {
        let used = used_memory();
        let after = not_counted(node);
        if after == before {
            return (used, before);
        }
        before = after;
    }
    (used_memory(), before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_reports_its_memory() {
        assert!(resident_bytes() > 0 && total_system_bytes() > resident_bytes());
    }
}
