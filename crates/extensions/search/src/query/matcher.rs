//! Evaluates a [`Plan`] one segment at a time, so a caller can stop or resume between segments, and needs memory for only one.
//!
//! Each operator handles all documents of the segment in one call. An intersection evaluates its cheapest child first, and
//! limits the others to the matches so far: posting lists then skip blocks, and columns test single documents.

use super::hits::{Combination, Hits, Union, intersect};
use super::plan::{Operation, Operator, Plan};
use super::scorer::{Corpus, Scorer, hamming};
use crate::arguments::Bytes;
use crate::clock::Clock;
use crate::error::Result;
use crate::index::DocId;
use crate::index::contents::{Part, Position};
use crate::index::view::View;
use crate::schema::definition::Definition;
use crate::schema::field::FieldMask;
use crate::schema::locator::JsonFormat;
use crate::scope::Scope;

/// The relative margin of a bound whose rounding can differ from that of a score.
const MARGIN: f64 = 1e-9;
/// The number of matches up to which an intersection does not look for a narrower filter.
const NARROW_MATCHES: usize = 64;
/// The number of matches from which checking the slots of a whole segment is cheaper than checking their keys.
const SLOT_CHECK_MATCHES: usize = 256;

/// A matching document.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hit {
    pub(crate) position: Position,
    pub(crate) score: f64,
}

/// The documents that an operator is limited to, in ascending order, or `None` for all.
pub(crate) type Within<'a> = Option<&'a [DocId]>;

/// The scores that a caller needs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scoring {
    None,
    All,
    /// Only the scores above this one. Other matches may be omitted, or have too low a score.
    Above(f64),
}

/// The options of a request that affect matches and scores.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) scorer: Scorer,
    pub(crate) tanh_factor: f64,
    pub(crate) payload: Bytes,
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: bool,
    /// The weight of a matching tag.
    pub(crate) tag_weight: f64,
    pub(crate) prefix_min: usize,
    pub(crate) expansions_max: usize,
    pub(crate) format: JsonFormat,
}

#[derive(Clone, Copy)]
pub(crate) struct Matcher<'a> {
    pub(crate) view: &'a View,
    pub(crate) definition: &'a Definition,
    pub(crate) options: &'a Options,
    pub(crate) clock: &'a Clock<'a>,
    pub(crate) node: &'a engine::Node,
    pub(crate) scope: &'a Scope,
}

impl Scoring {
    /// Returns `score` if scores are needed.
    pub(super) fn of(self, score: f64) -> Option<f64> {
        (self != Scoring::None).then_some(score)
    }

    /// Returns the scoring without a threshold.
    fn complete(self) -> Scoring {
        if self == Scoring::None { self } else { Scoring::All }
    }

    /// Returns what a score needs that is added to at most `others`, and then multiplied by at most `factor`.
    fn before(self, factor: f64, others: f64) -> Scoring {
        let Scoring::Above(floor) = self else { return self };
        let floor = if (factor, others) == (1.0, 0.0) {
            floor
        } else {
            floor / factor * (1.0 - MARGIN) - others
        };
        if floor > 0.0 { Scoring::Above(floor) } else { Scoring::All }
    }
}

/// Returns a bound on the sum of scores, in whichever order they are added.
fn add_bounds(one: f64, other: f64) -> f64 {
    if one.min(other) > 0.0 { (one + other) * (1.0 + MARGIN) } else { one + other }
}

/// Returns the documents of `all` that are in `part` and in `within`.
fn listed(all: &[Position], part: u16, within: Within<'_>) -> Vec<DocId> {
    let rest = &all[all.partition_point(|position| position.part < part)..];
    let own =
        rest.iter().take_while(|position| position.part == part).map(|position| position.document);
    own.filter(|document| within.is_none_or(|within| within.binary_search(document).is_ok()))
        .collect()
}

