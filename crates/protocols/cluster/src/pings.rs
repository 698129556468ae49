//! The schedule of pings, and of the checks that visit every peer.
//!
//! | Sender | Target | When |
//! |---|---|---|
//! | Every node | Any node | It has not replied to this node, or by gossip to another one, for half the node timeout |
//! | The monitor | Any node | The same, for an eighth. Its summary saves the other nodes those pings |
//! | Every node | A random node | Every `cluster-ping-interval` |
//! | A primary | A majority of the primaries | To renew its lease (`health.rs`) |
//! | A primary | A primary, on the inbound connection | To renew its lease, if the outbound connection does not work |
//! | A replica | Its primary | Every [`REPORT_INTERVAL`] |
//! | A replica | The other replicas of its shard | Its primary's reply is late, so that their timeouts start with the primary's |
//! | A replica | Those, and the primaries | Its primary has failed, and they must confirm that its data is recent |
//! | A primary | A primary | Its replica reports a late reply. The timeouts of all voters then start soon after the failure |

use crate::action::LinkId;
use crate::machine::{Cluster, TICK};
use crate::node::Node;
use crate::wire::Heartbeat;
use base::{Millis, NodeId};
use lineage::exit::REPORT_INTERVAL;

/// The number of nodes sampled for the random ping. The one with the oldest PONG is pinged.
const PING_SAMPLE_SIZE: usize = 5;
/// The time after which a primary's reply to its replica is late. It allows for one TCP retransmission.
const LATE_REPLY: Millis = Millis(300);

impl Cluster {
    /// Returns the longest interval between two checks of all peers.
    pub(crate) fn check_interval(&self) -> Millis {
        let longest = (self.settings.node_timeout.0 / 16).min(self.settings.ping_interval.0);
        Millis(longest - longest % TICK.0).max(TICK)
    }

    /// Connects, pings and detects failures. O(nodes), so it skips the ticks at which nothing can be due.
    pub(crate) fn check_peers(&mut self, now: Millis) {
        if now < self.schedule.next_check {
            return;
        }
        self.maintain_links(now);
        let deadlines = self.peers.values().filter_map(|peer| self.reply_deadline(peer));
        self.schedule.next_check = deadlines.fold(now + self.check_interval(), Millis::min);
        self.update_summary(now);
        self.send_pings(now);
        self.meet_again(now);
        self.detect_failures(now);
        if self.shard_role.is_none() {
            self.check_orphaned_primaries(now);
        }
    }

    /// Returns the connection to `peer`, unless a ping on it is pending.
    fn idle_link(&self, peer: &Node) -> Option<LinkId> {
        // The timeout starts before a connection is open, and a node that cannot save its config sends nothing on it.
        let is_unasked =
            |link| self.links.get(&link).is_some_and(|link| link.is_open && link.asked.is_empty());
        peer.outbound.filter(|&link| peer.pinged.is_none() || is_unasked(link))
    }

