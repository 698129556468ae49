//! `redoubt doctor`: what is wrong with a group or a cluster, how one can tell, and the command that mends it.
//!
//! [`survey`] finds and asks every server and sentinel, beginning with one of them. What they say is one value,
//! [`seen::Seen`], and every finding is a row of a table ([`findings`]) that is computed from it alone.
//!
//! Invariants: nothing is changed, on no server; every wait is bounded.

mod diagnosis;
mod findings;
mod options;
mod report;
mod seen;
mod survey;
mod visit;

use options::{Asked, Options};
use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use wireclient::Way;

/// Exit codes.
const HEALTHY: i32 = 0;
const FINDINGS: i32 = 1;
const UNREACHABLE: i32 = 2;

/// Runs the program, called as `program`; gives the exit code.
pub fn run(program: &str, words: &[OsString]) -> i32 {
    let asked = match options::parse(words) {
        Ok(Asked::Help) => Ok((options::help(), HEALTHY)),
        Ok(Asked::Version) => Ok((format!("{program} {}\n", env!("CARGO_PKG_VERSION")), HEALTHY)),
        Ok(Asked::Look(options)) => look(&options),
        Err(text) => Err(format!("{text}; see {program} --help")),
    };
    let told = asked.and_then(|(text, code)| {
        let written = io::stdout().write_all(text.as_bytes());
        written.map_err(|error| format!("cannot write to standard output: {error}"))?;
        Ok(code)
    });
    told.unwrap_or_else(|text| {
        // Nobody can be told that standard error is closed.
        let _ = io::stderr().write_all(format!("{program}: {text}\n").as_bytes());
        UNREACHABLE
    })
}

/// The text for the user, and the exit code.
fn look(options: &Options) -> Result<(String, i32), String> {
    let way = Way::new(&options.login)?;
    let seen = survey::look(&way, &options.addresses);
    let findings = findings::all(&seen);
    let text = if options.json {
        report::json(&seen, &findings, &way)
    } else {
        let is_coloured = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        report::text(&seen, &findings, &way, is_coloured)
    };
    let code = if seen.servers.is_empty() && seen.sentinels.is_empty() {
        UNREACHABLE
    } else if findings.is_empty() {
        HEALTHY
    } else {
        FINDINGS
    };
    Ok((text, code))
}