impl<'a> Matcher<'a> {
    #[inline]
    pub(crate) fn part(&self, part: u16) -> &'a Part {
        &self.view.parts[usize::from(part)]
    }

    /// Returns the visible matches in `part`, with their final scores.
    pub(crate) fn matches(
        &self,
        plan: &Plan,
        part: u16,
        within: Within<'_>,
        scoring: Scoring,
    ) -> Result<Hits> {
        let score_max = self.part(part).segment.score_max.into();
        let scoring =
            if plan.is_bounded { scoring.before(score_max, 0.0) } else { scoring.complete() };
        let mut hits = self.evaluate(&plan.root, part, within, scoring)?;
        self.retain_visible(part, &mut hits)?;
        if !hits.scores.is_empty() {
            self.finish_scores(plan, part, &mut hits)?;
        }
        Ok(hits)
    }

    /// Returns the number of visible matches in `part`.
    pub(crate) fn count(&self, plan: &Plan, part: u16) -> Result<usize> {
        if plan.matches_all() && self.expired(part).is_empty() && self.admits_all(part, usize::MAX)
        {
            return Ok(self.part(part).live());
        }
        Ok(self.matches(plan, part, None, Scoring::None)?.len())
    }

    /// Returns the number of all visible matches.
    pub(crate) fn count_all(&self, plan: &Plan) -> Result<usize> {
        self.view.part_numbers().map(|part| self.count(plan, part)).sum()
    }

    /// Returns false if no match in `part` has a score above `floor`.
    pub(crate) fn can_exceed(&self, plan: &Plan, part: u16, floor: f64) -> bool {
        !plan.is_bounded
            || f64::from(self.part(part).segment.score_max) * self.bound(&plan.root, part) > floor
    }

    fn finish_scores(&self, plan: &Plan, part: u16, hits: &mut Hits) -> Result<()> {
        let segment = &self.part(part).segment;
        let Options { scorer, tanh_factor, payload, .. } = self.options;
        if *scorer == Scorer::Bm25 {
            segment.scores.gather(&hits.documents, |at, bits| {
                hits.scores[at] *= f64::from(f32::from_bits(bits as u32));
            });
            return Ok(());
        }
        self.clock.spend(hits.len())?;
        for (&document, score) in hits.documents.iter().zip(&mut hits.scores) {
            *score = match scorer {
                Scorer::Hamming => {
                    hamming(payload, segment.payloads.bytes(document).unwrap_or_default())
                }
                _ => {
                    scorer.document(*score, segment.measures(document), *tanh_factor) / plan.divisor
                }
            };
        }
        if scorer.uses_distance() {
            self.divide_by_distance(&plan.root, part, hits)
        } else {
            Ok(())
        }
    }

    /// Returns whether the scope is known to admit all keys of `part`, of which the caller would check `count`.
    fn admits_all(&self, part: u16, count: usize) -> bool {
        self.scope.is_unlimited()
            || count >= SLOT_CHECK_MATCHES && self.scope.admits_all(&self.part(part).segment)
    }

    /// Removes the documents that are deleted, have expired, or are outside the scope.
    pub(super) fn retain_visible(&self, part: u16, hits: &mut Hits) -> Result<()> {
        let own = self.part(part);
        if own.live() < own.len() {
            hits.retain(|document| own.is_live(document));
        }
        if !self.expired(part).is_empty() {
            self.clock.spend(2 * hits.len())?;
            hits.retain(|document| !self.has_expired(Position { part, document }, None));
        }
        if !self.admits_all(part, hits.len()) {
            self.clock.spend(8 * hits.len())?;
            hits.retain(|document| self.scope.admits(self.node, own.segment.key(document)));
        }
        Ok(())
    }

    /// Returns the expired documents and fields of `part`.
    #[inline]
    pub(super) fn expired(&self, part: u16) -> &'a [(Position, Option<u16>)] {
        let all = &self.view.expired;
        let rest = &all[all.partition_point(|one| one.0.part < part)..];
        &rest[..rest.partition_point(|one| one.0.part == part)]
    }

    pub(crate) fn has_expired_fields(&self, part: u16) -> bool {
        self.expired(part).iter().any(|one| one.1.is_some())
    }

    #[inline]
    pub(crate) fn has_expired(&self, position: Position, field: Option<usize>) -> bool {
        let expired = &self.view.expired;
        !expired.is_empty()
            && expired.binary_search(&(position, field.map(|field| field as u16))).is_ok()
    }

    /// Returns the TEXT fields of a document that have not expired.
    #[inline]
    pub(super) fn live_fields(&self, position: Position) -> FieldMask {
        let all = &self.view.expired;
        let own = all[all.partition_point(|one| one.0 < position)..]
            .iter()
            .take_while(|one| one.0 == position);
        own.filter_map(|one| self.definition.fields.get(usize::from(one.1?)))
            .fold(!0, |mask, field| mask & !field.mask)
    }

    pub(super) fn corpus(&self) -> Corpus {
        let documents = self.view.len as f64;
        Corpus { documents, average_length: self.view.length as f64 / documents.max(1.0) }
    }

    /// Returns the documents in `within` that match `operator`, including invisible ones.
    pub(super) fn evaluate(
        &self,
        operator: &Operator,
        part: u16,
        within: Within<'_>,
        scoring: Scoring,
    ) -> Result<Hits> {
        self.clock.spend(4)?;
        let scoring = scoring.before(operator.weight, 0.0);
        let children = &operator.children;
        // The score of a condition without terms.
        let constant = || {
            let scorer = self.options.scorer;
            scoring.of(if scorer.is_standard() { 0.0 } else { scorer.term(self.corpus(), 1.0, 0) })
        };
        let mut hits = match &operator.operation {
            Operation::All => {
                let mut hits = self.universe(part, within, scoring.of(1.0))?;
                self.score_frequencies(part, 1.0, &mut hits)?;
                hits
            }
            Operation::Terms(terms) => self.term_matches(terms, part, within, scoring)?,
            Operation::And(order, proximity) => {
                let mut hits = self.intersect(children, order, part, within, scoring)?;
                if let Some(proximity) = proximity {
                    self.retain_close(children, *proximity, part, &mut hits)?;
                }
                hits
            }
            Operation::Or => self.unite(children, part, within, scoring)?,
            Operation::Not => {
                let mut hits = self.universe(part, within, scoring.of(0.0))?;
                let excluded = self.evaluate(&children[0], part, within, Scoring::None)?.documents;
                let mut excluded = excluded.iter().peekable();
                hits.retain(|document| excluded.next_if_eq(&&document).is_none());
                hits
            }
            Operation::Optional | Operation::Near(_) => {
                let mut hits = match &operator.operation {
                    Operation::Near(all) => Hits::new(listed(all, part, within), scoring.of(0.0)),
                    _ => self.universe(part, within, scoring.of(0.0))?,
                };
                if let Some(child) = children.first().filter(|_| !hits.scores.is_empty()) {
                    hits.add_scores(&self.evaluate(
                        child,
                        part,
                        Some(&hits.documents),
                        Scoring::All,
                    )?);
                }
                hits
            }
            Operation::Filter(field, filter) => {
                Hits::new(self.filter(*field, filter, part, within)?, constant())
            }
            Operation::Missing(field) => Hits::new(self.missing(*field, part, within)?, constant()),
            Operation::Keys(all) => Hits::new(listed(all, part, within), constant()),
        };
        hits.scores.iter_mut().for_each(|score| *score *= operator.weight);
        Ok(hits)
    }

    fn universe(&self, part: u16, within: Within<'_>, score: Option<f64>) -> Result<Hits> {
        let part = self.part(part);
        self.clock.spend(within.map_or(part.len(), <[DocId]>::len) / 8)?;
        Ok(Hits::new(within.map_or_else(|| part.documents().collect(), <[DocId]>::to_vec), score))
    }

    /// Returns the highest possible score of `operator` in `part`, for a plan that [is bounded](Plan::is_bounded).
    fn bound(&self, operator: &Operator, part: u16) -> f64 {
        let own = match &operator.operation {
            Operation::All => {
                self.options.scorer.term(self.corpus(), 1.0, self.part(part).segment.length_min)
            }
            Operation::Terms(terms) => self.term_bound(terms, part),
            Operation::Not => 0.0,
            _ => {
                operator.children.iter().map(|child| self.bound(child, part)).fold(0.0, add_bounds)
            }
        };
        own * operator.weight
    }

    /// Returns the bound of each child and their sum, if `scoring` has a threshold.
    fn bounds(&self, children: &[Operator], part: u16, scoring: Scoring) -> (Vec<f64>, f64) {
        let pruned = children.iter().filter(|_| matches!(scoring, Scoring::Above(_)));
        let bounds: Vec<f64> = pruned.map(|child| self.bound(child, part)).collect();
        let sum = bounds.iter().copied().fold(0.0, add_bounds);
        (bounds, sum)
    }

    fn intersect(
        &self,
        children: &[Operator],
        order: &[usize],
        part: u16,
        within: Within<'_>,
        scoring: Scoring,
    ) -> Result<Hits> {
        let (bounds, sum) = self.bounds(children, part, scoring);
        let leader =
            order.first().and_then(|&first| self.narrower_filter(children, first, part, within));
        let mut hits: Option<Hits> = None;
        for at in leader.into_iter().chain(order.iter().copied().filter(|&at| Some(at) != leader)) {
            let scoring = scoring.before(1.0, sum - bounds.get(at).unwrap_or(&0.0));
            let within = hits.as_ref().map(|hits| &hits.documents[..]).or(within);
            let mut next = self.evaluate(&children[at], part, within, scoring)?;
            if let Some(earlier) = &hits {
                next.add_scores(earlier);
            }
            if hits.insert(next).len() == 0 {
                break;
            }
        }
        Ok(hits.unwrap_or_default())
    }

    /// Returns the range or radius among `children` that has fewer matches in `part` than the child `first`. Their selectivity
    /// differs between segments, for example if they are on a time.
    fn narrower_filter(
        &self,
        children: &[Operator],
        first: usize,
        part: u16,
        within: Within<'_>,
    ) -> Option<usize> {
        let len = self.part(part).len();
        let expected = children[first].cost.min(self.view.len) * len / self.view.len.max(1);
        let expected = Some(expected.min(within.map_or(len, <[DocId]>::len)))
            .filter(|&count| count > NARROW_MATCHES)?;
        let estimates =
            children.iter().enumerate().filter_map(|(at, child)| match &child.operation {
                Operation::Filter(field, filter) => {
                    Some((self.candidates(*field, filter, part)?, at))
                }
                _ => None,
            });
        estimates.min().filter(|&(count, _)| count < expected).map(|(_, at)| at)
    }

    /// With a threshold, the children whose bounds together do not exceed it only add scores to the matches of the others
    /// (the `MaxScore` algorithm).
    fn unite(
        &self,
        children: &[Operator],
        part: u16,
        within: Within<'_>,
        scoring: Scoring,
    ) -> Result<Hits> {
        let mut union = if self.options.scorer == Scorer::DisMax {
            Union::new(Combination::Maximum)
        } else {
            Union::sum()
        };
        let Scoring::Above(floor) = scoring else {
            for child in children {
                union.push(self.evaluate(child, part, within, scoring)?);
            }
            return Ok(union.finish());
        };
        let (bounds, sum) = self.bounds(children, part, scoring);
        let mut order: Vec<usize> = (0..children.len()).collect();
        order.sort_by(|&one, &other| bounds[one].total_cmp(&bounds[other]));
        let mut minor = 0.0;
        let essential = order.into_iter().skip_while(|&at| {
            minor = add_bounds(minor, bounds[at]);
            minor <= floor
        });
        let mut results = vec![None; children.len()];
        let mut candidates = Union::sum();
        for at in essential {
            let hits =
                self.evaluate(&children[at], part, within, scoring.before(1.0, sum - bounds[at]))?;
            candidates.push(Hits::new(hits.documents.clone(), None));
            results[at] = Some(hits);
        }
        let candidates = candidates.finish().documents;
        for (child, result) in children.iter().zip(results) {
            union.push(
                result.map_or_else(
                    || self.evaluate(child, part, Some(&candidates), Scoring::All),
                    Ok,
                )?,
            );
        }
        Ok(union.finish())
    }

    /// Returns the documents in `within` that do not have `field`, or in which it has expired.
    fn missing(&self, field: usize, part: u16, within: Within<'_>) -> Result<Vec<DocId>> {
        let mut all = self
            .part(part)
            .segment
            .columns
            .get(field)
            .map(|column| column.missing.clone())
            .unwrap_or_default();
        let expired = self.expired(part).iter().filter(|one| one.1 == Some(field as u16));
        all.extend(expired.map(|one| one.0.document));
        self.clock.spend(all.len() / 4)?;
        all.sort_unstable();
        all.dedup();
        let Some(within) = within else { return Ok(all) };
        let mut found = Vec::new();
        intersect(&all, within, |at, _| found.push(all[at]));
        Ok(found)
    }
}
