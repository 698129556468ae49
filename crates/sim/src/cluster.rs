//! Whole clusters in virtual time: the machine of `cluster` on a simulated network, with faults, and what must hold.
//!
//! A world has three to five primaries with one or two replicas each. In half of the worlds some nodes are a model of Redis
//! 7.0.15. A round of faults begins once the cluster is up:
//! at least one primary dies, stands still or is cut off, and some others with it. Then everything runs again, and within
//! [`healing_bound`] all nodes must have the same map, with one living owner for each slot, who has its keys. Meanwhile slots
//! move between the primaries, unless some are Redis. What is checked all the time stands in `checks.rs`.

mod checks;
mod faults;
mod machine;
mod mutation;
mod network;
mod stock;
mod transfers;
mod world;

pub use mutation::Mutation;

use crate::setup::between;
use crate::trace::Trace;
use base::Millis;
use world::World;

/// Rounds of one world, at most.
const ROUNDS_MAX: u64 = 3;
/// Within this time a cluster must have formed.
const FORMING_BOUND: Millis = Millis(30_000);
/// When all agree, servers may have to do for so long with the keys of slots that have moved.
const SETTLING: Millis = Millis(5_000);
/// Nothing happens for so long before the first fault of a round.
const CALM: Millis = Millis(1_000);

/// What became of one run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The first rule that did not hold, if any.
    pub violation: Option<String>,
    /// Elections that were won.
    pub elections: u64,
    /// Milliseconds from the end of each round's faults until all agreed.
    pub healing_times: Vec<u64>,
    /// The hash of the trace.
    pub hash: u64,
}

/// The time within which a cluster without faults has one map.
///
/// A primary that is found failed at the last moment is missed for two node timeouts; its replicas ask for votes after
/// a second and one for each rank, and again after four node timeouts if the votes were split. One that has started
/// waits two seconds, and five if it was in a minority.
pub fn healing_bound(timeout: Millis) -> Millis {
    Millis(timeout.0 * 14 + 12_000)
}

/// Plays the run of a seed.
pub fn play(seed: u64, mutation: Option<Mutation>, trace: Trace) -> Outcome {
    let mut world = World::new(seed, mutation, trace);
    let mut outcome = Outcome { seed, ..Outcome::default() };
    world.form();
    if !world.run_until(FORMING_BOUND, World::is_whole) {
        let state = world.describe();
        world.violate(format!("the cluster did not form:\n{state}"));
    }
    for _ in 0..between(&mut world.random, 1, ROUNDS_MAX) {
        if world.checks.violation.is_some() {
            break;
        }
        world.moves_slots = !world.has_stock();
        world.run(CALM);
        let span = world.plan_faults();
        world.run(span);
        world.heal();
        world.moves_slots = false;
        let healed = world.now;
        let bound = healing_bound(world.timeout);
        if world.run_until(bound, |world| world.movers.is_empty() && world.is_whole()) {
            outcome.healing_times.push(world.now.since(healed).0);
            if !world.has_stock() {
                world.run_until(SETTLING, |world| world.movers.is_empty() && !world.has_chores());
                world.check_keys();
            }
        } else {
            let state = world.describe();
            world.violate(format!("not whole {bound} ms after the faults:\n{state}"));
        }
    }
    outcome.violation = world.checks.violation.take();
    outcome.elections = world.checks.elections();
    outcome.hash = world.trace.hash();
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs of a test.
    const SEEDS: u64 = 8;

    #[test]
    fn clusters_survive() {
        let mut elections = 0;
        for seed in 1..=SEEDS {
            let outcome = play(seed, None, Trace::none());
            assert_eq!(outcome.violation, None, "seed {seed}");
            elections += outcome.elections;
        }
        assert!(elections >= SEEDS / 2, "only {elections} elections");
    }

    #[test]
    fn one_seed_is_one_run() {
        let hash = || play(7, None, Trace::to(std::io::sink())).hash;
        assert_eq!(hash(), hash());
    }

    #[test]
    fn broken_rules_are_noticed() {
        for mutation in Mutation::ALL {
            let is_noticed =
                |seed: u64| play(seed, Some(mutation), Trace::none()).violation.is_some();
            assert!((1..=5 * SEEDS).any(is_noticed), "{}", mutation.name());
        }
    }
}
