//! Forms a cluster, and compares the views of its nodes.

use super::Topology;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::wait::retry;
use crate::wire::ValueExt;
use std::collections::BTreeSet;

const SLOT_COUNT: usize = 16_384;

impl Topology {
    /// Introduces every node to the nodes before it. A handshake can time out on a busy host, so this repeats
    /// `CLUSTER MEET`, which has no effect while one is in progress.
    ///
    /// # Errors
    /// Returns an error if the handshakes do not complete in time.
    pub fn meet(&self) -> Outcome {
        let mut members = Vec::new();
        for port in self.ports() {
            let is_encrypted = self.setting(port, "tls-cluster")? == "yes";
            let announced = self.setting(port, if is_encrypted { "tls-port" } else { "port" })?;
            members.push((
                self.id(port)?,
                self.host(port)?,
                announced,
                self.setting(port, "cluster-port")?,
            ));
        }
        retry("the cluster handshakes", || {
            let mut pending = Vec::new();
            for (index, port) in self.ports().enumerate() {
                let listed = self.query(port, &["CLUSTER", "NODES"])?.text();
                for (id, host, announced, bus) in &members[..index] {
                    if !listed.lines().any(|line| line.starts_with(id)) {
                        self.query(port, &["CLUSTER", "MEET", host, announced, bus])?;
                        pending.push((port, announced));
                    }
                }
            }
            ensure(pending.is_empty(), || format!("these ports have not met: {pending:?}"))
        })
    }

    /// Makes the node at the port `replica` a replica of the one at `primary`.
    ///
    /// # Errors
    /// Returns an error if the node keeps rejecting the command.
    pub fn replicate(&self, replica: u16, primary: u16) -> Outcome {
        let id = self.id(primary)?;
        retry("a new replica", || self.query(replica, &["CLUSTER", "REPLICATE", &id]).map(drop))
    }

    pub(super) fn form_cluster(&self) -> Outcome {
        let count = self.shards.len();
        let bound = |index: usize| (SLOT_COUNT * index + count / 2) / count;
        for (index, shard) in self.shards.iter().enumerate() {
            let first = bound(index).to_string();
            let last = (bound(index + 1) - 1).to_string();
            self.query(shard[0], &["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
        }
        // The replicas get the lowest epochs. Valkey can read a node's first message after the one that announces it as a
        // replica. If that node had a higher epoch than its primary, Valkey ignores all its later messages as stale.
        let replicas = self.shards.iter().flat_map(|shard| &shard[1..]);
        let primaries = self.shards.iter().map(|shard| &shard[0]);
        for (epoch, port) in (1_u64..).zip(replicas.chain(primaries)) {
            self.query(*port, &["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()])?;
        }
        self.meet()?;
        for shard in &self.shards {
            shard[1..].iter().try_for_each(|replica| self.replicate(*replica, shard[0]))?;
        }
        retry("the cluster to form", || self.check_cluster())
    }

    /// Checks that all nodes report the cluster as up, and have the same view of all members.
    pub(super) fn check_cluster(&self) -> Outcome {
        let mut views = BTreeSet::new();
        for port in self.ports() {
            let view = view(&self.query(port, &["CLUSTER", "NODES"])?.text())
                .during(|| format!("port {port}"))?;
            ensure(view.len() == self.ports().count(), || format!("port {port} lists {view:#?}"))?;
            let info = self.query(port, &["CLUSTER", "INFO"])?.text();
            ensure(info.contains("cluster_state:ok"), || {
                format!("port {port}: the cluster is down")
            })?;
            let epoch = info.lines().find(|line| line.starts_with("cluster_current_epoch:"));
            views.insert((epoch.map(str::to_owned), view));
        }
        ensure(views.len() == 1, || format!("the views differ: {views:#?}"))
    }

    fn id(&self, port: u16) -> Outcome<String> {
        Ok(self.query(port, &["CLUSTER", "MYID"])?.text())
    }
}

/// Reduces the reply to `CLUSTER NODES` to what must be equal on all nodes. Fails if it lists an unhealthy member.
fn view(nodes: &str) -> Outcome<BTreeSet<String>> {
    let is_healthy = |flag| ["myself", "master", "slave", "nofailover"].contains(&flag);
    let mut members = BTreeSet::new();
    for line in nodes.lines() {
        // Only the two nodes of a slot migration list it, in brackets.
        let fields: Vec<&str> = line.split(' ').filter(|field| !field.starts_with('[')).collect();
        match fields.as_slice() {
            [id, _, flags, primary, _, _, epoch, "connected", slots @ ..]
                if flags.split(',').all(is_healthy) =>
            {
                let epoch = if slots.is_empty() { "" } else { epoch };
                members.insert(format!("{id} {primary} {epoch} {}", slots.join(" ")));
            }
            _ => return Err(Failure::new(format!("a member is unhealthy: {line}"))),
        }
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn views_are_equal_only_if_roles_epochs_and_slots_are() {
        let nodes = "a :1@2 myself,master - 0 0 7 connected 0-99\nb :3@4 slave a 0 55 7 connected";
        for (old, new, is_equal) in [
            ("myself,", "", true),
            ("55 7", "66 0", true),
            ("0-99", "0-99 [5->-b]", true),
            ("0-99", "0-98", false),
            ("0 0 7", "0 0 8", false),
            ("slave a", "master -", false),
            ("slave", "slave,fail?", false),
            ("55 7 ", "55 7 dis", false),
        ] {
            assert_eq!(view(&nodes.replace(old, new)).ok() == view(nodes).ok(), is_equal, "{new}");
        }
    }
}
