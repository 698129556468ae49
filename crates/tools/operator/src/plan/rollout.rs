//! Rolling updates. Pods are replaced one at a time after a change of the manifest or the settings, and the update is
//! rolled back if the first new pod does not start.

use super::pods::remove;
use super::{PlanContext, PlannerState, Pod, Stage, Step, lossless, maintenance, migration};
use crate::group::Member;
use std::cmp::Reverse;

/// Marks a new version as failed if its first pod does not start. No other pod is updated until the manifest changes.
pub(super) fn refuse(cx: &PlanContext<'_>) -> Option<Step> {
    let desired = cx.desired;
    let former = desired.former.as_ref()?;
    if cx.is_refused() {
        return None;
    }
    // The manifest has changed, so the version that failed may be tried again.
    if cx.observed.memory.refused.is_some() {
        return Some(Step::SaveState(PlannerState { refused: None, ..cx.observed.memory.clone() }));
    }
    let mut pods = cx.member_pods();
    pods.find(|(Member { name, .. }, pod)| {
        let new = desired.templates.of.get(name);
        new == Some(&pod.template) && new != former.of.get(name) && cx.is_stuck(pod)
    })?;
    let refused = Some(desired.templates.version.clone());
    Some(Step::SaveState(PlannerState { refused, ..cx.observed.memory.clone() }))
}

/// Deletes a stuck pod with an outdated template without waiting for other pods, however many are stuck.
///
/// A pod can be stuck because of a sidecar while its server is healthy. [`roll`] replaces those one at a time, unless the group
/// has no primary and their volumes have the data.
pub(super) fn replace_stuck(cx: &PlanContext<'_>) -> Option<Step> {
    let is_needed = |name: &str, pod: &Pod| {
        let is_in_use = pod.has_data_in_memory() && (cx.is_primary(name) || cx.is_replaced(name));
        is_in_use || cx.is_last_copy(name)
    };
    let mut stuck = cx.member_pods().filter(|(_, pod)| cx.is_stuck(pod));
    let (member, pod) = stuck
        .find(|(member, pod)| is_outdated(cx, member, pod) && !is_needed(&member.name, pod))?;
    let step = remove(&member.name, pod, "it does not start, and its template has changed", false);
    Some(maintenance::record_update(cx, &member.name).unwrap_or(step))
}

/// Replaces outdated pods in this order: unhealthy pods, witnesses, replicas from the highest ordinal down, and
/// primaries.
pub(super) fn roll(cx: &PlanContext<'_>) -> Option<Step> {
    let outdated = cx.member_pods().filter_map(|(member, pod)| {
        let why = due(cx, member, pod)?;
        let serves = pod.is_healthy();
        let number = Reverse((member.place, member.shard));
        Some(((cx.is_primary(&member.name), serves, !member.is_witness, number), member, why))
    });
    let (_, member, why) = outdated.min_by_key(|(order, ..)| *order)?;
    let name = &member.name;
    let pod = cx.pod(&member.name)?;
    let is_voting = lossless::listed(cx, name).is_some_and(|voter| voter.is_in_sync());
    // Unhealthy old pods would wait for each other forever. They are still replaced one at a time.
    let is_spare = pod.stage != Stage::Ready
        && !cx.is_primary(name)
        && cx.is_replaced(name)
        && !(is_voting && cx.voter_problem(Some(name)).is_some());
    let is_under_way = |other: &Member| {
        cx.pod(&other.name).is_none_or(|pod| !pod.is_healthy() && due(cx, other, pod).is_none())
    };
    let step =
        if is_spare && cx.unhealthy_reason(Some(name)).is_some() && !cx.serving().any(is_under_way)
        {
            remove(name, pod, &why, false)
        } else {
            migration::replace(cx, name, &why)?
        };
    let removes = matches!(step, Step::Evict { .. } | Step::Remove { .. });
    Some(maintenance::record_update(cx, name).filter(|_| removes).unwrap_or(step))
}

