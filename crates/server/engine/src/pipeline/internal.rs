//! Commands that the server runs on its own behalf, such as the removal of a temporary index. They pass the same
//! admission checks as those of clients, apart from ACLs, and are replicated in the same way.

use super::prepare;
use super::script_thread::POLL_INTERVAL;
use super::worker::Worker;
use crate::args::OwnedRequest;
use crate::connections::client::Origin;
use crate::connections::session::Session;
use crate::context::Outcome;
use crate::node::Node;
use crate::telemetry::stats::LoopStats;
use base::{Millis, clock};
use keyspace::DbId;
use resp::Value;
use std::sync::{Arc, OnceLock};

/// How long a command is retried while it is parked.
const TIMEOUT: Millis = Millis(5_000);

/// A client within the server, for one background thread.
#[derive(Debug, Default)]
pub struct InternalClient {
    stats: OnceLock<Arc<LoopStats>>,
}

impl Session {
    /// Returns a session of the server itself, which needs no login.
    pub fn internal(node: &Node) -> Session {
        let info = node.connections().clients().add(Origin::default());
        // Without a connection, there is nothing that CLIENT LIST could show or CLIENT KILL could close.
        node.connections().clients().remove(info.id);
        info.login.trust();
        Session::new(info)
    }
}

impl InternalClient {
    /// Runs a command that does not block, in database `db`. Returns its RESP2 reply, or `None` if the command could
    /// not run, for example because writes are paused. The caller must not be inside a request batch.
    pub fn call(&self, node: &Node, db: DbId, arguments: &[Vec<u8>]) -> Option<Value> {
        let new_stats = || node.telemetry().stats().add_loop(node.table().all().len());
        let mut worker =
            Worker::with_stats(node, || Arc::clone(self.stats.get_or_init(new_stats)))?;
        let mut session = Session::internal(node);
        session.db = db;
        let request = OwnedRequest::from_arguments(arguments.iter().map(Vec::as_slice));
        let mut reply = Vec::new();
        let deadline = clock::monotonic() + TIMEOUT;
        loop {
            worker.enter();
            let prepared = prepare(node.table(), request.request());
            let outcome = worker.execute(&mut session, &prepared, request.request(), &mut reply);
            worker.leave();
            if !matches!(outcome, Outcome::Parked) || clock::monotonic() > deadline {
                break;
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
        node.flush_log();
        resp::decode(&reply).ok().flatten().map(|(value, _)| value)
    }
}
