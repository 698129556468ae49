//! The administrator, who creates the deployment, changes it during faults, and repairs what the manual leaves to a person.

use super::connection::{field, node_in};
use super::mutation::Mutation;
use super::setup::{PORT, SENTINEL_PORT, Shard, endpoint};
use super::world::{Checked, World, require};
use crate::kernel::HostId;
use crate::kernel::network::address_of;
use std::ops::Range;
use std::time::Duration;

/// The time within which each step of the creation must succeed.
const STEP_BOUND: Duration = Duration::from_secs(30);
/// The longest pause between two requests for a slot migration.
const MIGRATION_PAUSE_MS: u64 = 200;
/// The number of slots in a cluster.
const SLOTS: usize = 16_384;

/// Commands that no node may fail on. `IP` stands for a node of the same shard.
const COMMANDS: [&str; 7] = [
    "BGREWRITEAOF",
    "BGSAVE",
    "CLIENT KILL TYPE replica",
    "CLIENT KILL TYPE master",
    "CLIENT PAUSE 1500 WRITE",
    "SHUTDOWN",
    "LOSSLESS RECOVER",
];
/// The same for a group.
const GROUP_COMMANDS: [&str; 5] = [
    "FAILOVER TIMEOUT 3000",
    "FAILOVER TO IP 6379 TIMEOUT 3000",
    "SENTINEL FAILOVER main",
    "REPLICAOF NO ONE",
    "REPLICAOF IP 6379",
];
/// The same for a cluster.
const CLUSTER_COMMANDS: [&str; 3] =
    ["CLUSTER FAILOVER", "CLUSTER FAILOVER FORCE", "CLUSTER FAILOVER TAKEOVER"];

