//! Faults: what they are, how a round draws them, and what they do.

use super::network::Event;
use super::world::World;
use crate::setup::{between, pick};
use base::Millis;

/// Faults of a round, at most.
const FAULTS_MAX: u64 = 5;
/// They begin within this time.
const WITHIN: u64 = 3_000;

/// A fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The process is killed, and started again in the end.
    Kill(usize),
    /// It stands still.
    Freeze(usize),
    /// Nothing passes between a node and all others.
    CutOff(usize),
    /// Nothing passes between two nodes.
    Cut(usize, usize),
    /// The disk takes nothing.
    Disk(usize),
    /// Voters are killed just after they have voted, and started at once.
    Trap,
}

impl World {
    /// Draws the faults of a round; gives the time until the last has ended.
    pub(super) fn plan_faults(&mut self) -> Millis {
        let timeout = self.timeout.0;
        let mut last = Millis(0);
        for nth in 0..between(&mut self.random, 1, FAULTS_MAX) {
            let hosts = self.hosts.len() as u64;
            // The first one strikes a primary, which the first hosts are, mostly.
            let among = if nth == 0 { self.primaries as u64 } else { hosts };
            let host = usize::try_from(self.random.below(among)).unwrap_or(0);
            let other = usize::try_from(self.random.below(hosts)).unwrap_or(0);
            let faults = [
                Fault::Kill(host),
                Fault::Kill(host),
                Fault::Freeze(host),
                Fault::CutOff(host),
                Fault::CutOff(host),
                Fault::Cut(host, other),
                Fault::Disk(host),
                Fault::Trap,
            ];
            let fault = if nth == 0 {
                pick(&mut self.random, &faults[..5])
            } else {
                pick(&mut self.random, &faults)
            };
            let begins = between(&mut self.random, 0, WITHIN);
            let span = between(&mut self.random, timeout / 2, timeout * 6);
            // Now and then so quickly back that nobody is elected.
            let is_short = matches!(fault, Fault::Kill(_)) && span.is_multiple_of(4);
            let span = if is_short { span / 12 } else { span };
            let (from, to) = (self.now + Millis(begins), self.now + Millis(begins + span));
            self.queue.plan(from, Event::Fault(fault, true));
            self.queue.plan(to, Event::Fault(fault, false));
            last = last.max(Millis(begins + span + 1));
        }
        last
    }

    pub(super) fn strike(&mut self, fault: Fault, begins: bool) {
        self.trace
            .note(self.now, format_args!("{fault:?} {}", if begins { "begins" } else { "ends" }));
        match fault {
            Fault::Kill(host) if begins => self.kill(host),
            Fault::Kill(host) => self.start(host),
            Fault::Freeze(host) => {
                self.hosts[host].is_frozen = begins;
                // Its loops may run before the thread that hears others.
                self.check_writers();
            }
            Fault::CutOff(host) => {
                for other in (0..self.hosts.len()).filter(|&other| other != host) {
                    self.cut(host, other, begins);
                }
            }
            Fault::Cut(one, other) if one != other => self.cut(one, other, begins),
            Fault::Cut(..) => {}
            Fault::Disk(host) => self.hosts[host].disk_fails = begins,
            Fault::Trap => self.kills_voters = begins,
        }
    }

    fn cut(&mut self, one: usize, other: usize, begins: bool) {
        let count = self.network.cuts.entry((one.min(other), one.max(other))).or_default();
        *count = if begins { *count + 1 } else { count.saturating_sub(1) };
    }

    /// Ends whatever fault is left.
    pub(super) fn heal(&mut self) {
        self.network.cuts.clear();
        self.kills_voters = false;
        for host in 0..self.hosts.len() {
            self.hosts[host].is_frozen = false;
            self.hosts[host].disk_fails = false;
            self.start(host);
        }
    }
}
