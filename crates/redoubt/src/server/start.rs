//! Starting a server, serving, stopping it.

use super::data::{Found, is_small};
use super::guard;
use super::oom::OomScore;
use super::services::{Order, ServerServices};
use super::shutdown::{self, Stops};
use super::{Ready, last_words, leftovers, metrics, sentinel_mode, signals, write_pid_file};
use crate::claims::Claims;
use crate::cluster;
use crate::daemon::PidFile;
use crate::descriptors;
use crate::follow::Followers;
use crate::forwarder::Forwarder;
use crate::identity::Identity;
use crate::migrate::Migrator;
use crate::replication;
use crate::sentinel;
use crate::supervisor::Supervisor;
use crate::tls::Tls;
use ::sentinel::start::Verdict;
use base::{HostPort, Processors};
use conf::Settings;
use engine::Node;
use engine::accounts::Accounts;
use engine::placement::{Slices, place};
use engine::vigil::Vigil;
use net::{LoopHandle, Loops};
use persist::append_only;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};

/// Loops that are run at most.
const LOOPS_MAX: usize = 128;

/// A server under way.
struct Running {
    node: Arc<Node>,
    orders: Receiver<Order>,
    loops: Vec<Arc<LoopHandle>>,
    threads: Vec<JoinHandle<()>>,
    replication: Arc<OnceLock<replication::Handle>>,
    cluster: Arc<OnceLock<cluster::Handle>>,
    stops: Arc<Stops>,
    sentinel: Option<sentinel::Handle>,
    supervisor: Supervisor,
    _pid_file: Option<PidFile>,
}

/// Runs a server until it is told to stop; gives the exit code.
pub(crate) fn run(ready: &Ready) -> i32 {
    let busy = ready.supervisor.busy("Redoubt is loading...");
    let started = start(ready);
    drop(busy);
    match started {
        Ok(mut running) => {
            ready.supervisor.ready(&status(&running.node));
            let code = serve(&mut running);
            end(running);
            code
        }
        Err(text) => {
            last_words(&text);
            1
        }
    }
}

fn start(ready: &Ready) -> Result<Running, String> {
    let settings = &ready.settings;
    let tls = encrypt(settings)?;
    // Held from here on; nobody can connect before it is clear that this node may serve.
    let listeners = bind(settings)?;
    let (claims, identity) = take_folder(settings)?;
    let cluster = settings.cluster_enabled.get().then(|| cluster::prepare(settings)).transpose()?;
    let pid_file = write_pid_file(settings);
    let vigil = Arc::default();
    let accounts = super::users::load(settings, ready.loaded.users.clone())?;
    let sentinel = sentinel_mode::start_beside(ready, &tls, &vigil, &accounts)?;
    tracing::info!("Server initialized");
    let (looked, verdict) = ask_sentinels(ready, sentinel.as_ref(), &identity, &tls)?;
    lower_maxclients(settings, descriptors::beside_sentinel(settings).clients);
    mind_filters(settings);
    purge_in_background(settings);
    let count = loop_count(settings, ready.loaded.says_io_threads);
    let node = make_node(ready, count, &identity, &tls, vigil, accounts);
    if cluster.is_some() {
        node.enter_cluster();
    }
    let (sender, orders) = channel();
    let stops = Arc::new(Stops::default());
    // Whoever can connect can also stop this server, and it leaves nothing behind.
    signals::watch(&node, &stops, sender.clone())?;
    listeners.listen(settings).map_err(|error| not_listening(settings, &error))?;
    let Loops { loops, mailboxes, handles } = net::make_loops(count, listeners)
        .map_err(|error| format!("cannot make the loops: {error}"))?;
    let mut running = Running {
        node: Arc::clone(&node),
        orders,
        loops: handles,
        threads: Vec::new(),
        replication: Arc::new(OnceLock::new()),
        cluster: Arc::new(OnceLock::new()),
        stops,
        sentinel,
        supervisor: ready.supervisor.clone(),
        _pid_file: pid_file,
    };
    node.set_mailboxes(mailboxes);
    node.set_services(Box::new(ServerServices {
        node: Arc::downgrade(&node),
        migrator: Migrator::new(&node),
        followers: Followers::new(&node),
        forwarder: Forwarder::new(&node, &running.cluster),
        oom: oom_score(settings),
        title: Arc::clone(&ready.title),
        supervisor: ready.supervisor.clone(),
        claims,
        tls: Arc::clone(&tls),
        orders: sender.clone(),
        replication: Arc::clone(&running.replication),
        cluster: Arc::clone(&running.cluster),
        stops: Arc::clone(&running.stops),
        listening: Arc::clone(settings),
        first_loop: running.loops.first().cloned(),
    }));
    // With little or nothing to load, clients wait in the accept queue instead of getting LOADING.
    let (early, late) = if is_small(settings) { (Vec::new(), loops) } else { (loops, Vec::new()) };
    running.threads = run_loops(&node, early, &sender)?;
    metrics::start(&node, running.loops.first(), running.sentinel.as_ref(), &tls);
    let primary = primary_to_follow(settings, &verdict);
    let found = looked.map_or_else(|| Found::look(settings, &ready.start), Ok)?;
    take_up(&running, found, identity, primary, cluster)?;
    running.threads.extend(run_loops(&node, late, &sender)?);
    tracing::info!("Ready to accept connections");
    Ok(running)
}

