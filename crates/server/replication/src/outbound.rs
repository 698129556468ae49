//! The replicas thread, which serves this node's replicas.
//!
//! It owns the primary state machine and manages the replica connections, which event loops also use to send the log
//! (`links`). Each iteration handles messages and timeouts, performs the state machine's actions, writes the log to the
//! sockets and publishes the replicas' status. It then waits for a socket or a wake-up, which signals a message or more
//! data than an event loop sends itself. Sockets never block. Data that a replica has not read stays in the log and
//! counts towards its output limit, or is spilled to disk (`spill`).
//!
//! While a snapshot is being sent, only the sending thread writes to the replica's socket (`snapshot_target`). This thread
//! continues to read from it.

mod aof_cursor;
mod catch_up;
mod disk_failover;
mod fanout;
mod full_sync;
mod link;
mod links;
mod pace;
mod requests;
mod source;
mod status;
mod takeover;
mod throttle;

use super::{Shared, history, log_line, settings};
use base::disk::Scratch;
use base::lock::MutexGuard;
use base::{Millis, Offset, RunId};
use catch_up::DeferredPsync;
use engine::Node;
use engine::connections::session::ReplicaHandshake;
use full_sync::FullSync;
use keyspace::ReaderSlot;
use link::ReplicaLink;
pub(super) use links::Replicas;
use links::{Links, SendResult};
use net::wake::{self, Watch};
use oplog::{Batch, Framing};
use pace::Throttle;
use psync::Primary;
use psync::failover::TakeoverDecision;
use psync::primary::{Action, ReplicaId, SnapshotScanId, SyncCounts};
use source::Source;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use takeover::PendingTakeovers;
use transport::Socket;

/// Maximum sleep time.
const SLEEP_MAX: Millis = Millis(1000);
/// Maximum sleep time while a snapshot is being sent, so that its progress is noticed.
const SENDING_SLEEP_MAX: Millis = Millis(200);
/// Maximum sleep time during a switchover.
const FAILOVER_SLEEP_MAX: Millis = Millis(20);
/// How long shutdown waits for replicas to read the rest of the log.
const STOP_MAX: Millis = Millis(500);
/// How far a replica's cursor may fall behind beyond its output limit. The margin ensures that this thread disconnects
/// the replica and logs the reason.
const LAG_MARGIN_BYTES: u64 = 64 << 20;

/// A message to the replicas thread.
pub(super) enum Message {
    /// A connection has requested replication.
    Adopt { client: u64, facts: ReplicaHandshake, socket: Socket, unread: Vec<u8> },
    /// Close the link with this client ID.
    Kill(u64),
    /// Reload the settings.
    Settings,
    /// A snapshot was written to a file of this size in bytes.
    Written(SnapshotScanId, Box<dyn Scratch>, u64),
    /// A snapshot was sent to a replica.
    Sent(u64),
    /// Sending a snapshot to a replica failed.
    SendFailed(u64, String),
    /// Creating a snapshot failed.
    SnapshotFailed(SnapshotScanId, String),
}

struct Outbound<'n> {
    shared: &'n Arc<Shared>,
    node: &'n Node,
    machine: Primary,
    takeover: PendingTakeovers,
    /// The requests that wait for a search of the AOF, by client ID.
    deferred: BTreeMap<u64, DeferredPsync>,
    throttle: Throttle,
    disk_failover: disk_failover::DiskFailover,
    reader_slot: ReaderSlot<'n>,
    full_syncs: BTreeMap<SnapshotScanId, FullSync>,
    counted: SyncCounts,
    /// The published status is out of date.
    changed: bool,
    published: Millis,
}

