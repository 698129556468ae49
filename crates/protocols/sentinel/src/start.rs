//! The startup check of a server with an embedded sentinel: determines the primary, and whether a replica has newer
//! data.
//!
//! The server queries all known sentinels of its group. If they report another primary, it becomes a replica of that
//! primary, regardless of its configuration file. If they report this server, it first compares its data with that of
//! the replicas. A replica can be ahead if this server was killed and restarted before the failure was detected. The
//! server then serves no client until the sentinels have elected another primary, and reports its offset to them, so that
//! they do not wait for its return. Redis starts serving immediately, which empties its replicas. This server does the same
//! only if it was restored from a backup.
//!
//! If the sentinels have already marked the server as down, it waits for the outcome of their failover, because writes
//! accepted in the meantime would be lost. If it is ahead of all candidates, it starts at once instead: the sentinels then
//! cancel the failover, or let a replica catch up first.
//!
//! On a new disk, the embedded sentinel knows no other instance, just as in a new group. The sentinels of an existing
//! group keep reconnecting to its address, so the server gives them [`CONTACT_MAX`] to do that, and then asks them for the
//! replicas too.
//!
//! The driver calls [`Start::next`] and performs each step until it receives a verdict. Queries are sent sequentially
//! in rounds, and only if the round depends on their replies: [`Start::conclude`] re-evaluates the replies from the
//! beginning, and stops at the first one that is missing.

pub(crate) mod replies;
#[cfg(test)]
mod tests;

use crate::action::Reply;
use crate::choose::RETURN_MAX_MS;
use crate::failover::NO_REPLICA_RETRY_MS;
use base::{HostPort, Millis, Offset, RunId};
use lineage::promotion::{Dataset, Stage, replaces_primary};
use lineage::{Position, Relation, compare};
use replies::{DatasetSummary, Row, View, address_of, field, rows};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The driver's timeout for connecting, and then for a reply.
pub const REPLY_TIMEOUT: Millis = Millis(300);
/// How long to wait for unresponsive peers before they are considered gone.
const UNRESPONSIVE_MAX: Millis = Millis(3_000);
/// How long to wait for a message from the sentinels of an existing group. They try to connect at least once per second.
const CONTACT_MAX: Millis = Millis(2_000);
/// The delay between two rounds of queries.
const ROUND_PAUSE: Millis = Millis(50);
/// The maximum time between two steps that counts towards timeouts. A query takes at most twice [`REPLY_TIMEOUT`]. After a
/// clock jump or a host suspension, peers had less time to reply or hold an election than the clock shows.
const STEP_MAX: Millis = Millis(700);
/// The additional wait if enough sentinels for an election have marked this server as down, which allows two more
/// attempts after their wait for a node that may return with more data.
const ELECTION_MAX: Millis = Millis(RETURN_MAX_MS + 3 * NO_REPLICA_RETRY_MS);
/// The interval between log lines while the server waits because a peer is ahead.
const LOG_INTERVAL: Millis = Millis(5_000);

/// The metadata of a dataset, available before it is loaded.
#[derive(Clone, Debug, Default)]
pub struct DatasetHeader {
    /// The replication ID and offset of the dataset.
    pub history: Option<(RunId, Offset)>,
    /// Whether the dataset contains keys.
    pub has_keys: bool,
    /// Whether the dataset was restored by a user, and must be served even if other nodes are ahead.
    pub is_restored: bool,
}

/// The role in which a server starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The role in its configuration.
    AsConfigured,
    /// The primary.
    Primary,
    /// A replica of this primary.
    Follow(HostPort),
}

/// The recipient of a query.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// This server's embedded sentinel.
    OwnSentinel,
    /// Another sentinel.
    Sentinel(HostPort),
    /// Another server.
    Server(HostPort),
}

/// A command and its recipient.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Query {
    /// The recipient.
    pub to: Peer,
    /// The group whose credentials the recipient accepts, once that is known.
    pub group: Option<String>,
    /// The command and its arguments.
    pub command: Vec<String>,
}

/// The next step for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send the query, and pass the reply to [`Start::handle_reply`].
    SendQuery(Query),
    /// Determine whether this address is the server's own, and pass the result to [`Start::handle_own`].
    LookUp(HostPort),
    /// Let clients connect, without serving them yet. This is most likely the first start of a group, and the script that
    /// creates it may not retry a refused connection.
    QueueClients,
    /// Log a warning.
    Warn(String),
    /// Wait until this time.
    Wait(Millis),
    /// Start in this role.
    Begin(Verdict),
}

