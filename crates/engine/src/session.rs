//! A session: everything that belongs to one connection and is touched by its loop alone.
//!
//! What other threads may see of it (CLIENT LIST, CLIENT KILL) is in its [`ClientInfo`].

use crate::args::{OwnedRequest, Request};
use crate::blocking::{Wait, Waiting};
use crate::client::ClientInfo;
use crate::copies::Copies;
use crate::follow::Follow;
use crate::login::KnownUser;
use crate::migration::{Delivery, Migration};
use crate::pubsub::Kind;
use acl::User;
use base::{Millis, Offset, RunId};
use keyspace::WatchFlag;
use resp::reply::Protocol;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What CLIENT REPLY has asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplyMode {
    /// Every command is answered.
    #[default]
    On,
    /// None is.
    Off,
    /// The next one is not (set by SKIP, becomes `SkipThis` when that next one begins).
    SkipNext,
    /// The one that runs is not.
    SkipThis,
}

/// Commands queued between MULTI and EXEC.
#[derive(Debug, Default)]
pub struct Queue {
    /// The commands.
    pub requests: Vec<OwnedRequest>,
    /// One of them was refused, so EXEC will abort.
    pub broken: bool,
    /// Bytes held.
    pub len_bytes: usize,
    /// One of them writes.
    pub writes: bool,
    /// One of them runs a script.
    pub runs_script: bool,
    /// The database that the last queued SELECT names.
    pub(crate) selected_db: Option<u32>,
}

/// What a name or key costs besides its bytes, here and in the tables that point back here.
const NAME_BYTES: usize = 96;

/// Bytes that a name or key of `len` bytes costs a session that watches or subscribes.
pub fn name_bytes(len: usize) -> usize {
    NAME_BYTES + len
}

/// Keys that are watched until EXEC, with the flag that a change of any of them sets.
#[derive(Debug, Default)]
pub struct Watched {
    /// The flag.
    pub flag: WatchFlag,
    /// Database and key, each once.
    pub keys: Vec<(u32, Box<[u8]>)>,
    /// Bytes held.
    pub len_bytes: usize,
}

/// Channels and patterns the connection subscribes to.
#[derive(Clone, Debug, Default)]
pub struct Subscriptions {
    /// Channels.
    pub channels: BTreeSet<Box<[u8]>>,
    /// Patterns.
    pub patterns: BTreeSet<Box<[u8]>>,
    /// Shard channels.
    pub shard_channels: BTreeSet<Box<[u8]>>,
    /// Bytes held.
    pub len_bytes: usize,
}

impl Subscriptions {
    /// Whether `name` is subscribed to.
    pub fn holds(&self, kind: Kind, name: &[u8]) -> bool {
        self.of(kind).contains(name)
    }

    /// Those of one kind.
    pub fn of(&self, kind: Kind) -> &BTreeSet<Box<[u8]>> {
        match kind {
            Kind::Channel => &self.channels,
            Kind::Pattern => &self.patterns,
            Kind::Shard => &self.shard_channels,
        }
    }

    pub(crate) fn of_mut(&mut self, kind: Kind) -> &mut BTreeSet<Box<[u8]>> {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shard_channels,
        }
    }

    /// How many a confirmation for one of `kind` counts: shard channels apart from the others.
    pub fn counted_with(&self, kind: Kind) -> usize {
        match kind {
            Kind::Channel | Kind::Pattern => self.channels.len() + self.patterns.len(),
            Kind::Shard => self.shard_channels.len(),
        }
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard_channels.is_empty()
    }
}

/// What a connection that means to become a replica has said of itself.
#[derive(Clone, Debug, Default)]
pub struct ReplicaFacts {
    /// Every REPLCONF option and its value, as they came.
    pub options: Vec<(Vec<u8>, Vec<u8>)>,
    /// The words of the PSYNC or SYNC that ended the session.
    pub request: Vec<Vec<u8>>,
}

