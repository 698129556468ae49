//! Builds the wire tests of an exported release without its server, and runs them against another binary.

use harness::failure::{Failure, Outcome};
use harness::verdicts::Counts;
use harness::{run, workspace};
use std::fs;
use std::path::Path;

/// How the tests name the binary.
const BINARY: &str = r#"env!("CARGO_BIN_EXE_redoubt")"#;
/// The dependencies that only the old binary needs. They take most of the time of a build.
const UNUSED: [&str; 9] = [
    "admin",
    "backup",
    "benchmark",
    "clap_complete",
    "clap_mangen",
    "cli",
    "exporter",
    "migrate",
    "server",
];

/// Runs the tests in `source` whose names contain `only`.
pub(super) fn run(source: &Path, program: &Path, only: &str) -> Outcome<Counts> {
    redirect(&source.join("crates/redoubt"), program)?;
    let mut cargo = run::command("cargo", &["test", "--package", "redoubt", "--test", "wire"]);
    cargo.arg("--target-dir").arg(workspace::target().join("releases"));
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "false").env("RUST_BACKTRACE", "0");
    let mut counts = None;
    run::lines(cargo.args(["--", only]).current_dir(source), |line| {
        counts = Counts::parse(line).or(counts);
        if !line.ends_with(" ... ok") {
            println!("{line}");
        }
    })?;
    counts.ok_or_else(|| Failure::new("the wire tests did not finish; see the output above"))
}

/// Makes the tests of `package` start `program`, and empties the package's own binary.
fn redirect(package: &Path, program: &Path) -> Outcome {
    fs::remove_dir_all(package.join("src"))?;
    fs::create_dir(package.join("src"))?;
    fs::write(package.join("src/main.rs"), "//! Unused.\nfn main() {}\n")?;
    let mut manifest = fs::read_to_string(package.join("Cargo.toml"))?;
    for name in UNUSED {
        manifest = manifest.replace(&format!("\n{name}.workspace = true\n"), "\n");
    }
    fs::write(package.join("Cargo.toml"), manifest)?;
    let literal = format!("{:?}", program.to_string_lossy());
    for path in workspace::files_under(&package.join("tests/wire"))? {
        if path.extension().is_some_and(|extension| extension == "rs") {
            fs::write(&path, fs::read_to_string(&path)?.replace(BINARY, &literal))?;
        }
    }
    Ok(())
}
