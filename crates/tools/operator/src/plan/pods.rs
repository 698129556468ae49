//! Rules that create PVCs and pods, and that delete pods when no coordination is needed.

use super::{ClaimUse, PlanContext, PlannerState, Pod, Stage, Step, maintenance, volumes};
use crate::group::Member;

pub(super) fn pause(cx: &PlanContext<'_>) -> Option<Step> {
    cx.observed.is_paused.then(|| Step::Wait("reconciliation is paused".to_owned()))
}

/// Records that the group has had a primary, after which no initial primary is designated again. A cluster counts as
/// created once all slots are assigned, which [`super::cluster`] detects.
pub(super) fn record_first_primary(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let begins = !memory.has_begun && cx.desired.shards.is_none() && cx.primary().is_some();
    begins.then(|| Step::SaveState(PlannerState { has_begun: true, ..memory.clone() }))
}

/// Stops the group. Primaries are deleted last, so that no election takes place and they have all data when the group
/// restarts.
pub(super) fn stop(cx: &PlanContext<'_>) -> Option<Step> {
    if !cx.desired.is_stopped {
        return None;
    }
    let pods = &cx.observed.pods;
    let mut running = pods.iter().filter(|(_, pod)| pod.stage != Stage::Terminating);
    let first = running.clone().find(|(name, _)| !cx.is_primary(name));
    let ending = pods.iter().find(|(_, pod)| pod.stage == Stage::Terminating);
    Some(match (first, ending, running.next()) {
        (Some((name, pod)), _, _) | (None, None, Some((name, pod))) => {
            remove(name, pod, "the group is stopped", false)
        }
        (None, Some((name, _)), _) => Step::Wait(format!("{name} is terminating")),
        (None, None, None) => Step::Idle,
    })
}

/// Deletes a pod that has terminated, for example after an eviction or a node restart, because it blocks its
/// replacement.
pub(super) fn remove_ended(cx: &PlanContext<'_>) -> Option<Step> {
    let mut pods = cx.observed.pods.iter();
    let (name, pod) = pods.find(|(_, pod)| pod.stage == Stage::Terminated)?;
    Some(remove(name, pod, "the pod has terminated", false))
}

/// Records the desired pods as members. A new group also includes the last primary of an earlier group with the same
/// name.
pub(super) fn record_members(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let last = || {
        let led = cx.observed.claims.iter().filter(|(_, claim)| {
            claim.turn.is_some() && claim.usage().is_none_or(|usage| usage == ClaimUse::Active)
        });
        let (name, claim) = led.max_by_key(|(_, claim)| claim.turn)?;
        let place = claim.server.rsplit('-').next()?.parse().ok()?;
        let server = claim.server.clone();
        let claim = Some(name.clone());
        Some(Member { name: server, claim, place, ..Member::default() })
    };
    let last = if memory.has_begun || cx.desired.shards.is_some() || !cx.keeps_data() {
        None
    } else {
        last()
    };
    let mut roster = memory.roster.clone();
    for member in cx.desired.members.iter().chain(&last) {
        if !roster.iter().any(|known| known.name == member.name) {
            let claim = volumes::choose(cx, &member.name).or_else(|| member.claim.clone());
            roster.push(Member { claim, ..member.clone() });
        }
    }
    (roster != memory.roster).then(|| Step::SaveState(PlannerState { roster, ..memory.clone() }))
}

pub(super) fn make_claims(cx: &PlanContext<'_>) -> Option<Step> {
    let missing = cx.observed.memory.roster.iter().find(|member| {
        member.claim.as_ref().is_some_and(|claim| !cx.observed.claims.contains_key(claim))
    });
    missing.map(|member| Step::CreateClaim(member.clone()))
}

/// Creates a missing pod. It uses the previous template while the first pod of a new version is not healthy yet, so
/// that a bad template affects only one pod.
pub(super) fn make_pods(cx: &PlanContext<'_>) -> Option<Step> {
    let member = cx.members().find(|member| cx.pod(&member.name).is_none())?;
    let new = &cx.desired.templates.of;
    let is_new = |name: &String, pod: &Pod| new.get(name) == Some(&pod.template);
    let former = cx.desired.former.as_ref().map(|former| &former.of);
    let is_unproved = || {
        let mut pods = cx.member_pods();
        pods.any(|(member, pod)| {
            let is_changed = former.is_some_and(|of| of.get(&member.name) != new.get(&member.name));
            is_changed && is_new(&member.name, pod) && !pod.is_healthy()
        })
    };
    let is_former = former.is_some()
        && (cx.is_refused() || is_unproved() || maintenance::retains_template(cx, &member.name));
    let step = Step::CreatePod { member: member.clone(), is_former };
    Some(if is_former {
        step
    } else {
        maintenance::record_update(cx, &member.name).unwrap_or(step)
    })
}

/// Records the shared settings, which stay in effect if their config maps become invalid.
pub(super) fn record_shared_settings(cx: &PlanContext<'_>) -> Option<Step> {
    let settings = &cx.desired.policies.shared_settings;
    let memory = &cx.observed.memory;
    (*settings != memory.shared_settings).then(|| {
        Step::SaveState(PlannerState { shared_settings: settings.clone(), ..memory.clone() })
    })
}

/// Records the primary on its PVC. PVCs outlive the group, and a recreated group uses the mark to find the last
/// primary.
pub(super) fn mark_claims(cx: &PlanContext<'_>) -> Option<Step> {
    mark_claim(cx, cx.primary()?)
}

/// Marks the PVC of `primary`, unless it already has the latest mark.
pub(super) fn mark_claim(cx: &PlanContext<'_>, primary: &str) -> Option<Step> {
    if cx.desired.shards.is_some() {
        return None;
    }
    let member = cx.members().find(|member| member.name == primary)?;
    // While storage is being added, the primary may not use its PVC yet.
    let claim = member
        .claim
        .as_ref()
        .filter(|_| cx.pod(primary).is_none_or(|pod| pod.claim == member.claim))?;
    let mine = cx.observed.claims.get(claim)?.turn;
    let others = cx.observed.claims.iter().filter(|(name, _)| *name != claim);
    let latest = others.filter_map(|(_, claim)| claim.turn).max();
    let is_marked = mine.is_some() && mine > latest;
    let turn = latest.map_or(1, |turn| turn.saturating_add(1));
    (!is_marked).then(|| Step::MarkClaim { claim: claim.clone(), turn })
}

/// Expands PVCs. They cannot shrink, which a condition reports.
pub(super) fn grow_claims(cx: &PlanContext<'_>) -> Option<Step> {
    let bytes = cx.desired.claim_bytes?;
    cx.members().find_map(|member| {
        let name = member.claim.as_ref()?;
        let claim = cx.observed.claims.get(name)?;
        (claim.is_expandable_to(bytes) && claim.growth_error.is_none())
            .then(|| Step::ExpandClaim { claim: name.clone(), bytes })
    })
}

pub(super) fn remove(name: &str, pod: &Pod, why: &str, is_forced: bool) -> Step {
    Step::Remove { pod: name.to_owned(), uid: pod.uid.clone(), why: why.to_owned(), is_forced }
}
