//! Passes the commit ID to a binary as `REDOUBT_COMMIT`. The build scripts of `redoubt` and `operator` share this file.
//!
//! The ID comes from the environment variable of that name, or else from git. It is empty if neither has one.
//! Development builds do not query git, because every commit would then rebuild the package and its tests.

use std::env;
use std::path::Path;
use std::process::Command;

const VARIABLE: &str = "REDOUBT_COMMIT";

/// Sets the variable for the compiler. `root` is the root of the workspace, relative to the package.
pub fn embed(root: &Path) {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let given = env::var(VARIABLE).ok().filter(|id| !id.is_empty());
    let is_release = env::var("PROFILE").as_deref() == Ok("release");
    let id = given.or_else(|| is_release.then(|| head(root)).flatten()).unwrap_or_default();
    if id.is_empty() || (id.len() >= 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        println!("cargo::rustc-env={VARIABLE}={id}");
    } else {
        println!("cargo::error={VARIABLE} must be a commit ID of 8 or more hexadecimal digits");
    }
}

/// Returns the ID of `HEAD`, and registers the files that change with it.
fn head(root: &Path) -> Option<String> {
    // In a source archive, git would find the repository of an enclosing directory.
    if !root.join(".git").exists() {
        return None;
    }
    let git = |arguments: &[&str]| {
        let output = Command::new("git").current_dir(root).args(arguments).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned())
    };
    let path = |name: &str| Some(root.join(git(&["rev-parse", "--git-path", name])?));
    // Cargo reruns the script in every build if a registered file is missing.
    for file in ["HEAD", "reftable"].into_iter().filter_map(path).filter(|file| file.exists()) {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    if let Some(branch) = git(&["symbolic-ref", "--quiet", "HEAD"]).and_then(|name| path(&name)) {
        // A packed branch has no file until its next commit, which changes the directory.
        let existing = branch.ancestors().find(|path| path.exists())?;
        println!("cargo::rerun-if-changed={}", existing.display());
    }
    git(&["rev-parse", "--verify", "HEAD"])
}
