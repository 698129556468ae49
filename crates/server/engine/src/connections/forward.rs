//! Forwarded requests: another node runs the request, and the client receives the reply from this node.
//!
//! A request is forwarded in four cases:
//!
//! - to the primary, by a replica with `replica-forward yes`;
//! - to the new primary, between a switchover and the moment at which Sentinel announces it;
//! - to the owner of its slot, by a cluster node with `cluster-forward yes`;
//! - to every shard of a cluster, if it is a [fan-out](super::fan_out) command.
//!
//! The engine decides what is forwarded (`pipeline/forward.rs`) and describes it as a [`Forward`]. The server's forwarder
//! ([`crate::services::ProcessService::forward`]) does the I/O. Meanwhile the connection is blocked, and its session travels with the request.
//!
//! Invariants:
//! - The request has passed this node's ACL check. Checks made during execution are the other node's job, which is given the
//!   client's rules for them. If it cannot enforce them, a request with [`Forward::needs_remote_checks`] is not sent.
//! - Commands that concern the connection or this node are never forwarded. The exception is SELECT in a transaction, which is
//!   applied to the client's session afterwards.

use crate::budget::Uncounted;
use crate::connections::blocking::Waiter;
use crate::connections::fan_out::FanOut;
use crate::connections::login::Identity;
use crate::connections::session::Session;
use crate::node::Node;
use resp::Value;
use resp::reply::{Protocol, Writer};
use std::sync::Arc;

/// A request on its way to other nodes.
#[derive(Debug)]
pub struct Forward {
    /// The blocked client, with its database and protocol.
    pub waiting: Arc<Waiter>,
    /// The client's user at the time of the request.
    pub identity: Identity,
    /// The requests to send: one, or one per slot.
    pub parts: Vec<Part>,
    /// The request makes ACL checks during execution that the user could fail.
    pub needs_remote_checks: bool,
    /// The request may wait for a key indefinitely.
    pub is_blocking: bool,
    pub(crate) join: Join,
    /// Each SELECT of a transaction: its position and its database.
    pub(crate) selects: Vec<(usize, u32)>,
    pub(crate) fallback: Fallback,
    pub(crate) session: Box<Session>,
}

/// The node that runs a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// This replica's primary.
    Primary,
    /// The owner of a slot.
    Slot(u16),
    /// The owner of a slot, for a fan-out. The part starts with CLIENT FANOUT, and is never redirected.
    Shard(u16),
    /// Like `Shard`, but the node may be a replica of the owner.
    ShardReader {
        /// The slot.
        slot: u16,
        /// Selects one of the replicas.
        turn: u64,
    },
}

impl Destination {
    /// Returns whether the part belongs to a fan-out, and so starts with CLIENT FANOUT.
    pub fn is_shard(self) -> bool {
        matches!(self, Destination::Shard(_) | Destination::ShardReader { .. })
    }
}

/// The part of a request that is sent to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The node that runs the part.
    pub destination: Destination,
    /// The encoded command, or the commands of a transaction followed by EXEC, without MULTI.
    pub request: Vec<u8>,
    /// The number of commands before EXEC, if the part is a transaction.
    pub queued: Option<usize>,
}

/// A reply from another node.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The decoded reply.
    pub value: Value,
    /// The reply as it was received.
    pub bytes: Vec<u8>,
    /// Exempts a large reply from eviction.
    pub uncounted: Option<Arc<Uncounted>>,
}

/// The reason why a forwarded request has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The request did not run, because the other node cannot run it with the client's rights.
    Refused,
    /// The connection to the other node failed, with this message. The request may have run.
    Connection(String),
}

/// The handling of a request after [`Failure::Refused`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fallback {
    /// Cluster: the client receives this redirection.
    Redirect(String),
    /// `replica-forward`: the replica handles the request itself, so a script that only reads still works.
    RunLocally,
    /// Switchover: the connection is closed once Sentinel has announced the new primary.
    Disconnect,
}

/// How the replies to the parts are combined. Each slot's part is atomic; the whole is not.
#[derive(Clone, Debug)]
pub(crate) enum Join {
    /// There is one reply, or all replies are OK.
    Any,
    /// The replies are counts.
    Sum,
    /// Each reply has the elements at these positions.
    Positions(Vec<Vec<usize>>),
    /// The replies are the partial replies of a fan-out.
    Merge(FanOut),
}

impl Reply {
    /// An error reply.
    pub fn error(text: &str) -> Reply {
        let mut bytes = Vec::new();
        Writer::new(&mut bytes, Protocol::Resp2).error(text);
        Reply { value: Value::Error(text.as_bytes().to_vec()), bytes, uncounted: None }
    }
}

impl Forward {
    /// Returns whether the request may change the database of the connection that runs it.
    pub fn changes_database(&self) -> bool {
        !self.selects.is_empty()
    }

    /// Returns whether the request is a fan-out, which only reads and may therefore be repeated.
    pub fn is_fan_out(&self) -> bool {
        matches!(self.join, Join::Merge(_))
    }

    /// Restricts the further attempts of a fan-out to primaries. Returns whether the last one could use replicas.
    pub fn exclude_replicas(&mut self) -> bool {
        if let Join::Merge(fan_out) = &mut self.join {
            fan_out.turn = None;
        }
        self.parts.iter().any(|part| matches!(part.destination, Destination::ShardReader { .. }))
    }

    /// Returns whether the request is forwarded because of a switchover.
    pub fn is_for_switchover(&self) -> bool {
        self.fallback == Fallback::Disconnect
    }

    /// Returns the database chosen by the last successful `SELECT` of a transaction.
    pub(crate) fn selected(&self, replies: &[Reply]) -> Option<u32> {
        let results = replies.first()?.value.as_array()?;
        let is_ok = |at: usize| results.get(at).is_some_and(|result| result.is_status("OK"));
        self.selects.iter().rev().find(|(at, _)| is_ok(*at)).map(|(_, db)| *db)
    }
}

impl Join {
    /// Combines the replies to the parts, given in order, into the client's reply. Returns `None` if a fan-out needs
    /// another round.
    pub(crate) fn combine(
        &mut self,
        node: &Node,
        mut replies: Vec<Reply>,
        waiting: &Waiter,
    ) -> Option<Vec<u8>> {
        if let Join::Merge(fan_out) = self {
            return fan_out.end_round(node, replies, waiting);
        }
        if let Some(at) = replies.iter().position(|reply| reply.value.is_error()) {
            return Some(replies.swap_remove(at).bytes);
        }
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out, waiting.protocol);
        match self {
            Join::Any | Join::Merge(_) => {
                return Some(replies.pop().map(|reply| reply.bytes).unwrap_or_default());
            }
            Join::Sum => {
                let counts = replies.iter().filter_map(|reply| reply.value.as_integer());
                writer.integer(counts.fold(0, i64::saturating_add));
            }
            Join::Positions(positions) => {
                let mut elements = vec![Value::Null; positions.iter().map(Vec::len).sum()];
                for (reply, positions) in replies.into_iter().zip(&*positions) {
                    let Value::Array(values) = reply.value else { continue };
                    for (value, &at) in values.into_iter().zip(positions) {
                        if let Some(element) = elements.get_mut(at) {
                            *element = value;
                        }
                    }
                }
                writer.value(&Value::Array(elements));
            }
        }
        Some(out)
    }
}
