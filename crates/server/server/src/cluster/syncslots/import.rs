//! Applies the commands of a Redis or Valkey source to the staging databases, and claims the slots.
//!
//! The steps are those that a Redoubt source requests: RECEIVESLOTS, GRANTSLOTS and TAKESLOTS. A command that fails
//! ends the import, so the slots are claimed only with all their data.

use super::{Channel, signal_of};
use crate::cluster::error::MigrationError;
use crate::cluster::mover::{
    CLEANUP_TIMEOUT, POLL_INTERVAL, REPLICAS_LATE, REPLICAS_LATE_HELD, RETRY_DELAY, ranges,
};
use crate::cluster::shared::Shared;
use ::cluster::{Client, MigrationTask};
use base::{Millis, RunId, clock};
use engine::args::OwnedRequest;
use engine::connections::session::ReplyMode;
use engine::context::Outcome;
use engine::pipeline::{Worker, prepare};
use engine::{CommandEntry, Request, Session};
use keyspace::Slot;
use spec::Group;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

/// Time between two acknowledgments.
const ACK_INTERVAL: Millis = Millis(100);
/// Maximum characters of an error reply in the reason for a failure.
const SHOWN_CHARACTERS_MAX: usize = 256;

/// Writes an acknowledgment.
pub(super) type Acknowledge = fn(&mut Channel) -> Result<(), MigrationError>;

/// An import in progress. Dropping it discards the keys, unless the slots have been claimed.
pub(super) struct Import<'a, 'n> {
    shared: &'a Shared,
    worker: &'a mut Worker<'n>,
    session: Session,
    pub(super) task: MigrationTask,
    reply: Vec<u8>,
}

impl<'a, 'n> Import<'a, 'n> {
    /// Starts an import once stale keys of its slots are deleted. `source_and_ranges` are arguments of RECEIVESLOTS.
    pub(super) fn start(
        shared: &'a Shared,
        worker: &'a mut Worker<'n>,
        mut session: Session,
        name: RunId,
        source_and_ranges: &[String],
    ) -> Result<Import<'a, 'n>, MigrationError> {
        let request = [&["receiveslots".to_owned(), name.to_string()], source_and_ranges].concat();
        let until = clock::monotonic() + CLEANUP_TIMEOUT;
        while let Err(why) = shared.request(&request, session.info.id) {
            let is_busy =
                matches!(&why, MigrationError::Rejected(reply) if reply.starts_with("TRYAGAIN"));
            if !is_busy || clock::monotonic() > until {
                return Err(why);
            }
            thread::sleep(RETRY_DELAY);
        }
        shared.node.begin_import(&mut session, name);
        session.reply_mode = ReplyMode::On;
        let task = shared.machine.lock().advance_import(name);
        let Ok(task) = task else {
            shared.node.end_import(&mut session);
            return Err(MigrationError::Cancelled);
        };
        Ok(Import { shared, worker, session, task, reply: Vec::new() })
    }

    /// Runs `steps`, and records their failure before the import ends.
    pub(super) fn run(mut self, steps: impl FnOnce(&mut Self) -> Result<(), MigrationError>) {
        if let Err(why) = steps(&mut self) {
            self.shared.machine.lock().refuse_import(self.task.name, &why.to_string());
        }
    }

    /// Applies the commands that precede the subcommand `signal` of `CLUSTER SYNCSLOTS`.
    pub(super) fn apply_until(
        &mut self,
        channel: &mut Channel,
        signal: &str,
        acknowledge: Option<Acknowledge>,
    ) -> Result<(), MigrationError> {
        let mut next_ack = clock::monotonic();
        loop {
            self.check()?;
            if self.in_batch(|import| import.apply_buffered(channel, signal))? {
                return Ok(());
            }
            if let Some(acknowledge) = acknowledge.filter(|_| clock::monotonic() >= next_ack) {
                acknowledge(channel)?;
                next_ack = clock::monotonic() + ACK_INTERVAL;
            }
            channel.fill()?;
        }
    }

    /// Ends the snapshot. Waits until this node's replicas have it, so that the source pauses its clients only briefly.
    pub(super) fn end_snapshot(&mut self) -> Result<(), MigrationError> {
        // Later writes start in database 0 without a SELECT, whichever database the snapshot ended in.
        self.shared.node.begin_import(&mut self.session, self.task.name);
        self.wait_for_replicas(REPLICAS_LATE)
    }

    /// Claims the slots. The source resumes writes after a timeout, so `check_pause` must confirm that it has not.
    pub(super) fn claim(
        &mut self,
        check_pause: impl FnOnce() -> Result<(), MigrationError>,
    ) -> Result<(), MigrationError> {
        let epoch = self.shared.machine.lock().next_epoch();
        let head = [self.task.name.to_string(), epoch.to_string()];
        let grant: Vec<String> = head.into_iter().chain(ranges(&self.task)).collect();
        let words = ["cluster", "grantslots"].into_iter().chain(grant.iter().map(String::as_str));
        let request = OwnedRequest::from_arguments(words.map(str::as_bytes));
        self.in_batch(|import| import.execute(request.request()))?;
        self.wait_for_replicas(REPLICAS_LATE_HELD)?;
        check_pause()?;
        self.shared.request(&[&["takeslots".to_owned()], &grant[..]].concat(), self.session.info.id)
    }

