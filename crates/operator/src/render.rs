//! `redoubt-operator render`: what manifests become, without a cluster. For those who want to see it before, and for tests.
//!
//! Objects that say something of each other are given together, with the config maps that they name.

use crate::kinds::{self, Beside, KINDS};
use crate::objects;
use kube::ResourceExt;
use kube::core::DynamicObject;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Write};
use std::process::ExitCode;
use thiserror::Error;

/// What came of some manifests.
#[derive(Debug, Default)]
pub struct Rendered {
    /// The objects that the operator would make, as documents that `kubectl` takes.
    pub objects: String,
    /// What is not served, a line each.
    pub notes: Vec<String>,
    /// What cannot be served as it stands, a line each.
    pub refused: Vec<String>,
}

/// Why there is nothing to render.
#[derive(Debug, Error)]
pub enum Unreadable {
    /// A file, or the standard input.
    #[error("{0}: {1}")]
    File(String, io::Error),
    /// Its text.
    #[error("this is no YAML: {0}")]
    Yaml(String),
}

/// Renders the files, or the standard input if there are none.
pub fn run(files: &[OsString]) -> ExitCode {
    let mut errors = io::stderr();
    let rendered = match read(files).and_then(|text| render(&text)) {
        Ok(rendered) => rendered,
        Err(error) => {
            let _ = writeln!(errors, "redoubt-operator: {error}");
            return ExitCode::FAILURE;
        }
    };
    for line in rendered.notes.iter().chain(&rendered.refused) {
        let _ = writeln!(errors, "{line}");
    }
    let written = io::stdout().write_all(rendered.objects.as_bytes());
    let is_whole = written.is_ok() && rendered.refused.is_empty();
    if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn read(files: &[OsString]) -> Result<String, Unreadable> {
    if files.is_empty() {
        let mut text = String::new();
        let read = io::stdin().read_to_string(&mut text);
        return read
            .map(|_| text)
            .map_err(|error| Unreadable::File("standard input".into(), error));
    }
    let texts = files.iter().map(|file| {
        fs::read_to_string(file)
            .map_err(|error| Unreadable::File(file.display().to_string(), error))
    });
    Ok(texts.collect::<Result<Vec<String>, Unreadable>>()?.join("\n---\n"))
}

/// What the documents of `text` become.
///
/// # Errors
/// A document is not YAML, or no object of Kubernetes.
pub fn render(text: &str) -> Result<Rendered, Unreadable> {
    let documents: Vec<Option<DynamicObject>> =
        serde_saphyr::from_multiple(text).map_err(|error| Unreadable::Yaml(error.to_string()))?;
    let documents: Vec<DynamicObject> = documents.into_iter().flatten().collect();
    let mut rendered = Rendered::default();
    for object in documents.iter().filter(|object| asks_for_a_group(object)) {
        let name = format!("{} {}", kind(object), object.metadata.name.as_deref().unwrap_or("?"));
        match kinds::read(object, &beside(object, &documents)) {
            Err(error) => rendered.refused.push(format!("{name} is refused: {error}")),
            Ok(group) => {
                let notes = group.unserved.iter().map(|path| format!("{name}: not served: {path}"));
                rendered.notes.extend(notes);
                let replaced = group.replaced_images.iter();
                rendered.notes.extend(
                    replaced.map(|image| format!("{name}: Redoubt's image replaces {image}")),
                );
                let first = group.members().first().map(|member| member.name.clone());
                for object in objects::shared(&group, first.as_deref()) {
                    rendered.add(&object);
                }
                match objects::secrets(&group) {
                    Ok(secrets) => secrets.iter().for_each(|secret| rendered.add(secret)),
                    Err(error) => rendered.refused.push(format!("{name}: {error}")),
                }
                for member in group.members() {
                    if let Some(claim) = objects::claim(&group, &member) {
                        rendered.add(&claim);
                    }
                    rendered.add(&objects::pod(&group, &member));
                }
            }
        }
    }
    for object in documents.iter().filter(|object| !asks_for_a_group(object)) {
        rendered.explain(object, &documents);
    }
    Ok(rendered)
}

impl Rendered {
    /// Reports an object of a supported API group from which nothing is created.
    fn explain(&mut self, object: &DynamicObject, documents: &[DynamicObject]) {
        let name = format!("{} {}", kind(object), object.name_any());
        let group = object.types.as_ref().and_then(|types| types.api_version.split('/').next());
        match KINDS
            .iter()
            .find(|known| known.name == kind(object))
            .and_then(|known| known.belongs_to)
        {
            Some(needed) => {
                let is_needed = |other: &DynamicObject| {
                    kind(other) == needed
                        && kinds::monitored(object).is_none_or(|name| name == other.name_any())
                };
                if !documents.iter().any(is_needed) {
                    self.notes.push(format!(
                        "{name}: has no effect without its {needed}; render them together"
                    ));
                }
            }
            None if KINDS.iter().any(|known| Some(known.group) == group) => {
                self.refused.push(format!("{name} is refused: this kind is not supported"));
            }
            None => {}
        }
    }

    fn add(&mut self, object: &impl serde::Serialize) {
        // Every JSON document is a YAML document.
        let text = serde_json::to_string_pretty(object).unwrap_or_default();
        self.objects.extend(["---\n", &text, "\n"]);
    }
}

fn kind(object: &DynamicObject) -> &str {
    object.types.as_ref().map_or("", |types| &types.kind)
}

fn asks_for_a_group(object: &DynamicObject) -> bool {
    KINDS.iter().any(|known| known.name == kind(object) && known.belongs_to.is_none())
}

fn beside(object: &DynamicObject, documents: &[DynamicObject]) -> Beside {
    let near =
        documents.iter().filter(|other| other.metadata.namespace == object.metadata.namespace);
    let map = |name: &String| {
        let found = near.clone().find(|other| {
            kind(other) == "ConfigMap" && other.metadata.name.as_ref() == Some(name)
        })?;
        let data = serde_json::from_value(found.data.get("data")?.clone()).ok()?;
        Some((name.clone(), data))
    };
    let objects: Vec<DynamicObject> = near.clone().cloned().collect();
    let config_maps = kinds::config_maps(object, &objects).iter().filter_map(map).collect();
    Beside { objects, config_maps }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{DATABASE, ENTERPRISE};

    #[test]
    fn manifests_are_rendered_together() {
        let both = render(&format!("{DATABASE}---\n{ENTERPRISE}---\n")).unwrap();
        assert_eq!(both.refused, [""; 0]);
        assert_eq!(both.notes.len(), 2, "{:?}", both.notes);
        assert!(both.objects.contains("\"name\": \"redis-ha-db-2-1\""));
        let alone = render(DATABASE).unwrap();
        assert_eq!((alone.objects.as_str(), alone.refused.len()), ("", 1));
        assert!(render(ENTERPRISE).unwrap().notes[0].contains("has no effect"));
        let other = ENTERPRISE.replace("RedisEnterpriseCluster", "RedisEnterpriseRemoteCluster");
        assert_eq!(render(&other).unwrap().refused.len(), 1);
        assert!(render("a: [").is_err());
    }
}
