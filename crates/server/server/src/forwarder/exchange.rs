//! One task on its connection: connect, handshake, MULTI, requests.
//!
//! Each stage waits for the replies of the previous one. If they were pipelined, a write would still run after a rejected SELECT,
//! CLIENT RESTRICT or MULTI: in the wrong database, with too many rights, or outside its transaction.

use super::handshake::{self, Access, Profile, Step};
use super::link::Link;
use super::pool::Connection;
use base::{HostPort, Millis, Offset, clock};
use engine::Node;
use engine::connections::forward::{Failure, Forward, Part, Reply};
use net::peer::{LinkError, Peer};
use net::wake::Ready;
use resp::Value;

/// The parts of a job that go to one node.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) job: u64,
    /// Indexes into [`Forward::parts`].
    pub(super) parts: Vec<usize>,
    /// The task has one part, which is preceded by ASKING.
    pub(super) asks: bool,
    /// The address of the first part's destination when the task was created. A redirection may have named another.
    pub(super) owner: Option<HostPort>,
}

/// The replies to a task.
pub(super) struct Response {
    /// One result per part.
    pub(super) results: Vec<PartResult>,
    /// The primary's replication offset after the request.
    pub(super) offset: Offset,
    /// The connection is still in the state that its profile describes.
    pub(super) is_reusable: bool,
}

/// The reply to one part.
pub(super) struct PartResult {
    pub(super) reply: Reply,
    /// The error that made the part fail. For a transaction, this is the error of a queued command rather than EXECABORT.
    pub(super) cause: Option<String>,
}

enum Stage {
    Connecting,
    Handshake(Vec<Step>),
    Multi,
    Requests,
}

/// A task in progress.
pub(super) struct Exchange {
    pub(super) task: Task,
    pub(super) connection: Connection,
    pub(super) started_at: Millis,
    stage: Stage,
}

/// The state of an exchange after an event: `Ok(None)` while it is in progress.
pub(super) type Progress = Result<Option<Response>, Failure>;

/// Returns the failure for an error on the connection to `address`.
pub(super) fn connection_failure(address: &HostPort, cause: &str) -> Failure {
    Failure::Connection(format!("Failed to forward the command to {address}: {cause}"))
}

impl Exchange {
    /// Starts `task` on an idle connection, or on a new one.
    pub(super) fn start(
        node: &Node,
        forward: &Forward,
        task: Task,
        profile: Profile,
        idle: Option<Connection>,
    ) -> Result<Exchange, Failure> {
        let started_at = clock::monotonic();
        if let Some(connection) = idle {
            let mut exchange = Exchange { task, connection, started_at, stage: Stage::Connecting };
            return exchange.begin(forward).map(|()| exchange);
        }
        let link = Link::open(node, &profile.address, profile.peer)
            .map_err(|error| connection_failure(&profile.address, &error.to_string()))?;
        let access = Access::default();
        let connection =
            Connection { link, profile, access, hides_offset: false, opened_at: started_at };
        Ok(Exchange { task, connection, started_at, stage: Stage::Connecting })
    }

    /// Handles the result of a poll.
    pub(super) fn advance(&mut self, node: &Node, forward: &Forward, ready: Ready) -> Progress {
        let Connection { link, profile, .. } = &mut self.connection;
        let is_complete = match self.stage {
            Stage::Connecting => link.connect(ready),
            _ if ready.readable || ready.writable => link.flush().and_then(|()| link.receive(node)),
            _ => Ok(false),
        };
        let replies = match is_complete {
            Ok(false) => return Ok(None),
            Ok(true) => link.take_replies(),
            Err(error) => return self.salvage(forward, &error),
        };
        match &self.stage {
            Stage::Connecting => {
                self.stage = Stage::Handshake(profile.send_handshake(link));
                self.flush()?;
            }
            Stage::Handshake(steps) => {
                self.connection.access =
                    handshake::evaluate(steps, &replies).map_err(|refusal| {
                        connection_failure(&profile.address, &refusal.to_string())
                    })?;
                self.begin(forward)?;
            }
            Stage::Multi => match replies.into_iter().last().filter(|last| last.value.is_error()) {
                Some(error) => {
                    let results = result_of(vec![error]).into_iter().collect();
                    return Ok(Some(Response { results, offset: Offset(0), is_reusable: false }));
                }
                None => self.send_requests(forward)?,
            },
            Stage::Requests => return Ok(Some(self.response(forward, replies))),
        }
        Ok(None)
    }

