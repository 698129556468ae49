//! The previous release, from which suites upgrade. Only long runs need it, so `cargo xtask setup` omits it.

use crate::failure::{During, Outcome};
use crate::program::{Kind, Program};
use crate::{run, workspace};
use std::fs;
use std::path::Path;

/// The commit of the previous release.
const COMMIT: &str = "3c9c94a3";

/// Returns the server of the previous release, and builds it from the repository's history if necessary.
///
/// The build is not optimized, which halves its duration, but has no debug assertions, like the release.
///
/// # Errors
/// Returns an error if the history lacks the commit or the build fails.
pub fn program() -> Outcome<Program> {
    let _lock = super::lock("previous")?;
    let path = workspace::target().join(format!("redoubt-{COMMIT}"));
    if !path.is_file() {
        let source = workspace::scratch("previous")?;
        export(COMMIT, &source)?;
        let mut cargo = run::command("cargo", &["build", "--locked", "--target-dir", "target"]);
        cargo.env("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "false");
        cargo.env("CARGO_PROFILE_DEV_OVERFLOW_CHECKS", "false");
        run::finish(cargo.current_dir(&source))?;
        fs::rename(source.join("target/debug/redoubt"), &path)?;
        fs::remove_dir_all(source)?;
    }
    Program::at(Kind::Redoubt, &path)
}

/// Writes the files of `commit` to `directory`.
///
/// # Errors
/// Returns an error if the history lacks the commit.
pub fn export(commit: &str, directory: &Path) -> Outcome {
    let archive = directory.join("source.tar");
    run::output(run::command("git", &["archive", commit, "--output"]).arg(&archive))
        .during(|| format!("export the commit {commit}, which a shallow clone lacks"))?;
    run::output(run::command("tar", &["-xf"]).arg(&archive).current_dir(directory))?;
    Ok(fs::remove_file(archive)?)
}
