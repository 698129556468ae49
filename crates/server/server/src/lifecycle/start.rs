//! Starts, runs and stops a server.

use super::data::last_primary::{self, ReplicaRole};
use super::data::{StartOptions, StartupData, is_small};
use super::error::StartError;
use super::guard;
use super::key_monitor::KeyMonitor;
use super::preflight::Preflight;
use super::services::{ControlMessage, ServerServices};
use super::shutdown::{self, ShutdownRequests};
use super::{
    PreparedConfig, at_rest, leftovers, metrics, process_settings, report_fatal, sentinel_mode,
    signals, write_pid_file,
};
use crate::cluster;
use crate::daemon::{self, PidFile};
use crate::debugger::DebugSessions;
use crate::lossless;
use crate::migrate::Migrator;
use crate::sentinel;
use crate::supervisor::Supervisor;
use crate::tls::Tls;
use ::sentinel::start::{Start, Verdict};
use base::HostPort;
use base::disk::Disk;
use base::thread::{self, OnPanic};
use conf::Settings;
use engine::process::placement::{Slices, place};
use engine::role::fence::Fence;
use engine::role::lossless::Records;
use engine::role::{Actor, LocalRole};
use engine::users::accounts::Accounts;
use engine::{CommandTable, Node, NodeConfig};
use net::{LoopHandle, Loops};
use persist::append_only;
use persist::file_locks::FileLocks;
use replication::Identity;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Barrier, OnceLock};
use std::thread::JoinHandle;

/// A running server.
struct RunningServer {
    node: Arc<Node>,
    orders: Receiver<ControlMessage>,
    loops: Vec<Arc<LoopHandle>>,
    threads: Vec<JoinHandle<()>>,
    replication: Option<Arc<replication::Handle>>,
    cluster: Arc<OnceLock<Arc<cluster::Handle>>>,
    stops: Arc<ShutdownRequests>,
    sentinel: Option<sentinel::Handle>,
    key_monitor: Option<KeyMonitor>,
    supervisor: Supervisor,
    _pid_file: Option<PidFile>,
}

/// Runs a server until it is stopped, and returns the exit code.
pub(crate) fn run(ready: &PreparedConfig) -> i32 {
    let busy = ready.supervisor.busy("Redoubt is loading...");
    let started = start(ready);
    drop(busy);
    match started {
        Ok(mut running) => {
            ready.supervisor.ready(&status(&running.node));
            serve(&mut running);
            end(running);
            0
        }
        Err(error) => {
            report_fatal(error);
            1
        }
    }
}

