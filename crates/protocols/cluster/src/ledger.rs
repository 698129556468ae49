//! The ledger: the slots of a lossless shard, as recorded in its replication log.
//!
//! The cluster bus only routes clients. A shard serves and retains exactly the slots that its ledger assigns to it, so
//! no failover or lost message can give a slot two owners. A slot moves in three committed steps:
//!
//! 1. The source *releases* it, and records an export. It no longer serves the slot, but retains its keys.
//! 2. The target, which has all keys in its log, *acquires* it and records an import. Or it refuses for good.
//! 3. The source *concludes* the export: it deletes the keys, or takes the slot back. Any of its later primaries
//!    can repeat the question and gets the same answer.
//!
//! Each record replaces the previous one:
//!
//! ```text
//! redoubt-slots ID SEQUENCE SLOTS [export NAME SEQUENCE TARGET NODE SLOTS]... [import NAME SEQUENCE SOURCE]...
//! ```
//!
//! Older releases refuse a record with another keyword, but retain all imports. Later additions are therefore written as
//! imports from reserved sources:
//!
//! | Source | Meaning | Name | Sequence |
//! |---|---|---|---|
//! | 0 | The [version](crate::versions) of a range | The first and the last slot, with 20 digits each | The version |
//! | 1 | A [contested](crate::disputes) range | The node that claims it | The first slot × 16,384 + the last |
//! | 2 | A [recovery](crate::recovery) is incomplete | 0 | 0 |

use crate::slots::{SLOTS, SlotSet};
use crate::versions::{SlotVersions, VersionRange};
use base::{NodeId, RunId};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The first word of a record.
const NAME: &str = "redoubt-slots";
/// The reserved sources other than 0.
const CONTEST: &str = "0000000000000000000000000000000000000001";
const RECOVERY: &str = "0000000000000000000000000000000000000002";

/// The contested slots, by the node of another shard that has claimed them.
pub(crate) type Contests = BTreeMap<NodeId, SlotSet>;

/// Slots that a shard has released, and whose new owner is not known yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    /// The name of the migration.
    pub name: RunId,
    /// Its position among the exports of the source.
    pub sequence: u64,
    /// The ID of the target's ledger.
    pub target: RunId,
    /// The target's primary at the time.
    pub node: NodeId,
    /// The slots.
    pub slots: SlotSet,
}

/// A migration whose slots a shard has acquired, and whose source may not know that yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Import {
    /// The name of the migration.
    pub name: RunId,
    /// Its position among the exports of the source.
    pub sequence: u64,
    /// The ID of the source's ledger.
    pub source: RunId,
}

/// The slots of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ledger {
    /// The ID, which no failover or recovery changes.
    pub id: RunId,
    /// A logical clock, which orders the exports and is at least every version that the shard has had.
    sequence: u64,
    /// The slots that the shard serves.
    pub owned: SlotSet,
    /// The exports that have not been concluded, oldest first.
    pub exports: Vec<Export>,
    imports: Vec<Import>,
    /// The versions of the slots in `owned`.
    pub(crate) versions: SlotVersions,
    /// The contests that the next primary continues.
    pub(crate) contests: Contests,
    /// The ledger comes from `LOSSLESS RECOVER`, and has not been compared with those of all other shards.
    pub(crate) is_recovering: bool,
}

/// The role of a node in its lossless shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardRole {
    /// The node is the elected primary.
    Primary(Arc<Ledger>),
    /// The node is a replica, of this primary if it knows one.
    Replica(Option<NodeId>),
}

impl Ledger {
    /// Creates the ledger of a shard that becomes lossless.
    pub fn new(id: RunId, owned: SlotSet) -> Ledger {
        Ledger {
            id,
            sequence: 0,
            owned,
            exports: Vec::new(),
            imports: Vec::new(),
            versions: SlotVersions::default(),
            contests: Contests::new(),
            is_recovering: false,
        }
    }

    /// Returns the export with this name.
    pub fn export(&self, name: RunId) -> Option<&Export> {
        self.exports.iter().find(|export| export.name == name)
    }

    /// Returns the slots whose keys must not be deleted.
    pub fn retained(&self) -> SlotSet {
        self.exports.iter().fold(self.owned.clone(), |all, export| all.or(&export.slots))
    }

