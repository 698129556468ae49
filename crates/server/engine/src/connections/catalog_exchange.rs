//! Keeps a catalog, such as the ACL users or the search indexes, equal on the primaries of a cluster.
//!
//! To *reconcile* shards, a node fetches the copies that differ from its own, joins them, and updates each shard that differs
//! from the result. Each catalog has a thread that does so after a change, and with one shard per second, which repairs
//! primaries that are new or were unreachable. Replicas receive the catalog through replication.
//!
//! A lossless shard sends only committed copies, because the other shards would restore a change that a failover has undone.

use super::client::ClientInfo;
use crate::error::CommandError;
use crate::node::Node;
use crate::pipeline::InternalClient;
use crate::role::barrier::TenureId;
use crate::services::OwnerError;
use base::thread::{self, OnPanic};
use keyspace::DbId;
use resp::Value;
use std::cell::LazyCell;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of jobs that wait for a thread. The queue allocates all its slots at once, so jobs are boxed.
const QUEUED_MAX: usize = 1 << 14;

/// Definitions of which every shard has a copy.
pub trait SharedCatalog: Clone {
    /// Returns the command that fetches another copy. Its reply is null if that copy equals this one.
    fn fetch_command(&self) -> Vec<Vec<u8>>;

    /// Parses any other reply to that command. Returns `None` if it is malformed.
    fn from_reply(reply: &Value) -> Option<Self>;

    /// Returns the newer definitions of both copies.
    #[must_use]
    fn joined(self, other: &Self) -> Self;

    /// Returns the command that makes `older` equal to this copy, or `None` if it already is.
    fn update_command(&self, older: &Self) -> Option<Vec<Vec<u8>>>;
}

/// A primary of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Primary {
    /// This node.
    Local,
    /// The other node that owns this slot.
    OwnerOf(u16),
}

/// The reason why a primary was not reconciled.
#[derive(Debug)]
pub struct ExchangeError {
    /// The primary to which the request was sent.
    pub primary: Primary,
    /// What has failed.
    pub cause: Cause,
}

/// The cause of an [`ExchangeError`].
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// Another primary has not replied.
    #[error(transparent)]
    NoReply(OwnerError),
    /// The cluster driver has not started yet.
    #[error("the cluster is not running")]
    NoCluster,
    /// This node does not accept writes.
    #[error("writes are paused")]
    Paused,
    /// This node is a lossless voter whose copy may not be committed.
    #[error("the lossless shard has not committed the change")]
    Uncommitted,
    /// The primary has sent this error reply.
    #[error("{0}")]
    Refused(String),
    /// The primary has sent a copy that cannot be parsed.
    #[error("{0} sent malformed records")]
    Malformed(Primary),
}

/// The work of an exchange thread.
pub enum Task<J> {
    /// A job from the queue.
    Job(J),
    /// The periodic repair of an idle primary, with the next of the other primaries if there is one.
    Repair(Option<Primary>),
}

/// Sends the requests of an exchange thread. Its methods block.
pub struct Exchange<'a> {
    /// The local node.
    pub node: &'a Node,
    client: &'a InternalClient,
    /// The tenure of a lossless primary at the start of the task.
    tenure: Option<TenureId>,
}

/// Starts the thread of a catalog, which calls `run` for each task, and returns its queue.
///
/// # Errors
/// Returns an error if the thread cannot be started.
pub fn start<J: Send + 'static>(
    node: &Arc<Node>,
    name: &str,
    run: fn(&Exchange<'_>, Task<J>),
) -> io::Result<SyncSender<Box<J>>> {
    let (sender, jobs) = mpsc::sync_channel::<Box<J>>(QUEUED_MAX);
    let node = Arc::downgrade(node);
    let body = move || {
        let client = InternalClient::default();
        let mut repairs = 0;
        while let (job, Some(node)) = (jobs.recv_timeout(REPAIR_INTERVAL), node.upgrade()) {
            let task = match job {
                Ok(job) => Task::Job(*job),
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) if node.role().is_replica() => continue,
                Err(RecvTimeoutError::Timeout) => {
                    let peers = peers(&node);
                    repairs += 1;
                    Task::Repair(peers.get(repairs % peers.len().max(1)).copied())
                }
            };
            let tenure = node.role().barrier().tenure();
            run(&Exchange { node: &node, client: &client, tenure }, task);
        }
    };
    thread::spawn(name, OnPanic::ExitProcess, body).map(|_| sender)
}

/// Returns the primaries with slots, in the order of their lowest slots.
pub fn owners(node: &Node) -> Vec<Primary> {
    let primary = |(slot, is_own)| if is_own { Primary::Local } else { Primary::OwnerOf(slot) };
    node.shard_slots().into_iter().map(primary).collect()
}

