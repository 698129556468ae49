//! The scoring functions of Redis. The score of a document is the weighted sum of those of the matching leaves of the
//! query, followed by a factor for the whole document.

use crate::arguments::named;
use crate::index::segment::Measures;
use crate::settings::SCORERS;

/// Redis stores this constant of BM25 in single precision, which shows in the digits of a score.
const K1: f64 = 1.2_f32 as f64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scorer {
    Bm25,
    /// Divided by the highest score.
    Bm25Normalized,
    Bm25Tanh,
    /// The variant of Redis before version 8, which ignores the length of the document.
    Bm25Legacy,
    TfIdf,
    TfIdfByLength,
    DisMax,
    DocumentScore,
    Hamming,
}

/// The totals of an index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Corpus {
    pub(crate) documents: f64,
    pub(crate) average_length: f64,
}

impl Scorer {
    pub(crate) fn parse(name: &[u8]) -> Option<Scorer> {
        use Scorer::{
            Bm25, Bm25Legacy, Bm25Normalized, Bm25Tanh, DisMax, DocumentScore, Hamming, TfIdf,
            TfIdfByLength,
        };
        let all = [
            Bm25,
            Bm25Normalized,
            Bm25Tanh,
            Bm25Legacy,
            TfIdf,
            TfIdfByLength,
            DisMax,
            DocumentScore,
            Hamming,
        ];
        named(&std::array::from_fn::<_, 9, _>(|at| (SCORERS[at], all[at])), name)
    }

    pub(crate) fn name(self) -> &'static str {
        SCORERS[self as usize]
    }

    pub(crate) fn is_standard(self) -> bool {
        matches!(self, Scorer::Bm25 | Scorer::Bm25Normalized | Scorer::Bm25Tanh)
    }

    /// Returns whether the score is divided by the distance between the words.
    pub(crate) fn uses_distance(self) -> bool {
        matches!(self, Scorer::Bm25Legacy | Scorer::TfIdf | Scorer::TfIdfByLength)
    }

    /// Returns the factor for a term that occurs in `matches` documents.
    pub(crate) fn rarity(self, corpus: Corpus, matches: f64) -> f64 {
        match self {
            _ if self.is_standard() => {
                (1.0 + ((corpus.documents - matches).max(0.0) + 0.5) / (matches + 0.5)).ln()
            }
            _ if self.uses_distance() => {
                (1.0 + (corpus.documents + 1.0) / matches.max(1.0)).log2().floor()
            }
            _ => 1.0,
        }
    }

    /// Returns the score of a term, apart from its rarity.
    #[inline]
    pub(crate) fn term(self, corpus: Corpus, frequency: f64, length: u32) -> f64 {
        match self {
            _ if self.is_standard() => {
                let relative_length = if corpus.average_length > 0.0 {
                    f64::from(length) / corpus.average_length
                } else {
                    1.0
                };
                frequency * f64::from(K1 as f32 + 1.0)
                    / (frequency + K1 * (0.25 + 0.75 * relative_length))
            }
            Scorer::Bm25Legacy => {
                frequency / (frequency + K1 * (0.5 + 0.5 * corpus.average_length))
            }
            _ => frequency,
        }
    }

    /// Returns the final score, given the sum over the query. Hamming distances are computed by [`hamming`].
    pub(crate) fn document(self, sum: f64, measures: Measures, tanh_factor: f64) -> f64 {
        let own = f64::from(measures.score);
        let divided =
            |divisor: u32| if divisor == 0 { 0.0 } else { own * sum / f64::from(divisor) };
        match self {
            Scorer::Bm25 | Scorer::Bm25Normalized | Scorer::Bm25Legacy => own * sum,
            Scorer::Bm25Tanh => (own * sum / tanh_factor).tanh(),
            Scorer::TfIdf => divided(measures.frequency_max),
            Scorer::TfIdfByLength => divided(measures.length),
            Scorer::DisMax | Scorer::Hamming => sum,
            Scorer::DocumentScore => own,
        }
    }
}

/// Returns the similarity of two payloads, which is 0 unless they have the same length.
pub(crate) fn hamming(one: &[u8], other: &[u8]) -> f64 {
    let bits: u32 = one.iter().zip(other).map(|(one, other)| (one ^ other).count_ones()).sum();
    if one.is_empty() || one.len() != other.len() { 0.0 } else { 1.0 / (f64::from(bits) + 1.0) }
}
