//! Slot ownership: a slot belongs to the node that claims it with the highest epoch.
//!
//! Each primary lists its slots in every header. A claim is accepted if the slot has no owner, if the owner no longer
//! claims it, or if the owner's epoch is lower. All nodes that receive the same claims converge on the same slot map.

use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::moves::Move;
use crate::node::{Node, Role};
use crate::slots::SlotSet;
use crate::wire::{Body, Header, Message, MessageFlags};
use base::{Millis, NodeId};

impl Cluster {
    /// Updates the role of a known node from its header.
    pub(crate) fn process_role(&mut self, now: Millis, id: NodeId, header: &Header) {
        let role = header.primary.map_or(Role::Primary, |primary| Role::Replica(Some(primary)));
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // A header from before the sender's promotion can arrive late on its other connection. It attributes the sender's
        // slots to the former primary, under a lower epoch. Accepting it would leave those slots without an owner.
        // `MOVES` identifies a Redoubt node. Only its lower epoch proves that a header is old (see `process_epoch`).
        let predates_promotion = header.primary.is_some()
            && header.marks.has(MessageFlags::MOVES)
            && header.epoch < peer.epoch
            && header.slots.meets(&peer.slots);
        // A source that releases its last slot becomes a replica of the target, whose epoch may still be lower.
        let releases_import = header.primary == Some(self.myself.id)
            && self.moves.values().any(|one| *one == Move::From(id));
        if peer.role != role && (releases_import || !predates_promotion) {
            let before = std::mem::replace(&mut peer.role, role);
            let slots = std::mem::take(&mut peer.slots);
            // A vote to replace the node applied to its previous role, and must not block the next failover.
            peer.voted = None;
            self.reassign_to_new_primary(header.primary, &slots.and(&header.slots));
            match (before, role) {
                (Role::Replica(Some(former)), Role::Primary) => {
                    self.succeed(former, id, &header.slots);
                }
                (Role::Primary, Role::Replica(Some(new_primary))) => {
                    if releases_import {
                        self.take_abandoned(now, id, &slots.and(&header.slots));
                    }
                    self.redirect_moves(id, new_primary);
                }
                _ => {}
            }
            if let Some(primary) = header.primary.and_then(|id| self.node_mut(id)) {
                primary.takes_replicas = true;
            }
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
        self.leave_other_replica(now);
    }

    /// Assigns the slots of a demoted primary to its new primary. Leaving them unassigned until the new primary claims
    /// them would make them unavailable.
    fn reassign_to_new_primary(&mut self, new_primary: Option<NodeId>, slots: &SlotSet) {
        let new_primary = new_primary
            .and_then(|id| self.peers.get_mut(&id))
            .filter(|new_primary| new_primary.is_primary());
        if let Some(new_primary) = new_primary {
            new_primary.slots = new_primary.slots.or(slots);
            let id = new_primary.id;
            self.redirect_imports(id, slots);
        }
    }

    /// Handles the promotion of a replica. It is the successor of its former primary if it claims any of that primary's
    /// slots.
    fn succeed(&mut self, former: NodeId, new_primary: NodeId, claimed: &SlotSet) {
        if self.node(former).is_some_and(|former| former.slots.meets(claimed)) {
            self.redirect_moves(former, new_primary);
            self.inherit_shard(former, new_primary, claimed);
        }
    }

    /// Records that `successor` is in the shard of `former`, because an UPDATE message has no shard ID. The shard's other
    /// nodes need it to rejoin if slots have moved since, which they always can in a passive region.
    fn inherit_shard(&mut self, former: NodeId, successor: NodeId, claimed: &SlotSet) {
        let has_changed =
            self.my_primary().is_some_and(|mine| mine.id == former && mine.slots != *claimed);
        let shard = self.node(former).map(|former| self.shard_of(former));
        if let Some(peer) = self.peers.get_mut(&successor)
            && (has_changed || self.settings.is_regional || peer.is_lossless)
        {
            peer.shard = peer.shard.or(shard);
        }
    }

    /// Makes `owner` the source of any of `slots` that this node is importing.
    fn redirect_imports(&mut self, owner: NodeId, slots: &SlotSet) {
        for (&slot, one) in &mut self.moves {
            if matches!(one, Move::From(_)) && slots.contains(slot) {
                *one = Move::From(owner);
            }
        }
    }

    /// If this node replicates from a replica, switches to that replica's primary.
    fn leave_other_replica(&mut self, now: Millis) {
        let of_mine =
            self.my_primary().and_then(Node::primary).filter(|_| self.shard_role.is_none());
        if let Some(next) = of_mine.filter(|&next| next != self.myself.id)
            && !self.myself.is_primary()
            && self.peers.contains_key(&next)
        {
            let name = self.display_name(next);
            self.log(
                Level::Notice,
                format!(
                    "I'm a sub-replica! This node's primary is a replica of {name}; replicating \
                     from that node instead"
                ),
            );
            self.follow(now, next);
        }
    }

    /// Processes the slots in a known node's header, which are its own or its primary's.
    pub(crate) fn process_slots(&mut self, now: Millis, id: NodeId, header: &Header) {
        let is_stale = self.process_epoch(id, header);
        self.confirm(id, header);
        let Some(peer) = self.peers.get(&id) else { return };
        let known = if peer.is_primary() {
            Some(peer)
        } else {
            peer.primary().and_then(|id| self.node(id))
        };
        // Most headers repeat the known slots. An unclaimed slot is still listed for its owner, so a renewed claim to
        // it does not show as a difference.
        let is_news =
            |known: &Node| known.slots != header.slots || header.slots.meets(&self.unclaimed);
        if known.is_some_and(is_news) || !self.inherited_by(peer).is_empty() {
            if peer.is_primary() && !is_stale {
                self.apply_claims(now, id, &header.slots);
            }
            self.correct(id, header);
        }
        self.follow_successor(now);
        self.fix_epoch_collision(now, id);
    }

    /// Records the epoch of a primary, which is valid only together with its slots. Returns whether the header is stale
    /// because a newer one has arrived on the other connection. This cannot be detected for a Redis node, which may
    /// restart with a lower epoch than it has announced.
    fn process_epoch(&mut self, id: NodeId, header: &Header) -> bool {
        // A replica's header carries the epoch of its primary.
        let peer = self.peers.get_mut(&id).filter(|_| header.primary.is_none());
        let Some(peer) = peer else { return false };
        let known = peer.epoch;
        if header.epoch > known {
            peer.epoch = header.epoch;
            self.changed(UnsavedChanges::Recoverable);
        }
        header.epoch < known && header.marks.has(MessageFlags::MOVES)
    }

    /// Sends an UPDATE with the actual owner of each slot that a node wrongly claims for itself or its primary.
    pub(crate) fn correct(&mut self, id: NodeId, header: &Header) {
        // A replica repeats the slots that its primary has released until it receives their new owner, whose epoch can be lower.
        let primary = header.primary.filter(|_| header.marks.has(MessageFlags::MOVES));
        let primary =
            primary.and_then(|id| self.node(id)).filter(|node| node.epoch >= header.epoch);
        let is_newer = |owner: &&Node| {
            owner.id != id
                && (owner.epoch > header.epoch || primary.is_some_and(|node| node.id != owner.id))
                && self.claims_of(owner).meets(&header.slots)
        };
        let update = |owner: &Node| {
            let mut header = self.header();
            header.marks = header.marks.without(MessageFlags::REPAIRING)
                | MessageFlags::REPAIRING.when(self.is_repairing(owner))
                | MessageFlags::LOSSLESS_OWNER.when(self.is_lossless_member(owner));
            let slots = self.claims_of(owner);
            Message::Full(
                Box::new(header),
                Body::Update { node: owner.id, epoch: owner.epoch, slots },
            )
        };
        let updates: Vec<Message> = self.nodes().filter(is_newer).map(update).collect();
        // Also use the connection that carries its pings: a primary whose lease is renewed there must learn of its
        // successor.
        let links = self.peers.get(&id).map(|peer| [peer.outbound, peer.inbound]);
        for message in updates {
            for link in links.into_iter().flatten().flatten() {
                self.send(link, &message);
            }
        }
    }

    /// Handles an UPDATE message, which reports the slots of a node with a newer epoch.
    pub(crate) fn process_update(&mut self, now: Millis, id: NodeId, epoch: u64, slots: &SlotSet) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.epoch < epoch {
            peer.epoch = epoch;
            if let Role::Replica(Some(former)) = std::mem::replace(&mut peer.role, Role::Primary) {
                self.succeed(former, id, slots);
            }
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
            self.apply_claims(now, id, slots);
        }
    }

