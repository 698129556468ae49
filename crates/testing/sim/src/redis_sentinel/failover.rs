//! Failover in the model of Redis Sentinel: voting, election, promotion and reconfiguration of replicas.

use super::{
    ASK_PERIOD, INFO_PERIOD, Instance, InstanceId, PING_PERIOD, ReconfigState, RedisSentinel,
    RequestKind, TILT_PERIOD,
};
use base::{HostPort, Millis, RunId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The election timeout, unless `failover-timeout` is shorter.
const ELECTION_MAX: Millis = Millis(10_000);
/// The maximum random delay added to a candidate's start time.
const DESYNC_MS: u64 = 1_000;
/// The time after which a replica that has not completed its reconfiguration is skipped.
const MOVE_MAX: Millis = Millis(10_000);

/// The steps of a failover, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Choose,
    Promote,
    WaitPromotion,
    Move,
}

/// A failover.
#[derive(Clone, Debug)]
pub(super) struct Failover {
    epoch: u64,
    pub(super) step: Step,
    since: Millis,
    pub(super) promoted: Option<HostPort>,
}

impl Step {
    /// Returns the step's name in SENTINEL MASTER.
    pub(super) fn word(self) -> &'static str {
        match self {
            Step::Wait => "wait_start",
            Step::Choose => "select_slave",
            Step::Promote => "send_slaveof_noone",
            Step::WaitPromotion => "wait_promotion",
            Step::Move => "reconf_slaves",
        }
    }
}

impl Failover {
    /// Returns the promoted replica, once it is reported as the primary.
    pub(super) fn announced(&self) -> Option<&HostPort> {
        self.promoted.as_ref().filter(|_| self.step == Step::Move)
    }
}

impl RedisSentinel {
    /// Votes for `candidate`, unless the sentinel has already voted in this epoch. Returns the current vote.
    pub(super) fn vote(&mut self, now: Millis, epoch: u64, candidate: RunId) -> Option<RunId> {
        self.adopt_epoch(epoch);
        if self.leader_epoch < epoch && self.current_epoch <= epoch {
            (self.leader, self.leader_epoch) = (Some(candidate), self.current_epoch);
            self.save();
            self.event("+vote-for-leader", format!("{candidate} {epoch}"));
            if candidate != self.id {
                self.tried = Some(now + Millis(self.random.below(DESYNC_MS)));
            }
        }
        self.leader
    }

    pub(super) fn adopt_epoch(&mut self, epoch: u64) {
        if epoch > self.current_epoch {
            self.current_epoch = epoch;
            self.save();
            self.event("+new-epoch", epoch.to_string());
        }
    }

    /// Checks whether the primary is objectively down, and starts or advances a failover.
    pub(super) fn check_group(&mut self, now: Millis) {
        let is_suspect = self.is_suspect(&InstanceId::Primary);
        let others = self.known.values().filter(|known| known.reports_down).count();
        let quorum = usize::try_from(self.settings.quorum).unwrap_or(usize::MAX);
        let is_down = is_suspect && others + 1 >= quorum;
        if is_down != self.is_down {
            self.is_down = is_down;
            self.event(if is_down { "+odown" } else { "-odown" }, String::new());
        }
        let pause = Millis(self.settings.failover_timeout.0 * 2);
        let may_try = self.tried.is_none_or(|at| now.since(at) >= pause);
        if is_down && self.failover.is_none() && may_try {
            let epoch = self.current_epoch + 1;
            self.current_epoch = epoch;
            self.event("+try-failover", String::new());
            self.failover = Some(Failover { epoch, step: Step::Wait, since: now, promoted: None });
            self.tried = Some(now + Millis(self.random.below(DESYNC_MS)));
            self.query_sentinels(now, true);
        }
        self.advance_failover(now);
        self.query_sentinels(now, false);
    }

    pub(super) fn is_suspect(&self, instance_id: &InstanceId) -> bool {
        self.known.get(instance_id).is_some_and(|known| known.down.is_some())
    }

    /// Queries the other sentinels about the primary's state, and requests their votes.
    fn query_sentinels(&mut self, now: Millis, is_forced: bool) {
        for known in self.known.values_mut() {
            if now.since(known.answered) > Millis(ASK_PERIOD.0 * 5) {
                (known.reports_down, known.vote) = (false, None);
            }
        }
        if !self.is_suspect(&InstanceId::Primary) {
            return;
        }
        let Some(primary) = self.known.get(&InstanceId::Primary) else { return };
        let (host, port) = (primary.address.host.clone(), primary.address.port.to_string());
        let epoch = self.current_epoch.to_string();
        let candidate = if self.failover.is_some() { self.id.to_string() } else { "*".to_owned() };
        let is_due = |(instance_id, known): &(&InstanceId, &Instance)| {
            matches!(instance_id, InstanceId::Sentinel(_))
                && (is_forced || now.since(known.answered) >= ASK_PERIOD)
        };
        let due: Vec<InstanceId> =
            self.known.iter().filter(is_due).map(|(instance_id, _)| instance_id.clone()).collect();
        for instance_id in due {
            let words = ["SENTINEL", "is-master-down-by-addr", &host, &port, &epoch, &candidate];
            self.send_request(&instance_id, RequestKind::IsDown, &words);
        }
    }

