//! What is told of a group: its conditions, as Kubernetes has them.

use super::{Claim, Patience, Restoring, Scene, Seen, Step, Wanted, awaits_backup, restore, roll};
use wireclient::slots::SLOTS;

/// Why clients do not find a new group yet.
const AWAITED: &str = "the backup is not restored yet";

/// Something that holds of a group or does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Such as `Ready`.
    pub kind: &'static str,
    /// Whether it holds.
    pub holds: bool,
    /// Why, in one word.
    pub reason: &'static str,
    /// Why, in a sentence.
    pub message: String,
}

/// The conditions of a group whose next step is `step`.
pub fn conditions(wanted: &Wanted, seen: &Seen, step: &Step) -> Vec<Condition> {
    let scene = Scene { wanted, seen, patience: &Patience::default() };
    let lacking = scene.lacking(None);
    let is_ready = !wanted.is_stopped && lacking.is_none() && lacks_primary(&scene).is_none();
    let missing = lacks_primary(&scene).into_iter().chain(lacking).collect::<Vec<_>>().join("; ");
    let (reason, message) = match step {
        _ if wanted.is_stopped => ("Stopped", "the manifest wants no servers".to_owned()),
        _ if is_ready => ("AllServe", "all pods serve".to_owned()),
        _ => ("NotWhole", missing.clone()),
    };
    let has_begun = seen.memory.has_begun && seen.memory.restoring != Restoring::Begun;
    let is_degraded = has_begun && !wanted.is_stopped && !is_ready;
    let refused = seen.pods.iter().filter_map(|(name, pod)| {
        let refused = &pod.report.as_ref()?.refused;
        (!refused.is_empty()).then(|| format!("{name}: {}", refused.join("; ")))
    });
    let mut all = vec![
        Condition { kind: "Ready", holds: is_ready, reason, message },
        progress(step),
        told("Degraded", "NotWhole", Some(missing).filter(|_| is_degraded)),
        primary_available(&scene),
        told("RolloutStalled", "PodDoesNotStart", scene.is_refused().then(|| stalled(&scene))),
        told("VolumeShrinkRefused", "VolumesOnlyGrow", shrinks(&scene)),
        told("VolumeExpansionFailed", "Rejected", growth_error(seen)),
        told("RestartPending", "OperatorUpgraded", restart_pending(&scene)),
        told(
            "SettingsRefused",
            "ServerRefuses",
            refused.reduce(|all, one| format!("{all}; {one}")),
        ),
        told("TakeoverPending", "FormerPodsExist", pending(seen, step)),
        told(
            "Paused",
            "Annotated",
            seen.is_paused.then(|| "nothing is done for this group".to_owned()),
        ),
    ];
    all.extend(wanted.restore.is_some().then(|| restored(&scene)));
    all
}

/// Whether a cluster has got the backup that it begins with.
fn restored(scene: &Scene<'_>) -> Condition {
    let (holds, reason, message) = match restore::obstacle(scene) {
        Some(obstacle) => (false, "Failed", obstacle),
        None if awaits_backup(scene.wanted, scene.seen) => (false, "Waiting", AWAITED.to_owned()),
        None => (true, "Restored", "clients have the data of the backup".to_owned()),
    };
    Condition { kind: "Restored", holds, reason, message }
}

impl Condition {
    /// One that holds if there is nothing to tell.
    fn inverted(self, reason: &'static str) -> Condition {
        let reason = if self.holds { reason } else { self.reason };
        Condition { holds: !self.holds, reason, ..self }
    }
}

/// A condition that holds if there is something to tell.
fn told(kind: &'static str, reason: &'static str, message: Option<String>) -> Condition {
    let (holds, reason) =
        (message.is_some(), if message.is_some() { reason } else { "AsItShouldBe" });
    Condition { kind, holds, reason, message: message.unwrap_or_default() }
}

fn primary_available(scene: &Scene<'_>) -> Condition {
    let Some(followed) = &scene.wanted.follows else {
        return told("PrimaryAvailable", "Serves", lacks_primary(scene)).inverted("NoPrimary");
    };
    let message = format!("the group follows {followed}, and takes no writes");
    Condition { kind: "PrimaryAvailable", holds: false, reason: "FollowsAnother", message }
}

/// Claims are safe before the user is told to take the former pods away.
fn pending(seen: &Seen, step: &Step) -> Option<String> {
    let is_safe = matches!(step, Step::Wait(_)) && !seen.is_paused;
    seen.former.as_ref().filter(|_| is_safe).map(|former| former.request.clone())
}

fn progress(step: &Step) -> Condition {
    let (reason, message) = match step {
        Step::Rest => ("AsWanted", String::new()),
        Step::Wait(what) => ("Waiting", what.clone()),
        other => ("Working", other.to_string()),
    };
    Condition { kind: "Progressing", holds: *step != Step::Rest, reason, message }
}

fn lacks_primary(scene: &Scene<'_>) -> Option<String> {
    if scene.wanted.follows.is_some() {
        return None;
    }
    if scene.wanted.shards.is_none() {
        let Some(primary) = scene.primary() else {
            return Some("no server takes writes".to_owned());
        };
        return unrouted(scene, primary);
    }
    let views = scene.seen.pods.values().filter_map(|pod| pod.view.as_ref());
    let served: usize = views.map(|view| view.me.slots.len()).sum();
    let missing = usize::from(SLOTS).saturating_sub(served);
    if missing > 0 {
        return Some(format!("{missing} slots have no server"));
    }
    let mut primaries = scene.seen.pods.keys().filter(|name| scene.is_primary(name));
    let awaited = awaits_backup(scene.wanted, scene.seen).then(|| AWAITED.to_owned());
    awaited.or_else(|| primaries.find_map(|name| unrouted(scene, name)))
}

/// Why the Service does not route to a primary.
fn unrouted(scene: &Scene<'_>, name: &str) -> Option<String> {
    let pod = scene.pod(name).filter(|pod| pod.lacks_primary_label)?;
    let problem = pod.report.as_ref().and_then(|report| report.problem.as_deref());
    let cause = problem.unwrap_or("the pod has not been labelled as the primary yet");
    Some(format!("the Service has no endpoint for the primary {name}: {cause}"))
}

fn growth_error(seen: &Seen) -> Option<String> {
    let mut claims = seen.claims.iter();
    claims.find_map(|(name, claim)| {
        Some(format!("cannot expand {name}: {}", claim.growth_error.as_ref()?))
    })
}

fn restart_pending(scene: &Scene<'_>) -> Option<String> {
    let (member, _) =
        scene.manned().find(|(member, pod)| roll::awaits_restart(scene, member, pod))?;
    Some(format!(
        "{} was created by an earlier operator and has no replica to take over; run `kubectl redoubt restart` when an \
         interruption is acceptable",
        member.name
    ))
}

fn stalled(scene: &Scene<'_>) -> String {
    let tried = "a pod of the new template did not start";
    match scene.wanted.former {
        Some(_) => {
            format!("{tried}; all go back to the last one that worked, until the manifest changes")
        }
        None => tried.to_owned(),
    }
}

fn shrinks(scene: &Scene<'_>) -> Option<String> {
    let wanted = scene.wanted.claim_bytes?;
    let is_larger = |claim: &&Claim| claim.bytes > wanted;
    let claim = scene.seen.claims.values().find(is_larger)?;
    Some(format!("volumes have {} bytes, and cannot shrink to {wanted}", claim.bytes))
}
