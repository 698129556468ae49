//! The helpers that the wire tests share.
#![allow(dead_code, reason = "each test binary uses only some of the helpers")]

pub mod active_active;
pub mod backup;
pub mod budget;
pub mod cluster;
pub mod disk_failover;
pub mod doctor;
pub mod encryption;
pub mod endpoint;
pub mod failover;
pub mod forward_rights;
pub mod forwards;
pub mod groups;
pub mod lossless;
pub mod metrics;
pub mod replicated_users;
pub mod search;
pub mod server;
pub mod slow_command;
pub mod standby;
pub mod tier;
pub mod tls;
pub mod transfers;
pub mod up;
