//! `cargo xtask releases`: runs the wire tests and the manual's examples of earlier releases against this binary.
//!
//! They stand for the programs and scripts that users have written against those releases, so all must pass. Where a result
//! has been corrected since, `tests/releases/VERSION.patch` changes the expectation and gives the reason. The rest of such a
//! test still runs.

mod wire_tests;

use crate::manual;
use harness::failure::{During, Outcome};
use harness::setup::previous;
use harness::verdicts::Verdicts;
use harness::{run, workspace};
use std::path::{Path, PathBuf};

/// The versions and their commits.
const RELEASES: [(&str, &str); 2] = [("0.3.0", "2bae06af"), ("0.4.0", "3c9c94a3")];

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    /// The binary under test
    #[arg(long, value_name = "PATH")]
    program: PathBuf,
    /// Only this release
    #[arg(long, value_parser = RELEASES.map(|(version, _)| version))]
    release: Option<String>,
    /// Only the tests and pages whose names contain this text
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a test or an example fails, or the history lacks a release.
pub fn task(arguments: &Arguments) -> Outcome {
    let Arguments { program, release, only } = arguments;
    let program = std::path::absolute(program)?;
    let mut verdicts = Verdicts::default();
    for (version, commit) in RELEASES {
        if release.as_ref().is_some_and(|release| release != version) {
            continue;
        }
        let source = workspace::scratch(&format!("releases/{commit}"))?;
        previous::export(commit, &source)?;
        apply_corrections(version, &source)?;
        let counts = wire_tests::run(&source, &program, only)?;
        verdicts.counted(&format!("releases: the wire tests of {version}"), counts);
        manual::run(&source, &program, only, |name, outcome| {
            verdicts.outcome(&format!("releases: {name} of {version}"), outcome);
        })?;
    }
    verdicts.finish()
}

fn apply_corrections(version: &str, source: &Path) -> Outcome {
    let patch = workspace::root().join(format!("tests/releases/{version}.patch"));
    let mut git = run::command("git", &["apply", "--unidiff-zero"]);
    // Inside this repository, git would resolve the paths against its root.
    git.env("GIT_CEILING_DIRECTORIES", workspace::target());
    run::output(git.arg(&patch).current_dir(source))
        .during(|| format!("apply {}", patch.display()))?;
    Ok(())
}
