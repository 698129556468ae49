//! Black-box tests of the server over real sockets: framing, limits, closing connections, and multiple event loops.
//!
//! Each test starts its own server on a free loopback port. Unless a test notes otherwise, the expected bytes are those
//! that Redis 7.0.15 sends.
#![allow(clippy::unwrap_used, reason = "tests")]

/// The I/O backend of the servers under test.
const IO_BACKEND: &str = "epoll";

mod backup;
mod budget;
mod closing;
mod cluster;
mod cluster_admin;
mod credentials;
mod data_directory;
mod databases;
mod debugger;
mod disk_failover;
mod doctor;
mod drill;
mod durable;
mod encryption;
mod endpoint;
mod failover;
mod failures;
mod formats;
mod forward_rights;
mod forwards;
mod groups;
mod guard;
mod guide;
mod help;
mod kept_files;
mod large_cluster;
mod large_values;
mod limits;
mod listening;
mod loading;
mod logs;
mod lossless;
mod lossless_cluster;
mod lossless_tools;
mod metrics;
mod migrate;
mod newest_sources;
mod opaque;
mod oversized;
mod permissions;
mod pipelines;
mod plan;
mod process;
mod process_limit;
mod programs;
mod pubsub;
mod recovery;
mod regions;
mod reloads;
mod replicated_users;
mod requests;
mod scripts;
mod search;
mod search_limits;
mod search_streams;
mod server;
mod settings;
mod standby;
mod starts;
mod stops;
mod supervised;
mod switchover;
mod syncs;
mod tier;
mod tier_chunks;
mod tls;
mod together;
mod transfers;
mod unread;
mod up;
mod users;
mod waits;
