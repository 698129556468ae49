//! The cargo invocations of the tasks.
//!
//! Cargo resolves features per invocation, and rebuilds a dependency and everything above it for each distinct set. So
//! every development build selects the whole workspace with its dev-dependencies, and narrows only the targets.

use crate::failure::{Failure, Outcome, ensure};
use crate::jobs::Job;
use crate::{parallel, run, workspace};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

/// Builds the binaries that tests start. There are no examples: the option turns on the features of dev-dependencies.
const BINARIES: [&str; 7] =
    ["build", "--workspace", "--examples", "--bin", "redoubt", "--bin", "redoubt-operator"];
/// Builds the server and the simulator with optimizations.
pub const RELEASE: [&str; 6] = ["build", "--release", "--package", "redoubt", "--package", "sim"];
/// Builds the tests of all targets, including those with `test = false`, and the binaries that they start.
const TESTS: [&str; 6] = ["test", "--workspace", "--no-run", "--lib", "--bins", "--test=*"];
/// Lints all targets. `--all-targets` omits the integration tests with `test = false`, and overrides `--test`.
pub const CLIPPY: [(&str, [&str; 6]); 2] = [
    ("clippy", ["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
    ("clippy of slow tests", ["clippy", "--workspace", "--test=*", "--", "-D", "warnings"]),
];

/// A compiled set of unit tests or integration tests.
pub struct TestBinary {
    /// The directory of the package.
    pub package: PathBuf,
    /// Whether `cargo test --workspace` runs the binary, which `test = false` in the manifest prevents.
    pub is_quick: bool,
    target: String,
    path: PathBuf,
}

/// Builds the development binaries and returns their directory.
///
/// # Errors
/// Returns an error if the build fails.
pub fn binaries() -> Outcome<PathBuf> {
    run::loudly("cargo", &BINARIES)?;
    Ok(workspace::target().join("debug"))
}

/// Returns the path of the server that [`RELEASE`] builds.
pub fn release_server() -> PathBuf {
    workspace::target().join("release/redoubt")
}

/// Builds the development binaries and all tests, and returns the tests with those that start servers first.
///
/// # Errors
/// Returns an error if the build fails.
pub fn tests() -> Outcome<Vec<TestBinary>> {
    let mut cargo = run::command("cargo", &TESTS);
    cargo.args(["--message-format", "json-render-diagnostics"]);
    let mut binaries = Vec::new();
    let is_built = run::lines(&mut cargo, |line| binaries.extend(TestBinary::parse(line)))?;
    ensure(is_built, || "the tests do not compile".to_owned())?;
    if binaries.is_empty() {
        return Err(Failure::new("cargo reported no test binary"));
    }
    binaries.sort_by_key(|binary| (!binary.starts_servers(), binary.name()));
    Ok(binaries)
}

/// Builds the API documentation.
///
/// # Errors
/// Returns an error if rustdoc reports a warning, such as a broken link.
pub fn documentation() -> Outcome {
    let mut cargo = run::command(
        "cargo",
        &["doc", "--workspace", "--no-deps", "--keep-going", "--document-private-items"],
    );
    // No crate is published, so the readers of the documentation see the private items too.
    run::finish(cargo.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))
}

/// Runs the tests of the unsafe code in `structures` under Miri.
///
/// # Errors
/// Returns an error if Miri is not installed or a test fails.
pub fn miri() -> Outcome {
    let remedy = "Miri is not installed; run `rustup +nightly component add miri rust-src`";
    run::quietly("rustup", &["run", "nightly", "cargo", "miri", "--version"])
        .map_err(|_| Failure::new(remedy).missing())?;
    // The skipped modules have no unsafe code, and their inputs are too large for an interpreter.
    let selections = [
        "structures --lib --test names -- --skip intset:: --skip listpack:: --skip lzf::",
        "values --lib -- hash::tests sorted_set::tests::both_encodings",
    ];
    for selection in selections {
        let mut cargo = run::command("rustup", &["run", "nightly", "cargo", "miri", "test", "-p"]);
        // With isolation, proptest cannot look for the file of its regressions.
        run::finish(cargo.args(selection.split(' ')).env("MIRIFLAGS", "-Zmiri-disable-isolation"))?;
    }
    Ok(())
}

impl TestBinary {
    /// Parses one of cargo's JSON messages. Returns `None` unless it announces a test binary.
    fn parse(line: &str) -> Option<TestBinary> {
        let message: Value = serde_json::from_str(line).ok()?;
        message["profile"]["test"].as_bool()?.then_some(())?;
        Some(TestBinary {
            package: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
            is_quick: message["target"]["test"].as_bool()?,
            target: match message["target"]["kind"][0].as_str()? {
                "test" => message["target"]["name"].as_str()?.to_owned(),
                kind => kind.to_owned(),
            },
            path: message["executable"].as_str()?.into(),
        })
    }

    fn starts_servers(&self) -> bool {
        ["wire", "wire_slow"].contains(&self.target.as_str())
    }

    /// Returns whether the binary contains wire tests, with any I/O backend.
    pub fn is_wire(&self) -> bool {
        self.target.starts_with("wire")
    }

    /// Returns whether the binary contains the slow wire tests.
    pub fn is_slow_wire(&self) -> bool {
        self.target == "wire_slow"
    }

    fn name(&self) -> String {
        let package = self.package.file_name().unwrap_or_default();
        format!("test {}/{}", package.display(), self.target)
    }

    /// Returns the source files of the binary's own target, according to the compiler's dependency file.
    pub fn sources(&self) -> Vec<PathBuf> {
        let rules = fs::read_to_string(self.path.with_extension("d")).unwrap_or_default();
        let files = rules.lines().filter_map(|line| line.strip_suffix(':'));
        files.filter_map(|file| workspace::root().join(file).canonicalize().ok()).collect()
    }

    /// Returns the job that runs the tests, in the directory and with the environment that `cargo test` provides.
    pub fn job(&self) -> Job {
        // Tests that start servers mostly wait for them.
        let threads = (parallel::cores() * if self.starts_servers() { 2 } else { 1 }).to_string();
        let mut job = Job::new(&self.name(), &self.path, &["--quiet", "--test-threads", &threads]);
        job.command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        job
    }
}
