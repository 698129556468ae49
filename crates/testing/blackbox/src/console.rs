//! `cargo xtask console`: runs the browser tests in `tests/console` in headless Chromium.

use harness::failure::Outcome;
use harness::program::Program;
use harness::setup::browser;
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{run, workspace};
use std::process::Command;

/// The number of ports that the tests use.
const PORTS: usize = 38;

/// Runs the task.
///
/// # Errors
/// Returns an error if an argument is invalid or a test fails.
pub fn task(binary: &Binary) -> Outcome {
    let program = binary.resolve()?;
    let mut verdicts = Verdicts::default();
    verdicts.outcome("console: browser tests", test(&program));
    verdicts.finish()
}

fn test(program: &Program) -> Outcome {
    let chromium = browser::chromium()?;
    let scratch = workspace::scratch("console")?;
    let ports = (0..PORTS).map(|_| Ok(ports::free(1)?.to_string())).collect::<Outcome<Vec<_>>>()?;
    let mut node = Command::new("node");
    node.args(["--test", "console.test.js"]).current_dir(browser::tests());
    node.env("PROGRAM", std::path::absolute(program.command().get_program())?)
        .env("CHROMIUM", chromium);
    run::finish(node.env("SCRATCH", &scratch).env("PORTS", ports.join(",")))?;
    println!("  screenshots: {}", scratch.display());
    Ok(())
}
