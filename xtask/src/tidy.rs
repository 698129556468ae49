//! `cargo xtask tidy`: checks the repository rules that the compiler does not.
//!
//! It checks dependencies between crates (`layers.toml`), dependency cycles within crates, file and function lengths,
//! module style, packed tuples, file headers, banned words, unused settings, Markdown links and formatting. Each check
//! reports all its findings, so one run shows everything that needs fixing.

mod cycles;
mod dependencies;
mod layers;
mod length;
mod links;
mod modes;
mod modules;
mod settings;
mod tuples;
mod words;

use crate::source;
use harness::failure::{Failure, Outcome};
use harness::verdicts::Verdicts;
use harness::workspace;
use harness::{build, run};
use std::fs;
use std::path::PathBuf;

/// A file of the repository, read once for all checks.
pub struct File {
    /// The path relative to the repository root.
    pub name: String,
    /// The file's contents. Files that are not UTF-8 are not checked.
    pub text: String,
    /// For Rust files, the text without comments and literals.
    pub masked: Option<String>,
}

/// Runs every check.
///
/// # Errors
/// Returns an error if the tree cannot be read. Findings are recorded in `verdicts`.
pub fn check(verdicts: &mut Verdicts) -> Outcome {
    let files = read(&workspace::files()?)?;
    verdicts.findings("tidy: layers", &layers::check()?);
    verdicts.findings("tidy: dependency cycles", &cycles::check(&files));
    verdicts.findings("tidy: modes", &modes::check(&files));
    verdicts.findings("tidy: module style", &modules::check(&files));
    verdicts.findings("tidy: file length", &length::files(&files));
    verdicts.findings("tidy: function length", &length::functions(&files));
    verdicts.findings("tidy: tuples", &tuples::check(&files));
    verdicts.findings("tidy: file headers", &words::heads(&files));
    verdicts.findings("tidy: words", &words::check(&files));
    verdicts.findings("tidy: doctests", &words::doctests(&files));
    verdicts.findings("tidy: unsafe", &words::unsafe_code(&files));
    verdicts.findings("tidy: settings", &settings::check(&files));
    verdicts.findings("tidy: dependencies", &dependencies::check()?);
    verdicts.findings("tidy: links", &links::check(&files));
    for warning in length::warnings(&files) {
        println!("  long: {warning}");
    }
    let formatted = component("fmt")
        .and_then(|()| run::quietly("cargo", &["fmt", "--all", "--check", "--", "-l"]));
    verdicts.outcome("tidy: cargo fmt", formatted);
    Ok(())
}

/// Checks that a cargo subcommand is installed. Some Rust installations have no rustfmt or clippy.
///
/// # Errors
/// Returns an error if `cargo NAME` is not installed.
pub fn component(name: &str) -> Outcome {
    run::quietly("cargo", &[name, "--version"])
        .map_err(|_| Failure::new(format!("`cargo {name}` is not installed")).missing())
}

/// Runs clippy on all targets, with warnings as errors.
pub fn lint(verdicts: &mut Verdicts) {
    for (name, arguments) in build::CLIPPY {
        let linted = component("clippy").and_then(|()| run::loudly("cargo", &arguments));
        verdicts.outcome(name, linted);
    }
}

fn read(paths: &[PathBuf]) -> Outcome<Vec<File>> {
    let mut files = Vec::with_capacity(paths.len());
    for path in paths {
        let name = workspace::name_of(path);
        let bytes = fs::read(path).map_err(|error| Failure::new(format!("{name}: {error}")))?;
        let Ok(text) = String::from_utf8(bytes) else { continue };
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        let masked = is_rust.then(|| source::mask(&text));
        files.push(File { name, text, masked });
    }
    Ok(files)
}
