//! Redis Cluster: the assignment of keys to nodes, and the protocol by which nodes agree on it.
//!
//! Every key has a slot, and every slot has an owner. [`Routes`] is one node's slot map. It determines whether a
//! command runs locally or is redirected to another node.
//!
//! [`Cluster`] implements a node as a state machine without I/O, compatible with Redis nodes and clients. It consumes
//! messages and time, and emits actions to perform in order. A driver owns the sockets, clock and disk, so the
//! simulator can run thousands of instances of the same code. This crate's `README.md` describes the protocol, and
//! where and why it is stricter than Redis.

mod action;
mod brief;
mod candidates;
mod claims;
mod command;
mod confirmation;
mod databases;
mod describe;
mod desired_role;
mod dispute_state;
mod disputes;
mod election;
mod exits;
mod failure_detection;
mod file;
mod foreign;
mod gossip;
mod grants;
mod health;
mod heartbeat;
mod invariants;
mod layout_state;
mod ledger;
mod links;
mod lossless;
mod machine;
mod manual_failover;
mod moves;
mod node;
mod open_grants;
mod orphans;
mod pings;
mod publish;
mod receive;
mod recent_imports;
mod recovery;
mod repair;
mod restart;
mod routes;
mod rules;
mod schedule;
mod secret;
mod settings;
mod slots;
mod stale_keys;
mod standby;
mod successor;
mod target_replicas;
#[cfg(test)]
mod tests;
mod transfers;
mod versions;
mod view;
mod vote;
mod voted_epochs;
pub mod wire;

pub use action::{Action, Level, LinkId};
pub use command::{Client, CommandOutput};
pub use confirmation::Confirmation;
pub use desired_role::{DesiredRole, Member};
pub use file::{BUS_PORT_DISTANCE, FileError, LineError, SavedConfig};
pub use foreign::MigrationProtocol;
pub use ledger::{Export, Import, Ledger, ShardRole};
pub use lineage::Position;
pub use machine::Cluster;
pub use moves::{Grant, Move};
pub use routes::{
    ClientFlags, CommandAccess, Endpoint, KeyPresence, Kind, NodeIndex, OpenSlot, Owner,
    PendingRoute, Redirect, Route, Routes, SLOT_COUNT,
};
pub use rules::RulesRefusal;
pub use secret::InternalSecret;
pub use settings::{Announced, EndpointKind, Facts, KeyCounts, Settings};
pub use slots::{SLOTS, SlotSet};
pub use standby::ShardView;
pub use transfers::{MigrationStop, MigrationTask, Phase, StagedKeyWork};
pub use versions::{SlotVersions, VersionRange};
