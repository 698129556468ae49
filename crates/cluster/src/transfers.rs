//! Slots that change hands as a whole, between two nodes of Redoubt: keys first, then the slots, at one instant.
//!
//! The source copies the keys to the target, which keeps them where no client finds them, and passes on what is written
//! meanwhile. When hardly anything is left it lets the clients of these slots wait, sends the rest, and *grants* the slots.
//! From then on the target alone decides: either it claims them under an epoch above all others, or it refuses for good.
//! Its replicas learn of the grant before it claims, so that whoever takes its place does so in its stead.
//!
//! Invariants:
//! - The source serves a granted slot to nobody before it has heard what has become of it.
//! - It does not win it back by an epoch that it takes for another reason (`granted.rs`).
//! - A target that has refused never claims: it may be asked again, on another connection, and answers the same.
//! - What is left of a transfer that broke off is dropped by whoever has it ([`Cluster::take_arrivals`]), before other keys
//!   of these slots may come.
//!
//! | breaks off | what comes of it |
//! |---|---|
//! | before the grant, whoever dies | the source goes on, the target drops what it has got |
//! | the source, behind it | the target claims if the grant has arrived; its epoch beats that of the source's successor; a source that is back in office asks it |
//! | the target, behind it | its successor claims if it knows of the grant; else it refuses when it is asked, as the target does when it is back without the slots |

use crate::action::Level;
use crate::machine::{Cluster, Unsaved};
use crate::node::Node;
use crate::slots::SlotSet;
use base::{HostPort, Millis, NodeId, RunId};
use std::collections::VecDeque;

/// Grants to its primary that a replica remembers.
const GRANTS_MAX: usize = 64;

/// How far a transfer has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The source has yet to begin.
    Waiting,
    /// It looks for the target.
    Connecting,
    /// It copies keys.
    Copying,
    /// It passes on what is written.
    Following,
    /// Clients of the slots wait until the target has everything.
    Holding,
    /// The target decides.
    Granted,
    /// At the target: keys arrive.
    Receiving,
    /// The slots are the target's.
    Done,
    /// They are still the source's.
    Failed,
    /// The same, since somebody wanted it so.
    Cancelled,
}

impl Phase {
    /// Whether it is over.
    pub fn is_last(self) -> bool {
        matches!(self, Phase::Done | Phase::Failed | Phase::Cancelled)
    }
}

/// Slots on their way.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) name: RunId,
    /// This node is the target.
    pub(crate) is_import: bool,
    pub(crate) slots: SlotSet,
    pub(crate) source: NodeId,
    pub(crate) target: NodeId,
    pub(crate) phase: Phase,
    /// Why it has failed.
    pub(crate) message: String,
    /// At the target: the client by whom the keys come, until its connection ends.
    pub(crate) client: Option<u64>,
    /// Wall time of its beginning, of the last phase, and of the last sign of the other node.
    pub(crate) created: Millis,
    pub(crate) updated: Millis,
    pub(crate) heard: Millis,
    /// For how long clients had to wait.
    pub(crate) held: Millis,
    /// The target may have claimed the slots, under this epoch at least.
    pub(crate) granted_above: Option<u64>,
    /// The slots are granted, and no driver asks what has become of them.
    pub(crate) is_unattended: bool,
}

impl Transfer {
    /// Whether nobody needs it any more but who asks what has been.
    fn is_forgettable(&self) -> bool {
        self.phase.is_last() && self.client.is_none() && !self.is_unattended
    }
}

/// What a driver is to carry out: at the source the whole transfer, at the target only to ask the source for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Errand {
    /// The name of the transfer, by which both nodes know it.
    pub name: RunId,
    /// Who has the slots.
    pub source: NodeId,
    /// Who is to have them.
    pub target: NodeId,
    /// What changes hands.
    pub slots: SlotSet,
    /// They were granted before, above this epoch: all that is left is to ask the target what has become of them.
    pub granted_above: Option<u64>,
}