    /// Pings a node, unless a ping is pending.
    pub(crate) fn ping_unless_pending(&mut self, now: Millis, id: NodeId) {
        if let Some(link) = self.peers.get(&id).and_then(|peer| self.idle_link(peer)) {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
    }

    /// Pings the peers that match the predicate and have no pending ping.
    pub(crate) fn ping_all(&mut self, now: Millis, matches: impl Fn(&Node) -> bool) {
        let peers = self.peers.values().filter(|peer| matches(peer));
        let links: Vec<LinkId> = peers.filter_map(|peer| self.idle_link(peer)).collect();
        for link in links {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
    }

    fn send_pings(&mut self, now: Millis) {
        let part = if self.view().monitor == Some(self.myself.id) { 8 } else { 2 };
        let period = Millis(self.settings.node_timeout.0 / part);
        let idle =
            self.peers.values().filter_map(|peer| Some((peer.last_pong, self.idle_link(peer)?)));
        let mut idle: Vec<(Option<Millis>, LinkId)> = idle.collect();
        let due = idle.iter().filter(|(pong, _)| pong.is_none_or(|at| now.since(at) > period));
        let mut chosen: Vec<LinkId> = due.map(|&(_, link)| link).collect();
        if now >= self.schedule.next_random_ping {
            // Checks are not aligned with the interval, so the delay of this ping is not carried over to the next.
            let next = self.schedule.next_random_ping + self.settings.ping_interval;
            self.schedule.next_random_ping = next.max(now);
            let mut sampled = Vec::new();
            for _ in 0..PING_SAMPLE_SIZE.min(idle.len()) {
                let at = self.random.below(idle.len() as u64);
                sampled.push(idle.swap_remove(usize::try_from(at).unwrap_or(0)));
            }
            chosen.extend(sampled.into_iter().min().map(|(_, link)| link));
        }
        chosen.extend(self.due_for_lease_renewal(now));
        chosen.extend(self.peers.values().filter_map(|peer| self.fallback_link(now, peer)));
        chosen.sort_unstable();
        chosen.dedup();
        for link in chosen {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
    }

    /// Returns the inbound connection of a voter whose lease is due and cannot be renewed on the outbound one. That voter still
    /// reaches this primary and would never replace it, so the shard would stay down.
    fn fallback_link(&self, now: Millis, peer: &Node) -> Option<LinkId> {
        let is_old = |at: Millis| now.since(at).0 >= self.settings.node_timeout.0 / 4;
        let grants_leases = self.myself.is_voter() && peer.is_voter() && peer.knows_moves;
        if !grants_leases || !peer.lease_start.is_none_or(is_old) {
            return None;
        }
        let outbound = peer.outbound.and_then(|id| self.links.get(&id));
        // The outbound connection is not open, or a ping on it is overdue although the peer has sent messages since.
        let is_broken = outbound.filter(|link| link.is_open).is_none_or(|link| {
            link.asked.front().is_some_and(|&at| is_old(at) && peer.last_received > Some(at))
        });
        // An earlier release does not mark its reply, and so gets only one ping per connection.
        let is_idle = |id: &LinkId| self.links.get(id).is_some_and(|link| link.asked.is_empty());
        peer.inbound.filter(|id| is_broken && is_idle(id))
    }

    /// Pings this replica's primary, and reports a late reply to the voters.
    pub(crate) fn watch_primary(&mut self, now: Millis) {
        let primary = self.myself.primary().and_then(|id| self.peers.get(&id));
        let Some(&Node { id, pinged, .. }) = primary.filter(|node| node.is_voter()) else { return };
        if pinged.is_some_and(|at| now.since(at) >= LATE_REPLY) && self.schedule.late_ping != pinged
        {
            self.schedule.late_ping = pinged;
            self.send_news(now, id, |peer| peer.is_voter() && peer.knows_brief);
            self.ping_all(now, |peer| peer.follows(id));
        } else if now >= self.schedule.next_watch {
            self.schedule.next_watch = now + REPORT_INTERVAL;
            self.ping_unless_pending(now, id);
            if self.my_primary().is_some_and(Node::has_failed) && !self.was_linked_recently(now) {
                self.ping_all(now, |peer| peer.follows(id) || peer.is_voter());
            }
        }
    }

    /// Repeats the MEET if a node does not connect back after a handshake, because it has not added this node. This
    /// also covers a node that connected back but timed out waiting for the reply: its connection closes within the
    /// handshake timeout.
    fn meet_again(&mut self, now: Millis) {
        let handshake_timeout = self.handshake_timeout();
        let is_over = |since: Millis| now.since(since) > handshake_timeout;
        let mut unconfirmed = Vec::new();
        for peer in self.peers.values_mut() {
            if !peer.met.is_some_and(is_over) {
                continue;
            }
            let call = peer.inbound.and_then(|id| self.links.get(&id));
            if call.is_some_and(|call| is_over(call.since)) {
                peer.met = None;
            } else if let (None, Some(link)) = (call, peer.outbound) {
                peer.met = Some(now);
                unconfirmed.push(link);
            }
        }
        for link in unconfirmed {
            self.send_heartbeat(now, link, Heartbeat::Meet);
        }
    }
}
