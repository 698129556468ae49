//! A node without sockets, for the unit tests of commands and extensions: requests in, replies out.
//!
//! [`TestNode`] runs commands and compares their replies, replication log entries and events. [`Malformed`] runs
//! commands with invalid arguments.

#![allow(clippy::missing_panics_doc, reason = "every check panics to fail the test")]

mod checks;
mod malformed;
mod node;
mod notation;
mod shapes;

pub use malformed::{ArgGenerator, Malformed};
pub use node::{Contents, TestNode};
pub use notation::show;
