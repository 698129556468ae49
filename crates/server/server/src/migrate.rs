//! Sends keys to other servers for MIGRATE, on dedicated threads.
//!
//! Up to [`LANES_MAX`] threads (lanes) are started on demand. Each has its own connection cache, and a worker for the
//! second half of MIGRATE. A migration goes to the lane with the shortest queue, so an unresponsive target delays only
//! the migrations in the same lane, until its timeout.
//!
//! The replies to AUTH and SELECT are awaited before any key is sent, so that a key never ends up in the wrong
//! database. The same applies to INFO, if a key needs a different encoding for Valkey 9.
//!
//! The keys of a slot that migrates to a Redoubt node count as delivered only once its replicas have them. A failover of
//! the target would otherwise lose keys of any age.

use crate::target_replicas;
use base::lock::{Mutex, Rank};
use base::thread::{self, OnPanic};
use base::{HostPort, Millis};
use engine::Node;
use engine::data::migration::{Delivery, Migration, SerializedKey};
use engine::pipeline::Worker;
use keyspace::Slot;
use net::peer::{BlockingLink, LinkError, Peer};
use rdb::payload;
use resp::Value;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Maximum number of sender threads.
const LANES_MAX: usize = 4;
/// How long an idle connection is cached.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest WAIT on the target, after which its replicas are counted again.
const WAIT_STEP: Millis = Millis(100);

const CONNECTING: &str = "IOERR error or timeout connecting to the client";
const WRITING: &str = "IOERR error or timeout writing to target instance";
const READING: &str = "IOERR error or timeout reading to target instance";
const UNREPLICATED: &str = "IOERR error or timeout waiting for the replicas of the target instance. \
                            The keys remain on this node; retry with REPLACE";

/// The MIGRATE threads of a server.
#[derive(Debug)]
pub(crate) struct Migrator {
    node: Weak<Node>,
    lanes: Mutex<Vec<Lane>>,
}

#[derive(Debug)]
struct Lane {
    sender: Sender<Box<Migration>>,
    queued: Arc<AtomicUsize>,
}

impl Migrator {
    /// Creates the migrator without starting any threads.
    pub(crate) fn new(node: &Arc<Node>) -> Migrator {
        Migrator { node: Arc::downgrade(node), lanes: Mutex::new(Rank::Leaf, Vec::new()) }
    }

    /// Queues a migration.
    ///
    /// # Errors
    /// Returns the migration if no thread is available.
    pub(crate) fn begin(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        let mut lanes = self.lanes.lock();
        let is_idle = |lane: &Lane| lane.queued.load(Ordering::Acquire) == 0;
        if lanes.len() < LANES_MAX
            && !lanes.iter().any(is_idle)
            && let Some(node) = self.node.upgrade()
        {
            let index = lanes.len();
            lanes.extend(start(node, index));
        }
        let free = lanes.iter().min_by_key(|lane| lane.queued.load(Ordering::Acquire));
        let Some(lane) = free else { return Err(migration) };
        lane.queued.fetch_add(1, Ordering::AcqRel);
        lane.sender.send(migration).map_err(|refused| refused.0)
    }
}

fn start(node: Arc<Node>, index: usize) -> Option<Lane> {
    let (sender, jobs) = channel();
    let queued = Arc::new(AtomicUsize::new(0));
    let lane = Lane { sender, queued: Arc::clone(&queued) };
    let body = move || {
        let Some(mut worker) = Worker::new(&node) else {
            return tracing::error!(
                "Cannot start a MIGRATE thread: all worker slots are in use. \
                 This is a bug; please report it."
            );
        };
        serve(&mut worker, &jobs, &queued);
    };
    let started = thread::spawn(&format!("migrate-{index}"), OnPanic::ExitProcess, body);
    if let Err(error) = &started {
        tracing::warn!("Cannot start a MIGRATE thread: {error}");
    }
    started.is_ok().then_some(lane)
}

