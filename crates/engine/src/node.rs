//! The node: everything that its threads share, as one value that is passed to whoever needs it.

use crate::access::{self, AccessClock, Lfu};
use crate::accounts::Accounts;
use crate::append_only::AppendOnly;
use crate::barrier::Barrier;
use crate::blocking::{Waiters, Waiting};
use crate::client::{ClientInfo, Clients, Origin};
use crate::command::{Command, CommandTable};
use crate::commandlog::CommandLogs;
use crate::defrag::Defrag;
use crate::event::Event;
use crate::failure::Failure;
use crate::functions::Functions;
use crate::gates;
use crate::hotkeys::HotKeys;
use crate::latency::Latency;
use crate::lazyfree::LazyFree;
use crate::loading::Loading;
use crate::long_programs::LongPrograms;
use crate::loops::Loops;
use crate::mailbox::{Answer, Mailbox, Message};
use crate::maintenance::Maintenance;
use crate::memory::Memory;
use crate::monitor::Monitors;
use crate::notes::{self, Notes};
use crate::own_keys::OwnKeys;
use crate::pause::{Extent, Pause};
use crate::placement::{self, Slices};
use crate::pubsub::PubSub;
use crate::replication::Replication;
use crate::saves::Saves;
use crate::scripts::Scripts;
use crate::services::Services;
use crate::slots::Slots;
use crate::stats::Stats;
use crate::taken::Taken;
use crate::tracking::Tracking;
use crate::vigil::Vigil;
use crate::walk_queues::WalkQueues;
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
use transport::tls::Keeper;

/// Threads that touch the keyspace besides the loops: the replication link, walks, the saver, long programs, scripts that are
/// followed.
const THREADS_BESIDE_LOOPS: usize = 18;

/// One Redoubt server.
pub struct Node {
    /// Where data is kept.
    pub disk: Arc<dyn Disk>,
    /// Settings.
    pub settings: Arc<Settings>,
    /// The certificates and rules of encrypted connections.
    pub tls: Arc<Keeper>,
    /// Where they were read from.
    pub config_path: Option<PathBuf>,
    /// Commands.
    pub table: CommandTable,
    /// Keys.
    pub keyspace: Keyspace,
    /// Which of them are this node's, if it is one of a cluster.
    pub slots: Slots,
    /// What modules that are not there keep outside the keyspace, as it came with the data.
    pub module_data: Mutex<Arc<[ModuleData]>>,
    /// Function libraries, as they came with the data.
    pub functions: Functions,
    /// Scripts by the digests of their texts.
    pub scripts: Scripts,
    /// Programs that run for long.
    pub long_programs: LongPrograms,
    /// The ordered log.
    pub log: Arc<Log>,
    /// Replication.
    pub replication: Replication,
    /// Whether the sentinel beside it knows who the primary is.
    pub vigil: Arc<Vigil>,
    /// Which replies must wait.
    pub barrier: Barrier,
    /// Connections.
    pub clients: Clients,
    /// The loops that have them.
    pub loops: Loops,
    /// What lookups and changes of keys note.
    pub notes: Notes,
    /// Users.
    pub accounts: Arc<Accounts>,
    /// Connections that wait for keys.
    pub waiters: Waiters,
    /// What commands leave alone for a while.
    pub taken: Taken,
    /// Connections to the targets of MIGRATE that are kept for the next.
    pub migrate_sockets: AtomicUsize,
    /// Channels.
    pub pubsub: PubSub,
    /// Connections that are told of every command.
    pub monitors: Monitors,
    /// Keys that clients cache.
    pub tracking: Tracking,
    /// Counters.
    pub stats: Stats,
    /// Memory in use.
    pub memory: Memory,
    /// Freeing behind commands.
    pub lazyfree: LazyFree,
    pub(crate) own_keys: OwnKeys,
    /// Moving what fragments memory.
    pub defrag: Defrag,
    /// Keys that are used much.
    pub hotkeys: HotKeys,
    /// Delays.
    pub latency: Latency,
    /// Commands that were slow or large.
    pub commandlogs: CommandLogs,
    /// CLIENT PAUSE, and the pause of a stop.
    pub pause: Pause,
    /// What clients are told when the role moves.
    pub maintenance: Maintenance,
    /// Saving.
    pub saves: Saves,
    /// What snapshots have queued.
    pub walk_queues: Arc<WalkQueues>,
    /// The append-only file.
    pub append_only: AppendOnly,
    /// Changes since the start; `saves` knows how many are on disk.
    pub changes: AtomicU64,
    /// The identity of this run.
    pub run_id: RunId,
    /// The identity of the node for life.
    pub node_id: RunId,
    /// Monotonic time of the start.
    pub started: Millis,
    /// The data set is being loaded.
    pub loading: AtomicBool,
    /// How far that has come.
    pub load: Loading,
    /// Monotonic milliseconds at which a stop that waits for replicas goes on without them, 0 if none
    /// waits.
    pub stops_at_ms: AtomicU64,
    /// Why the data may be half changed, if they may.
    pub failure: Failure,
    /// DEBUG SET-ACTIVE-EXPIRE.
    pub active_expire: AtomicBool,
    /// DEBUG PAUSE-CRON.
    pub cron_paused: AtomicBool,
    /// Bytes from which an element of a list has a node to itself; 0 if the settings say it.
    pub list_long_bytes_min: AtomicUsize,
    /// DEBUG SET-DISABLE-DENY-SCRIPTS.
    pub allows_all_in_scripts: AtomicBool,
    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION.
    pub skip_checksums: AtomicBool,
    /// Data are built in it that nobody is served.
    is_aside: bool,
    /// The gates that are shut, below a count of the times they were worked out.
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
    /// A primary without data.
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