/// Runs the thread.
pub(super) fn run(shared: &Arc<Shared>) {
    let node = &*shared.node;
    let Some(reader_slot) = node.data().keyspace().global_lock.reader_slot() else {
        base::thread::fail("all worker slots are in use. This is a bug; please report it.");
    };
    let _end = CloseGuard(shared);
    // If the history has changed since, the first iteration picks up the change.
    let history = shared.replicas.links().announced;
    let mut outbound = Outbound {
        shared,
        node,
        machine: Primary::new(settings::of_primary(node), history),
        takeover: PendingTakeovers::default(),
        deferred: BTreeMap::new(),
        throttle: Throttle::default(),
        disk_failover: disk_failover::DiskFailover::default(),
        reader_slot,
        full_syncs: BTreeMap::new(),
        counted: SyncCounts::default(),
        changed: true,
        published: Millis(0),
    };
    outbound.read_settings();
    while !shared.stopping.load(Ordering::Acquire) {
        shared.begin_iteration();
        outbound.run_once();
        outbound.wait(outbound.publish_period());
    }
    let deadline = base::clock::monotonic() + STOP_MAX;
    while outbound.links().owe() && base::clock::monotonic() < deadline {
        outbound.run_once();
        outbound.wait(Millis(10));
    }
    outbound.full_syncs.values().for_each(FullSync::cancel);
}

/// Closes the connections when the thread exits, even after a panic.
struct CloseGuard<'a>(&'a Shared);

/// The point of a shutdown at which this thread stops appending to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopPoint {
    /// Immediately.
    Any,
    /// Once the shutdown no longer waits for replicas.
    BehindReplicas,
}

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        self.0.replicas.end(&self.0.node);
        self.0.node.role().log().hold_back(false);
    }
}