fn start(ready: &PreparedConfig) -> Result<RunningServer, StartError> {
    let settings = &ready.settings;
    let count = process_settings::loop_count(settings, ready.loaded.has_io_threads);
    engine::memory::huge_pages::configure(settings, count);
    let Preflight { tls, encrypted, accounts, fence, sentinel } = Preflight::run(ready)?;
    let disk: Arc<dyn Disk> = Arc::new(encrypted.clone());
    // The ports are reserved now, but no client is served until this node's role is determined.
    let listeners = bind(settings)?;
    let (file_locks, identity, vote) = lock_directory(settings, &fence)?;
    let cluster = settings.cluster_enabled.get().then(|| cluster::prepare(settings)).transpose()?;
    let pid_file = write_pid_file(settings);
    let sentinel = sentinel.map(sentinel::start).transpose()?;
    tracing::info!("Server initialized");
    let (inspected, verdict) =
        ask_sentinels(ready, sentinel.as_ref(), &listeners, &identity, &tls, &disk)?;
    process_settings::apply(settings, count);
    let node = make_node(ready, count, &identity, &tls, fence, accounts, &disk);
    super::tier::start(&node)?;
    if cluster.is_some() {
        node.enter_cluster();
    }
    let (sender, orders) = channel();
    let stops = Arc::new(ShutdownRequests::default());
    // Install the handlers before listening, so that a server that accepts connections can also be stopped cleanly.
    signals::watch(&node, &stops, sender.clone())?;
    listeners.listen(settings).map_err(|error| not_listening(settings, error))?;
    daemon::release_starter();
    let Loops { loops, mailboxes, handles } =
        net::make_loops(count, listeners).map_err(StartError::cannot("create the event loops"))?;
    let mut running = RunningServer {
        node: Arc::clone(&node),
        orders,
        loops: handles,
        threads: Vec::new(),
        replication: None,
        cluster: Arc::new(OnceLock::new()),
        stops,
        sentinel,
        key_monitor: None,
        supervisor: ready.supervisor.clone(),
        _pid_file: pid_file,
    };
    node.set_mailboxes(mailboxes);
    set_services(&running, ready, file_locks, &tls, &sender);
    // With little or nothing to load, clients wait in the accept queue instead of getting LOADING.
    let (early, late) = if is_small(settings) { (Vec::new(), loops) } else { (loops, Vec::new()) };
    running.threads = run_loops(&node, early)?;
    metrics::start(&node, running.loops.first(), running.sentinel.as_ref(), &tls, ready.doctor);
    let primary = primary_to_follow(settings, &verdict);
    let found =
        inspected.map_or_else(|| StartupData::inspect(settings, &disk, &ready.start), Ok)?;
    let is_new_restore = ready.start.restore_to.is_some()
        || found.head().is_restored && !last_primary::has_served_snapshot(settings, &identity);
    // In any role, a voter rejects restored data, and an active-active region merges it with that of the others.
    if is_new_restore && !vote.is_voter() && !settings.is_active_active() {
        replica_role(&node, verdict, cluster.as_ref())
            .map_or(Ok(()), |role| last_primary::check_restore(settings, &role))?;
    }
    load_and_activate(&mut running, ready, found, identity, primary, cluster, vote)?;
    last_primary::clear(settings);
    at_rest::convert_files(&node, &encrypted);
    running.key_monitor = KeyMonitor::start(&node, encrypted)?;
    running.threads.extend(run_loops(&node, late)?);
    tracing::info!("Ready to accept connections");
    Ok(running)
}

/// Returns the reason why the server's group or cluster makes it a replica, if it does.
fn replica_role(
    node: &Node,
    verdict: Verdict,
    cluster: Option<&cluster::StartupResources>,
) -> Option<ReplicaRole> {
    match (cluster, verdict) {
        (Some(cluster), _) if cluster.follows() => Some(ReplicaRole::Cluster),
        (Some(cluster), _) => cluster.find_successor(node).map(ReplicaRole::Successor),
        (None, Verdict::Follow(primary)) => Some(ReplicaRole::Sentinel(primary)),
        (None, _) => None,
    }
}

/// Gives the node access to the process.
fn set_services(
    running: &RunningServer,
    ready: &PreparedConfig,
    file_locks: FileLocks,
    tls: &Arc<Tls>,
    orders: &Sender<ControlMessage>,
) {
    let node = &running.node;
    let settings = &ready.settings;
    node.services().set_process(Box::new(ServerServices {
        node: Arc::downgrade(node),
        migrator: Migrator::new(node),
        debug_sessions: DebugSessions::new(node),
        oom: process_settings::oom_score(settings),
        title: Arc::clone(&ready.title),
        supervisor: ready.supervisor.clone(),
        file_locks,
        tls: Arc::clone(tls),
        orders: orders.clone(),
        stops: Arc::clone(&running.stops),
        settings: Arc::clone(settings),
        first_loop: running.loops.first().cloned(),
        loop_count: running.loops.len(),
    }));
}

/// Binds the client sockets, without listening on them yet.
fn bind(settings: &Settings) -> Result<net::Listeners, StartError> {
    let listeners =
        net::Listeners::bind(settings).map_err(|error| not_listening(settings, error))?;
    if listeners.is_empty() {
        return Err(StartError::NoListeners);
    }
    Ok(listeners)
}