    fn parts<'f>(&self, forward: &'f Forward) -> Vec<&'f Part> {
        self.task.parts.iter().filter_map(|at| forward.parts.get(*at)).collect()
    }

    /// Starts the task on a connection that has completed its handshake.
    fn begin(&mut self, forward: &Forward) -> Result<(), Failure> {
        if forward.needs_remote_checks && !self.connection.access.is_restricted {
            return Err(Failure::Refused);
        }
        if self.task.asks {
            self.connection.link.send_command(&["ASKING"]);
        }
        if self.parts(forward).iter().all(|part| part.queued.is_none()) {
            return self.send_requests(forward);
        }
        self.connection.link.send_command(&["MULTI"]);
        self.stage = Stage::Multi;
        self.flush()
    }

    fn send_requests(&mut self, forward: &Forward) -> Result<(), Failure> {
        for part in self.parts(forward) {
            self.connection.link.send(&part.request, reply_count(part));
        }
        let Connection { link, profile, access, hides_offset, .. } = &mut self.connection;
        if profile.peer == Peer::Primary && !*hides_offset {
            let query: &[&str] =
                if access.is_restricted { &["CLIENT", "WRITEOFFSET"] } else { &["ROLE"] };
            link.send_command(query);
        }
        self.stage = Stage::Requests;
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Failure> {
        let Connection { link, profile, .. } = &mut self.connection;
        link.flush().map_err(|error| connection_failure(&profile.address, &error.to_string()))
    }

    /// Assigns the replies of the last stage to the parts.
    fn response(&mut self, forward: &Forward, replies: Vec<Reply>) -> Response {
        let parts = self.parts(forward);
        let has_asking = self.task.asks && parts.iter().all(|part| part.queued.is_none());
        let mut replies = replies.into_iter().skip(usize::from(has_asking));
        let result = |part: &&Part| {
            let mut own: Vec<Reply> = replies.by_ref().take(reply_count(part)).collect();
            if part.destination.is_shard() && !own.is_empty() {
                // If CLIENT FANOUT failed, the reply after it does not cover the requested slots.
                let first = own.remove(0);
                if first.value.is_error() {
                    own = vec![first];
                }
            }
            result_of(own)
        };
        let results: Vec<PartResult> = parts.iter().filter_map(result).collect();
        let last = replies.next().map(|reply| reply.value);
        self.connection.hides_offset |= last.as_ref().is_some_and(Value::is_error);
        // ROLE returns the offset as its second element.
        let offset = last
            .and_then(|last| last.as_integer().or_else(|| last.as_array()?.get(1)?.as_integer()));
        let offset = Offset(offset.and_then(|offset| u64::try_from(offset).ok()).unwrap_or(0));
        // A rejected EXEC may leave the transaction open.
        let is_aborted = parts.iter().any(|part| part.queued.is_some())
            && results.iter().any(|result| result.cause.is_some());
        let is_reusable = !is_aborted && !self.task.asks && !forward.changes_database();
        Response { results, offset, is_reusable }
    }

    /// Handles a broken connection. The request has succeeded if only the offset is missing.
    fn salvage(&mut self, forward: &Forward, error: &LinkError) -> Progress {
        let replies = self.connection.link.take_replies();
        let needed: usize = self.parts(forward).into_iter().map(reply_count).sum();
        let is_requests = matches!(self.stage, Stage::Requests);
        if is_requests && self.connection.profile.peer == Peer::Primary && replies.len() >= needed {
            return Ok(Some(Response { is_reusable: false, ..self.response(forward, replies) }));
        }
        // A node that rejects a connection sends the reason before closing it.
        let reason =
            replies.first().and_then(|first| first.value.as_error()).filter(|_| !is_requests);
        let reason = match (reason, error) {
            (Some(reason), _) => reason.into_owned(),
            (None, LinkError::Closed) => "connection closed by the other node".to_owned(),
            (None, error) => error.to_string(),
        };
        Err(connection_failure(&self.connection.profile.address, &reason))
    }
}

fn reply_count(part: &Part) -> usize {
    1 + part.queued.unwrap_or(0) + usize::from(part.destination.is_shard())
}

/// Returns the result of a part, given the replies to all its commands.
fn result_of(mut replies: Vec<Reply>) -> Option<PartResult> {
    let last = replies.pop()?;
    let Some(error) = last.value.as_error() else {
        return Some(PartResult { reply: last, cause: None });
    };
    let Some(cause) = replies.iter().find_map(|queued| queued.value.as_error()) else {
        let cause = Some(error.into_owned());
        return Some(PartResult { reply: last, cause });
    };
    // The client has already received QUEUED for that command.
    let reply = Reply::error(&format!("EXECABORT Transaction discarded because of: {cause}"));
    Some(PartResult { reply, cause: Some(cause.into_owned()) })
}
