//! The budget of the process: how close it is to the limit at which the kernel would kill it, and who must yield.
//!
//! Keys are evicted to keep the data within `maxmemory`. Everything else shares the memory between that and the limit of the
//! process. The responses escalate with the memory in use, in 32nds of that limit:
//!
//! | Above | Response |
//! |---|---|
//! | 28 | Clients with many unread replies wait. A full sync does not hold a second dataset |
//! | 29 | Defragmentation runs, and writers are paced to its progress. No `maxmemory` applies above this level |
//! | 30 | Index builds pause |
//! | 30.75 | A large request waits while [room is made](super::demand) for it, or is refused |
//! | 31 | The largest clients are disconnected. Writers wait while buffers drain. Then keys are evicted, or every write that can allocate is refused |
//! | 31.25 | Such writes also fail inside a large script or transaction |
//! | 31.5 | Reads with replies above 64 KB wait or are refused |
//!
//! In the order of the rows, the code calls these levels `high`, `reclaim`, `critical`, `grantable`, `ceiling`,
//! `last_resort` and `emergency`. One 32nd is a `unit`.
//!
//! The kernel counts resident pages, which the allocator's counters do not show. A thread therefore measures them whenever it has
//! allocated a small part of what is left, so that no rate of writes can outrun the measurements.

use super::process::{Levels, MARGIN_LOOPS, Room};
use super::{defrag, evict, huge_pages, usage};
use crate::budget::Uncounted;
use crate::gates;
use crate::node::Node;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The bounds on what a thread allocates between two measurements.
const STEP_BYTES_MIN: u64 = 128 << 10;
const STEP_BYTES_MAX: u64 = 16 << 20;
/// The lower bound if so many event loops would together pass a level with [`STEP_BYTES_MIN`].
const CROWDED_STEP_BYTES_MIN: u64 = 16 << 10;
/// How long a measurement is valid while writers wait, and how often the allocator's statistics are read near the limit.
const RECHECK_US: u64 = 1_000;
const INSPECTION_US: u64 = 5_000;
/// How long writers wait for buffers to drain.
const DRAIN_US_MAX: u64 = 5_000_000;
/// How long the process must stay full after its buffers have drained, before the data counts as the cause.
const SETTLING_US: u64 = 500_000;
/// The bounds on the size at which a replication or snapshot buffer spills to disk, if `maxmemory` is set.
const BUFFER_BYTES_MIN: u64 = 8 << 20;
const BUFFER_MAXMEMORY_DIVISOR: u64 = 16;
/// The least memory above the ceiling in a container. Cgroup v1 charges page tables and stacks, which are not measured.
const CONTAINER_MARGIN_BYTES: u64 = 5 << 20;
/// The same with tiered storage, which must allocate write buffers to free any.
const TIER_MARGIN_BYTES: u64 = 7 << 20;
/// What a process with tiered storage uses in addition to its data, regardless of its size.
const TIER_OVERHEAD_BYTES: u64 = 12 << 20;

thread_local! {
    /// The total allocations of this thread at which it measures again.
    static NEXT_MEASUREMENT: Cell<u64> = const { Cell::new(0) };
}

/// The response that the memory use of the process requires from clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    /// Enough memory is free.
    Low,
    /// Clients with many unread replies must wait.
    High,
    /// In addition, the largest clients must be disconnected until the others use at most this many bytes.
    Critical(usize),
}

impl Pressure {
    fn of(
        levels: Levels,
        used_bytes: u64,
        client_bytes: u64,
        transit_bytes: impl FnOnce() -> u64,
    ) -> Pressure {
        if used_bytes <= levels.high() {
            return Pressure::Low;
        }
        if used_bytes <= levels.ceiling() {
            return Pressure::High;
        }
        let excess_bytes = used_bytes.saturating_sub(levels.critical());
        // If the data takes the rest, disconnecting the last clients would not help. Undelivered pushes and socket buffers
        // count toward their share.
        let share = levels.unit().saturating_sub(transit_bytes()).max(levels.unit() / 4);
        let allowed = client_bytes.saturating_sub(excess_bytes).max(share);
        if client_bytes <= allowed {
            return Pressure::High;
        }
        Pressure::Critical(usize::try_from(allowed).unwrap_or(usize::MAX))
    }
}