/// A reply that comes later.
#[derive(Clone, Debug)]
pub enum Blocked {
    /// WAIT, WAITAOF: there are to be copies of the log up to `offset`.
    Replicas {
        /// How many, and where.
        copies: Copies,
        /// Up to where.
        offset: Offset,
        /// Monotonic time at which to answer anyway.
        deadline: Option<Millis>,
    },
    /// A key that another client is to fill.
    Keys(Arc<Waiting>),
    /// SHUTDOWN: an answer comes only if it fails.
    Shutdown,
}

/// One connection's state.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
pub struct Session {
    /// What others may see.
    pub info: Arc<ClientInfo>,
    /// Whom the connection speaks for, as last asked.
    user: KnownUser,
    /// The selected database.
    pub db: u32,
    /// The reply protocol.
    pub protocol: Protocol,
    /// Whether replies are sent.
    pub reply_mode: ReplyMode,
    /// Between MULTI and EXEC.
    pub queue: Option<Box<Queue>>,
    /// Between WATCH and EXEC.
    pub watched: Option<Box<Watched>>,
    /// Its subscriptions.
    pub subscriptions: Subscriptions,
    /// Log end after its last write: what WAIT waits for.
    pub last_write: Offset,
    /// Set by REPLCONF and PSYNC.
    pub replica: Option<Box<ReplicaFacts>>,
    /// What it waits for.
    pub blocked: Option<Blocked>,
    /// ASKING counts while its connection has run fewer commands than this.
    pub(crate) asks_until: u64,
    /// It brings slots that another node is about to hand over, under this name.
    pub imports: Option<RunId>,
    /// What it runs has happened at another node before: nothing expires but by what that one says.
    pub follows: bool,
    /// A migration that its last command has begun, to be handed to the program.
    pub leaving: Option<Box<Migration>>,
    /// What has become of the migration that its command ends.
    pub delivered: Option<Box<Delivery>>,
    /// Its client wants to follow its scripts (SCRIPT DEBUG).
    pub follow: Option<Box<Follow>>,
    /// It reads without touching access clocks (CLIENT NO-TOUCH).
    pub no_touch: bool,
    /// A pause, or a key that moves to another server, holds its next command back.
    pub postponed: bool,
    /// The primary could not run the current request with the user's rights, so it is not forwarded again.
    pub(crate) runs_locally: bool,
    /// Inside EXEC.
    pub executing: bool,
    /// It stands for a client that waited, whose request is run by whoever made a key ready.
    pub served: bool,
    /// It stands for a script that a connection runs, and that began at this Unix time, in microseconds.
    pub script_us: Option<u64>,
    /// What was served has to wait on, and is to be run again after so much time.
    pub again_in: Option<Millis>,
    /// It is told of every command (MONITOR).
    pub monitors: bool,
    /// Prefixes of the keys it is told of.
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// Bytes that they hold.
    pub prefixes_bytes: usize,
    /// How far its loop's mailbox had come when its last command held its locks, if it caches keys.
    pub mail_mark: u64,
}

impl Session {
    /// A new connection's state.
    pub fn new(info: Arc<ClientInfo>) -> Session {
        Session {
            follows: info.primary,
            info,
            user: KnownUser::default(),
            db: 0,
            protocol: Protocol::Resp2,
            reply_mode: ReplyMode::On,
            queue: None,
            watched: None,
            subscriptions: Subscriptions::default(),
            last_write: Offset(0),
            replica: None,
            blocked: None,
            asks_until: 0,
            imports: None,
            leaving: None,
            delivered: None,
            follow: None,
            no_touch: false,
            postponed: false,
            runs_locally: false,
            executing: false,
            served: false,
            script_us: None,
            again_in: None,
            monitors: false,
            prefixes: BTreeSet::new(),
            prefixes_bytes: 0,
            mail_mark: 0,
        }
    }

    /// A session that stands for a script which this one runs: the database that it selects is its own.
    pub(crate) fn for_script(&self) -> Session {
        Session {
            db: self.db,
            no_touch: self.no_touch,
            asks_until: if self.is_asking() { u64::MAX } else { 0 },
            // WAIT counts the copies of what the caller has written.
            last_write: self.last_write,
            executing: true,
            script_us: Some(base::clock::unix_us()),
            ..Session::new(Arc::clone(&self.info))
        }
    }

