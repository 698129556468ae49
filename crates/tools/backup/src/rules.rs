//! The placement rules under which the keys of a backup have their slots.

use client::rules::NodeRules;
use client::slots::Slots;
use keyspace::Slot;
use placement::Rules;

/// The lists of rules that the nodes of a cluster may have had at one time. There are two while they change. Empty for a
/// cluster without rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleLists(pub(crate) Vec<Rules>);

impl RuleLists {
    /// Returns the lists that one node reports. No other node serves a key under a third one.
    pub(crate) fn of(node: NodeRules) -> RuleLists {
        RuleLists::collect([node.current].into_iter().chain(node.previous))
    }

    fn collect(all: impl Iterator<Item = Rules>) -> RuleLists {
        let mut lists = Vec::new();
        for rules in all {
            if !lists.contains(&rules) {
                lists.push(rules);
            }
        }
        RuleLists(if lists.iter().all(Rules::is_empty) { Vec::new() } else { lists })
    }

    fn iter(&self) -> impl Iterator<Item = Rules> {
        self.0.iter().cloned().chain(self.0.is_empty().then(Rules::default))
    }

    /// Returns the lists for a time between the polls that have seen `self` and `later`.
    pub(crate) fn until(&self, later: &RuleLists) -> RuleLists {
        RuleLists::collect(later.iter().chain(self.iter()))
    }

    /// Returns the newest rules.
    pub(crate) fn current(&self) -> Rules {
        self.0.first().cloned().unwrap_or_default()
    }

    /// Returns the slot of `key`, if it is one of `slots` under any of the lists.
    pub(crate) fn slot_among(&self, slots: &Slots, key: &[u8]) -> Option<u16> {
        self.iter().map(|rules| Slot::under(&rules, key).0).find(|slot| slots.contains(*slot))
    }
}
