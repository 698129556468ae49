//! Adds, changes, removes and restores every field of the table of classes, and checks that it behaves as its class specifies.
//!
//! All fields take about 2 minutes. Unless `OPERATOR_ALL_FIELDS` is set, the kinds of other operators are sampled.

use super::simulation::{Simulation, merge, yaml};
use crate::group::Group;
use crate::kinds::classes::{self, Class};
use crate::kinds::{KINDS, definitions};
use kube::ResourceExt;
use serde_json::{Value, json};

/// Fields whose effect the simulation cannot show: it has no voters and one Enterprise cluster.
const UNSIMULATED: [&str; 2] = ["lossless", "redisEnterpriseCluster.name"];

fn example<'a>(examples: &'a Value, field: &str) -> &'a Value {
    let rows = examples["values"].as_object().unwrap().iter();
    let ends = rows.flat_map(|(ends, row)| ends.split(' ').map(move |end| (end, row)));
    let matches = ends.filter(|(end, _)| field == *end || field.ends_with(&format!(".{end}")));
    matches.max_by_key(|(end, _)| end.len()).unwrap_or_else(|| panic!("{field} has no example")).1
}

fn start(examples: &Value, kind: &str, example: &Value) -> Simulation {
    let kinds = match kind {
        "RedisSentinel" => vec!["RedisReplication", kind],
        _ if kind.contains("Enterprise") => {
            vec!["RedisEnterpriseDatabase", "RedisEnterpriseCluster"]
        }
        _ => vec![kind],
    };
    let manifests = kinds.into_iter().map(|each| {
        let mut spec = examples["specs"][each].clone();
        merge(&mut spec, example.get(if each == kind { 2 } else { 3 }).unwrap_or(&json!({})));
        (each, spec)
    });
    let mut simulation = Simulation::start(&manifests.collect::<Vec<_>>());
    simulation.object.annotations_mut().insert("team".into(), "shop".into());
    simulation.allow("no-authentication, no-storage").converge();
    simulation
}

fn check_field(mut simulation: Simulation, kind: &str, path: &str, class: Class, example: &Value) {
    let effective = |group: &Group| Group {
        unserved: Vec::new(),
        replaced_images: Vec::new(),
        ..group.clone()
    };
    let mut has_effect = false;
    let mut replaces_pods = false;
    let mut is_rejected = false;
    for value in [&example[0], &example[1], &Value::Null, &example[0]] {
        let uids = simulation.uids();
        let before = effective(simulation.group());
        *path.split('.').fold(simulation.spec(kind), |parent, name| &mut parent[name]) =
            value.clone();
        let refusal = simulation.converge().refusal();
        let case = format!("{kind} {path}: {value}: {refusal}");
        if refusal.is_empty() {
            assert!(simulation.is_as_requested(), "{case}");
            has_effect |= before != effective(simulation.group());
            let is_replaced = |(name, uid)| uids.get(name).is_some_and(|before| before != uid);
            replaces_pods |= simulation.uids().iter().any(is_replaced);
            continue;
        }
        assert_eq!(simulation.uids(), uids, "{case}");
        let has_rule = refusal.starts_with(&format!("ImmutableField: {path} "));
        assert!(has_rule || value.is_null() && refusal.starts_with("InvalidManifest"), "{case}");
        is_rejected |= has_rule;
    }
    let is_as_classified = match class {
        Class::Ignored => !has_effect,
        Class::Live => has_effect && !replaces_pods,
        Class::Rolling | Class::Phased => replaces_pods || UNSIMULATED.contains(&path),
        Class::Immutable => is_rejected,
    };
    assert!(is_as_classified, "{kind} {path} is not {}", class.name());
}

/// Checks the kinds of an API group.
fn check_kinds(group: &str) {
    let examples = yaml(include_str!("examples.yaml"));
    for kind in KINDS.iter().filter(|kind| kind.group == group).map(|kind| kind.name) {
        let plain = start(&examples, kind, &Value::Null);
        let is_sampled = kind != KINDS[0].name && std::env::var_os("OPERATOR_ALL_FIELDS").is_none();
        for (index, (path, class)) in classes::fields(kind).into_iter().enumerate() {
            let example = example(&examples, &format!("{kind}.{path}"));
            if is_sampled && class != Class::Immutable && index % 25 != 12 {
                continue;
            }
            let simulation =
                if example[2].is_null() { plain.clone() } else { start(&examples, kind, example) };
            check_field(simulation, kind, &path, class, example);
        }
    }
}

#[test]
fn native_fields_behave_as_classified() {
    check_kinds("redoubt.io");
}

#[test]
fn spotahome_fields_behave_as_classified() {
    check_kinds("databases.spotahome.com");
}

#[test]
fn ops_tree_fields_behave_as_classified() {
    check_kinds("redis.redis.opstreelabs.in");
}

#[test]
fn enterprise_fields_behave_as_classified() {
    check_kinds("app.redislabs.com");
}

/// The fields of the other kinds are checked whenever a test reads them.
#[test]
fn the_table_matches_the_native_schema() {
    let definition = definitions::of(&KINDS[0]);
    let fields = classes::fields(KINDS[0].name);
    let spec =
        &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    for name in spec["properties"].as_object().unwrap().keys() {
        assert!(classes::find(&fields, name).is_some(), "{name} has no class");
    }
    for (path, _) in &fields {
        let field = path.split('.').fold(spec, |parent, name| &parent["properties"][name]);
        assert!(field.is_object(), "{path} is not a field");
    }
}
