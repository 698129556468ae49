//! Atomic slot migration between two Redoubt nodes: the keys are copied first, then ownership changes in a single step.
//!
//! The source copies the keys to the target, which stages them out of sight of clients, and forwards concurrent writes.
//! When little remains to be sent, it blocks the clients of these slots, sends the rest, and *grants* the slots. From
//! then on only the target decides: it either claims them with an epoch above all others, or refuses permanently. Its
//! replicas receive the grant before it claims, so that a promoted replica can claim the slots instead.
//!
//! Invariants:
//! - The source does not serve a granted slot until it knows the outcome.
//! - The source does not win the slot back with an epoch that it gets for another reason (`grants.rs`).
//! - A target that has refused never claims. It returns the same reply to a retry on another connection.
//! - Keys left by an aborted migration are dropped ([`Cluster::take_staged_work`]) before other keys of those slots are
//!   accepted.
//!
//! | Failure | Result |
//! |---|---|
//! | Either node, before the grant | The source keeps the slots, and the target drops the staged keys. |
//! | The source, after the grant | The target claims if it received the grant. The restarted source or its successor queries the target (`open_grants.rs`). |
//! | The target, after the grant | Its successor claims if it received the grant, and otherwise refuses when queried. So does a target that restarts without the slots. |

use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::moves::Grant;
use crate::node::Node;
use crate::slots::SlotSet;
use base::{HostPort, Millis, NodeId, RunId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The maximum number of grants to its primary that a replica records.
const GRANTS_MAX: usize = 64;

/// The phase of an atomic slot migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The source has not started yet.
    Waiting,
    /// The source is connecting to the target.
    Connecting,
    /// The source is copying keys.
    Copying,
    /// The source is forwarding concurrent writes.
    Following,
    /// Clients of the slots are blocked until the target has caught up.
    Holding,
    /// The source has granted the slots and is waiting for the target's decision.
    Granted,
    /// The target is receiving keys.
    Receiving,
    /// The target owns the slots.
    Done,
    /// The migration failed, and the source still owns the slots.
    Failed,
    /// A client cancelled the migration, and the source still owns the slots.
    Cancelled,
}

impl Phase {
    /// Returns whether this is a final phase.
    pub fn is_last(self) -> bool {
        matches!(self, Phase::Done | Phase::Failed | Phase::Cancelled)
    }
}

/// An atomic slot migration.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) name: RunId,
    /// Whether this node is the target.
    pub(crate) is_import: bool,
    pub(crate) slots: SlotSet,
    pub(crate) source: NodeId,
    pub(crate) target: NodeId,
    pub(crate) phase: Phase,
    /// The reason for a failure.
    pub(crate) message: String,
    /// On the target: the ID of the client that sends the keys, until its connection closes.
    pub(crate) client: Option<u64>,
    /// The wall-clock times of the start, the last phase change and the last contact with the other node.
    pub(crate) created: Millis,
    pub(crate) updated: Millis,
    pub(crate) last_received: Millis,
    /// On the source: the part of the slots whose keys are copied.
    pub(crate) copied_percent: u8,
    /// How long clients were blocked.
    pub(crate) held: Millis,
    /// Set once the slots are granted. The target may have claimed them with this epoch or a higher one.
    pub(crate) granted_above: Option<u64>,
    /// Whether the slots are granted and no driver is querying the outcome.
    pub(crate) is_unattended: bool,
}

impl Transfer {
    /// Returns whether the migration is needed only for status queries.
    fn is_forgettable(&self) -> bool {
        self.phase.is_last() && self.client.is_none() && !self.is_unattended
    }
}

/// A task for the driver: on the source, to run the migration; on the target, only to request it from the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationTask {
    /// The name that identifies the migration on both nodes.
    pub name: RunId,
    /// The current owner of the slots.
    pub source: NodeId,
    /// The new owner of the slots.
    pub target: NodeId,
    /// The slots to migrate.
    pub slots: SlotSet,
    /// The epoch of the grant, if the slots were already granted. The driver then only queries the target for the
    /// outcome.
    pub granted_above: Option<u64>,
}

