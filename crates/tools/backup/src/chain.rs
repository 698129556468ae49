//! A replica without a data set: it stores the snapshot and the stream that it receives.
//!
//! It drives the state machine of any replica ([`psync::Replica`]), so it resumes with a partial sync at any server of the
//! group, and it acknowledges only what is in the store. A full sync starts another backup.

use crate::ack_limit;
use crate::archive::{self, Backup, Position, Snapshot};
use crate::history_break::Break;
use crate::log::Arrival;
use crate::naming;
use crate::output;
use crate::pool;
use crate::progress::Progress;
use crate::segment::{CRC, Checksum};
use crate::source::Source;
use crate::status;
use crate::store::{Retries, Store, Upload};
use crate::stream_clock::StreamClock;
use crate::writer::LogWriter;
use base::{HostPort, Millis, Offset, RunId, clock};
use client::{Client, ClientError, ConnectionConfig, info};
use psync::replica::{Action, Replica, ReplicaSettings, Resume};
use std::io::{self, Write};
use std::thread;
use std::time::Duration;

/// The interval between two segments, which keeps the recovery point less than a second behind.
const UPLOAD_PERIOD: Millis = Millis(500);
/// The interval between two queries of the server's offset.
const QUERY_PERIOD: Millis = Millis(250);
/// How long one step waits for the server: while the store is idle, and while an upload is about to finish.
const STEP_TIMEOUTS: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(10)];
/// How long a shutdown waits for changes that the server has already made.
const DRAIN_MAX: Millis = Millis(1_000);
/// The size of one read from the server.
const READ_BYTES: usize = 256 << 10;
/// How long the server may take to report its number of keys. The stream is not read meanwhile.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// A snapshot that is being stored.
struct Incoming {
    name: String,
    snapshot: Snapshot,
    upload: Box<dyn Upload>,
    checksum: Checksum,
    progress: Progress,
}

/// The backup whose log is being stored.
struct Current {
    name: String,
    writer: LogWriter,
    stream_clock: StreamClock,
    /// The Unix time before which every change is stored.
    recovery_point: Millis,
    /// The offset from which the state machine resumes.
    acknowledged: Offset,
    /// The end of the received log when the keys were last counted.
    counted_at: Option<Offset>,
}

pub(crate) struct Chain {
    store: Store,
    connector: ConnectionConfig,
    source: Source,
    machine: Replica,
    connection: Option<(HostPort, Client)>,
    /// Whether the state machine is waiting for a connection.
    needs_connection: bool,
    /// Whether the connected server needs an [`ack_limit`].
    limits_acks: bool,
    incoming: Option<Incoming>,
    current: Option<Current>,
    next_upload: Millis,
    next_query: Millis,
    /// [`Source::mapped`] at the last upload.
    mapped: Millis,
    status: status::ShardStatus,
    /// The total time without a connection.
    disconnected: Millis,
    /// Why the last connection failed.
    last_error: String,
}

impl Current {
    fn new(store: &Store, name: String, start: Offset, end: Position) -> Current {
        let writer = LogWriter::new(store.within(&name), start, end);
        Current {
            name,
            writer,
            stream_clock: StreamClock::new(end.time),
            recovery_point: Millis(0),
            acknowledged: end.offset,
            counted_at: None,
        }
    }

    /// Updates the recovery point. Of a shard it is not later than the monotonic time `released`.
    fn advance(&mut self, released: Millis) -> Millis {
        self.stream_clock.receive(self.writer.log.end());
        let passed = self.stream_clock.store(self.writer.stored().offset);
        self.recovery_point = self.recovery_point.max(passed.unwrap_or_default());
        let waiting = clock::monotonic().since(released);
        self.recovery_point.min(Millis(clock::unix().0.saturating_sub(waiting.0)))
    }
}

impl Chain {
    /// Starts reading from `source`. It continues the log of `last` if the server still has the stream after it.
    pub(crate) fn new(
        store: Store,
        connector: ConnectionConfig,
        source: Source,
        last: Option<&Backup>,
    ) -> Chain {
        // Without a port it is never promoted.
        let mut machine = Replica::new(ReplicaSettings {
            listening_port: 0,
            needs_redis_rdb: true,
            ..ReplicaSettings::default()
        });
        let resume = last.map(|last| Resume { replid: last.end.replid, applied: last.end.offset });
        machine.follow(clock::monotonic(), source.address(), resume);
        let current = last.map(|last| {
            Current::new(&store, last.name.clone(), last.snapshot.position.offset, last.end)
        });
        let name = last.map(|last| last.name.clone()).unwrap_or_default();
        Chain {
            store,
            connector,
            source,
            machine,
            connection: None,
            needs_connection: false,
            limits_acks: false,
            incoming: None,
            current,
            next_upload: Millis(0),
            next_query: Millis(0),
            mapped: Millis(0),
            status: status::ShardStatus { name, ..status::ShardStatus::default() },
            disconnected: Millis(0),
            last_error: String::new(),
        }
    }

