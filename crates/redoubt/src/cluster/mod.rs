//! The driver of `cluster`: one thread with the bus, and commands that ask the same machine.
//!
//! The thread owns the port of the bus and all connections there, and performs the machine's actions in their order.
//! Loops ask the machine, too, when a client sends CLUSTER. If that has changed something they leave the answer to the
//! thread, which sends it behind the actions: so nobody else waits for the disk. What takes slots from this node is in
//! force at once, for a key that somebody wrote there meanwhile would be lost; what gives it some is saved first.
//!
//! Invariants:
//! - Locks are taken in this order: the gate of the keyspace, the file, the machine. Whoever has the machine waits for
//!   nothing.
//! - Both the file and the server's duty are brought to what the machine says *then*, whoever does it, and however late:
//!   an order that was overtaken does no harm.

mod driver;
mod duty;
mod keeper;
mod links;
mod mover;
mod movers;
mod pace;
mod settings;
mod slot_keys;

use crate::wake::Wake;
use ::cluster::wire::Publication;
use ::cluster::{Client, Cluster, KeyCounts, SlotSet};
use base::lock::{Mutex, Rank};
use base::{HostPort, RunId};
use conf::Settings;
use engine::Node;
use engine::blocking::Waiting;
use engine::placement::Slices;
use keeper::Keeper;
use keyspace::Exclusive;
use keyspace::Slot;
use net::Listener;
use resp::Value;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, io, thread};

/// Connections the system queues for the bus.
const BACKLOG: i32 = 511;
/// Publications that may wait for the thread. It is woken for each, so that more means that it is stuck.
const PUBLICATIONS_MAX: usize = 100_000;

/// What a start has claimed before there are data: the port of the bus, and the file.
#[derive(Debug)]
pub(crate) struct Prepared {
    listeners: Vec<Listener>,
    keeper: Keeper,
    machine: Cluster,
}

impl Prepared {
    /// Whether this server is a replica.
    pub(crate) fn follows(&self) -> bool {
        self.machine.followed().is_some()
    }
}

/// What the thread and the loops share.
struct Shared {
    node: Arc<Node>,
    keeper: Mutex<Keeper>,
    machine: Mutex<Cluster>,
    publications: Mutex<VecDeque<Publication>>,
    /// Clients whose commands have changed something, and their replies.
    unanswered: Mutex<Vec<(Arc<Waiting>, Value)>>,
    /// The history of the data when the role changed last.
    history_before: Mutex<RunId>,
    wake: Wake,
    stopping: AtomicBool,
}

/// The driver, as the server holds it.
pub(crate) struct Handle {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").finish_non_exhaustive()
    }
}

/// Reads the file, which is made if there is none, and takes the port of the bus.
///
/// # Errors
/// The text of why this server cannot belong to a cluster.
pub(crate) fn prepare(settings: &Settings) -> Result<Prepared, String> {
    if settings.replicaof.get().is_some() {
        return Err("replicaof directive not allowed in cluster mode".to_owned());
    }
    let port = settings::bus_port(settings).ok_or(
        "Redis port number too high for cluster mode. The cluster bus port number is calculated by \
         adding 10000 to the Redis port number. Port 55535 is the highest, or set cluster-port.",
    )?;
    let (keeper, remembered) = Keeper::open(settings)?;
    let listeners =
        net::listen(&crate::server::addresses(settings), port, settings.tls_cluster.get(), BACKLOG)
            .map_err(|error| {
                format!("{error}\nFailed listening on port {port} (cluster), aborting.")
            })?;
    let now = base::clock::monotonic();
    let random = base::random::Random::from_system();
    let machine = Cluster::new(settings::of_machine(settings), remembered, random, now);
    Ok(Prepared { listeners, keeper, machine })
}

/// Starts the thread of `node`, whose data are loaded.
///
/// # Errors
/// Those of the system.
pub(crate) fn start(node: Arc<Node>, prepared: Prepared) -> io::Result<Handle> {
    let Prepared { listeners, keeper, machine } = prepared;
    check_databases(&node, keeper.is_new())?;
    let history = node.replication.state().history.replid;
    let shared = Arc::new(Shared {
        node,
        keeper: Mutex::new(Rank::ClusterFile, keeper),
        machine: Mutex::new(Rank::Cluster, machine),
        publications: Mutex::new(Rank::Mailbox, VecDeque::new()),
        unanswered: Mutex::new(Rank::Mailbox, Vec::new()),
        history_before: Mutex::new(Rank::Leaf, history),
        wake: Wake::new()?,
        stopping: AtomicBool::new(false),
    });
    // Before any client is served.
    let (with_keys, _) = duty::slots_with_keys(&shared.node);
    shared.machine.lock().handle_loaded(&with_keys);
    shared.look_at_keys();
    shared.save().map_err(io::Error::other)?;
    shared.take_up_duty(&shared.node.keyspace.gate.exclusive());
    let of_thread = Arc::clone(&shared);
    let thread = thread::Builder::new().name("cluster".to_owned()).spawn(move || {
        net::take_slices(Slices::Short);
        engine::placement::place(&[&of_thread.node.settings.server_cpulist]);
        let body = AssertUnwindSafe(|| driver::run(&of_thread, listeners));
        // Others would find this node dead, and clients would not.
        if catch_unwind(body).is_err()
            && let Some(services) = of_thread.node.services()
        {
            services.thread_failed("cluster");
        }
    })?;
    Ok(Handle { shared, thread: Mutex::new(Rank::Leaf, Some(thread)) })
}