/// The work that the server must do on keys staged by imports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StagedKeyWork {
    /// Slots that this node now owns. Make their keys visible to clients, then call [`Cluster::handle_published`].
    pub publish: SlotSet,
    /// Slots that this node does not own. Drop their keys, then call [`Cluster::handle_dropped`], in the order of the
    /// requests.
    pub drop: SlotSet,
}

/// All atomic slot migrations of a node.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// The migrations, newest first.
    pub(crate) known: VecDeque<Transfer>,
    /// This node's slots whose keys are not visible to clients yet.
    pub(crate) unpublished: SlotSet,
    staged_work: StagedKeyWork,
    /// The drop requests that the server has not completed, oldest first.
    dropping: VecDeque<SlotSet>,
    /// The slots granted to this node's primary, with the epoch of each grant, newest last.
    grants: VecDeque<(SlotSet, u64)>,
    /// The open grants of other nodes; see `open_grants.rs`.
    pub(crate) recorded: Vec<Grant>,
    /// When exports first and last found a replica of a target disconnected, by target.
    pub(crate) replica_waits: BTreeMap<NodeId, Range<Millis>>,
    /// The imports that the source has not confirmed yet.
    pub(crate) unconfirmed: Vec<UnconfirmedImport>,
}

/// Slots that this node has claimed in a migration, until the source confirms the change.
#[derive(Clone, Debug)]
pub(crate) struct UnconfirmedImport {
    pub(crate) name: RunId,
    pub(crate) source: NodeId,
    pub(crate) slots: SlotSet,
    pub(crate) at: Millis,
    /// Whether this node has lost its lease since. It may have been replaced, and the source may have served the slots.
    pub(crate) has_lapsed: bool,
}

impl Transfers {
    /// Returns the imports or the exports that are in progress.
    pub(crate) fn under_way(&self, imports: bool) -> impl Iterator<Item = &Transfer> {
        self.known.iter().filter(move |one| one.is_import == imports && !one.phase.is_last())
    }

    /// Sets the timestamps of migrations loaded from the config file, once the wall-clock time is known.
    pub(crate) fn date_all(&mut self, unix: Millis) {
        for one in &mut self.known {
            (one.created, one.updated, one.last_received) = (unix, unix, unix);
        }
    }

    pub(crate) fn get(&self, name: RunId) -> Option<&Transfer> {
        self.known.iter().find(|one| one.name == name)
    }

    pub(crate) fn get_mut(&mut self, name: RunId) -> Option<&mut Transfer> {
        self.known.iter_mut().find(|one| one.name == name)
    }

    pub(crate) fn drop_arrived(&mut self, slots: &SlotSet) {
        self.staged_work.drop = self.staged_work.drop.or(slots);
    }

    /// Returns whether staged keys of these slots are waiting to be dropped. Newly imported keys would be dropped with
    /// them.
    pub(crate) fn is_dropping(&self, slots: &SlotSet) -> bool {
        self.dropping.iter().chain([&self.staged_work.drop]).any(|some| some.meets(slots))
    }
}

/// The reason why the source must stop a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MigrationStop {
    /// The migration was cancelled.
    #[error("Cancelled")]
    Cancelled,
    /// The source has become a replica.
    #[error("This node is no longer a primary")]
    NotPrimary,
    /// The source has lost slots.
    #[error("Slots are no longer owned by source node")]
    SlotsLost,
    /// The target has failed or was forgotten.
    #[error("The target node has failed")]
    TargetFailed,
}

impl Cluster {
    /// Registers a migration that has not started yet.
    pub(crate) fn add_transfer(
        &mut self,
        name: RunId,
        slots: SlotSet,
        source: NodeId,
        target: NodeId,
    ) -> &mut Transfer {
        let now = self.facts.unix;
        self.transfers.known.push_front(Transfer {
            name,
            is_import: target == self.myself.id,
            slots,
            source,
            target,
            phase: Phase::Waiting,
            message: String::new(),
            client: None,
            created: now,
            updated: now,
            last_received: now,
            copied_percent: 0,
            held: Millis(0),
            granted_above: None,
            is_unattended: false,
        });
        &mut self.transfers.known[0]
    }

