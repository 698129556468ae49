//! The machine of a node that follows a primary.
//!
//! ```text
//!            follow                 connected            all answered
//!    Idle ----------> Connecting ------------> Handshake ------------+-- +CONTINUE --> Online
//!     ^ unfollow          ^   ^                    | fault           |                  ^  |
//!     |                   |   +--- Waiting <-------+                 +-- +FULLRESYNC    |  | lost
//!  (any state)            |       (1 s)            ^                     v              |  |
//!                         |                        +------ fault ---- Transfer          |  |
//!                         |                        +------ fault ---- Loading ----------+  |
//!                         +----------------------------------------------------------------+
//! ```
//!
//! A primary that can sends the snapshot over a second connection (`channels.rs`).
//!
//! Invariants:
//! - The data set in service is replaced only after a snapshot is complete and loaded: the driver
//!   loads it aside and swaps when it reports [`Replica::handle_loaded`]. A transfer that breaks off
//!   leaves the old data *and* the old history, so the next attempt may still continue from it.
//! - `applied <= received`, and an ACK never tells more than `applied`.
//! - What was received and not applied when a link is lost is asked for again: the next PSYNC asks
//!   for `applied + 1`. The driver drops such bytes on [`Action::Disconnect`].
//! - A full sync that leads to nothing (its snapshot cannot be loaded, the stream behind it cannot be
//!   applied, the primary breaks off) is asked for again ever more slowly, up to [`RETRY_PERIOD_MAX`];
//!   a link that has lasted for as long begins anew.
//! - A primary of our own group that knows only older epochs does not get to replace our data.
//!
//! The driver performs actions in order, and after `Disconnect` reports nothing more of the old
//! connection.

mod action;
mod channels;
mod facts;
mod fault;
mod handshake;
mod kept;
mod setback;
mod transfer;

pub use action::Action;
pub use facts::{LinkFacts, LinkState};
pub use setback::{RETRY_PERIOD, RETRY_PERIOD_MAX};

use crate::encode::command;
use crate::failover::ABSENCE_MAX;
use crate::identity::{Identity, PeerIdentity};
use crate::line::LineBuffer;
use crate::snapshot::Decoder;
use crate::stream_sum::{SUMS_MAX, StreamSum};
use crate::{Level, OFFSET_MAX};
use base::{HostPort, Millis, Offset, RunId};
use channels::{Beside, Second};
use fault::{Fault, refused_transfer};
use handshake::Handshake;
pub(crate) use handshake::printable;
use kept::Kept;
use std::collections::VecDeque;

/// The period of ACKs, and of newlines while a snapshot is loaded.
pub const ACK_PERIOD: Millis = Millis(1000);

/// The period of ACKs while there is something new to tell. A primary that hands its role over lets writes
/// stand still until it is told that a replica has everything.
///
/// It is also that of the first ACKs after a full sync. Stock starts the stream at the first ACK that it
/// sees after it has reaped its child, and forgets those before; seen with 7.0.15, where one ACK a
/// second delayed the stream by that second.
pub const EAGER_ACK_PERIOD: Millis = Millis(100);

/// How many ACKs follow each other that quickly, at most.
pub const EAGER_ACKS: u8 = 10;

/// The bytes of the stream that may arrive while the snapshot before them is loaded. A driver that
/// heeds [`Replica::wants_bytes`] stays far below.
pub const PENDING_BYTES_MAX: usize = 16 << 20;

/// What [`ReplicaSettings::kept_bytes_max`] is if nobody says otherwise: stock's limit of a replica's output buffer.
const KEPT_BYTES_MAX: usize = 256 << 20;

/// What the node is configured to say and to tolerate.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// The port we tell the primary (`replica-announce-port`, else the port we listen on).
    pub listening_port: u16,
    /// Asks a Redoubt primary for a snapshot that Redis can load. A replica with an `identity` gets one anyway.
    pub needs_redis_rdb: bool,
    /// `replica-announce-ip`.
    pub announce_ip: Option<String>,
    /// `masteruser`.
    pub user: Option<Vec<u8>>,
    /// `masterauth`.
    pub password: Option<Vec<u8>>,
    /// `repl-timeout`.
    pub timeout: Millis,
    /// `dual-channel-replication-enabled`.
    pub dual_channel: bool,
    /// How much of the stream may be kept while a snapshot comes over another connection; more stays in the socket.
    pub kept_bytes_max: usize,
    /// Who we are, if the node has an identity.
    pub identity: Option<Identity>,
}

