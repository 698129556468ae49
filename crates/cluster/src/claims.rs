//! Whose a slot is: who claims it under the highest epoch.
//!
//! Each primary tells its slots in every header. A claim counts if nobody has the slot, if who has it claims it no
//! more, or if it did so under a lower epoch. Everybody who sees the same claims comes to the same map.

use crate::action::Level;
use crate::machine::{Cluster, Unsaved};
use crate::moves::Move;
use crate::node::{Node, Role};
use crate::slots::SlotSet;
use crate::wire::{Body, Header, Marks, Message};
use base::{Millis, NodeId};

impl Cluster {
    /// A known node says whom it follows.
    pub(crate) fn hear_role(&mut self, now: Millis, id: NodeId, header: &Header) {
        let role = header.primary.map_or(Role::Primary, |primary| Role::Replica(Some(primary)));
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // A header from before the sender's promotion can arrive late on its other connection. It attributes the sender's
        // slots to the former primary, under a lower epoch. Accepting it would leave those slots without an owner.
        let predates_promotion = header.primary.is_some()
            && header.marks.has(Marks::MOVES)
            && header.epoch < peer.epoch
            && header.slots.meets(&peer.slots);
        if peer.role != role && !predates_promotion {
            let before = std::mem::replace(&mut peer.role, role);
            let slots = std::mem::take(&mut peer.slots);
            self.bequeath(header.primary, &slots.and(&header.slots));
            match (before, role) {
                (Role::Replica(Some(former)), Role::Primary) => {
                    self.succeed(former, id, &header.slots);
                }
                (Role::Primary, Role::Replica(Some(heir))) => self.redirect_moves(id, heir),
                _ => {}
            }
            if let Some(primary) = header.primary.and_then(|id| self.node_mut(id)) {
                primary.takes_replicas = true;
            }
            self.changed(Unsaved::Knowledge);
            self.duty_changed();
        }
        self.leave_other_replica(now);
    }

    /// A primary has turned replica: what its new primary claims is that one's. Were these slots free until it says so
    /// itself, they would be out of service.
    fn bequeath(&mut self, heir: Option<NodeId>, slots: &SlotSet) {
        let heir = heir.and_then(|id| self.peers.get_mut(&id)).filter(|heir| heir.is_primary());
        if let Some(heir) = heir {
            heir.slots = heir.slots.or(slots);
            let id = heir.id;
            self.redirect_imports(id, slots);
        }
    }

    /// A replica has become a primary: the successor of the one that it has followed, if it claims slots of that one.
    fn succeed(&mut self, former: NodeId, heir: NodeId, claimed: &SlotSet) {
        if self.node(former).is_some_and(|former| former.slots.meets(claimed)) {
            self.redirect_moves(former, heir);
        }
    }

    /// Slots that this node imports come from whoever has them now.
    fn redirect_imports(&mut self, owner: NodeId, slots: &SlotSet) {
        for (&slot, one) in &mut self.moves {
            if matches!(one, Move::From(_)) && slots.contains(slot) {
                *one = Move::From(owner);
            }
        }
    }

    /// Whoever follows a replica follows its primary instead.
    fn leave_other_replica(&mut self, now: Millis) {
        let of_mine = self.my_primary().and_then(Node::primary);
        if let Some(next) = of_mine.filter(|&next| next != self.myself.id)
            && !self.myself.is_primary()
            && self.peers.contains_key(&next)
        {
            let name = self.called(next);
            self.log(
                Level::Notice,
                format!(
                    "I'm a sub-replica! Reconfiguring myself as a replica of grandmaster {name}"
                ),
            );
            self.follow(now, next);
        }
    }

    /// A known node tells which slots it has, or its primary.
    pub(crate) fn hear_slots(&mut self, now: Millis, id: NodeId, header: &Header) {
        let is_stale = self.hear_epoch(id, header);
        self.confirm(id, header);
        let Some(peer) = self.peers.get(&id) else { return };
        let known = if peer.is_primary() {
            Some(peer)
        } else {
            peer.primary().and_then(|id| self.node(id))
        };
        let is_news =
            |known: &Node| known.slots != header.slots || header.slots.meets(&self.unclaimed);
        if known.is_some_and(is_news) {
            if peer.is_primary() && !is_stale {
                self.take_claims(now, id, &header.slots);
            }
            self.correct(id, header);
        }
        self.part_epochs(now, id);
    }

    /// Takes the epoch of a primary, which counts only together with its slots. True if the header is stale: a later one has come
    /// by the other connection. Of Redis that cannot be told, for it may come back with a lower epoch than it has said.
    fn hear_epoch(&mut self, id: NodeId, header: &Header) -> bool {
        // A replica tells the epoch of its primary.
        let peer = self.peers.get_mut(&id).filter(|_| header.primary.is_none());
        let Some(peer) = peer else { return false };
        let known = peer.epoch;
        if header.epoch > known {
            peer.epoch = header.epoch;
            self.changed(Unsaved::Knowledge);
        }
        header.epoch < known && header.marks.has(Marks::MOVES)
    }

    /// Tells a node whose slots those are that it claims wrongly, or believes to be its primary's.
    pub(crate) fn correct(&mut self, id: NodeId, header: &Header) {
        let is_newer = |owner: &&Node| {
            owner.id != id
                && owner.epoch > header.epoch
                && self.claims_of(owner).meets(&header.slots)
        };
        let updates: Vec<Body> = self
            .nodes()
            .filter(is_newer)
            .map(|owner| Body::Update {
                node: owner.id,
                epoch: owner.epoch,
                slots: self.claims_of(owner),
            })
            .collect();
        // Also where its pings are answered: a primary that is vouched for there must hear of its successor.
        let links = self.peers.get(&id).map(|peer| [peer.outbound, peer.inbound]);
        for update in updates {
            let message = Message::Full(Box::new(self.header()), update);
            for link in links.into_iter().flatten().flatten() {
                self.send(link, &message);
            }
        }
    }

