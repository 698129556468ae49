//! Checks that every dependency between crates points to a lower layer of `layers.toml`.

use harness::failure::{During, Failure, Outcome};
use harness::workspace;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use toml::{Table, Value};

/// The dependency sections of a manifest.
const KINDS: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

/// The layers, and the permitted dependencies within a layer.
struct Layers {
    /// The layer of each crate, counted from the top.
    row_of: BTreeMap<String, usize>,
    /// The permitted dependencies within a layer.
    links: Vec<(String, String)>,
}

/// Reports every dependency that the layers do not permit.
pub fn check() -> Outcome<Vec<String>> {
    let layers = Layers::parse(&read(&workspace::root().join("layers.toml"))?)?;
    let mut findings = Vec::new();
    for manifest in workspace::manifests()? {
        findings.extend(layers.violations(&read(&manifest)?));
    }
    findings.sort();
    Ok(findings)
}

fn read(path: &Path) -> Outcome<Table> {
    let text = fs::read_to_string(path).during(|| workspace::name_of(path))?;
    text.parse().during(|| workspace::name_of(path))
}

impl Layers {
    fn parse(table: &Table) -> Outcome<Layers> {
        let rows = table.get("row").and_then(Value::as_array);
        let rows = rows.ok_or_else(|| Failure::new("layers.toml has no [[row]]"))?;
        let mut layers = Layers { row_of: BTreeMap::new(), links: Vec::new() };
        for (row, value) in rows.iter().enumerate() {
            for name in strings(value.get("crates")) {
                layers.row_of.insert(name, row);
            }
            for link in value.get("links").and_then(Value::as_array).into_iter().flatten() {
                if let [from, to] = strings(Some(link)).as_slice() {
                    layers.links.push((from.clone(), to.clone()));
                }
            }
        }
        Ok(layers)
    }

    /// Returns the forbidden dependencies of one manifest.
    fn violations(&self, manifest: &Table) -> Vec<String> {
        let name = manifest.get("package").and_then(|package| package.get("name"));
        let name = name.and_then(Value::as_str).unwrap_or("(a crate without a name)");
        let Some(&row) = self.row_of.get(name) else {
            return vec![format!("{name}: not in any row of layers.toml")];
        };
        let mut findings = Vec::new();
        for kind in KINDS {
            let dependencies = manifest.get(kind).and_then(Value::as_table);
            for to in dependencies.into_iter().flat_map(Table::keys) {
                let Some(&to_row) = self.row_of.get(to) else { continue };
                let linked = self.links.iter().any(|(a, b)| a == name && b == to);
                if to_row <= row && !linked {
                    findings.push(format!(
                        "{name} -> {to}: the dependency does not point to a lower layer"
                    ));
                }
            }
        }
        findings
    }
}

fn strings(value: Option<&Value>) -> Vec<String> {
    let items = value.and_then(Value::as_array).into_iter().flatten();
    items.filter_map(Value::as_str).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_downward_and_linked_dependencies_pass() {
        let layers = "[[row]]\ncrates = ['top', 'side']\nlinks = [['top', 'side']]\n\
                      [[row]]\ncrates = ['low', 'lower']";
        let layers = Layers::parse(&layers.parse().unwrap()).ok().unwrap();
        let violations = |name: &str, kind: &str, to: &str| {
            let text = format!("[package]\nname = '{name}'\n[{kind}]\n{to} = '1'");
            layers.violations(&text.parse().unwrap()).len()
        };
        assert_eq!(violations("top", "dependencies", "low"), 0);
        assert_eq!(violations("top", "dependencies", "side"), 0);
        assert_eq!(violations("top", "dependencies", "serde"), 0);
        assert_eq!(violations("side", "dependencies", "top"), 1);
        assert_eq!(violations("low", "dependencies", "lower"), 1);
        assert_eq!(violations("low", "dev-dependencies", "top"), 1);
        assert_eq!(violations("unknown", "dependencies", "low"), 1);
    }
}
