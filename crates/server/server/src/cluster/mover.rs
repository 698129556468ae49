//! Migrates slots to another node. `cluster::transfers` decides which steps are allowed; this thread performs them and
//! blocks on the other node for as long as necessary.
//!
//! Each slot is copied in chunks while clients continue to use it. Writes are read from the replication log and
//! forwarded if they affect keys that have already been copied (`CopyProgress`). When little remains, clients of the slots
//! are paused until the rest has been sent and the target has confirmed that it owns the slots.

mod foreign;
mod linked;
mod lossless;
mod progress;
mod tail;
mod target;

use super::shared::Shared;
use crate::cluster::error::MigrationError;
use ::cluster::{MigrationProtocol, MigrationTask, Phase};
use base::{Millis, Offset, RunId, clock};
use engine::args::Request;
use engine::changes::Operation;
use engine::data::slots::{KeyBatch, SerializedKey};
use engine::process::placement::{Slices, Yielder};
use keyspace::{DbId, DbOwner, Slot};
use linked::LinkHistory;
use progress::CopyProgress;
use rdb::{Dialect, Encoder};
use spec::Flag;
use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;
use tail::Tail;
use target::{Pipeline, Reply, Sink, Target};

/// Polling interval.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Polling interval while clients are paused for a round trip on the bus.
const GRANT_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Delay before a request to the target is retried.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time allowed for the target to delete its stale keys in these slots.
pub(super) const CLEANUP_TIMEOUT: Millis = Millis(60_000);
/// Chunks copied between two reads of the replication log.
const PORTIONS: usize = 16;
/// Bytes of the replication log that may remain when clients are paused: the initial threshold and its maximum.
const REST_BYTES_MIN: u64 = 64 << 10;
const REST_BYTES_MAX: u64 = 16 << 20;
/// Time allowed for the target's replicas to catch up, before and while clients are paused.
pub(super) const REPLICAS_LATE: Duration = Duration::from_secs(10);
pub(super) const REPLICAS_LATE_HELD: Duration = Duration::from_secs(1);

/// Runs the thread.
pub(super) fn run(shared: &Shared, task: MigrationTask) {
    let name = task.name;
    if task.target == shared.machine.lock().id() {
        if let Err(why) = request_slots(shared, &task) {
            shared.machine.lock().refuse_import(name, &why.to_string());
        }
        return shared.wake.wake();
    }
    match migrate_slots(shared, task) {
        Ok(()) => {
            shared.machine.lock().handle_migration_done(clock::monotonic(), name);
            shared.saved_and_done();
        }
        // The outcome is determined after the next start.
        Err(_) if shared.stopping.load(Ordering::Acquire) => {}
        Err(why) => shared.abort_migration(name, &why.to_string()),
    }
    shared.wake.wake();
}

impl Shared {
    /// Aborts a migration.
    pub(super) fn abort_migration(&self, name: RunId, why: &str) {
        self.machine.lock().handle_migration_failed(clock::monotonic(), name, why);
        self.saved_and_done();
    }

    /// Records the phase of an export, and checks that it can continue.
    fn advance(&self, name: RunId, phase: Phase) -> Result<(), MigrationError> {
        if self.stopping.load(Ordering::Acquire) {
            return Err(MigrationError::ShuttingDown);
        }
        self.machine.lock().advance_migration(name, phase).map_err(MigrationError::Stopped)
    }

    fn saved_and_done(&self) {
        // A failure is reported to the state machine, which then makes no commitments to other nodes.
        let _ = self.save();
        self.try_apply_role();
    }
}

fn migrate_slots(shared: &Shared, task: MigrationTask) -> Result<(), MigrationError> {
    if shared.node.role().is_voter() {
        return lossless::migrate(shared, task);
    }
    if let Some(above) = task.granted_above {
        return await_decision(shared, &task, above, Err(MigrationError::NotQueried));
    }
    let protocol = shared.machine.lock().migration_protocol(task.name);
    let is_foreign = protocol != MigrationProtocol::Redoubt;
    let operation =
        if is_foreign { Operation::MigrateToForeignNode } else { Operation::MigrateSlots };
    if let Some(listener) = shared.node.services().change_listener()
        && let Some(reason) = listener.refusal(operation)
    {
        return Err(MigrationError::NotAllowed(reason));
    }
    match protocol {
        MigrationProtocol::Redoubt => to_redoubt(shared, task),
        MigrationProtocol::Valkey => foreign::to_valkey(shared, task),
        MigrationProtocol::Redis(_) => foreign::to_redis(shared, task),
    }
}

fn to_redoubt(shared: &Shared, task: MigrationTask) -> Result<(), MigrationError> {
    let mut target = Pipeline::connect(shared, task.name)?;
    begin(shared, &task, &mut target)?;
    let mut mover = Mover::new(shared, task, target, Dialect::Redis);
    mover.copy()?;
    mover.await_replicas()?;
    mover.follow()?;
    mover.hold()?;
    mover.send_listener_state()?;
    mover.grant()
}

