//! Evaluates a query one node at a time. Each node yields its matches in the order of their positions.
//!
//! An intersection evaluates its cheapest child first, and limits the others to the matches so far.

use super::scorer::{Corpus, Scorer, hamming};
use super::{Kind, Node, Range};
use crate::arguments::Bytes;
use crate::clock::Clock;
use crate::error::Result;
use crate::index::contents::{Contents, Part};
use crate::index::postings::{Occurrences, Postings};
use crate::schema::definition::Definition;
use crate::schema::field::FieldMask;
use crate::schema::locator::JsonFormat;
use crate::text::language::is_derived;
use crate::text::pattern::{Form, Pattern};
use ahash::AHashMap;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// The length up to which the deleted documents of a posting list are counted, and not estimated.
const EXACT_COUNT_MAX: usize = 256;

/// A matching document.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hit {
    pub(crate) position: u32,
    pub(crate) score: f64,
}

/// The documents that a node is limited to, or `None` for all.
pub(super) type Within<'a> = Option<&'a [Hit]>;

/// Returns whether a key is in the slots that a query covers.
pub(crate) type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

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

pub(crate) struct Matcher<'a> {
    pub(crate) contents: &'a Contents,
    pub(crate) definition: &'a Definition,
    pub(crate) options: &'a Options,
    pub(crate) clock: &'a Clock<'a>,
    /// The result of [`Contents::expired`].
    pub(crate) expired: Vec<(u32, Option<u16>)>,
    /// `None` if the query covers all slots.
    pub(crate) admits: Option<KeyFilter<'a>>,
    /// The user may not read some documents, so a score must not reveal whether they contain a term.
    pub(crate) has_forbidden_keys: bool,
    /// The distances of the vector queries that yield one, by name and position.
    pub(crate) distances: RefCell<AHashMap<Bytes, AHashMap<u32, f64>>>,
    /// A pattern matched more terms than the limit.
    pub(crate) is_truncated: Cell<bool>,
}

/// Returns a test for membership in `within`, for ascending positions.
pub(super) fn member(mut within: Within<'_>) -> impl FnMut(u32) -> bool {
    move |position| {
        let Some(rest) = &mut within else { return true };
        while rest.first().is_some_and(|hit| hit.position < position) {
            *rest = &rest[1..];
        }
        rest.first().is_some_and(|hit| hit.position == position)
    }
}

/// Sorts `hits` and combines those of the same document.
fn unite(mut hits: Vec<Hit>, combine: fn(f64, f64) -> f64) -> Vec<Hit> {
    hits.sort_by_key(|hit| hit.position);
    hits.dedup_by(|next, kept| {
        if next.position == kept.position {
            kept.score = combine(kept.score, next.score);
        }
        next.position == kept.position
    });
    hits
}

/// Adds the scores of `source` to the same documents in `target`.
fn add_scores(target: &mut [Hit], source: &[Hit]) {
    let mut source = source.iter().peekable();
    for hit in target {
        while source.next_if(|other| other.position < hit.position).is_some() {}
        hit.score += source
            .peek()
            .filter(|other| other.position == hit.position)
            .map_or(0.0, |other| other.score);
    }
}

impl<'a> Matcher<'a> {
    /// Returns the visible documents that match `root`, with their final scores.
    pub(crate) fn search(&self, root: &Node) -> Result<Vec<Hit>> {
        let mut hits = self.evaluate(root, None)?;
        self.clock.spend(hits.len() * if self.admits.is_some() { 16 } else { 1 })?;
        hits.retain(|hit| self.is_visible(hit.position));
        let Options { scorer, tanh_factor, payload, .. } = self.options;
        for hit in &mut hits {
            let (part, document) = self.contents.locate(hit.position);
            hit.score = match scorer {
                Scorer::Hamming => hamming(payload, &part.segment.payloads.get(document).to_text()),
                _ => scorer.document(
                    hit.score,
                    part.segment.measures[document as usize],
                    *tanh_factor,
                ),
            };
        }
        if scorer.uses_distance() {
            self.divide_by_distance(root, &mut hits)?;
        }
        if *scorer == Scorer::Bm25Normalized {
            let highest = hits.iter().map(|hit| hit.score).fold(f64::MIN_POSITIVE, f64::max);
            for hit in &mut hits {
                hit.score /= highest;
            }
        }
        Ok(hits)
    }

    pub(crate) fn is_visible(&self, position: u32) -> bool {
        !self.has_expired(position, None)
            && self.admits.is_none_or(|admits| admits(self.contents.key_at(position)))
    }

    #[inline]
    pub(crate) fn has_expired(&self, position: u32, field: Option<usize>) -> bool {
        !self.expired.is_empty()
            && self.expired.binary_search(&(position, field.map(|field| field as u16))).is_ok()
    }

    /// Returns the TEXT fields of a document that have not expired.
    #[inline]
    pub(super) fn live_fields(&self, position: u32) -> FieldMask {
        let own = self.expired[self.expired.partition_point(|one| one.0 < position)..]
            .iter()
            .take_while(|one| one.0 == position);
        own.filter_map(|one| self.definition.fields.get(usize::from(one.1?)))
            .fold(!0, |mask, field| mask & !field.mask)
    }

