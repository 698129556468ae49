//! Slots that the ledger of a lossless shard owns, and that another shard claims too. That takes a disaster.
//!
//! The shard with the lower [version](crate::versions) gives the slots up. Versions cannot decide if both are 0, or if the
//! other shard is asynchronous. Either shard may then have acknowledged writes, so the slots are *contested*: a lossless shard
//! retains their keys without serving them, until one of the two claims ends.
//!
//! An asynchronous primary deletes the keys of a slot that it loses on the bus, so epochs must not end a contest with one. The
//! lossless primary withdraws its claim as soon as it has seen the other. Until then, the asynchronous shard ignores it.

use crate::LinkId;
use crate::action::Level;
use crate::command::ErrorText;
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
        self.myself.slots.without(&ledger.owned.without(&self.superseded.or(&self.contested)))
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
        let theirs = theirs.unwrap_or(&none);
        let Some(peer) = self.peers.get_mut(&id).filter(|_| self.shard_role.is_some()) else {
            return;
        };
        let unversioned = if peer.is_lossless || header.primary.is_some() {
            theirs.slots(|version| version == 0)
        } else {
            header.slots.clone()
        };
        if (&peer.versions, &peer.unversioned) != (theirs, &unversioned) {
            (peer.versions, peer.unversioned) = (theirs.clone(), unversioned);
            self.find_superseded();
            self.find_contested();
        }
    }

    fn running_peers(&self) -> impl Iterator<Item = &Node> {
        self.peers.values().filter(|peer| matches!(peer.health, Health::Fine))
    }

    /// Stops serving the slots that a running shard owns with a higher version. Former owners do not count, because a
    /// primary of an older release acquires slots without a version.
    pub(crate) fn find_superseded(&mut self) {
        let slots = self.ledger().map_or_else(SlotSet::default, |ledger| {
            let superseded =
                |peer: &Node| ledger.versions.superseded(&ledger.owned, &peer.versions);
            let each = self.running_peers().map(superseded);
            each.fold(self.superseded.and(&ledger.owned), |all, slots| all.or(&slots))
        });
        let new = slots.without(&self.superseded);
        if !new.is_empty() {
            self.log(
                Level::Warning,
                format!("Giving up the slots {new}, which another shard has acquired later"),
            );
            self.role_changed();
        }
        self.superseded = slots;
    }

    /// Returns whether another primary of the shard of `node` has a higher epoch, which makes the claims of `node` stale.
    fn is_replaced(&self, node: &Node) -> bool {
        let shard = self.shard_of(node);
        self.nodes().any(|other| {
            other.is_voter() && other.epoch > node.epoch && self.shard_of(other) == shard
        })
    }

    /// Returns the slots of this node's ledger that the primaries of other shards claim without a version.
    fn rival_claims(&self) -> SlotSet {
        let Some(ledger) = self.ledger() else { return SlotSet::default() };
        let is_rival = |peer: &&Node| {
            peer.unversioned.meets(&ledger.owned)
                && self.shard_of(peer) != self.shard_of(&self.myself)
                && (peer.is_lossless || !self.is_replaced(peer))
        };
        self.peers.values().filter(is_rival).fold(SlotSet::default(), |all, peer| {
            let claimed = peer.unversioned.and(&ledger.owned);
            all.or(&match (peer.health, peer.is_lossless) {
                (Health::Fine, true) => {
                    claimed.without(&ledger.versions.slots(|version| version > 0))
                }
                (Health::Fine, false) => claimed,
                (_, true) => SlotSet::default(),
                // It would delete its keys if it returned to a newer claim.
                (_, false) => claimed.and(&self.contested),
            })
        })
    }

    /// Assigns the slots that an asynchronous primary contests to that node, which then gets their clients.
    pub(crate) fn withdraw_contested(&mut self) {
        for peer in self.peers.values_mut().filter(|peer| peer.is_primary() && !peer.is_lossless) {
            let slots = self.myself.slots.and(&self.contested).and(&peer.unversioned);
            self.myself.slots = self.myself.slots.without(&slots);
            peer.slots = peer.slots.or(&slots);
        }
    }

    /// Returns the slots that this asynchronous shard does not yield to `claimant`, whatever their epochs are.
    ///
    /// No slots migrate to a lossless shard from here. They can have been reassigned only while this shard was absent, and a
    /// node that has just been added can have any history.
    pub(crate) fn defended_against(&self, now: Millis, claimant: NodeId) -> SlotSet {
        let claimant = self.peers.get(&claimant).filter(|peer| peer.is_lossless);
        let Some((claimant, mine)) = claimant.zip(self.my_primary()) else {
            return SlotSet::default();
        };
        let is_new = claimant.added.is_some_and(|at| now.since(at) < self.twice_the_timeout());
        let defends = self.shard_role.is_none()
            && !self.is_lossless_shard(mine)
            && self.shard_of(claimant) != self.shard_of(mine)
            && !self.is_replaced(mine)
            && (is_new || !self.may_be_replaced(now));
        if defends {
            mine.slots.without(&self.unclaimed).without(&self.granted_up_to(u64::MAX))
        } else {
            SlotSet::default()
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
        if slots.is_empty() || slots != self.abandoned.0 {
            self.abandoned = (slots, now);
        } else if now.since(self.abandoned.1) > self.twice_the_timeout() {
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
        let slots = self.rival_claims();
        let new = slots.without(&self.contested);
        if !new.is_empty() {
            let text = format!(
                "Not serving the slots {new}, because another shard serves them too. If this persists, run CLUSTER \
                 DELSLOTSRANGE on the primary whose keys are outdated"
            );
            self.log(Level::Warning, text);
        }
        if slots != self.contested {
            self.contested = slots;
            self.role_changed();
        }
    }

    /// Returns the contested slots.
    pub fn contested_slots(&self) -> &SlotSet {
        &self.contested
    }

    /// Starts to give up `slots` in favor of the shard that contests them. Fails unless all are contested.
    pub(crate) fn concede(&mut self, slots: &SlotSet) -> Result<(), ErrorText> {
        if self.ledger().is_none() {
            let primary = self.followed().map(|at| format!(", {at}")).unwrap_or_default();
            return Err(format!(
                "Only the primary of a lossless shard gives up slots. Run the command on the primary{primary}"
            ));
        }
        if slots.without(&self.contested).is_empty() {
            self.superseded = self.superseded.or(slots);
            return Ok(());
        }
        let contested =
            if self.contested.is_empty() { "none".to_owned() } else { self.contested.to_string() };
        Err(format!(
            "A lossless primary gives up only slots that another shard contests (now: {contested}). To move others, use CLUSTER MIGRATESLOTS"
        ))
    }

    /// Returns the slots that the ledger of this primary must give up.
    pub fn superseded_slots(&self) -> Option<&SlotSet> {
        Some(&self.superseded).filter(|slots| self.is_ledger_current && !slots.is_empty())
    }

    /// Schedules the deletion of the keys in `slots`, before the ledger gives them up.
    pub fn handle_yielded(&mut self, slots: &SlotSet) {
        self.lose_slots(slots);
    }
}
