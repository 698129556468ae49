//! Selects the first matches of a query in some order, without building a row for the others.

use crate::error::Result;
use crate::index::DocId;
use crate::index::contents::Position;
use crate::index::numbers::Numbers;
use crate::query::hits::Hits;
use crate::query::matcher::{Hit, Scoring};
use crate::rows::{Reader, Source};
use crate::value::Value;
use smallvec::SmallVec;
use std::cmp::Ordering;

/// The number of documents per match up to which reading a column in its order finds the first matches soonest.
const PROBED_SPARSITY_MAX: usize = 64;
/// The number of documents that are first tested in that order, beyond those that are needed.
const PROBED_MIN: usize = 16;

/// The sort keys of one match.
pub(crate) type Keys = SmallVec<[Value; 1]>;

/// The best matches so far.
#[derive(Debug)]
pub(crate) struct Top {
    /// The columns of the sort keys, each with whether it descends.
    keys: Vec<(usize, bool)>,
    /// Equal matches are in the reverse order of their writes.
    is_newest_first: bool,
    count: usize,
    entries: Vec<(Keys, Hit)>,
    /// The last of the best entries is at `count - 1`. Later ones are better, but have not been compared with the others.
    is_full: bool,
    /// The first key of that entry if it is a number, negated if it ascends. Otherwise negative infinity.
    threshold: f64,
    key_bytes: usize,
}

impl Top {
    pub(crate) fn new(keys: Vec<(usize, bool)>, count: usize, is_newest_first: bool) -> Top {
        Top {
            keys,
            is_newest_first,
            count,
            entries: Vec::new(),
            is_full: false,
            threshold: f64::NEG_INFINITY,
            key_bytes: 0,
        }
    }

    /// Returns whether no later match can be among the first.
    pub(crate) fn is_closed(&self) -> bool {
        self.count == 0 || self.keys.is_empty() && self.entries.len() >= self.count
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<(Keys, Hit)>() + self.entries.len() * self.key_bytes
    }

    /// Returns the order of the entries.
    fn order(&self) -> impl Fn(&(Keys, Hit), &(Keys, Hit)) -> Ordering + use<> {
        let descends: SmallVec<[bool; 8]> = self.keys.iter().map(|key| key.1).collect();
        let is_newest_first = self.is_newest_first;
        move |one, other| {
            let mut orders = one
                .0
                .iter()
                .zip(&other.0)
                .zip(&descends)
                .map(|((one, other), &descends)| one.compare_keys(other, descends));
            let by_position = || one.1.position.cmp(&other.1.position);
            orders.find(|order| order.is_ne()).unwrap_or_else(|| {
                if is_newest_first { by_position().reverse() } else { by_position() }
            })
        }
    }

    fn last(&self) -> Option<&(Keys, Hit)> {
        self.entries.get(self.count.checked_sub(1)?).filter(|_| self.is_full)
    }

    fn sign(&self) -> f64 {
        if self.keys.first().is_some_and(|key| key.1) { 1.0 } else { -1.0 }
    }

    /// Drops the entries beyond the best `count`.
    fn compact(&mut self) {
        if self.count > 0 && self.entries.len() >= self.count + usize::from(self.is_full) {
            let order = self.order();
            let last = &self.entries.select_nth_unstable_by(self.count - 1, order).1.0;
            let number = last.first().and_then(|key| {
                if let Value::Number(number) = key.plain() { Some(*number) } else { None }
            });
            self.threshold = number.map_or(f64::NEG_INFINITY, |number| self.sign() * number);
            self.entries.truncate(self.count);
            self.is_full = true;
        }
    }

    /// Adds a match.
    pub(crate) fn push(&mut self, keys: Keys, hit: Hit) {
        let entry = (keys, hit);
        if self.is_closed() || self.last().is_some_and(|last| self.order()(&entry, last).is_gt()) {
            return;
        }
        self.key_bytes =
            self.key_bytes.max(entry.0.iter().filter_map(Value::as_text).map(<[u8]>::len).sum());
        self.entries.push(entry);
        if self.entries.len() / 2 >= self.count {
            self.compact();
        }
    }