    pub(super) fn corpus(&self) -> Corpus {
        let documents = self.contents.len() as f64;
        Corpus { documents, average_length: self.contents.length as f64 / documents.max(1.0) }
    }

    /// Returns the documents in `within` that match `node`.
    pub(crate) fn evaluate(&self, node: &Node, within: Within<'_>) -> Result<Vec<Hit>> {
        self.clock.spend(16)?;
        let mut hits = match &node.kind {
            Kind::Nothing => Vec::new(),
            Kind::All => {
                let (mut hits, corpus) = (self.universe(within)?, self.corpus());
                for hit in &mut hits {
                    let (part, document) = self.contents.locate(hit.position);
                    hit.score = self.options.scorer.term(
                        corpus,
                        1,
                        part.segment.measures[document as usize].length,
                    );
                }
                hits
            }
            Kind::Term(_) | Kind::Expansion(_) | Kind::Pattern(_) => {
                self.terms(None, node, within)?
            }
            Kind::And | Kind::Phrase => self.intersection(node, within)?,
            Kind::Or => self.union(node, |child| self.evaluate(child, within))?,
            Kind::Tags(field) => {
                self.union(node, |child| self.terms(Some(*field), child, within))?
            }
            Kind::Not => {
                let (mut hits, excluded) =
                    (self.universe(within)?, self.evaluate(&node.children[0], within)?);
                let mut is_excluded = member(Some(&excluded));
                hits.retain(|hit| !is_excluded(hit.position));
                hits
            }
            Kind::Optional => {
                let mut hits = self.universe(within)?;
                add_scores(&mut hits, &self.evaluate(&node.children[0], within)?);
                hits
            }
            Kind::Range(field, range) => self.range(*field, *range, within)?,
            Kind::Circle(field, circle) => self.circle(*field, *circle, within)?,
            Kind::Shape(field, relation, shape, _) => {
                self.shapes(*field, *relation, shape, within)?
            }
            Kind::Missing(field) => self.missing(*field, within)?,
            Kind::Keys(keys) => {
                self.clock.spend(8 * keys.len())?;
                self.select(keys.iter().filter_map(|key| self.contents.find(key)).collect(), within)
            }
            Kind::Vector(query) => self.vectors(query, node.children.first(), within)?,
        };
        for hit in &mut hits {
            hit.score *= node.weight;
        }
        Ok(hits)
    }

    /// Returns the documents in `within`, without scores.
    pub(super) fn universe(&self, within: Within<'_>) -> Result<Vec<Hit>> {
        self.clock.spend(within.map_or(self.contents.len(), <[Hit]>::len))?;
        let hit = |position| Hit { position, score: 0.0 };
        Ok(match within {
            Some(hits) => hits.iter().map(|one| hit(one.position)).collect(),
            None => self.contents.positions().map(hit).collect(),
        })
    }

