//! Applying a primary's stream: commands run without gates and append the primary's own bytes.
//!
//! What a replica's log holds is exactly what its data holds, at every instant at which somebody can
//! have the whole keyspace alone: a command's bytes are appended while its shards are still locked, a
//! transaction's bytes all at once behind its last command. So a promotion or a cut in the middle of a
//! stream finds a border between commands and outside of MULTI.
//!
//! An error here means that the data is not the primary's any more. It is never passed over: the
//! caller gives the link up and asks for a full sync.

use super::aside::LOOK;
use super::call::Call;
use super::refusal::admissible;
use super::worker::Worker;
use super::{Prepared, prepare};
use crate::args::{OwnedRequest, Request};
use crate::command::Scope;
use crate::keys::Place;
use crate::session::Session;
use crate::transaction;
use keyspace::LockSet;
use smallvec::SmallVec;
use spec::Flag;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Bytes of an error or a request that a log line shows.
const SHOWN_BYTES_MAX: usize = 256;
/// Bytes of a reply for which room is kept.
const REPLY_BYTES_KEPT: usize = 4 << 10;

/// What became of a command of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// It ran and its bytes are in the log.
    Done,
    /// It is part of a transaction that is not complete: its bytes must come again with EXEC.
    Queued,
    /// The stream is not this node's any more (`current` answered false); nothing was done.
    Overtaken,
    /// It could not be applied: the data is no longer the primary's.
    Failed(String),
}

/// Words of the stream that touch no key.
enum Native {
    /// There is nothing to do any more.
    Done,
    Select(u32),
}

