//! FAILOVER: a switchover from the primary to a replica that has caught up.
//!
//! ```text
//!            begin               a replica caught up                  PSYNC accepted
//!    (none) -------> WaitForSync -------------------> InProgress ------------------------> (none), now a replica
//!      ^                 |  |      timeout with FORCE     ^  |
//!      |                 |  +-----------------------------+  | rejected, unreachable; ABORT
//!      +-----------------+ timeout, no replica; ABORT        +---------------------------> (none), a primary again
//! ```
//!
//! Writes are paused from [`Failover::begin`] until [`Action::Resume`]. In `InProgress` the node is already a replica
//! of the failover target, and sends it `PSYNC id offset FAILOVER` to promote it ([`crate::Replica::start_switchover`]), so
//! there are never two primaries. While that request is unanswered, only ABORT restores the primary role, because the
//! target may already have been promoted.
//!
//! The driver calls this state machine with exclusive access to the keyspace, and performs its actions before it
//! releases the lock.
//!
//! Source: Redis documentation, "FAILOVER"; behavior and error replies of Redis 7.0.15.

use crate::History;
use crate::encode::integer;
use base::{HostPort, Millis, Offset};
use std::collections::VecDeque;
use thiserror::Error;

/// How long the failover target may be disconnected or unreachable.
pub const ABSENCE_MAX: Millis = Millis(10_000);

/// Whether a replication client that announces this address can become the primary.
///
/// A backup or `redis-cli --replica` announces no port. A reader at another site announces a name in the reserved domain
/// `.invalid` (RFC 2606), so that the sentinels of this group cannot reach it.
pub fn is_promotable(host: &str, port: u16) -> bool {
    let domain = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    port != 0 && !domain.eq_ignore_ascii_case("invalid")
}

/// The reason why FAILOVER is rejected. The messages are those of Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FailoverError {
    /// A failover is already in progress.
    #[error("FAILOVER already in progress.")]
    InProgress,
    /// This node is not a primary.
    #[error("FAILOVER is not valid when server is a replica.")]
    IsReplica,
    /// This node has no replicas.
    #[error("FAILOVER requires connected replicas.")]
    NoReplicas,
    /// FORCE was given without both a timeout and a target.
    #[error("FAILOVER with force option requires both a timeout and target HOST and IP.")]
    IncompleteForce,
    /// This node has no replica with that address.
    #[error("FAILOVER target HOST and PORT is not a replica.")]
    NotReplica,
    /// The target is still in its initial sync.
    #[error("FAILOVER target replica is not online.")]
    NotOnline,
    /// ABORT was given while no failover is in progress.
    #[error("No failover in progress.")]
    NoFailover,
}

/// The arguments of FAILOVER.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailoverRequest {
    /// The failover target. If `None`, the first replica that catches up is used.
    pub to: Option<(String, i64)>,
    /// How long the target may take to catch up.
    pub timeout: Option<Millis>,
    /// Switch over when the timeout expires, even if the target still lags.
    pub force: bool,
}

/// A promotable replica of this node (see [`is_promotable`]).
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The host that the replica announces.
    pub host: &'a str,
    /// The port that the replica announces.
    pub port: u16,
    /// Whether the replica is receiving the replication stream.
    pub is_online: bool,
    /// The offset that the replica has acknowledged.
    pub acked: Offset,
}

impl Candidate<'_> {
    fn is_at(&self, host: &str, port: i64) -> bool {
        self.host.eq_ignore_ascii_case(host) && i64::from(self.port) == port
    }

    fn is_caught_up(&self, end: Offset) -> bool {
        self.is_online && self.acked == end
    }
}

/// An action that the driver must perform, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a line to the log.
    Log(String),
    /// Become a replica of the given node, and request its promotion.
    Switchover(HostPort),
    /// Become the primary again.
    RestorePrimaryRole,
    /// Resume writes, if the node's role allows them.
    Resume,
}

/// The status of the promotion request to the failover target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionStatus {
    /// The request could not be sent yet.
    Unreachable,
    /// The request has been sent.
    Requested,
    /// The target is now the primary.
    Accepted,
    /// The target rejected the request.
    Refused,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    None,
    WaitForSync {
        request: FailoverRequest,
        until: Option<Millis>,
        /// The time since which no eligible replica has been connected.
        absent_since: Option<Millis>,
    },
    InProgress {
        to: HostPort,
        since: Millis,
        is_request_sent: bool,
    },
}

