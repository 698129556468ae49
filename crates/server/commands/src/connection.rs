//! Connection commands: handshake, authentication, naming and closing.

mod auth;
pub(crate) mod client;
mod hello;
mod ping;
mod quit;

pub use client::{TrackingMode, TrackingOptions, parse_pause};
use engine::Command;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &auth::AUTH,
    &client::CLIENT,
    &ping::ECHO,
    &hello::HELLO,
    &ping::PING,
    &quit::QUIT,
    &quit::RESET,
];
