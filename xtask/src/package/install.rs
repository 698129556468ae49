//! `cargo xtask test-install`: installs the last commit with `cargo install --git`, and tests a failover with that binary.
//!
//! Such a build ignores `.cargo/config.toml` and uncommitted files, so it can fail although a build in the clone works.

use super::binaries::version_of;
use harness::failure::{Outcome, ensure};
use harness::{run, workspace};
use std::fs;

/// Runs the task.
///
/// # Errors
/// Returns an error if the build or the test fails.
pub fn task() -> Outcome {
    let commit = run::output(&mut run::command("git", &["rev-parse", "HEAD"]))?;
    let commit = commit.trim();
    let root = workspace::scratch("install")?;
    let url = format!("file://{}", workspace::root().display());
    let arguments = ["install", "--locked", "--git", &url, "--rev", commit, "redoubt", "--root"];
    let mut cargo = run::command("cargo", &arguments);
    // `cargo xtask` has set these variables from the configuration that the installation must work without.
    let config = fs::read_to_string(workspace::root().join(".cargo/config.toml"))?;
    let config: toml::Table = config.parse()?;
    for name in config["env"].as_table().into_iter().flat_map(toml::Table::keys) {
        cargo.env_remove(name);
    }
    run::finish(cargo.arg(&root).env_remove("REDOUBT_COMMIT"))?;
    let program = root.join("bin/redoubt");
    let (_, found) = version_of(&program)?;
    ensure(found.as_ref().is_some_and(|found| commit.starts_with(found)), || {
        format!("the binary reports the commit {found:?}, not {commit}")
    })?;
    run::finish(run::command("python3", &["packaging/test.py", "binary"]).arg(program))
}
