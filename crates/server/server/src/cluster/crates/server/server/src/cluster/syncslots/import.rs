//! Imports slots from a Valkey or Redis node into the staging databases.
//!
//! The source gets no replies, so any error ends the import and closes the connection. The source resumes writes if the
//! slots are not claimed in time, so an import that was delayed at the end fails instead of claiming them.

use super::super::mover::{self, CLEANUP_TIMEOUT, POLL_INTERVAL, RETRY_DELAY};
use super::super::{Counts, Shared};
use super::{IMPORTS_MAX, Permit, READ_INTERVAL, arguments, encoded_len, message, refuse, send_message};
use ::cluster::{MigrationTask, SlotSet};
use base::{Millis, RunId, clock};
use client::{Client, ClientError};
use engine::args::{OwnedRequest, Request};
use engine::connections::client::Origin;
use engine::outcome::Outcome;
use engine::pipeline::{Worker, prepare};
use engine::{CommandEntry, Session};
use keyspace::Slot;
use resp::Value;
use spec::Flag;
use std::sync::atomic::Ordering;
use std::thread;

/// The interval between two checks of the import's state, and between two acknowledgments.
const TICK: Millis = Millis(100);
/// Commands applied before the replicas and the append-only file are notified.
const BATCH_COMMANDS: u64 = 128;
/// Time allowed for this node's replicas to catch up, before and while the source pauses writes.
const REPLICAS_LATE: Millis = Millis(10_000);
const REPLICAS_LATE_PAUSED: Millis = Millis(1_000);
/// Half of the time for which Redis and Valkey pause writes by default.
const PAUSE_MAX: Millis = Millis(5_000);
/// Half of the time for which Valkey extends its pause when it grants the slots.
const GRANT_MAX: Millis = Millis(1_000);
/// The longest reply to RDBCHANNEL, in bytes.
const LINE_BYTES_MAX: usize = 4 << 10;

/// The acknowledgment that the source requires regularly.
#[derive(Clone, Copy)]
enum Acknowledgment {
    None,
    /// Valkey's, without arguments.
    Plain,
    /// Redis's, with the number of bytes applied from the main channel.
    Offset,
}

struct Import<'s> {
    shared: &'s Shared,
    worker: Worker<'s>,
    _permit: Permit<'s>,
    session: Session,
    name: RunId,
    slots: SlotSet,
    acknowledgment: Acknowledgment,
    applied_bytes: u64,
    applied_commands: u64,
    last_tick: Millis,
    reply: Vec<u8>,
}

/// Serves `CLUSTER SYNCSLOTS ESTABLISH SOURCE id NAME name SLOTSRANGE first last [first last ...]`.
pub(super) fn from_valkey(
    shared: &Shared,
    session: Session,
    request: Request<'_>,
    mut source: Client,
) -> Result<(), ClientError> {
    let arguments = request.arguments();
    let after = |option: &[u8]| {
        let at = arguments.iter().position(|one| one.eq_ignore_ascii_case(option));
        at.and_then(|at| arguments.get(at + 1..)).unwrap_or_default()
    };
    let name = after(b"name").first().and_then(|name| RunId::parse(name));
    let (Some(name), Some(id)) = (name, after(b"source").first()) else {
        return refuse(&mut source, "ERR syntax error");
    };
    let is_option = |one: &&[u8]| one.first().is_some_and(u8::is_ascii_alphabetic);
    let ranges = after(b"slotsrange").iter().copied().take_while(|one| !is_option(one));
    match Import::begin(shared, session, name, [*id].into_iter().chain(ranges)) {
        Ok(mut import) => {
            let result = import.receive_from_valkey(&mut source);
            import.end(result);
            Ok(())
        }
        Err(error) => refuse(&mut source, &error),
    }
}

/// Runs an import that was requested on this node from a Redis node.
pub(in super::super) fn from_redis(shared: &Shared, task: &MigrationTask) -> Result<(), String> {
    let main = mover::connect(shared, task.name)?;
    let address = main.peer().map(|address| address.to_string()).unwrap_or_default();
    let session = shared.node.trusted_session(Origin { address, fd: -1, ..Origin::default() });
    let id = session.info.id;
    let words: Vec<String> = [task.source.to_string()].into_iter().chain(mover::ranges(task)).collect();
    let begun = Import::begin(shared, session, task.name, words.iter().map(String::as_bytes));
    let ran = begun.map(|mut import| {
        let result = import.receive_from_redis(task, main);
        import.end(result);
    });
    shared.node.connections().clients.remove(id);
    ran
}

