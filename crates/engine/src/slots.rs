//! The slots of a cluster, as commands meet them here.
//!
//! A node of a cluster serves the keys of some slots, and sends clients elsewhere for the rest. Who serves what is one
//! table ([`Routes`]), which is exchanged as a whole. Of a slot that is on its way from one node to another, the gate
//! cannot know which keys are here; that is looked up under their locks (`pipeline/open_slots.rs`), and so is the table
//! itself while it is exchanged.
//!
//! A server that is no part of a cluster has this gate open.

mod change;
mod compatibility;
mod parcels;
mod program;
mod stage;
mod usage;

pub use parcels::{Parcel, Parcels};
pub(crate) use program::{Reach, told_to_program};
pub use stage::KeysOfSlot;
pub use usage::{Usage, Usages};

use crate::args::{OwnedRequest, Request};
use crate::client::ClientInfo;
use crate::command::Registered;
use crate::error::CommandError;
use crate::gates::Case;
use crate::node::Node;
use base::lock::{Mutex, Rank};
use cluster::{Asker, Kind, Route, Routes, SLOT_COUNT, Wanted};
use keyspace::Slot;
use spec::Flag;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const WORD_BITS: usize = u64::BITS as usize;

/// What a node knows of its cluster's slots.
#[derive(Debug)]
pub struct Slots {
    /// This is a node of a cluster.
    is_on: AtomicBool,
    routes: Mutex<Arc<Routes>>,
    /// A bit for each slot that this node, or its primary, serves without further ado. Most commands need no more.
    settled: [AtomicU64; SLOT_COUNT / WORD_BITS],
    /// Those are its primary's.
    of_primary: AtomicBool,
    /// What their commands have taken.
    pub usages: Usages,
    /// Clients of some slots wait.
    holds: AtomicBool,
}

impl Default for Slots {
    fn default() -> Slots {
        Slots {
            is_on: AtomicBool::new(false),
            routes: Mutex::new(Rank::Leaf, Arc::default()),
            settled: [const { AtomicU64::new(0) }; SLOT_COUNT / WORD_BITS],
            of_primary: AtomicBool::new(false),
            usages: Usages::default(),
            holds: AtomicBool::new(false),
        }
    }
}

impl Slots {
    /// Whether this is a node of a cluster.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Who serves what.
    pub fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes.lock())
    }

    fn set(&self, routes: &Arc<Routes>) {
        for (at, word) in self.settled.iter().enumerate() {
            let is_settled = |bit: &usize| {
                u16::try_from(at * WORD_BITS + bit).is_ok_and(|slot| {
                    let is_unclear = routes.open.contains_key(&slot) || routes.held.contains(slot);
                    routes.is_ours(slot) && !routes.is_down && !is_unclear
                })
            };
            let bits = (0..WORD_BITS).filter(is_settled).fold(0, |bits, bit| bits | 1 << bit);
            word.store(bits, Ordering::Relaxed);
        }
        self.of_primary.store(routes.primary.is_some(), Ordering::Relaxed);
        self.holds.store(!routes.held.is_empty(), Ordering::Relaxed);
        *self.routes.lock() = Arc::clone(routes);
    }

    /// Whether a command runs here, as far as that can be told before its keys are locked.
    pub(crate) fn judge(case: &Case<'_>) -> Result<(), CommandError> {
        // What a transaction runs was judged with it; a program asks for itself. Who brings slots has none yet.
        let is_judged = case.session.executing || case.session.imports.is_some();
        if is_judged || case.node.slots.is_plainly_here(case) {
            return Ok(());
        }
        case.node.slots.route(case).map(|_| ())
    }

    /// Where a command runs, or one that runs others with all that they name.
    ///
    /// # Errors
    /// What its client is told if it runs elsewhere, or nowhere.
    pub(crate) fn route(&self, case: &Case<'_>) -> Result<Route, CommandError> {
        self.route_as(case, kind_of(case))
    }

    /// Whether one of `keys` is in a slot whose clients wait: it is about to leave, or has just come. One load while there
    /// is none.
    #[inline]
    pub(crate) fn hold_any<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> bool {
        self.hold_some() && self.hold(keys)
    }

    /// Whether there are slots whose clients wait.
    pub fn hold_some(&self) -> bool {
        self.holds.load(Ordering::Relaxed)
    }

    #[cold]
    fn hold<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
        let routes = self.routes();
        keys.any(|key| routes.held.contains(Slot::of(key).0))
    }

    fn route_as(&self, case: &Case<'_>, kind: Kind) -> Result<Route, CommandError> {
        let settings = &case.node.settings;
        let runs_when_down = match kind {
            Kind::Channels => settings.cluster_allow_pubsubshard_when_down.get(),
            _ => settings.cluster_allow_reads_when_down.get(),
        };
        let wanted = Wanted { kind, runs_when_down };
        let routed = self.routes().route(slots_of(case), wanted, asker(case));
        routed.map_err(CommandError::Redirect)
    }

    /// As [`Slots::is_plainly_here`]; `only` is the slot of all that the command names, if that is known. A primary then
    /// needs to look at nothing else.
    pub(crate) fn is_plain(&self, case: &Case<'_>, only: Option<Slot>) -> bool {
        only.is_some_and(|Slot(slot)| self.is_settled(slot))
            && !self.of_primary.load(Ordering::Relaxed)
            || self.is_plainly_here(case)
    }

    /// Whether this node, or its primary, serves a slot without further ado.
    #[inline]
    fn is_settled(&self, slot: u16) -> bool {
        let (word, bit) = (usize::from(slot) / WORD_BITS, usize::from(slot) % WORD_BITS);
        self.settled.get(word).is_some_and(|word| word.load(Ordering::Relaxed) >> bit & 1 == 1)
    }

    /// Whether all that a command names is in one slot that is served here, and its client may have it. Most are.
    pub(crate) fn is_plainly_here(&self, case: &Case<'_>) -> bool {
        let mut slots = slots_of(case);
        // What names nothing may change everything.
        let Some(slot) = slots.next() else { return !self.hold_some() };
        let may_have = || {
            let reads_replicas = case.session.info.reads_replicas.load(Ordering::Relaxed);
            reads_replicas && kind_of(case) == Kind::Read
        };
        self.is_settled(slot)
            && (!self.of_primary.load(Ordering::Relaxed) || may_have())
            && slots.all(|other| other == slot)
    }
}

