//! Collects the license notices that a distribution of the binaries must include.

use harness::failure::{During, Failure, Outcome};
use harness::image::PROGRAMS;
use harness::run;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;

/// The path of the notices in the packages and the image.
pub const PATH: &str = "usr/share/doc/redoubt/copyright";
/// The starts of the names of files with notices, in upper case.
const NAMES: [&str; 5] = ["COPYING", "COPYRIGHT", "LICENCE", "LICENSE", "NOTICE"];

/// Returns the notices of everything that the binaries for `target` link.
///
/// # Errors
/// Returns an error if cargo fails, or the source of a crate cannot be read.
pub fn notices(target: &str) -> Outcome<String> {
    let linked = linked_crates(target)?;
    let arguments = ["metadata", "--locked", "--format-version", "1", "--filter-platform", target];
    let metadata: Value =
        serde_json::from_str(&run::output(&mut run::command("cargo", &arguments))?)?;
    let mut crates_by_text = BTreeMap::<String, BTreeSet<String>>::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        let name = format!("{} v{}", field("name"), field("version"));
        if package["source"].is_null() || !linked.contains(&name) {
            continue;
        }
        let directory = Path::new(field("manifest_path")).parent();
        let directory = directory.ok_or_else(|| Failure::new(format!("{name} has no source")))?;
        let mut texts = texts_in(directory).during(|| format!("read the licenses of {name}"))?;
        if texts.is_empty() {
            texts.push(format!("Licensed under {}, without a license file.", field("license")));
        }
        for text in texts {
            crates_by_text.entry(text).or_default().insert(name.clone());
        }
    }
    let mut notices = super::source("copyright")?;
    for (text, crates) in crates_by_text {
        let _ = write!(notices, "\n{:=<80}\n{}\n\n{text}\n", "", Vec::from_iter(crates).join("\n"));
    }
    Ok(notices)
}

/// Returns the crates that the binaries link, as `NAME vVERSION`. `cargo metadata` would merge the features of the workspace.
fn linked_crates(target: &str) -> Outcome<BTreeSet<String>> {
    let mut cargo = run::command("cargo", &["tree", "--locked", "--target", target]);
    cargo.args(["--edges", "normal,no-proc-macro", "--prefix", "none", "--color", "never"]);
    cargo.args(PROGRAMS.iter().flat_map(|(package, _)| ["--package", package]));
    let name = |line: &str| line.split(" (").next().unwrap_or_default().to_owned();
    Ok(run::output(&mut cargo)?.lines().map(name).collect())
}

/// Returns the notices under `directory`. Its subdirectories may have those of bundled C libraries.
fn texts_in(directory: &Path) -> Outcome<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if entry.file_type()?.is_dir() {
            texts.extend(texts_in(&entry.path())?);
        } else if NAMES.iter().any(|start| name.starts_with(start)) {
            texts.push(String::from_utf8_lossy(&fs::read(entry.path())?).trim_end().to_owned());
        }
    }
    Ok(texts)
}
