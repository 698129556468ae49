//! How many pods may be taken away at a time: one, whatever it is.
//!
//! One budget holds for all pods of a group, sentinels and all shards included: whoever drains two machines at once does not
//! take the majority that a failover needs. A primary may be the one: it hands its role over before it ends. The number is an
//! integer, since Kubernetes counts shares only of what it can scale. The name is ours alone: a budget that another operator has
//! left would be mixed with this one.

use super::object;
use crate::group::Group;
use kube::core::DynamicObject;
use serde_json::json;

/// A group of one has a budget of 0, not none: it may have been larger, and its machine is to be drained all the same.
pub(super) fn object_of(group: &Group) -> DynamicObject {
    let pods = group.everybody().len();
    let name = format!("{}-pods", group.prefix());
    let spec = json!({ "spec": {
        "minAvailable": pods.saturating_sub(1),
        "selector": { "matchLabels": group.selector() },
    }});
    object(group, "policy/v1", "PodDisruptionBudget", &name, spec)
}
