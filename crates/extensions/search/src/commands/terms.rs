//! FT.SPELLCHECK and FT.TAGVALS, which list the terms of the documents that have not expired.

use super::Target;
use crate::arguments::{Arguments, Bytes};
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
use crate::execution::{Query, Run, Table};
use crate::query::Kind;
use crate::query::matcher::Matcher;
use crate::schema::field::{FieldMask, FieldType};
use crate::selection::Selection;
use crate::text::pattern::{BYTES_MAX, Form, Pattern};
use crate::value::Value;
use resp::reply::Writer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the terms that match `pattern`, each with its number of visible documents.
fn count_terms<'a>(
    matcher: &Matcher<'a>,
    field: Option<usize>,
    pattern: &Pattern,
    mask: FieldMask,
) -> Result<Vec<(&'a [u8], usize)>> {
    let mut counts = Vec::new();
    for term in matcher.matching_terms(field, pattern)? {
        let mut hits = Vec::new();
        matcher.term(field, term, mask, None, &mut hits)?;
        counts.push((term, hits.iter().filter(|hit| matcher.is_visible(hit.position)).count()));
    }
    counts.retain(|one| one.1 > 0);
    Ok(counts)
}

pub(super) struct TagValues {
    selection: Selection,
    field: usize,
}

impl TagValues {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<TagValues> {
        let selection = target.common().selection(Kind::All.into());
        match selection.definition.field(arguments.word("field")?) {
            Some((field, found)) if matches!(found.kind, FieldType::Tag { .. }) => {
                Ok(TagValues { selection, field })
            }
            Some(_) => Code::BadValue.fail("Not a tag field"),
            None => Code::BadValue.fail("No such field"),
        }
    }
}

impl Query for TagValues {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let all = Pattern { form: Form::Prefix, text: Vec::new() };
        let rows = run.with_matcher(&run.open()?.0, &self.selection, |matcher| {
            Ok(count_terms(matcher, Some(self.field), &all, !0)?
                .into_iter()
                .map(|(tag, _)| vec![tag.into()])
                .collect())
        })?;
        Ok(Table { rows, ..Table::default() })
    }

    fn reply(&self, table: Table, _: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        let tags: BTreeSet<_> = table.rows.iter().flatten().map(Value::to_text).collect();
        out.set(tags.len());
        for tag in &tags {
            out.bulk(tag);
        }
        Ok(())
    }
}

pub(super) struct SpellCheck {
    selection: Selection,
    /// The words to check, with their fields.
    words: BTreeMap<Bytes, FieldMask>,
    distance: usize,
    timeout_ms: u64,
    included: Vec<Arc<BTreeSet<Bytes>>>,
}

impl SpellCheck {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<SpellCheck> {
        let (text, mut common) = (arguments.word("query")?, target.common());
        let (mut distance, mut dictionaries) = (1, [Vec::new(), Vec::new()]);
        while let Some(word) = arguments.next() {
            match &word.to_ascii_uppercase()[..] {
                b"DISTANCE" => {
                    let invalid = |_| {
                        Code::Argument.error(
                            "bad distance given, distance must be a natural number between 1 to 4",
                        )
                    };
                    distance = arguments.within("DISTANCE", 1, 4).map_err(invalid)?;
                }
                b"TERMS" => {
                    let (list, name) = (
                        arguments.choice("TERMS", &[("INCLUDE", 0), ("EXCLUDE", 1)])?,
                        arguments.word("TERMS")?,
                    );
                    let missing = || Error::Reply(format!("Dict does not exist: {}", show(name)));
                    dictionaries[list].push(target.state.dictionary(name).ok_or_else(missing)?);
                }
                name if common.parse_option(name, &mut arguments)? => {}
                _ => return Err(Error::unknown_argument(word)),
            }
        }
        common.is_verbatim = true;
        let (selection, [included, excluded]) = (common.select(text, &target.clock)?, dictionaries);
        let words = selection.root.words();
        target.clock.spend(words.len() * excluded.len())?;
        let words = words.into_iter().filter_map(|node| match &node.kind {
            Kind::Term(word)
                if word.len() <= BYTES_MAX && !excluded.iter().any(|list| list.contains(word)) =>
            {
                Some((word.clone(), node.mask))
            }
            _ => None,
        });
        Ok(SpellCheck {
            words: words.collect(),
            selection,
            distance,
            timeout_ms: common.timeout_ms,
            included,
        })
    }

    fn pattern(&self, word: &[u8]) -> Pattern {
        Pattern { form: Form::Fuzzy(self.distance), text: word.to_vec() }
    }

    /// Returns the suggestions for a word with their scores, or `None` if the index has the word.
    fn suggestions(
        &self,
        word: &[u8],
        table: &Table,
        clock: &Clock<'_>,
    ) -> Result<Option<Vec<(Bytes, f64)>>> {
        clock.spend(table.rows.len())?;
        let mut scores = BTreeMap::<Bytes, f64>::new();
        for row in &table.rows {
            if let [own, term, count] = &row[..]
                && own.as_text() == Some(word)
            {
                *scores.entry(term.to_text().into_owned()).or_default() +=
                    count.to_count() as f64 / table.total.max(1) as f64;
            }
        }
        if scores.contains_key(word) {
            return Ok(None);
        }
        let pattern = self.pattern(word);
        for dictionary in &self.included {
            clock.spend(2 * word.len() * dictionary.len())?;
            dictionary
                .iter()
                .filter(|term| pattern.matches(term))
                .for_each(|term| *scores.entry(term.clone()).or_default() += 0.0);
        }
        let mut all: Vec<_> = scores.into_iter().collect();
        all.sort_by(|one, other| other.1.total_cmp(&one.1));
        Ok(Some(all))
    }
}

impl Query for SpellCheck {
    fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let ((view, _), mut rows) = (run.open()?, Vec::new());
        run.with_matcher(&view, &self.selection, |matcher| {
            for (word, mask) in &self.words {
                let counts = count_terms(matcher, None, &self.pattern(word), *mask)?;
                rows.extend(
                    counts
                        .into_iter()
                        .map(|(term, count)| vec![word[..].into(), term.into(), count.into()]),
                );
            }
            Ok(())
        })?;
        Ok(Table { total: view.len(), rows, ..Table::default() })
    }

    fn reply(&self, table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        let mut misspelled = Vec::new();
        for word in self.words.keys() {
            misspelled.extend(self.suggestions(word, &table, clock)?.map(|all| (word, all)));
        }
        let is_resp3 = out.is_resp3();
        if is_resp3 {
            out.map(1);
            out.simple("results");
            out.map(misspelled.len());
        } else {
            out.array(misspelled.len());
        }
        for (word, suggestions) in misspelled {
            if !is_resp3 {
                out.array(3);
                out.bulk("TERM");
            }
            out.bulk(word);
            out.array(suggestions.len());
            for (term, score) in suggestions {
                out.map(1);
                (!is_resp3).then(|| out.double(score));
                out.bulk(term);
                is_resp3.then(|| out.double(score));
            }
        }
        Ok(())
    }
}
