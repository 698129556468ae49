//! The leaves of a plan that read posting lists: words, tags, and the patterns that stand for several.

use super::hits::{Combination, Hits, Union, intersect};
use super::matcher::{Hit, Matcher, Scoring, Within};
use super::plan::Plan;
use super::{Kind, Node};
use crate::arguments::Bytes;
use crate::error::Result;
use crate::index::contents::Position;
use crate::index::postings::{BLOCK_LEN, Blocks, ListId, Postings, Summary};
use crate::schema::field::FieldMask;
use crate::text::language::{self, is_derived};
use crate::text::pattern::{Form, Pattern};
use std::collections::BTreeMap;

/// The length up to which the deleted documents of a posting list are counted, and not estimated.
const EXACT_COUNT_MAX: usize = 256;

/// Terms, of which the one with the highest score counts.
#[derive(Debug)]
pub(super) struct Terms {
    /// The TAG field, or `None` for words.
    pub(super) field: Option<usize>,
    /// The TEXT fields that words are searched in.
    pub(super) mask: FieldMask,
    /// The total length of the lists.
    pub(super) postings: usize,
    /// Each term, and the factor for its rarity.
    factors: Vec<(Bytes, f64)>,
    /// The lists in ascending order. A group of synonyms is one term that has the lists of all its words.
    lists: Vec<List>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct List {
    part: u16,
    term: u32,
    id: ListId,
}

impl Terms {
    fn new(field: Option<usize>, mask: FieldMask) -> Terms {
        Terms { field, mask, postings: 0, factors: Vec::new(), lists: Vec::new() }
    }

    /// Iterates over the lists of each term in `part`.
    fn of_part(&self, part: u16) -> impl Iterator<Item = &[List]> {
        let rest = &self.lists[self.lists.partition_point(|list| list.part < part)..];
        rest[..rest.partition_point(|list| list.part == part)]
            .chunk_by(|one, other| one.term == other.term)
    }

    /// Iterates over the lists of each term in each part.
    fn all(&self) -> impl Iterator<Item = &[List]> {
        self.lists.chunk_by(|one, other| (one.part, one.term) == (other.part, other.term))
    }

    fn factor(&self, lists: &[List]) -> f64 {
        self.factors[lists[0].term as usize].1
    }
}

impl<'a> Matcher<'a> {
    /// Looks up the words, or the tags of `field`, that a term or pattern stands for.
    pub(super) fn terms(
        &self,
        plan: &mut Plan,
        node: &Node,
        field: Option<usize>,
    ) -> Result<Terms> {
        let mut terms = Terms::new(field, node.mask);
        // A new field counts for words without a field only once all documents have it.
        if let Some(complete) = self.view.complete_fields.filter(|_| node.mask == FieldMask::MAX) {
            terms.mask = self
                .definition
                .fields
                .iter()
                .skip(complete)
                .fold(node.mask, |mask, new| mask & !new.mask);
        }
        match &node.kind {
            Kind::Pattern(Pattern { form: Form::Prefix | Form::Suffix | Form::Infix, text })
                if text.len() < self.options.prefix_min => {}
            Kind::Pattern(pattern) => {
                plan.is_truncated |=
                    self.add_matching(&mut terms, pattern, self.options.expansions_max)?;
            }
            Kind::Expansion(term) if let Some(group) = language::synonym_group(term) => {
                self.add_term(&mut terms, term, self.definition.synonyms.words(group))?;
            }
            Kind::Term(term) | Kind::Expansion(term) => {
                self.add_term(&mut terms, term, [&term[..]])?;
            }
            _ => {}
        }
        terms.lists.sort_unstable();
        if plan.scoring != Scoring::None {
            self.weigh(&mut terms)?;
        }
        Ok(terms)
    }