    /// Checks that the import has not been cancelled and can continue.
    fn check(&self) -> Result<(), MigrationError> {
        if self.shared.stopping.load(Ordering::Acquire) {
            return Err(MigrationError::ShuttingDown);
        }
        let task = self.shared.machine.lock().advance_import(self.task.name);
        task.map(drop).map_err(MigrationError::Stopped)
    }

    fn in_batch<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        self.worker.enter();
        let result = action(self);
        self.worker.leave();
        self.shared.node.flush_log();
        result
    }

    /// Applies the commands that have been read. Returns whether `expected` was among them.
    fn apply_buffered(
        &mut self,
        channel: &mut Channel,
        expected: &str,
    ) -> Result<bool, MigrationError> {
        while let Some(command) = channel.next_command()? {
            match signal_of(command.request()).as_deref() {
                Some(signal) if signal == expected => return Ok(true),
                // Keepalives, and hints for the size of hash tables.
                Some("ack" | "capa" | "conf") => {}
                Some(_) => return Err(MigrationError::ExpectedSignal(expected.to_owned())),
                None => self.apply(command.request())?,
            }
            self.worker.give_way();
        }
        Ok(false)
    }

    fn apply(&mut self, request: Request<'_>) -> Result<(), MigrationError> {
        let Some(command) = self.shared.node.table().resolve(request) else {
            // The error for clients quotes the arguments, which must not reach the log.
            let name = shown(request.argument(0));
            return Err(MigrationError::UnknownCommand(name));
        };
        let name = command.full_name.as_str();
        match name {
            // The keys are invisible, so transactions need no isolation, and subscribers are still at the source.
            "ping" | "multi" | "exec" | "publish" | "spublish" => return Ok(()),
            "select" | "function|restore" => return self.execute(request),
            _ => {}
        }
        let mut slots = command.keys(request).map(|(_, key)| Slot::of(key).0).peekable();
        if slots.peek().is_none() && matches!(command.command.spec.group, Group::Extension(_)) {
            // The state of an extension, such as an index definition, belongs to the database of clients.
            let stage = std::mem::take(&mut self.session.db);
            let result = self.execute(request);
            self.session.db = stage;
            return result;
        }
        if slots.peek().is_none() || !slots.all(|slot| self.task.slots.contains(slot)) {
            return Err(MigrationError::OutsideSlots(name.to_owned()));
        }
        if command.names_database() {
            let staged = self.with_staging_database(command, request)?;
            return self.execute(staged.request());
        }
        self.execute(request)
    }

    /// Replaces the database that MOVE or COPY names with its staging database.
    fn with_staging_database(
        &self,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Result<OwnedRequest, MigrationError> {
        let mut arguments: Vec<_> = request.arguments().into_iter().map(<[u8]>::to_vec).collect();
        for (at, db) in command.named_databases(request) {
            let layout = self.shared.node.db_layout();
            let stage = layout.stage_of(layout.id(db)).ok_or(MigrationError::DatabaseRange)?;
            arguments[at] = stage.to_string().into_bytes();
        }
        Ok(OwnedRequest::from_arguments(arguments.iter().map(Vec::as_slice)))
    }

    /// Runs a command inside a request batch, with the admission checks for a client.
    fn execute(&mut self, request: Request<'_>) -> Result<(), MigrationError> {
        let prepared = prepare(self.shared.node.table(), request);
        let failed = |cause: &str| MigrationError::Apply {
            command: shown(request.argument(0)),
            cause: cause.to_owned(),
        };
        loop {
            self.reply.clear();
            match self.worker.execute(&mut self.session, &prepared, request, &mut self.reply) {
                Outcome::Done => break,
                Outcome::Parked => {
                    self.worker.leave();
                    thread::sleep(Duration::from_micros(100));
                    let checked = self.check();
                    self.worker.enter();
                    checked?;
                }
                _ => return Err(failed("the command did not complete")),
            }
        }
        self.reply.strip_prefix(b"-").map_or(Ok(()), |error| Err(failed(&shown(error))))
    }

    /// Waits until the replicas that can be promoted have acknowledged all writes of the import.
    fn wait_for_replicas(&self, longest: Duration) -> Result<(), MigrationError> {
        let replication = self.shared.node.role().replication();
        let is_late = || {
            let state = replication.state();
            let mut successors =
                state.replicas.iter().filter(|row| row.is_online() && row.port != 0);
            successors.any(|row| row.offset < self.session.last_write)
        };
        let until = clock::monotonic() + Millis(longest.as_secs() * 1_000);
        replication.note_waiting(true);
        while is_late() && clock::monotonic() < until {
            thread::sleep(POLL_INTERVAL);
        }
        replication.note_waiting(false);
        if is_late() { Err(MigrationError::ReplicasLag) } else { Ok(()) }
    }
}

impl Drop for Import<'_, '_> {
    fn drop(&mut self) {
        self.shared.node.end_import(&mut self.session);
    }
}

impl Shared {
    /// Runs a subcommand of CLUSTER for the client `id`. Returns the text of an error reply.
    pub(super) fn request(&self, arguments: &[String], id: u64) -> Result<(), MigrationError> {
        let arguments: Vec<&[u8]> = arguments.iter().map(String::as_bytes).collect();
        let output = self.execute(&arguments, &Client { id, ..Client::default() }, None);
        output
            .reply
            .as_error()
            .map_or(Ok(()), |text| Err(MigrationError::Rejected(text.into_owned())))
    }
}

/// Returns untrusted bytes as one short line.
fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes.trim_ascii());
    text.chars().filter(|character| !character.is_control()).take(SHOWN_CHARACTERS_MAX).collect()
}
