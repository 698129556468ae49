//! The driver of the `cluster` state machine: the cluster bus thread and the entry points for commands.
//!
//! The thread owns the bus port and its connections, and performs the state machine's actions in order. Event loops
//! also call the state machine when a client sends CLUSTER. If the command changes the state, the thread sends the
//! reply after performing the actions, so no other client waits for the disk. A change that removes slots from this
//! node takes effect immediately, because a key written to them in the meantime would be lost. A change that adds slots
//! is saved first.
//!
//! Invariants:
//! - Locks are acquired in this order: the global keyspace lock, the configuration file, the state machine. A thread
//!   that holds the state machine's lock never blocks.
//! - The file and the server's role are always updated to the *current* state of the state machine, by any thread and
//!   however late, so an outdated action is harmless.

mod active;
mod config_file;
mod databases;
mod driver;
mod error;
mod links;
mod lossless;
mod mover;
mod movers;
mod overrides;
mod role;
mod rules;
mod settings;
mod shared;
mod slot_keys;
mod standby;
mod subscribers;
mod syncslots;

use ::cluster::wire::Publication;
use ::cluster::{Client, Cluster, CommandOutput, Import, KeyCounts, ShardView, SlotSet};
use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use base::{HostPort, Millis, RunId};
use conf::Settings;
use config_file::ConfigFile;
use engine::connections::blocking::Waiter;
use engine::overrides::{Item, Overrides};
use engine::process::placement::Slices;
use engine::services::{ClusterService, OwnerError};
use engine::{CommandError, Node, Session};
use error::SaveError;
pub(crate) use error::StartError;
use keyspace::{DbId, DbOwner, Exclusive, Slot};
use net::Listener;
use net::peer::{BlockingLink, LinkError, Login, Peer};
use net::wake::Wake;
use shared::Shared;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, io, thread};
use transport::Socket;

/// Listen backlog of the bus port.
const BACKLOG: i32 = 511;
/// Maximum number of queued Pub/Sub messages. Each one wakes the thread, so a longer queue means that the thread is
/// stuck.
const PUBLICATIONS_MAX: usize = 100_000;
/// How long a starting primary waits for a replica to report its slots.
const SUCCESSOR_TIMEOUT: Millis = Millis(2_000);

/// The resources acquired at startup before data is loaded: the bus port and the configuration file.
#[derive(Debug)]
pub(crate) struct StartupResources {
    listeners: Vec<Listener>,
    config_file: ConfigFile,
    machine: Cluster,
}

impl StartupResources {
    /// Returns this node's ID.
    pub(crate) fn id(&self) -> RunId {
        self.machine.id()
    }

    /// Returns whether this server is a replica.
    pub(crate) fn follows(&self) -> bool {
        !self.machine.is_primary()
    }

    /// Queries the replicas of this primary, and returns the one that has taken over its slots since it last ran.
    pub(crate) fn find_successor(&self, node: &Node) -> Option<HostPort> {
        let members = self.machine.members();
        let shard = members.iter().find(|member| member.is_self)?.shard;
        let slots = self.machine.own_slots();
        let has_taken_over = |address: &HostPort| {
            let options =
                Peer::Cluster.options(node, SUCCESSOR_TIMEOUT).with_login(Login::of(node));
            let reply =
                BlockingLink::connect(address, options).ok()?.call(&["CLUSTER", "NODES"]).ok()?;
            let replica = client::member::myself(&reply.as_text()?)?;
            Some(slots.iter().any(|slot| replica.slots.contains(slot)))
        };
        let replicas =
            members.into_iter().filter(|member| member.shard == shard && !member.is_primary);
        replicas.map(|member| member.address).find(|address| has_taken_over(address) == Some(true))
    }
}

/// The server's handle to the cluster driver.
pub(crate) struct Handle {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").finish_non_exhaustive()
    }
}

/// Returns the port of the bus, if the settings permit cluster mode.
fn check_settings(settings: &Settings) -> Result<u16, StartError> {
    if settings.replicaof.get().is_some() {
        return Err(StartError::ReplicaOf);
    }
    settings::bus_port(settings).ok_or(StartError::PortTooHigh)
}

/// Performs the steps of [`prepare`] that only read, and returns the port of the bus.
///
/// # Errors
/// Returns an error if the settings or the configuration file are invalid.
pub(crate) fn check(settings: &Settings) -> Result<u16, StartError> {
    let port = check_settings(settings)?;
    config_file::check(settings).map(|()| port)
}

