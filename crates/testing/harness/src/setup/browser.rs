//! The browser of `cargo xtask console`: Debian's Chromium, and Playwright from the lock file in `tests/console/`.

use super::clients::install_node;
use super::workers::install_if_changed;
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::env;
use std::path::PathBuf;

/// Returns the directory of the browser tests.
pub fn tests() -> PathBuf {
    workspace::root().join("tests/console")
}

/// Installs Playwright and Chromium, unless they are present, and returns the path of Chromium.
///
/// # Errors
/// Returns an error if Node.js is missing or a package cannot be installed.
pub fn chromium() -> Outcome<PathBuf> {
    install_if_changed(&tests(), "package-lock.json", &tests().join("node_modules"), || {
        install_node("Playwright", tests())
    })?;
    let find = || {
        env::split_paths(&env::var_os("PATH")?)
            .map(|directory| directory.join("chromium"))
            .find(|path| path.is_file())
    };
    if find().is_none() {
        super::apt_install(&["chromium", "fonts-dejavu-core"])?;
    }
    find().ok_or_else(|| Failure::new("chromium is not in PATH").missing())
}
