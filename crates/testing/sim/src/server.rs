//! A simulated server: the production engine and replication state machines, driven by events instead of threads.

use crate::digest::Digest;
use crate::lossless::RoleChanges;
use crate::replication::{IncomingSnapshot, OutgoingSnapshot};
use crate::session::Connection;
use crate::setup::{SERVER_PORT, host_name, host_of};
use crate::traffic::Part;
use crate::world::World;
use base::{HostPort, Millis, Offset, RunId};
use conf::Settings;
use engine::args::OwnedRequest;
use engine::connections::client::Origin;
use engine::connections::mailbox::Mailbox;
use engine::context::Outcome;
use engine::data::key_location::KeyLocation;
use engine::pipeline::{Worker, prepare};
use engine::{CommandTable, Node, NodeConfig, Session};
use keyspace::KeyObserver;
use oplog::Reader;
use persist::append_only::SteppedWriter;
use psync::primary::SnapshotScanId;
use psync::{Primary, Replica};
use replication::stream::Stream;
use replication::{history, settings, status};
use sentinel::start::DatasetHeader;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// The number of initial keys in a group, which are never deleted.
pub(crate) const BASE_KEYS: u64 = 20;

static COMMANDS: LazyLock<CommandTable> =
    LazyLock::new(|| CommandTable::new(&commands::all(), &[]));

/// The state that the server's threads would own.
pub(crate) struct Threads<'n> {
    event_loop: Worker<'n>,
    pub(crate) link: Stream<'n>,
}

self_cell::self_cell!(
    /// A node with the workers that borrow it.
    pub(crate) struct Engine {
        owner: Arc<Node>,
        #[not_covariant]
        dependent: Threads,
    }
);

/// The in-memory state of a node's server.
pub(crate) struct Server {
    pub(crate) engine: Engine,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) digest: Arc<Digest>,
    /// The description of the files that were loaded, for the startup check.
    pub(crate) loaded: DatasetHeader,
    pub(crate) writer: Option<SteppedWriter>,
    /// When the AOF writer runs next on its own, on the node's clock.
    pub(crate) writer_due: Option<Millis>,
    /// The end of the log at the last flush, or `None` if another flush is needed anyway.
    pub(crate) flushed: Option<Offset>,
    pub(crate) is_flush_planned: bool,
    pub(crate) is_rewrite_planned: bool,
    /// The number of changes at the last save.
    pub(crate) saved_changes: u64,
    pub(crate) primary: Primary,
    pub(crate) replica: Replica,
    /// The node that the replica state machine replicates from.
    pub(crate) follows: Option<usize>,
    pub(crate) role_changes: Arc<RoleChanges>,
    pub(crate) link: Option<u64>,
    /// Input from the primary that the state machine is not ready to accept.
    pub(crate) inbox: Vec<u8>,
    pub(crate) loading: Option<IncomingSnapshot>,
    pub(crate) next_token: u64,
    pub(crate) clients: BTreeMap<u64, Connection>,
    /// Input from each replica that does not form a complete command yet.
    pub(crate) replica_input: BTreeMap<u64, Vec<u8>>,
    /// The log readers of online replicas, by connection.
    pub(crate) readers: BTreeMap<u64, Reader>,
    /// Log readers at the snapshot point, for replicas that are receiving a snapshot.
    pub(crate) waiting: BTreeMap<u64, Reader>,
    pub(crate) sending: BTreeMap<u64, OutgoingSnapshot>,
    pub(crate) snapshots: BTreeMap<SnapshotScanId, Vec<u8>>,
    pub(crate) armed: Option<Millis>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("follows", &self.follows).finish_non_exhaustive()
    }
}