/// Reads or creates the configuration file, and listens on the bus port.
///
/// # Errors
/// Returns an error if this server cannot run in cluster mode.
pub(crate) fn prepare(settings: &Settings) -> Result<StartupResources, StartError> {
    let port = check_settings(settings)?;
    let (config_file, remembered) = ConfigFile::open(settings)?;
    let listeners =
        net::listen(&crate::bind::addresses(settings), port, settings.tls_cluster.get(), BACKLOG)
            .map_err(|error| StartError::Listen { port, error })?;
    let now = base::clock::monotonic();
    let random = base::random::Random::from_system();
    let mut machine = Cluster::new(settings::of_machine(settings), remembered, random, now);
    databases::restore(settings, &mut machine);
    config_file.check_databases(settings)?;
    Slot::install_rules(machine.rules());
    Ok(StartupResources { listeners, config_file, machine })
}

/// Starts the bus thread of `node`, whose data is loaded.
///
/// # Errors
/// Returns an error if a database is out of range, the state of a new node cannot be saved, or a system call fails.
pub(crate) fn start(node: Arc<Node>, prepared: StartupResources) -> io::Result<Arc<Handle>> {
    let StartupResources { listeners, config_file, machine } = prepared;
    let is_new = config_file.is_new();
    check_databases(&node, is_new)?;
    let history = node.role().replication().state().history().replid;
    let shared = Arc::new(Shared {
        node,
        config_file: Mutex::new(Rank::ClusterFile, config_file),
        machine: Mutex::new(Rank::Cluster, machine),
        publications: Mutex::new(Rank::Mailbox, VecDeque::new()),
        departure: Mutex::new(Rank::Leaf, None),
        unanswered: Mutex::new(Rank::Mailbox, Vec::new()),
        history_before: Mutex::new(Rank::Leaf, history),
        import_threads: Mutex::new(Rank::Leaf, syncslots::Threads::default()),
        redis_channels: Mutex::new(Rank::Leaf, Vec::new()),
        ledger_end: 0.into(),
        is_changing_rules: AtomicBool::new(false),
        overrides: Mutex::new(Rank::Leaf, Overrides::default()),
        wake: Wake::new()?,
        stopping: AtomicBool::new(false),
    });
    // This must happen before any client is served.
    shared.machine.lock().set_settings(standby::machine_settings(&shared.node));
    if shared.node.role().is_voter() {
        lossless::set_shard_role(&shared, &mut shared.machine.lock(), None);
    }
    if !shared.node.role().has_logged_slots() {
        let (with_keys, _) = role::slots_with_keys(&shared.node);
        shared.machine.lock().handle_loaded(&with_keys);
    }
    subscribers::delay_after_restart(&shared);
    shared.report_keys();
    // A node that has a configuration file starts on a full disk too, and serves reads.
    if let Err(error) = shared.save()
        && is_new
    {
        return Err(io::Error::other(error));
    }
    shared.apply_role(&shared.node.data().keyspace().global_lock.exclusive());
    let of_thread = Arc::clone(&shared);
    let sockets = net::watch_set::WatchSet::new()?;
    let thread = base::thread::spawn("cluster", OnPanic::ExitProcess, move || {
        net::take_slices(Slices::Short);
        engine::process::placement::place(&[&of_thread.node.settings().server_cpulist]);
        driver::run(&of_thread, listeners, sockets);
    })?;
    let handle = Arc::new(Handle { shared, thread: Mutex::new(Rank::Leaf, Some(thread)) });
    handle.shared.node.services().set_cluster(handle.clone());
    Ok(handle)
}

/// Rejects keys in databases that clients cannot select. A new node has no staged keys from a slot migration.
fn check_databases(node: &Node, is_new: bool) -> io::Result<()> {
    let count = node.databases();
    let mut beyond = None;
    node.data().keyspace().each_shard(|_, shard| {
        let is_beyond = |db: &DbId| match db.owner() {
            DbOwner::Clients => db.base().number() >= count,
            DbOwner::Import => is_new,
            DbOwner::Node => false,
        };
        beyond = beyond.or(shard.all_dbs().map(|(db, _)| db).find(is_beyond));
    });
    beyond.map_or(Ok(()), |db| {
        Err(io::Error::other(format!("database {db} has keys, but cluster-databases is {count}")))
    })
}