    /// A node without data, of the same commands.
    pub fn another(&self, settings: Arc<Settings>, disk: Arc<dyn Disk>, loops: usize) -> Node {
        let mut node = Node::with_table(settings, None, self.table.clone(), loops, None);
        node.disk = disk;
        node.enter_cluster_of(self);
        node
    }

    /// A node in which data can be built aside: nothing in it happens by itself, and nobody is told of it.
    pub fn aside(&self) -> Node {
        let mut node = self.another(Arc::clone(&self.settings), Arc::clone(&self.disk), 1);
        node.is_aside = true;
        node.log.set_mode(Mode::Proxy);
        node.refresh();
        node
    }

    /// Whether it is one of those.
    pub(crate) fn is_aside(&self) -> bool {
        self.is_aside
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
            keyspace: Keyspace::new(loops + THREADS_BESIDE_LOOPS),
            slots: Slots::default(),
            module_data: Mutex::new(Rank::Leaf, Arc::default()),
            functions: Functions::default(),
            scripts: Scripts::default(),
            long_programs: LongPrograms::default(),
            log: Log::new(Offset(0)),
            replication: Replication::new(RunId::generate(&mut random)),
            vigil: Arc::default(),
            barrier: Barrier::default(),
            clients: Clients::default(),
            loops: Loops::default(),
            notes: Notes::default(),
            accounts: Arc::new(Accounts::new(table.acl_commands(), Arc::clone(&settings))),
            waiters: Waiters::default(),
            taken: Taken::default(),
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
            walk_queues: Arc::default(),
            append_only: AppendOnly::default(),
            changes: AtomicU64::new(0),
            run_id: RunId::generate(&mut random),
            node_id: node_id.unwrap_or_else(|| RunId::generate(&mut random)),
            started: base::clock::monotonic(),
            loading: AtomicBool::new(false),
            load: Loading::default(),
            stops_at_ms: AtomicU64::new(0),
            failure: Failure::none(),
            active_expire: AtomicBool::new(true),
            cron_paused: AtomicBool::new(false),
            list_long_bytes_min: AtomicUsize::new(0),
            allows_all_in_scripts: AtomicBool::new(false),
            skip_checksums: AtomicBool::new(false),
            is_aside: false,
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

    /// Gives the node its loops. Once, at start.
    pub fn set_mailboxes(self: &Arc<Node>, mailboxes: Vec<Arc<Mailbox>>) {
        let _first_wins = self.this.set(Arc::downgrade(self));
        self.loops.set(mailboxes);
    }

    /// Gives the node its surroundings. Once, at start.
    pub fn set_services(&self, services: Box<dyn Services>) {
        let _first_wins = self.services.set(services);
    }

    /// The node as threads share it; `None` before it has its loops.
    pub fn shared(&self) -> Option<Arc<Node>> {
        self.this.get()?.upgrade()
    }

    /// The loops' mailboxes.
    pub fn mailboxes(&self) -> &[Arc<Mailbox>] {
        self.loops.mailboxes()
    }

    /// The surroundings, if they are there.
    pub fn services(&self) -> Option<&dyn Services> {
        self.services.get().map(Box::as_ref)
    }

    /// Registers the connection of a client, who is `default` for now.
    pub fn connect(&self, origin: Origin) -> Arc<ClientInfo> {
        let client = self.clients.add(origin);
        self.accounts.admit(&client);
        client
    }

    /// Who this node says it is to other Redoubt nodes.
    pub fn identity(&self) -> psync::Identity {
        let state = self.replication.state();
        psync::Identity { group: state.group, node: self.node_id, epoch: state.epoch }
    }

    /// Whether a reply of `tag` must wait at the monotonic time `now`.
    #[inline]
    pub fn must_hold(&self, tag: Offset, now: Millis) -> bool {
        self.barrier.must_hold(tag, now)
    }

    /// Whether keyspace events are wanted.
    #[inline]
    pub fn notifies(&self) -> bool {
        self.notifies.load(Ordering::Relaxed)
    }

    /// The gates that are shut. One load.
    #[inline]
    pub fn shut_gates(&self) -> u32 {
        let word = self.shut.load(Ordering::Acquire) & u64::from(u32::MAX);
        u32::try_from(word).unwrap_or(u32::MAX)
    }

    /// The access clock.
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

    /// The access clock, if the eviction policy goes by it: then snapshots tell of the use of keys.
    pub fn told_clock(&self) -> Option<AccessClock> {
        let policy = self.settings.maxmemory_policy.get().as_str();
        (policy.ends_with("lru") || policy.ends_with("lfu")).then(|| self.access_clock())
    }

    /// Works out anew what is derived from settings, role and time: gates, clocks, limits. Cheap;
    /// called ten times a second and whenever something of it has changed.
    ///
    /// Several threads may do so at once: what was worked out from older facts never stays.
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
        self.notes.set(notes::MISSES, notifies && has(b'm'));
        self.notes.set(notes::NEW, notifies && has(b'n'));
        self.notes.set(notes::HOT_KEYS, self.hotkeys.is_active());
        let counts_slots = self.slots.is_on() && settings.cluster_slot_stats_enabled.get();
        self.notes.set(notes::SLOTS, counts_slots);
        let examines = !self.slots.is_on() && settings.cluster_compatibility_sample_ratio.get() > 0;
        self.notes.set(notes::COMPATIBILITY, examines);
        self.tracking.limit(&self.settings, &self.clients, &self.loops);
        let mut before = self.shut.load(Ordering::Acquire);
        loop {
            let count = (before >> 32).wrapping_add(1) << 32;
            let after = count | u64::from(self.work_out_gates());
            match self.shut.compare_exchange(before, after, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return,
                Err(newer) => before = newer,
            }
        }
    }