impl<'s> Import<'s> {
    /// Registers the import, once stale keys of its slots have been deleted. `words` are the ID of the source and the
    /// slot ranges. Returns an error reply if it cannot start.
    fn begin<'a>(
        shared: &'s Shared,
        mut session: Session,
        name: RunId,
        words: impl Iterator<Item = &'a [u8]>,
    ) -> Result<Import<'s>, String> {
        let permit = Permit::acquire(&shared.channels.imports, IMPORTS_MAX);
        let resources = permit.and_then(|permit| Some((permit, Worker::new(&shared.node)?)));
        let (permit, worker) = resources.ok_or("ERR Too many slot imports are in progress")?;
        let name_text = name.to_string();
        let mut request = vec![b"receiveslots", name_text.as_bytes()];
        words.for_each(|word| request.push(word));
        let client = ::cluster::Client { id: session.info.id, ..::cluster::Client::default() };
        let until = clock::monotonic() + CLEANUP_TIMEOUT;
        let slots = loop {
            let mut machine = shared.machine.lock();
            let now = shared.learn(&mut machine);
            let reply = machine.handle_command(now, &request, &Counts(&shared.node), &client).reply;
            let slots = machine.slots_of_migration(name);
            drop(machine);
            shared.wake.wake();
            match reply.as_error() {
                None => break slots,
                Some(text) if text.starts_with("TRYAGAIN") && now < until => {
                    thread::sleep(RETRY_DELAY);
                }
                Some(text) => return Err(text.into_owned()),
            }
        };
        shared.node.begin_import(&mut session, name);
        Ok(Import {
            shared,
            worker,
            _permit: permit,
            session,
            name,
            slots,
            acknowledgment: Acknowledgment::None,
            applied_bytes: 0,
            applied_commands: 0,
            last_tick: clock::monotonic(),
            reply: Vec::new(),
        })
    }

    /// Records why the import has failed, if it has. Its staged keys are dropped when `self` is.
    fn end(self, result: Result<(), String>) {
        if let Err(why) = result {
            self.shared.machine.lock().refuse_import(self.name, &why);
        }
    }

    fn receive_from_valkey(&mut self, source: &mut Client) -> Result<(), String> {
        source.send_raw(b"+OK\r\n").map_err(lost)?;
        // Valkey reads the reply as one line, and sends an ACK once it accepts commands.
        self.apply_until(source, b"ACK")?;
        self.acknowledgment = Acknowledgment::Plain;
        self.apply_until(source, b"SNAPSHOT-EOF")?;
        self.wait_for_replicas(REPLICAS_LATE)?;
        let pause_requested = clock::monotonic();
        send_message(source, &["REQUEST-PAUSE"]).map_err(lost)?;
        self.apply_until(source, b"PAUSED")?;
        self.wait_for_replicas(REPLICAS_LATE_PAUSED)?;
        let grant_requested = clock::monotonic();
        send_message(source, &["REQUEST-FAILOVER"]).map_err(lost)?;
        self.apply_until(source, b"FAILOVER-GRANTED")?;
        self.claim((pause_requested + PAUSE_MAX).max(grant_requested + GRANT_MAX))
    }

    fn receive_from_redis(&mut self, task: &MigrationTask, mut main: Client) -> Result<(), String> {
        let (name, id) = (self.name.to_string(), task.target.to_string());
        send_message(&mut main, &["CONF", "NODE-ID", &id]).map_err(lost)?;
        expect_status(&mut main, "OK")?;
        let ranges: Vec<String> = mover::ranges(task).collect();
        let request = ["SYNC", &name].into_iter().chain(ranges.iter().map(String::as_str));
        send_message(&mut main, &request.collect::<Vec<_>>()).map_err(lost)?;
        expect_status(&mut main, "RDBCHANNELSYNCSLOTS")?;
        let mut snapshot = mover::connect(self.shared, self.name)?;
        send_message(&mut snapshot, &["RDBCHANNEL", &name]).map_err(lost)?;
        expect_status(&mut snapshot, "SLOTSSNAPSHOT")?;
        self.apply_until(&mut snapshot, b"SNAPSHOT-EOF")?;
        drop(snapshot);
        self.wait_for_replicas(REPLICAS_LATE)?;
        self.last_tick = clock::monotonic();
        (self.acknowledgment, self.applied_bytes) = (Acknowledgment::Offset, 0);
        self.apply_until(&mut main, b"STREAM-EOF")?;
        self.wait_for_replicas(REPLICAS_LATE_PAUSED)?;
        self.claim(self.last_tick + PAUSE_MAX)
    }

    /// Applies commands until the source sends the message `awaited`.
    fn apply_until(&mut self, source: &mut Client, awaited: &[u8]) -> Result<(), String> {
        source.set_read_timeout(Some(READ_INTERVAL)).map_err(lost)?;
        let mut last_received = clock::monotonic();
        loop {
            self.tick(source)?;
            let command = match source.receive() {
                Ok(command) => command,
                Err(ClientError::TimedOut) if !self.shared.is_peer_silent(last_received) => {
                    self.shared.node.hand_over();
                    continue;
                }
                Err(error) => return Err(lost(error)),
            };
            last_received = clock::monotonic();
            let words = arguments(&command).ok_or("The source node sent an invalid command")?;
            match message(&command) {
                Some((name, _)) if name == awaited => return Ok(()),
                Some((name, _)) if matches!(name.as_slice(), b"ACK" | b"CAPA" | b"CONF") => {}
                Some(_) => return Err("Unexpected state machine transition".to_owned()),
                None => self.apply(source, &words)?,
            }
            self.applied_bytes += encoded_len(&words);
        }
    }

    /// Checks that the import may continue, and acknowledges its progress. Does so once per [`TICK`].
    fn tick(&mut self, source: &mut Client) -> Result<(), String> {
        let now = clock::monotonic();
        let elapsed = now.since(self.last_tick);
        if elapsed < TICK {
            return Ok(());
        }
        self.last_tick = now;
        if self.shared.stopping.load(Ordering::Acquire) {
            return Err("The server is shutting down".to_owned());
        }
        if self.session.info.closing.load(Ordering::Relaxed) {
            return Err("The connection was closed by CLIENT KILL or an ACL change".to_owned());
        }
        if !self.shared.machine.lock().continues_import(self.name) {
            return Err("This node is no longer a primary".to_owned());
        }
        match self.acknowledgment {
            Acknowledgment::None => Ok(()),
            Acknowledgment::Plain => send_message(source, &["ACK"]).map_err(lost),
            // Any acknowledgment can have started the pause.
            Acknowledgment::Offset if elapsed > PAUSE_MAX => Err(TOO_LATE.to_owned()),
            Acknowledgment::Offset => {
                let offset = self.applied_bytes.to_string();
                send_message(source, &["ACK", "wait-stream-eof", &offset]).map_err(lost)
            }
        }
    }

    fn apply(&mut self, source: &mut Client, words: &[&[u8]]) -> Result<(), String> {
        let (node, owned) = (&self.shared.node, OwnedRequest::from_arguments(words.iter().copied()));
        let request = owned.request();
        let Some(command) = words.first().and_then(|_| node.table().resolve(request)) else {
            let name = String::from_utf8_lossy(words.first().copied().unwrap_or_default());
            return Err(format!("The source node sent the unknown command {name:.64?}"));
        };
        if !self.is_part_of_import(command, request) {
            return Err(format!("The source node sent {} outside the slots", command.full_name));
        }
        let (prepared, parked_at) = (prepare(node.table(), request), clock::monotonic());
        let outcome = loop {
            self.reply.clear();
            self.worker.enter();
            let outcome = self.worker.execute(&mut self.session, &prepared, request, &mut self.reply);
            self.worker.leave();
            if !matches!(outcome, Outcome::Parked) {
                break outcome;
            }
            node.hand_over();
            let waited = clock::monotonic().since(parked_at);
            if matches!(self.acknowledgment, Acknowledgment::Offset) && waited > PAUSE_MAX {
                return Err(TOO_LATE.to_owned());
            }
            if waited > Millis(1) { thread::sleep(POLL_INTERVAL) } else { thread::yield_now() }
            self.tick(source)?;
        };
        self.applied_commands += 1;
        if self.applied_commands.is_multiple_of(BATCH_COMMANDS) {
            node.hand_over();
        }
        if !matches!(outcome, Outcome::Done) || self.reply.starts_with(b"-") {
            let error = String::from_utf8_lossy(self.reply.get(1..).unwrap_or_default());
            return Err(format!("Failed to apply {}: {:.256}", command.full_name, error.trim_end()));
        }
        Ok(())
    }

    /// Returns whether the source may send a command: a write to the slots, or one of the few others that it uses.
    fn is_part_of_import(&self, command: &CommandEntry, request: Request<'_>) -> bool {
        let has = |flag| command.flags.has(flag);
        let mut slots = command.keys(request).map(|(_, key)| Slot::of(key).0).peekable();
        let is_in_slots = slots.peek().is_some() && slots.all(|slot| self.slots.contains(slot));
        let is_write = (has(Flag::Write) || has(Flag::MayReplicate)) && !has(Flag::RunsScript);
        // A database that a command names would not be a staging database.
        let is_copy_to_database = command.full_name == "copy" && request.len() > 4;
        let names_database = has(Flag::NamesDatabase) && (command.full_name != "copy" || is_copy_to_database);
        is_in_slots && is_write && !names_database && !has(Flag::SendsKeys)
            || matches!(command.full_name.as_str(), "select" | "ping" | "function|restore")
    }

    /// Waits until the replicas that can be promoted have acknowledged everything that was applied.
    fn wait_for_replicas(&self, longest: Millis) -> Result<(), String> {
        let node = &self.shared.node;
        let (replication, end) = (&node.role().replication, node.role().log.end());
        let is_successor = |row: &&engine::role::replication::ReplicaRow| row.state == "online" && row.port != 0;
        let count = replication.state().replicas.iter().filter(is_successor).count();
        let until = clock::monotonic() + longest;
        node.hand_over();
        replication.note_waiting(true);
        while replication.acknowledged(end) < count && clock::monotonic() < until {
            thread::sleep(POLL_INTERVAL);
        }
        replication.note_waiting(false);
        if replication.acknowledged(end) < count {
            return Err("The target node's replicas lag behind".to_owned());
        }
        Ok(())
    }

    /// Takes over the slots, unless `deadline` has passed.
    fn claim(&self, deadline: Millis) -> Result<(), String> {
        let client = ::cluster::Client { id: self.session.info.id, ..::cluster::Client::default() };
        let mut machine = self.shared.machine.lock();
        let now = self.shared.learn(&mut machine);
        if now > deadline {
            return Err(TOO_LATE.to_owned());
        }
        let reply: Value = machine.finish_import(now, self.name, &Counts(&self.shared.node), &client);
        drop(machine);
        self.shared.wake.wake();
        reply.as_error().map_or(Ok(()), |text| Err(text.into_owned()))
    }
}

impl Drop for Import<'_> {
    fn drop(&mut self) {
        self.shared.node.end_session(&mut self.session);
        self.shared.node.hand_over();
    }
}

const TOO_LATE: &str = "The import was delayed, and the source node may have resumed writes";

/// Reads a status reply of a Redis node, which sends empty lines while it waits to start the snapshot.
fn expect_status(source: &mut Client, status: &str) -> Result<(), String> {
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") && line.len() < LINE_BYTES_MAX {
        line.extend(source.receive_raw(1).map_err(lost)?);
        if line == b"\n" {
            line.clear();
        }
    }
    let line = String::from_utf8_lossy(&line);
    match line.trim_end().split_at_checked(1) {
        Some(("+", text)) if text.starts_with(status) => Ok(()),
        other => Err(format!("Source node refused: {}", other.unwrap_or_default().1)),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn lost(error: ClientError) -> String {
    format!("Connection lost to source: {error}")
}
