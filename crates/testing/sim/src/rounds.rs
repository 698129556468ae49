//! A run: a group forms, and then goes through rounds of faults. Each round ends with a check that the group has
//! recovered.
//!
//! In a round, clients write while faults start and end. Then the network is healthy and all threads run, although one
//! node may still be down. Within [`failover_bound`], all running sentinels must report the same running primary, which
//! must accept writes. Then the last node restarts and clients stop writing. Within [`healing_bound`], all sentinels
//! must agree on one primary, and its replicas must have the same offset and data.

use crate::event::Event;
use crate::fault::{Fault, Kinds, random_round};
use crate::machine::Machine;
use crate::mutation::Mutation;
use crate::server::Server;
use crate::setup::{GROUP, NODES, Setup, between, host_of};
use crate::trace::Trace;
use crate::world::World;
use base::Millis;
use std::fmt::Write as _;

/// The maximum number of rounds in a run.
const ROUNDS_MAX: u64 = 3;
/// The group must have formed within this time.
const FORMING_BOUND_MS: u64 = 60_000;
/// The minimum time for which clients write before the first fault of a round.
const CALM_MS: u64 = 2_000;
/// The interval at which wait conditions are checked.
const POLL_PERIOD_MS: u64 = 20;
/// One in this many of the nodes that stayed down restarts with a new disk.
const REPLACED_ONE_IN: u64 = 3;

/// The result of one run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The first invariant that was violated, if any.
    pub violation: Option<String>,
    /// Failovers that were completed.
    pub failovers: u64,
    /// The number of rounds.
    pub rounds: u64,
    /// The number of events.
    pub events: u64,
    /// The hash of the trace.
    pub hash: u64,
    /// The kinds of faults.
    pub kinds: Kinds,
    /// Epochs whose votes were split.
    pub split_votes: u64,
    /// Milliseconds from each kill of a primary until the first sentinel reported a new one.
    pub failover_times: Vec<u64>,
    /// Milliseconds from the end of each round's faults until all sentinels agreed on a primary.
    pub recovery_times: Vec<u64>,
    /// Rounds in which no replica could be promoted before the old primary restarted.
    pub without_candidate: u64,
    /// Writes that were attempted.
    pub tried: u64,
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Acknowledged writes that were lost.
    pub lost: u64,
    /// Lost writes that were on every node when the first fault of their round started.
    pub lost_old: u64,
    /// Full syncs.
    pub full_syncs: u64,
    /// AOF rewrites.
    pub rewrites: u64,
    /// Nodes that restarted with a new disk.
    pub replaced: u64,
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
    let mut world = World::new(seed, mutation, trace);
    let mut outcome = Outcome { seed, ..Outcome::default() };
    let rounds = between(&mut world.random, 1, ROUNDS_MAX);
    world.form();
    for _ in 0..rounds {
        if world.ledger.violation.is_some() {
            break;
        }
        world.round(&mut outcome);
    }
    world.finish(&mut outcome);
    outcome
}

/// Returns the time within which a group with a majority of sentinels and a reachable replica must fail over.
///
/// A voter waits `failover-timeout` plus 3 s for its candidate. Two leaders may fail in a row, and lost elections are
/// retried with increasing delays.
pub fn failover_bound(setup: &Setup) -> u64 {
    setup.down_after * 2 + setup.failover_timeout * 2 + 25_000 + redis_delay(setup)
}

/// Returns the time that a Redis sentinel adds to both bounds. It is in TILT mode for 30 s after a clock jump, which
/// delays elections that need its vote, and it retries only after twice `failover-timeout`.
fn redis_delay(setup: &Setup) -> u64 {
    if setup.redis.is_some() { 30_000 + setup.failover_timeout * 2 } else { 0 }
}

/// Returns the time within which a group without faults must converge. Misconfigured servers are corrected after two
/// INFO periods, and half-open links are detected after `repl-timeout`.
pub fn healing_bound(setup: &Setup) -> u64 {
    60_000 + setup.repl_timeout.0 * 2 + setup.failover_timeout * 3 + redis_delay(setup)
}