/// Binds the client sockets, without listening on them yet.
fn bind(settings: &Settings) -> Result<net::Listeners, String> {
    let listeners =
        net::Listeners::bind(settings).map_err(|error| not_listening(settings, &error))?;
    if listeners.is_empty() {
        return Err("Configured to not listen anywhere, exiting.".to_owned());
    }
    Ok(listeners)
}

/// The node, which has its users and says that it loads.
fn make_node(
    ready: &Ready,
    loops: usize,
    identity: &Identity,
    tls: &Tls,
    vigil: Arc<Vigil>,
    accounts: Arc<Accounts>,
) -> Arc<Node> {
    let mut node = Node::new(
        Arc::clone(&ready.settings),
        ready.loaded.path.clone(),
        &commands::all(),
        &ready.loaded.renamed,
        loops,
        Some(identity.node),
    );
    node.tls = Arc::clone(tls.keeper());
    node.vigil = vigil;
    node.accounts = accounts;
    let node = Arc::new(node);
    node.keep_vigil();
    node.loading.store(true, Ordering::Release);
    node.refresh();
    node
}

/// Asks who may serve, if there is a sentinel. Whoever asks must know what data there is; whoever does not
/// looks later, while clients are told to wait.
fn ask_sentinels(
    ready: &Ready,
    sentinel: Option<&sentinel::Handle>,
    identity: &Identity,
    tls: &Tls,
) -> Result<(Option<Found>, Verdict), String> {
    let Some(sentinel) = sentinel else { return Ok((None, Verdict::AsConfigured)) };
    let beside = sentinel_mode::beside(&ready.settings, sentinel, tls);
    let found = Found::look(&ready.settings, &ready.start)?;
    let verdict =
        guard::ask(&ready.settings, &beside, found.head(), (identity.group, identity.epoch));
    Ok((Some(found), verdict))
}

/// Makes the data directory this server's own, before any file of another one is touched.
fn take_folder(settings: &Settings) -> Result<(Claims, Identity), String> {
    let claims = Claims::default();
    claims.follow(settings)?;
    leftovers::remove(settings);
    // Absolute, for CONFIG SET dir changes the directory of the process.
    let identity = std::env::current_dir()
        .and_then(|dir| Identity::load_or_create(&dir, settings.own_port().into()))
        .map_err(|error| format!("cannot read the node's id: {error}"))?;
    Ok((claims, identity))
}