    fn work_out_gates(&self) -> u32 {
        let settings = &self.settings;
        let replica = self.replication.is_replica();
        let mut shut = 0;
        let mut set = |gate, is_shut: bool| shut |= if is_shut { gate } else { 0 };
        let is_mute = replica || self.is_aside;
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
        // While a successor is asked to take over, the role may come back: writes wait instead.
        let is_decided = !self.pause.is_failing_over();
        let failed = self.failure.is_there() && !replica && is_decided;
        set(gates::FAILED, failed);
        set(gates::RESIGNED, failed && self.failure.has_resigned());
        set(gates::READ_ONLY, replica && is_decided && settings.replica_read_only.get());
        let now = base::clock::monotonic();
        let sends_on = settings.replica_forward.get() || self.pause.is_settling(now);
        let redirects = sends_on || self.replication.sends_clients_on();
        set(gates::REDIRECT, replica && is_decided && redirects);
        let stale = replica && !self.replication.is_link_up();
        set(gates::STALE, stale && !settings.replica_serve_stale_data.get());
        set(gates::UNSURE, !replica && self.vigil.holds(now));
        set(gates::BUSY, self.long_programs.is_late() && settings.busy_reply_to_all.get());
        set(gates::LOADING, self.loading.load(Ordering::Acquire));
        let paused = self.pause.current(now);
        set(gates::PAUSED_WRITES, paused == Some(Extent::Writes));
        set(gates::PAUSED, paused == Some(Extent::All));
        shut
    }