    /// Runs the next step of the failover, if it is due.
    fn advance_failover(&mut self, now: Millis) {
        let Some(Failover { epoch, step, since, promoted }) = self.failover.clone() else { return };
        let timeout = self.settings.failover_timeout;
        let is_late = now.since(since) > timeout;
        match step {
            Step::Wait if self.elected(now, epoch) == Some(self.id) => {
                self.event("+elected-leader", String::new());
                self.enter(now, Step::Choose);
            }
            Step::Wait => {
                let started = self.tried.unwrap_or(since);
                if now.since(started) > ELECTION_MAX.min(timeout) {
                    self.abort("-failover-abort-not-elected");
                }
            }
            Step::Choose => match self.chosen(now) {
                Some(address) => {
                    self.event("+selected-slave", address.to_string());
                    self.enter(now, Step::Promote);
                    if let Some(failover) = &mut self.failover {
                        failover.promoted = Some(address);
                    }
                }
                None => self.abort("-failover-abort-no-good-slave"),
            },
            Step::Promote => {
                let promoted = promoted.map(InstanceId::Replica);
                if promoted.is_some_and(|instance_id| self.order(&instance_id, None)) {
                    self.enter(now, Step::WaitPromotion);
                } else if is_late {
                    self.abort("-failover-abort-slave-timeout");
                }
            }
            Step::WaitPromotion if is_late => self.abort("-failover-abort-slave-timeout"),
            Step::WaitPromotion => {}
            Step::Move => {
                if let Some(promoted) = promoted {
                    self.move_others(now, &promoted, is_late);
                }
            }
        }
    }

    pub(super) fn enter(&mut self, now: Millis, step: Step) {
        if let Some(failover) = &mut self.failover {
            (failover.step, failover.since) = (step, now);
        }
    }

    fn abort(&mut self, event: &'static str) {
        self.failover = None;
        self.event(event, String::new());
    }

    /// Returns the winner of an epoch's election, if any. This sentinel votes for the candidate that is ahead.
    fn elected(&mut self, now: Millis, epoch: u64) -> Option<RunId> {
        let current = self.current_epoch;
        let mut votes: BTreeMap<RunId, usize> = BTreeMap::new();
        for known in self.known.values() {
            if let Some((leader, _)) = known.vote.filter(|(_, of)| *of == current) {
                *votes.entry(leader).or_default() += 1;
            }
        }
        let ahead = votes.iter().max_by_key(|(_, count)| **count).map(|(&leader, _)| leader);
        let own = self.vote(now, epoch, ahead.unwrap_or(self.id));
        if let Some(own) = own.filter(|_| self.leader_epoch == epoch) {
            *votes.entry(own).or_default() += 1;
        }
        let sentinels = self
            .known
            .keys()
            .filter(|instance_id| matches!(instance_id, InstanceId::Sentinel(_)))
            .count();
        let quorum = usize::try_from(self.settings.quorum).unwrap_or(usize::MAX);
        let needed = (sentinels.div_ceil(2) + 1).max(quorum);
        votes.into_iter().find(|&(_, count)| count >= needed).map(|(leader, _)| leader)
    }

    /// Selects the healthy replica to promote, by priority and then by offset.
    fn chosen(&self, now: Millis) -> Option<HostPort> {
        let down = self.known.get(&InstanceId::Primary).and_then(|primary| primary.down);
        let periods = if down.is_some() { PING_PERIOD.0 * 5 } else { INFO_PERIOD.0 * 3 };
        let absent = down.map_or(0, |since| now.since(since).0);
        let unlinked_max = Millis(absent + self.settings.down_after.0 * 10);
        let is_fit = |(instance_id, known): &(&InstanceId, &Instance)| {
            matches!(instance_id, InstanceId::Replica(_))
                && known.down.is_none()
                && known.command.is_up
                && now.since(known.available) <= Millis(PING_PERIOD.0 * 5)
                && known.priority > 0
                && known.informed.is_some_and(|at| now.since(at) <= Millis(periods))
                && known.unlinked_for <= unlinked_max
        };
        let fit = self.known.iter().filter(is_fit).map(|(_, known)| known);
        let best =
            fit.min_by_key(|known| (known.priority, Reverse(known.offset), known.run_id.clone()));
        best.map(|known| known.address.clone())
    }

