//! `redoubt plan`: capacity planning for a group or cluster.
//!
//! The workload is a [`Load`], which is specified by options, measured on a live server or read from a snapshot
//! ([`measure`]). The required resources are computed from it alone ([`sizing`]) and shown next to the common rule of
//! thumb.

mod measure;
mod options;
mod report;
mod sizing;

use options::{Action, Options, Source};
use sizing::{Load, Sizing};
use std::ffi::OsString;
use std::io::{self, Write};

/// The exit code for an invalid command line.
const EXIT_USAGE: i32 = 2;

/// Runs the subcommand and returns the exit code. `program` is the name used in messages.
pub fn run(program: &str, args: &[OsString]) -> i32 {
    let output = match options::parse(args) {
        Ok(Action::Help) => Ok(options::help()),
        Ok(Action::Version) => Ok(format!("{program} {}\n", env!("CARGO_PKG_VERSION"))),
        Ok(Action::Plan(options)) => plan(&options).map_err(|text| (text, 1)),
        Err(text) => Err((format!("{text}; see {program} --help"), EXIT_USAGE)),
    };
    let output = output.and_then(|text| {
        let written = io::stdout().write_all(text.as_bytes());
        written.map_err(|error| (format!("cannot write to standard output: {error}"), 1))
    });
    let Err((text, code)) = output else { return 0 };
    // There is nowhere to report a failure to write to standard error.
    let _ = io::stderr().write_all(format!("{program}: {text}\n").as_bytes());
    code
}

/// Computes the plan and returns the report.
fn plan(options: &Options) -> Result<String, String> {
    let (measured, from) = match &options.source {
        Source::Manual => (Load::default(), None),
        Source::Shape(shape) => (measure::shape(shape), Some(shape.to_string())),
        Source::Server(at) => (measure::server(&options.login, at)?, Some(at.to_string())),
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
