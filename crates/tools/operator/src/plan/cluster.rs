//! Forms a Redis Cluster and distributes its slots.
//!
//! All decisions are based on the nodes' views of each other and use node IDs, which are stable when addresses change.
//! Slots are assigned only when the cluster is created; after that, they are migrated between nodes.

use super::{PlanContext, PlannerState, Pod, RestorePhase, Stage, Step, View, lossless, restore};
use crate::group::Member;
use client::member::Member as Known;
use client::slots::{SLOTS, Slots};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The approximate number of keys in one slot migration. It limits how long their clients are blocked.
const KEYS_AT_ONCE: u64 = 5_000;

/// An operation on cluster nodes. Pods are identified by name, and nodes by ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterOperation {
    /// Assign unowned slots.
    AssignSlots {
        /// The pod.
        at: String,
        /// The configuration epoch to set if the node has none yet.
        epoch: u64,
        /// The first and last slot of each range.
        slots: Vec<(u16, u16)>,
    },
    /// Introduce nodes to each other.
    Meet {
        /// The pod that receives the command.
        at: String,
        /// The pods that it is not connected to.
        whom: Vec<String>,
    },
    /// Replicate from a primary.
    Replicate {
        /// The pod.
        at: String,
        /// The primary.
        primary: String,
    },
    /// Make a replica an empty primary.
    Detach {
        /// The pod.
        at: String,
    },
    /// Migrate slots to another node.
    MigrateSlots {
        /// The source pod.
        from: String,
        /// The target node.
        to: String,
        /// The first and last slot of each range.
        slots: Vec<(u16, u16)>,
    },
    /// Promote a replica without an election, because its primary no longer exists.
    TakeOver {
        /// The pod.
        at: String,
    },
    /// Forget a node that is permanently gone.
    Forget {
        /// The pods that still list the node.
        at: Vec<String>,
        /// The node.
        id: String,
    },
}

/// A pod whose server responds.
#[derive(Clone, Copy)]
struct Node<'a> {
    name: &'a str,
    view: &'a View,
    /// The member, or `None` if the pod is being removed by a scale-down.
    member: Option<&'a Member>,
}

impl Node<'_> {
    fn slots(&self) -> usize {
        self.view.me.slots.len()
    }

    /// Returns the shard that the pod's name implies.
    fn shard(&self) -> Option<u16> {
        self.member.map(|member| member.shard)
    }
}

struct Cluster<'a> {
    cx: &'a PlanContext<'a>,
    /// The desired number of primaries.
    shards: usize,
    /// The nodes in member order, followed by those that are being removed.
    nodes: Vec<Node<'a>>,
    /// The node with the most complete view of the cluster.
    hub: Node<'a>,
}

pub(super) fn arrange(cx: &PlanContext<'_>) -> Option<Step> {
    let shards = usize::from(cx.desired.shards?);
    let desired = cx.member_pods().filter(|(member, _)| cx.is_desired(&member.name));
    let desired = desired.filter_map(|(member, pod)| node(&member.name, pod, Some(member)));
    let others = cx.observed.pods.iter().filter(|(name, _)| !cx.is_desired(name));
    let others = others.filter_map(|(name, pod)| node(name, pod, None));
    let nodes: Vec<Node<'_>> = desired.chain(others).collect();
    let known =
        |node: &Node<'_>| node.view.all().map(|member| member.slots.len().max(1)).sum::<usize>();
    let hub = *nodes.iter().rev().max_by_key(|node| known(node))?;
    let cluster = Cluster { cx, shards, nodes, hub };
    let rules = [
        Cluster::begin,
        Cluster::take_over,
        Cluster::meet,
        Cluster::forget_erased,
        Cluster::agree,
        Cluster::remember,
        Cluster::forget,
        Cluster::reassign_slots,
        Cluster::switch_over,
        Cluster::detach,
        Cluster::follow,
        Cluster::change_voters,
        Cluster::rebalance,
    ];
    rules.iter().find_map(|rule| rule(&cluster))
}

fn node<'a>(name: &'a str, pod: &'a Pod, member: Option<&'a Member>) -> Option<Node<'a>> {
    let view = pod.view.as_ref().filter(|_| pod.stage != Stage::Terminating)?;
    Some(Node { name, view, member })
}

