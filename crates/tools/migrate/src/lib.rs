//! `redoubt migrate`: moves a live deployment to Redoubt, verifies the result, and moves it back.
//!
//! A rollback is the same procedure in the other direction. The code therefore speaks of the *origin*, which serves the
//! clients, and the *destination*, which is made equal to it. The crate's `README.md` explains the algorithm.
//!
//! Invariants: the keys of the origin are never modified; a cutover succeeds only if the destination has every write that
//! the origin has acknowledged; nothing is written to a side while it serves the clients.

mod check;
mod connection;
mod control;
mod copy;
mod cutover;
mod definitions;
mod deployment;
mod effect;
mod error;
mod event;
mod feed;
mod fence;
mod guards;
mod import;
mod options;
mod reader;
mod record;
mod servers;
mod session;
mod state;
mod steps;
mod tally;
mod worker;
mod writer;

pub use options::command;

use std::ffi::OsString;

/// Runs the subcommand and returns the exit code. `program` is the name used in messages.
pub fn run(program: &str, args: &[OsString]) -> i32 {
    let (step, migration) = match options::parse(program, args) {
        Ok(parsed) => parsed,
        Err(error) => return arguments::report(&error).into(),
    };
    for message in migration.warnings.iter().cloned() {
        migration.format.print(&event::Event::Warning { message });
    }
    match steps::run(step, &migration) {
        Ok(has_passed) => i32::from(!has_passed),
        Err(error) => {
            migration.format.print(&error.event());
            1
        }
    }
}
