//! KNN and range queries. A selective filter is followed by exact distances, and a wide one is applied during the
//! search of the graph.

use super::matcher::{Hit, Matcher, Within, member};
use super::{Node, Reach, VectorQuery};
use crate::error::Result;
use crate::index::documents::Slot;
use crate::index::vectors::{DISTANCES_PER_CANDIDATE, Vectors};

/// The distance and the position of a document.
type Neighbor = (f64, u32);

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

impl Matcher<'_> {
    pub(super) fn vectors(
        &self,
        query: &VectorQuery,
        filter: Option<&Node>,
        within: Within<'_>,
    ) -> Result<Vec<Hit>> {
        let Some(vectors) = self.contents.vectors.get(&query.field) else { return Ok(Vec::new()) };
        let filtered = filter.map(|filter| self.evaluate(filter, within)).transpose()?;
        let within = filtered.as_deref().or(within);
        let ef =
            if let Reach::Nearest(count) = query.reach { query.ef.max(count) } else { query.ef };
        // A search of the graph visits more nodes in proportion to those that the filter rejects.
        let search_work =
            ef.saturating_mul(DISTANCES_PER_CANDIDATE).saturating_mul(vectors.nodes());
        let is_selective = within.is_some_and(|hits| {
            hits.len().saturating_pow(2) <= search_work || vectors.nodes() == 0
        });
        let approximate = if is_selective || query.is_exact && vectors.nodes() > 0 {
            None
        } else {
            self.search_graph(vectors, query, ef, within)?
        };
        let mut neighbors = match approximate {
            Some(neighbors) => neighbors,
            None => self.compare_all(vectors, query, within)?,
        };
        if let Some(name) = &query.yields {
            self.distances
                .borrow_mut()
                .entry(name.clone())
                .or_default()
                .extend(neighbors.iter().map(|one| (one.1, one.0)));
        }
        neighbors.sort_unstable_by_key(|one| one.1);
        let mut hits: Vec<Hit> =
            neighbors.iter().map(|one| Hit { position: one.1, score: 0.0 }).collect();
        if let Some(mut filtered) = filtered {
            let mut is_near = member(Some(&hits));
            filtered.retain(|hit| is_near(hit.position));
            drop(is_near);
            hits = filtered;
        }
        Ok(hits)
    }

    fn has_vector(&self, position: u32, query: &VectorQuery) -> bool {
        !self.has_expired(position, Some(query.field)) && self.is_visible(position)
    }

    fn compare_all(
        &self,
        vectors: &Vectors,
        query: &VectorQuery,
        within: Within<'_>,
    ) -> Result<Vec<Neighbor>> {
        let (candidates, mut neighbors) = (self.universe(within)?, Vec::new());
        self.clock.expect(candidates.len() * vectors.distance_work())?;
        for Hit { position, .. } in
            candidates.into_iter().filter(|hit| self.has_vector(hit.position, query))
        {
            self.clock.spend(vectors.distance_work())?;
            neighbors.extend(
                vectors
                    .distance(query.vector.view(), self.contents.slot_at(position))
                    .map(|distance| (distance, position)),
            );
        }
        Ok(select(neighbors, query.reach))
    }

    /// Searches the flat list, and the graph with a growing `ef`. Returns `None` if comparing all vectors is better.
    fn search_graph(
        &self,
        vectors: &Vectors,
        query: &VectorQuery,
        mut ef: usize,
        within: Within<'_>,
    ) -> Result<Option<Vec<Neighbor>>> {
        let is_filtered = within.is_some() || self.admits.is_some() || !self.expired.is_empty();
        let accepts = |slot: Slot| {
            let is_within = |position| {
                within.is_none_or(|hits| {
                    hits.binary_search_by_key(&position, |hit| hit.position).is_ok()
                })
            };
            !is_filtered
                || Some(self.contents.position_of(slot))
                    .is_some_and(|position| is_within(position) && self.has_vector(position, query))
        };
        let locate = |(distance, slot): (f64, Slot)| (distance, self.contents.position_of(slot));
        let flat =
            vectors.scan(query.vector.view(), self.clock)?.into_iter().filter(|one| accepts(one.1));
        let flat = select(flat.map(locate).collect(), query.reach);
        if vectors.nodes() == 0 {
            return Ok(Some(flat));
        }
        let spread = within.map_or(1, |hits| vectors.nodes() / hits.len().max(1)).max(1);
        while ef < vectors.nodes() / 2 {
            self.clock.spend(ef * spread * DISTANCES_PER_CANDIDATE * vectors.distance_work())?;
            let found = vectors.search(query.vector.view(), ef, accepts);
            // The search has run out of nodes: few are visible, or the graph has parts without links between them.
            let Some(farthest) = found.get(ef - 1).map(|one| one.0) else { break };
            let neighbors = select(
                found.into_iter().map(locate).chain(flat.iter().copied()).collect(),
                query.reach,
            );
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