impl Default for ReplicaSettings {
    fn default() -> ReplicaSettings {
        ReplicaSettings {
            listening_port: 6379,
            needs_redis_rdb: false,
            announce_ip: None,
            user: None,
            password: None,
            timeout: Millis(60_000),
            dual_channel: false,
            kept_bytes_max: KEPT_BYTES_MAX,
            identity: None,
        }
    }
}

/// What the node holds and could continue from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    /// The history.
    pub replid: RunId,
    /// How many bytes of it are applied.
    pub applied: Offset,
}

/// A full sync that was announced.
#[derive(Clone, Copy, Debug)]
struct FullSync {
    replid: RunId,
    offset: Offset,
    peer: Option<PeerIdentity>,
}

#[derive(Debug)]
enum Phase {
    /// Before the line that announces the payload.
    Header(LineBuffer),
    Payload {
        decoder: Decoder,
        total: Option<u64>,
        read: u64,
    },
}

#[derive(Debug)]
enum State {
    Idle,
    Waiting {
        until: Millis,
    },
    Connecting,
    Handshake(Handshake),
    /// The connection for the snapshot is made.
    Second(Second),
    Transfer {
        sync: FullSync,
        phase: Phase,
    },
    Loading {
        sync: FullSync,
        total: u64,
        next_newline: Millis,
    },
    /// The snapshot is in service, and the primary has yet to answer that it sends the stream.
    Joining {
        peer: Option<PeerIdentity>,
    },
    Online {
        next_ack: Millis,
        eager_acks: u8,
        told: Told,
    },
}

/// The last ACK.
#[derive(Clone, Copy, Debug)]
struct Told {
    offset: Offset,
    at: Millis,
}

/// A node's link to its primary.
#[derive(Debug)]
pub struct Replica {
    settings: ReplicaSettings,
    target: Option<HostPort>,
    state: State,
    /// What we hold, while it is under a name that a primary may know.
    resume: Option<Resume>,
    received: Offset,
    /// The sums of the stream that is held.
    sums: Vec<StreamSum>,
    /// The main connection, while the snapshot comes over another.
    beside: Option<Beside>,
    /// What came of the stream and is not counted as received yet.
    kept: Kept,
    /// Our append-only file is durable up to here, if there is one.
    durable: Option<Offset>,
    /// The primary has asked for this, and was told less of the file.
    owed: Option<Offset>,
    holds_data: bool,
    /// Who was last in step with us at the address that is followed, if it has told.
    followed: Option<PeerIdentity>,
    /// Whoever gave the order to follow knew what it replaces.
    is_meant: bool,
    /// Since when full syncs of this primary are refused, for what it tells of itself.
    refused_since: Option<Millis>,
    /// Full syncs that were begun since the link was last steady.
    syncs: u32,
    online_since: Millis,
    /// The one that is followed is asked to take over from this node: how often so far.
    hands_over: Option<u32>,
    /// Why the last attempt has failed; `None` while the stream is followed.
    last_fault: Option<String>,
    last_io: Millis,
    down_since: Option<Millis>,
    actions: VecDeque<Action>,
}

impl Replica {
    /// A machine that follows nobody yet.
    pub fn new(settings: ReplicaSettings) -> Replica {
        Replica {
            settings,
            target: None,
            state: State::Idle,
            resume: None,
            received: Offset(0),
            sums: Vec::new(),
            beside: None,
            kept: Kept::default(),
            durable: None,
            owed: None,
            holds_data: false,
            followed: None,
            is_meant: false,
            refused_since: None,
            syncs: 0,
            online_since: Millis(0),
            hands_over: None,
            last_fault: None,
            last_io: Millis(0),
            down_since: None,
            actions: VecDeque::new(),
        }
    }

    /// Changes the settings; the handshake in progress keeps what it has sent.
    pub fn set_settings(&mut self, settings: ReplicaSettings) {
        self.settings = settings;
    }

    /// Tells whether the node holds keys, which are not given up for any primary.
    pub fn set_holds_data(&mut self, holds_data: bool) {
        self.holds_data = holds_data;
    }

    /// Tells the sums of the stream that is held, in answer to [`Action::Connect`]: parts that end where the next PSYNC
    /// asks to continue. At most four count.
    pub fn tell_sums(&mut self, mut sums: Vec<StreamSum>) {
        sums.truncate(SUMS_MAX);
        self.sums = sums;
    }

