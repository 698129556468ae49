//! Rounds that check that the newest data wins in an asynchronous group or cluster.
//!
//! ```text
//! replicas lag or stop -> checkpoint -> the primary and others stop -> the nodes start in any order
//! ```
//!
//! The [`Outage`] is drawn in advance, so the data of each node is known. Writes must survive if a node has them, and each
//! node without them can either reach that node or must wait for it.

use super::faults::Fault;
use super::mutation::Mutation;
use super::setup::PORT;
use super::workload::COLLECTIONS;
use super::world::{Checked, World};
use crate::draw::index;
use crate::kernel::HostId;
use futures_util::future::{join, join_all};
use std::time::Duration;

/// A time that exceeds the failure detection and an election.
const SHORT_MS: u64 = 4_000;
/// A time after which the data of a replica is too old under [`SHORT_VALIDITY`].
const LONG_MS: u64 = 7_000;
/// A time that exceeds the replication timeout, and the 10 × `down-after-milliseconds` for which a link may be down.
const VERY_LONG_MS: u64 = 25_000;
/// The time that a supervisor takes to restart a process, well within the timeouts.
const RESTART_MS: u64 = 250;
/// The time after its start from which a node counts as reachable.
const BOOT_MS: u64 = 2_000;
/// The time for which a restarted replica must wait for a node that may have newer data.
const WAIT_MS: u64 = 20_000;
/// The time between the checkpoint and the stop of the primary.
const CHECKPOINT_MS: u64 = 1_000;
/// The TCP window during the round, which one large write fills.
const WINDOW_BYTES: usize = 4 << 10;
/// The factor by which an outage is longer than other rounds.
const SLOWDOWN: u64 = 4;
const SHORT_VALIDITY: &str = "cluster-replica-validity-factor 1 repl-ping-replica-period 1";
const UNLIMITED_VALIDITY: &str = "cluster-replica-validity-factor 0 repl-ping-replica-period 10";

/// The nodes that stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Extent {
    /// The primary crashes, and is restarted at once.
    Process,
    /// All nodes of the shard.
    Shard,
    /// The primary and another node that votes, so that no election can succeed.
    Majority,
}

/// What a node does until the primary stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Primary,
    SyncedReplica,
    /// The replica is connected, but does not read the stream.
    LaggingReplica,
    StoppedReplica,
    /// The primary of another shard.
    Voter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Shutdown,
    Kill,
    PowerCut,
}

/// The writes that a node is certain to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Data {
    Unknown,
    EarlierRounds,
    Checkpoint,
}

/// The course of one node.
#[derive(Clone, Copy, Debug)]
struct Member {
    node: HostId,
    part: Part,
    stop: Option<Stop>,
    /// The time from the stop of the primary to the start of this node, if it stops.
    start_ms: u64,
    /// The data after the outage.
    data: Data,
}

#[derive(Debug)]
struct Outage {
    extent: Extent,
    /// The time for which replicas lag or are off before the primary stops.
    lag_ms: u64,
    is_cluster: bool,
    has_short_validity: bool,
    members: Vec<Member>,
}

impl Outage {
    /// Returns whether the shard must retain `data`.
    fn preserves(&self, data: Data) -> bool {
        let shard = self.members.iter().filter(|member| member.part != Part::Voter);
        let (holders, others): (Vec<&Member>, Vec<&Member>) =
            shard.partition(|member| member.data >= data);
        holders.iter().any(|holder| others.iter().all(|other| self.must_yield(other, holder)))
    }

    /// Returns whether `older` can reach `newer` whenever it could become the primary, or must wait for it.
    fn must_yield(&self, older: &Member, newer: &Member) -> bool {
        if newer.stop.is_none() {
            return true;
        }
        if older.stop.is_none() {
            // A lagging replica gets no fast failover.
            return self.extent == Extent::Process;
        }
        let waits = if self.is_cluster {
            older.part == Part::StoppedReplica && self.has_short_validity && self.lag_ms >= LONG_MS
        } else {
            older.part != Part::Primary && newer.part != Part::StoppedReplica
        };
        newer.start_ms + BOOT_MS <= older.start_ms || waits && newer.start_ms <= WAIT_MS
    }
}

