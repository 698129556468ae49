//! Claims and pods come into being, and go where nobody is asked any more.

use super::{Memory, Pod, Scene, Stage, Step};
use crate::group::Member;

pub(super) fn pause(scene: &Scene<'_>) -> Option<Step> {
    scene.seen.is_paused.then(|| Step::Wait("the operator is told to leave it alone".to_owned()))
}

/// A group that has had a primary never gets a first one again. A cluster has begun when all slots are served, which
/// [`super::cluster`] sees.
pub(super) fn remember_the_beginning(scene: &Scene<'_>) -> Option<Step> {
    let memory = &scene.seen.memory;
    let begins = !memory.has_begun && scene.wanted.shards.is_none() && scene.primary().is_some();
    begins.then(|| Step::Remember(Memory { has_begun: true, ..memory.clone() }))
}

/// Primaries end last: so nobody is elected meanwhile, and they have everything when the group starts again.
pub(super) fn stop(scene: &Scene<'_>) -> Option<Step> {
    if !scene.wanted.is_stopped {
        return None;
    }
    let pods = &scene.seen.pods;
    let mut running = pods.iter().filter(|(_, pod)| pod.stage != Stage::Ending);
    let first = running.clone().find(|(name, _)| !scene.is_primary(name));
    let ending = pods.iter().find(|(_, pod)| pod.stage == Stage::Ending);
    Some(match (first, ending, running.next()) {
        (Some((name, pod)), _, _) | (None, None, Some((name, pod))) => {
            remove(name, pod, "the group is stopped", false)
        }
        (None, Some((name, _)), _) => Step::Wait(format!("{name} ends")),
        (None, None, None) => Step::Rest,
    })
}

/// A pod that was thrown out of its node, or whose node has restarted, stands in the way of the next one.
pub(super) fn remove_ended(scene: &Scene<'_>) -> Option<Step> {
    let mut pods = scene.seen.pods.iter();
    let (name, pod) = pods.find(|(_, pod)| pod.stage == Stage::Ended)?;
    Some(remove(name, pod, "it has ended", false))
}

/// The pod of a silent node is given up if somebody else has its role: it may run on, cut off from all of us. If its
/// agent answers, the API server is wrong about the node.
pub(super) fn give_up_lost(scene: &Scene<'_>) -> Option<Step> {
    let is_lost = |pod: &Pod| {
        pod.report.is_none() && pod.node_silent.is_some_and(|time| time >= scene.patience.node)
    };
    let mut lost = scene.seen.pods.iter().filter(|(_, pod)| is_lost(pod));
    let (name, pod) = lost.find(|(name, pod)| pod.is_witness || scene.is_replaced(name))?;
    Some(remove(name, pod, "its node is lost", true))
}

/// Who is wanted belongs to the group from here on. In a new one so does the server that led an earlier one of that name.
pub(super) fn enlist(scene: &Scene<'_>) -> Option<Step> {
    let memory = &scene.seen.memory;
    let last = || {
        let led = scene.seen.claims.iter().filter(|(_, claim)| claim.turn.is_some());
        let (name, claim) = led.max_by_key(|(_, claim)| claim.turn)?;
        let place = claim.server.rsplit('-').next()?.parse().ok()?;
        let (server, claim) = (claim.server.clone(), Some(name.clone()));
        Some(Member { name: server, claim, place, ..Member::default() })
    };
    let last = if memory.has_begun || scene.wanted.shards.is_some() { None } else { last() };
    let mut crew = memory.crew.clone();
    for member in scene.wanted.members.iter().chain(&last) {
        if !crew.iter().any(|known| known.name == member.name) {
            crew.push(member.clone());
        }
    }
    (crew != memory.crew).then(|| Step::Remember(Memory { crew, ..memory.clone() }))
}

pub(super) fn make_claims(scene: &Scene<'_>) -> Option<Step> {
    let missing = scene.members().find(|member| {
        member.claim.as_ref().is_some_and(|claim| !scene.seen.claims.contains_key(claim))
    });
    missing.map(|member| Step::MakeClaim(member.clone()))
}

/// A pod that is made while the first one of a new version has not proved it is made as before: one bad pod is enough.
pub(super) fn make_pods(scene: &Scene<'_>) -> Option<Step> {
    let member = scene.members().find(|member| scene.pod(&member.name).is_none())?;
    let new = &scene.wanted.templates.of;
    let is_new = |name: &String, pod: &Pod| new.get(name) == Some(&pod.template);
    let former = scene.wanted.former.as_ref().map(|former| &former.of);
    let is_unproved = || {
        let mut pods = scene.manned();
        pods.any(|(member, pod)| {
            let is_changed = former.is_some_and(|of| of.get(&member.name) != new.get(&member.name));
            is_changed && is_new(&member.name, pod) && !Scene::is_whole(pod)
        })
    };
    let is_former = former.is_some() && (scene.is_refused() || is_unproved());
    Some(Step::MakePod { member: member.clone(), is_former })
}

/// Claims outlive the group: one that finds them knows by this who led last.
pub(super) fn mark_claims(scene: &Scene<'_>) -> Option<Step> {
    mark_claim(scene, scene.primary()?)
}

/// Notes that `primary` leads, if that is not known yet.
pub(super) fn mark_claim(scene: &Scene<'_>, primary: &str) -> Option<Step> {
    if scene.wanted.shards.is_some() {
        return None;
    }
    let member = scene.members().find(|member| member.name == primary)?;
    let claim = member.claim.as_ref()?;
    let mine = scene.seen.claims.get(claim)?.turn;
    let others = scene.seen.claims.iter().filter(|(name, _)| *name != claim);
    let latest = others.filter_map(|(_, claim)| claim.turn).max();
    let is_marked = mine.is_some() && mine > latest;
    let turn = latest.map_or(1, |turn| turn.saturating_add(1));
    (!is_marked).then(|| Step::MarkClaim { claim: claim.clone(), turn })
}

/// Claims grow; none can shrink, which a condition tells.
pub(super) fn grow_claims(scene: &Scene<'_>) -> Option<Step> {
    let bytes = scene.wanted.claim_bytes?;
    scene.members().find_map(|member| {
        let name = member.claim.as_ref()?;
        let claim = scene.seen.claims.get(name)?;
        (claim.bytes < bytes && claim.growth_error.is_none())
            .then(|| Step::GrowClaim { claim: name.clone(), bytes })
    })
}

pub(super) fn remove(name: &str, pod: &Pod, why: &str, is_forced: bool) -> Step {
    let (pod, uid) = (name.to_owned(), pod.uid.clone());
    Step::Remove { pod, uid, why: why.to_owned(), is_forced }
}
