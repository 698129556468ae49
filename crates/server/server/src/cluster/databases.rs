//! Gives the server the number of databases that is part of the node's cluster state.

use super::shared::Shared;
use ::cluster::Cluster;
use base::Millis;
use conf::Settings;

/// Replaces a `cluster-databases` of 1 by the number that `machine` has saved, before any data is loaded.
pub(super) fn restore(settings: &Settings, machine: &mut Cluster) {
    if let Some(count) =
        machine.implicit_databases().filter(|_| settings.cluster_databases.get() == 1)
    {
        settings.cluster_databases.set(count.into());
        machine.set_settings(super::settings::of_machine(settings));
    }
}

/// Switches an empty node between one database and several, because it has been invited to a cluster that requires it.
pub(super) fn switch(shared: &Shared) {
    let node = &shared.node;
    let Some(_exclusive) = node.exclusive_when_quick() else { return };
    let is_empty = node.data().key_count() == 0;
    let several = u32::try_from(node.settings().databases.get().max(2)).unwrap_or(u32::MAX);
    let mut machine = shared.machine.lock();
    if !machine.must_switch_databases() {
        return;
    }
    if !is_empty {
        tracing::warn!("Cannot take the number of databases of the cluster: this node has keys");
        return machine.switch_databases(node.databases());
    }
    let count = if node.has_cluster_databases() { 1 } else { several };
    node.settings().cluster_databases.set(count.into());
    machine.switch_databases(count);
    drop(machine);
    tracing::info!("This node now has {count} databases, like the cluster that it joins");
    if node.settings().appendonly.get() {
        // Earlier commands may refer to the keys of incoming slots, whose database has another number now.
        node.persistence().append_only().schedule(Millis(0));
    }
}
