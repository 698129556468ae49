//! Applies the primary's replication stream, and appends the same bytes to the local log.

use crate::parallel::ApplyThreads;
use base::Millis;
use engine::connections::client::ClientInfo;
use engine::pipeline::{ApplyResult, InputCursor, RequestBatch, Stop, Worker};
use engine::{Node, Session};
use keyspace::DbId;
use persist::append_only;
use psync::Replica;
use resp::request::{Arguments, Limits, Parser};
use standby::SlotChange;
use std::sync::Arc;
use std::time::Duration;

/// Maximum size of an incomplete command or transaction, in bytes. A larger one closes the link.
const INPUT_BYTES_MAX: usize = 2 << 30;
/// An input buffer that has grown beyond this size is freed.
const INPUT_BYTES_RETAINED: usize = 1 << 20;

/// With this many unapplied bytes, the replica is behind, and applies them on several threads if it can.
const PARALLEL_BYTES_MIN: usize = 128 << 10;
/// The interval at which a waiting standby primary checks its slots.
const HOLD_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The argument of `REPLCONF GETACK` that also requests a sync of the AOF. Redis and Valkey ignore the argument.
pub(crate) const GETACK_SYNC: &[u8] = b"FSYNC";

const LIMITS: Limits = Limits { authenticated: true, bulk_bytes_max: usize::MAX };

/// The result of feeding bytes to the stream.
#[derive(Debug)]
pub enum FeedResult {
    /// All complete commands were applied.
    Applied,
    /// This node no longer replicates from that primary.
    Overtaken,
    /// The bytes cannot be applied.
    Failed(String),
}

/// The stream of one connection. There is no session between connections.
#[derive(Debug)]
pub struct Stream<'n> {
    worker: Worker<'n>,
    session: Option<Session>,
    parser: Parser,
    arguments: Arguments,
    /// Bytes that are not in the log yet: an incomplete transaction, followed by at most one command.
    input: Arc<Vec<u8>>,
    /// The index in `input` at which the next command starts.
    at: usize,
    batch: RequestBatch,
    threads: Option<ApplyThreads>,
}

impl<'n> Stream<'n> {
    /// Creates a stream without a connection.
    pub fn new(worker: Worker<'n>) -> Stream<'n> {
        Stream {
            worker,
            session: None,
            parser: Parser::new(),
            arguments: Arguments::new(),
            input: Arc::default(),
            at: 0,
            batch: RequestBatch::default(),
            threads: None,
        }
    }

    /// Lets the stream use apply threads while it is behind.
    pub(crate) fn with_threads(self, node: Arc<Node>) -> Stream<'n> {
        Stream { threads: Some(ApplyThreads::new(node)), ..self }
    }

    /// Starts a connection. A partial resync continues in the database that the last connection had selected.
    pub fn begin(&mut self, info: &Arc<ClientInfo>) {
        self.end();
        self.session = Some(Session::new(Arc::clone(info)));
        self.select_database(self.worker.node().role().replication().stream_db());
    }

    /// Ends the connection, and discards unapplied input.
    pub fn end(&mut self) {
        self.session = None;
        self.parser.reset();
        self.input = Arc::default();
        self.at = 0;
    }

    /// Selects the stream's database after a full sync.
    pub fn select_database(&mut self, number: u32) {
        if let Some(session) = &mut self.session {
            session.db = self.worker.node().db_layout().id(number);
        }
    }

    /// Appends `bytes` to the input, and applies all complete commands.
    pub fn feed(
        &mut self,
        now: Millis,
        bytes: &[u8],
        machine: &mut Replica,
        current: &dyn Fn() -> bool,
    ) -> FeedResult {
        // The stream has ended, as after a failure or a role change. Bytes that were still queued are discarded.
        if self.session.is_none() {
            return FeedResult::Overtaken;
        }
        Arc::make_mut(&mut self.input).extend_from_slice(bytes);
        let node = self.worker.node();
        let mut done = 0;
        let result = loop {
            let mut stop = self.parse();
            if let Err(fed) = self.run_in_parallel(&mut stop, &mut done, current) {
                break fed;
            }
            if let Err(fed) = self.run_batch(now, &mut done, machine, current) {
                break fed;
            }
            match stop {
                Stop::Full => {}
                Stop::Incomplete => break FeedResult::Applied,
                Stop::Unreadable(error) => break FeedResult::Failed(error),
            }
        };
        Arc::make_mut(&mut self.input).drain(..done);
        self.at -= done;
        if self.input.is_empty() && self.input.capacity() > INPUT_BYTES_RETAINED {
            self.input = Arc::default();
        }
        if matches!(result, FeedResult::Applied) {
            machine.applied(node.role().log().end());
            if self.input.len() > INPUT_BYTES_MAX {
                return FeedResult::Failed(
                    "a command or transaction exceeds the maximum size".to_owned(),
                );
            }
        }
        result
    }

    /// Replaces the request batch with the next requests.
    fn parse(&mut self) -> Stop {
        self.batch.clear();
        self.batch.fill(
            &mut self.parser,
            &LIMITS,
            &mut self.arguments,
            InputCursor { bytes: &self.input, at: &mut self.at },
            self.session.as_ref().map_or(DbId::ZERO, |session| session.db),
            self.worker.node().table(),
        )
    }

