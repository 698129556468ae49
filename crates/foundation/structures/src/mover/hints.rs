//! Queries jemalloc for the utilization of an allocation's slab and bin.
//!
//! jemalloc serves allocations of up to 14 KB from a *slab*, a run of pages divided into regions of one size. It fills
//! one slab at a time (the *current* one), and then picks the oldest, lowest-addressed slab that has free regions. The
//! slabs of one size in one arena form a *bin*. A thread allocates from one arena, so the mover's thread switches to the
//! arena of each allocation that it moves. In another arena it would need new slabs long before the old ones are empty.
//! `experimental.utilization.query` reports
//! the total and free regions of an allocation's slab and bin, at about the cost of taking the bin's lock.
//!
//! An allocation should be moved if its slab has free regions, is not the current one, and is either at most 75% full
//! or at most 12.5% fuller than the bin's average. Without that margin, equally full slabs would never be compacted.
//! The average alone is insufficient, because immovable allocations keep it low.
//!
//! Source: jemalloc 5.3, `doc/jemalloc.xml.in` and the comment of `experimental_utilization_query_ctl`.

use std::ffi::{CStr, c_char, c_uint, c_void};
use std::hint::black_box;
use std::mem;
use std::ptr;
use tikv_jemalloc_sys::{mallctl, mallctlbymib, mallctlnametomib};

/// The size of the test allocation that detects whether jemalloc is the global allocator.
const PROBE_BYTES: usize = 100_000;

/// The result of the utilization query.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
struct Utilization {
    /// The address of the bin's current slab, or zero if the allocation is not in a slab.
    current: usize,
    free: usize,
    regions: usize,
    slab_bytes: usize,
    bin_free: usize,
    bin_regions: usize,
}

impl Utilization {
    /// Returns whether the allocation at `address` should be moved.
    fn is_sparse(&self, address: usize) -> bool {
        let is_current = address.wrapping_sub(self.current) < self.slab_bytes;
        let used = self.regions.saturating_sub(self.free);
        let bin_used = self.bin_regions.saturating_sub(self.bin_free);
        let is_low = 4 * used <= 3 * self.regions
            || 8 * used * self.bin_regions <= 9 * bin_used * self.regions;
        self.free > 0 && !is_current && is_low
    }
}

/// Proof that the global allocator is a jemalloc that supports the utilization query.
#[derive(Clone, Copy, Debug)]
pub struct Hints {
    query: [usize; 3],
    lookup: [usize; 2],
    thread_arena: [usize; 2],
}

impl Hints {
    /// Returns the hints of the global allocator, or `None` if it is not jemalloc or was built without statistics.
    pub fn new() -> Option<Hints> {
        let hints = Hints {
            query: resolve(c"experimental.utilization.query").filter(|_| is_global())?,
            lookup: resolve(c"arenas.lookup")?,
            thread_arena: resolve(c"thread.arena")?,
        };
        let probe = Box::new(0_u64);
        // SAFETY: 1. A box comes from the global allocator.
        let utilization = unsafe { hints.query(ptr::from_ref(&*probe).cast()) };
        utilization.is_some_and(|utilization| utilization.bin_regions > 0).then_some(hints)
    }

    /// Returns whether the allocation that contains `at` should be moved. Takes about 100 ns.
    ///
    /// # Safety
    /// `at` must point into an allocation of the global allocator.
    pub(super) unsafe fn is_sparse(&self, at: *const u8) -> bool {
        // SAFETY: 1. This function has the same precondition.
        unsafe { self.query(at) }.is_some_and(|utilization| utilization.is_sparse(at.addr()))
    }

    /// Makes this thread, whose arena is `current`, allocate from the arena that contains `at`. Failure is harmless.
    ///
    /// # Safety
    /// `at` must point into an allocation of the global allocator.
    pub(super) unsafe fn enter_arena(&self, mut at: *const u8, current: &mut Option<c_uint>) {
        let mut arena: c_uint = 0;
        let mut len = size_of::<c_uint>();
        let name = self.lookup.as_ptr();
        let new = (&raw mut at).cast();
        // SAFETY: 1. The call reads a pointer from `at`, and writes an integer to `arena`. 2. As in `query`.
        let error = unsafe {
            mallctlbymib(
                name,
                2,
                (&raw mut arena).cast(),
                &raw mut len,
                new,
                size_of::<*const u8>(),
            )
        };
        if error == 0 && current.replace(arena) != Some(arena) {
            let name = self.thread_arena.as_ptr();
            let new = (&raw mut arena).cast();
            // SAFETY: 1. The call reads an integer from `arena`, and writes nothing.
            unsafe { mallctlbymib(name, 2, ptr::null_mut(), ptr::null_mut(), new, len) };
        }
    }

