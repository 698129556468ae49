//! The node: all state that the server's threads share, as one value that is passed as an argument.

use crate::access::{self, AccessClock, Lfu};
use crate::accounts::Accounts;
use crate::append_only::AppendOnly;
use crate::barrier::Barrier;
use crate::blocking::{Waiter, Waiters};
use crate::client::{ClientInfo, Clients, Origin};
use crate::command::{Command, CommandTable};
use crate::commandlog::CommandLogs;
use crate::debug_switches::DebugSwitches;
use crate::defrag::Defrag;
use crate::event::Event;
use crate::extension_state::{Extensions, Modules};
use crate::failure::Failure;
use crate::functions::Functions;
use crate::gates;
use crate::hotkeys::HotKeys;
use crate::latency::Latency;
use crate::lazyfree::LazyFree;
use crate::loading::Loading;
use crate::long_scripts::LongScripts;
use crate::loops::Loops;
use crate::mailbox::{Answer, Mailbox, Message};
use crate::maintenance::Maintenance;
use crate::memory::Memory;
use crate::monitor::Monitors;
use crate::observer_flags::{self, ObserverFlags};
use crate::own_keys::OwnKeys;
use crate::pause::{Extent, Pause};
use crate::placement::{self, Slices};
use crate::pubsub::PubSub;
use crate::replication::Replication;
use crate::reservations::Reservations;
use crate::saves::Saves;
use crate::scripts::Scripts;
use crate::services::Services;
use crate::slots::Slots;
use crate::snapshot_queues::SnapshotQueues;
use crate::stale_primary::StalePrimaryGuard;
use crate::stats::Stats;
use crate::tracking::Tracking;
use base::disk::{Disk, SystemDisk};
use base::lock::{Mutex, Rank};
use base::random::Random;
use base::{Millis, Offset, RunId};
use conf::{Settings, Text};
use keyspace::Keyspace;
use oplog::{Log, Mode};
use rdb::ModuleData;
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use transport::tls::SharedTlsConfig;

/// Threads other than the event loops that access the keyspace: the replication link, snapshot scans, the saver, the
/// script thread and debugging sessions.
const BACKGROUND_THREADS: usize = 18;

