//! The link thread, which replicates from the primary.
//!
//! It owns the replica state machine, the socket to the primary, and the worker that applies the stream. Each iteration
//! handles messages and timeouts, performs the state machine's actions, publishes the link status, and waits for
//! events. Otherwise the thread blocks only briefly on the global keyspace lock and shard locks.

mod connection;
mod disk_report;
mod divergence;
mod install;
mod loading;
mod staging;
mod truncate;

use super::{Shared, checksums, history, log_line, outbound, settings, status};
use crate::stream::{FeedResult, Stream};
use base::thread;
use base::{HostPort, Millis, Offset, RunId};
use connection::{Connection, EventResult, reason};
use engine::Node;
use engine::pipeline::Worker;
use engine::role::replication::{ApplyErrors, Link, LinkState};
use install::Reload;
use loading::{Load, LoadFailure, Received};
use net::peer::LinkError;
use net::wake::{self, Ready};
use persist::snapshot::Dataset;
use psync::Replica;
use psync::replica::Action;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum sleep time, in milliseconds.
const SLEEP_MS_MAX: Millis = Millis(1000);
/// Maximum sleep time while the replication log is full.
const FULL_SLEEP_MS: Millis = Millis(10);
/// Maximum reads per applied chunk of the buffered stream. With only one read, a replica that applies more slowly than
/// its primary writes would leave the stream in the primary's memory, although its own buffer has free space.
const READS_AHEAD_MAX: usize = 16;

/// A message to the link thread.
pub(super) enum Message {
    /// Replicate from this primary, or stop replicating, starting with this role generation.
    Follow(Option<HostPort>, u64),
    /// Close the link and reconnect.
    Kill,
    /// Reload the settings.
    Settings,
    /// The result of loading the snapshot with this number.
    Loaded(u64, Result<Box<Received>, LoadFailure>),
    /// The result of a reload.
    Reloaded(Box<Dataset>),
    /// The result of a truncation.
    Truncated(Result<Box<Dataset>, truncate::TruncateError>),
}

struct Inbound<'n> {
    shared: &'n Arc<Shared>,
    node: &'n Node,
    machine: Replica,
    /// When to retry saving the identity, after a failure.
    save_identity_at: Option<Millis>,
    /// The primary, and the role generation in which it was set.
    primary: Option<HostPort>,
    role_generation: u64,
    connection: Option<Connection<'n>>,
    /// The snapshot connection of a dual-channel sync.
    snapshot_connection: Option<Connection<'n>>,
    stream: Stream<'n>,
    load: Option<Load>,
    loads: u64,
    reload: Option<Reload>,
    /// The replication ID and offset of the snapshot in progress.
    announced: Option<(RunId, Offset)>,
    was_up: bool,
    sync_last_io: Option<Millis>,
    apply_errors: Option<ApplyErrors>,
}

/// Runs the thread.
pub(super) fn run(shared: &Arc<Shared>) {
    let node = &*shared.node;
    let Some(worker) = Worker::new(node) else {
        thread::fail("all worker slots are in use. This is a bug; please report it.");
    };
    let mut inbound = Inbound {
        shared,
        node,
        machine: Replica::new(settings::of_replica(node)),
        save_identity_at: None,
        primary: None,
        role_generation: 0,
        connection: None,
        snapshot_connection: None,
        stream: Stream::new(worker).with_threads(Arc::clone(&shared.node)),
        load: None,
        loads: 0,
        reload: None,
        announced: None,
        was_up: false,
        sync_last_io: None,
        apply_errors: None,
    };
    let mut disk_reporter = disk_report::DiskReporter::default();
    while !shared.stopping.load(Ordering::Acquire) {
        inbound.sleep_if_paused();
        inbound.take_messages();
        let now = base::clock::monotonic();
        if inbound.machine.poll_timeout().is_some_and(|at| at <= now) {
            inbound.machine.handle_timeout(now);
        }
        if inbound.save_identity_at.is_some_and(|at| at <= now) {
            inbound.persist_identity();
        }
        if !node.is_full() {
            inbound.machine.apply_pending(now);
        }
        if node.data().failure().has_failed() {
            // The failure may have been set by another thread, or while this node was the primary.
            inbound
                .machine
                .handle_apply_failed(now, &node.data().failure().reason().unwrap_or_default());
        }
        inbound.perform();
        // After the stream is applied: a GETACK in it needs a wake-up from the AOF writer before this thread sleeps.
        inbound.report_durable(base::clock::monotonic());
        disk_reporter.poll(node, &mut inbound.machine, now);
        inbound.perform();
        inbound.publish();
        inbound.wait();
    }
    inbound.disconnect();
}

