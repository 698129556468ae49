//! Tests of the simulator: regression seeds, determinism, a short campaign and the detection of every mutation.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use sim::campaign::Campaign;
use sim::{Mutation, Trace, cluster, simulate};
use std::path::Path;
use std::{fs, io};

/// The number of failovers in the short campaign.
const FAILOVERS: u64 = 50;
/// The number of failovers within which this test must detect a mutation. `xtask` runs the full campaign of 2,000.
const MUTANT_FAILOVERS_MAX: u64 = 400;

/// Reads the seeds in `seeds/*.txt`: `seed N` lines for groups and `cluster seed N` lines for clusters. All other lines
/// describe the bug.
fn regression_seeds(of: &str) -> Vec<u64> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
    let mut seeds = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        let numbers = text.lines().filter_map(|line| line.strip_prefix(of));
        seeds.extend(numbers.map(|number| number.trim().parse::<u64>().unwrap()));
    }
    seeds.sort_unstable();
    seeds
}

#[test]
fn regression_seeds_pass() {
    let seeds = regression_seeds("seed ");
    assert!(!seeds.is_empty());
    for seed in seeds {
        assert_eq!(simulate(seed, None, Trace::none()).violation, None, "seed {seed}");
    }
}

#[test]
fn cluster_regression_seeds_pass() {
    let seeds = regression_seeds("cluster seed ");
    assert!(!seeds.is_empty());
    for seed in seeds {
        let outcome = cluster::simulate(seed, None, Trace::none());
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
}

#[test]
fn runs_are_deterministic() {
    let traced = |seed: u64| simulate(seed, None, Trace::to(io::sink()));
    for seed in [1, 2, 3] {
        let (first, second) = (traced(seed), traced(seed));
        assert_eq!((first.hash, first.events), (second.hash, second.events), "seed {seed}");
        assert_eq!(simulate(seed, None, Trace::none()).events, first.events, "seed {seed}");
        assert_ne!(first.hash, traced(seed + 10).hash);
    }
}

#[test]
fn short_campaign_passes_and_covers_all_faults() {
    let campaign = Campaign::run(100_000, FAILOVERS, None, |_| {});
    assert_eq!(campaign.total.violation, None, "seed {}", campaign.total.seed);
    assert!(campaign.total.failovers >= FAILOVERS);
    assert_eq!(campaign.weakness(), None);
    assert!(campaign.total.acknowledged > 0);
}

#[test]
fn mutations_are_detected_without_false_positives() {
    for (rule, complaints) in [
        (Mutation::NoEpochCheck, &["was not promoted", "two primaries"][..]),
        (Mutation::VoteTwice, &["voted twice", "two promotions"]),
        (Mutation::VoteNotDurable, &["voted twice", "two promotions"]),
        (Mutation::PromoteWithoutQuorum, &["promotes node"]),
        (
            Mutation::TrustFirstSentinel,
            &["although a sentinel reported", "although a server reported"],
        ),
        (Mutation::IgnorePeerData, &["starts as an empty primary"]),
        (Mutation::IgnoreNewerConfig, &["not converged", "no primary", "was not promoted"]),
        (Mutation::StayPrimary, &["not converged", "no primary"]),
        (Mutation::ReuseReplid, &["has divergent data"]),
        (Mutation::PsyncAnyReplid, &["has divergent data"]),
        (Mutation::PsyncAnyOffset, &["cannot start the stream at the agreed offset"]),
        (Mutation::SkipCommands, &["has divergent data"]),
        (Mutation::IgnoreBarrier, &["acknowledged writes from its AOF"]),
        (Mutation::IgnoreLease, &["ms of isolation"]),
    ] {
        // Two mutations rarely have an effect, so their campaigns start near a seed where they do.
        let first = match rule {
            Mutation::TrustFirstSentinel => 190,
            Mutation::VoteNotDurable => 30,
            _ => 100_000,
        };
        let campaign = Campaign::run(first, MUTANT_FAILOVERS_MAX, Some(rule), |_| {});
        let seed = campaign.total.seed;
        let what = campaign.total.violation.unwrap_or_default();
        assert!(complaints.iter().any(|part| what.contains(part)), "{}: {what}", rule.name());
        let unmutated = simulate(seed, None, Trace::none());
        assert_eq!(unmutated.violation, None, "seed {seed} fails without the mutation, too");
    }
}
