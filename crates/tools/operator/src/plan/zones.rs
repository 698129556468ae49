//! Reports whether a group survives the loss of an availability zone.

use super::PlanContext;
use super::condition::Condition;
use super::placement::shards;
use client::zones::Layout;

/// Returns the `ZoneRedundant` condition, unless neither the manifest nor the nodes specify zones.
pub(super) fn condition(cx: &PlanContext<'_>) -> Option<Condition> {
    if !cx.desired.policies.has_zones && cx.observed.pods.values().all(|pod| pod.zone.is_none()) {
        return None;
    }
    let (holds, reason, message) = match weakness(cx) {
        Some(weakness) => (false, "ZoneIsCritical", weakness),
        None => (true, "Spread", "the group survives the loss of any one zone".to_owned()),
    };
    Some(Condition { kind: "ZoneRedundant", holds, reason, message })
}

fn weakness(cx: &PlanContext<'_>) -> Option<String> {
    for (member, pod) in cx.member_pods() {
        if let Some(reason) = &pod.unschedulable {
            let hint = if member.claim.is_some() {
                " (an existing volume binds a pod to its zone)"
            } else {
                ""
            };
            return Some(format!("{} cannot be scheduled{hint}: {reason}", member.name));
        }
        if pod.zone.is_none() {
            return Some(format!("the zone of {} is unknown", member.name));
        }
    }
    let shards = shards(cx);
    if cx.desired.follows.is_none() && shards.len() < usize::from(cx.desired.shards.unwrap_or(1)) {
        return Some("a shard has no primary".to_owned());
    }
    let (voters, voter_noun) = if cx.desired.shards.is_some() {
        (shards.iter().filter_map(|shard| shard.primary.1.zone.as_deref()).collect(), "primaries")
    } else {
        // A group that replicates from another group holds no elections.
        let pods = cx.member_pods().filter(|_| cx.desired.follows.is_none());
        (pods.filter_map(|(_, pod)| pod.zone.as_deref()).collect(), "sentinels")
    };
    let mut shards: Vec<(String, Vec<&str>)> = shards
        .iter()
        .map(|shard| {
            (
                shard.primary.0.name.clone(),
                shard.servers().filter_map(|(_, pod)| pod.zone.as_deref()).collect(),
            )
        })
        .collect();
    if cx.desired.follows.is_some() {
        shards = vec![(
            "the group".to_owned(),
            cx.member_pods().filter_map(|(_, pod)| pod.zone.as_deref()).collect(),
        )];
    }
    Layout { shards, voters, voter_noun }.weakness()
}
