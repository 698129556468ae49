//! Assigns roles in a new cluster so that the failure of one host loses as few copies of the same data as possible.
//!
//! Primaries and then replicas are assigned to hosts round-robin. Replicas are then swapped as long as that improves
//! the plan. A replica on its primary's host is the worst case, followed by two replicas of one primary on the same
//! host.

use super::nodes::NodeIndex;
use client::slots::SLOTS;

/// The cost of a replica on its primary's host. A pair of replicas on one host costs 1.
const WITH_PRIMARY: usize = 10_000;

/// The role of each node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// Primaries with their first and last slot.
    pub(super) primaries: Vec<(NodeIndex, u16, u16)>,
    /// Replicas, each with its primary.
    pub(super) replicas: Vec<(NodeIndex, NodeIndex)>,
    /// The number of replicas beyond the requested count, made from leftover nodes.
    pub(super) extra: usize,
}

/// The worst anti-affinity violation in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AntiAffinity {
    /// No host has two copies of the same data.
    Perfect,
    /// A host has several replicas of one primary.
    ReplicasTogether,
    /// A host has a primary and one of its replicas.
    WithPrimary,
}

/// Plans a cluster of nodes on these hosts. Returns `None` if there would be fewer than 3 primaries.
pub(super) fn plan(hosts: &[&str], replicas: usize) -> Option<Plan> {
    let mut nodes = interleaved(hosts);
    let count = hosts.len() / replicas.saturating_add(1);
    if count < 3 {
        return None;
    }
    let mut free = nodes.split_off(count);
    if !free.is_empty() {
        // The next node in round-robin order is often on the host of the first primary.
        free.rotate_left(1);
    }
    let mut plan = Plan { primaries: with_slots(&nodes), replicas: Vec::new(), extra: 0 };
    let wanted = nodes.iter().flat_map(|primary| std::iter::repeat_n(*primary, replicas));
    for primary in wanted {
        plan.replicas.extend(next_for(hosts, primary, &mut free));
    }
    plan.extra = free.len();
    for primary in nodes.iter().copied().cycle().take(plan.extra) {
        plan.replicas.extend(next_for(hosts, primary, &mut free));
    }
    Some(plan)
}

/// Returns all nodes, ordered round-robin by host.
fn interleaved(hosts: &[&str]) -> Vec<NodeIndex> {
    let round = |node_index: NodeIndex| {
        hosts[..node_index].iter().filter(|host| **host == hosts[node_index]).count()
    };
    let first = |node_index: NodeIndex| hosts.iter().position(|host| *host == hosts[node_index]);
    let mut nodes: Vec<NodeIndex> = (0..hosts.len()).collect();
    nodes.sort_by_key(|node_index| (round(*node_index), first(*node_index)));
    nodes
}

fn with_slots(nodes: &[NodeIndex]) -> Vec<(NodeIndex, u16, u16)> {
    let count = nodes.len();
    // Rounded to the nearest.
    let end = |index: usize| (2 * usize::from(SLOTS) * index + count) / (2 * count);
    let slot = |slot: usize| u16::try_from(slot).unwrap_or(SLOTS);
    let rows = nodes.iter().enumerate();
    rows.map(|(index, node_index)| (*node_index, slot(end(index)), slot(end(index + 1) - 1)))
        .collect()
}

/// Takes the next free node as a replica, preferring a host other than the primary's.
fn next_for(
    hosts: &[&str],
    primary: NodeIndex,
    free: &mut Vec<NodeIndex>,
) -> Option<(NodeIndex, NodeIndex)> {
    let elsewhere = free.iter().position(|node_index| hosts[*node_index] != hosts[primary]);
    (!free.is_empty()).then(|| (free.remove(elsewhere.unwrap_or(0)), primary))
}

impl Plan {
    /// Returns the worst anti-affinity violation in the plan.
    pub(super) fn anti_affinity(&self, hosts: &[&str]) -> AntiAffinity {
        let cost = self.primaries.iter().map(|(primary, ..)| self.cost(hosts, *primary)).sum();
        match cost {
            0 => AntiAffinity::Perfect,
            1..WITH_PRIMARY => AntiAffinity::ReplicasTogether,
            _ => AntiAffinity::WithPrimary,
        }
    }

