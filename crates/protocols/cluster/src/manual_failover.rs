//! Manual failover: a replica replaces a running primary without losing writes.
//!
//!     replica   MFSTART  ->  primary      the primary pauses writes and waits for its server to confirm
//!     replica  <-  PING with the PAUSED flag and the final offset
//!     replica   reaches that offset, requests votes at once with the FORCED flag; the old primary votes too
//!     replica   is promoted and broadcasts it; the old primary becomes its replica and resumes writes
//!
//! A primary that shuts down starts these steps by sending MFSTART to a Redoubt replica.
//!
//! Either side aborts after `cluster-manual-failover-timeout`.

use crate::action::Level;
use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::wire::{Body, Heartbeat};
use base::{Millis, NodeId};

/// The mode of CLUSTER FAILOVER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailoverMode {
    /// The default: coordinated with the primary, so that no writes are lost.
    Coordinated,
    /// FORCE: without the primary, but with an election.
    Forced,
    /// TAKEOVER: without the primary and without an election.
    Takeover,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The replica is requesting that the primary pause writes.
    AwaitingPause,
    /// The primary has paused writes at this offset, and the replica is catching up.
    CatchingUp(u64),
    /// The replica may request votes.
    Ready,
}

/// The state of a manual failover on the replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ManualFailover {
    until: Millis,
    step: Step,
}

impl ManualFailover {
    /// Returns whether the replica may request votes.
    pub(crate) fn is_ready(&self) -> bool {
        self.step == Step::Ready
    }
}

/// The state of a manual failover on the primary, which pauses writes for a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailoverPause {
    to: NodeId,
    until: Millis,
}

impl Cluster {
    /// Starts a manual failover on this replica.
    pub(crate) fn start_manual_failover(&mut self, now: Millis, way: FailoverMode) {
        self.election = None;
        let until = now + self.settings.manual_failover_timeout;
        let text = match way {
            FailoverMode::Coordinated => {
                self.order = Some(ManualFailover { until, step: Step::AwaitingPause });
                self.ask_primary();
                "Starting a manual failover (CLUSTER FAILOVER)"
            }
            FailoverMode::Forced => {
                self.order = Some(ManualFailover { until, step: Step::Ready });
                self.run_election(now);
                "Starting a manual failover without the primary (CLUSTER FAILOVER FORCE)"
            }
            FailoverMode::Takeover => {
                self.current_epoch = self.current_epoch.saturating_add(1);
                self.promote_self(now, self.current_epoch);
                "Becoming the primary without an election (CLUSTER FAILOVER TAKEOVER)"
            }
        };
        self.log(Level::Warning, text.to_owned());
    }

    /// Requests a manual failover from the most up-to-date replica. Returns the time at which it is aborted, or `None`
    /// if no replica is eligible.
    pub fn request_switchover(&mut self, now: Millis) -> Option<Millis> {
        self.request_switchover_among(now, |peer| peer.offset > 0)
    }

    /// Like [`Cluster::request_switchover`], but only from the replica `id`.
    pub fn request_switchover_to(&mut self, now: Millis, id: NodeId) -> Option<Millis> {
        self.request_switchover_among(now, |peer| peer.id == id)
    }

    fn request_switchover_among(
        &mut self,
        now: Millis,
        is_target: impl Fn(&Node) -> bool,
    ) -> Option<Millis> {
        let is_eligible = |peer: &&Node| !peer.no_failover && is_target(peer);
        let replicas = self.connected_replicas().map(|(peer, _)| peer).filter(is_eligible);
        let target = replicas.max_by_key(|peer| peer.offset).map(|peer| peer.id);
        if let Some(id) = target {
            self.send_to(id, self.header(), Body::ManualFailoverStart);
            self.log(Level::Notice, format!("Requesting a manual failover from replica {id}."));
        } else {
            let text = "Cannot switch over: no synchronized Redoubt replica is connected.";
            self.log(Level::Warning, text.to_owned());
        }
        self.finish();
        target.map(|_| now + self.settings.manual_failover_timeout)
    }

