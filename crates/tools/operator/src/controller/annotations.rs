//! Reads the annotations that request operations on a group; see [`crate::annotations`].

use crate::annotations::{DEAD_NODES, FENCED, PAUSED, PROMOTE, RESTARTED_AT, UNREACHABLE_NODES};
use crate::consent::Refusal;
use crate::group::UnreachableNodes;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::DynamicObject;
use std::collections::BTreeSet;

/// Returns whether reconciliation of the group is paused.
pub(super) fn is_paused(object: &DynamicObject) -> bool {
    let mut marks = object.annotations().iter().chain(object.labels());
    marks.any(|(name, value)| {
        let asks = name == PAUSED || name.rsplit('/').next() == Some("skip-reconcile");
        asks && value == "true"
    })
}

/// Returns the fenced pods.
pub(super) fn fenced(object: &DynamicObject) -> BTreeSet<String> {
    names(object, FENCED)
}

/// Returns the nodes that are declared dead.
pub(super) fn dead_nodes(object: &DynamicObject) -> BTreeSet<String> {
    names(object, DEAD_NODES)
}

fn names(object: &DynamicObject, annotation: &str) -> BTreeSet<String> {
    let names = object.annotations().get(annotation).map(String::as_str).unwrap_or_default();
    names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns the policy for unreachable nodes, if the user has chosen one.
pub(super) fn unreachable_nodes(
    object: &DynamicObject,
) -> Result<Option<UnreachableNodes>, Refusal> {
    match object.annotations().get(UNREACHABLE_NODES).map(String::as_str) {
        None => Ok(None),
        Some("Wait") => Ok(Some(UnreachableNodes::Wait)),
        Some("AssumeStopped") => Ok(Some(UnreachableNodes::AssumeStopped)),
        Some(value) => Err(Refusal {
            reason: "InvalidManifest",
            message: format!(
                "the annotation {UNREACHABLE_NODES} is {value:?}; set it to Wait or AssumeStopped"
            ),
        }),
    }
}

/// Returns the pod to promote.
pub(super) fn promoted(object: &DynamicObject) -> Option<String> {
    object.annotations().get(PROMOTE).filter(|name| !name.is_empty()).cloned()
}

/// Returns the time of the restart request; older pods must be replaced. A future time is ignored, because it would
/// also match the replacement pods.
pub(super) fn restarted_at(object: &DynamicObject) -> Option<Timestamp> {
    let time: Timestamp = object.annotations().get(RESTARTED_AT)?.parse().ok()?;
    (time <= Timestamp::now()).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn object(annotations: &serde_json::Value) -> DynamicObject {
        serde_json::from_value(json!({ "metadata": { "name": "db", "annotations": annotations } }))
            .unwrap()
    }

    #[test]
    fn annotations_pause_a_group_and_fence_its_pods() {
        for (name, value, expected) in [
            (PAUSED, "true", true),
            (PAUSED, "false", false),
            ("rediscluster.opstreelabs.in/skip-reconcile", "true", true),
            ("example.com/paused", "true", false),
        ] {
            assert_eq!(is_paused(&object(&json!({ name: value }))), expected, "{name}: {value}");
        }
        let both = fenced(&object(&json!({ FENCED: "db-1, db-2," })));
        assert_eq!(both.into_iter().collect::<Vec<_>>(), ["db-1", "db-2"]);
        assert!(fenced(&object(&json!({}))).is_empty());
    }

    #[test]
    fn a_mistyped_policy_is_refused() {
        let read = |value| unreachable_nodes(&object(&json!({ UNREACHABLE_NODES: value })));
        assert_eq!(read("AssumeStopped"), Ok(Some(UnreachableNodes::AssumeStopped)));
        assert!(read("wait").unwrap_err().message.contains("Wait or AssumeStopped"));
    }

    #[test]
    fn restart_time_in_the_future_is_ignored() {
        for (time, expected) in
            [("2026-01-02T03:04:05Z", true), ("2999-01-01T00:00:00Z", false), ("now", false)]
        {
            let asked = restarted_at(&object(&json!({ RESTARTED_AT: time })));
            assert_eq!(asked.is_some(), expected, "{time}");
        }
    }
}
