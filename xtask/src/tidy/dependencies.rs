//! Checks that every third-party dependency of the workspace is used, and is justified in `docs/internals/dependencies.md`.

use harness::failure::{During, Outcome};
use harness::workspace;
use std::fs;
use toml::{Table, Value};

/// The document with one row per dependency.
const DOCUMENT: &str = "docs/internals/dependencies.md";

/// Reports dependencies that are undocumented or unused.
pub fn check() -> Outcome<Vec<String>> {
    let root = workspace::root();
    let manifest: Table = fs::read_to_string(root.join("Cargo.toml"))?.parse()?;
    let document = fs::read_to_string(root.join(DOCUMENT)).during(|| DOCUMENT.to_owned())?;
    let mut crates = String::new();
    for path in workspace::manifests()? {
        crates += &fs::read_to_string(path)?;
    }
    let mut findings = without_reason(&manifest, &document);
    let is_used = |name: &str| {
        [".workspace", " = { workspace"]
            .iter()
            .any(|form| crates.contains(&format!("\n{name}{form}")))
    };
    let unused = foreign(&manifest).filter(|name| !is_used(name));
    findings.extend(unused.map(|name| format!("{name}: no crate uses it")));
    Ok(findings)
}

/// Returns the names of the third-party dependencies.
fn foreign(manifest: &Table) -> impl Iterator<Item = &String> {
    let all = manifest.get("workspace").and_then(|workspace| workspace.get("dependencies"));
    let all = all.and_then(Value::as_table).into_iter().flatten();
    all.filter(|(_, value)| value.get("path").is_none()).map(|(name, _)| name)
}

fn without_reason(manifest: &Table, document: &str) -> Vec<String> {
    foreign(manifest)
        .filter(|name| !document.contains(&format!("`{name}`")))
        .map(|name| format!("{name}: no reason in {DOCUMENT}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_third_party_crate_needs_a_reason() {
        let manifest =
            "[workspace.dependencies]\nbase = { path = 'x' }\none = '1'\ntwo = { version = '2' }";
        let found = without_reason(&manifest.parse().unwrap(), "| `one` | because |");
        assert_eq!(found, ["two: no reason in docs/internals/dependencies.md"]);
    }
}
