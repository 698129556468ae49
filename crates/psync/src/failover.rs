//! FAILOVER: a primary hands its role over to a replica that has everything.
//!
//! ```text
//!            begin                a replica has all                 it continues from us
//!    (none) -------> WaitForSync -------------------> InProgress ------------------------> (none), its replica
//!      ^                 |  |      FORCE, time is up      ^  |
//!      |                 |  +-----------------------------+  | it refuses, is out of reach; ABORT
//!      +-----------------+ time is up, nobody there; ABORT   +---------------------------> (none), a primary again
//! ```
//!
//! Writes stand still from [`Failover::begin`] until [`Action::Resume`]. In `InProgress` the node follows its
//! replica already, and asks it by `PSYNC id offset FAILOVER` to become the primary ([`crate::Replica::hand_over`]);
//! so at no time are there two. Once that was asked, and no answer has come, only ABORT takes the role back: the
//! replica may have it.
//!
//! The driver calls this machine with the keyspace alone, and performs its actions before it lets go.
//!
//! Source: Redis documentation, "FAILOVER"; behaviour and texts of 7.0.15.

use crate::History;
use crate::encode::integer;
use base::{HostPort, Millis, Offset};
use std::collections::VecDeque;
use thiserror::Error;

/// How long the one that is to take over may be gone, or out of reach.
pub const ABSENCE_MAX: Millis = Millis(10_000);

/// Whether a replication client that announces this address can become the primary.
///
/// A backup or `redis-cli --replica` announces no port. A reader at another site announces a name in the reserved domain
/// `.invalid` (RFC 2606), so that the sentinels of this group cannot reach it.
pub fn is_promotable(host: &str, port: u16) -> bool {
    let domain = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    port != 0 && !domain.eq_ignore_ascii_case("invalid")
}

/// Why FAILOVER is refused. The texts are stock's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Refused {
    /// There is one under way.
    #[error("FAILOVER already in progress.")]
    InProgress,
    /// This node has no role to hand over.
    #[error("FAILOVER is not valid when server is a replica.")]
    IsReplica,
    /// Nobody follows this node.
    #[error("FAILOVER requires connected replicas.")]
    NoReplicas,
    /// FORCE alone.
    #[error("FAILOVER with force option requires both a timeout and target HOST and IP.")]
    ForceAlone,
    /// Nobody with that address follows this node.
    #[error("FAILOVER target HOST and PORT is not a replica.")]
    NotReplica,
    /// It is in its first sync.
    #[error("FAILOVER target replica is not online.")]
    NotOnline,
    /// ABORT of nothing.
    #[error("No failover in progress.")]
    NoFailover,
}

/// What FAILOVER asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Order {
    /// To whom; to whoever has everything first if not said.
    pub to: Option<(String, i64)>,
    /// How long that one may take to have everything.
    pub timeout: Option<Millis>,
    /// Hand over when that time is up, whatever it lacks.
    pub force: bool,
}

/// A promotable replica of this node (see [`is_promotable`]).
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// Its address, as it announces it.
    pub host: &'a str,
    /// Its port.
    pub port: u16,
    /// Whether it follows the stream.
    pub is_online: bool,
    /// What it has acknowledged.
    pub acked: Offset,
}

impl Candidate<'_> {
    fn is_at(&self, host: &str, port: i64) -> bool {
        self.host.eq_ignore_ascii_case(host) && i64::from(self.port) == port
    }

    fn has_all(&self, end: Offset) -> bool {
        self.is_online && self.acked == end
    }
}

/// What the driver must do, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a line to the log.
    Log(String),
    /// Become a replica of that node, and ask it to take over.
    HandOver(HostPort),
    /// Become the primary again.
    TakeBack,
    /// Let writes go on, as the role allows.
    Resume,
}