/// What a script or transaction allocates in an exhausted process. A small one still completes, so that it stays atomic.
#[derive(Debug, Default)]
pub(crate) struct Overdraft {
    start_balance: Option<i64>,
}

impl Overdraft {
    /// Returns whether the next write that can allocate must be refused.
    #[inline]
    pub(crate) fn is_exceeded(&mut self, node: &Node) -> bool {
        node.is_exhausted() && {
            let balance = usage::balance();
            let bytes = balance - *self.start_balance.get_or_insert(balance);
            usize::try_from(bytes).is_ok_and(|bytes| bytes > node.levels().unreserved())
        }
    }
}

impl Node {
    /// Returns `maxmemory-process` or, by default, the lower of the memory of the host and the limit of the container.
    pub fn process_limit_bytes(&self) -> u64 {
        match self.settings().maxmemory_process.count() {
            0 => self.memory().usage().host_limit_bytes(),
            bytes => bytes,
        }
    }

    pub(crate) fn levels(&self) -> Levels {
        let levels = Levels(self.process_limit_bytes());
        let margin_bytes = match () {
            () if self.memory().cold_store().is_some() => TIER_MARGIN_BYTES,
            () if self.settings().maxmemory_process.count() == 0 => CONTAINER_MARGIN_BYTES,
            () => 0,
        };
        // The ceiling is already one unit below the limit, so only the rest of the margin is subtracted.
        Levels(levels.0 - margin_bytes.saturating_sub(levels.unit()).min(levels.0 / 8))
    }

    /// Applies `maxmemory` and the limit of the process.
    pub(crate) fn update_data_limit(&self) {
        let maxmemory = self.settings().maxmemory.count();
        let bytes = if maxmemory == 0 { 0 } else { maxmemory.min(self.data_bytes_max()) };
        let before = self.memory().process().maxmemory_bytes.swap(bytes, Relaxed);
        if bytes != before {
            // Memory that the data has lent to requests (`demand.rs`) was subtracted from the previous limit.
            self.memory().process().end_loan();
        }
        if bytes < maxmemory && bytes != before && !self.is_staging() {
            tracing::warn!(
                "maxmemory and repl-backlog-size are too high for the memory limit of the process ({} MB), so the data is \
                 limited to {} MB. Lower maxmemory to 85% of that limit, or raise the limit",
                self.process_limit_bytes() >> 20,
                bytes >> 20
            );
        }
    }

    /// Returns the most data that fits into the process next to the replication backlog.
    fn data_bytes_max(&self) -> u64 {
        let backlog_bytes = self.role().log().backlog().map_or(0, |window| window.capacity);
        let levels = self.levels();
        let tier_bytes = if self.settings().has_tier() { TIER_OVERHEAD_BYTES } else { 0 };
        levels
            .reclaim()
            .min(levels.ceiling().saturating_sub(backlog_bytes.max(tier_bytes)))
            .max(levels.0 / 4)
    }

    /// Returns whether commands must check the memory: with `maxmemory`, or once the process uses half of its limit.
    pub(crate) fn is_memory_limited(&self) -> bool {
        let resident_bytes = self.memory().process().resident_bytes();
        self.settings().maxmemory.get() > 0
            || resident_bytes > 0 && resident_bytes > self.process_limit_bytes() / 2
    }

    /// Returns whether the process can use `bytes` without pressure.
    pub fn fits_in_process(&self, bytes: u64) -> bool {
        bytes <= self.levels().high()
    }

