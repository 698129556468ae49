//! Plans slot distribution: which slots to take from several sources, and which transfers balance a cluster. `reshard`
//! and `rebalance` execute the plans.

use super::nodes::NodeIndex;
use client::slots::{SLOTS, Slots};

/// Picks `count` slots from `sources` in proportion to their sizes. The remainder comes from the largest sources.
pub(super) fn pick(sources: &[(NodeIndex, &Slots)], count: usize) -> Vec<(u16, NodeIndex)> {
    let mut sources = sources.to_vec();
    sources.sort_by_key(|(_, slots)| std::cmp::Reverse(slots.len()));
    let total: usize = sources.iter().map(|(_, slots)| slots.len()).sum();
    let count = count.min(total);
    let mut parts: Vec<usize> =
        sources.iter().map(|(_, slots)| count * slots.len() / total.max(1)).collect();
    let mut left = count - parts.iter().sum::<usize>();
    for (part, (_, slots)) in parts.iter_mut().zip(&sources) {
        if left > 0 && *part < slots.len() {
            *part += 1;
            left -= 1;
        }
    }
    let picked = sources.iter().zip(parts);
    picked
        .flat_map(|((node_index, slots), part)| {
            slots.iter().take(part).map(|slot| (slot, *node_index))
        })
        .collect()
}

/// A node's current slot count and relative weight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    pub(super) node_index: NodeIndex,
    pub(super) slots: usize,
    pub(super) weight: f64,
}

/// A number of slots to move from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) from: NodeIndex,
    pub(super) to: NodeIndex,
    pub(super) count: usize,
}

/// Returns each node's slot surplus in ascending order, or `None` if no node deviates by more than `threshold` percent
/// of its slots.
pub(super) fn surplus(shares: &[Share], threshold: f64) -> Option<Vec<(NodeIndex, i64)>> {
    let total: f64 = shares.iter().map(|share| share.weight).sum();
    let mut is_off = false;
    let mut surplus = Vec::with_capacity(shares.len());
    for Share { node_index, slots, weight } in shares {
        #[allow(clippy::cast_possible_truncation, reason = "a part of 16384, rounded down")]
        let expected = (f64::from(SLOTS) * weight / total) as i64;
        let has = i64::try_from(*slots).unwrap_or(i64::MAX);
        is_off |= threshold > 0.0 && percent_off(has, expected) > threshold;
        surplus.push((*node_index, has - expected));
    }
    // Distribute the rounding remainder among the nodes without a surplus.
    let mut left: i64 = surplus.iter().map(|(_, surplus)| surplus).sum();
    while left > 0 && surplus.iter().any(|(_, surplus)| *surplus <= 0) {
        for (_, surplus) in surplus.iter_mut().filter(|(_, surplus)| *surplus <= 0) {
            if left > 0 {
                *surplus -= 1;
                left -= 1;
            }
        }
    }
    surplus.sort_by_key(|(_, surplus)| *surplus);
    is_off.then_some(surplus)
}

#[allow(clippy::cast_precision_loss, reason = "numbers of slots are small")]
fn percent_off(has: i64, expected: i64) -> f64 {
    match has {
        0 if expected > 1 => f64::INFINITY,
        0 => 0.0,
        _ => (100.0 - 100.0 * expected as f64 / has as f64).abs(),
    }
}

/// Returns the transfers that eliminate every surplus.
pub(super) fn transfers(mut surplus: Vec<(NodeIndex, i64)>) -> Vec<Transfer> {
    let mut transfers = Vec::new();
    while let (Some(&(to, deficit)), Some(&(from, excess))) = (surplus.first(), surplus.last()) {
        let count = (-deficit).min(excess);
        if count <= 0 {
            break;
        }
        transfers.push(Transfer { from, to, count: usize::try_from(count).unwrap_or(0) });
        if let Some((_, deficit)) = surplus.first_mut() {
            *deficit += count;
        }
        if let Some((_, excess)) = surplus.last_mut() {
            *excess -= count;
        }
        if surplus.first().is_some_and(|(_, deficit)| *deficit == 0) {
            surplus.remove(0);
        }
        if surplus.last().is_some_and(|(_, excess)| *excess == 0) {
            surplus.pop();
        }
    }
    transfers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u16, last: u16) -> Slots {
        (first..=last).collect()
    }

    #[test]
    fn sources_give_in_proportion() {
        // The plan of redis-cli 7.0.15 for 4096 slots of a new 3-node cluster: 1366, 1365, 1365.
        let cluster = [range(0, 5460), range(5461, 10922), range(10923, 16383)];
        let sources: Vec<_> = cluster.iter().enumerate().collect();
        let picked = pick(&sources, 4096);
        let of = |node_index| picked.iter().filter(|(_, from)| *from == node_index).count();
        assert_eq!((of(0), of(1), of(2), picked.len()), (1365, 1366, 1365, 4096));
        assert_eq!(picked[0], (5461, 1));
        // Exactly the requested number of slots, unless fewer exist.
        let small = [range(0, 3), range(4, 7), range(8, 11), range(12, 15)];
        let sources: Vec<_> = small.iter().enumerate().collect();
        assert_eq!((pick(&sources, 10).len(), pick(&sources, 99).len()), (10, 16));
        assert!(pick(&[(0, &Slots::default())], 5).is_empty());
    }

    fn plan(shares: &[(usize, f64)], threshold: f64) -> Option<Vec<(NodeIndex, NodeIndex, usize)>> {
        let shares: Vec<Share> = shares
            .iter()
            .enumerate()
            .map(|(node_index, (slots, weight))| Share {
                node_index,
                slots: *slots,
                weight: *weight,
            })
            .collect();
        let transfers = transfers(surplus(&shares, threshold)?);
        Some(
            transfers.iter().map(|transfer| (transfer.from, transfer.to, transfer.count)).collect(),
        )
    }

    #[test]
    fn nodes_are_balanced_by_weight() {
        for (shares, threshold, expected) in [
            (&[(5461, 1.0), (5462, 1.0), (5461, 1.0)][..], 2.0, None),
            (&[(5461, 1.0), (5462, 1.0), (5461, 1.0)], 0.0, None),
            (&[(16384, 1.0), (0, 1.0)], 2.0, Some(vec![(0, 1, 8192)])),
            (&[(8192, 1.0), (8192, 3.0)], 2.0, Some(vec![(0, 1, 4096)])),
            (&[(5461, 0.0), (5462, 1.0), (5461, 1.0)], 2.0, Some(vec![(0, 2, 2731), (0, 1, 2730)])),
            (&[(10000, 1.0), (6384, 1.0), (0, 1.0)], 2.0, Some(vec![(0, 2, 4539), (1, 2, 923)])),
        ] {
            assert_eq!(plan(shares, threshold), expected, "{shares:?}");
        }
    }

    #[test]
    fn nothing_is_left_over() {
        for nodes in 1..50 {
            let mut slots = vec![0; nodes];
            slots[0] = usize::from(SLOTS);
            let shares: Vec<_> = slots.iter().map(|slots| (*slots, 1.0)).collect();
            for (from, to, count) in plan(&shares, 2.0).unwrap_or_default() {
                slots[from] -= count;
                slots[to] += count;
            }
            let least = slots.iter().min().unwrap();
            let most = slots.iter().max().unwrap();
            assert!(most - least <= nodes, "{slots:?}");
            assert_eq!(slots.iter().sum::<usize>(), usize::from(SLOTS));
        }
    }
}
