//! The replica's side of the handshake: the requests, their order and the handling of the replies.
//!
//! ```text
//! PING                                        +PONG, or an error that requires AUTH
//! AUTH [user] password                        +OK
//! REPLCONF listening-port P                   +OK (an error is not critical)
//! REPLCONF ip-address A                       +OK (likewise)
//! REPLCONF capa eof capa psync2               +OK (likewise)
//! REPLCONF version V                          -ERR from Redis, +OK from Valkey
//! REPLCONF compression N                      +OK from Redis 8.10 with the same level
//! REPLCONF redoubt-group-id ...               -ERR from Redis, +OK redoubt-... from Redoubt
//! PSYNC replid offset                         +FULLRESYNC, +CONTINUE, +DUALCHANNELSYNC, or an error
//! ```
//!
//! The requests between PING and PSYNC are pipelined, as in Redis 7.0, and their replies are handled in order. Before
//! it replies to PSYNC, a primary may send newlines to keep the link alive.

use super::{
    Action, ActivePassiveRole, Fault, FullSync, Replica, ReplicaSettings, Requester, Resume, State,
};
use crate::compression::{Compression, StreamDecoder};
use crate::encode::{command, integer};
use crate::failover::PromotionStatus;
use crate::frames::FrameDecoder;
use crate::identity::PeerIdentity;
use crate::line::LineBuffer;
use crate::{Level, OFFSET_MAX};
use base::{Millis, Offset, RunId};
use lineage::{Position, Relation, compare};
use std::collections::VecDeque;

/// The oldest Valkey version that reads the same RDB formats as Redoubt. Valkey does not send hashes with field
/// expiration to a replica that reports an older version.
const VERSION: &[u8] = b"9.0.0";

/// How long full syncs from a suspect primary are refused before one is accepted anyway. Within this time, a REPLICAOF
/// from a sentinel that missed a failover is reverted, and a primary that restarted without its disk is replaced. A
/// REPLICAOF that is still in effect after that is treated as intentional.
pub(super) const REFUSAL_MAX: Millis = Millis(10_000);

/// The maximum number of bytes of a peer's line that are included in a message.
const SHOWN_BYTES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expect {
    Ping,
    Auth,
    ListeningPort,
    IpAddress,
    Capa,
    Version,
    Compression,
    Redoubt,
    Psync,
}

/// A handshake in progress.
#[derive(Debug)]
pub(super) struct Handshake {
    line: LineBuffer,
    expected: VecDeque<Expect>,
    peer: Option<PeerIdentity>,
}

impl Handshake {
    /// Returns a new handshake and its first request.
    pub(super) fn start() -> (Handshake, Vec<u8>) {
        let mut hello = Vec::new();
        command(&[b"PING"], &mut hello);
        let expected = VecDeque::from([Expect::Ping]);
        (Handshake { line: LineBuffer::default(), expected, peer: None }, hello)
    }

    pub(super) fn is_past_ping(&self) -> bool {
        self.expected.front() != Some(&Expect::Ping)
    }
}

/// Returns a peer's line in a form that is safe to log: truncated, with control characters replaced.
pub(crate) fn printable(line: &[u8]) -> String {
    let shown = line.get(..SHOWN_BYTES_MAX).unwrap_or(line);
    String::from_utf8_lossy(shown).replace(|c: char| c.is_control(), "?")
}

/// Appends AUTH if a password is configured, and returns whether it did.
pub(super) fn authenticate(settings: &ReplicaSettings, out: &mut Vec<u8>) -> bool {
    match (&settings.password, &settings.user) {
        (Some(password), Some(user)) => command(&[b"AUTH", user, password], out),
        (Some(password), None) => command(&[b"AUTH", password], out),
        (None, _) => return false,
    }
    true
}

/// Returns whether the reply to AUTH is a rejection. An error from a primary that requires no password is not one,
/// because replicas may be given the password first.
pub(super) fn is_auth_rejected(line: &[u8]) -> bool {
    line.first() == Some(&b'-') && !resp::is_no_password_error(line)
}

