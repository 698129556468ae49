//! Simulates active-active replication: 2 to 5 regions of 1 or 2 primaries each, with the production state machine.
//!
//! Regions are partitioned, connections break, clocks differ by up to 5 s, slots migrate and backlogs overflow. A primary can be replaced
//! by one with slightly older data, with much older data or with none, and can continue to run after its replacement.
//! Without a loss of data, no deletion is undone, and a graceful restart loses no edit. One region may never return; the others
//! must then agree, and delete what has expired.
//! The first region never loses data. After healing, a run checks that the regions are equal, that their records are
//! gone, and that every add and increment is present exactly if no deletion has observed it. Only a full sync can undo a
//! deletion. A primary that waits without a timeout must serve everything that the first region had when it started,
//! and must show the writes of each primary in their order.

mod ledger;
mod mutation;
mod primary;
mod store;
mod workload;
mod world;

pub use mutation::Mutation;

/// The result of one run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The first violated invariant.
    pub violation: Option<String>,
    /// The number of primaries that were replaced.
    pub crashes: u64,
    /// The number of full syncs that were completed.
    pub full_syncs: u64,
    /// The number of discarded writes.
    pub conflicts: u64,
}

/// Runs the simulation `seed`, with one rule broken if there is a `mutation`.
pub fn simulate(seed: u64, mutation: Option<Mutation>) -> Outcome {
    world::World::new(seed, mutation).run()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_converge() {
        let mut total = Outcome::default();
        for seed in 1..=12 {
            let outcome = simulate(seed, None);
            assert_eq!(outcome.violation, None, "seed {seed}");
            total.full_syncs += outcome.full_syncs;
            total.conflicts += outcome.conflicts;
        }
        assert!(total.full_syncs > 0 && total.conflicts > 0, "{total:?}");
    }
}
