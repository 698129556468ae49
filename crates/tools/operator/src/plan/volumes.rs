//! Assigns PVCs to members, and records on the PVCs what a recreated group needs.
//!
//! The stored state is deleted with the custom resource, but the PVCs are not. Each PVC therefore has a [`ClaimRecord`],
//! from which a new resource with the same name recovers its members, the number of shards and the identity of its data.
//!
//! Invariants: the roster names the PVC of each member. A PVC is marked as unused only while the group is healthy without
//! it. A PVC whose server has continued on another volume is never assigned again, because its role is outdated.

use super::pods::remove;
use super::{
    Claim, ClaimRecord, ClaimUse, PlanContext, PlannerState, RestorePhase, Stage, Step,
    VolumeState, awaits_backup, state,
};
use crate::group::Member;
use crate::group::topology::split_generation;
use std::collections::BTreeMap;

/// Returns the PVC that the roster assigns to the pod `name`.
pub fn assigned_claim<'r>(roster: &'r [Member], name: &str) -> Option<&'r String> {
    roster.iter().find(|member| member.name == name)?.claim.as_ref()
}

/// Replaces the first PVC of each member with the one that the roster assigns.
pub fn with_assigned_claims(mut members: Vec<Member>, roster: &[Member]) -> Vec<Member> {
    for Member { name, claim, .. } in &mut members {
        if let (Some(claim), Some(assigned)) = (claim, assigned_claim(roster, name)) {
            claim.clone_from(assigned);
        }
    }
    members
}

/// Returns the stored state with another PVC for the member `name`.
pub(super) fn reassigned(cx: &PlanContext<'_>, name: &str, claim: Option<String>) -> PlannerState {
    let mut memory = cx.observed.memory.clone();
    if let Some(member) = memory.roster.iter_mut().find(|member| member.name == name) {
        member.claim = claim;
    }
    memory
}

/// Returns the PVC of the group that the pod `name` mounts.
pub(super) fn mounted<'a>(cx: &PlanContext<'a>, name: &str) -> Option<&'a String> {
    cx.pod(name)?.claim.as_ref().filter(|claim| cx.observed.claims.contains_key(*claim))
}

/// Initializes the stored state, from the PVCs of a deleted group if there are any.
pub(super) fn recover(cx: &PlanContext<'_>) -> Option<Step> {
    let spec = &cx.desired.volumes;
    if !cx.observed.memory.volumes.dataset.is_empty() || spec.uid.is_empty() {
        return None;
    }
    let mut memory = cx.observed.memory.clone();
    memory.volumes.dataset.clone_from(&spec.uid);
    memory.volumes.inherited_store = spec.backup_store.clone().filter(|_| memory.has_begun);
    if !memory.roster.is_empty() || spec.names.is_empty() {
        return Some(Step::SaveState(memory));
    }
    let claims = retained(cx);
    memory.roster = claims.iter().filter_map(|claim| claim.member.clone()).collect();
    for record in claims.iter().filter_map(|claim| claim.record.as_ref()) {
        memory.volumes.dataset.clone_from(&record.dataset);
        memory.volumes.restored_from =
            record.restored_from.clone().or(memory.volumes.restored_from);
    }
    if spec.restore_source.is_some() && spec.restore_source == memory.volumes.restored_from {
        memory.restoring = RestorePhase::Done;
    }
    if cx.desired.policies.autoscaling.is_some() {
        let counts = memory.roster.iter().map(|member| member.shard.saturating_add(1));
        memory.autoscaled_shards = counts.max().unwrap_or(0);
    }
    Some(Step::SaveState(memory))
}

/// Returns the newest PVC of each member of a deleted group. Any PVC of a cluster that has no record may own slots.
fn retained<'a>(cx: &PlanContext<'a>) -> Vec<&'a Claim> {
    let mut claims: Vec<_> = cx.observed.claims.iter().collect();
    claims.retain(|(name, claim)| {
        let may_own_slots = cx.desired.shards.is_some() && split_generation(name).1 == 1;
        let is_active = claim.usage().map_or(may_own_slots, |usage| usage == ClaimUse::Active);
        is_active && !claim.is_deleted && !claim.is_blank
    });
    claims.sort_by_key(|(name, claim)| (claim.record.is_some(), split_generation(name).1));
    let newest: BTreeMap<_, _> =
        claims.into_iter().map(|(_, claim)| (&claim.server, claim)).collect();
    newest.into_values().collect()
}

/// Returns the PVC for a member that has none in the roster.
pub(super) fn choose(cx: &PlanContext<'_>, name: &str) -> Option<String> {
    let first = cx.desired.volumes.names.get(name)?;
    let memory = &cx.observed.memory;
    let is_new = memory.roster.iter().all(|member| member.name != name);
    let is_reusable = |claim: &Claim| {
        claim.record.as_ref().is_none_or(|record| {
            let returns = record.usage == ClaimUse::Removed && is_new && !claim.has_other_class;
            record.dataset == memory.volumes.dataset
                && (record.usage == ClaimUse::Active || returns)
        })
    };
    let reusable = generations(cx, first).filter(|(_, claim)| is_reusable(claim));
    let newest = reusable.map(|(claim, _)| claim).max_by_key(|claim| split_generation(claim).1);
    mounted(cx, name).or(newest).cloned().or_else(|| empty_claim(cx, name))
}