    /// Takes the session out, so that its command can run on another thread. What is left stands for it meanwhile, so
    /// that pushes find their way.
    pub(crate) fn lend(&mut self) -> Session {
        let stand_in = Session {
            db: self.db,
            protocol: self.protocol,
            reply_mode: self.reply_mode,
            subscriptions: self.subscriptions.clone(),
            last_write: self.last_write,
            monitors: self.monitors,
            prefixes: self.prefixes.clone(),
            prefixes_bytes: self.prefixes_bytes,
            mail_mark: self.mail_mark,
            ..Session::new(Arc::clone(&self.info))
        };
        std::mem::replace(self, stand_in)
    }

    /// A session that stands for the one that waits, for whoever runs its request.
    pub(crate) fn standing_for(waiting: &Waiting) -> Session {
        let mut session = Session::new(Arc::clone(&waiting.client));
        session.db = waiting.db;
        session.protocol = waiting.protocol;
        session.served = true;
        session
    }

    /// Lets the next command reach a slot that is on its way here (ASKING), or all of a transaction if that begins one.
    pub fn ask(&mut self) {
        // This one is counted when it has run.
        self.asks_until = self.info.commands.load(Ordering::Relaxed) + 2;
    }

    /// Whether that goes for the command that comes.
    pub fn is_asking(&self) -> bool {
        self.info.commands.load(Ordering::Relaxed) < self.asks_until
    }

    /// The wait of its client for `wait`, in `request`, whose command is at that place of the table.
    pub(crate) fn wait(
        &self,
        command: usize,
        request: Request<'_>,
        wait: Wait<'_>,
    ) -> Arc<Waiting> {
        Arc::new(Waiting::new((&self.info, self.db, self.protocol), command, request, wait))
    }

    /// As [`Session::wait`], for the answer to what has run.
    pub(crate) fn wait_for_answer(&self, command: usize, request: Request<'_>) -> Arc<Waiting> {
        let own = (&self.info, self.db, self.protocol);
        Arc::new(Waiting::new(own, command, request, Wait::for_itself()).for_answer())
    }

    /// Bytes that the session holds besides its buffers.
    pub fn held_bytes(&self) -> usize {
        let queued = self.queue.as_ref().map_or(0, |queue| queue.len_bytes);
        let watched = self.watched.as_ref().map_or(0, |watched| watched.len_bytes);
        queued + watched + self.subscriptions.len_bytes + self.prefixes_bytes
    }

    /// Returns the database in which the next command will run, taking a queued SELECT into account.
    #[inline]
    pub(crate) fn next_db(&self) -> u32 {
        self.queue.as_ref().and_then(|queue| queue.selected_db).unwrap_or(self.db)
    }

    /// Asks its user; who is above all users may do what is asked for.
    #[inline]
    pub(crate) fn ask_user<T>(&self, question: impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.info.login.ask_known(&self.user, question)
    }

    /// Whether nothing about the connection concerns any gate.
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.info.login.is_free() && self.is_at_rest()
    }

    /// Whether nothing about the connection but its user concerns any gate.
    #[inline]
    pub fn is_at_rest(&self) -> bool {
        // Every subscription has its bytes.
        self.queue.is_none() && self.subscriptions.len_bytes == 0 && !self.monitors
    }

    /// Whether the reply to a command that has waited is sent, as CLIENT REPLY says; SKIP ends with it.
    pub fn wants_late_reply(&mut self) -> bool {
        if self.reply_mode == ReplyMode::SkipThis {
            self.reply_mode = ReplyMode::On;
            return false;
        }
        self.reply_mode != ReplyMode::Off
    }

    /// Whether it speaks RESP2 and subscribes, so that it may do little else.
    pub fn is_subscriber_only(&self) -> bool {
        self.protocol == Protocol::Resp2 && !self.subscriptions.is_empty()
    }
}