    /// Follows `primary` (REPLICAOF). `resume` is what the node holds under its own id, or under the
    /// one it followed before.
    pub fn follow(&mut self, now: Millis, primary: HostPort, resume: Option<Resume>) {
        if matches!(self.state, State::Online { .. }) {
            // As in stock: a redirected replica has been in step, and counts from now.
            self.down_since = Some(now);
        }
        self.close("told to follow another primary");
        self.forget_setbacks();
        self.resume = resume;
        self.received = resume.map_or(Offset(0), |resume| resume.applied);
        self.notice(format!("Connecting to MASTER {}:{}", primary.host, primary.port));
        self.target = Some(primary);
        self.connect(now);
    }

    /// The present order to follow came from a person, not from a sentinel that may have slept through a failover: data
    /// of an older epoch may replace ours.
    pub fn mean_order(&mut self) {
        self.is_meant = true;
    }

    /// Follows `successor`, which is asked to take over (FAILOVER). `resume` is what this node holds
    /// under its own id.
    pub fn hand_over(&mut self, now: Millis, successor: HostPort, resume: Resume) {
        self.follow(now, successor, Some(resume));
        self.hands_over = Some(0);
    }

    /// Follows nobody from now on (REPLICAOF NO ONE). The driver shifts the node's history.
    pub fn unfollow(&mut self) {
        self.close("told to follow nobody");
        self.forget_setbacks();
        self.target = None;
        self.resume = None;
        self.down_since = None;
    }

    /// The connection is open.
    pub fn handle_connected(&mut self, now: Millis) {
        if matches!(self.state, State::Connecting) {
            self.notice("Non blocking connect for SYNC fired the event.".to_owned());
            self.last_io = now;
            let (handshake, hello) = Handshake::start();
            self.state = State::Handshake(handshake);
            self.actions.push_back(Action::Send(hello));
        }
    }

    /// The connection could not be opened, or was closed by the other side or by an error.
    pub fn handle_closed(&mut self, now: Millis, reason: &str) {
        let fault = match self.state {
            State::Idle | State::Waiting { .. } => return,
            // A TLS handshake fails in this phase, and its cause must reach the log and INFO.
            State::Connecting | State::Handshake(_) => Fault::ConnectFailed(reason.to_owned()),
            _ => Fault::Lost,
        };
        self.fail(now, &fault);
    }

    /// Takes bytes from the primary.
    pub fn handle_bytes(&mut self, now: Millis, bytes: &[u8]) {
        let mut input = bytes;
        if self.beside.is_none() {
            // Beside a snapshot it is the snapshot that must not stand still.
            self.last_io = now;
        }
        while !input.is_empty() {
            if let Err(fault) = self.step(now, &mut input) {
                self.fail(now, &fault);
                return;
            }
        }
    }

    /// False while the driver should leave bytes in the socket.
    pub fn wants_bytes(&self) -> bool {
        match self.state {
            State::Idle | State::Waiting { .. } => false,
            State::Loading { .. } if self.beside.is_none() => false,
            _ => self.kept.bytes() < self.settings.kept_bytes_max,
        }
    }

    /// Whether a part of the stream that came beside a snapshot is still to be applied ([`Replica::apply_kept`]).
    pub fn has_kept(&self) -> bool {
        matches!(self.state, State::Online { .. }) && !self.kept.is_empty()
    }

    /// Hands on the next piece of what was kept of the stream. Piece by piece, so that the driver does what else is due
    /// between them; false if there is none.
    pub fn apply_kept(&mut self, now: Millis) -> bool {
        let piece = if self.has_kept() { self.kept.pop() } else { None };
        let is_there = piece.is_some();
        if let Some(Err(fault)) = piece.map(|bytes| self.take_stream(bytes)) {
            self.fail(now, &fault);
        }
        is_there
    }

