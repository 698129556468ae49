//! Handles REPLCONF, PSYNC and SYNC on the primary.
//!
//! These arrive as ordinary commands on ordinary connections. The session sends the reply to REPLCONF. An accepted
//! PSYNC transfers the connection to the state machine, which replies through actions.

use super::OptionError;
use super::{
    Action, Content, Dialect, LINKS_MAX, Link, NEWLINE_PERIOD, Primary, ReplicaId, ReplicaInfo,
    SnapshotKind, State,
};
use crate::disk::{self, DiskReport};
use crate::encode::integer;
use crate::identity::PeerIdentity;
use crate::stream_checksum::{self, CHECKSUMS_MAX};
use crate::{Decision, FullReason, Level, Request, StreamChecksum, Window};
use base::{Millis, Offset, RunId};

/// The first major version of Valkey with its own RDB format.
const VALKEY_VERSION_MIN: u64 = 9;

/// The maximum length of an address that a replica may announce, as in Redis.
const ANNOUNCED_IP_BYTES_MAX: usize = 255;

/// The reply to REPLCONF.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplconfReply {
    /// A simple string, without its `+`.
    Status(String),
    /// An error, without its `-`.
    Error(String),
    /// No reply. Acknowledgements do not get one.
    Nothing,
    /// No reply. The client requested an acknowledgement (GETACK), which only this node's primary may do; see
    /// [`crate::Replica::handle_getack`].
    GetAck,
}

/// The outcome of PSYNC or SYNC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PsyncOutcome {
    /// The request was accepted. The actions of the state machine contain the reply.
    Accepted,
    /// An error, without its `-`. The connection remains a normal client.
    Error(String),
    /// The connection is already a replica. No reply is sent.
    Ignored,
}

const SYNTAX: &str = "ERR syntax error";

impl Primary {
    /// Handles `REPLCONF option value ...`. `args` excludes the command name, and `ip` is the peer's address. `end` is
    /// the end of the local log, the highest offset that can be acknowledged.
    pub fn handle_replconf(
        &mut self,
        now: Millis,
        id: ReplicaId,
        ip: &str,
        args: &[&[u8]],
        end: Offset,
    ) -> ReplconfReply {
        if !args.len().is_multiple_of(2) {
            return ReplconfReply::Error(SYNTAX.to_owned());
        }
        let mut requested_identity = false;
        for pair in args.chunks_exact(2) {
            let &[option, value] = pair else { continue };
            let option = String::from_utf8_lossy(option).to_ascii_lowercase();
            match option.as_str() {
                "ack" => {
                    if let Some(offset) = integer(value) {
                        self.take_ack(now, id, offset, end);
                    }
                    self.take_durable(id, args, end);
                    return ReplconfReply::Nothing;
                }
                "getack" => return ReplconfReply::GetAck,
                "set-rdb-client-id" => {
                    if let Err(error) = self.name_snapshot_link(id, ip, value) {
                        return ReplconfReply::Error(error.to_string());
                    }
                }
                _ if self.links.len() >= LINKS_MAX && !self.links.contains_key(&id) => {
                    return ReplconfReply::Error("ERR too many replicas".to_owned());
                }
                option => {
                    requested_identity |= PeerIdentity::is_identity_option(option);
                    if let Err(error) = self.info_of(id, ip).set(option, value) {
                        return ReplconfReply::Error(error.to_string());
                    }
                }
            }
        }
        match &self.settings.identity {
            Some(identity) if requested_identity => ReplconfReply::Status(
                identity.replconf_reply((!self.chained).then_some(&self.history)),
            ),
            _ => ReplconfReply::Status("OK".to_owned()),
        }
    }