/// One Redoubt server.
pub struct Node {
    /// The storage for data files.
    pub disk: Arc<dyn Disk>,
    /// Settings.
    pub settings: Arc<Settings>,
    /// The TLS certificates and configuration.
    pub tls: Arc<SharedTlsConfig>,
    /// The configuration file that the settings were read from.
    pub config_path: Option<PathBuf>,
    /// Commands.
    pub table: CommandTable,
    /// Keys.
    pub keyspace: Keyspace,
    /// The slots that this node serves, in cluster mode.
    pub slots: Slots,
    /// Auxiliary data of unavailable modules, as loaded with the dataset.
    pub(crate) module_data: Mutex<Arc<Vec<ModuleData>>>,
    /// The extensions and their states.
    pub extensions: Extensions,
    /// Function libraries.
    pub functions: Functions,
    /// Scripts by SHA-1 digest.
    pub scripts: Scripts,
    /// Long-running scripts.
    pub long_scripts: LongScripts,
    /// The replication log.
    pub log: Arc<Log>,
    /// Replication.
    pub replication: Replication,
    /// Blocks clients after a process pause until the embedded sentinel confirms the primary.
    pub primary_guard: Arc<StalePrimaryGuard>,
    /// The reply barrier.
    pub barrier: Barrier,
    /// Connections.
    pub clients: Clients,
    /// The event loops that own the connections.
    pub loops: Loops,
    /// The flags that select which key accesses are recorded.
    pub observers: ObserverFlags,
    /// Users.
    pub accounts: Arc<Accounts>,
    /// Connections that are blocked on keys.
    pub waiters: Waiters,
    /// Shards and keys that are temporarily reserved.
    pub reservations: Reservations,
    /// The number of cached connections to `MIGRATE` targets.
    pub migrate_sockets: AtomicUsize,
    /// Channels.
    pub pubsub: PubSub,
    /// `MONITOR` connections.
    pub monitors: Monitors,
    /// Keys that clients cache.
    pub tracking: Tracking,
    /// Counters.
    pub stats: Stats,
    /// Memory in use.
    pub memory: Memory,
    /// Background freeing.
    pub lazyfree: LazyFree,
    pub(crate) own_keys: OwnKeys,
    /// Active defragmentation.
    pub defrag: Defrag,
    /// Hot key tracking.
    pub hotkeys: HotKeys,
    /// The latency monitor.
    pub latency: Latency,
    /// Commands that were slow or large.
    pub commandlogs: CommandLogs,
    /// Pauses for `CLIENT PAUSE`, shutdown and switchover.
    pub pause: Pause,
    /// Maintenance notifications.
    pub maintenance: Maintenance,
    /// The state of RDB saves.
    pub saves: Saves,
    /// Data queued by snapshots.
    pub snapshot_queues: Arc<SnapshotQueues>,
    /// The append-only file.
    pub append_only: AppendOnly,
    /// Changes since startup. `saves` records how many are on disk.
    pub changes: AtomicU64,
    /// The ID of this process run.
    pub run_id: RunId,
    /// The permanent ID of the node.
    pub node_id: RunId,
    /// The monotonic startup time.
    pub started: Millis,
    /// The data set is being loaded.
    pub loading: AtomicBool,
    /// The progress of loading.
    pub load: Loading,
    /// The monotonic time, in milliseconds, at which a shutdown stops waiting for replicas; 0 if none is waiting.
    pub stops_at_ms: AtomicU64,
    /// Whether and why the dataset may be inconsistent.
    pub failure: Failure,
    /// The switches that DEBUG sets.
    pub debug: DebugSwitches,
    /// This is a staging node, which builds a dataset and serves no clients.
    is_staging: bool,
    /// The active admission checks in the low 32 bits, and an update counter in the high 32 bits.
    shut: AtomicU64,
    clock_s: AtomicU32,
    notifies: AtomicBool,
    this: OnceLock<Weak<Node>>,
    services: OnceLock<Box<dyn Services>>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("run_id", &self.run_id).finish_non_exhaustive()
    }
}