    /// Adds the only term, which has the lists of `words`.
    fn add_term<'w>(
        &self,
        terms: &mut Terms,
        term: &[u8],
        words: impl IntoIterator<Item = &'w [u8]>,
    ) -> Result<()> {
        terms.factors.push((term.to_vec(), 0.0));
        for word in words {
            self.clock.spend(16 * self.view.parts.len())?;
            for part in self.view.part_numbers() {
                let Some(dictionary) = self.part(part).segment.dictionary(terms.field) else {
                    continue;
                };
                if let Some(id) = dictionary.find(word) {
                    terms.postings += id.len;
                    terms.lists.push(List { part, term: 0, id });
                }
            }
        }
        Ok(())
    }

    /// Adds the first `count` terms that match `pattern`. Returns whether there are more.
    fn add_matching(&self, terms: &mut Terms, pattern: &Pattern, count: usize) -> Result<bool> {
        let work = if matches!(pattern.form, Form::Fuzzy(_) | Form::Wildcard) {
            2 * pattern.text.len()
        } else {
            1
        };
        let mut found = BTreeMap::<Bytes, Vec<List>>::new();
        let mut is_truncated = false;
        for part in self.view.part_numbers() {
            let Some(dictionary) = self.part(part).segment.dictionary(terms.field) else {
                continue;
            };
            dictionary.each_match(pattern, |term, id| {
                let Some(id) = id.filter(|_| terms.field.is_some() || !is_derived(term)) else {
                    return self.clock.spend(work);
                };
                let list = List { part, term: 0, id };
                if let Some(lists) = found.get_mut(term) {
                    lists.push(list);
                } else {
                    found.insert(term.to_vec(), vec![list]);
                }
                if found.len() > count {
                    found.pop_last();
                    is_truncated = true;
                }
                self.clock.spend(work + 16)
            })?;
        }
        for ((text, lists), term) in found.into_iter().zip(0..) {
            terms.factors.push((text, 0.0));
            terms.postings += lists.iter().map(|list| list.id.len).sum::<usize>();
            terms.lists.extend(lists.into_iter().map(|list| List { term, ..list }));
        }
        Ok(is_truncated)
    }

    /// Sets the factor of each term. If the user may not read some documents, it must not reveal whether they contain the term.
    fn weigh(&self, terms: &mut Terms) -> Result<()> {
        let mut counts = vec![0.0; terms.factors.len()];
        let anywhere = Terms::new(terms.field, FieldMask::MAX);
        for lists in terms.all() {
            let part = self.part(lists[0].part);
            let len = lists[0].id.len;
            let is_estimated =
                lists.len() == 1 && (len > EXACT_COUNT_MAX || part.live() == part.len());
            counts[lists[0].term as usize] += if is_estimated && !self.scope.has_forbidden_keys() {
                (len * part.live()) as f64 / part.len() as f64
            } else {
                let mut hits = self.frequencies(&anywhere, lists, None, Scoring::None)?;
                if self.scope.has_forbidden_keys() {
                    self.retain_visible(lists[0].part, &mut hits)?;
                }
                hits.documents.iter().filter(|&&document| part.is_live(document)).count() as f64
            };
        }
        let weight = terms.field.map_or(1.0, |_| self.options.tag_weight);
        for ((_, factor), count) in terms.factors.iter_mut().zip(counts) {
            *factor = self.options.scorer.rarity(self.corpus(), count) * weight;
        }
        Ok(())
    }

