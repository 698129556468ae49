//! `cargo xtask gen`: generates files from the tables in the source code.
//!
//! Most of them are printed by the binaries. `--check` compares instead of writing, so that a stale file fails the
//! tests.

use crate::failure::{During, Outcome, ensure};
use crate::verdicts::Verdicts;
use crate::{alerts, build, run, workspace};
use std::fs;
use std::process::Command;

/// The source of a generated file.
#[derive(Clone, Copy)]
enum Source {
    /// The output of `redoubt internal-docs` with this argument.
    Server(&'static str),
    /// The output of `redoubt-operator` with this argument.
    Operator(&'static str),
    /// The Prometheus alerting rules.
    Alerts,
}

/// The generated files and their paths.
const DOCUMENTS: [(Source, &str); 5] = [
    (Source::Server("settings"), "docs/reference/settings.md"),
    (Source::Server("commands"), "docs/reference/commands.md"),
    (Source::Server("redoubt.conf"), "packaging/redoubt.conf"),
    (Source::Operator("crds"), "deploy/helm/redoubt-operator/definitions.yaml"),
    (Source::Alerts, "deploy/kubernetes/alerts.yaml"),
];

/// Writes all generated files.
///
/// # Errors
/// Returns an error if the build fails or a file cannot be generated.
pub fn write() -> Outcome {
    build::binaries()?;
    for (source, path) in DOCUMENTS {
        fs::write(workspace::root().join(path), printed(source)?).during(|| path.to_owned())?;
        println!("wrote {path}");
    }
    Ok(())
}

/// Compares every document with the output of the development binaries, which the caller has built.
pub fn check(verdicts: &mut Verdicts) {
    for (source, path) in DOCUMENTS {
        let outcome = printed(source).and_then(|wanted| {
            let found = fs::read_to_string(workspace::root().join(path)).unwrap_or_default();
            ensure(found == wanted, || "is stale; run `cargo xtask gen`".to_owned())
        });
        verdicts.outcome(&format!("gen: {path}"), outcome);
    }
}

fn printed(source: Source) -> Outcome<String> {
    let (program, arguments) = match source {
        Source::Server(name) => ("redoubt", vec!["internal-docs", name]),
        Source::Operator(name) => ("redoubt-operator", vec![name]),
        Source::Alerts => return alerts::object(),
    };
    run::output(Command::new(workspace::target().join("debug").join(program)).args(arguments))
}
