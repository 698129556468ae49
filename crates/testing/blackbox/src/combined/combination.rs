//! The features that a deployment can combine, and a small set of combinations that covers all pairs of them.

use base::random::Random;
use clap::ValueEnum;
use harness::failure::{Failure, Outcome};
use std::collections::BTreeSet;
use std::fmt;

/// Something that a deployment has or lacks. Without `Cluster`, it is a Sentinel group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Feature {
    Cluster,
    Lossless,
    Passive,
    Active,
    Tiering,
    Encryption,
    Tls,
    Users,
    Search,
    Backup,
}

/// The pairs that servers refuse. A lossless deployment can have a passive region, which is not lossless.
const CONFLICTS: [[Feature; 2]; 3] = [
    [Feature::Lossless, Feature::Active],
    [Feature::Passive, Feature::Active],
    [Feature::Tiering, Feature::Active],
];

/// A set of features without conflicts, with one bit for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Combination(u16);

/// Two features, each with whether it is enabled.
type Pair = [(Feature, bool); 2];

impl Combination {
    pub(super) fn of(features: &[Feature]) -> Outcome<Combination> {
        let combination =
            Combination(features.iter().fold(0, |bits, feature| bits | feature.bit()));
        match combination.conflict() {
            Some([one, other]) => {
                Err(Failure::new(format!("{one} cannot be combined with {other}")))
            }
            None => Ok(combination),
        }
    }

    /// Returns combinations in which every two features occur in every legal way: both, either one and neither.
    pub(super) fn covering_all_pairs(seed: u64) -> Vec<Combination> {
        let all = (0..1 << Feature::value_variants().len()).map(Combination);
        let mut legal: Vec<_> =
            all.filter(|combination| combination.conflict().is_none()).collect();
        let mut random = Random::from_seed(seed);
        legal.sort_by_cached_key(|_| random.next_u64());
        let mut uncovered: BTreeSet<Pair> = legal.iter().flat_map(|one| one.pairs()).collect();
        let mut chosen = Vec::new();
        loop {
            let gain =
                |one: Combination| one.pairs().filter(|pair| uncovered.contains(pair)).count();
            let best = legal.iter().copied().max_by_key(|one| gain(*one));
            let Some(best) = best.filter(|best| gain(*best) > 0) else { return chosen };
            uncovered = &uncovered - &best.pairs().collect();
            chosen.push(best);
        }
    }

    pub(super) fn has(self, feature: Feature) -> bool {
        self.0 & feature.bit() != 0
    }

    /// Returns a number that names the directory of its run.
    pub(super) fn id(self) -> u16 {
        self.0
    }

    fn conflict(self) -> Option<[Feature; 2]> {
        CONFLICTS.into_iter().find(|pair| pair.iter().all(|feature| self.has(*feature)))
    }

    fn pairs(self) -> impl Iterator<Item = Pair> {
        let states =
            move || Feature::value_variants().iter().map(move |one| (*one, self.has(*one)));
        states().flat_map(move |one| {
            states().filter(move |other| one.0 < other.0).map(move |other| [one, other])
        })
    }
}

impl Feature {
    fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl fmt::Display for Combination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let features = Feature::value_variants().iter().filter(|feature| self.has(**feature));
        formatter.write_str(&features.map(Feature::to_string).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_combinations_cover_every_legal_pair_and_no_other() {
        for seed in 1..3 {
            let chosen = Combination::covering_all_pairs(seed);
            assert!(chosen.len() <= 10, "{chosen:?}");
            let covered: BTreeSet<Pair> = chosen.iter().flat_map(|one| one.pairs()).collect();
            // 10 features make 45 pairs with 4 states each.
            assert_eq!(covered.len(), 45 * 4 - CONFLICTS.len());
            assert!(!covered.contains(&[(Feature::Lossless, true), (Feature::Active, true)]));
        }
    }
}
