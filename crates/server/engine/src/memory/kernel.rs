//! The memory that the kernel charges to the container, most of which is in socket buffers.
//!
//! A client that does not read can fill megabytes of socket buffer faster than they are measured. If all clients together
//! could exceed the free memory, their sockets therefore accept less, and the rest stays in the output buffers.

use super::process::{Levels, MARGIN_LOOPS};
use crate::node::Node;
use base::host::KernelCharges;
use std::sync::atomic::Ordering::Relaxed;

/// How long the charges are cached near the limit, and otherwise.
const TIGHT_AGE_US: u64 = 2_000;
const AGE_US: u64 = 100_000;
/// An estimate for the stacks, page tables and ring of an event loop. Cgroup v1 charges them, but reports them only together
/// with reclaimable caches.
const LOOP_BYTES: u64 = 160 << 10;
/// The bounds on the unsent bytes in a socket. The upper one is the default of `net.ipv4.tcp_wmem`.
const UNSENT_BYTES_MIN: u64 = 16 << 10;
const UNSENT_BYTES_MAX: u64 = 4 << 20;

impl Node {
    /// Returns how many unsent bytes the socket of each client may hold, unless the default of the kernel is safe.
    pub fn socket_bytes_max(&self) -> Option<u32> {
        let process = self.memory().process();
        let used_bytes = process.resident_bytes().max(process.maxmemory_bytes());
        let free_bytes = self.levels().ceiling().saturating_sub(used_bytes);
        let share = free_bytes / 4 / self.connections().clients().count().max(1) as u64;
        // A power of two rarely changes.
        (share < UNSENT_BYTES_MAX).then(|| 1 << share.max(UNSENT_BYTES_MIN).ilog2())
    }

    /// Returns the charges that count toward the limit of the process, and reads them if they are outdated.
    pub(super) fn measure_kernel(&self, levels: Levels, now_us: u64) -> u64 {
        let process = self.memory().process();
        if now_us >= process.kernel_expiry_us.load(Relaxed) {
            let Ok(charges) = base::host::kernel_charges() else {
                // No descriptor is free, so the last value is the best estimate.
                process.kernel_expiry_us.store(now_us + AGE_US, Relaxed);
                return process.kernel_bytes();
            };
            let age_us =
                if charges.is_some() && process.is_tight() { TIGHT_AGE_US } else { AGE_US };
            process.kernel_expiry_us.store(now_us + age_us, Relaxed);
            let other_bytes = self.loop_count().saturating_sub(MARGIN_LOOPS) * LOOP_BYTES;
            let charges = charges.unwrap_or(KernelCharges { socket_bytes: 0, other_bytes });
            // A lower `maxmemory-process` has already left room for them.
            let spare_bytes = self.memory().usage().host_limit_bytes().saturating_sub(levels.0);
            let bytes = (charges.socket_bytes + charges.other_bytes).saturating_sub(spare_bytes);
            process.kernel_bytes.store(bytes, Relaxed);
            process.socket_bytes.store(charges.socket_bytes.min(bytes), Relaxed);
        }
        process.kernel_bytes()
    }
}
