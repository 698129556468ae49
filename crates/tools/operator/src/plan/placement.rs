//! Spreads the primaries of a cluster over zones and nodes, and labels each pod with the shard that it serves.
//!
//! An election needs a majority of the primaries, so no zone or node may have half of them, wherever the replicas are.
//! Disruption budgets select pods by the shard label, which must therefore follow a replica that moves to another shard.

use super::condition::Condition;
use super::{PlacementState, PlanContext, PlannerState, Pod, Step, WindowState};
use crate::group::Member;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A replica counts as stalled if it has received nothing for this long, although it is [`STALLED_BYTES`] behind.
const STALLED_SECONDS: u64 = 3;
/// More than the periodic pings of an idle primary.
const STALLED_BYTES: u64 = 1024;

/// A desired server and its pod.
pub(super) type Server<'a> = (&'a Member, &'a Pod);

/// A primary and its healthy replicas.
pub(super) struct Shard<'a> {
    pub(super) primary: Server<'a>,
    pub(super) replicas: Vec<Server<'a>>,
}

/// Returns the zone or the node of a pod.
type FailureDomain = fn(&Pod) -> Option<&str>;
const ZONE: FailureDomain = |pod| pod.zone.as_deref();
const NODE: FailureDomain = |pod| pod.node.as_deref();

impl<'a> Shard<'a> {
    /// Returns the primary, followed by the replicas.
    pub(super) fn servers(&self) -> impl Iterator<Item = Server<'a>> {
        [self.primary].into_iter().chain(self.replicas.iter().copied())
    }
}

/// Returns the shards that have a primary.
pub(super) fn shards<'a>(cx: &PlanContext<'a>) -> Vec<Shard<'a>> {
    let servers =
        cx.member_pods().filter(|(member, pod)| cx.is_desired(&member.name) && !pod.is_witness);
    let (primaries, others): (Vec<Server<'a>>, Vec<Server<'a>>) =
        servers.partition(|(member, _)| cx.is_primary(&member.name));
    let replicates = |pod: &Pod, primary: &Pod| match (&pod.view, &primary.view) {
        (Some(view), Some(primary)) => view.me.primary.as_ref() == Some(&primary.me.id),
        _ => cx.desired.shards.is_none(),
    };
    let shard = |primary: Server<'a>| {
        let replicas =
            others.iter().filter(|(_, pod)| pod.is_healthy() && replicates(pod, primary.1));
        Shard { primary, replicas: replicas.copied().collect() }
    };
    primaries.into_iter().map(shard).collect()
}

/// Returns the shards of a cluster that is healthy and has the desired size.
fn stable_shards<'a>(cx: &PlanContext<'a>) -> Option<Vec<Shard<'a>>> {
    let count = usize::from(cx.desired.shards?);
    Some(shards(cx)).filter(|shards| shards.len() == count && cx.unhealthy_reason(None).is_none())
}

/// Records the shard that each pod serves, and updates its label. A shard retains a number that one of its pods has.
pub(super) fn label(cx: &PlanContext<'_>) -> Option<Step> {
    let shards = stable_shards(cx)?;
    let memory = &cx.observed.memory;
    let number_of = |member: &Member| {
        memory.placement.shards.get(&member.name).copied().unwrap_or(member.shard)
    };
    let mut unused: BTreeSet<u16> = (0..cx.desired.shards?).collect();
    let mut exceptions = BTreeMap::new();
    for shard in &shards {
        let retained = shard.servers().find_map(|(member, _)| unused.take(&number_of(member)));
        let number = retained.or_else(|| unused.pop_last())?;
        let moved = shard.servers().filter(|(member, _)| member.shard != number);
        exceptions.extend(moved.map(|(member, _)| (member.name.clone(), number)));
    }
    if exceptions != memory.placement.shards {
        let placement = PlacementState { shards: exceptions, ..memory.placement.clone() };
        return Some(Step::SaveState(PlannerState { placement, ..memory.clone() }));
    }
    let (member, _) = shards
        .iter()
        .flat_map(Shard::servers)
        .find(|(member, pod)| pod.shard != number_of(member))?;
    Some(Step::LabelShard { pod: member.name.clone(), shard: number_of(member) })
}

/// Balances the primaries over the zones of the manifest, and then over the nodes. An imbalance that does not endanger the
/// majority is corrected only for nodes, and not outside the maintenance window.
pub(super) fn balance(cx: &PlanContext<'_>) -> Option<Step> {
    let shards = stable_shards(cx)?;
    let policies = &cx.desired.policies;
    if policies.has_zones
        && critical(&shards, ZONE).is_some()
        && let Some(step) = relieve(&shards, "zone", ZONE, |_, _| true)
    {
        return Some(step);
    }
    if matches!(policies.window, WindowState::ClosedUntil(_)) {
        critical(&shards, NODE)?;
    }
    let promoted = cx.observed.memory.placement.promoted.as_ref();
    // A switchover to another zone could revert the balancing of the zones.
    relieve(&shards, "node", NODE, |from, to| {
        Some(&from.uid) != promoted && (!policies.has_zones || from.zone == to.zone)
    })
}

