//! The steps of an export that differ if the target is a Valkey or Redis node. `cluster/syncslots.rs` shows the protocols.
//!
//! The writes that are forwarded during the copy are part of the snapshot, because they can affect keys that it already
//! contains. The target does not reply to commands. Valkey closes the connection if one fails; Redis only counts the
//! error, so that counter is compared before the slots are granted.

use super::super::syncslots::{READ_INTERVAL, message, send_message, snapshot_channel};
use super::target::{Reply, Target, connect, lost};
use super::{Mover, Shared, ranges};
use ::cluster::{MigrationTask, Phase, Product};
use base::clock;
use client::{Client, ClientError, info, member};
use resp::Value;
use std::thread;

/// The protocol of an export.
pub(super) enum Protocol {
    Redoubt,
    Valkey,
    Redis {
        /// The channel that is not in use: the main channel until the snapshot is complete.
        other_channel: Client,
        /// The number of replicated commands that had failed on the target before the export.
        errors: i64,
    },
}

/// Announces the slots to a Valkey node.
pub(super) fn begin_valkey(shared: &Shared, task: &MigrationTask) -> Result<Target, String> {
    let mut target = Target::over(connect(shared, task.name)?);
    let (name, source) = (task.name.to_string(), task.source.to_string());
    let head = ["CLUSTER", "SYNCSLOTS", "ESTABLISH", "SOURCE", &source, "NAME", &name, "SLOTSRANGE"];
    let request: Vec<String> = head.map(str::to_owned).into_iter().chain(ranges(task)).collect();
    if let Reply::Refused(text) = target.call(&request)? {
        return Err(format!("Target node refused: {text}"));
    }
    // The outcome is queried with this command, so a missing permission must fail the migration now.
    status(shared, task, &Product::Valkey)?;
    send_message(target.client(), &["ACK"]).map_err(lost)?;
    Ok(target.without_replies())
}

/// Accepts the request that a Redis node has sent on its `main` channel.
pub(super) fn begin_redis(
    shared: &Shared,
    task: &MigrationTask,
    mut main: Client,
) -> Result<(Target, Protocol), String> {
    let errors = failed_commands(shared, task)?;
    let snapshot = snapshot_channel(shared, task.name, &mut main).map_err(lost)?;
    Ok((Target::over(snapshot).without_replies(), Protocol::Redis { other_channel: main, errors }))
}

