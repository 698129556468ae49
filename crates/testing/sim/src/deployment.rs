//! Runs a deployment of the `redoubt` binary on the virtual [`kernel`](crate::kernel), injects faults and checks what
//! clients see.
//!
//! The clients, the supervisor of each node and the sequence of [`rounds`] are tasks that wait in virtual time. Like
//! users, they know a node only by its replies, its log and its files.

mod active;
mod admin;
mod clients;
mod connection;
mod convergence;
mod conversions;
mod copies;
mod disasters;
mod elections;
mod eviction;
mod faults;
mod history;
mod interruptions;
mod mutation;
mod outages;
mod rounds;
mod setup;
mod supervisor;
mod switchovers;
mod uncommitted;
mod volumes;
mod workload;
mod world;

pub use faults::Fault;
pub use mutation::Mutation;
pub use setup::{Options, Topology};

use crate::trace::Trace;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use world::{Checked, World};

/// The result of one run.
#[derive(Debug)]
pub struct Outcome {
    /// The topology that the seed has drawn.
    pub topology: Topology,
    /// The first invariant that was violated, with the faults of that round.
    pub violation: Option<String>,
    /// How often things have happened, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// The hash of all system calls.
    pub hash: u64,
}

/// Whether a task has been woken.
struct Alarm(AtomicBool);

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs the simulation for a seed. The calling binary must pass the arguments `launch -- PROGRAM ARGUMENTS` to
/// [`launch`](crate::launch).
pub fn simulate(options: &Options, seed: u64, trace: Trace) -> Outcome {
    let world = World::new(options, seed, trace);
    let violation = run(&world).err().map(|violation| {
        let faults = world.round.borrow().join(", ");
        format!("at {} ms: {violation} [faults: {faults}]", world.now().as_millis())
    });
    world.count("simulated seconds", world.now().as_secs());
    let hash = world.kernel().hash;
    Outcome { topology: world.setup.topology, violation, counts: world.counts.take(), hash }
}

/// Runs the tasks and the kernel until the rounds have ended.
fn run(world: &World<'_>) -> Checked {
    let _pinned = crate::kernel::tracee::Pinned::to_current_cpu()?;
    let mut tasks = FuturesUnordered::new();
    tasks.extend(world.setup.nodes().map(|node| world.supervise(node).boxed_local()));
    if world.setup.topology == Topology::ActiveActive {
        tasks.push(active::run(world).boxed_local());
    } else {
        tasks.extend(world.setup.clients().map(|host| world.run_client(host).boxed_local()));
        tasks.push(world.run_rounds().boxed_local());
    }
    let alarm = Arc::new(Alarm(AtomicBool::new(true)));
    let waker = Waker::from(Arc::clone(&alarm));
    loop {
        while alarm.0.swap(false, Ordering::Relaxed) {
            // The other tasks end only with a violation.
            if let Poll::Ready(Some(result)) =
                tasks.poll_next_unpin(&mut Context::from_waker(&waker))
            {
                return result;
            }
        }
        let stepped = world.kernel().step();
        world.read_logs()?;
        world.read_packets()?;
        stepped?;
    }
}