/// Returns the number of primaries in each zone or on each node.
fn counts<'a>(shards: &[Shard<'a>], domain: FailureDomain) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for name in shards.iter().filter_map(|shard| domain(shard.primary.1)) {
        *counts.entry(name).or_default() += 1;
    }
    counts
}

/// Returns a zone or node that has at least half of the primaries, and their number.
fn critical<'a>(shards: &[Shard<'a>], domain: FailureDomain) -> Option<(&'a str, usize)> {
    counts(shards, domain).into_iter().find(|(_, count)| 2 * count >= shards.len())
}

/// Moves one primary towards a zone or node that has at least 2 fewer than the fullest ones.
///
/// Those may have no shard with a replica there, so this searches for the shortest chain of switchovers and performs its
/// last one. That shortens the chain for the next round.
fn relieve(
    shards: &[Shard<'_>],
    noun: &str,
    domain: FailureDomain,
    is_allowed: impl Fn(&Pod, &Pod) -> bool,
) -> Option<Step> {
    let counts = counts(shards, domain);
    let most = *counts.values().max()?;
    let mut reached: BTreeSet<&str> =
        counts.iter().filter(|(_, count)| **count == most).map(|(name, _)| *name).collect();
    let mut queue: VecDeque<(&str, &str)> = reached.iter().map(|name| (*name, *name)).collect();
    while let Some((fullest, source)) = queue.pop_front() {
        for Shard { primary: (from, primary), replicas } in
            shards.iter().filter(|shard| domain(shard.primary.1) == Some(source))
        {
            let eligible = replicas.iter().filter(|(_, pod)| {
                pod.can_take_over() && !pod.is_leaving_node && is_allowed(primary, pod)
            });
            for (to, target) in eligible.filter_map(|(member, pod)| Some((member, domain(pod)?))) {
                if counts.get(target).copied().unwrap_or(0) + 2 <= most {
                    let why =
                        format!("{noun} {fullest} has {most} of the {} primaries", shards.len());
                    return Some(Step::Switchover {
                        from: from.name.clone(),
                        to: to.name.clone(),
                        why,
                    });
                }
                queue.extend(reached.insert(target).then_some((fullest, target)));
            }
        }
    }
    None
}

/// Returns the `NodeRedundant` condition, unless the group holds no elections.
pub(super) fn condition(cx: &PlanContext<'_>) -> Option<Condition> {
    let (holds, reason, message) = match weakness(cx) {
        Some(weakness) => (false, "NodeIsCritical", weakness),
        None => (true, "Spread", "the group survives the loss of any one node".to_owned()),
    };
    cx.desired.follows.is_none().then_some(Condition {
        kind: "NodeRedundant",
        holds,
        reason,
        message,
    })
}

/// Returns whether a link is up but delivers nothing, as during a partition and until TCP retransmits after it.
fn is_stalled(replica: &Pod, primary: &Pod) -> bool {
    replica.report.as_ref().zip(primary.report.as_ref()).is_some_and(|(replica, primary)| {
        replica.lag >= STALLED_SECONDS
            && primary.offset.saturating_sub(replica.offset) > STALLED_BYTES
    })
}

fn weakness(cx: &PlanContext<'_>) -> Option<String> {
    let shards = shards(cx);
    if shards.len() < usize::from(cx.desired.shards.unwrap_or(1)) {
        return Some("a shard has no primary".to_owned());
    }
    if let Some(weakness) = shards.iter().find_map(missing_successor) {
        return Some(weakness);
    }
    if cx.desired.shards.is_some() {
        let (node, count) = critical(&shards, NODE)?;
        return Some(format!("node {node} has {count} of the {} primaries", shards.len()));
    }
    // A sentinel votes whether or not its pod is ready.
    let running = cx.member_pods().filter(|(_, pod)| pod.report.is_some() && pod.can_serve());
    let (isolated, voting): (Vec<Server<'_>>, Vec<Server<'_>>) =
        running.partition(|(_, pod)| pod.obstacle(|all| &all.election).is_some());
    let nodes = || voting.iter().filter_map(|(_, pod)| NODE(pod));
    let is_critical =
        |node: &&str| 2 * nodes().filter(|other| other != node).count() <= cx.members().count();
    let critical = nodes().find(is_critical);
    let cause = isolated.iter().find_map(|(member, pod)| {
        Some(format!("{}: {}", member.name, pod.obstacle(|all| &all.election)?))
    });
    cause
        .filter(|_| critical.is_some() || voting.is_empty())
        .or_else(|| Some(format!("the sentinels have no majority without node {}", critical?)))
}

/// Describes why no replica of `shard` would replace its primary after the loss of its node.
fn missing_successor(shard: &Shard<'_>) -> Option<String> {
    let (member, primary) = shard.primary;
    let replicas = shard.replicas.iter().map(|(_, pod)| *pod);
    let current = replicas.filter(|pod| pod.node != primary.node && !is_stalled(pod, primary));
    let obstacles: Option<Vec<&String>> = current
        .map(|pod| pod.obstacle(|all| &all.storage).or(pod.obstacle(|all| &all.promotion)))
        .collect();
    Some(match obstacles?.first() {
        Some(obstacle) => format!("no replica can replace {}: {obstacle}", member.name),
        None => format!("{} has no replica on another node that receives its writes", member.name),
    })
}