/// The FAILOVER state machine of a node.
#[derive(Debug, Default)]
pub struct Failover {
    state: State,
    actions: VecDeque<Action>,
}

impl Failover {
    /// Starts a FAILOVER. If this succeeds, the driver pauses writes.
    ///
    /// # Errors
    /// Returns the reason why the failover cannot start. The state is unchanged.
    pub fn begin(
        &mut self,
        now: Millis,
        request: FailoverRequest,
        is_replica: bool,
        replicas: &[Candidate<'_>],
    ) -> Result<(), FailoverError> {
        if self.is_under_way() {
            return Err(FailoverError::InProgress);
        }
        if is_replica {
            return Err(FailoverError::IsReplica);
        }
        if replicas.is_empty() {
            return Err(FailoverError::NoReplicas);
        }
        if request.force && (request.timeout.is_none() || request.to.is_none()) {
            return Err(FailoverError::IncompleteForce);
        }
        let target_name = if let Some((host, port)) = &request.to {
            let target = replicas.iter().find(|replica| replica.is_at(host, *port));
            if !target.ok_or(FailoverError::NotReplica)?.is_online {
                return Err(FailoverError::NotOnline);
            }
            format!("{host}:{port}")
        } else {
            "any replica".to_owned()
        };
        self.log(format!("FAILOVER requested to {target_name}."));
        let until = request.timeout.map(|timeout| now + timeout);
        self.state = State::WaitForSync { request, until, absent_since: None };
        Ok(())
    }

    /// Handles FAILOVER ABORT.
    ///
    /// # Errors
    /// Returns an error if no failover is in progress.
    pub fn abort(&mut self) -> Result<(), FailoverError> {
        if !self.is_under_way() {
            return Err(FailoverError::NoFailover);
        }
        self.abort_with("Failover manually aborted");
        Ok(())
    }

    /// Returns whether [`Failover::handle_replicas`] has work to do.
    pub fn is_due(&self, now: Millis, end: Offset, replicas: &[Candidate<'_>]) -> bool {
        let State::WaitForSync { request, until, absent_since } = &self.state else { return false };
        let mut eligible = replicas.iter().filter(|replica| request.admits(replica)).peekable();
        // The first case starts or stops the absence timer. The next two are expired timers, and the last starts the
        // switchover.
        eligible.peek().is_none() != absent_since.is_some()
            || absent_since.is_some_and(|since| now.since(since) >= ABSENCE_MAX)
            || until.is_some_and(|until| until <= now)
            || eligible.any(|replica| replica.is_caught_up(end))
    }

    /// Checks the progress of the replicas. `end` is the end of the replication log, which does not move while writes
    /// are paused.
    pub fn handle_replicas(&mut self, now: Millis, end: Offset, replicas: &[Candidate<'_>]) {
        let State::WaitForSync { request, until, absent_since } = &mut self.state else { return };
        if until.is_some_and(|until| until <= now) {
            let forced = request.to.clone().filter(|_| request.force);
            let Some((host, port)) = forced else {
                return self.abort_with("No replica caught up within the timeout");
            };
            self.log(format!(
                "FAILOVER to {host}:{port} is forced: time out exceeded, failing over."
            ));
            return self
                .start_switchover(now, HostPort::new(host, u16::try_from(port).unwrap_or(0)));
        }
        let mut eligible = replicas.iter().filter(|replica| request.admits(replica)).peekable();
        if eligible.peek().is_some() {
            *absent_since = None;
        } else if now.since(*absent_since.get_or_insert(now)) >= ABSENCE_MAX {
            return self.abort_with("No eligible replica is connected");
        }
        if let Some(&Candidate { host, port, .. }) =
            eligible.find(|replica| replica.is_caught_up(end))
        {
            self.log(format!("Replica {host}:{port} has caught up; starting the switchover"));
            self.start_switchover(now, HostPort::new(host, port));
        }
    }

    /// Handles a status update from the link to the failover target.
    pub fn handle_step(&mut self, now: Millis, step: PromotionStatus) {
        let State::InProgress { since, is_request_sent, .. } = &mut self.state else { return };
        match step {
            PromotionStatus::Requested => *is_request_sent = true,
            // Once the request is sent, the target may be the primary, so restoring this node's role could create a
            // second one. The link repeats the request instead.
            PromotionStatus::Unreachable if *is_request_sent || now.since(*since) < ABSENCE_MAX => {
            }
            PromotionStatus::Unreachable => self.abort_with("Failover target is unreachable"),
            PromotionStatus::Refused => self.abort_with("Failover target rejected psync request"),
            PromotionStatus::Accepted => {
                self.state = State::None;
                self.actions.push_back(Action::Resume);
            }
        }
    }

    /// Returns whether a failover is running, in any phase.
    pub fn is_under_way(&self) -> bool {
        !matches!(self.state, State::None)
    }

    /// Returns whether the node is a replica of the failover target, which has not confirmed its promotion yet.
    pub fn is_in_progress(&self) -> bool {
        matches!(self.state, State::InProgress { .. })
    }

    /// Returns the value of `master_failover_state` in INFO.
    pub fn name(&self) -> &'static str {
        match self.state {
            State::None => "no-failover",
            State::WaitForSync { .. } => "waiting-for-sync",
            State::InProgress { .. } => "failover-in-progress",
        }
    }

    /// Returns the next deadline for [`Failover::handle_replicas`], regardless of the replicas' progress.
    pub fn poll_timeout(&self) -> Option<Millis> {
        let State::WaitForSync { until, absent_since, .. } = &self.state else { return None };
        let absent_until = absent_since.map(|since| since + ABSENCE_MAX);
        until.iter().chain(&absent_until).min().copied()
    }

    /// Returns the next action to perform.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    fn start_switchover(&mut self, now: Millis, to: HostPort) {
        self.actions.push_back(Action::Switchover(to.clone()));
        self.state = State::InProgress { to, since: now, is_request_sent: false };
    }

    fn abort_with(&mut self, reason: &str) {
        let target_name = match std::mem::take(&mut self.state) {
            State::None => return,
            State::InProgress { to: HostPort { host, port }, .. } => {
                self.actions.push_back(Action::RestorePrimaryRole);
                format!("{host}:{port}")
            }
            State::WaitForSync {
                request: FailoverRequest { to: Some((host, port)), .. }, ..
            } => {
                format!("{host}:{port}")
            }
            State::WaitForSync { .. } => "any replica".to_owned(),
        };
        self.log(format!("FAILOVER to {target_name} aborted: {reason}"));
        self.actions.push_back(Action::Resume);
    }

    fn log(&mut self, text: String) {
        self.actions.push_back(Action::Log(text));
    }
}

impl FailoverRequest {
    /// Returns whether `replica` is an eligible failover target.
    fn admits(&self, replica: &Candidate<'_>) -> bool {
        self.to.as_ref().is_none_or(|(host, port)| replica.is_at(host, *port))
    }
}

/// The state of a node that has received a promotion request.
#[derive(Clone, Copy, Debug)]
pub struct FailoverTarget {
    /// Whether the node is a replica.
    pub is_replica: bool,
    /// The node's replication history.
    pub history: History,
    /// The end of the node's replication log.
    pub end: Offset,
}

/// The decision on `PSYNC id offset FAILOVER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeoverDecision {
    /// The node promotes itself, then replies to PSYNC as the primary.
    Now,
    /// The node has not yet received all writes of the old primary.
    Later,
    /// An error reply, without the leading `-`.
    Refused(&'static str),
}

impl FailoverTarget {
    /// Decides on `PSYNC replid next FAILOVER`.
    pub fn decide(&self, replid: &[u8], next: &[u8]) -> TakeoverDecision {
        if !self.is_replica {
            return TakeoverDecision::Refused("ERR PSYNC FAILOVER can't be sent to a master.");
        }
        if !replid.eq_ignore_ascii_case(self.history.replid.as_str().as_bytes()) {
            return TakeoverDecision::Refused("ERR PSYNC FAILOVER replid must match my replid.");
        }
        let next =
            integer(next).and_then(|next| u64::try_from(next).ok()).map_or(Offset(0), Offset);
        if self.end + 1 < next { TakeoverDecision::Later } else { TakeoverDecision::Now }
    }
}

#[cfg(test)]
mod tests;
