//! Locates the workspace's directories and source files.

use crate::failure::{During, Outcome};
use std::path::{Path, PathBuf};
use std::{env, fs};

/// Directories with third-party or generated files.
const FOREIGN: [&str; 6] = ["target", "node_modules", ".git", "__pycache__", "venv", "corpus"];

/// The marker file that cargo writes to a build directory to exclude it from backups.
const BUILT: &str = "CACHEDIR.TAG";

/// Returns the workspace root, the closest ancestor of the running package that contains `layers.toml`.
pub fn root() -> PathBuf {
    // Two clones can share a target directory, and so this binary. The runtime variable identifies the current clone.
    let here = env::var_os("CARGO_MANIFEST_DIR").unwrap_or(env!("CARGO_MANIFEST_DIR").into());
    let here = Path::new(&here);
    here.ancestors()
        .find(|directory| directory.join("layers.toml").is_file())
        .unwrap_or(here)
        .into()
}

/// Returns cargo's target directory: `target/`, unless `CARGO_TARGET_DIR` or `build.target-dir` overrides it. It is
/// derived from the path of this executable.
pub fn target() -> PathBuf {
    let program = env::current_exe().unwrap_or_default();
    let profile = program.ancestors().skip(1).find(|directory| !directory.ends_with("deps"));
    let target = profile.and_then(Path::parent).map(Path::to_path_buf);
    target.unwrap_or_else(|| root().join("target"))
}

/// Creates an empty scratch directory for a test.
///
/// # Errors
/// Returns an error if the directory cannot be created.
pub fn scratch(name: &str) -> Outcome<PathBuf> {
    let directory = target().join("tmp").join(name);
    if directory.exists() {
        fs::remove_dir_all(&directory).during(|| format!("empty {}", directory.display()))?;
    }
    fs::create_dir_all(&directory).during(|| format!("create {}", directory.display()))?;
    Ok(directory)
}

/// Returns the sorted paths of all files in the workspace, except third-party and generated ones.
///
/// # Errors
/// Returns an error if a directory cannot be read.
pub fn files() -> Outcome<Vec<PathBuf>> {
    files_under(&root())
}

/// Like [`files`], for another directory.
///
/// # Errors
/// Returns an error if a directory cannot be read.
pub fn files_under(top: &Path) -> Outcome<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut directories = vec![top.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).during(|| format!("read {}", directory.display()))? {
            let entry = entry?;
            let kind = entry.file_type()?;
            let path = entry.path();
            if is_foreign(&path) {
                continue;
            }
            if kind.is_dir() {
                directories.push(path);
            } else if kind.is_file() {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the manifests of the workspace's crates.
///
/// # Errors
/// Returns an error if a directory cannot be read.
pub fn manifests() -> Outcome<Vec<PathBuf>> {
    let is_member =
        |path: &PathBuf| ["crates/", "xtask/"].iter().any(|top| name_of(path).starts_with(top));
    Ok(files()?.into_iter().filter(|path| path.ends_with("Cargo.toml")).filter(is_member).collect())
}

fn is_foreign(path: &Path) -> bool {
    FOREIGN.iter().any(|name| path.ends_with(name)) || path.join(BUILT).exists()
}

/// Returns `path` relative to the workspace root.
pub fn name_of(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}
