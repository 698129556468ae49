//! Lints and type-checks the JavaScript, Python and Go files, except those in `tests/lint/exempt.txt`.
//!
//! A tool is fetched and started only if there is a file for it.

use harness::failure::{Outcome, ensure};
use harness::setup::release::{javascript_linters, python_linters};
use harness::verdicts::Verdicts;
use harness::{run, workspace};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The list of the files that predate the linters.
const EXEMPT: &str = "tests/lint/exempt.txt";

/// A linter or type checker. File names are relative to the workspace root.
struct Linter {
    name: &'static str,
    covers: fn(&str) -> bool,
    run: fn(&[&str]) -> Outcome,
}

const LINTERS: [Linter; 6] = [
    Linter { name: "eslint", covers: is_javascript, run: eslint },
    Linter { name: "tsc", covers: is_product_javascript, run: tsc },
    Linter { name: "ruff", covers: is_python, run: ruff },
    Linter { name: "mypy", covers: is_non_test_python, run: mypy },
    Linter { name: "gofmt", covers: is_go, run: gofmt },
    Linter { name: "go vet", covers: is_go, run: go_vet },
];

/// Runs each linter on its files, and records the findings in `verdicts`.
///
/// # Errors
/// Returns an error if the workspace cannot be read, or an exempt file no longer exists.
pub fn check(verdicts: &mut Verdicts) -> Outcome {
    let mut names: BTreeSet<String> =
        workspace::files()?.iter().map(|path| workspace::name_of(path)).collect();
    let exempt = fs::read_to_string(workspace::root().join(EXEMPT))?;
    for name in exempt.lines().filter(|line| !line.starts_with('#')) {
        // A stale line would exempt a new file of the same name.
        ensure(names.remove(name), || format!("{name} does not exist; remove it from {EXEMPT}"))?;
    }
    for Linter { name, covers, run } in LINTERS {
        let files: Vec<_> = names.iter().map(String::as_str).filter(|file| covers(file)).collect();
        if !files.is_empty() {
            verdicts.outcome(&format!("audit: {name}"), run(&files));
        }
    }
    Ok(())
}

fn has_extension(file: &str, extension: &str) -> bool {
    Path::new(file).extension().is_some_and(|actual| actual == extension)
}

fn is_javascript(file: &str) -> bool {
    ["js", "cjs", "mjs"].iter().any(|extension| has_extension(file, extension))
}

fn is_product_javascript(file: &str) -> bool {
    is_javascript(file) && file.starts_with("crates/")
}

fn is_python(file: &str) -> bool {
    has_extension(file, "py")
}

fn is_non_test_python(file: &str) -> bool {
    is_python(file) && !file.split('/').any(|part| part == "tests" || part.starts_with("test_"))
}

fn is_go(file: &str) -> bool {
    has_extension(file, "go")
}

fn eslint(files: &[&str]) -> Outcome {
    let options = ["--config", "tests/lint/eslint.config.js", "--max-warnings", "0"];
    run::output(run::command(javascript_linters()?.join("eslint"), &options).args(files)).map(drop)
}

/// The console's scripts share one scope, so `tsc` also reads the exempt ones. Their findings are dropped.
fn tsc(files: &[&str]) -> Outcome {
    let mut command = run::command(javascript_linters()?.join("tsc"), &["--project", "tests/lint"]);
    let mut lines = Vec::new();
    let is_success = run::lines(&mut command, |line| lines.push(line.to_owned()))?;
    ensure(is_success || !lines.is_empty(), || "tsc failed without a finding".to_owned())?;
    lines.retain(|line| is_type_error(line, files));
    ensure(lines.is_empty(), || lines.join("\n"))
}

/// Returns whether a `line` of `tsc` starts a finding about one of `files`, or about the configuration.
fn is_type_error(line: &str, files: &[&str]) -> bool {
    let file = line.split('(').next().unwrap_or_default();
    !line.starts_with(' ') && (files.contains(&file) || !is_product_javascript(file))
}

fn ruff(files: &[&str]) -> Outcome {
    let options = ["check", "--isolated", "--no-cache"];
    run::output(run::command(python_linters()?.join("ruff"), &options).args(files)).map(drop)
}

fn mypy(files: &[&str]) -> Outcome {
    let program = python_linters()?.join("mypy");
    let cache = workspace::target().join("tmp/mypy");
    // A file may import an exempt file, or a library that is installed only where the file runs.
    let options = [
        "--strict",
        "--allow-untyped-calls",
        "--follow-imports=silent",
        "--ignore-missing-imports",
    ];
    // In a single run, scripts with the same name in different directories would conflict.
    for file in files {
        run::output(run::command(&program, &options).arg(file).env("MYPY_CACHE_DIR", &cache))?;
    }
    Ok(())
}

fn gofmt(files: &[&str]) -> Outcome {
    let unformatted = run::output(run::command("gofmt", &["-l"]).args(files))?;
    ensure(unformatted.is_empty(), || format!("run gofmt on {unformatted}"))
}

fn go_vet(files: &[&str]) -> Outcome {
    let packages: BTreeSet<_> = files.iter().filter_map(|file| Path::new(file).parent()).collect();
    for package in packages {
        run::output(run::command("go", &["vet"]).current_dir(workspace::root().join(package)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_has_the_linters_of_its_language_and_location() {
        let rows: [(&str, &[&str]); 7] = [
            ("crates/a/src/view.js", &["eslint", "tsc"]),
            ("tests/a/client.mjs", &["eslint"]),
            ("packaging/sign.py", &["ruff", "mypy"]),
            ("packaging/test_sign.py", &["ruff"]),
            ("tests/a/client.py", &["ruff"]),
            ("tests/a/main.go", &["gofmt", "go vet"]),
            ("tests/a/package.json", &[]),
        ];
        for (file, expected) in rows {
            let linters = LINTERS.iter().filter(|linter| (linter.covers)(file));
            assert_eq!(linters.map(|linter| linter.name).collect::<Vec<_>>(), expected, "{file}");
        }
    }

    #[test]
    fn only_the_type_errors_of_exempt_files_are_dropped() {
        let files = ["crates/new.js"];
        assert!(is_type_error("crates/new.js(1,1): error TS2304: Cannot find name 'x'.", &files));
        assert!(is_type_error("error TS18003: No inputs were found in config file.", &files));
        assert!(!is_type_error("crates/old.js(1,1): error TS2304: Cannot find name 'x'.", &files));
        assert!(!is_type_error("  Type 'null' is not assignable to type 'string'.", &files));
    }
}