    /// Returns whether this node serves slots, and a replica could win its manual failover. `can_vote` is false if this
    /// node cannot save its own vote.
    pub fn is_replaceable(&self, can_vote: bool) -> bool {
        let votes = |peer: &&Node| peer.is_voter() && peer.health == Health::Fine;
        let count = self.peers.values().filter(votes).count() + usize::from(can_vote);
        self.myself.is_voter() && count > self.view().voters / 2
    }

    /// Handles MFSTART, from either a replica of this node or its primary.
    pub(crate) fn process_failover_start(&mut self, now: Millis, from: NodeId) {
        if self.shard_role.is_some() {
            // Only the voters of a lossless shard choose its primary.
            return;
        }
        if !self.myself.follows(from) {
            self.pause_for_failover(now, from);
        } else if self.order.is_none() && !self.is_incomplete() {
            self.start_manual_failover(now, FailoverMode::Coordinated);
        }
    }

    fn ask_primary(&mut self) {
        if let Some(primary) = self.myself.primary() {
            self.send_to(primary, self.header(), Body::ManualFailoverStart);
        }
    }

    /// Advances a manual failover on the replica or the primary, or aborts it after the timeout.
    pub(crate) fn advance_manual_failover(&mut self, now: Millis) {
        if self.order.is_some_and(|order| now > order.until) {
            self.order = None;
            self.election = None;
            self.log(Level::Warning, "Manual failover timed out.".to_owned());
        }
        if self.failover_pause.is_some_and(|failover_pause| now > failover_pause.until) {
            self.failover_pause = None;
            self.role_changed();
            self.log(Level::Warning, "Manual failover timed out.".to_owned());
        }
        self.send_final_offset(now);
        match self.order.map(|order| order.step) {
            // Retry, because the primary may not have known yet that this node is its replica.
            Some(Step::AwaitingPause) => self.ask_primary(),
            Some(Step::CatchingUp(_)) => self.follow_to_end(now),
            Some(Step::Ready) | None => {}
        }
    }

    /// Handles a manual failover request from one of this node's replicas.
    fn pause_for_failover(&mut self, now: Millis, id: NodeId) {
        let is_mine = self.peers.get(&id).is_some_and(|peer| peer.follows(self.myself.id));
        let is_repeated = self.failover_pause.is_some_and(|failover_pause| failover_pause.to == id);
        if is_mine && !is_repeated {
            let until = now + self.settings.manual_failover_timeout;
            self.failover_pause = Some(FailoverPause { to: id, until });
            self.role_changed();
            self.log(
                Level::Warning,
                format!("Pausing writes for a manual failover to replica {id}"),
            );
        }
    }

    /// Returns whether the server has paused writes for a manual failover.
    pub(crate) fn is_write_paused(&self) -> bool {
        self.failover_pause.is_some() && self.facts.is_paused
    }

    /// Sends the final offset to the failover target, once writes are paused.
    pub(crate) fn send_final_offset(&mut self, now: Millis) {
        let link = self
            .failover_pause
            .and_then(|failover_pause| self.peers.get(&failover_pause.to)?.outbound);
        if let Some(link) = link.filter(|_| self.is_write_paused()) {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
    }

    /// Handles a header that reports that its sender has paused writes.
    pub(crate) fn process_final_offset(&mut self, now: Millis, from: NodeId, offset: u64) {
        let is_mine = self.myself.follows(from);
        if let Some(order) =
            self.order.as_mut().filter(|order| is_mine && order.step == Step::AwaitingPause)
        {
            order.step = Step::CatchingUp(offset);
            self.log(
                Level::Warning,
                format!("Manual failover: the primary has paused writes at offset {offset}"),
            );
            self.follow_to_end(now);
        }
    }

    /// Requests votes once this replica has reached the primary's final offset.
    pub(crate) fn follow_to_end(&mut self, now: Millis) {
        let here = self.myself.offset;
        if let Some(order) = &mut self.order
            && matches!(order.step, Step::CatchingUp(end) if here >= end)
        {
            order.step = Step::Ready;
            self.log(
                Level::Warning,
                "Manual failover: this replica has caught up with the primary".to_owned(),
            );
            self.run_election(now);
        }
    }
}
