//! Virtual time and randomness for the simulator.
//!
//! While a [`Simulation`] exists, the clocks and the random seeds of its thread come from here, so that production code
//! runs deterministically, and [`invariant!`](crate::invariant) is checked even in a release build. In a process that
//! never starts one, each of these costs one load.

use crate::Millis;
use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, Ordering};

/// Some thread has started a simulation.
static IS_USED: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Copy)]
struct State {
    now: Millis,
    next_seed: u64,
}

thread_local! {
    static STATE: Cell<Option<State>> = const { Cell::new(None) };
}

/// The simulation of the current thread. Dropping it restores the system's time and randomness.
#[derive(Debug)]
pub struct Simulation(PhantomData<*const ()>);

impl Simulation {
    /// Starts a simulation at time 0, whose random values are determined by `seed`.
    pub fn start(seed: u64) -> Simulation {
        IS_USED.store(true, Ordering::Relaxed);
        STATE.set(Some(State { now: Millis(0), next_seed: seed }));
        Simulation(PhantomData)
    }

    /// Sets the monotonic clock. The Unix clock has a fixed distance to it.
    pub fn set_time(&self, now: Millis) {
        STATE.set(STATE.get().map(|state| State { now, ..state }));
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        STATE.set(None);
    }
}

/// Returns the virtual time, if this thread is simulating.
#[inline]
pub(crate) fn now() -> Option<Millis> {
    IS_USED.load(Ordering::Relaxed).then(state).flatten().map(|state| state.now)
}

#[cold]
fn state() -> Option<State> {
    STATE.get()
}

/// Returns a new seed, if this thread is simulating.
pub(crate) fn next_seed() -> Option<u64> {
    let state = STATE.get()?;
    let next_seed = crate::random::Random::from_seed(state.next_seed).next_u64();
    STATE.set(Some(State { next_seed, ..state }));
    Some(next_seed)
}

/// Returns whether protocol invariants are checked: in debug builds and in simulations.
#[inline]
pub fn checks_invariants() -> bool {
    cfg!(debug_assertions) || now().is_some()
}

/// Like `debug_assert!`, but also checked in simulations. A server in a release build never panics on it.
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($message:tt)+) => {
        if $crate::simulation::checks_invariants() && !$condition {
            $crate::simulation::violated(format_args!($($message)+));
        }
    };
}

/// Reports a violation of [`invariant!`](crate::invariant).
///
/// # Panics
/// Always.
#[cold]
#[track_caller]
pub fn violated(message: std::fmt::Arguments<'_>) -> ! {
    panic!("{message}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{clock, random};

    #[test]
    fn a_simulation_replaces_time_and_randomness_on_its_thread_only() {
        let draw = |seed| {
            let simulation = Simulation::start(seed);
            simulation.set_time(Millis(1 << 40));
            assert_eq!(clock::monotonic(), Millis(1 << 40));
            assert!(std::thread::spawn(clock::monotonic).join().unwrap() < Millis(1 << 40));
            [random::system_u64(), random::system_u64()]
        };
        let [first, second] = draw(1);
        assert_eq!(draw(1), [first, second]);
        assert!(first != second && draw(2) != [first, second]);
        assert!(clock::monotonic() < Millis(1 << 40));
    }
}
