//! The cluster driver's part in lossless mode: it passes the shard's role and ledger to the state machine, acquires
//! migrated slots, and refuses the commands that would change either behind the shard's back.

use super::role::slots_with_keys;
use super::shared::Shared;
use ::cluster::{Cluster, Import, Ledger, ShardRole, SlotSet};
use base::{Millis, NodeId, Offset, clock};
use engine::Node;
use engine::role::RoleError;
use engine::services::LosslessRequest;
use keyspace::Exclusive;
use quorum::SwitchoverError;
use resp::Value;
use std::sync::atomic::Ordering;

/// A primary may claim slots for this long after its lease, which covers the interval between heartbeats.
const CLAIM_MARGIN: Millis = Millis(200);

/// Returns whether this node is a lossless primary that a majority has confirmed recently.
fn may_claim(node: &Node, now: Millis) -> bool {
    node.role().barrier().lease_end() >= now.since(CLAIM_MARGIN)
}

/// Makes the bus agree with the shard, periodically.
pub(super) fn reconcile(shared: &Shared, machine: &mut Cluster, now: Millis) {
    let node = &shared.node;
    let end = Offset(shared.ledger_end.load(Ordering::Acquire));
    machine.set_ledger_current(may_claim(node, now) && node.commit_offset() >= end.max(Offset(1)));
    machine.reconcile(now, may_claim(node, now));
}

/// Logs a change of the contests, or the end of a recovery. The bus thread calls this again while that is not possible.
pub(super) fn revise_ledger(shared: &Shared) {
    let node = &shared.node;
    let may_append = || node.is_serving_voter() && !node.role().pause().is_stopping();
    let exclusive =
        may_append().then(|| node.data().keyspace().global_lock.try_exclusive()).flatten();
    let Some(exclusive) = exclusive.filter(|_| may_append()) else { return };
    let revised = shared.machine.lock().revised_ledger();
    let Some((ledger, revised)) = node.own_ledger().zip(revised) else { return };
    node.append_ledger(&exclusive, &revised);
    drop(exclusive);
    node.flush_log();
    let adopted = revised.owned.without(&ledger.owned);
    if !adopted.is_empty() {
        tracing::warn!(
            "Serving the slots {adopted}, which no shard owns after the recovery. Restore their keys from a backup"
        );
    }
}

/// Returns the ledger after taking `slots` from a shard that is lost. The time exceeds any clock that migrations have advanced.
pub(super) fn seized(ledger: &Ledger, slots: &SlotSet) -> Ledger {
    ledger.assigned(slots, clock::unix_us())
}

/// Removes the slots that another shard has acquired later from the ledger. Their keys may have acknowledged writes, so the
/// log is preserved first.
pub(super) fn yield_slots(shared: &Shared) {
    let node = &shared.node;
    let copy = match crate::lossless::preserve_log(node) {
        Ok(copy) => copy,
        Err(error) => {
            return tracing::error!(
                "Cannot preserve the append-only file before deleting superseded slots: {error}. Check the disk"
            );
        }
    };
    let exclusive = node.data().keyspace().global_lock.exclusive();
    let mut machine = shared.machine.lock();
    let Some((ledger, slots)) = node.own_ledger().zip(machine.superseded_slots().cloned()) else {
        return;
    };
    machine.handle_yielded(&slots);
    drop(machine);
    node.append_ledger(&exclusive, &ledger.yielded(&slots));
    drop(exclusive);
    node.flush_log();
    tracing::error!(
        "Deleting the keys of the slots {slots}, which another shard owns. The append-only file that has them is preserved as {}",
        copy.display()
    );
}

/// Returns whether `arguments` are those of `CLUSTER ADDSLOTS` or `ADDSLOTSRANGE`.
pub(super) fn adds_slots(arguments: &[&[u8]]) -> bool {
    let name = arguments.first().copied().unwrap_or_default();
    name.eq_ignore_ascii_case(b"addslots") || name.eq_ignore_ascii_case(b"addslotsrange")
}

/// Passes the node's role in its shard to the state machine. `primary` is the node ID of a replica's primary.
pub(super) fn set_shard_role(shared: &Shared, machine: &mut Cluster, primary: Option<NodeId>) {
    let node = &*shared.node;
    let ledger = shared.node.own_ledger();
    shared.ledger_end.store(node.role().log().end().0, Ordering::Release);
    let role = node
        .role()
        .is_voter()
        .then(|| ledger.map_or(ShardRole::Replica(primary), ShardRole::Primary));
    machine.set_shard_role(clock::monotonic(), role, || slots_with_keys(node));
    // The ledger has just changed, or the node has just been elected.
    machine.reconcile(clock::monotonic(), true);
}

