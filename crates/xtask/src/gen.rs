//! `cargo xtask gen`: the documents that come out of the program's own tables.
//!
//! The programs print most of them; `--check` compares instead of writing, so
//! that a document which lags behind its table fails the tests.

use crate::failure::{During, Outcome, ensure};
use crate::verdicts::Verdicts;
use crate::{alerts, build, run, workspace};
use std::fs;
use std::process::Command;

/// What a document comes out of.
#[derive(Clone, Copy)]
enum Source {
    /// What `redoubt internal-docs` prints under this name.
    Server(&'static str),
    /// What `redoubt-operator` prints.
    Operator(&'static str),
    /// The rules for Prometheus.
    Alerts,
}

/// Documents, and where they stand.
const DOCUMENTS: [(Source, &str); 5] = [
    (Source::Server("settings"), "docs/settings.md"),
    (Source::Server("commands"), "docs/commands.md"),
    (Source::Server("redoubt.conf"), "packaging/redoubt.conf"),
    (Source::Operator("crds"), "deploy/helm/redoubt-operator/definitions.yaml"),
    (Source::Alerts, "deploy/kubernetes/alerts.yaml"),
];

/// Writes every document.
///
/// # Errors
/// When the program does not build or print one.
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
    let (program, words) = match source {
        Source::Server(name) => ("redoubt", vec!["internal-docs", name]),
        Source::Operator(name) => ("redoubt-operator", vec![name]),
        Source::Alerts => return alerts::object(),
    };
    run::output(Command::new(workspace::target().join("debug").join(program)).args(words))
}
