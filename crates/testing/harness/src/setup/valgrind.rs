//! Installs valgrind, which counts instructions, from Debian's packages.

use super::{apt_install, once};
use crate::failure::Outcome;
use crate::run;
use std::path::Path;

/// Installs valgrind unless it is present.
///
/// # Errors
/// Returns an error if the installation fails.
pub fn prepare() -> Outcome {
    if run::exists("valgrind") && run::exists("vgdb") {
        return Ok(());
    }
    once("valgrind", || apt_install(&["valgrind"]))
}

/// Returns the wrapper command that runs a program under callgrind, with instrumentation initially off. The names of
/// the dump files start with `path`.
pub fn callgrind(path: &Path) -> Vec<String> {
    let file = format!("--callgrind-out-file={}", path.display());
    ["valgrind", "--tool=callgrind", "--trace-children=yes", &file, "--instr-atstart=no"]
        .map(str::to_owned)
        .into()
}
