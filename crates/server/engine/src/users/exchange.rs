//! Exchanges the records of replicated users ([`super::replicated`]) between the primaries of a cluster.
//!
//! After a change, the `acl-cluster` thread exchanges records with every other shard, and then replies to the client.

use super::readiness::Stage;
use super::replicated::{PendingReply, Records};
use crate::connections::catalog_exchange::{
    self, Cause, Exchange, ExchangeError, Primary, SharedCatalog, Task, peers,
};
use crate::connections::mailbox::Answer;
use crate::node::Node;
use resp::Value;
use resp::reply::Writer;
use std::io;
use std::sync::Arc;

impl SharedCatalog for Records {
    fn fetch_command(&self) -> Vec<Vec<u8>> {
        vec![b"ACL".to_vec(), b"RECORDS".to_vec(), self.digest()]
    }

    fn from_reply(reply: &Value) -> Option<Records> {
        Records::parse(&reply.as_array()?.iter().filter_map(Value::as_bytes).collect::<Vec<_>>())
    }

    fn joined(self, other: &Records) -> Records {
        self.merged_with(other)
    }

    fn update_command(&self, older: &Records) -> Option<Vec<Vec<u8>>> {
        let newer = self.newer_than(older);
        (!newer.is_empty()).then(|| newer.command())
    }
}

/// Starts the thread of a cluster node, if `acl-replication` is enabled.
///
/// # Errors
/// Returns an error if the thread cannot be started.
pub fn start(node: &Arc<Node>) -> io::Result<()> {
    if !node.settings().acl_replication.get() {
        return Ok(());
    }
    let sender = catalog_exchange::start(node, "acl-cluster", run)?;
    let _started_once = node.connections().accounts().replicated.exchange.set(sender);
    Ok(())
}

/// Returns whether changes of users must be sent to other shards.
pub fn has_peers(node: &Node) -> bool {
    node.connections().accounts().replicated.exchange.get().is_some() && !peers(node).is_empty()
}

/// Sends a change to the other shards, and then replies to its client, if that is waiting. Never blocks.
pub fn distribute(node: &Node, pending: Option<PendingReply>) {
    let queue = node.connections().accounts().replicated.exchange.get();
    if queue.is_none_or(|queue| queue.try_send(Box::new(pending.clone())).is_err()) {
        reply(node, pending, Some(&"too many changes are waiting".to_owned()));
    }
}

fn reply(node: &Node, pending: Option<PendingReply>, failure: Option<&String>) {
    let Some((waiter, mut reply)) = pending.filter(|(waiter, _)| waiter.claim()) else { return };
    if let Some(cause) = failure {
        reply.clear();
        Writer::new(&mut reply, resp::Protocol::Resp2).error(format!(
            "ERR Cannot send the users to all shards: {cause}. The change was made on this node, which keeps retrying"
        ));
    }
    node.connections().loops().answer(waiter, Answer::Served(reply), node.role().log().end());
}

fn run(exchange: &Exchange<'_>, task: Task<Option<PendingReply>>) {
    let node = exchange.node;
    match task {
        Task::Job(pending) => {
            // One unreachable shard must not keep the change from the others.
            let failures: Vec<String> = peers(node)
                .into_iter()
                .filter_map(|peer| reconcile(exchange, peer).err())
                .collect();
            reply(node, pending, failures.first());
        }
        Task::Repair(_) if !node.connections().accounts().readiness.is_ready() => {
            catch_up(exchange);
        }
        Task::Repair(peer) => {
            if let Some(Err(cause)) = peer.map(|peer| reconcile(exchange, peer)) {
                tracing::debug!("Cannot exchange ACL users: {cause}");
            }
        }
    }
}

/// Fetches the users for the first time. It queries all shards, because some may have restarted without theirs.
fn catch_up(exchange: &Exchange<'_>) {
    let node = exchange.node;
    let peers = peers(exchange.node);
    // The owner of all assigned slots has no source to wait for. A node that sees no slots may not have joined yet.
    let mut is_ready = peers.is_empty() && !node.shard_slots().is_empty();
    for peer in peers {
        match reconcile(exchange, peer) {
            Ok(is_applied) => is_ready |= is_applied,
            Err(cause) => tracing::debug!("Cannot fetch the ACL users: {cause}"),
        }
    }
    if is_ready {
        node.advance_users(Stage::Ready);
    }
}

/// Gives this node and `peer` the newer record of each user. Returns false if this node refuses
/// writes, in which case a later exchange brings the records.
fn reconcile(exchange: &Exchange<'_>, peer: Primary) -> Result<bool, String> {
    let own = exchange.node.connections().accounts().replicated.records();
    match exchange.reconcile(&*own, &[peer, Primary::Local], None) {
        Ok(()) => Ok(true),
        Err(ExchangeError { primary: Primary::Local, .. }) => Ok(false),
        Err(ExchangeError { cause: Cause::Refused(text), .. }) => {
            Err(format!("{peer} replied '{text}'"))
        }
        Err(error) => Err(error.cause.to_string()),
    }
}
