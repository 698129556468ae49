//! A node of a lossless shard. Its voters elect its primary and its [`Ledger`] assigns its slots; the bus follows both.
//!
//! The elected primary claims the shard's slots under a new epoch without a vote on the bus, and claims them again
//! whenever another node wins them there. Only the true owner does that, so the slot map converges. Until it has, a
//! client may be redirected in vain or wait, but is never served by the wrong node.
//!
//! After a disaster, two shards can own a slot; see [`disputes`](crate::disputes).

use crate::action::Level;
use crate::ledger::{Ledger, ShardRole};
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Health, Node, Role};
use crate::slots::SlotSet;
use crate::transfers::Phase;
use crate::wire::{Header, MessageFlags};
use base::{HostPort, Millis, NodeId, RunId};
use std::sync::Arc;

impl Cluster {
    /// Sets the role that the shard has given this node; `None` if it is not a member of a lossless group.
    /// `keys` returns the slots that have visible keys and those that have staged keys.
    pub fn set_shard_role(
        &mut self,
        now: Millis,
        role: Option<ShardRole>,
        keys: impl FnOnce() -> (SlotSet, SlotSet),
    ) {
        if self.shard_role.is_none() && role.is_none() {
            return;
        }
        let was_primary = self.ledger().is_some();
        let changes_mode = self.shard_role.is_some() != role.is_some();
        (self.shard_role, self.is_ledger_current) = (role, false);
        let contested = self.contested_slots();
        if let Some(ledger) = self.ledger().filter(|_| !was_primary) {
            self.disputes.contests.clone_from(&ledger.contests);
        }
        self.find_superseded();
        self.find_contested();
        // The other side of a contest must not concede too.
        if changes_mode || !contested.without(&self.contested_slots()).is_empty() {
            self.broadcast_state(now);
        }
        (self.election, self.order, self.failover_pause, self.restart.suspension) =
            (None, None, None, None);
        if was_primary != self.ledger().is_some() {
            let open = self.transfers.known.iter().filter(|one| !one.phase.is_last());
            for name in open.map(|one| one.name).collect::<Vec<_>>() {
                self.enter_phase(name, Phase::Failed, "The primary of the shard has changed");
            }
            self.transfers.known.iter_mut().for_each(|one| one.is_unattended = false);
        }
        self.reconcile(now, !was_primary);
        if let Some(ledger) = self.ledger().filter(|_| !was_primary) {
            let (found, staged) = keys();
            self.resume_ledger(&ledger, &found, &staged);
        }
        self.role_changed();
        self.finish();
    }

    /// Returns whether `primary` or one of its running replicas is a member of a lossless group.
    pub(crate) fn is_lossless_shard(&self, primary: &Node) -> bool {
        self.is_lossless_member(primary)
            || self
                .replicas(primary.id)
                .any(|one| self.is_lossless_member(one) && !one.has_failed())
    }

    /// Returns whether `node`, which may be this node, is a member of a lossless group.
    pub(crate) fn is_lossless_member(&self, node: &Node) -> bool {
        if node.id == self.myself.id { self.shard_role.is_some() } else { node.is_lossless }
    }

    /// Returns whether this node is a replica in a lossless shard, and not one of its voters. The stream shows that, and
    /// the bus does until the node has data.
    pub fn is_non_voter(&self) -> bool {
        let is_empty_outsider = self.myself.offset == 0 && self.shard_role.is_none();
        self.facts.is_non_voter || is_empty_outsider && self.has_lossless_primary()
    }

    /// Returns whether this node is a replica in a lossless shard, according to the bus.
    pub fn has_lossless_primary(&self) -> bool {
        let primary = self.myself.primary().and_then(|id| self.peers.get(&id));
        primary.is_some_and(|primary| self.is_lossless_shard(primary))
    }

    /// Makes a non-voter follow the new primary of its shard. The claim may have arrived before that node's shard ID.
    pub(crate) fn follow_successor(&mut self, now: Millis) {
        if self.shard_role.is_none()
            && let Some(primary) = self.successor_by_claim().or_else(|| self.successor_by_epoch())
        {
            self.log(Level::Notice, format!("Replicating from the elected primary {primary}"));
            self.follow(now, primary);
        }
    }

    /// Returns the node of this lossless shard that has taken the slots of this node's primary.
    fn successor_by_claim(&self) -> Option<NodeId> {
        self.my_primary()
            .filter(|primary| primary.slots.is_empty() && self.has_lossless_primary())?;
        self.primary_of_own_shard()
    }

    /// Returns the voter that has replaced this node's failed primary. No claim reveals it if the shard has no slots, or
    /// has released some.
    fn successor_by_epoch(&self) -> Option<NodeId> {
        let failed = self.my_primary().filter(|primary| primary.has_failed())?;
        let is_successor = |peer: &&Node| {
            peer.is_primary()
                && peer.is_lossless
                && !peer.has_failed()
                && peer.epoch > failed.epoch
                && self.shard_of(peer) == self.shard_of(failed)
        };
        self.peers.values().filter(is_successor).max_by_key(|peer| peer.epoch).map(|peer| peer.id)
    }