    /// Applies the claim of another node, `claimant`, to exactly the slots in `claimed`.
    fn apply_claims(&mut self, now: Millis, claimant: NodeId, claimed: &SlotSet) {
        let claimed = &claimed.without(&self.defended_against(now, claimant));
        // These 2 calls can raise this node's epoch, so that it retains its slots in the comparison below.
        self.reclaim_imported(now, claimant, claimed);
        self.override_stale_claim(now, claimant, claimed);
        let Some(node) = self.node(claimant) else { return };
        let epoch = node.epoch;
        // A successor does not claim the granted slots of its predecessor. They are assigned to it anyway, and remain
        // unclaimed so that the target's claim is accepted.
        let withheld = self.inherited_by(node).without(claimed);
        let claimed = &claimed.or(&withheld);
        let mine = self.my_primary().map(|primary| primary.id);
        let unclaimed = std::mem::take(&mut self.unclaimed);
        // A claim from before a grant comes from a source that has been replaced.
        let outdated = self.recorded_slots(|grant| grant.above > epoch && grant.target != claimant);
        let granted = self.granted_up_to(epoch).and(&self.myself.slots);
        // These slots go to the claimant even if their owner's epoch is not lower: the owner has stopped claiming them,
        // or is this node and has granted them.
        let yielded = unclaimed.without(&outdated).or(&granted);
        let mut taken = claimed.clone();
        let mut lost = SlotSet::default();
        for owner in self.nodes_mut().filter(|node| node.id != claimant) {
            if !owner.slots.meets(claimed) {
                continue;
            }
            let mut contested = owner.slots.and(claimed);
            if owner.epoch >= epoch {
                taken = taken.without(&contested.without(&yielded));
                contested = contested.and(&yielded);
            }
            owner.slots = owner.slots.without(&contested);
            if Some(owner.id) == mine {
                lost = contested;
            }
        }
        self.note_missed_import(claimant, &taken);
        let Some(node) = self.node_mut(claimant) else { return };
        node.slots = node.slots.or(&taken);
        // Slots that the claimant no longer claims stay listed for it until their new owner's claim arrives.
        // Unassigning them would take the cluster down in the meantime.
        let given_up = node.slots.without(claimed);
        self.unclaimed = unclaimed.without(&taken).or(&given_up).or(&withheld);
        self.close_grants();
        // The keys of a lost slot are deleted, unless a key-by-key migration may have left their only copy on this
        // node. This must precede the removal of the migrations below, which `slots_at_risk` reads.
        let reopened = self.reopen_imports(now, claimant, &lost);
        let at_risk = self.slots_at_risk(claimant, &lost.without(&reopened));
        let stranded = self.strand(&at_risk).or(&reopened);
        self.mark_seized(&lost.without(&stranded));
        self.end_taken_over();
        self.redirect_imports(claimant, &taken);
        self.moves.retain(|&slot, one| matches!(one, Move::From(_)) || !taken.contains(slot));
        let importance =
            if lost.is_empty() { UnsavedChanges::Recoverable } else { UnsavedChanges::Critical };
        self.changed(importance);
        self.role_changed();
        // A replica would discard the keys of stranded slots in its full sync.
        let is_bare = stranded.is_empty()
            && self.my_primary().is_some_and(|primary| primary.slots.is_empty());
        // A claimant that has exactly the lost slots has replaced this shard's primary, so the setting does not apply.
        let may_move = self.settings.replicas_may_move || lost.len() == claimed.len();
        // The voters of a lossless shard stay in it, and their ledger can win the slots back.
        let may_move = may_move && !self.has_lossless_primary();
        let next = self.primary_of_own_shard().or(may_move.then_some(claimant));
        if let Some(next) =
            next.filter(|_| !lost.is_empty() && is_bare && self.shard_role.is_none())
        {
            self.log(
                Level::Notice,
                format!("Another primary has taken over all slots; replicating from {next}"),
            );
            self.follow(now, next);
        } else if self.myself.is_primary() {
            if !lost.is_empty() && is_bare && self.shard_role.is_none() {
                self.log_empty_primary(claimant);
            }
            self.lose_slots(&lost.without(&stranded));
            self.take_abandoned(now, claimant, &given_up);
        } else {
            // A replica leaves the deletion to its primary, and only records the slots in which any keys are stale.
            self.left = self.left.or(&lost.without(&at_risk));
        }
    }

