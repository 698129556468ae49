//! The data and the baselines of `cargo xtask bench --search`. No test needs them, so `cargo xtask setup` omits them.

use super::clients::install_python;
use super::workers::install_if_changed;
use crate::failure::Outcome;
use crate::workspace;
use std::path::Path;
use std::process::Command;

/// Installs Debian's `wordnet-base` and the Python packages, and returns a command that runs `tests/search/baselines.py`.
///
/// # Errors
/// Returns an error if Python is missing or a package cannot be installed.
pub fn baselines() -> Outcome<Command> {
    if !Path::new("/usr/share/wordnet/data.noun").exists() {
        super::apt_install(&["wordnet-base"])?;
    }
    let directory = workspace::root().join("tests/search");
    let venv = workspace::target().join("search-venv");
    let install =
        || install_python("tantivy and usearch", &venv, &directory.join("requirements.txt"));
    install_if_changed(&directory, "requirements.txt", &venv, install)?;
    let mut command = Command::new(venv.join("bin/python3"));
    command.arg(directory.join("baselines.py"));
    Ok(command)
}
