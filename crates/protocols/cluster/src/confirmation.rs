//! Waits until the replicas have received this primary's slots and migrations, for `CLUSTER SETSLOT ... TIMEOUT`.
//!
//! Every heartbeat to a replica contains that state, and a replica replies to pings in order. The reply to a ping that
//! was sent after a change therefore confirms the change.
//!
//! `CLUSTER DELSLOTS` on a lossless primary waits until the ledger without the slots is committed.

use crate::action::LinkId;
use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::slots::SlotSet;
use crate::wire::Heartbeat;
use base::Millis;

/// A change that the replicas have to confirm before the client receives its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The connections on which a ping was sent.
    links: Vec<LinkId>,
    sent_at: Millis,
    deadline: Option<Millis>,
    /// The slots that the ledger must have released.
    conceded: Option<Box<SlotSet>>,
}

impl Confirmation {
    /// Returns the error reply for a change that was not confirmed. `NOREPLICAS` has the text of Valkey.
    pub fn error(&self) -> &'static str {
        if self.conceded.is_some() {
            "ERR The shard has not committed the change, and may still do so. See lossless_contested_slots on its primary"
        } else {
            "NOREPLICAS Not enough good replicas to write."
        }
    }
}

impl Cluster {
    /// Iterates over the healthy Redoubt replicas of this node that it is connected to.
    pub(crate) fn connected_replicas(&self) -> impl Iterator<Item = (&Node, LinkId)> {
        self.peers.values().filter_map(|peer| {
            let id = peer.outbound?;
            let is_connected = self.links.get(&id)?.is_open && matches!(peer.health, Health::Fine);
            (is_connected && peer.knows_moves && peer.follows(self.myself.id)).then_some((peer, id))
        })
    }

    /// Pings the connected replicas. A timeout of 0 means no limit.
    pub(crate) fn request_confirmation(&mut self, now: Millis, timeout: Millis) -> Confirmation {
        let links: Vec<LinkId> = self.connected_replicas().map(|(_, link)| link).collect();
        for &link in &links {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
        let deadline = now.0.checked_add(timeout.0).filter(|_| timeout.0 > 0).map(Millis);
        Confirmation { links, sent_at: now, deadline, conceded: None }
    }

    /// Returns the confirmation that the shard has released `slots`.
    pub(crate) fn await_concession(&self, now: Millis, slots: SlotSet) -> Confirmation {
        let deadline = Some(now + self.twice_the_timeout());
        Confirmation { links: Vec::new(), sent_at: now, deadline, conceded: Some(Box::new(slots)) }
    }

    /// Returns whether all replicas have confirmed the change, or `None` while that is undecided. The result is false
    /// after the timeout, if a connection was closed, or if a lossless primary has stepped down.
    pub fn is_confirmed(&self, now: Millis, change: &Confirmation) -> Option<bool> {
        let mut is_pending = false;
        if let Some(slots) = &change.conceded {
            let Some(ledger) = self.ledger() else { return Some(false) };
            is_pending = !self.is_ledger_current || ledger.owned.meets(slots);
        }
        for id in &change.links {
            let Some(link) = self.links.get(id).filter(|_| !self.is_silent) else {
                return Some(false);
            };
            is_pending |= link.asked.front().is_some_and(|&at| at <= change.sent_at);
        }
        let is_late = change.deadline.is_some_and(|deadline| now >= deadline);
        if is_pending { is_late.then_some(false) } else { Some(true) }
    }
}