impl Node {
    /// Creates an empty primary.
    pub fn new(
        settings: Arc<Settings>,
        config_path: Option<PathBuf>,
        commands: &[&'static Command],
        renamed: &[(Vec<u8>, Vec<u8>)],
        loops: usize,
        node_id: Option<RunId>,
    ) -> Node {
        let table = CommandTable::new(commands, renamed);
        Node::with_table(settings, config_path, table, loops, node_id)
    }

    /// Starts the extensions in a new node, whose commands and settings must include theirs.
    pub fn start_extensions(&mut self, modules: Modules) {
        self.extensions = Extensions::start(modules, &self.keyspace);
    }

    /// Creates an empty node with the same commands and extensions.
    pub fn another(&self, settings: Arc<Settings>, disk: Arc<dyn Disk>, loops: usize) -> Node {
        let mut node = Node::with_table(settings, None, self.table.clone(), loops, None);
        node.disk = disk;
        node.start_extensions(self.extensions.modules());
        node.enter_cluster_of(self);
        node
    }

    /// Creates a staging node for building a dataset. It makes no changes on its own and emits no effects.
    pub fn staging_node(&self) -> Node {
        let mut node = self.another(Arc::clone(&self.settings), Arc::clone(&self.disk), 1);
        node.is_staging = true;
        node.log.set_mode(Mode::Proxy);
        node.refresh();
        node
    }

    /// Returns whether this is a staging node.
    pub(crate) fn is_staging(&self) -> bool {
        self.is_staging
    }

    fn with_table(
        settings: Arc<Settings>,
        config_path: Option<PathBuf>,
        table: CommandTable,
        loops: usize,
        node_id: Option<RunId>,
    ) -> Node {
        let mut random = Random::from_system();
        let node = Node {
            disk: Arc::new(SystemDisk),
            tls: Arc::default(),
            config_path,
            keyspace: Keyspace::new(loops + BACKGROUND_THREADS),
            slots: Slots::default(),
            module_data: Mutex::new(Rank::Leaf, Arc::default()),
            extensions: Extensions::default(),
            functions: Functions::default(),
            scripts: Scripts::default(),
            long_scripts: LongScripts::default(),
            log: Log::new(Offset(0)),
            replication: Replication::new(RunId::generate(&mut random)),
            primary_guard: Arc::default(),
            barrier: Barrier::default(),
            clients: Clients::default(),
            loops: Loops::default(),
            observers: ObserverFlags::default(),
            accounts: Arc::new(Accounts::new(table.acl_commands(), Arc::clone(&settings))),
            waiters: Waiters::default(),
            reservations: Reservations::default(),
            migrate_sockets: AtomicUsize::new(0),
            pubsub: PubSub::default(),
            monitors: Monitors::default(),
            tracking: Tracking::default(),
            stats: Stats::default(),
            memory: Memory::default(),
            lazyfree: LazyFree::new(&settings),
            own_keys: OwnKeys::default(),
            defrag: Defrag::default(),
            hotkeys: HotKeys::default(),
            latency: Latency::default(),
            commandlogs: CommandLogs::default(),
            pause: Pause::default(),
            maintenance: Maintenance::default(),
            saves: Saves::new(),
            snapshot_queues: Arc::default(),
            append_only: AppendOnly::default(),
            changes: AtomicU64::new(0),
            run_id: RunId::generate(&mut random),
            node_id: node_id.unwrap_or_else(|| RunId::generate(&mut random)),
            started: base::clock::monotonic(),
            loading: AtomicBool::new(false),
            load: Loading::default(),
            stops_at_ms: AtomicU64::new(0),
            failure: Failure::none(),
            debug: DebugSwitches::default(),
            is_staging: false,
            shut: AtomicU64::new(0),
            clock_s: AtomicU32::new(0),
            notifies: AtomicBool::new(false),
            this: OnceLock::new(),
            services: OnceLock::new(),
            table,
            settings,
        };
        node.refresh();
        node
    }

    /// Sets the mailboxes of the event loops. Called once, at startup.
    pub fn set_mailboxes(self: &Arc<Node>, mailboxes: Vec<Arc<Mailbox>>) {
        let _first_wins = self.this.set(Arc::downgrade(self));
        self.loops.set(mailboxes);
    }

    /// Sets the server's services. Called once, at startup.
    pub fn set_services(&self, services: Box<dyn Services>) {
        let _first_wins = self.services.set(services);
    }

    /// Returns a shared handle to the node, or `None` before the mailboxes are set.
    pub fn shared(&self) -> Option<Arc<Node>> {
        self.this.get()?.upgrade()
    }

    /// Returns the mailboxes of the event loops.
    pub fn mailboxes(&self) -> &[Arc<Mailbox>] {
        self.loops.mailboxes()
    }

    /// Returns the server's services, if they are set.
    pub fn services(&self) -> Option<&dyn Services> {
        self.services.get().map(Box::as_ref)
    }

    /// Registers a client connection, initially as the `default` user.
    pub fn connect(&self, origin: Origin) -> Arc<ClientInfo> {
        let client = self.clients.add(origin);
        self.accounts.admit(&client);
        client
    }

    /// Returns the identity that this node presents to other Redoubt nodes.
    pub fn identity(&self) -> psync::Identity {
        let state = self.replication.state();
        psync::Identity { group: state.group, node: self.node_id, epoch: state.epoch }
    }

    /// Returns whether a reply with `tag` must be held at the monotonic time `now`.
    #[inline]
    pub fn must_hold(&self, tag: Offset, now: Millis) -> bool {
        self.barrier.must_hold(tag, now)
    }

    /// Returns whether keyspace notifications are enabled.
    #[inline]
    pub fn notifies(&self) -> bool {
        self.notifies.load(Ordering::Relaxed)
    }

    /// Returns the active admission checks. Costs one load.
    #[inline]
    pub fn shut_gates(&self) -> u32 {
        let word = self.shut.load(Ordering::Acquire) & u64::from(u32::MAX);
        u32::try_from(word).unwrap_or(u32::MAX)
    }

    /// Returns the access clock.
    #[inline]
    pub fn access_clock(&self) -> AccessClock {
        let word = self.clock_s.load(Ordering::Relaxed);
        let number = |value: i64| u32::try_from(value).unwrap_or(0);
        let lfu = (word >> 31 != 0).then(|| Lfu {
            log_factor: number(self.settings.lfu_log_factor.get()),
            decay_minutes: number(self.settings.lfu_decay_time.get()),
        });
        AccessClock::new(word & 0x7fff_ffff, lfu)
    }

    /// Returns the access clock if the eviction policy uses it. Snapshots then include idle times or frequencies.
    pub fn snapshot_clock(&self) -> Option<AccessClock> {
        let policy = self.settings.maxmemory_policy.get().as_str();
        (policy.ends_with("lru") || policy.ends_with("lfu")).then(|| self.access_clock())
    }

    /// Recomputes the state derived from settings, role and time: admission checks, clocks and limits. This is cheap,
    /// and is called 10 times per second and whenever an input changes.
    ///
    /// Concurrent calls are safe: a result computed from older inputs never persists.
    pub fn refresh(&self) {
        let settings = &self.settings;
        let now_s = access::seconds(base::clock::unix());
        let lfu = settings.maxmemory_policy.get().as_str().ends_with("lfu");
        self.clock_s.store(now_s | u32::from(lfu) << 31, Ordering::Relaxed);
        if settings.maxmemory.get() > 0 {
            self.memory.confirm();
        }
        let events = settings.notify_keyspace_events.get();
        let has = |class: u8| events.contains(&class);
        let notifies = has(b'K') || has(b'E');
        self.notifies.store(notifies, Ordering::Relaxed);
        self.observers.set(observer_flags::MISSES, notifies && has(b'm'));
        self.observers.set(observer_flags::NEW, notifies && has(b'n'));
        self.observers.set(observer_flags::HOT_KEYS, self.hotkeys.is_active());
        let counts_slots = self.slots.is_on() && settings.cluster_slot_stats_enabled.get();
        self.observers.set(observer_flags::SLOTS, counts_slots);
        let examines = !self.slots.is_on() && settings.cluster_compatibility_sample_ratio.get() > 0;
        self.observers.set(observer_flags::COMPATIBILITY, examines);
        self.tracking.limit(&self.settings, &self.clients, &self.loops);
        let mut before = self.shut.load(Ordering::Acquire);
        loop {
            let count = (before >> 32).wrapping_add(1) << 32;
            let after = count | u64::from(self.compute_gates());
            match self.shut.compare_exchange(before, after, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return,
                Err(newer) => before = newer,
            }
        }
    }

    fn compute_gates(&self) -> u32 {
        let settings = &self.settings;
        let replica = self.replication.is_replica();
        let mut shut = 0;
        let mut set = |gate, is_shut: bool| shut |= if is_shut { gate } else { 0 };
        let is_mute = replica || self.is_staging;
        set(gates::MUTE, is_mute);
        set(gates::SLOTS, self.slots.is_on());
        set(gates::LIMITED, settings.maxmemory.get() > 0 && !is_mute);
        set(gates::CLIENTS, self.clients_limit().is_some());
        set(
            gates::DISK,
            self.saves.last_failed()
                && settings.stop_writes_on_bgsave_error.get()
                && !settings.save.get().is_empty()
                && !replica,
        );
        let wanted = settings.min_replicas_to_write.get();
        let counts = wanted > 0 && settings.min_replicas_max_lag.get() > 0 && !replica;
        let good = if counts { self.replication.state().good_replicas } else { 0 };
        set(gates::FILE, self.append_only.refuses() && !replica);
        set(gates::FEW_REPLICAS, counts && (good as u64) < wanted.unsigned_abs());
        // During a switchover the node may become the primary again, so writes wait instead of failing.
        let is_decided = !self.pause.is_failing_over();
        let failed = self.failure.has_failed() && !replica && is_decided;
        set(gates::FAILED, failed);
        set(gates::RESIGNED, failed && self.failure.has_resigned());
        set(gates::READ_ONLY, replica && is_decided && settings.replica_read_only.get());
        let now = base::clock::monotonic();
        let forwards = settings.replica_forward.get() || self.pause.is_settling(now);
        let redirects = forwards || self.replication.redirects_clients();
        set(gates::REDIRECT, replica && is_decided && redirects);
        let stale = replica && !self.replication.is_link_up();
        set(gates::STALE, stale && !settings.replica_serve_stale_data.get());
        set(gates::UNCONFIRMED, !replica && self.primary_guard.holds(now));
        set(gates::BUSY, self.long_scripts.is_late() && settings.busy_reply_to_all.get());
        set(gates::LOADING, self.loading.load(Ordering::Acquire));
        let paused = self.pause.current(now);
        set(gates::PAUSED_WRITES, paused == Some(Extent::Writes));
        set(gates::PAUSED, paused == Some(Extent::All));
        shut
    }

    /// Returns the limit on total client memory in bytes, if any.
    pub fn clients_limit(&self) -> Option<usize> {
        let limit = self.settings.maxmemory_clients.get();
        let bytes = if limit < 0 {
            let maxmemory_bytes = u128::from(self.settings.maxmemory.get().unsigned_abs());
            maxmemory_bytes * u128::from(limit.unsigned_abs()) / 100
        } else {
            u128::from(limit.unsigned_abs())
        };
        Some(usize::try_from(bytes).unwrap_or(usize::MAX)).filter(|&bytes| bytes > 0)
    }

    /// Returns whether writes must wait for the append-only file or a snapshot's spool file to catch up. Costs 1 or 2
    /// loads.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.log.is_full() || self.snapshot_queues.are_full()
    }

