//! A forwarded request that blocks its connection, and runs in rounds.

use super::part::{Part, Reply};
use crate::connections::blocking::Waiter;
use crate::connections::client::{ClientFlag, ClientInfo};
use crate::node::Node;
use crate::telemetry::stats::LoopStats;
use crate::users::accounts::refusal;
use acl::Context;
use base::Millis;
use keyspace::Slot;
use spec::Flag;
use std::cell::OnceCell;
use std::fmt;
use std::sync::Arc;

/// The time for which a request is retried, unless it comes from the endpoint.
const RETRY_TIMEOUT: Millis = Millis(5_000);

/// Plans the parts of a request, and combines their replies.
pub trait Operation: Send {
    /// Returns the parts of the next round, which run concurrently.
    fn parts(&mut self, round: &Round<'_>) -> Vec<Part>;

    /// Ends a round, given the replies in the order of its parts.
    fn combine(&mut self, round: &Round<'_>, replies: Vec<Reply>) -> Step;

    /// Ends a [`Step::Poll`]. `changed` has the slots for which poll links have reported a change, or is `None` if any may
    /// have changed.
    fn resume(&mut self, _changed: Option<&[u16]>) {}

    /// Returns whether [`Operation::combine`] must not run on an event loop, however small the replies are.
    fn needs_staging_node(&self) -> bool {
        false
    }
}

/// The context of an [`Operation`].
pub struct Round<'a> {
    pub(crate) node: &'a Node,
    /// The blocked client and its request.
    pub(crate) waiting: &'a Waiter,
    pub(crate) staging: &'a OnceCell<StagingNode>,
}

/// An empty node on which one thread runs commands with copies of keys.
#[derive(Debug)]
pub struct StagingNode {
    pub(super) node: Node,
    pub(super) stats: Arc<LoopStats>,
}

impl StagingNode {
    pub(super) fn new(original: &Node) -> StagingNode {
        let node = original.staging_node();
        StagingNode { stats: node.telemetry().stats().add_loop(node.table().all().len()), node }
    }
}

/// What follows a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The client receives this reply.
    Done(Reply),
    /// The next round starts now.
    Again,
    /// The next round starts after a delay. After the [timeout](Node::retry_timeout), the client receives this error.
    Retry(Reply),
    /// The next round starts when a poll link reports a change, and at the latest at this monotonic time.
    Poll(Option<Millis>),
    /// This node handles the request itself.
    RunLocally,
    /// The request has had no effect, and is handled again from the start.
    Restart,
    /// The connection is closed without a reply, as if it were one to the primary. The client library reconnects.
    Disconnect,
}

/// The handling of a request that the other node cannot run with the client's rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fallback {
    /// The operation handles the error like any other.
    None,
    /// The client receives this error.
    Error(String),
    /// `replica-forward`: the replica handles the request itself, so a script that only reads still works.
    RunLocally,
    /// Switchover: the connection is closed once Sentinel has announced the new primary.
    Disconnect,
}

/// A request on its way to other nodes.
pub struct Forward {
    /// The blocked client, with its database and protocol.
    pub waiting: Arc<Waiter>,
    pub(crate) operation: Box<dyn Operation>,
    pub(crate) fallback: Fallback,
    /// The version of the placement rules by which the operation has divided the keys.
    pub(crate) rules_version: u32,
}

impl fmt::Debug for Forward {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Forward").field("waiting", &self.waiting).finish_non_exhaustive()
    }
}

impl Forward {
    /// Returns the parts of the next round.
    pub fn parts(&mut self, node: &Node) -> Vec<Part> {
        let round = Round { node, waiting: &self.waiting, staging: &OnceCell::new() };
        let mut parts = self.operation.parts(&round);
        for part in &mut parts {
            part.route.needs.client_login = self.fallback == Fallback::Disconnect;
        }
        parts
    }

    /// See [`Operation::resume`].
    pub fn resume(&mut self, changed: Option<&[u16]>) {
        self.operation.resume(changed);
    }

