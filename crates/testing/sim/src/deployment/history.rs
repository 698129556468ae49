//! The writes of a run, against which every read is checked.
//!
//! No read may return a write that was rejected, repeated, applied in part, or has expired. A *current* read must also
//! return every write that was *committed* before the read began. The caller decides what its mode promises for both.

use super::workload::Collection;
use super::world::{Checked, Violation};
use crate::kernel::HostId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time by which the Unix clocks of two nodes can differ, with a margin.
const SKEW_MAX: Duration = Duration::from_millis(250);

/// A collection under a hash tag.
pub(super) type Place = (&'static str, &'static Collection);

/// All writes. The index of a write is its element.
#[derive(Debug, Default)]
pub(super) struct History {
    writes: Vec<Write>,
    /// Whether a reply or a current read commits a write.
    pub(super) is_strict: bool,
    /// Whether a write is committed once `WAIT` has counted all replicas.
    pub(super) trusts_wait: bool,
    /// The writes that were lost since the caller last took them.
    pub(super) losses: Vec<Loss>,
}

/// An acknowledged write that the nodes have agreed to drop.
#[derive(Debug)]
pub(super) struct Loss {
    pub(super) element: usize,
    pub(super) place: Place,
    pub(super) location: Location,
}

/// The nodes that have a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// The write belongs to the current round, and was sent or forwarded to these nodes. One of them may have run it.
    Recipients(Vec<HostId>),
    /// All nodes in the shard of this node had the write at the end of the last round.
    Shard(HostId),
    /// No node had the write at the end of the last round.
    Nowhere,
}

#[derive(Debug)]
struct Write {
    place: Place,
    location: Location,
    is_rejected: bool,
    acknowledged: Option<Duration>,
    committed: Option<Duration>,
}

impl History {
    /// Records a write whose outcome is unknown, and returns its element.
    pub(super) fn begin(&mut self, place: Place) -> usize {
        self.writes.push(Write {
            place,
            location: Location::Recipients(Vec::new()),
            is_rejected: false,
            acknowledged: None,
            committed: None,
        });
        self.writes.len() - 1
    }

    /// Records that a client or a forwarding node has sent writes to `node`.
    pub(super) fn route(&mut self, elements: &[usize], node: HostId) {
        for &element in elements {
            if let Some(Write {
                location: Location::Recipients(nodes), acknowledged: None, ..
            }) = self.writes.get_mut(element)
            {
                nodes.push(node);
            }
        }
    }

    /// Returns whether only `node` can have run a write of the current round.
    pub(super) fn is_local(&self, element: usize, node: HostId) -> bool {
        self.writes[element].location == Location::Recipients(vec![node])
    }

    /// Records the elements on which the shard of `node` has agreed, according to a read that began at `began`.
    pub(super) fn settle(
        &mut self,
        place: Place,
        elements: &[usize],
        node: HostId,
        began: Duration,
    ) {
        for (element, write) in
            self.writes.iter_mut().enumerate().filter(|(_, write)| write.place == place)
        {
            if elements.contains(&element) {
                write.location = Location::Shard(node);
                continue;
            }
            let location = std::mem::replace(&mut write.location, Location::Nowhere);
            let is_due =
                place.1.lifetime.is_none() && write.acknowledged.is_some_and(|at| at < began);
            if is_due && location != Location::Nowhere {
                self.losses.push(Loss { element, place, location });
            }
        }
    }

    /// Commits the writes under a hash tag that were acknowledged before `time`, unless an earlier round has lost them.
    pub(super) fn commit_before(&mut self, tag: &str, time: Duration) {
        for write in self.writes.iter_mut().filter(|write| write.place.0 == tag) {
            if write.location != Location::Nowhere && write.acknowledged.is_some_and(|at| at < time)
            {
                write.committed.get_or_insert(time);
            }
        }
    }

    pub(super) fn reject(&mut self, element: usize) {
        self.writes[element].is_rejected = true;
    }

    pub(super) fn acknowledge(&mut self, element: usize, now: Duration) {
        self.writes[element].acknowledged = Some(now);
        if self.is_strict {
            self.commit(&[element], now);
        }
    }

