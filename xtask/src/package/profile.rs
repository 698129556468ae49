//! Builds the server with profile-guided optimization (PGO), which lets the compiler group and inline hot code.
//!
//! An instrumented binary runs the [`training`] load, and the server is built again with its counts. The counts differ
//! from run to run, so they are stored next to the packages, and `--pgo-profile` repeats a build with them. They are
//! recorded again only if the instrumented binary has changed.
//!
//! A profile identifies functions by their mangled names. These change with the compiler, a dependency or the version,
//! after which the compiler silently ignores the profile; [`fits`] detects that.

use super::build::{self, Stage, WITNESS};
use bench::training;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::program::{Kind, Program};
use harness::{run, workspace};
use std::fs;
use std::path::{Path, PathBuf};

/// Prevents the compiler from specializing memory copies for the key and value lengths of the training load.
const ANY_LENGTH: &str = "-Cllvm-args=--disable-memop-opt";

/// The options that select the profile.
#[derive(clap::Args)]
pub struct ProfileOptions {
    /// Optimize with the profile of an earlier build of this commit, instead of recording one
    #[arg(long, value_name = "PATH")]
    pgo_profile: Option<PathBuf>,
    /// Skip profile-guided optimization, which halves the build time and makes the server slower
    #[arg(long, conflicts_with = "pgo_profile")]
    no_pgo: bool,
}

impl ProfileOptions {
    /// Builds the server for `target` with the ID `commit`, and returns the paths of the binary and of its profile.
    ///
    /// # Errors
    /// Returns an error if a prerequisite is missing, a build or the training fails, or the profile does not match.
    pub fn build_server(
        &self,
        target: &str,
        commit: Option<&str>,
    ) -> Outcome<(PathBuf, Option<PathBuf>)> {
        let path = if let Some(path) = &self.pgo_profile {
            path.clone()
        } else if !self.no_pgo && build::is_native(target) {
            record(target, commit)?
        } else {
            println!("Building for {target} without profile-guided optimization");
            return Ok((build::build(target, Stage::Server, commit, &[])?.program, None));
        };
        let name = path.display();
        let profile = fs::read(&path).during(|| format!("read the profile {name}"))?;
        // Cargo recompiles everything if the path or the modification time of the profile changes.
        let copy = Stage::Server.directory().join(format!("{target}.profdata"));
        if !fs::read(&copy).is_ok_and(|known| known == profile) {
            fs::create_dir_all(Stage::Server.directory())?;
            fs::write(&copy, &profile)?;
        }
        let flag = format!("-Cprofile-use={}", copy.display());
        let built = build::build(target, Stage::Server, commit, &[&flag, ANY_LENGTH])?;
        ensure(fits(&profile, &built.witness)?, || {
            format!(
                "the profile {name} does not match this build; omit --pgo-profile to record one"
            )
        })?;
        Ok((built.program, Some(copy)))
    }
}

/// Builds an instrumented server, runs the training load unless it has a profile, and returns the path of the profile.
fn record(target: &str, commit: Option<&str>) -> Outcome<PathBuf> {
    let merger = merger()?;
    let directory = workspace::scratch("training")?;
    let counts = directory.join("counts");
    let flag = format!("-Cprofile-generate={}", counts.display());
    let program = build::build(target, Stage::Instrumented, commit, &[&flag])?.program;
    let path = program.with_extension("profdata");
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    if modified(&path) <= modified(&program) {
        training::execute(&Program::at(Kind::Redoubt, &program)?, &directory)?;
        let merged = directory.join("merged");
        // A sparse profile omits the functions that never ran, so they are optimized as usual instead of for size.
        run::finish(run::command(merger, &["merge", "-sparse", "-o"]).arg(&merged).arg(&counts))?;
        fs::rename(merged, &path)?;
    }
    fs::remove_dir_all(directory)?;
    Ok(path)
}

/// Returns the toolchain's own `llvm-profdata`, because the format changes with the compiler. Installs it with rustup
/// if needed.
fn merger() -> Outcome<PathBuf> {
    let directory = run::output(&mut run::command("rustc", &["--print", "target-libdir"]))?;
    let path = Path::new(directory.trim()).with_file_name("bin").join("llvm-profdata");
    if !path.is_file() {
        run::loudly("rustup", &["component", "add", "llvm-tools"])
            .during(|| "the component llvm-tools of the toolchain is missing".to_owned())?;
    }
    Ok(path)
}

/// Returns whether `profile` matches a build whose [`WITNESS`] library is `library`.
fn fits(profile: &[u8], library: &Path) -> Outcome<bool> {
    let unnamed = || Failure::new(format!("{} contains no mangled crate name", library.display()));
    let name = name_in(&fs::read(library)?).ok_or_else(unnamed)?;
    Ok(profile.windows(name.len()).any(|bytes| *bytes == *name))
}

/// Finds the mangled name of [`WITNESS`] in a library or a profile, such as `net.0123456789abcdef-cgu`.
fn name_in(bytes: &[u8]) -> Option<Vec<u8>> {
    let before = format!("{WITNESS}.");
    let behind = b"-cgu";
    // The hash has no leading zeros.
    let lens = (8..=16).rev().map(|digits| before.len() + digits + behind.len());
    lens.flat_map(|len| bytes.windows(len))
        .find(|name| name.starts_with(before.as_bytes()) && name.ends_with(behind))
        .map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_is_identified_by_its_mangled_name() {
        let name = b"net.eec8ea33a4674904-cgu";
        let library = [b"!<arch>\nnet-265c63240d115cb8.", &name[..], b".0.rcgu.o/"].concat();
        assert_eq!(name_in(&library).as_deref(), Some(&name[..]));
        assert_eq!(name_in(b"internet-265c63240d115cb8.rlib"), None);
        assert!(name_in(b"net.ec8ea33a4674904-cgu.0").is_some());
    }
}