    /// See [`Operation::needs_staging_node`].
    pub fn needs_staging_node(&self) -> bool {
        self.operation.needs_staging_node()
    }

    /// Ends a round, on any thread. `staging` is reused for all requests of that thread.
    pub fn combine(
        &mut self,
        node: &Node,
        staging: &OnceCell<StagingNode>,
        replies: Vec<Reply>,
    ) -> Step {
        let is_unsupported = replies.iter().any(Reply::is_unsupported);
        let has_failed = replies.iter().any(Reply::is_link_failure);
        let flags = node.table().at(self.waiting.command).flags;
        let is_read = flags.has(Flag::ReadOnly);
        let is_outdated = flags.has(Flag::Blocking) && self.rules_version != Slot::rules_version();
        let is_cross_slot =
            |reply: &Reply| reply.error_text().is_some_and(|text| text.starts_with(b"CROSSSLOT"));
        match &self.fallback {
            Fallback::Error(text) if is_unsupported => Step::Done(Reply::error(text)),
            Fallback::RunLocally if is_unsupported => Step::RunLocally,
            Fallback::RunLocally | Fallback::Disconnect if is_unsupported || has_failed => {
                Step::Disconnect
            }
            _ => match self
                .operation
                .combine(&Round { node, waiting: &self.waiting, staging }, replies)
            {
                // A passive region has no primary to wait for.
                Step::Retry(error) if node.role().is_passive() && !is_read => Step::Done(error),
                Step::Poll(_) if is_outdated || node.role().is_passive() && !is_read => {
                    Step::Restart
                }
                // The placement rules have changed during the wait, so the keys must be divided again.
                Step::Done(reply) if is_outdated && is_cross_slot(&reply) => Step::Restart,
                // An error would imply that the write has not run. A lost connection is how clients learn that it may
                // have.
                Step::Done(reply) if reply.has_unknown_outcome() => Step::Disconnect,
                step => step,
            },
        }
    }

    /// Returns whether the connection should stay open after [`Step::Disconnect`]: if it were closed now, Sentinel would
    /// send its client back to this node.
    pub fn delays_disconnect(&self, node: &Node) -> bool {
        self.fallback == Fallback::Disconnect
            && !self.waiting.client.is_leaving()
            && node.role().pause().is_forwarding(base::clock::monotonic())
    }

    /// Returns the error for a blocking request that the client's user is no longer allowed to run.
    pub fn revocation(&self, node: &Node) -> Option<Reply> {
        let waiting = &self.waiting;
        let command = node.table().at(waiting.command);
        if waiting.client.login.is_free() || !command.flags.has(Flag::Blocking) {
            return None;
        }
        let acl_request = command.acl_request(waiting.request.request(), node, waiting.db);
        let denial = waiting.client.login.query(|user| user.check(acl_request)).err()?;
        let accounts = node.connections().accounts();
        accounts.note_denial(&waiting.client, acl_request, denial, Context::TopLevel);
        Some(Reply::error(&refusal(denial, &command.full_name, &waiting.client).wire()))
    }
}

impl Node {
    /// Returns how long a request of `client` is retried. On the endpoint, that covers a failover.
    pub fn retry_timeout(&self, client: &ClientInfo) -> Millis {
        let node_timeout = self.settings().cluster_node_timeout.get().unsigned_abs();
        let failover = if client.has(ClientFlag::AllShards) { node_timeout } else { 0 };
        Millis(RETRY_TIMEOUT.0.saturating_add(failover.saturating_mul(2)))
    }
}

/// An operation with one part.
impl Operation for Part {
    fn parts(&mut self, _round: &Round<'_>) -> Vec<Part> {
        vec![Part { route: self.route.clone(), request: std::mem::take(&mut self.request) }]
    }

    fn combine(&mut self, _round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        replies.pop().map_or(Step::Disconnect, Step::Done)
    }
}