    /// Swaps replicas as long as that lowers the cost.
    pub(super) fn improve(&mut self, hosts: &[&str]) {
        while self.swap_one(hosts) {}
    }

    fn swap_one(&mut self, hosts: &[&str]) -> bool {
        for left in 0..self.replicas.len() {
            let first = self.replicas[left].1;
            if self.cost(hosts, first) == 0 {
                continue;
            }
            for right in 0..self.replicas.len() {
                let second = self.replicas[right].1;
                if first == second || hosts[self.replicas[left].0] == hosts[self.replicas[right].0]
                {
                    continue;
                }
                let before = self.cost(hosts, first) + self.cost(hosts, second);
                self.swap(left, right);
                if self.cost(hosts, first) + self.cost(hosts, second) < before {
                    return true;
                }
                self.swap(left, right);
            }
        }
        false
    }

    /// Exchanges the primaries of two replicas.
    fn swap(&mut self, left: usize, right: usize) {
        let first = self.replicas[left].1;
        self.replicas[left].1 = self.replicas[right].1;
        self.replicas[right].1 = first;
    }

    /// Returns the anti-affinity cost of a primary's replicas.
    fn cost(&self, hosts: &[&str], primary: NodeIndex) -> usize {
        let own = self.replicas.iter().filter(|(_, of)| *of == primary);
        let own: Vec<&str> = own.map(|(replica, _)| hosts[*replica]).collect();
        let with_primary = own.iter().filter(|host| **host == hosts[primary]).count();
        let pairs = (0..own.len())
            .map(|index| own[..index].iter().filter(|host| **host == own[index]).count());
        with_primary * WITH_PRIMARY + pairs.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(hosts: &str, replicas: usize) -> (Plan, AntiAffinity) {
        let hosts: Vec<&str> = hosts.split(' ').collect();
        let mut plan = plan(&hosts, replicas).unwrap();
        plan.improve(&hosts);
        let anti_affinity = plan.anti_affinity(&hosts);
        assert_eq!(plan.primaries.len() + plan.replicas.len(), hosts.len());
        (plan, anti_affinity)
    }

    #[test]
    fn single_host_plan_matches_redis_cli() {
        let (plan, anti_affinity) = planned("a a a a a a", 1);
        assert_eq!(plan.primaries, [(0, 0, 5460), (1, 5461, 10922), (2, 10923, 16383)]);
        assert_eq!(
            (plan.replicas, anti_affinity),
            (vec![(4, 0), (5, 1), (3, 2)], AntiAffinity::WithPrimary)
        );
    }

    #[test]
    fn copies_are_on_different_hosts_if_possible() {
        for (hosts, replicas, expected) in [
            ("a b c", 0, AntiAffinity::Perfect),
            ("a b c a b c", 1, AntiAffinity::Perfect),
            ("a a b b c c", 1, AntiAffinity::Perfect),
            ("a a a b b b", 1, AntiAffinity::Perfect),
            ("a a a b b b c c c", 2, AntiAffinity::Perfect),
            ("a a a a b c", 1, AntiAffinity::WithPrimary),
            ("a a a b b b b b b", 2, AntiAffinity::WithPrimary),
            ("a b c d e f g a a", 2, AntiAffinity::Perfect),
            ("a b c d a b c d", 1, AntiAffinity::Perfect),
            ("a b c a b c a", 1, AntiAffinity::Perfect),
        ] {
            assert_eq!(planned(hosts, replicas).1, expected, "{hosts} {replicas}");
        }
    }

    #[test]
    fn nodes_left_over_are_extra_replicas() {
        let (plan, _) = planned("a b c d e f g h", 1);
        assert_eq!((plan.primaries.len(), plan.extra), (4, 0));
        let (plan, _) = planned("a b c d e f g", 1);
        assert_eq!((plan.primaries.len(), plan.extra, plan.replicas.len()), (3, 1, 4));
        assert_eq!(super::plan(&["a"; 5], 1), None);
    }

    #[test]
    fn every_slot_has_one_primary() {
        for count in 3..200 {
            let plan = plan(&vec!["a"; count], 0).unwrap();
            let mut next = 0;
            for (_, first, last) in plan.primaries {
                assert!(first == next && last >= first, "{count}: {first} {last}");
                next = last + 1;
            }
            assert_eq!(next, SLOTS);
        }
    }
}