/// Loads the data, begins to keep it and to replicate it, and lets clients in.
fn take_up(
    running: &Running,
    found: Found,
    mut identity: Identity,
    primary: Option<HostPort>,
    cluster: Option<cluster::Prepared>,
) -> Result<(), String> {
    let node = &running.node;
    let follows = primary.is_some() || cluster.as_ref().is_some_and(cluster::Prepared::follows);
    let is_restored = !follows && found.head().is_restored;
    if is_restored {
        // Replicas and sentinels know by that that what they have, however much it is, is to be replaced.
        identity.advance(identity.group, identity.epoch + 1)?;
    }
    let tail = found.load(node, follows)?;
    if is_restored {
        // It continues a history even if its file names none: one that does not is taken to have lost its data.
        node.replication.state().link.ever_synced = true;
    }
    // The file first: nothing is in the log yet that it would not get.
    append_only::start(node, tail)?;
    let handle = replication::start(Arc::clone(node), identity);
    let handle = handle.map_err(|error| format!("cannot start replication: {error}"))?;
    let _only_here = running.replication.set(handle);
    if primary.is_some() {
        let alone = node.keyspace.gate.exclusive();
        node.change_role(&alone, primary);
    }
    if let Some(cluster) = cluster {
        let handle = cluster::start(Arc::clone(node), cluster);
        let handle = handle.map_err(|error| format!("cannot join the cluster: {error}"))?;
        let _only_here = running.cluster.set(handle);
    }
    if !follows && running.sentinel.is_some() && !node.settings.cluster_enabled.get() {
        node.vigil.doubt(base::clock::monotonic());
    }
    node.loading.store(false, Ordering::Release);
    node.refresh();
    // They may not listen yet.
    node.wake_loops();
    Ok(())
}

/// What a service manager shows of a server that serves.
fn status(node: &Node) -> String {
    let primary = node.replication.state().primary.clone();
    status_as(primary.as_ref())
}

/// The same of one that follows `primary`, or nobody.
pub(super) fn status_as(primary: Option<&HostPort>) -> String {
    match primary {
        Some(HostPort { host, port }) => {
            // A line end would begin another message to the service manager.
            let host = host.replace(char::is_control, "?");
            format!("Ready to accept connections, as a replica of {host}:{port}")
        }
        None => "Ready to accept connections".to_owned(),
    }
}

/// The keeper of the process's OOM score, which is set here for the first time.
fn oom_score(settings: &Settings) -> OomScore {
    let oom = OomScore::default();
    if let Err(error) = oom.apply(settings) {
        tracing::warn!("Unable to write the OOM score: {error}");
    }
    oom
}

/// Gives up on the processors that the settings name, if asking for them would end this process.
fn mind_filters(settings: &Settings) {
    let lists = [
        &settings.server_cpulist,
        &settings.bio_cpulist,
        &settings.aof_rewrite_cpulist,
        &settings.bgsave_cpulist,
    ];
    if lists.iter().any(|list| !list.get().is_empty()) && !net::may_bind_threads() {
        tracing::warn!(
            "A filter of system calls forbids what server-cpulist and similar settings need; under systemd, \
             CPUAffinity= does the same"
        );
        Processors::forbid_binding();
    }
}

/// Does as `jemalloc-bg-thread` says.
pub(super) fn purge_in_background(settings: &Settings) {
    if !engine::memory::purge_in_background(settings.jemalloc_bg_thread.get()) {
        tracing::warn!("The allocator cannot have threads of its own");
    }
}

/// Lowers `maxclients` to the clients that the process can have.
pub(super) fn lower_maxclients(settings: &Settings, clients: u64) {
    if clients < settings.maxclients.count() {
        tracing::warn!(
            "maxclients has been reduced to {clients} to compensate for low ulimit. If you need \
             higher maxclients increase 'ulimit -n'."
        );
        settings.maxclients.set(i64::try_from(clients).unwrap_or(i64::MAX));
    }
}

fn loop_count(settings: &Settings, said: bool) -> usize {
    let cores = thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let named = Processors::parse(&settings.server_cpulist.get()).map(|named| named.count());
    let cores = named.map_or(cores, |named| named.min(cores));
    let asked = usize::try_from(settings.io_threads.get()).unwrap_or(1);
    if said { asked.clamp(1, LOOPS_MAX) } else { cores.clamp(1, LOOPS_MAX) }
}

