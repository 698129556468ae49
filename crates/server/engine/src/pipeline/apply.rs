//! Applies the replication stream. Commands skip the admission checks, and the primary's bytes are appended to the log.
//!
//! Whenever the exclusive keyspace lock can be acquired, a replica's log matches its dataset exactly. A command's bytes
//! are appended while its shards are still locked, and a transaction's bytes are appended at once after its last
//! command. A promotion or snapshot point therefore always falls between commands and outside `MULTI`.
//!
//! An error means that the dataset has diverged from the primary's. It is never ignored: the caller closes the link and
//! requests a full sync.

use super::call::Call;
use super::refusal::admissible;
use super::script_thread::POLL_INTERVAL;
use super::worker::Worker;
use super::{PreparedRequest, RequestBatch, prepare};
use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::command::Scope;
use crate::connections::session::Session;
use crate::connections::transaction;
use crate::data::links::LinkError;
use crate::error::CommandError;
use crate::keys::KeyLocation;
use crate::scripts::functions::ChangeError;
use keyspace::{DbId, DbKind, LockSet};
use smallvec::SmallVec;
use spec::Flag;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The maximum length of an error or request in a log line.
const SHOWN_BYTES_MAX: usize = 256;
/// The capacity retained for the reply buffer, in bytes.
const REPLY_BYTES_RETAINED: usize = 4 << 10;
/// With tiered storage, the most commands of a transaction whose shards stay locked throughout.
const LOCKED_COMMANDS_MAX: usize = 16;

/// The result of applying a command from the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyResult {
    /// The command ran, and its bytes are in the log.
    Done,
    /// The command is part of an incomplete transaction. Its bytes must be passed again with `EXEC`.
    Queued,
    /// The node no longer replicates this stream (`current` returned false). Nothing was done.
    Overtaken,
    /// The command could not be applied, so the dataset has diverged from the primary's.
    Failed(String),
}

