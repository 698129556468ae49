//! Slots that the ledger of a lossless shard owns, and that another shard claims too. That takes a disaster.
//!
//! The shard with the lower [version](crate::versions) gives the slots up. Versions cannot decide if they are equal, or if the
//! other shard is asynchronous. Nor does version 0, which means unknown, show that keys are outdated. The slots are then
//! *contested*: a lossless shard retains their keys without serving them. Its ledger records the contest, which ends only when
//! the other shard reports that it no longer owns the slots, or is forgotten.
//!
//! An asynchronous primary deletes the keys of a slot that it loses on the bus, so epochs must not end a contest with one. The
//! lossless primary withdraws its claim as soon as it has seen the other. Until then, the asynchronous shard ignores it.

use crate::LinkId;
use crate::action::Level;
use crate::command::ErrorText;
use crate::ledger::{Contests, Ledger};
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Health, Node};
use crate::slots::SlotSet;
use crate::versions::SlotVersions;
use crate::wire::{Extension, Header};
use base::{Millis, NodeId};

impl Cluster {
    /// Returns the slots that the bus assigns to this node, but that it must not serve.
    pub(crate) fn disputed_slots(&self) -> SlotSet {
        let Some(ledger) = self.ledger() else { return SlotSet::default() };
        self.myself
            .slots
            .without(&ledger.owned.without(&self.disputes.superseded.or(&self.contested_slots())))
    }

    /// Returns whether this primary serves exactly the slots of its ledger, and no export can add any.
    pub(crate) fn is_ledger_settled(&self) -> bool {
        self.disputes.contests.is_empty()
            && self.disputes.superseded.is_empty()
            && self.ledger().is_some_and(|ledger| {
                ledger.exports.is_empty() && ledger.owned == self.myself.slots
            })
    }

    /// Sets whether this primary has a lease, and its ledger is committed. Only then may other shards rely on its versions.
    pub fn set_ledger_current(&mut self, is_current: bool) {
        self.is_ledger_current = is_current;
    }

    /// Returns the versions to send on `link`.
    pub(crate) fn versions_for(&self, link: LinkId) -> Option<Extension> {
        let is_meant = self.is_ledger_current && self.links.get(&link)?.is_redoubt;
        let ledger = self.ledger().filter(|ledger| is_meant && !ledger.owned.is_empty())?;
        Some(Extension::Versions(ledger.versions.complete(&ledger.owned)))
    }

    /// Records the claims in a heartbeat of `id`. A replica retains them for the time at which it is elected.
    pub(crate) fn process_versions(
        &mut self,
        id: NodeId,
        header: &Header,
        extensions: &[Extension],
    ) {
        let none = SlotVersions::default();
        let theirs = extensions
            .iter()
            .find_map(|one| if let Extension::Versions(all) = one { Some(all) } else { None });
        let Some(peer) = self.peers.get_mut(&id).filter(|_| self.shard_role.is_some()) else {
            return;
        };
        // Without versions, only the header can list all slots of the shard. That of a lossless primary does so only
        // while it matches the ledger.
        let is_complete = header.primary.is_none() && (peer.ledger_owns || !peer.is_lossless);
        let reported = theirs
            .map(|all| all.slots(|_| true))
            .or_else(|| is_complete.then(|| header.slots.clone()));
        let theirs = theirs.unwrap_or(&none);
        if (&peer.versions, &peer.reported_slots) != (theirs, &reported) {
            peer.versions.clone_from(theirs);
            peer.reported_slots = reported;
            self.find_superseded();
            self.find_contested();
        }
    }

    /// Records the slots of `id`, if that node is the primary of another lossless shard.
    pub(crate) fn note_lossless_slots(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get(&id).filter(|peer| peer.is_lossless)
            && self.is_in_other_shard(peer)
            && !peer.slots.without(&self.disputes.once_lossless).is_empty()
        {
            self.disputes.once_lossless = self.disputes.once_lossless.or(&peer.slots);
            self.changed(UnsavedChanges::Recoverable);
        }
    }

    pub(crate) fn is_in_other_shard(&self, node: &Node) -> bool {
        self.shard_of(node) != self.shard_of(&self.myself)
    }