impl World<'_> {
    pub(super) async fn run_outage(&self, contact: HostId, primaries: &[HostId]) -> Checked {
        let began = self.now();
        let (tag, primary) = self.draw_tag(contact).await;
        let nodes = self.setup.shard_of(primary).nodes();
        let outage = self.plan(|| self.draw_outage(primary, primaries));
        self.slowdown.set(SLOWDOWN);
        self.round.borrow_mut().push(format!("{outage:?}"));
        self.note(format_args!("FAULT {outage:?}"));
        self.count("outages", 1);
        if outage.has_short_validity {
            self.configure(&nodes, SHORT_VALIDITY).await?;
        }
        // A replica rewrites its AOF after a full sync, which may have ended the last round.
        self.sleep(BOOT_MS).await;
        let window = std::mem::replace(&mut self.kernel().network.window, WINDOW_BYTES);
        let courses = outage.members.iter().map(|member| self.run_member(member, outage.lag_ms));
        let (_, checkpoint) =
            join(join_all(courses), self.make_checkpoint(&outage, tag, primary)).await;
        self.kernel().network.window = window;
        self.setup.nodes().for_each(|node| self.kernel().refresh(node));
        self.sleep(BOOT_MS).await;
        self.slowdown.set(1);

        self.history.borrow_mut().excuse_since(Duration::ZERO);
        let checkpoint = checkpoint.filter(|_| outage.preserves(Data::Checkpoint));
        if let Some(time) = checkpoint.or(outage.preserves(Data::EarlierRounds).then_some(began)) {
            self.note(format_args!("the writes to {tag} before {time:?} must survive"));
            self.history.borrow_mut().commit_before(tag, time);
            self.count("outages with a promise", 1);
        }
        if outage.has_short_validity {
            self.converge().await?;
            self.configure(&nodes, UNLIMITED_VALIDITY).await?;
        }
        Ok(())
    }

    fn draw_outage(&self, primary: HostId, primaries: &[HostId]) -> Outage {
        use Part::{LaggingReplica, StoppedReplica, SyncedReplica};
        let extent = self.pick(&[Extent::Process, Extent::Shard, Extent::Majority]);
        let is_cluster = self.setup.topology.is_cluster();
        let nodes = self.setup.shard_of(primary).nodes();
        let mut voters = if is_cluster { primaries.to_vec() } else { nodes.clone() };
        voters.retain(|&node| node != primary);
        let voter = (extent == Extent::Majority).then(|| self.pick(&voters));
        let parts: &[Part] = match extent {
            Extent::Process => &[SyncedReplica, LaggingReplica, LaggingReplica],
            Extent::Shard => &[SyncedReplica, LaggingReplica, StoppedReplica, StoppedReplica],
            Extent::Majority => &[SyncedReplica, SyncedReplica, LaggingReplica, StoppedReplica],
        };
        let mut members = Vec::new();
        for node in nodes.iter().copied().chain(voter.filter(|_| is_cluster)) {
            let part = match node {
                _ if node == primary => Part::Primary,
                _ if nodes.contains(&node) => self.pick(parts),
                _ => Part::Voter,
            };
            let stops = node == primary
                || Some(node) == voter
                || extent == Extent::Shard
                || part == StoppedReplica;
            let stop = stops.then(|| match extent {
                Extent::Process => Stop::Kill,
                _ => self.pick(&[Stop::Shutdown, Stop::Kill, Stop::PowerCut]),
            });
            // Every order is equally likely.
            let position = index(&mut self.kernel().random, members.len() + 1);
            members.insert(
                position,
                Member { node, part, stop, start_ms: 0, data: self.data_after(node, part, stop) },
            );
        }
        let mut start_ms = 0;
        for member in members.iter_mut().filter(|member| member.stop.is_some()) {
            let is_quick = extent == Extent::Process || self.one_in(3);
            start_ms += if is_quick { RESTART_MS } else { self.draw_span_ms() };
            member.start_ms = start_ms;
        }
        let has_short_validity = is_cluster && !self.one_in(4);
        Outage { extent, lag_ms: self.draw_span_ms(), is_cluster, has_short_validity, members }
    }

    fn draw_span_ms(&self) -> u64 {
        if self.one_in(12) { VERY_LONG_MS } else { self.pick(&[SHORT_MS, LONG_MS, LONG_MS]) }
    }

    fn data_after(&self, node: HostId, part: Part, stop: Option<Stop>) -> Data {
        let is_durable = stop.is_none_or(|stop| match stop {
            // The damage of an earlier round may show only at this start.
            _ if self.nodes[node].is_damaged.get() => false,
            Stop::Shutdown => self.setup.has_persistence(),
            Stop::Kill => self.setup.has("appendonly yes"),
            Stop::PowerCut => self.setup.has("appendfsync always"),
        });
        match part {
            Part::Primary | Part::SyncedReplica if is_durable => Data::Checkpoint,
            Part::LaggingReplica | Part::StoppedReplica if is_durable => Data::EarlierRounds,
            _ => Data::Unknown,
        }
    }

    async fn run_member(&self, member: &Member, lag_ms: u64) {
        let node = member.node;
        let start = self.now() + Duration::from_millis(lag_ms + member.start_ms);
        match member.part {
            Part::StoppedReplica => {}
            Part::LaggingReplica => self.freeze(node, "repl-link", self.sleep(lag_ms)).await,
            _ => self.sleep(lag_ms).await,
        }
        let Some(stop) = member.stop else { return };
        self.note(format_args!("FAULT {stop:?} on node {node} begins"));
        let end = async {
            if self.options.mutation == Some(Mutation::OlderDataWins) {
                self.damage(node, Fault::OldData);
                self.nodes[node].is_damaged.set(false);
            }
            self.wait(None, start, |_| None::<()>).await
        };
        match stop {
            Stop::Kill => self.stop(node, end).await,
            Stop::PowerCut => self.cut_power(node, end).await,
            Stop::Shutdown => {
                self.nodes[node].holds.update(|holds| holds + 1);
                // Without `NOW`, a primary would first switch over, or wait for its replicas.
                self.order(node, "SHUTDOWN NOW").await;
                self.wait(None, start, |_| None::<()>).await;
                self.nodes[node].holds.update(|holds| holds - 1);
            }
        }
        self.note(format_args!("FAULT {stop:?} on node {node} ends"));
    }

    /// Fills the sockets of the lagging replicas. Then returns a time shortly before the primary stops, if it and the synced
    /// replicas have all writes up to that time. A fenced primary accepts none.
    async fn make_checkpoint(
        &self,
        outage: &Outage,
        tag: &'static str,
        primary: HostId,
    ) -> Option<Duration> {
        let noise: Vec<_> =
            (0..WINDOW_BYTES / 4).map(|_| self.kernel().random.next_u64().to_string()).collect();
        let padding = format!("SET {tag}padding {} PX 100", noise.concat());
        join(self.query(primary, &padding), self.sleep(outage.lag_ms - CHECKPOINT_MS)).await;
        let time = self.now();
        let mut connection = self.connect(self.setup.admin(), primary, PORT);
        connection.timeout = Duration::from_millis(CHECKPOINT_MS / 3);
        let element = self.write(&mut connection, (tag, COLLECTIONS[0])).await.ok()?;
        let synced = outage.members.iter().filter(|member| member.part == Part::SyncedReplica);
        self.confirm(&mut connection, element, synced.count()).await?.then_some(time)
    }
}