    /// Reconfigures a server as a replica of `primary`, or as a primary. Returns false if it is unreachable.
    pub(super) fn order(&mut self, instance_id: &InstanceId, primary: Option<&HostPort>) -> bool {
        let port = primary.map_or_else(|| "ONE".to_owned(), |primary| primary.port.to_string());
        let host = primary.map_or("NO", |primary| primary.host.as_str());
        let commands: [&[&str]; 6] = [
            &["MULTI"],
            &["SLAVEOF", host, &port],
            &["CONFIG", "REWRITE"],
            &["CLIENT", "KILL", "TYPE", "normal"],
            &["CLIENT", "KILL", "TYPE", "pubsub"],
            &["EXEC"],
        ];
        commands.into_iter().all(|words| self.send_request(instance_id, RequestKind::Other, words))
    }

    /// Reconfigures the other replicas, in turn, to replicate from the promoted node.
    fn move_others(&mut self, now: Millis, promoted: &HostPort, is_late: bool) {
        let is_other = |(instance_id, known): &(&InstanceId, &Instance)| {
            matches!(instance_id, InstanceId::Replica(_)) && known.address != *promoted
        };
        let others: Vec<InstanceId> = self
            .known
            .iter()
            .filter(is_other)
            .map(|(instance_id, _)| instance_id.clone())
            .collect();
        for known in self.known.values_mut() {
            if matches!(known.reconfig, ReconfigState::Sent(at) if now.since(at) > MOVE_MAX) {
                known.reconfig = ReconfigState::Done;
            }
        }
        let reconfig = |redis: &RedisSentinel, instance_id: &InstanceId| {
            redis.known.get(instance_id).map(|known| known.reconfig)
        };
        let under_way = others
            .iter()
            .filter(|instance_id| {
                matches!(
                    reconfig(self, instance_id),
                    Some(ReconfigState::Sent(_) | ReconfigState::InProgress)
                )
            })
            .count();
        let capacity = usize::try_from(self.settings.parallel_syncs).unwrap_or(1);
        let mut capacity = if is_late { usize::MAX } else { capacity.saturating_sub(under_way) };
        for instance_id in &others {
            if capacity > 0
                && reconfig(self, instance_id) == Some(ReconfigState::No)
                && self.order(instance_id, Some(promoted))
            {
                capacity -= 1;
                if let Some(known) = self.known.get_mut(instance_id) {
                    known.reconfig = ReconfigState::Sent(now);
                }
            }
        }
        let is_done = |instance_id: &InstanceId| {
            self.is_suspect(instance_id) || reconfig(self, instance_id) == Some(ReconfigState::Done)
        };
        if is_late || others.iter().all(is_done) {
            self.event("+failover-end", String::new());
            self.switch(now, promoted);
        }
    }

    /// Switches to a new primary, and resets all instances except the other sentinels.
    pub(super) fn switch(&mut self, now: Millis, to: &HostPort) {
        let old = std::mem::take(&mut self.known);
        let mut left = Vec::new();
        for (instance_id, known) in old {
            if matches!(instance_id, InstanceId::Sentinel(_)) {
                self.known.insert(instance_id, known);
                continue;
            }
            left.extend([known.command.id, known.channel.id].into_iter().flatten());
            if known.address != *to {
                let address = known.address.clone();
                self.known
                    .insert(InstanceId::Replica(address), Instance::new(known.address, false, now));
            }
        }
        self.known.insert(InstanceId::Primary, Instance::new(to.clone(), true, now));
        for link in left {
            self.links.remove(&link);
            self.actions.push_back(sentinel::Action::Disconnect(link));
        }
        (self.is_down, self.failover, self.tried, self.leader) = (false, None, None, None);
        self.save();
        self.event("+switch-master", to.to_string());
    }

    /// Handles the promoted replica's report that it is a primary.
    pub(super) fn promoted(&mut self, now: Millis) {
        if let Some(failover) = &self.failover {
            self.config_epoch = failover.epoch;
            self.enter(now, Step::Move);
            self.save();
            self.event("+promoted-slave", String::new());
            let members: Vec<InstanceId> = self.known.keys().cloned().collect();
            for instance_id in &members {
                self.send_hello(instance_id, now);
            }
        }
    }

    /// Returns whether the sentinel is in TILT mode.
    pub(super) fn is_tilted(&self, now: Millis) -> bool {
        self.tilt.is_some_and(|since| now.since(since) < TILT_PERIOD)
    }
}
