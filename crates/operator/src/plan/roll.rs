//! Pods that are replaced by others, made from a new manifest or with new settings: one at a time, and back if the first
//! one does not come up.

use super::pods::remove;
use super::{Memory, Pod, Scene, Stage, Step};
use crate::group::Member;
use std::cmp::Reverse;

/// The first pod of a new version does not come up: no other one is tried before the manifest changes.
pub(super) fn refuse(scene: &Scene<'_>) -> Option<Step> {
    let wanted = scene.wanted;
    let former = wanted.former.as_ref()?;
    if scene.is_refused() {
        return None;
    }
    let mut pods = scene.manned();
    pods.find(|(Member { name, .. }, pod)| {
        let new = wanted.templates.of.get(name);
        new == Some(&pod.template) && new != former.of.get(name) && scene.is_hopeless(pod)
    })?;
    let refused = Some(wanted.templates.version.clone());
    Some(Step::Remember(Memory { refused, ..scene.seen.memory.clone() }))
}

/// A pod that will not serve, and would be made otherwise today, is not waited for, however many there are.
pub(super) fn replace_hopeless(scene: &Scene<'_>) -> Option<Step> {
    let mut pods = scene.manned();
    let (member, pod) =
        pods.find(|(member, pod)| scene.is_hopeless(pod) && is_outdated(scene, member, pod))?;
    Some(remove(&member.name, pod, "it does not start, and its template has changed", false))
}

/// Those that do not serve anyway go first, then those without data, then replicas, the highest numbers first, and
/// primaries last.
pub(super) fn roll(scene: &Scene<'_>) -> Option<Step> {
    let outdated = scene.manned().filter_map(|(member, pod)| {
        let why = reason(scene, member, pod)?;
        let serves = Scene::is_whole(pod);
        let number = Reverse((member.place, member.shard));
        Some(((scene.is_primary(&member.name), serves, !member.is_witness, number), member, why))
    });
    let (_, member, why) = outdated.min_by_key(|(order, ..)| *order)?;
    let (name, pod) = (&member.name, scene.pod(&member.name)?);
    // Old pods that do not serve would wait for each other forever. They still go one at a time.
    let is_spare = pod.stage != Stage::Ready && !scene.is_primary(name) && scene.is_replaced(name);
    let is_under_way = |other: &Member| {
        scene
            .pod(&other.name)
            .is_none_or(|pod| !Scene::is_whole(pod) && reason(scene, other, pod).is_none())
    };
    if is_spare && scene.lacking(Some(name)).is_some() && !scene.serving().any(is_under_way) {
        return Some(remove(name, pod, &why, false));
    }
    scene.take_away(name, &why)
}

/// Whether a server without replicas is outdated only because the operator has changed. Replacing it would interrupt its clients,
/// and lose its data if it has no volume, so the user chooses the time.
pub(super) fn awaits_restart(scene: &Scene<'_>, member: &Member, pod: &Pod) -> bool {
    let wanted = scene.wanted;
    let former = wanted.former.as_ref().and_then(|former| former.of.get(&member.name));
    wanted.replicas == 0
        && former == wanted.templates.of.get(&member.name)
        && is_outdated(scene, member, pod)
}

/// All pods are as the manifest describes them, and serve: this is what a bad one goes back to.
pub(super) fn approve(scene: &Scene<'_>) -> Option<Step> {
    let version = &scene.wanted.templates.version;
    let memory = &scene.seen.memory;
    let is_known = memory.good.as_ref() == Some(version) || scene.is_refused();
    if is_known || scene.lacking(None).is_some() || scene.members().next().is_none() {
        return None;
    }
    Some(Step::Remember(Memory { good: Some(version.clone()), refused: None, ..memory.clone() }))
}

fn is_outdated(scene: &Scene<'_>, member: &Member, pod: &Pod) -> bool {
    scene.templates().of.get(&member.name).is_some_and(|template| *template != pod.template)
}

/// Why a pod is to be replaced. One that was made with the present settings is not replaced for their sake, whatever it
/// says: the next one would say the same.
fn reason(scene: &Scene<'_>, member: &Member, pod: &Pod) -> Option<String> {
    if pod.stage == Stage::Ending {
        return None;
    }
    if is_outdated(scene, member, pod) && !awaits_restart(scene, member, pod) {
        return Some("its template has changed".to_owned());
    }
    if pod.is_old {
        return Some("the user wants a restart".to_owned());
    }
    let settings = pod.report.as_ref().map(|report| report.needs_restart.join(", "));
    let settings = settings.filter(|settings| !settings.is_empty());
    if let Some(settings) = settings.filter(|_| pod.settings != scene.wanted.settings) {
        return Some(format!("{settings} cannot be changed while it runs"));
    }
    let claim = scene.seen.claims.get(member.claim.as_ref()?)?;
    claim.needs_restart.then(|| "its volume grows at a restart only".to_owned())
}
