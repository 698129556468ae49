//! What makes the kinds known to an API server: `redoubt-operator crds` prints it.
//!
//! Names, versions and columns are those that users of the kinds know. Their `spec` takes more than upstream's, as people
//! write it; what Kubernetes defines itself, such as an affinity, is not described a second time, so that each definition
//! fits into an annotation of `kubectl apply`.

mod foreign;
mod own;

use super::{KINDS, Kind};
use serde_json::{Value, json};

/// A column of `kubectl get`: its name, its type, where its value is, and whether only `-o wide` shows it.
type Column = (&'static str, &'static str, &'static str, bool);

/// What a kind's own file says of it.
struct Outline {
    short: &'static [&'static str],
    columns: &'static [Column],
    spec: Value,
    /// The schema of the status; without one, any fields are allowed.
    status: Option<Value>,
    /// Rules for the whole object, each with its message.
    rules: Vec<(&'static str, &'static str)>,
    /// `kubectl scale` changes the number at this path; the status says how many there are, and which pods they are.
    scale: Option<&'static str>,
}

/// All definitions, as objects to be applied.
pub fn all() -> Vec<Value> {
    KINDS.iter().map(of).collect()
}

/// All definitions as a stream of documents, which `kubectl apply -f -` takes.
pub fn stream() -> String {
    // Every JSON document is a YAML document.
    let documents = all().into_iter().map(|definition| format!("---\n{definition:#}\n"));
    documents.collect::<Vec<String>>().concat()
}

/// The definition of a kind.
pub fn of(kind: &Kind) -> Value {
    let outline = match kind.name {
        "RedoubtCluster" => own::cluster(),
        other => foreign::outline(other),
    };
    let columns: Vec<Value> = outline.columns.iter().map(column).collect();
    let mut subresources = json!({ "status": {} });
    if let Some(path) = outline.scale {
        subresources["scale"] = json!({
            "specReplicasPath": path,
            "statusReplicasPath": ".status.servers",
            "labelSelectorPath": ".status.selector",
        });
    }
    let schema = schema(&outline);
    let version = |(at, name): (usize, &&str)| {
        json!({
            "name": name,
            "served": true,
            "storage": at == 0,
            "additionalPrinterColumns": columns,
            "subresources": subresources,
            "schema": { "openAPIV3Schema": schema },
        })
    };
    let singular = kind.name.to_ascii_lowercase();
    let versions: Vec<Value> = kind.versions.iter().enumerate().map(version).collect();
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{}.{}", kind.plural, kind.group),
            "labels": { "app.kubernetes.io/part-of": "redoubt" },
        },
        "spec": {
            "group": kind.group,
            "scope": "Namespaced",
            "names": {
                "kind": kind.name,
                "listKind": format!("{}List", kind.name),
                "plural": kind.plural,
                "singular": singular,
                "shortNames": outline.short,
            },
            "versions": versions,
        },
    })
}

fn column(column: &Column) -> Value {
    let (name, kind, path, is_wide) = column;
    let mut column = json!({ "name": name, "type": kind, "jsonPath": path });
    if *is_wide {
        column["priority"] = 1.into();
    }
    column
}

fn schema(outline: &Outline) -> Value {
    let named =
        ("size(self.metadata.name) <= 48", "the name must not be longer than 48 characters");
    let rules = outline.rules.iter().chain([&named]);
    let rules: Vec<Value> =
        rules.map(|(rule, message)| json!({ "rule": rule, "message": message })).collect();
    let mut spec = outline.spec.clone();
    // An object that says nothing wants what is usual.
    let mut required = json!(["spec"]);
    if spec.get("required").is_none() {
        spec["default"] = json!({});
        required = json!([]);
    }
    json!({
        "type": "object",
        "description": "A highly available group of Redoubt servers, or a part of its configuration.",
        "required": required,
        "properties": {
            "apiVersion": { "type": "string" },
            "kind": { "type": "string" },
            "metadata": { "type": "object" },
            "spec": spec,
            "status": outline.status.clone().unwrap_or_else(|| super::schema::open("The observed state.", [])),
        },
        "x-kubernetes-validations": rules,
    })
}
