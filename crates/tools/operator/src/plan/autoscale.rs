//! Adds and removes shards, one at a time, according to the memory use of all primaries together.
//!
//! The total decides, because another shard does not relieve a shard that is full because of one large slot.

use super::condition::{Condition, condition_if};
use super::{DesiredState, ObservedState, PlanContext, PlannerState, Step, Timeouts, WindowState};
use std::cmp::Ordering;

/// Returns the memory use and `maxmemory` of each primary, if the cluster is healthy and no resharding is in progress.
fn usage<'a>(cx: &PlanContext<'a>) -> Option<Vec<(&'a str, u64, u64)>> {
    // The slots of a passive region follow those of the active one.
    let is_stable = !cx.is_passive()
        && cx.unhealthy_reason(None).is_none()
        && cx.desired.shards == Some(cx.observed.memory.shards)
        && cx.observed.pods.len() == cx.desired.members.len();
    let primaries = cx.observed.pods.iter().filter(|(name, _)| cx.is_primary(name));
    let usage: Vec<_> = primaries
        .filter_map(|(name, pod)| {
            pod.view.as_ref().map(|view| (name.as_str(), view.memory.0, view.memory.1))
        })
        .collect();
    let is_complete = usage.len() == usize::from(cx.desired.shards?)
        && usage.iter().all(|(.., limit)| *limit > 0);
    (is_stable && is_complete).then_some(usage)
}

/// Returns `Greater` if the cluster needs another shard, `Less` if it can do with one fewer, and otherwise `Equal`.
pub fn pressure(desired: &DesiredState, observed: &ObservedState) -> Ordering {
    let cx = PlanContext { desired, observed, timeouts: &Timeouts::default() };
    let Some((limits, usage)) = desired.policies.autoscaling.zip(usage(&cx)) else {
        return Ordering::Equal;
    };
    let used: u128 = usage.iter().map(|(_, used, _)| u128::from(*used) * 100).sum();
    let allowed = usage
        .iter()
        .map(|(.., limit)| u128::from(*limit) * u128::from(limits.threshold_percent))
        .sum::<u128>();
    let count = usage.len() as u128;
    if used > allowed {
        Ordering::Greater
    } else if 3 * used * count < 2 * allowed * (count - 1) {
        Ordering::Less
    } else {
        Ordering::Equal
    }
}

/// Records another number of shards. The next round derives the members from it.
pub(super) fn scale(cx: &PlanContext<'_>) -> Option<Step> {
    let policies = &cx.desired.policies;
    let memory = &cx.observed.memory;
    let since = cx.observed.pressure_since;
    let save = |autoscaled_shards| {
        (autoscaled_shards != memory.autoscaled_shards)
            .then(|| Step::SaveState(PlannerState { autoscaled_shards, ..memory.clone() }))
    };
    let Some((limits, shards)) = policies.autoscaling.zip(cx.desired.shards) else {
        return save(0);
    };
    let is_closed = matches!(policies.window, WindowState::ClosedUntil(_));
    save(match pressure(cx.desired, cx.observed) {
        Ordering::Greater if since >= limits.up_after && shards < limits.shards_max => shards + 1,
        Ordering::Less
            if since >= limits.down_after && shards > limits.shards_min && !is_closed =>
        {
            shards - 1
        }
        _ => shards,
    })
}

/// Returns the `ScalingLimited` condition of an autoscaled group.
pub(super) fn condition(cx: &PlanContext<'_>) -> Option<Condition> {
    let limits = cx.desired.policies.autoscaling?;
    let percent = u64::from(limits.threshold_percent);
    let is_full = |(_, used, limit): &(&str, u64, u64)| *used > limit / 100 * percent;
    let (reason, message) = if pressure(cx.desired, cx.observed) == Ordering::Greater {
        let message = format!(
            "memory use is above {percent}%, and the cluster has its maximum number of shards"
        );
        ("MaxShards", (cx.desired.shards == Some(limits.shards_max)).then_some(message))
    } else {
        let message = usage(cx).unwrap_or_default().into_iter().find(is_full).map(|(name, ..)| {
            format!("only {name} uses more than {percent}% of its memory; look for large keys or hash tags on it")
        });
        ("UnevenShards", message)
    };
    Some(condition_if("ScalingLimited", reason, message))
}
