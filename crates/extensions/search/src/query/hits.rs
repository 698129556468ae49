//! The matches in one segment, and the set operations on them.

use crate::index::DocId;

/// The number of documents that an intersection searches for before it visits the matches.
const SEARCHES: usize = 64;

/// Documents in ascending order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hits {
    pub(crate) documents: Vec<DocId>,
    /// One score per document, or none if scores were not requested.
    pub(crate) scores: Vec<f64>,
}

/// How the scores of a document in two lists give one.
#[derive(Clone, Copy, Debug)]
pub(super) enum Combination {
    Sum,
    Maximum,
}

/// Passes the indexes of each document that both lists have to `visit`.
///
/// It searches the longer list for each document of the shorter. The searches have no unpredictable branch and do not
/// depend on each other, so the CPU overlaps them, unlike the steps of a merge.
#[inline]
pub(super) fn intersect(left: &[DocId], right: &[DocId], mut visit: impl FnMut(usize, usize)) {
    let is_left_shorter = left.len() <= right.len();
    let (short, long) = if is_left_shorter { (left, right) } else { (right, left) };
    let mut found = [(0_u8, 0); SEARCHES];
    for (number, documents) in short.chunks(SEARCHES).enumerate() {
        let mut count = 0;
        for (offset, document) in (0..).zip(documents) {
            let at = long.partition_point(|other| other <= document).saturating_sub(1);
            found[count] = (offset, at as DocId);
            count += usize::from(long[at] == *document);
        }
        for &(offset, in_long) in &found[..count] {
            let in_short = number * SEARCHES + usize::from(offset);
            let in_long = usize::from(in_long);
            let (one, other) =
                if is_left_shorter { (in_short, in_long) } else { (in_long, in_short) };
            visit(one, other);
        }
    }
}

impl Hits {
    /// Returns `documents`, each with `score` if there is one.
    pub(super) fn new(documents: Vec<DocId>, score: Option<f64>) -> Hits {
        Hits {
            scores: score.map_or_else(Vec::new, |score| vec![score; documents.len()]),
            documents,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.documents.len()
    }

    #[inline]
    pub(crate) fn score(&self, at: usize) -> f64 {
        self.scores.get(at).copied().unwrap_or(0.0)
    }

    #[inline]
    pub(super) fn retain(&mut self, mut keeps: impl FnMut(DocId) -> bool) {
        let mut len = 0;
        for at in 0..self.len() {
            let document = self.documents[at];
            self.documents[len] = document;
            if let Some(&score) = self.scores.get(at) {
                self.scores[len] = score;
            }
            len += usize::from(keeps(document));
        }
        self.documents.truncate(len);
        self.scores.truncate(len);
    }

    /// Adds the scores of the same documents in `other`.
    pub(super) fn add_scores(&mut self, other: &Hits) {
        if !self.scores.is_empty() {
            intersect(&self.documents, &other.documents, |own, theirs| {
                self.scores[own] += other.score(theirs);
            });
        }
    }

    fn unite(self, other: Hits, combination: Combination) -> Hits {
        match combination {
            _ if other.len() == 0 => self,
            _ if self.len() == 0 => other,
            Combination::Sum => self.merge(&other, |one, two| one + two),
            Combination::Maximum => self.merge(&other, f64::max),
        }
    }

    fn merge(&self, other: &Hits, combine: impl Fn(f64, f64) -> f64) -> Hits {
        let capacity = self.len() + other.len();
        let mut all = Hits::new(vec![0; capacity], self.scores.first().map(|_| 0.0));
        let mut one = 0;
        let mut two = 0;
        let mut len = 0;
        while let (Some(&own), Some(&theirs)) = (self.documents.get(one), other.documents.get(two))
        {
            all.documents[len] = own.min(theirs);
            if let Some(score) = all.scores.get_mut(len) {
                // A branch on the order of the documents would be unpredictable.
                let first = self.scores[one];
                let second = other.scores[two];
                let choice = usize::from(own >= theirs) + usize::from(own > theirs);
                *score = [first, combine(first, second), second][choice];
            }
            one += usize::from(own <= theirs);
            two += usize::from(theirs <= own);
            len += 1;
        }
        all.documents.truncate(len);
        all.scores.truncate(len);
        for (rest, at) in [(self, one), (other, two)] {
            all.documents.extend_from_slice(&rest.documents[at..]);
            all.scores.extend_from_slice(rest.scores.get(at..).unwrap_or_default());
        }
        all
    }
}

/// Unites N lists in a balanced tree, which holds O(log N) of them at a time. Its shape depends only on N, so equal
/// documents get exactly equal scores in all segments.
pub(super) struct Union {
    combination: Combination,
    stack: smallvec::SmallVec<[Hits; 2]>,
    count: usize,
}

impl Union {
    pub(super) fn new(combination: Combination) -> Union {
        Union { combination, stack: smallvec::SmallVec::new(), count: 0 }
    }

    pub(super) fn sum() -> Union {
        Union::new(Combination::Sum)
    }

    pub(super) fn push(&mut self, mut hits: Hits) {
        self.count += 1;
        for _ in 0..self.count.trailing_zeros() {
            hits = self.stack.pop().unwrap_or_default().unite(hits, self.combination);
        }
        self.stack.push(hits);
    }

    pub(super) fn finish(self) -> Hits {
        self.stack.into_iter().rfold(Hits::default(), |all, hits| hits.unite(all, self.combination))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;
    use std::collections::BTreeMap;

    type Model = BTreeMap<DocId, f64>;

    fn hits(model: &Model) -> Hits {
        Hits {
            documents: model.keys().copied().collect(),
            scores: model.values().copied().collect(),
        }
    }

    #[test]
    fn intersections_and_unions_match_those_of_maps() {
        let random = &mut Random::from_seed(1);
        for _ in 0..300 {
            let [left, right]: [Model; 2] = [(); 2].map(|()| {
                let len = [0, 1, 5, 100, 500][random.below(5) as usize];
                let entry = |_| (DocId::MAX - random.below(400) as DocId, random.below(99) as f64);
                (0..len).map(entry).collect()
            });
            let one = hits(&left);
            let other = hits(&right);
            let mut common = Vec::new();
            intersect(&one.documents, &other.documents, |own, theirs| {
                common.push([one.documents[own], other.documents[theirs]]);
            });
            let expected = left.keys().filter(|document| right.contains_key(document));
            assert_eq!(common, expected.map(|&document| [document; 2]).collect::<Vec<_>>());
            for combination in [Combination::Sum, Combination::Maximum] {
                let mut all = left.clone();
                for (&document, &score) in &right {
                    let own = all.entry(document).or_default();
                    *own = match combination {
                        Combination::Sum => *own + score,
                        Combination::Maximum => own.max(score),
                    };
                }
                let united = one.clone().unite(other.clone(), combination);
                let expected = hits(&all);
                assert_eq!(
                    (united.documents, united.scores),
                    (expected.documents, expected.scores)
                );
            }
        }
    }
}