    /// Returns the ledger that this primary must log, because its contests have changed or its recovery is complete.
    pub fn revised_ledger(&self) -> Option<Ledger> {
        let ledger = self.ledger()?;
        if ledger.contests == self.disputes.contests {
            return self.completed_recovery(&ledger);
        }
        let mut next = Ledger::clone(&ledger);
        next.contests.clone_from(&self.disputes.contests);
        Some(next)
    }

    /// Returns the ledger of an elected primary.
    pub(crate) fn ledger(&self) -> Option<Arc<Ledger>> {
        match &self.shard_role {
            Some(ShardRole::Primary(ledger)) => Some(Arc::clone(ledger)),
            Some(ShardRole::Replica(_)) | None => None,
        }
    }

    /// Continues the migrations and the cleanup that earlier primaries have left unfinished.
    fn resume_ledger(&mut self, ledger: &Ledger, found: &SlotSet, staged: &SlotSet) {
        self.lose_slots(&found.without(&ledger.retained()));
        self.transfers.unpublished = SlotSet::default();
        self.own_unpublished(&staged.and(&ledger.owned));
        self.transfers.drop_arrived(&staged.without(&ledger.owned));
        for export in &ledger.exports {
            self.transfers.known.retain(|one| one.name != export.name);
            let transfer =
                self.add_transfer(export.name, export.slots.clone(), self.myself.id, export.node);
            (transfer.phase, transfer.is_unattended) = (Phase::Granted, true);
        }
    }

    /// Makes this node's role and claims on the bus agree with its shard. A primary claims slots only with `may_claim`,
    /// so that one that has been replaced does not contend with its successor.
    pub fn reconcile(&mut self, now: Millis, may_claim: bool) {
        match self.shard_role.clone() {
            Some(ShardRole::Primary(ledger)) => self.claim_ledger(now, &ledger, may_claim),
            Some(ShardRole::Replica(Some(primary))) => self.follow_elected(now, primary),
            Some(ShardRole::Replica(None)) | None => return,
        }
        self.finish();
    }

    fn claim_ledger(&mut self, now: Millis, ledger: &Ledger, may_claim: bool) {
        let is_promotion = !self.myself.is_primary();
        let before = self.myself.slots.clone();
        let mut owned = ledger.owned.without(&self.disputes.superseded);
        if !self.disputes.contests.is_empty() || ledger.is_recovering {
            // The other shard may have been forgotten, or a third one may have reported its claim.
            self.find_contested();
            owned = owned.without(&self.withdraw_contested());
        }
        // Other nodes accept a claim to slots that have an owner only under a higher epoch. Releasing slots needs no
        // epoch.
        let gains = may_claim && (is_promotion || !owned.without(&before).is_empty());
        if gains {
            self.current_epoch =
                self.nodes().map(|node| node.epoch).fold(self.current_epoch, u64::max);
            self.take_next_epoch();
            if is_promotion {
                self.promote_self(now, self.current_epoch);
            }
            self.claim(&owned);
            self.left = self.left.without(&owned);
            let epoch = self.myself.epoch;
            self.log(
                Level::Notice,
                format!("Claiming the slots of this lossless shard under configEpoch {epoch}"),
            );
        }
        // Exported slots stay listed until the export is concluded, so that their clients wait instead of finding no
        // owner.
        self.myself.slots = self.myself.slots.and(&ledger.retained());
        if gains || self.myself.slots != before {
            self.changed(UnsavedChanges::Critical);
            self.role_changed();
            self.broadcast_state(now);
        }
    }

    fn follow_elected(&mut self, now: Millis, primary: NodeId) {
        // If the primary is unknown, a later `reconcile` repeats this once the bus has introduced it.
        if self.myself.follows(primary) || !self.peers.contains_key(&primary) {
            return;
        }
        // The claim of the new primary may not have arrived yet, and its slots must not look unassigned until then.
        let former = self.my_primary().map(|node| node.id).and_then(|id| self.node_mut(id));
        let slots = former.map(|node| std::mem::take(&mut node.slots)).unwrap_or_default();
        let shard = self.shard_of(&self.myself);
        if let Some(peer) = self.peers.get_mut(&primary) {
            (peer.role, peer.slots) = (Role::Primary, peer.slots.or(&slots));
            peer.shard.get_or_insert(shard);
        }
        self.log(Level::Notice, format!("Replicating from the elected primary {primary}"));
        self.become_replica(now, primary);
    }

    /// Records the heartbeat of a node that is not known, in case it is a lossless primary that was forgotten by mistake.
    pub(crate) fn note_unknown_voter(&mut self, now: Millis, header: &Header) {
        if header.marks.has(MessageFlags::LOSSLESS)
            && header.primary.is_none()
            && !header.slots.is_empty()
        {
            self.disputes.unknown_voter = Some((header.sender, now));
        }
    }

