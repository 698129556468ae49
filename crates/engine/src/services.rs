//! What the engine wants of the program around it.

use crate::blocking::Waiting;
use crate::forward::Forward;
use crate::migration::Migration;
use crate::placement::Slices;
use crate::session::{ReplicaFacts, Session};
use base::{HostPort, RunId};
use cluster::wire::Publication;
use cluster::{Client, SlotSet};
use conf::{ProgramAction, RewriteContext};
use keyspace::Exclusive;
use resp::Value;
use std::any::Any;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use transport::Socket;

/// How SHUTDOWN is to be done.
#[derive(Clone, Debug, Default)]
pub struct ShutdownRequest {
    /// SAVE or NOSAVE; neither means "if there are save rules".
    pub save: Option<bool>,
    /// Do not wait for replicas.
    pub now: bool,
    /// Go on even if saving fails.
    pub force: bool,
    /// The client that asked, and its loop, to be told if it fails.
    pub asked_by: Option<(u64, usize)>,
}

/// What keeps other servers from some data as long as it is there.
pub type Held = Arc<dyn Any + Send + Sync>;

/// Data on disk that one server alone may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    /// The snapshot.
    Snapshot,
    /// The append-only file.
    AppendOnly,
}

/// What the engine wants of the program around it.
pub trait Services: Send + Sync {
    /// The role has changed: follow `primary`, or nobody.
    fn follow(&self, primary: Option<HostPort>);
    /// Makes the node's group and epoch durable. Blocks until they are.
    ///
    /// # Errors
    /// A message that names the file and the cause.
    fn save_identity(&self, _identity: psync::Identity) -> Result<(), String> {
        Ok(())
    }
    /// Hands what was written to the log to replicas, or sees to it that another thread does. Does not wait.
    fn hand_over(&self);
    /// A connection asks to be a replica: it leaves its loop. `unread` was read but not parsed.
    fn adopt_replica(&self, client: u64, facts: ReplicaFacts, socket: Socket, unread: Vec<u8>);
    /// The client of a session wants to follow its script ([`crate::follow`]): it leaves its loop, and
    /// [`crate::pipeline::Worker::follow_script`] is called for it on a thread that has the time.
    fn follow_script(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>);
    /// Closes replica connections by client id; CLIENT KILL of a replica or of the primary's link.
    fn kill_link(&self, client: u64);
    /// A thread without which the server is none has panicked: the server ends, and is started again by whoever does.
    fn thread_failed(&self, _name: &str) {}
    /// Lets the whole server stand still for so long (DEBUG SLEEP).
    fn sleep(&self, how_long: Duration) {
        std::thread::sleep(how_long);
    }
    /// Stops the server; comes back to a session only if it fails.
    fn shut_down(&self, request: ShutdownRequest);
    /// Ends a SHUTDOWN that waits; false if there is none.
    fn abort_shutdown(&self) -> bool;
    /// Does what a setting asks for that has changed at run time.
    ///
    /// # Errors
    /// The text of why its new value cannot be had.
    fn act(&self, _action: ProgramAction) -> Result<(), String> {
        Ok(())
    }
    /// Settings have changed at run time: who works with a copy of some reads them anew. The keyspace may be `alone`.
    fn settings_changed(&self, _alone: Option<&Exclusive<'_>>) {}
    /// Keeps other servers from writing `data` as long as what is given is held, if anything needs to be.
    ///
    /// # Errors
    /// The text that says which folder it is, if another server has it.
    fn hold(&self, _data: Data) -> Result<Option<Held>, String> {
        Ok(None)
    }
    /// The service manager that has started the process and is told how it does, or `no`.
    fn supervised_by(&self) -> &'static str {
        "no"
    }
    /// Has the calling thread run in such slices, where the kernel grants them.
    fn take_slices(&self, _slices: Slices) {}
    /// Sends keys to another server, then calls [`crate::pipeline::Worker::finish_migration`]; does not wait.
    ///
    /// # Errors
    /// The migration, if nobody can take it.
    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        Err(migration)
    }
    /// Answers `CLUSTER words...`, but for what concerns keys; `None` if this server belongs to no cluster. What changes
    /// something has the whole keyspace `alone`, and is answered once that is saved and in force:
    /// [`Services::answer_when_saved`], [`Services::save_cluster`].
    fn cluster(
        &self,
        _words: &[&[u8]],
        _asker: &Client,
        _alone: Option<&Exclusive<'_>>,
    ) -> Option<cluster::Answer> {
        None
    }
    /// Sends `reply` to who has changed the cluster, once that is saved and in force. Does not wait.
    fn answer_when_saved(&self, _waiting: Arc<Waiting>, _reply: Value) {}
    /// Saves what has changed the cluster, and puts it in force, at once.
    ///
    /// # Errors
    /// Why it could not be saved.
    fn save_cluster(&self, _alone: &Exclusive<'_>) -> Result<(), String> {
        Ok(())
    }
    /// Sends a request to other nodes, then calls [`crate::Node::complete_forward`]. Does not block.
    ///
    /// # Errors
    /// Returns the request if there is no forwarder.
    fn forward(&self, forward: Box<Forward>) -> Result<(), Box<Forward>> {
        Err(forward)
    }
    /// Slots were granted to this node's primary, which is about to claim them above that epoch.
    fn granted_to_primary(&self, _slots: SlotSet, _above: u64) {}
    /// The connection has ended by which another node has brought slots.
    fn import_ended(&self, _name: RunId) {}
    /// Tells other nodes of the cluster what was published here. Does not wait.
    fn publish(&self, _publication: Publication) {}
    /// How many connections there are to and from other nodes of the cluster, and the bytes that they take.
    fn cluster_links(&self) -> (usize, usize) {
        (0, 0)
    }
    /// CONFIG REWRITE. The program may be the file's one writer (it is if a sentinel keeps its state
    /// there); `None` if the command is to write the file itself.
    fn rewrite_settings(&self, _context: &RewriteContext) -> Option<io::Result<()>> {
        None
    }
}
