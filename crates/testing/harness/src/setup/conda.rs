//! Installation of conda-forge packages with `micromamba`.

use super::once;
use crate::failure::{During, Failure, Outcome};
use crate::run;
use std::path::Path;
use std::process::Command;

/// Creates an environment with `packages` in `prefix`. `name` identifies it in messages.
///
/// # Errors
/// Returns an error if `micromamba` is not installed or cannot download the packages; tests that need them are skipped.
pub fn install(name: &'static str, prefix: &Path, packages: &[&str]) -> Outcome {
    once(name, || {
        println!("  fetching {name}");
        let mut command = Command::new("micromamba");
        command.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        let installed = run::output(command.arg(prefix).args(packages));
        installed.during(|| format!("cannot fetch {name}")).map(drop).map_err(Failure::missing)
    })
}
