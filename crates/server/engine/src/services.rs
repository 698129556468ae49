//! The services that the engine requires from the surrounding server.

use crate::blocking::Waiter;
use crate::forward::Forward;
use crate::migration::Migration;
use crate::placement::Slices;
use crate::session::{ReplicaHandshake, Session};
use base::{HostPort, RunId};
use cluster::wire::Publication;
use cluster::{Client, SlotSet};
use conf::{RewriteContext, ServerAction};
use keyspace::Exclusive;
use resp::Value;
use std::any::Any;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use transport::Socket;

/// The options of `SHUTDOWN`.
#[derive(Clone, Debug, Default)]
pub struct ShutdownRequest {
    /// SAVE or NOSAVE; neither means "if there are save rules".
    pub save: Option<bool>,
    /// Do not wait for replicas.
    pub now: bool,
    /// Continue even if saving fails.
    pub force: bool,
    /// The requesting client and its event loop, which are notified on failure.
    pub asked_by: Option<(u64, usize)>,
}

/// A guard that locks data files against other servers until it is dropped.
pub type DataLock = Arc<dyn Any + Send + Sync>;

/// Data files that only one server may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    /// The snapshot.
    Snapshot,
    /// The append-only file.
    AppendOnly,
}

/// The services that the engine requires from the surrounding server.
pub trait Services: Send + Sync {
    /// Handles a role change: replicates from `primary`, or stops replicating.
    fn follow(&self, primary: Option<HostPort>);
    /// Makes the node's group and epoch durable. Blocks until they are.
    ///
    /// # Errors
    /// Returns a message that names the file and the cause.
    fn save_identity(&self, _identity: psync::Identity) -> Result<(), String> {
        Ok(())
    }
    /// Sends new log data to replicas, or delegates that to another thread. Does not block.
    fn hand_over(&self);
    /// Takes over a connection that leaves its event loop to become a replica. `unread` was received but not parsed.
    fn adopt_replica(&self, client: u64, facts: ReplicaHandshake, socket: Socket, unread: Vec<u8>);
    /// Takes over a connection that leaves its event loop to debug a script ([`crate::debug_session`]), and calls
    /// [`crate::pipeline::Worker::debug_script`] on a thread that may block.
    fn debug_script(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>);
    /// Closes a replication connection by client ID, for `CLIENT KILL` of a replica or of the link to the primary.
    fn kill_link(&self, client: u64);
    /// Handles a panic in an essential thread: the server exits, so that its supervisor restarts it.
    fn thread_failed(&self, _name: &str) {}
    /// Suspends the entire server for the given duration (`DEBUG SLEEP`).
    fn sleep(&self, how_long: Duration) {
        std::thread::sleep(how_long);
    }
    /// Shuts the server down. The session receives a reply only on failure.
    fn shut_down(&self, request: ShutdownRequest);
    /// Aborts a pending `SHUTDOWN`. Returns false if there is none.
    fn abort_shutdown(&self) -> bool;
    /// Applies a setting that changed at runtime.
    ///
    /// # Errors
    /// Returns the reason why the new value cannot be applied.
    fn act(&self, _action: ServerAction) -> Result<(), String> {
        Ok(())
    }
    /// Reloads cached copies of settings after a change at runtime. The caller may hold the exclusive keyspace lock.
    fn settings_changed(&self, _exclusive: Option<&Exclusive<'_>>) {}
    /// Locks `data` against other servers until the returned guard is dropped. Returns `None` if no lock is needed.
    ///
    /// # Errors
    /// Returns a message that names the directory if another server has locked it.
    fn hold(&self, _data: Data) -> Result<Option<DataLock>, String> {
        Ok(None)
    }
    /// Returns the service manager that started the process and receives its status, or `no`.
    fn supervised_by(&self) -> &'static str {
        "no"
    }
    /// Requests the given time slices for the calling thread, if the kernel supports that.
    fn take_slices(&self, _slices: Slices) {}
    /// Sends keys to another server, then calls [`crate::pipeline::Worker::finish_migration`]. Does not block.
    ///
    /// # Errors
    /// Returns the migration if no thread can run it.
    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        Err(migration)
    }
    /// Executes a `CLUSTER` subcommand that does not involve keys. Returns `None` outside cluster mode. A subcommand
    /// that changes state holds the exclusive keyspace lock, and its reply is sent once the change is saved and
    /// applied: see [`Services::answer_when_saved`] and [`Services::save_cluster`].
    fn cluster(
        &self,
        _words: &[&[u8]],
        _asker: &Client,
        _exclusive: Option<&Exclusive<'_>>,
    ) -> Option<cluster::CommandOutput> {
        None
    }
    /// Sends `reply` to the client once its cluster change is saved and applied. Does not block.
    fn answer_when_saved(&self, _waiting: Arc<Waiter>, _reply: Value) {}
    /// Saves and applies pending cluster changes immediately.
    ///
    /// # Errors
    /// Returns the reason why the save failed.
    fn save_cluster(&self, _exclusive: &Exclusive<'_>) -> Result<(), String> {
        Ok(())
    }
    /// Sends a request to other nodes, then calls [`crate::Node::complete_forward`]. Does not block.
    ///
    /// # Errors
    /// Returns the request if there is no forwarder.
    fn forward(&self, forward: Box<Forward>) -> Result<(), Box<Forward>> {
        Err(forward)
    }
    /// Handles a grant of slots to this node's primary, which is about to claim them with an epoch above the given one.
    fn granted_to_primary(&self, _slots: SlotSet, _above: u64) {}
    /// Handles the end of the connection over which another node was sending slots.
    fn import_ended(&self, _name: RunId) {}
    /// Propagates a locally published message to the other cluster nodes. Does not block.
    fn publish(&self, _publication: Publication) {}
    /// Returns the number of cluster bus connections and their memory usage in bytes.
    fn cluster_links(&self) -> (usize, usize) {
        (0, 0)
    }
    /// Performs `CONFIG REWRITE` if the server is the only writer of the file, as when a sentinel stores its state
    /// there. Returns `None` if the command should write the file itself.
    fn rewrite_settings(&self, _context: &RewriteContext) -> Option<io::Result<()>> {
        None
    }
}
