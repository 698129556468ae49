//! The matches in one segment, and the set operations on them.

use crate::index::DocId;

/// How much longer than the other a list must be for a binary search to beat a merge.
const SEARCH_RATIO: usize = 4;

/// Documents in ascending order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hits {
    pub(crate) documents: Vec<DocId>,
    /// One score per document, or none if scores were not requested.
    pub(crate) scores: Vec<f64>,
}

/// Passes the indexes of each document that both lists have to `visit`.
#[inline]
pub(super) fn intersect(left: &[DocId], right: &[DocId], mut visit: impl FnMut(usize, usize)) {
    let (mut one, mut other) = (0, 0);
    let (searches_left, searches_right) =
        (left.len() > SEARCH_RATIO * right.len(), right.len() > SEARCH_RATIO * left.len());
    while let (Some(&own), Some(&theirs)) = (left.get(one), right.get(other)) {
        if own == theirs {
            visit(one, other);
        } else if searches_left && own < theirs {
            one += left[one..].partition_point(|&next| next < theirs);
            continue;
        } else if searches_right && theirs < own {
            other += right[other..].partition_point(|&next| next < own);
            continue;
        }
        (one, other) = (one + usize::from(own <= theirs), other + usize::from(theirs <= own));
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

    fn unite(self, other: Hits, combine: fn(f64, f64) -> f64) -> Hits {
        if self.len() == 0 || other.len() == 0 {
            return if self.len() == 0 { other } else { self };
        }
        let (is_scored, len) = (!self.scores.is_empty(), self.len() + other.len());
        let (mut all, mut one, mut two) = (Hits::default(), 0, 0);
        all.documents.reserve_exact(len);
        all.scores.reserve_exact(if is_scored { len } else { 0 });
        while let (Some(&own), Some(&theirs)) = (self.documents.get(one), other.documents.get(two))
        {
            all.documents.push(own.min(theirs));
            if is_scored {
                let scores = [self.scores[one], other.scores[two]];
                all.scores.push(if own == theirs {
                    combine(scores[0], scores[1])
                } else {
                    scores[usize::from(theirs < own)]
                });
            }
            (one, two) = (one + usize::from(own <= theirs), two + usize::from(theirs <= own));
        }
        for (rest, at) in [(&self, one), (&other, two)] {
            all.documents.extend_from_slice(&rest.documents[at..]);
            all.scores.extend_from_slice(rest.scores.get(at..).unwrap_or_default());
        }
        all
    }
}

/// Unites N lists in a balanced tree, which holds O(log N) of them at a time. Its shape depends only on N, so equal
/// documents get exactly equal scores in all segments.
pub(super) struct Union {
    combine: fn(f64, f64) -> f64,
    stack: smallvec::SmallVec<[Hits; 2]>,
    count: usize,
}

impl Union {
    pub(super) fn new(combine: fn(f64, f64) -> f64) -> Union {
        Union { combine, stack: smallvec::SmallVec::new(), count: 0 }
    }

    pub(super) fn sum() -> Union {
        Union::new(|one, other| one + other)
    }

    pub(super) fn push(&mut self, mut hits: Hits) {
        self.count += 1;
        for _ in 0..self.count.trailing_zeros() {
            hits = self.stack.pop().unwrap_or_default().unite(hits, self.combine);
        }
        self.stack.push(hits);
    }

    pub(super) fn finish(self) -> Hits {
        self.stack.into_iter().rfold(Hits::default(), |all, hits| hits.unite(all, self.combine))
    }
}