impl Worker<'_> {
    /// Applies one command of the primary's stream, inside a window. `raw` are the bytes of it that
    /// the log lacks; with EXEC those from MULTI on. `current` tells whether the stream is still the
    /// one this node follows; it is asked whenever the thread was outside for an instant.
    ///
    /// Waits for shards that others hold, since order does not allow anything else.
    pub fn apply(
        &mut self,
        session: &mut Session,
        request: Request<'_>,
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> Applied {
        self.apply_prepared(session, &self.prepare(request), request, raw, current)
    }

    /// As [`Worker::apply`], for a request of a window.
    pub fn apply_prepared(
        &mut self,
        session: &mut Session,
        prepared: &Prepared,
        request: Request<'_>,
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> Applied {
        let request = (request, *prepared);
        let ran = catch_unwind(AssertUnwindSafe(|| self.step(session, request, raw, current)));
        let result = ran.unwrap_or_else(|_| {
            self.recover(session);
            Err("the command panicked".to_owned())
        });
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        result.unwrap_or_else(|error| {
            let name = String::from_utf8_lossy(request.0.word(0)).into_owned();
            let shown: String = format!("{name}: {error}").chars().take(SHOWN_BYTES_MAX).collect();
            // INFO shows the text on one line.
            Applied::Failed(shown.replace(char::is_control, " "))
        })
    }

    fn prepare(&self, request: Request<'_>) -> Prepared {
        prepare(&self.node.table, request)
    }

    fn step(
        &mut self,
        session: &mut Session,
        (request, prepared): (Request<'_>, Prepared),
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> Result<Applied, String> {
        if !current() {
            return Ok(Applied::Overtaken);
        }
        if let Some(command) = prepared.command
            && writes_one_key(&prepared)
            && session.queue.is_none()
        {
            self.begin_timing(command, prepared.is_followed);
            return self.apply_all(session, &[(request, prepared)], raw, current);
        }
        if is(request, b"multi") {
            if session.queue.is_some() {
                return Err("MULTI inside of MULTI".to_owned());
            }
            transaction::begin(session);
            return Ok(Applied::Queued);
        }
        if is(request, b"exec") {
            let queue = transaction::take_queue(session).ok_or("EXEC without MULTI")?;
            let requests = queue.requests.iter().map(OwnedRequest::request);
            let requests: Vec<_> =
                requests.map(|request| (request, self.prepare(request))).collect();
            return self.apply_all(session, &requests, raw, current);
        }
        if let Some(queue) = &mut session.queue {
            let owned = OwnedRequest::copy_of(request);
            queue.len_bytes += owned.len_bytes();
            if queue.len_bytes > transaction::QUEUE_BYTES_MAX {
                return Err("the transaction is larger than may be queued".to_owned());
            }
            queue.requests.push(owned);
            return Ok(Applied::Queued);
        }
        if let Some(native) = self.native(request)? {
            if let Native::Select(db) = native {
                session.db = db;
                self.node.replication.set_stream_db(db);
            }
            self.node.log.append_raw(raw);
            return Ok(Applied::Done);
        }
        self.apply_all(session, &[(request, prepared)], raw, current)
    }

    /// Runs commands under one lock set and appends their bytes.
    fn apply_all(
        &mut self,
        session: &mut Session,
        requests: &[(Request<'_>, Prepared)],
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> Result<Applied, String> {
        let mut reply = std::mem::take(&mut self.unsent_reply);
        let applied = self.lock_and_apply(session, requests, raw, &mut reply, current);
        reply.clear();
        reply.shrink_to(REPLY_BYTES_KEPT);
        self.unsent_reply = reply;
        applied
    }

    fn lock_and_apply(
        &mut self,
        session: &mut Session,
        requests: &[(Request<'_>, Prepared)],
        raw: &[u8],
        reply: &mut Vec<u8>,
        current: &dyn Fn() -> bool,
    ) -> Result<Applied, String> {
        let keyspace = &self.node.keyspace;
        let (all, mut shards) = shards_of(requests);
        if requests.iter().any(|(_, prepared)| runs_script(prepared)) {
            let reservation = self.reserve();
            if !current() {
                return Ok(Applied::Overtaken);
            }
            let apply = |call: &mut Call<'_, '_>| call.apply(requests, raw);
            return self.run_program(&reservation, session, reply, apply);
        }
        if all {
            return self.alone(|worker, alone| {
                if !current() {
                    return Ok(Applied::Overtaken);
                }
                let mut locks = LockSet::all(keyspace);
                worker.call(session, &mut locks, Some(alone), reply).apply(requests, raw)
            });
        }
        loop {
            let locks = LockSet::keys(keyspace, &mut shards);
            let is_taken = shards.iter().any(|&shard| self.node.taken.holds(shard));
            if let Some(mut locks) = locks.filter(|_| !is_taken) {
                return self.call(session, &mut locks, None, reply).apply(requests, raw);
            }
            self.leave();
            if is_taken {
                std::thread::park_timeout(LOOK);
            } else {
                std::thread::yield_now();
            }
            self.enter();
            if !current() {
                return Ok(Applied::Overtaken);
            }
        }
    }

    /// `CLUSTER GRANTSLOTS name epoch first last [first last ...]`: the primary is about to have these slots.
    fn hear_grant(&self, request: Request<'_>) {
        let number = |at: usize| {
            let number = values::string::parse_i64(request.word(at));
            number.and_then(|number| u64::try_from(number).ok())
        };
        let slot = |at: usize| number(at).and_then(|slot| u16::try_from(slot).ok());
        if !request.word(1).eq_ignore_ascii_case(b"grantslots") {
            return;
        }
        let ranges = (4..request.len()).step_by(2).filter_map(|at| slot(at).zip(slot(at + 1)));
        let slots = ranges.flat_map(|(first, last)| first..=last).collect();
        if let (Some(services), Some(above)) = (self.node.services(), number(3)) {
            services.granted_to_primary(slots, above);
        }
    }

    /// Does what `request` says if it is no command of the table, or one that a stream means otherwise.
    fn native(&self, request: Request<'_>) -> Result<Option<Native>, String> {
        if is(request, b"ping") || is(request, b"replconf") {
            return Ok(Some(Native::Done));
        }
        if is(request, b"cluster") {
            self.hear_grant(request);
            return Ok(Some(Native::Done));
        }
        if is(request, b"function") {
            self.node.functions.apply(request).map_err(|error| error.to_string())?;
            return Ok(Some(Native::Done));
        }
        if !is(request, b"select") {
            return Ok(None);
        }
        let db = values::string::parse_i64(request.word(1)).and_then(|db| u32::try_from(db).ok());
        let databases = self.node.databases();
        match db.filter(|&db| db < databases || self.node.is_stage(db)) {
            Some(db) => Ok(Some(Native::Select(db))),
            None => Err(format!("no such database; {databases} are configured")),
        }
    }
}

impl Call<'_, '_> {
    fn apply(
        &mut self,
        requests: &[(Request<'_>, Prepared)],
        raw: &[u8],
    ) -> Result<Applied, String> {
        for (request, prepared) in requests {
            // What the last command took is free for the next to take.
            self.locks.release();
            self.apply_one(*request, prepared)?;
        }
        self.finish();
        self.worker.node.replication.set_stream_db(self.session.db);
        self.worker.node.log.append_raw(raw);
        Ok(Applied::Done)
    }

    fn apply_one(&mut self, request: Request<'_>, prepared: &Prepared) -> Result<(), String> {
        let native = if writes_one_key(prepared) { None } else { self.worker.native(request)? };
        match native {
            Some(Native::Select(db)) => {
                self.session.db = db;
                return Ok(());
            }
            Some(Native::Done) => return Ok(()),
            None => {}
        }
        if prepared.command.is_none() {
            // The error for clients quotes the arguments, which must not reach the log.
            return Err(format!("unknown command '{}'", String::from_utf8_lossy(request.word(0))));
        }
        let command = admissible(prepared, request).map_err(|error| error.wire())?;
        if !command.flags.has(Flag::Write) && !command.flags.has(Flag::MayReplicate) {
            return Err("not a command that a primary's stream may hold".to_owned());
        }
        let runs_script = command.flags.has(Flag::RunsScript);
        if runs_script {
            self.worker.find_program(command, request).map_err(|error| error.wire())?;
        }
        self.reply.clear();
        self.run_any(command, request, prepared.first(request));
        match self.reply.first() {
            // At the primary it has ended the same way, and what it had written before stays.
            Some(b'-') if runs_script => Ok(()),
            Some(b'-') => Err(String::from_utf8_lossy(self.reply).trim_end().to_owned()),
            _ => Ok(()),
        }
    }
}

/// Whether it is one of the many that mean to a stream what they mean to clients.
fn writes_one_key(prepared: &Prepared) -> bool {
    prepared.command.is_some_and(|command| command.is_one_key && command.flags.has(Flag::Write))
}

fn runs_script(prepared: &Prepared) -> bool {
    prepared.command.is_some_and(|command| command.flags.has(Flag::RunsScript))
}

/// Whether they need the whole keyspace, and the shards of their keys.
fn shards_of(requests: &[(Request<'_>, Prepared)]) -> (bool, SmallVec<[u16; 8]>) {
    let (mut all, mut shards) = (false, SmallVec::new());
    for (request, prepared) in requests {
        let Some(command) = prepared.command else { continue };
        all |= command.scope_of(*request) == Scope::All;
        if writes_one_key(prepared) {
            shards.push(prepared.place.shard());
        } else {
            shards.extend(command.keys(*request).map(|(_, key)| Place::of(key).shard()));
        }
    }
    (all, shards)
}

fn is(request: Request<'_>, name: &[u8]) -> bool {
    request.word(0).eq_ignore_ascii_case(name)
}