impl World {
    fn finish(&mut self, outcome: &mut Outcome) {
        let ledger = &mut self.ledger;
        outcome.violation = ledger.violation.take();
        outcome.failovers = ledger.failovers();
        outcome.split_votes = ledger.split_votes();
        outcome.failover_times = std::mem::take(&mut ledger.failover_times);
        outcome.tried = ledger.tried;
        outcome.full_syncs = ledger.full_syncs;
        outcome.rewrites = ledger.rewrites;
        outcome.events = self.events;
        outcome.hash = self.trace.hash();
    }

    /// Runs until `done` is true at a periodic check, for at most `span`. Returns whether `done` became true.
    pub(crate) fn run_until(&mut self, span: u64, done: impl Fn(&World) -> bool) -> bool {
        let until = self.now + Millis(span);
        while self.now < until && self.ledger.violation.is_none() {
            if done(self) {
                return true;
            }
            self.run(POLL_PERIOD_MS, |_| false);
        }
        self.ledger.violation.is_none() && done(self)
    }

    /// Runs until the group has formed.
    pub(crate) fn form(&mut self) {
        if !self.run_until(FORMING_BOUND_MS, |world| world.is_formed() && world.is_served()) {
            self.violate("the group did not form".to_owned());
        }
    }

    fn round(&mut self, outcome: &mut Outcome) {
        outcome.rounds += 1;
        self.ledger.begin_round();
        self.clients_write = true;
        self.run(CALM_MS, |_| false);
        let faults = random_round(&mut self.random, &self.setup);
        let span = faults.iter().map(|(at, fault)| at + fault.span).max().unwrap_or(0);
        self.begin_chaos(&faults);
        self.run(span + 1, |_| false);
        outcome.kinds = outcome.kinds.and(self.ledger.kinds);
        self.trap = None;
        self.recover(outcome);
        self.heal(outcome);
        self.count_losses(outcome);
        self.clean_up();
    }

    fn begin_chaos(&mut self, faults: &[(u64, Fault)]) {
        for (at, fault) in faults {
            self.queue.plan(self.now + Millis(*at), Event::Fault(*fault));
        }
    }

    /// Checks that the group serves again soon after the faults end, even without the node that is kept down.
    fn recover(&mut self, outcome: &mut Outcome) {
        let healed = self.now;
        let bound = failover_bound(&self.setup);
        let hopeless = self.ledger.count_of("-failover-abort-no-good-slave");
        if self.run_until(bound, World::is_served) {
            outcome.recovery_times.push(self.now.since(healed).0);
        } else if self.ledger.violation.is_none() {
            let aborted = self.ledger.count_of("-failover-abort-no-good-slave") > hopeless;
            if self.kept_down.contains(&true) && (aborted || self.no_server_listens()) {
                outcome.without_candidate += 1;
            } else {
                let state = self.describe();
                self.violate(format!("no primary {bound} ms after the faults: {state}"));
            }
        }
    }

    /// Restarts all nodes and checks that the group converges.
    pub(crate) fn heal(&mut self, outcome: &mut Outcome) {
        if self.ledger.violation.is_some() {
            return;
        }
        // Never replace the disk of the last node that has the data.
        let can_lose_one = self.is_served();
        for node in 0..NODES {
            if std::mem::take(&mut self.kept_down[node]) {
                if can_lose_one && self.random.one_in(REPLACED_ONE_IN) {
                    self.replace_disk(node);
                    outcome.replaced += 1;
                }
                self.restart(node);
            }
        }
        self.clients_write = false;
        let bound = healing_bound(&self.setup);
        if !self.run_until(bound, World::is_converged) && self.ledger.violation.is_none() {
            let state = self.describe();
            self.violate(format!("not converged {bound} ms after the faults: {state}"));
        }
    }

    fn count_losses(&mut self, outcome: &mut Outcome) {
        let Some(primary) = self.named_primary().filter(|_| self.ledger.violation.is_none()) else {
            return;
        };
        let lost = |key: &&Vec<u8>| !self.nodes[primary].has_key(key);
        let acknowledged = &self.ledger.acknowledged;
        let lost_count = acknowledged.iter().filter(|key| lost(key)).count() as u64;
        let held_by_all = self.ledger.held_by_all.iter().flatten();
        let old = held_by_all.filter(lost).count() as u64;
        outcome.acknowledged += acknowledged.len() as u64;
        outcome.lost += lost_count;
        outcome.lost_old += old;
        let deaths = self.ledger.deaths.len();
        // A server with a Redis sentinel skips the startup check, and may serve without its data. A Redis leader also
        // does not recheck the offset of a restarted replica.
        let is_asked = self.setup.redis.is_none_or(|node| !self.ledger.deaths.contains(&node))
            && !self.ledger.was_misled(self.setup.redis);
        if old > 0 && deaths <= 1 && is_asked {
            let text = format!("lost {old} writes that were on all nodes, after {deaths} kills");
            self.violate(text);
        }
        if let Some(node) = self.ledger.emptied.filter(|_| deaths <= 1 && is_asked) {
            self.violate(format!("node {node} was emptied by a restarted primary"));
        }
    }