    /// # Safety
    /// `at` must point into an allocation of the global allocator.
    unsafe fn query(&self, mut at: *const u8) -> Option<Utilization> {
        let mut utilization = Utilization::default();
        let mut utilization_bytes = size_of::<Utilization>();
        // SAFETY: 1. The call reads a pointer from `at`, and writes a pointer and 5 words to `utilization`. 2. jemalloc has
        // metadata for the pointer's page, because `new` verified that it is the global allocator.
        let error = unsafe {
            mallctlbymib(
                self.query.as_ptr(),
                self.query.len(),
                (&raw mut utilization).cast::<c_void>(),
                &raw mut utilization_bytes,
                (&raw mut at).cast::<c_void>(),
                size_of::<*const u8>(),
            )
        };
        (error == 0).then_some(utilization)
    }
}

/// Returns the numeric form of the name of an allocator control, which has `PARTS` parts.
fn resolve<const PARTS: usize>(name: &CStr) -> Option<[usize; PARTS]> {
    let mut parts = [0; PARTS];
    let mut len = PARTS;
    // SAFETY: 1. The name is NUL-terminated. 2. `len` is the number of words in `parts`.
    let error = unsafe { mallctlnametomib(name.as_ptr(), parts.as_mut_ptr(), &raw mut len) };
    (error == 0 && len == PARTS).then_some(parts)
}

/// Flushes and disables this thread's allocator cache. Failure is harmless.
pub(super) fn drop_cache() {
    let mut on = false;
    let len = mem::size_of_val(&on);
    let name = c"thread.tcache.enabled";
    // SAFETY: 1. The name is NUL-terminated. 2. The call reads a 1-byte boolean and writes nothing.
    let _is_as_before = unsafe {
        mallctl(name.as_ptr(), ptr::null_mut(), ptr::null_mut(), (&raw mut on).cast(), len)
    };
}

/// Returns whether this jemalloc is Rust's global allocator, by checking that it counts a test allocation.
fn is_global() -> bool {
    let before = allocated_bytes();
    let probe = black_box(Vec::<u8>::with_capacity(PROBE_BYTES));
    let after = allocated_bytes();
    drop(probe);
    before.zip(after).is_some_and(|(before, after)| after - before >= PROBE_BYTES as u64)
}

/// Returns the total number of bytes that this thread has allocated from jemalloc.
fn allocated_bytes() -> Option<u64> {
    const NAME: *const c_char = c"thread.allocated".as_ptr();
    let mut bytes = 0_u64;
    let mut len = mem::size_of_val(&bytes);
    // SAFETY: 1. The name is NUL-terminated. 2. The call writes 8 bytes to `bytes` and reads nothing.
    let error = unsafe { mallctl(NAME, (&raw mut bytes).cast(), &raw mut len, ptr::null_mut(), 0) };
    (error == 0).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Mover;

    #[cfg(not(miri))]
    #[global_allocator]
    static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

    #[test]
    fn sparse_slabs_are_selected() {
        // Columns: the address of the current slab, the slab's total and free regions, and the bin's total and free
        // regions. The allocation is in a 4096-byte slab at 0x4000.
        let rows = [
            ((0x1000, 64, 48, 640, 320), true),
            // The slab is the current one, or is full.
            ((0x4000, 64, 48, 640, 320), false),
            ((0x1000, 64, 0, 640, 320), false),
            // 75% full, and slightly fuller.
            ((0x1000, 64, 16, 640, 320), true),
            ((0x1000, 64, 15, 640, 320), false),
            // As full as the average, up to 12.5% fuller, and more than that.
            ((0x1000, 64, 12, 640, 120), true),
            ((0x1000, 64, 6, 640, 120), true),
            ((0x1000, 64, 5, 640, 120), false),
            // Too large for a slab.
            ((0, 1, 0, 0, 0), false),
        ];
        for ((current, regions, free, bin_regions, bin_free), expected) in rows {
            let utilization =
                Utilization { current, free, regions, slab_bytes: 4096, bin_free, bin_regions };
            assert_eq!(utilization.is_sparse(0x4FF0), expected, "{utilization:?}");
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the allocator")]
    fn relocation_compacts_sparse_slabs() {
        let hints = Hints::new().expect("the tests' allocator is jemalloc");
        // Keep 1 of every 8 allocations.
        let mut all: Vec<Box<[u8; 80]>> = (0..40_000_u32)
            .map(|number| {
                let mut bytes = [7; 80];
                bytes[..4].copy_from_slice(&number.to_le_bytes());
                Box::new(bytes)
            })
            .collect();
        let mut number = 0;
        all.retain(|_| {
            number += 1;
            number % 8 == 0
        });
        let pages = |all: &[Box<[u8; 80]>]| {
            let pages = all.iter().map(|one| ptr::from_ref(&**one).addr() / 4096);
            pages.collect::<std::collections::BTreeSet<_>>().len()
        };
        let before = pages(&all);
        let mut mover = Mover::new(hints);
        for _ in 0..4 {
            for one in &mut all {
                mover.boxed(one);
            }
        }
        assert!(pages(&all) * 4 < before, "{} of {before} pages", pages(&all));
        for (at, one) in all.iter().enumerate() {
            let number = u32::try_from(at * 8 + 7).expect("few").to_le_bytes();
            assert_eq!((&one[..4], &one[4..]), (&number[..], &[7; 76][..]));
        }
    }
}