/// Returns the reason to replace a pod now. Outside the maintenance window or without consent, only a requested restart is one.
fn due(cx: &PlanContext<'_>, member: &Member, pod: &Pod) -> Option<String> {
    let may_start = !cx.desired.policies.is_held && maintenance::deferred_until(cx).is_none();
    reason(cx, member, pod).filter(|_| pod.is_old || may_start)
}

/// Returns the pods that wait for the maintenance window or for consent, each with the reason to replace it.
pub(super) fn deferred<'a>(cx: &PlanContext<'a>) -> Vec<(&'a str, String)> {
    let waiting = cx.member_pods().filter(|(member, pod)| due(cx, member, pod).is_none());
    waiting
        .filter_map(|(member, pod)| Some((member.name.as_str(), reason(cx, member, pod)?)))
        .collect()
}

/// Returns whether a server without replicas is outdated only because the operator has changed. Replacing it would
/// interrupt its clients, and lose its data if it has no volume, so the user chooses the time.
pub(super) fn awaits_restart(cx: &PlanContext<'_>, member: &Member, pod: &Pod) -> bool {
    cx.desired.replicas == 0 && is_outdated(cx, member, pod) && is_only_upgraded(cx, member, pod)
}

fn is_only_upgraded(cx: &PlanContext<'_>, member: &Member, pod: &Pod) -> bool {
    let former = cx.desired.former.as_ref().and_then(|former| former.of.get(&member.name));
    !pod.is_of_this_release && former == cx.templates().of.get(&member.name)
}

/// Returns whether the pod of a member is due for a replacement that is safe only while a replica has its data.
pub(super) fn needs_replica(cx: &PlanContext<'_>, member: &Member) -> bool {
    cx.desired.policies.needs_replica
        && cx.pod(&member.name).is_some_and(|pod| {
            pod.is_old || is_outdated(cx, member, pod) && !is_only_upgraded(cx, member, pod)
        })
}

/// Records the current version as the rollback target once all pods match the manifest and are healthy.
pub(super) fn approve(cx: &PlanContext<'_>) -> Option<Step> {
    let version = &cx.desired.templates.version;
    let memory = &cx.observed.memory;
    let is_known = memory.good.as_ref() == Some(version) || cx.is_refused();
    if is_known
        || cx.desired.policies.is_held
        || !deferred(cx).is_empty()
        || cx.unhealthy_reason(None).is_some()
        || cx.members().next().is_none()
    {
        return None;
    }
    Some(Step::SaveState(PlannerState {
        good: Some(version.clone()),
        refused: None,
        ..memory.clone()
    }))
}

fn is_outdated(cx: &PlanContext<'_>, member: &Member, pod: &Pod) -> bool {
    cx.templates().of.get(&member.name).is_some_and(|template| *template != pod.template)
}

/// Returns the reason to replace a pod. A pod that was created with the current settings is not replaced for them even
/// if it reports that it needs a restart, because its replacement would report the same.
fn reason(cx: &PlanContext<'_>, member: &Member, pod: &Pod) -> Option<String> {
    if pod.stage == Stage::Terminating {
        return None;
    }
    if is_outdated(cx, member, pod) && !awaits_restart(cx, member, pod) {
        return Some("its template has changed".to_owned());
    }
    if pod.is_old {
        return Some("a restart was requested".to_owned());
    }
    let settings = pod.report.as_ref().map(|report| report.needs_restart.join(", "));
    let settings = settings.filter(|settings| !settings.is_empty());
    if let Some(settings) = settings.filter(|_| pod.settings != cx.desired.settings) {
        return Some(format!("changing {settings} requires a restart"));
    }
    let claim = cx.observed.claims.get(member.claim.as_ref()?)?;
    claim.needs_restart.then(|| "expanding its volume requires a restart".to_owned())
}
