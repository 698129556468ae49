//! Thread scheduling: CPU affinity from `server-cpulist` and related settings, and scheduler time slices
//! (docs/internals/design.md).

use base::CpuList;
use conf::Text;
use std::io;

/// How long a thread runs at a time when its CPU is contended. A thread with shorter slices runs first when it wakes;
/// the CPU shares are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slices {
    /// For threads that clients wait on.
    Short,
    /// For background threads.
    Long,
}

/// Pins the calling thread to the CPUs in the first non-empty list. If all are empty or pinning fails, the thread keeps
/// its inherited affinity. A failure is logged.
pub fn place(lists: &[&Text]) {
    let Some(list) = lists.iter().map(|list| list.string()).find(|list| !list.is_empty()) else {
        return;
    };
    let processors = CpuList::parse(list.as_bytes()).ok_or(io::ErrorKind::InvalidInput.into());
    if let Err(error) = processors.and_then(|processors| processors.bind_thread()) {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or_default();
        tracing::warn!("Failed to pin thread {name} to CPUs {list}: {error}");
    }
}
