//! The rounds of a run, and what each mode promises in them.
//!
//! ```text
//! load -> transient faults on any nodes -> writes must resume -> all faults end -> all nodes must agree
//!         |------- a lasting fault on a minority -----------|
//! ```

use super::faults::Fault;
use super::setup::{PORT, Topology};
use super::supervisor::Retention;
use super::workload::COLLECTIONS;
use super::world::{Checked, Violation, World, require};
use crate::kernel::HostId;
use crate::kernel::network::address_of;
use futures_util::future::{try_join, try_join_all};
use std::cell::Cell;
use std::time::Duration;

/// The number of rounds in a run.
const ROUNDS: u64 = 4;
/// The time within which the faults of a round begin.
const WINDOW_MS: u64 = 2_500;
/// The limits of the duration of a transient fault: below, near and above the timeouts of the nodes.
const DURATIONS_MS: [u64; 3] = [200, 2_000, 5_000];
/// The time within which writes must resume once a majority is healthy. It allows for one replication timeout and
/// several split votes.
const SERVICE_BOUND: Duration = Duration::from_secs(45);

/// A fault on a node.
pub(super) type Strike = (Fault, HostId);

impl World<'_> {
    pub(super) async fn run_rounds(&self) -> Checked {
        self.create().await?;
        let mut primaries = self.converge().await?;
        for _ in 0..ROUNDS {
            self.note(format_args!("ROUND with the primaries {primaries:?}"));
            self.round.borrow_mut().clear();
            for (host, node) in self.nodes.iter().enumerate() {
                node.copy.replace(self.kernel().hosts[host].disk.clone());
                node.retention.set(Retention::Everything);
            }
            self.has_migrations.set(false);
            self.history.borrow_mut().trusts_wait = false;
            let primary = self.pick(&primaries);
            self.history.borrow_mut().is_strict = self.setup.topology.is_lossless();
            self.has_load.set(true);
            match self.plan(|| self.pick(&self.setup.faults)) {
                Fault::Outage => self.run_outage(primary, &primaries).await?,
                Fault::Switchover => self.switch_over(primary).await?,
                Fault::Eviction => self.evict(primary).await?,
                Fault::Conversion => self.convert(primary).await?,
                Fault::ShortStall => self.stall_replicas(primary).await?,
                Fault::Restart => self.restart_voters(primary).await?,
                Fault::SmallVolumes => self.fill_volumes(primary).await?,
                Fault::DeletedLog => self.delete_logs(primary).await?,
                Fault::OtherSettings => self.add_with_other_settings(primary).await?,
                Fault::Relocation => self.relocate(primary).await?,
                Fault::FalseRecovery => self.recover_needlessly(primary, &primaries).await?,
                Fault::LostShard => self.abandon_shard(primary, &primaries).await?,
                Fault::ContestedSlots => self.contest_slots(primary, &primaries).await?,
                Fault::UncommittedWrite => self.write_uncommitted(primary).await?,
                // No node can detect this, so the others must be intact.
                Fault::OldDisk => {
                    self.run_round(None, &[(Fault::OldDisk, self.draw_node(primary))]).await?;
                }
                _ => {
                    let (lasting, transient) = self.plan(|| self.draw_round(primary));
                    self.run_round(lasting, &transient).await?;
                }
            }
            primaries = self.converge().await?;
            self.check_losses().await?;
        }
        Ok(())
    }

    /// Injects faults at random times, and returns when all have ended.
    pub(super) async fn strike(&self, strikes: &[Strike]) -> Checked {
        let faults = strikes.iter().map(async |&(fault, node)| {
            self.round.borrow_mut().push(format!("{fault:?} on {node}"));
            self.sleep(self.between(0, WINDOW_MS)).await;
            self.inject(fault, node, self.sleep(self.between(0, self.pick(&DURATIONS_MS)))).await
        });
        try_join_all(faults).await.map(drop)
    }

    /// Draws up to 6 of the run's faults, of those that `allows` accepts. In half of the rounds, they strike the nodes
    /// of one shard in turn, because most losses need a different fault on each node.
    pub(super) fn draw_strikes(
        &self,
        primary: HostId,
        mut allows: impl FnMut(Strike) -> bool,
    ) -> Vec<Strike> {
        let turns = self.setup.shard_of(primary).nodes().into_iter().cycle();
        let is_spread = self.one_in(2);
        let count = if is_spread { self.between(3, 6) } else { self.between(1, 4) };
        let nodes = (0..count)
            .zip(turns)
            .map(|(_, turn)| if is_spread { turn } else { self.draw_node(primary) });
        let strikes = nodes.map(|node| (self.pick(&self.setup.faults), node));
        strikes
            .filter(|&strike| !strike.0.is_round() && strike.0 != Fault::OldDisk && allows(strike))
            .collect()
    }

    /// Returns a random node, with a preference for one primary and its shard.
    fn draw_node(&self, primary: HostId) -> HostId {
        let near = self.pick(&self.setup.shard_of(primary).nodes());
        self.pick(&[primary, near, near, self.pick(&self.setup.nodes().collect::<Vec<_>>())])
    }

    /// Draws the lasting and the transient faults, so that a healthy majority remains after the transient ones.
    fn draw_round(&self, primary: HostId) -> (Option<Strike>, Vec<Strike>) {
        let topology = self.setup.topology;
        let mut tolerated = self.setup.faults.clone();
        tolerated.retain(|fault| fault.is_tolerated_by(topology));
        let lasting = (!tolerated.is_empty() && !self.one_in(3)).then(|| {
            (self.pick(&tolerated), self.pick(&[primary, primary, self.draw_node(primary)]))
        });
        let mut victim = lasting.map(|(_, node)| node);
        let transient = self.draw_strikes(primary, |(fault, node)| match (fault, topology) {
            (Fault::Reconfiguration, Topology::LosslessGroup) => {
                *victim.get_or_insert(node) == node
            }
            // An interrupted switchover leaves both regions read-only.
            (Fault::Reconfiguration, Topology::PassiveGroup | Topology::PassiveCluster) => {
                lasting.is_none()
            }
            // An asynchronous replica that has restarted waits for a node that may have newer data.
            _ if fault.restarts() && !topology.is_lossless() && lasting.is_some() => false,
            _ => !fault.damages() || *victim.get_or_insert(node) == node,
        });
        (lasting, transient)
    }

    pub(super) async fn run_round(&self, lasting: Option<Strike>, transient: &[Strike]) -> Checked {
        self.limit_promises(&transient.iter().copied().chain(lasting).collect::<Vec<_>>());
        let Some((fault, victim)) = lasting else {
            self.strike(transient).await?;
            self.sleep(WINDOW_MS).await;
            return Ok(());
        };
        self.round.borrow_mut().push(format!("lasting {fault:?} on {victim}"));
        let start_ms = self.between(0, WINDOW_MS);
        let is_over = Cell::new(false);
        let end = async {
            while !is_over.get() {
                self.sleep(10).await;
            }
        };
        let fault = async {
            self.sleep(start_ms).await;
            self.inject(fault, victim, end).await
        };
        let service = async {
            // Some faults have an effect only at the next save.
            let delay = self.sleep(start_ms + self.between(1, 2 * WINDOW_MS));
            futures_util::future::join(self.strike(transient), delay).await.0?;
            self.check_service(victim).await?;
            is_over.set(true);
            Ok(())
        };
        try_join(fault, service).await.map(drop)
    }

    /// Tells the history which writes an asynchronous deployment may lose in a round with these faults.
    fn limit_promises(&self, strikes: &[Strike]) {
        if self.setup.topology.is_lossless() {
            return;
        }
        let mut history = self.history.borrow_mut();
        let (migrations, failures): (Vec<Strike>, Vec<Strike>) =
            strikes.iter().partition(|(fault, _)| {
                *fault == Fault::Reconfiguration && self.setup.topology.is_cluster()
            });
        // A reply waits until a replica has been sent the write.
        history.is_strict = matches!(failures[..], [] | [(Fault::Kill, _)]);
        // An interrupted switchover of clusters ends with a forced promotion, whose shards may disagree on a migration.
        let may_lose_import = !migrations.is_empty() && self.setup.topology.has_passive_region();
        let mut restarted = strikes
            .iter()
            .filter(|(fault, _)| fault.restarts())
            .map(|&(_, node)| node)
            .collect::<Vec<_>>();
        restarted.dedup();
        let has = |is_kind: fn(Fault) -> bool| strikes.iter().any(|&(fault, _)| is_kind(fault));
        let is_in_memory = restarted.len() <= 1 && !has(|fault| fault == Fault::Blackout);
        let is_on_disk = self.setup.has("appendfsync always") && !has(Fault::damages);
        // A server without an embedded sentinel skips the startup check.
        let is_checked = self.setup.redis_sentinel.is_none_or(|node| !restarted.contains(&node));
        if may_lose_import || !(is_on_disk || is_in_memory && is_checked) {
            history.excuse_since(Duration::ZERO);
            history.is_strict = false;
        } else if is_in_memory && is_checked && self.setup.topology.is_plain() {
            // A node that restarts may lose what it has confirmed, so the others must then be reachable.
            history.trusts_wait =
                restarted.iter().all(|&one| failures.iter().all(|&(_, node)| node == one));
        }
    }

    /// Checks that a client that contacts the healthy nodes can write under every hash tag, and that a replica that
    /// does not vote has left a stopped primary.
    async fn check_service(&self, victim: HostId) -> Checked {
        let healthy = self.setup.nodes().filter(|&node| node != victim).collect::<Vec<_>>();
        let host = self.setup.admin();
        let mut tags = self.setup.tags();
        self.within(SERVICE_BOUND, async || {
            while let [tag, rest @ ..] = tags {
                let contact = self.pick(&healthy);
                let node = self.discover(host, contact, tag).await.unwrap_or(contact);
                let written =
                    self.write(&mut self.connect(host, node, PORT), (tag, COLLECTIONS[0])).await;
                written.map_err(|reply| {
                    Violation::Liveness(format!("a write to node {node} still fails: {reply}"))
                })?;
                tags = rest;
            }
            for &node in
                healthy.iter().filter(|&&node| self.setup.shard_of(node).non_voter == Some(node))
            {
                let role = self.query(node, "ROLE").await;
                if role.starts_with("master") {
                    return Err(Violation::Safety(format!(
                        "node {node} is a primary, but does not vote"
                    )));
                }
                let is_stranded = self.nodes[victim].holds.get() > 0
                    && role.contains(&address_of(victim).to_string());
                require(!is_stranded, || format!("node {node} still follows the stopped primary"))?;
            }
            Ok(())
        })
        .await
    }
}
