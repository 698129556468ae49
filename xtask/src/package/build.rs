//! Builds the static binaries reproducibly, and installs the prerequisites.
//!
//! Each [`Stage`] has its own compiler flags. In a shared directory, each would replace the libraries of the previous one.
//! With a directory per stage, cargo compiles nothing again until the source changes.

use harness::failure::{During, Failure, Outcome, ensure};
use harness::program::Program;
use harness::{run, setup, workspace};
use serde_json::Value;
use std::env;
use std::path::{Path, PathBuf};

/// The cargo profile of shipped binaries.
const PROFILE: &str = "dist";
/// A crate that every request passes through. It depends on most other crates, so its mangled name changes with theirs.
pub const WITNESS: &str = "net";
/// The variable that sets the allocator's maximum page size, as a power of two. `.cargo/config.toml` has the default for ARM.
const PAGE: &str = "JEMALLOC_SYS_WITH_LG_PAGE";

/// One of the builds of a release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The server that records a profile.
    Instrumented,
    /// The shipped server.
    Server,
    /// The shipped operator.
    Operator,
}

impl Stage {
    /// Returns cargo's target directory for this stage.
    pub fn directory(self) -> PathBuf {
        workspace::target().join("stages").join(match self {
            Stage::Instrumented => "instrumented",
            Stage::Server => "server",
            Stage::Operator => "operator",
        })
    }
}

/// The artifacts of a cargo build.
#[derive(Default)]
pub struct Artifacts {
    pub program: PathBuf,
    /// The library that is used to check whether a profile matches the build.
    pub witness: PathBuf,
}

/// Builds the binary of `stage` for `target`, with the ID `commit` and `more` flags for the compiler.
///
/// # Errors
/// Returns an error if a prerequisite is missing or the build fails.
pub fn build(
    target: &str,
    stage: Stage,
    commit: Option<&str>,
    more: &[&str],
) -> Outcome<Artifacts> {
    standard_library(target)?;
    compiler(target)?;
    let package = if stage == Stage::Operator { "operator" } else { "redoubt" };
    let arguments =
        ["build", "--locked", "--package", package, "--profile", PROFILE, "--target", target];
    let mut cargo = run::command("cargo", &arguments);
    cargo.arg("--message-format=json-render-diagnostics");
    cargo.arg("--target-dir").arg(stage.directory());
    cargo.envs(commit.map(|commit| ("REDOUBT_COMMIT", commit)));
    let variable = target.to_uppercase().replace('-', "_");
    // The server retains its function names for profilers and backtraces. Cargo ignores the profile's `strip` for a
    // package that has its own options.
    let strip = if stage == Stage::Operator { "-Cstrip=symbols" } else { "-Cstrip=debuginfo" };
    let flags = [&[flags()?.as_str(), strip], more].concat().join(" ");
    cargo.env(format!("CARGO_TARGET_{variable}_RUSTFLAGS"), flags);
    // These variables would replace the flags of the target.
    cargo.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
    if let Some(size) = env::var_os(PAGE) {
        // The variable with the target's prefix takes precedence.
        cargo.env(format!("{variable}_{PAGE}"), size);
    }
    let mut built = Artifacts::default();
    let succeeds = run::lines(&mut cargo, |line| {
        let output: Value = serde_json::from_str(line).unwrap_or_default();
        if let Some(program) = output["executable"].as_str() {
            built.program = program.into();
        } else if output["target"]["name"] == WITNESS {
            built.witness = output["filenames"][0].as_str().unwrap_or_default().into();
        }
    })?;
    ensure(succeeds, || format!("failed to build {package}"))?;
    ensure(built.program.is_file(), || "cargo produced no binary".to_owned())?;
    Ok(built)
}

/// Installs the Rust standard library for `target` with rustup, unless it is present.
fn standard_library(target: &str) -> Outcome {
    let mut rustc = run::command("rustc", &["--print", "target-libdir", "--target", target]);
    if Path::new(run::output(&mut rustc)?.trim()).is_dir() {
        return Ok(());
    }
    run::loudly("rustup", &["target", "add", target])
        .during(|| format!("the Rust standard library for {target} is missing"))
}

/// Ensures that a C compiler for the allocator is available.
fn compiler(target: &str) -> Outcome {
    let named = [format!("CC_{target}"), format!("CC_{}", target.replace('-', "_"))];
    if named.iter().any(|name| env::var_os(name).is_some()) {
        return Ok(());
    }
    let architecture = target.split('-').next().unwrap_or_default();
    if architecture != env::consts::ARCH || !target.ends_with("musl") {
        return Err(Failure::new(format!(
            "set CC_{} to a C compiler for {target}, and configure the linker for cargo",
            target.replace('-', "_")
        )));
    }
    if run::exists("musl-gcc") { Ok(()) } else { setup::apt_install(&["musl-tools"]) }
}

/// Returns flags that remove host paths from the binary.
fn flags() -> Outcome<String> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(env::home_dir()?.join(".cargo")));
    let home = home.ok_or_else(|| Failure::new("cannot determine CARGO_HOME"))?;
    let registries = home.join("registry/src").read_dir().into_iter().flatten().flatten();
    let directories = registries.map(|entry| (entry.path(), "crates.io"));
    let flags = directories
        .chain([(workspace::root(), "")])
        .map(|(directory, name)| format!("--remap-path-prefix={}={name}", directory.display()));
    Ok(flags.collect::<Vec<_>>().join(" "))
}

/// Returns whether binaries for `target` run on this host.
pub fn is_native(target: &str) -> bool {
    target.starts_with(env::consts::ARCH)
}

/// Returns a binary that runs on this host and prints the same texts as the one for `target`.
///
/// # Errors
/// Returns an error if the build fails.
pub fn runnable(target: &str, program: &Path) -> Outcome<PathBuf> {
    if is_native(target) {
        return Ok(program.to_path_buf());
    }
    Program::redoubt()?;
    Ok(harness::build::release_server())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn the_string_functions_of_the_static_binary_match_bytewise_loops() {
        let test = workspace::scratch("string-functions").unwrap().join("test");
        let sources = ["crates/redoubt/musl/string.c", "crates/redoubt/musl/string_test.c"];
        let mut cc = run::command("cc", &["-O2", "-fno-builtin", "-U_FORTIFY_SOURCE", "-o"]);
        run::output(cc.arg(&test).args(sources)).unwrap();
        run::output(&mut run::command(&test, &[])).unwrap();
    }

    #[test]
    fn shipped_binaries_inherit_no_low_optimization_level() {
        let manifest = std::fs::read_to_string(workspace::root().join("Cargo.toml")).unwrap();
        let profiles = &manifest.parse::<toml::Table>().unwrap()["profile"];
        for (name, inherited) in profiles["release"]["package"].as_table().unwrap() {
            let own = profiles[PROFILE]["package"].get(name).and_then(|own| own.get("opt-level"));
            let level = own.or(inherited.get("opt-level")).and_then(toml::Value::as_integer);
            let is_shipped = !["blackbox", "xtask"].contains(&name.as_str());
            assert!(!is_shipped || !matches!(level, Some(0 | 1)), "{name}");
        }
    }
}
