//! The replica's side of the handshake: what is said, in which order, and how answers are taken.
//!
//! ```text
//! PING                                        +PONG, or an error that asks for AUTH
//! AUTH [user] password                        +OK
//! REPLCONF listening-port P                   +OK (an error is not critical)
//! REPLCONF ip-address A                       +OK (likewise)
//! REPLCONF capa eof capa psync2               +OK (likewise)
//! REPLCONF version V                          -ERR from stock, +OK from Valkey
//! REPLCONF redoubt-group-id ...               -ERR from stock, +OK redoubt-... from ours
//! PSYNC replid offset                         +FULLRESYNC, +CONTINUE, +DUALCHANNELSYNC, or an error
//! ```
//!
//! The middle ones are sent at once, as stock 7.0 does; each answer is then taken in order. Before
//! the answer to PSYNC a primary may send newlines to keep the link alive.

use super::{Action, Fault, FullSync, Replica, ReplicaSettings, Resume, State};
use crate::encode::{command, integer};
use crate::failover::Step;
use crate::identity::PeerIdentity;
use crate::line::LineBuffer;
use crate::{Level, OFFSET_MAX};
use base::{Millis, Offset, RunId};
use std::collections::VecDeque;

/// The oldest version of Valkey that reads what we read. Valkey sends hashes whose fields expire to nobody who
/// says less.
const VERSION: &[u8] = b"9.0.0";

/// How long the order to follow a primary that should not replace our data must stand before it is obeyed
/// all the same. An order from a sentinel that slept through a failover is taken back within this time, and
/// a primary that came back without its disk is replaced; an order that stands is meant.
pub(super) const REFUSAL_MAX: Millis = Millis(10_000);

