//! Cluster faults: their types, random selection and effects.

use super::network::Event;
use super::world::World;
use crate::draw::{between, pick};
use base::Millis;

/// The maximum number of faults in a round.
const FAULTS_MAX: u64 = 5;
/// Faults start within this many milliseconds of the start of a round.
const WITHIN: u64 = 3_000;

/// A fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The process is killed, and restarted when the fault ends.
    Kill(usize),
    /// The process is paused.
    Freeze(usize),
    /// A node is partitioned from all other nodes.
    CutOff(usize),
    /// Two nodes are partitioned from each other.
    Cut(usize, usize),
    /// A firewall resets and rejects the connections between two nodes, so each looks to the other as if it had exited. It
    /// replaces any earlier one.
    Firewall(usize, usize),
    /// Disk writes fail.
    Disk(usize),
    /// Voters are killed just after they vote, and restarted immediately.
    Trap,
}

impl World {
    /// Schedules random faults for a round. Returns the time until the last one ends.
    pub(super) fn plan_faults(&mut self) -> Millis {
        let timeout = self.shape.timeout.0;
        let mut last = Millis(0);
        for nth in 0..between(&mut self.random, 1, FAULTS_MAX) {
            let hosts = self.hosts.len() as u64;
            // The first fault targets one of the first hosts, which are usually primaries.
            let among = if nth == 0 { self.shape.primaries as u64 } else { hosts };
            let host = usize::try_from(self.random.below(among)).unwrap_or(0);
            let other = usize::try_from(self.random.below(hosts)).unwrap_or(0);
            let faults = [
                Fault::Kill(host),
                Fault::Kill(host),
                Fault::Freeze(host),
                Fault::CutOff(host),
                Fault::CutOff(host),
                Fault::Cut(host, other),
                Fault::Firewall(host, other),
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
            // Sometimes the node restarts so quickly that no election takes place.
            let is_short = matches!(fault, Fault::Kill(_)) && span.is_multiple_of(4);
            let span = if is_short { span / 12 } else { span };
            let (from, to) = (self.now + Millis(begins), self.now + Millis(begins + span));
            self.queue.plan(from, Event::Fault(fault, true));
            self.queue.plan(to, Event::Fault(fault, false));
            last = last.max(Millis(begins + span + 1));
        }
        last
    }

    pub(super) fn apply_fault(&mut self, fault: Fault, begins: bool) {
        self.trace
            .note(self.now, format_args!("{fault:?} {}", if begins { "begins" } else { "ends" }));
        match fault {
            Fault::Kill(host) if begins => self.kill(host),
            Fault::Kill(host) => self.start(host),
            Fault::Freeze(host) => {
                self.hosts[host].is_frozen = begins;
                self.set_timer(host);
                // Its event loops may resume before the bus thread does.
                self.check_writers();
            }
            Fault::CutOff(host) => {
                for other in (0..self.hosts.len()).filter(|&other| other != host) {
                    self.cut(host, other, begins);
                }
            }
            Fault::Cut(one, other) if one != other => self.cut(one, other, begins),
            Fault::Cut(..) => {}
            Fault::Firewall(one, other) if begins => {
                self.network.firewall = Some((one.min(other), one.max(other)));
                for end in self.network.ends_of(one) {
                    if self.network.other_end(end).is_some_and(|end| end.host == other) {
                        self.close(end);
                        self.queue.plan(self.now, Event::Closed(end));
                    }
                }
            }
            Fault::Firewall(..) => self.network.firewall = None,
            Fault::Disk(host) => self.hosts[host].disk_fails = begins,
            Fault::Trap => self.kills_voters = begins,
        }
    }

    pub(super) fn cut(&mut self, one: usize, other: usize, begins: bool) {
        let count = self.network.cuts.entry((one.min(other), one.max(other))).or_default();
        *count = if begins { *count + 1 } else { count.saturating_sub(1) };
    }

    /// Ends all remaining faults.
    pub(super) fn heal(&mut self) {
        self.network.cuts.clear();
        (self.network.firewall, self.kills_voters) = (None, false);
        for host in 0..self.hosts.len() {
            self.hosts[host].is_frozen = false;
            self.hosts[host].disk_fails = false;
            self.start(host);
            self.set_timer(host);
        }
    }
}
