//! The engine: executes a parsed request and produces its reply.
//!
//! A request passes through lookup, admission checks, key routing, shard locks, the handler, effects and unlocking, in
//! this order, on the thread that read it ([`pipeline`]). The [`Node`] is passed as an argument and is never a global;
//! per-connection state is in its [`Session`]. The engine uses no sockets: event loops (crate `net`) deliver requests
//! and replies, and the engine calls the surrounding server through [`services`].

pub mod active_active;
pub mod args;
pub mod budget;
pub mod changes;
pub mod command;
pub mod connections;
pub mod context;
pub mod cron;
pub mod data;
pub mod debug_switches;
pub mod definitions;
pub mod effects;
pub mod error;
pub mod event;
mod exclusive;
pub mod extension;
pub mod extension_state;
pub mod forwarding;
pub mod gates;
mod health;
pub mod journal;
mod key_use;
pub mod keys;
pub mod large_values;
pub mod memory;
pub mod node;
pub mod outcome;
pub mod overrides;
pub mod persistence;
pub mod pipeline;
pub mod process;
pub mod role;
pub mod scripts;
pub mod services;
pub mod telemetry;
pub mod tiering;
pub mod users;
mod waker;

pub use args::{Args, Request};
pub use command::{Command, CommandEntry, CommandTable};
pub use connections::session::Session;
pub use context::Context;
pub use data::aux_data::{AuxData, PRIVATE_FIELD_PREFIX};
pub use error::{CommandError, CommandResult};
pub use extension::Extension;
pub use extension_state::{ExtensionAux, ExtensionState, PrivateAux};
pub use keys::Keys;
pub use node::{Node, NodeConfig};
