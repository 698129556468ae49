//! The replication driver: connects the state machines of `psync` to a node's sockets.
//!
//! There are two threads, and each owns one state machine. The *link* thread replicates from the primary: it connects,
//! starts snapshot loads, and applies the stream. The *replicas* thread serves this node's replicas: it receives
//! acknowledgements, creates the snapshot points of full syncs, and streams the log unless the writing thread has
//! already sent it ([`Handle::flush_log`]). Snapshot loads and snapshot scans run on separate threads, which report
//! their results. All other threads reach the two through mailboxes ([`Shared`]), which never block the caller.
//!
//! Invariants:
//! - The link thread changes data only within a request batch or under the exclusive keyspace lock, and only after
//!   checking there that its *role generation* is current. [`Handle::follow`] is called under the exclusive keyspace
//!   lock and starts the next generation, so no data from an old primary is applied after a promotion.
//! - On a replica, the end of the log is the applied offset; both advance together.
//! - The log and the replication history are replaced together under the lock of `node.role().replication()`. Log data is sent
//!   to a replica only after checking that the history is still the one announced to that replica.
//! - No thread waits for a replica unless `repl-throttle-writes` is enabled. Data that a replica has not read stays in
//!   the log, up to the output limit of the class `replica`.

mod checksums;
mod disk_backlog;
pub mod history;
mod identity;
mod inbound;
mod outbound;
mod parallel;
pub mod settings;
mod spill;
pub mod status;
pub mod stream;
#[cfg(test)]
mod tests;

use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use base::{HostPort, Millis};
use disk_backlog::DiskBacklog;
use engine::Node;
use engine::connections::session::ReplicaHandshake;
use engine::process::placement::{Slices, place};
use engine::services::{ReplicationService, SaveIdentityError};
pub use identity::Identity;
use net::wake::Wake;
use psync::Level;
use rustix::process::{Signal, getpid, kill_process};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, io, thread};
use transport::Socket;

/// A thread's mailbox. Its size is bounded by the sources of its messages: connections, role changes and snapshots in
/// progress.
struct Inbox<T> {
    messages: Mutex<VecDeque<T>>,
    wake: Wake,
}

impl<T> Inbox<T> {
    fn new() -> io::Result<Inbox<T>> {
        Ok(Inbox { messages: Mutex::new(Rank::Mailbox, VecDeque::new()), wake: Wake::new()? })
    }

    fn send(&self, message: T) {
        self.messages.lock().push_back(message);
        self.wake.wake();
    }

    fn take(&self) -> VecDeque<T> {
        std::mem::take(&mut *self.messages.lock())
    }
}

/// State shared by the driver's threads.
struct Shared {
    node: Arc<Node>,
    /// The group and epoch that are on disk.
    identity: Mutex<Identity>,
    /// The role generation, which counts role changes. See the module documentation.
    /// A role change increments it under the exclusive keyspace lock, so a check stays valid only under that lock or
    /// within a request batch.
    role_generation: AtomicU64,
    /// Set with `Release` by [`Handle::stop`] before it wakes both threads, which load it with `Acquire` in each
    /// iteration.
    stopping: AtomicBool,
    /// The time until which both threads are paused, in milliseconds, or 0 if they are not paused.
    paused_until: AtomicU64,
    inbound: Inbox<inbound::Message>,
    outbound: Inbox<outbound::Message>,
    replicas: outbound::Replicas,
    disk_backlog: Arc<DiskBacklog>,
    /// The client ID of the link to the primary, or 0 if there is no link.
    link_client: AtomicU64,
}

impl Shared {
    fn new(node: Arc<Node>, identity: Identity) -> io::Result<Shared> {
        let announced = node.role().replication().state().history();
        let disk_backlog = Arc::new(DiskBacklog::new(Arc::clone(&node)));
        Ok(Shared {
            node,
            identity: Mutex::new(Rank::Leaf, identity),
            role_generation: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            paused_until: AtomicU64::new(0),
            inbound: Inbox::new()?,
            outbound: Inbox::new()?,
            replicas: outbound::Replicas::new(announced, Arc::clone(&disk_backlog)),
            disk_backlog,
            link_client: AtomicU64::new(0),
        })
    }

    fn save_identity(&self, identity: psync::Identity) -> Result<(), SaveIdentityError> {
        self.identity.lock().advance(identity.group, identity.epoch)
    }

