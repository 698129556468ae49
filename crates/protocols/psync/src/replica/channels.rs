//! The replica's side of a dual-channel full sync, as in Valkey 8. The snapshot arrives on its own connection while the
//! stream arrives on the main one. The replica buffers the stream until the snapshot is loaded, so the primary's log
//! does not have to retain it.
//!
//! ```text
//! main channel       +DUALCHANNELSYNC .............. set-rdb-client-id  PSYNC  +CONTINUE  stream, buffered ... applied
//! snapshot channel           connect, SYNC, $ENDOFF:offset id db number, $EOF:mark snapshot mark | load | close
//! state              Handshake ---> SnapshotHandshake -------------> Transfer ------------> Loading [-> Joining] -> Online
//! ```
//!
//! The replica's state tracks the snapshot, and [`MainChannel`] tracks the main channel. `Joining` is used when the snapshot
//! is loaded before the primary has replied to PSYNC.
//!
//! Source: transcripts of Valkey 9.1.0.

use super::handshake::{authenticate, is_auth_rejected};
use super::{Action, EAGER_ACKS, Fault, FullSync, Replica, State, printable};
use crate::OFFSET_MAX;
use crate::compression::Compression;
use crate::encode::{command, integer};
use crate::identity::PeerIdentity;
use crate::line::LineBuffer;
use base::{Millis, Offset, RunId};

/// The next event expected during the handshake on the snapshot channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expect {
    Connection,
    Auth,
    Replconf,
    SnapshotOffset,
}

/// The handshake on the snapshot channel.
#[derive(Debug)]
pub(super) struct SnapshotHandshake {
    line: LineBuffer,
    expect: Expect,
}

/// The progress of the main channel during a dual-channel sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MainChannelState {
    /// The start offset of the stream is not known yet.
    Idle,
    /// The ID of the snapshot channel has been sent to the primary.
    IdSent,
    /// PSYNC has been sent.
    Requested,
    /// The stream is being received.
    Streaming,
}

/// The main channel during a dual-channel sync.
#[derive(Debug)]
pub(super) struct MainChannel {
    peer: Option<PeerIdentity>,
    line: LineBuffer,
    main: MainChannelState,
    /// The replication ID and offset at which the stream starts.
    from: Option<(RunId, Offset)>,
}

impl Replica {
    /// Handles the establishment of the connection requested by [`Action::ConnectForSnapshot`].
    pub fn handle_snapshot_connected(&mut self, now: Millis) {
        let State::SnapshotHandshake(handshake) = &mut self.state else { return };
        if handshake.expect != Expect::Connection {
            return;
        }
        self.last_io = now;
        let settings = &self.settings;
        let mut out = Vec::new();
        let has_sent_auth = authenticate(settings, &mut out);
        handshake.expect = if has_sent_auth { Expect::Auth } else { Expect::Replconf };
        let port = settings.listening_port.to_string();
        let mut args: Vec<&[u8]> = vec![
            b"REPLCONF",
            b"capa",
            b"eof",
            b"rdb-only",
            b"1",
            b"rdb-channel",
            b"1",
            b"listening-port",
            port.as_bytes(),
        ];
        if settings.compression == Some(Compression::Lz4) {
            args.extend([&b"capa"[..], b"lz4"]);
        }
        command(&args, &mut out);
        self.actions.push_back(Action::SendForSnapshot(out));
    }

    /// Handles a snapshot channel that could not be opened, or was closed by the peer or after an error. This is not a
    /// failure once the snapshot has been received.
    pub fn handle_snapshot_closed(&mut self, now: Millis, reason: &str) {
        match &self.state {
            State::SnapshotHandshake(SnapshotHandshake { expect: Expect::Connection, .. }) => {
                self.fail(now, &Fault::ConnectFailed(reason.to_owned()));
            }
            State::SnapshotHandshake(_) => self.fail(now, &Fault::Lost),
            State::Transfer { .. } if self.main_channel.is_some() => self.fail(now, &Fault::Lost),
            _ => {}
        }
    }

    /// Handles bytes from the snapshot channel.
    pub fn handle_snapshot_bytes(&mut self, now: Millis, bytes: &[u8]) {
        let mut input = bytes;
        self.last_io = now;
        while !input.is_empty() {
            let stepped = match &self.state {
                State::SnapshotHandshake(_) => self.step_snapshot_handshake(now, &mut input),
                State::Transfer { .. } if self.main_channel.is_some() => {
                    self.step_transfer(now, &mut input)
                }
                // Ignore anything after the EOF marker.
                _ => return,
            };
            if let Err(fault) = stepped {
                return self.fail(now, &fault);
            }
        }
    }

    /// Opens the snapshot channel at the primary's request.
    pub(super) fn open_snapshot_channel(&mut self, peer: Option<PeerIdentity>) {
        let Some(target) = self.target.clone() else { return };
        self.notice(
            "A full sync is required; opening a separate connection for the snapshot".to_owned(),
        );
        self.main_channel = Some(MainChannel {
            peer,
            line: LineBuffer::default(),
            main: MainChannelState::Idle,
            from: None,
        });
        self.state = State::SnapshotHandshake(SnapshotHandshake {
            line: LineBuffer::default(),
            expect: Expect::Connection,
        });
        self.actions.push_back(Action::ConnectForSnapshot(target));
    }

