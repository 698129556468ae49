//! Sentinel as a state machine without I/O, compatible with stock sentinels, servers and clients.
//!
//! [`Sentinel`] takes events with their time and gives back actions to perform in order; a driver
//! owns sockets, clock and disk, and the simulator runs the same machine by the thousand. How the
//! protocol works, what is stricter than stock, and why, is in this crate's `README.md`.

mod action;
mod choose;
mod command;
mod config;
mod deposed;
mod dispute;
mod down;
mod failover;
mod group;
mod guard;
mod handover;
mod heir;
mod hello;
mod info;
mod instance;
mod links;
mod machine;
mod names;
mod observe;
mod peers;
mod persist;
mod scripts;
mod setting;
mod settings;
pub mod start;
mod switch;
mod unverified;
mod vote;
mod waking;

pub use action::{Action, ClientId, Event, Level, LinkId, Reply, ScriptId};
pub use command::{ServerFacts, handles, subcommand_names};
pub use config::{Config, ConfigError, GroupConfig, Line, State};
pub use handover::Handover;
pub use hello::{HELLO_CHANNEL, Hello};
pub use machine::{Options, Sentinel};
pub use scripts::ScriptEnd;
pub use settings::{GroupSettings, Periods, Settings};

#[cfg(test)]
mod tests;
