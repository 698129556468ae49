//! Running another program to its end, in the root of the workspace.

use crate::failure::{Failure, Outcome, ensure};
use crate::workspace;
use std::env;
use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// `program` with `arguments`, in the root of the workspace.
pub fn command(program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(workspace::root());
    // `cargo run` says here which package it runs. Build scripts of others would take that for a change, and all that
    // stands on them would be built anew.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs a program whose output the reader sees.
///
/// # Errors
/// When it is missing or says that it failed.
pub fn loudly(program: &str, arguments: &[&str]) -> Outcome {
    finish(&mut command(program, arguments))
}

/// Runs `command` whose output the reader sees.
///
/// # Errors
/// When it is missing or says that it failed.
pub fn finish(command: &mut Command) -> Outcome {
    let status = command.status().map_err(|error| not_started(command, &error))?;
    ensure(status.success(), || format!("{}: {status}", name_of(command)))
}

/// Runs a program and shows its output only if it fails.
///
/// # Errors
/// When it is missing or says that it failed; its output is then in the failure.
pub fn quietly(program: &str, arguments: &[&str]) -> Outcome {
    output(&mut command(program, arguments)).map(drop)
}

/// Runs `command` and returns what it wrote to standard output.
///
/// # Errors
/// When it is missing or says that it failed; what it wrote is then in the failure.
pub fn output(command: &mut Command) -> Outcome<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|error| not_started(command, &error))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(text);
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(Failure::new(format!("{}: {}\n{text}{errors}", name_of(command), output.status)))
}

/// Runs `command`, hands every line of its standard output to `line`, and says whether it succeeded.
///
/// # Errors
/// When it is missing or cannot be read.
pub fn lines(command: &mut Command, mut line: impl FnMut(&str)) -> Outcome<bool> {
    let child = command.stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(|error| not_started(command, &error))?;
    let pipe = child.stdout.take().ok_or_else(|| Failure::new("no pipe"))?;
    for text in BufReader::new(pipe).lines() {
        line(&text?);
    }
    Ok(child.wait()?.success())
}

/// Why `command` did not start. A name without a folder is that of a tool, which a machine may lack.
pub fn not_started(command: &Command, error: &io::Error) -> Failure {
    let program = Path::new(command.get_program());
    if error.kind() == io::ErrorKind::NotFound && program.components().count() == 1 {
        return Failure::new(format!("{} is not on this machine", program.display())).missing();
    }
    Failure::new(format!("{}: {error}", name_of(command)))
}

/// Whether `program` can be run at all.
pub fn exists(program: &str) -> bool {
    let mut command = Command::new(program);
    command.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok()
}

fn name_of(command: &Command) -> String {
    let arguments: Vec<_> = command.get_args().take(3).map(|a| a.to_string_lossy()).collect();
    format!("{} {}", command.get_program().to_string_lossy(), arguments.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tool_may_be_missing_but_not_a_program_that_was_built() {
        let failure = |program: &str| output(&mut Command::new(program)).expect_err("not there");
        assert!(failure("no-such-tool").is_missing());
        assert!(!failure("/no/such/folder/redoubt").is_missing());
        assert!(!failure("false").is_missing());
    }
}
