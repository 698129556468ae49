//! The state that the tasks of a run share, and their ways to wait and to draw.

use super::elections::Elections;
use super::history::History;
use super::setup::{ENDPOINT_PORT, Options, PORT, Setup};
use super::supervisor::Node;
use super::workload::elements;
use crate::draw::{between, pick};
use crate::kernel::network::Capture;
use crate::kernel::{HostId, Kernel};
use crate::trace::Trace;
use base::random::Random;
use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::task::Poll;
use std::time::Duration;
use std::{fmt, io};

/// The pause between two attempts of [`World::within`].
const RETRY_MS: u64 = 250;

/// Why a run has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Violation {
    #[error("safety: {0}")]
    Safety(String),
    #[error("liveness: {0}")]
    Liveness(String),
    #[error("process: {0}")]
    Process(#[from] io::Error),
}

pub(super) type Checked<T = ()> = Result<T, Violation>;

/// The shared state. No task retains a borrow while it waits.
pub(super) struct World<'a> {
    pub(super) options: &'a Options,
    pub(super) setup: Setup,
    pub(super) nodes: Vec<Node>,
    pub(super) history: RefCell<History>,
    /// Whether the clients send requests.
    pub(super) has_load: Cell<bool>,
    /// Whether slots may have migrated in the current round.
    pub(super) has_migrations: Cell<bool>,
    /// The factor by which the clients extend their pauses, so that a long round does not have more requests.
    pub(super) slowdown: Cell<u64>,
    /// The descriptions of the faults of the current round.
    pub(super) round: RefCell<Vec<String>>,
    pub(super) counts: RefCell<BTreeMap<&'static str, u64>>,
    pub(super) elections: RefCell<Elections>,
    /// The generator of [`World::plan`].
    plans: RefCell<Random>,
    kernel: RefCell<Kernel>,
}

impl World<'_> {
    pub(super) fn new(options: &Options, seed: u64, trace: Trace) -> World<'_> {
        let mut random = Random::from_seed(seed);
        let setup = Setup::draw(options, &mut random);
        let mut kernel = Kernel::new(setup.admin() + 1, random, trace);
        kernel.note(format_args!("{setup:?}"));
        setup.equip(&mut kernel);
        if let Some(mutation) = options.mutation {
            mutation.apply(&setup, &mut kernel);
        }
        World {
            options,
            nodes: setup.nodes().map(|_| Node::default()).collect(),
            setup,
            history: RefCell::default(),
            has_load: Cell::new(false),
            has_migrations: Cell::new(false),
            slowdown: Cell::new(1),
            round: RefCell::default(),
            counts: RefCell::default(),
            elections: RefCell::default(),
            plans: RefCell::new(Random::from_seed(!seed)),
            kernel: RefCell::new(kernel),
        }
    }

    pub(super) fn kernel(&self) -> RefMut<'_, Kernel> {
        self.kernel.borrow_mut()
    }

    pub(super) fn now(&self) -> Duration {
        self.kernel().now()
    }

    pub(super) fn note(&self, what: fmt::Arguments<'_>) {
        self.kernel().note(what);
    }

    pub(super) fn count(&self, name: &'static str, amount: u64) {
        *self.counts.borrow_mut().entry(name).or_default() += amount;
    }

    /// Calls `draw` with a generator that system calls do not advance. A seed thus plans the same kinds of faults for
    /// every binary, so that a run can be repeated after a fix.
    pub(super) fn plan<T>(&self, draw: impl FnOnce() -> T) -> T {
        let random = Random::from_seed(self.plans.borrow_mut().next_u64());
        let original = std::mem::replace(&mut self.kernel().random, random);
        let plan = draw();
        self.kernel().random = original;
        plan
    }

    pub(super) fn between(&self, low: u64, high: u64) -> u64 {
        between(&mut self.kernel().random, low, high)
    }

    pub(super) fn one_in(&self, odds: u64) -> bool {
        self.kernel().random.one_in(odds)
    }

    pub(super) fn pick<T: Copy>(&self, items: &[T]) -> T {
        pick(&mut self.kernel().random, items)
    }

    /// Checks the lines that the processes have logged.
    pub(super) fn read_logs(&self) -> Checked {
        let lines = std::mem::take(&mut self.kernel().output);
        for (host, line) in &lines {
            self.note(format_args!("host {host}: {line}"));
        }
        for (host, line) in lines {
            if line.contains("panicked") {
                return Err(Violation::Safety(format!("host {host} has logged: {line}")));
            }
            if let Some(node) = self.nodes.get(host) {
                let won = self.elections.borrow_mut().read(&self.setup, host, &line)?;
                self.count("elections", won);
                node.full_syncs
                    .update(|count| count + u64::from(line.contains("Full resync from master")));
                node.last_line.replace(line);
            }
        }
        Ok(())
    }

    /// Checks the packets that the processes have sent.
    pub(super) fn read_packets(&self) -> Checked {
        let packets = std::mem::take(&mut self.kernel().network.captured);
        for Capture { path: (from, to), port, bytes } in packets {
            if [PORT, ENDPOINT_PORT].contains(&port) && bytes.contains(&b'#') {
                let elements = elements(&String::from_utf8_lossy(&bytes));
                self.history.borrow_mut().route(&elements, to);
            }
            self.count(
                "lossless votes",
                self.elections.borrow_mut().read_packet(from, to, &bytes)?,
            );
        }
        Ok(())
    }

    pub(super) async fn sleep(&self, span_ms: u64) {
        self.wait(None, self.now() + Duration::from_millis(span_ms), |_| None::<()>).await;
    }

    /// Calls `attempt` whenever a socket of `host` may be ready, until it has a result or the deadline has passed.
    pub(super) async fn wait<T>(
        &self,
        host: Option<HostId>,
        deadline: Duration,
        mut attempt: impl FnMut(&mut Kernel) -> Option<T>,
    ) -> Option<T> {
        let mut has_timer = false;
        std::future::poll_fn(|cx| {
            let kernel = &mut *self.kernel();
            let result = attempt(kernel);
            if result.is_some() || kernel.now() >= deadline {
                return Poll::Ready(result);
            }
            if !std::mem::replace(&mut has_timer, true) {
                kernel.wake_at(deadline, cx.waker().clone());
            }
            if let Some(wakers) = host.map(|host| &mut kernel.hosts[host].wakers) {
                wakers.retain(|waker| !waker.will_wake(cx.waker()));
                wakers.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await
    }

    /// Repeats `attempt` while it returns a liveness violation, for at most `bound`.
    pub(super) async fn within<T>(
        &self,
        bound: Duration,
        mut attempt: impl AsyncFnMut() -> Checked<T>,
    ) -> Checked<T> {
        let deadline = self.now() + bound;
        loop {
            match attempt().await {
                Err(Violation::Liveness(_)) if self.now() < deadline => self.sleep(RETRY_MS).await,
                Err(Violation::Liveness(what)) => {
                    return Err(Violation::Liveness(format!("after {bound:?}, {what}")));
                }
                result => return result,
            }
        }
    }
}

/// Returns a liveness violation unless the condition holds.
pub(super) fn require(condition: bool, obstacle: impl FnOnce() -> String) -> Checked {
    if condition { Ok(()) } else { Err(Violation::Liveness(obstacle())) }
}
