//! What is there of a group: the files of its nodes. The folder of a node may be gone, with its disk or by
//! hand; the others remember the node, and it is made again.

use super::files::NodeFiles;
use super::plan::NODES_MAX;
use std::collections::BTreeMap;
use std::path::Path;

/// The nodes that a folder holds.
#[derive(Debug, Default)]
pub(super) struct Found {
    nodes: BTreeMap<u16, NodeFiles>,
    /// How many nodes the group has, those that are gone included.
    pub(super) count: u16,
}

impl Found {
    /// Looks into the group's folder.
    ///
    /// # Errors
    /// One line: files that cannot be read.
    pub(super) fn load(dir: &Path) -> Result<Found, String> {
        let mut found = Found::default();
        for index in 0..NODES_MAX {
            if let Some(files) = NodeFiles::load(&dir.join(format!("node-{index}")))? {
                found.nodes.insert(index, files);
                found.count = index + 1;
            }
        }
        if let Some((index, first)) = found.nodes.first_key_value()
            && let Some(name) = first.group_name()
            && let Some(group) = first.group(&name)?
        {
            let (host, port) = (first.host(), first.sentinel_port().saturating_sub(*index));
            // A replica may be somebody else's, which has no sentinel.
            let others = group.sentinels.iter().map(|(address, _)| address);
            let own =
                others.filter(|address| host.as_ref().is_ok_and(|host| *host == address.host));
            let indexes = own.filter_map(|address| address.port.checked_sub(port));
            let last = indexes.filter(|index| *index < NODES_MAX).max();
            found.count = found.count.max(last.map_or(0, |last| last + 1));
        }
        Ok(found)
    }

    /// The node that speaks for all.
    pub(super) fn first(&self) -> Option<&NodeFiles> {
        self.nodes.values().next()
    }

    /// Whether the nodes form a cluster.
    pub(super) fn is_cluster(&self) -> bool {
        self.first().is_some_and(|first| first.settings().cluster_enabled.get())
    }

    pub(super) fn get(&self, index: u16) -> Option<&NodeFiles> {
        self.nodes.get(&index)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u16, &NodeFiles)> {
        self.nodes.iter().map(|(index, files)| (*index, files))
    }

    /// The port of a node and that of its sentinel. One that is gone, or new, stands in a row with the others.
    pub(super) fn ports(&self, index: u16) -> Option<(u16, u16)> {
        let (at, files) = self.nodes.get_key_value(&index).or(self.nodes.first_key_value())?;
        let in_row = |port: u16| port.saturating_sub(*at).checked_add(index).unwrap_or(0);
        let sentinel_port = if self.is_cluster() { 0 } else { in_row(files.sentinel_port()) };
        Some((in_row(files.port()), sentinel_port))
    }
}
