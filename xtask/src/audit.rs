//! `cargo xtask audit`: checks the dependencies against `deny.toml`, and lints the code that is not Rust.

mod languages;

use harness::failure::Outcome;
use harness::verdicts::Verdicts;
use harness::{run, setup};

/// The shell scripts outside the workflows.
const SCRIPTS: [&str; 4] =
    [".ci/run", "packaging/debian/postinst", "packaging/debian/postrm", "packaging/debian/prerm"];

/// Runs the checks. With `advisories`, it also downloads the `RustSec` database and looks for known vulnerabilities.
///
/// # Errors
/// Returns an error if the tools cannot be fetched. Findings are recorded in `verdicts`.
pub fn check(verdicts: &mut Verdicts, advisories: bool) -> Outcome {
    let tools = setup::release::linters()?;
    let mut deny = vec!["--locked", "check", "bans", "licenses", "sources"];
    deny.extend(advisories.then_some("advisories"));
    let shellcheck = format!("-shellcheck={}", tools.join("shellcheck").display());
    for (tool, arguments) in
        [("cargo-deny", &deny[..]), ("actionlint", &[&shellcheck]), ("shellcheck", &SCRIPTS)]
    {
        let output = run::output(&mut run::command(tools.join(tool), arguments));
        verdicts.outcome(&format!("audit: {tool}"), output.map(drop));
    }
    languages::check(verdicts)
}
