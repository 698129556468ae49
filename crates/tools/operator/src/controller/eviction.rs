//! Permits Cluster Autoscaler to evict the pods of a group with replicas.
//!
//! By default, the autoscaler does not remove a node with a pod of a custom controller, or with an `emptyDir`. The annotation
//! [`SAFE_TO_EVICT`] lifts both rules; the eviction remains subject to the disruption budget. A group without replicas is not
//! annotated, because an eviction would be an outage, and without a PVC the loss of its data.
//!
//! The annotation is not part of the template, so that no pod is replaced because of it.

use super::observe::Pods;
use super::{Failure, Operator};
use crate::group::{Group, Labels, Shape};
use serde_json::{Value, json};

const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// Marks a [`SAFE_TO_EVICT`] that the operator has set. That of a manifest, a user or a webhook is never changed.
const SET_BY_OPERATOR: &str = "redoubt.io/safe-to-evict";

impl Operator {
    /// Updates the annotations of the pods. None is added unless the group `has_budgets`.
    pub(super) async fn permit_evictions(
        &self,
        group: &Group,
        pods: &Pods,
        has_budgets: bool,
    ) -> Result<(), Failure> {
        // While a rollout is held, a new pod would not get the data of its predecessor.
        let is_safe = has_replicas(group) && !group.is_rollout_held;
        if is_safe && !has_budgets {
            return Ok(());
        }
        for (pod, annotations) in &pods.annotations {
            if let Some(changes) = changes(annotations, is_safe) {
                self.writer.annotate_pod(&group.owner.namespace, pod, &changes).await?;
            }
        }
        Ok(())
    }
}

fn has_replicas(group: &Group) -> bool {
    let has_replicas = match group.shape {
        Shape::Replicated { servers, .. } => servers > 1,
        Shape::Sharded { replicas, .. } => replicas > 0,
    };
    has_replicas && !group.topology.has_temporary_replicas
}

/// Returns the merge patch for a pod's `annotations`, if they need one.
fn changes(annotations: &Labels, is_safe: bool) -> Option<Value> {
    let current = annotations.get(SAFE_TO_EVICT);
    let is_own =
        annotations.contains_key(SET_BY_OPERATOR) && current.is_some_and(|value| value == "true");
    let is_due = if is_safe { current.is_none() } else { is_own };
    let value = is_safe.then_some("true");
    is_due.then(|| json!({ SAFE_TO_EVICT: value, SET_BY_OPERATOR: value }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::own;

    #[test]
    fn only_pods_with_replicas_are_annotated_and_other_values_stay() {
        let added = Some(json!({ SAFE_TO_EVICT: "true", SET_BY_OPERATOR: "true" }));
        let removed = Some(json!({ SAFE_TO_EVICT: null, SET_BY_OPERATOR: null }));
        for (spec, annotations, expected) in [
            ("{servers: 2}", json!({}), added.clone()),
            ("{shards: 3, servers: 2}", json!({}), added),
            ("{servers: 1}", json!({}), None),
            ("{shards: 3, servers: 1}", json!({}), None),
            ("{servers: 2}", json!({ SAFE_TO_EVICT: "false" }), None),
            ("{servers: 2}", json!({ SAFE_TO_EVICT: "true", SET_BY_OPERATOR: "true" }), None),
            ("{servers: 1}", json!({ SAFE_TO_EVICT: "true", SET_BY_OPERATOR: "true" }), removed),
            ("{servers: 1}", json!({ SAFE_TO_EVICT: "false", SET_BY_OPERATOR: "true" }), None),
            ("{servers: 1}", json!({ SAFE_TO_EVICT: "true" }), None),
        ] {
            let annotations = serde_json::from_value(annotations).unwrap();
            let is_safe = has_replicas(&own(spec).unwrap());
            assert_eq!(changes(&annotations, is_safe), expected, "{spec} {annotations:?}");
        }
    }
}