    /// Returns the next migration that this node must start or resume.
    pub fn next_task(&mut self) -> Option<MigrationTask> {
        // A refusal makes the source raise its epoch, which it must not do while it may have been replaced. In a
        // lossless shard, the ledger decides instead.
        let may_ask = self.shard_role.is_some() || !self.may_be_replaced(self.last_tick);
        let Transfers { known, unpublished, .. } = &mut self.transfers;
        let one = known.iter_mut().rev().find(|one| {
            // Newly imported slots can be exported only after their keys are visible.
            let is_ready = || one.is_import || !one.slots.meets(unpublished);
            one.phase == Phase::Waiting && is_ready() || one.is_unattended && may_ask
        })?;
        let Transfer { name, source, target, granted_above, .. } = *one;
        let task = MigrationTask { name, source, target, slots: one.slots.clone(), granted_above };
        if !std::mem::take(&mut one.is_unattended) {
            self.enter_phase(name, Phase::Connecting, "");
        }
        Some(task)
    }

    /// Returns the address of the other node of a migration, or of its successor.
    pub fn other_end(&self, name: RunId) -> Option<HostPort> {
        let address = &self.other_node(name)?.address;
        (!address.ip.is_empty()).then(|| HostPort::new(address.ip.clone(), address.port))
    }

    /// Returns the other node of a migration, or its successor.
    pub(crate) fn other_node(&self, name: RunId) -> Option<&Node> {
        let one = self.transfers.get(name)?;
        let id = if one.is_import { one.source } else { one.target };
        let node = self.peers.get(&id)?;
        let is_live_primary = |node: &Node| node.is_primary() && !node.has_failed();
        let replaces =
            |other: &&Node| is_live_primary(other) && self.shard_of(other) == self.shard_of(node);
        let successor = self.peers.values().find(replaces).filter(|_| !is_live_primary(node));
        Some(successor.unwrap_or(node))
    }

    /// Records that the source has entered `phase` or is still in it.
    ///
    /// # Errors
    /// Returns the reason why the migration must stop: it was cancelled, or the role, slots or health of a node
    /// changed.
    pub fn advance_migration(&mut self, name: RunId, phase: Phase) -> Result<(), MigrationStop> {
        let over = || Err(MigrationStop::Cancelled);
        let Some(one) = self.transfers.get(name) else { return over() };
        if one.phase.is_last() {
            return if one.phase == Phase::Done { Ok(()) } else { over() };
        }
        if !self.myself.is_primary() {
            return Err(MigrationStop::NotPrimary);
        }
        // The target may already have migrated some of the granted slots elsewhere.
        if one.phase != Phase::Granted && !one.slots.without(&self.myself.slots).is_empty() {
            return Err(MigrationStop::SlotsLost);
        }
        let is_fit = |id: &NodeId| self.peers.get(id).is_some_and(|peer| !peer.has_failed());
        // After the grant, a failed target may have claimed the slots, so the source must wait for the outcome.
        if one.phase != Phase::Granted && !is_fit(&one.target) {
            return Err(MigrationStop::TargetFailed);
        }
        if one.phase != phase {
            self.enter_phase(name, phase, "");
        } else if let Some(one) = self.transfers.get_mut(name) {
            one.last_received = self.facts.unix;
        }
        self.finish();
        Ok(())
    }

    /// Records how much of its slots an export has copied.
    pub fn note_copied(&mut self, name: RunId, percent: u8) {
        if let Some(one) = self.transfers.get_mut(name) {
            one.copied_percent = percent;
        }
    }

    /// Grants the slots, once their clients are blocked and the target has all data. Returns the lowest epoch with
    /// which the target may claim them. The driver sends it only after the config file is saved and
    /// [`Cluster::announce_grant`] has succeeded.
    ///
    /// # Errors
    /// Returns the same errors as [`Cluster::advance_migration`].
    pub fn grant(&mut self, name: RunId) -> Result<u64, MigrationStop> {
        self.advance_migration(name, Phase::Granted)?;
        self.current_epoch = self.current_epoch.saturating_add(1);
        if let Some(one) = self.transfers.get_mut(name) {
            one.granted_above = Some(self.current_epoch);
        }
        self.changed(UnsavedChanges::Critical);
        self.finish();
        Ok(self.current_epoch)
    }