/// Creates the node with its users, in the loading state.
fn make_node(
    ready: &PreparedConfig,
    loops: usize,
    identity: &Identity,
    tls: &Tls,
    fence: Arc<Fence>,
    accounts: Arc<Accounts>,
    disk: &Arc<dyn Disk>,
) -> Arc<Node> {
    let table =
        CommandTable::new(&commands::with_extensions(ready.registry), &ready.loaded.renamed);
    let config = NodeConfig {
        settings: Arc::clone(&ready.settings),
        config_path: ready.loaded.path.clone(),
        loops,
        node_id: Some(identity.node),
        tls: Arc::clone(tls.shared_config()),
        fence,
        accounts: Some(accounts),
        disk: at_rest::for_node(&ready.settings, disk),
        modules: ready.registry.modules(),
    };
    let node = Arc::new(Node::with_config(table, config));
    node.attach_fence();
    crate::logging::watch_disk(node.persistence().disk_health());
    node.set_loading(true);
    node
}

/// Queries the sentinels for this node's role, if there is an embedded sentinel. That requires inspecting the data
/// first. Without a sentinel, the data is inspected later, while clients receive LOADING.
fn ask_sentinels(
    ready: &PreparedConfig,
    sentinel: Option<&sentinel::Handle>,
    listeners: &net::Listeners,
    identity: &Identity,
    tls: &Tls,
    disk: &Arc<dyn Disk>,
) -> Result<(Option<StartupData>, Verdict), StartError> {
    // The voters of a lossless group decide its roles.
    let sentinel = sentinel.filter(|_| !ready.settings.lossless.get());
    let Some(sentinel) = sentinel else { return Ok((None, Verdict::AsConfigured)) };
    // The verdict may depend on nodes that the same script starts later.
    daemon::release_starter();
    let embedded = sentinel_mode::embedded(&ready.settings, sentinel, tls);
    let found = StartupData::inspect(&ready.settings, disk, &ready.start)?;
    let configured = ready.settings.replicaof.get().as_deref().cloned();
    let mut check = Start::new(found.head(), identity.group, identity.epoch, configured);
    if ready.start.is_new_group {
        check.assume_new_group();
    }
    // The caller listens again after the verdict, and reports an error then.
    let listen = || _ = listeners.listen(&ready.settings);
    let verdict = guard::ask(&ready.settings, &embedded, sentinel.initial_config(), check, listen);
    Ok((Some(found), verdict))
}

/// Locks the data directory before touching any file that may belong to another server.
fn lock_directory(
    settings: &Settings,
    fence: &Fence,
) -> Result<(FileLocks, Identity, lossless::StartupState), StartError> {
    let file_locks = FileLocks::default();
    file_locks.update(settings)?;
    leftovers::remove(settings);
    // The path must be absolute, because CONFIG SET dir changes the working directory.
    let identity = std::env::current_dir()
        .and_then(|dir| Identity::load_or_create(&dir, settings.own_port().into()))
        .map_err(StartError::cannot("read the node ID"))?;
    let vote = lossless::StartupState::read(settings, identity.path(), fence)?;
    // Lossless mode may have enabled the append-only file.
    file_locks.update(settings)?;
    Ok((file_locks, identity, vote))
}

/// Loads the data of a node that `follows` a primary, or is one. Returns where its append-only file continues.
fn load_data(
    node: &Arc<Node>,
    found: StartupData,
    identity: &mut Identity,
    follows: bool,
    start: &StartOptions,
) -> Result<Option<append_only::AofTail>, StartError> {
    if follows && found.head().is_restored {
        tracing::warn!(
            "This server starts as a replica, so the data of its primary will replace the restored data."
        );
    }
    let is_restored = !follows && found.head().is_restored;
    if is_restored {
        // The higher epoch makes replicas and sentinels accept the restored data, even if theirs has a higher offset.
        identity.advance(identity.group, identity.epoch + 1)?;
    }
    persist::kept::discover(node);
    let tail = found.load(node, follows, start)?;
    if tail.is_none() && node.settings().lossless.get() || !follows {
        // Only the append-only file has everything that a voter has acknowledged.
        node.role().lossless().set_records(Records::default());
    }
    if is_restored {
        // Restored data counts as having a replication history even if its file names none. A node without one is
        // assumed to have lost its data.
        node.role().replication().state().link.ever_synced = true;
    }
    Ok(tail)
}

