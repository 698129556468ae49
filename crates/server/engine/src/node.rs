//! The node: all state that the server's threads share, as one value that is passed as an argument.
//!
//! The state is divided into parts, each in its own module. The node itself holds only what is derived from several
//! parts, such as the active admission checks.

use crate::changes::ClientAccess;
use crate::command::{Command, CommandTable};
use crate::connections::Connections;
use crate::connections::loops::SPARE_THREADS_MAX;
use crate::connections::mailbox::Mailbox;
use crate::data::Data;
use crate::data::access::{self, AccessClock, Counting, Lfu};
use crate::debug_switches::DebugSwitches;
use crate::definitions::SharedDefinitions;
use crate::effects::notification::{Notification, SUBKEY_CHANNELS};
use crate::extension_state::Modules;
use crate::gates::{self, when};
use crate::journal::files::SpoolState;
use crate::memory::Memory;
use crate::persistence::Persistence;
use crate::persistence::saves::SaveOutcome;
use crate::process::Process;
use crate::process::placement::{self, Slices};
use crate::role::Role;
use crate::role::fence::Fence;
use crate::scripts::Scripts;
use crate::services::Services;
use crate::telemetry::{Telemetry, access_flags};
use crate::users::accounts::Accounts;
use activeactive::Journal;
use base::RunId;
use base::disk::{Disk, SystemDisk};
use base::lock::{Mutex, Rank};
use base::random::Random;
use conf::{MaxmemoryPolicy, Settings, Text};
use keyspace::DbKind;
use oplog::Mode;
use std::cell::Cell;
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use transport::tls::SharedTlsConfig;

/// Threads other than the event loops that access the keyspace: the replication link, snapshot scans, the saver, the
/// script thread, debugging sessions, slot imports and the threads of extensions.
const BACKGROUND_THREADS: usize = 24;

/// The maximum number of threads that apply the replication stream in parallel. More would wait for the link thread.
pub const APPLY_THREADS_MAX: usize = 8;

/// The inputs of a new node, other than its commands.
#[derive(Debug)]
pub struct NodeConfig {
    /// Settings, including those of the extensions.
    pub settings: Arc<Settings>,
    /// The configuration file that the settings were read from.
    pub config_path: Option<PathBuf>,
    /// The number of event loops.
    pub loops: usize,
    /// The permanent ID of the node, or `None` for a random one.
    pub node_id: Option<RunId>,
    /// The storage for data files.
    pub disk: Arc<dyn Disk>,
    /// The TLS certificates and configuration.
    pub tls: Arc<SharedTlsConfig>,
    /// The fence, which an embedded sentinel shares.
    pub fence: Arc<Fence>,
    /// The users, or `None` for only the default user.
    pub accounts: Option<Arc<Accounts>>,
    /// The extensions.
    pub modules: Modules,
}

impl Default for NodeConfig {
    fn default() -> NodeConfig {
        NodeConfig {
            settings: Arc::default(),
            config_path: None,
            loops: 1,
            node_id: None,
            disk: Arc::new(SystemDisk),
            tls: Arc::default(),
            fence: Arc::default(),
            accounts: None,
            modules: Modules::default(),
        }
    }
}

/// One Redoubt server.
pub struct Node {
    settings: Arc<Settings>,
    table: CommandTable,
    data: Data,
    connections: Connections,
    role: Role,
    persistence: Persistence,
    memory: Memory,
    scripts: Scripts,
    telemetry: Telemetry,
    process: Process,
    debug: DebugSwitches,
    services: Services,
    journal: Arc<Journal>,
    /// The files of the journal's backlog.
    pub(crate) spool: Mutex<SpoolState>,
    definitions: SharedDefinitions,
    /// The change listener cannot send as fast as clients write.
    is_throttled: AtomicBool,
    /// This is a staging node, which builds a dataset and serves no clients.
    is_staging: bool,
    /// The active admission checks in the low 32 bits, and an update counter in the high 32 bits.
    ///
    /// `derive_gates` updates it with `AcqRel`, so a thread that loads a check also sees the input that has activated
    /// it.
    active: AtomicU64,
    clock_s: AtomicU32,
    notifies: AtomicBool,
    this: OnceLock<Weak<Node>>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("run_id", &self.process.run_id()).finish_non_exhaustive()
    }
}