    /// Returns whether the granted slots belong to another node according to the bus.
    pub fn is_taken_over(&self, name: RunId) -> bool {
        let is_gone = |one: &Transfer| !one.slots.meets(&self.myself.slots);
        self.transfers.get(name).is_some_and(|one| one.phase == Phase::Done || is_gone(one))
    }

    /// Completes a migration whose target has accepted the slots.
    pub fn handle_migration_done(&mut self, now: Millis, name: RunId) {
        let open = self.transfers.get(name).filter(|one| one.phase != Phase::Done);
        let Some(one) = open.cloned() else { return };
        let lost = one.slots.and(&self.myself.slots);
        self.enter_phase(name, Phase::Done, "");
        if !lost.is_empty() {
            for node in self.nodes_mut() {
                if node.id == one.target {
                    node.slots = node.slots.or(&lost);
                } else {
                    node.slots = node.slots.without(&lost);
                }
            }
            self.unclaimed = self.unclaimed.without(&lost);
            self.changed(UnsavedChanges::Critical);
            self.log(Level::Notice, format!("Migrated slots {lost} to node {}", one.target));
            if self.myself.slots.is_empty() && self.settings.replicas_may_move {
                self.log(
                    Level::Notice,
                    format!(
                        "The slots of this shard have been migrated; replicating from {}",
                        one.target
                    ),
                );
                self.follow(now, one.target);
            } else {
                if self.myself.slots.is_empty() {
                    self.log_empty_primary(one.target);
                }
                self.lose_slots(&lost);
            }
            self.broadcast_state(now);
        }
        self.finish();
    }

    /// Aborts a migration. This node resumes serving the slots.
    pub fn handle_migration_failed(&mut self, now: Millis, name: RunId, why: &str) {
        let may_be_replaced = self.may_be_replaced(now);
        let Some(one) = self.transfers.get_mut(name) else { return };
        let was_granted = one.granted_above.is_some() && one.phase != Phase::Done;
        if was_granted && may_be_replaced {
            // Query the target again when this node may increment its epoch.
            one.is_unattended = true;
            return;
        }
        let ids = (one.source, one.target);
        if !one.phase.is_last() {
            self.enter_phase(name, Phase::Failed, why);
            self.log(
                Level::Warning,
                format!("Slot migration {name} from {} to {} failed: {why}", ids.0, ids.1),
            );
        }
        if was_granted && self.myself.is_primary() {
            // Invalidate any claim that the target made but could not announce before it failed.
            self.raise_epoch(now);
        }
        self.finish();
    }

    /// Handles the end of an import's connection. Drops the staged keys unless the import has completed.
    pub fn handle_import_ended(&mut self, name: RunId) {
        let known = &mut self.transfers.known;
        let Some(one) = known.iter_mut().find(|one| one.is_import && one.name == name) else {
            return;
        };
        // Another migration may be importing keys of these slots by now.
        let is_news = one.client.take().is_some();
        if is_news && one.phase != Phase::Done {
            let slots = one.slots.clone();
            self.refuse_import(name, "Connection lost to source");
            self.transfers.drop_arrived(&slots);
            self.role_changed();
            self.finish();
        }
    }

    /// Schedules the deletion of existing keys in these slots, so that they do not mix with the imported keys.
    pub(crate) fn clear_for_import(&mut self, slots: &SlotSet) {
        self.lost = self.lost.or(slots);
        self.transfers.drop_arrived(slots);
        self.role_changed();
    }

    /// Fails an import, unless it has finished. The staged keys are dropped once no more can arrive.
    pub fn refuse_import(&mut self, name: RunId, why: &str) {
        if self.transfers.get(name).is_some_and(|one| !one.phase.is_last()) {
            self.enter_phase(name, Phase::Failed, why);
            self.log(Level::Warning, format!("Slot migration {name} to this node failed: {why}"));
        }
    }

