//! The changes of a node's replication history: at startup, when it starts to replicate, and after a sync.

use crate::settings;
use base::{HostPort, Millis, Offset, RunId};
use engine::Node;
use engine::connections::mailbox::Urgency;
use engine::users::readiness::Stage;
use keyspace::{Exclusive, Shard};
use persist::snapshot::Dataset;
use psync::replica::Resume;
use psync::{History, PeerIdentity, Primary, Replica};

/// Ends the replication history of the data loaded at startup, and starts a new one at its offset.
pub fn restart(node: &Node, group: RunId, epoch: u64) {
    let role = node.role();
    role.load_identity(group, epoch);
    if role.replication().state().link.ever_synced {
        role.restart_history();
        role.log().retain(settings::backlog_bytes(node));
    }
}

/// Makes `machine` replicate from `primary`, starting at the node's position, or stop replicating.
pub fn follow(node: &Node, machine: &mut Replica, now: Millis, primary: Option<HostPort>) {
    machine.set_settings(settings::of_replica(node));
    let Some(primary) = primary else { return machine.unfollow() };
    let end = node.role().log().end();
    let state = node.role().replication().state();
    let history = state.history();
    let ever_synced = state.link.ever_synced;
    let requester = state.requester;
    let is_switchover = state.failover.is_in_progress();
    drop(state);
    if is_switchover {
        // The failover target has the replication history under this node's replication ID.
        let resume = Resume { replid: history.replid, applied: end };
        return machine.start_switchover(now, primary, resume);
    }
    // The data of a failed node does not match its offset, and a node that has never written or synced has no history
    // to continue. Both request a full sync.
    let can_resume = !node.data().failure().has_failed() && (end > Offset(0) || ever_synced);
    let resume = can_resume.then(|| Resume { replid: history.resumable(end), applied: end });
    machine.set_holds_data(node.data().key_count() > 0);
    machine.follow(now, primary, resume);
    machine.set_requester(requester);
}

/// Continues the history after a partial resync from `primary`, possibly under a new replication ID.
pub fn resume(
    node: &Node,
    exclusive: &Exclusive<'_>,
    primary: Option<PeerIdentity>,
    replid: RunId,
) {
    node.advance_users(Stage::Ready);
    let role = node.role();
    role.continue_history(exclusive, replid, primary);
    role.log().retain(settings::backlog_bytes(node));
}

/// Replaces the dataset and the history after a full sync from `primary`, whose snapshot is at `offset` of `replid`.
/// Returns the old data for the caller to free.
pub fn replace(
    node: &Node,
    exclusive: &Exclusive<'_>,
    primary: Option<PeerIdentity>,
    mut dataset: Dataset,
    replid: RunId,
    offset: Offset,
) -> Vec<Shard> {
    let role = node.role();
    let keys = dataset.keys;
    let stream_db = dataset.stream_db;
    // The new marker is set last, so that the AOF writer never combines it with an offset of the old log.
    let records = std::mem::replace(&mut dataset.aux_data.lossless, role.lossless().records());
    let ancestors = std::mem::take(&mut dataset.ancestors);
    let old = dataset.install(node, exclusive);
    node.advance_users(Stage::Ready);
    node.end_failure(exclusive);
    node.connections().invalidate_caches(Urgency::Immediate);
    node.data().add_changes(keys.max(1));
    node.reset_stream_positions(exclusive, offset);
    role.replace_history(exclusive, replid, offset, primary, || {
        node.persistence().append_only().history_replaced(role.barrier());
        role.replication().set_stream_db(stream_db);
        role.log().retain(settings::backlog_bytes(node));
    });
    role.inherit_ancestors(exclusive, ancestors);
    role.lossless().set_records(records);
    old
}

/// Passes the node's role and history to `machine`, which disconnects its replicas if the replication ID has changed.
/// Returns the history if it is new to `machine`.
pub fn announce(node: &Node, machine: &mut Primary, now: Millis) -> Option<History> {
    let history = node.role().replication().state().history();
    machine.set_chained(now, node.role().is_replica(), node.serves_syncs());
    if history == *machine.history() {
        return None;
    }
    let is_renamed = history.replid != machine.history().replid;
    machine.set_history(history);
    machine.set_settings(settings::of_primary(node));
    if is_renamed {
        machine.disconnect_all(now, "the replication id has changed");
    }
    Some(history)
}