/// How much of a peer's line is shown in ours.
const SHOWN_BYTES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expect {
    Ping,
    Auth,
    ListeningPort,
    IpAddress,
    Capa,
    Version,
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
    /// A handshake, and the bytes that open it.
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

/// A peer's line as it may be shown: cut, and without control bytes.
pub(crate) fn printable(line: &[u8]) -> String {
    let shown = line.get(..SHOWN_BYTES_MAX).unwrap_or(line);
    String::from_utf8_lossy(shown).replace(|c: char| c.is_control(), "?")
}

/// Appends AUTH, if there is a password to be given.
pub(super) fn authenticate(settings: &ReplicaSettings, out: &mut Vec<u8>) -> bool {
    match (&settings.password, &settings.user) {
        (Some(password), Some(user)) => command(&[b"AUTH", user, password], out),
        (Some(password), None) => command(&[b"AUTH", password], out),
        (None, _) => return false,
    }
    true
}

/// Whether the answer to our password keeps us out. A primary that asks for none does not: replicas may have it first.
pub(super) fn keeps_out(line: &[u8]) -> bool {
    line.first() == Some(&b'-') && !resp::asks_for_none(line)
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
            // An empty line keeps the link alive while the primary prepares its answer.
            return if line.is_empty() { Ok(()) } else { self.take_psync_answer(now, &line) };
        }
        handshake.expected.pop_front();
        let is_error = line.first() == Some(&b'-');
        match expect {
            Expect::Ping => {
                self.take_pong(&line)?;
                self.send_introduction();
            }
            Expect::Auth if keeps_out(&line) => return Err(Fault::Auth(printable(&line))),
            Expect::ListeningPort if is_error => self.not_critical("listening-port", &line),
            Expect::IpAddress if is_error => self.not_critical("ip-address", &line),
            Expect::Capa if is_error => self.not_critical("capa", &line),
            Expect::Redoubt => handshake.peer = PeerIdentity::parse_answer(&line),
            _ => {}
        }
        self.send_psync_when_introduced();
        Ok(())
    }

    fn take_pong(&mut self, line: &[u8]) -> Result<(), Fault> {
        // A failed primary that has nobody to hand its role to answers so until a replica asks for everything.
        let goes_on =
            [&b"+"[..], b"-NOAUTH", b"-NOPERM", b"-ERR operation not permitted", b"-FAILED"];
        let accepted = goes_on.iter().any(|start| line.starts_with(start));
        if !accepted {
            return Err(Fault::Ping(printable(line)));
        }
        self.notice("Master replied to PING, replication can continue...".to_owned());
        Ok(())
    }

    fn send_introduction(&mut self) {
        let (settings, mut out) = (&self.settings, Vec::new());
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
        command(&abilities, &mut out);
        expected.push_back(Expect::Capa);
        command(&[b"REPLCONF", b"version", VERSION], &mut out);
        expected.push_back(Expect::Version);
        if let Some(identity) = &settings.identity {
            identity.encode_replconf(&self.sums, &mut out);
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
            let mut words = vec![&b"PSYNC"[..], replid.as_str().as_bytes(), next.as_bytes()];
            if let Some(times) = &mut self.hands_over {
                *times = times.saturating_add(1);
                words.push(b"FAILOVER");
            }
            command(&words, &mut out);
            self.notice(format!("Trying a partial resynchronization (request {replid}:{next})."));
        } else {
            command(&[b"PSYNC", b"?", b"-1"], &mut out);
            self.notice("Partial resynchronization not possible (no cached master)".to_owned());
        }
        self.actions.push_back(Action::Send(out));
        if self.hands_over.is_some() {
            self.actions.push_back(Action::HandOver(Step::Asked));
        }
    }

    fn take_psync_answer(&mut self, now: Millis, line: &[u8]) -> Result<(), Fault> {
        let mut words = line.split(|&byte| byte == b' ').filter(|word| !word.is_empty());
        if let Some(times) = self.hands_over.take() {
            // It may have taken over when it was asked before, and the answer got lost.
            let has_before = times > 1 && line.ends_with(b"can't be sent to a master.");
            let takes = has_before || line.starts_with(b"+");
            if takes
                && !has_before
                && let State::Handshake(Handshake { peer: Some(peer), .. }) = &mut self.state
            {
                // It told its epoch as a replica, and has begun the next one since.
                peer.epoch = peer.epoch.map(|epoch| epoch.saturating_add(1));
            }
            self.actions.push_back(Action::HandOver(if takes {
                Step::Taken
            } else {
                Step::Refused
            }));
        }
        match (words.next(), words.next(), words.next()) {
            (Some(b"+FULLRESYNC"), Some(replid), Some(offset)) => {
                self.take_full_resync(now, replid, offset, line)
            }
            (Some(b"+CONTINUE"), replid, _) => self.take_continue(now, replid, line),
            (Some(b"+DUALCHANNELSYNC"), ..) if self.settings.dual_channel => {
                let State::Handshake(handshake) = &self.state else { return Ok(()) };
                let peer = handshake.peer;
                self.open_second(peer);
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

    /// Why the data of a primary that tells this of itself, up to `offset` of the history `replid`, should not replace ours.
    pub(super) fn doubt(
        &self,
        peer: &PeerIdentity,
        replid: RunId,
        offset: Offset,
    ) -> Option<Fault> {
        // In a group offsets go on counting, whatever the history is called. What another has not had that was promoted since
        // is lost all the same.
        let held = self.resume.map_or(Offset(0), |resume| resume.applied);
        // One that is written to may have outgrown us since it was refused, and lacks what it lacked.
        let is_less = offset < held || self.refused_since.is_some();
        let poorer = Fault::PoorerPrimary { ours: held, theirs: offset };
        if let Some(known) = self.followed {
            if known.is_replaced_by(peer) {
                return Some(Fault::ReplacedPrimary);
            }
            let is_same = known.group.is_some() && known.group == peer.group;
            if is_same && peer.epoch <= known.epoch && is_less {
                return Some(poorer);
            }
        }
        if self.is_meant {
            return None;
        }
        let ours = self.settings.identity?;
        if ours.is_newer_than(peer) {
            return Some(Fault::OlderPrimary { ours: ours.epoch, theirs: peer.epoch.unwrap_or(0) });
        }
        // Data of ours that belong to no history, since they are damaged, say nothing against it.
        let is_another = self.resume.is_some_and(|resume| resume.replid != replid);
        if peer.group != Some(ours.group) || !is_another {
            return None;
        }
        // What was written to it since its start does not make up for what it has lost. Of an earlier epoch we may hold
        // what nobody else ever had.
        match peer.reloaded {
            Some(theirs) if theirs < held && peer.epoch == Some(ours.epoch) => {
                Some(Fault::PoorerPrimary { ours: held, theirs })
            }
            _ => peer.is_from_scratch.then_some(poorer),
        }
    }

    fn take_continue(&mut self, now: Millis, id: Option<&[u8]>, line: &[u8]) -> Result<(), Fault> {
        let State::Handshake(handshake) = &mut self.state else { return Ok(()) };
        let peer = handshake.peer;
        // To a replica that asked for anything a primary has nothing to continue.
        let Some(resume) = &mut self.resume else { return Err(Fault::Psync(printable(line))) };
        if resume.applied >= OFFSET_MAX {
            return Err(Fault::OffsetOverflow);
        }
        if let Some(id) = id {
            resume.replid = RunId::parse(id).ok_or_else(|| Fault::Protocol(printable(line)))?;
        }
        let replid = resume.replid;
        self.received = resume.applied;
        self.notice("Successful partial resynchronization with master.".to_owned());
        self.actions.push_back(Action::Continue { replid });
        self.enter_online(now, peer);
        let text = "MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.";
        self.notice(text.to_owned());
        Ok(())
    }

    fn not_critical(&mut self, option: &str, line: &[u8]) {
        let reply = printable(line);
        let text = format!("(Non critical) Master does not understand REPLCONF {option}: {reply}");
        self.actions.push_back(Action::Log(Level::Notice, text));
    }
}