impl<'a> Cluster<'a> {
    /// In a new cluster, assigns each initial primary the unowned slots of its share before the nodes meet. All nodes
    /// must respond, because a missing one may belong to a cluster that has data. A cluster whose data was lost with
    /// its pods is created again.
    fn begin(&self) -> Option<Step> {
        let memory = &self.cx.observed.memory;
        if memory.has_begun {
            let has_slots = self.nodes.iter().any(|node| !owners(node.view).is_empty());
            let is_lost = !has_slots && !self.cx.keeps_data() && self.silent().is_none();
            return is_lost
                .then(|| Step::SaveState(PlannerState { has_begun: false, ..memory.clone() }));
        }
        // Nodes keep the slots from an earlier cluster, or from the topology with which this one started.
        let known = self.nodes.iter().flat_map(|node| node.view.all());
        let taken: Slots = known.flat_map(|known| known.slots.iter()).collect();
        let free = |(first, last): (u16, u16)| -> Slots {
            (first..=last).filter(|slot| !taken.contains(*slot)).collect()
        };
        let firsts = self.cx.desired.members.iter().take(self.shards);
        let shares = firsts.zip(shares(self.shards)).map(|(member, share)| (member, free(share)));
        let (place, (member, slots)) =
            shares.enumerate().find(|(_, (_, slots))| !slots.is_empty())?;
        if let Some(silent) = self.silent() {
            return Some(Step::Wait(format!(
                "waiting for {silent} to respond before creating the cluster"
            )));
        }
        let epoch = u64::try_from(place).unwrap_or_default() + 1;
        // In an existing cluster, the member may be a replica.
        let is_primary = |node: &&Node<'_>| node.member.is_some() && !node.view.me.is_replica();
        let mut primaries = self.nodes.iter().filter(is_primary);
        let at = primaries.clone().find(|node| node.name == member.name).or(primaries.next())?;
        let order =
            ClusterOperation::AssignSlots { at: at.name.to_owned(), epoch, slots: slots.ranges() };
        Some(Step::Cluster(order))
    }

