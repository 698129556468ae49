//! The server seen through real sockets: framing, limits, ends of connections, and several loops.
//!
//! Each test starts a server of its own on a free loopback port. What is expected are the bytes that
//! Redis 7.0.15 sends, unless a test says otherwise.
#![allow(clippy::unwrap_used, reason = "tests")]

/// What moves bytes in the servers under test.
const IO_BACKEND: &str = "epoll";

mod backup;
mod closing;
mod cluster;
mod cluster_admin;
mod credentials;
mod databases;
mod debugger;
mod doctor;
mod drill;
mod durable;
mod failover;
mod failures;
mod folders;
mod forward_rights;
mod forwards;
mod groups;
mod guard;
mod guide;
mod help;
mod limits;
mod listening;
mod metrics;
mod migrate;
mod opaque;
mod permissions;
mod pipelines;
mod plan;
mod process;
mod programs;
mod pubsub;
mod recovery;
mod requests;
mod scripts;
mod server;
mod settings;
mod starts;
mod stops;
mod supervised;
mod switchover;
mod syncs;
mod tls;
mod together;
mod transfers;
mod up;
mod users;
mod waits;
