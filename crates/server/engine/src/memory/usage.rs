//! Memory usage tracking that costs one branch per command.
//!
//! The allocator computes its totals only on demand, which takes tens of microseconds per arena, but its per-thread counters of
//! allocated and freed bytes cost nothing. The node's estimate is therefore set from the totals 10 times per second
//! and, while a limit is set, adjusted from the thread counters after every command. Allocations by threads that do not
//! publish their counters appear within 100 ms.

use super::refresh::SharedRefresh;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tikv_jemalloc_ctl::thread::{ThreadLocal, allocatedp, deallocatedp};
use tikv_jemalloc_ctl::{Access, AsName};

/// How long eviction trusts the allocator's total before it reads a new one, in microseconds.
const CONFIRMED_US: u64 = 100_000;
/// How far uncounted memory may shrink before eviction reads a new total, in bytes.
const NOT_COUNTED_STEP_BYTES: u64 = 256 << 10;
/// How long the memory limit of the host or container is cached, in microseconds.
const HOST_LIMIT_US: u64 = 1_000_000;
/// The statistic for bytes in all thread caches, which the allocator counts as allocated.
const CACHED: &[u8] = b"stats.arenas.4096.tcache_bytes\0";

struct Local {
    allocated_bytes: Option<ThreadLocal<u64>>,
    freed_bytes: Option<ThreadLocal<u64>>,
    published: Cell<i64>,
}

thread_local! {
    static LOCAL: Local = Local {
        allocated_bytes: allocatedp::read().ok(),
        freed_bytes: deallocatedp::read().ok(),
        published: const { Cell::new(0) },
    };
}

/// Returns the bytes that this thread has allocated minus those that it has freed.
#[inline]
pub fn balance() -> i64 {
    LOCAL.with(Local::balance)
}

/// Returns the bytes that this thread has ever allocated.
#[inline]
pub(crate) fn allocated_by_thread() -> u64 {
    LOCAL.with(|local| local.allocated_bytes.as_ref().map_or(0, |at| at.get()))
}

impl Local {
    #[inline]
    fn balance(&self) -> i64 {
        let bytes = |counter: &Option<ThreadLocal<u64>>| counter.as_ref().map_or(0, |at| at.get());
        bytes(&self.allocated_bytes).wrapping_sub(bytes(&self.freed_bytes)).cast_signed()
    }
}

/// Returns the total bytes allocated, including the table of shared names.
pub fn used_memory() -> u64 {
    static REFRESH: SharedRefresh = SharedRefresh::new();
    REFRESH.run(|| _ = tikv_jemalloc_ctl::epoch::advance());
    let allocated = tikv_jemalloc_ctl::stats::allocated::read().unwrap_or(0);
    (allocated as u64).saturating_sub(cached_bytes()) + structures::names::memory_bytes() as u64
}

/// Returns the bytes in the caches of all threads, as of the last call to [`used_memory`].
pub(super) fn cached_bytes() -> u64 {
    let bytes: usize = CACHED.name().read().unwrap_or(0);
    bytes as u64
}

/// Enables the allocator's cache of the calling thread, or empties and disables it. Returns whether it was enabled.
pub(super) fn enable_thread_cache(on: bool) -> bool {
    let name = b"thread.tcache.enabled\0".name();
    let was_enabled = name.read().unwrap_or(false);
    // After a failure, the cache only holds memory for longer.
    let _ = name.write(on);
    was_enabled
}

/// Returns the resident memory of the process without the pages of files. Where the kernel does not report that, returns
/// the pages that the allocator held at the last call to [`used_memory`].
pub fn anonymous_bytes() -> u64 {
    let of_allocator = || tikv_jemalloc_ctl::stats::resident::read().unwrap_or(0) as u64;
    let correct =
        |bytes| corrected_bytes(bytes, base::host::anonymous_error_bytes(), occupied_bytes);
    base::host::anonymous_bytes().map_or_else(of_allocator, correct)
}

/// Raises what the kernel has `reported` by up to its `error`, as far as allocations account for that. Adding the entire error
/// would take an eighth from a cache of 256 MB on 64 CPUs.
fn corrected_bytes(reported: u64, error: u64, occupied: impl FnOnce() -> u64) -> u64 {
    if error == 0 { reported } else { occupied().clamp(reported, reported + error) }
}

/// Returns whether `MALLOC_CONF` makes the allocator request transparent huge pages.
pub(super) fn requests_huge_pages() -> bool {
    let option = |name: &[u8]| -> Option<&'static str> { name.name().read().ok() };
    let is = |name: &[u8], value: &str| option(name).is_some_and(|found| found.starts_with(value));
    is(b"opt.thp\0", "always")
        || is(b"opt.metadata_thp\0", "always")
        || is(b"opt.metadata_thp\0", "auto")
}

/// Returns the bytes of the unused pages that the allocator retains, as of the last call to [`used_memory`].
pub(crate) fn dirty_bytes() -> u64 {
    let read = |name: &[u8]| -> usize { name.name().read().unwrap_or(0) };
    (read(b"stats.arenas.4096.pdirty\0") * read(b"arenas.page\0")) as u64
}

