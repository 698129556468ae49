//! Black-box tests of the server over real sockets: the protocol, and the basic cases of every feature.
//!
//! Each test starts its own server on a free loopback port. Unless a test notes otherwise, the expected bytes are those
//! that Redis 7.0.15 sends.
#![allow(clippy::unwrap_used, reason = "tests")]

/// The I/O backend of the servers under test.
const IO_BACKEND: &str = "epoll";

mod active_active;
mod backup;
mod check_config;
mod closing;
mod cluster;
mod console;
mod credentials;
mod data_directory;
mod debugger;
mod doctor;
mod drill;
mod durable;
mod encryption;
mod endpoint;
mod failover;
mod forwards;
mod groups;
mod guard;
mod help;
mod listening;
mod lossless;
mod metrics;
mod migrate;
mod opaque;
mod programs;
mod pubsub;
mod replicated_users;
mod requests;
mod scripts;
mod search;
mod settings;
mod standby;
#[path = "../support/mod.rs"]
mod support;
mod tier;
mod tls;
mod transfers;
mod up;
mod users;
mod waits;