    /// Records that the writes must never be lost.
    pub(super) fn commit(&mut self, elements: &[usize], now: Duration) {
        for &element in elements {
            self.writes[element].committed.get_or_insert(now);
        }
    }

    /// Allows the loss of the writes that were committed after `time`.
    pub(super) fn excuse_since(&mut self, time: Duration) {
        for write in &mut self.writes {
            write.committed.take_if(|committed| *committed > time);
        }
    }

    /// Checks the elements of a read that began at `began`.
    pub(super) fn check(
        &self,
        place: Place,
        elements: &[usize],
        began: Duration,
        is_current: bool,
    ) -> Checked {
        let (tag, collection) = place;
        let violation = |element, what: &str| {
            Err(Violation::Safety(format!(
                "write #{element} to the {} in {tag} {what}",
                collection.name
            )))
        };
        let mut counts = BTreeMap::new();
        for &element in elements {
            *counts.entry(element).or_insert(0) += 1;
        }
        for (element, write) in
            self.writes.iter().enumerate().filter(|(_, write)| write.place == place)
        {
            let expiry =
                write.acknowledged.zip(collection.lifetime).map(|(at, span)| at + span + SKEW_MAX);
            let is_due =
                collection.lifetime.is_none() && write.committed.is_some_and(|at| at < began);
            match counts.remove(&element) {
                None if is_current && is_due => {
                    return violation(element, "was committed, but is missing");
                }
                Some(_) if write.is_rejected => {
                    return violation(element, "was rejected, but has run");
                }
                Some(_) if expiry.is_some_and(|at| at < began) => {
                    return violation(element, "has not expired");
                }
                Some(count) if count != collection.copies => {
                    return violation(
                        element,
                        &format!("appears {count} times instead of {}", collection.copies),
                    );
                }
                _ => {}
            }
        }
        counts.pop_first().map_or(Ok(()), |(element, _)| violation(element, "was never sent"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deployment::workload::COLLECTIONS;

    #[test]
    fn a_lost_write_is_reported_once_with_its_last_location() {
        let place = ("{a}", COLLECTIONS[0]);
        let mut history = History::default();
        let [early, late, _unknown] = [place; 3].map(|place| history.begin(place));
        history.route(&[early], 2);
        history.acknowledge(early, Duration::ZERO);
        history.acknowledge(late, Duration::ZERO);
        for elements in [&[late][..], &[], &[]] {
            history.settle(place, elements, 1, Duration::from_secs(1));
        }
        let losses: Vec<_> =
            history.losses.into_iter().map(|loss| (loss.element, loss.location)).collect();
        assert_eq!(losses, [(early, Location::Recipients(vec![2])), (late, Location::Shard(1))]);
    }

    #[test]
    fn each_anomaly_is_reported() {
        let place = |name| ("{a}", COLLECTIONS.into_iter().find(|one| one.name == name).unwrap());
        let mut history = History { is_strict: true, ..History::default() };
        let [acknowledged, rejected, unknown, pair, expiring] =
            ["list", "list", "list", "script", "expiring key"]
                .map(|name| history.begin(place(name)));
        history.acknowledge(acknowledged, Duration::from_secs(2));
        history.acknowledge(expiring, Duration::from_secs(2));
        history.reject(rejected);
        for (name, elements, began_s, expected) in [
            ("list", &[acknowledged][..], 3, "ok"),
            ("list", &[acknowledged, unknown], 3, "ok"),
            ("list", &[], 1, "ok"),
            ("list", &[], 3, "is missing"),
            ("list", &[acknowledged, rejected], 3, "has run"),
            ("list", &[acknowledged, acknowledged], 3, "2 times instead of 1"),
            ("list", &[acknowledged, pair], 3, "never sent"),
            ("script", &[pair], 3, "1 times instead of 2"),
            ("expiring key", &[expiring], 2, "ok"),
            ("expiring key", &[expiring], 3, "has not expired"),
        ] {
            let result = history.check(place(name), elements, Duration::from_secs(began_s), true);
            let result =
                result.map_or_else(|violation| violation.to_string(), |()| "ok".to_owned());
            assert!(result.ends_with(expected), "{name} {elements:?}: {result}");
        }
    }
}
