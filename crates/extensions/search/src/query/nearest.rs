//! KNN and range queries. A selective filter is followed by exact distances, and a wide one is applied during the
//! search of the graph.

use super::hits::Hits;
use super::matcher::{Matcher, Scoring};
use super::plan::Operator;
use super::{Reach, VectorQuery};
use crate::error::Result;
use crate::index::DocId;
use crate::index::contents::Position;
use crate::index::documents::Slot;
use crate::index::vectors::{DISTANCES_PER_CANDIDATE, Vectors};

/// The distance and the position of a document.
type Neighbor = (f64, Position);

/// The visible documents of each part that pass the filters.
type Candidates = Vec<Vec<DocId>>;

/// Retains the nearest vector of each document within `reach`.
fn select(mut neighbors: Vec<Neighbor>, reach: Reach) -> Vec<Neighbor> {
    let order =
        |one: &Neighbor, other: &Neighbor| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1));
    neighbors.sort_by(|one, other| one.1.cmp(&other.1).then(order(one, other)));
    neighbors.dedup_by_key(|one| one.1);
    match reach {
        Reach::Radius(radius) => neighbors.retain(|one| one.0 <= radius),
        Reach::Nearest(count) if count < neighbors.len() => {
            neighbors.select_nth_unstable_by(count, order);
            neighbors.truncate(count);
        }
        Reach::Nearest(_) => {}
    }
    neighbors
}

fn count(candidates: &Candidates) -> usize {
    candidates.iter().map(Vec::len).sum()
}

impl Matcher<'_> {
    /// Returns the results of `query` among the documents that match all `filters`.
    pub(super) fn neighbors(
        &self,
        query: &VectorQuery,
        mut filters: Vec<&Operator>,
    ) -> Result<Vec<Neighbor>> {
        let Some(vectors) = self.view.vectors.get(&query.field) else { return Ok(Vec::new()) };
        filters.sort_by_key(|filter| filter.cost);
        let candidates = (!filters.is_empty()).then(|| self.filtered(&filters)).transpose()?;
        let ef =
            if let Reach::Nearest(count) = query.reach { query.ef.max(count) } else { query.ef };
        // A search of the graph visits more nodes in proportion to those that the filter rejects.
        let search_work =
            ef.saturating_mul(DISTANCES_PER_CANDIDATE).saturating_mul(vectors.nodes());
        let is_selective = candidates
            .as_ref()
            .is_some_and(|all| count(all).saturating_pow(2) <= search_work || vectors.nodes() == 0);
        if !(is_selective || query.is_exact && vectors.nodes() > 0)
            && let Some(neighbors) = self.search_graph(vectors, query, ef, candidates.as_ref())?
        {
            return Ok(neighbors);
        }
        self.compare_all(vectors, query, &candidates.map_or_else(|| self.filtered(&[]), Ok)?)
    }

    fn filtered(&self, filters: &[&Operator]) -> Result<Candidates> {
        let of_part = |part| {
            let mut found: Option<Vec<DocId>> = None;
            for filter in filters {
                found =
                    Some(self.evaluate(filter, part, found.as_deref(), Scoring::None)?.documents);
            }
            let mut hits =
                Hits::new(found.unwrap_or_else(|| self.part(part).documents().collect()), None);
            self.retain_visible(part, &mut hits)?;
            Ok(hits.documents)
        };
        self.view.part_numbers().map(of_part).collect()
    }

    fn compare_all(
        &self,
        vectors: &Vectors,
        query: &VectorQuery,
        candidates: &Candidates,
    ) -> Result<Vec<Neighbor>> {
        self.clock.expect(count(candidates) * vectors.distance_work())?;
        let mut neighbors = Vec::new();
        for (part, documents) in (0..).zip(candidates) {
            for position in documents.iter().map(|&document| Position { part, document }) {
                self.clock.spend(vectors.distance_work())?;
                if !self.has_expired(position, Some(query.field)) {
                    let slot = self.part(part).segment.slot(position.document);
                    neighbors.extend(
                        vectors
                            .distance(query.vector.view(), slot)
                            .map(|distance| (distance, position)),
                    );
                }
            }
        }
        Ok(select(neighbors, query.reach))
    }

    /// Searches the flat list, and the graph with a growing `ef`. Returns `None` if comparing all vectors is better.
    fn search_graph(
        &self,
        vectors: &Vectors,
        query: &VectorQuery,
        mut ef: usize,
        candidates: Option<&Candidates>,
    ) -> Result<Option<Vec<Neighbor>>> {
        let is_filtered =
            candidates.is_some() || !self.scope.is_unlimited() || !self.view.expired.is_empty();
        let passes = |position: Position| match candidates {
            Some(all) => all[usize::from(position.part)].binary_search(&position.document).is_ok(),
            None => {
                !self.has_expired(position, None)
                    && self.scope.admits(self.node, self.view.key_at(position))
            }
        };
        let accepts = |slot: Slot| {
            let is_usable =
                |position| passes(position) && !self.has_expired(position, Some(query.field));
            !is_filtered || is_usable(self.view.position_of(slot))
        };
        let locate = |(distance, slot): (f64, Slot)| (distance, self.view.position_of(slot));
        let flat = vectors.scan(query.vector.view(), accepts, self.clock)?;
        let flat = select(flat.into_iter().map(locate).collect(), query.reach);
        if vectors.nodes() == 0 {
            return Ok(Some(flat));
        }
        let spread = candidates.map_or(1, |all| vectors.nodes() / count(all).max(1)).max(1);
        while ef < vectors.nodes() / 2 {
            self.clock.spend(ef * spread * DISTANCES_PER_CANDIDATE * vectors.distance_work())?;
            let found = vectors.search(query.vector.view(), ef, accepts);
            // The search has run out of nodes: few are visible, or the graph has parts without links between them.
            let Some(farthest) = found.get(ef - 1).map(|one| one.0) else { break };
            self.clock.spend(4 * found.iter().map(|one| one.1.len()).sum::<usize>())?;
            let owners = found
                .into_iter()
                .flat_map(|(distance, owners)| owners.iter().map(move |&slot| (distance, slot)));
            let owners = owners.filter(|one| accepts(one.1)).map(locate);
            let neighbors = select(owners.chain(flat.iter().copied()).collect(), query.reach);
            let is_enough = match query.reach {
                Reach::Nearest(count) => neighbors.len() == count,
                Reach::Radius(radius) => farthest > radius * (1.0 + query.epsilon),
            };
            if is_enough {
                return Ok(Some(neighbors));
            }
            ef *= 4;
        }
        Ok(None)
    }
}