    /// Deletes the clients' keys, so that the data set does not grow from round to round.
    fn clean_up(&mut self) {
        let Some(primary) = self.named_primary().filter(|_| self.ledger.violation.is_none()) else {
            return;
        };
        self.nodes.iter_mut().for_each(|node| node.disk.promised.clear());
        let mut arguments = vec![b"DEL".to_vec()];
        arguments.extend(self.server(primary).keys(b"client"));
        self.originate(primary, &arguments);
    }

    /// Returns whether every sentinel has discovered the other sentinels and both replicas.
    fn is_formed(&self) -> bool {
        self.nodes.iter().enumerate().all(|(index, node)| {
            let config = node.sentinel.as_ref().map(Machine::config);
            let group = config.as_ref().and_then(|config| config.groups.get(GROUP));
            group.is_some_and(|g| {
                // After its disk is replaced, Redis Sentinel counts its former identity as another sentinel.
                let has_more = self.setup.redis == Some(index) && g.sentinels.len() >= NODES;
                (g.sentinels.len() == NODES - 1 || has_more) && g.replicas.len() == NODES - 1
            })
        })
    }

    /// Returns the primary that all running sentinels report, if it is up and accepts writes.
    fn served_by(&self) -> Option<usize> {
        let mut named = self.nodes.iter().filter_map(|node| {
            let (address, epoch) = node.sentinel.as_ref()?.primary()?;
            Some((host_of(&address.host)?, epoch))
        });
        let first = named.next()?;
        let node = &self.nodes[first.0];
        let serves =
            node.listening && node.server.as_ref().is_some_and(|one| one.follows.is_none());
        (serves && named.all(|other| other == first)).then_some(first.0)
    }

    pub(crate) fn is_served(&self) -> bool {
        self.served_by().is_some()
    }

    /// Returns whether all sentinels agree on one primary and both replicas are identical to it.
    fn is_converged(&self) -> bool {
        let Some(primary) = self.served_by() else { return false };
        let settled =
            |node: &crate::node::Node| node.sentinel.as_ref().is_some_and(|s| !s.is_failing_over());
        let contents = |server: &Server| (server.position(), server.digest.sum());
        let expected = self.nodes[primary].server.as_ref().map(contents);
        let equal = |index: usize| {
            let node = &self.nodes[index];
            node.server.as_ref().is_some_and(|server| {
                node.listening
                    && server.follows == Some(primary)
                    && server.replica.is_link_up()
                    && Some(contents(server)) == expected
            })
        };
        let sends_clients_here =
            |node: &crate::node::Node| node.clients_sent_to.is_none_or(|sent| sent == primary);
        self.nodes.iter().all(settled)
            && self.nodes.iter().all(sends_clients_here)
            && (0..NODES).filter(|&index| index != primary).all(equal)
            && self.is_formed()
    }

    /// Returns whether no running server has determined its role yet.
    fn no_server_listens(&self) -> bool {
        !self.nodes.iter().any(|node| node.alive && node.listening)
    }

    /// Describes the state of the group for a violation report.
    fn describe(&self) -> String {
        let mut text = String::new();
        for (index, node) in self.nodes.iter().enumerate() {
            let named = node.sentinel.as_ref().and_then(Machine::primary);
            let named = named.map(|(address, epoch)| (host_of(&address.host), epoch));
            let server = node.server.as_ref();
            let replication =
                server.map(|one| (one.follows, one.replica.is_link_up(), one.position().1));
            let _ = write!(
                text,
                "[{index}: listens {} (follows, link, offset) {replication:?} keys {} epoch {} names {named:?}] ",
                node.listening,
                node.key_count(),
                node.disk.identity.epoch,
            );
        }
        text
    }
}
