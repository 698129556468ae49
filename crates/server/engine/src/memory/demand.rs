//! Makes room for work that the process has no memory for right now.
//!
//! The work waits, and polls its demand. The cheapest remedy comes first: other requests finish, defragmentation frees
//! pages, and finally the data *lends* memory. A loan lowers the limit of the data, which eviction and tiered storage then
//! enforce as usual. The limit has a floor, so no number of requests can empty a cache. The floor is lower for a large
//! request that has arrived completely, because its client could displace as many keys with small writes.

use super::{evict, usage};
use crate::budget::Uncounted;
use crate::node::Node;
use base::Millis;
use base::clock::monotonic_us;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The fraction of `maxmemory` that the data can lend.
const LOAN_DIVISOR: u64 = 4;
/// What the data lends in addition for each byte of a complete request, which is stored, batched and logged.
const LOAN_PER_RECEIVED_BYTE: u64 = 4;
/// The fraction of `maxmemory` that the data never lends.
const RETAINED_DIVISOR: u64 = 4;
/// How long a demand waits for other requests before keys are evicted for it, and before it is refused.
const PATIENCE_US: u64 = 1_000_000;
const DRAIN_US_MAX: u64 = 5_000_000;
/// How long a demand waits in total.
const WAIT_US_MAX: u64 = 30_000_000;
/// How long a loan outlasts the last demand, and how long if buffers still hold the memory.
const LOAN_US: u64 = 2_000_000;
const OCCUPIED_LOAN_US: u64 = 30_000_000;
/// The resident memory outside the allocator, which is mostly that of stacks.
const STACK_BYTES: u64 = 4 << 20;
/// The most memory that state which cannot be evicted leaves for keys, and what evicting a key frees at least.
const KEY_RESERVE_BYTES_MAX: usize = 16 << 20;
const KEY_BYTES_MIN: usize = 16;
/// The interval at which a thread polls its demands, and the least interval between the polls of any two event loops.
const POLL_INTERVAL_US: u64 = 5_000;
const POLL_SPACING_US: u64 = 2_500;

/// The memory that one request waits for.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    bytes: usize,
    /// The size of the request or transaction, if all of it has arrived.
    received_bytes: usize,
    since_us: u64,
}

/// The state of a demand.
#[derive(Debug)]
pub enum Supply {
    /// The memory is reserved until this is dropped.
    Ready(Uncounted),
    /// Memory is being freed. Poll again in a few milliseconds.
    Pending,
    /// The memory cannot be freed.
    Refused,
}

/// The sizes, in bytes, that determine the next step for a demand.
#[derive(Clone, Copy, Debug, Default)]
struct Shortage {
    missing: u64,
    /// What other requests and buffers hold.
    transient: u64,
    /// What defragmentation can free.
    sparse: u64,
    /// The data above the floor.
    lendable: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    Wait,
    Defragment,
    Borrow(u64),
    Refuse,
}

impl Shortage {
    fn remedy(self, waited_us: u64) -> Remedy {
        let Shortage { missing, transient, sparse, lendable } = self;
        // The value is what would still be missing after defragmentation. The cheapest remedy that suffices comes
        // first.
        match missing.saturating_sub(sparse) {
            _ if missing <= transient && waited_us < PATIENCE_US => Remedy::Wait,
            0 => Remedy::Defragment,
            rest if rest <= lendable => Remedy::Borrow(rest),
            rest if rest <= lendable + transient && waited_us < DRAIN_US_MAX => Remedy::Wait,
            _ => Remedy::Refuse,
        }
    }
}

impl Demand {
    /// Starts to wait for `bytes`.
    pub fn new(bytes: usize) -> Demand {
        Demand::for_request(bytes, 0)
    }

    /// Starts to wait for `bytes` with which to run a complete request or transaction of `received_bytes`.
    pub fn for_request(bytes: usize, received_bytes: usize) -> Demand {
        Demand { bytes, received_bytes, since_us: monotonic_us() }
    }

    /// Returns the size below which the data lends nothing.
    fn floor_bytes(&self, maxmemory: u64) -> u64 {
        let loan_bytes =
            maxmemory / LOAN_DIVISOR + LOAN_PER_RECEIVED_BYTE * self.received_bytes as u64;
        maxmemory.saturating_sub(loan_bytes).max(maxmemory / RETAINED_DIVISOR)
    }

    /// Returns the demand of a request that has failed again, and now needs at least `bytes`.
    #[must_use]
    pub fn repeated(self, bytes: usize) -> Demand {
        Demand { bytes: bytes.max(self.bytes.saturating_add(self.bytes / 4)), ..self }
    }

