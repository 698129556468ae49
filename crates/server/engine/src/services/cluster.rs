//! The interface of the cluster driver.

use crate::connections::blocking::Waiter;
use crate::connections::session::Session;
use crate::error::CommandError;
use crate::overrides::Item;
use base::{HostPort, RunId};
use cluster::wire::Publication;
use cluster::{Client, CommandOutput, Import, Member, ShardView, SlotSet};
use keyspace::Exclusive;
use std::sync::Arc;
use std::time::Duration;
use transport::Socket;

/// The reason why the owner of a slot has not replied.
#[derive(Debug, thiserror::Error)]
pub enum OwnerError {
    /// The slot is unassigned, or the address of its owner is unknown.
    #[error("slot {0} has no reachable owner")]
    NoOwner(u16),
    /// The link to the owner has failed.
    #[error("node {0}: {1}")]
    Link(HostPort, Box<dyn std::error::Error + Send + Sync>),
}

/// The cluster driver.
pub trait ClusterService: Send + Sync {
    /// Executes a `CLUSTER` subcommand that does not involve keys. A subcommand that changes state holds the exclusive
    /// keyspace lock, and its reply is sent once the change is saved and applied: see
    /// [`ClusterService::reply_when_saved`] and [`ClusterService::save`].
    fn execute(
        &self,
        arguments: &[&[u8]],
        client: &Client,
        exclusive: Option<&Exclusive<'_>>,
    ) -> CommandOutput;

    /// Sends the reply to the client once its change is saved, applied and, if requested, confirmed. Does not block.
    fn reply_when_saved(&self, waiting: Arc<Waiter>, output: CommandOutput);

    /// Switches this node to placement `rules` unless a key would move, or with `only_checks` just finds that out. Replies to
    /// the client afterwards. Does not block.
    fn change_rules(&self, waiting: Arc<Waiter>, rules: placement::Rules, only_checks: bool);

    /// Records that a client of the endpoint has changed `item`, whose value was `before`.
    fn record_override(&self, item: Item, before: Option<Vec<u8>>);

    /// Saves and applies pending changes immediately.
    ///
    /// # Errors
    /// Returns the error reply if the save fails.
    fn save(&self, exclusive: &Exclusive<'_>) -> Result<(), CommandError>;

    /// Handles a grant of slots to this node's primary, which is about to claim them with an epoch above `above`.
    fn granted_to_primary(&self, slots: SlotSet, above: u64);

    /// Handles the refusal of granted slots by this node's primary, which is about to delete their keys.
    fn refused_by_primary(&self, slots: &SlotSet);

    /// Returns the number of replicas that must have the keys of a migrating `slot` before `MIGRATE` deletes them.
    fn importing_replicas(&self, slot: u16) -> usize;

    /// Returns the shards of the cluster.
    fn shards(&self) -> Vec<ShardView>;

    /// Returns the nodes whose address is known, including this one.
    fn members(&self) -> Vec<Member>;

    /// Returns the address of the node that owns `slot`.
    fn server_of(&self, slot: u16) -> Option<HostPort>;

    /// Returns the address of the node that serves a query for `slot` after READONLY. `turn` selects among replicas.
    fn reader_of(&self, slot: u16, turn: u64) -> Option<HostPort>;

    /// Returns the address of the cluster member that a redirection names.
    fn server_announced_as(&self, announced: &HostPort) -> Option<HostPort>;

    /// Returns whether this node is joining another shard, and its keys have been migrated or remain on its former primary.
    fn has_redundant_keys(&self) -> bool;

    /// Claims slots whose keys have arrived from the active region. Returns false if this node may not claim any now.
    fn claim_replicated(&self, exclusive: &Exclusive<'_>, slots: &SlotSet) -> bool;

    /// Reconciles the keys and slots of a standby primary that has just been promoted.
    fn region_promoted(&self, exclusive: &Exclusive<'_>);

    /// Returns this node's ID.
    fn node_id(&self) -> RunId;

    /// Returns whether the node `id` is the primary of this node's shard.
    fn is_shard_primary(&self, id: RunId) -> bool;

    /// Returns the ledger with which this node's shard becomes lossless.
    fn first_ledger(&self, id: base::RunId) -> cluster::Ledger;

    /// Returns the slots of `ledger` that other lossless shards own, or `None` while this node is still contacting them.
    fn migrated_slots(&self, ledger: &cluster::Ledger) -> Option<SlotSet>;

    /// Returns the slots that this lossless primary does not serve, because another shard claims them too.
    fn contested_slots(&self) -> SlotSet;

    /// Returns whether a replica could win a manual failover against this node, with its vote only if it `can_vote`.
    fn is_replaceable(&self, can_vote: bool) -> bool;

    /// Requests a manual failover from the replica `id`.
    fn switch_over_to(&self, id: RunId);

    /// Returns whether a slot migration from or to this node is in progress.
    fn is_migrating(&self) -> bool;

    /// Applies the node's membership, role and ledger in lossless mode. `primary` is the node ID of a replica's primary.
    fn lossless_changed(&self, exclusive: &Exclusive<'_>, primary: Option<RunId>);

    /// Acquires the slots of an import in lossless mode, if all their keys have arrived from `client`. Returns whether
    /// the ledger has the import; otherwise it never will.
    fn acquire_slots(
        &self,
        exclusive: &Exclusive<'_>,
        client: u64,
        import: Import,
        concluded_below: u64,
    ) -> bool;

    /// Handles the end of the connection over which another node was sending slots.
    fn import_ended(&self, name: RunId);

    /// Returns whether `password` is the internal secret of the cluster's Redis nodes.
    fn is_internal_secret(&self, password: &[u8]) -> bool;

    /// Takes over a connection that leaves its event loop to migrate slots. `unread` was received but not parsed.
    fn adopt_migration(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>);

    /// Propagates a locally published message to the other nodes. Does not block.
    fn publish(&self, publication: Publication);

    /// Runs a command on the owner of `slot`, with this node's login, and waits for the reply. Not for event loops.
    ///
    /// # Errors
    /// Returns an error if there is no reply.
    fn call_owner(&self, slot: u16, arguments: &[Vec<u8>]) -> Result<resp::Value, OwnerError>;

    /// Returns the number of bus connections and their memory usage in bytes.
    fn links(&self) -> (usize, usize);

    /// Sleeps, and pauses the bus for the same time (`DEBUG SLEEP`).
    fn sleep(&self, duration: Duration);

    /// Reloads the settings. With the exclusive keyspace lock, also applies them to redirections immediately.
    fn settings_changed(&self, exclusive: Option<&Exclusive<'_>>);
}