impl Node {
    /// Creates an empty primary without extensions.
    pub fn new(settings: Arc<Settings>, commands: &[&'static Command], loops: usize) -> Node {
        let config = NodeConfig { settings, loops, ..NodeConfig::default() };
        Node::with_config(CommandTable::new(commands, &[]), config)
    }

    /// Creates an empty primary. `table` must include the commands of the extensions.
    pub fn with_config(table: CommandTable, config: NodeConfig) -> Node {
        let NodeConfig { settings, config_path, tls, .. } = config;
        let mut random = Random::from_system();
        let [run_id, node_id, replid] = [(); 3].map(|()| RunId::generate(&mut random));
        let default_user = || Arc::new(Accounts::new(table.acl_commands(), Arc::clone(&settings)));
        let node = Node {
            data: Data::new(
                (1 + SPARE_THREADS_MAX) * config.loops + BACKGROUND_THREADS + APPLY_THREADS_MAX,
                config.modules,
            ),
            connections: Connections::new(config.accounts.unwrap_or_else(default_user)),
            role: Role::new(config.node_id.unwrap_or(node_id), replid, config.fence),
            persistence: Persistence::new(config.disk),
            memory: Memory::new(&settings),
            scripts: Scripts::default(),
            telemetry: Telemetry::default(),
            process: Process::new(run_id, config_path, tls),
            debug: DebugSwitches::default(),
            services: Services::default(),
            journal: Arc::default(),
            spool: Mutex::new(Rank::Leaf, SpoolState::default()),
            definitions: SharedDefinitions::default(),
            is_throttled: AtomicBool::new(false),
            is_staging: false,
            active: AtomicU64::new(0),
            clock_s: AtomicU32::new(0),
            notifies: AtomicBool::new(false),
            this: OnceLock::new(),
            table,
            settings,
        };
        node.apply_settings();
        node
    }

    /// Creates an empty node with the same commands and extensions.
    pub fn another(&self, settings: Arc<Settings>, disk: Arc<dyn Disk>, loops: usize) -> Node {
        let modules = self.data.extensions().modules();
        let config = NodeConfig { settings, loops, disk, modules, ..NodeConfig::default() };
        let node = Node::with_config(self.table.clone(), config);
        node.enter_cluster_of(self);
        node
    }

    /// Creates a staging node for building a dataset. It makes no changes on its own and emits no effects.
    pub fn staging_node(&self) -> Node {
        let disk = Arc::clone(self.persistence.disk());
        let mut node = self.another(Arc::clone(&self.settings), disk, 1);
        node.is_staging = true;
        node.memory.share_usage(&self.memory);
        node.role.log().set_mode(Mode::Proxy);
        node.derive_gates();
        node
    }

    /// Returns the settings.
    #[inline]
    pub fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }

    /// Returns the commands.
    #[inline]
    pub fn table(&self) -> &CommandTable {
        &self.table
    }

    /// Returns the dataset.
    #[inline]
    pub fn data(&self) -> &Data {
        &self.data
    }

    /// Returns the state that client connections share.
    #[inline]
    pub fn connections(&self) -> &Connections {
        &self.connections
    }

    /// Returns the role and the replication state.
    #[inline]
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Returns the state of snapshots and the append-only file.
    #[inline]
    pub fn persistence(&self) -> &Persistence {
        &self.persistence
    }

    /// Returns the state of memory management.
    #[inline]
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Returns the scripts and functions.
    #[inline]
    pub fn scripts(&self) -> &Scripts {
        &self.scripts
    }

    /// Returns the measurements.
    #[inline]
    pub fn telemetry(&self) -> &Telemetry {
        &self.telemetry
    }

    /// Returns the properties of the process.
    #[inline]
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Returns the switches that DEBUG sets.
    #[inline]
    pub fn debug(&self) -> &DebugSwitches {
        &self.debug
    }

    /// Returns the services of the surrounding server.
    #[inline]
    pub fn services(&self) -> &Services {
        &self.services
    }

    /// Returns whether this is a staging node.
    pub fn is_staging(&self) -> bool {
        self.is_staging
    }

    /// Starts or ends the state in which commands are rejected with `LOADING`.
    pub fn set_loading(&self, is_loading: bool) {
        self.data.loading().set_active(is_loading);
        self.derive_gates();
    }

    /// Sets the mailboxes of the event loops. Called once, at startup.
    pub fn set_mailboxes(self: &Arc<Node>, mailboxes: Vec<Arc<Mailbox>>) {
        let _first_wins = self.this.set(Arc::downgrade(self));
        self.connections.loops().set(mailboxes);
    }

    /// Returns a shared handle to the node, or `None` before the mailboxes are set.
    pub fn shared(&self) -> Option<Arc<Node>> {
        self.this.get()?.upgrade()
    }

    /// Returns whether keyspace notifications are enabled.
    #[inline]
    pub fn notifies(&self) -> bool {
        self.notifies.load(Ordering::Relaxed)
    }

    /// Returns whether keyspace notifications name the fields of hashes.
    #[inline]
    pub fn notifies_subkeys(&self) -> bool {
        self.telemetry.access_flags().enabled() & access_flags::SUBKEYS != 0
    }

    /// Returns the active admission checks. Costs one load.
    #[inline]
    pub fn active_gates(&self) -> u32 {
        let word = self.active.load(Ordering::Acquire) & u64::from(u32::MAX);
        u32::try_from(word).unwrap_or(u32::MAX)
    }