    /// The snapshot was loaded and is in service, or could not be loaded.
    pub fn handle_loaded(&mut self, now: Millis, loaded: Result<(), String>) {
        if let Err(error) = loaded {
            if matches!(self.state, State::Transfer { .. } | State::Loading { .. }) {
                self.fail(now, &Fault::Load(error));
            }
            return;
        }
        let State::Loading { sync, .. } = &self.state else { return };
        let sync = *sync;
        self.notice("MASTER <-> REPLICA sync: Finished with success".to_owned());
        self.resume = Some(Resume { replid: sync.replid, applied: sync.offset });
        self.received = sync.offset;
        // What our file holds is of another history until we are told anew.
        self.durable = None;
        self.holds_data = true;
        self.refused_since = None;
        if self.has_stream() {
            self.join(now, sync.peer);
        } else {
            self.state = State::Joining { peer: sync.peer };
        }
    }

    /// The stream is applied up to `offset`, at a border between commands and outside of MULTI.
    pub fn applied(&mut self, offset: Offset) {
        let Some(resume) = &mut self.resume else { return };
        resume.applied = offset.min(self.received).max(resume.applied);
        if let State::Online { next_ack, told, .. } = &mut self.state
            && told.offset < resume.applied
        {
            *next_ack = (*next_ack).min(told.at + EAGER_ACK_PERIOD);
        }
    }

    /// A command of the stream could not be applied, so the data is no longer the primary's: the next
    /// attempt asks for a full sync.
    pub fn handle_apply_failed(&mut self, now: Millis, error: &str) {
        if matches!(self.state, State::Online { .. }) {
            self.resume = None;
            self.fail(now, &Fault::Apply(error.to_owned()));
        }
    }

    /// The stream asked for an acknowledgement (`REPLCONF GETACK *`). Called before the bytes of
    /// that command are reported as applied, since stock does not count them.
    pub fn handle_getack(&mut self, now: Millis) {
        if matches!(self.state, State::Online { .. }) {
            self.owed = self.resume.map(|resume| resume.applied);
            self.send_ack(now);
        }
    }

    /// Our append-only file is durable up to `durable`; `None` without one. The primary is told with
    /// the next ACK; at once if it has asked for as much.
    pub fn handle_durable(&mut self, now: Millis, durable: Option<Offset>) {
        self.durable = durable;
        let comes = self.owed.zip(durable).is_some_and(|(owed, durable)| owed <= durable);
        if comes && matches!(self.state, State::Online { .. }) {
            self.send_ack(now);
        }
    }

    /// The offset that the primary is to be told of as soon as it is durable.
    pub fn owes_durable(&self) -> Option<Offset> {
        self.owed.filter(|_| matches!(self.state, State::Online { .. }))
    }

    /// Does what is due at `now`.
    pub fn handle_timeout(&mut self, now: Millis) {
        let silent = !self.has_kept() && now.since(self.last_io) >= self.silence_max();
        match &mut self.state {
            State::Waiting { until } if *until > now => {}
            State::Waiting { .. } => self.connect(now),
            State::Connecting | State::Handshake(_) | State::Second(_) | State::Joining { .. }
                if silent =>
            {
                self.fail(now, &Fault::ConnectTimeout);
            }
            State::Transfer { .. } if silent => self.fail(now, &Fault::TransferTimeout),
            State::Online { .. } if silent => self.fail(now, &Fault::OnlineTimeout),
            State::Loading { next_newline, .. } if *next_newline <= now => {
                *next_newline = now + ACK_PERIOD;
                self.actions.push_back(Action::Send(b"\n".to_vec()));
            }
            State::Online { next_ack, .. } if *next_ack <= now => self.send_ack(now),
            _ => {}
        }
    }

    /// When [`Replica::handle_timeout`] has something to do next.
    pub fn poll_timeout(&self) -> Option<Millis> {
        let silent = self.last_io + self.silence_max();
        match &self.state {
            State::Idle => None,
            State::Waiting { until } => Some(*until),
            State::Connecting
            | State::Handshake(_)
            | State::Second(_)
            | State::Transfer { .. }
            | State::Joining { .. } => Some(silent),
            State::Loading { next_newline, .. } => Some(*next_newline),
            State::Online { next_ack, .. } => Some(silent.min(*next_ack)),
        }
    }

    /// The next thing to do.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// How long the other side may say nothing. Writes stand still until the successor has been asked.
    fn silence_max(&self) -> Millis {
        let timeout = self.settings.timeout;
        if self.hands_over == Some(0) { timeout.min(ABSENCE_MAX) } else { timeout }
    }

