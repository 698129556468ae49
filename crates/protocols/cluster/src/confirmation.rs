//! Waits until the replicas have received this primary's slots and migrations, for `CLUSTER SETSLOT ... TIMEOUT`.
//!
//! Every heartbeat to a replica contains that state, and a replica replies to pings in order. The reply to a ping that
//! was sent after a change therefore confirms the change.

use crate::action::LinkId;
use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::wire::Heartbeat;
use base::Millis;

/// A change that the replicas have to confirm before the client receives its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The connections on which a ping was sent.
    links: Vec<LinkId>,
    sent_at: Millis,
    deadline: Option<Millis>,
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
        Confirmation { links, sent_at: now, deadline }
    }

    /// Returns whether all replicas have confirmed the change, or `None` while that is undecided. The result is false
    /// after the timeout, or if a connection was closed.
    pub fn is_confirmed(&self, now: Millis, change: &Confirmation) -> Option<bool> {
        let mut is_pending = false;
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
