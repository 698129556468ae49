//! Runs the wire tests of connections with `io_uring`. The servers fall back to epoll where `io_uring` is not permitted.
#![allow(clippy::unwrap_used, reason = "tests")]

/// The I/O backend of the servers under test.
const IO_BACKEND: &str = "io_uring";

#[path = "../wire/closing.rs"]
mod closing;
#[path = "../wire/durable.rs"]
mod durable;
#[path = "../wire/failover.rs"]
mod failover;
#[path = "../wire_slow/large_values.rs"]
mod large_values;
#[path = "../wire_slow/limits.rs"]
mod limits;
#[path = "../wire/listening.rs"]
mod listening;
#[path = "../wire/migrate.rs"]
mod migrate;
#[path = "../wire_slow/pipelines.rs"]
mod pipelines;
#[path = "../wire_slow/process.rs"]
mod process;
#[path = "../wire/pubsub.rs"]
mod pubsub;
#[path = "../wire/requests.rs"]
mod requests;
#[path = "../wire/settings.rs"]
mod settings;
#[path = "../wire_slow/slow_commands.rs"]
mod slow_commands;
#[path = "../wire_slow/starts.rs"]
mod starts;
#[path = "../support/mod.rs"]
mod support;
#[path = "../wire/tls.rs"]
mod tls;
#[path = "../wire_slow/tls.rs"]
mod tls_slow;
#[path = "../wire_slow/together.rs"]
mod together;
#[path = "../wire_slow/unread.rs"]
mod unread;
#[path = "../wire/waits.rs"]
mod waits;