    /// The name of the complete backup and the end of its stored log. Returns `None` during a full sync.
    pub(crate) fn stored(&self) -> Option<(&str, Offset)> {
        let current = self.current.as_ref().filter(|_| self.incoming.is_none());
        current.map(|current| (current.name.as_str(), current.writer.stored().offset))
    }

    /// The last connection error, once no server has been reachable for `limit` in total.
    pub(crate) fn unreachable(&self, limit: Millis) -> Option<&str> {
        (self.connection.is_none() && self.disconnected >= limit).then_some(&self.last_error)
    }

    pub(crate) fn status(&self) -> &status::ShardStatus {
        &self.status
    }

    /// Performs the work that is due, and waits briefly for the server.
    ///
    /// # Errors
    /// If the store rejects a snapshot. Uploads of the log are retried instead.
    pub(crate) fn step(&mut self) -> io::Result<()> {
        let now = clock::monotonic();
        if self.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.machine.handle_timeout(now);
        }
        self.upload(now)?;
        self.perform()?;
        if self.needs_connection {
            self.connect(now);
            self.perform()?;
        }
        self.read();
        self.perform()?;
        if self.connection.is_none() {
            self.disconnected = self.disconnected + clock::monotonic().since(now);
        }
        Ok(())
    }

    /// Stores the changes that the server has made so far. With `is_retired`, another backup has taken over for good.
    pub(crate) fn finish(mut self, is_retired: bool) -> io::Result<()> {
        let deadline = clock::monotonic() + DRAIN_MAX;
        self.query_offset();
        while self.current.as_ref().is_some_and(|current| current.stream_clock.is_pending())
            && clock::monotonic() < deadline
        {
            self.read();
            self.perform()?;
        }
        self.close_log(is_retired)
    }

    fn close_log(&mut self, is_retired: bool) -> io::Result<()> {
        let Some(mut current) = self.current.take() else { return Ok(()) };
        let released = self.source.released(clock::monotonic());
        current.writer.flush(released)?;
        let recovery_point = current.advance(released);
        current.writer.write_position(recovery_point)?;
        if is_retired {
            current.writer.retire();
        }
        Ok(())
    }

    fn query_offset(&mut self) {
        if let Some(current) = &mut self.current {
            current.stream_clock.query(&self.connector);
            current.stream_clock.receive(current.writer.log.end());
        }
    }

    /// Counts the keys again if the log has grown.
    fn update_key_count(&mut self) {
        let (Some(current), Some((server, _))) = (&mut self.current, &self.connection) else {
            return;
        };
        let end = Some(current.writer.log.end());
        if std::mem::replace(&mut current.counted_at, end) != end
            && let Some(keys) = count_keys(&self.connector, server, current.writer.stored().replid)
        {
            current.writer.set_keys(keys);
        }
    }

    fn update_ack_limit(&mut self) {
        if let Some((server, _)) = &self.connection {
            let limit = ack_limit::query(&self.connector, server);
            self.limits_acks = limit.is_some();
            self.machine.limit_acks(limit);
        }
    }

    /// Collects a finished upload and starts the next one when it is due.
    fn upload(&mut self, now: Millis) -> io::Result<()> {
        let Some(current) = &mut self.current else { return Ok(()) };
        current.writer.poll(false)?;
        let stored = current.writer.stored().offset;
        let released = self.source.released(now);
        if self.machine.is_link_up() && stored > current.acknowledged {
            self.machine.applied(stored);
            current.acknowledged = stored;
        }
        (self.status.until, self.status.reach) = (current.advance(released), stored);
        let is_early = self.source.mapped() > self.mapped || current.writer.log.is_large();
        if (now >= self.next_upload && !current.writer.is_running())
            || (is_early && current.writer.is_idle())
        {
            (self.next_upload, self.mapped) = (now + UPLOAD_PERIOD, self.source.mapped());
            current.writer.start(released, self.status.until);
        }
        if now >= self.next_query {
            self.next_query = now + QUERY_PERIOD;
            if self.limits_acks {
                self.update_ack_limit();
            }
            self.query_offset();
            self.update_key_count();
            if self.current.as_ref().is_some_and(|current| current.stream_clock.is_server_stale()) {
                self.connection = None;
                self.machine.handle_closed(now, "the replica has lost its primary");
            }
        }
        Ok(())
    }

    fn perform(&mut self) -> io::Result<()> {
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::Log(psync::Level::Warning, text) => output::warn(&text),
                Action::Connect(_) => self.needs_connection = true,
                Action::Send(bytes) => {
                    let sent = self.connection.as_mut().map(|(_, client)| client.send_raw(&bytes));
                    if let Some(Err(error)) = sent {
                        self.lose(&error);
                    }
                }
                Action::StartSnapshot { replid, offset, length } => {
                    self.start_snapshot(replid, offset, length)?;
                }
                Action::SnapshotBytes(bytes) => self.write_snapshot(&bytes)?,
                Action::EndSnapshot => {
                    self.end_snapshot()?;
                    self.machine.handle_loaded(clock::monotonic(), Ok(()));
                    self.start_stream();
                }
                Action::AbortSnapshot => self.incoming = None,
                Action::Continue { replid } => {
                    self.current
                        .iter_mut()
                        .try_for_each(|current| current.writer.set_replid(replid))?;
                    self.start_stream();
                }
                Action::Stream(bytes) => self.receive(&bytes),
                Action::Disconnect { reason } => {
                    (self.last_error, self.connection, self.needs_connection) =
                        (reason, None, false);
                    self.current
                        .iter_mut()
                        .for_each(|current| current.stream_clock.set_server(None));
                }
                // The settings request no second connection, no identity and no failover.
                Action::ConnectForSnapshot(_)
                | Action::SendForSnapshot(_)
                | Action::DisconnectForSnapshot
                | Action::Log(..)
                | Action::Persist { .. }
                | Action::Switchover(_) => {}
            }
        }
        Ok(())
    }

    /// Connects once everything received is stored. The stream must resume exactly at the end of the stored log: after a
    /// failover, other bytes may follow an earlier offset.
    fn connect(&mut self, now: Millis) {
        if let Some(current) = &mut self.current {
            let released = self.source.released(now);
            if current.writer.is_idle() {
                current.writer.start(released, Millis(0));
            }
            if !current.writer.is_idle() || !current.writer.log.was_received_by(released) {
                return;
            }
            current.writer.log.clear();
            let Position { replid, offset, .. } = current.writer.stored();
            if offset != current.acknowledged {
                current.acknowledged = offset;
                // This requests a connection again.
                return self.machine.follow(
                    now,
                    self.source.address(),
                    Some(Resume { replid, applied: offset }),
                );
            }
        }
        self.needs_connection = false;
        match self.source.connect_for_stream(&self.connector) {
            Ok(connection) => {
                self.connection = Some(connection);
                self.update_ack_limit();
                self.machine.handle_connected(clock::monotonic());
            }
            Err(reason) => self.machine.handle_closed(clock::monotonic(), &reason),
        }
    }

    fn lose(&mut self, error: &ClientError) {
        self.connection = None;
        self.machine.handle_closed(clock::monotonic(), &error.to_string());
    }

    fn start_stream(&mut self) {
        if let (Some(current), Some((server, _))) = (&mut self.current, &self.connection) {
            current.stream_clock.set_server(Some(server.clone()));
            current.writer.resolver.set_server(&self.connector, server);
        }
        self.query_offset();
    }

    fn receive(&mut self, bytes: &[u8]) {
        let Some(Current { writer, stream_clock, .. }) = &mut self.current else { return };
        let monotonic = clock::monotonic();
        let unix = clock::unix();
        writer
            .log
            .push(bytes, Arrival { monotonic, unix, late_since: stream_clock.late_since(unix) });
        stream_clock.receive(writer.log.end());
    }

    fn start_snapshot(
        &mut self,
        replid: RunId,
        offset: Offset,
        length: Option<u64>,
    ) -> io::Result<()> {
        let time = clock::unix();
        let server = self.connection.as_ref().map(|(server, _)| server);
        let keys = server.and_then(|server| count_keys(&self.connector, server, replid));
        let position = Position { replid, offset, time, keys };
        let name = naming::name(position.time);
        let store = self.store.within(&name).with_retries(Retries::Long);
        let size_hint = length.or_else(|| self.estimate_size());
        let upload = store.create(archive::SNAPSHOT, size_hint);
        self.incoming = Some(Incoming {
            upload: upload.map_err(|error| store.failed("write", archive::SNAPSHOT, &error))?,
            name,
            snapshot: Snapshot { position, bytes: 0, crc: 0 },
            checksum: CRC.digest(),
            progress: Progress::new(length, matches!(self.source, Source::Shard(_))),
        });
        Ok(())
    }

    /// A generous estimate for the size of a snapshot that is streamed without a length.
    fn estimate_size(&self) -> Option<u64> {
        let reply = self.connector.query(&self.connection.as_ref()?.0, &["INFO", "all"]).ok()?;
        let text = reply.as_text()?;
        let on_disk = info::number(&text, "tier_live_bytes").unwrap_or(0);
        let bytes = info::number(&text, "used_memory")?.saturating_add(on_disk);
        Some(bytes.unsigned_abs().saturating_mul(2))
    }

    fn write_snapshot(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(incoming) = &mut self.incoming else { return Ok(()) };
        let failed =
            |error| self.store.within(&incoming.name).failed("write", archive::SNAPSHOT, &error);
        incoming.upload.write_all(bytes).map_err(failed)?;
        incoming.checksum.update(bytes);
        incoming.snapshot.bytes += bytes.len() as u64;
        incoming.progress.report(incoming.snapshot.bytes);
        Ok(())
    }

    fn end_snapshot(&mut self) -> io::Result<()> {
        let Some(Incoming { name, mut snapshot, upload, checksum, .. }) = self.incoming.take()
        else {
            return Ok(());
        };
        if let Err(error) = self.close_log(true) {
            output::warn(&format!("Failed to close the log of the previous backup: {error}"));
        }
        let root = self.store.clone().with_retries(Retries::Long);
        let store = root.within(&name);
        store
            .finish_once(archive::SNAPSHOT, upload)
            .map_err(|error| store.failed("write", archive::SNAPSHOT, &error))?;
        snapshot.crc = checksum.finalize();
        match Break::detect(&root, snapshot.position) {
            Ok(None) => {}
            Ok(Some(found)) => {
                output::warn(&format!("In {}, {}", self.store.label(), found.summary()));
            }
            // A damaged earlier backup must not prevent new ones.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                output::warn(&format!(
                    "Failed to compare the snapshot with the previous one: {error}"
                ));
            }
            Err(error) => return Err(error),
        }
        store.put(archive::DESCRIPTION, snapshot.to_string().as_bytes())?;
        self.status.name.clone_from(&name);
        self.current =
            Some(Current::new(&self.store, name, snapshot.position.offset, snapshot.position));
        Ok(())
    }

    fn read(&mut self) {
        let writer = self.current.as_ref().map(|current| &current.writer);
        let timeout = STEP_TIMEOUTS[usize::from(writer.is_some_and(LogWriter::is_running))];
        // A command that is larger than the buffer's limit must still be received in full.
        let has_capacity = writer.is_none_or(|writer| writer.is_idle() || !writer.log.is_full());
        let Some((_, client)) =
            self.connection.as_mut().filter(|_| self.machine.wants_bytes() && has_capacity)
        else {
            return thread::sleep(timeout);
        };
        match client.set_read_timeout(Some(timeout)).and_then(|()| client.receive_raw(READ_BYTES)) {
            Ok(bytes) => {
                self.status.last_contact = clock::monotonic();
                self.machine.handle_bytes(self.status.last_contact, &bytes);
            }
            Err(ClientError::TimedOut) => {}
            Err(error) => self.lose(&error),
        }
    }
}

/// Returns the number of keys of `server`, unless it has left the history `replid`, as after a restart.
fn count_keys(connector: &ConnectionConfig, server: &HostPort, replid: RunId) -> Option<u64> {
    let reply = pool::call(connector, server, &["INFO"], COUNT_TIMEOUT).ok()?;
    let text = reply.as_text()?;
    let is_current = info::field(&text, "master_replid") == Some(&replid.to_string())
        && info::field(&text, "loading") != Some("1");
    let keys = |(_, row)| info::column(row, "keys")?.parse::<u64>().ok();
    is_current.then(|| info::rows(&text, "db").filter_map(keys).sum())
}