    /// Returns the access clock.
    #[inline]
    pub fn access_clock(&self) -> AccessClock {
        let word = self.clock_s.load(Ordering::Relaxed);
        let number = |value: i64| u32::try_from(value).unwrap_or(0);
        let counting = (word >> 31 != 0).then(|| match self.settings.maxmemory_policy.get() {
            MaxmemoryPolicy::AllkeysTinylfu | MaxmemoryPolicy::VolatileTinylfu => {
                Counting::Tiny(self.memory.tinylfu().ticks())
            }
            _ => Counting::Lfu(Lfu {
                log_factor: number(self.settings.lfu_log_factor.get()),
                decay_minutes: number(self.settings.lfu_decay_time.get()),
            }),
        });
        AccessClock::new(word & 0x7fff_ffff, counting)
    }

    /// Returns the access clock if the eviction policy uses it. Snapshots then include idle times or frequencies.
    pub fn snapshot_clock(&self) -> Option<AccessClock> {
        let policy = self.settings.maxmemory_policy.get().as_str();
        ["lru", "lrm", "lfu"]
            .iter()
            .any(|suffix| policy.ends_with(suffix))
            .then(|| self.access_clock())
    }

    /// Applies the settings and the time to admission checks, clocks and limits. This is cheap, and is called after
    /// `CONFIG SET` and 10 times per second.
    pub fn apply_settings(&self) {
        let settings = &self.settings;
        let now_s = access::seconds(base::clock::unix());
        let lfu = settings.maxmemory_policy.get().as_str().ends_with("lfu");
        self.clock_s.store(now_s | u32::from(lfu) << 31, Ordering::Relaxed);
        self.update_data_limit();
        if settings.maxmemory.get() > 0 {
            self.memory.usage().confirm();
        }
        let events = settings.notify_keyspace_events.get();
        let has = |class: u8| events.contains(&class);
        let has_subkeys = SUBKEY_CHANNELS.iter().copied().any(has);
        let notifies = has(b'K') || has(b'E') || has_subkeys;
        self.notifies.store(notifies, Ordering::Relaxed);
        self.telemetry.access_flags().set(access_flags::MISSES, notifies && has(b'm'));
        let reports_puts = notifies && b"noc".iter().copied().any(has);
        self.telemetry.access_flags().set(access_flags::PUTS, reports_puts);
        self.telemetry.access_flags().set(access_flags::SUBKEYS, has_subkeys);
        let is_lrm = settings.maxmemory_policy.get().as_str().ends_with("lrm");
        self.telemetry.access_flags().set(access_flags::WRITES_ONLY, is_lrm);
        self.telemetry
            .access_flags()
            .set(access_flags::HOT_KEYS, self.telemetry.hotkeys().is_active());
        self.telemetry.access_flags().set(access_flags::COLD_VALUES, settings.has_tier());
        let counts_slots = self.data.slots().is_on() && settings.cluster_slot_stats_enabled.get();
        self.telemetry.access_flags().set(access_flags::SLOTS, counts_slots);
        let examines =
            !self.data.slots().is_on() && settings.cluster_compatibility_sample_ratio.get() > 0;
        self.telemetry.access_flags().set(access_flags::COMPATIBILITY, examines);
        self.connections.tracking().limit(
            &self.settings,
            self.connections.clients(),
            self.connections.loops(),
        );
        self.derive_gates();
    }

    /// Recomputes the admission checks, and wakes the event loops if they have changed. The function that changes an input
    /// calls this. Concurrent calls are safe: a result computed from older inputs never persists.
    pub(crate) fn derive_gates(&self) {
        let mut before = self.active.load(Ordering::Acquire);
        loop {
            // The counter changes even if the checks do not. A concurrent call that has read older inputs then fails
            // its exchange and computes again, instead of overwriting this result.
            let count = (before >> 32).wrapping_add(1) << 32;
            let after = count | u64::from(self.compute_gates());
            match self.active.compare_exchange(before, after, Ordering::AcqRel, Ordering::Acquire) {
                // The shift drops the counter, so this compares only the checks.
                Ok(_) if before << 32 == after << 32 => return,
                Ok(_) => return self.connections().loops().wake(),
                Err(newer) => before = newer,
            }
        }
    }