/// The result of one round of queries.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Round {
    /// The role to start in, and an optional warning to log.
    Decided(Verdict, Option<String>),
    /// A promotable peer is ahead. The sentinels, whose configuration has this epoch, need about `timeout` to promote it
    /// once enough of them have marked this server as down.
    PeerAhead { peer: HostPort, epoch: u64, timeout: Millis, is_marked_down: bool },
    /// The embedded sentinel reports this server as the primary, but knows no other instance.
    Alone,
    /// A peer did not reply.
    NoReply,
    /// The sentinels may be electing another primary.
    ElectionPending,
    /// The embedded sentinel did not reply.
    SentinelUnavailable,
}

/// The reason why the evaluation of a round stopped early.
enum Stop {
    /// This step must be performed first.
    Missing(Step),
    /// The result of the round is already known.
    Over(Round),
}

/// The state of a server that waits for a failover because a peer is ahead.
#[derive(Debug)]
struct FailoverWait {
    /// The time at which each peer was first seen to be ahead. A peer that appears late can be elected only from then
    /// on.
    since: BTreeMap<HostPort, Millis>,
    epoch: u64,
    timeout: Millis,
    logged_at: Millis,
}

/// The state machine of the startup check.
#[derive(Debug)]
pub struct Start {
    head: DatasetHeader,
    /// The position of the local data, if it has a replication history.
    position: Option<Position>,
    configured: Option<HostPort>,
    /// The replies of this round, with `None` for queries that got no reply.
    replies: BTreeMap<Query, Option<Reply>>,
    /// The addresses that were looked up in this round, and whether each is this server's own.
    own: BTreeMap<HostPort, bool>,
    next_round: Millis,
    last_step: Millis,
    /// The total time spent in rounds.
    waited: Millis,
    /// The time since which a peer has been unresponsive.
    unresponsive_since: Option<Millis>,
    /// Whether the user has stated that no group exists yet.
    is_new_group: bool,
    /// The time since which the embedded sentinel has been waiting for a message from another one.
    alone_since: Option<Millis>,
    failover_wait: Option<FailoverWait>,
    /// The steps that the last round has caused.
    pending: VecDeque<Step>,
    verdict: Option<Verdict>,
}

impl Start {
    /// Creates the startup check. `head` describes the server's dataset, `group` is its replication group, `epoch` is the
    /// latest epoch that the server has seen, and `configured` is the primary in its configuration file.
    pub fn new(
        head: DatasetHeader,
        group: RunId,
        epoch: u64,
        configured: Option<HostPort>,
    ) -> Start {
        let position = head.history.map(|(replid, offset)| Position {
            group: Some(group),
            epoch,
            replid: Some(replid),
            offset,
            ..Position::default()
        });
        Start {
            head,
            position,
            configured,
            replies: BTreeMap::new(),
            own: BTreeMap::new(),
            next_round: Millis(0),
            last_step: Millis(0),
            waited: Millis(0),
            unresponsive_since: None,
            is_new_group: false,
            alone_since: None,
            failover_wait: None,
            pending: VecDeque::new(),
            verdict: None,
        }
    }

    /// Skips the wait for the sentinels of an existing group.
    pub fn assume_new_group(&mut self) {
        self.is_new_group = true;
    }

    /// Returns the next step. The same step is returned until it has been performed.
    pub fn next(&mut self, now: Millis) -> Step {
        self.waited = self.waited + now.since(self.last_step).min(STEP_MAX);
        self.last_step = now;
        if self.verdict.is_none() && now >= self.next_round {
            let round = match self.conclude() {
                Ok(round) | Err(Stop::Over(round)) => round,
                Err(Stop::Missing(step)) => return step,
            };
            self.replies.clear();
            self.own.clear();
            self.next_round = now + ROUND_PAUSE;
            self.verdict = self.decide(self.waited, round);
        }
        if let Some(step) = self.pending.pop_front() {
            return step;
        }
        self.verdict.clone().map_or(Step::Wait(self.next_round), Step::Begin)
    }

    /// Records the reply to a query, or `None` if none arrived within [`REPLY_TIMEOUT`].
    pub fn handle_reply(&mut self, query: Query, response: Option<Reply>) {
        self.replies.insert(query, response);
    }

    /// Records whether an address is this server's own.
    pub fn handle_own(&mut self, address: HostPort, is_own: bool) {
        self.own.insert(address, is_own);
    }

