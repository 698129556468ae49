//! Rules for nodes that do not respond.
//!
//! An unreachable node is not a stopped node: its pods may still run behind a partition, and elect a primary there. Only the
//! user can confirm that it is dead.

use super::condition::{Condition, condition_if};
use super::pods::remove;
use super::{DesiredState, ObservedState, PlanContext, Pod, Stage, Step};
use crate::annotations::{DEAD_NODES, UNREACHABLE_NODES};
use crate::group::UnreachableNodes;
use std::collections::BTreeSet;

fn responds(pod: &Pod) -> bool {
    pod.report.is_some() || pod.view.is_some()
}

fn is_lost(pod: &Pod) -> bool {
    pod.report.is_none() && pod.node_silent.is_some()
}

/// Force-deletes the pods of nodes that are declared dead or have the out-of-service taint. A declaration always gets a
/// result, so it cannot apply to a later partition.
pub(super) fn remove_dead(cx: &PlanContext<'_>) -> Option<Step> {
    let pods = &cx.observed.pods;
    let declared = &cx.observed.dead_nodes;
    let declared_node = |pod: &Pod| declared.get(pod.node.as_ref()?);
    let mut running = pods.iter().filter(|(_, pod)| responds(pod));
    if let Some((name, node)) = running.find_map(|(name, pod)| Some((name, declared_node(pod)?))) {
        return Some(Step::ReportDeadNodes(format!(
            "cannot declare the node {node} dead: {name} responds; power the node off first"
        )));
    }
    let is_dead = |pod: &Pod| !responds(pod) && (pod.is_node_dead || declared_node(pod).is_some());
    if let Some((name, pod)) = pods.iter().find(|(_, pod)| is_dead(pod)) {
        return Some(remove(name, pod, "its node is dead", true));
    }
    // The list of the remaining nodes reveals a mistyped name.
    let used: BTreeSet<String> = pods.values().filter_map(|pod| pod.node.clone()).collect();
    let list = |nodes: &BTreeSet<String>| Vec::from_iter(nodes.clone()).join(", ");
    let text =
        format!("the group has no pod on {}; its nodes are: {}", list(declared), list(&used));
    (!declared.is_empty()).then_some(Step::ReportDeadNodes(text))
}

/// Returns whether most sentinels of the group are on unreachable nodes, so that they may have elected a primary.
///
/// The primary on this side resumes writes if those pods are deleted, or if the group is scaled so that they are no longer a
/// majority. The members must therefore stay as they are.
pub fn may_be_split(desired: &DesiredState, observed: &ObservedState) -> bool {
    let roster = &observed.memory.roster;
    let pods = roster.iter().filter_map(|member| observed.pods.get(&member.name));
    // Kubernetes takes most of a minute to report a node. Until then, its pods are ready but do not respond.
    let reaches_any = pods.clone().any(responds);
    let is_cut_off =
        |pod: &&Pod| is_lost(pod) || reaches_any && pod.stage == Stage::Ready && !responds(pod);
    desired.shards.is_none()
        && !desired.is_lossless
        && desired.policies.unreachable_nodes == UnreachableNodes::Wait
        && roster.len() >= 3
        && 2 * pods.filter(is_cut_off).count() > roster.len()
}

/// Changes nothing while the group [may be split](may_be_split).
pub(super) fn await_majority(cx: &PlanContext<'_>) -> Option<Step> {
    may_be_split(cx.desired, cx.observed).then(|| {
        Step::Wait(format!(
            "most pods are on unreachable nodes, where they may have elected a primary; if the nodes are \
             powered off, list them in the annotation {DEAD_NODES}"
        ))
    })
}

/// Force-deletes the pod of an unresponsive node once another pod has taken over its role. If its agent responds, the API
/// server's node status is wrong and the pod is kept.
pub(super) fn remove_lost(cx: &PlanContext<'_>) -> Option<Step> {
    let pods = cx.observed.pods.iter();
    let mut lost =
        pods.filter(|(_, pod)| is_lost(pod) && pod.node_silent >= Some(cx.timeouts.node));
    let (name, pod) = lost.find(|(name, pod)| pod.is_witness || cx.is_replaced(name))?;
    Some(remove(name, pod, "its node is lost", true))
}

/// Returns the `SplitBrainPossible` condition, if sentinels elect the primary.
pub(super) fn condition(cx: &PlanContext<'_>) -> Option<Condition> {
    const RISK: &str = "if a partition cuts off most pods together with their nodes, the primary resumes writes that are lost";
    let desired = cx.desired;
    if desired.shards.is_some() || desired.is_lossless || desired.follows.is_some() {
        return None;
    }
    let is_outdated =
        |pod: &Pod| pod.report.as_ref().is_some_and(|report| !report.can_wait_for_nodes);
    let (reason, remedy) = match desired.policies.unreachable_nodes {
        UnreachableNodes::AssumeStopped => {
            ("Chosen", Some(format!("{UNREACHABLE_NODES} is AssumeStopped")))
        }
        UnreachableNodes::Inherited => (
            "EarlierDefault",
            Some(format!("set the annotation {UNREACHABLE_NODES} to Wait, or to AssumeStopped")),
        ),
        UnreachableNodes::Wait => {
            let outdated = cx.observed.pods.iter().find(|(_, pod)| is_outdated(pod));
            ("ImageTooOld", outdated.map(|(name, _)| format!("upgrade the image of {name}")))
        }
    };
    // Fewer pods have no majority without the primary.
    let message =
        remedy.filter(|_| cx.members().count() >= 3).map(|text| format!("{RISK}; {text}"));
    Some(condition_if("SplitBrainPossible", reason, message))
}