/// Refuses keys that no client would find. A new node has none that came with slots.
fn check_databases(node: &Node, is_new: bool) -> io::Result<()> {
    let (count, mut beyond) = (node.databases(), None);
    node.keyspace.each_shard(|_, shard| {
        let is_beyond = |db: &u32| *db >= count && (is_new || !node.is_stage(*db));
        beyond = beyond.or(shard.dbs().map(|(db, _)| db).find(is_beyond));
    });
    beyond.map_or(Ok(()), |db| {
        Err(io::Error::other(format!("database {db} has keys, and cluster-databases is {count}")))
    })
}

impl Handle {
    /// Answers `CLUSTER words...`. Commands that change something have the whole keyspace `alone`.
    pub(crate) fn answer(
        &self,
        words: &[&[u8]],
        asker: &Client,
        alone: Option<&Exclusive<'_>>,
    ) -> ::cluster::Answer {
        let shared = &self.shared;
        let keys = Counts(&shared.node);
        let mut machine = shared.machine.lock();
        let now = shared.learn(&mut machine);
        let answer = machine.handle_command(now, words, &keys, asker);
        drop(machine);
        if let Some(alone) = alone {
            shared.take_up_losses(alone);
        }
        shared.wake.wake();
        answer
    }

    /// Sends `reply` once what was changed is saved and in force.
    pub(crate) fn answer_when_saved(&self, waiting: Arc<Waiting>, reply: Value) {
        self.shared.unanswered.lock().push((waiting, reply));
        self.shared.wake.wake();
    }

    /// Saves what was changed and puts it in force, at once.
    pub(crate) fn finish(&self, alone: &Exclusive<'_>) -> Result<(), String> {
        self.shared.save().map_err(|reason| unsaved(&reason))?;
        self.shared.take_up_duty(alone);
        Ok(())
    }

    /// Sleeps, and has the thread stand still as well.
    pub(crate) fn sleep(&self, how_long: Duration) {
        let _machine = self.shared.machine.lock();
        thread::sleep(how_long);
    }

    /// Tells other nodes what somebody has published here.
    pub(crate) fn publish(&self, publication: Publication) {
        let mut waiting = self.shared.publications.lock();
        if waiting.len() < PUBLICATIONS_MAX {
            waiting.push_back(publication);
        }
        drop(waiting);
        self.shared.wake.wake();
    }

    /// The address of the node that owns `slot`.
    pub(crate) fn server_of(&self, slot: u16) -> Option<HostPort> {
        self.shared.machine.lock().server_of(slot)
    }

    /// The address of the cluster member that a redirection names.
    pub(crate) fn server_announced_as(&self, announced: &HostPort) -> Option<HostPort> {
        self.shared.machine.lock().server_announced_as(announced)
    }

    /// Slots were granted to this node's primary, as its stream says.
    pub(crate) fn granted_to_primary(&self, slots: SlotSet, above: u64) {
        self.shared.machine.lock().note_grant(slots, above);
    }

    /// The connection has ended by which another node has brought slots.
    pub(crate) fn import_ended(&self, name: RunId) {
        self.shared.machine.lock().handle_import_ended(name);
        self.shared.wake.wake();
    }

    /// Reads settings anew. Where clients are sent is told in their words from now on, if the keyspace is `alone`.
    pub(crate) fn settings_changed(&self, alone: Option<&Exclusive<'_>>) {
        let settings = settings::of_machine(&self.shared.node.settings);
        self.shared.machine.lock().set_settings(settings);
        if let Some(alone) = alone {
            self.shared.take_up_losses(alone);
        }
        self.shared.wake.wake();
    }

    /// How many connections there are to and from other nodes, and the bytes that they take.
    pub(crate) fn links(&self) -> (usize, usize) {
        let bytes = |one: &Publication| size_of_val(one) + one.channel.len() + one.message.len();
        let waiting: usize = self.shared.publications.lock().iter().map(bytes).sum();
        let (count, held) = self.shared.machine.lock().links();
        (count, held + waiting)
    }

    /// Ends the thread.
    pub(crate) fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        self.shared.wake.wake();
        if let Some(thread) = self.thread.lock().take() {
            // One that panicked has said so.
            let _ = thread.join();
        }
        // What it has learned last; the log says if it cannot be done.
        let _ = self.shared.save();
    }
}

/// What is answered to who has changed something that cannot be saved.
fn unsaved(reason: &str) -> String {
    format!("ERR error saving the cluster node config: {reason}")
}

/// The keys of the node, as the machine asks for them.
struct Counts<'n>(&'n Node);

impl KeyCounts for Counts<'_> {
    fn count(&self, slot: u16) -> usize {
        self.0.keys_of_slot(Slot(slot)).found
    }

    fn count_all(&self, slot: u16) -> usize {
        let keys = self.0.keys_of_slot(Slot(slot));
        keys.found + keys.staged
    }

    fn is_empty(&self) -> bool {
        let mut keys = 0;
        self.0.keyspace.each_shard(|_, shard| {
            keys += shard.dbs().map(|(_, db)| db.len()).sum::<usize>();
        });
        keys == 0
    }
}