    fn step(&mut self, now: Millis, input: &mut &[u8]) -> Result<(), Fault> {
        if self.beside.is_some() {
            return self.step_main(now, input);
        }
        match &self.state {
            State::Handshake(_) => self.step_handshake(now, input),
            State::Transfer { .. } => self.step_transfer(now, input),
            State::Loading { .. } if self.kept.bytes() + input.len() > PENDING_BYTES_MAX => {
                Err(Fault::PendingOverflow)
            }
            State::Online { .. } if self.kept.is_empty() => {
                let bytes = std::mem::take(input).to_vec();
                self.take_stream(bytes)
            }
            State::Loading { .. } | State::Online { .. } => {
                self.kept.push(std::mem::take(input));
                Ok(())
            }
            _ => {
                *input = &[];
                Ok(())
            }
        }
    }

    /// The stream flows: the primary has seen an ACK.
    fn take_stream(&mut self, mut bytes: Vec<u8>) -> Result<(), Fault> {
        if let State::Online { eager_acks, .. } = &mut self.state {
            *eager_acks = 0;
        }
        let room = usize::try_from(OFFSET_MAX - self.received).unwrap_or(usize::MAX);
        let overflows = bytes.len() > room;
        bytes.truncate(room);
        self.received = self.received + bytes.len() as u64;
        if !bytes.is_empty() {
            self.actions.push_back(Action::Stream(bytes));
        }
        if overflows { Err(Fault::OffsetOverflow) } else { Ok(()) }
    }

    fn enter_online(&mut self, now: Millis, peer: Option<PeerIdentity>) {
        if let (Some(ours), Some(peer)) = (&mut self.settings.identity, peer)
            && peer.group == Some(ours.group)
            && let Some(epoch) = peer.epoch
            && epoch > ours.epoch
        {
            ours.epoch = epoch;
            self.actions.push_back(Action::Persist { epoch });
        }
        self.followed = peer;
        self.down_since = None;
        self.last_fault = None;
        self.online_since = now;
        self.owed = None;
        self.last_io = now;
        let told = Told { offset: self.received, at: now };
        self.state = State::Online { next_ack: now + ACK_PERIOD, eager_acks: 0, told };
    }

    fn connect(&mut self, now: Millis) {
        let Some(target) = self.target.clone() else { return };
        self.last_io = now;
        self.state = State::Connecting;
        self.notice("MASTER <-> REPLICA sync started".to_owned());
        self.actions.push_back(Action::Connect(target));
    }

    fn close(&mut self, reason: &str) {
        if self.beside.take().is_some() {
            self.actions.push_back(Action::DisconnectForSnapshot);
        }
        self.kept.clear();
        if let State::Transfer { phase: Phase::Payload { read, .. }, .. } = self.state {
            let text =
                format!("Internal error in RDB reading offset {read}: the transfer broke off");
            self.actions.push_back(Action::Log(Level::Warning, text));
        }
        match self.state {
            State::Idle | State::Waiting { .. } => {}
            State::Transfer { phase: Phase::Payload { .. }, .. } | State::Loading { .. } => {
                self.actions.push_back(Action::AbortSnapshot);
                self.actions.push_back(Action::Disconnect { reason: reason.to_owned() });
            }
            _ => self.actions.push_back(Action::Disconnect { reason: reason.to_owned() }),
        }
        self.state = State::Idle;
    }

    fn send_ack(&mut self, now: Millis) {
        let applied = self.resume.map_or(Offset(0), |resume| resume.applied);
        let mut ack = Vec::new();
        let offset = applied.to_string();
        if let Some(durable) = self.durable {
            // Of the file, as Redis 7.2 says it; older ones stop reading behind the first offset.
            let durable = durable.min(applied);
            self.owed = self.owed.filter(|&owed| owed > durable);
            let durable = durable.to_string();
            let words: [&[u8]; 5] =
                [b"REPLCONF", b"ACK", offset.as_bytes(), b"FACK", durable.as_bytes()];
            command(&words, &mut ack);
        } else {
            command(&[b"REPLCONF", b"ACK", offset.as_bytes()], &mut ack);
        }
        self.actions.push_back(Action::Send(ack));
        if let State::Online { next_ack, eager_acks, told } = &mut self.state {
            *told = Told { offset: applied, at: now };
            *next_ack = now + if *eager_acks > 0 { EAGER_ACK_PERIOD } else { ACK_PERIOD };
            *eager_acks = eager_acks.saturating_sub(1);
        }
    }

    fn notice(&mut self, text: String) {
        self.actions.push_back(Action::Log(Level::Notice, text));
    }
}