/// The reason why a command of the stream cannot be applied.
#[derive(Debug, thiserror::Error)]
enum ApplyError {
    #[error("the command panicked")]
    Panicked,
    #[error("nested MULTI")]
    NestedMulti,
    #[error("EXEC without MULTI")]
    ExecWithoutMulti,
    #[error("the transaction exceeds the queue size limit")]
    TransactionTooLarge,
    #[error("no such database (only {0} are configured; raise the setting databases)")]
    Database(u32),
    #[error("unknown command '{0}'")]
    UnknownCommand(String),
    #[error("command not allowed in the replication stream")]
    NotReplicated,
    #[error(transparent)]
    Function(#[from] ChangeError),
    #[error("{}", .0.wire())]
    Refused(#[from] CommandError),
    #[error("{0}")]
    ErrorReply(String),
}

impl ApplyError {
    /// Returns the error of `request` on one line, for INFO and the log.
    fn describe(&self, request: Request<'_>) -> String {
        let name = String::from_utf8_lossy(request.argument(0));
        let shown: String = format!("{name}: {self}").chars().take(SHOWN_BYTES_MAX).collect();
        shown.replace(char::is_control, " ")
    }
}

/// A stream command that accesses no keys.
enum Native {
    /// The command has been handled.
    Done,
    Select(DbId),
}

impl Worker<'_> {
    /// Applies one command of the replication stream, inside a request batch. `raw` holds the bytes that are not in the
    /// log yet; for `EXEC`, everything since `MULTI`. `current` returns whether the node still replicates this stream,
    /// and is called again whenever the thread has left its batch.
    ///
    /// Waits for locked shards, because commands must be applied in order.
    pub fn apply(
        &mut self,
        session: &mut Session,
        request: Request<'_>,
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> ApplyResult {
        self.apply_prepared(session, &self.prepare(request), request, raw, current)
    }

    /// Like [`Worker::apply`], for an already prepared request.
    pub fn apply_prepared(
        &mut self,
        session: &mut Session,
        prepared: &PreparedRequest,
        request: Request<'_>,
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> ApplyResult {
        let prepared = if prepared.is_outdated() { self.prepare(request) } else { *prepared };
        let ran =
            catch_unwind(AssertUnwindSafe(|| self.step(session, request, prepared, raw, current)));
        let result = ran.unwrap_or_else(|_| {
            self.recover(session);
            Err(ApplyError::Panicked)
        });
        if !self.deferred.is_empty() {
            self.serve_deferred();
        }
        result.unwrap_or_else(|error| ApplyResult::Failed(error.describe(request)))
    }

    /// Applies [independent](RequestBatch::is_independent) requests on behalf of a thread that has exclusive access, and
    /// that appends their bytes to the log. This thread must not be inside a request batch.
    ///
    /// # Errors
    /// Returns the reason why a request could not be applied.
    pub fn apply_independent(
        &mut self,
        session: &mut Session,
        batch: &RequestBatch,
        input: &[u8],
    ) -> Result<(), String> {
        let keyspace = self.node.data().keyspace();
        let mut reply = Vec::new();
        self.start_clock();
        let result = batch.pending.iter().enumerate().try_for_each(|(at, pending)| {
            batch.prefetch(at, keyspace);
            let request = batch.request(pending, input);
            let prepared = &pending.prepared;
            let apply = AssertUnwindSafe(|| {
                if let Some(command) = prepared.command {
                    self.begin_timing(command, prepared.next_is_same);
                }
                let mut locks = LockSet::wait_for_one(keyspace, prepared.location.shard());
                let mut call = self.call(session, &mut locks, None, &mut reply);
                call.apply_one(request, prepared).map(|()| call.finish())
            });
            let result = catch_unwind(apply).unwrap_or_else(|_| {
                self.forget_effects();
                Err(ApplyError::Panicked)
            });
            result.map_err(|error| error.describe(request))
        });
        self.end_timing();
        result
    }

    fn prepare(&self, request: Request<'_>) -> PreparedRequest {
        prepare(self.node.table(), request)
    }

    fn step(
        &mut self,
        session: &mut Session,
        request: Request<'_>,
        prepared: PreparedRequest,
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> Result<ApplyResult, ApplyError> {
        if !current() {
            return Ok(ApplyResult::Overtaken);
        }
        // A shortcut for the most common request, which cannot be any of the commands that are tested below.
        if let Some(command) = prepared.command
            && writes_one_key(&prepared)
            && session.queue.is_none()
        {
            self.begin_timing(command, prepared.next_is_same);
            return self.apply_all(session, &[(request, prepared)], raw, current);
        }
        if is(request, b"multi") {
            if session.queue.is_some() {
                return Err(ApplyError::NestedMulti);
            }
            transaction::begin(session);
            return Ok(ApplyResult::Queued);
        }
        if is(request, b"exec") {
            let queue = transaction::take_queue(session).ok_or(ApplyError::ExecWithoutMulti)?;
            let requests = queue.requests.iter().map(OwnedRequest::request);
            let requests: Vec<_> =
                requests.map(|request| (request, self.prepare(request))).collect();
            return self.apply_all(session, &requests, raw, current);
        }
        if let Some(queue) = &mut session.queue {
            let owned = OwnedRequest::copy_of(request);
            queue.len_bytes += owned.len_bytes();
            if queue.len_bytes > transaction::QUEUE_BYTES_MAX {
                return Err(ApplyError::TransactionTooLarge);
            }
            queue.requests.push(owned);
            return Ok(ApplyResult::Queued);
        }
        if let Some(native) = self.native(request)? {
            if let Native::Select(db) = native {
                session.db = db;
                self.node.role().replication().set_stream_db(db.number());
            }
            self.node.role().log().append_raw(raw);
            return Ok(ApplyResult::Done);
        }
        self.apply_all(session, &[(request, prepared)], raw, current)
    }

    /// Runs commands under one lock set and appends their bytes.
    fn apply_all(
        &mut self,
        session: &mut Session,
        requests: &[(Request<'_>, PreparedRequest)],
        raw: &[u8],
        current: &dyn Fn() -> bool,
    ) -> Result<ApplyResult, ApplyError> {
        let mut reply = std::mem::take(&mut self.unsent_reply);
        let applied = self.lock_and_apply(session, requests, raw, &mut reply, current);
        reply.clear();
        reply.shrink_to(REPLY_BYTES_RETAINED);
        self.unsent_reply = reply;
        applied
    }

    fn lock_and_apply(
        &mut self,
        session: &mut Session,
        requests: &[(Request<'_>, PreparedRequest)],
        raw: &[u8],
        reply: &mut Vec<u8>,
        current: &dyn Fn() -> bool,
    ) -> Result<ApplyResult, ApplyError> {
        let keyspace = self.node.data().keyspace();
        let (all, mut shards) = shards_of(requests);
        // Under reservations, shards are unlocked between the commands, so that modified values can move to disk.
        let may_fill_memory = self.node.tier().is_some()
            && (requests.len() > LOCKED_COMMANDS_MAX
                || !self.may_read_under_locks(session.db, requests));
        if may_fill_memory || requests.iter().any(|(_, prepared)| runs_script(prepared)) {
            let reservation = self.reserve();
            // The thread has left its batch to wait for the reservation, so the role may have changed.
            if !current() {
                return Ok(ApplyResult::Overtaken);
            }
            let apply = |call: &mut Call<'_, '_>| call.apply(requests, raw);
            let applied = self.run_with_reservations(&reservation, session, reply, apply);
            // `resume_delayed_clients` enters a batch of its own.
            drop(reservation);
            self.leave();
            self.resume_delayed_clients();
            self.enter();
            return applied;
        }
        if all {
            return self.exclusive(|worker, exclusive| {
                // The role may have changed during the wait for the lock.
                if !current() {
                    return Ok(ApplyResult::Overtaken);
                }
                let mut locks = LockSet::all(keyspace);
                worker.call(session, &mut locks, Some(exclusive), reply).apply(requests, raw)
            });
        }
        loop {
            let locks = LockSet::keys(keyspace, &mut shards);
            // Reservations are made under the shard locks, so the check is exact only after those have been acquired.
            let mut is_reserved = self.is_reserved(requests, &shards);
            if let Some(mut locks) = locks.filter(|_| !is_reserved) {
                let db = (requests.len() == 1).then_some(session.db);
                let commands = requests
                    .iter()
                    .filter_map(|(request, prepared)| Some((prepared.command?, *request)))
                    .filter(|(command, _)| command.flags.has(Flag::FollowsLinks));
                match self.node.lock_links(&mut locks, db, commands) {
                    Ok(()) => {
                        return self.call(session, &mut locks, None, reply).apply(requests, raw);
                    }
                    Err(error) => is_reserved = error == LinkError::Reserved,
                }
            }
            self.leave();
            // The thread waits outside its batch, because a script may need exclusive access before it can finish.
            if is_reserved {
                std::thread::park_timeout(POLL_INTERVAL);
            } else {
                std::thread::yield_now();
            }
            self.enter();
            if !current() {
                return Ok(ApplyResult::Overtaken);
            }
        }
    }

    /// Returns whether `requests`, whose keys are in `shards`, must wait for a script or a long read. Writing to a value that
    /// is being read would copy it.
    #[inline]
    fn is_reserved(&self, requests: &[(Request<'_>, PreparedRequest)], shards: &[u16]) -> bool {
        let reservations = self.node.data().reservations();
        if !reservations.any() {
            return false;
        }
        let commands =
            requests.iter().filter_map(|(request, prepared)| Some((prepared.command?, *request)));
        let keys = commands.flat_map(|(command, request)| command.keys(request));
        shards.iter().any(|&shard| reservations.holds(shard))
            || reservations.holds_any_key(keys.map(|(_, key)| key))
    }

    /// Handles `CLUSTER GRANTSLOTS name epoch first last [first last ...]`: the primary is about to own these slots.
    /// The epoch -1, which earlier releases ignore, revokes the grant.
    fn handle_grant(&self, request: Request<'_>) {
        let number = |at: usize| {
            let number = values::string::parse_i64(request.argument(at));
            number.and_then(|number| u64::try_from(number).ok())
        };
        let slot = |at: usize| number(at).and_then(|slot| u16::try_from(slot).ok());
        if !request.argument(1).eq_ignore_ascii_case(b"grantslots") {
            return;
        }
        let ranges = (4..request.len()).step_by(2).filter_map(|at| slot(at).zip(slot(at + 1)));
        let slots = ranges.flat_map(|(first, last)| first..=last).collect();
        let Some(cluster) = self.node.services().cluster() else { return };
        match number(3) {
            Some(above) => cluster.granted_to_primary(slots, above),
            None => cluster.refused_by_primary(&slots),
        }
    }

    /// Handles `request` if it is not in the command table, or has a different meaning in the stream.
    fn native(&self, request: Request<'_>) -> Result<Option<Native>, ApplyError> {
        if is(request, b"ping") && request.len() == 2 {
            self.node.apply_record(request.argument(1));
        }
        if is(request, b"ping") || is(request, b"replconf") {
            return Ok(Some(Native::Done));
        }
        if is(request, b"cluster") {
            self.handle_grant(request);
            return Ok(Some(Native::Done));
        }
        if is(request, b"function") {
            self.node.scripts().functions().apply(request)?;
            return Ok(Some(Native::Done));
        }
        if !is(request, b"select") {
            return Ok(None);
        }
        let db =
            values::string::parse_i64(request.argument(1)).and_then(|db| u32::try_from(db).ok());
        let layout = self.node.db_layout();
        let databases = self.node.databases();
        let exists = |db: &DbId| match db.kind() {
            DbKind::Client => db.number() < databases,
            DbKind::Staged | DbKind::Internal(_) => true,
        };
        match db.map(|number| layout.id(number)).filter(exists) {
            Some(db) => Ok(Some(Native::Select(db))),
            None => Err(ApplyError::Database(databases)),
        }
    }
}

impl Call<'_, '_> {
    fn apply(
        &mut self,
        requests: &[(Request<'_>, PreparedRequest)],
        raw: &[u8],
    ) -> Result<ApplyResult, ApplyError> {
        for (request, prepared) in requests {
            // Release the shards that the previous command locked, so that the next one can lock them.
            self.locks.release();
            self.apply_one(*request, prepared)?;
        }
        self.worker.node.role().replication().set_stream_db(self.session.db.number());
        self.worker.node.role().log().append_raw(raw);
        // After the log, whose end determines how long a notification is held.
        self.finish();
        Ok(ApplyResult::Done)
    }

    fn apply_one(
        &mut self,
        request: Request<'_>,
        prepared: &PreparedRequest,
    ) -> Result<(), ApplyError> {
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
            return Err(ApplyError::UnknownCommand(
                String::from_utf8_lossy(request.argument(0)).into_owned(),
            ));
        }
        let command = admissible(prepared, request)?;
        // An extension can log a read that reorganizes a value, such as the query that merges a t-digest's buffer.
        let is_extension_read = command.flags.has(Flag::ReadOnly)
            && matches!(command.command.spec.group, spec::Group::Extension(_));
        let replicates = command.flags.has(Flag::Write) || command.flags.has(Flag::MayReplicate);
        if !replicates && !is_extension_read {
            return Err(ApplyError::NotReplicated);
        }
        let runs_script = command.flags.has(Flag::RunsScript);
        if runs_script {
            self.worker.find_script(command, request)?;
        }
        self.reply.clear();
        self.run_any(command, request, prepared.first(request));
        match self.reply.first() {
            // The script failed in the same way on the primary, and its earlier writes persist.
            Some(b'-') if runs_script => Ok(()),
            Some(b'-') if self.skips_local_conflict(command, request) => Ok(()),
            Some(b'-') => Err(ApplyError::ErrorReply(
                String::from_utf8_lossy(self.reply).trim_end().to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// Returns whether the command may have failed because clients write to this replica. Its data then differs from the
    /// primary's by design, and a full sync would erase the local keys. One skipped command can make others fail on any key.
    #[cold]
    fn skips_local_conflict(&self, command: &CommandEntry, request: Request<'_>) -> bool {
        /// The errors that do not depend on the data.
        const UNRELATED: [&str; 5] =
            ["-OOM", "-IOERR", "-ERR syntax error", "-ERR unknown", "-ERR wrong number"];
        let node = self.worker.node;
        let keys = command.keys(request).map(|(_, key)| key);
        let has_local_data =
            !node.settings().replica_read_only.get() || node.data().own_keys().may_include(keys);
        let is_conflict = has_local_data
            && !UNRELATED.iter().any(|start| self.reply.starts_with(start.as_bytes()));
        if is_conflict {
            tracing::warn!(
                "Skipped {} from the primary, because it fails on the data of this writable replica",
                command.full_name
            );
        }
        is_conflict
    }
}

/// Returns whether the command is a single-key write, which means the same in the stream as from a client.
fn writes_one_key(prepared: &PreparedRequest) -> bool {
    prepared.command.is_some_and(|command| command.is_one_key && command.flags.has(Flag::Write))
}

fn runs_script(prepared: &PreparedRequest) -> bool {
    prepared.command.is_some_and(|command| command.flags.has(Flag::RunsScript))
}

/// Returns whether the requests need the entire keyspace, and the shards of their keys.
fn shards_of(requests: &[(Request<'_>, PreparedRequest)]) -> (bool, SmallVec<[u16; 8]>) {
    let mut all = false;
    let mut shards = SmallVec::new();
    for (request, prepared) in requests {
        let Some(command) = prepared.command else { continue };
        all |= command.scope_of(*request) == Scope::All;
        if writes_one_key(prepared) {
            shards.push(prepared.location.shard());
        } else {
            shards.extend(command.keys(*request).map(|(_, key)| KeyLocation::of(key).shard()));
        }
    }
    (all, shards)
}

fn is(request: Request<'_>, name: &[u8]) -> bool {
    request.argument(0).eq_ignore_ascii_case(name)
}