fn run_loops(
    node: &Arc<Node>,
    loops: Vec<net::EventLoop>,
    orders: &Sender<Order>,
) -> Result<Vec<JoinHandle<()>>, String> {
    let mut threads = Vec::new();
    for (index, event_loop) in loops.into_iter().enumerate() {
        let (node, orders) = (Arc::clone(node), orders.clone());
        let body = move || {
            net::take_slices(Slices::Short);
            place(&[&node.settings.server_cpulist]);
            let ran = catch_unwind(AssertUnwindSafe(|| event_loop.run(&node)));
            let failed = match ran {
                Ok(ended) => ended.err().map(|error| error.to_string()),
                Err(_) => Some("it panicked".to_owned()),
            };
            if let Some(text) = failed {
                // The main thread is gone only when the process ends anyway.
                let _ = orders.send(Order::ThreadFailed(format!("loop-{index}: {text}")));
            }
        };
        let thread = thread::Builder::new().name(format!("loop-{index}")).spawn(body);
        threads.push(thread.map_err(|error| format!("cannot start a loop: {error}"))?);
    }
    Ok(threads)
}

fn primary_to_follow(settings: &Settings, verdict: &Verdict) -> Option<HostPort> {
    match verdict {
        // The cluster says so later.
        _ if settings.cluster_enabled.get() => None,
        Verdict::Primary => None,
        Verdict::Follow(primary) => Some(primary.clone()),
        Verdict::AsConfigured => settings.replicaof.get().as_deref().cloned(),
    }
}

fn not_listening(settings: &Settings, error: &net::BindError) -> String {
    if error.is_unix {
        return error.to_string();
    }
    let tls_port = settings.tls_port.get();
    let is_tls = error.address.ends_with(&format!(":{tls_port}"));
    let (port, kind) = if is_tls { (tls_port, "tls") } else { (settings.port.get(), "tcp") };
    format!("{error}\nFailed listening on port {port} ({kind}), aborting.")
}

/// What is said when a server that is to encrypt cannot.
pub(super) fn not_encrypting(text: &str) -> String {
    format!("{text}\nFailed to configure TLS. Check logs for more info.")
}

/// Reads certificates, if there are to be encrypted connections.
fn encrypt(settings: &Arc<Settings>) -> Result<Arc<Tls>, String> {
    Tls::start(settings).map_err(|text| not_encrypting(&text))
}

/// Waits for the end; gives the exit code.
fn serve(running: &mut Running) -> i32 {
    while let Ok(order) = running.orders.recv() {
        match order {
            Order::ThreadFailed(text) => {
                tracing::error!("a thread has failed, the server ends: {text}");
                return 1;
            }
            Order::Stop(number, request) => {
                let is_called_off = || running.stops.is_called_off(number);
                let busy = running.supervisor.busy("Saving the data before the end");
                let may_end = shutdown::prepare(
                    &running.node,
                    running.sentinel.as_ref(),
                    &request,
                    &is_called_off,
                );
                drop(busy);
                if may_end {
                    running.supervisor.stopping();
                    // Before the sockets close, so that our own end is no reason to call anybody down.
                    if let Some(sentinel) = running.sentinel.take() {
                        sentinel.stop();
                    }
                    tracing::warn!("Redoubt is now ready to exit, bye bye...");
                    return 0;
                }
                running.supervisor.status(&status(&running.node));
                running.stops.end(number);
                running.node.long_programs.go_on();
                shutdown::report_failure(&running.node, &request);
            }
        }
    }
    0
}

fn end(running: Running) {
    if let Err(error) = append_only::stop(&running.node) {
        tracing::error!("Error writing the AOF file: {error}");
    }
    running.loops.iter().for_each(|handle| handle.stop());
    for thread in running.threads {
        // A loop that panicked has said so.
        let _ = thread.join();
    }
    if let Some(cluster) = running.cluster.get() {
        cluster.stop();
    }
    if let Some(replication) = running.replication.get() {
        replication.stop();
    }
}
