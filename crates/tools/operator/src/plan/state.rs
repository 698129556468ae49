//! Computes the Kubernetes conditions of a group.

use super::condition::{Condition, condition_if};
use super::{
    Claim, DesiredState, ObservedState, PlanContext, RestorePhase, Stage, Step, Timeouts,
    autoscale, awaits_backup, lossless, maintenance, migration, nodes, placement, restore, rollout,
    zones,
};
use crate::group::SERVER_CONTAINER;
use client::slots::SLOTS;

/// The reason why a new group is not available to clients yet.
const AWAITED: &str = "the backup has not been restored yet";

/// Returns the conditions of a group whose next step is `step`.
pub fn conditions(desired: &DesiredState, observed: &ObservedState, step: &Step) -> Vec<Condition> {
    let cx = PlanContext { desired, observed, timeouts: &Timeouts::default() };
    let missing = unavailability(&cx);
    let (holds, reason, message) = match &missing {
        _ if desired.is_stopped => (false, "Stopped", "the group is stopped".to_owned()),
        None => (true, "AllServe", "all pods are ready".to_owned()),
        Some(missing) => (false, "NotWhole", missing.clone()),
    };
    let refused = observed.pods.iter().filter_map(|(name, pod)| {
        let refused = &pod.report.as_ref()?.refused;
        (!refused.is_empty()).then(|| format!("{name}: {}", refused.join("; ")))
    });
    let shared = desired.policies.shared_refusal.iter();
    let refused = shared
        .map(|error| format!("{error}; the previous shared settings stay in effect"))
        .chain(refused);
    let mut all = vec![
        Condition { kind: "Available", holds, reason, message },
        progress(step),
        degraded(&cx, missing),
        condition_if("OutOfMemory", "OOMKilled", oom_kill(observed)),
        condition_if("VolumeFull", "CannotSave", storage_problem(observed)),
        primary_available(&cx),
        condition_if("RolloutStalled", "PodDoesNotStart", cx.is_refused().then(|| stalled(&cx))),
        condition_if("VolumeShrinkRefused", "VolumesOnlyGrow", shrinks(&cx)),
        condition_if("VolumeExpansionFailed", "Rejected", growth_error(&cx)),
        condition_if("RestartPending", "OperatorUpgraded", restart_pending(&cx)),
        condition_if(
            "SettingsRefused",
            "ServerRefuses",
            refused.reduce(|all, one| format!("{all}; {one}")),
        ),
        condition_if("TakeoverPending", "FormerPodsExist", pending(observed, step)),
        condition_if(
            "Paused",
            "Annotated",
            observed.is_paused.then(|| "reconciliation of this group is paused".to_owned()),
        ),
    ];
    all.extend(desired.restore.is_some().then(|| restored(&cx)));
    all.extend(cx.is_passive().then(|| replicating(&cx)));
    all.extend(regions_connected(observed));
    all.extend(migration::conditions(&cx));
    all.extend(placement::condition(&cx));
    all.extend(nodes::condition(&cx));
    all.extend(lossless::condition(&cx));
    all.push(maintenance::condition(&cx));
    all.extend(zones::condition(&cx).into_iter().chain(autoscale::condition(&cx)));
    all
}

/// Describes the missing primary and the first unhealthy pod. Returns `None` if all pods serve.
pub(super) fn unavailability(cx: &PlanContext<'_>) -> Option<String> {
    primary_problem(cx)
        .into_iter()
        .chain(cx.unhealthy_reason(None).or_else(|| election_problem(cx)))
        .reduce(|all, one| format!("{all}; {one}"))
}

/// Describes a sentinel that does not reach a quorum, although all pods are healthy.
fn election_problem(cx: &PlanContext<'_>) -> Option<String> {
    // Fenced pods have no sentinel, and the voters of a lossless group need none.
    let needs_quorum =
        cx.observed.fenced.is_empty() && cx.desired.follows.is_none() && !cx.desired.is_lossless;
    cx.member_pods().filter(|_| needs_quorum).find_map(|(member, pod)| {
        Some(format!("{}: {}", member.name, pod.obstacle(|all| &all.election)?))
    })
}