    /// Somebody says whose slots are, who knows it under a higher epoch.
    pub(crate) fn hear_update(&mut self, now: Millis, id: NodeId, epoch: u64, slots: &SlotSet) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.epoch < epoch {
            peer.epoch = epoch;
            if let Role::Replica(Some(former)) = std::mem::replace(&mut peer.role, Role::Primary) {
                self.succeed(former, id, slots);
            }
            self.changed(Unsaved::Knowledge);
            self.duty_changed();
            self.take_claims(now, id, slots);
        }
    }

    /// `claimant`, another node, claims exactly these slots.
    fn take_claims(&mut self, now: Millis, claimant: NodeId, claimed: &SlotSet) {
        self.insist(now, claimant, claimed);
        let Some(epoch) = self.node(claimant).map(|node| node.epoch) else { return };
        let mine = self.my_primary().map(|primary| primary.id);
        let unclaimed = std::mem::take(&mut self.unclaimed);
        let yielded = unclaimed.or(&self.granted_up_to(epoch).and(&self.myself.slots));
        let (mut taken, mut lost) = (claimed.clone(), SlotSet::default());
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
        let Some(node) = self.node_mut(claimant) else { return };
        node.slots = node.slots.or(&taken);
        let given_up = node.slots.without(claimed);
        self.unclaimed = unclaimed.without(&taken).or(&given_up);
        let stranded = self.strand(claimant, &lost);
        self.end_taken_over();
        self.redirect_imports(claimant, &taken);
        self.moves.retain(|&slot, one| matches!(one, Move::From(_)) || !taken.contains(slot));
        self.changed(if lost.is_empty() { Unsaved::Knowledge } else { Unsaved::Promises });
        self.duty_changed();
        // A replica would discard the keys of stranded slots in its full sync.
        let is_bare = stranded.is_empty()
            && self.my_primary().is_some_and(|primary| primary.slots.is_empty());
        let may_move = self.settings.replicas_may_move || lost.len() == claimed.len();
        if !lost.is_empty() && is_bare && may_move {
            self.log(
                Level::Notice,
                format!(
                    "Configuration change detected. Reconfiguring myself as a replica of {claimant}"
                ),
            );
            self.follow(now, claimant);
        } else if self.myself.is_primary() {
            if !lost.is_empty() && is_bare {
                self.tell_bare(claimant);
            }
            self.lose_slots(&lost.without(&stranded));
            self.take_abandoned(now, claimant, &given_up);
        } else {
            self.left = self.left.or(&lost);
        }
    }

    /// Makes this primary, whose last slot has moved to `owner`, a replica of `owner` if the settings allow it.
    pub(crate) fn leave_last_slot(&mut self, now: Millis, owner: NodeId) {
        if !self.settings.replicas_may_move {
            return self.tell_bare(owner);
        }
        let text =
            format!("Configuration change detected. Reconfiguring myself as a replica of {owner}");
        self.log(Level::Notice, text);
        self.follow(now, owner);
    }

    /// Tells the log that this primary has given its last slot to `owner`, and follows nobody.
    pub(crate) fn tell_bare(&mut self, owner: NodeId) {
        let owner = self.called(owner);
        let text = format!("My last slot was migrated to node {owner}. I am now an empty primary.");
        self.log(Level::Notice, text);
    }

    /// Two primaries never keep one epoch: the one with the smaller id takes a new one.
    fn part_epochs(&mut self, now: Millis, id: NodeId) {
        let Some(peer) = self.peers.get(&id) else { return };
        let collide = self.myself.is_primary()
            && peer.is_primary()
            && peer.epoch == self.myself.epoch
            && self.myself.id < id;
        if collide && !self.may_be_replaced(now) {
            self.raise_epoch(now);
            let epoch = self.myself.epoch;
            self.log(
                Level::Verbose,
                format!(
                    "WARNING: configEpoch collision with node {id}. configEpoch set to {epoch}"
                ),
            );
        }
    }

    /// Puts this node's slots under an epoch that nobody has, as far as it knows, and tells everybody.
    pub(crate) fn raise_epoch(&mut self, now: Millis) {
        self.take_next_epoch();
        self.tell_news(now);
    }

    /// Like [`Cluster::raise_epoch`], without the broadcast.
    pub(crate) fn take_next_epoch(&mut self) {
        self.current_epoch = self.current_epoch.saturating_add(1);
        self.myself.epoch = self.current_epoch;
        self.changed(Unsaved::Promises);
    }

    /// Becomes a replica of `primary`.
    pub(crate) fn follow(&mut self, now: Millis, primary: NodeId) {
        self.myself.role = Role::Replica(Some(primary));
        self.myself.shard = None;
        self.myself.takes_replicas = false;
        self.myself.slots = SlotSet::default();
        self.left = SlotSet::default();
        self.moves.clear();
        self.change_office(now);
        if let Some(primary) = self.peers.get_mut(&primary) {
            primary.takes_replicas = true;
        }
    }

    /// Becomes a primary.
    pub(crate) fn lead(&mut self, now: Millis) {
        self.data_of = self.shard_of(&self.myself);
        self.myself.shard = Some(self.data_of);
        (self.myself.role, self.standing.is_new_in_office) = (Role::Primary, true);
        self.change_office(now);
    }

    /// The role is another: no vote, order or promise of the old one counts any more. All are told.
    fn change_office(&mut self, now: Millis) {
        self.election = None;
        self.order = None;
        self.yielding = None;
        self.changed(Unsaved::Promises);
        self.duty_changed();
        self.tell_news(now);
    }
}