impl Server {
    /// Creates an empty server.
    fn new(config: NodeConfig) -> Server {
        let node = Arc::new(Node::with_config(COMMANDS.clone(), config));
        let (mailbox, digest) = (Arc::new(Mailbox::new(Box::new(|| ()))), Arc::<Digest>::default());
        node.set_mailboxes(vec![Arc::clone(&mailbox)]);
        node.attach_fence();
        node.data().keyspace.add_observer(&(Arc::clone(&digest) as Arc<dyn KeyObserver>));
        let history = node.role().replication.state().history;
        Server {
            primary: Primary::new(settings::of_primary(&node), history),
            replica: Replica::new(settings::of_replica(&node)),
            engine: Engine::new(node, |node| {
                let worker = || Worker::new(node).expect("a node has slots for two workers");
                Threads { event_loop: worker(), link: Stream::new(worker()) }
            }),
            mailbox,
            digest,
            loaded: DatasetHeader::default(),
            writer: None,
            writer_due: None,
            flushed: None,
            is_flush_planned: false,
            is_rewrite_planned: false,
            saved_changes: 0,
            follows: None,
            role_changes: Arc::default(),
            link: None,
            inbox: Vec::new(),
            loading: None,
            next_token: 0,
            clients: BTreeMap::new(),
            replica_input: BTreeMap::new(),
            readers: BTreeMap::new(),
            waiting: BTreeMap::new(),
            sending: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            armed: None,
        }
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        self.engine.borrow_owner()
    }

    /// Returns the replication ID and the end of the log.
    pub(crate) fn position(&self) -> (RunId, Offset) {
        let role = self.node().role();
        (role.replication.state().history.replid, role.log.end())
    }

    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        let location = KeyLocation::of(key);
        self.node().data().keyspace.lock(location.shard()).find(0, location.hash, key).is_some()
    }

    /// Returns the sorted keys that start with `prefix`.
    pub(crate) fn keys(&self, prefix: &[u8]) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        self.node().data().keyspace.each_shard(|_, shard| {
            let all = shard.dbs().flat_map(|(_, db)| db.iter()).map(keyspace::Entry::key);
            keys.extend(all.filter(|key| key.starts_with(prefix)).map(<[u8]>::to_vec));
        });
        keys.sort_unstable();
        keys
    }

    /// Runs a request as an event loop does, and appends its reply to `out`.
    pub(crate) fn execute(
        &mut self,
        session: &mut Session,
        arguments: &[Vec<u8>],
        out: &mut Vec<u8>,
    ) -> Outcome {
        let owned = OwnedRequest::from_arguments(arguments.iter().map(Vec::as_slice));
        self.engine.with_dependent_mut(|node, Threads { event_loop, .. }| {
            let prepared = prepare(node.table(), owned.request());
            event_loop.enter();
            let outcome = event_loop.execute(session, &prepared, owned.request(), out);
            event_loop.leave();
            outcome
        })
    }

    /// Publishes the status of both state machines to the engine, for INFO.
    pub(crate) fn publish_status(&self, now: Millis) {
        let (node, role) = (self.node(), self.node().role());
        role.replication.publish_link(status::link(node, &self.replica, now));
        let rows = self.primary.rows(now).into_iter();
        let rows = rows.map(|row| status::replica(row, role.log.end(), true)).collect();
        role.replication.publish_replicas(rows, Vec::new(), Vec::new(), 0);
    }
}

impl World {
    /// Returns the server of a running node.
    pub(crate) fn server(&mut self, node: usize) -> &mut Server {
        self.simulation.set_time(self.time_at(node));
        self.nodes[node].server.as_mut().expect("only running nodes get events")
    }

    /// Starts a server process, which loads its files.
    pub(crate) fn start_server(&mut self, node: usize) {
        self.simulation.set_time(self.time_at(node));
        let disk = &self.nodes[node].disk;
        let (identity, disk) = (disk.identity, Arc::new(disk.files.clone()));
        let (settings, node_id) = (Arc::new(self.settings(node)), Some(identity.node));
        let config = NodeConfig { settings, node_id, disk, ..NodeConfig::default() };
        self.nodes[node].server = Some(Server::new(config));
        self.load_files(node);
        let server = self.server(node);
        history::restart(server.node(), identity.group, identity.epoch);
        let history = server.node().role().replication.state().history;
        server.primary = Primary::new(settings::of_primary(server.node()), history);
    }

