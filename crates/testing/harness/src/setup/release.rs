//! The tools that check the repository and build and test a release, from conda-forge and npm.

use super::clients::install_node;
use super::conda;
use super::workers::install_if_changed;
use crate::failure::Outcome;
use crate::workspace;
use std::path::PathBuf;

/// Returns the directory of `cargo-deny`, `actionlint` and `shellcheck`, fetching them if necessary.
///
/// # Errors
/// Returns an error if they cannot be fetched.
pub fn linters() -> Outcome<PathBuf> {
    find("linters", "cargo-deny", &["actionlint=1.7", "cargo-deny=0.19", "shellcheck=0.11"])
}

/// Returns the directory of `eslint` and `tsc`, fetching them if necessary.
///
/// # Errors
/// Returns an error if Node.js is missing or they cannot be fetched.
pub fn javascript_linters() -> Outcome<PathBuf> {
    let directory = workspace::root().join("tests/lint");
    let modules = directory.join("node_modules");
    let install = || install_node("ESLint and TypeScript", directory.clone());
    install_if_changed(&directory, "package-lock.json", &modules, install)?;
    Ok(modules.join(".bin"))
}

/// Returns the directory of `ruff` and `mypy`, fetching them if necessary.
///
/// # Errors
/// Returns an error if they cannot be fetched.
pub fn python_linters() -> Outcome<PathBuf> {
    find("python-linters", "mypy", &["mypy=2.3.0", "python=3.11", "ruff=0.16.9"])
}

/// Returns a Python interpreter that has the `CycloneDX` library, fetching it if necessary.
///
/// # Errors
/// Returns an error if it cannot be fetched.
pub fn cyclonedx() -> Outcome<PathBuf> {
    Ok(find("cyclonedx", "python", &["cyclonedx-python-lib=7.6", "jsonschema"])?.join("python"))
}

/// Returns the directory of `helm` and `docker-compose`, fetching them if necessary.
///
/// # Errors
/// Returns an error if they cannot be fetched.
pub fn deployment_tools() -> Outcome<PathBuf> {
    find("deployment-tools", "helm", &["docker-compose", "kubernetes-helm"])
}

/// Installs `packages` in the environment `name` unless it has `program`, and returns the directory of its programs.
fn find(name: &'static str, program: &str, packages: &[&str]) -> Outcome<PathBuf> {
    let _lock = super::lock(name)?;
    let prefix = workspace::target().join(name);
    if !prefix.join("bin").join(program).is_file() {
        conda::install(name, &prefix, packages)?;
    }
    Ok(prefix.join("bin"))
}