impl Replica {
    pub(super) fn step_handshake(&mut self, now: Millis, input: &mut &[u8]) -> Result<(), Fault> {
        let State::Handshake(handshake) = &mut self.state else { return Ok(()) };
        let line = handshake.line.take(input);
        let Some(line) = line.map_err(|error| Fault::Protocol(error.to_string()))? else {
            return Ok(());
        };
        let Some(&expect) = handshake.expected.front() else { return Ok(()) };
        if expect == Expect::Psync {
            // Empty lines are keepalives while the primary prepares its reply.
            return if line.is_empty() { Ok(()) } else { self.handle_psync_reply(now, &line) };
        }
        handshake.expected.pop_front();
        let is_error = line.first() == Some(&b'-');
        match expect {
            Expect::Ping => {
                self.take_pong(&line)?;
                self.send_introduction();
            }
            Expect::Auth if is_auth_rejected(&line) => return Err(Fault::Auth(printable(&line))),
            Expect::ListeningPort if is_error => self.not_critical("listening-port", &line),
            Expect::IpAddress if is_error => self.not_critical("ip-address", &line),
            Expect::Capa if is_error => self.not_critical("capa", &line),
            Expect::Compression if is_error => self.notice(format!(
                "The primary declined repl-compression, so the link is uncompressed: {}",
                printable(&line)
            )),
            Expect::Redoubt => handshake.peer = PeerIdentity::parse_reply(&line),
            _ => {}
        }
        self.send_psync_when_introduced();
        Ok(())
    }

    fn take_pong(&mut self, line: &[u8]) -> Result<(), Fault> {
        // A failed primary without a failover target replies `-FAILED` until a replica requests a full sync.
        let accepted_prefixes =
            [&b"+"[..], b"-NOAUTH", b"-NOPERM", b"-ERR operation not permitted", b"-FAILED"];
        let accepted = accepted_prefixes.iter().any(|start| line.starts_with(start));
        // A lossless primary needs its voters even while it rejects clients.
        let is_for_clients =
            line.starts_with(b"-MISCONF") || line.starts_with(b"-ERR max number of clients");
        if !(accepted || is_for_clients && self.settings.voter.is_some()) {
            return Err(Fault::Ping(printable(line)));
        }
        self.notice("The primary responds to PING; continuing the handshake".to_owned());
        Ok(())
    }

    fn send_introduction(&mut self) {
        let settings = &self.settings;
        let mut out = Vec::new();
        let mut expected = VecDeque::new();
        if authenticate(settings, &mut out) {
            expected.push_back(Expect::Auth);
        }
        let port = settings.listening_port.to_string();
        command(&[b"REPLCONF", b"listening-port", port.as_bytes()], &mut out);
        expected.push_back(Expect::ListeningPort);
        if let Some(ip) = &settings.announce_ip {
            command(&[b"REPLCONF", b"ip-address", ip.as_bytes()], &mut out);
            expected.push_back(Expect::IpAddress);
        }
        let mut abilities = vec![&b"REPLCONF"[..], b"capa", b"eof", b"capa", b"psync2"];
        if settings.dual_channel {
            abilities.extend([&b"capa"[..], b"dual-channel"]);
        }
        if settings.needs_redis_rdb {
            abilities.extend([&b"capa"[..], b"redis-rdb"]);
        }
        self.frames = (settings.region == ActivePassiveRole::Standby).then(FrameDecoder::default);
        if self.frames.is_some() {
            abilities.extend([&b"capa"[..], b"standby"]);
        }
        self.decoder = settings.compression.map(|_| StreamDecoder::default());
        if settings.compression == Some(Compression::Lz4) {
            abilities.extend([&b"capa"[..], b"lz4"]);
        }
        command(&abilities, &mut out);
        expected.push_back(Expect::Capa);
        command(&[b"REPLCONF", b"version", VERSION], &mut out);
        expected.push_back(Expect::Version);
        if let Some(Compression::ZstdLevel(level)) = settings.compression {
            command(&[b"REPLCONF", b"compression", level.to_string().as_bytes()], &mut out);
            expected.push_back(Expect::Compression);
        }
        if let Some(identity) = &settings.identity {
            identity.encode_replconf(settings.voter.as_ref(), &self.checksums, &mut out);
            expected.push_back(Expect::Redoubt);
        }
        self.actions.push_back(Action::Send(out));
        if let State::Handshake(handshake) = &mut self.state {
            handshake.expected = expected;
        }
    }