impl Node {
    /// Makes this a node of a cluster, which serves nothing before it has a table of slots. Before it has any data.
    pub fn enter_cluster(&self) {
        self.slots.is_on.store(true, Ordering::Relaxed);
        self.keyspace.know_slots();
        self.refresh();
    }

    /// Makes this a node of the cluster that `other` is one of, if it is, with the same table.
    pub(crate) fn enter_cluster_of(&self, other: &Node) {
        if other.slots.is_on() {
            self.enter_cluster();
            self.slots.set(&other.slots.routes());
        }
    }
}

/// The words of a request that belong to slots: its keys, or (`true`) shard channels.
pub(crate) fn named<'a>(
    command: &Registered,
    request: Request<'a>,
) -> impl Iterator<Item = (&'a [u8], bool)> + use<'a> {
    command.command.spec.keys.iter().flat_map(move |spec| {
        let found = spec.positions(request.len(), |at| request.word(at));
        found.into_iter().flatten().map(move |at| (request.word(at), spec.is_no_key()))
    })
}

/// As [`named`], with all that a transaction has queued if the command is the one that runs it.
pub(crate) fn all_named<'a>(case: &Case<'a>) -> impl Iterator<Item = (&'a [u8], bool)> + use<'a> {
    let Case { node, session, command, request } = *case;
    let runs_queued = command.flags.has(Flag::RunsQueued);
    let queue = session.queue.as_ref().filter(|_| runs_queued);
    let queued = queue.into_iter().flat_map(move |queue| named_in(node, &queue.requests));
    named(command, request).chain(queued)
}

/// As [`named`], of all the requests of a transaction.
pub(crate) fn named_in<'a>(
    node: &'a Node,
    queue: &'a [OwnedRequest],
) -> impl Iterator<Item = (&'a [u8], bool)> + use<'a> {
    queue.iter().map(OwnedRequest::request).flat_map(move |request| {
        let command = node.table.resolve(request);
        command.into_iter().flat_map(move |command| named(command, request))
    })
}

/// Whether a command, or one of the transaction that it runs, may reach keys of another database than its client's.
pub(crate) fn crosses_databases(case: &Case<'_>) -> bool {
    let Case { node, session, command, .. } = *case;
    let names_database = |command: &Registered| command.flags.has(Flag::NamesDatabase);
    let queue = session.queue.iter().filter(|_| command.flags.has(Flag::RunsQueued));
    let queued = queue.flat_map(|queue| &queue.requests);
    let mut queued = queued.filter_map(|owned| node.table.resolve(owned.request()));
    node.has_cluster_databases() && (names_database(command) || queued.any(names_database))
}

fn slots_of<'a>(case: &Case<'a>) -> impl Iterator<Item = u16> + use<'a> {
    all_named(case).map(|(word, _)| Slot::of(word).0)
}

fn kind_of(case: &Case<'_>) -> Kind {
    let Case { node, session, command, .. } = *case;
    let queued = || session.queue.iter().flat_map(|queue| &queue.requests);
    let is_write =
        |request| node.table.resolve(request).is_some_and(|command| command.flags.has(Flag::Write));
    let writes = || queued().any(|owned| is_write(owned.request()));
    let names_channels =
        |command: &Registered| command.command.spec.keys.iter().any(spec::KeySpec::is_no_key);
    let publishes = || {
        let mut queued = queued().filter_map(|owned| node.table.resolve(owned.request()));
        queued.any(names_channels)
    };
    if command.flags.has(Flag::SendsKeys) {
        Kind::Migrate
    } else if names_channels(command) {
        Kind::Channels
    } else if command.flags.has(Flag::Write) || command.flags.has(Flag::RunsQueued) && writes() {
        Kind::Write
    } else if command.flags.has(Flag::RunsQueued) && publishes() {
        Kind::Channels
    } else {
        Kind::Read
    }
}

fn asker(case: &Case<'_>) -> Asker {
    let is_asking = case.session.is_asking() || case.command.flags.has(Flag::Asking);
    Asker { is_asking, ..asker_of(&case.session.info) }
}

fn asker_of(client: &ClientInfo) -> Asker {
    Asker {
        is_asking: false,
        reads_replicas: client.reads_replicas.load(Ordering::Relaxed),
        is_encrypted: client.is_encrypted,
        comes_by_ipv6: client.local_address.starts_with('['),
    }
}