    /// Stops the process until SIGCONT if a test has enabled DEBUG PAUSE-AFTER-FORK.
    fn stop_at_sync(&self) {
        if self.node.role().replication().stops_at_syncs.load(Ordering::Relaxed) {
            // A process is always permitted to signal itself.
            let _ = kill_process(getpid(), Signal::STOP);
        }
    }

    /// Starts an iteration of a thread, after sleeping if the server is paused.
    fn begin_iteration(&self) {
        let until = self.paused_until.load(Ordering::Acquire);
        if until > 0 {
            let left = Millis(until).since(base::clock::monotonic());
            thread::sleep(Duration::from_millis(left.0));
            // If this fails, the other thread has ended the pause, or a new one has started and must stay in effect.
            let _ =
                self.paused_until.compare_exchange(until, 0, Ordering::AcqRel, Ordering::Acquire);
        }
    }
}

/// The server's handle to the replication driver.
pub struct Handle {
    shared: Arc<Shared>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").finish_non_exhaustive()
    }
}

/// Starts the driver of `node`, which has loaded its data and has no primary yet.
///
/// # Errors
/// Returns an error if a thread cannot be started.
pub fn start(node: Arc<Node>, identity: Identity) -> io::Result<Arc<Handle>> {
    history::restart(&node, identity.group, identity.epoch);
    let shared = Arc::new(Shared::new(node, identity)?);
    let by_wait = Arc::clone(&shared);
    shared.node.role().replication().set_waker(Box::new(move || by_wait.outbound.wake.wake()));
    let by_file = Arc::clone(&shared);
    shared
        .node
        .persistence()
        .append_only()
        .set_waker(Box::new(move || by_file.inbound.wake.wake()));
    let link = spawn("repl-link", &shared, inbound::run)?;
    let replicas = spawn("repl-replicas", &shared, outbound::run)?;
    let threads = Mutex::new(Rank::Leaf, vec![link, replicas]);
    let handle = Arc::new(Handle { shared, threads });
    handle.shared.node.services().set_replication(handle.clone());
    Ok(handle)
}

fn spawn(
    name: &'static str,
    shared: &Arc<Shared>,
    body: impl FnOnce(&Arc<Shared>) + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    base::thread::spawn(name, OnPanic::ExitProcess, move || {
        net::take_slices(Slices::Short);
        place(&[&shared.node.settings().server_cpulist]);
        body(&shared);
    })
}

impl ReplicationService for Handle {
    fn follow(&self, primary: Option<HostPort>) {
        let role_generation = self.shared.role_generation.fetch_add(1, Ordering::AcqRel) + 1;
        self.shared.inbound.send(inbound::Message::Follow(primary, role_generation));
        self.shared.outbound.wake.wake();
    }

    fn save_identity(&self, identity: psync::Identity) -> Result<(), SaveIdentityError> {
        self.shared.save_identity(identity)
    }

    fn flush_log(&self) {
        self.shared.flush_log();
    }

    fn adopt_replica(&self, client: u64, facts: ReplicaHandshake, socket: Socket, unread: Vec<u8>) {
        self.shared.outbound.send(outbound::Message::Adopt { client, facts, socket, unread });
    }

    fn kill_link(&self, client: u64) {
        if self.shared.link_client.load(Ordering::Acquire) == client {
            self.shared.inbound.send(inbound::Message::Kill);
        } else {
            self.shared.outbound.send(outbound::Message::Kill(client));
        }
    }

    fn pause(&self, duration: Duration) {
        let duration = Millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
        let until = base::clock::monotonic() + duration;
        self.shared.paused_until.store(until.0, Ordering::Release);
    }

    fn settings_changed(&self) {
        self.shared.inbound.send(inbound::Message::Settings);
        self.shared.outbound.send(outbound::Message::Settings);
    }
}

impl Handle {
    /// Stops the driver's threads after the current contents of the log have been sent to the replicas.
    pub fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        // The link thread may be waiting in the middle of the stream.
        self.shared.role_generation.fetch_add(1, Ordering::AcqRel);
        self.shared.disk_backlog.stop();
        self.shared.inbound.wake.wake();
        self.shared.outbound.wake.wake();
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}

fn log_line(level: Level, text: &str) {
    match level {
        Level::Notice => tracing::info!("{text}"),
        Level::Warning => tracing::warn!("{text}"),
    }
}
