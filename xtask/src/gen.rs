//! `cargo xtask gen`: generates files from the tables in the source code.
//!
//! Most of them are printed by the binaries. `--check` compares instead of writing, so that a stale file fails the
//! tests.

mod command_line;
mod crd;
mod metrics;
mod versions;

use blackbox::alerts;
use harness::failure::{During, Outcome, ensure};
use harness::verdicts::Verdicts;
use harness::{build, run, workspace};
use std::fs;
use std::process::Command;

/// The directory of the manual's reference.
const REFERENCE: &str = "docs/reference";

/// The pages of the reference that `redoubt internal-docs` prints as Markdown.
const PRINTED_PAGES: [&str; 6] =
    ["commands", "modes", "settings", "ignored-settings", "sentinel", "info"];

/// Writes all generated files.
///
/// # Errors
/// Returns an error if the build fails or a file cannot be generated.
pub fn write() -> Outcome {
    build::binaries()?;
    fs::create_dir_all(workspace::root().join(REFERENCE).join("commands"))?;
    for (path, text) in documents()? {
        fs::write(workspace::root().join(&path), text).during(|| path.clone())?;
        println!("wrote {path}");
    }
    Ok(())
}

/// Compares every document with the output of the development binaries, which the caller has built.
pub fn check(verdicts: &mut Verdicts) {
    match documents() {
        Ok(documents) => {
            for (path, expected) in documents {
                let found = fs::read_to_string(workspace::root().join(&path)).unwrap_or_default();
                let outcome =
                    ensure(found == expected, || "is stale; run `cargo xtask gen`".to_owned());
                verdicts.outcome(&format!("gen: {path}"), outcome);
            }
        }
        Err(failure) => {
            verdicts.outcome("gen", Err(failure));
        }
    }
}

/// Returns the path and the contents of every generated file.
fn documents() -> Outcome<Vec<(String, String)>> {
    let definitions = output("redoubt-operator", &["crds"])?;
    let page = |name: &str, text: String| (format!("{REFERENCE}/{name}.md"), text);
    let mut documents = vec![
        page("command-line", command_line::page()?),
        page("metrics", metrics::page()?),
        page("crd", crd::page(&definitions)?),
        ("packaging/redoubt.conf".to_owned(), internal_docs("redoubt.conf")?),
        ("deploy/helm/redoubt-operator/definitions.yaml".to_owned(), definitions),
        ("deploy/kubernetes/alerts.yaml".to_owned(), alerts::object()?),
    ];
    documents.extend(versions::files()?);
    for name in PRINTED_PAGES {
        documents.push(page(name, internal_docs(name)?));
    }
    // The index of commands links to the page of each group.
    let index = internal_docs("commands")?;
    for (group, _) in index.split("](commands/").skip(1).filter_map(|rest| rest.split_once(".md)"))
    {
        let name = format!("commands/{group}");
        documents.push(page(&name, internal_docs(&name)?));
    }
    Ok(documents)
}

fn internal_docs(name: &str) -> Outcome<String> {
    output("redoubt", &["internal-docs", name])
}

fn output(program: &str, arguments: &[&str]) -> Outcome<String> {
    run::output(binary(program).args(arguments))
}

/// Returns a command that runs a development binary.
fn binary(program: &str) -> Command {
    Command::new(workspace::target().join("debug").join(program))
}

/// Escapes text for a cell of a Markdown table. Outside of code spans, `<` would start an HTML tag.
fn cell(text: &str) -> String {
    let escape = |(at, part): (usize, &str)| match at % 2 {
        0 => part.replace('<', "&lt;"),
        _ => part.to_owned(),
    };
    let parts: Vec<String> = text.split('`').enumerate().map(escape).collect();
    parts.join("`").replace('|', "\\|").replace('\n', " ")
}
