//! The object stores for backup tests: `SeaweedFS` from conda-forge, which implements S3, and Microsoft's Azure
//! emulator Azurite from the npm registry.

use super::{conda, once, redis};
use crate::failure::{During, Failure, Outcome};
use crate::{run, workspace};
use std::path::PathBuf;
use std::process::Command;

/// The emulator and its version.
const AZURITE: &str = "azurite@3.35.0";

/// Returns the path of `SeaweedFS`, fetching it if necessary.
///
/// # Errors
/// Returns an error if the package cannot be fetched.
pub fn seaweedfs() -> Outcome<PathBuf> {
    let directory = workspace::target().join("seaweedfs");
    let program = directory.join("bin/weed");
    if !program.is_file() {
        conda::install("SeaweedFS", &directory, &["seaweedfs"])?;
    }
    Ok(program)
}

/// Returns the path of Azurite's Node.js entry point, fetching it if necessary.
///
/// # Errors
/// Returns an error if the package cannot be fetched.
pub fn azurite() -> Outcome<PathBuf> {
    let directory = workspace::target().join("azurite");
    let program = directory.join("node_modules/azurite/dist/src/blob/main.js");
    if !program.is_file() {
        let mut command = Command::new("npm");
        command.args(["install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]);
        fetch("Azurite", command.arg(directory).arg(AZURITE))?;
    }
    Ok(program)
}

/// Returns the path of the reference implementation of `age`, from Debian's package.
///
/// # Errors
/// Returns an error if the package cannot be fetched.
pub fn age() -> Outcome<PathBuf> {
    let directory = workspace::target().join("age");
    let program = directory.join("usr/bin/age");
    if !program.is_file() {
        once("age", || redis::unpack(&["age"], &directory).map_err(Failure::missing))?;
    }
    Ok(program)
}

fn fetch(name: &'static str, command: &mut Command) -> Outcome {
    once(name, || {
        println!("  fetching {name}");
        let fetched = run::output(command).during(|| format!("{name} cannot be fetched"));
        fetched.map(drop).map_err(Failure::missing)
    })
}