    /// Returns whether a match cannot be among the first, given how its first key compares with that of the last entry.
    #[inline]
    fn loses(&self, order: Ordering, position: Position) -> bool {
        let is_later = |last: &(Keys, Hit)| (position > last.1.position) != self.is_newest_first;
        order.is_gt() || order.is_eq() && self.keys.len() == 1 && self.last().is_some_and(is_later)
    }

    /// Like [`Top::loses`], for a first key that is a number or absent.
    #[inline]
    fn number_loses(&self, number: Option<f64>, sign: f64, position: Position) -> bool {
        let own = number.map_or(f64::NEG_INFINITY, |number| sign * number);
        own < self.threshold
            || own <= self.threshold && own.is_finite() && self.loses(Ordering::Equal, position)
    }

    /// Adds the matches in `part`. Those whose first key is in a column are usually rejected without building a value.
    fn offer(
        &mut self,
        reader: &Reader<'_>,
        sources: &[Source],
        part: u16,
        hits: &Hits,
    ) -> Result<()> {
        let clock = reader.matcher.clock;
        let first = self.keys.first().map(|key| (&sources[key.0], key.1));
        let is_score = matches!(first, Some((Source::Score, _)));
        let sign = self.sign();
        let numbers = first.and_then(|(source, _)| reader.numbers(source, part));
        let texts =
            first.and_then(|(source, descends)| Some((reader.texts(source, part)?, descends)));
        // Numbers often grow with the writes.
        let is_reversed = self.is_newest_first || numbers.is_some() && sign > 0.0;
        clock.spend(hits.len() / 2)?;
        for step in 0..hits.len() {
            let at = if is_reversed { hits.len() - 1 - step } else { step };
            let hit = Hit {
                position: Position { part, document: hits.documents[at] },
                score: hits.score(at),
            };
            let loses = if is_score {
                self.number_loses(Some(hit.score), sign, hit.position)
            } else if let Some(numbers) = numbers {
                self.number_loses(numbers.first(hit.position.document), sign, hit.position)
            } else if let (Some((texts, descends)), Some(last)) =
                (texts, self.last().and_then(|last| last.0.first()?.as_text()))
            {
                let order = |text: &[u8]| if descends { last.cmp(text) } else { text.cmp(last) };
                self.loses(
                    texts.bytes(hit.position.document).map_or(Ordering::Greater, order),
                    hit.position,
                )
            } else if self.is_closed() {
                break;
            } else {
                false
            };
            if !loses {
                let mut keys = Keys::from_elem(Value::Missing, self.keys.len());
                reader.fill(
                    hit,
                    self.keys.iter().map(|key| &sources[key.0]).zip(0..),
                    &mut keys,
                )?;
                Value::measure_all(&keys, clock)?;
                self.push(keys, hit);
            }
        }
        if !self.is_full || self.entries.len() > self.count + self.count / 4 {
            self.compact();
        }
        Ok(())
    }

    /// Adds the matches in `part`, which follows those that have been visited. Returns their number if `counts` is set.
    pub(crate) fn visit(
        &mut self,
        reader: &Reader<'_>,
        sources: &[Source],
        part: u16,
        counts: bool,
    ) -> Result<usize> {
        let Reader { matcher, plan, .. } = reader;
        let is_by_score =
            matches!(self.keys[..], [(column, true)] if matches!(sources[column], Source::Score));
        let floor =
            Some(self.threshold).filter(|_| is_by_score && self.is_full && !self.is_newest_first);
        if self.is_closed() || floor.is_some_and(|floor| !matcher.can_exceed(plan, part, floor)) {
            return if counts { matcher.count(plan, part) } else { Ok(0) };
        }
        let hits = matcher.matches(
            plan,
            part,
            None,
            floor.filter(|_| !counts).map_or(plan.scoring, Scoring::Above),
        )?;
        self.offer(reader, sources, part, &hits).map(|()| hits.len())
    }