impl Inbound<'_> {
    /// Sleeps during `DEBUG SLEEP`. A `CLIENT KILL` in the same transaction takes effect in its order, as on a server with one
    /// thread: the link is down during the sleep, or the stream that has arrived meanwhile is not read.
    fn sleep_if_paused(&mut self) {
        if self.shared.paused_until.load(Ordering::Acquire) == 0 {
            return;
        }
        self.take_messages();
        self.publish();
        self.shared.begin_iteration();
        // The lock is free only after the transaction has ended.
        drop(self.node.data().keyspace().global_lock.exclusive());
    }

    /// Reports the durable offset of the append-only file to the state machine.
    fn report_durable(&mut self, now: Millis) {
        let file = self.node.persistence().append_only();
        loop {
            let pending = self.machine.pending_durable_ack();
            if let Some(offset) = pending {
                // The AOF writer wakes this thread at that offset, unless it has already reached it.
                file.wake_when_durable(offset);
            }
            self.machine.handle_durable(now, file.durable());
            // If that has completed one acknowledgment and another is pending, the new offset needs its own wake-up.
            if self.machine.pending_durable_ack() == pending {
                return;
            }
        }
    }

    fn take_messages(&mut self) {
        for message in self.shared.inbound.take() {
            let now = base::clock::monotonic();
            match message {
                Message::Follow(primary, role_generation) => {
                    self.follow(now, primary, role_generation);
                }
                Message::Kill => {
                    if self.connection.is_some() {
                        self.machine.handle_closed(now, "killed");
                    }
                }
                Message::Settings => {
                    self.machine.set_settings(settings::of_replica(self.node));
                    self.node.role().log().resize(settings::backlog_bytes(self.node));
                }
                Message::Loaded(number, loaded) => self.take_loaded(now, number, loaded),
                Message::Reloaded(dataset) => self.finish_reload(now, *dataset),
                Message::Truncated(loaded) => self.finish_truncation(loaded),
            }
            self.perform();
        }
    }

    fn follow(&mut self, now: Millis, primary: Option<HostPort>, role_generation: u64) {
        if self.shared.role_generation.load(Ordering::Acquire) != role_generation {
            // The role has changed again, and a newer message is pending.
            return;
        }
        // Data from the old primary is recognized as stale only under the old role generation.
        self.perform();
        self.role_generation = role_generation;
        self.primary.clone_from(&primary);
        self.persist_identity();
        self.start_truncation();
        // During a reload, the node has no position to replicate from. The end of the reload calls this function again.
        if !self.await_reload() {
            history::follow(self.node, &mut self.machine, now, primary);
        }
    }

    fn is_current(&self) -> bool {
        self.shared.role_generation.load(Ordering::Acquire) == self.role_generation
    }

    fn perform(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            let now = base::clock::monotonic();
            match action {
                Action::Log(level, text) => log_line(level, &text),
                Action::Connect(primary) => self.connect(now, primary),
                Action::Send(bytes) => {
                    if let Some(connection) = &mut self.connection
                        && let Err(error) = connection.send(&bytes)
                    {
                        self.machine.handle_closed(now, &reason(&error));
                    }
                }
                Action::ConnectForSnapshot(primary) => {
                    let to = self.connection.as_ref().and_then(Connection::peer).unwrap_or(primary);
                    match Connection::open(self.node, to) {
                        Ok(connection) => self.snapshot_connection = Some(connection),
                        Err(error) => self.machine.handle_snapshot_closed(now, &reason(&error)),
                    }
                }
                Action::SendForSnapshot(bytes) => {
                    if let Some(connection) = &mut self.snapshot_connection
                        && let Err(error) = connection.send(&bytes)
                    {
                        self.lose_snapshot_connection(now, &error);
                    }
                }
                Action::DisconnectForSnapshot => self.snapshot_connection = None,
                Action::Persist { epoch } => {
                    self.node.role().observe_epoch(epoch);
                    self.persist_identity();
                }
                Action::StartSnapshot { replid, .. } if !self.node.accepts_history(replid) => {
                    self.machine.handle_closed(now, "the full sync has not been approved");
                }
                Action::StartSnapshot { replid, offset, .. } => {
                    self.announced = Some((replid, offset));
                    self.loads += 1;
                    self.load = Load::start(self.shared, self.loads, replid, offset);
                    self.shared.stop_at_sync();
                }
                Action::SnapshotBytes(bytes) => {
                    self.sync_last_io = Some(now);
                    if let Some(load) = &self.load {
                        load.push(bytes);
                    }
                }
                Action::EndSnapshot => match &mut self.load {
                    Some(load) => load.end(),
                    None => self.fail_load(now),
                },
                Action::AbortSnapshot => {
                    (self.load, self.announced) = (None, None);
                    self.await_reload();
                }
                Action::Continue { replid } => self.continue_history(replid),
                Action::Stream(bytes) => self.feed(now, &bytes),
                Action::Switchover(step) => {
                    if self.is_current() {
                        engine::role::failover::note(self.node, now, step);
                    }
                }
                Action::Disconnect { .. } => self.disconnect(),
            }
        }
    }

    fn connect(&mut self, now: Millis, primary: HostPort) {
        self.disconnect();
        self.machine.set_checksums(checksums::of_all(self.node.role().log()));
        if self.node.role().fence().is_primary_suspected() {
            self.machine.prolong_refusal(now);
        }
        match Connection::open(self.node, primary) {
            Ok(connection) => self.connection = Some(connection),
            Err(error) => self.machine.handle_closed(now, &reason(&error)),
        }
    }

    fn disconnect(&mut self) {
        self.stream.end();
        self.shared.link_client.store(0, Ordering::Release);
        self.connection = None;
    }

    fn lose_snapshot_connection(&mut self, now: Millis, error: &LinkError) {
        self.snapshot_connection = None;
        self.machine.handle_snapshot_closed(now, &reason(error));
    }

    fn feed(&mut self, now: Millis, bytes: &[u8]) {
        self.node.telemetry().stats().repl_bytes_in.add(bytes.len() as u64);
        let shared = self.shared;
        let role_generation = self.role_generation;
        let current = || shared.role_generation.load(Ordering::Acquire) == role_generation;
        let activity = &self.node.connections().loops().slow_commands().stream;
        match activity.track(now, || self.stream.feed(now, bytes, &mut self.machine, &current)) {
            FeedResult::Applied => {}
            // The role change message comes next. Until then, the bytes are discarded.
            FeedResult::Overtaken => self.stream.end(),
            FeedResult::Failed(error) => {
                self.stream.end();
                self.node.fail(&error);
                self.machine.handle_apply_failed(now, &error);
                let count = self.apply_errors.as_ref().map_or(0, |errors| errors.count) + 1;
                self.apply_errors = Some(ApplyErrors { count, last: error, last_at: now });
            }
        }
        self.node.flush_log();
    }

    /// Continues the replication history after a partial resync, possibly under a new replication ID.
    fn continue_history(&mut self, replid: RunId) {
        self.node.scripts().long_scripts().kill_if_read_only();
        // The role changes only under this lock, so the check below stays valid. If it fails, a newer message is
        // pending.
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        if !self.is_current() {
            return;
        }
        let group = self.node.role().identity().group;
        history::resume(self.node, &exclusive, self.machine.syncing_with(), replid);
        if self.machine.has_asynchronous_primary() {
            self.node.detach_non_voter(&exclusive);
        }
        drop(exclusive);
        if self.node.role().identity().group != group {
            self.adopt_identity();
        }
        self.shared.outbound.wake.wake();
    }

    fn fail_load(&mut self, now: Millis) {
        self.machine.handle_loaded(now, Err(LoadFailure::NoThread.into()));
    }

    fn take_loaded(
        &mut self,
        now: Millis,
        number: u64,
        loaded: Result<Box<Received>, LoadFailure>,
    ) {
        if self.load.as_ref().is_none_or(|load| load.number != number) {
            // The load was aborted in the meantime.
            return;
        }
        let is_ended = self.load.as_ref().is_some_and(Load::is_ended);
        self.load = None;
        match loaded {
            Ok(received) if is_ended => self.install(now, *received),
            // The snapshot ended before the transfer did, so the remaining bytes are invalid.
            Ok(_) => {
                let error = LoadFailure::TooShort;
                self.machine.handle_loaded(now, Err(error.into()));
            }
            Err(error) => self.machine.handle_loaded(now, Err(error.into())),
        }
    }

    /// Saves the identity after a sync may have changed it, and passes it to both state machines.
    fn adopt_identity(&mut self) {
        self.persist_identity();
        self.machine.set_settings(settings::of_replica(self.node));
        self.shared.outbound.send(outbound::Message::Settings);
    }

    fn persist_identity(&mut self) {
        let failure = self.shared.save_identity(self.node.role().identity()).err();
        if let Some(error) = failure.as_ref().filter(|_| self.save_identity_at.is_none()) {
            tracing::error!("{error}. Retrying every second");
        }
        self.save_identity_at = failure.map(|_| base::clock::monotonic() + SLEEP_MS_MAX);
    }

    /// Publishes the link status to the node.
    fn publish(&mut self) {
        if !self.is_current() {
            return;
        }
        let now = base::clock::monotonic();
        let link = Link {
            sync_last_io: self.sync_last_io,
            is_loading: self.load.is_some(),
            apply_errors: self.apply_errors.clone(),
            ..status::link(self.node, &self.machine, now)
        };
        let up = link.state == LinkState::Connected;
        self.node.publish_link(link);
        if up != self.was_up {
            self.was_up = up;
            self.node.connections().loops().wake();
            self.shared.outbound.wake.wake();
        }
    }

    fn wait(&mut self) {
        let now = base::clock::monotonic();
        let due = self.machine.poll_timeout().map_or(SLEEP_MS_MAX, |at| at.since(now));
        // If a local file lags too far behind the log, the primary's data is left in the socket.
        let is_full = self.node.is_full();
        let due = if self.machine.has_pending() && !is_full { Millis(0) } else { due };
        let timeout = due.min(if is_full { FULL_SLEEP_MS } else { SLEEP_MS_MAX });
        let loader_has_room = self.load.as_ref().is_none_or(Load::has_room);
        // In a dual-channel sync, the main connection carries only the stream, so a busy loader does not stop its
        // reads.
        let has_room = !is_full && (loader_has_room || self.snapshot_connection.is_some());
        let read = self.machine.wants_bytes() && has_room;
        let main = self.connection.as_ref().map(|connection| connection.watch(read));
        let snapshot =
            self.snapshot_connection.as_ref().map(|connection| connection.watch(loader_has_room));
        let has_main = main.is_some();
        let has_snapshot = snapshot.is_some();
        let watches: Vec<_> = main.into_iter().chain(snapshot).collect();
        let mut ready = wake::wait(Some(&self.shared.inbound.wake), &watches, timeout).into_iter();
        let main = has_main.then(|| ready.next()).flatten();
        let snapshot = has_snapshot.then(|| ready.next()).flatten();
        if let Some(ready) = main
            && self.serve_main(ready)
        {
            self.read_ahead();
        }
        if let Some(ready) = snapshot {
            self.serve_snapshot(ready);
        }
    }

    /// Reads more of the stream while data is available and the buffer has free space.
    fn read_ahead(&mut self) {
        for _ in 1..READS_AHEAD_MAX {
            let has_room = self.machine.has_pending() && self.machine.wants_bytes();
            if !has_room || !self.serve_main(Ready { readable: true, writable: false }) {
                break;
            }
        }
    }

    /// Handles an event on the main connection. Returns whether data was received.
    fn serve_main(&mut self, ready: Ready) -> bool {
        let Some(connection) = &mut self.connection else { return false };
        let now = base::clock::monotonic();
        match connection.serve(ready) {
            Ok(EventResult { connected, has_input }) => {
                if connected && let Some(info) = connection.info() {
                    self.stream.begin(info);
                    self.shared.link_client.store(info.id, Ordering::Release);
                    self.machine.handle_connected(now);
                }
                if has_input {
                    self.machine.handle_bytes(now, connection.input());
                    return true;
                }
            }
            Err(error) => self.machine.handle_closed(now, &reason(&error)),
        }
        false
    }

    fn serve_snapshot(&mut self, ready: Ready) {
        let Some(connection) = &mut self.snapshot_connection else { return };
        let now = base::clock::monotonic();
        match connection.serve(ready) {
            Ok(EventResult { connected, has_input }) => {
                if connected {
                    self.machine.handle_snapshot_connected(now);
                }
                if has_input {
                    self.machine.handle_snapshot_bytes(now, connection.input());
                }
            }
            Err(error) => self.lose_snapshot_connection(now, &error),
        }
    }
}