impl World<'_> {
    /// Connects the started nodes into the topology.
    pub(super) async fn create(&self) -> Checked {
        if self.setup.topology.is_cluster() {
            for shards in self.setup.sites() {
                self.create_cluster(shards).await?;
            }
        }
        for shard in &self.setup.shards {
            self.within(STEP_BOUND, async || self.check_shard(shard).await).await?;
            if self.setup.is_voter(shard.members[0]) {
                self.insist(shard.members[0], &Self::bootstrap(shard)).await?;
            }
        }
        if self.setup.topology.has_passive_region() {
            if self.setup.topology.is_cluster() {
                // A cluster whose slots are not all known yet is refused.
                for node in self.setup.shards.iter().flat_map(Shard::nodes) {
                    let is_up = async || {
                        self.check_field(node, "CLUSTER INFO", "cluster_state", "ok").await
                    };
                    self.within(STEP_BOUND, is_up).await?;
                }
            }
            let is_linked = self.link_regions(1, "").await?;
            require(is_linked, || "the regions cannot be linked".to_owned())?;
        }
        Ok(())
    }

    /// Returns the command that makes a shard lossless.
    pub(super) fn bootstrap(shard: &Shard) -> String {
        format!(
            "LOSSLESS BOOTSTRAP {}",
            shard.members.iter().map(|&node| endpoint(node)).collect::<Vec<_>>().join(" ")
        )
    }

    pub(super) async fn send_any_command(&self, node: HostId) {
        let specific =
            if self.setup.topology.is_cluster() { &CLUSTER_COMMANDS[..] } else { &GROUP_COMMANDS };
        let mut others = self.setup.shard_of(node).nodes();
        others.retain(|&other| other != node);
        let command = self
            .pick(self.pick(&[&COMMANDS, specific]))
            .replace("IP", &address_of(self.pick(&others)).to_string());
        if self.options.mutation == Some(Mutation::ForgottenMode) {
            self.order(node, "LOSSLESS DETACH").await;
        }
        let port = if command.starts_with("SENTINEL") { SENTINEL_PORT } else { PORT };
        self.round.borrow_mut().push(format!("{command} to {node}"));
        let reply = self.connect(self.setup.admin(), node, port).text(&command).await;
        self.note(format_args!("administrator to node {node}: {command} -> {reply}"));
    }

    /// Moves the slots of hash tags between random shards of a cluster, one after another, so that other faults interrupt migrations.
    pub(super) async fn move_slots(&self, nodes: Range<HostId>, tags: &[&str]) {
        self.has_migrations.set(true);
        loop {
            let node = self.pick(&nodes.clone().collect::<Vec<_>>());
            if let Some(target) = self.find_primary(self.setup.shard_of(node)).await {
                let slot = self.slot_of(target, self.pick(tags)).await;
                let task =
                    self.order(target, &format!("CLUSTER MIGRATION IMPORT {slot} {slot}")).await;
                self.count("slot migrations", task.starts_with(char::is_alphanumeric).into());
            }
            self.sleep(self.between(1, MIGRATION_PAUSE_MS)).await;
        }
    }

    pub(super) async fn slot_of(&self, node: HostId, tag: &str) -> String {
        self.query(node, &format!("CLUSTER KEYSLOT {tag}")).await
    }

    /// Makes the node's region the active one, or removes the node from the voters.
    pub(super) async fn reconfigure(&self, node: HostId) -> Checked {
        let Some(primary) = self.find_primary(self.setup.shard_of(node)).await else {
            return Ok(());
        };
        if self.setup.topology.has_passive_region() {
            self.run_tool(self.setup.admin(), &format!("region switchover {}", endpoint(node)))
                .await?;
        } else {
            let status = self.query(primary, "INFO lossless").await;
            if let Some(id) =
                voter_line(&status, node).and_then(|line| line.split(['=', ',']).nth(1))
            {
                self.order(primary, &format!("LOSSLESS REMOVE {id}")).await;
            }
        }
        Ok(())
    }

    /// Adds the voters that were removed or have lost their data.
    pub(super) async fn restore_voters(&self, shard: &Shard) {
        let Some(primary) = self.find_primary(shard).await else { return };
        let status = self.query(primary, "INFO lossless").await;
        for &node in &shard.members {
            if voter_line(&status, node).is_none_or(|line| line.contains("state=replaced")) {
                self.order(primary, &format!("LOSSLESS ADD {}", endpoint(node))).await;
            }
        }
    }

    /// Completes an interrupted switchover, or lets the passive region accept a source that has lost data.
    pub(super) async fn restore_regions(&self) -> Checked {
        let mut states = Vec::new();
        for shard in &self.setup.shards {
            let Some(primary) = self.find_primary(shard).await else { return Ok(()) };
            let info = self.query(primary, "INFO replication").await;
            let generation = field(&info, "standby_generation").parse().unwrap_or(0_u64);
            states.push((field(&info, "standby_mode") == "active", generation, primary));
        }
        let regions: Vec<_> = states.chunks(states.len() / 2).collect();
        let passive = usize::from(regions[1].iter().max() < regions[0].iter().max());
        match regions[1 - passive].iter().find(|(is_active, ..)| !is_active) {
            None => self.link_regions(passive, " --discard").await.map(drop),
            Some(&(.., node)) => self
                .run_tool(self.setup.admin(), &format!("region promote {} --force", endpoint(node)))
                .await
                .map(drop),
        }
    }

    /// Returns the first node of a shard that reports the primary role, and does not wait for a lossless group.
    pub(super) async fn find_primary(&self, shard: &Shard) -> Option<HostId> {
        for &node in shard.members.iter().filter(|&&node| self.nodes[node].holds.get() == 0) {
            let info = self.query(node, "INFO replication lossless").await;
            if field(&info, "role") == "master" && field(&info, "lossless_state") != "new" {
                return Some(node);
            }
        }
        None
    }

    async fn link_regions(&self, passive: usize, options: &str) -> Checked<bool> {
        let [passive, active] =
            [passive, 1 - passive].map(|region| endpoint(self.setup.sites()[region][0].members[0]));
        self.run_tool(self.setup.admin(), &format!("region replicate {passive} {active}{options}"))
            .await
    }

    pub(super) async fn create_cluster(&self, shards: &[Shard]) -> Checked {
        for (index, shard) in shards.iter().enumerate() {
            let [first, end] = [index, index + 1].map(|index| index * SLOTS / shards.len());
            self.insist(shard.members[0], &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1))
                .await?;
            self.insist(shard.members[0], &format!("CLUSTER ADDSLOTSRANGE {first} {}", end - 1))
                .await?;
        }
        let mut nodes: Vec<_> = shards.iter().flat_map(Shard::nodes).collect();
        nodes.sort_unstable();
        for &node in &nodes[1..] {
            self.insist(node, &format!("CLUSTER MEET {} {PORT}", address_of(nodes[0]))).await?;
        }
        for shard in shards {
            let id = self.query(shard.members[0], "CLUSTER MYID").await;
            for &node in &shard.nodes()[1..] {
                self.insist(node, &format!("CLUSTER REPLICATE {id}")).await?;
            }
        }
        Ok(())
    }

    /// Changes settings of nodes, also for their next start.
    pub(super) async fn configure(&self, nodes: &[HostId], settings: &str) -> Checked {
        for &node in nodes {
            self.insist(node, &format!("CONFIG SET {settings}")).await?;
            self.insist(node, "CONFIG REWRITE").await?;
        }
        Ok(())
    }

    /// Returns a random hash tag and the primary that serves it.
    pub(super) async fn draw_tag(&self, contact: HostId) -> (&'static str, HostId) {
        let tag = self.pick(self.setup.tags());
        (tag, self.owner_of(tag, contact).await)
    }

    /// Returns the primary of a hash tag in the group or cluster of the primary `contact`, while all nodes agree.
    pub(super) async fn owner_of(&self, tag: &str, contact: HostId) -> HostId {
        if !self.setup.topology.is_cluster() {
            return contact;
        }
        // A redirection would not reveal the owner, because a node may forward instead.
        let slot = self.slot_of(contact, tag).await.parse::<u16>().ok();
        let has_slot = |range: &str| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            (first.parse().ok()..=last.parse().ok()).contains(&slot)
        };
        let view = self.query(contact, "CLUSTER NODES").await;
        let owner = view.lines().find(|line| line.split(' ').skip(8).any(has_slot));
        owner.and_then(node_in).unwrap_or(contact)
    }

    /// Repeats a command until it succeeds.
    pub(super) async fn insist(&self, node: HostId, command: &str) -> Checked {
        self.within(STEP_BOUND, async || {
            let reply = self.order(node, command).await;
            require(reply == "OK", || format!("node {node} replies '{reply}' to {command}"))
        })
        .await
    }
}

/// Returns the line of `INFO lossless` that describes a voter.
fn voter_line(status: &str, node: HostId) -> Option<&str> {
    status.lines().find(|line| line.contains(&format!("address={},", endpoint(node))))
}