/// Returns the other primaries with slots.
pub fn peers(node: &Node) -> Vec<Primary> {
    owners(node).into_iter().filter(|owner| *owner != Primary::Local).collect()
}

/// Makes the reply to a fetch command wait until this node's copy is committed.
///
/// # Errors
/// Returns an error on a voter that is not the primary of its shard.
pub fn hold_copy(node: &Node, client: &ClientInfo) -> Result<(), CommandError> {
    if node.data().slots().is_on() && node.role().is_voter() && !node.commits_replies() {
        return Err(CommandError::text(
            "TRYAGAIN This node is not the primary of its lossless shard",
        ));
    }
    node.hold_replies(client);
    Ok(())
}

impl Exchange<'_> {
    /// Waits until the copies that this task has read are committed, and returns whether they are.
    fn await_commit(&self) -> bool {
        if !self.node.role().is_voter() {
            return true;
        }
        // A command changes the catalog before it is logged.
        drop(self.node.data().keyspace().global_lock.exclusive());
        // The commit must be that of the tenure in which the task has read the copies. A later one may lack them.
        self.tenure.is_some() && self.node.commits_replies() && self.node.await_commit(self.tenure)
    }

    /// Runs a command on a primary, and returns its reply, which may be an error reply.
    ///
    /// # Errors
    /// Returns an error if there is no reply.
    pub fn call(&self, primary: Primary, command: &[Vec<u8>]) -> Result<Value, ExchangeError> {
        let reply = match (primary, self.node.services().cluster()) {
            (Primary::OwnerOf(slot), Some(cluster)) => {
                cluster.call_owner(slot, command).map_err(Cause::NoReply)
            }
            (Primary::OwnerOf(_), None) => Err(Cause::NoCluster),
            (Primary::Local, _) => {
                self.client.call(self.node, DbId::ZERO, command).ok_or(Cause::Paused)
            }
        };
        reply.map_err(|cause| ExchangeError { primary, cause })
    }

    /// Runs a command that must succeed.
    ///
    /// # Errors
    /// Returns an error if there is no reply, or an error reply.
    fn call_checked(&self, primary: Primary, command: &[Vec<u8>]) -> Result<Value, ExchangeError> {
        let reply = self.call(primary, command)?;
        let cause = reply.as_error().map(|text| Cause::Refused(text.into_owned()));
        cause.map_or(Ok(reply), |cause| Err(ExchangeError { primary, cause }))
    }

    /// Reconciles `primaries`. `own` is this node's copy, and `option` is appended to each update command.
    ///
    /// # Errors
    /// Returns the first failure, after it has reconciled the remaining primaries.
    pub fn reconcile<C: SharedCatalog>(
        &self,
        own: &C,
        primaries: &[Primary],
        option: Option<&str>,
    ) -> Result<(), ExchangeError> {
        let request = own.fetch_command();
        let mut result = Ok(());
        let mut copies = Vec::new();
        for &primary in primaries {
            match self.fetch::<C>(primary, &request) {
                Ok(copy) => copies.push((primary, copy)),
                Err(error) => result = result.and(Err(error)),
            }
        }
        if copies.iter().all(|(_, copy)| copy.is_none()) {
            return result;
        }
        let joined =
            copies.iter().filter_map(|(_, copy)| copy.as_ref()).fold(own.clone(), C::joined);
        // The wait takes exclusive access, so it happens at most once, and only if another shard needs an update.
        let is_committed = LazyCell::new(|| self.await_commit());
        for (primary, copy) in copies {
            if let Some(mut command) = joined.update_command(copy.as_ref().unwrap_or(own)) {
                if primary != Primary::Local && !*is_committed {
                    result = result.and(Err(ExchangeError { primary, cause: Cause::Uncommitted }));
                    continue;
                }
                command.extend(option.map(Vec::from));
                result = result.and(self.call_checked(primary, &command).map(drop));
            }
        }
        result
    }

    /// Returns the copy of a primary, or `None` if it equals this node's.
    fn fetch<C: SharedCatalog>(
        &self,
        primary: Primary,
        request: &[Vec<u8>],
    ) -> Result<Option<C>, ExchangeError> {
        if primary == Primary::Local {
            return Ok(None);
        }
        let reply = self.call_checked(primary, request)?;
        if reply.as_bytes().is_none() && reply.as_array().is_none() {
            return Ok(None);
        }
        C::from_reply(&reply)
            .map(Some)
            .ok_or(ExchangeError { primary, cause: Cause::Malformed(primary) })
    }
}

impl std::fmt::Display for Primary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Primary::Local => f.write_str("this node"),
            Primary::OwnerOf(slot) => write!(f, "the owner of slot {slot}"),
        }
    }
}
