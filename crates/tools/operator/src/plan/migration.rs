//! Moves servers to other volumes while the group serves clients. Replication copies the data.
//!
//! Adding or removing storage changes the pod template, so a rolling update performs it. For another storage class, one
//! replica at a time gets a new PVC and a new pod. In both cases, a server without replicas first gets a temporary one.
//!
//! Invariants: only a replica in a healthy group leaves its volume. Until it is in sync again, it can return to its
//! previous PVC, which is never deleted.

use super::condition::{Condition, condition_if};
use super::volumes::{self, assigned_claim, mounted, reassigned};
use super::{PlanContext, PlannerState, Pod, Stage, Step, VolumeState, maintenance, rollout};
use crate::group::Member;

const WHY: &str = "its storage class has changed";

fn save(mut memory: PlannerState, change: impl FnOnce(&mut VolumeState)) -> Step {
    change(&mut memory.volumes);
    Step::SaveState(memory)
}

/// Returns whether the next pod of a member gains or loses a PVC.
fn changes_storage(cx: &PlanContext<'_>, member: &Member) -> bool {
    let template = cx.desired.templates.of.get(&member.name);
    !cx.is_refused()
        && cx.pod(&member.name).is_some_and(|pod| Some(&pod.template) != template)
        && member.claim.is_some() != mounted(cx, &member.name).is_some()
}

fn changes_class(cx: &PlanContext<'_>, member: &Member) -> bool {
    let claim = mounted(cx, &member.name).and_then(|claim| cx.observed.claims.get(claim));
    cx.observed.memory.volumes.failed_class.is_none()
        && claim.is_some_and(|claim| claim.has_other_class)
}

/// Returns the members that the manifest specifies.
fn permanent<'a>(cx: &PlanContext<'a>) -> impl Iterator<Item = &'a Member> + use<'a> {
    let has_temporary_replicas = cx.desired.volumes.has_temporary_replicas;
    cx.desired.members.iter().filter(move |member| !has_temporary_replicas || member.place == 0)
}

/// Returns the members that have not left their previous volume yet.
fn pending<'a>(cx: &PlanContext<'a>) -> Vec<&'a Member> {
    permanent(cx)
        .filter(|member| changes_storage(cx, member) || changes_class(cx, member))
        .collect()
}

/// Removes a pod in order to replace it, but never with the only copy of data that its replacement needs.
pub(super) fn replace(cx: &PlanContext<'_>, name: &str, why: &str) -> Option<Step> {
    let step = cx.remove_safely(name, why)?;
    Some(protect(cx, name).filter(|_| matches!(step, Step::Evict { .. })).unwrap_or(step))
}

/// Requests temporary replicas if the pod `name` has the only copy of its data, and its replacement would not have it.
fn protect(cx: &PlanContext<'_>, name: &str) -> Option<Step> {
    let member = permanent(cx).find(|member| cx.desired.replicas == 0 && member.name == name)?;
    (changes_storage(cx, member)
        || rollout::needs_replica(cx, member)
        || cx.is_last_copy(name)
        || changes_class(cx, member) && maintenance::deferred_until(cx).is_none())
    .then(|| save(cx.observed.memory.clone(), |state| state.has_temporary_replicas = true))
}

/// Completes a move whose server has become a primary, and reverts one that is no longer safe or cannot succeed.
pub(super) fn supervise(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let class = &cx.desired.volumes.class;
    if memory.volumes.failed_class.is_some() && memory.volumes.failed_class != *class {
        return Some(save(memory.clone(), |state| state.failed_class = None));
    }
    let Some((name, previous)) = &memory.volumes.moving else { return supervise_temporary(cx) };
    let pod = cx.pod(name);
    let assigned = assigned_claim(&memory.roster, name);
    let has_left = mounted(cx, name) != Some(previous);
    if assigned.is_none() || has_left && cx.is_primary(name) {
        return Some(save(memory.clone(), |state| state.moving = None));
    }
    let claim = assigned.and_then(|claim| cx.observed.claims.get(claim));
    let is_obsolete = cx.observed.claims.get(previous).is_some_and(|claim| !claim.has_other_class)
        || claim.is_some_and(|claim| claim.has_other_class);
    let is_stuck = pod
        .is_some_and(|pod| pod.report.is_none() && pod.node_silent.is_none() && cx.is_stuck(pod));
    let has_failed = has_left && is_stuck && cx.is_replaced(name);
    let is_cancelled = if has_left {
        claim.is_none_or(|claim| claim.is_blank) && (is_obsolete || !cx.is_replaced(name))
    } else {
        is_obsolete
            || cx.is_primary(name)
            || cx.is_fenced(name)
            || cx.desired.replicas == 0
            || cx.unhealthy_reason(Some(name)).is_some()
    };
    (has_failed || is_cancelled).then(|| {
        save(reassigned(cx, name, Some(previous.clone())), |state| {
            state.moving = None;
            state.failed_class = class.clone().filter(|_| !is_cancelled && !is_obsolete);
        })
    })
}

