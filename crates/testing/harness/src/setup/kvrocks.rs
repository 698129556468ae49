//! The baseline of `cargo xtask bench --tier`. No test needs it, so `cargo xtask setup` omits it.

use super::conda;
use crate::failure::Outcome;
use crate::workspace;
use std::path::PathBuf;

/// Returns the path of Apache Kvrocks, and installs it if necessary.
///
/// # Errors
/// Returns an error if it cannot be installed.
pub fn find() -> Outcome<PathBuf> {
    let prefix = workspace::target().join("kvrocks");
    let program = prefix.join("bin/kvrocks");
    if !program.is_file() {
        conda::install("kvrocks", &prefix, &["kvrocks"])?;
    }
    Ok(program)
}