/// Requests the slots from the source node.
fn request_slots(shared: &Shared, task: &MigrationTask) -> Result<(), MigrationError> {
    let words = ["CLUSTER", "SENDSLOTS", &task.name.to_string(), &task.target.to_string()];
    let words: Vec<String> = words.map(str::to_owned).into_iter().chain(ranges(task)).collect();
    match Pipeline::connect(shared, task.name)?.call(&words)? {
        Reply::Done => Ok(()),
        Reply::Refused(text) => Err(MigrationError::SourceRefused(text)),
    }
}

/// Announces the slots to the target, and retries until the target has deleted its stale keys in them.
fn begin(
    shared: &Shared,
    task: &MigrationTask,
    target: &mut Pipeline,
) -> Result<(), MigrationError> {
    let until = clock::monotonic() + CLEANUP_TIMEOUT;
    let name = task.name.to_string();
    let source = task.source.to_string();
    let mut words = vec!["CLUSTER".to_owned(), "RECEIVESLOTS".to_owned(), name, source];
    words.extend(ranges(task));
    loop {
        shared.advance(task.name, Phase::Connecting)?;
        match target.call(&words)? {
            Reply::Done => return Ok(()),
            Reply::Refused(text) if text.starts_with("TRYAGAIN") && clock::monotonic() < until => {
                thread::sleep(RETRY_DELAY);
            }
            Reply::Refused(text) => return Err(MigrationError::TargetRefused(text)),
        }
    }
}

/// Queries the target until it reports whether it has taken the granted slots. `answer` is its latest reply.
fn await_decision(
    shared: &Shared,
    task: &MigrationTask,
    above: u64,
    mut answer: Result<Reply, MigrationError>,
) -> Result<(), MigrationError> {
    let name = task.name;
    let take = of_grant("TAKESLOTS", task, above);
    let log_wait = |cause: &dyn Display| {
        tracing::debug!("Slot migration {name}: waiting for the target's decision: {cause}");
    };
    loop {
        match answer {
            Ok(Reply::Done) => return Ok(()),
            Ok(Reply::Refused(text)) if text.starts_with("NOTTAKEN") => {
                return Err(MigrationError::TargetRefused(text));
            }
            Ok(Reply::Refused(text)) => log_wait(&text),
            Err(error) => log_wait(&error),
        }
        thread::sleep(RETRY_DELAY);
        if shared.machine.lock().is_taken_over(name) {
            return Ok(());
        }
        shared.advance(name, Phase::Granted)?;
        // After a restart, the target's product is known only once it has sent a heartbeat.
        if shared.machine.lock().migration_protocol(name) != MigrationProtocol::Redoubt {
            return foreign::await_claim(shared, name);
        }
        answer = Pipeline::connect(shared, name).and_then(|mut other| other.call(&take));
    }
}

/// Builds the request `verb` for slots that were granted with an epoch greater than `above`.
fn of_grant(verb: &str, task: &MigrationTask, above: u64) -> Vec<String> {
    let head = ["CLUSTER", verb, &task.name.to_string(), &above.to_string()].map(str::to_owned);
    head.into_iter().chain(ranges(task)).collect()
}

/// Returns the slots as arguments: the first and last slot of each range.
pub(super) fn ranges(task: &MigrationTask) -> impl Iterator<Item = String> {
    let ranges = task.slots.ranges().into_iter();
    ranges.flat_map(|(first, last)| [first.to_string(), last.to_string()])
}

struct Mover<'s, S> {
    shared: &'s Shared,
    task: MigrationTask,
    target: Target<S>,
    tail: Tail,
    copied: CopyProgress,
    links: LinkHistory,
    encoder: Encoder,
    /// When clients were paused.
    held: Option<Millis>,
}

