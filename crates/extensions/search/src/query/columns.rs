//! Evaluates the conditions on numbers, locations and shapes.

use super::matcher::{Matcher, Within};
use super::plan::Filter;
use super::{Bound, Circle, Range};
use crate::error::Result;
use crate::index::DocId;
use crate::index::contents::Position;
use crate::index::numbers::Numbers;
use crate::index::segment::Column;
use fixedbitset::FixedBitSet;
use geoshape::{Relation, Shape};
use smallvec::SmallVec;
use std::borrow::Cow;
use values::geo;

/// The work of computing the distance to a location, for a clock.
const DISTANCE_WORK: usize = 16;

type Ranks = SmallVec<[std::ops::Range<usize>; 9]>;

impl Filter {
    pub(super) fn circle(circle: Circle) -> Filter {
        let shape = geo::Shape::Circle { radius: circle.radius };
        let search = geo::Search { center: circle.center, shape, unit: circle.unit.1 };
        let bound = |hash: u64, is_exclusive| Bound { value: hash as f64, is_exclusive };
        let cells = search
            .ranges()
            .into_iter()
            .map(|cell| Range { min: bound(cell.start, false), max: bound(cell.end, true) });
        Filter::Circle(search, cells.collect())
    }

    /// Returns the ranks of the values that can match, or `None` if all must be tested.
    fn ranks(&self, numbers: &Numbers) -> Option<Ranks> {
        let ranges = match self {
            Filter::Range(range) => std::slice::from_ref(range),
            Filter::Circle(_, cells) => cells,
            Filter::Shape(..) => return None,
        };
        ranges
            .iter()
            .map(|range| {
                numbers.ranks(|value| range.is_above(value), |value| range.is_below(value))
            })
            .collect()
    }

    #[inline]
    fn accepts(&self, value: f64) -> bool {
        match self {
            Filter::Range(range) => range.contains(value),
            Filter::Circle(search, cells) => {
                cells.iter().any(|cell| cell.contains(value))
                    && search.reach(geo::Position::of_score(value)).is_some()
            }
            Filter::Shape(..) => false,
        }
    }
}

impl Matcher<'_> {
    /// Returns the number of values in `part` that can match, if a sorted column gives that.
    pub(super) fn candidates(&self, field: usize, filter: &Filter, part: u16) -> Option<usize> {
        let ranks = filter.ranks(&self.part(part).segment.columns.get(field)?.numbers)?;
        Some(ranks.iter().map(ExactSizeIterator::len).sum())
    }

    /// Returns the documents in `within` that meet the condition, unless `field` has expired in them.
    pub(super) fn filter(
        &self,
        field: usize,
        filter: &Filter,
        part: u16,
        within: Within<'_>,
    ) -> Result<Vec<DocId>> {
        let Some(column) = self.part(part).segment.columns.get(field) else {
            return Ok(Vec::new());
        };
        let mut found = match filter {
            Filter::Shape(relation, shape) => self.shapes(column, *relation, shape, within)?,
            _ => self.numbers(&column.numbers, filter, part, within)?,
        };
        if self.has_expired_fields(part) {
            found.retain(|&document| !self.has_expired(Position { part, document }, Some(field)));
        }
        Ok(found)
    }

    /// Tests the documents in `within` or collects the sorted values in range, whichever are fewer.
    fn numbers(
        &self,
        numbers: &Numbers,
        filter: &Filter,
        part: u16,
        within: Within<'_>,
    ) -> Result<Vec<DocId>> {
        /// The number of documents that are tested faster than a range is found.
        const TESTED_MIN: usize = 32;
        let part = self.part(part);
        let is_circle = matches!(filter, Filter::Circle(..));
        let tested = within.map_or(part.len(), <[DocId]>::len);
        let work = if is_circle { DISTANCE_WORK } else { 1 };
        let count = |ranks: &Ranks| ranks.iter().map(ExactSizeIterator::len).sum::<usize>();
        let ranks = (tested > TESTED_MIN).then(|| filter.ranks(numbers)).flatten();
        let Some(ranks) = ranks.filter(|ranks| count(ranks) < tested) else {
            self.clock.spend(tested * work / 2)?;
            let documents = within.map_or_else(|| part.documents().collect(), Cow::Borrowed);
            return Ok(match filter {
                // A loop of its own needs no branch.
                Filter::Range(range) => numbers.select(&documents, |value| range.contains(value)),
                _ => numbers.select(&documents, |value| filter.accepts(value)),
            });
        };
        self.clock.spend(count(&ranks) * work / 2 + part.len() / 512)?;
        let mut found = FixedBitSet::with_capacity(part.len());
        for rank in ranks.into_iter().flatten() {
            if !is_circle || numbers.ranked(rank).is_some_and(|(_, hash)| filter.accepts(hash)) {
                found.insert(numbers.ranked_document(rank).into());
            }
        }
        Ok(match within {
            Some(within) => {
                within.iter().copied().filter(|&document| found.contains(document.into())).collect()
            }
            None => found.ones().map(|document| document as DocId).collect(),
        })
    }

    fn shapes(
        &self,
        column: &Column,
        relation: Relation,
        shape: &Shape,
        within: Within<'_>,
    ) -> Result<Vec<DocId>> {
        let mut found = Vec::new();
        let mut test = |shapes: &[(DocId, std::sync::Arc<Shape>)]| {
            for (document, own) in shapes {
                self.clock.spend(if own.is_near(shape) {
                    32 * (own.corners() + shape.corners())
                } else {
                    1
                })?;
                found.extend(own.relates(relation, shape).then_some(*document));
            }
            Result::Ok(())
        };
        let of = |document: DocId| {
            let rest = &column.shapes[column.shapes.partition_point(|one| one.0 < document)..];
            &rest[..rest.partition_point(|one| one.0 == document)]
        };
        match within {
            Some(within) => within.iter().try_for_each(|&document| test(of(document)))?,
            None => test(&column.shapes)?,
        }
        found.dedup();
        Ok(found)
    }
}
