//! The engine: what happens between a parsed request and its reply.
//!
//! A request passes lookup, gates, key routing, shard locks, handler, effects and unlock, in this
//! order, on the thread that read it ([`pipeline`]). The node is a value ([`Node`]) that is passed,
//! never a global; what belongs to one connection is its [`Session`]. There are no sockets here:
//! loops (crate `net`) bring requests and carry replies, and what the engine wants of the program
//! around it goes through [`Services`].

pub mod access;
pub mod accounts;
pub mod append_only;
pub mod args;
pub mod barrier;
pub mod blocking;
pub mod client;
pub mod client_line;
pub mod command;
pub mod commandlog;
pub mod context;
pub mod copies;
pub mod cron;
mod database_use;
pub mod defrag;
pub mod effects;
mod ending;
pub mod error;
pub mod event;
pub mod evict;
pub mod expiry;
pub mod failover;
pub mod failure;
pub mod follow;
pub mod forward;
mod forwardable;
pub mod functions;
pub mod gates;
pub mod growth;
pub mod histogram;
pub mod hotkeys;
pub mod image;
mod interpreter;
mod key_use;
pub mod keys;
pub mod latency;
pub mod lazyfree;
pub mod loading;
pub mod login;
pub mod long_programs;
pub mod loops;
pub mod mailbox;
pub mod maintenance;
pub mod memory;
pub mod migration;
pub mod monitor;
pub mod node;
pub mod notes;
mod nudge;
pub mod outcome;
mod own_keys;
pub mod pause;
pub mod pipeline;
pub mod place;
pub mod placement;
mod program;
pub mod pubsub;
pub mod rate;
pub mod recovery;
pub mod replication;
pub mod role;
pub mod saves;
pub mod scripts;
pub mod services;
pub mod session;
pub mod slots;
pub mod stats;
pub mod taken;
pub mod tracking;
pub mod transaction;
pub mod users;
pub mod vigil;
pub mod walk_queues;
pub mod wanted;

pub use args::{Args, Request};
pub use command::{Command, CommandTable, Registered};
pub use context::Context;
pub use error::{CommandError, CommandResult};
pub use keys::Keys;
pub use node::Node;
pub use services::Services;
pub use session::Session;
