//! The state that a deployment must reach without faults: each shard has one primary, which everybody knows and whose
//! data all replicas have.

use super::connection::field;
use super::setup::{PORT, SENTINEL_PORT, Shard, Topology};
use super::workload::{CREATE_INDEX, SEARCH, expand};
use super::world::{Checked, Violation, World, require};
use crate::kernel::HostId;
use crate::kernel::network::address_of;
use std::ops::Range;
use std::time::Duration;

/// The time within which the nodes must agree. It exceeds the 60 s for which a node waits for one with newer data.
pub(super) const BOUND: Duration = Duration::from_secs(100);
/// The interval at which the administrator intervenes in regions or shards that do not agree.
const PATIENCE: Duration = Duration::from_secs(20);

impl World<'_> {
    /// Waits until all nodes agree, checks their data against the history, and returns the primary of each shard.
    pub(super) async fn converge(&self) -> Checked<Vec<HostId>> {
        let topology = self.setup.topology;
        let mut intervened = self.now();
        self.has_load.set(false);
        self.within(BOUND, async || {
            let mut primaries = Vec::new();
            if self.now() > intervened + PATIENCE {
                if topology.has_passive_region() {
                    self.restore_regions().await?;
                } else if topology == Topology::LosslessCluster {
                    self.resolve_contests().await;
                }
                intervened = self.now();
            }
            for shard in &self.setup.shards {
                if self.setup.is_voter(shard.members[0]) {
                    self.restore_voters(shard).await;
                }
                let primary = self.check_shard(shard).await?;
                if self.setup.is_voter(shard.members[0]) {
                    self.check_field(
                        primary,
                        "INFO lossless",
                        "lossless_voters_in_sync",
                        &shard.members.len().to_string(),
                    )
                    .await?;
                }
                primaries.push(primary);
            }
            let sites: Vec<_> = primaries.chunks(self.setup.sites()[0].len()).collect();
            for site in sites.iter().filter(|_| topology.is_cluster()) {
                self.check_slots(self.setup.site_of(site[0])).await?;
                self.check_placement(site).await?;
            }
            let active =
                if topology.has_passive_region() { self.check_regions(&sites).await? } else { 0 };
            self.check_data(sites[active][0]).await?;
            Ok(primaries)
        })
        .await
    }

    /// Returns the primary of a shard whose nodes and sentinels agree.
    pub(super) async fn check_shard(&self, shard: &Shard) -> Checked<HostId> {
        let nodes = shard.nodes();
        let primary = self
            .find_primary(shard)
            .await
            .ok_or_else(|| Violation::Liveness(format!("nodes {nodes:?} have no primary")))?;
        let ip = address_of(primary);
        for &node in &nodes {
            let role = self.query(node, "ROLE").await;
            let follows =
                node == primary || role.starts_with(&format!("slave {ip} {PORT} connected"));
            require(follows, || {
                format!("node {node} does not follow the primary {primary}: {role}")
            })?;
        }
        for &node in &shard.sentinels {
            let view = self
                .connect(self.setup.admin(), node, SENTINEL_PORT)
                .text("SENTINEL MASTER main")
                .await;
            let replicas = nodes.len() - 1;
            let others = shard.sentinels.len() - 1;
            for part in [
                format!(" ip {ip} "),
                " flags master ".to_owned(),
                format!(" num-slaves {replicas} num-other-sentinels {others} "),
            ] {
                require(view.contains(&part), || {
                    format!("sentinel {node} does not report{part}but {view}")
                })?;
            }
        }
        self.check_copies(&nodes).await?;
        Ok(primary)
    }

    pub(super) async fn check_field(
        &self,
        node: HostId,
        command: &str,
        name: &str,
        expected: &str,
    ) -> Checked {
        let info = self.query(node, command).await;
        require(field(&info, name) == expected, || {
            format!("node {node} reports {name}:{}", field(&info, name))
        })
    }

    /// Checks that the nodes have the same replication history, offset and data.
    async fn check_copies(&self, nodes: &[HostId]) -> Checked {
        let mut states = Vec::new();
        for &node in nodes {
            let mut connection = self.connect(self.setup.admin(), node, PORT);
            let info = connection.text("INFO replication").await;
            let digest = connection.text("DEBUG DIGEST").await;
            require(digest.len() == 40, || format!("node {node} has no digest: {digest}"))?;
            states.push(format!(
                "{} {} {digest}",
                field(&info, "master_replid"),
                field(&info, "master_repl_offset")
            ));
        }
        require(states.iter().all(|state| *state == states[0]), || {
            format!("nodes {nodes:?} differ in history, offset or digest: {states:?}")
        })
    }

    /// Checks that all nodes of a cluster have the same slot map.
    pub(super) async fn check_slots(&self, nodes: Range<HostId>) -> Checked {
        let mut maps = Vec::new();
        let first = nodes.start;
        for node in nodes {
            self.check_field(node, "CLUSTER INFO", "cluster_state", "ok").await?;
            // A replica that does not vote has `nofailover` only in the views of the others.
            let view = self
                .query(node, "CLUSTER NODES")
                .await
                .replace("myself,", "")
                .replace(",nofailover", "");
            // The other columns are the times of pings, and an epoch.
            let columns = |line: &str| {
                line.split(' ').take(4).chain(line.split(' ').skip(7)).collect::<Vec<_>>().join(" ")
            };
            maps.push(view.lines().map(columns).collect::<std::collections::BTreeSet<_>>());
            let difference = maps[0].symmetric_difference(&maps[node - first]).collect::<Vec<_>>();
            require(difference.is_empty(), || {
                format!("nodes {first} and {node} disagree on {difference:?}")
            })?;
        }
        Ok(())
    }

    /// Checks that the keys of each slot are on one primary.
    async fn check_placement(&self, primaries: &[HostId]) -> Checked {
        for tag in self.setup.tags() {
            let slot = self.slot_of(primaries[0], tag).await;
            let mut holders = Vec::new();
            for &node in primaries {
                let count = self.query(node, &format!("CLUSTER COUNTKEYSINSLOT {slot}")).await;
                holders.extend((count != "0").then_some(node));
            }
            require(holders.len() <= 1, || {
                format!("nodes {holders:?} all have keys in slot {slot}")
            })?;
        }
        Ok(())
    }

    /// Checks that one region is active, and that the other replicates from it. Takes the primaries of each region, and
    /// returns the index of the active one.
    async fn check_regions(&self, primaries: &[&[HostId]]) -> Checked<usize> {
        let info = self.query(primaries[0][0], "INFO replication").await;
        let passive = usize::from(field(&info, "standby_mode") == "active");
        for (region, mode) in [(1 - passive, "active"), (passive, "passive")] {
            for node in self.setup.site_of(primaries[region][0]) {
                self.check_field(node, "INFO replication", "standby_mode", mode).await?;
            }
        }
        for &node in primaries[passive] {
            self.check_field(node, "INFO replication", "standby_link_up", "1").await?;
        }
        for tag in self.setup.tags() {
            let first = self.owner_of(tag, primaries[0][0]).await;
            let second = self.owner_of(tag, primaries[1][0]).await;
            self.check_copies(&[first, second]).await?;
        }
        Ok(1 - passive)
    }

    /// Reads all collections. What they contain is on every node, and thus committed in any mode.
    async fn check_data(&self, contact: HostId) -> Checked {
        for &tag in self.setup.tags() {
            let node = self.owner_of(tag, contact).await;
            let mut connection = self.connect(self.setup.admin(), node, PORT);
            for collection in self.setup.collections() {
                // A node that loses its data also loses the index.
                if collection == SEARCH {
                    let reply = connection.text(&expand(&[CREATE_INDEX], tag, 0)[0]).await;
                    require(reply.contains("already exists"), || {
                        format!("node {node} had no index: {reply}")
                    })?;
                }
                let place = (tag, collection);
                let began = self.now();
                let Some(elements) = self.read(&mut connection, place, || true).await? else {
                    return Err(Violation::Liveness(format!(
                        "node {node} does not serve the {} in {tag}",
                        collection.name
                    )));
                };
                self.history.borrow_mut().settle(place, &elements, node, began);
            }
        }
        Ok(())
    }
}