/// What the server has to do with keys that have come with slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arrivals {
    /// The slots are this node's: their keys are to be brought to where clients find them. Answer with
    /// [`Cluster::handle_settled`].
    pub settle: SlotSet,
    /// The slots are not: their keys are to be dropped. Answer with [`Cluster::handle_dropped`], in this order.
    pub drop: SlotSet,
}

/// All transfers of a node.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// The newest first.
    pub(crate) known: VecDeque<Transfer>,
    /// Slots of this node whose keys are not yet where clients find them.
    unsettled: SlotSet,
    arrivals: Arrivals,
    /// What the server has yet to drop, as it was told: the oldest first.
    dropping: VecDeque<SlotSet>,
    /// What was granted to this node's primary, and above which epochs: the newest last.
    grants: VecDeque<(SlotSet, u64)>,
    /// What this node has taken over, until the source has said so.
    pub(crate) unconfirmed: Vec<Taken>,
}

/// Slots that this node has taken over by the transfer of that name, until the source has shown that it knows.
#[derive(Clone, Debug)]
pub(crate) struct Taken {
    pub(crate) name: RunId,
    pub(crate) source: NodeId,
    pub(crate) slots: SlotSet,
    pub(crate) at: Millis,
    /// This node has been out of touch since: it may have been replaced, and the source may have served the slots.
    pub(crate) has_lapsed: bool,
}

impl Transfers {
    /// Those that are not over, from here or to here.
    pub(crate) fn under_way(&self, imports: bool) -> impl Iterator<Item = &Transfer> {
        self.known.iter().filter(move |one| one.is_import == imports && !one.phase.is_last())
    }

    /// Those of the file begin when this process first learns the time.
    pub(crate) fn date_all(&mut self, unix: Millis) {
        for one in &mut self.known {
            (one.created, one.updated, one.heard) = (unix, unix, unix);
        }
    }

    fn get(&self, name: RunId) -> Option<&Transfer> {
        self.known.iter().find(|one| one.name == name)
    }

    fn get_mut(&mut self, name: RunId) -> Option<&mut Transfer> {
        self.known.iter_mut().find(|one| one.name == name)
    }

    fn drop_arrived(&mut self, slots: &SlotSet) {
        self.arrivals.drop = self.arrivals.drop.or(slots);
    }

    /// Whether keys of these slots that have come here are yet to be dropped: those that come now would go with them.
    pub(crate) fn is_dropping(&self, slots: &SlotSet) -> bool {
        self.dropping.iter().chain([&self.arrivals.drop]).any(|some| some.meets(slots))
    }
}