    /// Handles `PSYNC replid offset`. `args` excludes the command name, and `window` is the range in the backlog. A
    /// connection that is directed to open a snapshot channel remains a normal client, and sends PSYNC again later.
    pub fn handle_psync(
        &mut self,
        now: Millis,
        id: ReplicaId,
        ip: &str,
        args: &[&[u8]],
        window: Option<Window>,
    ) -> PsyncOutcome {
        let &[replid, offset] = args else { return PsyncOutcome::Error(SYNTAX.to_owned()) };
        if let Some(outcome) = self.refuse_sync(id) {
            return outcome;
        }
        self.info_of(id, ip);
        let name = self.name(id);
        self.notice(format!("Replica {name} asks for synchronization"));
        let Some(request) = Request::parse(replid, offset) else {
            let text = format!("Rejected PSYNC from replica {name}: the offset is not an integer");
            self.actions.push_back(Action::Log(Level::Warning, text));
            return PsyncOutcome::Error(OptionError::NotAnInteger.to_string());
        };
        // This precedes the check of the backlog, because the snapshot channel retains the stream from the requested
        // offset.
        if self.join_channels(now, id, request) {
            return PsyncOutcome::Accepted;
        }
        let is_retained =
            self.links.get_mut(&id).is_some_and(|link| std::mem::take(&mut link.info.is_retained));
        let decided = match request {
            Request::Continue { from, .. } if is_retained => {
                Decision::Continue { replid: self.history.replid, from }
            }
            _ => self.history.decide(request, window),
        };
        let decided = match decided {
            Decision::Continue { .. } if self.has_diverged(id) => {
                Decision::FullResync(FullReason::Diverged)
            }
            decided => decided,
        };
        match decided {
            Decision::Continue { from, .. } => self.accept_partial(now, id, from, window),
            Decision::FullResync(reason) => {
                self.log_refused_partial(&name, replid, request, reason, window);
                if !self.request_snapshot_channel(id) {
                    self.wait_for_snapshot(now, id, false);
                }
            }
        }
        PsyncOutcome::Accepted
    }

    /// Returns the stream checksums that a connection has reported. Before its PSYNC is handled, the driver compares
    /// them with the log and calls [`Primary::note_divergence`] on a mismatch.
    pub fn checksums_of(&self, id: ReplicaId) -> &[StreamChecksum] {
        self.links.get(&id).map_or(&[][..], |link| link.info.checksums.as_slice())
    }