    /// Returns the running primaries of other shards that have reported all their slots, with those slots.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (&Node, &SlotSet)> {
        let others = self.running_peers().filter(|peer| self.is_in_other_shard(peer));
        others.filter_map(|peer| Some((peer, peer.reported_slots.as_ref()?)))
    }

    fn running_peers(&self) -> impl Iterator<Item = &Node> {
        self.peers.values().filter(|peer| matches!(peer.health, Health::Fine))
    }

    /// Stops serving the slots that a running shard owns with a higher version. Former owners do not count, because a
    /// primary of an older release acquires slots without a version.
    pub(crate) fn find_superseded(&mut self) {
        let slots = self.ledger().map_or_else(SlotSet::default, |ledger| {
            let each = self.reports().map(|(peer, _)| {
                // The own version must be lower and known. Version 0 leads to a contest instead.
                ledger.versions.compare(&ledger.owned, &peer.versions, |own, theirs| {
                    (1..theirs).contains(&own)
                })
            });
            each.fold(self.disputes.superseded.and(&ledger.owned), |all, slots| all.or(&slots))
        });
        let new = slots.without(&self.disputes.superseded);
        if !new.is_empty() {
            self.log(
                Level::Warning,
                format!("Giving up the slots {new}, which another shard has acquired later"),
            );
            self.role_changed();
        }
        self.disputes.superseded = slots;
    }

    /// Returns whether another primary of the shard of `node` has a higher epoch, which makes the claims of `node` stale.
    fn is_replaced(&self, node: &Node) -> bool {
        let shard = self.shard_of(node);
        self.nodes().any(|other| {
            other.is_voter() && other.epoch > node.epoch && self.shard_of(other) == shard
        })
    }

    /// Returns the slots of `ledger` that `peer`, a node of another shard, contests.
    fn contested_by(&self, ledger: &Ledger, peer: &Node) -> SlotSet {
        let is_current = |node: &Node| node.is_lossless || !self.is_replaced(node);
        let mut earlier = self.disputes.contests.get(&peer.id).cloned().unwrap_or_default();
        if ledger.is_recovering {
            // The ledger may have missed the export of these slots.
            earlier = earlier.or(&self.claims_of(peer));
        }
        earlier = earlier.and(&ledger.owned);
        // A recorded contest ends only for the slots that the other shard now omits from its report. Without a report,
        // that shard may still serve them.
        if !earlier.is_empty() {
            let of_shard = self
                .reports()
                .filter(|(node, _)| self.shard_of(node) == self.shard_of(peer) && is_current(node));
            if let Some(all) =
                of_shard.map(|(_, slots)| slots.clone()).reduce(|all, slots| all.or(&slots))
            {
                earlier = earlier.and(&all);
            }
        }
        let claimed = peer.reported_slots.as_ref().filter(|slots| {
            peer.health == Health::Fine && slots.meets(&ledger.owned) && is_current(peer)
        });
        earlier.or(&match claimed {
            None => SlotSet::default(),
            Some(_) if peer.is_lossless => {
                ledger
                    .versions
                    .compare(&ledger.owned, &peer.versions, |own, theirs| own == 0 || own == theirs)
            }
            Some(slots) => slots.and(&ledger.owned),
        })
    }

    /// Assigns the slots that an asynchronous shard contests to its primary, which then gets their clients. Returns the
    /// contested slots that this node must not claim, because two ledgers would outbid each other forever.
    pub(crate) fn withdraw_contested(&mut self) -> SlotSet {
        // A replica inherits the slots of its primary when it is promoted.
        let holder = self.my_primary().map_or(self.myself.id, |node| node.id);
        let mut ceded = SlotSet::default();
        for (id, slots) in self.disputes.contests.clone() {
            // A node that has sent no heartbeat since this one started counts as asynchronous.
            let Some(rival) = self.peers.get(&id).filter(|peer| !peer.is_lossless) else {
                continue;
            };
            let owner = rival.primary().unwrap_or(id);
            ceded = ceded.or(&slots);
            let Some(holder) = self.node_mut(holder).filter(|node| node.slots.meets(&slots)) else {
                continue;
            };
            let held = holder.slots.and(&slots);
            holder.slots = holder.slots.without(&slots);
            if let Some(owner) = self.peers.get_mut(&owner).filter(|node| node.is_primary()) {
                owner.slots = owner.slots.or(&held);
            }
            self.role_changed();
        }
        let others = self.peers.values().filter(|peer| self.is_in_other_shard(peer));
        others.fold(ceded, |all, peer| all.or(&self.claims_of(peer))).and(&self.contested_slots())
    }

    /// Returns the slots that this asynchronous shard does not yield to `claimant`, whatever their epochs are.
    ///
    /// No slots migrate to a lossless shard from here. They can have been reassigned only while this shard was absent, and a
    /// node that has just been added can have any history. Slots that come from a lossless shard were taken after its loss.
    pub(crate) fn defended_against(&self, now: Millis, claimant: NodeId) -> SlotSet {
        let claimant = self.peers.get(&claimant).filter(|peer| peer.is_lossless);
        let Some((claimant, mine)) = claimant.zip(self.my_primary()) else {
            return SlotSet::default();
        };
        let is_new = claimant.added.is_some_and(|at| now.since(at) < self.twice_the_timeout());
        let defends = self.shard_role.is_none()
            && !self.is_lossless_shard(mine)
            && self.shard_of(claimant) != self.shard_of(mine)
            && !self.is_replaced(mine);
        if !defends {
            return SlotSet::default();
        }
        let slots = mine.slots.without(&self.unclaimed).without(&self.granted_up_to(u64::MAX));
        // With a lease, this shard cannot have been absent. Without one, it defends only the slots of a lost lossless
        // shard.
        if is_new || !self.may_be_replaced(now) {
            slots
        } else {
            slots.and(&self.disputes.once_lossless)
        }
    }

    /// Unassigns the slots that lossless shards have released, and that no node has claimed for twice the node timeout.
    /// That happens if both sides of a contest concede. A node that is not running may be their owner.
    pub(crate) fn expire_abandoned(&mut self, now: Millis) {
        let mut slots = SlotSet::default();
        if !self.unclaimed.is_empty() && self.running_peers().count() == self.peers.len() {
            let lossless = self.peers.values().filter(|peer| peer.is_lossless);
            slots = lossless.fold(slots, |all, peer| all.or(&peer.slots)).and(&self.unclaimed);
        }
        if slots.is_empty() || slots != self.disputes.abandoned.0 {
            self.disputes.abandoned = (slots, now);
        } else if now.since(self.disputes.abandoned.1) > self.twice_the_timeout() {
            for peer in self.peers.values_mut() {
                peer.slots = peer.slots.without(&slots);
            }
            self.unclaimed = self.unclaimed.without(&slots);
            self.log(
                Level::Warning,
                format!("No shard owns the slots {slots}. Run --cluster fix to assign them"),
            );
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
    }

    /// Stops serving the contested slots, and resumes those whose other claim has ended.
    pub(crate) fn find_contested(&mut self) {
        let contests = self.ledger().map_or_else(Contests::new, |ledger| {
            let others = self.peers.values().filter(|peer| self.is_in_other_shard(peer));
            let each = others.map(|peer| (peer.id, self.contested_by(&ledger, peer)));
            each.filter(|(_, slots)| !slots.is_empty()).collect()
        });
        if contests == self.disputes.contests {
            return;
        }
        let before = self.contested_slots();
        self.disputes.contests = contests;
        self.role_changed();
        let new = self.contested_slots().without(&before);
        if !new.is_empty() {
            let text = format!(
                "Not serving the slots {new}, because another shard serves them too. If this persists, run CLUSTER \
                 DELSLOTSRANGE on the primary whose keys are outdated"
            );
            self.log(Level::Warning, text);
            // A contest ends if its node is unknown after a restart.
            self.changed(UnsavedChanges::Critical);
        }
    }

    /// Returns the contested slots.
    pub fn contested_slots(&self) -> SlotSet {
        self.disputes.contests.values().fold(SlotSet::default(), |all, slots| all.or(slots))
    }

    /// Starts to give up `slots` in favor of the shard that contests them. Fails unless all are contested.
    pub(crate) fn concede(&mut self, slots: &SlotSet) -> Result<(), ErrorText> {
        let Some(ledger) = self.ledger() else {
            let primary = self.followed().map(|at| format!(", {at}")).unwrap_or_default();
            return Err(format!(
                "Only the primary of a lossless shard gives up slots. Run the command on the primary{primary}"
            ));
        };
        // A shard without a version does not serve the slots, but its keys may be the newer ones.
        let unversioned =
            self.reports().map(|(peer, _)| peer.versions.slots(|version| version == 0));
        let contested = unversioned
            .fold(self.contested_slots(), |all, slots| all.or(&slots))
            .and(&ledger.owned);
        if slots.without(&contested).is_empty() {
            self.disputes.superseded = self.disputes.superseded.or(slots);
            return Ok(());
        }
        let contested =
            if contested.is_empty() { "none".to_owned() } else { contested.to_string() };
        Err(format!(
            "A lossless primary gives up only slots that another shard contests (now: {contested}). To move others, use CLUSTER MIGRATESLOTS"
        ))
    }

    /// Returns the slots that the ledger of this primary must give up.
    pub fn superseded_slots(&self) -> Option<&SlotSet> {
        Some(&self.disputes.superseded).filter(|slots| self.is_ledger_current && !slots.is_empty())
    }

    /// Schedules the deletion of the keys in `slots`, before the ledger gives them up.
    pub fn handle_yielded(&mut self, slots: &SlotSet) {
        self.lose_slots(slots);
    }
}
