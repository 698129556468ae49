//! The link thread: follows the primary.
//!
//! It owns the machine of a replica, the socket to the primary, and the worker that applies the stream.
//! A turn takes messages, lets the machine do what is due, performs its actions, publishes what is known
//! of the link, and waits. Nothing here waits for anything but the gate and shards, for an instant, and
//! for a name to be resolved, as in stock.

mod connection;
mod loading;
mod stream;

use super::{Shared, log_line, settings, sums};
use crate::wake::{self, Ready};
use base::{HostPort, Millis, Offset, RunId};
use connection::{Connection, Served};
use engine::Node;
use engine::pipeline::Worker;
use engine::placement::place;
use engine::replication::{ApplyErrors, Link, LinkState};
use loading::Load;
use persist::snapshot::Dataset;
use psync::Replica;
use psync::history::History;
use psync::replica::{Action, Resume};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stream::{Fed, Stream};

/// The longest sleep, in milliseconds.
const SLEEP_MS_MAX: Millis = Millis(1000);
/// The longest sleep while the log is full.
const FULL_SLEEP_MS: Millis = Millis(10);
/// Reads for each piece that is applied of what was kept. With no more than one, a replica that applies more slowly than its
/// primary writes would leave the stream in the primary's memory, although it has room itself.
const READS_AHEAD_MAX: usize = 16;

/// What the thread is told.
pub(super) enum Message {
    /// Follow this primary, or nobody, from that turn on.
    Follow(Option<HostPort>, u64),
    /// Close the link; it is opened again.
    Kill,
    /// Read settings anew.
    Settings,
    /// The snapshot of that number was read, or could not be.
    Loaded(u64, Result<Box<Dataset>, String>),
}

struct Inbound<'n> {
    shared: &'n Arc<Shared>,
    node: &'n Node,
    machine: Replica,
    /// When to retry saving the identity, after a failure.
    save_identity_at: Option<Millis>,
    /// The turn in which the machine follows whom it follows.
    turn: u64,
    connection: Option<Connection>,
    /// The one for the snapshot, if it comes over another.
    snapshot_connection: Option<Connection>,
    /// The attempt that has led to the connection.
    attempt: usize,
    /// Connections that were begun since one was made.
    attempts: usize,
    stream: Stream<'n>,
    load: Option<Load>,
    loads: u64,
    /// What the snapshot under way will make of us.
    announced: Option<(RunId, Offset)>,
    was_up: bool,
    sync_last_io: Option<Millis>,
    apply_errors: Option<ApplyErrors>,
}

/// The thread's body.
pub(super) fn run(shared: &Arc<Shared>) {
    let node = &*shared.node;
    let Some(worker) = Worker::new(node) else {
        tracing::error!("no seat is left for the link to the primary");
        return;
    };
    let mut inbound = Inbound {
        shared,
        node,
        machine: Replica::new(settings::of_replica(node)),
        save_identity_at: None,
        turn: 0,
        connection: None,
        snapshot_connection: None,
        attempt: 0,
        attempts: 0,
        stream: Stream::new(worker),
        load: None,
        loads: 0,
        announced: None,
        was_up: false,
        sync_last_io: None,
        apply_errors: None,
    };
    while !shared.stopping.load(Ordering::Acquire) {
        shared.begin_turn();
        inbound.take_messages();
        let now = base::clock::monotonic();
        if inbound.machine.poll_timeout().is_some_and(|at| at <= now) {
            inbound.machine.handle_timeout(now);
        }
        if inbound.save_identity_at.is_some_and(|at| at <= now) {
            inbound.keep_identity();
        }
        inbound.tell_durable(now);
        if !node.is_full() {
            inbound.machine.apply_kept(now);
        }
        if node.failure.is_there() {
            // Another thread may have said so, or this node was the primary then.
            inbound.machine.handle_apply_failed(now, &node.failure.reason().unwrap_or_default());
        }
        inbound.perform();
        inbound.publish();
        inbound.wait();
    }
    inbound.disconnect();
    inbound.end_snapshot_connection();
}

