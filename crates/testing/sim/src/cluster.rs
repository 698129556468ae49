//! Cluster simulation: runs the state machine of `cluster` in virtual time on a faulty network, and checks its
//! invariants.
//!
//! A world has 3 to 5 primaries with 1 or 2 replicas each. In half of the worlds, some nodes are a model of Redis
//! 7.0.15. A round of faults starts once the cluster is up: at least one primary is killed, paused or partitioned,
//! along with some other nodes. Then all faults end. Within [`healing_bound`], all nodes must agree on a slot map in
//! which every slot has one running owner. `checks.rs` lists the invariants that are checked continuously.
//!
//! There are no keys here. Slot migration needs the server, and is tested in [`deployment`](crate::deployment).

mod checks;
mod convergence;
mod faults;
mod large;
mod machine;
mod mutation;
mod network;
mod redis_node;
mod world;

pub use large::{Report, simulate_large};
pub use mutation::Mutation;

use crate::draw::{between, pick};
use crate::trace::Trace;
use base::Millis;
use base::random::Random;
use world::{Shape, World};

/// The maximum number of rounds in a run.
const ROUNDS_MAX: u64 = 3;
/// The time within which a cluster must form.
const FORMING_BOUND: Millis = Millis(30_000);
/// The fault-free time at the start of a round.
const CALM: Millis = Millis(1_000);

/// The result of one run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The first invariant that was violated, if any.
    pub violation: Option<String>,
    /// Elections that were won.
    pub elections: u64,
    /// The hash of the trace.
    pub hash: u64,
}

/// Returns the time within which a cluster without faults must agree on a slot map.
///
/// Detecting a primary that fails at the last moment takes two node timeouts. Its replicas request votes after 1 s plus
/// 1 s per rank, and retry after four node timeouts if the vote was split. A restarted primary waits 2 s, or 5 s if it
/// was in a minority.
pub fn healing_bound(timeout: Millis) -> Millis {
    Millis(timeout.0 * 14 + 12_000)
}

/// Runs the simulation for a seed.
pub fn simulate(seed: u64, mutation: Option<Mutation>, trace: Trace) -> Outcome {
    crate::assertions::catch(|| run_rounds(seed, mutation, trace)).unwrap_or_else(|panic| Outcome {
        seed,
        violation: Some(panic),
        ..Outcome::default()
    })
}

fn run_rounds(seed: u64, mutation: Option<Mutation>, trace: Trace) -> Outcome {
    let random = &mut Random::from_seed(seed);
    let shape = Shape {
        primaries: pick(random, &[3, 3, 5]),
        replicas: pick(random, &[1, 2, 2]),
        timeout: Millis(pick(random, &[1_000, 2_000])),
        latency: pick(random, &[(0, 2), (1, 10), (10, 60)]),
        // Mutations are tested only with Redoubt nodes, which follow all the other rules.
        redis_step: if mutation.is_some() { 0 } else { pick(random, &[0, 0, 2, 3]) },
        fast_failover: random.one_in(2),
    };
    let mut world = World::new(seed, shape, mutation, trace);
    let mut outcome = Outcome { seed, ..Outcome::default() };
    world.form();
    if !world.run_until(FORMING_BOUND, World::is_converged) {
        let state = world.describe();
        world.violate(format!("the cluster did not form:\n{state}"));
    }
    for _ in 0..between(&mut world.random, 1, ROUNDS_MAX) {
        if world.checks.violation.is_some() {
            break;
        }
        world.run(CALM);
        let span = world.plan_faults();
        world.run(span);
        world.heal();
        let bound = healing_bound(world.shape.timeout);
        if !world.run_until(bound, World::is_converged) {
            let state = world.describe();
            world.violate(format!("not converged {bound} ms after the faults:\n{state}"));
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

    /// The number of runs in a test.
    const SEEDS: u64 = 8;

    #[test]
    fn clusters_survive() {
        let mut elections = 0;
        for seed in 1..=SEEDS {
            let outcome = simulate(seed, None, Trace::none());
            assert_eq!(outcome.violation, None, "seed {seed}");
            elections += outcome.elections;
        }
        assert!(elections >= SEEDS / 2, "only {elections} elections");
    }

    #[test]
    fn runs_are_deterministic() {
        let hash = || simulate(7, None, Trace::to(std::io::sink())).hash;
        assert_eq!(hash(), hash());
    }

    #[test]
    fn mutations_are_detected() {
        for mutation in Mutation::ALL {
            let is_noticed =
                |seed: u64| simulate(seed, Some(mutation), Trace::none()).violation.is_some();
            assert!((1..=5 * SEEDS).any(is_noticed), "{mutation:?}");
        }
    }
}
