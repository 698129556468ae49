//! Sentinel as a state machine without I/O, compatible with Redis sentinels, servers and clients.
//!
//! [`Sentinel`] receives timestamped events and returns actions to perform in order. A driver owns the sockets, clock
//! and disk. This crate's `README.md`
//! describes the protocol, and where and why it is stricter than in Redis.

mod action;
mod choose;
mod command;
mod config;
mod disk;
mod dispute;
mod docs;
mod down;
mod exits;
mod external_switchover;
mod failover;
mod group;
mod guard;
mod hello;
mod info;
mod instance;
mod invariants;
mod lease;
mod links;
mod lossless;
mod machine;
mod names;
mod observe;
mod peers;
mod persist;
mod replica_discovery;
mod scripts;
mod setting;
mod settings;
mod stale_primary;
pub mod start;
mod switch;
mod switchover;
mod tilt;
mod unverified;
mod vote;

pub use action::{Action, ClientId, Event, Level, LinkId, Reply, ScriptId};
pub use command::{ServerInfo, handles, subcommand_summaries};
pub use config::{Config, ConfigError, GroupConfig, Line, State};
pub use docs::markdown;
pub use hello::{HELLO_CHANNEL, Hello};
pub use lossless::{Election, LIBRARY_NAME};
pub use machine::{Options, OwnReplica, Sentinel};
pub use scripts::ScriptEnd;
pub use settings::{GroupSettings, Periods, Settings};
pub use switchover::SwitchoverStatus;

#[cfg(test)]
mod tests;
