//! FT.SPELLCHECK and FT.TAGVALS, which list the terms of the documents that have not expired.

use super::Target;
use crate::arguments::{Arguments, Bytes};
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
use crate::execution::Query;
use crate::query::Kind;
use crate::query::expansion::Expansions;
use crate::run::Run;
use crate::schema::field::{FieldMask, FieldType};
use crate::selection::Selection;
use crate::table::Table;
use crate::text::pattern::{BYTES_MAX, Form, Pattern};
use crate::value::Value;
use resp::reply::Writer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The reply of FULLSCOREINFO for a word that needs no correction.
const EXISTS: &str = "term exists in index";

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
        let (view, _) = run.open(&[], self.field + 1)?;
        let tags = run.matcher(&view, &self.selection).count_terms(
            Some(self.field),
            FieldMask::MAX,
            &all,
        )?;
        let rows = tags.into_iter().map(|(tag, _)| vec![tag[..].into()]).collect();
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
    /// FULLSCOREINFO: the reply has all words, and numbers of documents instead of their shares.
    is_full: bool,
    timeout_ms: u64,
    included: Vec<Arc<BTreeSet<Bytes>>>,
}

impl SpellCheck {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<SpellCheck> {
        let text = arguments.word("query")?;
        let mut common = target.common();
        let mut distance = 1;
        let mut is_full = false;
        let mut dictionaries = [Vec::new(), Vec::new()];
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
                b"FULLSCOREINFO" => is_full = true,
                b"TERMS" => {
                    let list = arguments.choice("TERMS", &[("INCLUDE", 0), ("EXCLUDE", 1)])?;
                    let name = arguments.word("TERMS")?;
                    let missing = || Error::Reply(format!("Dict does not exist: {}", show(name)));
                    dictionaries[list].push(target.state.dictionary(name).ok_or_else(missing)?);
                }
                name if common.parse_option(name, &mut arguments)? => {}
                _ => return Err(Error::unknown_argument(word)),
            }
        }
        common.expansions = Expansions::None;
        let selection = common.select(text, &target.clock)?;
        let [included, excluded] = dictionaries;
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
            is_full,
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
                *scores.entry(term.to_text().into_owned()).or_default() += count.to_count() as f64
                    / if self.is_full { 1.0 } else { table.total.max(1) as f64 };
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
        let (view, _) = run.open(&[&self.selection], 0)?;
        let mut rows = Vec::new();
        for (word, mask) in &self.words {
            let counts = run.matcher(&view, &self.selection).count_terms(
                None,
                *mask,
                &self.pattern(word),
            )?;
            rows.extend(
                counts
                    .into_iter()
                    .map(|(term, count)| vec![word[..].into(), term[..].into(), count.into()]),
            );
        }
        Ok(Table { total: view.len, rows, ..Table::default() })
    }

    fn reply(&self, table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        let mut misspelled = Vec::new();
        for word in self.words.keys() {
            let suggestions = self.suggestions(word, &table, clock)?;
            misspelled
                .extend((self.is_full || suggestions.is_some()).then_some((word, suggestions)));
        }
        let is_resp3 = out.is_resp3();
        if is_resp3 {
            out.map(1 + usize::from(self.is_full));
            self.is_full.then(|| out.simple("total_docs"));
        } else {
            out.array(misspelled.len() + usize::from(self.is_full));
        }
        self.is_full.then(|| Value::from(table.total).write(out));
        if is_resp3 {
            out.simple("results");
            out.map(misspelled.len());
        }
        for (word, suggestions) in misspelled {
            if !is_resp3 {
                out.array(3);
                out.bulk("TERM");
            }
            out.bulk(word);
            let Some(suggestions) = suggestions else {
                out.simple(EXISTS);
                continue;
            };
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
