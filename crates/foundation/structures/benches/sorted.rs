//! Benchmarks sorted sets: `cargo bench -p structures --bench sorted [-- MEMBERS]` (default 1,000,000).
//!
//! Members are 19 bytes long. Scores are random integers from a fixed seed, each shared by about 2 members. Results are
//! nanoseconds per operation, the median of 5 passes in random order. The safe baseline stores each member once,
//! reference-counted, in a `HashMap<Arc<[u8]>, f64>` with the same hash and a `BTreeSet<(score, Arc<[u8]>)>`. It can
//! find ranks only by counting, so rank operations have no baseline.

mod timing;

use base::random::Random;
use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasherDefault;
use std::io::{Write, stdout};
use std::ops::Range;
use std::sync::Arc;
use structures::SortedIndex;
use timing::{Fold, PASSES, hash, measure, shuffle};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const MEMBERS_DEFAULT: usize = 1_000_000;
/// The number of members per range query.
const RANGE: usize = 10;
/// The number of entries read per step.
const STEP: usize = 256;

#[derive(Clone, Copy, PartialEq)]
struct Score(f64);

impl Eq for Score {}

impl PartialOrd for Score {
    fn partial_cmp(&self, other: &Score) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Score {
    fn cmp(&self, other: &Score) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

/// The baseline: an equivalent structure built from the standard library.
#[derive(Default)]
struct Baseline {
    scores: HashMap<Arc<[u8]>, f64, BuildHasherDefault<Fold>>,
    order: BTreeSet<(Score, Arc<[u8]>)>,
}

impl Baseline {
    fn insert(&mut self, member: &[u8], score: f64) {
        let (name, old) = match self.scores.get_key_value(member) {
            Some((name, old)) => (Arc::clone(name), Some(*old)),
            None => (Arc::from(member), None),
        };
        if let Some(old) = old {
            self.order.remove(&(Score(old), Arc::clone(&name)));
        }
        self.order.insert((Score(score), Arc::clone(&name)));
        self.scores.insert(name, score);
    }

    fn remove(&mut self, member: &[u8]) {
        if let Some((name, score)) = self.scores.remove_entry(member) {
            self.order.remove(&(Score(score), name));
        }
    }
}

type Member = ([u8; 19], f64);

fn members(count: usize, random: &mut Random) -> Vec<Member> {
    let mut members: Vec<Member> = (0..count)
        .map(|number| {
            let text = format!("member:{number:012}");
            (text.as_bytes().try_into().expect("19 bytes"), score(count, random))
        })
        .collect();
    shuffle(&mut members, random);
    members
}

#[allow(clippy::cast_precision_loss, reason = "small numbers")]
fn score(count: usize, random: &mut Random) -> f64 {
    random.below(count as u64 / 2 + 1) as f64
}

fn show(what: &str, index: u64, baseline: Option<u64>) {
    let text = |tenths: u64| format!("{}.{}", tenths / 10, tenths % 10);
    let baseline =
        baseline.map_or_else(String::new, |tenths| format!("  baseline {:>8} ns", text(tenths)));
    writeln!(stdout(), "{what:<36} {:>8} ns{baseline}", text(index)).expect("stdout");
}

fn fill(members: &[Member]) -> (SortedIndex, Baseline) {
    let mut index = SortedIndex::new(hash);
    let mut baseline = Baseline::default();
    for (member, score) in members {
        index.insert(member, *score);
        baseline.insert(member, *score);
    }
    (index, baseline)
}

/// Splits the ranks of all members into ranges of [`STEP`].
fn steps(sorted: &SortedIndex) -> impl Iterator<Item = Range<usize>> {
    let len = sorted.len();
    (0..len).step_by(STEP).map(move |from| from..(from + STEP).min(len))
}

fn reads(members: &[Member], index: &SortedIndex, baseline: &Baseline) {
    let count = members.len();
    let find = |get: &dyn Fn(&[u8]) -> Option<f64>| {
        measure(count, || members.iter().filter(|(member, _)| get(member).is_some()).count())
    };
    show(
        "score of a member",
        find(&|member| index.score(member)),
        Some(find(&|member| baseline.scores.get(member).copied())),
    );
    let range = measure(count, || {
        members.iter().fold(0, |sum, (_, score)| {
            let from = index.partition_at(*score, |_| false);
            let to = (from + RANGE).min(index.len());
            sum + index.iter(from..to).map(|(member, _)| member.len()).sum::<usize>()
        })
    });
    let empty: Arc<[u8]> = Arc::from(&b""[..]);
    let baseline_range = measure(count, || {
        members.iter().fold(0, |sum, (_, score)| {
            let found = baseline.order.range((Score(*score), Arc::clone(&empty))..).take(RANGE);
            sum + found.map(|(_, member)| member.len()).sum::<usize>()
        })
    });
    show("range of 10 members by score", range, Some(baseline_range));
    let all =
        measure(count, || index.iter(0..count).fold(0, |sum, (member, _)| sum + member.len()));
    let baseline_all =
        measure(count, || baseline.order.iter().fold(0, |sum, (_, member)| sum + member.len()));
    show("all members in order, each", all, Some(baseline_all));
    // Read in steps, as snapshots do. The baseline looks up each entry, which needs no `unsafe`.
    let entries = measure(count, || {
        steps(index).fold(0, |sum, ranks| {
            index.prefetch(ranks.clone());
            sum + index.entries(ranks).map(|entry| entry.key().len()).sum::<usize>()
        })
    });
    let looked_up = measure(count, || {
        steps(index).fold(0, |sum, ranks| {
            index.prefetch(ranks.clone());
            let entries = index.iter(ranks).filter_map(|(member, _)| index.entry(member));
            sum + entries.map(|entry| entry.key().len()).sum::<usize>()
        })
    });
    show("entries in order, each", entries, Some(looked_up));
    let rank = measure(count, || {
        members.iter().fold(0, |sum, (member, _)| sum + index.rank(member).unwrap_or(0))
    });
    show("rank of a member", rank, None);
    let mut random = Random::from_seed(2);
    let at = measure(count, || {
        (0..count).fold(0, |sum, _| {
            let rank = usize::try_from(random.below(count as u64)).unwrap_or(0);
            sum + index.at(rank).map_or(0, |(member, _)| member.len())
        })
    });
    show("member at a rank", at, None);
}

fn main() {
    let requested = std::env::args().find_map(|word| word.parse().ok());
    let count = requested.unwrap_or(MEMBERS_DEFAULT);
    let mut random = Random::from_seed(1);
    let members = members(count, &mut random);
    let changed: Vec<Member> =
        members.iter().map(|(member, _)| (*member, score(count, &mut random))).collect();
    writeln!(stdout(), "{count} members").expect("stdout");
    let insert = measure(count, || {
        let mut index = SortedIndex::new(hash);
        for (member, score) in &members {
            let _old = index.insert(member, *score);
        }
        index
    });
    let baseline_insert = measure(count, || {
        let mut baseline = Baseline::default();
        for (member, score) in &members {
            baseline.insert(member, *score);
        }
        baseline
    });
    show("insert", insert, Some(baseline_insert));
    let (mut index, mut baseline) = fill(&members);
    reads(&members, &index, &baseline);
    // Alternate between two sets of scores, so that every pass changes every score.
    let mut pass = 0;
    let mut next = || {
        pass += 1;
        if pass % 2 == 1 { &changed } else { &members }
    };
    let change = measure(count, || {
        for (member, score) in next() {
            let _old = index.insert(member, *score);
        }
    });
    let baseline_change = measure(count, || {
        for (member, score) in next() {
            baseline.insert(member, *score);
        }
    });
    show("change of a score", change, Some(baseline_change));
    let mut filled: Vec<(SortedIndex, Baseline)> = (0..PASSES).map(|_| fill(&members)).collect();
    let mut at = 0;
    let remove = measure(count, || {
        for (member, _) in &members {
            let _old = filled[at].0.remove(member);
        }
        at += 1;
    });
    at = 0;
    let baseline_remove = measure(count, || {
        for (member, _) in &members {
            filled[at].1.remove(member);
        }
        at += 1;
    });
    show("remove", remove, Some(baseline_remove));
}
