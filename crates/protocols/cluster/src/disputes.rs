//! Slots that the ledger of a lossless shard owns, and that another shard claims too. That takes a disaster.
//!
//! The shard with the lower [version](crate::versions) gives the slots up. Versions cannot decide if both are 0, or if the
//! other shard is asynchronous. Either shard may then have acknowledged writes, so the slots are *contested*: a lossless shard
//! retains their keys without serving them, until one of the two claims ends.

use crate::LinkId;
use crate::action::Level;
use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::slots::SlotSet;
use crate::versions::SlotVersions;
use crate::wire::{Extension, Header};
use base::NodeId;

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

    /// Returns the slots of this node's ledger that running primaries of other shards claim without a version. `counts`
    /// selects those primaries.
    pub(crate) fn slots_contested_by(&self, counts: impl Fn(&Node) -> bool) -> SlotSet {
        let Some(ledger) = self.ledger() else { return SlotSet::default() };
        let is_rival = |peer: &&Node| {
            peer.unversioned.meets(&ledger.owned)
                && self.shard_of(peer) != self.shard_of(&self.myself)
                && counts(peer)
        };
        self.running_peers().filter(is_rival).fold(SlotSet::default(), |all, peer| {
            let decided = ledger.versions.slots(|version| peer.is_lossless && version > 0);
            all.or(&peer.unversioned.and(&ledger.owned).without(&decided))
        })
    }

    /// Stops serving the contested slots, and resumes those whose other claim has ended.
    pub(crate) fn find_contested(&mut self) {
        let slots = self.slots_contested_by(|_| true);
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

    /// Gives up `slots` in favor of the shard that contests them. Returns false if some are not contested.
    pub(crate) fn concede(&mut self, slots: &SlotSet) -> bool {
        let is_contested = slots.without(&self.contested).is_empty();
        if is_contested {
            self.superseded = self.superseded.or(slots);
        }
        is_contested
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
