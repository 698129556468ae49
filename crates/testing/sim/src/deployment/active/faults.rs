//! The faults of active-active deployments, and the data that they can cost a region.

use super::layout::{LONG_CATCH_UP, TAGS};
use super::world::{ActiveWorld, Risk};
use crate::deployment::faults::Fault;
use crate::deployment::rounds::Strike;
use crate::deployment::setup::{ActiveActiveRegion, PORT, SENTINEL_PORT};
use crate::deployment::world::{Checked, World};
use crate::kernel::HostId;
use futures_util::FutureExt;
use futures_util::future::{join, join_all, select, try_join_all};
use std::pin::pin;

/// The time within which the faults of a round begin.
const WINDOW_MS: u64 = 3_000;
/// The limits of the duration of a fault: below and above the timeouts of failovers and of the catch-up.
const DURATIONS_MS: [u64; 4] = [200, 2_000, 5_000, 12_000];
/// The largest number of faults in a round.
const STRIKES_MAX: u64 = 6;

impl ActiveWorld<'_> {
    /// Draws the faults of a round so that one region retains its data, and records the risks of the others.
    pub(super) fn draw_region_strikes(&self, primaries: &[HostId]) -> Vec<Strike> {
        let regions = &self.setup.regions;
        let spared = self.pick(&(0..regions.len()).collect::<Vec<_>>());
        let mut strikes = Vec::<Strike>::new();
        let mut risks = vec![Risk::default(); regions.len()];
        for _ in 0..self.between(2, STRIKES_MAX) {
            let fault = self.pick(&self.setup.faults);
            let mut targets = Vec::new();
            for (index, region) in regions.iter().enumerate() {
                let risk = self.risk(fault, region);
                // Nodes that lose their configuration at different times may never find each other again.
                let is_damaged =
                    strikes.iter().any(|(one, node)| one.damages() && region.nodes.contains(node));
                let is_possible = match fault {
                    Fault::Failover | Fault::FormerPrimary => region.has_replicas(),
                    Fault::GracefulRestart => region.nodes.len() == 1 && !is_damaged,
                    Fault::Reconfiguration => region.is_cluster,
                    _ => !(fault.damages() && is_damaged),
                };
                if is_possible && (index != spared || risk == Risk::default()) {
                    let mut preferred = primaries.to_vec();
                    preferred.retain(|node| region.nodes.contains(node));
                    preferred.push(self.pick_node(region));
                    targets.push((index, self.pick(&preferred), risk));
                }
            }
            if !targets.is_empty() {
                let (index, node, risk) = self.pick(&targets);
                risks[index].may_lose_writes |= risk.may_lose_writes;
                risks[index].may_be_stale |= risk.may_be_stale;
                risks[index].may_undo_removals |= risk.may_undo_removals;
                strikes.push((fault, node));
            }
        }
        self.risks.replace(risks);
        strikes
    }

    /// Injects faults at random times, and returns when all have ended.
    pub(super) async fn strike_regions(&self, strikes: &[Strike]) -> Checked {
        let faults = strikes.iter().map(async |&(fault, node)| {
            self.round.borrow_mut().push(format!("{fault:?} on {node}"));
            self.sleep(self.between(0, WINDOW_MS)).await;
            let end = self.sleep(self.between(0, self.pick(&DURATIONS_MS)));
            self.inject_in_region(fault, node, end).await
        });
        try_join_all(faults).await.map(drop)
    }

    /// Copies the disks of half of the regions while they have unconfirmed writes. The others retain an older copy.
    pub(super) async fn copy_disks(&self) {
        self.sleep(self.between(0, WINDOW_MS)).await;
        for region in self.setup.regions.iter().filter(|_| self.one_in(2)) {
            self.note(format_args!("the disks of the nodes {:?} are copied", region.nodes));
            for node in region.nodes.clone() {
                self.nodes[node].copy.replace(self.kernel().hosts[node].disk.clone());
            }
        }
    }

    pub(super) fn pick_node(&self, region: &ActiveActiveRegion) -> HostId {
        self.pick(&region.nodes.clone().collect::<Vec<_>>())
    }

    fn risk(&self, fault: Fault, region: &ActiveActiveRegion) -> Risk {
        let may_fail_over = region.has_replicas()
            && !matches!(fault, Fault::RegionPartition | Fault::Reconfiguration);
        let is_durable =
            region.nodes.len() == 1 && region.persistence.contains("always") && !fault.damages();
        let may_serve_old_data = fault.restarts() && !self.setup.has(LONG_CATCH_UP);
        Risk {
            may_lose_writes: may_fail_over || fault.restarts() && !is_durable,
            may_be_stale: may_fail_over || may_serve_old_data,
            may_undo_removals: may_serve_old_data,
        }
    }

    async fn inject_in_region(
        &self,
        fault: Fault,
        node: HostId,
        end: impl Future<Output = ()>,
    ) -> Checked {
        let region = self.setup.region_of(node);
        let end = end.shared();
        if !fault.needs_active_regions() && fault != Fault::Reconfiguration {
            return self.inject(fault, node, end).await;
        }
        self.note(format_args!("FAULT {fault:?} on node {node} begins"));
        self.count("faults", 1);
        match fault {
            Fault::RegionPartition => self.block(self.draw_partition(region), end).await,
            Fault::FormerPrimary => self.block(World::paths(node, region.nodes.clone()), end).await,
            Fault::GracefulRestart => {
                let partition = self.block(self.draw_partition(region), end);
                join(partition, self.shut_down(node)).await;
            }
            Fault::Failover => self.request_failover(node).await,
            Fault::Reconfiguration => {
                select(end, pin!(self.move_slots(region.nodes.clone(), &TAGS))).await;
            }
            _ => {
                let damage =
                    if fault == Fault::OldRegion { Fault::OldData } else { Fault::LostDisk };
                for one in region.nodes.clone() {
                    self.kernel().kill(one);
                    self.damage(one, damage);
                }
                join_all(region.nodes.clone().map(|one| self.stop(one, end.clone()))).await;
            }
        }
        self.note(format_args!("FAULT {fault:?} on node {node} ends"));
        Ok(())
    }

    /// Returns the paths between a region and one or all of the others, in one or both directions.
    fn draw_partition(
        &self,
        region: &ActiveActiveRegion,
    ) -> impl Iterator<Item = (HostId, HostId)> {
        let mut others: Vec<_> =
            self.setup.nodes().filter(|node| !region.nodes.contains(node)).collect();
        if self.one_in(2) {
            others = self.setup.region_of(self.pick(&others)).nodes.clone().collect();
        }
        let (is_outbound, is_inbound) =
            self.pick(&[(true, true), (true, true), (true, false), (false, true)]);
        let mut paths = Vec::new();
        for own in region.nodes.clone() {
            paths.extend(others.iter().filter(|_| is_outbound).map(|&other| (own, other)));
            paths.extend(others.iter().filter(|_| is_inbound).map(|&other| (other, own)));
        }
        paths.into_iter()
    }

    /// Stops a node with a snapshot. Its supervisor starts it again.
    async fn shut_down(&self, node: HostId) {
        self.sleep(self.between(0, WINDOW_MS)).await;
        self.note(format_args!("administrator to node {node}: SHUTDOWN SAVE"));
        self.connect(self.setup.admin(), node, PORT).text("SHUTDOWN SAVE").await;
    }

    async fn request_failover(&self, node: HostId) {
        let shard = self.setup.shard_of(node);
        let Some(primary) = self.find_primary(shard).await else { return };
        let mut replicas = shard.nodes();
        replicas.retain(|&one| one != primary);
        let replica = self.pick(&replicas);
        let (target, port, command) = if self.setup.is_cluster_node(node) {
            (replica, PORT, self.pick(&["CLUSTER FAILOVER", "CLUSTER FAILOVER TAKEOVER"]))
        } else {
            self.pick(&[
                (primary, PORT, "FAILOVER TIMEOUT 3000"),
                (replica, SENTINEL_PORT, "SENTINEL FAILOVER main"),
            ])
        };
        let reply = self.connect(self.setup.admin(), target, port).text(command).await;
        self.note(format_args!("administrator to node {target}: {command} -> {reply}"));
        self.count("requested failovers", (reply == "OK").into());
    }
}
