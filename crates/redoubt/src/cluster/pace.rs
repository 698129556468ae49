//! Threads that go through the keys of slots let others at their processor often: a move keeps several busy at once, and a
//! client would wait behind each for the scheduler's next tick.

use engine::placement::Slices;
use std::thread;

/// Keys between two times that others go first: about a tenth of a millisecond of work.
const KEYS: usize = 48;

/// How many keys the thread has dealt with since others went first.
pub(super) struct Pace(usize);

impl Pace {
    /// For the calling thread. Who yields gives up the rest of its slice, so that is made short: with a usual one it would
    /// lose most of its share of a busy processor.
    pub(super) fn begin() -> Pace {
        net::take_slices(Slices::Short);
        Pace(0)
    }

    /// So many more are dealt with, and no lock is held.
    pub(super) fn after(&mut self, keys: usize) {
        self.0 += keys;
        if self.0 >= KEYS {
            self.0 = 0;
            thread::yield_now();
        }
    }
}
