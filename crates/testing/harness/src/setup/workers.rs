//! The job queues of `cargo xtask workers`: Celery and RQ in a Python environment of their own, and `BullMQ`.
//!
//! The lock files are in `tests/workers/`. The packages are installed again when a lock file changes.

use super::clients::{install_node, install_python};
use super::once;
use crate::failure::Outcome;
use crate::workspace;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the directory of the worker programs.
pub fn programs() -> PathBuf {
    workspace::root().join("tests/workers")
}

/// Installs Celery and RQ, and returns the Python interpreter that has them.
///
/// # Errors
/// Returns an error if Python is missing or the packages cannot be downloaded.
pub fn python() -> Outcome<PathBuf> {
    let venv = workspace::target().join("workers-venv");
    let requirements = programs().join("requirements.txt");
    let install = || install_python("Celery and RQ", &venv, &requirements);
    install_if_changed(&programs(), "requirements.txt", &venv, install)?;
    Ok(venv.join("bin/python3"))
}

/// Installs `BullMQ`, and the other Node.js packages of the lock file.
///
/// # Errors
/// Returns an error if Node.js is missing or the packages cannot be downloaded.
pub fn bullmq() -> Outcome {
    let install = || install_node("BullMQ", programs());
    install_if_changed(&programs(), "package-lock.json", &programs().join("node_modules"), install)
}

/// Runs `install` unless `destination` holds a copy of the current `lock_file`.
pub(super) fn install_if_changed(
    directory: &Path,
    lock_file: &'static str,
    destination: &Path,
    install: impl FnOnce() -> Outcome,
) -> Outcome {
    let _lock = super::lock(lock_file)?;
    let pinned = fs::read(directory.join(lock_file))?;
    let copy = destination.join(lock_file);
    if fs::read(&copy).is_ok_and(|installed| installed == pinned) {
        return Ok(());
    }
    once(lock_file, install)?;
    Ok(fs::write(copy, pinned)?)
}
