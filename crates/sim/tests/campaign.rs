//! The simulator proves itself: seeds that once failed, determinism, a short campaign, and that
//! each rule broken on purpose is noticed.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use sim::campaign::Campaign;
use sim::{Mutation, Trace, cluster, play};
use std::path::Path;
use std::{fs, io};

/// The failovers of the short campaign.
const FAILOVERS: u64 = 50;
/// A broken rule must be noticed within so many failovers here; the campaign of 2,000 is `xtask`'s.
const MUTANT_FAILOVERS_MAX: u64 = 400;

/// The seeds of `seeds/*.txt`: lines `seed N` for groups, `cluster seed N` for clusters; whatever else stands there tells what
/// was wrong.
fn kept_seeds(of: &str) -> Vec<u64> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
    let mut seeds = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        let numbers = text.lines().filter_map(|line| line.strip_prefix(of));
        seeds.extend(numbers.map(|number| number.trim().parse::<u64>().unwrap()));
    }
    seeds.sort_unstable();
    seeds
}

#[test]
fn kept_seeds_hold() {
    let seeds = kept_seeds("seed ");
    assert!(!seeds.is_empty());
    for seed in seeds {
        assert_eq!(play(seed, None, Trace::none()).violation, None, "seed {seed}");
    }
}

#[test]
fn kept_seeds_of_clusters_hold() {
    let seeds = kept_seeds("cluster seed ");
    assert!(!seeds.is_empty());
    for seed in seeds {
        let outcome = cluster::play(seed, None, Trace::none());
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
}

#[test]
fn one_seed_is_one_run() {
    let traced = |seed: u64| play(seed, None, Trace::to(io::sink()));
    for seed in [1, 2, 3] {
        let (first, second) = (traced(seed), traced(seed));
        assert_eq!((first.hash, first.events), (second.hash, second.events), "seed {seed}");
        assert_eq!(play(seed, None, Trace::none()).events, first.events, "seed {seed}");
        assert_ne!(first.hash, traced(seed + 10).hash);
    }
}

#[test]
fn a_short_campaign_holds_and_meets_its_faults() {
    let campaign = Campaign::run(100_000, FAILOVERS, None, |_| {});
    assert_eq!(campaign.total.violation, None, "seed {}", campaign.total.seed);
    assert!(campaign.total.failovers >= FAILOVERS);
    assert_eq!(campaign.weakness(), None);
    assert!(campaign.total.acknowledged > 0);
}

#[test]
fn broken_rules_are_noticed_and_only_they() {
    for (rule, complaints) in [
        (Mutation::NoEpochCheck, &["was not promoted", "two primaries"][..]),
        (Mutation::VoteTwice, &["voted twice", "two promotions"]),
        (Mutation::VoteNotDurable, &["voted twice", "two promotions"]),
        (Mutation::PromoteWithoutQuorum, &["promotes node"]),
        (Mutation::BelieveFirstAnswer, &["and was told of"]),
        (Mutation::IgnoreHoldings, &["without data, and was told"]),
        (Mutation::IgnoreNews, &["not whole", "no primary", "was not promoted"]),
        (Mutation::StayPrimary, &["not whole", "no primary"]),
        (Mutation::KeepHistory, &["holds other data"]),
        (Mutation::ContinueAnything, &["holds other data"]),
        (Mutation::ContinueAnywhere, &["cannot start where it was agreed"]),
        (Mutation::SkipCommands, &["holds other data"]),
    ] {
        // Two of the rules matter seldom: their campaigns begin near a run in which they do.
        let first = match rule {
            Mutation::BelieveFirstAnswer => 190,
            Mutation::VoteNotDurable => 30,
            _ => 100_000,
        };
        let campaign = Campaign::run(first, MUTANT_FAILOVERS_MAX, Some(rule), |_| {});
        let seed = campaign.total.seed;
        let what = campaign.total.violation.unwrap_or_default();
        assert!(complaints.iter().any(|part| what.contains(part)), "{}: {what}", rule.name());
        let whole = play(seed, None, Trace::none());
        assert_eq!(whole.violation, None, "seed {seed} fails without the mutation, too");
    }
}
