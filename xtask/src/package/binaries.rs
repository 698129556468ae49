//! The options that `package`, `image` and `release` share, and the binaries that they select.

use super::build::{self, Stage};
use super::profile::ProfileOptions;
use harness::failure::{Failure, Outcome};
use harness::image::{PROGRAMS, metadata};
use harness::{run, workspace};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The options of the tasks.
#[derive(clap::Args)]
pub struct Arguments {
    /// The target triple
    #[arg(long, default_value_t = format!("{}-unknown-linux-musl", env::consts::ARCH))]
    target: String,
    /// Use the prebuilt binaries in this directory
    #[arg(long, value_name = "DIR", conflicts_with = "ProfileOptions")]
    programs: Option<PathBuf>,
    #[command(flatten)]
    profile: ProfileOptions,
    /// The output directory [default: target/package]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Test the results; requires root on Debian
    #[arg(long = "test")]
    pub tests: bool,
}

/// The server of a release, and the means to build the operator from the same commit.
pub struct Binaries {
    /// The target triple.
    pub target: String,
    /// The output directory.
    pub directory: PathBuf,
    /// The commit of the binaries, if known.
    pub commit: Option<String>,
    /// The path of `redoubt`.
    pub server: PathBuf,
    /// The profile that the server is optimized with.
    pub profile: Option<PathBuf>,
    /// The directory of `--programs`.
    pub prebuilt: Option<PathBuf>,
}

impl Binaries {
    /// Builds the server, unless it is prebuilt or current.
    ///
    /// # Errors
    /// Returns an error if a prerequisite is missing or the build fails.
    pub fn new(arguments: &Arguments) -> Outcome<Binaries> {
        let target = arguments.target.clone();
        let directory = arguments.output.clone().unwrap_or(workspace::target().join("package"));
        let directory = std::path::absolute(directory)?;
        fs::create_dir_all(&directory)?;
        let prebuilt = arguments.programs.as_ref().map(std::path::absolute).transpose()?;
        let (commit, server, profile) = if let Some(prebuilt) = &prebuilt {
            let server = prebuilt.join(PROGRAMS[0].1);
            let commit = if build::is_native(&target) { version_of(&server)?.1 } else { None };
            (commit, server, None)
        } else {
            // Read once, so that a commit during the builds does not give the binaries different IDs.
            let commit = metadata::commit();
            let (server, profile) = arguments.profile.build_server(&target, commit.as_deref())?;
            (commit, server, profile)
        };
        if let Some(profile) = &profile {
            fs::copy(profile, directory.join("redoubt.profdata"))?;
        }
        Ok(Binaries { target, directory, commit, server, profile, prebuilt })
    }

    /// Returns the path of the operator. Builds it, unless it is prebuilt or current.
    ///
    /// # Errors
    /// Returns an error if the build fails.
    pub fn operator(&self) -> Outcome<PathBuf> {
        if let Some(prebuilt) = &self.prebuilt {
            return Ok(prebuilt.join(PROGRAMS[1].1));
        }
        Ok(build::build(&self.target, Stage::Operator, self.commit.as_deref(), &[])?.program)
    }

    /// Returns the first part of the target triple, such as `x86_64`.
    pub fn architecture(&self) -> &str {
        self.target.split('-').next().unwrap_or_default()
    }
}

/// Returns the version of `program`, and its abbreviated commit ID if it has one.
///
/// # Errors
/// Returns an error if the program does not run.
pub fn version_of(program: &Path) -> Outcome<(String, Option<String>)> {
    let output = run::output(Command::new(program).arg("--version"))?;
    let word = output.split_whitespace().last();
    let word = word.ok_or_else(|| Failure::new(format!("{} has no version", program.display())))?;
    Ok(match word.split_once('+') {
        Some((version, commit)) => (version.to_owned(), Some(commit.to_owned())),
        None => (word.to_owned(), None),
    })
}
