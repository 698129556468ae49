//! The admission checks of lossless mode. They apply to clients' commands, not to those inside a script or transaction.

use super::{Admission, LOADING, ORDER, SLOTS, accesses_keys, evaluate, runs_any};
use crate::command::{CommandEntry, Scope};
use crate::connections::client::ClientFlag;
use crate::connections::session::Session;
use crate::error::CommandError;
use crate::node::Node;
use keyspace::{DbId, DbKind, Keyspace};
use spec::{Flag, KeyFlag};

/// Returns whether a command accesses data that this node may serve only as the primary.
pub(crate) fn needs_primary(node: &Node, session: &Session, command: &CommandEntry) -> bool {
    let reads_replicas = session.info.has(ClientFlag::ReadsReplicas)
        || session.fan_out.as_ref().is_some_and(|coverage| coverage.reads_replicas)
        || node.settings().lossless_replica_reads.get();
    // A client that accepts stale data needs the primary only for writes. On a primary, every access counts, because
    // its data may include writes that are not committed.
    let is_needed = if reads_replicas && node.role().is_replica() {
        |command: &CommandEntry| command.flags.has(Flag::Write)
    } else {
        accesses_keys
    };
    !session.executing && runs_any(node, session, command, is_needed)
}

/// Returns whether the command waits for an election instead of being rejected. A redirection to another node does not.
pub(super) fn awaits_election(case: &Admission<'_>, active: u32) -> bool {
    let Admission { node, session, command, .. } = *case;
    // A running script cannot be parked, and no election changes a redirection or a `LOADING` error.
    node.awaits_election(base::clock::monotonic())
        && session.script_us.is_none()
        && needs_primary(node, session, command)
        && evaluate(&ORDER, case, active & (SLOTS | LOADING)).is_ok()
}

/// Returns whether the command reads only keys whose writes this primary has committed. The barrier checks that again.
fn reads_committed_keys(case: &Admission<'_>) -> bool {
    let Admission { node, session, command, request } = *case;
    // Only a single command with named keys reveals all that it reads. A failed node's data may differ from its log.
    let is_read = command.flags.has(Flag::ReadOnly) && !command.flags.has(Flag::RunsScript);
    is_read
        && command.scope == Scope::Keys
        && session.queue.is_none()
        && !node.data().failure().has_failed()
        && node.has_committed(command.keys(request).map(|(_, key)| Keyspace::shard_of(key)))
}

/// Rejects access to data while the group has no primary that can commit.
pub(super) fn require_primary(case: &Admission<'_>) -> Result<(), CommandError> {
    let Admission { node, session, command, .. } = *case;
    // The reply to PUBLISH would wait for a commit too.
    let cannot_replicate = command.flags.has(Flag::MayReplicate)
        && !session.executing
        && node.role().lossless().status().is_read_only;
    // While the node is loading, the `LOADING` check that follows gives the more accurate error.
    if !(cannot_replicate || needs_primary(node, session, command))
        || node.data().is_loading()
        || reads_committed_keys(case)
    {
        return Ok(());
    }
    let code = if node.data().slots().is_on() { "CLUSTERDOWN" } else { "MASTERDOWN" };
    if let Some(primary) = node.role().lossless().disabling_primary() {
        return Err(CommandError::Text(format!(
            "{code} LOSSLESS DISABLE was interrupted, and the group waits for a majority that includes {primary}. If that server is lost, run LOSSLESS RECOVER"
        )));
    }
    let cause = if node.role().lossless().status().is_read_only {
        "The lossless primary cannot commit, and serves only reads of keys without pending writes. Check the disks of the voters"
    } else if node.role().is_voter() {
        "The lossless group has no primary that can commit: an election is in progress, or a majority of its voters is unavailable"
    } else if node.data().slots().is_on() {
        "This server belongs to no lossless group. Run LOSSLESS BOOTSTRAP or LOSSLESS ADD on the shard's primary, or LOSSLESS DISABLE here"
    } else {
        "This server belongs to no lossless group. Run LOSSLESS BOOTSTRAP or LOSSLESS ADD on the primary, or set its role with REPLICAOF and run LOSSLESS DISABLE here"
    };
    Err(CommandError::Text(format!("{code} {cause}")))
}

/// Rejects a write that a voter could not apply, or that would take the disk space that deletions need.
pub(super) fn check_limits(case: &Admission<'_>) -> Result<(), CommandError> {
    case.node.check_voters_have(case.session.next_db())?;
    if adds_data(case.command) && case.node.voter_limits().is_short_of_space {
        return Err(CommandError::text(
            "MISCONF Cannot add data: the voters need their free disk space to rewrite the AOF. Delete keys, or enlarge the disks",
        ));
    }
    Ok(())
}

/// Returns whether a command stores new data. A move such as `BLMOVE` does not, and workers need it to drain a queue.
fn adds_data(command: &CommandEntry) -> bool {
    let has_key = |flag| command.command.spec.keys.iter().any(|key| key.flags.contains(&flag));
    command.flags.has(Flag::DenyOom) && !(has_key(KeyFlag::Delete) && has_key(KeyFlag::Insert))
}

impl Node {
    /// Checks on a lossless primary that all voters have the database `db`.
    ///
    /// # Errors
    /// Returns the error reply.
    pub fn check_voters_have(&self, db: DbId) -> Result<(), CommandError> {
        if self.active_gates() & super::VOTER_LIMITS != 0
            && db.kind() == DbKind::Client
            && let Some(count) =
                self.voter_limits().databases.filter(|&count| count <= db.number().into())
        {
            return Err(CommandError::Text(format!(
                "ERR DB index is out of range on a voter that has {count} databases. Restart it with the setting of the primary"
            )));
        }
        Ok(())
    }
}

/// Rejects the reads of a replica, unless the client accepts stale data.
pub(super) fn refuse_stale_read(case: &Admission<'_>) -> Result<(), CommandError> {
    if !needs_primary(case.node, case.session, case.command) {
        return Ok(());
    }
    Err(CommandError::text(
        "READONLY This server is a replica in a lossless group. Use the primary, or send READONLY to read data that may be stale",
    ))
}

/// Makes the replies of the connection wait for the commit. An earlier tenure that is still pending takes precedence.
#[inline]
pub(super) fn hold_replies(case: &Admission<'_>) {
    case.session.info.hold_replies(case.node.role().barrier().tenure());
}
