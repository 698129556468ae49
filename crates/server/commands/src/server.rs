//! Administration commands: configuration, statistics, persistence, shutdown and command introspection.

mod acl;
mod command;
mod commandlog;
mod config;
mod debug;
mod hotkeys;
pub(crate) mod info;
mod latency;
mod lolwut;
mod memory;
pub(crate) mod module;
mod monitor;
mod save;
mod shutdown;
mod slowlog;
mod time;

pub use command::describe_commands;
pub use config::rewrite::rewrite_config;

use engine::Command;
pub use info::{cpu_times, info_markdown, kilobytes, os, stats_names};

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &acl::ACL,
    &save::BGREWRITEAOF,
    &save::BGSAVE,
    &command::COMMAND,
    &commandlog::COMMANDLOG,
    &config::CONFIG,
    &debug::DEBUG,
    &hotkeys::HOTKEYS,
    &info::INFO,
    &save::LASTSAVE,
    &latency::LATENCY,
    &lolwut::LOLWUT,
    &memory::MEMORY,
    &module::MODULE,
    &monitor::MONITOR,
    &save::SAVE,
    &shutdown::SHUTDOWN,
    &slowlog::SLOWLOG,
    &time::TIME,
];