/// Loads the data, starts persistence and replication, and starts serving clients.
fn load_and_activate(
    running: &mut RunningServer,
    ready: &PreparedConfig,
    found: StartupData,
    mut identity: Identity,
    primary: Option<HostPort>,
    cluster: Option<cluster::StartupResources>,
    vote: lossless::StartupState,
) -> Result<(), StartError> {
    let node = &running.node;
    let region_file = identity.path().unwrap_or("./redoubt.id".as_ref()).with_extension("region");
    crate::standby::prepare(node, region_file)?;
    vote.check_data(found.head().is_restored, found.shortened_file())?;
    let replicates = !vote.is_voter() && (primary.is_some() || !node.role().has_own_history());
    let follows = replicates
        || vote.is_voter()
        || cluster.as_ref().is_some_and(cluster::StartupResources::follows);
    let is_restored_primary = !follows && found.head().is_restored;
    let tail = load_data(node, found, &mut identity, follows, &ready.start)?;
    ready.registry.serve(node);
    // Start the append-only file first, so that it misses nothing in the log.
    append_only::start(node, tail)?;
    let handle = replication::start(Arc::clone(node), identity);
    let handle = handle.map_err(StartError::cannot("start replication"))?;
    running.replication = Some(handle);
    if is_restored_primary {
        persist::kept::restore::begin(node);
    }
    if node.settings().is_active_active() {
        let started = peering::Peering::attach(node).start();
        started.map_err(StartError::cannot("start active-active replication"))?;
    }
    let needs_quorum = vote.is_active();
    let role = primary.map_or(LocalRole::Primary, |one| LocalRole::Replica(vote.source(one)));
    lossless::start(node, vote, cluster.as_ref().map(cluster::StartupResources::id))?;
    if replicates {
        let exclusive = node.data().keyspace().global_lock.exclusive();
        let changed = node.change_role(&exclusive, role, Actor::Startup);
        changed.map_err(StartError::Role)?;
    } else if !follows {
        node.start_recording();
    }
    if let Some(cluster) = cluster {
        let handle = cluster::start(Arc::clone(node), cluster);
        let handle = handle.map_err(StartError::cannot("join the cluster"))?;
        let _only_here = running.cluster.set(handle);
        engine::users::exchange::start(node)
            .map_err(StartError::cannot("start the thread that distributes users"))?;
    }
    let has_own_lease = node.settings().cluster_enabled.get() || node.settings().lossless.get();
    if !follows && running.sentinel.is_some() && !has_own_lease {
        node.role().fence().request_recheck(base::clock::monotonic());
    }
    node.finish_loading_users(follows);
    node.set_loading(false);
    if let Some(standby) = node.services().standby() {
        standby.wake();
    }
    if let Some(lossless) = node.services().lossless().filter(|_| needs_quorum) {
        lossless.wake();
    }
    // The event loops may not be accepting connections yet.
    node.connections().loops().wake();
    Ok(())
}

/// Returns the status text of a running server for the service manager.
fn status(node: &Node) -> String {
    status_as(&node.role().local())
}

/// Returns the status text of a running server with `role`.
pub(super) fn status_as(role: &LocalRole) -> String {
    match role {
        LocalRole::Replica(None) => {
            "Ready to accept connections, as a replica without a primary".to_owned()
        }
        LocalRole::Replica(Some(HostPort { host, port })) => {
            // A newline would start another message to the service manager.
            let host = host.replace(char::is_control, "?");
            format!("Ready to accept connections, as a replica of {host}:{port}")
        }
        LocalRole::Primary => "Ready to accept connections".to_owned(),
    }
}

