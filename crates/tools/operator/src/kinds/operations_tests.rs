//! Tests of zones, shared settings and the other policies in a manifest, and of the manual's examples for them.

use crate::group::Group;
use crate::kinds::{self, ManifestError, RelatedObjects};
use crate::objects;
use crate::samples::{object, own};

const MANUAL: &str = include_str!("../../../../../docs/kubernetes/managed-services.md");

fn value<'a>(group: &'a Group, name: &str) -> Vec<&'a str> {
    group
        .settings
        .iter()
        .filter(|setting| setting.0 == name)
        .map(|setting| setting.1.as_str())
        .collect()
}

/// Reads a group whose config maps `first` and `second` have the given data.
fn shared(spec: &str, maps: &[&str], accepted: Option<&Group>) -> Result<Group, ManifestError> {
    let sources = "settingsFrom: [{configMapRef: {name: first}}, {configMapRef: {name: second}}]";
    let manifest = format!(
        "{{apiVersion: redoubt.io/v1, kind: RedoubtCluster, metadata: {{name: a}}, spec: {{{sources}, {spec}}}}}"
    );
    let data = maps.iter().map(|map| serde_json::from_str(map).unwrap());
    let config_maps = ["first", "second"].map(str::to_owned).into_iter().zip(data).collect();
    let accepted_settings = accepted.map(|group| group.operations.shared_settings.clone());
    kinds::read(
        &object(&manifest),
        &RelatedObjects { objects: Vec::new(), config_maps, accepted_settings },
    )
}

#[test]
fn later_settings_override_earlier_ones() {
    let first =
        r#"{"hz": "20", "timeout": "1", "save": "60 1\n5 100\n", "reserved-memory-percent": "40"}"#;
    let spec = "settings: {timeout: 3}, resources: {limits: {memory: 1G}}";
    let group = shared(spec, &[first, r#"{"hz": "30", "timeout": "2"}"#], None).unwrap();
    let values = ["hz", "timeout", "save", "maxmemory"].map(|name| value(&group, name).join("|"));
    assert_eq!(values, ["30", "3", "60 1|5 100", "600000000"]);
}

#[test]
fn an_invalid_config_map_stops_a_new_group_and_leaves_a_running_one_unchanged() {
    let running = shared("servers: 3", &[r#"{"hz": "20"}"#, "{}"], None).unwrap();
    for (second, cause) in [
        (None, "does not exist"),
        (Some(r#"{"maxmemory-policy": "lru"}"#), "maxmemory-policy"),
        (Some(r#"{"no-such-setting": "1"}"#), "no-such-setting"),
        (Some(r#"{"requirepass": "x"}"#), "secret"),
        (Some(r#"{"tls-port": "6380"}"#), "tls-port"),
        (Some(r#"{"reserved-memory-percent": "25"}"#), "memory limit"),
        (Some(r#"{"client-output-buffer-limit-pubsub-hard-limit": "1"}"#), "ElastiCache"),
    ] {
        let maps: Vec<&str> = [r#"{"hz": "30"}"#].into_iter().chain(second).collect();
        assert!(
            shared("servers: 3", &maps, None).unwrap_err().to_string().contains(cause),
            "{cause}"
        );
        let group = shared("servers: 3", &maps, Some(&running)).unwrap();
        assert!(
            group.settings == running.settings
                && group.operations.shared_refusal.unwrap().contains(cause)
        );
    }
}

#[test]
fn policies_that_cannot_work_are_rejected() {
    let scaled = "autoscaling: {maxShards: 4}";
    for (spec, cause) in [
        ("zones: {names: [a, b]}", "3 different zones"),
        ("zones: {names: [a, b, a]}", "3 different zones"),
        ("maintenance: {window: sunday}", "period in UTC"),
        ("logging: {format: xml}", "logfmt or json"),
        ("backup: {store: 's3://b', snapshotTime: '03:00', snapshotInterval: 7h}", "divide 24h"),
        (&format!("{scaled}, settings: {{maxmemory: 1gb}}"), "not converted"),
        (&format!("{scaled}, shards: 5, settings: {{maxmemory: 1gb}}"), "maxShards"),
        (&format!("{scaled}, shards: 3"), "memory limit"),
        (
            &format!(
                "{scaled}, shards: 3, settings: {{maxmemory: 1gb, maxmemory-policy: allkeys-lfu}}"
            ),
            "always full",
        ),
    ] {
        let error = own(&format!("{{{spec}}}")).unwrap_err().to_string();
        assert!(error.contains(cause), "{spec}: {error}");
    }
}

#[test]
fn two_servers_and_their_witness_get_three_zones() {
    let group = own("{servers: 2, zones: {names: [a, b, c]}}").unwrap();
    let zone = |member| {
        objects::pod(&group, member)
            .spec
            .unwrap()
            .node_selector
            .unwrap()
            .into_values()
            .collect::<String>()
    };
    assert_eq!(group.members().iter().map(zone).collect::<String>(), "abc");
}

#[test]
fn the_manuals_manifests_have_no_unsupported_fields() {
    let blocks = MANUAL.split("```yaml\n").skip(1).filter_map(|block| block.split("```").next());
    let objects: Vec<_> = blocks.flat_map(|block| block.split("---\n")).map(object).collect();
    let (maps, groups): (Vec<_>, Vec<_>) =
        objects.iter().partition(|one| one.data.get("data").is_some());
    let data = |map: &&kube::core::DynamicObject| {
        (
            map.metadata.name.clone().unwrap(),
            serde_json::from_value(map.data["data"].clone()).unwrap(),
        )
    };
    let related = RelatedObjects {
        config_maps: maps.iter().map(data).collect(),
        ..RelatedObjects::default()
    };
    assert!(groups.len() >= 4);
    for group in groups {
        assert_eq!(kinds::read(group, &related).unwrap().unserved, [""; 0]);
    }
}

#[test]
fn the_manual_maps_every_cloud_flag() {
    let flags = include_str!("../../tests/manifests/cloud-flags.txt")
        .lines()
        .filter(|line| !line.starts_with('#'));
    for flag in flags {
        assert!(
            MANUAL.lines().any(|line| line.starts_with('|') && line.contains(&format!("`{flag}`"))),
            "{flag}"
        );
    }
}