    /// Returns a member that does not respond.
    fn silent(&self) -> Option<&'a str> {
        let responds = |name: &str| self.nodes.iter().any(|node| node.name == name);
        let mut members = self.cx.members();
        members.find(|member| !responds(&member.name)).map(|member| member.name.as_str())
    }

    /// Promotes the best replica of a primary that no longer exists, if too few primaries remain for an election. No node
    /// can contest that, because every pod either responds with another ID or has no server.
    fn take_over(&self) -> Option<Step> {
        let cx = self.cx;
        let responds = |name: &str| self.nodes.iter().any(|node| node.name == name);
        // A volume may have the newest data, so its pod gets the time to start.
        let is_vacant = |pod: &Pod| {
            let is_unplaced = pod.unschedulable.is_some() && pod.since >= cx.timeouts.stuck;
            !pod.has_started && pod.report.is_none() && (pod.claim.is_none() || is_unplaced)
        };
        let is_settled = cx.members().all(|member| cx.pod(&member.name).is_some())
            && cx.observed.pods.iter().all(|(name, pod)| responds(name) || is_vacant(pod));
        let is_lossless = cx.observed.pods.keys().any(|name| cx.lossless(name).is_some());
        if !is_settled || is_lossless {
            return None;
        }
        let exists = |known: &Known| self.nodes.iter().any(|node| node.view.me.id == known.id);
        let is_orphan = |node: &&Node<'_>| {
            let primary = node.view.me.primary.as_ref().and_then(|id| node.view.of(id));
            let is_gone = primary.is_some_and(|known| {
                let is_failing = ["fail", "fail?", "noaddr"].iter().any(|one| known.has_flag(one));
                is_failing && !known.slots.is_empty() && !exists(known)
            });
            let owners = || node.view.all().filter(|known| !known.slots.is_empty());
            is_gone && 2 * owners().filter(|known| exists(known)).count() <= owners().count()
        };
        let offset = |node: &Node<'_>| {
            let pod = cx.pod(node.name).filter(|pod| pod.may_have_data())?;
            Some(pod.report.as_ref()?.offset)
        };
        // The replica with the highest offset of all also has the highest one of its shard.
        let orphans = self.nodes.iter().filter(is_orphan);
        let (_, at) = orphans.filter_map(|node| Some((offset(node)?, node.name))).max()?;
        Some(Step::Cluster(ClusterOperation::TakeOver { at: at.to_owned() }))
    }

    /// Introduces nodes that never met, that changed address while no other node was running, or that were forgotten
    /// while they were down and still list the others.
    fn meet(&self) -> Option<Step> {
        let hub = &self.hub.view.me.id;
        let is_known = |node: &&Node<'_>| {
            let id = &node.view.me.id;
            let is_linked = self.hub.view.of(id).is_some_and(|known| known.is_linked);
            id == hub || is_linked && node.view.of(hub).is_some()
        };
        let belongs = |node: &&Node<'_>| node.member.is_some() || node.slots() > 0;
        let unknown_nodes = self.nodes.iter().filter(belongs).filter(|node| !is_known(node));
        let whom: Vec<String> = unknown_nodes.map(|node| node.name.to_owned()).collect();
        let at = self.hub.name.to_owned();
        (!whom.is_empty()).then_some(Step::Cluster(ClusterOperation::Meet { at, whom }))
    }

    /// Waits until all nodes agree on the slots, which the later rules depend on.
    fn agree(&self) -> Option<Step> {
        let hubs = owners(self.hub.view);
        let mut members = self.nodes.iter().filter(|node| node.member.is_some());
        let other = members.find(|node| owners(node.view) != hubs)?;
        let wait = format!("{} and {} do not yet agree on the slots", self.hub.name, other.name);
        Some(Step::Wait(wait))
    }

    /// Records that the cluster has been created. After that, the initial slot assignment never runs again.
    fn remember(&self) -> Option<Step> {
        let memory = &self.cx.observed.memory;
        let owners = self.hub.view.all().filter(|node| !node.slots.is_empty());
        let (count, slots) =
            owners.fold((0, 0), |(count, slots), node| (count + 1, slots + node.slots.len()));
        if memory.has_begun || slots != usize::from(SLOTS) {
            return None;
        }
        let mut memory = PlannerState { has_begun: true, shards: count, ..memory.clone() };
        if self.cx.desired.restore.is_some() && memory.restoring == RestorePhase::NotYet {
            // Every node must respond, to confirm that none has data.
            if let Some(silent) = self.silent() {
                return Some(Step::Wait(format!(
                    "waiting for {silent} to respond before restoring the backup"
                )));
            }
            if let Some(obstacle) = restore::obstacle(self.cx) {
                return Some(Step::Wait(obstacle));
            }
            memory.restoring = RestorePhase::Begun;
        }
        Some(Step::SaveState(memory))
    }

    /// Forgets the nodes whose data was lost with their pods. Their successors never learn their slots, so the nodes cannot
    /// agree before that.
    fn forget_erased(&self) -> Option<Step> {
        self.forget().filter(|_| !self.cx.keeps_data())
    }

    /// Forgets nodes that no longer exist. A node whose volume was lost returns with a new ID, and a removed pod never
    /// returns. The old IDs remain in every node's table until all nodes receive `CLUSTER FORGET`.
    fn forget(&self) -> Option<Step> {
        let answering = self.cx.observed.pods.len() == self.nodes.len();
        if !answering || self.silent().is_some() {
            return None;
        }
        let is_gone = |known: &Known| {
            // No majority may be left to confirm the failure of an erased primary.
            let is_erased =
                known.has_flag("fail?") && !known.slots.is_empty() && !self.cx.keeps_data();
            let has_failed = known.has_flag("fail") || known.has_flag("noaddr") || is_erased;
            has_failed && !self.nodes.iter().any(|node| node.view.me.id == known.id)
        };
        let follows =
            |id: &String| self.nodes.iter().any(|node| node.view.me.primary.as_ref() == Some(id));
        let is_lost = |known: &Known| known.slots.is_empty() || !self.cx.keeps_data();
        let views = self.nodes.iter().flat_map(|node| node.view.all());
        let mut gone_nodes =
            views.filter(|known| is_gone(known) && is_lost(known) && !follows(&known.id));
        let id = gone_nodes.next()?.id.clone();
        let knowing = self.nodes.iter().filter(|node| node.view.of(&id).is_some());
        let at = knowing.map(|node| node.name.to_owned()).collect();
        Some(Step::Cluster(ClusterOperation::Forget { at, id }))
    }

    /// Reassigns the slots of a forgotten node whose data was stored only in its pod.
    fn reassign_slots(&self) -> Option<Step> {
        if self.cx.keeps_data() || !self.cx.observed.memory.has_begun || self.silent().is_some() {
            return None;
        }
        let free: Slots = (0..SLOTS).filter(|slot| owner(self.hub.view, *slot).is_none()).collect();
        let primaries =
            self.nodes.iter().filter(|node| node.member.is_some() && !node.view.me.is_replica());
        let node = primaries.min_by_key(|node| node.slots()).filter(|_| !free.is_empty())?;
        let order = ClusterOperation::AssignSlots {
            at: node.name.to_owned(),
            epoch: 0,
            slots: free.ranges(),
        };
        Some(Step::Cluster(order))
    }

    /// Switches over from a primary that is being removed to a remaining replica, if the shard is still needed.
    fn switch_over(&self) -> Option<Step> {
        let owners = self.nodes.iter().filter(|node| node.slots() > 0);
        let (staying, leaving): (Vec<&Node<'_>>, Vec<&Node<'_>>) =
            owners.partition(|node| node.member.is_some());
        if staying.len() >= self.shards {
            return None;
        }
        let node = leaving.iter().find(|node| self.cx.failover_target(node.name).is_some())?;
        Some(self.cx.switch_over(node.name, "the group is scaling down"))
    }

    fn desired(&self) -> impl Iterator<Item = &Node<'a>> {
        self.nodes.iter().filter(|node| node.member.is_some())
    }

    /// Returns whether all members respond and together serve all slots.
    fn is_complete(&self) -> bool {
        self.nodes.iter().map(Node::slots).sum::<usize>() == usize::from(SLOTS)
            && self.silent().is_none()
    }

    /// Returns the desired replicas of a node.
    fn replicas(&self, primary: &Node<'_>) -> Vec<&Node<'a>> {
        self.desired()
            .filter(|node| node.view.me.primary.as_ref() == Some(&primary.view.me.id))
            .collect()
    }

    /// Returns the desired primaries: those that own slots, plus as many empty ones as are needed. A second one with the
    /// same shard in its name is chosen only if no other pod can still start.
    fn primaries(&self) -> Vec<Node<'a>> {
        let mut primaries: Vec<Node<'a>> =
            self.desired().filter(|node| node.slots() > 0).copied().collect();
        let mut others = Vec::new();
        for node in self.desired().filter(|node| node.slots() == 0 && !node.view.me.is_replica()) {
            let is_first = primaries.iter().all(|primary| primary.shard() != node.shard());
            if is_first { &mut primaries } else { &mut others }.push(*node);
        }
        if self.silent().is_none() {
            primaries.append(&mut others);
        }
        primaries.truncate(self.shards);
        primaries
    }

    /// Returns the replicas that no shard needs: those of a shard with too many servers, and those without a primary.
    ///
    /// A node that gives up its last slot becomes a replica of the new owner, and returns as one from its retained volume.
    fn spare_replicas(&self) -> Vec<&Node<'a>> {
        let is_complete = self.is_complete();
        let is_spare = |node: &&Node<'a>| {
            let Some(id) = &node.view.me.primary else { return false };
            self.nodes.iter().find(|other| other.view.me.id == *id).map_or(is_complete, |primary| {
                let servers = self.replicas(primary).len() + usize::from(primary.member.is_some());
                servers > usize::from(self.cx.desired.replicas) + 1
            })
        };
        self.desired()
            .filter(is_spare)
            .filter(|node| lossless::listed(self.cx, node.name).is_none())
            .collect()
    }

    /// Makes a spare replica the primary of a missing shard. That discards its copy of the data.
    fn detach(&self) -> Option<Step> {
        let primaries = self.primaries();
        if primaries.len() >= self.shards || !self.is_complete() {
            return None;
        }
        let has_primary =
            |node: &&Node<'_>| primaries.iter().any(|primary| primary.shard() == node.shard());
        let node = self.spare_replicas().into_iter().min_by_key(has_primary)?;
        Some(Step::Cluster(ClusterOperation::Detach { at: node.name.to_owned() }))
    }

    /// Makes the other nodes replicas. Each goes to the primary of its own shard if that needs one, because their pods
    /// avoid each other's nodes, and otherwise to the primary with the fewest replicas.
    fn follow(&self) -> Option<Step> {
        // A voter cannot move to another shard, so the first choice must not depend on which pods have started.
        if self.cx.desired.is_lossless && self.silent().is_some() {
            return None;
        }
        let primaries = self.primaries();
        let is_needy = |primary: &Node<'_>| {
            self.replicas(primary).len() < usize::from(self.cx.desired.replicas)
        };
        let is_home = |node: &Node<'_>, primary: &Node<'_>| {
            primary.shard() == node.shard() && is_needy(primary)
        };
        let is_idle = |node: &&Node<'_>| {
            node.slots() == 0
                && !node.view.me.is_replica()
                && primaries.iter().all(|primary| primary.name != node.name)
        };
        let mut nodes: Vec<&Node<'_>> = self.desired().filter(is_idle).collect();
        if nodes.is_empty() && primaries.iter().any(is_needy) {
            nodes = self.spare_replicas();
        }
        let node = nodes
            .into_iter()
            .min_by_key(|node| !primaries.iter().any(|primary| is_home(node, primary)))?;
        let primary = primaries
            .iter()
            .min_by_key(|primary| (!is_home(node, primary), self.replicas(primary).len()))?;
        let order = ClusterOperation::Replicate {
            at: node.name.to_owned(),
            primary: primary.view.me.id.clone(),
        };
        Some(Step::Cluster(order))
    }

    fn change_voters(&self) -> Option<Step> {
        lossless::arrange(self.cx)
    }

    /// Migrates slots off nodes that are being removed, and rebalances when the number of primaries has changed. A
    /// manual slot distribution is otherwise preserved, but not that of a change that was reverted halfway.
    fn rebalance(&self) -> Option<Step> {
        let memory = &self.cx.observed.memory;
        let primaries = self.primaries();
        if primaries.len() < self.shards || !memory.has_begun {
            return None;
        }
        if let Some(node) = self.nodes.iter().find(|node| node.view.is_moving) {
            return Some(Step::Wait(format!("a slot migration is in progress on {}", node.name)));
        }
        let is_primary =
            |node: &Node<'_>| primaries.iter().any(|primary| primary.name == node.name);
        let leaving = self.nodes.iter().find(|node| node.slots() > 0 && !is_primary(node));
        if self.cx.is_passive() {
            // The slots follow those of the active region.
            let wait = |node: &Node<'_>| {
                format!("waiting for the source to migrate the slots of {}", node.name)
            };
            return leaving.map(|node| Step::Wait(wait(node)));
        }
        let has_empty_shard = primaries.iter().any(|node| node.slots() == 0) && self.is_complete();
        let is_shared_out =
            usize::from(memory.shards) == self.shards && !memory.is_rebalancing && !has_empty_shard;
        let largest = primaries.iter().max_by_key(|node| (node.slots(), Reverse(node.name)));
        let from = leaving.or(largest.filter(|_| !is_shared_out))?;
        let to = primaries.iter().min_by_key(|node| (node.slots(), node.name))?;
        if leaving.is_none() && from.slots() <= to.slots() + 1 {
            let shards = u16::try_from(self.shards).unwrap_or(SLOTS);
            let memory = PlannerState { shards, is_rebalancing: false, ..memory.clone() };
            return Some(Step::SaveState(memory));
        }
        if !memory.is_rebalancing {
            return Some(Step::SaveState(PlannerState { is_rebalancing: true, ..memory.clone() }));
        }
        if let Some(name) =
            [from.name, to.name].into_iter().find(|name| !lossless::has_desired_mode(self.cx, name))
        {
            return Some(Step::Wait(format!(
                "slots migrate once the shard of {name} has changed its replication mode"
            )));
        }
        let slots = usize::from(SLOTS);
        let keeps = if leaving.is_some() { 0 } else { slots / self.shards };
        let needed = slots.div_ceil(self.shards).saturating_sub(to.slots()).max(1);
        let count = (from.slots() - keeps).min(needed).min(portion(from));
        let slots: Slots = from.view.me.slots.iter().take(count).collect();
        let (from, to) = (from.name.to_owned(), to.view.me.id.clone());
        Some(Step::Cluster(ClusterOperation::MigrateSlots { from, to, slots: slots.ranges() }))
    }
}