    /// Passes new log data to the AOF writer and to replicas. Writers call this once per event loop iteration, not per
    /// write, and without holding a lock.
    pub fn hand_over(&self) {
        let has_woken = self.log.wake_readers();
        if let Some(services) = self.services() {
            services.hand_over();
        }
        if has_woken {
            // On a single core, this lets the writer finish so that replies go out in the same iteration.
            std::thread::yield_now();
        }
    }

    /// Wakes every event loop to recheck its parked and blocked sessions.
    pub fn wake_loops(&self) {
        self.loops.wake();
    }

    /// Sends the outcome of a wait, which the caller has claimed, to the waiter's event loop.
    pub fn answer(&self, waiting: Arc<Waiter>, answer: Answer, tag: Offset) {
        let client = Arc::clone(&waiting.client);
        self.loops.send(&client, Message::Answer(waiting, answer, tag));
    }

    /// Publishes a keyspace event according to `notify-keyspace-events`.
    pub(crate) fn notify_keyspace(&self, db: u32, event: Event, key: &[u8]) {
        if self.is_stage(db) {
            return;
        }
        let classes = self.settings.notify_keyspace_events.get();
        self.pubsub.notify_keyspace(&self.loops, &classes, (db, event, key));
    }

    /// Prepares the calling thread to write a snapshot: pins it to the CPUs in `list`, or those of the event loops, and
    /// requests long time slices.
    pub fn place_saver(&self, list: &Text) {
        placement::place(&[list, &self.settings.server_cpulist]);
        self.take_slices(Slices::Long);
    }

    /// Requests the given scheduler time slices for the calling thread, if the server supports that.
    pub fn take_slices(&self, slices: Slices) {
        if let Some(services) = self.services() {
            services.take_slices(slices);
        }
    }
}