/// Returns the reply to a CLUSTER subcommand that lossless mode handles or refuses.
pub(super) fn intercept(shared: &Shared, arguments: &[&[u8]]) -> Option<Value> {
    let node = &*shared.node;
    let is = |at: usize, words: &[&str]| {
        let argument = arguments.get(at).copied().unwrap_or_default();
        words.iter().any(|word| argument.eq_ignore_ascii_case(word.as_bytes()))
    };
    if is(0, &["failover"]) && is_non_voter(shared) {
        return Some(Value::Error(RoleError::Unelected.to_string().into()));
    }
    if !node.role().needs_durable_log() {
        return None;
    }
    let migrates = is(0, &["migrateslots", "sendslots", "receiveslots"])
        || is(0, &["migration"]) && is(1, &["import"]);
    let assigns = is(0, &["flushslots", "replicate", "reset"]);
    let error = if is(0, &["setslot"]) && !is(2, &["stable"]) {
        "ERR Key-by-key slot migration is not supported in lossless mode. Use CLUSTER MIGRATESLOTS"
    } else if !node.role().is_voter() {
        if !migrates {
            return None;
        }
        "ERR Cannot migrate slots: this node belongs to no lossless group yet. Run LOSSLESS BOOTSTRAP first"
    } else if (migrates || is(0, &["delslots", "delslotsrange"]))
        && node.role().lossless().status().is_read_only
    {
        "ERR Cannot change slots: the lossless shard cannot commit, and is read-only. Free disk space on a majority of its voters"
    } else if adds_slots(arguments) {
        return refuse_added_slots(shared).map(|error| Value::Error(error.into()));
    } else if assigns {
        "ERR The slots and the role of a lossless voter cannot be set directly. Use CLUSTER MIGRATESLOTS, or LOSSLESS REMOVE on its primary"
    } else if is(0, &["forget"]) && arguments.get(1).is_some_and(|id| is_live_voter(shared, id)) {
        "ERR Cannot forget a running voter of this lossless shard. Run LOSSLESS REMOVE on its primary first"
    } else if is(0, &["takeslots"]) {
        "NOTTAKEN This shard is lossless, and the source is not"
    } else if is(0, &["failover"]) {
        return Some(take_over(node, arguments.len() > 1));
    } else {
        return None;
    };
    Some(Value::Error(error.into()))
}

/// Returns the reason why this voter must not take slots that have no owner on the bus.
fn refuse_added_slots(shared: &Shared) -> Option<String> {
    if !shared.node.is_serving_voter() {
        return Some(
            "ERR Cannot add slots: this voter is not a primary that can commit".to_owned(),
        );
    }
    let id = shared.machine.lock().orphaned_voter(clock::monotonic())?;
    Some(format!(
        "ERR Cannot add slots: the voter {id} is running, and its shard may own them. Run CLUSTER MEET or LOSSLESS RECOVER for it, or stop and forget it and retry after cluster-node-timeout"
    ))
}

/// Returns whether this node is a replica that its lossless shard has not added, or has removed.
fn is_non_voter(shared: &Shared) -> bool {
    let role = shared.node.role();
    let mut machine = shared.machine.lock();
    shared.learn(&mut machine);
    machine.is_non_voter() || !role.is_promotable() && machine.has_lossless_primary()
}

/// Returns whether the node with the ID `id` is running at the address of a voter.
fn is_live_voter(shared: &Shared, id: &[u8]) -> bool {
    let address = NodeId::parse(id).and_then(|id| shared.machine.lock().address_of_live(id));
    let marker = shared.node.role().lossless().records().marker;
    address
        .zip(marker)
        .is_some_and(|(address, marker)| marker.voters.iter().any(|voter| voter.address == address))
}

/// Handles `CLUSTER FAILOVER`.
fn take_over(node: &Node, is_forced: bool) -> Value {
    let status = node.role().lossless().status();
    let error = match node.services().lossless() {
        _ if !node.role().is_replica() => "ERR You should send CLUSTER FAILOVER to a replica",
        _ if status.is_group_read_only => {
            return Value::Error(format!("ERR {}", SwitchoverError::ReadOnly).into());
        }
        Some(service) if !is_forced && status.has_quorum => {
            service.submit(LosslessRequest::TakeOver, None);
            return Value::Simple(b"OK".to_vec());
        }
        _ => {
            "ERR A lossless shard fails over only with a majority of its voters. If that is lost, see LOSSLESS RECOVER"
        }
    };
    Value::Error(error.into())
}

impl Shared {
    /// Acquires the slots of an import whose keys have all arrived from `client`. Returns whether the ledger has the import.
    pub(super) fn acquire(
        &self,
        exclusive: &Exclusive<'_>,
        client: u64,
        import: Import,
        concluded_below: u64,
    ) -> bool {
        let Some(ledger) = self.node.role().lossless().ledger() else { return false };
        if ledger.has_imported(import.name) {
            return true;
        }
        let mut machine = self.machine.lock();
        let Some(slots) = machine.completed_import(import.name, client) else { return false };
        machine.begin_acquiring(import.name, &slots);
        drop(machine);
        self.node.append_ledger(exclusive, &ledger.acquired(import, concluded_below, &slots));
        true
    }
}