    /// Claims slots that were granted to this node.
    pub(crate) fn take_over(&mut self, now: Millis, name: RunId, above: u64) {
        let Some(one) = self.transfers.get(name) else { return };
        let slots = one.slots.clone();
        let source = one.source;
        self.claim(&slots);
        let taken =
            UnconfirmedImport { name, source, slots: slots.clone(), at: now, has_lapsed: false };
        self.transfers.unconfirmed.push(taken);
        self.own_unpublished(&slots);
        self.enter_phase(name, Phase::Done, "");
        // The new epoch exceeds that of every node, and is at least `above`, which the source has generated for this
        // claim. A later successor of this node gets a higher epoch, because the source has broadcast `above`.
        let highest = self.nodes().map(|node| node.epoch).fold(above.saturating_sub(1), u64::max);
        self.myself.epoch = highest.saturating_add(1);
        self.current_epoch = self.current_epoch.max(self.myself.epoch);
        self.changed(UnsavedChanges::Critical);
        self.broadcast_state(now);
        let epoch = self.myself.epoch;
        self.log(Level::Notice, format!("Took over slots {slots} under configEpoch {epoch}"));
    }

    /// Assigns slots to this node, regardless of their current owner.
    pub(crate) fn claim(&mut self, slots: &SlotSet) {
        for node in self.nodes_mut() {
            node.slots = node.slots.without(slots);
        }
        let is_first = self.myself.slots.is_empty();
        if is_first && self.peers.values().any(|peer| !peer.is_primary()) {
            self.myself.takes_replicas = true;
        }
        self.myself.slots = self.myself.slots.or(slots);
        self.unclaimed = self.unclaimed.without(slots);
    }

    pub(crate) fn own_unpublished(&mut self, slots: &SlotSet) {
        self.transfers.unpublished = self.transfers.unpublished.or(slots);
        self.transfers.staged_work.publish = self.transfers.staged_work.publish.or(slots);
        self.role_changed();
    }

    /// Records that slots were granted to this node's primary, which is about to claim them with the epoch `above` or a
    /// higher one.
    pub fn note_grant(&mut self, slots: SlotSet, above: u64) {
        self.transfers.grants.push_back((slots, above));
        if self.transfers.grants.len() > GRANTS_MAX {
            self.transfers.grants.pop_front();
        }
    }

    /// Records that this node's primary has refused these slots, and is deleting their staged keys.
    pub fn revoke_grant(&mut self, slots: &SlotSet) {
        for (granted, _) in &mut self.transfers.grants {
            *granted = granted.without(slots);
        }
    }

    /// Drops the grants to the former primary. They do not apply to a node that leaves its shard, or in another region.
    pub(crate) fn forget_grants(&mut self) {
        self.transfers.grants.clear();
    }

    /// Reconciles slots and keys after this node was promoted or started as a primary. `found` are the slots with keys
    /// that are visible to clients, and `staged` are those with imported keys. Staged keys are retained if this node
    /// owns their slot or it was granted to the former primary, and are dropped otherwise.
    ///
    /// The former primary may also have claimed slots and made their keys visible without announcing the claim.
    pub fn handle_promoted(&mut self, now: Millis, found: &SlotSet, staged: &SlotSet) {
        let (granted, void) = self.granted_to_predecessor(&found.or(staged));
        let granted = granted.without(&self.myself.slots);
        if !granted.is_empty() {
            self.log(
                Level::Notice,
                format!("Claiming slots {granted}, which were granted to the former primary"),
            );
            self.claim(&granted);
            self.raise_epoch(now);
        }
        // Keys that are being migrated key by key are not stale.
        let kept = self.moves.keys().copied().collect::<SlotSet>().or(&self.myself.slots);
        self.lose_slots(&void.and(found).without(&kept));
        // This node may have the only copy of any other keys, which `--cluster fix` finds only in an open slot.
        for slot in found.without(&kept).without(&self.left).iter() {
            self.import_from_owner(slot);
        }
        let own = staged.and(&self.myself.slots);
        self.own_unpublished(&own);
        self.transfers.drop_arrived(&staged.without(&own));
        self.finish();
    }