impl Mover<'_, Pipeline> {
    /// Forwards writes until every replica that could replace the target is connected to it.
    fn await_replicas(&mut self) -> Result<(), MigrationError> {
        loop {
            self.carry_on(Phase::Following)?;
            let online = self.target.sink.online_replicas()?;
            let now = clock::monotonic();
            if !self.shared.machine.lock().awaits_target_replicas(now, self.task.name, online) {
                self.target.sink.replicas_min = online;
                return Ok(());
            }
            self.forward_writes()?;
            thread::sleep(RETRY_DELAY);
        }
    }

    /// Sends the change listener's state for the slots, which belongs to their data.
    fn send_listener_state(&mut self) -> Result<(), MigrationError> {
        let Some(listener) = self.shared.node.services().change_listener() else { return Ok(()) };
        // A full sync may have started during the migration.
        if let Some(reason) = listener.refusal(Operation::MigrateSlots) {
            return Err(MigrationError::NotAllowed(reason));
        }
        let command = listener.export_slots(&|slot| self.task.slots.contains(slot));
        self.target.sink.write(&command.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
        self.target.sink.deliver(REPLICAS_LATE_HELD)
    }

    /// Grants the slots to the target. From this point, the target decides the outcome.
    fn grant(mut self) -> Result<(), MigrationError> {
        let above = self.save_grant()?;
        let mut answer = self.target.sink.call(&of_grant("GRANTSLOTS", &self.task, above));
        if matches!(answer, Ok(Reply::Done)) {
            if let Err(why) = self.target.sink.wait_for_replicas(REPLICAS_LATE_HELD) {
                // A replica that is promoted without the grant discards the slots' keys, so the target must not take them.
                // It refuses them for good when TAKESLOTS arrives on another connection.
                drop(self.target);
                let decision =
                    await_decision(self.shared, &self.task, above, Err(MigrationError::NotQueried));
                return decision.map_err(|_| why);
            }
            answer = self.target.sink.call(&of_grant("TAKESLOTS", &self.task, above));
        }
        await_decision(self.shared, &self.task, above, answer)
    }
}

impl<'s, S: Sink> Mover<'s, S> {
    /// Starts reading the replication log. Values are encoded in `dialect`.
    fn new(shared: &'s Shared, task: MigrationTask, sink: S, dialect: Dialect) -> Mover<'s, S> {
        Mover {
            shared,
            task,
            target: Target::new(sink),
            tail: Tail::new(shared.node.role().log()),
            copied: CopyProgress::default(),
            links: LinkHistory::default(),
            encoder: Encoder::new(shared.node.settings().rdbcompression.get())
                .with_dialect(dialect),
            held: None,
        }
    }

    /// Copies all keys.
    fn copy(&mut self) -> Result<(), MigrationError> {
        self.carry_on(Phase::Copying)?;
        let slots = self.task.slots.clone();
        let mut portions = 0;
        net::take_slices(Slices::Background);
        let mut yielder = Yielder::default();
        let count = slots.len();
        for (done, slot) in slots.iter().map(Slot).enumerate() {
            let mut after = None;
            while after != Some(u64::MAX) {
                let portion = self.shared.node.serialize_slot_batch(slot, after, &mut self.encoder);
                let Some(KeyBatch { keys, through, at }) = portion? else {
                    self.carry_on(Phase::Copying)?;
                    thread::sleep(POLL_INTERVAL);
                    continue;
                };
                self.copied.note(slot.0, through, at);
                let Mover { shared, task, target, copied, links, encoder, .. } = self;
                Relay { shared, task, target, copied, links, encoder }.send_batch(&keys)?;
                self.target.sink.let_catch_up()?;
                yielder.after(keys.len());
                after = Some(through);
                portions += 1;
                if portions % PORTIONS == 0 {
                    self.note_copied(progress::percent(done, through, count));
                    self.carry_on(Phase::Copying)?;
                    self.forward_writes()?;
                }
            }
        }
        self.note_copied(100);
        Ok(())
    }

    fn note_copied(&self, percent: u8) {
        self.shared.machine.lock().note_copied(self.task.name, percent);
    }

    /// Forwards writes until little of the replication log remains.
    fn follow(&mut self) -> Result<(), MigrationError> {
        let mut rest_bytes = REST_BYTES_MIN;
        loop {
            self.carry_on(Phase::Following)?;
            self.forward_writes()?;
            self.target.sink.deliver(REPLICAS_LATE)?;
            if self.tail.lag() <= rest_bytes {
                return Ok(());
            }
            // Raise the threshold, because the lag may never shrink under a heavy write load.
            rest_bytes = REST_BYTES_MAX.min(2 * rest_bytes);
        }
    }

    /// Pauses the clients of the slots until the target has received all writes.
    fn hold(&mut self) -> Result<(), MigrationError> {
        // The lock comes first: a running script must finish before the slots that it may access are held.
        let exclusive = self.shared.node.data().keyspace().global_lock.exclusive();
        self.carry_on(Phase::Holding)?;
        self.shared.apply_role(&exclusive);
        drop(exclusive);
        self.held = Some(clock::monotonic());
        // A MIGRATE that is still in progress finishes by deleting the keys that it has sent.
        while self.shared.node.data().reservations().any_keys() {
            self.carry_on(Phase::Holding)?;
            thread::sleep(POLL_INTERVAL);
        }
        let end = self.shared.node.role().log().end();
        while self.tail.position() < end {
            self.forward_writes()?;
        }
        self.target.sink.deliver(REPLICAS_LATE_HELD)
    }

    /// Grants the slots, and waits until the grant survives a restart or a failover of this node. Returns the epoch above
    /// which the target must claim them.
    fn save_grant(&self) -> Result<u64, MigrationError> {
        self.carry_on(Phase::Holding)?;
        let above =
            self.shared.machine.lock().grant(self.task.name).map_err(MigrationError::Stopped)?;
        let since = clock::monotonic();
        self.shared.save()?;
        loop {
            let now = clock::monotonic();
            let is_known = self.shared.machine.lock().announce_grant(now, self.task.name, since);
            // A reply may have reported a successor.
            self.carry_on(Phase::Granted)?;
            if is_known {
                return Ok(above);
            }
            self.shared.wake.wake();
            thread::sleep(GRANT_POLL_INTERVAL);
        }
    }

    /// Checks that the migration has not been cancelled and can continue.
    fn carry_on(&self, phase: Phase) -> Result<(), MigrationError> {
        let longest = self.shared.node.settings().cluster_slot_migration_write_pause_timeout.get();
        let longest = Millis(longest.unsigned_abs());
        if self.held.is_some_and(|since| clock::monotonic().since(since) > longest) {
            return Err(MigrationError::PauseTimeout);
        }
        self.shared.advance(self.task.name, phase)
    }

    /// Forwards the writes up to the current end of the replication log.
    fn forward_writes(&mut self) -> Result<(), MigrationError> {
        let end = self.shared.node.role().log().end();
        while self.tail.position() < end {
            let Mover { shared, task, target, tail, copied, links, encoder, .. } = self;
            let mut relay = Relay { shared, task, target, copied, links, encoder };
            let layout = relay.shared.node.db_layout();
            if tail.read(|at, db, request| relay.pass(at, layout.id(db), request))? == 0 {
                break;
            }
            if self.held.is_some() {
                self.carry_on(Phase::Holding)?;
            }
        }
        Ok(())
    }
}

/// Forwards commands from the replication log to the target.
struct Relay<'a, 's, S> {
    shared: &'s Shared,
    task: &'a MigrationTask,
    target: &'a mut Target<S>,
    copied: &'a mut CopyProgress,
    links: &'a mut LinkHistory,
    encoder: &'a mut Encoder,
}

impl<S: Sink> Relay<'_, '_, S> {
    fn pass(&mut self, at: Offset, db: DbId, request: Request<'_>) -> Result<(), MigrationError> {
        let node = &self.shared.node;
        let Some(command) = node.table().resolve(request) else { return Ok(()) };
        let all = command.keys(request).map(|(_, key)| key);
        let keys: Vec<&[u8]> = all
            .filter(|_| db.owner() == DbOwner::Clients)
            .filter(|key| self.task.slots.contains(Slot::of(key).0))
            .collect();
        if keys.is_empty() {
            let flushes = command.flags.has(Flag::Flushes);
            return if flushes { Err(MigrationError::Flushed) } else { Ok(()) };
        }
        let outdated: Vec<&[u8]> =
            keys.iter().copied().filter(|key| self.copied.needs_forwarding(key, at)).collect();
        // A database that a command names has a different number on the target.
        if outdated.len() == keys.len() && !command.names_database() {
            let renames_linked = command.flags.has(Flag::RenamesKey)
                && keys.iter().any(|key| self.links.contains(key));
            if renames_linked || command.flags.has(Flag::LinksKeys) {
                self.links.join(keys);
            }
            return self.target.send(db, &request.arguments());
        }
        // The target has a later state of the other keys, so replaying the command would give a different result.
        outdated.into_iter().try_for_each(|key| self.copy_again(key))
    }