    /// Adds all matches. Returns their number if `counts` is set, and otherwise the number of the first ones.
    pub(crate) fn search(
        &mut self,
        reader: &Reader<'_>,
        sources: &[Source],
        counts: bool,
    ) -> Result<usize> {
        let Reader { matcher, plan, .. } = reader;
        let mut total = 0;
        let is_dense = plan.cost() >= matcher.view.len / PROBED_SPARSITY_MAX;
        if self.count > 0
            && is_dense
            && (!counts || plan.matches_all())
            && self.probe(reader, sources)?
        {
            return if counts { matcher.count_all(plan) } else { Ok(self.count) };
        }
        matcher.clock.expect(plan.work())?;
        let mut parts: Vec<u16> = matcher.view.part_numbers().collect();
        if self.is_newest_first {
            parts.reverse();
        }
        for part in parts {
            total += self.visit(reader, sources, part, counts)?;
        }
        Ok(if counts { total } else { self.entries.len().min(self.count) })
    }

    /// Tests the documents in the order of the column of the first key, until no further one can be among the first. Returns
    /// false, and retains nothing, if there is no such column or too few matches have a value in it.
    fn probe(&mut self, reader: &Reader<'_>, sources: &[Source]) -> Result<bool> {
        let Some(&(column, descends)) = self.keys.first() else { return Ok(false) };
        let matcher = &reader.matcher;
        let sign = self.sign();
        let sorted = |part| {
            let numbers = reader.numbers(&sources[column], part)?;
            Some((
                sign * numbers.ranked(if descends { numbers.len().checked_sub(1)? } else { 0 })?.1,
                numbers,
            ))
        };
        let mut parts: Vec<_> =
            matcher.view.part_numbers().map(|part| (part, sorted(part))).collect();
        if parts.iter().all(|(_, sorted)| sorted.is_none()) {
            return Ok(false);
        }
        if self.is_newest_first {
            parts.reverse();
        }
        let best = |one: &(u16, Option<(f64, &Numbers)>)| {
            one.1.map_or(f64::NEG_INFINITY, |sorted| sorted.0)
        };
        parts.sort_by(|one, other| best(other).total_cmp(&best(one)));
        for (part, sorted) in parts {
            match sorted {
                Some((_, numbers)) => self.probe_part(reader, sources, part, numbers)?,
                None => _ = self.visit(reader, sources, part, false)?,
            }
        }
        self.compact();
        let is_complete = self.threshold > f64::NEG_INFINITY;
        if !is_complete {
            *self = Top::new(std::mem::take(&mut self.keys), self.count, self.is_newest_first);
        }
        Ok(is_complete)
    }

    fn probe_part(
        &mut self,
        reader: &Reader<'_>,
        sources: &[Source],
        part: u16,
        numbers: &Numbers,
    ) -> Result<()> {
        let sign = self.sign();
        let len = numbers.len();
        // Equal values are in the order of their documents, which is not always the order of the result.
        let has_ordered_ties = (sign > 0.0) == self.is_newest_first;
        let mut entries = (0..len).filter_map(|step| {
            numbers.first_ranked(if sign > 0.0 { len - 1 - step } else { step })
        });
        let mut size = self.count.saturating_add(PROBED_MIN);
        loop {
            let may_win = |&(document, number): &(DocId, f64)| {
                if has_ordered_ties {
                    !self.number_loses(Some(number), sign, Position { part, document })
                } else {
                    sign * number >= self.threshold
                }
            };
            let mut documents: Vec<DocId> =
                entries.by_ref().take(size).take_while(may_win).map(|entry| entry.0).collect();
            reader.matcher.clock.spend(4 + 2 * documents.len())?;
            documents.sort_unstable();
            if !documents.is_empty() {
                let hits = reader.matcher.matches(
                    reader.plan,
                    part,
                    Some(&documents),
                    reader.plan.scoring,
                )?;
                self.offer(reader, sources, part, &hits)?;
            }
            if documents.len() < size {
                return Ok(());
            }
            size = size.saturating_mul(4);
        }
    }

    /// Returns the first matches, in order.
    pub(crate) fn into_hits(mut self) -> Vec<Hit> {
        self.compact();
        let order = self.order();
        self.entries.sort_unstable_by(order);
        self.entries.into_iter().map(|(_, hit)| hit).collect()
    }
}