    /// If the replica is behind, applies request batches on the apply threads for as long as they are independent. The
    /// batch that is left, and its `stop`, are for the caller.
    fn run_in_parallel(
        &mut self,
        stop: &mut Stop,
        done: &mut usize,
        current: &dyn Fn() -> bool,
    ) -> Result<(), FeedResult> {
        let node = self.worker.node();
        let session = self.session.as_ref().filter(|session| session.queue.is_none());
        let Some(db) = session.map(|session| session.db) else { return Ok(()) };
        // The threads pay off only for a backlog of full batches. They are not used with tiered storage, for requests
        // that may depend on each other, or if a client could notice the changed order.
        // Tiered storage needs `prepare_stream_batch` before each batch, to wait for offloading and to load the cold
        // values. Only `run_batch` calls it, before it enters the batch; the apply threads run under exclusive access.
        let is_possible = self.input.len() - *done >= PARALLEL_BYTES_MIN
            && node.memory().cold_store().is_none()
            && self.batch.is_full()
            && self.batch.is_independent()
            && !observes_order(node)
            && self.threads.as_mut().is_some_and(ApplyThreads::start);
        let exclusive = is_possible.then(|| node.data().keyspace().global_lock.try_exclusive());
        // The role and the observers can change until the lock is held, so both are checked under it. In every other
        // case, the caller applies the batch on this thread.
        let Some(_exclusive) = exclusive.flatten().filter(|_| current() && !observes_order(node))
        else {
            return Ok(());
        };
        let Some(mut threads) = self.threads.take() else { return Ok(()) };
        let start = *done;
        let mut count = 0;
        while matches!(stop, Stop::Full) && self.batch.is_independent() {
            threads.distribute(&self.batch, &self.input, db);
            count += self.batch.pending.len() as u64;
            *done = self.at;
            *stop = self.parse();
        }
        let result = threads.finish(&self.input, db);
        self.threads = Some(threads);
        if let Err(error) = result {
            // The data no longer matches any offset, so the node must not be promoted once it is accessible again.
            node.fail(&error);
            return Err(FeedResult::Failed(error));
        }
        // The log advances before the exclusive access ends, so that no snapshot has data beyond its offset.
        node.role().log().append_raw(self.input.get(start..*done).unwrap_or_default());
        node.telemetry().stats().repl_parallel_commands.add(count);
        Ok(())
    }

    /// Applies the request batch. `done` is the end of the input that is already in the log.
    fn run_batch(
        &mut self,
        now: Millis,
        done: &mut usize,
        machine: &mut Replica,
        current: &dyn Fn() -> bool,
    ) -> Result<(), FeedResult> {
        let Some(session) = &mut self.session else { return Err(FeedResult::Overtaken) };
        if self.batch.pending.is_empty() {
            // Within a transaction, the bytes wait for its EXEC, because the log must not contain a part of one.
            if self.at > *done && session.queue.is_none() {
                // Empty lines that no command follows yet. A promotion needs exclusive access, so it cannot come between
                // the check and the append.
                let lines = self.input.get(*done..self.at).unwrap_or_default();
                self.worker.enter();
                let is_current = current();
                if is_current {
                    self.worker.node().role().log().append_raw(lines);
                }
                self.worker.leave();
                if !is_current {
                    return Err(FeedResult::Overtaken);
                }
                *done = self.at;
            }
            return Ok(());
        }
        self.worker.prepare_stream_batch(&self.batch, &self.input, session.db);
        self.worker.enter();
        let mut result = Ok(());
        for (at, pending) in self.batch.pending.iter().enumerate() {
            self.batch.prefetch(at, self.worker.node().data().keyspace());
            let request = self.batch.request(pending, &self.input);
            if request.argument(0).eq_ignore_ascii_case(b"replconf") {
                let node = self.worker.node();
                let resubscriptions = node.connections().pubsub().resubscriptions();
                // An ACK for a summary would only delay the next one, which the switchover waits for.
                if request.argument(1).eq_ignore_ascii_case(b"getack")
                    && !resubscriptions.accept_summary(request.argument(2), now)
                {
                    if request.argument(2) == GETACK_SYNC {
                        append_only::request_sync(node, node.role().log().end());
                    } else {
                        append_only::request_write(node);
                    }
                    machine.applied(node.role().log().end());
                    machine.handle_getack(now);
                } else if let Some(change) = SlotChange::parse(&request.arguments()) {
                    await_claims(&mut self.worker, &change, current);
                }
            }
            let raw = self.input.get(*done..pending.end).unwrap_or_default();
            let prepared = &pending.prepared;
            match self.worker.apply_prepared(session, prepared, request, raw, current) {
                ApplyResult::Done => *done = pending.end,
                ApplyResult::Queued => {}
                ApplyResult::Overtaken => result = Err(FeedResult::Overtaken),
                ApplyResult::Failed(error) => result = Err(FeedResult::Failed(error)),
            }
            if result.is_err() {
                break;
            }
        }
        self.worker.leave();
        result
    }
}

/// Returns whether a client can observe the order of writes to different keys while they are applied.
fn observes_order(node: &Node) -> bool {
    node.notifies() || node.connections().monitors().any() || node.connections().waiters().any()
}

/// Makes a standby primary wait until other shards have claimed the slots whose keys the stream deletes next.
#[cold]
fn await_claims(worker: &mut Worker<'_>, change: &SlotChange, current: &dyn Fn() -> bool) {
    let node = worker.node();
    if current() {
        node.note_slot_change(change);
    }
    while current() && node.holds_stream(&change.released) {
        // Sleeping inside the request batch would block exclusive access, and with it any change of the role.
        worker.leave();
        node.flush_log();
        std::thread::sleep(HOLD_POLL_INTERVAL);
        worker.enter();
    }
    node.role().standby().status().held_since = None;
}
