//! Exports slots to Valkey and Redis. `syncslots/valkey.rs` and `syncslots/redis.rs` describe the protocols.
//!
//! Their snapshot is a sequence of commands, so it can contain forwarded writes too, and the copy is the same as for a
//! Redoubt target. These targets cannot be queried for the outcome: it is their claim on the bus, or a timeout.

use super::target::Sink;
use super::{Mover, POLL_INTERVAL, ranges};
use crate::cluster::error::MigrationError;
use crate::cluster::shared::Shared;
use crate::cluster::syncslots::redis::{self, Role, STREAMING};
use crate::cluster::syncslots::{Channel, signal_of};
use ::cluster::{MigrationTask, Phase};
use base::{Millis, RunId, clock};
use engine::Request;
use net::peer::Login;
use rdb::Dialect;
use std::thread;
use std::time::Duration;

/// Time allowed for the target's claim. Redis and Valkey sources resume writes after the same time by default.
const CLAIM_TIMEOUT: Millis = Millis(10_000);
/// Time allowed for a Redis target to open its connections.
const CONNECT_TIMEOUT: Millis = Millis(60_000);

impl Sink for Channel {
    fn write(&mut self, arguments: &[&[u8]]) -> Result<(), MigrationError> {
        self.send(arguments)
    }

    fn let_catch_up(&mut self) -> Result<(), MigrationError> {
        // Writing blocks while the target is behind.
        Ok(())
    }

    fn deliver(&mut self, _: Duration) -> Result<(), MigrationError> {
        self.flush()
    }
}

/// Exports the slots of `task` to a Valkey node.
pub(super) fn to_valkey(shared: &Shared, task: MigrationTask) -> Result<(), MigrationError> {
    let at = shared.machine.lock().other_end(task.name);
    let mut channel = Channel::connect(&shared.node, at, Login::of(&shared.node))?;
    let source = task.source.to_string();
    let name = task.name.to_string();
    let head =
        ["CLUSTER", "SYNCSLOTS", "ESTABLISH", "SOURCE", &source, "NAME", &name, "SLOTSRANGE"];
    let establish: Vec<String> = head.map(str::to_owned).into_iter().chain(ranges(&task)).collect();
    channel.call(&establish, "OK")?;
    channel.signal(&["ACK"])?;
    let mut mover = Mover::new(shared, task, channel, Dialect::Valkey);
    mover.copy()?;
    mover.end_snapshot()?;
    mover.await_signal(Phase::Following, |signal, _| signal == "request-pause")?;
    mover.follow()?;
    mover.hold()?;
    mover.target.sink.signal(&["PAUSED"])?;
    mover.await_signal(Phase::Holding, |signal, _| signal == "request-failover")?;
    persist::snapshot::report_reduced_streams("A slot migration", mover.encoder.reduced_streams());
    mover.release("FAILOVER-GRANTED")
}

/// Exports the slots of `task` to the Redis node that has requested them.
pub(super) fn to_redis(shared: &Shared, task: MigrationTask) -> Result<(), MigrationError> {
    let name = task.name;
    let mut main = accept(shared, name, Role::Main(name))?;
    main.reply("RDBCHANNELSYNCSLOTS")?;
    let mut snapshot = accept(shared, name, Role::Snapshot(name))?;
    // Redis only logs a command that fails, such as RESTORE without the module of its type, and would claim the slots
    // without that key.
    let failed_commands = || redis::failed_commands(&mut redis::connect(shared, name)?);
    let failed_before = failed_commands()?;
    snapshot.reply("SLOTSSNAPSHOT")?;
    let mut mover = Mover::new(shared, task, snapshot, Dialect::Redis);
    mover.copy()?;
    mover.end_snapshot()?;
    // The connection stays open until the target has read it.
    let _snapshot = std::mem::replace(&mut mover.target.sink, main);
    mover.await_offset(Phase::Following)?;
    mover.follow()?;
    mover.hold()?;
    mover.await_offset(Phase::Holding)?;
    if failed_commands()? != failed_before {
        return Err(MigrationError::TargetFailed);
    }
    mover.release("STREAM-EOF")
}

/// Waits for a connection of a Redis target.
fn accept(shared: &Shared, name: RunId, role: Role) -> Result<Channel, MigrationError> {
    let until = clock::monotonic() + CONNECT_TIMEOUT;
    while clock::monotonic() < until {
        let own = shared.redis_channels.lock().extract_if(.., |(other, _)| *other == role).next();
        if let Some((_, channel)) = own {
            return Ok(channel);
        }
        shared.advance(name, Phase::Connecting)?;
        thread::sleep(POLL_INTERVAL);
    }
    Err(MigrationError::NotConnected)
}

/// Waits until the bus shows that the target owns the granted slots.
pub(super) fn await_claim(shared: &Shared, name: RunId) -> Result<(), MigrationError> {
    let until = clock::monotonic() + CLAIM_TIMEOUT;
    while !shared.machine.lock().is_taken_over(name) {
        shared.advance(name, Phase::Granted)?;
        if clock::monotonic() > until {
            return Err(MigrationError::NotClaimed);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

impl Mover<'_, Channel> {
    fn end_snapshot(&mut self) -> Result<(), MigrationError> {
        self.target.forget_database();
        self.target.sink.signal(&["SNAPSHOT-EOF"])
    }

    /// Waits for a subcommand of `CLUSTER SYNCSLOTS` that satisfies `is_awaited`.
    fn await_signal(
        &mut self,
        phase: Phase,
        is_awaited: impl Fn(&str, Request<'_>) -> bool,
    ) -> Result<(), MigrationError> {
        loop {
            self.carry_on(phase)?;
            while let Some(command) = self.target.sink.next_command()? {
                match signal_of(command.request()).as_deref() {
                    Some(signal) if is_awaited(signal, command.request()) => return Ok(()),
                    Some("ack" | "capa") => {}
                    _ => return Err(MigrationError::UnexpectedMessage),
                }
            }
            self.target.sink.fill()?;
        }
    }

    /// Waits until a Redis target has applied the snapshot and all later writes that were sent.
    fn await_offset(&mut self, phase: Phase) -> Result<(), MigrationError> {
        let sent_bytes = self.target.sink.sent_bytes;
        self.await_signal(phase, |signal, request| {
            let offset = std::str::from_utf8(request.argument(4)).ok();
            let offset = offset.and_then(|offset| offset.parse::<u64>().ok());
            signal == "ack"
                && request.argument(3) == STREAMING.as_bytes()
                && offset >= Some(sent_bytes)
        })
    }

    /// Grants the slots, and sends the `signal` on which the target claims them.
    fn release(mut self, signal: &str) -> Result<(), MigrationError> {
        self.save_grant()?;
        if let Err(why) = self.target.sink.signal(&[signal]) {
            // The target may have received it nonetheless.
            tracing::warn!("Slot migration {}: {why}", self.task.name);
        }
        await_claim(self.shared, self.task.name)
    }
}