    /// Returns the other node that serves this node's shard. After a failover, its slots can differ from those that
    /// this node last knew.
    pub(crate) fn primary_of_own_shard(&self) -> Option<NodeId> {
        let shard = self.shard_of(&self.myself);
        let serves =
            |node: &&Node| node.id != self.myself.id && node.is_primary() && !node.slots.is_empty();
        self.nodes().filter(serves).find(|node| self.shard_of(node) == shard).map(|node| node.id)
    }

    /// Makes this primary, whose last slot has moved to `owner`, a replica of `owner` if the settings allow it.
    pub(crate) fn leave_last_slot(&mut self, now: Millis, owner: NodeId) {
        if !self.settings.replicas_may_move {
            return self.log_empty_primary(owner);
        }
        let text = format!("The slots of this shard have a new owner; replicating from {owner}");
        self.log(Level::Notice, text);
        self.follow(now, owner);
    }

    /// Logs that this primary has migrated its last slot to `owner` and remains a primary.
    pub(crate) fn log_empty_primary(&mut self, owner: NodeId) {
        let owner = self.display_name(owner);
        let text = format!(
            "Node {owner} has taken over the last slot of this node; I am now an empty primary"
        );
        self.log(Level::Notice, text);
    }

    /// Resolves an epoch collision between two primaries: the one with the smaller ID increments its epoch.
    fn fix_epoch_collision(&mut self, now: Millis, id: NodeId) {
        let Some(peer) = self.peers.get(&id) else { return };
        let collide = self.myself.is_primary()
            && peer.is_primary()
            && peer.epoch == self.myself.epoch
            && self.myself.id < id;
        // A new epoch on a replaced primary could exceed that of its successor. A later heartbeat repeats this check.
        if collide && !self.may_be_replaced(now) {
            self.raise_epoch(now);
            let epoch = self.myself.epoch;
            self.log(
                Level::Verbose,
                format!(
                    "Node {id} has the same config epoch as this node; advancing to epoch {epoch}"
                ),
            );
        }
    }

