//! Runs external commands to completion in the workspace root.

use crate::failure::{Failure, Outcome, ensure};
use crate::workspace;
use std::env;
use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a command that runs `program` with `arguments` in the workspace root.
pub fn command(program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(workspace::root());
    // `cargo run` sets these variables for xtask. Build scripts of dependencies would treat them as a change, and all
    // their dependents would be rebuilt.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs a program with its output shown to the user.
///
/// # Errors
/// Returns an error if the program is missing or fails.
pub fn loudly(program: &str, arguments: &[&str]) -> Outcome {
    finish(&mut command(program, arguments))
}

/// Runs `command` with its output shown to the user.
///
/// # Errors
/// Returns an error if the program is missing or fails.
pub fn finish(command: &mut Command) -> Outcome {
    let status = command.status().map_err(|error| not_started(command, &error))?;
    ensure(status.success(), || format!("{}: {status}", name_of(command)))
}

/// Runs a program and shows its output only if it fails.
///
/// # Errors
/// Returns an error if the program is missing or fails. The error includes its output.
pub fn quietly(program: &str, arguments: &[&str]) -> Outcome {
    output(&mut command(program, arguments)).map(drop)
}

/// Runs `command` and returns its standard output.
///
/// # Errors
/// Returns an error if the program is missing or fails. The error includes its output.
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

/// Runs `command`, calls `line` for each line of its standard output, and returns whether it succeeded.
///
/// # Errors
/// Returns an error if the program is missing or its output cannot be read.
pub fn lines(command: &mut Command, mut line: impl FnMut(&str)) -> Outcome<bool> {
    let child = command.stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(|error| not_started(command, &error))?;
    let pipe = child.stdout.take().ok_or_else(|| Failure::new("the child process has no pipe"))?;
    for text in BufReader::new(pipe).lines() {
        line(&text?);
    }
    Ok(child.wait()?.success())
}

/// Converts a spawn error. A program name without a directory is a tool, and its absence counts as a missing
/// prerequisite.
pub fn not_started(command: &Command, error: &io::Error) -> Failure {
    let program = Path::new(command.get_program());
    if error.kind() == io::ErrorKind::NotFound && program.components().count() == 1 {
        return Failure::new(format!("{} is not installed", program.display())).missing();
    }
    Failure::new(format!("{}: {error}", name_of(command)))
}

/// Returns whether `program` can be executed.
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
        let failure =
            |program: &str| output(&mut Command::new(program)).expect_err("the command fails");
        assert!(failure("no-such-tool").is_missing());
        assert!(!failure("/no/such/folder/redoubt").is_missing());
        assert!(!failure("false").is_missing());
    }
}
