//! Replication commands: replicating from a primary, serving replicas and waiting for acknowledgements.

mod active_active;
mod active_active_definitions;
mod extend_lease;
mod failover;
pub(crate) mod lossless;
mod psync;
mod replconf;
mod replicaof;
mod role;
mod standby;
mod wait;
mod waitaof;

use engine::Command;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &extend_lease::EXTENDLEASE,
    &failover::FAILOVER,
    &lossless::LOSSLESS,
    &psync::PSYNC,
    &psync::SYNC,
    &active_active::REGION,
    &replconf::REPLCONF,
    &replicaof::REPLICAOF,
    &replicaof::SLAVEOF,
    &role::ROLE,
    &standby::STANDBY,
    &wait::WAIT,
    &waitaof::WAITAOF,
];
