//! Evaluates the conditions on numbers, locations, shapes and missing fields.

use super::matcher::{Hit, Matcher, Within, member};
use super::{Circle, Range};
use crate::error::Result;
use crate::index::contents::Part;
use crate::shape::{Relation, Shape};
use values::geo;

impl Matcher<'_> {
    /// Returns the documents that `find` reports for each part, unless `field` has expired in them.
    fn filter(
        &self,
        field: Option<usize>,
        within: Within<'_>,
        find: impl Fn(&Part, &mut Vec<u32>) -> Result<()>,
    ) -> Result<Vec<Hit>> {
        let (mut positions, mut found) = (Vec::new(), Vec::new());
        for (part, _) in self.parts(within) {
            find(part, &mut found)?;
            self.clock.spend(2 * found.len())?;
            positions.extend(
                found
                    .drain(..)
                    .filter(|&document| part.is_live(document))
                    .map(|document| part.base + document),
            );
        }
        positions.retain(|&position| !self.has_expired(position, field));
        Ok(self.select(positions, within))
    }

    pub(super) fn select(&self, mut positions: Vec<u32>, within: Within<'_>) -> Vec<Hit> {
        let scorer = self.options.scorer;
        let score = if scorer.is_standard() { 0.0 } else { scorer.term(self.corpus(), 1, 0) };
        positions.sort_unstable();
        positions.dedup();
        let mut is_within = member(within);
        positions
            .into_iter()
            .filter(|&position| is_within(position))
            .map(|position| Hit { position, score })
            .collect()
    }

    pub(super) fn range(&self, field: usize, range: Range, within: Within<'_>) -> Result<Vec<Hit>> {
        self.filter(Some(field), within, |part, found| {
            let numbers = part.segment.numbers_around(field, range.min.value, range.max.value);
            self.clock.spend(numbers.len() / 4)?;
            found.extend(numbers.iter().filter(|one| range.contains(one.0)).map(|one| one.1));
            Ok(())
        })
    }

    pub(super) fn circle(
        &self,
        field: usize,
        circle: Circle,
        within: Within<'_>,
    ) -> Result<Vec<Hit>> {
        let search = geo::Search {
            center: circle.center,
            shape: geo::Shape::Circle { radius: circle.radius },
            unit: circle.unit.1,
        };
        let cells = search.ranges();
        self.filter(Some(field), within, |part, found| {
            for cell in &cells {
                let (min, max) = (cell.start as f64, cell.end as f64);
                for (hash, document) in part
                    .segment
                    .numbers_around(field, min, max)
                    .iter()
                    .filter(|one| (min..max).contains(&one.0))
                {
                    self.clock.spend(16)?;
                    found.extend(search.reach(geo::Position::of_score(*hash)).map(|_| document));
                }
            }
            Ok(())
        })
    }

    pub(super) fn shapes(
        &self,
        field: usize,
        relation: Relation,
        shape: &Shape,
        within: Within<'_>,
    ) -> Result<Vec<Hit>> {
        self.filter(Some(field), within, |part, found| {
            let Some(column) = part.segment.columns.get(field) else { return Ok(()) };
            for (own, document) in &column.shapes {
                let work = if own.is_near(shape) { 32 * (own.len() + shape.len()) } else { 1 };
                self.clock.spend(work)?;
                found.extend(own.relates(relation, shape).then_some(*document));
            }
            Ok(())
        })
    }

    pub(super) fn missing(&self, field: usize, within: Within<'_>) -> Result<Vec<Hit>> {
        self.filter(None, within, |part, found| {
            found.extend(
                part.segment.columns.get(field).into_iter().flat_map(|column| &column.missing),
            );
            let expired = self.expired.iter().filter(|one| one.1 == Some(field as u16));
            let documents = expired.filter_map(|one| one.0.checked_sub(part.base));
            found.extend(documents.filter(|&document| (document as usize) < part.len()));
            Ok(())
        })
    }
}
