//! Checks that an asynchronous group or cluster erases no acknowledged write without a copy.
//!
//! If a lost write was on a node that no fault has taken it from, that node has erased it. The write must then be in a
//! `kept-` file, which the administrator reads as the manual describes: with a separate server.

use super::clients::fetch;
use super::history::{Location, Loss};
use super::mutation::Mutation;
use super::setup::{COMMON, PORT};
use super::supervisor::Retention;
use super::workload::SEARCH;
use super::world::{Checked, Violation, World, require};
use crate::kernel::HostId;
use crate::kernel::disk::{Disk, ROOT};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The time within which a server must load a copy.
const LOAD_BOUND: Duration = Duration::from_secs(10);

fn is_copy(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("dump.rdb.kept-"))
}

impl World<'_> {
    /// Finds the writes that the last round has erased in the copies, and then deletes those.
    pub(super) async fn check_losses(&self) -> Checked {
        let mut losses = std::mem::take(&mut self.history.borrow_mut().losses);
        if !self.setup.topology.is_plain() || !self.setup.has_persistence() {
            return Ok(());
        }
        // A copy can be older than the index.
        losses.retain(|loss| loss.place.1 != SEARCH && self.was_retained(&loss.location));
        self.count("erased writes", losses.len() as u64);
        for node in self.setup.nodes() {
            if self.options.mutation == Some(Mutation::NoCopies) {
                self.delete_copies(node);
            }
            let files = self.kernel().hosts[node].disk.files();
            for (path, snapshot) in files.iter().filter(|(path, _)| is_copy(path)) {
                self.note(format_args!("node {node} has saved {}", path.display()));
                if !losses.is_empty() {
                    self.load_copy(snapshot, &files[&Path::new(ROOT).join("keys")]).await?;
                    self.recover_losses(&mut losses).await;
                }
            }
            self.delete_copies(node);
        }
        let Some(Loss { element, place: (tag, collection), location }) = losses.first() else {
            return Ok(());
        };
        Err(Violation::Safety(format!(
            "write #{element} to the {} in {tag} was erased without a copy: {location:?}",
            collection.name
        )))
    }

    /// Returns whether a write was on a node that no fault of the round has taken it from.
    fn was_retained(&self, location: &Location) -> bool {
        let retention = |node: HostId| self.nodes[node].retention.get();
        let is_intact = |node| retention(node) == Retention::Everything;
        match location {
            // The write may have moved to any node.
            _ if self.has_migrations.get() => self.setup.nodes().all(is_intact),
            Location::Recipients(nodes) => {
                nodes.iter().all(|&node| retention(node) >= Retention::OwnWrites)
            }
            Location::Shard(node) => self.setup.shard_of(*node).nodes().into_iter().any(is_intact),
            Location::Nowhere => false,
        }
    }

    /// Starts a server with a snapshot on the administrator's host.
    async fn load_copy(&self, snapshot: &[u8], keys: &[u8]) -> Checked {
        let host = self.setup.admin();
        let encryption =
            if self.setup.has("encryption-key-file") { "encryption-key-file keys" } else { "" };
        let mut disk = Disk::default();
        disk.put("redoubt.conf", format!("{COMMON}\n{encryption}").into_bytes());
        disk.put("keys", keys.to_vec());
        disk.put("dump.rdb", snapshot.to_vec());
        self.kernel().hosts[host].disk = disk;
        self.kernel().spawn(host, &self.options.program, &["server", "redoubt.conf"])?;
        self.within(LOAD_BOUND, async || {
            let reply = self.query(host, "DBSIZE").await;
            require(reply.parse::<u64>().is_ok(), || format!("a copy does not load: {reply}"))
        })
        .await
    }

    /// Removes the losses that the administrator's server has, and stops that server.
    async fn recover_losses(&self, losses: &mut Vec<Loss>) {
        let host = self.setup.admin();
        for place in losses.iter().map(|loss| loss.place).collect::<BTreeSet<_>>() {
            let elements =
                fetch(&mut self.connect(host, host, PORT), place).await.unwrap_or_default();
            losses.retain(|loss| !elements.contains(&loss.element));
        }
        self.kernel().kill(host);
    }

    fn delete_copies(&self, node: HostId) {
        self.kernel().hosts[node].disk.restore(&Disk::default(), is_copy);
    }
}