    /// Returns the size above which a replication or snapshot buffer must spill to disk.
    pub fn buffer_bytes_max(&self) -> u64 {
        let levels = self.levels();
        match self.memory().process().maxmemory_bytes() {
            0 => u64::MAX,
            data_bytes => (data_bytes / BUFFER_MAXMEMORY_DIVISOR)
                .min(levels.critical().saturating_sub(data_bytes) / 4)
                .max(BUFFER_BYTES_MIN.min(levels.unit())),
        }
    }

    /// Returns the current pressure. Requires [`gates::LIMITED`], because only then do all threads publish their allocations.
    pub fn memory_pressure(&self) -> Pressure {
        self.room();
        let process = self.memory().process();
        let levels = self.levels();
        // Sockets and the spare capacity of buffers fill without an allocation.
        if process.is_tight()
            && base::clock::monotonic_us() >= process.measured_us.load(Relaxed) + INSPECTION_US
        {
            self.measure_memory();
        }
        let pressure = |used_bytes| {
            let client_bytes = self.connections().clients().memory() as u64;
            let transit_bytes = || evict::push_bytes(self) + process.socket_bytes.load(Relaxed);
            Pressure::of(levels, used_bytes, client_bytes, transit_bytes)
        };
        match pressure(self.process_bytes()) {
            Pressure::Critical(_) => {}
            estimate => return estimate,
        }
        // The largest client may be the one for which room is being made.
        let is_making_room =
            base::clock::monotonic_us() < process.demanded_us.load(Relaxed) + SETTLING_US;
        let level = if is_making_room { levels.last_resort() } else { levels.ceiling() };
        // No client is disconnected for pages that are unused or were never written.
        let fits = || process.resident_bytes() <= level;
        self.measure_until(fits);
        if fits() {
            return Pressure::High;
        }
        // The purge has skipped the pages that another thread is purging.
        self.memory().usage().confirm();
        let purging_bytes = usage::dirty_bytes().min(levels.unit() / 4);
        let resident_bytes = process.resident_bytes();
        if resident_bytes <= level + purging_bytes {
            Pressure::High
        } else {
            pressure(resident_bytes)
        }
    }

    /// Like [`Node::memory_pressure`] if that may be critical, and otherwise `None`.
    #[inline]
    pub fn watch_memory(&self) -> Option<Pressure> {
        self.is_memory_tight().then(|| self.memory_pressure())
    }

    /// Returns whether the process is near its limit. Usually costs three comparisons. Also keeps the measurement current, which
    /// activates [`gates::LIMITED`] in time.
    #[inline]
    pub fn is_memory_tight(&self) -> bool {
        self.room();
        self.memory().process().is_tight()
    }

    /// Returns whether the process has no room for state that clients can do without.
    #[inline]
    pub fn is_memory_critical(&self) -> bool {
        self.memory().process().is_tight() && self.process_bytes() > self.levels().grantable()
    }