/// What became of asking the successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It could not be asked yet.
    OutOfReach,
    /// It is asked.
    Asked,
    /// It is the primary.
    Taken,
    /// It does not want to be.
    Refused,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    None,
    WaitForSync {
        order: Order,
        until: Option<Millis>,
        /// Since when nobody is there who could take over.
        absent_since: Option<Millis>,
    },
    InProgress {
        to: HostPort,
        since: Millis,
        is_asked: bool,
    },
}

/// The failover of a node, if there is one.
#[derive(Debug, Default)]
pub struct Failover {
    state: State,
    actions: VecDeque<Action>,
}

impl Failover {
    /// FAILOVER. The driver lets writes stand still if this comes back well.
    ///
    /// # Errors
    /// Why it cannot be; nothing has changed then.
    pub fn begin(
        &mut self,
        now: Millis,
        order: Order,
        is_replica: bool,
        replicas: &[Candidate<'_>],
    ) -> Result<(), Refused> {
        if self.is_under_way() {
            return Err(Refused::InProgress);
        }
        if is_replica {
            return Err(Refused::IsReplica);
        }
        if replicas.is_empty() {
            return Err(Refused::NoReplicas);
        }
        if order.force && (order.timeout.is_none() || order.to.is_none()) {
            return Err(Refused::ForceAlone);
        }
        let aim = if let Some((host, port)) = &order.to {
            let target = replicas.iter().find(|replica| replica.is_at(host, *port));
            if !target.ok_or(Refused::NotReplica)?.is_online {
                return Err(Refused::NotOnline);
            }
            format!("{host}:{port}")
        } else {
            "any replica".to_owned()
        };
        self.log(format!("FAILOVER requested to {aim}."));
        let until = order.timeout.map(|timeout| now + timeout);
        self.state = State::WaitForSync { order, until, absent_since: None };
        Ok(())
    }

    /// FAILOVER ABORT.
    ///
    /// # Errors
    /// There is nothing to abort.
    pub fn abort(&mut self) -> Result<(), Refused> {
        if !self.is_under_way() {
            return Err(Refused::NoFailover);
        }
        self.give_up("Failover manually aborted");
        Ok(())
    }

    /// Whether [`Failover::handle_replicas`] has something to do.
    pub fn is_due(&self, now: Millis, end: Offset, replicas: &[Candidate<'_>]) -> bool {
        let State::WaitForSync { order, until, absent_since } = &self.state else { return false };
        let mut fit = replicas.iter().filter(|replica| order.admits(replica)).peekable();
        fit.peek().is_none() != absent_since.is_some()
            || absent_since.is_some_and(|since| now.since(since) >= ABSENCE_MAX)
            || until.is_some_and(|until| until <= now)
            || fit.any(|replica| replica.has_all(end))
    }

    /// Looks how far the replicas are. `end` is the end of the log, which stands still.
    pub fn handle_replicas(&mut self, now: Millis, end: Offset, replicas: &[Candidate<'_>]) {
        let State::WaitForSync { order, until, absent_since } = &mut self.state else { return };
        if until.is_some_and(|until| until <= now) {
            let forced = order.to.clone().filter(|_| order.force);
            let Some((host, port)) = forced else {
                return self.give_up("Replica never caught up before timeout");
            };
            self.log(format!("FAILOVER to {host}:{port} time out exceeded, failing over."));
            return self.hand_over(now, HostPort::new(host, u16::try_from(port).unwrap_or(0)));
        }
        let mut fit = replicas.iter().filter(|replica| order.admits(replica)).peekable();
        if fit.peek().is_some() {
            *absent_since = None;
        } else if now.since(*absent_since.get_or_insert(now)) >= ABSENCE_MAX {
            return self.give_up("No replica is left that could take over");
        }
        if let Some(&Candidate { host, port, .. }) = fit.find(|replica| replica.has_all(end)) {
            self.log(format!("Failover target {host}:{port} is synced, failing over."));
            self.hand_over(now, HostPort::new(host, port));
        }
    }

    /// What the link to the successor says.
    pub fn handle_step(&mut self, now: Millis, step: Step) {
        let State::InProgress { since, is_asked, .. } = &mut self.state else { return };
        match step {
            Step::Asked => *is_asked = true,
            Step::OutOfReach if *is_asked || now.since(*since) < ABSENCE_MAX => {}
            Step::OutOfReach => self.give_up("Failover target is out of reach"),
            Step::Refused => self.give_up("Failover target rejected psync request"),
            Step::Taken => {
                self.state = State::None;
                self.actions.push_back(Action::Resume);
            }
        }
    }

    /// Whether there is one.
    pub fn is_under_way(&self) -> bool {
        !matches!(self.state, State::None)
    }

    /// Whether the node follows its successor, which does not know it yet.
    pub fn is_in_progress(&self) -> bool {
        matches!(self.state, State::InProgress { .. })
    }

    /// `master_failover_state` of INFO.
    pub fn name(&self) -> &'static str {
        match self.state {
            State::None => "no-failover",
            State::WaitForSync { .. } => "waiting-for-sync",
            State::InProgress { .. } => "failover-in-progress",
        }
    }

    /// When [`Failover::handle_replicas`] has something to do next, whatever the replicas say.
    pub fn poll_timeout(&self) -> Option<Millis> {
        let State::WaitForSync { until, absent_since, .. } = &self.state else { return None };
        let absent_until = absent_since.map(|since| since + ABSENCE_MAX);
        until.iter().chain(&absent_until).min().copied()
    }

    /// The next thing to do.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    fn hand_over(&mut self, now: Millis, to: HostPort) {
        self.actions.push_back(Action::HandOver(to.clone()));
        self.state = State::InProgress { to, since: now, is_asked: false };
    }

    fn give_up(&mut self, reason: &str) {
        let aim = match std::mem::take(&mut self.state) {
            State::None => return,
            State::InProgress { to: HostPort { host, port }, .. } => {
                self.actions.push_back(Action::TakeBack);
                format!("{host}:{port}")
            }
            State::WaitForSync { order: Order { to: Some((host, port)), .. }, .. } => {
                format!("{host}:{port}")
            }
            State::WaitForSync { .. } => "any replica".to_owned(),
        };
        self.log(format!("FAILOVER to {aim} aborted: {reason}"));
        self.actions.push_back(Action::Resume);
    }

    fn log(&mut self, text: String) {
        self.actions.push_back(Action::Log(text));
    }
}

impl Order {
    /// Whether that replica may take over.
    fn admits(&self, replica: &Candidate<'_>) -> bool {
        self.to.as_ref().is_none_or(|(host, port)| replica.is_at(host, *port))
    }
}

/// What a node knows of itself that is asked to take over.
#[derive(Clone, Copy, Debug)]
pub struct Successor {
    /// Whether it follows another.
    pub is_replica: bool,
    /// Its history.
    pub history: History,
    /// The end of its log.
    pub end: Offset,
}

/// What becomes of `PSYNC id offset FAILOVER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeOver {
    /// The node becomes the primary, then answers PSYNC as one.
    Now,
    /// What the old primary has written is still on its way.
    Later,
    /// An error, without its `-`.
    Refused(&'static str),
}

impl Successor {
    /// Decides on `PSYNC replid next FAILOVER`.
    pub fn decide(&self, replid: &[u8], next: &[u8]) -> TakeOver {
        if !self.is_replica {
            return TakeOver::Refused("ERR PSYNC FAILOVER can't be sent to a master.");
        }
        if !replid.eq_ignore_ascii_case(self.history.replid.as_str().as_bytes()) {
            return TakeOver::Refused("ERR PSYNC FAILOVER replid must match my replid.");
        }
        let next =
            integer(next).and_then(|next| u64::try_from(next).ok()).map_or(Offset(0), Offset);
        if self.end + 1 < next { TakeOver::Later } else { TakeOver::Now }
    }
}

#[cfg(test)]
mod tests;