impl Shared {
    fn execute(
        &self,
        arguments: &[&[u8]],
        client: &Client,
        exclusive: Option<&Exclusive<'_>>,
    ) -> CommandOutput {
        let refusal = standby::refusal(&self.node, arguments).map(str::to_owned);
        if let Some(error) = refusal.or_else(|| active::refusal(&self.node, arguments)) {
            return resp::Value::Error(error.into()).into();
        }
        if let Some(reply) = lossless::intercept(self, arguments) {
            return reply.into();
        }
        if matches!(arguments, [name] if name.eq_ignore_ascii_case(b"overrides")) {
            return self.show_overrides().into();
        }
        let ledger = self.node.own_ledger().filter(|_| lossless::adds_slots(arguments));
        let keys = Counts(&self.node);
        let mut machine = self.machine.lock();
        let now = self.learn(&mut machine);
        let before = ledger.as_ref().map(|_| machine.own_slots());
        let output = machine.handle_command(now, arguments, &keys, client);
        let added = before
            .map(|before| machine.own_slots().without(&before))
            .filter(|slots| !slots.is_empty());
        drop(machine);
        if let Some(exclusive) = exclusive {
            if let Some((ledger, added)) = ledger.zip(added) {
                self.node.append_ledger(exclusive, &lossless::seized(&ledger, &added));
            }
            self.apply_slot_losses(exclusive);
        }
        self.wake.wake();
        output
    }

    /// Runs a command on another node, with this node's login, and waits for the reply.
    fn call_node(
        &self,
        address: &HostPort,
        arguments: &[impl AsRef<[u8]>],
    ) -> Result<resp::Value, LinkError> {
        let node = &self.node;
        let timeout = Millis(node.settings().cluster_node_timeout.get().unsigned_abs());
        let options = Peer::Cluster.options(node, timeout).with_login(Login::of(node));
        BlockingLink::connect(address, options)?.call(arguments)
    }
}

impl ClusterService for Handle {
    fn call_owner(&self, slot: u16, arguments: &[Vec<u8>]) -> Result<resp::Value, OwnerError> {
        let address = self.server_of(slot).ok_or(OwnerError::NoOwner(slot))?;
        let reply = self.shared.call_node(&address, arguments);
        reply.map_err(|error| OwnerError::Link(address, error.into()))
    }

    fn change_rules(&self, waiting: Arc<Waiter>, rules: placement::Rules, only_checks: bool) {
        rules::request(&self.shared, waiting, rules, only_checks);
    }

    fn record_override(&self, item: Item, before: Option<Vec<u8>>) {
        self.shared.record_override(item, before);
    }

    fn execute(
        &self,
        arguments: &[&[u8]],
        client: &Client,
        exclusive: Option<&Exclusive<'_>>,
    ) -> CommandOutput {
        self.shared.execute(arguments, client, exclusive)
    }

    fn is_internal_secret(&self, password: &[u8]) -> bool {
        self.shared.machine.lock().is_internal_secret(password)
    }

    fn adopt_migration(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>) {
        syncslots::Job::accepted(&self.shared, session, socket, unread).start(&self.shared);
    }

    fn reply_when_saved(&self, waiting: Arc<Waiter>, output: CommandOutput) {
        self.shared.unanswered.lock().push((waiting, output));
        self.shared.wake.wake();
    }

    fn save(&self, exclusive: &Exclusive<'_>) -> Result<(), CommandError> {
        self.shared.save().map_err(|reason| CommandError::Text(unsaved(&reason)))?;
        self.shared.apply_role(exclusive);
        Ok(())
    }

    fn sleep(&self, duration: Duration) {
        let _machine = self.shared.machine.lock();
        thread::sleep(duration);
    }

    fn publish(&self, publication: Publication) {
        let mut waiting = self.shared.publications.lock();
        if waiting.len() < PUBLICATIONS_MAX {
            waiting.push_back((self.shared.node.hold_for_message(), publication));
        }
        drop(waiting);
        self.shared.wake.wake();
    }

    fn granted_to_primary(&self, slots: SlotSet, above: u64) {
        self.shared.machine.lock().note_grant(slots, above);
    }

    fn refused_by_primary(&self, slots: &SlotSet) {
        self.shared.machine.lock().revoke_grant(slots);
    }

    fn importing_replicas(&self, slot: u16) -> usize {
        self.shared.machine.lock().importing_replicas(slot)
    }

    fn shards(&self) -> Vec<ShardView> {
        self.shared.machine.lock().shard_views()
    }

    fn has_redundant_keys(&self) -> bool {
        self.shared.machine.lock().has_redundant_keys()
    }

    fn claim_replicated(&self, exclusive: &Exclusive<'_>, slots: &SlotSet) -> bool {
        let now = base::clock::monotonic();
        let is_claimed = self.shared.machine.lock().claim_replicated(now, slots);
        self.shared.apply_role(exclusive);
        self.shared.wake.wake();
        is_claimed
    }