impl Cluster {
    /// Notes a transfer that has yet to begin.
    pub(crate) fn add_transfer(
        &mut self,
        name: RunId,
        slots: SlotSet,
        (source, target): (NodeId, NodeId),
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
            heard: now,
            held: Millis(0),
            granted_above: None,
            is_unattended: false,
        });
        &mut self.transfers.known[0]
    }

    /// The next transfer that waits for this node to begin, or to go on with it.
    pub fn next_errand(&mut self) -> Option<Errand> {
        let may_ask = !self.may_be_replaced(self.last_tick);
        let Transfers { known, unsettled, .. } = &mut self.transfers;
        let one = known.iter_mut().rev().find(|one| {
            // Slots that have just come go on when their keys are where they are looked for.
            let is_ready = || one.is_import || !one.slots.meets(unsettled);
            one.phase == Phase::Waiting && is_ready() || one.is_unattended && may_ask
        })?;
        let Transfer { name, source, target, granted_above, .. } = *one;
        let errand = Errand { name, source, target, slots: one.slots.clone(), granted_above };
        if !std::mem::take(&mut one.is_unattended) {
            self.enter_phase(name, Phase::Connecting, "");
        }
        Some(errand)
    }

    /// Where the other node of a transfer is, or whoever has taken its place.
    pub fn other_end(&self, name: RunId) -> Option<HostPort> {
        let one = self.transfers.get(name)?;
        let id = if one.is_import { one.source } else { one.target };
        let node = self.peers.get(&id)?;
        let is_in_office = |node: &Node| node.is_primary() && !node.has_failed();
        let replaces =
            |other: &&Node| is_in_office(other) && self.shard_of(other) == self.shard_of(node);
        let successor = self.peers.values().find(replaces).filter(|_| !is_in_office(node));
        let node = successor.unwrap_or(node);
        (!node.address.ip.is_empty())
            .then(|| HostPort::new(node.address.ip.clone(), node.address.port))
    }

    /// The source has come to `phase`, or is still there.
    ///
    /// # Errors
    /// It is to end, for this reason: somebody has cancelled it, or the nodes are not what they were.
    pub fn carry_on(&mut self, name: RunId, phase: Phase) -> Result<(), String> {
        let over = || Err("Cancelled".to_owned());
        let Some(one) = self.transfers.get(name) else { return over() };
        if one.phase.is_last() {
            return if one.phase == Phase::Done { Ok(()) } else { over() };
        }
        if !self.myself.is_primary() {
            return Err("This node is no primary any more".to_owned());
        }
        // Of granted slots the target may have passed some on.
        if one.phase != Phase::Granted && !one.slots.without(&self.myself.slots).is_empty() {
            return Err("Slots are no longer owned by source node".to_owned());
        }
        let is_fit = |id: &NodeId| self.peers.get(id).is_some_and(|peer| !peer.has_failed());
        if one.phase != Phase::Granted && !is_fit(&one.target) {
            return Err("The target node has failed".to_owned());
        }
        if one.phase != phase {
            self.enter_phase(name, phase, "");
        } else if let Some(one) = self.transfers.get_mut(name) {
            one.heard = self.facts.unix;
        }
        self.finish();
        Ok(())
    }

    /// The source gives its slots away, whose clients wait and of which the target has everything. Gives the epoch above
    /// which the target is to claim them; it is told once the file is saved.
    ///
    /// # Errors
    /// As [`Cluster::carry_on`].
    pub fn grant(&mut self, name: RunId) -> Result<u64, String> {
        self.carry_on(name, Phase::Granted)?;
        self.current_epoch = self.current_epoch.saturating_add(1);
        if let Some(one) = self.transfers.get_mut(name) {
            one.granted_above = Some(self.current_epoch);
        }
        self.changed(Unsaved::Promises);
        self.finish();
        Ok(self.current_epoch)
    }

    /// Whether slots that were granted are another's by now, as others say.
    pub fn is_taken_over(&self, name: RunId) -> bool {
        let is_gone = |one: &Transfer| !one.slots.meets(&self.myself.slots);
        self.transfers.get(name).is_some_and(|one| one.phase == Phase::Done || is_gone(one))
    }

    /// The target has the slots.
    pub fn handle_taken(&mut self, now: Millis, name: RunId) {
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
            self.changed(Unsaved::Promises);
            self.log(Level::Notice, format!("Slots {lost} are node {}'s now", one.target));
            if self.myself.slots.is_empty() && self.settings.replicas_may_move {
                self.log(
                    Level::Notice,
                    format!(
                        "Configuration change detected. Reconfiguring myself as a replica of {}",
                        one.target
                    ),
                );
                self.follow(now, one.target);
            } else {
                if self.myself.slots.is_empty() {
                    self.tell_bare(one.target);
                }
                self.lose_slots(&lost);
            }
            self.tell_news(now);
        }
        self.finish();
    }

    /// The transfer has come to nothing: clients of the slots go on here.
    pub fn handle_given_up(&mut self, now: Millis, name: RunId, why: &str) {
        let may_be_replaced = self.may_be_replaced(now);
        let Some(one) = self.transfers.get_mut(name) else { return };
        let was_granted = one.granted_above.is_some() && one.phase != Phase::Done;
        if was_granted && may_be_replaced {
            // It asks again when it may take a new epoch.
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
            // Should the target have claimed them and died before it could say so, its claim counts no more.
            self.raise_epoch(now);
        }
        self.finish();
    }

    /// The connection by which keys came here has ended: unless their slots have come as well, they are dropped.
    pub fn handle_import_ended(&mut self, name: RunId) {
        let known = &mut self.transfers.known;
        let Some(one) = known.iter_mut().find(|one| one.is_import && one.name == name) else {
            return;
        };
        // Others may bring keys of these slots by now.
        let is_news = one.client.take().is_some();
        if is_news && one.phase != Phase::Done {
            let slots = one.slots.clone();
            self.refuse_import(name, "Connection lost to source");
            self.transfers.drop_arrived(&slots);
            self.duty_changed();
            self.finish();
        }
    }

    /// Has all keys of these slots deleted that are here already: they must not mingle with those that come.
    pub(crate) fn clear_for_import(&mut self, slots: &SlotSet) {
        self.lost = self.lost.or(slots);
        self.transfers.drop_arrived(slots);
        self.duty_changed();
    }

    /// An import ends in vain, unless it is over. What has come is dropped when no more can come.
    pub fn refuse_import(&mut self, name: RunId, why: &str) {
        if self.transfers.get(name).is_some_and(|one| !one.phase.is_last()) {
            self.enter_phase(name, Phase::Failed, why);
            self.log(Level::Warning, format!("Slot migration {name} to this node failed: {why}"));
        }
    }

    /// Makes slots this node's that were granted to it.
    pub(crate) fn take_over(&mut self, now: Millis, name: RunId, above: u64) {
        let Some(one) = self.transfers.get(name) else { return };
        let (slots, source) = (one.slots.clone(), one.source);
        self.claim(&slots);
        let taken = Taken { name, source, slots: slots.clone(), at: now, has_lapsed: false };
        self.transfers.unconfirmed.push(taken);
        self.own_unsettled(&slots);
        self.enter_phase(name, Phase::Done, "");
        // Whoever replaces this node later is elected under a higher one, for the source has told everybody of `above`.
        let highest = self.nodes().map(|node| node.epoch).fold(above.saturating_sub(1), u64::max);
        self.myself.epoch = highest.saturating_add(1);
        self.current_epoch = self.current_epoch.max(self.myself.epoch);
        self.changed(Unsaved::Promises);
        self.tell_news(now);
        let epoch = self.myself.epoch;
        self.log(Level::Notice, format!("Took over slots {slots} under configEpoch {epoch}"));
    }

    /// Makes slots this node's, whosever they were.
    fn claim(&mut self, slots: &SlotSet) {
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

    fn own_unsettled(&mut self, slots: &SlotSet) {
        self.transfers.unsettled = self.transfers.unsettled.or(slots);
        self.transfers.arrivals.settle = self.transfers.arrivals.settle.or(slots);
        self.duty_changed();
    }

    /// Slots were granted to this node's primary, which is about to claim them above that epoch.
    pub fn note_grant(&mut self, slots: SlotSet, above: u64) {
        self.transfers.grants.push_back((slots, above));
        if self.transfers.grants.len() > GRANTS_MAX {
            self.transfers.grants.pop_front();
        }
    }

    /// This node has become a primary, or has started as one. Clients find keys in the slots of `found`. Those in `staged` have
    /// come with their slots: of some it owns the slots, or they were granted to whom it replaces; the others have come in
    /// vain.
    ///
    /// Whom it replaces may have claimed slots, and brought their keys to where clients find them, and nobody has heard of it.
    pub fn handle_promoted(&mut self, now: Millis, found: &SlotSet, staged: &SlotSet) {
        let (granted, void) = self.granted_to_predecessor();
        let granted = granted.and(&found.or(staged)).without(&self.myself.slots);
        if !granted.is_empty() {
            self.log(
                Level::Notice,
                format!("Taking slots {granted}, which were granted to my primary"),
            );
            self.claim(&granted);
            self.raise_epoch(now);
        }
        // Keys that come one by one are no remains.
        let kept = self.moves.keys().copied().collect::<SlotSet>().or(&self.myself.slots);
        self.lose_slots(&void.and(found).without(&kept));
        let own = staged.and(&self.myself.slots);
        self.own_unsettled(&own);
        self.transfers.drop_arrived(&staged.without(&own));
        self.finish();
    }

    /// What was granted to this node's last primary, and what of that has gone to somebody else since.
    fn granted_to_predecessor(&mut self) -> (SlotSet, SlotSet) {
        let grants = std::mem::take(&mut self.transfers.grants);
        let (mut granted, mut gone) = (SlotSet::default(), SlotSet::default());
        for (slots, above) in grants {
            let is_void = |node: &&Node| node.epoch > above && node.id != self.myself.id;
            let elsewhere = self.nodes().filter(is_void);
            let void = elsewhere.fold(SlotSet::default(), |all, node| all.or(&node.slots));
            granted = granted.or(&slots.without(&void));
            gone = gone.or(&slots.and(&void));
        }
        (granted, gone)
    }

    /// Whether slots that were granted to the primary which this node has replaced may still become its own.
    pub(crate) fn may_take_granted(&self, slots: &SlotSet) -> bool {
        self.transfers.grants.iter().any(|(granted, _)| granted.meets(slots))
    }

    /// What the server has to do with keys that came with slots, since this was asked last. Clients find them once the file
    /// says that the slots are this node's: should it die before, nobody has written there.
    pub fn take_arrivals(&mut self) -> Arrivals {
        let mut arrivals = std::mem::take(&mut self.transfers.arrivals);
        // Some may have gone again meanwhile.
        let gone = arrivals.settle.without(&self.myself.slots);
        arrivals.drop = arrivals.drop.or(&gone);
        arrivals.settle = arrivals.settle.without(&gone);
        self.transfers.unsettled = self.transfers.unsettled.without(&gone);
        if self.has_open_promises() {
            self.transfers.arrivals.settle = std::mem::take(&mut arrivals.settle);
        }
        if !arrivals.drop.is_empty() {
            self.transfers.dropping.push_back(arrivals.drop.clone());
        }
        arrivals
    }

    /// Whether keys wait until the file says that their slots are this node's.
    pub(crate) fn waits_to_settle(&self) -> bool {
        !self.transfers.arrivals.settle.is_empty()
    }

    /// The keys that were to be dropped first are gone.
    pub fn handle_dropped(&mut self) {
        self.transfers.dropping.pop_front();
    }

    /// The keys of these slots are where clients find them.
    pub fn handle_settled(&mut self, slots: &SlotSet) {
        self.transfers.unsettled = self.transfers.unsettled.without(slots);
        self.duty_changed();
        self.finish();
    }

    /// Own slots whose clients wait, since they leave or have just come.
    pub fn held_slots(&self) -> SlotSet {
        let is_held = |one: &&Transfer| matches!(one.phase, Phase::Holding | Phase::Granted);
        let leaving = self.transfers.under_way(false).filter(is_held);
        let held = leaving.fold(self.transfers.unsettled.clone(), |all, one| all.or(&one.slots));
        held.and(&self.myself.slots)
    }

    /// Notes how far a transfer has come.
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
        (one.updated, one.heard) = (now, now);
        self.duty_changed();
        let most = self.settings.transfers_known_max;
        while self.transfers.known.len() > most {
            let Some(at) = self.transfers.known.iter().rposition(Transfer::is_forgettable) else {
                break;
            };
            self.transfers.known.remove(at);
        }
    }
}