    /// Returns the ledger after releasing `slots`, or `None` if the shard does not own them all.
    pub fn released(
        &self,
        name: RunId,
        target: RunId,
        node: NodeId,
        slots: &SlotSet,
    ) -> Option<Ledger> {
        let mut next = slots.without(&self.owned).is_empty().then(|| self.yielded(slots))?;
        next.sequence += 1;
        next.exports.push(Export {
            name,
            sequence: next.sequence,
            target,
            node,
            slots: slots.clone(),
        });
        Some(next)
    }

    /// Returns the sequence number below which all exports are concluded.
    pub fn concluded_below(&self) -> u64 {
        self.exports.first().map_or(self.sequence + 1, |export| export.sequence)
    }

    /// Returns whether the shard has acquired the slots of the migration `name`.
    pub fn has_imported(&self, name: RunId) -> bool {
        self.imports.iter().any(|import| import.name == name)
    }

    /// Returns the ledger after acquiring `slots`. Forgets the imports from the same source that it has concluded.
    #[must_use]
    pub fn acquired(&self, import: Import, concluded_below: u64, slots: &SlotSet) -> Ledger {
        let mut next = self.assigned(slots, import.sequence);
        next.imports.retain(|old| old.source != import.source || old.sequence >= concluded_below);
        next.imports.push(import);
        next
    }

    /// Returns the ledger after taking `slots` from an owner whose clock is at most `clock`.
    #[must_use]
    pub fn assigned(&self, slots: &SlotSet, clock: u64) -> Ledger {
        let mut next = self.clone();
        next.sequence = self.sequence.max(clock) + 1;
        next.owned = self.owned.or(slots);
        next.versions.raise(slots, next.sequence);
        next.versions = next.versions.of(&next.owned);
        next
    }

    /// Returns the ledger after giving up `slots`.
    #[must_use]
    pub fn yielded(&self, slots: &SlotSet) -> Ledger {
        let owned = self.owned.without(slots);
        Ledger { versions: self.versions.of(&owned), owned, ..self.clone() }
    }

    /// Returns the first ledger of a recovered shard, whose `migrated` slots belong to other shards.
    #[must_use]
    pub fn recovered(&self, migrated: &SlotSet) -> Ledger {
        Ledger { is_recovering: true, ..self.yielded(migrated) }
    }

    /// Returns the ledger after the target has acquired or refused the slots of the export `name`.
    #[must_use]
    pub fn concluded(&self, name: RunId, is_acquired: bool) -> Ledger {
        let refused = self.export(name).filter(|_| !is_acquired);
        let mut next =
            refused.map_or_else(|| self.clone(), |export| self.assigned(&export.slots, 0));
        next.exports.retain(|export| export.name != name);
        next
    }

    /// Parses a record. Returns `None` for any other text.
    pub fn parse(bytes: &[u8]) -> Option<Ledger> {
        let mut words = std::str::from_utf8(bytes).ok()?.strip_prefix(NAME)?.split_whitespace();
        let id = |word: Option<&str>| RunId::parse(word?.as_bytes());
        let number =
            |word: Option<&str>| word?.parse::<u64>().ok().filter(|&number| number < u64::MAX / 2);
        let own = id(words.next())?;
        let sequence = number(words.next())?;
        let mut ledger = Ledger { sequence, ..Ledger::new(own, parse_slots(words.next()?)?) };
        while let Some(kind) = words.next() {
            let name = id(words.next())?;
            let sequence = number(words.next())?;
            let other = id(words.next())?;
            match kind {
                "import" if other == RunId::zero() => {
                    let (first, last) = name.as_str().split_at_checked(20)?;
                    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
                    ledger.versions.0.push(VersionRange { first, last, version: sequence });
                }
                "import" if other.as_str() == CONTEST => {
                    let first = u16::try_from(sequence / u64::from(SLOTS)).ok()?;
                    let last = u16::try_from(sequence % u64::from(SLOTS))
                        .ok()
                        .filter(|&last| first <= last)?;
                    ledger.contests.entry(name).or_default().insert_range(first, last);
                }
                "import" if other.as_str() == RECOVERY => ledger.is_recovering = true,
                "import" => ledger.imports.push(Import { name, sequence, source: other }),
                "export" if ledger.exports.len() < usize::from(SLOTS) => {
                    let node = id(words.next())?;
                    let slots = parse_slots(words.next()?)?;
                    ledger.exports.push(Export { name, sequence, target: other, node, slots });
                }
                _ => return None,
            }
        }
        // An older release retains the versions of the slots that it gives up.
        ledger.versions = ledger.versions.of(&ledger.owned);
        Some(ledger)
    }
}