/// Returns the name for a PVC of the desired class that has no data, and a higher generation than all that have.
pub(super) fn empty_claim(cx: &PlanContext<'_>, name: &str) -> Option<String> {
    let first = cx.desired.volumes.names.get(name)?;
    Some(match generations(cx, first).max_by_key(|(name, _)| split_generation(name).1) {
        None => first.clone(),
        Some((newest, claim)) if claim.is_blank && !claim.has_other_class => newest.clone(),
        Some((newest, _)) => format!("{first}-v{}", split_generation(newest).1.saturating_add(1)),
    })
}

fn generations<'a>(
    cx: &PlanContext<'a>,
    first: &'a str,
) -> impl Iterator<Item = (&'a String, &'a Claim)> + use<'a> {
    cx.observed.claims.iter().filter(move |(name, _)| split_generation(name).0 == first)
}

/// Updates the PVCs in the roster when storage is added or removed, and replaces a PVC of another class that has no volume.
pub(super) fn assign(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let moving = memory.volumes.moving.as_ref().map(|(name, _)| name);
    let mut members = memory.roster.iter().filter(|member| Some(&member.name) != moving);
    members.find_map(|Member { name, claim: assigned, .. }| {
        let pod = cx.pod(name).filter(|pod| pod.stage != Stage::Terminating);
        let runs = pod.is_some_and(|pod| pod.report.is_some() || pod.stage == Stage::Ready);
        let mounted = mounted(cx, name);
        let existing = assigned.as_ref().and_then(|claim| cx.observed.claims.get(claim));
        let is_unusable = existing.is_some_and(|claim| claim.is_blank && claim.has_other_class);
        let claim = match (cx.desired.volumes.names.get(name), assigned) {
            (None, _) => mounted.cloned(),
            _ if runs && mounted.is_some() => mounted.cloned(),
            _ if is_unusable => empty_claim(cx, name),
            // Earlier operators did not update the roster when the PVC template was renamed.
            (Some(first), Some(claim))
                if split_generation(claim).0 == first
                    || existing.and_then(Claim::usage).is_some() =>
            {
                assigned.clone()
            }
            _ => choose(cx, name),
        };
        if claim != *assigned {
            // The class may be the reason why the new template did not start.
            let refused = memory.refused.clone().filter(|_| !is_unusable);
            return Some(Step::SaveState(PlannerState { refused, ..reassigned(cx, name, claim) }));
        }
        let pod = pod.filter(|_| mounted.is_some() && mounted != assigned.as_ref())?;
        Some(remove(name, pod, "it has not started, and its PVC has changed", false))
    })
}

/// Records on the PVCs of the members that they are in use, and where their data comes from.
pub(super) fn record(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let source = &cx.desired.volumes.restore_source;
    let is_restored =
        source.is_some() && memory.has_begun && !awaits_backup(cx.desired, cx.observed);
    if is_restored && memory.volumes.restored_from.is_none() {
        let volumes = VolumeState { restored_from: source.clone(), ..memory.volumes.clone() };
        return Some(Step::SaveState(PlannerState { volumes, ..memory.clone() }));
    }
    let record = own_record(cx, ClaimUse::Active);
    // The new PVC of a moving member does not have the data yet.
    let moving = memory.volumes.moving.as_ref().map(|(name, _)| name);
    let members = memory.roster.iter().filter(|member| Some(&member.name) != moving);
    let claim = members.filter_map(|member| member.claim.as_ref()).find(|name| {
        cx.observed.claims.get(*name).is_some_and(|claim| claim.record.as_ref() != Some(&record))
    })?;
    Some(Step::RecordClaim { claim: claim.clone(), record })
}

/// Marks the PVCs that no member uses.
pub(super) fn retire(cx: &PlanContext<'_>) -> Option<Step> {
    let memory = &cx.observed.memory;
    let (name, claim) = cx.observed.claims.iter().find(|(name, claim)| {
        // A group without storage leaves the PVCs of an earlier group to a later one.
        let is_own = !cx.desired.volumes.names.is_empty()
            || claim.record.as_ref().is_some_and(|record| record.dataset == memory.volumes.dataset);
        is_own
            && claim.member.is_some()
            && claim.usage().is_none_or(|usage| usage == ClaimUse::Active)
            && assigned_claim(&memory.roster, &claim.server) != Some(name)
    })?;
    if memory.volumes.moving.is_some() || state::unavailability(cx).is_some() {
        return None;
    }
    let usage = if cx.is_desired(&claim.server) { ClaimUse::Replaced } else { ClaimUse::Removed };
    let record = claim
        .record
        .clone()
        .map_or_else(|| own_record(cx, usage), |record| ClaimRecord { usage, ..record });
    Some(Step::RecordClaim { claim: name.clone(), record })
}

fn own_record(cx: &PlanContext<'_>, usage: ClaimUse) -> ClaimRecord {
    let VolumeState { dataset, restored_from, .. } = cx.observed.memory.volumes.clone();
    ClaimRecord { usage, dataset, restored_from }
}