/// Abandons another storage class if a temporary replica gets no volume of it.
fn supervise_temporary(cx: &PlanContext<'_>) -> Option<Step> {
    let is_unprovisioned = |(member, pod): (&Member, &Pod)| {
        let claim = mounted(cx, &member.name).and_then(|claim| cx.observed.claims.get(claim));
        cx.is_stuck(pod) && claim.is_some_and(|claim| claim.is_blank && !claim.has_other_class)
    };
    let class = cx.desired.volumes.class.clone()?;
    (cx.desired.volumes.has_temporary_replicas
        && cx.member_pods().any(is_unprovisioned)
        && permanent(cx).any(|member| changes_class(cx, member)))
    .then(|| save(cx.observed.memory.clone(), |state| state.failed_class = Some(class)))
}

/// Continues the current move, or starts the next one. Primaries move last.
pub(super) fn advance(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    if let Some((name, previous)) = &memory.volumes.moving {
        if mounted(cx, name) == Some(previous) && cx.pod(name)?.stage != Stage::Terminating {
            return cx.remove_safely(name, WHY);
        }
        return Some(match cx.unhealthy_reason(None) {
            None if !cx.is_fenced(name) => save(memory.clone(), |state| state.moving = None),
            reason => Step::Wait(format!(
                "{name} is moving to a new PVC, but {}",
                reason.as_deref().unwrap_or("it is fenced")
            )),
        });
    }
    if maintenance::deferred_until(cx).is_some() {
        return None;
    }
    let unfenced = pending(cx).into_iter().filter(|member| !cx.is_fenced(&member.name));
    let member = unfenced.min_by_key(|member| cx.is_primary(&member.name))?;
    let name = &member.name;
    if cx.pod(name)?.stage == Stage::Terminating || !changes_class(cx, member) {
        return protect(cx, name);
    }
    Some(match replace(cx, name, WHY)? {
        Step::Evict { .. } if !cx.is_replaced(name) => {
            Step::Wait(format!("{name} must be removed ({WHY}), but a primary is missing"))
        }
        Step::Evict { .. } => {
            let moving = Some((name.clone(), mounted(cx, name)?.clone()));
            save(reassigned(cx, name, volumes::empty_claim(cx, name)), |state| {
                state.moving = moving;
            })
        }
        preparation => preparation,
    })
}

/// Releases the temporary replicas once all other servers are in sync on their volumes. A scale-down removes them.
pub(super) fn finish(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let is_healthy = |member: &Member| cx.pod(&member.name).is_some_and(Pod::is_healthy);
    (memory.volumes.has_temporary_replicas
        && pending(cx).is_empty()
        && !permanent(cx).any(|member| rollout::needs_replica(cx, member))
        && permanent(cx).all(is_healthy))
    .then(|| save(memory.clone(), |state| state.has_temporary_replicas = false))
}

/// Returns the conditions `VolumeMigrating` and `VolumeMigrationFailed`.
pub(super) fn conditions(cx: &PlanContext<'_>) -> [Condition; 2] {
    let state = &cx.observed.memory.volumes;
    let count = pending(cx).len().max(usize::from(state.moving.is_some()));
    let progress = format!("servers to move to other volumes: {count}");
    let (reason, message) = match maintenance::deferred_until(cx) {
        Some(time) => {
            ("WindowClosed", format!("{progress}; the maintenance window opens at {time}"))
        }
        None => ("InProgress", progress),
    };
    let failure = state.failed_class.as_ref().map(|class| {
        format!(
            "a pod did not start on a PVC of the storage class {class}, so the servers retain their PVCs; check the \
             events of the new PVC, and change the class"
        )
    });
    [
        condition_if("VolumeMigrating", reason, (count > 0).then_some(message)),
        condition_if("VolumeMigrationFailed", "PodDoesNotStart", failure),
    ]
}
