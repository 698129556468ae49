//! Tracks which parts of the migrating slots have been copied, and at which log offset.
//!
//! A chunk of a slot is a range of key hashes, copied at one offset of the replication log. The copy includes all
//! changes to its keys before that offset, and later changes must be forwarded. There is no need to track which keys
//! existed, or which keys are later created in a copied range.

use base::Offset;
use engine::data::key_location::KeyLocation;
use std::collections::HashMap;

/// The progress of the copy.
#[derive(Debug, Default)]
pub(super) struct CopyProgress {
    /// The chunks of each slot in ascending order: the last hash and the log offset.
    portions: HashMap<u16, Vec<(u64, Offset)>>,
    /// Keys that were copied individually: again, or ahead of their chunk because of a link.
    recopied: HashMap<Box<[u8]>, Offset>,
}

impl CopyProgress {
    /// Records that the next chunk of `slot`, up to the hash `through`, was copied at offset `at`.
    pub(super) fn note(&mut self, slot: u16, through: u64, at: Offset) {
        self.portions.entry(slot).or_default().push((through, at));
    }

    /// Records that one key was copied again at offset `at`.
    pub(super) fn note_one(&mut self, key: &[u8], at: Offset) {
        self.recopied.insert(key.into(), at);
    }

    /// Returns whether `key` was copied individually. Its chunk must then omit it.
    pub(super) fn has_one(&self, key: &[u8]) -> bool {
        self.recopied.contains_key(key)
    }

    /// Returns whether `key` was copied before the log offset `at`, so that a change at that offset must be forwarded.
    /// A key that has not been copied yet will be copied with all its changes.
    pub(super) fn needs_forwarding(&self, key: &[u8], at: Offset) -> bool {
        let KeyLocation { hash, slot, .. } = KeyLocation::of(key);
        let portions = self.portions.get(&slot.0).map_or(&[][..], Vec::as_slice);
        let portion = portions.get(portions.partition_point(|(through, _)| *through < hash));
        let copied = portion.map(|(_, copied)| *copied);
        let recopied = self.recopied.get(key).copied();
        recopied.or(copied).is_some_and(|copied| copied <= at)
    }
}

/// Returns the progress of a copy of `count` slots that has completed `done` of them, and the next up to the hash `through`.
pub(super) fn percent(done: usize, through: u64, count: usize) -> u8 {
    let position = ((done as u128) << u64::BITS) + u128::from(through) + 1;
    u8::try_from((100 * position / count.max(1) as u128) >> u64::BITS).unwrap_or(100)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;
    use keyspace::{Keyspace, Slot};
    use std::collections::BTreeMap;

    type Values = BTreeMap<Box<[u8]>, u64>;

    fn hash(key: &[u8]) -> u64 {
        Keyspace::hash(key)
    }

    /// Copies the keys of one slot during concurrent commands that read one key and write another. The copy must equal
    /// the source for every interleaving.
    #[test]
    fn copy_and_forwarded_writes_reproduce_the_source() {
        for seed in 0..300 {
            let mut random = Random::from_seed(seed);
            let keys: Vec<Box<[u8]>> =
                (0..12).map(|number| format!("{{x}}{number}").into_bytes().into()).collect();
            let slot = Slot::of(b"x").0;
            let mut source = Values::new();
            let mut target = Values::new();
            let mut log = Vec::new();
            let mut read = 0;
            let mut copied = CopyProgress::default();
            let mut after = None;
            let mut pick = |bound: u64| usize::try_from(random.below(bound)).unwrap();
            for step in 0..200 {
                match pick(4) {
                    0 | 1 if step < 150 => {
                        // Stores the sum of two keys in the second key.
                        let (from, to) = (&keys[pick(12)], &keys[pick(12)]);
                        apply(&mut source, from, to);
                        log.push((from.clone(), to.clone()));
                    }
                    2 if after != Some(u64::MAX) => {
                        let mut next: Vec<u64> = keys.iter().map(|key| hash(key)).collect();
                        next.retain(|&hash| after.is_none_or(|after| hash > after));
                        next.sort_unstable();
                        let through = next.get(2).copied().unwrap_or(u64::MAX);
                        let is_in = |key: &[u8]| {
                            after.is_none_or(|after| hash(key) > after) && hash(key) <= through
                        };
                        target.extend(
                            source
                                .iter()
                                .filter(|(key, _)| is_in(key))
                                .map(|(k, v)| (k.clone(), *v)),
                        );
                        copied.note(slot, through, Offset(log.len() as u64));
                        after = Some(through);
                    }
                    _ => {
                        while let Some((from, to)) = log.get(read) {
                            let at = Offset(read as u64);
                            let lacking: Vec<&Box<[u8]>> = [from, to]
                                .into_iter()
                                .filter(|key| copied.needs_forwarding(key, at))
                                .collect();
                            if lacking.len() == 2 {
                                apply(&mut target, from, to);
                            } else {
                                for key in lacking {
                                    copied.note_one(key, Offset(log.len() as u64));
                                    match source.get(key) {
                                        Some(value) => target.insert(key.clone(), *value),
                                        None => target.remove(key),
                                    };
                                }
                            }
                            read += 1;
                        }
                    }
                }
            }
            assert_eq!(
                (after, read),
                (Some(u64::MAX), log.len()),
                "seed {seed} runs to completion"
            );
            assert_eq!(source, target, "seed {seed}");
        }
    }

    fn apply(values: &mut Values, from: &[u8], to: &[u8]) {
        let sum = values.get(from).copied().unwrap_or(1) + values.get(to).copied().unwrap_or(0);
        if sum % 7 == 0 {
            values.remove(to);
        } else {
            values.insert(to.into(), sum % 1_000);
        }
    }

    #[test]
    fn progress_includes_the_part_of_the_current_slot() {
        let cases = [(0, 0, 4), (0, u64::MAX / 2, 1), (1, u64::MAX / 2, 4), (3, u64::MAX, 4)];
        assert_eq!(
            cases.map(|(done, through, count)| percent(done, through, count)),
            [0, 50, 37, 100]
        );
    }
}
