//! The recent history of a node's load, for the console's charts.

use base::lock::{Mutex, Rank};
use std::collections::VecDeque;

/// The interval between samples, in seconds.
pub const PERIOD_S: u64 = 5;
/// The number of samples that are retained: 2 hours.
const SAMPLES_MAX: usize = 1440;

/// The Unix second; commands per second; the percentiles 50, 99 and 99.9 of data commands in microseconds; CPU time in
/// thousandths of a core; memory; bytes received and sent per second; hits; misses; and the bytes that the slowest replica
/// has not acknowledged.
pub type Sample = [u64; 12];

/// The samples, oldest first.
#[derive(Debug)]
pub struct History(Mutex<VecDeque<Sample>>);

impl Default for History {
    fn default() -> History {
        History(Mutex::new(Rank::Leaf, VecDeque::new()))
    }
}

impl History {
    /// Adds the newest sample.
    pub fn add(&self, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// Returns the newest `count` samples, oldest first.
    pub fn newest(&self, count: usize) -> Vec<Sample> {
        let samples = self.0.lock();
        samples.iter().skip(samples.len().saturating_sub(count)).copied().collect()
    }
}