/// Describes a server that cannot write its data files.
fn storage_problem(observed: &ObservedState) -> Option<String> {
    observed.pods.values().find_map(|pod| pod.obstacle(|all| &all.storage)).cloned()
}

/// Returns the `Degraded` condition. `missing` is the result of [`unavailability`].
fn degraded(cx: &PlanContext<'_>, missing: Option<String>) -> Condition {
    let memory = &cx.observed.memory;
    let should_serve =
        memory.has_begun && memory.restoring != RestorePhase::Begun && !cx.desired.is_stopped;
    let reason = if missing.is_some() { "NotWhole" } else { "LinkDown" };
    let mut links = regions_connected(cx.observed).into_iter().chain([replicating(cx)]);
    let message = missing.or_else(|| Some(links.find(|link| !link.holds)?.message));
    condition_if("Degraded", reason, message.filter(|_| should_serve))
}

/// Describes an OOM kill in one of the current pods.
fn oom_kill(observed: &ObservedState) -> Option<String> {
    observed.pods.iter().find_map(|(name, pod)| {
        let is_reported = pod.report.as_ref().is_some_and(|report| report.oom_kills > 0);
        let container = pod.oom_killed.as_deref().or(is_reported.then_some(SERVER_CONTAINER))?;
        Some(format!("the container {container} of {name} was OOM-killed; raise its memory limit, or lower maxmemory"))
    })
}

/// Returns the `RegionsConnected` condition, if a primary reports links to other active regions.
fn regions_connected(observed: &ObservedState) -> Option<Condition> {
    let reports = observed.pods.iter().filter_map(|(name, pod)| Some((name, pod.report.as_ref()?)));
    let mut links = reports
        .flat_map(|(name, report)| report.region_links.iter().map(move |link| (name, link)))
        .peekable();
    links.peek()?;
    let problem = links.find_map(|(name, (region, problem))| {
        Some(format!("{name} does not replicate to the region {region}: {}", problem.as_ref()?))
    });
    Some(condition_if("RegionsConnected", "LinkDown", problem).inverted("LinkDown"))
}

/// Returns the `Replicating` condition of a passive region.
fn replicating(cx: &PlanContext<'_>) -> Condition {
    let error = cx.observed.pods.iter().find_map(|(name, pod)| {
        Some(format!("{name}: {}", pod.report.as_ref()?.standby_error.as_ref()?))
    });
    condition_if("Replicating", "LinkDown", error).inverted("LinkDown")
}

/// Returns the `Restored` condition of a cluster that starts from a backup.
fn restored(cx: &PlanContext<'_>) -> Condition {
    let (holds, reason, message) = match restore::obstacle(cx) {
        Some(obstacle) => (false, "Failed", obstacle),
        None if awaits_backup(cx.desired, cx.observed) => (false, "Waiting", AWAITED.to_owned()),
        None => (true, "Restored", "the backup has been restored".to_owned()),
    };
    Condition { kind: "Restored", holds, reason, message }
}

fn primary_available(cx: &PlanContext<'_>) -> Condition {
    if cx.is_passive() {
        let message = "the group is a passive region and does not accept writes".to_owned();
        return Condition { kind: "PrimaryAvailable", holds: false, reason: "Passive", message };
    }
    let Some(followed) = &cx.desired.follows else {
        return condition_if("PrimaryAvailable", "Serves", primary_problem(cx))
            .inverted("NoPrimary");
    };
    let message = format!("the group replicates from {followed} and does not accept writes");
    Condition { kind: "PrimaryAvailable", holds: false, reason: "FollowsAnother", message }
}

/// Returns the takeover instructions, but only after the PVCs are protected from deletion.
fn pending(observed: &ObservedState, step: &Step) -> Option<String> {
    let is_safe = matches!(step, Step::Wait(_)) && !observed.is_paused;
    observed.former.as_ref().filter(|_| is_safe).map(|former| former.request.clone())
}

fn progress(step: &Step) -> Condition {
    let (reason, message) = match step {
        Step::Idle => ("AsWanted", String::new()),
        Step::Wait(what) => ("Waiting", what.clone()),
        other => ("Working", other.to_string()),
    };
    Condition { kind: "Progressing", holds: *step != Step::Idle, reason, message }
}

