//! Object stores that backups go to in tests: `SeaweedFS` out of conda-forge, which speaks S3, and Azurite, Microsoft's own
//! emulator of Azure, out of the npm registry.

use super::{conda, once, stock};
use crate::failure::{During, Failure, Outcome};
use crate::{run, workspace};
use std::path::PathBuf;
use std::process::Command;

/// The emulator and its version.
const AZURITE: &str = "azurite@3.35.0";

/// `SeaweedFS`, fetched if it is not there.
///
/// # Errors
/// When it cannot be fetched.
pub fn seaweedfs() -> Outcome<PathBuf> {
    let folder = workspace::target().join("seaweedfs");
    let program = folder.join("bin/weed");
    if !program.is_file() {
        conda::install("SeaweedFS", &folder, &["seaweedfs"])?;
    }
    Ok(program)
}

/// Azurite, a program for Node.js, fetched if it is not there.
///
/// # Errors
/// When it cannot be fetched.
pub fn azurite() -> Outcome<PathBuf> {
    let folder = workspace::target().join("azurite");
    let program = folder.join("node_modules/azurite/dist/src/blob/main.js");
    if !program.is_file() {
        let mut command = Command::new("npm");
        command.args(["install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]);
        fetch("Azurite", command.arg(folder).arg(AZURITE))?;
    }
    Ok(program)
}

/// The reference implementation of `age`, from Debian's package.
///
/// # Errors
/// When it cannot be fetched.
pub fn age() -> Outcome<PathBuf> {
    let directory = workspace::target().join("age");
    let program = directory.join("usr/bin/age");
    if !program.is_file() {
        once("age", || stock::unpack(&["age"], &directory).map_err(Failure::missing))?;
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