    /// How many bytes all clients together may hold, if that is limited.
    pub fn clients_limit(&self) -> Option<usize> {
        let limit = self.settings.maxmemory_clients.get();
        let bytes = if limit < 0 {
            let whole = u128::from(self.settings.maxmemory.get().unsigned_abs());
            whole * u128::from(limit.unsigned_abs()) / 100
        } else {
            u128::from(limit.unsigned_abs())
        };
        Some(usize::try_from(bytes).unwrap_or(usize::MAX)).filter(|&bytes| bytes > 0)
    }

    /// Whether nothing may be written until a file has caught up: the append-only file, or that of a
    /// snapshot's surplus. One or two loads.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.log.is_full() || self.walk_queues.are_crowded()
    }

    /// Hands what was written to the log to whom it is for: the writer of the append-only file, and
    /// replicas. Called once per turn by those who write, not per write, holding no lock.
    pub fn hand_over(&self) {
        let has_woken = self.log.wake_readers();
        if let Some(services) = self.services() {
            services.hand_over();
        }
        if has_woken {
            // On one core the writer is done when this comes back, and replies leave in the same turn.
            std::thread::yield_now();
        }
    }

    /// Wakes every loop to look at parked and blocked sessions again.
    pub fn wake_loops(&self) {
        self.loops.wake();
    }

    /// Sends the answer of a wait that the caller has claimed to the waiter's loop.
    pub fn answer(&self, waiting: Arc<Waiting>, answer: Answer, tag: Offset) {
        let client = Arc::clone(&waiting.client);
        self.loops.tell(&client, Message::Answer(waiting, answer, tag));
    }

    /// Publishes a keyspace event as `notify-keyspace-events` asks.
    pub(crate) fn notify_keyspace(&self, db: u32, event: Event, key: &[u8]) {
        if self.is_stage(db) {
            return;
        }
        let classes = self.settings.notify_keyspace_events.get();
        self.pubsub.notify_keyspace(&self.loops, &classes, (db, event, key));
    }

    /// The module auxiliary data that snapshots contain: none with `rdb-keep-unknown-modules no`.
    pub fn retained_module_data(&self) -> Arc<[ModuleData]> {
        if self.settings.rdb_keep_unknown_modules.get() {
            Arc::clone(&self.module_data.lock())
        } else {
            Arc::default()
        }
    }

    /// Places the calling thread, which is to write a snapshot: on the processors of `list` or those of the
    /// loops, in long slices.
    pub fn place_saver(&self, list: &Text) {
        placement::place(&[list, &self.settings.server_cpulist]);
        self.take_slices(Slices::Long);
    }

    /// Has the calling thread run in such slices, if the program around the node can.
    pub fn take_slices(&self, slices: Slices) {
        if let Some(services) = self.services() {
            services.take_slices(slices);
        }
    }
}
