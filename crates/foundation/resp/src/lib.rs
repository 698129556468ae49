//! RESP2 and RESP3, the two wire protocols of Redis, without I/O.
//!
//! - [`request`] parses client requests in place in a read buffer (the server's hot path).
//! - [`reply`] writes replies in the protocol version of a session.
//! - [`value`] decodes replies into owned values, for clients, sentinels and replicas.
//! - [`command()`] encodes a request, and [`inline`] splits a line into arguments.
//! - [`is_no_password_error`] recognizes the reply to AUTH from a server without a password.
//!
//! Invariants: no input causes a panic, allocations are bounded by the bytes received and not by announced counts, and
//! input that arrives in pieces is not scanned twice.
//!
//! Source: the Redis serialization protocol specification (RESP2, RESP3); limits and error messages observed with Redis
//! 7.0.15.

#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

pub mod double;
pub mod inline;
pub mod number;
pub mod reply;
pub mod request;
pub mod skipper;
pub mod value;

mod command;
mod login;
mod redirection;

pub use command::{command, command_into};
pub use login::is_no_password_error;
pub use redirection::{PLACEMENT_ERROR, unwrap_redirection};
pub use reply::{Protocol, Writer};
pub use request::{Arguments, Limits, Parser, Progress, ProtocolError};
pub use value::{DecodeError, Decoder, Value, decode};
