//! The clients of `cargo xtask endpoint`. `cargo xtask test` does not need them, so `cargo xtask setup` omits them.

use super::clients::{build_go, build_java, fetched, install_python, java};
use super::workers::install_if_changed;
use crate::failure::Outcome;
use crate::{run, workspace};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Returns the directory of the test programs.
pub fn programs() -> PathBuf {
    workspace::root().join("tests/endpoint")
}

/// Installs pytest, redis-py and valkey-glide, and returns the Python interpreter that has them.
///
/// # Errors
/// Returns an error if Python is missing or the packages cannot be downloaded.
pub fn python() -> Outcome<PathBuf> {
    let venv = installed("venv");
    let requirements = programs().join("requirements.txt");
    let install = || install_python("pytest and valkey-glide", &venv, &requirements);
    install_if_changed(&programs(), "requirements.txt", &venv, install)?;
    Ok(venv.join("bin/python3"))
}

/// Unpacks the source distribution of redis-py, which contains its tests, and returns its directory.
///
/// # Errors
/// Returns an error if Python is missing or the archive cannot be downloaded.
pub fn redis_py_source() -> Outcome<PathBuf> {
    const LOCK_FILE: &str = "redis-py-source.txt";
    let mut pip = Command::new(python()?);
    let source = installed("redis-py");
    install_if_changed(&programs(), LOCK_FILE, &source, || {
        let download = workspace::scratch("redis-py-download")?;
        pip.args(["-m", "pip", "download", "--no-deps", "--no-binary", "redis", "--dest"]);
        fetched("redis-py", pip.arg(&download).arg("-r").arg(programs().join(LOCK_FILE)))?;
        if source.exists() {
            fs::remove_dir_all(&source)?;
        }
        fs::create_dir_all(&source)?;
        for archive in fs::read_dir(download)? {
            let mut tar = Command::new("tar");
            tar.args(["--strip-components=1", "-xf"]).arg(archive?.path()).current_dir(&source);
            run::output(&mut tar)?;
        }
        Ok(())
    })?;
    Ok(source)
}

/// Builds the application for Spring's cache, and returns the command that runs it.
///
/// # Errors
/// Returns an error if Java or a library is unavailable, or the application does not compile.
pub fn spring() -> Outcome<Command> {
    let source = programs().join("spring");
    let classes = installed("spring");
    build_java("Spring Data Redis", &source, "SpringCache.java", &classes)?;
    Ok(java(&classes, "SpringCache"))
}

/// Builds the application for rueidis, and returns the command that runs it.
///
/// # Errors
/// Returns an error if Go or rueidis is unavailable, or the application does not compile.
pub fn rueidis() -> Outcome<Command> {
    let program = installed("rueidis");
    build_go("rueidis", &programs().join("rueidis"), &program)?;
    Ok(Command::new(program))
}

fn installed(name: &str) -> PathBuf {
    workspace::target().join("endpoint-clients").join(name)
}