/// Returns how many of a node's slots contain about [`KEYS_AT_ONCE`] keys.
fn portion(node: &Node<'_>) -> usize {
    let slots = u64::try_from(node.slots()).unwrap_or(u64::MAX);
    let count = KEYS_AT_ONCE.saturating_mul(slots) / node.view.keys.max(1);
    usize::try_from(count).unwrap_or(usize::MAX).max(1)
}

/// Returns the slots of each node, according to `view`.
fn owners(view: &View) -> BTreeMap<&str, &Slots> {
    let owners = view.all().filter(|known| !known.slots.is_empty());
    owners.map(|known| (known.id.as_str(), &known.slots)).collect()
}

/// Returns the owner of a slot, according to `view`.
fn owner(view: &View, slot: u16) -> Option<&Known> {
    view.all().find(|known| known.slots.contains(slot))
}

/// Returns the first and last slot of each of `count` equal ranges.
fn shares(count: usize) -> impl Iterator<Item = (u16, u16)> {
    // Round to the nearest slot, as other cluster tools do.
    let start = move |index: usize| {
        let slot = (2 * usize::from(SLOTS) * index + count) / (2 * count.max(1));
        u16::try_from(slot).unwrap_or(SLOTS)
    };
    (0..count).map(move |index| (start(index), start(index + 1).saturating_sub(1)))
}