    fn settings(&self, node: usize) -> Settings {
        let (settings, setup) = (Settings::default(), &self.setup);
        let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        settings.replica_announce_ip.set(host_name(node).as_bytes().into());
        settings.repl_timeout.set(number(setup.repl_timeout.0 / 1000));
        settings.repl_backlog_size.set(number(setup.backlog_bytes));
        settings.repl_diskless_sync.set(setup.diskless);
        settings.repl_diskless_sync_delay.set(number(setup.diskless_delay_s));
        settings.dual_channel_replication_enabled.set(false);
        setup.persistence.configure(&settings);
        settings
    }

    /// Makes the server start listening in the given role.
    pub(crate) fn start_listening(&mut self, node: usize, follows: Option<usize>) {
        self.nodes[node].starting = None;
        self.nodes[node].listening = true;
        self.trace.note(self.now, format_args!("node {node} serves, follows {follows:?}"));
        let now = self.time_at(node);
        let engine = self.server(node).node();
        if let Some(primary) = follows {
            let primary = HostPort::new(host_name(primary), SERVER_PORT);
            engine.change_role(&engine.data().keyspace.global_lock.exclusive(), Some(primary));
            self.adopt_role(node);
        } else {
            engine.role().fence.request_recheck(now);
            self.nodes[node].disk.follows = None;
            self.sentinel_turn(node);
        }
        self.server_turn(node);
    }

    /// Passes a role change of the engine on to the replica state machine.
    pub(crate) fn adopt_role(&mut self, node: usize) {
        if self.is_lossless() {
            return self.adopt_voter_role(node);
        }
        let server = self.server(node);
        let primary = server.node().role().replication.state().primary.clone();
        if server.follows != primary.and_then(|primary| host_of(&primary.host)) {
            self.restart_link(node);
        }
    }

    /// Makes the replica state machine replicate from the engine's primary, or stop.
    pub(crate) fn restart_link(&mut self, node: usize) {
        let now = self.time_at(node);
        let server = self.server(node);
        // A voter without a primary has the port 0.
        let primary = server.node().role().replication.state().primary.clone();
        let primary = primary.filter(|primary| primary.port != 0);
        let follows = primary.as_ref().and_then(|primary| host_of(&primary.host));
        server.follows = follows;
        history::follow(server.engine.borrow_owner(), &mut server.replica, now, primary);
        self.trace.note(self.now, format_args!("node {node} follows {follows:?}"));
        self.save_identity(node);
        self.perform_replication(node);
    }

    /// Makes the node's group and epoch durable.
    pub(crate) fn save_identity(&mut self, node: usize) {
        self.nodes[node].disk.identity = self.server(node).node().role().identity();
    }

    /// Runs a write that no client has sent.
    pub(crate) fn originate(&mut self, node: usize, arguments: &[Vec<u8>]) {
        let server = self.server(node);
        let mut session = Session::new(server.node().connect(Origin::default()));
        server.execute(&mut session, arguments, &mut Vec::new());
        server.node().connections().clients.remove(session.info.id);
        self.note_contents(node);
        self.server_turn(node);
    }

    /// Checks that the node has the same data as other nodes had at this offset of the replication history.
    pub(crate) fn note_contents(&mut self, node: usize) {
        let server = self.server(node);
        let ((replid, offset), digest) = (server.position(), server.digest.sum());
        if let Err(what) = self.ledger.note_contents(node, replid, offset, digest) {
            self.violate(what);
        }
    }

    /// Writes the initial keys of the group.
    pub(crate) fn seed_data(&mut self, node: usize) {
        let pair = |number| [format!("base:{number}").into_bytes(), b"0".to_vec()];
        let mut arguments = vec![b"MSET".to_vec()];
        arguments.extend((0..BASE_KEYS).flat_map(pair));
        self.originate(node, &arguments);
    }

    /// Performs a server's pending work and schedules its timer. Called after every event.
    pub(crate) fn server_turn(&mut self, node: usize) {
        if self.nodes[node].server.is_none() {
            return;
        }
        self.adopt_voter_role(node);
        self.deliver_mail(node);
        self.perform_replication(node);
        self.plan_flush(node);
        if self.is_lossless() {
            self.report_durable(node);
            self.release_committed(node);
        }
        self.release_replies(node);
        self.arm(node, Part::Server);
    }
}