    /// Returns the ledger of this node's shard, which is becoming lossless. If the cluster has or had other shards, its
    /// slots supersede those of any shard that was abandoned before the Unix time `now_us`.
    pub fn first_ledger(&self, id: RunId, now_us: u64) -> Ledger {
        let ledger = Ledger::new(id, self.own_slots());
        let has_others = !self.disputes.once_lossless.is_empty()
            || self.peers.values().any(|peer| !peer.slots.is_empty());
        if has_others { ledger.assigned(&ledger.owned, now_us) } else { ledger }
    }

    /// Returns a running voter that is not known, or whose primary is not. Its shard may own slots that look unassigned.
    pub fn orphaned_voter(&self, now: Millis) -> Option<NodeId> {
        let is_running = |(id, at): &(NodeId, Millis)| {
            now.since(*at) < self.settings.node_timeout && self.node(*id).is_none()
        };
        let is_orphaned = |peer: &&Node| {
            let has_primary =
                peer.is_primary() || peer.primary().is_some_and(|id| self.node(id).is_some());
            peer.is_lossless && !peer.has_failed() && !has_primary
        };
        self.peers.values().find(is_orphaned).map(|peer| peer.id).or(self
            .disputes
            .unknown_voter
            .filter(is_running)
            .map(|(id, _)| id))
    }

    /// Returns whether the shard whose primary was `id` may have been abandoned: that node is forgotten, and all others are
    /// running and have a primary.
    pub fn is_shard_forgotten(&self, now: Millis, id: NodeId) -> bool {
        self.node(id).is_none()
            && self.orphaned_voter(now).is_none()
            && self.peers.values().all(|peer| matches!(peer.health, Health::Fine))
    }

    /// Returns whether the shard has elected the node `id`. It is met again if CLUSTER FORGET has removed it.
    pub(crate) fn is_elected(&self, id: NodeId) -> bool {
        self.shard_role == Some(ShardRole::Replica(Some(id)))
    }

    /// Returns the replication address of another node, unless it has failed.
    pub fn address_of_live(&self, id: NodeId) -> Option<HostPort> {
        self.peers
            .get(&id)
            .filter(|node| !node.has_failed())
            .map(|node| self.replication_address(node))
    }

    /// Returns whether the node `id` is the primary of this node's shard according to the bus. A voter that was down during
    /// `LOSSLESS RECOVER` keeps its old role, although it or its primary has lost the slots.
    pub fn is_shard_primary(&self, id: NodeId) -> bool {
        let is_replaced = self.my_primary().is_none_or(|primary| primary.slots.is_empty());
        let is_successor =
            |peer: &Node| peer.is_primary() && self.shard_of(peer) == self.shard_of(&self.myself);
        self.myself.follows(id) || is_replaced && self.peers.get(&id).is_some_and(is_successor)
    }

    /// Returns whether a slot migration from or to this node is in progress.
    pub fn is_migrating(&self) -> bool {
        !self.moves.is_empty() || self.transfers.known.iter().any(|one| !one.phase.is_last())
    }

    /// Returns the slots of the import `name` if all their keys have arrived on the connection of `client`. Otherwise
    /// refuses the import for good.
    pub fn completed_import(&mut self, name: RunId, client: u64) -> Option<SlotSet> {
        let one = self.transfers.get(name).filter(|one| one.is_import)?;
        if one.phase == Phase::Receiving && one.client == Some(client) {
            return Some(one.slots.clone());
        }
        self.refuse_import(name, "Connection lost to source");
        self.finish();
        None
    }

    /// Holds the slots of an import, which the ledger is about to acquire, until their keys are visible.
    pub fn begin_acquiring(&mut self, name: RunId, slots: &SlotSet) {
        self.own_unpublished(slots);
        self.enter_phase(name, Phase::Done, "");
    }

    /// Handles an export whose slots the target has acquired, before the ledger records that.
    pub fn handle_exported(&mut self, name: RunId, slots: &SlotSet) {
        let owned = self.ledger().map(|ledger| ledger.owned.clone()).unwrap_or_default();
        let gone = slots.without(&owned);
        let target = self.other_node(name).map(|node| node.id);
        let listed = gone.and(&self.myself.slots);
        self.myself.slots = self.myself.slots.without(&gone);
        if let Some(target) =
            target.and_then(|id| self.peers.get_mut(&id)).filter(|node| node.is_primary())
        {
            target.slots = target.slots.or(&listed);
        }
        self.lose_slots(&gone);
        self.enter_phase(name, Phase::Done, "");
        self.changed(UnsavedChanges::Critical);
        self.log(Level::Notice, format!("Migrated slots {gone} to another lossless shard"));
    }

    /// Returns the addresses of the other primaries, any of which may be the successor of an export's target.
    pub fn other_primaries(&self) -> Vec<HostPort> {
        let primaries = self.peers.values().filter(|node| node.is_primary() && !node.has_failed());
        primaries.map(|node| HostPort::new(node.address.ip.clone(), node.address.port)).collect()
    }
}