    fn send_psync_when_introduced(&mut self) {
        let State::Handshake(handshake) = &mut self.state else { return };
        if !handshake.expected.is_empty() {
            return;
        }
        handshake.expected.push_back(Expect::Psync);
        let mut out = Vec::new();
        if let Some(Resume { replid, applied }) = self.resume {
            let next = (applied + 1).to_string();
            let mut args = vec![&b"PSYNC"[..], replid.as_str().as_bytes(), next.as_bytes()];
            if let Some(times) = &mut self.promotion_requests {
                *times = times.saturating_add(1);
                args.push(b"FAILOVER");
            }
            command(&args, &mut out);
            self.notice(format!("Requesting a partial resync from {replid}:{next}"));
        } else {
            command(&[b"PSYNC", b"?", b"-1"], &mut out);
            self.notice(
                "Requesting a full sync: there is no replication history to resume".to_owned(),
            );
        }
        self.actions.push_back(Action::Send(out));
        if self.promotion_requests.is_some() {
            self.actions.push_back(Action::Switchover(PromotionStatus::Requested));
        }
    }

    fn handle_psync_reply(&mut self, now: Millis, line: &[u8]) -> Result<(), Fault> {
        let mut args = line.split(|&byte| byte == b' ').filter(|word| !word.is_empty());
        if let Some(times) = self.promotion_requests.take() {
            // An earlier request may have promoted the target, and its reply may have been lost.
            let has_before = times > 1 && line.ends_with(b"can't be sent to a master.");
            let takes = has_before || line.starts_with(b"+");
            // The epoch is not advanced if the target was already the primary when it reported it, or in a passive
            // region, where a promotion starts no epoch.
            if takes
                && !has_before
                && self.settings.region == ActivePassiveRole::Active
                && let State::Handshake(Handshake { peer: Some(peer), .. }) = &mut self.state
            {
                // The target reported its epoch as a replica, and its promotion started the next one.
                peer.epoch = peer.epoch.map(|epoch| epoch.saturating_add(1));
            }
            self.actions.push_back(Action::Switchover(if takes {
                PromotionStatus::Accepted
            } else {
                PromotionStatus::Refused
            }));
        }
        match (args.next(), args.next(), args.next()) {
            (Some(b"+FULLRESYNC"), Some(replid), Some(offset)) => {
                self.take_full_resync(now, replid, offset, line)
            }
            (Some(b"+CONTINUE"), replid, _) => self.take_continue(now, replid, line),
            (Some(b"+DUALCHANNELSYNC"), ..) if self.settings.dual_channel => {
                let State::Handshake(handshake) = &self.state else { return Ok(()) };
                let peer = handshake.peer;
                self.open_snapshot_channel(peer);
                Ok(())
            }
            (Some(b"-NOMASTERLINK" | b"-LOADING" | b"-MASTERDOWN"), ..) => {
                Err(Fault::TryLater(printable(line)))
            }
            _ => Err(Fault::Psync(printable(line))),
        }
    }

    fn take_full_resync(
        &mut self,
        now: Millis,
        id: &[u8],
        offset: &[u8],
        line: &[u8],
    ) -> Result<(), Fault> {
        let offset = integer(offset).and_then(|offset| u64::try_from(offset).ok()).map(Offset);
        let (Some(replid), Some(offset)) = (RunId::parse(id), offset) else {
            return Err(Fault::Protocol(printable(line)));
        };
        let State::Handshake(handshake) = &self.state else { return Ok(()) };
        let peer = handshake.peer;
        self.begin_full_sync(now, FullSync { replid, offset, peer })
    }

