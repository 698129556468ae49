//! The applications of `cargo xtask workers --endpoint`. `cargo xtask test` does not need them, so `cargo xtask setup` omits
//! them.

use super::apt_install;
use super::clients::{build_go, install_node, install_python};
use super::workers::{self, install_if_changed};
use crate::failure::Outcome;
use crate::{run, workspace};
use std::path::PathBuf;
use std::process::Command;

/// Returns the directory of the applications.
pub fn programs() -> PathBuf {
    workers::programs().join("standalone")
}

/// Installs the Python libraries except for arq and Celery, and returns the interpreter that has them.
///
/// # Errors
/// Returns an error if Python is missing or the packages cannot be downloaded.
pub fn python() -> Outcome<PathBuf> {
    python_environment("venv", "requirements.txt")
}

/// Installs arq, which requires redis-py 5, and returns the interpreter that has it.
///
/// # Errors
/// See [`python`].
pub fn arq() -> Outcome<PathBuf> {
    python_environment("arq-venv", "requirements-arq.txt")
}

/// Installs the Node.js packages, including those of the parent directory, and returns the interpreter.
///
/// # Errors
/// Returns an error if Node.js is missing or the packages cannot be downloaded.
pub fn node() -> Outcome<PathBuf> {
    workers::bullmq()?;
    let install = || install_node("BullMQ and node-redis", programs());
    install_if_changed(
        &programs(),
        "package-lock.json",
        &programs().join("node_modules"),
        install,
    )?;
    Ok("node".into())
}

/// Installs Debian's Sidekiq and Active Support on the host unless Ruby can load them, and returns the interpreter.
///
/// # Errors
/// Returns an error if the packages cannot be installed.
pub fn ruby() -> Outcome<PathBuf> {
    if run::output(Command::new("ruby").args(["-rsidekiq", "-ractive_support", "-e", ""])).is_err()
    {
        apt_install(&["ruby-activesupport", "ruby-sidekiq"])?;
    }
    Ok("ruby".into())
}

/// Builds the application for asynq, and returns its executable.
///
/// # Errors
/// Returns an error if Go or asynq is unavailable, or the application does not compile.
pub fn asynq() -> Outcome<PathBuf> {
    let program = installed("asynq");
    build_go("asynq", &programs().join("asynq"), &program)?;
    Ok(program)
}

fn python_environment(name: &str, lock_file: &'static str) -> Outcome<PathBuf> {
    let venv = installed(name);
    let requirements = programs().join(lock_file);
    let install = || install_python(&workspace::name_of(&requirements), &venv, &requirements);
    install_if_changed(&programs(), lock_file, &venv, install)?;
    Ok(venv.join("bin/python3"))
}

fn installed(name: &str) -> PathBuf {
    workspace::target().join("workers-standalone").join(name)
}