fn primary_problem(cx: &PlanContext<'_>) -> Option<String> {
    let mut primaries = cx.observed.pods.iter().filter(|(name, _)| match cx.desired.shards {
        Some(_) => cx.is_primary(name),
        None => cx.primary() == Some(name.as_str()),
    });
    let rejection = || primaries.find_map(|(_, pod)| pod.obstacle(|all| &all.writes)).cloned();
    lossless::outage(cx).or_else(|| routing_problem(cx)).or_else(rejection)
}

fn routing_problem(cx: &PlanContext<'_>) -> Option<String> {
    if cx.desired.follows.is_some() {
        return None;
    }
    if cx.desired.shards.is_none() {
        let Some(primary) = cx.primary() else {
            return Some("the group has no primary".to_owned());
        };
        return unrouted(cx, primary);
    }
    let views = cx.observed.pods.values().filter_map(|pod| pod.view.as_ref());
    let served: usize = views.map(|view| view.me.slots.len()).sum();
    let missing = usize::from(SLOTS).saturating_sub(served);
    if missing > 0 {
        return Some(format!("{missing} slots are not covered by any node"));
    }
    // A node without slots may not have joined yet.
    let down = cx.observed.pods.iter().find(|(_, pod)| {
        pod.view.as_ref().is_some_and(|view| view.is_down && !view.me.slots.is_empty())
    });
    if let Some((name, _)) = down {
        return Some(format!("{name} reports that the cluster is down"));
    }
    let mut primaries = cx.observed.pods.keys().filter(|name| cx.is_primary(name));
    let awaited = awaits_backup(cx.desired, cx.observed).then(|| AWAITED.to_owned());
    awaited.or_else(|| primaries.find_map(|name| unrouted(cx, name)))
}

/// Returns the reason why the Service does not route to a primary.
fn unrouted(cx: &PlanContext<'_>, name: &str) -> Option<String> {
    let pod = cx.pod(name).filter(|pod| pod.is_missing_primary_label || !pod.is_reachable())?;
    let problem = pod.report.as_ref().and_then(|report| report.problem.as_deref());
    let cause = match problem {
        _ if pod.stage != Stage::Ready => "its pod is not ready",
        Some(problem) => problem,
        None => "the pod has not been labelled as the primary yet",
    };
    Some(format!("the Service has no endpoint for the primary {name}: {cause}"))
}

/// Returns the PVCs of the desired members, except those that another storage class replaces.
fn claims<'a>(cx: &PlanContext<'a>) -> impl Iterator<Item = (&'a String, &'a Claim)> {
    let names = cx.desired.members.iter().filter_map(|member| member.claim.as_ref());
    names
        .filter_map(|name| cx.observed.claims.get_key_value(name))
        .filter(|(_, claim)| !claim.has_other_class)
}

fn growth_error(cx: &PlanContext<'_>) -> Option<String> {
    claims(cx).find_map(|(name, claim)| {
        Some(format!("cannot expand {name}: {}", claim.growth_error.as_ref()?))
    })
}

fn restart_pending(cx: &PlanContext<'_>) -> Option<String> {
    let (member, _) =
        cx.member_pods().find(|(member, pod)| rollout::awaits_restart(cx, member, pod))?;
    Some(format!(
        "{} was created by an earlier operator and has no replica to take over; run `kubectl redoubt restart` when an \
         interruption is acceptable",
        member.name
    ))
}

fn stalled(cx: &PlanContext<'_>) -> String {
    let tried = "a pod of the new template did not start";
    match cx.desired.former {
        Some(_) => {
            format!("{tried}; pods use the last working template until the manifest changes")
        }
        None => tried.to_owned(),
    }
}

fn shrinks(cx: &PlanContext<'_>) -> Option<String> {
    let desired = cx.desired.claim_bytes?;
    let (_, claim) = claims(cx).find(|(_, claim)| claim.bytes > desired)?;
    Some(format!("cannot shrink volumes from {} to {desired} bytes", claim.bytes))
}
