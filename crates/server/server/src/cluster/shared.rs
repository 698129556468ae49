//! The state of the cluster driver.

use super::config_file::ConfigFile;
use super::syncslots;
use ::cluster::wire::Publication;
use ::cluster::{Cluster, CommandOutput};
use base::lock::Mutex;
use base::{NodeId, RunId};
use engine::Node;
use engine::connections::blocking::Waiter;
use engine::overrides::Overrides;
use net::wake::Wake;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// State shared by the bus thread and the event loops.
pub(super) struct Shared {
    pub(super) node: Arc<Node>,
    pub(super) config_file: Mutex<ConfigFile>,
    pub(super) machine: Mutex<Cluster>,
    /// Messages for the other nodes, each with the commit that it waits for.
    pub(super) publications: Mutex<VecDeque<(Option<engine::role::barrier::Hold>, Publication)>>,
    /// During a shutdown, the nodes that do not yet delay the messages for this node's subscribers.
    pub(super) departure: Mutex<Option<Vec<NodeId>>>,
    /// Clients whose commands changed the cluster state, with their pending replies.
    pub(super) unanswered: Mutex<Vec<(Arc<Waiter>, CommandOutput)>>,
    /// The replication ID at the last role change.
    pub(super) history_before: Mutex<RunId>,
    pub(super) import_threads: Mutex<syncslots::Threads>,
    /// The connections of Redis targets, until their exports take them.
    pub(super) redis_channels: Mutex<Vec<(syncslots::redis::Role, syncslots::Channel)>>,
    /// The end of the log when the role or the ledger of a lossless shard last changed.
    pub(super) ledger_end: AtomicU64,
    /// A thread is changing the placement rules.
    pub(super) is_changing_rules: AtomicBool,
    pub(super) overrides: Mutex<Overrides>,
    pub(super) wake: Wake,
    pub(super) stopping: AtomicBool,
}
