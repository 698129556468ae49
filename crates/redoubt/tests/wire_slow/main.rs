//! The wire tests that take long or depend on the host. `cargo xtask test` runs them; `wire` has the basic cases.
#![allow(clippy::unwrap_used, reason = "tests")]

/// The I/O backend of the servers under test.
const IO_BACKEND: &str = "epoll";

mod active_active;
mod backup;
mod budget;
mod cluster;
mod cluster_admin;
mod databases;
mod discovery;
mod disk_failover;
mod doctor;
mod drill;
mod encryption;
mod endpoint;
mod failures;
mod formats;
mod forward_rights;
mod forwards;
mod groups;
mod guide;
mod hosts;
mod kept_files;
mod large_cluster;
mod large_values;
mod limits;
mod loading;
mod logs;
mod lossless;
mod lossless_cluster;
mod lossless_settings;
mod lossless_tools;
mod metrics;
mod newest_sources;
mod oversized;
mod permissions;
mod pipelines;
mod plan;
mod process;
mod process_limit;
mod recovery;
mod reloads;
mod replicated_users;
mod search;
mod search_limits;
mod search_streams;
mod slow_commands;
mod slow_primaries;
mod slow_reads;
mod standby;
mod starts;
mod stops;
mod supervised;
#[path = "../support/mod.rs"]
mod support;
mod switchover;
mod syncs;
mod tier;
mod tier_chunks;
mod tier_parts;
mod tls;
mod together;
mod transfers;
mod unread;
mod up;
