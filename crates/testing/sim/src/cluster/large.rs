//! A large cluster in three zones, with one replica per shard and fast failover. It forms, idles, loses a zone, loses all but a
//! majority of its primaries, and is partitioned. The invariants of `checks.rs` apply throughout.

use super::world::{Shape, World};
use crate::trace::Trace;
use base::Millis;
use std::fmt;

/// The number of zones.
const ZONES: usize = 3;
/// The time within which all shards must serve again once the failure can be detected.
const FAILOVER_BOUND: Millis = Millis(1_000);
/// The time within which all nodes must agree after the faults end, in addition to the node timeout.
const HEALING_BOUND: Millis = Millis(30_000);
/// The interval at which agreement is checked, which is quadratic in the number of nodes.
const AGREEMENT_INTERVAL: Millis = Millis(1_000);

/// The measurements of a run, in virtual time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// The number of nodes.
    pub nodes: usize,
    /// The time until all nodes agree on all others.
    pub formation: Millis,
    /// The messages and the bytes that an idle node sends per second, on average.
    pub idle_traffic: (u64, u64),
    /// The time until all shards serve after the loss of a zone.
    pub zone_loss: Millis,
    /// The time until all shards serve after the largest minority of the primaries was killed.
    pub mass_kill: Millis,
    /// The time until all nodes agree after the end of a partition.
    pub healing: Millis,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report {
            nodes,
            formation,
            idle_traffic: (messages, bytes),
            zone_loss,
            mass_kill,
            healing,
        } = self;
        write!(
            out,
            "{nodes} nodes: formed in {formation} ms; an idle node sends {messages} messages and {bytes} bytes per second; \
             all shards serve {zone_loss} ms after the loss of a zone and {mass_kill} ms after the kill of the largest \
             minority of primaries; agreement {healing} ms after a partition"
        )
    }
}

/// Runs the scenario with `shards` shards.
///
/// # Errors
/// Returns the first violation.
pub fn simulate_large(
    seed: u64,
    shards: usize,
    timeout: Millis,
    trace: Trace,
) -> Result<Report, String> {
    let shape = Shape {
        primaries: shards,
        replicas: 1,
        timeout,
        latency: (0, 2),
        redis_step: 0,
        fast_failover: true,
    };
    crate::assertions::catch(|| World::new(seed, shape, None, trace).run_scenario())?
}

impl World {
    fn run_scenario(&mut self) -> Result<Report, String> {
        let nodes = self.hosts.len();
        let timeout = self.shape.timeout;
        self.form();
        self.await_agreement("formation")?;
        let formation = self.now;
        let idle_traffic = self.measure_idle_traffic();

        self.hosts_in(0).into_iter().for_each(|host| self.lose(host));
        let zone_loss = self.await_service("the loss of a zone", timeout + FAILOVER_BOUND)?;
        self.heal();
        self.await_agreement("the return of a zone")?;

        let victims = self.current_primaries().into_iter().take((self.shape.primaries - 1) / 2);
        victims.for_each(|host| self.kill(host));
        let mass_kill = self.await_service("the kill of many primaries", FAILOVER_BOUND)?;
        self.heal();
        self.await_agreement("the restart of many nodes")?;

        self.isolate_minority_zone();
        // The isolated primaries serve until their leases end.
        self.run(timeout);
        self.await_service("a partition", FAILOVER_BOUND)?;
        self.heal();
        let healing = self.await_agreement("the end of a partition")?;
        Ok(Report { nodes, formation, idle_traffic, zone_loss, mass_kill, healing })
    }

    /// Returns the hosts of a zone. The two nodes of a shard are in different zones.
    fn hosts_in(&self, zone: usize) -> Vec<usize> {
        let shards = self.shape.primaries;
        (0..self.hosts.len())
            .filter(|host| (host % shards + host / shards) % ZONES == zone)
            .collect()
    }

    fn current_primaries(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|&host| !self.writable(host).is_empty()).collect()
    }

    /// Partitions the zone with the most primaries that are not half of them.
    fn isolate_minority_zone(&mut self) {
        let primaries = self.current_primaries();
        let zones = (0..ZONES).map(|zone| self.hosts_in(zone));
        let zones = zones
            .map(|hosts| (hosts.iter().filter(|host| primaries.contains(host)).count(), hosts));
        let minority = zones.filter(|(count, _)| count * 2 < primaries.len()).max();
        let (_, hosts) = minority.expect("one of three zones has a minority");
        for other in (0..self.hosts.len()).filter(|host| !hosts.contains(host)) {
            for &host in &hosts {
                self.cut(host, other, true);
            }
        }
    }

    fn measure_idle_traffic(&mut self) -> (u64, u64) {
        let span = self.shape.timeout;
        self.run(span);
        let before = self.traffic;
        self.run(span);
        let per_node = |count: u64| count * 1_000 / span.0 / self.hosts.len() as u64;
        (per_node(self.traffic.0 - before.0), per_node(self.traffic.1 - before.1))
    }

    fn await_service(&mut self, after: &str, bound: Millis) -> Result<Millis, String> {
        let began = self.now;
        if !self.run_until(bound, World::serves_all_slots) {
            self.violate(format!("some shards do not serve {bound} ms after {after}"));
        }
        self.outcome(after, began)
    }

    fn await_agreement(&mut self, after: &str) -> Result<Millis, String> {
        let began = self.now;
        let bound = self.shape.timeout + HEALING_BOUND;
        while self.checks.violation.is_none() && !(self.serves_all_slots() && self.is_whole()) {
            self.run(AGREEMENT_INTERVAL);
            if self.now.since(began) > bound {
                self.violate(format!("the nodes do not agree {bound} ms after {after}"));
            }
        }
        self.outcome(after, began)
    }

    fn outcome(&mut self, phase: &str, began: Millis) -> Result<Millis, String> {
        self.trace.note(self.now, format_args!("RECOVERED from {phase}"));
        self.checks.violation.take().map_or(Ok(self.now.since(began)), Err)
    }
}