    fn list(&self, terms: &Terms, list: List) -> Postings<'a> {
        let segment = &self.part(list.part).segment;
        segment.dictionary(terms.field).unwrap_or(&segment.words).list(list.id)
    }

    pub(super) fn term_matches(
        &self,
        terms: &Terms,
        part: u16,
        within: Within<'_>,
        scoring: Scoring,
    ) -> Result<Hits> {
        let mut union = Union::new(Combination::Maximum);
        for lists in terms.of_part(part) {
            let mut hits = self.frequencies(terms, lists, within, scoring)?;
            self.score_frequencies(part, terms.factor(lists), &mut hits)?;
            union.push(hits);
        }
        Ok(union.finish())
    }

    /// Turns the frequencies of a term into scores.
    pub(super) fn score_frequencies(&self, part: u16, factor: f64, hits: &mut Hits) -> Result<()> {
        let scorer = self.options.scorer;
        let corpus = self.corpus();
        let Hits { documents, scores } = hits;
        self.part(part).segment.lengths.gather(&documents[..scores.len()], |at, length| {
            scores[at] = factor * scorer.term(corpus, scores[at], length as u32);
        });
        self.clock.spend(scores.len() / 2)
    }

    /// Returns the highest score in a block of one term.
    fn block_bound(&self, terms: &Terms, lists: &[List], summary: Summary) -> f64 {
        let frequency = if terms.field.is_some() { 1 } else { summary.frequency_max };
        let length = summary.length_min.max(self.part(lists[0].part).segment.length_min);
        terms.factor(lists) * self.options.scorer.term(self.corpus(), frequency.into(), length)
    }

    pub(super) fn term_bound(&self, terms: &Terms, part: u16) -> f64 {
        let bound = |lists: &[List]| match lists {
            [list] if self.part(part).segment.is_packed => {
                let mut blocks = self.list(terms, *list).blocks();
                std::iter::from_fn(|| blocks.advance())
                    .map(|summary| self.block_bound(terms, lists, summary))
                    .fold(0.0, f64::max)
            }
            _ => self.block_bound(terms, lists, Summary::ANY),
        };
        terms.of_part(part).map(bound).fold(0.0, f64::max)
    }

    /// Returns the documents with one term. If scores are needed, they are its frequencies.
    fn frequencies(
        &self,
        terms: &Terms,
        lists: &[List],
        within: Within<'_>,
        scoring: Scoring,
    ) -> Result<Hits> {
        let part = lists[0].part;
        let is_scored = scoring != Scoring::None;
        let mut union = Union::sum();
        let has_expired = self.has_expired_fields(part);
        let is_checked = has_expired || terms.field.is_none() && terms.mask != FieldMask::MAX;
        let is_useless = |summary| matches!(scoring, Scoring::Above(floor) if lists.len() == 1 && self.block_bound(terms, lists, summary) <= floor);
        for &list in lists {
            let postings = self.list(terms, list);
            let mut hits = Hits::default();
            let capacity = postings.len.min(within.map_or(usize::MAX, <[_]>::len));
            hits.documents.reserve_exact(capacity);
            hits.scores.reserve_exact(if is_scored { capacity } else { 0 });
            self.each_block(postings, within, is_useless, |blocks, within| {
                blocks.decode();
                if within.is_none() && !is_checked {
                    hits.documents.extend_from_slice(blocks.documents());
                    if is_scored {
                        hits.scores
                            .extend(blocks.classes().map(|class| f64::from(class.frequency)));
                    }
                    return;
                }
                let documents = blocks.documents();
                let mut add = |at: usize| {
                    let position = Position { part, document: documents[at] };
                    if !is_checked || self.has_term(terms, blocks.class(at).mask, position) {
                        hits.documents.push(position.document);
                        if is_scored {
                            hits.scores.push(blocks.class(at).frequency.into());
                        }
                    }
                };
                match within {
                    Some(within) => intersect(documents, within, |at, _| add(at)),
                    None => (0..documents.len()).for_each(add),
                }
            })?;
            union.push(hits);
        }
        Ok(union.finish())
    }

    /// Returns whether a posting with the fields `mask` is in a field that is searched, and has not expired.
    #[inline]
    fn has_term(&self, terms: &Terms, mask: FieldMask, position: Position) -> bool {
        match terms.field {
            None => mask & terms.mask & self.live_fields(position) != 0,
            field => !self.has_expired(position, field),
        }
    }

    /// Passes each block to `visit` that is not useless and may have documents in `within`, with those documents.
    #[inline]
    fn each_block(
        &self,
        postings: Postings<'_>,
        mut within: Within<'_>,
        is_useless: impl Fn(Summary) -> bool,
        mut visit: impl FnMut(&mut Blocks<'_>, Within<'_>),
    ) -> Result<()> {
        let mut blocks = postings.blocks();
        while within.is_none_or(|rest| !rest.is_empty())
            && let Some(summary) = blocks.advance()
        {
            let own = within.as_mut().and_then(|rest| {
                rest.split_off(..rest.partition_point(|&one| one <= summary.last))
            });
            let is_needed = own.is_none_or(|own| !own.is_empty()) && !is_useless(summary);
            self.clock.spend(if is_needed { 8 + blocks.documents().len() / 2 } else { 2 })?;
            if is_needed {
                visit(&mut blocks, own);
            }
        }
        Ok(())
    }

    /// Appends each of `documents` that has one of the words, with each position of that.
    pub(super) fn positions(
        &self,
        terms: &Terms,
        part: u16,
        documents: &[u16],
        out: &mut Vec<(u16, u32)>,
    ) -> Result<()> {
        let is_checked = self.has_expired_fields(part) || terms.mask != FieldMask::MAX;
        // The index of the first distance of each posting in the block, and of the end.
        let mut starts = [0; BLOCK_LEN + 1];
        let mut visit = |blocks: &mut Blocks<'_>, within: Within<'_>| {
            blocks.decode();
            let mut end = 0;
            for (start, class) in starts[1..].iter_mut().zip(blocks.classes()) {
                end += class.positions as usize;
                *start = end;
            }
            intersect(blocks.documents(), within.unwrap_or_default(), |at, _| {
                let document = blocks.documents()[at];
                if is_checked
                    && !self.has_term(terms, blocks.class(at).mask, Position { part, document })
                {
                    return;
                }
                let mut position = 0;
                for distance in blocks.distances(starts[at]..starts[at + 1]) {
                    position += distance;
                    out.push((document, position));
                }
            });
        };
        for &list in terms.of_part(part).flatten() {
            self.each_block(self.list(terms, list), Some(documents), |_| false, &mut visit)?;
        }
        Ok(())
    }

    /// Returns the words of the query that a document contains, with their scores.
    pub(crate) fn term_scores<'p>(&self, plan: &'p Plan, hit: Hit) -> Result<Vec<(&'p [u8], f64)>> {
        let Position { part, document } = hit.position;
        let mut found = Vec::new();
        for (terms, weight) in plan.root.words() {
            for lists in terms.of_part(part) {
                let mut hits = self.frequencies(terms, lists, Some(&[document]), Scoring::All)?;
                self.score_frequencies(part, terms.factor(lists), &mut hits)?;
                found.extend(
                    hits.scores.first().map(|score| {
                        (&terms.factors[lists[0].term as usize].0[..], score * weight)
                    }),
                );
            }
        }
        Ok(found)
    }

    /// Returns the words in the fields of `mask`, or the tags of `field`, that match `pattern`. Each comes with its number of
    /// visible documents, which is not 0.
    pub(crate) fn count_terms(
        &self,
        field: Option<usize>,
        mask: FieldMask,
        pattern: &Pattern,
    ) -> Result<Vec<(Bytes, usize)>> {
        let mut terms = Terms::new(field, mask);
        self.add_matching(&mut terms, pattern, usize::MAX)?;
        let mut counts = vec![0; terms.factors.len()];
        for lists in terms.all() {
            let mut hits = self.frequencies(&terms, lists, None, Scoring::None)?;
            self.retain_visible(lists[0].part, &mut hits)?;
            counts[lists[0].term as usize] += hits.len();
        }
        Ok(terms
            .factors
            .into_iter()
            .map(|term| term.0)
            .zip(counts)
            .filter(|one| one.1 > 0)
            .collect())
    }
}