/// Starts the event loops, and waits until each has its descriptors. The process exits if one does not get them.
fn run_loops(
    node: &Arc<Node>,
    loops: Vec<net::EventLoop>,
) -> Result<Vec<JoinHandle<()>>, StartError> {
    let mut threads = Vec::new();
    // No event loop serves clients before all have their memory, so `used_memory` is complete in the first reply.
    let started = Arc::new(Barrier::new(loops.len() + 1));
    for (index, event_loop) in loops.into_iter().enumerate() {
        let node = Arc::clone(node);
        let started = Arc::clone(&started);
        let body = move || {
            net::take_slices(Slices::Short);
            place(&[&node.settings().server_cpulist]);
            if let Err(error) = event_loop.run(&node, || _ = started.wait()) {
                thread::fail(&error.to_string());
            }
        };
        let thread = thread::spawn(&format!("loop-{index}"), OnPanic::ExitProcess, body);
        threads.push(thread.map_err(StartError::cannot("start an event loop thread"))?);
    }
    started.wait();
    Ok(threads)
}

fn primary_to_follow(settings: &Settings, verdict: &Verdict) -> Option<HostPort> {
    match verdict {
        // The cluster driver sets the role later.
        _ if settings.cluster_enabled.get() => None,
        Verdict::Primary => None,
        Verdict::Follow(primary) => Some(primary.clone()),
        Verdict::AsConfigured => settings.replicaof.get().as_deref().cloned(),
    }
}

fn not_listening(settings: &Settings, error: net::BindError) -> StartError {
    if error.is_unix {
        return error.into();
    }
    let others = [
        (&settings.tls_port, "tls"),
        (&settings.endpoint_port, "tcp"),
        (&settings.endpoint_tls_port, "tls"),
    ];
    let failed =
        others.into_iter().find(|(port, _)| error.address.ends_with(&format!(":{}", port.get())));
    let (port, kind) =
        failed.map_or((settings.port.get(), "tcp"), |(port, kind)| (port.get(), kind));
    StartError::Listen { error, port, kind }
}

/// Waits for a shutdown.
fn serve(running: &mut RunningServer) {
    while let Ok(ControlMessage::Stop(number, request)) = running.orders.recv() {
        let is_aborted = || running.stops.is_aborted(number);
        let busy = running.supervisor.busy("Saving data before shutdown");
        if let Some(monitor) = running.key_monitor.as_ref().filter(|_| !request.force) {
            monitor.prepare_shutdown(&is_aborted);
        }
        let cluster = running.cluster.get().map(Arc::as_ref);
        let can_fail_over = cluster.is_some() || running.sentinel.is_some();
        let was_primary = !running.node.role().is_local_replica();
        let may_end = shutdown::release_slots(&running.node, cluster, &request, &is_aborted)
            && shutdown::prepare(&running.node, running.sentinel.as_ref(), &request, &is_aborted);
        drop(busy);
        if may_end {
            running.supervisor.stopping();
            if can_fail_over && was_primary {
                last_primary::record(running.node.settings());
            }
            if let Some(cluster) = cluster.filter(|_| !request.now) {
                shutdown::release_subscribers(&running.node, cluster);
            }
            // Stop the sentinel before the sockets close, so that this shutdown does not make it report
            // instances as down.
            if let Some(sentinel) = running.sentinel.take() {
                sentinel.stop();
            }
            tracing::warn!("Redoubt is now ready to exit, bye bye...");
            return;
        }
        running.supervisor.status(&status(&running.node));
        running.stops.end(number);
        running.node.scripts().long_scripts().resume();
        shutdown::report_failure(&running.node, &request);
    }
}

fn end(running: RunningServer) {
    if let Err(error) = append_only::stop(&running.node) {
        tracing::error!("Error writing the AOF file: {error}");
    }
    running.loops.iter().for_each(|handle| handle.stop());
    for thread in running.threads {
        // A panic would have exited the process.
        let _ = thread.join();
    }
    if let Some(cluster) = running.cluster.get() {
        cluster.stop();
    }
    if let Some(replication) = &running.replication {
        replication.stop();
    }
}
