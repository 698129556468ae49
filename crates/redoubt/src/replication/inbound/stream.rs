//! The primary's stream: bytes in, commands applied, the same bytes in the log.

use base::Millis;
use engine::Session;
use engine::args::Request;
use engine::client::ClientInfo;
use engine::pipeline::{Applied, Stop, Window, Worker};
use psync::Replica;
use resp::request::{Arguments, Limits, Parser};
use std::sync::Arc;

/// Bytes of a command or transaction that is not complete yet; a longer one ends the link.
const INPUT_BYTES_MAX: usize = 2 << 30;
/// An input buffer that grew beyond this is given back.
const INPUT_BYTES_KEPT: usize = 1 << 20;

const LIMITS: Limits = Limits { authenticated: true, bulk_bytes_max: usize::MAX };

/// What became of bytes.
pub(super) enum Fed {
    /// They were applied, as far as they are whole commands.
    Applied,
    /// This node does not follow that primary any more.
    Overtaken,
    /// They cannot be applied.
    Failed(String),
}

/// The stream of one connection; between connections there is no session.
pub(super) struct Stream<'n> {
    worker: Worker<'n>,
    session: Option<Session>,
    parser: Parser,
    arguments: Arguments,
    /// Bytes that the log lacks: a transaction that is not complete, then up to one command.
    input: Vec<u8>,
    /// Where in `input` the next command begins.
    at: usize,
    window: Window,
}

impl<'n> Stream<'n> {
    pub(super) fn new(worker: Worker<'n>) -> Stream<'n> {
        Stream {
            worker,
            session: None,
            parser: Parser::new(),
            arguments: Arguments::new(),
            input: Vec::new(),
            at: 0,
            window: Window::default(),
        }
    }

    /// A connection begins. A partial resync goes on in the database in which the last one stood.
    pub(super) fn begin(&mut self, info: &Arc<ClientInfo>) {
        self.end();
        let mut session = Session::new(Arc::clone(info));
        session.db = self.worker.node().replication.stream_db();
        self.session = Some(session);
    }

    /// The connection ends: what is not applied is dropped.
    pub(super) fn end(&mut self) {
        self.session = None;
        self.parser.reset();
        self.input = Vec::new();
        self.at = 0;
    }

    /// A full sync was loaded: the stream stands in this database.
    pub(super) fn go_on_in(&mut self, db: u32) {
        if let Some(session) = &mut self.session {
            session.db = db;
        }
    }

    /// Applies what is whole of the bytes so far.
    pub(super) fn feed(
        &mut self,
        now: Millis,
        bytes: &[u8],
        machine: &mut Replica,
        current: &dyn Fn() -> bool,
    ) -> Fed {
        if self.session.is_none() {
            return Fed::Overtaken;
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
                &node.table,
            );
            if let Err(fed) = self.run_window(now, &mut done, machine, current) {
                break fed;
            }
            match stop {
                Stop::Full => {}
                Stop::Incomplete => break Fed::Applied,
                Stop::Unreadable(error) => break Fed::Failed(error),
            }
        };
        self.input.drain(..done);
        self.at -= done;
        if self.input.is_empty() && self.input.capacity() > INPUT_BYTES_KEPT {
            self.input = Vec::new();
        }
        if matches!(result, Fed::Applied) {
            machine.applied(node.log.end());
            if self.input.len() > INPUT_BYTES_MAX {
                return Fed::Failed("a command or transaction exceeds all bounds".to_owned());
            }
        }
        result
    }

    /// Applies the window. `done` is the end of what the log has.
    fn run_window(
        &mut self,
        now: Millis,
        done: &mut usize,
        machine: &mut Replica,
        current: &dyn Fn() -> bool,
    ) -> Result<(), Fed> {
        let Some(session) = &mut self.session else { return Err(Fed::Overtaken) };
        if self.window.pending.is_empty() {
            if self.at > *done && session.queue.is_none() {
                if !current() {
                    return Err(Fed::Overtaken);
                }
                // Empty lines, behind which nothing comes yet.
                self.worker
                    .node()
                    .log
                    .append_raw(self.input.get(*done..self.at).unwrap_or_default());
                *done = self.at;
            }
            return Ok(());
        }
        self.worker.enter();
        let mut result = Ok(());
        for (at, pending) in self.window.pending.iter().enumerate() {
            self.window.prefetch(at, &self.worker.node().keyspace);
            let request = self.window.request(pending, &self.input);
            if is_getack(request) {
                machine.applied(self.worker.node().log.end());
                machine.handle_getack(now);
            }
            let raw = self.input.get(*done..pending.end).unwrap_or_default();
            let prepared = &pending.prepared;
            match self.worker.apply_prepared(session, prepared, request, raw, current) {
                Applied::Done => *done = pending.end,
                Applied::Queued => {}
                Applied::Overtaken => result = Err(Fed::Overtaken),
                Applied::Failed(error) => result = Err(Fed::Failed(error)),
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
    request.word(0).eq_ignore_ascii_case(b"replconf")
        && request.word(1).eq_ignore_ascii_case(b"getack")
}
