//! Rules for running pods that must be removed or give up the primary role.

use super::pods::remove;
use super::{PlanContext, PlannerState, Pod, Stage, Step, lossless};
use std::cmp::Reverse;

/// Switches over from a fenced primary before its server is stopped; see [`super::stopped`].
pub(super) fn fence(cx: &PlanContext<'_>) -> Option<Step> {
    let mut fenced = cx.observed.fenced.iter().filter(|name| cx.is_primary(name));
    let name = fenced.find(|name| cx.failover_target(name).is_some())?;
    Some(cx.switch_over(name, "the pod is fenced"))
}

/// Switches over from a primary that the Service does not route to, for example because a sidecar fails or its kubelet hangs.
/// Its server is healthy, so no election would replace it.
pub(super) fn reroute(cx: &PlanContext<'_>) -> Option<Step> {
    let mut unready = cx.member_pods().filter(|(member, pod)| {
        pod.stage != Stage::Ready
            && pod.since >= cx.timeouts.unreachable
            && cx.is_primary(&member.name)
    });
    let (member, _) = unready.find(|(member, _)| cx.failover_target(&member.name).is_some())?;
    Some(cx.switch_over(&member.name, "clients cannot reach it, because its pod is not ready"))
}

/// Scales down, starting with the highest ordinal and removing a primary last. A cluster node remains while it owns
/// slots; [`super::cluster`] migrates them.
///
/// A member is removed from the recorded members before its pod is deleted. The planner then no longer waits for it,
/// because other pods have all its data.
pub(super) fn shrink(cx: &PlanContext<'_>) -> Option<Step> {
    let pods = cx.observed.pods.iter();
    let leaving =
        pods.filter(|(name, pod)| !cx.is_desired(name) && pod.stage != Stage::Terminating);
    let first = leaving
        .min_by_key(|(name, _)| (cx.is_primary(name), Reverse(name.len()), Reverse(name.as_str())));
    let (name, pod) = first?;
    let why = "the group is scaling down";
    if lossless::listed(cx, name).is_some() {
        return Some(Step::Wait(format!(
            "{name} must be removed ({why}), but it is still a voter"
        )));
    }
    let is_spare = pod.is_witness || cx.is_replaced(name);
    let is_silent = pod.report.is_none() || cx.desired.shards.is_some() && pod.view.is_none();
    if is_silent && !is_spare {
        // The pod may hold the only copy of some data.
        return Some(Step::Wait(format!(
            "{name} must be removed ({why}), but it does not respond"
        )));
    }
    let is_idle = pod.stage != Stage::Ready && is_spare;
    let step = if is_idle { remove(name, pod, why, false) } else { cx.remove_safely(name, why)? };
    let memory = &cx.observed.memory;
    let is_dismissed = memory.roster.iter().all(|member| member.name != *name);
    if is_dismissed || !matches!(step, Step::Evict { .. } | Step::Remove { .. }) {
        return Some(step);
    }
    let roster = memory.roster.iter().filter(|member| member.name != *name).cloned().collect();
    Some(Step::SaveState(PlannerState { roster, ..memory.clone() }))
}

/// Switches over from a primary whose node is being drained. Otherwise the disruption budget would block the drain
/// forever.
pub(super) fn drain(cx: &PlanContext<'_>) -> Option<Step> {
    let mut leaving = cx.member_pods().filter(|(_, pod)| pod.is_leaving_node);
    let (member, _) = leaving.find(|(member, _)| cx.is_primary(&member.name))?;
    cx.failover_target(&member.name)
        .and_then(|failover_target| cx.pod(failover_target))
        .filter(|failover_target| !failover_target.is_leaving_node)?;
    Some(cx.switch_over(&member.name, "the node is being drained"))
}

/// Promotes the requested pod if no data would be lost. The request always gets a result, so it cannot take effect
/// unexpectedly later.
pub(super) fn promote(cx: &PlanContext<'_>) -> Option<Step> {
    let name = cx.observed.promoted.as_ref()?;
    let refuse = |why: &str| Some(Step::ReportPromotion(format!("cannot promote {name}: {why}")));
    let Some(pod) = cx.pod(name) else { return refuse("there is no such pod") };
    if cx.is_primary(name) {
        return Some(Step::ReportPromotion(format!("{name} is the primary")));
    }
    if let Some(cause) = pod.obstacle(|all| &all.storage) {
        return refuse(cause);
    }
    if !cx.is_desired(name) || cx.is_fenced(name) || !pod.can_take_over() {
        return refuse("it is not an eligible replica that is in sync");
    }
    let follows = pod.view.as_ref().and_then(|view| view.me.primary.as_ref());
    let is_its = |pod: &Pod| pod.view.as_ref().is_some_and(|view| Some(&view.me.id) == follows);
    let from = match cx.desired.shards {
        Some(_) => {
            cx.observed.pods.iter().find(|(_, pod)| is_its(pod)).map(|(name, _)| name.clone())
        }
        None => cx.primary().map(str::to_owned),
    };
    let Some(from) = from else { return refuse("there is no primary to take over from") };
    let mut memory = cx.observed.memory.clone();
    memory.placement.promoted = cx.desired.shards.map(|_| pod.uid.clone());
    if memory != cx.observed.memory {
        return Some(Step::SaveState(memory));
    }
    Some(Step::Switchover { from, to: name.clone(), why: "a promotion was requested".to_owned() })
}