impl Mover<'_> {
    /// Ends the snapshot, and waits until the target has applied it.
    pub(super) fn end_snapshot(&mut self) -> Result<(), String> {
        if matches!(self.protocol, Protocol::Redoubt) {
            return Ok(());
        }
        send_message(self.target.client(), &["SNAPSHOT-EOF"]).map_err(lost)?;
        if let Protocol::Redis { other_channel, .. } = &mut self.protocol {
            self.target.swap_connection(other_channel);
            return self.await_redis(Phase::Copying);
        }
        self.await_message(Phase::Copying, |name, _| name == b"REQUEST-PAUSE")
    }

    /// Waits until a Redis target has applied all commands, and checks that none has failed.
    pub(super) fn await_redis(&mut self, phase: Phase) -> Result<(), String> {
        let sent = self.target.sent_bytes();
        self.await_message(phase, |name, arguments| {
            let offset = |text| str::from_utf8(text).ok()?.parse::<u64>().ok();
            matches!((name, arguments), (b"ACK", [b"wait-stream-eof", text]) if offset(text) >= Some(sent))
        })?;
        match self.protocol {
            Protocol::Redis { errors, .. } if failed_commands(self.shared, &self.task)? != errors => {
                Err("The target node failed to apply a command; see its log. It may lack a data type".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Tells a Valkey target that it has all writes, and waits until it has applied them.
    pub(super) fn await_valkey(&mut self) -> Result<(), String> {
        send_message(self.target.client(), &["PAUSED"]).map_err(lost)?;
        self.await_message(Phase::Holding, |name, _| name == b"REQUEST-FAILOVER")
    }

    /// Waits until the target has seen this node's config epoch. The target derives the epoch of its claim from those
    /// that it has seen, and a claim that is too low would be overruled after this node has deleted the keys.
    pub(super) fn await_epoch(&mut self, phase: Phase) -> Result<(), String> {
        let (id, started) = (self.task.source.to_string(), clock::monotonic());
        loop {
            let members = members(self.shared, &self.task)?;
            let epoch = self.shared.machine.lock().config_epoch();
            let is_seen = members.iter().any(|one| one.id == id && one.epoch >= epoch);
            if is_seen && !members.iter().any(|one| one.is_myself() && one.epoch == epoch) {
                return Ok(());
            }
            if self.shared.is_peer_silent(started) {
                return Err("The target node has not received this node's config epoch".to_owned());
            }
            thread::sleep(READ_INTERVAL);
            self.carry_on(phase)?;
        }
    }

    fn await_message(
        &mut self,
        phase: Phase,
        is_awaited: impl Fn(&[u8], &[&[u8]]) -> bool,
    ) -> Result<(), String> {
        self.target.client().set_read_timeout(Some(READ_INTERVAL)).map_err(lost)?;
        let mut last_received = clock::monotonic();
        loop {
            self.carry_on(phase)?;
            match self.target.client().receive() {
                Ok(command) => {
                    if message(&command).is_some_and(|(name, rest)| is_awaited(&name, &rest)) {
                        return Ok(());
                    }
                    last_received = clock::monotonic();
                }
                Err(ClientError::TimedOut) if !self.shared.is_peer_silent(last_received) => {}
                Err(error) => return Err(lost(error)),
            }
        }
    }
}

/// Queries the outcome of a grant, and returns it as the reply that a Redoubt node would give to TAKESLOTS.
pub(super) fn decision(shared: &Shared, task: &MigrationTask, product: &Product) -> Result<Reply, String> {
    // The order matters: once the import has ended, the target's slots no longer change because of it.
    let state = status(shared, task, product)?;
    let has_ended = |state: &String| {
        ["success", "completed", "failed", "cancelled", "canceled"].contains(&state.as_str())
    };
    if !state.as_ref().is_none_or(has_ended) {
        return Err("The import is still in progress".to_owned());
    }
    let (members, source) = (members(shared, task)?, task.source.to_string());
    let owner = members.iter().find(|one| task.slots.iter().all(|slot| one.slots.contains(slot)));
    let is_primary = members.iter().any(|one| one.is_myself() && !one.is_replica());
    match owner {
        Some(owner) if owner.is_myself() => Ok(Reply::Done),
        Some(owner) if owner.id == source && is_primary => {
            Ok(Reply::Refused("NOTTAKEN The import has ended without the slots".to_owned()))
        }
        _ => Err("The slots have another owner".to_owned()),
    }
}

/// Returns the state of the migration on the target, if it has a record of it.
fn status(shared: &Shared, task: &MigrationTask, product: &Product) -> Result<Option<String>, String> {
    let (request, id_field): (&[&str], _) = match product {
        Product::Valkey => (&["CLUSTER", "GETSLOTMIGRATIONS"], "name"),
        _ => (&["CLUSTER", "MIGRATION", "STATUS", "ALL"], "id"),
    };
    let field = |row: &Value, name: &str| {
        let (_, value) = row.as_pairs()?.into_iter().find(|(key, _)| key.as_bytes() == Some(name.as_bytes()))?;
        Some(value.as_text()?.into_owned())
    };
    let (reply, name) = (query(shared, task, request)?, Some(task.name.to_string()));
    let rows = reply.as_array().ok_or("The target node sent an invalid list of migrations")?;
    Ok(rows.iter().find(|row| field(row, id_field) == name).and_then(|row| field(row, "state")))
}

/// Returns the target's view of the cluster.
fn members(shared: &Shared, task: &MigrationTask) -> Result<Vec<member::Member>, String> {
    let reply = query(shared, task, &["CLUSTER", "NODES"])?;
    let members = reply.as_text().and_then(|text| member::read(&text));
    members.ok_or_else(|| "The target node sent an invalid list of nodes".to_owned())
}

/// Returns the number of replicated commands that have failed on a Redis target.
fn failed_commands(shared: &Shared, task: &MigrationTask) -> Result<i64, String> {
    let reply = query(shared, task, &["INFO", "stats"])?;
    let count = reply.as_text().and_then(|text| info::number(&text, "unexpected_error_replies"));
    count.ok_or_else(|| "The target node does not report unexpected_error_replies".to_owned())
}

/// Runs a command on the target, on a connection of its own.
fn query(shared: &Shared, task: &MigrationTask, request: &[&str]) -> Result<Value, String> {
    let reply = connect(shared, task.name)?.call(request).map_err(lost)?;
    match reply.as_error() {
        Some(text) => Err(format!("Target node refused {}: {text}", request.join(" "))),
        None => Ok(reply),
    }
}
