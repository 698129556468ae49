//! Starts automatic saves and rewrites when they are due. Runs every 100 ms on the first event loop.

use crate::{append_only, snapshot};
use engine::Node;
use std::sync::Arc;

/// Runs one round of checks.
pub fn tick(node: &Arc<Node>) {
    append_only::unblock_reads(node, base::clock::monotonic());
    node.persistence()
        .saves()
        .set_schedule(&node.settings().snapshot_cron.get(), base::clock::unix());
    if node.data().is_loading() || node.role().pause().is_stopping() {
        // Shutdown does its own save, and waits for any that is in progress.
        return;
    }
    // While a slow command or a long script is running, both remain due.
    if append_only::is_due(node, base::clock::monotonic())
        && let Some(exclusive) = node.exclusive_when_quick()
        && append_only::rewrite(node, &exclusive).is_err()
    {
        tracing::warn!(
            "Cannot start the automatic AOF rewrite: too many snapshots are in progress"
        );
    }
    if is_save_due(node)
        && let Some(exclusive) = node.exclusive_when_quick()
        && snapshot::save_in_background(node, &exclusive).is_err()
    {
        tracing::warn!("Cannot start the automatic save: too many snapshots are in progress");
    }
}

/// Returns whether [`tick`] would wait for exclusive access, to start a save or a rewrite.
pub fn is_snapshot_due(node: &Node) -> bool {
    append_only::is_due(node, base::clock::monotonic()) || is_save_due(node)
}

fn is_save_due(node: &Node) -> bool {
    let rules = node.settings().save.get();
    node.persistence().saves().is_due(&rules, node.data().changes(), base::clock::unix().0 / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::disk::Disk;
    use base::disk::memory::MemoryDisk;
    use conf::Settings;

    #[test]
    fn no_save_starts_during_shutdown() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
        let node = Node::new(Arc::new(Settings::default()), &[], 1);
        let node = Arc::new(node.another(Arc::clone(node.settings()), disk, 1));
        node.persistence().saves().schedule();
        node.pause_for_shutdown(true);
        tick(&node);
        assert!(node.persistence().saves().state().scheduled);
        node.pause_for_shutdown(false);
        tick(&node);
        assert!(!node.persistence().saves().state().scheduled);
    }
}
