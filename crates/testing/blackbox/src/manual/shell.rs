//! Performs the steps of a page in the current directory, inside the page's namespaces.
//!
//! Each command runs in a new shell. Its background processes must outlive it, so it is not a `Process`, which kills its
//! process group when dropped. They are killed with the PID namespace instead.

use super::page::{self, Action, Step};
use base::clock;
use harness::failure::{During, Outcome, ensure};
use harness::{run, wait};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// The time during which a command is retried until it prints the expected output.
const RETRY_MS: u64 = 30_000;
/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for one attempt.
const COMMAND_MS: u64 = 120_000;

/// Performs `steps` in order.
///
/// # Errors
/// Returns the error of the first step that fails, with its line number.
pub fn execute(steps: &[Step]) -> Outcome {
    for Step { line, action } in steps {
        perform(action, *line).during(|| format!("line {line}"))?;
    }
    Ok(())
}

fn perform(action: &Action, line: usize) -> Outcome {
    match action {
        Action::Write { path, contents } => {
            Path::new(path).parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(path, contents).during(|| format!("write {path}"))
        }
        Action::CheckSyntax { script } => {
            run::output(Command::new("bash").args(["-n", "-c", script])).map(drop)
        }
        Action::Run { command, expected } => {
            expect_output(command, expected, line).during(|| format!("$ {command}"))
        }
    }
}

fn expect_output(command: &str, expected: &[String], line: usize) -> Outcome {
    let start = clock::monotonic();
    loop {
        let (status, output) = attempt(command, line)?;
        if expected.is_empty() {
            return ensure(status.success(), || format!("{status}\n{output}"));
        }
        if page::contains_in_order(&output, expected) {
            return Ok(());
        }
        ensure(clock::monotonic().since(start).0 <= RETRY_MS, || {
            let expected = expected.join("\n");
            format!("unexpected output\nexpected:\n{expected}\nreceived ({status}):\n{output}")
        })?;
        wait::pause(RETRY_INTERVAL);
    }
}

/// Runs `command` once, and returns its exit status and its combined output.
fn attempt(command: &str, line: usize) -> Outcome<(ExitStatus, String)> {
    // A background process would keep a pipe open. The file is outside the directory that the examples see, and is
    // replaced so that a background process of an earlier attempt cannot write to it.
    let path = format!("../line-{line}.log");
    let _ = fs::remove_file(&path);
    let file = File::create(&path)?;
    let mut shell = Command::new("bash");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    let mut child = shell.spawn()?;
    let status = wait::until("the command to exit", COMMAND_MS, || child.try_wait().transpose())??;
    Ok((status, String::from_utf8_lossy(&fs::read(&path)?).into_owned()))
}