/// Runs migrations until the channel is closed.
fn serve(worker: &mut Worker<'_>, jobs: &Receiver<Box<Migration>>, queued: &AtomicUsize) {
    let mut cached = Connections::default();
    loop {
        match jobs.recv_timeout(IDLE_TIMEOUT) {
            Ok(migration) => {
                let delivered = catch_unwind(AssertUnwindSafe(|| {
                    // The target must not get data that a failover can still undo.
                    let tenure = migration.waiting.client.held_tenure();
                    if !worker.node().await_commit(tenure) {
                        return Delivery::failed(
                            "MASTERDOWN The keys to migrate could not be committed",
                        );
                    }
                    cached.deliver(worker.node(), &migration)
                }));
                let delivery = delivered.unwrap_or_else(|_| Delivery::failed(READING));
                cached.publish(worker.node());
                worker.enter();
                worker.finish_migration(&migration, delivery);
                worker.leave();
                queued.fetch_sub(1, Ordering::AcqRel);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        cached.forget_idle();
        cached.publish(worker.node());
    }
}

/// The host, port and credentials of a connection.
type Endpoint = (String, u16, Option<(Option<Vec<u8>>, Vec<u8>)>);

struct CachedConnection {
    link: BlockingLink,
    db: i64,
    /// Whether the target is Valkey 9 or later; `None` until this is needed.
    is_valkey: Option<bool>,
    used_at: Millis,
}

/// The connections of a lane.
#[derive(Default)]
struct Connections {
    open: HashMap<Endpoint, CachedConnection>,
    /// The number of connections last reported to the node.
    published: usize,
}

/// An error that stops a delivery.
#[derive(Debug, PartialEq, Eq)]
enum Failure {
    /// The connection failed for this reason; a new connection may succeed.
    Lost(&'static str),
    /// A retry would fail in the same way.
    Final(String),
}

fn target_error(text: &str) -> String {
    format!("ERR Target instance replied with error: {text}")
}

fn writing(error: &LinkError) -> Failure {
    lost(error, WRITING)
}

fn reading(error: &LinkError) -> Failure {
    lost(error, READING)
}

fn lost(error: &LinkError, text: &'static str) -> Failure {
    match error {
        LinkError::TimedOut => Failure::Final(text.to_owned()),
        _ => Failure::Lost(text),
    }
}

impl Connections {
    /// Updates the node's count of cached connections.
    fn publish(&mut self, node: &Node) {
        let before = std::mem::replace(&mut self.published, self.open.len());
        node.telemetry()
            .stats()
            .migrate_sockets
            .replace_share(before as u64, self.published as u64);
    }

    fn forget_idle(&mut self) {
        let now = base::clock::monotonic();
        let idle_timeout_ms = u64::try_from(IDLE_TIMEOUT.as_millis()).unwrap_or(u64::MAX);
        self.open.retain(|_, cached| now.since(cached.used_at).0 < idle_timeout_ms);
    }

    /// Sends the keys, and returns which of them the target accepted.
    fn deliver(&mut self, node: &Node, migration: &Migration) -> Delivery {
        let mut delivery = Delivery::default();
        let target = &migration.target;
        let named = HostPort::new(target.host.clone(), target.port);
        let port =
            node.data().slots().routes().migrate_ports.get(&named).copied().unwrap_or(target.port);
        let peer = (named.host, port, target.login.clone());
        // In a cluster, the target does not own the slot yet.
        let verb: &[u8] = if node.data().slots().is_on() { b"RESTORE-ASKING" } else { b"RESTORE" };
        let needs_replicas = importing_replicas(node, migration) > 0;
        let known = self.open.remove(&peer);
        let was_cached = known.is_some();
        let mut result = self.attempt(node, &peer, known, migration, verb, &mut delivery);
        // The target may have closed a cached connection. Retry if nothing was delivered.
        if was_cached && matches!(result, Err(Failure::Lost(_))) && delivery == Delivery::default()
        {
            result = self.attempt(node, &peer, None, migration, verb, &mut delivery);
        }
        // Only a successful attempt caches its connection.
        if needs_replicas && let Some(mut cached) = self.open.remove(&peer) {
            result = await_replicas(node, &mut cached.link, migration);
            if result.is_ok() {
                self.open.insert(peer, cached);
            }
        }
        if let Err(failure) = result {
            if needs_replicas {
                delivery.taken.clear();
            }
            delivery.error = Some(match failure {
                Failure::Lost(text) => text.to_owned(),
                Failure::Final(text) => text,
            });
        }
        delivery
    }

    fn attempt(
        &mut self,
        node: &Node,
        peer: &Endpoint,
        cached: Option<CachedConnection>,
        migration: &Migration,
        verb: &[u8],
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        let target = &migration.target;
        let timeout = target.timeout;
        let mut cached = match cached {
            Some(cached) => cached,
            None => connect(node, &peer.0, peer.1, timeout)?,
        };
        let link = &mut cached.link;
        link.set_timeout(timeout);
        // Authenticate every time, because the password may no longer be valid.
        match &target.login {
            Some((Some(user), password)) => call_checked(link, &[b"AUTH", user, password])?,
            Some((None, password)) => call_checked(link, &[b"AUTH", password])?,
            None => {}
        }
        if cached.db != target.db {
            call_checked(link, &[b"SELECT", target.db.to_string().as_bytes()])?;
            cached.db = target.db;
        }
        let differs = |serialized: &SerializedKey| payload::differs_for_valkey(&serialized.payload);
        if cached.is_valkey.is_none() && migration.serialized_keys.iter().any(differs) {
            cached.is_valkey = Some(is_valkey(link)?);
        }
        let mut encoder = rdb::Encoder::new(true).with_dialect(rdb::Dialect::Valkey);
        for serialized in &migration.serialized_keys {
            let ttl = serialized.ttl_ms.to_string();
            let is_theirs = cached.is_valkey == Some(true) && differs(serialized);
            let converted =
                is_theirs.then(|| payload::for_valkey(&mut encoder, &serialized.payload)).flatten();
            let payload = converted.as_ref().unwrap_or(&serialized.payload);
            let mut arguments = vec![verb, &*serialized.key, ttl.as_bytes(), payload];
            arguments.extend(target.replace.then_some(&b"REPLACE"[..]));
            link.send(&arguments).map_err(|error| writing(&error))?;
        }
        persist::snapshot::report_reduced_streams("A MIGRATE request", encoder.reduced_streams());
        link.flush().map_err(|error| writing(&error))?;
        for serialized in &migration.serialized_keys {
            let reply = link.receive().map_err(|error| reading(&error))?;
            match reply.as_error() {
                Some(text) if delivery.error.is_none() => {
                    delivery.error = Some(target_error(&text));
                }
                Some(_) => {}
                None => delivery.taken.push(serialized.key.clone()),
            }
        }
        cached.used_at = base::clock::monotonic();
        self.open.insert(peer.clone(), cached);
        Ok(())
    }
}

fn connect(
    node: &Node,
    host: &str,
    port: u16,
    timeout: Millis,
) -> Result<CachedConnection, Failure> {
    let to = HostPort::new(host, port);
    let options = Peer::Migrate.options(node, timeout);
    let link = BlockingLink::connect(&to, options).map_err(|error| match error {
        LinkError::Resolve(_) | LinkError::TlsConfig(_) => Failure::Final(CONNECTING.to_owned()),
        // Redis notices a failed connection attempt only when it writes.
        _ => Failure::Final(WRITING.to_owned()),
    })?;
    Ok(CachedConnection { link, db: 0, is_valkey: None, used_at: base::clock::monotonic() })
}

/// Returns the number of replicas that should have the keys before this node deletes them, according to the cluster bus.
fn importing_replicas(node: &Node, migration: &Migration) -> usize {
    let cluster = node.services().cluster().filter(|_| !migration.target.copy);
    let first = migration.serialized_keys.first();
    cluster
        .zip(first)
        .map_or(0, |(cluster, first)| cluster.importing_replicas(Slot::of(&first.key).0))
}

/// Waits until the connected replicas of the target have acknowledged the keys or have failed.
fn await_replicas(
    node: &Node,
    link: &mut BlockingLink,
    migration: &Migration,
) -> Result<(), Failure> {
    let timeout = migration.target.timeout;
    let started = base::clock::monotonic();
    let step_ms = (timeout.0 / 2).clamp(1, WAIT_STEP.0).to_string();
    // The login of MIGRATE requires no command other than RESTORE-ASKING.
    let is_unavailable = |reply: &Value| {
        reply.as_error().is_some_and(|text| {
            text.starts_with("NOPERM") || text.starts_with("ERR unknown command")
        })
    };
    loop {
        let expected = importing_replicas(node, migration);
        let info = link.call(&target_replicas::QUERY).map_err(|error| reading(&error))?;
        let required = expected.min(target_replicas::count_online(&info));
        // WAIT also fails if the target has become a replica since it accepted the keys.
        let reply = link
            .call(&["WAIT", &required.to_string(), &step_ms])
            .map_err(|error| reading(&error))?;
        match reply {
            Value::Integer(count)
                if usize::try_from(count).is_ok_and(|count| count >= required) =>
            {
                return Ok(());
            }
            Value::Integer(_) if base::clock::monotonic().since(started) < timeout => {}
            _ if is_unavailable(&reply) => return Ok(()),
            _ => return Err(Failure::Final(UNREPLICATED.to_owned())),
        }
    }
}

/// Returns whether the server is Valkey 9 or later. A server that reports no Valkey version is treated as Redis.
fn is_valkey(link: &mut BlockingLink) -> Result<bool, Failure> {
    /// The INFO field that only Valkey has, and the first version with its own encoding.
    const FIELD: &str = "valkey_version:";
    const VERSION_MIN: u32 = 9;
    link.send(&[&b"INFO"[..], b"server"]).and_then(|()| link.flush()).map_err(|e| writing(&e))?;
    let reply = link.receive().map_err(|error| reading(&error))?;
    let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned();
    let version = text.lines().find_map(|line| line.strip_prefix(FIELD)?.split('.').next());
    Ok(version.and_then(|version| version.parse::<u32>().ok()).is_some_and(|v| v >= VERSION_MIN))
}

/// Sends a request that must succeed before any key is sent.
fn call_checked(link: &mut BlockingLink, arguments: &[&[u8]]) -> Result<(), Failure> {
    link.send(arguments).and_then(|()| link.flush()).map_err(|error| writing(&error))?;
    let reply = link.receive().map_err(|error| reading(&error))?;
    match reply.as_error() {
        Some(text) => Err(Failure::Final(target_error(&text))),
        None => Ok(()),
    }
}
