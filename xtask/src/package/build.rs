//! Builds the static binaries reproducibly, and installs the prerequisites.

use super::profile;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::program::Program;
use harness::{run, setup, workspace};
use serde_json::Value;
use std::env;
use std::path::{Path, PathBuf};

/// The cargo profile of shipped binaries.
const PROFILE: &str = "dist";
/// Prevents the compiler from specializing memory copies for the key and value lengths of the training load.
const EVEN: &str = "-Cllvm-args=--disable-memop-opt";
/// The variable that sets the allocator's maximum page size, as a power of two. `.cargo/config.toml` has the default for ARM.
const PAGE: &str = "JEMALLOC_SYS_WITH_LG_PAGE";

/// Builds the binary of `package` for `target`, with profile-guided optimization if a profile is available.
///
/// # Errors
/// Returns an error if a prerequisite is missing or the build fails.
pub fn program(target: &str, package: &str) -> Outcome<PathBuf> {
    if package != profile::PACKAGE {
        return Ok(build(target, package, &[])?.program);
    }
    let path = profile::path();
    let known = target == profile::TARGET && path.is_file();
    let flag = format!("-Cprofile-use={}", path.display());
    let flags = [flag.as_str(), EVEN];
    let built = build(target, package, if known { &flags } else { &[] })?;
    if !known || !profile::fits(&built.witness)? {
        println!(
            "built without a profile, so the binary is slightly slower: {} does not match this build \
             (`cargo xtask profile` regenerates it for {})",
            workspace::name_of(&path),
            profile::TARGET
        );
    }
    Ok(built.program)
}

/// Builds an instrumented binary, which writes its profile to `directory` when it exits.
///
/// # Errors
/// See [`program`].
pub fn counting(target: &str, package: &str, directory: &Path) -> Outcome<PathBuf> {
    let flag = format!("-Cprofile-generate={}", directory.display());
    Ok(build(target, package, &[&flag])?.program)
}

/// The artifacts of a cargo build.
#[derive(Default)]
struct Artifacts {
    program: PathBuf,
    /// The library that is used to check whether a profile matches the build.
    witness: PathBuf,
}

fn build(target: &str, package: &str, more: &[&str]) -> Outcome<Artifacts> {
    standard_library(target)?;
    compiler(target)?;
    let arguments = ["build", "--package", package, "--profile", PROFILE, "--target", target];
    let mut cargo = run::command("cargo", &arguments);
    cargo.arg("--message-format=json-render-diagnostics");
    let variable = target.to_uppercase().replace('-', "_");
    let flags = [&[flags()?.as_str()], more].concat().join(" ");
    cargo.env(format!("CARGO_TARGET_{variable}_RUSTFLAGS"), flags);
    if let Some(size) = env::var_os(PAGE) {
        // The variable with the target's prefix takes precedence.
        cargo.env(format!("{variable}_{PAGE}"), size);
    }
    let mut built = Artifacts::default();
    let succeeds = run::lines(&mut cargo, |line| {
        let output: Value = serde_json::from_str(line).unwrap_or_default();
        if let Some(program) = output["executable"].as_str() {
            built.program = program.into();
        } else if output["target"]["name"] == profile::WITNESS {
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

/// Returns flags that remove host paths and symbols from the binary. Cargo ignores the profile's `strip` for a package
/// that has its own options.
fn flags() -> Outcome<String> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(env::home_dir()?.join(".cargo")));
    let home = home.ok_or_else(|| Failure::new("cannot determine CARGO_HOME"))?;
    let registries = home.join("registry/src").read_dir().into_iter().flatten().flatten();
    let directories = registries.map(|entry| (entry.path(), "crates.io"));
    let flags = directories
        .chain([(workspace::root(), "")])
        .map(|(directory, name)| format!("--remap-path-prefix={}={name}", directory.display()));
    Ok(flags.chain(["-Cstrip=symbols".to_owned()]).collect::<Vec<_>>().join(" "))
}

/// Returns a binary that runs on this host and prints the same texts as the one for `target`.
///
/// # Errors
/// Returns an error if the build fails.
pub fn runnable(target: &str, program: &Path) -> Outcome<PathBuf> {
    if target.starts_with(env::consts::ARCH) {
        return Ok(program.to_path_buf());
    }
    Program::redoubt()?;
    Ok(workspace::target().join("release/redoubt"))
}
