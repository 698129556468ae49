//! Makes threads that iterate over the keys of slots yield the CPU often. A migration keeps several such threads busy,
//! and a client would otherwise wait until the next scheduler tick for each of them.

use engine::process::placement::Slices;
use std::thread;

/// Keys between two yields: about 0.1 ms of work.
const KEYS: usize = 48;

/// The number of keys that the thread has processed since it last yielded.
pub(super) struct Pace(usize);

impl Pace {
    /// Starts pacing the calling thread, and shortens its time slice. Yielding forfeits the rest of the slice, so with
    /// the default length the thread would lose most of its share of a busy CPU.
    pub(super) fn begin() -> Pace {
        net::take_slices(Slices::Short);
        Pace(0)
    }

    /// Counts `keys` as processed, and yields if it is due. The caller must hold no lock.
    pub(super) fn after(&mut self, keys: usize) {
        self.0 += keys;
        if self.0 >= KEYS {
            self.0 = 0;
            thread::yield_now();
        }
    }
}