impl<'n> Outbound<'n> {
    /// Locks the connections. The caller must not call anything that locks them again.
    fn links(&self) -> MutexGuard<'n, Links> {
        self.shared.replicas.links()
    }

    fn run_once(&mut self) {
        // A request made after this point is handled in the next iteration.
        self.shared.replicas.take_send_request();
        self.take_messages();
        self.follow_history();
        let now = base::clock::monotonic();
        if self.node.role().replication().anyone_waits()
            && self.node.role().replication().take_acks_wanted()
        {
            self.machine.request_acks();
        }
        self.finish_searches(now);
        self.note_progress(now);
        self.disk_failover.poll(self.node, &mut self.machine, now);
        if self.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.machine.handle_timeout(now);
        }
        self.perform();
        self.mark_members();
        self.pump(now);
        self.throttle(now);
        self.perform();
        self.publish(now);
        engine::data::recovery::poll(self.node);
        engine::role::failover::poll(self.node);
    }

    fn take_messages(&mut self) {
        let waiting = std::mem::take(&mut self.takeover.waiting);
        for message in waiting.into_iter().chain(self.shared.outbound.take()) {
            let now = base::clock::monotonic();
            self.changed = true;
            match message {
                Message::Adopt { client, facts, socket, unread } => {
                    let refused = match self.take_over(now, client, &facts.request, &socket) {
                        TakeoverDecision::Now => None,
                        TakeoverDecision::Refused(text) => Some(text),
                        TakeoverDecision::Later => {
                            let message = Message::Adopt { client, facts, socket, unread };
                            self.takeover.waiting.push(message);
                            continue;
                        }
                    };
                    // A takeover may just have changed the replication ID, which the reply to this PSYNC must have.
                    self.follow_history();
                    self.adopt(now, client, &facts, socket, unread, refused);
                }
                Message::Kill(client) => {
                    self.machine.handle_closed(now, ReplicaId(client));
                    self.close(client);
                }
                Message::Settings => self.read_settings(),
                Message::Written(cut, file, length) => {
                    if let Some(running) = self.full_syncs.get_mut(&cut) {
                        running.file = Some(file);
                        self.machine.handle_snapshot_length(now, cut, length);
                    }
                }
                Message::Sent(client) => {
                    let snapshot_target = self
                        .links()
                        .by_client
                        .get_mut(&client)
                        .map(|link| link.snapshot_target.take());
                    if snapshot_target.is_some() {
                        self.machine.handle_snapshot_sent(now, ReplicaId(client));
                    }
                }
                Message::SendFailed(client, error) => {
                    let is_there = self.links().by_client.contains_key(&client);
                    if is_there {
                        tracing::warn!("Cannot send the snapshot to a replica: {error}");
                        self.machine.handle_closed(now, ReplicaId(client));
                        self.close(client);
                    }
                }
                Message::SnapshotFailed(cut, error) => {
                    // The failure of a cancelled snapshot is ignored.
                    if self.full_syncs.remove(&cut).is_some() {
                        self.machine.handle_snapshot_failed(now, cut, &error);
                    }
                }
            }
            self.perform();
        }
    }

    fn read_settings(&mut self) {
        self.machine.set_settings(settings::of_primary(self.node));
        let backlog = settings::backlog_bytes(self.node);
        self.node.role().log().resize(backlog);
        let (hard, _) = settings::limits(self.node);
        self.node.role().log().set_reader_lag_bytes_max(hard.saturating_add(LAG_MARGIN_BYTES));
        self.shared.disk_backlog.start();
    }

    /// Adopts the node's replication history. Replicas are disconnected so that they receive a new replication ID.
    fn follow_history(&mut self) {
        if let Some(history) =
            history::announce(self.node, &mut self.machine, base::clock::monotonic())
        {
            self.perform();
            // This lets other threads send the log again, so it follows the actions that disconnect the old replicas.
            self.links().announced = history;
        }
    }

    fn perform(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            let now = base::clock::monotonic();
            self.changed = true;
            match action {
                Action::Log(level, text) => log_line(level, &text),
                Action::Send(id, bytes) => {
                    if let Some(link) = self.links().by_client.get_mut(&id.0) {
                        link.queue(&bytes);
                    }
                }
                Action::StartStream { id, from } => self.start_stream(now, id, from),
                Action::ForgetStream(id) => {
                    if let Some(link) = self.links().by_client.get_mut(&id.0) {
                        link.held = None;
                    }
                }
                Action::StartSnapshot { scan: cut, replicas, format, kind } => {
                    self.cut(now, cut, &replicas, format, kind);
                }
                Action::SendSnapshot { scan: cut, replicas, mark } => {
                    self.send_snapshot(now, cut, &replicas, mark);
                }
                Action::CancelSnapshot(cut) => {
                    if let Some(running) = self.full_syncs.remove(&cut) {
                        running.cancel();
                        running.discard(self.node);
                    }
                }
                Action::RetainBacklog(bytes) => self.node.role().log().retain(bytes),
                Action::ReleaseBacklog => self.node.role().log().release(),
                Action::AppendPing => self.append(&[b"PING"], StopPoint::Any),
                Action::AppendGetAck => {
                    let needs_sync = self.node.role().replication().is_sync_awaited();
                    let argument = if needs_sync { crate::stream::GETACK_SYNC } else { b"*" };
                    self.append(&[b"REPLCONF", b"GETACK", argument], StopPoint::BehindReplicas);
                }
                Action::Disconnect { id, flush, reason } => {
                    tracing::debug!("Closing the link to a replica: {reason}");
                    if flush {
                        if let Some(link) = self.links().by_client.get_mut(&id.0) {
                            link.closing = true;
                        }
                    } else {
                        self.close(id.0);
                    }
                }
            }
        }
    }

    /// Appends a command that is independent of the database, if this node is a primary and is not shutting down.
    /// Replicas must not receive data that the final snapshot does not cover.
    fn append(&self, arguments: &[&[u8]], halt: StopPoint) {
        let mut batch = Batch::new();
        batch.keyless(arguments);
        batch.finish(Framing::Plain);
        self.reader_slot.enter();
        // A shutdown starts by waiting until every reader slot of the keyspace lock is empty.
        if self.node.may_extend_log(halt == StopPoint::BehindReplicas) {
            self.node.role().log().append(&batch);
        }
        self.reader_slot.leave();
        self.node.flush_log();
    }

    fn start_stream(&mut self, now: Millis, id: ReplicaId, from: Offset) {
        let mut links = self.links();
        let Some(link) = links.by_client.get_mut(&id.0) else { return };
        link.is_promotable = self.machine.is_promotable(id);
        link.frames = self.machine.is_standby(id).then(psync::FrameEncoder::default);
        // A cursor that was reserved for this offset has kept its data available. Otherwise a new one is opened under
        // the lock with which a full sync replaces the log, so that the offset cannot refer to another history.
        let held = link.held.take().filter(|held| held.position() == from);
        link.stream = held.or_else(|| {
            let state = self.node.role().replication().state();
            let same = state.history().replid == self.machine.history().replid;
            Source::open(self.node.role().log(), &self.shared.disk_backlog, from).filter(|_| same)
        });
        let is_lost = link.stream.is_none();
        drop(links);
        if is_lost {
            tracing::warn!(
                "Disconnecting a replica: offset {from} is no longer in the replication backlog"
            );
            self.machine.handle_closed(now, id);
            self.close(id.0);
        }
    }

    fn close(&mut self, client: u64) {
        if let Some(link) = self.shared.replicas.remove(client, self.node) {
            link.end();
            self.node.connections().clients().remove(client);
            self.changed = true;
        }
    }

    /// Marks the links of the members of a lossless group.
    fn mark_members(&self) {
        for (&client, link) in &mut self.links().by_client {
            if self.machine.voter_of(ReplicaId(client)).is_some() {
                link.mark_member();
            }
        }
    }

    /// Reports snapshot progress to the state machine.
    fn note_progress(&mut self, now: Millis) {
        for (&client, link) in &mut self.links().by_client {
            if link.has_progressed() {
                self.machine.handle_progress(now, ReplicaId(client));
            }
        }
    }

    /// Writes the log to the sockets.
    fn pump(&mut self, now: Millis) {
        let ended = loop {
            let pumped = self.shared.replicas.pump(&mut self.links(), self.node, now);
            match pumped {
                SendResult::HistoryChanged => self.follow_history(),
                SendResult::Sent(ended) => break ended,
            }
        };
        for (client, overcame) in ended {
            let info = self.links().by_client.get(&client).map(|link| Arc::clone(&link.info));
            let Some(info) = info else { continue };
            if overcame {
                tracing::warn!(
                    "Disconnecting replica id={client} addr={} for overcoming of output buffer \
                     limits. It reads too slowly; see client-output-buffer-limit",
                    info.address
                );
                self.node.telemetry().stats().output_buffer_limit_disconnections.add(1);
            }
            self.machine.handle_closed(now, ReplicaId(client));
            self.close(client);
        }
    }

    fn wait(&mut self, sleep: Millis) {
        let now = base::clock::monotonic();
        let mut timeout = self.machine.poll_timeout().map_or(sleep, |at| at.since(now)).min(sleep);
        let mut links = self.links();
        if links.is_sending_snapshot() {
            timeout = timeout.min(SENDING_SLEEP_MAX);
        }
        if let Some(at) = self.disk_failover.poll_timeout() {
            timeout = timeout.min(at.since(now));
        }
        if !self.takeover.waiting.is_empty() || self.node.role().pause().is_failing_over() {
            timeout = timeout.min(FAILOVER_SLEEP_MAX);
        }
        // Later writes are sent by the thread that made them.
        if self.shared.replicas.is_behind(&links) {
            timeout = Millis(0);
        }
        let sockets: Vec<_> =
            links.by_client.iter_mut().map(|(&client, link)| (client, link.watch())).collect();
        drop(links);
        let watches: Vec<_> = sockets
            .iter()
            .map(|(_, (socket, write))| Watch { fd: socket.as_fd(), read: true, write: *write })
            .collect();
        let ready = wake::wait(Some(&self.shared.outbound.wake), &watches, timeout);
        let now = base::clock::monotonic();
        for ((client, _), ready) in sockets.into_iter().zip(ready) {
            if ready.readable {
                self.read(now, client);
            }
        }
    }

    fn fresh_mark() -> RunId {
        RunId::generate(&mut base::random::Random::from_system())
    }
}
