//! Annotations that request operations on a group. They are set on the group's custom resource, whatever its kind.
//!
//! `redoubt kubectl` or `kubectl annotate` writes them, and the controller reads them.

/// A comma-separated list of pods whose servers must stay stopped while the pods keep running: `redis-1,redis-2`.
pub const FENCED: &str = "redoubt.io/fenced";
/// The pod to promote to primary. The controller removes the annotation once it has handled the request, and reports a
/// failure in an event.
pub const PROMOTE: &str = "redoubt.io/promote";
/// A timestamp such as `2026-12-24T05:50:00Z`. Older pods are replaced one at a time, the primary last.
pub const RESTARTED_AT: &str = "redoubt.io/restarted-at";
/// If `true`, the operator makes no changes to this group. The `.../skip-reconcile` of other operators has the same
/// effect.
pub const PAUSED: &str = "redoubt.io/paused";
/// A comma-separated list of nodes that are powered off. The controller deletes their pods without waiting for the nodes,
/// and then removes the annotation.
pub const DEAD_NODES: &str = "redoubt.io/dead-nodes";
/// `Wait` or `AssumeStopped`; see [`crate::group::UnreachableNodes`].
pub const UNREACHABLE_NODES: &str = "redoubt.io/unreachable-nodes";
/// A comma-separated list of the destructive changes that the user allows; see [`crate::consent`].
pub const ALLOW: &str = "redoubt.io/allow";
/// The placement rules and presets with which a sharded group is created; see the crate `placement`.
pub const PLACEMENT_RULES: &str = "redoubt.io/placement-rules";
