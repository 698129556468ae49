//! Whether this node finds the cluster up, and so serves keys.
//!
//! It does while every slot has an owner that works (unless the user asks for less), and while most primaries with slots
//! answer. A primary that has just started, or that was in a minority, waits a little: others may have taken its place,
//! and are about to say so.
//!
//! A primary must stop before another takes its place. Whoever answers a ping does not find its sender silent before the
//! node timeout is over, from when the ping was *sent*: it *vouches* for that long. When less than a majority does, no
//! more writes are taken. It does not help that pings arrive: after a sleep, old ones wait in the socket.

use crate::action::{Level, LinkId};
use crate::machine::{Cluster, TICK};
use crate::node::{Health, Node};
use crate::slots::SlotSet;
use base::Millis;

/// So long a primary serves nothing after its start.
const AFTER_START: Millis = Millis(2_000);
/// The bounds of its wait after it was in a minority.
const REJOIN_MIN: Millis = Millis(500);
const REJOIN_MAX: Millis = Millis(5_000);

/// What this node makes of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    is_up: bool,
    /// A primary does not find the cluster up before.
    not_before: Millis,
    /// This node has started without slots, has not served yet, and has not been out of touch while it had a replica.
    is_joining: bool,
    /// This node has become a primary, and its file does not say so yet.
    pub(crate) is_new_in_office: bool,
}

impl Standing {
    pub(crate) fn new(now: Millis, has_slots: bool) -> Standing {
        let not_before = now + AFTER_START;
        Standing { is_up: false, not_before, is_joining: !has_slots, is_new_in_office: false }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.is_up
    }
}

impl Cluster {
    /// Whether this node finds the cluster up.
    pub fn is_up(&self) -> bool {
        self.standing.is_up
    }

    /// Looks whether the cluster is up.
    pub(crate) fn judge_cluster(&mut self, now: Millis) {
        let voters = self.nodes().filter(|node| node.is_voter());
        let answering = voters.filter(|node| node.health == Health::Fine).count();
        let rejoins = if answering < self.quorum() {
            Some(self.settings.node_timeout.clamp(REJOIN_MIN, REJOIN_MAX))
        } else {
            // Whoever knows a successor says so at once when it hears this node.
            (!self.is_vouched_for(now)).then_some(REJOIN_MIN)
        };
        if let Some(wait) = rejoins {
            self.standing.not_before = self.standing.not_before.max(now + wait);
            if self.replicas(self.myself.id).next().is_some() {
                self.standing.is_joining = false;
            }
        }
        let is_up = rejoins.is_none() && (!self.settings.needs_all_slots || self.all_slots_work());
        let is_too_soon = self.myself.is_primary() && now < self.standing.not_before;
        if is_up == self.standing.is_up || is_up && is_too_soon {
            return;
        }
        (self.standing.is_up, self.standing.is_joining) = (is_up, false);
        let word = if is_up { "ok" } else { "fail" };
        self.log(Level::Notice, format!("Cluster state changed: {word}"));
        self.duty_changed();
    }

    fn all_slots_work(&self) -> bool {
        let working = |node: &&Node| !node.has_failed();
        let served = self.nodes().filter(working).fold(0, |sum, node| sum + node.slots.len());
        served == SlotSet::all().len()
    }

    /// Whether nobody can have taken this node's place yet: true of who has none.
    pub fn is_vouched_for(&self, now: Millis) -> bool {
        let timeout = self.settings.node_timeout;
        // Clocks may run apart a little, and it is looked at each tick only.
        let margin = (TICK.0 + timeout.0 / 16).min(timeout.0 / 4);
        let lasts = timeout.since(Millis(margin));
        let vouches =
            |peer: &&Node| peer.is_voter() && peer.vouched.is_some_and(|at| now.since(at) < lasts);
        // Nobody vouches for an office of which the disk keeps them from hearing: its last holder may come back.
        let is_known = !(self.standing.is_new_in_office && self.owes_answers);
        let vouching = 1 + self.peers.values().filter(vouches).count();
        !self.myself.is_voter() || is_known && vouching >= self.quorum()
    }

    /// Whether this node may have a successor of whom it has yet to hear, or may get one while its disk keeps it silent. It
    /// takes no new epoch then: that would beat the successor's, and undo all that was written there.
    pub(crate) fn may_be_replaced(&self, now: Millis) -> bool {
        // The primaries of a new cluster part their equal epochs while they wait to serve.
        let has_waited = self.standing.is_joining || now >= self.standing.not_before;
        let is_heard = has_waited && self.is_vouched_for(now);
        self.myself.is_voter() && (!is_heard || self.owes_answers)
    }

    /// Connections to those who are to vouch anew.
    pub(crate) fn due_to_vouch(&self, now: Millis) -> Vec<LinkId> {
        let period = Millis(self.settings.node_timeout.0 / 4);
        let voters = self.peers.values().filter(|peer| self.myself.is_voter() && peer.is_voter());
        let is_due = |link: &LinkId| {
            let asked = self.links.get(link).and_then(|link| link.asked.back().copied());
            asked.is_none_or(|at| now.since(at) >= period)
        };
        let due = voters.filter(|peer| peer.vouched.is_none_or(|at| now.since(at) >= period));
        due.filter_map(|peer| peer.outbound).filter(is_due).collect()
    }
}