impl Inbound<'_> {
    /// Tells the machine how far our append-only file is durable.
    fn tell_durable(&mut self, now: Millis) {
        if let Some(offset) = self.machine.owes_durable() {
            // The writer wakes this thread then, unless it has come that far already.
            self.node.append_only.tell_when_durable(offset);
        }
        self.machine.handle_durable(now, self.node.append_only.durable());
    }

    fn take_messages(&mut self) {
        for message in self.shared.inbound.take() {
            let now = base::clock::monotonic();
            match message {
                Message::Follow(primary, turn) => self.follow(now, primary, turn),
                Message::Kill => {
                    if self.connection.is_some() {
                        self.machine.handle_closed(now, "killed");
                    }
                }
                Message::Settings => {
                    self.machine.set_settings(settings::of_replica(self.node));
                    self.node.log.resize(settings::backlog_bytes(self.node));
                }
                Message::Loaded(number, loaded) => self.take_loaded(now, number, loaded),
            }
            self.perform();
        }
    }

    fn follow(&mut self, now: Millis, primary: Option<HostPort>, turn: u64) {
        if self.shared.turn.load(Ordering::Acquire) != turn {
            // The role has changed again; that message is on its way.
            return;
        }
        // What the old primary has sent is seen to be overtaken only in the old turn.
        self.perform();
        self.turn = turn;
        let (history, ever_synced, is_meant) = {
            let state = self.node.replication.state();
            (state.history, state.link.ever_synced, state.is_meant)
        };
        self.keep_identity();
        self.machine.set_settings(settings::of_replica(self.node));
        let Some(primary) = primary else {
            self.machine.unfollow();
            return;
        };
        let end = self.node.log.end();
        if self.node.replication.state().failover.is_in_progress() {
            // Its successor knows the history by the name that this node has given it.
            let resume = Resume { replid: history.replid, applied: end };
            self.machine.hand_over(now, primary, resume);
            return;
        }
        let holds = !self.node.failure.is_there() && (end > Offset(0) || ever_synced);
        let resume = holds.then(|| Resume { replid: history.resumable(end), applied: end });
        self.machine.set_holds_data(self.holds_keys());
        self.machine.follow(now, primary, resume);
        if is_meant {
            self.machine.mean_order();
        }
    }

    fn holds_keys(&self) -> bool {
        let mut keys = 0;
        self.node.keyspace.each_shard(|_, shard| {
            keys += shard.dbs().map(|(_, db)| db.len()).sum::<usize>();
        });
        keys > 0
    }

    fn is_current(&self) -> bool {
        self.shared.turn.load(Ordering::Acquire) == self.turn
    }

    fn perform(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            let now = base::clock::monotonic();
            match action {
                Action::Log(level, text) => log_line(level, &text),
                Action::Connect(primary) => self.connect(now, &primary),
                Action::Send(bytes) => {
                    if let Some(connection) = &mut self.connection
                        && let Err(error) = connection.send(&bytes)
                    {
                        self.machine.handle_closed(now, &base::reason(&error));
                    }
                }
                Action::ConnectForSnapshot(primary) => {
                    match Connection::open(self.node, &primary, self.attempt) {
                        Ok(connection) => self.snapshot_connection = Some(connection),
                        Err(error) => {
                            self.machine.handle_snapshot_closed(now, &base::reason(&error));
                        }
                    }
                }
                Action::SendForSnapshot(bytes) => {
                    if let Some(connection) = &mut self.snapshot_connection
                        && let Err(error) = connection.send(&bytes)
                    {
                        self.lose_snapshot_connection(now, &error);
                    }
                }
                Action::DisconnectForSnapshot => self.end_snapshot_connection(),
                Action::Persist { epoch } => {
                    let mut state = self.node.replication.state();
                    // A promotion may have raised it since.
                    state.epoch = state.epoch.max(epoch);
                    drop(state);
                    self.keep_identity();
                }
                Action::StartSnapshot { replid, offset, .. } => {
                    self.announced = Some((replid, offset));
                    self.loads += 1;
                    self.load = Load::start(self.shared, self.loads);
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
                    self.load = None;
                    self.announced = None;
                }
                Action::Continue { replid } => self.go_on_under(replid),
                Action::Stream(bytes) => self.feed(now, &bytes),
                Action::HandOver(step) => {
                    if self.is_current() {
                        engine::failover::note(self.node, now, step);
                    }
                }
                Action::Disconnect { .. } => self.disconnect(),
            }
        }
    }

    fn connect(&mut self, now: Millis, primary: &HostPort) {
        self.disconnect();
        self.machine.tell_sums(sums::of_all(&self.node.log));
        self.attempt = self.attempts;
        self.attempts += 1;
        match Connection::open(self.node, primary, self.attempt) {
            Ok(connection) => {
                let client = connection.info().id;
                self.stream.begin(connection.info());
                self.connection = Some(connection);
                self.shared.link_client.store(client, Ordering::Release);
            }
            Err(error) => self.machine.handle_closed(now, &base::reason(&error)),
        }
    }

    fn disconnect(&mut self) {
        self.stream.end();
        if let Some(connection) = self.connection.take() {
            self.shared.link_client.store(0, Ordering::Release);
            self.node.clients.remove(connection.info().id);
        }
    }

    fn end_snapshot_connection(&mut self) {
        if let Some(connection) = self.snapshot_connection.take() {
            self.node.clients.remove(connection.info().id);
        }
    }

    fn lose_snapshot_connection(&mut self, now: Millis, error: &io::Error) {
        self.end_snapshot_connection();
        self.machine.handle_snapshot_closed(now, &base::reason(error));
    }

    fn feed(&mut self, now: Millis, bytes: &[u8]) {
        self.node.stats.repl_bytes_in.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let (shared, turn) = (self.shared, self.turn);
        let current = || shared.turn.load(Ordering::Acquire) == turn;
        match self.stream.feed(now, bytes, &mut self.machine, &current) {
            Fed::Applied => {}
            // The message that says so comes next; until then the bytes are nobody's.
            Fed::Overtaken => self.stream.end(),
            Fed::Failed(error) => {
                self.stream.end();
                self.node.fail(&error);
                self.machine.handle_apply_failed(now, &error);
                let count = self.apply_errors.as_ref().map_or(0, |errors| errors.count) + 1;
                self.apply_errors = Some(ApplyErrors { count, last: error, last_at: now });
            }
        }
        self.node.hand_over();
    }

    /// The primary continues our history, perhaps under another name from here on.
    fn go_on_under(&mut self, replid: RunId) {
        self.node.long_programs.kill_harmless();
        let alone = self.node.keyspace.gate.exclusive();
        if !self.is_current() {
            return;
        }
        let mut state = self.node.replication.state();
        state.history.go_on(self.node.log.end(), replid);
        state.link.ever_synced = true;
        self.node.log.retain(settings::backlog_bytes(self.node));
        drop(state);
        drop(alone);
        self.shared.outbound.wake.wake();
    }

    fn fail_load(&mut self, now: Millis) {
        self.machine.handle_loaded(now, Err("cannot start the loader".to_owned()));
    }

    fn take_loaded(&mut self, now: Millis, number: u64, loaded: Result<Box<Dataset>, String>) {
        if self.load.as_ref().is_none_or(|load| load.number != number) {
            // Given up meanwhile.
            return;
        }
        let is_ended = self.load.as_ref().is_some_and(Load::is_ended);
        self.load = None;
        match loaded {
            Ok(dataset) if is_ended => self.install(now, *dataset),
            // The snapshot ended before its envelope did: the rest is not a snapshot of anything.
            Ok(_) => {
                let error = "it is shorter than announced".to_owned();
                self.machine.handle_loaded(now, Err(error));
            }
            Err(error) => self.machine.handle_loaded(now, Err(error)),
        }
    }

    /// Puts what was loaded in the place of the data.
    fn install(&mut self, now: Millis, dataset: Dataset) {
        let Some((replid, offset)) = self.announced.take() else { return };
        dataset.log_loaded();
        let (keys, stream_db) = (dataset.keys, dataset.stream_db);
        let joined = self.node.identity().joined(self.machine.syncing_with());
        self.node.saves.abort();
        self.node.long_programs.kill_harmless();
        let alone = self.node.keyspace.gate.exclusive();
        if !self.is_current() {
            return;
        }
        let old = dataset.install(self.node, &alone);
        self.node.end_failure(&alone);
        self.node.tracking.flush(&self.node.clients, &self.node.loops);
        {
            let mut state = self.node.replication.state();
            state.history = History::new(replid);
            state.link.ever_synced = true;
            self.node.log.reset(offset);
            self.node.append_only.history_replaced(&self.node.barrier);
            self.node.replication.set_stream_db(stream_db);
            self.node.log.retain(settings::backlog_bytes(self.node));
            (state.group, state.epoch) = (joined.group, joined.epoch);
        }
        self.node.changes.fetch_add(keys.max(1), Ordering::AcqRel);
        drop(alone);
        // Freeing takes time that the link has not; if no thread is to be had, it takes it here.
        let shared = Arc::clone(self.shared);
        let free = move || {
            place(&[&shared.node.settings.bio_cpulist]);
            drop(old);
        };
        let _ = std::thread::Builder::new().name("freer".into()).spawn(free);
        self.keep_identity();
        self.machine.set_settings(settings::of_replica(self.node));
        self.stream.go_on_in(stream_db);
        self.shared.outbound.send(super::outbound::Message::Settings);
        self.machine.handle_loaded(now, Ok(()));
    }

    fn keep_identity(&mut self) {
        let failure = self.shared.save_identity(self.node.identity()).err();
        if let Some(error) = failure.as_ref().filter(|_| self.save_identity_at.is_none()) {
            tracing::error!("{error}. Retrying every second");
        }
        self.save_identity_at = failure.map(|_| base::clock::monotonic() + SLEEP_MS_MAX);
    }

    /// Tells the node what is known of the link.
    fn publish(&mut self) {
        if !self.is_current() {
            return;
        }
        let now = base::clock::monotonic();
        let facts = self.machine.facts(now);
        let state = match facts.state {
            psync::replica::LinkState::None | psync::replica::LinkState::Connect => {
                LinkState::Connect
            }
            psync::replica::LinkState::Connecting => LinkState::Connecting,
            psync::replica::LinkState::Handshake => LinkState::Handshake,
            psync::replica::LinkState::Sync => LinkState::Sync,
            psync::replica::LinkState::Connected => LinkState::Connected,
        };
        let ever_synced = self.node.replication.state().link.ever_synced;
        let bytes = |number: i64| u64::try_from(number).unwrap_or(0);
        self.node.replication.publish_link(Link {
            state,
            last_io: Some(self.machine.last_io()),
            down_since: self.machine.down_since(),
            read_offset: facts.read_offset,
            sync_bytes: (bytes(facts.sync_total_bytes), bytes(facts.sync_read_bytes)),
            sync_last_io: self.sync_last_io,
            ever_synced,
            kept_bytes: facts.kept_bytes,
            is_loading: self.load.is_some(),
            fault: facts.last_fault,
            retry_at: facts.retry_at,
            recent_full_syncs: self.machine.recent_full_syncs(now),
            apply_errors: self.apply_errors.clone(),
        });
        let up = state == LinkState::Connected;
        if up != self.was_up {
            self.was_up = up;
            self.node.refresh();
            self.node.wake_loops();
            self.shared.outbound.wake.wake();
        }
    }

    fn wait(&mut self) {
        let now = base::clock::monotonic();
        let due = self.machine.poll_timeout().map_or(SLEEP_MS_MAX, |at| at.since(now));
        // A file of ours lacks too much: the primary's bytes wait in the socket.
        let is_full = self.node.is_full();
        let due = if self.machine.has_kept() && !is_full { Millis(0) } else { due };
        let timeout = due.min(if is_full { FULL_SLEEP_MS } else { SLEEP_MS_MAX });
        let loader_has_room = self.load.as_ref().is_none_or(Load::has_room);
        let has_room = !is_full && (loader_has_room || self.snapshot_connection.is_some());
        let read = self.machine.wants_bytes() && has_room;
        let main = self.connection.as_ref().map(|connection| connection.watch(read));
        let snapshot =
            self.snapshot_connection.as_ref().map(|connection| connection.watch(loader_has_room));
        let (has_main, has_snapshot) = (main.is_some(), snapshot.is_some());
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

    /// Takes more of the stream while there is some, and room to keep it.
    fn read_ahead(&mut self) {
        for _ in 1..READS_AHEAD_MAX {
            let has_room = self.machine.has_kept() && self.machine.wants_bytes();
            if !has_room || !self.serve_main(Ready { readable: true, writable: false }) {
                break;
            }
        }
    }

    /// True if bytes have come.
    fn serve_main(&mut self, ready: Ready) -> bool {
        let Some(connection) = &mut self.connection else { return false };
        let now = base::clock::monotonic();
        match connection.serve(ready) {
            Ok(Served { connected, bytes }) => {
                if connected {
                    self.attempts = 0;
                    self.machine.handle_connected(now);
                }
                if let Some(bytes) = bytes {
                    self.machine.handle_bytes(now, &bytes);
                    return true;
                }
            }
            Err(error) => self.machine.handle_closed(now, &base::reason(&error)),
        }
        false
    }

    fn serve_snapshot(&mut self, ready: Ready) {
        let Some(connection) = &mut self.snapshot_connection else { return };
        let now = base::clock::monotonic();
        match connection.serve(ready) {
            Ok(Served { connected, bytes }) => {
                if connected {
                    self.machine.handle_snapshot_connected(now);
                }
                if let Some(bytes) = bytes {
                    self.machine.handle_snapshot_bytes(now, &bytes);
                }
            }
            Err(error) => self.lose_snapshot_connection(now, &error),
        }
    }
}