    /// Reserves the memory, or takes the next step to free it. `held_bytes` is the [`Uncounted`] memory that the caller
    /// retains while it waits. Never blocks, and takes up to about 200 µs.
    pub fn poll(&self, node: &Node, held_bytes: usize) -> Supply {
        let waited_us = monotonic_us().saturating_sub(self.since_us);
        if waited_us < WAIT_US_MAX {
            if self.awaits_pass(node) {
                node.note_demand();
                return Supply::Pending;
            }
            if let Some(reservation) = node.try_reserve(self.bytes) {
                return Supply::Ready(reservation);
            }
            if self.make_room(node, held_bytes, waited_us) {
                node.note_demand();
                return Supply::Pending;
            }
        }
        Supply::Refused
    }

    /// Returns whether an urgent pass must free more pages first. A full poll purges and visits every arena, so those of many
    /// event loops would take the allocator's lock and the CPUs from that pass.
    fn awaits_pass(&self, node: &Node) -> bool {
        let levels = node.levels();
        // A full poll may refuse a larger demand at once.
        if !node.memory().defrag().is_urgent() || self.bytes as u64 >= levels.recoverable() {
            return false;
        }
        node.measure_memory();
        let needed_bytes = node.committed_bytes().saturating_add(self.bytes as u64);
        needed_bytes > levels.grantable() + usage::dirty_bytes()
    }

    /// Returns whether waiting can help.
    fn make_room(&self, node: &Node, held_bytes: usize, waited_us: u64) -> bool {
        let memory = node.memory();
        let process = memory.process();
        let levels = node.levels();
        // Writers and the allocator's caches take some of the freed memory.
        let margin_bytes = levels.unit() / 4;
        memory.usage().confirm();
        let data_bytes = evict::excess(node, 0);
        let floor_bytes = self.floor_bytes(process.maxmemory_bytes());
        let lends = node.lends_memory();
        let needed_bytes = node.committed_bytes().saturating_add(self.bytes as u64);
        let shortage = Shortage {
            missing: needed_bytes.saturating_sub(levels.grantable()),
            transient: evict::transient_bytes(node).saturating_sub(held_bytes as u64),
            sparse: memory.defrag().reclaimable_bytes(usage::sparse_bytes()),
            lendable: if lends { data_bytes.saturating_sub(floor_bytes) } else { 0 },
        };
        let is_evicting = lends && data_bytes > process.data_limit_bytes() + margin_bytes / 2;
        // A pass, the freeing of a database and a purge change the sizes by unknown amounts.
        let is_unreliable = memory.defrag().is_urgent()
            || memory.lazyfree().has_databases()
            || waited_us < PATIENCE_US && node.has_unpurged_pages();
        match shortage.remedy(waited_us) {
            // Wait for reliable sizes, unless the shortage is so large that no such change is likely to cover it.
            _ if is_unreliable && shortage.missing < levels.recoverable() => {}
            Remedy::Refuse => return false,
            // The data is still above the limit of an earlier loan, so a further one would evict for the same bytes
            // twice.
            _ if is_evicting => memory.usage().set_evicting(true),
            Remedy::Wait => {}
            Remedy::Defragment => memory.defrag().request(process.resident_bytes()),
            Remedy::Borrow(bytes) => {
                let limit_bytes = data_bytes.saturating_sub(bytes + margin_bytes).max(floor_bytes);
                process.data_limit_bytes.fetch_min(limit_bytes, Relaxed);
                memory.usage().set_evicting(true);
            }
        }
        true
    }
}

impl Node {
    /// Records that a request waits for memory.
    pub fn note_demand(&self) {
        self.memory().process().demanded_us.store(monotonic_us(), Relaxed);
    }

    /// Returns the time at which an event loop that has polled its demands at `now` does so again. The event loops take
    /// turns, because polls hold a global lock of the allocator: those of many would leave no time to free memory.
    pub fn schedule_poll(&self, now: Millis) -> Millis {
        let next_us =
            |last_us: u64| (last_us + POLL_SPACING_US).max(now.0 * 1000 + POLL_INTERVAL_US);
        let last_poll_us = &self.memory().process().last_poll_us;
        Millis(next_us(last_poll_us.update(Relaxed, Relaxed, next_us)) / 1000)
    }

    /// Returns the room for the next run of a request of unknown size, or `None` if it gets no more. It needed at least
    /// `needed_bytes`, and has waited for `awaited_bytes` before.
    pub(crate) fn rerun_bytes(&self, needed_bytes: usize, awaited_bytes: usize) -> Option<usize> {
        grow(needed_bytes.max(awaited_bytes), self.rerun_bytes_max())
    }

