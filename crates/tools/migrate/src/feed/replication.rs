//! Follows the replication stream of a primary, with the state machine of any replica.
//!
//! The keys come from a scan, which can be throttled and needs no long-lived child process on the primary. The snapshot of
//! the full sync is therefore requested without keys, and discarded. No progress is acknowledged, so that WAIT never counts
//! the copy as a replica.

use super::Change;
use crate::connection::{Connection, text};
use crate::error::{Error, Result};
use base::{Offset, clock};
use client::ClientError;
use psync::replica::{Action, Replica, ReplicaSettings};
use resp::{Decoder, Value};
use std::time::Duration;

/// How long one read waits, and therefore the resolution of the state machine's timers.
const READ_TIMEOUT: Duration = Duration::from_millis(50);
const READ_BYTES: usize = 256 << 10;
/// The parts of the errors with which a server refuses replication for good.
const REFUSALS: [&str; 4] = ["NOPERM", "unknown command", "not allowed", "not supported"];

pub(crate) struct Stream {
    connection: Connection,
    machine: Replica,
    decoder: Decoder,
    /// The bytes that have been received but not decoded.
    input: Vec<u8>,
    /// The offset of the last decoded byte.
    offset: Offset,
    db: u32,
}

/// Returns whether `primary` is expected to accept PSYNC, without sending it.
pub(super) fn is_permitted(primary: &mut Connection) -> Result<bool> {
    if !primary.has_command("PSYNC")? || primary.try_call(&["REPLCONF"])?.is_err() {
        return Ok(false);
    }
    let Ok(user) = primary.try_call(&["ACL", "WHOAMI"])? else { return Ok(true) };
    let verdict = primary.try_call(&["ACL", "DRYRUN", &text(&user), "PSYNC", "?", "-1"])?;
    Ok(!verdict.is_ok_and(|verdict| !verdict.is_status("OK")))
}

impl Stream {
    /// Becomes a replica, or returns `None` if the server does not permit that.
    pub(super) fn open(mut connection: Connection) -> Result<Option<Stream>> {
        if !is_permitted(&mut connection)? {
            return Ok(None);
        }
        // Servers before Redis 7.0 reject this, and send their keys.
        let _ = connection.try_call(&["REPLCONF", "rdb-filter-only", "functions"])?;
        connection.set_timeout(READ_TIMEOUT)?;
        // Without a port, a replica is never promoted.
        let settings = ReplicaSettings { listening_port: 0, ..ReplicaSettings::default() };
        let mut machine = Replica::new(settings);
        machine.follow(clock::monotonic(), connection.address.clone(), None);
        machine.handle_connected(clock::monotonic());
        let decoder = Decoder::new();
        let input = Vec::new();
        let mut stream = Stream { connection, machine, decoder, input, offset: Offset(0), db: 0 };
        while !stream.machine.is_link_up() {
            match stream.perform().and_then(|()| stream.read()) {
                Err(Error::Gap(reason)) if REFUSALS.iter().any(|part| reason.contains(part)) => {
                    return Ok(None);
                }
                result => result?,
            }
        }
        Ok(Some(stream))
    }

    pub(super) fn next(&mut self, until: Offset) -> Result<Option<Vec<Change>>> {
        self.perform()?;
        if self.offset >= until {
            return Ok(None);
        }
        let changes = self.decode(until)?;
        if changes.is_empty() && self.offset < until {
            self.read()?;
        }
        Ok(Some(changes))
    }

    /// Decodes the complete commands in `input`, up to the offset `until`.
    fn decode(&mut self, until: Offset) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        let mut consumed = 0;
        while self.offset < until {
            let (arguments, len) = match self.decoder.decode(&self.input[consumed..]) {
                Ok(None) => break,
                Ok(Some((Value::Array(arguments), len))) => (arguments, len),
                _ => return Err(self.failed("the stream contains an invalid command")),
            };
            consumed += len;
            self.offset = Offset(self.offset.0 + len as u64);
            let bulk = |value| if let Value::Bulk(bytes) = value { bytes } else { Vec::new() };
            let request: Vec<Vec<u8>> = arguments.into_iter().map(bulk).collect();
            match &request[..] {
                [name, db] if name.eq_ignore_ascii_case(b"select") => {
                    let db = str::from_utf8(db).ok().and_then(|db| db.parse().ok());
                    self.db =
                        db.ok_or_else(|| self.failed("the stream selects an invalid database"))?;
                }
                _ => changes.push(Change::Command(self.db, request)),
            }
        }
        self.input.drain(..consumed);
        Ok(changes)
    }

    fn read(&mut self) -> Result<()> {
        match self.connection.client.receive_raw(READ_BYTES) {
            Ok(bytes) => self.machine.handle_bytes(clock::monotonic(), &bytes),
            Err(ClientError::TimedOut) => {}
            Err(error) => return Err(self.failed(&error.to_string())),
        }
        self.perform()
    }

    /// Runs the timers and performs the actions of the state machine.
    fn perform(&mut self) -> Result<()> {
        let now = clock::monotonic();
        if self.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.machine.handle_timeout(now);
        }
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::Send(bytes) => {
                    let sent = self.connection.client.send_raw(&bytes);
                    sent.map_err(|error| self.failed(&error.to_string()))?;
                }
                Action::StartSnapshot { offset, .. } => self.offset = offset,
                Action::EndSnapshot => self.machine.handle_loaded(now, Ok(())),
                Action::Stream(bytes) => self.input.extend_from_slice(&bytes),
                Action::Disconnect { reason } => return Err(self.failed(&reason)),
                _ => {}
            }
        }
        while self.machine.apply_pending(now) {}
        Ok(())
    }

    fn failed(&self, reason: &str) -> Error {
        Error::Gap(format!("replication from {} failed: {reason}", self.connection.address))
    }
}