    /// Gives this node a config epoch higher than any that it has seen, and broadcasts it.
    pub(crate) fn raise_epoch(&mut self, now: Millis) {
        self.take_next_epoch();
        self.broadcast_state(now);
    }

    /// Like [`Cluster::raise_epoch`], without the broadcast.
    pub(crate) fn take_next_epoch(&mut self) {
        self.current_epoch = self.current_epoch.saturating_add(1);
        self.myself.epoch = self.current_epoch;
        self.changed(UnsavedChanges::Critical);
    }

    /// Becomes a replica of `primary`, unless this node's lossless shard decides its role.
    pub(crate) fn follow(&mut self, now: Millis, primary: NodeId) {
        self.mark_orphaned_keys();
        if self.shard_role.is_none() {
            self.become_replica(now, primary);
        }
    }

    pub(crate) fn become_replica(&mut self, now: Millis, primary: NodeId) {
        self.myself.role = Role::Replica(Some(primary));
        self.myself.shard = None;
        self.myself.takes_replicas = false;
        self.myself.slots = SlotSet::default();
        self.left = SlotSet::default();
        self.moves.clear();
        self.finish_role_change(now);
        if let Some(primary) = self.peers.get_mut(&primary) {
            primary.takes_replicas = true;
        }
    }

    /// Becomes a primary.
    pub(crate) fn lead(&mut self, now: Millis) {
        self.data_of = self.shard_of(&self.myself);
        self.myself.shard = Some(self.data_of);
        (self.myself.role, self.health_state.is_promotion_unsaved) = (Role::Primary, true);
        self.finish_role_change(now);
    }

    /// Handles a role change: cancels any election or manual failover of the previous role, and broadcasts the new
    /// role.
    fn finish_role_change(&mut self, now: Millis) {
        self.election = None;
        self.order = None;
        self.failover_pause = None;
        self.changed(UnsavedChanges::Critical);
        self.role_changed();
        self.broadcast_state(now);
    }
}
