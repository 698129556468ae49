//! `redoubt plan`: capacity planning for a group or cluster.
//!
//! The workload is a [`Load`], which is specified by options, measured on a live server or read from a snapshot
//! ([`measure`]). The required resources are computed from it alone ([`sizing`]) and shown next to the common rule of
//! thumb.

mod measure;
mod options;
mod report;
mod sizing;

pub use options::command;

use base::output::print_error;
use options::{Options, Source};
use sizing::{Load, Sizing};
use std::ffi::OsString;
use std::io::{self, Write};

/// Runs the subcommand and returns the exit code. `program` is the name used in messages.
pub fn run(program: &str, args: &[OsString]) -> i32 {
    let options = match options::parse(program, args) {
        Ok(options) => options,
        Err(error) => return arguments::report(&error).into(),
    };
    let result = plan(&options).and_then(|text| {
        let written = io::stdout().write_all(text.as_bytes());
        written.map_err(|error| format!("cannot write to standard output: {error}"))
    });
    match result {
        Ok(()) => 0,
        Err(text) => print_error(&format!("{program}: {text}\n")),
    }
}

/// Computes the plan and returns the report.
fn plan(options: &Options) -> Result<String, String> {
    let (measured, from) = match &options.source {
        Source::Manual => (Load::default(), None),
        Source::Shape(shape) => (measure::shape(shape), Some(shape.to_string())),
        Source::Server(at) => {
            if !options.json {
                options.login.print_warning();
            }
            (measure::server(&options.login, at)?, Some(at.to_string()))
        }
        Source::Snapshot(path) => (measure::snapshot(path)?, Some(path.display().to_string())),
    };
    let load = options.overrides.over(measured);
    if load.data == 0 {
        return Err("the data size is 0 or unknown: specify it with --data or --keys".to_owned());
    }
    let sizing = Sizing::of(&load)?;
    Ok(if options.json {
        report::json(&load, &sizing)
    } else {
        report::text(&load, &sizing, from.as_deref())
    })
}