    /// Blocks until the process has room for the next run of such a request, and returns that room. The caller holds no lock.
    pub fn await_rerun(&self, needed_bytes: usize, awaited_bytes: usize) -> Option<usize> {
        let bytes = self.rerun_bytes(needed_bytes, awaited_bytes)?;
        let demand = Demand::new(bytes);
        loop {
            match demand.poll(self, 0) {
                // The request checks the memory as it runs, so the reservation is not retained.
                Supply::Ready(_) => return Some(bytes),
                Supply::Refused => return None,
                // The event loops evict.
                Supply::Pending => self.connections().loops().wake(),
            }
            std::thread::sleep(Duration::from_micros(POLL_INTERVAL_US));
        }
    }

    /// Returns the most room that is made for a request of unknown size: all that the limit leaves beyond `maxmemory`. No
    /// server has more without evicting, and a request that can never succeed evicts little.
    fn rerun_bytes_max(&self) -> usize {
        let data_bytes = self.memory().process().maxmemory_bytes();
        let bytes = self.process_limit_bytes().saturating_sub(data_bytes);
        if self.lends_memory() { usize::try_from(bytes).unwrap_or(usize::MAX) } else { 0 }
    }

    /// Returns whether the last measurement includes many unused pages. A purge leaves those that another thread is purging,
    /// such as the heap of a script that has just failed.
    fn has_unpurged_pages(&self) -> bool {
        let process = self.memory().process();
        let anonymous_bytes = process.resident_bytes().saturating_sub(process.kernel_bytes());
        let tolerance_bytes = STACK_BYTES.max(self.levels().unit() / 2);
        anonymous_bytes.saturating_sub(usage::occupied_bytes()) > tolerance_bytes
    }

    /// Returns the free memory that a cache needs in addition to its keys, so that evicting them always makes room for a write.
    pub(crate) fn key_reserve_bytes(&self) -> usize {
        if self.memory().process().maxmemory_bytes() == 0 || !evict::evicts(self) {
            return 0;
        }
        let reserve_bytes = usize::try_from(2 * self.levels().unit()).unwrap_or(usize::MAX);
        reserve_bytes
            .min(KEY_RESERVE_BYTES_MAX)
            .saturating_sub(KEY_BYTES_MIN * self.data().key_count())
    }

    fn lends_memory(&self) -> bool {
        let process = self.memory().process();
        process.maxmemory_bytes() > 0
            && (evict::evicts(self) || self.memory().cold_store().is_some())
            && monotonic_us() >= process.unlendable_until_us.load(Relaxed)
    }

    /// Returns the lent memory to the data once requests no longer need it.
    pub(crate) fn expire_loan(&self) {
        let process = self.memory().process();
        let term_us = if self.has_transient_memory() { OCCUPIED_LOAN_US } else { LOAN_US };
        if monotonic_us() > process.demanded_us.load(Relaxed) + term_us {
            process.end_loan();
        }
    }
}

/// Returns the room after `bytes`. It grows up to `bytes_max`, which limits both the runs and the evictions.
fn grow(bytes: usize, bytes_max: usize) -> Option<usize> {
    (bytes < bytes_max).then(|| bytes.saturating_add(bytes / 4).min(bytes_max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_room_of_a_rerun_grows_up_to_its_limit() {
        for (bytes, expected) in [(40, Some(50)), (90, Some(100)), (100, None)] {
            assert_eq!(grow(bytes, 100), expected, "{bytes}");
        }
    }

    #[test]
    fn event_loops_take_turns_to_poll() {
        let node = Node::new(std::sync::Arc::default(), &[], 1);
        let times = [100, 100, 100, 101, 200].map(|now| node.schedule_poll(Millis(now)).0);
        assert_eq!(times, [105, 107, 110, 112, 205]);
    }

    #[test]
    fn only_received_bytes_lower_the_floor() {
        for (received_bytes, expected) in [(0, 750), (100, 350), (125, 250), (900, 250)] {
            assert_eq!(Demand::for_request(900, received_bytes).floor_bytes(1_000), expected);
        }
    }

    #[test]
    fn keys_are_evicted_last_and_only_if_that_suffices() {
        for (missing, waited_us, expected) in [
            (5, 0, Remedy::Wait),
            (5, PATIENCE_US, Remedy::Defragment),
            (15, 0, Remedy::Wait),
            (15, PATIENCE_US, Remedy::Borrow(5)),
            (110, 0, Remedy::Borrow(100)),
            (130, PATIENCE_US, Remedy::Wait),
            (130, DRAIN_US_MAX, Remedy::Refuse),
            (131, 0, Remedy::Refuse),
        ] {
            let shortage = Shortage { missing, transient: 20, sparse: 10, lendable: 100 };
            assert_eq!(shortage.remedy(waited_us), expected, "{missing} {waited_us}");
        }
    }
}
