//! Tracks which marks the replicas of this primary have stored.
//!
//! Any replica may be promoted while this primary still reaches the other regions. If those had deleted records of writes that
//! the replica lacks, its deletions could not be merged. A replica that disconnects therefore still counts for some time.

use base::{Millis, Offset};
use engine::Node;
use std::collections::{BTreeMap, VecDeque};

/// The longest time for which a replica delays the deletion of records. A failover takes far less.
const DELAY_MAX: Millis = Millis(300_000);

#[derive(Debug)]
struct Sample {
    complete: u64,
    /// The end of the replication log after it was stored.
    offset: Offset,
    at: Millis,
}

#[derive(Debug, Default)]
pub(super) struct Replicas {
    /// The acknowledged offset of each address, and the time at which it was last online.
    known: BTreeMap<(String, u16), (Offset, Millis)>,
    /// The `complete` times that not all replicas have acknowledged, oldest first.
    samples: VecDeque<Sample>,
    replicated: u64,
}

impl Replicas {
    /// Notes that the journal has the time `complete`, and returns the latest one that all replicas have.
    pub(super) fn update(&mut self, node: &Node, complete: u64, now: Millis) -> u64 {
        for row in &node.role().replication().state().replicas {
            // Backups and migrations announce no port.
            if row.is_online() && row.port != 0 {
                self.known.insert((row.host.clone(), row.port), (row.offset, now));
            }
        }
        self.known.retain(|_, (_, at)| now.since(*at) < DELAY_MAX);
        if self.samples.back().map_or(self.replicated, |last| last.complete) != complete {
            self.samples.push_back(Sample { complete, offset: node.role().log().end(), at: now });
        }
        let least = self.known.values().map(|(offset, _)| *offset).min();
        let is_stored = |sample: &mut Sample| {
            least.is_none_or(|least| sample.offset <= least) || now.since(sample.at) >= DELAY_MAX
        };
        while let Some(sample) = self.samples.pop_front_if(is_stored) {
            self.replicated = sample.complete;
        }
        if least.is_none() { u64::MAX } else { self.replicated }
    }
}
