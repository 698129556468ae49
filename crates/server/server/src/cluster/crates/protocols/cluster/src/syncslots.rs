//! Atomic slot migration with Redis and Valkey nodes, as far as it differs from that between Redoubt nodes.
//!
//! The driver speaks their `CLUSTER SYNCSLOTS` protocols and maps them to the phases of `transfers.rs`. The target's
//! replicas receive no grant: a Redis or Valkey source resumes writes after a timeout, so a promoted replica must not
//! claim the slots later.

use crate::command::Client;
use crate::machine::Cluster;
use crate::node::Node;
use crate::settings::KeyCounts;
use crate::transfers::{MigrationTask, Phase};
use crate::wire::InternalSecret;
use base::{Millis, NodeId, RunId};
use resp::Value;

/// The server that a node runs, which determines the migration protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Product {
    /// Redoubt, which is also assumed until the node has sent a message.
    Redoubt,
    /// Valkey 8 or later.
    Valkey,
    /// Redis, with the secret that it has announced. Versions before 8.0 have none.
    Redis(Option<InternalSecret>),
}

impl Node {
    pub(crate) fn product(&self) -> Product {
        if self.knows_moves || self.last_received.is_none() {
            Product::Redoubt
        } else if self.knows_light {
            Product::Valkey
        } else {
            Product::Redis(self.secret.clone())
        }
    }
}

impl Cluster {
    /// Returns this node's config epoch.
    pub fn config_epoch(&self) -> u64 {
        self.myself.epoch
    }

    /// Returns whether a Redis node of this cluster has announced `password` as its internal secret.
    pub fn is_internal_secret(&self, password: &[u8]) -> bool {
        let secrets = self.peers.values().filter_map(|peer| peer.secret.as_ref());
        secrets.fold(false, |found, secret| found | secret.accepts(password))
    }

    /// Handles `CLUSTER SYNCSLOTS SYNC name first last [first last ...]` from the Redis node `target`. The caller runs
    /// the migration.
    ///
    /// # Errors
    /// Returns the error reply.
    pub fn accept_export(
        &mut self,
        now: Millis,
        target: NodeId,
        (name, ranges): (RunId, &[&[u8]]),
        keys: &dyn KeyCounts,
    ) -> Result<MigrationTask, Value> {
        let error = |text: &str| Err(Value::Error(text.into()));
        if !matches!(self.peers.get(&target).map(Node::product), Some(Product::Redis(Some(_)))) {
            return error("ERR The target node is not a Redis 8 node of this cluster");
        }
        // Redis retries a failed migration under the same name.
        let known = &mut self.transfers.known;
        known.retain(|one| one.name != name || one.is_import || one.phase != Phase::Failed);
        if known.iter().any(|one| one.name == name) {
            return error("ERR This migration is in progress, has completed or was canceled");
        }
        let name_text = name.to_string();
        let head = [b"sendslots", name_text.as_bytes(), target.as_str().as_bytes()];
        let reply = self.handle_command(now, &[&head, ranges].concat(), keys, &Client::default());
        if reply.reply.is_error() {
            return Err(reply.reply);
        }
        self.start_task(name).map_or_else(
            || {
                self.transfers.known.retain(|one| one.name != name);
                error("NOTREADY Cluster is not ready to migrate slots")
            },
            Ok,
        )
    }

    /// Records contact with the source of an import. Returns whether the import may continue.
    pub fn continues_import(&mut self, name: RunId) -> bool {
        let Some(one) = self.transfers.get_mut(name) else { return false };
        one.last_received = self.facts.unix;
        one.phase == Phase::Receiving && self.myself.is_primary()
    }

    /// Claims the slots of an import whose source has sent everything to `client`. Returns the reply of `TAKESLOTS`.
    pub fn finish_import(
        &mut self,
        now: Millis,
        name: RunId,
        keys: &dyn KeyCounts,
        client: &Client,
    ) -> Value {
        let (name, above) = (name.to_string(), self.current_epoch.saturating_add(1).to_string());
        let arguments = [b"takeslots", name.as_bytes(), above.as_bytes()];
        self.handle_command(now, &arguments, keys, client).reply
    }
}