    /// Evaluates the replies of this round.
    fn conclude(&self) -> Result<Round, Stop> {
        let groups = self.ask_rows(None, &["SENTINEL", "MASTERS"])?;
        let Some(group) = self.group_of(&groups)? else {
            let warning = (!groups.is_empty()).then(|| {
                format!(
                    "The embedded sentinel monitors {} groups, and none of them includes this server; \
                     starting in the configured role",
                    groups.len()
                )
            });
            return Ok(Round::Decided(Verdict::AsConfigured, warning));
        };
        let name = field(group, "name").unwrap_or_default();
        // List the replicas first. One that is promoted during the round would otherwise be missing and not be queried.
        let known = self.ask_rows(Some(name), &["SENTINEL", "REPLICAS", name])?;
        let others = self.ask_rows(Some(name), &["SENTINEL", "SENTINELS", name])?;
        let others: Vec<_> = others.iter().filter_map(address_of).map(Peer::Sentinel).collect();
        let is_alone = known.is_empty() && others.is_empty();
        let replicas = if known.is_empty() {
            self.ask_for_replicas(&others, name)?
        } else {
            Some(known.iter().filter_map(address_of).collect())
        };
        let mut views = Vec::new();
        let mut missing = 0;
        // This many other sentinels form a majority together with the embedded one.
        let one_more_is_a_majority = others.len().div_ceil(2).max(1);
        for sentinel in [Peer::OwnSentinel].into_iter().chain(others.clone()) {
            // The embedded sentinel has not reached this server yet, so its down state does not count.
            let is_other = sentinel != Peer::OwnSentinel;
            let response = self.ask(sentinel, Some(name), &["SENTINEL", "MASTER", name])?;
            let view = response.and_then(replies::row).and_then(|row| View::read(&row));
            missing +=
                usize::from(is_other && view.as_ref().is_some_and(|view| view.sees_primary_down));
            views.extend(view);
        }
        let is_marked_down = missing >= one_more_is_a_majority && !self.head.is_restored;
        // The highest epoch wins. Among equal ones, a view that may still name the old primary comes last.
        let Some(best) = views.into_iter().max_by_key(|view| (view.epoch, !view.may_be_old)) else {
            return Ok(Round::SentinelUnavailable);
        };
        if !self.is_own(&best.primary)? {
            return Ok(Round::Decided(Verdict::Follow(best.primary), None));
        }
        if best.may_be_old {
            return Ok(Round::ElectionPending);
        }
        let Some(replicas) = replicas else {
            return Ok(if is_alone { Round::Alone } else { Round::NoReply });
        };
        let mut peers = Vec::new();
        for address in replicas {
            if !self.is_own(&address)? {
                let response = self.ask(Peer::Server(address.clone()), Some(name), &["INFO"])?;
                peers.push((address, response.and_then(DatasetSummary::read)));
            }
        }
        // A replica that has never had the data cannot replace this server.
        let can_replace = |held: &DatasetSummary| {
            held.priority != 0
                && (held.keys > 0 || !self.head.has_keys)
                && self
                    .position
                    .is_none_or(|local| compare(&held.position, &local) != Relation::Unrelated)
        };
        let candidates =
            || peers.iter().filter_map(|(_, held)| held.as_ref()).filter(|held| can_replace(held));
        let may_be_replaced = is_marked_down && candidates().next().is_some();
        let is_newest = self
            .position
            .is_some_and(|local| candidates().all(|held| local.supersedes(&held.position)));
        match self.weigh(&best, &peers, is_marked_down) {
            round @ Round::PeerAhead { is_marked_down: true, .. } => {
                self.report_restart(others, name, &best.primary)?;
                Ok(round)
            }
            // Any wait would let older data win. The restart guard protects a replica that replies later.
            Round::NoReply if may_be_replaced && is_newest => {
                Ok(Round::Decided(Verdict::Primary, None))
            }
            // No replica is ahead, but the sentinels may be promoting one that is not behind either. Writes that this
            // server accepted in the meantime would be lost.
            Round::Decided(..) if may_be_replaced && !is_newest => Ok(Round::ElectionPending),
            round => Ok(round),
        }
    }

    /// Sends this server's offset to all sentinels. Those of Redis and of earlier releases reply with an error, and select a
    /// replica without it.
    fn report_restart(&self, others: Vec<Peer>, name: &str, own: &HostPort) -> Result<(), Stop> {
        let position = self.position.filter(|_| self.head.has_keys);
        let offset = position.map_or(0, |position| position.offset.0).to_string();
        let port = own.port.to_string();
        for sentinel in [Peer::OwnSentinel].into_iter().chain(others) {
            self.ask(
                sentinel,
                Some(name),
                &["SENTINEL", "REPORT-RESTART", name, &own.host, &port, &offset],
            )?;
        }
        Ok(())
    }