    fn compute_gates(&self) -> u32 {
        let settings = &self.settings;
        let of_role = self.role_gates() | when(self.is_staging, gates::MUTE);
        let of_origin = when(settings.import_mode.get(), gates::IMPORT_MODE)
            | when(settings.import_exclusive.get(), gates::IMPORT_EXCLUSIVE)
            | when(self.services.change_listener().is_some(), gates::RECORDING)
            | when(self.is_memory_limited(), gates::LIMITED);
        let is_busy = self.scripts.long_scripts().is_late() && settings.busy_reply_to_all.get();
        of_role
            | when(of_role & gates::MUTE == 0, of_origin)
            | when(self.data.slots().is_on(), gates::SLOTS)
            | when(self.data.slots().is_on() || settings.has_endpoint(), gates::ENDPOINT)
            | when(settings.tier_offload_all.get(), gates::LIMITED)
            | when(self.clients_limit().is_some(), gates::CLIENTS)
            | when(is_busy, gates::BUSY)
            | when(self.client_access() != ClientAccess::Open, gates::CATCHING_UP)
            | when(!self.connections.accounts().readiness.is_ready(), gates::USERS)
            | when(self.data().is_loading(), gates::LOADING)
    }

    /// Sets or clears the error of the append-only file for which writes are rejected.
    pub fn set_append_error(&self, error: Option<String>) {
        if self.persistence.append_only().set_error(error) {
            self.derive_gates();
        }
    }

    /// Records the end of the save in progress. Writes are rejected or accepted again before a client can see that end.
    pub fn finish_save(&self, outcome: SaveOutcome) {
        self.persistence.saves().set_status(outcome);
        self.derive_gates();
        self.persistence.saves().finish(outcome);
    }

    /// Resets the statistics of all parts, for `CONFIG RESETSTAT`.
    pub fn reset_stats(&self) {
        self.telemetry.stats().reset();
        self.data.slots().usages.reset();
        self.scripts.cache().evicted.reset();
        self.memory.lazyfree().reset();
        self.memory.defrag().reset();
        self.memory.process().reset();
        self.connections.clients().reset_stats();
        self.persistence.reset_stats();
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

    /// Returns the records of the [definitions that regions share](crate::definitions).
    pub fn definitions(&self) -> &SharedDefinitions {
        &self.definitions
    }

    /// Returns the [journal](crate::journal).
    #[inline]
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// Makes the writes of clients wait for the change listener, or resumes them.
    pub fn set_throttled(&self, is_throttled: bool) {
        // The wake-up follows the store, and its mailbox lock orders the two for the event loops.
        if self.is_throttled.swap(is_throttled, Ordering::Relaxed) && !is_throttled {
            self.connections().loops().wake();
        }
    }

    /// Returns whether the writes of clients must wait.
    pub fn is_full(&self) -> bool {
        self.has_full_buffers() || self.is_throttled.load(Ordering::Relaxed)
    }

    /// Returns whether writes must wait for the append-only file, a snapshot's spool file or an index to catch up.
    pub(crate) fn has_full_buffers(&self) -> bool {
        self.role.log().is_full()
            || self.persistence.append_only().awaits_rewrite()
            || self.persistence.snapshot_queues().are_full()
            || self.has_index_backlog()
    }

    /// Passes new log data to the AOF writer and to replicas. Writers call this once per event loop iteration, not per
    /// write, and without holding a lock.
    pub fn flush_log(&self) {
        let has_woken = self.role.log().wake_reader();
        if let Some(replication) = self.services.replication() {
            replication.flush_log();
        }
        if has_woken {
            // On a single core, this lets the writer finish so that replies go out in the same iteration.
            std::thread::yield_now();
        }
    }

    /// Publishes a keyspace event according to `notify-keyspace-events`.
    pub(crate) fn notify_keyspace(&self, notification: &Notification) {
        if notification.db.kind() != DbKind::Client {
            return;
        }
        let classes = self.settings.notify_keyspace_events.get();
        self.connections.pubsub().notify_keyspace(
            self.connections.loops(),
            &classes,
            notification,
            !self.role().is_local_replica(),
        );
    }

    /// Prepares the calling thread to write a snapshot: pins it to the CPUs in `list`, or those of the event loops, and
    /// requests the time slices of background work.
    pub fn place_saver(&self, list: &Text) {
        placement::place(&[list, &self.settings.server_cpulist]);
        self.services().take_slices(Slices::Background);
    }
}

/// A guard for an operation that must not be interrupted. On a panic, it marks the node as failed before the shards are
/// unlocked, so that no write builds on a partial change.
pub(crate) struct PanicGuard<'a> {
    node: &'a Node,
    /// The name of the operation.
    name: &'a str,
    /// The operation may have started to change data.
    pub(crate) changes: Cell<bool>,
}

impl<'a> PanicGuard<'a> {
    #[inline]
    pub(crate) fn new(node: &'a Node, name: &'a str, changes: bool) -> PanicGuard<'a> {
        PanicGuard { node, name, changes: Cell::new(changes) }
    }
}

impl Drop for PanicGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        #[cold]
        fn fail(node: &Node, name: &str) {
            node.fail(&format!("{name} panicked"));
        }
        if self.changes.get() && std::thread::panicking() {
            fail(self.node, self.name);
        }
    }
}