/// Returns the bytes of the pages that hold allocations or the allocator's metadata, as of the last call to [`used_memory`].
pub(crate) fn occupied_bytes() -> u64 {
    let active = tikv_jemalloc_ctl::stats::active::read().unwrap_or(usize::MAX);
    active.saturating_add(tikv_jemalloc_ctl::stats::metadata::read().unwrap_or(0)) as u64
}

/// Returns the bytes of free regions in partially used slabs, which defragmentation could reclaim. The value is as of
/// the last call to [`used_memory`]. Takes about 50 µs.
pub fn sparse_bytes() -> u64 {
    let read = |name: String| -> Option<usize> { (name + "\0").into_bytes().name().read().ok() };
    let bin = |number: u32| -> Option<usize> {
        let slabs = read(format!("stats.arenas.4096.bins.{number}.curslabs"))?;
        let regions = read(format!("stats.arenas.4096.bins.{number}.curregs"))?;
        let size = read(format!("arenas.bin.{number}.size"))?;
        let slab_bytes = read(format!("arenas.bin.{number}.slab_size"))?;
        Some((slabs * (slab_bytes / size.max(1))).saturating_sub(regions) * size)
    };
    let bins: u32 = b"arenas.nbins\0".name().read().unwrap_or(0);
    (0..bins).filter_map(bin).sum::<usize>() as u64
}

/// Returns the free memory that `Node::enlarge_buffer` needs for `len` bytes of contents. The allocator shrinks a buffer
/// only to a size class, and those are up to 25% apart.
pub fn growth_bytes(len: usize, capacity: usize) -> usize {
    capacity.saturating_sub(len).max(len / 4)
}

/// Reads a numeric allocator option by name, and sets it if `new` is given. Returns the old value.
pub fn number(name: &[u8], new: Option<i64>) -> Option<i64> {
    if name.contains(&0) {
        return None;
    }
    let terminated = [name, b"\0"].concat();
    let name = terminated.name();
    // Values are either a machine word or half of one.
    let word: Result<isize, _> = name.read();
    if let Ok(old) = word {
        if let Some(new) = new {
            name.write(isize::try_from(new).ok()?).ok()?;
        }
        return i64::try_from(old).ok();
    }
    let half: u32 = name.read().ok()?;
    if let Some(new) = new {
        name.write(u32::try_from(new).ok()?).ok()?;
    }
    Some(i64::from(half))
}

/// Enables or disables purging of unused pages by the allocator's background threads (`jemalloc-bg-thread`). Otherwise
/// any thread that frees memory purges occasionally, which can stall an event loop. Returns false if this is
/// unsupported.
pub fn purge_in_background(on: bool) -> bool {
    tikv_jemalloc_ctl::background_thread::write(on).is_ok()
}

/// Makes the calling thread allocate from the first arena. With tiered storage, values constantly leave memory and are
/// allocated again by other threads. In separate arenas, those could not reuse the space that has become free.
pub fn use_shared_arena() {
    // After a failure, only fragmentation is higher.
    let _ = b"thread.arena\0".name().write(0u32);
}

/// Sets how long every arena, including those created later, retains unused pages.
pub fn set_dirty_decay(millis: i64) {
    number(b"arenas.dirty_decay_ms", Some(millis));
    for arena in 0..tikv_jemalloc_ctl::arenas::narenas::read().unwrap_or(0) {
        // This fails for an arena that does not exist yet.
        number(format!("arena.{arena}.dirty_decay_ms").as_bytes(), Some(millis));
    }
}

/// Returns unused pages to the operating system. Returns false if this is unsupported.
///
/// The purge call requires `unsafe`, so this briefly sets each arena's decay time to 0, which purges immediately.
pub fn purge() -> bool {
    let Ok(arenas) = tikv_jemalloc_ctl::arenas::narenas::read() else { return false };
    (0..arenas).all(|arena| {
        let name = format!("arena.{arena}.dirty_decay_ms\0").into_bytes();
        // An arena that was never used has nothing to purge.
        let Ok(decay_ms): Result<isize, _> = name.name().read() else { return true };
        name.name().write(0isize).is_ok() && name.name().write(decay_ms).is_ok()
    })
}

/// Like [`purge`], but repeats it until few unused pages are left, for up to 1 s. A purge skips an arena that another thread
/// is purging.
pub fn purge_all() {
    const LEFT_BYTES_MAX: u64 = 1 << 20;
    const ATTEMPTS_MAX: usize = 200;
    const PAUSE: Duration = Duration::from_millis(5);
    for _ in 0..ATTEMPTS_MAX {
        purge();
        used_memory();
        if dirty_bytes() <= LEFT_BYTES_MAX {
            return;
        }
        std::thread::sleep(PAUSE);
    }
}

