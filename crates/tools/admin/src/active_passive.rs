//! `redoubt region`: sets up and operates active-passive replication between regions.
//!
//! The servers store the state and do the replication. This tool sends them STANDBY commands in a safe order. Every
//! operation can be interrupted and run again, and none leaves two regions that accept writes while both are reachable.

mod operations;
mod options;
mod survey;
mod switchover;

pub(crate) use operations::replicate;
pub use options::command;
pub(crate) use survey::{ActivePassiveRegion, Endpoint};
pub(crate) use switchover::switch_over;

use base::output::{print_error, print_output};
use options::Operation;
use std::ffi::OsString;

/// Runs the subcommand and returns the exit code. `program` is the name used in messages.
pub fn run(program: &str, args: &[OsString]) -> i32 {
    let operation = match options::parse(program, args) {
        Ok(operation) => operation,
        Err(error) => return arguments::report(&error).into(),
    };
    // The operation must finish even if standard output is closed.
    let print = &mut |line: String| _ = print_output(&format!("{line}\n"));
    let result = match operation {
        Operation::Status(region) => operations::status(&region, print),
        Operation::Replicate { target, source, discards } => {
            replicate(&target, &source, discards, print)
        }
        Operation::Switchover { passive, active, timeout } => {
            switch_over(&passive, active.as_ref(), timeout, print)
        }
        Operation::Promote { passive, is_forced } => {
            operations::promote(&passive, is_forced, print)
        }
        Operation::Detach(region) => operations::detach(&region, print),
    };
    result.map_or_else(|text| print_error(&format!("{program}: {text}\n")), |()| 0)
}
