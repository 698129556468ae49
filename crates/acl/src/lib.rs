//! Access control lists: users, what their rules let them do, and who was refused.
//!
//! A rule is a word, as ACL SETUSER takes it ([`User::apply`]); a user is what its rules have left
//! ([`User`]); all of them are a value ([`Users`]) that is changed by making another. What somebody wants
//! is a [`Demand`], which [`User::check`] answers from bitmaps over the table of commands and from patterns.
//!
//! Invariants: rules that are refused change nothing; the text of a user ([`User::rules`]) makes the same
//! user again. Nothing here knows a connection; files are read through `base::disk`.
//!
//! Source: Redis documentation, "ACL"; behaviour observed with stock 7.0.15, and with Valkey 8 where its
//! test suite asks for more.

pub mod answer;
mod commands;
mod databases;
mod file;
mod log;
mod permits;
mod rule;
mod selector;
#[cfg(test)]
mod tests;
mod unimplemented;
mod user;
mod users;

pub use commands::Commands;
pub use databases::Database;
pub use file::read;
pub use log::{Context, Entry, Log, Refusal};
pub use permits::{Access, Demand, Denial};
pub use rule::{RuleError, SetError};
pub use user::User;
pub use users::{DEFAULT, Rulebook, Users};