/// Formats slots as one word, such as `[0-5460,7000-7000]`.
fn format_slots(slots: &SlotSet) -> String {
    let ranges = slots.ranges().into_iter().map(|(first, last)| format!("{first}-{last}"));
    format!("[{}]", ranges.collect::<Vec<_>>().join(","))
}

fn parse_slots(word: &str) -> Option<SlotSet> {
    let ranges = word.strip_prefix('[')?.strip_suffix(']')?.split_terminator(',');
    SlotSet::parse_ranges(ranges.map(|range| range.split_once('-').unwrap_or_default()))
}

impl fmt::Display for Ledger {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{NAME} {} {} {}", self.id, self.sequence, format_slots(&self.owned))?;
        for Export { name, sequence, target, node, slots } in &self.exports {
            write!(out, " export {name} {sequence} {target} {node} {}", format_slots(slots))?;
        }
        for VersionRange { first, last, version } in &self.versions.0 {
            write!(out, " import {first:020}{last:020} {version} {}", RunId::zero())?;
        }
        for (node, slots) in &self.contests {
            for (first, last) in slots.ranges() {
                let range = u64::from(first) * u64::from(SLOTS) + u64::from(last);
                write!(out, " import {node} {range} {CONTEST}")?;
            }
        }
        if self.is_recovering {
            write!(out, " import {} 0 {RECOVERY}", RunId::zero())?;
        }
        let mut imports = self.imports.iter();
        imports.try_for_each(|Import { name, sequence, source }| {
            write!(out, " import {name} {sequence} {source}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(digit: u8) -> RunId {
        RunId::parse(&[digit; 40]).unwrap()
    }

    #[test]
    fn released_slots_are_retained_until_the_export_is_concluded() {
        let all: SlotSet = (0..100).collect();
        let some: SlotSet = (10..20).collect();
        let target = id(b'b');
        let node = id(b'c');
        let ledger =
            Ledger::new(id(b'a'), all.clone()).released(id(b'1'), target, node, &some).unwrap();
        assert!(!ledger.owned.meets(&some) && ledger.retained() == all);
        assert_eq!(
            ledger.released(id(b'2'), target, node, &some),
            None,
            "the slots are released only once"
        );
        assert_eq!(ledger.concluded(id(b'1'), false).owned, all);
        assert_eq!(ledger.concluded(id(b'1'), true).retained(), all.without(&some));
        assert_eq!(Ledger::parse(ledger.to_string().as_bytes()), Some(ledger));
    }

    #[test]
    fn each_owner_of_a_slot_supersedes_the_earlier_ones() {
        let all: SlotSet = (0..100).collect();
        let some: SlotSet = (10..20).collect();
        let migrate = |source: &Ledger, target: &Ledger| {
            let source = source.released(id(b'1'), target.id, id(b'c'), &some).unwrap();
            let import =
                Import { name: id(b'1'), sequence: source.exports[0].sequence, source: source.id };
            (source.concluded(id(b'1'), true), target.acquired(import, 0, &some))
        };
        let first = Ledger::new(id(b'a'), all.clone()).assigned(&all, 70);
        let (emptied, second) = migrate(&first, &Ledger::new(id(b'b'), SlotSet::default()));
        let (_, third) = migrate(&second, &emptied);
        let lost = |own: &Ledger, other: &Ledger| {
            own.versions.compare(&own.owned, &other.versions, |own, theirs| own < theirs)
        };
        assert_eq!([lost(&first, &second), lost(&second, &third)], [some.clone(), some]);
        assert!(lost(&second, &first).is_empty() && lost(&third, &second).is_empty());
        assert_eq!(Ledger::parse(third.to_string().as_bytes()), Some(third));
    }

    #[test]
    fn an_import_is_remembered_until_its_source_has_concluded_it() {
        let import =
            |name, sequence, source| Import { name: id(name), sequence, source: id(source) };
        let none = SlotSet::default();
        let ledger = Ledger::new(id(b'b'), none.clone()).acquired(import(b'1', 1, b'a'), 1, &none);
        let ledger = ledger.acquired(import(b'2', 2, b'a'), 1, &none).acquired(
            import(b'3', 9, b'c'),
            9,
            &none,
        );
        assert!(
            ledger.has_imported(id(b'1')),
            "export 1 is open, and another source says nothing about it"
        );
        let ledger = ledger.acquired(import(b'4', 3, b'a'), 2, &none);
        assert!(!ledger.has_imported(id(b'1')) && ledger.has_imported(id(b'2')));
        assert_eq!(Ledger::parse(ledger.to_string().as_bytes()), Some(ledger));
    }
}
