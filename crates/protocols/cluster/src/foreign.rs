//! The state machine's part in atomic slot migration with Redis and Valkey nodes.

use crate::machine::Cluster;
use crate::node::Node;
use crate::secret::InternalSecret;
use crate::transfers::{MigrationStop, MigrationTask, Phase};
use base::RunId;

/// The protocol in which a node migrates slots atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationProtocol {
    /// The protocol of `transfers.rs`. Also tried with nodes that have none, which then refuse it.
    Redoubt,
    /// `CLUSTER SYNCSLOTS` of Valkey 9.
    Valkey,
    /// `CLUSTER SYNCSLOTS` of Redis 8.4, with the secret that the node has announced.
    Redis(InternalSecret),
}

impl MigrationProtocol {
    pub(crate) fn of(node: &Node) -> MigrationProtocol {
        match node.internal_secret {
            _ if node.knows_moves => MigrationProtocol::Redoubt,
            _ if node.knows_light => MigrationProtocol::Valkey,
            Some(secret) => MigrationProtocol::Redis(secret),
            None => MigrationProtocol::Redoubt,
        }
    }
}

impl Cluster {
    /// Returns the protocol of the node at [`Cluster::other_end`].
    pub fn migration_protocol(&self, name: RunId) -> MigrationProtocol {
        self.other_node(name).map_or(MigrationProtocol::Redoubt, MigrationProtocol::of)
    }

    /// Returns whether a member of the cluster has announced `password` as its internal secret.
    pub fn is_internal_secret(&self, password: &[u8]) -> bool {
        let mut announced = self.peers.values().filter_map(|peer| peer.internal_secret.as_ref());
        InternalSecret::parse(password)
            .is_some_and(|given| announced.any(|secret| secret.matches(&given)))
    }

    /// Returns whether an export is waiting for its connections.
    pub fn is_starting(&self, name: RunId) -> bool {
        self.transfers.get(name).is_some_and(|one| {
            !one.is_import && matches!(one.phase, Phase::Waiting | Phase::Connecting)
        })
    }

    /// Records that an import is still receiving keys, and returns it.
    ///
    /// # Errors
    /// Returns the reason why the import must stop.
    pub fn advance_import(&mut self, name: RunId) -> Result<MigrationTask, MigrationStop> {
        let one = self.transfers.get_mut(name).filter(|one| one.phase == Phase::Receiving);
        let one = one.ok_or(MigrationStop::Cancelled)?;
        if !self.myself.is_primary() {
            return Err(MigrationStop::NotPrimary);
        }
        one.last_received = self.facts.unix;
        let source = one.source;
        let target = one.target;
        let slots = one.slots.clone();
        Ok(MigrationTask { name, source, target, slots, granted_above: None })
    }

    /// Returns the epoch for a grant from a source that does not name one.
    pub fn next_epoch(&self) -> u64 {
        self.current_epoch.saturating_add(1)
    }
}