    /// Returns whether the process has room for `bytes` more right now.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        !self.needs_reservation(bytes) || self.reserve_memory(bytes).is_some()
    }

    /// Returns whether a request must reserve `bytes`.
    pub(crate) fn needs_reservation(&self, bytes: usize) -> bool {
        bytes > self.levels().unreserved() || self.is_crowded(bytes)
    }

    /// Returns whether there are so many event loops that the process could not hold `bytes` for each of them.
    pub(crate) fn is_crowded(&self, bytes: usize) -> bool {
        let total_bytes = (bytes as u64).saturating_mul(self.loop_count());
        self.loop_count() > MARGIN_LOOPS
            && total_bytes > self.levels().unit()
            && total_bytes > self.free_bytes() as u64
    }

    pub(super) fn loop_count(&self) -> u64 {
        self.connections().loops().mailboxes().len() as u64
    }

    /// Returns the memory of the process once all that it has allocated is resident.
    pub(crate) fn process_bytes(&self) -> u64 {
        let allocated = self.memory().usage().publish().max(0).unsigned_abs();
        allocated + self.memory().process().overhead_bytes.load(Relaxed)
    }

    /// Reserves `bytes` for a request that is about to allocate them, or returns `None` if the process has no room. The caller
    /// drops the reservation before it makes the next.
    pub(crate) fn reserve_memory(&self, bytes: usize) -> Option<Uncounted> {
        let reservation = self.try_reserve(bytes);
        self.memory().process().refused_requests.add(reservation.is_none().into());
        reservation
    }

    /// Reserves `bytes` for a request that can wait if the process has no room.
    pub fn try_reserve(&self, bytes: usize) -> Option<Uncounted> {
        self.reserve_below(self.levels().grantable(), bytes)
    }

    /// Reserves `bytes` unless the process would exceed `level`.
    pub(crate) fn reserve_below(&self, level: u64, bytes: usize) -> Option<Uncounted> {
        let reserved_bytes = &self.memory().process().reserved_bytes;
        let fits = |bytes: usize| self.committed_bytes().saturating_add(bytes as u64) <= level;
        self.measure_until(|| fits(bytes));
        // Another thread may reserve at the same time.
        fits(bytes)
            .then(|| Uncounted::add_to(Arc::clone(reserved_bytes), bytes))
            .filter(|_| fits(0))
    }

    /// Returns the memory that requests can still reserve, as of the last measurement.
    pub fn free_bytes(&self) -> usize {
        let bytes = self.levels().grantable().saturating_sub(self.committed_bytes());
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Returns the memory that is in use or reserved. Data counts before its pages are written, unlike buffers.
    pub(crate) fn committed_bytes(&self) -> u64 {
        let process = self.memory().process();
        let data_bytes = self.process_bytes().saturating_sub(self.memory().usage().request_bytes());
        data_bytes.max(process.resident_bytes()) + process.reserved_bytes.load(Relaxed) as u64
    }

    /// Returns whether the process is so full that work in progress must stop. Usually costs two comparisons. The caller
    /// may hold shard locks.
    #[inline]
    pub fn is_exhausted(&self) -> bool {
        if usage::allocated_by_thread() >= NEXT_MEASUREMENT.get() {
            self.measure_memory();
        }
        let process = self.memory().process();
        process.is_full() && process.resident_bytes() > self.levels().last_resort()
    }

    /// Measures the memory, and does so again without the unused pages unless it `fits`.
    fn measure_until(&self, fits: impl Fn() -> bool) {
        self.measure_memory();
        if !fits() {
            usage::purge();
            self.measure_memory();
        }
    }

    /// Waits while the process is freeing memory. For threads that add data without admission checks, outside a request batch.
    #[inline]
    pub fn await_room(&self) {
        while self.room() == Room::Soon {
            if self.is_staging() {
                // No periodic task runs for a staging node.
                return defrag::pass::run_now(self);
            }
            std::thread::sleep(Duration::from_micros(RECHECK_US));
        }
    }

    /// Returns whether data may be added. Usually costs two comparisons.
    #[inline]
    pub(crate) fn room(&self) -> Room {
        let is_due = usage::allocated_by_thread() >= NEXT_MEASUREMENT.get();
        // A full process is measured again by time, because waiting writers allocate nothing.
        if is_due || self.memory().process().is_full() {
            self.check_room(is_due)
        } else {
            Room::Enough
        }
    }

    #[cold]
    fn check_room(&self, is_due: bool) -> Room {
        let process = self.memory().process();
        let now_us = base::clock::monotonic_us();
        if is_due || now_us >= process.measured_us.load(Relaxed) + RECHECK_US {
            let was_limited = self.is_memory_limited();
            self.measure_memory();
            if self.is_memory_limited() != was_limited {
                self.derive_gates();
            }
        }
        if !process.is_full() {
            return Room::Enough;
        }
        let is_occupied = self.has_transient_memory();
        if is_occupied {
            process.occupied_us.store(now_us, Relaxed);
        }
        let full_since_us = process.full_since_us.load(Relaxed);
        let occupied_us = process.occupied_us.load(Relaxed);
        // Writers wait while a pass or the draining of buffers is freeing memory, but for buffers only for a limited
        // time. Only a process that stays full after that is short of memory because of its data.
        match () {
            () if self.memory().defrag().is_urgent() => Room::Soon,
            () if is_occupied && now_us > full_since_us + DRAIN_US_MAX => Room::Occupied,
            () if now_us <= occupied_us + SETTLING_US => Room::Soon,
            () => Room::Short(self.shortage_bytes()),
        }
    }

    /// Returns by how much the process exceeds its ceiling, unless defragmentation is still working on that.
    pub(crate) fn shortage_bytes(&self) -> u64 {
        let process = self.memory().process();
        if !process.is_full() || self.memory().defrag().is_urgent() {
            return 0;
        }
        process.resident_bytes().saturating_sub(self.levels().ceiling())
    }

    /// Returns whether a notable part of the process will probably be freed without a deletion.
    pub(super) fn has_transient_memory(&self) -> bool {
        self.memory().lazyfree().has_databases()
            || evict::transient_bytes(self) > self.levels().unit() / 2
    }

    /// Measures the resident memory. Near the limit, first releases unused pages and requests defragmentation.
    pub(crate) fn measure_memory(&self) {
        let process = self.memory().process();
        let levels = self.levels();
        let now_us = base::clock::monotonic_us();
        let estimate = self.memory().usage();
        // Without `LIMITED`, not all threads publish their allocations, so the estimate drifts from the allocator's
        // total.
        if self.active_gates() & gates::LIMITED == 0 && estimate.age_us() > INSPECTION_US {
            estimate.confirm();
        }
        let kernel_bytes = self.measure_kernel(levels, now_us);
        let mut resident_bytes = usage::anonymous_bytes() + kernel_bytes;
        // Only recent statistics of the allocator correct the error of the kernel.
        if resident_bytes + base::host::anonymous_error_bytes() > levels.reclaim()
            && now_us >= process.inspected_us.load(Relaxed) + INSPECTION_US
        {
            process.inspected_us.store(now_us, Relaxed);
            estimate.confirm();
            resident_bytes = self.reclaim(levels, resident_bytes, kernel_bytes, now_us);
        }
        self.update_thread_cache(now_us);
        let allocated = estimate.publish().max(0).unsigned_abs();
        process.resident_bytes.store(resident_bytes, Relaxed);
        process.overhead_bytes.store(resident_bytes.saturating_sub(allocated), Relaxed);
        process.measured_us.store(now_us, Relaxed);
        // Event loops copy their pushes to the clients regardless of the room, so publishers must wait before that.
        let committed_bytes =
            resident_bytes + evict::push_bytes(self) + process.reserved_bytes.load(Relaxed) as u64;
        let is_full = committed_bytes > self.memory().defrag().resident_bytes_max(levels);
        if is_full && !process.is_full() {
            process.full_since_us.store(now_us, Relaxed);
            process.write_pauses.add(1);
        }
        process.is_full.store(is_full, Relaxed);
        let is_tight = resident_bytes > levels.high();
        if !process.is_tight.swap(is_tight, Relaxed) && is_tight {
            huge_pages::disable_near_limit();
        }
        self.persistence().snapshot_queues().set_room_bytes(is_tight.then(|| levels.unreserved()));
        // The new measurement includes the earlier evictions, so one thread may evict for it again.
        process.is_claimed.store(false, Relaxed);
        NEXT_MEASUREMENT.set(
            usage::allocated_by_thread() + step_bytes(levels, committed_bytes, self.loop_count()),
        );
    }

    /// Releases unused pages and requests defragmentation if the process is near its limit. Returns its resident memory.
    fn reclaim(
        &self,
        levels: Levels,
        mut resident_bytes: u64,
        kernel_bytes: u64,
        now_us: u64,
    ) -> u64 {
        if base::host::anonymous_error_bytes() > 0 {
            resident_bytes = usage::anonymous_bytes() + kernel_bytes;
        }
        if resident_bytes <= levels.reclaim() {
            return resident_bytes;
        }
        self.limit_thread_caches(levels, now_us);
        if usage::dirty_bytes() >= levels.unit() / 4 {
            usage::purge();
            resident_bytes = usage::anonymous_bytes() + kernel_bytes;
        }
        self.memory().defrag().consider(levels, resident_bytes, self.data().is_loading());
        resident_bytes
    }
}

