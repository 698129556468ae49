//! `redoubt doctor`: diagnoses a replication group or cluster, and prints the evidence and the fix for each problem.
//!
//! [`survey`] discovers and queries every server and sentinel from the given addresses. [`compare`] then checks
//! each replica against its primary. The result is one value, [`topology::Topology`], from which a table of rules
//! ([`findings`]) computes all findings.
//!
//! Invariants: no server is modified, and every wait has a timeout.

mod checks;
mod compare;
mod coverage;
mod diagnosis;
mod findings;
mod info_reply;
mod logins;
mod obstacles;
mod options;
mod report;
mod survey;
mod topology;
mod visit;

pub use obstacles::Obstacles;
pub use options::command;

use client::ConnectionConfig;
use compare::Depth;
use options::Options;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};

/// Exit codes.
const HEALTHY: i32 = 0;
const FINDINGS: i32 = 1;
const UNREACHABLE: i32 = 2;

/// Runs the subcommand and returns the exit code. `program` is the name used in messages.
pub fn run(program: &str, args: &[OsString]) -> i32 {
    let options = match options::parse(program, args) {
        Ok(options) => options,
        Err(error) => return arguments::report(&error).into(),
    };
    let result = inspect(&options).and_then(|(text, code)| {
        let written = io::stdout().write_all(text.as_bytes());
        written.map_err(|error| format!("cannot write to standard output: {error}"))?;
        Ok(code)
    });
    result.unwrap_or_else(|text| {
        // There is nowhere to report a failure to write to standard error.
        let _ = io::stderr().write_all(format!("{program}: {text}\n").as_bytes());
        UNREACHABLE
    })
}

/// Diagnoses the deployment at `addresses` for the console, and returns the JSON report.
pub fn diagnose(connector: &ConnectionConfig, addresses: &[base::HostPort]) -> String {
    let topology = survey::inspect(connector, addresses, Depth::Console);
    report::json(&topology, &findings::all(&topology), connector)
}

/// Runs the diagnosis and returns the report and the exit code.
fn inspect(options: &Options) -> Result<(String, i32), String> {
    let connector = ConnectionConfig::new(&options.login)?;
    let topology = survey::inspect(&connector, &options.addresses, Depth::Sample(options.sample));
    let findings = findings::all(&topology);
    let text = if options.json {
        report::json(&topology, &findings, &connector)
    } else {
        let is_coloured = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        options.login.print_warning();
        report::text(&topology, &findings, &connector, is_coloured)
    };
    let code = if topology.servers.is_empty() && topology.sentinels.is_empty() {
        UNREACHABLE
    } else if findings.is_empty() {
        HEALTHY
    } else {
        FINDINGS
    };
    Ok((text, code))
}