    /// Returns the slots granted to this node's former primary: those that are still valid, and those that have since
    /// moved to another node.
    fn granted_to_predecessor(&mut self, with_keys: &SlotSet) -> (SlotSet, SlotSet) {
        self.close_grants();
        let grants = std::mem::take(&mut self.transfers.grants);
        let mut granted = SlotSet::default();
        let mut gone = SlotSet::default();
        for (slots, above) in grants {
            // An owner with an epoch above that of the grant has acquired its slots later.
            let is_void = |node: &&Node| node.epoch > above && node.id != self.myself.id;
            let elsewhere = self.nodes().filter(is_void);
            let void = elsewhere.fold(SlotSet::default(), |all, node| all.or(&node.slots));
            // The source or its successor can have a higher epoch while it withholds the slots.
            let open = self.recorded_slots(|grant| grant.above == above).and(&slots);
            let void = void.without(&open);
            // A grant alone does not justify a claim: a primary that refuses slots without staged keys logs no
            // revocation.
            granted = granted.or(&slots.without(&void).and(with_keys));
            if open.meets(with_keys) {
                // Refusing the empty slots would make the source claim all slots of the grant again.
                granted = granted.or(&open);
            }
            gone = gone.or(&slots.and(&void));
        }
        (granted, gone)
    }

    /// Returns whether this node may still claim any of these slots because they were granted to its former primary.
    pub(crate) fn may_take_granted(&self, slots: &SlotSet) -> bool {
        self.transfers.grants.iter().any(|(granted, _)| granted.meets(slots))
    }

    /// Returns the work on staged keys that has accumulated since the last call. Keys become visible only after the
    /// slot ownership is saved, so no writes are lost if this node fails before that.
    pub fn take_staged_work(&mut self) -> StagedKeyWork {
        let mut staged_work = std::mem::take(&mut self.transfers.staged_work);
        // Some slots may have moved away again.
        let owned =
            self.ledger().map_or_else(|| self.myself.slots.clone(), |ledger| ledger.owned.clone());
        let gone = staged_work.publish.without(&owned);
        staged_work.drop = staged_work.drop.or(&gone);
        staged_work.publish = staged_work.publish.without(&gone);
        self.transfers.unpublished = self.transfers.unpublished.without(&gone);
        if self.has_unsaved_critical_state() {
            self.transfers.staged_work.publish = std::mem::take(&mut staged_work.publish);
        }
        if !staged_work.drop.is_empty() {
            self.transfers.dropping.push_back(staged_work.drop.clone());
        }
        staged_work
    }

    /// Returns whether staged keys are waiting for the slot ownership to be saved.
    pub(crate) fn waits_to_publish(&self) -> bool {
        !self.transfers.staged_work.publish.is_empty()
    }

    /// Records that the oldest drop request has completed.
    pub fn handle_dropped(&mut self) {
        self.transfers.dropping.pop_front();
    }

    /// Records that the keys of these slots are now visible to clients.
    pub fn handle_published(&mut self, slots: &SlotSet) {
        self.transfers.unpublished = self.transfers.unpublished.without(slots);
        self.role_changed();
        self.finish();
    }

    /// Returns this node's slots whose clients are blocked during the final step of an export or import.
    pub fn held_slots(&self) -> SlotSet {
        let is_held = |one: &&Transfer| matches!(one.phase, Phase::Holding | Phase::Granted);
        let leaving = self.transfers.under_way(false).filter(is_held);
        let held = leaving.fold(self.transfers.unpublished.clone(), |all, one| all.or(&one.slots));
        held.and(&self.myself.slots).or(&self.disputed_slots())
    }

    /// Records the new phase of a migration.
    pub(crate) fn enter_phase(&mut self, name: RunId, phase: Phase, message: &str) {
        let now = self.facts.unix;
        let Some(one) = self.transfers.get_mut(name) else {
            return;
        };
        if matches!(one.phase, Phase::Holding | Phase::Granted) {
            one.held = one.held + now.since(one.updated);
        }
        one.phase = phase;
        message.clone_into(&mut one.message);
        (one.updated, one.last_received) = (now, now);
        self.role_changed();
        let most = self.settings.transfers_known_max;
        while self.transfers.known.len() > most {
            let Some(at) = self.transfers.known.iter().rposition(Transfer::is_forgettable) else {
                break;
            };
            self.transfers.known.remove(at);
        }
    }
}