    /// Returns the replicas that any of `sentinels` knows, or `None` if none of them has replied.
    fn ask_for_replicas(
        &self,
        sentinels: &[Peer],
        name: &str,
    ) -> Result<Option<BTreeSet<HostPort>>, Stop> {
        let mut replicas: Option<BTreeSet<HostPort>> = None;
        for sentinel in sentinels {
            let response =
                self.ask(sentinel.clone(), Some(name), &["SENTINEL", "REPLICAS", name])?;
            if let Some(listed) = response.and_then(rows) {
                replicas.get_or_insert_default().extend(listed.iter().filter_map(address_of));
            }
        }
        Ok(replicas)
    }

    /// Returns the monitored group that this server belongs to. This is the only group, or else the group whose primary
    /// is this server, that contains its configured primary, or that lists it as a replica. The order matters, because
    /// sentinels still list a replica that has left.
    fn group_of<'g>(&self, groups: &'g [Row]) -> Result<Option<&'g Row>, Stop> {
        if let [only] = groups {
            return Ok(Some(only));
        }
        for group in groups {
            if let Some(primary) = address_of(group)
                && self.is_own(&primary)?
            {
                return Ok(Some(group));
            }
        }
        let mut known = None;
        for group in groups {
            let name = field(group, "name").unwrap_or_default();
            let replicas = self.ask_rows(Some(name), &["SENTINEL", "REPLICAS", name])?;
            for member in replicas.iter().chain([group]).filter_map(address_of) {
                if Some(&member) == self.configured.as_ref() {
                    return Ok(Some(group));
                }
                if known.is_none() && self.is_own(&member)? {
                    known = Some(group);
                }
            }
        }
        Ok(known)
    }

    /// Decides the round for a server that the sentinels report as the primary. `named` is the most recent of their
    /// views.
    fn weigh(
        &self,
        named: &View,
        peers: &[(HostPort, Option<DatasetSummary>)],
        is_marked_down: bool,
    ) -> Round {
        let responded = || peers.iter().filter_map(|(peer, held)| Some((peer, held.as_ref()?)));
        let mut ahead = responded().filter(|(_, held)| self.is_behind(held));
        if let Some((peer, _)) = ahead.clone().find(|(_, held)| held.priority != 0) {
            let peer = peer.clone();
            let epoch = named.epoch;
            let timeout = named.timeout;
            return Round::PeerAhead { peer, epoch, timeout, is_marked_down };
        }
        if peers.iter().any(|(_, held)| held.is_none()) {
            return Round::NoReply;
        }
        let warning = ahead.next().map(|(peer, _)| {
            format!(
                "{peer} has newer data than this node, but cannot be promoted \
                 (replica-priority 0); starting as the primary without that data"
            )
        });
        Round::Decided(Verdict::Primary, warning)
    }

    /// Returns whether a peer has newer data than this server.
    fn is_behind(&self, peer: &DatasetSummary) -> bool {
        if self.head.is_restored {
            // A restore discards newer data on purpose.
            return false;
        }
        let position = match self.position {
            // The offset of a peer that has missed a promotion is not comparable, but its data is better than none.
            Some(local) if peer.position.predates(&local) => Position::default(),
            Some(local) => local,
            None => Position { is_from_scratch: true, ..Position::default() },
        };
        replaces_primary(
            &Dataset { position: peer.position, size: peer.keys },
            &Dataset { position, size: self.head.has_keys.into() },
            Stage::Starting,
        )
    }

    /// Handles the result of a round that ended at `now`, measured by [`Start::waited`]. Returns `None` if another
    /// round is needed.
    fn decide(&mut self, now: Millis, round: Round) -> Option<Verdict> {
        let (verdict, warning) = match round {
            Round::Decided(verdict, warning) => {
                self.pending.extend(warning.map(Step::Warn));
                return Some(verdict);
            }
            Round::PeerAhead { peer, epoch, timeout, is_marked_down } => {
                self.unresponsive_since = None;
                return self.wait_for_failover(now, &peer, epoch, timeout, is_marked_down);
            }
            Round::Alone => return self.wait_for_contact(now),
            Round::NoReply => (
                Verdict::Primary,
                "Cannot compare this node's data with that of all replicas, which are unreachable or reject \
                 the sentinel's auth-user; starting as the primary, although one may have newer data",
            ),
            Round::ElectionPending => (
                Verdict::Primary,
                "The sentinels have not completed their failover; starting as the primary, although they \
                 may still replace this node",
            ),
            Round::SentinelUnavailable => (
                Verdict::AsConfigured,
                "Cannot get the primary from the embedded sentinel; starting in the configured \
                 role, although another primary may already exist",
            ),
        };
        // A peer that was ahead still is, and may be elected while it is unreachable from this server.
        let timeout = self
            .failover_wait
            .as_ref()
            .map_or(UNRESPONSIVE_MAX, |failover_wait| failover_wait.timeout.max(UNRESPONSIVE_MAX));
        if now.since(*self.unresponsive_since.get_or_insert(now)) < timeout {
            return None;
        }
        self.pending.push_back(Step::Warn(warning.to_owned()));
        Some(verdict)
    }

    /// Returns a verdict once it is clear that no other sentinel knows the embedded one.
    fn wait_for_contact(&mut self, now: Millis) -> Option<Verdict> {
        if self.is_new_group {
            return Some(Verdict::Primary);
        }
        if self.alone_since.is_none() {
            self.pending.push_back(Step::QueueClients);
        }
        let since = *self.alone_since.get_or_insert(now);
        if now.since(since) < CONTACT_MAX {
            return None;
        }
        self.pending.push_back(Step::Warn(format!(
            "No other sentinel has made contact within {CONTACT_MAX} ms; starting as the primary of a new group. \
             If the group exists, stop this node and start the nodes that have its data first"
        )));
        Some(Verdict::Primary)
    }

    fn wait_for_failover(
        &mut self,
        now: Millis,
        peer: &HostPort,
        epoch: u64,
        timeout: Millis,
        is_marked_down: bool,
    ) -> Option<Verdict> {
        let last = self.failover_wait.take();
        let logged_at = last.as_ref().map(|failover_wait| failover_wait.logged_at);
        let limit = timeout + ELECTION_MAX;
        // The timers run only while the sentinels could hold an election. If they still promote no replica, their restart
        // guard takes over once this server listens. Without them, nothing would keep this server from erasing the peer.
        // A new configuration epoch shows that they are making progress.
        let mut since = last
            .filter(|failover_wait| is_marked_down && failover_wait.epoch == epoch)
            .map_or_else(BTreeMap::new, |failover_wait| failover_wait.since);
        if now.since(*since.entry(peer.clone()).or_insert(now)) >= limit {
            self.pending.push_back(Step::Warn(format!(
                "{peer} has newer data than this node, but the sentinels have not elected \
                 another primary within {limit} ms; starting as the primary without that data"
            )));
            return Some(Verdict::Primary);
        }
        let is_due = logged_at.is_none_or(|at| now.since(at) >= LOG_INTERVAL);
        if is_due {
            self.pending.push_back(Step::Warn(format!(
                "{peer} has newer data than this node; not serving clients until the sentinels \
                 have elected a primary. If too few of them are running, send SENTINEL FAILOVER, or set \
                 replica-priority 0 on that node to discard its data"
            )));
        }
        let logged_at = logged_at.filter(|_| !is_due).unwrap_or(now);
        self.failover_wait = Some(FailoverWait { since, epoch, timeout, logged_at });
        None
    }

    /// Returns the reply to a query in this round, or `None` if the peer did not reply.
    fn ask(&self, to: Peer, group: Option<&str>, command: &[&str]) -> Result<Option<&Reply>, Stop> {
        let command = command.iter().map(|&word| word.to_owned()).collect();
        let query = Query { to, group: group.map(str::to_owned), command };
        match self.replies.get(&query) {
            Some(response) => Ok(response.as_ref()),
            None => Err(Stop::Missing(Step::SendQuery(query))),
        }
    }

    /// Returns the rows in the embedded sentinel's reply. A missing reply ends the round; it is not treated as an empty
    /// list.
    fn ask_rows(&self, group: Option<&str>, command: &[&str]) -> Result<Vec<Row>, Stop> {
        let response = self.ask(Peer::OwnSentinel, group, command)?;
        response.and_then(rows).ok_or(Stop::Over(Round::SentinelUnavailable))
    }

    fn is_own(&self, address: &HostPort) -> Result<bool, Stop> {
        let known = self.own.get(address).copied();
        known.ok_or_else(|| Stop::Missing(Step::LookUp(address.clone())))
    }
}
