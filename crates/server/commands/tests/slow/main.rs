//! The tests of commands with many random inputs or large values. `cargo xtask test` runs them.
#![allow(clippy::unwrap_used, reason = "tests")]

mod checked_keys;
mod corpus;
mod costs;
#[allow(dead_code, reason = "the unit tests use the other helpers")]
#[path = "../../src/harness.rs"]
mod harness;
mod hostile;
mod malformed;
mod member_expiry;
mod rollbacks;
mod scan;
mod string_model;
mod threads;

use commands::all;
