//! Runs Lua 5.1 code written for Redis: EVAL scripts and FUNCTION libraries.
//!
//! A script sends its commands to a [`Host`], which runs them. This crate is independent of keys, sessions and sockets.
//! [`Scripts`] and [`Libraries`] each own a Lua state, and a state belongs to one thread.
//!
//! Invariants: a script cannot change the Lua state that a later one sees, except through its library's local
//! variables; it cannot read files, load bytecode or survive a kill; memory, nesting and time are limited.
//!
//! Source: Redis documentation, "Scripting with Lua", "Redis functions" and "Lua API reference"; behavior observed with
//! Redis 7.0.15; the Lua 5.1 reference manual.

mod allowance;
mod api;
mod bit;
mod cjson;
mod cmsgpack;
mod command;
mod debugger;
mod dialect;
mod direct;
mod environment;
mod error_text;
mod handler;
mod heap;
mod host;
mod libraries;
mod native;
mod raise;
mod random;
mod request;
mod result;
mod runtime;
mod scripts;
mod sha;
mod shebang;
mod structs;
mod watchdog;

pub use host::{CommandArgs, DebuggerInput, Host, Level, Targets};
pub use libraries::{Function, Libraries, Library, LibraryError, library_name, name_to_run};
pub use runtime::{Completion, Options};
pub use scripts::{ScriptError, Scripts, declared};
pub use sha::Sha;
pub use shebang::Flags;