    fn step_snapshot_handshake(&mut self, now: Millis, input: &mut &[u8]) -> Result<(), Fault> {
        let State::SnapshotHandshake(handshake) = &mut self.state else { return Ok(()) };
        let line =
            handshake.line.take(input).map_err(|error| Fault::Protocol(error.to_string()))?;
        let Some(line) = line else { return Ok(()) };
        let is_error = line.first() == Some(&b'-');
        match handshake.expect {
            Expect::Connection => {}
            Expect::Auth if is_auth_rejected(&line) => return Err(Fault::Auth(printable(&line))),
            Expect::Auth => handshake.expect = Expect::Replconf,
            Expect::Replconf if is_error => return Err(Fault::Psync(printable(&line))),
            Expect::Replconf => {
                handshake.expect = Expect::SnapshotOffset;
                let mut out = Vec::new();
                command(&[b"SYNC"], &mut out);
                self.actions.push_back(Action::SendForSnapshot(out));
            }
            // Empty lines are keepalives while the primary prepares its reply.
            Expect::SnapshotOffset if line.is_empty() => {}
            Expect::SnapshotOffset => return self.handle_snapshot_offset(now, &line),
        }
        Ok(())
    }

    /// Handles `$ENDOFF:offset id db number`, which gives the offset of the snapshot. The stream can now be requested.
    fn handle_snapshot_offset(&mut self, now: Millis, line: &[u8]) -> Result<(), Fault> {
        let reported = line.strip_prefix(b"$ENDOFF:").and_then(|reported| {
            let mut args = reported.split(|&byte| byte == b' ');
            let offset = u64::try_from(integer(args.next()?)?).ok().map(Offset)?;
            let replid = RunId::parse(args.next()?)?;
            // Skip the database, because the stream contains its own SELECT.
            args.next()?;
            Some((replid, offset, args.next()?.to_vec()))
        });
        let Some((replid, offset, number)) = reported.filter(|(_, offset, _)| *offset < OFFSET_MAX)
        else {
            return Err(Fault::Protocol(printable(line)));
        };
        let Some(main_channel) = &mut self.main_channel else { return Ok(()) };
        let peer = main_channel.peer;
        (main_channel.main, main_channel.from) = (MainChannelState::IdSent, Some((replid, offset)));
        self.begin_full_sync(now, FullSync { replid, offset, peer })?;
        let mut out = Vec::new();
        command(&[b"REPLCONF", b"set-rdb-client-id", &number], &mut out);
        self.actions.push_back(Action::Send(out));
        Ok(())
    }

    /// Handles bytes from the main channel during a dual-channel sync.
    pub(super) fn step_main(&mut self, now: Millis, input: &mut &[u8]) -> Result<(), Fault> {
        let Some(main_channel) = &mut self.main_channel else { return Ok(()) };
        if main_channel.main == MainChannelState::Streaming {
            let capacity = self.settings.buffer_bytes_max;
            let was_below_limit = self.pending.bytes() < capacity;
            self.pending.push(std::mem::take(input));
            if was_below_limit && self.pending.bytes() >= capacity {
                self.notice(
                    "Replication buffer limit reached; the primary buffers the stream until the \
                     snapshot is loaded"
                        .to_owned(),
                );
            }
            return Ok(());
        }
        let line =
            main_channel.line.take(input).map_err(|error| Fault::Protocol(error.to_string()))?;
        let Some(line) = line.filter(|line| !line.is_empty()) else { return Ok(()) };
        match (main_channel.main, main_channel.from) {
            (MainChannelState::IdSent, Some((replid, from))) if line.first() == Some(&b'+') => {
                main_channel.main = MainChannelState::Requested;
                let mut out = Vec::new();
                let next = (from + 1).to_string();
                command(&[b"PSYNC", replid.as_str().as_bytes(), next.as_bytes()], &mut out);
                self.actions.push_back(Action::Send(out));
                self.notice(format!(
                    "Requesting the replication stream from {replid}:{next} on the main channel"
                ));
            }
            (MainChannelState::Requested, _) if line.starts_with(b"+CONTINUE") => {
                main_channel.main = MainChannelState::Streaming;
                let text = "The primary is sending the replication stream on the main channel, in \
                     parallel with the snapshot";
                self.notice(text.to_owned());
                if let State::Joining { peer } = self.state {
                    self.notice(
                        "Dual-channel sync: the replication stream started after the snapshot was \
                         loaded"
                            .to_owned(),
                    );
                    self.join(now, peer);
                }
            }
            _ => return Err(Fault::Psync(printable(&line))),
        }
        Ok(())
    }

    /// Returns whether the stream is already being received, or will follow the snapshot on the same connection.
    pub(super) fn has_stream(&self) -> bool {
        self.main_channel
            .as_ref()
            .is_none_or(|main_channel| main_channel.main == MainChannelState::Streaming)
    }

    /// Goes online once the snapshot is loaded and the stream is available.
    pub(super) fn join(&mut self, now: Millis, peer: Option<PeerIdentity>) {
        let had_two = self.main_channel.take().is_some();
        if had_two {
            self.actions.push_back(Action::DisconnectForSnapshot);
        }
        self.enter_online(now, peer);
        if let State::Online { eager_acks, .. } = &mut self.state {
            *eager_acks = EAGER_ACKS;
        }
        self.send_ack(now);
        // With a single connection, little is buffered during the load, so emit it all now.
        while !had_two && !self.has_compressed_backlog() && self.apply_pending(now) {}
    }
}
