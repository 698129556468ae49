//! Discovers the existing nodes of a group from their files. A node's directory may be missing because its disk was
//! lost or it was deleted. The other nodes still have a record of that node, so it is recreated.

use super::files::NodeFiles;
use super::plan::NODES_MAX;
use client::member::{self, Member};
use std::collections::BTreeMap;
use std::path::Path;

/// The nodes in a group directory.
#[derive(Debug, Default)]
pub(super) struct ExistingNodes {
    nodes: BTreeMap<u16, NodeFiles>,
    /// The members of a lossless cluster whose directory is missing.
    pub(super) lost_voters: Vec<u16>,
    /// The number of nodes in the group, including those whose directory is missing.
    pub(super) count: u16,
}

impl ExistingNodes {
    /// Loads the nodes in the group directory `dir`.
    ///
    /// # Errors
    /// Returns an error if a node's files cannot be read.
    pub(super) fn load(dir: &Path) -> Result<ExistingNodes, String> {
        let mut existing = ExistingNodes::default();
        for index in 0..NODES_MAX {
            if let Some(files) = NodeFiles::load(&dir.join(format!("node-{index}")))? {
                existing.nodes.insert(index, files);
                existing.count = index + 1;
            }
        }
        if let Some((index, first)) = existing.nodes.first_key_value()
            && let Some(name) = first.group_name()
            && let Some(group) = first.group(&name)?
        {
            let host = first.host();
            let port = first.sentinel_port().saturating_sub(*index);
            // Count sentinels, not replicas: a replica may have been attached externally, without a sentinel.
            let others = group.sentinels.iter().map(|(address, _)| address);
            let own =
                others.filter(|address| host.as_ref().is_ok_and(|host| *host == address.host));
            let indexes = own.filter_map(|address| address.port.checked_sub(port));
            let last = indexes.filter(|index| *index < NODES_MAX).max();
            existing.count = existing.count.max(last.map_or(0, |last| last + 1));
        }
        existing.find_lost_voters();
        Ok(existing)
    }

    fn find_lost_voters(&mut self) {
        let Some((first, _)) = self.ports(0).filter(|_| self.is_lossless()) else { return };
        let members = self.cluster_members();
        let host = self.first().and_then(|first| first.host().ok());
        let own = members.iter().filter(|member| Some(&member.host) == host.as_ref());
        let indexes = own.filter_map(|member| member.port.checked_sub(first));
        self.lost_voters =
            indexes.filter(|index| *index < NODES_MAX && self.get(*index).is_none()).collect();
        self.count = self.lost_voters.iter().fold(self.count, |count, index| count.max(index + 1));
    }

    /// Returns whether any node is configured for lossless mode, or is a voter.
    pub(super) fn is_lossless(&self) -> bool {
        self.nodes.values().any(|files| files.is_lossless() || files.is_voter())
    }

    /// Returns the members in the most complete `nodes.conf`.
    pub(super) fn cluster_members(&self) -> Vec<Member> {
        let read = |files: &NodeFiles| {
            let text = std::fs::read_to_string(files.directory().join("nodes.conf")).ok()?;
            Some(text.lines().filter_map(member::read).flatten().collect::<Vec<_>>())
        };
        self.nodes.values().filter_map(read).max_by_key(Vec::len).unwrap_or_default()
    }

    /// Returns the first existing node, whose settings represent the group.
    pub(super) fn first(&self) -> Option<&NodeFiles> {
        self.nodes.values().next()
    }

    /// Returns whether the nodes form a cluster.
    pub(super) fn is_cluster(&self) -> bool {
        self.first().is_some_and(|first| first.settings().cluster_enabled.get())
    }

    pub(super) fn get(&self, index: u16) -> Option<&NodeFiles> {
        self.nodes.get(&index)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u16, &NodeFiles)> {
        self.nodes.iter().map(|(index, files)| (*index, files))
    }

    /// Returns the server and sentinel ports of a node. A missing or new node gets ports that are consecutive with
    /// those of the others.
    pub(super) fn ports(&self, index: u16) -> Option<(u16, u16)> {
        let (at, files) = self.nodes.get_key_value(&index).or(self.nodes.first_key_value())?;
        let consecutive = |port: u16| port.saturating_sub(*at).checked_add(index).unwrap_or(0);
        let sentinel_port = if self.is_cluster() { 0 } else { consecutive(files.sentinel_port()) };
        Some((consecutive(files.port()), sentinel_port))
    }
}