    /// Sends the keys of a chunk.
    fn send_batch(&mut self, keys: &[SerializedKey]) -> Result<(), MigrationError> {
        for serialized in keys {
            match (self.copied.has_one(&serialized.key), serialized.has_links) {
                (true, _) => {}
                (false, true) => self.copy_again(&serialized.key)?,
                (false, false) => self.target.restore(serialized)?,
            }
        }
        Ok(())
    }

    /// Copies the current state of `key`, and of the keys that are or were linked to it.
    fn copy_again(&mut self, key: &[u8]) -> Result<(), MigrationError> {
        let node = &self.shared.node;
        let mut group = self.links.group(key);
        let (mut serialized_keys, at) = loop {
            let packed = node.serialize_keys(Slot::of(key), &mut group, self.encoder);
            let Some(packed) = packed? else {
                thread::sleep(POLL_INTERVAL);
                continue;
            };
            // A key that has just joined the group brings its own history.
            self.links.join(group.iter().map(|member| &**member));
            let complete = self.links.group(key);
            if complete == group {
                break packed;
            }
            group = complete;
        };
        for member in &group {
            let own: Vec<_> = serialized_keys.extract_if(.., |one| one.key == *member).collect();
            self.copied.note_one(member, at);
            self.target.replace(member, &own)?;
        }
        Ok(())
    }
}