    /// Returns the parts that have documents in `within`, each with those documents.
    pub(super) fn parts<'w>(
        &self,
        within: Within<'w>,
    ) -> impl Iterator<Item = (&'a Part, Within<'w>)> + use<'a, 'w> {
        self.contents.parts.iter().filter_map(move |part| {
            let Some(hits) = within else { return Some((part, None)) };
            let rest = &hits[hits.partition_point(|hit| hit.position < part.base)..];
            let own = &rest
                [..rest.partition_point(|hit| ((hit.position - part.base) as usize) < part.len())];
            (!own.is_empty()).then_some((part, Some(own)))
        })
    }

    /// Estimates the number of matches.
    fn cost(&self, node: &Node, field: Option<usize>) -> usize {
        let children = |field| node.children.iter().map(move |child| self.cost(child, field));
        match &node.kind {
            Kind::Nothing | Kind::Keys(_) => 0,
            Kind::Term(term) | Kind::Expansion(term) => {
                self.lists(field, term).map(|(_, list)| list.len).sum()
            }
            Kind::And | Kind::Phrase => children(None).min().unwrap_or(0),
            Kind::Or => children(None).fold(0, usize::saturating_add),
            Kind::Tags(field) => children(Some(*field)).fold(0, usize::saturating_add),
            Kind::Range(field, Range { min, max }) => self
                .contents
                .parts
                .iter()
                .map(|part| part.segment.numbers_around(*field, min.value, max.value).len())
                .sum(),
            Kind::Not | Kind::Optional | Kind::All | Kind::Vector(_) => usize::MAX,
            Kind::Pattern(_) | Kind::Circle(..) | Kind::Shape(..) | Kind::Missing(_) => {
                self.contents.len()
            }
        }
    }

    fn intersection(&self, node: &Node, within: Within<'_>) -> Result<Vec<Hit>> {
        let mut children: Vec<&Node> = node.children.iter().collect();
        children.sort_by_cached_key(|child| self.cost(child, None));
        let mut hits: Option<Vec<Hit>> = None;
        for child in children {
            let mut next = self.evaluate(child, hits.as_deref().or(within))?;
            add_scores(&mut next, hits.as_deref().unwrap_or_default());
            if hits.insert(next).is_empty() {
                break;
            }
        }
        self.retain_close(node, hits.unwrap_or_default())
    }

    fn union(&self, node: &Node, evaluate: impl Fn(&Node) -> Result<Vec<Hit>>) -> Result<Vec<Hit>> {
        let combine =
            if self.options.scorer == Scorer::DisMax { f64::max } else { |one, other| one + other };
        let mut hits = Vec::new();
        for child in &node.children {
            hits.append(&mut evaluate(child)?);
            // This bounds the memory of a query that repeats a common term.
            if hits.len() > 2 * self.contents.len() {
                hits = unite(hits, combine);
            }
        }
        self.clock.spend(hits.len())?;
        Ok(unite(hits, combine))
    }

    fn lists<'t>(
        &self,
        field: Option<usize>,
        term: &'t [u8],
    ) -> impl Iterator<Item = (&'a Part, Postings<'a>)> + use<'a, 't> {
        self.contents
            .parts
            .iter()
            .filter_map(move |part| Some((part, part.segment.dictionary(field)?.get(term)?)))
    }

    /// Returns the words, or the tags of `field`, that a term or pattern stands for.
    pub(crate) fn expand<'n>(&self, field: Option<usize>, node: &'n Node) -> Result<Vec<&'n [u8]>>
    where
        'a: 'n,
    {
        match &node.kind {
            Kind::Term(term) | Kind::Expansion(term) => Ok(vec![term]),
            Kind::Pattern(Pattern { form: Form::Prefix | Form::Suffix | Form::Infix, text })
                if text.len() < self.options.prefix_min =>
            {
                Ok(Vec::new())
            }
            Kind::Pattern(pattern) => {
                let terms = self.matching_terms(field, pattern)?;
                self.is_truncated
                    .set(self.is_truncated.get() || terms.len() > self.options.expansions_max);
                Ok(terms.into_iter().take(self.options.expansions_max).collect())
            }
            _ => Ok(Vec::new()),
        }
    }

    pub(crate) fn matching_terms(
        &self,
        field: Option<usize>,
        pattern: &Pattern,
    ) -> Result<BTreeSet<&'a [u8]>> {
        let work = if matches!(pattern.form, Form::Fuzzy(_) | Form::Wildcard) {
            2 * pattern.text.len()
        } else {
            0
        };
        let mut terms = BTreeSet::new();
        for dictionary in
            self.contents.parts.iter().filter_map(|part| part.segment.dictionary(field))
        {
            let lists = dictionary.around(pattern.prefix());
            self.clock.spend(lists.len() * (1 + work))?;
            let candidates =
                lists.map(|list| list.term).filter(|term| field.is_some() || !is_derived(term));
            terms.extend(candidates.filter(|term| pattern.matches(term)));
        }
        Ok(terms)
    }

    fn terms(&self, field: Option<usize>, node: &Node, within: Within<'_>) -> Result<Vec<Hit>> {
        let (terms, mut hits) = (self.expand(field, node)?, Vec::new());
        for term in &terms {
            self.term(field, term, node.mask, within, &mut hits)?;
        }
        Ok(if terms.len() > 1 { unite(hits, f64::max) } else { hits })
    }

    /// Appends the documents with one word in the fields of `mask`, or with one tag of `field`.
    pub(crate) fn term(
        &self,
        field: Option<usize>,
        term: &[u8],
        mask: FieldMask,
        within: Within<'_>,
        hits: &mut Vec<Hit>,
    ) -> Result<()> {
        let (scorer, corpus) = (self.options.scorer, self.corpus());
        let live = |(part, list): (&Part, Postings<'_>)| match list.len {
            _ if self.has_forbidden_keys => list
                .iter()
                .filter(|&(document, _)| {
                    part.is_live(document) && self.is_visible(part.base + document)
                })
                .count() as f64,
            len if len > EXACT_COUNT_MAX || part.live() == part.len() => {
                (len * part.live()) as f64 / part.len() as f64
            }
            _ => list.iter().filter(|(document, _)| part.is_live(*document)).count() as f64,
        };
        let factor = scorer.rarity(corpus, self.lists(field, term).map(live).sum())
            * field.map_or(1.0, |_| self.options.tag_weight);
        for (part, within) in self.parts(within) {
            let Some(list) =
                part.segment.dictionary(field).and_then(|dictionary| dictionary.get(term))
            else {
                continue;
            };
            self.clock.spend(16 + list.len + within.map_or(0, |hits| hits.len() / 8))?;
            let mut is_within = member(within);
            for (document, payload) in list.iter() {
                let position = part.base + document;
                if !part.is_live(document) || !is_within(position) {
                    continue;
                }
                let Occurrences { frequency, mask: own, .. } = Occurrences::of(payload);
                if if field.is_some() {
                    !self.has_expired(position, field)
                } else {
                    own & mask & self.live_fields(position) != 0
                } {
                    let length = part.segment.measures[document as usize].length;
                    hits.push(Hit {
                        position,
                        score: factor * scorer.term(corpus, frequency, length),
                    });
                }
            }
        }
        Ok(())
    }
}