    fn region_promoted(&self, exclusive: &Exclusive<'_>) {
        let (found, staged) = role::slots_with_keys(&self.shared.node);
        let now = base::clock::monotonic();
        self.shared.machine.lock().handle_region_promoted(now, &found, &staged);
        self.shared.apply_role(exclusive);
        self.shared.wake.wake();
    }

    fn node_id(&self) -> RunId {
        self.shared.machine.lock().id()
    }

    fn is_shard_primary(&self, id: RunId) -> bool {
        self.shared.machine.lock().is_shard_primary(id)
    }

    fn migrated_slots(&self, ledger: &::cluster::Ledger) -> Option<SlotSet> {
        self.shared.machine.lock().migrated_slots(ledger)
    }

    fn contested_slots(&self) -> SlotSet {
        self.shared.machine.lock().contested_slots()
    }

    fn first_ledger(&self, id: RunId) -> ::cluster::Ledger {
        self.shared.machine.lock().first_ledger(id, base::clock::unix_us())
    }

    fn is_replaceable(&self, can_vote: bool) -> bool {
        self.shared.machine.lock().is_replaceable(can_vote)
    }

    fn switch_over_to(&self, id: RunId) {
        let mut machine = self.shared.machine.lock();
        let now = self.shared.learn(&mut machine);
        machine.request_switchover_to(now, id);
        drop(machine);
        self.shared.wake.wake();
    }

    fn is_migrating(&self) -> bool {
        self.shared.machine.lock().is_migrating()
    }

    fn lossless_changed(&self, exclusive: &Exclusive<'_>, primary: Option<RunId>) {
        lossless::set_shard_role(&self.shared, &mut self.shared.machine.lock(), primary);
        self.shared.apply_role(exclusive);
        self.shared.wake.wake();
    }

    fn acquire_slots(
        &self,
        exclusive: &Exclusive<'_>,
        client: u64,
        import: Import,
        concluded_below: u64,
    ) -> bool {
        self.shared.acquire(exclusive, client, import, concluded_below)
    }

    fn import_ended(&self, name: RunId) {
        self.shared.machine.lock().handle_import_ended(name);
        self.shared.wake.wake();
    }

    fn settings_changed(&self, exclusive: Option<&Exclusive<'_>>) {
        let settings = standby::machine_settings(&self.shared.node);
        self.shared.machine.lock().set_settings(settings);
        if let Some(exclusive) = exclusive {
            self.shared.apply_slot_losses(exclusive);
        }
        self.shared.wake.wake();
    }

    fn links(&self) -> (usize, usize) {
        let bytes = |one: &Publication| size_of_val(one) + one.channel.len() + one.message.len();
        let waiting: usize =
            self.shared.publications.lock().iter().map(|(_, one)| bytes(one)).sum();
        let (count, held) = self.shared.machine.lock().links();
        (count, held + waiting)
    }

    fn members(&self) -> Vec<::cluster::Member> {
        self.shared.machine.lock().members()
    }

    fn server_of(&self, slot: u16) -> Option<HostPort> {
        self.shared.machine.lock().server_of(slot)
    }

    fn reader_of(&self, slot: u16, turn: u64) -> Option<HostPort> {
        self.shared.machine.lock().reader_of(slot, turn)
    }

    fn server_announced_as(&self, announced: &HostPort) -> Option<HostPort> {
        self.shared.machine.lock().server_announced_as(announced)
    }
}

impl Handle {
    /// Requests a manual failover from a replica. Returns its deadline, or `None` if no replica is eligible.
    pub(crate) fn request_switchover(&self) -> Option<Millis> {
        let mut machine = self.shared.machine.lock();
        let now = self.shared.learn(&mut machine);
        let deadline = machine.request_switchover(now);
        drop(machine);
        self.shared.wake.wake();
        deadline
    }

    /// Stops the bus thread.
    pub(crate) fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        self.shared.wake.wake();
        if let Some(thread) = self.thread.lock().take() {
            // A panic has already been reported.
            let _ = thread.join();
        }
        // Saves the final state. `save` logs a failure.
        let _ = self.shared.save();
    }
}

/// Returns the error reply for a change that cannot be saved.
fn unsaved(reason: &SaveError) -> String {
    format!("ERR error saving the cluster node config: {reason}")
}

/// Provides the node's key counts to the state machine.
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
        self.0.data().key_count() == 0
    }
}