    /// Records that a connection's copy of the stream differs from the local one, even if the replication IDs match.
    pub fn note_divergence(&mut self, id: ReplicaId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.info.has_diverged = true;
        }
    }

    /// Returns the last report of a replica about its disk, if it could take over.
    pub fn disk_of(&self, id: ReplicaId) -> Option<DiskReport> {
        self.links.get(&id)?.info.disk.filter(|_| self.is_promotable(id))
    }

    /// Returns the ID that a connection has reported as a member of a lossless group. A snapshot channel has that of its
    /// main channel, once the two are joined.
    pub fn voter_of(&self, id: ReplicaId) -> Option<RunId> {
        let main = self.links.get(&id)?.main.unwrap_or(id);
        self.links.get(&main)?.info.peer.voter
    }

    /// Records that the position in the connection's next PSYNC is part of this node's history, and that the driver can
    /// send the stream from there without the backlog.
    pub fn note_retained(&mut self, id: ReplicaId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.info.is_retained = true;
        }
    }

    fn has_diverged(&self, id: ReplicaId) -> bool {
        self.links.get(&id).is_some_and(|link| link.info.has_diverged)
    }

    /// Handles SYNC, which old replicas and `redis-cli --replica` send. The snapshot is sent without the line that
    /// contains the replication ID and offset.
    pub fn handle_sync(&mut self, now: Millis, id: ReplicaId, ip: &str) -> PsyncOutcome {
        if let Some(outcome) = self.refuse_sync(id) {
            return outcome;
        }
        self.info_of(id, ip);
        self.note_main_channel(id);
        let name = self.name(id);
        self.notice(format!("Replica {name} asks for synchronization"));
        self.wait_for_snapshot(now, id, true);
        PsyncOutcome::Accepted
    }

    fn refuse_sync(&self, id: ReplicaId) -> Option<PsyncOutcome> {
        if self.links.get(&id).is_some_and(|link| link.state != State::Handshake) {
            return Some(PsyncOutcome::Ignored);
        }
        if self.chained && !self.linked {
            let text = "NOMASTERLINK Can't SYNC while not connected with my master";
            return Some(PsyncOutcome::Error(text.to_owned()));
        }
        if self.links.len() >= LINKS_MAX && !self.links.contains_key(&id) {
            return Some(PsyncOutcome::Error("ERR too many replicas".to_owned()));
        }
        None
    }

    fn accept_partial(&mut self, now: Millis, id: ReplicaId, from: Offset, window: Option<Window>) {
        self.counts.partial_ok += 1;
        self.gain_replica(now);
        let replid = self.history.replid;
        let Some(link) = self.links.get_mut(&id) else { return };
        // The history matches, so the requested offset counts as acknowledged. The exception is a replica whose
        // snapshot channel has closed and that still has to load the snapshot.
        link.state = match link.info.snapshot {
            Some(_) => State::Buffering,
            None => State::Online { acked: from, acked_at: now },
        };
        let line = if link.info.psync2 {
            format!("+CONTINUE {replid}\r\n")
        } else {
            "+CONTINUE\r\n".to_owned()
        };
        let name = link.name();
        self.actions.push_back(Action::Send(id, line.into_bytes()));
        self.actions.push_back(Action::StartStream { id, from });
        let bytes = window.map_or(0, |window| window.end - from);
        self.notice(format!(
            "Accepted a partial resync of replica {name}: sending {bytes} bytes from the backlog, \
             from offset {}",
            from + 1
        ));
    }

    fn wait_for_snapshot(&mut self, now: Millis, id: ReplicaId, legacy: bool) {
        self.counts.full += 1;
        self.gain_replica(now);
        if let Some(link) = self.links.get_mut(&id) {
            link.legacy = legacy;
            link.state = State::WaitSnapshot { since: now, next_newline: now + NEWLINE_PERIOD };
        }
        self.start_due_scans(now);
        if self.links.get(&id).is_some_and(|link| link.state.scan().is_none()) {
            self.notice(
                "Postponing the snapshot for the full sync, so that more replicas can share it"
                    .to_owned(),
            );
        }
    }

    fn log_refused_partial(
        &mut self,
        name: &str,
        replid: &[u8],
        request: Request,
        reason: FullReason,
        window: Option<Window>,
    ) {
        if reason == FullReason::Requested {
            self.notice(format!("Replica {name} requested a full sync"));
            return;
        }
        self.counts.partial_err += 1;
        if reason == FullReason::Diverged {
            self.counts.diverged += 1;
            let text = format!(
                "Replica {name} has a different stream checksum for the same replication ID and offset; forcing a \
                 full sync. Its data may have diverged. This is a bug; please report it."
            );
            self.actions.push_back(Action::Log(Level::Warning, text));
            return;
        }
        let requested = crate::replica::printable(replid);
        let from = match request {
            Request::Continue { from, .. } => (from + 1).to_string(),
            Request::Anything => "-1".to_owned(),
        };
        let history = self.history;
        self.notice(match (reason, window) {
            (FullReason::OutOfBacklog, Some(window)) => format!(
                "Unable to partial resync with replica {name} for lack of backlog: it requested \
                 offset {from}, but the backlog holds {} to {}. If this recurs, raise \
                 repl-backlog-size",
                window.first + 1,
                window.end
            ),
            (FullReason::OutOfBacklog, None) => {
                format!("Replica {name} requires a full sync: there is no backlog")
            }
            _ => format!(
                "Replica {name} requires a full sync: it requested the replication ID \
                 '{requested}', but this node has '{}' and '{}'",
                history.replid, history.replid2
            ),
        });
    }

    fn take_ack(&mut self, now: Millis, id: ReplicaId, offset: i64, end: Offset) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let reported = u64::try_from(offset).map_or(Offset(0), Offset);
        // An offset beyond the log is bogus or from another history. Ignore it, but count the ACK as activity.
        let reported = if reported <= end { reported } else { Offset(0) };
        let before = link.state.confirmed_offset();
        match &mut link.state {
            State::Online { acked, acked_at } => {
                *acked = (*acked).max(reported);
                *acked_at = now;
            }
            State::AwaitAck { offset, .. } => {
                let from = *offset;
                link.state = State::Online { acked: reported.max(from), acked_at: now };
                self.start_stream(id, from);
            }
            State::Buffering => {
                link.state = State::Online { acked: reported, acked_at: now };
                let text = format!("Synchronization with replica {} succeeded", link.name());
                self.notice(text);
            }
            State::Sending { progress, offset, has_acked, .. } => {
                *progress = now;
                // The replica can load the snapshot and acknowledge it before the driver reports the end of the
                // transfer.
                *has_acked |= reported == *offset;
            }
            _ => {}
        }
        let after = || self.links.get(&id).and_then(|link| link.state.confirmed_offset());
        base::invariant!(
            (before..=before.max(Some(end))).contains(&after()),
            "an ACK changed the offset from {before:?} to {:?}, and the log ends at {end}",
            after()
        );
    }

    /// Records the durable offset of the replica's append-only file (`FACK`), which follows the offset of an ACK.
    fn take_durable(&mut self, id: ReplicaId, args: &[&[u8]], end: Offset) {
        let is_fack =
            |pair: &&[&[u8]]| pair.first().is_some_and(|w| w.eq_ignore_ascii_case(b"fack"));
        let reported = args.chunks_exact(2).find(is_fack).and_then(|pair| integer(pair.get(1)?));
        let reported = reported.and_then(|reported| u64::try_from(reported).ok()).map(Offset);
        if let (Some(link), Some(reported)) =
            (self.links.get_mut(&id), reported.filter(|reported| *reported <= end))
        {
            link.durable = link.durable.max(Some(reported));
        }
    }

    pub(super) fn info_of(&mut self, id: ReplicaId, ip: &str) -> &mut ReplicaInfo {
        let link = self.links.entry(id).or_insert_with(|| Link {
            info: ReplicaInfo::default(),
            state: State::Handshake,
            legacy: false,
            main: None,
            durable: None,
        });
        ip.clone_into(&mut link.info.ip);
        &mut link.info
    }

    pub(super) fn name(&self, id: ReplicaId) -> String {
        self.links.get(&id).map(Link::name).unwrap_or_default()
    }
}

