//! The Redoubt server and sentinel as a library.
//!
//! This crate connects the engine, the event loops, persistence and replication to a process: it reads the
//! configuration, starts and stops the threads, and drives the `cluster` and `sentinel` state machines. The behavior
//! of commands belongs to `commands`. See `README.md` for the threads and the order of startup.

mod bind;
mod cluster;
mod daemon;
mod debugger;
mod descriptors;
mod lifecycle;
mod logging;
mod lossless;
mod migrate;
mod secrets;
pub mod sentinel;
mod standby;
mod state_file;
pub mod supervisor;
mod syslog;
mod target_replicas;
pub mod title;
mod tls;

pub use engine::Extension;
pub use lifecycle::{Doctor, interfaces, main};
