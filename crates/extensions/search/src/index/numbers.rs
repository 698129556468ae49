//! A column of numbers or geohashes. It finds the values of a document and, after a merge, the documents in a range.

use super::integers::Integers;
use super::postings::DocId;
use std::ops::Range;

/// The codes below this are 0 for no value, and small integers plus 1. Any other code is the inverted bits of a float. Only
/// a NaN would give a lower one.
const FLOAT_CODES: u64 = 1 << 32;

/// An *entry* is the first value of a document, with the document's number, or one of `others`, which follow.
#[derive(Clone, Debug, Default)]
pub(crate) struct Numbers {
    /// The code of each document's first value. Equal values have equal codes.
    pub(crate) codes: Integers,
    /// The further values of JSON documents, by document.
    others: Vec<(DocId, f64)>,
    /// After a merge, the entries by value and document.
    order: Option<Integers>,
    len: usize,
}

fn encode(value: f64) -> u64 {
    let small = value as u32;
    let is_small = small < u32::MAX && f64::from(small).to_bits() == value.to_bits();
    if is_small { u64::from(small) + 1 } else { !value.to_bits() }
}

impl Numbers {
    #[inline]
    pub(crate) fn decode(code: u64) -> Option<f64> {
        match code {
            0 => None,
            1..FLOAT_CODES => Some(f64::from((code - 1) as u32)),
            _ => Some(f64::from_bits(!code)),
        }
    }

    /// Returns the number of values.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn first(&self, document: DocId) -> Option<f64> {
        Numbers::decode(self.codes.get(document.into()))
    }

    #[inline]
    pub(crate) fn values(&self, document: DocId) -> impl Iterator<Item = f64> {
        let others = &self.others[self.others.partition_point(|one| one.0 < document)..];
        let others = others.iter().take_while(move |one| one.0 == document);
        self.first(document).into_iter().chain(others.map(|one| one.1))
    }

    /// Returns those of `documents` that have a value for which `holds` is true.
    #[inline]
    pub(crate) fn select(&self, documents: &[DocId], holds: impl Fn(f64) -> bool) -> Vec<DocId> {
        if !self.others.is_empty() {
            return documents.iter().copied().filter(|&one| self.values(one).any(&holds)).collect();
        }
        let mut found = vec![0; documents.len()];
        let mut len = 0;
        self.codes.gather(documents, |at, code| {
            found[len] = documents[at];
            len += usize::from(Numbers::decode(code).is_some_and(&holds));
        });
        found.truncate(len);
        found
    }

    /// Adds a value to the newest document.
    pub(super) fn push(&mut self, document: DocId, value: f64) {
        if self.codes.len() > document.into() {
            self.others.push((document, value));
        } else {
            self.codes.push_at(document.into(), encode(value));
        }
        self.len += 1;
    }

    #[inline]
    fn entry(&self, entry: usize) -> (DocId, f64) {
        match entry.checked_sub(self.codes.len()) {
            Some(other) => self.others[other],
            None => (entry as DocId, self.first(entry as DocId).unwrap_or(0.0)),
        }
    }

    /// Returns the entry with this rank in ascending order, or `None` if the column is not sorted.
    #[inline]
    pub(crate) fn ranked(&self, rank: usize) -> Option<(DocId, f64)> {
        Some(self.entry(self.order.as_ref()?.get(rank) as usize))
    }

    /// Like [`Numbers::ranked`], but `None` for any value other than the first of its document.
    #[inline]
    pub(crate) fn first_ranked(&self, rank: usize) -> Option<(DocId, f64)> {
        let entry = self.order.as_ref()?.get(rank) as usize;
        (entry < self.codes.len()).then(|| self.entry(entry))
    }

    /// Returns the document of the entry with this rank. The column must be sorted.
    #[inline]
    pub(crate) fn ranked_document(&self, rank: usize) -> DocId {
        let entry = self.order.as_ref().map_or(0, |order| order.get(rank)) as usize;
        entry.checked_sub(self.codes.len()).map_or(entry as DocId, |other| self.others[other].0)
    }

    /// Returns the ranks of the values that are neither too low nor too high, or `None` if the column is not sorted.
    pub(crate) fn ranks(
        &self,
        is_too_low: impl Fn(f64) -> bool,
        is_too_high: impl Fn(f64) -> bool,
    ) -> Option<Range<usize>> {
        self.order.as_ref()?;
        let start = self.partition_point(0, is_too_low);
        Some(start..self.partition_point(start, |value| !is_too_high(value)))
    }

    fn partition_point(&self, mut low: usize, holds: impl Fn(f64) -> bool) -> usize {
        let holds = |rank| self.ranked(rank).is_some_and(|entry| holds(entry.1));
        let mut high = self.len;
        // A range often includes or excludes a whole segment.
        if low == high || !holds(low) {
            return low;
        }
        if holds(high - 1) {
            return high;
        }
        while low < high {
            let middle = low.midpoint(high);
            if holds(middle) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Merges columns. Each comes with the new numbers of its documents, which ascend over all of them.
    pub(super) fn merge<'a>(
        sources: impl Iterator<Item = (&'a Numbers, &'a [Option<DocId>])>,
    ) -> Numbers {
        let mut merged = Numbers::default();
        for (source, numbers) in sources {
            for (old, new) in (0..=DocId::MAX).zip(numbers).take(source.codes.len()) {
                if let Some(new) = *new {
                    source.values(old).for_each(|value| merged.push(new, value));
                }
            }
        }
        let is_present =
            |&entry: &usize| entry >= merged.codes.len() || merged.codes.get(entry) > 0;
        let entries = (0..merged.codes.len() + merged.others.len()).filter(is_present);
        let mut entries: Vec<_> = entries.map(|entry| (merged.entry(entry), entry)).collect();
        entries.sort_unstable_by(|(one, _), (other, _)| {
            one.1.total_cmp(&other.1).then(one.0.cmp(&other.0))
        });
        merged.order = Some(entries.into_iter().map(|(_, entry)| entry as u64).collect());
        merged.codes.shrink();
        merged.others.shrink_to_fit();
        merged
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let order = self.order.as_ref().map_or(0, Integers::heap_bytes);
        self.codes.heap_bytes() + super::memory::capacity_bytes(&self.others) + order
    }
}

#[cfg(test)]
mod tests {
    use super::{Numbers, encode};

    #[test]
    fn every_number_survives_its_code() {
        let small = [0.0, 1.0, 4_294_967_294.0, 4_294_967_295.0, 4_294_967_296.0, 5e-324];
        for value in small.into_iter().chain([0.5, -1.0, f64::INFINITY, f64::NEG_INFINITY]) {
            assert_eq!(Numbers::decode(encode(value)), Some(value));
        }
    }
}
