//! A session: the state of one connection, which only its event loop accesses.
//!
//! State that other threads can see (`CLIENT LIST`, `CLIENT KILL`) is in its [`ClientInfo`].

use crate::args::{OwnedRequest, Request};
use crate::connections::blocking::{Wait, Waiter};
use crate::connections::client::ClientInfo;
use crate::connections::copies::Copies;
use crate::connections::pubsub::Kind;
use crate::connections::write_marks::WritePosition;
use crate::data::migration::{Delivery, Migration};
use crate::scripts::debug_session::DebugRequest;
use crate::users::login::CachedIdentity;
use acl::User;
use base::{Millis, Offset, RunId};
use keyspace::{DbId, WatchFlag};
use resp::reply::Protocol;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The mode set by `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplyMode {
    /// Every command gets a reply.
    #[default]
    On,
    /// No command gets a reply.
    Off,
    /// Skip the next command's reply. Set by `SKIP`; becomes `SkipThis` when that command starts.
    SkipNext,
    /// Skip the running command's reply.
    SkipThis,
}

/// Commands queued between MULTI and EXEC.
#[derive(Debug, Default)]
pub struct Queue {
    /// The commands.
    pub requests: Vec<OwnedRequest>,
    /// A command was rejected, so `EXEC` will abort.
    pub broken: bool,
    /// Memory usage in bytes.
    pub len_bytes: usize,
    /// A queued command writes.
    pub writes: bool,
    /// A queued command runs a script.
    pub runs_script: bool,
    /// The database that the last queued SELECT names.
    pub(crate) selected_db: Option<DbId>,
}

/// The overhead per name or key, in the session and in the tables that refer back to it.
const NAME_BYTES: usize = 96;

/// Returns the memory cost of watching or subscribing to a name of `len` bytes.
pub fn name_bytes(len: usize) -> usize {
    NAME_BYTES + len
}

/// Keys that are watched until EXEC, with the flag that a change of any of them sets.
#[derive(Debug, Default)]
pub struct WatchedKeys {
    /// The flag.
    pub flag: WatchFlag,
    /// The distinct pairs of database and key.
    pub keys: Vec<(DbId, Box<[u8]>)>,
    /// A key of each slot in which other nodes watch keys, up to the second slot.
    pub(crate) remote: Vec<Box<[u8]>>,
    /// Memory usage in bytes.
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
    /// Memory usage in bytes.
    pub len_bytes: usize,
}

impl Subscriptions {
    /// Returns whether the connection subscribes to `name`.
    pub fn holds(&self, kind: Kind, name: &[u8]) -> bool {
        self.of(kind).contains(name)
    }

    /// Returns the subscriptions of one kind.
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

    /// Returns the count for a confirmation of `kind`. Shard channels are counted separately.
    pub fn counted_with(&self, kind: Kind) -> usize {
        match kind {
            Kind::Channel | Kind::Pattern => self.channels.len() + self.patterns.len(),
            Kind::Shard => self.shard_channels.len(),
        }
    }

    /// Returns whether there are no subscriptions.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard_channels.is_empty()
    }
}

/// The handshake data of a connection that is becoming a replica.
#[derive(Clone, Debug, Default)]
pub struct ReplicaHandshake {
    /// Every `REPLCONF` option and its value, as received.
    pub options: Vec<(Vec<u8>, Vec<u8>)>,
    /// The arguments of the `PSYNC` or `SYNC` that ended the session.
    pub request: Vec<Vec<u8>>,
}

/// The purpose of a connection from another lossless server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LosslessLink {
    /// It carries the messages of a voter, and leaves its event loop.
    Voter,
    /// It may migrate slots to this shard.
    SlotSource,
}

/// A connection of a Redis or Valkey node that leaves its event loop to migrate slots.
#[derive(Debug)]
pub enum MigrationLink {
    /// A Redis target has presented the cluster's internal secret. The session is not authenticated by that.
    Redis,
    /// A Valkey source has sent this `CLUSTER SYNCSLOTS ESTABLISH`.
    Valkey(OwnedRequest),
}

/// The reason why a reply is deferred.
#[derive(Clone, Debug)]
pub enum Blocked {
    /// `WAIT` or `WAITAOF`: waits for copies of the log up to `offset`.
    Replicas {
        /// The required copies.
        copies: Copies,
        /// The required offset.
        offset: Offset,
        /// The monotonic time at which the wait times out.
        deadline: Option<Millis>,
    },
    /// Waits for another client to write to a key.
    Keys(Arc<Waiter>),
    /// `SHUTDOWN`: a reply is sent only on failure.
    Shutdown,
}

/// One connection's state.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
pub struct Session {
    /// The state that is shared with other threads.
    pub info: Arc<ClientInfo>,
    /// The cached ACL identity.
    user: CachedIdentity,
    /// The selected database.
    pub db: DbId,
    /// The reply protocol.
    pub protocol: Protocol,
    /// Whether replies are sent.
    pub reply_mode: ReplyMode,
    /// Between MULTI and EXEC.
    pub queue: Option<Box<Queue>>,
    /// Between WATCH and EXEC.
    pub watched: Option<Box<WatchedKeys>>,
    /// The Pub/Sub subscriptions.
    pub subscriptions: Subscriptions,
    /// The end of the log after the session's last write, which `WAIT` waits for.
    pub last_write: Offset,
    /// The generation of the log (`role::barrier`) that `last_write` refers to.
    pub(crate) write_generation: u64,
    /// The last write that this replica has forwarded, until an admission check finds it in the local log.
    pub(crate) forwarded_write: Cell<Option<WritePosition>>,
    /// Set by REPLCONF and PSYNC.
    pub replica: Option<Box<ReplicaHandshake>>,
    /// The event that the session is blocked on.
    pub blocked: Option<Blocked>,
    /// `ASKING` applies while the connection's command count is below this value.
    pub(crate) asks_until: u64,
    /// The ID of the slot import that this session carries.
    pub imports: Option<RunId>,
    /// Set by the command that passes the connection to the cluster driver.
    pub migration_link: Option<Box<MigrationLink>>,
    /// The purpose of a connection from another lossless server.
    pub lossless_link: Option<LosslessLink>,
    /// The keys that the next fan-out command covers (`CLIENT FANOUT`).
    pub fan_out: Option<super::coverage::Coverage>,
    /// The number of fan-outs that the client has started. It rotates them among replicas.
    pub(crate) fan_outs: u64,
    /// The session's commands already ran on another node, so keys expire only when that node deletes them.
    pub is_replaying: bool,
    /// A migration that the last command started, to be passed to the server.
    pub leaving: Option<Box<Migration>>,
    /// The result of the migration that the current command finishes.
    pub delivered: Option<Box<Delivery>>,
    /// The script debugging mode (`SCRIPT DEBUG`).
    pub debug: Option<Box<DebugRequest>>,
    /// Reads do not update access clocks (`CLIENT NO-TOUCH`).
    pub no_touch: bool,
    /// The next command is delayed by a pause or by a key migration.
    pub postponed: bool,
    /// How often the current request has been parked for values on disk.
    pub(crate) cold_parks: u8,
    /// The lease on those values, if they have to displace others.
    pub(crate) cold_lease: Option<Box<crate::tiering::lease::Lease>>,
    /// The free memory that the current script or transaction waits for before it runs again, or 0.
    pub(crate) rerun_bytes: usize,
    /// The primary could not run the current request with the user's rights, so it is not forwarded again.
    pub runs_locally: bool,
    /// The current script or transaction is forwarded, even if this node owns its slot.
    pub is_forwarded_next: bool,
    /// Inside EXEC.
    pub executing: bool,
    /// This is a temporary session for a blocked client, whose request runs on the thread that made a key ready.
    pub served: bool,
    /// For a script's own session, the Unix time in microseconds at which the script started.
    pub script_us: Option<u64>,
    /// The retry delay of a served request that blocked again.
    pub again_in: Option<Millis>,
    /// The session is a monitor (`MONITOR`).
    pub monitors: bool,
    /// The field names that `HIMPORT PREPARE` has defined, by fieldset name.
    pub fieldsets: BTreeMap<Box<[u8]>, Vec<Box<[u8]>>>,
    /// The key prefixes for broadcast tracking.
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// The memory usage of the prefixes, in bytes.
    pub prefixes_bytes: usize,
    /// For a tracking client, the mailbox sequence number at which its last command held its locks.
    pub mail_mark: u64,
}

impl Session {
    /// Creates the state of a new connection.
    pub fn new(info: Arc<ClientInfo>) -> Session {
        Session {
            is_replaying: info.primary,
            info,
            user: CachedIdentity::default(),
            db: DbId::ZERO,
            protocol: Protocol::Resp2,
            reply_mode: ReplyMode::On,
            queue: None,
            watched: None,
            subscriptions: Subscriptions::default(),
            last_write: Offset(0),
            write_generation: 0,
            forwarded_write: Cell::new(None),
            replica: None,
            blocked: None,
            asks_until: 0,
            imports: None,
            migration_link: None,
            lossless_link: None,
            fan_out: None,
            fan_outs: 0,
            leaving: None,
            delivered: None,
            debug: None,
            no_touch: false,
            postponed: false,
            cold_parks: 0,
            cold_lease: None,
            rerun_bytes: 0,
            runs_locally: false,
            is_forwarded_next: false,
            executing: false,
            served: false,
            script_us: None,
            again_in: None,
            monitors: false,
            fieldsets: BTreeMap::new(),
            prefixes: BTreeSet::new(),
            prefixes_bytes: 0,
            mail_mark: 0,
        }
    }

    /// Creates the session for a script that this session runs. The script has its own selected database.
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

    /// Takes the session so that its command can run on another thread. A placeholder remains, so that pushes are still
    /// delivered.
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

    /// Creates a temporary session for running a blocked client's request.
    pub(crate) fn for_waiter(waiting: &Waiter) -> Session {
        let mut session = Session::new(Arc::clone(&waiting.client));
        session.db = waiting.db;
        session.protocol = waiting.protocol;
        session.served = true;
        session
    }

    /// Lets the next command, or the transaction that it starts, access an importing slot (`ASKING`).
    pub fn ask(&mut self) {
        // The ASKING command itself is counted after it has run.
        self.asks_until = self.info.commands() + 2;
    }

    /// Returns whether `ASKING` applies to the next command.
    pub fn is_asking(&self) -> bool {
        self.info.commands() < self.asks_until
    }

    /// Creates a waiter for this session's `request`. `command` is an index into the command table.
    pub(crate) fn wait(&self, command: usize, request: Request<'_>, wait: Wait<'_>) -> Arc<Waiter> {
        Arc::new(Waiter::new(&self.info, self.db, self.protocol, command, request, wait))
    }

    /// Like [`Session::wait`], for the deferred reply of a command that has already run.
    pub(crate) fn wait_for_answer(&self, command: usize, request: Request<'_>) -> Arc<Waiter> {
        let wait = Wait::for_itself();
        Arc::new(
            Waiter::new(&self.info, self.db, self.protocol, command, request, wait).for_answer(),
        )
    }

    /// Returns the session's memory usage in bytes, excluding its buffers.
    pub fn held_bytes(&self) -> usize {
        let queued = self.queue.as_ref().map_or(0, |queue| queue.len_bytes);
        let watched = self.watched.as_ref().map_or(0, |watched| watched.len_bytes);
        queued + watched + self.subscriptions.len_bytes + self.prefixes_bytes
    }

    /// Returns the database in which the next command will run, taking a queued SELECT into account.
    #[inline]
    pub(crate) fn next_db(&self) -> DbId {
        self.queue.as_ref().and_then(|queue| queue.selected_db).unwrap_or(self.db)
    }

    /// Selects database `db`, and shows it in CLIENT LIST.
    pub fn select(&mut self, db: DbId) {
        self.db = db;
        self.info.set_db(db.number());
    }

    /// Runs a permission check against the session's user. The link to the primary always passes.
    #[inline]
    pub(crate) fn ask_user<T>(&self, predicate: impl Fn(&User) -> Result<(), T>) -> Result<(), T> {
        self.info.login.ask_known(&self.user, predicate)
    }

    /// Returns whether no admission check depends on this connection's state.
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.info.login.is_free() && self.is_in_default_state()
    }

    /// Returns whether no admission check depends on this connection's state, other than its user.
    #[inline]
    pub fn is_in_default_state(&self) -> bool {
        // Every subscription adds to `len_bytes`.
        self.queue.is_none() && self.subscriptions.len_bytes == 0 && !self.monitors
    }

    /// Returns whether `CLIENT REPLY` allows sending a blocked command's reply. Consumes a pending `SKIP`.
    pub fn wants_late_reply(&mut self) -> bool {
        if self.reply_mode == ReplyMode::SkipThis {
            self.reply_mode = ReplyMode::On;
            return false;
        }
        self.reply_mode != ReplyMode::Off
    }

    /// Records a write that ends at `offset` of the log's `generation`.
    #[inline]
    pub fn note_write(&mut self, offset: Offset, generation: u64) {
        (self.last_write, self.write_generation) = (offset, generation);
    }

    /// Returns whether this node watches keys for the session.
    pub(crate) fn watches_locally(&self) -> bool {
        self.watched.as_ref().is_some_and(|watched| !watched.keys.is_empty())
    }

    /// Returns whether another node watches keys for the session.
    #[inline]
    pub fn watches_remotely(&self) -> bool {
        self.watched.as_ref().is_some_and(|watched| !watched.remote.is_empty())
    }

    /// Returns whether this is a subscribed RESP2 connection, which may run only a few commands.
    pub fn is_subscriber_only(&self) -> bool {
        self.protocol == Protocol::Resp2 && !self.subscriptions.is_empty()
    }
}
