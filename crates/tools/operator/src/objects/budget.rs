//! The disruption budget, which allows one pod of a group to be evicted at a time.
//!
//! A single budget covers all pods, including sentinels and all shards, so that draining two nodes at once cannot
//! remove the majority that a failover needs. The evicted pod may be a primary, which performs a switchover before it
//! exits. The value is an integer, because Kubernetes supports percentages only for workloads that it can scale. The
//! name is specific to Redoubt, so that the budget is not merged with one left by another operator.

use super::object;
use crate::group::Group;
use kube::core::DynamicObject;
use serde_json::json;

/// Returns the budget. A group with one pod gets `minAvailable: 0` instead of no budget, because the group may have
/// been larger and its node must still be drainable.
pub(super) fn object_of(group: &Group) -> DynamicObject {
    let pods = group.all_members().len();
    let name = format!("{}-pods", group.prefix());
    let spec = json!({ "spec": {
        "minAvailable": pods.saturating_sub(1),
        "selector": { "matchLabels": group.selector() },
    }});
    object(group, "policy/v1", "PodDisruptionBudget", &name, spec)
}