impl ReplicaInfo {
    /// Returns the kind of snapshot that the replica needs. Valkey sends its version. So do Redoubt's replicas and
    /// backups, which get the Redis dialect.
    pub(super) fn kind(&self) -> SnapshotKind {
        let is_valkey = self.version.is_some_and(|version| version >= VALKEY_VERSION_MIN);
        let is_redoubt = self.peer.node.is_some() || self.needs_redis_rdb;
        let dialect = if is_valkey && !is_redoubt { Dialect::Valkey } else { Dialect::Redis };
        SnapshotKind { dialect, content: self.content }
    }

    /// Applies one REPLCONF option.
    fn set(&mut self, option: &str, value: &[u8]) -> Result<(), OptionError> {
        match option {
            "listening-port" => {
                let port = integer(value).and_then(|port| u16::try_from(port).ok());
                self.port = port.ok_or(OptionError::NotAnInteger)?;
            }
            "ip-address" => {
                if value.len() > ANNOUNCED_IP_BYTES_MAX {
                    return Err(OptionError::AddressTooLong(value.len()));
                }
                let ip = crate::replica::printable(value);
                self.announced_ip = Some(ip).filter(|ip| !ip.is_empty());
            }
            "capa" => match value.to_ascii_lowercase().as_slice() {
                b"eof" => self.eof = true,
                b"psync2" => self.psync2 = true,
                b"dual-channel" => self.dual_channel = true,
                b"standby" => self.is_standby = true,
                b"redis-rdb" => self.needs_redis_rdb = true,
                // Ignore unknown capabilities, for forward compatibility.
                _ => {}
            },
            disk::OPTION => self.disk = DiskReport::parse(value),
            "rdb-only" => self.rdb_only = integer(value) == Some(1),
            "rdb-channel" => self.is_for_snapshot = integer(value) == Some(1),
            "version" => {
                let first = value.split(|&byte| byte == b'.').next().and_then(integer);
                let first = first.and_then(|first| u64::try_from(first).ok());
                self.version = Some(first.ok_or_else(|| {
                    let shown = crate::replica::printable(value);
                    OptionError::Version(shown)
                })?);
            }
            "rdb-filter-only" => self.content = Content::parse(value)?,
            option if PeerIdentity::is_identity_option(option) => self.peer.set(option, value),
            stream_checksum::OPTION => {
                let available = CHECKSUMS_MAX - self.checksums.len().min(CHECKSUMS_MAX);
                self.checksums.extend(StreamChecksum::parse(value).into_iter().take(available));
            }
            option => {
                let shown = crate::replica::printable(option.as_bytes());
                return Err(OptionError::Unknown(shown));
            }
        }
        Ok(())
    }
}
