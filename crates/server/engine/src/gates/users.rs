//! The admission check of a node that does not have its replicated users yet.
//!
//! Health checks always pass, because sentinels and supervisors must see the node's state.

use super::{Admission, FENCED};
use crate::error::CommandError;
use crate::node::Node;
use crate::users::readiness::Stage;
use base::HELLO_CHANNEL;
use spec::{Channels, Flag};

impl Node {
    /// Advances the node to `stage`, unless it is already further.
    pub fn advance_users(&self, stage: Stage) {
        if self.connections().accounts().readiness.advance(stage) {
            self.derive_gates();
        }
    }

    /// Ends [`Stage::Loading`]. Call it when the node has loaded its data and taken its role.
    pub fn finish_loading_users(&self, is_replica: bool) {
        let has_history = self.role().replication().state().link.ever_synced;
        let has_records = !self.connections().accounts().replicated.records().is_empty();
        // The users are part of the dataset, so a node that has loaded one has them, even if there are none. An empty
        // node must get them from its primary or the other shards. Without either, there is no source to wait for.
        let stage = if has_history || has_records || !is_replica && self.data().key_count() > 0 {
            Stage::Ready
        } else if is_replica || has_other_shards(self) {
            Stage::Syncing
        } else if self.data().slots().is_on() {
            Stage::Joining
        } else {
            Stage::Ready
        };
        self.advance_users(stage);
    }
}

/// The admission check [`super::USERS`].
pub(super) fn check(case: &Admission<'_>) -> Result<(), CommandError> {
    let readiness = &case.node.connections().accounts().readiness;
    let login = &case.session.info.login;
    let credential = login.credential();
    // The link to the primary and internal clients have no user.
    if is_health_check(case) || login.user().is_none_or(|user| readiness.trusts(&user, &credential))
    {
        return Ok(());
    }
    let accesses_data = case.command.gates.0 & FENCED != 0;
    match readiness.stage() {
        Stage::Loading => Err(CommandError::Loading),
        // A new cluster node must accept the commands that set it up, and has all users while it is the only shard.
        Stage::Joining if !accesses_data || !has_other_shards(case.node) => Ok(()),
        _ => Err(CommandError::text(
            "LOADING This node has not received the replicated ACL users yet. To administer it, send \
             AUTH with the masterauth that it was started with, or as a configured user that has a password",
        )),
    }
}

fn is_health_check(case: &Admission<'_>) -> bool {
    let spec = &case.command.command.spec;
    let request = case.request;
    // Shard channels are described as keys.
    let subscribes = spec.channels == Channels::All && spec.keys.is_empty();
    case.command.flags.has(Flag::NoAuth)
        || spec.health_check
        || subscribes && request.len() == 2 && request.argument(1) == HELLO_CHANNEL.as_bytes()
}

fn has_other_shards(node: &Node) -> bool {
    node.data().slots().is_on() && node.shard_slots().iter().any(|(_, is_own)| !is_own)
}
