//! Applies the primary's replication stream, and appends the same bytes to the local log.

use base::Millis;
use engine::Session;
use engine::args::Request;
use engine::connections::client::ClientInfo;
use engine::pipeline::{ApplyResult, RequestBatch, Stop, Worker};
use psync::Replica;
use resp::request::{Arguments, Limits, Parser};
use std::sync::Arc;

/// Maximum size of an incomplete command or transaction, in bytes. A larger one closes the link.
const INPUT_BYTES_MAX: usize = 2 << 30;
/// An input buffer that has grown beyond this size is freed.
const INPUT_BYTES_RETAINED: usize = 1 << 20;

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
    input: Vec<u8>,
    /// The index in `input` at which the next command starts.
    at: usize,
    window: RequestBatch,
}

impl<'n> Stream<'n> {
    /// Creates a stream without a connection.
    pub fn new(worker: Worker<'n>) -> Stream<'n> {
        Stream {
            worker,
            session: None,
            parser: Parser::new(),
            arguments: Arguments::new(),
            input: Vec::new(),
            at: 0,
            window: RequestBatch::default(),
        }
    }

    /// Starts a connection. A partial resync continues in the database that the last connection had selected.
    pub fn begin(&mut self, info: &Arc<ClientInfo>) {
        self.end();
        let mut session = Session::new(Arc::clone(info));
        session.db = self.worker.node().role().replication.stream_db();
        self.session = Some(session);
    }

    /// Ends the connection, and discards unapplied input.
    pub fn end(&mut self) {
        self.session = None;
        self.parser.reset();
        self.input = Vec::new();
        self.at = 0;
    }

    /// Selects the stream's database after a full sync.
    pub fn select_database(&mut self, db: u32) {
        if let Some(session) = &mut self.session {
            session.db = db;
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
        if self.session.is_none() {
            return FeedResult::Overtaken;
        }
        self.input.extend_from_slice(bytes);
        let node = self.worker.node();
        let mut done = 0;
        let result = loop {
            self.window.clear();
            let stop = self.window.fill(
                (&mut self.parser, &LIMITS),
                &mut self.arguments,
                &self.input,
                &mut self.at,
                self.session.as_ref().map_or(0, |session| session.db),
                node.table(),
            );
            if let Err(fed) = self.run_window(now, &mut done, machine, current) {
                break fed;
            }
            match stop {
                Stop::Full => {}
                Stop::Incomplete => break FeedResult::Applied,
                Stop::Unreadable(error) => break FeedResult::Failed(error),
            }
        };
        self.input.drain(..done);
        self.at -= done;
        if self.input.is_empty() && self.input.capacity() > INPUT_BYTES_RETAINED {
            self.input = Vec::new();
        }
        if matches!(result, FeedResult::Applied) {
            machine.applied(node.role().log.end());
            if self.input.len() > INPUT_BYTES_MAX {
                return FeedResult::Failed(
                    "a command or transaction exceeds the maximum size".to_owned(),
                );
            }
        }
        result
    }

    /// Applies the request batch. `done` is the end of the input that is already in the log.
    fn run_window(
        &mut self,
        now: Millis,
        done: &mut usize,
        machine: &mut Replica,
        current: &dyn Fn() -> bool,
    ) -> Result<(), FeedResult> {
        let Some(session) = &mut self.session else { return Err(FeedResult::Overtaken) };
        if self.window.pending.is_empty() {
            if self.at > *done && session.queue.is_none() {
                if !current() {
                    return Err(FeedResult::Overtaken);
                }
                // Empty lines that no command follows yet.
                self.worker
                    .node()
                    .role()
                    .log
                    .append_raw(self.input.get(*done..self.at).unwrap_or_default());
                *done = self.at;
            }
            return Ok(());
        }
        self.worker.enter();
        let mut result = Ok(());
        for (at, pending) in self.window.pending.iter().enumerate() {
            self.window.prefetch(at, &self.worker.node().data().keyspace);
            let request = self.window.request(pending, &self.input);
            if is_getack(request) {
                machine.applied(self.worker.node().role().log.end());
                machine.handle_getack(now);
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

fn is_getack(request: Request<'_>) -> bool {
    request.argument(0).eq_ignore_ascii_case(b"replconf")
        && request.argument(1).eq_ignore_ascii_case(b"getack")
}