/// The estimated memory usage of a node.
#[derive(Debug, Default)]
pub struct MemoryUsage {
    used: AtomicI64,
    confirmed_us: AtomicU64,
    /// The peak of the bytes excluded from eviction since the last confirmation.
    not_counted: AtomicU64,
    /// Eviction ran out of time, and the event loops continue it.
    evicting: AtomicBool,
    /// The sum of all [`crate::budget::Uncounted`] memory.
    pub(crate) request_bytes: Arc<AtomicUsize>,
    /// The memory limit of the host or container, and the time at which it is read again.
    host_limit_bytes: AtomicU64,
    /// The time is stored with `Release` after the limit, so a thread that finds it in the future never reads the
    /// initial limit of 0.
    host_limit_expiry_us: AtomicU64,
}

impl MemoryUsage {
    /// Returns the memory of the host, or the current limit of the container if that is lower.
    pub(crate) fn host_limit_bytes(&self) -> u64 {
        let now_us = base::clock::monotonic_us();
        if now_us >= self.host_limit_expiry_us.load(Ordering::Acquire) {
            self.record_host_limit(base::host::memory_limit_bytes());
            self.host_limit_expiry_us.store(now_us + HOST_LIMIT_US, Ordering::Release);
        }
        self.host_limit_bytes.load(Ordering::Relaxed)
    }

    /// A limit that cannot be read, as when no descriptor is free, retains its last value.
    fn record_host_limit(&self, bytes: Option<u64>) {
        let last = Some(self.host_limit_bytes.load(Ordering::Relaxed)).filter(|&last| last > 0);
        self.host_limit_bytes.store(bytes.or(last).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Returns the memory that is exempt from `maxmemory` for running requests and unread replies.
    pub fn request_bytes(&self) -> u64 {
        self.request_bytes.load(Ordering::Relaxed) as u64
    }

    /// Adds this thread's recent allocations to the estimate and returns it.
    #[inline]
    pub fn publish(&self) -> i64 {
        LOCAL.with(|local| {
            let now = local.balance();
            let delta = now.wrapping_sub(local.published.replace(now));
            if delta == 0 {
                self.used.load(Ordering::Relaxed)
            } else {
                self.used.fetch_add(delta, Ordering::Relaxed).wrapping_add(delta)
            }
        })
    }

    /// Sets the estimate from the allocator's total.
    pub fn confirm(&self) -> i64 {
        // The total includes this thread's unpublished allocations, which `publish` must not add again.
        LOCAL.with(|local| local.published.set(local.balance()));
        let used = used_memory().cast_signed();
        self.used.store(used, Ordering::Relaxed);
        self.confirmed_us.store(base::clock::monotonic_us(), Ordering::Relaxed);
        used
    }

    /// Returns the time since the last [`MemoryUsage::confirm`], in microseconds.
    pub(crate) fn age_us(&self) -> u64 {
        base::clock::monotonic_us().saturating_sub(self.confirmed_us.load(Ordering::Relaxed))
    }

    /// Like [`MemoryUsage::publish`], but reads the allocator's total if the last one is old or `not_counted` has dropped
    /// since. The thread that freed the difference may not have published it yet.
    pub fn recent(&self, not_counted: u64) -> i64 {
        let age = self.age_us();
        let before = self.not_counted.load(Ordering::Relaxed);
        let is_confirmed = age <= CONFIRMED_US && not_counted + NOT_COUNTED_STEP_BYTES >= before;
        if !is_confirmed || not_counted > before {
            self.not_counted.store(not_counted, Ordering::Relaxed);
        }
        if is_confirmed { self.publish() } else { self.confirm() }
    }

    /// Returns whether the event loops must continue an eviction that ran out of time.
    #[inline]
    pub fn is_evicting(&self) -> bool {
        self.evicting.load(Ordering::Relaxed)
    }

    pub(crate) fn set_evicting(&self, is_evicting: bool) {
        self.evicting.store(is_evicting, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

    #[test]
    fn thread_allocations_are_published() {
        let memory = MemoryUsage::default();
        memory.confirm();
        let before = memory.publish();
        let held = vec![1u8; 1 << 20];
        assert!((1 << 20..2 << 20).contains(&(memory.publish() - before)));
        drop(held);
        assert!(memory.publish() - before < 1 << 16);
        assert!(used_memory() > 0);
    }

    #[test]
    fn an_unreadable_limit_retains_its_last_value() {
        let memory = MemoryUsage::default();
        for (read, expected) in [(None, u64::MAX), (Some(7), 7), (None, 7), (Some(9), 9)] {
            memory.record_host_limit(read);
            assert_eq!(memory.host_limit_bytes.load(Ordering::Relaxed), expected);
        }
    }

    #[test]
    fn allocations_correct_resident_memory_within_the_error_of_the_kernel() {
        for (error, occupied, expected) in
            [(0, 150, 100), (20, 90, 100), (20, 110, 110), (20, 150, 120)]
        {
            assert_eq!(corrected_bytes(100, error, || occupied), expected, "{error} {occupied}");
        }
    }
}