    /// Returns the reason, if any, why a full sync from `peer` at `offset` of the history `replid` should not replace
    /// the local data.
    pub(super) fn reason_to_refuse(
        &self,
        peer: &PeerIdentity,
        replid: RunId,
        offset: Offset,
    ) -> Option<Fault> {
        if self.settings.voter.is_some() {
            // The driver compares the snapshot's term and offset instead, and never gives in after a timeout.
            return None;
        }
        let applied = self.resume.map_or(Offset(0), |resume| resume.applied);
        let position = |group, epoch: Option<u64>, replid, offset| Position {
            group,
            epoch: epoch.unwrap_or(0),
            replid,
            offset,
            ..Position::default()
        };
        let local_replid = self.resume.map(|resume| resume.replid);
        let remote = position(peer.group, peer.epoch, Some(replid), offset);
        let lost_data = |remote| Some(Fault::PrimaryLostData { local: applied, remote });
        if let Some(known) = self.followed {
            if known.is_replaced_by(peer) {
                return Some(Fault::ReplacedPrimary);
            }
            // Writes that a newly promoted primary never received are lost in any case.
            let is_same = known.group.is_some() && known.group == peer.group;
            let local = position(known.group, known.epoch, local_replid, applied);
            // New writes may have raised the primary's offset since it was refused, but the lost data is still missing.
            let is_behind = local.supersedes(&remote) || self.refused_since.is_some();
            // The group is that of the last link and the epoch is no higher, so no failover explains the missing data.
            // This check and the previous one also apply after a user's REPLICAOF, because the primary has changed
            // since that command.
            if is_same && peer.epoch <= known.epoch && is_behind {
                return lost_data(offset);
            }
        }
        if self.requester == Requester::User {
            return None;
        }
        let identity = self.settings.identity?;
        if identity.is_newer_than(peer) {
            return Some(Fault::OlderPrimary { local: identity.epoch, remote: remote.epoch });
        }
        // Damaged local data has no history, and is no reason to refuse the sync.
        let is_other_history = local_replid.is_some_and(|local| local != replid);
        if !is_other_history {
            return None;
        }
        if peer.group != Some(identity.group) {
            // A replica that has restarted does not remember its primary, which has a new group if it has lost its disk.
            // Otherwise, another group is expected, as when a replica moves to another shard.
            let is_replaced = self.requester == Requester::Startup && peer.is_from_scratch;
            return is_replaced.then_some(Fault::ReplacedPrimary);
        }
        // Writes since the primary's restart do not make up for lost data, so compare with the data that it started with.
        let local = position(Some(identity.group), Some(identity.epoch), local_replid, applied);
        let started = Position {
            offset: peer.reloaded.unwrap_or(offset),
            is_from_scratch: peer.is_from_scratch,
            ..remote
        };
        match compare(&local, &started) {
            // Only a primary that has restarted from a file is refused. A promoted one may have missed the last writes
            // of its predecessor.
            Relation::Ahead => peer.reloaded.and_then(lost_data),
            // Within one group, this means that the primary started empty.
            Relation::Unrelated => lost_data(offset),
            // If the local epoch is older, this node may have writes that no other node ever received.
            Relation::Behind | Relation::Equal | Relation::Diverged => None,
        }
    }

    fn take_continue(&mut self, now: Millis, id: Option<&[u8]>, line: &[u8]) -> Result<(), Fault> {
        let State::Handshake(handshake) = &mut self.state else { return Ok(()) };
        let peer = handshake.peer;
        // `+CONTINUE` is not a valid reply to a request for a full sync.
        let Some(resume) = &mut self.resume else { return Err(Fault::Psync(printable(line))) };
        if resume.applied >= OFFSET_MAX {
            return Err(Fault::OffsetOverflow);
        }
        if let Some(id) = id {
            resume.replid = RunId::parse(id).ok_or_else(|| Fault::Protocol(printable(line)))?;
        }
        let replid = resume.replid;
        self.received = resume.applied;
        self.notice("Successful partial resynchronization; no snapshot is needed".to_owned());
        self.actions.push_back(Action::Continue { replid });
        self.enter_online(now, peer);
        let text = "Resumed replication from the primary's backlog";
        self.notice(text.to_owned());
        Ok(())
    }

    fn not_critical(&mut self, option: &str, line: &[u8]) {
        let reply = printable(line);
        let text = format!(
            "The primary rejected the optional REPLCONF {option}; continuing without it: {reply}"
        );
        self.actions.push_back(Action::Log(Level::Notice, text));
    }
}