/// Returns what a thread may allocate before it measures again. All `loops` and the background threads may do so at once.
fn step_bytes(levels: Levels, committed_bytes: u64, loops: u64) -> u64 {
    let bytes = levels.ceiling().saturating_sub(committed_bytes) / (2 * loops).max(32);
    let bytes_min =
        (levels.unit() / 2 / loops.max(1)).clamp(CROWDED_STEP_BYTES_MIN, STEP_BYTES_MIN);
    bytes.clamp(bytes_min, STEP_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::frame::Frame;
    use crate::connections::mailbox::{Mailbox, Message, Push, Via};

    #[test]
    fn writers_wait_until_pushes_whose_copies_would_not_fit_are_delivered() {
        let node = Node::new(Arc::default(), &[], 1);
        node.settings().maxmemory_process.set(64 << 30);
        let mailbox = Arc::new(Mailbox::new(Box::new(|| ())));
        node.connections().loops().set(vec![Arc::clone(&mailbox)]);
        let bytes = Frame::from(vec![0; 64 << 20]);
        let clients = (0..1_024).collect();
        let resp3 = bytes.clone();
        mailbox.send(Message::Push(Push { clients, via: Via::Monitor, resp2: bytes, resp3 }));
        assert_eq!(node.check_room(true), Room::Soon);
        mailbox.take();
        mailbox.mark_delivered();
        assert_eq!(node.check_room(true), Room::Enough);
    }

    #[test]
    fn many_event_loops_reserve_smaller_amounts_near_the_limit() {
        for (loops, resident_mb, unreserved_bytes) in
            [(8, 250, 1 << 20), (64, 0, 1 << 20), (64, 250, 128 << 10)]
        {
            let node = Node::new(Arc::default(), &[], loops);
            node.settings().maxmemory_process.set(256 << 20);
            node.memory().process().resident_bytes.store(resident_mb << 20, Relaxed);
            node.connections()
                .loops()
                .set((0..loops).map(|_| Arc::new(Mailbox::new(Box::new(|| ())))).collect());
            assert!(!node.needs_reservation(unreserved_bytes), "{loops}");
            assert!(node.needs_reservation(unreserved_bytes + 1), "{loops}");
        }
    }

    #[test]
    fn all_event_loops_together_cannot_pass_the_limit_between_measurements() {
        let levels = Levels(256 << 20);
        for loops in [1, 2, 32, 64, 128] {
            for committed_bytes in [0, levels.high(), levels.ceiling()] {
                let peak_bytes =
                    committed_bytes + loops * step_bytes(levels, committed_bytes, loops);
                assert!(peak_bytes <= levels.emergency(), "{loops} {committed_bytes}");
            }
        }
    }

    #[test]
    fn clients_wait_before_they_are_disconnected() {
        for (used, clients, expected) in [
            (1400, 1000, Pressure::Low),
            (1401, 1000, Pressure::High),
            (1550, 1000, Pressure::High),
            (1560, 1000, Pressure::Critical(940)),
            (1590, 80, Pressure::Critical(50)),
            (1590, 50, Pressure::High),
        ] {
            assert_eq!(
                Pressure::of(Levels(1600), used, clients, || 0),
                expected,
                "{used} {clients}"
            );
        }
    }

    #[test]
    fn undelivered_pushes_reduce_the_share_of_clients() {
        for (used, clients, pushes, expected) in [
            (1500, 40, 900, Pressure::High),
            (1590, 40, 20, Pressure::Critical(30)),
            (1590, 40, 900, Pressure::Critical(12)),
            (1590, 12, 900, Pressure::High),
        ] {
            assert_eq!(
                Pressure::of(Levels(1600), used, clients, || pushes),
                expected,
                "{used} {pushes}"
            );
        }
    }
}
